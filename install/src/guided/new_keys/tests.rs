use super::testing::{alarm, request_keys};
use super::*;
use crate::testing::{NoSplit, TestMachine, assert_refused, run_at_most};

fn agreement(to_suspend: Vec<UnsuspendedCustomer>) -> ConfirmedKeyChange {
    ConfirmedKeyChange {
        command: base::sha256(b""),
        threshold: None,
        to_suspend,
        stolen_since: None,
        agreed_at: None,
        is_finished: false,
    }
}

#[test]
fn only_an_alarm_about_old_keys_that_no_d_ta_serves_is_acknowledged() {
    let mut findings: DtaLogFindings = serde_json::from_value(alarm("old", 0)).unwrap();
    let agreed = agreement(vec![UnsuspendedCustomer {
        dta: "east".to_owned(),
        customer: "shop".to_owned(),
        was_served: true,
    }]);

    assert!(may_acknowledge(&findings, "new", true, &agreed).unwrap());
    assert_refused(
        may_acknowledge(&findings, "old", true, &agreed),
        "does not resolve",
    );
    assert_refused(
        may_acknowledge(&findings, "new", false, &agreed),
        "does not resolve",
    );

    findings.unsuspended.insert("shop at east".to_owned());
    assert!(!may_acknowledge(&findings, "new", true, &agreed).unwrap());
}

#[test]
fn an_unfinished_rotation_takes_neither_another_change_nor_the_flag_for_a_theft() {
    let machine = TestMachine::with_login_files();
    let login = machine.instance("login");
    let mut record = request_keys(&machine);
    record.agreed = Some(agreement(Vec::new()));
    record.save(&login).unwrap();
    machine.write(
        login.etc("customer.key"),
        machine.read(login.etc(PENDING_KEY_FILE)),
    );

    machine.assert_refuses("the last key rotation is not finished", || {
        is_meant(&login, &machine.args("--threshold 2"))
    });
    machine.assert_refuses("--stolen can no longer be applied", || {
        change(&login, &machine.args("--stolen"), &NoSplit)
    });
}

/// What needs a verifier or a D-TA is replaced by what it leaves on disk. The split stays waiting for its members.
#[test]
fn a_rotation_resumes_after_any_step_and_never_guesses_a_fact() {
    use KeyChangeStep::*;
    let all = [
        SwitchKeys,
        TidyFiles,
        RekeyDatabase,
        DeleteOldKeys,
        AcknowledgeAlarm,
        SplitKey,
        FinishSplit,
        Finish,
    ];

    for stop in 0..all.len() {
        let machine = TestMachine::with_login_files();
        let login = machine.instance("login");
        let args = machine.args("");
        let mut record = request_keys(&machine);
        let mut take = |step| match step {
            SwitchKeys => {
                machine.write(login.etc(OLD_KEYS_FILE), "");
                machine.write(
                    login.etc("customer.key"),
                    machine.read(login.etc(PENDING_KEY_FILE)),
                );
                let mut agreed = agreement(Vec::new());
                agreed.threshold = Some(2);
                record.agree(&login, &agreed)
            }
            TidyFiles => act(&login, &args, &NoSplit, step),
            DeleteOldKeys => key_set::delete_old(&login),
            _ => Ok(()),
        };
        let next = |done: &[_]| next_step(&login, &args, done);
        assert_eq!(run_at_most(stop, Finish, next, &mut take), all[..stop]);

        let facts = [
            "new-keys.json",
            "verifier.toml",
            "customer.toml",
            "customer.key",
            OLD_KEYS_FILE,
        ];
        machine.assert_never_guesses(&facts.map(|it| login.etc(it)), || {
            next(&[TidyFiles, RekeyDatabase])
        });

        let mut rest = all.to_vec();
        rest.retain(|step| {
            ![SwitchKeys, DeleteOldKeys].contains(step) || !all[..stop].contains(step)
        });
        assert_eq!(run_at_most(all.len(), Finish, next, &mut take), rest);
    }
}
