//! What the authority holds while unlocked: master secrets, the verified registry, the log key and the response key.
//!
//! A request borrows the keyring only while it computes, never across a wait, so `dta lock` waits only for arithmetic.
//! Dropping the keyring wipes every secret.

use std::collections::{BTreeMap, HashMap};

use audit::LogKey;
use mpin::MasterSecret;
use operator_protocol::operator::{MasterKeyReport, MasterKeyState};
use quorum::Timestamp;
use state::{
    CustomerId, CustomerPolicy, CustomerRecord, CustomerRegistry, MasterKeyLifecycle,
    MasterKeyRecord, PolicyOperation, RevocationSet, SigningKeyStatus,
};
use wire::api::{
    AuthorityReply, CommitmentHex, CustomerInfo, CustomerLimits, IdentityHex, KeyRole, KeyVersion,
    MasterKeyInfo, PermitDate, Suite, ThresholdShareInfo,
};
use wire::keys::{KeyError, SigningKey, VerifyingKey};
use wire::signature::ResponseCertificate;
use wire::{Problem, ProblemType};

use crate::issue::pending_revocations::PendingRevocations;
use crate::issue::rate_limits::RateLimitKind;

/// The unlocked secrets and the verified registry.
pub(crate) struct UnlockedKeyring {
    registry: CustomerRegistry,
    /// The unrevoked signing keys by key id, parsed and ready for verifying.
    verifying: HashMap<String, VerifyingKey>,
    masters: HashMap<CustomerId, UnlockedMasterKeys>,
    /// The identities that get no permits.
    pub(crate) revocations: RevocationSet,
    pub(crate) pending_revocations: PendingRevocations,
    pub(crate) log_key: LogKey,
    pub(crate) response: ResponseKey,
}

/// One customer's master secrets. They are boxed because a map allocates room for eleven values at once.
type UnlockedMasterKeys = BTreeMap<KeyVersion, Box<UnlockedMasterKey>>;

/// A master secret in service.
pub(crate) struct UnlockedMasterKey {
    pub(crate) info: MasterKeyInfo,
    pub(crate) suite: mpin::Suite,
    pub(crate) secret: state::MemoryLockedSecret,
    /// If the secret is a threshold share, how many parties its group needs.
    pub(crate) threshold: Option<u8>,
}

pub(crate) fn warn_of_unlocked_memory(error: &state::LockMemoryError) {
    tracing::warn!(
        remedy = error.remedy(),
        "some master secrets are not in locked memory, so they may be written to swap"
    );
}

/// The key that signs replies. It is made at unlock and certified by the node key.
pub(crate) struct ResponseKey {
    pub(crate) key: SigningKey,
    pub(crate) certificate: ResponseCertificate,
}

/// A customer whose signing key was found.
#[derive(Clone, Copy)]
pub(crate) struct CallingCustomer<'a> {
    pub(crate) customer: &'a CustomerRecord,
    pub(crate) signing_key: &'a state::SigningKeyRecord,
    masters: &'a UnlockedMasterKeys,
}

impl UnlockedKeyring {
    /// Builds the keyring from a verified registry and the secrets of all master keys in service.
    ///
    /// # Errors
    /// If a registered signing key is not a point on its curve.
    pub(crate) fn new(
        registry: CustomerRegistry,
        masters: impl IntoIterator<Item = (MasterKeyRecord, MasterSecret)>,
        log_key: LogKey,
        response: ResponseKey,
    ) -> Result<Self, KeyError> {
        let verifying = verifying_keys(&registry)?;
        let no_masters = HashMap::new();
        let mut keyring = Self {
            registry,
            verifying,
            masters: no_masters,
            revocations: RevocationSet::default(),
            pending_revocations: PendingRevocations::default(),
            log_key,
            response,
        };

        for (key, secret) in masters {
            keyring.add_master(&key, secret);
        }
        Ok(keyring)
    }

    /// Updates the customers in `changed`, and leaves all others alone.
    ///
    /// # Errors
    /// As for [`UnlockedKeyring::new`]. The keyring is then unchanged.
    pub(crate) fn apply_change(&mut self, changed: &CustomerRegistry) -> Result<(), KeyError> {
        self.verifying.extend(verifying_keys(changed)?);
        self.registry.merge(changed);

        for key in changed.signing_keys() {
            if key.revoked_at.is_some() {
                self.verifying.remove(key.keyid.as_str());
            }
        }

        // Wipe retired keys from memory, as on the disk.
        for retired in changed.master_keys().filter(|key| !key.is_served()) {
            if let Some(masters) = self.masters.get_mut(&retired.customer) {
                masters.retain(|version, _| version.number() != retired.version.number());
            }
        }
        Ok(())
    }

    /// Whether applying `changed` would alter what the proxies know: signing keys, address ranges or origins.
    pub(crate) fn affects_proxies(&self, changed: &CustomerRegistry) -> bool {
        let has_other_keys = changed
            .signing_keys()
            .any(|key| self.registry.signing_key(&key.keyid) != Some(key));
        let has_other_sources = changed.customers().any(|after| {
            self.registry.customer(&after.id).is_none_or(|before| {
                before.policy.ip_ranges != after.policy.ip_ranges
                    || before.policy.origins != after.policy.origins
            })
        });
        has_other_keys || has_other_sources
    }

    /// Adds the verified revocations.
    pub(crate) fn with_revocations(self, revocations: RevocationSet) -> Self {
        Self {
            revocations,
            ..self
        }
    }

    pub(crate) fn add_master(&mut self, key: &MasterKeyRecord, secret: MasterSecret) {
        let (secret, locked) = state::MemoryLockedSecret::new(secret);
        if let Err(error) = locked {
            warn_of_unlocked_memory(&error);
        }

        let info = describe_master(key);
        let master = UnlockedMasterKey {
            suite: key.suite,
            secret,
            info,
            threshold: key.part.map(|part| part.threshold),
        };
        self.masters
            .entry(key.customer.clone())
            .or_default()
            .insert(master.info.key, Box::new(master));
    }

    /// This master key's secret, if the keyring has it.
    pub(crate) fn secret_of(&self, key: &MasterKeyRecord) -> Option<&state::MemoryLockedSecret> {
        let master = self
            .masters
            .get(&key.customer)?
            .get(&describe_master(key).key)?;
        Some(&master.secret)
    }

    /// The first day for which no earlier group can have issued a permit to this customer. `None` if the customer has
    /// no threshold share.
    pub(crate) fn first_day_without_old_group_permits(
        &self,
        customer: &CustomerId,
        now: u64,
    ) -> Option<u32> {
        let parts = self
            .registry
            .served_keys_of(customer)
            .filter_map(|key| key.part);
        let last = parts.map(|part| part.finished_at.unwrap_or(now)).max()?;

        let window = self
            .registry
            .customer(customer)?
            .policy
            .permit_window_days
            .days();
        Some(PermitDate::from_unix_seconds(last)?.day_number() + window)
    }

    pub(crate) fn registry(&self) -> &CustomerRegistry {
        &self.registry
    }

    /// The public keys that have not been revoked, each with its customer, for the proxies.
    pub(crate) fn verifying_keys(&self) -> impl Iterator<Item = (&VerifyingKey, &CustomerRecord)> {
        let owner = |keyid: &str| {
            let key = self.registry.signing_key(&keyid.parse().ok()?)?;
            self.registry.customer(&key.customer)
        };
        let keys = self.verifying.iter();
        keys.filter_map(move |(keyid, key)| Some((key, owner(keyid)?)))
    }

    /// The key with this id, if it may be used now.
    pub(crate) fn verifying_key(&self, keyid: &str, now: u64) -> Option<&VerifyingKey> {
        let now = Timestamp::from_unix_seconds(now)?;
        let registered = self.registry.signing_key(&keyid.parse().ok()?)?;
        match registered.validity(now) {
            SigningKeyStatus::Valid => self.verifying.get(keyid),
            SigningKeyStatus::NotYet | SigningKeyStatus::Expired | SigningKeyStatus::Revoked => {
                None
            }
        }
    }

    /// The customer that owns this signing key.
    pub(crate) fn caller(&self, keyid: &str) -> Option<CallingCustomer<'_>> {
        static NONE: UnlockedMasterKeys = BTreeMap::new();

        let signing_key = self.registry.signing_key(&keyid.parse().ok()?)?;
        let customer = self.registry.customer(&signing_key.customer)?;
        let masters = self.masters.get(&customer.id).unwrap_or(&NONE);
        Some(CallingCustomer {
            customer,
            signing_key,
            masters,
        })
    }
}

impl<'a> CallingCustomer<'a> {
    /// Selects the master key for a request. A threshold share is useless on its own, so it is given only by name.
    ///
    /// # Errors
    /// `key-unknown` for a version that is not served, `key-required` when several are.
    pub(crate) fn select_master_key(
        &self,
        wanted: Option<KeyVersion>,
    ) -> Result<&'a UnlockedMasterKey, Problem> {
        let served = || {
            let names: Vec<_> = self.masters.keys().map(KeyVersion::to_string).collect();
            names.join(", ")
        };

        let mut masters = self
            .masters
            .values()
            .filter(|master| master.threshold.is_none());
        match (wanted, masters.next(), masters.next()) {
            (Some(version), _, _) => self.masters.get(&version).map(Box::as_ref).ok_or_else(|| {
                let detail = format!(
                    "there is no master key {version}; available keys: {}",
                    served()
                );
                Problem::new(ProblemType::KeyUnknown, detail)
            }),
            (None, Some(only), None) => Ok(only),
            (None, None, _) if self.masters.is_empty() => Err(Problem::new(
                ProblemType::KeyUnknown,
                "there is no master key",
            )),
            (None, _, _) => {
                let detail = format!("set `key` to one of the master keys {}", served());
                Err(Problem::new(ProblemType::KeyRequired, detail))
            }
        }
    }

    /// Roles whose keys can still obtain permits for a revoked identity. Suite MILAGRO does not separate client shares
    /// from permits well enough to prevent it, and a ticket also gives client shares.
    pub(crate) fn not_enforced_against(&self) -> Vec<KeyRole> {
        let mut masters = self.masters.values();
        match masters.any(|master| master.suite == mpin::Suite::Milagro) {
            true => vec![KeyRole::Enrol, KeyRole::Ticket],
            false => Vec::new(),
        }
    }

    /// Adds to an introduction what the caller's policy allows, and which of its keys are threshold shares.
    pub(crate) fn add_customer_details(&self, introduction: &mut AuthorityReply) {
        let operations = self.customer.policy.operations.iter();
        introduction.operations = Some(
            operations
                .filter_map(|one| one.as_str().parse().ok())
                .collect(),
        );

        let parts = self.masters.iter().filter_map(|(key, master)| {
            Some(ThresholdShareInfo {
                key: *key,
                threshold: master.threshold?,
            })
        });
        introduction.parts = parts.collect();
    }

    /// The caller's own details, as the API reports them.
    pub(crate) fn describe(&self) -> CustomerInfo {
        CustomerInfo {
            id: self.customer.id.to_string(),
            status: describe_status(self.customer.status),
            keyid: self.signing_key.keyid.to_string(),
            roles: describe_roles(self.signing_key),
            keys: self
                .masters
                .values()
                .map(|master| master.info.clone())
                .collect(),
            limits: CustomerLimits {
                permit_days: self.customer.policy.permit_window_days.days(),
                permits_at_once: max_permits_per_request(&self.customer.policy),
            },
        }
    }
}

/// The most permits that one request may ask for. The rate limit would never allow more than the burst.
fn max_permits_per_request(policy: &CustomerPolicy) -> u32 {
    let rate = RateLimitKind::Operation(PolicyOperation::TimePermit).rate(policy);
    policy.max_batch.min(rate.burst())
}

/// A master key as the API describes it.
pub(crate) fn describe_master(key: &MasterKeyRecord) -> MasterKeyInfo {
    MasterKeyInfo {
        key: KeyVersion::new(key.version.number()).expect("versions begin with 1"),
        suite: describe_suite(key.suite),
        commitment: CommitmentHex::from_bytes(key.commitment),
        proof: Some(hex::encode(key.proof)),
    }
}

/// A suite as the API names it.
pub(crate) fn describe_suite(suite: mpin::Suite) -> Suite {
    match suite {
        mpin::Suite::Ro => Suite::Ro,
        mpin::Suite::Nu => Suite::Nu,
        mpin::Suite::Milagro => Suite::Milagro,
    }
}

/// A master key as reported to operators.
pub(crate) fn report_master(key: &MasterKeyRecord) -> MasterKeyReport {
    MasterKeyReport {
        info: describe_master(key),
        state: match key.state {
            MasterKeyLifecycle::Live => MasterKeyState::Live,
            MasterKeyLifecycle::Old => MasterKeyState::Old,
            MasterKeyLifecycle::Retired => MasterKeyState::Retired,
        },
        part: key.part,
    }
}

/// A customer's status as the API names it.
pub(crate) fn describe_status(status: state::CustomerStatus) -> wire::api::CustomerStatus {
    match status {
        state::CustomerStatus::Active => wire::api::CustomerStatus::Active,
        state::CustomerStatus::Suspended => wire::api::CustomerStatus::Suspended,
    }
}

/// The key's roles that exist in the API.
pub(crate) fn describe_roles(key: &state::SigningKeyRecord) -> Vec<KeyRole> {
    key.roles
        .iter()
        .filter_map(|role| role.as_str().parse().ok())
        .collect()
}

/// Converts an identity to the type that `mpin` uses.
pub(crate) fn mpin_identity(hex: IdentityHex) -> mpin::Identity {
    mpin::Identity::from_bytes(*hex.as_bytes())
}

fn verifying_keys(registry: &CustomerRegistry) -> Result<HashMap<String, VerifyingKey>, KeyError> {
    let keys = registry
        .signing_keys()
        .filter(|key| key.revoked_at.is_none());
    keys.map(|key| {
        Ok((
            key.keyid.to_string(),
            VerifyingKey::from_raw(&key.public_key)?,
        ))
    })
    .collect()
}
