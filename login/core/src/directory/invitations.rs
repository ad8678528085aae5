//! Invitations, and the enrolment of a device.
//!
//! Enrolling claims an invitation, but only the device's first login uses it up. So a lost reply does not waste the
//! invitation.

use serde::{Deserialize, Serialize};
use url::form_urlencoded;

use crate::access::{
    InvitationOptions, Inviter, MAX_INVITATION_LIFETIME, UserLock, ValidSingleUseCode,
};
use crate::api::{DeviceName, InvitationLookupResponse};
use crate::events::LoginEventKind;
use crate::ids::{InvitedBy, OutboxEmailId, UserId};
use crate::name_normalisation::{is_email_address, shorten};
use crate::records::{
    CodePurpose, DeviceRecord, DeviceState, OutboxEmail, SingleUseCode, User, UserUpdate,
};
use crate::settings::{LoginMasterKey, RegisteredApp};
use crate::store::CodeSelector;
use crate::{
    Error, HOUR, LoginContext, LoginRefusal, OAuthErrorCode, Result, Seconds, SecretText,
    none_if_refused, quotas,
};

#[derive(Debug)]
pub struct Invitation {
    pub user: User,
    pub url: SecretText,
    pub expires: Seconds,
    pub invited_by: InvitedBy,
    /// The invitation counts as made by whoever gave the address, so its sender must not see the link.
    pub is_for_mailbox_only: bool,
    /// The invitation's email in the outbox. The caller sends it and reports that with [`LoginContext::mark_sent`]; after a
    /// crash, the outbox sends it.
    pub email_id: Option<OutboxEmailId>,
}

/// An invitation that can still enrol a device.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OpenInvitation {
    pub invited_by: InvitedBy,
    pub expires: Seconds,
}

/// A site's request for an invitation, after it has verified the person.
pub struct VerifiedInvitationRequest<'a> {
    pub invitee: Invitee<'a>,
    pub label: Option<&'a str>,
    pub redirect: Option<&'a str>,
    pub expires: Option<Seconds>,
}

pub enum Invitee<'a> {
    /// A new name adds a user.
    Name(&'a str),
    Sub(UserId),
}

/// A device's claim to an invitation.
#[derive(Debug)]
pub struct InvitationClaim {
    /// A name for the invitation that is the same however its code was typed.
    pub invitation: String,
    /// Whether the invitation has fetched shares before.
    pub is_repeated: bool,
}

impl LoginContext<'_> {
    /// An operator's invitation. It replaces every earlier one, whoever made it and however far it has got.
    pub fn invite(&self, user: UserId, lifetime: Seconds, by_mail: bool) -> Result<Invitation> {
        self.invite_as(&Inviter::Operator, user, lifetime, by_mail)
    }

    /// Like [`Self::invite`], for an operator or a member of the help desk.
    pub(crate) fn invite_as(
        &self,
        inviter: &Inviter<'_>,
        user: UserId,
        lifetime: Seconds,
        by_mail: bool,
    ) -> Result<Invitation> {
        self.with_user_lock(user, |_| {
            let email = self.held_email(&self.store.user(user)?, by_mail);
            self.store.end_codes(CodeSelector::Enrolments(&[user]))?;
            // Somebody else may read that mailbox, and an invitation that goes another way says nothing about it.
            if email.is_some() {
                self.store.lift_withdrawal(user)?;
            }
            self.create_invitation(inviter, user, lifetime, email, InvitationOptions::default())
        })
    }

    /// As [`Self::invite`], for those of a few users who still have neither a device nor an invitation. Nothing else may
    /// write.
    pub(super) fn invite_newcomers(
        &self,
        users: &[UserId],
        lifetime: Seconds,
        by_mail: bool,
    ) -> Result<Vec<Invitation>> {
        let mut wanted = Vec::new();
        let mut emails = Vec::new();
        let mut invitations = Vec::new();
        for invitable in self.newcomers_to_invite(users, by_mail && self.settings.sends_email)? {
            let email = self.held_email(invitable.user(), by_mail);
            let code = self.code_for(email.as_ref());
            invitations.push(Invitation {
                user: invitable.user().clone(),
                url: self.invitation_url(&code, invitable.user()),
                expires: self.now + lifetime,
                invited_by: invitable.invited_by().clone(),
                is_for_mailbox_only: *invitable.invited_by() != InvitedBy::Operator,
                email_id: email.as_ref().map(|email| email.id),
            });
            emails.extend(email);
            wanted.push((invitable, code));
        }

        self.mint_invitations(wanted, lifetime)?;
        self.store.save_emails(&emails)?;
        let mailed = Vec::from_iter(emails.iter().map(|email| email.user));
        self.store.record_emailed(&mailed)?;

        let ids = Vec::from_iter(invitations.iter().map(|one| one.user.id));
        self.record_event_for_all(
            LoginEventKind::Invited,
            &ids,
            Some(&InvitedBy::Operator.display_name()),
        )?;
        Ok(invitations)
    }

    /// Puts an invitation into the outbox, if the user still has neither a device nor an invitation. Returns whether it
    /// did. The caller holds the user's lock.
    pub(crate) fn remind(
        &self,
        inviter: &Inviter<'_>,
        user: UserId,
        lifetime: Seconds,
    ) -> Result<bool> {
        let newcomer = self.store.newcomers_among(&[user], self.now)?.pop();
        let Some(email) = newcomer.and_then(|newcomer| self.new_outbox_email(&newcomer, None))
        else {
            return Ok(false);
        };
        self.create_invitation(
            inviter,
            user,
            lifetime,
            Some(email),
            InvitationOptions::default(),
        )?;
        Ok(true)
    }

    /// Ends the user's invitations and passwords. If there was an invitation, or the user has never enrolled, no further one
    /// goes to that mailbox unless staff send it. The caller holds the user's lock.
    pub(super) fn withdraw_invitations(&self, user: UserId) -> Result<()> {
        let is_invited = (self.store.single_uses_of(user)?.iter())
            .any(|code| code.purpose == CodePurpose::Enrol && code.made_by.device().is_none());
        if is_invited || !self.store.has_enrolled(user)? {
            self.store.record_withdrawn(user)?;
        }
        self.end_codes_of(&[user])
    }

    /// Of the user's open invitations, the one that lasts longest. The codes that their own devices show do not count.
    pub fn open_invitation(&self, user: &User) -> Result<Option<OpenInvitation>> {
        let mut codes = self.store.single_uses_of(user.id)?;
        codes.retain(|code| code.purpose == CodePurpose::Enrol && code.made_by.device().is_none());
        codes.sort_by_key(|code| code.expires);

        while let Some(code) = codes.pop() {
            if self.is_code_valid(&code, user)? {
                return Ok(Some(OpenInvitation {
                    invited_by: code.made_by,
                    expires: code.expires,
                }));
            }
        }
        Ok(None)
    }

    /// Ends an invitation that has reached nobody, so that it does not pass for an open one.
    pub fn cancel_invitation(&self, user: UserId, invited_by: &InvitedBy) -> Result<()> {
        self.with_user_lock(user, |_| {
            self.store
                .end_codes(CodeSelector::EnrolmentsBy(user, invited_by))
        })
    }

    /// An outbox email that the caller sends itself.
    fn held_email(&self, user: &User, by_mail: bool) -> Option<OutboxEmail> {
        let email = self.new_outbox_email(user, None).filter(|_| by_mail)?;
        Some(OutboxEmail { due: None, ..email })
    }

    fn code_for(&self, email: Option<&OutboxEmail>) -> SecretText {
        email.map_or_else(SecretText::random_long, |email| {
            self.derive_invitation_code(email)
        })
    }

    /// A site's invitation.
    pub fn invite_verified(
        &self,
        app: &RegisteredApp,
        request: &VerifiedInvitationRequest<'_>,
    ) -> Result<Invitation> {
        if !app.may_enrol {
            return Err(OAuthErrorCode::UnauthorizedClient
                .because("this application does not have may_enrol"));
        }
        if request
            .redirect
            .is_some_and(|wanted| app.addresses().all(|known| known != wanted))
        {
            return Err(Error::Mistake(
                "redirectURI is not registered for this application".to_owned(),
            ));
        }

        let lifetime = request
            .expires
            .map_or(HOUR, |time| time.saturating_sub(self.now));
        let options = InvitationOptions {
            label: request.label.map(shorten),
            redirect: request.redirect.map(str::to_owned),
        };

        self.atomically(|| {
            let user = self.find_or_add_invitee(&request.invitee)?;
            self.create_invitation(&Inviter::App(app), user.id, lifetime, None, options)
        })
    }

    /// The text message for an invitation. One that a site has requested counts against the user's quota.
    pub fn text_message(&self, invitation: &Invitation, by_a_site: bool) -> Result<SecretText> {
        let user = &invitation.user;
        let settings = self.settings;
        if by_a_site
            && !self.with_user_lock(user.id, |_| {
                self.try_spend(&[quotas::text_messages(user.id)])
            })?
        {
            return Err(Error::Mistake(
                "this user has already been sent 10 text messages in a day".to_owned(),
            ));
        }

        let values = [
            ("site", settings.display_name()),
            ("url", invitation.url.0.as_str()),
        ];
        Ok(SecretText(settings.translations.render(
            user.language.as_deref(),
            "sms.invitation",
            &values,
        )))
    }

    /// Mails an invitation to someone whose name or address a visitor typed on the page. Returns whether it did, which
    /// the page must not learn.
    pub fn invite_by_email(&self, typed: &str, language: Option<String>) -> Result<bool> {
        // An unknown name leaves no event, because people type passwords into such fields.
        let Some(user) = self.find_by_name_or_email(typed)? else {
            return Ok(false);
        };

        self.atomically(|| {
            self.store.lock("the budgets of mail")?;
            self.with_user_lock(user.id, |locked| {
                let mut email = match self.requested_email(locked, user.id)? {
                    Ok(email) => email,
                    Err(reason) => {
                        self.record_unsent_invitation(user.id, reason)?;
                        return Ok(false);
                    }
                };

                email.language =
                    language.filter(|language| self.settings.translations.has_language(language));
                self.create_invitation(
                    &Inviter::Mail,
                    user.id,
                    HOUR,
                    Some(email),
                    InvitationOptions::default(),
                )?;
                Ok(true)
            })
        })
    }

    /// The email that a visitor has asked for, with its quota spent, or the reason why there is none.
    fn requested_email(
        &self,
        locked: &UserLock<'_, '_>,
        user: UserId,
    ) -> Result<Result<OutboxEmail, &'static str>> {
        if self.store.user(user)?.is_disabled() {
            return Ok(Err("the user is disabled"));
        }
        if self.store.is_withdrawn(user)? {
            return Ok(Err(
                "the user's invitation was withdrawn, so only staff can invite them again",
            ));
        }
        let Some(invitable) = none_if_refused(locked.invitable(&Inviter::Mail))? else {
            return Ok(Err(
                "the user has had a device, so only staff can invite them again",
            ));
        };
        let invitable = match invitable.via_email() {
            Ok(invitable) => invitable,
            Err(error) if error.is_failure() => return Err(error),
            Err(_) => return Ok(Err("the user's email address is not confirmed")),
        };
        let Some(email) = self.new_outbox_email(invitable.user(), None) else {
            return Ok(Err("the user has no email address"));
        };

        let limits = quotas::requested_emails(user, &self.network(), self.settings.mails_per_hour);
        Ok(match self.try_spend(&limits)? {
            true => Ok(email),
            false => Err("too many invitations were requested recently"),
        })
    }

    /// Lets the help desk see that somebody waits for an email in vain.
    fn record_unsent_invitation(&self, user: UserId, reason: &str) -> Result<()> {
        match self.try_spend(&quotas::unsent_invitations(user, &self.network()))? {
            true => self.record_event_with_detail(LoginEventKind::InvitationNotSent, user, reason),
            false => Ok(()),
        }
    }

    /// Reading an invitation does not use it: mail scanners open every link.
    pub fn read_invitation(&self, code: &SecretText) -> Result<InvitationLookupResponse> {
        let ValidSingleUseCode { user, code } = self.validate_code(code, CodePurpose::Enrol)?;
        Ok(InvitationLookupResponse {
            user: user.id,
            name: user.name,
            label: code.label,
            pin_digits: self.settings.pin_digits,
            takes_proof_v2: true,
            no_shares: false,
        })
    }

    /// Whether a device has enrolled by this code lately.
    pub fn was_invitation_used(&self, code: &SecretText) -> Result<bool> {
        Ok(!self.has_quota(&[quotas::used_invitation(
            &self.hash_of_code(code, CodePurpose::Enrol),
        )])?)
    }

    /// Lets `device` claim the invitation. Its shares may be handed out after this.
    pub fn enrol(
        &self,
        code: &SecretText,
        device: &DeviceName,
        label: &str,
    ) -> Result<InvitationClaim> {
        if device.public_key.len() != 65 {
            return Err(LoginRefusal::Malformed.into());
        }

        self.with_code(
            || match none_if_refused(self.validate_code(code, CodePurpose::Enrol))? {
                Some(open) => Ok(open),
                None => self.validate_code(code, CodePurpose::Move),
            },
            |_, ValidSingleUseCode { code, .. }| {
                let kept = code
                    .label
                    .as_deref()
                    .filter(|_| code.purpose == CodePurpose::Move);
                self.claim_invitation(&code, &self.settings.master, device, kept.unwrap_or(label))?;
                Ok(InvitationClaim {
                    is_repeated: code.attempts > 0,
                    invitation: code.hash,
                })
            },
        )
    }

    /// Counts a request for shares before it goes to the D-TAs.
    pub fn count_share_request(&self, user: UserId) -> Result<()> {
        self.spend_or_refuse(user, quotas::share_fetches(user))
    }

    pub(crate) fn claim_invitation(
        &self,
        code: &SingleUseCode,
        master: &LoginMasterKey,
        name: &DeviceName,
        label: &str,
    ) -> Result<()> {
        let identity = name.id();
        // A second share for a known identity would reveal the PIN to an attacker who has its token.
        if name.user() != code.user || self.store.device(identity)?.is_some() {
            return Err(LoginRefusal::Malformed.into());
        }

        let others = self.store.devices_of(&[code.user])?;
        let is_in_use = |device: &&DeviceRecord| {
            device.effective_state() == DeviceState::Active && device.last_login.is_some()
        };
        let moved = (code.purpose == CodePurpose::Move).then_some(true);
        if moved.is_none() && others.iter().filter(is_in_use).count() >= quotas::DEVICES {
            return Err(LoginRefusal::TooManyDevices.into());
        }
        if !code.made_by.is_staff() && !self.try_spend(&[quotas::enrolments(code.user)])? {
            return Err(LoginRefusal::TooManyEnrolments.into());
        }

        if let Some(abandoned) = code.device {
            self.store.delete_device(abandoned)?;
        }
        self.store.count_claim(code, identity)?;
        self.store.save_device(&DeviceRecord {
            identity,
            user: code.user,
            number: others.last().map_or(1, |last| last.number + 1),
            label: shorten(label),
            master: master.id,
            added_by: code.made_by.clone(),
            invited_at: code.made_at,
            enrolled_at: self.now,
            last_login: None,
            wrong_in_a_row: 0,
            state: DeviceState::Active,
            owed: false,
            withheld: false,
            listed_by: Vec::new(),
            proves: false,
            moved,
        })
    }

    /// At a device's first login: uses up the invitation and announces the device. Returns where the inviting site wants
    /// the browser, if that is still a registered address.
    pub(crate) fn complete_enrolment(
        &self,
        user: &User,
        device: &DeviceRecord,
    ) -> Result<Option<SecretText>> {
        let code = self
            .invitation_claimed_by(device, user)?
            .ok_or(LoginRefusal::Removed)?;
        self.store.end_codes(CodeSelector::One(&code))?;
        self.store
            .spend(&quotas::used_invitation(&code.hash), self.now, None)?;

        if let Some(before) = device.predecessor() {
            self.complete_move(before, device)?;
            return Ok(None);
        }

        self.store.notify_other_devices(device)?;
        if let Some(email) = self.new_outbox_email(user, Some(device.identity)) {
            self.store.save_email(&email)?;
        }
        self.record_event(
            LoginEventKind::Enrolled,
            user.id,
            Some(device.identity),
            None,
        )?;

        let mut known = self.settings.apps.iter().flat_map(|app| app.addresses());
        Ok(code
            .redirect
            .filter(|to| known.any(|one| one == to))
            .map(SecretText))
    }

    /// A valid code, if it belongs to the user that a program names.
    pub(crate) fn validate_code_of_user(
        &self,
        name: &str,
        code: &SecretText,
        purpose: CodePurpose,
    ) -> Result<ValidSingleUseCode> {
        let open = self.validate_code(code, purpose)?;
        match self.find_by_name_or_email(name)? {
            Some(user) if user.id == open.user.id && user.matches_exactly(name) => Ok(open),
            _ => Err(LoginRefusal::UnknownCode.into()),
        }
    }

    /// The code follows the `#`, so no browser sends it.
    pub(crate) fn invitation_url(&self, code: &SecretText, user: &User) -> SecretText {
        // MIRACL's client also reads the user from the URL, after a question mark.
        let named = self.settings.miracl.as_ref().map(|_| {
            format!(
                "?user_id={}&",
                form_urlencoded::byte_serialize(user.name.as_bytes()).collect::<String>()
            )
        });

        SecretText(format!(
            "{}#{}code={}",
            self.page_url(),
            named.unwrap_or_default(),
            code.0
        ))
    }

    fn find_or_add_invitee(&self, invitee: &Invitee<'_>) -> Result<User> {
        let name = match *invitee {
            Invitee::Name(name) => name,
            Invitee::Sub(id) => {
                let unknown = || Error::Mistake("no user has this sub".to_owned());
                self.store.lock_user(id)?;
                return self.store.find_user(id)?.ok_or_else(unknown);
            }
        };

        match self.find_and_lock_user(name)? {
            Some(user) if user.name.eq_ignore_ascii_case(name) => Ok(user),
            // The site may have verified somebody else, whose name only looks the same to us.
            Some(_) => Err(Error::Mistake(
                "userId is similar but not identical to an existing user name; send that exact name, or sub"
                    .to_owned(),
            )),
            // Applications that go by the address would take a second user for the first.
            None if is_email_address(name) && !self.store.users_with_equivalent_email(name)?.is_empty() => {
                Err(Error::Mistake(
                    "userId is the email address of an existing user; send that user's name as userId, or their sub"
                        .to_owned(),
                ))
            }
            None => self.save_user(&UserUpdate {
                name: name.to_owned(),
                email: is_email_address(name).then(|| name.to_owned()),
                ..UserUpdate::default()
            }),
        }
    }

    fn create_invitation(
        &self,
        inviter: &Inviter<'_>,
        user: UserId,
        lifetime: Seconds,
        email: Option<OutboxEmail>,
        options: InvitationOptions,
    ) -> Result<Invitation> {
        self.with_user_lock(user, |locked| {
            let mut invitable = locked.invitable(inviter)?;
            let sender = invitable.invited_by().clone();
            if email.is_some() {
                invitable = invitable.via_email()?;
            }
            check_lifetime(lifetime)?;

            let code = self.code_for(email.as_ref());
            let user = invitable.user().clone();
            let made = invitable.issue_invitation(&code, lifetime, options)?;
            if let Some(email) = &email {
                self.store.save_email(email)?;
            }

            let invited_by = made.made_by.display_name();
            match made.made_by {
                // A user can make a site ask again and again.
                InvitedBy::App(_) => self.record_routine_event(
                    LoginEventKind::Invited,
                    user.id,
                    None,
                    Some(&invited_by),
                )?,
                _ => {
                    self.record_event(LoginEventKind::Invited, user.id, None, Some(&invited_by))?
                }
            }

            Ok(Invitation {
                url: self.invitation_url(&code, &user),
                user,
                expires: made.expires,
                is_for_mailbox_only: made.made_by != sender,
                invited_by: made.made_by,
                email_id: email.map(|email| email.id),
            })
        })
    }
}

pub(crate) fn check_lifetime(lifetime: Seconds) -> Result<()> {
    match (1..=MAX_INVITATION_LIFETIME).contains(&lifetime) {
        true => Ok(()),
        false => Err(Error::Mistake(
            "an invitation must expire within the next 30 days".to_owned(),
        )),
    }
}
