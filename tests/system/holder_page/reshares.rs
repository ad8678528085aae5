//! Reshares with everything that a plan can ask of a holder.

use std::fs;

use super::mistakes::{PIN, assert_marks, copy_share_with_pin};
use super::{ask_to_unlock, assert_unlocks, check_share, file, make_key, request, with_file};
use crate::common::fingerprints::entry_for;
use crate::common::page_driver::{
    AnswerTask, FieldEntry, NativePageDriver, PageDriver, agree, picked, save_copies, task_for,
    typed,
};
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, PASSPHRASE, write_private};
use crate::reshares::reshare_driver::ReshareDriver;

const SUBMIT: [&str; 3] = ["ceremony", "reshare", "--submit"];

fn unlocked(name: &str) -> Dta {
    let mut dta = Dta::initialise(name, 1, 1);
    dta.start();
    dta.unlock(&[1]);
    dta
}

/// Opens the reshare whose plan is written. Returns the errand of the old holder, who stays.
fn open(dta: &Dta) -> AnswerTask {
    let plan = dta.path("reshare.toml");
    with_file(dta, &["ceremony", "reshare", "--open"], &plan);

    let request = request(dta, &["ceremony", "reshare", "--request", "--out"]);
    AnswerTask {
        plan: Some(plan),
        ..AnswerTask::new("reshare", request, dta.holder_key(1), Some(dta.share(1)))
    }
}

fn commit(dta: &Dta) {
    with_file(
        dta,
        &["ceremony", "reshare", "--commit", "--out"],
        &dta.path("reshare"),
    );
}

#[test]
fn an_old_holder_consents_and_waives_and_domain_holders_take_their_shares() {
    let dta = unlocked("waived");
    let reshare = ReshareDriver::new(&dta, 1, 2).with_domain(2, &["dora", "dan"]);
    reshare.write_plan();
    let mut old = open(&dta);
    let page = &mut NativePageDriver::default();

    old.waived = vec![reshare.name(2)];
    let voice = |name: &str| entry_for(&dta.roles_of(name)[0]);
    old.confirmed_fingerprints
        .extend(["dora", "dan"].map(voice));
    assert_marks(
        old.read(page),
        "The fingerprint of waived-new-2 as a holder",
        "but you gave 0",
    );

    old.confirmed_fingerprints.extend([voice("waived-new-2")]);
    let shown = old.read(page).unwrap();
    assert_contains(
        &shown.text,
        "You present your old share and sign the new manifest.",
    );
    assert_contains(
        &shown.text,
        "You sign a waiver, so that waived-new-2 need not confirm their new share.",
    );
    let taken = old.answer(page).unwrap();
    assert_contains(
        format!("{:?}", page.session.screen()),
        "Keep your old share until a drill",
    );
    with_file(&dta, &SUBMIT, &taken.answer);

    let history = fs::read(taken.key_history.as_ref().unwrap()).unwrap();
    let domain_shares = ["dora", "dan"].map(|name| {
        let task = AnswerTask {
            key: reshare.domain_key(name),
            share: None,
            waived: Vec::new(),
            ..old.clone()
        };
        assert_contains(
            task.read(page).unwrap().text,
            "You receive new recovery share",
        );
        let mut answered = task.answer(page).unwrap();
        with_file(&dta, &SUBMIT, &answered.answer);
        assert_eq!(fs::read(answered.key_history.unwrap()).unwrap(), history);
        answered.new_shares.remove(0)
    });
    commit(&dta);

    // The recovery shares open a backup at a terminal.
    dta.sh("dta backup --out new.backup
        dta ceremony drill --domain --backup new.backup --out report.json \
          --share domain/*-dora-*.share --holder-key domain/dora.holder --passphrase-file passphrase \
          --share domain/*-dan-*.share --holder-key domain/dan.holder --passphrase-file passphrase")
        .ok();

    // Of all these shares, only the new unlock shares unlock.
    dta.operator("lock").ok();
    let request = ask_to_unlock(&dta);
    let mut unlock =
        |key, share| AnswerTask::new("unlock", request.clone(), key, Some(share)).answer(page);
    let [of_dora, _] = domain_shares;
    assert_contains(
        unlock(reshare.domain_key("dora"), of_dora)
            .unwrap_err()
            .text,
        "that has \"unlock\" in its name. If you have none, tell the operator.",
    );
    let refusal = unlock(old.key.clone(), dta.share(1)).unwrap_err().text;
    let in_use = dta.status()["set"]["id"].as_str().unwrap().to_owned();
    assert_contains(&refusal, "This is an old share, which was replaced on 2");
    assert!(
        refusal.ends_with(&format!(
            "has {in_use:.8} in its file name. Go back, and choose your newest share of this D-TA. If you have no other, call the other holders."
        )),
        "{refusal}"
    );
    unlock(old.key, taken.new_shares[0].clone()).unwrap();
    assert_unlocks(
        &dta,
        &unlock(reshare.key(2), reshare.share(2)).unwrap().answer,
    );
}

#[test]
fn nothing_is_signed_until_each_copy_has_opened_from_where_it_was_saved() {
    const SECOND_PIN: &str = "A PIN for copy 2 of your new share";
    const AGAIN: &str = "The PIN for copy 2 of your new share again";
    let dta = unlocked("copies");
    ReshareDriver::new(&dta, 1, 1).write_plan();
    let plan = fs::read_to_string(dta.path("reshare.toml")).unwrap();
    file(
        &dta,
        "reshare.toml",
        plan.replacen("\nn = 1\n", "\nn = 1\ncopies = 2\n", 1),
    );
    let task = open(&dta);
    let page = &mut NativePageDriver::default();

    // An earlier visit has made other copies of the very same share.
    let earlier = task.answer(page).unwrap().new_shares;
    task.read(page).unwrap();
    page.submit(&[]).unwrap();

    let mut choose = |pin, again| page.submit(&[(SECOND_PIN, typed(pin)), (AGAIN, typed(again))]);
    assert_marks(choose("123", "123"), SECOND_PIN, "Choose 4 to 48 digits");
    assert_marks(choose(PIN, ""), AGAIN, "The two PINs differ.");
    let shown = choose(PIN, PIN).unwrap();
    let [(first, plain), (second, with_pin), (third, history)] =
        &save_copies(shown, page, &dta.path(""))[..]
    else {
        panic!("the plan asks for two copies");
    };

    let torn = file(&dta, "torn.share", &fs::read(with_pin).unwrap()[..200]);
    assert_marks(
        page.submit(&[(first, picked(plain))]),
        second,
        "choose it from where you will keep it",
    );
    for wrong in [plain, &torn, &earlier[1], &dta.share(1)] {
        let outcome = page.submit(&[(first, picked(plain)), (second, picked(wrong))]);
        assert_marks(
            outcome,
            second,
            "is not the file that this page has just created",
        );
        assert!(
            page.session
                .screen()
                .downloads
                .iter()
                .all(|download| !download.is_message)
        );
    }

    let mut with_history = |file| {
        page.submit(&[
            (first, picked(plain)),
            (second, picked(with_pin)),
            (third, picked(file)),
        ])
    };
    assert_marks(
        with_history(plain),
        third,
        "is not the file that this page has just created",
    );
    with_history(history).unwrap();
    with_file(&dta, &SUBMIT, &page.save("your answer", &dta.path("")));
    commit(&dta);

    // Only the second copy asks for a PIN, and `dta` opens both.
    assert_eq!(
        check_share(page, &task.key, plain).title,
        "Your share can be decrypted"
    );
    assert_eq!(
        check_share(page, &task.key, with_pin).title,
        "Type the share's PIN"
    );
    write_private(&dta.path("pin"), PIN);
    dta.sh("dta lock; dta unlock --share copies-*-1.share $KEY1
        dta lock; dta unlock --share copies-*-2.share --pin-file pin $KEY1")
        .ok();
}

#[test]
fn after_an_aborted_reshare_the_holder_still_has_the_old_share_and_is_sent_back_to_it() {
    let dta = unlocked("aborted");
    ReshareDriver::new(&dta, 1, 2).write_plan();
    let page = &mut NativePageDriver::default();

    // She takes the new share without consenting.
    let task = AnswerTask {
        share: None,
        ..open(&dta)
    };
    let newest = task.answer(page).unwrap().new_shares.remove(0);
    assert_contains(
        format!("{:?}", page.session.screen()),
        "Keep your old share until a drill",
    );
    dta.sh("dta ceremony reshare --abort; dta lock").ok();

    let request = ask_to_unlock(&dta);
    let mut unlock = |share| {
        AnswerTask::new("unlock", request.clone(), dta.holder_key(1), Some(share)).answer(page)
    };
    assert_contains(
        unlock(newest).unwrap_err().text,
        "If this share comes from an aborted or unfinished reshare",
    );
    assert_unlocks(&dta, &unlock(dta.share(1)).unwrap().answer);
}

#[test]
fn a_newcomer_who_starts_again_learns_which_file_to_choose() {
    let dta = unlocked("again");
    let reshare = ReshareDriver::new(&dta, 1, 2);
    reshare.write_plan();
    let page = &mut NativePageDriver::default();
    let mut task = AnswerTask {
        key: reshare.key(2),
        share: None,
        ..open(&dta)
    };
    let shown = task.read(page).unwrap().text;
    assert_contains(&shown, "Now it needs 1 of 1 holders:");
    assert_contains(&shown, "Afterwards the unlock set has these holders:");
    let with_dta = |flags: &str| {
        let answer = "dta answer request.txt --purpose reshare --plan reshare.toml --passphrase-file passphrase";
        dta.sh(&format!("{answer} {flags}")).failed(4)
    };

    // She has generated a second key under her name.
    let (second, _) = make_key(page, &reshare.name(2), PASSPHRASE, &dta.path("twice"));
    let with_second = AnswerTask {
        key: second.clone(),
        ..task.clone()
    };
    let refusal = with_second.read(page).unwrap_err().text;
    assert_contains(
        &refusal,
        "If you generated a key twice, choose the other key file, and keep that one.",
    );
    assert!(!refusal.contains("not answer"), "{refusal}");
    assert_contains(
        with_dta(&format!("--holder-key {second:?}")),
        "if you generated a key twice",
    );

    // She brings her share of another D-TA.
    let west = Dta::initialise("west", 1, 1);
    let of_west = AnswerTask {
        key: west.holder_key(1),
        share: Some(west.share(1)),
        ..task.clone()
    };
    assert_contains(of_west.read(page).unwrap_err().text, "leave the share out.");
    assert_contains(
        with_dta(&format!(
            "--holder-key {:?} --share {:?}",
            of_west.key,
            west.share(1)
        )),
        "leave this share out",
    );

    // She has saved her new share, closes the tab, and brings that share.
    let saved = task.answer(page).unwrap().new_shares.remove(0);
    assert_contains(
        with_dta(&format!("--holder-key {:?} --share {saved:?}", task.key)),
        "not in use yet\ntry: keep it, and leave it out",
    );
    task.share = Some(saved);
    page.begin(task_for("reshare"));
    page.submit(&task.files()).unwrap();
    let shown = page
        .submit(&[("Your passphrase", typed(PASSPHRASE))])
        .unwrap();
    assert_eq!(shown.title, "Step 3 of 5: This share is not in use yet");
    assert_contains(page.submit(&[]).unwrap().text, "You receive new share 2");
    let answered = agree(page, &dta.path("twice")).unwrap();
    with_file(&dta, &SUBMIT, &answered.answer);

    // After a restart, that share is void. Its check shows the mark that the operator's tool names.
    dta.sh("dta ceremony reshare --abort").ok();
    open(&dta);
    assert_contains(
        task.read(page).unwrap_err().text,
        "remove this one if you are new",
    );
    let void = task.share.unwrap();
    let shown = check_share(page, &task.key, &void).text;
    let (_, mark) = shown.split_once("Its mark is ").unwrap();
    assert_contains(void.to_string_lossy(), &mark[..8]);
}

#[test]
fn each_step_of_a_reshare_on_the_page_refuses_what_it_can_already_know() {
    let dta = unlocked("early");
    ReshareDriver::new(&dta, 1, 1).write_plan();
    let task = open(&dta);
    let page = &mut NativePageDriver::default();

    let plan = fs::read_to_string(dta.path("reshare.toml")).unwrap();
    let mut other_plan = task.clone();
    other_plan.plan = Some(file(&dta, "other.toml", format!("# another\n{plan}")));
    assert_marks(
        other_plan.read(page),
        "The plan that you reviewed",
        "has a different plan",
    );
    other_plan.plan = Some(dta.path("plan.toml"));
    assert_marks(
        other_plan.read(page),
        "The plan that you reviewed",
        "is for the initial key ceremony of early. Choose the plan that you reviewed for a reshare of early.",
    );

    // The session ends just before each step that looks at the clock.
    let too_late = dta.now() + 2 * 86_400;
    let refuses_late = |page: &mut NativePageDriver, entries: &[(&str, FieldEntry)]| {
        page.clock = Some(too_late);
        assert_contains(
            page.submit(entries).unwrap_err().text,
            "The session ended at",
        );
        page.clock = None;
        page.submit(entries).unwrap()
    };
    let task = AnswerTask {
        share: Some(copy_share_with_pin(&dta, &task)),
        ..task
    };

    page.begin(task_for("reshare"));
    refuses_late(page, &task.files());
    refuses_late(page, &[("Your passphrase", typed(&task.passphrase))]);
    page.submit(&[("The share's PIN", typed(PIN))]).unwrap();
    refuses_late(page, &[]);

    let shown = page.submit(&[]).unwrap();
    let saved = save_copies(shown, page, &dta.path(""));
    refuses_late(
        page,
        &Vec::from_iter(
            saved
                .iter()
                .map(|(label, file)| (label.as_str(), picked(file))),
        ),
    );
}
