//! A file of certificates: reading and judging never panic, and its certificates survive being written as PEM.
#![no_main]

use libfuzzer_sys::fuzz_target;
use server_support::certificates::{
    CertificateChain, CertificateFileContents, ConfiguredCertificate, certificates_to_pem,
};

fuzz_target!(|bytes: &[u8]| {
    let all = match CertificateFileContents::parse(bytes) {
        Ok(contents) => contents.certificates,
        Err(error) => return dta_fuzz::format_error(&error),
    };
    if let Some(chain) = CertificateChain::from_peer(&all) {
        let again = CertificateFileContents::parse(certificates_to_pem(&all).as_bytes());
        assert_eq!(
            again.expect("what was written can be read").certificates,
            all
        );
        let judged =
            ConfiguredCertificate::for_server(chain, Some("localhost"), &all[all.len() - 1..]);
        drop((
            judged.warning(),
            judged.unused_certificates_warning(),
            judged.regression_from(&judged),
        ));
    }
});
