"""Verifies checkpoints and response keys, and remembers the newest of each. Uses the same files as `dta request`."""

import json
import logging
import os
import time
from base64 import b64decode
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path
from uuid import uuid4

from ._config import Pins
from ._errors import ConfigError
from ._files import create
from ._keys import has_signed

# A number that only grows, and a value that must not change while the number stays the same.
Mark = tuple[int, str]

# So many checkpoints may wait for a proof. A new response key, with which a log can have gone back, has further room.
_ROOM, _ROOM_AT_NEW_KEY = 1000, 2000
_SET_ASIDE_EVERY = 60


def certificate_mark(pins: Pins, text: str) -> Mark | None:
    """Returns the response key's creation time, if a pinned node key certifies it."""
    certificate = json.loads(text)
    statement, signature = certificate["statement"], bytes.fromhex(certificate["signature"])
    message = "dta response key v1\n" + json.dumps(statement, sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    is_signed = any(has_signed(key, message, signature) for key in pins.node_keys)
    is_ours = statement["v"] == 1 and statement["authority"] == pins.authority
    return (statement["created"], "") if is_signed and is_ours else None


def checkpoint_mark(pins: Pins, note: str) -> Mark | None:
    """Returns the audit log's size and root, if a pinned node key signed them."""
    body, _, lines = note.partition("\n\n")
    origin, size, root, *_ = body.split("\n")
    signatures = [b64decode(line.split(" ")[-1])[4:] for line in lines.splitlines()]
    is_signed = any(has_signed(key, body + "\n", signature) for key in pins.node_keys for signature in signatures)
    return (int(size), root) if is_signed and origin == f"dta/{pins.authority}" else None


class Seen:
    """One file. If two writers race, the older value may win. That never causes a valid reply to be refused."""

    def __init__(self, directory: Path, pins: Pins, what: str, mark: Callable[[Pins, str], Mark | None]) -> None:
        self._path = directory / f"dta-{pins.authority}.{what}"
        self._pins, self._what, self._mark = pins, what, mark
        self._has_warned = False

    def newest(self) -> Mark | None:
        try:
            return self._mark(self._pins, self._path.read_bytes().decode())
        except FileNotFoundError:
            return None
        except (OSError, ValueError, KeyError) as error:
            raise ConfigError(f"{self._path} cannot be read: {error}") from None

    def compare(self, before: Mark | None, text: str) -> bool:
        """Refuses a mark older than `before`, the one known when the request was sent. Returns whether it is news."""
        mark = self._mark(self._pins, text)
        if mark is None:
            raise ValueError(f"no pinned node key has signed its {self._what}")
        if before and mark[0] <= before[0] and mark != before:
            # Report the contradiction even if saving fails.
            with suppress(OSError):
                self._write(self._path.with_suffix(f".refused-{self._what}"), text)
            raise ValueError(
                f"its {self._what} contradicts {self._path}: its state was rolled back; tell the operators"
            )
        if mark != before and mark > (self.newest() or (-1, "")):
            self._try_to_keep(text)
        return mark != before

    def _try_to_keep(self, text: str) -> None:
        """A write that fails must stop no request, least of all a revocation."""
        try:
            self._keep(text)
            self._has_warned = False
        except OSError as error:
            if not self._has_warned:
                logging.getLogger("dta_client").warning(
                    "the D-TA's %s is not saved, so a rollback may go unnoticed: %s", self._what, error
                )
            self._has_warned = True

    def _keep(self, text: str) -> None:
        self._write(self._path, text)

    @staticmethod
    def _write(path: Path, text: str) -> None:
        draft = path.with_name(f"{path.name}.{uuid4()}")
        try:
            with open(create(draft), "wb") as file:
                file.write(text.encode())
                file.flush()
                os.fsync(file.fileno())
            os.replace(draft, path)
        except BaseException:
            with suppress(OSError):
                draft.unlink()
            raise


class SeenLog(Seen):
    """Also sets checkpoints aside, until `dta request log` has them proved (docs/specification/customers.md)."""

    def __init__(self, directory: Path, pins: Pins) -> None:
        super().__init__(directory, pins, "checkpoint", checkpoint_mark)
        self._evidence = directory / "evidence" / f"dta-{pins.authority}"
        self._due, self._room = time.monotonic(), _ROOM

    def newest(self) -> Mark | None:
        if (self._evidence / "fork").exists():
            raise ValueError(f"its log was rewritten, as {self._evidence / 'fork'} shows; tell the operators")
        return super().newest()

    def meet_response_key(self, *, is_new: bool) -> None:
        self._due, self._room = time.monotonic(), _ROOM_AT_NEW_KEY if is_new else self._room

    def _keep(self, text: str) -> None:
        # Clients of earlier releases overwrite the first of these files, and leave the second alone.
        files = [self._path, self._evidence / "latest.checkpoint"]
        if time.monotonic() >= self._due:
            for file in files:
                self._set_aside(file)
            self._due, self._room = time.monotonic() + _SET_ASIDE_EVERY, _ROOM
        for file in files:
            self._write(file, text)

    def _set_aside(self, file: Path) -> None:
        try:
            note = file.read_bytes().decode()
            mark = self._mark(self._pins, note)
        except FileNotFoundError, ValueError:
            return
        except OSError as error:
            raise ConfigError(f"{file} cannot be read: {error}") from None
        if mark and len(list(self._evidence.glob("*-*.checkpoint"))) < self._room:
            self._write(self._evidence / f"{mark[0]}-{b64decode(mark[1]).hex()}.checkpoint", note)
