//! What a PIN is typed for: each purpose's checks before the attempt, and what it grants after the pairing.

use super::authorize::SignInEvidence;
use super::pin::LoginInProgress;
use crate::access::{AccessFlow, RecognisedDevice};
use crate::api::{AdmissionCheckRequest, AdmissionPurpose, PinPurpose};
use crate::directory::revocations::SparedDevices;
use crate::ids::{DeviceId, UserId};
use crate::records::CodePurpose;
use crate::{BrowserCookies, DeviceEndReason, LoginContext, LoginRefusal, Result, SuccessfulLogin};

impl LoginContext<'_> {
    /// Refuses what a right PIN could not get, so that the page need not ask for one.
    pub fn precheck_admission(
        &self,
        AdmissionCheckRequest { device, wanted }: &AdmissionCheckRequest,
        browser: &BrowserCookies,
    ) -> Result<()> {
        self.check_admission_for(wanted, device.id(), device.user(), browser)
    }

    /// Runs every check that could refuse a correct PIN, before an attempt is spent.
    pub(super) fn check_purpose(
        &self,
        login: &LoginInProgress,
        browser: &BrowserCookies,
    ) -> Result<()> {
        let unless = |is_right: bool| is_right.then_some(()).ok_or(LoginRefusal::Malformed.into());
        let check = |wanted| self.check_admission_for(&wanted, login.identity, login.user, browser);

        match &login.purpose {
            PinPurpose::SignIn { request: None } | PinPurpose::AddDevice => Ok(()),
            // The PIN gives a session even to somebody whom this application does not let in.
            PinPurpose::SignIn {
                request: Some(request),
            } => {
                let (_, request) = self.unpack_request(request, browser)?;

                // A plain sign-in must not finish a request that asks for a signature.
                unless(request.signing.is_none()).and(request.ensure_user(login.user))
            }
            PinPurpose::Remove { devices, .. } => {
                // `fulfil_purpose` removes devices by identity alone, so this check protects other users' devices.
                let own = self.store.devices_of(&[login.user])?;
                unless(
                    devices
                        .iter()
                        .all(|one| own.iter().any(|device| device.identity == *one)),
                )
            }
            PinPurpose::Keep { .. } => unless(!self.needs_review(login.user, login.identity)?),
            // Only a device under the previous master key has a key to move to.
            PinPurpose::Move => unless(login.master != self.settings.master.id),
            PinPurpose::Renew => unless(!self.was_renewed(login.identity)?),
            PinPurpose::GetPassword { application, state } => {
                check(AdmissionPurpose::GetPassword {
                    application: application.clone(),
                    state: state.clone(),
                })
            }
            PinPurpose::Approve { code } => check(AdmissionPurpose::Approve { code: code.clone() }),
            PinPurpose::Sign { request, signature } => {
                self.check_signature(request, browser, signature, login)?;
                check(AdmissionPurpose::Sign {
                    request: request.clone(),
                })
            }
        }
    }

    pub(super) fn fulfil_purpose(
        &self,
        purpose: &PinPurpose,
        who: RecognisedDevice<'_, '_>,
        browser: &BrowserCookies,
        goes_onward: bool,
        success: &mut SuccessfulLogin,
    ) -> Result<()> {
        let user = who.user().id;
        let device = who.device().identity;
        let accepted = &mut success.accepted;
        let mut standalone = None;

        match purpose {
            PinPurpose::SignIn { request } => {
                let (cookie, session) = self.begin_session(&who, browser)?;
                success.session = Some(cookie);

                // A code lasts a minute, so it must wait until the person has read the notices.
                let has_notices = accepted.wrong > 0 || !accepted.new_devices.is_empty();
                if let Some(request) = request
                    && goes_onward
                    && !has_notices
                    && let Some(back) = self.grant_with_sign_in(request, browser, who, session)?
                {
                    accepted.redirect = Some(back.url());
                } else if let Some(request) = request {
                    accepted.onward =
                        Some(self.pack_onward(request, &SignInEvidence::Session(session)));
                }
            }
            PinPurpose::AddDevice => {
                let code = who.issue_enrolment_code(CodePurpose::Enrol)?;
                accepted.url = Some(self.invitation_url(&code, who.user()));
                accepted.code = Some(code);
            }
            PinPurpose::Remove {
                devices,
                lost,
                keep,
            } => {
                let reason = match lost {
                    true => DeviceEndReason::Lost,
                    false => DeviceEndReason::Replaced,
                };

                // After a move, the page removes the device that this one was. That must not end this one too.
                let earlier = self.predecessors(who.device())?;
                let mut gone = devices.clone();
                gone.retain(|one| *lost || !earlier.contains(one));

                let spared = SparedDevices {
                    acting: Some(who.device().identity),
                    kept: keep,
                };
                self.end_devices(who.user().id, &gone, reason, spared)?;
                success.devices_changed = true;
            }
            PinPurpose::Keep { device } => {
                self.keep(who.user().id, &[*device], Some(who.device().identity))?
            }
            PinPurpose::Move | PinPurpose::Renew => {
                accepted.code = Some(who.issue_enrolment_code(CodePurpose::Move)?)
            }
            PinPurpose::GetPassword { application, state } => {
                let app = self.password_app(application.as_deref(), state.as_deref())?;
                let admitted = who.enter(app, AccessFlow::Password)?;
                self.give_password(&admitted, state.as_deref(), accepted)?;
            }
            PinPurpose::Approve { code } => accepted.code = self.approve_screen(code, who)?,
            PinPurpose::Sign { request, signature } => {
                let (onward, sid) = self.accept_signature(request, browser, signature, who)?;
                accepted.onward = Some(onward);
                standalone = Some(sid);
            }
        }

        success.last_sign_in =
            Some(self.hand_browser_to(browser, user, Some(device), standalone)?);
        Ok(())
    }

    fn check_admission_for(
        &self,
        wanted: &AdmissionPurpose,
        device: DeviceId,
        user: UserId,
        browser: &BrowserCookies,
    ) -> Result<()> {
        let (app, flow) = match wanted {
            AdmissionPurpose::GetPassword { application, state } => (
                self.password_app(application.as_deref(), state.as_deref())?,
                AccessFlow::Password,
            ),
            AdmissionPurpose::Approve { code } => return self.check_approval(code, device, user),
            AdmissionPurpose::Sign { request } => {
                let (app, request) = self.unpack_request(request, browser)?;
                request.ensure_user(user)?;
                (app, AccessFlow::Sign)
            }
        };

        self.check_before_pin(device, user, app, flow)
    }
}
