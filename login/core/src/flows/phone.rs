//! A phone signs in another screen.
//!
//! The screen shows a code, the phone approves it with the PIN and shows six digits, and the person types those at the
//! screen. So somebody who mails a victim the code of their own screen gains nothing: the digits never reach them.
//!
//! A terminal of the device grant waits and is approved here too. [`super::terminal`] has what differs.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::code::{Entry, Proven};
use crate::access::{Flow, Recognised};
use crate::api::Approval;
use crate::events::What;
use crate::ids::{DeviceId, UserId};
use crate::names::shortened;
use crate::records::{Authorization, Via, Waiting};
use crate::secrets::{Label, same};
use crate::settings::App;
use crate::store::Room;
use crate::{Browser, Login, MINUTE, Refusal, Result, Seconds, Secret, budgets, random};

const LIFE: Seconds = 2 * MINUTE;
const MOST_TRIES: u32 = 3;

/// A browser or terminal that waits for a phone's approval.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Screen {
    /// A tag of the request, which only the browser with its mark can use.
    request: String,
    client: String,
    /// The only user who may approve.
    user: Option<UserId>,
    browser: String,
    address: String,
    /// The approval, and a tag of the digits.
    approved: Option<(Proven, String)>,
    tries: u32,
    /// The API that its first access token is for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) resource: Option<String>,
    /// What a terminal has asked for. It has no browser, and takes no digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) terminal: Option<Authorization>,
}

impl Screen {
    pub(super) fn of_terminal(authorization: Authorization, address: &str) -> Self {
        Self {
            client: authorization.client.clone(),
            address: address.to_owned(),
            resource: authorization.resource.clone(),
            terminal: Some(authorization),
            ..Self::default()
        }
    }

    pub(super) fn in_row(waiting: &Waiting) -> Option<Self> {
        serde_json::from_str(&waiting.content).ok()
    }

    fn flow(&self) -> Flow {
        self.terminal
            .as_ref()
            .map_or(Flow::Phone, Authorization::flow)
    }
}

impl Login<'_> {
    /// The code for a screen, and the address for its QR code. `described` is what the screen calls its browser.
    pub fn ask_phone(
        &self,
        packed: &str,
        browser: &Browser,
        described: &str,
    ) -> Result<(Secret, Secret)> {
        let (app, request) = self.held_request(packed, browser)?;
        if !Flow::Phone.is_on_at(app, self) || request.signing.is_some() {
            return Err(Refusal::NotFound.into());
        }

        let screen = Screen {
            request: self.fleeting().tag(Label::Screen, &[packed]),
            client: app.id.clone(),
            user: request.user,
            resource: request.authorization.resource,
            browser: shortened(described),
            address: self.address.to_owned(),
            ..Screen::default()
        };

        let code = self.let_wait(&screen, &budgets::phone_codes(&self.network()), LIFE)?;
        let url = self.address_to_approve(&code.0);
        Ok((code, url))
    }

    /// Returns the code that the screen shows.
    pub(super) fn let_wait(
        &self,
        screen: &Screen,
        room: &Room<'_>,
        life: Seconds,
    ) -> Result<Secret> {
        let code = Secret::short();
        let hash = self.hash_for_phone(&code);
        let content = json!(screen).to_string();
        self.store
            .add_waiting(room, hash, content, self.now, life)?;
        Ok(code)
    }

    /// With an empty `code`, the page asks for one. The code may come from an attacker's link, and stays one word.
    pub fn address_to_approve(&self, code: &str) -> Secret {
        let code = String::from_iter(code.chars().filter(char::is_ascii_alphanumeric).take(32));
        Secret(format!("{}#approve={code}", self.page()))
    }

    /// What the phone shows before it asks for the PIN.
    pub fn screen_to_approve(&self, code: &Secret) -> Result<Approval> {
        let (_, screen, app) = self.unapproved(code)?;
        Ok(Approval {
            application: app.title().to_owned(),
            needs: self.api_of(&screen, app)?.map(|api| api.title().to_owned()),
            same_address: screen.address == self.address,
            browser: screen.browser,
            terminal: (screen.terminal).map(|asked| self.terminal_to_approve(code, app, &asked)),
        })
    }

    /// Drops the waiting screen, because the person has answered "Not me" or the screen has given up.
    pub fn decline(&self, code: &Secret) -> Result<()> {
        self.store
            .take_waiting(&self.screen(code)?.0.hash)
            .map(drop)
    }

    /// Refuses, before the PIN, an approval that would not get the screen its tokens.
    pub(super) fn check_approval(
        &self,
        code: &Secret,
        device: DeviceId,
        user: UserId,
    ) -> Result<()> {
        let (_, screen, app) = self.unapproved(code)?;
        if screen.user.is_some_and(|wanted| wanted != user) {
            return Err(Refusal::OtherUser.into());
        }

        self.check_before_the_pin(device, user, app, screen.flow())?;
        let api = self.api_of(&screen, app)?;
        api.map_or(Ok(()), |api| {
            self.check_before_the_pin(device, user, api, Flow::Api)
        })
    }

    /// Returns the digits, unless it is a terminal. Only the first approval counts.
    pub(super) fn approve(&self, code: &Secret, who: Recognised<'_, '_>) -> Result<Option<Secret>> {
        let (waiting, mut screen, app) = self.unapproved(code)?;
        let admitted = who.enter(app, screen.flow())?;
        if let Some(api) = self.api_of(&screen, app)? {
            self.check_entry(admitted.device(), admitted.user().id, api, Flow::Api)?;
        }

        if let Some(authorization) = screen.terminal {
            self.let_terminal_in(&waiting, authorization, &admitted)?;
            return admitted.note(What::Approved).map(|()| None);
        }

        let digits = Secret(format!("{:06}", u64::from_be_bytes(random().0) % 1_000_000));
        screen.approved = Some((
            self.proven(&admitted)?,
            self.hash_of_digits(&waiting, &digits),
        ));
        if !self
            .store
            .change_waiting(&waiting, json!(screen).to_string())?
        {
            return Err(Refusal::UnknownPhoneCode.into());
        }

        admitted.note(What::Approved)?;
        Ok(Some(digits))
    }

    /// Takes the digits at the screen, and returns the value for [`Self::onward`]. The attempt is durable before the
    /// digits are compared.
    pub fn confirm(
        &self,
        packed: &str,
        browser: &Browser,
        code: &Secret,
        digits: &Secret,
    ) -> Result<String> {
        self.held_request(packed, browser)?;
        let (waiting, mut screen, app) = self.screen(code)?;
        if !self
            .fleeting()
            .vouches(&screen.request, Label::Screen, &[packed])
        {
            return Err(Refusal::UnknownPhoneCode.into());
        }

        let (proven, wanted) = screen.approved.clone().ok_or(Refusal::NotApproved)?;
        screen.tries += 1;
        if screen.tries > MOST_TRIES
            || !self.is_approved(&proven, app)?
            || !self
                .store
                .change_waiting(&waiting, json!(screen).to_string())?
        {
            return Err(Refusal::UnknownPhoneCode.into());
        }

        let is_right = same(&wanted, &self.hash_of_digits(&waiting, digits));
        match MOST_TRIES - screen.tries {
            left @ 1.. if !is_right => Err(Refusal::WrongDigits { left }.into()),
            _ if self.store.take_waiting(&waiting.hash)? && is_right => {
                Ok(self.pack_onward(packed, &Entry::Once(proven, Via::Phone)))
            }
            _ => Err(Refusal::UnknownPhoneCode.into()),
        }
    }

    /// The API that a screen needs. If its application may no longer call that API, the code is of no use.
    fn api_of(&self, screen: &Screen, app: &App) -> Result<Option<&App>> {
        let api = screen
            .resource
            .as_ref()
            .map(|one| self.check_call(app, one));
        api.transpose().or(Err(Refusal::UnknownPhoneCode.into()))
    }

    fn unapproved(&self, code: &Secret) -> Result<(Waiting, Screen, &App)> {
        let found = Some(self.screen(code)?).filter(|(_, screen, _)| screen.approved.is_none());
        Ok(found.ok_or(Refusal::UnknownPhoneCode)?)
    }

    fn screen(&self, code: &Secret) -> Result<(Waiting, Screen, &App)> {
        let read = |waiting: Waiting| {
            let screen = Screen::in_row(&waiting)?;
            let app = self
                .apps_with(screen.flow())
                .find(|app| app.id == screen.client)?;
            Some((waiting, screen, app))
        };

        let waiting = self.store.waiting(&self.hash_for_phone(code), self.now)?;
        Ok(waiting.and_then(read).ok_or(Refusal::UnknownPhoneCode)?)
    }

    pub(super) fn hash_for_phone(&self, code: &Secret) -> String {
        self.fleeting().tag(Label::Phone, &[&code.as_meant().0])
    }

    fn hash_of_digits(&self, waiting: &Waiting, digits: &Secret) -> String {
        self.fleeting()
            .tag(Label::Digits, &[&waiting.hash, &digits.0])
    }
}
