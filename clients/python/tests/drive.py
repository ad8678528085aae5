"""Runs a call for tests/system/packages, and prints the result in the same format as the JavaScript driver."""

import sys
from datetime import date

from dta_client import Client, ConfigError, DtaError, Permit

config, call, *words = sys.argv[1:]
try:
    client = Client(config)
    if call == "client-share":
        print(client.client_share(words[0], encoding="milagro").hex())
    elif call == "server-share":
        print(client.server_share(key=words[0]).hex())
    elif call == "revoke":
        print(client.revoke(words[0]))
    else:
        for permit in client.time_permits(words[1:], first_day=date.fromisoformat(words[0]), days=2, at_once=4):
            print(permit.share.hex() if isinstance(permit, Permit) else f"revoked at {permit.dta}")
except (ConfigError, DtaError) as error:
    sys.exit(f"{type(error).__name__}: {error}")
