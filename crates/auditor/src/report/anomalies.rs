//! Applies the rules to each event.

use audit::{AuditEvent, Hash, LogEntry, OperatorIdentity};
use base::plural::pluralise_with;

use super::AnomalyRule;
use super::customer_rules::CustomerAnomalyDetector;
use super::period::format_time;
use super::refetched_shares::EnrolmentTracker;
use super::uptime::{UptimeGap, UptimeGapKind};

/// A finding of one rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    pub rule: AnomalyRule,
    /// The entry's index, or `None` if the finding is about a whole day.
    pub index: Option<u64>,
    pub time: String,
    pub what: String,
}

impl Anomaly {
    pub(super) fn at(entry: &LogEntry<'_>, rule: AnomalyRule, what: String) -> Self {
        Self {
            rule,
            index: Some(entry.index),
            time: format_time(entry.time),
            what,
        }
    }

    /// The finding for an entry that does not have the fields of its event.
    pub(super) fn malformed(entry: &LogEntry<'_>) -> Self {
        let what = format!(
            "this {} entry is malformed, so no rule could check it",
            entry.event_text()
        );
        Self::at(entry, AnomalyRule::LogTrouble, what)
    }

    /// The day, `YYYY-MM-DD`.
    pub fn day(&self) -> &str {
        &self.time[..10]
    }
}

/// The state that the rules keep from earlier entries.
#[derive(Debug, Default)]
pub(super) struct AnomalyDetector {
    /// Binary and configuration of the last start.
    program: Option<(Hash, Hash)>,
    /// The check value of the log key at the last unlock.
    log_key: Option<Hash>,
    customers: CustomerAnomalyDetector,
    pub(super) enrolments: EnrolmentTracker,
}

impl AnomalyDetector {
    /// Applies the rules to one entry and the time before it.
    pub(super) fn apply(
        &mut self,
        entry: &LogEntry<'_>,
        event: &AuditEvent,
        gap: Option<&UptimeGap>,
    ) -> Vec<Anomaly> {
        [
            self.customers.apply(entry, event),
            self.enrolments
                .apply(entry, event)
                .map(|what| (AnomalyRule::ClientShare, what)),
            self.compare_with_earlier(event),
            check_event(event),
            gap.and_then(check_gap),
        ]
        .into_iter()
        .flatten()
        .map(|(rule, what)| Anomaly::at(entry, rule, what))
        .collect()
    }

    /// Finds a start with another program or configuration, and an unlock with another log key.
    fn compare_with_earlier(&mut self, event: &AuditEvent) -> Option<(AnomalyRule, String)> {
        match *event {
            AuditEvent::Start { binary, config, .. } => {
                let (old_binary, old_config) = self.program.replace((binary, config))?;
                let what = match (old_binary == binary, old_config == config) {
                    (true, true) => return None,
                    (false, true) => format!("the program changed, SHA-256 {binary}"),
                    (true, false) => format!("the configuration changed, SHA-256 {config}"),
                    (false, false) => format!(
                        "the program changed, SHA-256 {binary}, and so did the configuration"
                    ),
                };
                Some((AnomalyRule::OtherProgram, what))
            }
            AuditEvent::Unlocked {
                log_key_check: Some(key),
                ..
            } => {
                let what = "the log key changed: searching for identities requires the old key before this entry, and the new key after it";
                (self.log_key.replace(key)? != key)
                    .then(|| (AnomalyRule::LogTrouble, what.to_owned()))
            }
            _ => None,
        }
    }
}

fn check_gap(gap: &UptimeGap) -> Option<(AnomalyRule, String)> {
    (gap.kind == UptimeGapKind::Killed).then(|| {
        let what = format!(
            "restarted without a clean stop; the previous entry was at {}",
            format_time(gap.from)
        );
        (AnomalyRule::Killed, what)
    })
}

/// The rules that need only the event itself. There is no `_`, so whoever adds an event has to decide.
#[rustfmt::skip]
fn check_event(event: &AuditEvent) -> Option<(AnomalyRule, String)> {
    use AnomalyRule as Rule;
    use AuditEvent::*;

    Some(match event {
        UnsignedFound { first } | Start { unsigned: Some(first), .. } => (
            Rule::Unsigned,
            format!("the entries from {first} up to this one had no checkpoint"),
        ),
        StartRefused { reason } => (Rule::RefusedStart, reason.clone()),
        ConfigReloaded { config, waiting } => {
            let mut what = format!("the configuration was reloaded, SHA-256 {config}");
            if !waiting.is_empty() {
                what += &format!("; these settings need a restart: {}", waiting.join(", "));
            }
            (Rule::OtherProgram, what)
        }
        UnlockShare { slot, holder, verdict, .. } if verdict != "accepted" && verdict != "duplicate" => (
            Rule::ShareRefused,
            format!("share {slot} of {holder}: {verdict}"),
        ),
        UnlockFailed { reason, .. } => (Rule::UnlockFailed, reason.clone()),

        CustomerResumed(change) => (
            Rule::Resumed,
            format!("{} was resumed by {}", change.customer, describe_operator(change.operator)),
        ),
        MasterKeyRetired { change, key, split, .. } => {
            let by = split.map_or_else(|| describe_operator(change.operator), |split| format!("split {split}"));
            (Rule::KeyRetired, format!("master key {key} of {} was retired by {by}", change.customer))
        }

        LogRepaired { removed, .. } => (
            Rule::LogTrouble,
            format!("repaired: {} truncated", pluralise_with(removed, "byte was", "bytes were")),
        ),
        LogUnblocked { operation, error, operator, .. } => (
            Rule::LogTrouble,
            format!("{operation} failed: {error}; {operator} unblocked the log"),
        ),
        ClockFault { fault, wall, expected } => (
            Rule::LogTrouble,
            format!("clock fault ({fault}): it read {wall}, expected about {expected}"),
        ),
        ClockConfirmed { operator, wall, .. } => (
            Rule::LogTrouble,
            format!("{operator} confirmed that {wall} is the correct time"),
        ),
        Outage { seconds, reason, .. } => (Rule::LogTrouble, format!("nothing was issued for {seconds} s: {reason}")),
        ChangeRecovered { change, .. } => (Rule::LogTrouble, format!("found after a crash: {change}")),

        Restored { backup, undone_epoch: None, backup_epoch: Some(epoch), .. } => (
            Rule::Recovery,
            format!("restored from backup {backup} of the earlier epoch {epoch}, with a key history"),
        ),
        Restored { backup, undone_epoch: None, .. } => (Rule::Recovery, format!("restored from backup {backup}")),
        Restored { backup, undone_epoch: Some(epoch), .. } => (
            Rule::Recovery,
            format!(
                "restored from backup {backup}, which undid the reshare to epoch {epoch}: the shares from before it \
                 are valid again"
            ),
        ),
        CeremonyRecover { backup, .. } => (Rule::Recovery, format!("recovered on another HSM from backup {backup}")),

        HsmAdded(added) => (Rule::HsmChange, format!("HSM {} was added by {}", added.hsm, added.operator)),
        HsmRemoved(removed) => (Rule::HsmChange, format!("HSM {} was removed by {}", removed.hsm, removed.operator)),
        HsmDeclaredGone { hsm, operator, .. } => (Rule::HsmChange, format!("HSM {hsm} was declared gone by {operator}")),
        HsmReclaimed { hsms, operator } => (
            Rule::HsmChange,
            format!("{operator} reclaimed HSM {} for this machine", hsms.join(", ")),
        ),

        AdminPinUsed { purpose, .. } => (Rule::PowerfulAct, format!("the SO PIN was used for {purpose}")),
        UserPinReset { hsm } => (Rule::PowerfulAct, format!("the user PIN of {hsm} was reset")),
        LogKeyExported { operator } => (Rule::PowerfulAct, format!("the log key was exported to {operator}")),
        SplitDealt { request, key, split, .. } => (
            Rule::PowerfulAct,
            format!("master key {key} of {} was distributed to the members of split {split}", request.customer),
        ),
        ReshareOpened { plan, approvers_overridden: true, .. }
        | HsmChangeOpened { plan, approvers_overridden: true, .. } => (
            Rule::PowerfulAct,
            format!("all holders signed plan {plan} in place of the approvers"),
        ),

        Drill { kind, outcome, reason, .. } if outcome != "good" => (
            Rule::Drill,
            format!("the {}'s drill failed: {}", describe_set(kind), reason.as_deref().unwrap_or_default()),
        ),
        DrillOverdue { kind, .. } => (Rule::Drill, format!("the {}'s drill is overdue", describe_set(kind))),

        CeremonyInit { .. } | Start { .. } | Stop { .. } | SessionOpened { .. } | SessionExtended { .. }
        | SessionClosed { .. } | UnlockShare { .. } | Unlocked { .. } | Locked { .. } | CustomerAdded(_)
        | CustomerSuspended(_) | PolicyChanged { .. } | KeyAdded { .. } | KeyRevoked { .. } | IdentityRevoked { .. }
        | RevocationLifted { .. } | MasterKeyCreated { .. } | SplitJoined { .. } | SplitSigned { .. }
        | SplitClosed { .. } | SplitFinished { .. } | BackupMade { .. } | Drill { .. } | ReshareOpened { .. }
        | ReshareConsent { .. } | ReshareKey { .. } | ReshareConfirmed { .. } | ReshareWaiver { .. }
        | ReshareClosed { .. } | Reshared { .. } | HsmChangeOpened { .. } | HsmChangeSigned { .. }
        | HsmChangeClosed { .. } | SealKeyDestroyed { .. } | AdminRenewed { .. } | ClientShare { .. }
        | ServerShare { .. } | TimePermits { .. } | Refused { .. } | RefusalCounts { .. } | AnchorAdded { .. }
        | ShardOpened { .. } => return None,
    })
}

/// Who changed a customer. The schema lets such an entry omit its operator.
fn describe_operator(operator: Option<OperatorIdentity>) -> String {
    operator.map_or_else(|| "user ".to_owned(), |operator| operator.to_string())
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
