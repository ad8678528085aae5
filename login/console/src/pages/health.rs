//! The overview's list of what works and what does not.

use base::degraded::FindingLevel;
use login_server::verifier::VerifierStatus;
use login_server::verifier::degraded::VerifierConditionKind;
use login_server::verifier::health::HealthTopic;
use maud::{Html, html};

use super::lineage::TO_REVIEW_PATH;
use super::{BadgeColour, badge};

/// The help desk sees only the summaries. The causes and the remedies are for the operator.
pub(super) fn list(status: &VerifierStatus) -> Html {
    let checks = status.checks();
    let unreviewed = HealthTopic::Degraded(Some(VerifierConditionKind::DevicesUnreviewed));

    html! {
        @if let Some(effect) = status.effect_of_outage() {
            p.warn { (effect) " Tell the login service's operator." }
        }
        ul {
            @for check in &checks {
                @if let Some(heading) = heading(&check.topic) {
                    li { strong { (heading) } (badge(colour(check.level), &check.summary)) }
                }
            }
        }
        @if checks.iter().any(|check| check.topic == unreviewed) {
            p { a href=(TO_REVIEW_PATH) { "Devices to review" } }
        }
        small {
            "The D-TAs are the key servers. They give each new device its key, and each device a permit for every day on which "
            "it may sign in. The login service fetches those permits some days ahead."
        }
    }
}

/// `None` for the two alarms, which have their own sections above the list.
fn heading(topic: &HealthTopic) -> Option<String> {
    let heading = match topic {
        HealthTopic::KeyTheft | HealthTopic::Degraded(Some(VerifierConditionKind::RolledBack)) => {
            return None;
        }
        HealthTopic::Dta(name) => return Some(format!("D-TA {name}")),
        HealthTopic::Service => "Login service",
        HealthTopic::Group => "Spare D-TAs",
        HealthTopic::Revocations => "Revocations",
        HealthTopic::Permits => "Daily sign-in permits",
        HealthTopic::Logs => "Logs",
        HealthTopic::Import => "Import of users",
        HealthTopic::Applications => "Application settings",
        HealthTopic::Network => "Network",
        HealthTopic::Database => "Database",
        HealthTopic::Verifiers => "Verifiers",
        HealthTopic::Degraded(_) => "Degraded",
    };
    Some(heading.to_owned())
}

fn colour(level: FindingLevel) -> BadgeColour {
    match level {
        FindingLevel::Ok => BadgeColour::Good,
        FindingLevel::Next | FindingLevel::Warn => BadgeColour::Notice,
        FindingLevel::Fail => BadgeColour::Error,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_console_shows_a_degraded_condition_without_its_cause() {
        let status = serde_json::json!({
            "issuing": true, "users": 1, "devices": 1, "locked": 0, "owed": 0, "dtas": {},
            "mails": 0, "logouts": 0, "devices_to_move": 0, "users_to_move": 0, "waiting_for": [], "logs": {},
            "degraded": [
                {
                    "condition": "any", "level": "warn", "message": "it has failed: /a/path",
                    "summary": "it has failed", "cause": "/a/path", "remedy": "",
                },
            ],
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
                "mails": 0, "logouts": 0, "devices_to_move": 0, "users_to_move": 0, "waiting_for": [], "logs": {},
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
}
