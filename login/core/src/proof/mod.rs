//! How a person shows who they are: by a try at the PIN with today's permit, or by the session that a right one began.

mod permits;
pub(crate) mod sessions;
pub(crate) mod tries;
