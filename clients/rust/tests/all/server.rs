//! A test D-TA on a real TLS socket, built from the wire types. Tests can make it misbehave.
//!
//! It enforces the rules for requests. If a request breaks the profile or reuses a nonce, it returns a signed problem,
//! which fails the test.

use std::collections::{HashSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use audit::{Hash, LogOrigin, TreeHead, VerifierKey};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use hyper_util::server::conn::auto;
use mpin::{MasterSecret, Suite};
use rustls_pki_types::PrivateKeyDer;
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;
use wire::api::{
    AUTHORITY_PATH, AuthorityIdHex, AuthorityInfo, CommitmentHex, CustomerInfo, LOG_PATH, LogProof,
    LogProofs, NDJSON_MEDIA_TYPE, NodeKeyInfo, TIME_PERMITS_PATH,
};
use wire::keys::{SignatureAlgorithm, SigningKey, VerifyingKey};
use wire::problem::MEDIA_TYPE;
use wire::signature::{
    RequestBinding, RequestCredential, RequestParts, ResponseKeyStatement, ResponseToSign,
    VerificationContext, VerifiedRequest, sign_response, verify_request,
};
use wire::{Problem, ProblemType};

/// How a hostile D-TA or an impostor misbehaves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DtaMisbehaviour {
    None,
    /// Omits the signature from replies to signed requests.
    Unsigned,
    /// Answers `sealed`, unsigned.
    Sealed,
    /// Shows its name, but no response key.
    NoResponseKey,
    /// Returns a signed refusal.
    Refuse,
    /// Certifies its response key with another node key.
    OtherNodeKey,
    /// Signs replies with a key that is not certified.
    OtherResponseKey,
    /// Changes the body after signing.
    AlteredBody,
    /// Changes the status after signing.
    AlteredStatus,
    /// Answers every request with its first reply to a signed request.
    Replay,
    /// Makes shares with another master secret, proofs included.
    OtherSecret,
    /// Names another commitment.
    OtherCommitment,
    /// Names another key version.
    OtherVersion,
    /// Names another key version from the second chunk on.
    LaterVersion,
    /// Says that its key is one party's part of a group's key.
    Part,
    /// Reports an identity as revoked that nobody has asked about.
    RevokedStranger,
    /// Signs its chunks for another request.
    ForeignChunks,
    /// Sends a proof of knowledge made for another customer's key.
    OtherKnowledge,
    /// Publishes a commitment without a proof of knowledge.
    NoKnowledge,
    /// Leaves the proof out.
    NoProof,
    /// Makes the share of another identity, or the permit of another day.
    OtherPerson,
    /// Labels the permits with the wrong days.
    OtherDays,
    /// Leaves the last permit out.
    FewerPermits,
    /// Ends a stream before its last chunk, always.
    Cut,
    /// Ends a stream before its last chunk, but resumes when asked again.
    CutOnce,
    /// Marks the first chunk as the last.
    EarlyLast,
    /// Sends the chunks in another order.
    Swapped,
    /// Ends a stream with a reason.
    Broken,
    /// Reports the first identity of each chunk as revoked.
    Revoked,
    /// Sends a share that is not a point.
    NoPoint,
    /// Adds a point of order 3 to one permit of each chunk, such that the proof holds.
    OutsideTheGroup,
    /// Does not seal its replies, even if the request names a recipient.
    Open,
    /// Seals its replies to another key.
    OtherRecipient,
    /// Seals its replies for another request.
    OtherRequest,
    /// Sends a reply in an undocumented form.
    OtherForm,
    /// Sends two megabytes.
    Endless,
    /// Never answers.
    Silent,
    /// Sends a checkpoint signed by another node key.
    OtherCheckpoint,
    /// Grows its log by one entry per reply, and answers later requests faster.
    GrowingLog,
}

/// How a valid request fails.
#[derive(Clone, Debug)]
pub(crate) enum InjectedFailure {
    /// The connection ends.
    HangUp,
    /// A signed problem.
    Signed(Problem),
    /// An unsigned problem, such as a proxy sends.
    Unsigned(Problem),
    /// An error page from a server that is not a D-TA.
    Page(u16),
    /// A signed reply with this status, media type and body.
    Reply(u16, &'static str, Vec<u8>),
}

/// A running D-TA.
pub(crate) struct TestDta {
    pub(crate) name: &'static str,
    pub(crate) address: SocketAddr,
    pub(crate) ca_pem: String,
    pub(crate) authority: AuthorityIdHex,
    pub(crate) suite: Suite,
    pub(crate) node_key: VerifyingKey,
    pub(crate) commitment: CommitmentHex,
    state: Arc<Mutex<TestDtaState>>,
}

pub(crate) struct TestDtaState {
    pub(crate) misbehaviour: DtaMisbehaviour,
    pub(crate) authority: AuthorityIdHex,
    public_authority: String,
    customer: VerifyingKey,
    pub(crate) suite: Suite,
    pub(crate) master: MasterSecret,
    node: SigningKey,
    response: SigningKey,
    response_created: u64,
    nonces: HashSet<String>,
    first_reply: Option<TestDtaReply>,
    calls: usize,
    bodies: Vec<String>,
    /// How many signed requests asked for version 2 of the proof. Like an earlier release, it only has version 1.
    v2_proof_requests: usize,
    failures: VecDeque<InjectedFailure>,
    log: TreeHead,
    /// The proofs that it serves, if it shows its log at all.
    proofs: Option<Vec<LogProof>>,
}

#[derive(Clone)]
struct TestDtaReply {
    status: u16,
    headers: Vec<(&'static str, String)>,
    body: Vec<u8>,
}

/// What distinguishes one D-TA of a test from another.
pub(crate) struct TestDtaSetup {
    pub(crate) name: &'static str,
    pub(crate) suite: Suite,
    pub(crate) master: MasterSecret,
    pub(crate) node: SignatureAlgorithm,
    /// The protocols it offers: `h2`, `http/1.1`.
    pub(crate) protocols: &'static [&'static [u8]],
    pub(crate) tls: &'static rustls::SupportedProtocolVersion,
}

impl TestDtaSetup {
    pub(crate) fn named(name: &'static str) -> TestDtaSetup {
        TestDtaSetup {
            name,
            suite: Suite::Ro,
            master: MasterSecret::random().unwrap(),
            node: SignatureAlgorithm::Ed25519,
            protocols: &[b"h2", b"http/1.1"],
            tls: &rustls::version::TLS13,
        }
    }
}

impl TestDta {
    pub(crate) async fn start(setup: TestDtaSetup, customer: &VerifyingKey) -> TestDta {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let certified = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
        let node = SigningKey::generate(setup.node).unwrap();
        let mut id = [0; 32];
        getrandom::fill(&mut id).unwrap();
        let authority = AuthorityIdHex::from_bytes(id);
        let commitment = CommitmentHex::from_bytes(setup.master.commitment().to_compressed());
        let node_key = node.verifying_key().clone();
        let state = Arc::new(Mutex::new(TestDtaState {
            misbehaviour: DtaMisbehaviour::None,
            authority,
            public_authority: address.to_string(),
            customer: customer.clone(),
            suite: setup.suite,
            master: setup.master,
            node,
            response: SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap(),
            response_created: now(),
            nonces: HashSet::new(),
            first_reply: None,
            calls: 0,
            bodies: Vec::new(),
            v2_proof_requests: 0,
            failures: VecDeque::new(),
            proofs: None,
            log: TreeHead {
                size: 3,
                root: Hash::from([1; 32]),
            },
        }));
        let key = PrivateKeyDer::try_from(certified.signing_key.serialize_der()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let mut tls = rustls::ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[setup.tls])
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certified.cert.der().clone()], key)
            .unwrap();
        tls.alpn_protocols = setup.protocols.iter().map(|name| name.to_vec()).collect();
        tokio::spawn(serve(
            listener,
            TlsAcceptor::from(Arc::new(tls)),
            Arc::clone(&state),
        ));
        TestDta {
            name: setup.name,
            address,
            ca_pem: certified.cert.pem(),
            authority,
            suite: setup.suite,
            node_key,
            commitment,
            state,
        }
    }

    pub(crate) fn misbehave(&self, misbehaviour: DtaMisbehaviour) {
        self.state.lock().unwrap().misbehaviour = misbehaviour;
    }

    /// How many signed requests were answered, including those for the response key.
    pub(crate) fn calls(&self) -> usize {
        self.state.lock().unwrap().calls
    }

    pub(crate) fn v2_proof_requests(&self) -> usize {
        self.state.lock().unwrap().v2_proof_requests
    }

    /// The bodies of the replies to signed requests, as sent.
    pub(crate) fn bodies(&self) -> Vec<String> {
        self.state.lock().unwrap().bodies.clone()
    }

    /// Reports this log size and root from now on.
    pub(crate) fn show_log(&self, size: u64, root: u8) {
        self.state.lock().unwrap().log = TreeHead {
            size,
            root: Hash::from([root; 32]),
        };
    }

    /// Shows a log of two entries, and proves that it begins with the log of `show_log(1, root)`.
    pub(crate) fn prove_growth_from(&self, root: u8) {
        let leaf = Hash::from([root; 32]);
        let mut state = self.state.lock().unwrap();
        state.log = TreeHead {
            size: 2,
            root: base::sha256(&[&[1_u8][..], &leaf.0, &leaf.0].concat()),
        };
        state.proofs = Some(vec![LogProof {
            size: 1,
            root: leaf,
            hashes: vec![leaf],
        }]);
    }

    /// The checkpoint that it currently sends.
    pub(crate) fn checkpoint(&self) -> String {
        self.state.lock().unwrap().checkpoint()
    }

    /// Makes the next valid requests fail, one with each of `failures`.
    pub(crate) fn fail_next(&self, failures: Vec<InjectedFailure>) {
        self.state.lock().unwrap().failures = failures.into();
    }

    /// Simulates another unlock, with a new response key created `seconds_later` after the first.
    pub(crate) fn unlock_anew(&self, seconds_later: i64) {
        let mut state = self.state.lock().unwrap();
        state.response = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        state.response_created = state
            .response_created
            .checked_add_signed(seconds_later)
            .unwrap();
    }
}

async fn serve(listener: TcpListener, acceptor: TlsAcceptor, state: Arc<Mutex<TestDtaState>>) {
    loop {
        let (tcp, _) = listener.accept().await.unwrap();
        let acceptor = acceptor.clone();
        let state = Arc::clone(&state);
        tokio::spawn(async move {
            // The handshake fails here if the client does not trust the certificate.
            let Ok(tls) = acceptor.accept(tcp).await else {
                return;
            };
            let service = service_fn(|request| answer(request, Arc::clone(&state)));
            let connection = auto::Builder::new(TokioExecutor::new());
            connection
                .serve_connection(TokioIo::new(tls), service)
                .await
                .ok();
        });
    }
}

async fn answer(
    request: Request<Incoming>,
    state: Arc<Mutex<TestDtaState>>,
) -> io::Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    let misbehaviour = state.lock().unwrap().misbehaviour;
    if misbehaviour == DtaMisbehaviour::Silent {
        tokio::time::sleep(Duration::from_secs(3600)).await;
    }
    let reply = state.lock().unwrap().reply(&head, &body);
    if misbehaviour == DtaMisbehaviour::GrowingLog {
        let size = state.lock().unwrap().log.size;
        tokio::time::sleep(Duration::from_millis(40_u64.saturating_sub(size))).await;
    }
    let Some(reply) = reply else {
        return Err(io::ErrorKind::ConnectionReset.into());
    };
    let mut response = Response::builder().status(reply.status);
    for (name, value) in reply.headers {
        response = response.header(name, value);
    }
    Ok(response.body(Full::new(Bytes::from(reply.body))).unwrap())
}

impl TestDtaState {
    /// Returns `None` to hang up.
    fn reply(&mut self, head: &http::request::Parts, body: &[u8]) -> Option<TestDtaReply> {
        if self.misbehaviour == DtaMisbehaviour::GrowingLog {
            self.log.size += 1;
        }
        let headers = head.headers.iter();
        let parts = RequestParts {
            method: head.method.as_str(),
            path: head.uri.path(),
            query: head.uri.query(),
            headers: headers
                .map(|(name, value)| (name.as_str(), value.as_bytes()))
                .collect(),
        };
        if self.misbehaviour == DtaMisbehaviour::Sealed {
            let problem = Problem::new(ProblemType::Sealed, "0 of 3 shares");
            return Some(unsigned(problem.status(), MEDIA_TYPE, problem.to_json()));
        }
        if parts.path == LOG_PATH
            && let Some(proofs) = self.proofs.clone()
        {
            let checkpoint = self.checkpoint();
            let body = LogProofs { checkpoint, proofs }.to_json();
            return Some(unsigned(200, "application/json", body));
        }
        let signature = head
            .headers
            .get("signature")
            .map(|value| value.to_str().unwrap());
        if signature.is_none() {
            return Some(self.public(&parts));
        }
        self.calls += 1;
        self.v2_proof_requests += usize::from(
            head.headers
                .get("prefer")
                .is_some_and(|one| one == "proof=2"),
        );
        let verified = self.verified(&parts, body);
        let result = match self.failures.pop_front() {
            None => verified.and_then(|who| self.issue(&parts, body, &who)),
            Some(InjectedFailure::Signed(problem)) => Err(problem),
            Some(InjectedFailure::HangUp) => return None,
            Some(InjectedFailure::Reply(status, media_type, body)) => {
                return Some(self.signed(status, media_type, &body, &parts, signature));
            }
            Some(InjectedFailure::Page(status)) => {
                return Some(unsigned(status, "text/html", b"<p>Sorry.".to_vec()));
            }
            Some(InjectedFailure::Unsigned(problem)) => {
                let body = problem.to_json();
                return Some(unsigned(problem.status(), MEDIA_TYPE, body));
            }
        };
        let reply = match result {
            Ok(lines) if parts.path == TIME_PERMITS_PATH => unsigned(200, NDJSON_MEDIA_TYPE, lines),
            Ok(body) => self.signed(200, "application/json", &body, &parts, signature),
            Err(problem) => {
                let body = problem.to_json();
                self.signed(problem.status(), MEDIA_TYPE, &body, &parts, signature)
            }
        };
        // The client gets its response key, so that the trick meets the call under test.
        if parts.path == AUTHORITY_PATH {
            return Some(reply);
        }

        let body = String::from_utf8(reply.body.clone()).unwrap();
        self.bodies.push(body);
        let first = self
            .first_reply
            .get_or_insert_with(|| reply.clone())
            .clone();
        Some(self.spoil(reply, first))
    }

    /// The latest checkpoint, signed by the node key.
    fn checkpoint(&self) -> String {
        let origin = LogOrigin::of_authority(self.authority.as_bytes());
        let root = BASE64.encode(self.log.root.as_bytes());
        let text = format!("{origin}\n{}\n{root}\n", self.log.size);
        let stranger = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        let node = match self.misbehaviour {
            DtaMisbehaviour::OtherCheckpoint => &stranger,
            _ => &self.node,
        };
        let signature = node.sign(text.as_bytes()).unwrap().to_vec();
        let (key, signature) = match node.verifying_key() {
            VerifyingKey::Ed25519(bytes) => {
                (VerifierKey::ed25519(origin.clone(), bytes), signature)
            }
            VerifyingKey::EcdsaP256(point) => {
                let key = VerifierKey::p256(origin.clone(), point).unwrap();
                (key, der(&signature))
            }
        };
        let line = BASE64.encode([key.key_id().as_slice(), &signature].concat());
        format!("{text}\n\u{2014} {origin} {line}\n")
    }

    pub(crate) fn response_key(&self) -> &SigningKey {
        &self.response
    }

    /// The reply to an unsigned request: the D-TA's public information.
    fn public(&self, parts: &RequestParts<'_>) -> TestDtaReply {
        assert_eq!((parts.method, parts.path), ("GET", AUTHORITY_PATH));
        let body = self.info(None).to_json();
        self.signed(200, "application/json", &body, parts, None)
    }

    pub(crate) fn info(&self, customer: Option<CustomerInfo>) -> AuthorityInfo {
        let statement = ResponseKeyStatement::new(
            self.authority,
            "node-1",
            self.response.verifying_key(),
            self.response_created,
        );
        let stranger = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        let node = if self.misbehaviour == DtaMisbehaviour::OtherNodeKey {
            &stranger
        } else {
            &self.node
        };
        let signature = node.sign(&statement.message()).unwrap();
        AuthorityInfo {
            name: "test".into(),
            authority: self.authority,
            node_key: NodeKeyInfo::new("node-1", self.node.verifying_key()),
            response_key: (self.misbehaviour != DtaMisbehaviour::NoResponseKey)
                .then(|| statement.certify(&signature)),
            time: now(),
            customer,
        }
    }

    fn verified(
        &mut self,
        parts: &RequestParts<'_>,
        body: &[u8],
    ) -> Result<VerifiedRequest, Problem> {
        let expected = VerificationContext {
            public_authority: &self.public_authority,
            authority_id_hex: &self.authority.to_string(),
            now_unix: now(),
        };
        let customer = self.customer.clone();
        let verified = verify_request(parts, body, &expected, |keyid| {
            (keyid == customer.keyid()).then_some(customer)
        })?;
        if !self.nonces.insert(verified.nonce.to_string()) {
            return Err(Problem::new(
                ProblemType::Replayed,
                "the nonce was used before",
            ));
        }
        if self.misbehaviour == DtaMisbehaviour::Refuse {
            return Err(Problem::new(ProblemType::Suspended, "acme is suspended"));
        }
        Ok(verified)
    }

    fn signed(
        &self,
        status: u16,
        content_type: &str,
        body: &[u8],
        request: &RequestParts<'_>,
        signature: Option<&str>,
    ) -> TestDtaReply {
        let body =
            if self.misbehaviour == DtaMisbehaviour::OtherForm && request.path != AUTHORITY_PATH {
                b"{}"
            } else {
                body
            };
        let response = ResponseToSign {
            status,
            content_type,
            body,
            created: now(),
            checkpoint: &self.checkpoint(),
        };
        let binding = RequestBinding {
            method: request.method,
            path: request.path,
            credential: RequestCredential::from_signature(signature),
        };
        let uncertified = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        let other = self.misbehaviour == DtaMisbehaviour::OtherResponseKey;
        let key = if other { &uncertified } else { &self.response };
        TestDtaReply {
            status,
            headers: sign_response(&response, &binding, key).unwrap(),
            body: body.to_vec(),
        }
    }

    /// Tampers with a reply after it is signed.
    fn spoil(&self, reply: TestDtaReply, first: TestDtaReply) -> TestDtaReply {
        match self.misbehaviour {
            DtaMisbehaviour::Unsigned => unsigned(reply.status, "application/json", reply.body),
            DtaMisbehaviour::Replay => first,
            DtaMisbehaviour::Endless => TestDtaReply {
                body: vec![b' '; 2 * 1024 * 1024],
                ..reply
            },
            DtaMisbehaviour::AlteredBody => {
                let mut body = reply.body;
                body.push(b' ');
                TestDtaReply { body, ..reply }
            }
            DtaMisbehaviour::AlteredStatus => TestDtaReply {
                status: 201,
                ..reply
            },
            _ => reply,
        }
    }
}

/// Encodes a P-256 signature as signed notes do: `SEQUENCE { INTEGER r, INTEGER s }`.
fn der(raw: &[u8]) -> Vec<u8> {
    let integer = |bytes: &[u8]| {
        let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
        let mut digits = bytes[zeros..].to_vec();
        if digits[0] >= 0x80 {
            digits.insert(0, 0);
        }
        [&[2, u8::try_from(digits.len()).unwrap()], &digits[..]].concat()
    };
    let both = [integer(&raw[..32]), integer(&raw[32..])].concat();
    [&[0x30, u8::try_from(both.len()).unwrap()], &both[..]].concat()
}

fn unsigned(status: u16, content_type: &str, body: Vec<u8>) -> TestDtaReply {
    TestDtaReply {
        status,
        headers: vec![("content-type", content_type.to_owned())],
        body,
    }
}

fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap()
        .as_secs()
}
