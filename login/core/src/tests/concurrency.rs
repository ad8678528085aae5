//! Many decisions at once, and what several verifiers on PostgreSQL need of each other.

use std::process::Stdio;
use std::sync::Barrier;

use super::fixture::{LoginFixture, RIGHT_PIN, SIGN_IN, assert_error_contains, assert_refusal};
use crate::applications::FormParams;
use crate::cluster_members::VerifierDetails;
use crate::users::UserUpdate;
use crate::{
    DatabaseStartupState, LoginContext, LoginDatabase, LoginRefusal, Result, RevocationListExtent,
};

const CONCURRENCY: usize = 12;

/// How many succeed.
fn race<T: Send>(work: impl Fn(usize) -> Result<T> + Sync) -> usize {
    let start = &Barrier::new(CONCURRENCY);
    let work = &work;
    std::thread::scope(|threads| {
        let runner = |number| {
            threads.spawn(move || {
                start.wait();
                work(number)
            })
        };
        let outcomes = Vec::from_iter((0..CONCURRENCY).map(runner)).into_iter();
        let outcomes = outcomes.map(|thread| thread.join().unwrap());
        outcomes
            .inspect(|done| assert!(!done.as_ref().is_err_and(crate::Error::is_failure)))
            .flatten()
            .count()
    })
}

#[test]
fn what_works_once_works_once_among_many_at_a_time() {
    let fixture = LoginFixture::new();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let app = &fixture.settings.apps[0];
    let answer = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap();
    assert_eq!(race(|_| fixture.finish(&answer)), 1);

    let password = fixture
        .type_pin(&phone, RIGHT_PIN, super::fixture::PASSWORD)
        .unwrap();
    let password = password.accepted.code.unwrap();
    assert_eq!(
        race(|_| fixture.login().redeem_password(app, "alice", &password)),
        1
    );

    let form = fixture.code(&fixture.sign_in(&phone)).unwrap();
    assert_eq!(
        race(|_| fixture.login().handle_token_request(app, &form)),
        1
    );

    let invitation = fixture.invite("bob");
    assert_eq!(race(|_| fixture.claim(&invitation)), 5);
    assert_eq!(fixture.count_rows("device"), 2);

    let carol = UserUpdate {
        name: "carol".to_owned(),
        ..UserUpdate::default()
    };
    assert_eq!(race(|_| fixture.login().add_user(&carol)), 1);

    let names =
        Vec::from_iter((0..CONCURRENCY).map(|number| fixture.user(&format!("u{number}")).name));
    race(|number| fixture.login().invite_by_email(&names[number], None));
    assert_eq!(fixture.count_rows("outbox WHERE device IS NULL"), 2);

    let guesses = [(); CONCURRENCY].map(|()| fixture.answer(&phone, 1, SIGN_IN).unwrap());
    race(|number| fixture.finish(&guesses[number]));
    assert_eq!(
        fixture.count_events("wrong-pin") + fixture.count_events("locked"),
        3
    );
}

#[test]
fn a_name_with_nul_is_nobodys() {
    let fixture = LoginFixture::new();
    fixture.user("alice");
    assert!(!fixture.login().invite_by_email("alice\0", None).unwrap());
    assert_error_contains(fixture.login().require_user("alice\0"), "there is no user");
}

#[test]
fn a_database_that_cannot_hold_every_name_is_refused() {
    let cluster = sql::harness::TestPostgresCluster::shared();
    let name = format!("latin{}", std::process::id());
    cluster.sql(
        "postgres",
        &format!("CREATE DATABASE {name} OWNER dta ENCODING 'LATIN1' TEMPLATE template0"),
    );
    assert_error_contains(
        LoginDatabase::exists(&cluster.server(&name)),
        "the encoding LATIN1",
    );
}

#[test]
fn a_stock_login_in_the_database_does_not_name_its_device() {
    let fixture = LoginFixture::new();
    let login = fixture.login();
    let public_key = vec![1; 128];
    let token = login.miracl_confirm("ann", &fixture.invite("ann")).unwrap();
    let made = login.miracl_register("ann", &token, public_key.clone(), "");
    let mpin_id = made.unwrap().mpin_id;
    let device = crate::api::DeviceName {
        mpin_id,
        public_key,
    };
    login.miracl_pass1(device, &[], false).unwrap();
    let [sql::SqlValue::Text(content)] =
        &fixture.sql("SELECT content FROM pending", &[]).unwrap()[..]
    else {
        panic!("expected one login");
    };
    let content = hex::decode(content).unwrap();
    assert!(!String::from_utf8_lossy(&content).contains(&mpin_id.to_string()));
    assert_eq!(
        race(|_| fixture.login().miracl_pass2(&mpin_id, Vec::new())),
        1
    );
}

#[test]
fn a_new_era_ends_challenges_and_codes_and_nothing_else() {
    let fixture = LoginFixture::on_postgres();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let browser = fixture.sign_in(&phone);
    let token = fixture.token(&browser).unwrap();
    let code: FormParams = fixture.code(&browser).unwrap();
    let answer = fixture.answer(&phone, RIGHT_PIN, SIGN_IN).unwrap();
    let earlier = fixture.login();
    fixture.execute_sql("UPDATE meta SET era = DEFAULT");
    assert_refusal(earlier.sign_out(&browser), LoginRefusal::Unavailable);
    assert_refusal(fixture.finish(&answer), LoginRefusal::Expired);
    assert_error_contains(
        fixture
            .login()
            .handle_token_request(&fixture.settings.apps[0], &code),
        "invalid_grant",
    );
    fixture.userinfo(&token).unwrap();
    fixture.token(&browser).unwrap();
}

#[test]
fn of_the_verifiers_that_see_an_older_copy_only_the_first_ends_the_sessions() {
    let fixture = LoginFixture::on_postgres();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let browser = fixture.sign_in(&phone);
    let old = fixture.dump();
    let (other, _directory) = fixture.second_verifier();
    let check = |database: &LoginDatabase| database.check(&fixture.settings).unwrap();
    assert!(!check(fixture.database()));
    // So the other verifier's connections use their heads again.
    let _busy = [(); 8].map(|()| LoginContext::new(&other, &fixture.settings, "").unwrap());
    fixture.load_dump(&old);
    assert_error_contains(
        LoginContext::new(&other, &fixture.settings, ""),
        "rolled back",
    );
    assert!(check(&other));
    assert!(fixture.login().account(&browser).unwrap().is_none());
    let browser = fixture.sign_in(&phone);
    assert!(!check(fixture.database()));
    assert!(fixture.login().account(&browser).unwrap().is_some());
}

#[test]
fn older_files_of_the_server_are_noticed_after_another_verifier_has_worked_on_them() {
    let fixture = LoginFixture::on_postgres();
    let (unaware, _directory) = fixture.second_verifier();
    let browser = fixture.sign_in(&fixture.enrol(&fixture.invite("alice")));
    let check = |database: &LoginDatabase| database.check(&fixture.settings).unwrap();
    // The server starts on files that lack the last mark. Their rows are no copies.
    let generation = fixture.sql("SELECT generation FROM meta", &[]).unwrap();
    assert!(!check(fixture.database()));
    fixture
        .sql(
            "UPDATE meta SET era = DEFAULT, generation = ?1",
            &generation,
        )
        .unwrap();
    assert!((0..3).all(|_| !check(&unaware)));
    assert_error_contains(fixture.try_login(), "rolled back");
    assert!(check(fixture.database()) && !check(&unaware));
    assert!(fixture.login().account(&browser).unwrap().is_none());
}

#[test]
fn a_busy_verifier_knows_the_new_page_when_the_cleaning_has_returned() {
    let fixture = LoginFixture::new();
    let _others = [(); 8].map(|()| fixture.login());
    let before = fixture.login().page_url();
    fixture.login().clean_up_compromise(0, 1, false).unwrap();
    assert_ne!(fixture.login().page_url(), before);
}

#[test]
fn a_verifier_that_differs_deletes_no_event() {
    let mut fixture = LoginFixture::new();
    fixture.user("alice");
    fixture.settings.event_retention = -1;
    let events_left = |days: [&str; 2]| {
        for (name, days) in ["one", "two"].into_iter().zip(days) {
            let details = VerifierDetails {
                settings: [("event_days".to_owned(), days.to_owned())].into(),
                ..VerifierDetails::default()
            };
            fixture
                .login()
                .record_heartbeat(name, "", &details)
                .unwrap();
        }
        fixture.login().sweep().unwrap();
        fixture.count_rows("event")
    };
    assert_eq!([events_left(["1", "90"]), events_left(["1", "1"])], [1, 0]);
}

#[test]
fn postgres_of_version_3_is_upgraded_and_stays_open_to_its_verifiers() {
    let mut fixture = LoginFixture::on_postgres();
    let browser = fixture.sign_in(&fixture.enrol(&fixture.invite("alice")));
    fixture.execute_sql(
        "DROP TABLE site; ALTER TABLE verifier DROP COLUMN details; UPDATE meta SET version = 3",
    );
    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    assert!(fixture.login().account(&browser).unwrap().is_some());
    assert_eq!(
        fixture.count_rows("meta WHERE version = 4 AND needs = 3"),
        1
    );

    // A verifier of that version writes no details.
    let now = fixture.now.get();
    fixture.execute_sql(&format!(
        "INSERT INTO verifier VALUES ('old', '0.4.0', '', {now})"
    ));
    assert_eq!(fixture.login().outdated_verifier().unwrap().unwrap(), "old");
}

#[test]
fn a_verifier_before_the_oldest_peer_counts_only_while_it_runs() {
    let fixture = LoginFixture::new();
    let report = |name, release| {
        let details = VerifierDetails::default();
        (fixture.login().record_heartbeat(name, release, &details)).unwrap();
    };
    let outdated = || fixture.login().outdated_verifier().unwrap();

    report("one", "0.10.0 (18871cb)");
    report("two", "0.11.0 (0123456)");
    assert_eq!(outdated(), None);

    report("old", "0.9.0 (b27a60e)");
    assert_eq!(outdated().as_deref(), Some("old"));
    fixture.login().deregister_verifier("old").unwrap();
    assert_eq!(outdated(), None);

    // A verifier that is killed leaves its row behind.
    report("old", "0.9.0 (b27a60e)");
    fixture.advance_clock(3 * crate::MINUTE - 1);
    assert_eq!(outdated().as_deref(), Some("old"));
    fixture.advance_clock(1);
    assert_eq!(outdated(), None);

    fixture.execute_sql("UPDATE verifier SET seen_at = 9999999999");
    assert_eq!(outdated(), None);
}

#[test]
fn a_verifier_advances_the_sequences_in_postgres_that_logical_replication_left_behind() {
    let mut fixture = LoginFixture::on_postgres();
    let phone = fixture.enrol(&fixture.invite("alice"));
    fixture
        .type_pin(&phone, RIGHT_PIN + 1, SIGN_IN)
        .unwrap_err();

    for table in ["event", "spent"] {
        assert!(fixture.count_rows(table) > 0, "{table}");
        fixture.execute_sql(&format!("ALTER TABLE {table} ALTER rowid RESTART"));
    }
    fixture.restart().unwrap();

    for table in ["event", "spent"] {
        let next = format!("nextval(pg_get_serial_sequence('{table}', 'rowid'))");
        assert_eq!(
            fixture.count_rows(&format!("{table} WHERE rowid >= (SELECT {next})")),
            0
        );
    }
    fixture.sign_in(&phone);
}

#[test]
fn only_a_physical_replica_in_postgres_counts_as_a_standby() {
    let cluster = sql::harness::TestPostgresCluster::start_new("fsync = off");
    let database = cluster.create_database();

    let standbys = |url: &str| {
        let server = sql::PostgresConnectOptions::new(&url.parse().unwrap(), None, None, 1);
        LoginDatabase::durability(&server.unwrap())
            .unwrap()
            .standbys
    };
    let one_server = cluster.url(&database);
    let two_servers = format!("{one_server}&host=/nowhere");

    // Each connection lasts until its input is closed.
    let senders = [
        "replication=database dbname=postgres",
        "replication=true application_name=barman_receive_wal",
    ]
    .map(|options| {
        let mut psql = cluster.client("psql");
        psql.args(["-X", options])
            .stdin(Stdio::piped())
            .spawn()
            .unwrap()
    });
    test_support::wait_for("the senders", || {
        let count = cluster.sql("postgres", "SELECT count(*) FROM pg_stat_replication");
        count.trim() == "2"
    });
    assert_eq!([standbys(&one_server), standbys(&two_servers)], [0, 1]);

    cluster.sql("postgres", "GRANT pg_read_all_stats TO dta");
    assert_eq!([standbys(&one_server), standbys(&two_servers)], [0, 0]);

    let mut standby = cluster.create_standby(5433);
    standby.start(&[]);
    test_support::wait_for("the standby", || standbys(&one_server) == 1);

    for mut sender in senders {
        sender.wait().unwrap();
    }
}

const WITHOUT_REPLICA_IDENTITY: &str = "pg_class WHERE relkind = 'r' AND relnamespace = current_schema()::regnamespace
    AND relreplident != 'f' AND pg_class.oid NOT IN (SELECT indrelid FROM pg_index WHERE indisprimary)";

const AS_BEFORE_REPLICA_IDENTITIES: &str =
    "ALTER TABLE meta REPLICA IDENTITY DEFAULT; ALTER TABLE row_key REPLICA IDENTITY DEFAULT";

#[test]
fn every_table_in_postgres_has_a_replica_identity_so_a_publication_stops_nothing() {
    let mut fixture = LoginFixture::on_postgres();
    assert_eq!(fixture.count_rows(WITHOUT_REPLICA_IDENTITY), 0);

    fixture.execute_sql(AS_BEFORE_REPLICA_IDENTITIES);
    assert_eq!(fixture.count_rows(WITHOUT_REPLICA_IDENTITY), 2);
    let name = &fixture.postgres.as_ref().unwrap().name;
    sql::harness::TestPostgresCluster::shared().sql(name, "CREATE PUBLICATION move FOR ALL TABLES");
    let refused = fixture.sql("UPDATE meta SET needs = needs", &[]);
    assert!(
        refused
            .unwrap_err()
            .to_string()
            .contains("replica identity")
    );

    assert_eq!(fixture.restart().unwrap(), DatabaseStartupState::Unchanged);
    assert_eq!(fixture.count_rows(WITHOUT_REPLICA_IDENTITY), 0);
    fixture.sign_in(&fixture.enrol(&fixture.invite("alice")));

    // Verifiers of earlier releases keep running.
    let unchanged = "meta WHERE version = 4 AND needs = 3";
    assert_eq!(fixture.count_rows(unchanged), 1);
}

#[test]
fn a_dump_of_postgres_only_postpones_the_replica_identities() {
    let fixture = LoginFixture::on_postgres();
    fixture.execute_sql(AS_BEFORE_REPLICA_IDENTITIES);
    let check = || fixture.database().check(&fixture.settings).unwrap();

    let name = &fixture.postgres.as_ref().unwrap().name;
    let server = sql::harness::TestPostgresCluster::shared().server(name);
    let database = sql::SqlDatabase::Postgres(sql::PostgresDatabase::new(server));
    let dump = database.session().unwrap();
    dump.run_script(
        "BEGIN; SET LOCAL idle_in_transaction_session_timeout = 0; LOCK meta IN ACCESS SHARE MODE",
    )
    .unwrap();
    check();
    assert_eq!(fixture.count_rows(WITHOUT_REPLICA_IDENTITY), 2);

    dump.run_script("COMMIT").unwrap();
    check();
    assert_eq!(fixture.count_rows(WITHOUT_REPLICA_IDENTITY), 0);
}

#[test]
fn a_list_from_before_a_block_does_not_lift_it() {
    let fixture = LoginFixture::on_postgres();
    let phone = fixture.enrol(&fixture.invite("alice"));
    let now = fixture.now.get();
    let heed = |named: &[_], asked_at| {
        let login = fixture.login();
        let listing = RevocationListExtent::Complete(asked_at);
        login
            .apply_revocation_list(&fixture.settings.master, "one", named, listing)
            .unwrap();
    };
    heed(&[phone.name.id()], now);
    heed(&[], now - 1);
    assert_refusal(
        fixture.type_pin(&phone, RIGHT_PIN, SIGN_IN),
        LoginRefusal::Revoked,
    );
    heed(&[], now + 1);
    fixture.sign_in(&phone);
}
