//! What people are told and asked before a restored machine takes the HSM. A token cannot tell a real restore from
//! a practice.

use base::Result;
use cli_support::confirmation::{Question, confirm};
use cli_support::terminal_io::print_diagnostic;
use operator_protocol::operator::{AuthorityState, StatusReport};
use quorum::Timestamp;

const TAKEOVER_NOTICE: &str = "This restored machine will claim the HSM.";

/// What follows for an operator who says no.
const DECLINED_REMEDY: &str = "the HSM is unchanged, and the restore has verified the backup, the PIN and the seal key. If this was a practice \
    run, stop this machine and wipe it (docs/reference/operations/troubleshooting.md). Otherwise switch the other machine off, and run \
    the same command again";

/// Asks before the first session of a restored D-TA.
pub fn confirm_hsm_takeover(status: &StatusReport, is_given: bool) -> Result {
    if status.restored_from.is_none() || status.state != AuthorityState::Sealed {
        return Ok(());
    }

    print_diagnostic("warning: ", TAKEOVER_NOTICE);
    confirm(is_given, Question::TakeOverHsm, DECLINED_REMEDY)
}

/// Tells of the restore, and then asks.
pub(super) fn notify_and_confirm(status: &StatusReport, is_consent_given: bool) -> Result {
    print_restore_notice(status);
    confirm_hsm_takeover(status, is_consent_given)
}

/// Tells each person who unlocks a restored D-TA, because a restore can undo a revocation.
pub(super) fn print_restore_notice(status: &StatusReport) {
    if let Some(made) = status.restored_from.and_then(Timestamp::from_unix_seconds) {
        let note = format!(
            "this D-TA was restored from its backup of {made}. Later changes are undone, so a signing key that was \
             revoked since then works again. Unlock it only if you know why it was restored."
        );
        print_diagnostic("note: ", &note);
    }
}
