//! A customer of one or several D-TAs, with a signing key of its own.

use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;
use wire::keys::SigningKey;
use wire::signature::{RequestToSign, SignatureStamp, sign_request};

use super::arguments::{IntoArguments, to_line};
use super::http::{HttpResponse, HttpsConnection};
use super::process::{CommandOutput, run};
use super::{Dta, write_private};

/// A registered customer.
pub struct TestCustomer {
    pub name: String,
    pub key: SigningKey,
    directory: tempfile::TempDir,
}

/// A request that a test can alter before sending.
#[derive(Clone, Debug)]
pub struct RequestDraft {
    pub method: &'static str,
    pub path: String,
    pub query: Option<String>,
    pub body: Vec<u8>,
    pub created: u64,
    pub lifetime: u64,
    pub nonce: [u8; 16],
    pub public_authority: String,
    pub authority_id: String,
}

impl TestCustomer {
    /// Registers a new customer at all of these D-TAs and writes its `customer.toml`.
    #[track_caller]
    pub fn register(dtas: &[&Dta], name: &str) -> Self {
        let directory = tempfile::Builder::new()
            .prefix("dta-customer-")
            .tempdir()
            .expect("a directory");
        let path = |file: &str| directory.path().join(file);
        let out = path("customer.key").display().to_string();
        run(&format!("request new-key --out {out:?}"), &[]).ok();
        let pem = std::fs::read_to_string(path("customer.key")).expect("a key file");
        let key = SigningKey::from_pem(&pem).expect("our own key");
        let public = path("customer.pub").display().to_string();
        let customer = Self {
            name: name.to_owned(),
            key,
            directory,
        };
        let mut snippets = Vec::new();
        for dta in dtas {
            let added = dta.operator(&format!("customer add {name:?} --key {public:?}"));
            snippets.push((*dta, added.ok()));
        }
        customer.write_config(&snippets, "");
        for dta in dtas {
            customer.wait_until_known(dta);
        }
        customer
    }

    /// Lifts this customer's client share rate limit at one D-TA.
    #[track_caller]
    pub fn lift_rate_limits(&self, dta: &Dta) {
        let rates = ["client-share", "server-share", "time-permit"]
            .map(|name| format!("[rates.{name}]\nper_minute = 1000000\nburst = 1000000\n"));
        write_private(&self.path("policy.toml"), &rates.concat());
        let file = self.arg("policy.toml");
        dta.operator(&format!(
            "customer policy set {:?} --file {file:?}",
            self.name
        ))
        .ok();
    }

    /// Takes back the declaration of `dta request new-key`, because requests that we sign here leave no record.
    pub fn undeclare_key(&self) {
        std::fs::remove_file(self.path("customer.declared")).expect("a declaration");
    }

    /// Pins these D-TAs' current values in the customer's `customer.toml`, and appends `more`.
    #[track_caller]
    pub fn pin_again(&self, dtas: &[&Dta], more: &str) {
        let snippet = |dta: &Dta| {
            let shown = dta.operator(&format!("customer show {:?} --json", self.name));
            let report: Value = serde_json::from_str(&shown.ok()).expect("JSON");
            report["customer_toml"].as_str().expect("text").to_owned()
        };
        let snippets: Vec<_> = dtas.iter().map(|dta| (*dta, snippet(dta))).collect();
        self.write_config(&snippets, more);
    }

    fn write_config(&self, snippets: &[(&Dta, String)], more: &str) {
        let mut config = String::from("key_file = \"customer.key\"\n");
        for (dta, snippet) in snippets {
            let ca = format!("{}-ca.pem", dta.name);
            write_private(&self.path(&ca), &dta.ca_pem);
            config.push('\n');
            config.push_str(&snippet.replace("[[dta]]\n", &format!("[[dta]]\nca_file = {ca:?}\n")));
        }
        config.push_str(more);
        write_private(&self.path("customer.toml"), &config);
    }

    /// A path in its directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// A path in its directory, as an argument.
    pub fn arg(&self, name: &str) -> String {
        self.path(name).display().to_string()
    }

    /// Signs a key request for the key in `public`, and applies it.
    #[track_caller]
    pub fn add_key(&self, dta: &Dta, public: &str, more: &[&str]) -> CommandOutput {
        let order = self.sign_key(dta, public, more);
        dta.operator(&format!(
            "customer key add {:?} --signed-by {order:?}",
            self.name
        ))
    }

    /// Signs a key request for the key in `public` at this D-TA. Returns the request's path.
    #[track_caller]
    pub fn sign_key(&self, dta: &Dta, public: &str, more: &[&str]) -> String {
        let directory = self.path(&format!("orders-{}", hex::encode(random())));
        std::fs::create_dir(&directory).expect("a new directory");
        let out = directory.display().to_string();
        let line = [
            "sign-key", "--dta", &dta.name, "--key", public, "--out", &out, "--json",
        ];
        let printed = self.request(&[&line, more].concat()).ok();
        let printed: Value = serde_json::from_str(&printed).expect("JSON");
        printed["orders"][0]["file"]
            .as_str()
            .expect("a path")
            .to_owned()
    }

    /// Runs `dta request ... --config customer.toml`.
    pub fn request(&self, arguments: impl IntoArguments) -> CommandOutput {
        self.request_with_env(&[], arguments)
    }

    /// Runs `dta request` with extra environment variables.
    pub fn request_with_env(
        &self,
        environment: &[(String, String)],
        arguments: impl IntoArguments,
    ) -> CommandOutput {
        let config = self.path("customer.toml");
        let line = format!("request {} --config {config:?}", to_line(arguments));
        let environment = environment.iter().map(|(name, value)| (&**name, &**value));
        run(&line, &environment.collect::<Vec<_>>())
    }

    /// A correct request, dated by the D-TA's clock, ready to send or alter.
    pub fn draft(&self, dta: &Dta, path: &str, body: &Value) -> RequestDraft {
        RequestDraft {
            method: "POST",
            path: path.to_owned(),
            query: None,
            body: body.to_string().into_bytes(),
            created: dta.now(),
            lifetime: 60,
            nonce: random(),
            public_authority: dta.public_authority(),
            authority_id: dta.authority_id().to_owned(),
        }
    }

    /// The header fields that sign this draft.
    pub fn sign(&self, draft: &RequestDraft) -> Vec<(String, String)> {
        let mut stamp = SignatureStamp::new(draft.created, draft.nonce);
        stamp.expires = draft.created + draft.lifetime;
        let request = RequestToSign {
            method: draft.method,
            path: &draft.path,
            query: draft.query.as_deref(),
            body: &draft.body,
            public_authority: &draft.public_authority,
            authority_id_hex: &draft.authority_id,
        };
        let signed = sign_request(&request, &stamp, &self.key).expect("signing works");
        signed
            .fields
            .into_iter()
            .map(|(name, value)| (name.to_owned(), value))
            .collect()
    }

    /// Signs and sends.
    #[track_caller]
    pub fn send(&self, dta: &Dta, draft: &RequestDraft) -> HttpResponse {
        send_with(dta, draft, &self.sign(draft))
    }

    /// Asks for a client share of an identity.
    #[track_caller]
    pub fn client_share(&self, dta: &Dta, identity: &str) -> HttpResponse {
        let body = serde_json::json!({ "identity": identity });
        self.send(dta, &self.draft(dta, "/v1/client-shares", &body))
    }
}

/// Sends a draft with exactly these header fields.
#[track_caller]
pub fn send_with(dta: &Dta, draft: &RequestDraft, fields: &[(String, String)]) -> HttpResponse {
    let mut connection = HttpsConnection::open(&dta.ca_pem, dta.port).expect("a TLS connection");
    connection
        .exchange(&head(draft, fields), &draft.body)
        .expect("an answer")
}

/// The head of an HTTP/1.1 request with exactly these header fields besides `host` and the length.
pub fn head(draft: &RequestDraft, fields: &[(String, String)]) -> String {
    let target = match &draft.query {
        Some(query) => format!("{}?{query}", draft.path),
        None => draft.path.clone(),
    };
    let method = draft.method;
    let host = &draft.public_authority;
    let length = draft.body.len();
    let mut head =
        format!("{method} {target} HTTP/1.1\r\nhost: {host}\r\ncontent-length: {length}\r\n");
    for (name, value) in fields {
        head.push_str(&format!("{name}: {value}\r\n"));
    }
    head.push_str("\r\n");
    head
}

/// Seconds since 1970.
pub fn now() -> u64 {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("a clock after 1970")
        .as_secs()
}

/// 16 random bytes.
pub fn random() -> [u8; 16] {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).expect("a generator");
    bytes
}

/// An identity that nobody else uses: 64 hex digits.
pub fn new_identity() -> String {
    hex::encode([random(), random()].concat())
}
