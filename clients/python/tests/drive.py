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
        print(client.revoke(words[0], on_lacking=lambda dta, reason: print(f"{dta} lacks it: {reason}")))
    elif call == "everything":
        print(client.client_share(words[1], encoding="milagro").hex())
        print(client.server_share().hex())
        for permit in client.time_permits(words[1:], first_day=date.fromisoformat(words[0])):
            print(permit.share.hex() if isinstance(permit, Permit) else f"revoked at {permit.dta}")
        for dta, reason in client.troubles().items():
            print(f"without {dta}: {reason}")
    else:
        for permit in client.time_permits(words[1:], first_day=date.fromisoformat(words[0]), days=2, at_once=4):
            print(permit.share.hex() if isinstance(permit, Permit) else f"revoked at {permit.dta}")
except (ConfigError, DtaError) as error:
    sys.exit(f"{type(error).__name__}: {error}")
