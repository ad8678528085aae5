//! The verifier decides each order of the help desk, by the member's own token.

use super::site::{site, text};
use super::world::{Phone, World, code_in, refused, says};
use crate::help_desk::{Change, Newcomer, SESSION_LIFE};
use crate::ids::{Maker, UserId};
use crate::settings::Settings;
use crate::{Browser, Ending, Refusal, Result, Secret};

const INVITE: Change = Change::Invite { by_mail: false };

struct Member {
    phone: Phone,
    browser: Browser,
    token: Secret,
}

impl Member {
    fn of(world: &World) -> Self {
        let phone = world.person("hedy", &["desk"]);
        let browser = world.sign_in(&phone);
        let token = world.console_token(&browser);
        Self {
            phone,
            browser,
            token,
        }
    }

    fn invite(&self, world: &World, user: UserId) -> Result<Secret> {
        let invited = world
            .login()
            .change_for(world.badge(&self.token), user, &INVITE)?;
        Ok(code_in(&invited.unwrap().url))
    }

    fn add(&self, world: &World, name: &str, email: &str) -> Result<()> {
        let [name, full_name, email] = [name, "A Name", email].map(str::to_owned);
        let new = Newcomer {
            name,
            full_name,
            email,
        };
        world
            .login()
            .add_for(world.badge(&self.token), &new, false)
            .map(drop)
    }
}

#[test]
fn the_device_names_the_member_who_invited_it() {
    let world = site();
    let hedy = Member::of(&world);
    let kim = world.user("kim").id;
    world.enrol(&hedy.invite(&world, kim).unwrap());
    let maker = world.login().devices(kim).unwrap().remove(0).added_by;
    assert_eq!(maker.for_people(), "console hedy");
    assert_eq!(maker.to_string().parse::<Maker>().unwrap(), maker);
}

#[test]
fn an_invitation_ends_with_its_makers_right_and_does_not_come_back() {
    let losses: [fn(&World, UserId, UserId); 5] = [
        |world, hedy, _| {
            world.login().disable(hedy).unwrap();
            world.login().enable(hedy).unwrap();
        },
        |world, hedy, _| world.login().remove(hedy).unwrap(),
        |world, hedy, _| {
            world.put_into(hedy, &["staff"]);
            world.put_into(hedy, &["desk"]);
        },
        |world, _, _| {
            let login = world.login();
            login
                .revoke(&login.named("hedy").unwrap(), &[], Ending::Lost)
                .unwrap();
        },
        |world, _, kim| {
            world.put_into(kim, &["admins"]);
            world.put_into(kim, &["staff"]);
        },
    ];
    for (at, lose) in losses.into_iter().enumerate() {
        let world = site();
        let hedy = Member::of(&world);
        let kim = world.user("kim").id;
        let code = hedy.invite(&world, kim).unwrap();
        // Its device has its shares already, and lacks only the first login.
        let phone = world.claim(&code).unwrap();
        lose(&world, hedy.phone.name.user(), kim);
        assert!(world.login().invited(&code).is_err(), "{at}");
        assert!(
            world.sign_in_at(&mut Browser::default(), &phone).is_err(),
            "{at}"
        );
    }
}

#[test]
fn a_reload_that_takes_the_help_desks_right_ends_its_invitations_for_good() {
    let changes: [fn(&mut Settings); 4] = [
        |settings| settings.help_desk = None,
        |settings| {
            settings
                .help_desk
                .as_mut()
                .unwrap()
                .protected_groups
                .push("staff".to_owned())
        },
        |settings| settings.apps.retain(|app| app.id != "console"),
        |settings| settings.apps[2].groups = vec!["seniors".to_owned()],
    ];
    for change in changes {
        let mut world = site();
        let hedy = Member::of(&world);
        let kim = world.user("kim").id;
        world.put_into(kim, &["staff"]);
        let code = hedy.invite(&world, kim).unwrap();
        let apps = world.settings.apps.clone();
        let desk = world.settings.help_desk.clone();
        world.login().follow_help_desk(desk.as_ref()).unwrap();
        world.login().invited(&code).unwrap();
        change(&mut world.settings);
        world.login().follow_help_desk(desk.as_ref()).unwrap();
        (world.settings.apps, world.settings.help_desk) = (apps, desk);
        refused(world.login().invited(&code), Refusal::UnknownCode);
    }
}

#[test]
fn the_help_desk_changes_neither_its_members_nor_a_protected_group() {
    let world = site();
    let hedy = Member::of(&world);
    let revoke = Change::Revoke {
        device: "phone".to_owned(),
        lost: true,
    };
    for (name, group, why) in [
        ("ada", "admins", "protected group admins"),
        ("eva", "Admins", "protected group admins"),
        ("max", "desk", "belongs to the help desk"),
    ] {
        let user = world.person(name, &["staff", group]).name.user();
        for change in [&INVITE, &Change::Disable, &Change::Enable, &revoke] {
            says(
                world
                    .login()
                    .change_for(world.badge(&hedy.token), user, change),
                why,
            );
        }
    }
    let kim = world.person("kim", &["staff"]).name.user();
    for change in [&Change::Disable, &Change::Enable, &INVITE, &revoke] {
        world
            .login()
            .change_for(world.badge(&hedy.token), kim, change)
            .unwrap();
    }
    let events = ["user-disabled", "user-enabled"].map(|what| world.events(what));
    assert_eq!(events, [1, 1]);
}

#[test]
fn only_a_members_fresh_token_for_the_console_gives_orders() {
    let world = site();
    let hedy = Member::of(&world);
    let member = |token: &Secret| world.login().member(world.badge(token));
    let outsider = world.console_token(&world.sign_in(&world.person("kim", &["staff"])));
    refused(member(&outsider), Refusal::NotAllowed);
    let of_the_shop = world.tokens(&hedy.browser, "shop", "openid");
    says(
        member(&Secret(text(&of_the_shop["access_token"]).to_owned())),
        "was for the application shop",
    );
    refused(member(&Secret::long()), Refusal::SignedOut);

    world.wait(SESSION_LIFE - 1);
    assert_eq!(member(&hedy.token).unwrap().name, "hedy");
    world.wait(1);
    refused(
        member(&world.console_token(&hedy.browser)),
        Refusal::SignedOut,
    );

    let browser = world.sign_in(&hedy.phone);
    let token = world.console_token(&browser);
    member(&token).unwrap();
    world.login().sign_out(&browser).unwrap();
    refused(member(&token), Refusal::SignedOut);
}

#[test]
fn the_help_desk_adds_nobody_who_could_pass_for_another() {
    let world = site();
    let hedy = Member::of(&world);
    hedy.add(&world, "ölaf", "öl@müller.example").unwrap();
    for (name, email, why) in [
        ("new", "Öl@MÜLLER.example", "ölaf has this mail address"),
        (
            "new",
            "öl@xn--mller-kva.example",
            "ölaf has this mail address",
        ),
        ("O\u{308}LAF", "new@example.com", "ölaf has this name"),
        ("ｈｅｄｙ", "new@example.com", "hedy has this name"),
        ("h\u{435}dy", "new@example.com", "hedy has this name"),
        ("hedy@example.com", "new@example.com", "hedy has this name"),
        ("he\u{34f}dy", "new@example.com", "U+034F"),
    ] {
        says(hedy.add(&world, name, email), why);
    }
    hedy.add(&world, "Ann Boss", "").unwrap();
    says(hedy.add(&world, "Ann  Boss", ""), "Ann Boss has this name");
    hedy.add(&world, "olaf", "ol@muller.example").unwrap();
}
