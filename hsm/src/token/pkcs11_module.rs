//! Loads and initialises the vendor's library, and lists its tokens.

use std::path::{Path, PathBuf};

use cryptoki::context::{CInitializeArgs, CInitializeFlags, Pkcs11};
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::MechanismType;
use cryptoki::slot::Slot;

use super::description::Pkcs11TokenDescription;
use super::error::{TokenCallError, to_error};
use super::{raw_token_info, softhsm};
use hsm_client::HsmError;
use hsm_client::types::{
    HsmNodeKeyAlgorithm, HsmPinState, HsmTokenId, HsmTokenInfo, SecurityOfficerInfo,
};

/// A loaded library. It stays loaded until the process exits, because some libraries crash when unloaded.
pub(super) struct Pkcs11Module {
    path: PathBuf,
    pkcs11: Pkcs11,

    running: bool,
}

impl Pkcs11Module {
    /// Loads the library without initialising it.
    pub(super) fn load(path: &Path) -> Result<Self, HsmError> {
        let is_bare_name = path.parent() == Some(Path::new(""));
        if !is_bare_name && !path.exists() {
            return Err(HsmError::ModuleNotFound {
                path: path.to_path_buf(),
            });
        }

        let not_loadable = |problem: String| HsmError::ModuleNotLoadable {
            path: path.to_path_buf(),
            problem: problem.trim_end().to_owned(),
            remedy: None,
        };
        let pkcs11 = Pkcs11::new(path).map_err(|e| not_loadable(e.to_string()))?;

        Ok(Self {
            path: path.to_path_buf(),
            pkcs11,
            running: false,
        })
    }

    /// `C_Initialize`, unless that has been done.
    ///
    /// We never make two calls at once, so the library need not lock. That is safer too: YubiHSM2's library keeps its
    /// mutex after some refusals, and the next call would hang. p11-kit starts only with locks.
    pub(super) fn start(&mut self) -> Result<(), HsmError> {
        if self.running {
            return Ok(());
        }

        let initialize = |flags| self.pkcs11.initialize(CInitializeArgs::new(flags));
        let started = match initialize(CInitializeFlags::empty()) {
            Err(Error::Pkcs11(RvError::CantLock | RvError::ArgumentsBad, _)) => {
                initialize(CInitializeFlags::OS_LOCKING_OK)
            }
            started => started,
        };

        match started {
            Ok(()) | Err(Error::Pkcs11(RvError::CryptokiAlreadyInitialized, _)) => {
                self.running = true;
                Ok(())
            }
            Err(e) => {
                let path = self.path.clone();
                let problem = to_error(&e).to_string();
                Err(softhsm::explain(
                    HsmError::ModuleNotLoadable {
                        path,
                        problem,
                        remedy: None,
                    },
                    &self.path,
                ))
            }
        }
    }

    /// Calls `C_Finalize`, so that the next [`Pkcs11Module::start`] rescans for tokens. Close all sessions first.
    pub(super) fn stop(&mut self) {
        if self.running {
            self.running = false;
            if let Err(e) = self.pkcs11.clone().finalize() {
                tracing::warn!(error = %to_error(&e), "the PKCS#11 library did not stop cleanly");
            }
        }
    }

    /// The slot of the token with this label and, if given, this serial.
    pub(super) fn find_token(
        &self,
        label: &str,
        serial: Option<&str>,
    ) -> Result<(Slot, HsmTokenId), TokenCallError> {
        let mut present = Vec::new();
        for slot in self.pkcs11.get_slots_with_token()? {
            if self.is_slot_empty(slot) {
                continue;
            }
            match self.describe_token(slot) {
                Ok(description) if description.is_initialised() => {
                    present.push((slot, description.id()))
                }
                Ok(_) => {}
                // One broken token must not hide the others.
                Err(fault) => {
                    tracing::warn!(%slot, error = %fault.into_error(None), "cannot read a token's description")
                }
            }
        }

        // A token without a serial number takes the configured one.
        if let Some(serial) = serial
            && present.iter().all(|(_, id)| id.serial != serial)
        {
            for (_, id) in present
                .iter_mut()
                .filter(|(_, id)| id.label == label && id.lacks_serial())
            {
                serial.clone_into(&mut id.serial);
            }
        }

        let is_match =
            |id: &HsmTokenId| id.label == label && serial.is_none_or(|serial| serial == id.serial);
        let (mut matching, others): (Vec<_>, Vec<_>) =
            present.into_iter().partition(|(_, id)| is_match(id));
        match (matching.pop(), matching.is_empty()) {
            (Some(token), true) => Ok(token),
            (None, _) => {
                let missing = HsmError::NoSuchToken {
                    wanted: describe_wanted(label, serial),
                    present: others.into_iter().map(|(_, id)| id).collect(),
                };
                Err(TokenCallError::Known(softhsm::explain(missing, &self.path)))
            }
            (Some(last), false) => {
                matching.push(last);
                Err(TokenCallError::Known(HsmError::AmbiguousToken {
                    label: label.to_owned(),
                    present: matching.into_iter().map(|(_, id)| id).collect(),
                }))
            }
        }
    }

    /// The library itself, to open sessions with.
    pub(super) fn library(&self) -> Pkcs11 {
        self.pkcs11.clone()
    }

    /// The state of the user PIN, or `None` if the token does not answer.
    pub(super) fn pin_state(&self, slot: Slot) -> Option<HsmPinState> {
        let description = self
            .describe_token(slot)
            .ok()
            .filter(|_| !self.is_slot_empty(slot));
        description.map(|description| description.pin_state())
    }

    /// Whether the token reports a PIN pad of its own, such as a Luna's PED.
    pub(super) fn has_pin_pad(&self, slot: Slot) -> bool {
        self.describe_token(slot)
            .is_ok_and(|description| description.has_pin_pad())
    }

    /// What the token reports about its security officer.
    pub(super) fn officer_info(
        &self,
        slot: Slot,
        id: &HsmTokenId,
    ) -> Result<SecurityOfficerInfo, TokenCallError> {
        Ok(SecurityOfficerInfo {
            token: id.clone(),
            ..self.describe_token(slot)?.officer_info()
        })
    }

    pub(super) fn token_info(
        &self,
        slot: Slot,
        id: &HsmTokenId,
    ) -> Result<HsmTokenInfo, TokenCallError> {
        let description = self.describe_token(slot)?;
        // NetHSM's module reports `unknown` whenever its request for the serial number fails, even briefly.
        if id.lacks_serial() && !description.id().lacks_serial() {
            let problem = "its serial number could not be read at the login".to_owned();
            return Err(TokenCallError::lost_because(problem));
        }

        let known = self.pkcs11.get_mechanism_list(slot)?;
        let mut mechanisms: Vec<String> = known.iter().map(ToString::to_string).collect();
        mechanisms.sort();
        mechanisms.dedup();

        let HsmTokenId { label, serial } = id.clone();
        Ok(HsmTokenInfo {
            label,
            serial,
            manufacturer: description.manufacturer(),
            model: description.model(),
            firmware: description.firmware(),
            pin: description.pin_state(),
            node_key_alg: node_key_algs(&known).first().copied(),
            mechanisms,
        })
    }

    /// NetHSM's module lists and describes a locked device as a token. Only the slot's flags show that it
    /// is locked. A login would fail as if the PIN were wrong.
    fn is_slot_empty(&self, slot: Slot) -> bool {
        let info = self.pkcs11.get_slot_info(slot);
        info.is_ok_and(|info| !info.token_present())
    }

    fn describe_token(&self, slot: Slot) -> Result<Pkcs11TokenDescription, TokenCallError> {
        match self.pkcs11.get_token_info(slot) {
            Ok(info) => Ok(Pkcs11TokenDescription(info)),
            Err(error @ Error::Pkcs11(..)) => Err(TokenCallError::lost(&error)),
            Err(unreadable) => Ok(Pkcs11TokenDescription(
                raw_token_info::token_info(&self.path, slot).ok_or(unreadable)?,
            )),
        }
    }

    /// The token's mechanisms, as far as the binding recognises them.
    pub(super) fn mechanisms(&self, slot: Slot) -> Result<Vec<MechanismType>, TokenCallError> {
        Ok(self.pkcs11.get_mechanism_list(slot)?)
    }
}

/// Loads the library into this process, and opens a session with the token, without logging in.
///
/// # Errors
/// Those that `dta hsm` would meet before it needs the PIN. Several tokens with the label are no error, because the
/// operator can choose among them later.
pub fn open_token(config: &crate::Config) -> Result<(), HsmError> {
    let mut module = Pkcs11Module::load(&config.module)?;
    module.start()?;

    let opened = module
        .find_token(&config.token_label, config.token_serial.as_deref())
        .and_then(|(slot, _)| Ok(module.pkcs11.open_rw_session(slot).map(drop)?));
    module.stop();
    // Some libraries crash when unloaded.
    std::mem::forget(module);

    match opened.map_err(|fault| fault.into_error(None)) {
        Err(HsmError::AmbiguousToken { .. }) => Ok(()),
        opened => opened,
    }
}

/// The algorithms that a new node key may have, the preferred one first.
pub(super) fn node_key_algs(mechanisms: &[MechanismType]) -> Vec<HsmNodeKeyAlgorithm> {
    let has = |needed: [MechanismType; 2]| needed.iter().all(|m| mechanisms.contains(m));
    let mut algs = Vec::new();

    if has([
        MechanismType::ECC_EDWARDS_KEY_PAIR_GEN,
        MechanismType::EDDSA,
    ]) {
        algs.push(HsmNodeKeyAlgorithm::Ed25519);
    }
    if has([MechanismType::ECC_KEY_PAIR_GEN, MechanismType::ECDSA]) {
        algs.push(HsmNodeKeyAlgorithm::EcdsaP256);
    }
    algs
}

fn describe_wanted(label: &str, serial: Option<&str>) -> String {
    match serial {
        Some(serial) => format!("labelled {label:?} with serial {serial}"),
        None => format!("labelled {label:?}"),
    }
}
