//! The bodies of `POST /v1/splits`. Everything here is public.

use base::{Hash, Hex, json};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use wire::api::{AuthorityIdHex, CommitmentHex, FieldError, KeyVersion};

use crate::SplitOrder;

/// What a member says to the other members.
pub trait SplitMessage: Serialize {
    /// The first line of the signed bytes, which no other use of a node key has.
    const PURPOSE: &str;
    /// The message's name in refusals.
    const NAME: &str;
}

macro_rules! message {
    ($($kind:ident $name:literal),+) => {
        $(impl SplitMessage for $kind {
            const PURPOSE: &str = concat!("dta split ", $name, " v1");
            const NAME: &str = $name;
        })+
    };
}

message!(OpeningMessage "opening", DealingMessage "dealing", ShareReadyMessage "ready", ShareBackedUpMessage "kept");

/// A member has joined, and takes its values under this key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OpeningMessage {
    /// An X25519 key whose private half is only in memory.
    pub key: Hex<32>,
}

/// A dealer hands on its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DealingMessage {
    /// The hash of the openings that the values are encrypted to.
    pub openings: Hash,
    /// The commitments to the polynomial's coefficients, lowest first.
    pub commitments: Vec<CommitmentHex>,
    /// The polynomial at each member's number, in the order of the members.
    pub values: Vec<EncryptedDealtValue>,
}

/// A scalar, encrypted with HPKE.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EncryptedDealtValue {
    pub enc: Hex<32>,
    pub ciphertext: Hex<48>,
}

/// A member has stored its threshold share, and serves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShareReadyMessage {
    /// The hash of the order, the openings and the dealings.
    pub transcript: Hash,
    /// The threshold share's version at this member.
    pub key: KeyVersion,
    /// The commitment to the threshold share.
    pub commitment: CommitmentHex,
    /// Proves that the member knows the threshold share.
    pub proof: Hex<64>,
}

/// A member still serves its threshold share, and has a backup of it. The protocol calls this message `kept`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ShareBackedUpMessage {
    pub transcript: Hash,
    /// When the member made this statement, in Unix seconds.
    pub at: u64,
}

/// A message signed with its sender's node key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SignedSplitMessage<T> {
    /// The hash of the order.
    pub split: Hash,
    /// The sender.
    pub authority: AuthorityIdHex,
    pub says: T,
    pub signature: Hex<64>,
}

impl<T: SplitMessage> SignedSplitMessage<T> {
    /// `sign` returns the node key's signature over its input.
    pub fn new<E>(
        split: Hash,
        authority: AuthorityIdHex,
        says: T,
        sign: impl FnOnce(&[u8]) -> Result<[u8; 64], E>,
    ) -> Result<Self, E> {
        let mut signed = Self {
            split,
            authority,
            says,
            signature: Hex([0; 64]),
        };
        signed.signature = Hex(sign(&signed.signed_bytes())?);
        Ok(signed)
    }

    /// The purpose, a line feed, and the canonical JSON of all but the signature.
    pub(crate) fn signed_bytes(&self) -> Vec<u8> {
        let Self {
            split,
            authority,
            says,
            ..
        } = self;
        let content = serde_json::json!({ "split": split, "authority": authority, "says": says });
        [T::PURPOSE.as_bytes(), b"\n", &json::canonical(&content)].concat()
    }
}

/// The body of a request: the order, and what a member needs for one round. Each list is in the order of its senders.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SplitRoundRequest {
    pub order: SplitOrder,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub openings: Vec<SignedSplitMessage<OpeningMessage>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dealings: Vec<SignedSplitMessage<DealingMessage>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readies: Vec<SignedSplitMessage<ShareReadyMessage>>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub kepts: Vec<SignedSplitMessage<ShareBackedUpMessage>>,
}

/// What a request asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SplitRound {
    Open,
    Deal,
    Store,
    Keep,
    Finish,
}

impl SplitRoundRequest {
    /// The request of the first round.
    pub fn first_round(order: SplitOrder) -> Self {
        Self {
            order,
            openings: Vec::new(),
            dealings: Vec::new(),
            readies: Vec::new(),
            kepts: Vec::new(),
        }
    }

    /// Parses a body strictly.
    pub fn parse(body: &[u8]) -> Result<Self, FieldError> {
        let refuse = |reason| FieldError {
            field: "body".to_owned(),
            reason,
        };

        // Refuses a member that occurs twice.
        wire::api::JsonFields::parse(body)?;
        let given: Value =
            serde_json::from_slice(body).map_err(|error| refuse(error.to_string()))?;
        let request = Self::deserialize(&given).map_err(|error| refuse(error.to_string()))?;

        if request.round().is_none() {
            return Err(refuse(format!("expected {}", Self::ROUNDS)));
        }
        match has_same_shape(&given, &serde_json::json!(request)) {
            true => Ok(request),
            false => Err(refuse(
                "expected no `null`, no empty list of messages, and no array in place of an object"
                    .to_owned(),
            )),
        }
    }

    pub(crate) const ROUNDS: &str = "`order` alone, or with `openings`, with `openings` and `dealings`, with `readies`, or with `kepts`";

    pub(crate) fn round(&self) -> Option<SplitRound> {
        match (
            self.openings.len(),
            self.dealings.len(),
            self.readies.len(),
            self.kepts.len(),
        ) {
            (0, 0, 0, 0) => Some(SplitRound::Open),
            (_, 0, 0, 0) => Some(SplitRound::Deal),
            (1.., _, 0, 0) => Some(SplitRound::Store),
            (0, 0, _, 0) => Some(SplitRound::Keep),
            (0, 0, 0, _) => Some(SplitRound::Finish),
            _ => None,
        }
    }
}

/// Serde takes several spellings of one value. Only the one that it writes is documented.
fn has_same_shape(given: &Value, written: &Value) -> bool {
    match (given, written) {
        (Value::Object(given), Value::Object(written)) => given.iter().all(|(name, one)| {
            written
                .get(name)
                .is_some_and(|other| has_same_shape(one, other))
        }),
        (Value::Array(given), Value::Array(written)) => given
            .iter()
            .zip(written)
            .all(|(one, other)| has_same_shape(one, other)),
        _ => std::mem::discriminant(given) == std::mem::discriminant(written),
    }
}

/// The body of a request that is no round: it asks a member about a threshold share that it serves. It changes nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitRecallRequest {
    /// The threshold share's version at this member.
    pub recall: KeyVersion,
}

impl SplitRecallRequest {
    /// Parses a body strictly. `None` if it has no member `recall`.
    pub fn parse(body: &[u8]) -> Result<Option<Self>, FieldError> {
        let mut fields = wire::api::JsonFields::parse(body)?;
        let Some(recall) = fields.optional("recall")? else {
            return Ok(None);
        };
        fields.finish().map(|()| Some(Self { recall }))
    }
}

/// All that a tool needs of one member to finish a split.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitRecallReply {
    pub ready: SignedSplitMessage<ShareReadyMessage>,
    /// Absent if an earlier release created the threshold share, and the recent log does not have its order.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub order: Option<SplitOrder>,
    /// The keys that finishing the split would wipe at this member.
    pub wipes: Vec<SupersededKey>,
}

/// A key from before a split.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SupersededKey {
    pub key: KeyVersion,
    /// When it last issued anything, in Unix seconds. A member remembers that for at least 32 days.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_asked: Option<u64>,
}

/// What a member waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SplitWaitReason {
    /// `dta customer join`
    Operator,
    /// The signatures of M holders.
    Holders,
    /// `dta backup`
    Backup,
}

/// A member's answer before its node key has signed it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UnsignedMemberAnswer {
    Waiting(SplitWaitReason),
    Opening(OpeningMessage),
    Dealing(DealingMessage),
    Ready(ShareReadyMessage),
    Kept(ShareBackedUpMessage),
    Finished,
}

impl UnsignedMemberAnswer {
    /// Has the node key sign what other members will read. The rest is for the customer, who has the reply's signature.
    pub fn sign<E>(
        self,
        split: Hash,
        authority: AuthorityIdHex,
        sign: impl FnOnce(&[u8]) -> Result<[u8; 64], E>,
    ) -> Result<SplitAnswer, E> {
        Ok(match self {
            Self::Waiting(awaited) => SplitAnswer::Waiting(awaited),
            Self::Opening(says) => {
                SplitAnswer::Opening(SignedSplitMessage::new(split, authority, says, sign)?)
            }
            Self::Dealing(says) => {
                SplitAnswer::Dealing(SignedSplitMessage::new(split, authority, says, sign)?)
            }
            Self::Ready(says) => {
                SplitAnswer::Ready(SignedSplitMessage::new(split, authority, says, sign)?)
            }
            Self::Kept(says) => {
                SplitAnswer::Kept(SignedSplitMessage::new(split, authority, says, sign)?)
            }
            Self::Finished => SplitAnswer::Finished(split),
        })
    }
}

/// The body of a reply: an object with one member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SplitAnswer {
    /// Ask again later.
    Waiting(SplitWaitReason),
    Opening(SignedSplitMessage<OpeningMessage>),
    Dealing(SignedSplitMessage<DealingMessage>),
    Ready(SignedSplitMessage<ShareReadyMessage>),
    Kept(SignedSplitMessage<ShareBackedUpMessage>),
    /// The keys before this split are wiped.
    Finished(Hash),
    Recalled(Box<SplitRecallReply>),
}
