"""Finds stores that would give an attacker more than three attempts: in a site's tests, and while the site runs."""

import gc
import inspect
import secrets
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, suppress
from threading import Barrier
from typing import Any

lazy from ._store import Store

_ROLLED_BACK = (
    "the store's writes are rolled back with the request's transaction, so wrong PINs are not counted; "
    "use PostgresStore or SqliteStore, or give your store a connection of its own"
)
# How often the check lets calls race.
_ROUNDS = 5


class StoreError(Exception):
    """The store cannot be reached, or breaks one of its rules. The message is for your log, not for the browser."""


class RollbackGuard:
    """Stops a device's sign-ins in this process if the store has lost the device's last wrong PIN.

    The attempt count cannot show that, because a right PIN in another process resets it too. So a wrong PIN also
    raises a count that is never reset.

    A restored database loses wrong PINs too. But it keeps what the failed check has added, so the next check passes.
    """

    def __init__(self, store: Store) -> None:
        self._store = store
        self._counts: dict[str, int] = {}

    def note_wrong_pin(self, identity: str) -> None:
        self._counts[identity] = self._store.increment(f"wrong:{identity}")

    def check(self, identity: str) -> None:
        noted = self._counts.get(identity)
        # A store's `get` need not be able to read a count.
        if noted and (count := self._store.increment(f"wrong:{identity}")) <= noted:
            self._counts[identity] = count
            raise StoreError(f"a wrong PIN is missing from the store: unless it was just restored, {_ROLLED_BACK}")
        self._counts.pop(identity, None)


class _Refusal(Exception):
    """Ends a transaction as a refused sign-in would."""


def check_store(
    store: Store, *, transaction: Callable[[], AbstractContextManager[object]] | None, threads: int = 8
) -> None:
    """Raises `StoreError` if the store breaks a rule. It writes only keys that begin with `check:`.

    `transaction` opens what your site wraps a request in, such as `django.db.transaction.atomic`. Pass None only if
    there is no such thing. With `threads=1`, all calls come from this thread, and atomicity is not checked.
    """
    for name in ("get", "set", "take", "increment"):
        method = getattr(store, name, None)
        _require(callable(method) and not inspect.iscoroutinefunction(method), f"{name} must be a method, not async")

    prefix = f"check:{secrets.token_hex(32)}:"
    key = prefix + "value"
    counter = prefix + "count"
    try:
        _check_values(store, prefix, key)
        _check_counts(store, counter)
        if transaction is not None:
            _check_rollback(store, key, counter, transaction)
        if threads > 1:
            _check_races(store, key, counter, threads)
    finally:
        store.take(key)
        store.take(counter)


def _check_values(store: Store, prefix: str, key: str) -> None:
    _require(not store.get(key) and not store.take(key), "get and take must return nothing for an unknown key")

    for value, seconds in (("first", 120), ("'Zoë' \\ \"🔑\" " * 350, None)):
        store.set(key, value, seconds)
        _require(_text(store.get(key)) == value, "get must return the whole value of the last set")

    if scan := getattr(store, "scan", None):
        is_right = [_text(found) for found in scan(prefix)] == [key] and not list(scan(prefix + "other"))
        _require(is_right, "scan must return the whole keys that begin with the prefix")

    _require(_text(store.take(key)) == value and not store.get(key), "take must return the value and delete the key")


def _check_counts(store: Store, counter: str) -> None:
    for expected in (1, 2):
        count = store.increment(counter)
        _require(type(count) is int and count == expected, "increment must return the new count as a number, from 1 on")

    store.take(counter)
    _require(store.increment(counter) == 1, "take must delete a count too")


def _check_rollback(
    store: Store, key: str, counter: str, transaction: Callable[[], AbstractContextManager[object]]
) -> None:
    with transaction():
        store.set(key, "challenge", 120)

    with suppress(_Refusal), transaction():
        store.take(key)
        count = store.increment(counter)
        raise _Refusal

    if store.increment(counter) <= count or store.get(key):
        raise StoreError(_ROLLED_BACK)


def _check_races(store: Store, key: str, counter: str, threads: int) -> None:
    start = Barrier(threads)

    def race(method: Callable[[str], Any], key: str) -> list[Any]:
        def call(_: int) -> Any:
            start.wait()
            return method(key)

        return list(pool.map(call, range(threads)))

    with ThreadPoolExecutor(threads) as pool:
        # Writes that this thread has not committed would block the other threads for ever.
        store.set(key, "challenge", 120)
        _require(all(race(store.get, key)), "set must commit, so that other threads see the value")

        for _ in range(_ROUNDS):
            store.take(counter)
            _require(len(set(race(store.increment, counter))) == threads, "increment must be one atomic step")

            store.set(key, "challenge", 120)
            _require(sum(map(bool, race(store.take, key))) == 1, "take must be one atomic step")

    # Django closes a finished thread's connection only now, and cannot drop its test database before.
    gc.collect()


def _text(value: str | bytes | None) -> str | None:
    return value.decode(errors="replace") if isinstance(value, bytes) else value


def _require(holds: bool, rule: str) -> None:
    if not holds:
        raise StoreError(f"the store's {rule}")
