//! What a member of the help desk may request. The console only passes the member's access token on, so whoever
//! compromises the console gains no more than the members who use it may do.

use serde::{Deserialize, Serialize};

use super::change_receipts::ChangeReceipt;
pub use crate::access::FRESH_PIN_WINDOW;
use crate::access::{ConsoleMember, Inviter, UserLock};
use crate::ids::UserId;
use crate::invitations::Invitation;
use crate::name_normalisation::look_alike_test;
use crate::records::{User, UserUpdate};
use crate::roster::distinct_groups;
use crate::settings::HelpDesk;
use crate::{
    DeviceEndReason, Error, HOUR, LoginContext, LoginRefusal, MINUTE, Result, Seconds, SecretText,
};

/// How long a console session lasts after its PIN.
pub const CONSOLE_SESSION_LIFETIME: Seconds = 15 * MINUTE;
pub(super) const INVITATION_LIFETIME: Seconds = 72 * HOUR;

/// A member's access token, and the help desk that it is for.
#[derive(Clone, Copy)]
pub struct MemberCredentials<'a> {
    pub desk: &'a HelpDesk,
    pub token: &'a SecretText,
    /// The id of the change that the request makes or asks about. A request that only reads has none.
    pub change_id: Option<&'a SecretText>,
}

/// What the console's forms say about a user, apart from the groups.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserDetails {
    pub name: String,
    pub full_name: String,
    pub email: String,
}

impl UserDetails {
    pub(super) fn to_user_update(&self) -> UserUpdate {
        UserUpdate {
            email: Some(self.email.clone()),
            full_name: Some(self.full_name.clone()),
            ..UserUpdate::named(&self.name)
        }
    }

    /// The fields as a form shows them for `user`. The given and the family name stand in for a missing full name.
    pub fn from_user(user: &User) -> Self {
        Self {
            name: user.name.clone(),
            full_name: user.display_name().unwrap_or_default(),
            email: user.email.clone().unwrap_or_default(),
        }
    }

    /// Only the fields that differ from what the form showed for `user`.
    pub(super) fn changes_to(&self, user: &User) -> UserUpdate {
        let mut person = self.to_user_update();
        let shown = Self::from_user(user);
        person.full_name.take_if(|typed| *typed == shown.full_name);
        person.email.take_if(|typed| *typed == shown.email);

        // The form has one name, so applications must not go on getting a part of the old one.
        if person.full_name.is_some() {
            let words = Vec::from_iter(self.full_name.split([' ', ',']));
            let is_outdated = |part: &&String| !part.split(' ').all(|word| words.contains(&word));
            person.given_name = user
                .given_name
                .as_ref()
                .filter(is_outdated)
                .map(|_| String::new());
            person.family_name = user
                .family_name
                .as_ref()
                .filter(is_outdated)
                .map(|_| String::new());
        }
        person
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum HelpDeskChange {
    Invite {
        by_mail: bool,
    },
    Disable,
    Enable,
    /// The member answers for this mail address from now on. It must still be the user's.
    ConfirmAddress(String),
    Revoke {
        device: String,
        lost: bool,
        /// The devices that stay although they are in its line.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        keep: Vec<String>,
    },
    /// Ends the review of a device that descends from a revoked one.
    Keep(String),
    /// Ends the session with this id.
    EndSession(String),
    EndAllSessions,
}

impl LoginContext<'_> {
    /// The member whose token this is. A member may read all about users.
    ///
    /// # Errors
    /// [`LoginRefusal::NotAllowed`] for somebody outside the group, and another refusal if the token is of no use any more.
    pub fn authenticate_member(&self, credentials: MemberCredentials<'_>) -> Result<User> {
        self.with_member(credentials, None, |member| Ok(member.user().clone()))
    }

    /// Adds a user and invites them. Only an administrator may give `groups`. With another's name or address, the new
    /// user would be that person wherever an application goes by one of those.
    pub fn add_user_as_member(
        &self,
        credentials: MemberCredentials<'_>,
        new: &UserDetails,
        groups: &[String],
        by_mail: bool,
    ) -> Result<Invitation> {
        let person = UserUpdate {
            groups: Some(distinct_groups(groups)),
            ..new.to_user_update()
        };
        person.check().map_err(Error::Mistake)?;

        // This may read every user, so it holds no lock. Whoever slips in meanwhile is no older than the new user.
        self.authenticate_member(credentials)?;
        self.refuse_look_alikes(new, None)?;

        self.atomically(|| {
            self.lock_user_name(&person.name)?;
            self.with_member(credentials, None, |member| {
                if !groups.is_empty() {
                    member.ensure_admin()?;
                    self.ensure_no_joined_groups(groups)?;
                }
                member.ensure_may_grant()?;
                self.record_console_device(member)?;
                let user = self.add_user(&person)?;
                self.attribute_address(member, &user)?;
                self.invite_as_member(member, credentials, user.id, by_mail)
            })
        })
    }

    /// Makes the change, and returns the invitation if one was requested.
    pub fn change_user_as_member(
        &self,
        credentials: MemberCredentials<'_>,
        user: UserId,
        change: &HelpDeskChange,
    ) -> Result<Option<Invitation>> {
        self.with_member(credentials, Some(user), |member| {
            let user = self.store.user(user)?;

            // Otherwise a member could enrol a device of their own as an administrator or another protected user.
            member.ensure_may_manage(&user)?;

            match change {
                HelpDeskChange::Invite { by_mail } => {
                    member.ensure_may_grant()?;
                    return self
                        .invite_as_member(member, credentials, user.id, *by_mail)
                        .map(Some);
                }
                HelpDeskChange::EndSession(id) => self.end_one_session(user.id, id)?,
                HelpDeskChange::EndAllSessions => self.end_all_sessions(user.id)?,
                HelpDeskChange::Disable => {
                    // Disabling a leaver once more must not make them the help desk's to enable.
                    let is_the_desks = !member.is_admin() && self.is_left_to_help_desk(&user)?;
                    self.disable_user(user.id)?;
                    if is_the_desks {
                        self.store.record_disabled_by_help_desk(user.id, self.now)?;
                    }
                }
                HelpDeskChange::Enable => {
                    member.ensure_may_grant()?;

                    // The help desk may undo only what it did itself, so it cannot bring back a leaver.
                    if !member.is_admin() && !self.is_left_to_help_desk(&user)? {
                        return Err(Error::Mistake(format!(
                            "{} was disabled by an import, an administrator or an operator. Only an administrator \
                             or an operator can enable this user",
                            user.name
                        )));
                    }
                    self.enable_user(user.id)?
                }
                HelpDeskChange::ConfirmAddress(address) => {
                    member.ensure_may_grant()?;

                    // The member vouches only for the address that the page showed.
                    if user.email.as_ref() != Some(address) {
                        return Err(Error::Mistake(format!(
                            "the email address of {} has changed in the meantime",
                            user.name
                        )));
                    }
                    // An address that an operator or an import has given stays theirs.
                    if self.store.given_address(&user)?.is_some() {
                        self.take_over_address(&user, &user)?;
                        self.attribute_address(member, &user)?;
                    }
                }
                HelpDeskChange::Revoke { device, lost, keep } => {
                    let reason = if *lost {
                        DeviceEndReason::Lost
                    } else {
                        DeviceEndReason::Replaced
                    };
                    let wanted = std::slice::from_ref(device);
                    self.revoke_except(&user, wanted, reason, keep, Some(member.device()))?
                }
                HelpDeskChange::Keep(device) => {
                    member.ensure_may_grant()?;
                    if user.id == member.user().id {
                        return Err(Error::Mistake(
                            "only somebody else can keep a device of yours here; use the PIN page, or ask an operator"
                                .to_owned(),
                        ));
                    }
                    self.keep_devices(&user, std::slice::from_ref(device), Some(member.device()))?
                }
            }

            // An administrator may just have disabled their own account or revoked their own device. The refusal rolls
            // that back.
            member.ensure_not_locked_out(self)?;
            self.record_change(member, credentials, &ChangeReceipt::Made)?;
            Ok(None)
        })
    }

    /// The last step of a change that invites a user.
    fn invite_as_member(
        &self,
        member: &ConsoleMember<'_>,
        credentials: MemberCredentials<'_>,
        user: UserId,
        by_mail: bool,
    ) -> Result<Invitation> {
        let inviter = Inviter::Member(member);
        let invitation = self.invite_as(&inviter, user, INVITATION_LIFETIME, by_mail)?;
        self.record_change(member, credentials, &ChangeReceipt::from(&invitation))?;
        Ok(invitation)
    }

    /// Whether nobody but the help desk wants this user disabled.
    fn is_left_to_help_desk(&self, user: &User) -> Result<bool> {
        Ok(!user.is_disabled() || self.is_disabled_by_help_desk(user)?)
    }

    /// Runs `work` in one transaction with the check of the token, and with the locks of the member and of `other`.
    pub(super) fn with_member<T>(
        &self,
        MemberCredentials { desk, token, .. }: MemberCredentials<'_>,
        other: Option<UserId>,
        work: impl FnOnce(&ConsoleMember<'_>) -> Result<T>,
    ) -> Result<T> {
        let find = || -> Result<_> {
            // An approval for another screen or a terminal can be phished, so only a browser's own session counts. The
            // lifetime runs from the PIN, so a new token does not prolong it.
            let token = self.find_access_token(&token.0)?.filter(|token| {
                token.sid.is_browser_session() && self.now < token.began + CONSOLE_SESSION_LIFETIME
            });
            let token = token.ok_or(LoginRefusal::SignedOut)?;

            // Every other application that a member signs in to has a token of theirs too, and must not give orders
            // with it.
            match token.authorization.client == desk.application {
                true => Ok(token),
                false => Err(Error::Mistake(format!(
                    "this sign-in was for the application {}, and `help_desk.application` is {}",
                    token.authorization.client, desk.application
                ))),
            }
        };

        self.with_user_locks(find()?.user, other, |locked: &UserLock<'_, '_>| {
            // The token may have ended before the locks were taken.
            let token = find()?;
            let member = locked.admit_member(token.device, desk, token.began)?;
            if other.is_some() {
                self.record_console_device(&member)?;
            }
            work(&member)
        })
    }

    /// `own` is the user who shall have this name and address. What they have already is not in question.
    pub(crate) fn refuse_look_alikes(&self, new: &UserDetails, own: Option<&User>) -> Result<()> {
        let name = own.map(|own| &own.name);
        let email = own.and_then(|own| own.email.as_ref());
        let wanted = [
            ("name", &new.name, name),
            ("email address", &new.email, email),
        ];

        for (kind, text, old) in wanted {
            if Some(text) == old || text.is_empty() {
                continue;
            }

            let passes = look_alike_test(text);
            self.store.each_name_resembling(text, |name, email| {
                // An application may go by the name or by the address, so neither may resemble another user's name or
                // address.
                let is_own = own.is_some_and(|own| own.name == name);
                if !is_own && (passes(name) || email.is_some_and(&passes)) {
                    return Err(Error::Mistake(format!("{name} has this {kind} already")));
                }
                Ok(())
            })?;
        }
        Ok(())
    }
}
