"""Makes the Python package's calls for packages.py. package-calls.mjs is its twin.

Each line of input is a call's name and its arguments, in JSON. The answer has the call's CPU time and connections.
"""

import json
import secrets
import sys
import time
from collections.abc import Callable
from typing import Any

from dta_client import Client, PostgresStore, SqliteStore, Store
from dta_client.testing import TestDevice, send_to


class MemoryStore(dict[str, Any]):
    def set(self, key: str, value: str, seconds: int | None) -> None:
        self[key] = value

    def take(self, key: str) -> Any:
        return self.pop(key, None)

    def increment(self, key: str) -> Any:
        self[key] = self.get(key, 0) + 1
        return self[key]


class Site:
    """A call that returns a number gives the seconds that count. Otherwise, all of its time counts."""

    def __init__(self, config: str) -> None:
        self._client = Client(config)

    def client_share(self) -> None:
        self._client.client_share(secrets.token_hex(32))

    def server_share(self) -> None:
        self._client.server_share()

    def time_permits(self, identities: list[str]) -> None:
        assert len(list(self._client.time_permits(identities))) == len(identities)

    def revoke(self) -> None:
        self._client.revoke(secrets.token_hex(32))

    def open(self, kind: str, address: str) -> None:
        stores: dict[str, Callable[[str], Store]] = {"SqliteStore": SqliteStore, "PostgresStore": PostgresStore}
        self._store = stores[kind](address) if kind in stores else MemoryStore()
        self._logins = self._client.login_server(self._store)

    def enrol(self) -> float:
        self._server_seconds = 0.0
        self._device = TestDevice.enrol("4711", self._send)
        return self._server_seconds

    def sign_in(self) -> float:
        self._server_seconds = 0.0
        self._device.log_in("4711")
        return self._server_seconds

    def get(self) -> None:
        assert self._store.get(f"device:{self._device.identity}")

    def devices(self, user: str) -> None:
        assert len(self._logins.devices(user)) == 1

    def renew_permits(self, identities: list[str]) -> None:
        assert self._logins.renew_permits(identities).renewed == len(identities)

    def _send(self, step: str, message: dict[str, Any]) -> Any:
        began = time.process_time()
        reply = send_to(self._logins, "ann")(step, message)
        self._server_seconds += time.process_time() - began
        return reply


def main() -> None:
    dialled: list[object] = []
    sys.addaudithook(lambda event, details: dialled.append(details[1]) if event == "socket.connect" else None)
    site = Site(sys.argv[1])

    for line in sys.stdin:
        name, *arguments = json.loads(line)
        dialled.clear()
        began = time.process_time()
        seconds = getattr(site, name)(*arguments) or time.process_time() - began
        print(json.dumps({"ms": 1000 * seconds, "connections": len(dialled)}), flush=True)


if __name__ == "__main__":
    main()
