//! A list of users, as a spreadsheet saves it or a directory exports it.
//!
//! `lines` and `json` find the cells, `columns` what they are called, and `cells` what they say. Whatever could be read in
//! two ways is refused: skipping a line would disable its user.

mod cells;
mod columns;
mod json;
mod lines;

use std::collections::HashMap;

use csv::StringRecord;
use serde::Serialize;

use self::columns::Columns;
use crate::names::folded;
use crate::users::Person;

pub const MOST_PEOPLE: usize = 100_000;
/// As many more may be marked as disabled.
const MOST_ROWS: usize = 2 * MOST_PEOPLE;
/// The maximum number of mistakes reported.
const MOST_MISTAKES: usize = 20;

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

struct Table {
    heading: StringRecord,
    rows: Vec<Row>,
    source: Source,
}

/// The cells of a line with its number in an editor, or those of an entry with its number in the list.
type Row = (usize, StringRecord);

#[derive(Clone, Copy)]
enum Source {
    /// `cut_off` is the last line, if no line break follows it.
    Lines {
        delimiter: char,
        cut_off: Option<usize>,
    },
    Json,
}

/// `id_column` is the title of a column of stable ids, if it is none that directories use.
///
/// # Errors
/// The problems, by line.
pub fn read(bytes: &[u8], id_column: Option<&str>) -> Result<Roster, Vec<String>> {
    let text = base::text::decode(bytes).map_err(|error| vec![error.to_string()])?;
    let guessed = guessed_encoding(bytes, &text).map_err(|mistake| vec![mistake])?;
    let table = match json::is_json(&text) {
        true => json::table(&text),
        false => lines::table(&text),
    };
    let mut roster = roster_of(&table.map_err(|mistake| vec![mistake])?, id_column)?;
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
    let line = 1 + lines::breaks_in(&bytes[..error.valid_up_to()]);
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

fn roster_of(table: &Table, id_column: Option<&str>) -> Result<Roster, Vec<String>> {
    let Table { rows, source, .. } = table;
    let columns = Columns::of(table, id_column).map_err(|mistake| vec![mistake])?;
    let mut roster = columns.roster();
    let unit = match source {
        Source::Lines { .. } => {
            roster.notes.extend(short_lines(rows, &columns));
            "line"
        }
        Source::Json => "entry",
    };
    let (mut mistakes, mut seen, mut disabled) = (
        Vec::new(),
        HashMap::<_, (usize, usize, &StringRecord)>::new(),
        0,
    );
    for (line, cells) in rows {
        let mut take = || {
            if let Source::Lines { delimiter, cut_off } = *source {
                lines::check_shape(cells, columns.width(), delimiter, cut_off == Some(*line))?;
            }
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
                            "the id of {} also appears on {unit} {first}",
                            person.name
                        ));
                    }
                    Some((first, ..)) => {
                        return Err(format!(
                            "{} also appears on {unit} {first}, with different values",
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
                .map(|mistake: String| format!("{unit} {line}: {mistake}")),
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
        _ => Err(vec![too_many_people()]),
    }
}

fn too_many_people() -> String {
    format!("a list can have at most {MOST_PEOPLE} people, and as many more who are disabled")
}

/// A note, since a missing cell clears a field. Spreadsheets and people do leave out the empty cells at a line's end.
fn short_lines(rows: &[Row], columns: &Columns<'_>) -> Option<String> {
    let mut short = rows.iter().filter(|(_, cells)| !columns.are_all_in(cells));
    let (first, _) = short.next()?;
    Some(format!(
        "lines that end early count as having empty cells: {}, the first is line {first}",
        1 + short.count()
    ))
}

fn has_address(person: &Person) -> bool {
    person
        .email
        .as_ref()
        .is_some_and(|address| !address.is_empty())
}
