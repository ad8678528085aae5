//! One D-TA: signed calls, verified replies, verified shares.

mod exchange;
mod log;
mod permits;
mod revocations;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use base::time::unix_seconds;
use exchange::DtaCall;
use mpin::{
    ClientShare, Commitment, Identity, IdentityPoint, KeyContext, KnowledgeProof, ProofVersion,
    ServerShare, ShareProof, ShareStatement,
};
use tokio::sync::{Mutex, OnceCell, watch};
use wire::api::{
    AUTHORITY_PATH, AuthorityIdHex, AuthorityReply, CLIENT_SHARES_PATH, ClientShareReply,
    ClientShareRequest, CommitmentHex, IdentityHex, KeyVersion, MasterKeyInfo, ProofHex,
    RecipientHex, SERVER_SHARES_PATH, SPLITS_PATH, ServerShareReply, ServerShareRequest, Suite,
    ThresholdShareInfo, share_proof_context,
};
use wire::keys::{SigningKey, VerifyingKey};
use wire::sealed::{ReplyContext, SealedReply};
use wire::signature::Nonce;
use wire::ticket::{ConfirmationClaim, Thumbprint, Ticket, TicketGrant};

use crate::config::{DtaPins, KeyPin};
use crate::connection::DtaConnection;
use crate::error::{ClientError, DtaError};
use crate::group_call::MemberHealth;
use crate::request_records::{RequestRecord, RequestRecorder};
use crate::retry::RetryPolicy;
use crate::rollback_detection::{CheckpointTracker, ResponseKeyTracker};
use crate::tickets::TicketRequest;

pub(crate) use exchange::CallAuth;
pub(crate) use log::fetch_proofs;
pub(crate) use permits::{PermitPointCache, PermitStream, VerifiedChunk};

/// The client for one configured D-TA.
pub(crate) struct DtaClient {
    pins: DtaPins,
    connection: DtaConnection,
    timeout: Duration,
    retry: RetryPolicy,
    /// A handle to this value, for the rounds of proofs that run in the background.
    this: Weak<DtaClient>,
    signer: Option<Arc<SigningKey>>,
    recorder: Arc<RequestRecorder>,
    log: Arc<CheckpointTracker>,
    /// Held during a round of proofs.
    proving: Mutex<()>,
    seen_key: ResponseKeyTracker,
    response_key: Mutex<Option<VerifyingKey>>,
    threshold_shares: OnceCell<Vec<ThresholdShareInfo>>,
    /// The D-TA's recent failures and running calls. Tracked only for a member of a group.
    pub(crate) health: watch::Sender<MemberHealth>,
}

/// Call settings common to all D-TAs.
pub(crate) struct DtaClientOptions<'a> {
    /// How long one attempt may take.
    pub(crate) timeout: Duration,
    pub(crate) retry: RetryPolicy,
    /// Stores the checkpoints and response keys that the D-TAs have sent.
    pub(crate) seen_dir: &'a Path,
    pub(crate) signer: Option<&'a Arc<SigningKey>>,
    pub(crate) recorder: &'a Arc<RequestRecorder>,
}

/// One D-TA's encrypted reply, whose signature is verified. Only the device can decrypt it, and must then check the
/// proof inside.
#[derive(Debug)]
pub struct EncryptedClientShare {
    /// The D-TA's name.
    pub dta: String,
    /// The reply to a request for a client share with a proof.
    pub reply: SealedReply,
    /// The request that the encryption is bound to.
    pub context: ReplyContext,
    /// The pinned commitment.
    pub commitment: Commitment,
    /// What the proof is bound to.
    pub proof_context: Vec<u8>,
}

/// A verified share or permit, and the master key that issued it.
pub(crate) struct VerifiedIssuance<T> {
    pub(crate) value: T,
    pub(crate) key: KeyVersion,
    pub(crate) pin: KeyPin,
    /// Whether the D-TA says that this key is a threshold share.
    pub(crate) is_threshold_share: bool,
}

impl DtaClient {
    pub(crate) fn new(
        pins: DtaPins,
        options: &DtaClientOptions<'_>,
    ) -> Result<Arc<DtaClient>, rustls::Error> {
        let log = CheckpointTracker::new(options.seen_dir, &pins);
        let seen_key = ResponseKeyTracker::new(options.seen_dir, &pins);
        Self::with_seen_state(pins, options, log, seen_key)
    }

    /// Another handle to this D-TA, with a connection of its own and without the stored checkpoints of its log.
    pub(crate) fn probe(&self) -> Result<Arc<DtaClient>, rustls::Error> {
        let options = DtaClientOptions {
            timeout: self.timeout,
            retry: self.retry,
            seen_dir: Path::new(""),
            signer: self.signer.as_ref(),
            recorder: &self.recorder,
        };

        Self::with_seen_state(
            self.pins.clone(),
            &options,
            self.log.probe(),
            self.seen_key.clone(),
        )
    }

    fn with_seen_state(
        pins: DtaPins,
        options: &DtaClientOptions<'_>,
        log: Arc<CheckpointTracker>,
        seen_key: ResponseKeyTracker,
    ) -> Result<Arc<DtaClient>, rustls::Error> {
        let tls = pins.roots.client_config()?;
        Ok(Arc::new_cyclic(|this| DtaClient {
            connection: DtaConnection::new(pins.endpoint.clone(), tls),
            this: Weak::clone(this),
            signer: options.signer.cloned(),
            recorder: Arc::clone(options.recorder),
            log,
            proving: Mutex::new(()),
            seen_key,
            pins,
            timeout: options.timeout,
            retry: options.retry,
            response_key: Mutex::new(None),
            threshold_shares: OnceCell::new(),
            health: watch::Sender::default(),
        }))
    }

    pub(crate) fn log(&self) -> &CheckpointTracker {
        &self.log
    }

    /// Signs a ticket for one of this customer's devices.
    pub(crate) fn sign_ticket(
        &self,
        signer: &SigningKey,
        request: &TicketRequest,
    ) -> Result<String, ClientError> {
        let customer = self.pins.customer.as_ref();
        let issuer = customer.ok_or_else(|| ClientError::NoCustomerName {
            dta: self.name().to_owned(),
        })?;

        let failed = |source| ClientError::Dta {
            dta: self.name().to_owned(),
            source: Box::new(source),
        };
        let mut random = [0; 16];
        getrandom::fill(&mut random).map_err(|_| failed(DtaError::Random))?;
        let ticket = Ticket {
            audience: self.pins.authority,
            confirmation: ConfirmationClaim {
                jkt: Thumbprint::of(&request.recipient),
            },
            expires: unix_seconds() + request.seconds,
            issuer: issuer.clone(),
            id: Nonce::from_random(random),
            grant: request.grant,
            subject: request.identity,
        };

        if request.grant == TicketGrant::ClientShare {
            self.recorder.record(RequestRecord {
                authority: self.pins.authority,
                keyid: signer.verifying_key().keyid(),
                nonce: ticket.id.to_string(),
                expires: ticket.expires,
                path: CLIENT_SHARES_PATH.to_owned(),
            });
        }

        ticket
            .sign(signer)
            .map_err(|error| failed(DtaError::Sign(error)))
    }

    /// The D-TA's authority id, as pinned.
    pub(crate) fn authority_id(&self) -> AuthorityIdHex {
        self.pins.authority
    }

    pub(crate) fn name(&self) -> &str {
        &self.pins.name
    }

    /// How long one attempt may take.
    pub(crate) fn timeout(&self) -> Duration {
        self.timeout
    }

    /// How long all attempts of one call may take.
    pub(crate) fn deadline(&self) -> Duration {
        self.retry.deadline
    }

    /// Sends one round of a split, which may be repeated. Returns the body of the verified reply.
    pub(crate) async fn split_round(
        &self,
        auth: &CallAuth,
        body: Vec<u8>,
    ) -> Result<Vec<u8>, DtaError> {
        Ok(self
            .call(auth, DtaCall::post(SPLITS_PATH, body))
            .await?
            .body
            .to_vec())
    }

    /// The pinned master keys.
    pub(crate) fn pinned(&self) -> &BTreeMap<KeyVersion, KeyPin> {
        &self.pins.keys
    }

    /// Fetches a client share and verifies its proof against the pinned commitment.
    pub(crate) async fn client_share(
        &self,
        auth: &CallAuth,
        identity: &IdentityHex,
        key: Option<KeyVersion>,
    ) -> Result<VerifiedIssuance<ClientShare>, DtaError> {
        let request = |recipient| ClientShareRequest {
            identity: *identity,
            key,
            recipient: Some(recipient),
            encoding: None,
            proof: true,
        };
        let body = self
            .post(auth, CLIENT_SHARES_PATH, |to| request(to).to_json())
            .await?;

        let reply = ClientShareReply::parse(&body)?;
        let pin = self.matching_pin(key, reply.key, &reply.commitment)?;
        let share = ClientShare::from_compressed(reply.share.as_bytes())?;

        // The proof is checked for the identity that was asked for, so that a D-TA cannot answer for another.
        let point = IdentityPoint::hash(
            mpin_suite(pin.suite),
            &Identity::from_bytes(*identity.as_bytes()),
        );
        let statement = [ShareStatement::client_share(&point, &share)];
        self.check_proof(reply.proof.as_ref(), reply.key, &pin, &statement)?;

        Ok(VerifiedIssuance {
            value: share,
            key: reply.key,
            pin,
            is_threshold_share: reply.part,
        })
    }

    pub(crate) async fn encrypted_client_share(
        &self,
        auth: &CallAuth,
        identity: &IdentityHex,
        recipient: RecipientHex,
        proof: ProofVersion,
    ) -> Result<EncryptedClientShare, DtaError> {
        let (key, pin) = self.pins.keys.first_key_value().ok_or(DtaError::Request)?;
        let request = ClientShareRequest {
            identity: *identity,
            key: Some(*key),
            recipient: Some(recipient),
            encoding: None,
            proof: true,
        };

        let answer = self
            .call(
                auth,
                DtaCall::post_with_proof(CLIENT_SHARES_PATH, request.to_json(), proof),
            )
            .await?;

        Ok(EncryptedClientShare {
            dta: self.name().to_owned(),
            reply: SealedReply::parse(&answer.body)?,
            context: answer.context,
            commitment: pin.commitment,
            proof_context: share_proof_context(&self.pins.authority, *key, pin.suite),
        })
    }

    /// Fetches a server share and checks it against the pinned commitment with a pairing.
    pub(crate) async fn server_share(
        &self,
        auth: &CallAuth,
        key: Option<KeyVersion>,
    ) -> Result<VerifiedIssuance<ServerShare>, DtaError> {
        let request = |recipient| ServerShareRequest {
            key,
            recipient: Some(recipient),
            encoding: None,
        };
        let body = self
            .post(auth, SERVER_SHARES_PATH, |to| request(to).to_json())
            .await?;

        let reply = ServerShareReply::parse(&body)?;
        let pin = self.matching_pin(key, reply.key, &reply.commitment)?;
        let share = ServerShare::from_compressed(reply.share.as_bytes())?;
        share
            .verify(&pin.commitment)
            .map_err(|source| DtaError::ServerShare {
                key: reply.key,
                source,
            })?;

        Ok(VerifiedIssuance {
            value: share,
            key: reply.key,
            pin,
            is_threshold_share: reply.part,
        })
    }

    /// Fetches the D-TA's information about itself and the caller. Verifies the proof of knowledge of every commitment.
    pub(crate) async fn fetch_authority(
        &self,
        auth: &CallAuth,
    ) -> Result<AuthorityReply, DtaError> {
        let answer = self.call(auth, DtaCall::get(AUTHORITY_PATH)).await?;
        let reply = AuthorityReply::parse(&answer.body)?;
        if let Some(customer) = &reply.info.customer {
            for key in &customer.keys {
                self.check_knowledge(&customer.id, key)?;
            }
        }
        Ok(reply)
    }

    /// The oldest pinned key, if it is a threshold share. The client cannot read that from a reply that only a device can
    /// decrypt, so it asks the D-TA once.
    pub(crate) async fn pinned_threshold_share(&self, auth: &CallAuth) -> Option<KeyVersion> {
        let ask = || async { self.fetch_authority(auth).await.map(|reply| reply.parts) };
        let shares = self.threshold_shares.get_or_try_init(ask).await.ok()?;
        let (key, _) = self.pins.keys.first_key_value()?;
        shares.iter().any(|share| share.key == *key).then_some(*key)
    }

    /// Looks up the pin for the key that a reply names. The reply's own commitment is only compared with the pin, never
    /// used.
    fn matching_pin(
        &self,
        asked: Option<KeyVersion>,
        named: KeyVersion,
        commitment: &CommitmentHex,
    ) -> Result<KeyPin, DtaError> {
        // A D-TA must not answer with another key than the requested one, even if both are pinned.
        if asked.is_some_and(|asked| asked != named) {
            return Err(DtaError::NotPinned(named));
        }

        let pin = self
            .pins
            .keys
            .get(&named)
            .ok_or(DtaError::NotPinned(named))?;
        if pin.commitment.to_compressed() != *commitment.as_bytes() {
            return Err(DtaError::OtherCommitment {
                key: named,
                found: *commitment,
            });
        }

        Ok(*pin)
    }

    fn check_proof(
        &self,
        proof: Option<&ProofHex>,
        key: KeyVersion,
        pin: &KeyPin,
        statements: &[ShareStatement<'_>],
    ) -> Result<(), DtaError> {
        let context = share_proof_context(&self.pins.authority, key, pin.suite);
        let proof = proof.ok_or(DtaError::NoProof)?;
        let commitment: &Commitment = &pin.commitment;
        ShareProof::from_bytes(proof.as_bytes())
            .and_then(|proof| proof.verify(commitment, statements, &context))
            .map_err(|source| DtaError::Proof { key, source })
    }

    /// Checks that the commitment's publisher knows its secret and made it for this customer.
    fn check_knowledge(&self, customer: &str, key: &MasterKeyInfo) -> Result<(), DtaError> {
        // A missing proof is refused like an empty one.
        let proof = key.proof.as_deref().unwrap_or_default();
        let context = KeyContext {
            authority: self.pins.authority.as_bytes(),
            customer,
            key: &key.key.to_string(),
            suite: mpin_suite(key.suite),
        };

        let commitment: Commitment = Commitment::from_compressed(key.commitment.as_bytes())?;
        let bytes = hex::decode(proof).unwrap_or_default();
        KnowledgeProof::from_bytes(&bytes)
            .and_then(|proof| proof.verify(&commitment, &context.to_bytes()))
            .map_err(|source| DtaError::Knowledge {
                key: key.key,
                source,
            })
    }
}

/// Converts a suite from `wire` to `mpin`.
fn mpin_suite(suite: Suite) -> mpin::Suite {
    match suite {
        Suite::Ro => mpin::Suite::Ro,
        Suite::Nu => mpin::Suite::Nu,
        Suite::Milagro => mpin::Suite::Milagro,
    }
}
