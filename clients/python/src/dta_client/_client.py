"""Asks all of a customer's D-TAs at once, checks each share against its pin, and combines the shares."""

import json
import re
import secrets
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta, timezone
from functools import partial
from hashlib import sha256
from itertools import chain
from pathlib import Path
from typing import Literal, TypeVar

from ._config import Config, MasterKey
from ._dta import Dta
from ._errors import ConfigError, Refused, Unverified
from ._group import Members, says_revoked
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
        self._members = Members(self._config.group, self._dtas) if self._config.group else None

    def client_share(self, identity: str, *, key: str | None = None, encoding: Encoding = "compressed") -> bytes:
        return self._combined("g1", encoding, self._ask(key, partial(_client_share, _checked(identity))))

    def server_share(self, *, key: str | None = None, encoding: Encoding = "compressed") -> bytes:
        return self._combined("g2", encoding, self._ask(key, _server_share))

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
            given = self._ask(key, partial(_permits, batch, dates), is_revoked=lambda shares: not shares)
            for identity in batch:
                if refusing := [dta for dta, shares in given.items() if identity not in shares]:
                    yield Revoked(identity, refusing[0].name)
                    continue
                for at, day in enumerate(dates):
                    of_each = {dta: shares[identity][at] for dta, shares in given.items()}
                    yield Permit(identity, day, self._combined("g1", encoding, of_each))

    def revoke(self, identity: str, *, on_lacking: Callable[[str, str], object] | None = None) -> date:
        """Returns the first day without a login. Asks every D-TA even if one fails. After an error, call it again.

        In a group it succeeds once no t parties would give a permit. `on_lacking` is called for each member that has
        not confirmed it, with the member's name and the reason.
        """
        call = partial(_believed, partial(_revoke, _checked(identity)))
        return self._members.revoke(call, on_lacking) if self._members else min(self._each(call).values())

    def troubles(self) -> dict[str, str]:
        """The members of a group whose last call failed, or that are behind with one, each with the reason.

        A call succeeds without them, so this is where they are named. Waits a moment for their answers.
        """
        return self._members.troubles() if self._members else {}

    def _ask(
        self,
        which: str | None,
        call: Callable[[Dta, MasterKey], _T],
        is_revoked: Callable[[_T], bool] = lambda _: False,
    ) -> dict[Dta, _T]:
        """The answers of all D-TAs, or of the first t parties of a group."""
        keys = dict(zip(self._dtas, self._config.master_keys(which), strict=True))
        ask = partial(_believed, lambda dta: call(dta, keys[dta]))
        return self._members.first(ask, is_revoked) if self._members else self._each(ask)

    def _each(self, call: Callable[[Dta], _T]) -> dict[Dta, _T]:
        with ThreadPoolExecutor(len(self._dtas)) as pool:
            asked = {dta: pool.submit(call, dta) for dta in self._dtas}
        return {dta: answer.result() for dta, answer in asked.items()}

    def _combined(self, curve: Literal["g1", "g2"], encoding: Encoding, shares: dict[Dta, str]) -> bytes:
        if not (group := self._config.group):
            return mpin(f"add-{curve}", encoding, *shares.values())
        # The machines of one party give the same share.
        of_parties = {str(group.numbers[dta.name]): share for dta, share in shares.items()}
        return mpin(f"interpolate-{curve}", encoding, *chain(*of_parties.items()))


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


def _revoke(identity: str, dta: Dta) -> date:
    return date.fromisoformat(dta.post("/v1/revocations", {"identity": identity})[1]["effective_from"])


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
        if says_revoked(refusal) and len(identities) == 1:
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
