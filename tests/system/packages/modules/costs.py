"""What the Python package's calls cost, in calls of the module, connections, syncs and compilations."""

import ctypes
import os
import secrets
import socket
import sqlite3
import subprocess
import sys
import tempfile
import unittest
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path
from ssl import SSLSocket
from unittest.mock import patch

import wasmtime

from dta_client import Client, SqliteStore, _code_cache, _connection, _dial, _mpin, _permit_chunk
from dta_client.testing import TestDevice, send_to

IDENTITY = "5a" * 32


class Permits(unittest.TestCase):
    def test_a_chunk_from_all_dtas_takes_one_call(self) -> None:
        identities = [secrets.token_hex(32) for _ in range(12)]
        with patch.object(_permit_chunk, "mpin", wraps=_mpin.mpin) as module:
            self.assertEqual(len(list(Client().time_permits(identities, at_once=6))), 12)
        self.assertEqual(module.call_count, 2)


class Connections(unittest.TestCase):
    def setUp(self) -> None:
        self.dialled: list[SSLSocket] = []

        def dial(*arguments: object) -> SSLSocket:
            self.dialled.append(stream := _dial.dial(*arguments))  # type: ignore[arg-type]
            return stream

        patcher = patch("dta_client._http.dial", dial)
        patcher.start()
        self.addCleanup(patcher.stop)

        Path("once.toml").write_text(f"attempts = 1\n{Path('customer.toml').read_text()}")
        self.client = Client("once.toml")
        self.share = self.client.client_share(IDENTITY)

    def asks(self, times: int = 1) -> None:
        for _ in range(times):
            self.assertEqual(self.client.client_share(IDENTITY), self.share)

    def have_the_dtas_close(self) -> None:
        """A D-TA closes a connection whose client has stopped sending. Waits until both have."""
        for stream in self.dialled:
            with socket.socket(fileno=os.dup(stream.fileno())) as tcp:
                tcp.settimeout(60)
                tcp.shutdown(socket.SHUT_WR)
                tcp.recv(1, socket.MSG_PEEK)

    def test_each_dta_gets_one_connection(self) -> None:
        self.asks(5)
        self.assertEqual(len(self.dialled), 2)

    def test_threads_leave_one_connection_for_each_dta(self) -> None:
        with ThreadPoolExecutor(4) as threads:
            list(threads.map(self.asks, [2] * 4))
        self.assertEqual(sum(stream.fileno() >= 0 for stream in self.dialled), 2)

    def test_a_forked_process_leaves_its_parents_connections_alone(self) -> None:
        if not (child := os.fork()):
            try:
                self.asks()
                del self.client
            finally:
                os._exit(len(self.dialled))

        self.assertEqual(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]), 4)
        self.asks()
        self.assertEqual(len(self.dialled), 2)

    def test_a_closed_connection_gets_no_request(self) -> None:
        self.have_the_dtas_close()
        with patch("dta_client._http.exchange", wraps=_dial.exchange) as exchange:
            self.asks()
        self.assertEqual((exchange.call_count, len(self.dialled)), (2, 4))

    def test_a_connection_that_closes_as_it_is_used_costs_no_attempt(self) -> None:
        self.have_the_dtas_close()
        with patch.object(_connection, "_is_usable", return_value=True):
            self.asks()
        self.assertEqual(len(self.dialled), 4)

    def test_a_connection_that_was_idle_for_long_is_replaced(self) -> None:
        with patch.object(_connection, "_MAX_IDLE", 0):
            self.asks()
        self.assertEqual([stream.fileno() >= 0 for stream in self.dialled], [False, False, True, True])


class Syncs(unittest.TestCase):
    @contextmanager
    def syncs(self, expected: int) -> Iterator[None]:
        """syncs.c counts this thread's syncs. The calls to the D-TAs have their own threads."""
        count = ctypes.CDLL(None).syncs
        before = count()
        yield
        self.assertEqual(count() - before, expected)

    def test_a_sign_in_takes_four_syncs_and_a_batch_of_renewals_one(self) -> None:
        logins = Client().login_server(SqliteStore("logins.db"))
        device, *_ = [TestDevice.enrol("4711", send_to(logins, "ann")) for _ in range(3)]

        with self.syncs(1):
            answer = device.answer("4711")

        # The challenge's removal and the attempt are on the disk before the PIN is checked.
        with self.syncs(2), patch("dta_client._login.mpin", side_effect=[b"", InterruptedError]):
            self.assertRaises(InterruptedError, logins.verify, answer)

        # On PostgreSQL, `get` takes one round trip, and any other read takes three.
        with self.syncs(4), patch.object(SqliteStore, "get", autospec=True, side_effect=SqliteStore.get) as get:
            device.log_in("4711")
        self.assertEqual(get.call_count, 6)

        with closing(sqlite3.connect("logins.db", isolation_level=None)) as database:
            database.execute("DELETE FROM kept WHERE key LIKE 'permits:%'")
        with self.syncs(1):
            self.assertEqual(logins.renew_permits().renewed, 3)

    def test_a_subclass_sees_every_write(self) -> None:
        class Prefixed(SqliteStore):
            def get(self, key: str, /) -> str | None:
                return super().get(f"shop:{key}")

            def set(self, key: str, value: str, seconds: int | None = None, /) -> None:
                super().set(f"shop:{key}", value, seconds)

        store = Prefixed("prefixed.db")
        device = TestDevice.enrol("4711", send_to(Client().login_server(store, fetch_share=False), "ann"))
        self.assertEqual(sorted(store.scan("")), [f"shop:{kind}:{device.identity}" for kind in ("device", "permits")])


class MachineCode(unittest.TestCase):
    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.home = Path(folder.name)

        patcher = patch.dict(os.environ, XDG_CACHE_HOME=f"{self.home}/cache")
        patcher.start()
        self.addCleanup(patcher.stop)

        self.assertFalse(self.is_loaded())
        [self.file] = self.home.glob("cache/dta-client/*")

    def is_loaded(self) -> bool:
        """Whether a module comes from the cache. It must work either way."""
        store = wasmtime.Store()
        wasm = bytes(wasmtime.wat2wasm('(module (func (export "run")))'))
        with patch.object(wasmtime.Module, "deserialize", wraps=wasmtime.Module.deserialize) as deserialize:
            module = _code_cache.load_or_compile(store.engine, wasm)
        self.assertEqual([export.name for export in module.exports], ["run"])
        return deserialize.called

    def test_a_second_process_compiles_nothing(self) -> None:
        for change in ("pass", "del wasmtime.Module.__init__"):
            script = f"import dta_client, wasmtime; {change}; dta_client.Client()"
            subprocess.run([sys.executable, "-B", "-c", script], check=True)

    def test_nothing_is_loaded_from_a_path_that_others_can_write(self) -> None:
        for path in [self.file, *self.file.parents[:3]]:
            mode = path.stat().st_mode
            for writable in (0o020, 0o002):
                path.chmod(mode | writable)
                self.assertFalse(self.is_loaded(), path)
                path.chmod(mode)
            self.assertTrue(self.is_loaded(), path)

    def test_a_sticky_directory_may_lie_only_above_the_cache(self) -> None:
        self.home.chmod(0o1777)
        self.assertTrue(self.is_loaded())
        self.file.parent.chmod(0o1777)
        self.assertFalse(self.is_loaded())

    def test_a_link_is_judged_by_its_target(self) -> None:
        (self.home / "shared").mkdir()
        self.file.parent.rename(self.home / "shared/code")
        self.file.parent.symlink_to(self.home / "shared/code")
        self.assertTrue(self.is_loaded())
        (self.home / "shared").chmod(0o777)
        self.assertFalse(self.is_loaded())

    def test_another_users_cache_is_not_loaded(self) -> None:
        with patch("os.geteuid", return_value=47110):
            self.assertFalse(self.is_loaded())

    def test_root_neither_reads_nor_writes_in_another_users_home(self) -> None:
        os.chown(self.home, 47110, -1)
        self.assertFalse(self.is_loaded())
        with patch.dict(os.environ, XDG_CACHE_HOME=f"{self.home}/new"):
            self.assertFalse(self.is_loaded())
        self.assertEqual(os.listdir(self.home), ["cache"])

    def test_another_users_link_in_a_sticky_directory_is_not_followed(self) -> None:
        link = self.file.parent
        link.parent.chmod(0o1777)
        link.symlink_to(link.rename(self.home / "uploads"))
        self.assertTrue(self.is_loaded())
        os.lchown(link, 47110, -1)
        self.assertFalse(self.is_loaded())

    def test_a_damaged_file_is_replaced(self) -> None:
        self.file.write_bytes(self.file.read_bytes()[:-1] + b"?")
        self.assertEqual([self.is_loaded(), self.is_loaded()], [False, True])

    def test_code_that_wasmtime_refuses_is_replaced(self) -> None:
        _code_cache._write(self.file, b"from another release")
        self.is_loaded()
        self.assertNotIn(b"from another release", self.file.read_bytes())


unittest.main()
