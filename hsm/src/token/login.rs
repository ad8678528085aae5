//! The user's login: tries the PIN once and returns the session.

use cryptoki::context::Pkcs11;
use cryptoki::error::{Error, RvError};
use cryptoki::session::{Session, SessionState, UserType};
use cryptoki::slot::Slot;

use super::fault::{Fault, to_error};
use super::keys::CheckedKeys;
use super::module::Module;
use super::sealing::GcmCalls;
use crate::error::HsmError;
use crate::pin::Pin;
use crate::types::{LastTry, PinState, TokenId};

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
    /// Tries `pin` once.
    pub(super) fn new(
        module: &Module,
        (slot, id): (Slot, TokenId),
        pin: &Pin,
    ) -> Result<Self, Fault> {
        let pkcs11 = module.library();
        let session = pkcs11.open_rw_session(slot)?;
        match session.login(UserType::User, Some(&pin.to_auth())) {
            Ok(()) | Err(Error::Pkcs11(RvError::UserAlreadyLoggedIn, _)) => {}
            Err(e) => {
                return Err(login_error(&e, &id, module.pin_state(slot))
                    .ok_or(e)?
                    .into());
            }
        }
        Ok(Self {
            state: state_of(&session),
            session,
            pkcs11,
            slot,
            id,
            keys: CheckedKeys::default(),
            gcm: GcmCalls::default(),
            last_iv: Vec::new(),
        })
    }

    /// In a logged-out session, a search succeeds but finds nothing, so a key would appear to be destroyed.
    pub(super) fn has_ended(&self) -> bool {
        state_of(&self.session) != self.state
    }

    /// Opens a new session, to abandon a refused operation that is still active. The login is per process, so it
    /// survives.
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

/// The error for a refused login, or `None` if the PIN was not the cause.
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
