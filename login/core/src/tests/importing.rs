//! An import is many transactions, and still all or nothing.

use super::world::{RIGHT, SIGN_IN, World, code_in, refused, says};
use crate::imports::{Changes, Delivery, List};
use crate::invitations::Invitation;
use crate::records::{Batch, Handout, Step};
use crate::users::Person;
use crate::{Ending, HOUR, MINUTE, Refusal, Result, UserFilter, roster};

const PRINTED: Delivery = Delivery {
    life: HOUR,
    by_mail: false,
};

fn people(count: usize) -> Vec<Person> {
    let person = |number| Person {
        name: format!("u{number:03}"),
        ..Person::default()
    };
    (0..count).map(person).collect()
}

fn of(people: &[Person]) -> List<'_> {
    List {
        people,
        ..List::default()
    }
}

fn import(world: &World, people: &[Person]) -> Result<(Changes, Vec<Invitation>)> {
    import_list(world, of(people))
}

fn import_list(world: &World, list: List<'_>) -> Result<(Changes, Vec<Invitation>)> {
    let login = world.login();
    let lease = login.begin_import("one")?;
    let made = login.import(&lease, list, PRINTED);
    login.handed_out(&lease)?;
    login.release(&lease)?;
    made
}

#[test]
fn a_plan_for_empty_tables_does_not_read_all_invitations_for_each_batch() {
    let mut world = World::on_postgres();
    world.enrol(&world.invite("u000"));
    world.change("DELETE FROM invitation; VACUUM ANALYZE");
    import(&world, &people(450)).unwrap();
    // A server process reports its counts when it ends.
    world.store = None;
    let others = "pg_stat_activity WHERE datname = current_database() AND pid != pg_backend_pid()";
    while world.count(others) > 0 {}
    let read = "pg_stat_user_indexes WHERE indexrelname = 'invitation_by_user' AND idx_scan > 0 AND idx_tup_read < 450";
    assert_eq!(world.count(read), 1);
}

#[test]
fn it_does_what_its_dry_run_said_and_nothing_after_a_mistake() {
    let world = World::new();
    let mut list = people(450);
    let gone = world.user("gone");
    says(world.login().changes_by(of(&list)), "would disable 1 of 1");
    world.login().add(&list[0]).unwrap();
    let mut foretold = world.login().changes_by(of(&list)).unwrap();
    assert_eq!(
        std::mem::take(&mut foretold.details)[1],
        "u001: add and invite"
    );
    let (changes, invitations) = import(&world, &list).unwrap();
    assert_eq!(format!("{changes:?}"), format!("{foretold:?}"));
    assert_eq!((changes.added.len(), invitations.len()), (449, 450));
    assert!(world.login().named("gone").unwrap().is_disabled());

    list[0].groups = Some(vec!["staff".to_owned()]);
    list[449].name = gone.id.to_string();
    says(import(&world, &list), "another user's `sub`");
    says(import(&world, &list[..100]), "would disable 350 of 450");
    assert!(world.login().named("u000").unwrap().groups.is_empty());
    list[449].name = "gone".to_owned();
    world.login().disable(gone.id).unwrap();
    let (changes, invitations) = import(&world, &list).unwrap();
    assert_eq!(
        [changes.changed, changes.disabled, changes.still_disabled],
        [["u000"], ["u449"], ["gone"]]
    );
    assert!(invitations.is_empty() && world.count("import") == 0);
}

#[test]
fn a_killed_one_is_dropped_or_finished_by_another_verifier_once_its_lease_is_over() {
    for is_binding in [false, true] {
        let world = World::new();
        let login = world.login();
        login.begin_import("killed").unwrap();
        let handout = Step::HandOut(Handout {
            made_at: 0,
            expires: 0,
            by_mail: false,
        });
        let steps = (1..).zip(people(3).into_iter().map(Step::Add));
        for (number, step) in steps.chain(is_binding.then_some((0, handout))) {
            let steps = vec![step];
            login.store.save_batch(&Batch { number, steps }).unwrap();
        }
        says(import(&world, &[]), "another import is running");
        world.login().tidy_up("other", true).unwrap();
        assert_eq!(world.count("user"), 0);
        world.wait(3 * MINUTE);
        world.login().tidy_up("other", false).unwrap();
        assert_eq!(world.count("user"), if is_binding { 3 } else { 0 });
        assert_eq!(world.count("import"), 0);
    }
}

#[test]
fn invitations_that_never_reached_the_operator_are_made_again() {
    let world = World::new();
    let list = people(3);
    let login = world.login();
    let lease = login.begin_import("one").unwrap();
    let (_, unseen) = login.import(&lease, of(&list), PRINTED).unwrap();
    login.dismiss("one").unwrap();
    world.wait(1);
    let (changes, again) = import(&world, &list).unwrap();
    assert!(changes.added.is_empty() && again.len() == 3);
    refused(world.claim(&code_in(&unseen[0].url)), Refusal::UnknownCode);
    world.enrol(&code_in(&again[0].url));
}

fn load(world: &World, list: &str) -> Result<Changes> {
    let roster = roster::read(
        list.replace(' ', "\n").as_bytes(),
        roster::Options::default(),
    )
    .unwrap();
    import(world, &roster.people).map(|(changes, _)| changes)
}

#[test]
fn whom_one_import_disabled_the_next_enables_unless_the_name_may_have_passed_on() {
    let world = World::new();
    let phone = world.enrol(&world.invite("jo"));
    load(&world, "name jo kim").unwrap();
    load(&world, "name kim").unwrap();
    refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Disabled);
    says(
        load(&world, "name,email kim, jo,jack@example.com"),
        "may be another person than the user jo",
    );
    assert_eq!(
        load(&world, "name,email kim, jo,JO@example.com")
            .unwrap()
            .enabled,
        ["jo"]
    );
    world.sign_in(&phone);

    let leaver = world.login().named("jo").unwrap().id;
    world.login().remove(leaver).unwrap();
    assert_eq!(
        load(&world, "name,email kim, jo,jack@example.com")
            .unwrap()
            .added,
        ["jo"]
    );
    assert_ne!(world.login().named("jo").unwrap().id, leaver);
    refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Removed);
    let last = world.login().events(Some(leaver), 1).unwrap().remove(0);
    assert_eq!(
        (&*last.what, last.user, last.detail),
        ("user-removed", leaver.to_string(), Some("jo".to_owned()))
    );
}

#[test]
fn stable_ids_follow_renames_and_tell_a_newcomer_from_a_leaver() {
    let world = World::new();
    let phone = world.enrol(&world.invite("ann"));
    load(&world, "name,stable_id ann,1 ben,2 cat,3").unwrap();
    let sub = |name| world.login().named(name).unwrap().id;
    let before = ["ann", "ben", "cat"].map(sub);

    let changes = load(
        &world,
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
        world
            .type_pin(&phone, RIGHT, SIGN_IN)
            .unwrap()
            .accepted
            .name,
        "ben"
    );
    let warnings = changes.warnings.join("\n");
    assert!(
        warnings.contains("the earlier user is cat~")
            && warnings.contains("cat has the same mail address as ben"),
        "{warnings}"
    );

    load(&world, "name,stable_id ben,1 ann,2 cat,4 catherine,3").unwrap();
    assert_eq!(sub("catherine"), before[2]);
    says(
        world.login().update(sub("ann"), &Person::named("BEN")),
        "ben already exists",
    );
}

#[test]
fn a_user_whose_revocation_is_owed_is_not_removed() {
    let world = World::new();
    let device = world.enrol(&world.invite("ann")).name;
    world.login().end(device.id(), Ending::Lost).unwrap();
    says(world.login().remove(device.user()), "has not confirmed");
    world.login().settle(&[device.id()]).unwrap();
    world.login().remove(device.user()).unwrap();
    assert_eq!(world.count("user") + world.count("device"), 0);
}

#[test]
fn neither_an_address_nor_a_first_id_hands_an_account_to_somebody_else() {
    let world = World::new();
    load(
        &world,
        "name,email desk@example.com,desk@example.com jo, kim, lee,",
    )
    .unwrap();
    says(
        load(&world, "name,email ben,desk@example.com jo, kim, lee,"),
        "pass --force",
    );
    load(
        &world,
        "name,stable_id,enabled desk@example.com,1,yes jo,2,no kim,3,no lee,4,yes",
    )
    .unwrap();
    says(
        load(&world, "name,stable_id desk@example.com,1 jo,5 lee,4"),
        "may be another person",
    );
}

#[test]
fn a_search_finds_a_real_name_in_any_case() {
    let world = World::new();
    load(&world, "name,given_name oz,Özlem").unwrap();
    for typed in ["özlem", "ÖZLEM", "zle"] {
        assert_eq!(
            world
                .login()
                .search(typed, UserFilter::default(), 10)
                .unwrap()
                .len(),
            1,
            "{typed}"
        );
    }
}

/// Imports with `--keep-going`, and returns the changes with the reader's mistakes.
fn keep_going(world: &World, list: &str) -> Changes {
    let options = roster::Options {
        keep_going: true,
        ..roster::Options::default()
    };
    let roster = roster::read((list.replace(' ', "\n") + "\n").as_bytes(), options).unwrap();
    let list = List {
        spared: Some(&roster.spared),
        ..of(&roster.people)
    };
    let (mut changes, _) = import_list(world, list).unwrap();
    changes.skipped.extend(roster.skipped);
    changes
}

#[test]
fn a_bad_entry_leaves_its_user_as_they_were_and_keeps_no_leaver_in() {
    const HEAD: &str = "groups,name,email,stable_id,given_name,enabled";
    const OTHERS: &str = "a,cem,,3,,y a,dora,,4,,y a,eva,,5,,y";
    let world = World::new();
    let whole = format!("{HEAD} a,ann,ann@x,1,Ann,y a,ben,ben@x,,Ben,y a,leo,,9,,y {OTHERS}");
    load(&world, &whole).unwrap();
    let both = || ["ann", "ben"].map(|name| world.login().named(name).unwrap());
    let before = both();
    let ann = "a,ann,ann@x,1,Ann,y";
    let ben = "a,ben,ben@x,,Ben,y";
    for (entries, why) in [
        (format!("{ann} b,ben,nothing,,Ben,y"), "not a mail address"),
        (format!("{ann} b,,ben@x,,Ben,y"), "is empty"),
        (format!("{ann} b,c,ben,ben@x,,Ben,y"), "more cells"),
        (format!("{ann} b,ben,ben@x,,Ben,maybe"), "true or false"),
        (
            format!("{ann} b,ben,ben@x,,Ben,y c,BEN,ben@x,,Ben,y"),
            "also appears",
        ),
        (format!("{ann} b,ben,bo@x,,Bo,y"), "may be another person"),
        (format!("{ann} b,ben,ben@x,1,Ben,y"), "the id of ben"),
        // Ann has a new name and a mistake, and a newcomer wants her old name.
        (
            format!("{ben} b,anna,nothing,1,Ann,y b,ann,,7,,y"),
            "ann has the name",
        ),
        // A mistake does not save somebody who is marked as disabled.
        (
            format!("{ann} {ben} b,new,nothing,,,y @{{x}},leo,nothing,9,,n"),
            "not a mail address",
        ),
    ] {
        let changes = keep_going(&world, &format!("{HEAD} {entries} {OTHERS}"));
        assert!(
            changes.skipped.concat().contains(why),
            "{entries}: {changes:?}"
        );
        assert_eq!(changes.disabled, ["leo"], "{entries}");
        assert!(changes.added.is_empty() && both() == before, "{entries}");
        assert!(keep_going(&world, &whole).skipped.is_empty());
    }
}

#[test]
fn an_announced_import_is_overdue_until_the_timer_reports_or_is_given_up() {
    let world = World::new();
    let state = || {
        let last = world.login().counts().unwrap().last_import.unwrap();
        (last.failure.is_some(), last.overdue)
    };
    world
        .login()
        .import_ended(Some("no list"), Some(HOUR))
        .unwrap();
    assert_eq!(state(), (true, false));
    world.wait(HOUR + MINUTE);
    world.login().import_ended(None, None).unwrap();
    assert_eq!(state(), (false, true));
    world.login().import_ended(None, Some(0)).unwrap();
    assert_eq!(state(), (false, false));
}

#[test]
fn a_group_is_the_same_with_its_accent_apart_and_a_person_may_have_a_thousand() {
    let world = World::new();
    let teams = |count| String::from_iter((1..count).map(|number| format!(";team{number}")));
    load(
        &world,
        &format!("name,groups ann,Bu\u{308}ro{}", teams(1_000)),
    )
    .unwrap();
    let ann = world.login().named("ann").unwrap();
    assert_eq!((&*ann.groups[0], ann.groups.len()), ("B\u{fc}ro", 1_000));
    assert!(ann.is_in("Bu\u{308}ro") && !ann.is_in("Buro"));
    let list = format!("name,groups\nann,a{}\n", teams(1_001));
    let said = roster::read(list.as_bytes(), roster::Options::default()).unwrap_err();
    assert!(said[0].contains("at most 1000 groups"));
}

#[test]
fn the_spellings_of_a_distinguished_name_are_one_group_in_the_spelling_that_the_site_uses() {
    let mut world = World::new();
    let mut list = people(2);
    let mut groups_after = |world: &World, listed: [&[&str]; 2]| {
        for (person, groups) in list.iter_mut().zip(listed) {
            person.groups = Some(groups.iter().map(|group| (*group).to_owned()).collect());
        }
        let warnings = import(world, &list).unwrap().0.warnings;
        let groups =
            ["u000", "u001"].map(|name| world.login().named(name).unwrap().groups.join("+"));
        (groups, warnings)
    };
    let (groups, warnings) = groups_after(
        &world,
        [
            &["cn=staff,dc=a", "cn=Staff,dc=a", "x"],
            &["cn=staff , dc=a", "X"],
        ],
    );
    assert_eq!(groups, ["cn=Staff,dc=a+x", "cn=Staff,dc=a+X"]);
    assert!(
        warnings.len() == 2 && warnings[0].contains("is taken for \"cn=Staff,dc=a\""),
        "{warnings:?}"
    );
    assert_eq!(
        groups_after(&world, [&["CN=STAFF,DC=A"], &[]]).0,
        ["cn=Staff,dc=a", ""]
    );

    assert_eq!(
        groups_after(&world, [&["cn=Staff,dc=a", "gid=7,dc=a"], &["GID=7, dc=a"]]).0,
        ["cn=Staff,dc=a+GID=7, dc=a", "GID=7, dc=a"]
    );

    // A setting renames nobody's group. Where users have several spellings, the settings say which stay.
    let lower = "cn=staff,dc=a".to_owned();
    let upper = "CN=STAFF,DC=A".to_owned();
    world.settings.apps[0].groups = vec![lower.clone()];
    assert_eq!(
        groups_after(&world, [&["cn=Staff,dc=a"], &[&lower]]).0,
        ["cn=Staff,dc=a"; 2]
    );
    world.settings.apps[0].groups.push(upper.clone());
    world.put_into(world.user("u000").id, &[&lower, &upper]);
    assert_eq!(
        groups_after(&world, [&["cn=Staff,dc=a"], &[&lower]]).0,
        [(); 2].map(|()| format!("{upper}+{lower}"))
    );
}

#[test]
fn an_import_needs_distinct_valid_people_a_bounded_invitation_and_its_lease() {
    let world = World::new();
    let person = |name: &str, id: &str| Person {
        stable_id: Some(id.to_owned()),
        ..Person::named(name)
    };
    let ann = person("ann", "1");
    for (second, why) in [
        (person("Ann", "2"), "in the list twice"),
        (person("bob", "1"), "in the list twice"),
        (person("a\u{34f}nn", "2"), "not a valid name"),
    ] {
        says(import(&world, &[ann.clone(), second]), why);
    }

    let list = [ann];
    let stalled = world.login().begin_import("one").unwrap();
    let too_long = Delivery {
        life: 31 * 24 * HOUR,
        ..PRINTED
    };
    says(
        world.login().import(&stalled, of(&list), too_long),
        "within the next 30 days",
    );

    world.wait(HOUR);
    let lease = world.login().begin_import("two").unwrap();
    says(
        world.login().import(&stalled, of(&list), PRINTED),
        "has taken it over",
    );
    world.login().import(&lease, of(&list), PRINTED).unwrap();

    world.login().save(&person("twin", "1")).unwrap();
    says(world.login().changes_by(of(&list)), "have the same id");
}

#[test]
fn an_entry_whose_name_is_another_users_sub_is_skipped_and_the_rest_is_imported() {
    let world = World::new();
    let sub = world.user("ann").id;

    // Adding such a user is refused too, but that would fail the whole list.
    let changes = keep_going(&world, &format!("name ann ben {sub}"));
    assert_eq!(changes.added, ["ben"]);
    let skipped = changes.skipped.concat();
    assert!(skipped.contains("is another user's `sub`"), "{changes:?}");
}

#[test]
fn a_list_in_which_most_people_cannot_be_placed_is_refused_even_with_keep_going() {
    let world = World::new();
    let subs = ["ann", "ben"].map(|name| world.user(name).id.to_string());
    let people = subs.map(|sub| Person::named(&sub));

    let list = List {
        force: true,
        spared: Some(&[]),
        ..of(&people)
    };
    says(world.login().changes_by(list), "cannot be told from others");
}
