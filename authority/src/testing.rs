//! Shared test fixtures: a real state directory with a quorum of one, opened without an HSM, and customers that sign
//! requests.
//!
//! Tests that need holders, or an HSM with a [`TokenFlaw`], use a [`AuthorityRig`].

mod mock_hsm;
mod rig;
mod token_flaw;

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use audit::{
    AuditLog, Clock, ClockReading, LogKey, LogOptions, LogOrigin, SystemClock, VerifierKey,
};
use hsm::harness::SoftHsm;
use hyper::http::request::Parts;
use mpin::{MasterSecret, Suite};
use quorum::Timestamp;
use server_support::proxy_link::RegistrySnapshot;
use server_support::routes::ApiCall;
use state::{
    CustomerPolicy, CustomerRegistry, MasterKeyRecord, NewCustomer, NewSigningKey, SealingKey,
    SigningKeyRole, StateDir,
};
pub(crate) use test_support::assert_refused;
use wire::api::AuthorityIdHex;
use wire::keys::{SignatureAlgorithm, SigningKey};
use wire::signature::{RequestToSign, ResponseKeyStatement, SignatureStamp, sign_request};

use crate::change::plan_tracker::PlanTracker;
use crate::controller::{Controller, ControllerComponents};
use crate::hsm::checkpointer::Checkpointer;
use crate::hsm::node::ThisNode;
use crate::hsm::other_hsms::OtherHsms;
use crate::hsm::ownership::HsmOwner;
use crate::hsm::probe::ExpectedHsmState;
use crate::hsm::token::NodeHsm;
use crate::issue::decide::AuthorityNames;
use crate::issue::issuer::{AuthorityDetails, IssuerComponents, ShareIssuer};
use crate::issue::usage::UsageTracker;
use crate::startup::ProcessDigests;
use crate::status::StatusTracker;
use crate::unlock::keyring::{ResponseKey, UnlockedKeyring};
use crate::unlock::phase::{AuthorityPhase, UnlockedPhase};
use crate::unlock::vault::KeyringVault;

pub(crate) use self::rig::{AuthorityRig, next_week};
pub(crate) use self::token_flaw::TokenFlaw;

/// The time in all tests, in Unix seconds: 2026-11-20T18:48:00Z.
pub(crate) const NOW: u64 = 1_795_200_480;

/// An unlocked D-TA with one customer, `acme`, whose key has every role of the API.
pub(crate) struct StateFixture {
    pub(crate) names: AuthorityNames,
    pub(crate) state: StateDir,
    pub(crate) key: SealingKey,
    pub(crate) customer_key: SigningKey,
    masters: Vec<(MasterKeyRecord, MasterSecret)>,
    registry: CustomerRegistry,
    _directory: tempfile::TempDir,
}

impl StateFixture {
    pub(crate) fn new() -> Self {
        Self::with_suite(Suite::Ro)
    }

    /// A fixture whose customer's master key has this suite.
    pub(crate) fn with_suite(suite: Suite) -> Self {
        let directory = directory_in_memory();
        let (mut state, key) = initialise_state(&directory.path().join("state"));
        let customer_key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        let new = NewCustomer {
            id: "acme".parse().unwrap(),
            policy: CustomerPolicy {
                suites: [suite].into(),
                ..CustomerPolicy::default()
            },
            suite,
            signing_keys: vec![registration(
                &customer_key,
                [
                    SigningKeyRole::Enrol,
                    SigningKeyRole::Permit,
                    SigningKeyRole::ServerShare,
                    SigningKeyRole::Revoke,
                    SigningKeyRole::Lift,
                ],
            )],
            now: timestamp(NOW),
        };
        let change = state.add_customer(&key, new).unwrap();
        let id = state.chain().authority_id();
        let names = AuthorityNames {
            public_authority: "dta.example".to_owned(),
            authority_id: AuthorityIdHex::from_bytes(*id.as_bytes()),
            authority_id_hex: id.to_string(),
        };
        Self {
            names,
            state,
            key,
            customer_key,
            masters: vec![(change.output.key, change.output.secret)],
            registry: change.changed,
            _directory: directory,
        }
    }

    /// Changes the registry before it is opened.
    pub(crate) fn change_registry<T>(
        &mut self,
        change: impl FnOnce(&mut StateDir, &SealingKey) -> state::RegistryChange<T>,
    ) {
        self.registry
            .merge(&change(&mut self.state, &self.key).changed);
    }

    /// The current registry.
    pub(crate) fn registry(&self) -> CustomerRegistry {
        self.registry.clone()
    }

    /// The header of the master key `k1`.
    pub(crate) fn master_key(&self) -> &MasterKeyRecord {
        &self.masters[0].0
    }

    /// Rotates the customer's master key.
    pub(crate) fn rotate(&mut self) {
        let acme = "acme".parse().unwrap();
        let change = self
            .state
            .rotate_master_key(&self.key, &acme, None, timestamp(NOW));
        let change = change.unwrap();
        self.registry.merge(&change.changed);
        self.masters.push((change.output.key, change.output.secret));
    }

    /// The unlocked keyring, with the authority's names and the customer's signing key.
    pub(crate) fn into_keyring(
        self,
    ) -> (
        UnlockedKeyring,
        AuthorityNames,
        SigningKey,
        tempfile::TempDir,
    ) {
        let keyring = keyring(&self.state, &self.key, self.registry, self.masters);
        (keyring, self.names, self.customer_key, self._directory)
    }

    /// An unlocked controller and an issuer. The HSM only signs the log. The log tolerates a stalled disk, as happens just
    /// after a build.
    pub(crate) fn into_authority(self) -> UnlockedTestAuthority {
        self.into_authority_with_timeout(Duration::from_secs(60))
    }

    /// Like `into_authority`, with a short log timeout, for tests that block the log.
    pub(crate) fn into_authority_with_short_timeout(self) -> UnlockedTestAuthority {
        self.into_authority_with_timeout(Duration::from_secs(3))
    }

    fn into_authority_with_timeout(self, max_wait: Duration) -> UnlockedTestAuthority {
        let clock = Arc::new(BlockableClock::default());
        let options = LogOptions {
            max_wait,
            clock: Arc::<BlockableClock>::clone(&clock),
            ..LogOptions::default()
        };
        let hsm = SoftHsm::start();
        let log = new_log(&self._directory.path().join("audit"), options, &hsm);
        let chain = self.state.chain().clone();
        let node = ThisNode::from_chain(&chain);
        let token =
            || NodeHsm::with_short_timeouts(&self._directory.path().join("hsm.sock"), &node);
        let vault = Arc::new(KeyringVault::default());
        let usage = Arc::new(UsageTracker::default());
        vault.unseal(keyring(&self.state, &self.key, self.registry, self.masters));
        let snapshot = RegistrySnapshot {
            authority_id: self.names.authority_id_hex.clone(),
            public_authority: self.names.public_authority.clone(),
            keys: None,
            number: 0,
        };
        let owner = Arc::new(HsmOwner::new(&hsm.socket(), &node, &log));
        owner.allow_writes();
        let status = Arc::new(StatusTracker::new(
            ExpectedHsmState::from_state(&self.state),
            &[token().client().socket()],
            &owner,
            Arc::clone(&log),
            Duration::from_secs(60),
        ));
        let signer = || NodeHsm::new(&hsm.socket(), &node);
        let checkpointer = Checkpointer::new(
            Arc::clone(&log),
            Arc::clone(&status),
            signer(),
            signer(),
            true,
        );
        let shared = ControllerComponents {
            backup_folder: None,
            token: token(),
            owner,
            checkpointer: Arc::new(checkpointer),
            other_hsms: OtherHsms::default(),
            node: node.clone(),
            log: Arc::clone(&log),
            vault: Arc::clone(&vault),
            usage: Arc::clone(&usage),
            plans: PlanTracker::default(),
            backups: Default::default(),
            split_orders: Default::default(),
            status: Arc::clone(&status),
            snapshots: tokio::sync::watch::channel(Arc::new(snapshot)).0,
            acks: Arc::default(),
            public_authority: self.names.public_authority.clone(),
            deferred: Default::default(),
            session_lifetime: Duration::from_secs(600).into(),
            digests: ProcessDigests {
                binary: [0; 32],
                config: [0; 32],
            }
            .into(),
        };
        let controller = Arc::new(Controller::new(shared, self.state, None));
        let secret =
            quorum::QuorumSecret::random(&mut getrandom::rand_core::UnwrapErr(getrandom::SysRng));
        controller.acquire().phase =
            AuthorityPhase::Unlocked(Box::new(UnlockedPhase::new(self.key, &secret)));
        let setup = IssuerComponents {
            names: self.names.clone(),
            details: AuthorityDetails {
                name: chain.current().authority.to_string(),
                node: node.clone(),
                log_began: None,
            },
            vault: Arc::clone(&vault),
            log: Arc::clone(&log),
            usage,
            status,
            controller: Arc::clone(&controller),
        };
        let issuer = Arc::new(ShareIssuer::new(setup, std::iter::empty()));
        UnlockedTestAuthority {
            issuer,
            controller,
            vault,
            log,
            clock,
            names: self.names,
            customer_key: self.customer_key,
            directory: self._directory,
            _hsm: hsm,
        }
    }
}

/// An unlocked authority without its sockets.
pub(crate) struct UnlockedTestAuthority {
    pub(crate) issuer: Arc<ShareIssuer>,
    pub(crate) controller: Arc<Controller>,
    pub(crate) vault: Arc<KeyringVault>,
    pub(crate) log: Arc<AuditLog>,
    /// The log writes nothing while this is locked.
    pub(crate) clock: Arc<BlockableClock>,
    pub(crate) names: AuthorityNames,
    pub(crate) customer_key: SigningKey,
    directory: tempfile::TempDir,
    _hsm: SoftHsm,
}

impl UnlockedTestAuthority {
    /// The names of the events logged so far.
    pub(crate) fn logged_events(&self) -> Vec<String> {
        let mut names = Vec::new();
        let directory = self.directory.path().join("audit");
        auditor::show(&directory, &auditor::EntryFilter::default(), |entry| {
            names.push(entry.event_text().to_owned());
            std::ops::ControlFlow::Continue(())
        })
        .unwrap();
        names
    }
}

/// The system clock behind a lock. Holding the lock blocks the log's writer.
#[derive(Default)]
pub(crate) struct BlockableClock(Mutex<()>);

impl BlockableClock {
    pub(crate) fn hold(&self) -> MutexGuard<'_, ()> {
        self.0.lock().unwrap()
    }
}

impl Clock for BlockableClock {
    fn now(&self) -> ClockReading {
        if std::thread::current().name() == Some("audit-log") {
            drop(self.hold());
        }
        SystemClock.now()
    }
}

fn new_log(directory: &Path, options: LogOptions, hsm: &SoftHsm) -> Arc<AuditLog> {
    let key = hsm.client().create_node_key("node-1").unwrap();
    let public = key.public_key.as_slice().try_into().unwrap();
    let verifier = VerifierKey::ed25519(LogOrigin::of_authority(&[7; 32]), public);
    let sign = |bytes: &[u8]| hsm.client().sign("node-1", bytes);
    Arc::new(AuditLog::create(directory, &verifier, options, sign).unwrap())
}

fn keyring(
    state: &StateDir,
    key: &SealingKey,
    registry: CustomerRegistry,
    masters: Vec<(MasterKeyRecord, MasterSecret)>,
) -> UnlockedKeyring {
    let response = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let authority = AuthorityIdHex::from_bytes(*state.chain().authority_id().as_bytes());
    let statement = ResponseKeyStatement::new(authority, "node-1", response.verifying_key(), NOW);
    let certificate = statement.certify(&[0; 64]);
    let response = ResponseKey {
        key: response,
        certificate,
    };
    let log_key = LogKey::from_bytes(&state.log_key(key).unwrap());
    UnlockedKeyring::new(registry, masters, log_key, response)
        .unwrap()
        .with_revocations(state.revocations(key).unwrap())
}

/// A request as it arrives, signed with `key` at `created`.
pub(crate) fn signed_request(
    names: &AuthorityNames,
    key: &SigningKey,
    call: ApiCall,
    body: &[u8],
    created: u64,
) -> Parts {
    let method = call.method();
    let request = RequestToSign {
        method: method.as_str(),
        path: call.path(),
        query: None,
        body,
        public_authority: &names.public_authority,
        authority_id_hex: &names.authority_id_hex,
    };
    let mut nonce = [0; 16];
    getrandom::fill(&mut nonce).unwrap();
    let fields = sign_request(&request, &SignatureStamp::new(created, nonce), key)
        .unwrap()
        .fields;
    let mut builder = hyper::Request::builder().method(&method).uri(call.path());
    for (name, value) in fields {
        builder = builder.header(name, value);
    }
    builder.body(()).unwrap().into_parts().0
}

/// A signing key in the registry's form.
pub(crate) fn registration(
    key: &SigningKey,
    roles: impl IntoIterator<Item = SigningKeyRole>,
) -> NewSigningKey {
    let public = key.verifying_key();
    NewSigningKey {
        keyid: public.keyid().parse().unwrap(),
        algorithm: public.algorithm().as_str().parse().unwrap(),
        public_key: public.as_bytes().to_vec(),
        roles: roles.into_iter().collect(),
        not_before: None,
        not_after: None,
    }
}

pub(crate) fn timestamp(seconds: u64) -> Timestamp {
    Timestamp::from_unix_seconds(seconds).unwrap()
}

/// A state directory with made-up HSM ciphertext, and its key as it would be after unlocking.
fn initialise_state(path: &Path) -> (StateDir, SealingKey) {
    let dta = state::testing::TestKeyMaterial::with_quorum(1, 1, |manifest| {
        manifest.suites = Some(vec!["RO".parse().unwrap()]);
    });
    (dta.create(path).unwrap(), dta.key())
}

/// A directory that never keeps the log waiting, as a busy disk does. Falls back to the disk if memory has little room.
pub(crate) fn directory_in_memory() -> tempfile::TempDir {
    let room = rustix::fs::statvfs("/dev/shm").map_or(0, |facts| facts.f_bavail * facts.f_frsize);
    match room > 1 << 30 {
        true => tempfile::tempdir_in("/dev/shm").unwrap(),
        false => tempfile::tempdir().unwrap(),
    }
}
