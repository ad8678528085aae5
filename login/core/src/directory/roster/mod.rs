//! A list of users, as a spreadsheet saves it or a directory exports it.
//!
//! `csv_rows`, `json`, `scim` and `ldif` find the cells, `csv_heading` and `columns` what they are called, and `cells`,
//! `groups` and `expiry` what they say. Whatever could be read in two ways is a mistake. No entry is just left out,
//! since that would disable its user: either the list is refused, or the import is told whom to spare.

mod cells;
mod columns;
mod expiry;
mod groups;
mod heading;
mod json;
mod ldif;
mod lines;
mod scim;

use std::collections::{HashMap, HashSet};

use csv::StringRecord;
use serde::Serialize;

use self::columns::Columns;
use crate::Seconds;
use crate::names::{folded, mailbox};
use crate::users::Person;

pub const MOST_PEOPLE: usize = 100_000;
/// As many more may be marked as disabled.
const MOST_ROWS: usize = 2 * MOST_PEOPLE;
/// The groups of all people together.
const MOST_MEMBERSHIPS: usize = 5_000_000;
/// The names of those groups together, in bytes.
const LONGEST_MEMBERSHIPS: usize = 256 << 20;
/// The maximum number of mistakes reported.
const MOST_MISTAKES: usize = 20;

#[derive(Clone, Copy, Default)]
pub struct Options<'a> {
    /// The title of a column of stable ids, if it is none that directories use.
    pub id_column: Option<&'a str>,
    /// Whether an entry with a mistake is skipped. A list that is cut off or misread is refused all the same.
    pub keep_going: bool,
    /// Accounts that have expired by this time count as disabled.
    pub now: Seconds,
}

#[derive(Debug, Serialize)]
pub struct Roster {
    /// Without those whom the list marks as disabled.
    #[serde(skip)]
    pub people: Vec<Person>,
    /// The names, addresses and ids of the skipped entries.
    #[serde(skip)]
    pub spared: Vec<Person>,
    /// The mistake of each skipped entry.
    #[serde(skip)]
    pub skipped: Vec<String>,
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
    notes: Vec<String>,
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
    Scim,
    Ldif,
}

/// How many groups the people so far have, and the bytes of their names.
#[derive(Default)]
struct Memberships {
    count: usize,
    bytes: usize,
}

impl Memberships {
    fn add<'g>(&mut self, groups: impl Iterator<Item = &'g str>) -> Result<(), String> {
        for group in groups {
            self.count += 1;
            self.bytes += group.len();
        }

        match self.count <= MOST_MEMBERSHIPS && self.bytes <= LONGEST_MEMBERSHIPS {
            true => Ok(()),
            false => Err(format!(
                "all people of a list can have at most {MOST_MEMBERSHIPS} groups together, with {} MiB of names; export only the groups that applications need",
                LONGEST_MEMBERSHIPS >> 20
            )),
        }
    }
}

/// # Errors
/// The problems, by line.
pub fn read(bytes: &[u8], options: Options<'_>) -> Result<Roster, Vec<String>> {
    let text = base::text::decode(bytes).map_err(|error| vec![error.to_string()])?;
    let guessed = guessed_encoding(bytes, &text).map_err(|mistake| vec![mistake])?;
    let table = match json::is_json(&text) {
        true => json::table(&text),
        false if ldif::is_ldif(&text) => ldif::table(&text),
        false => lines::table(&text),
    };

    let mut roster = roster_of(&table.map_err(|mistake| vec![mistake])?, options)?;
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

fn roster_of(table: &Table, options: Options<'_>) -> Result<Roster, Vec<String>> {
    let Table { rows, source, .. } = table;
    let columns = Columns::of(table, options.id_column).map_err(|mistake| vec![mistake])?;
    let mut roster = columns.roster();
    roster.notes.extend(table.notes.iter().cloned());
    let unit = match source {
        Source::Lines { .. } => {
            roster.notes.extend(short_lines(rows, &columns));
            "line"
        }
        Source::Ldif => "line",
        Source::Json | Source::Scim => "entry",
    };

    let mut seen = HashMap::<_, (usize, usize, &StringRecord)>::new();
    let mut mistakes = Vec::new();
    let mut disabled = 0;
    let mut is_refused = false;
    let mut shut_out = Vec::new();
    let mut memberships = Memberships::default();
    for (line, cells) in rows {
        let known = roster.people.len();
        let mut take = || {
            let Some(person) = columns.person(cells, options.now)? else {
                disabled += 1;
                shut_out.extend(columns.meant_by(cells));
                return Ok(());
            };

            let keys = [
                Some(("name", folded(&person.name))),
                person.stable_id.clone().map(|id| ("id", id)),
            ];
            for key in keys.iter().flatten() {
                let Some(&(first, at, others)) = seen.get(key) else {
                    continue;
                };
                // Without an address, only the other columns tell namesakes apart.
                if roster.people[at] == person && (has_address(&person) || others == cells) {
                    return Ok(());
                }
                return Err(match key.0 {
                    "id" => format!("the id of {} also appears on {unit} {first}", person.name),
                    _ => format!(
                        "{} also appears on {unit} {first}, with different values",
                        person.name
                    ),
                });
            }

            let place = (*line, roster.people.len(), cells);
            seen.extend(keys.into_iter().flatten().map(|key| (key, place)));
            roster.people.push(person);
            Ok(())
        };

        let (shape, may_be_cut_off) = match *source {
            Source::Lines { delimiter, cut_off } => {
                let is_last = cut_off == Some(*line);
                let shape = lines::check_shape(cells, columns.width(), delimiter, is_last);
                (shape, is_last)
            }
            Source::Json | Source::Scim | Source::Ldif => (Ok(()), false),
        };
        let shape = shape.and_then(|()| columns.check_no_heading(cells));
        is_refused |= shape.is_err();

        if let Err(mistake) = shape.and_then(|()| take()) {
            let meant = columns.meant_by(cells);
            let doubt = match (may_be_cut_off, meant.is_empty()) {
                _ if !options.keep_going || is_refused => "",
                (true, _) => ". No line break follows, so the file may be cut off",
                (_, true) => ". Nothing in it says which user must stay",
                _ => "",
            };
            is_refused |= !options.keep_going || !doubt.is_empty();
            roster.spared.extend(meant);
            mistakes.push(format!("{unit} {line}: {mistake}{doubt}"));
        }

        let groups = roster.people[known..]
            .iter()
            .flat_map(|one| one.groups.iter().flatten());
        memberships
            .add(groups.map(String::as_str))
            .map_err(|mistake| vec![mistake])?;
        if is_refused && mistakes.len() >= MOST_MISTAKES {
            break;
        }
    }

    if !is_refused && mistakes.len() > (roster.people.len() + disabled).max(1) {
        is_refused = true;
        mistakes.push("most entries have a mistake, so the whole list may be misread".to_owned());
    }
    if is_refused {
        // The last one may be the reason for the refusal.
        let last = mistakes.pop();
        mistakes.truncate(MOST_MISTAKES - 1);
        return Err(mistakes.into_iter().chain(last).collect());
    }

    keep_out(&shut_out, &mut roster, *source);
    if disabled > 0 {
        roster.notes.push(format!(
            "machines, and people whom the list marks as expired or disabled, count as not listed: {disabled}"
        ));
    }

    match roster.people.len() {
        0 if !mistakes.is_empty() => Err(mistakes),
        0 if disabled > 0 => Err(vec![
            "the list contains no users who are enabled".to_owned(),
        ]),
        0 => Err(vec!["the list contains no users".to_owned()]),
        1..=MOST_PEOPLE => Ok(Roster {
            skipped: mistakes,
            ..roster
        }),
        _ => Err(vec![too_many_people()]),
    }
}

/// Makes sure that no other entry keeps a person enabled whom the list marks as disabled.
fn keep_out(shut_out: &[Person], roster: &mut Roster, source: Source) {
    let addresses = shut_out.iter().filter_map(|one| one.email.as_deref());
    let addresses = HashSet::<_>::from_iter(addresses.map(mailbox));
    for spared in &mut roster.spared {
        spared
            .email
            .take_if(|address| addresses.contains(&mailbox(address)));
    }

    // A directory may show a person a second time, in a tree for older clients that lacks the lock and the id.
    if matches!(source, Source::Ldif) {
        let names = HashSet::<_>::from_iter(shut_out.iter().map(|one| folded(&one.name)));
        roster
            .people
            .retain(|one| one.stable_id.is_some() || !names.contains(&folded(&one.name)));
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
