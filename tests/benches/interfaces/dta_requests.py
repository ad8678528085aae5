"""Fills a D-TA's log or its list of revocations, with plain requests on kept connections.

usage: dta_requests.py permits|revocations COUNT CUSTOMER.TOML...

Each customer sends COUNT requests. No reply is verified, which the package's own calls would spend most time on.
"""

import http.client
import json
import secrets
import ssl
import sys
import time
import tomllib
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from dta_client._config import Config
from dta_client._http import signed_post

CONNECTIONS = 16


def main() -> None:
    kind, count, *files = sys.argv[1:]
    shares = [len(range(first, int(count), CONNECTIONS)) for first in range(CONNECTIONS)]
    with ThreadPoolExecutor(CONNECTIONS) as pool:
        for file in map(Path, files):
            tls = ssl.create_default_context(cafile=tomllib.loads(file.read_text())["dta"][0]["ca_file"])
            list(pool.map(partial(send, Config(file), tls, kind), shares))


def send(config: Config, tls: ssl.SSLContext, kind: str, count: int) -> None:
    """Sends the requests to the customer's first D-TA."""
    pins = config.dtas[0]
    connection = http.client.HTTPSConnection(str(pins.endpoint), context=tls)
    for _ in range(count):
        identity = secrets.token_hex(32)
        path, body = "/v1/revocations", json.dumps({"identity": identity})
        if kind == "permits":
            today = time.strftime("%F", time.gmtime())
            path = "/v1/time-permits"
            body = json.dumps({"key": "k1", "identities": [identity], "from": today, "days": 1})

        request = signed_post(pins, config.key, path, body.encode())
        connection.request("POST", request.path, request.body, request.fields)
        reply = connection.getresponse()
        said = reply.read()
        if reply.status != 200:
            raise RuntimeError(f"{path}: {reply.status} {said!r}")
    connection.close()


if __name__ == "__main__":
    main()
