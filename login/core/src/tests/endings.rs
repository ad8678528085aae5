//! What has ended does not come back, and no name passes for another.

use super::world::{RIGHT, SIGN_IN, World, code_in, refused, says};
use crate::api::DeviceName;
use crate::invitations::{Verified, Who};
use crate::stock::Authenticated;
use crate::{Ending, HOUR, Listing, Refusal, Result, Secret};

fn verified(world: &World, who: Who<'_>) -> Result<Secret> {
    let order = Verified {
        who,
        label: None,
        redirect: None,
        expires: None,
    };
    Ok(code_in(
        &world
            .login()
            .invite_verified(&world.settings.apps[0], &order)?
            .url,
    ))
}

#[test]
fn enabling_a_user_revives_no_token() {
    let world = World::new();
    let phone = world.enrol(&world.invite("alice"));
    let token = world.token(&world.sign_in(&phone)).unwrap();
    world.userinfo(&token).unwrap();
    world.login().disable(phone.name.user()).unwrap();
    assert_eq!(world.count("code"), 0);
    world.login().enable(phone.name.user()).unwrap();
    says(world.userinfo(&token), "invalid_token");
}

#[test]
fn a_list_blocks_while_it_names_and_is_never_passed_on() {
    let world = World::new();
    let phone = world.enrol(&world.invite("alice"));
    let master = &world.settings.master;
    let token = world.token(&world.sign_in(&phone)).unwrap();
    let list = |named: &[_], listing| {
        world
            .login()
            .heed_list(master, "one", named, listing)
            .unwrap()
    };
    list(&[phone.name.id()], Listing::Whole(crate::Seconds::MAX));
    list(&[], Listing::Part);
    refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Revoked);
    assert_eq!(world.login().owed(master).unwrap(), []);
    list(&[], Listing::Whole(crate::Seconds::MAX));
    world.sign_in(&phone);
    says(world.userinfo(&token), "invalid_token");

    list(&[phone.name.id()], Listing::Whole(crate::Seconds::MAX));
    world
        .login()
        .revoke(&world.user("alice"), &[], Ending::Lost)
        .unwrap();
    list(&[], Listing::Whole(crate::Seconds::MAX));
    refused(world.type_pin(&phone, RIGHT, SIGN_IN), Refusal::Revoked);
    assert_eq!(world.login().owed(master).unwrap(), [phone.name.id()]);
}

#[test]
fn who_added_whom_is_followed_through_a_removed_device() {
    let world = World::new();
    let first = world.enrol(&world.invite("alice"));
    let between = world.add(&first);
    world.add(&between);
    let last = || {
        world
            .login()
            .devices(first.name.user())
            .unwrap()
            .pop()
            .unwrap()
    };
    world
        .login()
        .end(between.name.id(), Ending::Replaced)
        .unwrap();
    assert_eq!(
        (last().descends_from, last().after_revoked),
        (Some(first.name.id()), false)
    );
    world.login().end(first.name.id(), Ending::Lost).unwrap();
    assert_eq!((last().descends_from, last().after_revoked), (None, true));
}

#[test]
fn cleaning_revokes_a_late_enrolment_by_an_early_invitation_and_moves_the_page() {
    let world = World::new();
    let seen = world.invite("ann");
    let from = world.now.get();
    world.wait(2);
    let thief = world.enrol(&seen);
    let later = world.enrol(&world.invite("bob"));
    let pages = [(); 2].map(|()| {
        world.login().clean(from, from + 1, false).unwrap();
        world.login().page()
    });
    refused(world.type_pin(&thief, RIGHT, SIGN_IN), Refusal::Revoked);
    world.sign_in(&later);
    assert_ne!(pages[0], pages[1]);
    assert!(
        world
            .login()
            .invite(world.user("ann").id, HOUR, false)
            .unwrap()
            .url
            .0
            .starts_with(&format!("{}#code=", pages[1]))
    );
}

#[test]
fn a_stock_enrolment_only_moves_forward_and_ends_with_its_invitation() {
    for end in ["itself", "invite", "revoke", "clean"] {
        let world = World::new();
        let code = world.invite("ann");
        let from = world.now.get();
        let key = vec![1; 128];
        world.wait(2);
        let login = world.login();
        let app = &world.settings.apps[0];
        let token = login.stock_confirm("ann", &code).unwrap();
        let mpin_id = login
            .stock_register("ann", &token, key.clone(), "")
            .unwrap()
            .mpin_id;
        match end {
            "invite" => drop(world.invite("ann")),
            "revoke" => login.revoke(&world.user("ann"), &[], Ending::Lost).unwrap(),
            "clean" => drop(login.clean(from, from + 1, false).unwrap()),
            _ => {}
        }
        let again = login
            .stock_pass1(
                DeviceName {
                    mpin_id,
                    public_key: key.clone(),
                },
                &[],
                false,
            )
            .and_then(|_| {
                let ticket = login.stock_pass2(&mpin_id, Vec::new()).unwrap();
                let Ok(Authenticated::RegisterAgain(token)) =
                    login.stock_authenticate(app, &ticket)
                else {
                    panic!("{end}");
                };
                assert_eq!(end, "itself");
                login.stock_register("ann", &token, key, "")
            });
        refused(again, Refusal::UnknownCode);
    }
}

#[test]
fn a_program_names_a_user_exactly_or_by_sub_and_no_name_is_a_sub() {
    let mut world = World::new();
    let phone = world.enrol(&world.invite("kate"));
    let password = world
        .type_pin(&phone, RIGHT, super::world::PASSWORD)
        .unwrap()
        .accepted
        .code
        .unwrap();
    let redeem = |name| {
        world
            .login()
            .redeem_password(&world.settings.apps[0], name, &password)
    };
    for name in ["\u{212a}ate", "kate\u{a0}", "kate\n", " kate"] {
        says(
            verified(&world, Who::Name(name)),
            "resembles an existing name",
        );
        refused(redeem(name), Refusal::UnknownCode);
    }
    redeem("KATE").unwrap();
    says(
        verified(&world, Who::Name("Kate@Example.com")),
        "send that user's name as userId, or their sub",
    );
    let sub = phone.name.user();
    for name in [sub.to_string(), sub.to_string().to_uppercase()] {
        says(verified(&world, Who::Name(&name)), "another user's `sub`");
    }
    for who in [Who::Name("Kate"), Who::Sub(sub)] {
        assert_eq!(
            world
                .login()
                .invited(&verified(&world, who).unwrap())
                .unwrap()
                .user,
            sub
        );
    }
    let code = verified(&world, Who::Sub(sub)).unwrap();
    world.settings.apps[0].secret_sha256 = Some(crate::random());
    refused(world.claim(&code), Refusal::UnknownCode);
    let code = verified(&world, Who::Sub(sub)).unwrap();
    world.settings.apps[0].may_enrol = false;
    refused(world.claim(&code), Refusal::UnknownCode);
}
