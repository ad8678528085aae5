"""What a login server needs from the D-TAs, and how it waits for them."""

import os
import time
from collections.abc import Callable
from concurrent.futures import wait
from dataclasses import dataclass, field

from ._dial import begin
from ._errors import DtaError, Unavailable

# How long a worker's start, or a sign-in, waits for the server share, in seconds.
_PATIENCE = 5


class BackgroundCall[T]:
    """A call to the D-TAs that continues when its caller stops waiting, `patience` seconds after its start."""

    def __init__(self, work: Callable[[], T], patience: float) -> None:
        self.outcome = begin(work)
        self._deadline = time.monotonic() + patience
        self._process = os.getpid()

    def ends_in_time(self) -> bool:
        return bool(wait([self.outcome], max(0, self._deadline - time.monotonic())).done)

    def is_running(self) -> bool:
        # A thread does not survive a fork.
        return self._process == os.getpid() and not self.outcome.done()


class ServerShare:
    """Holds a server share in memory, and asks the D-TAs for it whenever it is needed and missing."""

    def __init__(self, ask: Callable[[], bytes], dtas: str) -> None:
        self._ask = ask
        self._dtas = dtas
        self._share: bytes | None = None
        self._call: BackgroundCall[bytes] | None = None

    def fetch(self) -> bytes:
        """Waits as long as customer.toml allows, and raises the D-TA's own error."""
        self._share = self._ask()
        return self._share

    def get(self) -> bytes:
        """Raises `Unavailable` unless the share is here within a few seconds."""
        if self._share:
            return self._share

        call = self._call
        if not call or not call.is_running():
            call = self._call = BackgroundCall(self.fetch, _PATIENCE)
        if not call.ends_in_time():
            raise Unavailable(self._dtas, "this worker has no server share yet: no answer in time")

        try:
            return call.outcome.result()
        except DtaError as error:
            why = str(error).removeprefix(f"D-TA {error.dta}: ")
            raise Unavailable(error.dta, f"this worker has no server share yet: {why}") from error


@dataclass
class Issued:
    """A device's permits. A revoked device gets none, and has `revoked_from` if the revocation named a future day."""

    permits: list[str] = field(default_factory=list, repr=False)
    revoked_from: int = 0


@dataclass(frozen=True)
class LoginKey:
    """One master key of each D-TA. Its `name` is the commitment to the whole secret, which a split does not change."""

    name: str
    server_share: ServerShare
    sealed_shares: Callable[[str, str], object]
    # Takes identities, days and the most permits in one request.
    permits: Callable[[list[str], range, int], dict[str, Issued]]


@dataclass(frozen=True)
class Limits:
    """What the D-TAs' policies allow in one request for permits."""

    days: int
    at_once: int


@dataclass(frozen=True)
class Issuer:
    """New devices get the first of the `keys`."""

    keys: list[LoginKey]
    limits: Callable[[], Limits]
    revoke: Callable[..., object]
