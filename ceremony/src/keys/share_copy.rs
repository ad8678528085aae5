//! Hands one copy of a share to its holder: encrypts it, writes it as a file or a page, reads it back, decrypts it and
//! compares it.
//!
//! The initial ceremony, a recovery, a reshare, a new admin set and `dta holder duplicate` all create their copies
//! here.

use std::path::{Path, PathBuf};

use base::error::failed;
use base::files::{self, FileError};
use base::{Error, ExitKind};
use operator_protocol::holder::ShareRecipient;
use quorum::{HolderShare, ShareIndex};

use super::HolderSecrets;
use super::paper::{PaperProtection, PaperShare, PaperShareError, PaperShareFiles};
use super::share_pin::SharePin;
use super::sharefile::{self, DecryptedShare, ShareCopyOptions, ShareFileError, ShareFileLabel};

/// The remedy when a share does not read back as it was written.
pub(crate) const CHECK_MEDIUM: &str =
    "check the medium that the shares are written to, then run this command again";

/// The form that a copy of a share takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ShareMedium {
    /// `LABEL-SETID-EPOCH-INDEX-COPY.share`
    File,
    /// A share file, as [`ShareMedium::File`]. A file left by an earlier attempt is accepted if it contains exactly this
    /// share.
    FileOrExisting,
    /// A page to print, as text and as HTML.
    Paper,
    /// A page that opens with its passphrase, without the holder's key.
    PaperWithoutKey,
}

/// A copy to be made.
pub(crate) struct NewShareCopy<'a> {
    pub share: &'a HolderShare,
    /// The number of the copy, from 1.
    pub number: u8,
    pub medium: ShareMedium,
    pub pin: Option<&'a SharePin>,
    /// The copy is encrypted to this recipient, and read back with `key`.
    pub recipient: &'a ShareRecipient,
    pub key: &'a HolderSecrets,
    pub directory: &'a Path,
    pub label: &'a ShareFileLabel,
}

/// A page that has been written and must be read back.
#[derive(Clone, Copy, Debug)]
pub struct PrintedSharePage<'a> {
    /// The page's content, so that a prompter can ask again after a typo. [`NewShareCopy::hand_over`] still does its own
    /// comparison.
    pub page: &'a PaperShare,
    pub files: &'a PaperShareFiles,
}

/// The step that failed. Each ceremony words its own message.
#[derive(Debug)]
pub(crate) enum ShareHandOverError<E> {
    Write(ShareFileError),
    ReadBack(ShareFileError),
    /// The file opens, but contains a different share.
    Differs(PathBuf),
    Paper(PaperShareError),
    /// Nobody read the page back.
    NotRead(E),
}

pub(crate) const CANNOT_WRITE_SHARE: &str = "cannot write a share";

pub(crate) fn read_back_error(index: ShareIndex, error: ShareFileError) -> Error {
    let message = format!("share {index} was written, but cannot be decrypted when read back");
    Error::from(error)
        .context(message)
        .with_exit(ExitKind::Failed)
}

pub(crate) fn mismatch_error(index: ShareIndex) -> Error {
    failed(format!(
        "share {index} was read back and differs from the share that was written"
    ))
}

impl NewShareCopy<'_> {
    /// Makes the copy, and returns the share as read back. `read_page` reads a page back from its printout. Each file
    /// is added to `written` as soon as it exists, so the caller can remove it.
    pub(crate) fn hand_over<E>(
        &self,
        written: &mut Vec<PathBuf>,
        read_page: impl FnOnce(PrintedSharePage<'_>) -> Result<PaperShare, E>,
    ) -> Result<DecryptedShare, ShareHandOverError<E>> {
        let protection = match (self.medium, self.pin) {
            (ShareMedium::File | ShareMedium::FileOrExisting, _) => {
                return self.hand_over_as_file(written);
            }
            (ShareMedium::Paper, None) => PaperProtection::Key(self.recipient),
            (ShareMedium::Paper, Some(pin)) => PaperProtection::KeyAndPin(self.recipient, pin),
            (ShareMedium::PaperWithoutKey, Some(passphrase)) => {
                PaperProtection::Passphrase(passphrase)
            }
            (ShareMedium::PaperWithoutKey, None) => {
                return Err(ShareHandOverError::Paper(PaperShareError::CannotCreate(
                    "neither a key nor a passphrase would protect it",
                )));
            }
        };

        let page = &PaperShare::encrypt(self.share, self.number, protection)
            .map_err(ShareHandOverError::Paper)?;
        let files = &PaperShareFiles::write(self.directory, self.label, &self.share.header(), page)
            .map_err(ShareHandOverError::Paper)?;
        written.extend(files.paths().map(PathBuf::from));

        let back =
            read_page(PrintedSharePage { page, files }).map_err(ShareHandOverError::NotRead)?;

        // Another valid page, such as an earlier copy, proves nothing about this printout.
        if back != *page {
            return Err(ShareHandOverError::Paper(PaperShareError::OtherPage));
        }

        let opened = back
            .decrypt(self.key)
            .and_then(|decrypted| Ok(decrypted.with_pin(self.pin)?));
        opened.map_err(ShareHandOverError::Paper)
    }

    fn hand_over_as_file<E>(
        &self,
        written: &mut Vec<PathBuf>,
    ) -> Result<DecryptedShare, ShareHandOverError<E>> {
        let form = ShareCopyOptions::new(self.number, self.pin).with_label(self.label);
        let path = match sharefile::write(self.directory, form, self.share, self.recipient) {
            Err(ShareFileError::File(FileError::Exists(path)))
                if self.medium == ShareMedium::FileOrExisting =>
            {
                path
            }
            outcome => outcome.map_err(ShareHandOverError::Write)?,
        };
        written.push(path.clone());

        // Read from the medium, not from the page cache.
        files::drop_page_cache(&path);
        let opened = sharefile::decrypt_file(&path, self.key)
            .and_then(|decrypted| decrypted.with_pin(self.pin))
            .map_err(ShareHandOverError::ReadBack)?;

        match aws_lc_rs::constant_time::verify_slices_are_equal(
            opened.encoded(),
            &self.share.encode(),
        ) {
            Ok(()) => Ok(opened),
            Err(_) => Err(ShareHandOverError::Differs(path)),
        }
    }
}

#[cfg(test)]
mod tests {
    use test_ceremony::refusal::{other_hash, unknown_holder};

    use super::*;
    use crate::testing::DtaWithHolders;

    #[test]
    fn a_copy_counts_only_if_its_holder_reads_the_same_share_back() {
        let dealt = DtaWithHolders::new(2, 2);
        let directory = tempfile::tempdir().unwrap();
        let key = &dealt.holders[0];
        let file = NewShareCopy {
            share: &dealt.shares[0],
            number: 1,
            medium: ShareMedium::FileOrExisting,
            pin: None,
            recipient: &key.public().recipient,
            key,
            directory: directory.path(),
            label: &ShareFileLabel::default(),
        };
        let hand_over = |copy: NewShareCopy<'_>| {
            copy.hand_over(&mut Vec::new(), |printed| Ok::<_, ()>(printed.page.clone()))
        };
        hand_over(NewShareCopy { ..file }).unwrap();

        // The file exists now, and another share would get the same name.
        let mut share = HolderShare::decode(&file.share.encode()).unwrap();
        share.genesis = other_hash();
        let outcome = hand_over(NewShareCopy {
            share: &share,
            ..file
        });
        assert!(matches!(outcome, Err(ShareHandOverError::Differs(_))));

        let outcome = hand_over(NewShareCopy {
            medium: ShareMedium::File,
            ..file
        });
        assert!(matches!(outcome, Err(ShareHandOverError::Write(_))));

        let outcome = hand_over(NewShareCopy {
            key: &unknown_holder(),
            ..file
        });
        assert!(matches!(outcome, Err(ShareHandOverError::ReadBack(_))));

        let outcome = hand_over(NewShareCopy {
            medium: ShareMedium::PaperWithoutKey,
            ..file
        });
        assert!(matches!(
            outcome,
            Err(ShareHandOverError::Paper(PaperShareError::CannotCreate(_)))
        ));

        let paper = NewShareCopy {
            medium: ShareMedium::Paper,
            ..file
        };
        hand_over(NewShareCopy { number: 2, ..paper }).unwrap();
        let outcome = paper.hand_over(&mut Vec::new(), |_| {
            PaperShare::encrypt(&share, 1, PaperProtection::Key(file.recipient))
        });
        assert!(matches!(
            outcome,
            Err(ShareHandOverError::Paper(PaperShareError::OtherPage))
        ));
    }
}
