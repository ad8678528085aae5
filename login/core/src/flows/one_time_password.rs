//! One-time passwords, for RADIUS, LDAP and password forms. Each belongs to one application, so that a compromise of
//! one opens no other.

use url::form_urlencoded;

use crate::access::{AccessFlow, AdmittedDevice, ValidSingleUseCode};
use crate::api::PinAcceptedResponse;
use crate::events::LoginEventKind;
use crate::records::CodePurpose;
use crate::settings::RegisteredApp;
use crate::store::CodeSelector;
use crate::{LoginContext, LoginRefusal, OAuthErrorCode, Result, SecretText};

const MAX_STATE_LEN: usize = 256;

impl LoginContext<'_> {
    /// Checks the user's one-time password, and uses it up.
    pub fn redeem_password(
        &self,
        app: &RegisteredApp,
        name: &str,
        password: &SecretText,
    ) -> Result<()> {
        if !AccessFlow::Password.is_enabled_for(app) {
            return Err(
                OAuthErrorCode::UnauthorizedClient.because("this application does not have radius")
            );
        }

        let open = || self.validate_code_of_user(name, password, CodePurpose::Password);
        self.with_code(open, |locked, ValidSingleUseCode { code, .. }| {
            // The label names the password's application, so that a compromised application cannot use its users'
            // passwords at another.
            let device = code.made_by.device();
            let device = device
                .filter(|_| code.label.as_ref() == Some(&app.id))
                .ok_or(LoginRefusal::UnknownCode)?;

            self.store.end_codes(CodeSelector::One(&code))?;
            locked
                .admit(device, app, AccessFlow::Password)?
                .record_event(LoginEventKind::PasswordUsed)
        })
    }

    /// The application that a password is asked for. Only one with a form takes a `state`.
    pub(super) fn password_app(
        &self,
        id: Option<&str>,
        state: Option<&str>,
    ) -> Result<&RegisteredApp> {
        if state.is_some_and(|state| state.len() > MAX_STATE_LEN) {
            return Err(LoginRefusal::Malformed.into());
        }

        let mut takers = self.apps_with(AccessFlow::Password);
        let app = takers.find(|app| id.is_none_or(|id| id == app.id));
        Ok(app
            .filter(|app| state.is_none() || app.password_form.is_some())
            .ok_or(LoginRefusal::NoPasswords)?)
    }

    pub(super) fn give_password(
        &self,
        admitted: &AdmittedDevice<'_, '_>,
        state: Option<&str>,
        to: &mut PinAcceptedResponse,
    ) -> Result<()> {
        let password = admitted.issue_password()?;
        if let Some((form, state)) = admitted.app().password_form.as_ref().zip(state) {
            let fields = [
                ("name", admitted.user().name.as_str()),
                ("password", &password.0),
                ("state", state),
            ];
            let fields = SecretText(
                form_urlencoded::Serializer::new(String::new())
                    .extend_pairs(fields)
                    .finish(),
            );

            // A browser never sends the fragment, so the password stays out of access logs.
            to.redirect = Some(SecretText(format!("{form}#{}", fields.0)));
        }

        to.code = Some(password);
        Ok(())
    }
}
