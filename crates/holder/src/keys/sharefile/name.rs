//! The names of share files.

use std::fmt;
use std::path::Path;
use std::str::FromStr;

use operator_protocol::file_name::{portable_char, portable_file_name};
use quorum::{Epoch, Name, SetId, SetKind, ShareHeader, ShareIndex};

/// The beginning of the name, for people: `east-unlock-alice-`. No program relies on it, and older files have none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShareFileLabel(String);

impl ShareFileLabel {
    #[must_use]
    pub fn new(authority: &Name, set: SetKind, holder: &Name) -> Self {
        Self(portable_file_name(&format!("{authority}-{set}-{holder}-")))
    }

    /// Whether the label names this D-TA and this kind of set.
    #[must_use]
    pub fn is_for(&self, authority: &Name, set: SetKind) -> bool {
        self.0
            .starts_with(&portable_file_name(&format!("{authority}-{set}-")))
    }

    /// The part before the set id in the name of a share file or page.
    #[must_use]
    pub fn from_path(path: &Path, set_id: SetId) -> Self {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let parts = name.rsplit_once(&set_id.to_string());
        parts
            .map(|(label, _)| Self(label.to_owned()))
            .unwrap_or_default()
    }

    /// The D-TA's name and the kind of set in a label that [`ShareFileLabel::new`] has made for this holder. A share itself
    /// has neither. Anybody can rename a file, so both are only for people to read.
    #[must_use]
    pub fn authority_and_kind(&self, holder: &Name) -> Option<(&str, SetKind)> {
        SetKind::ALL.into_iter().find_map(|kind| {
            let end: String = format!("-{kind}-{holder}-")
                .chars()
                .map(portable_char)
                .collect();
            Some((self.0.strip_suffix(end.as_str())?, kind))
        })
    }

    #[must_use]
    pub fn file_name(&self, end: ShareFileName) -> String {
        format!("{}{end}", self.0)
    }
}

/// The first digits of a set's id, by which people tell the files of its shares from all others.
#[must_use]
pub fn file_name_mark(set_id: SetId) -> String {
    set_id.to_string().chars().take(8).collect()
}

/// The name of a share's D-TA, if its file still has the name that the ceremony gave it.
#[must_use]
pub fn authority_in_file_name(path: &Path, share: &ShareHeader) -> Option<String> {
    let label = ShareFileLabel::from_path(path, share.set_id);
    let (authority, _) = label.authority_and_kind(&share.holder)?;
    Some(authority.to_owned())
}

/// The end of the name, for programs: `SETID-EPOCH-INDEX-COPY.share`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShareFileName {
    /// The set it belongs to, 32 hex digits.
    pub set_id: SetId,
    /// The epoch of that set.
    pub epoch: Epoch,
    /// Which share, 1 to 16.
    pub index: ShareIndex,
    /// The copy number, from 1. Duplicates have 2 or more.
    pub copy: u8,
}

impl fmt::Display for ShareFileName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{}-{}-{}-{}.share",
            self.set_id, self.epoch, self.index, self.copy
        )
    }
}

/// A string that is not a share file name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a share file name; expected SETID-EPOCH-INDEX-COPY.share")]
pub struct ShareFileNameError;

impl FromStr for ShareFileName {
    type Err = ShareFileNameError;

    fn from_str(text: &str) -> Result<Self, ShareFileNameError> {
        let mut parts = text
            .strip_suffix(".share")
            .ok_or(ShareFileNameError)?
            .rsplit('-');
        let mut part = || parts.next().ok_or(ShareFileNameError);
        let copy = part()?;
        let index = part()?;
        let epoch = part()?;
        let set_id = part()?;

        let name = Self {
            set_id: set_id.parse().map_err(|_| ShareFileNameError)?,
            epoch: Epoch::new(epoch.parse().map_err(|_| ShareFileNameError)?),
            index: index
                .parse()
                .ok()
                .and_then(|i| ShareIndex::new(i).ok())
                .ok_or(ShareFileNameError)?,
            copy: copy.parse().map_err(|_| ShareFileNameError)?,
        };

        // Accept only the canonical spelling, without leading zeros or signs.
        if text.ends_with(&name.to_string()) {
            Ok(name)
        } else {
            Err(ShareFileNameError)
        }
    }
}
