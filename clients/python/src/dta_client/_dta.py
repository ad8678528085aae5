"""Calls to one D-TA: signs each request, retries where that can help, and verifies the reply's signature."""

import json
import random
import secrets
import time
from hashlib import sha256
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from ._config import Config, MasterKey, Pins
from ._errors import DtaError, Refused, Unavailable
from ._http import Reply, Request, send, signed_post, verify
from ._keys import keyid
from ._mpin import mpin
from ._seen import Seen, certificate_mark, checkpoint_mark


class Dta:
    def __init__(self, config: Config, pins: Pins) -> None:
        self.name = pins.name
        self._config, self._pins = config, pins
        self._log = Seen(config.seen_dir, pins, "checkpoint", checkpoint_mark)
        self._certificate = Seen(config.seen_dir, pins, "response-key", certificate_mark)
        self._response_key: Ed25519PublicKey | None = None

    def issue(self, path: str, key: MasterKey, body: dict[str, Any]) -> Any:
        """Fetches a share or one chunk of permits. The reply is sealed to a one-time key."""
        seed = secrets.token_bytes(32)
        request, reply = self.post(path, {**body, "key": key.version, "recipient": mpin("recipient", seed).hex()})
        [sealed] = reply.get("chunks", [reply])
        info = b"dta reply v1" + bytes.fromhex(self._pins.authority) + sha256(request.signature_base.encode()).digest()
        return json.loads(mpin("open", seed, info, sealed["enc"], sealed["ciphertext"]))

    def check_proof(self, what: str, key: MasterKey, proof: str, statements: list[str]) -> None:
        context = f"dta share proof v1\n{self._pins.authority}\n{key.version}\n{key.suite}\n"
        mpin(f"check-{what}", key.suite, key.commitment, context.encode(), proof, *statements)

    def post(self, path: str, body: dict[str, Any]) -> tuple[Request, Any]:
        end = time.monotonic() + self._config.deadline
        for attempt in range(self._config.attempts - 1):
            try:
                return self._post_once(path, body)
            except DtaError as error:
                wait = _wait_after(error, attempt)
                if wait is None or time.monotonic() + wait > end:
                    raise
                time.sleep(wait)
        return self._post_once(path, body)

    def _post_once(self, path: str, body: dict[str, Any]) -> tuple[Request, Any]:
        key = self._response_key or self._fetch_response_key()
        before = self._log.newest()
        request = signed_post(self._pins, self._config.key, path, json.dumps(body).encode())
        reply = self._send(request)
        if keyid(key) not in reply.fields["signature-input"]:
            # Each unlock creates a new response key.
            key = self._fetch_response_key()
        self._log.compare(before, verify(reply, request, key))
        if reply.status != 200:
            raise self._refusal(reply, signed=True)
        return request, json.loads(reply.body)

    def _fetch_response_key(self) -> Ed25519PublicKey:
        before = self._certificate.newest()
        request = Request("GET", "/v1/authority")
        reply = self._send(request)
        certificate = json.loads(reply.body)["response_key"]
        self._certificate.compare(before, json.dumps(certificate))
        key = Ed25519PublicKey.from_public_bytes(bytes.fromhex(certificate["statement"]["public_key"]))
        verify(reply, request, key)
        self._response_key = key
        return key

    def _send(self, request: Request) -> Reply:
        reply = send(self._pins, request, self._config.timeout)
        if "signature" in reply.fields:
            return reply
        if reply.fields.get("content-type") == "application/problem+json":
            raise self._refusal(reply, signed=False)
        if reply.status >= 500:
            raise Unavailable(self.name, f"a proxy or load balancer answered with status {reply.status}")
        raise ValueError(f"its reply, with status {reply.status}, is not signed")

    def _refusal(self, reply: Reply, *, signed: bool) -> Refused:
        problem = json.loads(reply.body)
        return Refused(
            self.name,
            type=problem["type"].removeprefix("/problems/"),
            detail=problem["detail"],
            status=reply.status,
            retry_after=max(0, int(problem.get("retry_after", 0))),
            signed=signed,
        )


def _wait_after(error: DtaError, attempt: int) -> float | None:
    """Seconds until the next attempt, if a retry can help (docs/api.md, Retries)."""
    backoff = 0.25 * (1 << min(attempt, 5)) * random.uniform(0.5, 1)
    if not isinstance(error, Refused):
        return backoff
    if error.signed and error.type == "rate-limited":
        return backoff + error.retry_after
    if error.status >= 500 and error.type not in ("sealed", "hsm-unavailable"):
        return backoff + min(error.retry_after, 10)
    return None
