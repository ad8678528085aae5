#!/usr/bin/env python3
"""Times each command, page and package call at two sizes. tests/benches/README.md describes the method."""

import argparse
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import dta_commands
import holder_page
import login_service
import packages
import pin_page
from measure import Cost, Row
from stage import Build, Size, Stage

Part = Callable[[Stage], Iterator[Row]]
Rows = dict[str, Row]

# A part sets up what it needs on an empty stage, and yields the same rows at each size.
PARTS: dict[str, Part] = {
    "dta": dta_commands.commands,
    "dta-revocations": dta_commands.revocations,
    "dta-group": dta_commands.group,
    "holder-page": holder_page.screens,
    "login-sqlite": login_service.on_sqlite,
    "login-postgres": login_service.on_postgres,
    "pin-page": pin_page.pin_page,
    "python": packages.python,
    "javascript": packages.javascript,
}
CHECKOUT = Path(__file__).resolve().parents[3]


def main() -> int:
    args = parse_arguments()
    ours = find_build(args.program, CHECKOUT, args.authority)
    other = args.against and find_build(args.against, args.against_source, None)

    failed = []
    for name in args.parts or PARTS:
        try:
            small, large = (run_part(name, ours, size, args.tiny) for size in ("small", "large"))
            before = run_part(name, other, "large", args.tiny) if other else None
        except RuntimeError as error:
            print(f"error: {name}: {error}", file=sys.stderr)
            failed.append(name)
            continue
        print(f"\n## {name}\n\n{table(small, large, before)}", flush=True)

    if failed:
        print(f"error: these parts failed: {', '.join(failed)}", file=sys.stderr)
    return 1 if failed else 0


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("parts", nargs="*", metavar="PART", help=f"by default all: {', '.join(PARTS)}")
    add("--tiny", action="store_true", help="a hundredth of each size, to try the benchmark")
    add("--program", type=Path, default=CHECKOUT / "target/release/dta", help="the dta to measure")
    add("--authority", type=Path, help="its dta-authority, by default the one beside it")
    add("--against", type=Path, metavar="PROGRAM", help="another dta, which is measured at the large size")
    add("--against-source", type=Path, metavar="CHECKOUT", help="the sources with the other dta's packages")
    args = parser.parse_args()

    if unknown := set(args.parts) - set(PARTS):
        parser.error(f"there is no part {min(unknown)}; the parts are {', '.join(PARTS)}")
    if bool(args.against) != bool(args.against_source):
        parser.error("--against and --against-source need each other")
    for program in filter(None, [args.program, args.authority, args.against]):
        if not os.access(program, os.X_OK):
            parser.error(f"{program} is not a program; `make release` builds target/release/dta")
    return args


def find_build(program: Path, source: Path, authority: Path | None) -> Build:
    authority = authority or program.with_name("dta-authority")
    return Build(program.resolve(), authority.resolve() if authority.exists() else None, source.resolve())


def run_part(name: str, build: Build, size: Size, tiny: bool) -> Rows:
    began = time.monotonic()
    with ExitStack() as cleanup:
        folder = Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="dta-")))
        rows = {row.name: row for row in PARTS[name](Stage(build, size, tiny, folder, cleanup))}
    print(f"{name}, {size}, {build.program}: {time.monotonic() - began:.0f} s", file=sys.stderr)
    return rows


def table(small: Rows, large: Rows, before: Rows | None) -> str:
    """A table in Markdown. Everything after the growth is at the large size."""
    heading = ["", "unit", "small", "large", "growth", "peak MiB", "floor", "to floor"]
    lines = [heading + (["before", "MiB before", "gain"] if before is not None else [])]
    for name, row in large.items():
        first, cost = small[name].cost, row.cost
        line = [name, cost.unit, amount(first), amount(cost), ratio(cost, first), peak(cost)]
        line += [amount(row.floor), ratio(cost, row.floor)]
        if before is not None:
            earlier = before[name].cost if name in before else None
            line += [amount(earlier), peak(earlier), ratio(earlier, cost)]
        lines.append(line)

    widths = [max(3, *map(len, column)) for column in zip(*lines, strict=True)]
    lines.insert(1, ["-" * width for width in widths])
    cells = ([line[0].ljust(widths[0]), *map(str.rjust, line[1:], widths[1:], strict=True)] for line in lines)
    return "\n".join(f"| {' | '.join(line)} |" for line in cells)


def amount(cost: Cost | None) -> str:
    if cost is None:
        return ""
    return f"{cost.amount:.2g}" if cost.amount < 10 else f"{cost.amount:,.0f}"


def peak(cost: Cost | None) -> str:
    return f"{cost.peak_mib:.0f}" if cost and cost.peak_mib else ""


def ratio(cost: Cost | None, base: Cost | None) -> str:
    return f"{cost.amount / base.amount:.1f}" if cost and base and base.amount else ""


if __name__ == "__main__":
    sys.exit(main())
