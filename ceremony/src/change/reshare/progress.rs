//! Who has answered in an open reshare, and who is missing.

use cli_support::console::{self, print_wrapped};
use operator_protocol::change::ChangeRequest;
use operator_protocol::change::reshare::{SetChange, dealt};
use operator_protocol::operator::ReshareProgress;
use quorum::{Holder, SetKind};

use super::people::has_confirmed;
use crate::change::board::{header, roster, spoke};

/// Shows what is open, each holder's answer, and what is missing.
pub(super) fn say_progress(request: &ChangeRequest, progress: &ReshareProgress) {
    for line in board(request, progress) {
        println!("{line}");
    }

    for name in &progress.one_time_keys {
        let mut slots = request.sealed();
        if slots.any(|(kind, holder, _)| {
            holder.name.as_str() == name && !has_confirmed(progress, kind, name)
        }) {
            let text = format!(
                "{name} has brought a one-time key. Write the request again with --request, and send it to {name}: it \
                 now contains the share."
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

fn board(request: &ChangeRequest, progress: &ReshareProgress) -> Vec<String> {
    let proposal = &request.proposal.proposal;
    let old = &request.chain.current().unlock;
    let new = &proposal.manifest.unlock;

    let mut lines = header(request, progress.session.left);
    for change in SetChange::between(request.chain.current(), &proposal.manifest) {
        lines.extend(console::wrapped("", &change.to_string()));
    }

    lines.push(format!("of the {} current holders:", old.threshold()));
    let old_word = |holder: &Holder| match spoke(&progress.consented, holder) {
        true => "consented".to_owned(),
        false => "-".to_owned(),
    };
    lines.extend(roster(old, old_word));

    lines.push(format!("of the {} new holders:", new.threshold()));
    let new_word = |holder: &Holder| {
        let waivers = progress.waivers.iter();
        let waivers = waivers.filter(|waiver| waiver.index == holder.index.get());
        match (spoke(&progress.confirmed, holder), waivers.count()) {
            (true, _) => "confirmed".to_owned(),
            (false, 0) => "-".to_owned(),
            (false, count) => format!("waived {count}/{}", old.threshold().m()),
        }
    };
    lines.extend(roster(new, new_word));

    for (kind, set) in dealt(&proposal.manifest, request.chain.current()) {
        if kind != SetKind::Unlock {
            let word = |holder: &Holder| match spoke(&progress.domain_confirmed, holder) {
                true => "confirmed".to_owned(),
                false => "-".to_owned(),
            };
            lines.push(format!("of the {} new {kind} holders:", set.threshold()));
            lines.extend(roster(set, word));
        }
    }

    lines
}
