//! A clock that is years ahead for a moment.

use super::fixture::SIGN_IN;
use super::flow_helpers::full_instance;
use crate::outbox::MailerScope;
use crate::{DAY, HOUR, LoginContext, Seconds, StateDirHistory};

const YEARS: Seconds = 6_570 * DAY;

#[test]
fn nothing_lasting_is_deleted_until_the_time_is_confirmed() {
    let mut fixture = full_instance();
    let browser = fixture.sign_in(&fixture.enrol_user("kim", &[]));
    let tokens = fixture.tokens(&browser, "shop", "openid offline_access");
    let unused = fixture.claim(&fixture.invite("lee")).unwrap();
    assert!(fixture.type_pin(&unused, 1, SIGN_IN).is_err());
    let ann = fixture.user("ann").id;
    fixture.login().invite(ann, HOUR, true).unwrap();
    fixture
        .login()
        .recover_interrupted_work("one", true)
        .unwrap();

    let tables = [
        "event WHERE what != 'mail-dropped'",
        "device",
        "invitation",
        "session",
        "code",
        "spent",
        "answered",
        "outbox",
    ];
    let before = tables.map(|table| fixture.count_rows(table));
    let do_chores = |login: &LoginContext<'_>| {
        login.sweep().unwrap();
        while login.next_email(MailerScope::All).unwrap().is_some() {}
    };

    for is_at_boot in [false, true] {
        if is_at_boot {
            fixture.store = None;
            fixture.store = Some(fixture.open(StateDirHistory::Used).unwrap().0);
        }
        let mut login = LoginContext::new(fixture.database(), &fixture.settings, "").unwrap();
        login.now = fixture.now.get() + YEARS;
        assert!(login.request_refresh("shop", &tokens, "").is_err());
        do_chores(&login);

        for (table, before) in tables.into_iter().zip(before) {
            assert!(fixture.count_rows(table) >= before, "{table}");
        }
    }
    fixture
        .login()
        .request_refresh("shop", &tokens, "")
        .unwrap();

    fixture.advance_clock(2 * YEARS);
    do_chores(&fixture.login());
    for (table, before) in tables.into_iter().zip(before) {
        assert!(fixture.count_rows(table) < before, "{table}");
    }
}
