//! AES-256-GCM inside the token.
//!
//! The IV is 12 fresh bytes from the operating system's generator. It never comes from the caller, because tokens
//! accept empty, short and repeated IVs. A token that chooses its own IV overwrites ours, or appends it to the
//! ciphertext. We keep the IV that comes back. It must not be all zeros or repeat the previous one.
//!
//! Tokens report a failed decryption with different codes, such as `CKR_GENERAL_ERROR`. So after any failure we test
//! the key. If it still seals and opens, the ciphertext is at fault, not the HSM.

use cryptoki::context::Function;
use cryptoki::error::{Error, RvError};
use cryptoki::mechanism::Mechanism;
use cryptoki::mechanism::aead::GcmParams;
use cryptoki::object::ObjectHandle;
use zeroize::Zeroizing;

use super::error::{TokenCallError, is_unsupported};
use super::keys::{mechanism_error, seal_key};
use super::login::Pkcs11UserSession;
use hsm_client::HsmError;
use hsm_client::types::{HsmCiphertext, IV_BYTES, KeyLabel, PROBE_AAD, TAG_BYTES, random};

const MECHANISM: &str = "CKM_AES_GCM";
/// A Luna in FIPS mode generates an IV of this length and appends it to the ciphertext.
const APPENDED_IV_BYTES: usize = 16;
const TAG_BITS: u64 = 128;

/// Which calls the token supports. NSS softoken does not report the length of a one-shot result
/// (`CKR_BUFFER_TOO_SMALL`). Other tokens support only the one-shot calls.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum GcmCallStyle {
    /// `C_Encrypt`, `C_Decrypt`.
    #[default]
    OneShot,
    /// `C_EncryptUpdate` and `C_EncryptFinal`, and so on.
    MultiPart,
}

/// Seals `plaintext` under the key with this label.
pub(super) fn seal(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
    aad: &[u8],
    plaintext: &[u8],
) -> Result<HsmCiphertext, TokenCallError> {
    let key = seal_key(login, label)?;
    encrypt(login, key, aad, plaintext)
}

/// Opens `sealed`. An error distinguishes a bad ciphertext from a faulty token.
pub(super) fn open(
    login: &mut Pkcs11UserSession,
    label: &KeyLabel,
    aad: &[u8],
    sealed: &HsmCiphertext,
) -> Result<Zeroizing<Vec<u8>>, TokenCallError> {
    let key = seal_key(login, label)?;
    let does_not_open = HsmError::DoesNotOpen {
        label: label.to_string(),
    };
    if sealed.ciphertext.len() < TAG_BYTES
        || ![IV_BYTES, APPENDED_IV_BYTES].contains(&sealed.iv.len())
    {
        return Err(does_not_open.into());
    }

    match decrypt(login, key, aad, sealed) {
        Ok(plaintext) => Ok(plaintext),
        Err(GcmDecryptError::Data) => {
            round_trip(login, key)?;
            Err(does_not_open.into())
        }
        Err(GcmDecryptError::Token(fault)) => Err(fault),
    }
}

/// The health check with the real key.
pub(super) fn check(login: &mut Pkcs11UserSession, label: &KeyLabel) -> Result<(), TokenCallError> {
    let key = seal_key(login, label)?;
    round_trip(login, key)
}

/// Seals and opens a random value. This succeeds only with the real key on a live token.
pub(super) fn round_trip(
    login: &mut Pkcs11UserSession,
    key: ObjectHandle,
) -> Result<(), TokenCallError> {
    let value = random::<32>()?;
    let sealed = encrypt(login, key, PROBE_AAD, value.as_ref())?;

    match decrypt(login, key, PROBE_AAD, &sealed) {
        Ok(opened) if opened.as_slice() == value.as_slice() => Ok(()),
        Ok(_) | Err(GcmDecryptError::Data) => {
            let problem = "it cannot decrypt what it has just encrypted".to_owned();
            Err(TokenCallError::lost_because(problem))
        }
        Err(GcmDecryptError::Token(fault)) => Err(fault),
    }
}

fn encrypt(
    login: &mut Pkcs11UserSession,
    key: ObjectHandle,
    aad: &[u8],
    plaintext: &[u8],
) -> Result<HsmCiphertext, TokenCallError> {
    let mut sealed = call_encrypt(login, key, random::<IV_BYTES>()?.into(), aad, plaintext);
    if sealed.as_ref().is_err_and(|e| needs_multi_part(login, e)) {
        switch_to_multi_part(login)?;
        return encrypt(login, key, aad, plaintext);
    }

    // In FIPS mode, a token refuses an external IV. It expects zeros or an empty IV instead.
    for placeholder in [vec![0; IV_BYTES], Vec::new()] {
        if sealed.as_ref().is_err_and(is_unsupported) {
            sealed = call_encrypt(login, key, placeholder, aad, plaintext);
        }
    }
    let mut sealed = sealed.map_err(|e| mechanism_error(login, MECHANISM, e))?;

    let length = plaintext.len() + TAG_BYTES;
    if sealed.ciphertext.len() == length + APPENDED_IV_BYTES {
        sealed.iv = sealed.ciphertext.split_off(length);
    }

    let lacking = if sealed.ciphertext.len() != length {
        "a 16-byte tag at the end of the ciphertext"
    } else if sealed.iv.iter().all(|byte| *byte == 0) || sealed.iv == login.last_iv {
        "a fresh IV each time"
    } else {
        login.last_iv.clone_from(&sealed.iv);
        return Ok(sealed);
    };
    Err(HsmError::MechanismUnsupported {
        token: login.id.clone(),
        mechanism: format!("{MECHANISM} with {lacking}"),
    }
    .into())
}

/// Where a decryption failed.
enum GcmDecryptError {
    /// The token accepted the key but not the data. The data is probably, but not certainly, at fault.
    Data,
    /// The call failed before the token saw the data.
    Token(TokenCallError),
}

fn decrypt(
    login: &mut Pkcs11UserSession,
    key: ObjectHandle,
    aad: &[u8],
    sealed: &HsmCiphertext,
) -> Result<Zeroizing<Vec<u8>>, GcmDecryptError> {
    let opened = match call_decrypt(login, key, aad, sealed) {
        Err(e) if needs_multi_part(login, &e) => {
            switch_to_multi_part(login).map_err(GcmDecryptError::Token)?;
            call_decrypt(login, key, aad, sealed)
        }
        other => other,
    };

    opened.map_err(|e| match e {
        Error::Pkcs11(_, Function::Decrypt | Function::DecryptUpdate | Function::DecryptFinal) => {
            GcmDecryptError::Data
        }
        e => GcmDecryptError::Token(mechanism_error(login, MECHANISM, e)),
    })
}

fn call_encrypt(
    login: &Pkcs11UserSession,
    key: ObjectHandle,
    mut iv: Vec<u8>,
    aad: &[u8],
    plaintext: &[u8],
) -> Result<HsmCiphertext, Error> {
    let mechanism = Mechanism::AesGcm(GcmParams::new(&mut iv, aad, TAG_BITS.into())?);
    let session = &login.session;

    let ciphertext = match login.gcm {
        GcmCallStyle::OneShot => session.encrypt(&mechanism, key, plaintext)?,
        GcmCallStyle::MultiPart => {
            session.encrypt_init(&mechanism, key)?;
            let mut ciphertext = session.encrypt_update(plaintext)?;
            ciphertext.extend(session.encrypt_final()?);
            ciphertext
        }
    };
    Ok(HsmCiphertext { iv, ciphertext })
}

/// Decrypts inside the token. The binding returns plain vectors, so this function wraps each for zeroising before
/// anything can fail.
fn call_decrypt(
    login: &Pkcs11UserSession,
    key: ObjectHandle,
    aad: &[u8],
    sealed: &HsmCiphertext,
) -> Result<Zeroizing<Vec<u8>>, Error> {
    let mut iv = sealed.iv.clone();
    let mechanism = Mechanism::AesGcm(GcmParams::new(&mut iv, aad, TAG_BITS.into())?);
    let session = &login.session;

    match login.gcm {
        GcmCallStyle::OneShot => session
            .decrypt(&mechanism, key, &sealed.ciphertext)
            .map(Zeroizing::new),
        GcmCallStyle::MultiPart => {
            session.decrypt_init(&mechanism, key)?;
            let first = Zeroizing::new(session.decrypt_update(&sealed.ciphertext)?);
            let last = Zeroizing::new(session.decrypt_final()?);

            let mut plaintext = Zeroizing::new(Vec::with_capacity(first.len() + last.len()));
            plaintext.extend_from_slice(&first);
            plaintext.extend_from_slice(&last);
            Ok(plaintext)
        }
    }
}

fn needs_multi_part(login: &Pkcs11UserSession, error: &Error) -> bool {
    let refused = matches!(
        error,
        Error::Pkcs11(
            RvError::BufferTooSmall,
            Function::Encrypt | Function::Decrypt
        )
    );
    refused && login.gcm == GcmCallStyle::OneShot
}

pub(super) fn switch_to_multi_part(login: &mut Pkcs11UserSession) -> Result<(), TokenCallError> {
    login.renew_session()?;
    login.gcm = GcmCallStyle::MultiPart;
    Ok(())
}
