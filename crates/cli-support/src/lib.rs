//! What all commands of `dta` share. An *instance* is one D-TA or one login service on this machine.
//!
//! | module | what |
//! |---|---|
//! | [`InstanceArgs`] | finds the instance that a command line means |
//! | [`Instance`] | knows where an instance's files, sockets and units are |
//! | [`ServerRole`] | names one of an instance's servers |
//! | [`instance_files`] | writes an instance's files, and gives them their owners |
//! | [`settings`] | reads and changes single keys of an instance's configuration |
//! | [`operator_client`] | calls a D-TA's authority |
//! | [`output`] | prints a result as JSON |
//! | [`terminal_io`] | prints text, and asks questions |
//! | [`step_log`] | takes a guided command's steps off the screen, into a file |
//! | [`confirmation`] | asks before a command does something grave |
//! | [`ignored_args`] | refuses an argument that has no effect |
//! | [`fingerprint`] | shows a hash as a fingerprint, to be read out |
#![forbid(unsafe_code)]

pub mod confirmation;
mod customer_config;
pub mod fingerprint;
pub mod ignored_args;
mod instance_args;
pub mod instance_files;
mod instance_layout;
pub mod operator_client;
pub mod output;
mod server_role;
pub mod settings;
pub mod step_log;
pub mod terminal_io;

pub use customer_config::{CUSTOMER_CONFIG_VARIABLE, customer_config};
pub use instance_args::{
    ANY_INSTANCE_HELP, BY_PATH_HEADING, DTA_NAME_HELP, InstanceArgs, RootDirArgs, name_argument,
    no_instance_remedy, parse_instance_name, parse_unit_safe_path,
};
pub use instance_layout::{
    Instance, InstanceKind, OFFSITE_BACKUP_COMMAND, OFFSITE_BACKUP_USER, PATH_PREFIXES,
    REMOVED_INFIX, VERIFIER_USER,
};
pub use server_role::ServerRole;
