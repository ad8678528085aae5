#!/usr/bin/env python3
"""Runs the checks that are closest to a change, and says which it leaves out. `make check` calls it.

A path selects the tests of its crate and of the crates that depend on it, and the system's smoke tests. A system test
runs if it, a helper of it, or a page or golden file that it reads has changed. The gate runs the rest.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
import textwrap
import tomllib
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path

SYSTEM_TESTS = "tests/system/"
GOLDEN = "tests/golden/"
FUZZ_TARGETS = "tests/fuzz/"
# Tests of several crates read these.
SHARED_DATA = "tests/vectors/* docs/openapi.json docs/samples/*"
# These modules run for every change. They take the manual at its word, and hold it to the code.
ALWAYS = {"guides", "repository"}
# What no crate's tests reach, and the modules of the system tests that do.
WITHOUT_CRATE_TESTS = {
    "login/page/web/* login/page/tests/* login/console/*": "logins::third_party",
    "ceremony/holder-page/* login/page/tests/holder* packaging/scripts/holder_page.py": "holder_page",
    "clients/python/* clients/javascript/* docs/examples/login/*": "packages",
    "tests/compat/*": "compat",
    "tests/golden/script/*": "ceremonies::scripts",
    "README.md": "developers::readme",
}
# These concern every crate.
WORKSPACE_FILES = "Cargo.toml Cargo.lock .cargo/* tests/instructions.toml"

TEST = re.compile(r"^( *)#\[(?:tokio::)?test\b.*?\bfn (?P<name>\w+).*?^\1}", re.MULTILINE | re.DOTALL)
COMMENT = re.compile(r"^ *//.*", re.MULTILINE)


@dataclass
class Selection:
    """The tests that a change selects."""

    # Filtersets of cargo-nextest.
    crates: set[str] = field(default_factory=set)
    # Modules of the system tests, such as `api::bulk`.
    modules: set[str] = field(default_factory=ALWAYS.copy)
    # Single tests, by the names of their functions.
    tests: set[str] = field(default_factory=set)

    def add(self, path: str) -> None:
        self.modules.update(module for paths, module in WITHOUT_CRATE_TESTS.items() if matches(path, paths))
        if matches(path, WORKSPACE_FILES):
            self.crates.add("all()")
        elif path.startswith(SYSTEM_TESTS):
            self.modules |= with_its_users(module_of(Path(path)))
        elif path.startswith(GOLDEN):
            self.add_readers(re.escape(f'"{path.removeprefix(GOLDEN)}"'))
        elif path.endswith(".md"):
            # A path, and not a sentence that refers to the page.
            self.add_readers(r'(["/]docs/|")' + re.escape(path.removeprefix("docs/")))
            self.tests.add("the_long_run_finds_its_commands_in_the_manual_and_they_parse")
        elif not path.startswith(FUZZ_TARGETS):
            self.crates.add(f"rdeps({crate_of(Path(path))})")
            if matches(path, SHARED_DATA):
                self.add_readers(re.escape(f'{Path(path).name}"'))

    def add_readers(self, pattern: str) -> None:
        """Adds each test that names a file. If a helper names it, adds all tests of the helper's file."""
        name = re.compile(pattern)
        for file in map(Path, git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.rs")):
            code = code_of(file) if file.exists() else ""
            if not name.search(code):
                continue
            tests, by_helper = list(TEST.finditer(code)), name.search(TEST.sub("", code))
            self.tests.update(test["name"] for test in tests if by_helper or name.search(test[0]))
            if not tests and file.is_relative_to(SYSTEM_TESTS):
                self.add(str(file))

    def filterset(self) -> str:
        """The selection in the language of `cargo nextest run -E`."""
        sets = [f"(binary(system) & test(/^({'|'.join(sorted(self.modules))})::/))"]
        if self.crates:
            sets += [f"(({' | '.join(sorted(self.crates))}) - binary(system))", "test(::smoke::)"]
        if self.tests:
            sets.append(f"test(/(^|::)({'|'.join(sorted(self.tests))})$/)")
        return " | ".join(sets)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("since", nargs="?", help="a commit; by default where this branch left its upstream, or main")
    parser.add_argument("--dry-run", action="store_true", help="print the commands, and run none")
    arguments = parser.parse_args()
    os.chdir(Path(__file__).resolve().parents[2])

    history = ["packaging/scripts/source.sh", "history", "finding what has changed"]
    if subprocess.run(history, capture_output=not arguments.since, check=False).returncode != 0:
        if arguments.since:
            return 1
        print("Everything runs, because git finds no history here that could tell what has changed.")
        return run([["make", "--no-print-directory", "lint", "links", "test-all"]], dry_run=arguments.dry_run)

    since = arguments.since or fork_point()
    changed = git("diff", "-z", "--name-only", "--no-renames", since, "--")
    changed += git("ls-files", "-z", "--others", "--exclude-standard")
    if not changed:
        print(f"Nothing has changed since {since}, so nothing is checked. Name an earlier commit with SINCE=COMMIT.")
        return 0
    say(f"changed since {since}", changed)

    selection = Selection()
    for path in changed:
        selection.add(path)
    is_due = make_targets(changed, selection)
    commands = [
        ["make", "--no-print-directory", *(target for target in is_due if is_due[target])],
        ["packaging/scripts/test.sh", "filter", selection.filterset()],
    ]
    if run(commands, dry_run=arguments.dry_run) != 0:
        return 1

    print("\n== left out; .ci/run has it all")
    say("make", [*(target for target in is_due if not is_due[target]), "workflows", "docs", "licences", "advisories"])
    subjects = {folder.name for folder in Path(SYSTEM_TESTS).iterdir() if (folder / "mod.rs").exists()}
    say("most system tests of", sorted(subjects - selection.modules - {"common"}))
    print("`packaging/scripts/test.sh system NAME` runs the system tests that have NAME in their names.")
    return 0


def make_targets(changed: list[str], selection: Selection) -> dict[str, bool]:
    """Whether this change needs each of these targets."""
    has_rust = any(path.endswith(".rs") or matches(path, WORKSPACE_FILES) for path in changed)
    return {
        "test-tools": True,
        "formatting": True,
        "links": any(matches(path, "*.md docs/* packaging/*") for path in changed),
        # It also checks that page.wasm is built from the page's Rust.
        "lint-clients": any(not path.endswith((".rs", ".md")) or path.startswith("login/page/") for path in changed),
        "clippy": has_rust,
        "test-docs": has_rust,
        "check-fuzz": any(path.startswith(FUZZ_TARGETS) for path in changed),
        "holder-page": any(module.startswith("holder_page") for module in selection.modules),
    }


def run(commands: list[list[str]], *, dry_run: bool) -> int:
    for command in commands:
        print(f"\n$ {shlex.join(command)}", flush=True)
        if not dry_run and subprocess.run(command, check=False).returncode != 0:
            return 1
    return 0


def fork_point() -> str:
    for other in ["@{upstream}", "main"]:
        found = subprocess.run(["git", "merge-base", "HEAD", other], capture_output=True, text=True, check=False)
        if found.returncode == 0:
            return found.stdout[:12]
    return "HEAD"


def matches(path: str, patterns: str) -> bool:
    return any(fnmatch(path, pattern) for pattern in patterns.split())


def crate_of(path: Path) -> str:
    """The innermost crate around a path. The crate `dta` is around all others."""
    manifest = next(folder / "Cargo.toml" for folder in path.parents if (folder / "Cargo.toml").exists())
    return str(tomllib.loads(manifest.read_text(encoding="utf-8"))["package"]["name"])


def module_of(file: Path) -> str:
    """The module of a file of the system tests, at most two levels deep. A script belongs to its folder."""
    subject, *below = file.relative_to(SYSTEM_TESTS).with_suffix("").parts
    inner = Path(SYSTEM_TESTS, subject, *below[:1])
    is_module = (
        bool(below) and inner.name != "mod" and (inner.with_suffix(".rs").exists() or (inner / "mod.rs").exists())
    )
    return f"{subject}::{inner.name}" if is_module else subject


def with_its_users(module: str) -> set[str]:
    """A module of the system tests, and all modules that call its helpers, directly or not."""
    sources = [(module_of(file), code_of(file)) for file in Path(SYSTEM_TESTS).rglob("*.rs")]
    found, unvisited = {module}, [module]
    while unvisited:
        subject, _, name = unvisited.pop().rpartition("::")
        use = re.compile(rf"\b({subject or 'crate'}|super)::(\{{[^;]*\b)?{name}\b")
        users = {other for other, code in sources if other not in found and name in code and use.search(code)}
        found |= users
        unvisited += users
    return found


def code_of(file: Path) -> str:
    return COMMENT.sub("", file.read_text(encoding="utf-8"))


def git(*arguments: str) -> list[str]:
    ran = subprocess.run(["git", *arguments], stdout=subprocess.PIPE, text=True, check=False)
    if ran.returncode != 0:
        sys.exit("error: git cannot tell what has changed\ntry: name a commit of this repository with SINCE=COMMIT")
    return ran.stdout.split("\0")[:-1]


def say(what: str, names: list[str]) -> None:
    print(textwrap.fill(f"{what}: {', '.join(names)}", 120, subsequent_indent="  ", break_on_hyphens=False))


if __name__ == "__main__":
    sys.exit(main())
