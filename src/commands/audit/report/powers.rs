//! The table of who holds which power, on the page and in `--json`.

use audit::{LoggedQuorum, Timestamp};
use auditor::report::{
    MAX_ROWS, Power, PowerChange, PowerRow, PowerTable, QuorumDifference, format_time,
};
use maud::{Html, html};
use serde_json::{Value, json};

use super::html::UntrustedText;

struct PowerTexts {
    /// The power's member of `powers`, in an entry and in `--json`.
    id: &'static str,
    title: &'static str,
    allows: &'static str,
    /// Where an auditor finds the people if the log does not record them.
    elsewhere: &'static str,
}

fn texts(power: Power) -> PowerTexts {
    match power {
        Power::Holders => PowerTexts {
            id: "holders",
            title: "Holders",
            allows: "unlock the D-TA with its HSM, and consent to new holders and HSMs",
            elsewhere: "The manifest names them.",
        },
        Power::Recovery => PowerTexts {
            id: "recovery",
            title: "Recovery quorum",
            allows: "decrypt every secret in a backup, without the HSM",
            elsewhere: "The manifest names them.",
        },
        Power::Admin => PowerTexts {
            id: "admin",
            title: "Admin set",
            allows: "reconstruct the PIN of the HSM's security officer",
            elsewhere: "The operator can list them with dta ceremony admin status.",
        },
        Power::Approvers => PowerTexts {
            id: "approvers",
            title: "Approvers",
            allows: "approve plans, and new signing keys for customers",
            elsewhere: "The plan of the latest initial ceremony, reshare or recovery names them.",
        },
    }
}

/// The `powers` member of `--json`.
pub(super) fn to_json(powers: &PowerTable) -> Value {
    let mut table = json!({});
    for row in &powers.rows {
        let changes = row.changes.iter();
        let changes = changes.map(|(index, time, change)| change_json(change, *index, *time));
        let mut fields = json!({
            "recorded": row.current().is_some(),
            "changes": Vec::from_iter(changes),
        });
        if let Some(quorum) = row.current() {
            fields["m"] = json!(quorum.m);
            fields["n"] = json!(quorum.people.len());
            fields["people"] = json!(names(quorum));
            if let Some(end) = powers.log_end {
                fields["as_of"] = json!(end);
            }
            if let Some(caveat) = &row.caveat {
                fields["caveat"] = json!(caveat);
            }
        }
        table[texts(row.power).id] = fields;
    }
    table
}

/// The table as the page shows it.
pub(super) fn to_html(powers: &PowerTable) -> Html {
    if !powers.has_entries {
        return html! { p.lack { "Unknown: the supplied log has no entry from this period or before it." } };
    }

    let who = match powers.log_end {
        Some(end) => format!("who, at the log's end ({})", format_time(end)),
        None => "who, at the end of the period".to_owned(),
    };
    html! {
        table {
            thead {
                tr {
                    @for name in ["power", "needed", who.as_str(), "changes in the period"] {
                        th scope="col" { (name) }
                    }
                }
            }
            tbody { @for row in &powers.rows { (row_html(row)) } }
        }
        @if powers.rows.iter().any(|row| row.current().is_none()) {
            p.lack {
                "Releases before 0.9.0 logged only the holders' names. An upgraded D-TA records its holders, "
                "recovery quorum and admin set at its next unlock, and its approvers at its next reshare. "
                "A log that a restore has started also lacks the approvers until the next reshare."
            }
        }
    }
}

fn row_html(row: &PowerRow) -> Html {
    let texts = texts(row.power);
    let lacks_keys = row
        .current()
        .is_some_and(|quorum| quorum.people.iter().any(|person| person.keys.is_none()));

    html! {
        tr {
            th scope="row" { (texts.title) small { "can " (texts.allows) } }
            @match row.current() {
                None => {
                    td { "unknown" }
                    td { strong { "The log does not record them." } " " (texts.elsewhere) }
                }
                Some(quorum) => {
                    @if quorum.people.is_empty() {
                        td {}
                        td { "Nobody: this D-TA has none." }
                    } @else {
                        td.word { (quorum.m) " of " (quorum.people.len()) }
                        td {
                            (UntrustedText(&names(quorum).join(", ")))
                            @if lacks_keys { small { "The log does not record their keys." } }
                            @if let Some(caveat) = &row.caveat { p.lack { (UntrustedText(caveat)) } }
                        }
                    }
                }
            }
            td {
                @for (index, time, change) in row.changes.iter().take(MAX_ROWS) {
                    p { (UntrustedText(&describe_change(change))) small { (format_time(*time)) ", entry " (index) } }
                }
                @if row.changes.len() > MAX_ROWS {
                    p { "And " (row.changes.len() - MAX_ROWS) " more: " code { "--json" } " lists them all." }
                }
                @if row.changes.is_empty() { span.none { "none recorded" } }
            }
        }
    }
}

fn describe_change(change: &PowerChange) -> String {
    match change {
        PowerChange::Appointed => "named in the initial ceremony",
        PowerChange::Recovered => {
            "recorded in a recovery; the previous log has the people before it"
        }
        PowerChange::FirstRecorded => "first recorded; these entries do not show earlier changes",
        PowerChange::Unrecorded => "may have changed; the entry does not record how",
        PowerChange::Changed(difference) => return describe_difference(difference),
    }
    .to_owned()
}

fn change_json(change: &PowerChange, index: u64, time: Timestamp) -> Value {
    let kind = match change {
        PowerChange::Appointed => "appointed",
        PowerChange::Recovered => "recovered",
        PowerChange::FirstRecorded => "first-recorded",
        PowerChange::Unrecorded => "unrecorded",
        PowerChange::Changed(_) => "changed",
    };
    let mut fields = json!({ "index": index, "time": time, "kind": kind });

    if let PowerChange::Changed(difference) = change {
        fields["joined"] = json!(difference.joined);
        fields["left"] = json!(difference.left);
        fields["new_key"] = json!(difference.new_key);
        fields["new_shares"] = json!(difference.new_shares);
        if let Some([old, new]) = difference.threshold {
            fields["threshold"] = json!({
                "before": { "m": old.0, "n": old.1 },
                "after": { "m": new.0, "n": new.1 },
            });
        }
    }
    fields
}

fn describe_difference(difference: &QuorumDifference) -> String {
    let mut parts = Vec::new();
    for (label, names) in [
        ("left", &difference.left),
        ("joined", &difference.joined),
        ("new key", &difference.new_key),
    ] {
        if !names.is_empty() {
            parts.push(format!("{label}: {}", names.join(", ")));
        }
    }
    if let Some(thresholds) = difference.threshold {
        let [old, new] = thresholds.map(|(m, n)| match n {
            0 => "none".to_owned(),
            _ => format!("{m} of {n}"),
        });
        parts.push(format!("threshold: {old} before, {new} now"));
    }

    match (parts.is_empty(), difference.new_shares) {
        (true, true) => "new shares for the same names".to_owned(),
        (true, false) => "recorded again, with the same names".to_owned(),
        (false, _) => parts.join("; "),
    }
}

fn names(quorum: &LoggedQuorum) -> Vec<&str> {
    let people = quorum.people.iter();
    people.map(|person| person.name.as_str()).collect()
}

#[cfg(test)]
mod tests;
