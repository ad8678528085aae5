//! The protocol between [`crate::HsmClient`] and `dta hsm`, version 1.
//!
//! A Unix stream socket carries frames:
//!
//! ```text
//! offset  bytes  what
//! 0       4      length of the rest, big endian, 3 to 262,144
//! 4       1      protocol version, 1
//! 5       2      length H of the head, big endian
//! 7       H      head: one JSON object
//! 7 + H   rest   body: raw bytes
//! ```
//!
//! The process sends first. Its greeting is either `{"reply":"hello",...}` or an error that says why it refuses this
//! peer. The client then sends any number of requests, and reads one reply after each.
//!
//! Anything that may be secret (a plaintext, an opened key) travels only in the body, which both ends keep in zeroised
//! buffers. Heads hold nothing secret. The connection ends if a frame is too large, too short, has another version or
//! has an unknown field outside an error.

mod io;

pub use crate::oaep::OaepHash;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use crate::error::HsmError;
use crate::types::{HsmNodeKey, HsmTokenInfo, KeyLabel, TAG_BYTES};

pub use self::io::{HsmTransportError, has_disconnected, receive, send, wait_for_input};

pub const VERSION: u8 = 1;
/// The maximum size of a frame, excluding its length field.
pub const MAX_FRAME_BYTES: usize = 262_144;
/// The maximum number of random bytes per request.
pub const MAX_RANDOM_BYTES: usize = 4_096;
/// The maximum size of a plaintext or data object. A ciphertext is 16 bytes longer.
pub const MAX_BODY_BYTES: usize = 32_768;
/// The maximum size of a message to sign. The longest is the transcript of a ceremony with three full sets of holders.
pub const MAX_MESSAGE_BYTES: usize = 131_072;
/// The maximum size of the AAD, which travels as hex in the head.
pub const MAX_AAD_BYTES: usize = 4_096;

const LENGTH_BYTES: usize = 4;
const HEADER_BYTES: usize = 3;

/// A client's request. Only the variants that mention a body have one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "op", rename_all = "kebab-case", deny_unknown_fields)]
pub enum HsmRequest {
    /// The token's description of itself.
    TokenInfo {},
    /// Create an AES-256 key with this label.
    CreateSealKey {
        /// The new key's label, which must be unused.
        label: KeyLabel,
    },
    /// Create an RSA-2048 key with this label. The reply's body is its public key.
    CreateRsaSealKey { label: KeyLabel },
    /// RSA-OAEP decrypt; body: the ciphertext. The plaintext must begin with SHA-256 of `aad`, and the rest is returned.
    OpenOaep {
        label: KeyLabel,
        hash: OaepHash,
        #[serde(with = "hex::serde")]
        aad: Vec<u8>,
    },
    /// The labels of the keys that begin with `prefix`.
    ListKeys { prefix: KeyLabel },
    /// Write a throw-away data object, read it and destroy it.
    TryData {},
    /// Create a signing key with this label.
    CreateNodeKey {
        /// The new key's label, which must be unused.
        label: KeyLabel,
    },
    /// The public half of a signing key.
    FindNodeKey { label: KeyLabel },
    /// Whether a seal key with this label exists.
    SealKeyExists { label: KeyLabel },
    /// Seal and open a random value with the real key.
    CheckSealKey { label: KeyLabel },
    /// AES-256-GCM encrypt; body: the plaintext.
    Seal {
        label: KeyLabel,
        /// The additional authenticated data.
        #[serde(with = "hex::serde")]
        aad: Vec<u8>,
    },
    /// AES-256-GCM decrypt; body: ciphertext and tag.
    Open {
        /// The seal key.
        label: KeyLabel,
        /// The additional authenticated data.
        #[serde(with = "hex::serde")]
        aad: Vec<u8>,
        /// The IV, as `seal` returned it.
        #[serde(with = "hex::serde")]
        iv: Vec<u8>,
    },
    /// Sign; body: the message, not its digest.
    Sign {
        /// The node key.
        label: KeyLabel,
    },
    /// Random bytes from the token.
    Random {
        /// How many, at most [`MAX_RANDOM_BYTES`].
        bytes: usize,
    },
    /// Create or replace a private data object; body: its value.
    PutData { label: KeyLabel },
    /// The value of a private data object.
    GetData { label: KeyLabel },
    /// Destroy the seal key or node key with this label, if there is one.
    DestroyKey { label: KeyLabel },
}

impl HsmRequest {
    /// Describes the request in messages and logs, such as `opening a ciphertext`.
    pub fn description(&self) -> &'static str {
        match self {
            Self::TokenInfo {} => "reading the token's description",
            Self::CreateRsaSealKey { .. } | Self::CreateSealKey { .. } => "creating a seal key",
            Self::CreateNodeKey { .. } => "creating a node key",
            Self::FindNodeKey { .. } | Self::ListKeys { .. } | Self::SealKeyExists { .. } => {
                "looking for a key"
            }
            Self::CheckSealKey { .. } => "checking the seal key",
            Self::Seal { .. } => "sealing",
            Self::OpenOaep { .. } | Self::Open { .. } => "decrypting a ciphertext",
            Self::Sign { .. } => "signing",
            Self::Random { .. } => "generating random bytes",
            Self::TryData {} | Self::PutData { .. } => "writing a data object",
            Self::GetData { .. } => "reading a data object",
            Self::DestroyKey { .. } => "destroying a key",
        }
    }

    /// Refuses a body that is invalid for this kind of request.
    pub fn check_body(&self, body: &[u8]) -> Result<(), HsmError> {
        let limit = match self {
            Self::Open { .. } => MAX_BODY_BYTES + TAG_BYTES,
            Self::Sign { .. } => MAX_MESSAGE_BYTES,
            _ => MAX_BODY_BYTES,
        };
        if body.len() <= limit {
            return Ok(());
        }

        let what = "the value sent to the HSM".to_owned();
        Err(HsmError::TooLarge {
            what,
            size: body.len(),
            limit,
        })
    }

    /// Whether the request is idempotent.
    pub(crate) fn is_idempotent(&self) -> bool {
        !matches!(
            self,
            Self::CreateRsaSealKey { .. } | Self::CreateSealKey { .. } | Self::CreateNodeKey { .. }
        )
    }
}

/// The process's reply. Only the variants that mention a body have one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case", deny_unknown_fields)]
pub enum HsmReply {
    /// The greeting: the process accepts this peer.
    Hello {
        /// The process's version, for display.
        server: String,
    },
    /// Done; nothing to return.
    Done {},
    Token {
        info: HsmTokenInfo,
    },
    /// A signing key.
    NodeKey {
        /// The signing key's public half.
        key: HsmNodeKey,
    },
    Labels {
        labels: Vec<KeyLabel>,
    },
    /// Whether the key exists.
    Exists {
        present: bool,
    },
    /// Body: ciphertext and tag.
    Sealed {
        /// The IV that was used.
        #[serde(with = "hex::serde")]
        iv: Vec<u8>,
    },
    /// Body: the plaintext, signature, random bytes or data value.
    Bytes {},
    /// Body: the error's message and remedy.
    Failed {
        error: HsmError,
    },
}

/// The body of [`HsmReply::Failed`]. These are not in the head, where an authority of 0.10.0 would refuse them.
#[derive(Serialize, Deserialize)]
struct FailureText {
    message: String,
    remedy: Option<String>,
}

/// The head and the body that report `error`.
pub fn encode_failure(mut error: HsmError) -> (HsmReply, Vec<u8>) {
    let text = FailureText {
        message: error.to_string(),
        remedy: error.remedy().map(str::to_owned),
    };
    if let Some(remedy) = error.remedy_mut() {
        *remedy = None;
    }

    let body = serde_json::json!(text).to_string();
    (HsmReply::Failed { error }, body.into_bytes())
}

impl HsmFrame<HsmReply> {
    /// This frame, or the error that it reports.
    pub(crate) fn into_result(self) -> Result<Self, HsmError> {
        let HsmReply::Failed { mut error } = self.head else {
            return Ok(self);
        };

        if let Ok(text) = serde_json::from_slice::<FailureText>(self.body.as_bytes()) {
            if let HsmError::Other { message, .. } = &mut error {
                *message = text.message;
            }
            if let Some(remedy) = error.remedy_mut() {
                *remedy = text.remedy;
            }
        }
        Err(error)
    }
}

/// A parsed frame: a head and the raw bytes after it.
#[derive(Debug)]
pub struct HsmFrame<Head> {
    /// The typed JSON head.
    pub head: Head,
    /// Usually empty. `Debug` does not print it.
    pub body: HsmFrameBody,
}

/// Raw bytes that may be secret: zeroised on drop, never printed.
#[derive(Default)]
pub struct HsmFrameBody(Zeroizing<Vec<u8>>);

impl HsmFrameBody {
    pub fn copy_of(bytes: &[u8]) -> Self {
        Self(Zeroizing::new(bytes.to_vec()))
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    /// The bytes, still zeroised on drop.
    pub fn into_bytes(self) -> Zeroizing<Vec<u8>> {
        self.0
    }
}

impl From<Zeroizing<Vec<u8>>> for HsmFrameBody {
    fn from(bytes: Zeroizing<Vec<u8>>) -> Self {
        Self(bytes)
    }
}

impl std::fmt::Debug for HsmFrameBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "HsmFrameBody({} bytes)", self.0.len())
    }
}

/// Parses what follows the length field of a frame.
///
/// # Errors
/// [`HsmError::Protocol`] if the version differs, or the head overruns the frame or does not parse as `Head`.
pub fn parse<Head: DeserializeOwned>(frame: &[u8]) -> Result<HsmFrame<Head>, HsmError> {
    let [version, high, low, rest @ ..] = frame else {
        return Err(protocol_error("the frame is shorter than its header"));
    };
    if *version != VERSION {
        return Err(protocol_error(&format!(
            "the frame has version {version}, expected {VERSION}"
        )));
    }

    let head_length = usize::from(u16::from_be_bytes([*high, *low]));
    let Some((head, body)) = rest.split_at_checked(head_length) else {
        return Err(protocol_error(
            "the frame's head section extends past the end of the frame",
        ));
    };
    let head = serde_json::from_slice(head)
        .map_err(|e| protocol_error(&format!("cannot parse the frame's head section: {e}")))?;

    Ok(HsmFrame {
        head,
        body: HsmFrameBody::copy_of(body),
    })
}

/// A whole frame, length field included.
///
/// # Errors
/// [`HsmError::TooLarge`] when head and body exceed [`MAX_FRAME_BYTES`].
pub fn encode<Head: Serialize>(head: &Head, body: &[u8]) -> Result<Zeroizing<Vec<u8>>, HsmError> {
    let head = serde_json::to_vec(head)
        .map_err(|e| protocol_error(&format!("cannot encode the frame's head section: {e}")))?;

    let size = HEADER_BYTES + head.len() + body.len();
    let too_large = || HsmError::TooLarge {
        what: "the frame".to_owned(),
        size,
        limit: MAX_FRAME_BYTES,
    };
    if size > MAX_FRAME_BYTES {
        return Err(too_large());
    }
    let length = u32::try_from(size).map_err(|_| too_large())?;
    let head_length = u16::try_from(head.len()).map_err(|_| too_large())?;

    // Reserve the full size first: growing the buffer would leave an unzeroised copy of the body behind.
    let mut frame = Zeroizing::new(Vec::with_capacity(LENGTH_BYTES + size));
    frame.extend_from_slice(&length.to_be_bytes());
    frame.push(VERSION);
    frame.extend_from_slice(&head_length.to_be_bytes());
    frame.extend_from_slice(&head);
    frame.extend_from_slice(body);
    Ok(frame)
}

fn protocol_error(problem: &str) -> HsmError {
    HsmError::Protocol {
        problem: problem.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn label() -> KeyLabel {
        "seal-1".parse().unwrap()
    }

    #[test]
    fn a_frame_has_the_documented_bytes() {
        let frame = encode(&HsmRequest::Sign { label: label() }, b"message").unwrap();
        let head = br#"{"op":"sign","label":"seal-1"}"#;
        let expected = [&[0, 0, 0, 40, 1, 0, 30][..], head, b"message"].concat();
        assert_eq!(*frame, expected);
    }

    #[test]
    fn the_largest_request_fits_a_frame() {
        let request = HsmRequest::Open {
            label: "x".repeat(64).parse().unwrap(),
            aad: vec![0xff; MAX_AAD_BYTES],
            iv: vec![0xff; 16],
        };
        let body = vec![7; MAX_BODY_BYTES + TAG_BYTES];
        request.check_body(&body).unwrap();
        let frame = encode(&request, &body).unwrap();
        assert_eq!(parse::<HsmRequest>(&frame[4..]).unwrap().head, request);
        assert_eq!(
            encode(&request, &[7; MAX_FRAME_BYTES])
                .unwrap_err()
                .to_string(),
            "the frame is 270476 bytes long; the limit is 262144"
        );
    }

    #[test]
    fn every_error_crosses_the_protocol_unchanged() {
        let token = crate::types::HsmTokenId {
            label: "acme".to_owned(),
            serial: "7".to_owned(),
        };
        let tries = crate::types::HsmPinState::FinalTry;
        for error in [
            HsmError::ModuleNotFound {
                path: "/lib/x.so".into(),
            },
            HsmError::NoSuchToken {
                wanted: "w".to_owned(),
                present: vec![token.clone()],
            },
            HsmError::WrongPin { token, tries },
            HsmError::DoesNotOpen {
                label: "seal-1".to_owned(),
            },
            HsmError::Timeout {
                doing: "signing".to_owned(),
                milliseconds: 1_500,
                remedy: Some("wait".to_owned()),
            },
            HsmError::Busy { limit: 64 },
        ] {
            let (head, body) = encode_failure(error.clone());
            assert_eq!(received(&head, &body), error);
        }
    }

    fn received(head: &impl Serialize, body: &[u8]) -> HsmError {
        let frame = encode(head, body).unwrap();
        let reply = parse::<HsmReply>(&frame[4..]).unwrap();
        reply.into_result().unwrap_err()
    }

    #[test]
    fn an_error_of_a_later_release_keeps_its_message_and_its_remedy() {
        let body = br#"{"message":"the token is too hot","remedy":"cool it","more":1}"#;
        let failed = |error| json!({ "reply": "failed", "error": error });

        let error = received(&failed(json!({ "cause": "hot", "degrees": 90 })), body);
        assert_eq!(error.to_string(), "the token is too hot (hot)");
        assert_eq!(error.remedy(), Some("cool it"));

        let busy = failed(json!({ "cause": "busy", "limit": 1, "more": 1 }));
        assert_eq!(received(&busy, body), HsmError::Busy { limit: 1 });
    }

    #[test]
    fn an_errors_head_is_that_of_0_10_0_which_sends_no_body() {
        let error = json!({ "cause": "pkcs11", "call": "C_Sign", "code": "CKR_DEVICE_MEMORY" });
        let old = json!({ "reply": "failed", "error": error });
        let mut error = received(&old, b"");
        assert!(error.remedy().unwrap().starts_with("look up the code"));

        *error.remedy_mut().unwrap() = Some("free some space".to_owned());
        assert_eq!(json!(encode_failure(error).0), old);
    }

    #[test]
    fn a_body_is_never_printed() {
        let frame = encode(&HsmReply::Bytes {}, b"secret").unwrap();
        let parsed = parse::<HsmReply>(&frame[4..]).unwrap();
        assert_eq!(
            format!("{parsed:?}"),
            "HsmFrame { head: Bytes, body: HsmFrameBody(6 bytes) }"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

        #[test]
        fn what_is_encoded_is_parsed(aad: Vec<u8>, iv: Vec<u8>, body: Vec<u8>) {
            let request = HsmRequest::Open { label: label(), aad, iv };
            let frame = encode(&request, &body).unwrap();
            let parsed = parse::<HsmRequest>(&frame[4..]).unwrap();
            prop_assert_eq!(parsed.head, request);
            prop_assert_eq!(parsed.body.as_bytes(), body);
        }

        #[test]
        fn garbage_is_refused_and_never_panics(bytes: Vec<u8>, start in 0_usize..40) {
            let mut frame = encode(&HsmRequest::Sign { label: label() }, b"").unwrap()[4..].to_vec();
            frame.truncate(start);
            frame.extend(bytes);
            let _ = parse::<HsmRequest>(&frame);
            let _ = parse::<HsmReply>(&frame);
        }
    }
}
