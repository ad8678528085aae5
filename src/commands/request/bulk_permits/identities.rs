//! A list of identities: one per line, or a column in a table exported from a spreadsheet or database.
//!
//! Messages give line numbers and causes. They never quote a cell, which may hold a user's name.

use std::collections::HashSet;

use base::text;
use wire::api::IdentityHex;

/// The largest file, in bytes. That is 16 million identities.
pub(super) const MAX_LIST_LEN: u64 = 1 << 30;

pub(super) const REMEDY: &str = "put one identity on each line, as 64 hexadecimal digits; in a table, name the \
 column `identity` and format it as text";

/// How many bad lines are listed. The rest are only counted.
const MAX_REPORTED_LINES: usize = 10;

/// What may separate cells. A cell may contain the later ones, as `staff;vpn` does.
const DELIMITERS: [char; 4] = ['\t', ';', '|', ','];

#[derive(Debug, Default)]
pub struct IdentityList {
    /// In file order, without duplicates.
    pub identities: Vec<IdentityHex>,
    /// Notes on skipped input.
    pub notes: Vec<String>,
}

pub fn parse(bytes: &[u8]) -> Result<IdentityList, String> {
    let text = text::tidy(&text::decode(bytes).map_err(|error| error.to_string())?);
    let delimiter = find_delimiter(&text);
    let (column, first_line) = find_column(&text, delimiter)?;

    let mut list = IdentityList::default();
    let mut seen = HashSet::new();
    let mut named = Vec::new();
    let mut wrong = 0;
    let mut duplicates = 0;
    if rows(&text, delimiter)
        .next()
        .is_some_and(|row| row.line < first_line)
    {
        list.notes.push(format!(
            "treating everything before line {first_line} as a heading"
        ));
    }

    for row in rows(&text, delimiter).skip_while(|row| row.line < first_line) {
        match row.identity(column) {
            Ok(identity) if seen.insert(identity) => list.identities.push(identity),
            Ok(_) => duplicates += 1,
            Err(cause) => {
                wrong += 1;
                named.extend(
                    (wrong <= MAX_REPORTED_LINES).then(|| format!("line {}: {cause}", row.line)),
                );
            }
        }
    }

    named.extend((wrong > MAX_REPORTED_LINES).then(|| format!("{wrong} such lines in total")));
    list.notes.extend(
        (duplicates > 0).then(|| format!("skipped lines that repeat an identity: {duplicates}")),
    );

    if named.is_empty() {
        Ok(list)
    } else {
        Err(named.join("; "))
    }
}

/// The delimiter that sets the heading `identity` apart. Without that heading, it matters only for quoted cells.
fn find_delimiter(text: &str) -> u8 {
    for line in text.lines() {
        let is_data = looks_like_data(line);
        let delimiter = DELIMITERS.into_iter().find(|one| {
            line.contains(*one) && (is_data || line.split(*one).map(trim_cell).any(is_the_heading))
        });
        if is_data || delimiter.is_some() {
            return delimiter.unwrap_or(',') as u8;
        }
    }
    b','
}

fn is_the_heading(cell: &str) -> bool {
    cell.eq_ignore_ascii_case("identity")
}

/// Strips the spreadsheet markers for text: `="..."` or a leading apostrophe.
fn trim_cell(cell: &str) -> &str {
    cell.trim_matches([' ', '\t', '=', '"', '\'', ',', ';'])
}

/// Which cell of a row holds the identity.
#[derive(Clone, Copy)]
enum IdentityColumn {
    /// Under the heading `identity`.
    Named(usize),
    /// The row's only identity, wherever it is.
    Any,
}

/// The column, and the line on which the data begins.
fn find_column(text: &str, delimiter: u8) -> Result<(IdentityColumn, usize), String> {
    let mut column = IdentityColumn::Any;
    for row in rows(text, delimiter) {
        if matches!(column, IdentityColumn::Named(_)) || row.values().any(looks_like_data) {
            return Ok((column, row.line));
        }
        if let Some(at) = row.cells().position(is_the_heading) {
            column = IdentityColumn::Named(at);
        }
    }
    Err("the file contains no identities".to_owned())
}

/// A damaged identity in the first line must not be mistaken for a heading.
fn looks_like_data(cell: &str) -> bool {
    let has_digits = cell
        .split(|c: char| !c.is_ascii_hexdigit())
        .any(|run| run.len() >= 16);
    has_digits || cell.contains('@') || is_rounded(cell)
}

fn is_rounded(cell: &str) -> bool {
    cell.starts_with(|c: char| c.is_ascii_digit()) && cell.contains("E+")
}

struct CsvRow {
    line: usize,
    record: csv::StringRecord,
}

/// The non-empty rows.
fn rows(text: &str, delimiter: u8) -> impl Iterator<Item = CsvRow> {
    let reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .flexible(true)
        .delimiter(delimiter)
        .from_reader(text.as_bytes());

    let row = |record: csv::Result<csv::StringRecord>| {
        let record = record.expect("UTF-8 in memory, with rows of any length");
        let position = record.position().expect("it was read");
        // The position points before any empty lines.
        let empty = text.as_bytes()[position.byte() as usize..]
            .iter()
            .take_while(|byte| **byte == b'\n');
        CsvRow {
            line: position.line() as usize + empty.count(),
            record,
        }
    };

    reader.into_records().map(row).filter(|row| !row.is_blank())
}

impl CsvRow {
    fn cells(&self) -> impl Iterator<Item = &str> {
        self.record.iter().map(trim_cell)
    }

    /// The cells, split at every possible delimiter.
    fn values(&self) -> impl Iterator<Item = &str> {
        let parts = self.record.iter().flat_map(|cell| cell.split(DELIMITERS));
        parts.map(trim_cell)
    }

    /// Empty, a comment, or the rule under a heading.
    fn is_blank(&self) -> bool {
        let all = self.record.as_slice();
        !all.contains(char::is_alphanumeric) || (all.starts_with("# ") && self.record.len() == 1)
    }

    fn identity(&self, column: IdentityColumn) -> Result<IdentityHex, String> {
        // An open quote swallows the lines after it, and their identities would get no permits.
        if self.cells().any(|cell| {
            cell.contains('\n')
                && cell
                    .lines()
                    .any(|line| line.len() >= 64 && looks_like_data(line))
        }) {
            return Err("a quotation mark is not closed".to_owned());
        }

        let cell = match column {
            IdentityColumn::Named(at) => self.cells().nth(at),
            IdentityColumn::Any => {
                let mut good = self
                    .values()
                    .filter(|cell| cell.parse::<IdentityHex>().is_ok());
                match (good.next(), good.next()) {
                    (_, Some(_)) => {
                        return Err(
                            "several columns of this line could contain the identity".to_owned()
                        );
                    }
                    (found, None) => found.or_else(|| {
                        self.values()
                            .max_by_key(|cell| (is_rounded(cell), cell.len()))
                    }),
                }
            }
        };

        let cell = cell.unwrap_or_default();
        cell.parse().map_err(|_| describe_invalid_cell(cell))
    }
}

fn describe_invalid_cell(cell: &str) -> String {
    match cell.chars().position(|c| !c.is_ascii_hexdigit()) {
        _ if is_rounded(cell) => {
            "a spreadsheet has rounded it to a number, so its digits are lost".to_owned()
        }
        _ if cell.contains('@') => {
            "this is a user's name, not the SHA-256 of an mpin_id".to_owned()
        }
        Some(at) => format!("character {} is not a hexadecimal digit", at + 1),
        None if cell.len() > 64 && cell.starts_with("7b") => {
            "this is an mpin_id, not its SHA-256".to_owned()
        }
        None => format!("expected 64 hexadecimal digits, got {}", cell.len()),
    }
}
