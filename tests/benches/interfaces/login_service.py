"""The commands of a login service's operator, and the console's pages, on SQLite and on PostgreSQL."""

import os
import re
import shutil
import sqlite3
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from datetime import UTC, datetime, timedelta
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path

from measure import Cost, Row, median
from stage import Stage, free_port

LOGIN = "--root login"
ETC = "login/etc/dta/login"
WEEK_AGO = f"{datetime.now(UTC) - timedelta(days=7):%F}"

# Each of these should cost the same at both sizes. `{run}` is 0, 1 or 2, so each run changes another user.
COMMANDS = {
    "user add": "user add new{run} --email new{run}@example.org --group staff --no-mail",
    "user invite": "user invite user1{run} --no-mail",
    "user show": "user show user1{run}",
    "user sessions": "user sessions user1{run}",
    "user set --add-group, a new one": "user set user1{run} --add-group extra{run}",
    "user set --remove-group": "user set user1{run} --remove-group extra{run}",
    "user rename": "user rename user2{run} other2{run}",
    "user disable": "user disable user3{run}",
    "user enable": "user enable user3{run}",
    "user revoke": "user revoke user4{run} --all",
    "user remove": "user remove user5{run}",
    "user events": "user events",
    "user events NAME": "user events user1{run}",
    "app add": "app add app{run} --redirect https://app.example/ --group staff",
    "app set": "app set app{run} --name Other",
    "app new-secret": "app new-secret app{run}",
    "app list": "app list",
    "app remove": "app remove app{run}",
    "status": "status login",
}
PAGES = {
    "overview": "/",
    "users": "/users",
    "users, a search without a match": "/users?q=nobody",
    "users, locked": "/users?only=locked",
    "users, disabled": "/users?only=disabled",
    "users without a device": "/users?only=no-device",
    "one user": "/user?name=user10",
    "events": "/events",
    "events of a user": "/events?name=user10",
    "events of a day": f"/events?day={WEEK_AGO}",
    "events of a rare kind": "/events?what=locked",
    "events of a quiet application": "/events?app=quiet",
    "groups": "/groups",
    "one group": "/group?name=team7",
    "applications": "/apps",
    "new application": "/app/add",
}

# Version 1 of the database has no MACs, and every release restores it. Nobody needs a permit that the file lacks.
FILL = """
    PRAGMA application_id = 0x4454414c; PRAGMA user_version = 1;
    CREATE TEMP TABLE n (i INTEGER PRIMARY KEY);
    WITH RECURSIVE up (i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM up WHERE i < {events})
        INSERT INTO n SELECT i FROM up;

    INSERT INTO user SELECT lower(hex(randomblob(16))), 'user' || i, 'user' || i, 'user' || i || '@example.com',
        json_array('staff', 'team' || (i % 200), 'site' || (i % 13), 'project' || (i % 97)), NULL, NULL
        FROM n WHERE i <= {users};
    INSERT INTO device SELECT lower(hex(randomblob(32))), id, 'phone', '{master}', 'operator', {now} - 8000000, {now},
        0, iif(rowid < 4, 'locked', 'active'), 0 FROM user;
    INSERT INTO permit SELECT identity, {now} / 86400 + i - 1, randomblob(48) FROM device, n WHERE i <= 3 ORDER BY 1, 2;

    DROP INDEX event_by_time;
    INSERT INTO event SELECT {now} - 7700000 + 7700000 * i / {events},
        CASE WHEN i <= 3 THEN 'locked' WHEN i % 50 = 0 THEN 'wrong-pin' WHEN i % 2 THEN 'token' ELSE 'login' END,
        user, identity, CASE WHEN i = 5 THEN 'quiet' WHEN i % 2 THEN 'busy' END, '192.0.2.' || (i % 250)
        FROM n CROSS JOIN device ON device.rowid = 1 + i * 7919 % {users};
    CREATE INDEX event_by_time ON event (at);
"""


def on_sqlite(stage: Stage) -> Iterator[Row]:
    start_login(stage)
    yield from measure_login(stage, None)


def on_postgres(stage: Stage) -> Iterator[Row]:
    postgres = Postgres(stage)
    start_login(stage, f"--database 'postgres://verifier@/login?host={postgres.folder}'")
    yield from measure_login(stage, postgres)


def start_login(stage: Stage, setup_flags: str = "", scheme: str = "http") -> str:
    """Starts the instance `login` on two new D-TAs, and returns its issuer. It has no users."""
    for name in ("east", "west"):
        stage.found_dta(name)
    customer = stage.add_customer("site", "east", "west")

    port = free_port()
    stage.run(f"""
        dta setup login --root "$PWD/login" --issuer {scheme}://localhost:{port} --customer {customer} {setup_flags}
        sed -i /^monitor_listen/d {ETC}/*.toml""")
    stage.start_roles("login", "verifier", "portal")
    return f"{scheme}://localhost:{port}"


def enrol(stage: Stage, name: str, flags: str = "") -> None:
    """Adds a user with the device `NAME.device`, whose PIN is in the file `pin`."""
    stage.run(f"""
        umask 077
        echo 904711 >pin
        dta user add {name} {flags} --no-mail {LOGIN} >invitation
        dta device enroll --invitation invitation --device {name}.device --pin-file pin""")


def measure_login(stage: Stage, postgres: Postgres | None) -> Iterator[Row]:
    enrol(stage, "sample")
    stage.run(f"dta backup login --out sample.db {LOGIN}")
    yield from measure_import(stage)

    users, events = stage.size(10_000, 100_000), stage.size(100_000, 1_000_000)
    yield Row("users, each with a device", Cost(users, unit="count"))
    yield Row("events", Cost(events, unit="count"))
    floors = fill(stage, users, events)
    file_floor = stage.time("openssl sha256 many.db")
    yield Row("restore, from version 1", restore(stage, postgres, "many.db"), file_floor)
    yield Row("the verifier's start", start_verifier(stage))

    console = Console(stage)
    for name, command in COMMANDS.items():
        yield Row(name, stage.time(f"dta {command} {LOGIN}", runs=3), stage.start_floor)
    yield Row("user list", stage.time(f"dta user list {LOGIN}"), floors["users"])
    yield Row("user events, of a week", stage.time(f"dta user events --since {WEEK_AGO} {LOGIN}"), floors["week"])

    page_floor = console.time("/add")
    for name, path in PAGES.items():
        yield Row(f"console: {name}", console.time(path), page_floor)

    backup = stage.time(f"dta backup login --out night.db {LOGIN}")
    file_floor = stage.time("openssl sha256 night.db")
    yield Row("backup", backup, file_floor)
    yield Row("restore", restore(stage, postgres, "night.db"), file_floor)


def measure_import(stage: Stage) -> Iterator[Row]:
    users = stage.size(2_000, 20_000)
    lines = (f'user{i},user{i}@example.com,"staff,team{i % 200},site{i % 13},project{i % 97}"' for i in range(users))
    (stage.folder / "users.csv").write_text("\n".join(["name,email,groups", "sample,,", *lines]))

    yield Row("users in an import", Cost(users, unit="count"))
    floor = stage.time(f"dta user import users.csv --dry-run {LOGIN}")
    yield Row("user import --dry-run", floor)
    for name in ("user import, all new", "user import, no change"):
        yield Row(name, stage.time(f"dta user import users.csv --no-mail {LOGIN}"), floor)


def fill(stage: Stage, users: int, events: int) -> dict[str, Cost]:
    """Writes `many.db`, and returns what SQLite needs to read its users, and a week of its events."""
    with closing(sqlite3.connect(stage.folder / "sample.db")) as sample:
        [master] = sample.execute("SELECT master FROM device").fetchone()
    schema = (stage.build.source / "login/core/src/store/schema_1.sql").read_text()
    now = int(time.time())

    with closing(sqlite3.connect(stage.folder / "many.db")) as many:
        many.executescript("PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -500000")
        many.executescript(schema + FILL.format(users=users, events=events, master=master, now=now))

        def read(query: str) -> Cost:
            began = time.process_time()
            many.execute(query).fetchall()
            return Cost((time.process_time() - began) * 1000)

        return {
            "users": read("SELECT * FROM user JOIN device ON user = id ORDER BY folded"),
            "week": read(f"SELECT event.*, name FROM event JOIN user ON user = id WHERE at > {now} - 7 * 86400"),
        }


def restore(stage: Stage, postgres: Postgres | None, file: str) -> Cost:
    stage.stop("login-verifier")
    if postgres:
        postgres.run("postgres", "DROP DATABASE login", "CREATE DATABASE login")
    else:
        # A restore would otherwise compare each user with the database that it replaces.
        for path in stage.folder.glob("login/var/lib/**/login.db*"):
            path.unlink()
    cost = stage.time(f"dta restore {file} --yes {LOGIN}")
    if postgres:
        postgres.run("login", "VACUUM ANALYZE", "CHECKPOINT")
    return cost


def start_verifier(stage: Stage) -> Cost:
    def start() -> Cost:
        stage.start_roles("login", "verifier")
        return stage.cost_since_start("login-verifier")

    cost = stage.with_servers(start)
    # After a restore, sign-ins wait for the D-TAs' revocations, and in some releases for an operator.
    stage.run(f"""
        dta login acknowledge --yes {LOGIN} || true
        for _ in $(seq 40); do dta status login {LOGIN} && exit; sleep 0.5; done
        exit 1""")
    return cost


class Postgres:
    """A cluster with the default settings, but without autovacuum, whose work would count for some command."""

    def __init__(self, stage: Stage) -> None:
        self.stage, self.folder = stage, stage.folder / "postgres"
        initdb = shutil.which("initdb") or max(Path("/usr/lib/postgresql").glob("*/bin/initdb"), default=None)
        if not initdb:
            raise RuntimeError("PostgreSQL is not installed")
        self.programs = Path(initdb).resolve().parent

        # PostgreSQL does not run as root.
        user = "postgres" if os.getuid() == 0 else None
        self.folder.mkdir()
        if user:
            stage.folder.chmod(0o711)
            shutil.chown(self.folder, user)
        create = f"{self.programs}/initdb -D {self.folder}/data -U verifier -A trust -E UTF8 --locale C --no-sync"
        serve = f"{self.programs}/postgres -D {self.folder}/data -k {self.folder} -h '' -c autovacuum=off"
        ready = f"{self.programs}/pg_isready -h {self.folder}"
        stage.start("postgres", f'sh -c "{create} && exec {serve}"', ready, user)
        self.run("postgres", "CREATE DATABASE login")

    def run(self, database: str, *statements: str) -> None:
        commands = " ".join(f"-c '{statement}'" for statement in statements)
        self.stage.run(f"{self.programs}/psql -qX -h {self.folder} -U verifier {commands} {database}")


class Console:
    """The console, with an administrator signed in.

    `dta device login` keeps no cookie of ours. So the console's public address belongs to a server that only prints
    the address with the code, and the console listens elsewhere, as behind a reverse proxy.
    """

    def __init__(self, stage: Stage) -> None:
        self.stage, self.port = stage, free_port()
        self.cookies: dict[str, str] = {}
        front = stage.cleanup.enter_context(HTTPServer(("127.0.0.1", 0), PathEcho))
        self.host = f"localhost:{front.server_port}"

        verifier = stage.etc("login") / "verifier.toml"
        settings = verifier.read_text()
        verifier.write_text(f'help_desk.group = "helpdesk"\nhelp_desk.admin_group = "admins"\n{settings}')
        lines = [f'listen = "127.0.0.1:{self.port}"', f'url = "http://{self.host}"']
        lines += re.findall(r"^issuer = .*", settings, re.MULTILINE)
        [sockets] = re.findall(r'^operator_socket = "(.*)/operator.sock"', settings, re.MULTILINE)
        lines.append(f'verifier_socket = "{sockets}/console.sock"')
        (stage.etc("login") / "console.toml").write_text("\n".join(lines))

        stage.run(f"dta app add console --public --group admins --redirect http://{self.host}/ {LOGIN}")
        stage.start_roles("login", "console")
        enrol(stage, "zoe", "--group admins")

        threading.Thread(target=front.handle_request, daemon=True).start()
        page = stage.run(f"dta device login --device zoe.device --pin-file pin --at '{self.get('/', 303)}'")
        self.get(page[page.index("/?") :].split()[0], 303)

    def time(self, path: str) -> Cost:
        def load() -> Cost:
            self.get(path, 200)
            return Cost(0)

        return median(3, lambda _: self.stage.with_servers(load))

    def get(self, path: str, status: int) -> str:
        """Returns the answer's `Location`."""
        cookies = "; ".join(f"{name}={value}" for name, value in self.cookies.items())
        with closing(HTTPConnection("127.0.0.1", self.port)) as connection:
            connection.request("GET", path, headers={"Host": self.host, "Cookie": cookies})
            answer = connection.getresponse()
            body = answer.read().decode()
        if answer.status != status:
            raise RuntimeError(f"the console answered {answer.status} for {path}:\n{body[-2000:]}")

        for cookie in answer.headers.get_all("Set-Cookie", []):
            name, _, value = cookie.partition(";")[0].partition("=")
            self.cookies[name] = value
        return answer.headers.get("Location", "")


class PathEcho(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response_only(200)
        self.end_headers()
        self.wfile.write(self.path.encode())
