"""The server's side of a sign-in with `dta-client/browser` of the JavaScript package.

The order in `verify` matters. The challenge is taken out of the store first, so it works once. The device's signature
is next, so only the device's holder can use an attempt. Then comes the proof of `x`, so that it tests this device's PIN
and nobody else's. Then a failed attempt is recorded. Only then is the pairing computed, so neither a crash nor a race
gives a free guess.

The JavaScript package keeps the same keys and values in its store.
"""

import json
import re
import secrets
import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec

from ._errors import ConfigError, LoginRefused
from ._identity import checked, new_identity
from ._issuer import Issuer, LoginKey
from ._keys import has_signed
from ._mpin import mpin
from ._permits import Permits, today
from ._store import Store, StrictStore
from ._store_check import RollbackGuard

_TRIES = 3
# How long a challenge waits for its answer, in seconds.
_ANSWER_WITHIN = 120
# Where the store has the key of the devices that name none, because 0.6.0 enrolled them.
_UNNAMED = "key:unnamed"


@dataclass(frozen=True)
class Device:
    user: str
    identity: str


@dataclass(frozen=True)
class EnrolledDevice(Device):
    """`enrolled_at` is None for a device that 0.7.0 or an earlier release enrolled."""

    enrolled_at: datetime | None


@dataclass(frozen=True)
class Renewal:
    """How many devices have their permits, which ones a D-TA has revoked, and how many this server does not serve."""

    renewed: int
    revoked: list[str]
    skipped: int


class LoginServer:
    """Get one from `Client.login_server`, and share it between threads.

    Each of the first four methods takes the browser's message of the same name, as parsed JSON, and raises
    `LoginRefused` if the message is refused.
    """

    def __init__(self, store: Store, issuer: Issuer) -> None:
        self._store = StrictStore(store)
        self._issuer = issuer
        self._key = issuer.keys[0]
        self._keys = {key.name: key for key in issuer.keys}
        self._permits = Permits(self._store, issuer)
        self._guard = RollbackGuard(self._store)

    def enrol(self, user: str, message: Any) -> dict[str, Any]:
        """Makes the sender a device of `user`. Call it only when you know that the sender is that user.

        Returns the reply for the browser. Keep its `identity` to revoke the device, but never its `shares`.
        """
        _check_user(user)
        with _naming(None, user):
            public_key, recipient = _read(message, public_key=65, recipient=32)
            _device_key(public_key)

        mpin_id, identity = new_identity(user)
        shares = self._key.sealed_shares(identity, recipient)
        self._permits.begin(self._key, identity)

        record = {"user": user, "mpin_id": mpin_id.decode(), "public_key": public_key, "key": self._key.name}
        self._store.set(f"device:{identity}", json.dumps({**record, "enrolled_at": int(time.time())}), None)
        return {"user": user, "identity": identity, "shares": shares}

    def permit(self, message: Any) -> dict[str, Any]:
        """The first step of a sign-in. Returns the reply for the browser. The D-TAs are asked once a day per device."""
        [identity] = _read(message, identity=32)
        device = self._device(identity)

        with _naming(identity, device["user"]):
            day = today()
            return {"day": day, "permit": self._permit(identity, device, day)}

    def challenge(self, message: Any) -> dict[str, Any]:
        """The second step of a sign-in. Returns the reply for the browser."""
        identity, u = _read(message, identity=32, u=48)
        day = message.get("day")
        if type(day) is not int:
            raise LoginRefused("malformed", "day: expected a whole number")

        device = self._device(identity)
        with _naming(identity, device["user"]):
            if day != today():
                raise LoginRefused("expired", "the permit is not for today; sign in again")
            # A revoked device may have its permit from elsewhere, and skip the first step.
            self._permit(identity, device, day)

        login = secrets.token_hex(16)
        # The first byte keeps `y` below the order of the group.
        y = "00" + secrets.token_hex(31)
        pending = {"identity": identity, "day": day, "u": u, "y": y, "expires": int(time.time()) + _ANSWER_WITHIN}
        self._store.set(f"challenge:{login}", json.dumps(pending), _ANSWER_WITHIN)
        return {"login": login, "y": y}

    def verify(self, message: Any) -> Device:
        """The last step of a sign-in. It returns only if the PIN is right, and says who has signed in."""
        login, v, proof, signature = _read(message, login=16, v=48, proof=64, signature=64)

        pending = json.loads(self._store.take(f"challenge:{login}") or "null")
        expired = LoginRefused("expired", "the challenge is used or too old; sign in again")
        if not pending:
            raise expired
        identity, day, u, y = (pending[name] for name in ("identity", "day", "u", "y"))

        device = self._device(identity)
        with _naming(identity, device["user"]):
            if pending["expires"] < time.time():
                raise expired
            signed = "\n".join(["dta login v1", login, identity, u, y, v])
            if not has_signed(_device_key(device["public_key"]), signed, bytes.fromhex(signature)):
                raise LoginRefused("bad-signature", "the device has not signed this answer")

            key = self._served_key(identity, device)
            self._try_pin(identity, [key.server_share.get(), identity, str(day), u, y, v, proof, login])

            # A right PIN proves the device's key. Writing it into the device's record could undo a revocation.
            if not self._key_name(identity, device):
                self._store.set(f"key:{identity}", key.name, None)

            # The device may have been revoked while its answer waited for the pairing.
            self._device(identity)
        return Device(device["user"], identity)

    def devices(self, user: str) -> list[EnrolledDevice]:
        """Lists the user's devices, oldest first. Your store needs the method `scan`."""
        _check_user(user)

        # This package escapes the letters outside ASCII, and the JavaScript package does not.
        spellings = {json.dumps(user), json.dumps(user, ensure_ascii=False)}
        found = []
        for key in self._store.device_candidates(spellings):
            record = json.loads(self._store.get(key) or "{}")
            if record.get("user") == user:
                found.append((record.get("enrolled_at", 0), key.removeprefix("device:")))

        return [
            EnrolledDevice(user, identity, datetime.fromtimestamp(seconds, UTC) if seconds else None)
            for seconds, identity in sorted(found)
        ]

    def revoke(self, identity: str, *, on_lacking: Callable[[str, str], object] | None = None) -> None:
        """Ends the device's sign-ins at once, and then revokes it as `Client.revoke` does. After an error, retry."""
        for kind in ("device", "permits", "key"):
            self._store.take(f"{kind}:{checked(identity)}")
        self._issuer.revoke(identity, on_lacking=on_lacking)

    def renew_permits(self, identities: Iterable[str] | None = None) -> Renewal:
        """Fetches every device's permits as far ahead as the D-TAs allow. Call it soon after each midnight UTC.

        If your store has no method `scan`, pass the identities. After an error, call it again.
        """
        if identities is None:
            identities = (key.removeprefix("device:") for key in self._store.scan("device:"))

        due: dict[str, list[str]] = {name: [] for name in self._keys}
        skipped = 0
        wanted = list(dict.fromkeys(map(checked, identities)))
        records = self._store.get_many([f"device:{identity}" for identity in wanted])
        for identity, record in zip(wanted, records, strict=True):
            if record and (key := self._key_of(identity, json.loads(record))):
                due[key.name].append(identity)
            else:
                skipped += 1

        revoked = [identity for name in due for identity in self._permits.renew(self._keys[name], due[name])]
        return Renewal(sum(map(len, due.values())) - len(revoked), revoked, skipped)

    def name_key(self) -> bool:
        """Records that the devices which 0.6.0 enrolled have this server's `key`. Call it before you change keys.

        Only the first call on a store counts. Returns False if that call has named another key.
        """
        if not self._store.get(_UNNAMED):
            self._store.set(_UNNAMED, self._only_key_name(), None)
        return self._store.get(_UNNAMED) == self._key.name

    def has_other_key(self, identity: str) -> bool:
        """Whether the device must enrol again to get the key that new devices get."""
        identity = checked(identity)
        key = self._key_of(identity, self._device(identity))
        return not key or key.name != self._key.name

    def _permit(self, identity: str, device: Any, day: int) -> str:
        permit = self._permits.of_day(self._served_key(identity, device), identity, day)
        if not permit:
            raise LoginRefused("revoked", "this device is revoked; enrol it again")
        return permit

    def _try_pin(self, identity: str, answer: list[str | bytes]) -> None:
        try:
            mpin("check-answer", *answer)
        except ValueError as error:
            raise LoginRefused("bad-proof" if str(error).startswith("proof:") else "malformed", str(error)) from None

        self._guard.check(identity)
        tries = self._store.increment(f"tries:{identity}")
        if tries > _TRIES:
            raise LoginRefused("locked", "this device is locked; enrol it again")

        [is_right] = mpin("check-pin", *answer)
        if not is_right:
            self._guard.note_wrong_pin(identity)
            raise LoginRefused("wrong-pin", "the PIN is wrong", _TRIES - tries)

        self._store.take(f"tries:{identity}")

    def _device(self, identity: str) -> Any:
        if record := self._store.get(f"device:{identity}"):
            return json.loads(record)
        with _naming(identity, None):
            raise LoginRefused("unknown-device", "this device is not enrolled; enrol it again")

    def _served_key(self, identity: str, device: Any) -> LoginKey:
        """Returns the device's key if this server has its share. Under any other key, a right PIN would be wrong."""
        key = self._key_of(identity, device)
        if not key:
            raise LoginRefused("key-changed", "this device was enrolled under another master key; enrol it again")
        key.server_share.get()
        return key

    def _key_of(self, identity: str, device: Any) -> LoginKey | None:
        return self._keys.get(self._key_name(identity, device) or self._only_key_name())

    def _only_key_name(self) -> str:
        if len(self._keys) > 1:
            raise ConfigError("the devices of 0.6.0 name no key; call name_key() on a login server with only their key")
        return self._key.name

    def _key_name(self, identity: str, device: dict[str, str]) -> str | None:
        return device.get("key") or self._store.get(f"key:{identity}") or self._store.get(_UNNAMED)


def _check_user(user: object) -> None:
    if not isinstance(user, str) or not user:
        raise TypeError("user: expected a string that is not empty")


@contextmanager
def _naming(identity: str | None, user: str | None) -> Iterator[None]:
    """Adds the device and its user to a refusal."""
    try:
        yield
    except LoginRefused as refusal:
        refusal.identity = identity
        refusal.user = user
        raise


def _read(message: Any, **lengths: int) -> list[str]:
    """Returns the members of a message that hold so many bytes."""
    for name, length in lengths.items():
        value = message.get(name) if isinstance(message, dict) else None
        if not isinstance(value, str) or len(value) != 2 * length or re.search("[^0-9a-f]", value):
            raise LoginRefused("malformed", f"{name}: expected {2 * length} hexadecimal digits in lower case")
    return [message[name] for name in lengths]


def _device_key(point: str) -> ec.EllipticCurvePublicKey:
    try:
        return ec.EllipticCurvePublicKey.from_encoded_point(ec.SECP256R1(), bytes.fromhex(point))
    except ValueError:
        raise LoginRefused("malformed", "public_key: expected an uncompressed point of P-256") from None
