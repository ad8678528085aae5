//! The header fields that choose the form of a reply. They are not signed, because every form says the same.

use hyper::header::{ACCEPT, AsHeaderName};
use hyper::http::request::Parts;
use mpin::ProofVersion;
use wire::api::{NDJSON_MEDIA_TYPE, PREFER_PROOF_V2};

/// Whether the request asks for a line-by-line reply.
pub(crate) fn wants_stream(head: &Parts) -> bool {
    elements(head, ACCEPT).any(|range| range.eq_ignore_ascii_case(NDJSON_MEDIA_TYPE))
}

/// Version 1, which every client can check, unless the request prefers another that is known. Of several preferences
/// with one name, the first counts (RFC 7240, section 2).
pub(crate) fn proof_version(head: &Parts) -> ProofVersion {
    let mut preferences = elements(head, PREFER_PROOF_V2.0).filter_map(|one| one.split_once('='));
    let proof = preferences.find(|(name, _)| name.trim_end().eq_ignore_ascii_case("proof"));
    match proof.map(|(_, value)| value.trim_start()) {
        Some("2" | "\"2\"") => ProofVersion::V2,
        _ => ProofVersion::V1,
    }
}

/// The list in the fields with this name, without parameters.
fn elements(head: &Parts, name: impl AsHeaderName) -> impl Iterator<Item = &str> {
    let fields = head.headers.get_all(name).iter();
    fields
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .filter_map(|element| element.split(';').next())
        .map(str::trim)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_preference_for_the_second_proof_gets_it() {
        let given = |fields: &[&str]| {
            let request = fields
                .iter()
                .fold(hyper::Request::builder(), |request, field| {
                    request.header("Prefer", *field)
                });
            proof_version(&request.body(()).unwrap().into_parts().0)
        };
        for fields in [
            &[PREFER_PROOF_V2.1][..],
            &["wait=5, Proof = \"2\"; x"],
            &["respond-async", "proof=2"],
        ] {
            assert_eq!(given(fields), ProofVersion::V2, "{fields:?}");
        }
        for fields in [
            &[][..],
            &[""],
            &["proof"],
            &["proof=1"],
            &["proof=3"],
            &["proof=22"],
            &["proof=1, proof=2"],
            &["p roof=2"],
            &["x; proof=2"],
        ] {
            assert_eq!(given(fields), ProofVersion::V1, "{fields:?}");
        }
    }
}
