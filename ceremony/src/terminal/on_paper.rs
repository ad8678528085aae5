//! Paper copies, and how each is read back from its printout.

use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use cli_support::console::{self, Needed, complain};

use super::error::{AskError, PrompterError};
use super::prompter::CopyName;
use super::{prompts, screens};
use crate::keys::hand_over::{Medium, Printed};
use crate::keys::paper::{self, Page, PaperError};

/// How long to wait for the scan of a page.
const SCAN_TIME: Duration = Duration::from_secs(600);

/// The paper copies requested on the command line.
#[derive(Clone, Debug, Default)]
pub struct OnPaper {
    pub copies: Vec<CopyName>,
    /// A copy without a scan must be typed back in.
    pub scans: Vec<PaperAtHand>,
}

/// A paper copy, and the path where its scan will appear.
#[derive(Clone, Debug)]
pub struct PaperAtHand {
    pub copy: CopyName,
    /// The scan's path. The file appears after the page is written, so the prompter waits for it.
    pub scan: PathBuf,
}

impl OnPaper {
    pub fn medium(&self, copy: &CopyName) -> Medium {
        if self.copies.contains(copy) {
            Medium::Paper
        } else {
            Medium::File
        }
    }

    /// The copies that somebody must type back in.
    pub fn unscanned(&self) -> impl Iterator<Item = &CopyName> {
        self.copies.iter().filter(|copy| self.scan(copy).is_none())
    }

    /// Reads a printed page back, by waiting for its scan or by asking at the terminal.
    ///
    /// # Errors
    /// When there is no input, or it is not a page.
    pub fn read_back(&self, copy: &CopyName, printed: Printed<'_>) -> Result<Page, AskError> {
        if let Some(scan) = self.scan(copy) {
            wait_for_scan(scan)?;
            return Ok(paper::read(scan)?);
        }
        screens::print_page(printed.files);
        Ok(read_back(printed.page, false)?)
    }

    fn scan(&self, copy: &CopyName) -> Option<&Path> {
        let paper = self.scans.iter().find(|paper| paper.copy == *copy)?;
        Some(&paper.scan)
    }
}

/// Waits up to 10 minutes for somebody to print and scan the page, which creates the file.
///
/// # Errors
/// [`PrompterError::NoScan`] on timeout, [`cli_support::console::ConsoleError::BrokenOff`] on the interrupt key.
pub fn wait_for_scan(scan: &Path) -> Result<(), PrompterError> {
    let begun = Instant::now();
    while !scan.exists() {
        if begun.elapsed() > SCAN_TIME {
            return Err(PrompterError::NoScan {
                path: scan.to_owned(),
                minutes: SCAN_TIME.as_secs() / 60,
            });
        }

        console::heed_interrupt()?;
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}

/// Asks until exactly this page is read back from its printout, through a scanner's file or the keyboard.
///
/// # Errors
/// When nobody answers. [`PrompterError::Later`] if the holder `may_step_back` and does, for instance because no printer
/// works.
pub(super) fn read_back(page: &Page, may_step_back: bool) -> Result<Page, PrompterError> {
    loop {
        let read = match console::ask_path("Scan file, or Enter to type the words: ", Needed::PAGE)?
            .as_str()
        {
            "" => prompts::type_page(),
            screens::LATER if may_step_back => return Err(PrompterError::Later),
            scan => paper::read(scan.as_ref()).map_err(AskError::from),
        };

        match screens::forgive(read)? {
            Some(back) if back == *page => return Ok(back),
            Some(_) => complain(&PaperError::OtherPage, PaperError::OtherPage.remedy()),
            None => {}
        }
    }
}
