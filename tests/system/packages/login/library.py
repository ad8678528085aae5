"""What the example's HTTP cannot show of the Python package."""

import json
import pickle
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import TestCase, mock

from dta_client import Client, ConfigError, LoginRefused, Refused, StoreError, Unavailable, Unverified, _login, _mpin
from dta_client.testing import TestDevice, send_to

check = TestCase()


def refusal(call: Callable[[Any], object], message: object) -> str:
    with check.assertRaises(LoginRefused) as caught:
        call(message)
    assert (caught.exception.identity, caught.exception.user) == (device.identity, "ann")
    return caught.exception.reason


class Store(dict[str, Any]):
    def set(self, key: str, value: str, seconds: int | None) -> None:
        self[key] = value

    def take(self, key: str) -> Any:
        return self.pop(key, None)

    def increment(self, key: str) -> Any:
        self[key] = self.get(key, 0) + 1
        return self[key]


# The signing key comes from memory, and the file names none.
lines = Path("customer.toml").read_text().splitlines(keepends=True)
Path("keyless.toml").write_text("".join(line for line in lines if not line.startswith("key_file")))
check.assertRaisesRegex(ConfigError, "'key_file' is missing", Client, "keyless.toml")
check.assertRaisesRegex(ConfigError, "^signing_key: expected a private", Client, "keyless.toml", signing_key="no key")
client = Client("keyless.toml", signing_key=Path("customer.key").read_text())

# The server share of a customer for machines is public.
machines = Path("customer.toml").read_text().replace('customer = "acme"', 'customer = "acme-machines"')
Path("machines.toml").write_text(machines)
check.assertRaisesRegex(ConfigError, "its server share is public", Client("machines.toml").login_server, Store())

# Every error survives pickling, with its members.
for error in [
    ConfigError("a file"),
    Unavailable("east", "no answer"),
    Unverified("east", "a proof"),
    Refused("east", type="wrong-day", detail="too late", status=403, retry_after=7, signed=True),
    LoginRefused("wrong-pin", "the PIN is wrong", 2),
]:
    copy = pickle.loads(pickle.dumps(error))
    assert (type(copy), str(copy), vars(copy)) == (type(error), str(error), vars(error))

store = Store()
logins = client.login_server(store)
check.assertRaisesRegex(TypeError, "no method scan; add it, or pass renew", logins.renew_permits)
send = send_to(logins, "ann")
device = TestDevice.enrol("4711", send)
assert logins.verify(device.answer("4711")).user == "ann"

# No pairing is computed unless the store has counted the try.
for broken, raised in [(mock.Mock(side_effect=OSError), OSError), (mock.Mock(return_value=None), TypeError)]:
    with (
        mock.patch.object(store, "increment", broken),
        mock.patch.object(_login, "mpin", wraps=_mpin.mpin) as spy,
    ):
        check.assertRaises(raised, logins.verify, device.answer("4711"))
    assert [call.args[0] for call in spy.call_args_list] == ["check-answer"]

# A challenge expires, even if the store keeps it.
late = device.answer("4711")
key = f"challenge:{late['login']}"
store[key] = json.dumps(json.loads(store[key]) | {"expires": int(time.time()) - 1})
assert refusal(logins.verify, late) == "expired"

# An async method is refused at the start. If a plain function hides it, it is refused at its first call.
for method in ("get", "set", "take", "increment"):
    with mock.patch.object(store, method, mock.AsyncMock()):
        check.assertRaisesRegex(TypeError, f"{method} is async", client.login_server, store)
    with mock.patch.object(store, method, lambda *_: mock.AsyncMock()()):
        check.assertRaisesRegex(TypeError, f"{method} is async", lambda: TestDevice.enrol("4711", send).log_in("4711"))

# A store may return bytes, as Redis does.
with mock.patch.object(store, "get", lambda key: store[key].encode()):
    assert isinstance(logins.permit({"identity": device.identity})["permit"], str)


def revoke_meanwhile(_: str) -> int:
    logins.revoke(device.identity)
    return 1


# A revocation also stops an answer that is being checked.
with mock.patch.object(store, "increment", revoke_meanwhile):
    assert refusal(logins.verify, device.answer("4711")) == "unknown-device"

# A store that has rolled a wrong PIN back gets no further one checked.
device = TestDevice.enrol("4711", send)
with mock.patch.object(store, "increment", return_value=1):
    assert refusal(device.log_in, "4712") == "wrong-pin"
    check.assertRaisesRegex(StoreError, "rolled back", device.log_in, "4711")

# A restored store costs a right PIN no try.
device = TestDevice.enrol("4711", send)
backup = dict(store)
assert [refusal(device.log_in, "4712") for _ in range(2)] == ["wrong-pin"] * 2
store.clear()
store.update(backup)
check.assertRaisesRegex(StoreError, "restored", device.log_in, "4711")
assert f"tries:{device.identity}" not in store
device.log_in("4711")

# A client goes on working after gevent has patched the process, as in a worker of `gunicorn --preload`.
worker = """if True:
    from dta_client import Client
    client = Client()
    share = client.server_share()
    import gevent.monkey
    gevent.monkey.patch_all()
    assert gevent.spawn(client.server_share).get() == share"""
subprocess.run([sys.executable, "-W", "ignore", "-c", worker], check=True)
