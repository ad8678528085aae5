"""TLS 1.3 to D-TAs. OpenSSL verifies; docs/reference/building/clients.md says where that differs from `dta request`."""

import socket
import ssl

# Few files need this module, and it would slow every start.
lazy from cryptography import x509

from ._keys import pem_blocks


class Distrusted(OSError):
    """The peer's certificate or protocol is refused, and would be refused again."""


class Roots:
    """The CAs that a D-TA's certificate may come from: those in a file, or else the system's."""

    def __init__(self, ca_file: bytes | None) -> None:
        self._ca_file = ca_file
        self._context = _context(ca_file)

    def context(self) -> ssl.SSLContext:
        # With `gunicorn --preload`, gevent replaces this class after the start, and an older context then fails.
        if type(self._context) is not ssl.SSLContext:
            self._context = _context(self._ca_file)
        return self._context


def _context(ca_file: bytes | None) -> ssl.SSLContext:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.minimum_version = ssl.TLSVersion.TLSv1_3
    tls.hostname_checks_common_name = False
    if ca_file is None:
        tls.load_default_certs()
        return tls
    certificates = pem_blocks(ca_file, "CERTIFICATE")
    if not certificates:
        raise ValueError("expected at least one PEM certificate")
    # A chain may end at an issuing CA. This flag would also let it end at a server's certificate without its issuer.
    tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
    for der in certificates:
        if _is_ca(der) or _is_self_issued(der):
            tls.load_verify_locations(cadata=der)
    return tls


def handshake(tcp: socket.socket, roots: Roots, host: str) -> ssl.SSLSocket:
    try:
        return roots.context().wrap_socket(tcp, server_hostname=host.removesuffix("."))
    except ssl.SSLEOFError, ssl.SSLSyscallError, ssl.SSLZeroReturnError:
        raise
    except ssl.SSLError as error:
        raise Distrusted(f"the TLS handshake failed: {error}; check `url` and `ca_file` in customer.toml") from error


def _is_ca(der: bytes) -> bool:
    """Asks OpenSSL, because `cryptography` refuses to parse some public roots."""
    store = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    store.load_verify_locations(cadata=der)
    return store.cert_store_stats()["x509_ca"] > 0


def _is_self_issued(der: bytes) -> bool:
    certificate = x509.load_der_x509_certificate(der)
    return certificate.issuer == certificate.subject
