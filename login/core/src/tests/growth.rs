//! A single change, and a page with few results, make the database work no more on a large site than on a small one.

use std::collections::BTreeMap;
use std::ops::Range;

use super::fixture::{LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains};
use super::flow_helpers::with_all_features;
use crate::help_desk::UserDetails;
use crate::users::UserUpdate;
use crate::{
    BackupTrust, DAY, DatabaseStartupState, DeviceEndReason, EventFilter, HOUR, LoginContext,
    Result, UserFilter, UserStatusFilter,
};

type Job = fn(&LoginContext<'_>) -> Result<()>;

const JOBS: [(&str, Job); 18] = [
    ("events of a rare kind", |login| {
        find_events(login, Some("locked"), None, 1)
    }),
    ("events of a frequent kind", |login| {
        find_events(login, Some("wrong-pin"), None, 10)
    }),
    ("events of a quiet application", |login| {
        find_events(login, None, Some("wiki"), 0)
    }),
    ("events of a busy application", |login| {
        find_events(login, None, Some("shop"), 10)
    }),
    ("events of a rare kind at a busy application", |login| {
        find_events(login, Some("not-allowed"), Some("shop"), 0)
    }),
    ("events of a mistyped name", |login| {
        assert_error_contains(login.subject_of_events("nobody"), "there is no user");
        Ok(())
    }),
    ("locked users", |login| {
        find_users(login, UserStatusFilter::Locked, "lou")
    }),
    ("the number of locked devices", |login| {
        assert_eq!(login.store.count_locked_devices()?, 1);
        Ok(())
    }),
    ("disabled users", |login| {
        find_users(login, UserStatusFilter::Disabled, "dan")
    }),
    ("devices to review", |login| {
        login.users_to_review().map(drop)
    }),
    ("the warning of a new group", |login| {
        let warnings = login.group_warnings(&["stafff".to_owned()])?;
        assert_eq!(
            warnings,
            [r#""stafff" is a new group; did you mean "staff"?"#]
        );
        Ok(())
    }),
    ("the warnings of the settings", |login| {
        login.settings_warnings(None).map(drop)
    }),
    ("whether an administrator is left", |login| {
        assert!(!login.lacks_an_administrator()?);
        Ok(())
    }),
    ("joining a group", |login| {
        let user = login.require_user("lou")?;
        let join = ["staff".to_owned()];
        login
            .update_user_and_groups(user.id, &UserUpdate::named("lou"), &join, &[])
            .map(drop)
    }),
    ("adding a user at the console", |login| {
        login.refuse_look_alikes(&details("New Hire", "new@example.com"), None)?;
        let user = login.add_user(&UserUpdate::named("New Hire"))?;
        login.invite(user.id, HOUR, false).map(drop)
    }),
    ("an address that is not in ASCII", |login| {
        login
            .store
            .users_with_equivalent_email("zoë@example.com")
            .map(drop)
    }),
    ("revoking and disabling", |login| {
        let user = login.require_user("lou")?;
        login.revoke(&user, &[], DeviceEndReason::Lost)?;
        login.disable_user(user.id)
    }),
    ("removing a user", |login| {
        login.remove_user(login.require_user("lou")?.id)
    }),
];

fn find_events(
    login: &LoginContext<'_>,
    kind: Option<&str>,
    app: Option<&str>,
    expected: usize,
) -> Result<()> {
    for until in [None, Some(login.now())] {
        let filter = EventFilter {
            what: kind.map(str::to_owned),
            client: app.map(str::to_owned),
            until,
            skip: 0,
        };
        assert_eq!(login.filtered_events(None, &filter, 10)?.len(), expected);
    }
    Ok(())
}

fn find_users(login: &LoginContext<'_>, only: UserStatusFilter, expected: &str) -> Result<()> {
    let filter = UserFilter {
        only: Some(only),
        skip: 0,
    };
    let found = login.search_users("", filter, 10)?;
    let names = Vec::from_iter(found.iter().map(|(user, _)| &user.name));
    assert_eq!(names, [expected]);
    Ok(())
}

fn details(name: &str, email: &str) -> UserDetails {
    UserDetails {
        name: name.to_owned(),
        full_name: String::new(),
        email: email.to_owned(),
    }
}

/// Adds members of `staff`, each with a device and three old events. Nothing reads those devices, so they have no MACs.
fn add_crowd(fixture: &LoginFixture, numbers: Range<u32>) {
    let people = Vec::from_iter(numbers.map(|number| UserUpdate {
        email: Some(format!("crowd{number}@example.com")),
        groups: Some(vec!["staff".to_owned()]),
        ..UserUpdate::named(&format!("crowd{number}"))
    }));
    let login = fixture.login();
    for people in people.chunks(100) {
        let add = || login.add_imported_users(&Vec::from_iter(people));
        login.store.exclusively(add).unwrap();
    }

    let new = "FROM user WHERE name LIKE 'crowd%' AND id NOT IN (SELECT user FROM device)";
    for (kind, app) in [
        ("login", "NULL"),
        ("token", "'shop'"),
        ("wrong-pin", "NULL"),
    ] {
        fixture.execute_sql(&format!(
            "INSERT INTO event (at, what, user, client, address)
             SELECT CAST(substr(name, 6) AS INTEGER), '{kind}', id, {app}, '' {new}"
        ));
    }
    fixture.execute_sql(&format!(
        "INSERT INTO device SELECT id || id, id, 1, 'phone', 'master', 'operator', 1, 1, 1, 0, 'active', 0, 0, '[]', 0, '', 0, NULL {new}"
    ));
    if fixture.postgres.is_some() {
        fixture.execute_sql("VACUUM ANALYZE");
    }
}

fn work_of(fixture: &LoginFixture, job: Job) -> i64 {
    let login = fixture.login();
    let counted = login.dry_run(|| {
        let before = login.store.work_so_far()?;
        job(&login)?;
        Ok(login.store.work_so_far()? - before)
    });
    counted.unwrap()
}

fn assert_flat(fixture: LoginFixture) {
    let fixture = with_all_features(fixture);
    fixture.enrol_user("zed", &["desk", "root"]);
    fixture
        .login()
        .disable_user(fixture.user("dan").id)
        .unwrap();
    let lou = fixture.enrol_user("lou", &[]);
    for _ in 0..3 {
        assert!(fixture.type_pin(&lou, RIGHT_PIN + 1, SIGN_IN).is_err());
    }
    // Only a process's first search for an administrator reads every user.
    assert!(!fixture.login().lacks_an_administrator().unwrap());

    add_crowd(&fixture, 0..100);
    let small = JOBS.map(|(_, job)| work_of(&fixture, job));
    add_crowd(&fixture, 100..1_000);

    // A scan would cost at least one step for each of the 900 new users.
    let mut growing = Vec::new();
    for ((name, job), small) in JOBS.into_iter().zip(small) {
        let large = work_of(&fixture, job);
        if large > small + 100 {
            growing.push((name, small, large));
        }
    }
    assert_eq!(growing, []);

    // The count does notice a scan.
    let search: Job = |login| {
        let found = login.search_users("nobody", UserFilter::default(), 1);
        found.map(drop)
    };
    assert!(work_of(&fixture, search) > 1_000);
}

#[test]
fn no_single_change_or_filter_reads_a_whole_table_of_sqlite() {
    assert_flat(LoginFixture::on_sqlite());
}

#[test]
fn no_single_change_or_filter_reads_a_whole_table_of_postgres() {
    assert_flat(LoginFixture::on_postgres());
}

#[test]
fn postgres_finds_a_quiet_applications_events_although_its_statistics_know_only_a_busy_one() {
    let fixture = LoginFixture::on_postgres();
    fixture.execute_sql(
        "INSERT INTO event (at, what, user, client, address)
         SELECT i, 'token', '', 'shop', '' FROM generate_series(1, 3000) AS i",
    );
    fixture.execute_sql("VACUUM ANALYZE");

    let rows_read = work_of(&fixture, |login| find_events(login, None, Some("wiki"), 0));
    assert!(rows_read < 100, "{rows_read}");
}

#[test]
fn the_chart_reads_a_past_day_once_and_follows_today_and_the_expiry() {
    let mut fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let now = fixture.now.get();
    fixture.execute_sql(&format!(
        "WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 500)
         INSERT INTO event (at, what, user, address) SELECT {now} + i, 'login', '', '' FROM n"
    ));
    fixture.advance_clock(DAY + HOUR);
    let logins = |fixture: &LoginFixture| {
        let days = fixture.login().daily_counts(2).unwrap();
        [days[0].logins, days[1].logins]
    };

    let chart: Job = |login| login.daily_counts(2).map(drop);
    assert!(work_of(&fixture, chart) > 500);
    assert!(work_of(&fixture, chart) < 100);
    fixture.sign_in(&phone);
    assert_eq!(logins(&fixture), [501, 1]);

    fixture.settings.event_retention = HOUR;
    fixture.login().sweep().unwrap();
    assert_eq!(logins(&fixture), [0, 1]);
}

#[test]
fn a_look_alike_is_found_in_each_form_that_the_indexes_tell_apart() {
    let fixture = LoginFixture::new();
    for (name, email) in [
        ("Ann Lee", "Ann@Example.com"),
        ("bo  chen", "bo@example.com"),
        ("p\u{430}ul", "paul@example.com"),
        ("eve", "\u{435}ve@example.org"),
    ] {
        let person = UserUpdate {
            email: Some(email.to_owned()),
            ..UserUpdate::named(name)
        };
        fixture.login().add_user(&person).unwrap();
    }

    for (name, email, message) in [
        ("ann  LEE", "", "Ann Lee has this name"),
        ("\u{410}nn Lee", "", "Ann Lee has this name"),
        ("ann@example.COM", "", "Ann Lee has this name"),
        ("Bo Chen", "", "bo  chen has this name"),
        ("paul", "", "p\u{430}ul has this name"),
        ("new", "eve@example.org", "eve has this email address"),
    ] {
        let refused = fixture
            .login()
            .refuse_look_alikes(&details(name, email), None);
        assert_error_contains(refused, message);
    }
}

#[track_caller]
fn assert_sizes(fixture: &LoginFixture, expected: &[(&str, u32)]) {
    let expected = expected.iter().map(|&(name, size)| (name.to_owned(), size));
    assert_eq!(
        fixture.login().groups().unwrap(),
        BTreeMap::from_iter(expected)
    );
}

#[test]
fn the_sizes_of_groups_follow_each_change_and_a_restore() {
    let mut fixture = LoginFixture::new();
    let [ann, bo] = ["ann", "bo"].map(|name| fixture.user(name).id);
    fixture.set_groups(ann, &["staff", "B\u{fc}ro"]);
    fixture.set_groups(bo, &["staff", "Bu\u{308}ro", "desk"]);
    assert_sizes(&fixture, &[("B\u{fc}ro", 2), ("desk", 1), ("staff", 2)]);
    let backup = fixture.backup();

    fixture.set_groups(bo, &["staff"]);
    fixture.login().disable_user(bo).unwrap();
    assert_sizes(&fixture, &[("B\u{fc}ro", 1), ("staff", 2)]);
    fixture.login().remove_user(ann).unwrap();
    assert_sizes(&fixture, &[("staff", 1)]);

    let discard = crate::NewerRestrictions::Discard;
    (fixture.restore_with(&backup, BackupTrust::Macs, discard)).unwrap();
    fixture.restart().unwrap();
    assert_sizes(&fixture, &[("B\u{fc}ro", 2), ("desk", 1), ("staff", 2)]);
}

#[test]
fn the_sizes_of_groups_are_counted_in_a_database_that_has_none() {
    const FORGET: &str = "DELETE FROM site WHERE name LIKE 'group:%'";
    let mut fixture = LoginFixture::new();
    fixture.set_groups(fixture.user("ann").id, &["staff"]);

    fixture.execute_sql(FORGET);
    fixture.restart().unwrap();
    assert_sizes(&fixture, &[("staff", 1)]);
}

/// The indexes that version 5 has added.
fn new_indexes() -> Vec<&'static str> {
    let lines = include_str!("../store/schema_5.sql").lines();
    let names = lines.filter_map(|line| line.strip_prefix("CREATE INDEX ")?.split(' ').next());
    names.collect()
}

#[test]
fn version_4_is_upgraded_with_its_sessions() {
    let mut fixture = LoginFixture::on_sqlite();
    let browser = fixture.sign_in(&fixture.enrol(&fixture.invite("alice")));
    fixture.store = None;
    for name in new_indexes() {
        fixture.execute_sql(&format!("DROP INDEX {name}"));
    }
    fixture.execute_sql("PRAGMA user_version = 4");

    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    assert!(fixture.login().account(&browser).unwrap().is_some());
    assert_eq!(
        fixture.count_rows("pragma_user_version WHERE user_version = 5"),
        1
    );
}

#[test]
fn a_running_verifier_refuses_a_database_that_is_turned_back_to_version_4() {
    let fixture = LoginFixture::on_sqlite();
    let file = fixture.open_sqlite_file();
    for name in new_indexes() {
        file.execute_batch(&format!("DROP INDEX {name}")).unwrap();
    }
    file.execute_batch("PRAGMA user_version = 4").unwrap();

    assert_error_contains(fixture.try_login(), "its version");
}

#[test]
fn postgres_works_without_the_new_indexes_and_gets_them_while_it_serves() {
    let mut fixture = LoginFixture::on_postgres();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let names = new_indexes().join(", ");
    let valid = format!(
        "pg_index WHERE indisvalid AND indexrelid::regclass::text = ANY ('{{{names}}}'::text[])"
    );
    let all = fixture.count_rows(&valid);
    assert_eq!(all as usize, new_indexes().len());

    // A build that fails leaves an invalid index, as an interrupted one does.
    fixture.execute_sql(&format!("DROP INDEX {names}"));
    let failing = "CREATE UNIQUE INDEX CONCURRENTLY event_by_kind ON event (user)";
    assert!(fixture.sql(failing, &[]).is_err());
    assert_eq!(fixture.count_rows("pg_index WHERE NOT indisvalid"), 1);

    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    find_events(&fixture.login(), Some("enrolled"), None, 1).unwrap();

    assert!(fixture.database().build_missing_indexes().unwrap());
    assert_eq!(fixture.count_rows(&valid), all);
    fixture.database().check(&fixture.settings).unwrap();
    fixture.sign_in(&phone);

    // Verifiers of the last release keep running.
    let unchanged = "meta WHERE version = 4 AND needs = 3";
    assert_eq!(fixture.count_rows(unchanged), 1);
}
