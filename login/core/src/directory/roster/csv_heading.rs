//! Finds the line that names the columns of a list in CSV. A title, comments or a row of broader headings may stand
//! above it.
//!
//! Passing over a person would disable their user, and sorting a file moves people above its heading. So a line that may
//! be a person refuses the list.

use std::collections::BTreeSet;

use super::{cells, columns, csv_rows};
use crate::name_normalisation::{is_email_address, shorten};

/// Begins and ends a block of Markdown.
pub(super) const FENCE: &str = "```";
/// How far down the heading may be, in lines and in bytes.
const MAX_LINES: usize = 50;
const MAX_BYTES: usize = 1 << 20;

/// One line near the top. It goes on over the line breaks within a quoted cell.
struct HeadingCandidate<'t> {
    /// Its first byte in the file.
    offset: usize,
    text: &'t str,
    delimiter: char,
    cells: Vec<String>,
}

/// Searches from the byte `from`. Returns the heading's first byte, and a note for each line that was passed over. If no
/// line looks like a heading, the first one counts.
pub(super) fn find(text: &str, from: usize) -> Result<(usize, Vec<String>), String> {
    let top = first_lines(text, from);
    let Some(place) = heading_index(&top) else {
        return Ok((from, Vec::new()));
    };
    let above = &top[..place];
    let heading = &top[place];
    let number = |line: &HeadingCandidate<'_>| {
        1 + csv_rows::count_line_breaks(&text.as_bytes()[..line.offset])
    };

    // An empty line sets a title apart from the table.
    let mut adjoining = above
        .iter()
        .rev()
        .take_while(|line| line.count_filled() > 0);
    if let Some(line) = adjoining.find(|line| line.may_be_a_person_under(heading)) {
        return Err(format!(
            "line {}: this line may be a user, but it comes before the header row on line {}; move the header row \
             to the top, or put # before a title line",
            number(line),
            number(heading)
        ));
    }

    let note = |line: &HeadingCandidate<'_>| {
        let shown = shorten(line.text.trim_end().trim_end_matches(line.delimiter));
        format!(
            "skipped line {}, above the header row: {shown:?}",
            number(line)
        )
    };
    let passed = above.iter().filter(|line| line.count_filled() > 0);
    Ok((heading.offset, passed.map(note).collect()))
}

fn first_lines(text: &str, from: usize) -> Vec<HeadingCandidate<'_>> {
    let end = text.floor_char_boundary(from + MAX_BYTES);
    let mut top = Vec::new();
    let mut start = from;
    let mut is_quoted = false;

    for (at, byte) in (from..).zip(text[from..end].bytes()) {
        is_quoted ^= byte == b'"' && !text[start..].starts_with('#');
        if at + 1 == end || (!is_quoted && csv_rows::ends_line(text.as_bytes(), at)) {
            let line = &text[start..=at];
            top.push(HeadingCandidate::new(
                start,
                line,
                csv_rows::delimiter_of(line),
            ));
            start = at + 1;
        }
        if top.len() == MAX_LINES {
            break;
        }
    }

    top
}

fn heading_index(top: &[HeadingCandidate<'_>]) -> Option<usize> {
    let mut place = match top.first()?.naming_column() {
        Some(_) => 0,
        None => top
            .iter()
            .take_while(|line| !line.may_be_json())
            .position(HeadingCandidate::is_plainly_a_heading)?,
    };

    // A title such as "User" names a column too, and the true heading follows it.
    for (next, line) in top.iter().enumerate().skip(place + 1) {
        if line.count_filled() == 0 || line.is_comment() {
            continue;
        }
        if !line.is_a_better_heading_than(&top[place]) {
            break;
        }
        place = next;
    }

    Some(place)
}

impl<'t> HeadingCandidate<'t> {
    fn new(at: usize, text: &'t str, delimiter: char) -> Self {
        let reader = csv::ReaderBuilder::new()
            .has_headers(false)
            .delimiter(delimiter as u8)
            .from_reader(text.as_bytes());
        let record = reader.into_records().next().and_then(Result::ok);
        let record = record.unwrap_or_default();

        Self {
            offset: at,
            text,
            delimiter,
            cells: record
                .iter()
                .take(columns::MAX_COLUMNS)
                .map(|cell| cells::trimmed(cell).to_owned())
                .collect(),
        }
    }

    /// Whether the line may be a heading below other lines, where a person's line could be too.
    fn is_plainly_a_heading(&self) -> bool {
        let Some(column) = self.naming_column() else {
            return false;
        };

        let title = &self.cells[column];
        // "Name:" labels the cell beside it, and "user" is also a role.
        let is_weak =
            title.ends_with(':') || (title.eq_ignore_ascii_case("user") && self.count_filled() > 1);
        !self.has_address() && (!is_weak || self.count_field_titles() > 1)
    }

    fn is_a_better_heading_than(&self, upper: &Self) -> bool {
        // If `upper` were the heading, this cell would be a user's name.
        let name = upper.naming_column().and_then(|at| self.cells.get(at));
        let is_no_person =
            upper.count_filled() == 1 || name.is_some_and(|name| columns::is_field_title(name));

        let is_a_remark = upper.is_comment() && upper.count_filled() == 1;
        let least = if is_a_remark {
            1
        } else {
            upper.count_field_titles().max(2)
        };
        is_no_person && self.is_plainly_a_heading() && self.count_field_titles() >= least
    }

    fn may_be_a_person_under(&self, heading: &Self) -> bool {
        if self.is_comment() {
            return false;
        }

        // A person's groups may have more of another delimiter than the line has of its own.
        let line = Self::new(self.offset, self.text, heading.delimiter);
        if heading
            .cells
            .iter()
            .any(|title| columns::is_email_title(title))
        {
            return line.has_address();
        }
        line.count_field_titles() == 0 && line.count_filled() >= heading.count_filled()
    }

    /// The members of JSON have the same names as columns.
    fn may_be_json(&self) -> bool {
        self.text.contains("{\"") || self.text.trim_end().ends_with(['{', '['])
    }

    fn is_comment(&self) -> bool {
        let first = self.cells.first();
        first.is_some_and(|cell| cell.starts_with('#') || cell.starts_with(FENCE))
    }

    fn has_address(&self) -> bool {
        self.cells.iter().any(|cell| is_email_address(cell))
    }

    fn naming_column(&self) -> Option<usize> {
        self.cells
            .iter()
            .position(|cell| columns::is_name_title(cell))
    }

    /// How many different titles of users' fields the line has.
    fn count_field_titles(&self) -> usize {
        let titles = self
            .cells
            .iter()
            .filter(|cell| columns::is_field_title(cell));
        BTreeSet::from_iter(titles).len()
    }

    fn count_filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.is_empty()).count()
    }
}
