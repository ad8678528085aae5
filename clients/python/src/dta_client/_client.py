"""Asks all of a customer's D-TAs at once, checks each share against its pin, and combines the shares."""

import logging
from collections.abc import Callable, Iterable, Iterator
from concurrent import futures
from datetime import UTC, date, datetime, timedelta
from functools import partial
from itertools import chain
from pathlib import Path
from typing import Literal

from ._config import Config, MasterKey
from ._dial import begin
from ._dta import Dta
from ._errors import ConfigError, Unavailable, Unverified
from ._group import Members
from ._identity import checked
from ._issuer import Issued, Issuer, Limits, LoginKey, ServerShare
from ._login import LoginServer
from ._mpin import mpin
from ._permit_chunk import EPOCH, Permit, PermitChunk, Revoked
from ._store import Store

Encoding = Literal["compressed", "uncompressed", "milagro", "miracl"]

# The most permits that one proof covers.
_CHUNK = 256


class Client:
    """Create one client and share it between threads.

    `key` is a version such as "k2", or the name of a [together.NAME] table. The default is the oldest pinned key.
    `signing_key` is the content of a key file. With it, `key_file` is not read.
    """

    def __init__(self, config: str | Path = "customer.toml", *, signing_key: str | bytes | None = None) -> None:
        self._config = Config(Path(config), signing_key)
        self._dtas = [Dta(self._config, pins) for pins in self._config.dtas]
        self._members = Members(self._config.group, self._dtas) if self._config.group else None

    def client_share(self, identity: str, *, key: str | None = None, encoding: Encoding = "compressed") -> bytes:
        return self._combined("g1", encoding, self._ask(key, partial(_client_share, checked(identity))))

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
        first_day = first_day or datetime.now(UTC).date()
        dates = [first_day + timedelta(day) for day in range(days)]
        wanted = list(dict.fromkeys(map(checked, identities)))
        step = max(1, min(at_once, _CHUNK) // days)
        for start in range(0, len(wanted), step):
            chunk = PermitChunk(wanted[start : start + step], dates, encoding, self._config.group)
            fetch = self._with_key(key, chunk.fetch)
            if self._members:
                yield from self._members.first_combined(fetch, lambda reply: not reply.shares, chunk)
            else:
                yield from chunk.combine(self._each(fetch))

    def revoke(self, identity: str, *, on_lacking: Callable[[str, str], object] | None = None) -> date:
        """Returns the first day without a sign-in. Asks every D-TA even if one fails. After an error, retry.

        In a group it succeeds once no t parties would give a permit. `on_lacking` is called for each member that has
        not confirmed it, with the member's name and the reason.
        """
        call = partial(_believed, partial(_revoke, checked(identity)))
        return self._members.revoke(call, on_lacking) if self._members else min(self._each(call).values())

    def troubles(self) -> dict[str, str]:
        """The members of a group whose last call failed, or that are behind with one, each with the reason.

        A call succeeds without them, so this is where they are named. Waits a moment for their answers.
        """
        return self._members.troubles() if self._members else {}

    def login_server(
        self,
        store: Store,
        *,
        key: str | None = None,
        other_keys: Iterable[str] = (),
        wait: bool = True,
        fetch_share: bool = True,
    ) -> LoginServer:
        """Fetches the server share, and returns the server's side of a sign-in with `dta-client/browser`.

        New devices get `key`. During a rotation, the devices under `other_keys` can sign in too.
        With `wait=False` the call returns even if a D-TA is down, and sign-ins raise `Unavailable` until it is back.
        With `fetch_share=False` only a sign-in fetches the share. That suits a job that renews permits or revokes.
        """
        if isinstance(other_keys, str):
            raise TypeError('other_keys: expected a list, such as ["k1"]')
        # A public server share would give away the PIN of every stolen device token.
        for pins in self._config.dtas:
            if pins.customer and pins.customer.endswith("-machines"):
                raise ConfigError(
                    f"the customer {pins.customer} is for machine credentials, so its server share is public; "
                    "register a separate customer for people"
                )

        keys = [self._login_key(which) for which in [key, *other_keys]]
        server = LoginServer(store, Issuer(keys, partial(self._limits, key), self.revoke))

        for served in keys if fetch_share else []:
            if wait:
                served.server_share.fetch()
                continue
            try:
                served.server_share.get()
            except Unavailable as error:
                logging.getLogger("dta_client").warning("%s", error)
        return server

    def _login_key(self, key: str | None) -> LoginKey:
        pinned = self._config.master_keys(key)
        if pinned[0].suite != "RO":
            raise ConfigError(f"a login server needs master keys of the suite RO, not {pinned[0].suite}")

        def permits(identities: list[str], days: range, at_once: int) -> dict[str, Issued]:
            first_day = EPOCH + timedelta(days.start)
            issued = {identity: Issued() for identity in identities}
            for given in self.time_permits(identities, first_day=first_day, days=len(days), key=key, at_once=at_once):
                if isinstance(given, Permit):
                    issued[given.identity].permits.append(given.share.hex())
                elif given.requested_from:
                    issued[given.identity].revoked_from = (given.requested_from - EPOCH).days
            return issued

        group = self._config.group
        commitments = [group.commitment] if group else [one.commitment for one in pinned]
        return LoginKey(
            name=mpin("add-g1", "compressed", *commitments).hex(),
            server_share=ServerShare(partial(self.server_share, key=key), " or ".join(dta.name for dta in self._dtas)),
            sealed_shares=partial(self._sealed_shares, key),
            permits=permits,
        )

    def _limits(self, key: str | None) -> Limits:
        """What all D-TAs allow, or the t parties of a group that allow most. One member cannot shorten the window."""
        given = self._ask(key, lambda dta, _: _limits(dta), wants_spares=True)
        offers = sorted(given.items(), key=lambda offer: offer[1].days)

        group = self._config.group
        while group and len({group.numbers[dta.name] for dta, _ in offers[1:]}) >= group.threshold:
            del offers[0]
        return Limits(offers[0][1].days, min(limits.at_once for _, limits in offers))

    def _sealed_shares(self, key: str | None, identity: str, recipient: str) -> object:
        """Client shares that only the device can open, in the form of `Shares` in login/page/src."""
        given = self._ask(key, partial(_sealed_share, identity, recipient), wants_spares=True)
        if not (group := self._config.group):
            return list(given.values())

        shares = [{**share, "number": group.numbers[dta.name]} for dta, share in given.items()]
        return {"threshold": group.threshold, "commitment": group.commitment, "shares": shares}

    def _ask[T](
        self, which: str | None, call: Callable[[Dta, MasterKey], T], wants_spares: bool = False
    ) -> dict[Dta, T]:
        """The answers of all D-TAs, or of the first t parties of a group."""
        ask = self._with_key(which, call)
        return self._members.first(ask, wants_spares) if self._members else self._each(ask)

    def _with_key[T](self, which: str | None, call: Callable[[Dta, MasterKey], T]) -> Callable[[Dta], T]:
        keys = dict(zip(self._dtas, self._config.master_keys(which), strict=True))
        return partial(_believed, lambda dta: call(dta, keys[dta]))

    def _each[T](self, call: Callable[[Dta], T]) -> dict[Dta, T]:
        asked = {dta: begin(partial(call, dta)) for dta in self._dtas}
        futures.wait(asked.values())
        return {dta: answer.result() for dta, answer in asked.items()}

    def _combined(self, curve: Literal["g1", "g2"], encoding: Encoding, shares: dict[Dta, str]) -> bytes:
        if not (group := self._config.group):
            return mpin(f"add-{curve}", encoding, *shares.values())
        # The machines of one party give the same share.
        of_parties = {str(group.numbers[dta.name]): share for dta, share in shares.items()}
        return mpin(f"interpolate-{curve}", encoding, *chain(*of_parties.items()))


def _believed[T](call: Callable[[Dta], T], dta: Dta) -> T:
    try:
        return call(dta)
    except ConfigError:
        raise
    except ValueError as error:
        raise Unverified(dta.name, str(error)) from None
    except LookupError, TypeError, AttributeError:
        raise Unverified(dta.name, "its reply does not have the documented form") from None


def _revoke(identity: str, dta: Dta) -> date:
    return date.fromisoformat(dta.post("/v1/revocations", {"identity": identity})[1]["effective_from"])


def _limits(dta: Dta) -> Limits:
    limits = dta.get("/v1/authority")["customer"]["limits"]
    days = limits["permit_days"]
    at_once = limits["permits_at_once"]
    if not all(type(limit) is int and limit > 0 for limit in (days, at_once)):
        raise ValueError("its reply does not have the documented form")
    return Limits(min(days, at_once, 31), at_once)


def _client_share(identity: str, dta: Dta, key: MasterKey) -> str:
    reply = dta.issue("/v1/client-shares", key, {"identity": identity, "proof": True})
    context = dta.proof_context(key)
    mpin("check-client-share", key.suite, key.commitment, context, reply["proof"], identity, reply["share"])
    return str(reply["share"])


def _sealed_share(identity: str, recipient: str, dta: Dta, key: MasterKey) -> dict[str, str]:
    sealed = dta.sealed("/v1/client-shares", key, {"identity": identity, "recipient": recipient, "proof": True})
    return {"dta": dta.name, "commitment": key.commitment, "context": dta.proof_context(key), **sealed}


def _server_share(dta: Dta, key: MasterKey) -> str:
    share = str(dta.issue("/v1/server-shares", key, {})["share"])
    mpin("check-server-share", key.commitment, share)
    return share
