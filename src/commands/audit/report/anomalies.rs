//! Anomalies for an auditor to review. The rules are fixed and named, so that two auditors get the same findings.

use audit::{EventName, LogEntry};
use base::plural::pluralise_with;
use serde_json::{Map, Value};

use super::customer_rules::CustomerAnomalyDetector;
use super::facts::field_text;
use super::html::format_time;
use super::refetched_shares::EnrolmentTracker;
use super::sections::describe_operator;
use super::uptime::{UptimeGap, UptimeGapKind};

/// The rules and their meanings, the gravest first. Every report ends with them.
pub(super) const RULES: [(&str, &str); 20] = [
    (
        "impossible",
        "an entry contradicts earlier ones, such as a share issued while sealed; this rule checks the whole log",
    ),
    (
        "server-share",
        "a master key's server share was fetched again, or was fetched after a key split. The rule also applies if \
         the supplied entries cannot show that a fetch was the first",
    ),
    (
        "client-share",
        "the client share of an enrolled identity was fetched again",
    ),
    (
        "burst",
        "a customer's daily count of one operation was over 5 times its usual count, and reached at least 20 \
         client shares, 20 revocations or 100 time permits",
    ),
    ("lift", "a revocation was lifted"),
    ("resumed", "a suspended customer was resumed"),
    ("signing-key", "an existing customer got a new signing key"),
    (
        "powerful-act",
        "the security officer's PIN was reconstructed, a user PIN was reset, the log key was exported, or a master \
         key was distributed in a key split",
    ),
    (
        "hsm-change",
        "an HSM was added, removed, declared gone or reclaimed, or a change of HSMs was opened and not committed",
    ),
    (
        "key-retired",
        "a master key was retired, by an operator or when a key split was finished",
    ),
    (
        "recovery",
        "the state was restored from a backup, or the D-TA was recovered on another HSM",
    ),
    (
        "unsigned",
        "unsigned entries were found at start-up or during a ceremony: a crash left them, or somebody forged them",
    ),
    (
        "other-program",
        "the program or the configuration changed since the authority's previous start, or a changed configuration \
         was reloaded",
    ),
    (
        "log-trouble",
        "the log was blocked, repaired or unblocked after a failed write, a change had no entry, the clock was wrong, \
         or the log key changed",
    ),
    (
        "many-refused",
        "10 or more of a customer's signed requests were refused in one day, and the refusals exceeded either the \
         requests served or 5 times the usual number",
    ),
    (
        "share-refused",
        "an unlock session refused a share that was not merely a duplicate",
    ),
    (
        "unlock-failed",
        "the authority had enough shares but stayed sealed",
    ),
    ("refused-start", "the authority refused to start"),
    (
        "killed",
        "the authority started without a clean stop: it was killed, crashed or lost power",
    ),
    ("drill", "a drill failed or is overdue"),
];

/// A finding of one rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Anomaly {
    pub(super) rule: &'static str,
    /// The entry's index, or `None` if the finding is about a whole day.
    pub(super) index: Option<u64>,
    pub(super) time: String,
    pub(super) what: String,
}

impl Anomaly {
    /// The finding for an `hsm-change-opened` entry that no commit follows.
    pub(super) fn uncommitted(entry: &LogEntry<'_>, fields: &Map<String, Value>) -> Self {
        Self {
            rule: "hsm-change",
            index: Some(entry.index),
            time: format_time(entry.time),
            what: format!(
                "{} opened a change to {} HSM {}, and the log shows no commit",
                describe_operator(fields),
                field_text(fields, "change"),
                field_text(fields, "hsm")
            ),
        }
    }

    /// The day, `YYYY-MM-DD`.
    pub(super) fn day(&self) -> &str {
        &self.time[..10]
    }
}

/// The state that the rules keep from earlier entries.
#[derive(Debug, Default)]
pub(super) struct AnomalyDetector {
    /// Binary and configuration of the last start.
    program: Option<(String, String)>,
    /// The check value of the log key at the last unlock.
    log_key: Option<String>,
    customers: CustomerAnomalyDetector,
    pub(super) enrolments: EnrolmentTracker,
}

impl AnomalyDetector {
    /// Applies the rules to one entry and the time before it.
    pub(super) fn apply(
        &mut self,
        entry: &LogEntry<'_>,
        fields: &Map<String, Value>,
        gap: Option<&UptimeGap>,
    ) -> Vec<Anomaly> {
        use EventName::*;

        let mut found = Vec::new();
        let mut report = |rule, what: String| {
            found.push(Anomaly {
                rule,
                index: Some(entry.index),
                time: format_time(entry.time),
                what,
            });
        };

        if let Some((rule, what)) = self.customers.apply(entry, fields) {
            report(rule, what);
        }
        if let Some(what) = self.enrolments.apply(entry, fields) {
            report("client-share", what);
        }

        let field = |name: &str| field_text(fields, name);
        let unsigned = |first| format!("the entries from {first} up to this one had no checkpoint");
        let of_hsm = |done: &str| {
            format!(
                "HSM {} was {done} by {}",
                field("hsm"),
                describe_operator(fields)
            )
        };

        let Some(event) = entry.event else {
            return found;
        };
        match event {
            UnsignedFound => report("unsigned", unsigned(field("first"))),
            Start => {
                if fields.contains_key("unsigned") {
                    report("unsigned", unsigned(field("unsigned")));
                }
                if let Some(gap) = gap.filter(|gap| gap.kind == UptimeGapKind::Killed) {
                    let what = format!(
                        "restarted without a clean stop; the previous entry was at {}",
                        format_time(gap.from)
                    );
                    report("killed", what);
                }

                let program = (field("binary"), field("config"));
                let before = self.program.replace(program.clone());
                if let Some(before) = before.filter(|before| *before != program) {
                    let what = match (before.0 == program.0, before.1 == program.1) {
                        (false, true) => format!("the program changed, SHA-256 {}", program.0),
                        (true, _) => format!("the configuration changed, SHA-256 {}", program.1),
                        (false, false) => format!(
                            "the program changed, SHA-256 {}, and so did the configuration",
                            program.0
                        ),
                    };
                    report("other-program", what);
                }
            }
            Unlocked if fields.contains_key("log_key_check") => {
                let key = field("log_key_check");
                let before = self.log_key.replace(key.clone());
                if before.is_some_and(|before| before != key) {
                    let what = "the log key changed: searching for identities requires the old key before this entry, and the new key after it";
                    report("log-trouble", what.to_owned());
                }
            }
            ConfigReloaded => {
                let waiting = fields.get("waiting").and_then(|keys| keys.as_array());
                let keys =
                    Vec::from_iter(waiting.into_iter().flatten().filter_map(|key| key.as_str()));
                let rest = match keys.is_empty() {
                    true => String::new(),
                    false => format!("; these settings need a restart: {}", keys.join(", ")),
                };
                report(
                    "other-program",
                    format!(
                        "the configuration was reloaded, SHA-256 {}{rest}",
                        field("config")
                    ),
                );
            }
            CustomerResumed => {
                let what = format!(
                    "{} was resumed by {}",
                    field("customer"),
                    describe_operator(fields)
                );
                report("resumed", what);
            }
            StartRefused => report("refused-start", field("reason")),
            UnlockShare if !matches!(field("verdict").as_str(), "accepted" | "duplicate") => {
                let what = format!(
                    "share {} of {}: {}",
                    field("slot"),
                    field("holder"),
                    field("verdict")
                );
                report("share-refused", what);
            }
            UnlockFailed => report("unlock-failed", field("reason")),
            LogRepaired => {
                report(
                    "log-trouble",
                    format!(
                        "repaired: {} truncated",
                        pluralise_with(field("removed"), "byte was", "bytes were")
                    ),
                );
            }
            LogUnblocked => {
                let what = format!(
                    "{} failed: {}; {} unblocked the log",
                    field("operation"),
                    field("error"),
                    describe_operator(fields)
                );
                report("log-trouble", what);
            }
            ClockFault => {
                let what = format!(
                    "clock fault ({}): it read {}, expected about {}",
                    field("fault"),
                    field("wall"),
                    field("expected")
                );
                report("log-trouble", what);
            }
            ClockConfirmed => report(
                "log-trouble",
                format!(
                    "{} confirmed that {} is the correct time",
                    describe_operator(fields),
                    field("wall")
                ),
            ),
            Outage => report(
                "log-trouble",
                format!(
                    "nothing was issued for {} s: {}",
                    field("seconds"),
                    field("reason")
                ),
            ),
            ChangeRecovered => report(
                "log-trouble",
                format!("found after a crash: {}", field("change")),
            ),
            Restored if fields.contains_key("undone_epoch") => report(
                "recovery",
                format!(
                    "restored from backup {}, which undid the reshare to epoch {}: the shares from before it are \
                     valid again",
                    field("backup"),
                    field("undone_epoch")
                ),
            ),
            Restored => report(
                "recovery",
                format!("restored from backup {}", field("backup")),
            ),
            CeremonyRecover => report(
                "recovery",
                format!("recovered on another HSM from backup {}", field("backup")),
            ),
            HsmAdded => report("hsm-change", of_hsm("added")),
            HsmRemoved => report("hsm-change", of_hsm("removed")),
            HsmDeclaredGone => report("hsm-change", of_hsm("declared gone")),
            HsmReclaimed => {
                let what = format!(
                    "{} reclaimed HSM {} for this machine",
                    describe_operator(fields),
                    field("hsms")
                );
                report("hsm-change", what);
            }
            MasterKeyRetired => {
                let by = if fields.contains_key("split") {
                    format!("split {}", field("split"))
                } else {
                    describe_operator(fields)
                };
                let what = format!(
                    "master key {} of {} was retired by {by}",
                    field("key"),
                    field("customer")
                );
                report("key-retired", what);
            }
            AdminPinUsed => report(
                "powerful-act",
                format!("the SO PIN was used for {}", field("purpose")),
            ),
            UserPinReset => report(
                "powerful-act",
                format!("the user PIN of {} was reset", field("hsm")),
            ),
            SplitDealt => report(
                "powerful-act",
                format!(
                    "master key {} of {} was distributed to the members of split {}",
                    field("key"),
                    field("customer"),
                    field("split")
                ),
            ),
            ReshareOpened | HsmChangeOpened if fields.contains_key("approvers_overridden") => {
                report(
                    "powerful-act",
                    format!(
                        "all holders signed plan {} in place of the approvers",
                        field("plan")
                    ),
                )
            }
            LogKeyExported => {
                report(
                    "powerful-act",
                    format!("the log key was exported to {}", describe_operator(fields)),
                );
            }
            Drill if field("outcome") != "good" => {
                report(
                    "drill",
                    format!(
                        "the {}'s drill failed: {}",
                        describe_set(&field("kind")),
                        field("reason")
                    ),
                );
            }
            DrillOverdue => report(
                "drill",
                format!("the {}'s drill is overdue", describe_set(&field("kind"))),
            ),
            CeremonyInit | Stop | SessionOpened | SessionExtended | SessionClosed | UnlockShare
            | Unlocked | Locked | CustomerAdded | CustomerSuspended | PolicyChanged | KeyAdded
            | KeyRevoked | IdentityRevoked | RevocationLifted | MasterKeyCreated | SplitJoined
            | SplitSigned | SplitClosed | SplitFinished | BackupMade | Drill | ReshareOpened
            | ReshareConsent | ReshareKey | ReshareConfirmed | ReshareWaiver | ReshareClosed
            | Reshared | HsmChangeOpened | HsmChangeSigned | HsmChangeClosed | SealKeyDestroyed
            | AdminRenewed | ClientShare | ServerShare | TimePermits | Refused | RefusalCounts
            | AnchorAdded | ShardOpened => {}
        }

        found
    }
}

/// The name of a kind of set. Entries call the recovery quorum `domain`.
fn describe_set(kind: &str) -> String {
    match kind {
        "domain" => "recovery quorum".to_owned(),
        _ => format!("{kind} set"),
    }
}

#[cfg(test)]
mod tests;
