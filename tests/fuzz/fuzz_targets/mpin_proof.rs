//! Decodes any bytes as a proof. It round-trips byte for byte and never verifies. Both backends agree.
#![no_main]

use libfuzzer_sys::fuzz_target;
use mpin::{
    Blst, Identity, IdentityPoint, KnowledgeProof, MasterSecret, ShareProof, ShareStatement, Suite,
    Zkcrypto,
};

fuzz_target!(|input: &[u8]| {
    let master = MasterSecret::<Blst>::from_be_bytes(&[7; 32]).expect("below the order");
    let commitment = master.commitment();
    let knowledge = KnowledgeProof::<Blst>::from_bytes(input);
    assert_eq!(
        knowledge.is_ok(),
        KnowledgeProof::<Zkcrypto>::from_bytes(input).is_ok()
    );
    if let Ok(proof) = knowledge {
        assert_eq!(&proof.to_bytes()[..], input);
        assert!(proof.verify(&commitment, b"fuzz").is_err());
    }
    let proof = ShareProof::<Blst>::from_bytes(input);
    assert_eq!(
        proof.is_ok(),
        ShareProof::<Zkcrypto>::from_bytes(input).is_ok()
    );
    let proof = match proof {
        Ok(proof) => proof,
        Err(error) => return dta_fuzz::format_error(&error),
    };
    assert_eq!(proof.to_bytes(), input);
    let point = IdentityPoint::hash(Suite::Ro, &Identity::from_bytes([1; 32]));
    let share = master.client_share(&point);
    let statements = [ShareStatement::client_share(&point, &share)];
    assert!(proof.verify(&commitment, &statements, b"fuzz").is_err());
});
