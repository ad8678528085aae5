//! Finds names that were damaged on their way from the directory, by a conversion to an encoding that lacks their
//! letters or from the wrong one. Stored, they would garble names, merge groups and drop memberships.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1250, WINDOWS_1251, WINDOWS_1252};

use super::RosterRow;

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

/// What a whole list shows of the encoding in which it was written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ListEncoding {
    /// It can hold any letter.
    Unicode,
    /// ASCII or a code page, in which an export writes `?` for the letters that it lacks.
    Limited,
    /// It was decoded in the wrong encoding, so no letter beyond ASCII is right. This has the remedy.
    Garbled(&'static str),
}

impl ListEncoding {
    /// Most of the entries that go beyond ASCII decide, because one name can look garbled by chance or on purpose.
    pub(super) fn of(bytes: &[u8], encoding: &'static Encoding, rows: &[RosterRow]) -> Self {
        let entries = rows.iter().map(|(_, cells)| cells);
        let beyond_ascii = Vec::from_iter(entries.filter(|cells| !cells.as_slice().is_ascii()));
        let most_have = |sign: fn(&str) -> bool| {
            let showing = beyond_ascii.iter().filter(|cells| cells.iter().any(sign));
            2 * showing.count() > beyond_ascii.len()
        };

        // JSON and LDIF can escape any letter in an ASCII file.
        let is_unicode = match bytes.is_ascii() {
            _ if encoding == UTF_16LE || encoding == UTF_16BE => true,
            true => !beyond_ascii.is_empty(),
            false => encoding == UTF_8,
        };

        if !is_unicode && encoding == WINDOWS_1252 && most_have(has_foreign_run) {
            Self::Garbled(OTHER_CODE_PAGE)
        } else if most_have(is_misread_utf_8) {
            Self::Garbled(EXPORT_AGAIN)
        } else if is_unicode {
            Self::Unicode
        } else {
            Self::Limited
        }
    }

    /// What is wrong with a cell of this list, and its remedy.
    pub(super) fn damage_in(self, cell: &str) -> Option<&'static str> {
        match self {
            _ if has_question_mark_within_a_word(cell) => Some(LOST_LETTERS),
            _ if cell.contains('\u{fffd}') => Some(EXPORT_AGAIN),
            Self::Garbled(remedy) if !cell.is_ascii() => Some(remedy),
            // `Jos?` and `Who?` look the same, unless the file could have held the letter.
            Self::Limited if cell.contains('?') => Some(MAYBE_A_LOST_LETTER),
            _ => None,
        }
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

/// Whether the text is UTF-8 that a European Windows has read in its code page, such as `JÃ¶rg`.
fn is_misread_utf_8(text: &str) -> bool {
    let code_pages = [WINDOWS_1252, WINDOWS_1250, WINDOWS_1251];
    !text.is_ascii() && code_pages.iter().any(|page| is_utf_8_in(page, text))
}

fn is_utf_8_in(code_page: &'static Encoding, text: &str) -> bool {
    let (bytes, _, has_other_letters) = code_page.encode(text);
    if has_other_letters {
        return false;
    }

    // The last byte may have read as a blank or a soft hyphen, which was trimmed.
    [&[][..], &[0xa0], &[0xad]].into_iter().any(|trimmed| {
        let Ok(decoded) = String::from_utf8([&*bytes, trimmed].concat()) else {
            return false;
        };
        let padded = Vec::from_iter(format!(" {decoded} ").chars());
        let mut fits =
            (padded.windows(3)).map(|three| fits_its_word(three[1], [three[0], three[2]]));

        // A letter that was completed by a guess must fit, and proves nothing by itself.
        (trimmed.is_empty() || fits.next_back() == Some(true)) && fits.any(|fits| fits)
    })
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
