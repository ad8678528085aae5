//! Finds names that were damaged on their way from the directory, by a conversion to an encoding that lacks their
//! letters or from the wrong one. Stored, they would garble names, merge groups and drop memberships.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// No word of a language that Windows-1252 is for has as many letters beyond ASCII in a row.
const FOREIGN_RUN_LEN: usize = 4;

const EXPORT_AGAIN: &str =
    "a character was corrupted by an earlier conversion; export the list again as UTF-8";
const LOST_LETTERS: &str = "the export has replaced letters with question marks, as Windows PowerShell does by default; \
    export the list again as UTF-8, such as with `Export-Csv -Encoding UTF8`";
const MAYBE_A_LOST_LETTER: &str = "the export may have replaced a letter with that question mark; export the list again as \
    UTF-8 with a byte-order mark, such as with `Export-Csv -Encoding UTF8`, or remove the question mark from the name";
const OTHER_CODE_PAGE: &str =
    "the file is not in Windows-1252; save it as UTF-8, or pass its real encoding to --encoding";

/// What a list's file shows of the encoding in which it was written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ListEncoding {
    /// It can hold any letter.
    Unicode,
    /// It has no letter beyond ASCII, perhaps because it cannot hold any.
    Ascii,
    /// The operator has named it.
    CodePage(&'static Encoding),
}

/// What is wrong with a cell, and its remedy.
pub(super) struct CellDamage {
    pub(super) advice: &'static str,
    /// The whole export has gone wrong, so the entries that look right cannot be trusted either.
    pub(super) spoils_the_list: bool,
}

impl ListEncoding {
    /// `has_other_letters` is whether some cell goes beyond ASCII, which JSON and LDIF can do in an ASCII file.
    pub(super) fn of(bytes: &[u8], encoding: &'static Encoding, has_other_letters: bool) -> Self {
        if encoding == UTF_16LE || encoding == UTF_16BE {
            Self::Unicode
        } else if bytes.is_ascii() && !has_other_letters {
            Self::Ascii
        } else if bytes.is_ascii() || encoding == UTF_8 {
            Self::Unicode
        } else {
            Self::CodePage(encoding)
        }
    }

    pub(super) fn damage_in(self, cell: &str) -> Option<CellDamage> {
        let is_lossy = self != Self::Unicode;
        let (advice, spoils_the_list) = if has_question_mark_within_a_word(cell) {
            (LOST_LETTERS, is_lossy)
        } else if self == Self::CodePage(WINDOWS_1252) && has_foreign_run(cell) {
            (OTHER_CODE_PAGE, true)
        } else if is_lossy && cell.contains('?') {
            // `Jos?` and `Who?` look the same, unless the file could have held the letter.
            (MAYBE_A_LOST_LETTER, false)
        } else if cell.contains('\u{fffd}') || is_misread_utf_8(cell) {
            (EXPORT_AGAIN, false)
        } else {
            return None;
        };

        Some(CellDamage {
            advice,
            spoils_the_list,
        })
    }
}

fn has_question_mark_within_a_word(text: &str) -> bool {
    let mut rests = text.match_indices('?').map(|(at, _)| &text[at + 1..]);
    rests.any(|rest| rest.starts_with(|c: char| c == '?' || c.is_alphanumeric()))
}

fn has_foreign_run(text: &str) -> bool {
    text.split(|c: char| c.is_ascii())
        .any(|run| run.chars().count() >= FOREIGN_RUN_LEN)
}

/// Whether the text is UTF-8 that was read as Windows-1252, such as `JÃ¶rg`.
fn is_misread_utf_8(text: &str) -> bool {
    if text.is_ascii() {
        return false;
    }

    let (bytes, _, has_other_letters) = WINDOWS_1252.encode(text);
    if has_other_letters {
        return false;
    }
    let decoded = match str::from_utf8(&bytes) {
        Ok(decoded) => decoded.into(),
        // The last byte may have read as a blank or a soft hyphen, which was trimmed.
        Err(error) if error.error_len().is_none() => {
            String::from_utf8_lossy(&bytes[..error.valid_up_to()])
        }
        Err(_) => return false,
    };

    let padded = Vec::from_iter(format!(" {decoded} ").chars());
    (padded.windows(3)).any(|three| fits_its_word(three[1], [three[0], three[2]]))
}

/// Whether somebody may have written this character beyond ASCII between these neighbours. Clean text can be valid UTF-8
/// by chance, as `ÚŠ` in `MATÚŠ` is, but it then gives a combining mark or a lone letter of another script.
fn fits_its_word(c: char, neighbours: [char; 2]) -> bool {
    let block = |c: char| u32::from(c) >> 8;
    match c {
        '\0'..='\x7f' => false,
        // The Latin letters of today's languages, and punctuation.
        '\u{80}'..='ſ' | 'Ơ'..='ư' | 'Ș'..='ț' | 'ə' | 'Ḁ'..='ỿ' | '\u{2000}'..='\u{20bf}' => {
            true
        }
        // An alphabet's letter has another beside it.
        _ if c.len_utf8() == 2 => {
            let is_alike = |other: &char| other.is_alphabetic() && block(*other) == block(c);
            c.is_alphabetic() && neighbours.iter().any(is_alike)
        }
        // An ideograph can be a word by itself.
        _ => !neighbours.iter().any(char::is_ascii_alphabetic),
    }
}
