//! Users. Only an operator, or a site that verifies people itself, can define them.

use std::collections::HashSet;

use rusqlite::Row;
use serde::{Deserialize, Serialize};
use unicode_normalization::UnicodeNormalization;

use crate::{Error, Login, Result, mail, random};

const LONGEST_TEXT: usize = 254;
const MOST_GROUPS: usize = 200;

/// An update to a user. `None` keeps a field, and an empty value clears it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Person {
    pub name: String,
    pub email: Option<String>,
    pub groups: Option<Vec<String>>,
    pub language: Option<String>,
}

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
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub id: String,
    pub name: String,
    pub email: Option<String>,
    pub groups: Vec<String>,
    pub language: Option<String>,
    pub disabled: bool,
}

impl User {
    fn read(row: &Row<'_>) -> rusqlite::Result<Self> {
        Ok(Self {
            id: row.get("id")?,
            name: row.get("name")?,
            email: row.get("email")?,
            groups: serde_json::from_str(&row.get::<_, String>("groups")?).unwrap_or_default(),
            language: row.get("language")?,
            disabled: row.get::<_, Option<i64>>("disabled_at")?.is_some(),
        })
    }

    /// Whether the typed `text` refers to this user.
    pub(crate) fn answers_to(&self, text: &str) -> bool {
        self.email
            .iter()
            .chain([&self.name])
            .any(|own| folded(own) == folded(text))
    }
}

/// The names of the users that an import changed.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Changes {
    pub added: Vec<String>,
    pub changed: Vec<String>,
    pub disabled: Vec<String>,
    /// Listed, but already disabled. An import does not overrule an operator.
    pub still_disabled: Vec<String>,
}

impl Login<'_> {
    pub fn users(&self) -> Result<Vec<User>> {
        self.rows("SELECT * FROM user ORDER BY folded", [], User::read)
    }

    pub fn find_user(&self, name: &str) -> Result<Option<User>> {
        self.row(
            "SELECT * FROM user WHERE folded = ?",
            [folded(name)],
            User::read,
        )
    }

    pub fn named(&self, name: &str) -> Result<User> {
        self.find_user(name)?.ok_or_else(|| {
            Error::Mistake(format!("there is no user {name:?}; see `dta user list`"))
        })
    }

    pub(crate) fn user(&self, id: &str) -> Result<User> {
        self.row("SELECT * FROM user WHERE id = ?", [id], User::read)?
            .ok_or_else(|| {
                Error::Broken("login.db refers to a user that does not exist".to_owned())
            })
    }

    /// Finds a user by name, or by mail address if only one user has it.
    pub(crate) fn meant_by(&self, text: &str) -> Result<Option<User>> {
        let mut by_mail = self.rows(
            "SELECT * FROM user WHERE email = ? LIMIT 2",
            [text.trim()],
            User::read,
        )?;
        Ok(self
            .find_user(text)?
            .or(by_mail.pop().filter(|_| by_mail.is_empty())))
    }

    /// Adds or updates the user with this name.
    pub fn save(&self, person: &Person) -> Result<User> {
        person.check().map_err(Error::Mistake)?;
        let sql = "INSERT INTO user VALUES (?1, ?2, ?3, nullif(?4, ''), coalesce(?5, '[]'), nullif(?6, ''), NULL)
                   ON CONFLICT (folded) DO UPDATE SET email = nullif(coalesce(?4, email), ''),
                       groups = coalesce(?5, groups), language = nullif(coalesce(?6, language), '')";
        let groups = person
            .groups
            .as_ref()
            .map(|groups| serde_json::json!(groups).to_string());
        self.atomically(|| {
            let before = self.find_user(&person.name)?;
            self.run(
                sql,
                (
                    random::<16>().to_string(),
                    &person.name,
                    folded(&person.name),
                    &person.email,
                    groups,
                    &person.language,
                ),
            )?;
            let user = self.named(&person.name)?;
            // An invitation may have gone to the wrong address.
            if before.as_ref().is_some_and(|old| old.email != user.email) {
                self.run("DELETE FROM invitation WHERE user = ?", [&user.id])?;
            }
            match before {
                None => self.note("user-added", &user.id, None, None)?,
                Some(old) if old != user => self.note("user-changed", &user.id, None, None)?,
                Some(_) => {}
            }
            Ok(user)
        })
    }

    /// Ends the user's sessions and invitations. The devices stay, and work again if the user is enabled.
    pub fn disable(&self, user: &User) -> Result<()> {
        self.atomically(|| {
            self.run(
                "UPDATE user SET disabled_at = ? WHERE id = ?",
                (self.now, &user.id),
            )?;
            self.run("DELETE FROM invitation WHERE user = ?", [&user.id])?;
            self.run(
                "DELETE FROM session WHERE device IN (SELECT identity FROM device WHERE user = ?)",
                [&user.id],
            )?;
            self.note("user-disabled", &user.id, None, None)
        })
    }

    pub fn enable(&self, user: &User) -> Result<()> {
        self.atomically(|| {
            self.run(
                "UPDATE user SET disabled_at = NULL WHERE id = ?",
                [&user.id],
            )?;
            self.note("user-enabled", &user.id, None, None)
        })
    }

    /// Adds or updates `people`, and disables all other users. Without `force`, refuses a list that looks truncated.
    pub fn import(&self, people: &[Person], force: bool) -> Result<Changes> {
        let listed: HashSet<_> = people.iter().map(|person| folded(&person.name)).collect();
        let (stay, gone): (Vec<_>, Vec<_>) = self
            .users()?
            .into_iter()
            .filter(|user| !user.disabled)
            .partition(|user| listed.contains(&folded(&user.name)));
        if !force && gone.len() > stay.len().max(10) {
            return Err(Error::Mistake(format!(
                "this list would disable {} of {} users; if you intend that, pass --force",
                gone.len(),
                gone.len() + stay.len()
            )));
        }
        self.atomically(|| {
            let mut changes = Changes::default();
            for person in people {
                match (self.find_user(&person.name)?, self.save(person)?) {
                    (None, new) => changes.added.push(new.name),
                    (_, user) if user.disabled => changes.still_disabled.push(user.name),
                    (Some(old), new) if old != new => changes.changed.push(new.name),
                    _ => {}
                }
            }
            for user in gone {
                self.disable(&user)?;
                changes.disabled.push(user.name);
            }
            Ok(changes)
        })
    }
}

/// Names that differ only in case, or in how an accent is encoded, count as the same name.
pub(crate) fn folded(name: &str) -> String {
    name.trim().to_lowercase().nfc().collect()
}

/// At most 64 characters, without any that move a terminal's cursor or reverse the text direction.
pub(crate) fn shortened(text: &str) -> String {
    text.trim()
        .chars()
        .filter(|c| is_visible(*c))
        .take(64)
        .collect()
}

fn is_visible(c: char) -> bool {
    !(c.is_control()
        || base::text::is_invisible(c)
        || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}'))
}

fn is_name(text: &str) -> bool {
    (1..=LONGEST_TEXT).contains(&text.len()) && text.trim() == text && text.chars().all(is_visible)
}

/// A single address, with no characters that are special to a mail header or `sendmail`.
pub(crate) fn is_address(text: &str) -> bool {
    let is_part = |part: &str| {
        part.starts_with(|c: char| c.is_alphanumeric() || c == '_')
            && part
                .chars()
                .all(|c| c.is_alphanumeric() || ".-_+'=&#".contains(c))
    };
    text.len() <= LONGEST_TEXT
        && text
            .split_once('@')
            .is_some_and(|(local, host)| is_part(local) && is_part(host))
}
