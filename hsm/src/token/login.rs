//! The user's login, and the rule that keeps it from locking the token.
//!
//! Tokens refuse a wrong PIN with all sorts of codes, and many do not report their count of attempts. So a PIN that
//! fails in `C_Login` is not offered again, whatever the code, unless the token shows that it spent no attempt. An
//! operator allows another attempt by changing the PIN file or by restarting the process. No PIN is offered while only
//! one attempt is left.
//!
//! A network HSM answers with an error while it is busy, and one such answer must not stop the D-TA. So a PIN that the
//! token has accepted from this process is offered a few more times after such an error, unless the token warns.
//!
//! A token with a PIN pad gets the PIN too, because an activated Luna accepts it. If that login fails, the error names
//! the PIN pad.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::time::{Duration, Instant};

use cryptoki::context::Pkcs11;
use cryptoki::error::{Error, RvError};
use cryptoki::session::{Session, SessionState, UserType};
use cryptoki::slot::Slot;

use super::aes_seal_key::GcmCallStyle;
use super::error::{TokenCallError, describe_error, remedy_for, to_error};
use super::keys::CheckedKeyCache;
use super::pkcs11_module::Pkcs11Module;
use crate::pin::{HsmPin, HsmPinDigest};
use hsm_client::HsmError;
use hsm_client::types::{HsmPinState, HsmTokenId, LastPinAttemptPolicy};

/// The pauses before an accepted PIN is offered again to a busy token. Together they stay below the default of
/// `max_unsigned_seconds`. The list ends, because the PIN may have been changed on a token that hides its count.
const BUSY_PAUSES: [Duration; 3] = [
    Duration::from_secs(1),
    Duration::from_secs(6),
    Duration::from_secs(36),
];

const NOT_OFFERED_AGAIN_REMEDY: &str = "check the PIN in `pin_file`, and the HSM's own log. Some tokens return this \
    code for a wrong PIN, and some occasionally return it for the correct PIN. To try the PIN once more, run `systemctl \
    restart dta-hsm@NAME` (the authority stays unlocked), or repeat the check or ceremony";
const FINAL_TRY_REMEDY: &str = "double-check the PIN in `pin_file`, run `dta hsm check --config hsm.toml \
    --spend-last-try` once (a correct PIN resets the count), then `systemctl restart dta-hsm@NAME`";
const PIN_PAD_REMEDY: &str = "make the token accept a PIN from a program: on a Luna, activate the partition (a reboot or \
    a power cut can undo that) and put the challenge secret into `pin_file` (docs/reference/hsm.md). Then run `systemctl \
    restart dta-hsm@NAME`, or repeat the check or ceremony";
const PIN_PAD_FINAL_TRY_REMEDY: &str = "first make the token accept a PIN from a program: on a Luna, activate the \
    partition and put the challenge secret into `pin_file` (docs/reference/hsm.md). Only then run `dta hsm check --config \
    hsm.toml --spend-last-try` once, and `systemctl restart dta-hsm@NAME`";

/// A PIN that is held back.
struct RefusedPin {
    digest: HsmPinDigest,
    error: HsmError,
    /// When it may be offered again. Without a time, only a person allows that.
    until: Option<Instant>,
}

/// The results of the PINs that this process has offered to the token.
#[derive(Default)]
pub(super) struct PinLockoutGuard {
    accepted: Option<HsmPinDigest>,
    refused: Option<RefusedPin>,
    /// How many logins have met a busy token since the last one that succeeded.
    busy_answers: usize,
    /// `--spend-last-try` applies only to the first PIN.
    has_offered: bool,
    /// The token has reported a wrong attempt. Until then, a clean count may only mean that it reports none.
    reports_attempts: bool,
    /// A failed login may have cost an attempt. An expired PIN does not count, because it was right.
    pub(super) may_have_spent_attempt: bool,
}

impl PinLockoutGuard {
    /// Offers `pin` once, unless it has failed before.
    ///
    /// The file `marker` exists during the call. A library that crashes or hangs on a wrong PIN leaves it behind, which
    /// keeps the process that a supervisor starts next from offering that PIN.
    pub(super) fn log_in(
        &mut self,
        module: &Pkcs11Module,
        (slot, id): (Slot, HsmTokenId),
        pin: &HsmPin,
        last_attempt: LastPinAttemptPolicy,
        marker: Option<&Path>,
    ) -> Result<Pkcs11UserSession, TokenCallError> {
        let has_pin_pad = module.has_pin_pad(slot);
        let explained = |error: HsmError, tries: HsmPinState| {
            if has_pin_pad {
                with_pin_pad_hint(error, tries)
            } else {
                error
            }
        };

        // An earlier process died in `C_Login`. Without this check, each restart could spend another attempt.
        if !self.has_offered && marker.is_some_and(Path::exists) {
            let error = not_offered_again(id.clone(), "dta hsm ended inside C_Login");
            self.hold_back(pin, explained(error, HsmPinState::Normal), None);
            self.has_offered = true;
        }
        self.ensure_not_refused(pin)?;
        self.refused = None;

        let before = module.pin_state(slot).unwrap_or(HsmPinState::Normal);
        self.reports_attempts |= before != HsmPinState::Normal;
        let last_attempt = match self.has_offered {
            true => LastPinAttemptPolicy::Spare,
            false => last_attempt,
        };
        ensure_attempt_allowed(before, last_attempt, &id)
            .map_err(|error| explained(error, before))?;

        let session = module.library().open_rw_session(slot)?;
        // A PIN that the token has accepted costs no attempt, so it needs no marker.
        if let Some(Err(error)) = marker.map(create_marker)
            && self.accepted != Some(pin.digest())
        {
            return Err(error.into());
        }

        self.has_offered = true;
        let outcome = session.login(UserType::User, Some(&pin.to_auth()));
        if let Some(marker) = marker {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "with a marker that stays, the next process refuses the PIN and says why"
            )]
            let _ = fs::remove_file(marker);
        }

        let failure = match outcome {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => {
                self.accepted = Some(pin.digest());
                self.busy_answers = 0;
                return Ok(Pkcs11UserSession::new(module, (slot, id), session));
            }
            Err(failure) => failure,
        };

        // YubiHSM2's library goes on describing a device that is gone.
        let is_gone = matches!(failure, Error::Pkcs11(RvError::DeviceRemoved, _));
        let after = module.pin_state(slot).filter(|_| !is_gone);
        self.reports_attempts |= after.is_some_and(|tries| tries != HsmPinState::Normal);
        if !has_pin_pad && let Some(pause) = self.pause_if_busy(pin, &failure, after) {
            self.busy_answers += 1;
            let error = to_error(&failure);
            self.hold_back(pin, error.clone(), Some(Instant::now() + pause));
            return Err(error.into());
        }

        let tries = after.unwrap_or(HsmPinState::Normal);
        let error = match login_error(&failure, &id, tries) {
            Some(error @ HsmError::PinUnusable { .. }) => error,
            Some(error) => {
                self.may_have_spent_attempt = true;
                explained(error, tries)
            }
            None if failed_before_pin_check(&failure) => return Err(failure.into()),
            // The code does not blame the PIN, but the attempt may have counted. Retrying could lock the token.
            None if !self.spent_no_attempt(pin, after) => {
                self.may_have_spent_attempt = true;
                explained(not_offered_again(id, &describe_error(&failure)), tries)
            }
            // A Luna counts no try if nobody attends to its PED.
            None if has_pin_pad && after.is_some() => {
                let error = HsmError::PinUnusable {
                    token: id,
                    problem: describe_error(&failure),
                    remedy: None,
                };
                return Err(explained(error, tries).into());
            }
            None => return Err(failure.into()),
        };

        // The token no longer vouches for this PIN, even if the PIN file is changed and changed back.
        self.accepted.take_if(|accepted| *accepted == pin.digest());
        self.hold_back(pin, error.clone(), None);
        Err(error.into())
    }

    /// How long to wait before `pin` is offered again, if `failure` is how a busy token answers a right PIN.
    fn pause_if_busy(
        &self,
        pin: &HsmPin,
        failure: &Error,
        after: Option<HsmPinState>,
    ) -> Option<Duration> {
        // NetHSM's module reports every failed login request as an invalid user type, even one that has timed out.
        let is_busy = matches!(
            failure,
            Error::Pkcs11(
                RvError::FunctionFailed | RvError::DeviceError | RvError::UserTypeInvalid,
                _
            )
        );
        let is_safe = self.accepted == Some(pin.digest()) && after == Some(HsmPinState::Normal);
        let pause = BUSY_PAUSES.get(self.busy_answers).copied();
        pause.filter(|_| is_busy && is_safe)
    }

    fn hold_back(&mut self, pin: &HsmPin, error: HsmError, until: Option<Instant>) {
        self.refused = Some(RefusedPin {
            digest: pin.digest(),
            error,
            until,
        });
    }

    /// Whether this process refuses to offer a PIN again because that PIN has failed.
    pub(super) fn has_refused_pin(&self) -> bool {
        self.refused.is_some()
    }

    /// Repeats the earlier error if `pin` is the PIN that has failed.
    pub(super) fn ensure_not_refused(&self, pin: &HsmPin) -> Result<(), HsmError> {
        match &self.refused {
            Some(refused)
                if refused.digest == pin.digest()
                    && refused.until.is_none_or(|until| Instant::now() < until) =>
            {
                Err(refused.error.clone())
            }
            _ => Ok(()),
        }
    }

    /// Whether a failed login cost no attempt, for an error code that does not say. The token's report afterwards
    /// decides.
    fn spent_no_attempt(&self, pin: &HsmPin, after: Option<HsmPinState>) -> bool {
        match after {
            Some(tries) => self.reports_attempts && tries == HsmPinState::Normal,
            // The token went away during the call, and a PIN that it has accepted before is not the reason.
            None => self.accepted == Some(pin.digest()),
        }
    }
}

/// The error for a PIN that will not be offered again. `answer` is the call and its code.
fn not_offered_again(token: HsmTokenId, answer: &str) -> HsmError {
    HsmError::PinUnusable {
        token,
        problem: format!("{answer}, which may have cost a try, so the PIN is not offered again"),
        remedy: Some(NOT_OFFERED_AGAIN_REMEDY.to_owned()),
    }
}

/// Rewords the error of a login for a token with a PIN pad, which may refuse even the right PIN.
pub(super) fn with_pin_pad_hint(error: HsmError, tries: HsmPinState) -> HsmError {
    const HINT: &str = "the token has a PIN pad (PED) and may want a login there";
    let remedy = match tries {
        HsmPinState::FinalTry => PIN_PAD_FINAL_TRY_REMEDY,
        _ => PIN_PAD_REMEDY,
    };
    let remedy = Some(remedy.to_owned());

    match error {
        HsmError::WrongPin { token, tries } => {
            let refused = not_offered_again(token, &format!("it refused the PIN ({tries})"));
            with_pin_pad_hint(refused, tries)
        }
        HsmError::PinUnusable { token, problem, .. } => HsmError::PinUnusable {
            token,
            problem: format!("{HINT}; {problem}"),
            remedy,
        },
        HsmError::Timeout {
            doing,
            milliseconds,
            ..
        } => HsmError::Timeout {
            doing: format!("{doing}; {HINT}"),
            milliseconds,
            remedy,
        },
        other => other,
    }
}

/// Creates the file that exists while a PIN is being offered. It may be left from a login with another PIN.
fn create_marker(marker: &Path) -> Result<(), HsmError> {
    match File::create_new(marker) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => Err(HsmError::Io {
            path: marker.to_owned(),
            problem: format!(
                "cannot create this file, without which a crash could use up the PIN's attempts: {error}"
            ),
        }),
        _ => Ok(()),
    }
}

/// A logged-in user session, with the facts cached during it.
pub(super) struct Pkcs11UserSession {
    pub(super) session: Session,
    pub(super) pkcs11: Pkcs11,
    pub(super) slot: Slot,
    pub(super) id: HsmTokenId,
    pub(super) keys: CheckedKeyCache,
    pub(super) gcm: GcmCallStyle,
    pub(super) last_iv: Vec<u8>,
    /// The session state that the token reported right after the login.
    state: Option<SessionState>,
}

impl Pkcs11UserSession {
    fn new(module: &Pkcs11Module, (slot, id): (Slot, HsmTokenId), session: Session) -> Self {
        Self {
            state: state_of(&session),
            session,
            pkcs11: module.library(),
            slot,
            id,
            keys: CheckedKeyCache::default(),
            gcm: GcmCallStyle::default(),
            last_iv: Vec::new(),
        }
    }

    /// Whether the token has ended the login. In a logged-out session, a search succeeds but finds nothing, so a key
    /// would appear to be destroyed.
    pub(super) fn has_ended(&self) -> bool {
        state_of(&self.session) != self.state
    }

    /// Opens a new session, to abandon a refused operation that is still active. The standard carries the login over,
    /// but NetHSM's module does not. So call this only when an operation really is active.
    pub(super) fn renew_session(&mut self) -> Result<(), TokenCallError> {
        self.session = self.pkcs11.open_rw_session(self.slot)?;
        Ok(())
    }
}

fn state_of(session: &Session) -> Option<SessionState> {
    session
        .get_session_info()
        .ok()
        .map(|info| info.session_state())
}

pub(super) fn ensure_attempt_allowed(
    tries: HsmPinState,
    last_attempt: LastPinAttemptPolicy,
    token: &HsmTokenId,
) -> Result<(), HsmError> {
    match (tries, last_attempt) {
        (HsmPinState::FinalTry, LastPinAttemptPolicy::Spare) => Err(HsmError::PinUnusable {
            token: token.clone(),
            problem: "only one attempt is left (FINAL_TRY), so the PIN was not tried".to_owned(),
            remedy: Some(FINAL_TRY_REMEDY.to_owned()),
        }),
        _ => Ok(()),
    }
}

/// Whether the code means that `C_Login` stopped before it looked at the PIN.
pub(super) fn failed_before_pin_check(error: &Error) -> bool {
    use RvError as R;
    matches!(
        error,
        Error::Pkcs11(
            R::CryptokiNotInitialized
                | R::SessionCount
                | R::SessionHandleInvalid
                | R::SessionReadOnlyExists
                | R::TokenNotPresent
                | R::UserAnotherAlreadyLoggedIn
                | R::UserTooManyTypes,
            _
        )
    )
}

/// The error for a refused login, or `None` if the code does not blame the PIN.
pub(super) fn login_error(
    error: &Error,
    token: &HsmTokenId,
    tries: HsmPinState,
) -> Option<HsmError> {
    use RvError as R;
    let Error::Pkcs11(code, _) = error else {
        return None;
    };

    let token = token.clone();
    Some(match code {
        R::PinLocked => HsmError::PinLocked { token },
        R::PinIncorrect | R::PinInvalid | R::PinLenRange => match tries {
            HsmPinState::Locked => HsmError::PinLocked { token },
            tries => HsmError::WrongPin { token, tries },
        },
        R::PinExpired | R::UserPinNotInitialized | R::PinTooWeak => HsmError::PinUnusable {
            token,
            problem: to_error(error).to_string(),
            remedy: remedy_for(error),
        },
        _ => return None,
    })
}
