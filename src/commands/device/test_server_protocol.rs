//! The messages between the test device and the test M-Pin server: one JSON object per line.
//!
//! ```text
//! device  {"version":1,"mpin_id":"...","day":20777,"u":"..."}     day only under a permit
//! server  {"reply":"challenge","y":"..."}                         "challenge-with-proof" under --require-proof
//! device  {"v":"..."}                                             then with "proof", made for `y`
//! server  {"reply":"accepted"}  or  {"reply":"bad-pin"}
//! ```
//!
//! The server may replace any of its lines with `{"reply":"refused","reason":"..."}`, plus a `remedy` if there is one.
//! Points are 48 bytes of compressed G1 in hexadecimal. `y` is 32 bytes, big endian. No line is longer than
//! `MAX_LINE_LEN` bytes.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use thiserror::Error;

/// The only version of this protocol.
pub(super) const VERSION: u8 = 1;
/// The maximum line length, in bytes.
const MAX_LINE_LEN: u64 = 4096;
/// How long either side waits for the other. The user has typed the PIN before the first line.
const IO_TIMEOUT: Duration = Duration::from_secs(10);

/// The device's first line: who logs in, the day, and `U`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeviceHello {
    pub version: u8,
    pub mpin_id: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub day: Option<u32>,
    pub u: String,
}

/// The device's second line: `V`.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ChallengeResponse {
    pub v: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proof: Option<String>,
}

/// Any line that the server sends.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "reply", rename_all = "kebab-case", deny_unknown_fields)]
pub enum TestServerReply {
    Challenge {
        y: String,
    },
    /// A kind of its own, because earlier devices and servers refuse members that they do not know.
    ChallengeWithProof {
        y: String,
    },
    Accepted,
    BadPin,
    Refused {
        reason: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        remedy: Option<String>,
    },
}

/// Why a line could not be exchanged.
#[derive(Debug, Error)]
pub(super) enum JsonLineError {
    #[error("the connection broke")]
    Io(#[from] io::Error),
    #[error("the other side hung up")]
    Closed,
    #[error("a line is longer than {MAX_LINE_LEN} bytes")]
    TooLong,
    #[error("a line does not follow the protocol")]
    Json(#[from] serde_json::Error),
}

/// One connection, line by line.
pub(super) struct JsonLineStream {
    stream: BufReader<TcpStream>,
}

impl JsonLineStream {
    pub(super) fn new(stream: TcpStream) -> io::Result<Self> {
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;
        stream.set_nodelay(true)?;
        Ok(Self {
            stream: BufReader::new(stream),
        })
    }

    pub(super) fn send(&mut self, message: &impl Serialize) -> Result<(), JsonLineError> {
        let mut line = serde_json::to_vec(message)?;
        line.push(b'\n');
        self.stream.get_mut().write_all(&line)?;
        Ok(())
    }

    pub(super) fn receive<T: DeserializeOwned>(&mut self) -> Result<T, JsonLineError> {
        let mut line = Vec::new();
        (&mut self.stream)
            .take(MAX_LINE_LEN)
            .read_until(b'\n', &mut line)?;

        match line.last() {
            None => Err(JsonLineError::Closed),
            Some(b'\n') => Ok(serde_json::from_slice(&line)?),
            Some(_) if line.len() as u64 == MAX_LINE_LEN => Err(JsonLineError::TooLong),
            Some(_) => Err(JsonLineError::Closed),
        }
    }
}
