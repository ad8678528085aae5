//! A list of users, as a spreadsheet saves it.
//!
//! The first line names the columns: `name`, `email`, `groups`, `language`, in any order. Other columns are ignored.

use std::collections::HashMap;

use crate::names::folded;
use crate::users::Person;

pub const MOST_PEOPLE: usize = 100_000;
/// The maximum number of mistakes reported.
const MOST_MISTAKES: usize = 20;

/// # Errors
/// The problems, by line. The whole list is refused, because skipping a line would disable that user.
pub fn parse(text: &str) -> Result<Vec<Person>, Vec<String>> {
    let is_preamble = |line: &&str| line.trim().is_empty() || line.starts_with("sep=");
    let preamble: Vec<_> = text.split_inclusive('\n').take_while(is_preamble).collect();
    let text = &text[preamble.concat().len()..];
    let head = text.lines().next().unwrap_or_default();
    let delimiter = b"\t;,"
        .iter()
        .copied()
        .max_by_key(|one| head.matches(char::from(*one)).count())
        .unwrap_or(b',');
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(delimiter)
        .flexible(true)
        .trim(csv::Trim::All)
        .from_reader(text.as_bytes());
    let titles: Vec<_> = reader
        .headers()
        .into_iter()
        .flatten()
        .map(|title| title.to_lowercase().replace(['-', '_', ' '], ""))
        .collect();
    let column = |names: &[&str]| {
        names
            .iter()
            .find_map(|name| titles.iter().position(|title| title == name))
    };
    let (email, groups, language) = (
        column(&["email", "mail", "emailaddress"]),
        column(&["groups", "group"]),
        column(&["language", "locale"]),
    );
    let name = column(&["username", "login", "user", "name"])
        .or(email)
        .ok_or_else(|| {
            vec!["the first line must name the columns, such as: name,email,groups".to_owned()]
        })?;

    let (mut people, mut mistakes, mut seen) = (Vec::<Person>::new(), Vec::new(), HashMap::new());
    for record in reader.records() {
        let record = record.map_err(|error| vec![error.to_string()])?;
        let line = record.position().map_or(0, csv::Position::line) + preamble.len() as u64;
        if record.iter().all(str::is_empty) {
            continue;
        }
        let cell = |at: usize| record.get(at).unwrap_or_default();
        let person = Person {
            name: cell(name).to_owned(),
            email: email.map(|at| cell(at).to_owned()),
            groups: groups.map(|at| {
                cell(at)
                    .split([',', ';', '|', '\n'])
                    .map(str::trim)
                    .filter(|group| !group.is_empty())
                    .map(str::to_owned)
                    .collect()
            }),
            language: language.map(|at| {
                cell(at)
                    .split(['-', '_'])
                    .next()
                    .unwrap_or_default()
                    .to_lowercase()
            }),
        };
        let mistake = match (person.check(), seen.get(&folded(&person.name))) {
            _ if record
                .iter()
                .skip(titles.len())
                .any(|cell| !cell.is_empty()) =>
            {
                "this line has more cells than the first line; put a list of groups in quotes"
                    .to_owned()
            }
            (Err(mistake), _) => mistake,
            (_, Some(&(_, at))) if people.get(at) == Some(&person) => continue,
            (_, Some((first, _))) => format!(
                "{} also appears on line {first}, with different values",
                person.name
            ),
            _ if people.len() == MOST_PEOPLE => {
                return Err(vec![format!(
                    "a list can have at most {MOST_PEOPLE} people"
                )]);
            }
            _ => {
                seen.insert(folded(&person.name), (line, people.len()));
                people.push(person);
                continue;
            }
        };
        mistakes.push(format!("line {line}: {mistake}"));
        if mistakes.len() == MOST_MISTAKES {
            break;
        }
    }
    if text.matches('"').count() % 2 == 1 {
        mistakes.push("a quotation mark is not closed".to_owned());
    }
    if people.is_empty() && mistakes.is_empty() {
        mistakes.push("the list contains no users".to_owned());
    }
    if mistakes.is_empty() {
        Ok(people)
    } else {
        Err(mistakes)
    }
}
