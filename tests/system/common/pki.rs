//! Certificates for the public side, and for the link between proxy and authority.

use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};

use super::write_private;

/// A CA for the link, with its certificates in files.
pub struct TestPki {
    issuer: Issuer<'static, KeyPair>,
    directory: PathBuf,
}

/// When a certificate may be used.
#[derive(Clone, Copy, PartialEq)]
pub enum TestCertificateValidity {
    Now,
    Past,
    /// Until this many seconds from now.
    Seconds(u32),
}

impl TestPki {
    /// Makes the CA, and writes its certificate to `ca.pem` in a directory of this name.
    pub fn new(directory: &Path, name: &str) -> Self {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let mut ca = CertificateParams::new(Vec::new()).unwrap();
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name.push(DnType::CommonName, name);
        let directory = directory.join(name);
        std::fs::create_dir(&directory).unwrap();
        std::fs::write(
            directory.join("ca.pem"),
            ca.self_signed(&key).unwrap().pem(),
        )
        .unwrap();
        Self {
            issuer: Issuer::new(ca, key),
            directory,
        }
    }

    /// Writes `FILE.pem` and `FILE.key`.
    pub fn write(
        &self,
        file: &str,
        name: &str,
        purpose: ExtendedKeyUsagePurpose,
        valid: TestCertificateValidity,
    ) {
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        let mut leaf = CertificateParams::new(vec![name.to_owned()]).unwrap();
        leaf.distinguished_name.push(DnType::CommonName, file);
        leaf.extended_key_usages = vec![purpose];
        match valid {
            TestCertificateValidity::Now => {}
            TestCertificateValidity::Past => leaf.not_after = rcgen::date_time_ymd(2020, 1, 1),
            TestCertificateValidity::Seconds(seconds) => {
                leaf.not_after = std::time::SystemTime::now().into();
                leaf.not_after += std::time::Duration::from_secs(seconds.into());
            }
        }
        let leaf = leaf.signed_by(&key, &self.issuer).unwrap();
        std::fs::write(self.path(&format!("{file}.pem")), leaf.pem()).unwrap();
        write_private(&self.path(&format!("{file}.key")), &key.serialize_pem());
    }

    pub fn path(&self, file: &str) -> PathBuf {
        self.directory.join(file)
    }
}

/// A CA, a certificate from it for `localhost`, and that certificate's key, all in PEM.
pub fn certificates() -> (String, String, String) {
    let ca_key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key pair");
    let mut ca = CertificateParams::new(Vec::new()).expect("valid parameters");
    ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    // Python's default context refuses a CA without a key usage, and a leaf without its issuer's key identifier.
    ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    // Each CA needs a unique name. OpenSSL treats a certificate named like its issuer as self-signed, and tries the
    // first of two CAs with the same name.
    let name = format!("test CA {}", hex::encode(&ca_key.public_key_raw()[1..9]));
    ca.distinguished_name.push(DnType::CommonName, name);
    let ca_pem = ca.self_signed(&ca_key).expect("a certificate").pem();
    let issuer = Issuer::new(ca, ca_key);
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("a key pair");
    let names = vec!["localhost".to_owned(), "127.0.0.1".to_owned()];
    let mut leaf = CertificateParams::new(names).expect("valid names");
    leaf.use_authority_key_identifier_extension = true;
    leaf.distinguished_name
        .push(DnType::CommonName, "localhost");
    let leaf = leaf.signed_by(&key, &issuer).expect("a certificate");
    (ca_pem, leaf.pem(), key.serialize_pem())
}
