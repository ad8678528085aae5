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
use exchange::Ask;
use mpin::{
    ClientShare, Commitment, Identity, IdentityPoint, KeyContext, KnowledgeProof, ProofVersion,
    ServerShare, ShareProof, Statement,
};
use tokio::sync::{Mutex, OnceCell, watch};
use wire::api::{
    AUTHORITY_PATH, AuthorityIdHex, CLIENT_SHARES_PATH, ClientShareReply, ClientShareRequest,
    CommitmentHex, IdentityHex, Introduction, KeyVersion, MasterKeyInfo, PartInfo, ProofHex,
    RecipientHex, SERVER_SHARES_PATH, SPLITS_PATH, ServerShareReply, ServerShareRequest, Suite,
    share_proof_context,
};
use wire::keys::{SigningKey, VerifyingKey};
use wire::sealed::{ReplyContext, SealedReply};
use wire::signature::Nonce;
use wire::ticket::{Confirmation, Grant, Thumbprint, Ticket};

use crate::config::{DtaPins, KeyPin};
use crate::connection::Connection;
use crate::error::{ClientError, DtaError};
use crate::notes::{Note, Notes};
use crate::race::Standing;
use crate::retry::Retry;
use crate::seen::{SeenLog, SeenResponseKey};
use crate::tickets::TicketOrder;

pub(crate) use exchange::By;
pub(crate) use log::fetch_proofs;
#[cfg(test)]
pub(crate) use permits::VerifiedPermit;
pub(crate) use permits::{PermitStream, SharedPoints, VerifiedChunk};

/// The client for one configured D-TA.
pub(crate) struct Dta {
    pins: DtaPins,
    connection: Connection,
    timeout: Duration,
    retry: Retry,
    /// A handle to this value, for the rounds of proofs that run in the background.
    this: Weak<Dta>,
    signer: Option<Arc<SigningKey>>,
    notes: Arc<Notes>,
    log: Arc<SeenLog>,
    /// Held during a round of proofs.
    proving: Mutex<()>,
    seen_key: SeenResponseKey,
    response_key: Mutex<Option<VerifyingKey>>,
    parts: OnceCell<Vec<PartInfo>>,
    /// The D-TA's recent failures and running calls. Tracked only for a member of a group.
    pub(crate) standing: watch::Sender<Standing>,
}

/// Call settings common to all D-TAs.
pub(crate) struct Manner<'a> {
    /// How long one attempt may take.
    pub(crate) timeout: Duration,
    pub(crate) retry: Retry,
    /// Stores the checkpoints and response keys that the D-TAs have sent.
    pub(crate) seen_dir: &'a Path,
    pub(crate) signer: Option<&'a Arc<SigningKey>>,
    pub(crate) notes: &'a Arc<Notes>,
}

/// One D-TA's encrypted reply, whose signature is verified. Only the device can decrypt it, and must then check the
/// proof inside.
#[derive(Debug)]
pub struct SealedShare {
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
pub(crate) struct Verified<T> {
    pub(crate) value: T,
    pub(crate) key: KeyVersion,
    pub(crate) pin: KeyPin,
    /// Whether the D-TA says that this key is a threshold share.
    pub(crate) is_part: bool,
}

impl Dta {
    pub(crate) fn new(pins: DtaPins, manner: &Manner<'_>) -> Result<Arc<Dta>, rustls::Error> {
        let log = SeenLog::new(manner.seen_dir, &pins);
        let seen_key = SeenResponseKey::new(manner.seen_dir, &pins);
        Self::with_memory(pins, manner, log, seen_key)
    }

    /// Another handle to this D-TA, with a connection of its own and without the stored checkpoints of its log.
    pub(crate) fn without_memory(&self) -> Result<Arc<Dta>, rustls::Error> {
        let manner = Manner {
            timeout: self.timeout,
            retry: self.retry,
            seen_dir: Path::new(""),
            signer: self.signer.as_ref(),
            notes: &self.notes,
        };

        Self::with_memory(
            self.pins.clone(),
            &manner,
            self.log.probe(),
            self.seen_key.clone(),
        )
    }

    fn with_memory(
        pins: DtaPins,
        manner: &Manner<'_>,
        log: Arc<SeenLog>,
        seen_key: SeenResponseKey,
    ) -> Result<Arc<Dta>, rustls::Error> {
        let tls = pins.roots.tls()?;
        Ok(Arc::new_cyclic(|this| Dta {
            connection: Connection::new(pins.endpoint.clone(), tls),
            this: Weak::clone(this),
            signer: manner.signer.cloned(),
            notes: Arc::clone(manner.notes),
            log,
            proving: Mutex::new(()),
            seen_key,
            pins,
            timeout: manner.timeout,
            retry: manner.retry,
            response_key: Mutex::new(None),
            parts: OnceCell::new(),
            standing: watch::Sender::default(),
        }))
    }

    pub(crate) fn log(&self) -> &SeenLog {
        &self.log
    }

    /// Signs a ticket for one of this customer's devices.
    pub(crate) fn ticket(
        &self,
        signer: &SigningKey,
        order: &TicketOrder,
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
            confirmation: Confirmation {
                jkt: Thumbprint::of(&order.recipient),
            },
            expires: unix_seconds() + order.seconds,
            issuer: issuer.clone(),
            id: Nonce::from_random(random),
            grant: order.grant,
            subject: order.identity,
        };

        if order.grant == Grant::ClientShare {
            self.notes.take(Note {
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
    pub(crate) async fn split_round(&self, by: &By, body: Vec<u8>) -> Result<Vec<u8>, DtaError> {
        Ok(self
            .call(by, Ask::post(SPLITS_PATH, body))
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
        by: &By,
        identity: &IdentityHex,
        key: Option<KeyVersion>,
    ) -> Result<Verified<ClientShare>, DtaError> {
        let request = |recipient| ClientShareRequest {
            identity: *identity,
            key,
            recipient: Some(recipient),
            encoding: None,
            proof: true,
        };
        let body = self
            .post(by, CLIENT_SHARES_PATH, |to| request(to).to_json())
            .await?;

        let reply = ClientShareReply::parse(&body)?;
        let pin = self.pin(key, reply.key, &reply.commitment)?;
        let share = ClientShare::from_compressed(reply.share.as_bytes())?;

        let point = IdentityPoint::hash(
            suite(pin.suite),
            &Identity::from_bytes(*identity.as_bytes()),
        );
        let statement = [Statement::client_share(&point, &share)];
        self.check_proof(reply.proof.as_ref(), reply.key, &pin, &statement)?;

        Ok(Verified {
            value: share,
            key: reply.key,
            pin,
            is_part: reply.part,
        })
    }

    pub(crate) async fn sealed_client_share(
        &self,
        by: &By,
        identity: &IdentityHex,
        recipient: RecipientHex,
        proof: ProofVersion,
    ) -> Result<SealedShare, DtaError> {
        let (key, pin) = self.pins.keys.last_key_value().ok_or(DtaError::Request)?;
        let request = ClientShareRequest {
            identity: *identity,
            key: Some(*key),
            recipient: Some(recipient),
            encoding: None,
            proof: true,
        };

        let answer = self
            .call(
                by,
                Ask::proven(CLIENT_SHARES_PATH, request.to_json(), proof),
            )
            .await?;

        Ok(SealedShare {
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
        by: &By,
        key: Option<KeyVersion>,
    ) -> Result<Verified<ServerShare>, DtaError> {
        let request = |recipient| ServerShareRequest {
            key,
            recipient: Some(recipient),
            encoding: None,
        };
        let body = self
            .post(by, SERVER_SHARES_PATH, |to| request(to).to_json())
            .await?;

        let reply = ServerShareReply::parse(&body)?;
        let pin = self.pin(key, reply.key, &reply.commitment)?;
        let share = ServerShare::from_compressed(reply.share.as_bytes())?;
        share
            .verify(&pin.commitment)
            .map_err(|source| DtaError::ServerShare {
                key: reply.key,
                source,
            })?;

        Ok(Verified {
            value: share,
            key: reply.key,
            pin,
            is_part: reply.part,
        })
    }

    /// Fetches the D-TA's information about itself and the caller. Verifies the proof of knowledge of every commitment.
    pub(crate) async fn introduction(&self, by: &By) -> Result<Introduction, DtaError> {
        let answer = self.call(by, Ask::get(AUTHORITY_PATH)).await?;
        let introduction = Introduction::parse(&answer.body)?;
        if let Some(customer) = &introduction.info.customer {
            for key in &customer.keys {
                self.check_knowledge(&customer.id, key)?;
            }
        }
        Ok(introduction)
    }

    /// The last pinned key, if it is a threshold share. The client cannot read that from a reply that only a device can
    /// decrypt, so it asks the D-TA once.
    pub(crate) async fn pins_a_part(&self, by: &By) -> Option<KeyVersion> {
        let ask = || async { self.introduction(by).await.map(|said| said.parts) };
        let parts = self.parts.get_or_try_init(ask).await.ok()?;
        let (key, _) = self.pins.keys.last_key_value()?;
        parts.iter().any(|part| part.key == *key).then_some(*key)
    }

    /// Looks up the pin for the key that a reply names. The reply's own commitment is only compared with the pin, never
    /// used.
    fn pin(
        &self,
        asked: Option<KeyVersion>,
        named: KeyVersion,
        commitment: &CommitmentHex,
    ) -> Result<KeyPin, DtaError> {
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
        statements: &[Statement<'_>],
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
            suite: suite(key.suite),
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
fn suite(suite: Suite) -> mpin::Suite {
    match suite {
        Suite::Ro => mpin::Suite::Ro,
        Suite::Nu => mpin::Suite::Nu,
        Suite::Milagro => mpin::Suite::Milagro,
    }
}
