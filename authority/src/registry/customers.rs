//! Changes to customers, their signing keys and their policies.
//!
//! A change is first made durable in the state directory, then logged, then answered. A grant takes effect after it is
//! logged. A restriction takes effect before, so the log shows nothing issued after a suspension or a revocation. If
//! logging fails, no further change is made until it succeeds. After a restart in between, the authority finds the
//! unlogged change and logs it as recovered.

use audit::{AuditEvent, CustomerChange, OperatorIdentity, RegistryRoots};
use base::{Hash, Hex};
use operator_protocol::operator::{
    CustomerListReply, CustomerReport, DailyIssuanceReport, OperatorOp, OperatorReplyBody,
    SigningKeyReport, malformed,
};
use quorum::{Manifest, ManifestChain, Name, Timestamp};
use sha2::{Digest, Sha256};
use state::{
    CustomerId, CustomerPolicy, CustomerRecord, CustomerRegistry, CustomerStatus, MasterKeyRecord,
    NewCustomer, NewMasterKey, NewSigningKey, PermitWindow, RegistryChange, RegistryChangeError,
    SigningKeyId, SigningKeyRecord,
};
use wire::api::{KeyRole, PermitDate, Suite};
use wire::keys::VerifyingKey;
use wire::{Problem, ProblemType};

use super::customer_pins;
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::token::with_remedy;
use crate::issue::usage::DailyUsage;
use crate::problems::{change_problem, state_problem, unknown_operation};
use crate::unlock::keyring::{describe_roles, describe_status, describe_suite, report_master};

/// Who changed what, for the log.
pub(crate) struct ChangeAuthor {
    pub(crate) customer: CustomerId,
    operator: Option<OperatorIdentity>,
}

impl ChangeAuthor {
    /// The customer itself, by a signed request.
    pub(crate) fn customer(customer: &CustomerId) -> Self {
        Self {
            customer: customer.clone(),
            operator: None,
        }
    }

    pub(crate) fn describe_change<T>(&self, change: &RegistryChange<T>) -> CustomerChange {
        CustomerChange {
            customer: self.customer.to_string(),
            generation: change.generation,
            roots: audit_roots(change.roots),
            operator: self.operator,
        }
    }
}

/// The registry's roots in the form that log entries use.
pub(crate) fn audit_roots(roots: state::RegistryRootChange) -> RegistryRoots {
    RegistryRoots {
        registry: Some(Hex(roots.after)),
        registry_before: Some(Hex(roots.before)),
    }
}

impl Controller {
    /// Performs a customer operation for an operator.
    pub(crate) fn manage_customers(
        &self,
        controller: &mut ControllerState,
        op: OperatorOp,
        operator: OperatorIdentity,
    ) -> Result<OperatorReplyBody, Problem> {
        // A new change would overwrite the events of an earlier one that are still waiting to be logged.
        self.finish_unlogged_change(controller)?;

        let author = |name: &str| -> Result<ChangeAuthor, Problem> {
            Ok(ChangeAuthor {
                customer: parse_customer_id(name)?,
                operator: Some(operator),
            })
        };

        let done = match op {
            OperatorOp::CustomerList {} => self.list_customers(controller),
            OperatorOp::CustomerShow { name } => {
                self.show_customer(controller, &parse_customer_id(&name)?)
            }
            OperatorOp::CustomerAdd {
                name,
                key_pem,
                suite,
                roles,
                lift_key_pem,
            } => {
                let mut keys = vec![parse_signing_key(&key_pem, &roles)?];
                if let Some(pem) = lift_key_pem {
                    keys.push(parse_signing_key(&pem, &[KeyRole::Lift])?);
                }
                self.add_customer(controller, &author(&name)?, suite, keys)
            }
            OperatorOp::CustomerSuspend { name } => {
                self.set_status(controller, &author(&name)?, CustomerStatus::Suspended)
            }
            OperatorOp::CustomerResume { name } => {
                self.set_status(controller, &author(&name)?, CustomerStatus::Active)
            }
            OperatorOp::Revocations { name, after } => {
                self.list_revocations(&parse_customer_id(&name)?, after)
            }
            OperatorOp::PolicySet { name, policy } => {
                self.set_policy(controller, &author(&name)?, policy)
            }
            OperatorOp::CustomerRotate { name, suite } => {
                self.rotate_master_key(controller, &author(&name)?, suite)
            }
            OperatorOp::CustomerRetire { name, key, force } => {
                self.retire_master_key(controller, &author(&name)?, key, force)
            }
            OperatorOp::KeyAdd {
                name,
                order,
                approved,
            } => self.add_key(controller, &author(&name)?, &order, approved.as_ref()),
            OperatorOp::KeyRevoke { name, keyid } => {
                self.revoke_key(controller, &author(&name)?, &keyid)
            }
            _ => Err(unknown_operation()),
        };

        // Events that are still waiting mean that the change is on the disk, although the operation has failed.
        done.map_err(|problem| match controller.unlogged.is_empty() {
            true => problem,
            false => unlogged_change_problem(&problem),
        })
    }

    fn list_customers(&self, controller: &ControllerState) -> Result<OperatorReplyBody, Problem> {
        let customers = self.shared.vault.with(|keyring| {
            let registry = keyring.registry();
            let reports = registry
                .customers()
                .map(|customer| self.customer_report(controller, registry, customer));
            reports.collect()
        })?;
        Ok(CustomerListReply { customers }.into())
    }

    pub(crate) fn show_customer(
        &self,
        controller: &ControllerState,
        id: &CustomerId,
    ) -> Result<OperatorReplyBody, Problem> {
        self.shared.vault.with(|keyring| {
            let registry = keyring.registry();
            let unknown = || RegistryChangeError::UnknownCustomer { id: id.clone() };
            let customer = registry
                .customer(id)
                .ok_or_else(|| change_problem(unknown()))?;

            let policy = Some(customer.policy.clone());
            let day = |(day, counts): (PermitDate, DailyUsage)| DailyIssuanceReport {
                day,
                client_shares: counts.client_shares,
                server_shares: counts.server_shares,
                time_permits: counts.time_permits,
                refused: counts.refused,
            };
            let issued = self.shared.usage.counts_of(id.as_str());
            let report = CustomerReport {
                policy,
                revocations: keyring.revocations.count_of(id) as u64,
                issued: issued.into_iter().map(day).collect(),
                last_issued: Some(self.shared.usage.last_issued_of(id.as_str())),
                log_replaced: self.shared.usage.log_replaced(),
                ..self.customer_report(controller, registry, customer)
            };
            Ok(report.into())
        })?
    }

    fn add_customer(
        &self,
        controller: &mut ControllerState,
        author: &ChangeAuthor,
        suite: Suite,
        keys: Vec<NewSigningKey>,
    ) -> Result<OperatorReplyBody, Problem> {
        ensure_suite_allowed(controller.state.chain().current(), suite)?;

        let suite = mpin_suite(suite);
        let new = NewCustomer {
            id: author.customer.clone(),
            policy: CustomerPolicy {
                suites: vec![suite],
                permit_window_days: PermitWindow::FOR_NEW_CUSTOMERS,
                ..CustomerPolicy::default()
            },
            suite,
            signing_keys: keys.clone(),
            now: now()?,
        };

        let sealing_key = &controller.phase.ensure_unlocked()?.key;
        let change = controller
            .state
            .add_customer(sealing_key, new)
            .map_err(change_problem)?;

        let record = author.describe_change(&change);
        let NewMasterKey {
            secret,
            key: master,
        } = change.output;
        let mut events = vec![AuditEvent::CustomerAdded(record.clone())];
        events.extend(keys.iter().map(|key| key_added_event(record.clone(), key)));
        events.push(master_created_event(
            controller.state.chain(),
            record,
            &master,
            None,
        ));

        self.log_change(controller, events)?;
        self.apply_change(&change.changed, Some((master, secret)))?;
        self.show_customer(controller, &author.customer)
    }

    fn set_status(
        &self,
        controller: &mut ControllerState,
        author: &ChangeAuthor,
        status: CustomerStatus,
    ) -> Result<OperatorReplyBody, Problem> {
        let sealing_key = &controller.phase.ensure_unlocked()?.key;
        let change = controller
            .state
            .set_status(sealing_key, &author.customer, status)
            .map_err(change_problem)?;

        let record = author.describe_change(&change);
        match status {
            CustomerStatus::Active => {
                self.log_change(controller, vec![AuditEvent::CustomerResumed(record)])?;
                self.apply_change(&change.changed, None)?;
            }
            CustomerStatus::Suspended => {
                self.apply_restriction(
                    controller,
                    &change.changed,
                    vec![AuditEvent::CustomerSuspended(record)],
                )?;
            }
        }

        self.show_customer(controller, &author.customer)
    }

    fn revoke_key(
        &self,
        controller: &mut ControllerState,
        author: &ChangeAuthor,
        keyid: &str,
    ) -> Result<OperatorReplyBody, Problem> {
        let keyid: SigningKeyId = keyid.parse().map_err(|error| {
            with_remedy(
                malformed(error),
                Some("`dta customer show` lists the key ids"),
            )
        })?;

        let owner = self.shared.vault.with(|keyring| {
            keyring
                .registry()
                .signing_key(&keyid)
                .map(|key| key.customer.clone())
        })?;

        // The registry revokes by key id alone, so a wrong id would revoke another customer's key.
        if owner.as_ref() != Some(&author.customer) {
            let detail = format!("customer {} has no signing key {keyid}", author.customer);
            return Err(Problem::new(ProblemType::NotFound, detail));
        }

        let sealing_key = &controller.phase.ensure_unlocked()?.key;
        let change = controller
            .state
            .revoke_signing_key(sealing_key, &keyid, now()?)
            .map_err(change_problem)?;

        let record = author.describe_change(&change);
        let event = AuditEvent::KeyRevoked {
            change: record,
            keyid: keyid.to_string(),
        };
        self.apply_restriction(controller, &change.changed, vec![event])?;
        self.show_customer(controller, &author.customer)
    }

    /// Logs a change that is durable in the state directory. If logging fails, the events are kept and block further
    /// changes until they are logged.
    pub(crate) fn log_change(
        &self,
        controller: &mut ControllerState,
        events: Vec<AuditEvent>,
    ) -> Result<(), Problem> {
        controller.unlogged = events.into();
        self.flush_unlogged(controller)
    }

    pub(crate) fn flush_unlogged(&self, controller: &mut ControllerState) -> Result<(), Problem> {
        self.log_all(&mut controller.unlogged)
    }

    /// Logs any earlier change that is still unlogged, then applies it.
    pub(crate) fn finish_unlogged_change(
        &self,
        controller: &mut ControllerState,
    ) -> Result<(), Problem> {
        if controller.unlogged.is_empty() {
            return Ok(());
        }
        self.flush_unlogged(controller)?;

        let key = &controller.phase.ensure_unlocked()?.key;
        let registry = controller
            .state
            .verified_registry(key)
            .map_err(state_problem)?;
        let missing = self.shared.vault.with(|keyring| {
            registry
                .master_keys()
                .find(|master| master.is_served() && keyring.secret_of(master).is_none())
                .cloned()
        })?;
        let master = match missing {
            Some(master) => {
                let secret = key
                    .open_master(&master)
                    .map_err(|e| state_problem(e.into()))?;
                Some((master, secret))
            }
            None => None,
        };

        self.apply_change(registry, master)?;

        // Reading the disk may fail, so it comes last: no later change would bring this customer into the keyring.
        let revocations = controller.state.revocations(key).map_err(state_problem)?;
        self.shared
            .vault
            .with_mut(|keyring| keyring.revocations = revocations)
    }

    /// Applies a restriction and logs it. The restriction is logged even if the authority was locked meanwhile, which
    /// left nothing to restrict.
    pub(crate) fn apply_restriction(
        &self,
        controller: &mut ControllerState,
        changed: &CustomerRegistry,
        events: Vec<AuditEvent>,
    ) -> Result<(), Problem> {
        let served = self.apply_change(changed, None);
        self.log_change(controller, events)?;
        served
    }

    /// Applies a change, here and at the proxies.
    pub(crate) fn apply_change(
        &self,
        changed: &CustomerRegistry,
        master: Option<(MasterKeyRecord, mpin::MasterSecret)>,
    ) -> Result<(), Problem> {
        let served = self.shared.vault.with_mut(|keyring| {
            let affects_proxies = keyring.affects_proxies(changed);
            keyring.apply_change(changed)?;
            if let Some((key, secret)) = master {
                keyring.add_master(&key, secret);
            }
            Ok(affects_proxies)
        })?;
        let affects_proxies = served.map_err(|error: wire::keys::KeyError| {
            Problem::new(
                ProblemType::Internal,
                format!("a registered key is invalid: {error}"),
            )
        })?;

        // A snapshot lists the keys of all customers, so it is costly.
        if affects_proxies {
            self.publish_snapshot();
        }
        Ok(())
    }

    fn customer_report(
        &self,
        controller: &ControllerState,
        registry: &CustomerRegistry,
        customer: &CustomerRecord,
    ) -> CustomerReport {
        let masters = || registry.master_keys_of(&customer.id);
        let here = customer_pins::DtaPinsForCustomer {
            chain: controller.state.chain(),
            node: &self.shared.node,
            public_authority: &self.shared.public_authority,
            customer: customer.id.as_str(),
        };

        CustomerReport {
            name: customer.id.to_string(),
            status: describe_status(customer.status),
            keys: masters().map(report_master).collect(),
            signing_keys: registry
                .signing_keys_of(&customer.id)
                .map(report_key)
                .collect(),
            policy: None,
            revocations: 0,
            issued: Vec::new(),
            last_issued: None,
            log_replaced: None,
            // Only a split pins a threshold share, together with its group.
            customer_toml: here
                .customer_toml(masters().filter(|key| key.is_served() && key.part.is_none())),
        }
    }

    /// Replaces a customer's policy. Restrictions take effect before the change is logged, grants after.
    pub(crate) fn set_policy(
        &self,
        controller: &mut ControllerState,
        author: &ChangeAuthor,
        policy: CustomerPolicy,
    ) -> Result<OperatorReplyBody, Problem> {
        let before = self.shared.vault.with(|keyring| {
            let unknown = || RegistryChangeError::UnknownCustomer {
                id: author.customer.clone(),
            };
            let customer = keyring.registry().customer(&author.customer);
            let customer = customer.ok_or_else(|| change_problem(unknown()))?;
            Ok::<_, Problem>(customer.policy.clone())
        })??;

        for suite in &policy.suites {
            if !before.allows_suite(*suite) {
                ensure_suite_allowed(controller.state.chain().current(), describe_suite(*suite))?;
            }
        }

        let key = &controller.phase.ensure_unlocked()?.key;
        let change = controller
            .state
            .set_policy(key, &author.customer, policy.clone())
            .map_err(change_problem)?;

        let canonical = base::json::canonical(&policy);
        let event = AuditEvent::PolicyChanged {
            change: author.describe_change(&change),
            policy: Hex(Sha256::digest(canonical).into()),
            before: Some(serde_json::json!(before)),
            after: Some(serde_json::json!(policy)),
        };

        // Until the change is logged, only what both policies allow is served.
        let narrow = before.intersection(&policy);
        let narrowed = change.changed.with_policy(&author.customer, narrow);
        self.apply_restriction(controller, &narrowed, vec![event])?;
        self.apply_change(&change.changed, None)?;
        self.show_customer(controller, &author.customer)
    }
}

/// Tells the operator that the change was made, because repeating the command would make it twice.
fn unlogged_change_problem(problem: &Problem) -> Problem {
    let detail = "the change was made, but could not be written to the audit log";
    with_remedy(
        Problem::new(problem.kind(), detail),
        Some(
            "follow the advice of `dta status`; the change is logged once the audit log works again. Do not repeat \
             the command: check the change with `dta customer show`",
        ),
    )
}

fn report_key(key: &SigningKeyRecord) -> SigningKeyReport {
    SigningKeyReport {
        keyid: key.keyid.to_string(),
        alg: key.algorithm.to_string(),
        roles: describe_roles(key),
        revoked: key.revoked_at.is_some(),
        not_before: key.not_before.map(Timestamp::unix_seconds),
        not_after: key.not_after.map(Timestamp::unix_seconds),
    }
}

/// The event for one of a new customer's initial keys.
fn key_added_event(change: CustomerChange, key: &NewSigningKey) -> AuditEvent {
    AuditEvent::KeyAdded {
        change,
        keyid: key.keyid.to_string(),
        alg: key.algorithm.to_string(),
        roles: key.roles.iter().map(|role| role.to_string()).collect(),
        order: None,
        signed_by: None,
        approved_by: Vec::new(),
        not_before: None,
        not_after: None,
    }
}

pub(crate) fn mpin_suite(suite: Suite) -> mpin::Suite {
    match suite {
        Suite::Ro => mpin::Suite::Ro,
        Suite::Nu => mpin::Suite::Nu,
        Suite::Milagro => mpin::Suite::Milagro,
    }
}

pub(crate) fn master_created_event(
    chain: &ManifestChain,
    change: CustomerChange,
    key: &MasterKeyRecord,
    reason: Option<&str>,
) -> AuditEvent {
    AuditEvent::MasterKeyCreated {
        change,
        key: key.version.to_string(),
        suite: key.suite.to_string(),
        commitment: Hex(key.commitment),
        escrow: key.escrow_header_hash(chain.authority_id()).map(Hex),
        reason: reason.map(str::to_owned),
        split: key.part.map(|part| part.split),
    }
}

/// The event for a retired master key. `split` is the split whose finish wiped the key, if no operator retired it.
pub(crate) fn master_retired_event(
    change: CustomerChange,
    key: &MasterKeyRecord,
    split: Option<Hash>,
) -> AuditEvent {
    AuditEvent::MasterKeyRetired {
        change,
        key: key.version.to_string(),
        commitment: Hex(key.commitment),
        reason: split.map(|_| "split".to_owned()),
        split,
    }
}

/// A key's default roles. They exclude lifting revocations and signing tickets.
const DEFAULT_ROLES: [KeyRole; 4] = [
    KeyRole::Enrol,
    KeyRole::Permit,
    KeyRole::ServerShare,
    KeyRole::Revoke,
];

/// Parses a signing key that an operator supplies. Without roles, it gets the default ones.
fn parse_signing_key(pem: &str, roles: &[KeyRole]) -> Result<NewSigningKey, Problem> {
    let key = VerifyingKey::from_pem(pem).map_err(|error| {
        let detail = format!("invalid public key: {error}");
        with_remedy(Problem::new(ProblemType::Malformed, detail), error.remedy())
    })?;

    let roles = if roles.is_empty() {
        &DEFAULT_ROLES
    } else {
        roles
    };
    registry_signing_key(&key, roles)
}

/// A signing key in the registry's form, with no expiry.
pub(crate) fn registry_signing_key(
    key: &VerifyingKey,
    roles: &[KeyRole],
) -> Result<NewSigningKey, Problem> {
    Ok(NewSigningKey {
        keyid: key.keyid().parse().map_err(malformed)?,
        algorithm: key.algorithm().as_str().parse().map_err(malformed)?,
        public_key: key.as_bytes().to_vec(),
        roles: roles
            .iter()
            .map(|role| role.as_str().parse().map_err(malformed))
            .collect::<Result<_, _>>()?,
        not_before: None,
        not_after: None,
    })
}

/// The signed manifest decides which suites are allowed.
pub(crate) fn ensure_suite_allowed(manifest: &Manifest, suite: Suite) -> Result<(), Problem> {
    if manifest.allows_suite(suite.as_str()) {
        return Ok(());
    }

    let names: Vec<_> = manifest.suites.iter().flatten().map(Name::as_str).collect();
    let detail = format!(
        "this D-TA's manifest does not allow suite {suite}; it allows: {}",
        names.join(", ")
    );
    let remedy = "choose one of these suites, or reshare with a plan that lists other `suites`";
    Err(with_remedy(
        Problem::new(ProblemType::NotPermitted, detail),
        Some(remedy),
    ))
}

pub(crate) fn parse_customer_id(name: &str) -> Result<CustomerId, Problem> {
    name.parse().map_err(malformed)
}
