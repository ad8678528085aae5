//! The token as `dta hsm` uses it: module, session and login, for one caller at a time.
//!
//! The module is loaded once. Label and serial select the token, since slot numbers change. One read-write session
//! stays logged in. If an error suggests that the token or session is gone, the session is discarded and the library is
//! reinitialised. The next attempt logs in again.
//!
//! Callers queue here, with a time limit. A token serves one caller at a time anyway, objects must not be created
//! concurrently, and vendors' libraries have crashed under concurrency.

mod data;
mod facts;
mod fault;
mod keys;
mod login;
mod module;
mod nodekey;
pub(crate) mod officer;
mod queue;
mod rawinfo;
mod rsa;
mod sealing;
mod softhsm;
#[cfg(all(test, feature = "harness"))]
mod tests;

use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base::sync::lock;
use zeroize::Zeroizing;

use self::data::Readers;
use self::fault::Fault;
use self::login::{Login, Offers};
use self::module::{Module, node_key_algs};
use self::queue::{Held, Queue};
use crate::config::Config;
use crate::{ADMIN_NOTE_PREFIX, CHECKPOINT_PREFIX};
use hsm_client::HsmError;
use hsm_client::oaep::OaepHash;
use hsm_client::protocol::{MAX_RANDOM_BYTES, has_left};
use hsm_client::types::{KeyLabel, NodeKey, NodeKeyAlg, Sealed, TokenId, TokenInfo};

/// How long a caller waits for another caller's PKCS#11 call to return.
const QUEUE_WITHIN: Duration = Duration::from_secs(15);

/// The configured token, which need not be present yet.
///
/// A handle may be tied to one caller. Once that caller is gone, its waiting requests are not started.
#[derive(Clone)]
pub(crate) struct Token<'caller> {
    shared: Arc<Shared>,
    caller: Option<&'caller UnixStream>,
}

struct Shared {
    config: Config,
    state: Queue<State>,
    /// When requests began to fail to reach the token.
    away_since: Mutex<Option<Instant>>,
    /// A login to a token with a PIN pad is under way. It may wait minutes for a person.
    is_at_pin_pad: AtomicBool,
}

/// The current module, session and login state.
#[derive(Default)]
struct State {
    // Declared before the module, so the session closes before the library is dropped.
    login: Option<Login>,
    module: Option<Module>,
    offers: Offers,
    /// The token of the last login. Distinguishes a removed token from one that was never present.
    seen: Option<TokenId>,
}

/// When to retry an operation in a new session.
#[derive(Clone, Copy)]
enum Repeat {
    IfLost,
    /// Also retry if a key is missing, because some libraries read their token only when they start.
    IfLostOrMissing,
}

impl Token<'static> {
    pub(crate) fn new(config: Config) -> Self {
        let state = Queue::default();
        Self {
            shared: Arc::new(Shared {
                config,
                state,
                away_since: Mutex::default(),
                is_at_pin_pad: AtomicBool::new(false),
            }),
            caller: None,
        }
    }
}

impl Token<'_> {
    /// A handle that works only for the peer of `stream`.
    pub(crate) fn for_caller<'caller>(&self, stream: &'caller UnixStream) -> Token<'caller> {
        Token {
            shared: Arc::clone(&self.shared),
            caller: Some(stream),
        }
    }

    /// Logs in if necessary, and returns the token's id.
    pub(crate) fn ping(&self) -> Result<TokenId, HsmError> {
        self.with(Repeat::IfLost, |login, _| Ok(login.id.clone()))
    }

    pub(crate) fn info(&self) -> Result<TokenInfo, HsmError> {
        let mut info = self.with(Repeat::IfLost, |login, module| {
            module.token_info(login.slot, &login.id)
        })?;
        if let Some(replaced) = &self.shared.config.replaces_serial {
            info.serial.clone_from(replaced);
        }
        Ok(info)
    }

    /// How long requests have been failing to find the token, or hanging in its library.
    pub(crate) fn away_for(&self, now: Instant) -> Duration {
        lock(&self.shared.away_since).map_or(Duration::ZERO, |since| now.duration_since(since))
    }

    pub(crate) fn create_seal_key(&self, label: &KeyLabel) -> Result<(), HsmError> {
        let generate = |login: &Login| keys::generate_seal_key(login, label);
        self.create(&mut *self.turn()?, label, generate, sealing::check)
    }

    pub(crate) fn create_rsa_seal_key(&self, label: &KeyLabel) -> Result<Vec<u8>, HsmError> {
        let generate = |login: &Login| rsa::generate(login, label);
        self.create(&mut *self.turn()?, label, generate, rsa::public_key)
    }

    /// Creates the node key. It prefers Ed25519, but only if the token signs the longest message with it. Tokens that
    /// list Ed25519 fail in many ways: by policy, by the size of their buffer, by a wrong signature length. With P-256
    /// the token sees only a digest.
    pub(crate) fn create_node_key(&self, label: &KeyLabel) -> Result<NodeKey, HsmError> {
        let state = &mut *self.turn()?;
        let algs = self.run(state, Repeat::IfLost, |login, module| {
            // Check here, so that a taken label does not count as a failure of Ed25519.
            keys::refuse_taken(&login.session, label)?;
            Ok(node_key_algs(&module.mechanisms(login.slot)?))
        })?;

        let create = |state: &mut State, algs: &[NodeKeyAlg]| {
            let generate = |login: &Login| nodekey::generate(login, label, algs);
            self.create(state, label, generate, nodekey::accept)
        };
        let [NodeKeyAlg::Ed25519, NodeKeyAlg::EcdsaP256] = algs[..] else {
            return create(state, &algs);
        };

        // The key lasts as long as the D-TA, so one transient error must not decide its algorithm.
        for _ in 0..2 {
            match create(state, &algs[..1]) {
                Ok(key) => return Ok(key),
                Err(error) => tracing::info!(%error, "the token failed at Ed25519"),
            }
            // A failed signature may still be active in the session.
            state.start_over();
        }

        create(state, &algs[1..])
    }

    /// Lists keys by label. It restarts the library first, because some libraries answer from an old cache.
    ///
    /// [`CHECKPOINT_PREFIX`] and [`ADMIN_NOTE_PREFIX`] list data objects instead, in the current session.
    pub(crate) fn list_keys(&self, prefix: &KeyLabel) -> Result<Vec<KeyLabel>, HsmError> {
        let readers = match prefix.as_str() {
            CHECKPOINT_PREFIX => Some(Readers::User),
            ADMIN_NOTE_PREFIX => Some(Readers::Everybody),
            _ => None,
        };
        if let Some(readers) = readers {
            return self.with(Repeat::IfLost, |login, _| {
                data::list(&login.session, readers, prefix)
            });
        }

        let state = &mut *self.turn()?;
        state.start_over();
        self.run(state, Repeat::IfLost, |login, _| {
            keys::list(&login.session, prefix)
        })
    }

    pub(crate) fn find_node_key(&self, label: &KeyLabel) -> Result<NodeKey, HsmError> {
        self.with(Repeat::IfLostOrMissing, |login, _| {
            nodekey::find(login, label)
        })
    }

    pub(crate) fn seal_key_exists(&self, label: &KeyLabel) -> Result<bool, HsmError> {
        self.look_twice(|login| keys::seal_key_exists(login, label))
    }

    pub(crate) fn check_seal_key(&self, label: &KeyLabel) -> Result<(), HsmError> {
        self.with(Repeat::IfLostOrMissing, |login, _| {
            sealing::check(login, label)
        })
    }

    pub(crate) fn seal(
        &self,
        label: &KeyLabel,
        aad: &[u8],
        plaintext: &[u8],
    ) -> Result<Sealed, HsmError> {
        self.with(Repeat::IfLostOrMissing, |login, _| {
            sealing::seal(login, label, aad, plaintext)
        })
    }

    pub(crate) fn open(
        &self,
        label: &KeyLabel,
        aad: &[u8],
        sealed: &Sealed,
    ) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        self.with(Repeat::IfLostOrMissing, |login, _| {
            sealing::open(login, label, aad, sealed)
        })
    }

    pub(crate) fn open_oaep(
        &self,
        label: &KeyLabel,
        hash: OaepHash,
        aad: &[u8],
        ciphertext: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        self.with(Repeat::IfLostOrMissing, |login, _| {
            rsa::open(login, label, hash, aad, ciphertext)
        })
    }

    pub(crate) fn sign(&self, label: &KeyLabel, message: &[u8]) -> Result<Vec<u8>, HsmError> {
        self.with(Repeat::IfLostOrMissing, |login, _| {
            nodekey::sign(login, label, message)
        })
    }

    pub(crate) fn random(&self, bytes: usize) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        if bytes > MAX_RANDOM_BYTES {
            let what = "the requested random value".to_owned();
            return Err(HsmError::TooLarge {
                what,
                size: bytes,
                limit: MAX_RANDOM_BYTES,
            });
        }

        self.with(Repeat::IfLost, |login, _| {
            let mut random = Zeroizing::new(vec![0; bytes]);
            login.session.generate_random_slice(&mut random)?;
            Ok(random)
        })
    }

    pub(crate) fn put_data(&self, label: &KeyLabel, bytes: &[u8]) -> Result<(), HsmError> {
        self.with(Repeat::IfLost, |login, _| {
            data::put(&login.session, Readers::User, label, bytes)
        })
    }

    pub(crate) fn get_data(&self, label: &KeyLabel) -> Result<Vec<u8>, HsmError> {
        self.with(Repeat::IfLost, |login, _| {
            data::get(&login.session, Readers::User, label)
        })
    }

    pub(crate) fn try_data(&self) -> Result<(), HsmError> {
        let label = KeyLabel::throw_away()?;
        self.with(Repeat::IfLost, |login, _| {
            data::try_one(&login.session, Readers::User, &label)
        })
    }

    /// Destroys the key with this label, and returns the number of objects destroyed.
    pub(crate) fn destroy_key(&self, label: &KeyLabel) -> Result<usize, HsmError> {
        self.look_twice(|login| keys::destroy(login, label))
    }

    /// Runs `work`. If it finds nothing, runs it again on a newly started library: tpm2-pkcs11 and YubiHSM2's library do
    /// not see a key that another process has made since the login.
    fn look_twice<T: Default + PartialEq>(
        &self,
        work: impl Fn(&mut Login) -> Result<T, Fault>,
    ) -> Result<T, HsmError> {
        let state = &mut *self.turn()?;
        let was_logged_in = state.login.is_some();
        let found = self.run(state, Repeat::IfLost, |login, _| work(login))?;
        if found != T::default() || !was_logged_in {
            return Ok(found);
        }

        state.start_over();
        self.run(state, Repeat::IfLost, |login, _| work(login))
    }

    /// Creates a key, runs the first-use checks, and destroys the key if they fail.
    fn create<T>(
        &self,
        state: &mut State,
        label: &KeyLabel,
        generate: impl Fn(&Login) -> Result<(), Fault>,
        accept: impl Fn(&mut Login, &KeyLabel) -> Result<T, Fault>,
    ) -> Result<T, HsmError> {
        // Safe to retry: if the lost session created the key, its label is taken.
        self.run(state, Repeat::IfLost, |login, _| {
            keys::refuse_taken(&login.session, label)?;
            generate(login)
        })?;

        // OpenSC before 0.24 reports a new key as not sensitive until it has read the card again.
        state.start_over();
        let accepted = self.run(state, Repeat::IfLost, |login, _| accept(login, label));
        if accepted.is_err() {
            self.run(state, Repeat::IfLost, |login, _| {
                keys::destroy(login, label)
            })?;
        }
        accepted
    }

    /// Runs `work` with exclusive use of a logged-in session.
    fn with<T>(
        &self,
        repeat: Repeat,
        work: impl Fn(&mut Login, &Module) -> Result<T, Fault>,
    ) -> Result<T, HsmError> {
        self.run(&mut *self.turn()?, repeat, work)
    }

    fn turn(&self) -> Result<Held<'_, State>, HsmError> {
        let state = self.shared.state.take(QUEUE_WITHIN);
        let state = state.ok_or_else(|| self.held_up())?;

        // Check while holding the token. The caller's successor, which starts later under the same exclusive lock, then
        // sees all of the caller's work. None of it runs afterwards.
        if self.caller.is_some_and(has_left) {
            return Err(HsmError::CallerGone {});
        }
        Ok(state)
    }

    /// The error for a caller whose turn did not come.
    fn held_up(&self) -> HsmError {
        let waiting = |doing| HsmError::timeout(doing, QUEUE_WITHIN);
        if self.shared.is_at_pin_pad.load(Ordering::Relaxed) {
            waiting("logging in").naming_the_pin_pad()
        } else {
            waiting("waiting for an earlier PKCS#11 call to return")
        }
    }

    /// If `work` fails in an existing session, retries it in a new one as `retry` allows.
    fn run<T>(
        &self,
        state: &mut State,
        repeat: Repeat,
        work: impl Fn(&mut Login, &Module) -> Result<T, Fault>,
    ) -> Result<T, HsmError> {
        lock(&self.shared.away_since).get_or_insert_with(Instant::now);
        if state.login.as_ref().is_some_and(Login::has_ended) {
            tracing::info!("the token has ended the session");
            state.start_over();
        }

        let was_logged_in = state.login.is_some();
        let mut outcome = self.attempt(state, &work);
        let may_repeat = matches!(
            (&outcome, repeat),
            (Err(Fault::Lost { .. }), _)
                | (
                    Err(Fault::Told(HsmError::KeyMissing { .. })),
                    Repeat::IfLostOrMissing
                )
        );

        if was_logged_in && may_repeat {
            if let Err(lost) = outcome {
                state.give_up(lost);
            }
            state.start_over();
            outcome = self.attempt(state, &work);
        }

        let outcome = outcome.map_err(|fault| state.give_up(fault));
        // A refused PIN does not count as a missing token: a restarted process would try that PIN again.
        if state.login.is_some() || state.offers.holds_back() {
            *lock(&self.shared.away_since) = None;
        }
        outcome
    }

    fn attempt<T>(
        &self,
        state: &mut State,
        work: &impl Fn(&mut Login, &Module) -> Result<T, Fault>,
    ) -> Result<T, Fault> {
        let State {
            login,
            module,
            offers,
            seen,
        } = state;

        let module = match module {
            Some(module) => module,
            None => module.insert(Module::load(&self.shared.config.module)?),
        };
        let login = match login {
            Some(login) => login,
            None => {
                let made = self
                    .log_in(module, offers)
                    .map_err(|f| removed(f, seen.as_ref()))?;
                tracing::info!(token = %made.id, "logged in");
                *seen = Some(made.id.clone());
                login.insert(made)
            }
        };

        work(login, module)
    }

    fn log_in(&self, module: &mut Module, offers: &mut Offers) -> Result<Login, Fault> {
        let config = &self.shared.config;
        // Do not call the library while a PIN is held back. A hang would end this process, and the next one would offer
        // the PIN again.
        if offers.holds_back() {
            offers.refuse_again(&config.pin_file.read()?)?;
        }

        module.start()?;
        let token = module.find_token(&config.token_label, config.token_serial.as_deref())?;
        let pin = config.pin_file.read()?;
        let note = config.login_note();

        let is_at_pin_pad = &self.shared.is_at_pin_pad;
        is_at_pin_pad.store(module.has_pin_pad(token.0), Ordering::Relaxed);
        let login = offers.log_in(module, token, &pin, config.last_try, Some(&note));
        is_at_pin_pad.store(false, Ordering::Relaxed);
        login
    }
}

impl State {
    /// The error to report for `fault`. Unless a good session remains, the next attempt starts from scratch.
    fn give_up(&mut self, fault: Fault) -> HsmError {
        let is_lost = matches!(fault, Fault::Lost { .. });
        let error = fault.into_error(self.seen.as_ref());
        if is_lost {
            tracing::warn!(%error, "lost the token session");
        }

        if is_lost || self.login.is_none() {
            self.start_over();
        }
        error
    }

    /// Finalises the library, so that it rescans for tokens and keys.
    fn start_over(&mut self) {
        self.login = None;
        if let Some(module) = &mut self.module {
            module.stop();
        }
    }
}

/// Reports a missing token as removed if this process has seen it before.
fn removed(fault: Fault, seen: Option<&TokenId>) -> Fault {
    match (fault, seen) {
        (
            Fault::Told(
                error @ (HsmError::NoSuchToken { .. } | HsmError::ModuleNotLoadable { .. }),
            ),
            Some(_),
        ) => Fault::Lost {
            problem: error.to_string(),
        },
        (fault, _) => fault,
    }
}
