//! An email address from the console counts as an invitation by the member who gave it.

use super::administering::{join, new_console_user, new_user_details};
use super::fixture::{LoginFixture, assert_error_contains, assert_refusal, code_in, text_of};
use super::flow_helpers::full_instance;
use crate::administration::AdminUserRequest;
use crate::help_desk::HelpDeskChange;
use crate::ids::{InvitedBy, UserId};
use crate::imports::{ImportChanges, ImportList, InvitationDelivery};
use crate::invitations::Invitation;
use crate::outbox::MailerScope;
use crate::users::UserUpdate;
use crate::{DAY, DeviceEndReason, HOUR, LoginRefusal, SecretText, User};

const PRIVATE: &str = "hedy.private@example.org";
const BY_MAIL: &str = "mail to an address from console hedy";
const UNCONFIRMED: &str = "No invitations are sent to the address until it is confirmed";

/// Hedy of the help desk has added Neo with an address of her own. Returns her id and her token.
fn hedy_adds_neo(fixture: &LoginFixture) -> (UserId, SecretText) {
    let (hedy, token) = new_console_user(fixture, "hedy", &["desk"]);
    let added = fixture.login().add_user_as_member(
        fixture.member_credentials(&token),
        &new_user_details("neo", PRIVATE),
        &[],
        false,
    );
    assert_eq!(added.unwrap().invited_by.display_name(), "console hedy");
    (hedy, token)
}

fn neo(fixture: &LoginFixture) -> User {
    fixture.login().require_user("neo").unwrap()
}

/// The code that a visitor of the page gets mailed for Neo.
fn ask_on_the_page(fixture: &LoginFixture) -> Option<SecretText> {
    let login = fixture.login();
    login.invite_by_email("neo", None).unwrap().then(|| {
        loop {
            let (letter, mail) = login.next_email(MailerScope::All).unwrap().unwrap();
            login.mark_sent(&[letter]).unwrap();
            if text_of(&mail).0.contains("code=") {
                break code_in(&text_of(&mail));
            }
        }
    })
}

/// Imports all users, and Neo as `listed`.
fn import(
    fixture: &LoginFixture,
    listed: UserUpdate,
    by_mail: bool,
) -> (ImportChanges, Vec<Invitation>) {
    let login = fixture.login();
    let others = login
        .users_with_devices(None)
        .unwrap()
        .into_iter()
        .filter(|(user, _)| user.name != "neo");
    let people = Vec::from_iter(
        others
            .map(|(user, _)| UserUpdate::named(&user.name))
            .chain([listed]),
    );
    let list = ImportList {
        people: &people,
        ..ImportList::default()
    };
    let lease = login.begin_import("one").unwrap();
    let made = login.import(
        &lease,
        list,
        InvitationDelivery {
            life: HOUR,
            by_mail,
        },
    );
    login.confirm_handout(&lease).unwrap();
    login.release_lease(&lease).unwrap();
    made.unwrap()
}

fn with_address(address: &str) -> UserUpdate {
    UserUpdate {
        email: Some(address.to_owned()),
        ..UserUpdate::named("neo")
    }
}

#[test]
fn every_email_to_the_address_names_its_giver_and_ends_with_her_right() {
    let ways: [fn(&LoginFixture) -> SecretText; 4] = [
        |fixture| ask_on_the_page(fixture).unwrap(),
        |fixture| {
            code_in(
                &fixture
                    .login()
                    .invite(neo(fixture).id, HOUR, true)
                    .unwrap()
                    .url,
            )
        },
        |fixture| {
            let (_, token) = new_console_user(fixture, "ada", &["root"]);
            let made = (fixture.login()).change_user_as_member(
                fixture.member_credentials(&token),
                neo(fixture).id,
                &HelpDeskChange::Invite { by_mail: true },
            );
            code_in(&made.unwrap().unwrap().url)
        },
        |fixture| {
            fixture.advance_clock(4 * DAY);
            code_in(&import(fixture, UserUpdate::named("neo"), true).1[0].url)
        },
    ];
    for way in ways {
        let fixture = full_instance();
        hedy_adds_neo(&fixture);
        fixture.enrol(&way(&fixture));
        let invited_by = fixture
            .login()
            .devices(neo(&fixture).id)
            .unwrap()
            .remove(0)
            .added_by;
        assert_eq!(invited_by.display_name(), BY_MAIL);
        assert_eq!(
            invited_by.to_stored().parse::<InvitedBy>().unwrap(),
            invited_by
        );

        let fixture = full_instance();
        let (hedy, _) = hedy_adds_neo(&fixture);
        let code = way(&fixture);
        fixture.login().disable_user(hedy).unwrap();
        fixture.login().enable_user(hedy).unwrap();
        assert_refusal(
            fixture.login().read_invitation(&code),
            LoginRefusal::UnknownCode,
        );
    }
}

#[test]
fn a_visitors_email_keeps_its_own_rules_and_spares_the_members_invitation() {
    let fixture = full_instance();
    let (_, token) = hedy_adds_neo(&fixture);
    let shown = (fixture.login()).change_user_as_member(
        fixture.member_credentials(&token),
        neo(&fixture).id,
        &HelpDeskChange::Invite { by_mail: false },
    );
    let mailed = ask_on_the_page(&fixture).unwrap();
    fixture.enrol(&code_in(&shown.unwrap().unwrap().url));
    // Without `mail_recovery`, mail enrols only a first device.
    assert_refusal(
        fixture.login().read_invitation(&mailed),
        LoginRefusal::UnknownCode,
    );
    assert!(ask_on_the_page(&fixture).is_none());
}

#[test]
fn the_address_of_a_dismissed_member_invites_nobody_even_after_her_return() {
    let losses: [fn(&LoginFixture, UserId); 5] = [
        |fixture, hedy| {
            fixture.login().disable_user(hedy).unwrap();
            fixture.login().enable_user(hedy).unwrap();
        },
        |fixture, hedy| fixture.login().remove_user(hedy).unwrap(),
        |fixture, hedy| {
            fixture.set_groups(hedy, &["staff"]);
            fixture.set_groups(hedy, &["desk"]);
        },
        |fixture, _| {
            let login = fixture.login();
            let phone = ["phone".to_owned()];
            login
                .revoke(
                    &login.require_user("hedy").unwrap(),
                    &phone,
                    DeviceEndReason::Lost,
                )
                .unwrap();
        },
        // The user is out of her reach.
        |fixture, _| fixture.set_groups(neo(fixture).id, &["admins"]),
    ];
    for (at, lose) in losses.into_iter().enumerate() {
        let fixture = full_instance();
        let (hedy, _) = hedy_adds_neo(&fixture);
        lose(&fixture, hedy);
        assert!(ask_on_the_page(&fixture).is_none(), "{at}");
        assert_error_contains(
            fixture.login().invite(neo(&fixture).id, HOUR, true),
            UNCONFIRMED,
        );
        // A list confirms nothing, since it may be a copy of what the login has.
        let lists = [
            UserUpdate::named("neo"),
            with_address(PRIVATE),
            with_address(&PRIVATE.to_uppercase()),
        ];
        for (listed, by_mail) in lists.into_iter().zip([false, true, true]) {
            let (changes, invitations) = import(&fixture, listed, by_mail);
            assert!(
                invitations.is_empty() && changes.warnings[0].contains(UNCONFIRMED),
                "{at}"
            );
        }
        let source = fixture
            .login()
            .provenance(&neo(&fixture))
            .unwrap()
            .address
            .unwrap();
        assert_eq!((&*source.given_by, source.needs_confirming), ("hedy", true));
        // An invitation from hand to hand does not need the address.
        fixture
            .login()
            .invite(neo(&fixture).id, HOUR, false)
            .unwrap();
    }
}

#[test]
fn an_address_stays_good_while_its_giver_only_gains_groups() {
    let fixture = full_instance();
    let (hedy, _) = hedy_adds_neo(&fixture);
    fixture.set_groups(hedy, &["desk", "staff"]);
    assert!(ask_on_the_page(&fixture).is_some());
}

#[test]
fn whoever_confirms_the_address_answers_for_it() {
    type Way = fn(&LoginFixture);
    let ways: [(Way, &str); 2] = [
        (
            |fixture| drop(fixture.login().save_user(&with_address(PRIVATE)).unwrap()),
            "mail",
        ),
        (
            |fixture| {
                let (_, token) = new_console_user(fixture, "max", &["desk"]);
                let confirm = |address: &str| {
                    let change = HelpDeskChange::ConfirmAddress(address.to_owned());
                    fixture.login().change_user_as_member(
                        fixture.member_credentials(&token),
                        neo(fixture).id,
                        &change,
                    )
                };
                assert_error_contains(confirm("seen@example.org"), "has changed in the meantime");
                confirm(PRIVATE).unwrap();
            },
            "mail to an address from console max",
        ),
    ];
    for (confirm, invited_by) in ways {
        let fixture = full_instance();
        let (hedy, _) = hedy_adds_neo(&fixture);
        fixture.login().disable_user(hedy).unwrap();
        confirm(&fixture);
        let events = fixture.login().events(Some(neo(&fixture).id), 9).unwrap();
        assert!(
            events
                .iter()
                .any(|one| one.detail == Some(format!("email \"{PRIVATE}\" confirmed")))
        );
        fixture.enrol(&ask_on_the_page(&fixture).unwrap());
        let devices = fixture.login().devices(neo(&fixture).id).unwrap();
        assert_eq!(devices[0].added_by.display_name(), invited_by);
    }
}

#[test]
fn another_address_in_a_list_replaces_the_one_from_the_console() {
    let fixture = full_instance();
    let (hedy, _) = hedy_adds_neo(&fixture);
    fixture.login().disable_user(hedy).unwrap();
    let (_, invitations) = import(&fixture, with_address("neo@example.org"), true);
    assert_eq!(invitations[0].invited_by, InvitedBy::Operator);
    assert!(
        fixture
            .login()
            .provenance(&neo(&fixture))
            .unwrap()
            .address
            .is_none()
    );
}

#[test]
fn an_administrator_gives_an_address_only_by_changing_it() {
    let fixture = full_instance();
    hedy_adds_neo(&fixture);
    let (_, token) = new_console_user(&fixture, "ada", &["root"]);
    let giver_after = |address| {
        let user_request = AdminUserRequest::Describe(new_user_details("neo", address));
        let user = fixture.login().administer_user(
            fixture.member_credentials(&token),
            neo(&fixture).id,
            &user_request,
            None,
        );
        let source = fixture.login().provenance(&user.unwrap()).unwrap().address;
        source.map(|source| source.given_by)
    };
    assert_eq!(giver_after(PRIVATE).unwrap(), "hedy");
    assert_eq!(giver_after("neo@example.org").unwrap(), "ada");
    assert_eq!(giver_after(""), None);
    giver_after("neo@example.org");
    fixture.login().remove_user(neo(&fixture).id).unwrap();
    assert_eq!(fixture.count_rows("site WHERE name LIKE 'address:%'"), 0);
}

#[test]
fn a_promotion_needs_the_version_that_showed_what_came_through_the_help_desk() {
    let fixture = full_instance();
    hedy_adds_neo(&fixture);
    let (_, token) = new_console_user(&fixture, "ada", &["root"]);
    let look = || fixture.login().provenance(&neo(&fixture)).unwrap();
    let user_request = |group, seen: Option<&str>| {
        (fixture.login()).administer_user(
            fixture.member_credentials(&token),
            neo(&fixture).id,
            &join(group),
            seen,
        )
    };
    user_request("staff", None).unwrap();
    let first = look();
    assert_eq!(
        first.through_help_desk,
        [format!("the mail address {PRIVATE} was given by hedy")]
    );
    for group in ["root", "desk", "Admins"] {
        assert_error_contains(user_request(group, None), "you were not shown this warning");
    }

    // A device that comes between the look and the click was not seen. Its descendants count after it has gone.
    let phone = fixture.enrol(&ask_on_the_page(&fixture).unwrap());
    assert_error_contains(
        user_request("root", Some(&first.version)),
        "has changed since you loaded the page",
    );
    assert!(look().through_help_desk[0].ends_with(") came by a mail address that hedy gave"));
    fixture.add_device(&phone);
    let first_device = [phone.name.id().to_string()];
    fixture
        .login()
        .revoke(&neo(&fixture), &first_device, DeviceEndReason::Replaced)
        .unwrap();
    let second = look();
    assert_eq!(second.through_help_desk.len(), 2);
    assert!(second.through_help_desk[0].contains("goes back to a device that came by"));

    let promoted = UserUpdate {
        groups: Some(vec!["root".to_owned()]),
        ..with_address(PRIVATE)
    };
    let people = [
        promoted,
        UserUpdate::named("ada"),
        UserUpdate::named("hedy"),
    ];
    let planned = fixture.login().preview_import(ImportList {
        people: &people,
        ..ImportList::default()
    });
    let expected = second
        .through_help_desk
        .iter()
        .map(|warning| format!("neo joins the group root, and {warning}"));
    assert_eq!(planned.unwrap().warnings, Vec::from_iter(expected));
    assert!(
        user_request("root", Some(&second.version))
            .unwrap()
            .is_in("root")
    );
}
