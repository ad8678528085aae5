//! Envelopes sent to an authority: parsing never panics and loses nothing. Only the holder's signature verifies.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use operator_protocol::session::{ShareEnvelope, SignedSession};
use quorum::ManifestChain;

/// The demo session that the seed inputs answer.
static SESSION: LazyLock<SignedSession> = LazyLock::new(|| {
    SignedSession::parse(include_bytes!("../seeds/ceremony_session/session"))
        .expect("the seed is a session")
});

static CHAIN: LazyLock<ManifestChain> = LazyLock::new(|| {
    ManifestChain::from_json(include_bytes!("../seeds/quorum_manifest/chain-two"))
        .expect("the seed is a chain")
});

static SEED: LazyLock<ShareEnvelope> = LazyLock::new(|| {
    ShareEnvelope::parse(include_bytes!("../seeds/ceremony_envelope/envelope"))
        .expect("the seed is an envelope")
});

fuzz_target!(|bytes: &[u8]| match ShareEnvelope::parse(bytes) {
    Ok(envelope) => {
        let json = serde_json::to_vec(&envelope).expect("what was parsed can be written");
        assert_eq!(ShareEnvelope::parse(&json).ok().as_ref(), Some(&envelope));
        let hash = SESSION.session.hash();
        for holder in CHAIN.current().unlock.roster() {
            if envelope.is_signed_by(&holder.sign_key, &hash) {
                assert_eq!(envelope.index, holder.index);
                assert_eq!(envelope.index, SEED.index);
                assert_eq!(envelope.ciphertext, SEED.ciphertext);
            }
        }
    }
    Err(error) => dta_fuzz::format_error(&error),
});
