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
    DTA_AUTHORITY, RequestBinding, RequestCredential, RequestToSign, ResponseError, ResponseParts,
    SignatureStamp, VerifiedResponse, sign_request, verify_response,
};
use wire::ticket::TicketDigest;
use zeroize::Zeroizing;

use super::DtaClient;
use crate::connection::{BufferedReply, OutgoingRequest};
use crate::error::DtaError;
use crate::request_records::RequestRecord;
use crate::retry::RetryMode;
use crate::rollback_detection::LogBaseline;

/// The credential for a request.
#[derive(Clone)]
pub(crate) enum CallAuth {
    /// The customer's signing key.
    Key(Arc<SigningKey>),
    /// A ticket, and the device key that it is bound to.
    Ticket(Arc<str>, Arc<RecipientKey>),
}

impl CallAuth {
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
pub(super) struct PreparedRequest {
    pub(super) headers: Vec<(&'static str, String)>,
    pub(super) credential: SentCredential,
    pub(super) context: ReplyContext,
    /// The last known state of the audit log when the request was made.
    pub(super) baseline: LogBaseline,
    /// The record to write before the request is sent. A request with a ticket has none, because the ticket's issuer
    /// records it.
    record: Option<RequestRecord>,
}

pub(super) enum SentCredential {
    Signature(String),
    Ticket(TicketDigest),
}

impl SentCredential {
    fn as_wire(&self) -> RequestCredential<'_> {
        match self {
            Self::Signature(field) => RequestCredential::Signature(field),
            Self::Ticket(digest) => RequestCredential::Ticket(*digest),
        }
    }
}

/// A successful, verified reply, and the context for opening it if it is sealed.
pub(super) struct VerifiedReply {
    pub(super) body: Zeroizing<Vec<u8>>,
    pub(super) context: ReplyContext,
}

/// A call to be signed.
#[derive(Clone)]
pub(super) struct DtaCall {
    pub(super) method: Method,
    pub(super) path: &'static str,
    /// Without the leading `?`.
    pub(super) query: Option<String>,
    pub(super) body: Vec<u8>,
    pub(super) repeat: RetryMode,
    /// The version to ask for, if the body asks for a proof.
    pub(super) proof: ProofVersion,
}

impl DtaCall {
    pub(super) fn get(path: &'static str) -> Self {
        Self {
            method: Method::GET,
            path,
            query: None,
            body: Vec::new(),
            repeat: RetryMode::Idempotent,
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

    pub(super) fn post_with_proof(path: &'static str, body: Vec<u8>, proof: ProofVersion) -> Self {
        Self {
            proof,
            ..Self::post(path, body)
        }
    }
}

impl DtaClient {
    /// Makes a call and decrypts its sealed reply. Sealing hides the share from the proxy that terminates TLS.
    pub(super) async fn post(
        &self,
        auth: &CallAuth,
        path: &'static str,
        body: impl FnOnce(RecipientHex) -> Vec<u8>,
    ) -> Result<Zeroizing<Vec<u8>>, DtaError> {
        let recipient = auth.recipient()?;
        let body = body(recipient.public());
        let answer = self
            .call(auth, DtaCall::post_with_proof(path, body, ProofVersion::V2))
            .await?;
        Ok(SealedReply::parse(&answer.body)?.open(&recipient, &answer.context)?)
    }

    /// Makes a call, with time limits and retries. Returns the successful, verified reply.
    ///
    /// An `async fn` is compiled, with all that it awaits, in each crate that awaits it. A boxed future is compiled only
    /// here. So the few functions through which all calls pass return one.
    pub(super) fn call<'a>(
        &'a self,
        auth: &'a CallAuth,
        api_call: DtaCall,
    ) -> BoxFuture<'a, Result<VerifiedReply, DtaError>> {
        Box::pin(async move {
            let attempt = || self.exchange(auth, api_call.clone());
            self.retry.run(api_call.repeat, self.timeout, attempt).await
        })
    }

    async fn exchange(
        &self,
        auth: &CallAuth,
        api_call: DtaCall,
    ) -> Result<VerifiedReply, DtaError> {
        let response_key = self.response_key().await?;
        let mut prepared = self.prepare(auth, &api_call)?;

        if let Some(note) = prepared.record.take() {
            let recorder = Arc::clone(&self.recorder);
            // If the disk hangs, the record is written after the request is sent.
            let noted = tokio::task::spawn_blocking(move || recorder.record(note));
            let _ = tokio::time::timeout(self.best_effort_timeout(), noted).await;
        }

        let DtaCall {
            method,
            path,
            query,
            body,
            ..
        } = api_call;
        let message = OutgoingRequest {
            method: method.clone(),
            path,
            query,
            headers: std::mem::take(&mut prepared.headers),
            body,
        };

        let reply = self.connection.send(message).await?;
        Ok(VerifiedReply {
            body: self
                .verify_reply(reply, (&method, path), &prepared, &response_key)
                .await?,
            context: prepared.context,
        })
    }

    /// Adds the signature or ticket to a request. Send it immediately.
    pub(super) fn prepare(
        &self,
        auth: &CallAuth,
        api_call: &DtaCall,
    ) -> Result<PreparedRequest, DtaError> {
        let before = self.log.baseline()?;
        let mut prepared = match auth {
            CallAuth::Key(signer) => self.sign(signer, api_call, before)?,
            CallAuth::Ticket(ticket, _) => self.present_ticket(ticket, &api_call.body, before),
        };

        if api_call.proof == ProofVersion::V2 {
            let (name, preference) = PREFER_PROOF_V2;
            prepared.headers.push((name, preference.to_owned()));
        }
        Ok(prepared)
    }

    /// Returns the body of a successful reply, after checking that the D-TA signed it for this request.
    pub(super) async fn verify_reply(
        &self,
        reply: BufferedReply,
        (method, path): (&Method, &'static str),
        request: &PreparedRequest,
        response_key: &VerifyingKey,
    ) -> Result<Zeroizing<Vec<u8>>, DtaError> {
        let binding = RequestBinding {
            method: method.as_str(),
            path,
            credential: request.credential.as_wire(),
        };

        let verified = match verify(&reply, &binding, response_key) {
            // The D-TA was unlocked again since we fetched its response key. Verify once more with the current key.
            Err(ResponseError::OtherKey { .. }) => {
                let fresh = self.fetch_response_key().await?;
                verify(&reply, &binding, &fresh)
            }
            result => result,
        };
        let verified = verified.map_err(|error| unverified_error(&reply, error))?;

        let is_due = self
            .compare_log(request.baseline, verified.checkpoint)
            .await?;
        if is_due {
            self.prove_in_background();
        }

        accept(reply, verified.content_type)
    }

    /// Compares a reply's checkpoint with the one known before the request, and saves it. Returns whether a round of
    /// proofs is due.
    async fn compare_log(&self, before: LogBaseline, note: String) -> Result<bool, DtaError> {
        Ok(self
            .log
            .blocking(move |log| log.compare(before, &note))
            .await?)
    }

    fn sign(
        &self,
        signer: &SigningKey,
        api_call: &DtaCall,
        before: LogBaseline,
    ) -> Result<PreparedRequest, DtaError> {
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|_| DtaError::Random)?;
        let to_sign = RequestToSign {
            method: api_call.method.as_str(),
            path: api_call.path,
            query: api_call.query.as_deref(),
            body: &api_call.body,
            public_authority: &self.pins.endpoint.public_authority,
            authority_id_hex: &self.pins.authority.to_string(),
        };
        let stamp = SignatureStamp::new(unix_seconds(), random);
        let signed = sign_request(&to_sign, &stamp, signer).map_err(DtaError::Sign)?;

        // Permits are too many, so the log shows them only as counts.
        let is_noted = api_call.method == Method::POST && api_call.path != TIME_PERMITS_PATH;
        let note = is_noted.then(|| RequestRecord {
            authority: self.pins.authority,
            keyid: signer.verifying_key().keyid(),
            nonce: stamp.nonce.to_string(),
            expires: stamp.expires,
            path: api_call.path.to_owned(),
        });

        let signature = signed
            .fields
            .iter()
            .find_map(|(name, value)| (*name == "signature").then(|| value.clone()))
            .expect("a signed request has a signature");
        Ok(PreparedRequest {
            headers: signed.fields,
            credential: SentCredential::Signature(signature),
            context: ReplyContext::of_signed(self.pins.authority, &signed.signature_base),
            baseline: before,
            record: note,
        })
    }

    fn present_ticket(&self, ticket: &str, body: &[u8], before: LogBaseline) -> PreparedRequest {
        let digest = TicketDigest::of(ticket, body);
        PreparedRequest {
            headers: vec![
                (
                    "authorization",
                    format!("{} {ticket}", wire::ticket::SCHEME),
                ),
                ("content-type", JSON_MEDIA_TYPE.to_owned()),
            ],
            credential: SentCredential::Ticket(digest),
            context: ReplyContext::of_ticket(self.pins.authority, &digest),
            baseline: before,
            record: None,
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
        let before = self.log.baseline()?;
        let newest = self.seen_key.newest()?;
        let (reply, credential) = self.ask_for_response_key(before).await?;
        if reply.status != 200 {
            return Err(unverified_error(&reply, ResponseError::Unsigned));
        }

        let info = AuthorityInfo::parse(&reply.body)?;
        let certificate = info.response_key.ok_or(DtaError::NoResponseKey)?;
        let key = self.seen_key.verify_certificate(&certificate)?;

        let binding = RequestBinding {
            method: "GET",
            path: AUTHORITY_PATH,
            credential: credential
                .as_ref()
                .map_or(RequestCredential::None, SentCredential::as_wire),
        };
        let verified =
            verify(&reply, &binding, &key).map_err(|error| unverified_error(&reply, error))?;

        self.log.mark_newest_pending(newest.is_before(&certificate));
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
        before: LogBaseline,
    ) -> Result<(BufferedReply, Option<SentCredential>), DtaError> {
        let send = |headers| {
            self.connection.send(OutgoingRequest {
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

        let signed = self.sign(signer, &DtaCall::get(AUTHORITY_PATH), before)?;
        let reply = send(signed.headers).await?;

        // A refusal must not end the call: a copy of any of the customer's keys can use up this request's allowance.
        if Problem::from_json(&reply.body).is_ok_and(|problem| problem.status() < 500) {
            let second = send(unsigned).await?;
            if second.status == 200 {
                return Ok((second, None));
            }
        }
        Ok((reply, Some(signed.credential)))
    }
}

fn verify(
    reply: &BufferedReply,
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
fn accept(reply: BufferedReply, content_type: String) -> Result<Zeroizing<Vec<u8>>, DtaError> {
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
pub(super) fn unverified_error(reply: &BufferedReply, source: ResponseError) -> DtaError {
    DtaError::Unverified {
        source,
        status: reply.status,
        claim: Problem::from_json(&reply.body).ok(),
    }
}
