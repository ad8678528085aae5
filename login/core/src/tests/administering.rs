//! What an administrator may order, and what nobody may.

use serde_json::{Value, json};

use super::site::{app, site};
use super::world::{World, code_in, refused, says};
use crate::administration::{AppOrder, Ordered, Terms, UserOrder};
use crate::help_desk::{Change, Newcomer, PIN_IS_FRESH};
use crate::ids::UserId;
use crate::imports::List;
use crate::registry::{AppChange, KnownApps};
use crate::settings::App;
use crate::users::Person;
use crate::{Refusal, Result, Secret, User};

const INVITE: Change = Change::Invite { by_mail: false };

/// A new user with these groups, and their token for the console.
pub(super) fn enter(world: &World, name: &str, groups: &[&str]) -> (UserId, Secret) {
    let phone = world.person(name, groups);
    (
        phone.name.user(),
        world.console_token(&world.sign_in(&phone)),
    )
}

fn order(world: &World, token: &Secret, user: UserId, order: &UserOrder) -> Result<User> {
    world
        .login()
        .administer(world.badge(token), user, order, None)
}

/// A verifier's knowledge of the site's applications, each with a secret.
pub(super) fn known_apps(world: &World) -> KnownApps {
    let with_secret = |app: &App| App {
        secret_sha256: Some(base::sha256(app.id.as_bytes())),
        ..app.clone()
    };
    let login = world.login();
    let mut known = login.known_apps(&Vec::from_iter(world.settings.apps.iter().map(with_secret)));
    login.sync_apps(&mut known, AppChange::None).unwrap();
    known
}

fn order_app(world: &World, token: &Secret, id: &str, order: &AppOrder) -> Result<Ordered> {
    let known = known_apps(world);
    world
        .login()
        .order_app(&known, world.badge(token), id, order, None)
}

pub(super) fn join(group: &str) -> UserOrder {
    UserOrder::Join(group.to_owned())
}

fn leave(group: &str) -> UserOrder {
    UserOrder::Leave(group.to_owned())
}

pub(super) fn described(name: &str, email: &str) -> Newcomer {
    let [name, full_name, email] = [name, "", email].map(str::to_owned);
    Newcomer {
        name,
        full_name,
        email,
    }
}

fn terms(table: Value) -> Terms {
    serde_json::from_value(table).unwrap()
}

#[test]
fn the_help_desk_gives_no_administrators_order_and_cannot_touch_one() {
    let world = site();
    let (_, desk) = enter(&world, "hedy", &["desk"]);
    let (ada, _) = enter(&world, "ada", &["root"]);
    let kim = world.user("kim").id;
    let only = "only an administrator can";
    let describe = UserOrder::Describe(described("kim", ""));
    for one in [join("staff"), leave("staff"), UserOrder::Remove, describe] {
        says(order(&world, &desk, kim, &one), only);
    }
    says(order_app(&world, &desk, "shop", &AppOrder::NewSecret), only);
    let login = world.login();
    let badge = world.badge(&desk);
    for change in [INVITE, Change::Disable] {
        says(
            login.change_for(badge, ada, &change),
            "protected group root",
        );
    }
}

#[test]
fn whatever_can_give_somebody_more_needs_a_fresh_pin() {
    let world = site();
    let (_, token) = enter(&world, "ada", &["root"]);
    let kim = world.person("kim", &["admins"]).name.user();
    world.wait(PIN_IS_FRESH - 1);
    order(&world, &token, kim, &join("staff")).unwrap();
    world.wait(1);
    let describe = UserOrder::Describe(described("kim", "new@example.com"));
    for one in [
        join("root"),
        leave("admins"),
        leave("staff"),
        UserOrder::Remove,
        describe,
    ] {
        refused(order(&world, &token, kim, &one), Refusal::StaleRequest);
    }
    let login = world.login();
    let badge = world.badge(&token);
    let confirm = Change::ConfirmAddress("kim@example.com".to_owned());
    for change in [INVITE, Change::Enable, confirm] {
        refused(login.change_for(badge, kim, &change), Refusal::StaleRequest);
    }
    refused(
        login.add_for(badge, &described("new", ""), false),
        Refusal::StaleRequest,
    );
    for one in [AppOrder::NewSecret, AppOrder::Remove] {
        refused(
            order_app(&world, &token, "shop", &one),
            Refusal::StaleRequest,
        );
    }
    login.change_for(badge, kim, &Change::Disable).unwrap();
}

#[test]
fn one_administrator_always_remains() {
    let mut world = site();
    world.settings.apps[2].groups = vec!["insiders".to_owned()];
    let [(ada, token), (bob, bobs)] =
        ["ada", "bob"].map(|name| enter(&world, name, &["root", "insiders"]));
    for one in [leave("root"), leave("insiders"), UserOrder::Remove] {
        says(order(&world, &token, ada, &one), "would lock you out");
    }
    let revoke = Change::Revoke {
        device: "phone".to_owned(),
        lost: true,
    };
    for change in [Change::Disable, revoke] {
        says(
            world.login().change_for(world.badge(&token), ada, &change),
            "would lock you out",
        );
    }
    let removed = order_app(&world, &token, "console", &AppOrder::Remove);
    says(removed, "only an operator");

    // None of that has left a trace, and whoever comes first stays.
    order(&world, &token, bob, &leave("root")).unwrap();
    refused(
        order(&world, &bobs, ada, &leave("root")),
        Refusal::NotAllowed,
    );
}

#[test]
fn an_administrators_invitation_reaches_everybody_and_ends_with_that_right() {
    let world = site();
    let (ada, token) = enter(&world, "ada", &["root", "desk"]);
    let bob = world.person("bob", &["root"]).name.user();
    let made = world.login().change_for(world.badge(&token), bob, &INVITE);
    let code = code_in(&made.unwrap().unwrap().url);
    world.login().invited(&code).unwrap();
    world.put_into(ada, &["desk"]);
    world.put_into(ada, &["root"]);
    refused(world.login().invited(&code), Refusal::UnknownCode);
}

#[test]
fn a_new_name_or_address_passes_for_nobody_elses() {
    let world = site();
    let (_, token) = enter(&world, "ada", &["root"]);
    let kim = world.user("kim").id;
    let describe = |name, email| {
        order(
            &world,
            &token,
            kim,
            &UserOrder::Describe(described(name, email)),
        )
    };
    says(describe("\u{430}da", ""), "ada has this name");
    says(
        describe("kim", "ADA@example.com"),
        "ada has this mail address",
    );
    let changed = describe("Kim", "kim@other.example").unwrap();
    assert_eq!((changed.id, &*changed.name), (kim, "Kim"));
}

#[test]
fn an_order_changes_only_the_keys_that_it_names_in_the_version_that_was_seen() {
    let world = site();
    let (_, token) = enter(&world, "ada", &["root"]);
    let allow = |id, order| order_app(&world, &token, id, &order);
    let shop = &known_apps(&world).apps()[0];
    let change = |seen: &str, table| {
        allow(
            "shop",
            AppOrder::Change {
                seen: seen.to_owned(),
                terms: terms(table),
            },
        )
    };
    for (table, why) in [
        (json!({ "secret_sha256": null }), "cannot be changed"),
        (
            json!({ "redirect": ["javascript:alert(1)"] }),
            "full https URL",
        ),
        (json!({ "colour": "red" }), "unknown field"),
    ] {
        says(change(&shop.version(), table).map(drop), why);
    }
    let ordered = change(&shop.version(), json!({ "name": "Store" })).unwrap();
    let mut expected = json!(shop);
    expected["name"] = json!("Store");
    assert_eq!(json!(known_apps(&world).apps()[0]), expected);
    assert!(ordered.secret.is_none());
    let event = world.login().events(None, 1).unwrap().remove(0);
    let detail = r#"console: name: not set -> "Store""#;
    assert_eq!(
        (&*event.user, event.detail.as_deref()),
        ("ada", Some(detail))
    );
    says(
        change(&shop.version(), json!({})),
        "somebody has changed it",
    );

    let renewed = allow("shop", AppOrder::NewSecret).unwrap();
    assert!(
        renewed
            .command
            .new
            .unwrap()
            .has_secret(&renewed.secret.unwrap().0)
    );
    let add = |public| AppOrder::Add {
        public,
        terms: terms(json!({ "algorithm": shop.algorithm })),
    };
    says(allow("shop", add(false)).map(drop), "already in use");
    assert!(allow("new", add(true)).unwrap().secret.is_none());
}

#[test]
fn of_several_saves_of_one_version_exactly_one_counts() {
    let world = site();
    let tokens = ["ada", "bob", "cid", "dan"].map(|name| (name, enter(&world, name, &["root"]).1));
    // No saver's verifier hears of another's change.
    let known = known_apps(&world);
    let seen = app("shop", &world).version();
    let save = |(name, token): &(&str, Secret)| {
        let order = AppOrder::Change {
            seen: seen.clone(),
            terms: terms(json!({ "groups": [name] })),
        };
        world
            .login()
            .order_app(&known, world.badge(token), "shop", &order, None)
    };
    let outcomes = std::thread::scope(|scope| {
        let saving = tokens.each_ref().map(|one| scope.spawn(|| save(one)));
        saving.map(|thread| thread.join().unwrap())
    });
    let (mut saved, stale): (Vec<_>, Vec<_>) = outcomes.into_iter().partition(Result::is_ok);
    assert_eq!((saved.len(), world.events("app-changed")), (1, 1));
    stale
        .into_iter()
        .for_each(|one| says(one, "somebody has changed it"));
    let winner = saved.remove(0).unwrap().command.new.unwrap();
    assert_eq!(known_apps(&world).apps()[0].groups, winner.groups);
}

#[test]
fn a_group_that_nobody_has_is_doubted_and_its_near_miss_is_named() {
    let world = site();
    let kim = world.user("kim").id;
    world.put_into(kim, &["staff", "team1", "a\"sales"]);
    let login = world.login();
    let doubts = |group: &str| login.doubts_about(&[group.to_owned()]).unwrap().concat();
    assert_eq!(doubts("staff"), "");
    for slip in ["Staff", "/staff", "CORP\\staff", "stafff", "satff"] {
        assert!(doubts(slip).ends_with("did you mean \"staff\"?"), "{slip}");
    }
    for other in ["team2", "sales", "%"] {
        assert!(doubts(other).ends_with("so far"), "{other}");
    }
    let regroup = |join: &str, leave: &str| {
        login.regroup(
            kim,
            &Person::named("kim"),
            &[join.to_owned()],
            &[leave.to_owned()],
        )
    };
    says(regroup("ops", "Staff"), "did you mean \"staff\"?");
    says(regroup("", "team1"), "not a valid name");
    assert_eq!(
        regroup("staff", "team1").unwrap().groups,
        ["staff", "a\"sales"]
    );
    assert_eq!(login.groups().unwrap()["staff"], 1);
    assert_eq!(login.members("staff", 0, 9).unwrap()[0].id, kim);
    assert!(login.members("staff", 1, 9).unwrap().is_empty());

    // An accent that stands apart makes no other group.
    regroup("Bu\u{308}ro", "staff").unwrap();
    assert_eq!(regroup("Büro", "none").unwrap().groups.len(), 2);
    assert_eq!(login.members("Büro", 0, 9).unwrap().len(), 1);
    assert_eq!(regroup("ops", "Büro").unwrap().groups, ["a\"sales", "ops"]);
}

#[test]
fn a_promotion_is_doubted_if_the_help_desk_has_invited_a_device() {
    let world = site();
    assert!(world.login().lacks_an_administrator().unwrap());
    let [(_, desk), (_, root)] =
        [("hedy", "desk"), ("ada", "root")].map(|(name, group)| enter(&world, name, &[group]));
    let kim = world.user("kim");
    let doubts = || world.login().provenance(&kim).unwrap().through_help_desk;
    for (token, expected) in [(&root, 0), (&desk, 1)] {
        let made = world
            .login()
            .change_for(world.badge(token), kim.id, &INVITE);
        world.enrol(&code_in(&made.unwrap().unwrap().url));
        assert_eq!(doubts().len(), expected);
    }

    // A member without a device is no administrator who remains.
    let login = world.login();
    assert!(!login.lacks_an_administrator().unwrap());
    login
        .revoke(&login.named("ada").unwrap(), &[], crate::Ending::Lost)
        .unwrap();
    assert!(login.lacks_an_administrator().unwrap());
}

#[test]
fn an_import_shuts_the_last_administrator_out_only_by_force() {
    let world = site();
    enter(&world, "ada", &["root"]);
    let login = world.login();
    let person = |name, group: &str| Person {
        groups: Some(vec![group.to_owned()]),
        ..Person::named(name)
    };
    let others = Vec::from_iter(["kim", "lou", "max"].map(|name| person(name, "root")));
    for one in &others {
        world.user(&one.name);
    }
    world.user("leaver");
    let plan = |people: &[Person], spared, force| {
        login.changes_by(List {
            people,
            force,
            spared,
        })
    };

    // The others have no device, so they do not count.
    let demoted = [&others[..], &[person("ada", "staff")]].concat();
    for people in [&others, &demoted] {
        says(plan(people, None, false), "shut every administrator out");
        let changes = plan(people, Some(&[]), false).unwrap();
        assert_eq!(changes.disabled, ["leaver"]);
        assert!(!changes.changed.contains(&"ada".to_owned()));
        assert!(changes.skipped[0].contains("such as ada"));
    }
    let forced = plan(&others, None, true).unwrap();
    assert_eq!(forced.disabled, ["ada", "leaver"]);
    assert!(forced.warnings[0].contains("shut every administrator out"));
    let kept = [&others[..], &[person("ada", "root")]].concat();
    assert_eq!(plan(&kept, None, false).unwrap().disabled, ["leaver"]);

    // One who has left does not stay while one who is only demoted can.
    enter(&world, "abe", &["root"]);
    let changes = plan(&demoted, Some(&[]), false).unwrap();
    assert_eq!(changes.disabled, ["abe", "leaver"]);
    assert!(changes.skipped[1].starts_with("ada is left unchanged"));
    assert!(changes.skipped[0].contains("such as ada"));
}
