//! A list of users, as a spreadsheet saves it or a directory exports it.
//!
//! `csv_rows`, `json`, `scim` and `ldif` find the cells, `csv_heading` and `columns` what they are called, and `cells`,
//! `groups` and `expiry` what they say. Whatever could be read in two ways is a mistake, and so is what `damage` finds.
//! No entry is just left out, since that would disable its user: either the list is refused, or the import is told whom
//! to spare. With `--keep-going`, what one entry says never refuses the list, because people can edit their own entries.

mod cells;
mod columns;
mod csv_heading;
mod csv_rows;
mod damage;
mod expiry;
mod groups;
mod json;
mod ldif;
mod scim;

use std::collections::{HashMap, HashSet};

use base::text::{self, NotPlainText, ZeroizingText};
use csv::StringRecord;
use encoding_rs::{Encoding, UTF_8};
use serde::Serialize;

use self::columns::RosterColumns;
use self::damage::ListEncoding;
pub(crate) use self::groups::{distinct as distinct_groups, is_distinguished};
use crate::Seconds;
use crate::name_normalisation::{fold_name, normalise_email};
use crate::users::UserUpdate;

pub const MAX_PEOPLE: usize = 100_000;
/// As many more may be marked as disabled.
const MAX_ROWS: usize = 2 * MAX_PEOPLE;
/// The groups of all people together.
const MAX_MEMBERSHIPS: usize = 5_000_000;
/// The names of those groups together, in bytes.
const MAX_MEMBERSHIPS_LEN: usize = 256 << 20;
/// The maximum number of mistakes reported.
const MAX_MISTAKES: usize = 20;

#[derive(Clone, Copy, Default)]
pub struct RosterOptions<'a> {
    /// The encoding of a file without a byte-order mark, if it is not UTF-8.
    pub encoding: Option<&'static Encoding>,
    /// The title of a column of stable ids, if it is none that directories use.
    pub id_column: Option<&'a str>,
    /// Whether an entry with a mistake is skipped. A list that is cut off or misread is refused all the same.
    pub keep_going: bool,
    /// Accounts that have expired by this time count as disabled.
    pub now: Seconds,
}

#[derive(Debug, Serialize)]
pub struct UserRoster {
    /// Without those whom the list marks as disabled.
    #[serde(skip)]
    pub people: Vec<UserUpdate>,
    /// The names, addresses and ids of the skipped entries.
    #[serde(skip)]
    pub spared: Vec<UserUpdate>,
    /// The mistake of each skipped entry.
    #[serde(skip)]
    pub skipped: Vec<String>,
    /// The titles of the columns that were read, each with its use.
    pub columns: Vec<(String, &'static str)>,
    pub ignored_columns: Vec<String>,
    /// What was assumed or left out.
    pub notes: Vec<String>,
    /// See [`crate::imports::ImportList::enables_nobody`].
    #[serde(skip)]
    pub has_ids_without_status: bool,
}

struct RosterTable {
    heading: StringRecord,
    rows: Vec<RosterRow>,
    source: RosterFormat,
    notes: Vec<String>,
}

/// The cells of a line with its number in an editor, or those of an entry with its number in the list.
type RosterRow = (usize, StringRecord);

#[derive(Clone, Copy)]
enum RosterFormat {
    /// `cut_off` is the last line, if no line break follows it.
    Csv {
        delimiter: char,
        cut_off: Option<usize>,
    },
    Json,
    Scim,
    Ldif,
}

/// How many groups the people so far have, and the bytes of their names.
#[derive(Default)]
struct MembershipCounter {
    count: usize,
    bytes: usize,
}

impl MembershipCounter {
    fn add<'g>(&mut self, groups: impl Iterator<Item = &'g str>) -> Result<(), String> {
        for group in groups {
            self.count += 1;
            self.bytes += group.len();
        }

        match self.count <= MAX_MEMBERSHIPS && self.bytes <= MAX_MEMBERSHIPS_LEN {
            true => Ok(()),
            false => Err(format!(
                "a list can have at most {MAX_MEMBERSHIPS} group memberships in total, with {} MiB of names; \
                 export only the groups that applications need",
                MAX_MEMBERSHIPS_LEN >> 20
            )),
        }
    }
}

/// # Errors
/// The problems, by line.
pub fn read(bytes: &[u8], options: RosterOptions<'_>) -> Result<UserRoster, Vec<String>> {
    let named = options.encoding.unwrap_or(UTF_8);
    let encoding = Encoding::for_bom(bytes).map_or(named, |(marked, _)| marked);
    let text = decode(bytes, encoding).map_err(|mistake| vec![mistake])?;
    let table = match json::is_json(&text) {
        true => json::parse_table(&text),
        false if ldif::is_ldif(&text) => ldif::parse_table(&text),
        false => csv_rows::parse_table(&text),
    };

    let table = table.map_err(|mistake| vec![mistake])?;
    let encoding = ListEncoding::of(bytes, encoding, &table.rows);
    build_roster(&table, encoding, options)
}

fn decode(bytes: &[u8], encoding: &'static Encoding) -> Result<ZeroizingText, String> {
    // A single-byte code page accepts any bytes, so an export that has since changed to UTF-8 would be stored garbled.
    let is_code_page = encoding != UTF_8 && encoding.is_ascii_compatible();
    if is_code_page && !bytes.is_ascii() && str::from_utf8(bytes).is_ok() {
        return Err(format!(
            "the file is valid UTF-8, and so is hardly {}; leave out --encoding",
            encoding.name()
        ));
    }

    text::decode_as(bytes, encoding).map_err(|error| match error {
        NotPlainText::Document(_) => error.to_string(),
        NotPlainText::ZeroByte { .. } => format!("{error}, or pass `--encoding utf-16le`"),
        NotPlainText::Malformed { .. } => format!(
            "{error}, or name its encoding, such as with `--encoding windows-1252` for Western European languages"
        ),
    })
}

fn build_roster(
    table: &RosterTable,
    encoding: ListEncoding,
    options: RosterOptions<'_>,
) -> Result<UserRoster, Vec<String>> {
    let RosterTable { rows, source, .. } = table;
    let columns = RosterColumns::detect(table, encoding, options.id_column)
        .map_err(|mistake| vec![mistake])?;
    let mut roster = columns.empty_roster();
    roster.notes.extend(table.notes.iter().cloned());
    let unit = match source {
        RosterFormat::Csv { .. } => {
            roster.notes.extend(short_lines_note(rows, &columns));
            "line"
        }
        RosterFormat::Ldif => "line",
        RosterFormat::Json | RosterFormat::Scim => "entry",
    };

    let mut seen = HashMap::<_, (usize, usize, &StringRecord)>::new();
    let mut mistakes = Vec::new();
    let mut disabled = 0;
    let mut is_refused = false;
    let mut shut_out = Vec::new();
    let mut memberships = MembershipCounter::default();
    for (line, cells) in rows {
        let known = roster.people.len();
        let mut take = || {
            let Some(person) = columns.parse_person(cells, options.now)? else {
                disabled += 1;
                shut_out.extend(columns.candidates_for(cells));
                return Ok(());
            };

            let keys = [
                Some(("name", fold_name(&person.name))),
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
            RosterFormat::Csv { delimiter, cut_off } => {
                let is_last = cut_off == Some(*line);
                let shape = csv_rows::check_shape(cells, columns.width(), delimiter, is_last);
                (shape, is_last)
            }
            RosterFormat::Json | RosterFormat::Scim | RosterFormat::Ldif => (Ok(()), false),
        };
        let shape = shape.and_then(|()| columns.check_no_heading(cells));
        is_refused |= shape.is_err();

        if let Err(mistake) = shape.and_then(|()| take()) {
            let meant = columns.candidates_for(cells);
            let warning = if !options.keep_going || is_refused {
                is_refused = true;
                ""
            } else if may_be_cut_off && columns.damaged_cell(cells).is_none() {
                is_refused = true;
                ". No line break follows, so the file may be truncated"
            } else if meant.is_empty() {
                ". The entry identifies nobody, so its user, if any, counts as not listed"
            } else {
                ""
            };
            roster.spared.extend(meant);
            mistakes.push(format!("{unit} {line}: {mistake}{warning}"));
        }

        let groups = roster.people[known..]
            .iter()
            .flat_map(|one| one.groups.iter().flatten());
        memberships
            .add(groups.map(String::as_str))
            .map_err(|mistake| vec![mistake])?;
        if is_refused && mistakes.len() >= MAX_MISTAKES {
            break;
        }
    }

    if !is_refused && mistakes.len() > (roster.people.len() + disabled).max(1) {
        is_refused = true;
        mistakes.push(
            "most entries are invalid, so the list may have been parsed incorrectly".to_owned(),
        );
    }
    if is_refused {
        // The last one may be the reason for the refusal.
        let last = mistakes.pop();
        mistakes.truncate(MAX_MISTAKES - 1);
        return Err(mistakes.into_iter().chain(last).collect());
    }

    exclude_disabled(&shut_out, &mut roster, *source);
    if disabled > 0 {
        roster.notes.push(format!(
            "machine accounts, and people whom the list marks as expired or disabled, are treated as not listed: {disabled}"
        ));
    }

    match roster.people.len() {
        0 if !mistakes.is_empty() => Err(mistakes),
        0 if disabled > 0 => Err(vec![
            "the list contains no users who are enabled".to_owned(),
        ]),
        0 => Err(vec!["the list contains no users".to_owned()]),
        1..=MAX_PEOPLE => Ok(UserRoster {
            skipped: mistakes,
            ..roster
        }),
        _ => Err(vec![too_many_people()]),
    }
}

/// Makes sure that no other entry keeps a person enabled whom the list marks as disabled.
fn exclude_disabled(shut_out: &[UserUpdate], roster: &mut UserRoster, source: RosterFormat) {
    let addresses = shut_out.iter().filter_map(|one| one.email.as_deref());
    let addresses = HashSet::<_>::from_iter(addresses.map(normalise_email));
    for spared in &mut roster.spared {
        spared
            .email
            .take_if(|address| addresses.contains(&normalise_email(address)));
    }

    // A directory may show a person a second time, in a tree for older clients that lacks the lock and the id.
    if matches!(source, RosterFormat::Ldif) {
        let names = HashSet::<_>::from_iter(shut_out.iter().map(|one| fold_name(&one.name)));
        roster
            .people
            .retain(|one| one.stable_id.is_some() || !names.contains(&fold_name(&one.name)));
    }
}

fn too_many_people() -> String {
    format!(
        "a list can contain at most {MAX_PEOPLE} enabled people, plus the same number of disabled people"
    )
}

/// A note, since a missing cell clears a field. Spreadsheets and people do leave out the empty cells at a line's end.
fn short_lines_note(rows: &[RosterRow], columns: &RosterColumns<'_>) -> Option<String> {
    let mut short = rows.iter().filter(|(_, cells)| !columns.are_all_in(cells));
    let (first, _) = short.next()?;
    Some(format!(
        "missing cells in short lines are treated as empty (short lines: {}, starting at line {first})",
        1 + short.count()
    ))
}

fn has_address(person: &UserUpdate) -> bool {
    person
        .email
        .as_ref()
        .is_some_and(|address| !address.is_empty())
}
