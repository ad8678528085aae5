//! The authority's HSMs, each behind the socket of a `dta hsm`.

pub(crate) mod checkpointer;
pub(crate) mod node;
pub(crate) mod other_hsms;
pub(crate) mod owner;
pub(crate) mod probe;
pub(crate) mod proven;
pub(crate) mod token;

#[cfg(test)]
mod tests;
