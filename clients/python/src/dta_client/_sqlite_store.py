"""A store for a login server, in SQLite. With a write-ahead log, a commit takes one sync, and a read takes no lock.

A connection must not cross a fork. The child's SQLite would count on file locks that only the parent holds, and the
parent could then delete the log while the child writes to it. So every connection is closed before a fork.
A fork in C runs no hook. Its child drops the inherited connections without touching the files.
"""

import os
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from weakref import WeakSet

# Some builds of Python lack this module, and the rest of the package works without it.
lazy import sqlite3

from ._sql_store import TIMEOUT, Run, SqlStore
from ._store_check import StoreError

# What follows the quotation mark that opens the member `user`.
_FROM_USER = """substr(ltrim(substr(value, instr(value, '"user":') + 7)), 2)"""


class _Connections:
    """The stores that have a connection. Threads and forks take turns with them."""

    def __init__(self) -> None:
        self.lock = threading.Lock()
        self.stores: WeakSet[SqliteStore] = WeakSet()
        self.process = os.getpid()

    def close_all(self) -> None:
        for store in list(self.stores):
            store._disconnect()
        self.process = os.getpid()

    def before_fork(self) -> None:
        self.lock.acquire()
        self.close_all()


_connections = _Connections()
if hasattr(os, "register_at_fork"):
    os.register_at_fork(
        before=_connections.before_fork,
        after_in_parent=_connections.lock.release,
        after_in_child=_connections.lock.release,
    )


class SqliteStore(SqlStore):
    """A store for the threads and processes of one machine. Give it a file that no request keeps locked."""

    _NOW = "CAST(strftime('%s', 'now') AS integer)"
    _COLUMNS = "SELECT lower(name) FROM pragma_table_info(?)"
    _POSITION = "instr"
    _USER = f"""substr({_FROM_USER}, 1, instr({_FROM_USER}, '"') - 1)"""
    _FIND_INDEX = "SELECT name FROM sqlite_master WHERE name = ?"

    _connection: sqlite3.Connection | None = None
    # The file that the connection has open.
    _file: os.stat_result
    # Whether the file is in the journal mode that this process wants.
    _has_journal_mode = True

    def __init__(self, path: str | os.PathLike[str], *, table: str = "kept") -> None:
        super().__init__(table)
        if sqlite3.sqlite_version_info < (3, 35):
            raise StoreError(f"SqliteStore needs SQLite 3.35 or later, and this Python has {sqlite3.sqlite_version}")
        if os.fspath(path) in ("", ":memory:") or "://" in os.fspath(path):
            raise ValueError("path: expected the name of a file, such as logins.db")
        self._path = os.path.abspath(path)

    def close(self) -> None:
        """Closes this process's connection. The next call opens another."""
        with _connections.lock:
            self._disconnect()

    def __del__(self) -> None:
        self._disconnect()

    def __getstate__(self) -> dict[str, object]:
        """A copy of the store, as in a process pool, opens its own connection."""
        return {**vars(self), "_connection": None}

    def _read(self, query: str, key: str) -> str | None:
        with self._transaction(changes_schema=False) as run:
            rows = run(query, key)
        return rows[0][0] if rows else None

    @contextmanager
    def _transaction(self, *, changes_schema: bool) -> Iterator[Run]:
        if not _connections.lock.acquire(timeout=TIMEOUT):
            raise StoreError(f"{self._path}: the connection was busy for {TIMEOUT} seconds")
        try:
            connection = self._connect()
            # The other transactions write in their first statement or never, so none has to upgrade a read lock.
            with connection:
                connection.execute("BEGIN IMMEDIATE" if changes_schema else "BEGIN")
                yield lambda sql, *values: connection.execute(sql, values).fetchall()
        except (sqlite3.Error, OSError) as error:
            self._disconnect()
            advice = "the store needs a file of its own, in a folder that it can write to"
            raise StoreError(f"{self._path}: {error}; {advice}") from None
        finally:
            # A file leaves the write-ahead log only while no other process has it open.
            if not self._has_journal_mode:
                self._disconnect()
            _connections.lock.release()

    def _connect(self) -> sqlite3.Connection:
        # A server that forks in C, as uWSGI does, runs no hook.
        if _connections.process != os.getpid():
            _connections.close_all()

        if self._connection:
            # No other process would see the attempts that this one counted in a file without a name.
            with suppress(FileNotFoundError):
                if os.path.samestat(self._file, os.stat(self._path)):
                    return self._connection
            raise StoreError(f"{self._path} was replaced or deleted while the store had it open; restart the server")

        # SQLite would let everybody read a new file. Its log gets the same mode as the file.
        with suppress(FileExistsError):
            os.close(os.open(os.path.realpath(self._path), os.O_CREAT | os.O_EXCL, 0o600))
        self._file = os.stat(self._path)
        self._connection = sqlite3.connect(self._path, timeout=TIMEOUT, isolation_level=None, check_same_thread=False)
        _connections.stores.add(self)
        # Closing a connection may delete the log by its name. In a forked child, that can be another process's log.
        self._connection.setconfig(sqlite3.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, True)

        self._connection.executescript("PRAGMA synchronous = EXTRA; PRAGMA fullfsync = ON")
        if _has_wal_reset_bug():
            self._has_journal_mode = _leave_write_ahead_log(self._connection)
        else:
            _use_write_ahead_log(self._connection)
        return self._connection

    def _disconnect(self) -> None:
        if self._connection:
            if _connections.process == os.getpid():
                self._connection.setconfig(sqlite3.SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, False)
            # While an inherited connection is open, SQLite believes that it has the locks, and a new one takes none.
            self._connection.close()
            self._connection = None


def _has_wal_reset_bug() -> bool:
    """Whether two processes can corrupt a file with a write-ahead log: https://sqlite.org/wal.html#walresetbug."""
    version = sqlite3.sqlite_version_info
    return not (version >= (3, 51, 3) or (3, 50, 7) <= version < (3, 51) or (3, 44, 6) <= version < (3, 45))


def _leave_write_ahead_log(connection: sqlite3.Connection) -> bool:
    """Returns False if another process has the file open."""
    try:
        connection.execute("PRAGMA journal_mode = DELETE").fetchall()
    except sqlite3.OperationalError as error:
        if "locked" not in str(error):
            raise
        return False
    return True


def _use_write_ahead_log(connection: sqlite3.Connection) -> None:
    deadline = time.monotonic() + TIMEOUT
    while True:
        try:
            connection.execute("PRAGMA journal_mode = WAL").fetchall()
            return
        except sqlite3.OperationalError as error:
            if "locked" not in str(error) or time.monotonic() > deadline:
                raise
        # The switch does not wait for another process's write, but this statement does.
        connection.executescript("BEGIN IMMEDIATE; COMMIT")
