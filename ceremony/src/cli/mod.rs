//! What the ceremonies' commands share: flags, the files that they name, and child processes.

pub(crate) mod again;
pub mod approvals;
pub mod backup;
pub(crate) mod copy_args;
pub(crate) mod deal_args;
pub(crate) mod dealt_shares;
pub(crate) mod disk_args;
pub(crate) mod hsm_check;
pub mod key_order;
pub mod last_plan;
pub(crate) mod papers;
pub mod plan_file;
pub(crate) mod share_args;
pub(crate) mod signers;
pub(crate) mod spawn;

pub use hsm_check::{LACKS_A_GROUP, SERVICE_USER};
pub use spawn::{last_try, spawn_hsm};

/// What a ceremony may create in a state directory.
pub const STATE_ENTRIES: [&str; 5] = [
    operator_protocol::logbook::AUDIT_DIR,
    "state.lock",
    "state.db",
    "state.db-wal",
    "state.db-shm",
];

/// Reads the value of `--heard`.
pub(crate) fn name_and_words(text: &str) -> Result<(String, String), &'static str> {
    let (name, words) = text.split_once('=').ok_or("expected NAME=WORDS")?;
    Ok((name.to_owned(), words.to_owned()))
}
