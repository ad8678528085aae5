//! No ticket makes the verifier panic, and accepted tickets meet every rule. The fuzzer re-signs its input to reach the
//! claims.
#![no_main]

use std::sync::LazyLock;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use libfuzzer_sys::fuzz_target;
use wire::keys::{SignatureAlgorithm, SigningKey};
use wire::signature::{RequestParts, SKEW_SECONDS, VerificationContext};
use wire::ticket::{MAX_LIFETIME_SECONDS, SCHEME, read_audience, verify_ticket};

const NOW: u64 = 1_795_200_000;
const ID: &str = "aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00aa00";

static KEY: LazyLock<SigningKey> = LazyLock::new(|| {
    SigningKey::generate(SignatureAlgorithm::Ed25519).expect("the system has random numbers")
});

/// The first line is the header, and the rest is the claims. `KEYID` is replaced with the key's id.
fn signed(text: &str) -> String {
    let (header, claims) = text.split_once('\n').unwrap_or((text, ""));
    let header = header.replace("KEYID", &KEY.verifying_key().keyid());
    let part = |text: &str| URL_SAFE_NO_PAD.encode(text);
    let signed = format!("{}.{}", part(&header), part(claims));
    let signature = KEY
        .sign(signed.as_bytes())
        .expect("Ed25519 signs everything");
    format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
}

fuzz_target!(|text: &str| {
    for ticket in [text.to_owned(), signed(text)] {
        let value = format!("{SCHEME} {ticket}");
        let parts = RequestParts {
            method: "POST",
            path: "/v1/client-shares",
            query: None,
            headers: vec![
                ("authorization", value.as_bytes()),
                ("content-type", b"application/json"),
            ],
        };
        let expected = VerificationContext {
            public_authority: "dta.example",
            authority_id_hex: ID,
            now_unix: NOW,
        };
        let public = KEY.verifying_key();
        let find = |keyid: &str, issuer: &str| {
            (keyid == public.keyid() && issuer == "acme").then(|| public.clone())
        };
        match verify_ticket(&parts, &expected, find) {
            Err(problem) => dta_fuzz::format_error(&problem),
            Ok(verified) => {
                let said = &verified.ticket;
                assert_eq!(
                    (verified.keyid, said.issuer.as_str()),
                    (public.keyid(), "acme")
                );
                assert_eq!(read_audience(&ticket), Ok(said.audience));
                assert!(said.expires + SKEW_SECONDS >= NOW);
                assert!(said.expires <= NOW + MAX_LIFETIME_SECONDS + SKEW_SECONDS);
            }
        }
    }
});
