//! What a caller learns after a lost reply, and that a repeated change is made once.

use super::administering::{known_apps, new_console_user};
use super::fixture::{LoginFixture, RIGHT_PIN, TestPhone, assert_error_contains};
use super::flow_helpers::{full_instance, with_all_features};
use crate::SecretText;
use crate::administration::{AdminAppRequest, AdminUserRequest};
use crate::api::{OwnApprovalRequest, PinPurpose};
use crate::change_receipts::ChangeReceipt;
use crate::help_desk::{FRESH_PIN_WINDOW, HelpDeskChange, MemberCredentials};

fn for_change<'a>(
    fixture: &'a LoginFixture,
    token: &'a SecretText,
    id: &'a SecretText,
) -> MemberCredentials<'a> {
    MemberCredentials {
        change_id: Some(id),
        ..fixture.member_credentials(token)
    }
}

fn receipt(fixture: &LoginFixture, token: &SecretText, id: &SecretText) -> Option<ChangeReceipt> {
    let credentials = for_change(fixture, token, id);
    fixture.login().change_receipt(credentials).unwrap()
}

#[test]
fn a_repeated_change_does_not_undo_a_later_one() {
    let fixture = full_instance();
    let (_, ada) = new_console_user(&fixture, "ada", &["root"]);
    let kim = fixture.enrol_user("kim", &[]).name.user();
    let change = |id: &SecretText, change| {
        let credentials = for_change(&fixture, &ada, id);
        fixture
            .login()
            .change_user_as_member(credentials, kim, &change)
    };
    let administer = |id: &SecretText, request| {
        let credentials = for_change(&fixture, &ada, id);
        fixture
            .login()
            .administer_user(credentials, kim, &request, None)
    };
    let [enable, disable, join, leave] = [(); 4].map(|()| SecretText::random_long());

    change(&enable, HelpDeskChange::Enable).unwrap();
    change(&disable, HelpDeskChange::Disable).unwrap();
    assert_error_contains(change(&enable, HelpDeskChange::Enable), "made before");

    administer(&join, AdminUserRequest::Join("ops".to_owned())).unwrap();
    administer(&leave, AdminUserRequest::Leave("ops".to_owned())).unwrap();
    assert_error_contains(
        administer(&join, AdminUserRequest::Join("ops".to_owned())),
        "made before",
    );

    let without_id = MemberCredentials {
        change_id: None,
        ..fixture.member_credentials(&ada)
    };
    assert_error_contains(
        (fixture.login()).change_user_as_member(without_id, kim, &HelpDeskChange::Enable),
        "the change has no id",
    );

    let kim = fixture.login().require_user("kim").unwrap();
    assert!(kim.is_disabled() && !kim.is_in("ops"));
}

/// A restart of the server or a fail-over is a likely cause of a lost reply, and the member's token survives it.
#[test]
fn a_receipt_survives_a_restart_of_postgres() {
    let fixture = with_all_features(LoginFixture::on_postgres());
    let (_, ada) = new_console_user(&fixture, "ada", &["root"]);
    let kim = fixture.enrol_user("kim", &[]).name.user();
    let id = SecretText::random_long();
    let invite = || {
        let change = HelpDeskChange::Invite { by_mail: false };
        let credentials = for_change(&fixture, &ada, &id);
        fixture
            .login()
            .change_user_as_member(credentials, kim, &change)
    };

    let made = invite().unwrap().unwrap();
    fixture.execute_sql("UPDATE meta SET era = DEFAULT");
    assert_error_contains(invite(), "made before");
    let shown = receipt(&fixture, &ada, &id);
    assert!(matches!(shown, Some(ChangeReceipt::Invitation { url, .. }) if url.0 == made.url.0));
}

#[test]
fn a_receipt_shows_its_secret_only_to_its_member_until_their_next_change_or_for_five_minutes() {
    let fixture = full_instance();
    let (_, ada) = new_console_user(&fixture, "ada", &["root"]);
    let (_, bob) = new_console_user(&fixture, "bob", &["root"]);
    let known = known_apps(&fixture);
    let replace = |id: &SecretText| {
        let credentials = for_change(&fixture, &ada, id);
        let outcome = fixture.login().administer_app(
            &known,
            credentials,
            "shop",
            &AdminAppRequest::NewSecret,
            None,
        );
        outcome.map(|outcome| outcome.secret.unwrap())
    };
    let [first, second] = [(); 2].map(|()| SecretText::random_long());

    assert!(receipt(&fixture, &ada, &first).is_none());
    let made = replace(&first).unwrap();
    assert_error_contains(replace(&first), "made before");
    let shown = receipt(&fixture, &ada, &first);
    assert!(
        matches!(shown, Some(ChangeReceipt::ClientSecret { secret, .. }) if secret.0 == made.0)
    );
    assert!(receipt(&fixture, &bob, &first).is_none());

    replace(&second).unwrap();
    assert!(matches!(
        receipt(&fixture, &ada, &first),
        Some(ChangeReceipt::Made)
    ));
    assert!(matches!(
        receipt(&fixture, &ada, &second),
        Some(ChangeReceipt::ClientSecret { .. })
    ));
    fixture.advance_clock(FRESH_PIN_WINDOW);
    assert!(matches!(
        receipt(&fixture, &ada, &second),
        Some(ChangeReceipt::Made)
    ));
}

#[test]
fn only_the_device_that_approved_a_terminal_learns_of_it() {
    let fixture = full_instance();
    let [kim, lee] = ["kim", "lee"].map(|name| fixture.enrol_user(name, &[]));
    let (_, code) = fixture.terminal("shop", "").unwrap();
    let ask = |phone: &TestPhone| {
        let asked = OwnApprovalRequest {
            device: phone.name.clone(),
            code: SecretText(code.0.to_lowercase()),
        };
        fixture.login().own_approval(&asked).unwrap()
    };
    assert!(ask(&kim).is_none());

    let approve = PinPurpose::Approve { code: code.clone() };
    fixture.type_pin(&kim, RIGHT_PIN, approve).unwrap();
    assert!(ask(&kim).is_some_and(|receipt| receipt.terminal && receipt.application == "shop"));
    assert!(ask(&lee).is_none());
}
