"""One HTTPS request, and the two signature profiles of RFC 9421 (docs/specification/api.md)."""

import re
import secrets
import ssl
import time
from base64 import b64decode, b64encode
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from hashlib import sha256
from http.client import HTTPException

from . import _keys
from ._config import Pins
from ._connection import KeptConnection
from ._dial import dial, exchange
from ._errors import Unavailable
from ._notes import Note
from ._tls import Distrusted

_LONGEST_REPLY = 1 << 20


@dataclass(frozen=True, repr=False)
class Request:
    method: str
    path: str
    fields: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    signature_base: str = ""
    note: Note | None = None


@dataclass(frozen=True, repr=False)
class Reply:
    status: int
    fields: dict[str, str]
    body: bytes


def signed_get(pins: Pins, key: _keys.PrivateKey, path: str) -> Request:
    return _signed(pins, key, Request("GET", path))


def signed_post(pins: Pins, key: _keys.PrivateKey, path: str, body: bytes) -> Request:
    content = {"content-digest": _digest(body), "content-type": "application/json"}
    request = _signed(pins, key, Request("POST", path, content, body))
    # `prefer` asks for the cheaper proof, if the body asks for one. A D-TA without it ignores this.
    return replace(request, fields={**request.fields, "prefer": "proof=2", "content-length": str(len(body))})


def _signed(pins: Pins, key: _keys.PrivateKey, request: Request) -> Request:
    path = request.path
    fields = {**request.fields, "dta-authority": pins.authority}
    values = {"@method": request.method, "@authority": str(pins.endpoint), "@path": path, "@query": "?", **fields}
    covered = {f'"{name}"': value for name, value in values.items()}
    now = int(time.time())
    note = Note(pins.authority, _keys.keyid(key.public_key()), secrets.token_urlsafe(16), now + 60, path)
    parameters = (
        f'({" ".join(covered)});created={now};expires={note.expires};nonce="{note.nonce}"'
        f';keyid="{note.keyid}";alg="{_keys.algorithm(key)}";tag="dta-v1"'
    )
    base = _base(covered, parameters)
    fields["signature-input"] = f"dta={parameters}"
    fields["signature"] = f"dta=:{b64encode(_keys.sign(key, base)).decode()}:"

    # Permits are too many, so the log shows them only as counts.
    is_noted = request.method == "POST" and path != "/v1/time-permits"
    return replace(request, fields=fields, signature_base=base, note=note if is_noted else None)


def verify(reply: Reply, request: Request, key: _keys.PublicKey) -> str:
    """Checks that `key` signed this reply to this request, and returns the reply's checkpoint."""
    covered = {
        '"@status"': str(reply.status),
        '"content-digest"': _digest(reply.body),
        '"content-type"': reply.fields["content-type"],
        '"dta-checkpoint"': reply.fields["dta-checkpoint"],
        '"@method";req': request.method,
        '"@path";req': request.path,
    }
    if "signature" in request.fields:
        covered['"signature";req'] = request.fields["signature"]
    found = re.search(r";created=(\d+)", reply.fields["signature-input"])
    created = int(found[1]) if found else 0
    parameters = (
        f'({" ".join(covered)});created={created};keyid="{_keys.keyid(key)}";alg="ed25519";tag="dta-v1-response"'
    )
    signature = b64decode(reply.fields["signature"].removeprefix("dta=").strip(":"))
    if not _keys.has_signed(key, _base(covered, parameters), signature):
        raise ValueError("the signature of its reply is invalid")
    ahead = int(time.time()) - created
    if abs(ahead) > 65:
        raise ValueError(f"this machine's clock is {abs(ahead)} s {'ahead of' if ahead > 0 else 'behind'} the D-TA's")
    return b64decode(reply.fields["dta-checkpoint"].strip(":")).decode()


def send(pins: Pins, connection: KeptConnection, request: Request, end: float) -> Reply:
    """Gives up at `end`, a time of `time.monotonic()`."""
    kept = connection.take()
    try:
        with ExitStack() as closing:
            stream = closing.enter_context(kept or dial(pins.endpoint, pins.roots, end))
            reply, stays_open = _round_trip(pins, stream, request, end)

            # After a failure, a new connection may reach another machine.
            if stays_open and reply.status < 500:
                closing.pop_all()
                connection.keep(stream)
            return reply
    except (OSError, HTTPException) as error:
        failure = Unavailable(pins.name, f"no answer from {pins.endpoint}: {error}")
        failure._is_final = isinstance(error, Distrusted | _TooLong)
        failure._is_stale = kept is not None and isinstance(error, ConnectionError | ssl.SSLError)
        raise failure from error


def _round_trip(pins: Pins, stream: ssl.SSLSocket, request: Request, end: float) -> tuple[Reply, bool]:
    """Returns the reply, and whether the connection can carry another request."""
    # CPython leaves the error of a broken connection in OpenSSL's queue for this thread, and the next read on any
    # connection would fail with it. Making a TLS object empties that queue.
    stream.context.wrap_bio(ssl.MemoryBIO(), ssl.MemoryBIO(), server_hostname=stream.server_hostname)

    fields = {"host": str(pins.endpoint), **request.fields}
    with exchange(stream, f"{request.method} {request.path}", fields, request.body, end) as reply:
        body = reply.read(_LONGEST_REPLY + 1)
        if len(body) > _LONGEST_REPLY:
            raise _TooLong(f"the reply is longer than {_LONGEST_REPLY} bytes")
        if reply.length:
            raise HTTPException("the reply was cut short")

        fields = {name.lower(): value for name, value in reply.getheaders()}
        return Reply(reply.status, fields, body), not reply.will_close


class _TooLong(HTTPException):
    pass


def _digest(body: bytes) -> str:
    return f"sha-256=:{b64encode(sha256(body).digest()).decode()}:"


def _base(covered: dict[str, str], parameters: str) -> str:
    return "".join(f"{name}: {value}\n" for name, value in covered.items()) + f'"@signature-params": {parameters}'
