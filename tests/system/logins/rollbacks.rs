//! An older database is put back, in each deployment. The verifier raises the alarm, and an ordinary restart raises none.

use std::fs;

use cli_support::confirmation::Question;
use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;
use sql::harness::TestPostgresCluster;

use super::machines::phone;
use crate::common::consent::assert_unanswered;
use crate::common::login_instance::{DATABASE, LoginInstance};
use crate::common::login_machine::{LoginMachine, await_health};
use crate::common::phone::SimulatedPhone;
use crate::common::portal_client::TestPortalClient;
use crate::common::process::{next_second, wait_for};

/// Something that happens to a deployment. "One" is its first machine, and "two" its second.
#[derive(Clone, Copy, Debug)]
enum Step {
    StartOne,
    StopOne,
    KillOne,
    StartTwo,
    StopTwo,
    KillTwo,
    /// The machine's `state_dir` is lost.
    WipeOne,
    WipeTwo,
    /// Copies `login.db` and its anchor, or takes a base backup.
    Copy,
    /// `dta backup`.
    BackUp,
    /// The change that a rollback loses: one adds a user, and leaves a mark.
    Change,
    /// A change that takes a right away: one disables a user.
    Restrict,
    /// A change that the D-TAs log.
    Enrol,
    /// One refuses the sign-ins.
    AwaitHalt,
    PutBack,
    PutBackWithAnchor,
    PutBackBackup,
    /// `login.db` is lost, and its anchor stays.
    LoseFile,
    /// `dta restore` of the backup, or of the `login.db` that is in place.
    RestoreBackup,
    RestoreInPlace,
    ShutDownServer,
    /// Starts PostgreSQL. If it is running, it crashes first.
    StartServer,
    /// Makes all heartbeats ten minutes older.
    TimePasses,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Outcome {
    /// Everybody is signed out, and the alarm is raised.
    Alarm,
    /// The same, and nobody can sign in until the alarm is acknowledged.
    Halt,
    /// Everybody is signed out. The operator has asked for it, so there is no alarm.
    Restored,
    /// Nobody is signed out, and there is no alarm.
    Quiet,
}

use Outcome::{Alarm, Halt, Quiet, Restored};
use Step::*;

#[test]
fn a_rollback_of_sqlite_raises_the_alarm() {
    let instance = LoginInstance::prepare("https").with_postgres(false);
    #[rustfmt::skip]
    Deployment::new(instance).run_cases(&[
        ("a restart", &[StopOne, StartOne, KillOne, StartOne], Quiet),
        ("an older file", &[StopOne, Copy, StartOne, Change, StopOne, PutBack, StartOne], Alarm),
        ("a backup by hand, after a kill", &[BackUp, Change, KillOne, PutBackBackup, StartOne], Alarm),
        ("a lost restriction", &[BackUp, Change, Restrict, KillOne, PutBackBackup, StartOne], Halt),
        ("dta restore", &[BackUp, Change, StopOne, RestoreBackup, StartOne], Restored),
        ("dta restore, after a restriction was lost with the file",
            &[BackUp, Change, Restrict, StopOne, LoseFile, RestoreBackup, StartOne], Halt),
        ("limit: the whole directory", &[StopOne, Copy, StartOne, Change, StopOne, PutBackWithAnchor, StartOne], Quiet),
        ("the whole directory, and dta restore",
            &[StopOne, Copy, StartOne, Change, StopOne, PutBackWithAnchor, RestoreInPlace, StartOne], Halt),
        ("the whole directory, after an enrolment",
            &[StopOne, Copy, StartOne, Enrol, StopOne, PutBackWithAnchor, StartOne], Halt),
    ]);
}

#[test]
fn a_rollback_of_postgres_raises_the_alarm_on_one_machine_and_on_a_spare() {
    let instance = LoginInstance::prepare("https").with_postgres(true);
    let mut deployment = Deployment::new(instance);
    #[rustfmt::skip]
    deployment.run_cases(&[
        ("a crash of the server", &[StartServer], Quiet),
        ("a power cut", &[KillOne, StartServer, TimePasses, StartOne], Quiet),
        ("under the running verifier", &[Copy, Change, PutBack], Alarm),
        ("a lost restriction", &[Copy, Change, Restrict, PutBack], Halt),
        ("under the stopped verifier", &[Copy, Change, StopOne, PutBack, StartOne], Alarm),
        ("dta restore", &[BackUp, Change, StopOne, RestoreBackup, StartOne], Restored),
    ]);

    deployment.two = Some(LoginMachine::join(&deployment.instance, "two"));
    #[rustfmt::skip]
    deployment.run_cases(&[
        ("all restart, but not the server", &[StopTwo, KillOne, StartTwo, StartOne], Quiet),
        ("the server stops between the machines",
            &[StopTwo, ShutDownServer, KillOne, StartServer, TimePasses, StartTwo, StartOne], Quiet),
        ("a power cut of all", &[KillTwo, KillOne, StartServer, StartOne, AwaitHalt, StartTwo], Quiet),
        ("a new pod in a fail-over", &[KillTwo, WipeTwo, StartServer, StartTwo], Quiet),
        ("a fail-over, and all restart",
            &[Copy, Change, KillTwo, KillOne, PutBack, StartOne, AwaitHalt, StartTwo], Alarm),
        ("a new pod, and no witness",
            &[Copy, Change, Restrict, KillTwo, KillOne, WipeOne, PutBack, StartOne], Halt),
    ]);
}

struct Deployment {
    instance: LoginInstance,
    two: Option<LoginMachine>,
    phone: SimulatedPhone,
    base_backup: Option<TestPostgresCluster>,
    /// Makes the names of users and files unique.
    case_number: u32,
    /// When the last [`Step::Change`] was made.
    changed_at: i64,
}

impl Deployment {
    fn new(instance: LoginInstance) -> Self {
        let instance = instance.running();
        await_health(&instance, instance.port, 200);
        Self {
            phone: phone(&instance, "alice"),
            instance,
            two: None,
            base_backup: None,
            case_number: 0,
            changed_at: 0,
        }
    }

    fn run_cases(&mut self, cases: &[(&str, &[Step], Outcome)]) {
        for (case, steps, expected) in cases {
            self.case_number += 1;
            let mut browser = TestPortalClient::at(&self.instance, self.serving_port());
            self.phone.sign_in(&mut browser, None).unwrap();
            for step in *steps {
                self.take(*step);
            }

            if *expected == Halt {
                self.check_halt(case);
                continue;
            }

            await_health(&self.instance, self.serving_port(), 200);
            let alarm = self.status()["rollback"].take();
            let outcome = match (browser.is_signed_in(), alarm.is_null()) {
                (true, true) => Quiet,
                (false, true) => Restored,
                (false, false) => Alarm,
                (true, false) => panic!("{case}: a session has outlived the rollback"),
            };
            assert_eq!(outcome, *expected, "{case}");

            if outcome == Alarm {
                let lost_since = alarm["lost_since"].as_i64().unwrap();
                let plausible = self.changed_at - 3_600..=self.changed_at;
                assert!(plausible.contains(&lost_since), "{case}: {alarm}");
                self.check_and_acknowledge(&alarm);
            }
        }
    }

    /// Nobody signs in, not even after a restart, and the status names the remedy.
    fn check_halt(&mut self, case: &str) {
        wait_for(case, || {
            let status = self.instance.run("status").stderr;
            status.contains("dta login acknowledge")
        });
        self.take(StartOne);
        wait_for("the D-TAs' lists", || {
            let status = self.instance.run("status --json").stdout;
            let status: Value = status.parse().unwrap();
            status["waiting_for"] == serde_json::json!([]) && status["reason"] == "rolled-back"
        });
        await_health(&self.instance, self.instance.port, 503);
        let mut browser = TestPortalClient::new(&self.instance);
        let refusal = self.phone.sign_in(&mut browser, None).unwrap_err();
        assert_eq!(refusal.status, 503, "{case}");
        let log = self.instance.verifier.as_ref().unwrap().log();
        assert!(log.contains("): changes since 2"), "{case}: {log}");
        let findings = self.instance.run("doctor --root .").stdout;
        let findings = Vec::from_iter(findings.split_whitespace()).join(" ");
        assert!(findings.contains("nobody can sign in"), "{findings}");
        assert!(!findings.contains("other verifier"), "{findings}");

        self.instance.run("login acknowledge --yes").ok();
        await_health(&self.instance, self.instance.port, 200);
        self.phone.sign_in(&mut browser, None).unwrap();
    }

    /// The alarm shows everywhere, survives a restart, and ends only when it is acknowledged.
    fn check_and_acknowledge(&mut self, alarm: &Value) {
        self.take(StartOne);
        await_health(&self.instance, self.instance.port, 200);
        assert_eq!(&self.status()["rollback"], alarm);

        let instance = &self.instance;
        let gauge = |value: u8| {
            let line = format!("\ndta_login_rolled_back{{role=\"verifier\"}} {value}\n");
            let [metrics, _] = instance.monitor_replies("/metrics");
            metrics.contains(&line) && metrics.contains("condition=\"rolled-back\"") == (value == 1)
        };
        for command in ["status login --root .", "doctor --root ."] {
            let output = instance.run(command);
            let words = Vec::from_iter(output.stdout.split_whitespace()).join(" ");
            assert!(
                output.code == 1
                    && words.contains("may be lost")
                    && words.contains("dta login acknowledge"),
                "{command}: {words}"
            );
        }
        let events = instance.json("user events");
        let is_its_event =
            |event: &Value| event["what"] == "rolled-back" && event["at"] == alarm["detected_at"];
        assert!(
            events.as_array().unwrap().iter().any(is_its_event),
            "{events}"
        );

        assert_unanswered(
            &instance.run("login acknowledge"),
            Question::AcknowledgeRollback,
        );
        assert!(gauge(1));
        assert_eq!(&instance.json("login acknowledge --yes")["rollback"], alarm);
        assert!(gauge(0));
        instance.run("status login --root .").ok();
        if let Some(two) = &self.two {
            assert!(!two.run(instance, "status").ok().contains("ALARM"));
        }
    }

    fn take(&mut self, step: Step) {
        let instance = &mut self.instance;
        let backup = format!("backup-{}.db", self.case_number);
        let anchor = instance.path(DATABASE).with_file_name("login.anchor");
        let copy = |from, to| assert!(fs::copy(from, to).unwrap() > 0);

        match step {
            StartOne => instance.start_verifier(),
            StopOne => assert_eq!(instance.verifier.take().unwrap().terminate(), 0),
            KillOne => instance.verifier = None,
            StartTwo => self.two.as_mut().unwrap().start(instance),
            StopTwo => {
                let verifier = self.two.as_mut().unwrap().servers[0].take();
                assert_eq!(verifier.unwrap().terminate(), 0);
            }
            KillTwo => self.two.as_mut().unwrap().servers[0] = None,
            WipeOne => fs::remove_dir_all(instance.path(DATABASE).with_file_name("")).unwrap(),
            WipeTwo => {
                fs::remove_dir_all(instance.path("two").join(DATABASE).with_file_name("")).unwrap();
            }
            Copy if instance.postgres.is_some() => {
                self.base_backup = Some(instance.cluster().create_standby(5432));
            }
            Copy => {
                copy(instance.path(DATABASE), instance.path("copy.db"));
                copy(anchor, instance.path("copy.anchor"));
            }
            BackUp => drop(
                instance
                    .run(&format!("backup login --root . --out {backup}"))
                    .ok(),
            ),
            Change => {
                self.changed_at = login_server::verifier::now();
                instance
                    .run(&format!("user add user{}", self.case_number))
                    .ok();
                // On PostgreSQL the status leaves a mark, as each minute does.
                instance.run("status");
            }
            Restrict => drop(
                instance
                    .run(&format!("user disable user{}", self.case_number))
                    .ok(),
            ),
            Enrol => {
                next_second();
                instance.add_enrolled_user(&format!("user{}", self.case_number));
                next_second();
            }
            AwaitHalt => wait_for("the halt", || {
                (instance.run("status").stderr).contains("start any other verifier")
            }),
            PutBack if instance.postgres.is_some() => {
                let cluster = instance.postgres.as_mut().unwrap();
                let old = self.base_backup.take().unwrap();
                cluster.stop();
                fs::remove_dir_all(cluster.path("data")).unwrap();
                fs::remove_file(old.path("data/standby.signal")).unwrap();
                fs::rename(old.path("data"), cluster.path("data")).unwrap();
                // The copy must listen at this cluster's socket.
                cluster.configure("");
                cluster.start(&[]);
            }
            PutBack => copy(instance.path("copy.db"), instance.path(DATABASE)),
            PutBackWithAnchor => {
                copy(instance.path("copy.db"), instance.path(DATABASE));
                copy(instance.path("copy.anchor"), anchor);
            }
            PutBackBackup => copy(instance.path(&backup), instance.path(DATABASE)),
            LoseFile => fs::remove_file(instance.path(DATABASE)).unwrap(),
            RestoreBackup => {
                instance.empty_postgres();
                instance.run(&format!("restore {backup}")).ok();
            }
            RestoreInPlace => drop(instance.run(&format!("restore {DATABASE}")).ok()),
            ShutDownServer => {
                let cluster = instance.cluster();
                let postmaster = Pid::from_raw(cluster.postmaster().cast_signed()).unwrap();
                kill_process(postmaster, Signal::INT).unwrap();
                wait_for("the shutdown", || {
                    !cluster.path("data/postmaster.pid").exists()
                });
            }
            StartServer => instance.postgres.as_mut().unwrap().start(&[]),
            TimePasses => {
                let sql = "UPDATE verifier SET seen_at = seen_at - 600";
                instance.cluster().sql("login", sql);
            }
        }
    }

    /// The second machine is asked if there is one, because the first may be lost.
    fn serving_port(&self) -> u16 {
        match &self.two {
            Some(two) => two.port,
            None => self.instance.port,
        }
    }

    fn status(&self) -> Value {
        let output = match &self.two {
            Some(two) => two.run(&self.instance, "status --json"),
            None => self.instance.run("status --json"),
        };
        output.stdout.parse().unwrap()
    }
}
