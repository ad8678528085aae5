//! Sends calls, signed or with a ticket, and verifies the replies.
//!
//! A reply must be signed for this request, by a response key that a pinned node key certifies. Its checkpoint must not
//! show that the audit log has shrunk or changed.

use std::sync::Arc;

use base::time::unix_seconds;
use futures_util::future::BoxFuture;
use http::Method;
use mpin::ProofVersion;
use wire::api::{
    AUTHORITY_PATH, AuthorityInfo, JSON_MEDIA_TYPE, PREFER_PROOF_V2, RecipientHex,
    TIME_PERMITS_PATH,
};
use wire::keys::{SigningKey, VerifyingKey};
use wire::problem::{MEDIA_TYPE, Problem};
use wire::sealed::{RecipientKey, ReplyContext, SealedReply};
use wire::signature::{
    Credential, DTA_AUTHORITY, RequestBinding, RequestToSign, ResponseError, ResponseParts, Stamp,
    VerifiedResponse, sign_request, verify_response,
};
use wire::ticket::TicketDigest;
use zeroize::Zeroizing;

use super::Dta;
use crate::connection::{Message, Reply};
use crate::error::DtaError;
use crate::notes::Note;
use crate::retry::Repeat;
use crate::seen::Before;

/// The credential for a request.
#[derive(Clone)]
pub(crate) enum By {
    /// The customer's signing key.
    Key(Arc<SigningKey>),
    /// A ticket, and the device key that it is bound to.
    Ticket(Arc<str>, Arc<RecipientKey>),
}

impl By {
    /// The key that a reply is sealed to: a fresh one for each request or, with a ticket, the device's.
    pub(super) fn recipient(&self) -> Result<Arc<RecipientKey>, DtaError> {
        if let Self::Ticket(_, device) = self {
            return Ok(Arc::clone(device));
        }
        let mut random = Zeroizing::new([0; 32]);
        getrandom::fill(random.as_mut()).map_err(|_| DtaError::Random)?;
        Ok(Arc::new(RecipientKey::derive(&random)))
    }
}

/// The header fields that authorise a request, and the values that its reply must be bound to.
pub(super) struct AllowedRequest {
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) claim: Claim,
    pub(super) context: ReplyContext,
    /// The last known state of the audit log when the request was made.
    pub(super) before: Before,
    /// The record to write before the request is sent. A request with a ticket has none, because the ticket's issuer
    /// records it.
    note: Option<Note>,
}

pub(super) enum Claim {
    Signature(String),
    Ticket(TicketDigest),
}

impl Claim {
    fn credential(&self) -> Credential<'_> {
        match self {
            Self::Signature(field) => Credential::Signature(field),
            Self::Ticket(digest) => Credential::Ticket(*digest),
        }
    }
}

/// A successful, verified reply, and the context for opening it if it is sealed.
pub(super) struct Answer {
    pub(super) body: Zeroizing<Vec<u8>>,
    pub(super) context: ReplyContext,
}

/// A call to be signed.
#[derive(Clone)]
pub(super) struct Ask {
    pub(super) method: Method,
    pub(super) path: &'static str,
    /// Without the leading `?`.
    pub(super) query: Option<String>,
    pub(super) body: Vec<u8>,
    pub(super) repeat: Repeat,
    /// The version to ask for, if the body asks for a proof.
    pub(super) proof: ProofVersion,
}

impl Ask {
    pub(super) fn get(path: &'static str) -> Self {
        Self {
            method: Method::GET,
            path,
            query: None,
            body: Vec::new(),
            repeat: Repeat::Freely,
            proof: ProofVersion::V1,
        }
    }

    pub(super) fn post(path: &'static str, body: Vec<u8>) -> Self {
        Self {
            method: Method::POST,
            body,
            ..Self::get(path)
        }
    }

    pub(super) fn proven(path: &'static str, body: Vec<u8>, proof: ProofVersion) -> Self {
        Self {
            proof,
            ..Self::post(path, body)
        }
    }
}

impl Dta {
    /// Makes a call and decrypts its sealed reply. Sealing hides the share from the proxy that terminates TLS.
    pub(super) async fn post(
        &self,
        by: &By,
        path: &'static str,
        body: impl FnOnce(RecipientHex) -> Vec<u8>,
    ) -> Result<Zeroizing<Vec<u8>>, DtaError> {
        let recipient = by.recipient()?;
        let body = body(recipient.public());
        let answer = self
            .call(by, Ask::proven(path, body, ProofVersion::V2))
            .await?;
        Ok(SealedReply::parse(&answer.body)?.open(&recipient, &answer.context)?)
    }

    /// Makes a call, with time limits and retries. Returns the successful, verified reply.
    ///
    /// An `async fn` is compiled, with all that it awaits, in each crate that awaits it. A boxed future is compiled only
    /// here. So the few functions through which all calls pass return one.
    pub(super) fn call<'a>(
        &'a self,
        by: &'a By,
        ask: Ask,
    ) -> BoxFuture<'a, Result<Answer, DtaError>> {
        Box::pin(async move {
            let attempt = || self.exchange(by, ask.clone());
            self.retry.run(ask.repeat, self.timeout, attempt).await
        })
    }

    async fn exchange(&self, by: &By, ask: Ask) -> Result<Answer, DtaError> {
        let response_key = self.response_key().await?;
        let mut allowed = self.allow(by, &ask)?;

        if let Some(note) = allowed.note.take() {
            let notes = Arc::clone(&self.notes);
            // If the disk hangs, the record is written after the request is sent.
            let noted = tokio::task::spawn_blocking(move || notes.take(note));
            let _ = tokio::time::timeout(self.patience(), noted).await;
        }

        let Ask {
            method,
            path,
            query,
            body,
            ..
        } = ask;
        let message = Message {
            method: method.clone(),
            path,
            query,
            headers: std::mem::take(&mut allowed.headers),
            body,
        };

        let reply = self.connection.send(message).await?;
        Ok(Answer {
            body: self
                .believe(reply, (&method, path), &allowed, &response_key)
                .await?,
            context: allowed.context,
        })
    }

    /// Adds the signature or ticket to a request. Send it immediately.
    pub(super) fn allow(&self, by: &By, ask: &Ask) -> Result<AllowedRequest, DtaError> {
        let before = self.log.before()?;
        let mut allowed = match by {
            By::Key(signer) => self.sign(signer, ask, before)?,
            By::Ticket(ticket, _) => self.present(ticket, &ask.body, before),
        };

        if ask.proof == ProofVersion::V2 {
            let (name, preference) = PREFER_PROOF_V2;
            allowed.headers.push((name, preference.to_owned()));
        }
        Ok(allowed)
    }

    /// Returns the body of a successful reply, after checking that the D-TA signed it for this request.
    pub(super) async fn believe(
        &self,
        reply: Reply,
        (method, path): (&Method, &'static str),
        request: &AllowedRequest,
        response_key: &VerifyingKey,
    ) -> Result<Zeroizing<Vec<u8>>, DtaError> {
        let binding = RequestBinding {
            method: method.as_str(),
            path,
            credential: request.claim.credential(),
        };

        let verified = match verify(&reply, &binding, response_key) {
            // The D-TA was unlocked again since we fetched its response key. Verify once more with the current key.
            Err(ResponseError::OtherKey { .. }) => {
                let fresh = self.fetch_response_key().await?;
                verify(&reply, &binding, &fresh)
            }
            result => result,
        };
        let verified = verified.map_err(|error| unverified(&reply, error))?;

        let is_due = self
            .compare_log(request.before, verified.checkpoint)
            .await?;
        if is_due {
            self.prove_beside();
        }

        accept(reply, verified.content_type)
    }

    /// Compares a reply's checkpoint with the one known before the request, and saves it. Returns whether a round of
    /// proofs is due.
    async fn compare_log(&self, before: Before, note: String) -> Result<bool, DtaError> {
        Ok(self
            .log
            .blocking(move |log| log.compare(before, &note))
            .await?)
    }

    fn sign(
        &self,
        signer: &SigningKey,
        ask: &Ask,
        before: Before,
    ) -> Result<AllowedRequest, DtaError> {
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|_| DtaError::Random)?;
        let to_sign = RequestToSign {
            method: ask.method.as_str(),
            path: ask.path,
            query: ask.query.as_deref(),
            body: &ask.body,
            public_authority: &self.pins.endpoint.public_authority,
            authority_id_hex: &self.pins.authority.to_string(),
        };
        let stamp = Stamp::new(unix_seconds(), random);
        let signed = sign_request(&to_sign, &stamp, signer).map_err(DtaError::Sign)?;

        // Permits are too many, so the log shows them only as counts.
        let is_noted = ask.method == Method::POST && ask.path != TIME_PERMITS_PATH;
        let note = is_noted.then(|| Note {
            authority: self.pins.authority,
            keyid: signer.verifying_key().keyid(),
            nonce: stamp.nonce.to_string(),
            expires: stamp.expires,
            path: ask.path.to_owned(),
        });

        let signature = signed
            .fields
            .iter()
            .find_map(|(name, value)| (*name == "signature").then(|| value.clone()))
            .expect("a signed request has a signature");
        Ok(AllowedRequest {
            headers: signed.fields,
            claim: Claim::Signature(signature),
            context: ReplyContext::of_signed(self.pins.authority, &signed.signature_base),
            before,
            note,
        })
    }

    fn present(&self, ticket: &str, body: &[u8], before: Before) -> AllowedRequest {
        let digest = TicketDigest::of(ticket, body);
        AllowedRequest {
            headers: vec![
                (
                    "authorization",
                    format!("{} {ticket}", wire::ticket::SCHEME),
                ),
                ("content-type", JSON_MEDIA_TYPE.to_owned()),
            ],
            claim: Claim::Ticket(digest),
            context: ReplyContext::of_ticket(self.pins.authority, &digest),
            before,
            note: None,
        }
    }

    /// Returns the cached response key, or fetches it from the D-TA.
    pub(super) async fn response_key(&self) -> Result<VerifyingKey, DtaError> {
        let known = self.response_key.lock().await.clone();
        match known {
            Some(known) => Ok(known),
            None => self.fetch_response_key().await,
        }
    }

    /// Fetches the response key. A pinned node key must certify it, it must not be older than one seen before, and it
    /// must have signed this reply.
    pub(super) async fn fetch_response_key(&self) -> Result<VerifyingKey, DtaError> {
        let before = self.log.before()?;
        let newest = self.seen_key.newest()?;
        let (reply, claim) = self.ask_for_response_key(before).await?;
        if reply.status != 200 {
            return Err(unverified(&reply, ResponseError::Unsigned));
        }

        let info = AuthorityInfo::parse(&reply.body)?;
        let certificate = info.response_key.ok_or(DtaError::NoResponseKey)?;
        let key = self.seen_key.certified(&certificate)?;

        let binding = RequestBinding {
            method: "GET",
            path: AUTHORITY_PATH,
            credential: claim.as_ref().map_or(Credential::None, Claim::credential),
        };
        let verified = verify(&reply, &binding, &key).map_err(|error| unverified(&reply, error))?;

        self.log.expect_news(newest.is_before(&certificate));
        let seen = self.seen_key.clone();
        let compared =
            tokio::task::spawn_blocking(move || seen.compare(newest, &certificate)).await;
        compared.expect("comparing keys does not panic, and is not cancelled")?;

        self.compare_log(before, verified.checkpoint).await?;
        self.prove_first().await?;

        *self.response_key.lock().await = Some(key.clone());
        Ok(key)
    }

    /// Returns the unverified reply, and the credential that it must be bound to.
    ///
    /// The request is signed, because a D-TA that does not issue answers probes with 503, but still lets customers revoke.
    async fn ask_for_response_key(
        &self,
        before: Before,
    ) -> Result<(Reply, Option<Claim>), DtaError> {
        let send = |headers| {
            self.connection.send(Message {
                method: Method::GET,
                path: AUTHORITY_PATH,
                query: None,
                headers,
                body: Vec::new(),
            })
        };
        let unsigned = vec![(DTA_AUTHORITY, self.pins.authority.to_string())];
        let Some(signer) = &self.signer else {
            return Ok((send(unsigned).await?, None));
        };

        let signed = self.sign(signer, &Ask::get(AUTHORITY_PATH), before)?;
        let reply = send(signed.headers).await?;

        // A refusal must not end the call: a copy of any of the customer's keys can use up this request's allowance.
        if Problem::from_json(&reply.body).is_ok_and(|problem| problem.status() < 500) {
            let second = send(unsigned).await?;
            if second.status == 200 {
                return Ok((second, None));
            }
        }
        Ok((reply, Some(signed.claim)))
    }
}

fn verify(
    reply: &Reply,
    binding: &RequestBinding<'_>,
    key: &VerifyingKey,
) -> Result<VerifiedResponse, ResponseError> {
    let headers = reply.headers.iter();
    let parts = ResponseParts {
        status: reply.status,
        headers: headers
            .map(|(name, value)| (name.as_str(), value.as_bytes()))
            .collect(),
    };
    verify_response(&parts, &reply.body, binding, key, unix_seconds())
}

/// Returns the body of a verified reply if the reply is a success.
fn accept(reply: Reply, content_type: String) -> Result<Zeroizing<Vec<u8>>, DtaError> {
    match (reply.status, content_type.as_str()) {
        (200, JSON_MEDIA_TYPE) => Ok(reply.body),
        (status, MEDIA_TYPE) => match Problem::from_json(&reply.body) {
            Ok(problem) if problem.status() == status => Err(DtaError::Refused(problem)),
            _ => Err(DtaError::Status {
                status,
                content_type,
            }),
        },
        (status, _) => Err(DtaError::Status {
            status,
            content_type,
        }),
    }
}

/// An unauthenticated reply. Its content is shown, but not acted on.
pub(super) fn unverified(reply: &Reply, source: ResponseError) -> DtaError {
    DtaError::Unverified {
        source,
        status: reply.status,
        claim: Problem::from_json(&reply.body).ok(),
    }
}
