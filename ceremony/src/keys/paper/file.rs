//! The files for printing a page: one text and one HTML, with the same base name.

use std::path::{Path, PathBuf};

use base::files::{self, FileVisibility};
use quorum::ShareHeader;

use super::{PaperShare, PaperShareError, render_html, render_text};
use crate::keys::sharefile::{ShareFileError, ShareFileLabel, ShareFileName};

/// The file name endings of a page: text and HTML.
pub const PAGE_ENDINGS: [&str; 2] = [".paper.txt", ".paper.html"];

/// Reads the share and copy number from the name of a share file or page.
#[must_use]
pub fn parse_file_name(file_name: &str) -> Option<ShareFileName> {
    let mut endings = PAGE_ENDINGS.iter();
    match endings.find_map(|ending| file_name.strip_suffix(ending)) {
        Some(stem) => format!("{stem}.share").parse().ok(),
        None => file_name.parse().ok(),
    }
}

/// Like [`parse_file_name`], for the path of a share file or page.
#[must_use]
pub fn parse_path(path: &Path) -> Option<ShareFileName> {
    parse_file_name(path.file_name()?.to_str()?)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PaperShareFiles {
    /// `LABEL-SETID-EPOCH-INDEX-COPY.paper.txt`
    pub text: PathBuf,
    /// `LABEL-SETID-EPOCH-INDEX-COPY.paper.html`
    pub html: PathBuf,
}

impl PaperShareFiles {
    /// Writes the page of the share that `header` describes into `dir`, both files or neither.
    ///
    /// # Errors
    /// When a file already exists or cannot be written.
    pub fn write(
        dir: &Path,
        label: &ShareFileLabel,
        header: &ShareHeader,
        page: &PaperShare,
    ) -> Result<Self, PaperShareError> {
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
            files::create(path, contents.as_bytes(), FileVisibility::Secret)
                .map_err(ShareFileError::from)
        };
        create(&text_path, render_text(header, page)?)?;

        let files = Self {
            text: text_path,
            html: html_path,
        };
        match render_html(header, page).and_then(|page| Ok(create(&files.html, page)?)) {
            Ok(()) => Ok(files),
            Err(error) => {
                // Write both files or neither. Report the original error, even if this removal fails.
                let _ = files::low_level::remove_if_exists(&files.text);
                Err(error)
            }
        }
    }

    /// Removes both files, so that nobody mistakes a page that was not read back for a valid copy.
    pub fn remove(&self) {
        for path in self.paths() {
            // The caller reports the original error, not a failed removal.
            let _ = files::low_level::remove_if_exists(path);
        }
    }

    /// Marks both titles as a rehearsal, so that nobody keeps a printout as a real share.
    pub(crate) fn mark_as_rehearsed(&self) -> Result<(), PaperShareError> {
        let titles = ["SHARE ON PAPER", "Share on paper</h1>"];
        for (path, title) in self.paths().into_iter().zip(titles) {
            let marked = format!("REHEARSAL, NOT A SHARE: {title}");
            let page = files::read(path, super::MAX_PAGE_LEN).map_err(ShareFileError::from)?;
            let page = String::from_utf8_lossy(&page).replacen(title, &marked, 1);
            files::replace(path, page.as_bytes(), FileVisibility::Secret)
                .map_err(ShareFileError::from)?;
        }
        Ok(())
    }

    /// Both paths, the text file first.
    #[must_use]
    pub fn paths(&self) -> [&Path; 2] {
        [&self.text, &self.html]
    }
}

/// Reads a page from a file that contains its words or the text scanned from its QR code.
///
/// # Errors
/// Names the line and the word, or says what is wrong with the file.
pub fn read(path: &Path) -> Result<PaperShare, PaperShareError> {
    let text = files::read_text(path, super::MAX_PAGE_LEN).map_err(ShareFileError::from)?;
    PaperShare::read(&text)
}
