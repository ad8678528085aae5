"""The client's errors. No message contains a share."""

from typing import Any, Literal

Reason = Literal[
    "malformed",
    "unknown-device",
    "revoked",
    "expired",
    "bad-signature",
    "bad-proof",
    "wrong-pin",
    "locked",
    "key-changed",
]


class _Picklable(Exception):
    """By default, unpickling calls the constructor with the message alone, which these errors do not accept."""

    def __reduce__(self) -> tuple[Any, ...]:
        return _restored, (type(self), self.args), vars(self)


def _restored(kind: type[Exception], args: tuple[object, ...]) -> Exception:
    return kind.__new__(kind, *args)


class ConfigError(ValueError):
    """customer.toml, or a file that it names, cannot be used."""


class DtaError(_Picklable):
    """A call to the D-TA named in `dta` failed."""

    def __init__(self, dta: str, message: str) -> None:
        super().__init__(f"D-TA {dta}: {message}")
        self.dta = dta


class Unavailable(DtaError):
    """No connection, or no answer in time."""

    # Set if another attempt would fail in the same way.
    _is_final = False
    # Set if a connection that was kept from an earlier request turned out to be closed.
    _is_stale = False


class Unverified(DtaError):
    """The reply failed verification. None of it was used."""


class Refused(DtaError):
    """A problem document; `type` is a name from docs/reference/problems.md. Act on it only if it is `signed`."""

    # With "revoked": the future day that the revocation named, as YYYY-MM-DD.
    requested_from: str | None = None

    def __init__(self, dta: str, *, type: str, detail: str, status: int, retry_after: int, signed: bool) -> None:
        super().__init__(dta, "it is locked until its holders unlock it" if type == "sealed" else f"{type}: {detail}")
        self.type = type
        self.status = status
        self.retry_after = retry_after
        self.signed = signed


class LoginRefused(_Picklable):
    """A login server has refused a device's message. The device may be shown `reason`, `tries_left` and the message.

    `tries_left` is given with "wrong-pin". At 0 the device is locked. `identity` and `user` are for your log, and
    are None where they are not known. Anybody can send a device's identity, so never show `user` to the sender.
    """

    identity: str | None = None
    user: str | None = None

    def __init__(self, reason: Reason, message: str, tries_left: int | None = None) -> None:
        super().__init__(message)
        self.reason = reason
        self.tries_left = tries_left
