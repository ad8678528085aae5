//! A request, and a signer that signs whatever it is told.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::{Deserialize, Serialize};
use wire::keys::SigningKey;
use wire::signature::content_digest;

pub const NOW: u64 = 1_795_200_000;
pub const PUBLIC_AUTHORITY: &str = "dta.example";
pub const ID: &str = "aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00";
/// RFC 9421 appendix B.1.4, `test-key-ed25519`.
pub const KEY: &str = "-----BEGIN PRIVATE KEY-----
MC4CAQAwBQYDK2VwBCIEIJ+DYvh6SEqVTm50DFtMDoQikTmiCqirVv9mWG9qfSnF
-----END PRIVATE KEY-----
";
/// RFC 9421 appendix B.1.3, `test-key-ecc-p256`: registered here too.
pub const P256: &str = "-----BEGIN PUBLIC KEY-----
MFkwEwYHKoZIzj0CAQYIKoZIzj0DAQcDQgAEqIVYZVLCrPZHGHjP17CTW0/+D9Lf
w0EkjqF7xB4FivAxzic30tMM4GF+hR6Dxh71Z50VGGdldkkDXZCnTNnoXQ==
-----END PUBLIC KEY-----
";

/// `test-key-ecc-p256` of RFC 9421 over the good request with its `keyid` and `alg`: `r || s`.
const P256_SIGNATURE: &str = "5d8137d638c8483c95b965583270563bb848116c1cea8cead68fb7e7d03253bc\
                                         59e19b304cebaf9d37987f8fce1183e2db5dcc5f9cb76d9bba4ae6d9935a5ac4";

/// The D-TA that the requests are made for. The time, host and keys come from the vectors.
#[derive(Clone, Debug)]
pub struct TargetDta {
    pub authority_id: String,
    /// A valid signature by `P256` over this D-TA's good request: `r || s` in hex.
    pub p256_signature: String,
}

impl TargetDta {
    pub fn from_vectors() -> TargetDta {
        TargetDta {
            authority_id: ID.into(),
            p256_signature: P256_SIGNATURE.into(),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct VectorRequest {
    pub method: String,
    pub path: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub query: Option<String>,
    pub headers: Vec<(String, String)>,
    pub body: String,
}

impl VectorRequest {
    pub fn header(&mut self, name: &str) -> &mut String {
        &mut self
            .headers
            .iter_mut()
            .find(|(found, _)| found == name)
            .unwrap()
            .1
    }

    pub fn remove(&mut self, name: &str) {
        self.headers.retain(|(found, _)| found != name);
    }

    pub fn add(&mut self, name: &str, value: &str) {
        self.headers.push((name.into(), value.into()));
    }

    pub fn replace(&mut self, name: &str, from: &str, to: &str) {
        let value = self.header(name);
        assert!(value.contains(from), "{value} has no {from}");
        *value = value.replace(from, to);
    }

    /// Alters the bytes of the signature.
    pub fn signature(&mut self, change: impl FnOnce(&mut Vec<u8>)) {
        let value = self.header("signature");
        let mut bytes = STANDARD
            .decode(value.trim_start_matches("dta=:").trim_end_matches(':'))
            .unwrap();
        change(&mut bytes);
        *value = format!("dta=:{}:", STANDARD.encode(bytes));
    }
}

/// An unsigned request, for a signer that signs whatever it is told.
pub struct VectorRequestDraft {
    pub message: VectorRequest,
    pub authority: String,
    pub components: Vec<String>,
    pub parameters: Vec<String>,
}

impl VectorRequestDraft {
    pub fn new(authority_id: &str) -> VectorRequestDraft {
        let body = format!("{{\"identity\":\"{}\"}}", "5a".repeat(32));
        let key = SigningKey::from_pem(KEY).unwrap().verifying_key().keyid();
        let quoted = |name: &&str| format!("\"{name}\"");
        VectorRequestDraft {
            message: VectorRequest {
                method: "POST".into(),
                path: "/v1/client-shares".into(),
                query: None,
                headers: vec![
                    ("content-type".into(), "application/json".into()),
                    ("content-digest".into(), content_digest(body.as_bytes())),
                    ("dta-authority".into(), authority_id.into()),
                    ("date".into(), "Fri, 20 Nov 2026 18:40:00 GMT".into()),
                ],
                body,
            },
            authority: PUBLIC_AUTHORITY.into(),
            components: COMPONENTS.iter().map(quoted).collect(),
            parameters: vec![
                format!("created={NOW}"),
                format!("expires={}", NOW + 60),
                "nonce=\"AAECAwQFBgcICQoLDA0ODw\"".into(),
                format!("keyid=\"{key}\""),
                "alg=\"ed25519\"".into(),
                "tag=\"dta-v1\"".into(),
            ],
        }
    }

    pub fn set(&mut self, parameter: &str) {
        let name = parameter.split_inclusive('=').next().unwrap();
        let found = self.parameters.iter_mut().find(|old| old.starts_with(name));
        *found.unwrap() = parameter.to_owned();
    }

    pub fn remove_parameter(&mut self, name: &str) {
        self.parameters
            .retain(|parameter| !parameter.starts_with(&format!("{name}=")));
    }

    pub fn uncover(&mut self, name: &str) {
        self.components
            .retain(|component| component != &format!("\"{name}\""));
    }

    pub fn no_body(&mut self) {
        self.message.body.clear();
        for name in ["content-type", "content-digest"] {
            self.message.remove(name);
            self.uncover(name);
        }
    }

    pub fn sign(mut self) -> VectorRequest {
        let signature = SigningKey::from_pem(KEY)
            .unwrap()
            .sign(self.base().as_bytes());
        let signature = STANDARD.encode(signature.unwrap());
        let input = format!("dta={}", self.signature_params());
        self.message.add("signature-input", &input);
        self.message.add("signature", &format!("dta=:{signature}:"));
        self.message
    }

    fn signature_params(&self) -> String {
        let mut params = format!("({})", self.components.join(" "));
        for parameter in &self.parameters {
            params = format!("{params};{parameter}");
        }
        params
    }

    /// The signature base.
    pub fn base(&self) -> String {
        let mut base = String::new();
        for component in &self.components {
            let name = component.split('"').nth(1).unwrap();
            let value = match name {
                "@method" => self.message.method.clone(),
                "@authority" => self.authority.clone(),
                "@path" => self.message.path.clone(),
                "@query" => format!("?{}", self.message.query.clone().unwrap_or_default()),
                "@target-uri" => format!("https://{}{}", self.authority, self.message.path),
                "@query-param" => "x".into(),
                name => {
                    let wanted = name.to_ascii_lowercase();
                    let found = self
                        .message
                        .headers
                        .iter()
                        .filter(|(name, _)| *name == wanted);
                    found
                        .map(|(_, value)| value.as_str())
                        .collect::<Vec<_>>()
                        .join(", ")
                }
            };
            base.push_str(&format!("{component}: {value}\n"));
        }
        base.push_str(&format!(
            "\"@signature-params\": {}",
            self.signature_params()
        ));
        base
    }
}

pub const COMPONENTS: [&str; 7] = [
    "@method",
    "@authority",
    "@path",
    "@query",
    "content-digest",
    "content-type",
    "dta-authority",
];
