"""Ed25519 and P-256 keys behind one interface."""

import re
from base64 import b64decode, b64encode, urlsafe_b64encode
from contextlib import suppress
from hashlib import sha256

from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils

from ._mpin import mpin

PublicKey = ed25519.Ed25519PublicKey | ec.EllipticCurvePublicKey
PrivateKey = ed25519.Ed25519PrivateKey | ec.EllipticCurvePrivateKey

_ECDSA = ec.ECDSA(hashes.SHA256())


def pem_blocks(file: bytes, label: str) -> list[bytes]:
    """The content of each block whose label matches, in any text encoding. A file that is not text has none."""
    try:
        text = mpin("text", file).decode()
    except ValueError:
        return []
    return [b64decode(body) for body in re.findall(f"-----BEGIN {label}-----(.*?)-----END ", text, re.DOTALL)]


def private_key(file: bytes) -> PrivateKey:
    """PKCS#8 or SEC 1, as PEM or DER; or OpenSSH."""
    if b"ENCRYPTED" in file:
        raise ValueError("it is encrypted; try: openssl pkey -in FILE -out FILE.plain")
    content, *_ = pem_blocks(file, "[A-Z ]*PRIVATE KEY") or [file]
    with suppress(ValueError, TypeError, UnsupportedAlgorithm):
        key: object
        if content.startswith(b"openssh-key-v1"):
            label = "OPENSSH PRIVATE KEY"
            pem = f"-----BEGIN {label}-----\n{b64encode(content).decode()}\n-----END {label}-----\n"
            key = serialization.load_ssh_private_key(pem.encode(), None)
        else:
            key = serialization.load_der_private_key(content, None)
        if isinstance(key, ed25519.Ed25519PrivateKey):
            return key
        if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP256R1):
            return key
    raise ValueError(
        "expected a private Ed25519 or P-256 key that is not encrypted; try: dta request new-key --out new.key"
    )


def verifier_key(text: str) -> PublicKey:
    """NAME+HASH+BASE64(01 || key)"""
    with suppress(ValueError):
        name, digest, encoded = text.split("+", 2)
        typed = b64decode(encoded)
        if typed[:1] == b"\1" and sha256(f"{name}\n".encode() + typed).hexdigest()[:8] == digest:
            return ed25519.Ed25519PublicKey.from_public_bytes(typed[1:])
    raise ValueError("expected a verifier key; copy it exactly as the operators published it")


def p256_key(pem: str) -> PublicKey:
    with suppress(ValueError, UnsupportedAlgorithm):
        key = serialization.load_pem_public_key(pem.encode())
        if isinstance(key, ec.EllipticCurvePublicKey) and isinstance(key.curve, ec.SECP256R1):
            return key
    raise ValueError("expected a P-256 key as PEM; copy it exactly as the operators published it")


def keyid(key: PublicKey) -> str:
    der = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return urlsafe_b64encode(sha256(der).digest()).decode()[:22]


def algorithm(key: PrivateKey) -> str:
    return "ed25519" if isinstance(key, ed25519.Ed25519PrivateKey) else "ecdsa-p256-sha256"


def sign(key: PrivateKey, message: str) -> bytes:
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return key.sign(message.encode())
    return b"".join(half.to_bytes(32, "big") for half in utils.decode_dss_signature(key.sign(message.encode(), _ECDSA)))


def has_signed(key: PublicKey, message: str, signature: bytes) -> bool:
    """A P-256 signature is r || s, or DER in checkpoints."""
    try:
        if isinstance(key, ed25519.Ed25519PublicKey):
            key.verify(signature, message.encode())
            return True
        if len(signature) == 64:
            r, s = int.from_bytes(signature[:32], "big"), int.from_bytes(signature[32:], "big")
            signature = utils.encode_dss_signature(r, s)
        key.verify(signature, message.encode(), _ECDSA)
    except InvalidSignature:
        return False
    return True
