//! Invitations, and the enrolment of a device.
//!
//! Enrolling claims an invitation, but only the device's first login uses it up. So a lost reply does not waste the
//! invitation.

use url::form_urlencoded;

use crate::access::{Extras, Invitable, Inviter, LONGEST_INVITATION, Open};
use crate::api::{DeviceName, Invited};
use crate::events::What;
use crate::ids::{LetterId, Maker, UserId};
use crate::names::{is_address, shortened};
use crate::records::{Device, Letter, Person, SingleUse, State, Use, User};
use crate::settings::{App, Master};
use crate::store::Codes;
use crate::{Error, HOUR, Login, OAuth, Refusal, Result, Seconds, Secret, budgets, unless_refused};

#[derive(Debug)]
pub struct Invitation {
    pub user: User,
    pub url: Secret,
    pub expires: Seconds,
    pub maker: Maker,
    /// The invitation's email in the outbox. The caller sends it and reports that with [`Login::mailed`]; after a
    /// crash, the outbox sends it.
    pub letter: Option<LetterId>,
}

/// A site's request for an invitation, after it has verified the person.
pub struct Verified<'a> {
    pub who: Who<'a>,
    pub label: Option<&'a str>,
    pub redirect: Option<&'a str>,
    pub expires: Option<Seconds>,
}

pub enum Who<'a> {
    /// A new name adds a user.
    Name(&'a str),
    Sub(UserId),
}

/// A device's claim to an invitation.
#[derive(Debug)]
pub struct Claim {
    /// A name for the invitation that is the same however its code was typed.
    pub invitation: String,
    /// Whether the invitation has fetched shares before.
    pub is_repeated: bool,
}

impl Login<'_> {
    /// An operator's invitation. It replaces every earlier one, whoever made it and however far it has got.
    pub fn invite(&self, user: UserId, life: Seconds, by_mail: bool) -> Result<Invitation> {
        self.invite_as(&Inviter::Operator, user, life, by_mail)
    }

    /// Like [`Self::invite`], for an operator or a member of the help desk.
    pub(crate) fn invite_as(
        &self,
        inviter: &Inviter<'_>,
        user: UserId,
        life: Seconds,
        by_mail: bool,
    ) -> Result<Invitation> {
        self.as_user(user, |_| {
            let letter = self.held_letter(&self.store.user(user)?, by_mail);
            self.store.end_codes(Codes::Enrolments(&[user]))?;
            self.store.lift_withdrawal(user)?;
            self.invite_by(inviter, user, life, letter, Extras::default())
        })
    }

    /// As [`Self::invite`], for those of a few users who still have neither a device nor an invitation. Nothing else may
    /// write.
    pub(super) fn invite_newcomers(
        &self,
        users: &[UserId],
        life: Seconds,
        by_mail: bool,
    ) -> Result<Vec<Invitation>> {
        let mut wanted = Vec::new();
        let mut letters = Vec::new();
        let mut invitations = Vec::new();
        for invitable in self.newcomers_to_invite(users, by_mail && self.settings.sends_mail)? {
            let letter = self.held_letter(invitable.user(), by_mail);
            let code = self.code_for(letter.as_ref());
            invitations.push(Invitation {
                user: invitable.user().clone(),
                url: self.address_of(&code, invitable.user()),
                expires: self.now + life,
                maker: invitable.maker().clone(),
                letter: letter.as_ref().map(|letter| letter.id),
            });
            letters.extend(letter);
            wanted.push((invitable, code));
        }

        self.mint_invitations(wanted, life)?;
        self.store.save_letters(&letters)?;
        let mailed = Vec::from_iter(letters.iter().map(|letter| letter.user));
        self.store.note_mailed(&mailed)?;

        let ids = Vec::from_iter(invitations.iter().map(|one| one.user.id));
        self.note_all(What::Invited, &ids, Some(&Maker::Operator.for_people()))?;
        Ok(invitations)
    }

    /// Puts an invitation into the outbox, if the user still has neither a device nor an invitation. Returns whether it
    /// did. The caller holds the user's lock.
    pub(crate) fn remind(
        &self,
        inviter: &Inviter<'_>,
        user: UserId,
        life: Seconds,
    ) -> Result<bool> {
        let newcomer = self.store.newcomers_among(&[user], self.now)?.pop();
        let Some(letter) = newcomer.and_then(|newcomer| self.letter(&newcomer, None)) else {
            return Ok(false);
        };
        self.invite_by(inviter, user, life, Some(letter), Extras::default())?;
        Ok(true)
    }

    /// An outbox email that the caller sends itself.
    fn held_letter(&self, user: &User, by_mail: bool) -> Option<Letter> {
        let letter = self.letter(user, None).filter(|_| by_mail)?;
        Some(Letter {
            due: None,
            ..letter
        })
    }

    fn code_for(&self, letter: Option<&Letter>) -> Secret {
        letter.map_or_else(Secret::long, |letter| self.code_of(letter))
    }

    /// A site's invitation.
    pub fn invite_verified(&self, app: &App, order: &Verified<'_>) -> Result<Invitation> {
        if !app.may_enrol {
            return Err(
                OAuth::UnauthorizedClient.because("this application does not have may_enrol")
            );
        }
        if order
            .redirect
            .is_some_and(|wanted| app.addresses().all(|known| known != wanted))
        {
            return Err(Error::Mistake(
                "redirectURI is not registered for this application".to_owned(),
            ));
        }

        let life = order
            .expires
            .map_or(HOUR, |time| time.saturating_sub(self.now));
        let extras = Extras {
            label: order.label.map(shortened),
            redirect: order.redirect.map(str::to_owned),
        };

        self.atomically(|| {
            let user = self.verified(&order.who)?;
            self.invite_by(&Inviter::App(app), user.id, life, None, extras)
        })
    }

    /// The text message for an invitation. One that a site has requested counts against the user's quota.
    pub fn text_message(&self, invitation: &Invitation, by_a_site: bool) -> Result<Secret> {
        let user = &invitation.user;
        let settings = self.settings;
        if by_a_site
            && !self.as_user(user.id, |_| self.afford(&[budgets::text_messages(user.id)]))?
        {
            return Err(Error::Mistake(
                "this user has had 10 text messages in a day".to_owned(),
            ));
        }

        let values = [
            ("site", settings.site()),
            ("url", invitation.url.0.as_str()),
        ];
        Ok(Secret(settings.words.say(
            user.language.as_deref(),
            "sms.invitation",
            &values,
        )))
    }

    /// Mails an invitation to someone whose name or address a visitor typed on the page. Returns whether it did, which
    /// the page must not learn.
    pub fn invite_by_mail(&self, typed: &str, language: Option<String>) -> Result<bool> {
        let Some(user) = self.meant_by(typed)? else {
            return Ok(false);
        };

        self.atomically(|| {
            self.store.lock("the budgets of mail")?;
            self.as_user(user.id, |locked| {
                let letter = match locked
                    .invitable(&Inviter::Mail)
                    .and_then(Invitable::by_mail)
                {
                    Ok(invitable) => self.letter(invitable.user(), None),
                    Err(error) if error.is_failure() => return Err(error),
                    Err(_) => None,
                };
                let Some(mut letter) = letter else {
                    return Ok(false);
                };

                let per_hour = self.settings.mails_per_hour;
                if !self.afford(&budgets::asked_mails(user.id, &self.network(), per_hour))? {
                    return Ok(false);
                }

                letter.language = language.filter(|language| self.settings.words.has(language));
                self.invite_by(
                    &Inviter::Mail,
                    user.id,
                    HOUR,
                    Some(letter),
                    Extras::default(),
                )?;
                Ok(true)
            })
        })
    }

    /// Reading an invitation does not use it: mail scanners open every link.
    pub fn invited(&self, code: &Secret) -> Result<Invited> {
        let Open { user, code } = self.open_code(code, Use::Enrol)?;
        Ok(Invited {
            user: user.id,
            name: user.name,
            label: code.label,
            pin_digits: self.settings.pin_digits,
            takes_proof_v2: true,
            no_shares: false,
        })
    }

    /// Whether a device has enrolled by this code lately.
    pub fn was_used(&self, code: &Secret) -> Result<bool> {
        Ok(!self.can_afford(&[budgets::use_of(&self.hash_of(code, Use::Enrol))])?)
    }

    /// Lets `device` claim the invitation. Its shares may be handed out after this.
    pub fn enrol(&self, code: &Secret, device: &DeviceName, label: &str) -> Result<Claim> {
        if device.public_key.len() != 65 {
            return Err(Refusal::Malformed.into());
        }

        self.with_code(
            || match unless_refused(self.open_code(code, Use::Enrol))? {
                Some(open) => Ok(open),
                None => self.open_code(code, Use::Move),
            },
            |_, Open { code, .. }| {
                let kept = code.label.as_deref().filter(|_| code.purpose == Use::Move);
                self.claim(&code, &self.settings.master, device, kept.unwrap_or(label))?;
                Ok(Claim {
                    is_repeated: code.attempts > 0,
                    invitation: code.hash,
                })
            },
        )
    }

    /// Counts a request for shares before it goes to the D-TAs.
    pub fn ask_for_shares(&self, user: UserId) -> Result<()> {
        self.spend_or_refuse(user, budgets::share_fetches(user))
    }

    pub(crate) fn claim(
        &self,
        code: &SingleUse,
        master: &Master,
        name: &DeviceName,
        label: &str,
    ) -> Result<()> {
        let identity = name.id();
        // A second share for a known identity would reveal the PIN to an attacker who has its token.
        if name.user() != code.user || self.store.device(identity)?.is_some() {
            return Err(Refusal::Malformed.into());
        }

        let others = self.store.devices_of(&[code.user])?;
        let is_in_use =
            |device: &&Device| device.standing() == State::Active && device.last_login.is_some();
        let moved = (code.purpose == Use::Move).then_some(true);
        if moved.is_none() && others.iter().filter(is_in_use).count() >= budgets::DEVICES {
            return Err(Refusal::TooManyDevices.into());
        }
        if !code.made_by.is_staff() && !self.afford(&[budgets::enrolments(code.user)])? {
            return Err(Refusal::TooManyEnrolments.into());
        }

        if let Some(abandoned) = code.device {
            self.store.forget_device(abandoned)?;
        }
        self.store.count_claim(code, identity)?;
        self.store.save_device(&Device {
            identity,
            user: code.user,
            number: others.last().map_or(1, |last| last.number + 1),
            label: shortened(label),
            master: master.id,
            added_by: code.made_by.clone(),
            invited_at: code.made_at,
            enrolled_at: self.now,
            last_login: None,
            wrong_in_a_row: 0,
            state: State::Active,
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
        device: &Device,
    ) -> Result<Option<Secret>> {
        let code = self.claimed_by(device, user)?.ok_or(Refusal::Removed)?;
        self.store.end_codes(Codes::One(&code))?;
        self.store
            .spend(&budgets::use_of(&code.hash), self.now, None)?;

        if let Some(before) = device.predecessor() {
            self.complete_move(before, device)?;
            return Ok(None);
        }

        self.store.tell_other_devices(device)?;
        if let Some(letter) = self.letter(user, Some(device.identity)) {
            self.store.save_letter(&letter)?;
        }
        self.note(What::Enrolled, user.id, Some(device.identity), None)?;

        let mut known = self.settings.apps.iter().flat_map(|app| app.addresses());
        Ok(code
            .redirect
            .filter(|to| known.any(|one| one == to))
            .map(Secret))
    }

    /// A valid code, if it belongs to the user that a program names.
    pub(crate) fn open_code_of(&self, name: &str, code: &Secret, purpose: Use) -> Result<Open> {
        let open = self.open_code(code, purpose)?;
        match self.meant_by(name)? {
            Some(user) if user.id == open.user.id && user.is_exactly(name) => Ok(open),
            _ => Err(Refusal::UnknownCode.into()),
        }
    }

    /// The code follows the `#`, so no browser sends it.
    pub(crate) fn address_of(&self, code: &Secret, user: &User) -> Secret {
        // MIRACL's client also reads the user from the URL, after a question mark.
        let named = self.settings.stock.as_ref().map(|_| {
            format!(
                "?user_id={}&",
                form_urlencoded::byte_serialize(user.name.as_bytes()).collect::<String>()
            )
        });

        Secret(format!(
            "{}#{}code={}",
            self.page(),
            named.unwrap_or_default(),
            code.0
        ))
    }

    fn verified(&self, who: &Who<'_>) -> Result<User> {
        let name = match *who {
            Who::Name(name) => name,
            Who::Sub(id) => {
                let unknown = || Error::Mistake("no user has this sub".to_owned());
                self.store.lock_user(id)?;
                return self.store.find_user(id)?.ok_or_else(unknown);
            }
        };

        match self.lock_name(name)? {
            Some(user) if user.name.eq_ignore_ascii_case(name) => Ok(user),
            // The site may have verified somebody else, whose name only looks the same to us.
            Some(_) => Err(Error::Mistake(
                "userId resembles an existing name without being it; send that exact name, or sub"
                    .to_owned(),
            )),
            // Applications that go by the address would take a second user for the first.
            None if is_address(name) && !self.store.users_at_any_form_of(name)?.is_empty() => {
                Err(Error::Mistake(
                    "userId is the mail address of an existing user; send that user's name as userId, or their sub"
                        .to_owned(),
                ))
            }
            None => self.save(&Person {
                name: name.to_owned(),
                email: is_address(name).then(|| name.to_owned()),
                ..Person::default()
            }),
        }
    }

    fn invite_by(
        &self,
        inviter: &Inviter<'_>,
        user: UserId,
        life: Seconds,
        letter: Option<Letter>,
        extras: Extras,
    ) -> Result<Invitation> {
        self.as_user(user, |locked| {
            let invitable = match letter {
                Some(_) => locked.invitable(inviter)?.by_mail()?,
                None => locked.invitable(inviter)?,
            };
            check_life(life)?;

            let code = self.code_for(letter.as_ref());
            let user = invitable.user().clone();
            let made = invitable.invitation(&code, life, extras)?;
            if let Some(letter) = &letter {
                self.store.save_letter(letter)?;
            }

            let maker = made.made_by.for_people();
            match made.made_by {
                // A user can make a site ask again and again.
                Maker::App(_) => self.note_routine(What::Invited, user.id, None, Some(&maker))?,
                _ => self.note(What::Invited, user.id, None, Some(&maker))?,
            }

            Ok(Invitation {
                url: self.address_of(&code, &user),
                user,
                expires: made.expires,
                maker: made.made_by,
                letter: letter.map(|letter| letter.id),
            })
        })
    }
}

pub(crate) fn check_life(life: Seconds) -> Result<()> {
    match (1..=LONGEST_INVITATION).contains(&life) {
        true => Ok(()),
        false => Err(Error::Mistake(
            "an invitation must expire within the next 30 days".to_owned(),
        )),
    }
}
