"""The curve, HPKE and the text reader: the D-TA's own code, as WebAssembly. clients/wasm/src lists the requests."""

import os
import threading
from functools import cache
from importlib.resources import files
from typing import Any

import wasmtime

from ._code_cache import load_or_compile

_lock = threading.Lock()
# A late call to a member of a group may be in here during a fork. The child would wait for its thread for ever.
if hasattr(os, "register_at_fork"):
    os.register_at_fork(before=_lock.acquire, after_in_parent=_lock.release, after_in_child=_lock.release)


@cache
def _instance() -> tuple[wasmtime.Store, Any]:
    config = wasmtime.Config()
    # Compiler threads would not survive the fork of a pre-forking web server.
    config.parallel_compilation = False
    store = wasmtime.Store(wasmtime.Engine(config))
    module = load_or_compile(store.engine, files("dta_client").joinpath("mpin.wasm").read_bytes())
    return store, wasmtime.Instance(store, module, []).exports(store)


def mpin(*words: str | bytes) -> bytes:
    """Runs one request and returns the answer. Raises ValueError with the reason if the request is refused."""
    request = " ".join(word.hex() if isinstance(word, bytes) else word for word in words).encode()
    if request.count(b" ") != len(words) - 1:
        raise ValueError("a value has a space in it")
    with _lock:
        store, exports = _instance()
        exports["memory"].write(store, request, exports["reserve"](store, len(request)))
        length = exports["run"](store)
        address = exports["address"](store)
        verdict, _, answer = exports["memory"].read(store, address, address + length).decode().partition(" ")
        exports["reserve"](store, 0)
    if verdict != "ok":
        raise ValueError(answer)
    return bytes.fromhex(answer)
