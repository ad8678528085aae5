"""The Python package's stores, and its check of other stores. schema.sql has prepared the database in DATABASE_URL."""

import ctypes
import itertools
import json
import os
import re
import signal
import socket
import sqlite3
import subprocess
import sys
import threading
import traceback
import unittest
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, nullcontext, suppress
from functools import partial
from pathlib import Path
from typing import Any
from unittest.mock import patch

import psycopg

from dta_client import PostgresStore, SqliteStore, StoreError, check_store
from dta_client._store_check import RollbackGuard

URL = os.environ["DATABASE_URL"]
TABLES = (f"python_{number}" for number in itertools.count())
postgres = psycopg.connect(URL, autocommit=True)


class Sqlite(unittest.TestCase):
    EXPLAIN = "EXPLAIN QUERY PLAN"

    def setUp(self) -> None:
        self.table = next(TABLES)
        self.store = self.open(table=self.table)

    def open(self, **options: str) -> PostgresStore | SqliteStore:
        return SqliteStore("logins.db", **options)

    def sql(self, statement: str) -> list[Any]:
        with closing(sqlite3.connect("logins.db", isolation_level=None)) as connection:
            return connection.execute(statement).fetchall()

    def test_the_store_passes_the_check_which_leaves_nothing(self) -> None:
        check_store(self.store, transaction=postgres.transaction, threads=4)
        self.assertEqual(self.store.scan(""), [])

    def test_expired_keys_are_hidden_and_then_dropped(self) -> None:
        for key, seconds in (("a_old", 1000), ("a_new", 9000), ("ab", 1000), ("ab", None)):
            self.store.set(key, "value", seconds)
        self.store.increment("count")
        self.sql(f"UPDATE {self.table} SET dta_expires = dta_expires - 1000")

        self.assertIsNone(self.store.get("a_old"))
        self.assertIsNone(self.store.take("a_old"))
        self.assertEqual(self.store.scan("a_"), ["a_new"])

        self.store.set("a_new", "value", 9000)
        self.assertEqual(sorted(self.sql(f"SELECT key FROM {self.table}")), [("a_new",), ("ab",), ("count",)])

    def test_a_search_takes_its_text_literally(self) -> None:
        for key, value in (("a:1", '{"user": "100%_\\ë"}'), ("a:2", '{"user": "100 a\\ë"}'), ("b:1", "100%_\\ë")):
            self.store.set(key, value, None)
        self.assertEqual(self.store.scan_values("a:", "100%_\\ë"), ["a:1"])

    def test_a_key_is_taken_literally(self) -> None:
        keys = ["'", "\\", "\\'; SELECT '", "' OR true --", "?", "%s", "$1", "Zoë"]
        for key in keys:
            self.assertIsNone(self.store.get(key))
            self.store.set(key, f"of {key}")
        self.assertEqual([self.store.get(key) for key in keys], [f"of {key}" for key in keys])

    def test_a_batch_replaces_values_and_their_expiry(self) -> None:
        self.store.set("0", "old", 1000)
        values = {str(number): f"Zoë {number}" for number in range(300)}
        self.store.set_many(values)
        self.sql(f"UPDATE {self.table} SET dta_expires = dta_expires - 1000")
        self.assertEqual(list(self.store.get_many(["unknown", *values])), [None, *values.values()])

    def test_a_users_devices_include_those_that_an_earlier_release_adds(self) -> None:
        self.assertEqual(self.store.device_candidates('"ann"'), [])

        long = os.urandom(2500).hex()
        for number, user in enumerate(["ann", "anna", "Zoë", 'a"b', "\0\ud800", long]):
            for language, separators in (("py", (", ", ": ")), ("js", (",", ":"))):
                record = json.dumps({"mpin_id": '{"user":"ann"}', "user": user}, separators=separators)
                self.sql(f"INSERT INTO {self.table} (key, value) VALUES ('device:{language}{number}', '{record}')")
            found = self.store.device_candidates(json.dumps(user))
            self.assertEqual(sorted(found), [f"device:js{number}", f"device:py{number}"])

        self.store.set("device:damaged", "no JSON")
        self.store.set("other:a", '{"user": "ann"}')
        self.assertEqual(len(self.store.device_candidates('"ann"')), 2)

    def test_a_users_devices_are_found_by_an_index(self) -> None:
        self.store.set_many({f"device:{number}": json.dumps({"user": str(number)}) for number in range(2000)})
        self.assertEqual(self.store.device_candidates('"7"'), ["device:7"])
        self.sql(f"ANALYZE {self.table}")
        transaction = self.store._open()

        @contextmanager
        def explaining() -> Iterator[Callable[..., object]]:
            with transaction as run:
                yield lambda sql, *values: [row[-1:] for row in run(f"{self.EXPLAIN} {sql}", *values)]

        with patch.object(self.store, "_open", explaining):
            plan = " ".join(self.store.device_candidates('"7"'))
        self.assertIn(f"{self.table}_dta_user", plan)
        self.assertRegex(plan, "SEARCH|Index Cond")

    def test_workers_make_the_table_at_once(self) -> None:
        stores = [self.open(table=self.table) for _ in range(6)]
        with ThreadPoolExecutor(6) as pool:
            self.assertEqual(sorted(pool.map(lambda store: store.increment("count"), stores)), [1, 2, 3, 4, 5, 6])

    def test_a_forked_worker_counts_beside_its_parent(self) -> None:
        self.store.increment("count")
        child = os.fork()
        try:
            for _ in range(20):
                self.store.increment("count")
        finally:
            if not child:
                os._exit(0)

        os.waitpid(child, 0)
        self.assertEqual(self.store.get("count"), "41")

    def test_the_table_of_the_earlier_guide_keeps_its_devices_and_counts(self) -> None:
        self.sql("CREATE TABLE kept (key varchar(200) PRIMARY KEY, value text, expires timestamp)")
        self.sql("INSERT INTO kept (key, value) VALUES ('device:a', 'Zoë'), ('tries:a', '2')")

        store = self.open()
        store.set("challenge:a", "from Python", 9000)
        self.assertEqual(store.get("device:a"), "Zoë")
        self.assertEqual(store.increment("tries:a"), 3)

    def test_an_unrelated_table_is_left_alone(self) -> None:
        self.sql(f"CREATE TABLE {self.table} AS SELECT 7 AS price")
        self.assertRaisesRegex(StoreError, "lacks the column key or value", self.store.get, "key")
        self.assertEqual(self.sql(f"SELECT * FROM {self.table}"), [(7,)])


class Postgres(Sqlite):
    EXPLAIN = "EXPLAIN"

    def open(self, **options: str) -> PostgresStore:
        store = PostgresStore(URL, **options)
        self.addCleanup(store.close)
        return store

    def sql(self, statement: str) -> list[Any]:
        cursor = postgres.execute(statement)
        return cursor.fetchall() if cursor.description else []

    def test_a_commit_waits_for_the_disk_against_the_databases_setting(self) -> None:
        self.sql(f"CREATE TABLE {self.table} (LIKE notes_durability INCLUDING ALL)")
        self.store.increment("count")
        self.assertEqual(self.sql(f"SELECT durability FROM {self.table}"), [("on",)])

    def test_a_lost_connection_costs_no_call_and_no_try(self) -> None:
        self.store.increment("count")
        self.assertTrue(self.sql("SELECT * FROM end_other_connections"))
        self.assertEqual(self.store.increment("count"), 2)
        self.assertTrue(self.sql("SELECT * FROM end_other_connections"))
        self.assertEqual(self.store.get("count"), "2")

    def test_a_read_takes_one_round_trip(self) -> None:
        self.store.set("key", "value")
        libpq = self.store._sessions[os.getpid()].connection.pgconn  # type: ignore[union-attr]
        with open("trace", "w") as trace:
            libpq.trace(trace.fileno())
            self.assertEqual(self.store.get("key"), "value")
            libpq.untrace()

        # The server ends each answer with this message. `I` says that no transaction is left open.
        self.assertEqual(re.findall(r"ReadyForQuery\s+(\w)", Path("trace").read_text()), ["I"])

    def test_a_server_that_holds_the_call_back_is_given_up(self) -> None:
        store = PostgresStore(f"{URL}{'&' if '?' in URL else '?'}application_name=held", table=self.table)
        self.addCleanup(store.close)
        store.increment("count")

        # To the store, this is a pooler that has no free connection.
        [[server]] = self.sql("SELECT pid FROM pg_stat_activity WHERE application_name = 'held'")
        os.kill(server, signal.SIGSTOP)
        self.addCleanup(os.kill, server, signal.SIGCONT)
        with patch("dta_client._postgres_store.TIMEOUT", 0.2):
            self.assertRaisesRegex(StoreError, "no answer within", store.increment, "count")
        self.assertEqual(store.increment("count"), 2)

    def test_greenlets_share_a_store_that_was_made_before_gevent_patched_the_process(self) -> None:
        worker = f"""if True:
            from dta_client import PostgresStore
            store = PostgresStore({URL!r}, table={self.table!r})
            import gevent.monkey
            gevent.monkey.patch_all()
            gevent.joinall([gevent.spawn(store.increment, "count") for _ in range(4)], raise_error=True)"""
        subprocess.run([sys.executable, "-W", "ignore", "-c", worker], check=True)
        self.assertEqual(self.store.get("count"), "4")

    def test_a_failed_statement_leaves_the_store_usable(self) -> None:
        self.store.set("key", "no number")
        self.assertRaisesRegex(StoreError, "invalid input syntax", self.store.increment, "key")
        self.assertEqual(self.store.increment("count"), 1)

    def test_a_complete_table_needs_no_owner(self) -> None:
        self.store.set("key", "value")
        self.sql(f"GRANT SELECT, INSERT, UPDATE, DELETE ON {self.table} TO guest")
        with closing(PostgresStore(URL.replace("dta@", "guest@"), table=self.table)) as store:
            check_store(store, transaction=None, threads=1)

            store.set("device:a", '{"user": "ann"}')
            with self.assertLogs("dta_client") as warnings:
                self.assertEqual([store.device_candidates('"ann"') for _ in range(2)], [["device:a"]] * 2)
            self.assertEqual(len(warnings.output), 1)

            self.store.device_candidates('"ann"')
        with closing(PostgresStore(URL.replace("dta@", "guest@"), table=self.table)) as store, self.assertNoLogs():
            store.device_candidates('"ann"')


class WriteAheadLog(unittest.TestCase):
    def setUp(self) -> None:
        self.path = Path(f"{next(TABLES)}.db")
        self.store = SqliteStore(self.path)

    def as_an_earlier_release(self) -> sqlite3.Connection:
        """Begins a write in whatever journal mode the file has."""
        connection = sqlite3.connect(self.path, isolation_level=None, check_same_thread=False)
        self.addCleanup(connection.close)
        connection.executescript("PRAGMA synchronous = EXTRA; BEGIN IMMEDIATE")
        return connection

    def test_the_first_call_waits_for_a_worker_of_an_earlier_release(self) -> None:
        earlier = self.as_an_earlier_release()
        earlier.execute("CREATE TABLE kept (key text PRIMARY KEY, value text NOT NULL, dta_expires bigint)")
        earlier.execute("INSERT INTO kept (key, value) VALUES ('count', '1')")

        threading.Timer(0.2, earlier.commit).start()
        self.assertEqual(self.store.increment("count"), 2)
        self.assertEqual(self.as_an_earlier_release().execute("SELECT value FROM kept").fetchall(), [("2",)])

    def test_a_read_does_not_wait_for_a_write(self) -> None:
        self.store.set("key", "value")
        self.as_an_earlier_release().execute("DELETE FROM kept")
        self.assertEqual(self.store.get("key"), "value")

    def test_a_killed_worker_keeps_the_count_that_it_made_after_its_parent_closed_the_file(self) -> None:
        self.store.increment("count")
        ours, theirs = socket.socketpair()
        with ours, theirs:
            if not (child := os.fork()):
                try:
                    self.store.increment("count")
                    theirs.send(b".")
                    theirs.recv(1)
                    self.store.increment("count")
                finally:
                    os.kill(os.getpid(), signal.SIGKILL)

            theirs.close()
            ours.recv(1)
            self.store.increment("count")
            self.store.close()
            ours.send(b".")
            os.waitpid(child, 0)
        self.assertEqual(self.store.get("count"), "4")

    def test_a_worker_that_was_forked_in_c_neither_deletes_the_log_nor_lacks_its_locks(self) -> None:
        self.store.increment("count")
        ours, theirs = socket.socketpair()
        with ours, theirs:
            if not (child := ctypes.PyDLL(None).fork()):
                try:
                    for _ in range(2):
                        theirs.recv(1)
                        self.store.increment("count")
                        theirs.send(b".")
                finally:
                    os.kill(os.getpid(), signal.SIGKILL)
            theirs.close()

            # A killed worker leaves its count in a newer log than the one that the child has inherited.
            self.store.close()
            if not (killed := os.fork()):
                try:
                    self.store.increment("count")
                finally:
                    os.kill(os.getpid(), signal.SIGKILL)
            os.waitpid(killed, 0)

            # The parent's close would delete the log of a child that has no lock.
            for _ in range(2):
                ours.send(b".")
                ours.recv(1)
                self.store.increment("count")
                self.store.close()
            os.waitpid(child, 0)
        self.assertEqual(self.store.get("count"), "6")

    def test_a_sqlite_with_the_wal_reset_bug_leaves_the_log_once_the_earlier_workers_have_stopped(self) -> None:
        self.store.increment("count")
        worker = SqliteStore(self.path)
        self.addCleanup(worker.close)
        with patch("sqlite3.sqlite_version_info", (3, 51, 2)):
            self.assertEqual(worker.increment("count"), 2)
            self.store.close()
            self.assertEqual(worker.increment("count"), 3)
        self.assertEqual(self.as_an_earlier_release().execute("PRAGMA journal_mode").fetchall(), [("delete",)])

    def test_a_replaced_file_stops_the_store(self) -> None:
        self.store.increment("count")
        self.path.unlink()
        for _ in range(2):
            self.assertRaisesRegex(StoreError, "replaced or deleted", self.store.increment, "count")
            self.path.touch()


class Defaults(unittest.TestCase):
    def test_a_new_file_is_private(self) -> None:
        self.addCleanup(os.umask, os.umask(0o022))
        with closing(SqliteStore("private.db")) as store:
            store.set("key", "value")
            self.assertEqual([file.stat().st_mode & 0o777 for file in Path().glob("private.db*")], [0o600] * 3)

    def test_a_remote_server_without_tls_learns_nothing_unless_the_url_allows_it(self) -> None:
        server = socket.create_server(("127.0.0.1", 0))
        self.addCleanup(server.close)

        def hear() -> bytes:
            """Declines encryption, and returns what the client sends next."""
            with server.accept()[0] as peer:
                while len(message := peer.recv(4096)) == 8:
                    peer.sendall(b"N")
                return message

        for host, more, is_trusted in [
            ("db.example", "", False),
            ("db.example", "&sslmode=prefer", False),
            ("db.example", "&sslmode=require", False),
            ("db.example", "&sslmode=disable", True),
            ("localhost", "", True),
        ]:
            url = f"postgresql://shop:hunter2@{host}:{server.getsockname()[1]}/shop?hostaddr=127.0.0.1{more}"
            with ThreadPoolExecutor() as threads, self.assertRaises(StoreError) as caught:
                heard = threads.submit(hear)
                PostgresStore(url).get("key")
            self.assertEqual(b"shop" in heard.result(), is_trusted, url)
            self.assertEqual("sslrootcert" in str(caught.exception), not is_trusted, url)


class BadInput(unittest.TestCase):
    def test_no_error_shows_the_password(self) -> None:
        for password in ("hunter2", "a@hunter2", "hunter2/a", "hunter2%zz", "hunter2?a", "hunter2#a"):
            with self.assertRaisesRegex((StoreError, ValueError), "does not exist|percent-encoded") as caught:
                PostgresStore(URL.replace("dta@", f"stranger:{password}@")).get("key")
            self.assertNotIn("hunter2", "".join(traceback.format_exception(caught.exception)))

    def test_arguments_are_checked(self) -> None:
        self.assertRaisesRegex(ValueError, "url: expected", PostgresStore, "")
        self.assertRaisesRegex(ValueError, "table: expected", PostgresStore, URL, table='a"b')
        for path in ("", ":memory:", URL):
            self.assertRaisesRegex(ValueError, "path: expected", SqliteStore, path)

    def test_a_file_of_another_kind_is_left_alone(self) -> None:
        notes = Path("notes.txt")
        notes.write_text("my notes")
        self.assertRaisesRegex(StoreError, "notes.txt: file is not a database", SqliteStore(notes).get, "key")
        self.assertEqual(notes.read_text(), "my notes")

    def test_a_missing_driver_is_named(self) -> None:
        with patch.dict(sys.modules, psycopg=None):
            self.assertRaisesRegex(ImportError, "pip install", PostgresStore, URL)


class OnTheSitesConnection:
    def one(self, statement: str, *values: str) -> Any:
        row = postgres.execute(statement, values).fetchone()
        return row and row[0]

    def get(self, key: str) -> Any:
        return self.one("SELECT value FROM own WHERE key = %s", key)

    def set(self, key: str, value: str, seconds: int | None) -> None:
        replace = "ON CONFLICT (key) DO UPDATE SET value = excluded.value"
        self.one(f"INSERT INTO own VALUES (%s, %s) {replace} RETURNING key", key, value)

    def take(self, key: str) -> Any:
        return self.one("DELETE FROM own WHERE key = %s RETURNING value", key)

    def increment(self, key: str) -> Any:
        add = "ON CONFLICT (key) DO UPDATE SET value = own.value::int + 1"
        return self.one(f"INSERT INTO own VALUES (%s, 1) {add} RETURNING value::int", key)


class OwnStore(unittest.TestCase):
    def test_the_check_fails_for_a_transaction_per_request(self) -> None:
        store = OnTheSitesConnection()
        check_store(store, transaction=nullcontext)
        self.assertRaisesRegex(StoreError, "rolled back", check_store, store, transaction=postgres.transaction)

    def test_the_check_names_each_broken_rule(self) -> None:
        good = OnTheSitesConnection()
        main = threading.get_ident()
        have_read = threading.Barrier(2)

        def in_two_steps(write: Callable[[str], object], key: str) -> Any:
            value = good.get(key)
            if threading.get_ident() != main:
                have_read.wait()
            write(key)
            return value

        async def later(key: str) -> None:
            pass

        for name, method, rule in (
            ("get", later, "get must be a method, not async"),
            ("get", lambda key: str(good.get(key)), "nothing for an unknown key"),
            ("get", lambda key: threading.get_ident() == main and good.get(key), "set must commit"),
            ("set", lambda key, value, seconds: good.set(key, value[:255], seconds), "the whole value"),
            ("scan", lambda prefix: [], "scan must return"),
            ("take", good.get, "delete the key"),
            ("take", partial(in_two_steps, good.take), "take must be one atomic step"),
            ("increment", lambda key: str(good.increment(key)), "as a number"),
            ("increment", lambda key: good.increment(f"apart:{key}"), "delete a count too"),
            ("increment", lambda key: int(in_two_steps(good.increment, key) or 0) + 1, "increment must be one atomic"),
        ):
            store = OnTheSitesConnection()
            setattr(store, name, method)
            self.assertRaisesRegex(StoreError, rule, check_store, store, transaction=None, threads=2)

    def test_a_server_stops_only_the_device_whose_wrong_pin_was_rolled_back(self) -> None:
        guard = RollbackGuard(OnTheSitesConnection())
        guard.note_wrong_pin("counted")
        with suppress(KeyError), postgres.transaction():
            guard.note_wrong_pin("lost")
            raise KeyError

        for _ in range(2):
            guard.check("counted")
            with self.assertRaisesRegex(StoreError, "rolled back"), postgres.transaction():
                guard.check("lost")


with postgres:
    unittest.main()
