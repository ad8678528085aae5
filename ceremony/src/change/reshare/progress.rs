//! Who has answered in an open reshare, and who is missing.

use cli_support::terminal_io::{self, print_wrapped};
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::change::reshare::{HolderSetChange, newly_dealt_sets};
use operator_protocol::operator::ReshareProgress;
use quorum::{Holder, SetKind};

use super::attendance::has_confirmed;
use crate::answers::has_answered;
use crate::change::progress_display::{header, roster};

/// Shows what is open, each holder's answer, and what is missing.
pub(super) fn print_progress(request: &ManifestChangeRequest, progress: &ReshareProgress) {
    for line in progress_lines(request, progress) {
        println!("{line}");
    }

    for name in &progress.one_time_keys {
        let mut slots = request.encrypted_shares();
        if slots.any(|(kind, holder, _)| {
            holder.name.as_str() == name && !has_confirmed(progress, kind, holder)
        }) {
            let text = format!(
                "{name} has submitted a one-time key. Write the request again with --request, and send it to \
                 {name}, because the request now contains their new share."
            );
            print_wrapped("", &text);
        }
    }

    match &progress.missing {
        Some(missing) => print_wrapped("", missing),
        None => {
            println!("nobody is missing: finish with `dta ceremony reshare --commit --out DIR`")
        }
    }
}

fn progress_lines(request: &ManifestChangeRequest, progress: &ReshareProgress) -> Vec<String> {
    let proposal = &request.proposal.proposal;
    let old = &request.chain.current().unlock;
    let new = &proposal.manifest.unlock;

    let mut lines = header(request, progress.session.left);
    for change in HolderSetChange::between(request.chain.current(), &proposal.manifest) {
        lines.extend(terminal_io::wrap_lines("", &change.to_string()));
    }

    lines.push(format!("of the {} current holders:", old.threshold()));
    let old_status = |holder: &Holder| match has_answered(&progress.consented, holder) {
        true => "consented".to_owned(),
        false => "-".to_owned(),
    };
    lines.extend(roster(old, old_status));

    lines.push(format!("of the {} new holders:", new.threshold()));
    let new_status = |holder: &Holder| {
        let waivers = progress.waivers.iter();
        let waivers = waivers.filter(|waiver| waiver.index == holder.index.get());
        match (has_answered(&progress.confirmed, holder), waivers.count()) {
            (true, _) => "confirmed".to_owned(),
            (false, 0) => "-".to_owned(),
            (false, count) => format!("waived {count}/{}", old.threshold().m()),
        }
    };
    lines.extend(roster(new, new_status));

    for (kind, set) in newly_dealt_sets(&proposal.manifest, request.chain.current()) {
        if kind != SetKind::Unlock {
            let status = |holder: &Holder| match has_answered(&progress.domain_confirmed, holder) {
                true => "confirmed".to_owned(),
                false => "-".to_owned(),
            };
            lines.push(format!(
                "of the {} new {} holders:",
                set.threshold(),
                kind.adjective()
            ));
            lines.extend(roster(set, status));
        }
    }

    lines
}
