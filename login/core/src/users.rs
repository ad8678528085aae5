//! Users. Only an operator, or a site that verifies people itself, can define them.

use crate::ids::UserId;
use crate::names::{LONGEST_TEXT, folded, is_address, is_name, shortened};
pub use crate::records::Person;
use crate::records::User;
use crate::store::{Codes, Sessions};
use crate::{Error, Login, Result, budgets, mail, random};

const MOST_GROUPS: usize = 200;

impl Person {
    pub fn check(&self) -> std::result::Result<(), String> {
        let groups = self.groups.as_deref().unwrap_or_default();
        let given = |text: &&String| !text.is_empty();
        if let Some(bad) = groups
            .iter()
            .chain([&self.name])
            .find(|text| !is_name(text))
        {
            return Err(format!(
                "{:?} is not a valid name: expected 1 to {LONGEST_TEXT} bytes of visible text",
                shortened(bad)
            ));
        }
        if groups.len() > MOST_GROUPS {
            return Err(format!("a user can have at most {MOST_GROUPS} groups"));
        }
        if let Some(bad) = self
            .email
            .iter()
            .filter(given)
            .find(|text| !is_address(text))
        {
            return Err(format!(
                "{:?} is not a mail address such as ann@example.com",
                shortened(bad)
            ));
        }
        match self
            .language
            .iter()
            .filter(given)
            .find(|language| mail::words(language).is_none())
        {
            Some(bad) => Err(format!(
                "unknown language {:?}; the languages are {}",
                shortened(bad),
                mail::LANGUAGES.map(|(name, _)| name).join(", ")
            )),
            None => Ok(()),
        }
    }

    pub(crate) fn applied_to(&self, mut user: User) -> User {
        for (field, given) in [
            (&mut user.email, &self.email),
            (&mut user.language, &self.language),
        ] {
            if given.is_some() {
                *field = given.clone().filter(|text| !text.is_empty());
            }
        }
        if let Some(groups) = &self.groups {
            user.groups.clone_from(groups);
        }
        user
    }
}

impl User {
    /// Whether the typed `text` refers to this user.
    pub(crate) fn answers_to(&self, text: &str) -> bool {
        self.email
            .iter()
            .chain([&self.name])
            .any(|own| folded(own) == folded(text))
    }

    /// Whether a program means this user. It may know a look-alike as somebody else, so only ASCII case may differ.
    pub(crate) fn is_exactly(&self, text: &str) -> bool {
        self.email
            .iter()
            .chain([&self.name])
            .any(|own| own.eq_ignore_ascii_case(text))
    }
}

impl Login<'_> {
    pub fn find_user(&self, name: &str) -> Result<Option<User>> {
        match name.contains('\0') {
            true => Ok(None),
            false => self.store.user_named(&folded(name)),
        }
    }

    /// Finds and locks the user with this name. If there is none, nobody else can add one in this transaction.
    pub(crate) fn lock_name(&self, name: &str) -> Result<Option<User>> {
        self.store.lock(&format!("the name {}", folded(name)))?;
        self.with_locked(|| self.find_user(name), |user| user.id, Ok)
    }

    pub fn named(&self, name: &str) -> Result<User> {
        self.find_user(name)?.ok_or_else(|| {
            Error::Mistake(format!("there is no user {name:?}; see `dta user list`"))
        })
    }

    /// Finds a user by name, or by mail address if only one user has it.
    pub(crate) fn meant_by(&self, text: &str) -> Result<Option<User>> {
        match self.find_user(text)? {
            None if !text.contains('\0') => self.store.user_at(text.trim()),
            named => Ok(named),
        }
    }

    /// Whether `name` is some user's `sub`. A token of [`crate::miracl`] with that name would pass for that user's.
    pub(crate) fn is_a_sub(&self, name: &str) -> Result<bool> {
        match folded(name).parse() {
            Ok(id) => Ok(self.store.find_user(id)?.is_some()),
            Err(_) => Ok(false),
        }
    }

    /// Adds a user, unless the name is taken.
    pub fn add(&self, person: &Person) -> Result<User> {
        self.atomically(|| match self.lock_name(&person.name)? {
            None => self.save(person),
            Some(user) => Err(Error::Mistake(format!(
                "{} already exists; use `dta user invite` for a new invitation",
                user.name
            ))),
        })
    }

    /// Adds or updates the user with this name.
    pub fn save(&self, person: &Person) -> Result<User> {
        person.check().map_err(Error::Mistake)?;
        self.atomically(|| {
            let before = self.lock_name(&person.name)?;
            let user = person.applied_to(match before.clone() {
                Some(user) => user,
                None => self.newcomer(&person.name)?,
            });
            self.store.lock_user(user.id)?;
            let what = match before {
                None => "user-added",
                Some(old) if old == user => return Ok(user),
                Some(old) => {
                    // An invitation may have gone to the wrong address.
                    if old.email != user.email {
                        self.store.end_codes(Codes::Of(user.id))?;
                    }
                    "user-changed"
                }
            };
            self.store.save_user(&user)?;
            self.note(what, user.id, None, None)?;
            Ok(user)
        })
    }

    /// Ends the user's sessions, tokens and invitations. The devices stay, and work again if the user is enabled.
    pub fn disable(&self, user: UserId) -> Result<()> {
        self.as_user(user, || {
            self.store.save_user(&User {
                disabled_at: Some(self.now),
                ..self.store.user(user)?
            })?;
            self.store.end_codes(Codes::Of(user))?;
            self.store.end_sessions(Sessions::Of(user))?;
            self.note("user-disabled", user, None, None)
        })
    }

    /// Also forgets the user's wrong PINs without a proof.
    pub fn enable(&self, user: UserId) -> Result<()> {
        self.as_user(user, || {
            let before = self.store.user(user)?;
            if before.is_disabled() {
                // Version 1 of the database kept a disabled user's tokens.
                self.store.end_sessions(Sessions::Of(user))?;
            }
            self.store.save_user(&User {
                disabled_at: None,
                ..before
            })?;
            self.store.refill(&budgets::unproven_tries(user))?;
            self.note("user-enabled", user, None, None)
        })
    }

    pub(crate) fn newcomer(&self, name: &str) -> Result<User> {
        if self.is_a_sub(name)? {
            return Err(Error::Mistake(format!(
                "{name:?} is another user's `sub`, so it cannot be a name"
            )));
        }
        Ok(User {
            id: UserId(random()),
            name: name.to_owned(),
            folded: folded(name),
            email: None,
            groups: Vec::new(),
            language: None,
            disabled_at: None,
        })
    }
}
