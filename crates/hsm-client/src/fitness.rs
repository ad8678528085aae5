//! Checks that an HSM is suitable. Tries each operation that a D-TA needs, on throw-away objects labelled
//! `dta-check-...`.
//!
//! The check continues after a failure, so that it reports all problems at once.

use std::time::{Duration, Instant};

use base::seal::SealWay;
use serde::Serialize;

use crate::client::HsmClient;
use crate::error::HsmError;
use crate::protocol::MAX_MESSAGE_BYTES;
use crate::seal_key::SealKey;
use crate::types::{KeyLabel, NodeKeyAlg, PinState, THROW_AWAY, TokenInfo};

/// How long `dta status` waits for the HSM.
const SLOW: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Level {
    Ok,
    Info,
    Fail,
}

#[derive(Debug, Clone, Serialize)]
pub struct Finding {
    pub level: Level,
    pub topic: &'static str,
    pub what: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remedy: Option<&'static str>,
}

/// The findings, in the order of the checks.
#[derive(Debug, Default)]
pub struct Fitness {
    pub findings: Vec<Finding>,
    /// The sealing method that works.
    pub way: Option<SealWay>,
    /// How long it took to create both keys, to seal and open once, and to sign once.
    making: Duration,
    opening: Duration,
    signing: Duration,
    pub keeps_data: bool,
}

impl Fitness {
    /// Tests the token behind `client`. Without a `planned` sealing method, it picks the best one.
    pub fn of(client: &HsmClient, info: &TokenInfo, planned: Option<SealWay>) -> Self {
        let mut fitness = Self::default();
        fitness.token(info);

        // Remove objects left by a killed check. A token that fails here fails again below, where it is reported.
        for left in client.list_keys(THROW_AWAY).unwrap_or_default() {
            let _ = client.destroy_key(left.as_str());
        }

        fitness.seal_key(client, info, planned);
        fitness.node_key(client, info);
        if fitness.will_do() {
            fitness.note(
                Level::Ok,
                "attributes",
                "both keys read back as sensitive and never extractable",
            );
        }

        fitness.anchor(client);
        fitness
    }

    /// Reports how long the calls took, and how long holders will wait.
    pub fn times(&mut self) {
        let signing = self.signing.as_secs_f64();
        let opening = self.opening.as_secs_f64();
        let what = format!(
            "{:.1} ms to sign, {:.1} ms to seal and open",
            signing * 1e3,
            opening * 1e3
        );
        match self.signing.max(self.opening) < SLOW {
            true => self.note(Level::Ok, "time", what),
            false => self.note(
                Level::Info,
                "time",
                format!("{what}; above 2 s, `dta status` reports the HSM as unavailable"),
            ),
        }

        // An unlock finds and checks both keys, opens `k_hsm`, and signs a session, a certificate and checkpoints.
        let unlock = 5.0 * (opening + signing);
        // The initial ceremony creates both keys three times: in this check, in the dry pass, and for real.
        let founding = 3.0 * (self.making.as_secs_f64() + unlock);
        self.note(
            Level::Info,
            "waiting",
            format!("holders wait about {unlock:.1} s to unlock, {founding:.1} s at a founding"),
        );
    }

    pub fn will_do(&self) -> bool {
        self.at(Level::Fail).next().is_none()
    }

    /// Each finding of this level, as `topic: what`.
    pub fn at(&self, level: Level) -> impl Iterator<Item = String> {
        self.findings
            .iter()
            .filter(move |one| one.level == level)
            .map(|one| format!("{}: {}", one.topic, one.what))
    }

    /// The sealing method, or [`HsmError::Unfit`] with all the problems.
    pub fn verdict(&self) -> Result<SealWay, HsmError> {
        self.way
            .filter(|_| self.will_do())
            .ok_or_else(|| HsmError::Unfit {
                lacks: self.at(Level::Fail).collect(),
            })
    }

    pub fn fail(&mut self, topic: &'static str, error: &HsmError) {
        let topic = if matches!(error, HsmError::UnsafeKey { .. }) {
            "attributes"
        } else {
            topic
        };
        self.findings.push(Finding {
            level: Level::Fail,
            topic,
            what: error.to_string(),
            remedy: error.remedy(),
        });
    }

    /// Warns that `who` keeps its keys outside the device.
    pub fn keeps_files(&mut self, who: &str) {
        self.note(
            Level::Info,
            "key files",
            format!(
                "{who} keeps keys and objects as files on this host: a destroyed seal key survives in every backup \
                 of those files"
            ),
        );
    }

    /// Warns that `who` has backups of its own, which a reshare cannot reach.
    pub fn keeps_backups(&mut self, who: &str) {
        self.note(
            Level::Info,
            "backups",
            format!("{who}'s backups contain its keys: a destroyed seal key survives in every older backup"),
        );
    }

    pub fn note(&mut self, level: Level, topic: &'static str, what: impl Into<String>) {
        self.findings.push(Finding {
            level,
            topic,
            what: what.into(),
            remedy: None,
        });
    }

    fn token(&mut self, info: &TokenInfo) {
        let make = format!("{} {}", info.manufacturer, info.model);
        self.note(
            Level::Ok,
            "token",
            format!("{}: {make}, firmware {}", info.id(), info.firmware),
        );

        if info.id().hides_serial() {
            self.findings.push(Finding {
                level: Level::Fail,
                topic: "token",
                what: "its module cannot read the serial number".to_owned(),
                remedy: Some(
                    "give NetHSM's module an `administrator` in its own configuration; in a namespace, also set \
                     `token_serial` in hsm.toml (docs/reference/hsm.md)",
                ),
            });
        } else if info.id().lacks_serial() {
            self.note(
                Level::Info,
                "token",
                "its serial number is all zeros; give a spare or replacement of this make a different one with \
                 `token_serial` in its hsm.toml",
            );
        }

        if ["ncipher", "nshield", "entrust"]
            .iter()
            .any(|name| make.to_lowercase().contains(name))
        {
            self.keeps_files("an nShield");
        }
        if make.contains("NetHSM") {
            self.keeps_backups("a NetHSM");
        }

        match info.pin {
            PinState::Normal => self.note(
                Level::Ok,
                "PIN tries",
                "the PIN is correct, with no failed tries counted",
            ),
            tries => self.note(
                Level::Info,
                "PIN tries",
                format!("the PIN is correct, but the token reports {tries}"),
            ),
        }
    }

    fn seal_key(&mut self, client: &HsmClient, info: &TokenInfo, planned: Option<SealWay>) {
        const TOPIC: &str = "seal key";

        // SHA-1 is a last resort, so try the better methods even if the plan names it.
        let is_wanted = |way: &SealWay| {
            planned.is_none_or(|planned| planned == *way || planned == SealWay::RsaOaepSha1)
        };
        let mut refusals = Vec::new();
        for way in SealWay::ALL.into_iter().filter(is_wanted) {
            match self.try_way(client, info, way) {
                Ok(()) => {
                    self.way = Some(way);
                    break;
                }
                Err(error) => refusals.push(error),
            }
        }
        refusals.dedup();

        let Some(way) = self.way else {
            return refusals.iter().for_each(|error| self.fail(TOPIC, error));
        };
        if planned.is_some_and(|planned| planned != way) {
            return self.note(
                Level::Fail,
                TOPIC,
                format!("SHA-1 is only a last resort, and this token supports {way}"),
            );
        }

        self.note(
            Level::Ok,
            TOPIC,
            match way {
                SealWay::AesGcm => "AES-GCM",
                SealWay::RsaOaepSha256 => "RSA-OAEP with SHA-256",
                SealWay::RsaOaepSha1 => "RSA-OAEP with SHA-1, because the token has nothing better",
            },
        );

        for error in refusals {
            // If the token ignores one key's attributes, do not trust it with another key.
            match error {
                HsmError::UnsafeKey { .. } => self.fail(TOPIC, &error),
                _ => self.note(Level::Info, TOPIC, error.to_string()),
            }
        }
    }

    fn try_way(
        &mut self,
        client: &HsmClient,
        info: &TokenInfo,
        way: SealWay,
    ) -> Result<(), HsmError> {
        let mechanism = String::from(if way == SealWay::AesGcm {
            "CKM_AES_GCM"
        } else {
            "CKM_RSA_PKCS_OAEP"
        });
        if !info.mechanisms.contains(&mechanism) {
            return Err(HsmError::MechanismUnsupported {
                token: info.id(),
                mechanism,
            });
        }

        (self.making, self.opening) = self.with_label(client, |label| {
            let (seal, making) = timed(|| SealKey::make(client, label, way))?;
            let key = SealKey {
                client,
                label,
                seal: &seal,
            };
            Ok((making, timed(|| key.check())?.1))
        })?;
        Ok(())
    }

    fn node_key(&mut self, client: &HsmClient, info: &TokenInfo) {
        const MESSAGE: &[u8] = b"dta hsm check v1\n";

        let tried = self.with_label(client, |label| {
            let made = timed(|| client.create_node_key(label))?;
            Ok((made, timed(|| client.sign(label, MESSAGE))?.1))
        });
        let ((key, making), signing) = match tried {
            Ok(tried) => tried,
            Err(error) => return self.fail("node key", &error),
        };

        self.making += making;
        self.signing = signing;

        let what = match (key.alg, info.node_key_alg) {
            (NodeKeyAlg::Ed25519, _) => "Ed25519".to_owned(),
            (NodeKeyAlg::EcdsaP256, Some(NodeKeyAlg::Ed25519)) => format!(
                "ECDSA P-256, because the token refuses Ed25519 or cannot sign {} KiB with it",
                MAX_MESSAGE_BYTES / 1_024
            ),
            (NodeKeyAlg::EcdsaP256, _) => "ECDSA P-256".to_owned(),
        };
        self.note(Level::Ok, "node key", what);
    }

    fn anchor(&mut self, client: &HsmClient) {
        match client.try_data() {
            Ok(()) => {
                self.keeps_data = true;
                self.note(Level::Ok, "anchor", "a data object on the token");
            }
            Err(error @ HsmError::NoDataObjects { .. }) => self.note(
                Level::Info,
                "anchor",
                format!(
                    "{error}, so only the seal key's label can reveal a rolled-back disk. The token cannot support \
                     an admin set, store the log's checkpoint or record an open reshare. If the authority is killed \
                     during a reshare, an unused key stays behind"
                ),
            ),
            Err(error) => self.fail("anchor", &error),
        }
    }

    /// Runs `work` with a fresh label, then destroys any key that it created.
    fn with_label<T>(
        &mut self,
        client: &HsmClient,
        work: impl FnOnce(&str) -> Result<T, HsmError>,
    ) -> Result<T, HsmError> {
        let label = KeyLabel::throw_away()?;
        let done = work(label.as_str());

        if let Err(error) = client.destroy_key(label.as_str()) {
            self.findings.push(Finding {
                level: Level::Fail,
                topic: "destroying",
                what: format!(
                    "test key {label} may remain on the token; it opens nothing ({error})"
                ),
                remedy: error.remedy(),
            });
        }
        done
    }
}

fn timed<T>(work: impl FnOnce() -> Result<T, HsmError>) -> Result<(T, Duration), HsmError> {
    let begun = Instant::now();
    Ok((work()?, begun.elapsed()))
}
