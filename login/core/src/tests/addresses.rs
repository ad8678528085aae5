//! A mail address from the console counts as an invitation by the member who gave it.

use super::administering::{described, enter, join};
use super::site::site;
use super::world::{World, code_in, refused, says, text_of};
use crate::administration::UserOrder;
use crate::help_desk::Change;
use crate::ids::{Maker, UserId};
use crate::imports::{Changes, Delivery, List};
use crate::invitations::Invitation;
use crate::outbox::Duty;
use crate::users::Person;
use crate::{DAY, Ending, HOUR, Refusal, Secret, User};

const PRIVATE: &str = "hedy.private@example.org";
const BY_MAIL: &str = "mail to an address from console hedy";
const UNCONFIRMED: &str = "invites nobody until somebody confirms it";

/// Hedy of the help desk has added Neo with an address of her own. Returns her id and her token.
fn hedy_adds_neo(world: &World) -> (UserId, Secret) {
    let (hedy, token) = enter(world, "hedy", &["desk"]);
    let added = world
        .login()
        .add_for(world.badge(&token), &described("neo", PRIVATE), false);
    assert_eq!(added.unwrap().maker.for_people(), "console hedy");
    (hedy, token)
}

fn neo(world: &World) -> User {
    world.login().named("neo").unwrap()
}

/// The code that a visitor of the page gets mailed for Neo.
fn ask_on_the_page(world: &World) -> Option<Secret> {
    let login = world.login();
    login.invite_by_mail("neo", None).unwrap().then(|| {
        loop {
            let (letter, mail) = login.next_mail(Duty::All).unwrap().unwrap();
            login.mailed(&[letter]).unwrap();
            if text_of(&mail).0.contains("code=") {
                break code_in(&text_of(&mail));
            }
        }
    })
}

/// Imports all users, and Neo as `listed`.
fn import(world: &World, listed: Person, by_mail: bool) -> (Changes, Vec<Invitation>) {
    let login = world.login();
    let others = login
        .owners(None)
        .unwrap()
        .into_iter()
        .filter(|(user, _)| user.name != "neo");
    let people = Vec::from_iter(
        others
            .map(|(user, _)| Person::named(&user.name))
            .chain([listed]),
    );
    let list = List {
        people: &people,
        ..List::default()
    };
    let lease = login.begin_import("one").unwrap();
    let made = login.import(
        &lease,
        list,
        Delivery {
            life: HOUR,
            by_mail,
        },
    );
    login.handed_out(&lease).unwrap();
    login.release(&lease).unwrap();
    made.unwrap()
}

fn with_address(address: &str) -> Person {
    Person {
        email: Some(address.to_owned()),
        ..Person::named("neo")
    }
}

#[test]
fn every_mail_to_the_address_names_its_giver_and_ends_with_her_right() {
    let ways: [fn(&World) -> Secret; 4] = [
        |world| ask_on_the_page(world).unwrap(),
        |world| code_in(&world.login().invite(neo(world).id, HOUR, true).unwrap().url),
        |world| {
            let (_, token) = enter(world, "ada", &["root"]);
            let made = (world.login()).change_for(
                world.badge(&token),
                neo(world).id,
                &Change::Invite { by_mail: true },
            );
            code_in(&made.unwrap().unwrap().url)
        },
        |world| {
            world.wait(4 * DAY);
            code_in(&import(world, Person::named("neo"), true).1[0].url)
        },
    ];
    for way in ways {
        let world = site();
        hedy_adds_neo(&world);
        world.enrol(&way(&world));
        let maker = world
            .login()
            .devices(neo(&world).id)
            .unwrap()
            .remove(0)
            .added_by;
        assert_eq!(maker.for_people(), BY_MAIL);
        assert_eq!(maker.to_string().parse::<Maker>().unwrap(), maker);

        let world = site();
        let (hedy, _) = hedy_adds_neo(&world);
        let code = way(&world);
        world.login().disable(hedy).unwrap();
        world.login().enable(hedy).unwrap();
        refused(world.login().invited(&code), Refusal::UnknownCode);
    }
}

#[test]
fn a_visitors_mail_keeps_its_own_rules_and_spares_the_members_invitation() {
    let world = site();
    let (_, token) = hedy_adds_neo(&world);
    let shown = (world.login()).change_for(
        world.badge(&token),
        neo(&world).id,
        &Change::Invite { by_mail: false },
    );
    let mailed = ask_on_the_page(&world).unwrap();
    world.enrol(&code_in(&shown.unwrap().unwrap().url));
    // Without `mail_recovery`, mail enrols only a first device.
    refused(world.login().invited(&mailed), Refusal::UnknownCode);
    assert!(ask_on_the_page(&world).is_none());
}

#[test]
fn the_address_of_a_dismissed_member_invites_nobody_even_after_her_return() {
    let losses: [fn(&World, UserId); 5] = [
        |world, hedy| {
            world.login().disable(hedy).unwrap();
            world.login().enable(hedy).unwrap();
        },
        |world, hedy| world.login().remove(hedy).unwrap(),
        |world, hedy| {
            world.put_into(hedy, &["staff"]);
            world.put_into(hedy, &["desk"]);
        },
        |world, _| {
            let login = world.login();
            let phone = ["phone".to_owned()];
            login
                .revoke(&login.named("hedy").unwrap(), &phone, Ending::Lost)
                .unwrap();
        },
        // The user is out of her reach.
        |world, _| world.put_into(neo(world).id, &["admins"]),
    ];
    for (at, lose) in losses.into_iter().enumerate() {
        let world = site();
        let (hedy, _) = hedy_adds_neo(&world);
        lose(&world, hedy);
        assert!(ask_on_the_page(&world).is_none(), "{at}");
        says(
            world.login().invite(neo(&world).id, HOUR, true),
            UNCONFIRMED,
        );
        // A list confirms nothing, since it may be a copy of what the login has.
        let lists = [
            Person::named("neo"),
            with_address(PRIVATE),
            with_address(&PRIVATE.to_uppercase()),
        ];
        for (listed, by_mail) in lists.into_iter().zip([false, true, true]) {
            let (changes, invitations) = import(&world, listed, by_mail);
            assert!(
                invitations.is_empty() && changes.warnings[0].contains(UNCONFIRMED),
                "{at}"
            );
        }
        let source = world
            .login()
            .provenance(&neo(&world))
            .unwrap()
            .address
            .unwrap();
        assert_eq!((&*source.given_by, source.needs_confirming), ("hedy", true));
        // An invitation from hand to hand does not need the address.
        world.login().invite(neo(&world).id, HOUR, false).unwrap();
    }
}

#[test]
fn an_address_stays_good_while_its_giver_only_gains_groups() {
    let world = site();
    let (hedy, _) = hedy_adds_neo(&world);
    world.put_into(hedy, &["desk", "staff"]);
    assert!(ask_on_the_page(&world).is_some());
}

#[test]
fn whoever_confirms_the_address_answers_for_it() {
    type Way = fn(&World);
    let ways: [(Way, &str); 2] = [
        (
            |world| drop(world.login().save(&with_address(PRIVATE)).unwrap()),
            "mail",
        ),
        (
            |world| {
                let (_, token) = enter(world, "max", &["desk"]);
                let confirm = |address: &str| {
                    let change = Change::ConfirmAddress(address.to_owned());
                    world
                        .login()
                        .change_for(world.badge(&token), neo(world).id, &change)
                };
                says(confirm("seen@example.org"), "has another mail address");
                confirm(PRIVATE).unwrap();
            },
            "mail to an address from console max",
        ),
    ];
    for (confirm, maker) in ways {
        let world = site();
        let (hedy, _) = hedy_adds_neo(&world);
        world.login().disable(hedy).unwrap();
        confirm(&world);
        let events = world.login().events(Some(neo(&world).id), 9).unwrap();
        assert!(
            events
                .iter()
                .any(|one| one.detail == Some(format!("email \"{PRIVATE}\" confirmed")))
        );
        world.enrol(&ask_on_the_page(&world).unwrap());
        let devices = world.login().devices(neo(&world).id).unwrap();
        assert_eq!(devices[0].added_by.for_people(), maker);
    }
}

#[test]
fn another_address_in_a_list_replaces_the_one_from_the_console() {
    let world = site();
    let (hedy, _) = hedy_adds_neo(&world);
    world.login().disable(hedy).unwrap();
    let (_, invitations) = import(&world, with_address("neo@example.org"), true);
    assert_eq!(invitations[0].maker, Maker::Operator);
    assert!(
        world
            .login()
            .provenance(&neo(&world))
            .unwrap()
            .address
            .is_none()
    );
}

#[test]
fn an_administrator_gives_an_address_only_by_changing_it() {
    let world = site();
    hedy_adds_neo(&world);
    let (_, token) = enter(&world, "ada", &["root"]);
    let giver_after = |address| {
        let order = UserOrder::Describe(described("neo", address));
        let user = world
            .login()
            .administer(world.badge(&token), neo(&world).id, &order, None);
        let source = world.login().provenance(&user.unwrap()).unwrap().address;
        source.map(|source| source.given_by)
    };
    assert_eq!(giver_after(PRIVATE).unwrap(), "hedy");
    assert_eq!(giver_after("neo@example.org").unwrap(), "ada");
    assert_eq!(giver_after(""), None);
    giver_after("neo@example.org");
    world.login().remove(neo(&world).id).unwrap();
    assert_eq!(world.count("site WHERE name LIKE 'address:%'"), 0);
}

#[test]
fn a_promotion_needs_the_version_that_showed_what_came_through_the_help_desk() {
    let world = site();
    hedy_adds_neo(&world);
    let (_, token) = enter(&world, "ada", &["root"]);
    let look = || world.login().provenance(&neo(&world)).unwrap();
    let order = |group, seen: Option<&str>| {
        (world.login()).administer(world.badge(&token), neo(&world).id, &join(group), seen)
    };
    order("staff", None).unwrap();
    let first = look();
    assert_eq!(
        first.through_help_desk,
        [format!("the mail address {PRIVATE} was given by hedy")]
    );
    for group in ["root", "desk", "Admins"] {
        says(order(group, None), "you have not been shown that");
    }

    // A device that comes between the look and the click was not seen. Its descendants count after it has gone.
    let phone = world.enrol(&ask_on_the_page(&world).unwrap());
    says(
        order("root", Some(&first.version)),
        "has changed since you looked",
    );
    assert!(look().through_help_desk[0].ends_with(") came by a mail address that hedy gave"));
    world.add(&phone);
    let first_device = [phone.name.id().to_string()];
    world
        .login()
        .revoke(&neo(&world), &first_device, Ending::Replaced)
        .unwrap();
    let second = look();
    assert_eq!(second.through_help_desk.len(), 2);
    assert!(second.through_help_desk[0].contains("goes back to a device that came by"));

    let promoted = Person {
        groups: Some(vec!["root".to_owned()]),
        ..with_address(PRIVATE)
    };
    let people = [promoted, Person::named("ada"), Person::named("hedy")];
    let planned = world.login().changes_by(List {
        people: &people,
        ..List::default()
    });
    let expected = second
        .through_help_desk
        .iter()
        .map(|doubt| format!("neo joins the group root, and {doubt}"));
    assert_eq!(planned.unwrap().warnings, Vec::from_iter(expected));
    assert!(order("root", Some(&second.version)).unwrap().is_in("root"));
}
