//! What the columns of a list are for, by the titles that people and directories give them.

use std::collections::HashMap;

use csv::StringRecord;

use super::damage::ListEncoding;
use super::groups::{self, GroupColumnStyle};
use super::{RosterFormat, RosterRow, RosterTable, UserRoster, cells, expiry};
use crate::Seconds;
use crate::name_normalisation::shorten;
use crate::users::UserUpdate;

#[derive(Clone, Copy, PartialEq, Eq)]
enum ColumnRole {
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
    UserAccountControl,
    /// Any value says that nobody may log in as this account.
    Excluded,
    /// A time.
    Expires,
    /// A number of days.
    ExpiresOnDay,
    /// Since when a password policy has locked the account.
    LockedSince,
    /// Samba's letters.
    SambaFlags,
    /// The classes of LDAP that an entry has.
    Class,
    /// Active Directory's number for a kind of account.
    AccountType,
}

/// Titles in lower case, with only their letters and digits. Of those for one value, the first that a list has counts.
const TITLES: [(ColumnRole, &str, &str); 20] = [
    (
        ColumnRole::Name,
        "name",
        "username login user samaccountname userprincipalname upn loginname logonname benutzername name uid",
    ),
    (
        ColumnRole::Email,
        "email",
        "email mail emailaddress primaryemail mailaddress primarysmtpaddress emailadresse mailadresse proxyaddresses",
    ),
    (ColumnRole::Groups, "groups", GROUP_TITLES),
    (
        ColumnRole::Language,
        "language",
        "language preferredlanguage locale sprache",
    ),
    (
        ColumnRole::FullName,
        "full name",
        "fullname displayname anzeigename person name",
    ),
    (
        ColumnRole::GivenName,
        "given name",
        "givenname firstname vorname",
    ),
    (
        ColumnRole::FamilyName,
        "family name",
        "familyname lastname surname sn nachname",
    ),
    (
        ColumnRole::Id,
        "stable id",
        "stableid objectid objectguid entryuuid id userid ipauniqueid nsuniqueid",
    ),
    (
        ColumnRole::Enabled,
        "enabled",
        "enabled accountenabled isenabled active isactive aktiv",
    ),
    (
        ColumnRole::Disabled,
        "disabled",
        "disabled accountdisabled isdisabled suspended archived blocked blockcredential signinblocked blocksignin \
         nsaccountlock logindisabled dspwpaccountdisabled msdsuseraccountdisabled isdeleted deactivated",
    ),
    (ColumnRole::Status, "status", "status accountstatus"),
    (
        ColumnRole::UserAccountControl,
        "enabled",
        "useraccountcontrol",
    ),
    (
        ColumnRole::Excluded,
        "service account",
        "serviceaccountclientid serviceaccountclientlink",
    ),
    (
        ColumnRole::Excluded,
        "deleted",
        "deleteddatetime deletiontime",
    ),
    (
        ColumnRole::Expires,
        "expiry",
        "accountexpires accountexpirationdate accountexpiration accountexpiry accountexpirydate krbprincipalexpiration \
         loginexpirationtime pwdendtime dspwpaccountexpirationtime employeeleavedatetime",
    ),
    (ColumnRole::ExpiresOnDay, "expiry", "shadowexpire"),
    (ColumnRole::LockedSince, "locked", "pwdaccountlockedtime"),
    (ColumnRole::SambaFlags, "enabled", "sambaacctflags"),
    (ColumnRole::Class, "kind of entry", "objectclass"),
    (ColumnRole::AccountType, "kind of entry", "samaccounttype"),
];
const GROUP_TITLES: &str = "groups group memberof gruppen gruppe";
/// The lock time that marks an administrator's lock. Any other time comes from wrong passwords, which anybody can type.
const PERMANENT_LOCK_TIME: &str = "000001010000";
/// A column `id` may hold the numbers of the lines, which would pass accounts from one person to the next.
const MIN_ID_LEN: usize = 16;
/// In `userAccountControl`: the account is disabled, or is that of a trust, a workstation or a domain controller.
const DISABLED_OR_MACHINE_FLAGS: u32 = 0x2 | 0x800 | 0x1000 | 0x2000;
/// In `sAMAccountType`.
const USER_ACCOUNT_TYPE: u32 = 0x3000_0000;
const STATUS_IS_MISSING: &str = "this export has no account status, so blocked people would be able to sign in; export it \
    again with `accountEnabled` from Entra ID, or with `Enabled` or `userAccountControl` from Active Directory. If you \
    wrote the list yourself, give everybody `true` in a column `enabled`";
/// Active Directory exports about 150.
pub(super) const MAX_COLUMNS: usize = 500;

pub(super) struct RosterColumns<'h> {
    titles: Vec<&'h str>,
    /// Each column that is read, with its index. Where several have one role, the best comes first.
    used: Vec<(usize, ColumnRole, &'static str)>,
    /// The style of each column of groups, by its index.
    styles: HashMap<usize, GroupColumnStyle>,
    encoding: ListEncoding,
}

impl<'h> RosterColumns<'h> {
    pub(super) fn detect(
        table: &'h RosterTable,
        encoding: ListEncoding,
        id_column: Option<&str>,
    ) -> Result<Self, String> {
        let RosterTable {
            heading,
            rows,
            source,
            ..
        } = table;

        let mut titles = Vec::from_iter(heading);
        while titles.pop_if(|title| title.is_empty()).is_some() {}
        if titles.len() > MAX_COLUMNS {
            return Err(too_many_columns());
        }

        let keys = Vec::from_iter(titles.iter().map(|title| normalise_title(title)));
        let mut columns = Self {
            titles,
            used: Vec::new(),
            styles: HashMap::new(),
            encoding,
        };

        if let Some(title) = id_column {
            let at = keys.iter().position(|key| *key == normalise_title(title));
            let at = at.ok_or_else(|| {
                format!(
                    "there is no column {title:?} for --id-column, only {}",
                    columns.describe_titles()
                )
            })?;
            columns.used.push((at, ColumnRole::Id, "stable id"));
        }

        for (role, label, wanted) in TITLES {
            let mut wanted = Vec::from_iter(wanted.split(' '));
            if matches!(
                (source, role),
                (RosterFormat::Ldif, ColumnRole::Name | ColumnRole::Email)
            ) {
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
                    matches!(
                        (source, key),
                        (RosterFormat::Ldif, "uid") | (RosterFormat::Scim, "id")
                    ) || values_fit_role(role, key, values(*at))
                }));

                if role == ColumnRole::Groups {
                    let is_structured = !matches!(source, RosterFormat::Csv { .. });
                    let style =
                        |at: &usize| (*at, GroupColumnStyle::detect(values(*at), is_structured));
                    columns.styles.extend(places.iter().map(style));
                }

                if allows_several_columns(role)
                    || (columns.index_of(role).is_none() && places.len() == 1)
                {
                    columns
                        .used
                        .extend(places.iter().map(|at| (*at, role, label)));
                } else if columns.index_of(role).is_none() && places.len() > 1 {
                    return Err(format!(
                        "the first line has the column {:?} twice; remove one",
                        shorten(columns.titles[places[0]])
                    ));
                }
            }
        }

        let Some(named_by) = columns.naming_column() else {
            let wanted = match source {
                RosterFormat::Json | RosterFormat::Scim => {
                    "the list must have users, each with a username or an email"
                }
                RosterFormat::Ldif => "the LDIF must have people, each with a uid or a mail",
                RosterFormat::Csv { .. } => {
                    "the first line must name the columns, such as: name,email,groups"
                }
            };
            return Err(format!("{wanted}. It has {}", columns.describe_titles()));
        };

        // Microsoft's tools list blocked accounts too. Unless they are asked for the status, they leave its column out
        // or empty, and everybody who has left would stay in.
        let should_have_status = ["userprincipalname", "samaccountname"]
            .contains(&&*keys[named_by])
            || (keys.iter()).any(|key| key == "enabled" || key == "accountenabled");
        match should_have_status && !columns.has_status() {
            true => Err(STATUS_IS_MISSING.to_owned()),
            false => Ok(columns),
        }
    }

    pub(super) fn width(&self) -> usize {
        self.titles.len()
    }

    /// Whether the row reaches every column that is read.
    pub(super) fn are_all_in(&self, row: &StringRecord) -> bool {
        self.used.iter().all(|(at, ..)| *at < row.len())
    }

    /// A roster that describes these columns, and has no people yet.
    pub(super) fn empty_roster(&self) -> UserRoster {
        let is_ignored = |at: &usize| {
            self.used.iter().all(|(used, ..)| used != at) && !self.titles[*at].is_empty()
        };

        UserRoster {
            people: Vec::new(),
            spared: Vec::new(),
            skipped: Vec::new(),
            columns: self
                .used
                .iter()
                .map(|(at, _, label)| (shorten(self.titles[*at]), *label))
                .collect(),
            ignored_columns: (0..self.width())
                .filter(is_ignored)
                .map(|at| shorten(self.titles[at]))
                .collect(),
            notes: Vec::new(),
            has_ids_without_status: self.index_of(ColumnRole::Id).is_some() && !self.has_status(),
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
                "this looks like a second header row, with different columns; import one list"
                    .to_owned(),
            );
        }

        Ok(())
    }

    /// Whom a row with a mistake may mean. A delimiter too many may have moved any cell to the right.
    pub(super) fn candidates_for(&self, row: &StringRecord) -> Vec<UserUpdate> {
        let naming = self
            .index_of(ColumnRole::Name)
            .map_or(ColumnRole::Email, |_| ColumnRole::Name);
        let moved_by = |shift: usize| {
            let text = |role| {
                let cell = row.get(self.index_of(role)? + shift)?;
                let is_whole = !cell.is_empty() && self.encoding.damage_in(cell).is_none();
                is_whole.then(|| cell.to_owned())
            };
            UserUpdate {
                name: text(naming).unwrap_or_default(),
                email: text(ColumnRole::Email).map(|cell| cells::primary_address(&cell).to_owned()),
                stable_id: text(ColumnRole::Id),
                ..UserUpdate::default()
            }
        };

        let all = (0..=self.surplus(row).min(MAX_COLUMNS)).map(moved_by);
        // An attribute of LDAP can have several values.
        let by_each_name =
            |person: UserUpdate| match serde_json::from_str::<Vec<String>>(&person.name) {
                Ok(names) => Vec::from_iter(names.into_iter().map(|name| UserUpdate {
                    name,
                    ..person.clone()
                })),
                Err(_) => vec![person],
            };

        let all = all.flat_map(by_each_name);
        all.filter(|person| *person != UserUpdate::default())
            .collect()
    }

    /// `None` for somebody who is disabled or has expired at `now`, whatever else is wrong with their cells.
    pub(super) fn parse_person(
        &self,
        row: &StringRecord,
        now: Seconds,
    ) -> Result<Option<UserUpdate>, String> {
        if self.surplus(row) > 0 {
            return Err(
                "this line has more cells than the first line; put a list of groups in quotes"
                    .to_owned(),
            );
        }

        let cell = |at: usize| row.get(at).unwrap_or_default();
        let is_out = |&(at, role, _): &(usize, ColumnRole, &str)| {
            marks_disabled(role, cell(at), now) == Ok(true)
        };
        // Windows and Samba end the name of a machine or a trust so.
        let is_a_machine = |&(at, role, _): &(usize, ColumnRole, &str)| {
            role == ColumnRole::Name
                && cell(at).ends_with('$')
                && ["samaccountname", "uid"].contains(&&*normalise_title(self.titles[at]))
        };

        if self
            .used
            .iter()
            .any(|column| is_out(column) || is_a_machine(column))
        {
            return Ok(None);
        }

        if let Some((at, remedy)) = self.damaged_cell(row) {
            return Err(self.describe_mistake(row, at, remedy));
        }

        let mut groups = None::<Vec<_>>;
        for &(at, role, _) in &self.used {
            let unreadable = |expected| self.describe_mistake(row, at, expected);
            marks_disabled(role, cell(at), now).map_err(unreadable)?;
            match role {
                ColumnRole::Groups if cell(at) == cells::CUT_OFF => {
                    return Err(
                        "the directory has truncated this person's groups; remove the person from some groups"
                            .to_owned(),
                    );
                }
                ColumnRole::Groups => {
                    let found = self.styles[&at].read(cell(at)).map_err(unreadable)?;
                    groups.get_or_insert_default().extend(found);
                }
                ColumnRole::Language | ColumnRole::Class => {}
                ColumnRole::Email if cells::primary_address(cell(at)) != cell(at) => {}
                _ if cell(at) == cells::NESTED || cell(at).starts_with("[\"") => {
                    return Err(unreadable("expected a single text value"));
                }
                _ => {}
            }
        }

        let text = |role| self.index_of(role).map(|at| cell(at).to_owned());
        let real_name = |role| self.index_of(role).map(|at| cells::real_name(cell(at)));
        let named_by = self.naming_column().unwrap_or_default();
        let person = UserUpdate {
            name: cell(named_by).to_owned(),
            email: self
                .index_of(ColumnRole::Email)
                .map(|at| cells::primary_address(cell(at)).to_owned()),
            groups: groups.as_deref().map(groups::distinct),
            language: self.language(row),
            full_name: real_name(ColumnRole::FullName),
            given_name: real_name(ColumnRole::GivenName),
            family_name: real_name(ColumnRole::FamilyName),
            stable_id: text(ColumnRole::Id).filter(|id| !id.is_empty()),
        };

        match &person.name {
            name if name.is_empty() => Err(format!(
                "the column {:?} is empty, but it must contain the user name",
                shorten(self.titles[named_by])
            )),
            name if name.starts_with('#') || name.contains(": ") => Err(format!(
                "{:?} looks like a comment or a total, not a name; remove the line",
                shorten(name)
            )),
            _ => person.check().map(|()| Some(person)),
        }
    }

    /// The first damaged cell among those whose text is stored: its index, and the remedy.
    pub(super) fn damaged_cell(&self, row: &StringRecord) -> Option<(usize, &'static str)> {
        let mut stored = self.used.iter().filter(|(_, role, _)| is_stored(*role));
        stored.find_map(|&(at, role, _)| {
            let cell = match role {
                ColumnRole::Email => cells::primary_address(row.get(at)?),
                _ => row.get(at)?,
            };
            Some((at, self.encoding.damage_in(cell)?))
        })
    }

    fn describe_mistake(&self, row: &StringRecord, at: usize, advice: &str) -> String {
        format!(
            "the column {:?} has {:?}; {advice}",
            shorten(self.titles[at]),
            shorten(row.get(at).unwrap_or_default())
        )
    }

    /// How far the row's last value lies beyond the last column.
    fn surplus(&self, row: &StringRecord) -> usize {
        let empty = row.iter().rev().take_while(|cell| cell.is_empty()).count();
        (row.len() - empty).saturating_sub(self.width())
    }

    /// Whether the list says who is enabled.
    fn has_status(&self) -> bool {
        self.used.iter().any(|(_, role, _)| {
            matches!(
                role,
                ColumnRole::Enabled
                    | ColumnRole::Disabled
                    | ColumnRole::Status
                    | ColumnRole::UserAccountControl
                    | ColumnRole::ExpiresOnDay
                    | ColumnRole::LockedSince
                    | ColumnRole::SambaFlags
            )
        })
    }

    fn naming_column(&self) -> Option<usize> {
        self.index_of(ColumnRole::Name)
            .or(self.index_of(ColumnRole::Email))
    }

    /// The language from the first language column that has one.
    fn language(&self, row: &StringRecord) -> Option<String> {
        self.index_of(ColumnRole::Language)?;
        let mut places = self
            .used
            .iter()
            .filter(|(_, role, _)| *role == ColumnRole::Language);
        Some(
            places
                .find_map(|(at, ..)| cells::parse_language(row.get(*at)?))
                .unwrap_or_default(),
        )
    }

    fn index_of(&self, wanted: ColumnRole) -> Option<usize> {
        self.used
            .iter()
            .find(|(_, role, _)| *role == wanted)
            .map(|(at, ..)| *at)
    }

    fn describe_titles(&self) -> String {
        let shown = self
            .titles
            .iter()
            .take(40)
            .map(|title| format!("{:?}", shorten(title)));
        shown
            .reduce(|all, one| format!("{all}, {one}"))
            .unwrap_or_else(|| "none".to_owned())
    }
}

pub(super) fn too_many_columns() -> String {
    format!("a list can have at most {MAX_COLUMNS} columns")
}

/// Whether a column with this title can name the users.
pub(super) fn is_name_title(title: &str) -> bool {
    matches!(role_of(title), Some(ColumnRole::Name | ColumnRole::Email))
}

pub(super) fn is_email_title(title: &str) -> bool {
    role_of(title) == Some(ColumnRole::Email)
}

/// Whether the title is that of a user's field. A title such as `active` is not, and may also be a cell's value.
pub(super) fn is_field_title(title: &str) -> bool {
    role_of(title).is_some_and(|role| is_stored(role) || role == ColumnRole::Language)
}

/// Whether a user's field gets the column's text as it is.
fn is_stored(role: ColumnRole) -> bool {
    matches!(
        role,
        ColumnRole::Name
            | ColumnRole::Email
            | ColumnRole::Groups
            | ColumnRole::FullName
            | ColumnRole::GivenName
            | ColumnRole::FamilyName
            | ColumnRole::Id
    )
}

fn role_of(title: &str) -> Option<ColumnRole> {
    let key = normalise_title(title);
    TITLES
        .into_iter()
        .find(|(_, _, keys)| keys.split(' ').any(|known| known == key))
        .map(|(role, ..)| role)
}

pub(super) fn is_group_title(title: &str) -> bool {
    let key = normalise_title(title);
    GROUP_TITLES.split(' ').any(|known| known == key)
}

/// Whether the cell says that its person may not log in. The error says what was expected.
fn marks_disabled(role: ColumnRole, cell: &str, now: Seconds) -> Result<bool, &'static str> {
    const TRUTH: &str = "expected true or false";
    const NUMBER: &str = "expected a number";
    match role {
        ColumnRole::Enabled => Ok(!cells::parse_bool(cell).ok_or(TRUTH)?),
        // Every account has this attribute, so an empty cell means that the export could not read it.
        ColumnRole::UserAccountControl => {
            Ok(cell.parse::<u32>().map_err(|_| NUMBER)? & DISABLED_OR_MACHINE_FLAGS != 0)
        }
        _ if cell.is_empty() => Ok(false),
        ColumnRole::Excluded => Ok(true),
        ColumnRole::Disabled => cells::parse_bool(cell).ok_or(TRUTH),
        ColumnRole::Status => Ok(!cells::parse_status(cell).ok_or("expected active or disabled")?),
        ColumnRole::Expires => {
            expiry::has_passed(cell, now).ok_or("expected a date such as 2030-01-31")
        }
        // shadow(5). Some programs take it for 1970, and sssd for never.
        ColumnRole::ExpiresOnDay if cell == "0" => Err(
            "that value is ambiguous; use 1 for an expired account, or -1 for an account that never expires",
        ),
        ColumnRole::ExpiresOnDay => expiry::day_has_passed(cell, now).ok_or(NUMBER),
        ColumnRole::LockedSince => Ok(cell.starts_with(PERMANENT_LOCK_TIME)),
        // Disabled, or the account of a workstation, a server or a trust.
        ColumnRole::SambaFlags => Ok(cell.contains(['D', 'W', 'S', 'I'])),
        ColumnRole::AccountType => Ok(cell
            .parse()
            .is_ok_and(|kind: u32| kind != USER_ACCOUNT_TYPE)),
        ColumnRole::Class => {
            let others = cells::NON_PERSON_CLASSES.split(' ').chain(["group"]);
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
fn put_rare_last(wanted: &mut [&str], keys: &[String], rows: &[RosterRow]) {
    let count = |key: &str| {
        let at = keys.iter().position(|one| one == key)?;
        let cells = rows.iter().filter_map(|(_, cells)| cells.get(at));
        Some(cells.filter(|cell| !cell.is_empty()).count())
    };
    let max_count = wanted.iter().filter_map(|key| count(key)).max();
    wanted.sort_by_cached_key(|key| count(key).map(|own| 2 * own) <= max_count);
}

fn allows_several_columns(role: ColumnRole) -> bool {
    matches!(
        role,
        ColumnRole::Groups
            | ColumnRole::Language
            | ColumnRole::Enabled
            | ColumnRole::Disabled
            | ColumnRole::Status
            | ColumnRole::Excluded
            | ColumnRole::Expires
    )
}

/// Some titles also stand over columns of another kind, so their values decide.
fn values_fit_role<'r>(
    role: ColumnRole,
    key: &str,
    mut values: impl Iterator<Item = &'r str>,
) -> bool {
    match (role, key) {
        // One odd id must not turn off the ids of all, or a newcomer would get the account of a leaver with that name.
        (ColumnRole::Id, "id" | "userid") => {
            let is_stable = |id: &str| {
                id.len() >= MIN_ID_LEN
                    && !id.contains('@')
                    && id.contains(|c: char| c.is_ascii_digit())
            };
            values
                .map(|id| if is_stable(id) { 1 } else { -1 })
                .sum::<i64>()
                >= 0
        }
        (ColumnRole::Name, "uid") => values.any(|name| name.parse::<u64>().is_err()),
        // Exporters write these columns even where they have not fetched the values.
        (ColumnRole::Enabled | ColumnRole::Disabled | ColumnRole::UserAccountControl, _) => {
            values.next().is_some()
        }
        (ColumnRole::Groups, "memberof") => values.any(|cell| !groups::has_objects(cell)),
        (ColumnRole::Email, "proxyaddresses") => values.any(|cell| cell.contains("SMTP:")),
        (ColumnRole::Status, _) => {
            values.any(|word| word == cells::NESTED || cells::parse_status(word).is_some())
        }
        _ => true,
    }
}

/// `Email Address [Required]` and `user.email` become `emailaddress` and `email`.
fn normalise_title(title: &str) -> String {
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
