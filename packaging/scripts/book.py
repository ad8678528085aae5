#!/usr/bin/env python3
"""Builds docs/, README.md and CHANGELOG.md as a book with search, which a browser can read from the disk.

The pages are written to be read in the repository. This script copies them, adapts the copies, and runs mdBook.
The same pages and the same versions of mdbook and mdbook-mermaid give the same bytes.
"""

import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
DOCS = ROOT / "docs"
# The pages from outside docs/, and their names in the book.
GUESTS = {ROOT / "README.md": Path("index.md"), ROOT / "CHANGELOG.md": Path("CHANGELOG.md")}
LINK = re.compile(r"\[(?P<text>[^][]*)\]\((?P<path>[^()#:\s]+)(?P<anchor>#[^()\s]*)?\)")
WARNING = re.compile(r"^( *)> \*\*Warning\.\*\* ", re.MULTILINE)
# The script that mdbook-mermaid brings for this looks for buttons that mdBook 0.5 has renamed, and fails.
DRAW_DIAGRAMS = """document.querySelectorAll('.mermaid').forEach((diagram) => (diagram.style.background = 'white'));
mermaid.initialize({ startOnLoad: true });
"""


def main(out: Path) -> None:
    with tempfile.TemporaryDirectory() as name:
        book = Path(name)
        shutil.copy(ROOT / "packaging/book.toml", book)
        shutil.copytree(DOCS, book / "src")
        for page in [*DOCS.rglob("*.md"), *GUESTS]:
            (book / "src" / place_in_book(page)).write_text(adapted(page), encoding="utf-8")
        # This puts Mermaid's script into the book, so that diagrams are drawn without a network.
        run("mdbook-mermaid", "install", book)
        (book / "mermaid-init.js").write_text(DRAW_DIAGRAMS)
        run("mdbook", "build", book, "--dest-dir", out.resolve())


def adapted(page: Path) -> str:
    text = LINK.sub(lambda link: link_in_book(page, link), page.read_text(encoding="utf-8"))
    if page in GUESTS:
        text = text.replace('src="docs/', 'src="')
    return WARNING.sub(r"\1> [!WARNING]\n\1> ", text)


def link_in_book(page: Path, link: re.Match[str]) -> str:
    """Points a link at its target's place in the book. If the book lacks the target, names the file instead."""
    target = (page.parent / link["path"]).resolve()
    if target in GUESTS or target.is_relative_to(DOCS):
        # mdBook gives the table of contents another name.
        place = Path("toc.html") if target == DOCS / "SUMMARY.md" else place_in_book(target)
        path = os.path.relpath(place, place_in_book(page).parent)
        return f"[{link['text']}]({path}{link['anchor'] or ''})"
    if not (target.exists() and target.is_relative_to(ROOT)):
        return link[0]
    path = str(target.relative_to(ROOT))
    if link["text"].strip("`/") == path:
        return f"`{path}` in the source"
    return f"{link['text']} (`{path}` in the source)"


def place_in_book(file: Path) -> Path:
    return GUESTS.get(file) or file.relative_to(DOCS)


def run(*command: str | Path) -> None:
    """Runs a tool, and shows its output only if it fails or warns."""
    ran = subprocess.run(command, capture_output=True, text=True)
    if ran.returncode != 0:
        sys.exit(f"{ran.stderr}error: {command[0]} failed")
    if "WARN" in ran.stderr:
        print(ran.stderr, end="", file=sys.stderr)


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(f"usage: {sys.argv[0]} DIRECTORY (whatever it holds is replaced by the book)")
    main(Path(sys.argv[1]))
