"""The holder's page: its module in Wasmtime, given the messages that the page's worker would pass on."""

import base64
import json
import os
import re
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import wasmtime

from measure import Cost, Row
from stage import Stage


class HolderPage:
    """ceremony/holder-page/src/wasm_interface.rs describes the module's functions."""

    def __init__(self, page: Path) -> None:
        found = page.exists() and re.search(r'<script id="module"[^>]*>([^<]*)', page.read_text())
        if not found:
            raise RuntimeError(f"{page} is not the holder's page; `make holder-page` builds it")

        self.store = wasmtime.Store()
        module = wasmtime.Module(self.store.engine, base64.b64decode(found[1]))
        signature = wasmtime.FuncType([wasmtime.ValType.i32()] * 2, [])
        random = wasmtime.Func(self.store, signature, lambda start, length: self.write(os.urandom(length), start))
        self.exports: Any = wasmtime.Instance(self.store, module, [random]).exports(self.store)

    def write(self, data: bytes, start: int) -> None:
        self.exports["memory"].write(self.store, data, start)

    def submit(self, **values: str | Path) -> Cost:
        """Submits the current screen's form."""
        form = {name: form_value(value) for name, value in values.items()}
        now = time.strftime("%FT%TZ", time.gmtime())
        message = json.dumps({"submit": {"now": now, "values": form}}).encode()
        self.write(message, self.exports["reserve"](self.store, len(message)))

        began = time.process_time()
        length = self.exports["run"](self.store)
        seconds = time.process_time() - began

        memory, start = self.exports["memory"], self.exports["address"](self.store)
        reply = json.loads(memory.read(self.store, start, start + length))
        if "problem" in reply:
            raise RuntimeError(f"the page says: {reply['problem']}")
        return Cost(seconds * 1000, memory.data_len(self.store) / 2**20)


def form_value(value: str | Path) -> dict[str, object]:
    if isinstance(value, str):
        return {"text": value}
    return {"file": {"name": value.name, "bytes": base64.b64encode(value.read_bytes()).decode()}}


def screens(stage: Stage) -> Iterator[Row]:
    """An approver reads and signs a plan. The page shows a slow fingerprint of each person in it."""
    page = HolderPage(stage.build.source / "target/dta-holder.html")
    people = stage.size(2, 16)
    passphrase = "five herons watch the slow river"
    holders = " ".join(f"--holder-pub p{number}.holder.pub" for number in range(people))
    stage.run(f"""
        (umask 077; echo {passphrase} >passphrase)
        for name in ann ben p{{0..{people - 1}}}; do dta holder new $name --passphrase-file passphrase; done
        dta setup east --root "$PWD/east" --public-authority localhost:8444 --softhsm --self-signed
        dta ceremony plan --authority east --m 2 {holders} \
          --approver-pub ann.holder.pub --approver-pub ben.holder.pub \
          --hsm-config east/etc/dta/east/hsm.toml >plan.toml""")
    yield Row("holders in the plan", Cost(people, unit="count"))

    page.submit(task="approve")
    files = {"plan": stage.folder / "plan.toml", "key": stage.folder / "ann.holder"}
    yield Row("open the key and show the plan", page.submit(**files, passphrase=passphrase))
    yield Row("sign the plan", page.submit())
