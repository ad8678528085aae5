"""customer.toml, the file that `dta request` reads too (docs/formats.md)."""

import json
import os
import re
import ssl
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from . import _keys
from ._errors import ConfigError
from ._mpin import mpin


@dataclass(frozen=True)
class MasterKey:
    version: str
    suite: str
    commitment: str


@dataclass(frozen=True)
class Pins:
    """The pins of one D-TA. `host` is in the form that is signed: with its port, unless that is 443."""

    name: str
    host: str
    tls: ssl.SSLContext
    authority: str
    node_keys: list[_keys.PublicKey]
    keys: dict[str, MasterKey]


class Config:
    def __init__(self, path: Path) -> None:
        directory = path.absolute().parent
        with _reading(path):
            table = json.loads(mpin("toml", path.read_bytes()))
            _only(table, "key_file timeout_seconds attempts deadline_seconds seen_dir dta together")
            self.dtas = [_pins(dta, directory) for dta in table["dta"]]
            self.timeout = float(table.get("timeout_seconds", 15))
            self.attempts = int(table.get("attempts", 3))
            self.deadline = float(table.get("deadline_seconds", 60))
            self.seen_dir: Path = directory / table["seen_dir"] if "seen_dir" in table else _usual_seen_dir(directory)
            self._together: dict[str, dict[str, str]] = table.get("together", {})
            names, authorities = {dta.name for dta in self.dtas}, {dta.authority for dta in self.dtas}
            if not 0 < len(self.dtas) == len(names) == len(authorities):
                raise ValueError("expected at least one [[dta]], each with its own name and authority")
            key_file = directory / table["key_file"]
        with _reading(key_file):
            facts = key_file.stat()
            if os.name == "posix" and facts.st_mode & (0o037 if facts.st_uid == 0 else 0o077):
                raise ValueError("other users can read it; try: chmod 600, or mode 0440 with root as the owner")
            self.key = _keys.private_key(mpin("text", key_file.read_bytes()))

    def master_keys(self, which: str | None) -> list[MasterKey]:
        """Picks one master key per D-TA: by [together.NAME] table, by version, or the only pinned key."""
        keys = []
        for dta in self.dtas:
            only = next(iter(dta.keys)) if len(dta.keys) == 1 else ""
            version = self._together.get(which, {}).get(dta.name, which) if which else only
            if version not in dta.keys:
                raise ConfigError(f"D-TA {dta.name}: pass key= with one of {[*dta.keys, *self._together]}")
            keys.append(dta.keys[version])
        chosen = {dta.name: key.version for dta, key in zip(self.dtas, keys, strict=True)}
        if len({key.suite for key in keys}) > 1 or (self._together and chosen not in self._together.values()):
            raise ConfigError(f"the master keys {chosen} do not belong together")
        return keys


@contextmanager
def _reading(path: Path) -> Iterator[None]:
    try:
        yield
    except KeyError as missing:
        raise ConfigError(f"{path}: {missing} is missing") from None
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise ConfigError(f"{path}: {error}") from None


def _only(table: dict[str, Any], known: str) -> None:
    if unknown := table.keys() - known.split():
        raise ValueError(f"unknown key {min(unknown)}; known keys: {known}")


def _pins(table: dict[str, Any], directory: Path) -> Pins:
    _only(table, "name url ca_file authority customer node_key node_key_p256 more_node_keys keys")
    url = re.fullmatch(r"https://([^/?#@\s]+?)(:443)?/?", table["url"].lower())
    if not url:
        raise ValueError("url: expected https://HOST or https://HOST:PORT")
    if not re.fullmatch("[0-9a-fA-F]{64}", table["authority"]):
        raise ValueError("authority: expected 64 hexadecimal digits")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.minimum_version = ssl.TLSVersion.TLSv1_3
    if "ca_file" in table:
        roots = mpin("text", (directory / table["ca_file"]).read_bytes())
        tls.load_verify_locations(cadata=roots.decode("ascii", "ignore"))
    else:
        tls.load_default_certs()
    node_keys = [table.get("node_key_p256") or table["node_key"], *table.get("more_node_keys", [])]
    keys = {name: MasterKey(name, key["suite"], key["commitment"]) for name, key in table.get("keys", {}).items()}
    return Pins(table["name"], url[1], tls, table["authority"].lower(), [*map(_keys.node_key, node_keys)], keys)


def _usual_seen_dir(directory: Path) -> Path:
    if (directory / "seen").exists() or os.access(directory, os.W_OK):
        return directory / "seen"
    return Path(os.environ.get("XDG_STATE_HOME") or Path.home() / ".local/state") / "dta/seen"
