//! What all commands of `dta` share. An *instance* is one D-TA or one login service on this machine.
//!
//! | module | what |
//! |---|---|
//! | [`SiteArgs`] | finds the instance that a command line means |
//! | [`Site`] | knows where an instance's files, sockets and units are |
//! | [`files`] | writes an instance's files, and gives them their owners |
//! | [`settings`] | reads and changes single keys of an instance's configuration |
//! | [`socket`] | calls a D-TA's authority |
//! | [`output`] | prints a result as JSON |
//! | [`console`] | prints text, and asks questions |
//! | [`consent`] | asks before a command does something grave |
//! | [`ignored`] | warns of an argument that has no effect |
//! | [`words`] | shows a hash as a fingerprint, to be read out |
#![forbid(unsafe_code)]

mod choice;
pub mod consent;
pub mod console;
mod customer_config;
pub mod files;
pub mod ignored;
mod layout;
pub mod output;
pub mod settings;
pub mod socket;
pub mod words;

pub use choice::{BY_PATH, EITHER, ONE_DTA, RootArgs, SiteArgs, name, name_argument, plain_path};
pub use customer_config::{CUSTOMER_CONFIG_VARIABLE, customer_config};
pub use layout::{COPIER, COPY_COMMAND, FOUNDING, Kind, PLACES, RESTORING, Site, VERIFIER};
