//! Checks that an HSM is suitable. Tries each operation that a D-TA needs, on throw-away objects labelled
//! `dta-check-...`.
//!
//! The check continues after a failure, so that it reports all problems at once.

use std::time::{Duration, Instant};

use base::hsm_seal::SealMechanism;
use serde::Serialize;

use crate::client::HsmClient;
use crate::error::HsmError;
use crate::protocol::MAX_MESSAGE_BYTES;
use crate::seal_key::SealKey;
use crate::types::{HsmNodeKeyAlgorithm, HsmPinState, HsmTokenInfo, KeyLabel, TEMPORARY_PREFIX};

/// How long `dta status` waits for the HSM.
const SLOW_THRESHOLD: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CapabilityVerdict {
    Ok,
    Info,
    Fail,
}

#[derive(Debug, Clone, Serialize)]
pub struct CapabilityFinding {
    pub level: CapabilityVerdict,
    pub topic: &'static str,
    pub what: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<String>,
}

/// The findings, in the order of the checks.
#[derive(Debug, Default)]
pub struct HsmCapabilityReport {
    pub findings: Vec<CapabilityFinding>,
    /// The sealing method that works.
    pub mechanism: Option<SealMechanism>,
    /// How long it took to create both keys, to seal and open once, and to sign once.
    keygen_time: Duration,
    round_trip_time: Duration,
    signing_time: Duration,
    pub has_data_objects: bool,
}

impl HsmCapabilityReport {
    /// Tests the token behind `client`. Without a `planned` sealing method, it picks the best one.
    pub fn check(client: &HsmClient, info: &HsmTokenInfo, planned: Option<SealMechanism>) -> Self {
        let mut report = Self::default();
        report.check_token(info);

        // Remove objects left by a killed check.
        for left in client.list_keys(TEMPORARY_PREFIX).unwrap_or_default() {
            #[expect(
                clippy::let_underscore_must_use,
                reason = "a token that fails here fails again below, where it is reported"
            )]
            let _ = client.destroy_key(left.as_str());
        }

        report.check_seal_key(client, info, planned);
        report.check_node_key(client, info);
        if report.is_suitable() {
            report.add_finding(
                CapabilityVerdict::Ok,
                "attributes",
                "both keys read back as sensitive and never extractable",
            );
        }

        report.check_anchor(client);
        report
    }

    /// Reports how long the calls took, and how long holders will wait.
    pub fn add_timings(&mut self) {
        let signing = self.signing_time.as_secs_f64();
        let opening = self.round_trip_time.as_secs_f64();
        let what = format!(
            "{:.1} ms to sign, {:.1} ms to encrypt and decrypt",
            signing * 1e3,
            opening * 1e3
        );
        match self.signing_time.max(self.round_trip_time) < SLOW_THRESHOLD {
            true => self.add_finding(CapabilityVerdict::Ok, "time", what),
            false => self.add_finding(
                CapabilityVerdict::Info,
                "time",
                format!("{what}; above 2 s, `dta status` reports the HSM as unavailable"),
            ),
        }

        // An unlock finds and checks both keys, opens `k_hsm`, and signs a session, a certificate and checkpoints.
        let unlock = 5.0 * (opening + signing);
        // The initial ceremony creates both keys three times: in this check, in the dry pass, and for real.
        let init = 3.0 * (self.keygen_time.as_secs_f64() + unlock);
        self.add_finding(
            CapabilityVerdict::Info,
            "waiting",
            format!("holders wait about {unlock:.1} s to unlock, {init:.1} s to initialise"),
        );
    }

    pub fn is_suitable(&self) -> bool {
        self.findings_at(CapabilityVerdict::Fail).next().is_none()
    }

    /// Each finding of this level, as `topic: what`.
    pub fn findings_at(&self, level: CapabilityVerdict) -> impl Iterator<Item = String> {
        self.findings
            .iter()
            .filter(move |one| one.level == level)
            .map(|one| format!("{}: {}", one.topic, one.what))
    }

    /// The sealing method, or [`HsmError::Unfit`] with all the problems.
    pub fn verdict(&self) -> Result<SealMechanism, HsmError> {
        self.mechanism
            .filter(|_| self.is_suitable())
            .ok_or_else(|| HsmError::Unfit {
                lacks: self.findings_at(CapabilityVerdict::Fail).collect(),
            })
    }

    pub fn add_failure(&mut self, topic: &'static str, error: &HsmError) {
        let topic = if matches!(error, HsmError::UnsafeKey { .. }) {
            "attributes"
        } else {
            topic
        };
        self.findings.push(CapabilityFinding {
            level: CapabilityVerdict::Fail,
            topic,
            what: error.to_string(),
            remedy: error.remedy().map(str::to_owned),
        });
    }

    /// Warns that `who` keeps its keys outside the device.
    pub fn warn_of_key_files(&mut self, who: &str) {
        self.add_finding(
            CapabilityVerdict::Info,
            "key files",
            format!(
                "{who} keeps keys and objects as files on this host: a destroyed seal key survives in every backup \
                 of those files"
            ),
        );
    }

    /// Warns that `who` has backups of its own, which a reshare cannot reach.
    pub fn warn_of_vendor_backups(&mut self, who: &str) {
        self.add_finding(
            CapabilityVerdict::Info,
            "backups",
            format!("{who}'s backups contain its keys: a destroyed seal key survives in every older backup"),
        );
    }

    pub fn add_finding(
        &mut self,
        level: CapabilityVerdict,
        topic: &'static str,
        what: impl Into<String>,
    ) {
        self.findings.push(CapabilityFinding {
            level,
            topic,
            what: what.into(),
            remedy: None,
        });
    }

    fn check_token(&mut self, info: &HsmTokenInfo) {
        let make = format!("{} {}", info.manufacturer, info.model);
        self.add_finding(
            CapabilityVerdict::Ok,
            "token",
            format!("{}: {make}, firmware {}", info.id(), info.firmware),
        );

        if info.id().hides_serial() {
            self.findings.push(CapabilityFinding {
                level: CapabilityVerdict::Fail,
                topic: "token",
                what: "its module cannot read the serial number".to_owned(),
                remedy: Some(
                    "set `administrator` in the configuration of NetHSM's PKCS#11 module. If you use a namespace, \
                     also set `token_serial` in hsm.toml (docs/reference/hsm.md)".to_owned(),
                ),
            });
        } else if info.id().lacks_serial() {
            self.add_finding(
                CapabilityVerdict::Info,
                "token",
                "its serial number is all zeros. If you add a spare or replacement of this make, assign it a \
                 different serial number with `token_serial` in its hsm.toml",
            );
        }

        if ["ncipher", "nshield", "entrust"]
            .iter()
            .any(|name| make.to_lowercase().contains(name))
        {
            self.warn_of_key_files("an nShield");
        }
        if make.contains("NetHSM") {
            self.warn_of_vendor_backups("a NetHSM");
        }

        match info.pin {
            HsmPinState::Normal => self.add_finding(
                CapabilityVerdict::Ok,
                "PIN tries",
                "the PIN is correct, with no failed attempts counted",
            ),
            tries => self.add_finding(
                CapabilityVerdict::Info,
                "PIN tries",
                format!("the PIN is correct, but the token reports {tries}"),
            ),
        }
    }

    fn check_seal_key(
        &mut self,
        client: &HsmClient,
        info: &HsmTokenInfo,
        planned: Option<SealMechanism>,
    ) {
        const TOPIC: &str = "seal key";

        // SHA-1 is a last resort, so try the better methods even if the plan names it.
        let is_wanted = |mechanism: &SealMechanism| {
            planned.is_none_or(|planned| {
                planned == *mechanism || planned == SealMechanism::RsaOaepSha1
            })
        };
        let mut refusals = Vec::new();
        for mechanism in SealMechanism::ALL.into_iter().filter(is_wanted) {
            match self.try_mechanism(client, info, mechanism) {
                Ok(()) => {
                    self.mechanism = Some(mechanism);
                    break;
                }
                Err(error) => refusals.push(error),
            }
        }
        refusals.dedup();

        let Some(mechanism) = self.mechanism else {
            return refusals
                .iter()
                .for_each(|error| self.add_failure(TOPIC, error));
        };
        if planned.is_some_and(|planned| planned != mechanism) {
            return self.add_finding(
                CapabilityVerdict::Fail,
                TOPIC,
                format!("SHA-1 is only a last resort, and this token supports {mechanism}"),
            );
        }

        self.add_finding(
            CapabilityVerdict::Ok,
            TOPIC,
            match mechanism {
                SealMechanism::AesGcm => "AES-GCM",
                SealMechanism::RsaOaepSha256 => "RSA-OAEP with SHA-256",
                SealMechanism::RsaOaepSha1 => {
                    "RSA-OAEP with SHA-1, because the token supports no stronger mechanism"
                }
            },
        );

        for error in refusals {
            // If the token ignores one key's attributes, do not trust it with another key.
            match error {
                HsmError::UnsafeKey { .. } => self.add_failure(TOPIC, &error),
                _ => self.add_finding(CapabilityVerdict::Info, TOPIC, error.to_string()),
            }
        }
    }

    fn try_mechanism(
        &mut self,
        client: &HsmClient,
        info: &HsmTokenInfo,
        mechanism: SealMechanism,
    ) -> Result<(), HsmError> {
        let pkcs11_name = String::from(if mechanism == SealMechanism::AesGcm {
            "CKM_AES_GCM"
        } else {
            "CKM_RSA_PKCS_OAEP"
        });
        if !info.mechanisms.contains(&pkcs11_name) {
            return Err(HsmError::MechanismUnsupported {
                token: info.id(),
                mechanism: pkcs11_name,
            });
        }

        (self.keygen_time, self.round_trip_time) = self.with_temporary_label(client, |label| {
            let (seal, keygen_time) = timed(|| SealKey::generate(client, label, mechanism))?;
            let key = SealKey {
                client,
                label,
                seal: &seal,
            };
            Ok((keygen_time, timed(|| key.check())?.1))
        })?;
        Ok(())
    }

    fn check_node_key(&mut self, client: &HsmClient, info: &HsmTokenInfo) {
        const MESSAGE: &[u8] = b"dta hsm check v1\n";

        let tried = self.with_temporary_label(client, |label| {
            let made = timed(|| client.create_node_key(label))?;
            Ok((made, timed(|| client.sign(label, MESSAGE))?.1))
        });
        let ((key, keygen_time), signing) = match tried {
            Ok(tried) => tried,
            Err(error) => return self.add_failure("node key", &error),
        };

        self.keygen_time += keygen_time;
        self.signing_time = signing;

        let what = match (key.alg, info.node_key_alg) {
            (HsmNodeKeyAlgorithm::Ed25519, _) => "Ed25519".to_owned(),
            (HsmNodeKeyAlgorithm::EcdsaP256, Some(HsmNodeKeyAlgorithm::Ed25519)) => format!(
                "ECDSA P-256, because the token refuses Ed25519 or cannot sign {} KiB with it",
                MAX_MESSAGE_BYTES / 1_024
            ),
            (HsmNodeKeyAlgorithm::EcdsaP256, _) => "ECDSA P-256".to_owned(),
        };
        self.add_finding(CapabilityVerdict::Ok, "node key", what);
    }

    fn check_anchor(&mut self, client: &HsmClient) {
        match client.test_data_objects() {
            Ok(()) => {
                self.has_data_objects = true;
                self.add_finding(CapabilityVerdict::Ok, "anchor", "a data object on the token");
            }
            Err(error @ HsmError::NoDataObjects { .. }) => self.add_finding(
                CapabilityVerdict::Info,
                "anchor",
                format!(
                    "{error}, so only the seal key's label can reveal a rolled-back disk. The token cannot support \
                     an admin set, store the log's checkpoint or record an open reshare. If the authority is killed \
                     during a reshare, an unused key stays behind"
                ),
            ),
            Err(error) => self.add_failure("anchor", &error),
        }
    }

    /// Runs `work` with a fresh label, then destroys any key that it created.
    fn with_temporary_label<T>(
        &mut self,
        client: &HsmClient,
        work: impl FnOnce(&str) -> Result<T, HsmError>,
    ) -> Result<T, HsmError> {
        let label = KeyLabel::temporary()?;
        let done = work(label.as_str());

        // Also after a failure, because the token may have created the key. A token that cannot destroy keys is
        // unsuitable: a reshare must destroy the old seal key.
        if let Err(error) = client.destroy_key(label.as_str()) {
            self.findings.push(CapabilityFinding {
                level: CapabilityVerdict::Fail,
                topic: "destroying",
                what: format!(
                    "test key {label} may remain on the token; it protects no data ({error})"
                ),
                remedy: error.remedy().map(str::to_owned),
            });
        }
        done
    }
}

fn timed<T>(work: impl FnOnce() -> Result<T, HsmError>) -> Result<(T, Duration), HsmError> {
    let begun = Instant::now();
    Ok((work()?, begun.elapsed()))
}
