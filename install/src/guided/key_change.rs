//! The record of a login's last request for new keys, and of the change that has followed it.

use std::collections::BTreeSet;
use std::path::Path;

use base::error::failed;
use base::files::{self, Privacy};
use base::text::LONGEST_FILE;
use base::{Hash, Result};
use cli_support::Site;
use login::Seconds;
use login::dta_logs::Findings;
use login::mail::moment;
use login_server::verifier::{self, Config, Status};
use quorum::Version1;
use serde::{Deserialize, Serialize};
use wire::keys::SigningKey;

use super::theft::Suspects;
use crate::registration::Request;
use crate::setup::key_set;

const FILE: &str = "new-keys.json";
/// The signing key that waits for the answers. Its ending keeps it out of backups, whose recovery key may be stolen too.
pub(super) const WAITING_KEY: &str = "signing-key.new";

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct KeyChange {
    v: Version1,
    /// The number in the names of the new customer and of the new files. A login service's first keys count as 1.
    pub(super) number: u32,
    pub(super) made: Seconds,
    pub(super) request: Request,
    /// `None` until the operator has agreed to the change.
    pub(super) agreed: Option<Agreed>,
}

/// What the operator has agreed to.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Agreed {
    /// A hash of the command. It tells a repeated run from a later change of D-TAs whose answers name the same request.
    pub(super) command: Hash,
    /// The threshold of the group that the new D-TAs are to form.
    pub(super) threshold: Option<u8>,
    pub(super) to_suspend: Vec<Unsuspended>,
    /// When the theft may have happened. The devices that were added since are revoked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) stolen_since: Option<Seconds>,
    pub(super) is_finished: bool,
}

/// An old customer, at a D-TA that did not say before the change that it had suspended it.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Unsuspended {
    pub(super) dta: String,
    pub(super) customer: String,
    /// Whether the D-TA accepted the old signing key then. Otherwise it was unreachable, or had revoked that key.
    pub(super) was_served: bool,
}

/// The old customers of the last change of keys that the database knows nothing of. It may have been restored from before
/// the change, and 0.6.0 recorded only some. `config` is the path of `verifier.toml`.
pub fn forgotten_customers(config: &Path, findings: &Findings) -> Result<BTreeSet<String>> {
    let in_force = KeyChange::number_of(&Config::read(config)?);
    let last = KeyChange::read_in(files::raw::directory(config))?;
    let agreed = last
        .filter(|last| last.number == in_force)
        .and_then(|last| last.agreed);

    let old = agreed.iter().flat_map(|agreed| &agreed.to_suspend);
    let mut names = BTreeSet::from_iter(old.map(Unsuspended::name));
    names.retain(|name| !findings.unsuspended.contains(name) && !findings.suspended.contains(name));
    Ok(names)
}

impl Unsuspended {
    /// The name under which the verifier warns of this customer.
    pub(super) fn name(&self) -> String {
        format!("{} at {}", self.customer, self.dta)
    }
}

impl Agreed {
    /// The devices that an attacker may have added, at a verifier that has the new keys.
    pub(super) fn suspects<'a>(&self, config: &'a Config) -> Suspects<'a> {
        Suspects {
            config,
            since: self.stolen_since,
            has_new_keys: true,
        }
    }
}

impl KeyChange {
    pub(super) fn read(site: &Site) -> Result<Option<Self>> {
        Self::read_in(&site.directory())
    }

    fn read_in(directory: &Path) -> Result<Option<Self>> {
        let file = directory.join(FILE);
        if !file.exists() {
            return Ok(None);
        }

        let read = serde_json::from_str(&files::read_json(&file, LONGEST_FILE)?);
        read.map(Some).map_err(|error| {
            failed(format!("{} is damaged: {error}", file.display())).remedy_is(
                "put it back from a backup, or remove it and run `dta login request --new-keys`",
            )
        })
    }

    /// Stores a new request and its signing key, replacing any earlier one.
    pub(super) fn ask(
        site: &Site,
        number: u32,
        request: Request,
        key: &SigningKey,
    ) -> Result<Self> {
        key_set::delete_drafts(site)?;
        let pem = key.to_pem().map_err(failed)?;
        files::replace(&site.etc(WAITING_KEY), pem.as_bytes(), Privacy::Secret)?;

        let change = Self {
            v: Version1,
            number,
            made: verifier::now(),
            request,
            agreed: None,
        };
        change.save(site).map(|()| change)
    }

    pub(super) fn save(&self, site: &Site) -> Result {
        let text = serde_json::to_vec_pretty(self).map_err(failed)?;
        Ok(files::replace(&site.etc(FILE), &text, Privacy::Public)?)
    }

    /// The number of the keys that a `verifier.toml` names.
    pub(super) fn number_of(config: &Config) -> u32 {
        let share = config
            .server_share
            .file_name()
            .unwrap_or_default()
            .to_string_lossy();
        let number = share
            .strip_prefix("server-share-")
            .and_then(|it| it.parse().ok());
        number.unwrap_or(1)
    }

    /// The request's signing key, while that waits for the answers.
    pub(super) fn waiting_key(&self, site: &Site) -> Option<SigningKey> {
        let key = client::config::read_signing_key(&site.etc(WAITING_KEY)).ok();
        key.filter(|key| self.asks_with(key))
    }

    pub(super) fn is_waiting(&self, site: &Site) -> bool {
        self.waiting_key(site).is_some() && !self.is_in_force(site)
    }

    /// Whether the instance's files name the new keys.
    pub(super) fn is_in_force(&self, site: &Site) -> bool {
        let config = Config::read(&site.config("verifier")).ok();
        let pinned = config.and_then(|config| client::Config::load(&config.customer).ok());
        pinned
            .and_then(|it| it.key)
            .is_some_and(|key| self.asks_with(&key))
    }

    /// Whether the first sign of a compromise is later than the request, so that the attacker may have copied its key
    /// too.
    pub(super) fn may_be_stolen(&self, status: Option<&Status>) -> bool {
        let logs = status.and_then(|status| status.logs.as_ref());
        let unknown = logs.iter().flat_map(|logs| &logs.findings.unknown);
        let first = unknown.map(|request| request.at).min();
        first.is_some_and(|first| first > self.made)
    }

    /// A note about the pending key's age. Only the operator can know of a compromise that has raised no alarm.
    pub(super) fn age(&self, site: &Site) -> String {
        format!(
            "the new signing key is from {}. If somebody may have copied the login's directory since, remove {}, and \
             run `dta login request --new-keys` again.",
            moment(self.made),
            site.etc(WAITING_KEY).display()
        )
    }

    fn asks_with(&self, key: &SigningKey) -> bool {
        key.verifying_key().to_pem() == self.request.key
    }
}
