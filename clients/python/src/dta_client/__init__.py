"""Fetches M-Pin shares and permits from D-TAs, verifies them and adds them, and checks sign-ins.

Every share is a secret: never log one.
"""

from ._client import Client, Encoding
from ._errors import ConfigError, DtaError, LoginRefused, Refused, Unavailable, Unverified
from ._identity import new_identity
from ._login import Device, EnrolledDevice, LoginServer, Renewal
from ._permit_chunk import Permit, Revoked
from ._postgres_store import PostgresStore
from ._sqlite_store import SqliteStore
from ._store import Store
from ._store_check import StoreError, check_store

__all__ = [
    "Client",
    "ConfigError",
    "Device",
    "DtaError",
    "Encoding",
    "EnrolledDevice",
    "LoginRefused",
    "LoginServer",
    "Permit",
    "PostgresStore",
    "Refused",
    "Renewal",
    "Revoked",
    "SqliteStore",
    "Store",
    "StoreError",
    "Unavailable",
    "Unverified",
    "check_store",
    "new_identity",
]
