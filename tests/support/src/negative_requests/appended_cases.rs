//! Additional cases. They go last, so that the other vectors keep their positions.

use wire::keys::VerifyingKey;

use super::cases::RequestSuite;
use super::draft::{P256, TargetDta, VectorRequest, VectorRequestDraft};

/// The order of the P-256 group.
const ORDER: &str = "ffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551";

pub fn appended_cases(c: &mut RequestSuite) {
    let TargetDta {
        authority_id,
        p256_signature,
    } = c.target.clone();
    let by_p256 = |signature: &[u8]| signed_by_p256(&authority_id, signature);
    let (r, s) = p256_signature.split_at(64);
    let bytes = |hex: &str| hex::decode(hex).unwrap();
    let cases = [
        ("a P-256 signature in DER", format!("30440220{r}0220{s}")),
        ("a P-256 signature with r and s swapped", format!("{s}{r}")),
        ("a P-256 signature of zeros", "00".repeat(64)),
        (
            "a P-256 signature with s the group order",
            format!("{r}{ORDER}"),
        ),
        (
            "a P-256 signature with r the group order",
            format!("{ORDER}{s}"),
        ),
    ];
    for (name, signature) in cases {
        c.add(
            name,
            "bad-signature",
            "does not fit",
            by_p256(&bytes(&signature)),
        );
    }
    for (name, component) in [
        ("the parameters as a component", "@signature-params"),
        ("a status in a request", "@status"),
        ("host covered as well", "host"),
        ("the signature covering itself", "signature"),
    ] {
        let detail = format!("\"{component}\" must not be covered");
        c.before_signing(name, "insufficient-coverage", &detail, |d| {
            d.components.push(format!("\"{component}\""));
        });
    }
}

/// The good request for the registered P-256 key, with this signature.
pub fn signed_by_p256(authority_id: &str, signature: &[u8]) -> VectorRequest {
    let mut message = for_p256(authority_id).sign();
    message.signature(|bytes| *bytes = signature.to_vec());
    message
}

/// The good request for the P-256 key, before signing.
pub fn for_p256(authority_id: &str) -> VectorRequestDraft {
    let mut draft = VectorRequestDraft::new(authority_id);
    let keyid = VerifyingKey::from_pem(P256).unwrap().keyid();
    draft.set(&format!("keyid=\"{keyid}\""));
    draft.set("alg=\"ecdsa-p256-sha256\"");
    draft
}
