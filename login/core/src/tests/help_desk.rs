//! The verifier decides each request of the help desk, by the member's own token.

use super::fixture::{LoginFixture, TestPhone, assert_error_contains, assert_refusal, code_in};
use super::flow_helpers::{full_instance, text};
use crate::help_desk::{CONSOLE_SESSION_LIFETIME, HelpDeskChange, UserDetails};
use crate::ids::{InvitedBy, UserId};
use crate::settings::LoginSettings;
use crate::{BrowserCookies, DeviceEndReason, LoginRefusal, Result, SecretText};

const INVITE: HelpDeskChange = HelpDeskChange::Invite { by_mail: false };

struct SignedInMember {
    phone: TestPhone,
    browser: BrowserCookies,
    token: SecretText,
}

impl SignedInMember {
    fn of(fixture: &LoginFixture) -> Self {
        let phone = fixture.enrol_user("hedy", &["desk"]);
        let browser = fixture.sign_in(&phone);
        let token = fixture.console_token(&browser);
        Self {
            phone,
            browser,
            token,
        }
    }

    fn invite(&self, fixture: &LoginFixture, user: UserId) -> Result<SecretText> {
        let invited = fixture.login().change_user_as_member(
            fixture.member_credentials(&self.token),
            user,
            &INVITE,
        )?;
        Ok(code_in(&invited.unwrap().url))
    }

    fn add(&self, fixture: &LoginFixture, name: &str, email: &str) -> Result<()> {
        let [name, full_name, email] = [name, "A Name", email].map(str::to_owned);
        let new = UserDetails {
            name,
            full_name,
            email,
        };
        fixture
            .login()
            .add_user_as_member(fixture.member_credentials(&self.token), &new, &[], false)
            .map(drop)
    }
}

#[test]
fn the_device_names_the_member_who_invited_it() {
    let fixture = full_instance();
    let hedy = SignedInMember::of(&fixture);
    let kim = fixture.user("kim").id;
    fixture.enrol(&hedy.invite(&fixture, kim).unwrap());
    let invited_by = fixture.login().devices(kim).unwrap().remove(0).added_by;
    assert_eq!(invited_by.display_name(), "console hedy");
    assert_eq!(
        invited_by.to_stored().parse::<InvitedBy>().unwrap(),
        invited_by
    );
}

#[test]
fn an_invitation_ends_with_its_makers_right_and_does_not_come_back() {
    let losses: [fn(&LoginFixture, UserId, UserId); 5] = [
        |fixture, hedy, _| {
            fixture.login().disable_user(hedy).unwrap();
            fixture.login().enable_user(hedy).unwrap();
        },
        |fixture, hedy, _| fixture.login().remove_user(hedy).unwrap(),
        |fixture, hedy, _| {
            fixture.set_groups(hedy, &["staff"]);
            fixture.set_groups(hedy, &["desk"]);
        },
        |fixture, _, _| {
            let login = fixture.login();
            login
                .revoke(
                    &login.require_user("hedy").unwrap(),
                    &[],
                    DeviceEndReason::Lost,
                )
                .unwrap();
        },
        |fixture, _, kim| {
            fixture.set_groups(kim, &["admins"]);
            fixture.set_groups(kim, &["staff"]);
        },
    ];
    for (at, lose) in losses.into_iter().enumerate() {
        let fixture = full_instance();
        let hedy = SignedInMember::of(&fixture);
        let kim = fixture.user("kim").id;
        let code = hedy.invite(&fixture, kim).unwrap();
        // Its device has its shares already, and lacks only the first login.
        let phone = fixture.claim(&code).unwrap();
        lose(&fixture, hedy.phone.name.user(), kim);
        assert!(fixture.login().read_invitation(&code).is_err(), "{at}");
        assert!(
            fixture
                .sign_in_at(&mut BrowserCookies::default(), &phone)
                .is_err(),
            "{at}"
        );
    }
}

#[test]
fn a_reload_that_takes_the_help_desks_right_ends_its_invitations_for_good() {
    let changes: [fn(&mut LoginSettings); 4] = [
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
        let mut fixture = full_instance();
        let hedy = SignedInMember::of(&fixture);
        let kim = fixture.user("kim").id;
        fixture.set_groups(kim, &["staff"]);
        let code = hedy.invite(&fixture, kim).unwrap();
        let apps = fixture.settings.apps.clone();
        let desk = fixture.settings.help_desk.clone();
        fixture.login().apply_help_desk_change().unwrap();
        fixture.login().read_invitation(&code).unwrap();
        change(&mut fixture.settings);
        fixture.login().apply_help_desk_change().unwrap();
        (fixture.settings.apps, fixture.settings.help_desk) = (apps, desk);
        assert_refusal(
            fixture.login().read_invitation(&code),
            LoginRefusal::UnknownCode,
        );
    }
}

#[test]
fn the_help_desk_changes_neither_its_members_nor_a_protected_group() {
    let fixture = full_instance();
    let hedy = SignedInMember::of(&fixture);
    let revoke = HelpDeskChange::Revoke {
        device: "phone".to_owned(),
        lost: true,
        keep: Vec::new(),
    };
    for (name, group, why) in [
        ("ada", "admins", "protected group admins"),
        ("eva", "Admins", "protected group admins"),
        ("max", "desk", "belongs to the help desk"),
    ] {
        let user = fixture.enrol_user(name, &["staff", group]).name.user();
        for change in [
            &INVITE,
            &HelpDeskChange::Disable,
            &HelpDeskChange::Enable,
            &revoke,
        ] {
            assert_error_contains(
                fixture.login().change_user_as_member(
                    fixture.member_credentials(&hedy.token),
                    user,
                    change,
                ),
                why,
            );
        }
    }
    let kim = fixture.enrol_user("kim", &["staff"]).name.user();
    for change in [
        &HelpDeskChange::Disable,
        &HelpDeskChange::Enable,
        &INVITE,
        &revoke,
    ] {
        fixture
            .login()
            .change_user_as_member(fixture.member_credentials(&hedy.token), kim, change)
            .unwrap();
    }
    let events = ["user-disabled", "user-enabled"].map(|what| fixture.count_events(what));
    assert_eq!(events, [1, 1]);
}

#[test]
fn only_a_members_fresh_token_for_the_console_gives_commands() {
    let fixture = full_instance();
    let hedy = SignedInMember::of(&fixture);
    let member = |token: &SecretText| {
        fixture
            .login()
            .authenticate_member(fixture.member_credentials(token))
    };
    let outsider = fixture.console_token(&fixture.sign_in(&fixture.enrol_user("kim", &["staff"])));
    assert_refusal(member(&outsider), LoginRefusal::NotAllowed);
    let of_the_shop = fixture.tokens(&hedy.browser, "shop", "openid");
    assert_error_contains(
        member(&SecretText(text(&of_the_shop["access_token"]).to_owned())),
        "was for the application shop",
    );
    assert_refusal(member(&SecretText::random_long()), LoginRefusal::SignedOut);

    fixture.advance_clock(CONSOLE_SESSION_LIFETIME - 1);
    assert_eq!(member(&hedy.token).unwrap().name, "hedy");
    fixture.advance_clock(1);
    assert_refusal(
        member(&fixture.console_token(&hedy.browser)),
        LoginRefusal::SignedOut,
    );

    let browser = fixture.sign_in(&hedy.phone);
    let token = fixture.console_token(&browser);
    member(&token).unwrap();
    fixture.login().sign_out(&browser).unwrap();
    assert_refusal(member(&token), LoginRefusal::SignedOut);
}

#[test]
fn the_help_desk_adds_nobody_who_could_pass_for_another() {
    let fixture = full_instance();
    let hedy = SignedInMember::of(&fixture);
    hedy.add(&fixture, "ölaf", "öl@müller.example").unwrap();
    for (name, email, why) in [
        ("new", "Öl@MÜLLER.example", "ölaf has this email address"),
        (
            "new",
            "öl@xn--mller-kva.example",
            "ölaf has this email address",
        ),
        ("O\u{308}LAF", "new@example.com", "ölaf has this name"),
        ("ｈｅｄｙ", "new@example.com", "hedy has this name"),
        ("h\u{435}dy", "new@example.com", "hedy has this name"),
        ("hedy@example.com", "new@example.com", "hedy has this name"),
        ("he\u{34f}dy", "new@example.com", "U+034F"),
    ] {
        assert_error_contains(hedy.add(&fixture, name, email), why);
    }
    hedy.add(&fixture, "Ann Boss", "").unwrap();
    assert_error_contains(
        hedy.add(&fixture, "Ann  Boss", ""),
        "Ann Boss has this name",
    );
    hedy.add(&fixture, "olaf", "ol@muller.example").unwrap();
}
