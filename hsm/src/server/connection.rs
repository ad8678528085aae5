//! One thread per connection. It sends the greeting, then answers requests until the peer disconnects.

use std::collections::HashMap;
use std::net::Shutdown as Direction;
use std::os::unix::net::UnixStream;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use zeroize::Zeroizing;

use crate::config::Config;
use crate::token::Token;
use hsm_client::HsmError;
use hsm_client::protocol::{self, Body, Broken, Frame, Reply, Request};
use hsm_client::types::Sealed;

use super::{MAX_CONNECTIONS, peer};

/// The time limit for receiving a frame after its first byte, and for sending a reply.
const FRAME_WITHIN: Duration = Duration::from_secs(5);

/// The live connections and the token they share.
pub(super) struct Connections {
    token: Token<'static>,
    allowed: Vec<u32>,
    live: Mutex<Live>,
    one_ended: Condvar,
}

#[derive(Default)]
struct Live {
    next: u64,
    streams: HashMap<u64, UnixStream>,
    stopping: bool,
}

impl Connections {
    pub(super) fn new(token: Token<'static>, config: &Config) -> Self {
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
                // Best effort: the peer may have left already.
                let _ = say(&stream, &Reply::Failed { error }, &[]);
                return;
            }
        };

        let this = Arc::clone(self);
        let spawned = std::thread::Builder::new()
            .name(format!("connection {number}"))
            .spawn(move || {
                let ended = Ended {
                    connections: &this,
                    number,
                };
                this.converse(&stream);
                drop(ended);
            });
        if let Err(e) = spawned {
            tracing::error!(error = %e, "cannot start a thread for a connection");
            self.forget(number);
        }
    }

    /// Closes idle connections at once and lets requests in progress finish. Returns false if that takes longer than
    /// `timeout`.
    pub(super) fn drain(self: &Arc<Self>, within: Duration) -> bool {
        let mut live = self.live();
        live.stopping = true;
        for stream in live.streams.values() {
            // Shut down reading only, so a request in progress still gets its reply.
            let _ = stream.shutdown(Direction::Read);
        }

        let waited = self
            .one_ended
            .wait_timeout_while(live, within, |l| !l.streams.is_empty());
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
        let uid = peer::user_of(stream).map_err(|e| HsmError::Protocol {
            problem: format!("cannot identify the caller: {e}"),
        })?;
        if !self.allowed.contains(&uid) {
            return Err(HsmError::PeerNotAllowed { uid });
        }

        let mut live = self.live();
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

    fn converse(&self, stream: &UnixStream) {
        let token = self.token.for_caller(stream);
        let server = env!("CARGO_PKG_VERSION").to_owned();
        let mut kept = say(stream, &Reply::Hello { server }, &[]);

        while kept.is_ok() && !self.live().stopping && protocol::wait_for_input(stream) {
            kept = match protocol::receive::<Request>(stream, Instant::now() + FRAME_WITHIN) {
                Ok(Frame { head, body }) => {
                    let (reply, body) = answer(&token, &head, &body);
                    say(stream, &reply, &body)
                }
                Err(Broken::Closed) => return,
                Err(Broken::Invalid(error)) => {
                    tracing::warn!(%error, "closed a connection");
                    // The frame boundaries are lost: report the error and close.
                    let _ = say(stream, &Reply::Failed { error }, &[]);
                    return;
                }
                Err(broken) => Err(broken),
            };
        }

        if let Err(broken) = kept {
            tracing::debug!(?broken, "connection broke");
        }
    }

    fn forget(&self, number: u64) {
        self.live().streams.remove(&number);
        self.one_ended.notify_all();
    }

    /// `Live` stays consistent, so a poisoned lock is safe to use.
    fn live(&self) -> MutexGuard<'_, Live> {
        self.live.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Removes the connection from the list, even if its thread panics.
struct Ended<'a> {
    connections: &'a Connections,
    number: u64,
}

impl Drop for Ended<'_> {
    fn drop(&mut self) {
        self.connections.forget(self.number);
    }
}

fn answer(token: &Token<'_>, request: &Request, body: &Body) -> (Reply, Zeroizing<Vec<u8>>) {
    let begun = Instant::now();
    let done = perform(token, request, body.as_bytes());
    let microseconds = begun.elapsed().as_micros();
    let doing = request.doing();

    match done {
        Ok(answer) => {
            tracing::debug!(doing, microseconds, "answered");
            answer
        }
        Err(error) => {
            // A missing object is a valid answer. The caller decides whether it is a problem.
            match (request, &error) {
                (
                    Request::GetData { .. } | Request::FindNodeKey { .. },
                    HsmError::KeyMissing { .. },
                )
                | (_, HsmError::NoDataObjects { .. } | HsmError::MechanismUnsupported { .. }) => {
                    tracing::debug!(doing, microseconds, %error, "answered");
                }
                _ => tracing::warn!(doing, %error, "a request was refused or failed"),
            }
            (Reply::Failed { error }, Zeroizing::default())
        }
    }
}

fn perform(
    token: &Token<'_>,
    request: &Request,
    body: &[u8],
) -> Result<(Reply, Zeroizing<Vec<u8>>), HsmError> {
    request.check_body(body)?;
    let bare = |reply| Ok((reply, Zeroizing::default()));
    let bytes = |bytes: Zeroizing<Vec<u8>>| Ok((Reply::Bytes {}, bytes));

    match request {
        Request::TokenInfo {} => bare(Reply::Token {
            info: token.info()?,
        }),
        Request::CreateSealKey { label } => {
            token.create_seal_key(label)?;
            tracing::info!(%label, "created a seal key");
            bare(Reply::Done {})
        }
        Request::CreateRsaSealKey { label } => {
            let public_key = token.create_rsa_seal_key(label)?;
            tracing::info!(%label, "created an RSA seal key");
            bytes(public_key.into())
        }
        Request::OpenOaep { label, hash, aad } => bytes(token.open_oaep(label, *hash, aad, body)?),
        Request::ListKeys { prefix } => bare(Reply::Labels {
            labels: token.list_keys(prefix)?,
        }),
        Request::TryData {} => {
            token.try_data()?;
            bare(Reply::Done {})
        }
        Request::CreateNodeKey { label } => {
            let key = token.create_node_key(label)?;
            tracing::info!(%label, alg = %key.alg, "created a node key");
            bare(Reply::NodeKey { key })
        }
        Request::FindNodeKey { label } => bare(Reply::NodeKey {
            key: token.find_node_key(label)?,
        }),
        Request::SealKeyExists { label } => bare(Reply::Exists {
            present: token.seal_key_exists(label)?,
        }),
        Request::CheckSealKey { label } => {
            token.check_seal_key(label)?;
            bare(Reply::Done {})
        }
        Request::Seal { label, aad } => {
            let Sealed { iv, ciphertext } = token.seal(label, aad, body)?;
            Ok((Reply::Sealed { iv }, ciphertext.into()))
        }
        Request::Open { label, aad, iv } => {
            let sealed = Sealed {
                iv: iv.clone(),
                ciphertext: body.to_vec(),
            };
            bytes(token.open(label, aad, &sealed)?)
        }
        Request::Sign { label } => bytes(token.sign(label, body)?.into()),
        Request::Random { bytes: count } => bytes(token.random(*count)?),
        Request::PutData { label } => {
            token.put_data(label, body)?;
            tracing::info!(%label, bytes = body.len(), "wrote a data object");
            bare(Reply::Done {})
        }
        Request::GetData { label } => bytes(token.get_data(label)?.into()),
        Request::DestroyKey { label } => {
            let destroyed = token.destroy_key(label)?;
            tracing::info!(%label, destroyed, "destroyed a key");
            bare(Reply::Done {})
        }
    }
}

fn say(stream: &UnixStream, reply: &Reply, body: &[u8]) -> Result<(), Broken> {
    protocol::send(stream, reply, body, Instant::now() + FRAME_WITHIN)
}
