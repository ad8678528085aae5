//! Signatures, which only a pushed request can ask for.
//!
//! Whoever could check a signature made from token and PIN could test PINs. So the receipt has two ordinary ones: the
//! device's key signs the text, and the ID token says that the PIN was right.

use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED, UnparsedPublicKey};
use base64::prelude::{BASE64_URL_SAFE_NO_PAD as BASE64, Engine};
use serde::{Deserialize, Serialize};

use super::authorize::{AuthorizationRequest, SignInEvidence};
use super::pin::LoginInProgress;
use crate::access::{AccessFlow, RecognisedDevice};
use crate::applications::FormParams;
use crate::events::LoginEventKind;
use crate::ids::{SessionId, UserId};
use crate::name_normalisation::{first_invisible, is_blank};
use crate::records::{AuthorizationDetail, SessionlessApproval};
use crate::{BrowserCookies, LoginContext, LoginRefusal, OAuthErrorCode, Result};

const MAX_TEXT_LEN: usize = 2_000;
/// A longer run of blanks wraps into lines that look empty.
const MAX_BLANKS: usize = 64;

/// The claims of a device's signature.
#[derive(PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct DeviceSignatureClaims {
    iss: String,
    aud: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    sub: Option<UserId>,
    /// Without the nonce, the verifier could use one signature for the same text again.
    nonce: String,
    authorization_details: [AuthorizationDetail; 1],
}

impl LoginContext<'_> {
    pub(super) fn claims_to_sign(
        &self,
        request: &AuthorizationRequest,
    ) -> Result<DeviceSignatureClaims> {
        let form = self.pushed_form(request.signing.as_ref().ok_or(LoginRefusal::Malformed)?)?;

        // The application may have lost `may_sign` since it pushed the request.
        let mut signers = self.apps_with(AccessFlow::Sign);
        let may_sign = signers.any(|app| app.id == request.authorization.client);

        Ok(DeviceSignatureClaims {
            iss: self.settings.issuer.to_string(),
            aud: request.authorization.client.clone(),
            sub: None,
            nonce: request.authorization.nonce.clone().unwrap_or_default(),
            authorization_details: [parse_authorization_detail(&form)?
                .filter(|_| may_sign)
                .ok_or(LoginRefusal::StaleRequest)?],
        })
    }

    /// Checks that this device's key has signed exactly what the application asked for.
    pub(super) fn check_signature(
        &self,
        request: &str,
        browser: &BrowserCookies,
        signature: &str,
        login: &LoginInProgress,
    ) -> Result<()> {
        let (_, request) = self.unpack_request(request, browser)?;
        request.ensure_user(login.user)?;

        let wanted = DeviceSignatureClaims {
            sub: Some(login.user),
            ..self.claims_to_sign(&request)?
        };
        match verify_device_jws(signature, &login.public_key) == Some(wanted) {
            true => Ok(()),
            false => Err(LoginRefusal::BadSignature.into()),
        }
    }

    /// Uses the request up, and returns the value for [`Self::continue_to_app`] and the signature's session.
    pub(super) fn accept_signature(
        &self,
        packed: &str,
        browser: &BrowserCookies,
        signature: &str,
        who: RecognisedDevice<'_, '_>,
    ) -> Result<(String, SessionId)> {
        let (app, request) = self.unpack_request(packed, browser)?;
        let [detail] = self.claims_to_sign(&request)?.authorization_details;
        let admitted = who.enter(app, AccessFlow::Sign)?;

        // Of two signatures that race for one request, only the one that takes the row counts.
        if !self
            .store
            .take_pending(&request.signing.unwrap_or_default())?
        {
            return Err(LoginRefusal::StaleRequest.into());
        }

        admitted.record_event(LoginEventKind::Signed)?;
        let via = SessionlessApproval::Signed(detail, signature.to_owned());
        let record = self.record_approval(&admitted)?;
        let onward = self.pack_onward(packed, &SignInEvidence::Once(record, via));
        Ok((onward, record.sid))
    }

    /// Uses the request up without a signature, and returns the value for [`Self::continue_to_app`].
    pub fn refuse_to_sign(&self, packed: &str, browser: &BrowserCookies) -> Result<String> {
        let (_, request) = self.unpack_request(packed, browser)?;
        self.store
            .take_pending(&request.signing.ok_or(LoginRefusal::Malformed)?)?;
        Ok(self.pack_onward(packed, &SignInEvidence::Refused))
    }
}

pub(super) fn parse_authorization_detail(form: &FormParams) -> Result<Option<AuthorizationDetail>> {
    let Some(details) = form.get("authorization_details") else {
        return Ok(None);
    };

    let bad = |why| OAuthErrorCode::InvalidAuthorizationDetails.because(why);
    let [detail]: [AuthorizationDetail; 1] = serde_json::from_str(details).map_err(|_| {
        bad("expected an array of one object with the type sign, a text, and optionally sha256")
    })?;
    let AuthorizationDetail::Sign { text, sha256 } = &detail;

    let blanks = Vec::from_iter(text.lines().map(is_blank));
    let mistakes = [
        (
            blanks.windows(2).any(|two| two == [true; 2]),
            "the text cannot have two empty lines in a row, which could hide part of it",
        ),
        (
            (text.split(|c: char| !c.is_whitespace())).any(|run| run.chars().count() > MAX_BLANKS),
            "the text cannot have more than 64 spaces in a row, which could hide part of it",
        ),
        (
            text.trim().is_empty() || text.chars().count() > MAX_TEXT_LEN,
            "the text must have 1 to 2,000 characters",
        ),
        (
            text.lines().any(|line| first_invisible(line).is_some()),
            "the text can have line breaks, but no tab, no invisible character and no bidirectional control character",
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
fn verify_device_jws(jws: &str, key: &[u8]) -> Option<DeviceSignatureClaims> {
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
