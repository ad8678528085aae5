//! What people are told and asked before a restored machine takes the HSM. A token cannot tell a real restore from
//! a practice.

use base::Result;
use cli_support::consent::confirm_or_warn;
use cli_support::console::print_complaint;
use operator_protocol::operator::{AuthorityState, StatusReport};
use quorum::Timestamp;

const TAKES: &str = "This restored machine takes the HSM.";

/// What follows for an operator who says no.
const PRACTICE: &str = "the HSM is as it was, and the restore has proved the backup, the PIN and the seal key. If this was \
    a practice, stop this machine and wipe it (docs/guide/site/practice.md). Otherwise switch the other one off, and run \
    the same command again";

/// Asks before the first session of a restored D-TA. A script, for which consent `is_given`, gets a warning.
pub fn ask_before_taking(status: &StatusReport, is_given: bool) -> Result {
    if status.restored_from.is_none() || status.state != AuthorityState::Sealed {
        return Ok(());
    }
    confirm_or_warn(
        is_given,
        TAKES,
        "Is every other one off for good?",
        PRACTICE,
    )
}

/// Tells of the restore, and then asks.
pub(super) fn announce(status: &StatusReport, is_consent_given: bool) -> Result {
    tell_of_restore(status);
    ask_before_taking(status, is_consent_given)
}

/// Tells each person who unlocks a restored D-TA, because a restore can undo a revocation.
pub(super) fn tell_of_restore(status: &StatusReport) {
    if let Some(made) = status.restored_from.and_then(Timestamp::from_unix_seconds) {
        let note = format!(
            "this D-TA was restored from its backup of {made}. Later changes are undone, so a signing key that was \
             revoked since then works again. Unlock it only if you know why it was restored."
        );
        print_complaint("note: ", &note);
    }
}
