//! `dta user events` over a period.

use std::collections::BTreeSet;

use base::time::Timestamp;
use serde_json::Value;

use crate::common::login_instance::LoginInstance;
use crate::common::shell_commands::assert_contains;

/// Enough for several pages, whose borders fall between events of one second.
const USERS: usize = 2_100;

#[test]
fn a_period_has_each_of_its_events_once_however_many_pages_it_takes() {
    let instance = LoginInstance::start();
    let names = String::from_iter((0..USERS).map(|number| format!("u{number},staff\n")));
    instance.write("users.csv", &format!("name,groups\n{names}"));
    instance.run("user import users.csv").ok();
    let events = |flags: &str| {
        let listed = instance.json(&format!("user events {flags}"));
        listed.as_array().unwrap().clone()
    };
    let added = |flags: &str| {
        let mut all = events(flags);
        all.retain(|event| event["what"] == "user-added");
        all
    };

    let all = added("--since 2020-01-01");
    let subs = BTreeSet::from_iter(all.iter().map(|event| event["sub"].as_str().unwrap()));
    assert_eq!([all.len(), subs.len()], [USERS; 2]);
    let time = |event: &Value| event["at"].as_u64().unwrap();
    assert!(all.is_sorted_by_key(time));
    assert_eq!(events("").len(), 100);
    assert_eq!(events("--since 2020-01-01 --last 1001").len(), 1_001);

    // `--since` includes its second, and `--until` does not.
    let middle = time(&all[USERS / 2]);
    for border in [middle, middle + 1] {
        let (before, after) = all.split_at(all.partition_point(|event| time(event) < border));
        let border = Timestamp::from_unix_millis(border * 1_000);
        assert_eq!(added(&format!("--since {border}")), after);
        assert_eq!(
            added(&format!("--since 2020-01-01 --until {border}")),
            before
        );
    }

    let empty = instance.run("user events --since 2020-01-03 --until 2020-01-01");
    assert_contains(empty.failed(2), "pass the earlier time to --since");
}
