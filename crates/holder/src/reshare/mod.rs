//! A holder's side of a reshare: an old holder consents, a new holder takes and confirms a share, and a continuing
//! holder does both. `operator_protocol::change::reshare` has the protocol.

mod one_time_key;
mod part;
mod powers;
mod review;

pub use one_time_key::{make_one_time_key, open_new_share};
pub use part::{KEY_CAME_BEFORE, Part, Proposed, UnheardPart, Vetted, vet};
pub use review::{NotMyShare, Reviewed, examine};
