//! Users. Only an operator, or a site that verifies people itself, can define them.

use std::collections::BTreeSet;

use crate::events::LoginEventKind;
use crate::ids::UserId;
use crate::name_normalisation::{
    MAX_TEXT_LEN, first_invisible, fold_name, is_email_address, is_valid_name, legacy_fold_name,
    normalise_email, shorten,
};
use crate::records::User;
pub use crate::records::UserUpdate;
use crate::translations::is_language;
use crate::{Error, LoginContext, Result, quotas, random};

const MAX_GROUPS: usize = 1_000;

impl UserUpdate {
    pub fn named(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            ..Self::default()
        }
    }

    pub fn check(&self) -> std::result::Result<(), String> {
        let groups = self.groups.as_deref().unwrap_or_default();
        let given = |text: &&String| !text.is_empty();
        let optional = [
            &self.full_name,
            &self.given_name,
            &self.family_name,
            &self.stable_id,
        ];
        let mut names = groups
            .iter()
            .chain([&self.name])
            .chain(optional.into_iter().flatten().filter(given));
        let mut texts = names.clone().chain(&self.email);

        if let Some(bad) =
            texts.find(|text| text.trim() != *text && first_invisible(text).is_none())
        {
            return Err(format!(
                "{:?} begins or ends with a space; remove the space",
                String::from_iter(bad.chars().take(MAX_TEXT_LEN))
            ));
        }

        if let Some(bad) = names.find(|text| !is_valid_name(text)) {
            let why = match first_invisible(bad) {
                Some(hidden) => {
                    format!("it has the invisible character U+{:04X}", u32::from(hidden))
                }
                None => format!("expected 1 to {MAX_TEXT_LEN} bytes of visible text"),
            };
            return Err(format!("{:?} is not a valid name: {why}", shorten(bad)));
        }
        if groups.len() > MAX_GROUPS {
            return Err(format!("a user can have at most {MAX_GROUPS} groups"));
        }

        if let Some(bad) = self
            .email
            .iter()
            .filter(given)
            .find(|text| !is_email_address(text))
        {
            let hidden = first_invisible(bad).map(|hidden| {
                format!(
                    "; it has the invisible character U+{:04X}",
                    u32::from(hidden)
                )
            });
            return Err(format!(
                "{:?} is not an email address such as ann@example.com{}",
                shorten(bad),
                hidden.unwrap_or_default()
            ));
        }

        match self
            .language
            .iter()
            .filter(given)
            .find(|text| !is_language(text))
        {
            Some(bad) => Err(format!(
                "unknown language {:?}; expected a code such as en",
                shorten(bad)
            )),
            None => Ok(()),
        }
    }

    /// Returns `user` with the fields that are given here. The name stays as it is.
    pub(crate) fn applied_to(&self, mut user: User) -> User {
        for (field, given) in [
            (&mut user.email, &self.email),
            (&mut user.language, &self.language),
            (&mut user.full_name, &self.full_name),
            (&mut user.given_name, &self.given_name),
            (&mut user.family_name, &self.family_name),
            (&mut user.stable_id, &self.stable_id),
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
    pub(crate) fn matches_loosely(&self, text: &str) -> bool {
        self.email
            .iter()
            .chain([&self.name])
            .any(|own| normalise_email(own) == normalise_email(text))
    }

    /// Whether a program means this user. It may know a look-alike as somebody else, so only ASCII case may differ.
    pub(crate) fn matches_exactly(&self, text: &str) -> bool {
        self.email
            .iter()
            .chain([&self.name])
            .any(|own| own.eq_ignore_ascii_case(text))
    }
}

impl LoginContext<'_> {
    pub fn find_user(&self, name: &str) -> Result<Option<User>> {
        if name.contains('\0') {
            return Ok(None);
        }
        // An earlier release may have stored two names that are the same by today's rule. Each still finds its user.
        let before = legacy_fold_name(name);
        let today = fold_name(name);
        match self.store.user_named(&before)? {
            None if today != before => self.store.user_named(&today),
            found => Ok(found),
        }
    }

    /// Locks the name, so that nobody else can take it during this transaction.
    pub(crate) fn lock_user_name(&self, name: &str) -> Result<()> {
        self.store.lock(&format!("the name {}", fold_name(name)))
    }

    /// Finds and locks the user with this name. If there is none, nobody else can add one in this transaction.
    pub(crate) fn find_and_lock_user(&self, name: &str) -> Result<Option<User>> {
        self.lock_user_name(name)?;
        self.find_and_lock(|| self.find_user(name), |user| user.id, |_, user| Ok(user))
    }

    pub fn require_user(&self, name: &str) -> Result<User> {
        self.find_user(name)?.ok_or_else(|| {
            Error::Mistake(format!("there is no user {name:?}")).with_advice("see `dta user list`")
        })
    }

    /// Finds a user by name, or by mail address if only one user has it.
    pub(crate) fn find_by_name_or_email(&self, text: &str) -> Result<Option<User>> {
        match self.find_user(text)? {
            None if !text.contains('\0') => {
                let mut found = self.store.users_with_email(text.trim())?;
                Ok(found.pop().filter(|_| found.is_empty()))
            }
            named => Ok(named),
        }
    }

    /// Whether `name` is some user's `sub`. A token of [`crate::miracl`] with that name would pass for that user's.
    pub(crate) fn is_a_sub(&self, name: &str) -> Result<bool> {
        match fold_name(name).parse() {
            Ok(id) => Ok(self.store.find_user(id)?.is_some()),
            Err(_) => Ok(false),
        }
    }

    /// The names of a few others who have this user's address. Applications that go by the address take them for one.
    pub fn users_sharing_address(&self, user: &User) -> Result<Vec<String>> {
        let all = user
            .email
            .as_ref()
            .map(|address| self.store.users_with_equivalent_email(address))
            .transpose()?;
        let others = all
            .into_iter()
            .flatten()
            .filter(|other| other.id != user.id);
        Ok(others.map(|other| other.name).collect())
    }

    /// A list may name any language, but an operator who types one expects texts in it.
    pub fn check_language(&self, person: &UserUpdate) -> Result<()> {
        let words = &self.settings.translations;
        match person
            .language
            .as_ref()
            .filter(|language| !language.is_empty() && !words.has_language(language))
        {
            Some(bad) => Err(Error::Mistake(format!(
                "unknown language {:?}; the languages are {}",
                shorten(bad),
                words.languages().join(", ")
            ))),
            None => Ok(()),
        }
    }

    /// Adds a user, unless the name is taken.
    pub fn add_user(&self, person: &UserUpdate) -> Result<User> {
        self.atomically(|| match self.find_and_lock_user(&person.name)? {
            None => self.save_user(person),
            Some(user) if user.is_disabled() => Err(Error::Exists(format!("{} already exists, and is disabled", user.name))
                .with_advice("to give the name to somebody else, first run `dta user remove` or `dta user rename`")),
            Some(user) => Err(Error::Exists(format!("{} already exists", user.name))
                .with_advice("use `dta user invite` for a new invitation")),
        })
    }

    /// Adds a few people of an import, whom its plan has checked. Leaves out those whose names have been taken since.
    /// Needs an exclusive transaction.
    pub(crate) fn add_imported_users(&self, people: &[&UserUpdate]) -> Result<()> {
        let forms = |person: &UserUpdate| [legacy_fold_name(&person.name), fold_name(&person.name)];
        let wanted = BTreeSet::from_iter(people.iter().flat_map(|person| forms(person)));
        let found = self.store.users_named(&Vec::from_iter(wanted))?;
        let mut taken = BTreeSet::from_iter(found.into_iter().map(|user| user.folded));

        let mut users = Vec::new();
        for person in people {
            if forms(person).iter().any(|name| taken.contains(name))
                || self.is_a_sub(&person.name)?
            {
                continue;
            }
            let user = self.new_user(&person.name)?;
            taken.insert(user.folded.clone());
            users.push(person.applied_to(user));
        }

        self.record_added_users(&users)?;
        self.store.save_users(&users)
    }

    /// Adds or updates the user with this name.
    pub fn save_user(&self, person: &UserUpdate) -> Result<User> {
        person.check().map_err(Error::Mistake)?;
        self.atomically(|| {
            let before = self.find_and_lock_user(&person.name)?;
            let user = match before.clone() {
                Some(user) => user,
                None => self.new_user(&person.name)?,
            };

            self.store.lock_user(user.id)?;
            self.replace_user(before.as_ref(), user, person)
        })
    }

    /// Updates this user, who also takes the person's name. The `sub` and the devices stay.
    pub fn update_user(&self, user: UserId, person: &UserUpdate) -> Result<User> {
        person.check().map_err(Error::Mistake)?;
        self.atomically(|| {
            self.lock_user_name(&person.name)?;
            self.store.lock_user(user)?;

            let before = self.store.user(user)?;
            if let Some(other) = self
                .find_user(&person.name)?
                .filter(|other| other.id != user)
            {
                return Err(Error::Exists(format!(
                    "{} already exists; rename or remove that user first",
                    other.name
                )));
            }

            let User { name, folded, .. } = match person.name == before.name {
                true => before.clone(),
                false => self.new_user(&person.name)?,
            };
            let renamed = User {
                name,
                folded,
                ..before.clone()
            };
            self.replace_user(Some(&before), renamed, person)
        })
    }

    /// Stores `user` with what `person` says, in the place of `before`.
    pub(super) fn replace_user(
        &self,
        before: Option<&User>,
        user: User,
        person: &UserUpdate,
    ) -> Result<User> {
        let user = person.applied_to(user);
        if let Some(old) = before.filter(|_| person.email.is_some()) {
            self.take_over_address(old, &user)?;
        }

        match before {
            None => self.record_added_users(std::slice::from_ref(&user))?,
            Some(old) if *old == user => return Ok(user),
            Some(old) => {
                self.apply_user_change(old, &user)?;
                // The earlier invitation may have gone to the wrong address, so an import invites the new one.
                // Another spelling of the same mailbox does not lift a withdrawal.
                let is_same_mailbox = user.email.as_ref().is_some_and(|new| old.has_address(new));
                if old.email != user.email
                    && !(is_same_mailbox && self.store.is_withdrawn(user.id)?)
                {
                    self.store.forget_invited(user.id)?;
                }
                self.record_changed_user(old, &user)?;
            }
        }

        self.store.save_user(&user)?;
        Ok(user)
    }

    /// Forgets the user and the devices. Whoever gets the name next is somebody else, with another `sub`.
    pub fn remove_user(&self, user: UserId) -> Result<()> {
        self.with_user_lock(user, |_| {
            let name = self.store.user(user)?.name;
            if self.store.devices_of(&[user])?.iter().any(|device| device.owed) {
                return Err(Error::Mistake(format!(
                    "a D-TA has not confirmed the revocation of a device of {name}; disable the user until the revocation is confirmed"
                )));
            }

            self.end_users(&[user])?;
            self.store.forget_invited(user)?;
            self.store.forget_disabled_by_help_desk(&[user])?;
            self.store.delete_user(user)?;
            self.record_event_with_detail(LoginEventKind::UserRemoved, user, &name)
        })
    }

    /// Ends the user's sessions, tokens and invitations, also those that they made for others. The devices stay, and work again if the user is enabled.
    pub fn disable_user(&self, user: UserId) -> Result<()> {
        self.with_user_lock(user, |_| {
            self.store.forget_disabled_by_help_desk(&[user])?;
            self.disable_users(vec![self.store.user(user)?], false)
        })
    }

    /// Whether the help desk has disabled this user, and nobody else has wanted them disabled since.
    pub fn is_disabled_by_help_desk(&self, user: &User) -> Result<bool> {
        // A verifier of 0.5.0 leaves the memo when it enables or disables the user, so the times must agree.
        Ok(user.is_disabled() && self.store.disabled_by_help_desk_at(user.id)? == user.disabled_at)
    }

    /// Disables a few users whom an import's list lacks. Whoever is disabled already stays as they are, except that the
    /// help desk can no longer enable them. Nothing else may write.
    pub(crate) fn disable_unlisted(&self, users: &[UserId]) -> Result<()> {
        self.store.forget_disabled_by_help_desk(users)?;

        let mut users = self.store.users_among(users)?;
        users.retain(|user| !user.is_disabled());
        self.disable_users(users, true)
    }

    fn disable_users(&self, mut users: Vec<User>, by_import: bool) -> Result<()> {
        for user in &mut users {
            (user.disabled_at, user.unlisted_at) = (Some(self.now), by_import.then_some(self.now));
        }
        let ids = Vec::from_iter(users.iter().map(|user| user.id));
        self.store.save_users(&users)?;
        self.end_users(&ids)?;
        self.record_event_for_all(LoginEventKind::UserDisabled, &ids, None)
    }

    /// Enables the user, and forgets their wrong PINs without a proof.
    pub fn enable_user(&self, user: UserId) -> Result<()> {
        self.with_user_lock(user, |_| {
            let before = self.store.user(user)?;
            if before.is_disabled() {
                // Version 1 of the database kept a disabled user's tokens.
                self.end_users(&[user])?;
                self.store.forget_disabled_by_help_desk(&[user])?;
            }

            self.store.save_user(&User {
                disabled_at: None,
                unlisted_at: None,
                ..before
            })?;
            self.store
                .reset_quota(&quotas::unproven_pin_attempts(user))?;
            self.record_event(LoginEventKind::UserEnabled, user, None, None)
        })
    }

    pub(crate) fn new_user(&self, name: &str) -> Result<User> {
        if self.is_a_sub(name)? {
            return Err(Error::Mistake(format!(
                "{name:?} is another user's `sub`, so it cannot be a name"
            )));
        }

        Ok(User {
            id: UserId(random()),
            name: name.to_owned(),
            folded: fold_name(name),
            email: None,
            groups: Vec::new(),
            language: None,
            disabled_at: None,
            full_name: None,
            given_name: None,
            family_name: None,
            stable_id: None,
            unlisted_at: None,
        })
    }
}
