"""customer.toml (docs/specification/customers.md). It accepts and refuses the same files as `dta request`."""

import json
import os
import re
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from itertools import combinations
from pathlib import Path
from typing import Any

from . import _keys, _tls
from ._errors import ConfigError
from ._mpin import mpin

_TOP = {
    "key_file": str,
    "timeout_seconds": int,
    "attempts": int,
    "deadline_seconds": int,
    "seen_dir": str,
    "dta": list,
    "together": dict,
    "group": dict,
}
_DTA: dict[str, type] = {
    **dict.fromkeys(["name", "url", "ca_file", "authority", "customer", "node_key", "node_key_p256"], str),
    "number": int,
    "more_node_keys": list,
    "keys": dict,
}
_KINDS = {str: "a string", int: "a whole number", list: "a list", dict: "a table"}
_SUITES = ("RO", "NU", "MILAGRO")
# Timers count milliseconds in 31 bits, which last 24 days.
_MOST_SECONDS = 2_000_000


@dataclass(frozen=True)
class MasterKey:
    version: str
    suite: str
    commitment: str


@dataclass(frozen=True)
class Endpoint:
    """`shown` is the host as in a URL: an IPv6 address has brackets."""

    shown: str
    port: int

    @property
    def host(self) -> str:
        return self.shown.strip("[]")

    def __str__(self) -> str:
        """The form that requests sign."""
        return self.shown if self.port == 443 else f"{self.shown}:{self.port}"


@dataclass(frozen=True)
class Pins:
    """The pins of one D-TA."""

    name: str
    endpoint: Endpoint
    roots: _tls.Roots
    authority: str
    node_keys: list[_keys.PublicKey]
    keys: dict[str, MasterKey]
    customer: str | None


@dataclass(frozen=True)
class Group:
    """Any `threshold` parties can serve. `numbers` has each member's party, by the member's name."""

    threshold: int
    commitment: str
    numbers: dict[str, int]


class Config:
    def __init__(self, path: Path, signing_key: str | bytes | None = None) -> None:
        directory = path.absolute().parent
        with _within(path):
            file = path.read_bytes()
            table = _checked(json.loads(mpin("toml", file)), _TOP)
            self.timeout = min(_count(table, "timeout_seconds", 15), _MOST_SECONDS)
            self.attempts = _count(table, "attempts", 3)
            self.deadline = min(_count(table, "deadline_seconds", 60), _MOST_SECONDS)
            if self.attempts >= 1 << 32:
                raise ValueError("attempts: expected at most 4294967295")
            cas = _ca_comments(file, len(table["dta"]))
            self.dtas = [_pins(dta, directory, ca) for dta, ca in zip(table["dta"], cas, strict=True)]
            _check_distinct(self.dtas, "group" in table)
            self.group = _group(table, self.dtas)
            self._together: dict[str, dict[str, str]] = table.get("together", {})
            for name, versions in self._together.items():
                with _within(f"together.{name}"):
                    _check_together(versions, self.dtas)
            self.seen_dir: Path = directory / table["seen_dir"] if "seen_dir" in table else _usual_seen_dir(directory)
            source = directory / table["key_file"] if signing_key is None else signing_key
        self.key = _signing_key(source)

    def master_keys(self, which: str | None) -> list[MasterKey]:
        """Picks one master key per D-TA: by [together.NAME] table, by version, or the oldest pinned key."""
        keys = []
        for dta in self.dtas:
            oldest = min(dta.keys, key=lambda version: int(version[1:]), default="")
            version = self._together.get(which, {}).get(dta.name, which) if which else oldest
            if version not in dta.keys:
                raise ConfigError(f"D-TA {dta.name}: pass key= with one of {[*dta.keys, *self._together]}")
            keys.append(dta.keys[version])
        chosen = {dta.name: key.version for dta, key in zip(self.dtas, keys, strict=True)}
        if len({key.suite for key in keys}) > 1 or (self._together and chosen not in self._together.values()):
            raise ConfigError(f"the master keys {chosen} do not belong together")
        return keys


@contextmanager
def _within(place: Path | str) -> Iterator[None]:
    """Names the file or the key in which an error is found."""
    try:
        yield
    except KeyError as missing:
        raise ConfigError(f"{place}: {missing} is missing") from None
    except (OSError, ValueError, TypeError, AttributeError) as error:
        raise ConfigError(f"{place}: {error}") from None


def _signing_key(source: Path | str | bytes) -> _keys.PrivateKey:
    if not isinstance(source, Path):
        with _within("signing_key"):
            return _keys.private_key(source.encode() if isinstance(source, str) else source)

    with _within(source):
        facts = source.stat()
        if os.name == "posix" and facts.st_mode & (0o037 if facts.st_uid == 0 else 0o077):
            raise ValueError("other users can read it; try: chmod 600, or mode 0440 with root as the owner")
        return _keys.private_key(source.read_bytes())


def _checked(table: Any, known: dict[str, type]) -> dict[str, Any]:
    if not isinstance(table, dict):
        raise ValueError("expected a table")
    for key, value in table.items():
        if key not in known:
            raise ValueError(f"unknown key {key}; known keys: {' '.join(known)}")
        if type(value) is not known[key]:
            raise ValueError(f"{key}: expected {_KINDS[known[key]]}")
    return table


def _count(table: dict[str, Any], key: str, usual: int) -> int:
    count: int = table.get(key, usual)
    if count < 1:
        raise ValueError(f"{key}: expected 1 or more")
    return count


def _ca_comments(file: bytes, count: int) -> list[bytes]:
    """The PEM in the comment right below each `[[dta]]`. No operator's lines may choose another D-TA's CA."""
    found: list[bytes] = re.findall(rb"^[ \t]*\[\[dta\]\][ \t\r]*$(?:\n# CA: (.*))?", mpin("text", file), re.MULTILINE)
    return found if len(found) == count else [b""] * count


def _pins(table: Any, directory: Path, ca: bytes) -> Pins:
    name = _checked(table, _DTA)["name"]
    if not re.fullmatch(r"[^\x00-\x1f\x7f-\x9f]{1,64}", name):
        raise ValueError("dta: name: expected 1 to 64 characters and no control characters")
    with _within(f"dta {name}"):
        endpoint = _endpoint(table["url"])
        if not re.fullmatch("[0-9a-fA-F]{64}", table["authority"]):
            raise ValueError("authority: expected 64 hexadecimal digits")
        if ("node_key" in table) == ("node_key_p256" in table):
            raise ValueError("expected exactly one of `node_key` and `node_key_p256`")
        kind, read = ("node_key", _keys.verifier_key) if "node_key" in table else ("node_key_p256", _keys.p256_key)
        with _within(kind):
            node_keys = [read(table[kind])]
        with _within("more_node_keys"):
            for text in table.get("more_node_keys", []):
                node_keys.append(_keys.p256_key(text) if text.startswith("-----BEGIN") else _keys.verifier_key(text))
        with _within("ca_file"):
            roots = _tls.Roots((directory / table["ca_file"]).read_bytes() if "ca_file" in table else ca or None)
        keys = {version: _master_key(version, key) for version, key in table.get("keys", {}).items()}
        return Pins(name, endpoint, roots, table["authority"].lower(), node_keys, keys, table.get("customer"))


def _endpoint(url: str) -> Endpoint:
    parts = re.fullmatch(r"https://([\w.-]+|\[[0-9a-f:.]+\])(?::(\d+))?/?(?:#.*)?", url, re.ASCII | re.IGNORECASE)
    if not parts or not _is_host(parts[1]) or not 0 < int(parts[2] or 443) < 65536:
        raise ValueError("url: expected https://HOST or https://HOST:PORT")
    return Endpoint(parts[1].lower(), int(parts[2] or 443))


def _is_host(shown: str) -> bool:
    """Whether a certificate can name it."""
    with suppress(ValueError):
        return bool(IPv6Address(shown[1:-1]) if shown.startswith("[") else IPv4Address(shown))
    labels = shown.removesuffix(".").split(".")
    is_name = all(re.fullmatch(r"(?!-)[\w-]{1,63}(?<!-)", label) for label in labels)
    return is_name and len(shown) <= 253 and not labels[-1].isdigit()


def _master_key(version: str, table: Any) -> MasterKey:
    with _within(f"keys.{version}"):
        _checked(table, {"suite": str, "commitment": str})
        if not re.fullmatch("k[1-9][0-9]{0,9}", version) or int(version[1:]) >= 1 << 32:
            raise ValueError("expected a key version such as k1")
        if table["suite"] not in _SUITES:
            raise ValueError(f"suite: expected one of {', '.join(_SUITES)}")
        return MasterKey(version, table["suite"], _commitment(table["commitment"]))


def _commitment(text: str) -> str:
    with _within("commitment"):
        # The sum of one point is that point, if it is one.
        return mpin("add-g1", "compressed", text).hex()


def _group(top: dict[str, Any], dtas: list[Pins]) -> Group | None:
    numbers = {dta["name"]: dta["number"] for dta in top["dta"] if "number" in dta}
    if "group" not in top:
        if numbers:
            raise ValueError("group: is missing, but a D-TA has a party `number`")
        return None
    if top.get("together"):
        raise ValueError("together: cannot be used with [group]")
    members, suites = [], set()
    for dta in dtas:
        if dta.name not in numbers:
            raise ValueError(f"dta {dta.name}: number: every member of a group needs a party number")
        if len(dta.keys) != 1:
            raise ValueError(
                f"dta {dta.name}: keys: a member of a group must have exactly one key, which is its threshold share"
            )
        [part] = dta.keys.values()
        suites.add(part.suite)
        if len(suites) > 1:
            raise ValueError(f"dta {dta.name}: keys: all members of a group have the same suite")
        members += [str(numbers[dta.name]), part.commitment]
    with _within("group"):
        table = _checked(top["group"], {"threshold": int, "commitment": str})
        if not all(0 <= small < 256 for small in [table["threshold"], *numbers.values()]):
            raise ValueError("expected a threshold and numbers from 1 to 8")
        commitment = _commitment(table["commitment"])
        mpin("check-group", str(table["threshold"]), commitment, *members)
        return Group(table["threshold"], commitment, numbers)


def _check_distinct(dtas: list[Pins], are_a_group: bool) -> None:
    """A group has its own rules for commitments."""

    def marks(dta: Pins) -> set[tuple[str, str]]:
        own = {("name", dta.name), ("authority id", dta.authority), ("node key", _keys.keyid(dta.node_keys[0]))}
        return own if are_a_group else own | {("commitment", key.commitment) for key in dta.keys.values()}

    if not dtas:
        raise ValueError("expected at least one [[dta]]")
    for first, second in combinations(dtas, 2):
        if same := marks(first) & marks(second):
            raise ValueError(
                f"D-TAs {first.name} and {second.name} have the same {min(same)[0]}; configure D-TAs run by different "
                "operators: a single operator could impersonate your users"
            )


def _check_together(versions: Any, dtas: list[Pins]) -> None:
    _checked(versions, {dta.name: str for dta in dtas})
    for dta in dtas:
        if versions[dta.name] not in dta.keys:
            raise ValueError(f"{dta.name}: {versions[dta.name]} is not pinned")
    if len({dta.keys[versions[dta.name]].suite for dta in dtas}) > 1:
        raise ValueError("expected master keys of one suite")


def _usual_seen_dir(directory: Path) -> Path:
    """`seen` beside the file. If that is missing and cannot be created, `seen` in the user's state directory."""
    beside = directory / "seen"
    states = (os.environ.get("XDG_STATE_HOME", ""), os.path.expanduser("~/.local/state"))
    own = next((Path(state, "dta/seen") for state in states if os.path.isabs(state)), None)
    if own is None or os.access(directory, os.W_OK):
        return beside

    # A command with `sudo` may have created `seen` since this user began with the state directory.
    is_another_users = os.path.exists(own) and not os.access(beside, os.X_OK)
    return own if is_another_users or not beside.exists() else beside
