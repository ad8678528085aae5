//! The files for printing a page: one text and one HTML, with the same base name.

use std::fs;
use std::path::{Path, PathBuf};

use quorum::ShareHeader;

use super::{Page, PaperError, html, text};
use crate::files::{self, Privacy};
use crate::sharefile::ShareLabel;
use crate::sharefile::{ShareFileError, ShareFileName};

/// What the names of pages end with: as text, and as HTML.
pub const PAGE_ENDINGS: [&str; 2] = [".paper.txt", ".paper.html"];

/// Which copy of which share a file is by its name, be it a share file or a page.
#[must_use]
pub fn copy_of(file_name: &str) -> Option<ShareFileName> {
    let mut endings = PAGE_ENDINGS.iter();
    match endings.find_map(|ending| file_name.strip_suffix(ending)) {
        Some(stem) => format!("{stem}.share").parse().ok(),
        None => file_name.parse().ok(),
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PageFiles {
    /// `LABEL-SETID-EPOCH-INDEX-COPY.paper.txt`
    pub text: PathBuf,
    /// `LABEL-SETID-EPOCH-INDEX-COPY.paper.html`
    pub html: PathBuf,
}

impl PageFiles {
    /// Writes the page of the share that `header` describes into `dir`, both files or neither.
    ///
    /// # Errors
    /// When a name is taken or the disk refuses.
    pub fn write(
        dir: &Path,
        label: &ShareLabel,
        header: &ShareHeader,
        page: &Page,
    ) -> Result<Self, PaperError> {
        let name = ShareFileName {
            set_id: header.set_id,
            epoch: header.epoch,
            index: header.index,
            copy: page.copy(),
        };
        let name = label.file_name(name);
        let stem = name.trim_end_matches(".share");
        let [text_path, html_path] = PAGE_ENDINGS.map(|ending| dir.join(format!("{stem}{ending}")));
        let create = |path: &Path, contents: String| {
            files::create(path, contents.as_bytes(), Privacy::Secret).map_err(ShareFileError::from)
        };
        create(&text_path, text(header, page)?)?;
        let files = Self {
            text: text_path,
            html: html_path,
        };
        match html(header, page).and_then(|page| Ok(create(&files.html, page)?)) {
            Ok(()) => Ok(files),
            Err(error) => {
                // Write both files or neither. Report the original error, even if this removal fails.
                let _ = fs::remove_file(&files.text);
                Err(error)
            }
        }
    }

    /// Takes both files away again: what was not read back must not be taken for a copy.
    pub fn remove(&self) {
        for path in self.paths() {
            // The reason for which they go is the one to tell.
            let _ = fs::remove_file(path);
        }
    }

    /// Has both say in their titles that they are of a rehearsal, so that nobody keeps a print of them for a share.
    pub(crate) fn mark_as_rehearsed(&self) -> Result<(), PaperError> {
        let titles = ["SHARE ON PAPER", "Share on paper</h1>"];
        for (path, title) in self.paths().into_iter().zip(titles) {
            let marked = format!("REHEARSAL, NOT A SHARE: {title}");
            let page = files::read(path, super::LONGEST_PAGE).map_err(ShareFileError::from)?;
            let page = String::from_utf8_lossy(&page).replacen(title, &marked, 1);
            files::replace(path, page.as_bytes(), Privacy::Secret).map_err(ShareFileError::from)?;
        }
        Ok(())
    }

    /// Both, text first.
    #[must_use]
    pub fn paths(&self) -> [&Path; 2] {
        [&self.text, &self.html]
    }
}

/// Reads a page from a file: its words, or what a scanner read from its QR code.
///
/// # Errors
/// Names the line and the word, or says what is wrong with the file.
pub fn read(path: &Path) -> Result<Page, PaperError> {
    let text = files::read_text(path, super::LONGEST_PAGE).map_err(ShareFileError::from)?;
    Page::read(&text)
}
