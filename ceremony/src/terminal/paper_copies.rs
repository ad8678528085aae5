//! Paper copies, and how each is read back from its printout.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use cli_support::terminal_io::{self, RequiredInput, print_error};

use super::error::{PrompterError, ShareInputError};
use super::prompter::ShareCopyId;
use super::{prompts, screens};
use crate::keys::paper::{self, PaperShare, PaperShareError};
use crate::keys::share_copy::{PrintedSharePage, ShareMedium};

/// How long to wait for the scan of a page.
const SCAN_TIMEOUT: Duration = Duration::from_secs(600);

/// The paper copies requested on the command line.
#[derive(Clone, Debug, Default)]
pub struct PaperCopies {
    pub copies: Vec<ShareCopyId>,
    /// A copy without a scan must be typed back in.
    pub scans: Vec<PaperCopyScan>,
}

/// A paper copy, and the path where its scan will appear.
#[derive(Clone, Debug)]
pub struct PaperCopyScan {
    pub copy: ShareCopyId,
    /// The scan's path. The file appears after the page is written, so the prompter waits for it.
    pub scan: PathBuf,
}

impl PaperCopies {
    pub fn medium(&self, copy: &ShareCopyId) -> ShareMedium {
        if self.copies.contains(copy) {
            ShareMedium::Paper
        } else {
            ShareMedium::File
        }
    }

    /// The copies that somebody must type back in.
    pub fn unscanned(&self) -> impl Iterator<Item = &ShareCopyId> {
        self.copies.iter().filter(|copy| self.scan(copy).is_none())
    }

    /// Reads a printed page back, by waiting for its scan or by asking at the terminal.
    ///
    /// # Errors
    /// When there is no input, or it is not a page.
    pub fn read_back(
        &self,
        copy: &ShareCopyId,
        printed: PrintedSharePage<'_>,
    ) -> Result<PaperShare, ShareInputError> {
        if let Some(scan) = self.scan(copy) {
            wait_for_scan(scan)?;
            return Ok(paper::read(scan)?);
        }
        screens::print_page(printed.files);
        Ok(read_back(printed.page, false)?)
    }

    fn scan(&self, copy: &ShareCopyId) -> Option<&Path> {
        let paper = self.scans.iter().find(|paper| paper.copy == *copy)?;
        Some(&paper.scan)
    }
}

/// Waits up to 10 minutes for somebody to print and scan the page, which creates the file.
///
/// # Errors
/// [`PrompterError::NoScan`] on timeout, [`cli_support::terminal_io::PromptError::Interrupted`] on the interrupt key.
pub fn wait_for_scan(scan: &Path) -> Result<(), PrompterError> {
    let begun = Instant::now();
    while !scan.exists() {
        if begun.elapsed() > SCAN_TIMEOUT {
            return Err(PrompterError::NoScan {
                path: scan.to_owned(),
                minutes: SCAN_TIMEOUT.as_secs() / 60,
            });
        }

        terminal_io::check_interrupt()?;
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Asks until exactly this page is read back from its printout, through a scanner's file or the keyboard.
///
/// # Errors
/// When nobody answers. [`PrompterError::Postponed`] if the holder `may_step_back` and does, for instance because no printer
/// works.
pub(super) fn read_back(
    page: &PaperShare,
    may_step_back: bool,
) -> Result<PaperShare, PrompterError> {
    loop {
        let prompt = "Scan file, or Enter to type the words: ";
        let typed = prompts::ask_file(prompt, &[screens::LATER], RequiredInput::PAPER_SHARE)?;
        let read = match typed.as_str() {
            "" => prompts::type_page(),
            screens::LATER if may_step_back => return Err(PrompterError::Postponed),
            scan => paper::read(scan.as_ref()).map_err(ShareInputError::from),
        };

        match screens::allow_retry(read)? {
            Some(back) if back == *page => return Ok(back),
            Some(_) => print_error(
                &PaperShareError::OtherPage,
                PaperShareError::OtherPage.remedy(),
            ),
            None => {}
        }
    }
}
