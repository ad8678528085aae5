//! Bodies of the calls under `/v1`.
//!
//! **Requests** are parsed strictly: exactly one JSON object, with no duplicate or unknown members. Every error names
//! the field and the expected value ([`FieldError`], which becomes a `malformed` problem).
//!
//! **Replies** are parsed only after their response signature is verified. Unknown members are ignored, so a D-TA can
//! add members without breaking its clients.
//!
//! A share in a reply is secret, so [`ShareHex`] is wiped on drop and never printed.

#[cfg(unix)]
mod authority;
pub(crate) mod fields;
mod log;
mod permits;
#[cfg(unix)]
mod revocations;
pub(crate) mod shares;
mod strict_json;

#[cfg(unix)]
pub use authority::{
    AuthorityInfo, AuthorityReply, CustomerInfo, CustomerLimits, CustomerStatus, KeyRole,
    MasterKeyInfo, NewLogCause, NewLogInfo, NodeKeyInfo, PolicyOperation, ThresholdShareInfo,
};
pub use fields::{
    AuthorityIdHex, Blind, CommitmentHex, FieldError, IdentityHex, KeyVersion, PermitDate,
    PointEncoding, ProofHex, RecipientHex, ShareHex, Suite,
};
pub use log::{
    DailyLogCounts, LogPage, LogPageQuery, LogProof, LogProofs, LoggedEntry, MAX_PROOF_SIZES,
    ProofQuery,
};
pub use permits::{
    IssuedPermit, PermitChunk, RevokedIdentity, TimePermitReply, TimePermitRequest,
    build_chunks_document,
};
#[cfg(unix)]
pub use revocations::{
    LiftRevocationRequest, MAX_REVOCATIONS, RevocationInfo, RevocationList, RevocationQuery,
    RevokeRequest,
};
pub use shares::{ClientShareReply, ClientShareRequest, ServerShareReply, ServerShareRequest};
pub use strict_json::JsonFields;

/// `POST`: a client share for one identity.
pub const CLIENT_SHARES_PATH: &str = "/v1/client-shares";
/// `POST`: the server share of one master key.
pub const SERVER_SHARES_PATH: &str = "/v1/server-shares";
/// `POST`: time permits for some identities and days.
pub const TIME_PERMITS_PATH: &str = "/v1/time-permits";
/// `POST`: revokes an identity. `GET`: the customer's revocations.
pub const REVOCATIONS_PATH: &str = "/v1/revocations";
/// `POST`: lifts a revocation.
pub const LIFT_PATH: &str = "/v1/revocations/lift";
/// `POST`: one round of a split. The crate `split` has its bodies.
pub const SPLITS_PATH: &str = "/v1/splits";
/// `GET`: who this D-TA is. A signed request also returns what the caller may do there.
pub const AUTHORITY_PATH: &str = "/v1/authority";
/// `GET`: the audit log's latest checkpoint, with consistency proofs. Needs no signature.
pub const LOG_PATH: &str = "/v1/log";
/// `GET`: the entries of the audit log that are about the caller.
pub const LOG_ENTRIES_PATH: &str = "/v1/log/entries";
/// The media type of every request body and every successful reply.
pub const JSON_MEDIA_TYPE: &str = "application/json";

/// Whether a `Content-Type` is JSON. Allows the UTF-8 charset parameter, which many libraries add (RFC 9110, section
/// 8.3.1).
pub(crate) fn is_json(content_type: &str) -> bool {
    let content_type = content_type.to_ascii_lowercase();
    let mut parts = content_type.split(';').map(str::trim);
    parts.next() == Some(JSON_MEDIA_TYPE)
        && parts.all(|parameter| matches!(parameter, "" | "charset=utf-8" | "charset=\"utf-8\""))
}

/// The media type of a streamed reply, for time permits only. A client requests it in `Accept`.
pub const NDJSON_MEDIA_TYPE: &str = "application/x-ndjson";

/// The header field with which a client asks for version 2 proofs (RFC 7240). It cannot be a member of the body,
/// because a D-TA that has only version 1 refuses unknown members.
pub const PREFER_PROOF_V2: (&str, &str) = ("prefer", "proof=2");

/// The maximum size of a request body in bytes, except for time permits.
pub const MAX_BODY: usize = 64 * 1024;
/// The maximum size of a request body for time permits, in bytes.
pub const MAX_TIME_PERMITS_BODY: usize = 256 * 1024;
/// The maximum number of identities in a request for time permits. Policy may allow fewer.
pub const MAX_IDENTITIES: usize = 1000;
/// The maximum number of permits in one chunk of a reply, which is as many as one `mpin` proof covers.
pub const MAX_CHUNK_PERMITS: usize = 256;
/// The maximum number of chunks in one document (4,096 permits), because both sides hold the whole document in memory.
/// The client requests the rest separately.
pub const MAX_DOCUMENT_CHUNKS: u32 = 16;
/// The maximum number of days in a request for time permits. Policy may allow fewer.
pub const MAX_DAYS: u8 = 31;

/// The context of every proof in a reply, for `mpin`'s `MasterSecret::prove` and `ShareProof::verify`. It has four
/// lines, each ending in a line feed: `dta share proof v1`, the authority id (64 hex digits), the key version and the
/// suite. The authority and the client both use this function.
pub fn share_proof_context(authority: &AuthorityIdHex, key: KeyVersion, suite: Suite) -> Vec<u8> {
    format!("dta share proof v1\n{authority}\n{key}\n{suite}\n").into_bytes()
}

#[cfg(test)]
mod tests;
