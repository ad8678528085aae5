//! A phone signs in another screen.
//!
//! The screen shows a code, the phone approves it with the PIN and shows six digits, and the person types those at the
//! screen. So somebody who mails a victim the code of their own screen gains nothing: the digits never reach them.
//!
//! A terminal of the device grant waits and is approved here too. [`super::device_grant`] has what differs.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::authorize::{ApprovalRecord, SignInEvidence};
use crate::access::{AccessFlow, AdmittedDevice, RecognisedDevice};
use crate::api::{ApprovalPrompt, ApprovalReceipt, OwnApprovalRequest};
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, UserId};
use crate::name_normalisation::shorten;
use crate::records::{AuthorizationParams, PendingRequestRow, SessionlessApproval};
use crate::secrets::{MacLabel, constant_time_eq};
use crate::settings::RegisteredApp;
use crate::store::PendingRequestQuota;
use crate::{
    BrowserCookies, HOUR, LoginContext, LoginRefusal, MINUTE, Result, Seconds, SecretText, quotas,
    random,
};

const PHONE_CODE_LIFETIME: Seconds = 2 * MINUTE;
const APPROVAL_RECEIPT_LIFETIME: Seconds = HOUR;
const MAX_ATTEMPTS: u32 = 3;

/// A browser or terminal that waits for a phone's approval.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct PendingScreen {
    /// A tag of the request, which only the browser with its mark can use.
    request: String,
    client: String,
    /// The only user who may approve.
    user: Option<UserId>,
    browser: String,
    /// Empty if the screen's own address is unknown.
    address: String,
    /// The approval, and a tag of the digits.
    approved: Option<(ApprovalRecord, String)>,
    tries: u32,
    /// The API that its first access token is for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) resource: Option<String>,
    /// What a terminal has asked for. It has no browser, and takes no digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) terminal: Option<AuthorizationParams>,
}

impl PendingScreen {
    pub(super) fn for_terminal(authorization: AuthorizationParams, address: &str) -> Self {
        Self {
            client: authorization.client.clone(),
            address: address.to_owned(),
            resource: authorization.resource.clone(),
            terminal: Some(authorization),
            ..Self::default()
        }
    }

    pub(super) fn from_row(pending: &PendingRequestRow) -> Option<Self> {
        serde_json::from_str(&pending.content).ok()
    }

    fn flow(&self) -> AccessFlow {
        self.terminal
            .as_ref()
            .map_or(AccessFlow::Phone, AuthorizationParams::flow)
    }
}

impl LoginContext<'_> {
    /// The code for a screen, and the address for its QR code. `described` is what the screen calls its browser.
    pub fn request_phone_approval(
        &self,
        packed: &str,
        browser: &BrowserCookies,
        described: &str,
    ) -> Result<(SecretText, SecretText)> {
        let (app, request) = self.unpack_request(packed, browser)?;

        // An approval signs no text, so it must not finish a request that asks for a signature.
        if !AccessFlow::Phone.is_enabled_for(app) || request.signing.is_some() {
            return Err(LoginRefusal::NotFound.into());
        }

        let screen = PendingScreen {
            request: self.era_key().tag(MacLabel::Screen, &[packed]),
            client: app.id.clone(),
            user: request.user,
            resource: request.authorization.resource,
            browser: shorten(described),
            address: self.own_address().unwrap_or_default().to_owned(),
            ..PendingScreen::default()
        };

        let code = self.store_pending_screen(
            &screen,
            &quotas::phone_codes(&self.network()),
            PHONE_CODE_LIFETIME,
        )?;
        let url = self.approval_url(&code.0);
        Ok((code, url))
    }

    /// The caller's address, unless it may be a proxy's. Behind one, an attacker's terminal has the victim's address.
    pub(super) fn own_address(&self) -> Option<&str> {
        (!self.is_relayed && !self.address.is_empty()).then_some(self.address)
    }

    /// Returns the code that the screen shows.
    pub(super) fn store_pending_screen(
        &self,
        screen: &PendingScreen,
        quota: &PendingRequestQuota<'_>,
        lifetime: Seconds,
    ) -> Result<SecretText> {
        let code = SecretText::random_short();
        let hash = self.hash_for_phone(&code);
        let content = json!(screen).to_string();
        self.store
            .add_pending(quota, hash, content, self.now, lifetime)?;
        Ok(code)
    }

    /// With an empty `code`, the page asks for one. The code may come from an attacker's link, and stays one word.
    pub fn approval_url(&self, code: &str) -> SecretText {
        let code = String::from_iter(code.chars().filter(char::is_ascii_alphanumeric).take(32));
        SecretText(format!("{}#approve={code}", self.page_url()))
    }

    /// What the phone shows before it asks for the PIN.
    pub fn screen_to_approve(&self, code: &SecretText) -> Result<ApprovalPrompt> {
        let (_, screen, app) = self.find_unapproved_screen(code)?;
        Ok(ApprovalPrompt {
            application: app.title().to_owned(),
            needs: self.api_of(&screen, app)?.map(|api| api.title().to_owned()),
            same_address: self.own_address() == Some(screen.address.as_str()),
            browser: screen.browser,
            terminal: (screen.terminal).map(|asked| self.terminal_to_approve(code, app, &asked)),
        })
    }

    /// Whether a screen's code still works, whether or not a phone has approved it.
    pub fn is_screen_waiting(&self, code: &SecretText) -> Result<bool> {
        Ok(crate::none_if_refused(self.find_screen(code))?.is_some())
    }

    /// Tells a device whose reply was lost whether its approval has taken effect.
    pub fn own_approval(&self, asked: &OwnApprovalRequest) -> Result<Option<ApprovalReceipt>> {
        let device = asked.device.id().to_string();
        let name = ["approval", &device, &self.hash_for_phone(&asked.code)];
        self.find_receipt(&name, &asked.code.normalised())
    }

    /// Drops the waiting screen, because the person has answered "Not me" or the screen has given up.
    pub fn decline_screen(&self, code: &SecretText) -> Result<()> {
        self.store
            .take_pending(&self.find_screen(code)?.0.hash)
            .map(drop)
    }

    /// Refuses, before the PIN, an approval that would not get the screen its tokens.
    pub(super) fn check_approval(
        &self,
        code: &SecretText,
        device: DeviceId,
        user: UserId,
    ) -> Result<()> {
        let (_, screen, app) = self.find_unapproved_screen(code)?;
        if screen.user.is_some_and(|wanted| wanted != user) {
            return Err(LoginRefusal::OtherUser.into());
        }

        self.check_before_pin(device, user, app, screen.flow())?;
        let api = self.api_of(&screen, app)?;
        api.map_or(Ok(()), |api| {
            self.check_before_pin(device, user, api, AccessFlow::Api)
        })
    }

    /// Returns the digits, unless it is a terminal. Only the first approval counts.
    pub(super) fn approve_screen(
        &self,
        code: &SecretText,
        who: RecognisedDevice<'_, '_>,
    ) -> Result<Option<SecretText>> {
        let (pending, screen, app) = self.find_unapproved_screen(code)?;
        let admitted = who.enter(app, screen.flow())?;

        // The user or the application may have lost the API since `check_approval`.
        if let Some(api) = self.api_of(&screen, app)? {
            self.check_admission(admitted.device(), admitted.user().id, api, AccessFlow::Api)?;
        }

        let receipt = ApprovalReceipt {
            application: app.title().to_owned(),
            terminal: screen.terminal.is_some(),
        };
        let digits = match screen.terminal {
            Some(authorization) => {
                self.approve_terminal(&pending, authorization, &admitted)?;
                None
            }
            None => Some(self.approve_browser(&pending, screen, &admitted)?),
        };

        // The code's hash ends with the era, as the approval does.
        let device = admitted.device().to_string();
        self.leave_receipt(
            &["approval", &device, &self.hash_for_phone(code)],
            &code.normalised(),
            &receipt,
            APPROVAL_RECEIPT_LIFETIME,
        )?;
        admitted.record_event(LoginEventKind::Approved)?;
        Ok(digits)
    }

    /// Returns the digits.
    fn approve_browser(
        &self,
        pending: &PendingRequestRow,
        mut screen: PendingScreen,
        admitted: &AdmittedDevice<'_, '_>,
    ) -> Result<SecretText> {
        let digits = SecretText(format!("{:06}", u64::from_be_bytes(random().0) % 1_000_000));
        screen.approved = Some((
            self.record_approval(admitted)?,
            self.hash_of_digits(pending, &digits),
        ));

        // Another phone may have approved since the row was read, and its approval must not be replaced.
        if !self
            .store
            .update_pending(pending, json!(screen).to_string())?
        {
            return Err(LoginRefusal::UnknownPhoneCode.into());
        }
        Ok(digits)
    }

    /// Takes the digits at the screen, and returns the values for [`Self::continue_to_app`] and for
    /// [`BrowserCookies::last_sign_in`]. The attempt is durable before the digits are compared.
    pub fn confirm_digits(
        &self,
        packed: &str,
        browser: &BrowserCookies,
        code: &SecretText,
        digits: &SecretText,
    ) -> Result<(String, SecretText)> {
        // Only the browser that asked for the code may enter the digits. Somebody who has seen both must not use them
        // for a request of their own.
        self.unpack_request(packed, browser)?;
        let (pending, mut screen, app) = self.find_screen(code)?;
        if !self
            .era_key()
            .verify_tag(&screen.request, MacLabel::Screen, &[packed])
        {
            return Err(LoginRefusal::UnknownPhoneCode.into());
        }

        let (record, wanted) = screen.approved.clone().ok_or(LoginRefusal::NotApproved)?;

        // The update fails if the row has changed, so parallel guesses cannot share one attempt.
        screen.tries += 1;
        if screen.tries > MAX_ATTEMPTS
            || !self.is_approved(&record, app)?
            || !self
                .store
                .update_pending(&pending, json!(screen).to_string())?
        {
            return Err(LoginRefusal::UnknownPhoneCode.into());
        }

        let is_right = constant_time_eq(&wanted, &self.hash_of_digits(&pending, digits));
        let left = MAX_ATTEMPTS - screen.tries;
        if !is_right && left > 0 {
            return Err(LoginRefusal::WrongDigits { left }.into());
        }
        // The row is taken before `is_right` is read, so the last wrong guess ends the code too.
        if !self.store.take_pending(&pending.hash)? || !is_right {
            return Err(LoginRefusal::UnknownPhoneCode.into());
        }

        let cookie = self.with_user_locks(record.user, self.displaced_user(browser)?, |_| {
            self.hand_browser_to(browser, record.user, None, Some(record.sid))
        })?;
        let evidence = SignInEvidence::Once(record, SessionlessApproval::Phone);
        Ok((self.pack_onward(packed, &evidence), cookie))
    }

    /// The API that a screen needs. If its application may no longer call that API, the code is of no use.
    fn api_of(
        &self,
        screen: &PendingScreen,
        app: &RegisteredApp,
    ) -> Result<Option<&RegisteredApp>> {
        let api = screen
            .resource
            .as_ref()
            .map(|one| self.check_api_call(app, one));
        api.transpose()
            .or(Err(LoginRefusal::UnknownPhoneCode.into()))
    }

    fn find_unapproved_screen(
        &self,
        code: &SecretText,
    ) -> Result<(PendingRequestRow, PendingScreen, &RegisteredApp)> {
        let found =
            Some(self.find_screen(code)?).filter(|(_, screen, _)| screen.approved.is_none());
        Ok(found.ok_or(LoginRefusal::UnknownPhoneCode)?)
    }

    fn find_screen(
        &self,
        code: &SecretText,
    ) -> Result<(PendingRequestRow, PendingScreen, &RegisteredApp)> {
        let read = |pending: PendingRequestRow| {
            let screen = PendingScreen::from_row(&pending)?;
            let app = self
                .apps_with(screen.flow())
                .find(|app| app.id == screen.client)?;
            Some((pending, screen, app))
        };

        let pending = self
            .store
            .find_pending(&self.hash_for_phone(code), self.now)?;
        Ok(pending
            .and_then(read)
            .ok_or(LoginRefusal::UnknownPhoneCode)?)
    }

    pub(super) fn hash_for_phone(&self, code: &SecretText) -> String {
        self.era_key().tag(MacLabel::Phone, &[&code.normalised().0])
    }

    fn hash_of_digits(&self, pending: &PendingRequestRow, digits: &SecretText) -> String {
        self.era_key()
            .tag(MacLabel::Digits, &[&pending.hash, &digits.0])
    }
}
