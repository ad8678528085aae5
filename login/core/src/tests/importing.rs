//! An import is many transactions, and still all or nothing.

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal, code_in,
};
use crate::imports::{ImportChanges, ImportList, InvitationDelivery};
use crate::invitations::Invitation;
use crate::records::{ImportBatch, ImportStep, InvitationHandout};
use crate::users::UserUpdate;
use crate::{DeviceEndReason, HOUR, LoginRefusal, MINUTE, Result, UserFilter, roster};

const PRINTED: InvitationDelivery = InvitationDelivery {
    life: HOUR,
    by_mail: false,
};

fn people(count: usize) -> Vec<UserUpdate> {
    let person = |number| UserUpdate {
        name: format!("u{number:03}"),
        ..UserUpdate::default()
    };
    (0..count).map(person).collect()
}

fn of(people: &[UserUpdate]) -> ImportList<'_> {
    ImportList {
        people,
        ..ImportList::default()
    }
}

fn import(
    fixture: &LoginFixture,
    people: &[UserUpdate],
) -> Result<(ImportChanges, Vec<Invitation>)> {
    import_list(fixture, of(people))
}

fn import_list(
    fixture: &LoginFixture,
    list: ImportList<'_>,
) -> Result<(ImportChanges, Vec<Invitation>)> {
    let login = fixture.login();
    let lease = login.begin_import("one")?;
    let made = login.import(&lease, list, PRINTED);
    login.confirm_handout(&lease)?;
    login.release_lease(&lease)?;
    made
}

#[test]
fn a_plan_for_empty_tables_does_not_read_all_invitations_for_each_batch() {
    let mut fixture = LoginFixture::on_postgres();
    fixture.enrol(&fixture.invite("u000"));
    fixture.execute_sql("DELETE FROM invitation; VACUUM ANALYZE");
    import(&fixture, &people(450)).unwrap();
    // A server process reports its counts when it ends.
    fixture.store = None;
    let others = "pg_stat_activity WHERE datname = current_database() AND pid != pg_backend_pid()";
    while fixture.count_rows(others) > 0 {}
    let read = "pg_stat_user_indexes WHERE indexrelname = 'invitation_by_user' AND idx_scan > 0 AND idx_tup_read < 450";
    assert_eq!(fixture.count_rows(read), 1);
}

#[test]
fn it_does_what_its_dry_run_said_and_nothing_after_a_mistake() {
    let fixture = LoginFixture::new();
    let mut list = people(450);
    let gone = fixture.user("gone");
    assert_error_contains(
        fixture.login().preview_import(of(&list)),
        "would disable 1 of 1",
    );
    fixture.login().add_user(&list[0]).unwrap();
    list[1].full_name = Some("Zdeněk \"Z\" Kříž".to_owned());
    list[1].groups = Some(vec!["Účtárna".to_owned()]);
    let mut foretold = fixture.login().preview_import(of(&list)).unwrap();
    assert_eq!(
        std::mem::take(&mut foretold.details)[1],
        r#"u001: add and invite, full_name "Zdeněk \"Z\" Kříž", groups "Účtárna""#
    );
    let (changes, invitations) = import(&fixture, &list).unwrap();
    assert_eq!(format!("{changes:?}"), format!("{foretold:?}"));
    assert_eq!((changes.added.len(), invitations.len()), (449, 450));
    assert!(fixture.login().require_user("gone").unwrap().is_disabled());

    list[0].groups = Some(vec!["staff".to_owned()]);
    list[449].name = gone.id.to_string();
    assert_error_contains(import(&fixture, &list), "another user's `sub`");
    assert_error_contains(import(&fixture, &list[..100]), "would disable 350 of 450");
    assert!(
        fixture
            .login()
            .require_user("u000")
            .unwrap()
            .groups
            .is_empty()
    );
    list[449].name = "gone".to_owned();
    fixture.login().disable_user(gone.id).unwrap();
    let (changes, invitations) = import(&fixture, &list).unwrap();
    assert_eq!(
        [changes.changed, changes.disabled, changes.still_disabled],
        [["u000"], ["u449"], ["gone"]]
    );
    assert!(invitations.is_empty() && fixture.count_rows("import") == 0);
}

#[test]
fn a_killed_one_is_dropped_or_finished_by_another_verifier_once_its_lease_is_over() {
    for is_binding in [false, true] {
        let fixture = LoginFixture::new();
        let login = fixture.login();
        login.begin_import("killed").unwrap();
        let handout = ImportStep::HandOut(InvitationHandout {
            made_at: 0,
            expires: 0,
            by_mail: false,
        });
        let steps = (1..).zip(people(3).into_iter().map(ImportStep::Add));
        for (number, step) in steps.chain(is_binding.then_some((0, handout))) {
            let steps = vec![step];
            login
                .store
                .save_batch(&ImportBatch { number, steps })
                .unwrap();
        }
        assert_error_contains(import(&fixture, &[]), "another import is running");
        fixture
            .login()
            .recover_interrupted_work("other", true)
            .unwrap();
        assert_eq!(fixture.count_rows("user"), 0);
        fixture.advance_clock(3 * MINUTE);
        fixture
            .login()
            .recover_interrupted_work("other", false)
            .unwrap();
        assert_eq!(fixture.count_rows("user"), if is_binding { 3 } else { 0 });
        assert_eq!(fixture.count_rows("import"), 0);
    }
}

#[test]
fn invitations_that_never_reached_the_operator_are_made_again() {
    let fixture = LoginFixture::new();
    let list = people(3);
    let login = fixture.login();
    let lease = login.begin_import("one").unwrap();
    let (_, unseen) = login.import(&lease, of(&list), PRINTED).unwrap();
    login.deregister_verifier("one").unwrap();
    fixture.advance_clock(1);
    let (changes, again) = import(&fixture, &list).unwrap();
    assert!(changes.added.is_empty() && again.len() == 3);
    assert_refusal(
        fixture.claim(&code_in(&unseen[0].url)),
        LoginRefusal::UnknownCode,
    );
    fixture.enrol(&code_in(&again[0].url));
}

fn load(fixture: &LoginFixture, list: &str) -> Result<ImportChanges> {
    let roster = roster::read(
        list.replace(' ', "\n").as_bytes(),
        roster::RosterOptions::default(),
    )
    .unwrap();
    let list = ImportList {
        enables_nobody: roster.has_ids_without_status,
        ..of(&roster.people)
    };
    import_list(fixture, list).map(|(changes, _)| changes)
}

#[test]
fn only_a_list_with_a_status_enables_a_leaver_again() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("ben"));
    load(&fixture, "name,stable_id,enabled ann,1,y ben,2,y").unwrap();
    load(&fixture, "name,stable_id,enabled ann,1,y ben,2,n").unwrap();

    for silent in [
        "name,stable_id ann,1 ben,2",
        "name,stable_id,status ann,1,full-time ben,2,part-time",
    ] {
        assert_eq!(load(&fixture, silent).unwrap().still_disabled, ["ben"]);
        assert_refusal(
            fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
            LoginRefusal::Disabled,
        );
    }

    let changes = load(&fixture, "name,stable_id,enabled ann,1,y ben,2,y").unwrap();
    assert_eq!(changes.enabled, ["ben"]);
    fixture.sign_in(&phone);
}

#[test]
fn without_a_stable_id_only_an_operator_brings_a_leaver_back() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("jo"));
    load(&fixture, "name jo kim").unwrap();
    load(&fixture, "name kim").unwrap();
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Disabled,
    );
    let leaver = fixture.login().require_user("jo").unwrap();
    for returning in [
        "name kim jo",
        "name,email kim, jo,jack@example.com",
        "name,email,groups kim,, jo,jo@example.com,finance",
        "name,stable_id kim,1 jo,2",
    ] {
        assert_error_contains(
            load(&fixture, returning),
            "entry jo may be a different person from the existing user with that name",
        );
        assert_error_contains(load(&fixture, returning), "--keep-going");
        assert_error_contains(load(&fixture, returning), "that person's devices");
        let skipped = keep_going(&fixture, returning).skipped;
        assert!(skipped[0].contains("`dta user enable`"), "{skipped:?}");
        assert_eq!(fixture.login().require_user("jo").unwrap(), leaver);
    }

    let leaver = leaver.id;
    fixture.login().enable_user(leaver).unwrap();
    load(&fixture, "name,email kim, jo,JO@example.com").unwrap();
    fixture.sign_in(&phone);

    fixture.login().remove_user(leaver).unwrap();
    assert_eq!(
        load(&fixture, "name,email kim, jo,jack@example.com")
            .unwrap()
            .added,
        ["jo"]
    );
    assert_ne!(fixture.login().require_user("jo").unwrap().id, leaver);
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Removed,
    );
    let last = fixture.login().events(Some(leaver), 1).unwrap().remove(0);
    assert_eq!(
        (&*last.what, last.user, last.detail),
        ("user-removed", leaver.to_string(), Some("jo".to_owned()))
    );
}

#[test]
fn stable_ids_follow_renames_and_tell_a_newcomer_from_a_leaver() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("ann"));
    load(&fixture, "name,stable_id ann,1 ben,2 cat,3").unwrap();
    let sub = |name| fixture.login().require_user(name).unwrap().id;
    let before = ["ann", "ben", "cat"].map(sub);

    let changes = load(
        &fixture,
        "name,stable_id,email ben,1,one@example.com ann,2, cat,4,ONE@example.com",
    )
    .unwrap();
    assert_eq!(
        [
            changes.changed.join(" "),
            changes.added.concat(),
            changes.disabled.concat()
        ],
        ["ben ann", "cat", "cat"]
    );
    assert_eq!([sub("ben"), sub("ann")], before[..2]);
    assert_ne!(sub("cat"), before[2]);
    assert_eq!(
        fixture
            .type_pin(&phone, RIGHT_PIN, SIGN_IN)
            .unwrap()
            .accepted
            .name,
        "ben"
    );
    let warnings = changes.warnings.join("\n");
    assert!(
        warnings.contains("the previous user is now cat~")
            && warnings.contains("cat has the same email address as ben"),
        "{warnings}"
    );

    load(&fixture, "name,stable_id ben,1 ann,2 cat,4 catherine,3").unwrap();
    assert_eq!(sub("catherine"), before[2]);
    assert_error_contains(
        fixture
            .login()
            .update_user(sub("ann"), &UserUpdate::named("BEN")),
        "ben already exists",
    );
}

#[test]
fn a_user_whose_revocation_is_pending_is_not_removed() {
    let fixture = LoginFixture::new();
    let device = fixture.enrol(&fixture.invite("ann")).name;
    fixture
        .login()
        .remove_or_revoke(device.id(), DeviceEndReason::Lost)
        .unwrap();
    assert_error_contains(
        fixture.login().remove_user(device.user()),
        "has not confirmed",
    );
    fixture.login().confirm_revocations(&[device.id()]).unwrap();
    fixture.login().remove_user(device.user()).unwrap();
    assert_eq!(fixture.count_rows("user") + fixture.count_rows("device"), 0);
}

#[test]
fn neither_an_address_nor_a_first_id_hands_an_account_to_somebody_else() {
    let fixture = LoginFixture::new();
    load(
        &fixture,
        "name,email desk@example.com,desk@example.com jo, kim, lee,",
    )
    .unwrap();
    assert_error_contains(
        load(&fixture, "name,email ben,desk@example.com jo, kim, lee,"),
        "pass --force",
    );
    load(
        &fixture,
        "name,stable_id,enabled desk@example.com,1,yes jo,2,no kim,3,no lee,4,yes",
    )
    .unwrap();
    assert_error_contains(
        load(&fixture, "name,stable_id desk@example.com,1 jo,5 lee,4"),
        "may be a different person",
    );
}

#[test]
fn a_search_finds_a_real_name_in_any_case() {
    let fixture = LoginFixture::new();
    load(&fixture, "name,given_name oz,Özlem").unwrap();
    for typed in ["özlem", "ÖZLEM", "zle"] {
        assert_eq!(
            fixture
                .login()
                .search_users(typed, UserFilter::default(), 10)
                .unwrap()
                .len(),
            1,
            "{typed}"
        );
    }
}

#[test]
fn a_search_ignores_accents_apostrophes_and_the_order_of_words() {
    let fixture = LoginFixture::new();
    let login = fixture.login();
    let names = [
        "Jörg Müller",
        "José García",
        "Anna Weiß",
        "Pat O'Brien",
        "Łukasz Mueller",
    ];
    for (at, name) in names.into_iter().enumerate() {
        let person = UserUpdate {
            full_name: Some(name.to_owned()),
            groups: Some(vec![format!("team{}", at / 3)]),
            ..UserUpdate::named(&format!("u{at}"))
        };
        login.add_user(&person).unwrap();
    }

    for (typed, skip, expected) in [
        ("muller", 0, "u0"),
        ("Müller", 0, "u0 u4"),
        ("MUELLER", 1, "u4"),
        ("jose garcia", 0, "u1"),
        ("García, José", 0, "u1"),
        ("weiss", 0, "u2"),
        ("O’Brien", 0, "u3"),
        ("obrien", 0, "u3"),
        ("lukasz", 0, "u4"),
        ("u", 1, "u1 u2"),
        ("jose weiss", 0, ""),
        ("%", 0, ""),
    ] {
        let found = login.search_users(typed, UserFilter { only: None, skip }, 2);
        let found = Vec::from_iter(found.unwrap().into_iter().map(|(user, _)| user.name));
        assert_eq!(found.join(" "), expected, "{typed}");
    }

    let members = login.group_members("team1", "müller", 0, 9).unwrap();
    assert_eq!(
        Vec::from_iter(members.iter().map(|user| &user.name)),
        ["u4"]
    );
}

/// Imports with `--keep-going`, and returns the changes with the reader's mistakes.
fn keep_going(fixture: &LoginFixture, list: &str) -> ImportChanges {
    let options = roster::RosterOptions {
        keep_going: true,
        ..roster::RosterOptions::default()
    };
    let roster = roster::read((list.replace(' ', "\n") + "\n").as_bytes(), options).unwrap();
    let list = ImportList {
        spared: Some(&roster.spared),
        ..of(&roster.people)
    };
    let (mut changes, _) = import_list(fixture, list).unwrap();
    changes.skipped.extend(roster.skipped);
    changes
}

#[test]
fn a_bad_entry_leaves_its_user_as_they_were_and_keeps_no_leaver_in() {
    const HEAD: &str = "groups,name,email,stable_id,given_name,enabled";
    const OTHERS: &str = "a,cem,,3,,y a,dora,,4,,y a,eva,,5,,y";
    let fixture = LoginFixture::new();
    let whole = format!("{HEAD} a,ann,ann@x,1,Ann,y a,ben,ben@x,,Ben,y a,leo,,9,,y {OTHERS}");
    load(&fixture, &whole).unwrap();
    let both = || ["ann", "ben"].map(|name| fixture.login().require_user(name).unwrap());
    let before = both();
    let ann = "a,ann,ann@x,1,Ann,y";
    let ben = "a,ben,ben@x,,Ben,y";
    for (entries, why) in [
        (
            format!("{ann} b,ben,nothing,,Ben,y"),
            "not an email address",
        ),
        (format!("{ann} b,,ben@x,,Ben,y"), "is empty"),
        (format!("{ann} b,ben,ben@x,,??,y"), "question marks"),
        (format!("{ann} b,ben,ben@x,,JÃ¶rg,y"), "was corrupted"),
        (format!("{ann} {ben} b,j?rg,,,,y"), "identifies nobody"),
        (format!("{ann} b,c,ben,ben@x,,Ben,y"), "more cells"),
        (format!("{ann} b,ben,ben@x,,Ben,maybe"), "true or false"),
        (
            format!("{ann} b,ben,ben@x,,Ben,y c,BEN,ben@x,,Ben,y"),
            "also appears",
        ),
        (
            format!("{ann} b,ben,bo@x,,Bo,y"),
            "may be a different person",
        ),
        (format!("{ann} b,ben,ben@x,1,Ben,y"), "the id of ben"),
        // Ann has a new name and a mistake, and a newcomer wants her old name.
        (
            format!("{ben} b,anna,nothing,1,Ann,y b,ann,,7,,y"),
            "ann has the same name or id",
        ),
        // A mistake does not save somebody who is marked as disabled.
        (
            format!("{ann} {ben} b,new,nothing,,,y @{{x}},leo,nothing,9,,n"),
            "not an email address",
        ),
    ] {
        let changes = keep_going(&fixture, &format!("{HEAD} {entries} {OTHERS}"));
        assert!(
            changes.skipped.concat().contains(why),
            "{entries}: {changes:?}"
        );
        assert_eq!(changes.disabled, ["leo"], "{entries}");
        assert!(changes.added.is_empty() && both() == before, "{entries}");
        assert!(keep_going(&fixture, &whole).skipped.is_empty());
    }
}

#[test]
fn an_announced_import_is_overdue_until_the_timer_reports_or_is_given_up() {
    let fixture = LoginFixture::new();
    let state = || {
        let last = fixture.login().statistics().unwrap().last_import.unwrap();
        (last.failure.is_some(), last.overdue)
    };
    fixture
        .login()
        .record_import_end(Some("no list"), Some(HOUR))
        .unwrap();
    assert_eq!(state(), (true, false));
    fixture.advance_clock(HOUR + MINUTE);
    fixture.login().record_import_end(None, None).unwrap();
    assert_eq!(state(), (false, true));
    fixture.login().record_import_end(None, Some(0)).unwrap();
    assert_eq!(state(), (false, false));
}

#[test]
fn a_group_is_the_same_with_its_accent_apart_and_a_person_may_have_a_thousand() {
    let fixture = LoginFixture::new();
    let teams = |count| String::from_iter((1..count).map(|number| format!(";team{number}")));
    load(
        &fixture,
        &format!("name,groups ann,Bu\u{308}ro{}", teams(1_000)),
    )
    .unwrap();
    let ann = fixture.login().require_user("ann").unwrap();
    assert_eq!((&*ann.groups[0], ann.groups.len()), ("B\u{fc}ro", 1_000));
    assert!(ann.is_in("Bu\u{308}ro") && !ann.is_in("Buro"));
    let list = format!("name,groups\nann,a{}\n", teams(1_001));
    let message = roster::read(list.as_bytes(), roster::RosterOptions::default()).unwrap_err();
    assert!(message[0].contains("at most 1000 groups"));
}

#[test]
fn the_spellings_of_a_distinguished_name_are_one_group_in_the_spelling_that_the_instance_uses() {
    let mut fixture = LoginFixture::new();
    let mut list = people(2);
    let mut groups_after = |fixture: &LoginFixture, listed: [&[&str]; 2]| {
        for (person, groups) in list.iter_mut().zip(listed) {
            person.groups = Some(groups.iter().map(|group| (*group).to_owned()).collect());
        }
        let warnings = import(fixture, &list).unwrap().0.warnings;
        let groups = ["u000", "u001"]
            .map(|name| fixture.login().require_user(name).unwrap().groups.join("+"));
        (groups, warnings)
    };
    let (groups, warnings) = groups_after(
        &fixture,
        [
            &["cn=staff,dc=a", "cn=Staff,dc=a", "x"],
            &["cn=staff , dc=a", "X"],
        ],
    );
    assert_eq!(groups, ["cn=Staff,dc=a+x", "cn=Staff,dc=a+X"]);
    assert!(
        warnings.len() == 2 && warnings[0].contains("is treated as \"cn=Staff,dc=a\""),
        "{warnings:?}"
    );
    assert_eq!(
        groups_after(&fixture, [&["CN=STAFF,DC=A"], &[]]).0,
        ["cn=Staff,dc=a", ""]
    );

    assert_eq!(
        groups_after(
            &fixture,
            [&["cn=Staff,dc=a", "gid=7,dc=a"], &["GID=7, dc=a"]]
        )
        .0,
        ["cn=Staff,dc=a+GID=7, dc=a", "GID=7, dc=a"]
    );

    // A setting renames nobody's group. Where users have several spellings, the settings say which stay.
    let lower = "cn=staff,dc=a".to_owned();
    let upper = "CN=STAFF,DC=A".to_owned();
    fixture.settings.apps[0].groups = vec![lower.clone()];
    assert_eq!(
        groups_after(&fixture, [&["cn=Staff,dc=a"], &[&lower]]).0,
        ["cn=Staff,dc=a"; 2]
    );
    fixture.settings.apps[0].groups.push(upper.clone());
    fixture.set_groups(fixture.user("u000").id, &[&lower, &upper]);
    assert_eq!(
        groups_after(&fixture, [&["cn=Staff,dc=a"], &[&lower]]).0,
        [(); 2].map(|()| format!("{upper}+{lower}"))
    );
}

#[test]
fn an_import_needs_distinct_valid_people_a_bounded_invitation_and_its_lease() {
    let fixture = LoginFixture::new();
    let person = |name: &str, id: &str| UserUpdate {
        stable_id: Some(id.to_owned()),
        ..UserUpdate::named(name)
    };
    let ann = person("ann", "1");
    for (second, why) in [
        (person("Ann", "2"), "in the list twice"),
        (person("bob", "1"), "in the list twice"),
        (person("a\u{34f}nn", "2"), "not a valid name"),
    ] {
        assert_error_contains(import(&fixture, &[ann.clone(), second]), why);
    }

    let list = [ann];
    let stalled = fixture.login().begin_import("one").unwrap();
    let too_long = InvitationDelivery {
        life: 31 * 24 * HOUR,
        ..PRINTED
    };
    assert_error_contains(
        fixture.login().import(&stalled, of(&list), too_long),
        "within the next 30 days",
    );

    fixture.advance_clock(HOUR);
    let lease = fixture.login().begin_import("two").unwrap();
    assert_error_contains(
        fixture.login().import(&stalled, of(&list), PRINTED),
        "has taken it over",
    );
    fixture.login().import(&lease, of(&list), PRINTED).unwrap();

    fixture.login().save_user(&person("twin", "1")).unwrap();
    assert_error_contains(
        fixture.login().preview_import(of(&list)),
        "have the same id",
    );
}

#[test]
fn an_entry_whose_name_is_another_users_sub_is_skipped_and_the_rest_is_imported() {
    let fixture = LoginFixture::new();
    let sub = fixture.user("ann").id;

    // Adding such a user is refused too, but that would fail the whole list.
    let changes = keep_going(&fixture, &format!("name ann ben {sub}"));
    assert_eq!(changes.added, ["ben"]);
    let skipped = changes.skipped.concat();
    assert!(skipped.contains("is another user's `sub`"), "{changes:?}");
}

#[test]
fn a_list_in_which_most_people_cannot_be_placed_is_refused_even_with_keep_going() {
    let fixture = LoginFixture::new();
    let subs = ["ann", "ben"].map(|name| fixture.user(name).id.to_string());
    let people = subs.map(|sub| UserUpdate::named(&sub));

    let list = ImportList {
        force: true,
        spared: Some(&[]),
        ..of(&people)
    };
    assert_error_contains(
        fixture.login().preview_import(list),
        "cannot be identified unambiguously",
    );
}

#[test]
fn an_update_whose_new_name_was_taken_meanwhile_still_removes_groups_and_is_reported() {
    let fixture = LoginFixture::new();
    let login = fixture.login();
    let person = |name: &str, group: &str| UserUpdate {
        groups: Some(vec![group.to_owned()]),
        ..UserUpdate::named(name)
    };
    let jo = login.save_user(&person("jo", "admins")).unwrap().id;
    fixture.user("joanna");

    let steps = [ImportStep::Update(jo, person("joanna", "staff"))];
    let skipped = login
        .store
        .exclusively(|| login.apply_steps(&steps))
        .unwrap();
    assert_eq!(
        skipped,
        ["jo was not renamed: joanna already exists; rename or remove that user first"]
    );
    assert_eq!(login.require_user("jo").unwrap().groups, ["staff"]);
}
