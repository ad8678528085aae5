//! What shows only with time: a list that is imported every night, and people who log in every day.

use super::administering::new_console_user;
use super::fixture::{
    LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal, code_in, text_of,
};
use super::flow_helpers::full_instance;
use crate::administration::ReminderOutcome;
use crate::help_desk::{FRESH_PIN_WINDOW, HelpDeskChange};
use crate::imports::{ImportList, InvitationDelivery};
use crate::outbox::MailerScope;
use crate::users::UserUpdate;
use crate::{BrowserCookies, DAY, DeviceEndReason, LoginRefusal, UserFilter, UserStatusFilter};

fn listed(names: &[&str]) -> Vec<UserUpdate> {
    let person = |name: &&str| UserUpdate {
        email: Some(format!("{name}@example.com")),
        ..UserUpdate::named(name)
    };
    names.iter().map(person).collect()
}

/// Imports as the timer does, and returns the names of those whom it has mailed. Unless `arrives`, each mail fails.
fn import(fixture: &LoginFixture, people: &[UserUpdate], arrives: bool) -> Vec<String> {
    let login = fixture.login();
    let lease = login.begin_import("one").unwrap();
    let list = ImportList {
        people,
        force: true,
        ..ImportList::default()
    };
    let delivery = InvitationDelivery {
        life: 3 * DAY,
        by_mail: true,
    };
    let (_, invitations) = login.import(&lease, list, delivery).unwrap();

    if !arrives {
        let users = Vec::from_iter(invitations.iter().map(|one| one.user.id));
        login.record_undelivered(&lease, &users).unwrap();
    }
    let letters = Vec::from_iter(invitations.iter().filter_map(|one| one.email_id));
    login.mark_sent(&letters).unwrap();
    login.confirm_handout(&lease).unwrap();
    login.release_lease(&lease).unwrap();
    invitations.into_iter().map(|one| one.user.name).collect()
}

/// Sends what is in the outbox, and returns the texts.
fn post(fixture: &LoginFixture) -> Vec<crate::SecretText> {
    let login = fixture.login();
    let mut texts = Vec::new();
    while let Some((letter, mail)) = login.next_email(MailerScope::All).unwrap() {
        login.mark_sent(&[letter]).unwrap();
        texts.push(text_of(&mail));
    }
    texts
}

#[test]
fn nothing_that_a_person_sees_or_receives_grows_in_a_month() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let code = fixture.approve_a_terminal(&phone, "shop", "").unwrap();
    let mut terminal = fixture
        .login()
        .exchange_device_code_as("shop", &code)
        .unwrap();
    let people = listed(&["kim", "cyd", "dan"]);
    let mut mails = 0;

    for day in 0..30 {
        mails += import(&fixture, &people, true).len();

        // Kim has closed the browser overnight, so it brings no cookie.
        let finished = fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN).unwrap();
        let news = finished.accepted.new_devices.len();
        let browser = BrowserCookies {
            session: finished.session,
            ..BrowserCookies::default()
        };
        fixture.tokens(&browser, "shop", "openid offline_access");
        fixture.tokens(&browser, "wiki", "openid");
        let screen = fixture.approve_a_screen(&phone, "wiki").unwrap();
        mails += post(&fixture).len();
        let login = fixture.login();
        login
            .exchange_code_as("wiki", &screen.code(&login).unwrap())
            .unwrap();
        terminal = login.request_refresh("shop", &terminal, "").unwrap();
        login.sweep().unwrap();

        // Kim was told of her device, and the two others were invited. She sees a browser, a terminal, two applications
        // and the screens of one.
        let seen = [
            ("mails", mails),
            ("news", news),
            ("sessions", login.own_sessions(&browser).unwrap().len()),
            (
                "devices",
                login.account(&browser).unwrap().unwrap().devices.len(),
            ),
            (
                "users",
                login
                    .search_users("", UserFilter::default(), 99)
                    .unwrap()
                    .len(),
            ),
        ];
        let expected = [
            ("mails", 3),
            ("news", 0),
            ("sessions", 5),
            ("devices", 1),
            ("users", 3),
        ];
        assert_eq!(seen, expected, "day {day}");
        fixture.advance_clock(DAY);
    }
}

#[test]
fn an_import_emails_again_only_after_a_failure_or_to_a_new_address() {
    let fixture = full_instance();
    let mut people = listed(&["cyd", "dan"]);
    fixture.invite("dan");
    let dan = fixture.login().require_user("dan").unwrap();
    fixture
        .login()
        .revoke(&dan, &[], DeviceEndReason::Lost)
        .unwrap();
    let later = |people: &[UserUpdate], arrives| {
        fixture.advance_clock(4 * DAY);
        import(&fixture, people, arrives).concat()
    };
    assert_eq!(later(&people, false), "cyd");
    assert_eq!(later(&people, true), "cyd");
    assert_eq!(later(&people, true), "");

    people[0].email = Some("cyd@example.org".to_owned());
    assert_eq!(later(&people, true), "cyd");
    assert_eq!(later(&people, true), "");

    for name in ["cyd", "dan"] {
        let login = fixture.login();
        login
            .remove_user(login.require_user(name).unwrap().id)
            .unwrap();
    }
    assert_eq!(fixture.count_rows("site WHERE name LIKE 'invited:%'"), 0);
}

#[test]
fn an_administrator_reminds_those_whose_invitation_has_expired() {
    let fixture = full_instance();
    import(&fixture, &listed(&["cyd", "dan", "eve"]), true);
    let login = fixture.login();
    login
        .revoke(
            &login.require_user("dan").unwrap(),
            &[],
            DeviceEndReason::Lost,
        )
        .unwrap();
    login
        .disable_user(login.require_user("eve").unwrap().id)
        .unwrap();
    drop(login);

    fixture.advance_clock(4 * DAY);
    let (_, desk) = new_console_user(&fixture, "hedy", &["desk"]);
    let (_, root) = new_console_user(&fixture, "ada", &["root"]);
    post(&fixture);
    let remind = |token| {
        fixture
            .login()
            .remind_newcomers(fixture.member_credentials(token))
    };
    assert_error_contains(remind(&desk), "only an administrator");
    let first = remind(&root).unwrap();
    assert_eq!((first.mailed, first.skipped.withdrawn), (1, 1));
    let second = ReminderOutcome {
        skipped: crate::SkippedReminders {
            still_invited: first.skipped.still_invited + 1,
            ..first.skipped
        },
        ..ReminderOutcome::default()
    };
    assert_eq!(remind(&root).unwrap(), second);

    let mails = post(&fixture);
    assert_eq!(mails.len(), 1);
    assert_eq!(
        fixture
            .login()
            .read_invitation(&code_in(&mails[0]))
            .unwrap()
            .name,
        "cyd"
    );

    // Only a new invitation by email ends the withdrawal.
    let dan = fixture.login().require_user("dan").unwrap().id;
    for by_mail in [false, true] {
        fixture.login().invite(dan, 60, by_mail).unwrap();
        fixture.advance_clock(61);
        assert_eq!(remind(&root).unwrap().mailed, u32::from(by_mail));
    }

    fixture.advance_clock(FRESH_PIN_WINDOW);
    assert_refusal(remind(&root), LoginRefusal::StaleRequest);
}

#[test]
fn the_help_desk_enables_only_those_whom_nobody_else_wants_disabled() {
    let fixture = full_instance();
    let (_, desk) = new_console_user(&fixture, "hedy", &["desk"]);
    let (_, root) = new_console_user(&fixture, "ada", &["root"]);
    let eve = fixture.user("eve").id;
    let order = |token, change: HelpDeskChange| {
        let login = fixture.login();
        login
            .change_user_as_member(fixture.member_credentials(token), eve, &change)
            .map(drop)
    };
    let others: [&dyn Fn(); 3] = [
        &|| drop(import(&fixture, &listed(&["hedy", "ada"]), true)),
        &|| fixture.login().disable_user(eve).unwrap(),
        &|| order(&root, HelpDeskChange::Disable).unwrap(),
    ];
    for disable in others {
        for is_the_help_desk_first in [false, true] {
            if is_the_help_desk_first {
                order(&desk, HelpDeskChange::Disable).unwrap();
            }
            disable();
            assert_error_contains(order(&desk, HelpDeskChange::Enable), "can enable this user");
            order(&desk, HelpDeskChange::Disable).unwrap();
            assert_error_contains(order(&desk, HelpDeskChange::Enable), "can enable this user");
            order(&root, HelpDeskChange::Enable).unwrap();
        }
    }

    order(&desk, HelpDeskChange::Disable).unwrap();
    import(&fixture, &listed(&["hedy", "ada", "eve"]), true);
    order(&desk, HelpDeskChange::Enable).unwrap();
    assert!(!fixture.login().require_user("eve").unwrap().is_disabled());
}

#[test]
fn users_are_listed_by_their_state_and_in_pages() {
    let fixture = full_instance();
    fixture.enrol_user("ann", &[]);
    let locked = fixture.enrol_user("ben", &[]);
    for _ in 0..3 {
        assert!(fixture.type_pin(&locked, 1, SIGN_IN).is_err());
    }
    fixture.user("cyd");
    let dan = fixture.user("dan").id;
    fixture.login().disable_user(dan).unwrap();

    let names = |text: &str, only, skip| {
        let found = fixture
            .login()
            .search_users(text, UserFilter { only, skip }, 2);
        Vec::from_iter(found.unwrap().into_iter().map(|(user, _)| user.name)).join(" ")
    };
    assert_eq!(names("", None, 0), "ann ben");
    assert_eq!(names("", None, 2), "cyd dan");
    assert_eq!(names("", Some(UserStatusFilter::NoDevice), 0), "ben cyd");
    assert_eq!(names("", Some(UserStatusFilter::Locked), 0), "ben");
    assert_eq!(names("", Some(UserStatusFilter::Disabled), 0), "dan");
    assert_eq!(names("cyd", Some(UserStatusFilter::Disabled), 0), "");
}

#[test]
fn the_login_knows_whether_the_next_import_will_set_groups() {
    let fixture = full_instance();
    let mut people = listed(&["cyd"]);
    let after = |people: &[UserUpdate]| {
        import(&fixture, people, true);
        fixture.login().groups_imported_at().unwrap()
    };
    assert_eq!(after(&people), None);
    people[0].groups = Some(Vec::new());
    assert_eq!(after(&people), Some(fixture.now.get()));
    fixture.login().record_import_end(None, Some(0)).unwrap();
    assert_eq!(fixture.login().groups_imported_at().unwrap(), None);
}
