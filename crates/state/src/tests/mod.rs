//! Tests of this crate as a whole.

mod kills;
