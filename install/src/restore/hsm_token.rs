//! Connects the machine to the HSM of a restore: the one in its configuration, another of the D-TA's, or a new one.

use std::fs;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::{Error, Result};
use ceremony::cli::SERVICE_USER;
use cli_support::instance_files::{create_error, entries};
use cli_support::settings::ensure_same_file_content;
use cli_support::terminal_io::{self, RequiredInput};
use cli_support::{Instance, ServerRole};
use hsm::HsmPinSource;
use quorum::Name;

use super::dta::DtaRestore;
use crate::backup::real_path;
use crate::hsm_library;
use crate::hsms::{CurrentHsm, HsmServiceConfig};
use crate::setup::create_software_token;
use crate::setup_args::{flag_or_prompt, parse_module, parse_token_label, read_pin};
use crate::{facts, steps};

const NEW_HSM: RequiredInput = RequiredInput {
    what: "the new HSM",
    remedy: "pass --module and --token-label",
};

impl DtaRestore<'_> {
    /// The instance whose `hsm.toml` leads to the HSM of this restore. That is the active HSM's, unless the flags name
    /// another token. A token that no instance is configured for takes the place of the D-TA's own.
    pub(super) fn hsm_instance(&self) -> Result<Instance> {
        let flags = &self.flags.token;
        if !self.flags.new_hsm && flags.token_label.is_none() && flags.token_serial.is_none() {
            return self.instance.active_hsm_instance();
        }

        let is_named = |hsm: &CurrentHsm| {
            let fits = |given: &Option<String>, own: &Name| {
                given.as_ref().is_none_or(|it| it == own.as_str())
            };
            !self.flags.new_hsm
                && fits(&flags.token_label, &hsm.key.token_label)
                && fits(&flags.token_serial, &hsm.key.hsm)
        };

        let hsms = CurrentHsm::all(self.instance, self.manifest(), None);
        match hsms
            .into_iter()
            .filter(is_named)
            .find_map(|hsm| self.instance_of(hsm))
        {
            Some(instance) => Ok(instance),
            None if self.instance.has_role(ServerRole::Hsm) => Ok(self.instance.clone()),
            None => self.instance.active_hsm_instance(),
        }
    }

    /// The instance that the backup records for this HSM, or else the one whose configuration names its token.
    fn instance_of(&self, hsm: CurrentHsm) -> Option<Instance> {
        let configuration = &self.restore.configuration;
        let Some(name) = configuration.hsm_serials.get(hsm.key.hsm.as_str()) else {
            return hsm
                .service
                .filter(HsmServiceConfig::has_unit)
                .map(|service| service.instance);
        };

        let is_another = configuration.hsm_instances.contains(name);
        Some(if is_another {
            Instance::at(name, &self.instance.root)
        } else {
            self.instance.clone()
        })
    }

    /// Gets the token's name and PIN, and tries the HSM as its service will.
    pub(super) fn connect_to_hsm(&self) -> Result {
        let instance = &self.hsm_instance()?;
        let has_own_token = facts::exists(&instance.etc("softhsm2.conf"))? && instance.is_trial();
        if has_own_token && facts::exists(&instance.softhsm_dir())? {
            instance.chown_recursive(&instance.softhsm_dir(), SERVICE_USER)?;
        }

        let is_own_token_meant = has_own_token && !self.names_a_token();
        let creates_token = is_own_token_meant && self.flags.new_hsm;
        if is_own_token_meant && !creates_token {
            ensure_token_directory(instance).map_err(|error| self.offer_other_hsms(error))?;
        }
        let mut keys = self.token_settings(instance, creates_token)?;
        self.grant_library_access(instance)?;

        // The lost HSM's PIN must not cost the new one an attempt.
        let mut file = pin_file(instance)?;
        let given = self.flags.token.pin_file.as_deref();
        let is_stale = !facts::exists(&file)? || self.flags.new_hsm || self.names_a_token();
        let is_typed = given.is_none() && is_stale && !creates_token;
        if is_typed || given.is_some() {
            let pin = read_pin(given)?;

            // A restore for practice, below another root, must not overwrite the live D-TA's PIN file.
            if !self.owns_pin_file(&file) {
                file = instance.etc("pin");
                keys.push(("pin_file", Some("pin".to_owned())));
                let note = format!(
                    "hsm.toml referred to a PIN file outside --root. That file is left unchanged, and the PIN is written to {}.",
                    file.display()
                );
                terminal_io::print_wrapped("note: ", &note);
            }

            self.save_original(&file)?;
            fs::create_dir_all(file.with_file_name("")).map_err(create_error(&file))?;
            // Root loads the vendor's library as this file's owner.
            instance.write_file(&file, pin.as_bytes(), (SERVICE_USER, None), 0o600)?;
        }

        self.configure(instance, &keys)?;
        if creates_token {
            create_software_token(instance)?;
        }

        let tried = match is_own_token_meant {
            true => Ok(()),
            false => hsm_library::ensure_configured_usable(instance),
        };
        let tried = tried.and_then(|()| steps::check_hsm_access(instance));
        // The next run asks again, and spends none of the token's attempts on the same PIN.
        if tried.is_err() && is_typed {
            fs::remove_file(&file).map_err(create_error(&file))?;
        }
        tried.map_err(|error| self.offer_other_hsms(self.name_missing_files(error)))
    }

    /// Grants the flags' access to the library in use, and offers what the backup records for each library.
    fn grant_library_access(&self, in_use: &Instance) -> Result {
        // A new HSM may be another vendor's, and the others are gone.
        if self.flags.new_hsm {
            return self.flags.access.grant(in_use);
        }

        self.restore.hsm_access.restore(in_use, &self.flags.access)
    }

    /// Begins an error's remedy with the files that the old machine had, and that neither the backup nor this machine has.
    fn name_missing_files(&self, error: Error) -> Error {
        let left_out = self.restore.configuration.left_out.iter();
        let missing = left_out.filter(|it| !facts::exists(&it.path).unwrap_or(false));
        let missing = Vec::from_iter(missing.map(|it| format!("{:?}", it.path)));
        if missing.is_empty() {
            return error;
        }

        let remedy = format!(
            "if the HSM's library needs a file that is not in the backup, restore your own copy: {}. Otherwise {}",
            missing.join(", "),
            error.remedy().unwrap_or_default()
        );
        error.remedy_is(remedy)
    }

    /// Once the state is back: refuses each flag that names another token or PIN.
    pub(super) fn ensure_token_matches(&self) -> Result {
        let instance = self.instance.active_hsm_instance()?;
        self.flags.access.grant(&instance)?;
        for (key, given) in self.named_token() {
            let flag = format!("--{}", key.replace('_', "-"));
            instance.ensure_setting(&flag, given, ServerRole::Hsm, key)?;
        }
        ensure_same_file_content(
            "--pin-file",
            self.flags.token.pin_file.as_deref(),
            &pin_file(&instance)?,
        )
    }

    /// Adds to an error's remedy what this D-TA can do without the HSM that was tried.
    pub(super) fn offer_other_hsms(&self, error: Error) -> Error {
        if self.flags.new_hsm {
            return error;
        }

        let manifest = self.manifest();
        let tokens = manifest.hsm_keys.iter().map(|key| {
            format!(
                "{} of the token {} (serial {})",
                key.key_label, key.token_label, key.hsm
            )
        });
        let mut remedy = format!(
            "{}. The backup needs the seal key {}. If another token has that key, select it with --module, --token-label and --token-serial",
            error.remedy().unwrap_or_default(),
            Vec::from_iter(tokens).join(" or ")
        );
        if self.history.is_none() {
            remedy += ". If a reshare has destroyed the key, ask a holder for their .history file, and pass --history";
        }
        if manifest.domain.is_some() {
            remedy += ". If no such HSM is left, pass --new-hsm to recover the D-TA with the recovery quorum";
        }

        error.remedy_is(remedy)
    }

    /// Keeps a file of the machine's own configuration as `NAME.EPOCH.old`, before the restore replaces it for the first time.
    pub(super) fn save_original(&self, file: &Path) -> Result {
        let epoch = self.manifest().unlock.epoch();
        let old = file.with_added_extension(format!("{epoch}.old"));
        if self.restore.was_set_up()? && facts::exists(file)? && !facts::exists(&old)? {
            fs::hard_link(file, &old).map_err(create_error(&old))?;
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
        instance: &Instance,
        creates_token: bool,
    ) -> Result<Vec<(&'static str, Option<String>)>> {
        let mut keys = Vec::from(self.named_token());
        keys.retain(|(_, given)| given.is_some());
        if keys.is_empty() && !self.flags.new_hsm {
            return Ok(keys);
        }

        if creates_token {
            keys.push((
                "token_label",
                Some(format!("dta-recovery-{}", self.next_epoch())),
            ));
        } else if keys.is_empty() && terminal_io::can_ask() && !self.restore.args.yes {
            let parse = |text: &str| parse_module(text).map(|it| it.display().to_string());
            let module = ask_setting(instance, "module", "PKCS#11 library of the new HSM", parse)?;
            let label = ask_setting(
                instance,
                "token_label",
                "label of its token",
                parse_token_label,
            )?;
            keys.extend([("module", Some(module)), ("token_label", Some(label))]);
        }

        // A vendor's backup stands in for its original only on the device for which that was set.
        let mut names_another = false;
        for (key, given) in &keys {
            names_another |=
                *key != "module" && instance.setting(ServerRole::Hsm, key)?.pop() != *given;
        }
        let leaves_replacement = (self.flags.new_hsm || names_another)
            && !instance
                .setting(ServerRole::Hsm, "replaces_serial")?
                .is_empty();
        if leaves_replacement {
            keys.push(("replaces_serial", None));
        }

        // The serial number of the earlier token would hide the one that is meant now.
        let serial = instance.setting(ServerRole::Hsm, "token_serial")?;
        let mut earlier = self.manifest().hsm_keys.iter();
        if self.flags.token.token_serial.is_none()
            && (leaves_replacement || earlier.any(|key| serial == [key.hsm.as_str()]))
        {
            keys.push(("token_serial", None));
        }
        Ok(keys)
    }

    /// Changes the `hsm.toml` of `hsm_instance`, and has the authority use that HSM.
    fn configure(&self, hsm_instance: &Instance, keys: &[(&str, Option<String>)]) -> Result {
        if !keys.is_empty() {
            self.save_original(&hsm_instance.config_file(ServerRole::Hsm))?;
            hsm_instance.update_settings(ServerRole::Hsm, keys)?;
        }

        let instance = self.instance;
        let socket = hsm_instance.setting(ServerRole::Hsm, "socket")?.pop();
        let others = instance.setting(ServerRole::Authority, "other_hsm_sockets")?;
        let is_switched = instance.active_hsm_instance()?.name != hsm_instance.name
            || HsmServiceConfig::active(instance).is_none_or(|active| !active.has_unit());
        if is_switched || self.flags.new_hsm && !others.is_empty() {
            self.save_original(&instance.config_file(ServerRole::Authority))?;
            instance.update_settings(
                ServerRole::Authority,
                &[("hsm_socket", socket), ("other_hsm_sockets", None)],
            )?;
            let note = format!(
                "authority.toml now lists only the HSM of {}.",
                hsm_instance.config_file(ServerRole::Hsm).display()
            );
            terminal_io::print_wrapped("note: ", &note);
        }
        Ok(())
    }

    /// Whether this restore may write the PIN file.
    /// Only the directory counts, because a file that is a link is replaced, and not written through.
    pub(super) fn owns_pin_file(&self, file: &Path) -> bool {
        !self.restore.is_below_another_root
            || real_path(&file.with_file_name("")).starts_with(real_path(&self.instance.root))
    }
}

fn ask_setting(
    instance: &Instance,
    key: &str,
    what: &str,
    parse: fn(&str) -> Result<String, String>,
) -> Result<String> {
    let before = instance
        .setting(ServerRole::Hsm, key)?
        .pop()
        .unwrap_or_default();
    let or_as_before = |text: &str| parse(if text.is_empty() { &before } else { text });
    flag_or_prompt(None, &format!("{what} [{before}]: "), NEW_HSM, or_as_before)
}

fn ensure_token_directory(instance: &Instance) -> Result {
    let tokens = instance.softhsm_dir();
    if !entries(&tokens)?.is_empty() {
        return Ok(());
    }

    fs::create_dir_all(tokens.with_file_name("")).map_err(create_error(&tokens))?;
    let what = format!(
        "this trial's HSM is the directory {}, which is missing or empty",
        tokens.display()
    );
    Err(failed(what).remedy_is(
        "copy that directory back from where you have kept it, and run the same command again",
    ))
}

fn pin_file(instance: &Instance) -> Result<PathBuf> {
    let config = hsm::Config::read(&instance.config_file(ServerRole::Hsm))?;
    Ok(match config.pin_file {
        HsmPinSource::File(file) => file,
        HsmPinSource::Credential(name) => instance.etc(&name),
    })
}
