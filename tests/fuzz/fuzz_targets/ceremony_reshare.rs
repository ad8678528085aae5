//! Reshare messages between authority and holders: parsing never panics, and they round-trip. None verifies under a
//! demo key.
#![no_main]

use std::fmt::Debug;
use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use operator_protocol::change::SignedProposal;
use operator_protocol::change::reshare::{
    ConfirmationWaiver, NewShareConfirmation, SignedOneTimeKey, split_new_share,
};
use quorum::ManifestChain;
use serde::Serialize;
use serde::de::DeserializeOwned;

static CHAIN: LazyLock<ManifestChain> = LazyLock::new(|| {
    ManifestChain::from_json(include_bytes!("../seeds/quorum_manifest/chain-two"))
        .expect("the seed is a chain")
});

fn read<T: DeserializeOwned + Serialize + PartialEq + Debug>(bytes: &[u8]) -> Option<T> {
    let paper = serde_json::from_slice::<T>(bytes).ok()?;
    let json = serde_json::to_vec(&paper).expect("a paper is plain JSON");
    assert_eq!(
        serde_json::from_slice::<T>(&json).ok().as_ref(),
        Some(&paper)
    );
    Some(paper)
}

fuzz_target!(|bytes: &[u8]| {
    let manifest = CHAIN.current();
    if let Some(proposal) = read::<SignedProposal>(bytes) {
        assert!(!proposal.is_signed_by(&manifest.node_keys[0]));
    }
    if let Some(signed) = read::<SignedOneTimeKey>(bytes) {
        let mut roster = manifest.unlock.roster().iter();
        assert!(
            !(signed.is_signed() && roster.any(|holder| holder.sign_key == signed.key.sign_key))
        );
        assert!(
            !signed
                .key
                .validate()
                .is_ok_and(|recipient| recipient.is_hardware())
        );
    }
    if let Ok(entry) = std::str::from_utf8(bytes) {
        let (key, share) = split_new_share(entry);
        assert_eq!([key.unwrap_or(""), share].concat(), entry);
    }
    let (confirmation, waiver) = (
        read::<NewShareConfirmation>(bytes),
        read::<ConfirmationWaiver>(bytes),
    );
    for holder in manifest.unlock.roster() {
        if let Some(confirmation) = &confirmation {
            assert!(!confirmation.is_signed_by(&holder.sign_key));
        }
        if let Some(waiver) = &waiver {
            assert!(!waiver.is_signed_by(&holder.sign_key));
        }
    }
});
