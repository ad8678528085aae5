//! A clock that is years ahead for a moment.

use super::site::site;
use super::world::SIGN_IN;
use crate::outbox::Duty;
use crate::{DAY, HOUR, Login, Past, Seconds};

const YEARS: Seconds = 6_570 * DAY;

#[test]
fn nothing_lasting_is_deleted_until_the_time_is_confirmed() {
    let mut world = site();
    let browser = world.sign_in(&world.person("kim", &[]));
    let tokens = world.tokens(&browser, "shop", "openid offline_access");
    let unused = world.claim(&world.invite("lee")).unwrap();
    assert!(world.type_pin(&unused, 1, SIGN_IN).is_err());
    let ann = world.user("ann").id;
    world.login().invite(ann, HOUR, true).unwrap();
    world.login().tidy_up("one", true).unwrap();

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
    let before = tables.map(|table| world.count(table));
    let do_chores = |login: &Login<'_>| {
        login.sweep().unwrap();
        while login.next_mail(Duty::All).unwrap().is_some() {}
    };

    for is_at_boot in [false, true] {
        if is_at_boot {
            world.store = None;
            world.store = Some(world.open(Past::Used).unwrap().0);
        }
        let mut login = Login::new(world.database(), &world.settings, "").unwrap();
        login.now = world.now.get() + YEARS;
        assert!(login.renew("shop", &tokens, "").is_err());
        do_chores(&login);

        for (table, before) in tables.into_iter().zip(before) {
            assert!(world.count(table) >= before, "{table}");
        }
    }
    world.login().renew("shop", &tokens, "").unwrap();

    world.wait(2 * YEARS);
    do_chores(&world.login());
    for (table, before) in tables.into_iter().zip(before) {
        assert!(world.count(table) < before, "{table}");
    }
}
