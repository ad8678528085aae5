//! The column "details" of a listed entry. It works on JSON, so that it also shows the events of a later version.

use audit::{OperatorIdentity, Timestamp};
use auditor::report::format_time;
use serde::Deserialize;
use serde_json::{Map, Value};

/// How a field is displayed.
#[derive(Clone, Copy)]
enum FieldFormat {
    /// Unchanged.
    Plain,
    /// Seconds since 1970.
    Time,
    /// A digest that also appears in the ceremony documents.
    Digest,
    /// The digest of a signed request for a key, or the whole proposal of a split.
    DigestOrProposal,
}

/// The most useful fields, in display order, with their labels. The rest are only in the log.
const DISPLAYED_FIELDS: [(&str, &str, FieldFormat); 44] = [
    ("customer", "customer", FieldFormat::Plain),
    ("name", "called", FieldFormat::Plain),
    ("purpose", "to", FieldFormat::Plain),
    ("change", "change:", FieldFormat::Plain),
    ("verdict", "verdict:", FieldFormat::Plain),
    ("slot", "share", FieldFormat::Plain),
    ("fault", "the clock", FieldFormat::Plain),
    ("wall", "said", FieldFormat::Plain),
    ("expected", "expected about", FieldFormat::Plain),
    ("operation", "after a failure of", FieldFormat::Plain),
    ("error", "error:", FieldFormat::Plain),
    ("failed", "at", FieldFormat::Plain),
    ("kind", "set:", FieldFormat::Plain),
    ("outcome", "outcome:", FieldFormat::Plain),
    ("reason", "reason:", FieldFormat::Plain),
    ("seconds", "seconds:", FieldFormat::Plain),
    ("epoch", "epoch", FieldFormat::Plain),
    ("hsm", "HSM", FieldFormat::Plain),
    ("hsms", "HSMs", FieldFormat::Plain),
    ("key", "key", FieldFormat::Plain),
    ("keys", "keys", FieldFormat::Plain),
    ("suite", "suite", FieldFormat::Plain),
    ("keyid", "key id", FieldFormat::Plain),
    ("alg", "of", FieldFormat::Plain),
    ("roles", "roles", FieldFormat::Plain),
    (
        "signed_by",
        "requested by the customer's key",
        FieldFormat::Plain,
    ),
    ("approved_by", "approved by", FieldFormat::Plain),
    ("not_before", "valid from", FieldFormat::Time),
    ("not_after", "valid until", FieldFormat::Time),
    ("due", "due since", FieldFormat::Time),
    ("held", "held", FieldFormat::Time),
    ("made", "created", FieldFormat::Time),
    ("tried", "looked for at", FieldFormat::Plain),
    ("directory", "in", FieldFormat::Plain),
    ("anchors", "checkpoints kept in", FieldFormat::Plain),
    ("removed", "bytes truncated:", FieldFormat::Plain),
    ("version", "version", FieldFormat::Plain),
    ("binary", "program", FieldFormat::Digest),
    ("config", "configuration", FieldFormat::Digest),
    ("order", "proposal", FieldFormat::DigestOrProposal),
    ("split", "split", FieldFormat::Digest),
    ("plan", "plan", FieldFormat::Digest),
    ("transcript", "transcript", FieldFormat::Digest),
    ("backup", "backup", FieldFormat::Digest),
];

/// An entry's details, apart from its event and holders.
pub(super) fn details(fields: &Map<String, Value>) -> String {
    let mut text = Vec::new();
    for (name, label, form) in DISPLAYED_FIELDS {
        let Some(value) = fields.get(name).filter(|value| !is_empty(value)) else {
            continue;
        };
        // In other events, `wall` only repeats the row's time.
        if name == "wall" && !fields.contains_key("expected") {
            continue;
        }

        text.push(match (form, value.as_u64()) {
            (FieldFormat::Time, Some(seconds)) => {
                format!(
                    "{label} {}",
                    format_time(Timestamp::from_unix_millis(seconds.saturating_mul(1_000)))
                )
            }
            (FieldFormat::DigestOrProposal, _) if value.is_object() => {
                proposed_group(value, fields.get("members"))
            }
            (FieldFormat::Digest | FieldFormat::DigestOrProposal, _) => {
                format!("{label} SHA-256 {}", plain_text(value))
            }
            _ => format!("{label} {}", plain_text(value)),
        });

        // A set's threshold is shown with its epoch.
        if name == "epoch"
            && let (Some(m), Some(n)) = (fields.get("m"), fields.get("n"))
        {
            text.push(format!("{m} of {n}"));
        }
    }

    if let Ok(operator) = OperatorIdentity::deserialize(fields) {
        text.push(format!("by {operator}"));
    }
    if let (Some(Value::Object(before)), Some(Value::Object(after))) =
        (fields.get("before"), fields.get("after"))
    {
        text.extend(differences(before, after));
    }

    text.join("; ")
}

/// The threshold and the members of a split. `names` has the operator's names for the members, in the proposal's order.
fn proposed_group(proposal: &Value, names: Option<&Value>) -> String {
    let names = names
        .and_then(Value::as_array)
        .map_or(&[][..], Vec::as_slice);
    let members = proposal["members"]
        .as_array()
        .map_or(&[][..], Vec::as_slice);

    // All machines of a party have the same number.
    let numbers = members
        .iter()
        .filter_map(|member| member["number"].as_u64());
    let parties = numbers.max().map(|count| format!(" of {count} parties"));

    // Only this operator attests to a name, so the authority id stands beside it.
    let describe = |at: usize| {
        let name = names
            .get(at)
            .map_or_else(|| "unnamed".to_owned(), plain_text);
        match members.get(at) {
            Some(member) => format!(
                "{name} (party {}, authority {})",
                plain_text(&member["number"]),
                plain_text(&member["authority"])
            ),
            None => name,
        }
    };
    let described: Vec<_> = (0..members.len().max(names.len())).map(describe).collect();

    format!(
        "threshold {}{}; members {}",
        plain_text(&proposal["threshold"]),
        parties.unwrap_or_default(),
        described.join(", ")
    )
}

/// The differences between two policies.
fn differences(before: &Map<String, Value>, after: &Map<String, Value>) -> Vec<String> {
    let mut names: Vec<_> = before.keys().chain(after.keys()).collect();
    names.sort();
    names.dedup();

    let changed = names.into_iter().filter_map(|name| {
        let [old, new] = [before, after].map(|policy| policy.get(name));
        let said = |value: Option<&Value>| {
            let text = value.map(plain_text).filter(|text| !text.is_empty());
            text.unwrap_or_else(|| "none".to_owned())
        };
        (old != new).then(|| format!("{name}: {} before, {} now", said(old), said(new)))
    });
    changed.collect()
}

fn is_empty(value: &Value) -> bool {
    value.as_array().is_some_and(Vec::is_empty)
}

/// A value without JSON's quotes and brackets.
fn plain_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.clone(),
        Value::Array(items) => items.iter().map(plain_text).collect::<Vec<_>>().join(", "),
        Value::Object(fields) => {
            let field = |(name, inner): (&String, &Value)| match inner {
                Value::Object(_) | Value::Array(_) => format!("{name} ({})", plain_text(inner)),
                _ => format!("{name} {}", plain_text(inner)),
            };
            fields.iter().map(field).collect::<Vec<_>>().join(", ")
        }
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_details_are_words_times_and_what_a_policy_was_before() {
        let said = |text: &str| details(&serde_json::from_str(text).unwrap());
        assert_eq!(
            said(
                r#"{"event":"reshared","epoch":2,"m":3,"n":5,"session":"2f1c","transcript":"7c7c"}"#
            ),
            "epoch 2; 3 of 5; transcript SHA-256 7c7c"
        );
        assert_eq!(
            said(
                r#"{"event":"key-added","keyid":"k","roles":["lift","revoke"],"approved_by":["yves","zoe"],"not_before":1795200480}"#
            ),
            "key id k; roles lift, revoke; approved by yves, zoe; valid from 2026-11-20 18:48:00"
        );
        assert_eq!(
            said(
                r#"{"event":"policy-changed","customer":"acme","before":{"a":1,"days":2},"after":{"a":1,"days":31,"b":true}}"#
            ),
            "customer acme; b: none before, true now; days: 2 before, 31 now"
        );
        assert_eq!(
            said(
                r#"{"event":"customer-resumed","customer":"acme","operator":0,"claimed_login_uid":1001}"#
            ),
            "customer acme; by user 0 (claims login uid 1001)"
        );
    }
}
