//! Who the users are, and which devices they have.

pub mod addresses;
pub mod devices;
mod groups;
pub mod imports;
pub mod invitations;
mod moves;
mod plan;
pub(crate) mod revocations;
pub mod roster;
mod sessions;
mod spellings;
pub mod users;
