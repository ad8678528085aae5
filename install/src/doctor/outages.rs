//! Finds outages: failed units, listeners that do not answer, and an authority that cannot start.
//!
//! Once an instance has served, each of these is an outage, whether or not somebody has stopped the service on purpose.

use std::net::SocketAddr;
use std::path::{Path, absolute};
use std::process::Command;

use audit::AuditEvent;
use audit::failure_latch::BLOCKED;
use audit::files::anchor_path;
use audit::journal_reader::{JournalItem, JournalReader};
use audit::shards::LogShard;
use cli_support::instance_files::entries;
use cli_support::{Instance, InstanceKind, ServerRole};
use operator_protocol::log_names::AUDIT_DIR;
use operator_protocol::operator::NotIssuingReason;
use server_support::proxy_link::IssuingHealth;

use super::operations::fetch_from_monitor;
use super::{DoctorTopic, FindingLevel, InstanceChecker, with_timeout};
use crate::ping;
use crate::steps::START_WITH_VARIABLE;

const TOPIC: DoctorTopic = DoctorTopic::Units;

impl InstanceChecker<'_> {
    /// The level for a service that is down. That is only a next step in a new instance, in a restore, and for a guided
    /// command.
    pub(super) fn level_when_down(&self, has_served: bool) -> FindingLevel {
        if has_served && self.outage_level == FindingLevel::Fail && !self.is_being_restored() {
            FindingLevel::Fail
        } else {
            FindingLevel::Next
        }
    }

    /// Records that the main server of this kind is down, and how to start all of them.
    pub(super) fn record_stopped(&mut self, kind: InstanceKind, what: &str, has_served: bool) {
        let etc = self.directory.display();
        let roles = match kind {
            InstanceKind::Dta => "hsm, authority and proxy",
            InstanceKind::Login => "verifier and portal",
        };
        let start = match (self.user(kind.role()), std::env::var(START_WITH_VARIABLE)) {
            (Some(_), _) => format!("systemctl enable --now {}", kind.systemd_target(&self.name)),
            (None, Ok(how)) => how,
            (None, Err(_)) => format!("start `dta ROLE --config {etc}/ROLE.toml` for {roles}"),
        };
        let level = self.level_when_down(has_served);
        self.record(level, DoctorTopic::Service, what, start);
    }

    /// Whether systemd runs this instance, and is not meant to start `role`.
    pub(super) fn is_disabled(&self, role: ServerRole) -> bool {
        let mut command = Command::new("systemctl");
        command.args(["is-enabled", &self.unit(role, "service")]);
        self.has_systemd() && !command.output().is_ok_and(|output| output.status.success())
    }

    pub(super) fn check_proxy_answers(
        &mut self,
        proxy: &proxy::Config,
        authority: Option<&authority::Config>,
    ) {
        let level = match authority {
            // The authority's own finding says how to start all three.
            Some(authority) if !self.has_file(&authority.operator_socket) => return,
            // Proxies on other hosts may be serving, and their doctors know.
            Some(authority) if authority.proxy_listen.is_some() => FindingLevel::Warn,
            _ => self.outage_level,
        };

        if let Some(why) = probe_error(ServerRole::Proxy, proxy.listen) {
            self.record_no_answer(level, ServerRole::Proxy, why);
        } else if authority.is_none()
            && let Some(monitor) = proxy.monitor_listen
        {
            self.check_remote_authority(monitor);
        }
    }

    /// Asks a proxy whether its authority on another host issues.
    fn check_remote_authority(&mut self, monitor: SocketAddr) {
        let health = fetch_from_monitor(monitor, "/health")
            .and_then(|reply| serde_json::from_slice::<IssuingHealth>(reply.body().as_ref()).ok());
        if let Some(reason) = health.and_then(|health| health.reason) {
            let what = format!("the proxy answers, but nothing is issued: {reason}");
            let remedy = "read the proxy's log, and run `dta doctor` on the authority's host";
            self.record(self.outage_level, DoctorTopic::Service, what, remedy);
        }
    }

    pub(super) fn record_no_answer(
        &mut self,
        level: FindingLevel,
        role: ServerRole,
        why: base::Error,
    ) {
        let remedy = if self.has_systemd() {
            let unit = self.unit(role, "service");
            format!("read `journalctl -u {unit}`, and run `systemctl restart {unit}`")
        } else {
            let start = std::env::var(START_WITH_VARIABLE).unwrap_or_else(|_| {
                format!(
                    "dta {role} --config {}/{role}.toml",
                    self.directory.display()
                )
            });
            format!("read its log, and start it with `{start}`")
        };

        self.record(level, DoctorTopic::Service, why, remedy);
    }

    pub(super) fn check_failed_units(&mut self) {
        if !self.has_systemd() {
            return;
        }

        let pattern = match self.installed.is_some_and(Instance::is_named) {
            true => self.unit("*", "*"),
            false => self.unit(ServerRole::Proxy, "*"),
        };
        let output = Command::new("systemctl")
            .args([
                "show",
                "--property=Id,ActiveState,SubState,NRestarts",
                &pattern,
            ])
            .output();
        let Some(output) = output.ok().filter(|output| output.status.success()) else {
            return self.record_needs_root(TOPIC, "cannot query systemd for failed units");
        };

        let output = String::from_utf8_lossy(&output.stdout);
        let failures = Vec::from_iter(output.split("\n\n").filter_map(parse_unit_failure));
        if failures.is_empty() {
            self.record_ok(TOPIC, "no unit has failed");
        }
        for (unit, how) in failures {
            let remedy = format!(
                "read `journalctl -u {unit}`, fix the cause, and run `systemctl start {unit}`"
            );
            self.record(self.outage_level, TOPIC, format!("{unit} {how}"), remedy);
        }
    }

    /// Reports what would keep a stopped authority from starting. Returns whether it has found anything.
    pub(super) fn check_start_blocked(&mut self, config: &authority::Config) -> bool {
        let state = config.state_dir.clone();
        let anchor = config.anchor_dir.clone();
        let Some((why, remedy)) = with_timeout(move || start_blocker(&state, &anchor)).flatten()
        else {
            return false;
        };

        let log = match self.user(ServerRole::Authority) {
            Some(_) => format!(
                "`journalctl -u {}`",
                self.unit(ServerRole::Authority, "service")
            ),
            None => "the authority's log".to_owned(),
        };
        self.record(
            self.outage_level,
            DoctorTopic::Service,
            format!("the authority cannot start: {why}"),
            format!("{remedy}; see also {log}"),
        );
        true
    }
}

/// Why this listener does not answer. `None` if it answers, or if the doctor has no way to it.
pub(super) fn probe_error(role: ServerRole, listen: SocketAddr) -> Option<base::Error> {
    // Only the listener's log knows which port it has picked.
    if listen.port() == 0 {
        return None;
    }

    let address = ping::listener_address(role, listen)?;
    address
        .and_then(|address| ping::probe_tcp(role, address))
        .err()
}

/// Whether the audit log shows an unlock. A log that is past its first shard also counts, because the D-TA is not new
/// then.
pub(super) fn was_unlocked(config: &authority::Config) -> bool {
    let log = config.state_dir.join(AUDIT_DIR);
    let scan = move || {
        let mut journal = LogShard::open(&log).and_then(LogShard::into_reader).ok()?;
        while let JournalItem::Entry(entry) = journal.read_next().ok()? {
            if matches!(
                entry.event(),
                Ok(AuditEvent::Unlocked { .. } | AuditEvent::ShardOpened { .. })
            ) {
                return Some(true);
            }
        }
        Some(false)
    };

    // A log that cannot be read is no reason to excuse an outage.
    with_timeout(scan).flatten().unwrap_or(true)
}

/// The name of a unit with these properties, and how it has failed.
fn parse_unit_failure(properties: &str) -> Option<(&str, &'static str)> {
    let value = |key| properties.lines().find_map(|line| line.strip_prefix(key));
    // A tunnel's unit belongs to no instance, even if it has the same name.
    let unit = value("Id=").filter(|unit| !unit.starts_with("dta-tunnel@"))?;

    // The servers restart without a limit, so systemd rarely marks them as failed.
    let is_restarted = value("SubState=")?.starts_with("auto-restart")
        || value("NRestarts=").is_some_and(|count| count != "0");
    match value("ActiveState=")? {
        "failed" => Some((unit, "has failed")),
        "activating" if is_restarted => Some((unit, "has failed, and systemd is trying again")),
        _ => None,
    }
}

/// What is wrong with the two directories, and the remedy.
fn start_blocker(state: &Path, anchor: &Path) -> Option<(String, &'static str)> {
    if !state.join("state.db").try_exists().ok()? {
        let why = format!("it has run before, but {} has no state.db", state.display());
        // The check of the data directories reports an anchor that cannot be read.
        return (!entries(anchor).ok()?.is_empty())
            .then_some((why, "mount that disk, or run `dta restore FOLDER`"));
    }

    let log = state.join(AUDIT_DIR);
    if log.join(BLOCKED).try_exists().ok()? {
        return Some((
            "its audit log is blocked".to_owned(),
            NotIssuingReason::Failed.remedy(),
        ));
    }

    let journal = match LogShard::open(&log).and_then(LogShard::into_reader) {
        Ok(journal) => journal,
        Err((file, error)) => {
            let remedy = "return the audit log to its directory, or run `dta restore FOLDER`";
            return Some((format!("{}: {error}", file.display()), remedy));
        }
    };

    let copy = anchor_path(anchor, &journal.origin().parse().ok()?);
    let is_lost = !copy.try_exists().ok()? && has_used_anchor(journal, &absolute(anchor).ok()?);
    let why = format!(
        "{} has lost its copy of the last checkpoint",
        anchor.display()
    );
    is_lost.then_some((why, audit::MISSING_ANCHOR_REMEDY))
}

/// Whether the log records that it keeps a checkpoint in `anchor`. Each journal repeats that in its first entry.
fn has_used_anchor(mut journal: JournalReader, anchor: &Path) -> bool {
    while let Ok(JournalItem::Entry(entry)) = journal.read_next() {
        let used = match entry.event() {
            Ok(AuditEvent::AnchorAdded { directory }) => vec![directory],
            Ok(AuditEvent::ShardOpened { anchors, .. }) => anchors,
            _ => continue,
        };
        if used.iter().any(|one| Path::new(one) == anchor) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unit_that_restarts_for_ever_has_failed_and_one_that_was_stopped_has_not() {
        for (active, sub, restarts, has_failed) in [
            ("failed", "failed", 0, true),
            ("activating", "auto-restart", 0, true),
            ("activating", "start", 3, true),
            ("activating", "start", 0, false),
            ("active", "running", 3, false),
            ("inactive", "dead", 3, false),
        ] {
            let output = format!(
                "NRestarts={restarts}\nId=dta-hsm@east.service\nActiveState={active}\nSubState={sub}"
            );
            assert_eq!(
                parse_unit_failure(&output).is_some(),
                has_failed,
                "{output}"
            );
        }
    }
}
