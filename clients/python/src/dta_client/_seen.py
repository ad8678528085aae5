"""Verifies checkpoints and response keys, and remembers the newest of each. Uses the same files as `dta request`."""

import json
import os
from base64 import b64decode
from collections.abc import Callable
from pathlib import Path
from tempfile import NamedTemporaryFile

from ._config import Pins
from ._errors import ConfigError
from ._keys import has_signed

# A number that only grows, and a value that must not change while the number stays the same.
Mark = tuple[int, str]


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

    def newest(self) -> Mark | None:
        try:
            return self._mark(self._pins, self._path.read_bytes().decode())
        except FileNotFoundError:
            return None
        except (OSError, ValueError, KeyError) as error:
            raise ConfigError(f"{self._path} cannot be read: {error}") from None

    def compare(self, before: Mark | None, text: str) -> None:
        """Refuses a mark older than `before`, the one known when the request was sent. Stores the newest."""
        mark = self._mark(self._pins, text)
        if mark is None:
            raise ValueError(f"no pinned node key has signed its {self._what}")
        if before and mark[0] <= before[0] and mark != before:
            self._write(self._path.with_suffix(f".refused-{self._what}"), text)
            raise ValueError(
                f"its {self._what} contradicts {self._path}: its state was rolled back; tell the operators"
            )
        if mark != before and mark > (self.newest() or (-1, "")):
            self._write(self._path, text)

    @staticmethod
    def _write(path: Path, text: str) -> None:
        try:
            path.parent.mkdir(0o700, parents=True, exist_ok=True)
            with NamedTemporaryFile(dir=path.parent, delete=False, buffering=0) as draft:
                draft.write(text.encode())
                os.fsync(draft.fileno())
            os.replace(draft.name, path)
        except OSError as error:
            raise ConfigError(f"{error}; set seen_dir to a writable directory") from None
