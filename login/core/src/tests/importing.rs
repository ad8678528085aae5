//! An import is many transactions, and still all or nothing.

use super::world::{World, code_in, refused, says};
use crate::imports::{Changes, Delivery};
use crate::invitations::Invitation;
use crate::records::{Batch, Handout, Step};
use crate::users::Person;
use crate::{HOUR, MINUTE, Refusal, Result};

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

fn import(world: &World, people: &[Person]) -> Result<(Changes, Vec<Invitation>)> {
    let login = world.login();
    let lease = login.begin_import("one")?;
    let made = login.import(&lease, people, false, PRINTED);
    login.handed_out(&lease)?;
    login.release(&lease)?;
    made
}

#[test]
fn it_does_what_its_dry_run_said_and_nothing_after_a_mistake() {
    let (world, mut list) = (World::new(), people(450));
    let gone = world.user("gone");
    let foretold = format!("{:?}", world.login().changes_by(&list).unwrap());
    let (changes, invitations) = import(&world, &list).unwrap();
    assert_eq!(format!("{changes:?}"), foretold);
    assert_eq!((changes.added.len(), invitations.len()), (450, 450));
    assert!(world.login().named("gone").unwrap().is_disabled());

    list[0].groups = Some(vec!["staff".to_owned()]);
    list[449].name = gone.id.to_string();
    says(import(&world, &list), "another user's `sub`");
    says(import(&world, &list[..100]), "would disable 350 of 450");
    assert!(world.login().named("u000").unwrap().groups.is_empty());
    list[449].name = "gone".to_owned();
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
        let steps = (1..).zip(people(3).into_iter().map(Step::Save));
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
    let (world, list) = (World::new(), people(3));
    let login = world.login();
    let lease = login.begin_import("one").unwrap();
    let (_, unseen) = login.import(&lease, &list, false, PRINTED).unwrap();
    login.dismiss("one").unwrap();
    world.wait(1);
    let (changes, again) = import(&world, &list).unwrap();
    assert!(changes.added.is_empty() && again.len() == 3);
    refused(world.claim(&code_in(&unseen[0].url)), Refusal::UnknownCode);
    world.enrol(&code_in(&again[0].url));
}
