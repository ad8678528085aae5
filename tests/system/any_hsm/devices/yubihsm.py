"""A stand-in for a YubiHSM 2 and its connector, for Yubico's real PKCS#11 module.

    yubihsm.py PORT_FILE

It listens on a free port of loopback, and writes that port into PORT_FILE. The authentication key
2 has the password "password", and exactly the capabilities that docs/reference/hsm.md lists.
"""

import hashlib
import os
import struct
import sys
import threading
import time
from dataclasses import dataclass
from enum import IntEnum, IntFlag
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, padding, rsa, utils
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.cmac import CMAC
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

SERIAL = 12345678
FIRMWARE = (2, 4, 0)
MAX_OBJECTS = 256
MAX_SESSIONS = 16
SESSION_TIMEOUT = 30


class Command(IntEnum):
    ECHO = 0x01
    CREATE_SESSION = 0x03
    AUTHENTICATE_SESSION = 0x04
    SESSION_MESSAGE = 0x05
    GET_DEVICE_INFO = 0x06
    CLOSE_SESSION = 0x40
    GET_STORAGE_INFO = 0x41
    PUT_OPAQUE = 0x42
    GET_OPAQUE = 0x43
    GENERATE_ASYMMETRIC_KEY = 0x46
    LIST_OBJECTS = 0x48
    GET_OBJECT_INFO = 0x4E
    GET_PSEUDO_RANDOM = 0x51
    GET_PUBLIC_KEY = 0x54
    SIGN_ECDSA = 0x56
    DELETE_OBJECT = 0x58
    DECRYPT_OAEP = 0x59


class Code(IntEnum):
    INVALID_COMMAND = 1
    INVALID_DATA = 2
    INVALID_SESSION = 3
    AUTHENTICATION_FAILED = 4
    SESSIONS_FULL = 5
    STORAGE_FAILED = 7
    INSUFFICIENT_PERMISSIONS = 9
    OBJECT_NOT_FOUND = 11
    OBJECT_EXISTS = 17


class Capability(IntFlag):
    GET_OPAQUE = 1 << 0x00
    PUT_OPAQUE = 1 << 0x01
    GENERATE_ASYMMETRIC_KEY = 1 << 0x04
    SIGN_ECDSA = 1 << 0x07
    DECRYPT_PKCS = 1 << 0x09
    DECRYPT_OAEP = 1 << 0x0A
    GET_PSEUDO_RANDOM = 1 << 0x13
    DELETE_OPAQUE = 1 << 0x27
    DELETE_ASYMMETRIC_KEY = 1 << 0x29


GRANTED = sum(Capability) - Capability.DECRYPT_PKCS
DELEGATED = int(Capability.SIGN_ECDSA | Capability.DECRYPT_OAEP | Capability.DECRYPT_PKCS)

# The types of objects, and their algorithms.
OPAQUE, AUTHENTICATION_KEY, ASYMMETRIC_KEY = 1, 2, 3
RSA_2048, EC_P256, MGF1_SHA1, AES_AUTHENTICATION = 9, 12, 32, 38


class DeviceError(Exception):
    def __init__(self, code: Code) -> None:
        super().__init__(code.name)
        self.reply = frame(0x7F, bytes([code]))


def require(condition: object, code: Code = Code.INSUFFICIENT_PERMISSIONS) -> None:
    if not condition:
        raise DeviceError(code)


def frame(command: int, body: bytes) -> bytes:
    return struct.pack("!BH", command, len(body)) + body


def reply_to(command: int, body: bytes) -> bytes:
    return frame(command | 0x80, body)


def number(data: bytes) -> int:
    """Most commands begin with a number of two bytes."""
    return int.from_bytes(data[:2], "big")


# --- Objects and keys ---


@dataclass
class StoredObject:
    label: bytes
    capabilities: int
    algorithm: int
    value: bytes | rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey
    # How many objects have had this id before.
    sequence: int = 0


class Storage:
    """The commands within a session."""

    def __init__(self) -> None:
        self.objects = {(2, AUTHENTICATION_KEY): StoredObject(bytes(40), GRANTED, AES_AUTHENTICATION, bytes(40))}
        self.sequences: dict[tuple[int, int], int] = {}

    def answer(self, command: int, data: bytes) -> bytes:
        handlers = {
            Command.ECHO: lambda data: data,
            Command.CLOSE_SESSION: lambda _: b"",
            Command.GET_PSEUDO_RANDOM: lambda data: os.urandom(number(data)),
            Command.GET_STORAGE_INFO: self.storage_info,
            Command.PUT_OPAQUE: self.put_opaque,
            Command.GET_OPAQUE: lambda data: self.find(data, OPAQUE).value,
            Command.GENERATE_ASYMMETRIC_KEY: self.generate_key,
            Command.LIST_OBJECTS: self.list_objects,
            Command.GET_OBJECT_INFO: self.object_info,
            Command.GET_PUBLIC_KEY: self.public_key,
            Command.SIGN_ECDSA: self.sign,
            Command.DELETE_OBJECT: self.delete,
            Command.DECRYPT_OAEP: self.decrypt,
        }
        try:
            # Every other command needs a capability that the key lacks, as generating a wrap key does.
            require(command in handlers)
            return reply_to(command, handlers[Command(command)](data))
        except DeviceError as error:
            return error.reply

    def find(self, data: bytes, kind: int) -> StoredObject:
        require((number(data), kind) in self.objects, Code.OBJECT_NOT_FOUND)
        return self.objects[number(data), kind]

    def add(self, kind: int, data: bytes, value: bytes | rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey) -> bytes:
        wanted_id, label, _domains, capabilities, algorithm = struct.unpack("!H40sHQB", data[:53])
        require(capabilities & ~DELEGATED == 0)
        require(len(self.objects) < MAX_OBJECTS, Code.STORAGE_FAILED)

        free_ids = (free for free in range(0x100, 0x10000) if (free, kind) not in self.sequences)
        name = (wanted_id or next(free_ids), kind)
        require(name not in self.objects, Code.OBJECT_EXISTS)

        self.sequences[name] = self.sequences.get(name, -1) + 1
        self.objects[name] = StoredObject(label, capabilities, algorithm, value, self.sequences[name])
        return struct.pack("!H", name[0])

    def put_opaque(self, data: bytes) -> bytes:
        return self.add(OPAQUE, data, data[53:])

    def generate_key(self, data: bytes) -> bytes:
        algorithm = data[52]
        require(algorithm in (RSA_2048, EC_P256))
        if algorithm == RSA_2048:
            return self.add(ASYMMETRIC_KEY, data, rsa.generate_private_key(65537, 2048))
        return self.add(ASYMMETRIC_KEY, data, ec.generate_private_key(ec.SECP256R1()))

    def delete(self, data: bytes) -> bytes:
        self.find(data, data[2])
        del self.objects[number(data), data[2]]
        return b""

    def storage_info(self, _: bytes) -> bytes:
        return struct.pack("!5H", MAX_OBJECTS, MAX_OBJECTS - len(self.objects), 1024, 1000, 126)

    def object_info(self, data: bytes) -> bytes:
        kind = data[2]
        found = self.find(data, kind)
        if isinstance(found.value, bytes):
            size, origin = len(found.value), 2  # imported
        else:
            size, origin = (896 if found.algorithm == RSA_2048 else 96), 1  # generated

        domains, delegated = 1, 0
        head = struct.pack("!QHHHB", found.capabilities, number(data), size, domains, kind)
        return head + struct.pack("!BBB40sQ", found.algorithm, found.sequence, origin, found.label, delegated)

    def list_objects(self, data: bytes) -> bytes:
        # Each filter is a tag, and a value whose size depends on the tag.
        tags = {1: ("id", 2), 2: ("type", 1), 3: ("domains", 2), 4: ("capabilities", 8), 5: ("algorithm", 1)}
        filters = {}
        while data:
            name, size = tags.get(data[0], ("label", 40))
            filters[name], data = int.from_bytes(data[1 : 1 + size], "big"), data[1 + size :]

        listed = b""
        capabilities = filters.get("capabilities", 0)
        for (object_id, kind), found in self.objects.items():
            label = int.from_bytes(found.label, "big")
            facts = {"id": object_id, "type": kind, "algorithm": found.algorithm, "label": label}
            fits = all(filters.get(name, value) == value for name, value in facts.items())
            if fits and found.capabilities & capabilities == capabilities:
                listed += struct.pack("!HBB", object_id, kind, found.sequence)
        return listed

    def public_key(self, data: bytes) -> bytes:
        found = self.find(data, ASYMMETRIC_KEY)
        public = found.value.public_key()
        if found.algorithm == RSA_2048:
            return bytes([RSA_2048]) + public.public_numbers().n.to_bytes(256, "big")
        return bytes([EC_P256]) + public.public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)[1:]

    def sign(self, data: bytes) -> bytes:
        key = self.find(data, ASYMMETRIC_KEY)
        require(key.capabilities & Capability.SIGN_ECDSA)
        return key.value.sign(data[2:].rjust(32, b"\0"), ec.ECDSA(utils.Prehashed(hashes.SHA256())))

    def decrypt(self, data: bytes) -> bytes:
        key = self.find(data, ASYMMETRIC_KEY)
        require(key.capabilities & Capability.DECRYPT_OAEP)

        mask, ciphertext, label_hash = data[2], data[3:259], data[259:]
        mask_hash = hashes.SHA1() if mask == MGF1_SHA1 else hashes.SHA256()
        digest = hashes.SHA1() if len(label_hash) == 20 else hashes.SHA256()
        try:
            return key.value.decrypt(ciphertext, padding.OAEP(padding.MGF1(mask_hash), digest, None))
        except ValueError:
            raise DeviceError(Code.INVALID_DATA) from None


# --- The secure channel, which is GlobalPlatform's SCP03 ---


def cmac(key: bytes, data: bytes) -> bytes:
    state = CMAC(algorithms.AES(key))
    state.update(data)
    return state.finalize()


def derive(key: bytes, purpose: int, challenges: bytes, bits: int = 128) -> bytes:
    return cmac(key, bytes(11) + struct.pack("!BBHB", purpose, 0, bits, 1) + challenges)[: bits // 8]


class Session:
    STATIC_KEYS = hashlib.pbkdf2_hmac("sha256", b"password", b"Yubico", 10_000, 32)

    def __init__(self, host_challenge: bytes) -> None:
        self.card_challenge = os.urandom(8)
        challenges = host_challenge + self.card_challenge
        self.encryption_key = derive(self.STATIC_KEYS[:16], 0x04, challenges)
        self.mac_key = derive(self.STATIC_KEYS[16:], 0x06, challenges)
        self.reply_mac_key = derive(self.STATIC_KEYS[16:], 0x07, challenges)
        self.cryptogram = derive(self.mac_key, 0x00, challenges, 64)

        self.mac_chain = bytes(16)
        self.counter = 0
        self.last_used = time.monotonic()

    def is_authentic(self, message: bytes) -> bool:
        self.last_used = time.monotonic()
        self.mac_chain = cmac(self.mac_key, self.mac_chain + message[:-8])
        return self.mac_chain[:8] == message[-8:]

    def next_cipher(self) -> Cipher[modes.CBC]:
        """A command and its reply share an IV, which is the encrypted counter."""
        self.counter += 1
        aes = algorithms.AES(self.encryption_key)
        iv = Cipher(aes, modes.ECB()).encryptor().update(self.counter.to_bytes(16, "big"))
        return Cipher(aes, modes.CBC(iv))

    def with_mac(self, body: bytes) -> bytes:
        reply = reply_to(Command.SESSION_MESSAGE, body + bytes(8))[:-8]
        return reply + cmac(self.reply_mac_key, self.mac_chain + reply)[:8]


class Device:
    """The commands outside a session."""

    def __init__(self) -> None:
        self.storage = Storage()
        self.sessions: dict[int, Session] = {}

    def answer(self, message: bytes) -> bytes:
        oldest = time.monotonic() - SESSION_TIMEOUT
        self.sessions = {at: session for at, session in self.sessions.items() if session.last_used > oldest}

        command, data = message[0], message[3:]
        try:
            match command:
                case Command.ECHO:
                    return reply_to(command, data)
                case Command.GET_DEVICE_INFO:
                    return reply_to(command, self.info(data))
                case Command.CREATE_SESSION:
                    return reply_to(command, self.create_session(data))
                case Command.AUTHENTICATE_SESSION:
                    self.session_of(message)
                    return reply_to(command, b"")
                case Command.SESSION_MESSAGE:
                    return self.answer_in_session(message)
            raise DeviceError(Code.INVALID_COMMAND)
        except DeviceError as error:
            return error.reply

    def info(self, page: bytes) -> bytes:
        if page:
            return b"78CLUFX5000P"
        log_size, log_used, all_algorithms = 62, 0, bytes(range(1, 56))
        return struct.pack("!3BI2B", *FIRMWARE, SERIAL, log_size, log_used) + all_algorithms

    def create_session(self, data: bytes) -> bytes:
        self.storage.find(data, AUTHENTICATION_KEY)
        free = [at for at in range(MAX_SESSIONS) if at not in self.sessions]
        require(free, Code.SESSIONS_FULL)

        session = self.sessions[free[0]] = Session(data[2:10])
        return bytes([free[0]]) + session.card_challenge + session.cryptogram

    def session_of(self, message: bytes) -> Session:
        """A message with a wrong MAC ends its session."""
        session_id = message[3]
        require(session_id in self.sessions, Code.INVALID_SESSION)
        if not self.sessions[session_id].is_authentic(message):
            del self.sessions[session_id]
            raise DeviceError(Code.AUTHENTICATION_FAILED)
        return self.sessions[session_id]

    def answer_in_session(self, message: bytes) -> bytes:
        session_id = message[3]
        session = self.session_of(message)
        cipher = session.next_cipher()

        inner = cipher.decryptor().update(message[4:-8])
        command, length = struct.unpack("!BH", inner[:3])
        reply = self.storage.answer(command, inner[3 : 3 + length])
        if command == Command.CLOSE_SESSION:
            del self.sessions[session_id]

        padded = reply + b"\x80" + bytes(-(len(reply) + 1) % 16)
        return session.with_mac(bytes([session_id]) + cipher.encryptor().update(padded))


# --- The connector ---


class Connector(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    # A reply in two packets would wait for a delayed acknowledgement.
    wbufsize = -1

    device = Device()
    one_command_at_a_time = threading.Lock()

    def do_GET(self) -> None:
        self.send(b"status=OK\nserial=*\nversion=3.0.5\npid=1\naddress=localhost\nport=12345\n")

    def do_POST(self) -> None:
        message = self.rfile.read(int(self.headers["content-length"]))
        with self.one_command_at_a_time:
            reply = self.device.answer(message)
        self.send(reply)

    def send(self, body: bytes) -> None:
        self.send_response(200)
        self.send_header("content-length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def log_message(self, *_: object) -> None:
        pass


def main() -> None:
    server = ThreadingHTTPServer(("127.0.0.1", 0), Connector)
    Path(sys.argv[1]).write_text(str(server.server_port))
    server.serve_forever()


if __name__ == "__main__":
    main()
