//! Many decisions at once, and what several verifiers on PostgreSQL need of each other.

use std::sync::Barrier;

use super::world::{RIGHT, SIGN_IN, World, refused, says};
use crate::applications::Form;
use crate::crew::Details;
use crate::users::Person;
use crate::{Database, Found, Listing, Login, Refusal, Result};

const AT_ONCE: usize = 12;

/// How many succeed.
fn race<T: Send>(work: impl Fn(usize) -> Result<T> + Sync) -> usize {
    let start = &Barrier::new(AT_ONCE);
    let work = &work;
    std::thread::scope(|threads| {
        let runner = |number| {
            threads.spawn(move || {
                start.wait();
                work(number)
            })
        };
        let outcomes = Vec::from_iter((0..AT_ONCE).map(runner)).into_iter();
        let outcomes = outcomes.map(|thread| thread.join().unwrap());
        outcomes
            .inspect(|done| assert!(!done.as_ref().is_err_and(crate::Error::is_failure)))
            .flatten()
            .count()
    })
}

#[test]
fn what_works_once_works_once_among_many_at_a_time() {
    let world = World::new();
    let phone = world.enrol(&world.invite("alice"));
    let app = &world.settings.apps[0];
    let answer = world.answer(&phone, RIGHT, SIGN_IN).unwrap();
    assert_eq!(race(|_| world.finish(&answer)), 1);

    let password = world
        .type_pin(&phone, RIGHT, super::world::PASSWORD)
        .unwrap();
    let password = password.accepted.code.unwrap();
    assert_eq!(
        race(|_| world.login().redeem_password(app, "alice", &password)),
        1
    );

    let form = world.code(&world.sign_in(&phone)).unwrap();
    assert_eq!(race(|_| world.login().token(app, &form)), 1);

    let invitation = world.invite("bob");
    assert_eq!(race(|_| world.claim(&invitation)), 5);
    assert_eq!(world.count("device"), 2);

    let carol = Person {
        name: "carol".to_owned(),
        ..Person::default()
    };
    assert_eq!(race(|_| world.login().add(&carol)), 1);

    let names = Vec::from_iter((0..AT_ONCE).map(|number| world.user(&format!("u{number}")).name));
    race(|number| world.login().invite_by_mail(&names[number], None));
    assert_eq!(world.count("outbox WHERE device IS NULL"), 2);

    let guesses = [(); AT_ONCE].map(|()| world.answer(&phone, 1, SIGN_IN).unwrap());
    race(|number| world.finish(&guesses[number]));
    assert_eq!(world.events("wrong-pin") + world.events("locked"), 3);
}

#[test]
fn a_name_with_nul_is_nobodys() {
    let world = World::new();
    world.user("alice");
    assert!(!world.login().invite_by_mail("alice\0", None).unwrap());
    says(world.login().named("alice\0"), "there is no user");
}

#[test]
fn a_database_that_cannot_hold_every_name_is_refused() {
    let cluster = sql::harness::Cluster::shared();
    cluster.sql(
        "postgres",
        "CREATE DATABASE latin OWNER dta ENCODING 'LATIN1' TEMPLATE template0",
    );
    says(
        Database::exists(&cluster.server("latin")),
        "the encoding LATIN1",
    );
}

#[test]
fn a_stock_login_in_the_database_does_not_name_its_device() {
    let world = World::new();
    let login = world.login();
    let public_key = vec![1; 128];
    let token = login.stock_confirm("ann", &world.invite("ann")).unwrap();
    let made = login.stock_register("ann", &token, public_key.clone(), "");
    let mpin_id = made.unwrap().mpin_id;
    let device = crate::api::DeviceName {
        mpin_id,
        public_key,
    };
    login.stock_pass1(device, &[], false).unwrap();
    let [sql::Value::Text(content)] = &world.sql("SELECT content FROM pending", &[]).unwrap()[..]
    else {
        panic!("expected one login");
    };
    let content = hex::decode(content).unwrap();
    assert!(!String::from_utf8_lossy(&content).contains(&mpin_id.to_string()));
    assert_eq!(race(|_| world.login().stock_pass2(&mpin_id, Vec::new())), 1);
}

#[test]
fn a_new_era_ends_challenges_and_codes_and_nothing_else() {
    let world = World::on_postgres();
    let phone = world.enrol(&world.invite("alice"));
    let browser = world.sign_in(&phone);
    let token = world.token(&browser).unwrap();
    let code: Form = world.code(&browser).unwrap();
    let answer = world.answer(&phone, RIGHT, SIGN_IN).unwrap();
    let earlier = world.login();
    world.change("UPDATE meta SET era = DEFAULT");
    refused(earlier.sign_out(&browser), Refusal::Unavailable);
    refused(world.finish(&answer), Refusal::Expired);
    says(
        world.login().token(&world.settings.apps[0], &code),
        "invalid_grant",
    );
    world.userinfo(&token).unwrap();
    world.token(&browser).unwrap();
}

#[test]
fn of_the_verifiers_that_see_an_older_copy_only_the_first_ends_the_sessions() {
    let world = World::on_postgres();
    let phone = world.enrol(&world.invite("alice"));
    let browser = world.sign_in(&phone);
    let old = world.dump();
    let (other, _directory) = world.second_verifier();
    let check = |database: &Database| database.check(&world.settings).unwrap();
    assert!(!check(world.database()));
    // So the other verifier's connections use their heads again.
    let _busy = [(); 8].map(|()| Login::new(&other, &world.settings, "").unwrap());
    world.put_back(&old);
    says(Login::new(&other, &world.settings, ""), "gone back");
    assert!(check(&other));
    assert!(world.login().account(&browser).unwrap().is_none());
    assert_eq!(world.login().waiting_for().unwrap(), ["one"]);
    let browser = world.sign_in(&phone);
    assert!(!check(world.database()));
    assert!(world.login().account(&browser).unwrap().is_some());
}

#[test]
fn older_files_of_the_server_are_noticed_after_another_verifier_has_worked_on_them() {
    let world = World::on_postgres();
    let (unaware, _directory) = world.second_verifier();
    let browser = world.sign_in(&world.enrol(&world.invite("alice")));
    let check = |database: &Database| database.check(&world.settings).unwrap();
    // The server starts on files that lack the last mark. Their rows are no copies.
    let generation = world.sql("SELECT generation FROM meta", &[]).unwrap();
    assert!(!check(world.database()));
    world
        .sql(
            "UPDATE meta SET era = DEFAULT, generation = ?1",
            &generation,
        )
        .unwrap();
    assert!((0..3).all(|_| !check(&unaware)));
    says(world.try_login(), "gone back");
    assert!(check(world.database()) && !check(&unaware));
    assert!(world.login().account(&browser).unwrap().is_none());
}

#[test]
fn a_busy_verifier_knows_the_new_page_when_the_cleaning_has_returned() {
    let world = World::new();
    let _others = [(); 8].map(|()| world.login());
    let before = world.login().page();
    world.login().clean(0, 1, false).unwrap();
    assert_ne!(world.login().page(), before);
}

#[test]
fn a_verifier_that_differs_deletes_no_event() {
    let mut world = World::new();
    world.user("alice");
    world.settings.keep_events = -1;
    let events_left = |days: [&str; 2]| {
        for (name, days) in ["one", "two"].into_iter().zip(days) {
            let details = Details {
                settings: [("event_days".to_owned(), days.to_owned())].into(),
                ..Details::default()
            };
            world.login().report(name, "", &details).unwrap();
        }
        world.login().sweep().unwrap();
        world.count("event")
    };
    assert_eq!([events_left(["1", "90"]), events_left(["1", "1"])], [1, 0]);
}

#[test]
fn postgres_of_version_3_is_upgraded_and_stays_open_to_its_verifiers() {
    let mut world = World::on_postgres();
    let browser = world.sign_in(&world.enrol(&world.invite("alice")));
    world.change(
        "DROP TABLE site; ALTER TABLE verifier DROP COLUMN details; UPDATE meta SET version = 3",
    );
    assert_eq!(world.restart().unwrap(), Found::AsItWasLeft);
    assert!(world.login().account(&browser).unwrap().is_some());
    assert_eq!(world.count("meta WHERE version = 4 AND needs = 3"), 1);
    world.change("INSERT INTO verifier VALUES ('old', '', '', 9999999999)");
    assert!(world.login().crew().unwrap()[0].is_of_an_earlier_release());
}

#[test]
fn a_list_from_before_a_block_does_not_lift_it() {
    let world = World::on_postgres();
    let phone = world.enrol(&world.invite("alice"));
    let now = world.now.get();
    let heed = |named: &[_], asked_at| {
        let login = world.login();
        let listing = Listing::Whole(asked_at);
        login
            .heed_list(&world.settings.master, "one", named, listing)
            .unwrap();
    };
    heed(&[phone.name.id()], now);
    heed(&[], now - 1);
    refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Revoked);
    heed(&[], now + 1);
    world.sign_in(&phone);
}
