#!/usr/bin/env python3
"""Runs the checks that a change can reach, and says which it leaves out. `make check` calls it.

Nearly every system test founds and unlocks a D-TA on the way to its subject. So a change reaches a test if the test is
about the changed code, or about code that calls it. The tables below say that. What they do not know, they do not leave
out: an unknown path selects everything, and an unknown test module always runs.
"""

import argparse
import os
import re
import shlex
import subprocess
import sys
import textwrap
from dataclasses import dataclass, field
from fnmatch import fnmatch
from pathlib import Path

# The test programs that are too slow to run whole: each one's folder, and its name in cargo-nextest. A test module is
# written `NAME` for the first, and `ceremony/NAME` for the second.
SUITES = {"": ("tests/system/", "dta::system"), "ceremony/": ("ceremony/tests/all/", "ceremony::all")}
# These folders of the system tests only gather modules. A module in one of them is written without its folder.
SUBJECTS = [
    "api",
    "auditing",
    "developers",
    "ceremonies",
    "groups",
    "hsms",
    "repository",
    "reshares",
    "instances",
    "storage",
]
GOLDEN = "tests/golden/"

LOGIN = """logins log_verification guided_setup maintenance misconfigured_member memory real_world_input::operators
    install"""
LOGIN_COMMANDS = "src/commands/app/* src/commands/login/* src/commands/user.rs"
# The code that decides what a login stores, and how.
STORAGE = """login/sql/* login/core/src/store/* login/core/src/records.rs login/core/src/ids.rs
    login/core/src/secrets.rs login/core/src/app_registry* login/server/src/verifier/database.rs
    login/server/src/verifier/cluster_sync.rs"""
EVERY_CEREMONY = """terminal non_interactive scripts hardware_keys any_hsm::end_to_end real_world_input::holders
    ceremony/exit_codes ceremony/verify"""
FOUNDING = "init_ceremony dry_pass three_sets share_media guided_setup ceremony/init ceremony/sets"
UNLOCKING = """unlock remote_unlock answer dismissed_holders rollback_detection log_verification::customers share_media
    secret_leaks unlock_crash_points real_world_input::unprepared_unlock threats"""
CHANGES = """reshare reshare_screens reshare_two_hsms remote_reshare document_names hsm_screens hsm_gone several_hsms
    answer dismissed_holders holder_page threats containers histories"""
JOINING = "splits availability answer holder_page"
ADMIN = "admin admin_terminal three_sets ceremony/admin ceremony/sets"
RECOVERY = "recover recover_terminal dismissed_holders ceremony/recover ceremony/recover_log"
DRILLS = "drill backup_hsms answer holder_page ceremony/drill"
REHEARSALS = "rehearsals rehearsed_changes"
HOLDER_PAGE = """ceremony/holder-page/* packaging/scripts/holder_page.py login/page/tests/holder*
    login/page/tests/stage.js login/page/tests/webdriver.js login/page/tests/browsers.js login/page/package*.json
    tests/compat/d784589.tar.gz"""
# The harness gives the holder's page each request that `dta` refuses in these.
REFUSALS = "answer dismissed_holders drill remote_reshare remote_unlock rollback_detection several_hsms"
# These run for every change. They take the manual at its word, and hold it to the code.
ALWAYS = "guides formats crate_boundaries audit_scope threat_map"
# These are about a D-TA's servers and libraries, or have only helpers. No area below reaches them.
ELSEWHERE = """proxy_limits bulk cheap_keys clocks documents evil_proxy hsm_faults http2 rfc9421_interop key_requests
    fast_path policy_limits milagro monitoring negative openapi browser_example remote_proxy bad_requests rotate
    rotate_faults sdk memory_quotas state_faults startup_reads resilience tickets two_servers end_to_end reshare_driver
    ceremony/admin_fixture ceremony/lost_hsm_fixture ceremony/machine source_archive wasm_modules shared_build"""


@dataclass(frozen=True)
class Area:
    """Paths, and the tests that a change to them reaches."""

    paths: str
    modules: str = ""
    # The crates whose own tests run, as a filterset of cargo-nextest.
    crates: str = ""


def ceremony(folder: str, *modules: str) -> Area:
    return Area(f"ceremony/src/{folder}/*", " ".join([EVERY_CEREMONY, *modules]), "package(ceremony)|package(dta)")


AREAS = [
    Area("*.md docs/images/* packaging/book.toml packaging/scripts/book.py"),
    Area("README.md", "readme"),
    Area("docs/*/ceremonies/*", "hardware_keys"),
    Area("docs/reference/applications/openid-connect.md", "logins::third_party"),
    Area("docs/samples/*", "real_world_input::operators tunnel", "rdeps(dta)"),
    Area("login/core/*", LOGIN, "rdeps(login)"),
    Area("login/server/*", LOGIN, "rdeps(login-server)"),
    Area("login/console/*", "logins::third_party guided_setup compat::logins", "rdeps(login-console)"),
    Area("login/page/*", LOGIN, "rdeps(page)"),
    Area("login/sql/*", LOGIN, "rdeps(sql)"),
    Area(STORAGE, "compat::logins"),
    Area("login/*/config.rs login/page/web/device.js login/page/web/wrapping.js", "compat"),
    Area(f"{LOGIN_COMMANDS} install/*", LOGIN + " compat tunnel histories", "rdeps(install)"),
    # A ceremony reaches its own tests, those with its faults, and those of the ceremonies that call it.
    ceremony(
        "init", FOUNDING, "ceremony/init_faults ceremony/init_crash_points any_hsm shared_tokens", RECOVERY, REHEARSALS
    ),
    ceremony("unlock", UNLOCKING, CHANGES, JOINING, DRILLS, "guided_setup"),
    ceremony(
        "change",
        CHANGES,
        "reshare_faults hsm_change_faults shared_tokens any_hsm::largest_transcript",
        JOINING,
        REHEARSALS,
    ),
    ceremony("join_split", JOINING, "misconfigured_member logins::group compat::logins maintenance"),
    ceremony("admin", ADMIN, "admin_faults ceremony/admin_kills", FOUNDING, REHEARSALS),
    ceremony("recover", RECOVERY, "ceremony/recover_kills", REHEARSALS),
    ceremony(
        "restore",
        "backup backup_hsms restore_faults forged_state revocations splits compat maintenance histories",
        RECOVERY,
    ),
    ceremony("drill", DRILLS),
    ceremony("rehearse", REHEARSALS, "admin"),
    ceremony("holder", "share_media rollback_detection", FOUNDING),
    Area(
        "src/commands/audit/* crates/auditor/src/report/*",
        "bad_input_files audit_log older_checkpoint audit_reading audit_report audit_witness "
        "log_verification rollback_detection compat",
        "rdeps(dta)|package(auditor)",
    ),
    Area(HOLDER_PAGE, "holder_page"),
    Area("ceremony/holder-page/src/*", REFUSALS, "rdeps(holder-page)"),
    Area(
        "clients/tunnel/*",
        "tunnel misconfigured_member logins::group real_world_input::customers compat::logins",
        "rdeps(tunnel)",
    ),
    Area("clients/python/* clients/javascript/* docs/examples/login/*", "packages"),
    # Only `make test-long` runs these programs.
    Area("tests/outside/*"),
    # Only `make models` runs these.
    Area("tests/models/*"),
    # No test runs these benches. `make lint-clients` checks their code.
    Area("tests/benches/peers/* tests/benches/interfaces/*"),
    Area("tests/compat/*", "compat"),
    # This module computes the names of its golden files. `golden_readers` finds the modules that spell a name out.
    Area("tests/golden/script/*", "scripts"),
    Area("packaging/scripts/check.py", "test_selection"),
    # These only list the test modules.
    Area("tests/system/main.rs ceremony/tests/all/main.rs"),
    *(Area(f"tests/system/{subject}/mod.rs") for subject in SUBJECTS),
]

TEST = re.compile(r"^( *)#\[(?:tokio::)?test\b.*?\bfn (?P<name>\w+).*?^\1}", re.MULTILINE | re.DOTALL)
COMMENT = re.compile(r"^ *//.*", re.MULTILINE)


@dataclass
class Reach:
    """The tests that a change can reach."""

    modules: set[str] = field(default_factory=set)
    crates: set[str] = field(default_factory=set)
    # Single tests, by the names of their functions.
    tests: set[str] = field(default_factory=set)
    # The paths for which everything has to run.
    unknown: list[str] = field(default_factory=list)

    def add(self, path: str) -> None:
        areas = [area for area in AREAS if any(fnmatch(path, pattern) for pattern in area.paths.split())]
        for area in areas:
            self.modules.update(area.modules.split())
            self.crates.update(area.crates.split())
        if module := module_of(path):
            self.modules |= with_its_users(module)
        elif readers := golden_readers(path):
            self.modules |= readers
        elif not areas or path.endswith("Cargo.toml"):
            self.unknown.append(path)
        if path.startswith("docs/") and path.endswith(".md"):
            self.add_readers(path)
            self.tests.add("the_long_run_finds_its_commands_in_the_manual_and_they_parse")

    def add_readers(self, page: str) -> None:
        """Adds each test that names the page. If a helper names it, adds all tests of the helper's file."""
        # A path, and not a sentence that refers to the page.
        name = re.compile(r'(["/]docs/|")' + re.escape(page.removeprefix("docs/")))
        for file in git("ls-files", "-z", "--cached", "--others", "--exclude-standard", "*.rs"):
            code = COMMENT.sub("", Path(file).read_text(encoding="utf-8")) if Path(file).exists() else ""
            if not name.search(code):
                continue
            tests, by_helper = list(TEST.finditer(code)), name.search(TEST.sub("", code))
            self.tests.update(test["name"] for test in tests if by_helper or name.search(test[0]))
            if not tests and file.startswith("tests/"):
                self.add(file)

    def filterset(self) -> str:
        """The selection in the language of `cargo nextest run -E`."""
        suites = " | ".join(f"binary_id({binary})" for _, binary in SUITES.values())
        sets = [f"(({crates}) - ({suites}))" for crates in sorted(self.crates)]
        for prefix, (_, binary) in SUITES.items():
            if names := sorted(full_name(module) for module in self.modules if split(module)[0] == prefix):
                sets.append(f"(binary_id({binary}) & test(/^({'|'.join(names)})::/))")
        if self.tests:
            sets.append(f"test(/(^|::)({'|'.join(sorted(self.tests))})$/)")
        return " | ".join(sets)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("since", nargs="?", help="a commit; by default where this branch left its upstream, or main")
    parser.add_argument("--dry-run", action="store_true", help="print the commands, and run none")
    arguments = parser.parse_args()
    os.chdir(Path(__file__).resolve().parents[2])

    unlisted = unlisted_modules()
    history = ["packaging/scripts/source.sh", "history", "finding what has changed"]
    if subprocess.run(history, capture_output=not arguments.since, check=False).returncode != 0:
        if arguments.since:
            return 1
        print("Everything runs, because git finds no history here that could tell what has changed.")
        return carry_out([], Reach(unknown=["."]), dry_run=arguments.dry_run)

    since = arguments.since or fork_point()
    changed = git("diff", "-z", "--name-only", "--no-renames", since, "--")
    changed += git("ls-files", "-z", "--others", "--exclude-standard")
    if not changed:
        print(f"Nothing has changed since {since}, so nothing is checked. Name an earlier commit with SINCE=COMMIT.")
        return 0
    say(f"changed since {since}", changed)
    reach = Reach(modules=unlisted | set(ALWAYS.split()))
    for path in changed:
        reach.add(path)
    say("everything runs, because check.py does not know what these reach", reach.unknown)
    say("these test modules always run, because check.py does not list them", sorted(unlisted))
    return carry_out(changed, reach, dry_run=arguments.dry_run)


def carry_out(changed: list[str], reach: Reach, *, dry_run: bool) -> int:
    """Runs the plan for this change, and returns the exit code."""
    commands, left_out = plan(changed, reach)
    for command in commands:
        print(f"\n$ {shlex.join(command)}", flush=True)
        if not dry_run and subprocess.run(command, check=False).returncode != 0:
            return 1
    print("\n== left out; .ci/run has it all")
    for what, names in left_out.items():
        say(what, names)
    return 0


def plan(changed: list[str], reach: Reach) -> tuple[list[list[str]], dict[str, list[str]]]:
    """The commands to run, and what they leave out."""
    make = ["make", "--no-print-directory"]
    of_the_gate = ["workflows", "docs", "licences", "advisories", "demo"]
    if reach.unknown:
        return [[*make, "lint", "links", "test-all"]], {"make": of_the_gate}
    has_rust = any(path.endswith(".rs") for path in changed)
    is_due = {
        "test-tools": True,
        "formatting": True,
        "links": any(fnmatch(path, "*.md") or path.startswith(("docs/", "packaging/")) for path in changed),
        # It also checks that page.wasm is built from the page's Rust.
        "lint-clients": any(not path.endswith((".rs", ".md")) or path.startswith("login/page/") for path in changed),
        "clippy": has_rust,
        "test-docs": has_rust,
        "program": "cheap_keys" in reach.modules,
        "holder-page": "holder_page" in reach.modules,
    }
    # The decisions' own tests always run on both databases. The system tests differ there only by what is stored.
    reaches_storage = any(fnmatch(path, one) for path in changed for one in [*STORAGE.split(), "tests/system/logins/*"])
    on_postgres = "all()" if reaches_storage else "package(login)"
    commands = [
        [*make, *(target for target in is_due if is_due[target])],
        ["packaging/scripts/test.sh", "filter", reach.filterset(), on_postgres],
    ]
    in_part = {module.partition("::")[0] for module in reach.modules} - reach.modules
    return commands, {
        "make": [target for target in is_due if not is_due[target]] + of_the_gate,
        "the crates' own tests": ["all", *(f"except {crates}" for crates in sorted(reach.crates))],
        "test modules": sorted(all_modules() - reach.modules - in_part),
        "parts of test modules": sorted(in_part),
        "on PostgreSQL": [] if reaches_storage else ["the system tests"],
    }


def fork_point() -> str:
    for other in ["@{upstream}", "main"]:
        found = subprocess.run(["git", "merge-base", "HEAD", other], capture_output=True, text=True, check=False)
        if found.returncode == 0:
            return found.stdout[:12]
    return "HEAD"


def all_modules() -> set[str]:
    """The modules that the suites declare, apart from the helpers that they share."""
    return {
        prefix + name
        for prefix, (folder, _) in SUITES.items()
        for name in declared_in(Path(folder, "main.rs"))
        if name != "common"
    }


def declared_in(file: Path) -> list[str]:
    names: list[str] = []
    for name in re.findall(r"\bmod (\w+)[;{ ]", COMMENT.sub("", file.read_text())):
        names += declared_in(file.parent / name / "mod.rs") if name in SUBJECTS else [name]
    return names


def unlisted_modules() -> set[str]:
    listed = " ".join([ALWAYS, ELSEWHERE, *(area.modules for area in AREAS)]).split()
    if gone := sorted({module for module in listed if not sources(module)}):
        sys.exit(f"error: check.py lists test modules that do not exist: {', '.join(gone)}\ntry: remove them there")
    return all_modules() - {module.partition("::")[0] for module in listed}


def module_of(path: str) -> str | None:
    """The test module that a file belongs to."""
    for prefix, (folder, _) in SUITES.items():
        parts = re.split("[./]", path.removeprefix(folder))
        module = prefix + (parts[1] if parts[0] in SUBJECTS else parts[0])
        if path.startswith(folder) and module in all_modules():
            return module
    return None


def golden_readers(path: str) -> set[str]:
    """The test modules that compare their screens with this file, if it is a golden one."""
    if not path.startswith(GOLDEN):
        return set()
    call = re.compile(rf'\bassert_golden\(\s*"{re.escape(path.removeprefix(GOLDEN))}"')
    return {module for module in all_modules() if call.search(code_of(module))}


def with_its_users(module: str) -> set[str]:
    """A test module, and all modules that call its helpers, directly or not."""
    prefix, name = split(module)
    others = {other for other in all_modules() if split(other)[0] == prefix}
    code = {other: code_of(other) for other in others}
    found, names = {module}, [name]
    while names:
        use = re.compile(rf"\b(crate|super|{'|'.join(SUBJECTS)})::(\{{[^;]*\b)?{names.pop()}\b")
        users = {other for other in others - found if use.search(code[other])}
        found |= users
        names += [split(user)[1] for user in users]
    return found


def code_of(module: str) -> str:
    return "".join(file.read_text(encoding="utf-8") for file in sources(module))


def sources(module: str) -> list[Path]:
    folder, _ = SUITES[split(module)[0]]
    place = Path(folder, *full_name(module).split("::"))
    return [*place.parent.glob(f"{place.name}.rs"), *place.rglob("*.rs")]


def full_name(module: str) -> str:
    """A module's path in its test program, such as `ceremonies::drill`."""
    prefix, name = split(module)
    folder, _ = SUITES[prefix]
    subjects = [subject for subject in SUBJECTS if Path(folder, subject, f"{name}.rs").exists()]
    return "::".join([*subjects, name])


def split(module: str) -> tuple[str, str]:
    """A module's key in SUITES, and its name in that suite."""
    suite, slash, name = module.rpartition("/")
    return suite + slash, name


def git(*arguments: str) -> list[str]:
    ran = subprocess.run(["git", *arguments], stdout=subprocess.PIPE, text=True, check=False)
    if ran.returncode != 0:
        sys.exit("error: git cannot tell what has changed\ntry: name a commit of this repository with SINCE=COMMIT")
    return ran.stdout.split("\0")[:-1]


def say(what: str, names: list[str]) -> None:
    if names:
        print(textwrap.fill(f"{what}: {', '.join(names)}", 120, subsequent_indent="  ", break_on_hyphens=False))


if __name__ == "__main__":
    sys.exit(main())
