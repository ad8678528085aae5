"""Calls to one D-TA: signs each request, retries where that can help, and verifies the reply's signature."""

import json
import random
import re
import secrets
import time
from collections.abc import Callable
from contextlib import suppress
from hashlib import sha256
from typing import Any

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from ._config import Config, MasterKey, Pins
from ._connection import KeptConnection
from ._errors import ConfigError, DtaError, Refused, Unavailable
from ._http import Reply, Request, send, signed_get, signed_post, verify
from ._keys import keyid
from ._mpin import mpin
from ._seen import Seen, SeenLog, certificate_mark


class Dta:
    def __init__(self, config: Config, pins: Pins) -> None:
        self.name = pins.name
        self._config, self._pins = config, pins
        self._connection = KeptConnection()
        self._log = SeenLog(config.seen_dir, pins)
        self._certificate = Seen(config.seen_dir, pins, "response-key", certificate_mark)
        self._response_key: Ed25519PublicKey | None = None

    def issue(self, path: str, key: MasterKey, body: dict[str, Any]) -> Any:
        """Fetches a share or one chunk of permits. The reply is encrypted to a one-time key."""
        seed = secrets.token_bytes(32)
        sealed = self.sealed(path, key, {**body, "recipient": mpin("recipient", seed).hex()})
        issued = json.loads(mpin("open", seed, sealed["info"], sealed["enc"], sealed["ciphertext"]))
        if issued.get("part") and not self._config.group:
            raise ConfigError(
                f"D-TA {self.name}: it is a member of a group, but customer.toml has no [group]; "
                "use the file as `dta request split` wrote it"
            )
        return issued

    def sealed(self, path: str, key: MasterKey, body: dict[str, Any]) -> dict[str, str]:
        """Fetches a reply encrypted to the body's `recipient`. Returns the HPKE inputs except the key, in hex."""
        request, reply = self.post(path, {**body, "key": key.version})
        [sealed] = reply.get("chunks", [reply])
        if not re.fullmatch("[0-9a-f]{64}", sealed["enc"]) or not re.fullmatch("([0-9a-f]{2})+", sealed["ciphertext"]):
            raise ValueError("its reply is not encrypted")

        info = b"dta reply v1" + bytes.fromhex(self._pins.authority) + sha256(request.signature_base.encode()).digest()
        return {"info": info.hex(), "enc": sealed["enc"], "ciphertext": sealed["ciphertext"]}

    def proof_context(self, key: MasterKey) -> str:
        """What this D-TA's proofs are bound to, in hex."""
        return f"dta share proof v1\n{self._pins.authority}\n{key.version}\n{key.suite}\n".encode().hex()

    def post(self, path: str, body: dict[str, Any]) -> tuple[Request, Any]:
        return self._call(lambda: signed_post(self._pins, self._config.key, path, json.dumps(body).encode()))

    def get(self, path: str) -> Any:
        return self._call(lambda: signed_get(self._pins, self._config.key, path))[1]

    def _call(self, sign: Callable[[], Request]) -> tuple[Request, Any]:
        deadline, attempt = time.monotonic() + self._config.deadline, 0
        while True:
            try:
                return self._attempt(sign, min(deadline, time.monotonic() + self._config.timeout))
            except DtaError as error:
                wait = _wait_after(error, attempt)
                attempt += 1
                if wait is None or attempt >= self._config.attempts or time.monotonic() + wait >= deadline:
                    raise
                time.sleep(wait)

    def _attempt(self, sign: Callable[[], Request], end: float) -> tuple[Request, Any]:
        """One attempt. All its requests together have time until `end`."""
        try:
            return self._call_once(sign, end)
        except Unavailable as error:
            if not error._is_stale:
                raise
        # The server closed the kept connection just as it was used. It may have seen the nonce, so sign again.
        return self._call_once(sign, end)

    def _call_once(self, sign: Callable[[], Request], end: float) -> tuple[Request, Any]:
        key = self._response_key or self._fetch_response_key(end)
        before = self._log.newest()
        request = sign()
        if request.note:
            request.note.write(self._config.seen_dir)
        reply = send(self._pins, self._connection, request, end)
        # A D-TA never signs a failure.
        if "signature" not in reply.fields or reply.status >= 500:
            raise self._unverified(reply)
        if keyid(key) not in reply.fields["signature-input"]:
            # Each unlock creates a new response key.
            key = self._fetch_response_key(end)
        self._log.compare(before, verify(reply, request, key))
        if reply.status != 200:
            raise self._refusal(reply, signed=True)
        return request, json.loads(reply.body)

    def _fetch_response_key(self, end: float) -> Ed25519PublicKey:
        before = self._certificate.newest()
        request, reply = self._ask_for_response_key(end)
        if "signature" not in reply.fields or reply.status != 200:
            raise self._unverified(reply)

        certificate = json.loads(reply.body)["response_key"]
        self._log.meet_response_key(is_new=self._certificate.compare(before, json.dumps(certificate)))
        key = Ed25519PublicKey.from_public_bytes(bytes.fromhex(certificate["statement"]["public_key"]))
        verify(reply, request, key)
        self._response_key = key
        return key

    def _ask_for_response_key(self, end: float) -> tuple[Request, Reply]:
        """Signs the request: a D-TA that does not issue answers probes with 503, but still lets customers revoke."""
        signed = signed_get(self._pins, self._config.key, "/v1/authority")
        reply = send(self._pins, self._connection, signed, end)

        # A refusal must not end the call: a copy of any of the customer's keys can use up this request's allowance.
        if 400 <= reply.status < 500 and isinstance(self._unverified(reply), Refused):
            unsigned = Request("GET", signed.path, {"dta-authority": self._pins.authority})
            second = send(self._pins, self._connection, unsigned, end)
            if second.status == 200:
                return unsigned, second
        return signed, reply

    def _unverified(self, reply: Reply) -> Exception:
        """The error for a reply that anybody may have written."""
        with suppress(ValueError, LookupError, TypeError, AttributeError):
            return self._refusal(reply, signed=False)
        if reply.status >= 500 or reply.status in (408, 429):
            return Unavailable(self.name, f"a proxy or load balancer answered with status {reply.status}")
        return ValueError(f"its reply, with status {reply.status}, is not signed")

    def _refusal(self, reply: Reply, *, signed: bool) -> Refused:
        problem = json.loads(reply.body)
        if not problem["type"].startswith("/problems/") or not isinstance(problem["detail"], str):
            raise ValueError("its refusal does not have the documented form")
        retry_after = problem.get("retry_after")
        refusal = Refused(
            self.name,
            type=problem["type"].removeprefix("/problems/"),
            detail=problem["detail"],
            status=reply.status,
            retry_after=retry_after if type(retry_after) is int and 0 < retry_after < 1 << 32 else 0,
            signed=signed,
        )
        refusal.requested_from = problem.get("requested_from")
        return refusal


def _wait_after(error: DtaError, attempt: int) -> float | None:
    """Seconds until the next attempt, if a retry can help (docs/specification/api.md, Retries)."""
    backoff = 0.25 * (1 << min(attempt, 5)) * random.uniform(0.5, 1)
    if not isinstance(error, Refused):
        return backoff if isinstance(error, Unavailable) and not error._is_final else None
    if error.signed and error.type == "rate-limited":
        return backoff + error.retry_after
    if error.status >= 500 and error.type not in ("sealed", "hsm-unavailable"):
        return backoff + min(error.retry_after, 10)
    return None
