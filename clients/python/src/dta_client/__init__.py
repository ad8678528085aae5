"""Fetches M-Pin shares and permits from D-TAs, verifies them and adds them.

Every share is a secret: never log one.
"""

from ._client import Client, Encoding, Permit, Revoked, new_identity
from ._errors import ConfigError, DtaError, Refused, Unavailable, Unverified

__all__ = [
    "Client",
    "ConfigError",
    "DtaError",
    "Encoding",
    "Permit",
    "Refused",
    "Revoked",
    "Unavailable",
    "Unverified",
    "new_identity",
]
