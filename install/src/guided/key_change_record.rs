//! The record of a login's last request for new keys, and of the change that has followed it.

use std::collections::BTreeSet;
use std::path::Path;

use base::error::failed;
use base::files;
use base::text::MAX_FILE_LEN;
use base::{Hash, Result};
use cli_support::Instance;
use login::Seconds;
use login::dta_logs::DtaLogFindings;
use login::email::format_time;
use login_server::verifier::{self, Config, VerifierStatus};
use quorum::FormatVersion1;
use serde::{Deserialize, Serialize};
use wire::keys::SigningKey;

use super::suspect_devices::SuspectDevices;
use crate::backup::file_name;
use crate::facts;
use crate::registration::CustomerRegistrationRequest;
use crate::setup::key_set;
use crate::writing::{write_for_caller, write_public};

const FILE: &str = "new-keys.json";
/// The signing key that waits for the answers. Its ending keeps it out of backups, whose recovery key may be stolen too.
pub(super) const PENDING_KEY_FILE: &str = "signing-key.new";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KeyChangeRecord {
    v: FormatVersion1,
    /// The number in the names of the new customer and of the new files. A login service's first keys count as 1.
    pub(super) number: u32,
    pub(super) made: Seconds,
    pub(super) request: CustomerRegistrationRequest,
    /// `None` until the operator has agreed to the change.
    pub(super) agreed: Option<ConfirmedKeyChange>,
}

/// What the operator has agreed to.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ConfirmedKeyChange {
    /// A hash of the command. It tells a repeated run from a later change of D-TAs whose answers name the same request.
    pub(super) command: Hash,
    /// The threshold of the group that the new D-TAs are to form.
    pub(super) threshold: Option<u8>,
    pub(super) to_suspend: Vec<UnsuspendedCustomer>,
    /// When the theft may have happened. The devices that were added since are revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) stolen_since: Option<Seconds>,
    /// When the operator agreed, by which time the machines were clean again. An earlier release did not record it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) agreed_at: Option<Seconds>,
    pub(super) is_finished: bool,
}

/// An old customer, at a D-TA that did not say before the change that it had suspended it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UnsuspendedCustomer {
    pub(super) dta: String,
    pub(super) customer: String,
    /// Whether the D-TA accepted the old signing key then. Otherwise it was unreachable, or had revoked that key.
    pub(super) was_served: bool,
}

/// The old customers of the last change of keys that the database knows nothing of. It may have been restored from before
/// the change, and 0.6.0 recorded only some. `config` is the path of `verifier.toml`.
pub fn untracked_old_customers(
    config: &Path,
    findings: &DtaLogFindings,
) -> Result<BTreeSet<String>> {
    let in_force = KeyChangeRecord::key_number(&Config::read(config)?);
    let last = KeyChangeRecord::read_in(files::low_level::parent_directory(config))?;
    let agreed = last
        .filter(|last| last.number == in_force)
        .and_then(|last| last.agreed);

    let old = agreed.iter().flat_map(|agreed| &agreed.to_suspend);
    let mut names = BTreeSet::from_iter(old.map(UnsuspendedCustomer::name));
    names.retain(|name| !findings.unsuspended.contains(name) && !findings.suspended.contains(name));
    Ok(names)
}

impl UnsuspendedCustomer {
    /// The name under which the verifier warns of this customer.
    pub(super) fn name(&self) -> String {
        format!("{} at {}", self.customer, self.dta)
    }
}

impl ConfirmedKeyChange {
    /// After a theft: the devices that an attacker may have added, at a verifier that has the new keys.
    pub(super) fn suspects<'a>(&self, config: &'a Config) -> Option<SuspectDevices<'a>> {
        Some(SuspectDevices {
            config,
            since: self.stolen_since?,
            has_new_keys: true,
        })
    }
}

impl KeyChangeRecord {
    pub(super) fn read(instance: &Instance) -> Result<Option<Self>> {
        Self::read_in(&instance.config_dir())
    }

    fn read_in(directory: &Path) -> Result<Option<Self>> {
        let file = directory.join(FILE);
        if !facts::exists(&file)? {
            return Ok(None);
        }

        let read = serde_json::from_str(&files::read_json(&file, MAX_FILE_LEN)?);
        read.map(Some).map_err(|error| {
            failed(format!("{} is damaged: {error}", file.display())).remedy_is(
                "restore it from a backup, or remove it and run `dta login request --new-keys`",
            )
        })
    }

    /// Stores a new request and its signing key, replacing any earlier one.
    pub(super) fn create(
        instance: &Instance,
        number: u32,
        request: CustomerRegistrationRequest,
        key: &SigningKey,
    ) -> Result<Self> {
        key_set::delete_drafts(instance)?;
        let pem = key.to_pem().map_err(failed)?;
        write_for_caller(&instance.etc(PENDING_KEY_FILE), pem.as_bytes())?;

        let change = Self {
            v: FormatVersion1,
            number,
            made: verifier::now(),
            request,
            agreed: None,
        };
        change.save(instance).map(|()| change)
    }

    pub(super) fn agree(&mut self, instance: &Instance, agreed: &ConfirmedKeyChange) -> Result {
        self.agreed = Some(agreed.clone());
        self.save(instance)
    }

    pub(super) fn save(&self, instance: &Instance) -> Result {
        let text = serde_json::to_vec_pretty(self).map_err(failed)?;
        write_public(&instance.etc(FILE), text)
    }

    /// The number of the keys that a `verifier.toml` names.
    pub(super) fn key_number(config: &Config) -> u32 {
        let share = file_name(&config.server_share);
        let number = share.strip_prefix("server-share-");
        number.and_then(|it| it.parse().ok()).unwrap_or(1)
    }

    /// The request's signing key, while that waits for the answers.
    pub(super) fn pending_key(&self, instance: &Instance) -> Option<SigningKey> {
        let key = client::config::read_signing_key(&instance.etc(PENDING_KEY_FILE)).ok();
        key.filter(|key| self.is_request_key(key))
    }

    pub(super) fn is_pending(&self, instance: &Instance) -> Result<bool> {
        Ok(self.pending_key(instance).is_some() && !self.is_in_force(instance)?)
    }

    /// Whether the instance's files name the new keys.
    pub(super) fn is_in_force(&self, instance: &Instance) -> Result<bool> {
        let config = facts::verifier_config(instance)?;
        let pinned = facts::pins(&config.customer)?;
        Ok(pinned.key.is_some_and(|key| self.is_request_key(&key)))
    }

    /// Whether the first sign of a compromise is later than the request, so that the attacker may have copied its key
    /// too.
    pub(super) fn may_be_stolen(&self, status: Option<&VerifierStatus>) -> bool {
        let unknown = status
            .iter()
            .flat_map(|status| &status.logs.findings.unknown);
        let first = unknown.map(|request| request.at).min();
        first.is_some_and(|first| first > self.made)
    }

    /// A note about the pending key's age. Only the operator can know of a compromise that has raised no alarm.
    pub(super) fn key_age_note(&self, instance: &Instance) -> String {
        format!(
            "the new signing key was generated on {}. If somebody may have copied the login service's directory \
             since, remove {}, and run `dta login request --new-keys` again.",
            format_time(self.made),
            instance.etc(PENDING_KEY_FILE).display()
        )
    }

    fn is_request_key(&self, key: &SigningKey) -> bool {
        key.verifying_key().to_pem() == self.request.key
    }
}
