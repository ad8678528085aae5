//! A list of users, as a spreadsheet saves it or a directory exports it.
//!
//! This file finds the lines and cells, `columns` what the first line calls them, and `cells` what they say. Whatever could
//! be read in two ways is refused: skipping a line would disable its user.

mod cells;
mod columns;

use std::collections::HashMap;

use csv::StringRecord;
use serde::Serialize;

use self::columns::Columns;
use crate::names::folded;
use crate::users::Person;

pub const MOST_PEOPLE: usize = 100_000;
/// The maximum number of mistakes reported.
const MOST_MISTAKES: usize = 20;
const DELIMITERS: [char; 4] = ['|', '\t', ';', ','];
/// A last line of our own. No text has this character, and an open quotation mark swallows it.
const END: &str = "\0";

#[derive(Debug, Serialize)]
pub struct Roster {
    /// Without those whom the list marks as disabled.
    #[serde(skip)]
    pub people: Vec<Person>,
    /// The titles of the columns that were read, each with its use.
    pub columns: Vec<(String, &'static str)>,
    pub ignored_columns: Vec<String>,
    /// What was assumed or left out.
    pub notes: Vec<String>,
}

/// `id_column` is the title of a column of stable ids, if it is none that directories use.
///
/// # Errors
/// The problems, by line.
pub fn read(bytes: &[u8], id_column: Option<&str>) -> Result<Roster, Vec<String>> {
    let text = base::text::decode(bytes).map_err(|error| vec![error.to_string()])?;
    let guessed = guessed_encoding(bytes, &text).map_err(|mistake| vec![mistake])?;
    let mut roster = parse(&text, id_column)?;
    roster.notes.extend(guessed);
    Ok(roster)
}

/// A note, if the file could only be read as Windows-1252. Other code pages look the same.
fn guessed_encoding(bytes: &[u8], text: &str) -> Result<Option<String>, String> {
    let is_utf_16 = bytes.iter().take(4).any(|byte| *byte == 0)
        || bytes.starts_with(b"\xff\xfe")
        || bytes.starts_with(b"\xfe\xff");
    let Some(error) = str::from_utf8(bytes).err().filter(|_| !is_utf_16) else {
        return Ok(None);
    };
    let line = 1 + breaks_in(&bytes[..error.valid_up_to()]);
    let has_utf_8 = |line: &[u8]| !line.is_ascii() && str::from_utf8(line).is_ok();
    if bytes.split(|byte| b"\r\n".contains(byte)).any(has_utf_8) {
        return Err(format!(
            "line {line}: it is not UTF-8, but other lines are; save the whole file as UTF-8"
        ));
    }
    let sample = text
        .split(|c: char| c.is_ascii() && !c.is_alphanumeric())
        .find(|word| !word.is_ascii());
    Ok(Some(format!(
        "the file is not UTF-8, and was read as Windows-1252; if {:?} on line {line} is misspelt, save it as UTF-8",
        crate::names::shortened(sample.unwrap_or_default())
    )))
}

fn parse(text: &str, id_column: Option<&str>) -> Result<Roster, Vec<String>> {
    let (mut rows, delimiter) = rows_of(text);
    let (_, heading) = rows
        .next()
        .transpose()
        .map_err(|mistake| vec![mistake])?
        .unwrap_or_default();
    let rows = rows.filter(|row| {
        row.as_ref()
            .map_or(true, |(_, cells)| !is_furniture(cells, &heading))
    });
    let rows: Vec<_> = rows
        .take(2 * MOST_PEOPLE + 1)
        .collect::<Result<_, _>>()
        .map_err(|mistake| vec![mistake])?;
    let too_many = || {
        vec![format!(
            "a list can have at most {MOST_PEOPLE} people, and as many more who are disabled"
        )]
    };
    if rows.len() > 2 * MOST_PEOPLE {
        return Err(too_many());
    }
    let columns = Columns::of(&heading, id_column, &rows).map_err(|mistake| vec![mistake])?;
    let mut roster = columns.roster();

    let cut_off = rows
        .last()
        .filter(|_| !text.ends_with(['\n', '\r']))
        .map(|(line, _)| *line);
    let (mut mistakes, mut seen, mut disabled) = (
        Vec::new(),
        HashMap::<_, (usize, usize, &StringRecord)>::new(),
        0,
    );
    for (line, cells) in &rows {
        let mut take = || {
            check_shape(cells, columns.width(), delimiter, cut_off == Some(*line))?;
            let Some(person) = columns.person(cells)? else {
                disabled += 1;
                return Ok(());
            };
            let keys = [
                Some(("name", folded(&person.name))),
                person.stable_id.clone().map(|id| ("id", id)),
            ];
            for key in keys.into_iter().flatten() {
                let what = key.0;
                match seen.insert(key, (*line, roster.people.len(), cells)) {
                    None => {}
                    // Without an address, only the other columns tell namesakes apart.
                    Some((first, at, others))
                        if roster.people.get(at) == Some(&person)
                            && (has_address(&person) || others == cells) =>
                    {
                        seen.insert(("name", folded(&person.name)), (first, at, others));
                        return Ok(());
                    }
                    Some((first, ..)) if what == "id" => {
                        return Err(format!(
                            "the id of {} also appears on line {first}",
                            person.name
                        ));
                    }
                    Some((first, ..)) => {
                        return Err(format!(
                            "{} also appears on line {first}, with different values",
                            person.name
                        ));
                    }
                }
            }
            roster.people.push(person);
            Ok(())
        };
        mistakes.extend(
            take()
                .err()
                .map(|mistake: String| format!("line {line}: {mistake}")),
        );
        if mistakes.len() == MOST_MISTAKES {
            break;
        }
    }
    if disabled > 0 {
        roster.notes.push(format!(
            "people whom the list marks as disabled count as not listed: {disabled}"
        ));
    }
    match roster.people.len() {
        _ if !mistakes.is_empty() => Err(mistakes),
        0 if disabled > 0 => Err(vec![
            "the list contains no users who are enabled".to_owned(),
        ]),
        0 => Err(vec!["the list contains no users".to_owned()]),
        1..=MOST_PEOPLE => Ok(roster),
        _ => Err(too_many()),
    }
}

fn has_address(person: &Person) -> bool {
    person
        .email
        .as_ref()
        .is_some_and(|address| !address.is_empty())
}

/// The cells of a line, with its number in an editor.
type Row = (usize, StringRecord);

/// Every line from the heading on that is not empty, and the delimiter.
fn rows_of(text: &str) -> (impl Iterator<Item = Result<Row, String>>, char) {
    let is_preamble = |line: &&str| {
        cells::trimmed(line).is_empty()
            || ["sep=", "\"sep=", "#TYPE "]
                .iter()
                .any(|start| line.starts_with(start))
    };
    let (preamble, text) = text.split_at(
        text.split_inclusive(['\n', '\r'])
            .take_while(is_preamble)
            .map(str::len)
            .sum(),
    );
    let heading = text.split(['\n', '\r']).next().unwrap_or_default();
    let delimiter = DELIMITERS
        .into_iter()
        .max_by_key(|one| heading.matches(*one).count())
        .unwrap_or(',');
    let whole = std::io::Cursor::new([text, "\n", END].concat());
    let reader = csv::ReaderBuilder::new()
        .has_headers(false)
        .delimiter(delimiter as u8)
        .flexible(true)
        .from_reader(whole);

    let (mut line, mut counted) = (1 + breaks_in(preamble.as_bytes()), 0);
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
        line += breaks_in(&text.as_bytes()[counted..start]);
        counted = start;
        let cells = StringRecord::from_iter(record.iter().map(cells::trimmed).map(cells::decoded));
        match cells.as_slice() {
            END if record.as_slice() == END => None,
            all if all.ends_with(END) => {
                Some(Err(format!("line {line}: a quotation mark is not closed")))
            }
            "" => None,
            _ => Some(Ok((line, cells))),
        }
    });
    (rows, delimiter)
}

fn breaks_in(bytes: &[u8]) -> usize {
    let is_break = |at: &usize| {
        bytes[*at] == b'\n' || (bytes[*at] == b'\r' && bytes.get(at + 1) != Some(&b'\n'))
    };
    (0..bytes.len()).filter(is_break).count()
}

/// The heading of a second file, or the rule and the footer that a database's shell prints.
fn is_furniture(cells: &StringRecord, heading: &StringRecord) -> bool {
    let all = cells.as_slice();
    let is_count = |text: &str| {
        text.split_once(" row")
            .is_some_and(|(count, _)| count.parse::<u32>().is_ok())
    };
    cells == heading
        || all.starts_with("#TYPE ")
        || (all.len() > 2 && all.chars().all(|c| "-+".contains(c)))
        || (all.ends_with(" selected.") && is_count(all))
        || (all.ends_with(')') && all.strip_prefix('(').is_some_and(is_count))
}

fn check_shape(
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
            .any(|line| is_a_line(line) && !cells::is_distinguished(line))
    };
    let first = cells.get(0).unwrap_or_default();
    let mistake = match cells.len() {
        _ if cells.iter().any(has_swallowed) => {
            "a quotation mark is not closed before the next lines".to_owned()
        }
        _ if cells.iter().skip(width).any(|cell| !cell.is_empty()) => {
            "this line has more cells than the first line; put a list of groups in quotes"
                .to_owned()
        }
        1 if first.contains([';', '\t']) || (width > 1 && first.contains(DELIMITERS)) => {
            format!("this line is not divided by {delimiter:?}, as the first line is")
        }
        count if count < width && (count == 1 || ends_the_file) => {
            format!(
                "this line has {count} of {width} cells; the file may be cut off. For empty cells, add the missing {delimiter:?}"
            )
        }
        _ => return Ok(()),
    };
    Err(mistake)
}
