//! Reshares with everything that a plan can ask of a holder.

use std::fs;

use super::slips::{PIN, assert_marks, under_a_pin};
use super::{ask_to_unlock, assert_unlocks, check_share, file, request, with_file};
use crate::common::page::{Entry, Errand, Native, Page, picked, save_copies, task_for, typed};
use crate::common::typed::says;
use crate::common::words::entry_for;
use crate::common::{Dta, write_private};
use crate::reshares::reshare_room::Reshare;

const SUBMIT: [&str; 3] = ["ceremony", "reshare", "--submit"];

fn unlocked(name: &str) -> Dta {
    let mut dta = Dta::found(name, 1, 1);
    dta.start();
    dta.unlock(&[1]);
    dta
}

/// Opens the reshare whose plan is written. Returns the errand of the old holder, who stays.
fn open(dta: &Dta) -> Errand {
    let plan = dta.path("reshare.toml");
    with_file(dta, &["ceremony", "reshare", "--open"], &plan);

    let request = request(dta, &["ceremony", "reshare", "--request", "--out"]);
    Errand {
        plan: Some(plan),
        ..Errand::new("reshare", request, dta.holder_key(1), Some(dta.share(1)))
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
    let reshare = Reshare::new(&dta, 1, 2).with_domain(2, &["dora", "dan"]);
    reshare.write();
    let mut old = open(&dta);
    let page = &mut Native::default();

    old.waived = vec![reshare.name(2)];
    let voice = |name: &str| entry_for(&dta.roles_of(name)[0]);
    old.heard.extend(["dora", "dan"].map(voice));
    assert_marks(
        old.read(page),
        "The words of waived-new-2 as a holder",
        "but you gave 0",
    );

    old.heard.extend([voice("waived-new-2")]);
    let shown = old.read(page).unwrap();
    says(
        &shown.text,
        "You present your old share and sign the new manifest.",
    );
    says(&shown.text, "You sign that waived-new-2 need not confirm.");
    let taken = old.answer(page).unwrap();
    says(
        format!("{:?}", page.visit.screen()),
        "Keep your old share until a drill",
    );
    with_file(&dta, &SUBMIT, &taken.answer);

    let domain_shares = ["dora", "dan"].map(|name| {
        let errand = Errand {
            key: reshare.domain_key(name),
            share: None,
            waived: Vec::new(),
            ..old.clone()
        };
        says(errand.read(page).unwrap().text, "You take new domain share");
        let mut answered = errand.answer(page).unwrap();
        with_file(&dta, &SUBMIT, &answered.answer);
        answered.new_shares.remove(0)
    });
    commit(&dta);

    // The domain shares open a backup at a terminal.
    dta.sh("dta backup --out new.backup
        dta ceremony drill --domain --backup new.backup --out report.json \
          --share domain/*-dora-*.share --holder-key domain/dora.holder --passphrase-file passphrase \
          --share domain/*-dan-*.share --holder-key domain/dan.holder --passphrase-file passphrase")
        .ok();

    // Of all these shares, only the new unlock shares unlock.
    dta.operator("lock").ok();
    let request = ask_to_unlock(&dta);
    let mut unlock =
        |key, share| Errand::new("unlock", request.clone(), key, Some(share)).answer(page);
    let [of_dora, _] = domain_shares;
    says(
        unlock(reshare.domain_key("dora"), of_dora)
            .unwrap_err()
            .text,
        "that has \"unlock\" in its name",
    );
    says(
        unlock(old.key.clone(), dta.share(1)).unwrap_err().text,
        "your newest share",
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
    Reshare::new(&dta, 1, 1).write();
    let plan = fs::read_to_string(dta.path("reshare.toml")).unwrap();
    file(
        &dta,
        "reshare.toml",
        plan.replacen("\nn = 1\n", "\nn = 1\ncopies = 2\n", 1),
    );
    let errand = open(&dta);
    let page = &mut Native::default();

    // An earlier visit has made other copies of the very same share.
    let earlier = errand.answer(page).unwrap().new_shares;
    errand.read(page).unwrap();
    page.submit(&[]).unwrap();

    let mut choose = |pin, again| page.submit(&[(SECOND_PIN, typed(pin)), (AGAIN, typed(again))]);
    assert_marks(choose("123", "123"), SECOND_PIN, "Choose 4 to 48 digits");
    assert_marks(choose(PIN, ""), AGAIN, "The two PINs differ.");
    let shown = choose(PIN, PIN).unwrap();
    let [(first, plain), (second, with_pin)] = &save_copies(shown, page, &dta.path(""))[..] else {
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
            "is not the file that this page has just made",
        );
        assert!(
            page.visit
                .screen()
                .downloads
                .iter()
                .all(|download| !download.is_message)
        );
    }

    page.submit(&[(first, picked(plain)), (second, picked(with_pin))])
        .unwrap();
    with_file(&dta, &SUBMIT, &page.save("your answer", &dta.path("")));
    commit(&dta);

    // Only the second copy asks for a PIN, and `dta` opens both.
    assert_eq!(
        check_share(page, &errand.key, plain).title,
        "Your share opens"
    );
    assert_eq!(
        check_share(page, &errand.key, with_pin).title,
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
    Reshare::new(&dta, 1, 2).write();
    let page = &mut Native::default();

    // She takes the new share without consenting.
    let errand = Errand {
        share: None,
        ..open(&dta)
    };
    let newest = errand.answer(page).unwrap().new_shares.remove(0);
    says(
        format!("{:?}", page.visit.screen()),
        "Keep your old share until a drill",
    );
    dta.sh("dta ceremony reshare --abort; dta lock").ok();

    let request = ask_to_unlock(&dta);
    let mut unlock =
        |share| Errand::new("unlock", request.clone(), dta.holder_key(1), Some(share)).answer(page);
    says(
        unlock(newest).unwrap_err().text,
        "only if the reshare that dealt this one was aborted",
    );
    assert_unlocks(&dta, &unlock(dta.share(1)).unwrap().answer);
}

#[test]
fn each_step_of_a_reshare_on_the_page_refuses_what_it_can_already_know() {
    let dta = unlocked("early");
    Reshare::new(&dta, 1, 1).write();
    let errand = open(&dta);
    let page = &mut Native::default();

    let plan = fs::read_to_string(dta.path("reshare.toml")).unwrap();
    let mut other_plan = errand.clone();
    other_plan.plan = Some(file(&dta, "other.toml", format!("# another\n{plan}")));
    assert_marks(
        other_plan.read(page),
        "The plan that you reviewed",
        "has a different plan",
    );

    // The session ends just before each step that looks at the clock.
    let too_late = dta.now() + 2 * 86_400;
    let refuses_late = |page: &mut Native, entries: &[(&str, Entry)]| {
        page.clock = Some(too_late);
        says(
            page.submit(entries).unwrap_err().text,
            "The session ended at",
        );
        page.clock = None;
        page.submit(entries).unwrap()
    };
    let errand = Errand {
        share: Some(under_a_pin(&dta, &errand)),
        ..errand
    };

    page.begin(task_for("reshare"));
    refuses_late(page, &errand.files());
    refuses_late(page, &[("Your passphrase", typed(&errand.passphrase))]);
    page.submit(&[("The share's PIN", typed(PIN))]).unwrap();
    refuses_late(page, &[]);

    let shown = page.submit(&[]).unwrap();
    let (label, saved) = save_copies(shown, page, &dta.path("")).remove(0);
    refuses_late(page, &[(label.as_str(), picked(saved))]);
}
