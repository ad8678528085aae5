//! A holder's side of a reshare: an old holder consents, a new holder takes and confirms a share, and a continuing
//! holder does both. `operator_protocol::change::reshare` has the protocol.

mod handover;
mod holder_role;
mod one_time_key;
mod privilege_changes;
mod review;

pub use holder_role::{
    EARLIER_ONE_TIME_KEY_WARNING, ProposedReshare, ReshareRole, UnconfirmedReshareRole,
    VerifiedReshareSession, is_dealt_by, verify_reshare_session,
};
pub use one_time_key::{decrypt_new_share, generate_one_time_key};
pub use review::{NewShareMismatch, ReviewedReshare, review_proposal};
