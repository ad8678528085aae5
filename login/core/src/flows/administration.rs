//! What an administrator may request at the console, beyond all that the help desk may.
//!
//! No administrator can end their own access: not by their account, their group, their device, or the console's
//! application. A request holds the locks of its sender and of the user whom it concerns, so two administrators cannot
//! remove each other at once either. One of them always remains.

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::change_receipts::ChangeReceipt;
use super::help_desk::{INVITATION_LIFETIME, MemberCredentials, UserDetails};
use crate::access::Inviter;
use crate::app_registry::{AppChange, AppRegistryCommand, KnownApps};
use crate::cluster_members::digest;
use crate::ids::UserId;
use crate::name_normalisation::shorten;
use crate::records::{SkippedReminders, User, UserUpdate};
use crate::settings::RegisteredApp;
use crate::{Error, LoginContext, LoginEvent, Result, SecretText};

/// Only the verifier sets these keys of an application.
const READ_ONLY_KEYS: [&str; 3] = ["id", "public", "secret_sha256"];
const STALE_FORM_MESSAGE: &str =
    "somebody has changed it since this form was opened, so nothing was done";
/// The limit for one request. Each reminder is a commit, and the console waits for them all.
const MAX_REMINDERS: u32 = 1_000;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum AdminUserRequest {
    /// Gives the user this name, full name and address.
    Describe(UserDetails),
    Join(String),
    Leave(String),
    Remove,
}

/// Keys of an `[[app]]` table, with their new values. The other keys stay as they are.
pub type AppSettingsPatch = Map<String, Value>;

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum AdminAppRequest {
    Add {
        public: bool,
        terms: AppSettingsPatch,
    },
    /// `seen` is the [`RegisteredApp::version`] that the form showed. So a stale form brings back nothing.
    Change {
        seen: String,
        terms: AppSettingsPatch,
    },
    NewSecret,
    Remove,
}

/// The result of an administrator's request about an application.
pub struct AppRequestOutcome {
    pub command: AppRegistryCommand,
    /// The new client secret, if the request has generated one.
    pub secret: Option<SecretText>,
}

/// The result of a request to remind those who have not enrolled.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReminderOutcome {
    /// The invitations that are now in the outbox.
    pub mailed: u32,
    /// The users whose address from the console invites nobody until somebody confirms it.
    pub unconfirmed: u32,
    /// The users who are left for a further request.
    pub left: u32,
    #[serde(default)]
    pub skipped: SkippedReminders,
}

impl RegisteredApp {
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

    fn with_patch(&self, patch: &AppSettingsPatch) -> Result<Self> {
        let mut table = json!(self);
        for (key, value) in patch {
            if READ_ONLY_KEYS.contains(&key.as_str()) {
                return Err(Error::Mistake(format!("`{key}` cannot be changed")));
            }
            table[key] = value.clone();
        }
        Self::deserialize(table).map_err(|error| Error::Mistake(error.to_string()))
    }
}

impl LoginContext<'_> {
    /// Refuses everybody but an administrator.
    pub fn ensure_admin(&self, credentials: MemberCredentials<'_>) -> Result<()> {
        self.with_member(credentials, None, |member| member.ensure_admin())
    }

    /// Refuses everybody but an administrator who has just typed the PIN.
    pub(crate) fn ensure_admin_with_fresh_pin(
        &self,
        credentials: MemberCredentials<'_>,
    ) -> Result<()> {
        self.with_member(credentials, None, |member| {
            member
                .ensure_admin()
                .and_then(|()| member.ensure_may_grant())
        })
    }

    /// Returns the user as they are then, or as they were before their removal. `seen` is the
    /// [version](crate::provenance::UserProvenance::version) of the user that the administrator was shown.
    pub fn administer_user(
        &self,
        credentials: MemberCredentials<'_>,
        user: UserId,
        request: &AdminUserRequest,
        seen: Option<&str>,
    ) -> Result<User> {
        if let AdminUserRequest::Describe(new) = request {
            // This reads every user, so it holds no lock.
            self.ensure_admin(credentials)?;
            let before = self.store.user(user)?;
            new.changes_to(&before).check().map_err(Error::Mistake)?;
            self.refuse_look_alikes(new, Some(&before))?;
        }

        self.atomically(|| {
            if let AdminUserRequest::Describe(new) = request {
                self.lock_user_name(&new.name)?;
            }
            self.with_member(credentials, Some(user), |member| {
                member.ensure_admin()?;
                // Each of these can give somebody more. Leaving a group may uncover a later claim rule, or lift what an
                // application denies that group. A removal frees the name.
                member.ensure_may_grant()?;

                // The administrator decided by what the page showed. The help desk may have given the user a device
                // since.
                seen.map_or(Ok(()), |seen| self.ensure_user_unchanged(user, seen))?;

                let before = self.store.user(user)?;
                let same = UserUpdate::named(&before.name);
                let after = match request {
                    AdminUserRequest::Describe(new) => {
                        let after = self.update_user(user, &new.changes_to(&before))?;

                        // The administrator may control the new address, so its power to invite must end with their
                        // own.
                        if after.email != before.email {
                            self.attribute_address(member, &after)?;
                        }
                        Ok(after)
                    }
                    AdminUserRequest::Join(group) => {
                        let groups = std::slice::from_ref(group);
                        self.ensure_no_joined_groups(groups)?;

                        // A member of the help desk who controls this user's device or address would gain the protected
                        // group. A console that sends no `seen` has not warned of that.
                        if seen.is_none() && credentials.desk.promotion(&before, groups).is_some() {
                            self.ensure_nothing_through_help_desk(&before)?;
                        }
                        self.update_user_and_groups(user, &same, groups, &[])
                    }
                    AdminUserRequest::Leave(group) => {
                        let after = self.update_user_and_groups(
                            user,
                            &same,
                            &[],
                            std::slice::from_ref(group),
                        )?;

                        // The administrator may have left a group that their own access depends on. The refusal rolls
                        // that back.
                        member.ensure_not_locked_out(self).map(|()| after)
                    }
                    AdminUserRequest::Remove => {
                        member.ensure_not_self(&before)?;
                        self.remove_user(user).map(|()| before)
                    }
                }?;

                self.record_change(member, credentials, &ChangeReceipt::Made)?;
                Ok(after)
            })
        })
    }

    /// Emails a new invitation to the enabled users who have never had a device. Whoever has an open invitation gets
    /// none, so a second request emails nobody twice.
    pub fn remind_newcomers(&self, credentials: MemberCredentials<'_>) -> Result<ReminderOutcome> {
        self.ensure_admin_with_fresh_pin(credentials)?;
        if !self.settings.sends_email {
            let why = "the login service sends no email; ask its operator to set a mail command";
            return Err(Error::Mistake(why.to_owned()));
        }

        let mut outcome = ReminderOutcome {
            skipped: self.store.count_unremindable(self.now)?,
            ..ReminderOutcome::default()
        };
        for user in self.store.newcomers_to_remind(self.now)? {
            if outcome.mailed == MAX_REMINDERS {
                outcome.left += 1;
                continue;
            }

            // The administrator may lose their right while this loop runs.
            self.with_member(credentials, Some(user), |member| {
                member.ensure_admin()?;
                if self.has_unconfirmed_address(user)? {
                    outcome.unconfirmed += 1;
                } else if self.remind(&Inviter::Member(member), user, INVITATION_LIFETIME)? {
                    outcome.mailed += 1;
                }
                Ok(())
            })?;
        }

        Ok(outcome)
    }

    fn has_unconfirmed_address(&self, user: UserId) -> Result<bool> {
        let Some(user) = self.store.find_user(user)? else {
            return Ok(false);
        };
        match self.store.given_address(&user)? {
            Some(given) => Ok(!self.address_may_invite(&given, &user)?),
            None => Ok(false),
        }
    }

    fn ensure_nothing_through_help_desk(&self, user: &User) -> Result<()> {
        match self.provenance(user)?.through_help_desk.first() {
            None => Ok(()),
            Some(warning) => Err(Error::Mistake(format!(
                "{warning}, and you were not shown this warning; repeat the change in a console that runs the same \
                 release as the verifier"
            ))),
        }
    }

    /// Carries out an administrator's request about the application `id`. The check of the token, the check of the
    /// version, the change and its event are one transaction. `known` learns of the change by the next
    /// [`Self::sync_apps`].
    ///
    /// `seen` is the [`RegisteredApp::version_with_secret`] that the administrator was shown.
    pub fn administer_app(
        &self,
        known: &KnownApps,
        credentials: MemberCredentials<'_>,
        id: &str,
        request: &AdminAppRequest,
        seen: Option<&str>,
    ) -> Result<AppRequestOutcome> {
        self.atomically(|| {
            // Another verifier may have changed the applications, so `known` may be out of date.
            let mut latest = known.clone();
            self.lock_apps()?;
            self.sync_apps(&mut latest, AppChange::None)?;

            self.with_member(credentials, None, |member| {
                member.ensure_admin()?;
                let old = latest.apps().into_iter().find(|app| app.id == id);

                // This version covers the secret, so a form that is sent twice cannot replace the secret that its first
                // answer showed.
                if old
                    .iter()
                    .zip(seen)
                    .any(|(old, seen)| old.version_with_secret() != seen)
                {
                    return Err(Error::Mistake(format!(
                        "application {id:?}: {STALE_FORM_MESSAGE}"
                    )));
                }

                let outcome = self.decide_app_request(credentials, id, old, request)?;
                member.ensure_may_grant()?;
                self.sync_apps(
                    &mut latest,
                    AppChange::Console(&outcome.command, member.user().id),
                )?;

                let receipt = match &outcome.secret {
                    Some(secret) => ChangeReceipt::ClientSecret {
                        issuer: self.settings.issuer.clone(),
                        app: id.to_owned(),
                        secret: secret.clone(),
                    },
                    None => ChangeReceipt::Made,
                };
                self.record_change(member, credentials, &receipt)?;
                Ok(outcome)
            })
        })
    }

    fn decide_app_request(
        &self,
        credentials: MemberCredentials<'_>,
        id: &str,
        old: Option<RegisteredApp>,
        request: &AdminAppRequest,
    ) -> Result<AppRequestOutcome> {
        let mistake = |what: &str| Error::Mistake(format!("application {id:?}: {what}"));

        // A change to the console's application could lock every administrator out.
        if id == credentials.desk.application {
            return Err(mistake(
                "it is this console's own application, so only an operator can change it",
            ));
        }

        let secret = SecretText::random_long();
        let secret_sha256 = Some(base::sha256(secret.0.as_bytes()));
        let new = match (request, &old) {
            (AdminAppRequest::Add { .. }, Some(_)) => {
                return Err(mistake("this id is already in use"));
            }
            (
                AdminAppRequest::Add {
                    public,
                    terms: patch,
                },
                None,
            ) => Some(RegisteredApp {
                id: id.to_owned(),
                public: *public,
                secret_sha256: secret_sha256.filter(|_| !public),
                ..RegisteredApp::default().with_patch(patch)?
            }),
            (_, None) => return Err(mistake("no application has this id")),
            // A stale form would undo what somebody else has changed since.
            (AdminAppRequest::Change { seen, .. }, Some(old)) if *seen != old.version() => {
                return Err(mistake(STALE_FORM_MESSAGE));
            }
            (AdminAppRequest::Change { terms: patch, .. }, Some(old)) => {
                Some(old.with_patch(patch)?)
            }
            (AdminAppRequest::NewSecret, Some(old)) if old.public => {
                return Err(mistake("it is public, and has no secret"));
            }
            (AdminAppRequest::NewSecret, Some(old)) => Some(RegisteredApp {
                secret_sha256,
                ..old.clone()
            }),
            (AdminAppRequest::Remove, Some(_)) => None,
        };

        if let Some(new) = &new {
            self.ensure_no_joined_values(old.as_ref(), new)?;
        }
        RegisteredApp::check_all(new.as_slice()).map_err(Error::Mistake)?;
        let algorithms = self.settings.id_tokens.algorithms();
        if new.iter().any(|new| !algorithms.contains(&new.algorithm)) {
            return Err(mistake(
                "`id_token_keys` has no key for the application's signing algorithm",
            ));
        }

        // Only `NewSecret` and the addition of a confidential application have used the secret.
        let has_it = new.iter().any(|new| new.secret_sha256 == secret_sha256);
        Ok(AppRequestOutcome {
            secret: has_it.then_some(secret),
            command: AppRegistryCommand {
                id: id.to_owned(),
                old,
                new,
                in_file: false,
            },
        })
    }

    /// Refuses a line of the form that has several groups or addresses. What the application has already stays.
    fn ensure_no_joined_values(
        &self,
        old: Option<&RegisteredApp>,
        new: &RegisteredApp,
    ) -> Result<()> {
        let is_new = |group: &&String| {
            old.is_none_or(|old| old.named_groups().all(|(_, own)| own != *group))
        };
        self.ensure_no_joined_groups(new.named_groups().map(|(_, group)| group).filter(is_new))?;

        let addresses =
            |app: &RegisteredApp| [&app.redirect[..], &app.logout_redirect, &app.may_call].concat();
        let known = old.map(addresses).unwrap_or_default();
        let is_joined = |text: &&String| {
            let mut rest = text.split([',', ';', ' ']).skip(1);
            rest.any(|part| part.contains(":/") && url::Url::parse(part).is_ok())
                && !known.contains(text)
        };
        match addresses(new).iter().find(is_joined) {
            None => Ok(()),
            Some(joined) => Err(Error::Mistake(format!(
                "{:?} looks like several addresses; put each on a line of its own",
                shorten(joined)
            ))),
        }
    }

    /// The last `limit` events that say why this application's calls have failed, oldest first.
    pub fn failed_calls(&self, app: &RegisteredApp, limit: u32) -> Result<Vec<LoginEvent>> {
        self.store.integration_errors(&app.id, limit)
    }
}
