//! Classifies a PKCS#11 return code as an error to report or as a possibly lost session.

use cryptoki::context::Function;
use cryptoki::error::{Error, RvError};

use hsm_client::HsmError;
use hsm_client::types::HsmTokenId;

/// Why an operation on the token failed.
#[derive(Debug)]
pub(super) enum TokenCallError {
    /// The cause is known; the session is fine.
    Known(HsmError),
    /// The token, session or handle may be gone. The caller must discard the session.
    SessionLost {
        /// The call and its code: `C_EncryptInit returned CKR_OBJECT_HANDLE_INVALID`.
        problem: String,
        remedy: Option<String>,
    },
}

impl TokenCallError {
    pub(super) fn lost(error: &Error) -> Self {
        Self::SessionLost {
            problem: describe_error(error),
            remedy: remedy_for(error),
        }
    }

    /// A lost session that no return code has reported.
    pub(super) fn lost_because(problem: String) -> Self {
        Self::SessionLost {
            problem,
            remedy: None,
        }
    }

    /// The error to report. `token` is the token that was last seen.
    pub(super) fn into_error(self, token: Option<&HsmTokenId>) -> HsmError {
        match (self, token) {
            (Self::Known(error), _) => error,
            (Self::SessionLost { problem, remedy }, Some(token)) => HsmError::TokenRemoved {
                token: token.clone(),
                problem,
                remedy,
            },
            (Self::SessionLost { problem, remedy }, None) => {
                let (call, code) = problem.split_once(" returned ").unwrap_or((&problem, "?"));
                HsmError::Pkcs11 {
                    call: call.to_owned(),
                    code: code.to_owned(),
                    remedy,
                }
            }
        }
    }
}

impl From<HsmError> for TokenCallError {
    fn from(error: HsmError) -> Self {
        Self::Known(error)
    }
}

impl From<Error> for TokenCallError {
    fn from(error: Error) -> Self {
        match error {
            Error::Pkcs11(code, _) if may_be_lost(code) => Self::lost(&error),
            other => Self::Known(to_error(&other)),
        }
    }
}

/// Formats an error, such as `C_Login returned CKR_PIN_EXPIRED`.
pub(super) fn describe_error(error: &Error) -> String {
    match error {
        Error::Pkcs11(code, call) => format!("{} returned {}", call_name(*call), code_name(*code)),
        other => other.to_string(),
    }
}

/// The error for a code that says nothing about the session.
pub(super) fn to_error(error: &Error) -> HsmError {
    match error {
        Error::Pkcs11(code, call) => HsmError::Pkcs11 {
            call: call_name(*call),
            code: code_name(*code),
            remedy: remedy_for(error),
        },
        other => HsmError::Pkcs11 {
            call: "the PKCS#11 binding".to_owned(),
            code: other.to_string(),
            remedy: None,
        },
    }
}

/// The remedy for a return code that an operator can fix.
pub(super) fn remedy_for(error: &Error) -> Option<String> {
    use RvError as R;
    let Error::Pkcs11(code, call) = error else {
        return None;
    };

    let remedy = match code {
        R::FunctionFailed if matches!(call, Function::GenerateKeyPair) => {
            "check that this user may create keys; NetHSM's module needs an `administrator` in its own configuration"
        }
        R::PinExpired | R::PinTooWeak => {
            "the token requires a new PIN: change it with the vendor's tool or `pkcs11-tool --change-pin`, write \
             it to the PIN file, then `systemctl restart dta-hsm@NAME`"
        }
        R::UserPinNotInitialized => {
            "have the security officer set the user PIN, write it to `pin_file`, then `systemctl restart dta-hsm@NAME`"
        }
        R::DeviceMemory => {
            "the token is full: use the vendor's tool to remove unused objects; on a YubiHSM2, also read out its audit log"
        }
        R::SessionCount => {
            "the token has no free sessions: stop other programs that use it, or raise its limit"
        }
        R::TokenWriteProtected | R::SessionReadOnly => {
            "let this user write to the token; if the library stores files, add their directory to ReadWritePaths of dta-hsm@NAME"
        }
        R::ActionProhibited | R::FunctionRejected | R::KeyFunctionNotPermitted => {
            "the HSM's policy forbids this operation: ask its administrator to allow it for this user (docs/reference/hsm.md)"
        }
        R::UserAnotherAlreadyLoggedIn | R::UserTooManyTypes => {
            "end the security officer's session in the vendor's tool"
        }
        R::TokenNotRecognized => {
            "if the token is new, initialise it with the vendor's tool; otherwise check that `module` is the right \
             library for it"
        }
        _ => return None,
    };
    Some(remedy.to_owned())
}

/// Whether the token refuses the mechanism, its parameters or the curve.
pub(super) fn is_unsupported(error: &Error) -> bool {
    use RvError as R;
    let Error::Pkcs11(code, _) = error else {
        return false;
    };
    matches!(
        code,
        R::MechanismInvalid
            | R::MechanismParamInvalid
            | R::CurveNotSupported
            | R::DomainParamsInvalid
            | R::FunctionNotSupported
            | R::AttributeValueInvalid
            | R::TemplateInconsistent
            | R::AttributeTypeInvalid
            | R::ArgumentsBad
    )
}

/// When the token is gone, SoftHSM2 returns `CKR_OBJECT_HANDLE_INVALID` or `CKR_GENERAL_ERROR`. Hardware may return any
/// code in this list.
fn may_be_lost(code: RvError) -> bool {
    use RvError as R;
    matches!(
        code,
        R::CryptokiNotInitialized
            | R::DeviceError
            | R::DeviceMemory
            | R::DeviceRemoved
            | R::FunctionFailed
            | R::GeneralError
            | R::HostMemory
            | R::KeyHandleInvalid
            | R::ObjectHandleInvalid
            | R::OperationActive
            | R::OperationNotInitialized
            | R::SessionClosed
            | R::SessionCount
            | R::SessionHandleInvalid
            | R::SlotIdInvalid
            | R::TokenNotPresent
            | R::TokenNotRecognized
            | R::UserNotLoggedIn
            | R::UnknownErrorCode(_)
            | R::VendorDefined(_)
    )
}

fn call_name(call: Function) -> String {
    format!("C_{call:?}")
}

/// The name in the standard and in vendors' manuals: `CKR_PIN_INCORRECT` for `PinIncorrect`.
fn code_name(code: RvError) -> String {
    match code {
        RvError::VendorDefined(number) => format!("vendor code {number:#x}"),
        RvError::UnknownErrorCode(number) => format!("code {number:#x}"),
        known => {
            let mut name = "CKR".to_owned();
            for letter in format!("{known:?}").chars() {
                if letter.is_ascii_uppercase() {
                    name.push('_');
                }
                name.push(letter.to_ascii_uppercase());
            }
            name
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_and_calls_have_the_names_of_the_standard() {
        let error = Error::Pkcs11(RvError::TemplateInconsistent, Function::GenerateKey);
        let told = to_error(&error).to_string();
        assert_eq!(
            told,
            "the token failed: C_GenerateKey returned CKR_TEMPLATE_INCONSISTENT"
        );
        assert_eq!(
            code_name(RvError::VendorDefined(0x8000_0001)),
            "vendor code 0x80000001"
        );
    }

    #[test]
    fn a_lost_handle_is_reported_as_a_removed_token() {
        let error = Error::Pkcs11(RvError::ObjectHandleInvalid, Function::EncryptInit);
        let token = HsmTokenId {
            label: "acme".to_owned(),
            serial: "7".to_owned(),
        };
        let told = TokenCallError::from(error)
            .into_error(Some(&token))
            .to_string();
        assert_eq!(
            told,
            "the token \"acme\" (serial 7) was removed or does not answer \
             (C_EncryptInit returned CKR_OBJECT_HANDLE_INVALID)"
        );
    }
}
