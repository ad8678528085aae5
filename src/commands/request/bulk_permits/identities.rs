//! A list of identities: one per line, or a column in a table exported from a spreadsheet or database.
//!
//! Messages give line numbers and causes. They never quote a cell, which may hold a user's name.

use std::cmp::Reverse;
use std::collections::HashSet;

use base::text;
use wire::api::IdentityHex;

/// The largest file, in bytes. That is 16 million identities.
pub(super) const MAX_LIST_LEN: u64 = 1 << 30;

pub(super) const REMEDY: &str = "put one identity on each line, as 64 hexadecimal digits; in a table, name the \
 column `identity` and format it as text";

/// How many bad lines are listed. The rest are only counted.
const MAX_REPORTED_LINES: usize = 10;

/// How many rows are read to detect the delimiter.
const SAMPLED_ROWS: usize = 200;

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

/// Detects the character that separates the cells. Cells may contain the other candidates, as `staff;vpn` does. So each
/// candidate in the first row is tried, and the one that reads the table best wins. The likeliest is listed first.
fn find_delimiter(text: &str) -> u8 {
    let first = text.lines().find(|line| looks_like_data(line));
    let trials = b"\t;|,"
        .iter()
        .filter(|candidate| {
            **candidate == b',' || first.is_some_and(|row| row.as_bytes().contains(candidate))
        })
        .enumerate()
        .map(|(rank, candidate)| DelimiterTrial::run(text, *candidate, rank == 0));
    let best = trials.min_by_key(|trial| Reverse(trial.score()));
    best.map_or(b',', |trial| trial.delimiter)
}

/// What the first rows give with one delimiter.
#[derive(Default)]
struct DelimiterTrial {
    delimiter: u8,
    has_heading: bool,
    found: usize,
    wrong: usize,
    /// Wrong rows with a cell of digits alone. They make the message name the damaged identity, not its neighbour.
    damaged: usize,
}

impl DelimiterTrial {
    fn run(text: &str, delimiter: u8, is_likeliest: bool) -> Self {
        let mut trial = Self {
            delimiter,
            ..Self::default()
        };
        let Ok((column, first_line)) = find_column(text, delimiter) else {
            return trial;
        };

        let is_digits =
            |cell: &str| cell.len() >= 16 && cell.bytes().all(|byte| byte.is_ascii_hexdigit());
        let data = rows(text, delimiter).skip_while(|row| row.line < first_line);
        for row in data.take(SAMPLED_ROWS) {
            match row.identity(column) {
                // An unlikely delimiter may cut a cell that lists other hashes, and so pick one of those.
                Ok(_)
                    if !is_likeliest
                        && matches!(column, IdentityColumn::Any)
                        && row.count_hashes() > 1 =>
                {
                    trial.wrong += 1;
                }
                Ok(_) => trial.found += 1,
                Err(_) => {
                    trial.wrong += 1;
                    trial.damaged += usize::from(row.cells().any(is_digits));
                }
            }
        }

        trial.has_heading =
            matches!(column, IdentityColumn::Named(_)) && trial.found + trial.damaged > 0;
        trial
    }

    fn score(&self) -> impl Ord + use<> {
        (
            self.has_heading,
            self.found,
            Reverse(self.wrong),
            self.damaged,
        )
    }
}

/// Which cell of a row holds the identity.
#[derive(Clone, Copy)]
enum IdentityColumn {
    /// Under the heading `identity`.
    Named(usize),
    /// The only cell that contains an identity.
    Any,
}

/// The column, and the line on which the data begins.
fn find_column(text: &str, delimiter: u8) -> Result<(IdentityColumn, usize), String> {
    let mut column = IdentityColumn::Any;
    for row in rows(text, delimiter) {
        if matches!(column, IdentityColumn::Named(_)) || row.cells().any(looks_like_data) {
            return Ok((column, row.line));
        }
        if let Some(at) = row
            .cells()
            .position(|cell| cell.eq_ignore_ascii_case("identity"))
        {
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
    /// Strips the spreadsheet markers for text: `="..."` or a leading apostrophe.
    fn cells(&self) -> impl Iterator<Item = &str> {
        self.record
            .iter()
            .map(|cell| cell.trim_matches([' ', '\t', '=', '"', '\'', ',', ';']))
    }

    /// How many hashes the row holds in any of its cells, whole or damaged.
    fn count_hashes(&self) -> usize {
        let runs = self
            .record
            .iter()
            .flat_map(|cell| cell.split(|c: char| !c.is_ascii_hexdigit()));
        runs.filter(|run| run.len() >= 48).count()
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
                    .cells()
                    .filter(|cell| cell.parse::<IdentityHex>().is_ok());
                match (good.next(), good.next()) {
                    (_, Some(_)) => {
                        return Err(
                            "several columns of this line could contain the identity".to_owned()
                        );
                    }
                    (found, None) => found.or_else(|| {
                        self.cells()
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
