//! What the columns of a list are for, by the titles that people and directories give them.

use std::collections::HashMap;

use csv::StringRecord;

use super::groups::{self, Style};
use super::{Roster, Row, Source, Table, cells, expiry};
use crate::Seconds;
use crate::names::shortened;
use crate::users::Person;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Use {
    Name,
    Email,
    Groups,
    Language,
    FullName,
    GivenName,
    FamilyName,
    Id,
    Enabled,
    Disabled,
    Status,
    /// Active Directory's bits.
    Flags,
    /// Any value says that nobody may log in as this account.
    Excluded,
    /// A time.
    Expires,
    /// A number of days.
    ExpiresOnDay,
    /// Since when a password policy has locked the account.
    LockedSince,
    /// Samba's letters.
    Letters,
    /// The classes of LDAP that an entry has.
    Class,
    /// Active Directory's number for a kind of account.
    AccountType,
}

/// Titles in lower case, with only their letters and digits. Of those for one value, the first that a list has counts.
const TITLES: [(Use, &str, &str); 20] = [
    (
        Use::Name,
        "name",
        "username login user samaccountname userprincipalname upn loginname logonname benutzername name uid",
    ),
    (
        Use::Email,
        "email",
        "email mail emailaddress primaryemail mailaddress primarysmtpaddress emailadresse mailadresse proxyaddresses",
    ),
    (Use::Groups, "groups", GROUPS),
    (
        Use::Language,
        "language",
        "language preferredlanguage locale sprache",
    ),
    (
        Use::FullName,
        "full name",
        "fullname displayname anzeigename person name",
    ),
    (Use::GivenName, "given name", "givenname firstname vorname"),
    (
        Use::FamilyName,
        "family name",
        "familyname lastname surname sn nachname",
    ),
    (
        Use::Id,
        "stable id",
        "stableid objectid objectguid entryuuid id userid ipauniqueid nsuniqueid",
    ),
    (
        Use::Enabled,
        "enabled",
        "enabled accountenabled isenabled active isactive aktiv",
    ),
    (
        Use::Disabled,
        "disabled",
        "disabled accountdisabled isdisabled suspended archived blocked blockcredential signinblocked blocksignin \
         nsaccountlock logindisabled dspwpaccountdisabled msdsuseraccountdisabled isdeleted deactivated",
    ),
    (Use::Status, "status", "status accountstatus"),
    (Use::Flags, "enabled", "useraccountcontrol"),
    (
        Use::Excluded,
        "service account",
        "serviceaccountclientid serviceaccountclientlink",
    ),
    (Use::Excluded, "deleted", "deleteddatetime deletiontime"),
    (
        Use::Expires,
        "expiry",
        "accountexpires accountexpirationdate accountexpiration accountexpiry accountexpirydate krbprincipalexpiration \
         loginexpirationtime pwdendtime dspwpaccountexpirationtime employeeleavedatetime",
    ),
    (Use::ExpiresOnDay, "expiry", "shadowexpire"),
    (Use::LockedSince, "locked", "pwdaccountlockedtime"),
    (Use::Letters, "enabled", "sambaacctflags"),
    (Use::Class, "kind of entry", "objectclass"),
    (Use::AccountType, "kind of entry", "samaccounttype"),
];
const GROUPS: &str = "groups group memberof gruppen gruppe";
/// The lock time that marks an administrator's lock. Any other time comes from wrong passwords, which anybody can type.
const LOCKED_FOR_GOOD: &str = "000001010000";
/// A column `id` may hold the numbers of the lines, which would pass accounts from one person to the next.
const SHORTEST_ID: usize = 16;
/// In `userAccountControl`: the account is disabled, or is that of a trust, a workstation or a domain controller.
const NO_PERSON_LOGS_IN: u32 = 0x2 | 0x800 | 0x1000 | 0x2000;
/// In `sAMAccountType`.
const ACCOUNT_OF_A_PERSON: u32 = 0x3000_0000;
/// Active Directory exports about 150.
pub(super) const MOST_COLUMNS: usize = 500;

pub(super) struct Columns<'h> {
    titles: Vec<&'h str>,
    /// Each column that is read, with its index. Where several have one role, the best comes first.
    used: Vec<(usize, Use, &'static str)>,
    /// The style of each column of groups, by its index.
    styles: HashMap<usize, Style>,
}

impl<'h> Columns<'h> {
    pub(super) fn of(table: &'h Table, id_column: Option<&str>) -> Result<Self, String> {
        let Table {
            heading,
            rows,
            source,
            ..
        } = table;

        let mut titles = Vec::from_iter(heading);
        while titles.pop_if(|title| title.is_empty()).is_some() {}
        if titles.len() > MOST_COLUMNS {
            return Err(too_many_columns());
        }

        let keys = Vec::from_iter(titles.iter().map(|title| key_of(title)));
        let mut columns = Self {
            titles,
            used: Vec::new(),
            styles: HashMap::new(),
        };

        if let Some(title) = id_column {
            let at = keys.iter().position(|key| *key == key_of(title));
            let at = at.ok_or_else(|| {
                format!(
                    "there is no column {title:?} for --id-column, only {}",
                    columns.found()
                )
            })?;
            columns.used.push((at, Use::Id, "stable id"));
        }

        for (purpose, label, wanted) in TITLES {
            let mut wanted = Vec::from_iter(wanted.split(' '));
            if matches!((source, purpose), (Source::Ldif, Use::Name | Use::Email)) {
                put_rare_last(&mut wanted, &keys, rows);
            }
            for key in wanted {
                let values = |at: usize| {
                    rows.iter()
                        .filter_map(move |(_, cells)| cells.get(at))
                        .filter(|cell| !cell.is_empty())
                };
                let places = (0..keys.len()).filter(|at| {
                    keys[*at] == key && columns.used.iter().all(|(taken, ..)| taken != at)
                });
                let places = Vec::from_iter(places.filter(|at| {
                    // In LDAP `uid` is the name, and in SCIM `id` is the stable id, whatever they look like.
                    matches!((source, key), (Source::Ldif, "uid") | (Source::Scim, "id"))
                        || fits(purpose, key, values(*at))
                }));

                if purpose == Use::Groups {
                    let is_structured = !matches!(source, Source::Lines { .. });
                    let style = |at: &usize| (*at, Style::of(values(*at), is_structured));
                    columns.styles.extend(places.iter().map(style));
                }

                if takes_several(purpose) || (columns.place(purpose).is_none() && places.len() == 1)
                {
                    columns
                        .used
                        .extend(places.iter().map(|at| (*at, purpose, label)));
                } else if columns.place(purpose).is_none() && places.len() > 1 {
                    return Err(format!(
                        "the first line has the column {:?} twice; remove one",
                        shortened(columns.titles[places[0]])
                    ));
                }
            }
        }

        let wanted = match (
            columns.place(Use::Name).or(columns.place(Use::Email)),
            source,
        ) {
            (Some(_), _) => return Ok(columns),
            (None, Source::Json | Source::Scim) => {
                "the list must have users, each with a username or an email"
            }
            (None, Source::Ldif) => "the LDIF must have people, each with a uid or a mail",
            (None, _) => "the first line must name the columns, such as: name,email,groups",
        };
        Err(format!("{wanted}. It has {}", columns.found()))
    }

    pub(super) fn width(&self) -> usize {
        self.titles.len()
    }

    /// Whether the row reaches every column that is read.
    pub(super) fn are_all_in(&self, row: &StringRecord) -> bool {
        self.used.iter().all(|(at, ..)| *at < row.len())
    }

    /// A roster that describes these columns, and has no people yet.
    pub(super) fn roster(&self) -> Roster {
        let is_ignored = |at: &usize| {
            self.used.iter().all(|(used, ..)| used != at) && !self.titles[*at].is_empty()
        };

        Roster {
            people: Vec::new(),
            spared: Vec::new(),
            skipped: Vec::new(),
            columns: self
                .used
                .iter()
                .map(|(at, _, label)| (shortened(self.titles[*at]), *label))
                .collect(),
            ignored_columns: (0..self.width())
                .filter(is_ignored)
                .map(|at| shortened(self.titles[at]))
                .collect(),
            notes: Vec::from_iter(self.hides_who_is_disabled().then(|| {
                "the list does not say who is disabled, so all in it count as enabled; export `accountEnabled` or `enabled` with its values".to_owned()
            })),
        }
    }

    /// Refuses the heading of another file. The lines after it would be read by the wrong titles.
    pub(super) fn check_no_heading(&self, row: &StringRecord) -> Result<(), String> {
        let is_title = |at: usize| {
            let cell = row.get(at).unwrap_or_default();
            self.used
                .iter()
                .any(|(other, ..)| self.titles[*other].eq_ignore_ascii_case(cell))
        };
        if self.width() > 1
            && self.used.iter().filter(|(at, ..)| is_title(*at)).count() >= self.used.len().max(2)
        {
            return Err(
                "this looks like a second heading, with other columns; import one list".to_owned(),
            );
        }

        Ok(())
    }

    /// Whom a row with a mistake may mean. A delimiter too many may have moved any cell to the right.
    pub(super) fn meant_by(&self, row: &StringRecord) -> Vec<Person> {
        let naming = self.place(Use::Name).map_or(Use::Email, |_| Use::Name);
        let moved_by = |shift: usize| {
            let text = |purpose| {
                let cell = row.get(self.place(purpose)? + shift)?;
                (!cell.is_empty() && !cell.contains('\u{fffd}')).then(|| cell.to_owned())
            };
            Person {
                name: text(naming).unwrap_or_default(),
                email: text(Use::Email).map(|cell| cells::address(&cell).to_owned()),
                stable_id: text(Use::Id),
                ..Person::default()
            }
        };

        let all = (0..=self.surplus(row).min(MOST_COLUMNS)).map(moved_by);
        // An attribute of LDAP can have several values.
        let by_each_name = |person: Person| match serde_json::from_str::<Vec<String>>(&person.name)
        {
            Ok(names) => Vec::from_iter(names.into_iter().map(|name| Person {
                name,
                ..person.clone()
            })),
            Err(_) => vec![person],
        };

        let all = all.flat_map(by_each_name);
        all.filter(|person| *person != Person::default()).collect()
    }

    /// `None` for somebody who is disabled or has expired at `now`, whatever else is wrong with their cells.
    pub(super) fn person(
        &self,
        row: &StringRecord,
        now: Seconds,
    ) -> Result<Option<Person>, String> {
        if self.surplus(row) > 0 {
            return Err(
                "this line has more cells than the first line; put a list of groups in quotes"
                    .to_owned(),
            );
        }

        let cell = |at: usize| row.get(at).unwrap_or_default();
        let is_out =
            |&(at, purpose, _): &(usize, Use, &str)| shuts_out(purpose, cell(at), now) == Ok(true);
        // Windows and Samba end the name of a machine or a trust so.
        let is_a_machine = |&(at, purpose, _): &(usize, Use, &str)| {
            purpose == Use::Name
                && cell(at).ends_with('$')
                && ["samaccountname", "uid"].contains(&&*key_of(self.titles[at]))
        };

        if self
            .used
            .iter()
            .any(|column| is_out(column) || is_a_machine(column))
        {
            return Ok(None);
        }

        let mut groups = None::<Vec<_>>;
        for &(at, purpose, _) in &self.used {
            let unreadable = |expected| {
                format!(
                    "the column {:?} has {:?}; {expected}",
                    shortened(self.titles[at]),
                    shortened(cell(at))
                )
            };
            shuts_out(purpose, cell(at), now).map_err(unreadable)?;
            match purpose {
                Use::Groups if cell(at) == cells::CUT_OFF => {
                    return Err(
                        "the directory has cut off this person's groups; take them out of some"
                            .to_owned(),
                    );
                }
                Use::Groups => {
                    let found = self.styles[&at].read(cell(at)).map_err(unreadable)?;
                    groups.get_or_insert_default().extend(found);
                }
                Use::Language | Use::Class => {}
                Use::Email if cells::address(cell(at)) != cell(at) => {}
                _ if cell(at) == cells::NESTED || cell(at).starts_with("[\"") => {
                    return Err(unreadable("expected one text"));
                }
                _ if cell(at).contains('\u{fffd}') => {
                    return Err(unreadable(
                        "a letter was lost before; export the list again as UTF-8",
                    ));
                }
                _ => {}
            }
        }

        let text = |purpose| self.place(purpose).map(|at| cell(at).to_owned());
        let real_name = |purpose| self.place(purpose).map(|at| cells::real_name(cell(at)));
        let named_by = self
            .place(Use::Name)
            .or(self.place(Use::Email))
            .unwrap_or_default();
        let person = Person {
            name: cell(named_by).to_owned(),
            email: self
                .place(Use::Email)
                .map(|at| cells::address(cell(at)).to_owned()),
            groups: groups.as_deref().map(groups::distinct),
            language: self.language(row),
            full_name: real_name(Use::FullName),
            given_name: real_name(Use::GivenName),
            family_name: real_name(Use::FamilyName),
            stable_id: text(Use::Id).filter(|id| !id.is_empty()),
        };

        match &person.name {
            name if name.is_empty() => Err(format!(
                "the column {:?} is empty, and it names the user",
                shortened(self.titles[named_by])
            )),
            name if name.starts_with('#') || name.contains(": ") => Err(format!(
                "{:?} looks like a comment or a total, not a name; remove the line",
                shortened(name)
            )),
            _ => person.check().map(|()| Some(person)),
        }
    }

    /// How far the row's last value lies beyond the last column.
    fn surplus(&self, row: &StringRecord) -> usize {
        let empty = row.iter().rev().take_while(|cell| cell.is_empty()).count();
        (row.len() - empty).saturating_sub(self.width())
    }

    /// Whether the list should say who is disabled, but does not. Microsoft's tools leave that out unless they are
    /// asked for it, or write the column without values.
    fn hides_who_is_disabled(&self) -> bool {
        let telling = [Use::Enabled, Use::Disabled, Use::Status, Use::Flags];
        let expected = "userprincipalname samaccountname enabled accountenabled status";
        telling.iter().all(|purpose| self.place(*purpose).is_none())
            && self
                .titles
                .iter()
                .map(|title| key_of(title))
                .any(|key| expected.split(' ').any(|one| one == key))
    }

    /// The language from the first language column that has one.
    fn language(&self, row: &StringRecord) -> Option<String> {
        self.place(Use::Language)?;
        let mut places = self
            .used
            .iter()
            .filter(|(_, purpose, _)| *purpose == Use::Language);
        Some(
            places
                .find_map(|(at, ..)| cells::language(row.get(*at)?))
                .unwrap_or_default(),
        )
    }

    fn place(&self, wanted: Use) -> Option<usize> {
        self.used
            .iter()
            .find(|(_, purpose, _)| *purpose == wanted)
            .map(|(at, ..)| *at)
    }

    fn found(&self) -> String {
        let shown = self
            .titles
            .iter()
            .take(40)
            .map(|title| format!("{:?}", shortened(title)));
        shown
            .reduce(|all, one| format!("{all}, {one}"))
            .unwrap_or_else(|| "none".to_owned())
    }
}

pub(super) fn too_many_columns() -> String {
    format!("a list can have at most {MOST_COLUMNS} columns")
}

/// Whether a column with this title can name the users.
pub(super) fn is_of_names(title: &str) -> bool {
    matches!(use_of(title), Some(Use::Name | Use::Email))
}

pub(super) fn is_of_addresses(title: &str) -> bool {
    use_of(title) == Some(Use::Email)
}

/// Whether the title is that of a user's field. A title such as `active` is not, and may also be a cell's value.
pub(super) fn is_of_a_field(title: &str) -> bool {
    is_of_names(title)
        || matches!(
            use_of(title),
            Some(
                Use::Groups
                    | Use::Language
                    | Use::FullName
                    | Use::GivenName
                    | Use::FamilyName
                    | Use::Id
            )
        )
}

fn use_of(title: &str) -> Option<Use> {
    let key = key_of(title);
    TITLES
        .into_iter()
        .find(|(_, _, keys)| keys.split(' ').any(|known| known == key))
        .map(|(purpose, ..)| purpose)
}

pub(super) fn is_of_groups(title: &str) -> bool {
    let key = key_of(title);
    GROUPS.split(' ').any(|known| known == key)
}

/// Whether the cell says that its person may not log in. The error says what was expected.
fn shuts_out(purpose: Use, cell: &str, now: Seconds) -> Result<bool, &'static str> {
    const TRUTH: &str = "expected true or false";
    const NUMBER: &str = "expected a number";
    match purpose {
        Use::Enabled => Ok(!cells::truth(cell).ok_or(TRUTH)?),
        _ if cell.is_empty() => Ok(false),
        Use::Excluded => Ok(true),
        Use::Disabled => cells::truth(cell).ok_or(TRUTH),
        Use::Status => Ok(!cells::status(cell).ok_or("expected active or disabled")?),
        Use::Flags => Ok(cell.parse::<u32>().map_err(|_| NUMBER)? & NO_PERSON_LOGS_IN != 0),
        Use::Expires => expiry::has_passed(cell, now).ok_or("expected a date such as 2030-01-31"),
        // shadow(5). Some programs take it for 1970, and sssd for never.
        Use::ExpiresOnDay if cell == "0" => {
            Err("that can mean expired or never; set 1 for expired, or -1 for never")
        }
        Use::ExpiresOnDay => expiry::day_has_passed(cell, now).ok_or(NUMBER),
        Use::LockedSince => Ok(cell.starts_with(LOCKED_FOR_GOOD)),
        // Disabled, or the account of a workstation, a server or a trust.
        Use::Letters => Ok(cell.contains(['D', 'W', 'S', 'I'])),
        Use::AccountType => Ok(cell
            .parse()
            .is_ok_and(|kind: u32| kind != ACCOUNT_OF_A_PERSON)),
        Use::Class => {
            let others = cells::OTHER_CLASSES.split(' ').chain(["group"]);
            let is_other = |class: &str| {
                others
                    .clone()
                    .any(|other| class.eq_ignore_ascii_case(other))
            };
            Ok(cell
                .split(|c: char| !c.is_ascii_alphabetic() && c != '-')
                .any(is_other))
        }
        _ => Ok(false),
    }
}

/// In LDIF one entry makes a column. An attribute that only a few have must not displace the one that the others use.
fn put_rare_last(wanted: &mut [&str], keys: &[String], rows: &[Row]) {
    let count = |key: &str| {
        let at = keys.iter().position(|one| one == key)?;
        let cells = rows.iter().filter_map(|(_, cells)| cells.get(at));
        Some(cells.filter(|cell| !cell.is_empty()).count())
    };
    let most = wanted.iter().filter_map(|key| count(key)).max();
    wanted.sort_by_cached_key(|key| count(key).map(|own| 2 * own) <= most);
}

fn takes_several(purpose: Use) -> bool {
    matches!(
        purpose,
        Use::Groups
            | Use::Language
            | Use::Enabled
            | Use::Disabled
            | Use::Status
            | Use::Excluded
            | Use::Expires
    )
}

/// Some titles also stand over columns of another kind, so their values decide.
fn fits<'r>(purpose: Use, key: &str, mut values: impl Iterator<Item = &'r str>) -> bool {
    match (purpose, key) {
        // One odd id must not turn off the ids of all, or a newcomer would get the account of a leaver with that name.
        (Use::Id, "id" | "userid") => {
            let is_stable = |id: &str| {
                id.len() >= SHORTEST_ID
                    && !id.contains('@')
                    && id.contains(|c: char| c.is_ascii_digit())
            };
            values
                .map(|id| if is_stable(id) { 1 } else { -1 })
                .sum::<i64>()
                >= 0
        }
        (Use::Name, "uid") => values.any(|name| name.parse::<u64>().is_err()),
        // Exporters write these columns even where they have not fetched the values.
        (Use::Enabled, _) => values.next().is_some(),
        (Use::Groups, "memberof") => values.any(|cell| !groups::has_objects(cell)),
        (Use::Email, "proxyaddresses") => values.any(|cell| cell.contains("SMTP:")),
        (Use::Status, _) => {
            values.any(|word| word == cells::NESTED || cells::status(word).is_some())
        }
        _ => true,
    }
}

/// `Email Address [Required]` and `user.email` become `emailaddress` and `email`.
fn key_of(title: &str) -> String {
    // Entra's template asks in any language whether to block the user, and names the opposite in brackets.
    if title.contains(" [accountEnabled] ") || title.to_lowercase().starts_with("block sign") {
        return "blocksignin".to_owned();
    }

    let title = title.split('[').next().unwrap_or_default().to_lowercase();
    let bare = ["user.", "profile.", "attributes.", "name."]
        .iter()
        .find_map(|prefix| title.strip_prefix(prefix));
    bare.unwrap_or(&title)
        .replace(|c: char| !c.is_alphanumeric(), "")
}
