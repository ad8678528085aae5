//! What the ceremonies' commands share: flags, the files that they name, and child processes.

pub mod approvals;
pub mod backup;
pub mod current_set_plan;
pub(crate) mod deal_args;
pub(crate) mod dealt_shares;
pub mod documents;
pub(crate) mod hsm_check;
pub mod key_request;
pub mod plan_file;
pub mod records;
pub(crate) mod resume;
pub(crate) mod share_args;
pub(crate) mod share_copy_args;
pub(crate) mod spawn_hsm;
pub(crate) mod state_path_args;

pub use hsm_check::{MISSING_GROUP_REMEDY, SERVICE_USER};
pub use spawn_hsm::{last_attempt_policy, spawn_hsm};

/// What a ceremony may create in a state directory.
pub const STATE_ENTRIES: [&str; 6] = [
    operator_protocol::log_names::AUDIT_DIR,
    operator_protocol::records::RECORDS_DIR,
    "state.lock",
    "state.db",
    "state.db-wal",
    "state.db-shm",
];

/// Reads the value of `--fingerprint`.
pub(crate) fn parse_name_and_fingerprint(text: &str) -> Result<(String, String), &'static str> {
    let (name, words) = text.split_once('=').ok_or("expected NAME=WORDS")?;
    Ok((name.to_owned(), words.to_owned()))
}
