//! The officer's calls on the token: log in as `CKU_SO`, `C_InitPIN`, `C_SetPIN`, public data objects.

use cryptoki::error::{Error, RvError};
use cryptoki::session::{Session, UserType};
use cryptoki::slot::Slot;

use super::data_objects::{self, DataObjectVisibility};
use super::error::{TokenCallError, describe_error, to_error};
use super::login::{
    PinLockoutGuard, Pkcs11UserSession, ensure_attempt_allowed, failed_before_pin_check,
};
use super::pkcs11_module::{Pkcs11Module, node_key_algs};
use super::{keys, node_key};
use crate::config::Config;
use crate::pin::{HsmPin, HsmPinDigest};
use hsm_client::HsmError;
use hsm_client::types::{
    HsmPinState, HsmTokenId, KeyLabel, LastPinAttemptPolicy, SecurityOfficerInfo,
};

/// A module, and the token that the officer is logged in to.
pub(crate) struct SecurityOfficerToken {
    // Declared before the module, so the session closes before the library is dropped.
    login: Option<SecurityOfficerLogin>,
    module: Pkcs11Module,
    config: Config,
    /// The last SO PIN that may have cost an attempt.
    refused: Option<(HsmPinDigest, HsmError)>,
}

struct SecurityOfficerLogin {
    session: Session,
    token: HsmTokenId,
    /// `C_SetPIN` needs the current PIN.
    pin: HsmPin,
}

impl SecurityOfficerToken {
    pub(crate) fn load(config: &Config) -> Result<Self, HsmError> {
        let mut module = Pkcs11Module::load(&config.module)?;
        module.start()?;
        Ok(Self {
            login: None,
            module,
            config: config.clone(),
            refused: None,
        })
    }

    pub(crate) fn pin_info(&self, token: &HsmTokenId) -> Result<SecurityOfficerInfo, HsmError> {
        let outcome = self
            .slot(token)
            .and_then(|slot| self.module.officer_info(slot, token));
        outcome.map_err(|fault| fault.into_error(Some(token)))
    }

    pub(crate) fn get_note(
        &self,
        token: &HsmTokenId,
        label: &KeyLabel,
    ) -> Result<Vec<u8>, HsmError> {
        let read = || {
            let session = self.module.library().open_rw_session(self.slot(token)?)?;
            data_objects::get(&session, DataObjectVisibility::Everybody, label)
        };
        read().map_err(|fault: TokenCallError| fault.into_error(Some(token)))
    }

    /// Tries the PIN once, unless the token's state or an earlier refusal rules that out.
    pub(crate) fn log_in(
        &mut self,
        token: &HsmTokenId,
        pin: HsmPin,
        last_attempt: LastPinAttemptPolicy,
    ) -> Result<(), HsmError> {
        self.log_out();
        let info = self.pin_info(token)?;
        ensure_login_is_safe(&info, last_attempt)?;

        // Repeating a refused SO PIN would only spend another of the token's few attempts.
        if let Some((_, error)) = self
            .refused
            .as_ref()
            .filter(|(old, _)| *old == pin.digest())
        {
            return Err(error.clone());
        }

        let session = self
            .slot(token)
            .and_then(|slot| Ok(self.module.library().open_rw_session(slot)?))
            .map_err(|fault| fault.into_error(Some(token)))?;
        if let Err(error) = session.login(UserType::So, Some(&pin.to_auth())) {
            let tries = self.pin_info(token).ok().map(|info| info.so_pin);
            tracing::info!(
                answer = describe_error(&error),
                "the officer's login failed"
            );
            let reported = so_login_error(&error, token, tries);
            let cost_nothing = failed_before_pin_check(&error)
                || matches!(reported, Some(HsmError::OfficerBlocked { .. }));
            let reported =
                reported.unwrap_or_else(|| TokenCallError::from(error).into_error(Some(token)));
            if !cost_nothing {
                self.refused = Some((pin.digest(), reported.clone()));
            }
            return Err(reported);
        }

        self.login = Some(SecurityOfficerLogin {
            session,
            token: token.clone(),
            pin,
        });
        Ok(())
    }

    pub(crate) fn set_user_pin(&self, pin: &HsmPin) -> Result<(), HsmError> {
        let SecurityOfficerLogin { session, token, .. } = self.logged_in()?;
        self.check_length(token, pin, "user")?;
        session
            .init_pin(&pin.to_auth())
            .map_err(|e| pin_change_error(e, token, "user"))
    }

    pub(crate) fn set_so_pin(&mut self, new: HsmPin) -> Result<(), HsmError> {
        let SecurityOfficerLogin {
            session,
            token,
            pin,
        } = self.logged_in()?;

        self.check_length(token, &new, "security officer's")?;
        session
            .set_pin(&pin.to_auth(), &new.to_auth())
            .map_err(|e| pin_change_error(e, token, "security officer's"))?;

        // Log in again, to confirm that the token has taken the new PIN.
        let again = session
            .logout()
            .and_then(|()| session.login(UserType::So, Some(&new.to_auth())));
        if let Err(error) = again {
            let token = token.clone();
            let problem = to_error(&error).to_string();
            self.login = None;
            return Err(HsmError::SoPinUnsure { token, problem });
        }

        if let Some(login) = &mut self.login {
            login.pin = new;
        }
        Ok(())
    }

    pub(crate) fn put_note(&self, label: &KeyLabel, value: &[u8]) -> Result<(), HsmError> {
        let SecurityOfficerLogin { session, token, .. } = self.logged_in()?;
        data_objects::put(session, DataObjectVisibility::Everybody, label, value)
            .map_err(|fault| fault.into_error(Some(token)))
    }

    /// Does nothing if nobody is logged in.
    pub(crate) fn log_out(&mut self) {
        if let Some(login) = self.login.take()
            && let Err(error) = login.session.logout()
        {
            // Closing its last session logs out as well.
            tracing::debug!(error = %to_error(&error), "the officer's logout failed");
        }
    }

    /// Logs in as the user and runs an operation, because a PIN that must be changed still passes the login itself.
    pub(crate) fn check_user_pin(
        &mut self,
        token: &HsmTokenId,
        pin: &HsmPin,
    ) -> Result<(), HsmError> {
        self.as_user(&mut PinLockoutGuard::default(), token, pin, |login, _| {
            login.session.generate_random_slice(&mut [0; 16])?;
            keys::ensure_label_unused(&login.session, &KeyLabel::temporary()?)
        })
    }

    /// Tests every operation that an admin set needs, and returns those that the token refused. Each PIN is set to its
    /// current value, so killing the process changes no PIN.
    pub(crate) fn test_admin_operations(
        &mut self,
        user_pin: &HsmPin,
    ) -> Result<Vec<String>, HsmError> {
        let SecurityOfficerLogin {
            session,
            token,
            pin,
        } = self.logged_in()?;
        let token = token.clone();
        let label = KeyLabel::temporary()?;

        let mut lacks = Vec::new();
        if let Err(fault) =
            data_objects::test_round_trip(session, DataObjectVisibility::Everybody, &label)
        {
            lacks.push(format!(
                "the security officer cannot write a data object ({})",
                fault.into_error(None)
            ));
        }

        if let Err(error) = session.set_pin(&pin.to_auth(), &pin.to_auth()) {
            lacks.push(format!(
                "the security officer cannot change the SO PIN ({})",
                describe_error(&error)
            ));
        }

        let mut guard = PinLockoutGuard::default();
        if let Err(error) = session.init_pin(&user_pin.to_auth()) {
            lacks.push(format!(
                "the security officer cannot reset the user PIN ({})",
                describe_error(&error)
            ));
        } else if let Err(error) = self.sign_as_user(&mut guard, &token, user_pin, &label) {
            // Renewing logs in again, so skip it if the token has just refused this PIN.
            let works_again = !guard.may_have_spent_attempt
                && self.renew_user_pin(&token, user_pin).is_ok()
                && self
                    .sign_as_user(&mut PinLockoutGuard::default(), &token, user_pin, &label)
                    .is_ok();
            let now = match works_again {
                true => "it works again now",
                false => "change it now with the vendor's tool",
            };
            lacks.push(format!(
                "the user PIN does not work after the security officer sets it ({error}); {now}"
            ));
        }

        Ok(lacks)
    }

    fn sign_as_user(
        &mut self,
        guard: &mut PinLockoutGuard,
        token: &HsmTokenId,
        pin: &HsmPin,
        label: &KeyLabel,
    ) -> Result<(), HsmError> {
        self.as_user(guard, token, pin, |login, module| {
            // Any key will do here, and P-256 fails less often.
            let mut algs = node_key_algs(&module.mechanisms(login.slot)?);
            algs.reverse();
            node_key::generate(login, label, &algs)?;
            let signed = node_key::find(login, label);

            // Destroy the test key even if the test has failed.
            keys::destroy(login, label).and(signed).map(drop)
        })
    }

    /// Some tokens require the user to change a PIN that the officer has set.
    fn renew_user_pin(&self, token: &HsmTokenId, pin: &HsmPin) -> Result<(), HsmError> {
        let renew = || {
            let slot = self.slot(token)?;
            let tries = self.module.pin_state(slot).unwrap_or(HsmPinState::Normal);
            ensure_attempt_allowed(tries, LastPinAttemptPolicy::Spare, token)?;

            let session = self.module.library().open_rw_session(slot)?;
            match session.login(UserType::User, Some(&pin.to_auth())) {
                Ok(()) | Err(Error::Pkcs11(RvError::PinExpired, _)) => {
                    Ok(session.set_pin(&pin.to_auth(), &pin.to_auth())?)
                }
                Err(error) => Err(error.into()),
            }
        };
        renew().map_err(|fault: TokenCallError| fault.into_error(Some(token)))
    }

    fn as_user(
        &mut self,
        guard: &mut PinLockoutGuard,
        token: &HsmTokenId,
        pin: &HsmPin,
        work: impl FnOnce(&mut Pkcs11UserSession, &Pkcs11Module) -> Result<(), TokenCallError>,
    ) -> Result<(), HsmError> {
        self.log_out();
        let done = self.slot(token).and_then(|slot| {
            let module = &self.module;
            let token = (slot, token.clone());
            let mut login = guard.log_in(module, token, pin, LastPinAttemptPolicy::Spare, None)?;
            work(&mut login, &self.module)
        });
        done.map_err(|fault| fault.into_error(Some(token)))
    }

    fn slot(&self, token: &HsmTokenId) -> Result<Slot, TokenCallError> {
        let serial = if self.config.replaces_serial.as_ref() == Some(&token.serial) {
            self.config.token_serial.as_deref()
        } else {
            Some(token.serial.as_str())
        };
        let found = self.module.find_token(&token.label, serial);
        found.map(|(slot, _)| slot)
    }

    fn logged_in(&self) -> Result<&SecurityOfficerLogin, HsmError> {
        self.login.as_ref().ok_or_else(|| HsmError::Protocol {
            problem: "the security officer is not logged in".to_owned(),
        })
    }

    fn check_length(&self, token: &HsmTokenId, pin: &HsmPin, whose: &str) -> Result<(), HsmError> {
        self.pin_info(token)?.check_length(pin.length(), whose)
    }
}

/// Refuses a login that cannot succeed or is too risky to try.
fn ensure_login_is_safe(
    info: &SecurityOfficerInfo,
    last_attempt: LastPinAttemptPolicy,
) -> Result<(), HsmError> {
    let token = info.token.clone();
    if info.takes_pins_itself {
        return Err(HsmError::OfficerUnsupported { token });
    }
    match (info.so_pin, last_attempt) {
        (HsmPinState::Locked, _) => Err(HsmError::SoPinLocked { token }),
        (HsmPinState::FinalTry, LastPinAttemptPolicy::Spare) => Err(HsmError::SoFinalTry { token }),
        _ => Ok(()),
    }
}

/// The error for a refused login, or `None` if neither the PIN nor another login was the cause. `tries` is what the token
/// reports afterwards, if it still answers.
fn so_login_error(
    error: &Error,
    token: &HsmTokenId,
    tries: Option<HsmPinState>,
) -> Option<HsmError> {
    use RvError as R;
    let Error::Pkcs11(code, _) = error else {
        return None;
    };

    let token = token.clone();
    let refused = |token| match tries.unwrap_or(HsmPinState::Normal) {
        HsmPinState::Locked => HsmError::SoPinLocked { token },
        tries => HsmError::WrongSoPin { token, tries },
    };

    Some(match code {
        R::PinLocked => HsmError::SoPinLocked { token },
        R::PinIncorrect | R::PinInvalid | R::PinLenRange => refused(token),
        // Some tokens refuse a wrong PIN with these codes. If we called the token lost, the operator would try again.
        R::GeneralError
        | R::FunctionFailed
        | R::DeviceError
        | R::VendorDefined(_)
        | R::UnknownErrorCode(_)
            if tries.is_some() =>
        {
            refused(token)
        }
        // "Already logged in" does not show whether the PIN was correct.
        R::SessionReadOnlyExists
        | R::UserAlreadyLoggedIn
        | R::UserAnotherAlreadyLoggedIn
        | R::UserTooManyTypes => HsmError::OfficerBlocked {
            token,
            problem: to_error(error).to_string(),
        },
        _ => return None,
    })
}

/// The error for a refused PIN change. If the session may be lost, the outcome is unknown.
fn pin_change_error(error: Error, token: &HsmTokenId, whose: &str) -> HsmError {
    use RvError as R;
    match &error {
        Error::Pkcs11(
            R::PinInvalid | R::PinLenRange | R::PinTooWeak | R::PinIncorrect | R::ArgumentsBad,
            _,
        ) => HsmError::NewPinRefused {
            token: token.clone(),
            whose: whose.to_owned(),
            problem: to_error(&error).to_string(),
        },
        _ => TokenCallError::from(error).into_error(Some(token)),
    }
}

#[cfg(test)]
mod tests {
    use cryptoki::context::Function::Login;

    use super::*;

    fn info(so_pin: HsmPinState) -> SecurityOfficerInfo {
        SecurityOfficerInfo {
            token: HsmTokenId {
                label: "acme".to_owned(),
                serial: "7".to_owned(),
            },
            so_pin,
            user_pin: HsmPinState::Normal,
            shortest_pin: Some(4),
            longest_pin: Some(16),
            takes_pins_itself: false,
        }
    }

    /// SoftHSM2 does not count tries, so this tests the flags directly.
    #[test]
    fn the_last_attempt_is_spared_unless_the_caller_spends_it() {
        let refused =
            ensure_login_is_safe(&info(HsmPinState::FinalTry), LastPinAttemptPolicy::Spare)
                .unwrap_err();
        assert_eq!(
            refused.to_string(),
            "did not try the security officer's PIN of token \"acme\" (serial 7): only one attempt is left (FINAL_TRY)"
        );
        assert!(refused.remedy().unwrap().contains("erases a real HSM"));
        ensure_login_is_safe(&info(HsmPinState::FinalTry), LastPinAttemptPolicy::Spend).unwrap();
        ensure_login_is_safe(&info(HsmPinState::CountLow), LastPinAttemptPolicy::Spare).unwrap();
        let locked = ensure_login_is_safe(&info(HsmPinState::Locked), LastPinAttemptPolicy::Spend)
            .unwrap_err();
        assert!(matches!(locked, HsmError::SoPinLocked { .. }), "{locked}");
    }

    #[test]
    fn a_token_with_a_pin_pad_of_its_own_is_not_offered_a_pin() {
        let mut info = info(HsmPinState::Normal);
        info.takes_pins_itself = true;
        let refused = ensure_login_is_safe(&info, LastPinAttemptPolicy::Spend).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "the token \"acme\" (serial 7) accepts the security officer's PIN only from its PIN pad"
        );
    }

    #[test]
    fn a_login_that_somebody_else_prevents_is_not_called_a_wrong_pin() {
        let id = info(HsmPinState::Normal).token;
        let reported = |code, tries| so_login_error(&Error::Pkcs11(code, Login), &id, Some(tries));
        for code in [
            RvError::SessionReadOnlyExists,
            RvError::UserAnotherAlreadyLoggedIn,
            RvError::UserAlreadyLoggedIn,
        ] {
            let error = reported(code, HsmPinState::Normal).unwrap();
            assert!(matches!(error, HsmError::OfficerBlocked { .. }), "{error}");
        }
        let locked = reported(RvError::PinIncorrect, HsmPinState::Locked).unwrap();
        assert!(matches!(locked, HsmError::SoPinLocked { .. }), "{locked}");
        let wrong = reported(RvError::PinIncorrect, HsmPinState::FinalTry).unwrap();
        assert_eq!(
            wrong.to_string(),
            "the token \"acme\" (serial 7) refused the security officer's PIN \
             (FINAL_TRY: the next wrong PIN locks it)"
        );
        assert!(reported(RvError::DeviceRemoved, HsmPinState::Normal).is_none());
        let vague = Error::Pkcs11(RvError::DeviceError, Login);
        assert!(so_login_error(&vague, &id, None).is_none());
    }

    #[test]
    fn a_new_pin_that_does_not_fit_is_refused_with_both_lengths() {
        let info = info(HsmPinState::Normal);
        info.check_length(16, "user").unwrap();
        assert_eq!(
            info.check_length(32, "security officer's")
                .unwrap_err()
                .to_string(),
            "the token \"acme\" (serial 7) refused the new security officer's PIN: it has 32 characters, but the \
             token requires 4 to 16 characters"
        );
    }
}
