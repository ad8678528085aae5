//! The roles of the help desk and of administrators.

use crate::administration::{AdminAppRequest, AdminUserRequest};
use crate::help_desk::{FRESH_PIN_WINDOW, HelpDeskChange};
use crate::tests::administering::{known_apps, new_console_user, new_user_details};
use crate::tests::fixture::{assert_error_contains, assert_refusal, code_in};
use crate::tests::flow_helpers::{full_instance, text};
use crate::tests::gate::rewrite_user;
use crate::{HOUR, LoginRefusal, SecretText, User};

#[test]
fn a_login_that_a_phone_has_approved_gives_no_commands() {
    let mut fixture = full_instance();
    fixture.change_app("console", |console| console.phone = true);
    let phone = fixture.enrol_user("hedy", &["desk"]);
    let login = fixture.login();
    login
        .authenticate_member(
            fixture.member_credentials(&fixture.console_token(&fixture.sign_in(&phone))),
        )
        .unwrap();

    let approved = fixture.approve_a_screen(&phone, "console").unwrap();
    let tokens = login
        .exchange_code_as("console", &approved.code(&login).unwrap())
        .unwrap();
    let token = SecretText(text(&tokens["access_token"]).to_owned());
    assert_refusal(
        login.authenticate_member(fixture.member_credentials(&token)),
        LoginRefusal::SignedOut,
    );
}

#[test]
fn reminders_and_acknowledgements_need_an_administrator_with_a_fresh_pin() {
    let fixture = full_instance();
    let (_, desk) = new_console_user(&fixture, "hedy", &["desk"]);
    let (_, root) = new_console_user(&fixture, "ada", &["root"]);
    let remind = |token| {
        fixture
            .login()
            .remind_newcomers(fixture.member_credentials(token))
    };
    let acknowledge = |token| {
        fixture
            .login()
            .acknowledge_as_admin(fixture.member_credentials(token), 1)
    };

    assert_error_contains(remind(&desk), "only an administrator");
    assert_error_contains(acknowledge(&desk), "only an administrator");
    remind(&root).unwrap();
    assert_error_contains(acknowledge(&root), "acknowledged already");

    fixture.advance_clock(FRESH_PIN_WINDOW);
    assert_refusal(remind(&root), LoginRefusal::StaleRequest);
    assert_refusal(acknowledge(&root), LoginRefusal::StaleRequest);
}

#[test]
fn whoever_may_not_give_a_command_does_not_learn_from_it_that_a_name_is_taken() {
    let fixture = full_instance();
    let (_, desk) = new_console_user(&fixture, "hedy", &["desk"]);
    let kim = fixture.user("kim").id;
    let login = fixture.login();
    let taken = new_user_details("hedy", "");

    assert_error_contains(
        login.add_user_as_member(fixture.member_credentials(&desk), &taken, &[], false),
        "hedy has this name",
    );
    assert_refusal(
        login.add_user_as_member(
            fixture.member_credentials(&SecretText::random_long()),
            &taken,
            &[],
            false,
        ),
        LoginRefusal::SignedOut,
    );
    assert_error_contains(
        login.administer_user(
            fixture.member_credentials(&desk),
            kim,
            &AdminUserRequest::Describe(taken),
            None,
        ),
        "only an administrator",
    );
}

#[test]
fn a_command_holds_only_for_the_secret_or_the_address_that_its_giver_saw() {
    let fixture = full_instance();
    let (_, root) = new_console_user(&fixture, "ada", &["root"]);
    let login = fixture.login();

    let known = known_apps(&fixture);
    let seen = known.apps()[0].version_with_secret();
    let renew = || {
        login.administer_app(
            &known,
            fixture.member_credentials(&root),
            "shop",
            &AdminAppRequest::NewSecret,
            Some(&seen),
        )
    };
    renew().unwrap();
    assert_error_contains(renew(), "somebody has changed it");

    let kim = fixture.user("kim").id;
    let confirm = |address: &str| {
        login.change_user_as_member(
            fixture.member_credentials(&root),
            kim,
            &HelpDeskChange::ConfirmAddress(address.to_owned()),
        )
    };
    confirm("kim@example.com").unwrap();
    assert_error_contains(confirm("kim@other.example"), "has changed in the meantime");
}

#[test]
fn a_right_that_is_gone_is_noticed_at_each_use_even_if_nothing_was_ended() {
    let mut fixture = full_instance();
    fixture.change_app("console", |console| {
        console.groups = vec!["staff".to_owned()]
    });
    let (ada, token) = new_console_user(&fixture, "ada", &["root", "staff"]);
    let login = fixture.login();
    let invitation = login
        .add_user_as_member(
            fixture.member_credentials(&token),
            &new_user_details("kim", "kim@example.com"),
            &[],
            false,
        )
        .unwrap();
    let given = login
        .store
        .given_address(&invitation.user)
        .unwrap()
        .unwrap();
    let rights = || {
        [
            login
                .authenticate_member(fixture.member_credentials(&token))
                .is_ok(),
            login.read_invitation(&code_in(&invitation.url)).is_ok(),
            login.address_may_invite(&given, &invitation.user).unwrap(),
            login.may_administer(&login.require_user("ada").unwrap()),
        ]
    };

    let losses: [fn(&mut User); 3] = [
        |ada| ada.disabled_at = Some(1),
        |ada| ada.groups.retain(|group| group != "root"),
        |ada| ada.groups.retain(|group| group != "staff"),
    ];
    for (row, lose) in losses.into_iter().enumerate() {
        let before = login.require_user("ada").unwrap();
        rewrite_user(&fixture, ada, lose);
        assert_eq!(rights(), [false; 4], "row {row}");
        rewrite_user(&fixture, ada, |user| *user = before);
        assert_eq!(rights(), [true; 4], "row {row}");
    }
}

#[test]
fn an_email_to_a_members_address_needs_the_tenure_in_which_it_was_given() {
    let fixture = full_instance();
    let (hedy, token) = new_console_user(&fixture, "hedy", &["desk"]);
    let login = fixture.login();
    let add = |name, address| {
        login
            .add_user_as_member(
                fixture.member_credentials(&token),
                &new_user_details(name, address),
                &[],
                false,
            )
            .unwrap()
            .user
            .id
    };
    let kim = add("kim", "kim@example.com");
    let code = code_in(&login.invite(kim, HOUR, true).unwrap().url);
    login.read_invitation(&code).unwrap();

    login
        .with_user_lock(hedy, |_| login.store.end_tenures(&[hedy]))
        .unwrap();
    assert_refusal(login.read_invitation(&code), LoginRefusal::UnknownCode);

    // The next address that she gives begins a new tenure.
    add("ann", "ann@example.com");
    assert_error_contains(
        login.invite(kim, HOUR, true),
        "is no longer allowed to invite",
    );
}
