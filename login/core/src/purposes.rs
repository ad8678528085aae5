//! What a PIN is typed for: each purpose's checks before the try, and its reward after the pairing.

use crate::api::Purpose;
use crate::oidc::Entry;
use crate::pin::Pending;
use crate::records::{Device, Use, User};
use crate::{Browser, Ending, Finished, Login, Refusal, Result};

impl Login<'_> {
    /// Runs every check that could refuse a correct PIN, before a try is spent.
    pub(crate) fn check_purpose(&self, login: &Pending, browser: &Browser) -> Result<()> {
        let unless = |is_right: bool| is_right.then_some(()).ok_or(Refusal::Malformed.into());
        match &login.purpose {
            Purpose::SignIn { request: None } | Purpose::AddDevice => Ok(()),
            Purpose::SignIn {
                request: Some(request),
            } => {
                let (_, request) = self.held_request(request, browser)?;
                unless(request.signing.is_none()).and(request.expect_user(login.user))
            }
            Purpose::Remove { devices, .. } => {
                let own = self.store.devices_of(&[login.user])?;
                unless(
                    devices
                        .iter()
                        .all(|one| own.iter().any(|device| device.identity == *one)),
                )
            }
            Purpose::GetPassword { application, state } => {
                let app = self.password_app(application.as_deref(), state.as_deref())?;
                app.admits(&self.store.user(login.user)?)
                    .then_some(())
                    .ok_or(Refusal::NotAllowed.into())
            }
            Purpose::Move => unless(login.master != self.settings.master.id),
            Purpose::Approve { code } => self.check_approval(code, login.user),
            Purpose::Sign { request, signature } => {
                self.check_signature(request, browser, signature, login)
            }
        }
    }

    pub(crate) fn fulfil(
        &self,
        purpose: &Purpose,
        user: &User,
        device: &Device,
        browser: &Browser,
        finished: &mut Finished,
    ) -> Result<()> {
        let accepted = &mut finished.accepted;
        match purpose {
            Purpose::SignIn { request } => {
                let (cookie, session) = self.begin_session(device, browser)?;
                finished.session = Some(cookie);
                accepted.onward = request
                    .as_ref()
                    .map(|request| self.pack_onward(request, &Entry::Session(session)));
            }
            Purpose::AddDevice => {
                let code = self.short_code(device, Use::Enrol, None)?;
                accepted.url = Some(self.address_of(&code, user));
                accepted.code = Some(code);
            }
            Purpose::GetPassword { application, state } => {
                let app = self.password_app(application.as_deref(), state.as_deref())?;
                self.give_password(app, state.as_deref(), (user, device), accepted)?;
            }
            Purpose::Remove { devices, lost } => {
                let ending = if *lost {
                    Ending::ReportedLost
                } else {
                    Ending::Replaced
                };
                devices
                    .iter()
                    .try_for_each(|gone| self.end(*gone, ending))?;
                finished.devices_changed = true;
            }
            Purpose::Move => {
                accepted.code = Some(self.short_code(device, Use::Move, Some(&device.label))?)
            }
            Purpose::Approve { code } => accepted.code = Some(self.approve(code, device)?),
            Purpose::Sign { request, signature } => {
                accepted.onward = Some(self.accept_signature(request, browser, signature, device)?)
            }
        }
        Ok(())
    }
}
