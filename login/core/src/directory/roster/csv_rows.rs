//! Finds the lines and cells of a list in CSV.

use csv::StringRecord;

use super::{
    MAX_ROWS, RosterFormat, RosterRow, RosterTable, cells, csv_heading, groups, too_many_people,
};

const DELIMITERS: [char; 4] = ['|', '\t', ';', ','];
/// A last line of our own. No text has this character, and an open quotation mark swallows it.
const END_SENTINEL: &str = "\0";

pub(super) fn parse_table(text: &str) -> Result<RosterTable, String> {
    let (start, notes) = csv_heading::find(text, length_of_preamble(text))?;
    let (mut rows, delimiter) = rows_of(text, start);
    let (_, heading) = rows.next().transpose()?.unwrap_or_default();
    if heading.as_slice().contains("{\"") {
        return Err("this looks like JSON after other text; remove that text".to_owned());
    }

    let rows = rows.filter(|row| {
        row.as_ref()
            .map_or(true, |(_, cells)| !is_decoration(cells, &heading))
    });
    let rows: Vec<_> = rows.take(MAX_ROWS + 1).collect::<Result<_, _>>()?;
    if rows.len() > MAX_ROWS {
        return Err(too_many_people());
    }

    let cut_off = rows
        .last()
        .filter(|_| !text.ends_with(['\n', '\r']))
        .map(|(line, _)| *line);
    Ok(RosterTable {
        heading,
        rows,
        source: RosterFormat::Csv { delimiter, cut_off },
        notes,
    })
}

/// The bytes of the empty lines at the top, and of those that a program has written there for another program.
fn length_of_preamble(text: &str) -> usize {
    let is_preamble = |line: &&str| {
        cells::trimmed(line).is_empty()
            || ["sep=", "\"sep=", "#TYPE ", "version:v1"]
                .iter()
                .any(|start| line.starts_with(start))
    };

    text.split_inclusive(['\n', '\r'])
        .take_while(is_preamble)
        .map(str::len)
        .sum()
}

/// The delimiter that the first line of `text` has most often.
pub(super) fn delimiter_of(text: &str) -> char {
    let line = text.split(['\n', '\r']).next().unwrap_or_default();
    DELIMITERS
        .into_iter()
        .max_by_key(|one| line.matches(*one).count())
        .unwrap_or(',')
}

/// Every line that is not empty, from the heading at the byte `heading_at` on, and the delimiter.
fn rows_of(
    text: &str,
    heading_at: usize,
) -> (impl Iterator<Item = Result<RosterRow, String>>, char) {
    let (preamble, text) = text.split_at(heading_at);
    let delimiter = delimiter_of(text);
    let whole = std::io::Cursor::new([text, "\n", END_SENTINEL].concat());
    let reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .delimiter(delimiter as u8)
        .flexible(true)
        .from_reader(whole);

    let mut line = 1 + count_line_breaks(preamble.as_bytes());
    let mut counted = 0;
    let rows = reader.into_records().filter_map(move |record| {
        let record = match record {
            Ok(record) => record,
            Err(error) => return Some(Err(error.to_string())),
        };

        // The reader's position is the end of the line before.
        let after = record
            .position()
            .map_or(counted, |position| position.byte() as usize)
            .min(text.len());
        let start = after
            + text.as_bytes()[after..]
                .iter()
                .take_while(|byte| b"\r\n".contains(byte))
                .count();
        line += count_line_breaks(&text.as_bytes()[counted..start]);
        counted = start;

        let cells = StringRecord::from_iter(record.iter().map(cells::trimmed).map(cells::decode));
        match cells.as_slice() {
            END_SENTINEL if record.as_slice() == END_SENTINEL => None,
            all if all.ends_with(END_SENTINEL) => {
                Some(Err(format!("line {line}: a quotation mark is not closed")))
            }
            "" => None,
            _ => Some(Ok((line, cells))),
        }
    });

    (rows, delimiter)
}

pub(super) fn count_line_breaks(bytes: &[u8]) -> usize {
    (0..bytes.len()).filter(|at| ends_line(bytes, *at)).count()
}

pub(super) fn ends_line(bytes: &[u8], at: usize) -> bool {
    bytes[at] == b'\n' || (bytes[at] == b'\r' && bytes.get(at + 1) != Some(&b'\n'))
}

/// The heading of a second file, the end of a block of Markdown, or the rule and the footer that a database's shell prints.
fn is_decoration(cells: &StringRecord, heading: &StringRecord) -> bool {
    let all = cells.as_slice();
    let is_count = |text: &str| {
        text.split_once(" row")
            .is_some_and(|(count, _)| count.parse::<u32>().is_ok())
    };

    cells == heading
        || all.starts_with("#TYPE ")
        || all == csv_heading::FENCE
        || (all.len() > 2 && all.chars().all(|c| "-+".contains(c)))
        || (all.ends_with(" selected.") && is_count(all))
        || (all.ends_with(')') && all.strip_prefix('(').is_some_and(is_count))
}

/// Refuses a line that puts the whole file in doubt.
pub(super) fn check_shape(
    cells: &StringRecord,
    width: usize,
    delimiter: char,
    ends_the_file: bool,
) -> Result<(), String> {
    // A quotation mark that a later one closes by chance has swallowed whole lines.
    let is_a_line = |text: &str| width > 1 && text.matches(delimiter).count() >= width - 1;
    let has_swallowed = |cell: &str| {
        cell.split(['\n', '\r'])
            .skip(1)
            .any(|line| is_a_line(line) && !groups::is_distinguished(line))
    };

    let first = cells.get(0).unwrap_or_default();
    let mistake = match cells.len() {
        _ if cells.iter().any(has_swallowed) => {
            "a quotation mark is not closed before the next lines".to_owned()
        }
        1 if first.contains([';', '\t']) || (width > 1 && first.contains(DELIMITERS)) => {
            format!("this line is not delimited by {delimiter:?}, as the first line is")
        }
        count if count < width && (count == 1 || ends_the_file) => {
            format!(
                "this line has {count} of {width} cells; the file may be truncated. For empty cells, add the missing {delimiter:?}"
            )
        }
        _ => return Ok(()),
    };
    Err(mistake)
}
