//! What both databases promise, and what only one of them needs.

use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Barrier};
use std::thread::scope;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::TransactionAccess::{Exclusive, Shared, Snapshot};
use crate::TransactionEnd::{Commit, RollBack};
use crate::harness::{TestPgBouncer, TestPostgresCluster};
use crate::postgres::{ConnectionRoute, translate};
use crate::{
    BackendSession, CommitObserver, Error, PostgresConnectOptions, PostgresDatabase, PostgresUrl,
    Result, SqlDatabase, SqlSession, SqlValue, SqliteDatabase,
};

const ADD: &str = "UPDATE account SET user = user + 1";

#[derive(Default)]
struct CommitCounter(AtomicI64);

impl CommitObserver for CommitCounter {
    fn counting_statement(&self) -> &'static str {
        "SELECT 0"
    }

    fn committed(&self, _: i64) -> std::io::Result<()> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    fn checkpointed(&self) -> std::io::Result<()> {
        Ok(())
    }

    fn is_in_place(&self) -> bool {
        true
    }
}

fn with_account(database: SqlDatabase) -> SqlDatabase {
    let session = database.session().unwrap();
    let sql = r#"CREATE TABLE account ("user" BIGINT); INSERT INTO account VALUES (0)"#;
    session
        .transaction(Exclusive, Commit, || session.run_script(sql))
        .unwrap();
    drop(session);
    database
}

fn on_postgres(cluster: &TestPostgresCluster) -> SqlDatabase {
    with_account(SqlDatabase::Postgres(PostgresDatabase::new(
        cluster.server(&cluster.create_database()),
    )))
}

fn on_both(test: impl Fn(&SqlDatabase)) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("db");
    std::fs::write(&path, "").unwrap();
    let mut sqlite = SqliteDatabase::open(&path).unwrap();
    sqlite
        .enable_wal(Arc::new(CommitCounter::default()))
        .unwrap();
    test(&with_account(SqlDatabase::Sqlite(sqlite)));
    test(&on_postgres(TestPostgresCluster::shared()));
    test(&pooled().0);
}

fn pooled() -> (SqlDatabase, TestPgBouncer) {
    let name = TestPostgresCluster::shared().create_database();
    let pooler = TestPgBouncer::start(TestPostgresCluster::shared(), &name, 3);
    let server =
        PostgresConnectOptions::new(&pooler.url().parse().unwrap(), None, None, 16).unwrap();
    let database = with_account(SqlDatabase::Postgres(PostgresDatabase::new(server)));
    (database, pooler)
}

fn route(session: &SqlSession<'_>) -> ConnectionRoute {
    match &session.backend {
        BackendSession::Postgres(session) => session.route(),
        BackendSession::Sqlite(_) => panic!("it has none"),
    }
}

fn row(session: &SqlSession<'_>, sql: &str, values: &[SqlValue]) -> Result<Vec<SqlValue>> {
    let mut last = Vec::new();
    session.for_each_row(sql, values, |row| {
        last = row;
        Ok::<_, Error>(())
    })?;
    Ok(last)
}

fn balance(session: &SqlSession<'_>) -> i64 {
    match row(session, "SELECT user FROM account", &[]).unwrap()[..] {
        [SqlValue::Integer(balance)] => balance,
        ref other => panic!("{other:?}"),
    }
}

#[test]
fn values_come_back_as_they_went_and_nul_goes_nowhere() {
    on_both(|database| {
        let session = database.session().unwrap();
        let values = [
            SqlValue::Integer(i64::MIN),
            SqlValue::Text("user's ?1 ø".to_owned()),
            SqlValue::Bytes(vec![0, 255]),
            SqlValue::Null,
        ];
        assert_eq!(
            row(&session, "SELECT ?1, ?2, ?3, ?4", &values).unwrap(),
            values
        );
        let nul = row(&session, "SELECT ?1", &[SqlValue::Text("a\0".to_owned())]);
        assert!(matches!(nul, Err(Error::Nul)));
    });
}

#[test]
fn of_many_at_once_each_sees_the_last_and_one_that_fails_or_panics_undoes_only_itself() {
    on_both(|database| {
        let start = Barrier::new(40);
        let member = |number: i64| {
            start.wait();
            let session = database.session().unwrap();
            let end = if number % 4 == 1 { RollBack } else { Commit };
            session.transaction(Shared, end, || {
                session.lock("account")?;
                let next = SqlValue::Integer(balance(&session) + 1);
                session.run("UPDATE account SET user = ?1", vec![next])?;
                match number % 4 {
                    2 => session.run("UPDATE nothing SET user = 1", Vec::new()),
                    3 => std::panic::resume_unwind(Box::new(())),
                    _ => Ok(()),
                }
            })
        };
        scope(|threads| {
            let all = Vec::from_iter((0..40).map(|number| threads.spawn(move || member(number))));
            for (number, thread) in all.into_iter().enumerate() {
                let outcome = thread.join().ok().map(|done| done.is_ok());
                assert_eq!(
                    outcome,
                    [Some(true), Some(true), Some(false), None][number % 4]
                );
            }
        });
        assert_eq!(balance(&database.session().unwrap()), 10);
    });
}

#[test]
fn a_task_gets_its_result_after_the_commit_and_one_that_is_dropped_holds_up_nobody() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _on_it = runtime.enter();
    on_both(|database| {
        // With a second session about, a batch waits for others.
        let [session, other] = [(); 2].map(|()| database.session().unwrap());
        let add = || session.transaction(Shared, Commit, || session.run(ADD, Vec::new()));
        let unconfirmed = session.with_deferred_commit(|| {
            add()?;
            let seen = balance(&session);
            add().map(|()| seen)
        });
        let seen = runtime.block_on(unconfirmed.confirmed()).unwrap().unwrap();
        assert_eq!((seen, balance(&other)), (1, 2));

        drop(session.with_deferred_commit(add));
        add().unwrap();
        assert_eq!(balance(&other), 4);
    });
}

#[test]
fn a_snapshot_stays_as_it_was_and_holds_up_no_writer() {
    on_both(|database| {
        let [reader, writer] = [(); 2].map(|()| database.session().unwrap());
        let seen = reader.transaction(Snapshot, Commit, || {
            let before = balance(&reader);
            writer.transaction(Exclusive, Commit, || writer.run(ADD, Vec::new()))?;
            Ok::<_, Error>([before, balance(&reader)])
        });
        assert_eq!((seen.unwrap(), balance(&reader)), ([0, 0], 1));
    });
}

#[test]
fn a_requirement_that_is_not_met_undoes_its_transaction_even_if_the_caller_looks_away() {
    on_both(|database| {
        let session = database.session().unwrap();
        let add_if = |balance| {
            session.transaction(Shared, Commit, || {
                session.run(ADD, Vec::new())?;
                let sql = "UPDATE account SET user = user + 10 WHERE user = ?1";
                session.require_change(sql, vec![SqlValue::Integer(balance)], "too late")
            })
        };
        add_if(1).unwrap();
        assert!(matches!(add_if(1), Err(Error::Unmet("too late"))));
        add_if(12).unwrap();
        assert_eq!(balance(&session), 22);

        let find = |balance| {
            session.transaction(Shared, Commit, || {
                let sql = "SELECT 1 FROM account WHERE user = ?1";
                session.require_row(sql, vec![SqlValue::Integer(balance)], "not there")
            })
        };
        find(22).unwrap();
        assert!(matches!(find(21), Err(Error::Unmet("not there"))));
    });

    let database = on_postgres(TestPostgresCluster::shared());
    let session = database.session().unwrap();
    let careless = session.transaction(Shared, Commit, || {
        session.require_row("SELECT 1 WHERE false", Vec::new(), "never")?;
        assert!(row(&session, "SELECT 1", &[]).is_err());
        session.run(ADD, Vec::new())
    });
    assert!(matches!(careless, Err(Error::Unmet("never"))));
    assert_eq!(balance(&session), 0);
}

#[test]
fn a_queued_statement_that_fails_gives_its_own_error_and_leaves_the_connection_usable() {
    let (behind, _pooler) = pooled();
    for database in [on_postgres(TestPostgresCluster::shared()), behind] {
        let session = database.session().unwrap();
        session
            .run_script("CREATE TABLE name (text TEXT UNIQUE); INSERT INTO name VALUES ('taken')")
            .unwrap();

        // The longest queue does not fit into one write of the driver, nor into one round trip.
        for (before, after) in [(0, 0), (0, 2), (2, 0), (200, 40), (40, 200), (300, 300)] {
            let add_around = |name: &str| {
                session.transaction(Shared, Commit, || {
                    (0..before).try_for_each(|_| session.run(ADD, Vec::new()))?;
                    let name = SqlValue::Text(name.to_owned());
                    session.run("INSERT INTO name VALUES (?1)", vec![name])?;
                    (0..after).try_for_each(|_| session.run(ADD, Vec::new()))
                })
            };
            let start = balance(&session);

            let error = add_around("taken").unwrap_err().to_string();
            assert!(error.contains("violates unique constraint"), "{error}");
            assert_eq!(balance(&session), start);

            add_around(&format!("{before} {after}")).unwrap();
            assert_eq!(balance(&session), start + before + after);
        }
    }
}

#[test]
fn a_server_on_a_unix_socket_must_allow_writes() {
    let cluster = TestPostgresCluster::shared();
    let name = cluster.create_database();
    let setting = format!("ALTER DATABASE {name} SET default_transaction_read_only = on");
    cluster.sql("postgres", &setting);

    let database = SqlDatabase::Postgres(PostgresDatabase::new(cluster.server(&name)));
    let error = database.session().map(drop).unwrap_err().to_string();
    assert!(error.contains("database does not allow writes"), "{error}");
}

#[test]
fn a_statement_is_prepared_once() {
    let database = on_postgres(TestPostgresCluster::shared());
    let session = database.session().unwrap();
    assert_eq!(route(&session), ConnectionRoute::Direct);
    assert_eq!([balance(&session), balance(&session)], [0, 0]);
    let sql = "SELECT generic_plans FROM pg_prepared_statements WHERE statement LIKE 'SELECT _user_ FROM account'";
    assert_eq!(row(&session, sql, &[]).unwrap(), [SqlValue::Integer(2)]);

    // It was prepared for other types than these.
    for value in [
        SqlValue::Integer(1),
        SqlValue::Null,
        SqlValue::Text("a".to_owned()),
    ] {
        let values = [value];
        assert_eq!(row(&session, "SELECT ?1", &values).unwrap(), values);
    }
}

#[test]
fn a_pooler_is_noticed_and_no_setting_stays_behind_it() {
    let (database, pooler) = pooled();
    let session = database.session().unwrap();
    let expected = match pooler.carries_prepared_statements {
        true => ConnectionRoute::PreparingPooler,
        false => ConnectionRoute::PlainPooler,
    };
    assert_eq!(route(&session), expected);
    let lock_timeout = || row(&session, "SELECT current_setting('lock_timeout')", &[]);
    for _ in 0..3 {
        let inside = session.transaction(Shared, Commit, lock_timeout);
        let [inside, outside] = [inside, lock_timeout()].map(Result::unwrap);
        assert_eq!(inside, [SqlValue::Text("15s".to_owned())]);
        assert_eq!(outside, [SqlValue::Text("0".to_owned())]);
    }
}

#[test]
fn a_transaction_is_read_committed_even_if_the_servers_default_is_stricter() {
    let cluster =
        TestPostgresCluster::start_new("fsync = off\ndefault_transaction_isolation = serializable");
    let database = on_postgres(&cluster);
    let session = database.session().unwrap();
    let level = || {
        row(
            &session,
            "SELECT current_setting('transaction_isolation')",
            &[],
        )
    };
    let level = session.transaction(Shared, Commit, level).unwrap();
    assert_eq!(level, [SqlValue::Text("read committed".to_owned())]);
}

#[test]
fn a_cached_row_stays_with_its_direct_connection_and_serves_only_a_busy_pool_in_time() {
    let cached = vec![SqlValue::Integer(7)];
    let later = Instant::now() + Duration::from_secs(3_600);
    let (behind, _pooler) = pooled();
    for (database, found) in [(on_postgres(TestPostgresCluster::shared()), 1), (behind, 0)] {
        database.session().unwrap().cache_row(cached.clone(), later);
        assert_eq!(database.session().unwrap().cached_row(), None);
        let sessions = [(); 8].map(|()| database.session().unwrap());
        let cached_rows = || Vec::from_iter(sessions.iter().filter_map(SqlSession::cached_row));
        assert_eq!(cached_rows(), vec![cached.clone(); found]);
        sessions[0].cache_row(cached.clone(), Instant::now());
        assert!(cached_rows().is_empty());
    }
}

#[test]
fn a_connection_that_the_server_has_closed_meanwhile_is_not_used() {
    let cluster = TestPostgresCluster::start_new("fsync = off");
    let database = on_postgres(&cluster);
    let end = "SELECT pg_terminate_backend(pid, 60000) FROM pg_stat_activity WHERE usename = 'dta'";
    assert_eq!(cluster.sql("postgres", end), "t");
    assert_eq!(balance(&database.session().unwrap()), 0);
}

#[test]
fn a_crash_loses_an_asynchronous_commit_only_if_no_other_has_followed_it() {
    let mut cluster = TestPostgresCluster::start_new("fsync = off\nautovacuum = off");
    let database = on_postgres(&cluster);
    // With this process frozen, only a commit that waits for the log writes it.
    let writer = "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'";
    let writer = Pid::from_raw(cluster.sql("postgres", writer).parse().unwrap()).unwrap();
    kill_process(writer, Signal::STOP).unwrap();
    for (amount, is_asynchronous) in [(1, true), (10, false), (100, true)] {
        let session = database.session().unwrap();
        let add = || {
            if is_asynchronous {
                session.commit_asynchronously();
            }
            let sql = "UPDATE account SET user = user + ?1";
            session.run(sql, vec![SqlValue::Integer(amount)])
        };
        session.transaction(Shared, Commit, add).unwrap();
    }
    assert_eq!(balance(&database.session().unwrap()), 111);
    kill_process(writer, Signal::KILL).unwrap();
    cluster.start(&[]);
    assert_eq!(balance(&database.session().unwrap()), 11);
}

#[test]
fn a_commit_whose_wait_for_the_standby_is_cancelled_has_failed() {
    let cluster = TestPostgresCluster::start_new("fsync = off\nclient_min_messages = error");
    let database = on_postgres(&cluster);
    cluster.sql(
        "postgres",
        "ALTER SYSTEM SET synchronous_standby_names = 'nobody'",
    );
    cluster.sql("postgres", "SELECT pg_reload_conf()");
    let session = || database.session().unwrap();
    scope(|threads| {
        // The server takes a moment to apply the setting.
        let writer = threads.spawn(|| {
            loop {
                let session = session();
                let add = || session.run(ADD, Vec::new());
                if let Err(error) = session.transaction(Shared, Commit, add) {
                    return error.to_string();
                }
            }
        });
        let cancel =
            "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'";
        while !writer.is_finished() {
            cluster.sql("postgres", cancel);
        }
        assert!(
            writer
                .join()
                .unwrap()
                .contains("the outcome of a commit is unknown")
        );
    });
}

#[test]
fn only_parameters_and_the_word_user_outside_text_are_translated() {
    assert_eq!(
        translate("SELECT user.id, user_name, 'user ?1' FROM user WHERE a=?12 AND user"),
        r#"SELECT "user".id, user_name, 'user ?1' FROM "user" WHERE a=$12 AND "user""#
    );
}

#[test]
fn an_address_is_whole_and_gives_up_neither_tls_nor_a_password() {
    let plain: PostgresUrl = "postgres://dta@db1,db2:5433/login".parse().unwrap();
    for same in [
        " postgresql://dta@db1:5432,db2:5433/login?sslmode=verify-full\n",
        "postgres://db1,db2:5433/login?target_session_attrs=read-write&user=dta",
    ] {
        assert_eq!(same.parse(), Ok(plain.clone()));
    }
    for (url, said) in [
        ("postgres://dta:hunter2@db1/login", "`password_file`"),
        (
            "postgres://dta@db1/login?password=hunter2",
            "`password_file`",
        ),
        ("postgres://dta@db1/login?sslmode=disable", "TLS is always"),
        ("postgres://dta@db1/login?sslrootcert=ca.pem", "`ca_file`"),
        ("postgres://dta@db1/login?options=x", "only parameters"),
        ("postgres://dta@db1", "expected"),
        ("postgres://db1/login", "expected"),
        ("postgres://dta@/login", "expected"),
        ("postgres://dta@db1,/login", "expected"),
        ("postgres://dta@db1:port/login", "expected"),
        ("mysql://dta@db1/login", "expected"),
        ("host=db1 user=dta dbname=login", "expected"),
    ] {
        assert!(
            url.parse::<PostgresUrl>().unwrap_err().contains(said),
            "{url}"
        );
    }
}
