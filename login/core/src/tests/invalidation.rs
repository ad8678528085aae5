//! What has ended does not come back, and no name passes for another.

use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal, code_in,
};
use crate::api::DeviceName;
use crate::invitations::{Invitee, VerifiedInvitationRequest};
use crate::miracl::MiraclLoginOutcome;
use crate::{DeviceEndReason, HOUR, LoginRefusal, Result, RevocationListExtent, SecretText};

fn verified(fixture: &LoginFixture, who: Invitee<'_>) -> Result<SecretText> {
    let order = VerifiedInvitationRequest {
        invitee: who,
        label: None,
        redirect: None,
        expires: None,
    };
    Ok(code_in(
        &fixture
            .login()
            .invite_verified(&fixture.settings.apps[0], &order)?
            .url,
    ))
}

#[test]
fn enabling_a_user_revives_no_token() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let token = fixture.token(&fixture.sign_in(&phone)).unwrap();
    fixture.userinfo(&token).unwrap();
    fixture.login().disable_user(phone.name.user()).unwrap();
    assert_eq!(fixture.count_rows("code"), 0);
    fixture.login().enable_user(phone.name.user()).unwrap();
    assert_error_contains(fixture.userinfo(&token), "invalid_token");
}

#[test]
fn a_list_blocks_while_it_names_and_is_never_passed_on() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let master = &fixture.settings.master;
    let token = fixture.token(&fixture.sign_in(&phone)).unwrap();
    let list = |named: &[_], listing| {
        fixture
            .login()
            .apply_revocation_list(master, "one", named, listing)
            .unwrap()
    };
    list(
        &[phone.name.id()],
        RevocationListExtent::Complete(crate::Seconds::MAX),
    );
    list(&[], RevocationListExtent::Partial);
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Revoked,
    );
    assert_eq!(fixture.login().pending_revocations(master).unwrap(), []);
    list(&[], RevocationListExtent::Complete(crate::Seconds::MAX));
    fixture.sign_in(&phone);
    assert_error_contains(fixture.userinfo(&token), "invalid_token");

    list(
        &[phone.name.id()],
        RevocationListExtent::Complete(crate::Seconds::MAX),
    );
    fixture
        .login()
        .revoke(&fixture.user("alice"), &[], DeviceEndReason::Lost)
        .unwrap();
    list(&[], RevocationListExtent::Complete(crate::Seconds::MAX));
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Revoked,
    );
    assert_eq!(
        fixture.login().pending_revocations(master).unwrap(),
        [phone.name.id()]
    );
}

#[test]
fn who_added_whom_is_followed_through_a_removed_device() {
    let fixture = LoginFixture::new();
    let first = fixture.enrol(&fixture.invite("alice"));
    let between = fixture.add_device(&first);
    fixture.add_device(&between);
    let last = || {
        fixture
            .login()
            .devices(first.name.user())
            .unwrap()
            .pop()
            .unwrap()
    };
    fixture
        .login()
        .remove_or_revoke(between.name.id(), DeviceEndReason::Replaced)
        .unwrap();
    assert_eq!(
        (last().descends_from, last().after_revoked),
        (Some(first.name.id()), false)
    );
    fixture
        .login()
        .remove_or_revoke(first.name.id(), DeviceEndReason::Lost)
        .unwrap();
    assert_eq!((last().descends_from, last().after_revoked), (None, true));
}

#[test]
fn cleaning_revokes_a_late_enrolment_by_an_early_invitation_and_moves_the_page() {
    let fixture = LoginFixture::new();
    let seen = fixture.invite("ann");
    let from = fixture.now.get();
    fixture.advance_clock(2);
    let attacker = fixture.enrol(&seen);
    let later = fixture.enrol(&fixture.invite("bob"));
    let pages = [(); 2].map(|()| {
        fixture
            .login()
            .clean_up_compromise(from, from + 1, false)
            .unwrap();
        fixture.login().page_url()
    });
    assert_refusal(
        fixture.type_pin(&attacker, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Revoked,
    );
    fixture.sign_in(&later);
    assert_ne!(pages[0], pages[1]);
    assert!(
        fixture
            .login()
            .invite(fixture.user("ann").id, HOUR, false)
            .unwrap()
            .url
            .0
            .starts_with(&format!("{}#code=", pages[1]))
    );
}

#[test]
fn a_stock_enrolment_only_moves_forward_and_ends_with_its_invitation() {
    for end in ["itself", "invite", "revoke", "clean"] {
        let fixture = LoginFixture::new();
        let code = fixture.invite("ann");
        let from = fixture.now.get();
        let key = vec![1; 128];
        fixture.advance_clock(2);
        let login = fixture.login();
        let app = &fixture.settings.apps[0];
        let token = login.miracl_confirm("ann", &code).unwrap();
        let mpin_id = login
            .miracl_register("ann", &token, key.clone(), "")
            .unwrap()
            .mpin_id;
        match end {
            "invite" => drop(fixture.invite("ann")),
            "revoke" => login
                .revoke(&fixture.user("ann"), &[], DeviceEndReason::Lost)
                .unwrap(),
            "clean" => drop(login.clean_up_compromise(from, from + 1, false).unwrap()),
            _ => {}
        }
        let again = login
            .miracl_pass1(
                DeviceName {
                    mpin_id,
                    public_key: key.clone(),
                },
                &[],
                false,
            )
            .and_then(|_| {
                let ticket = login.miracl_pass2(&mpin_id, Vec::new()).unwrap();
                let Ok(MiraclLoginOutcome::RegisterAgain(token)) =
                    login.miracl_authenticate(app, &ticket)
                else {
                    panic!("{end}");
                };
                assert_eq!(end, "itself");
                login.miracl_register("ann", &token, key, "")
            });
        assert_refusal(again, LoginRefusal::UnknownCode);
    }
}

#[test]
fn a_program_names_a_user_exactly_or_by_sub_and_no_name_is_a_sub() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("kate"));
    let password = fixture
        .type_pin(&phone, RIGHT_PIN, super::fixture::PASSWORD)
        .unwrap()
        .accepted
        .code
        .unwrap();
    let redeem = |name| {
        fixture
            .login()
            .redeem_password(&fixture.settings.apps[0], name, &password)
    };
    for name in ["\u{212a}ate", "kate\u{a0}", "kate\n", " kate"] {
        assert_error_contains(
            verified(&fixture, Invitee::Name(name)),
            "is similar but not identical to an existing user name",
        );
        assert_refusal(redeem(name), LoginRefusal::UnknownCode);
    }
    redeem("KATE").unwrap();
    assert_error_contains(
        verified(&fixture, Invitee::Name("Kate@Example.com")),
        "send that user's name as userId, or their sub",
    );
    let sub = phone.name.user();
    for name in [sub.to_string(), sub.to_string().to_uppercase()] {
        assert_error_contains(
            verified(&fixture, Invitee::Name(&name)),
            "another user's `sub`",
        );
    }
    for who in [Invitee::Name("Kate"), Invitee::Sub(sub)] {
        assert_eq!(
            fixture
                .login()
                .read_invitation(&verified(&fixture, who).unwrap())
                .unwrap()
                .user,
            sub
        );
    }
    let code = verified(&fixture, Invitee::Sub(sub)).unwrap();
    fixture.settings.apps[0].secret_sha256 = Some(crate::random());
    assert_refusal(fixture.claim(&code), LoginRefusal::UnknownCode);
    let code = verified(&fixture, Invitee::Sub(sub)).unwrap();
    fixture.settings.apps[0].may_enrol = false;
    assert_refusal(fixture.claim(&code), LoginRefusal::UnknownCode);
}

#[test]
fn a_cleaning_of_a_period_without_events_ends_every_device_that_may_have_been_used() {
    for has_expired in [false, true] {
        let fixture = LoginFixture::new();
        let [_idle, used, tried, only_later] =
            ["idle", "used", "tried", "only-later"].map(|name| fixture.enrol_user(name, &[]));
        fixture.advance_clock(crate::DAY);
        let break_in = fixture.now.get();
        fixture.sign_in(&used);
        fixture.type_pin(&tried, 1, SIGN_IN).unwrap_err();

        fixture.advance_clock(if has_expired { 91 } else { 1 } * crate::DAY);
        fixture.sign_in(&used);
        fixture.sign_in(&only_later);
        fixture.enrol_user("newcomer", &[]);
        fixture.login().sweep().unwrap();

        let ended = fixture
            .login()
            .clean_up_compromise(break_in, break_in, false);
        let mut names = Vec::from_iter(ended.unwrap().into_iter().map(|(user, _)| user.name));
        names.sort();
        let expected = if has_expired {
            "only-later tried used"
        } else {
            "tried used"
        };
        assert_eq!(names.join(" "), expected);
    }
}

#[test]
fn a_cleaning_spares_no_device_of_a_backup_from_before_the_end_of_the_compromise() {
    let mut fixture = LoginFixture::new();
    fixture.enrol_user("ann", &[]);
    let break_in = fixture.now.get() + HOUR;
    fixture.advance_clock(2 * HOUR);
    fixture.user("ben");
    let night = fixture.backup();
    fixture.advance_clock(2 * HOUR);
    fixture.restore(&night, crate::BackupTrust::Macs).unwrap();
    fixture.restart().unwrap();

    let restored_at = fixture.now.get();
    let count = |(from, to)| {
        fixture
            .login()
            .clean_up_compromise(from, to, true)
            .unwrap()
            .len()
    };
    let periods = [
        (break_in, break_in),
        (break_in, restored_at),
        (restored_at - HOUR, restored_at),
        (restored_at, restored_at),
    ];
    assert_eq!(periods.map(count), [0, 1, 1, 0]);
}
