//! The two texts by which a login becomes a customer of a D-TA: its request, and the operator's answer.
//!
//! Neither is signed, because the two sides have no key of each other yet. People compare each text's fingerprint by
//! voice.

use std::path::Path;

use crate::writing::write_public;
use base::error::{ErrorContext, refused};
use base::files;
use base::{Error, Hash, Result, json, sha256};
use client::config::{DtaPins, LOCAL_CA_COMMENT};
use login::settings::Origin;
use operator_protocol::armour::{ArmourError, ArmourKind, MAX_ARMOUR_LEN};
use quorum::FormatVersion1;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use state::{CustomerId, PermitWindow};
use wire::keys::VerifyingKey;

/// What a login asks of each D-TA.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct CustomerRegistrationRequest {
    pub(crate) v: FormatVersion1,
    pub(crate) customer: CustomerId,
    pub(crate) issuer: Origin,
    /// The public half of the login's signing key, in PEM.
    pub(crate) key: String,
    pub(crate) permit_window_days: PermitWindow,
}

/// What a login needs in order to call one D-TA.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RegistrationAnswer {
    pub(crate) v: FormatVersion1,
    /// The hash of the request.
    pub(crate) request: Hash,
    /// One `[[dta]]` table of `customer.toml`.
    pub(crate) pins: String,
    /// The certificate of the proxy's CA in PEM, unless that is a public CA.
    pub(crate) ca: Option<String>,
    /// Whether the D-TA keeps its keys in SoftHSM2.
    pub(crate) trial: bool,
}

impl CustomerRegistrationRequest {
    pub(crate) fn read(file: &Path) -> Result<Self> {
        crate::steps::read_armoured(file, Self::from_armour)
    }

    pub fn from_armour(text: &[u8]) -> Result<Self> {
        let remedy = "pass the text that `dta login request` has printed";
        let request: Self = read(ArmourKind::LoginRequest, text, remedy)?;
        request.signing_key()?;
        Ok(request)
    }

    pub fn to_armour(&self) -> String {
        ArmourKind::LoginRequest.write(&json::canonical(self))
    }

    pub(crate) fn hash(&self) -> Hash {
        sha256(&json::canonical(self))
    }

    pub(crate) fn signing_key(&self) -> Result<VerifyingKey> {
        VerifyingKey::from_pem(&self.key).map_err(refused)
    }
}

impl RegistrationAnswer {
    pub fn from_armour(text: &[u8]) -> Result<Self> {
        let remedy = "pass the text that `dta customer accept` has printed at the D-TA";
        let answer: Self = read(ArmourKind::LoginAnswer, text, remedy)?;
        answer.dta_pins()?;
        Ok(answer)
    }

    pub fn to_armour(&self) -> String {
        ArmourKind::LoginAnswer.write(&json::canonical(self))
    }

    pub(crate) fn hash(&self) -> Hash {
        sha256(&json::canonical(self))
    }

    /// The answer's only `[[dta]]` table. An answer may add no other D-TA, change no setting of the login service, and
    /// name no file there.
    pub(crate) fn table(&self) -> Result<toml::Table> {
        let only = |mut file: toml::Table| match (file.remove("dta")?, file.is_empty()) {
            (toml::Value::Array(all), true) if all.len() == 1 => all[0].as_table().cloned(),
            _ => None,
        };

        let table = self.pins.parse().ok().and_then(only);
        table
            .filter(|table| !table.contains_key("ca_file") && !self.pins.contains(LOCAL_CA_COMMENT))
            .ok_or_else(|| {
                refused("the D-TA's answer file must contain one `[[dta]]` table and nothing else")
            })
    }

    /// `None` if the file holds no answer at all.
    pub fn from_file(file: &Path) -> Result<Option<Self>> {
        let text = files::read(file, MAX_ARMOUR_LEN as u64)?;
        match ArmourKind::LoginAnswer.read(&text) {
            Err(ArmourError::NoBegin(_)) => Ok(None),
            _ => Self::from_armour(&text)
                .map(Some)
                .context(format!("cannot use {}", file.display())),
        }
    }

    /// The `[[dta]]` table for a `customer.toml` in `directory`, with a name that is not `taken`. Writes the CA's file there,
    /// named after its content, so that it replaces nothing.
    pub fn install_section(&self, directory: &Path, taken: &[String]) -> Result<toml::Table> {
        let mut table = self.table_with_unique_name(taken)?;
        if let Some(ca) = &self.ca {
            let file = format!("ca-{}.pem", hex::encode(&sha256(ca.as_bytes()).0[..8]));
            write_public(&directory.join(&file), ca)?;
            table.insert("ca_file".into(), file.into());
        }
        Ok(table)
    }

    /// The `[[dta]]` table with a name that is not `taken`. Operators choose their D-TAs' names without asking each
    /// other.
    pub(crate) fn table_with_unique_name(&self, taken: &[String]) -> Result<toml::Table> {
        let mut table = self.table()?;
        let own = self.dta_pins()?.name;
        let numbered = (taken.len() + 1..).map(|number| format!("{own}-{number}"));
        let free = [own.clone()]
            .into_iter()
            .chain(numbered)
            .find(|name| !taken.contains(name));

        table.insert("name".into(), free.unwrap_or_default().into());
        Ok(table)
    }

    pub(crate) fn dta_pins(&self) -> Result<DtaPins> {
        self.table()?;
        let mut config = client::Config::parse(&self.pins, Path::new("")).map_err(refused)?;
        Ok(config.dtas.remove(0))
    }
}

fn read<T: DeserializeOwned>(kind: ArmourKind, text: &[u8], other_kind: &'static str) -> Result<T> {
    let explained = |error: ArmourError| -> Error {
        let remedy = match error {
            ArmourError::OtherKind { .. } | ArmourError::NoBegin(_) => Some(other_kind),
            _ => error.remedy(),
        };
        refused(error).with_remedy(remedy)
    };

    serde_json::from_slice(&kind.read(text).map_err(explained)?).map_err(|error| {
        refused(error.to_string().escape_debug().to_string())
            .remedy_is("use the same release of dta on both sides")
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use wire::keys::{SignatureAlgorithm, SigningKey};

    use super::*;

    const REQUEST: &str = r#"{"customer":"login-example","issuer":"https://login.example","key":"-----BEGIN PUBLIC KEY-----\nMCowBQYDK2VwAyEA11qYAYKxCrfVS/7TyWQHOg7hcvPapiMlrwIaaPcHURo=\n-----END PUBLIC KEY-----\n","permit_window_days":3,"v":1}"#;

    fn request(document: &str) -> Result<CustomerRegistrationRequest> {
        CustomerRegistrationRequest::from_armour(
            ArmourKind::LoginRequest
                .write(document.as_bytes())
                .as_bytes(),
        )
    }

    #[test]
    fn version_1_of_a_request_is_pinned() {
        let read = request(REQUEST).unwrap();
        assert_eq!(read.hash(), sha256(REQUEST.as_bytes()));
        assert_eq!(
            read.to_armour(),
            ArmourKind::LoginRequest.write(REQUEST.as_bytes())
        );
    }

    #[test]
    fn a_request_with_a_bad_value_is_refused_and_cannot_write_to_the_terminal() {
        for (old, new, said) in [
            ("\"v\":1", "\"v\":2", "version 2 is not supported"),
            (":3", ":32", "31"),
            ("login-example", "Login", "a-z, 0-9"),
            ("https://login", "http://login", "expected https://HOST"),
            ("MCow", "", "key"),
            ("\"v\"", "\"\\u001b[2J\"", "unknown field"),
        ] {
            let refusal = request(&REQUEST.replace(old, new)).unwrap_err().to_string();
            let is_plain = !refusal.contains(char::is_control);
            assert!(refusal.contains(said) && is_plain, "{refusal}");
        }
    }

    #[test]
    fn a_change_of_any_member_of_a_request_or_an_answer_changes_its_fingerprint() {
        let true_hash = request(REQUEST).unwrap().hash();
        let other_key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        for (member, value) in [
            ("customer", json!("other")),
            ("issuer", json!("https://other.example")),
            ("key", json!(other_key.verifying_key().to_pem())),
            ("permit_window_days", json!(4)),
        ] {
            let mut changed: Value = serde_json::from_str(REQUEST).unwrap();
            changed[member] = value;
            assert_ne!(
                request(&changed.to_string()).unwrap().hash(),
                true_hash,
                "{member}"
            );
        }

        let answer =
            json!({ "v": 1, "request": true_hash, "pins": "ours", "ca": null, "trial": true });
        let hash = |document: &Value| RegistrationAnswer::deserialize(document).unwrap().hash();
        for (member, value) in [
            ("request", json!(sha256(b"another login"))),
            ("pins", json!("theirs")),
            ("ca", json!("theirs")),
            ("trial", json!(false)),
        ] {
            let mut changed = answer.clone();
            changed[member] = value;
            assert_ne!(hash(&changed), hash(&answer), "{member}");
        }
    }

    #[test]
    fn an_answer_speaks_for_one_d_ta_and_names_no_file() {
        for pins in [
            "",
            "[[dta]]\n[[dta]]",
            "key_file = 'other.key'\n[[dta]]",
            "[[dta]]\nca_file = '/etc/shadow'",
            "[[dta]]\n# local CA: /etc/shadow",
            "[[dta]]\n[group]",
        ] {
            let answer = RegistrationAnswer {
                v: FormatVersion1,
                request: sha256(b""),
                pins: pins.to_owned(),
                ca: None,
                trial: false,
            };
            let refusal =
                RegistrationAnswer::from_armour(answer.to_armour().as_bytes()).unwrap_err();
            assert!(
                refusal.to_string().contains("one `[[dta]]` table"),
                "{pins}"
            );
        }
    }
}
