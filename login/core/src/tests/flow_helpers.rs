//! An instance with every feature turned on, and helpers that go through each flow as its caller does.

use aws_lc_rs::rand::SystemRandom;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde_json::{Value, json};
use url::form_urlencoded::Serializer;

use super::fixture::{LoginFixture, REDIRECT_URI, RIGHT_PIN, SIGN_IN, TestPhone};
use crate::api::PinPurpose;
use crate::applications::FormParams;
use crate::flows::device_grant::GRANT_TYPE;
use crate::help_desk::MemberCredentials;
use crate::id_tokens::JwtAlgorithm;
use crate::ids::UserId;
use crate::settings::{HelpDesk, RegisteredApp};
use crate::users::UserUpdate;
use crate::{BrowserCookies, LoginContext, Result, SecretText};

/// The applications `shop` and `wiki` have every flow. The group `desk` works in `console`, and cannot touch `admins`.
/// The group `root` administers.
pub(super) fn full_instance() -> LoginFixture {
    with_all_features(LoginFixture::new())
}

/// Gives `fixture` the applications and the help desk of [`full_instance`].
pub(super) fn with_all_features(mut fixture: LoginFixture) -> LoginFixture {
    let plain = |id: &str| RegisteredApp {
        id: id.to_owned(),
        redirect: vec![REDIRECT_URI.to_owned()],
        logout_redirect: vec![REDIRECT_URI.to_owned()],
        algorithm: JwtAlgorithm::Es256,
        ..RegisteredApp::default()
    };
    let full = |id| RegisteredApp {
        refresh_tokens: true,
        phone: true,
        device_grant: true,
        may_sign: true,
        radius: true,
        stock: true,
        backchannel_logout: Some(REDIRECT_URI.to_owned()),
        ..plain(id)
    };
    fixture.settings.apps = vec![full("shop"), full("wiki"), plain("console")];
    fixture.settings.help_desk = Some(HelpDesk {
        group: "desk".to_owned(),
        application: "console".to_owned(),
        protected_groups: vec!["admins".to_owned()],
        admin_group: Some("root".to_owned()),
    });
    fixture
}

pub(super) fn app<'w>(id: &str, fixture: &'w LoginFixture) -> &'w RegisteredApp {
    fixture.settings.app(id).unwrap()
}

pub(super) fn new_browser() -> BrowserCookies {
    BrowserCookies {
        marks: vec![SecretText::random_long()],
        ..BrowserCookies::default()
    }
}

pub(super) fn form(fields: &[(&str, &str)]) -> FormParams {
    let encoded = Serializer::new(String::new()).extend_pairs(fields).finish();
    FormParams::parse(encoded.as_bytes())
}

/// An authorization request. Its scope is `openid`, unless `more` has one.
pub(super) fn request_form(app: &str, more: &[(&str, &str)]) -> FormParams {
    let usual = [
        ("client_id", app),
        ("response_type", "code"),
        ("redirect_uri", REDIRECT_URI),
    ];
    let scope = more
        .iter()
        .all(|(name, _)| *name != "scope")
        .then_some(("scope", "openid"));
    form(&[&usual[..], scope.as_slice(), more].concat())
}

/// The header or the claims of a JWT.
pub(super) fn jwt_part(token: &str, at: usize) -> Value {
    serde_json::from_slice(&BASE64.decode(token.split('.').nth(at).unwrap()).unwrap()).unwrap()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

pub(super) fn signature(phone: &TestPhone, claims: &Value) -> String {
    let [x, y] = [1, 33].map(|at| BASE64.encode(&phone.name.public_key[at..at + 32]));
    let header = format!(
        r#"{{"alg":"ES256","typ":"dta-sign+jwt","jwk":{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}}}"#
    );
    let signed = [header, claims.to_string()]
        .map(|part| BASE64.encode(part))
        .join(".");
    let signature = phone.key.sign(&SystemRandom::new(), signed.as_bytes());
    format!("{signed}.{}", BASE64.encode(signature.unwrap()))
}

/// The code in the address that leads back to an application.
pub(super) fn code_from_redirect(back: &SecretText) -> Option<String> {
    let query = back.0.split_once('?')?.1;
    FormParams::parse(query.as_bytes())
        .get("code")
        .map(str::to_owned)
}

/// A PIN that has been typed for one code. Its browser has still to fetch that.
#[derive(Clone)]
pub(super) struct UnfetchedCode {
    pub(super) onward: String,
    pub(super) browser: BrowserCookies,
}

impl UnfetchedCode {
    pub(super) fn code(&self, login: &LoginContext<'_>) -> Result<String> {
        Ok(code_from_redirect(&login.continue_to_app(&self.onward, &self.browser)?.url()).unwrap())
    }
}

/// What an application's server asks. The tests also ask it in a transaction that is rolled back.
impl LoginContext<'_> {
    pub(super) fn exchange_code_as(&self, app: &str, code: &str) -> Result<Value> {
        let fields = [
            ("grant_type", "authorization_code"),
            ("redirect_uri", REDIRECT_URI),
            ("code", code),
        ];
        self.handle_token_request(self.settings.app(app).unwrap(), &form(&fields))
    }

    pub(super) fn exchange_device_code_as(&self, app: &str, code: &str) -> Result<Value> {
        let fields = [("grant_type", GRANT_TYPE), ("device_code", code)];
        self.handle_token_request(self.settings.app(app).unwrap(), &form(&fields))
    }

    pub(super) fn request_refresh(&self, app: &str, tokens: &Value, scope: &str) -> Result<Value> {
        let token = text(&tokens["refresh_token"]);
        let fields = [
            ("grant_type", "refresh_token"),
            ("refresh_token", token),
            ("scope", scope),
        ];
        self.handle_token_request(self.settings.app(app).unwrap(), &form(&fields))
    }

    pub(super) fn claims_for(&self, tokens: &Value) -> Result<Value> {
        let field = format!("Bearer {}", text(&tokens["access_token"]));
        self.userinfo(Some(&field), &FormParams::default())
    }
}

impl LoginFixture {
    /// A new user in these groups, with one device.
    pub(super) fn enrol_user(&self, name: &str, groups: &[&str]) -> TestPhone {
        let phone = self.enrol(&self.invite(name));
        self.set_groups(phone.name.user(), groups);
        phone
    }

    pub(super) fn set_groups(&self, user: UserId, groups: &[&str]) {
        let person = UserUpdate {
            groups: Some(groups.iter().map(|group| (*group).to_owned()).collect()),
            ..UserUpdate::named(&self.login().store.user(user).unwrap().name)
        };
        self.login().update_user(user, &person).unwrap();
    }

    /// Changes an application as a reload does.
    pub(super) fn change_app(&mut self, id: &str, change: impl FnOnce(&mut RegisteredApp)) {
        let before = self.settings.apps.clone();
        change(
            self.settings
                .apps
                .iter_mut()
                .find(|app| app.id == id)
                .unwrap(),
        );
        self.login().apply_app_changes(&before).unwrap();
        self.login().apply_help_desk_change().unwrap();
    }

    pub(super) fn sign_in_at(&self, browser: &mut BrowserCookies, phone: &TestPhone) -> Result<()> {
        browser.session = self
            .type_pin_at(browser, phone, RIGHT_PIN, SIGN_IN)?
            .session;
        Ok(())
    }

    /// What the page gets after its `#`.
    pub(super) fn request(
        &self,
        browser: &BrowserCookies,
        app: &str,
        more: &[(&str, &str)],
    ) -> Result<String> {
        let url = self
            .login()
            .authorize(&request_form(app, more), browser)?
            .url();
        Ok(url.0.split_once("#request=").unwrap().1.to_owned())
    }

    /// A code for the browser's session, or `None` if it gets none without a PIN.
    pub(super) fn silent_code(
        &self,
        browser: &BrowserCookies,
        app: &str,
        scope: &str,
    ) -> Option<String> {
        let form = request_form(app, &[("prompt", "none"), ("scope", scope)]);
        code_from_redirect(&self.login().authorize(&form, browser).unwrap().url())
    }

    pub(super) fn tokens(&self, browser: &BrowserCookies, app: &str, scope: &str) -> Value {
        let code = self.silent_code(browser, app, scope).unwrap();
        self.login().exchange_code_as(app, &code).unwrap()
    }

    /// A screen that waits for a phone: its request, its browser, and its code.
    pub(super) fn screen(&self, app: &str) -> Result<(String, BrowserCookies, SecretText)> {
        self.screen_in(new_browser(), app)
    }

    fn screen_in(
        &self,
        browser: BrowserCookies,
        app: &str,
    ) -> Result<(String, BrowserCookies, SecretText)> {
        let request = self.request(&browser, app, &[("prompt", "login")])?;
        // Each is in a network of its own, where no other screen has used up the codes.
        let address = format!("2001:db8:{}::1", crate::random::<2>());
        let (code, _) = self
            .login_from(&address)?
            .request_phone_approval(&request, &browser, "")?;
        Ok((request, browser, code))
    }

    pub(super) fn approve_a_screen(&self, phone: &TestPhone, app: &str) -> Result<UnfetchedCode> {
        self.approve_this_screen(new_browser(), phone, app)
    }

    pub(super) fn approve_this_screen(
        &self,
        browser: BrowserCookies,
        phone: &TestPhone,
        app: &str,
    ) -> Result<UnfetchedCode> {
        let (request, mut browser, code) = self.screen_in(browser, app)?;
        let purpose = PinPurpose::Approve { code: code.clone() };
        let digits = self
            .type_pin(phone, RIGHT_PIN, purpose)?
            .accepted
            .code
            .unwrap();
        let (onward, last_sign_in) = self
            .login()
            .confirm_digits(&request, &browser, &code, &digits)?;
        browser.last_sign_in = Some(last_sign_in);
        Ok(UnfetchedCode { onward, browser })
    }

    /// A terminal that waits, in a network of its own: its device code, and the code that it shows.
    pub(super) fn terminal(&self, app: &str, scope: &str) -> Result<(String, SecretText)> {
        let address = format!("2001:db8:{}::1", crate::random::<2>());
        let asked = self
            .login_from(&address)?
            .authorize_terminal(self::app(app, self), &form(&[("scope", scope)]))?;
        let [own, shown] = ["device_code", "user_code"].map(|name| text(&asked[name]).to_owned());
        Ok((own, SecretText(shown)))
    }

    /// Approves a new terminal, and returns its device code.
    pub(super) fn approve_a_terminal(
        &self,
        phone: &TestPhone,
        app: &str,
        scope: &str,
    ) -> Result<String> {
        let (device_code, code) = self.terminal(app, scope)?;
        self.type_pin(phone, RIGHT_PIN, PinPurpose::Approve { code })?;
        Ok(device_code)
    }

    /// A browser to which the application has sent a text, and the purpose that signs it.
    pub(super) fn begin_signing(
        &self,
        phone: &TestPhone,
        app: &str,
    ) -> Result<(BrowserCookies, PinPurpose)> {
        let browser = new_browser();
        let details = json!([{ "type": "sign", "text": "Pay" }]);
        let pushed = request_form(
            app,
            &[
                ("nonce", "n"),
                ("authorization_details", &details.to_string()),
            ],
        );
        let pushed = self.login().push_request(self::app(app, self), &pushed)?;
        let request = self.request(
            &browser,
            app,
            &[("request_uri", text(&pushed["request_uri"]))],
        )?;
        let mut claims = self
            .login()
            .describe_request(&request, &browser)?
            .signing
            .unwrap();
        claims["sub"] = json!(phone.name.user());
        let signature = signature(phone, &claims);
        Ok((browser, PinPurpose::Sign { request, signature }))
    }

    pub(super) fn sign(&self, phone: &TestPhone, app: &str) -> Result<UnfetchedCode> {
        let (browser, purpose) = self.begin_signing(phone, app)?;
        let finished = self.type_pin_at(&browser, phone, RIGHT_PIN, purpose)?;
        let onward = finished.accepted.onward.unwrap();
        Ok(UnfetchedCode { onward, browser })
    }

    pub(super) fn password(&self, phone: &TestPhone, app: &str) -> Result<SecretText> {
        let finished = self.type_pin(phone, RIGHT_PIN, password_for(app))?;
        Ok(finished.accepted.code.unwrap())
    }

    /// The access token that the console gets for this browser.
    pub(super) fn console_token(&self, browser: &BrowserCookies) -> SecretText {
        SecretText(text(&self.tokens(browser, "console", "openid")["access_token"]).to_owned())
    }

    pub(super) fn member_credentials<'a>(&'a self, token: &'a SecretText) -> MemberCredentials<'a> {
        let desk = self.settings.help_desk.as_ref().unwrap();
        MemberCredentials {
            desk,
            token,
            change_id: Some(Box::leak(Box::new(SecretText::random_long()))),
        }
    }

    /// Where `/logout` sends a browser that a person looks at.
    pub(super) fn log_out(
        &self,
        browser: &BrowserCookies,
        fields: &[(&str, &str)],
    ) -> Result<String> {
        Ok(self.login().logout(&form(fields), browser, true)?.0.clone())
    }
}

pub(super) fn password_for(app: &str) -> PinPurpose {
    PinPurpose::GetPassword {
        application: Some(app.to_owned()),
        state: None,
    }
}
