//! Reads a file of environment variables, such as `hsm.env`.
//!
//! The syntax is that of systemd's `EnvironmentFile=`, and a line may also begin with `export`. A value may be a
//! password, so no warning quotes the file.

use std::path::Path;
use std::str::Chars;

use crate::files::{self, FileError};
use crate::text::{self, NotPlainText, ZeroizingText};

const MAX_FILE_LEN: u64 = 64 << 10;

/// The variables of a file, and what is wrong with its lines.
#[derive(Default)]
pub struct EnvFile {
    /// Each name once, with its last value.
    pub variables: std::collections::BTreeMap<String, ZeroizingText>,
    pub warnings: Vec<String>,
    /// The first line that is invalid or begins with `export`. A unit that loads the file itself would lack its variable.
    pub first_line_not_for_systemd: Option<usize>,
}

impl EnvFile {
    /// A missing file sets nothing. Neither does one that cannot be read, which is a warning.
    #[must_use]
    pub fn read(path: &Path) -> Self {
        let parsed = files::read(path, MAX_FILE_LEN).and_then(|bytes| {
            Self::parse(&bytes).map_err(|what| FileError::NotText {
                path: path.to_owned(),
                what,
            })
        });

        match parsed {
            Ok(mut file) => {
                for warning in &mut file.warnings {
                    *warning = format!("{}, {warning}", path.display());
                }
                file
            }
            Err(_) if !path.exists() => Self::default(),
            Err(error) => Self {
                warnings: vec![format!(
                    "{}; its variables are not set",
                    crate::error::error_chain(&error)
                )],
                ..Self::default()
            },
        }
    }

    pub fn parse(bytes: &[u8]) -> Result<Self, NotPlainText> {
        let text = with_line_feeds(&text::decode(bytes)?);
        let mut file = Self::default();
        let mut rest = text.as_str();
        let mut number = 1;

        while !rest.is_empty() {
            let (after, warning) = file.take_line(rest, number);
            file.warnings
                .extend(warning.map(|what| format!("line {number}: {what}")));
            number += rest[..rest.len() - after.len()].matches('\n').count();
            rest = after;
        }

        Ok(file)
    }

    /// Reads the first line of `text`, with its continuations. Returns the text after it, and what is wrong with it.
    fn take_line<'a>(&mut self, text: &'a str, number: usize) -> (&'a str, Option<&'static str>) {
        let (line, next) = text.split_once('\n').unwrap_or((text, ""));
        if trim(line).is_empty() || trim(line).starts_with(['#', ';']) {
            return (next, None);
        }

        let (head, _) = line.split_once('=').unwrap_or_default();
        let (name, is_exported) = match trim(head).split_once(char::is_whitespace) {
            Some(("export", name)) => (trim(name), true),
            _ => (trim(head), false),
        };
        if is_exported || !is_name(name) {
            self.first_line_not_for_systemd.get_or_insert(number);
        }
        if !is_name(name) {
            return (next, Some("expected NAME=VALUE; the line is ignored"));
        }

        let mut rest = text[head.len() + 1..].chars();
        let Some(value) = EnvValue::take(&mut rest) else {
            self.first_line_not_for_systemd.get_or_insert(number);
            return (next, Some("a quote is never closed; the line is ignored"));
        };

        let mut later_lines = text[..text.len() - rest.as_str().len()].lines().skip(1);
        let warning = match (value.has_shell_syntax, is_exported) {
            _ if later_lines.any(is_an_assignment) => Some(
                "the value runs on into the next variable; close its quote, or remove its last `\\`",
            ),
            (false, _) => None,
            (true, false) => Some(
                "no shell reads this file, so `$`, `;` and everything after a space are part of the value. If that \
                 is intended, put the value in single quotes",
            ),
            (true, true) => {
                let what = "this line uses shell syntax, so it is ignored; write a single NAME=VALUE on each line";
                return (rest.as_str(), Some(what));
            }
        };

        self.variables.insert(name.to_owned(), value.text);
        (rest.as_str(), warning)
    }
}

#[derive(Default)]
struct EnvValue {
    text: ZeroizingText,
    /// Whether a shell would expand a variable in it, or see a comment, another variable or another command.
    has_shell_syntax: bool,
}

impl EnvValue {
    /// Reads up to the end of the line. Returns `None` if a quote is never closed.
    fn take(rest: &mut Chars<'_>) -> Option<Self> {
        let mut value = Self::default();
        loop {
            *rest = rest.as_str().trim_start_matches(is_blank).chars();
            let ahead = rest.clone();
            match rest.next() {
                Some('\'') => value.take_quoted(rest, '\'')?,
                Some('"') => value.take_quoted(rest, '"')?,
                // An editor has replaced the quotes.
                Some('\u{2018}') => value.take_quoted(rest, '\u{2019}')?,
                Some('\u{201c}') => value.take_quoted(rest, '\u{201d}')?,
                Some('\u{201e}') => value.take_quoted(rest, '\u{201c}')?,
                first => {
                    value.has_shell_syntax |= first == Some('#') && !value.text.is_empty();
                    *rest = ahead;
                    value.take_bare(rest);
                    return Some(value);
                }
            }
        }
    }

    fn take_quoted(&mut self, rest: &mut Chars<'_>, closing: char) -> Option<()> {
        let has_escapes = closing == '"';
        loop {
            match rest.next()? {
                character if character == closing => return Some(()),
                '\\' if has_escapes => match rest.next()? {
                    '\n' => {}
                    escaped @ ('"' | '\\' | '`' | '$') => self.text.push(escaped),
                    other => self.text.extend(['\\', other]),
                },
                character => {
                    self.has_shell_syntax |= has_escapes && character == '$';
                    self.text.push(character);
                }
            }
        }
    }

    fn take_bare(&mut self, rest: &mut Chars<'_>) {
        let mut without_trailing_blanks = self.text.len();
        while let Some(character) = rest.next().filter(|character| *character != '\n') {
            self.has_shell_syntax |= match character {
                '$' | ';' => true,
                '#' => self.text.ends_with(is_blank),
                '=' => self
                    .text
                    .rsplit_once(is_blank)
                    .is_some_and(|(_, word)| is_name(word)),
                _ => false,
            };

            match character {
                '\\' => self.text.extend(rest.next().filter(|next| *next != '\n')),
                _ => self.text.push(character),
            }
            if !is_blank(character) {
                without_trailing_blanks = self.text.len();
            }
        }

        self.text.truncate(without_trailing_blanks);
    }
}

/// The text with one line feed after each line, whatever ended it before.
fn with_line_feeds(text: &str) -> ZeroizingText {
    let mut unified = ZeroizingText::new(String::with_capacity(text.len() + 1));
    for line in text.lines().flat_map(|line| line.split('\r')) {
        unified.extend([line, "\n"]);
    }
    unified
}

fn is_blank(character: char) -> bool {
    character != '\n' && (character.is_whitespace() || text::is_invisible(character))
}

fn trim(text: &str) -> &str {
    text.trim_matches(is_blank)
}

fn is_an_assignment(line: &str) -> bool {
    let head = line.split_once('=').map(|(head, _)| trim(head));
    head.is_some_and(|head| is_name(head.trim_start_matches("export ")))
}

fn is_name(name: &str) -> bool {
    name.starts_with(|first: char| !first.is_ascii_digit())
        && name
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(bytes: &[u8]) -> (Vec<String>, Vec<String>) {
        let file = EnvFile::parse(bytes).unwrap();
        let lines = file
            .variables
            .iter()
            .map(|(name, value)| format!("{name}={}", **value));
        (lines.collect(), file.warnings)
    }

    #[test]
    fn a_value_is_read_as_systemd_reads_it() {
        for (written, meant) in [
            ("A=/a b ", "A=/a b"),
            (" export  A = /a#b", "A=/a#b"),
            ("A=", "A="),
            ("A=old\nA=new=", "A=new="),
            (r#"A="say \"\n\" \$1 ""#, r#"A=say "\n" $1 "#),
            (r"A='$1 \ #'", r"A=$1 \ #"),
            ("A=it's", "A=it's"),
            ("A=one\\\ntwo\\ ", "A=onetwo "),
            ("A='one\ntwo'", "A=one\ntwo"),
            ("A=\u{201c}/a b\u{201d}", "A=/a b"),
        ] {
            assert_eq!(read(written.as_bytes()), (vec![meant.to_owned()], vec![]));
        }
    }

    #[test]
    fn a_file_from_a_windows_editor_reads_like_a_clean_one() {
        let text = "# Schlüssel\r\nexport A=\"/etc/grün\"\r\n\r\nB=2";
        let marked = format!("\u{feff}{text}");
        let utf16 =
            |encode: fn(u16) -> [u8; 2]| Vec::from_iter(marked.encode_utf16().flat_map(encode));

        let expected = (vec!["A=/etc/grün".to_owned(), "B=2".to_owned()], vec![]);
        for saved in [
            utf16(u16::to_le_bytes),
            utf16(u16::to_be_bytes),
            text.into(),
            marked.clone().into(),
        ] {
            assert_eq!(read(&saved), expected);
        }
    }

    #[test]
    fn a_bad_line_is_named_by_its_number_and_not_quoted() {
        for (line, is_set) in [
            ("hunter2", false),
            ("set X=hunter2", false),
            ("1X=hunter2", false),
            ("X=\"hunter2", false),
            ("export X=$X:hunter2", false),
            ("export X=hunter2 Y=1", false),
            ("X=hunter2; export X", true),
            ("X=\"hunter2\nY=\"1\"", true),
            ("X=hunter2\\\nY=1", true),
            ("X=$hunter2", true),
            ("X=hunter2 # the password", true),
            ("X='hunter2' # the password", true),
        ] {
            let (variables, warnings) = read(format!("A='1\n'\n{line}\nB=2\n").as_bytes());
            assert_eq!(variables.len(), 2 + usize::from(is_set), "{line}");

            let [warning] = <[String; 1]>::try_from(warnings).unwrap();
            assert!(warning.starts_with("line 3: ") && !warning.contains("hunter2"));
        }
    }

    #[test]
    fn a_file_that_is_no_text_is_named_and_a_missing_one_is_not() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("hsm.env");
        assert!(EnvFile::read(&path).warnings.is_empty());

        std::fs::write(&path, br"{\rtf1 A=1}").unwrap();
        assert!(EnvFile::read(&path).warnings[0].contains("hsm.env"));

        std::fs::write(&path, b"A=1\nB=/etc/gr\xfcn\n").unwrap();
        assert!(EnvFile::read(&path).warnings[0].contains("hsm.env: line 2 is not valid UTF-8"));
    }
}
