//! Events that come in floods are summed up, and hide no other event.

use super::site::site;
use super::world::{Phone, World, says};
use crate::events::What;
use crate::mail::moment;
use crate::{DAY, Event, Login, MINUTE, budgets};

impl World {
    /// Causes one event more than a day has room for.
    pub(super) fn flood(&self, what: What, phone: &Phone, app: Option<&str>) {
        let login = self.login();
        let all = || {
            (0..=budgets::EVENTS).for_each(|_| cause(&login, what, phone, app));
            Ok(())
        };
        login.atomically(all).unwrap();
    }

    fn listed(&self, what: &str) -> Vec<Event> {
        let mut events = self.login().events(None, u32::MAX).unwrap();
        events.retain(|event| event.what == what);
        events
    }
}

fn cause(login: &Login<'_>, what: What, phone: &Phone, app: Option<&str>) {
    let user = phone.name.user();
    let device = Some(phone.name.id());
    login.note_routine(what, user, device, app).unwrap();
}

#[test]
fn a_days_refreshes_are_one_event_for_each_application_and_address() {
    let world = site();
    let browser = world.sign_in(&world.person("kim", &[]));
    let [mut shop, wiki] = ["shop", "wiki"].map(|app| world.tokens(&browser, app, "openid"));
    for _ in 0..3 {
        world.wait(5 * MINUTE);
        shop = world.login().renew("shop", &shop, "").unwrap();
    }
    let sum = format!("3 times until {}", moment(world.now.get()));
    world.login().renew("wiki", &wiki, "").unwrap();
    let elsewhere = world.login_from("203.0.113.9").unwrap();
    shop = elsewhere.renew("shop", &shop, "").unwrap();
    world.wait(DAY);
    world.login().renew("shop", &shop, "").unwrap();

    let events = world.listed("token-refreshed");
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
    let rows = ["token", "events-dropped"].map(|what| world.events(what));
    assert_eq!(rows, [2, 0]);
}

#[test]
fn no_flood_of_other_events_hides_an_approval_a_signature_or_a_stolen_token() {
    let world = site();
    let phone = world.person("kim", &[]);
    for what in [
        What::TokenRefreshed,
        What::Token,
        What::Login,
        What::NotAllowed,
    ] {
        world.flood(what, &phone, Some("wiki"));
    }
    for _ in 0..2 {
        let code = world.approve_a_terminal(&phone, "shop", "").unwrap();
        let stolen = world.login().buy_at_terminal("shop", &code).unwrap();
        world.login().renew("shop", &stolen, "").unwrap();
        world.wait(MINUTE);
        says(world.login().renew("shop", &stolen, ""), "invalid_grant");
        world.sign(&phone, "shop").unwrap();
    }
    let rows = ["approved", "token-reused", "signed"].map(|what| world.events(what));
    assert_eq!(rows, [2; 3]);
    let last = world.listed("token").pop().unwrap();
    assert_eq!(last.client.unwrap(), "shop");
    assert!(last.detail.unwrap().starts_with("2 times until "));
}

#[test]
fn a_flood_from_many_addresses_is_bounded_and_counted_and_hides_no_other_device() {
    let world = site();
    let phone = world.person("kim", &[]);
    let other = world.add(&phone);
    for host in 0..budgets::SUMS_BY_ADDRESS + 5 {
        let address = format!("2001:db8::{host:x}");
        let login = world.login_from(&address).unwrap();
        cause(&login, What::TokenRefreshed, &phone, Some("shop"));
    }
    cause(&world.login(), What::TokenRefreshed, &other, Some("shop"));

    let rows = ["token-refreshed", "events-dropped"].map(|what| world.events(what));
    assert_eq!(rows, [budgets::SUMS_BY_ADDRESS + 1, 1]);
    let mut events = world.listed("token-refreshed");
    let [of_the_other, sum] = [(); 2].map(|()| events.pop().unwrap());
    assert_eq!(of_the_other.device, Some(other.name.id().to_string()));
    assert!(sum.detail.unwrap().starts_with("6 times until "));
}

#[test]
fn events_are_filtered_by_user_kind_application_and_time() {
    let world = super::site::site();
    let kim = world.person("kim", &[]);
    let began = world.now.get();
    let browser = world.sign_in(&kim);
    world.person("ann", &[]);
    for id in ["shop", "wiki", "shop"] {
        world.tokens(&browser, id, "openid");
        world.wait(1);
    }
    let times = |user, what: &str, client: Option<&str>, until, skip| {
        let what = Some(what.to_owned());
        let client = client.map(str::to_owned);
        let found = world.login().events_by(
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
