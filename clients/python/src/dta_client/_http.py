"""One HTTPS request, and the two signature profiles of RFC 9421 (docs/api.md)."""

import re
import secrets
import time
from base64 import b64decode, b64encode
from contextlib import closing
from dataclasses import dataclass, field
from hashlib import sha256
from http.client import HTTPException, HTTPSConnection
from urllib.parse import unquote, urlsplit
from urllib.request import getproxies, proxy_bypass

from . import _keys
from ._config import Pins
from ._errors import Unavailable

_LONGEST_REPLY = 1 << 20


@dataclass(frozen=True, repr=False)
class Request:
    method: str
    path: str
    fields: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    signature_base: str = ""


@dataclass(frozen=True, repr=False)
class Reply:
    status: int
    fields: dict[str, str]
    body: bytes


def signed_post(pins: Pins, key: _keys.PrivateKey, path: str, body: bytes) -> Request:
    fields = {"content-digest": _digest(body), "content-type": "application/json", "dta-authority": pins.authority}
    values = {"@method": "POST", "@authority": pins.host, "@path": path, "@query": "?", **fields}
    covered = {f'"{name}"': value for name, value in values.items()}
    now = int(time.time())
    parameters = (
        f'({" ".join(covered)});created={now};expires={now + 60};nonce="{secrets.token_urlsafe(16)}"'
        f';keyid="{_keys.keyid(key.public_key())}";alg="{_keys.algorithm(key)}";tag="dta-v1"'
    )
    base = _base(covered, parameters)
    fields["signature-input"] = f"dta={parameters}"
    fields["signature"] = f"dta=:{b64encode(_keys.sign(key, base)).decode()}:"
    fields["content-length"] = str(len(body))
    return Request("POST", path, fields, body, base)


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


def send(pins: Pins, request: Request, timeout: float) -> Reply:
    try:
        with closing(_connection(pins, timeout)) as connection:
            # While a D-TA is not issuing, it returns its response key only if the request has no extra header fields.
            connection.putrequest(request.method, request.path, skip_accept_encoding=True)
            for name, value in request.fields.items():
                connection.putheader(name, value)
            connection.endheaders(request.body)
            response = connection.getresponse()
            body = response.read(_LONGEST_REPLY)
            if response.length or len(body) == _LONGEST_REPLY:
                raise HTTPException("the reply was cut short, or is too long")
            return Reply(response.status, {name.lower(): value for name, value in response.getheaders()}, body)
    except (OSError, HTTPException) as error:
        raise Unavailable(pins.name, f"no answer from {pins.host}: {error}") from error


def _connection(pins: Pins, timeout: float) -> HTTPSConnection:
    named = getproxies().get("https")
    if not named or proxy_bypass(pins.host):
        return HTTPSConnection(pins.host, timeout=timeout, context=pins.tls)
    proxy = urlsplit(named if "://" in named else f"http://{named}")
    connection = HTTPSConnection(proxy.hostname or "", proxy.port or 80, timeout=timeout, context=pins.tls)
    credentials = b64encode(unquote(f"{proxy.username}:{proxy.password or ''}").encode()).decode()
    connection.set_tunnel(pins.host, headers={"proxy-authorization": f"Basic {credentials}"} if proxy.username else {})
    return connection


def _digest(body: bytes) -> str:
    return f"sha-256=:{b64encode(sha256(body).digest()).decode()}:"


def _base(covered: dict[str, str], parameters: str) -> str:
    return "".join(f"{name}: {value}\n" for name, value in covered.items()) + f'"@signature-params": {parameters}'
