"""Keeps one connection to a D-TA open between requests."""

import os
import ssl
import time
import weakref
from dataclasses import dataclass

# How long an unused connection is kept, in seconds. A D-TA waits longer, and a firewall may forget it without a word.
_MAX_IDLE = 20


@dataclass(frozen=True)
class _Idle:
    stream: ssl.SSLSocket
    since: float


class KeptConnection:
    """A thread takes the connection out while it uses it. A thread that finds none dials its own."""

    def __init__(self) -> None:
        # By process id: two processes that share a TLS session would ruin it. `pop` and `setdefault` need no lock.
        self._idle: dict[int, _Idle] = {}
        weakref.finalize(self, _close_all, self._idle)

    def take(self) -> ssl.SSLSocket | None:
        idle = self._idle.pop(os.getpid(), None)
        if idle is None:
            return None
        if time.monotonic() - idle.since < _MAX_IDLE and _is_usable(idle.stream):
            return idle.stream
        idle.stream.close()
        return None

    def keep(self, stream: ssl.SSLSocket) -> None:
        """Takes a connection whose last reply was read to its end."""
        if self._idle.setdefault(os.getpid(), _Idle(stream, time.monotonic())).stream is not stream:
            stream.close()


def _is_usable(stream: ssl.SSLSocket) -> bool:
    # With `gunicorn --preload`, gevent replaces this class after the start, and an older socket would block the worker.
    if type(stream) is not ssl.SSLSocket:
        return False

    # Between requests, a server sends something only if it is closing the connection.
    try:
        stream.settimeout(0)
        stream.recv(1)
    except OSError as error:
        return isinstance(error, ssl.SSLWantReadError)
    return False


def _close_all(idle: dict[int, _Idle]) -> None:
    # `close` sends nothing over TLS, so a forked process does not end its parent's session.
    while idle:
        idle.popitem()[1].stream.close()
