"""What a part of the benchmark reports, and how the cost of a process is read from Linux."""

import time
from collections.abc import Callable, Iterable
from contextlib import suppress
from dataclasses import dataclass
from os import sysconf
from pathlib import Path


@dataclass(frozen=True)
class Cost:
    """`amount` is CPU time in ms, unless `unit` names a count, such as bytes or syncs."""

    amount: float
    peak_mib: float | None = None
    unit: str = "ms"


@dataclass(frozen=True)
class Row:
    """One line of the report, at one size. `floor` is the least that the job needs, in the unit of `cost`."""

    name: str
    cost: Cost
    floor: Cost | None = None


def median(runs: int, once: Callable[[int], Cost]) -> Cost:
    """Calls `once` with each number below `runs`."""
    costs = sorted((once(run) for run in range(runs)), key=lambda cost: cost.amount)
    return costs[runs // 2]


def beside_servers(servers: Iterable[int], job: Callable[[], Cost]) -> Cost:
    """Adds the CPU time that these processes and their children use during `job`.

    The peak is that of the largest process that took part in the job.
    """
    servers = list(servers)
    for pid in servers:
        # This resets the peak to the present size.
        with suppress(OSError):
            Path(f"/proc/{pid}/clear_refs").write_text("5")
    before = {pid: cpu_ms(pid) for pid in servers}

    own = job()

    used = {pid: cpu_ms(pid) - before[pid] for pid in servers}
    total = own.amount + sum(used.values())
    peaks = [peak_mib(pid) for pid in servers if used[pid] > total / 20]
    return Cost(total, max([*peaks, own.peak_mib or 0]) or None)


def cpu_ms(pid: int) -> float:
    """The CPU time of a process and its children. Linux counts children that have ended only in ticks."""
    try:
        # This is the number that clock_getcpuclockid(3) returns, which Python does not offer.
        own = time.clock_gettime(~pid << 3 | 2)
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        children = Path(f"/proc/{pid}/task/{pid}/children").read_text().split()
    except OSError:
        return 0
    ended = (int(fields[13]) + int(fields[14])) / sysconf("SC_CLK_TCK")
    return (own + ended) * 1000 + sum(cpu_ms(int(child)) for child in children)


def peak_mib(pid: int) -> float:
    return int(Path(f"/proc/{pid}/status").read_text().partition("VmHWM:")[2].split()[0]) / 1024
