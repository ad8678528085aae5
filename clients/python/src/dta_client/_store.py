"""What a login server expects of a store."""

import inspect
from collections.abc import Iterable
from typing import Any, Protocol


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

    def get(self, key: str) -> str | None:
        return _text(self._call("get", key)) or None

    def set(self, key: str, value: str, seconds: int | None) -> None:
        self._call("set", key, value, seconds)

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

    def candidates(self, prefix: str, texts: Iterable[str]) -> list[str]:
        """Returns at least those keys with the prefix whose value contains one of the texts."""
        if not hasattr(self._store, "scan_values"):
            return sorted(set(self.scan(prefix)))
        return sorted({_text(key) for text in texts for key in self._call("scan_values", prefix, text)})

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
