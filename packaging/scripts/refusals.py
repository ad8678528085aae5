#!/usr/bin/env python3
"""Lists the refusals that never ran, from the JSON report of cargo-llvm-cov: refusals.py REPORT

It judges by the look of the code, so the list also has errors that guard nothing. It cannot show that one half of a
condition is never the cause.
"""

import json
import os
import re
import sys
from collections.abc import Iterator
from itertools import pairwise
from pathlib import Path

REFUSAL = re.compile(r"\bErr\((?!.*\) =>)|\breturn (false|None)\b|=> false\b|\brefuse")
# Most question marks pass on a failure of the disk or the network. After these words, one passes on a refusal.
CHECK = re.compile(r"verify|check|ensure|require|decrypt|unseal|ok_or|then_some|\.filter\(")
TEST_CODE = re.compile(r"(^|[/_])(tests?|testing|harness|benches)[/.]")


def unreached(lines: list[str], segments: list[list[int]]) -> Iterator[int]:
    """Yields line numbers. A segment says how often the code from its position up to the next segment ran."""
    for (row, column, count, is_counted, *_), (last_row, last_column, *_) in pairwise(segments):
        if count or not is_counted:
            continue

        if (last_row, last_column) == (row, column + 1) and lines[row - 1].encode()[column - 1 : column] == b"?":
            statement = re.split(r";\n|\n\n", "\n".join(lines[max(row - 5, 0) : row]))[-1]
            if CHECK.search(statement):
                yield row
        else:
            yield from (number for number in range(row, last_row + 1) if REFUSAL.search(lines[number - 1]))


def main(report: Path) -> None:
    for file in json.loads(report.read_text())["data"][0]["files"]:
        path = os.path.relpath(file["filename"])
        if TEST_CODE.search(path):
            continue

        lines = Path(path).read_text().split("\n")
        for number in sorted(set(unreached(lines, file["segments"]))):
            print(f"{path}:{number}: {lines[number - 1].strip()}")


if __name__ == "__main__":
    main(Path(sys.argv[1]))
