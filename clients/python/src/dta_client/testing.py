"""A device for a site's tests. It computes with the browser's Rust code, and keeps its token and its key in memory."""

import json
import re
import secrets
from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from ._keys import sign
from ._login import LoginServer
from ._mpin import mpin

__all__ = ["Send", "TestDevice", "send_to"]

Send = Callable[[str, dict[str, Any]], Any]
"""Takes a message to the server's method that the step names. Returns the reply, or raises the refusal."""


@dataclass(frozen=True, eq=False)
class TestDevice:
    """Sends the same messages as a browser. Get one from `TestDevice.enrol`. Threads can share it."""

    # By its name, pytest would take this class for a group of tests.
    __test__ = False

    user: str
    identity: str
    _token: str = field(repr=False)
    _signer: ec.EllipticCurvePrivateKey = field(repr=False)
    _send: Send = field(repr=False)

    @classmethod
    def enrol(cls, pin: str, send: Send) -> TestDevice:
        """Enrols a new device of the user whom the server names. The PIN has 4 to 8 digits."""
        _check_pin(pin)
        signer = ec.generate_private_key(ec.SECP256R1())
        public_key = signer.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint).hex()
        seed = secrets.token_hex(32)
        message = {"public_key": public_key, "recipient": _compute(recipient={"seed": seed})}

        reply = _ask(send, "enrol", message, "shares")
        token = _compute(token={"seed": seed, "shares": reply["shares"], "identity": reply["identity"], "pin": pin})
        return cls(reply["user"], reply["identity"], token, signer, send)

    def log_in(self, pin: str, send: Send | None = None) -> Any:
        """Proves the PIN, and returns the server's reply to `verify`. By default it uses the enrolment's `send`."""
        send = send or self._send
        return send("verify", self.answer(pin, send))

    def answer(self, pin: str, send: Send | None = None) -> dict[str, Any]:
        """Runs a sign-in up to its last step, and returns the message for `verify` without sending it."""
        _check_pin(pin)
        send = send or self._send

        permit = _ask(send, "permit", {"identity": self.identity}, "permit")
        x = secrets.token_hex(64)
        factors = {"identity": self.identity, "token": self._token, "pin": pin, "permit": permit, "x": x}
        u = _compute(prove=factors)

        challenge = _ask(send, "challenge", {"identity": self.identity, "day": permit["day"], "u": u}, "y")
        login = challenge["login"]
        y = challenge["y"]
        answer = _compute(prove=factors | {"y": y, "login": login})
        v = answer[: len(u)]

        signature = sign(self._signer, "\n".join(["dta login v1", login, self.identity, u, y, v]))
        return {"login": login, "v": v, "proof": answer[len(u) :], "signature": signature.hex()}


def send_to(logins: LoginServer, user: str) -> Send:
    """Returns a `send` that calls a login server without HTTP, and enrols each device as `user`."""
    return lambda step, message: logins.enrol(user, message) if step == "enrol" else getattr(logins, step)(message)


def _ask(send: Send, step: str, message: dict[str, Any], member: str) -> dict[str, Any]:
    """Sends a message whose reply must have `member`. Most HTTP clients return a refusal like any other reply."""
    reply = send(step, message)
    if not isinstance(reply, dict) or member not in reply:
        raise TypeError(f"the reply to {step} has no `{member}`; send must return parsed JSON, and raise a refusal")
    return reply


def _check_pin(pin: str) -> None:
    if not isinstance(pin, str) or not re.fullmatch("[0-9]{4,8}", pin):
        raise ValueError("a PIN is a string of 4 to 8 digits")


def _compute(**request: object) -> str:
    """Runs one request to login/page/src/lib.rs."""
    return mpin("device", json.dumps(request).encode()).hex()
