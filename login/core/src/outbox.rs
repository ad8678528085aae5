//! Email that is still to be sent. Each is queued in the transaction of the change that it reports, and leaves the
//! outbox only when the mail command has accepted it. So an email may arrive twice, but a restart loses none.

use sql::TransactionAccess;

use crate::email::EmailMessage;
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, OutboxEmailId};
use crate::records::{CodePurpose, OutboxEmail, User};
use crate::secrets::MacLabel;
use crate::{DAY, Error, HOUR, LoginContext, MINUTE, Result, Seconds, SecretText, random};

/// How long the outbox retries an email. An invitation ends sooner, with its code.
const GIVE_UP_AFTER: Seconds = 7 * DAY;

const WILL_RETRY: &str =
    "the mail server did not accept it; it is retried until the invitation ends";
const WILL_NOT_RETRY: &str = "the mail server did not accept it, and it is not retried";

/// Which emails a mailer takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MailerScope {
    /// Only announcements of new devices, so that invitations, which anybody can ask for, never delay one.
    Announcements,
    /// Announcements first.
    All,
}

impl LoginContext<'_> {
    /// The next email to send. It is returned again after a delay, unless [`Self::mark_sent`] is called for it.
    pub fn next_email(&self, scope: MailerScope) -> Result<Option<(OutboxEmailId, EmailMessage)>> {
        if self.due_email(scope)?.is_none() {
            return Ok(None);
        }

        let confirmed = self.store.confirmed_time(self.now);
        let is_clock_right = confirmed.is_some_and(|time| self.now - time < MINUTE);
        self.atomically(|| {
            self.store.lock("the outbox")?;
            while let Some(mut queued) = self.due_email(scope)? {
                if confirmed.is_some_and(|time| time - queued.made_at > GIVE_UP_AFTER) {
                    self.record_event(
                        LoginEventKind::MailDropped,
                        queued.user,
                        queued.device,
                        None,
                    )?;
                    self.store.update_undelivered(|counts| counts.emails += 1)?;
                } else if let Some(message) = self.compose_email(&queued)? {
                    // Longer than a mail command may take, so that two mailers do not send it at once.
                    queued.due = Some(self.now + (MINUTE << queued.tries.min(6)).min(HOUR));
                    queued.tries += 1;
                    self.store.save_email(&queued)?;
                    return Ok(Some((queued.id, message)));
                } else if queued.device.is_none() && !is_clock_right {
                    // The invitation may only seem to have expired. The others can wait too: enrolling needs the D-TAs.
                    break;
                }
                self.store.drop_email(queued.id)?;
            }
            Ok(None)
        })
    }

    /// How many emails about new devices the mail command has not accepted at their first attempt.
    pub fn count_failing_emails(&self) -> Result<u32> {
        self.store.count_retried_emails()
    }

    /// Removes emails that were sent. An invitation whose failure is in the events gets an event for its success too.
    pub fn mark_sent(&self, ids: &[OutboxEmailId]) -> Result<()> {
        self.in_batches(TransactionAccess::Shared, ids, |id| {
            if let Some(queued) = self.queued_invitation(*id)?.filter(|one| one.tries > 1) {
                self.record_event(LoginEventKind::InvitationSent, queued.user, None, None)?;
            }
            self.store.drop_email(*id)
        })
    }

    /// Records that an email from [`Self::next_email`] has failed, if it is an invitation and this was its first attempt.
    pub fn mark_failed(&self, id: OutboxEmailId) -> Result<()> {
        match self.queued_invitation(id)?.filter(|one| one.tries == 1) {
            Some(queued) => self.record_event_with_detail(
                LoginEventKind::InvitationNotSent,
                queued.user,
                WILL_RETRY,
            ),
            None => Ok(()),
        }
    }

    /// Removes the emails of invitations that their caller could not send, and hands to the operator instead.
    pub fn mark_abandoned(&self, ids: &[OutboxEmailId]) -> Result<()> {
        self.in_batches(TransactionAccess::Shared, ids, |id| {
            if let Some(queued) = self.queued_invitation(*id)? {
                let kind = LoginEventKind::InvitationNotSent;
                self.record_event_with_detail(kind, queued.user, WILL_NOT_RETRY)?;
            }
            self.store.drop_email(*id)
        })
    }

    fn queued_invitation(&self, id: OutboxEmailId) -> Result<Option<OutboxEmail>> {
        let queued = self.store.queued_email(id)?;
        Ok(queued.filter(|queued| queued.device.is_none()))
    }

    /// Makes the emails due that nobody is sending any more. When the only verifier starts, that is all of them. An
    /// import holds its emails for long, so the caller must have the lease for imports.
    pub(crate) fn requeue_held_emails(&self, is_start: bool) -> Result<()> {
        loop {
            let held = self.held_emails(is_start)?;
            if held.is_empty() {
                return Ok(());
            }
            self.in_batches(TransactionAccess::Shared, held, |queued| {
                self.store.save_email(&OutboxEmail {
                    due: Some(self.now),
                    ..queued
                })
            })?;
        }
    }

    pub(crate) fn held_emails(&self, is_start: bool) -> Result<Vec<OutboxEmail>> {
        match is_start && self.cluster_members()?.is_empty() {
            true => self.store.held_emails(Seconds::MAX, self.now),
            false => self.store.held_emails(self.now - MINUTE, Seconds::MAX),
        }
    }

    /// An email to `user` that is due now and not saved yet. `None` if no email can reach them.
    pub(crate) fn new_outbox_email(
        &self,
        user: &User,
        device: Option<DeviceId>,
    ) -> Option<OutboxEmail> {
        (self.settings.sends_email && user.email.is_some()).then(|| OutboxEmail {
            id: OutboxEmailId(random()),
            user: user.id,
            device,
            language: None,
            made_at: self.now,
            due: Some(self.now),
            tries: 0,
        })
    }

    /// The code that this email carries. Deriving it needs the signing key, so a copy of the database does not give it.
    pub(crate) fn derive_invitation_code(&self, queued: &OutboxEmail) -> SecretText {
        SecretText::derive(
            &self.settings.key,
            MacLabel::EmailCode,
            &queued.id.to_string(),
        )
    }

    fn due_email(&self, scope: MailerScope) -> Result<Option<OutboxEmail>> {
        match self.store.due_email(false, self.now)? {
            None if scope == MailerScope::All => self.store.due_email(true, self.now),
            found => Ok(found),
        }
    }

    /// `None` if there is nothing to tell any more: the invitation has ended, or the user has no address.
    fn compose_email(&self, queued: &OutboxEmail) -> Result<Option<EmailMessage>> {
        let mut user = self.store.user(queued.user)?;
        let settings = self.settings;
        user.language = user.language.or_else(|| queued.language.clone());

        if let Some(device) = queued.device {
            let all = self.devices(user.id)?;
            let Some(device) = all.iter().find(|one| one.identity == device) else {
                return Ok(None);
            };
            let is_change = device.before_change_of_pin(&all).is_some();
            return Ok(EmailMessage::new_device(
                &user,
                device,
                is_change,
                &self.page_url(),
                settings,
            ));
        }

        let code = self.derive_invitation_code(queued);
        match self.validate_code(&code, CodePurpose::Enrol) {
            Err(Error::Refused(_)) => Ok(None),
            open => Ok(EmailMessage::invitation(
                &user,
                &self.invitation_url(&code, &user),
                open?.code.expires,
                settings,
            )),
        }
    }
}
