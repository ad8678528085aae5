//! One-time passwords, for RADIUS, LDAP and password forms. Each belongs to one application, so that a break-in at one
//! opens no other.

use url::form_urlencoded;

use crate::api::Accepted;
use crate::invitations::Open;
use crate::records::{Device, Use, User};
use crate::settings::App;
use crate::store::Codes;
use crate::{Error, Login, Refusal, Result, Secret};

const LONGEST_STATE: usize = 256;

impl Login<'_> {
    /// Checks the user's one-time password, and uses it up.
    pub fn redeem_password(&self, app: &App, name: &str, password: &Secret) -> Result<()> {
        if !app.radius {
            return Err(Error::OAuth(
                "unauthorized_client",
                "this application does not have radius",
            ));
        }
        let open = || self.open_code_of(name, password, Use::Password);
        let redeemed = self.with_code(open, |Open { pass, user }| {
            if pass.label.as_ref().is_some_and(|owner| *owner != app.id) {
                return Err(Refusal::UnknownCode.into());
            }
            self.store.end_codes(Codes::One(&pass))?;
            let what = if app.admits(&user) {
                "password-used"
            } else {
                "not-allowed"
            };
            self.note_routine(what, user.id, pass.made_by.device(), Some(&app.id))?;
            Ok(app.admits(&user))
        });
        redeemed?.then_some(()).ok_or(Refusal::NotAllowed.into())
    }

    /// The application that a password is asked for. Only one with a form takes a `state`.
    pub(crate) fn password_app(&self, id: Option<&str>, state: Option<&str>) -> Result<&App> {
        if state.is_some_and(|state| state.len() > LONGEST_STATE) {
            return Err(Refusal::Malformed.into());
        }
        let mut apps = self.settings.apps.iter().filter(|app| app.radius);
        let app = apps.find(|app| id.is_none_or(|id| id == app.id));
        Ok(app
            .filter(|app| state.is_none() || app.password_form.is_some())
            .ok_or(Refusal::NoPasswords)?)
    }

    pub(crate) fn give_password(
        &self,
        app: &App,
        state: Option<&str>,
        (user, device): (&User, &Device),
        to: &mut Accepted,
    ) -> Result<()> {
        let password = self.short_code(device, Use::Password, Some(&app.id))?;
        if let Some((form, state)) = app.password_form.as_ref().zip(state) {
            let fields = [
                ("name", user.name.as_str()),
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
