"""The PIN page in Chromium: its bytes, and the time that a user waits on a slow link."""

import json
import shlex
import shutil
from collections.abc import Iterator
from pathlib import Path
from statistics import median
from urllib.parse import urlencode

from login_service import LOGIN, start_login
from measure import Cost, Row
from stage import Stage, free_port

KBITS_A_SECOND = 400
LATENCY_MS = 400
WAITING = "ms waiting"


def pin_page(stage: Stage) -> Iterator[Row]:
    chromium = shutil.which("chromium-headless-shell") or shutil.which("chromium")
    if not chromium:
        raise RuntimeError("Chromium is not installed")

    # Browsers use HTTP/2 only with TLS.
    issuer = start_login(stage, "--self-signed", "https")
    users = stage.size(1000, 10_000)
    (stage.folder / "users.csv").write_text("\n".join(["name", *(f"user{number}" for number in range(users))]))
    back = f"http://localhost:{free_port()}/back"
    stage.run(f"dta user import users.csv --no-mail {LOGIN}; dta app add wiki --redirect {back} {LOGIN}")
    invitation = stage.run(f"dta user add ann --no-mail {LOGIN}").strip()

    request = {"client_id": "wiki", "redirect_uri": back, "response_type": "code", "scope": "openid", "prompt": "login"}
    words = [Path(__file__).resolve().with_name("pin-page.mjs"), chromium, stage.etc("login") / "tls.pem", invitation]
    words += [f"{issuer}/authorize?{urlencode(request)}", KBITS_A_SECOND, LATENCY_MS]
    measured = json.loads(stage.run(f"node {shlex.join(map(str, words))}"))
    later = {name: median(visit[name] for visit in measured["later"]) for name in measured["later"][0]}

    yield Row("users", Cost(users, unit="count"))
    yield Row("the first visit", Cost(measured["first"]["bytes"], unit="bytes"))
    yield Row("a sign-in, until the PIN pad", Cost(later["bytes"], unit="bytes"))
    yield Row("its requests", Cost(later["requests"], unit="count"))

    # The rounds are the page, its scripts, and what they ask for.
    floor = 3 * LATENCY_MS + later["bytes"] * 8 / KBITS_A_SECOND
    link = f"at {KBITS_A_SECOND} kbit/s and {LATENCY_MS} ms"
    yield Row(f"the PIN pad, {link}", Cost(later["pad"], unit=WAITING), Cost(floor, unit=WAITING))
    # The rounds are the challenge and the answer.
    floor = 2 * LATENCY_MS
    yield Row(
        f"from Enter to the application, {link}", Cost(later["application"], unit=WAITING), Cost(floor, unit=WAITING)
    )
