#!/usr/bin/env python3
"""The licence notices of the crates that we link. They are committed, so that no build needs a tool for them.

usage: notices.py write   renews them, with cargo-bundle-licenses
       notices.py check   fails unless they name exactly the crates that are linked; this needs only Cargo
"""

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
LINUX = "--package dta --package authority --target x86_64-unknown-linux-gnu --target aarch64-unknown-linux-gnu"
MODULES = "--package mpin-wasm --features page --target wasm32-unknown-unknown"
# Each file of notices, and the builds that it covers. `dta` contains page.wasm.
FILES = {
    "packaging/notices/programs.txt": [LINUX, MODULES],
    "packaging/notices/holder-page.txt": ["--package holder-page --target wasm32-unknown-unknown"],
    "clients/javascript/NOTICES.txt": [MODULES],
    "clients/python/NOTICES.txt": [MODULES],
}

# For a crate that was published without its licence file. CC0 asks for no notice.
STANDARD_TEXTS = {"Apache-2.0": ["LICENSE"], "MIT": ["packaging/notices/MIT.txt"], "CC0-1.0": []}
LICENCE_FILE = re.compile(r"(.+/)?(licen[cs]e|copying|copyright|notice).*(?<!\.rs)", re.I)
# The tool chooses among files such as LICENSE-MIT and LICENSE-APACHE. It misses others, such as those of bundled C.
ALTERNATIVE = re.compile(r"licen[cs]e[-_](?!third)[^/]*", re.I)
NOT_LINKED = {"benches", "examples", "resources", "tests"}
RULE = "=" * 100

Json = dict[str, Any]


def cargo(arguments: str, folder: str = ".") -> str:
    ran = subprocess.run(["cargo", *arguments.split()], cwd=ROOT / folder, capture_output=True, encoding="utf-8")
    if ran.returncode:
        sys.exit(ran.stderr)
    return ran.stdout


def linked(file: str) -> set[str]:
    """The outside crates that this file must name, each as `NAME vVERSION`."""
    tree = "tree --locked --edges normal,no-proc-macro --prefix none --color never"
    lines = [line for build in FILES[file] for line in cargo(f"{tree} {build}").splitlines()]
    return {" ".join(line.split()[:2]) for line in lines if line and " (/" not in line}


def check() -> None:
    for file in FILES:
        named = set(re.findall(r"^([\w-]+ v\d\S*): ", (ROOT / file).read_text(encoding="utf-8"), re.M))
        if wrong := sorted(named ^ linked(file)):
            sys.exit(f"error: {file} and the linked crates differ in {', '.join(wrong)}\ntry: make notices")
    print("notices: they name every crate that is linked")


def bundled() -> dict[str, Json]:
    """What the tool finds for each crate. It also lists the crates of other systems, and macros."""
    tool = "bundle-licenses --format json --prefer MIT,Apache-2.0"
    bundles = [json.loads(cargo(tool, folder)) for folder in [".", "ceremony/holder-page", "clients/wasm"]]
    found = [one for bundle in bundles for one in bundle["third_party_libraries"]]
    return {f"{one['package_name']} v{one['package_version']}": one for one in found}


def texts_of(package: Json, found: Json) -> Iterator[tuple[str, str]]:
    """Each text that belongs to a crate, after the words that name it in the notices."""
    folder = Path(package["manifest_path"]).parent
    paths = sorted(path.relative_to(folder) for path in folder.rglob("*") if path.is_file())
    files = [str(path) for path in paths if LICENCE_FILE.fullmatch(str(path)) and NOT_LINKED.isdisjoint(path.parts)]

    if all(one["text"] != "NOT FOUND" for one in found["licenses"]):
        yield from ((one["license"], one["text"]) for one in found["licenses"])
        files = [file for file in files if not ALTERNATIVE.fullmatch(file)]
    elif not files:
        licence = found["license"]
        if licence not in STANDARD_TEXTS:
            sys.exit(f"error: {package['name']} has no text of {licence}\ntry: add it to STANDARD_TEXTS in {__file__}")

        authors = ", ".join(package["authors"]) or "its authors"
        for file in STANDARD_TEXTS[licence]:
            yield f"{licence}, copyright {authors}", (ROOT / file).read_text(encoding="utf-8")

    # If the tool has missed a text, these are all the licence files of the crate.
    for file in files:
        yield file, (folder / file).read_text(encoding="utf-8")


def notices(crates: list[str], packages: dict[str, Json], found: dict[str, Json]) -> str:
    library = "Rust's standard library: Apache-2.0"
    lines = ["This software contains the following works of others. Their licences and notices follow the list.", ""]
    lines += [library, *(f"{crate}: {found[crate]['license']}" for crate in crates)]

    texts = [(library, (ROOT / "LICENSE").read_text(encoding="utf-8"))]
    for crate in crates:
        texts += [(f"{crate}: {label}", text) for label, text in texts_of(packages[crate], found[crate])]

    # Texts that differ only in their white space are printed once.
    sections: dict[str, tuple[list[str], str]] = {}
    for owner, text in texts:
        owners, _ = sections.setdefault("".join(text.split()), ([], text))
        owners.append(owner)

    for owners, text in sections.values():
        lines += ["", RULE, *owners, RULE, "", *(line.rstrip() for line in text.rstrip().splitlines())]
    return "\n".join(lines) + "\n"


def write() -> None:
    metadata = json.loads(cargo("metadata --locked --format-version 1"))
    packages = {f"{one['name']} v{one['version']}": one for one in metadata["packages"]}
    found = bundled()

    for file in FILES:
        (ROOT / file).write_text(notices(sorted(linked(file)), packages, found), encoding="utf-8")


if __name__ == "__main__":
    if sys.argv[1:] == ["write"]:
        write()
    elif sys.argv[1:] == ["check"]:
        check()
    else:
        sys.exit(__doc__)
