//! A site with every feature turned on, and each flow as its caller goes through it.

use aws_lc_rs::rand::SystemRandom;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde_json::{Value, json};
use url::form_urlencoded::Serializer;

use super::world::{BACK, Phone, RIGHT, SIGN_IN, World};
use crate::api::Purpose;
use crate::applications::Form;
use crate::flows::terminal::GRANT_TYPE;
use crate::help_desk::Badge;
use crate::id_tokens::Algorithm;
use crate::ids::UserId;
use crate::settings::{App, HelpDesk};
use crate::users::Person;
use crate::{Browser, Login, Result, Secret};

/// The applications `shop` and `wiki` have every flow. The group `desk` works in `console`, and cannot touch `admins`.
/// The group `root` administers.
pub(super) fn site() -> World {
    site_in(World::new())
}

/// Gives `world` the applications and the help desk of [`site`].
pub(super) fn site_in(mut world: World) -> World {
    let plain = |id: &str| App {
        id: id.to_owned(),
        redirect: vec![BACK.to_owned()],
        logout_redirect: vec![BACK.to_owned()],
        algorithm: Algorithm::Es256,
        ..App::default()
    };
    let full = |id| App {
        refresh_tokens: true,
        phone: true,
        device_grant: true,
        may_sign: true,
        radius: true,
        stock: true,
        backchannel_logout: Some(BACK.to_owned()),
        ..plain(id)
    };
    world.settings.apps = vec![full("shop"), full("wiki"), plain("console")];
    world.settings.help_desk = Some(HelpDesk {
        group: "desk".to_owned(),
        application: "console".to_owned(),
        protected_groups: vec!["admins".to_owned()],
        admin_group: Some("root".to_owned()),
    });
    world
}

pub(super) fn app<'w>(id: &str, world: &'w World) -> &'w App {
    world.settings.app(id).unwrap()
}

pub(super) fn new_browser() -> Browser {
    Browser {
        marks: vec![Secret::long()],
        ..Browser::default()
    }
}

pub(super) fn form(fields: &[(&str, &str)]) -> Form {
    let encoded = Serializer::new(String::new()).extend_pairs(fields).finish();
    Form::parse(encoded.as_bytes())
}

/// An authorization request. Its scope is `openid`, unless `more` has one.
pub(super) fn request_form(app: &str, more: &[(&str, &str)]) -> Form {
    let usual = [
        ("client_id", app),
        ("response_type", "code"),
        ("redirect_uri", BACK),
    ];
    let scope = more
        .iter()
        .all(|(name, _)| *name != "scope")
        .then_some(("scope", "openid"));
    form(&[&usual[..], scope.as_slice(), more].concat())
}

/// The header or the claims of a JWT.
pub(super) fn part(token: &str, at: usize) -> Value {
    serde_json::from_slice(&BASE64.decode(token.split('.').nth(at).unwrap()).unwrap()).unwrap()
}

pub(super) fn text(value: &Value) -> &str {
    value.as_str().unwrap()
}

pub(super) fn signature(phone: &Phone, claims: &Value) -> String {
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
pub(super) fn code_at(back: &Secret) -> Option<String> {
    let query = back.0.split_once('?')?.1;
    Form::parse(query.as_bytes()).get("code").map(str::to_owned)
}

/// A PIN that has been typed for one code. Its browser has still to fetch that.
#[derive(Clone)]
pub(super) struct Approved {
    pub(super) onward: String,
    pub(super) browser: Browser,
}

impl Approved {
    pub(super) fn code(&self, login: &Login<'_>) -> Result<String> {
        Ok(code_at(&login.onward(&self.onward, &self.browser)?.url()).unwrap())
    }
}

/// What an application's server asks. The tests also ask it in a transaction that is rolled back.
impl Login<'_> {
    pub(super) fn buy(&self, app: &str, code: &str) -> Result<Value> {
        let fields = [
            ("grant_type", "authorization_code"),
            ("redirect_uri", BACK),
            ("code", code),
        ];
        self.token(self.settings.app(app).unwrap(), &form(&fields))
    }

    pub(super) fn buy_at_terminal(&self, app: &str, code: &str) -> Result<Value> {
        let fields = [("grant_type", GRANT_TYPE), ("device_code", code)];
        self.token(self.settings.app(app).unwrap(), &form(&fields))
    }

    pub(super) fn renew(&self, app: &str, tokens: &Value, scope: &str) -> Result<Value> {
        let token = text(&tokens["refresh_token"]);
        let fields = [
            ("grant_type", "refresh_token"),
            ("refresh_token", token),
            ("scope", scope),
        ];
        self.token(self.settings.app(app).unwrap(), &form(&fields))
    }

    pub(super) fn claims_for(&self, tokens: &Value) -> Result<Value> {
        let field = format!("Bearer {}", text(&tokens["access_token"]));
        self.userinfo(Some(&field), &Form::default())
    }
}

impl World {
    /// A new user in these groups, with one device.
    pub(super) fn person(&self, name: &str, groups: &[&str]) -> Phone {
        let phone = self.enrol(&self.invite(name));
        self.put_into(phone.name.user(), groups);
        phone
    }

    pub(super) fn put_into(&self, user: UserId, groups: &[&str]) {
        let person = Person {
            groups: Some(groups.iter().map(|group| (*group).to_owned()).collect()),
            ..Person::named(&self.login().store.user(user).unwrap().name)
        };
        self.login().update(user, &person).unwrap();
    }

    /// Changes an application as a reload does.
    pub(super) fn change_app(&mut self, id: &str, change: impl FnOnce(&mut App)) {
        let before = self.settings.apps.clone();
        change(
            self.settings
                .apps
                .iter_mut()
                .find(|app| app.id == id)
                .unwrap(),
        );
        self.login().follow_apps(&before).unwrap();
        self.login().follow_help_desk(None).unwrap();
    }

    pub(super) fn sign_in_at(&self, browser: &mut Browser, phone: &Phone) -> Result<()> {
        browser.session = self.type_pin_at(browser, phone, RIGHT, SIGN_IN)?.session;
        Ok(())
    }

    /// What the page gets after its `#`.
    pub(super) fn request(
        &self,
        browser: &Browser,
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
    pub(super) fn silent_code(&self, browser: &Browser, app: &str, scope: &str) -> Option<String> {
        let form = request_form(app, &[("prompt", "none"), ("scope", scope)]);
        code_at(&self.login().authorize(&form, browser).unwrap().url())
    }

    pub(super) fn tokens(&self, browser: &Browser, app: &str, scope: &str) -> Value {
        let code = self.silent_code(browser, app, scope).unwrap();
        self.login().buy(app, &code).unwrap()
    }

    /// A screen that waits for a phone: its request, its browser, and its code.
    pub(super) fn screen(&self, app: &str) -> Result<(String, Browser, Secret)> {
        let browser = new_browser();
        let request = self.request(&browser, app, &[])?;
        // Each is in a network of its own, where no other screen has used up the codes.
        let address = format!("2001:db8:{}::1", crate::random::<2>());
        let (code, _) = self
            .login_from(&address)?
            .ask_phone(&request, &browser, "")?;
        Ok((request, browser, code))
    }

    pub(super) fn approve_a_screen(&self, phone: &Phone, app: &str) -> Result<Approved> {
        let (request, browser, code) = self.screen(app)?;
        let purpose = Purpose::Approve { code: code.clone() };
        let digits = self.type_pin(phone, RIGHT, purpose)?.accepted.code.unwrap();
        let onward = self.login().confirm(&request, &browser, &code, &digits)?;
        Ok(Approved { onward, browser })
    }

    /// A terminal that waits, in a network of its own: its device code, and the code that it shows.
    pub(super) fn terminal(&self, app: &str, scope: &str) -> Result<(String, Secret)> {
        let address = format!("2001:db8:{}::1", crate::random::<2>());
        let asked = self
            .login_from(&address)?
            .authorize_terminal(self::app(app, self), &form(&[("scope", scope)]))?;
        let [own, shown] = ["device_code", "user_code"].map(|name| text(&asked[name]).to_owned());
        Ok((own, Secret(shown)))
    }

    /// Returns its device code.
    pub(super) fn approve_a_terminal(
        &self,
        phone: &Phone,
        app: &str,
        scope: &str,
    ) -> Result<String> {
        let (device_code, code) = self.terminal(app, scope)?;
        self.type_pin(phone, RIGHT, Purpose::Approve { code })?;
        Ok(device_code)
    }

    /// A browser to which the application has sent a text, and the purpose that signs it.
    pub(super) fn to_sign(&self, phone: &Phone, app: &str) -> Result<(Browser, Purpose)> {
        let browser = new_browser();
        let details = json!([{ "type": "sign", "text": "Pay" }]);
        let pushed = request_form(
            app,
            &[
                ("nonce", "n"),
                ("authorization_details", &details.to_string()),
            ],
        );
        let pushed = self.login().push(self::app(app, self), &pushed)?;
        let request = self.request(
            &browser,
            app,
            &[("request_uri", text(&pushed["request_uri"]))],
        )?;
        let mut claims = self.login().asked(&request, &browser)?.signing.unwrap();
        claims["sub"] = json!(phone.name.user());
        let signature = signature(phone, &claims);
        Ok((browser, Purpose::Sign { request, signature }))
    }

    pub(super) fn sign(&self, phone: &Phone, app: &str) -> Result<Approved> {
        let (browser, purpose) = self.to_sign(phone, app)?;
        let finished = self.type_pin_at(&browser, phone, RIGHT, purpose)?;
        let onward = finished.accepted.onward.unwrap();
        Ok(Approved { onward, browser })
    }

    pub(super) fn password(&self, phone: &Phone, app: &str) -> Result<Secret> {
        let finished = self.type_pin(phone, RIGHT, password_for(app))?;
        Ok(finished.accepted.code.unwrap())
    }

    /// The access token that the console gets for this browser.
    pub(super) fn console_token(&self, browser: &Browser) -> Secret {
        Secret(text(&self.tokens(browser, "console", "openid")["access_token"]).to_owned())
    }

    pub(super) fn badge<'a>(&'a self, token: &'a Secret) -> Badge<'a> {
        let desk = self.settings.help_desk.as_ref().unwrap();
        Badge { desk, token }
    }

    /// Where `/logout` sends a browser that a person looks at.
    pub(super) fn log_out(&self, browser: &Browser, fields: &[(&str, &str)]) -> Result<String> {
        Ok(self.login().logout(&form(fields), browser, true)?.0.clone())
    }
}

pub(super) fn password_for(app: &str) -> Purpose {
    Purpose::GetPassword {
        application: Some(app.to_owned()),
        state: None,
    }
}
