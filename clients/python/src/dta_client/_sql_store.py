"""What the stores in PostgreSQL and SQLite have in common.

Each call is one transaction on the store's own connection, so no rollback by the site can refund an attempt. The
JavaScript package uses the same table.
"""

import logging
import re
from abc import ABC, abstractmethod
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager
from itertools import chain
from typing import Any

from ._store_check import StoreError

# How long a call waits for a connection, a lock or a statement, in seconds.
TIMEOUT = 10
# How many keys one query reads.
_BATCH = 256
_IS_DEVICE = "substr(key, 1, 7) = 'device:'"

# Runs a statement with a value for each `?`, and returns its rows.
Run = Callable[..., list[Any]]


class SqlStore(ABC):
    # The database's time, in seconds since 1970.
    _NOW: str
    # Lists the columns of a table.
    _COLUMNS: str
    # The function that finds a text in another.
    _POSITION: str
    # A device's user as its record spells it, up to the first quotation mark. Parsing the JSON could fail for a value.
    _USER: str
    # Lists the index of that name, if it exists.
    _FIND_INDEX: str
    # The kind of index that takes a name of any length.
    _INDEX_METHOD = ""
    # Ends a query that must not wait for rows that another transaction has locked.
    _SKIP_LOCKED = ""

    def __init__(self, table: str) -> None:
        if not isinstance(table, str) or not re.fullmatch("[a-z_][a-z0-9_]{0,49}", table):
            raise ValueError("table: expected up to 50 lower-case letters, digits and underscores, and no digit first")
        self._name = table
        self._table = f'"{table}"'
        self._is_live = f"(dta_expires IS NULL OR dta_expires > {self._NOW})"
        self._has_table = False
        self._has_tried_index = False

    def get(self, key: str, /) -> str | None:
        self._require_table()
        return self._read(f"SELECT value FROM {self._table} WHERE key = ? AND {self._is_live}", key)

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

    def get_many(self, keys: list[str], /) -> Iterator[str | None]:
        """For `LoginServer`: each key's value."""
        for start in range(0, len(keys), _BATCH):
            batch = keys[start : start + _BATCH]
            marks = ", ".join("?" * len(batch))
            query = f"SELECT key, value FROM {self._table} WHERE key IN ({marks}) AND {self._is_live}"
            with self._open() as run:
                found = dict(run(query, *batch))
            yield from map(found.get, batch)

    def set_many(self, values: dict[str, str], /) -> None:
        """For `LoginServer`: sets a batch of keys that do not expire, in one commit."""
        if not values:
            return

        upsert = f"""INSERT INTO {self._table} (key, value) VALUES {", ".join(["(?, ?)"] * len(values))}
            ON CONFLICT (key) DO UPDATE SET value = excluded.value, dta_expires = NULL"""
        # Two batches that locked their rows in different orders could deadlock.
        with self._open() as run:
            run(upsert, *chain(*sorted(values.items())))

    def device_candidates(self, spelling: str, /) -> list[str]:
        """For `LoginServer`: at least the keys of the devices whose user is this JSON string."""
        if not self._has_tried_index:
            self._make_user_index()
            self._has_tried_index = True

        query = f"SELECT key FROM {self._table} WHERE {_IS_DEVICE} AND {self._USER} = ? AND {self._is_live}"
        with self._open() as run:
            return [key for [key] in run(query, spelling.split('"')[1])]

    def _make_user_index(self) -> None:
        """The database maintains this index, so it also has the devices that an earlier release adds."""
        index = f"{self._name}_dta_user"
        definition = f"ON {self._table} {self._INDEX_METHOD} ({self._USER}) WHERE {_IS_DEVICE}"
        try:
            with self._open(changes_schema=True) as run:
                if not run(self._FIND_INDEX, index):
                    run(f"CREATE INDEX {index} {definition}")
        except StoreError as error:
            # A search is right without the index, so a role that may not create it gets only a warning.
            logging.getLogger("dta_client").warning(
                "listing a user's devices may read the whole table, for lack of the index %s: %s", index, error
            )

    def _open(self, *, changes_schema: bool = False) -> AbstractContextManager[Run]:
        self._require_table()
        return self._transaction(changes_schema=changes_schema)

    def _require_table(self) -> None:
        if not self._has_table:
            with self._transaction(changes_schema=True) as run:
                self._make_table(run)
            self._has_table = True

    def _make_table(self, run: Run) -> None:
        """Creates the table, or adds a column to one that a site made. A complete table needs no right to do either."""
        columns = [name for [name] in run(self._COLUMNS, self._name)]
        if not columns:
            run(f"CREATE TABLE {self._table} (key text PRIMARY KEY, value text NOT NULL)")
        elif "key" not in columns or "value" not in columns:
            raise StoreError(f"the table {self._name} lacks the column key or value; give the store another table")

        if "dta_expires" not in columns:
            run(f"ALTER TABLE {self._table} ADD COLUMN dta_expires bigint")
            run(f"CREATE INDEX {self._name}_dta_expires ON {self._table} (dta_expires)")

    @abstractmethod
    def _read(self, query: str, key: str) -> str | None:
        """Runs a query that changes nothing, and returns its one value."""

    @abstractmethod
    def _transaction(self, *, changes_schema: bool) -> AbstractContextManager[Run]:
        """Commits to disk when the block ends, and turns the driver's errors into `StoreError`.

        Transactions with `changes_schema` run one after the other, also in workers that start together.
        """
