//! The overview's list of what works and what does not.

use base::degraded::DegradedLevel;
use login::email::format_time;
use login_server::verifier::degraded::{DEVICES_UNREVIEWED, ROLLED_BACK};
use login_server::verifier::{VerifierStatus, status_text};
use maud::{Markup, html};

use super::lineage::TO_REVIEW_PATH;
use super::{BadgeColour, badge};

pub(super) fn list(status: &VerifierStatus) -> Markup {
    let mut rows = Vec::new();
    let mut add = |what: &str, tone, text: &str| {
        rows.push(html! { li { strong { (what) } (badge(tone, text)) } });
    };

    let is_ready = status.health.issuing && !status.is_out_of_permits();
    add(
        "Login service",
        BadgeColour::Error.unless(is_ready),
        status_text::state(status),
    );
    for (name, trouble) in &status.dtas {
        let text = trouble
            .as_deref()
            .map_or("healthy", |why| without_causes(name, why))
            .replace("(sealed)", "until its key holders unlock it");
        add(
            &format!("D-TA {name}"),
            BadgeColour::Error.unless(trouble.is_none()),
            &text,
        );
    }

    if let Some(spare) = status.spare {
        let tone = if spare < 0 {
            BadgeColour::Error
        } else {
            BadgeColour::Notice.unless(spare > 0)
        };
        add("Spare D-TAs", tone, &status_text::describe_spare(spare));
    }
    if status.lacks_lists == Some(true) {
        add("Revocations", BadgeColour::Notice, status_text::FEW_LISTS);
    }
    if let Some(permits) = status_text::permits(status) {
        let tone = if status.is_out_of_permits() {
            BadgeColour::Error
        } else {
            BadgeColour::Notice.unless(status.permit_outage.is_none())
        };
        add("Daily sign-in permits", tone, &permits);
    }

    let last_import = status.counts.last_import.as_ref();
    if let Some(trouble) = last_import.and_then(status_text::import_warning) {
        add("Import of users", BadgeColour::Error, &trouble);
    }
    if let Some(cluster) = &status.cluster {
        let difference = (!cluster.agrees()).then_some(status_text::VERIFIERS_DIFFER);
        match status_text::durability_risk(&cluster.durability).or(difference) {
            // That is a degraded condition, which has its own row.
            Some(_) if status_text::risk_of_lost_commits(&cluster.durability).is_some() => {}
            Some(risk) => add("Database", BadgeColour::Notice, risk),
            None => add("Database", BadgeColour::Good, "has a synchronous standby"),
        }
    }

    let mut logs = status.logs.clone().unwrap_or_default();
    for (dta, unchecked) in &mut logs.unchecked {
        unchecked.why = without_causes(dta, &unchecked.why).to_owned();
    }
    for spot in status_text::unchecked_log_warnings(&logs) {
        add("Logs", BadgeColour::Notice, &spot);
    }
    if let Some(what) = status_text::unsuspended_warning(&logs.findings) {
        add("Logs", BadgeColour::Error, &what);
    }

    // A rollback has its own section above this list.
    for report in status
        .conditions()
        .iter()
        .filter(|one| one.condition != ROLLED_BACK)
    {
        let colour = match report.level {
            DegradedLevel::Warn => BadgeColour::Notice,
            DegradedLevel::Fail => BadgeColour::Error,
        };
        add("Degraded", colour, first_link(&report.message));
    }

    let has_unreviewed = status
        .degraded
        .iter()
        .any(|one| one.condition == DEVICES_UNREVIEWED);
    html! {
        @if let Some(effect) = effect_of_outage(status) {
            p.warn { (effect) " Tell the login service's operator." }
        }
        ul { @for row in rows { (row) } }
        @if has_unreviewed { p { a href=(TO_REVIEW_PATH) { "Devices to review" } } }
        small {
            "The D-TAs are the key servers. They give each new device its key, and each device a permit for every day on which "
            "it may sign in. The login service fetches those permits some days ahead."
        }
    }
}

/// What people notice of an outage. `None` if there is none.
fn effect_of_outage(status: &VerifierStatus) -> Option<String> {
    let is_any_down = status.dtas.values().any(Option::is_some);
    let can_enrol = status.spare.map_or(!is_any_down, |spare| spare >= 0);

    let sign_ins = match status.permit_outage.and(status.counts.covered_until) {
        _ if !status.health.issuing => return Some("Nobody can sign in right now.".to_owned()),
        _ if status.is_out_of_permits() => "Some people can no longer sign in.".to_owned(),
        Some(until) => format!("People can still sign in until {}.", format_time(until)),
        None if is_any_down => "People can still sign in.".to_owned(),
        None => return None,
    };
    let enrolments = match can_enrol {
        true => "Setting up a device still works.",
        false => "Nobody can set up a device or change a PIN.",
    };
    Some(format!("{sign_ins} {enrolments}"))
}

/// The first link of a chain of errors about this D-TA. `dta status` shows an operator the whole chain.
fn without_causes<'a>(dta: &str, chain: &'a str) -> &'a str {
    let chain = chain.strip_prefix(&format!("D-TA {dta}")).unwrap_or(chain);
    first_link(chain.trim_start_matches([':', ' ']))
}

fn first_link(chain: &str) -> &str {
    chain.split_once(": ").map_or(chain, |(first, _)| first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_console_shows_a_degraded_condition_without_its_cause() {
        let status = serde_json::json!({
            "issuing": true, "users": 1, "devices": 1, "locked": 0, "owed": 0, "dtas": {},
            "degraded": [{ "condition": "any", "level": "warn", "message": "it has failed: /a/path", "remedy": "" }],
        });
        let shown = list(&serde_json::from_value(status).expect("a status")).into_string();
        assert!(
            shown.contains("it has failed") && !shown.contains("/a/path"),
            "{shown}"
        );
    }

    #[test]
    fn an_outage_of_a_d_ta_comes_with_its_effect_and_whom_to_tell() {
        let locked = "D-TA east is locked (sealed): nothing is issued until its holders unlock it";
        let shown = |more: serde_json::Value| {
            let mut status = serde_json::json!({
                "issuing": true, "users": 1, "devices": 1, "locked": 0, "owed": 0, "covered_until": 86_400,
                "dtas": { "east": locked },
            });
            for (key, value) in more.as_object().expect("an object") {
                status[key] = value.clone();
            }
            list(&serde_json::from_value(status).expect("a status")).into_string()
        };

        for (more, effect) in [
            (
                serde_json::json!({ "spare": 0 }),
                "People can still sign in. Setting up a device still works.",
            ),
            (
                serde_json::json!({ "permit_outage": { "shut_out": 0 } }),
                "still sign in until 1970-01-02 00:00 UTC. Nobody can set up a device or change a PIN.",
            ),
            (
                serde_json::json!({ "permit_outage": { "shut_out": 2 } }),
                "Some people can no longer sign in.",
            ),
        ] {
            let page = shown(more);
            assert!(
                page.contains(effect) && page.contains("Tell the login"),
                "{page}"
            );
            assert!(!page.contains("sealed"), "{page}");
        }
        assert!(!shown(serde_json::json!({ "dtas": { "east": null } })).contains("Tell the login"));
    }

    #[test]
    fn the_console_shows_no_chain_of_errors() {
        for (chain, shown) in [
            (
                "D-TA east: cannot be reached: Connection refused (os error 111)",
                "cannot be reached",
            ),
            ("D-TA east has not answered yet", "has not answered yet"),
            (
                "the TLS handshake failed: UnknownIssuer",
                "the TLS handshake failed",
            ),
        ] {
            assert_eq!(without_causes("east", chain), shown);
        }
    }
}
