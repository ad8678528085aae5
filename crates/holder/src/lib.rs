//! A holder's side of a ceremony, for `dta` and for the holder's page alike.
//!
//! Every answer takes the same three steps. A function checks the request, and returns a [`Matter`]. The holder reads
//! its [`Line`]s and says yes, which makes it [`Agreed`]. Only that value signs, or gives a share.
//!
//! | module | what |
//! |---|---|
//! | [`keys`] | key files, share files, passphrases and PINs |
//! | [`Request`] | reads a request of any kind |
//! | [`session`] | the checks of every request, the checkpoint file, and the answer to an unlock or a drill |
//! | [`reshare`], [`hsms`], [`splits`] | the further checks of these requests, and their answers |
//! | [`person`] | the six-word fingerprint that shows who owns a key |
//! | [`plan`] | reads a plan, and approves it |
//! | [`shown`] | the lines that several signable requests have in common |
//!
//! The crate takes bytes and the time from its caller, and asks no questions itself. Only the two modules `disk` touch
//! files, and the page is built without them.
#![forbid(unsafe_code)]

pub mod hsms;
pub mod keys;
pub mod person;
pub mod plan;
mod request;
pub mod reshare;
pub mod session;
pub mod shown;
pub mod splits;
#[cfg(test)]
mod testing;
mod turn;

pub use request::Request;
pub use shown::Line;
pub use turn::{Agreed, Matter};
