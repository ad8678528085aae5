//! Signatures, which only a pushed request can ask for.
//!
//! Whoever could check a signature made from token and PIN could test PINs. So the receipt has two ordinary ones: the
//! device's key signs the text, and the ID token says that the PIN was right.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde::{Deserialize, Serialize};

use super::code::{Entry, Request};
use super::pin::Pending;
use crate::access::{Flow, Recognised};
use crate::applications::Form;
use crate::events::What;
use crate::ids::UserId;
use crate::names::{hidden_in, is_blank};
use crate::records::{Detail, Via};
use crate::{Browser, Login, OAuth, Refusal, Result};

const LONGEST_TEXT: usize = 2_000;
/// A longer run of blanks wraps into lines that look empty.
const MOST_BLANKS: usize = 64;

/// The claims of a device's signature.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Signed {
    iss: String,
    aud: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    sub: Option<UserId>,
    /// Without the nonce, the verifier could use one signature for the same text again.
    nonce: String,
    authorization_details: [Detail; 1],
}

impl Login<'_> {
    pub(super) fn to_sign(&self, request: &Request) -> Result<Signed> {
        let form = self.pushed_form(request.signing.as_ref().ok_or(Refusal::Malformed)?)?;
        let mut signers = self.apps_with(Flow::Sign);
        let may_sign = signers.any(|app| app.id == request.authorization.client);

        Ok(Signed {
            iss: self.settings.issuer.to_string(),
            aud: request.authorization.client.clone(),
            sub: None,
            nonce: request.authorization.nonce.clone().unwrap_or_default(),
            authorization_details: [detail_in(&form)?
                .filter(|_| may_sign)
                .ok_or(Refusal::StaleRequest)?],
        })
    }

    /// Checks that this device's key has signed exactly what the application asked for.
    pub(super) fn check_signature(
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
    pub(super) fn accept_signature(
        &self,
        packed: &str,
        browser: &Browser,
        signature: &str,
        who: Recognised<'_, '_>,
    ) -> Result<String> {
        let (app, request) = self.held_request(packed, browser)?;
        let [detail] = self.to_sign(&request)?.authorization_details;
        let admitted = who.enter(app, Flow::Sign)?;

        if !self
            .store
            .take_waiting(&request.signing.unwrap_or_default())?
        {
            return Err(Refusal::StaleRequest.into());
        }

        admitted.note(What::Signed)?;
        let via = Via::Signed(detail, signature.to_owned());
        Ok(self.pack_onward(packed, &Entry::Once(self.proven(&admitted)?, via)))
    }

    /// Uses the request up without a signature, and returns the value for [`Self::onward`].
    pub fn refuse_to_sign(&self, packed: &str, browser: &Browser) -> Result<String> {
        let (_, request) = self.held_request(packed, browser)?;
        self.store
            .take_waiting(&request.signing.ok_or(Refusal::Malformed)?)?;
        Ok(self.pack_onward(packed, &Entry::Refused))
    }
}

pub(super) fn detail_in(form: &Form) -> Result<Option<Detail>> {
    let Some(details) = form.get("authorization_details") else {
        return Ok(None);
    };

    let bad = |why| OAuth::InvalidAuthorizationDetails.because(why);
    let [detail]: [Detail; 1] = serde_json::from_str(details).map_err(|_| {
        bad("expected an array of one object with the type sign, a text, and optionally sha256")
    })?;
    let Detail::Sign { text, sha256 } = &detail;

    let blanks = Vec::from_iter(text.lines().map(is_blank));
    let mistakes = [
        (
            blanks.windows(2).any(|two| two == [true; 2]),
            "the text cannot have two empty lines in a row, which could hide a part",
        ),
        (
            (text.split(|c: char| !c.is_whitespace())).any(|run| run.chars().count() > MOST_BLANKS),
            "the text cannot have more than 64 blanks in a row, which could hide a part",
        ),
        (
            text.trim().is_empty() || text.chars().count() > LONGEST_TEXT,
            "the text must have 1 to 2,000 characters",
        ),
        (
            text.lines().any(|line| hidden_in(line).is_some()),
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
