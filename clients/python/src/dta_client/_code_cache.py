"""Keeps the machine code of mpin.wasm in the user's cache directory, because compiling it is most of a process's start.

Whoever can write that file can run code in this process. So it is used only if nobody but this user and root can change
it, or any directory above it. Otherwise, and after any failure, the module is compiled.
"""

import os
import secrets
import stat
from contextlib import suppress
from hashlib import sha256
from pathlib import Path

import wasmtime

from ._files import create

_DIGEST_LENGTH = 32


def load_or_compile(engine: wasmtime.Engine, wasm: bytes) -> wasmtime.Module:
    directory = _private_directory()
    if directory is None:
        return wasmtime.Module(engine, wasm)

    # Wasmtime itself refuses code that another release of it has compiled, or that needs another processor.
    path = directory / f"mpin-{sha256(wasm).hexdigest()[:32]}.cwasm"
    with suppress(OSError, wasmtime.WasmtimeError):
        if code := _read(path):
            return wasmtime.Module.deserialize(engine, code)

    module = wasmtime.Module(engine, wasm)
    with suppress(OSError):
        _write(path, bytes(module.serialize()))
    return module


def _private_directory() -> Path | None:
    """Finds or creates the directory. Under `sudo`, it creates nothing in the other user's home."""
    caches = Path(os.environ.get("XDG_CACHE_HOME") or os.path.expanduser("~/.cache"))
    if os.name != "posix" or not caches.is_absolute():
        return None

    try:
        for directory in (caches, caches / "dta-client"):
            if not _is_safe_path(directory.parent):
                return None
            directory.mkdir(0o700, exist_ok=True)

        real = Path(os.path.realpath(directory))
        return real if _is_safe_path(directory) and _is_own(real.lstat()) else None
    except OSError:
        return None


def _is_safe_path(directory: Path) -> bool:
    """Whether no other user can redirect this path, as it is written and with its links resolved."""
    real = Path(os.path.realpath(directory))
    for part in {directory, *directory.parents, real, *real.parents}:
        found = part.lstat()
        # A link's mode means nothing. In a sticky directory such as /tmp, only an entry's owner can replace it.
        is_guarded = stat.S_ISLNK(found.st_mode) or found.st_mode & stat.S_ISVTX or not found.st_mode & 0o022
        if not is_guarded or found.st_uid not in (0, os.geteuid()):
            return False
    return True


def _is_own(found: os.stat_result) -> bool:
    return found.st_uid == os.geteuid() and not found.st_mode & 0o022


def _read(path: Path) -> bytes | None:
    found = path.lstat()
    if not stat.S_ISREG(found.st_mode) or not _is_own(found):
        return None

    # The file is not synced, and Wasmtime would run code that a crash has damaged.
    content = path.read_bytes()
    code = content[_DIGEST_LENGTH:]
    return code if sha256(code).digest() == content[:_DIGEST_LENGTH] else None


def _write(path: Path, code: bytes) -> None:
    draft = path.with_suffix(f".{secrets.token_hex(8)}")
    try:
        with open(create(draft), "wb") as file:
            file.write(sha256(code).digest() + code)
        draft.replace(path)
    finally:
        draft.unlink(missing_ok=True)
