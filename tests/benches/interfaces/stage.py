"""A temporary folder in which one part sets up its servers, for one build and one size."""

import os
import resource
import shlex
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Literal

from measure import Cost, beside_servers, cpu_ms, median, peak_mib

Size = Literal["small", "large"]
START_TIMEOUT_S = 300
HOLDER = "--holder-key alice.holder --passphrase-file passphrase"


@dataclass(frozen=True)
class Build:
    """What is measured: a `dta`, its `dta-authority` if it has one, and the checkout that has its packages."""

    program: Path
    authority: Path | None
    source: Path


class Stage:
    """Scripts run in Bash, in `folder`, with the build's `dta` first in `PATH`. `cleanup` stops the servers."""

    def __init__(self, build: Build, size: Size, tiny: bool, folder: Path, cleanup: ExitStack) -> None:
        self.build, self.folder, self.cleanup = build, folder, cleanup
        self._size, self._tiny = size, tiny
        self.servers: dict[str, subprocess.Popen[bytes]] = {}
        cleanup.callback(lambda: self.stop(*reversed(self.servers)))

        (folder / "bin").mkdir()
        (folder / "bin/dta").symlink_to(build.program)
        # Of the caller's variables, only those of the tests pass: others could name a real D-TA or a proxy server.
        self.environment = {name: value for name, value in os.environ.items() if name.startswith("DTA_TEST_")}
        self.environment |= {"HOME": str(folder), "PATH": f"{folder}/bin:{os.environ['PATH']}", "LANG": "C.UTF-8"}

    def size(self, small: int, large: int) -> int:
        """The size of an input in this run. `--tiny` divides it by 100, down to 10."""
        size = small if self._size == "small" else large
        return min(size, max(size // 100, 10)) if self._tiny else size

    def run(self, script: str) -> str:
        """Runs a script that is not measured, and returns its standard output."""
        return self._run(["bash", "-euo", "pipefail", "-c", script], subprocess.PIPE).decode()

    def time(self, command: str, runs: int = 1, status: int = 0, servers: bool = True) -> Cost:
        """The median cost of one command and, with `servers`, of the servers meanwhile. No shell reads the command.

        `{run}` stands for the number of the run. The last standard output is in the file `last.out`.
        """

        def once(run: int) -> Cost:
            # A child of this process would inherit its peak, so GNU time stands between them.
            words = ["time", "--output=last.peak", "--format=%M", *shlex.split(command.replace("{run}", str(run)))]
            before = resource.getrusage(resource.RUSAGE_CHILDREN)
            with (self.folder / "last.out").open("wb") as out:
                self._run(words, out.fileno(), status)
            after = resource.getrusage(resource.RUSAGE_CHILDREN)
            seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
            return Cost(seconds * 1000, int((self.folder / "last.peak").read_text().split()[-1]) / 1024)

        return median(runs, lambda run: self.with_servers(lambda: once(run)) if servers else once(run))

    def with_servers(self, job: Callable[[], Cost]) -> Cost:
        """The cost that `job` returns, and that of the servers meanwhile."""
        return beside_servers((server.pid for server in self.servers.values()), job)

    def cost_since_start(self, server: str) -> Cost:
        pid = self.servers[server].pid
        return Cost(cpu_ms(pid), peak_mib(pid))

    @cached_property
    def start_floor(self) -> Cost:
        """The floor of a command that has next to nothing to do: starting, and finding no instance."""
        # `--version` takes longer than most commands, because it builds the help of all of them.
        return self.time("dta status --root nowhere", runs=5, status=2)

    def start(self, name: str, command: str, ready: str, user: str | None = None) -> None:
        """Starts a server, and waits until the script `ready` succeeds."""
        log = self.folder / f"{name}.log"
        with log.open("ab") as out:
            server = subprocess.Popen(
                shlex.split(command),
                cwd=self.folder,
                env=self.environment,
                stdin=subprocess.DEVNULL,
                stdout=out,
                stderr=out,
                user=user,
            )
        self.servers[name] = server

        deadline = time.monotonic() + START_TIMEOUT_S
        while True:
            try:
                self.run(ready)
                return
            except RuntimeError as error:
                if server.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"{name} did not start:\n{log.read_text()[-2000:]}") from error
            time.sleep(0.1)

    def stop(self, *names: str) -> None:
        for name in names:
            server = self.servers.pop(name)
            # PostgreSQL would wait for its clients after SIGTERM.
            server.send_signal(signal.SIGINT)
            server.wait()

    def etc(self, instance: str) -> Path:
        """The configuration of an instance. Each is under a root of its own: `--root INSTANCE`."""
        return self.folder / instance / "etc/dta" / instance

    def start_roles(self, instance: str, *roles: str) -> None:
        """Starts an instance's processes, as the servers `INSTANCE-ROLE`."""
        for role in roles:
            config = shlex.quote(str(self.etc(instance) / f"{role}.toml"))
            program = f"dta {role}"
            if role == "authority" and self.build.authority:
                program = shlex.quote(str(self.build.authority))
            self.start(f"{instance}-{role}", f"{program} --config {config}", f"dta ping {role} --config {config}")

    def found_dta(self, name: str) -> None:
        """Starts and unlocks a new D-TA with one holder. The ceremony's output is in the folder `NAME-1`."""
        etc = f"{name}/etc/dta/{name}"
        self.run(f"""
            if [ ! -e alice.holder ]; then
              (umask 077; echo five herons watch the slow river >passphrase)
              dta holder new alice --passphrase-file passphrase
            fi
            dta setup {name} --root "$PWD/{name}" --public-authority localhost:{free_port()} --softhsm --self-signed
            sed -i /^monitor_listen/d {etc}/*.toml
            dta ceremony plan --authority {name} --m 1 --holder-pub alice.holder.pub \
              --hsm-config {etc}/hsm.toml >{name}.toml
            dta ceremony run {name}.toml --state-dir {name}/var/lib/dta/{name} --hsm-config {etc}/hsm.toml \
              --out {name}-1 {HOLDER}""")
        self.start_roles(name, "hsm", "authority", "proxy")
        self.run(self.unlock_command(name))

    def unlock_command(self, name: str) -> str:
        [share] = self.folder.glob(f"{name}-1/*.share")
        return f"dta unlock --root {name} --share {share.relative_to(self.folder)} {HOLDER} --non-interactive"

    def add_customer(self, name: str, *dtas: str) -> str:
        """Registers a customer whose rates have no practical limit, and returns the path of its `customer.toml`."""
        self.run(f"""
            mkdir {name}-customer
            dta request new-key --out {name}-customer/{name}.key
            printf '[rates.%s]\\nper_minute = 1000000\\nburst = 1000000\\n' client-share time-permit >rates.toml""")
        config = ""
        for dta in dtas:
            printed = self.run(f"""
                dta customer add {name} --root {dta} --key {name}-customer/{name}.pub --key-file {name}.key \
                  --ca-file "$PWD/{dta}/etc/dta/{dta}/ca.pem"
                dta customer policy set {name} --root {dta} --file rates.toml >&2""")
            config += printed[printed.index("[[dta]]") :] if config else printed
        (self.folder / f"{name}-customer/customer.toml").write_text(config)
        return f"{name}-customer/customer.toml"

    def _run(self, words: list[str], out: int, status: int = 0) -> bytes:
        done = subprocess.run(
            words, cwd=self.folder, env=self.environment, stdin=subprocess.DEVNULL, stdout=out, stderr=subprocess.PIPE
        )
        if done.returncode != status:
            said = done.stderr.decode(errors="replace")[-2000:]
            raise RuntimeError(f"{shlex.join(words)}\nended with status {done.returncode}:\n{said}")
        return done.stdout


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])
