//! Plans an import: matches the people in its list to users, and works out what has to change.
//!
//! A person is the user with their stable id, or else the one with their name. Where that could hand an account to
//! somebody else, the list is refused, or with `--keep-going` that person is skipped.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use base::plural::pluralise;
use serde::{Deserialize, Serialize};

use super::distinguished_names;
use crate::ids::UserId;
use crate::name_normalisation::{fold_name, legacy_fold_name, normalise_email};
use crate::records::{ConsoleGivenEmail, ImportStep, User, UserUpdate};
use crate::{Error, LoginContext, Result};

/// What an import is given.
#[derive(Clone, Copy, Default)]
pub struct ImportList<'a> {
    pub people: &'a [UserUpdate],
    /// Whether to take a list that looks truncated, or that shuts the last administrator out.
    pub force: bool,
    /// With `--keep-going`: the names, addresses and ids of the entries that could not be read. Their users stay as they
    /// are, and so does the user of a person whom the import cannot place.
    pub spared: Option<&'a [UserUpdate]>,
    /// Whether a user who had left stays disabled, although their stable id is listed again. A list without a status may
    /// have the blocked accounts too.
    pub enables_nobody: bool,
}

/// The names of the users that an import changed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ImportChanges {
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub disabled: Vec<String>,
    /// The users whom an earlier import had disabled, and who have returned with the same stable id.
    pub enabled: Vec<String>,
    /// Listed, but disabled by an operator, whom an import does not overrule, or listed again without a status.
    pub still_disabled: Vec<String>,
    pub warnings: Vec<String>,
    /// Why each skipped entry was skipped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
    /// Only in a dry run: each change in words.
    pub details: Vec<String>,
}

impl LoginContext<'_> {
    /// Compares the list with the users, and writes nothing.
    pub(crate) fn plan_import(
        &self,
        list: ImportList<'_>,
        with_details: bool,
    ) -> Result<(ImportChanges, Vec<ImportStep>)> {
        let mut users = Vec::<User>::new();
        while let page = self
            .store
            .users_after(users.last().map_or("", |last| &last.folded))?
            && !page.is_empty()
        {
            users.extend(page);
        }

        let keys = FoldedNameIndex::new(&users);
        let (people, mut warnings) =
            distinguished_names::unify_group_spellings(list.people, &users, self.settings);
        let list = ImportList {
            people: &people,
            ..list
        };

        let (matches, danger) = self.match_keeping_an_admin(list, &users, &keys)?;
        let ImportMatches {
            known,
            held,
            skipped,
        } = matches;

        let recognised = known
            .iter()
            .filter_map(|(_, user)| user.map(|user| user.id));
        let listed: HashSet<_> = recognised.chain(held.iter().copied()).collect();
        let (stay, gone): (Vec<_>, Vec<_>) = users
            .iter()
            .filter(|user| !user.is_disabled())
            .partition(|user| listed.contains(&user.id));
        if !list.force && gone.len() > stay.len() {
            return Err(Error::Mistake(format!(
                "this list would disable {} of {}; if you intend that, pass --force",
                gone.len(),
                pluralise(gone.len() + stay.len(), "user")
            )));
        }

        // After a real import, the command asks whether an administrator is left.
        warnings.extend(danger.filter(|_| with_details));
        let mut steps = Vec::new();
        let mut changes = ImportChanges {
            skipped,
            warnings,
            ..ImportChanges::default()
        };

        for user in gone {
            steps.push(ImportStep::Disable(user.id));
            changes.disabled.push(user.name.clone());
        }

        // The help desk must not enable a leaver whom it had disabled before they left.
        let mut left = self.store.all_disabled_by_help_desk()?;
        left.retain(|user| !listed.contains(user));
        steps.extend(left.into_iter().map(ImportStep::Disable));

        // Names must be free before anybody takes them, also where two people swap theirs.
        let takers: HashMap<_, _> = known
            .iter()
            .map(|(person, user)| (keys.key(&person.name), user.map(|user| user.id)))
            .collect();
        for user in users.iter().filter(|user| {
            takers
                .get(&user.folded)
                .is_some_and(|taker| *taker != Some(user.id))
        }) {
            let aside = format!(
                "{}~{:.8}",
                &user.name[..user.name.floor_char_boundary(200)],
                user.id.to_string()
            );
            if !listed.contains(&user.id) {
                changes.warnings.push(format!(
                    "{} now belongs to a person with a different id; the previous user is now {aside}",
                    user.name
                ));
            }
            steps.push(ImportStep::Update(user.id, UserUpdate::named(&aside)));
        }

        let is_untouched = |user: &&User| !listed.contains(&user.id) || held.contains(&user.id);
        let mut addresses = EmailOwners::from_users(users.iter().filter(is_untouched));

        let given_addresses = self.store.given_addresses(None)?;
        let uninvited: HashSet<_> = if with_details || !given_addresses.is_empty() {
            self.store.newcomers(self.now)?.into_iter().collect()
        } else {
            HashSet::new()
        };

        for (listed, old) in known {
            // A list may be a copy of what the login has. So it does not confirm an address from the console, and only
            // another address replaces that one.
            let given = old.and_then(|old| {
                let repeats = |address: &String| old.has_address(address);
                let given = given_addresses.get(&old.id);
                given.filter(|given| {
                    given.is_current_for(old) && listed.email.as_ref().is_none_or(repeats)
                })
            });
            let mut person = Cow::Borrowed(listed);
            if given.is_some() {
                person.to_mut().email = None;
            }

            let mut new = person.applied_to(
                old.cloned()
                    .map_or_else(|| self.new_user(&person.name), Ok)?,
            );

            let mut what = Vec::new();
            match old {
                None => {
                    steps.push(ImportStep::Add(listed.clone()));
                    changes.added.push(new.name.clone());
                    if with_details {
                        what.push("add and invite".to_owned());
                        what.extend(new.describe_fields());
                    }
                }
                Some(old) => {
                    if keys.key(&person.name) != old.folded {
                        new.name = self.new_user(&person.name)?.name;
                    }
                    if new.name != old.name {
                        changes
                            .warnings
                            .push(format!("{} is now called {}", old.name, new.name));
                    }

                    what = old.changes_to(&new);
                    changes
                        .warnings
                        .extend(self.promotion_warnings(old, &new, given)?);
                    if new != *old {
                        steps.push(ImportStep::Update(
                            old.id,
                            UserUpdate {
                                name: new.name.clone(),
                                ..person.into_owned()
                            },
                        ));
                    }

                    if old.is_unlisted() && !list.enables_nobody {
                        steps.push(ImportStep::Enable(old.id));
                        changes.enabled.push(new.name.clone());
                    } else if old.is_disabled() {
                        changes.still_disabled.push(new.name.clone());
                    } else if new != *old {
                        changes.changed.push(new.name.clone());
                    }

                    if uninvited.contains(&old.id) {
                        match given {
                            Some(given) if !self.address_may_invite(given, &new)? => {
                                changes.warnings.push(given.refusal(&new).to_string())
                            }
                            _ => what.push("invite".to_owned()),
                        }
                    }
                }
            }

            changes.warnings.extend(addresses.insert(&new));
            if with_details && !what.is_empty() {
                changes
                    .details
                    .push(format!("{}: {}", new.name, what.join(", ")));
            }
        }

        Ok((changes, steps))
    }

    /// If `new` has a protected group that `old` lacks: a warning for all that came to the user through the help desk.
    fn promotion_warnings(
        &self,
        old: &User,
        new: &User,
        address: Option<&ConsoleGivenEmail>,
    ) -> Result<Vec<String>> {
        let desk = self.settings.help_desk.as_ref();
        let Some(group) = desk.and_then(|desk| desk.promotion(old, &new.groups)) else {
            return Ok(Vec::new());
        };

        let mut warnings = self.devices_through_help_desk(old.id)?;
        if let Some(given) = address {
            warnings.extend(self.address_through_help_desk(given)?);
        }

        let warning = |doubt| format!("{} joins the group {group}, and {doubt}", new.name);
        Ok(warnings.into_iter().map(warning).collect())
    }

    /// A list that would leave the console without an administrator is refused, or with `--force` only warned of. With
    /// `--keep-going`, the administrators who are still listed stay as they are instead. If none is listed, all of them
    /// stay.
    fn match_keeping_an_admin<'a>(
        &self,
        list: ImportList<'a>,
        users: &'a [User],
        keys: &FoldedNameIndex<'_>,
    ) -> Result<(ImportMatches<'a>, Option<String>)> {
        let matches = match_people(list, &[], users, keys).map_err(Error::Mistake)?;

        let administrators = self.administrators()?;
        let ids: HashSet<_> = administrators.iter().map(|user| user.id).collect();
        let listed = matches.known.iter().filter_map(|&(person, user)| {
            Some((person, user.filter(|user| ids.contains(&user.id))?))
        });
        let stays = |(person, user): (&UserUpdate, &User)| {
            self.may_administer(&person.applied_to(user.clone()))
        };

        if ids.is_empty() || !ids.is_disjoint(&matches.held) || listed.clone().any(stays) {
            return Ok((matches, None));
        }

        let mut kept = Vec::from_iter(listed.map(|(_, user)| user));
        if kept.is_empty() {
            kept.extend(&administrators);
        }
        let danger = format!(
            "this list would lock every administrator out of the console, such as {}",
            kept[0].name
        );

        if list.force {
            return Ok((matches, Some(danger)));
        }
        let mistake = format!("{danger}; appoint another administrator first, or pass --force");
        if list.spared.is_none() {
            return Err(Error::Mistake(mistake));
        }

        let kept = Vec::from_iter(kept.iter().map(|user| UserUpdate::named(&user.name)));
        let mut matches = match_people(list, &kept, users, keys).map_err(Error::Mistake)?;
        matches.skipped.insert(0, mistake);
        Ok((matches, None))
    }
}

/// Finds a name's user as [`LoginContext::find_user`] does.
struct FoldedNameIndex<'u>(HashSet<&'u str>);

impl<'u> FoldedNameIndex<'u> {
    fn new(users: &'u [User]) -> Self {
        Self(users.iter().map(|user| user.folded.as_str()).collect())
    }

    /// The `folded` that the user with this name has, or would get.
    fn key(&self, name: &str) -> String {
        let before = legacy_fold_name(name);
        match self.0.contains(before.as_str()) {
            true => before,
            false => fold_name(name),
        }
    }
}

/// Who in a list is which user.
struct ImportMatches<'a> {
    /// The people who are imported, each with their user unless they are new.
    known: Vec<(&'a UserUpdate, Option<&'a User>)>,
    /// The users who stay as they are.
    held: HashSet<UserId>,
    skipped: Vec<String>,
}

/// The users whom `kept` names stay as they are, like those whom the list spares.
fn match_people<'a>(
    list: ImportList<'a>,
    kept: &[UserUpdate],
    users: &'a [User],
    keys: &FoldedNameIndex<'_>,
) -> Result<ImportMatches<'a>, String> {
    let mut known = Vec::new();
    let mut skipped = Vec::new();
    let mut spared = Vec::from_iter(list.spared.unwrap_or_default().iter().chain(kept));
    for (person, found) in list.people.iter().zip(identify_users(list, users, keys)?) {
        match found {
            Ok(user) => known.push((person, user)),
            Err(mistake) if list.spared.is_none() => return Err(mistake),
            Err(mistake) => {
                skipped.push(mistake);
                spared.push(person);
            }
        }
    }

    if skipped.len() > known.len().max(1) {
        return Err(format!(
            "most people in the list cannot be identified unambiguously, so the list may have been parsed \
             incorrectly. The first case: {}",
            skipped[0]
        ));
    }

    // Where each name and each id occurs, among the users and in the list.
    let mut holders = HashMap::<_, Vec<_>>::new();
    let mut places = HashMap::new();
    if !spared.is_empty() {
        let recognised: HashSet<_> = known
            .iter()
            .filter_map(|(_, user)| user.map(|user| user.id))
            .collect();
        for user in users {
            let address = user
                .email
                .as_deref()
                .filter(|_| !recognised.contains(&user.id));
            let identifiers = [
                Some(UserIdentifier::Name(user.folded.clone())),
                user.stable_id.clone().map(UserIdentifier::Id),
                address.map(normalise_email).map(UserIdentifier::Address),
            ];
            for identifier in identifiers.into_iter().flatten() {
                holders.entry(identifier).or_default().push(user);
            }
        }

        for (at, (person, _)) in known.iter().enumerate() {
            places.extend(
                UserIdentifier::for_person(person, keys).map(|identifier| (identifier, at)),
            );
        }
    }

    let mut identifiers = Vec::new();
    for person in spared {
        let own = Vec::from_iter(UserIdentifier::for_person(person, keys));
        if let Some(address) = person.email.as_deref()
            && !own
                .iter()
                .any(|identifier| holders.contains_key(identifier))
        {
            identifiers.push(UserIdentifier::Address(normalise_email(address)));
        }
        identifiers.extend(own);
    }

    // A user who stays keeps their name and id. Whoever would take either is skipped too, and their user stays in turn.
    let mut held = HashSet::new();
    let mut left_out = HashSet::new();
    while let Some(identifier) = identifiers.pop() {
        let mut staying = holders.remove(&identifier).unwrap_or_default();
        if let Some(at) = places.remove(&identifier).filter(|at| left_out.insert(*at)) {
            let (person, user) = known[at];
            let is_kept = |user: &User| kept.iter().any(|one| one.name == user.name);
            let why = match user.is_some_and(is_kept) {
                true => "is left unchanged, so that the console keeps an administrator",
                false => {
                    "has the same name or id as a skipped entry, or as the user that a skipped entry refers to"
                }
            };
            skipped.push(format!("{} {why}", person.name));
            staying.extend(user);
        }

        for user in staying.into_iter().filter(|user| held.insert(user.id)) {
            identifiers.push(UserIdentifier::Name(user.folded.clone()));
            identifiers.extend(user.stable_id.clone().map(UserIdentifier::Id));
        }
    }

    let known = known
        .into_iter()
        .enumerate()
        .filter(|(at, _)| !left_out.contains(at));
    Ok(ImportMatches {
        known: known.map(|(_, pair)| pair).collect(),
        held,
        skipped,
    })
}

/// Something by which an entry may mean a user.
#[derive(PartialEq, Eq, Hash)]
enum UserIdentifier {
    Name(String),
    Id(String),
    Address(String),
}

impl UserIdentifier {
    fn for_person(
        person: &UserUpdate,
        keys: &FoldedNameIndex<'_>,
    ) -> impl Iterator<Item = Self> + use<> {
        let name = Self::Name(keys.key(&person.name));
        std::iter::once(name).chain(id_of(person).map(Self::Id))
    }
}

fn id_of(person: &UserUpdate) -> Option<String> {
    person.stable_id.clone().filter(|id| !id.is_empty())
}

/// The user that a person is, or why that is in doubt.
type UserMatch<'u> = Result<Option<&'u User>, String>;

/// For each person, the user that they are.
fn identify_users<'u>(
    ImportList { people, force, .. }: ImportList<'_>,
    users: &'u [User],
    keys: &FoldedNameIndex<'_>,
) -> Result<Vec<UserMatch<'u>>, String> {
    let mut names = HashSet::new();
    let mut ids = HashSet::new();
    for person in people {
        person.check()?;
        if !names.insert(keys.key(&person.name)) || id_of(person).is_some_and(|id| !ids.insert(id))
        {
            return Err(format!(
                "the name or the id of {} is in the list twice",
                person.name
            ));
        }
    }

    let mut by_id = HashMap::new();
    let mut by_name = HashMap::new();
    for user in users {
        match user.stable_id.as_deref().filter(|id| ids.contains(*id)) {
            Some(id) => by_id.entry(id).or_insert_with(Vec::new).push(user),
            None => drop(by_name.insert(user.folded.as_str(), user)),
        }
    }
    let subs: HashSet<_> = users.iter().map(|user| user.id).collect();

    let find = |person: &UserUpdate| {
        let id = id_of(person);
        let key = keys.key(&person.name);
        if !keys.0.contains(&*key) && key.parse().is_ok_and(|sub: UserId| subs.contains(&sub)) {
            return Err(format!(
                "{:?} is another user's `sub`, so it cannot be a name",
                person.name
            ));
        }

        match id
            .as_deref()
            .and_then(|id| by_id.get(id))
            .map(Vec::as_slice)
        {
            Some([user]) => return Ok(Some(*user)),
            Some([one, other, ..]) => {
                return Err(format!(
                    "{} and {} have the same id; clear one with `dta user set NAME --id ''`",
                    one.name, other.name
                ));
            }
            _ => {}
        }

        // A list without a column of names has named people by their addresses.
        let address = person
            .email
            .as_ref()
            .filter(|address| !names.contains(&keys.key(address)));
        let found = by_name.remove(key.as_str()).or_else(|| {
            let user = by_name.remove(keys.key(address?).as_str())?;
            (user.has_address(address?) && !user.is_disabled()).then_some(user)
        });

        match found.filter(|user| id.is_none() || user.stable_id.is_none()) {
            Some(user) if user.folded != key && !force => Err(format!(
                "the email address of {} in the imported list is the name of the existing user {}. If the users \
                 were only renamed, pass --force. Otherwise remove the existing user with `dta user remove`",
                person.name, user.name
            )),
            // A newcomer can have a leaver's name, address and given name, so only a stable id or an operator can tell.
            Some(user) if user.is_unlisted() => Err(format!(
                "the imported entry {} may be a different person from the existing user with that name, who had \
                 left the list, and no stable id matches them. If it is a different person, remove the existing \
                 user with `dta user remove`. Otherwise run `dta user enable`, which declares that it is the same \
                 person, and brings that person's devices and `sub` back. Then import again. Until you know, \
                 --keep-going imports the other entries",
                user.name
            )),
            Some(user) if may_be_another(user, person) => Err(format!(
                "the imported entry {0} may be a different person from the existing user with that name, because \
                 the entry changes {1}. If it is a different person, remove the existing user with `dta user \
                 remove`. Otherwise make these changes with `dta user set`",
                user.name,
                user.changes_to(&person.applied_to(user.clone())).join(", ")
            )),
            found => Ok(found),
        }
    };

    Ok(people.iter().map(find).collect())
}

/// Whether the name may have passed to somebody else. People change their address or their name, but rarely both their
/// address and their given name, and not while they are disabled.
fn may_be_another(user: &User, person: &UserUpdate) -> bool {
    let new = person.applied_to(user.clone());
    let has_moved = new
        .email
        .as_ref()
        .is_some_and(|address| !user.has_address(address));

    let first_name = |user: &User| {
        user.given_name
            .clone()
            .or(user.display_name())
            .map(|name| fold_name(name.split(' ').next().unwrap_or_default()))
    };
    let is_called_otherwise = first_name(user)
        .zip(first_name(&new))
        .is_some_and(|(old, new)| old != new);

    match user.is_disabled() {
        true => has_moved || is_called_otherwise,
        false => has_moved && is_called_otherwise,
    }
}

/// Who has each address first.
struct EmailOwners(HashMap<String, String>);

impl EmailOwners {
    fn from_users<'u>(users: impl Iterator<Item = &'u User>) -> Self {
        let entry = |user: &User| Some((normalise_email(user.email.as_ref()?), user.name.clone()));
        Self(users.filter_map(entry).collect())
    }

    /// Records this user's address, and returns a warning if another user has it.
    fn insert(&mut self, user: &User) -> Option<String> {
        let other = self
            .0
            .insert(normalise_email(user.email.as_ref()?), user.name.clone())?;
        Some(shared_address_warning(&user.name, &other))
    }
}

pub fn shared_address_warning(name: &str, other: &str) -> String {
    format!(
        "{name} has the same email address as {other}; applications that identify users by address treat them as one person"
    )
}
