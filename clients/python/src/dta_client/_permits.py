"""Caches each device's future permits, so that it can sign in while a D-TA is down.

A D-TA dates a revocation after the last permit that it has issued. So a cached permit says nothing about a revocation,
and neither does a request for today's permit. But each day adds a day to the permit window, and a request for that day
is refused. We therefore ask once a day for the window's last day, however many permits the device has left.

If the refusal names the day that the revocation asked for, the device keeps its permits until that day.
"""

import json
import logging
import time
from dataclasses import asdict, dataclass, field
from functools import lru_cache, partial

from ._errors import DtaError, Refused
from ._issuer import BackgroundCall, Issuer, LoginKey
from ._store import StrictStore

_DAY = 86_400
# How long a sign-in that has a cached permit waits for the D-TAs, in seconds.
_PATIENCE = 3
# How many devices are renewed before their permits are stored.
_BATCH = 256
# With these problems a D-TA has decided to serve no more. Kept permits bridge only outages.
_DECISIONS = ("suspended", "unknown-key", "key-unknown", "not-permitted")
# After these problems a request for today alone may still succeed.
_TOO_MUCH = ("wrong-day", "too-large", "rate-limited")

_log = logging.getLogger("dta_client")


def today() -> int:
    return int(time.time()) // _DAY


@dataclass(frozen=True)
class _Kept:
    """A device's permits from `day` on, which is when the D-TAs last answered. A revoked device has none."""

    key: str
    day: int
    permits: list[str] = field(repr=False)

    def since(self, day: int) -> list[str]:
        return self.permits[day - self.day :] if day >= self.day else []


class Permits:
    def __init__(self, store: StrictStore, issuer: Issuer) -> None:
        self._store = store
        self._limits = lru_cache(1)(lambda _minute: issuer.limits())
        # Renewals that their sign-ins have stopped waiting for, each with its day.
        self._late: dict[BackgroundCall[dict[str, _Kept]], int] = {}

    def of_day(self, key: LoginKey, identity: str, day: int) -> str | None:
        """Returns the permit, or None for a revoked device."""
        self._keep_late_answers(day)
        kept = _parse(key, self._store.get(f"permits:{identity}"))
        held = kept.since(day) if kept else []
        if kept and kept.day == day and held:
            return held[0]

        is_revoked = kept is not None and not kept.permits
        fallback = next(iter(held), None)
        # One call at a time is enough to find out when a D-TA that hangs is back.
        if fallback and self._late:
            return fallback

        call = BackgroundCall(partial(self._fetch, key, {identity: held}, day), _PATIENCE)
        if fallback and not call.ends_in_time():
            self._late[call] = day
            _log.warning("sign-ins use cached permits: the D-TAs have not answered in time")
            return fallback

        try:
            renewed = call.outcome.result()
        except DtaError as error:
            if is_revoked:
                return None
            if fallback and not _says(error, _DECISIONS):
                _log.warning("sign-ins use cached permits: %s", error)
                return fallback
            if not _says(error, _TOO_MUCH):
                raise
            return next(iter(key.permits([identity], range(day, day + 1), 1)[identity].permits), None)

        self._keep(renewed)
        return next(iter(renewed[identity].permits), None)

    def begin(self, key: LoginKey, identity: str) -> None:
        """Fetches a new device's permits. If that fails, its first sign-in asks again."""
        try:
            self._keep(self._fetch(key, {identity: []}, today()))
        except DtaError as error:
            _log.warning("a new device has no permits yet: %s", error)

    def renew(self, key: LoginKey, identities: list[str]) -> list[str]:
        """Returns the identities that are revoked."""
        self._limits.cache_clear()
        revoked = []
        for start in range(0, len(identities), _BATCH):
            day = today()
            window = self._limits(time.time() // 60).days
            held = {}
            for identity, kept in self._read(key, identities[start : start + _BATCH]).items():
                # A job that runs again resumes where it stopped.
                if not kept or kept.day != day or len(kept.permits) < window:
                    held[identity] = kept.since(day) if kept else []

            renewed = self._fetch(key, held, day)
            self._keep(renewed)
            revoked += [identity for identity, kept in renewed.items() if not kept.permits]
        return revoked

    def _fetch(self, key: LoginKey, held: dict[str, list[str]], day: int) -> dict[str, _Kept]:
        """Fills the permit window. It may run on another thread, so it must not use the site's store."""
        limits = self._limits(time.time() // 60)
        filled = _fill(key, held, range(day, day + limits.days), limits.at_once)
        return {identity: _Kept(key.name, day, permits) for identity, permits in filled.items()}

    def _keep_late_answers(self, day: int) -> None:
        for call in self._late.copy():
            if call.is_running():
                continue
            if self._late.pop(call, None) == day and call.outcome.done() and not call.outcome.exception():
                self._keep(call.outcome.result())

    def _read(self, key: LoginKey, identities: list[str]) -> dict[str, _Kept | None]:
        texts = self._store.get_many([f"permits:{identity}" for identity in identities])
        return {identity: _parse(key, text) for identity, text in zip(identities, texts, strict=True)}

    def _keep(self, renewed: dict[str, _Kept]) -> None:
        self._store.set_many({f"permits:{identity}": json.dumps(asdict(kept)) for identity, kept in renewed.items()})


def _parse(key: LoginKey, text: str | None) -> _Kept | None:
    """Permits that were cached under another key count as none."""
    record = json.loads(text or "{}")
    return _Kept(key.name, record["day"], record["permits"]) if record.get("key") == key.name else None


def _fill(key: LoginKey, held: dict[str, list[str]], window: range, at_once: int) -> dict[str, list[str]]:
    """Returns each device's permits for the window, or for as much of it as its revocation leaves."""
    by_days_held: dict[int, list[str]] = {}
    for identity, permits in held.items():
        by_days_held.setdefault(min(len(permits), len(window) - 1), []).append(identity)

    filled = {}
    for days_held, identities in by_days_held.items():
        for identity, issued in key.permits(identities, window[days_held:], at_once).items():
            days_left = window.index(issued.revoked_from) if issued.revoked_from in window else 0
            if issued.permits:
                filled[identity] = held[identity][:days_held] + issued.permits
            elif days_left <= days_held:
                filled[identity] = held[identity][:days_left]
            else:
                filled |= _fill(key, {identity: held[identity]}, window[:days_left], at_once)
    return filled


def _says(error: DtaError, problems: tuple[str, ...]) -> bool:
    return isinstance(error, Refused) and error.signed and error.type in problems
