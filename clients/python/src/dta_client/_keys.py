"""Ed25519 and P-256 keys behind one interface."""

from base64 import b64decode, urlsafe_b64encode
from hashlib import sha256

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, ed25519, utils

PublicKey = ed25519.Ed25519PublicKey | ec.EllipticCurvePublicKey
PrivateKey = ed25519.Ed25519PrivateKey | ec.EllipticCurvePrivateKey

_ECDSA = ec.ECDSA(hashes.SHA256())


def private_key(pem: bytes) -> PrivateKey:
    if b"ENCRYPTED" in pem:
        raise ValueError("it is encrypted; try: openssl pkey -in FILE -out FILE.plain")
    load = serialization.load_ssh_private_key if b"OPENSSH" in pem else serialization.load_pem_private_key
    key = load(pem, None)
    if isinstance(key, ed25519.Ed25519PrivateKey):
        return key
    if isinstance(key, ec.EllipticCurvePrivateKey) and isinstance(key.curve, ec.SECP256R1):
        return key
    raise ValueError("it is neither an Ed25519 nor a P-256 key; try: dta request new-key --out new.key")


def node_key(text: str) -> PublicKey:
    """A verifier key, NAME+HASH+BASE64(01 || key), or PEM for P-256."""
    if text.startswith("-----BEGIN"):
        key = serialization.load_pem_public_key(text.encode())
        if isinstance(key, ec.EllipticCurvePublicKey):
            return key
    elif text.count("+") >= 2:
        name, digest, encoded = text.split("+", 2)
        typed = b64decode(encoded)
        if sha256(f"{name}\n".encode() + typed).hexdigest()[:8] == digest:
            return ed25519.Ed25519PublicKey.from_public_bytes(typed[1:])
    raise ValueError("a node key is malformed; copy it exactly as the operators published it")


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
