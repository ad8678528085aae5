//! A holder takes a new share: opens it, makes every copy as a file or on paper, reads each back, and only then
//! confirms.

use std::path::{Path, PathBuf};

use base::Result;
use control::change::reshare::{Confirmation, ReshareAnswer};
use control::confirmation::SetConfirmation;
use control::plan::Plan;
use quorum::SetKind;

use super::open_new_share;
use super::part::Part;
use crate::cli::copy_args::{NewCopies, make_own};
use crate::keys::hand_over::{Medium, NewCopy};
use crate::keys::sharefile::{OpenedShare, ShareLabel};
use crate::terminal::{Agreed, CopyName};

/// Whoever has a holder's key file can sign a one-time key, without the hardware. Only the holder can notice that.
pub(super) const KEY_CAME_BEFORE: &str = "The share was sent under a one-time key that your key file signed. If you have \
    not answered this reshare before, somebody else has your key file: have the reshare aborted.";

/// A new holder, and where the new share goes.
#[derive(Clone, Copy)]
pub(super) struct NewHolder<'a> {
    pub(super) agreed: &'a Agreed<'a, Part<'a>>,
    pub(super) plan: &'a Plan,
    pub(super) out: &'a Path,
    pub(super) copies: &'a NewCopies,
}

/// A new holder's confirmation of a share.
pub(super) enum Word {
    Unlock(Confirmation),
    Domain(SetConfirmation),
}

impl Word {
    fn sign(kind: SetKind, agreed: &Agreed<'_, Part<'_>>, opened: &OpenedShare) -> Result<Self> {
        Ok(match kind {
            SetKind::Domain => Self::Domain(agreed.confirm_domain(opened)?),
            SetKind::Unlock | SetKind::Admin => Self::Unlock(agreed.confirm(opened)?),
        })
    }

    /// Adds the confirmation to the answer for the authority.
    pub(super) fn put(self, answer: &mut ReshareAnswer) {
        match self {
            Self::Unlock(word) => answer.confirmation = Some(word),
            Self::Domain(word) => answer.domain_confirmation = Some(word),
        }
    }
}

/// Opens the share that the authority sealed to this holder, and makes every copy with the holder's chosen PIN.
/// Confirms only after reading each copy back. Each copy is added to `files` as soon as it is written.
pub(super) fn take_share(
    holder: NewHolder<'_>,
    kind: SetKind,
    sealed: &str,
    files: &mut Vec<PathBuf>,
) -> Result<Word> {
    let (agreed, key) = (holder.agreed, holder.agreed.key());
    let opened = open_new_share(sealed, key)?;
    let word = Word::sign(kind, agreed, &opened)?;
    let copies = holder.plan.set(kind).map_or(1, |set| set.copies);
    for number in 1..=copies {
        let copy = CopyName {
            holder: key.name().clone(),
            set: kind,
            number,
        };
        let papers = &holder.copies.papers;
        let medium = match papers.medium(&copy) {
            Medium::File => Medium::FileOrExisting,
            paper => paper,
        };
        let new = NewCopy {
            share: opened.share(),
            number,
            medium,
            pin: holder.copies.pin(&copy),
            recipient: &key.public().recipient,
            key,
            directory: holder.out,
            label: &ShareLabel::new(&holder.plan.authority, kind, &opened.share().holder),
        };
        let read_back = make_own(&new, files, |printed| Ok(papers.read_back(&copy, printed)?))?;
        // Confirm the share as it was read back.
        Word::sign(kind, agreed, &read_back)?;
    }
    Ok(word)
}

/// Tells a holder about one file of the new share.
pub(super) fn keep_it(file: &Path) -> String {
    format!(
        "{} is your new share. It was read back and opens; keep it",
        file.display()
    )
}
