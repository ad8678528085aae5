"""A site with a PIN login, in Python. docs/reference/building/own-login.md explains it.

dta dev -- python server.py
python server.py CUSTOMER.TOML [PORT]

LOGIN_DATABASE may name a PostgreSQL database by its URL. That needs the package's extra `postgres`.
BROWSER_LIBRARY names the folder `src` of the JavaScript package, if this file is not in the checkout.
"""

import json
import os
import re
import secrets
import sys
import traceback
from contextlib import suppress
from dataclasses import asdict
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

from dta_client import Client, Device, LoginRefused, PostgresStore, SqliteStore

config = sys.argv[1] if len(sys.argv) > 1 else os.environ.get("DTA_CUSTOMER_CONFIG", "customer.toml")
port = int(sys.argv[2]) if len(sys.argv) > 2 else 8080

# The SQLite file lies beside customer.toml, so `dta dev` removes the devices together with their master key.
database = os.environ.get("LOGIN_DATABASE")
store = PostgresStore(database) if database else SqliteStore(Path(config).with_name("example-login.db"))

# The site starts even while a D-TA is locked. Logins then fail as unavailable, until the server share has come.
logins = Client(config).login_server(store, wait=False)

# Whoever enrols becomes that user. A real site mails each user an invitation that works once.
invitation = secrets.token_urlsafe()
invitations = {invitation: "alice@example.com"}
sessions: dict[str, Device] = {}

# The page, and the browser's part of the JavaScript package.
here = Path(__file__).parent
library = Path(os.environ.get("BROWSER_LIBRARY", here / "../../../clients/javascript/src"))
files = {"/": (here / "index.html").read_bytes(), "/page.js": (here / "page.js").read_bytes()}
for name in ["browser.js", "wasm.js", "page-wasm.js"]:
    files[f"/dta-client/{name}"] = (library / name).read_bytes()


class Site(BaseHTTPRequestHandler):
    new_session: str | None = None

    def act(self) -> tuple[int, object]:
        message = self.read_json()
        match self.path:
            case "/enrol":
                user = invitations.get(self.headers.get("x-invitation", ""))
                if not user:
                    return 403, {"message": "open the link that the server has printed"}
                return 200, logins.enrol(user, message)
            case "/permit":
                return 200, logins.permit(message)
            case "/challenge":
                return 200, logins.challenge(message)
            case "/verify":
                device = logins.verify(message)
                self.new_session = secrets.token_urlsafe()
                sessions[self.new_session] = device
                return 200, asdict(device)
            case "/revoke":
                cookie = re.search(r"\bsession=([\w-]+)", self.headers.get("cookie", ""))
                if not cookie or cookie[1] not in sessions:
                    return 403, {"message": "sign in first"}
                logins.revoke(sessions[cookie[1]].identity)
                return 200, asdict(sessions.pop(cookie[1]))
            case _:
                return 404, {"message": "there is no such step"}

    def read_json(self) -> Any:
        """A form on another site cannot send this content type."""
        with suppress(ValueError, RecursionError):
            length = int(self.headers.get("content-length", ""))
            if self.headers["content-type"] == "application/json" and 0 <= length <= 4096:
                return json.loads(self.rfile.read(length))
        raise LoginRefused("malformed", "expected JSON of at most 4096 bytes")

    def do_POST(self) -> None:
        try:
            status, reply = self.act()
        except LoginRefused as error:
            status, reply = 403, {"message": str(error), "reason": error.reason, "triesLeft": error.tries_left}
        except Exception:
            traceback.print_exc()
            status, reply = 503, {"message": "the server has failed; try again later"}
        self.respond(status, "application/json", json.dumps(reply).encode())

    def do_GET(self) -> None:
        kind = "text/html" if self.path == "/" else "text/javascript"
        self.respond(200 if self.path in files else 404, kind, files.get(self.path, b""))

    def respond(self, status: int, kind: str, body: bytes) -> None:
        self.send_response_only(status)
        self.send_header("content-type", kind)
        self.send_header("cache-control", "no-store")
        if self.new_session:
            self.send_header("set-cookie", f"session={self.new_session}; HttpOnly; SameSite=Strict")
        self.end_headers()
        self.wfile.write(body)


ThreadingHTTPServer.request_queue_size = 128
server = ThreadingHTTPServer(("127.0.0.1", port), Site)
print(f"Open http://localhost:{server.server_port}/#{invitation}", flush=True)
with suppress(KeyboardInterrupt):
    server.serve_forever()
