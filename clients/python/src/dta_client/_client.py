"""Asks all of a customer's D-TAs at once, checks each share against its pin, and adds the shares."""

import json
import re
import secrets
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta, timezone
from functools import partial
from hashlib import sha256
from pathlib import Path
from typing import Literal, TypeVar

from ._config import Config, MasterKey
from ._dta import Dta
from ._errors import ConfigError, Refused, Unverified
from ._mpin import mpin

Encoding = Literal["compressed", "uncompressed", "milagro", "miracl"]
_T = TypeVar("_T")

# The most permits that one proof covers.
_CHUNK = 256


@dataclass(frozen=True)
class Permit:
    identity: str
    day: date
    share: bytes = field(repr=False)


@dataclass(frozen=True)
class Revoked:
    """Replaces the permits of an identity that this D-TA has revoked."""

    identity: str
    dta: str


def new_identity(user: str) -> tuple[bytes, str]:
    """Creates a salted mpin_id for a new device, and its identity. Keep the mpin_id; D-TAs see only the identity."""
    mpin_id = json.dumps({"id": user, "salt": secrets.token_hex(16), "v": 1}, separators=(",", ":"), ensure_ascii=False)
    return mpin_id.encode(), sha256(mpin_id.encode()).hexdigest()


class Client:
    """Create one client and share it between threads.

    `key` is a version such as "k2", or the name of a [together.NAME] table. It is needed once several keys are pinned.
    """

    def __init__(self, config: str | Path = "customer.toml") -> None:
        self._config = Config(Path(config))
        self._dtas = [Dta(self._config, pins) for pins in self._config.dtas]

    def client_share(self, identity: str, *, key: str | None = None, encoding: Encoding = "compressed") -> bytes:
        return mpin("add-g1", encoding, *self._ask(key, partial(_client_share, _checked(identity))))

    def server_share(self, *, key: str | None = None, encoding: Encoding = "compressed") -> bytes:
        return mpin("add-g2", encoding, *self._ask(key, _server_share))

    def time_permits(
        self,
        identities: Iterable[str],
        *,
        first_day: date | None = None,
        days: int = 1,
        key: str | None = None,
        encoding: Encoding = "compressed",
        at_once: int = _CHUNK,
    ) -> Iterator[Permit | Revoked]:
        """Fetches permits for any number of identities, starting today (UTC). Keep `at_once` within your max_batch."""
        if not 1 <= days <= 31:
            raise ValueError("days: expected 1 to 31")
        first_day = first_day or datetime.now(timezone.utc).date()
        dates = [first_day + timedelta(day) for day in range(days)]
        wanted = list(dict.fromkeys(map(_checked, identities)))
        step = max(1, min(at_once, _CHUNK) // days)
        for start in range(0, len(wanted), step):
            batch = wanted[start : start + step]
            given = self._ask(key, partial(_permits, batch, dates))
            for identity in batch:
                if refusing := [dta for dta, shares in zip(self._dtas, given, strict=True) if identity not in shares]:
                    yield Revoked(identity, refusing[0].name)
                    continue
                for at, day in enumerate(dates):
                    yield Permit(identity, day, mpin("add-g1", encoding, *(shares[identity][at] for shares in given)))

    def revoke(self, identity: str) -> date:
        """Returns the first day without a login. Asks every D-TA even if one fails. After an error, call it again."""
        body = {"identity": _checked(identity)}
        return min(self._each(lambda dta: date.fromisoformat(dta.post("/v1/revocations", body)[1]["effective_from"])))

    def _ask(self, which: str | None, call: Callable[[Dta, MasterKey], _T]) -> list[_T]:
        keys = dict(zip(self._dtas, self._config.master_keys(which), strict=True))
        return self._each(lambda dta: call(dta, keys[dta]))

    def _each(self, call: Callable[[Dta], _T]) -> list[_T]:
        with ThreadPoolExecutor(len(self._dtas)) as pool:
            asked = [pool.submit(_believed, call, dta) for dta in self._dtas]
        return [answer.result() for answer in asked]


def _believed(call: Callable[[Dta], _T], dta: Dta) -> _T:
    try:
        return call(dta)
    except ConfigError:
        raise
    except ValueError as error:
        raise Unverified(dta.name, str(error)) from None
    except (LookupError, TypeError, AttributeError):
        raise Unverified(dta.name, "its reply does not have the documented form") from None


def _checked(identity: str) -> str:
    if not re.fullmatch("[0-9a-fA-F]{64}", identity):
        raise ValueError("an identity is 64 hexadecimal digits, the SHA-256 of an mpin_id; see new_identity()")
    return identity.lower()


def _client_share(identity: str, dta: Dta, key: MasterKey) -> str:
    reply = dta.issue("/v1/client-shares", key, {"identity": identity, "proof": True})
    dta.check_proof("client-share", key, reply["proof"], [identity, reply["share"]])
    return str(reply["share"])


def _server_share(dta: Dta, key: MasterKey) -> str:
    share = str(dta.issue("/v1/server-shares", key, {})["share"])
    mpin("check-server-share", key.commitment, share)
    return share


def _permits(identities: list[str], dates: list[date], dta: Dta, key: MasterKey) -> dict[str, list[str]]:
    """Returns the shares of each identity that is not revoked, day by day."""
    body = {"identities": identities, "from": dates[0].isoformat(), "days": len(dates), "proof": True}
    try:
        chunk = dta.issue("/v1/time-permits", key, body)
    except Refused as refusal:
        if refusal.signed and refusal.type == "revoked" and len(identities) == 1:
            return {}
        raise
    revoked = {entry["identity"] for entry in chunk.get("revoked", [])}
    due = [(identity, day) for identity in identities if identity not in revoked for day in dates]
    shares: dict[str, list[str]] = {}
    statements = []
    # Check the proof against the requested identities and days, not against the labels in the reply.
    for (identity, day), permit in zip(due, chunk["permits"], strict=True):
        shares.setdefault(identity, []).append(permit["share"])
        statements += [identity, str((day - date(1970, 1, 1)).days), permit["share"]]
    if statements:
        dta.check_proof("permits", key, chunk["proof"], statements)
    return shares
