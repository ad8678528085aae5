//! What a member of the help desk may request. The console only passes the member's access token on, so whoever
//! compromises the console gains no more than the members who use it may do.

use serde::{Deserialize, Serialize};

pub use crate::access::PIN_IS_FRESH;
use crate::access::{Inviter, Locked, Member};
use crate::ids::UserId;
use crate::invitations::Invitation;
use crate::names::could_pass_for;
use crate::records::{Person, User};
use crate::settings::HelpDesk;
use crate::{Ending, Error, HOUR, Login, MINUTE, Refusal, Result, Seconds, Secret};

/// How long a console session lasts after its PIN.
pub const SESSION_LIFE: Seconds = 15 * MINUTE;
pub(super) const INVITATION_LIFE: Seconds = 72 * HOUR;

/// A member's access token, and the help desk that it is for.
#[derive(Clone, Copy)]
pub struct Badge<'a> {
    pub desk: &'a HelpDesk,
    pub token: &'a Secret,
}

/// A user as the help desk adds one: without groups.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Newcomer {
    pub name: String,
    pub full_name: String,
    pub email: String,
}

impl Newcomer {
    pub(super) fn person(&self) -> Person {
        Person {
            email: Some(self.email.clone()),
            full_name: Some(self.full_name.clone()),
            ..Person::named(&self.name)
        }
    }

    /// The fields as a form shows them for `user`. The given and the family name stand in for a missing full name.
    pub fn of(user: &User) -> Self {
        Self {
            name: user.name.clone(),
            full_name: user.display_name().unwrap_or_default(),
            email: user.email.clone().unwrap_or_default(),
        }
    }

    /// Only the fields that differ from what the form showed for `user`.
    pub(super) fn changes_to(&self, user: &User) -> Person {
        let mut person = self.person();
        let shown = Self::of(user);
        person.full_name.take_if(|typed| *typed == shown.full_name);
        person.email.take_if(|typed| *typed == shown.email);
        person
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum Change {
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
    },
    /// Ends the session with this id.
    EndSession(String),
    EndAllSessions,
}

impl Login<'_> {
    /// The member whose token this is. A member may read all about users.
    ///
    /// # Errors
    /// [`Refusal::NotAllowed`] for somebody outside the group, and another refusal if the token is of no use any more.
    pub fn member(&self, badge: Badge<'_>) -> Result<User> {
        self.as_member(badge, None, |member| Ok(member.user().clone()))
    }

    /// Adds a user and invites them. With another's name or address, the new user would be that person wherever an
    /// application goes by one of those.
    pub fn add_for(&self, badge: Badge<'_>, new: &Newcomer, by_mail: bool) -> Result<Invitation> {
        let person = new.person();
        person.check().map_err(Error::Mistake)?;

        // This reads every user, so it holds no lock. Whoever slips in meanwhile is no older than the new user.
        self.member(badge)?;
        self.refuse_look_alikes(new, None)?;

        self.atomically(|| {
            self.lock_for_name(&person.name)?;
            self.as_member(badge, None, |member| {
                member.expect_to_grant()?;
                let user = self.add(&person)?;
                self.give_address(member, &user)?;
                self.invite_as(&Inviter::Member(member), user.id, INVITATION_LIFE, by_mail)
            })
        })
    }

    /// Makes the change, and returns the invitation if one was requested.
    pub fn change_for(
        &self,
        badge: Badge<'_>,
        user: UserId,
        change: &Change,
    ) -> Result<Option<Invitation>> {
        self.as_member(badge, Some(user), |member| {
            let user = self.store.user(user)?;
            member.expect_to_reach(&user)?;

            match change {
                Change::Invite { by_mail } => {
                    member.expect_to_grant()?;
                    let inviter = Inviter::Member(member);
                    return self
                        .invite_as(&inviter, user.id, INVITATION_LIFE, *by_mail)
                        .map(Some);
                }
                Change::EndSession(id) => self.end_one_session(user.id, id)?,
                Change::EndAllSessions => self.end_all_sessions(user.id)?,
                Change::Disable => {
                    // Disabling a leaver once more must not make them the help desk's to enable.
                    let is_the_desks = !member.administers() && self.is_left_to_help_desk(&user)?;
                    self.disable(user.id)?;
                    if is_the_desks {
                        self.store.note_disabled_by_help_desk(user.id, self.now)?;
                    }
                }
                Change::Enable => {
                    member.expect_to_grant()?;
                    if !member.administers() && !self.is_left_to_help_desk(&user)? {
                        return Err(Error::Mistake(format!(
                            "an import, an administrator or an operator wants {} disabled, so only an administrator or an \
                             operator can enable this user",
                            user.name
                        )));
                    }
                    self.enable(user.id)?
                }
                Change::ConfirmAddress(address) => {
                    member.expect_to_grant()?;
                    if user.email.as_ref() != Some(address) {
                        return Err(Error::Mistake(format!(
                            "{} has another mail address by now",
                            user.name
                        )));
                    }
                    // An address that an operator or an import has given stays theirs.
                    if self.store.given_address(&user)?.is_some() {
                        self.take_over_address(&user, &user)?;
                        self.give_address(member, &user)?;
                    }
                }
                Change::Revoke { device, lost } => {
                    let ending = if *lost {
                        Ending::Lost
                    } else {
                        Ending::Replaced
                    };
                    self.revoke(&user, std::slice::from_ref(device), ending)?
                }
            }

            member.expect_to_stay(self).map(|()| None)
        })
    }

    /// Whether nobody but the help desk wants this user disabled.
    fn is_left_to_help_desk(&self, user: &User) -> Result<bool> {
        Ok(!user.is_disabled() || self.is_disabled_by_help_desk(user)?)
    }

    /// Runs `work` in one transaction with the check of the token, and with the locks of the member and of `other`.
    pub(super) fn as_member<T>(
        &self,
        Badge { desk, token }: Badge<'_>,
        other: Option<UserId>,
        work: impl FnOnce(&Member<'_>) -> Result<T>,
    ) -> Result<T> {
        let find = || -> Result<_> {
            let token = self.access_token(&token.0)?.filter(|token| {
                token.sid.is_of_a_browser() && self.now < token.began + SESSION_LIFE
            });
            let token = token.ok_or(Refusal::SignedOut)?;
            match token.authorization.client == desk.application {
                true => Ok(token),
                false => Err(Error::Mistake(format!(
                    "this login was for the application {}, and `help_desk.application` is {}",
                    token.authorization.client, desk.application
                ))),
            }
        };

        self.as_user_with(find()?.user, other, |locked: &Locked<'_, '_>| {
            let token = find()?;
            work(&locked.member(token.device, desk, token.began)?)
        })
    }

    /// `own` is the user who shall have this name and address. What they have already is not in question.
    pub(super) fn refuse_look_alikes(&self, new: &Newcomer, own: Option<&User>) -> Result<()> {
        let name = own.map(|own| &own.name);
        let email = own.and_then(|own| own.email.as_ref());
        let wanted = [
            ("name", &new.name, name),
            ("mail address", &new.email, email),
        ];
        let wanted = wanted
            .into_iter()
            .filter(|(_, text, old)| Some(*text) != *old);
        let wanted = Vec::from_iter(wanted.map(|(kind, text, _)| (kind, could_pass_for(text))));

        self.store.each_name(|name, email| {
            if own.is_some_and(|own| own.name == name) {
                return Ok(());
            }
            let taken = wanted
                .iter()
                .find(|(_, passes)| passes(name) || email.is_some_and(passes));
            taken.map_or(Ok(()), |(kind, _)| {
                Err(Error::Mistake(format!("{name} has this {kind} already")))
            })
        })
    }
}
