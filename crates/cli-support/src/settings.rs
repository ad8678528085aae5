//! Reads and changes single keys of an instance's configuration, and compares the flags of a repeated command with
//! them.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{conflict, failed};
use base::files;
use base::text::MAX_FILE_LEN;
use subtle::ConstantTimeEq;
use toml_edit::{DocumentMut, Item, Value};

use crate::{Instance, ServerRole};

pub fn parse_document(text: &str) -> Result<DocumentMut> {
    base::text::parse_or_tidy(text, base::text::parse_toml).map_err(failed)
}

pub fn read(file: &Path) -> Result<DocumentMut> {
    parse_document(&files::read_text(file, MAX_FILE_LEN)?).map_err(|error| {
        error
            .context(format!("cannot use {}", file.display()))
            .remedy_is("correct that file, and run the same command again")
    })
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
    /// The texts under a key of `ROLE.toml`. A missing file has none, but an unreadable or damaged file is an error.
    pub fn setting(&self, role: ServerRole, key: &str) -> Result<Vec<String>> {
        let file = self.config_file(role);
        if matches!(file.try_exists(), Ok(false)) {
            return Ok(Vec::new());
        }
        Ok(strings_at(&read(&file)?, key))
    }

    /// The path under a key of `ROLE.toml`, as it is written there.
    pub fn path_setting(&self, role: ServerRole, key: &str) -> Result<PathBuf> {
        let file = self.config_file(role);
        let named = strings_at(&read(&file)?, key).pop().ok_or_else(|| {
            failed(format!("{} has no `{key}`", file.display())).remedy_is("add that key")
        })?;
        Ok(named.into())
    }

    /// The path under a key of `ROLE.toml`, if there is one. A relative path starts from the instance's directory.
    pub fn resolved_path(&self, role: ServerRole, key: &str) -> Result<Option<PathBuf>> {
        Ok(self.setting(role, key)?.pop().map(|path| self.etc(&path)))
    }

    /// The instance whose `hsm.toml` is behind the authority's `hsm_socket`. If no other one is, that is this one.
    pub fn active_hsm_instance(&self) -> Result<Self> {
        let Some(active) = self.resolved_path(ServerRole::Authority, "hsm_socket")? else {
            return Ok(self.clone());
        };

        let others = Self::all(&self.root)?.into_iter().filter(Self::is_named);
        let mut unreadable = None;
        for instance in std::iter::once(self.clone()).chain(others) {
            match instance.resolved_path(ServerRole::Hsm, "socket") {
                Ok(Some(socket)) if is_same_socket(&socket, &active) => return Ok(instance),
                Ok(_) => {}
                Err(error) => unreadable = unreadable.or(Some(error)),
            }
        }

        // A file that cannot be read may be the active HSM's.
        unreadable.map_or_else(|| Ok(self.clone()), Err)
    }

    /// Whether the instance's own HSM is SoftHSM2.
    pub fn is_trial(&self) -> bool {
        self.path_setting(ServerRole::Hsm, "module")
            .is_ok_and(|module| module.ends_with("libsofthsm2.so"))
    }

    /// Sets or removes keys of `ROLE.toml`, and keeps its comments. Returns whether that has changed the file.
    pub fn update_settings(
        &self,
        role: ServerRole,
        keys: &[(&str, Option<String>)],
    ) -> Result<bool> {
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
        role: ServerRole,
        key: &str,
    ) -> Result {
        let Some(given) = given else {
            return Ok(());
        };
        let in_force = self.setting(role, key)?;
        if in_force.contains(&given.to_string()) {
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
