//! Events that come in floods are summed up, and hide no other event.

use super::fixture::{LoginFixture, TestPhone, assert_error_contains};
use super::flow_helpers::full_instance;
use crate::email::format_time;
use crate::events::LoginEventKind;
use crate::{DAY, LoginContext, LoginEvent, MINUTE, quotas};

impl LoginFixture {
    /// Causes one event more than a day has room for.
    pub(super) fn flood(&self, what: LoginEventKind, phone: &TestPhone, app: Option<&str>) {
        let login = self.login();
        let all = || {
            (0..=quotas::EVENTS).for_each(|_| cause(&login, what, phone, app));
            Ok(())
        };
        login.atomically(all).unwrap();
    }

    fn listed(&self, what: &str) -> Vec<LoginEvent> {
        let mut events = self.login().events(None, u32::MAX).unwrap();
        events.retain(|event| event.what == what);
        events
    }
}

fn cause(login: &LoginContext<'_>, what: LoginEventKind, phone: &TestPhone, app: Option<&str>) {
    let user = phone.name.user();
    let device = Some(phone.name.id());
    login.record_routine_event(what, user, device, app).unwrap();
}

#[test]
fn a_days_refreshes_are_one_event_for_each_application_and_address() {
    let fixture = full_instance();
    let browser = fixture.sign_in(&fixture.enrol_user("kim", &[]));
    let [mut shop, wiki] = ["shop", "wiki"].map(|app| fixture.tokens(&browser, app, "openid"));
    for _ in 0..3 {
        fixture.advance_clock(5 * MINUTE);
        shop = fixture.login().request_refresh("shop", &shop, "").unwrap();
    }
    let sum = format!("3 times until {}", format_time(fixture.now.get()));
    fixture.login().request_refresh("wiki", &wiki, "").unwrap();
    let elsewhere = fixture.login_from("203.0.113.9").unwrap();
    shop = elsewhere.request_refresh("shop", &shop, "").unwrap();
    fixture.advance_clock(DAY);
    fixture.login().request_refresh("shop", &shop, "").unwrap();

    let events = fixture.listed("token-refreshed");
    let told = events.iter().map(|event| {
        let app = event.client.as_deref().unwrap();
        (app, &*event.address, event.detail.as_deref())
    });
    assert_eq!(
        Vec::from_iter(told),
        [
            ("shop", "192.0.2.77", Some(&*sum)),
            ("wiki", "192.0.2.77", None),
            ("shop", "203.0.113.9", None),
            ("shop", "192.0.2.77", None),
        ]
    );
    let rows = ["token", "events-dropped"].map(|what| fixture.count_events(what));
    assert_eq!(rows, [2, 0]);
}

#[test]
fn no_flood_of_other_events_hides_an_approval_a_signature_or_a_stolen_token() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    for what in [
        LoginEventKind::TokenRefreshed,
        LoginEventKind::Token,
        LoginEventKind::Login,
        LoginEventKind::NotAllowed,
    ] {
        fixture.flood(what, &phone, Some("wiki"));
    }
    for _ in 0..2 {
        let code = fixture.approve_a_terminal(&phone, "shop", "").unwrap();
        let stolen = fixture
            .login()
            .exchange_device_code_as("shop", &code)
            .unwrap();
        fixture
            .login()
            .request_refresh("shop", &stolen, "")
            .unwrap();
        fixture.advance_clock(MINUTE);
        assert_error_contains(
            fixture.login().request_refresh("shop", &stolen, ""),
            "invalid_grant",
        );
        fixture.sign(&phone, "shop").unwrap();
    }
    let rows = ["approved", "token-reused", "signed"].map(|what| fixture.count_events(what));
    assert_eq!(rows, [2; 3]);
    let last = fixture.listed("token").pop().unwrap();
    assert_eq!(last.client.unwrap(), "shop");
    assert!(last.detail.unwrap().starts_with("2 times until "));
}

#[test]
fn a_flood_from_many_addresses_is_bounded_and_counted_and_hides_no_other_device() {
    let fixture = full_instance();
    let phone = fixture.enrol_user("kim", &[]);
    let other = fixture.add_device(&phone);
    for host in 0..quotas::SUMS_BY_ADDRESS + 5 {
        let address = format!("2001:db8::{host:x}");
        let login = fixture.login_from(&address).unwrap();
        cause(&login, LoginEventKind::TokenRefreshed, &phone, Some("shop"));
    }
    cause(
        &fixture.login(),
        LoginEventKind::TokenRefreshed,
        &other,
        Some("shop"),
    );

    let rows = ["token-refreshed", "events-dropped"].map(|what| fixture.count_events(what));
    assert_eq!(rows, [quotas::SUMS_BY_ADDRESS + 1, 1]);
    let mut events = fixture.listed("token-refreshed");
    let [of_the_other, sum] = [(); 2].map(|()| events.pop().unwrap());
    assert_eq!(of_the_other.device, Some(other.name.id().to_string()));
    assert!(sum.detail.unwrap().starts_with("6 times until "));
}

#[test]
fn events_are_filtered_by_user_kind_application_and_time() {
    let fixture = super::flow_helpers::full_instance();
    let kim = fixture.enrol_user("kim", &[]);
    let began = fixture.now.get();
    let browser = fixture.sign_in(&kim);
    fixture.enrol_user("ann", &[]);
    for id in ["shop", "wiki", "shop"] {
        fixture.tokens(&browser, id, "openid");
        fixture.advance_clock(1);
    }
    let times = |user, what: &str, client: Option<&str>, until, skip| {
        let what = Some(what.to_owned());
        let client = client.map(str::to_owned);
        let found = fixture.login().filtered_events(
            user,
            &crate::EventFilter {
                what,
                client,
                until,
                skip,
            },
            9,
        );
        Vec::from_iter(found.unwrap().iter().map(|event| event.at - began))
    };
    assert_eq!(times(None, "token", Some("shop"), None, 0), [0, 2]);
    assert_eq!(times(None, "token", None, Some(began + 1), 0), [0, 1]);
    assert_eq!(times(None, "token", None, Some(began + 1), 1), [0]);
    assert_eq!(
        [None, Some(kim.name.user())].map(|user| times(user, "enrolled", None, None, 0).len()),
        [2, 1]
    );
}
