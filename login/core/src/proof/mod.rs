//! How a person shows who they are: by a PIN attempt with today's permit, or by the session that a correct PIN began.

mod permits;
pub(crate) mod sessions;
pub(crate) mod tries;
