//! The shared reader for texts that people supply.
//!
//! Such a text may have passed through email, Notepad, a word processor or a password manager. [`decode`] undoes the
//! encoding, [`tidy`] repairs lines and punctuation, and [`find_blocks`] and [`unwrap_json`] undo the wrapping. None of
//! this makes a text trustworthy: callers check signatures and checksums on the result.
//!
//! Every step takes linear time. A text may be secret, so each buffer is allocated once and wiped.

mod pem_blocks;

use std::fmt::Display;
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use std::str::FromStr;

use encoding_rs::{DecoderResult, Encoding, UTF_8};
use zeroize::Zeroizing;

pub use pem_blocks::{PemBlock, find_blocks, restore_age_armour};

pub type ZeroizingText = Zeroizing<String>;

/// The maximum size of a configuration, a key or a list of certificates, in bytes.
pub const MAX_FILE_LEN: u64 = 4 << 20;

/// Why a file cannot be read as text. No message quotes the file, which may be secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotPlainText {
    /// Holds a description of the file's format.
    #[error("it is {0}, not plain text; save it as plain text in UTF-8")]
    Document(&'static str),
    #[error(
        "line {line} has a zero byte, as binary data and UTF-16 without a byte-order mark do; save the file as plain \
         text in UTF-8"
    )]
    ZeroByte { line: usize },
    #[error("line {line} is not valid {encoding}; save the file as UTF-8")]
    Malformed { line: usize, encoding: &'static str },
}

/// Reads a file of at most `limit` bytes.
pub fn read_bytes(path: &Path, limit: u64) -> io::Result<Zeroizing<Vec<u8>>> {
    let too_long = || {
        io::Error::new(
            io::ErrorKind::FileTooLarge,
            format!("it has more than {limit} bytes"),
        )
    };

    let file = File::open(path)?;
    let length = file.metadata()?.len();
    if length > limit {
        return Err(too_long());
    }

    // A pipe reports no length. The margin is large enough for a secret read from a pipe.
    let mut bytes = Zeroizing::new(Vec::with_capacity(
        usize::try_from(length).unwrap_or(0) + 16 * 1024,
    ));
    match file.take(limit + 1).read_to_end(&mut bytes)? as u64 {
        read if read > limit => Err(too_long()),
        _ => Ok(bytes),
    }
}

/// Reads a file of at most [`MAX_FILE_LEN`] bytes, and decodes it.
pub fn read(path: &Path) -> io::Result<ZeroizingText> {
    decode(&read_bytes(path, MAX_FILE_LEN)?)
        .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
}

/// Decodes UTF-8, or UTF-16 with a byte-order mark. Other bytes are refused, because code pages cannot be told apart.
pub fn decode(bytes: &[u8]) -> Result<ZeroizingText, NotPlainText> {
    decode_as(bytes, UTF_8)
}

/// Like [`decode`], for a file whose encoding somebody has named. A byte-order mark overrides that name.
pub fn decode_as(bytes: &[u8], encoding: &'static Encoding) -> Result<ZeroizingText, NotPlainText> {
    refuse_documents(bytes)?;

    let mut decoder = encoding.new_decoder();
    let room = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = ZeroizingText::new(String::with_capacity(room.unwrap_or_default()));
    let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, true);

    refuse_zero_bytes(&text)?;
    if result != DecoderResult::InputEmpty {
        return Err(NotPlainText::Malformed {
            line: line_after(&text),
            encoding: decoder.encoding().name(),
        });
    }
    Ok(text)
}

/// Like [`decode`], but invalid bytes become U+FFFD. It is for a text of which only an ASCII part is used, such as a
/// block: the email or the comments around that part may be in any code page.
pub fn decode_lossy(bytes: &[u8]) -> Result<ZeroizingText, NotPlainText> {
    refuse_documents(bytes)?;

    // `Encoding::decode` would grow its buffer, and leave a copy behind.
    let mut decoder = UTF_8.new_decoder();
    let room = decoder.max_utf8_buffer_length(bytes.len());
    let mut text = ZeroizingText::new(String::with_capacity(room.unwrap_or_default()));
    let (_, read, _) = decoder.decode_to_string(bytes, &mut text, true);
    debug_assert_eq!(read, bytes.len());

    refuse_zero_bytes(&text)?;
    Ok(text)
}

fn refuse_documents(bytes: &[u8]) -> Result<(), NotPlainText> {
    let format = match bytes {
        [b'P', b'K', 3, 4, ..] | [0xd0, 0xcf, 0x11, 0xe0, ..] => "an office document or an archive",
        _ if bytes.starts_with(b"%PDF-") => "a PDF document",
        _ if bytes.starts_with(br"{\rtf") => "rich text (RTF)",
        _ => return Ok(()),
    };
    Err(NotPlainText::Document(format))
}

fn refuse_zero_bytes(text: &str) -> Result<(), NotPlainText> {
    match text.split_once('\0') {
        Some((before, _)) => Err(NotPlainText::ZeroByte {
            line: line_after(before),
        }),
        None => Ok(()),
    }
}

/// The number of the line on which the character after `before` stands. A line ends with LF, CR or both.
fn line_after(before: &str) -> usize {
    1 + before.matches(['\r', '\n']).count() - before.matches("\r\n").count()
}

/// Strips trailing blanks and invisible characters, and replaces typographic spaces, dashes and quotes. Removes mail's
/// `> ` if every line has it. Each line ends with one line feed and keeps its line number.
pub fn tidy(text: &str) -> ZeroizingText {
    let mut plain = ZeroizingText::new(String::with_capacity(text.len()));
    plain.extend(text.chars().filter_map(normalise_char));
    let lines = || {
        plain
            .lines()
            .flat_map(|line| line.trim_end().split('\r'))
            .map(str::trim_end)
    };

    let is_quoted = lines().all(|line| line.is_empty() || line.starts_with('>'));
    let mut tidy = ZeroizingText::new(String::with_capacity(plain.len() + 1));
    for line in lines() {
        tidy.push_str(if is_quoted {
            strip_email_quoting(line)
        } else {
            line
        });
        tidy.push('\n');
    }
    tidy
}

/// [`tidy`], without leading and trailing empty lines. This is how `dta` writes its own texts.
pub fn tidy_and_trim(text: &str) -> ZeroizingText {
    ZeroizingText::new([tidy(text).trim(), "\n"].concat())
}

/// [`tidy_and_trim`] for a checkpoint or a proof, whose signature lines begin with a real em dash (c2sp.org/signed-note).
pub fn tidy_signed_note(text: &str) -> String {
    tidy_and_trim(text).replace("\n- ", "\n\u{2014} ")
}

/// Parses the text unchanged, and tidies it only if that fails: a dash in a quoted path may be intended.
pub fn parse_or_tidy<T, E>(text: &str, parser: impl Fn(&str) -> Result<T, E>) -> Result<T, E> {
    parser(text).or_else(|_| parser(&tidy(text)))
}

/// Parses `text` as `T`, a TOML table or document. The error has the position and the reason, but does not quote the
/// line, because the file may be a share or a passphrase that was passed by mistake.
pub fn parse_toml<T: FromStr<Err: Display>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: T::Err| {
        // The parser prints the position, then a snippet of the source, then the reason.
        let message = error.to_string();
        let mut lines = message.lines();
        match (lines.next(), lines.next_back()) {
            (Some(position), Some(reason)) => format!("{position}: {reason}"),
            _ => message.trim_end().to_owned(),
        }
    })
}

/// The first non-blank line.
pub fn first_line(text: &str) -> &str {
    text.lines()
        .find(|line| !line.trim().is_empty())
        .unwrap_or_default()
}

/// Rejoins single-line JSON that a mail program has wrapped.
pub fn unwrap_json(text: &str) -> ZeroizingText {
    if serde_json::from_str::<serde::de::IgnoredAny>(text).is_ok() {
        return ZeroizingText::new(text.to_owned());
    }

    let text = tidy(text);
    let lines: Vec<_> = text
        .lines()
        .map(strip_email_quoting)
        .filter(|line| !line.is_empty())
        .collect();

    let first = lines
        .iter()
        .position(|line| line.starts_with('{') || line.starts_with("[{"))
        .unwrap_or(0);
    let lines = &lines[first..];
    let end = lines
        .iter()
        .rposition(|line| line.ends_with('}') || line.ends_with("}]"));
    let lines = end.map_or(lines, |last| &lines[..=last]);

    let width = |line: &str| line.chars().count();
    let margin = lines.iter().map(|line| width(line)).max();
    let mut json = ZeroizingText::new(String::with_capacity(text.len()));
    for line in lines {
        json.push_str(line);
        // A line that stops before the margin was broken at a space.
        if Some(width(line)) < margin {
            json.push(' ');
        }
    }
    json
}

/// A line without the indentation and the `>` of a mail reply.
pub fn strip_email_quoting(line: &str) -> &str {
    line.trim_start_matches(|c: char| c == '>' || c.is_whitespace())
}

/// Byte-order marks, zero-width and directional marks, the soft hyphen, and the end-of-file mark of DOS.
pub fn is_invisible(character: char) -> bool {
    matches!(character, '\u{1a}' | '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}')
}

/// The character that was originally typed, or `None` for an invisible one.
fn normalise_char(character: char) -> Option<char> {
    Some(match character {
        _ if is_invisible(character) => return None,
        '\u{b}' | '\u{c}' | '\u{85}' | '\u{2028}' | '\u{2029}' => '\n',
        '\u{2010}'..='\u{2015}' | '\u{2212}' => '-',
        '\u{2018}'..='\u{201b}' => '\'',
        '\u{201c}'..='\u{201f}' | '«' | '»' => '"',
        _ if !character.is_ascii() && character.is_whitespace() => ' ',
        _ => character,
    })
}

#[cfg(test)]
mod tests;
