//! Email that is still to be sent. Each is queued in the transaction of the change that it reports, and leaves the
//! outbox only when the mail command has accepted it. So an email may arrive twice, but a restart loses none.

use sql::Access;

use crate::events::What;
use crate::ids::{DeviceId, LetterId};
use crate::mail::Mail;
use crate::records::{Letter, Use, User};
use crate::secrets::Label;
use crate::{DAY, Error, HOUR, Login, MINUTE, Result, Seconds, Secret, random};

/// How long the outbox retries an email. An invitation ends sooner, with its code.
const GIVE_UP_AFTER: Seconds = 7 * DAY;

/// Which emails a mailer takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Duty {
    /// Only announcements of new devices, so that invitations, which anybody can ask for, never delay one.
    Announcements,
    /// Announcements first.
    All,
}

impl Login<'_> {
    /// The next email to send. It is returned again after a delay, unless [`Self::mailed`] is called for it.
    pub fn next_mail(&self, duty: Duty) -> Result<Option<(LetterId, Mail)>> {
        if self.due_letter(duty)?.is_none() {
            return Ok(None);
        }

        let confirmed = self.store.confirmed_time(self.now);
        let is_clock_right = confirmed.is_some_and(|time| self.now - time < MINUTE);
        self.atomically(|| {
            self.store.lock("the outbox")?;
            while let Some(mut letter) = self.due_letter(duty)? {
                if confirmed.is_some_and(|time| time - letter.made_at > GIVE_UP_AFTER) {
                    self.note(What::MailDropped, letter.user, letter.device, None)?;
                } else if let Some(mail) = self.write_out(&letter)? {
                    // Longer than a mail command may take, so that two mailers do not send it at once.
                    letter.due = Some(self.now + (MINUTE << letter.tries.min(6)).min(HOUR));
                    letter.tries += 1;
                    self.store.save_letter(&letter)?;
                    return Ok(Some((letter.id, mail)));
                } else if letter.device.is_none() && !is_clock_right {
                    // The invitation may only seem to have expired. The others can wait too: enrolling needs the D-TAs.
                    break;
                }
                self.store.drop_letter(letter.id)?;
            }
            Ok(None)
        })
    }

    /// Removes emails that were sent, or whose invitations were handed to the operator.
    pub fn mailed(&self, letters: &[LetterId]) -> Result<()> {
        self.in_turns(Access::Shared, letters, |id| self.store.drop_letter(*id))
    }

    /// Makes the emails due that nobody is sending any more. When the only verifier starts, that is all of them. An
    /// import holds its emails for long, so the caller must have the lease for imports.
    pub(crate) fn reopen_outbox(&self, is_start: bool) -> Result<()> {
        loop {
            let held = self.held_letters(is_start)?;
            if held.is_empty() {
                return Ok(());
            }
            self.in_turns(Access::Shared, held, |letter| {
                self.store.save_letter(&Letter {
                    due: Some(self.now),
                    ..letter
                })
            })?;
        }
    }

    pub(crate) fn held_letters(&self, is_start: bool) -> Result<Vec<Letter>> {
        match is_start && self.crew()?.is_empty() {
            true => self.store.held_letters(Seconds::MAX, self.now),
            false => self.store.held_letters(self.now - MINUTE, Seconds::MAX),
        }
    }

    /// An email to `user` that is due now and not saved yet. `None` if no email can reach them.
    pub(crate) fn letter(&self, user: &User, device: Option<DeviceId>) -> Option<Letter> {
        (self.settings.sends_mail && user.email.is_some()).then(|| Letter {
            id: LetterId(random()),
            user: user.id,
            device,
            language: None,
            made_at: self.now,
            due: Some(self.now),
            tries: 0,
        })
    }

    /// The code that this email carries. Deriving it needs the signing key, so a copy of the database does not give it.
    pub(crate) fn code_of(&self, letter: &Letter) -> Secret {
        Secret::derived(
            &self.settings.key,
            Label::LetterCode,
            &letter.id.to_string(),
        )
    }

    fn due_letter(&self, duty: Duty) -> Result<Option<Letter>> {
        match self.store.due_letter(false, self.now)? {
            None if duty == Duty::All => self.store.due_letter(true, self.now),
            found => Ok(found),
        }
    }

    /// `None` if there is nothing to tell any more: the invitation has ended, or the user has no address.
    fn write_out(&self, letter: &Letter) -> Result<Option<Mail>> {
        let mut user = self.store.user(letter.user)?;
        let site = self.settings;
        user.language = user.language.or_else(|| letter.language.clone());

        if let Some(device) = letter.device {
            let device = self.store.device(device)?;
            let page = self.page();
            return Ok(device.and_then(|device| Mail::new_device(&user, &device, &page, site)));
        }

        let code = self.code_of(letter);
        match self.open_code(&code, Use::Enrol) {
            Err(Error::Refused(_)) => Ok(None),
            open => Ok(Mail::invitation(
                &user,
                &self.address_of(&code, &user),
                open?.code.expires,
                site,
            )),
        }
    }
}
