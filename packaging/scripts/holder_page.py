#!/usr/bin/env python3
"""Puts the holder's page together from its module and the files in ceremony/holder-page/web.

usage: holder_page.py MODULE PAGE
"""

import base64
import hashlib
import html
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
WEB = ROOT / "ceremony/holder-page/web"


def allowed(inline: str) -> str:
    """How a Content-Security-Policy names this inline script or style."""
    return f"'sha256-{base64.b64encode(hashlib.sha256(inline.encode()).digest()).decode()}'"


def read(name: str) -> str:
    return (WEB / name).read_text(encoding="utf-8")


def version() -> str:
    _, package = (ROOT / "Cargo.toml").read_text(encoding="utf-8").split("[workspace.package]")
    return str(re.findall(r'^version = "(.+)"', package, re.MULTILINE)[0])


def page(module: bytes) -> str:
    script = read("page.js")
    style = read("page.css")
    parts = {
        "policy": f"default-src 'none'; script-src {allowed(script)} 'wasm-unsafe-eval'; style-src {allowed(style)}; "
        "worker-src blob:; base-uri 'none'; form-action 'none'",
        "script": script,
        "style": style,
        "worker": read("worker.js"),
        "module": base64.b64encode(module).decode(),
        "version": version(),
        # These are other people's texts, which must not be able to end their comment.
        "notices": html.escape((ROOT / "packaging/notices/holder-page.txt").read_text(encoding="utf-8"), quote=False),
    }
    return re.sub(r"{{(\w+)}}", lambda found: parts[found[1]], read("index.html"))


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    Path(sys.argv[2]).write_text(page(Path(sys.argv[1]).read_bytes()), encoding="utf-8")
