"""A store for a login server, in PostgreSQL."""

import ipaddress
import os
import re
import selectors
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from importlib import import_module
from typing import Any

# Only the extra `postgres` installs the driver.
lazy import psycopg
lazy from psycopg import pq
lazy from psycopg.sql import Literal

from ._sql_store import TIMEOUT, Run, SqlStore
from ._store_check import StoreError

_TLS_ADVICE = "a remote server must prove its name, so add sslrootcert=FILE to the URL; only sslmode=disable opts out"

# These settings end with the transaction, so they hold behind a pooler too. A stricter isolation level would refuse
# increments that overlap. A `synchronous_commit` that waits for a standby stays as it is.
_BEGIN = f"""BEGIN ISOLATION LEVEL READ COMMITTED;
    SET LOCAL statement_timeout = '{TIMEOUT}s';
    SET LOCAL idle_in_transaction_session_timeout = '{TIMEOUT}s';
    SELECT set_config('synchronous_commit', 'on', true) WHERE current_setting('synchronous_commit') = 'off'"""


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


class PostgresStore(SqlStore):
    """A store for any number of machines. It connects at its first use, and again after a fork or a lost connection."""

    _NOW = "floor(extract(epoch FROM now()))::bigint"
    _COLUMNS = "SELECT attname FROM pg_attribute WHERE attrelid = to_regclass(quote_ident(?))"
    _POSITION = "strpos"
    _USER = """split_part(split_part(value, '"user":', 2), '"', 2)"""
    _FIND_INDEX = "SELECT relname FROM pg_class WHERE oid = to_regclass(?)"
    _INDEX_METHOD = "USING hash"
    _SKIP_LOCKED = "FOR UPDATE SKIP LOCKED"

    def __init__(self, url: str, *, table: str = "kept") -> None:
        super().__init__(table)
        self._connect = _connector(url)
        # A forked process leaves its parent's session alone: closing that would close it for the parent too.
        self._sessions: dict[int, _Session] = {}

    def close(self) -> None:
        """Closes this process's connection."""
        with self._session() as session:
            session.close()

    def _read(self, query: str, key: str) -> str | None:
        """Takes one round trip instead of three. Six of a sign-in's ten calls are such reads."""

        def message(connection: Any) -> str:
            # A message of several statements takes no parameters, so the driver quotes the key.
            return f"{_BEGIN}; {query.replace('?', Literal(key).as_string(connection))}; COMMIT"

        deadline = time.monotonic() + TIMEOUT
        with self._session() as session:
            return self._send_repeatable(session, message, deadline)

    @contextmanager
    def _transaction(self, *, changes_schema: bool) -> Iterator[Run]:
        def run(sql: str, *values: object) -> list[Any]:
            cursor = session.connection.execute(sql.replace("?", "%s"), values)
            return list(cursor) if cursor.description else []

        deadline = time.monotonic() + TIMEOUT
        with self._session() as session:
            self._send_repeatable(session, lambda _: _BEGIN, deadline)
            if changes_schema:
                run("SELECT pg_advisory_xact_lock(hashtext('dta-client'))")
            yield run
            session.connection.execute("COMMIT")

    @contextmanager
    def _session(self) -> Iterator[_Session]:
        place = f"PostgreSQL, table {self._name}"
        session = self._sessions.setdefault(os.getpid(), _Session())
        if not session.lock.acquire(timeout=TIMEOUT):
            raise StoreError(f"{place}: the connection was busy for {TIMEOUT} seconds")

        try:
            yield session
        except BaseException as error:
            session.close()
            if isinstance(error, psycopg.Error):
                # The driver's error holds the password, and its details may quote a row.
                raise StoreError(f"{place}: {error.diag.message_primary or error}") from None
            if isinstance(error, TimeoutError):
                raise StoreError(f"{place}: no answer within {TIMEOUT} seconds") from None
            raise
        finally:
            session.lock.release()

    def _send_repeatable(self, session: _Session, message: Callable[[Any], str], deadline: float) -> str | None:
        # The server may have restarted since the last call. Only BEGIN or a read is repeated, so no try counts twice.
        if session.connection:
            with suppress(psycopg.Error):
                return _send_by(session.connection, message(session.connection), deadline)
            session.close()

        session.connection = self._connect()
        return _send_by(session.connection, message(session.connection), deadline)


def _send_by(connection: Any, message: str, deadline: float) -> str | None:
    """Sends a transaction's first statements, and returns the value of the last query among them.

    A full pooler holds them back, and then none of the server's time-outs applies.
    """
    libpq = connection.pgconn
    libpq.send_query(message.encode())
    value: bytes | None = None
    with selectors.DefaultSelector() as selector:
        selector.register(libpq.socket, selectors.EVENT_READ)
        while True:
            while libpq.is_busy():
                if not selector.select(deadline - time.monotonic()):
                    raise TimeoutError
                libpq.consume_input()

            result = libpq.get_result()
            if result is None:
                return None if value is None else value.decode()
            if result.status == pq.ExecStatus.FATAL_ERROR:
                reason = result.error_field(pq.DiagnosticField.MESSAGE_PRIMARY) or result.error_message
                raise psycopg.OperationalError(reason.decode(errors="replace").strip())
            if result.status == pq.ExecStatus.TUPLES_OK:
                value = result.get_value(0, 0) if result.ntuples else None


def _connector(url: str) -> Callable[[], object]:
    """Checks the URL without ever quoting it, and returns a function that connects."""
    try:
        import_module("psycopg")
    except ImportError as error:
        raise ImportError("PostgresStore needs Psycopg 3; try: pip install 'psycopg[binary]'") from error

    # With a stray `@` or `/`, the driver would take a part of the password for the host, and name it in errors.
    given = None
    if isinstance(url, str) and re.fullmatch(r"postgres(ql)?://([^@/?#]*@)?[^@\0]*", url.strip()):
        with suppress(psycopg.Error, UnicodeError):
            given = psycopg.conninfo.conninfo_to_dict(url.strip())
    if given is None:
        raise ValueError("url: expected postgresql://USER:PASSWORD@HOST/DATABASE, with each part percent-encoded")

    timeouts = {"connect_timeout": TIMEOUT, "keepalives_idle": TIMEOUT, "tcp_user_timeout": 1000 * TIMEOUT}
    settings: dict[str, Any] = {**timeouts, **given, "client_encoding": "utf8"}

    # Whoever poses as the server learns the password, and can sign in as any user.
    # libpq checks nothing by default, or under `require`, which hosted databases put into their URLs.
    is_tls_implied = (given.get("sslmode") or os.environ.get("PGSSLMODE")) != "disable" and not _is_local(given)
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
