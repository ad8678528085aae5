//! Reads certificates and private keys in the forms in which people get them.
//!
//! PEM may be in any encoding, with remarks, and joined in any way. DER is read too. Every other form is named, with the
//! command that converts it. A part of a file that cannot be read is an error, since a chain without it would still load.

use std::path::Path;

use base::paths::shell_quote;
use base::text::{self, MAX_FILE_LEN, PemBlock};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use x509_parser::prelude::{FromDer, X509Certificate};
use zeroize::Zeroizing;

use crate::tls::{PemFileSetting, TlsError};

/// A line of PEM has 64 characters. A remark has no word that long.
const BASE64_LINE: usize = 60;
/// The object identifier of signedData, with which a PKCS#7 bundle begins (RFC 2315, section 14).
const SIGNED_DATA: &[u8] = b"\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02";
/// The version with which a PKCS#12 file begins (RFC 7292, section 4).
const PFX_VERSION: &[u8] = b"\x02\x01\x03";
/// The arc of the password-based ciphers of PKCS#5 and PKCS#12.
const RSADSI_PKCS: &[u8] = b"\x2a\x86\x48\x86\xf7\x0d\x01";

/// Why the content of a file cannot be used. Each message follows the file's name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CertificateFileError {
    #[error("contains no certificate")]
    NoCertificate,
    #[error("contains no private key")]
    NoKey,
    #[error("contains several private keys")]
    SeveralKeys,
    #[error("holds a private key that is encrypted with a passphrase")]
    Encrypted,
    #[error("is a PKCS#12 file (.p12, .pfx)")]
    Pkcs12,
    /// With the form for OpenSSL's `-inform`.
    #[error("holds a PKCS#7 bundle (.p7b)")]
    Pkcs7(&'static str),
    #[error("is a Java key store")]
    KeyStore,
    #[error("holds a private key in OpenSSH's form")]
    OpenSsh,
    #[error("holds a request for a certificate (CSR)")]
    SigningRequest,
    #[error("has a block {0:?}, which is neither a certificate nor a private key")]
    OtherBlock(String),
    #[error("is damaged: {0}")]
    Damaged(String),
}

impl CertificateFileError {
    pub(crate) fn remedy(&self, key: &str, path: &Path) -> String {
        let file = shell_quote(path);
        match self {
            Self::NoCertificate => format!("set `{key}` to a file of certificates, in PEM or DER"),
            Self::NoKey | Self::SeveralKeys => {
                format!("set `{key}` to a file with the certificate's own private key")
            }
            Self::Encrypted => format!(
                "a service cannot ask for the passphrase; convert the file with: openssl pkey -in {file} -out plain.key"
            ),
            Self::Pkcs12 => format!(
                "convert it with `openssl pkcs12 -in {file} -nodes -out both.pem` (add -legacy if that fails), and name \
                 both.pem as both the certificate and the key"
            ),
            Self::Pkcs7(form) => format!(
                "convert it with: openssl pkcs7 -inform {form} -in {file} -print_certs -out chain.pem"
            ),
            Self::KeyStore => format!(
                "convert it with `keytool -importkeystore -srckeystore {file} -destkeystore both.p12 -deststoretype \
                 pkcs12`, and then with `openssl pkcs12 -in both.p12 -nodes -out both.pem`"
            ),
            Self::OpenSsh => format!("convert it in place with: ssh-keygen -p -m PKCS8 -f {file}"),
            Self::SigningRequest => {
                "use the certificate that your CA has sent for this request".to_owned()
            }
            Self::OtherBlock(_) => "remove that block from the file".to_owned(),
            Self::Damaged(_) => {
                "get the file again. Concatenate files only if they are all PEM files with the same text encoding"
                    .to_owned()
            }
        }
    }
}

/// All that a file holds. A file may have a chain and its key.
#[derive(Default)]
pub struct CertificateFileContents {
    /// The certificates in the file's order, each once.
    pub certificates: Vec<CertificateDer<'static>>,
    keys: Vec<Zeroizing<PrivateKeyDer<'static>>>,
    /// An encrypted key is a fault only for whoever wants the key.
    has_encrypted_key: bool,
}

impl CertificateFileContents {
    pub fn parse(bytes: &[u8]) -> Result<Self, CertificateFileError> {
        let mut contents = Self::default();
        match bytes {
            [0xfe, 0xed, 0xfe, 0xed, ..] | [0xce, 0xce, 0xce, 0xce, ..] => {
                return Err(CertificateFileError::KeyStore);
            }
            // A sequence with a long length, or one that begins with a version. No text begins so.
            [0x30, 0x80..=0x84, ..] | [0x30, _, 0x02, 0x01, ..] => contents.read_der(bytes)?,
            _ => contents.read_text(bytes)?,
        }
        Ok(contents)
    }

    pub fn has_a_key(&self) -> bool {
        self.has_encrypted_key || !self.keys.is_empty()
    }

    fn read_der(&mut self, bytes: &[u8]) -> Result<(), CertificateFileError> {
        let header = 2 + usize::from(bytes[1].saturating_sub(0x80));
        let first = bytes.get(header..).unwrap_or_default();

        if first.starts_with(PFX_VERSION) {
            return Err(CertificateFileError::Pkcs12);
        }
        if first.starts_with(SIGNED_DATA) {
            return Err(CertificateFileError::Pkcs7("DER"));
        }
        if first.starts_with(&[0x02]) {
            return self.add_key(bytes);
        }
        if first.get(2) == Some(&0x06) && first.get(4..11) == Some(RSADSI_PKCS) {
            self.has_encrypted_key = true;
            return Ok(());
        }

        let mut rest = bytes;
        while !rest.trim_ascii().is_empty() {
            rest = self.add_certificate(rest)?;
        }
        Ok(())
    }

    fn read_text(&mut self, bytes: &[u8]) -> Result<(), CertificateFileError> {
        let mixed = || damaged("it mixes encodings, or PEM and DER");
        let text = text::tidy(&text::decode_lossy(bytes).map_err(|_| mixed())?);

        // After a file in UTF-16, one in ASCII decodes as letters of other scripts.
        let in_ascii = bytes.windows(6).filter(|part| part == b"-BEGIN").count();
        let begins = text.matches("-BEGIN").count();
        if in_ascii > begins || (in_ascii > 0 && bytes.contains(&0)) {
            return Err(mixed());
        }

        refuse_stray_base64(&text)?;
        let blocks = text::find_blocks(&text);
        if blocks.len() < begins {
            return Err(damaged("a BEGIN line is incomplete, or there are too many"));
        }

        let has_old_cipher = text.contains("Proc-Type: 4,ENCRYPTED");
        for block in &blocks {
            match block.label.as_str() {
                "CERTIFICATE" | "X509 CERTIFICATE" => {
                    if !self.add_certificate(&decode_block(block)?)?.is_empty() {
                        return Err(damaged("a block holds more than one certificate"));
                    }
                }
                // OpenSSL appends its own settings of trust.
                "TRUSTED CERTIFICATE" => drop(self.add_certificate(&decode_block(block)?)?),
                "ENCRYPTED PRIVATE KEY" => self.has_encrypted_key = true,
                "RSA PRIVATE KEY" | "EC PRIVATE KEY" if has_old_cipher => {
                    self.has_encrypted_key = true;
                }
                "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => {
                    self.add_key(&decode_block(block)?)?;
                }
                // Tools write these beside a key or a chain. A key names its curve itself, and we offer no finite fields.
                "EC PARAMETERS" | "DH PARAMETERS" => {}
                "PKCS7" | "PKCS #7 SIGNED DATA" | "CMS" => {
                    return Err(CertificateFileError::Pkcs7("PEM"));
                }
                "OPENSSH PRIVATE KEY" => return Err(CertificateFileError::OpenSsh),
                "CERTIFICATE REQUEST" | "NEW CERTIFICATE REQUEST" => {
                    if blocks.iter().all(|other| other.label == block.label) {
                        return Err(CertificateFileError::SigningRequest);
                    }
                }
                "PUBLIC KEY" | "X509 CRL" if blocks.len() > 1 => {}
                other => return Err(CertificateFileError::OtherBlock(other.to_owned())),
            }
        }

        Ok(())
    }

    /// Adds the certificate with which `der` begins, and returns what follows it.
    fn add_certificate<'a>(&mut self, der: &'a [u8]) -> Result<&'a [u8], CertificateFileError> {
        let Ok((rest, _)) = X509Certificate::from_der(der) else {
            // Windows labels a bundle as a certificate.
            return Err(
                match der.get(4..).is_some_and(|it| it.starts_with(SIGNED_DATA)) {
                    true => CertificateFileError::Pkcs7("PEM"),
                    false => damaged(format!(
                        "certificate {} is not valid X.509",
                        self.certificates.len() + 1
                    )),
                },
            );
        };

        let certificate = CertificateDer::from(der[..der.len() - rest.len()].to_vec());
        if !self.certificates.contains(&certificate) {
            self.certificates.push(certificate);
        }
        Ok(rest)
    }

    fn add_key(&mut self, der: &[u8]) -> Result<(), CertificateFileError> {
        let key = PrivateKeyDer::try_from(der)
            .map_err(|_| damaged("its private key is not PKCS#8, PKCS#1 or SEC 1"))?;
        if self.keys.iter().all(|known| known.secret_der() != der) {
            self.keys.push(Zeroizing::new(key.clone_key()));
        }
        Ok(())
    }
}

fn damaged(how: impl Into<String>) -> CertificateFileError {
    CertificateFileError::Damaged(how.into())
}

fn decode_block(block: &PemBlock) -> Result<Zeroizing<Vec<u8>>, CertificateFileError> {
    let label = &block.label;
    if !block.is_complete {
        return Err(damaged(format!("a block {label} has no END line")));
    }
    if let Some(line) = block.damaged_line {
        return Err(damaged(format!("line {line} has an invalid character")));
    }

    let der = STANDARD.decode(block.body.as_bytes()).map(Zeroizing::new);
    der.map_err(|_| damaged(format!("a block {label} has lost or gained characters")))
}

/// Refuses a line of base64 outside a block. Such a line is the rest of a block that has lost its BEGIN line.
fn refuse_stray_base64(text: &str) -> Result<(), CertificateFileError> {
    let mut is_inside = false;
    for (number, line) in (1..).zip(text.lines()) {
        let is_base64 = |byte: u8| byte.is_ascii_alphanumeric() || b"+/=".contains(&byte);
        let word = line.trim();
        // A remark may be a fingerprint.
        let is_body = word.len() >= BASE64_LINE
            && word.bytes().all(is_base64)
            && !word.bytes().all(|byte| byte.is_ascii_hexdigit());
        if is_body && !is_inside {
            return Err(damaged(format!(
                "line {number} is base64 without a line -----BEGIN ...----- above it"
            )));
        }

        let begin = line.rfind("-BEGIN");
        let end = line.rfind("-END");
        if begin != end {
            is_inside = begin > end;
        }
    }

    Ok(())
}

fn read<T>(
    pem: PemFileSetting<'_>,
    take: impl FnOnce(CertificateFileContents) -> Result<T, CertificateFileError>,
) -> Result<T, TlsError> {
    let key = pem.key;
    let path = pem.path.to_owned();
    match text::read_bytes(pem.path, MAX_FILE_LEN) {
        Ok(bytes) => CertificateFileContents::parse(&bytes)
            .and_then(take)
            .map_err(|why| TlsError::Content { key, path, why }),
        Err(source) => Err(TlsError::Read { key, path, source }),
    }
}

/// The certificates of a file, and at least one.
pub fn read_certificates(
    pem: PemFileSetting<'_>,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    read(pem, |contents| match contents.certificates.is_empty() {
        true => Err(CertificateFileError::NoCertificate),
        false => Ok(contents.certificates),
    })
}

/// The one private key of a file.
pub(crate) fn read_key(
    pem: PemFileSetting<'_>,
) -> Result<Zeroizing<PrivateKeyDer<'static>>, TlsError> {
    read(pem, |mut contents| match contents.keys.pop() {
        Some(key) if contents.keys.is_empty() => Ok(key),
        Some(_) => Err(CertificateFileError::SeveralKeys),
        None if contents.has_encrypted_key => Err(CertificateFileError::Encrypted),
        None => Err(CertificateFileError::NoKey),
    })
}

/// One block in the strict form of RFC 7468.
pub(crate) fn to_pem(label: &str, der: &[u8]) -> text::ZeroizingText {
    let block = PemBlock {
        label: label.to_owned(),
        body: text::ZeroizingText::new(STANDARD.encode(der)),
        quote_depth: 0,
        is_complete: true,
        damaged_line: None,
    };
    block.to_pem()
}

/// These certificates in strict PEM.
pub fn certificates_to_pem(certificates: &[CertificateDer<'_>]) -> String {
    let block = |der: &CertificateDer<'_>| to_pem("CERTIFICATE", der).to_string();
    certificates.iter().map(block).collect()
}
