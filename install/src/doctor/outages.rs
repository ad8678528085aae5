//! Finds services that are down although nobody has stopped them: failed units, and an authority that cannot start.

use std::path::{Path, absolute};
use std::process::Command;

use audit::Event;
use audit::files::anchor_path;
use audit::latch::BLOCKED;
use audit::reader::{JournalReader, Step};
use audit::shards::Shard;
use control::logbook::AUDIT_DIR;
use control::operator::Hindrance;
use site::files::entries;

use super::{Level, Visit, in_time};

const TOPIC: &str = "units";

impl Visit<'_> {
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

    /// Reports what an authority that is not running would refuse at its start. Returns whether there is such a thing.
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
            "service",
            format!("the authority cannot start: {why}"),
            format!("{remedy}; see also {log}"),
        );
        true
    }
}

/// The name of a unit with these properties, and how it has failed.
fn failure(properties: &str) -> Option<(&str, &'static str)> {
    let value = |key| properties.lines().find_map(|line| line.strip_prefix(key));
    // A tunnel's name is no site's.
    let unit = value("Id=").filter(|unit| !unit.starts_with("dta-tunnel@"))?;

    // The servers restart without a limit, so systemd never calls most of their failures so.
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
    is_lost.then_some((why, "mount the disk that holds `anchor_dir`"))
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
