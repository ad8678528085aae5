//! The user's login, and the rule that keeps it from locking the token.
//!
//! Tokens refuse a wrong PIN with all sorts of codes, and many do not report their count of attempts. So a PIN that
//! fails in `C_Login` is not offered again, whatever the code, unless the token shows that it spent no attempt. An
//! operator allows another attempt by changing the PIN file or by restarting the process. No PIN is offered while only
//! one attempt is left.
//!
//! A token with a PIN pad gets the PIN too, because an activated Luna accepts it. If that login fails, the error names
//! the PIN pad.

use std::fs::{self, File};
use std::path::Path;

use cryptoki::context::Pkcs11;
use cryptoki::error::{Error, RvError};
use cryptoki::session::{Session, SessionState, UserType};
use cryptoki::slot::Slot;

use super::fault::{Fault, answer, to_error};
use super::keys::CheckedKeys;
use super::module::Module;
use super::sealing::GcmCalls;
use crate::pin::{Pin, PinMark};
use hsm_client::HsmError;
use hsm_client::types::{LastTry, PinState, TokenId};

/// The results of the PINs that this process has offered to the token.
#[derive(Default)]
pub(super) struct Offers {
    accepted: Option<PinMark>,
    refused: Option<(PinMark, HsmError)>,
    /// `--spend-last-try` applies only to the first PIN.
    has_offered: bool,
    /// The token has reported a wrong attempt. Until then, a clean count may only mean that it reports none.
    reports_tries: bool,
}

impl Offers {
    /// Offers `pin` once, unless it has failed before.
    ///
    /// The file `marker` exists during the call. A library that crashes or hangs on a wrong PIN leaves it behind, which
    /// keeps the process that a supervisor starts next from offering that PIN.
    pub(super) fn log_in(
        &mut self,
        module: &Module,
        (slot, id): (Slot, TokenId),
        pin: &Pin,
        last_try: LastTry,
        note: Option<&Path>,
    ) -> Result<Login, Fault> {
        let has_pin_pad = module.has_pin_pad(slot);
        let explained = |error: HsmError| {
            if has_pin_pad {
                error.naming_the_pin_pad()
            } else {
                error
            }
        };

        if !self.has_offered && note.is_some_and(Path::exists) {
            let error = HsmError::not_offered_again(id.clone(), "dta hsm ended inside C_Login");
            self.refused = Some((pin.mark(), explained(error)));
            self.has_offered = true;
        }
        self.refuse_again(pin)?;
        self.refused = None;

        let before = module.pin_state(slot).unwrap_or(PinState::Normal);
        self.reports_tries |= before != PinState::Normal;
        let last_try = match self.has_offered {
            true => LastTry::Spare,
            false => last_try,
        };
        spare_last_try(before, last_try, &id).map_err(explained)?;

        let session = module.library().open_rw_session(slot)?;
        self.has_offered = true;
        let offer = || session.login(UserType::User, Some(&pin.to_auth()));
        let failure = match noted_in(note, offer) {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => {
                self.accepted = Some(pin.mark());
                return Ok(Login::new(module, (slot, id), session));
            }
            Err(failure) => failure,
        };

        // YubiHSM2's library goes on describing a device that is gone.
        let is_gone = matches!(failure, Error::Pkcs11(RvError::DeviceRemoved, _));
        let after = module.pin_state(slot).filter(|_| !is_gone);
        self.reports_tries |= after.is_some_and(|tries| tries != PinState::Normal);
        let error = match login_error(&failure, &id, after.unwrap_or(PinState::Normal)) {
            Some(error) if error.refuses_the_pin() => explained(error),
            Some(error) => error,
            None if never_saw_the_pin(&failure) => return Err(failure.into()),
            None if !self.spent_no_try(pin, after) => {
                explained(HsmError::not_offered_again(id, &answer(&failure)))
            }
            // A Luna counts no try if nobody attends to its PED.
            None if has_pin_pad && after.is_some() => {
                let problem = answer(&failure);
                return Err(explained(HsmError::PinUnusable { token: id, problem }).into());
            }
            None => return Err(failure.into()),
        };

        self.refused = Some((pin.mark(), error.clone()));
        Err(error.into())
    }

    /// Whether this process refuses to offer a PIN again because that PIN has failed.
    pub(super) fn holds_back(&self) -> bool {
        self.refused.is_some()
    }

    /// Repeats the earlier error if `pin` is the PIN that has failed.
    pub(super) fn refuse_again(&self, pin: &Pin) -> Result<(), HsmError> {
        match &self.refused {
            Some((refused, error)) if *refused == pin.mark() => Err(error.clone()),
            _ => Ok(()),
        }
    }

    /// Whether a failed login cost no attempt, for an error code that does not say. The token's report afterwards
    /// decides.
    fn spent_no_try(&self, pin: &Pin, after: Option<PinState>) -> bool {
        match after {
            Some(tries) => self.reports_tries && tries == PinState::Normal,
            // The token went away during the call, and a PIN that it has accepted before is not the reason.
            None => self.accepted == Some(pin.mark()),
        }
    }
}

/// Runs `call` while the file `marker` exists. The marker is only a precaution, so failing to write it stops nothing.
fn noted_in<T>(note: Option<&Path>, call: impl FnOnce() -> T) -> T {
    let _ = note.map(File::create_new);
    let outcome = call();
    let _ = note.map(fs::remove_file);
    outcome
}

/// A logged-in user session, with the facts cached during it.
pub(super) struct Login {
    pub(super) session: Session,
    pub(super) pkcs11: Pkcs11,
    pub(super) slot: Slot,
    pub(super) id: TokenId,
    pub(super) keys: CheckedKeys,
    pub(super) gcm: GcmCalls,
    pub(super) last_iv: Vec<u8>,
    /// The session state that the token reported right after the login.
    state: Option<SessionState>,
}

impl Login {
    fn new(module: &Module, (slot, id): (Slot, TokenId), session: Session) -> Self {
        Self {
            state: state_of(&session),
            session,
            pkcs11: module.library(),
            slot,
            id,
            keys: CheckedKeys::default(),
            gcm: GcmCalls::default(),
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
    pub(super) fn renew_session(&mut self) -> Result<(), Fault> {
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

pub(super) fn spare_last_try(
    tries: PinState,
    last_try: LastTry,
    token: &TokenId,
) -> Result<(), HsmError> {
    match (tries, last_try) {
        (PinState::FinalTry, LastTry::Spare) => Err(HsmError::PinUnusable {
            token: token.clone(),
            problem: "only one try is left (FINAL_TRY), so the PIN was not tried".to_owned(),
        }),
        _ => Ok(()),
    }
}

/// Whether the code means that `C_Login` stopped before it looked at the PIN.
pub(super) fn never_saw_the_pin(error: &Error) -> bool {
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
pub(super) fn login_error(error: &Error, token: &TokenId, tries: PinState) -> Option<HsmError> {
    use RvError as R;
    let Error::Pkcs11(code, _) = error else {
        return None;
    };

    let token = token.clone();
    Some(match code {
        R::PinLocked => HsmError::PinLocked { token },
        R::PinIncorrect | R::PinInvalid | R::PinLenRange => match tries {
            PinState::Locked => HsmError::PinLocked { token },
            tries => HsmError::WrongPin { token, tries },
        },
        R::PinExpired | R::UserPinNotInitialized | R::PinTooWeak => HsmError::PinUnusable {
            token,
            problem: to_error(error).to_string(),
        },
        _ => return None,
    })
}
