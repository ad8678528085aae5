//! Hands one copy of a share to its holder: encrypts it, writes it as a file or a page, reads it back, decrypts it and
//! compares it.
//!
//! The initial ceremony, a recovery, a reshare, a new admin set and `dta holder duplicate` all create their copies
//! here.

use std::path::{Path, PathBuf};

use base::error::failed;
use base::files::{self, FileError};
use base::{Error, Exit};
use operator_protocol::holder::ShareRecipient;
use quorum::{Share, ShareIndex};

use super::HolderSecrets;
use super::paper::{Page, PageFiles, PaperError, Protection};
use super::pin::SharePin;
use super::sharefile::{self, OpenedShare, ShareCopy, ShareFileError, ShareLabel};

/// The remedy when a share does not read back as it was written.
pub(crate) const CHECK_MEDIUM: &str =
    "check the medium that the shares are written to, then run this command again";

/// The form that a copy of a share takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Medium {
    /// `LABEL-SETID-EPOCH-INDEX-COPY.share`
    File,
    /// A share file, as [`Medium::File`]. A file left by an earlier attempt is accepted if it contains exactly this
    /// share.
    FileOrExisting,
    /// A page to print, as text and as HTML.
    Paper,
    /// A page that opens with its passphrase, without the holder's key.
    PaperWithoutKey,
}

/// A copy to be made.
pub(crate) struct NewCopy<'a> {
    pub share: &'a Share,
    /// The number of the copy, from 1.
    pub number: u8,
    pub medium: Medium,
    pub pin: Option<&'a SharePin>,
    /// The copy is encrypted to this recipient, and read back with `key`.
    pub recipient: &'a ShareRecipient,
    pub key: &'a HolderSecrets,
    pub directory: &'a Path,
    pub label: &'a ShareLabel,
}

/// A page that has been written and must be read back.
#[derive(Clone, Copy, Debug)]
pub struct Printed<'a> {
    /// The page's content, so that a prompter can ask again after a typo. [`NewCopy::hand_over`] still does its own
    /// comparison.
    pub page: &'a Page,
    pub files: &'a PageFiles,
}

/// The step that failed. Each ceremony words its own message.
#[derive(Debug)]
pub(crate) enum HandOverError<E> {
    Write(ShareFileError),
    ReadBack(ShareFileError),
    /// The file opens, but contains a different share.
    Differs(PathBuf),
    Paper(PaperError),
    /// Nobody read the page back.
    NotRead(E),
}

pub(crate) const CANNOT_WRITE_SHARE: &str = "cannot write a share";

pub(crate) fn not_read_back(index: ShareIndex, error: ShareFileError) -> Error {
    let message = format!("share {index} was written, but does not open when read back");
    Error::from(error).context(message).with_exit(Exit::Failed)
}

pub(crate) fn differs(index: ShareIndex) -> Error {
    failed(format!(
        "share {index} was read back and differs from the share that was written"
    ))
}

impl NewCopy<'_> {
    /// Makes the copy, and returns the share as read back. `read_page` reads a page back from its printout. Each file
    /// is added to `written` as soon as it exists, so the caller can remove it.
    pub(crate) fn hand_over<E>(
        &self,
        written: &mut Vec<PathBuf>,
        read_page: impl FnOnce(Printed<'_>) -> Result<Page, E>,
    ) -> Result<OpenedShare, HandOverError<E>> {
        let protection = match (self.medium, self.pin) {
            (Medium::File | Medium::FileOrExisting, _) => return self.onto_file(written),
            (Medium::Paper, None) => Protection::Key(self.recipient),
            (Medium::Paper, Some(pin)) => Protection::KeyAndPin(self.recipient, pin),
            (Medium::PaperWithoutKey, Some(passphrase)) => Protection::Passphrase(passphrase),
            (Medium::PaperWithoutKey, None) => {
                return Err(HandOverError::Paper(PaperError::CannotMake(
                    "neither a key nor a passphrase would protect it",
                )));
            }
        };

        let page =
            &Page::seal(self.share, self.number, protection).map_err(HandOverError::Paper)?;
        let files = &PageFiles::write(self.directory, self.label, &self.share.header(), page)
            .map_err(HandOverError::Paper)?;
        written.extend(files.paths().map(PathBuf::from));

        let back = read_page(Printed { page, files }).map_err(HandOverError::NotRead)?;
        if back != *page {
            return Err(HandOverError::Paper(PaperError::OtherPage));
        }

        let opened = back
            .unseal(self.key)
            .and_then(|unsealed| Ok(unsealed.with_pin(self.pin)?));
        opened.map_err(HandOverError::Paper)
    }

    fn onto_file<E>(&self, written: &mut Vec<PathBuf>) -> Result<OpenedShare, HandOverError<E>> {
        let form = ShareCopy::new(self.number, self.pin).labelled(self.label);
        let path = match sharefile::write(self.directory, form, self.share, self.recipient) {
            Err(ShareFileError::File(FileError::Exists(path)))
                if self.medium == Medium::FileOrExisting =>
            {
                path
            }
            outcome => outcome.map_err(HandOverError::Write)?,
        };
        written.push(path.clone());

        // Read from the medium, not from the page cache.
        files::forget_cached(&path);
        let opened = sharefile::unseal(&path, self.key)
            .and_then(|unsealed| unsealed.with_pin(self.pin))
            .map_err(HandOverError::ReadBack)?;

        match aws_lc_rs::constant_time::verify_slices_are_equal(
            opened.encoded(),
            &self.share.encode(),
        ) {
            Ok(()) => Ok(opened),
            Err(_) => Err(HandOverError::Differs(path)),
        }
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use test_ceremony::refusal::{other_hash, stranger};

    use super::*;
    use crate::testing::Dealt;

    #[test]
    fn a_copy_counts_only_if_its_holder_reads_the_same_share_back() {
        let dealt = Dealt::new(2, 2);
        let directory = tempfile::tempdir().unwrap();
        let key = &dealt.holders[0];
        let file = NewCopy {
            share: &dealt.shares[0],
            number: 1,
            medium: Medium::FileOrExisting,
            pin: None,
            recipient: &key.public().recipient,
            key,
            directory: directory.path(),
            label: &ShareLabel::default(),
        };
        let hand_over = |copy: NewCopy<'_>| {
            copy.hand_over(&mut Vec::new(), |printed| Ok::<_, ()>(printed.page.clone()))
        };
        hand_over(NewCopy { ..file }).unwrap();

        // The file exists now, and another share would get the same name.
        let mut share = Share::decode(&file.share.encode()).unwrap();
        share.genesis = other_hash();
        let outcome = hand_over(NewCopy {
            share: &share,
            ..file
        });
        assert!(matches!(outcome, Err(HandOverError::Differs(_))));

        let outcome = hand_over(NewCopy {
            medium: Medium::File,
            ..file
        });
        assert!(matches!(outcome, Err(HandOverError::Write(_))));

        let outcome = hand_over(NewCopy {
            key: &stranger(),
            ..file
        });
        assert!(matches!(outcome, Err(HandOverError::ReadBack(_))));

        let outcome = hand_over(NewCopy {
            medium: Medium::PaperWithoutKey,
            ..file
        });
        assert!(matches!(
            outcome,
            Err(HandOverError::Paper(PaperError::CannotMake(_)))
        ));

        let paper = NewCopy {
            medium: Medium::Paper,
            ..file
        };
        hand_over(NewCopy { number: 2, ..paper }).unwrap();
        let outcome = paper.hand_over(&mut Vec::new(), |_| {
            Page::seal(&share, 1, Protection::Key(file.recipient))
        });
        assert!(matches!(
            outcome,
            Err(HandOverError::Paper(PaperError::OtherPage))
        ));
    }
}
