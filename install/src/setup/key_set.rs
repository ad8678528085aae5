//! Puts a whole set of new keys into a login's directory, and later deletes the old ones.
//!
//! The files of a set have names of their own, so one write of `verifier.toml` changes all keys at once. A verifier can
//! start between any two writes of this module.

use std::fs;
use std::path::{Path, PathBuf};

use base::Result;
use base::files::{self, Draft, Privacy, raw};
use base::text::{LONGEST_FILE, Text};
use cli_support::console::print_wrapped;
use cli_support::files::at;
use cli_support::{Site, VERIFIER, settings};
use login_server::verifier::{Config, Loaded};
use toml_edit::DocumentMut;

/// In a login's directory, while a change is not finished: the files of the old keys, one name a line.
pub(crate) const OLD_KEYS: &str = "old-keys";
const CUSTOMER: &str = "customer.toml";
/// Stands in for `customer.toml` while that file still pins the old keys.
const NEXT_CUSTOMER: &str = "next-customer.toml";
/// The keys of `verifier.toml` that a set replaces, beside `customer`.
const REPLACED: [&str; 3] = ["server_share", "id_token_keys", "previous"];

pub(crate) struct KeySet {
    /// The text of the new `customer.toml`.
    pub(crate) customer: String,
    /// A `verifier.toml` that has the new values of [`REPLACED`].
    pub(crate) settings: DocumentMut,
    pub(crate) texts: Vec<(PathBuf, String)>,
    pub(crate) secrets: Vec<(String, Text)>,
}

impl KeySet {
    /// Writes these keys, and points the instance's configuration at them. The caller reloads the verifier.
    pub(crate) fn install(&self, site: &Site) -> Result {
        cli_support::files::use_usual_umask();
        let file = site.config("verifier");
        let in_use = Config::read(&file)?.key_files()?;

        let texts = self
            .texts
            .iter()
            .map(|(path, text)| (path.clone(), text.as_bytes()));
        let secrets = self
            .secrets
            .iter()
            .map(|(name, text)| (site.etc(name), text.as_bytes()));
        let wanted = Vec::from_iter(
            texts
                .chain(secrets)
                .filter(|(path, _)| in_use.contains(path)),
        );
        site.refuse_others(wanted.iter().map(|(path, content)| (path, *content)))?;

        for (path, text) in &self.texts {
            files::replace(path, text.as_bytes(), Privacy::Public)?;
        }
        for (name, text) in &self.secrets {
            site.put(&site.etc(name), text.as_bytes(), (VERIFIER, None), 0o600)?;
        }
        files::replace(
            &site.etc(NEXT_CUSTOMER),
            self.customer.as_bytes(),
            Privacy::Public,
        )?;

        // A verifier must be able to start with the new file.
        let text = self.applied_to(settings::read(&file)?).to_string();
        let trial = file.with_added_extension("new");
        files::replace_like(&trial, text.as_bytes(), &file)?;
        let loaded = Loaded::read(&trial);
        fs::remove_file(&trial).map_err(at(&trial))?;
        loaded?;

        list_as_old(site, in_use)?;
        files::replace_like(&file, text.as_bytes(), &file)?;
        settle(site)
    }

    fn applied_to(&self, mut verifier: DocumentMut) -> DocumentMut {
        verifier["customer"] = toml_edit::value(NEXT_CUSTOMER);
        for key in REPLACED {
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
pub(crate) fn settle(site: &Site) -> Result {
    let next = site.etc(NEXT_CUSTOMER);
    let usual = site.etc(CUSTOMER);
    if site.setting("verifier", "customer") == [NEXT_CUSTOMER] {
        // These are about the last split of the old key.
        for record in ["split", "old"].map(|ending| usual.with_added_extension(ending)) {
            raw::remove_if_there(&record).map_err(at(&record))?;
        }
        files::replace(&usual, &files::read(&next, LONGEST_FILE)?, Privacy::Public)?;
        site.change("verifier", &[("customer", Some(CUSTOMER.to_owned()))])?;
    }

    raw::remove_if_there(&next).map_err(at(&next))?;
    delete_drafts(site)
}

/// A killed run may have left a private key in a draft, where it would outlast the key's own file.
pub(crate) fn delete_drafts(site: &Site) -> Result {
    for draft in Draft::left_in(&site.directory()) {
        raw::remove_if_there(&draft).map_err(at(&draft))?;
    }
    Ok(())
}

/// Deletes the old private keys. Only call this if the database opens without them, or another machine still has them.
pub(crate) fn delete_old(site: &Site) -> Result {
    let config = Config::read(&site.config("verifier"))?;
    if let Some(previous) = config.previous.as_ref().filter(|it| it.detached) {
        let mut pins = settings::read(&previous.customer)?;
        if pins.remove("key_file").is_some() {
            let text = pins.to_string();
            files::replace_like(&previous.customer, text.as_bytes(), &previous.customer)?;
        }
    }

    let in_use = Vec::from_iter(config.key_files()?.iter().filter_map(|file| real(file)));
    let is_old = |file: &PathBuf| real(file).is_some_and(|file| !in_use.contains(&file));
    for file in listed(site)?
        .iter()
        .map(|name| site.etc(name))
        .filter(is_old)
    {
        if real(raw::directory(&file)) == real(&site.directory()) && !file.is_symlink() {
            fs::remove_file(&file).map_err(at(&file))?;
        } else {
            let note = format!(
                "the login no longer uses {}. Delete it, unless another program does.",
                file.display()
            );
            print_wrapped("note: ", &note);
        }
    }

    let list = site.etc(OLD_KEYS);
    raw::remove_if_there(&list).map_err(at(&list))
}

/// The path by which a file in the instance's directory names `file`. A restore may put that directory below another
/// root.
pub(crate) fn name_in(site: &Site, file: &Path) -> String {
    let below = file.strip_prefix(site.directory()).map(Path::to_owned);
    let name = below.or_else(|_| std::path::absolute(file));
    name.unwrap_or_else(|_| file.to_owned())
        .display()
        .to_string()
}

/// Adds files to the list of old keys. An interrupted run may have listed others already.
fn list_as_old(site: &Site, old: Vec<PathBuf>) -> Result {
    let mut names = listed(site)?;
    names.extend(old.iter().map(|file| name_in(site, file)));
    names.sort();
    names.dedup();

    let text = names.join("\n") + "\n";
    Ok(files::replace(
        &site.etc(OLD_KEYS),
        text.as_bytes(),
        Privacy::Public,
    )?)
}

fn listed(site: &Site) -> Result<Vec<String>> {
    let list = site.etc(OLD_KEYS);
    if !list.exists() {
        return Ok(Vec::new());
    }
    let text = files::read_text(&list, LONGEST_FILE)?;
    Ok(text.lines().map(str::to_owned).collect())
}

fn real(path: &Path) -> Option<PathBuf> {
    path.canonicalize().ok()
}
