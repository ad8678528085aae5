//! Admin access to one HSM: the security officer's process, the notes on the token, and the session that changes the SO
//! PIN.

use base::Result;
use base::error::conflict;
use hsm::{HsmError, LastTry, Officer, OfficerInfo, Pin};
use quorum::{AdminChain, AuthorityId, QuorumSecret, SetDescription, SignedAdminRecord};
use state::{AdminNote, admin_record_label};
use zeroize::Zeroizing;

/// An HSM whose SO PIN the admin set holds.
#[derive(Debug)]
pub struct AdminHsm {
    officer: Officer,
    /// The device's own serial number, if it holds a vendor's backup of the manifest's HSM. Such a backup may bring the
    /// original's notes, but not its SO PIN. So this device has a note and SO PINs of its own.
    replacement: Option<String>,
}

/// The changes to make in one security officer login.
pub(super) struct Change<'a> {
    pub(super) authority: AuthorityId,
    /// The current SO PIN.
    pub(super) from: &'a Pin,
    /// The new SO PIN.
    pub(super) to: &'a Pin,
    /// The number of the set that holds the new PIN.
    pub(super) number: u32,
    /// All records up to that set. The genesis set has none.
    pub(super) records: &'a [SignedAdminRecord],
    /// A new user PIN to set as well.
    pub(super) user_pin: Option<&'a Pin>,
    pub(super) last_try: LastTry,
}

impl AdminHsm {
    /// The HSM behind this officer.
    #[must_use]
    pub fn new(officer: Officer) -> Self {
        Self {
            officer,
            replacement: None,
        }
    }

    /// The HSM behind this officer, which replaces the manifest's and has the serial number `device`.
    pub(super) fn replacing(officer: Officer, device: String) -> Self {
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
        Ok(self.replacement.is_some() && self.note(authority)?.is_none())
    }

    /// Refuses a replacement device that still has its own SO PIN. A set's PIN would use up one of its attempts.
    pub(super) fn refuse_new_device(&mut self, authority: AuthorityId) -> Result {
        if !self.is_new_device(authority)? {
            return Ok(());
        }

        let message = format!(
            "the device {} replaces HSM {}, and still has its own SO PIN; no PIN was tried",
            self.device_serial(),
            self.serial()
        );
        Err(conflict(message).remedy_is(
            "put that SO PIN into a file, and have the admin set take it over with `dta ceremony admin finish \
             --so-pin-file FILE`",
        ))
    }

    /// What the token reports about its PINs.
    ///
    /// # Errors
    /// When the token cannot be reached.
    pub fn look(&mut self) -> Result<OfficerInfo, HsmError> {
        self.officer.look()
    }

    /// The set number noted on the token. `None` if the token has no note for `authority`.
    pub(super) fn note(&mut self, authority: AuthorityId) -> Result<Option<u32>, HsmError> {
        let value = self.value(&self.note_label(authority))?;
        let note = value.and_then(|value| AdminNote::decode(&value, authority));
        Ok(note.map(|note| note.number))
    }

    /// Adds to `chain` the records that the token has and the disk lacks. Anybody can write to the token, so a record
    /// counts only if it continues the chain.
    pub(super) fn extend(&mut self, chain: &mut AdminChain) -> Result<(), HsmError> {
        let authority = chain.authority();
        while let Some(number) = chain.number().checked_add(1) {
            let value = self.value(&admin_record_label(&authority, number))?;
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
            None => Ok(self.note(authority)?.is_some()),
            Some(record) => {
                let label = admin_record_label(&authority, record.record.number());
                Ok(self.value(&label)? == Some(record.to_json()))
            }
        }
    }

    /// Tries the SO PIN once, then tests every operation that an admin set needs.
    pub(crate) fn try_duties(&mut self, pin: &Pin, last_try: LastTry) -> Result<(), HsmError> {
        self.officer.log_in(pin, last_try)?.try_duties()
    }

    /// Tries this set's reconstructed PIN once.
    pub(crate) fn check_set(
        &mut self,
        (secret, set): (&QuorumSecret, &SetDescription),
        last_try: LastTry,
    ) -> Result<(), HsmError> {
        let pin = so_pin(secret, set, self.device_serial());
        self.officer.log_in(&pin, last_try).map(drop)
    }

    /// Tries a user PIN once.
    pub(super) fn check_user_pin(&mut self, pin: &Pin) -> Result<(), HsmError> {
        self.officer.check_user_pin(pin)
    }

    /// Logs in with the current PIN, notes the intended change, makes it, and notes that it is done. Calls
    /// `user_pin_set` once the user PIN is set.
    pub(super) fn change(
        &mut self,
        change: &Change<'_>,
        user_pin_set: impl FnOnce() -> Result,
    ) -> Result {
        let Change {
            authority, number, ..
        } = *change;
        let note_label = self.note_label(authority);
        let is_new_device = self.is_new_device(authority)?;

        let mut missing = Vec::new();
        for record in change.records {
            let label = admin_record_label(&authority, record.record.number());
            let json = record.to_json();
            if self.value(&label)?.as_ref() != Some(&json) {
                missing.push((label, json));
            }
        }

        // Record the intended change on the token before any PIN changes, so that an interrupted run can be finished.
        let mut session = self.officer.log_in(change.from, change.last_try)?;
        for (label, json) in &missing {
            session.put_note(label, json)?;
        }
        if change.records.is_empty() || is_new_device {
            session.put_note(&note_label, &AdminNote::new(authority, 0).encode())?;
        }

        if let Some(pin) = change.user_pin {
            session.set_user_pin(pin)?;
            user_pin_set()?;
        }

        session.set_so_pin(change.to)?;
        session.put_note(&note_label, &AdminNote::new(authority, number).encode())?;
        Ok(())
    }

    /// Notes on the token that the set with this number is current, after a login has proved it.
    pub(super) fn affirm(
        &mut self,
        pin: &Pin,
        (authority, number): (AuthorityId, u32),
        last_try: LastTry,
    ) -> Result<(), HsmError> {
        let label = self.note_label(authority);
        let mut session = self.officer.log_in(pin, last_try)?;
        let note = AdminNote::new(authority, number).encode();
        session.put_note(&label, &note)
    }

    fn note_label(&self, authority: AuthorityId) -> String {
        let label = AdminNote::label(&authority);
        match &self.replacement {
            // A serial number may have characters that a label may not.
            Some(device) => format!("{label}-on-{}", hex::encode(device)),
            None => label,
        }
    }

    fn value(&mut self, label: &str) -> Result<Option<Vec<u8>>, HsmError> {
        match self.officer.note(label) {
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
pub(super) fn so_pin(secret: &QuorumSecret, set: &SetDescription, serial: &str) -> Pin {
    let pin = secret.so_pin(&set.set_id(), serial);
    Pin::from(Zeroizing::new(pin.as_str().to_owned()))
}
