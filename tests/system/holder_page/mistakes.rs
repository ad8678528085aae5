//! Wrong files, wrong secrets and wrong times. `NativePageDriver` itself checks that each refusal says what to do and names no flag.

use std::fs;
use std::path::PathBuf;

use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::share_pin::SharePin;
use ceremony::keys::sharefile::{self, ShareCopyOptions};
use ceremony::keys::{AgePluginIdentity, HolderSecrets};
use operator_protocol::armour::ArmourKind;
use serde_json::{Value, json};

use super::forged_requests::{request_of, with_an_unmarked_set};
use super::{
    KEY_FILE, YOUR_PASSPHRASE, ask_to_unlock, asking, assert_unlocks, change_passphrase,
    check_share, file, make_key, read_plan, request, with_approvers, with_file,
};
use crate::common::page_driver::{
    AnswerTask, FieldEntry, NativePageDriver, PageDriver, ScreenContent, ScreenRefusal, picked,
    task_for, typed,
};
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, PASSPHRASE};
use crate::reshares::reshare_driver::ReshareDriver;

pub const PIN: &str = "481516";

/// Writes a second copy of the task's share, under [`PIN`].
pub fn copy_share_with_pin(dta: &Dta, task: &AnswerTask) -> PathBuf {
    let key = HolderSecrets::open(
        &task.key,
        &Passphrase::from_file(&dta.path("passphrase")).unwrap(),
    )
    .unwrap();
    let opened = sharefile::open(task.share.as_ref().unwrap(), &key).unwrap();

    let pin = SharePin::existing(PIN.to_owned()).unwrap();
    let copy = ShareCopyOptions::with_cheap_kdf(2, &pin);
    sharefile::write(&dta.path(""), copy, opened.share(), &key.public().recipient).unwrap()
}

/// Asserts that the page marks the field with this label, and says `part`.
#[track_caller]
pub fn assert_marks(outcome: Result<ScreenContent, ScreenRefusal>, label: &str, part: &str) {
    let refusal = outcome.unwrap_err();
    assert_eq!(refusal.label.as_deref(), Some(label), "{}", refusal.text);
    assert_contains(refusal.text, part);
}

#[test]
fn each_wrong_file_in_each_field_is_marked_and_the_right_one_named() {
    let (dta, unlock) = asking("mixed");
    let page = &mut NativePageDriver::default();
    let earlier = unlock.answer(page).unwrap();
    assert_unlocks(&dta, &earlier.answer);

    // A reshare has every field.
    ReshareDriver::new(&dta, 1, 2).write_plan();
    with_file(
        &dta,
        &["ceremony", "reshare", "--open"],
        &dta.path("reshare.toml"),
    );
    let task = AnswerTask {
        purpose: "reshare".to_owned(),
        request: request(&dta, &["ceremony", "reshare", "--request", "--out"]),
        plan: Some(dta.path("reshare.toml")),
        checkpoint_file: earlier.checkpoint_file,
        ..unlock
    };
    let right = task.files();

    let strangers = [
        earlier.answer,
        dta.holder_key(1).with_added_extension("pub"),
        dta.path("out/manifest.json"),
        dta.path("passphrase"),
        file(&dta, "empty.txt", ""),
        file(
            &dta,
            "photo.png",
            include_bytes!("../../../docs/images/pin-page.png"),
        ),
        file(
            &dta,
            "film.mp4",
            vec![b'x'; operator_protocol::armour::MAX_ARMOUR_LEN + 1],
        ),
    ];
    let advice = [
        "request that the operator",
        "ends in .toml",
        "ends in .holder",
        "ends in .share",
        "ends in .seen",
    ];

    page.begin(task_for("reshare"));
    for (at, (label, own)) in right.iter().enumerate() {
        let mut instead = |entry| {
            let mut entries = right.clone();
            entries[at].1 = entry;
            page.submit(&entries)
        };

        let others = right
            .iter()
            .filter(|(other, _)| other != label)
            .map(|(_, entry)| entry.clone());
        for wrong in others.chain(strangers.iter().map(picked)) {
            let outcome = instead(wrong);
            assert!(!format!("{outcome:?}").contains(PASSPHRASE), "{outcome:?}");
            assert_marks(outcome, label, advice[at]);
        }

        let FieldEntry::File(own) = own else {
            unreachable!()
        };
        let whole = fs::read(own).unwrap();
        let outcome = instead(picked(file(&dta, "torn", &whole[..whole.len() / 3])));
        assert_marks(outcome, label, "Choose ");
    }

    // A pasted text must not take the place of a chosen file unnoticed.
    let both = [
        right.clone(),
        vec![("The request's text", typed("cut off"))],
    ]
    .concat();
    assert_marks(page.submit(&both), "The request's text", "Use only one");

    // Only a reshare's share and the history may be left out.
    for (at, advice) in advice[..3].iter().enumerate() {
        let mut entries = right.clone();
        let (label, _) = entries.remove(at);
        assert_marks(page.submit(&entries), label, advice);
    }
    assert_eq!(
        page.submit(&right).unwrap().title,
        "Step 3 of 5: Type your passphrase"
    );
}

#[test]
fn an_email_in_the_wrong_form_is_no_reason_not_to_answer() {
    let (dta, task) = asking("forms");
    let earlier = fs::read_to_string(&task.request).unwrap();
    dta.operator("session close").ok();
    let newest = fs::read_to_string(ask_to_unlock(&dta)).unwrap();
    let page = &mut NativePageDriver::default();

    let thread = format!("{newest}\nFrom: the operator\n\n{earlier}");
    let html = format!("<html><p>{}</p>", newest.replace('\n', "<br>\n"));
    let cases: [(&[u8], _, _); 6] = [
        (
            thread.as_bytes(),
            "This email has two requests",
            "try: save only the newest",
        ),
        (
            html.as_bytes(),
            "This is a web page",
            "try: paste the block",
        ),
        (
            b"\xd0\xcf\x11\xe0",
            "This is an office document",
            "try: paste the block",
        ),
        (br"{\rtf1", "This is rich text", "try: paste the block"),
        (
            b"%PDF-1.7",
            "This is a PDF document",
            "try: paste the block",
        ),
        (
            &newest.as_bytes()[..600],
            "it was cut off",
            "try: ask for the whole block",
        ),
    ];
    for (contents, on_the_page, at_the_terminal) in cases {
        let mut entries = task.files();
        entries[0].1 = picked(file(&dta, "saved", contents));
        page.begin(task_for("unlock"));
        let refusal = page.submit(&entries).unwrap_err().text;
        assert_contains(&refusal, on_the_page);
        assert!(
            !refusal.to_lowercase().contains("do not answer"),
            "{refusal}"
        );

        // The file that cannot be read may stay chosen.
        entries.push(("The request's text", typed(&newest)));
        page.submit(&entries).unwrap();

        let output = dta.sh("dta answer saved --purpose unlock --share $SHARE1 $KEY1");
        assert_contains(output.failed(4), at_the_terminal);
    }

    let plan = fs::read_to_string(dta.path("plan.toml")).unwrap();
    let email = file(
        &dta,
        "plan.eml",
        format!("From: kim@example.com\nSubject: the plan\n\n{plan}"),
    );
    assert_marks(
        read_plan(page, &email, &task.key, PASSPHRASE),
        "The plan that you reviewed",
        "This is a saved email, and not a plan. Save the plan that is attached",
    );
    assert_contains(
        dta.sh("dta ceremony approve plan.eml $KEY1").failed(4),
        "plan.eml is a saved email",
    );
}

#[test]
fn a_holder_without_a_share_gets_her_public_file_and_signing_key_again() {
    let page = &mut NativePageDriver::default();
    let folder = tempfile::tempdir().unwrap();
    let (key, public) = make_key(page, "Ann", PASSPHRASE, folder.path());
    let first = fs::read_to_string(&public).unwrap();
    fs::remove_file(&public).unwrap();

    page.begin("Check my share");
    let shown = page.submit(&[
        (KEY_FILE, picked(key)),
        (YOUR_PASSPHRASE, typed(PASSPHRASE)),
    ]);
    let shown = shown.unwrap();
    assert_eq!(shown.title, "No share was checked");
    assert_contains(shown.text, "Copy one fingerprint onto your card");
    let again = page.save("your public file", folder.path());
    assert_eq!(fs::read_to_string(again).unwrap(), first);
}

#[test]
fn a_key_or_share_of_somebody_else_and_a_request_for_something_else_are_told_apart() {
    let (dta, task) = asking("east");
    let other = Dta::initialise("west", 1, 1);
    let page = &mut NativePageDriver::default();
    let mut refusal = |change: &dyn Fn(&mut AnswerTask)| {
        let mut task = task.clone();
        change(&mut task);
        task.read(page).unwrap_err().text
    };

    assert_contains(refusal(&|task| task.share = None), "Choose your share");
    assert_contains(
        refusal(&|task| task.share = Some(dta.share(2))),
        "another holder's share. Choose your own share",
    );
    assert_contains(
        refusal(&|task| task.key = dta.holder_key(2)),
        "another holder's share. Choose your own share",
    );
    assert_contains(
        refusal(&|task| task.purpose = "drill".into()),
        "asks you to unlock it, but you chose to take part in a drill",
    );
    let of_another_d_ta = |task: &mut AnswerTask| {
        task.key = other.holder_key(1);
        task.share = Some(other.share(1));
    };
    assert_contains(refusal(&of_another_d_ta), "for the D-TA west (authority ");
    let both_names = refusal(&of_another_d_ta);
    assert_contains(&both_names, "comes from the D-TA east (authority ");
    assert!(both_names.ends_with("If you have none, tell the operator."));
    let with_dta = dta.sh(&format!(
        "dta answer request.txt --purpose unlock --share {:?} --holder-key {:?} --passphrase-file passphrase",
        other.share(1),
        other.holder_key(1)
    ));
    assert_contains(with_dta.failed(4), "for the D-TA west");

    // Under the name of the D-TA that asks, the request may be a fake.
    let name = other
        .share(1)
        .file_name()
        .unwrap()
        .to_string_lossy()
        .replacen("west", "east", 1);
    let renamed = file(&dta, &name, fs::read(other.share(1)).unwrap());
    let of_a_namesake = |task: &mut AnswerTask| {
        task.key = other.holder_key(1);
        task.share = Some(renamed.clone());
    };
    assert_contains(refusal(&of_a_namesake), "do not answer");

    page.open();
    assert_marks(
        page.submit(&[]),
        "Choose one",
        "Choose what you want to do.",
    );
}

#[test]
fn a_wrong_passphrase_or_pin_can_be_typed_again() {
    let (dta, mut task) = asking("typo");
    task.share = Some(copy_share_with_pin(&dta, &task));
    let page = &mut NativePageDriver::default();
    page.begin(task_for("unlock"));
    page.submit(&task.files()).unwrap();

    for (label, right, wrong) in [
        (
            YOUR_PASSPHRASE,
            PASSPHRASE,
            "Wrong passphrase for typo-holder-1.holder. Type it again",
        ),
        (
            "The share's PIN",
            PIN,
            "the share is unharmed. Type the PIN of this copy.",
        ),
    ] {
        assert_marks(page.submit(&[]), label, "Type ");
        assert_marks(
            page.submit(&[(label, typed(&format!("{right}7")))]),
            label,
            wrong,
        );
        page.submit(&[(label, typed(right))]).unwrap();
    }

    page.submit(&[]).unwrap();
    assert_unlocks(&dta, &page.save("your answer", &dta.path("")));
}

#[test]
fn the_public_file_appears_only_after_the_saved_key_has_opened() {
    const SAVED: &str = "The key file that you have saved";
    const ONCE_MORE: &str = "Your new passphrase, once more";
    let folder = tempfile::tempdir().unwrap();
    let page = &mut NativePageDriver::default();
    let (earlier, _) = make_key(page, "Anna", PASSPHRASE, &folder.path().join("earlier"));

    page.begin("Generate my key");
    let mut make = |name, new, again| {
        let labels = [
            "Your name",
            "Your new passphrase",
            "The new passphrase again",
        ];
        page.submit(&Vec::from_iter(
            labels.into_iter().zip([name, new, again].map(typed)),
        ))
    };
    assert_marks(
        make("", PASSPHRASE, PASSPHRASE),
        "Your name",
        "Type your name",
    );
    assert_marks(
        make("../Anna", PASSPHRASE, PASSPHRASE),
        "Your name",
        "the character \"/\"",
    );
    assert_marks(
        make("Anna", "short", "short"),
        "Your new passphrase",
        "at least 12",
    );
    assert_marks(
        make("Anna", PASSPHRASE, "other"),
        "The new passphrase again",
        "differ",
    );
    make(" Anna ", PASSPHRASE, PASSPHRASE).unwrap();

    let key = page.save("your key file", folder.path());
    assert_eq!(page.session.screen().downloads.len(), 1);
    let mut check =
        |key, passphrase| page.submit(&[(SAVED, picked(key)), (ONCE_MORE, typed(passphrase))]);
    assert_marks(
        check(&earlier, PASSPHRASE),
        SAVED,
        "another with the same name. Choose the file that you saved last, and keep that one. Your browser may have named it \"Anna (1).holder\".",
    );
    assert_marks(
        check(&key, "what was it again"),
        ONCE_MORE,
        "Wrong passphrase",
    );
    let shown = check(&key, PASSPHRASE).unwrap();

    let opened =
        HolderSecrets::open(&key, &Passphrase::existing(PASSPHRASE.to_owned()).unwrap()).unwrap();
    assert_contains(shown.text, &opened.public().sign_key.to_string());
    assert_eq!(
        fs::read(page.save("your public file", folder.path())).unwrap(),
        opened.public().to_bytes()
    );
}

#[test]
fn after_a_change_of_passphrase_only_the_new_one_opens_the_key_and_the_share_stays_valid() {
    let (dta, mut task) = asking("anew");
    let page = &mut NativePageDriver::default();
    let new = "nine otters read the paper";
    task.key = change_passphrase(page, &task.key, PASSPHRASE, new, &dta.path("stick"));

    assert_marks(task.read(page), YOUR_PASSPHRASE, "Wrong passphrase");
    task.passphrase = new.to_owned();
    assert_unlocks(&dta, &task.answer(page).unwrap().answer);
}

#[test]
fn only_an_approver_approves_a_plan_and_a_plan_saved_on_windows_gets_the_same_approval() {
    let dta = Dta::before_the_ceremony("plans", 2, 3);
    let plan = with_approvers(&fs::read_to_string(dta.path("plan.toml")).unwrap());
    let page = &mut NativePageDriver {
        clock: Some(dta.now()),
        ..NativePageDriver::default()
    };
    let read = |page: &mut NativePageDriver, plan: &str, number| {
        read_plan(
            page,
            &file(&dta, "chosen.toml", plan),
            &dta.holder_key(number),
            PASSPHRASE,
        )
    };

    let unapproved = plan.split("\n[approval]").next().unwrap();
    assert_marks(
        read(page, unapproved, 1),
        "The plan that you reviewed",
        "names no approvers",
    );
    assert_marks(
        read(page, &plan, 3),
        KEY_FILE,
        "does not list this key of plans-holder-3",
    );

    let approvals = [
        plan.clone(),
        format!("\u{feff}{}", plan.replace('\n', "\r\n")),
    ]
    .map(|saved| {
        let shown = read(page, &saved, 1).unwrap();
        assert_eq!(
            shown.text.contains("has changed this file's line endings"),
            saved != plan
        );
        assert_contains(
            shown.text,
            &operator_protocol::fingerprint::from_hash(&base::sha256(plan.as_bytes()).0),
        );

        page.submit(&[]).unwrap();
        fs::read(page.save("your approval", &dta.path(""))).unwrap()
    });
    assert_eq!(approvals[0], approvals[1]);

    // A holder needs no key, is asked nothing, and sees no fingerprint that she could copy.
    page.begin("Read a plan");
    let shown = page.submit(&[("The plan", picked(dta.path("chosen.toml")))]);
    let shown = shown.unwrap().text;
    assert_contains(&shown, "1 plans-holder-1 2 plans-holder-2 3 plans-holder-3");
    assert!(!shown.contains("Approve this plan?"), "{shown}");
}

#[test]
fn the_page_and_dta_keep_one_checkpoint_file() {
    let (dta, mut task) = asking("history");
    let page = &mut NativePageDriver::default();
    let history = task.key.with_added_extension("seen");
    let with_dta = "dta answer request.txt --purpose unlock --share $SHARE1 $KEY1 2>&1";

    assert_contains(
        task.read(page).unwrap().text,
        "this tool cannot tell whether",
    );
    let first = task.answer(page).unwrap();
    assert_eq!(first.checkpoint_file.as_ref(), Some(&history));
    assert_contains(
        format!("{:?}", page.session.screen()),
        "keep the existing file instead",
    );
    assert_contains(
        dta.sh(with_dta).ok(),
        "Nothing has changed since your last answer.",
    );

    // The page reads what `dta` has written, and gives it back without the signed note.
    let read = || serde_json::from_slice::<Value>(&fs::read(&history).unwrap()).unwrap();
    let mut wanted = read();
    assert!(
        wanted["authorities"][dta.authority_id()]
            .as_object_mut()
            .unwrap()
            .remove("note")
            .is_some()
    );
    task.checkpoint_file = Some(history.clone());
    assert_contains(
        task.read(page).unwrap().text,
        "Nothing has changed since your last answer.",
    );
    task.answer(page).unwrap();
    assert_contains(
        format!("{:?}", page.session.screen()),
        "replacing the previous checkpoint file",
    );
    assert_eq!(read(), wanted);

    // Once the page has seen a longer log, both tools refuse the earlier request.
    let earlier = fs::read(&task.request).unwrap();
    assert_unlocks(&dta, &first.answer);
    dta.operator("lock").ok();
    ask_to_unlock(&dta);
    task.answer(page).unwrap();

    fs::write(&task.request, earlier).unwrap();
    assert_contains(
        task.read(page).unwrap_err().text,
        "the log was truncated or rolled back. Choose the newest request",
    );
    assert_contains(
        dta.sh(with_dta).stdout,
        "rolled back\ntry: use the newest request",
    );
}

#[test]
fn a_set_of_an_earlier_release_needs_the_manifests_fingerprint_until_the_checkpoint_file_names_its_epoch()
 {
    const WORDS: &str = "The fingerprint (24 words)";
    let (dta, genesis) = asking("older");
    let mut task = with_an_unmarked_set(&dta, &genesis);
    let words = task.fingerprint.clone();
    let page = &mut NativePageDriver::default();

    // A history of the epoch before does not help, and the page does not give the words away.
    task.checkpoint_file = genesis.answer(page).unwrap().checkpoint_file;
    task.fingerprint = String::new();
    assert_marks(task.read(page), WORDS, "Found 0 words");
    let screen = serde_json::to_string(page.session.screen()).unwrap();
    let hash = request_of(&task).chain.current().hash().to_string();
    assert!(
        !screen.contains(&words[..20]) && !screen.contains(&hash),
        "{screen}"
    );

    // The dismissed holders know the words of their own manifest, which is in every chain.
    let dismissed = operator_protocol::fingerprint::from_hash(
        request_of(&genesis).chain.current().hash().as_bytes(),
    );
    let another = with_an_unmarked_set(&dta, &genesis).fingerprint;
    for wrong in [dismissed, another] {
        assert_marks(
            page.submit(&[(WORDS, typed(&wrong))]),
            WORDS,
            "does not match the request's manifest",
        );
    }
    assert_marks(
        page.submit(&[(WORDS, typed(&format!("zzzz{words}")))]),
        WORDS,
        "Word 1",
    );

    // A colleague at a terminal reads out hex digits.
    task.fingerprint = format!("{} {}\n", &hash[..32], hash[32..].to_uppercase());
    task.read(page).unwrap();
    task.fingerprint = request_of(&genesis).chain.current().hash().to_string();
    assert_marks(
        task.read(page),
        WORDS,
        "does not match the request's manifest",
    );

    task.fingerprint = String::from_iter(
        words
            .split(' ')
            .map(|word| format!("{:.4}\n", word.to_uppercase())),
    );
    task.checkpoint_file = task.answer(page).unwrap().checkpoint_file;
    task.fingerprint = String::new();
    assert_contains(task.read(page).unwrap().text, "Nothing has changed");
}

#[test]
fn a_hardware_key_of_either_version_is_sent_to_the_terminal() {
    let (dta, mut task) = asking("fob");
    let plugin = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/system/hardware_keys");
    let script = format!(
        "export PATH='{plugin}':$PATH STICKS=$PWD
        age-plugin-stick --generate dora stick | tee dora.id
        dta holder new new --recipient $(sed -n 's/^# recipient: //p' dora.id) --identity-file dora.id \
          --passphrase-file passphrase >&2"
    );
    let generated = dta.sh(&script).ok();

    let (comment, identity) = generated.trim().split_once('\n').unwrap();
    let recipient = comment
        .strip_prefix("# recipient: ")
        .unwrap()
        .parse()
        .unwrap();
    let old = HolderSecrets::generate_with(
        &"old".parse().unwrap(),
        AgePluginIdentity::new(identity, recipient).unwrap(),
    );
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    old.unwrap()
        .write_with_cheap_kdf(&dta.path(""), &passphrase)
        .unwrap();

    for key in ["old.holder", "new.holder"] {
        task.key = dta.path(key);
        assert_contains(
            task.read(&mut NativePageDriver::default())
                .unwrap_err()
                .text,
            "a browser cannot access. Use dta on Linux.",
        );
    }
}

#[test]
fn a_session_that_ends_while_the_holder_reads_is_not_answered() {
    let (_dta, task) = asking("late");
    let session = request_of(&task).session.session;
    let page = &mut NativePageDriver::default();

    page.clock = Some(session.created.unix_seconds() - 121);
    assert_contains(
        task.read(page).unwrap_err().text,
        "Correct this computer's clock",
    );

    page.clock = Some(session.expires.unix_seconds() - 1);
    task.read(page).unwrap();
    page.clock = Some(session.expires.unix_seconds() + 120);
    assert_contains(
        page.submit(&[]).unwrap_err().text,
        "Ask the operator for a new request.",
    );
    assert!(page.session.screen().downloads.is_empty());
    assert_contains(task.read(page).unwrap_err().text, "The session ended at");
}

#[test]
fn a_request_of_a_later_release_asks_for_a_newer_tool_from_the_place_on_the_card() {
    let (dta, task) = asking("later");
    let text = fs::read_to_string(&task.request).unwrap();
    let known: Value =
        serde_json::from_slice(&ArmourKind::SessionRequest.read(text.as_bytes()).unwrap()).unwrap();
    let with = |object: &str, member: &str, value: Value| {
        let mut document = known.clone();
        document.pointer_mut(object).unwrap()[member] = value;
        ArmourKind::SessionRequest.write(document.to_string().as_bytes())
    };

    for later in [
        with("", "v", json!(2)),
        with("", "Get the page from me", json!(1)),
        with("/session/session", "purpose", json!("merge")),
        with("/chain/0/manifest", "colour", json!("red")),
        text.replace("SESSION REQUEST", "MERGE REQUEST"),
    ] {
        fs::write(&task.request, later).unwrap();
        assert_eq!(
            task.read(&mut NativePageDriver::default())
                .unwrap_err()
                .text,
            "This request may need a newer page. Get it from the source named on your holder's card, never from the sender."
        );
        let output = dta.sh("dta answer request.txt --purpose unlock --share $SHARE1 $KEY1");
        assert_contains(output.failed(4), "try: this request may need a newer dta");
    }
}

#[test]
fn both_tools_name_a_shares_d_ta_and_kind_and_show_the_same_fingerprint() {
    // The names have the words that the label's parts are told apart by.
    let dta = Dta::initialise("my-domain", 1, 1);
    let page = &mut NativePageDriver::default();
    let shown = check_share(page, &dta.holder_key(1), &dta.share(1)).text;
    let named = "this is your unlock share of the D-TA my-domain.";
    assert_contains(&shown, named);
    assert_contains(dta.sh("dta holder inspect $SHARE1 $KEY1").ok(), named);

    for source in ["holders/*.pub", "$KEY1"] {
        let report = dta.sh(&format!("dta holder inspect {source} --json")).ok();
        let report: Value = serde_json::from_str(&report).unwrap();
        for (role, member) in [("a holder", "words"), ("an approver", "approver_words")] {
            assert_contains(
                &shown,
                &format!("as {role} {}", report[member].as_str().unwrap()),
            );
        }
    }

    let renamed = file(&dta, "mine.share", fs::read(dta.share(1)).unwrap());
    let shown = check_share(page, &dta.holder_key(1), &renamed).text;
    assert_contains(&shown, "does not say which kind of share this is");
    assert_contains(&shown, dta.authority_id());
}
