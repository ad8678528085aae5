//! A machine in a temporary directory, with a D-TA or a login service whose files are real and whose services do not run.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::fmt::Debug;
use std::fs::{self, Permissions};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use audit::{AuditEvent, AuditLog, CustomerChange, LogOptions, RegistryRoots, VerifierKey};
use base::error::error_chain;
use base::{Error, Result};
use cli_support::instance_files::entries;
use cli_support::{Instance, InstanceKind, ServerRole};
use login::id_tokens::{IdTokenKey, JwtAlgorithm};
use mpin::MasterSecret;
use operator_protocol::log_names::{AUDIT_DIR, verifier_key};
use quorum::FormatVersion1;
use serde_json::{Value, json};
use state::backup::BackupMetadata;
use state::testing::{TestKeyMaterial, node_key};
use state::{ManifestSuccession, PermitWindow, StateDir};
use tempfile::TempDir;
use wire::keys::{SignatureAlgorithm, SigningKey};

use crate::SetupArgs;
use crate::backup::{self, BackupSet};
use crate::registration::{CustomerRegistrationRequest, RegistrationAnswer};

/// What a command says if no check has refused it. It cannot ask in a test, so it ends before its first change.
pub(crate) const ASKS_FOR_CONSENT: &str = "your consent is missing";

pub(crate) struct TestMachine {
    pub(crate) root: PathBuf,
    /// Every address in the configuration. It closes each connection, so no test reaches a real service.
    pub(crate) address: String,
    _directory: TempDir,
}

impl TestMachine {
    pub(crate) fn new() -> Self {
        cli_support::terminal_io::disable_prompts();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || listener.incoming().for_each(drop));

        let directory = tempfile::tempdir().unwrap();
        Self {
            root: directory.path().canonicalize().unwrap(),
            address,
            _directory: directory,
        }
    }

    pub(crate) fn instance(&self, name: &str) -> Instance {
        Instance::at(name, &self.root)
    }

    /// A path below the root. An absolute path stays as it is.
    pub(crate) fn path(&self, path: impl AsRef<Path>) -> PathBuf {
        self.root.join(path)
    }

    /// Writes a private file, and creates its directory.
    pub(crate) fn write(&self, path: impl AsRef<Path>, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, content).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o600)).unwrap();
        path
    }

    pub(crate) fn read(&self, path: impl AsRef<Path>) -> String {
        fs::read_to_string(self.path(path)).unwrap()
    }

    pub(crate) fn edit(&self, path: impl AsRef<Path>, old: &str, new: &str) {
        let text = self.read(&path);
        assert!(text.contains(old), "{old} is not in {text}");
        self.write(path, text.replace(old, new));
    }

    /// Parses a command's arguments, and adds `--root`. `~` stands for the root.
    pub(crate) fn args<T: clap::Args>(&self, line: &str) -> T {
        let line = format!("dta {line} --root ~");
        let root = self.root.to_str().unwrap();
        let words = line.split_whitespace().map(|word| word.replace('~', root));

        let command = T::augment_args(clap::Command::new("dta"));
        T::from_arg_matches(&command.try_get_matches_from(words).unwrap()).unwrap()
    }

    /// Asserts that `action` fails with `reason` in its message or remedy, and leaves all files as they were.
    #[track_caller]
    pub(crate) fn assert_refuses<T>(
        &self,
        reason: &str,
        action: impl FnOnce() -> Result<T>,
    ) -> Error {
        let before = contents(&self.root);
        let error = assert_refused(action(), reason);

        let after = contents(&self.root);
        let paths = before.keys().chain(after.keys());
        let changed = Vec::from_iter(paths.filter(|it| before.get(*it) != after.get(*it)));
        assert!(changed.is_empty(), "{reason:?} has changed {changed:?}");
        error
    }

    /// Makes each of these paths unreadable in turn, and asserts that `decide` then refuses, or decides as before.
    #[track_caller]
    pub(crate) fn assert_never_guesses<S: PartialEq + Debug>(
        &self,
        facts: &[PathBuf],
        decide: impl Fn() -> Result<S>,
    ) {
        let right = decide().unwrap();
        let hidden = self.path("hidden");
        for path in facts.iter().map(|it| PathBuf::from_iter(it.components())) {
            // Not even root can read a link to itself.
            let was_there = fs::rename(&path, &hidden).is_ok();
            if std::os::unix::fs::symlink(&path, &path).is_err() {
                continue;
            }
            if let Ok(step) = decide() {
                assert_eq!(step, right, "without {path:?}");
            }

            fs::remove_file(&path).unwrap();
            if was_there {
                fs::rename(&hidden, &path).unwrap();
            }
        }
    }

    /// Sets up the D-TA `east` for an HSM that does not exist.
    pub(crate) fn set_up_dta(&self, flags: &str) -> Result {
        let args: SetupArgs = self.args(&format!(
            "east --public-authority {} --module ~/module.so --token-label one --pin-file ~/pin --self-signed {flags}",
            self.address
        ));
        crate::setup::set_up_dta(&self.instance("east"), &args.dta, &args.listener)
    }

    pub(crate) fn with_dta_files(flags: &str) -> Self {
        let machine = Self::new();
        machine.write("module.so", "");
        machine.write("pin", "1234");
        machine.set_up_dta(flags).unwrap();
        machine
    }

    /// A machine with the configuration and the keys of the login service `login`, whose only D-TA has the number 1.
    pub(crate) fn with_login_files() -> Self {
        let machine = Self::new();
        let login = machine.instance("login");
        let verifier = format!(
            "issuer = 'https://{0}'\nportal_socket = 'portal.sock'\noperator_socket = 'operator.sock'\n\
             state_dir = '{1}'\ncustomer = 'customer.toml'\nserver_share = 'server-share'\n\
             id_token_keys = ['id-token.pem']\n",
            machine.address,
            login.default_state_dir(InstanceKind::Login).display()
        );
        let customer = format!("key_file = 'customer.key'\n{}", machine.pins(1, "shop", 1));

        machine.write(login.config_file(ServerRole::Verifier), verifier);
        machine.write(login.etc("customer.toml"), customer);
        machine.write(login.etc("customer.key"), signing_key().to_pem().unwrap());
        machine.write(login.etc("server-share"), server_share(1));
        machine.write(
            login.etc("id-token.pem"),
            IdTokenKey::generate(JwtAlgorithm::Rs256).as_bytes(),
        );
        machine
    }

    /// The `[[dta]]` table of the D-TA with the number `dta`, for a customer whose master key has the number `master`.
    pub(crate) fn pins(&self, dta: u8, customer: &str, master: u8) -> String {
        format!(
            "[[dta]]\nname = 'dta-{dta}'\nurl = 'https://{}'\nauthority = '{}'\ncustomer = '{customer}'\n\
             node_key = '{}'\n[dta.keys.k1]\nsuite = 'RO'\ncommitment = '{}'\n",
            self.address,
            hex::encode([dta; 32]),
            key_from_seed(&[dta; 32])
                .verifying_key()
                .to_vkey("node")
                .unwrap(),
            hex::encode(master_secret(master).commitment().to_compressed())
        )
    }

    pub(crate) fn request(&self, key: &SigningKey) -> CustomerRegistrationRequest {
        CustomerRegistrationRequest {
            v: FormatVersion1,
            customer: "shop".parse().unwrap(),
            issuer: format!("https://{}", self.address).parse().unwrap(),
            key: key.verifying_key().to_pem(),
            permit_window_days: PermitWindow::FOR_NEW_CUSTOMERS,
        }
    }

    pub(crate) fn write_answer(
        &self,
        file: &str,
        request: &CustomerRegistrationRequest,
        pins: String,
    ) -> PathBuf {
        let answer = RegistrationAnswer {
            v: FormatVersion1,
            request: request.hash(),
            pins,
            ca: None,
            trial: false,
        };
        self.write(file, answer.to_armour())
    }
}

/// Asserts that `outcome` is an error with `reason` in its message or remedy.
#[track_caller]
pub(crate) fn assert_refused<T>(outcome: Result<T>, reason: &str) -> Error {
    let Err(error) = outcome else {
        panic!("expected {reason:?}, but nothing was refused");
    };

    let said = format!(
        "{}; try: {}",
        error_chain(&error),
        error.remedy().unwrap_or_default()
    );
    assert!(said.contains(reason), "expected {reason:?} in: {said}");
    error
}

/// Asserts that a command does not come as far as a key split.
pub(crate) struct NoSplit;

impl crate::KeySplitter for NoSplit {
    fn split(&self, _: &Path, _: crate::GuidedSplit, _: bool) -> Result {
        panic!("a split has begun")
    }

    fn finish(&self, _: &Path, _: bool) -> Result {
        panic!("the old keys are wiped")
    }

    fn is_finished(&self, _: &Path) -> Result<bool> {
        Ok(false)
    }
}

/// Runs an operation, and stops it after `limit` steps. Returns the steps that it has taken.
pub(crate) fn run_at_most<S: Copy + PartialEq>(
    limit: usize,
    last: S,
    next: impl Fn(&[S]) -> Result<S>,
    mut act: impl FnMut(S) -> Result,
) -> Vec<S> {
    let mut taken = Vec::new();
    let ended = crate::steps::run_until(last, next, |step| {
        if taken.len() == limit {
            return Err(base::error::failed("stopped"));
        }
        taken.push(step);
        act(step)
    });

    if let Err(error) = ended {
        assert_eq!(error_chain(&error), "stopped");
    }
    taken
}

/// Every path below `directory`, with its content if it is a file.
fn contents(directory: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for path in entries(directory).unwrap_or_default() {
        if path.read_link().is_err() {
            found.extend(contents(&path));
        }
        let content = fs::read(&path).ok();
        found.insert(path, content);
    }
    found
}

pub(crate) fn signing_key() -> SigningKey {
    SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap()
}

fn key_from_seed(seed: &[u8]) -> SigningKey {
    // RFC 8410, section 7.
    let pkcs8_header = hex::decode("302e020100300506032b657004220420").unwrap();
    SigningKey::from_pkcs8_der(&[&pkcs8_header, seed].concat()).unwrap()
}

fn master_secret(number: u8) -> MasterSecret {
    MasterSecret::from_be_bytes(&[number; 32]).unwrap()
}

/// The file with the server share of the master key with this number.
pub(crate) fn server_share(master: u8) -> String {
    hex::encode(master_secret(master).server_share().to_compressed())
}

/// Stands in for an authority, and gives the same reply to every request on its operator socket.
pub(crate) fn serve_operator_socket(socket: &Path, reply: &Value) {
    let listener = UnixListener::bind(socket).unwrap();
    let line = format!("{}\n", json!({ "id": 1, "ok": reply }));
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let mut stream = BufReader::new(stream.unwrap());
            // Some callers only connect, to see whether anybody listens.
            if stream
                .read_line(&mut String::new())
                .is_ok_and(|read| read > 0)
            {
                stream.get_mut().write_all(line.as_bytes()).unwrap();
            }
        }
    });
}

/// The initialised and stopped D-TA `east`.
pub(crate) struct TestDta {
    pub(crate) machine: TestMachine,
    pub(crate) instance: Instance,
    keys: TestKeyMaterial,
    /// The keys of the last reshare.
    successor: Option<TestKeyMaterial>,
}

impl TestDta {
    pub(crate) fn new() -> Self {
        Self::create("", TestKeyMaterial::new())
    }

    /// `flags` are further flags of `dta setup`.
    pub(crate) fn create(flags: &str, keys: TestKeyMaterial) -> Self {
        let machine = TestMachine::with_dta_files(flags);
        let dta = Self {
            instance: machine.instance("east"),
            machine,
            keys,
            successor: None,
        };

        dta.keys.create(&dta.state_dir()).unwrap();
        AuditLog::create(
            &dta.log_dir(),
            &dta.log_key(),
            dta.log_options(),
            sign_as_node,
        )
        .unwrap();
        dta.log_change(0);
        dta
    }

    pub(crate) fn state_dir(&self) -> PathBuf {
        self.instance.default_state_dir(InstanceKind::Dta)
    }

    pub(crate) fn log_dir(&self) -> PathBuf {
        self.state_dir().join(AUDIT_DIR)
    }

    pub(crate) fn anchor_dir(&self) -> PathBuf {
        self.instance
            .path_setting(ServerRole::Authority, "anchor_dir")
            .unwrap()
    }

    pub(crate) fn folder(&self) -> PathBuf {
        self.instance.backup_folder(InstanceKind::Dta)
    }

    fn log_key(&self) -> VerifierKey {
        let chain = self.keys.chain();
        verifier_key(chain.authority_id(), &chain.current().node_keys[0])
    }

    fn log_options(&self) -> LogOptions {
        LogOptions {
            anchor_dir: Some(self.anchor_dir()),
            reserve_bytes: 4_096,
            // No test depends on the disk's speed.
            max_wait: std::time::Duration::from_secs(600),
            ..LogOptions::default()
        }
    }

    /// Logs and signs that the customer `shop` was suspended, in this generation of the registry.
    pub(crate) fn log_change(&self, generation: u64) {
        let (log, _) =
            AuditLog::open(&self.log_dir(), &self.log_key(), self.log_options()).unwrap();
        let change = CustomerChange {
            customer: "shop".to_owned(),
            generation,
            roots: RegistryRoots::default(),
            operator: None,
        };
        log.append_blocking(AuditEvent::CustomerSuspended(change))
            .unwrap();
        log.checkpoint(sign_as_node).unwrap();
    }

    /// Appends and signs an entry of this D-TA's log in any directory.
    pub(crate) fn log_in(&self, directory: &Path, event: AuditEvent) {
        let options = LogOptions {
            anchor_dir: None,
            ..self.log_options()
        };
        let (log, _) = AuditLog::open(directory, &self.log_key(), options).unwrap();
        log.append_blocking(event).unwrap();
        log.checkpoint(sign_as_node).unwrap();
    }

    pub(crate) fn reshare(&mut self) {
        let next = self.keys.next();
        let mut state = StateDir::open(&self.state_dir()).unwrap();
        self.keys.reshare(&mut state, &next).unwrap();
        self.successor = Some(next);
    }

    pub(crate) fn add_hsm(&self) {
        let (manifest, wraps) = self.keys.with_hsm("second");
        let succession = ManifestSuccession {
            manifest,
            wraps,
            key: &self.keys.key(),
            next_key: None,
            transcript: "{}",
            earlier_keys: None,
        };
        let mut state = StateDir::open(&self.state_dir()).unwrap();
        state.advance_manifest(succession).unwrap();
    }

    /// Adds a backup to the folder.
    pub(crate) fn back_up(&self) -> BackupSet {
        let state = StateDir::open(&self.state_dir()).unwrap();
        let key = match &self.successor {
            Some(next) => self.keys.key_of(next),
            None => self.keys.key(),
        };
        let metadata = BackupMetadata {
            node: &state.chain().current().node_keys[0].node,
            tool: "dta",
            checkpoint: &self.machine.read(self.log_dir().join("checkpoint")),
            now: state::testing::now(),
        };

        let made = state.backup(&key, metadata, sign_as_node).unwrap();
        backup::testing::add_dta_set(&self.instance, made.to_bytes(), &self.state_dir())
    }

    /// Answers on the operator socket with the status of a sealed authority.
    pub(crate) fn start_authority(&self, must_keep_running: bool) {
        let status = json!({
            "state": "sealed",
            "set": { "id": "5eed", "epoch": 1, "m": 2, "n": 3 },
            "accepted": [],
            "hsm": "ready",
            "hsm_checkpoint": { "state": "ready" },
            "hsm_remedy": must_keep_running.then_some("repair the HSM first"),
            "must_keep_running": must_keep_running,
            "audit": { "size": 1, "state": "ready" },
            "version": env!("CARGO_PKG_VERSION"),
        });
        serve_operator_socket(&self.instance.operator_socket(), &status);
    }
}

pub(crate) fn sign_as_node(bytes: &[u8]) -> Result<Vec<u8>, Infallible> {
    let key = key_from_seed(node_key().seed().as_slice());
    Ok(key.sign(bytes).unwrap().to_vec())
}
