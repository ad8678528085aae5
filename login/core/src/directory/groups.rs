//! Groups of users. A group is only a name that some users have, so a typo in that name creates another group.

use std::collections::{BTreeMap, BTreeSet};

use crate::ids::UserId;
use crate::names::{LONGEST_TEXT, composed, folded, is_among, shortened, visible};
use crate::records::{Person, User};
use crate::settings::NamedGroup;
use crate::{Error, Login, Result};

/// How many groups one warning suggests.
const MOST_SUGGESTED: usize = 3;

impl Login<'_> {
    /// Each group that somebody has, with the number of its members.
    pub fn groups(&self) -> Result<BTreeMap<String, u32>> {
        let mut sizes = BTreeMap::new();
        for (groups, users) in self.store.count_by_groups()? {
            for group in groups {
                *sizes.entry(composed(&group).into_owned()).or_default() += users;
            }
        }
        Ok(sizes)
    }

    /// Up to `limit` members after the first `skip`, sorted by name.
    pub fn members(&self, group: &str, skip: u32, most: u32) -> Result<Vec<User>> {
        self.store.users_in(group, skip, most)
    }

    /// Updates the user, who keeps their name, and then adds and removes single groups. The other groups stay.
    pub fn regroup(
        &self,
        user: UserId,
        person: &Person,
        join: &[String],
        leave: &[String],
    ) -> Result<User> {
        self.as_user(user, |_| {
            let before = self.store.user(user)?;
            let user = person.applied_to(before.clone());

            let mut groups = user.groups.clone();
            for group in leave.iter().filter(|group| !user.is_in(group)) {
                // Whoever mistypes this believes that they have taken a right away.
                if let Some(advice) = did_you_mean(group, &groups) {
                    return Err(Error::Mistake(format!(
                        "{} is not in the group {:?}; {advice}",
                        user.name,
                        shortened(group)
                    )));
                }
            }

            groups.retain(|group| !is_among(leave, group));
            for group in join {
                if !is_among(&groups, group) {
                    groups.push(group.clone());
                }
            }

            let person = Person {
                groups: Some(groups),
                ..person.clone()
            };
            person.check().map_err(Error::Mistake)?;
            self.replace(Some(&before), user, &person)
        })
    }

    /// A warning for each of these groups that no user has. It names the groups that may have been meant.
    pub fn doubts_about(&self, groups: &[String]) -> Result<Vec<String>> {
        let mut empty = Vec::new();
        for group in groups {
            if self.store.users_in(group, 0, 1)?.is_empty() {
                empty.push(group);
            }
        }
        if empty.is_empty() {
            return Ok(Vec::new());
        }

        let mut known = Vec::from_iter(self.groups()?.into_keys());
        known.extend(
            self.settings
                .named_groups()
                .map(|named| named.group.clone()),
        );
        known.sort();
        known.dedup();

        let doubt = |group: &String| nobody_has(group, did_you_mean(group, &known));
        Ok(empty.into_iter().map(doubt).collect())
    }

    /// A warning for each group, resource and scope that does not exist, and that the settings name. With an `app`, only
    /// that application's settings count, and a service's group is doubted if it is nearly the name of another group.
    pub fn doubts_about_settings(&self, app: Option<&str>) -> Result<Vec<String>> {
        let is_meant = |id: Option<&str>| app.is_none() || id == app;
        let place = |id: Option<&str>, key| match id {
            Some(id) => format!("application {id:?}, `{key}`"),
            None => format!("`help_desk.{key}`"),
        };

        let mut doubts = BTreeSet::new();
        let is_about_one = app.is_some();
        let mut named = Vec::from_iter(self.settings.named_groups());
        let declared = named.iter().filter(|named| named.declares);
        let declared = Vec::from_iter(declared.map(|named| named.group.clone()));
        named.retain(|named| is_meant(named.app));

        let of_users = match named.is_empty() {
            true => Vec::new(),
            false => Vec::from_iter(self.groups()?.into_keys()),
        };
        named.retain(|named| {
            of_users
                .binary_search(&composed(named.group).into_owned())
                .is_err()
        });

        // The case of a protected group does not count.
        named.retain(|named| {
            named.key != "protected_groups"
                || !of_users
                    .iter()
                    .any(|own| folded(own) == folded(named.group))
        });

        for NamedGroup {
            app, key, group, ..
        } in named
        {
            let advice = did_you_mean(group, &of_users).or_else(|| did_you_mean(group, &declared));
            // A group may be for services alone.
            let may_be_a_slip = key == "service_groups" && is_about_one && advice.is_some();
            if !is_among(&declared, group) || may_be_a_slip {
                doubts.insert(format!(
                    "{}: {}",
                    place(app, key),
                    nobody_has(group, advice)
                ));
            }
        }

        let apps = &self.settings.apps;
        for app in apps.iter().filter(|app| is_meant(Some(&app.id))) {
            for (key, doubt) in app.doubts_about_apis(apps) {
                doubts.insert(format!("{}: {doubt}", place(Some(&app.id), key)));
            }
        }

        Ok(Vec::from_iter(doubts))
    }
}

fn nobody_has(group: &str, advice: Option<String>) -> String {
    let advice = String::from_iter(advice.map(|advice| format!("; {advice}")));
    // A typo may be anywhere in a distinguished name, so the warning has all of it.
    let group = String::from_iter(visible(group).chars().take(LONGEST_TEXT));
    format!("no user has the group {group:?} so far{advice}")
}

fn did_you_mean(typed: &str, known: &[String]) -> Option<String> {
    let own = gist(typed);
    let is_near = |other: &&String| {
        let other = gist(other);
        // `team1` and `team2` are two groups, and so are `hr` and `pr`.
        let digits = |text: &str| String::from_iter(text.chars().filter(char::is_ascii_digit));
        let may_be_a_slip = own.chars().count() >= 5 && digits(&own) == digits(&other);
        own == other || (may_be_a_slip && strsim::osa_distance(&own, &other) == 1)
    };

    let near = known.iter().filter(|other| *other != typed).filter(is_near);
    let near = Vec::from_iter(near.take(MOST_SUGGESTED).map(|one| format!("{one:?}")));
    (!near.is_empty()).then(|| format!("did you mean {}?", near.join(" or ")))
}

/// A group's name without case, separators, and the path or the domain that some directories put before it.
fn gist(group: &str) -> String {
    let last = group.rsplit(['/', '\\']).find(|part| !part.is_empty());
    folded(last.unwrap_or(group)).replace([' ', '-', '_', '.'], "")
}
