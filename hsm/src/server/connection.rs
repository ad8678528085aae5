//! One thread per connection. It sends the greeting, then answers requests until the peer disconnects.

use std::collections::HashMap;
use std::net::Shutdown as Direction;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use zeroize::Zeroizing;

use crate::config::Config;
use crate::token::Pkcs11Token;
use hsm_client::HsmError;
use hsm_client::protocol::{self, HsmFrame, HsmFrameBody, HsmReply, HsmRequest, HsmTransportError};
use hsm_client::types::HsmCiphertext;

use super::MAX_CONNECTIONS;

/// The time limit for receiving a frame after its first byte, and for sending a reply.
const FRAME_TIMEOUT: Duration = Duration::from_secs(5);

/// The live connections and the token they share.
pub(super) struct HsmConnectionSet {
    token: Pkcs11Token<'static>,
    allowed: Vec<u32>,
    live: Mutex<LiveConnections>,
    one_ended: Condvar,
}

#[derive(Default)]
struct LiveConnections {
    next: u64,
    streams: HashMap<u64, UnixStream>,
    stopping: bool,
}

impl HsmConnectionSet {
    pub(super) fn new(token: Pkcs11Token<'static>, config: &Config) -> Self {
        let mut allowed: Vec<u32> = config.allow_users.iter().map(|user| user.uid).collect();
        allowed.extend([0, rustix::process::geteuid().as_raw()]);
        Self {
            token,
            allowed,
            live: Mutex::default(),
            one_ended: Condvar::new(),
        }
    }

    /// Serves `stream` on its own thread, or refuses it and sends the reason as the greeting.
    pub(super) fn serve(self: &Arc<Self>, stream: UnixStream) {
        let admitted = stream
            .set_nonblocking(false)
            .map_err(|e| HsmError::Protocol {
                problem: e.to_string(),
            })
            .and_then(|()| self.admit(&stream));
        let number = match admitted {
            Ok(number) => number,
            Err(error) => {
                tracing::warn!(%error, "refused a connection");
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "the peer may have left already"
                )]
                let _ = send_failure(&stream, error);
                return;
            }
        };

        let this = Arc::clone(self);
        let spawned = std::thread::Builder::new()
            .name(format!("connection {number}"))
            .spawn(move || {
                let guard = LiveConnectionGuard {
                    connections: &this,
                    number,
                };
                this.serve_requests(&stream);
                drop(guard);
            });
        if let Err(e) = spawned {
            tracing::error!(error = %e, "cannot start a thread for a connection");
            self.forget(number);
        }
    }

    /// Closes idle connections at once and lets requests in progress finish. Returns false if that takes longer than
    /// `timeout`.
    pub(super) fn drain(self: &Arc<Self>, timeout: Duration) -> bool {
        let mut live = self.live();
        live.stopping = true;
        for stream in live.streams.values() {
            // Shut down reading only, so a request in progress still gets its reply.
            #[expect(
                clippy::let_underscore_must_use,
                reason = "the peer may have left already"
            )]
            let _ = stream.shutdown(Direction::Read);
        }

        let waited = self
            .one_ended
            .wait_timeout_while(live, timeout, |l| !l.streams.is_empty());
        let (live, _) = waited.unwrap_or_else(PoisonError::into_inner);
        let is_drained = live.streams.is_empty();
        drop(live);

        // The token's last owner closes its session. If that were an ending thread, the process could exit during the
        // call, and the library would crash.
        while is_drained && Arc::strong_count(self) > 1 {
            std::thread::sleep(Duration::from_millis(1));
        }
        is_drained
    }

    fn admit(&self, stream: &UnixStream) -> Result<u64, HsmError> {
        let uid = peer_credentials::peer_uid(stream.as_fd()).map_err(|e| HsmError::Protocol {
            problem: format!("cannot identify the caller: {e}"),
        })?;

        // Whoever connects can use and destroy the token's keys without the PIN.
        if !self.allowed.contains(&uid) {
            return Err(HsmError::PeerNotAllowed { uid });
        }

        let mut live = self.live();

        // Each connection gets a thread, so this also limits the threads.
        if live.streams.len() >= MAX_CONNECTIONS {
            return Err(HsmError::Busy {
                limit: MAX_CONNECTIONS,
            });
        }

        let handle = stream.try_clone().map_err(|e| HsmError::Protocol {
            problem: format!("out of resources: {e}"),
        })?;
        let number = live.next;
        live.next += 1;
        live.streams.insert(number, handle);
        tracing::debug!(number, uid, "connected");
        Ok(number)
    }

    fn serve_requests(&self, stream: &UnixStream) {
        let token = self.token.for_caller(stream);
        let server = env!("CARGO_PKG_VERSION").to_owned();
        let mut sent = send_reply(stream, &HsmReply::Hello { server }, &[]);

        while sent.is_ok() && !self.live().stopping && protocol::wait_for_input(stream) {
            sent = match protocol::receive::<HsmRequest>(stream, Instant::now() + FRAME_TIMEOUT) {
                Ok(HsmFrame { head, body }) => {
                    let (reply, body) = answer(&token, &head, &body);
                    send_reply(stream, &reply, &body)
                }
                Err(HsmTransportError::Closed) => return,
                Err(HsmTransportError::Invalid(error)) => {
                    tracing::warn!(%error, "closed a connection");
                    // The frame boundaries are lost: report the error and close.
                    #[expect(
                        clippy::let_underscore_must_use,
                        reason = "the peer may have left already"
                    )]
                    let _ = send_failure(stream, error);
                    return;
                }
                Err(broken) => Err(broken),
            };
        }

        if let Err(broken) = sent {
            tracing::debug!(?broken, "connection broke");
        }
    }

    fn forget(&self, number: u64) {
        self.live().streams.remove(&number);
        self.one_ended.notify_all();
    }

    /// `LiveConnections` stays consistent, so a poisoned lock is safe to use.
    fn live(&self) -> MutexGuard<'_, LiveConnections> {
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes the connection from the list, even if its thread panics.
struct LiveConnectionGuard<'a> {
    connections: &'a HsmConnectionSet,
    number: u64,
}

impl Drop for LiveConnectionGuard<'_> {
    fn drop(&mut self) {
        self.connections.forget(self.number);
    }
}

fn answer(
    token: &Pkcs11Token<'_>,
    request: &HsmRequest,
    body: &HsmFrameBody,
) -> (HsmReply, Zeroizing<Vec<u8>>) {
    let begun = Instant::now();
    let done = perform(token, request, body.as_bytes());
    let microseconds = begun.elapsed().as_micros();
    let doing = request.description();

    match done {
        Ok(answer) => {
            tracing::debug!(doing, microseconds, "answered");
            answer
        }
        Err(error) => {
            // A missing object is a valid answer. The caller decides whether it is a problem.
            match (request, &error) {
                (
                    HsmRequest::GetData { .. } | HsmRequest::FindNodeKey { .. },
                    HsmError::KeyMissing { .. },
                )
                | (_, HsmError::NoDataObjects { .. } | HsmError::MechanismUnsupported { .. }) => {
                    tracing::debug!(doing, microseconds, %error, "answered");
                }
                _ => tracing::warn!(doing, %error, "a request was refused or failed"),
            }
            let (reply, body) = protocol::encode_failure(error);
            (reply, body.into())
        }
    }
}

fn perform(
    token: &Pkcs11Token<'_>,
    request: &HsmRequest,
    body: &[u8],
) -> Result<(HsmReply, Zeroizing<Vec<u8>>), HsmError> {
    // The client checks this too, but any program of an allowed user can connect.
    request.check_body(body)?;
    let bare = |reply| Ok((reply, Zeroizing::default()));
    let bytes = |bytes: Zeroizing<Vec<u8>>| Ok((HsmReply::Bytes {}, bytes));

    match request {
        HsmRequest::TokenInfo {} => bare(HsmReply::Token {
            info: token.info()?,
        }),
        HsmRequest::CreateSealKey { label } => {
            token.create_seal_key(label)?;
            tracing::info!(%label, "created a seal key");
            bare(HsmReply::Done {})
        }
        HsmRequest::CreateRsaSealKey { label } => {
            let public_key = token.create_rsa_seal_key(label)?;
            tracing::info!(%label, "created an RSA seal key");
            bytes(public_key.into())
        }
        HsmRequest::OpenOaep { label, hash, aad } => {
            bytes(token.open_oaep(label, *hash, aad, body)?)
        }
        HsmRequest::ListKeys { prefix } => bare(HsmReply::Labels {
            labels: token.list_keys(prefix)?,
        }),
        HsmRequest::TryData {} => {
            token.test_data_objects()?;
            bare(HsmReply::Done {})
        }
        HsmRequest::CreateNodeKey { label } => {
            let key = token.create_node_key(label)?;
            tracing::info!(%label, alg = %key.alg, "created a node key");
            bare(HsmReply::NodeKey { key })
        }
        HsmRequest::FindNodeKey { label } => bare(HsmReply::NodeKey {
            key: token.find_node_key(label)?,
        }),
        HsmRequest::SealKeyExists { label } => bare(HsmReply::Exists {
            present: token.seal_key_exists(label)?,
        }),
        HsmRequest::CheckSealKey { label } => {
            token.check_seal_key(label)?;
            bare(HsmReply::Done {})
        }
        HsmRequest::Seal { label, aad } => {
            let HsmCiphertext { iv, ciphertext } = token.seal(label, aad, body)?;
            Ok((HsmReply::Sealed { iv }, ciphertext.into()))
        }
        HsmRequest::Open { label, aad, iv } => {
            let sealed = HsmCiphertext {
                iv: iv.clone(),
                ciphertext: body.to_vec(),
            };
            bytes(token.open(label, aad, &sealed)?)
        }
        HsmRequest::Sign { label } => bytes(token.sign(label, body)?.into()),
        HsmRequest::Random { bytes: count } => bytes(token.random(*count)?),
        HsmRequest::PutData { label } => {
            token.put_data(label, body)?;
            tracing::info!(%label, bytes = body.len(), "wrote a data object");
            bare(HsmReply::Done {})
        }
        HsmRequest::GetData { label } => bytes(token.get_data(label)?.into()),
        HsmRequest::DestroyKey { label } => {
            let destroyed = token.destroy_key(label)?;
            tracing::info!(%label, destroyed, "destroyed a key");
            bare(HsmReply::Done {})
        }
    }
}

fn send_failure(stream: &UnixStream, error: HsmError) -> Result<(), HsmTransportError> {
    let (reply, body) = protocol::encode_failure(error);
    send_reply(stream, &reply, &body)
}

fn send_reply(stream: &UnixStream, reply: &HsmReply, body: &[u8]) -> Result<(), HsmTransportError> {
    protocol::send(stream, reply, body, Instant::now() + FRAME_TIMEOUT)
}
