//! Plans an import: matches the people in its list to users, and works out what has to change.
//!
//! A person is the user with their stable id, or else the one with their name. Where that could hand an account to
//! somebody else, the list is refused, or with `--keep-going` that person is skipped.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};

use base::words::counted;
use serde::{Deserialize, Serialize};

use super::spellings;
use crate::ids::UserId;
use crate::names::{folded, folded_as_before, mailbox};
use crate::records::{GivenAddress, Person, Step, User};
use crate::{Error, Login, Result};

/// What an import is given.
#[derive(Clone, Copy, Default)]
pub struct List<'a> {
    pub people: &'a [Person],
    /// Whether to take a list that looks truncated, or that shuts the last administrator out.
    pub force: bool,
    /// With `--keep-going`: the names, addresses and ids of the entries that could not be read. Their users stay as they
    /// are, and so does the user of a person whom the import cannot place.
    pub spared: Option<&'a [Person]>,
}

/// The names of the users that an import changed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Changes {
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub disabled: Vec<String>,
    /// The users who are enabled again, after an earlier import had disabled them.
    pub enabled: Vec<String>,
    /// Listed, but disabled by an operator, whom an import does not overrule.
    pub still_disabled: Vec<String>,
    pub warnings: Vec<String>,
    /// Why each skipped entry was skipped.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub skipped: Vec<String>,
    /// Only in a dry run: each change in words.
    pub details: Vec<String>,
}

impl Login<'_> {
    /// Compares the list with the users, and writes nothing.
    pub(crate) fn plan(&self, list: List<'_>, explains: bool) -> Result<(Changes, Vec<Step>)> {
        let mut users = Vec::<User>::new();
        while let page = self
            .store
            .users_after(users.last().map_or("", |last| &last.folded))?
            && !page.is_empty()
        {
            users.extend(page);
        }

        let keys = Keys::of(&users);
        let (people, mut warnings) = spellings::unified(list.people, &users, self.settings);
        let list = List {
            people: &people,
            ..list
        };

        let (placed, danger) = self.place_with_an_administrator(list, &users, &keys)?;
        let Placed {
            known,
            held,
            skipped,
        } = placed;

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
                counted(gone.len() + stay.len(), "user")
            )));
        }

        // After a real import, the command asks whether an administrator is left.
        warnings.extend(danger.filter(|_| explains));
        let mut steps = Vec::new();
        let mut changes = Changes {
            skipped,
            warnings,
            ..Changes::default()
        };

        for user in gone {
            steps.push(Step::Disable(user.id));
            changes.disabled.push(user.name.clone());
        }

        // The help desk must not enable a leaver whom it had disabled before they left.
        let mut left = self.store.all_disabled_by_help_desk()?;
        left.retain(|user| !listed.contains(user));
        steps.extend(left.into_iter().map(Step::Disable));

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
                    "{} is now somebody with another id; the earlier user is {aside}",
                    user.name
                ));
            }
            steps.push(Step::Update(user.id, Person::named(&aside)));
        }

        let is_untouched = |user: &&User| !listed.contains(&user.id) || held.contains(&user.id);
        let mut addresses = Addresses::of(users.iter().filter(is_untouched));

        let given_addresses = self.store.given_addresses(None)?;
        let uninvited: HashSet<_> = if explains || !given_addresses.is_empty() {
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
                given.filter(|given| given.is_of(old) && listed.email.as_ref().is_none_or(repeats))
            });
            let mut person = Cow::Borrowed(listed);
            if given.is_some() {
                person.to_mut().email = None;
            }

            let mut new = person.applied_to(
                old.cloned()
                    .map_or_else(|| self.newcomer(&person.name), Ok)?,
            );

            let mut what = Vec::new();
            match old {
                None => {
                    steps.push(Step::Add(listed.clone()));
                    changes.added.push(new.name.clone());
                    what.push("add and invite".to_owned());
                }
                Some(old) => {
                    if keys.key(&person.name) != old.folded {
                        new.name = self.newcomer(&person.name)?.name;
                    }
                    if new.name != old.name {
                        changes
                            .warnings
                            .push(format!("{} is now called {}", old.name, new.name));
                    }

                    what = old.changes_to(&new);
                    changes
                        .warnings
                        .extend(self.doubts_about_promoting(old, &new, given)?);
                    if new != *old {
                        steps.push(Step::Update(
                            old.id,
                            Person {
                                name: new.name.clone(),
                                ..person.into_owned()
                            },
                        ));
                    }

                    if old.is_unlisted() {
                        steps.push(Step::Enable(old.id));
                        changes.enabled.push(new.name.clone());
                    } else if old.is_disabled() {
                        changes.still_disabled.push(new.name.clone());
                    } else if new != *old {
                        changes.changed.push(new.name.clone());
                    }

                    if uninvited.contains(&old.id) {
                        match given {
                            Some(given) if !self.address_invites(given, &new)? => {
                                changes.warnings.push(given.advice(&new))
                            }
                            _ => what.push("invite".to_owned()),
                        }
                    }
                }
            }

            changes.warnings.extend(addresses.take(&new));
            if explains && !what.is_empty() {
                changes
                    .details
                    .push(format!("{}: {}", new.name, what.join(", ")));
            }
        }

        Ok((changes, steps))
    }

    /// If `new` has a protected group that `old` lacks: a warning for all that came to the user through the help desk.
    fn doubts_about_promoting(
        &self,
        old: &User,
        new: &User,
        address: Option<&GivenAddress>,
    ) -> Result<Vec<String>> {
        let desk = self.settings.help_desk.as_ref();
        let Some(group) = desk.and_then(|desk| desk.promotion(old, &new.groups)) else {
            return Ok(Vec::new());
        };

        let mut doubts = self.devices_through_help_desk(old.id)?;
        if let Some(given) = address {
            doubts.extend(self.address_through_help_desk(given)?);
        }

        let warning = |doubt| format!("{} joins the group {group}, and {doubt}", new.name);
        Ok(doubts.into_iter().map(warning).collect())
    }

    /// A list that would leave the console without an administrator is refused, or with `--force` only warned of. With
    /// `--keep-going`, the administrators who are still listed stay as they are instead. If none is listed, all of them
    /// stay.
    fn place_with_an_administrator<'a>(
        &self,
        list: List<'a>,
        users: &'a [User],
        keys: &Keys<'_>,
    ) -> Result<(Placed<'a>, Option<String>)> {
        let placed = place(list, &[], users, keys).map_err(Error::Mistake)?;

        let administrators = self.administrators()?;
        let ids: HashSet<_> = administrators.iter().map(|user| user.id).collect();
        let listed = placed.known.iter().filter_map(|&(person, user)| {
            Some((person, user.filter(|user| ids.contains(&user.id))?))
        });
        let stays = |(person, user): (&Person, &User)| {
            self.may_administer(&person.applied_to(user.clone()))
        };

        if ids.is_empty() || !ids.is_disjoint(&placed.held) || listed.clone().any(stays) {
            return Ok((placed, None));
        }

        let mut kept = Vec::from_iter(listed.map(|(_, user)| user));
        if kept.is_empty() {
            kept.extend(&administrators);
        }
        let danger = format!(
            "this list would shut every administrator out of the console, such as {}",
            kept[0].name
        );

        if list.force {
            return Ok((placed, Some(danger)));
        }
        let mistake = format!("{danger}; appoint another one first, or pass --force");
        if list.spared.is_none() {
            return Err(Error::Mistake(mistake));
        }

        let kept = Vec::from_iter(kept.iter().map(|user| Person::named(&user.name)));
        let mut placed = place(list, &kept, users, keys).map_err(Error::Mistake)?;
        placed.skipped.insert(0, mistake);
        Ok((placed, None))
    }
}

/// Finds a name's user as [`Login::find_user`] does.
struct Keys<'u>(HashSet<&'u str>);

impl<'u> Keys<'u> {
    fn of(users: &'u [User]) -> Self {
        Self(users.iter().map(|user| user.folded.as_str()).collect())
    }

    /// The `folded` that the user with this name has, or would get.
    fn key(&self, name: &str) -> String {
        let before = folded_as_before(name);
        match self.0.contains(before.as_str()) {
            true => before,
            false => folded(name),
        }
    }
}

/// Who in a list is which user.
struct Placed<'a> {
    /// The people who are imported, each with their user unless they are new.
    known: Vec<(&'a Person, Option<&'a User>)>,
    /// The users who stay as they are.
    held: HashSet<UserId>,
    skipped: Vec<String>,
}

/// The users whom `kept` names stay as they are, like those whom the list spares.
fn place<'a>(
    list: List<'a>,
    kept: &[Person],
    users: &'a [User],
    keys: &Keys<'_>,
) -> Result<Placed<'a>, String> {
    let mut known = Vec::new();
    let mut skipped = Vec::new();
    let mut spared = Vec::from_iter(list.spared.unwrap_or_default().iter().chain(kept));
    for (person, found) in list.people.iter().zip(recognise(list, users, keys)?) {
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
            "most people in the list cannot be told from others, so it may be misread. The first: {}",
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
            let marks = [
                Some(Mark::Name(user.folded.clone())),
                user.stable_id.clone().map(Mark::Id),
                address.map(mailbox).map(Mark::Address),
            ];
            for mark in marks.into_iter().flatten() {
                holders.entry(mark).or_default().push(user);
            }
        }

        for (at, (person, _)) in known.iter().enumerate() {
            places.extend(Mark::of(person, keys).map(|mark| (mark, at)));
        }
    }

    let mut marks = Vec::new();
    for person in spared {
        let own = Vec::from_iter(Mark::of(person, keys));
        if let Some(address) = person.email.as_deref()
            && !own.iter().any(|mark| holders.contains_key(mark))
        {
            marks.push(Mark::Address(mailbox(address)));
        }
        marks.extend(own);
    }

    // A user who stays keeps their name and id. Whoever would take either is skipped too, and their user stays in turn.
    let mut held = HashSet::new();
    let mut left_out = HashSet::new();
    while let Some(mark) = marks.pop() {
        let mut staying = holders.remove(&mark).unwrap_or_default();
        if let Some(at) = places.remove(&mark).filter(|at| left_out.insert(*at)) {
            let (person, user) = known[at];
            let is_kept = |user: &User| kept.iter().any(|one| one.name == user.name);
            let why = match user.is_some_and(is_kept) {
                true => "is left unchanged, so that the console keeps an administrator",
                false => "has the name or the id of a skipped entry or its user",
            };
            skipped.push(format!("{} {why}", person.name));
            staying.extend(user);
        }

        for user in staying.into_iter().filter(|user| held.insert(user.id)) {
            marks.push(Mark::Name(user.folded.clone()));
            marks.extend(user.stable_id.clone().map(Mark::Id));
        }
    }

    let known = known
        .into_iter()
        .enumerate()
        .filter(|(at, _)| !left_out.contains(at));
    Ok(Placed {
        known: known.map(|(_, pair)| pair).collect(),
        held,
        skipped,
    })
}

/// Something by which an entry may mean a user.
#[derive(PartialEq, Eq, Hash)]
enum Mark {
    Name(String),
    Id(String),
    Address(String),
}

impl Mark {
    fn of(person: &Person, keys: &Keys<'_>) -> impl Iterator<Item = Self> + use<> {
        let name = Self::Name(keys.key(&person.name));
        std::iter::once(name).chain(id_of(person).map(Self::Id))
    }
}

fn id_of(person: &Person) -> Option<String> {
    person.stable_id.clone().filter(|id| !id.is_empty())
}

/// The user that a person is, or why that is in doubt.
type Found<'u> = Result<Option<&'u User>, String>;

/// For each person, the user that they are.
fn recognise<'u>(
    List { people, force, .. }: List<'_>,
    users: &'u [User],
    keys: &Keys<'_>,
) -> Result<Vec<Found<'u>>, String> {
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

    let find = |person: &Person| {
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
                "the list's {} has the address by which the user {} is named. If such users have only got new names, pass \
                 --force. If not, `dta user remove` that user",
                person.name, user.name
            )),
            Some(user) if may_be_another(user, person) => Err(format!(
                "the list's {0} may be another person than the user {0}: it changes {1}. If so, `dta user remove` that user. \
                 If not, make these changes with `dta user set`",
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
fn may_be_another(user: &User, person: &Person) -> bool {
    let new = person.applied_to(user.clone());
    let has_moved = new
        .email
        .as_ref()
        .is_some_and(|address| !user.has_address(address));

    let first_name = |user: &User| {
        user.given_name
            .clone()
            .or(user.display_name())
            .map(|name| folded(name.split(' ').next().unwrap_or_default()))
    };
    let is_called_otherwise = first_name(user)
        .zip(first_name(&new))
        .is_some_and(|(old, new)| old != new);
    // The list may have had an id for the leaver too, on a line that was left out as disabled.
    let has_other_id = user.is_unlisted() && user.stable_id != person.stable_id;

    match user.is_disabled() {
        true => has_moved || is_called_otherwise || has_other_id,
        false => has_moved && is_called_otherwise,
    }
}

/// Who has each address first.
struct Addresses(HashMap<String, String>);

impl Addresses {
    fn of<'u>(users: impl Iterator<Item = &'u User>) -> Self {
        let entry = |user: &User| Some((mailbox(user.email.as_ref()?), user.name.clone()));
        Self(users.filter_map(entry).collect())
    }

    /// Records this user's address, and returns a warning if another user has it.
    fn take(&mut self, user: &User) -> Option<String> {
        let other = self
            .0
            .insert(mailbox(user.email.as_ref()?), user.name.clone())?;
        Some(shared_address(&user.name, &other))
    }
}

pub fn shared_address(name: &str, other: &str) -> String {
    format!(
        "{name} has the same mail address as {other}; applications that go by the address take them for one person"
    )
}
