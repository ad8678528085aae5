//! One-time passwords, for RADIUS, LDAP and password forms. Each belongs to one application, so that a compromise of
//! one opens no other.

use url::form_urlencoded;

use crate::access::{Admitted, Flow, Open};
use crate::api::Accepted;
use crate::events::What;
use crate::records::Use;
use crate::settings::App;
use crate::store::Codes;
use crate::{Login, OAuth, Refusal, Result, Secret};

const LONGEST_STATE: usize = 256;

impl Login<'_> {
    /// Checks the user's one-time password, and uses it up.
    pub fn redeem_password(&self, app: &App, name: &str, password: &Secret) -> Result<()> {
        if !Flow::Password.is_on_at(app, self) {
            return Err(OAuth::UnauthorizedClient.because("this application does not have radius"));
        }

        let open = || self.open_code_of(name, password, Use::Password);
        self.with_code(open, |locked, Open { code, .. }| {
            let device = code.made_by.device();
            let device = device
                .filter(|_| code.label.as_ref().is_none_or(|owner| *owner == app.id))
                .ok_or(Refusal::UnknownCode)?;

            self.store.end_codes(Codes::One(&code))?;
            locked
                .admit(device, app, Flow::Password)?
                .note(What::PasswordUsed)
        })
    }

    /// The application that a password is asked for. Only one with a form takes a `state`.
    pub(super) fn password_app(&self, id: Option<&str>, state: Option<&str>) -> Result<&App> {
        if state.is_some_and(|state| state.len() > LONGEST_STATE) {
            return Err(Refusal::Malformed.into());
        }

        let mut takers = self.apps_with(Flow::Password);
        let app = takers.find(|app| id.is_none_or(|id| id == app.id));
        Ok(app
            .filter(|app| state.is_none() || app.password_form.is_some())
            .ok_or(Refusal::NoPasswords)?)
    }

    pub(super) fn give_password(
        &self,
        admitted: &Admitted<'_, '_>,
        state: Option<&str>,
        to: &mut Accepted,
    ) -> Result<()> {
        let password = admitted.password()?;
        if let Some((form, state)) = admitted.app().password_form.as_ref().zip(state) {
            let fields = [
                ("name", admitted.user().name.as_str()),
                ("password", &password.0),
                ("state", state),
            ];
            let fields = Secret(
                form_urlencoded::Serializer::new(String::new())
                    .extend_pairs(fields)
                    .finish(),
            );
            to.redirect = Some(Secret(format!("{form}#{}", fields.0)));
        }

        to.code = Some(password);
        Ok(())
    }
}
