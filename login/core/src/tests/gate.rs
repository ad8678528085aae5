//! Each rule of the gate holds by itself. Most are backed by another rule, or by an invalidation, so the flows would
//! not show that one is gone.

use base::Hex;
use mpin::MasterSecret;

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, TestPhone, assert_error_contains, assert_refusal, code_in,
    master_of,
};
use super::flow_helpers::{app, full_instance};
use crate::access::{AccessFlow, ValidSingleUseCode};
use crate::api::PinPurpose;
use crate::help_desk::HelpDeskChange;
use crate::ids::UserId;
use crate::invitations::{Invitee, VerifiedInvitationRequest};
use crate::records::{CodePurpose, DeviceRecord, User};
use crate::users::UserUpdate;
use crate::{
    DAY, DeviceEndReason, DeviceState, HOUR, LoginRefusal, MINUTE, RevocationListExtent, SecretText,
};

/// Changes the row and ends nothing, as a verifier of an earlier release may.
pub(super) fn rewrite_user(fixture: &LoginFixture, id: UserId, change: impl FnOnce(&mut User)) {
    let login = fixture.login();
    let mut user = login.store.user(id).unwrap();
    change(&mut user);
    login
        .with_user_lock(id, |_| login.store.save_user(&user))
        .unwrap();
}

fn invitation_by_the_shop(fixture: &LoginFixture) -> SecretText {
    let order = VerifiedInvitationRequest {
        invitee: Invitee::Name("ann"),
        label: None,
        redirect: None,
        expires: None,
    };
    let invited = fixture
        .login()
        .invite_verified(app("shop", fixture), &order);
    code_in(&invited.unwrap().url)
}

#[test]
fn a_device_is_recognised_only_for_its_own_user_and_under_a_current_key() {
    let mut fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let other = fixture.user("ann").id;
    let device = phone.name.id();
    let kim = phone.name.user();
    let check = |user| {
        fixture
            .login()
            .check_device(&fixture.settings.master, device, user)
    };
    check(kim).unwrap();
    assert_refusal(check(other), LoginRefusal::Removed);
    fixture.rotate();
    // The previous key stands in for the current one, and for no other.
    let foreign = master_of(&MasterSecret::random().unwrap());
    assert_refusal(
        fixture.login().check_device(&foreign, device, kim),
        LoginRefusal::Removed,
    );
    let check = || {
        fixture
            .login()
            .check_device(&fixture.settings.master, device, kim)
    };
    check().unwrap();
    fixture.advance_clock(2 * DAY);
    assert_refusal(check(), LoginRefusal::Removed);
}

#[test]
fn a_flow_that_is_off_is_refused_without_a_lock_too() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let login = fixture.login();
    let device = phone.name.id();
    let kim = phone.name.user();
    let check = |id| login.check_admission(device, kim, app(id, &fixture), AccessFlow::Password);
    check("shop").unwrap();
    assert_refusal(check("console"), LoginRefusal::NoPasswords);
}

#[test]
fn a_list_that_names_a_device_bars_it_two_moves_later() {
    let mut fixture = full_instance();
    let first = fixture.enrol_user("kim", &[]);
    let second = fixture.replace_device(&first, PinPurpose::Renew);
    fixture.rotate();
    let third = fixture.replace_device(&second, PinPurpose::Move);
    let master = &fixture.settings.previous.as_ref().unwrap().master;
    fixture
        .login()
        .apply_revocation_list(
            master,
            "one",
            &[first.name.id()],
            RevocationListExtent::Partial,
        )
        .unwrap();
    assert_refusal(
        fixture.type_pin(&third, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Revoked,
    );
}

#[test]
fn an_invitation_and_its_claim_hold_only_for_its_user_while_enabled_and_in_time() {
    let fixture = full_instance();
    let code = fixture.invite("kim");
    let kim = fixture.user("kim").id;
    let ann = fixture.user("ann").id;
    let login = fixture.login();
    let ValidSingleUseCode { code: row, .. } =
        login.validate_code(&code, CodePurpose::Enrol).unwrap();
    assert_refusal(
        login.with_user_lock(ann, |locked| locked.owner_of(&row).map(drop)),
        LoginRefusal::UnknownCode,
    );

    rewrite_user(&fixture, kim, |user| user.disabled_at = Some(1));
    assert_refusal(login.read_invitation(&code), LoginRefusal::UnknownCode);
    assert_error_contains(login.invite(kim, HOUR, false), "kim is disabled");
    rewrite_user(&fixture, kim, |user| user.disabled_at = None);

    let claimed = fixture.claim(&code).unwrap().name.id();
    let check = || {
        fixture
            .login()
            .check_device(&fixture.settings.master, claimed, kim)
    };
    check().unwrap();
    fixture.advance_clock(HOUR);
    assert_refusal(check(), LoginRefusal::Removed);
}

#[test]
fn a_devices_code_holds_only_while_that_device_is_active_and_its_key_current() {
    let mut fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let made = fixture
        .type_pin(&phone, RIGHT_PIN, PinPurpose::AddDevice)
        .unwrap();
    let code = made.accepted.code.unwrap();
    let login = fixture.login();
    let row = login.store.device(phone.name.id()).unwrap().unwrap();
    for state in [DeviceState::Locked, DeviceState::Active] {
        let device = DeviceRecord {
            state,
            ..row.clone()
        };
        login
            .with_user_lock(row.user, |_| login.store.save_device(&device))
            .unwrap();
        assert_eq!(
            login.read_invitation(&code).is_ok(),
            state == DeviceState::Active
        );
    }
    drop(login);
    fixture.settings.master = master_of(&MasterSecret::random().unwrap());
    assert_refusal(
        fixture.login().read_invitation(&code),
        LoginRefusal::UnknownCode,
    );
}

#[test]
fn a_members_invitation_holds_only_under_the_help_desk_that_made_it() {
    let mut fixture = full_instance();
    let token = fixture.console_token(&fixture.sign_in(&fixture.enrol_user("hedy", &["desk"])));
    let kim = fixture.user("kim").id;
    let order = HelpDeskChange::Invite { by_mail: false };
    let invite = || {
        fixture
            .login()
            .change_user_as_member(fixture.member_credentials(&token), kim, &order)
    };
    invite().unwrap();
    let code = code_in(&invite().unwrap().unwrap().url);
    assert_eq!(fixture.count_rows("spent WHERE what = 'inviter'"), 1);

    let before = fixture.settings.help_desk.clone();
    fixture.settings.help_desk.as_mut().unwrap().group = "others".to_owned();
    assert_refusal(
        fixture.login().read_invitation(&code),
        LoginRefusal::UnknownCode,
    );
    fixture.settings.help_desk = before;
    fixture.settings.help_desk.as_mut().unwrap().application = "wiki".to_owned();
    assert_refusal(
        fixture.login().read_invitation(&code),
        LoginRefusal::UnknownCode,
    );
    fixture.settings.help_desk = None;
    assert_refusal(
        fixture.login().read_invitation(&code),
        LoginRefusal::UnknownCode,
    );
}

#[test]
fn a_code_works_once_and_for_a_minute_and_its_second_use_ends_its_tokens() {
    let fixture = full_instance();
    let browser = fixture.sign_in(&fixture.enrol_user("kim", &[]));
    let [code, late] = [(); 2].map(|()| fixture.silent_code(&browser, "shop", "openid").unwrap());
    let tokens = fixture.login().exchange_code_as("shop", &code).unwrap();
    assert_error_contains(
        fixture.login().exchange_code_as("shop", &code),
        "invalid_grant",
    );
    assert_error_contains(fixture.login().claims_for(&tokens), "invalid_token");
    fixture.advance_clock(MINUTE);
    assert_error_contains(
        fixture.login().exchange_code_as("shop", &late),
        "invalid_grant",
    );
    assert_eq!(fixture.count_events("token"), 1);
}

#[test]
fn a_new_pin_ends_the_old_cookie_a_new_address_the_invitations_and_a_revocation_the_permits() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let login = fixture.login();
    let old = fixture.sign_in(&phone);
    fixture.sign_in_at(&mut old.clone(), &phone).unwrap();
    assert_eq!(fixture.silent_code(&old, "shop", "openid"), None);

    let code = fixture.invite("kim");
    let email = Some("kim@elsewhere.example".to_owned());
    let kim = login
        .save_user(&UserUpdate {
            email,
            ..UserUpdate::named("kim")
        })
        .unwrap();
    assert_refusal(login.read_invitation(&code), LoginRefusal::UnknownCode);

    login
        .store_permits(login.today(), &[(phone.name.id(), Hex([7; 48]))])
        .unwrap();
    assert_eq!(fixture.count_rows("permit"), 1);
    login.revoke(&kim, &[], DeviceEndReason::Lost).unwrap();
    assert_eq!(fixture.count_rows("permit"), 0);
}

#[test]
fn what_an_application_may_no_longer_have_does_not_come_back_with_its_right() {
    let mut fixture = full_instance();
    fixture.change_app("shop", |shop| shop.may_enrol = true);
    let phone = fixture.enrol_user("kim", &[]);
    let tokens = fixture.tokens(&fixture.sign_in(&phone), "shop", "openid");
    let password = fixture.password(&phone, "shop").unwrap();
    let code = invitation_by_the_shop(&fixture);
    for is_on in [false, true] {
        fixture.change_app("shop", |shop| {
            (shop.may_enrol, shop.radius, shop.refresh_tokens) = (is_on, is_on, is_on);
        });
    }
    assert_refusal(
        fixture.login().read_invitation(&code),
        LoginRefusal::UnknownCode,
    );
    assert_refusal(
        fixture
            .login()
            .redeem_password(app("shop", &fixture), "kim", &password),
        LoginRefusal::UnknownCode,
    );

    let code = invitation_by_the_shop(&fixture);
    for secret in [Some(Hex([1; 32])), None] {
        fixture.change_app("shop", |shop| shop.secret_sha256 = secret);
    }
    assert_refusal(
        fixture.login().read_invitation(&code),
        LoginRefusal::UnknownCode,
    );

    // The chain has ended, so its token is not taken for a copy.
    fixture.advance_clock(HOUR);
    assert_error_contains(
        fixture.login().request_refresh("shop", &tokens, ""),
        "invalid_grant",
    );
    assert_eq!(fixture.count_events("token-reused"), 0);
}

#[test]
fn an_answer_for_one_flow_buys_nothing_of_another() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let login = fixture.login();
    let password_by = |flow| {
        login.with_user_lock(phone.name.user(), |locked| {
            let admitted = locked.admit(phone.name.id(), app("shop", &fixture), flow)?;
            admitted.issue_password()
        })
    };
    password_by(AccessFlow::Password).unwrap();
    assert_error_contains(
        password_by(AccessFlow::Code),
        "does not match the access check",
    );
}

#[test]
fn an_approval_ends_with_its_users_place_in_the_groups_and_does_not_come_back() {
    let mut fixture = full_instance();
    fixture.change_app("shop", |shop| shop.groups = vec!["staff".to_owned()]);
    let phone = fixture.enrol_user("kim", &["staff"]);
    let [ended, kept] = ["shop", "wiki"].map(|id| fixture.approve_a_screen(&phone, id).unwrap());
    for groups in [&[][..], &["staff"]] {
        fixture.set_groups(phone.name.user(), groups);
    }
    assert_refusal(ended.code(&fixture.login()), LoginRefusal::SignedOut);
    kept.code(&fixture.login()).unwrap();
}

#[test]
fn a_start_ends_the_tokens_of_those_whom_an_application_no_longer_admits() {
    let mut fixture = full_instance();
    let [inside, outside] = [("kim", "staff"), ("ann", "guests")].map(|(name, group)| {
        fixture.tokens(
            &fixture.sign_in(&fixture.enrol_user(name, &[group])),
            "shop",
            "openid",
        )
    });
    fixture.settings.apps[0].groups = vec!["staff".to_owned()];
    fixture.login().enforce_app_groups().unwrap();
    fixture.settings.apps[0].groups.clear();
    fixture
        .login()
        .request_refresh("shop", &inside, "")
        .unwrap();
    assert_error_contains(
        fixture.login().request_refresh("shop", &outside, ""),
        "invalid_grant",
    );
}

#[test]
fn a_change_that_takes_no_right_away_ends_nothing() {
    let mut fixture = full_instance();
    let token = fixture.console_token(&fixture.sign_in(&fixture.enrol_user("hedy", &["desk"])));
    let phone = fixture.enrol_user("kim", &[]);
    let kim = phone.name.user();
    let order = HelpDeskChange::Invite { by_mail: false };
    let invited =
        fixture
            .login()
            .change_user_as_member(fixture.member_credentials(&token), kim, &order);
    let tokens = fixture.tokens(&fixture.sign_in(&phone), "shop", "openid");
    let password = fixture.password(&phone, "shop").unwrap();
    fixture.change_app("shop", |shop| shop.may_enrol = true);
    let of_the_shop = invitation_by_the_shop(&fixture);

    fixture.set_groups(kim, &["staff"]);
    fixture.change_app("shop", |shop| shop.phone = false);
    let login = fixture.login();
    login
        .read_invitation(&code_in(&invited.unwrap().unwrap().url))
        .unwrap();
    login.read_invitation(&of_the_shop).unwrap();
    login.request_refresh("shop", &tokens, "").unwrap();
    login
        .redeem_password(app("shop", &fixture), "kim", &password)
        .unwrap();
}

#[test]
fn a_further_device_does_not_get_the_label_of_the_one_that_added_it() {
    let fixture = full_instance();
    let made = fixture.type_pin(
        &fixture.enrol_user("kim", &[]),
        RIGHT_PIN,
        PinPurpose::AddDevice,
    );
    let code = made.unwrap().accepted.code.unwrap();
    assert_eq!(fixture.login().read_invitation(&code).unwrap().label, None);
}

#[test]
fn each_thing_that_the_mint_makes_lasts_its_time_and_no_longer() {
    type Make = fn(&LoginFixture, &TestPhone);
    let lives: [(_, _, Make); 4] = [
        ("invitation", 5 * MINUTE, |fixture, phone| {
            fixture.password(phone, "shop").unwrap();
        }),
        ("invitation", 30 * DAY, |fixture, phone| {
            let invite = |lifetime| fixture.login().invite(phone.name.user(), lifetime, false);
            assert_error_contains(invite(30 * DAY + 1), "within the next 30 days");
            invite(30 * DAY).unwrap();
        }),
        ("code", 12 * MINUTE, |fixture, phone| {
            fixture.approve_a_screen(phone, "shop").unwrap();
        }),
        ("visit", 90 * DAY, |fixture, phone| {
            fixture.tokens(&fixture.sign_in(phone), "shop", "openid");
        }),
    ];
    for (table, lifetime, make) in lives {
        let fixture = full_instance();
        make(&fixture, &fixture.enrol_user("kim", &[]));
        let left = [lifetime - 1, 1].map(|seconds| {
            fixture.advance_clock(seconds);
            fixture.login().sweep().unwrap();
            fixture.count_rows(table)
        });
        assert_eq!(left, [1, 0], "{table} {lifetime}");
    }
}
