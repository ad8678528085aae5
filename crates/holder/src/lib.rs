//! A holder's side of a ceremony, for `dta` and for the holder's page alike.
//!
//! Every answer takes the same three steps. A function checks the request, and returns a [`Signable`]. The holder reads
//! its [`ReviewLine`]s and says yes, which makes it [`HolderAgreement`]. Only that value signs, or gives a share.
//!
//! | module | what |
//! |---|---|
//! | [`keys`] | key files, share files, passphrases and PINs |
//! | [`RequestToHolder`] | reads a request of any kind |
//! | [`session`] | the checks of every request, the checkpoint file, and the answer to an unlock or a drill |
//! | [`reshare`], [`hsm_change`], [`split_consent`] | the further checks of these requests, and their answers |
//! | [`key_fingerprint`] | the six-word fingerprint that shows who owns a key |
//! | [`key_history`] | the file that a holder saves before a seal key is destroyed |
//! | [`plan_approval`] | reads a plan, and approves it |
//! | [`review_lines`] | the lines that several signable requests have in common |
//!
//! The crate takes bytes and the time from its caller, and asks no questions itself. Only the two modules `disk` touch
//! files, and the page is built without them.
#![forbid(unsafe_code)]

pub mod hsm_change;
pub mod key_fingerprint;
pub mod key_history;
pub mod keys;
pub mod plan_approval;
mod request;
pub mod reshare;
pub mod review_lines;
pub mod session;
pub mod split_consent;
#[cfg(test)]
mod testing;
mod turn;

pub use request::{RequestToHolder, SeveralRequestsError};
pub use review_lines::ReviewLine;
pub use turn::{HolderAgreement, Signable};
