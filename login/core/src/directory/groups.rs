//! Groups of users. A group is only a name that some users have, so a typo in that name creates another group.

use std::collections::{BTreeMap, BTreeSet};

use super::roster::is_distinguished;
use crate::ids::UserId;
use crate::name_normalisation::{
    MAX_TEXT_LEN, contains_group, fold_name, normalise_group, shorten, strip_invisible,
};
use crate::records::{User, UserUpdate};
use crate::settings::UserGroupReference;
use crate::{Error, LoginContext, Result};

/// How many groups one warning suggests.
const MAX_SUGGESTIONS: usize = 3;

impl LoginContext<'_> {
    /// Each group that somebody has, with the number of its members.
    pub fn groups(&self) -> Result<BTreeMap<String, u32>> {
        self.store.group_sizes()
    }

    /// Up to `limit` of the members who match the search for `text`, after the first `skip`, sorted by name.
    pub fn group_members(
        &self,
        group: &str,
        text: &str,
        skip: u32,
        limit: u32,
    ) -> Result<Vec<User>> {
        self.store
            .users_in_group(group, strip_invisible(text).trim(), skip, limit)
    }

    /// Updates the user, who keeps their name, and then adds and removes single groups. The other groups stay.
    pub fn update_user_and_groups(
        &self,
        user: UserId,
        person: &UserUpdate,
        join: &[String],
        leave: &[String],
    ) -> Result<User> {
        self.with_user_lock(user, |_| {
            let before = self.store.user(user)?;
            let user = person.applied_to(before.clone());

            let mut groups = user.groups.clone();
            for group in leave.iter().filter(|group| !user.is_in(group)) {
                // Whoever mistypes this believes that they have taken a right away.
                if let Some(advice) = did_you_mean(group, &groups) {
                    return Err(Error::Mistake(format!(
                        "{} is not in the group {:?}; {advice}",
                        user.name,
                        shorten(group)
                    )));
                }
            }

            groups.retain(|group| !contains_group(leave, group));
            for group in join {
                if !contains_group(&groups, group) {
                    groups.push(group.clone());
                }
            }

            let person = UserUpdate {
                groups: Some(groups),
                ..person.clone()
            };
            person.check().map_err(Error::Mistake)?;
            self.replace_user(Some(&before), user, &person)
        })
    }

    /// Refuses a new group whose name reads as a list. A group that exists may have any name.
    pub(crate) fn ensure_no_joined_groups<'g>(
        &self,
        groups: impl IntoIterator<Item = &'g String>,
    ) -> Result<()> {
        for group in groups {
            if reads_as_a_list(group) && self.is_new_group(group)? {
                return Err(Error::Mistake(format!(
                    "{:?} looks like several groups, and no group has that name; enter each group by itself",
                    shorten(group)
                )));
            }
        }
        Ok(())
    }

    /// Whether no user has this group, and the settings do not name it.
    fn is_new_group(&self, group: &str) -> Result<bool> {
        let mut named = self.settings.named_groups();
        Ok(
            !named.any(|named| normalise_group(named.group) == normalise_group(group))
                && !self.groups()?.contains_key(&*normalise_group(group)),
        )
    }

    /// A warning for each of these groups that no user has, worded to be shown after its first member has joined. It
    /// names the groups that may have been meant.
    pub fn group_warnings(&self, groups: &[String]) -> Result<Vec<String>> {
        let sizes = self.groups()?;
        let is_empty = |group: &&String| !sizes.contains_key(&*normalise_group(group));
        let empty = Vec::from_iter(groups.iter().filter(is_empty));
        if empty.is_empty() {
            return Ok(Vec::new());
        }

        let mut known = Vec::from_iter(sizes.into_keys());
        known.extend(
            self.settings
                .named_groups()
                .map(|named| named.group.clone()),
        );
        known.sort();
        known.dedup();

        let warning = |group: &String| {
            let as_a_list =
                reads_as_a_list(group).then(|| "it is one group, and not a list".to_owned());
            let new = format!("{:?} is a new group", whole_name(group));
            with_advice(new, did_you_mean(group, &known).or(as_a_list))
        };
        Ok(empty.into_iter().map(warning).collect())
    }

    /// A warning for each group, resource and scope that does not exist, and that the settings name. With an `app`, only
    /// that application's settings count, and a service's group is doubted if it is nearly the name of another group.
    pub fn settings_warnings(&self, app: Option<&str>) -> Result<Vec<String>> {
        let is_meant = |id: Option<&str>| app.is_none() || id == app;
        let place = |id: Option<&str>, key| match id {
            Some(id) => format!("application {id:?}, `{key}`"),
            None => format!("`help_desk.{key}`"),
        };

        let mut warnings = BTreeSet::new();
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
                .binary_search(&normalise_group(named.group).into_owned())
                .is_err()
        });

        // The case of a protected group does not count.
        named.retain(|named| {
            named.key != "protected_groups"
                || !of_users
                    .iter()
                    .any(|own| fold_name(own) == fold_name(named.group))
        });

        for UserGroupReference {
            app, key, group, ..
        } in named
        {
            let advice = did_you_mean(group, &of_users).or_else(|| did_you_mean(group, &declared));
            // A group may be for services alone.
            let may_be_a_typo = key == "service_groups" && is_about_one && advice.is_some();
            if !contains_group(&declared, group) || may_be_a_typo {
                warnings.insert(format!(
                    "{}: {}",
                    place(app, key),
                    empty_group_warning(group, advice)
                ));
            }
        }

        let apps = &self.settings.apps;
        for app in apps.iter().filter(|app| is_meant(Some(&app.id))) {
            for (key, warning) in app.api_warnings(apps) {
                warnings.insert(format!("{}: {warning}", place(Some(&app.id), key)));
            }
        }

        Ok(Vec::from_iter(warnings))
    }
}

fn empty_group_warning(group: &str, advice: Option<String>) -> String {
    with_advice(
        format!("no user is in the group {:?} yet", whole_name(group)),
        advice,
    )
}

fn with_advice(warning: String, advice: Option<String>) -> String {
    warning + &String::from_iter(advice.map(|advice| format!("; {advice}")))
}

/// A typo may be anywhere in a distinguished name, so a warning has all of it.
fn whole_name(group: &str) -> String {
    String::from_iter(strip_invisible(group).chars().take(MAX_TEXT_LEN))
}

/// The commas of a distinguished name belong to it.
fn reads_as_a_list(group: &str) -> bool {
    group.contains([',', ';']) && !is_distinguished(group)
}

fn did_you_mean(typed: &str, known: &[String]) -> Option<String> {
    let own = simplified_name(typed);
    let is_near = |other: &&String| {
        let other = simplified_name(other);
        // `team1` and `team2` are two groups, and so are `hr` and `pr`.
        let digits = |text: &str| String::from_iter(text.chars().filter(char::is_ascii_digit));
        let may_be_a_typo = own.chars().count() >= 5 && digits(&own) == digits(&other);
        own == other || (may_be_a_typo && strsim::osa_distance(&own, &other) == 1)
    };

    let near = known.iter().filter(|other| *other != typed).filter(is_near);
    let near = Vec::from_iter(near.take(MAX_SUGGESTIONS).map(|one| format!("{one:?}")));
    (!near.is_empty()).then(|| format!("did you mean {}?", near.join(" or ")))
}

/// A group's name without case, separators, and the path or the domain that some directories put before it.
fn simplified_name(group: &str) -> String {
    let last = group.rsplit(['/', '\\']).find(|part| !part.is_empty());
    fold_name(last.unwrap_or(group)).replace([' ', '-', '_', '.'], "")
}
