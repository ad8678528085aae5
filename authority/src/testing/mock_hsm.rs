//! A `dta hsm` whose token is in memory, so that a test can change one thing about it between two steps.

use std::collections::BTreeMap;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base::sync::lock;
use hsm_client::protocol::{HsmReply, HsmRequest, receive, send};
use hsm_client::types::random;
use hsm_client::{
    HsmClient, HsmError, HsmNodeKey, HsmNodeKeyAlgorithm, HsmPinState, HsmTimeouts, HsmTokenInfo,
    KeyLabel, PinnedHsmConnection,
};
use operator_protocol::plan::PlannedHsmToken;

pub(crate) struct MockHsm {
    pub(crate) socket: PathBuf,
    token: Arc<Mutex<MockToken>>,
}

#[derive(Clone, Default, PartialEq)]
pub(crate) struct MockToken {
    pub(crate) serial: String,
    pub(crate) seal_keys: BTreeMap<String, [u8; 32]>,
    pub(crate) node_keys: BTreeMap<String, [u8; 32]>,
    pub(crate) data: BTreeMap<String, Vec<u8>>,
    /// The answer to every request.
    pub(crate) failure: Option<HsmError>,
    /// Messages that begin with this text get a wrong signature.
    pub(crate) missigns: Option<&'static str>,
    /// Its ciphertexts do not open.
    pub(crate) misseals: bool,
    /// It reports that it has destroyed a key, and keeps the key.
    pub(crate) keeps_keys: bool,
    /// What its library has read at its last start. Requests see only this, until a listing of keys restarts the library.
    pub(crate) cache: Option<Box<MockToken>>,
}

impl MockHsm {
    pub(crate) fn start(directory: &Path, serial: &str) -> Self {
        let socket = directory.join(format!("{serial}.sock"));
        let listener = UnixListener::bind(&socket).unwrap();
        let token = Arc::new(Mutex::new(MockToken {
            serial: serial.to_owned(),
            ..MockToken::default()
        }));

        let served = Arc::clone(&token);
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let token = Arc::clone(&served);
                std::thread::spawn(move || converse(&stream, &token));
            }
        });
        Self { socket, token }
    }

    pub(crate) fn token(&self) -> MutexGuard<'_, MockToken> {
        lock(&self.token)
    }

    pub(crate) fn client(&self) -> HsmClient {
        HsmClient::new(&self.socket, HsmTimeouts::default())
    }

    pub(crate) fn pinned(&self) -> PinnedHsmConnection {
        PinnedHsmConnection::connect(&self.socket, HsmTimeouts::default()).unwrap()
    }

    /// The token as a plan names it.
    pub(crate) fn token_choice(&self) -> PlannedHsmToken {
        let HsmTokenInfo { label, serial, .. } = self.token().info();
        PlannedHsmToken {
            label,
            serial,
            seal: Default::default(),
        }
    }
}

fn converse(stream: &UnixStream, token: &Mutex<MockToken>) -> Option<()> {
    let deadline = Instant::now() + Duration::from_secs(3_600);
    let server = "mock".to_owned();
    send(stream, &HsmReply::Hello { server }, &[], deadline).ok()?;

    loop {
        let request = receive::<HsmRequest>(stream, deadline).ok()?;
        let answer = lock(token).answer(request.head, request.body.as_bytes().to_vec());
        let (reply, body) = answer.unwrap_or_else(|error| (HsmReply::Failed { error }, Vec::new()));
        send(stream, &reply, &body, deadline).ok()?;
    }
}

impl MockToken {
    fn answer(
        &mut self,
        request: HsmRequest,
        mut body: Vec<u8>,
    ) -> Result<(HsmReply, Vec<u8>), HsmError> {
        if let Some(error) = &self.failure {
            return Err(error.clone());
        }
        if matches!(request, HsmRequest::ListKeys { .. }) {
            self.cache = None;
        }
        if let Some(cache) = &mut self.cache {
            return cache.answer(request, body);
        }

        let bare = |reply| Ok((reply, Vec::new()));
        let bytes = |bytes: &[u8]| Ok((HsmReply::Bytes {}, bytes.to_vec()));
        match request {
            HsmRequest::TokenInfo {} => bare(HsmReply::Token { info: self.info() }),
            HsmRequest::Random { bytes: count } => bytes(&random::<4_096>()?[..count]),
            HsmRequest::ListKeys { prefix } => {
                let all = self.seal_keys.keys().chain(self.node_keys.keys());
                let found = all.filter(|label| label.starts_with(prefix.as_str()));
                let labels = found.map(|label| label.parse().unwrap()).collect();
                bare(HsmReply::Labels { labels })
            }
            HsmRequest::DestroyKey { label } => {
                if !self.keeps_keys {
                    self.seal_keys.remove(label.as_str());
                    self.node_keys.remove(label.as_str());
                }
                bare(HsmReply::Done {})
            }

            HsmRequest::CreateSealKey { label } => {
                self.seal_keys.insert(label.to_string(), random()?);
                bare(HsmReply::Done {})
            }
            HsmRequest::SealKeyExists { label } => bare(HsmReply::Exists {
                present: self.seal_key(&label).is_ok(),
            }),
            HsmRequest::CheckSealKey { label } => {
                self.seal_key(&label).and(bare(HsmReply::Done {}))
            }
            HsmRequest::Seal { label, aad } => {
                let iv = random::<12>()?;
                let nonce = Nonce::assume_unique_for_key(iv);
                self.seal_key(&label)?
                    .seal_in_place_append_tag(nonce, Aad::from(aad), &mut body)
                    .unwrap();
                body[0] ^= u8::from(self.misseals);
                Ok((HsmReply::Sealed { iv: iv.into() }, body))
            }
            HsmRequest::Open { label, aad, iv } => {
                let nonce = Nonce::try_assume_unique_for_key(&iv).unwrap();
                match self
                    .seal_key(&label)?
                    .open_in_place(nonce, Aad::from(aad), &mut body)
                {
                    Ok(opened) => bytes(opened),
                    Err(_) => Err(HsmError::DoesNotOpen {
                        label: label.to_string(),
                    }),
                }
            }
            HsmRequest::CreateRsaSealKey { .. } | HsmRequest::OpenOaep { .. } => {
                unreachable!("the token lists only AES-GCM")
            }

            HsmRequest::CreateNodeKey { label } => {
                self.node_keys.insert(label.to_string(), random()?);
                self.answer(HsmRequest::FindNodeKey { label }, body)
            }
            HsmRequest::FindNodeKey { label } => {
                let public_key = self.node_key(&label)?.public_key().as_ref().to_vec();
                let key = HsmNodeKey {
                    alg: HsmNodeKeyAlgorithm::Ed25519,
                    public_key,
                };
                bare(HsmReply::NodeKey { key })
            }
            HsmRequest::Sign { label } => {
                if self
                    .missigns
                    .is_some_and(|start| body.starts_with(start.as_bytes()))
                {
                    body.push(0);
                }
                bytes(self.node_key(&label)?.sign(&body).as_ref())
            }

            HsmRequest::TryData {} => bare(HsmReply::Done {}),
            HsmRequest::GetData { label } => {
                bytes(find(&self.data, "data object", &label)?.as_slice())
            }
            HsmRequest::PutData { label } => {
                self.data.insert(label.to_string(), body);
                bare(HsmReply::Done {})
            }
        }
    }

    pub(super) fn info(&self) -> HsmTokenInfo {
        HsmTokenInfo {
            label: "dta".to_owned(),
            serial: self.serial.clone(),
            manufacturer: "Tests".to_owned(),
            model: "Mock".to_owned(),
            firmware: "1.0".to_owned(),
            pin: HsmPinState::Normal,
            node_key_alg: Some(HsmNodeKeyAlgorithm::Ed25519),
            mechanisms: vec!["CKM_AES_GCM".to_owned()],
        }
    }

    fn seal_key(&self, label: &KeyLabel) -> Result<LessSafeKey, HsmError> {
        let key = find(&self.seal_keys, "seal key", label)?;
        Ok(LessSafeKey::new(
            UnboundKey::new(&AES_256_GCM, key).unwrap(),
        ))
    }

    fn node_key(&self, label: &KeyLabel) -> Result<Ed25519KeyPair, HsmError> {
        let seed = find(&self.node_keys, "node key", label)?;
        Ok(Ed25519KeyPair::from_seed_unchecked(seed).unwrap())
    }
}

fn find<'a, T>(
    objects: &'a BTreeMap<String, T>,
    what: &str,
    label: &KeyLabel,
) -> Result<&'a T, HsmError> {
    objects
        .get(label.as_str())
        .ok_or_else(|| HsmError::KeyMissing {
            what: what.to_owned(),
            label: label.to_string(),
        })
}
