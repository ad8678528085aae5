//! Stops a restore after each of its steps. What needs an HSM, a holder or a service is replaced by what it leaves on disk.

use ceremony::cli::backup::read_backup;
use serde_json::json;

use super::dta::DtaRestore;
use super::progress::{DtaStep, LoginStep};
use super::tests::{backed_up_login, copy_tree, with_restore_flags};
use super::*;
use crate::intent::INTENT_FILE;
use crate::testing::{TestDta, TestMachine, assert_refused, run_at_most};

fn take(dta: &TestDta, restore: &DtaRestore<'_>, step: DtaStep) -> Result {
    let log = |directory: &Path, name: &str| {
        let hash = "00".repeat(32);
        let mut event = json!({ "event": name, "set": hash[..32], "epoch": 1, "m": 2, "n": 3, "generation": 0 });
        let members = match name {
            "restored" => {
                json!({ "backup": hash, "made": 0, "manifest": restore.manifest().hash() })
            }
            _ => json!({ "session": "", "holders": [] }),
        };
        (event.as_object_mut().unwrap()).extend(members.as_object().unwrap().clone());
        dta.log_in(directory, serde_json::from_value(event).unwrap());
    };

    match step {
        DtaStep::Confirm | DtaStep::PrepareMachine | DtaStep::StartServices => {}
        DtaStep::WriteState => {
            let incoming = &restore.staging.incoming;
            let backup = read_backup(&restore.restore.source.state).unwrap();
            state::StateDir::restore(incoming, &backup, &backup.manifest_keys()).unwrap();
            copy_tree(&dta.log_dir(), &incoming.join("audit"));
            log(&incoming.join("audit"), "restored");
        }
        DtaStep::Unlock => {
            log(&dta.log_dir(), "unlocked");
            dta.start_authority(false);
        }
        DtaStep::Finish => restore.restore.record.end()?,
        _ => restore.act(step, &mut None)?,
    }
    Ok(())
}

#[test]
fn a_d_tas_restore_resumes_after_any_step_and_never_guesses_a_fact() {
    use DtaStep::*;
    let all = [
        CheckMachine,
        Confirm,
        Begin,
        PrepareMachine,
        WriteState,
        RetireOldState,
        ActivateState,
        StartServices,
        Unlock,
        Finish,
    ];

    for stop in 1..all.len() {
        let dta = TestDta::new();
        dta.back_up();
        let run = |limit| {
            with_restore_flags(&dta, &dta.machine, "--replace", |restore| {
                let next = |done: &[_]| restore.next_step(done);
                run_at_most(limit, Finish, next, |step| take(&dta, restore, step))
            })
        };
        assert_eq!(run(stop), all[..stop]);

        let rest = match stop {
            ..5 => all.to_vec(),
            _ => [&[ApplyFlags], &all[stop.min(7)..]].concat(),
        };
        let in_state = [
            "",
            "state.db",
            "audit",
            "incoming",
            "incoming/state.db",
            "arrived",
        ];
        let mut facts = Vec::from(in_state.map(|name| dta.state_dir().join(name)));
        facts.extend([
            dta.instance.etc(INTENT_FILE),
            dta.instance.operator_socket(),
        ]);
        dta.machine.assert_never_guesses(&facts, || {
            with_restore_flags(&dta, &dta.machine, "--replace", |it| it.next_step(&[]))
        });

        // The last step of the first run has started the authority already.
        let run_rest = |restore: &DtaRestore<'_>| {
            run_at_most(
                all.len(),
                Finish,
                |done| restore.next_step(done),
                |step| match step {
                    Unlock if stop == 9 => Ok(()),
                    _ => take(&dta, restore, step),
                },
            )
        };
        assert_eq!(
            with_restore_flags(&dta, &dta.machine, "--replace", run_rest),
            rest
        );

        let left = cli_support::instance_files::entries(&dta.state_dir()).unwrap();
        let replaced = left.iter().filter(|it| it.join("state.db").exists());
        assert_eq!(replaced.count(), 1, "{left:?}");
        assert!(!dta.instance.etc(INTENT_FILE).exists());
    }
}

#[test]
fn a_login_services_restore_resumes_after_any_step_and_never_guesses_a_fact() {
    use LoginStep::*;
    let all = [
        Confirm,
        Begin,
        WriteFiles,
        RestoreDatabase,
        StartServices,
        Finish,
    ];
    let (_old, folder, key) = backed_up_login();

    for stop in 1..all.len() {
        let new = TestMachine::new();
        let args: RestoreArgs = new.args(&format!("{} {key}", folder.display()));
        let state_dir = new.instance("login").default_state_dir(InstanceKind::Login);
        let open = || {
            let source = BackupSource::locate(&folder, None).unwrap();
            let configuration = source.read_configuration(args.login.recovery_key.as_deref());
            InstanceRestore::new(&args, source, configuration.unwrap().unwrap()).unwrap()
        };
        let run = |limit| {
            let restore = open();
            let next = |done: &[_]| restore.next_login_step(&state_dir, done);
            run_at_most(limit, Finish, next, |step| match step {
                Begin => restore.begin(),
                RestoreDatabase => {
                    new.write(state_dir.join("login.db"), "");
                    Ok(())
                }
                Finish => restore.record.end(),
                _ => Ok(()),
            })
        };
        assert_eq!(run(stop), all[..stop]);

        let facts = [
            state_dir.join("login.db"),
            new.instance("login").etc(INTENT_FILE),
        ];
        new.assert_never_guesses(&facts, || open().next_login_step(&state_dir, &[]));

        let rest = match stop {
            1 => all.to_vec(),
            2 | 3 => all[2..].to_vec(),
            _ => [&[ApplyFlags], &all[3..]].concat(),
        };
        assert_eq!(run(all.len()), rest);
        assert_refused(
            open().next_login_step(&state_dir, &[]),
            "is on this machine already",
        );
    }
}
