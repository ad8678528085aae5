//! What an import has to change: who in its list is which user.
//!
//! A person is the user with their stable id, or else the one with their name. Where that could hand an account to
//! somebody else, the list is refused.

use std::collections::{HashMap, HashSet};

use serde::{Deserialize, Serialize};

use crate::names::{folded, folded_as_before, mailbox};
use crate::records::{Person, Step, User};
use crate::{Error, Login, Result};

/// The names of the users that an import changed.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Changes {
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub disabled: Vec<String>,
    /// An earlier import had disabled them.
    pub enabled: Vec<String>,
    /// Listed, but disabled by an operator, whom an import does not overrule.
    pub still_disabled: Vec<String>,
    pub warnings: Vec<String>,
    /// Only in a dry run: each change in words.
    pub details: Vec<String>,
}

impl Login<'_> {
    /// Compares the list with the users, and writes nothing.
    pub(crate) fn plan(
        &self,
        people: &[Person],
        force: bool,
        explains: bool,
    ) -> Result<(Changes, Vec<Step>)> {
        let mut users = Vec::<User>::new();
        while let page = self
            .store
            .users_after(users.last().map_or("", |last| &last.folded))?
            && !page.is_empty()
        {
            users.extend(page);
        }
        let keys = Keys::of(&users);
        let known = recognise(people, &users, &keys, force).map_err(Error::Mistake)?;
        let listed: HashSet<_> = known.iter().flatten().map(|user| user.id).collect();
        let (stay, gone): (Vec<_>, Vec<_>) = users
            .iter()
            .filter(|user| !user.is_disabled())
            .partition(|user| listed.contains(&user.id));
        if !force && gone.len() > stay.len() {
            return Err(Error::Mistake(format!(
                "this list would disable {} of {} users; if you intend that, pass --force",
                gone.len(),
                gone.len() + stay.len()
            )));
        }

        let (mut changes, mut steps) = (Changes::default(), Vec::new());
        for user in gone {
            steps.push(Step::Disable(user.id));
            changes.disabled.push(user.name.clone());
        }
        // Names must be free before anybody takes them, also where two people swap theirs.
        let takers: HashMap<_, _> = people
            .iter()
            .zip(&known)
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

        let mut addresses = Addresses::of(users.iter().filter(|user| !listed.contains(&user.id)));
        let uninvited: HashSet<_> = if explains {
            self.store.newcomers(self.now)?.into_iter().collect()
        } else {
            HashSet::new()
        };
        for (person, old) in people.iter().zip(known) {
            let mut new = person.applied_to(
                old.cloned()
                    .map_or_else(|| self.newcomer(&person.name), Ok)?,
            );
            let mut what = Vec::new();
            match old {
                None => {
                    steps.push(Step::Add(person.clone()));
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
                    if new != *old {
                        steps.push(Step::Update(
                            old.id,
                            Person {
                                name: new.name.clone(),
                                ..person.clone()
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
                    what.extend(uninvited.contains(&old.id).then(|| "invite".to_owned()));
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

/// For each person, the user that they are.
fn recognise<'u>(
    people: &[Person],
    users: &'u [User],
    keys: &Keys<'_>,
    force: bool,
) -> Result<Vec<Option<&'u User>>, String> {
    let id_of = |person: &Person| person.stable_id.clone().filter(|id| !id.is_empty());
    let (mut names, mut ids) = (HashSet::new(), HashSet::new());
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
    let (mut by_id, mut by_name) = (HashMap::new(), HashMap::new());
    for user in users {
        match user.stable_id.as_deref().filter(|id| ids.contains(*id)) {
            Some(id) => {
                if let Some(other) = by_id.insert(id, user) {
                    return Err(format!(
                        "{} and {} have the same id; clear one with `dta user set NAME --id ''`",
                        other.name, user.name
                    ));
                }
            }
            None => drop(by_name.insert(user.folded.as_str(), user)),
        }
    }
    let find = |person: &Person| {
        let id = id_of(person);
        if let Some(user) = id.as_deref().and_then(|id| by_id.get(id)) {
            return Ok(Some(*user));
        }
        // A list without a column of names has named people by their addresses.
        let address = person
            .email
            .as_ref()
            .filter(|address| !names.contains(&keys.key(address)));
        let found = by_name.remove(keys.key(&person.name).as_str()).or_else(|| {
            let user = by_name.remove(keys.key(address?).as_str())?;
            (user.has_address(address?) && !user.is_disabled()).then_some(user)
        });
        match found.filter(|user| id.is_none() || user.stable_id.is_none()) {
            Some(user) if user.folded != keys.key(&person.name) && !force => Err(format!(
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
    people.iter().map(find).collect()
}

/// Whether the name may have passed to somebody else. People change their address or their name, but rarely both their
/// address and their given name, and not while they are away.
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

    /// A warning, if another has this user's.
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
