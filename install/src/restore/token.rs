//! Connects the machine to the HSM of a restore: the one in its configuration, another of the D-TA's, or a new one.

use std::fs;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::{Error, Result};
use ceremony::cli::SERVICE_USER;
use cli_support::Site;
use cli_support::console::{self, Needed};
use cli_support::files::{at, entries};
use cli_support::settings::expect_copy;
use hsm::PinSource;
use quorum::Name;

use super::dta::DtaRestore;
use crate::backup::real;
use crate::hsms::{CurrentHsm, HsmService};
use crate::questions::{ask, existing, label, read_pin};
use crate::setup::software_token;
use crate::steps;

const NEW_HSM: Needed = Needed {
    what: "the new HSM",
    instead: "pass --module and --token-label",
};

impl DtaRestore<'_> {
    /// The instance whose `hsm.toml` leads to the HSM of this restore. That is the active HSM's, unless the flags name
    /// another token. A token that no instance is configured for takes the place of the D-TA's own.
    pub(super) fn hsm_site(&self) -> Site {
        let flags = &self.flags.token;
        if !self.flags.new_hsm && flags.token_label.is_none() && flags.token_serial.is_none() {
            return self.site.active_hsm_instance();
        }

        let is_named = |hsm: &CurrentHsm| {
            let fits = |given: &Option<String>, own: &Name| {
                given.as_ref().is_none_or(|it| it == own.as_str())
            };
            !self.flags.new_hsm
                && fits(&flags.token_label, &hsm.key.token_label)
                && fits(&flags.token_serial, &hsm.key.hsm)
        };

        let hsms = CurrentHsm::all(self.site, self.backup.chain().current(), None);
        match hsms
            .into_iter()
            .filter(is_named)
            .find_map(|hsm| self.instance_of(hsm))
        {
            Some(instance) => instance,
            None if self.site.has("hsm") => self.site.clone(),
            None => self.site.active_hsm_instance(),
        }
    }

    /// The instance that the backup records for this HSM, or else the one whose configuration names its token.
    fn instance_of(&self, hsm: CurrentHsm) -> Option<Site> {
        let configuration = &self.restore.configuration;
        let Some(name) = configuration.hsm_serials.get(hsm.key.hsm.as_str()) else {
            return hsm
                .service
                .filter(HsmService::has_unit)
                .map(|service| service.instance);
        };

        let is_another = configuration.hsm_instances.contains(name);
        Some(if is_another {
            Site::at(name, &self.site.root)
        } else {
            self.site.clone()
        })
    }

    /// Gets the token's name and PIN, and tries the HSM as its service will.
    pub(super) fn reach_the_hsm(&self) -> Result {
        let site = &self.hsm_site();
        let has_own_token = site.etc("softhsm2.conf").exists() && site.is_trial();
        if has_own_token && site.tokens().exists() {
            site.give_all(&site.tokens(), SERVICE_USER)?;
        }

        let is_own_token_meant = has_own_token && !self.names_a_token();
        let makes_a_token = is_own_token_meant && self.flags.new_hsm;
        if is_own_token_meant && !makes_a_token {
            expect_tokens(site).map_err(|error| self.offer_other_hsms(error))?;
        }
        let mut keys = self.token_settings(site, makes_a_token)?;

        // The lost HSM's PIN must not cost the new one an attempt.
        let mut file = pin_file(site)?;
        let given = self.flags.token.pin_file.as_deref();
        let is_stale = !file.exists() || self.flags.new_hsm || self.names_a_token();
        let is_typed = given.is_none() && is_stale && !makes_a_token;
        if is_typed || given.is_some() {
            let pin = read_pin(given)?;
            if !self.owns_pin_file(&file) {
                file = site.etc("pin");
                keys.push(("pin_file", Some("pin".to_owned())));
                let note = format!(
                    "hsm.toml named a PIN file outside --root, which stays as it is. The PIN goes to {}.",
                    file.display()
                );
                console::print_wrapped("note: ", &note);
            }

            self.keep_old(&file)?;
            fs::create_dir_all(file.with_file_name("")).map_err(at(&file))?;
            // Root loads the vendor's library as this file's owner.
            site.put(&file, pin.as_bytes(), (SERVICE_USER, None), 0o600)?;
        }

        self.configure(site, &keys)?;
        if makes_a_token {
            software_token(site)?;
        }

        let tried = steps::try_hsm(site);
        // The next run asks again, and spends none of the token's attempts on the same PIN.
        if tried.is_err() && is_typed {
            fs::remove_file(&file).map_err(at(&file))?;
        }
        tried.map_err(|error| self.offer_other_hsms(self.name_missing_files(error)))
    }

    /// Begins an error's remedy with the files that the old machine had, and that neither the backup nor this machine has.
    fn name_missing_files(&self, error: Error) -> Error {
        let paths = self
            .restore
            .configuration
            .left_out
            .iter()
            .map(|it| &it.path);
        let missing = paths.filter(|path| !path.exists());
        let missing = Vec::from_iter(missing.map(|path| format!("{path:?}")));
        if missing.is_empty() {
            return error;
        }

        let remedy = format!(
            "if the HSM's library needs a file that no backup holds, put your kept copy back: {}. Otherwise {}",
            missing.join(", "),
            error.remedy().unwrap_or_default()
        );
        error.remedy_is(remedy)
    }

    /// Once the state is back: refuses each flag that names another token or PIN.
    pub(super) fn expect_token_in_force(&self) -> Result {
        let site = self.site.active_hsm_instance();
        for (key, given) in self.named_token() {
            let flag = format!("--{}", key.replace('_', "-"));
            site.expect_setting(&flag, given, ("hsm", key))?;
        }
        expect_copy(
            "--pin-file",
            self.flags.token.pin_file.as_deref(),
            &pin_file(&site)?,
        )
    }

    /// Adds to an error's remedy what this D-TA can do without the HSM that was tried.
    pub(super) fn offer_other_hsms(&self, error: Error) -> Error {
        if self.flags.new_hsm {
            return error;
        }

        let manifest = self.backup.chain().current();
        let tokens = manifest
            .hsm_keys
            .iter()
            .map(|key| format!("{} (serial {})", key.token_label, key.hsm));
        let mut remedy = format!(
            "{}. The backup opens with the token {}, which --module, --token-label and --token-serial can name",
            error.remedy().unwrap_or_default(),
            Vec::from_iter(tokens).join(" or ")
        );
        if manifest.domain.is_some() {
            remedy +=
                ". If no such HSM is left, pass --new-hsm, and the domain set recovers the D-TA";
        }

        error.remedy_is(remedy)
    }

    /// Keeps a file of the machine's own configuration as `NAME.EPOCH.old`, before the restore replaces it for the first time.
    pub(super) fn keep_old(&self, file: &Path) -> Result {
        let epoch = self.backup.chain().current().unlock.epoch();
        let old = file.with_added_extension(format!("{epoch}.old"));
        if self.restore.was_set_up() && file.exists() && !old.exists() {
            fs::hard_link(file, &old).map_err(at(&old))?;
        }
        Ok(())
    }

    /// The keys of `hsm.toml` that say which token is meant, with the values of their flags.
    fn named_token(&self) -> [(&'static str, Option<String>); 3] {
        let flags = &self.flags.token;
        [
            (
                "module",
                flags.module.as_ref().map(|it| it.display().to_string()),
            ),
            ("token_label", flags.token_label.clone()),
            ("token_serial", flags.token_serial.clone()),
        ]
    }

    fn names_a_token(&self) -> bool {
        self.named_token().iter().any(|(_, given)| given.is_some())
    }

    /// The keys of `hsm.toml` to set or to remove.
    fn token_settings(
        &self,
        site: &Site,
        makes_a_token: bool,
    ) -> Result<Vec<(&'static str, Option<String>)>> {
        let mut keys = Vec::from(self.named_token());
        keys.retain(|(_, given)| given.is_some());
        if keys.is_empty() && !self.flags.new_hsm {
            return Ok(keys);
        }

        if makes_a_token {
            keys.push((
                "token_label",
                Some(format!("dta-recovery-{}", self.next_epoch())),
            ));
        } else if keys.is_empty() && console::can_ask() && !self.restore.args.yes {
            let module = |text: &str| existing(text).map(|it| it.display().to_string());
            keys.push(ask_setting(
                site,
                "module",
                "PKCS#11 library of the new HSM",
                module,
            )?);
            keys.push(ask_setting(
                site,
                "token_label",
                "label of its token",
                label,
            )?);
        }

        // A vendor's backup stands in for its original only on the device for which that was set.
        let names_another = keys
            .iter()
            .any(|(key, given)| *key != "module" && site.setting("hsm", key).pop() != *given);
        let leaves_replacement = (self.flags.new_hsm || names_another)
            && !site.setting("hsm", "replaces_serial").is_empty();
        if leaves_replacement {
            keys.push(("replaces_serial", None));
        }

        // The serial number of the earlier token would hide the one that is meant now.
        let serial = site.setting("hsm", "token_serial");
        let mut earlier = self.backup.chain().current().hsm_keys.iter();
        if self.flags.token.token_serial.is_none()
            && (leaves_replacement || earlier.any(|key| serial == [key.hsm.as_str()]))
        {
            keys.push(("token_serial", None));
        }
        Ok(keys)
    }

    /// Changes the `hsm.toml` of `instance`, and has the authority use that HSM.
    fn configure(&self, instance: &Site, keys: &[(&str, Option<String>)]) -> Result {
        if !keys.is_empty() {
            self.keep_old(&instance.config("hsm"))?;
            instance.change("hsm", keys)?;
        }

        let site = self.site;
        let socket = instance.setting("hsm", "socket").pop();
        let others = site.setting("authority", "other_hsm_sockets");
        let is_switched = site.active_hsm_instance().name != instance.name
            || HsmService::active(site).is_none_or(|active| !active.has_unit());
        if is_switched || self.flags.new_hsm && !others.is_empty() {
            self.keep_old(&site.config("authority"))?;
            site.change(
                "authority",
                &[("hsm_socket", socket), ("other_hsm_sockets", None)],
            )?;
            let note = format!(
                "authority.toml now names only the HSM of {}.",
                instance.config("hsm").display()
            );
            console::print_wrapped("note: ", &note);
        }
        Ok(())
    }

    /// Whether this restore may write the PIN file.
    /// Only the directory counts, because a file that is a link is replaced, and not written through.
    fn owns_pin_file(&self, file: &Path) -> bool {
        !self.restore.is_below_another_root
            || real(&file.with_file_name("")).starts_with(real(&self.site.root))
    }
}

fn ask_setting(
    site: &Site,
    key: &'static str,
    what: &str,
    parse: fn(&str) -> Result<String, String>,
) -> Result<(&'static str, Option<String>)> {
    let before = site.setting("hsm", key).pop().unwrap_or_default();
    let or_as_before = |text: &str| parse(if text.is_empty() { &before } else { text });
    Ok((
        key,
        Some(ask(
            None,
            &format!("{what} [{before}]: "),
            NEW_HSM,
            or_as_before,
        )?),
    ))
}

fn expect_tokens(site: &Site) -> Result {
    let tokens = site.tokens();
    if !entries(&tokens).is_empty() {
        return Ok(());
    }

    fs::create_dir_all(tokens.with_file_name("")).map_err(at(&tokens))?;
    let what = format!(
        "this trial's HSM is the directory {}, which is missing or empty",
        tokens.display()
    );
    Err(failed(what).remedy_is(
        "copy that directory back from where you have kept it, and run the same command again",
    ))
}

fn pin_file(site: &Site) -> Result<PathBuf> {
    Ok(match hsm::Config::read(&site.config("hsm"))?.pin_file {
        PinSource::File(file) => file,
        PinSource::Credential(name) => site.etc(&name),
    })
}
