"""A stand-in for the chip of a SmartCard-HSM or Nitrokey HSM 2, for OpenSC's real driver.

    smartcard_hsm.py SOCKET SERIAL PIN

The chip only stores files, generates keys and uses them. Everything that PKCS#11 shows of it is
OpenSC's work. Each packet on the Unix socket is one APDU (ISO 7816-4), and reader.c sends them.
"""

import os
import socket
import sys
import threading
from dataclasses import dataclass
from pathlib import Path

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, rsa, utils
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

APPLICATION = bytes.fromhex("e82b0601040181c31f0201")
ECDSA_SHA256 = bytes.fromhex("04007f00070202020203")
FACTORY_SO_PIN = b"57621880"

# The references of the two PINs.
USER, OFFICER = 0x81, 0x88
# A file's name has two bytes. The first says what the file is, and the second numbers it.
KEY_FILES, PRIVATE_FILES = 0xCC, 0xCD
DEVICE_CERTIFICATE = 0x2F02

# Status words.
OK = 0x9000
END_OF_FILE = 0x6282
WRONG_PIN = 0x63C0  # plus the attempts that are left
NOT_LOGGED_IN = 0x6982
PIN_LOCKED = 0x6983
NO_SUCH_FILE = 0x6A82
NO_SUCH_REFERENCE = 0x6A88
UNKNOWN_INSTRUCTION = 0x6D00


class StatusError(Exception):
    """Ends a command with another status word than OK."""

    def __init__(self, status: int, data: bytes = b"") -> None:
        super().__init__(hex(status))
        self.reply = data + status.to_bytes(2, "big")


def encode(tag: int, *parts: bytes) -> bytes:
    """One data object in BER-TLV."""
    value = b"".join(parts)
    length = bytes([len(value)]) if len(value) < 0x80 else b"\x82" + len(value).to_bytes(2, "big")
    return tag.to_bytes(1 if tag < 0x100 else 2, "big") + length + value


def decode(data: bytes) -> dict[int, bytes]:
    """The values of consecutive BER-TLV objects, by their tags."""
    values = {}
    while data:
        tag_size = 2 if data[0] & 0x1F == 0x1F else 1
        tag = int.from_bytes(data[:tag_size], "big")
        length, data = data[tag_size], data[tag_size + 1 :]

        if length & 0x80:
            length_size = length & 0x7F
            length, data = int.from_bytes(data[:length_size], "big"), data[length_size:]
        values[tag], data = data[:length], data[length:]
    return values


@dataclass
class Command:
    instruction: int
    p1: int
    p2: int
    data: bytes
    reply_length: int

    @classmethod
    def parse(cls, apdu: bytes) -> "Command":
        body = apdu[4:]
        if len(body) > 3 and body[0] == 0:
            # Extended lengths have two bytes.
            start, length, most = 3, int.from_bytes(body[1:3], "big"), 65536
        elif len(body) > 1 and body[0] != 0:
            start, length, most = 1, body[0], 256
        else:
            start, length, most = 0, 0, 256

        end = start + length
        return cls(apdu[1], apdu[2], apdu[3], body[start:end], int.from_bytes(body[end:], "big") or most)


class Pin:
    def __init__(self, value: bytes, max_attempts: int) -> None:
        self.value = value
        self.max_attempts = max_attempts
        self.attempts = max_attempts

    def verify(self, given: bytes) -> None:
        if self.attempts == 0:
            raise StatusError(PIN_LOCKED)
        if given != self.value:
            self.attempts -= 1
            raise StatusError(WRONG_PIN + self.attempts)
        self.attempts = self.max_attempts


class Card:
    def __init__(self, serial: bytes, user_pin: bytes) -> None:
        self.holder_reference = serial + b"00000"
        self.pins = {USER: Pin(user_pin, 3), OFFICER: Pin(FACTORY_SO_PIN, 15)}
        self.is_logged_in = False
        self.keys: dict[int, rsa.RSAPrivateKey | ec.EllipticCurvePrivateKey] = {}
        self.selected = 0

        # OpenSC reads the serial number from this certificate.
        device_key = {0x06: ECDSA_SHA256, 0x86: b"\x04" + bytes(64)}
        self.files = {DEVICE_CERTIFICATE: self.certificate(device_key)}

    def answer(self, apdu: bytes) -> bytes:
        command = Command.parse(apdu)
        for_anybody = {
            0x20: self.verify_pin,
            0x24: self.change_pin,
            0x2C: self.reset_user_pin,
            0x58: self.list_files,
            0x84: self.random,
            0xA4: self.select,
            0xB1: self.read_file,
        }
        for_the_user = {
            0x46: self.generate_key,
            0x62: self.decrypt,
            0x68: self.sign,
            0xD7: self.write_file,
            0xE4: self.delete_file,
        }

        try:
            if command.instruction in for_the_user:
                self.require_login()
            handler = (for_anybody | for_the_user).get(command.instruction)
            if handler is None:
                raise StatusError(UNKNOWN_INSTRUCTION)
            return handler(command) + OK.to_bytes(2, "big")
        except StatusError as refusal:
            return refusal.reply

    # --- PINs ---

    def require_login(self) -> None:
        if not self.is_logged_in:
            raise StatusError(NOT_LOGGED_IN)

    def pin(self, reference: int) -> Pin:
        if reference not in self.pins:
            raise StatusError(NO_SUCH_REFERENCE)
        return self.pins[reference]

    def verify_pin(self, command: Command) -> bytes:
        pin = self.pin(command.p2)
        is_user = command.p2 == USER

        # Without a PIN, the command only asks for the state.
        if not command.data:
            if is_user and self.is_logged_in:
                return b""
            raise StatusError(WRONG_PIN + pin.attempts)

        if is_user:
            self.is_logged_in = False
        pin.verify(command.data)
        self.is_logged_in |= is_user
        return b""

    def change_pin(self, command: Command) -> bytes:
        pin = self.pin(command.p2)
        old_length = len(pin.value)
        pin.verify(command.data[:old_length])
        pin.value = command.data[old_length:]
        return b""

    def reset_user_pin(self, command: Command) -> bytes:
        so_pin, new_pin = command.data[:8], command.data[8:]
        self.pins[OFFICER].verify(so_pin)

        user = self.pins[USER]
        user.value = new_pin or user.value
        user.attempts = user.max_attempts
        return b""

    # --- Files ---

    def select(self, command: Command) -> bytes:
        if command.p1 == 0x04:
            if command.data != APPLICATION:
                raise StatusError(NO_SUCH_FILE)
            # Selecting the application ends the login. The last two bytes are the firmware's version.
            self.is_logged_in = False
            return encode(0x6F, encode(0x82, b"\x78"), encode(0x85, bytes([0, 1, 5, 3, 5])))

        name = command.data[-2:]
        number = int.from_bytes(name, "big")
        if number not in self.files:
            raise StatusError(NO_SUCH_FILE)
        self.selected = number
        size = len(self.files[number]).to_bytes(2, "big")
        return encode(0x62, encode(0x81, size), encode(0x82, b"\x01"), encode(0x83, name))

    def list_files(self, _: Command) -> bytes:
        # Key 0 is the device's own.
        keys = [KEY_FILES << 8 | number for number in [0, *self.keys]]
        return b"".join(name.to_bytes(2, "big") for name in [*self.files, *keys])

    def read_file(self, command: Command) -> bytes:
        if self.selected >> 8 == PRIVATE_FILES:
            self.require_login()

        offset = int.from_bytes(decode(command.data)[0x54], "big")
        part = self.files[self.selected][offset : offset + command.reply_length]
        if len(part) < command.reply_length:
            raise StatusError(END_OF_FILE, part)
        return part

    def write_file(self, command: Command) -> bytes:
        self.selected = (command.p1 << 8 | command.p2) or self.selected
        fields = decode(command.data)
        offset = int.from_bytes(fields[0x54], "big")
        part = fields.get(0x53, b"")

        old = self.files.get(self.selected, b"")
        self.files[self.selected] = old[:offset] + part + old[offset + len(part) :]
        return b""

    def delete_file(self, command: Command) -> bytes:
        kind, number = command.data
        try:
            if kind == KEY_FILES:
                del self.keys[number]
            else:
                del self.files[kind << 8 | number]
        except KeyError:
            raise StatusError(NO_SUCH_FILE) from None
        return b""

    # --- Keys ---

    def certificate(self, public_key: dict[int, bytes]) -> bytes:
        """A card-verifiable certificate (BSI TR-03110). OpenSC does not check its signature."""
        key = encode(0x7F49, *(encode(tag, public_key[tag]) for tag in sorted(public_key)))
        body = encode(
            0x7F4E, encode(0x5F29, b"\x00"), encode(0x42, b"UTCA00001"), key, encode(0x5F20, self.holder_reference)
        )
        return encode(0x7F21, body, encode(0x5F37, bytes(64)))

    def generate_key(self, command: Command) -> bytes:
        wanted = decode(decode(command.data)[0x7F49])

        # Only a request for an RSA key has a number of bits.
        if 0x02 in wanted:
            bits = int.from_bytes(wanted[0x02], "big")
            rsa_key = self.keys[command.p1] = rsa.generate_private_key(65537, bits)
            modulus = rsa_key.public_key().public_numbers().n.to_bytes(bits // 8, "big")
            public_key = {0x06: wanted[0x06], 0x81: modulus, 0x82: wanted[0x82]}
        else:
            ec_key = self.keys[command.p1] = ec.generate_private_key(ec.SECP256R1())
            point = ec_key.public_key().public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)
            public_key = wanted | {0x86: point}

        signer = encode(0x42, self.holder_reference)
        return encode(0x67, self.certificate(public_key), signer, encode(0x5F37, bytes(64)))

    def sign(self, command: Command) -> bytes:
        key = self.keys.get(command.p1)
        if not isinstance(key, ec.EllipticCurvePrivateKey):
            raise StatusError(NO_SUCH_REFERENCE)
        return key.sign(command.data, ec.ECDSA(utils.Prehashed(hashes.SHA256())))

    def decrypt(self, command: Command) -> bytes:
        """Raw RSA. OpenSC removes the padding."""
        key = self.keys.get(command.p1)
        if not isinstance(key, rsa.RSAPrivateKey):
            raise StatusError(NO_SUCH_REFERENCE)

        numbers = key.private_numbers()
        plaintext = pow(int.from_bytes(command.data, "big"), numbers.d, numbers.public_numbers.n)
        return plaintext.to_bytes(len(command.data), "big")

    def random(self, command: Command) -> bytes:
        return os.urandom(command.reply_length)


def main() -> None:
    path, serial, user_pin = sys.argv[1:]
    card = Card(serial.encode(), user_pin.encode())
    one_command_at_a_time = threading.Lock()

    def serve(reader: socket.socket) -> None:
        with reader:
            while apdu := reader.recv(70_000):
                with one_command_at_a_time:
                    reply = card.answer(apdu)
                reader.send(reply)

    # The readers lock this file during a transaction.
    Path(f"{path}.lock").touch()
    listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    listener.bind(path)
    listener.listen()
    while True:
        threading.Thread(target=serve, args=[listener.accept()[0]], daemon=True).start()


if __name__ == "__main__":
    main()
