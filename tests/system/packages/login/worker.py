"""Python's login servers for days.mjs, which sends one call a line, and is their store and their clock."""

import json
import re
import sys
import time
from datetime import datetime
from typing import Any

from dta_client import Client


def say(**message: object) -> None:
    print(json.dumps(message, default=lambda it: it.isoformat() if isinstance(it, datetime) else vars(it)), flush=True)


def snake_case(name: str) -> str:
    return re.sub("([A-Z])", r"_\1", name).lower()


class RemoteStore:
    def __getattr__(self, method: str) -> Any:
        def call(*arguments: object) -> Any:
            say(store=method, args=arguments)
            return json.loads(sys.stdin.readline())

        return call


ahead = 0
real_time = time.time
time.time = lambda: real_time() + ahead

servers = {}
for line in sys.stdin:
    ahead, number, method, arguments = json.loads(line)
    try:
        if method == "start":
            options = {snake_case(name): value for name, value in arguments[1].items()}
            servers[number] = Client(arguments[0]).login_server(RemoteStore(), **options)
            say()
        else:
            say(reply=getattr(servers[number], snake_case(method))(*arguments))
    except Exception as error:
        say(error={"name": type(error).__name__, "message": str(error), **vars(error)})
