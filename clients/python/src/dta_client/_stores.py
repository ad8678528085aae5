"""Stores for a login server, in PostgreSQL and SQLite.

Each call is one transaction on the store's own connection, so no rollback by the site can refund an attempt. The
JavaScript package uses the same table.
"""

import ipaddress
import os
import re
import selectors
import threading
import time
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, closing, contextmanager, suppress
from typing import Any

from ._store_check import StoreError

# How long a call waits for a connection, a lock or a statement, in seconds.
_TIMEOUT = 10

_TLS_ADVICE = (
    "a remote server must prove its name, so add ?sslrootcert=FILE to the URL, or choose another sslmode there"
)

# These settings end with the transaction, so they hold behind a pooler too. A stricter isolation level would refuse
# increments that overlap. A `synchronous_commit` that waits for a standby stays as it is.
_BEGIN = f"""BEGIN ISOLATION LEVEL READ COMMITTED;
    SET LOCAL statement_timeout = '{_TIMEOUT}s';
    SET LOCAL idle_in_transaction_session_timeout = '{_TIMEOUT}s';
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'"""

# Runs a statement with a value for each `?`, and returns its rows.
_Run = Callable[..., list[Any]]


class _SqlStore(ABC):
    # The database's time, in seconds since 1970.
    _NOW: str
    # Lists the columns of a table.
    _COLUMNS: str
    # The function that finds a text in another.
    _POSITION: str
    # Ends a query that must not wait for rows that another transaction has locked.
    _SKIP_LOCKED = ""
    # Makes workers that start together create the table one after the other.
    _LOCK_SCHEMA = ""

    def __init__(self, table: str) -> None:
        if not isinstance(table, str) or not re.fullmatch("[a-z_][a-z0-9_]{0,49}", table):
            raise ValueError("table: expected up to 50 lower-case letters, digits and underscores, and no digit first")
        self._name = table
        self._table = f'"{table}"'
        self._is_live = f"(dta_expires IS NULL OR dta_expires > {self._NOW})"
        self._has_table = False

    def get(self, key: str, /) -> str | None:
        with self._open() as run:
            rows = run(f"SELECT value FROM {self._table} WHERE key = ? AND {self._is_live}", key)
        return rows[0][0] if rows else None

    def set(self, key: str, value: str, seconds: int | None = None, /) -> None:
        upsert = f"""INSERT INTO {self._table} (key, value, dta_expires) VALUES (?, ?, {self._NOW} + ?)
            ON CONFLICT (key) DO UPDATE SET value = excluded.value, dta_expires = excluded.dta_expires"""
        expired = f"SELECT key FROM {self._table} WHERE dta_expires <= {self._NOW} ORDER BY dta_expires LIMIT 100"

        # A call adds one row and drops up to 100, so expired rows cannot pile up.
        with self._open() as run:
            run(upsert, key, value, seconds)
            run(f"DELETE FROM {self._table} WHERE key IN ({expired} {self._SKIP_LOCKED})")

    def take(self, key: str, /) -> str | None:
        with self._open() as run:
            rows = run(f"DELETE FROM {self._table} WHERE key = ? AND {self._is_live} RETURNING value", key)
        return rows[0][0] if rows else None

    def increment(self, key: str, /) -> int:
        upsert = f"""INSERT INTO {self._table} (key, value) VALUES (?, '1')
            ON CONFLICT (key) DO UPDATE SET value = CAST(CAST({self._table}.value AS bigint) + 1 AS text)
            RETURNING value"""
        with self._open() as run:
            [[count]] = run(upsert, key)
        return int(count)

    def scan(self, prefix: str, /) -> list[str]:
        """Returns the keys that begin with `prefix`."""
        return self.scan_values(prefix, "")

    def scan_values(self, prefix: str, text: str, /) -> list[str]:
        """Returns the keys that begin with `prefix`, and whose value contains `text`."""
        query = f"""SELECT key FROM {self._table}
            WHERE substr(key, 1, ?) = ? AND {self._POSITION}(value, ?) > 0 AND {self._is_live}"""
        with self._open() as run:
            return [key for [key] in run(query, len(prefix), prefix, text)]

    def _open(self) -> AbstractContextManager[_Run]:
        if not self._has_table:
            with self._transaction() as run:
                self._make_table(run)
            self._has_table = True
        return self._transaction()

    def _make_table(self, run: _Run) -> None:
        """Creates the table, or adds a column to one that a site made. A complete table needs no right to do either."""
        if self._LOCK_SCHEMA:
            run(self._LOCK_SCHEMA)

        columns = [name for [name] in run(self._COLUMNS, self._name)]
        if not columns:
            run(f"CREATE TABLE {self._table} (key text PRIMARY KEY, value text NOT NULL)")
        elif "key" not in columns or "value" not in columns:
            raise StoreError(f"the table {self._name} lacks the column key or value; give the store another table")

        if "dta_expires" not in columns:
            run(f"ALTER TABLE {self._table} ADD COLUMN dta_expires bigint")
            run(f"CREATE INDEX {self._name}_dta_expires ON {self._table} (dta_expires)")

    @abstractmethod
    def _transaction(self) -> AbstractContextManager[_Run]:
        """Commits to disk when the block ends, and turns the driver's errors into `StoreError`."""


class SqliteStore(_SqlStore):
    """A store for the threads and processes of one machine. Give it a file that no request keeps locked."""

    _NOW = "CAST(strftime('%s', 'now') AS integer)"
    _COLUMNS = "SELECT lower(name) FROM pragma_table_info(?)"
    _POSITION = "instr"

    def __init__(self, path: str | os.PathLike[str], *, table: str = "kept") -> None:
        # Some builds of Python lack this module, and the rest of the package works without it.
        import sqlite3

        super().__init__(table)
        if sqlite3.sqlite_version_info < (3, 35):
            raise StoreError(f"SqliteStore needs SQLite 3.35 or later, and this Python has {sqlite3.sqlite_version}")
        if os.fspath(path) in ("", ":memory:") or "://" in os.fspath(path):
            raise ValueError("path: expected the name of a file, such as logins.db")
        self._path = os.path.abspath(path)

    @contextmanager
    def _transaction(self) -> Iterator[_Run]:
        import sqlite3

        # Each call opens the file, because a connection must not be carried into a forked process.
        try:
            # SQLite would let everybody read a new file. Its journal gets the same mode as the file.
            with suppress(FileExistsError):
                os.close(os.open(os.path.realpath(self._path), os.O_CREAT | os.O_EXCL, 0o600))
            with closing(sqlite3.connect(self._path, timeout=_TIMEOUT, isolation_level=None)) as connection:
                connection.executescript("PRAGMA synchronous = EXTRA; PRAGMA fullfsync = ON; BEGIN IMMEDIATE")
                yield lambda sql, *values: connection.execute(sql, values).fetchall()
                connection.execute("COMMIT")
        except (sqlite3.Error, OSError) as error:
            advice = "the store needs a file of its own, in a folder that it can write to"
            raise StoreError(f"{self._path}: {error}; {advice}") from None


class _Session:
    """One process's connection to PostgreSQL, which its threads use in turn."""

    def __init__(self) -> None:
        # With `gunicorn --preload`, gevent replaces `threading.Lock` only after this module was imported.
        self.lock = threading.Lock()
        self.connection: Any = None

    def close(self) -> None:
        if self.connection:
            self.connection.close()
            self.connection = None


class PostgresStore(_SqlStore):
    """A store for any number of machines. It connects at its first use, and again after a fork or a lost connection."""

    _NOW = "floor(extract(epoch FROM now()))::bigint"
    _COLUMNS = "SELECT attname FROM pg_attribute WHERE attrelid = to_regclass(quote_ident(?))"
    _POSITION = "strpos"
    _SKIP_LOCKED = "FOR UPDATE SKIP LOCKED"
    _LOCK_SCHEMA = "SELECT pg_advisory_xact_lock(hashtext('dta-client'))"

    def __init__(self, url: str, *, table: str = "kept") -> None:
        super().__init__(table)
        self._connect = _connector(url)
        # A forked process leaves its parent's session alone: closing that would close it for the parent too.
        self._sessions: dict[int, _Session] = {}

    def close(self) -> None:
        """Closes this process's connection."""
        with self._session() as session:
            session.close()

    @contextmanager
    def _transaction(self) -> Iterator[_Run]:
        import psycopg

        def run(sql: str, *values: object) -> list[Any]:
            cursor = session.connection.execute(sql.replace("?", "%s"), values)
            return list(cursor) if cursor.description else []

        deadline = time.monotonic() + _TIMEOUT
        try:
            with self._session() as session:
                self._begin(session, deadline)
                yield run
                session.connection.execute("COMMIT")
        except psycopg.Error as error:
            # The driver's error holds the password, and its details may quote a row.
            raise StoreError(f"PostgreSQL, table {self._name}: {error.diag.message_primary or error}") from None
        except TimeoutError:
            raise StoreError(f"PostgreSQL, table {self._name}: no connection within {_TIMEOUT} seconds") from None

    @contextmanager
    def _session(self) -> Iterator[_Session]:
        session = self._sessions.setdefault(os.getpid(), _Session())
        if not session.lock.acquire(timeout=_TIMEOUT):
            raise StoreError(f"PostgreSQL, table {self._name}: the connection was busy for {_TIMEOUT} seconds")

        try:
            yield session
        except BaseException:
            session.close()
            raise
        finally:
            session.lock.release()

    def _begin(self, session: _Session, deadline: float) -> None:
        import psycopg

        # The server may have restarted since the last call. Only BEGIN is ever repeated, so no try counts twice.
        if session.connection:
            with suppress(psycopg.Error):
                _begin_by(session.connection, deadline)
                return
            session.close()

        session.connection = self._connect()
        _begin_by(session.connection, deadline)


def _begin_by(connection: Any, deadline: float) -> None:
    """Begins a transaction. A full pooler holds the statement back, and then none of the server's time-outs applies."""
    import psycopg

    libpq = connection.pgconn
    libpq.send_query(_BEGIN.encode())
    with selectors.DefaultSelector() as selector:
        selector.register(libpq.socket, selectors.EVENT_READ)
        while True:
            while libpq.is_busy():
                if not selector.select(deadline - time.monotonic()):
                    raise TimeoutError
                libpq.consume_input()

            result = libpq.get_result()
            if result is None:
                return
            if result.status == psycopg.pq.ExecStatus.FATAL_ERROR:
                raise psycopg.OperationalError(result.error_message.decode(errors="replace").strip())


def _connector(url: str) -> Callable[[], object]:
    """Checks the URL without ever quoting it, and returns a function that connects."""
    try:
        import psycopg
    except ImportError as error:
        raise ImportError("PostgresStore needs Psycopg 3; try: pip install 'psycopg[binary]'") from error

    # With a stray `@` or `/`, the driver would take a part of the password for the host, and name it in errors.
    given = None
    if isinstance(url, str) and re.fullmatch(r"postgres(ql)?://([^@/?#]*@)?[^@\0]*", url.strip()):
        with suppress(psycopg.Error, UnicodeError):
            given = psycopg.conninfo.conninfo_to_dict(url.strip())
    if given is None:
        raise ValueError("url: expected postgresql://USER:PASSWORD@HOST/DATABASE, with each part percent-encoded")

    timeouts = {"connect_timeout": _TIMEOUT, "keepalives_idle": _TIMEOUT, "tcp_user_timeout": 1000 * _TIMEOUT}
    settings: dict[str, Any] = {**timeouts, **given, "client_encoding": "utf8"}

    # Whoever poses as the server learns the password, and can sign in as any user. By default, libpq checks nothing.
    is_tls_implied = not (given.get("sslmode") or os.environ.get("PGSSLMODE") or _is_local(given))
    if is_tls_implied:
        settings["sslmode"] = "verify-full"

    def connect() -> object:
        try:
            # Some poolers cannot carry prepared statements.
            return psycopg.connect(autocommit=True, prepare_threshold=None, **settings)
        except psycopg.OperationalError as error:
            if is_tls_implied and re.search("SSL|certificate", str(error)):
                raise psycopg.OperationalError(f"{str(error).strip()}; {_TLS_ADVICE}") from None
            raise

    return connect


def _is_local(given: Mapping[str, object]) -> bool:
    """Whether libpq connects only to a Unix socket or to loopback. A service file could name any host."""

    def setting(name: str) -> str:
        return str(given.get(name) or os.environ.get(f"PG{name.upper()}", ""))

    def is_local(host: str) -> bool:
        with suppress(ValueError):
            return ipaddress.ip_address(host).is_loopback
        return host in ("", "localhost") or host.startswith(("/", "@"))

    hosts = f"{setting('host')},{setting('hostaddr')}".split(",")
    return not setting("service") and all(map(is_local, hosts))
