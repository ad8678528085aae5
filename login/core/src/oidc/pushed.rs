//! `/par` (RFC 9126), and the signatures that only a pushed request can ask for.
//!
//! Whoever could check a signature made from token and PIN could test PINs. So the receipt has two ordinary ones: the
//! device's key signs the text, and the ID token says that the PIN was right.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::authorize::{Entry, Proven, Request};
use super::{Form, invalid};
use crate::ids::UserId;
use crate::names::hidden_in;
use crate::pin::Pending;
use crate::records::{Detail, Device, Errand, Occasion};
use crate::settings::App;
use crate::{Browser, Error, Login, MINUTE, Refusal, Result, Seconds, Secret, budgets};

const LIFE: Seconds = 5 * MINUTE;
const URN: &str = "urn:ietf:params:oauth:request_uri:";
const LONGEST_TEXT: usize = 2_000;
/// The longest text in the widest script, encoded, and the rest of a request.
const LONGEST_FORM: usize = 48 << 10;

/// The claims of a device's signature.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Signed {
    iss: String,
    aud: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    sub: Option<UserId>,
    /// Without it, the verifier could use one signature for the same text again.
    nonce: String,
    authorization_details: [Detail; 1],
}

impl Login<'_> {
    pub fn push(&self, app: &App, form: &Form) -> Result<Value> {
        let redirect = form
            .get("redirect_uri")
            .filter(|address| app.has_among(&app.redirect, address));
        let redirect = redirect.ok_or(invalid("redirect_uri is not registered"))?;
        let (code, content) = (Secret::long(), form.encoded_for(&app.id));
        let hash = self.fleeting().tag(&["pushed", &app.id, &code.0]);
        let signing = detail_in(form)?.map(|_| hash.clone());
        self.check_request(form, app, redirect, signing.clone())?;
        match signing {
            Some(_) if !app.may_sign => {
                return Err(Error::OAuth(
                    "unauthorized_client",
                    "this application does not have may_sign",
                ));
            }
            Some(_) if form.get("nonce").is_none() => {
                return Err(invalid("a signature needs a nonce"));
            }
            _ if content.len() > LONGEST_FORM => return Err(invalid("the request exceeds 48 KiB")),
            _ => {}
        }
        let errand = Errand {
            hash,
            owner: format!("app:{}", app.id),
            content,
            expires: self.now + LIFE,
        };
        self.store.add_errand(&errand, budgets::PUSHED, self.now)?;
        Ok(json!({ "request_uri": format!("{URN}{}", code.0), "expires_in": LIFE }))
    }

    /// The pushed request that `form` names, and its errand if it has a text. That one stays until it is signed.
    pub(super) fn pushed(&self, app: &App, form: &Form) -> Result<Option<(Form, Option<String>)>> {
        let Some(code) = form
            .get("request_uri")
            .and_then(|address| address.strip_prefix(URN))
        else {
            return Ok(None);
        };
        let hash = self.fleeting().tag(&["pushed", &app.id, code]);
        let form = self.pushed_form(&hash)?;
        match detail_in(&form)? {
            Some(_) => Ok(Some((form, Some(hash)))),
            None if self.store.take_errand(&hash)? => Ok(Some((form, None))),
            None => Err(Refusal::StaleRequest.into()),
        }
    }

    pub(super) fn to_sign(&self, request: &Request) -> Result<Signed> {
        let form = self.pushed_form(request.signing.as_ref().ok_or(Refusal::Malformed)?)?;
        let may_sign = self
            .settings
            .app(&request.terms.client)
            .is_some_and(|app| app.may_sign);
        Ok(Signed {
            iss: self.settings.issuer.to_string(),
            aud: request.terms.client.clone(),
            sub: None,
            nonce: request.terms.nonce.clone().unwrap_or_default(),
            authorization_details: [detail_in(&form)?
                .filter(|_| may_sign)
                .ok_or(Refusal::StaleRequest)?],
        })
    }

    /// That this device's key has signed exactly what the application asked for.
    pub(crate) fn check_signature(
        &self,
        request: &str,
        browser: &Browser,
        signature: &str,
        login: &Pending,
    ) -> Result<()> {
        let (_, request) = self.held_request(request, browser)?;
        request.expect_user(login.user)?;
        let wanted = Signed {
            sub: Some(login.user),
            ..self.to_sign(&request)?
        };
        match claims_of(signature, &login.public_key) == Some(wanted) {
            true => Ok(()),
            false => Err(Refusal::BadSignature.into()),
        }
    }

    /// Uses the request up, and returns the value for [`Self::onward`].
    pub(crate) fn accept_signature(
        &self,
        packed: &str,
        browser: &Browser,
        signature: &str,
        device: &Device,
    ) -> Result<String> {
        let (app, request) = self.held_request(packed, browser)?;
        let [detail] = self.to_sign(&request)?.authorization_details;
        if !self
            .store
            .take_errand(&request.signing.unwrap_or_default())?
        {
            return Err(Refusal::StaleRequest.into());
        }
        self.note_routine("signed", device.user, Some(device.identity), Some(&app.id))?;
        let proven = Proven {
            user: device.user,
            device: device.identity,
            began: self.now,
        };
        Ok(self.pack_onward(
            packed,
            &Entry::Once(proven, Occasion::Signed(detail, signature.to_owned())),
        ))
    }

    /// Uses the request up too.
    pub fn refuse_to_sign(&self, packed: &str, browser: &Browser) -> Result<String> {
        let (_, request) = self.held_request(packed, browser)?;
        self.store
            .take_errand(&request.signing.ok_or(Refusal::Malformed)?)?;
        Ok(self.pack_onward(packed, &Entry::Refused))
    }

    fn pushed_form(&self, hash: &str) -> Result<Form> {
        let errand = self
            .store
            .errand(hash, self.now)?
            .ok_or(Refusal::StaleRequest)?;
        Ok(Form::parse(errand.content.as_bytes()))
    }
}

fn detail_in(form: &Form) -> Result<Option<Detail>> {
    let Some(details) = form.get("authorization_details") else {
        return Ok(None);
    };
    let bad = |why| Error::OAuth("invalid_authorization_details", why);
    let [detail]: [Detail; 1] = serde_json::from_str(details).map_err(|_| {
        bad("expected an array of one object with the type sign, a text, and optionally sha256")
    })?;
    let Detail::Sign { text, sha256 } = &detail;
    let blanks = Vec::from_iter(text.lines().map(|line| line.trim().is_empty()));
    let mistakes = [
        (
            blanks.windows(2).any(|two| two == [true; 2]),
            "the text cannot have two empty lines in a row, which could hide a part",
        ),
        (
            text.trim().is_empty() || text.chars().count() > LONGEST_TEXT,
            "the text must have 1 to 2,000 characters",
        ),
        (
            text.lines()
                .any(|line| hidden_in(line).is_some() || line.contains(is_never_drawn)),
            "the text can have line breaks, but no tab, no invisible character and no mark of direction",
        ),
        (
            sha256
                .as_ref()
                .is_some_and(|hash| hash.parse::<base::Hash>().is_err()),
            "sha256 must be 64 hexadecimal digits",
        ),
    ];
    match mistakes.into_iter().find(|(is_made, _)| *is_made) {
        Some((_, why)) => Err(bad(why)),
        None => Ok(Some(detail)),
    }
}

/// What names may have, but a text to sign may not: Arabic's mark of direction, fillers, and tags.
fn is_never_drawn(c: char) -> bool {
    matches!(
        c,
        '\u{34f}'
            | '\u{61c}'
            | '\u{115f}'
            | '\u{1160}'
            | '\u{17b4}'
            | '\u{17b5}'
            | '\u{180e}'
            | '\u{2800}'
            | '\u{3164}'
            | '\u{ffa0}'
            | '\u{e0000}'..='\u{e007f}'
    )
}

/// The claims of a compact JWS that this P-256 point has signed, and that names it in its header.
fn claims_of(jws: &str, key: &[u8]) -> Option<Signed> {
    let (signed, signature) = jws.rsplit_once('.')?;
    let (header, claims) = signed.split_once('.')?;
    let [x, y] = [key.get(1..33)?, key.get(33..)?].map(|part| BASE64.encode(part));
    // Byte for byte, so that no reader of the receipt can find another key in it.
    let wanted = format!(
        r#"{{"alg":"ES256","typ":"dta-sign+jwt","jwk":{{"crv":"P-256","kty":"EC","x":"{x}","y":"{y}"}}}}"#
    );
    let checked = UnparsedPublicKey::new(&ECDSA_P256_SHA256_FIXED, key)
        .verify(signed.as_bytes(), &BASE64.decode(signature).ok()?);
    checked.ok().filter(|()| header == BASE64.encode(wanted))?;
    serde_json::from_slice(&BASE64.decode(claims).ok()?).ok()
}
