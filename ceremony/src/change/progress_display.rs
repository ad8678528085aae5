//! The progress output that a reshare and a change of HSMs share.

use operator_protocol::change::ManifestChangeRequest;
use quorum::{Holder, HolderSet};

/// Describes the open change, with `left` seconds remaining.
pub(super) fn header(request: &ManifestChangeRequest, left: u64) -> Vec<String> {
    let session = &request.session.session;
    vec![
        format!("session   {}", session.session),
        format!("authority {}", request.chain.current().authority),
        format!("purpose   {}", session.purpose),
        format!("plan      {}", request.proposal.proposal.plan),
        format!(
            "until     {} ({}:{:02} left)",
            session.expires,
            left / 60,
            left % 60
        ),
    ]
}

/// One line per holder of a set, with their status.
pub(super) fn roster(set: &HolderSet, status: impl Fn(&Holder) -> String) -> Vec<String> {
    let line = |holder: &Holder| format!("  {:<10} {}", status(holder), holder.name);
    set.roster().iter().map(line).collect()
}
