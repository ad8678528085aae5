//! A phone signs in another screen.
//!
//! The screen shows a code, the phone approves it with the PIN and shows six digits, and the person types those at the
//! screen. So somebody who mails a victim the code of their own screen gains nothing: the digits never reach them.

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::authorize::{Entry, Proven};
use crate::api::Approval;
use crate::ids::UserId;
use crate::names::shortened;
use crate::records::{Device, Errand, Occasion};
use crate::secrets::same;
use crate::settings::App;
use crate::{Browser, Login, MINUTE, Refusal, Result, Seconds, Secret, budgets, random};

const LIFE: Seconds = 2 * MINUTE;
const MOST_TRIES: u32 = 3;

/// A screen that waits.
#[derive(Serialize, Deserialize)]
struct Screen {
    /// A tag of the request, which only the browser with its mark can use.
    request: String,
    client: String,
    /// The only user who may approve.
    user: Option<UserId>,
    browser: String,
    address: String,
    /// With a tag of the digits.
    approved: Option<(Proven, String)>,
    tries: u32,
}

impl Login<'_> {
    /// The code for a screen in `network`, and the address for its QR code. `browser` is how it describes itself.
    pub fn ask_phone(
        &self,
        packed: &str,
        (marks, browser): (&Browser, &str),
        network: &str,
    ) -> Result<(Secret, Secret)> {
        let (app, request) = self.held_request(packed, marks)?;
        if !app.phone || request.signing.is_some() {
            return Err(Refusal::NotFound.into());
        }
        let code = Secret::short();
        let screen = Screen {
            request: self.fleeting().tag(&["screen", packed]),
            client: app.id.clone(),
            user: request.user,
            browser: shortened(browser),
            address: self.address.to_owned(),
            approved: None,
            tries: 0,
        };
        let errand = Errand {
            hash: self.hash_for_phone(&code),
            owner: network.to_owned(),
            content: json!(screen).to_string(),
            expires: self.now + LIFE,
        };
        self.store
            .add_errand(&errand, budgets::PHONE_CODES, self.now)?;
        let url = Secret(format!("{}#approve={}", self.page(), code.0));
        Ok((code, url))
    }

    pub fn approval(&self, code: &Secret) -> Result<Approval> {
        let (_, screen, app) = self.unapproved(code)?;
        Ok(Approval {
            application: app.name.as_ref().unwrap_or(&app.id).clone(),
            same_address: screen.address == self.address,
            browser: screen.browser,
        })
    }

    /// "Not me", or the screen has given up.
    pub fn decline(&self, code: &Secret) -> Result<()> {
        self.store.take_errand(&self.screen(code)?.0.hash).map(drop)
    }

    pub(crate) fn check_approval(&self, code: &Secret, user: UserId) -> Result<()> {
        let (_, screen, app) = self.unapproved(code)?;
        match screen.user {
            Some(wanted) if wanted != user => Err(Refusal::OtherUser.into()),
            _ if !app.admits(&self.store.user(user)?) => Err(Refusal::NotAllowed.into()),
            _ => Ok(()),
        }
    }

    /// Returns the digits. Only the first approval counts.
    pub(crate) fn approve(&self, code: &Secret, device: &Device) -> Result<Secret> {
        let (errand, mut screen, app) = self.unapproved(code)?;
        let digits = Secret(format!("{:06}", u64::from_be_bytes(random().0) % 1_000_000));
        let proven = Proven {
            user: device.user,
            device: device.identity,
            began: self.now,
        };
        screen.approved = Some((
            proven,
            self.fleeting().tag(&["digits", &errand.hash, &digits.0]),
        ));
        if !self
            .store
            .change_errand(&errand, json!(screen).to_string())?
        {
            return Err(Refusal::UnknownPhoneCode.into());
        }
        self.note_routine(
            "approved",
            device.user,
            Some(device.identity),
            Some(&app.id),
        )?;
        Ok(digits)
    }

    /// Takes the digits at the screen, and returns the value for [`Self::onward`]. A try is durable before it is compared.
    pub fn confirm(
        &self,
        packed: &str,
        browser: &Browser,
        code: &Secret,
        digits: &Secret,
    ) -> Result<String> {
        self.held_request(packed, browser)?;
        let (errand, mut screen, _) = self.screen(code)?;
        if !self
            .fleeting()
            .vouches(&screen.request, &["screen", packed])
        {
            return Err(Refusal::UnknownPhoneCode.into());
        }
        let (proven, wanted) = screen.approved.clone().ok_or(Refusal::NotApproved)?;
        screen.tries += 1;
        if screen.tries > MOST_TRIES
            || !self
                .store
                .change_errand(&errand, json!(screen).to_string())?
        {
            return Err(Refusal::UnknownPhoneCode.into());
        }
        let is_right = same(
            &wanted,
            &self.fleeting().tag(&["digits", &errand.hash, &digits.0]),
        );
        match MOST_TRIES - screen.tries {
            left @ 1.. if !is_right => Err(Refusal::WrongDigits { left }.into()),
            _ if self.store.take_errand(&errand.hash)? && is_right => {
                Ok(self.pack_onward(packed, &Entry::Once(proven, Occasion::Phone)))
            }
            _ => Err(Refusal::UnknownPhoneCode.into()),
        }
    }

    fn unapproved(&self, code: &Secret) -> Result<(Errand, Screen, &App)> {
        let found = Some(self.screen(code)?).filter(|(_, screen, _)| screen.approved.is_none());
        Ok(found.ok_or(Refusal::UnknownPhoneCode)?)
    }

    fn screen(&self, code: &Secret) -> Result<(Errand, Screen, &App)> {
        let read = |errand: Errand| {
            let screen: Screen = serde_json::from_str(&errand.content).ok()?;
            let app = self.settings.app(&screen.client).filter(|app| app.phone)?;
            Some((errand, screen, app))
        };
        let errand = self.store.errand(&self.hash_for_phone(code), self.now)?;
        Ok(errand.and_then(read).ok_or(Refusal::UnknownPhoneCode)?)
    }

    fn hash_for_phone(&self, code: &Secret) -> String {
        self.fleeting().tag(&["phone", &code.as_meant().0])
    }
}
