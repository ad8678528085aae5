//! A holder who has not answered the unlock of a restored D-TA.

use super::{ask_to_unlock, asking, assert_unlocks};
use crate::common::page_driver::{NativePageDriver, agree};
use crate::common::shell_commands::assert_contains;
use crate::storage::backup::{backup, lose_the_disk, restore};

#[test]
fn a_holder_who_missed_a_restore_is_told_of_its_new_log_once() {
    const SCRIPT: &str = "dta answer request.txt --purpose unlock --share $SHARE1 $KEY1";
    let (mut dta, mut task) = asking("east");
    let page = &mut NativePageDriver::default();

    // Holder 1 sees a log that is longer than the new one will get.
    for _ in 0..4 {
        dta.unlock(&[2]);
        dta.operator("lock").ok();
    }
    dta.unlock(&[2]);
    dta.wait_for_checkpoint();
    dta.operator("lock").ok();
    dta.unlock(&[1]);
    backup(&dta, "one.backup").ok();
    lose_the_disk(&mut dta);
    restore(&dta, "one.backup", "--log-is-lost").ok();
    dta.start_authority();
    let open =
        "dta session open --take-over-hsm; dta session request --out first.txt; cat first.txt";
    let first = dta.sh(open).ok();
    assert_contains(first, "to unlock it after a restore from a backup.");
    // Holder 2 is a script, which is told to forget the old log.
    let key = dta.holder_key(2);
    let id = dta.authority_id();
    dta.sh(&format!(
        "dta holder forget-log --holder-key {key:?} --authority {id}"
    ))
    .ok();
    dta.sh("dta answer first.txt --purpose unlock --share $SHARE2 $KEY2 --out second.txt")
        .ok();
    assert_unlocks(&dta, &dta.path("second.txt"));

    dta.operator("lock").ok();
    ask_to_unlock(&dta);
    assert_contains(dta.sh(SCRIPT).failed(4), "only a person can accept");

    let seen = task.key.with_added_extension("seen");
    task.checkpoint_file = Some(seen.clone());
    assert_contains(task.read(page).unwrap().text, "A NEW LOG in a restore at 2");
    let answered = agree(page, seen.parent().unwrap()).unwrap();
    assert_eq!(answered.checkpoint_file.as_ref(), Some(&seen));
    assert_unlocks(&dta, &answered.answer);

    dta.operator("lock").ok();
    ask_to_unlock(&dta);
    assert_contains(task.read(page).unwrap().text, "Nothing has changed");
    dta.sh(SCRIPT).ok();

    // Her file is evidence of the new log, and her history of both.
    let verify = "dta audit verify --log state/audit --vkey out/authority.vkey --seen";
    dta.sh(&format!("{verify} {seen:?}")).ok();
    let history = seen.with_added_extension("all");
    assert_contains(
        dta.sh(&format!("{verify} {history:?}")).failed(4),
        "--accept-restore",
    );
}
