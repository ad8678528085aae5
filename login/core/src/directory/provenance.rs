//! Mail addresses that were given at the console, and all else that came to a user through the help desk.
//!
//! Whoever reads a user's mail can get that user's invitations. So an address from the console counts as an invitation
//! by the member who gave it: a device that comes by it names that member, and it invites nobody once the member has
//! lost the right to invite. Whoever confirms the address answers for it from then on.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::devices::ancestors;
use crate::access::ConsoleMember;
use crate::email::format_time;
use crate::events::LoginEventKind;
use crate::ids::{InvitationChannel, InvitedBy, UserId};
use crate::records::{ConsoleGivenEmail, DeviceRecord, DeviceState, User};
use crate::{Error, LoginContext, Result, random};

/// Where a user's address and devices came from.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct UserProvenance {
    /// Absent unless somebody at the console gave the address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub address: Option<EmailAddressSource>,
    /// A sentence for each working device, and for the address, that a member of the help desk may control.
    pub through_help_desk: Vec<String>,
    /// A hash of the user and those sentences. A request includes it to say which state its sender has seen.
    pub version: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct EmailAddressSource {
    /// The name that the member had then.
    pub given_by: String,
    /// The address invites nobody until somebody confirms it.
    pub needs_confirming: bool,
}

impl LoginContext<'_> {
    pub fn provenance(&self, user: &User) -> Result<UserProvenance> {
        let given = self.store.given_address(user)?;
        let mut through_help_desk = self.devices_through_help_desk(user.id)?;

        let mut address = None;
        if let Some(given) = given {
            through_help_desk.extend(self.address_through_help_desk(&given)?);
            address = Some(EmailAddressSource {
                needs_confirming: !self.address_may_invite(&given, user)?,
                given_by: given.member_name,
            });
        }

        let shown = json!([user, through_help_desk]).to_string();
        Ok(UserProvenance {
            address,
            through_help_desk,
            version: base::sha256(shown.as_bytes()).to_string(),
        })
    }

    /// Refuses unless the user still has the [`UserProvenance::version`] that somebody has `seen`. The caller holds the
    /// user's lock.
    pub fn ensure_user_unchanged(&self, user: UserId, seen: &str) -> Result<()> {
        let user = self.store.user(user)?;
        match self.provenance(&user)?.version == seen {
            true => Ok(()),
            false => Err(Error::Mistake(format!(
                "{} has changed since you loaded the page, so nothing was done; review this user again",
                user.name
            ))),
        }
    }

    /// `member` answers for the user's address from now on. The caller holds the locks of both.
    pub(crate) fn attribute_address(&self, member: &ConsoleMember<'_>, user: &User) -> Result<()> {
        let Some(address) = user.email.clone() else {
            return Ok(());
        };

        let own = member.user();
        let group = member.group().to_owned();
        let mut tenures = self.store.tenures(own.id)?;
        let tenure = *tenures.entry(group.clone()).or_insert_with(random);
        self.store.save_tenures(own.id, &tenures)?;

        self.store.save_given_address(&ConsoleGivenEmail {
            user: user.id,
            address,
            app: member.application().to_owned(),
            member: own.id,
            member_name: own.name.clone(),
            device: Some(member.device()),
            group,
            tenure,
        })
    }

    /// Whoever states a user's address takes it over from the member who gave it. `old` and `new` are the user before
    /// and after that statement.
    pub(crate) fn take_over_address(&self, old: &User, new: &User) -> Result<()> {
        let Some(given) = self.store.given_address(old)? else {
            return Ok(());
        };

        if old.email == new.email {
            let confirmed = format!("email \"{}\" confirmed", given.address);
            self.record_event_with_detail(LoginEventKind::UserChanged, old.id, &confirmed)?;
        }
        self.store.forget_given_address(old.id)
    }

    pub(super) fn address_through_help_desk(
        &self,
        given: &ConsoleGivenEmail,
    ) -> Result<Option<String>> {
        let ConsoleGivenEmail {
            address,
            member_name,
            ..
        } = given;
        let sentence = format!("the mail address {address} was given by {member_name}");
        Ok((!self.is_current_admin(given.member)?).then_some(sentence))
    }

    /// A device can add others, so its descendants count too, even after it has ended.
    pub(super) fn devices_through_help_desk(&self, user: UserId) -> Result<Vec<String>> {
        let devices = self.store.devices_of(&[user])?;
        let mut roots = Vec::new();
        for device in &devices {
            if let InvitedBy::Member { id, .. } = device.added_by
                && !self.is_current_admin(id)?
            {
                roots.push(device);
            }
        }

        let root = |identity| roots.iter().find(|root| root.identity == identity);
        let above = ancestors(&devices, |_| true, |one| root(one.identity).is_some());

        let sentence = |device: &DeviceRecord| {
            let (subject, first) = match root(device.identity) {
                Some(own) => ("", own),
                None => (
                    "goes back to a device that ",
                    root(*above.get(&device.identity)?)?,
                ),
            };
            let InvitedBy::Member { name, channel, .. } = &first.added_by else {
                return None;
            };

            let how = match channel {
                InvitationChannel::Console => format!("was invited by {name}"),
                InvitationChannel::Address | InvitationChannel::RequestedEmail => {
                    format!("came by a mail address that {name} gave")
                }
            };

            let label = &device.label;
            let id = device.identity.to_string();
            let time = format_time(device.enrolled_at);
            Some(format!(
                "the device \"{label}\" ({id:.12}, set up {time}) {subject}{how}"
            ))
        };

        let works =
            |one: &&DeviceRecord| one.state == DeviceState::Active && one.last_login.is_some();
        Ok(devices.iter().filter(works).filter_map(sentence).collect())
    }

    /// An administrator gains nothing by another user's promotion.
    fn is_current_admin(&self, member: UserId) -> Result<bool> {
        let member = self.store.find_user(member)?;
        Ok(member.is_some_and(|member| self.may_administer(&member)))
    }
}
