"""What a login server expects of a store."""

import inspect
from collections.abc import Iterable, Iterator
from typing import Any, Protocol, cast

from ._postgres_store import PostgresStore
from ._sql_store import SqlStore
from ._sqlite_store import SqliteStore


class Store(Protocol):
    """Strings under keys. All your server's processes share one store, and each method is atomic.

    For `LoginServer.renew_permits` and `devices`, a store may also have `scan(prefix)`, which returns the keys with
    that prefix. `devices` is faster with `scan_values(prefix, text)`, which returns those whose value has `text`.
    """

    def get(self, key: str, /) -> str | bytes | None:
        """Returns the key's value. It may come as bytes, as from Redis."""

    def set(self, key: str, value: str, seconds: int | None, /) -> object:
        """After `seconds`, the store may drop the key."""

    def take(self, key: str, /) -> str | bytes | None:
        """Deletes the key, and returns the value that it had."""

    def increment(self, key: str, /) -> int:
        """Adds 1, durably, and returns the sum. A new key gives 1."""


class StrictStore:
    """Wraps a site's store. It returns strings, and refuses a method that would only run if it were awaited."""

    def __init__(self, store: Store) -> None:
        for method in ("get", "set", "take", "increment"):
            if not callable(getattr(store, method, None)):
                raise TypeError(f"the store has no method {method}")
            if inspect.iscoroutinefunction(getattr(store, method)):
                raise _async_error(method)
        self._store = store

        # Only the package's own stores take batches. A site's store may mean something else by a method of that name,
        # and a subclass may change keys or values in `get` and `set`.
        is_builtin = type(store) in (SqliteStore, PostgresStore)
        self._builtin = cast(SqlStore, store) if is_builtin else None

    def get(self, key: str) -> str | None:
        return _text(self._call("get", key)) or None

    def set(self, key: str, value: str, seconds: int | None) -> None:
        self._call("set", key, value, seconds)

    def get_many(self, keys: list[str]) -> Iterator[str | None]:
        return self._builtin.get_many(keys) if self._builtin else map(self.get, keys)

    def set_many(self, values: dict[str, str]) -> None:
        """Sets keys that do not expire."""
        if self._builtin:
            self._builtin.set_many(values)
            return
        for key, value in values.items():
            self.set(key, value, None)

    def take(self, key: str) -> str | None:
        return _text(self._call("take", key)) or None

    def increment(self, key: str) -> int:
        count = self._call("increment", key)
        if type(count) is not int or count < 1:
            raise TypeError("the store's increment must return the new count")
        return count

    def scan(self, prefix: str) -> list[str]:
        if not hasattr(self._store, "scan"):
            raise TypeError(
                "the store has no method scan; add it, or pass renew_permits the identities of your devices"
            )
        return [_text(key) for key in self._call("scan", prefix)]

    def device_candidates(self, spellings: Iterable[str]) -> list[str]:
        """Returns at least the keys of those devices whose user is one of these JSON strings."""
        if self._builtin:
            keys = [key for spelling in spellings for key in self._builtin.device_candidates(spelling)]
        elif hasattr(self._store, "scan_values"):
            keys = [_text(key) for spelling in spellings for key in self._call("scan_values", "device:", spelling)]
        else:
            keys = self.scan("device:")
        return sorted(set(keys))

    def _call(self, method: str, *arguments: object) -> Any:
        result = getattr(self._store, method)(*arguments)

        # A plain function may hand on what an async driver has returned.
        if inspect.iscoroutine(result):
            result.close()
        if inspect.isawaitable(result) or inspect.isasyncgen(result):
            raise _async_error(method)
        return result


def _text(value: object) -> str:
    return value.decode() if isinstance(value, (bytes, bytearray)) else str(value or "")


def _async_error(method: str) -> TypeError:
    return TypeError(
        f"the store's {method} is async, but a login server awaits nothing; use a store with plain methods, such as "
        "PostgresStore, and call the login server through asyncio.to_thread"
    )
