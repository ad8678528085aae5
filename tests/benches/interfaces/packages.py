"""The calls of the Python and JavaScript packages, against two D-TAs. The D-TAs' own time is left out."""

import json
import re
import secrets
import shlex
import sqlite3
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import psycopg

from login_service import Postgres
from measure import Cost, Row, beside_servers, median, peak_mib
from stage import Stage

HERE = Path(__file__).resolve().parent
RUNS = 9
Sql = Callable[[str], object]


class Site:
    """A process that uses a package, and makes one call at a time for us."""

    def __init__(self, stage: Stage, command: list[str]) -> None:
        self._stage = stage
        self._syncs = stage.folder / "syncs"
        self._syncs.write_bytes(bytes(8))
        stage.run(f"cc -shared -fPIC -o syncs.so {shlex.quote(str(HERE / '../login/syncs.c'))}")

        counting = {"LD_PRELOAD": str(stage.folder / "syncs.so"), "DTA_SYNCS": str(self._syncs)}
        process = subprocess.Popen(
            command, cwd=stage.folder, env=stage.environment | counting, stdin=subprocess.PIPE, stdout=subprocess.PIPE
        )
        self._process = stage.cleanup.enter_context(process)
        self.connections = 0

    def call(self, name: str, *arguments: object, runs: int = 1, each_of: int = 1) -> Cost:
        """The median CPU time of the package and of PostgreSQL, divided by `each_of`."""
        database = [server.pid for name, server in self._stage.servers.items() if name == "postgres"]
        cost = median(runs, lambda _: beside_servers(database, lambda: self._once(name, arguments)))
        return replace(cost, amount=cost.amount / each_of)

    def syncs(self) -> int:
        return int.from_bytes(self._syncs.read_bytes(), sys.byteorder)

    def _once(self, name: str, arguments: tuple[object, ...]) -> Cost:
        assert self._process.stdin and self._process.stdout
        self._process.stdin.write(f"{json.dumps([name, *arguments])}\n".encode())
        self._process.stdin.flush()
        if not (line := self._process.stdout.readline()):
            raise RuntimeError(f"the call {name} failed")

        answer = json.loads(line)
        self.connections += answer["connections"]
        return Cost(answer["ms"], peak_mib(self._process.pid))


def python(stage: Stage) -> Iterator[Row]:
    config = start_dtas(stage)
    stage.environment["PYTHONPATH"] = str(stage.build.source / "clients/python/src")
    # An installed package has its bytecode.
    stage.environment["PYTHONPYCACHEPREFIX"] = str(stage.folder / "bytecode")
    script = f"from dta_client import Client; Client('{config}').client_share('5a' * 32)"
    first_share = shlex.join([sys.executable, "-c", script])
    stage.run(f"XDG_CACHE_HOME=$PWD/other-cache {first_share}")

    floor = own_time(stage, shlex.join([sys.executable, "-c", "import cryptography.hazmat.backends, ssl, wasmtime"]), 3)
    yield Row("a machine's first process, to its first share", own_time(stage, first_share), floor)
    yield Row("a process, to its first share", own_time(stage, first_share, 3), floor)
    yield from calls(stage, config, [sys.executable, str(HERE / "package_calls.py"), config], has_sqlite=True)


def javascript(stage: Stage) -> Iterator[Row]:
    config = start_dtas(stage)
    sources = (stage.build.source / "clients/javascript/src").as_uri()
    script = f"import {{ Client }} from '{sources}/index.js'; await new Client('{config}').clientShare('5a'.repeat(32))"
    first_share = shlex.join(["node", "--input-type=module", "--eval", script])

    yield Row("a process, to its first share", own_time(stage, first_share, 3), own_time(stage, "node --eval 0", 3))
    yield from calls(stage, config, ["node", str(HERE / "package-calls.mjs"), config, sources], has_sqlite=False)


def start_dtas(stage: Stage) -> str:
    stage.found_dta("east")
    stage.found_dta("west")
    return stage.add_customer("acme", "east", "west")


def calls(stage: Stage, config: str, command: list[str], has_sqlite: bool) -> Iterator[Row]:
    site = Site(stage, command)
    start = own_time(stage, "dta --version", 3)

    def request(words: str, runs: int = 3, each_of: int = 1) -> Cost:
        """The floor of a call to the D-TAs is the same request by the program, without its start."""
        cost = own_time(stage, f"dta request {words} --config {config}", runs)
        return Cost((cost.amount - start.amount) / each_of)

    share = request(f"client-share --identity {secrets.token_hex(32)}")
    yield Row("client_share", site.call("client_share", runs=21), share)
    yield Row("client_share, 21 times", Cost(site.connections, unit="connections"), Cost(2, unit="connections"))
    yield Row("server_share", site.call("server_share", runs=3), request("server-share"))
    revocation = request(f"revoke --identity {secrets.token_hex(32)}", runs=1)
    yield Row("revoke", site.call("revoke", runs=3), revocation)

    identities = [secrets.token_hex(32) for _ in range(stage.size(200, 2000))]
    (stage.folder / "identities").write_text("\n".join(identities))
    permit = request("time-permit --from-file identities --out permits", runs=1, each_of=len(identities))
    # Node.js optimises the module only once it is in use.
    site.call("time_permits", identities[:100])
    yield Row("permits", Cost(len(identities), unit="count"))
    yield Row("time_permits, for each", site.call("time_permits", identities, each_of=len(identities)), permit)

    site.call("open", "memory", "")
    enrolment = site.call("enrol", runs=3)
    sign_in = site.call("sign_in", runs=RUNS)
    yield Row("enrol, store in memory", enrolment)
    yield Row("a sign-in, store in memory", sign_in)
    floors = {"enrol": enrolment, "sign_in": sign_in, "renew_permits": permit}

    yield Row("devices in the store", Cost(stage.size(1000, 100_000), unit="count"))
    if has_sqlite:
        with closing(sqlite3.connect(stage.folder / "logins.db", isolation_level=None)) as file:
            yield from login_server(stage, site, "SqliteStore", "logins.db", file.execute, floors)

    url = f"postgresql://verifier@/login?host={Postgres(stage).folder}"
    with psycopg.connect(url, autocommit=True) as database:
        yield from login_server(stage, site, "PostgresStore", url, database.execute, floors)

        # The server then logs one line for each message of a new session.
        database.execute("ALTER ROLE verifier SET log_statement = 'all'")
    site.call("open", "PostgresStore", url)
    site.call("enrol")
    log = stage.folder / "postgres.log"
    log.write_text("")
    site.call("sign_in")
    trips = len(re.findall("LOG: +(statement|execute)", log.read_text()))
    yield Row("PostgresStore: a sign-in's round trips", Cost(trips, unit="trips"), Cost(10, unit="trips"))


def login_server(
    stage: Stage, site: Site, store: str, address: str, sql: Sql, floors: dict[str, Cost]
) -> Iterator[Row]:
    site.call("open", store, address)
    site.call("enrol")
    due = copy_device(sql, stage.size(1000, 100_000))[: stage.size(100, 1000)]

    yield Row(f"{store}: enrol", site.call("enrol", runs=3), floors["enrol"])
    yield Row(f"{store}: a sign-in", site.call("sign_in", runs=RUNS), floors["sign_in"])
    read = site.call("get", runs=RUNS)
    yield Row(f"{store}: the first call of devices", site.call("devices", "user7"))
    yield Row(f"{store}: devices", site.call("devices", "user7", runs=3), read)

    before = site.syncs()
    renewal = site.call("renew_permits", due, each_of=len(due))
    renewed = site.syncs()
    yield Row(f"{store}: renew_permits, for each", renewal, floors["renew_permits"])

    # PostgreSQL syncs in its own processes.
    if store == "SqliteStore":
        site.call("sign_in")
        yield Row(f"{store}: a sign-in's syncs", Cost(site.syncs() - renewed, unit="syncs"), Cost(4, unit="syncs"))
        batches = Cost(-(-len(due) // 256), unit="syncs")
        yield Row(f"{store}: all syncs of renew_permits", Cost(renewed - before, unit="syncs"), batches)


def copy_device(sql: Sql, count: int) -> list[str]:
    """Gives `count` users a copy of the store's one device, with yesterday's permits. Returns the identities."""
    today = int(time.time()) // 86_400
    # The multiplication scatters the keys over the index, as hashes would be.
    first, step, modulus, rest = 1_000_000, 7919, 8_999_981, "0" * 57
    for kind, old, new in [("device:", '"ann"', """'"user' || n || '"'"""), ("permits:", today, f"'{today - 1}'")]:
        sql(f"""WITH RECURSIVE numbers(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {count})
            INSERT INTO kept (key, value)
            SELECT '{kind}' || ({first} + n * {step} % {modulus}) || '{rest}', replace(value, '{old}', {new})
            FROM numbers, (SELECT value FROM kept WHERE key LIKE '{kind}%' LIMIT 1) AS model""")
    sql("ANALYZE kept")
    return [f"{first + n * step % modulus}{rest}" for n in range(1, count + 1)]


def own_time(stage: Stage, command: str, runs: int = 1) -> Cost:
    """The cost of a command without that of the D-TAs."""
    return stage.time(command, runs, servers=False)
