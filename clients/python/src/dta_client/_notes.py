"""Records each request before it is sent, so that `dta request log` recognises it in the D-TA's log."""

import logging
import os
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from ._files import create


@dataclass(frozen=True)
class Note:
    authority: str
    keyid: str
    nonce: str
    expires: int
    path: str

    def write(self, seen_dir: Path) -> None:
        """A failure is only logged: it must stop no request, least of all a revocation."""
        file = seen_dir / "notes" / f"dta-{self.authority}.{self.expires // 86_400}"
        try:
            is_new = not file.exists()
            if is_new:
                with suppress(FileExistsError):
                    os.close(create(file))
            # The first line feed ends a line that a full disk has cut off.
            line = f"\n{self.keyid} {self.nonce} {self.expires} {self.path}\n"
            _sync(file, os.O_WRONLY | os.O_APPEND, line.encode())
            if is_new and os.name == "posix":
                _sync(file.parent, os.O_RDONLY)
                _sync(seen_dir, os.O_RDONLY)
        except OSError as error:
            logging.getLogger("dta_client").warning(
                "a request is not recorded, so `dta request log` will report it as unknown: %s", error
            )


def _sync(path: Path, flags: int, more: bytes = b"") -> None:
    descriptor = os.open(path, flags)
    try:
        if more and os.write(descriptor, more) < len(more):
            raise OSError(f"no room in {path}")
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
