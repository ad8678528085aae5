//! Searches everything that a D-TA leaves behind for secrets, in any encoding.

use std::path::{Path, PathBuf};

use aho_corasick::AhoCorasick;
use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};

use super::Dta;

/// Finds any of some byte strings in any of their forms, in one pass.
pub struct SecretSearch {
    forms: AhoCorasick,
    /// For each pattern, the string and the encoding that it stands for.
    meanings: Vec<(String, &'static str)>,
}

impl SecretSearch {
    /// A search for these strings, each at least 16 bytes long.
    #[track_caller]
    pub fn new<T: AsRef<[u8]>>(strings: &[T]) -> Self {
        let mut written = Vec::new();
        let mut meanings = Vec::new();
        for bytes in strings.iter().map(AsRef::as_ref) {
            assert!(bytes.len() >= 16, "{} is too short", hex::encode(bytes));
            for (form, text) in encodings(bytes) {
                written.push(text);
                meanings.push((hex::encode(bytes), form));
            }
        }
        Self {
            forms: AhoCorasick::new(written).expect("a few thousand of them fit"),
            meanings,
        }
    }

    /// The first string found in `content`, in hex, and its encoding there.
    pub fn find(&self, content: &[u8]) -> Option<&(String, &'static str)> {
        let found = self.forms.find(content)?;
        Some(&self.meanings[found.pattern().as_usize()])
    }

    /// Asserts that no file contains any of the strings.
    #[track_caller]
    pub fn assert_in_none(&self, files: &[PathBuf]) {
        for file in files {
            if let Some((bytes, form)) = self.find(&content_of(file)) {
                panic!("{} holds {bytes} as {form}", file.display());
            }
        }
    }
}

/// The encodings in which a program might write these bytes.
///
/// Base64 depends on the surrounding bytes. So each alphabet has three alignments, without the characters that depend
/// on neighbours.
pub fn encodings(bytes: &[u8]) -> Vec<(&'static str, Vec<u8>)> {
    let numbers = format!("{bytes:?}");
    let mut forms = vec![
        ("bytes", bytes.to_vec()),
        ("hex", hex::encode(bytes).into()),
        ("upper-case hex", hex::encode_upper(bytes).into()),
        (
            "a list of numbers",
            numbers.trim_matches(['[', ']']).as_bytes().to_vec(),
        ),
        ("escapes", bytes.escape_ascii().to_string().into()),
    ];
    for before in 0..3 {
        let shifted = [&[0; 2][..before], bytes].concat();
        let whole = shifted.len() / 3 * 4;
        let from = [0, 2, 3][before];
        let cut = |text: String| text.as_bytes()[from..whole].to_vec();
        forms.push(("base64", cut(STANDARD_NO_PAD.encode(&shifted))));
        forms.push(("base64url", cut(URL_SAFE_NO_PAD.encode(&shifted))));
    }
    forms
}

/// Everything that a D-TA and its token left on the disk, logs too.
pub fn files_of(dta: &Dta) -> Vec<PathBuf> {
    let mut files = Vec::new();
    all_files(&dta.path("."), &mut files);
    all_files(dta.hsm.directory(), &mut files);
    files
}

/// Reads a listed file. A running server may since have renamed it into place, removed it or closed it.
pub fn content_of(file: &Path) -> Vec<u8> {
    match std::fs::read(file) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
            std::fs::read(file.with_extension("")).unwrap_or_default()
        }
        content => content.unwrap(),
    }
}

/// The files that a process has open for writing, anywhere, including deleted ones.
pub fn written_by(process: u32) -> Vec<PathBuf> {
    let place = PathBuf::from(format!("/proc/{process}"));
    let open = std::fs::read_dir(place.join("fd")).unwrap_or_else(|e| panic!("{place:?}: {e}"));
    let is_written = |path: &PathBuf| {
        let number = path.file_name().unwrap();
        let info = std::fs::read_to_string(place.join("fdinfo").join(number)).unwrap_or_default();
        let flags = info.lines().find_map(|line| line.strip_prefix("flags:"));
        let flags = flags.and_then(|flags| u32::from_str_radix(flags.trim(), 8).ok());
        path.is_file() && flags.is_some_and(|flags| flags & 0b11 != 0)
    };
    let files = open.map(|file| file.unwrap().path()).filter(is_written);
    files.collect()
}

fn all_files(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in std::fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        if path.is_dir() {
            all_files(&path, found);
        } else if path.is_file() {
            found.push(path);
        }
    }
}
