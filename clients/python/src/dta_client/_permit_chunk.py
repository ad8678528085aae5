"""One chunk of permits: fetched from each D-TA, and then verified and combined in one call of mpin.wasm."""

import re
from dataclasses import dataclass, field
from datetime import date

from ._config import Group, MasterKey
from ._dta import Dta
from ._errors import Refused, Unverified
from ._group import says_revoked
from ._mpin import mpin

EPOCH = date(1970, 1, 1)
# What the module takes in the place of a revoked identity's permit, and of a party's number outside a group.
_ABSENT = "-"


@dataclass(frozen=True)
class Permit:
    identity: str
    day: date
    share: bytes = field(repr=False)


@dataclass(frozen=True)
class Revoked:
    """Replaces the permits of an identity that this D-TA has revoked.

    `requested_from` is the future day that the revocation named, or None for an immediate revocation.
    """

    identity: str
    dta: str
    requested_from: date | None = field(default=None, compare=False)


@dataclass(frozen=True, repr=False)
class PermitReply:
    """One D-TA's answer. Its signature is verified, but its proof is not yet."""

    key: MasterKey
    revoked: dict[str, Revoked]
    # By identity, and then by day.
    shares: list[str] = field(default_factory=list)
    proof: str = ""


@dataclass(frozen=True)
class PermitChunk:
    """A request for no more permits than one proof covers."""

    identities: list[str]
    dates: list[date]
    encoding: str
    group: Group | None

    def fetch(self, dta: Dta, key: MasterKey) -> PermitReply:
        body = {"identities": self.identities, "from": self.dates[0].isoformat(), "days": len(self.dates)}
        try:
            chunk = dta.issue("/v1/time-permits", key, {**body, "proof": True})
        except Refused as refusal:
            if not says_revoked(refusal) or len(self.identities) > 1:
                raise
            [identity] = self.identities
            return PermitReply(key, {identity: _revocation(dta, identity, refusal.requested_from)})

        revoked = {
            one["identity"]: _revocation(dta, one["identity"], one.get("requested_from"))
            for one in chunk.get("revoked", [])
        }
        shares = [_hex(permit["share"]) for permit in chunk["permits"]]
        if len(shares) != len(self.dates) * sum(identity not in revoked for identity in self.identities):
            raise ValueError("its permits do not match the request")
        return PermitReply(key, revoked, shares, _hex(chunk["proof"]) if shares else "")

    def combine(self, replies: dict[Dta, PermitReply]) -> list[Permit | Revoked]:
        """Takes the replies of all D-TAs, or of t parties. Raises `Unverified` with the name of one that is wrong."""
        joined = self._run(replies, self.group)

        revoked = {}
        for identity in self.identities:
            if notices := [reply.revoked[identity] for reply in replies.values() if identity in reply.revoked]:
                revoked[identity] = min(notices, key=lambda notice: notice.requested_from or date.min)

        count = (len(self.identities) - len(revoked)) * len(self.dates)
        shares = (joined[len(joined) * at // count : len(joined) * (at + 1) // count] for at in range(count))
        combined: list[Permit | Revoked] = []
        for identity in self.identities:
            if identity in revoked:
                combined.append(revoked[identity])
            else:
                combined += [Permit(identity, day, next(shares)) for day in self.dates]
        return combined

    def check(self, dta: Dta, reply: PermitReply) -> None:
        """Verifies a reply that the group did not need."""
        self._run({dta: reply}, None)

    def _run(self, replies: dict[Dta, PermitReply], group: Group | None) -> bytes:
        """The request is described in clients/wasm/src/permits.rs."""
        # The proofs are checked against the requested identities and days, not against the labels in the replies.
        suite = next(iter(replies.values())).key.suite
        words = [suite, ",".join(str((day - EPOCH).days) for day in self.dates), ",".join(self.identities)]
        for dta, reply in replies.items():
            shares = iter(reply.shares)
            places = [_ABSENT if one in reply.revoked else next(shares) for one in self.identities for _ in self.dates]
            number = str(group.numbers[dta.name]) if group else _ABSENT
            words += [number, reply.key.commitment, dta.proof_context(reply.key), reply.proof, ",".join(places)]

        answer = mpin("combine-permits", self.encoding, *words)
        if wrong := answer[0]:
            raise Unverified(list(replies)[wrong - 1].name, answer[1:].decode())
        return answer[1:]


def _revocation(dta: Dta, identity: str, day: str | None) -> Revoked:
    return Revoked(identity, dta.name, date.fromisoformat(day) if day else None)


def _hex(text: str) -> str:
    """With other characters, one D-TA's text could change the meaning of the module's request."""
    if not re.fullmatch("[0-9a-f]+", text):
        raise ValueError("its reply does not have the documented form")
    return text
