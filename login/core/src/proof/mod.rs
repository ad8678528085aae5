//! How a person shows who they are: by a PIN attempt with today's permit, or by the session that a correct PIN began.

pub(crate) mod browser_sessions;
mod permits;
pub(crate) mod pin_attempts;
