//! Puts a whole set of new keys into a login's directory, and later deletes the old ones.
//!
//! The files of a set have names of their own, so one write of `verifier.toml` changes all keys at once. A verifier can
//! start between any two writes of this module.

use std::fs;
use std::path::{Path, PathBuf};

use base::Result;
use base::files::{self, DraftFile, low_level};
use base::text::{MAX_FILE_LEN, ZeroizingText};
use cli_support::instance_files::create_error;
use cli_support::terminal_io::print_wrapped;
use cli_support::{Instance, ServerRole, VERIFIER_USER, settings};
use login_server::verifier::{Config, LoadedVerifierConfig};
use toml_edit::DocumentMut;

use crate::facts;
use crate::writing::{remove_if_exists, write_private, write_public};

/// In a login's directory, while a change is not finished: the files of the old keys, one name a line.
pub(crate) const OLD_KEYS_FILE: &str = "old-keys";
const CUSTOMER: &str = "customer.toml";
/// Stands in for `customer.toml` while that file still pins the old keys.
const NEXT_CUSTOMER: &str = "next-customer.toml";
/// The keys of `verifier.toml` that a set replaces, beside `customer`.
const REPLACED_SETTINGS: [&str; 3] = ["server_share", "id_token_keys", "previous"];

pub(crate) struct LoginKeySet {
    /// The text of the new `customer.toml`.
    pub(crate) customer: String,
    /// A `verifier.toml` that has the new values of [`REPLACED_SETTINGS`].
    pub(crate) settings: DocumentMut,
    pub(crate) texts: Vec<(PathBuf, String)>,
    pub(crate) secrets: Vec<(String, ZeroizingText)>,
}

impl LoginKeySet {
    /// Writes these keys, and points the instance's configuration at them. The caller reloads the verifier.
    pub(crate) fn install(&self, instance: &Instance) -> Result {
        cli_support::instance_files::set_default_umask();
        let file = instance.config_file(ServerRole::Verifier);
        let in_use = Config::read(&file)?.key_files()?;

        let secrets = Vec::from_iter(
            (self.secrets.iter()).map(|(name, text)| (instance.etc(name), text.as_bytes())),
        );
        let texts = (self.texts.iter()).map(|(path, text)| (path, text.as_bytes()));
        let wanted = texts.chain(secrets.iter().map(|(path, bytes)| (path, *bytes)));
        instance.ensure_same_or_absent(wanted.filter(|(path, _)| in_use.contains(path)))?;

        for (path, text) in &self.texts {
            write_public(path, text)?;
        }
        for (path, secret) in &secrets {
            write_private(instance, path, secret, VERIFIER_USER)?;
        }
        write_public(&instance.etc(NEXT_CUSTOMER), &self.customer)?;

        // A verifier must be able to start with the new file.
        let text = self.applied_to(settings::read(&file)?).to_string();
        let trial = file.with_added_extension("new");
        files::replace_like(&trial, text.as_bytes(), &file)?;
        let loaded = LoadedVerifierConfig::read(&trial);
        fs::remove_file(&trial).map_err(create_error(&trial))?;
        loaded?;

        list_as_old(instance, in_use)?;
        files::replace_like(&file, text.as_bytes(), &file)?;
        finalise(instance)
    }

    fn applied_to(&self, mut verifier: DocumentMut) -> DocumentMut {
        verifier["customer"] = toml_edit::value(NEXT_CUSTOMER);
        for key in REPLACED_SETTINGS {
            verifier.insert(key, self.settings[key].clone());
        }

        // The keys of MIRACL's client were stolen with the others, and its devices cannot move.
        let is_stolen = self.settings["previous"]
            .get("new_pin")
            .and_then(|it| it.as_bool());
        if is_stolen == Some(true) {
            for key in ["stock_clients", "stock_customer", "stock_server_share"] {
                verifier.remove(key);
            }
        }
        verifier
    }
}

/// Gives the new `customer.toml` its usual name, which the manual's commands use. It does nothing a second time.
pub(crate) fn finalise(instance: &Instance) -> Result {
    let next = instance.etc(NEXT_CUSTOMER);
    let usual = instance.etc(CUSTOMER);
    if instance.setting(ServerRole::Verifier, "customer")? == [NEXT_CUSTOMER] {
        // These are about the last split of the old key.
        for record in ["split", "old"].map(|ending| usual.with_added_extension(ending)) {
            remove_if_exists(&record)?;
        }
        write_public(&usual, files::read(&next, MAX_FILE_LEN)?)?;
        instance.update_settings(
            ServerRole::Verifier,
            &[("customer", Some(CUSTOMER.to_owned()))],
        )?;
    }

    remove_if_exists(&next)?;
    delete_drafts(instance)
}

/// A killed run may have left a private key in a draft, where it would outlast the key's own file.
pub(crate) fn delete_drafts(instance: &Instance) -> Result {
    for draft in DraftFile::leftovers_in(&instance.config_dir()) {
        remove_if_exists(&draft)?;
    }
    Ok(())
}

/// Deletes the old private keys. Only call this if the database opens without them, or another machine still has them.
pub(crate) fn delete_old(instance: &Instance) -> Result {
    let config = facts::verifier_config(instance)?;
    if let Some(previous) = config.previous.as_ref().filter(|it| it.detached) {
        let mut pins = settings::read(&previous.customer)?;
        if pins.remove("key_file").is_some() {
            let text = pins.to_string();
            files::replace_like(&previous.customer, text.as_bytes(), &previous.customer)?;
        }
    }

    let key_files = config.key_files()?;
    let in_use = Vec::from_iter(key_files.iter().filter_map(|file| real_path(file)));
    for name in read_old_key_list(instance)? {
        let file = instance.etc(&name);
        if real_path(&file).is_none_or(|file| in_use.contains(&file)) {
            continue;
        }
        if real_path(low_level::parent_directory(&file)) == real_path(&instance.config_dir())
            && !facts::is_symlink(&file)?
        {
            fs::remove_file(&file).map_err(create_error(&file))?;
        } else {
            let note = format!(
                "the login service no longer uses {}. Delete it, unless another program uses it.",
                file.display()
            );
            print_wrapped("note: ", &note);
        }
    }

    let list = instance.etc(OLD_KEYS_FILE);
    remove_if_exists(&list)
}

/// The path by which a file in the instance's directory names `file`. A restore may put that directory below another
/// root.
pub(crate) fn config_path(instance: &Instance, file: &Path) -> String {
    let below = file.strip_prefix(instance.config_dir()).map(Path::to_owned);
    let name = below.or_else(|_| std::path::absolute(file));
    name.unwrap_or_else(|_| file.to_owned())
        .display()
        .to_string()
}

/// Adds files to the list of old keys. An interrupted run may have listed others already.
fn list_as_old(instance: &Instance, old: Vec<PathBuf>) -> Result {
    let mut names = read_old_key_list(instance)?;
    names.extend(old.iter().map(|file| config_path(instance, file)));
    names.sort();
    names.dedup();

    write_public(&instance.etc(OLD_KEYS_FILE), names.join("\n") + "\n")
}

fn read_old_key_list(instance: &Instance) -> Result<Vec<String>> {
    let list = instance.etc(OLD_KEYS_FILE);
    if !facts::exists(&list)? {
        return Ok(Vec::new());
    }
    let text = files::read_text(&list, MAX_FILE_LEN)?;
    Ok(text.lines().map(str::to_owned).collect())
}

fn real_path(path: &Path) -> Option<PathBuf> {
    path.canonicalize().ok()
}
