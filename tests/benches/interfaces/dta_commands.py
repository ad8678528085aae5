"""The commands of a D-TA's operator, auditor and customer: with a long log, with many revocations, and in a group."""

import json
import secrets
import shlex
import sys
import time
from collections.abc import Iterator
from pathlib import Path

from measure import Cost, Row
from stage import HOLDER, Stage

EAST = "--root east"
AUDITOR = f"{EAST} --vkey east-1/authority.vkey"
FOLDER = "east/var/backups/dta/east"
JOURNAL = "east/var/lib/dta/east/audit/journal"
ACME = "--config acme-customer/customer.toml"
IDENTITY = f"--identity {'1d' * 32}"
MEMBERS = ("east", "north", "west")
# A customer may revoke this many identities at once, and then only ten a second.
REVOCATION_BURST = 1000

# These have no large input, so their floor is the start of the program.
SHORT_COMMANDS = {
    "status": f"status {EAST}",
    "doctor": f"doctor {EAST}",
    "customer list": f"customer list {EAST}",
    "customer show": f"customer show acme {EAST}",
    "customer revocations": f"customer revocations acme {EAST}",
    "request key": f"request key {ACME}",
    "request client-share": f"request client-share {ACME} {IDENTITY}",
    "request time-permit": f"request time-permit {ACME} {IDENTITY}",
    "request revoke": f"request revoke {ACME} --identity {'0' * 63}{{run}}",
    "request revocations": f"request revocations {ACME}",
    "audit prove": f"audit prove --entry 2 --out proof-{{run}} {AUDITOR}",
}
# These read the whole log, so their floor is hashing its journal.
LOG_COMMANDS = {
    "request log, new entries": f"request log {ACME}",
    "request log, a customer without entries": "request log --config quiet-customer/customer.toml",
    "audit verify": f"audit verify {AUDITOR}",
    "audit show": f"audit show {EAST}",
    "audit show --json": f"audit show --json {EAST}",
    "audit show --event": f"audit show --event unlocked {EAST}",
    "audit find": f"audit find --key log.key {IDENTITY} {AUDITOR}",
    "audit report": f"audit report --out report.html {AUDITOR}",
    "audit export": f"audit export --out export {AUDITOR}",
    "backup": f"backup east {EAST}",
    "restore --check": f"restore {FOLDER} --check {EAST}",
}
REVOCATION_COMMANDS = ["status", "customer show", "customer revocations", "request time-permit", "request revocations"]
GROUP_COMMANDS = ["request key", "request client-share", "request time-permit", "request revoke", "request revocations"]


def commands(stage: Stage) -> Iterator[Row]:
    """Every command, beside a log of single permits."""
    stage.found_dta("east")
    stage.add_customer("quiet", "east")
    entries = stage.size(100, 100_000)
    send_requests(stage, "permits", entries, stage.add_customer("acme", "east"))
    stage.run(f"dta audit export-key --out log.key --yes east {EAST}; dta backup east {EAST}")
    yield Row("log entries", Cost(entries, unit="count"))

    yield from customer_changes(stage, stage.start_floor)
    for name, command in SHORT_COMMANDS.items():
        yield Row(name, stage.time(f"dta {command}", runs=3), stage.start_floor)

    hashing = stage.time(f"openssl sha256 {JOURNAL}")
    for name, command in LOG_COMMANDS.items():
        yield Row(name, stage.time(f"dta {command}"), hashing)
    yield Row("request log, nothing new", stage.time(f"dta request log {ACME}"), stage.start_floor)
    yield Row("audit show --after", stage.time(f"dta audit show --after {entries - 10} {EAST}"), stage.start_floor)

    yield bulk_permits(stage)
    yield unlock(stage)


def revocations(stage: Stage) -> Iterator[Row]:
    """The commands whose work may grow with the revocations of all customers."""
    stage.found_dta("east")
    total = stage.size(10_000, 100_000)
    each = min(total, REVOCATION_BURST)
    names = ["acme", *(f"c{number}" for number in range(1, total // each))]
    send_requests(stage, "revocations", each, *[stage.add_customer(name, "east") for name in names])
    stage.run(f"dta backup east {EAST}")
    yield Row("revocations", Cost(total, unit="count"))

    for name in REVOCATION_COMMANDS:
        yield Row(name, stage.time(f"dta {SHORT_COMMANDS[name]}", runs=3), stage.start_floor)

    # Every backup has the whole state, so hashing that file is the floor.
    hashing = stage.time(f"openssl sha256 {max(stage.folder.glob(f'{FOLDER}/*.backup'))}")
    yield from customer_changes(stage, hashing)
    yield Row("request revoke", stage.time(f"dta {SHORT_COMMANDS['request revoke']}", runs=3), stage.start_floor)
    for name in ("backup", "restore --check"):
        yield Row(name, stage.time(f"dta {LOG_COMMANDS[name]}"), hashing)
    yield unlock(stage)


def group(stage: Stage) -> Iterator[Row]:
    """A customer's commands in a group of 2 of 3. The floor is the same command at two D-TAs, before the split."""
    for member in MEMBERS:
        stage.found_dta(member)
    config = stage.folder / stage.add_customer("acme", *MEMBERS)
    two, _, west = config.read_text().rpartition("[[dta]]")
    config.write_text(two)
    config.with_name("west.toml").write_text(f"[[dta]]{west}")

    floors = {name: stage.time(f"dta {SHORT_COMMANDS[name]}", runs=3) for name in GROUP_COMMANDS}
    bulk_floor = bulk_permits(stage).cost
    yield Row("the split, by the customer and three operators", split(stage))

    for name in GROUP_COMMANDS:
        # The floor's runs have revoked their identities already.
        command = SHORT_COMMANDS[name].replace("0" * 63, "f" * 63)
        yield Row(name, stage.time(f"dta {command}", runs=3), floors[name])
    bulk = bulk_permits(stage)
    yield Row(bulk.name, bulk.cost, bulk_floor)

    missed = stage.size(90, 900)
    send_requests(stage, "revocations", missed, str(config))
    yield Row("revocations that two members lack", Cost(missed, unit="count"))
    for name in ("request revocations --sync", "request revocations --sync, nothing new"):
        yield Row(name, stage.time(f"dta request revocations --sync {ACME}"))


def customer_changes(stage: Stage, floor: Cost) -> Iterator[Row]:
    """Each change includes its backup."""
    stage.run("for run in 0 1 2; do dta request new-key --out new-$run.key; done")
    yield Row("customer add", stage.time(f"dta customer add new-{{run}} --key new-{{run}}.pub {EAST}", runs=3), floor)
    yield Row("customer suspend", stage.time(f"dta customer suspend new-{{run}} {EAST}", runs=3), floor)

    began = time.monotonic()
    # A shell's counters include the children that it has waited for.
    counters = stage.run(f"for run in 0 1 2; do dta customer resume new-$run {EAST} >&2; done; cat /proc/$$/io; :")
    yield Row("customer resume, in a loop", Cost((time.monotonic() - began) * 1000 / 3, unit="ms, wall"))
    written = int(counters.partition("wchar:")[2].split()[0])
    yield Row("customer resume, written", Cost(written / 3, unit="bytes"))


def bulk_permits(stage: Stage) -> Row:
    count = stage.size(1000, 10_000)
    name = secrets.token_hex(4)
    (stage.folder / name).write_text("".join(f"{secrets.token_hex(32)}\n" for _ in range(count)))
    cost = stage.time(f"dta request time-permit {ACME} --from-file {name} --out {name}.permits")
    return Row("request time-permit --from-file, a permit", Cost(cost.amount / count, cost.peak_mib))


def unlock(stage: Stage) -> Row:
    """Decrypting the holder's key is slow on purpose, and is the floor."""
    stage.run(f"dta lock {EAST}")
    [share] = stage.folder.glob("east-1/*.share")
    floor = stage.time(f"dta holder inspect {share} {HOLDER}")
    return Row("unlock", stage.time(stage.unlock_command("east")), floor)


def split(stage: Stage) -> Cost:
    stage.run(f"dta request server-share {ACME} --out server.share")
    for member in MEMBERS:
        stage.run(f"dta audit vkey --root {member} >{member}.vkey")

    command = f"dta request split {ACME} --no-wait"
    proposal = f"{command} --threshold 2 --add acme-customer/west.toml --server-share server.share --json"
    costs = [stage.time(proposal, status=6)]
    words = shlex.quote(json.loads((stage.folder / "last.out").read_text())["words"])

    parties = " ".join(f"--party {member}.vkey" for member in MEMBERS)
    for member in MEMBERS:
        # West has no key to deal, so its holder does not sign.
        holder = "" if member == "west" else HOLDER
        costs.append(stage.time(f"dta customer join acme --root {member} --words {words} {parties} {holder}"))
    costs.append(stage.time(command))
    return Cost(sum(cost.amount for cost in costs), max(cost.peak_mib or 0 for cost in costs))


def send_requests(stage: Stage, kind: str, count: int, *customers: str) -> None:
    """The requests come from this checkout's package, whichever build is measured."""
    script = Path(__file__).resolve().with_name("dta_requests.py")
    package = shlex.quote(str(script.parents[3] / "clients/python/src"))
    stage.run(f"PYTHONPATH={package} " + shlex.join([sys.executable, "-B", str(script), kind, str(count), *customers]))
