"""Ed25519 and ECDSA on P-256, verified with the standard library alone: for `audit_reader.py`, and as slow as that."""

import hashlib


def sha(data):
    return hashlib.sha256(data).digest()


# --- Ed25519, RFC 8032 section 5.1 -------------------------------------------------------------------------------------------

P = 2**255 - 19
L = 2**252 + 27742317777372353535851937790883648493
D = -121665 * pow(121666, P - 2, P) % P
ROOT = pow(2, (P - 1) // 4, P)


def point_add(a, b):
    x = (a[1] - a[0]) * (b[1] - b[0]) % P
    y = (a[1] + a[0]) * (b[1] + b[0]) % P
    t = 2 * a[3] * b[3] * D % P
    z = 2 * a[2] * b[2] % P
    e, f, g, h = y - x, z - t, z + t, y + x
    return e * f % P, g * h % P, f * g % P, e * h % P


def multiply(add, nothing, scalar, point):
    """By doubling and adding, on either curve."""
    result = nothing
    while scalar:
        if scalar & 1:
            result = add(result, point)
        point = add(point, point)
        scalar >>= 1
    return result


def point_mul(scalar, point):
    return multiply(point_add, (0, 1, 1, 0), scalar, point)


def decompress(data):
    y = int.from_bytes(data, "little")
    sign, y = y >> 255, y & (1 << 255) - 1
    if y >= P:
        return None
    square = (y * y - 1) * pow(D * y * y + 1, P - 2, P) % P
    x = pow(square, (P + 3) // 8, P)
    if (x * x - square) % P:
        x = x * ROOT % P
    if (x * x - square) % P or (x == 0 and sign):
        return None
    if x & 1 != sign:
        x = P - x
    return x, y, 1, x * y % P


BASE = decompress(bytes([0x58] + [0x66] * 31))


def ed25519_verify(key, message, signature):
    a, r = decompress(key), decompress(signature[:32])
    s = int.from_bytes(signature[32:], "little")
    if len(signature) != 64 or a is None or r is None or s >= L:
        return False
    h = int.from_bytes(hashlib.sha512(signature[:32] + key + message).digest(), "little") % L
    left, right = point_mul(s, BASE), point_add(r, point_mul(h, a))
    return (left[0] * right[2] - right[0] * left[2]) % P == 0 and (left[1] * right[2] - right[1] * left[2]) % P == 0


# --- ECDSA on P-256 with SHA-256, FIPS 186-5 section 6.4.2 ---------------------------------------------------------------------

Q = 2**256 - 2**224 + 2**192 + 2**96 - 1
N = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
B = 0x5AC635D8AA3A93E7B3EBBD55769886BC651D06B0CC53B0F63BCE3C3E27D2604B
G = (
    0x6B17D1F2E12C4247F8BCE6E563A440F277037D812DEB33A0F4A13945D898C296,
    0x4FE342E2FE1A7F9B8EE7EB4A7C0F9E162BCE33576B315ECECBB6406837BF51F5,
)
SPKI = bytes.fromhex("3059301306072a8648ce3d020106082a8648ce3d03010703420004")


def p256_add(a, b):
    """Affine; None is the point at infinity."""
    if a is None or b is None:
        return a or b
    if a[0] == b[0] and (a[1] + b[1]) % Q == 0:
        return None
    if a == b:
        slope = (3 * a[0] * a[0] - 3) * pow(2 * a[1], -1, Q) % Q
    else:
        slope = (b[1] - a[1]) * pow(b[0] - a[0], -1, Q) % Q
    x = (slope * slope - a[0] - b[0]) % Q
    return x, (slope * (a[0] - x) - a[1]) % Q


def p256_mul(scalar, point):
    return multiply(p256_add, None, scalar, point)


def der_integers(data):
    """The two integers of a SEQUENCE, each in its one and shortest form."""
    if len(data) < 2 or data[0] != 0x30 or data[1] != len(data) - 2 or data[1] > 127:
        return None
    numbers, at = [], 2
    while at < len(data):
        if data[at] != 0x02 or at + 2 > len(data):
            return None
        digits = data[at + 2 : at + 2 + data[at + 1]]
        if len(digits) != data[at + 1] or not digits or digits[0] & 0x80:
            return None
        if len(digits) > 1 and digits[0] == 0 and not digits[1] & 0x80:
            return None
        numbers.append(int.from_bytes(digits, "big"))
        at += 2 + len(digits)
    return numbers if len(numbers) == 2 else None


def p256_verify(key, message, signature):
    """`key` is the SPKI; the signature is ASN.1 DER, as C2SP's key type 2 has it."""
    x, y = int.from_bytes(key[-64:-32], "big"), int.from_bytes(key[-32:], "big")
    numbers = der_integers(signature)
    if numbers is None or x >= Q or y >= Q or (y * y - x * x * x + 3 * x - B) % Q:
        return False
    r, s = numbers
    if not (0 < r < N and 0 < s < N):
        return False
    inverse = pow(s, -1, N)
    hashed = int.from_bytes(sha(message), "big")
    point = p256_add(p256_mul(hashed * inverse % N, G), p256_mul(r * inverse % N, (x, y)))
    return point is not None and point[0] % N == r
