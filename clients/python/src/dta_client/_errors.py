"""The client's errors. No message contains a share."""


class ConfigError(ValueError):
    """customer.toml, or a file that it names, cannot be used."""


class DtaError(Exception):
    """A call to the D-TA named in `dta` failed."""

    def __init__(self, dta: str, message: str) -> None:
        super().__init__(f"D-TA {dta}: {message}")
        self.dta = dta


class Unavailable(DtaError):
    """No connection, or no answer in time."""

    # Set if another attempt would fail in the same way.
    _is_final = False


class Unverified(DtaError):
    """The reply failed verification. None of it was used."""


class Refused(DtaError):
    """A problem document; `type` is a name from docs/problems.md. Act on it only if it is `signed`."""

    def __init__(self, dta: str, *, type: str, detail: str, status: int, retry_after: int, signed: bool) -> None:
        super().__init__(dta, "it is locked until its holders unlock it" if type == "sealed" else f"{type}: {detail}")
        self.type = type
        self.status = status
        self.retry_after = retry_after
        self.signed = signed
