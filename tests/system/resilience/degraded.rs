//! Each degraded condition of a D-TA is brought about, shows everywhere, and clears.
//!
//! `storage::rollbacks` has `state-damaged`, and the crates `state` and `audit` have the two that need a failing disk.

use std::fs;

use rustix::process::Signal;
use serde_json::Value;
use test_support::full_disk::FullDisk;

use super::after;
use crate::common::customer::TestCustomer;
use crate::common::monitored_dta::{MonitoredDta, append};
use crate::common::process::{ServerProcess, wait_for};
use crate::common::shell_commands::assert_contains;
use crate::reshares::reshare_two_hsms::{configure_hsm_sockets, started_hsm};

impl MonitoredDta {
    fn conditions_in_status(&self) -> Vec<Value> {
        let status = self.dta.status();
        status["degraded"].as_array().cloned().unwrap_or_default()
    }

    fn has_gauge(&self, condition: &str) -> bool {
        let line = format!("dta_degraded{{condition=\"{condition}\"");
        self.metric(&line) == [1.0]
    }

    fn doctor(&self) -> String {
        self.dta.sh("dta doctor --config-dir .").stdout
    }

    /// Waits for a condition of the authority, and checks that the status, the doctor and the gauge agree on it.
    #[track_caller]
    fn assert_appears(&self, condition: &str, words: &str) {
        wait_for(condition, || {
            let conditions = self.conditions_in_status();
            conditions.iter().any(|one| one["condition"] == condition)
        });
        assert!(self.has_gauge(condition), "{condition}");
        assert_contains(self.dta.operator("status").stdout, words);
        assert_contains(self.doctor(), words);
    }

    #[track_caller]
    fn assert_clears(&self, condition: &str) {
        wait_for("the end of the condition", || {
            let conditions = self.conditions_in_status();
            conditions.iter().all(|one| one["condition"] != condition)
        });
        assert!(!self.has_gauge(condition), "{condition}");
    }

    fn restart_authority(&mut self) {
        self.dta.authority.take().unwrap().terminate();
        self.dta.start_authority();
        self.dta.unlock(&[1]);
    }
}

#[test]
fn a_file_that_is_edited_and_not_in_effect_is_a_condition() {
    let instance = MonitoredDta::new("edited");
    let file = instance.dta.path("authority.toml");
    append(&file, "# A comment changes nothing.\n");
    assert!(instance.conditions_in_status().is_empty());

    append(&file, "drill_days = 7\n");
    instance.assert_appears("config-not-reloaded", "until a reload: drill_days");
    instance.wait_for_reason(None);
    let reloadable = fs::read(&file).unwrap();

    // A reload that fails changes nothing.
    append(&file, "max_unsigned_seconds = 'never'\n");
    instance.authority().signal(Signal::HUP);
    wait_for("the refusal", || {
        let log = instance.dta.authority_log();
        log.contains("keeping the old configuration")
    });
    assert!(instance.has_gauge("config-unreadable"));
    fs::write(&file, &reloadable).unwrap();
    assert!(instance.has_gauge("config-not-reloaded"));

    append(&file, "monitor_users = ['root']\n");
    instance.authority().signal(Signal::HUP);
    instance.assert_clears("config-not-reloaded");
    instance.assert_appears("config-needs-restart", "until a restart: monitor_users");

    for mistake in ["dril_days = 7\n", "["] {
        append(&file, mistake);
        assert!(instance.has_gauge("config-unreadable"), "{mistake}");
        assert!(!instance.has_gauge("config-needs-restart"), "{mistake}");
    }
    fs::write(&file, &reloadable).unwrap();
    assert!(instance.conditions_in_status().is_empty());

    append(&instance.dta.path("proxy.toml"), "idle_seconds = 7\n");
    assert_contains(instance.doctor(), "until a reload: idle_seconds");
    assert!(instance.has_gauge("config-not-reloaded"));
    instance.proxy().signal(Signal::HUP);
    wait_for("the reload", || !instance.has_gauge("config-not-reloaded"));
    assert!(!instance.doctor().contains("idle_seconds"));
}

#[test]
fn tiles_that_cannot_be_written_or_read_are_conditions_and_a_quiet_log_gets_them_later() {
    let instance = MonitoredDta::new("tiles");
    let dta = &instance.dta;
    dta.wait_for_checkpoint();
    let tiles = dta.path("state/audit/tile");
    let aside = dta.path("tiles");

    fs::rename(&tiles, &aside).unwrap();
    assert_eq!(dta.ask_unsigned("/v1/log", "from=1").status, 200);
    instance.assert_appears(
        "tile-unreadable",
        "a customer could not check the audit log",
    );
    fs::rename(&aside, &tiles).unwrap();
    instance.assert_clears("tile-unreadable");

    fs::rename(&tiles, &aside).unwrap();
    fs::write(&tiles, "").unwrap();
    assert_eq!(instance.request_share(), 200);
    instance.assert_appears("tiles-not-written", "cannot check the newest entries");
    instance.wait_for_reason(None);

    // No further entry asks for the tiles.
    fs::remove_file(&tiles).unwrap();
    instance.assert_clears("tiles-not-written");
    dta.wait_for_checkpoint();
}

#[test]
fn a_shard_that_cannot_be_closed_is_a_condition() {
    let mut instance = MonitoredDta::new("shard");
    assert_eq!(instance.request_share(), 200);
    let dta = &mut instance.dta;
    dta.authority = None;
    let mut entry = dta.last_event(&["client-share"]);
    dta.append_to_the_log((0..5_000).map(|number| {
        entry["nonce"] = format!("{number:022}").into();
        entry.clone()
    }));

    let occupied = dta.path("state/audit/shards/000000000000.new");
    fs::create_dir_all(&occupied).unwrap();
    fs::write(occupied.join("journal"), "another journal").unwrap();
    append(&dta.path("authority.toml"), "audit_shard_mib = 1\n");
    dta.start_authority();
    instance.assert_appears("shard-not-closed", "already holds a different journal");

    fs::remove_dir_all(occupied).unwrap();
    instance.assert_clears("shard-not-closed");
    assert_eq!(instance.entries("shard-opened").len(), 1);
}

#[test]
fn a_proxy_that_misses_a_change_is_a_condition() {
    let instance = MonitoredDta::new("behind");
    instance.proxy().signal(Signal::STOP);
    let key = instance.customer.key.verifying_key().keyid();
    instance
        .dta
        .operator(&format!("customer key revoke acme {key:?}"))
        .ok();
    let conditions = instance.conditions_in_status();
    instance.proxy().signal(Signal::CONT);

    assert_eq!(conditions[0]["condition"], "proxy-behind");
    instance.assert_clears("proxy-behind");
}

#[test]
fn a_spare_hsm_that_is_down_or_removed_is_a_condition() {
    let mut spare = started_hsm();
    let mut instance = MonitoredDta::with("spare", |dta| {
        configure_hsm_sockets(dta, &[&spare.socket()]);
        dta.spawn_authority(&[])
    });
    instance.dta.add_hsm(&spare.socket(), "added", &[1]).ok();
    let serial = instance.dta.hsms()[1]["serial"].clone();
    assert!(instance.conditions_in_status().is_empty());

    spare.stop();
    instance.assert_appears("spare-hsm-not-ready", "is unreachable");
    instance.dta.operator("status").ok();
    spare.start_with(crate::common::process::dta()).unwrap();
    instance.assert_clears("spare-hsm-not-ready");

    spare.stop();
    let serial = serial.as_str().unwrap();
    instance.dta.remove_hsm((serial, None), "removed", &[1]);
    instance.assert_appears("removed-hsm-has-keys", "may still have its keys");
    instance.assert_appears("reshare-needed", "no reshare has followed");
    spare.start_with(crate::common::process::dta()).unwrap();
    instance.restart_authority();
    instance.assert_clears("removed-hsm-has-keys");
}

#[test]
fn master_secrets_outside_locked_memory_are_a_condition() {
    let mut instance = MonitoredDta::new("memlock");
    instance.dta.authority.take().unwrap().terminate();
    // Three pages, which the sealing keys need.
    let little = r#"ulimit -l $((3 * $(getconf PAGESIZE) / 1024)); [ $UID != 0 ] || exec setpriv --bounding-set -ipc_lock --inh-caps -ipc_lock "$0" "$@""#;
    let command = after(little, &instance.dta, "authority");
    let log = instance.dta.path("authority.log");
    instance.dta.authority = Some(ServerProcess::start(command, &log));
    wait_for("the gauge", || instance.has_gauge("memory-not-locked"));
    instance.assert_appears("memory-not-locked", "may be written to swap");

    instance.restart_authority();
    instance.assert_clears("memory-not-locked");
}

#[test]
fn a_lock_during_a_full_disk_is_logged_once_there_is_room() {
    let disk = FullDisk::new();
    let instance = MonitoredDta::with("deferred", |dta| {
        dta.spawn_authority(&disk.authority_environment())
    });
    disk.fill_at(1);
    wait_for("a refusal", || instance.request_share() == 503);
    instance.wait_until_blocked("disk-full");
    instance.dta.operator("lock").ok();
    assert!(instance.entries("locked").is_empty());

    disk.make_room();
    wait_for("the entry", || instance.entries("locked").len() == 1);
    instance.dta.unlock(&[1]);
    TestCustomer::register(&[&instance.dta], "later");
    instance.dta.audit_verify().ok();
}
