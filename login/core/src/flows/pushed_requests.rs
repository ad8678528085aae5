//! `/par` (RFC 9126): an application stores its request here, and sends the browser with a short address.

use serde_json::{Value, json};

use super::authorize::prompt_and_max_age;
use super::text_signing::parse_authorization_detail;
use crate::access::AccessFlow;
use crate::applications::FormParams;
use crate::secrets::MacLabel;
use crate::settings::RegisteredApp;
use crate::{
    LoginContext, LoginRefusal, MINUTE, OAuthErrorCode, Result, Seconds, SecretText, quotas,
};

const PUSHED_REQUEST_LIFETIME: Seconds = 5 * MINUTE;
const URN: &str = "urn:ietf:params:oauth:request_uri:";
/// The longest text to sign in the widest script, encoded, and the rest of a request.
const MAX_FORM_LEN: usize = 48 << 10;
/// Anybody can push under a public application's id. Such a request has no text to sign.
const MAX_PUBLIC_FORM_LEN: usize = 10 << 10;
/// What `/authorize` reads. The rest of a form is not stored.
const PARAMETERS: [&str; 16] = [
    "authorization_details",
    "claims",
    "code_challenge",
    "code_challenge_method",
    "id_token_hint",
    "login_hint",
    "max_age",
    "nonce",
    "prompt",
    "redirect_uri",
    "resource",
    "response_mode",
    "response_type",
    "scope",
    "state",
    "ui_locales",
];

impl LoginContext<'_> {
    pub fn push_request(&self, app: &RegisteredApp, form: &FormParams) -> Result<Value> {
        let invalid = |why| OAuthErrorCode::InvalidRequest.because(why);
        let redirect = form
            .get("redirect_uri")
            .filter(|address| app.is_registered_uri(&app.redirect, address))
            .ok_or(OAuthErrorCode::UnknownRedirect.because("redirect_uri is not registered"))?;

        let code = SecretText::random_long();
        let content = form.encoded_for(&app.id, &PARAMETERS);

        // The hash covers the application's id, so no other application can use this `request_uri` (RFC 9126,
        // section 2.2).
        let hash = self.era_key().tag(MacLabel::Pushed, &[&app.id, &code.0]);
        let signing = parse_authorization_detail(form)?.map(|_| hash.clone());

        // Run the checks of `/authorize` now, so that the application learns of a mistake before it sends the browser
        // (RFC 9126, section 2.1).
        self.check_request(form, app, redirect, signing.clone())?;
        prompt_and_max_age(form)?;

        match signing {
            Some(_) if !AccessFlow::Sign.is_enabled_for(app) => {
                return Err(OAuthErrorCode::UnauthorizedClient
                    .because("this application does not have may_sign"));
            }
            // Without a nonce, an earlier signature of the same text would pass for a new one.
            Some(_) if form.get("nonce").is_none() => {
                return Err(invalid("a signature needs a nonce"));
            }
            _ if app.public && content.len() > MAX_PUBLIC_FORM_LEN => {
                return Err(invalid("the request of a public client exceeds 10 KiB"));
            }
            _ if content.len() > MAX_FORM_LEN => return Err(invalid("the request exceeds 48 KiB")),
            _ => {}
        }

        // Anybody can push under a public application's id. A quota for the application would let one stranger shut all
        // its users out.
        let network = self.network();
        let quota = match app.public {
            true => quotas::pushed_unauthenticated(&network),
            false => quotas::pushed_by(app),
        };
        self.store
            .add_pending(&quota, hash, content, self.now, PUSHED_REQUEST_LIFETIME)?;

        Ok(
            json!({ "request_uri": format!("{URN}{}", code.0), "expires_in": PUSHED_REQUEST_LIFETIME }),
        )
    }

    /// The pushed request that `form` names, and its hash if it has a text. That one stays until it is signed.
    pub(super) fn resolve_pushed_request(
        &self,
        app: &RegisteredApp,
        form: &FormParams,
    ) -> Result<Option<(FormParams, Option<String>)>> {
        let Some(code) = form
            .get("request_uri")
            .and_then(|address| address.strip_prefix(URN))
        else {
            return Ok(None);
        };

        let hash = self.era_key().tag(MacLabel::Pushed, &[&app.id, code]);
        let form = self.pushed_form(&hash)?;
        match parse_authorization_detail(&form)? {
            Some(_) => Ok(Some((form, Some(hash)))),
            // Taking the row keeps a `request_uri` from being replayed (RFC 9126, section 4).
            None if self.store.take_pending(&hash)? => Ok(Some((form, None))),
            None => Err(LoginRefusal::StaleRequest.into()),
        }
    }

    pub(super) fn pushed_form(&self, hash: &str) -> Result<FormParams> {
        let waiting = self.store.find_pending(hash, self.now)?;
        let waiting = waiting.ok_or(LoginRefusal::StaleRequest)?;
        Ok(FormParams::parse(waiting.content.as_bytes()))
    }
}
