//! Tests of this module as a whole.

mod hsms;
mod reshare;
