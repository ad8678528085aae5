//! What a verifier's status means: the one list of checks that `dta status`, `dta doctor` and the console print.
//!
//! The reader of the status works the list out, so it is the same for a verifier of the previous release. The faults
//! that are found here have their own metrics and alerts. Those of [`super::degraded`] come with the status, and end the
//! list.

use std::fmt::Display;

use base::degraded::{DegradedReport, FindingLevel};
use base::plural::pluralise;
use login::email::format_time;
use login::imports::LastImport;
use login::{DAY, PostgresDurability};

use super::cluster_sync::{OTHER_KEY, OTHER_KEY_REMEDY};
use super::degraded::VerifierConditionKind;
use super::{DtaLogsStatus, LoginClusterStatus, VerifierStatus, now, status_text};

const START_THE_DTA: &str = "have the D-TA's operators start and unlock it";

/// The outcome of one check.
#[derive(Debug)]
pub struct HealthCheck {
    pub topic: HealthTopic,
    pub level: FindingLevel,
    /// It names no user and no path, so the help desk may see it.
    pub summary: String,
    /// The details, for the operator.
    pub cause: Option<String>,
    /// `None` at the level `Ok`.
    pub remedy: Option<String>,
}

/// What a check is about. Each screen has its own heading for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealthTopic {
    /// Whether people can sign in.
    Service,
    /// The D-TA of this name.
    Dta(String),
    Group,
    Revocations,
    Permits,
    /// The D-TAs' logs show requests that the login service has not made.
    KeyTheft,
    Logs,
    Import,
    Applications,
    Network,
    Database,
    Verifiers,
    /// `None` for a condition that is not the verifier's alone, or is of a later release.
    Degraded(Option<VerifierConditionKind>),
}

/// Why a verifier refuses sign-ins: the `reason` of its status and of `/health`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumString, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
pub enum NotServingReason {
    Database,
    SigningKey,
    RolledBack,
    RevocationsUnknown,
}

impl VerifierStatus {
    /// Every check, whether or not it has passed.
    pub fn checks(&self) -> Vec<HealthCheck> {
        // No `..`, so that whoever adds a member has to decide what it means.
        let Self {
            health: _,
            counts,
            dtas,
            remedies: _,
            spare,
            permit_outage: _,
            shared_address,
            lacks_lists,
            unapplied,
            logs,
            cluster,
            degraded,
        } = self;

        let mut checks = self.service_checks();
        checks.extend(self.permit_check());
        for (name, trouble) in dtas {
            checks.push(self.dta_check(name, trouble.as_deref()));
        }
        checks.extend(spare.map(|spare| self.group_check(spare)));

        if *lacks_lists == Some(true) {
            checks.push(HealthCheck::warn(
                HealthTopic::Revocations,
                "too few D-TAs have sent their revocation lists since start-up, so some revocations may be missing",
                self.remedy_at_any_dta(),
            ));
        }
        if counts.owed > 0 {
            checks.push(HealthCheck::warn(
                HealthTopic::Revocations,
                format!(
                    "{} not yet delivered to a D-TA",
                    pluralise(counts.owed, "revocation")
                ),
                "if the D-TA is reachable, check that the signing key has the `revoke` role there",
            ));
        }
        checks.extend(self.log_checks(logs));
        checks.extend(counts.last_import.as_ref().map(import_check));

        if !unapplied.is_empty() {
            let summary = format!(
                "the change of {} in verifier.toml is not in effect",
                unapplied.join(", ")
            );
            let remedy = "correct the file, or run `dta app apply`";
            checks.push(HealthCheck::warn(HealthTopic::Applications, summary, remedy).because(
                "either the other verifiers have different tables, or the change would undo a `dta app` command or a \
                 secret rotation",
            ));
        }
        if let Some(address) = shared_address {
            checks.push(HealthCheck::warn(
                HealthTopic::Network,
                format!(
                    "all recent sign-ins came from {address}, so address checks and rate limits cannot tell callers apart"
                ),
                "if that is a proxy or load balancer, have it set X-Forwarded-For, and list it under `behind` in portal.toml",
            ));
        }

        checks.extend(cluster.iter().flat_map(cluster_checks));
        checks.extend(degraded.iter().map(HealthCheck::from));
        checks
    }

    /// `None` while the verifier serves, and for a reason of a later release.
    pub fn not_serving_reason(&self) -> Option<NotServingReason> {
        self.health.reason.as_deref()?.parse().ok()
    }

    /// What people notice of an outage. `None` if there is none.
    pub fn effect_of_outage(&self) -> Option<String> {
        let is_any_down = self.dtas.values().any(Option::is_some);
        let can_enrol = self.spare.map_or(!is_any_down, |spare| spare >= 0);

        let sign_ins = match self.permit_outage.and(self.counts.covered_until) {
            _ if !self.health.issuing => return Some("Nobody can sign in right now.".to_owned()),
            _ if self.is_out_of_permits() => "Some people can no longer sign in.".to_owned(),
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

    fn service_checks(&self) -> Vec<HealthCheck> {
        let topic = HealthTopic::Service;
        let Some(reason) = &self.health.reason else {
            let summary = match self.is_out_of_permits() {
                true => "sessions and refresh tokens still work",
                false => "people can sign in",
            };
            return vec![HealthCheck::ok(topic, summary)];
        };

        let waiting_for = &self.counts.waiting_for;
        let mut checks = Vec::from_iter(match self.not_serving_reason() {
            Some(NotServingReason::Database) => Some(HealthCheck::fail(
                topic,
                "the database cannot be written, or was modified outside the verifier",
                "the verifier's log has the cause; free disk space, connect PostgreSQL's synchronous standby, or `dta restore FILE`",
            )),
            Some(NotServingReason::SigningKey) => {
                Some(HealthCheck::fail(topic, OTHER_KEY, OTHER_KEY_REMEDY))
            }
            // The alarm is among the degraded conditions, with its time.
            Some(NotServingReason::RolledBack) => None,
            Some(NotServingReason::RevocationsUnknown) => waiting_for.is_empty().then(|| {
                HealthCheck::fail(
                    topic,
                    "no D-TA has sent its revocations since the verifier started",
                    self.remedy_at_any_dta(),
                )
            }),
            None => Some(
                HealthCheck::fail(topic, "nobody can sign in", "read the verifier's log")
                    .because(reason),
            ),
        });

        // A restore can wait for the lists while another reason holds too.
        if !waiting_for.is_empty() {
            checks.push(HealthCheck::fail(
                HealthTopic::Service,
                format!(
                    "sign-ins wait for the revocation list of {}; the database was restored, and may be missing \
                     revocations",
                    waiting_for.join(", ")
                ),
                format!(
                    "{}, or override this with `dta login resume`",
                    self.remedy_at_any_dta()
                ),
            ));
        }
        checks
    }

    /// `None` if no device needs permits.
    fn permit_check(&self) -> Option<HealthCheck> {
        let topic = HealthTopic::Permits;
        let summary = status_text::permits(self)?;

        Some(if self.is_out_of_permits() {
            HealthCheck::fail(topic, summary, status_text::GET_PERMITS)
        } else if self.permit_outage.is_some() {
            HealthCheck::warn(topic, summary, status_text::GET_PERMITS)
        } else if self.counts.covered_until? - now() <= 2 * DAY {
            HealthCheck::warn(
                topic,
                summary,
                "ask the D-TAs for a week of time permits, with `dta login request --permit-days 7` (docs/reference/login/security.md)",
            )
        } else {
            HealthCheck::ok(topic, summary)
        })
    }

    /// An outage of a D-TA is only a warning, because people sign in with the stored permits.
    fn dta_check(&self, name: &str, trouble: Option<&str>) -> HealthCheck {
        let topic = HealthTopic::Dta(name.to_owned());
        let Some(trouble) = trouble else {
            return HealthCheck::ok(topic, "healthy");
        };

        let summary = match self.spare {
            Some(_) => "not serving",
            None => "not serving, so nobody can enrol",
        };
        // The topic names the D-TA already.
        let cause = [format!("D-TA {name}: "), format!("D-TA {name} ")]
            .iter()
            .find_map(|named| trouble.strip_prefix(named))
            .unwrap_or(trouble);
        HealthCheck::warn(topic, summary, self.remedy_at(name)).because(cause)
    }

    /// A group that needs all its parties never has a spare, so 0 is no fault.
    fn group_check(&self, spare: i32) -> HealthCheck {
        let topic = HealthTopic::Group;
        match spare {
            ..0 => HealthCheck::warn(
                topic,
                format!(
                    "too few D-TAs are available: nobody can enrol without {} more",
                    -spare
                ),
                self.remedy_at_any_dta(),
            ),
            0 => HealthCheck::ok(topic, "tolerates no more outages"),
            1 => HealthCheck::ok(topic, "tolerates 1 more outage"),
            _ => HealthCheck::ok(topic, format!("tolerates {spare} more outages")),
        }
    }

    fn log_checks(&self, logs: &DtaLogsStatus) -> Vec<HealthCheck> {
        let findings = &logs.findings;
        let mut checks = Vec::new();

        if let Some(alarm) = status_text::key_theft_alarm(findings) {
            let remedy = format!(
                "{}. {}",
                status_text::GET_NEW_KEYS,
                status_text::UNLESS_MOVED
            );
            checks.push(HealthCheck::fail(HealthTopic::KeyTheft, alarm, remedy));
        } else if findings.cannot_tell_at.is_none()
            && findings.unsuspended.is_empty()
            && logs.unchecked.is_empty()
        {
            checks.push(HealthCheck::ok(
                HealthTopic::Logs,
                "the D-TAs have logged no use of the signing key by others",
            ));
        }

        if let Some(summary) = status_text::unsuspended_warning(&findings.unsuspended) {
            let remedy = status_text::HAVE_IT_SUSPENDED;
            checks.push(HealthCheck::fail(HealthTopic::Logs, summary, remedy));
        }

        for (dta, unchecked) in logs.unchecked.iter().filter(|(_, one)| one.is_overdue()) {
            let summary = format!(
                "the log of {dta} has not been checked since {}",
                format_time(unchecked.since)
            );
            // A D-TA that is sealed or down shows no log, whatever its release.
            let remedy = match self.dtas.get(dta) {
                Some(Some(_)) => self.remedy_at(dta),
                _ => "have the D-TA's operators upgrade it, or verify its audit log",
            };
            checks.push(
                HealthCheck::warn(HealthTopic::Logs, summary, remedy).because(&unchecked.why),
            );
        }
        checks
    }

    fn remedy_at(&self, dta: &str) -> &str {
        self.remedies.get(dta).map_or(START_THE_DTA, String::as_str)
    }

    /// Where a D-TA is up and has refused, it is no use to wait for it.
    fn remedy_at_any_dta(&self) -> &str {
        self.remedies
            .values()
            .next()
            .map_or(START_THE_DTA, String::as_str)
    }
}

/// After a failed or a missed import, people who have left may still be enabled.
fn import_check(last: &LastImport) -> HealthCheck {
    let topic = HealthTopic::Import;
    let summary = match (last.due.filter(|_| last.overdue), &last.failure) {
        (Some(due), _) => format!("overdue since {}", format_time(due)),
        (None, Some(_)) => format!("failed at {}", format_time(last.at)),
        (None, None) => return HealthCheck::ok(topic, format!("done at {}", format_time(last.at))),
    };

    let remedy = "read the log of the job that imports the users (under systemd, `journalctl -u 'dta-login-*port@*'`), \
                  and import the list again";
    HealthCheck {
        cause: last.failure.clone(),
        ..HealthCheck::warn(topic, summary, remedy)
    }
}

fn cluster_checks(cluster: &LoginClusterStatus) -> Vec<HealthCheck> {
    let mut checks = Vec::new();

    // A risk of lost commits is a degraded condition.
    if status_text::risk_of_lost_commits(&cluster.durability).is_none() {
        checks.push(durability_check(&cluster.durability));
    }

    checks.push(if cluster.agrees() {
        let count = cluster.verifiers.len();
        HealthCheck::ok(
            HealthTopic::Verifiers,
            format!("{count} running, with the same release and settings"),
        )
    } else {
        HealthCheck::warn(
            HealthTopic::Verifiers,
            "the verifiers differ in their release or their settings",
            "`dta status` lists them; copy the changed files to every machine, and reload",
        )
    });

    for odd in cluster
        .verifiers
        .iter()
        .filter_map(status_text::verifier_warning)
    {
        let remedy =
            "run `dta doctor` on that machine, and compare its files with those on another machine";
        checks.push(
            HealthCheck::warn(HealthTopic::Verifiers, "a verifier needs attention", remedy)
                .because(odd),
        );
    }
    checks
}

/// The doctor also calls this when the verifier is stopped.
pub fn durability_check(durability: &PostgresDurability) -> HealthCheck {
    let topic = HealthTopic::Database;
    match status_text::durability_risk(durability) {
        None => HealthCheck::ok(topic, "PostgreSQL; each commit waits for a standby"),
        Some(risk) => HealthCheck::warn(
            topic,
            format!("PostgreSQL; {risk}"),
            status_text::MAKE_DURABLE,
        ),
    }
}

impl HealthCheck {
    /// The summary with its cause, for a screen that has no heading for each D-TA.
    pub fn message(&self) -> String {
        let dta = match &self.topic {
            HealthTopic::Dta(name) => Some(name),
            _ => None,
        };
        let parts = [dta, Some(&self.summary), self.cause.as_ref()];
        Vec::from_iter(parts.into_iter().flatten().map(String::as_str)).join(": ")
    }

    fn ok(topic: HealthTopic, summary: impl Into<String>) -> Self {
        Self {
            topic,
            level: FindingLevel::Ok,
            summary: summary.into(),
            cause: None,
            remedy: None,
        }
    }

    fn warn(topic: HealthTopic, summary: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            level: FindingLevel::Warn,
            remedy: Some(remedy.into()),
            ..Self::ok(topic, summary)
        }
    }

    fn fail(topic: HealthTopic, summary: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self {
            level: FindingLevel::Fail,
            ..Self::warn(topic, summary, remedy)
        }
    }

    fn because(mut self, cause: impl Display) -> Self {
        self.cause = Some(cause.to_string());
        self
    }
}

impl From<&DegradedReport> for HealthCheck {
    fn from(report: &DegradedReport) -> Self {
        Self {
            topic: HealthTopic::Degraded(report.kind()),
            level: report.level,
            summary: report.summary.clone(),
            cause: report.cause.clone(),
            remedy: Some(report.remedy.clone()),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// The checks that have not passed, in a status with these members.
    fn faults(members: Value) -> Vec<HealthCheck> {
        let mut status = json!(login::devices::LoginStoreStatistics::default());
        let healthy = json!({ "issuing": true, "users": 1, "devices": 1, "dtas": {}, "logs": {} });
        for (key, value) in [&healthy, &members]
            .into_iter()
            .flat_map(|it| it.as_object().unwrap())
        {
            status[key] = value.clone();
        }

        let mut checks = serde_json::from_value::<VerifierStatus>(status)
            .unwrap()
            .checks();
        checks.retain(|check| check.level != FindingLevel::Ok);
        checks
    }

    #[test]
    fn each_faulty_member_of_the_status_is_one_check_without_a_path_in_its_summary() {
        use FindingLevel::{Fail, Warn};

        assert!(faults(json!({ "spare": 0, "dtas": { "east": null } })).is_empty());
        for (members, topic, level, words) in [
            (
                json!({ "reason": "database" }),
                HealthTopic::Service,
                Fail,
                "cannot be written",
            ),
            (
                json!({ "reason": "of-a-later-release" }),
                HealthTopic::Service,
                Fail,
                "of-a-later-release",
            ),
            (
                json!({ "reason": "revocations-unknown", "waiting_for": ["east"] }),
                HealthTopic::Service,
                Fail,
                "the revocation list of east",
            ),
            (
                json!({ "dtas": { "east": "D-TA east: cannot write /a/path: no space" } }),
                HealthTopic::Dta("east".to_owned()),
                Warn,
                "east: not serving, so nobody can enrol: cannot write /a/path: no space",
            ),
            (
                json!({ "spare": -1 }),
                HealthTopic::Group,
                Warn,
                "without 1 more",
            ),
            (
                json!({ "lacks_lists": true }),
                HealthTopic::Revocations,
                Warn,
                "too few D-TAs",
            ),
            (
                json!({ "owed": 2 }),
                HealthTopic::Revocations,
                Warn,
                "2 revocations",
            ),
            (
                json!({ "covered_until": 0, "permit_outage": { "shut_out": 1 } }),
                HealthTopic::Permits,
                Fail,
                "have run out",
            ),
            (
                json!({ "logs": { "found": 1 } }),
                HealthTopic::KeyTheft,
                Fail,
                "1 request",
            ),
            (
                json!({ "logs": { "unsuspended": ["a at b"] } }),
                HealthTopic::Logs,
                Fail,
                "a at b",
            ),
            (
                json!({ "logs": { "unchecked": { "east": { "since": 0, "why": "/a/path", "is_refused": false } } } }),
                HealthTopic::Logs,
                Warn,
                "UTC: /a/path",
            ),
            (
                json!({ "last_import": { "at": 0, "failure": "/a/path", "overdue": false } }),
                HealthTopic::Import,
                Warn,
                "UTC: /a/path",
            ),
            (
                json!({ "unapplied": ["wiki"] }),
                HealthTopic::Applications,
                Warn,
                "the change of wiki",
            ),
            (
                json!({ "shared_address": "10.0.0.1" }),
                HealthTopic::Network,
                Warn,
                "10.0.0.1",
            ),
            (
                json!({ "degraded": [{ "condition": "sms-failing", "level": "warn", "summary": "failed", "cause": "/a/path", "remedy": "" }] }),
                HealthTopic::Degraded(Some(VerifierConditionKind::SmsFailing)),
                Warn,
                "/a/path",
            ),
            (
                json!({ "degraded": [{ "condition": "later", "level": "fail", "summary": "failed", "cause": "/a/path", "remedy": "" }] }),
                HealthTopic::Degraded(None),
                Fail,
                "/a/path",
            ),
        ] {
            let [check] = faults(members).try_into().unwrap();
            assert_eq!((&check.topic, check.level), (&topic, level));
            assert!(check.message().contains(words), "{check:?}");
            assert!(
                !check.summary.contains('/') && check.remedy.is_some(),
                "{check:?}"
            );
        }
    }
}
