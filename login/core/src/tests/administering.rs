//! What an administrator may request, and what nobody may.

use serde_json::{Value, json};

use super::fixture::{LoginFixture, assert_error_contains, assert_refusal, code_in};
use super::flow_helpers::{app, full_instance};
use crate::administration::{
    AdminAppRequest, AdminUserRequest, AppRequestOutcome, AppSettingsPatch,
};
use crate::app_registry::{AppChange, KnownApps};
use crate::help_desk::{FRESH_PIN_WINDOW, HelpDeskChange, UserDetails};
use crate::ids::UserId;
use crate::imports::ImportList;
use crate::settings::RegisteredApp;
use crate::users::UserUpdate;
use crate::{LoginRefusal, Result, SecretText, User};

const INVITE: HelpDeskChange = HelpDeskChange::Invite { by_mail: false };

/// A new user with these groups, and their token for the console.
pub(super) fn new_console_user(
    fixture: &LoginFixture,
    name: &str,
    groups: &[&str],
) -> (UserId, SecretText) {
    let phone = fixture.enrol_user(name, groups);
    (
        phone.name.user(),
        fixture.console_token(&fixture.sign_in(&phone)),
    )
}

fn order(
    fixture: &LoginFixture,
    token: &SecretText,
    user: UserId,
    user_request: &AdminUserRequest,
) -> Result<User> {
    fixture
        .login()
        .administer_user(fixture.member_credentials(token), user, user_request, None)
}

/// A verifier's knowledge of the instance's applications, each with a secret.
pub(super) fn known_apps(fixture: &LoginFixture) -> KnownApps {
    let with_secret = |app: &RegisteredApp| RegisteredApp {
        secret_sha256: Some(base::sha256(app.id.as_bytes())),
        ..app.clone()
    };
    let login = fixture.login();
    let mut known = login.known_apps(&Vec::from_iter(
        fixture.settings.apps.iter().map(with_secret),
    ));
    login.sync_apps(&mut known, AppChange::None).unwrap();
    known
}

fn order_app(
    fixture: &LoginFixture,
    token: &SecretText,
    id: &str,
    user_request: &AdminAppRequest,
) -> Result<AppRequestOutcome> {
    let known = known_apps(fixture);
    fixture.login().administer_app(
        &known,
        fixture.member_credentials(token),
        id,
        user_request,
        None,
    )
}

pub(super) fn join(group: &str) -> AdminUserRequest {
    AdminUserRequest::Join(group.to_owned())
}

fn leave(group: &str) -> AdminUserRequest {
    AdminUserRequest::Leave(group.to_owned())
}

pub(super) fn new_user_details(name: &str, email: &str) -> UserDetails {
    let [name, full_name, email] = [name, "", email].map(str::to_owned);
    UserDetails {
        name,
        full_name,
        email,
    }
}

fn terms(table: Value) -> AppSettingsPatch {
    serde_json::from_value(table).unwrap()
}

#[test]
fn the_help_desk_gives_no_administrators_command_and_cannot_touch_one() {
    let fixture = full_instance();
    let (_, desk) = new_console_user(&fixture, "hedy", &["desk"]);
    let (ada, _) = new_console_user(&fixture, "ada", &["root"]);
    let kim = fixture.user("kim").id;
    let only = "only an administrator can";
    let describe = AdminUserRequest::Describe(new_user_details("kim", ""));
    for one in [
        join("staff"),
        leave("staff"),
        AdminUserRequest::Remove,
        describe,
    ] {
        assert_error_contains(order(&fixture, &desk, kim, &one), only);
    }
    assert_error_contains(
        order_app(&fixture, &desk, "shop", &AdminAppRequest::NewSecret),
        only,
    );
    let login = fixture.login();
    let credentials = fixture.member_credentials(&desk);
    for change in [INVITE, HelpDeskChange::Disable] {
        assert_error_contains(
            login.change_user_as_member(credentials, ada, &change),
            "protected group root",
        );
    }
}

#[test]
fn whatever_can_give_somebody_more_needs_a_fresh_pin() {
    let fixture = full_instance();
    let (_, token) = new_console_user(&fixture, "ada", &["root"]);
    let kim = fixture.enrol_user("kim", &["admins"]).name.user();
    fixture.advance_clock(FRESH_PIN_WINDOW - 1);
    order(&fixture, &token, kim, &join("staff")).unwrap();
    fixture.advance_clock(1);
    let describe = AdminUserRequest::Describe(new_user_details("kim", "new@example.com"));
    for one in [
        join("root"),
        leave("admins"),
        leave("staff"),
        AdminUserRequest::Remove,
        describe,
    ] {
        assert_refusal(
            order(&fixture, &token, kim, &one),
            LoginRefusal::StaleRequest,
        );
    }
    let login = fixture.login();
    let credentials = fixture.member_credentials(&token);
    let confirm = HelpDeskChange::ConfirmAddress("kim@example.com".to_owned());
    for change in [INVITE, HelpDeskChange::Enable, confirm] {
        assert_refusal(
            login.change_user_as_member(credentials, kim, &change),
            LoginRefusal::StaleRequest,
        );
    }
    assert_refusal(
        login.add_user_as_member(credentials, &new_user_details("new", ""), &[], false),
        LoginRefusal::StaleRequest,
    );
    for one in [AdminAppRequest::NewSecret, AdminAppRequest::Remove] {
        assert_refusal(
            order_app(&fixture, &token, "shop", &one),
            LoginRefusal::StaleRequest,
        );
    }
    login
        .change_user_as_member(credentials, kim, &HelpDeskChange::Disable)
        .unwrap();
}

#[test]
fn one_administrator_always_remains() {
    let mut fixture = full_instance();
    fixture.settings.apps[2].groups = vec!["insiders".to_owned()];
    let [(ada, token), (bob, bobs)] =
        ["ada", "bob"].map(|name| new_console_user(&fixture, name, &["root", "insiders"]));
    for one in [leave("root"), leave("insiders"), AdminUserRequest::Remove] {
        assert_error_contains(order(&fixture, &token, ada, &one), "would lock you out");
    }
    let revoke = HelpDeskChange::Revoke {
        device: "phone".to_owned(),
        lost: true,
        keep: Vec::new(),
    };
    for change in [HelpDeskChange::Disable, revoke] {
        assert_error_contains(
            fixture
                .login()
                .change_user_as_member(fixture.member_credentials(&token), ada, &change),
            "would lock you out",
        );
    }
    let removed = order_app(&fixture, &token, "console", &AdminAppRequest::Remove);
    assert_error_contains(removed, "only an operator");

    // None of that has left a trace, and whoever comes first stays.
    order(&fixture, &token, bob, &leave("root")).unwrap();
    assert_refusal(
        order(&fixture, &bobs, ada, &leave("root")),
        LoginRefusal::NotAllowed,
    );
}

#[test]
fn an_administrators_invitation_reaches_everybody_and_ends_with_that_right() {
    let fixture = full_instance();
    let (ada, token) = new_console_user(&fixture, "ada", &["root", "desk"]);
    let bob = fixture.enrol_user("bob", &["root"]).name.user();
    let made =
        fixture
            .login()
            .change_user_as_member(fixture.member_credentials(&token), bob, &INVITE);
    let code = code_in(&made.unwrap().unwrap().url);
    fixture.login().read_invitation(&code).unwrap();
    fixture.set_groups(ada, &["desk"]);
    fixture.set_groups(ada, &["root"]);
    assert_refusal(
        fixture.login().read_invitation(&code),
        LoginRefusal::UnknownCode,
    );
}

#[test]
fn a_new_name_or_address_passes_for_nobody_elses() {
    let fixture = full_instance();
    let (_, token) = new_console_user(&fixture, "ada", &["root"]);
    let kim = fixture.user("kim").id;
    let describe = |name, email| {
        order(
            &fixture,
            &token,
            kim,
            &AdminUserRequest::Describe(new_user_details(name, email)),
        )
    };
    assert_error_contains(describe("\u{430}da", ""), "ada has this name");
    assert_error_contains(
        describe("kim", "ADA@example.com"),
        "ada has this email address",
    );
    let changed = describe("Kim", "kim@other.example").unwrap();
    assert_eq!((changed.id, &*changed.name), (kim, "Kim"));
}

#[test]
fn a_command_changes_only_the_keys_that_it_names_in_the_version_that_was_seen() {
    let fixture = full_instance();
    let (_, token) = new_console_user(&fixture, "ada", &["root"]);
    let allow = |id, user_request| order_app(&fixture, &token, id, &user_request);
    let shop = &known_apps(&fixture).apps()[0];
    let change = |seen: &str, table| {
        allow(
            "shop",
            AdminAppRequest::Change {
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
        assert_error_contains(change(&shop.version(), table).map(drop), why);
    }
    let ordered = change(&shop.version(), json!({ "name": "Store" })).unwrap();
    let mut expected = json!(shop);
    expected["name"] = json!("Store");
    assert_eq!(json!(known_apps(&fixture).apps()[0]), expected);
    assert!(ordered.secret.is_none());
    let event = fixture.login().events(None, 1).unwrap().remove(0);
    let detail = r#"console: name: not set -> "Store""#;
    assert_eq!(
        (&*event.user, event.detail.as_deref()),
        ("ada", Some(detail))
    );
    assert_error_contains(
        change(&shop.version(), json!({})),
        "somebody has changed it",
    );

    let renewed = allow("shop", AdminAppRequest::NewSecret).unwrap();
    assert!(
        renewed
            .command
            .new
            .unwrap()
            .has_secret(&renewed.secret.unwrap().0)
    );
    let add = |public| AdminAppRequest::Add {
        public,
        terms: terms(json!({ "algorithm": shop.algorithm })),
    };
    assert_error_contains(allow("shop", add(false)).map(drop), "already in use");
    assert!(allow("new", add(true)).unwrap().secret.is_none());
}

#[test]
fn of_several_saves_of_one_version_exactly_one_counts() {
    let fixture = full_instance();
    let tokens = ["ada", "bob", "cid", "dan"]
        .map(|name| (name, new_console_user(&fixture, name, &["root"]).1));
    // No saver's verifier hears of another's change.
    let known = known_apps(&fixture);
    let seen = app("shop", &fixture).version();
    let save = |(name, token): &(&str, SecretText)| {
        let user_request = AdminAppRequest::Change {
            seen: seen.clone(),
            terms: terms(json!({ "groups": [name] })),
        };
        fixture.login().administer_app(
            &known,
            fixture.member_credentials(token),
            "shop",
            &user_request,
            None,
        )
    };
    let outcomes = std::thread::scope(|scope| {
        let saving = tokens.each_ref().map(|one| scope.spawn(|| save(one)));
        saving.map(|thread| thread.join().unwrap())
    });
    let (mut saved, stale): (Vec<_>, Vec<_>) = outcomes.into_iter().partition(Result::is_ok);
    assert_eq!((saved.len(), fixture.count_events("app-changed")), (1, 1));
    stale
        .into_iter()
        .for_each(|one| assert_error_contains(one, "somebody has changed it"));
    let winner = saved.remove(0).unwrap().command.new.unwrap();
    assert_eq!(known_apps(&fixture).apps()[0].groups, winner.groups);
}

#[test]
fn a_group_that_nobody_has_is_doubted_and_its_near_miss_is_named() {
    let fixture = full_instance();
    let kim = fixture.user("kim").id;
    fixture.set_groups(kim, &["staff", "team1", "a\"sales"]);
    let login = fixture.login();
    let warnings = |group: &str| login.group_warnings(&[group.to_owned()]).unwrap().concat();
    assert_eq!(warnings("staff"), "");
    for slip in ["Staff", "/staff", "CORP\\staff", "stafff", "satff"] {
        assert!(
            warnings(slip).ends_with("did you mean \"staff\"?"),
            "{slip}"
        );
    }
    for other in ["team2", "sales", "%"] {
        assert_eq!(warnings(other), format!("{other:?} is a new group"));
    }
    let regroup = |join: &str, leave: &str| {
        login.update_user_and_groups(
            kim,
            &UserUpdate::named("kim"),
            &[join.to_owned()],
            &[leave.to_owned()],
        )
    };
    assert_error_contains(regroup("ops", "Staff"), "did you mean \"staff\"?");
    assert_error_contains(regroup("", "team1"), "not a valid name");
    assert_eq!(
        regroup("staff", "team1").unwrap().groups,
        ["staff", "a\"sales"]
    );
    assert_eq!(login.groups().unwrap()["staff"], 1);
    assert_eq!(login.group_members("staff", "", 0, 9).unwrap()[0].id, kim);
    assert!(login.group_members("staff", "", 1, 9).unwrap().is_empty());

    // An accent that stands apart makes no other group.
    regroup("Bu\u{308}ro", "staff").unwrap();
    assert_eq!(regroup("Büro", "none").unwrap().groups.len(), 2);
    assert_eq!(login.group_members("Büro", "", 0, 9).unwrap().len(), 1);
    assert_eq!(regroup("ops", "Büro").unwrap().groups, ["a\"sales", "ops"]);
}

#[test]
fn a_promotion_is_doubted_if_the_help_desk_has_invited_a_device() {
    let fixture = full_instance();
    assert!(fixture.login().lacks_an_administrator().unwrap());
    let [(_, desk), (_, root)] = [("hedy", "desk"), ("ada", "root")]
        .map(|(name, group)| new_console_user(&fixture, name, &[group]));
    let kim = fixture.user("kim");
    let warnings = || fixture.login().provenance(&kim).unwrap().through_help_desk;
    for (token, expected) in [(&root, 0), (&desk, 1)] {
        let made = fixture.login().change_user_as_member(
            fixture.member_credentials(token),
            kim.id,
            &INVITE,
        );
        fixture.enrol(&code_in(&made.unwrap().unwrap().url));
        assert_eq!(warnings().len(), expected);
    }

    // A member without a device is no administrator who remains.
    let login = fixture.login();
    assert!(!login.lacks_an_administrator().unwrap());
    login
        .revoke(
            &login.require_user("ada").unwrap(),
            &[],
            crate::DeviceEndReason::Lost,
        )
        .unwrap();
    assert!(login.lacks_an_administrator().unwrap());
}

#[test]
fn an_import_shuts_the_last_administrator_out_only_by_force() {
    let fixture = full_instance();
    new_console_user(&fixture, "ada", &["root"]);
    let login = fixture.login();
    let person = |name, group: &str| UserUpdate {
        groups: Some(vec![group.to_owned()]),
        ..UserUpdate::named(name)
    };
    let others = Vec::from_iter(["kim", "lou", "max"].map(|name| person(name, "root")));
    for one in &others {
        fixture.user(&one.name);
    }
    fixture.user("leaver");
    let plan = |people: &[UserUpdate], spared, force| {
        login.preview_import(ImportList {
            people,
            force,
            spared,
            enables_nobody: false,
        })
    };

    // The others have no device, so they do not count.
    let demoted = [&others[..], &[person("ada", "staff")]].concat();
    for people in [&others, &demoted] {
        assert_error_contains(plan(people, None, false), "lock every administrator out");
        let changes = plan(people, Some(&[]), false).unwrap();
        assert_eq!(changes.disabled, ["leaver"]);
        assert!(!changes.changed.contains(&"ada".to_owned()));
        assert!(changes.skipped[0].contains("such as ada"));
    }
    let forced = plan(&others, None, true).unwrap();
    assert_eq!(forced.disabled, ["ada", "leaver"]);
    assert!(forced.warnings[0].contains("lock every administrator out"));
    let kept = [&others[..], &[person("ada", "root")]].concat();
    assert_eq!(plan(&kept, None, false).unwrap().disabled, ["leaver"]);

    // One who has left does not stay while one who is only demoted can.
    new_console_user(&fixture, "abe", &["root"]);
    let changes = plan(&demoted, Some(&[]), false).unwrap();
    assert_eq!(changes.disabled, ["abe", "leaver"]);
    assert!(changes.skipped[1].starts_with("ada is left unchanged"));
    assert!(changes.skipped[0].contains("such as ada"));
}

#[test]
fn only_an_administrator_adds_a_user_to_groups_and_never_to_a_list_of_them() {
    let fixture = full_instance();
    let [(_, desk), (_, root)] = [("hedy", "desk"), ("ada", "root")]
        .map(|(name, group)| new_console_user(&fixture, name, &[group]));
    let kim = fixture.user("kim").id;
    fixture.set_groups(kim, &["sales, north"]);
    let login = fixture.login();
    let add = |token, groups: &[&str]| {
        let groups = Vec::from_iter(groups.iter().copied().map(str::to_owned));
        let new = new_user_details("new", "");
        login.add_user_as_member(fixture.member_credentials(token), &new, &groups, false)
    };

    assert_error_contains(add(&desk, &["root"]), "only an administrator");
    assert_error_contains(add(&root, &["sales, staff"]), "looks like several groups");
    let join = AdminUserRequest::Join("sales;staff".to_owned());
    assert_error_contains(
        login.administer_user(fixture.member_credentials(&root), kim, &join, None),
        "looks like several groups",
    );

    let groups = ["root", "sales, north", "CN=a,DC=example"];
    assert_eq!(add(&root, &groups).unwrap().user.groups, groups);
}

#[test]
fn an_application_gets_no_list_as_one_group_or_one_address() {
    let fixture = full_instance();
    let (_, token) = new_console_user(&fixture, "ada", &["root"]);
    for (table, why) in [
        (
            json!({ "groups": ["sales, staff"] }),
            "looks like several groups",
        ),
        (
            json!({ "redirect": ["https://a.example/,https://b.example/"] }),
            "looks like several addresses",
        ),
    ] {
        let change = AdminAppRequest::Change {
            seen: known_apps(&fixture).apps()[0].version(),
            terms: terms(table),
        };
        assert_error_contains(order_app(&fixture, &token, "shop", &change).map(drop), why);
    }
}
