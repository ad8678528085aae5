"""Opens a TLS connection to a D-TA: to whichever address answers, through the proxy that the environment names.

`end` is a time of `time.monotonic()`. Nothing waits beyond it, however slowly the bytes arrive.
"""

import io
import os
import re
import socket
import ssl
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from concurrent.futures import FIRST_COMPLETED, Future, wait
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from functools import partial
from http.client import HTTPException, HTTPResponse
from ipaddress import ip_address, ip_network
from threading import Thread
from typing import Any, cast
from urllib.parse import unquote

from ._config import Endpoint
from ._tls import Distrusted, Roots, handshake

# How long to wait for one address before also trying the next, in seconds.
_HEAD_START = 2
_PROXY = re.compile(r"(?:http://)?(?:([^/?#\s]*)@)?([\w.-]+|\[[0-9a-f:.]+\])(?::(\d{1,5}))?(?:/\S*)?", re.I | re.A)


@dataclass(frozen=True)
class _Proxy:
    host: str
    port: int
    fields: dict[str, str] = field(repr=False)


def dial(endpoint: Endpoint, roots: Roots, end: float) -> ssl.SSLSocket:
    proxy = _proxy_for(endpoint)

    def connect(family: int, address: Any) -> ssl.SSLSocket:
        # The handshake detaches `tcp`, so it is closed only after a failure.
        with socket.socket(family) as tcp:
            tcp.settimeout(_left(end))
            tcp.connect(address)
            tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, True)
            if proxy:
                target = f"{endpoint.shown}:{endpoint.port}"
                with exchange(tcp, f"CONNECT {target}", {"host": target, **proxy.fields}, b"", end) as reply:
                    if not 200 <= reply.status < 300:
                        raise OSError(f"the proxy answered {reply.status}")
            tcp.settimeout(_left(end))
            return handshake(tcp, roots, endpoint.host)

    hop = proxy or endpoint
    try:
        lookup = begin(partial(socket.getaddrinfo, hop.host.encode(), hop.port, type=socket.SOCK_STREAM))
        if not wait([lookup], _left(end)).done:
            raise TimeoutError("timed out")
        return _first_to_answer([partial(connect, found[0], found[4]) for found in lookup.result()], end)
    except (OSError, HTTPException) as error:
        if not proxy or isinstance(error, Distrusted):
            raise
        raise OSError(
            f"HTTPS_PROXY {proxy.host}:{proxy.port}: {error}; set NO_PROXY={endpoint.host} to bypass it"
        ) from error


@contextmanager
def exchange(
    stream: socket.socket, line: str, fields: dict[str, str], body: bytes, end: float
) -> Iterator[HTTPResponse]:
    """Sends one request, and reads the head of its reply."""
    # Common firewall rules refuse a request without this field.
    fields = {**fields, "user-agent": "dta-client"}
    head = f"{line} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in fields.items()) + "\r\n"
    unsent = memoryview(head.encode() + body)
    while unsent:
        stream.settimeout(_left(end))
        unsent = unsent[stream.send(unsent) :]
    with HTTPResponse(cast(socket.socket, _Reader(stream, end))) as reply:
        reply.begin()
        yield reply


class _Reader(io.RawIOBase):
    """A socket's own time-out restarts with each read. This gives each read only the time that is left."""

    def __init__(self, stream: socket.socket, end: float) -> None:
        self._stream, self._end = stream, end

    def makefile(self, _mode: str) -> io.BufferedReader:
        return io.BufferedReader(self)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: Any) -> int:
        self._stream.settimeout(_left(self._end))
        return self._stream.recv_into(buffer)


def _left(end: float) -> float:
    left = end - time.monotonic()
    if left <= 0:
        raise TimeoutError("timed out")
    return left


def _first_to_answer(waiting: list[Callable[[], ssl.SSLSocket]], end: float) -> ssl.SSLSocket:
    """Starts the attempts one after another. A slow one keeps running, because it may be the only one that works."""
    running: set[Future[ssl.SSLSocket]] = set()
    failure: BaseException = OSError("the host name resolves to no address")
    try:
        while waiting or running:
            patience = min(_HEAD_START, _left(end))
            if waiting:
                running.add(begin(waiting.pop(0)))
            for attempt in wait(running, patience, FIRST_COMPLETED).done:
                running.remove(attempt)
                error = attempt.exception()
                if error is None:
                    return attempt.result()
                # A certificate error is more useful than a closed port at another address.
                if not isinstance(failure, Distrusted):
                    failure = error
        raise failure
    finally:
        for attempt in running:
            attempt.add_done_callback(lambda late: None if late.exception() else late.result().close())


def begin[T](work: Callable[[], T]) -> Future[T]:
    """Unlike an executor's thread, this one does not delay the program's exit when the work hangs."""
    outcome: Future[T] = Future()

    def run() -> None:
        try:
            outcome.set_result(work())
        except Exception as error:
            outcome.set_exception(error)

    Thread(target=run, daemon=True).start()
    return outcome


def _proxy_for(endpoint: Endpoint) -> _Proxy | None:
    named, exceptions = (
        os.environ.get(name) or os.environ.get(name.upper(), "") for name in ("https_proxy", "no_proxy")
    )
    if not named or any(_exempts(entry.strip().lower(), endpoint) for entry in exceptions.split(",")):
        return None
    url = _PROXY.fullmatch(named)
    if not url or int(url[3] or 80) > 65535:
        # The value may hold a password.
        raise OSError(f"HTTPS_PROXY: expected http://HOST:PORT; set NO_PROXY={endpoint.host} to bypass it")
    fields = {}
    if url[1] is not None:
        user, _, password = url[1].partition(":")
        fields["proxy-authorization"] = f"Basic {b64encode(unquote(f'{user}:{password}').encode()).decode()}"
    return _Proxy(url[2].strip("[]"), int(url[3] or 80), fields)


def _exempts(entry: str, endpoint: Endpoint) -> bool:
    """Whether this entry of NO_PROXY covers the D-TA (docs/reference/building/clients.md, Proxies and TLS)."""
    if entry == "*":
        return True
    if entry.count(":") == 1 or entry.startswith("["):
        entry = entry.removesuffix(f":{endpoint.port}").strip("[]")
    try:
        address = ip_address(endpoint.host)
    except ValueError:
        return bool(entry) and f".{endpoint.host}".endswith(f".{entry.removeprefix('.')}")
    with suppress(ValueError):
        return bool(re.fullmatch(r"[^/]+(/\d+)?", entry)) and address in ip_network(entry, strict=False)
    return False
