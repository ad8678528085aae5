//! The token as `dta hsm` uses it: module, session and login, for one caller at a time.
//!
//! The module is loaded once. Label and serial select the token, since slot numbers change. One read-write session
//! stays logged in. If an error suggests that the token or session is gone, the session is discarded and the library is
//! reinitialised. The next attempt logs in again.
//!
//! Callers queue here, with a time limit. A token serves one caller at a time anyway, objects must not be created
//! concurrently, and vendors' libraries have crashed under concurrency.

mod aes_seal_key;
mod data_objects;
mod description;
mod error;
mod keys;
mod login;
mod node_key;
mod pkcs11_module;
mod raw_token_info;
mod rsa_seal_key;
pub(crate) mod security_officer;
mod softhsm;
#[cfg(all(test, feature = "harness"))]
mod tests;
mod timed_mutex;

pub use pkcs11_module::open_token;

use std::os::unix::net::UnixStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use base::sync::lock;
use zeroize::Zeroizing;

use self::data_objects::DataObjectVisibility;
use self::error::TokenCallError;
use self::login::{PinLockoutGuard, Pkcs11UserSession, with_pin_pad_hint};
use self::pkcs11_module::{Pkcs11Module, node_key_algs};
use self::timed_mutex::{TimedMutex, TimedMutexGuard};
use crate::config::Config;
use crate::{ADMIN_NOTE_PREFIX, CHECKPOINT_PREFIX};
use hsm_client::HsmError;
use hsm_client::oaep::OaepHash;
use hsm_client::protocol::{MAX_RANDOM_BYTES, has_disconnected};
use hsm_client::types::{
    HsmCiphertext, HsmNodeKey, HsmNodeKeyAlgorithm, HsmPinState, HsmTokenId, HsmTokenInfo, KeyLabel,
};

/// How long a caller waits for another caller's PKCS#11 call to return.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);

/// The configured token, which need not be present yet.
///
/// A handle may be tied to one caller. Once that caller is gone, its waiting requests are not started.
#[derive(Clone)]
pub(crate) struct Pkcs11Token<'caller> {
    shared: Arc<SharedToken>,
    caller: Option<&'caller UnixStream>,
}

struct SharedToken {
    config: Config,
    state: TimedMutex<TokenSessionState>,
    /// When requests began to fail to reach the token.
    unavailable_since: Mutex<Option<Instant>>,
    /// A login to a token with a PIN pad is under way. It may wait minutes for a person.
    is_at_pin_pad: AtomicBool,
}

/// The current module, session and login state.
#[derive(Default)]
struct TokenSessionState {
    // Declared before the module, so the session closes before the library is dropped.
    login: Option<Pkcs11UserSession>,
    module: Option<Pkcs11Module>,
    pin_guard: PinLockoutGuard,
    /// The token of the last login. Distinguishes a removed token from one that was never present.
    seen: Option<HsmTokenId>,
}

/// When to retry an operation in a new session.
#[derive(Clone, Copy)]
enum TokenRetryPolicy {
    IfLost,
    /// Also retry if a key is missing, because some libraries read their token only when they start.
    IfLostOrMissing,
}

impl Pkcs11Token<'static> {
    pub(crate) fn new(config: Config) -> Self {
        let state = TimedMutex::default();
        Self {
            shared: Arc::new(SharedToken {
                config,
                state,
                unavailable_since: Mutex::default(),
                is_at_pin_pad: AtomicBool::new(false),
            }),
            caller: None,
        }
    }
}

impl Pkcs11Token<'_> {
    /// A handle that works only for the peer of `stream`.
    pub(crate) fn for_caller<'caller>(&self, stream: &'caller UnixStream) -> Pkcs11Token<'caller> {
        Pkcs11Token {
            shared: Arc::clone(&self.shared),
            caller: Some(stream),
        }
    }

    /// Logs in if necessary, and returns the token's id.
    pub(crate) fn ping(&self) -> Result<HsmTokenId, HsmError> {
        self.with_session(TokenRetryPolicy::IfLost, |login, _| Ok(login.id.clone()))
    }

    pub(crate) fn info(&self) -> Result<HsmTokenInfo, HsmError> {
        let mut info = self.with_session(TokenRetryPolicy::IfLost, |login, module| {
            module.token_info(login.slot, &login.id)
        })?;
        if let Some(replaced) = &self.shared.config.replaces_serial {
            info.serial.clone_from(replaced);
        }
        Ok(info)
    }

    /// How long requests have been failing to find the token, or hanging in its library.
    pub(crate) fn unavailable_for(&self, now: Instant) -> Duration {
        lock(&self.shared.unavailable_since)
            .map_or(Duration::ZERO, |since| now.duration_since(since))
    }

    pub(crate) fn create_seal_key(&self, label: &KeyLabel) -> Result<(), HsmError> {
        let generate = |login: &Pkcs11UserSession| keys::generate_seal_key(login, label);
        self.create(&mut *self.acquire()?, label, generate, aes_seal_key::check)
    }

    pub(crate) fn create_rsa_seal_key(&self, label: &KeyLabel) -> Result<Vec<u8>, HsmError> {
        let generate = |login: &Pkcs11UserSession| rsa_seal_key::generate(login, label);
        self.create(
            &mut *self.acquire()?,
            label,
            generate,
            rsa_seal_key::public_key,
        )
    }

    /// Creates the node key. It prefers Ed25519, but only if the token signs the longest message with it. Tokens that
    /// list Ed25519 fail in many ways: by policy, by the size of their buffer, by a wrong signature length. With P-256
    /// the token sees only a digest.
    pub(crate) fn create_node_key(&self, label: &KeyLabel) -> Result<HsmNodeKey, HsmError> {
        let state = &mut *self.acquire()?;
        let algs = self.run(state, TokenRetryPolicy::IfLost, |login, module| {
            // Check here, so that a taken label does not count as a failure of Ed25519.
            keys::ensure_label_unused(&login.session, label)?;
            Ok(node_key_algs(&module.mechanisms(login.slot)?))
        })?;

        let create = |state: &mut TokenSessionState, algs: &[HsmNodeKeyAlgorithm]| {
            let generate = |login: &Pkcs11UserSession| node_key::generate(login, label, algs);
            self.create(state, label, generate, node_key::verify_new)
        };
        let [HsmNodeKeyAlgorithm::Ed25519, HsmNodeKeyAlgorithm::EcdsaP256] = algs[..] else {
            return create(state, &algs);
        };

        // The key lasts as long as the D-TA, so one transient error must not decide its algorithm.
        for _ in 0..2 {
            match create(state, &algs[..1]) {
                Ok(key) => return Ok(key),
                Err(error) => tracing::info!(%error, "the token failed an Ed25519 operation"),
            }
            // A failed signature may still be active in the session.
            state.reset();
        }

        create(state, &algs[1..])
    }

    /// Lists keys by label. It restarts the library first, because some libraries answer from an old cache.
    ///
    /// [`CHECKPOINT_PREFIX`] and [`ADMIN_NOTE_PREFIX`] list data objects instead, in the current session.
    pub(crate) fn list_keys(&self, prefix: &KeyLabel) -> Result<Vec<KeyLabel>, HsmError> {
        let visibility = match prefix.as_str() {
            CHECKPOINT_PREFIX => Some(DataObjectVisibility::User),
            ADMIN_NOTE_PREFIX => Some(DataObjectVisibility::Everybody),
            _ => None,
        };
        if let Some(visibility) = visibility {
            return self.with_session(TokenRetryPolicy::IfLost, |login, _| {
                data_objects::list(&login.session, visibility, prefix)
            });
        }

        let state = &mut *self.acquire()?;
        state.reset();
        self.run(state, TokenRetryPolicy::IfLost, |login, _| {
            keys::list(&login.session, prefix)
        })
    }

    pub(crate) fn find_node_key(&self, label: &KeyLabel) -> Result<HsmNodeKey, HsmError> {
        self.with_session(TokenRetryPolicy::IfLostOrMissing, |login, _| {
            node_key::find(login, label)
        })
    }

    pub(crate) fn seal_key_exists(&self, label: &KeyLabel) -> Result<bool, HsmError> {
        self.run_with_rescan(|login| keys::seal_key_exists(login, label))
    }

    pub(crate) fn check_seal_key(&self, label: &KeyLabel) -> Result<(), HsmError> {
        self.with_session(TokenRetryPolicy::IfLostOrMissing, |login, _| {
            aes_seal_key::check(login, label)
        })
    }

    pub(crate) fn seal(
        &self,
        label: &KeyLabel,
        aad: &[u8],
        plaintext: &[u8],
    ) -> Result<HsmCiphertext, HsmError> {
        self.with_session(TokenRetryPolicy::IfLostOrMissing, |login, _| {
            aes_seal_key::seal(login, label, aad, plaintext)
        })
    }

    pub(crate) fn open(
        &self,
        label: &KeyLabel,
        aad: &[u8],
        sealed: &HsmCiphertext,
    ) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        self.with_session(TokenRetryPolicy::IfLostOrMissing, |login, _| {
            aes_seal_key::open(login, label, aad, sealed)
        })
    }

    pub(crate) fn open_oaep(
        &self,
        label: &KeyLabel,
        hash: OaepHash,
        aad: &[u8],
        ciphertext: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        self.with_session(TokenRetryPolicy::IfLostOrMissing, |login, _| {
            rsa_seal_key::open(login, label, hash, aad, ciphertext)
        })
    }

    pub(crate) fn sign(&self, label: &KeyLabel, message: &[u8]) -> Result<Vec<u8>, HsmError> {
        self.with_session(TokenRetryPolicy::IfLostOrMissing, |login, _| {
            node_key::sign(login, label, message)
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

        self.with_session(TokenRetryPolicy::IfLost, |login, _| {
            let mut random = Zeroizing::new(vec![0; bytes]);
            login.session.generate_random_slice(&mut random)?;
            Ok(random)
        })
    }

    pub(crate) fn put_data(&self, label: &KeyLabel, bytes: &[u8]) -> Result<(), HsmError> {
        self.with_session(TokenRetryPolicy::IfLost, |login, _| {
            data_objects::put(&login.session, DataObjectVisibility::User, label, bytes)
        })
    }

    pub(crate) fn get_data(&self, label: &KeyLabel) -> Result<Vec<u8>, HsmError> {
        self.with_session(TokenRetryPolicy::IfLost, |login, _| {
            data_objects::get(&login.session, DataObjectVisibility::User, label)
        })
    }

    pub(crate) fn test_data_objects(&self) -> Result<(), HsmError> {
        let label = KeyLabel::temporary()?;
        self.with_session(TokenRetryPolicy::IfLost, |login, _| {
            data_objects::test_round_trip(&login.session, DataObjectVisibility::User, &label)
        })
    }

    /// Destroys the key with this label, and returns the number of objects destroyed.
    pub(crate) fn destroy_key(&self, label: &KeyLabel) -> Result<usize, HsmError> {
        self.run_with_rescan(|login| keys::destroy(login, label))
    }

    /// Runs `work`. If it finds nothing, runs it again on a newly started library: tpm2-pkcs11 and YubiHSM2's library do
    /// not see a key that another process has made since the login.
    fn run_with_rescan<T: Default + PartialEq>(
        &self,
        work: impl Fn(&mut Pkcs11UserSession) -> Result<T, TokenCallError>,
    ) -> Result<T, HsmError> {
        let state = &mut *self.acquire()?;
        let was_logged_in = state.login.is_some();
        let found = self.run(state, TokenRetryPolicy::IfLost, |login, _| work(login))?;
        if found != T::default() || !was_logged_in {
            return Ok(found);
        }

        state.reset();
        self.run(state, TokenRetryPolicy::IfLost, |login, _| work(login))
    }

    /// Creates a key, runs the first-use checks, and destroys the key if they fail.
    fn create<T>(
        &self,
        state: &mut TokenSessionState,
        label: &KeyLabel,
        generate: impl Fn(&Pkcs11UserSession) -> Result<(), TokenCallError>,
        accept: impl Fn(&mut Pkcs11UserSession, &KeyLabel) -> Result<T, TokenCallError>,
    ) -> Result<T, HsmError> {
        // Safe to retry: if the lost session created the key, its label is taken.
        self.run(state, TokenRetryPolicy::IfLost, |login, _| {
            keys::ensure_label_unused(&login.session, label)?;
            generate(login)
        })?;

        // OpenSC before 0.24 reports a new key as not sensitive until it has read the card again.
        state.reset();
        let accepted = self.run(state, TokenRetryPolicy::IfLost, |login, _| {
            accept(login, label)
        });
        if accepted.is_err() {
            self.run(state, TokenRetryPolicy::IfLost, |login, _| {
                keys::destroy(login, label)
            })?;
        }
        accepted
    }

    /// Runs `work` with exclusive use of a logged-in session.
    fn with_session<T>(
        &self,
        retry: TokenRetryPolicy,
        work: impl Fn(&mut Pkcs11UserSession, &Pkcs11Module) -> Result<T, TokenCallError>,
    ) -> Result<T, HsmError> {
        self.run(&mut *self.acquire()?, retry, work)
    }

    fn acquire(&self) -> Result<TimedMutexGuard<'_, TokenSessionState>, HsmError> {
        let state = self.shared.state.try_lock_for(QUEUE_TIMEOUT);
        let state = state.ok_or_else(|| self.queue_timeout_error())?;

        // Check while holding the token. The caller's successor, which starts later under the same exclusive lock, then
        // sees all of the caller's work. None of it runs afterwards.
        if self.caller.is_some_and(has_disconnected) {
            return Err(HsmError::CallerGone {});
        }
        Ok(state)
    }

    /// The error for a caller whose turn did not come.
    fn queue_timeout_error(&self) -> HsmError {
        let waiting = |doing| HsmError::timeout(doing, QUEUE_TIMEOUT);
        if self.shared.is_at_pin_pad.load(Ordering::Relaxed) {
            with_pin_pad_hint(waiting("logging in"), HsmPinState::Normal)
        } else {
            waiting("waiting for an earlier PKCS#11 call to return")
        }
    }

    /// If `work` fails in an existing session, retries it in a new one as `retry` allows.
    fn run<T>(
        &self,
        state: &mut TokenSessionState,
        retry: TokenRetryPolicy,
        work: impl Fn(&mut Pkcs11UserSession, &Pkcs11Module) -> Result<T, TokenCallError>,
    ) -> Result<T, HsmError> {
        lock(&self.shared.unavailable_since).get_or_insert_with(Instant::now);
        if state
            .login
            .as_ref()
            .is_some_and(Pkcs11UserSession::has_ended)
        {
            tracing::info!("the token has ended the session");
            state.reset();
        }

        let was_logged_in = state.login.is_some();
        let mut outcome = self.attempt(state, &work);
        let may_repeat = matches!(
            (&outcome, retry),
            (Err(TokenCallError::SessionLost { .. }), _)
                | (
                    Err(TokenCallError::Known(HsmError::KeyMissing { .. })),
                    TokenRetryPolicy::IfLostOrMissing
                )
        );

        if was_logged_in && may_repeat {
            if let Err(lost) = outcome {
                state.handle_failure(lost);
            }
            state.reset();
            outcome = self.attempt(state, &work);
        }

        let outcome = outcome.map_err(|fault| state.handle_failure(fault));
        // A refused PIN does not count as a missing token: a restarted process would try that PIN again.
        if state.login.is_some() || state.pin_guard.has_refused_pin() {
            *lock(&self.shared.unavailable_since) = None;
        }
        outcome
    }

    fn attempt<T>(
        &self,
        state: &mut TokenSessionState,
        work: &impl Fn(&mut Pkcs11UserSession, &Pkcs11Module) -> Result<T, TokenCallError>,
    ) -> Result<T, TokenCallError> {
        let TokenSessionState {
            login,
            module,
            pin_guard,
            seen,
        } = state;

        let module = match module {
            Some(module) => module,
            None => module.insert(Pkcs11Module::load(&self.shared.config.module)?),
        };
        let login = match login {
            Some(login) => login,
            None => {
                let new_login = self
                    .log_in(module, pin_guard)
                    .map_err(|f| mark_removed_if_seen(f, seen.as_ref()))?;
                tracing::info!(token = %new_login.id, "logged in");
                *seen = Some(new_login.id.clone());
                login.insert(new_login)
            }
        };

        work(login, module)
    }

    fn log_in(
        &self,
        module: &mut Pkcs11Module,
        pin_guard: &mut PinLockoutGuard,
    ) -> Result<Pkcs11UserSession, TokenCallError> {
        let config = &self.shared.config;
        // Do not call the library while a PIN is held back. A hang would end this process, and the next one would offer
        // the PIN again.
        if pin_guard.has_refused_pin() {
            pin_guard.ensure_not_refused(&config.pin_file.read()?)?;
        }

        module.start()?;
        let token = module.find_token(&config.token_label, config.token_serial.as_deref())?;
        let pin = config.pin_file.read()?;
        let marker = config.login_marker_path();

        let is_at_pin_pad = &self.shared.is_at_pin_pad;
        is_at_pin_pad.store(module.has_pin_pad(token.0), Ordering::Relaxed);
        let login = pin_guard.log_in(module, token, &pin, config.last_attempt, Some(&marker));
        is_at_pin_pad.store(false, Ordering::Relaxed);
        login
    }
}

impl TokenSessionState {
    /// The error to report for `fault`. Unless a good session remains, the next attempt starts from scratch.
    fn handle_failure(&mut self, fault: TokenCallError) -> HsmError {
        let is_lost = matches!(fault, TokenCallError::SessionLost { .. });
        let error = fault.into_error(self.seen.as_ref());
        if is_lost {
            tracing::warn!(%error, "lost the token session");
        }

        if is_lost || self.login.is_none() {
            self.reset();
        }
        error
    }

    /// Finalises the library, so that it rescans for tokens and keys.
    fn reset(&mut self) {
        self.login = None;
        if let Some(module) = &mut self.module {
            module.stop();
        }
    }
}

/// Reports a missing token as removed if this process has seen it before.
fn mark_removed_if_seen(fault: TokenCallError, seen: Option<&HsmTokenId>) -> TokenCallError {
    match (fault, seen) {
        (
            TokenCallError::Known(
                error @ (HsmError::NoSuchToken { .. } | HsmError::ModuleNotLoadable { .. }),
            ),
            Some(_),
        ) => TokenCallError::lost_because(error.to_string()),
        (fault, _) => fault,
    }
}
