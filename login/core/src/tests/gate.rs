//! Each rule holds by itself. Most are backed by another, or by an ending, so the flows would not show that one is gone.

use base::Hex;
use mpin::MasterSecret;

use super::site::{app, site};
use super::world::{Phone, RIGHT, SIGN_IN, World, code_in, master_of, refused, says};
use crate::access::{Flow, Open};
use crate::api::Purpose;
use crate::help_desk::Change;
use crate::ids::UserId;
use crate::invitations::{Verified, Who};
use crate::records::{Device, Use, User};
use crate::users::Person;
use crate::{DAY, Ending, HOUR, Listing, MINUTE, Refusal, Secret, State};

/// Changes the row and ends nothing, as a verifier of an earlier release may.
pub(super) fn rewrite(world: &World, id: UserId, change: impl FnOnce(&mut User)) {
    let login = world.login();
    let mut user = login.store.user(id).unwrap();
    change(&mut user);
    login.as_user(id, |_| login.store.save_user(&user)).unwrap();
}

fn invitation_by_the_shop(world: &World) -> Secret {
    let order = Verified {
        who: Who::Name("ann"),
        label: None,
        redirect: None,
        expires: None,
    };
    let invited = world.login().invite_verified(app("shop", world), &order);
    code_in(&invited.unwrap().url)
}

#[test]
fn a_device_is_recognised_only_for_its_own_user_and_under_a_current_key() {
    let mut world = site();
    let phone = world.person("kim", &[]);
    let other = world.user("ann").id;
    let device = phone.name.id();
    let kim = phone.name.user();
    let check = |user| {
        world
            .login()
            .check_device(&world.settings.master, device, user)
    };
    check(kim).unwrap();
    refused(check(other), Refusal::Removed);
    world.rotate();
    // The previous key stands in for the current one, and for no other.
    let foreign = master_of(&MasterSecret::random().unwrap());
    refused(
        world.login().check_device(&foreign, device, kim),
        Refusal::Removed,
    );
    let check = || {
        world
            .login()
            .check_device(&world.settings.master, device, kim)
    };
    check().unwrap();
    world.wait(2 * DAY);
    refused(check(), Refusal::Removed);
}

#[test]
fn a_flow_that_is_off_is_refused_without_a_lock_too() {
    let world = site();
    let phone = world.person("kim", &[]);
    let login = world.login();
    let device = phone.name.id();
    let kim = phone.name.user();
    let check = |id| login.check_entry(device, kim, app(id, &world), Flow::Password);
    check("shop").unwrap();
    refused(check("console"), Refusal::NoPasswords);
}

#[test]
fn a_list_that_names_a_device_bars_it_two_moves_later() {
    let mut world = site();
    let first = world.person("kim", &[]);
    let second = world.succeed(&first, Purpose::Renew);
    world.rotate();
    let third = world.succeed(&second, Purpose::Move);
    let master = &world.settings.previous.as_ref().unwrap().master;
    world
        .login()
        .heed_list(master, "one", &[first.name.id()], Listing::Part)
        .unwrap();
    refused(world.type_pin(&third, RIGHT, SIGN_IN), Refusal::Revoked);
}

#[test]
fn an_invitation_and_its_claim_hold_only_for_its_user_while_enabled_and_in_time() {
    let world = site();
    let code = world.invite("kim");
    let kim = world.user("kim").id;
    let ann = world.user("ann").id;
    let login = world.login();
    let Open { code: row, .. } = login.open_code(&code, Use::Enrol).unwrap();
    refused(
        login.as_user(ann, |locked| locked.owner_of(&row).map(drop)),
        Refusal::UnknownCode,
    );

    rewrite(&world, kim, |user| user.disabled_at = Some(1));
    refused(login.invited(&code), Refusal::UnknownCode);
    says(login.invite(kim, HOUR, false), "kim is disabled");
    rewrite(&world, kim, |user| user.disabled_at = None);

    let claimed = world.claim(&code).unwrap().name.id();
    let check = || {
        world
            .login()
            .check_device(&world.settings.master, claimed, kim)
    };
    check().unwrap();
    world.wait(HOUR);
    refused(check(), Refusal::Removed);
}

#[test]
fn a_devices_code_holds_only_while_that_device_is_active_and_its_key_current() {
    let mut world = site();
    let phone = world.person("kim", &[]);
    let made = world.type_pin(&phone, RIGHT, Purpose::AddDevice).unwrap();
    let code = made.accepted.code.unwrap();
    let login = world.login();
    let row = login.store.device(phone.name.id()).unwrap().unwrap();
    for state in [State::Locked, State::Active] {
        let device = Device {
            state,
            ..row.clone()
        };
        login
            .as_user(row.user, |_| login.store.save_device(&device))
            .unwrap();
        assert_eq!(login.invited(&code).is_ok(), state == State::Active);
    }
    drop(login);
    world.settings.master = master_of(&MasterSecret::random().unwrap());
    refused(world.login().invited(&code), Refusal::UnknownCode);
}

#[test]
fn a_members_invitation_holds_only_under_the_help_desk_that_made_it() {
    let mut world = site();
    let token = world.console_token(&world.sign_in(&world.person("hedy", &["desk"])));
    let kim = world.user("kim").id;
    let order = Change::Invite { by_mail: false };
    let invite = || world.login().change_for(world.badge(&token), kim, &order);
    invite().unwrap();
    let code = code_in(&invite().unwrap().unwrap().url);
    assert_eq!(world.count("spent WHERE what = 'inviter'"), 1);

    let before = world.settings.help_desk.clone();
    world.settings.help_desk.as_mut().unwrap().group = "others".to_owned();
    refused(world.login().invited(&code), Refusal::UnknownCode);
    world.settings.help_desk = before;
    world.settings.help_desk.as_mut().unwrap().application = "wiki".to_owned();
    refused(world.login().invited(&code), Refusal::UnknownCode);

    // The console of an earlier release's files names the group itself.
    world.settings.help_desk = None;
    world.login().invited(&code).unwrap();
    rewrite(&world, kim, |user| user.groups = vec!["desk".to_owned()]);
    refused(world.login().invited(&code), Refusal::UnknownCode);
}

#[test]
fn a_code_works_once_and_for_a_minute_and_its_second_use_ends_its_tokens() {
    let world = site();
    let browser = world.sign_in(&world.person("kim", &[]));
    let [code, late] = [(); 2].map(|()| world.silent_code(&browser, "shop", "openid").unwrap());
    let tokens = world.login().buy("shop", &code).unwrap();
    says(world.login().buy("shop", &code), "invalid_grant");
    says(world.login().claims_for(&tokens), "invalid_token");
    world.wait(MINUTE);
    says(world.login().buy("shop", &late), "invalid_grant");
    assert_eq!(world.events("token"), 1);
}

#[test]
fn a_new_pin_ends_the_old_cookie_a_new_address_the_invitations_and_a_revocation_the_permits() {
    let world = site();
    let phone = world.person("kim", &[]);
    let login = world.login();
    let old = world.sign_in(&phone);
    world.sign_in_at(&mut old.clone(), &phone).unwrap();
    assert_eq!(world.silent_code(&old, "shop", "openid"), None);

    let code = world.invite("kim");
    let email = Some("kim@elsewhere.example".to_owned());
    let kim = login
        .save(&Person {
            email,
            ..Person::named("kim")
        })
        .unwrap();
    refused(login.invited(&code), Refusal::UnknownCode);

    login
        .keep_permits(login.today(), &[(phone.name.id(), Hex([7; 48]))])
        .unwrap();
    assert_eq!(world.count("permit"), 1);
    login.revoke(&kim, &[], Ending::Lost).unwrap();
    assert_eq!(world.count("permit"), 0);
}

#[test]
fn what_an_application_may_no_longer_have_does_not_come_back_with_its_right() {
    let mut world = site();
    world.change_app("shop", |shop| shop.may_enrol = true);
    let phone = world.person("kim", &[]);
    let tokens = world.tokens(&world.sign_in(&phone), "shop", "openid");
    let password = world.password(&phone, "shop").unwrap();
    let code = invitation_by_the_shop(&world);
    for is_on in [false, true] {
        world.change_app("shop", |shop| {
            (shop.may_enrol, shop.radius, shop.refresh_tokens) = (is_on, is_on, is_on);
        });
    }
    refused(world.login().invited(&code), Refusal::UnknownCode);
    refused(
        world
            .login()
            .redeem_password(app("shop", &world), "kim", &password),
        Refusal::UnknownCode,
    );

    let code = invitation_by_the_shop(&world);
    for secret in [Some(Hex([1; 32])), None] {
        world.change_app("shop", |shop| shop.secret_sha256 = secret);
    }
    refused(world.login().invited(&code), Refusal::UnknownCode);

    // The chain has ended, so its token is not taken for a copy.
    world.wait(HOUR);
    says(world.login().renew("shop", &tokens, ""), "invalid_grant");
    assert_eq!(world.events("token-reused"), 0);
}

#[test]
fn an_answer_for_one_flow_buys_nothing_of_another() {
    let world = site();
    let phone = world.person("kim", &[]);
    let login = world.login();
    let password_by = |flow| {
        login.as_user(phone.name.user(), |locked| {
            let admitted = locked.admit(phone.name.id(), app("shop", &world), flow)?;
            admitted.password()
        })
    };
    password_by(Flow::Password).unwrap();
    says(password_by(Flow::Code), "asked the gate about one thing");
}

#[test]
fn an_approval_ends_with_its_users_place_in_the_groups_and_does_not_come_back() {
    let mut world = site();
    world.change_app("shop", |shop| shop.groups = vec!["staff".to_owned()]);
    let phone = world.person("kim", &["staff"]);
    let [ended, kept] = ["shop", "wiki"].map(|id| world.approve_a_screen(&phone, id).unwrap());
    for groups in [&[][..], &["staff"]] {
        world.put_into(phone.name.user(), groups);
    }
    refused(ended.code(&world.login()), Refusal::SignedOut);
    kept.code(&world.login()).unwrap();
}

#[test]
fn a_start_ends_the_tokens_of_those_whom_an_application_no_longer_admits() {
    let mut world = site();
    let [inside, outside] = [("kim", "staff"), ("ann", "guests")].map(|(name, group)| {
        world.tokens(
            &world.sign_in(&world.person(name, &[group])),
            "shop",
            "openid",
        )
    });
    world.settings.apps[0].groups = vec!["staff".to_owned()];
    world.login().follow_groups().unwrap();
    world.settings.apps[0].groups.clear();
    world.login().renew("shop", &inside, "").unwrap();
    says(world.login().renew("shop", &outside, ""), "invalid_grant");
}

#[test]
fn a_change_that_takes_no_right_away_ends_nothing() {
    let mut world = site();
    let token = world.console_token(&world.sign_in(&world.person("hedy", &["desk"])));
    let phone = world.person("kim", &[]);
    let kim = phone.name.user();
    let order = Change::Invite { by_mail: false };
    let invited = world.login().change_for(world.badge(&token), kim, &order);
    let tokens = world.tokens(&world.sign_in(&phone), "shop", "openid");
    let password = world.password(&phone, "shop").unwrap();
    world.change_app("shop", |shop| shop.may_enrol = true);
    let of_the_shop = invitation_by_the_shop(&world);

    world.put_into(kim, &["staff"]);
    world.change_app("shop", |shop| shop.phone = false);
    let login = world.login();
    login
        .invited(&code_in(&invited.unwrap().unwrap().url))
        .unwrap();
    login.invited(&of_the_shop).unwrap();
    login.renew("shop", &tokens, "").unwrap();
    login
        .redeem_password(app("shop", &world), "kim", &password)
        .unwrap();
}

#[test]
fn a_further_device_does_not_get_the_label_of_the_one_that_added_it() {
    let world = site();
    let made = world.type_pin(&world.person("kim", &[]), RIGHT, Purpose::AddDevice);
    let code = made.unwrap().accepted.code.unwrap();
    assert_eq!(world.login().invited(&code).unwrap().label, None);
}

#[test]
fn each_thing_that_the_mint_makes_lasts_its_time_and_no_longer() {
    type Make = fn(&World, &Phone);
    let lives: [(_, _, Make); 4] = [
        ("invitation", 5 * MINUTE, |world, phone| {
            world.password(phone, "shop").unwrap();
        }),
        ("invitation", 30 * DAY, |world, phone| {
            let invite = |life| world.login().invite(phone.name.user(), life, false);
            says(invite(30 * DAY + 1), "within the next 30 days");
            invite(30 * DAY).unwrap();
        }),
        ("code", 12 * MINUTE, |world, phone| {
            world.approve_a_screen(phone, "shop").unwrap();
        }),
        ("visit", 90 * DAY, |world, phone| {
            world.tokens(&world.sign_in(phone), "shop", "openid");
        }),
    ];
    for (table, life, make) in lives {
        let world = site();
        make(&world, &world.person("kim", &[]));
        let left = [life - 1, 1].map(|seconds| {
            world.wait(seconds);
            world.login().sweep().unwrap();
            world.count(table)
        });
        assert_eq!(left, [1, 0], "{table} {life}");
    }
}
