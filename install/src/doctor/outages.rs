//! Finds outages: failed units, listeners that do not answer, and an authority that cannot start.
//!
//! Once an instance has served, each of these is an outage, whether or not somebody has stopped the service on purpose.

use std::net::SocketAddr;
use std::path::{Path, absolute};
use std::process::Command;

use audit::Event;
use audit::files::anchor_path;
use audit::latch::BLOCKED;
use audit::reader::{JournalReader, Step};
use audit::shards::Shard;
use cli_support::files::entries;
use operator_protocol::logbook::AUDIT_DIR;
use operator_protocol::operator::Hindrance;
use server_support::link::Health;

use super::upkeep::ask_for_health;
use super::{DoctorTopic, Level, Visit, in_time};
use crate::ping;
use crate::steps::START_WITH;

const TOPIC: DoctorTopic = DoctorTopic::Units;

impl Visit<'_> {
    /// The level for a service that is down. That is only a next step in a new instance, in a restore, and for a guided
    /// command.
    pub(super) fn level_when_down(&self, has_served: bool) -> Level {
        if has_served && self.outage == Level::Fail && !self.is_being_restored() {
            Level::Fail
        } else {
            Level::Next
        }
    }

    /// How to start these roles without systemd.
    pub(super) fn start_by_hand(&self, roles: &str) -> String {
        let etc = self.directory.display();
        std::env::var(START_WITH)
            .unwrap_or_else(|_| format!("start `dta ROLE --config {etc}/ROLE.toml` for {roles}"))
    }

    /// Whether systemd runs this instance, and is not meant to start `role`.
    pub(super) fn is_disabled(&self, role: &str) -> bool {
        let mut ask = Command::new("systemctl");
        ask.args(["is-enabled", &self.unit(role, "service")]);
        self.installed.is_some_and(|site| site.has_systemd())
            && !ask.output().is_ok_and(|said| said.status.success())
    }

    pub(super) fn proxy_answers(
        &mut self,
        proxy: &proxy::Config,
        authority: Option<&authority::Config>,
    ) {
        let level = match authority {
            // The authority's own finding says how to start all three.
            Some(authority) if !authority.operator_socket.exists() => return,
            // Proxies on other hosts may be serving, and their doctors know.
            Some(authority) if authority.proxy_listen.is_some() => Level::Warn,
            _ => self.outage,
        };

        if let Some(why) = silence("proxy", proxy.listen, Some(proxy.public_authority.port())) {
            self.does_not_answer(level, "proxy", why);
        } else if authority.is_none()
            && let Some(monitor) = proxy.monitor_listen
        {
            self.remote_authority(monitor.get());
        }
    }

    /// Asks a proxy whether its authority on another host issues.
    fn remote_authority(&mut self, monitor: SocketAddr) {
        let health = ask_for_health(monitor)
            .and_then(|reply| serde_json::from_slice::<Health>(reply.body().as_ref()).ok());
        if let Some(reason) = health.and_then(|health| health.reason) {
            let what = format!("the proxy answers, but nothing is issued: {reason}");
            let remedy = "read the proxy's log, and run the doctor on the authority's host";
            self.say(self.outage, DoctorTopic::Service, what, remedy);
        }
    }

    pub(super) fn does_not_answer(&mut self, level: Level, role: &str, why: base::Error) {
        let remedy = if self.installed.is_some_and(|site| site.has_systemd()) {
            let unit = self.unit(role, "service");
            format!("read `journalctl -u {unit}`, and run `systemctl restart {unit}`")
        } else {
            let start = std::env::var(START_WITH).unwrap_or_else(|_| {
                format!(
                    "dta {role} --config {}/{role}.toml",
                    self.directory.display()
                )
            });
            format!("read its log, and start it with `{start}`")
        };

        self.say(level, DoctorTopic::Service, why, remedy);
    }

    pub(super) fn failed_units(&mut self) {
        if !self.installed.is_some_and(|site| site.has_systemd()) {
            return;
        }

        let is_named = self.installed.is_some_and(|site| site.is_named());
        let pattern = self.unit(if is_named { "*" } else { "proxy" }, "*");
        let shown = Command::new("systemctl")
            .args([
                "show",
                "--property=Id,ActiveState,SubState,NRestarts",
                &pattern,
            ])
            .output();
        let Some(shown) = shown.ok().filter(|shown| shown.status.success()) else {
            return self.say(
                Level::Warn,
                TOPIC,
                "systemd does not say whether one has failed",
                "run it as root",
            );
        };

        let shown = String::from_utf8_lossy(&shown.stdout);
        let failures = Vec::from_iter(shown.split("\n\n").filter_map(failure));
        if failures.is_empty() {
            self.ok(TOPIC, "none has failed");
        }
        for (unit, how) in failures {
            let remedy = format!(
                "read `journalctl -u {unit}`, mend the cause, and run `systemctl start {unit}`"
            );
            self.say(self.outage, TOPIC, format!("{unit} {how}"), remedy);
        }
    }

    /// Reports what would keep a stopped authority from starting. Returns whether it has found anything.
    pub(super) fn cannot_start(&mut self, config: &authority::Config) -> bool {
        let state = config.state_dir.clone();
        let anchor = config.anchor_dir.clone();
        let Some((why, remedy)) = in_time(move || obstacle(&state, &anchor)).flatten() else {
            return false;
        };

        let log = match self.user("authority") {
            Some(_) => format!("`journalctl -u {}`", self.unit("authority", "service")),
            None => "the authority's log".to_owned(),
        };
        self.say(
            self.outage,
            DoctorTopic::Service,
            format!("the authority cannot start: {why}"),
            format!("{remedy}; see also {log}"),
        );
        true
    }
}

/// Why this listener does not answer. `None` if it answers, or if the doctor has no way to it.
pub(super) fn silence(
    role: &str,
    listen: SocketAddr,
    public_port: Option<u16>,
) -> Option<base::Error> {
    // Only the listener's log knows which port it has picked.
    if listen.port() == 0 {
        return None;
    }

    let address = ping::address_of(role, listen, public_port)?;
    address
        .and_then(|address| ping::knock_at(role, address))
        .err()
}

/// Whether the audit log shows an unlock. A log that is past its first shard also counts, because the D-TA is not new
/// then.
pub(super) fn was_unlocked(config: &authority::Config) -> bool {
    let log = config.state_dir.join(AUDIT_DIR);
    let look = move || {
        let mut journal = Shard::open(&log).and_then(Shard::read).ok()?;
        while let Step::Entry(entry) = journal.step().ok()? {
            if matches!(
                entry.event(),
                Ok(Event::Unlocked { .. } | Event::ShardOpened { .. })
            ) {
                return Some(true);
            }
        }
        Some(false)
    };

    // A log that cannot be read is no reason to excuse an outage.
    in_time(look).flatten().unwrap_or(true)
}

/// The name of a unit with these properties, and how it has failed.
fn failure(properties: &str) -> Option<(&str, &'static str)> {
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
fn obstacle(state: &Path, anchor: &Path) -> Option<(String, &'static str)> {
    if !state.join("state.db").try_exists().ok()? {
        let why = format!("it has run before, but {} has no state.db", state.display());
        return (!entries(anchor).is_empty())
            .then_some((why, "mount that disk, or run `dta restore FOLDER`"));
    }

    let log = state.join(AUDIT_DIR);
    if log.join(BLOCKED).exists() {
        return Some((
            "its audit log is blocked".to_owned(),
            Hindrance::Failed.remedy(),
        ));
    }

    let journal = match Shard::open(&log).and_then(Shard::read) {
        Ok(journal) => journal,
        Err((file, error)) => {
            let remedy = "put the audit log back, or run `dta restore FOLDER`";
            return Some((format!("{}: {error}", file.display()), remedy));
        }
    };

    let copy = anchor_path(anchor, &journal.origin().parse().ok()?);
    let is_lost = !copy.try_exists().ok()? && has_used(journal, &absolute(anchor).ok()?);
    let why = format!(
        "{} has lost its copy of the last checkpoint",
        anchor.display()
    );
    is_lost.then_some((why, audit::MOUNT_THE_ANCHOR))
}

/// Whether the log records that it keeps a checkpoint in `anchor`. Each journal repeats that in its first entry.
fn has_used(mut journal: JournalReader, anchor: &Path) -> bool {
    while let Ok(Step::Entry(entry)) = journal.step() {
        let used = match entry.event() {
            Ok(Event::AnchorAdded { directory }) => vec![directory],
            Ok(Event::ShardOpened { anchors, .. }) => anchors,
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
            let shown = format!(
                "NRestarts={restarts}\nId=dta-hsm@east.service\nActiveState={active}\nSubState={sub}"
            );
            assert_eq!(failure(&shown).is_some(), has_failed, "{shown}");
        }
    }
}
