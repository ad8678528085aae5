//! The blocking client for `dta hsm`.
//!
//! All callers take turns on one open connection, since the token answers one request at a time anyway. Every call has
//! a time limit. If the process restarts, the client reconnects and retries the request once, provided that is safe. It
//! never retries a request that creates a key. In an async program, call it from a blocking thread.

use std::io;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use rustix::net::{RecvFlags, SocketAddrUnix, SocketFlags, SocketType, sockopt};
use zeroize::Zeroizing;

use crate::error::HsmError;
use crate::oaep::OaepHash;
use crate::protocol::{self, HsmFrame, HsmReply, HsmRequest, HsmTransportError, MAX_AAD_BYTES};
use crate::types::{HsmCiphertext, HsmNodeKey, HsmTokenInfo, KeyLabel};

/// The time limit for making an RSA key. A TPM or a smart card may search for primes for minutes.
const RSA_KEYGEN_TIMEOUT: Duration = Duration::from_secs(240);

/// How long the client waits.
#[derive(Debug, Clone, Copy)]
pub struct HsmTimeouts {
    /// How long to wait for the process to accept the connection and send its greeting.
    pub connect: Duration,
    /// How long to wait for the answer to one request.
    pub request: Duration,
}

impl Default for HsmTimeouts {
    /// 3 s to connect and 20 s per request, because creating a key on a network HSM is slow.
    fn default() -> Self {
        Self {
            connect: Duration::from_secs(3),
            request: Duration::from_secs(20),
        }
    }
}

/// A handle to the `dta hsm` process. Clones share one connection.
#[derive(Debug, Clone)]
pub struct HsmClient {
    shared: Arc<HsmClientState>,
}

#[derive(Debug)]
struct HsmClientState {
    socket: PathBuf,
    timeouts: HsmTimeouts,
    connection: Mutex<Option<UnixStream>>,
    reconnects: bool,
}

/// One connection to `dta hsm`, which never reconnects. What a token has proved on it holds for the next request too,
/// even if the socket's path leads elsewhere by then.
#[derive(Debug)]
pub struct PinnedHsmConnection {
    client: HsmClient,
    peer_uid: u32,
}

impl PinnedHsmConnection {
    /// # Errors
    /// As [`HsmClient::connect`].
    pub fn connect(socket: &Path, timeouts: HsmTimeouts) -> Result<Self, HsmError> {
        let stream = HsmClient::new(socket, timeouts).open_connection()?;
        let peer_uid =
            peer_credentials::peer_uid(stream.as_fd()).map_err(|error| HsmError::Io {
                path: socket.into(),
                problem: error.to_string(),
            })?;

        let shared = Arc::new(HsmClientState {
            socket: socket.to_owned(),
            timeouts,
            connection: Mutex::new(Some(stream)),
            reconnects: false,
        });
        Ok(Self {
            client: HsmClient { shared },
            peer_uid,
        })
    }

    /// A client whose requests all fail with [`HsmError::ConnectionLost`] once the connection has ended.
    pub fn client(&self) -> &HsmClient {
        &self.client
    }

    /// The user id of the process that listens on the socket, according to the kernel.
    pub fn peer_uid(&self) -> u32 {
        self.peer_uid
    }
}

impl HsmClient {
    /// Connects to the process at `socket` and reads its greeting.
    ///
    /// # Errors
    /// [`HsmError::NotRunning`], [`HsmError::PeerNotAllowed`], [`HsmError::Busy`],
    /// [`HsmError::Timeout`], [`HsmError::Protocol`].
    pub fn connect(socket: &Path) -> Result<Self, HsmError> {
        let client = Self::new(socket, HsmTimeouts::default());
        let connection = client.open_connection()?;
        *client.connection() = Some(connection);
        Ok(client)
    }

    /// A handle that connects on its first request, for callers that start before the process does.
    pub fn new(socket: &Path, timeouts: HsmTimeouts) -> Self {
        let socket = socket.to_path_buf();
        Self {
            shared: Arc::new(HsmClientState {
                socket,
                timeouts,
                connection: Mutex::new(None),
                reconnects: true,
            }),
        }
    }

    pub fn socket(&self) -> &Path {
        &self.shared.socket
    }

    /// The token's description of itself. A token that answers may still have lost its keys: see
    /// [`HsmClient::check_seal_key`].
    ///
    /// # Errors
    /// If the token cannot be reached.
    pub fn token_info(&self) -> Result<HsmTokenInfo, HsmError> {
        match self.call(&HsmRequest::TokenInfo {}, &[])?.head {
            HsmReply::Token { info } => Ok(info),
            other => Err(unexpected(&other)),
        }
    }

    /// Creates an AES-256 seal key (`CKM_AES_KEY_GEN`): sensitive, not extractable, for encryption and decryption only.
    /// Reads its attributes back to check them.
    ///
    /// # Errors
    /// [`HsmError::AlreadyExists`]: nothing is overwritten. [`HsmError::UnsafeKey`]: the token did
    /// not honour the attributes; the key has been destroyed again.
    pub fn create_seal_key(&self, label: &str) -> Result<(), HsmError> {
        self.execute(
            &HsmRequest::CreateSealKey {
                label: label.parse()?,
            },
            &[],
        )
    }

    /// Creates an RSA seal key, and returns its public key.
    pub fn create_rsa_seal_key(&self, label: &str) -> Result<Vec<u8>, HsmError> {
        let label = label.parse()?;
        Ok(self
            .call_for_bytes(&HsmRequest::CreateRsaSealKey { label }, &[])?
            .to_vec())
    }

    pub fn open_oaep(
        &self,
        label: &str,
        hash: OaepHash,
        aad: &[u8],
        ciphertext: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        let label = label.parse()?;
        let aad = bounded_aad(aad)?;
        self.call_for_bytes(&HsmRequest::OpenOaep { label, hash, aad }, ciphertext)
    }

    /// Up to 500 labels of secret and private keys that begin with `prefix`. The prefixes `dta-log-` and `dta-admin-`
    /// list data objects.
    pub fn list_keys(&self, prefix: &str) -> Result<Vec<KeyLabel>, HsmError> {
        let prefix = prefix.parse()?;
        match self.call(&HsmRequest::ListKeys { prefix }, &[])?.head {
            HsmReply::Labels { labels } => Ok(labels),
            other => Err(unexpected(&other)),
        }
    }

    /// Makes later requests see what the token holds now.
    ///
    /// Some libraries, such as tpm2-pkcs11 and OpenSC, read their token only when they start. They miss a key or an object
    /// that another process has changed since. Every release of `dta hsm` restarts the library before it lists keys.
    pub fn refresh(&self) -> Result<(), HsmError> {
        self.list_keys("dta-refresh").map(drop)
    }

    pub fn test_data_objects(&self) -> Result<(), HsmError> {
        self.execute(&HsmRequest::TryData {}, &[])
    }

    /// Creates a signing key: Ed25519 (`CKM_EC_EDWARDS_KEY_PAIR_GEN`) if the token signs the longest message with it,
    /// otherwise ECDSA P-256 (`CKM_EC_KEY_PAIR_GEN`). Verifies that signature outside the token.
    pub fn create_node_key(&self, label: &str) -> Result<HsmNodeKey, HsmError> {
        self.call_for_node_key(&HsmRequest::CreateNodeKey {
            label: label.parse()?,
        })
    }

    /// The public half of the node key with this label.
    pub fn find_node_key(&self, label: &str) -> Result<HsmNodeKey, HsmError> {
        self.call_for_node_key(&HsmRequest::FindNodeKey {
            label: label.parse()?,
        })
    }

    /// Whether the token has a seal key with this label. Does not check its attributes.
    ///
    /// # Errors
    /// If the token cannot be reached.
    pub fn seal_key_exists(&self, label: &str) -> Result<bool, HsmError> {
        match self
            .call(
                &HsmRequest::SealKeyExists {
                    label: label.parse()?,
                },
                &[],
            )?
            .head
        {
            HsmReply::Exists { present } => Ok(present),
            other => Err(unexpected(&other)),
        }
    }

    /// The health check: checks the key's attributes, then seals and opens a random value. Only using a real key
    /// reveals a removed token, because sessions and random numbers keep working.
    ///
    /// # Errors
    /// [`HsmError::KeyMissing`], [`HsmError::UnsafeKey`], [`HsmError::TokenRemoved`], or the reason why the token
    /// cannot be reached.
    pub fn check_seal_key(&self, label: &str) -> Result<(), HsmError> {
        self.execute(
            &HsmRequest::CheckSealKey {
                label: label.parse()?,
            },
            &[],
        )
    }

    /// AES-256-GCM inside the token with a fresh IV and a 128-bit tag.
    /// At most 32,768 bytes of plaintext and 4,096 of AAD.
    pub fn seal(
        &self,
        label: &str,
        aad: &[u8],
        plaintext: &[u8],
    ) -> Result<HsmCiphertext, HsmError> {
        let request = HsmRequest::Seal {
            label: label.parse()?,
            aad: bounded_aad(aad)?,
        };
        let HsmFrame { head, body } = self.call(&request, plaintext)?;
        match head {
            HsmReply::Sealed { iv } => Ok(HsmCiphertext {
                iv,
                ciphertext: body.as_bytes().to_vec(),
            }),
            other => Err(unexpected(&other)),
        }
    }

    /// Decrypts the output of [`HsmClient::seal`].
    ///
    /// # Errors
    /// [`HsmError::DoesNotOpen`] if the HSM works but the ciphertext, IV, AAD or key is wrong.
    pub fn open(
        &self,
        label: &str,
        aad: &[u8],
        sealed: &HsmCiphertext,
    ) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        let request = HsmRequest::Open {
            label: label.parse()?,
            aad: bounded_aad(aad)?,
            iv: sealed.iv.clone(),
        };
        self.call_for_bytes(&request, &sealed.ciphertext)
    }

    /// Signs `message` (at most 131,072 bytes) with the node key. Returns 64 bytes: Ed25519 over the message, or P-256
    /// `r || s` over its SHA-256. The caller adds its own domain prefix.
    pub fn sign(&self, label: &str, message: &[u8]) -> Result<Vec<u8>, HsmError> {
        let bytes = self.call_for_bytes(
            &HsmRequest::Sign {
                label: label.parse()?,
            },
            message,
        )?;
        Ok(bytes.to_vec())
    }

    /// Random bytes from the token (`C_GenerateRandom`), at most 4,096.
    pub fn random(&self, bytes: usize) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        self.call_for_bytes(&HsmRequest::Random { bytes }, &[])
    }

    /// Creates or replaces the private data object (`CKO_DATA`) with this label. At most 32,768 bytes.
    ///
    /// # Errors
    /// [`HsmError::NoDataObjects`] if the token does not support data objects.
    pub fn put_data(&self, label: &str, bytes: &[u8]) -> Result<(), HsmError> {
        self.execute(
            &HsmRequest::PutData {
                label: label.parse()?,
            },
            bytes,
        )
    }

    /// As [`HsmClient::put_data`], but does nothing if the token does not support data objects.
    pub fn put_data_if_kept(&self, label: &str, bytes: &[u8]) -> Result<(), HsmError> {
        match self.put_data(label, bytes) {
            Err(HsmError::NoDataObjects { .. }) => Ok(()),
            done => done,
        }
    }

    /// The value of the private data object with this label.
    ///
    /// # Errors
    /// [`HsmError::KeyMissing`] when there is none.
    pub fn get_data(&self, label: &str) -> Result<Vec<u8>, HsmError> {
        let bytes = self.call_for_bytes(
            &HsmRequest::GetData {
                label: label.parse()?,
            },
            &[],
        )?;
        Ok(bytes.to_vec())
    }

    /// Destroys the seal key or node key with this label. A missing key is not an error.
    ///
    /// # Errors
    /// If the token cannot be reached.
    pub fn destroy_key(&self, label: &str) -> Result<(), HsmError> {
        self.execute(
            &HsmRequest::DestroyKey {
                label: label.parse()?,
            },
            &[],
        )
    }

    fn execute(&self, request: &HsmRequest, body: &[u8]) -> Result<(), HsmError> {
        match self.call(request, body)?.head {
            HsmReply::Done {} => Ok(()),
            other => Err(unexpected(&other)),
        }
    }

    fn call_for_node_key(&self, request: &HsmRequest) -> Result<HsmNodeKey, HsmError> {
        match self.call(request, &[])?.head {
            HsmReply::NodeKey { key } => Ok(key),
            other => Err(unexpected(&other)),
        }
    }

    fn call_for_bytes(
        &self,
        request: &HsmRequest,
        body: &[u8],
    ) -> Result<Zeroizing<Vec<u8>>, HsmError> {
        let HsmFrame { head, body } = self.call(request, body)?;
        match head {
            HsmReply::Bytes {} => Ok(body.into_bytes()),
            other => Err(unexpected(&other)),
        }
    }

    /// Sends one request and reads the reply. A failure that the process reports becomes this call's error.
    fn call(&self, request: &HsmRequest, body: &[u8]) -> Result<HsmFrame<HsmReply>, HsmError> {
        request.check_body(body)?;

        let deadline = Instant::now() + self.timeout_for(request);
        let mut connection = self.connection();
        let mut outcome = self.exchange(&mut connection, request, body, deadline);

        // The process may have performed the request before the connection broke.
        if matches!(outcome, Err(HsmError::ConnectionLost { .. })) && request.is_idempotent() {
            outcome = self.exchange(&mut connection, request, body, deadline);
        }

        outcome?.into_result()
    }

    /// Keeps the connection only after a complete reply. Otherwise a late reply could be mistaken for the reply to the
    /// next request.
    fn exchange(
        &self,
        connection: &mut Option<UnixStream>,
        request: &HsmRequest,
        body: &[u8],
        deadline: Instant,
    ) -> Result<HsmFrame<HsmReply>, HsmError> {
        let broken =
            |broken| self.transport_error(broken, request.description(), self.timeout_for(request));
        let stream = match connection.take().filter(is_idle_and_open) {
            Some(stream) => stream,
            None if self.shared.reconnects => self.open_connection()?,
            None => return Err(broken(HsmTransportError::Lost)),
        };

        protocol::send(&stream, request, body, deadline).map_err(broken)?;
        let frame = protocol::receive(&stream, deadline).map_err(broken)?;
        *connection = Some(stream);
        Ok(frame)
    }

    fn timeout_for(&self, request: &HsmRequest) -> Duration {
        match request {
            HsmRequest::CreateRsaSealKey { .. } => RSA_KEYGEN_TIMEOUT,
            // Listing keys restarts the library and logs in, which takes a smart card seconds.
            HsmRequest::ListKeys { .. } => HsmTimeouts::default()
                .request
                .max(self.shared.timeouts.request),
            _ => self.shared.timeouts.request,
        }
    }

    fn open_connection(&self) -> Result<UnixStream, HsmError> {
        let wait = self.shared.timeouts.connect;
        let deadline = Instant::now() + wait;
        let stream =
            connect_with_timeout(&self.shared.socket, wait).map_err(|e| match e.kind() {
                io::ErrorKind::WouldBlock | io::ErrorKind::TimedOut => {
                    self.timeout("connecting", wait)
                }
                _ => HsmError::NotRunning {
                    socket: self.shared.socket.clone(),
                    problem: e.to_string(),
                },
            })?;

        let greeting = protocol::receive::<HsmReply>(&stream, deadline)
            .map_err(|broken| self.transport_error(broken, "waiting for its greeting", wait))?;
        match greeting.into_result()?.head {
            HsmReply::Hello { .. } => Ok(stream),
            other => Err(unexpected(&other)),
        }
    }

    fn transport_error(
        &self,
        broken: HsmTransportError,
        doing: &str,
        waited: Duration,
    ) -> HsmError {
        match broken {
            HsmTransportError::Closed | HsmTransportError::Lost => HsmError::ConnectionLost {
                socket: self.shared.socket.clone(),
            },
            HsmTransportError::TimedOut => self.timeout(doing, waited),
            HsmTransportError::Invalid(error) => error,
        }
    }

    fn timeout(&self, doing: &str, waited: Duration) -> HsmError {
        HsmError::timeout(doing, waited)
    }

    /// A caller takes the connection out while using it, so a poisoned lock is safe to use.
    fn connection(&self) -> MutexGuard<'_, Option<UnixStream>> {
        self.shared
            .connection
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Whether the connection is still open and the peer has sent nothing since the last reply.
fn is_idle_and_open(stream: &UnixStream) -> bool {
    let mut byte = [0; 1];
    let flags = RecvFlags::PEEK | RecvFlags::DONTWAIT;
    matches!(
        rustix::net::recv(stream, &mut byte, flags),
        Err(rustix::io::Errno::WOULDBLOCK)
    )
}

/// `UnixStream::connect` would wait without limit for a process whose queue is full.
fn connect_with_timeout(socket: &Path, wait: Duration) -> io::Result<UnixStream> {
    let family = rustix::net::AddressFamily::UNIX;
    let fd = rustix::net::socket_with(family, SocketType::STREAM, SocketFlags::CLOEXEC, None)?;
    sockopt::set_socket_timeout(&fd, sockopt::Timeout::Send, Some(wait))?;
    rustix::net::connect(&fd, &SocketAddrUnix::new(socket)?)?;
    Ok(UnixStream::from(fd))
}

fn bounded_aad(aad: &[u8]) -> Result<Vec<u8>, HsmError> {
    if aad.len() > MAX_AAD_BYTES {
        let what = "the AAD".to_owned();
        return Err(HsmError::TooLarge {
            what,
            size: aad.len(),
            limit: MAX_AAD_BYTES,
        });
    }
    Ok(aad.to_vec())
}

fn unexpected(reply: &HsmReply) -> HsmError {
    HsmError::Protocol {
        problem: format!("the reply does not match the request: {reply:?}"),
    }
}
