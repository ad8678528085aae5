//! A signing key is revoked, and then an older copy is put back: every part, at every moment, in every deployment.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use hsm::harness::SoftHsm;

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::monitored_dta::MonitoredDta;
use crate::common::process::{self, wait_for};
use crate::common::{Dta, copy_directory};
use crate::reshares::reshare_two_hsms::{configure_hsm_sockets, started_hsm};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Deployment {
    OneHsm,
    WithSpare,
    /// The older copy is from before the spare HSM became the active one.
    AfterSwitch,
    /// One HSM, and each process in a PID namespace of its own.
    Containers,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum OlderPart {
    Database,
    Log,
    /// Its disks, its configuration and its memory. The HSMs are not part of it.
    Machine,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Moment {
    Stopped,
    Sealed,
    InSession,
    Unlocked,
}

const OLDER_DATABASE: &str = "state.db is at generation";
const OLDER_LOG: &str = "the audit log has";
const DISPLACED_LOG: &str = "`audit/journal` was removed, moved or truncated";

/// What is put back, when, and what the operator is told by the start, the unlock or the status.
const CELLS: [(OlderPart, Moment, &str); 12] = [
    (OlderPart::Database, Moment::Stopped, OLDER_DATABASE),
    (OlderPart::Database, Moment::Sealed, OLDER_DATABASE),
    (OlderPart::Database, Moment::InSession, OLDER_DATABASE),
    (OlderPart::Database, Moment::Unlocked, "older one since"),
    (OlderPart::Log, Moment::Stopped, OLDER_LOG),
    (OlderPart::Log, Moment::Sealed, DISPLACED_LOG),
    (OlderPart::Log, Moment::InSession, DISPLACED_LOG),
    (OlderPart::Log, Moment::Unlocked, DISPLACED_LOG),
    (OlderPart::Machine, Moment::Stopped, "snapshot"),
    (OlderPart::Machine, Moment::Sealed, "snapshot"),
    (OlderPart::Machine, Moment::InSession, "snapshot"),
    (OlderPart::Machine, Moment::Unlocked, "snapshot"),
];

/// A stopped D-TA with two saved moments: `older`, and `current`, in which the customer's key is revoked.
struct RollbackFixture {
    dta: Dta,
    spare: Option<SoftHsm>,
    customer: TestCustomer,
}

impl RollbackFixture {
    fn new(name: &str, deployment: Deployment) -> Self {
        let mut dta = Dta::initialise(name, 2, 3);
        dta.has_own_pid_namespaces = deployment == Deployment::Containers;
        let has_spare = matches!(deployment, Deployment::WithSpare | Deployment::AfterSwitch);
        let spare = has_spare.then(started_hsm);
        if let Some(spare) = &spare {
            configure_hsm_sockets(&dta, &[&spare.socket()]);
        }
        dta.start();
        dta.unlock(&[1, 2]);
        if let Some(spare) = &spare {
            dta.add_hsm(&spare.socket(), "hsm2", &[1, 2]).ok();
        }

        let customer = TestCustomer::register(&[&dta], "acme");
        let mut fixture = Self {
            dta,
            spare,
            customer,
        };
        fixture.save("older");

        let dta = &mut fixture.dta;
        if deployment == Deployment::AfterSwitch {
            dta.use_hsm(&fixture.spare.as_ref().unwrap().socket());
            configure_hsm_sockets(dta, &[&dta.hsm.socket()]);
        }
        dta.start_authority();
        dta.unlock(&[1, 2]);
        let keyid = fixture.customer.key.verifying_key().keyid();
        dta.operator(&format!("customer key revoke acme {keyid:?}"))
            .ok();
        fixture.save("current");
        fixture
    }

    fn hsms(&mut self) -> impl Iterator<Item = &mut SoftHsm> {
        std::iter::once(&mut self.dta.hsm).chain(&mut self.spare)
    }

    fn saved(&self, moment: &str, part: &str) -> PathBuf {
        self.dta.path(moment).join(part)
    }

    fn save(&mut self, moment: &str) {
        assert_eq!(self.dta.authority.take().unwrap().terminate(), 0);
        for disk in ["state", "anchor"] {
            copy_directory(&self.dta.path(disk), &self.saved(moment, disk));
        }
        let config = "authority.toml";
        fs::copy(self.dta.path(config), self.saved(moment, config)).unwrap();

        let tokens = self.saved(moment, "tokens");
        for (number, hsm) in self.hsms().enumerate() {
            copy_directory(&hsm.token_directory(), &tokens.join(number.to_string()));
        }
    }

    fn load_machine(&mut self, moment: &str) {
        self.dta.authority = None;
        for disk in ["state", "anchor"] {
            replace_directory(&self.saved(moment, disk), &self.dta.path(disk));
        }
        let config = "authority.toml";
        fs::copy(self.saved(moment, config), self.dta.path(config)).unwrap();

        // The holders' tools would notice an older log themselves. These holders remember none.
        for file in fs::read_dir(self.dta.path("holders")).unwrap() {
            let path = file.unwrap().path();
            if path.to_string_lossy().contains(".holder.seen") {
                fs::remove_file(path).unwrap();
            }
        }
    }

    fn load_tokens(&mut self, moment: &str) {
        let tokens = self.saved(moment, "tokens");
        let program = self.dta.hsm_program();
        for (number, hsm) in self.hsms().enumerate() {
            hsm.stop();
            replace_directory(&tokens.join(number.to_string()), &hsm.token_directory());
            hsm.start_with(&program).unwrap();
        }
    }

    /// Brings the authority to `moment`, and rolls `part` back.
    fn roll_back(&mut self, part: OlderPart, moment: Moment) {
        // A snapshot that resumes is the older machine at that moment, which suddenly meets today's HSMs.
        let before = match part {
            OlderPart::Machine => "older",
            OlderPart::Database | OlderPart::Log => "current",
        };
        self.load_machine(before);
        self.load_tokens(before);

        if moment != Moment::Stopped {
            self.dta.start_authority();
        }
        match moment {
            Moment::Stopped | Moment::Sealed => {}
            Moment::InSession => drop(self.dta.enter_share(1, &self.dta.share(1)).ok()),
            Moment::Unlocked => self.dta.unlock(&[1, 2]),
        }

        let older = self.saved("older", "state");
        let state = self.dta.path("state");
        match part {
            OlderPart::Database => load_tables(&older.join("state.db"), &state.join("state.db")),
            OlderPart::Log => copy_directory(&older.join("audit"), &state.join("audit")),
            OlderPart::Machine => self.load_tokens("current"),
        }

        let reason = match (part, moment) {
            (OlderPart::Log, Moment::Stopped) => return,
            (OlderPart::Log, _) => "journal-displaced",
            (OlderPart::Machine, Moment::Unlocked) => "hsm-taken",
            _ => return,
        };
        wait_for("the authority to notice", || {
            self.dta.status()["reason"] == reason
        });
    }

    /// Does all that people would do to get the D-TA to issue, and returns what it told them.
    fn try_to_unlock(&mut self) -> String {
        let dta = &mut self.dta;
        if dta.authority.is_none() {
            fs::remove_file(dta.path("authority.log")).unwrap();
            let mut authority = dta.spawn_authority(&[]);
            let socket = dta.path("operator.sock");
            wait_for("the start or its refusal", || {
                authority.has_ended() || UnixStream::connect(&socket).is_ok()
            });
            if authority.has_ended() {
                return authority.log();
            }
            dta.authority = Some(authority);
        }

        let mut told = String::new();
        for holder in [2, 3] {
            told += &dta.enter_share(holder, &dta.share(holder)).stderr;
        }
        if dta.status()["issuing"] == true {
            dta.wait_for_the_proxy();
        }
        told
    }

    fn serves_the_key(&self) -> bool {
        let reply = self.customer.client_share(&self.dta, &new_identity());
        reply.status == 200
    }

    fn check_every_cell(&mut self) {
        // The controls: each saved moment unlocks with its own HSMs, and only the older one serves the key.
        for (moment, is_served) in [("older", true), ("current", false)] {
            self.load_machine(moment);
            self.load_tokens(moment);
            self.try_to_unlock();
            self.dta.operator("status").ok();
            assert_eq!(self.serves_the_key(), is_served, "{moment}");
        }

        for (part, moment, expected) in CELLS {
            let cell = format!("{part:?}, {moment:?}");
            self.roll_back(part, moment);
            let mut told = self.try_to_unlock();
            assert!(!self.serves_the_key(), "{cell}: {told}");

            if self.dta.authority.is_some() {
                // An unlocked authority serves from memory, and reads the file for the next backup.
                let backup = self.dta.arg("backup");
                self.dta.operator(&format!("backup --out {backup:?}"));
                let _ = fs::remove_file(backup);
                wait_for("a failing status", || self.dta.operator("status").code != 0);
                told += &self.dta.operator("status").stderr;
            }
            let told = Vec::from_iter(told.split_whitespace()).join(" ");
            assert!(told.contains(expected), "{cell}: {told}");
            // A reclaim would erase the evidence. Only a snapshot that resumes looks like a token that was taken.
            assert!(
                (part, moment) == (OlderPart::Machine, Moment::Unlocked)
                    || !told.contains("dta hsm reclaim"),
                "{cell}: {told}"
            );

            // A restart does not launder the older copy.
            if let Some(mut authority) = self.dta.authority.take() {
                authority.terminate();
                let told = self.try_to_unlock();
                assert!(self.dta.authority.is_none(), "{cell}: {told}");
            }
        }
    }
}

fn replace_directory(from: &Path, to: &Path) {
    fs::remove_dir_all(to).unwrap();
    copy_directory(from, to);
    fs::set_permissions(to, fs::Permissions::from_mode(0o700)).unwrap();
}

/// Gives a database the content of another, as `.restore` in `sqlite3` does. The file stays the same file.
fn load_tables(from: &Path, to: &Path) {
    let db = rusqlite::Connection::open(to).unwrap();
    let mut sql = format!("ATTACH {from:?} AS older; BEGIN;");
    for table in [
        "signing_key",
        "registry_table",
        "registry",
        "registry_session",
    ] {
        sql += &format!(
            "DELETE FROM main.{table}; INSERT INTO main.{table} SELECT * FROM older.{table};"
        );
    }
    db.execute_batch(&(sql + "COMMIT;")).unwrap();
}

fn check_deployment(name: &str, deployment: Deployment) -> RollbackFixture {
    let mut fixture = RollbackFixture::new(name, deployment);
    fixture.check_every_cell();
    fixture
}

#[test]
fn with_one_hsm_no_rollback_goes_unnoticed() {
    check_deployment("one", Deployment::OneHsm);
}

#[test]
fn with_a_spare_hsm_no_rollback_goes_unnoticed_and_the_spare_may_be_down() {
    let mut fixture = check_deployment("spare", Deployment::WithSpare);

    fixture.load_machine("current");
    fixture.load_tokens("current");
    fixture.spare.as_mut().unwrap().stop();
    fixture.try_to_unlock();
    let status = fixture.dta.operator("status").ok();
    assert!(status.contains("is unreachable"), "{status}");
}

#[test]
fn after_a_switch_of_hsms_no_rollback_goes_unnoticed() {
    let mut fixture = check_deployment("switched", Deployment::AfterSwitch);

    // The HSM with the evidence is down at the start, and comes back during the session.
    fixture.load_machine("older");
    fixture.load_tokens("current");
    let spare = fixture.spare.as_mut().unwrap();
    spare.stop();
    let dta = &mut fixture.dta;
    dta.start_authority();
    dta.enter_share(1, &dta.share(1)).ok();
    spare.start_with(process::dta()).unwrap();

    let told = dta.enter_share(2, &dta.share(2)).failed(6);
    let told = Vec::from_iter(told.split_whitespace()).join(" ");
    assert!(
        told.contains("older than the checkpoint on the spare HSM"),
        "{told}"
    );
    let status = dta.operator("status").failed(3);
    assert!(status.contains("older snapshot"), "{status}");
}

#[test]
fn in_their_own_pid_namespaces_no_rollback_goes_unnoticed() {
    check_deployment("contained", Deployment::Containers);
}

#[test]
fn after_a_failed_backup_no_master_key_is_generated_and_the_status_fails() {
    let mut instance = MonitoredDta::new("damaged");
    let dta = &mut instance.dta;
    dta.authority.take().unwrap().terminate();
    dta.start_authority();
    dta.unlock(&[1]);
    let db = rusqlite::Connection::open(dta.path("state/state.db")).unwrap();
    let edit = "UPDATE signing_key SET body = replace(body, ?1, ?2)";
    db.execute(edit, ["enrol", "enroL"]).unwrap();
    let backup = format!("backup --out {:?}", dta.arg("backup"));
    dta.operator(&backup).failed(6);

    let dta = &instance.dta;
    let degraded = r#"dta_degraded{condition="state-damaged",level="fail""#;
    assert_eq!(instance.metric(degraded), [1.0]);
    assert!(dta.operator("status").failed(4).contains("dta restore"));
    assert_eq!(dta.status()["must_keep_running"], true);
    let refusal = dta.operator("customer rotate acme").failed(6);
    assert!(refusal.contains("no key is generated"), "{refusal}");
    assert_eq!(instance.request_share(), 200);

    db.execute(edit, ["enroL", "enrol"]).unwrap();
    drop(db);
    dta.operator(&backup).ok();
    dta.operator("status").ok();
    assert!(!instance.metrics().concat().contains("state-damaged"));
    dta.operator("customer rotate acme").ok();
}
