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

/// A session in which the user is logged in, with what was learnt in it.
pub(super) struct Login {
    pub(super) session: Session,
    pub(super) pkcs11: Pkcs11,
    pub(super) slot: Slot,
    pub(super) id: TokenId,
    pub(super) keys: CheckedKeys,
    pub(super) gcm: GcmCalls,
    pub(super) last_iv: Vec<u8>,
    /// What the token said about the session right after the login.
    state: Option<SessionState>,
}

impl Login {
    /// Offers `pin` once.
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

    /// A session that was logged out reports no error on a search. It finds nothing, and a key would pass for destroyed.
    pub(super) fn has_ended(&self) -> bool {
        state_of(&self.session) != self.state
    }

    /// Leaves behind a refused call that is still active. The login is per process and stays.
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
            problem: "one try is left (FINAL_TRY), so it was not offered".to_owned(),
        }),
        _ => Ok(()),
    }
}

/// What a refused login means, or nothing when it was not about the PIN.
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
