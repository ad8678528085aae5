//! Tests of this module as a whole.

mod refusal;
mod script;
