//! Invitations and other single-use codes.
//!
//! Enrolling claims an invitation, but only the device's first login uses it up. So a lost reply does not waste the
//! invitation.

use url::form_urlencoded;

use crate::api::{DeviceName, Invited};
use crate::ids::{LetterId, Maker, UserId};
use crate::names::{is_address, shortened};
use crate::records::{Device, Letter, Pass, State, Use, User};
use crate::settings::{App, Master};
use crate::store::Codes;
use crate::users::Person;
use crate::{DAY, Error, HOUR, Login, MINUTE, Refusal, Result, Seconds, Secret, budgets};

pub const LONGEST_LIFE: Seconds = 30 * DAY;
/// The lifetime of a typed code.
pub(crate) const SHORT_LIFE: Seconds = 5 * MINUTE;
/// How many times one invitation can fetch shares.
const MOST_ATTEMPTS: u32 = 5;

#[derive(Debug)]
pub struct Invitation {
    pub user: User,
    pub url: Secret,
    pub expires: Seconds,
    /// Its place in the outbox. The caller sends it and says so with [`Login::mailed`]; after a crash, the outbox does.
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

/// A code that is currently valid.
pub(crate) struct Open {
    pub(crate) pass: Pass,
    pub(crate) user: User,
}

impl Login<'_> {
    /// An operator's invitation. It replaces every earlier one, whoever made it and however far it has got.
    pub fn invite(&self, user: UserId, life: Seconds, by_mail: bool) -> Result<Invitation> {
        self.as_user(user, || {
            let user = self.store.user(user)?;
            self.store.end_codes(Codes::Enrolments(user.id, None))?;
            let letter = self.letter(&user, None).filter(|_| by_mail);
            let letter = letter.map(|letter| Letter {
                due: None,
                ..letter
            });
            self.invite_by(user, Maker::Operator, life, letter, |_| ())
        })
    }

    /// A site's invitation.
    pub fn invite_verified(&self, app: &App, order: &Verified<'_>) -> Result<Invitation> {
        if !app.may_enrol {
            return Err(Error::OAuth(
                "unauthorized_client",
                "this application does not have may_enrol",
            ));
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
        self.atomically(|| {
            self.invite_by(
                self.verified(&order.who)?,
                Maker::App(app.id.clone()),
                life,
                None,
                |pass| {
                    pass.made_with = Some(self.name_of_secret(app));
                    pass.label = order.label.map(shortened);
                    pass.redirect = order.redirect.map(str::to_owned);
                },
            )
        })
    }

    /// The text message for an invitation. One that a site has ordered counts against the user's budget.
    pub fn text_message(&self, invitation: &Invitation, by_a_site: bool) -> Result<Secret> {
        let (user, settings) = (&invitation.user, self.settings);
        if by_a_site
            && !self.as_user(user.id, || self.afford(&[budgets::text_messages(user.id)]))?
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

    /// Mails an invitation to someone whose name or address a visitor from `network` typed on the page. Returns whether
    /// it did, which the page must not learn.
    pub fn invite_by_mail(
        &self,
        typed: &str,
        language: Option<String>,
        network: &str,
    ) -> Result<bool> {
        let Some(user) = self.meant_by(typed)? else {
            return Ok(false);
        };
        self.atomically(|| {
            self.store.lock("the budgets of mail")?;
            self.store.lock_user(user.id)?;
            let user = self.store.user(user.id)?;
            let Some(mut letter) = self.letter(&user, None).filter(|_| !user.is_disabled()) else {
                return Ok(false);
            };
            let budgets = budgets::asked_mails(user.id, network, self.settings.mails_per_hour);
            if !self.mail_enrols(&user)? || !self.afford(&budgets)? {
                return Ok(false);
            }
            letter.language = language.filter(|language| self.settings.words.has(language));
            self.invite_by(user, Maker::Mail, HOUR, Some(letter), |_| ())?;
            Ok(true)
        })
    }

    /// Reading an invitation does not use it: mail scanners open every link.
    pub fn invited(&self, code: &Secret) -> Result<Invited> {
        let Open { user, pass } = self.open_code(code, Use::Enrol)?;
        Ok(Invited {
            user: user.id,
            name: user.name,
            label: pass.label,
            pin_digits: self.settings.pin_digits,
            takes_proof_v2: true,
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
            || match self.open_code(code, Use::Enrol) {
                Err(Error::Refused(_)) => self.open_code(code, Use::Move),
                open => open,
            },
            |Open { pass, .. }| {
                let kept = pass.label.as_deref().filter(|_| pass.purpose == Use::Move);
                self.claim(&pass, &self.settings.master, device, kept.unwrap_or(label))?;
                Ok(Claim {
                    is_repeated: pass.attempts > 0,
                    invitation: pass.hash,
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
        pass: &Pass,
        master: &Master,
        name: &DeviceName,
        label: &str,
    ) -> Result<()> {
        let identity = name.id();
        // A second share for a known identity would reveal the PIN to a thief of its token.
        if name.user() != pass.user || self.store.device(identity)?.is_some() {
            return Err(Refusal::Malformed.into());
        }
        let others = self.store.devices_of(&[pass.user])?;
        let is_in_use =
            |device: &&Device| device.standing() == State::Active && device.last_login.is_some();
        let moved = (pass.purpose == Use::Move).then_some(true);
        if moved.is_none() && others.iter().filter(is_in_use).count() >= budgets::DEVICES {
            return Err(Refusal::TooManyDevices.into());
        }
        if pass.made_by != Maker::Operator && !self.afford(&[budgets::enrolments(pass.user)])? {
            return Err(Refusal::TooManyEnrolments.into());
        }
        if let Some(abandoned) = pass.device {
            self.store.forget_device(abandoned)?;
        }
        self.store.save_pass(&Pass {
            device: Some(identity),
            attempts: pass.attempts + 1,
            ..pass.clone()
        })?;
        self.store.save_device(&Device {
            identity,
            user: pass.user,
            number: others.last().map_or(1, |last| last.number + 1),
            label: shortened(label),
            master: master.id,
            added_by: pass.made_by.clone(),
            invited_at: pass.made_at,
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

    /// The invitation that this device has claimed and not used up, if it still holds.
    pub(crate) fn claimed_by(&self, device: &Device, user: &User) -> Result<Option<Pass>> {
        match self.store.pass_claimed_by(device.identity)? {
            Some(pass) if self.holds(&pass, user)? => Ok(Some(pass)),
            _ => Ok(None),
        }
    }

    /// A code to type, which `device` makes for its user.
    pub(crate) fn short_code(
        &self,
        device: &Device,
        purpose: Use,
        label: Option<&str>,
    ) -> Result<Secret> {
        let (code, maker) = (Secret::short(), Maker::Device(device.identity));
        self.keep(&Pass {
            label: label.map(str::to_owned),
            ..self.pass(&code, purpose, device.user, maker, SHORT_LIFE)
        })?;
        Ok(code)
    }

    /// Takes an enrolment one step on: `code` replaces the code of `old`. Its maker and its beginning stay.
    pub(crate) fn advance(
        &self,
        old: &Pass,
        code: &Secret,
        purpose: Use,
        life: Seconds,
    ) -> Result<Pass> {
        let next = Pass {
            made_at: old.made_at,
            made_with: old.made_with.clone(),
            ..self.pass(code, purpose, old.user, old.made_by.clone(), life)
        };
        self.keep(&next)?;
        Ok(next)
    }

    /// Opens a code, locks its user, and opens it again for `work`.
    pub(crate) fn with_code<T>(
        &self,
        open: impl Fn() -> Result<Open>,
        work: impl FnOnce(Open) -> Result<T>,
    ) -> Result<T> {
        self.as_user(open()?.user.id, || work(open()?))
    }

    pub(crate) fn open_code(&self, code: &Secret, purpose: Use) -> Result<Open> {
        let pass = self.store.pass(&self.hash_of(code, purpose))?;
        let pass = pass
            .filter(|pass| pass.attempts < MOST_ATTEMPTS)
            .ok_or(Refusal::UnknownCode)?;
        let user = self.store.user(pass.user)?;
        match self.holds(&pass, &user)? {
            true => Ok(Open { pass, user }),
            false => Err(Refusal::UnknownCode.into()),
        }
    }

    /// An open code, if it belongs to the user that a program names.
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
            None => self.save(&Person {
                name: name.to_owned(),
                email: is_address(name).then(|| name.to_owned()),
                ..Person::default()
            }),
        }
    }

    fn invite_by(
        &self,
        user: User,
        maker: Maker,
        life: Seconds,
        letter: Option<Letter>,
        complete: impl FnOnce(&mut Pass),
    ) -> Result<Invitation> {
        if user.is_disabled() {
            return Err(Error::Mistake(format!("{} is disabled", user.name)));
        }
        check_life(life)?;
        let code = letter
            .as_ref()
            .map_or_else(Secret::long, |letter| self.code_of(letter));
        let mut pass = self.pass(&code, Use::Enrol, user.id, maker, life);
        complete(&mut pass);
        self.keep(&pass)?;
        if let Some(letter) = &letter {
            self.store.save_letter(letter)?;
        }
        let maker = pass.made_by.to_string();
        match pass.made_by {
            // A user can make a site ask again and again.
            Maker::App(_) => self.note_routine("invited", user.id, None, Some(&maker))?,
            _ => self.note("invited", user.id, None, Some(&maker))?,
        }
        Ok(Invitation {
            url: self.address_of(&code, &user),
            user,
            expires: pass.expires,
            letter: letter.map(|letter| letter.id),
        })
    }

    fn pass(
        &self,
        code: &Secret,
        purpose: Use,
        user: UserId,
        made_by: Maker,
        life: Seconds,
    ) -> Pass {
        Pass {
            hash: self.hash_of(code, purpose),
            user,
            purpose,
            made_by,
            made_at: self.now,
            expires: self.now + life,
            label: None,
            redirect: None,
            device: None,
            attempts: 0,
            made_with: None,
        }
    }

    /// A maker has one enrolment and one password open for a user. A new one replaces the old, at whatever step.
    fn keep(&self, pass: &Pass) -> Result<()> {
        self.atomically(|| {
            self.store.end_codes(match pass.purpose {
                Use::Password => Codes::Passwords(pass.user, &pass.made_by),
                _ => Codes::Enrolments(pass.user, Some(&pass.made_by)),
            })?;
            self.store.save_pass(pass)
        })
    }

    /// A code holds only while its maker could make it again.
    fn holds(&self, pass: &Pass, user: &User) -> Result<bool> {
        let maker_may = match &pass.made_by {
            Maker::Operator => true,
            Maker::Mail => self.mail_enrols(user)?,
            Maker::App(id) => self.settings.app(id).is_some_and(|app| {
                app.may_enrol
                    && pass
                        .made_with
                        .as_ref()
                        .is_none_or(|secret| *secret == self.name_of_secret(app))
            }),
            Maker::Device(maker) => self.store.device(*maker)?.is_some_and(|device| {
                device.standing() == State::Active
                    && self
                        .settings
                        .masters()
                        .any(|master| master.id == device.master)
            }),
        };
        Ok(maker_may && pass.expires > self.now && !user.is_disabled())
    }

    fn name_of_secret(&self, app: &App) -> String {
        let hash = app.secret_sha256.map(|hash| hash.to_string());
        self.settings
            .key
            .tag(&["application", &hash.unwrap_or_default()])
    }

    fn mail_enrols(&self, user: &User) -> Result<bool> {
        Ok(self.settings.mail_recovery || self.devices(user.id)?.is_empty())
    }

    fn hash_of(&self, code: &Secret, purpose: Use) -> String {
        let purpose = serde_json::json!(purpose);
        let purpose = purpose.as_str().unwrap_or_default();
        self.settings
            .key
            .tag(&["invitation", purpose, &code.as_meant().0])
    }
}

pub(crate) fn check_life(life: Seconds) -> Result<()> {
    match (1..=LONGEST_LIFE).contains(&life) {
        true => Ok(()),
        false => Err(Error::Mistake(
            "an invitation must expire within the next 30 days".to_owned(),
        )),
    }
}
