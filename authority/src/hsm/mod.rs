//! The authority's HSMs, each behind the socket of a `dta hsm`.

pub(crate) mod checkpointer;
pub(crate) mod node;
pub(crate) mod other_hsms;
pub(crate) mod ownership;
pub(crate) mod probe;
pub(crate) mod token;
pub(crate) mod verified_token;

#[cfg(test)]
mod tests;
