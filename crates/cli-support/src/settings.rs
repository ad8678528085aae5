//! Reads and changes single keys of an instance's configuration, and compares the flags of a repeated command with
//! them.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{conflict, failed};
use base::files;
use base::text::MAX_FILE_LEN;
use subtle::ConstantTimeEq;
use toml_edit::{DocumentMut, Item, Value};

use crate::Instance;

pub fn parse_document(text: &str) -> Result<DocumentMut> {
    base::text::parse_or_tidy(text, base::text::parse_toml).map_err(failed)
}

pub fn read(file: &Path) -> Result<DocumentMut> {
    parse_document(&files::read_text(file, MAX_FILE_LEN)?)
}

/// A value, or each value of an array.
pub fn values(item: &mut Item) -> Vec<&mut Value> {
    match item.as_value_mut() {
        Some(Value::Array(all)) => all.iter_mut().collect(),
        one => one.into_iter().collect(),
    }
}

/// The texts under a key such as `database.url`.
pub fn strings_at(document: &DocumentMut, key: &str) -> Vec<String> {
    let found = (key.split('.')).try_fold(document.as_item(), |item, name| item.get(name));
    let mut found = found.cloned().unwrap_or_default();
    let all = values(&mut found).into_iter();
    all.filter_map(|one| one.as_str().map(str::to_owned))
        .collect()
}

impl Instance {
    /// The texts under a key of `ROLE.toml`.
    pub fn setting(&self, role: &str, key: &str) -> Vec<String> {
        let document = read(&self.config_file(role));
        document.map(|it| strings_at(&it, key)).unwrap_or_default()
    }

    /// The path under a key of `ROLE.toml`, as it is written there.
    pub fn path_setting(&self, role: &str, key: &str) -> Result<PathBuf> {
        let file = self.config_file(role);
        let named = strings_at(&read(&file)?, key).pop().ok_or_else(|| {
            failed(format!("{} has no `{key}`", file.display())).remedy_is("add that key")
        })?;
        Ok(named.into())
    }

    /// The instance whose `hsm.toml` is behind the authority's `hsm_socket`. If no other one is, that is this one.
    pub fn active_hsm_instance(&self) -> Self {
        let socket_of =
            |instance: &Self, role, key| Some(instance.etc(&instance.setting(role, key).pop()?));
        let active = socket_of(self, "authority", "hsm_socket");
        let is_active = |instance: &Self| {
            let own = socket_of(instance, "hsm", "socket");
            own.zip(active.as_ref())
                .is_some_and(|(own, active)| is_same_socket(&own, active))
        };

        let others = Self::all(&self.root).into_iter().filter(Self::is_named);
        let mut all = std::iter::once(self.clone()).chain(others);
        all.find(is_active).unwrap_or_else(|| self.clone())
    }

    /// Whether the instance's own HSM is SoftHSM2.
    pub fn is_trial(&self) -> bool {
        self.path_setting("hsm", "module")
            .is_ok_and(|module| module.ends_with("libsofthsm2.so"))
    }

    /// Sets or removes keys of `ROLE.toml`, and keeps its comments. Returns whether that has changed the file.
    pub fn update_settings(&self, role: &str, keys: &[(&str, Option<String>)]) -> Result<bool> {
        let file = self.config_file(role);
        let mut document = read(&file)?;
        let mut is_changed = false;

        for (key, text) in keys {
            if strings_at(&document, key).first() != text.as_ref() {
                is_changed = true;
                match text {
                    Some(text) => document[key] = toml_edit::value(text),
                    None => drop(document.remove(key)),
                }
            }
        }

        if is_changed {
            files::replace_like(&file, document.to_string().as_bytes(), &file)?;
        }
        Ok(is_changed)
    }

    /// Refuses a flag that was `given` with another value than `ROLE.toml` has under `key`.
    pub fn ensure_setting(
        &self,
        flag: &str,
        given: Option<impl ToString>,
        (role, key): (&str, &str),
    ) -> Result {
        let given = given.map(|it| it.to_string());
        let in_force = self.setting(role, key);
        if given.is_none_or(|given| in_force.contains(&given)) {
            return Ok(());
        }

        let file = self.config_file(role);
        let has = match in_force.is_empty() {
            true => format!("no `{key}`"),
            false => format!("`{key}` = {}", in_force.join(", ")),
        };
        let what = format!(
            "{flag} can no longer be applied: {} has {has}",
            file.display()
        );

        Err(conflict(what).remedy_is("omit the flag, or edit that file and restart its service"))
    }
}

/// A socket exists only while its process runs, so only its directory is resolved.
pub fn is_same_socket(one: &Path, other: &Path) -> bool {
    let resolved = |socket: &Path| {
        let socket = std::path::absolute(socket).ok()?;
        let directory = socket.ancestors().skip(1).find(|path| path.exists())?;
        let below = socket.strip_prefix(directory).ok()?;
        Some(directory.canonicalize().ok()?.join(below))
    };
    resolved(one) == resolved(other)
}

/// Refuses a flag that names a file with other content than the `copy` that an earlier run has made.
pub fn ensure_same_file_content(flag: &str, given: Option<&Path>, copy: &Path) -> Result {
    if given.map_or(Ok(true), |given| has_same_text(given, copy))? {
        return Ok(());
    }

    let what = format!(
        "{flag} can no longer be applied: {} is not a copy of that file",
        copy.display()
    );
    Err(conflict(what).remedy_is("omit the flag, or replace that file and restart its service"))
}

/// Compares in constant time, since both may be secrets. `copy` need not exist.
pub fn has_same_text(given: &Path, copy: &Path) -> Result<bool> {
    let given = files::read_text(given, MAX_FILE_LEN)?;
    let copy = files::read_text(copy, MAX_FILE_LEN);
    Ok(copy.is_ok_and(|copy| copy.trim().as_bytes().ct_eq(given.trim().as_bytes()).into()))
}
