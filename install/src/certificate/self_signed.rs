//! Generates a certificate, and a private CA that signs only that certificate.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::failed;
use base::files::{self, FileVisibility};
use cli_support::Instance;
use rcgen::{
    BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use server_support::certificates::CertificateChain;
use zeroize::Zeroizing;

use super::CA_FILE;

const CA_NAME: &str = "CA of D-TA";

pub(super) fn is_generated(chain: &CertificateChain) -> bool {
    chain.anchor().starts_with(&format!("CN={CA_NAME} "))
}

/// Writes `tls.pem`, `tls.key` and the CA's file into `directory`, and returns the three. The certificate is valid
/// for two years. The CA's key is discarded, so trusting the CA means trusting only this certificate.
///
/// Apple's devices demand `serverAuth`, SHA-2, the host as an alternative name, and at most 825 days.
pub(crate) fn generate_certificate(
    instance: &Instance,
    host: &str,
    user: &str,
    directory: &Path,
) -> Result<[PathBuf; 3]> {
    // Every client takes P-256, and its handshakes cost less than those of rcgen's default, P-384.
    let new_key = || KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).map_err(failed);
    let (ca_key, key) = (new_key()?, new_key()?);
    let mut ca = CertificateParams::default();
    let mut leaf = CertificateParams::new([host.to_owned()]).map_err(failed)?;

    let now = time::OffsetDateTime::now_utc();
    for (params, what) in [(&mut ca, CA_NAME), (&mut leaf, "D-TA")] {
        params
            .distinguished_name
            .push(DnType::CommonName, format!("{what} {}", instance.name));
        (params.not_before, params.not_after) =
            (now - time::Duration::DAY, now + time::Duration::days(730));
    }

    (ca.is_ca, ca.key_usages) = (
        IsCa::Ca(BasicConstraints::Constrained(0)),
        vec![KeyUsagePurpose::KeyCertSign],
    );
    leaf.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    leaf.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    leaf.use_authority_key_identifier_extension = true;

    let all = ["tls.pem", "tls.key", CA_FILE].map(|name| directory.join(name));
    let [chain_file, key_file, ca_file] = &all;
    let ca_pem = ca.self_signed(&ca_key).map_err(failed)?.pem();
    files::replace(ca_file, ca_pem.as_bytes(), FileVisibility::Public)?;

    let key_pem = Zeroizing::new(key.serialize_pem());
    files::replace(key_file, key_pem.as_bytes(), FileVisibility::Secret)?;
    instance.chown(key_file, user)?;

    let leaf = leaf
        .signed_by(&key, &Issuer::new(ca, ca_key))
        .map_err(failed)?;
    files::create(chain_file, leaf.pem().as_bytes(), FileVisibility::Public)?;
    Ok(all)
}
