//! What an administrator may request at the console, beyond all that the help desk may.
//!
//! No administrator can end their own access: not by their account, their group, their device, or the console's
//! application. A request holds the locks of its sender and of the user whom it concerns, so two administrators cannot
//! remove each other at once either. One of them always remains.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::help_desk::{Badge, INVITATION_LIFE, Newcomer};
use crate::access::Inviter;
use crate::crew::digest;
use crate::ids::UserId;
use crate::records::{Person, User};
use crate::registry::{AppChange, AppCommand, KnownApps};
use crate::settings::App;
use crate::{Error, Event, Login, Result, Secret};

/// Only the verifier sets these keys of an application.
const NOT_TERMS: [&str; 3] = ["id", "public", "secret_sha256"];
const STALE: &str = "somebody has changed it since this form was opened; open it again";
/// The limit for one request. Each reminder is a commit, and the console waits for them all.
const MOST_REMINDERS: u32 = 1_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum UserOrder {
    /// Gives the user this name, full name and address.
    Describe(Newcomer),
    Join(String),
    Leave(String),
    Remove,
}

/// Keys of an `[[app]]` table, with their new values. The other keys stay as they are.
pub type Terms = Map<String, Value>;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum AppOrder {
    Add {
        public: bool,
        terms: Terms,
    },
    /// `seen` is the [`App::version`] that the form showed. So a stale form brings back nothing.
    Change {
        seen: String,
        terms: Terms,
    },
    NewSecret,
    Remove,
}

/// The result of an administrator's request about an application.
pub struct Ordered {
    pub command: AppCommand,
    /// The new client secret, if the request has generated one.
    pub secret: Option<Secret>,
}

/// The result of a request to remind those who have not enrolled.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reminded {
    /// The invitations that are now in the outbox.
    pub mailed: u32,
    /// The users whose address from the console invites nobody until somebody confirms it.
    pub unconfirmed: u32,
    /// The users who are left for a further request.
    pub left: u32,
}

impl App {
    /// The application as the console may see it.
    pub fn without_secret(&self) -> Self {
        Self {
            secret_sha256: None,
            ..self.clone()
        }
    }

    /// A digest of every setting but the secret.
    pub fn version(&self) -> String {
        digest(&self.without_secret())
    }

    /// A digest that covers the secret too. So of two requests for a new secret, only the first counts.
    pub fn version_with_secret(&self) -> String {
        digest(self)
    }

    fn with(&self, terms: &Terms) -> Result<Self> {
        let mut table = json!(self);
        for (key, value) in terms {
            if NOT_TERMS.contains(&key.as_str()) {
                return Err(Error::Mistake(format!("`{key}` cannot be changed")));
            }
            table[key] = value.clone();
        }
        Self::deserialize(table).map_err(|error| Error::Mistake(error.to_string()))
    }
}

impl Login<'_> {
    /// Refuses everybody but an administrator.
    pub fn expect_administrator(&self, badge: Badge<'_>) -> Result<()> {
        self.as_member(badge, None, |member| member.expect_to_administer())
    }

    /// Refuses everybody but an administrator who has just typed the PIN.
    pub(crate) fn expect_fresh_administrator(&self, badge: Badge<'_>) -> Result<()> {
        self.as_member(badge, None, |member| {
            member
                .expect_to_administer()
                .and_then(|()| member.expect_to_grant())
        })
    }

    /// Returns the user as they are then, or as they were before their removal. `seen` is the
    /// [version](crate::addresses::Provenance::version) of the user that the administrator was shown.
    pub fn administer(
        &self,
        badge: Badge<'_>,
        user: UserId,
        order: &UserOrder,
        seen: Option<&str>,
    ) -> Result<User> {
        if let UserOrder::Describe(new) = order {
            // This reads every user, so it holds no lock.
            self.expect_administrator(badge)?;
            let before = self.store.user(user)?;
            new.changes_to(&before).check().map_err(Error::Mistake)?;
            self.refuse_look_alikes(new, Some(&before))?;
        }

        self.atomically(|| {
            if let UserOrder::Describe(new) = order {
                self.lock_for_name(&new.name)?;
            }
            self.as_member(badge, Some(user), |member| {
                member.expect_to_administer()?;
                // Each of these can give somebody more. Leaving a group may uncover a later claim rule, or lift what an
                // application denies that group. A removal frees the name.
                member.expect_to_grant()?;
                seen.map_or(Ok(()), |seen| self.expect_as_seen(user, seen))?;

                let before = self.store.user(user)?;
                let same = Person::named(&before.name);
                match order {
                    UserOrder::Describe(new) => {
                        let after = self.update(user, &new.changes_to(&before))?;
                        if after.email != before.email {
                            self.give_address(member, &after)?;
                        }
                        Ok(after)
                    }
                    UserOrder::Join(group) => {
                        let groups = std::slice::from_ref(group);
                        if seen.is_none() && badge.desk.promotion(&before, groups).is_some() {
                            self.expect_nothing_through_help_desk(&before)?;
                        }
                        self.regroup(user, &same, groups, &[])
                    }
                    UserOrder::Leave(group) => {
                        let after = self.regroup(user, &same, &[], std::slice::from_ref(group))?;
                        member.expect_to_stay(self).map(|()| after)
                    }
                    UserOrder::Remove => {
                        member.expect_another(&before)?;
                        self.remove(user).map(|()| before)
                    }
                }
            })
        })
    }

    /// Emails a new invitation to the enabled users who have never had a device. Whoever has an open invitation gets
    /// none, so a second request emails nobody twice.
    pub fn remind_newcomers(&self, badge: Badge<'_>) -> Result<Reminded> {
        self.expect_fresh_administrator(badge)?;
        if !self.settings.sends_mail {
            let why = "the login sends no mail; ask its operator to set a mail command";
            return Err(Error::Mistake(why.to_owned()));
        }

        let mut reminded = Reminded::default();
        for user in self.store.newcomers_to_remind(self.now)? {
            if reminded.mailed == MOST_REMINDERS {
                reminded.left += 1;
                continue;
            }
            self.as_member(badge, Some(user), |member| {
                member.expect_to_administer()?;
                if self.has_unconfirmed_address(user)? {
                    reminded.unconfirmed += 1;
                } else if self.remind(&Inviter::Member(member), user, INVITATION_LIFE)? {
                    reminded.mailed += 1;
                }
                Ok(())
            })?;
        }

        Ok(reminded)
    }

    fn has_unconfirmed_address(&self, user: UserId) -> Result<bool> {
        let Some(user) = self.store.find_user(user)? else {
            return Ok(false);
        };
        match self.store.given_address(&user)? {
            Some(given) => Ok(!self.address_invites(&given, &user)?),
            None => Ok(false),
        }
    }

    fn expect_nothing_through_help_desk(&self, user: &User) -> Result<()> {
        match self.provenance(user)?.through_help_desk.first() {
            None => Ok(()),
            Some(doubt) => Err(Error::Mistake(format!(
                "{doubt}, and you have not been shown that; give the order again, in a console of the verifier's release"
            ))),
        }
    }

    /// Carries out an administrator's request about the application `id`. The check of the token, the check of the
    /// version, the change and its event are one transaction. `known` learns of the change by the next
    /// [`Self::sync_apps`].
    ///
    /// `seen` is the [`App::version_with_secret`] that the administrator was shown.
    pub fn order_app(
        &self,
        known: &KnownApps,
        badge: Badge<'_>,
        id: &str,
        order: &AppOrder,
        seen: Option<&str>,
    ) -> Result<Ordered> {
        self.atomically(|| {
            let mut latest = known.clone();
            self.lock_apps()?;
            self.sync_apps(&mut latest, AppChange::None)?;

            self.as_member(badge, None, |member| {
                member.expect_to_administer()?;
                let old = latest.apps().into_iter().find(|app| app.id == id);
                if old
                    .iter()
                    .zip(seen)
                    .any(|(old, seen)| old.version_with_secret() != seen)
                {
                    return Err(Error::Mistake(format!("application {id:?}: {STALE}")));
                }

                let ordered = self.decide_app_order(badge, id, old, order)?;
                member.expect_to_grant()?;
                self.sync_apps(
                    &mut latest,
                    AppChange::Order(&ordered.command, member.user().id),
                )?;
                Ok(ordered)
            })
        })
    }

    fn decide_app_order(
        &self,
        badge: Badge<'_>,
        id: &str,
        old: Option<App>,
        order: &AppOrder,
    ) -> Result<Ordered> {
        let mistake = |what: &str| Error::Mistake(format!("application {id:?}: {what}"));
        if id == badge.desk.application {
            return Err(mistake(
                "it stands for this console, so only an operator can change it",
            ));
        }

        let secret = Secret::long();
        let secret_sha256 = Some(base::sha256(secret.0.as_bytes()));
        let new = match (order, &old) {
            (AppOrder::Add { .. }, Some(_)) => {
                return Err(mistake("this id is already in use"));
            }
            (AppOrder::Add { public, terms }, None) => Some(App {
                id: id.to_owned(),
                public: *public,
                secret_sha256: secret_sha256.filter(|_| !public),
                ..App::default().with(terms)?
            }),
            (_, None) => return Err(mistake("there is none with this id")),
            (AppOrder::Change { seen, .. }, Some(old)) if *seen != old.version() => {
                return Err(mistake(STALE));
            }
            (AppOrder::Change { terms, .. }, Some(old)) => Some(old.with(terms)?),
            (AppOrder::NewSecret, Some(old)) if old.public => {
                return Err(mistake("it is public, and has no secret"));
            }
            (AppOrder::NewSecret, Some(old)) => Some(App {
                secret_sha256,
                ..old.clone()
            }),
            (AppOrder::Remove, Some(_)) => None,
        };

        App::check_all(new.as_slice()).map_err(Error::Mistake)?;
        let algorithms = self.settings.id_tokens.algorithms();
        if new.iter().any(|new| !algorithms.contains(&new.algorithm)) {
            return Err(mistake("`id_token_keys` has no key for its algorithm"));
        }

        let has_it = new.iter().any(|new| new.secret_sha256 == secret_sha256);
        Ok(Ordered {
            secret: has_it.then_some(secret),
            command: AppCommand {
                id: id.to_owned(),
                old,
                new,
                in_file: false,
            },
        })
    }

    /// The last `limit` events that say why this application's calls have failed, oldest first.
    pub fn failed_calls(&self, app: &App, most: u32) -> Result<Vec<Event>> {
        self.store.complaints(&app.id, most)
    }
}
