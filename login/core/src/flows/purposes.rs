//! What a PIN is typed for: each purpose's checks before the attempt, and what it grants after the pairing.

use super::code::Entry;
use super::pin::Pending;
use crate::access::{Flow, Recognised};
use crate::api::{Admission, Purpose, Wanted};
use crate::ids::{DeviceId, UserId};
use crate::records::Use;
use crate::{Browser, Ending, Finished, Login, Refusal, Result};

impl Login<'_> {
    /// Refuses what a right PIN could not get, so that the page need not ask for one.
    pub fn admission(
        &self,
        Admission { device, wanted }: &Admission,
        browser: &Browser,
    ) -> Result<()> {
        self.check_wanted(wanted, device.id(), device.user(), browser)
    }

    /// Runs every check that could refuse a correct PIN, before an attempt is spent.
    pub(super) fn check_purpose(&self, login: &Pending, browser: &Browser) -> Result<()> {
        let unless = |is_right: bool| is_right.then_some(()).ok_or(Refusal::Malformed.into());
        let check = |wanted| self.check_wanted(&wanted, login.identity, login.user, browser);

        match &login.purpose {
            Purpose::SignIn { request: None } | Purpose::AddDevice => Ok(()),
            // The PIN gives a session even to somebody whom this application does not let in.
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
            Purpose::Move => unless(login.master != self.settings.master.id),
            Purpose::Renew => unless(!self.was_renewed(login.identity)?),
            Purpose::GetPassword { application, state } => check(Wanted::GetPassword {
                application: application.clone(),
                state: state.clone(),
            }),
            Purpose::Approve { code } => check(Wanted::Approve { code: code.clone() }),
            Purpose::Sign { request, signature } => {
                self.check_signature(request, browser, signature, login)?;
                check(Wanted::Sign {
                    request: request.clone(),
                })
            }
        }
    }

    pub(super) fn fulfil(
        &self,
        purpose: &Purpose,
        who: Recognised<'_, '_>,
        browser: &Browser,
        goes_onward: bool,
        finished: &mut Finished,
    ) -> Result<()> {
        let accepted = &mut finished.accepted;
        match purpose {
            Purpose::SignIn { request } => {
                let (cookie, session) = self.begin_session(&who, browser)?;
                finished.session = Some(cookie);
                let Some(request) = request else {
                    return Ok(());
                };

                // A code lasts a minute, so it must wait until the person has read the notices.
                let has_news = accepted.wrong > 0 || !accepted.new_devices.is_empty();
                if goes_onward
                    && !has_news
                    && let Some(back) = self.grant_at_once(request, browser, who, session)?
                {
                    accepted.redirect = Some(back.url());
                } else {
                    accepted.onward = Some(self.pack_onward(request, &Entry::Session(session)));
                }
            }
            Purpose::AddDevice => {
                let code = who.enrolment_code(Use::Enrol)?;
                accepted.url = Some(self.address_of(&code, who.user()));
                accepted.code = Some(code);
            }
            Purpose::Remove { devices, lost } => {
                let ending = match lost {
                    true => Ending::ReportedLost,
                    false => Ending::Replaced,
                };

                // After a move, the page removes the device that this one was. That must not end this one too.
                let earlier = self.earlier_selves(who.device())?;
                let mut gone = devices.iter().filter(|one| *lost || !earlier.contains(one));
                gone.try_for_each(|one| self.end(*one, ending))?;
                finished.devices_changed = true;
            }
            Purpose::Move | Purpose::Renew => accepted.code = Some(who.enrolment_code(Use::Move)?),
            Purpose::GetPassword { application, state } => {
                let app = self.password_app(application.as_deref(), state.as_deref())?;
                let admitted = who.enter(app, Flow::Password)?;
                self.give_password(&admitted, state.as_deref(), accepted)?;
            }
            Purpose::Approve { code } => accepted.code = self.approve(code, who)?,
            Purpose::Sign { request, signature } => {
                accepted.onward = Some(self.accept_signature(request, browser, signature, who)?)
            }
        }

        Ok(())
    }

    fn check_wanted(
        &self,
        wanted: &Wanted,
        device: DeviceId,
        user: UserId,
        browser: &Browser,
    ) -> Result<()> {
        let (app, flow) = match wanted {
            Wanted::GetPassword { application, state } => (
                self.password_app(application.as_deref(), state.as_deref())?,
                Flow::Password,
            ),
            Wanted::Approve { code } => return self.check_approval(code, device, user),
            Wanted::Sign { request } => {
                let (app, request) = self.held_request(request, browser)?;
                request.expect_user(user)?;
                (app, Flow::Sign)
            }
        };

        self.check_before_the_pin(device, user, app, flow)
    }
}
