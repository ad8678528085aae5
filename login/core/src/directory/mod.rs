//! Who the users are, and which devices they have.

mod device_reviews;
pub mod devices;
mod distinguished_names;
mod groups;
mod import_plan;
pub mod imports;
pub mod invitations;
mod key_moves;
pub mod lineage;
pub mod provenance;
pub(crate) mod revocations;
pub mod roster;
mod sessions;
mod user_events;
pub mod users;
