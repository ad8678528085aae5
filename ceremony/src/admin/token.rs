//! Admin access to one HSM: the security officer's process, the notes on the token, and the session that changes the SO
//! PIN.

use base::Result;
use base::error::conflict;
use hsm::{HsmError, HsmPin, LastPinAttemptPolicy, SecurityOfficer, SecurityOfficerInfo};
use quorum::{AdminChain, AuthorityId, HolderSet, QuorumSecret, SignedAdminRecord};
use state::{AdminSetNote, admin_record_label};
use zeroize::Zeroizing;

/// An HSM whose SO PIN the admin set holds.
#[derive(Debug)]
pub struct AdminHsm {
    officer: SecurityOfficer,
    /// The device's own serial number, if it holds a vendor's backup of the manifest's HSM. Such a backup may bring the
    /// original's notes, but not its SO PIN. So this device has a note and SO PINs of its own.
    replacement: Option<String>,
}

/// The changes to make in one security officer login.
pub(super) struct PinChange<'a> {
    pub(super) authority: AuthorityId,
    /// The current SO PIN.
    pub(super) from: &'a HsmPin,
    /// The new SO PIN.
    pub(super) to: &'a HsmPin,
    /// The number of the set that holds the new PIN.
    pub(super) number: u32,
    /// All records up to that set. The genesis set has none.
    pub(super) records: &'a [SignedAdminRecord],
    /// A new user PIN to set as well.
    pub(super) user_pin: Option<&'a HsmPin>,
    pub(super) last_attempt: LastPinAttemptPolicy,
}

impl AdminHsm {
    /// The HSM behind this officer.
    #[must_use]
    pub fn new(officer: SecurityOfficer) -> Self {
        Self {
            officer,
            replacement: None,
        }
    }

    /// The HSM behind this officer, which replaces the manifest's and has the serial number `device`.
    pub(super) fn replacing(officer: SecurityOfficer, device: String) -> Self {
        Self {
            officer,
            replacement: Some(device),
        }
    }

    #[must_use]
    pub fn serial(&self) -> &str {
        &self.officer.token().serial
    }

    /// The serial number from which this device's SO PINs are derived.
    pub(super) fn device_serial(&self) -> &str {
        self.replacement.as_deref().unwrap_or(self.serial())
    }

    /// Whether this is a replacement device whose SO PIN no admin set has begun to take over.
    pub(super) fn is_new_device(&mut self, authority: AuthorityId) -> Result<bool, HsmError> {
        Ok(self.replacement.is_some() && self.noted_set_number(authority)?.is_none())
    }

    /// Refuses a replacement device that still has its own SO PIN. A set's PIN would use up one of its attempts.
    pub(super) fn ensure_not_new_device(&mut self, authority: AuthorityId) -> Result {
        if !self.is_new_device(authority)? {
            return Ok(());
        }

        let message = format!(
            "the device {} replaces HSM {}, and still has its own SO PIN; no PIN was tried",
            self.device_serial(),
            self.serial()
        );
        Err(conflict(message).remedy_is(
            "put that SO PIN into a file, and transfer control to the admin holders with `dta ceremony admin \
             finish --so-pin-file FILE`",
        ))
    }

    /// What the token reports about its PINs.
    ///
    /// # Errors
    /// When the token cannot be reached.
    pub fn info(&mut self) -> Result<SecurityOfficerInfo, HsmError> {
        self.officer.pin_info()
    }

    /// The set number noted on the token. `None` if the token has no note for `authority`.
    pub(super) fn noted_set_number(
        &mut self,
        authority: AuthorityId,
    ) -> Result<Option<u32>, HsmError> {
        let value = self.read_note(&self.note_label(authority))?;
        let note = value.and_then(|value| AdminSetNote::decode(&value, authority));
        Ok(note.map(|note| note.number))
    }

    /// Adds to `chain` the records that the token has and the disk lacks. Anybody can write to the token, so a record
    /// counts only if it continues the chain.
    pub(super) fn extend_chain(&mut self, chain: &mut AdminChain) -> Result<(), HsmError> {
        let authority = chain.authority();
        while let Some(number) = chain.number().checked_add(1) {
            let value = self.read_note(&admin_record_label(&authority, number))?;
            let record = value.and_then(|value| SignedAdminRecord::from_json(&value).ok());
            let Some(record) = record else { break };
            if chain.append(record).is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Whether the change to the newest set has begun on the token: it has the set's record or, for the genesis set, a
    /// note.
    pub(super) fn has_begun(&mut self, chain: &AdminChain) -> Result<bool, HsmError> {
        let authority = chain.authority();
        match chain.records().last() {
            None => Ok(self.noted_set_number(authority)?.is_some()),
            Some(record) => {
                let label = admin_record_label(&authority, record.record.number());
                Ok(self.read_note(&label)? == Some(record.to_json()))
            }
        }
    }

    /// Tries the SO PIN once, then tests every operation that an admin set needs.
    pub(crate) fn check_capabilities(
        &mut self,
        pin: &HsmPin,
        last_attempt: LastPinAttemptPolicy,
    ) -> Result<(), HsmError> {
        self.officer
            .log_in(pin, last_attempt)?
            .test_admin_operations()
    }

    /// Tries this set's reconstructed PIN once.
    pub(crate) fn check_set(
        &mut self,
        (secret, set): (&QuorumSecret, &HolderSet),
        last_attempt: LastPinAttemptPolicy,
    ) -> Result<(), HsmError> {
        let pin = so_pin(secret, set, self.device_serial());
        self.officer.log_in(&pin, last_attempt).map(drop)
    }

    /// Tries a user PIN once.
    pub(super) fn check_user_pin(&mut self, pin: &HsmPin) -> Result<(), HsmError> {
        self.officer.check_user_pin(pin)
    }

    /// Logs in with the current PIN, notes the intended change, makes it, and notes that it is done. Calls
    /// `user_pin_set` once the user PIN is set.
    pub(super) fn change_pins(
        &mut self,
        change: &PinChange<'_>,
        user_pin_set: impl FnOnce() -> Result,
    ) -> Result {
        let PinChange {
            authority, number, ..
        } = *change;
        let note_label = self.note_label(authority);
        let is_new_device = self.is_new_device(authority)?;

        let mut missing = Vec::new();
        for record in change.records {
            let label = admin_record_label(&authority, record.record.number());
            let json = record.to_json();
            if self.read_note(&label)?.as_ref() != Some(&json) {
                missing.push((label, json));
            }
        }

        // Record the intended change on the token before any PIN changes, so that an interrupted run can be finished.
        let mut session = self.officer.log_in(change.from, change.last_attempt)?;
        for (label, json) in &missing {
            session.put_note(label, json)?;
        }
        if change.records.is_empty() || is_new_device {
            session.put_note(&note_label, &AdminSetNote::new(authority, 0).encode())?;
        }

        if let Some(pin) = change.user_pin {
            session.set_user_pin(pin)?;
            user_pin_set()?;
        }

        session.set_so_pin(change.to)?;
        session.put_note(&note_label, &AdminSetNote::new(authority, number).encode())?;
        Ok(())
    }

    /// Notes on the token that the set with this number is current, after a login has proved it.
    pub(super) fn confirm_set(
        &mut self,
        pin: &HsmPin,
        (authority, number): (AuthorityId, u32),
        last_attempt: LastPinAttemptPolicy,
    ) -> Result<(), HsmError> {
        let label = self.note_label(authority);
        let mut session = self.officer.log_in(pin, last_attempt)?;
        let note = AdminSetNote::new(authority, number).encode();
        session.put_note(&label, &note)
    }

    fn note_label(&self, authority: AuthorityId) -> String {
        let label = AdminSetNote::label(&authority);
        match &self.replacement {
            // A serial number may have characters that a label may not.
            Some(device) => format!("{label}-on-{}", hex::encode(device)),
            None => label,
        }
    }

    fn read_note(&mut self, label: &str) -> Result<Option<Vec<u8>>, HsmError> {
        match self.officer.get_note(label) {
            Ok(value) => Ok(Some(value)),
            Err(HsmError::KeyMissing { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// A random user PIN: 24 digits and letters, 120 bits.
///
/// # Errors
/// When the system's random number generator fails.
pub fn random_user_pin() -> Result<Zeroizing<String>, getrandom::Error> {
    /// Omits i, l, o and u, which are easily misread when somebody has to type the PIN.
    const ALPHABET: &[u8; 32] = b"0123456789abcdefghjkmnpqrstvwxyz";
    let mut bytes = Zeroizing::new([0; 24]);
    getrandom::fill(&mut *bytes)?;

    let mut pin = Zeroizing::new(String::with_capacity(bytes.len()));
    for byte in bytes.iter() {
        // 32 symbols, so 5 bits of each byte choose one without bias.
        pin.push(char::from(ALPHABET[usize::from(byte & 31)]));
    }
    Ok(pin)
}

/// The SO PIN of the HSM with this serial number, in the form that the PKCS#11 binding takes.
pub(super) fn so_pin(secret: &QuorumSecret, set: &HolderSet, serial: &str) -> HsmPin {
    let pin = secret.so_pin(&set.set_id(), serial);
    HsmPin::from(Zeroizing::new(pin.as_str().to_owned()))
}
