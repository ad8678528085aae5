//! The store believes only what the verifier wrote, and keeps its bounds.

use std::fs;
use std::time::SystemTime;

use base::Hex;

use super::{kim, rewrite_device};
use crate::events::What;
use crate::ids::DeviceId;
use crate::store::Room;
use crate::tests::site::text;
use crate::tests::world::{World, id_token_keys, refused, says};
use crate::{Key, MINUTE, Refusal, State};

#[test]
fn a_session_or_a_grant_is_joined_only_with_the_facts_of_its_own_device() {
    let (world, phone, browser) = kim();
    let tokens = world.tokens(&browser, "shop", "openid");
    let login = world.login();
    let (user, mut session) = login.session(&browser).unwrap().unwrap();
    let mut grant = login
        .grant_of(text(&tokens["access_token"]))
        .unwrap()
        .unwrap();

    for (device, is_own) in [(phone.name.id(), true), (DeviceId(crate::random()), false)] {
        session.device = device;
        grant.device = device;
        let found = login.as_user(user.id, |_| {
            let session = login.store.facts_for_a_session(&session)?;
            let grant = login.store.facts_for_tokens(&grant, What::Token, "", 0)?;
            Ok([session.is_some(), grant.is_some()])
        });
        assert_eq!(found.unwrap(), [is_own; 2]);
    }
}

#[test]
fn each_way_of_reading_a_row_checks_its_mac_over_the_later_columns_too() {
    let (world, phone, _) = kim();
    let login = world.login();
    let kim = phone.name.user();
    world.change("UPDATE user SET stable_id = 'planted'");

    says(login.store.user(kim), "of the table `user`");
    says(login.store.users_after(""), "of the table `user`");
    says(
        login.store.facts(phone.name.id(), kim),
        "of the table `user`",
    );
}

#[test]
fn an_index_that_leads_to_another_genuine_row_is_noticed() {
    let world = World::on_sqlite();
    world.user("kim");
    let login = world.login();
    assert!(login.store.user_named("kim ").unwrap().is_none());

    // The decision has examined the schema already. Now the table finds a name for a text that is not the name.
    let swap = "
        ALTER TABLE user RENAME COLUMN folded TO genuine;
        ALTER TABLE user ADD COLUMN folded TEXT COLLATE RTRIM;
        UPDATE user SET folded = genuine";
    world.file().execute_batch(swap).unwrap();
    says(
        login.store.user_named("kim "),
        "an index of the table `user`",
    );
}

#[test]
fn the_remembered_applications_need_a_mac_under_one_of_the_sites_keys() {
    let world = World::new();
    let login = world.login();
    login.store.remember_apps(&world.settings, &1).unwrap();
    assert_eq!(login.store.remembered_apps(&world.settings), Some(1));

    let mut strangers = world.settings.clone();
    strangers.key = Key::derive(b"another site");
    strangers.id_tokens = id_token_keys();
    login.store.remember_apps(&strangers, &2).unwrap();
    assert_eq!(login.store.remembered_apps::<u8>(&world.settings), None);
}

#[test]
fn a_database_that_goes_back_under_a_running_verifier_serves_nobody() {
    let world = World::new();
    world.user("kim");

    world.change("UPDATE meta SET generation = 0");
    refused(world.try_login(), Refusal::Unavailable);
}

#[test]
fn a_copy_in_the_place_of_the_open_file_serves_nobody() {
    let world = World::on_sqlite();
    world.user("kim");

    fs::write(world.path("copy.db"), world.dump()).unwrap();
    fs::rename(world.path("copy.db"), world.path("login.db")).unwrap();
    refused(world.try_login(), Refusal::Unavailable);
}

#[test]
fn no_checkpoint_writes_the_log_into_a_file_that_was_put_over_the_open_one() {
    let world = World::on_sqlite();
    world.user("ann");
    let older = world.dump();
    world.user("ben");
    world.database().empty_log().unwrap();
    world.user("kim");

    // As `cp -p` does it. Otherwise the copy could fall into the same tick as the last checkpoint.
    world.put_back(&older);
    let file = fs::File::open(world.path("login.db")).unwrap();
    file.set_modified(SystemTime::UNIX_EPOCH).unwrap();

    world.database().empty_log().unwrap();
    let is_untouched = fs::read(world.path("login.db")).unwrap() == older;
    assert!(is_untouched, "the log was mixed into the older file");
    says(world.try_login(), "was moved, replaced or emptied");
}

#[test]
fn an_open_file_that_was_moved_or_emptied_serves_nobody() {
    let changes: [fn(&World); 2] = [
        |world| fs::rename(world.path("login.db"), world.path("moved.db")).unwrap(),
        |world| world.put_back(&[]),
    ];
    for change in changes {
        let world = World::on_sqlite();
        world.user("kim");

        change(&world);
        says(world.try_login(), "was moved, replaced or emptied");
    }
}

#[test]
fn a_permit_that_arrives_after_its_device_was_revoked_or_listed_is_not_kept() {
    let (world, phone, _) = kim();
    let login = world.login();
    for (state, list, kept) in [
        (State::Revoked, None, 0),
        (State::Active, Some("one"), 0),
        (State::Active, None, 1),
    ] {
        rewrite_device(&world, &phone, |device| {
            device.state = state;
            device.listed_by = Vec::from_iter(list.map(str::to_owned));
        });
        login
            .keep_permits(login.today(), &[(phone.name.id(), Hex([7; 48]))])
            .unwrap();
        assert_eq!(world.count("permit"), kept, "{state:?} {list:?}");
    }
}

#[test]
fn waiting_requests_are_bounded_for_each_owner_and_for_all() {
    let world = World::new();
    let login = world.login();
    let add = |owner| {
        let room = Room {
            kind: "phone",
            owner,
            most_each: 1,
            most: 2,
        };
        let hash = crate::random::<16>().to_string();
        login
            .store
            .add_waiting(&room, hash, String::new(), login.now, MINUTE)
    };

    add("ann").unwrap();
    refused(add("ann"), Refusal::TooMany);
    add("bob").unwrap();
    refused(add("kim"), Refusal::TooMany);
}

#[test]
fn an_older_postgres_with_a_forged_row_is_not_taken_up() {
    let world = World::on_postgres();
    world.user("kim");

    world.change("UPDATE meta SET generation = 0; UPDATE user SET stable_id = 'planted'");
    says(
        world.database().check(&world.settings),
        "of the table `user`",
    );
    world.change("UPDATE user SET stable_id = NULL");
    assert!(world.database().check(&world.settings).unwrap());
}
