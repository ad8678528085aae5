"""One table of cases for the three clients. `dta request`, which is the crate `client`, is the reference.

Usage: cases.py rust|python|javascript [PART OF A CASE'S NAME]

Run it beside the customer.toml of one live D-TA, whose signing key is customer.key. Each case asks for a client share.
It ends with the share, with a refusal of the configuration, or with a failed call. No case measures time: where a
client must give up, the server would hold it for ever.
"""

import errno
import os
import re
import socket
import ssl
import subprocess
import sys
import time
from base64 import b64encode
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field, replace
from hashlib import sha256
from pathlib import Path
from select import select
from threading import Thread

from cryptography.hazmat.primitives import serialization as forms

ROOT = Path(__file__).resolve().parents[3]
CUSTOMER = Path("customer.toml").read_text()
PATIENCE = 120

Edit = Callable[[str], str]
Answer = Callable[[socket.socket, bytes], None]


def pinned(key: str) -> str:
    return str(re.findall(f'^{key} = "(.*?)"', CUSTOMER, re.MULTILINE)[0])


# --- What a server of the test can do with a request


def replies(status: int, body: str, media_type: str = "text/html") -> Answer:
    head = f"HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-type: {media_type}\r\ncontent-length: {len(body)}"
    return sends(f"{head}\r\n\r\n{body}")


def problem(status: int, name: str, more: str = "", media_type: str = "application/problem+json") -> Answer:
    return replies(status, f'{{"type":"/problems/{name}","status":{status},"detail":"{REACHED}"{more}}}', media_type)


def sends(text: str) -> Answer:
    return lambda stream, _: stream.sendall(text.encode())


def drips(start: str, drop: str) -> Answer:
    def answer(stream: socket.socket, _: bytes) -> None:
        stream.sendall(start.encode())
        while True:
            time.sleep(0.3)
            stream.sendall(drop.encode())

    return answer


def is_silent(stream: socket.socket, _: bytes) -> None:
    while stream.recv(4096):
        pass


def forwards(stream: socket.socket, request: bytes, seconds: int = 0) -> None:
    """Passes the request on to the real D-TA, after that long."""
    host, port = pinned("url").removeprefix("https://").split(":")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    tls.load_verify_locations(pinned("ca_file"))
    with tls.wrap_socket(socket.create_connection((host, int(port))), server_hostname=host) as dta:
        time.sleep(seconds)
        dta.sendall(request.replace(b"\r\n", b"\r\nconnection: close\r\n", 1))
        while piece := dta.recv(65536):
            stream.sendall(piece)


def forwards_late(stream: socket.socket, request: bytes) -> None:
    forwards(stream, request, 2)


def wants_the_second_proof(stream: socket.socket, request: bytes) -> None:
    """Refuses a call that prefers it, which shows that it did."""
    prefers = b"\r\nprefer: proof=2\r\n" in request.lower()
    (problem(401, "unknown-key") if prefers else replies(400, ""))(stream, request)


def wants(line: bytes, answer: Answer) -> Answer:
    """A firewall that refuses every request without a header line that begins like this."""
    return lambda stream, request: (answer if b"\r\n" + line in request.lower() else replies(403, ""))(stream, request)


def answers_the_call(answer: Answer) -> Answer:
    """Lets the client fetch the response key first. The D-TA refuses the signed request, which names this server."""
    return lambda stream, request: (forwards if request.startswith(b"GET ") else answer)(stream, request)


def tunnels(stream: socket.socket, request: bytes) -> None:
    """A proxy, to this machine only."""
    target = re.match(rb"CONNECT (\S+:(\d+)) HTTP/1.1\r\n", request)
    if not target or b"\r\nhost: " + target[1] + b"\r\n" not in request.lower():
        return replies(400, "")(stream, request)
    with socket.create_connection(("127.0.0.1", int(target[2]))) as dta:
        stream.sendall(b"HTTP/1.1 200 OK\r\n\r\n")
        while piece := (ready := select([stream, dta], [], [])[0][0]).recv(65536):
            (dta if ready is stream else stream).sendall(piece)


def tunnels_for(credentials: str) -> Answer:
    wanted = b": Basic " + b64encode(credentials.encode()) + b"\r\n"
    return lambda stream, request: (tunnels if wanted in request else replies(407, ""))(stream, request)


# --- Changes to customer.toml


def top(lines: str) -> Edit:
    return lambda text: f"{lines}\n{text}"


def end(lines: str) -> Edit:
    return lambda text: f"{text}\n{lines}\n"


def line(key: str, new: str) -> Edit:
    return lambda text: re.sub(f"^{key} = .*", lambda _: new, text, count=1, flags=re.MULTILINE)


def value(key: str, new: str) -> Edit:
    return line(key, f'{key} = "{new}"')


def second_dta(same: str) -> Edit:
    """Adds a D-TA that differs from the first in all but one key."""
    typed = b"\1" + bytes.fromhex("58" + "66" * 31)
    digest = sha256(b"other\n" + typed).hexdigest()[:8]
    commitment = pinned("commitment")
    other = {
        "name": "other",
        "authority": "ab" * 32,
        "node_key": f"other+{digest}+{b64encode(typed).decode()}",
        # The same point with the other sign.
        "commitment": f"{int(commitment[0], 16) ^ 2:x}{commitment[1:]}",
    }
    table = CUSTOMER[CUSTOMER.index("[[dta]]") :]
    for key in other.keys() - {same}:
        table = value(key, other[key])(table)
    return end(table)


# --- The table

REACHED = "the test's server was reached"
UNTRUSTED = "the TLS handshake failed"
TIMED_OUT = "timed out|did not answer within"
BY_PROXY = r"HTTPS_PROXY 127\.0\.0\.1:\d+: the proxy answered 403.*set NO_PROXY="
NODE_KEY = repr(pinned("node_key"))
K2 = f'suite = "RO"\ncommitment = "{pinned("commitment")}"'
OUTAGE = "(Unavailable: .*|is unavailable): a proxy or load balancer answered with status"
USER_AGENT = b"user-agent: dta-client\r\n"
ONCE = top("attempts = 1")
A_SECOND = top("attempts = 1\ntimeout_seconds = 1")
AN_HOUR = top("timeout_seconds = 3600\ndeadline_seconds = 3600")


@dataclass(frozen=True)
class Server:
    """Stands in for the D-TA. Unless told otherwise it refuses the request, which shows that the request came."""

    answer: Answer = field(default_factory=lambda: problem(401, "unknown-key"))
    # Without a certificate it answers the first bytes of the handshake.
    certificate: str | None = "server"
    ca_file: str | None = "root"
    host: str = "dta.one.test"
    newest_tls: ssl.TLSVersion = ssl.TLSVersion.TLSv1_3


@dataclass(frozen=True)
class Case:
    name: str
    ends: str
    # A pattern for the error message.
    says: str = ""
    edit: Edit = str
    server: Server | None = None
    proxy: Answer | None = None
    # {proxy} is the proxy's address, and {port} the server's port.
    environment: dict[str, str] = field(default_factory=dict)
    # How many connections the proxy gets, or else the server.
    connections: int | None = None
    # Only for the differences that docs/reference/building/clients.md and the packages' own pages name.
    clients: str = "rust python javascript"


def taken(name: str, edit: Edit) -> Case:
    return Case(f"configuration: {name}", "share", edit=edit)


def refused(name: str, edit: Edit, says: str) -> Case:
    return Case(f"configuration: {name}", "configuration", says, edit)


def tls(name: str, says: str, server: Server, **environment: str) -> Case:
    # After a refusal, a client asks for the response key once more, unsigned.
    connections = 2 if says == REACHED else 1
    return Case(f"TLS: {name}", "failure", says, server=server, environment=environment, connections=connections)


def no_proxy(entries: str, host: str, says: str, variable: str = "no_proxy") -> Case:
    environment = {"https_proxy": "http://{proxy}", variable: entries}
    return Case(
        f"{variable}={entries} for {host}", "failure", says, ONCE, Server(host=host), replies(403, ""), environment
    )


def retried(name: str, server: Server, connections: int, says: str, edit: Edit = str) -> Case:
    return Case(f"retries: {name}", "failure", says, edit, server, connections=connections)


def gives_up(name: str, server: Server, edit: Edit = A_SECOND) -> Case:
    return Case(f"time-out: {name}", "failure", TIMED_OUT, edit, server)


# fmt: off
CASES = [
    taken("as it is", str),
    taken("the longest times", top("timeout_seconds = 9223372036854775807\ndeadline_seconds = 4294967296")),
    taken("a URL in capitals, with a slash", value("url", pinned("url").upper() + "/")),
    taken("a port with a leading zero", value("url", ":0".join(pinned("url").rsplit(":", 1)))),
    taken("a commitment in capitals", value("commitment", pinned("commitment").upper())),
    taken("a table of keys", end(f'[together.now]\n"{pinned("name")}" = "k1"')),
    taken("a newer key, which nobody asks for",
          lambda text: text.replace("[dta.keys.k1]", f"[dta.keys.k2]\n{K2}\n[dta.keys.k1]")),
    taken("the CA in a comment", line("ca_file", "# CA: " + " ".join(Path(pinned("ca_file")).read_text().split()))),
    taken("a signing key as DER", value("key_file", "customer.der")),
    taken("a signing key in UTF-16", value("key_file", "customer.utf16")),
    taken("a signing key from OpenSSH", value("key_file", "customer.ssh")),
    taken("a ca_file with a key and a remark", value("ca_file", "cluttered.pem")),
    *(refused(f"{key} = {bad}", top(f"{key} = {bad}"), key)
      for key in ["attempts", "timeout_seconds", "deadline_seconds"] for bad in ["0", "-1", "2.0", '"3"', "true"]),
    refused("too many attempts", top("attempts = 4294967296"), "attempts"),
    refused("a number for a path", top("seen_dir = 5"), "seen_dir"),
    refused("no D-TA", lambda _: 'key_file = "customer.key"\ndta = []', r"no D-TA|at least one \[\[dta"),
    refused("no signing key", line("key_file", ""), "key_file"),
    refused("a signing key that others can read", value("key_file", "open.key"), "chmod 600"),
    refused("an encrypted signing key", value("key_file", "encrypted.key"), "encrypted"),
    refused("a signing key on another curve", value("key_file", "p384.key"), "p384.key"),
    refused("an empty name", value("name", ""), "1 to 64 characters"),
    refused("a long name", value("name", "x" * 65), "1 to 64 characters"),
    *(refused(url, value("url", url.replace("PORT", pinned("url").split(":")[-1])), "expected https://HOST")
      for url in [
        "http://a.test:PORT", "https://a.test:PORT/v1", "https://u@a.test:PORT", "https://a.test:0",
        "https://a.test:PORT00", "https://127.1:PORT", "https://ä.test:PORT",
        "https://-a.test:PORT", "https://[127.0.0.1]:PORT"]),
    refused("an empty path as ca_file", value("ca_file", ""), "ca_file|cannot read"),
    refused("a ca_file without a certificate", value("ca_file", "customer.key"), "at least one PEM certificate"),
    refused("a ca_file that is damaged", value("ca_file", "damaged.pem"), "ca_file"),
    refused("a comment without its CA", line("ca_file", "# CA: none"), "at least one PEM certificate"),
    refused("no node key", line("node_key", ""), "exactly one of"),
    refused("two node keys", line("node_key", f'node_key = {NODE_KEY}\nnode_key_p256 = "x"'), "exactly one of"),
    refused("a node key of the other kind", line("node_key", f"node_key_p256 = {NODE_KEY}"), "node_key_p256"),
    refused("a damaged further node key", line("node_key", f'node_key = {NODE_KEY}\nmore_node_keys = ["x"]'),
            "more_node_keys"),
    refused("an unknown suite", value("suite", "ro"), "suite"),
    refused("a commitment that is no point", value("commitment", "ff" * 48), "commitment"),
    refused("an unknown key in a master key", end("note = 1"), "unknown key"),
    refused("a version without its k", lambda text: text.replace("keys.k1", "keys.1"), "such as k1"),
    *(refused(f"two D-TAs with one {key}", second_dta(key), f"the same {key.replace('_', ' ')}")
      for key in ["name", "authority", "node_key", "commitment"]),
    refused("a table without a D-TA", end("[together.now]"), "together.now"),
    refused("a table with a stranger", end('[together.now]\nstranger = "k1"'), "stranger"),
    refused("a table with a key that is not pinned", end(f'[together.now]\n"{pinned("name")}" = "k2"'),
            "k2 is not pinned"),

    tls("the root as ca_file", REACHED, Server()),
    tls("the issuing CA as ca_file", REACHED, Server(ca_file="issuing")),
    tls("the issuing CA, which the server does not send", REACHED, Server(certificate="alone", ca_file="issuing")),
    tls("a CA between the root and the issuing CA", REACHED, Server(ca_file="middle")),
    tls("the server's whole chain as ca_file", REACHED, Server(ca_file="server")),
    tls("a self-signed certificate as ca_file", REACHED, Server(certificate="own", ca_file="own")),
    tls("a wildcard", REACHED, Server(certificate="wildcard")),
    tls("an IP address", REACHED, Server(host="127.0.0.1")),
    tls("no ca_file", UNTRUSTED, Server(ca_file=None)),
    tls("another issuing CA of the same root", UNTRUSTED, Server(ca_file="sibling")),
    tls("another CA with the same name", UNTRUSTED, Server(ca_file="namesake")),
    tls("the server's certificate without its CA", UNTRUSTED, Server(ca_file="alone")),
    *(replace(tls("a CA's certificate at the server", says, Server(certificate="own-ca", ca_file="own-ca")),
              clients=clients) for says, clients in [(UNTRUSTED, "rust"), (REACHED, "python javascript")]),
    *(replace(tls("an issuing CA that has expired", says, Server(certificate="alone", ca_file="lapsed")),
              clients=clients) for says, clients in [(REACHED, "rust"), (UNTRUSTED, "python javascript")]),
    replace(tls("a CA in Node's global agent", REACHED, Server(ca_file=None), NODE_OPTIONS="--require ./agent.cjs"),
            clients="javascript"),
    *(tls(f"the issuing CA and a certificate that is {fault}", UNTRUSTED, Server(certificate=fault, ca_file="issuing"))
      for fault in ["expired", "for-clients", "common-name-only", "part-wildcard", "signed-by-a-server"]),
    tls("another name", UNTRUSTED, Server(ca_file="issuing", host="other.test")),
    tls("an address that is not named", UNTRUSTED, Server(certificate="wildcard", host="127.0.0.1")),
    tls("Node's switch", UNTRUSTED, Server(ca_file="sibling"), NODE_TLS_REJECT_UNAUTHORIZED="0"),
    tls("version 1.2", UNTRUSTED, Server(newest_tls=ssl.TLSVersion.TLSv1_2)),
    tls("plain HTTP", UNTRUSTED, Server(replies(400, ""), certificate=None)),

    *(Case(f"proxy: {variable}={named}", "share", proxy=tunnels, environment={variable: named, "no_proxy": ""})
      for variable, named in [("https_proxy", "http://{proxy}/"), ("HTTPS_PROXY", "{proxy}")]),
    Case("proxy: a password", "share", proxy=tunnels_for("me:se@cr:et"),
         environment={"https_proxy": "http://me:se%40cr%3Aet@{proxy}"}),
    Case("proxy: a password as people type it", "share", proxy=tunnels_for("DOMAIN\\me:p@ss"),
         environment={"https_proxy": "http://DOMAIN\\me:p@ss@{proxy}"}),
    Case("proxy: a wrong password", "failure", "the proxy answered 407", proxy=tunnels_for("me:other"),
         environment={"https_proxy": "http://me:secret@{proxy}"}, connections=3),
    Case("proxy: an empty variable", "failure", BY_PROXY, ONCE, proxy=replies(403, ""),
         environment={"https_proxy": "", "HTTPS_PROXY": "{proxy}"}),
    Case("proxy: variables for other protocols", "share", proxy=replies(403, ""),
         environment={"http_proxy": "{proxy}", "ALL_PROXY": "{proxy}"}, connections=0),
    Case("proxy: the certificate still counts", "failure", UNTRUSTED, server=Server(ca_file="sibling"), proxy=tunnels,
         environment={"https_proxy": "{proxy}"}, connections=1),
    *(Case(f"proxy: {named}", "failure", "HTTPS_PROXY: expected http://HOST:PORT", ONCE, proxy=tunnels,
           environment={"https_proxy": named}, connections=0)
      for named in ["https://me:secret@{proxy}", "socks5://{proxy}", "ftp://{proxy}", "a b"]),
    *(no_proxy(entries, "127.0.0.1", REACHED) for entries in [
        "127.0.0.0/8", "10.0.0.0/8, 127.0.0.9/24", "127.0.0.1", "127.0.0.1:{port}", "a.test,*"]),
    *(no_proxy(entries, "127.0.0.1", BY_PROXY) for entries in [
        "127.0.1.0/24,::/0,127.0.0.1/33", "0.1,localhost,127.0.0.1:1"]),
    no_proxy("0.0.0.0/0,::2/128", "[::1]", BY_PROXY),
    *(no_proxy(entries, "[::1]", "^(?!.*HTTPS_PROXY)") for entries in ["::/64", "0:0::1", "[::1]:{port}"]),
    *(no_proxy(entries, "dta.one.test", REACHED) for entries in [
        "ONE.test", ".one.test", ".dta.one.test", "one.test:{port}"]),
    no_proxy("ne.test,*.one.test,127.0.0.0/8,one.test:1,,", "dta.one.test", BY_PROXY),
    no_proxy("one.test", "dta.one.test", REACHED, "NO_PROXY"),

    gives_up("no handshake", Server(is_silent, certificate=None)),
    gives_up("a handshake that drips", Server(drips("\x16\x03\x03\x3f\x7f", "\x02"), certificate=None)),
    gives_up("no reply", Server(is_silent)),
    gives_up("a head that drips", Server(drips("HTTP/1.1 200 OK\r\nx: ", "x"))),
    gives_up("a body that drips", Server(drips("HTTP/1.1 200 OK\r\ncontent-length: 9999\r\n\r\n", " "))),
    gives_up("a body without a length that drips", Server(drips("HTTP/1.1 200 OK\r\n\r\n", " "))),
    gives_up("chunks that drip", Server(drips("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n", "1\r\n \r\n"))),
    Case("proof: version 2 is asked for", "failure", REACHED, server=Server(answers_the_call(wants_the_second_proof))),
    gives_up("two requests that each take less", Server(forwards_late), top("attempts = 1\ntimeout_seconds = 3")),
    gives_up("the deadline ends an attempt", Server(is_silent), top("timeout_seconds = 3600\ndeadline_seconds = 1")),
    Case("time-out: a proxy that drips", "failure", TIMED_OUT, A_SECOND, proxy=drips("HTTP/1.1 200 OK\r\nx: ", "x"),
         environment={"https_proxy": "{proxy}"}),
    Case("time-out: a first address that drops packets", "failure", REACHED, AN_HOUR,
         Server(host="deaf.one.test", certificate="wildcard")),
    Case("time-out: a silent first address", "failure", REACHED, AN_HOUR, Server(host="two.test"),
         clients="rust python"),

    Case("balancer: every request has a User-Agent, and the call times out", "failure", f"{OUTAGE} 504", ONCE,
         Server(wants(USER_AGENT, answers_the_call(replies(504, ""))))),
    Case("balancer: the request for the response key is signed", "failure", REACHED,
         server=Server(wants(b"signature: ", problem(401, "unknown-key")))),
    Case("balancer: the unsigned request names the authority", "failure", REACHED,
         server=Server(wants(b"dta-authority: ", answers_the_call(problem(401, "unknown-key"))))),
    Case("proxy: a User-Agent", "share", proxy=wants(USER_AGENT, tunnels), environment={"https_proxy": "{proxy}"}),

    retried("a failure", Server(problem(503, "overloaded")), 3, REACHED),
    retried("a failure, with more attempts", Server(problem(503, "overloaded")), 4, REACHED, top("attempts = 4")),
    retried("a failure, with one attempt", Server(problem(503, "overloaded")), 1, REACHED, ONCE),
    retried("a wait beyond the deadline", Server(problem(503, "overloaded", ',"retry_after":10')), 1, REACHED,
            top("deadline_seconds = 10")),
    retried("a wait that is no number", Server(problem(503, "overloaded", ',"retry_after":"soon"')), 3, REACHED),
    retried("a sealed D-TA", Server(problem(503, "sealed")), 1, "is locked"),
    retried("a sealed D-TA, as plain JSON", Server(problem(503, "sealed", "", "application/json")), 1, "is locked"),
    retried("a lost HSM", Server(problem(503, "hsm-unavailable")), 1, REACHED),
    retried("an unsigned rate limit", Server(problem(429, "rate-limited")), 2, REACHED),
    *(retried(f"a load balancer's {status}", Server(replies(status, "<html>")), 3, f"{OUTAGE} {status}")
      for status in [429, 502]),
    retried("a load balancer's problem", Server(replies(502, "{}", "application/problem+json")), 3, f"{OUTAGE} 502"),
    retried("a page that is not found", Server(replies(404, "<html>")), 1, "status 404.* not signed"),
    retried("a redirect", Server(sends("HTTP/1.1 307 X\r\nlocation: /\r\ncontent-length: 0\r\n\r\n")), 1, "not signed"),
    retried("a reply that is too long", Server(replies(200, " " * ((1 << 20) + 1))), 1, "longer than 1048576 bytes"),
    retried("a reply that is cut short", Server(sends("HTTP/1.1 200 OK\r\ncontent-length: 9\r\n\r\n{")), 3,
            "no answer|exchange failed"),
    retried("a handshake that is cut short", Server(sends(""), certificate=None), 3, "no answer|handshake failed"),
    retried("a time-out", Server(is_silent), 2, TIMED_OUT, top("attempts = 2\ntimeout_seconds = 3")),
]
# fmt: on

FILES = r"""
umask 077
# A newer OpenSSL refuses a negative number of days, and takes dates instead.
days() {
  if [ $1 -lt 0 ] && openssl x509 -help 2>&1 | grep -c not_after >/dev/null; then
    echo -not_before 20200101000000Z -not_after 20200102000000Z
  else echo -days $1; fi
}
# certify NAME ISSUER SUBJECT DAYS EXTENSION...: NAME.pem is the certificate, followed by its issuer's chain.
certify() {
  openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$3" -keyout $1.key -out $1.csr
  signer="-CA $2.pem -CAkey $2.key"; [ $1 != $2 ] || signer="-signkey $1.key"
  openssl x509 -req -in $1.csr $signer $(days $4) -extfile <(printf '%s\n' "${@:5}") -out $1.crt
  cp $1.crt $1.pem; [ $1 = $2 -o $2 = root ] || cat $2.pem >>$1.pem
}
ca=basicConstraints=critical,CA:TRUE names=subjectAltName=DNS:dta.one.test,DNS:two.test,IP:127.0.0.1
certify root root root 9 $ca
certify middle root middle 9 $ca
certify issuing middle issuing 9 $ca
certify sibling middle sibling 9 $ca
certify namesake middle issuing 9 $ca
certify server issuing server 9 $names extendedKeyUsage=serverAuth
certify expired issuing server -1 $names
certify for-clients issuing server 9 $names extendedKeyUsage=clientAuth
certify common-name-only issuing dta.one.test 9 basicConstraints=CA:FALSE
certify wildcard issuing server 9 'subjectAltName=DNS:*.one.test'
certify part-wildcard issuing server 9 'subjectAltName=DNS:d*.one.test'
certify signed-by-a-server server forged 9 $names
certify own own own 9 $names basicConstraints=CA:FALSE
certify own-ca own-ca own 9 $names $ca
cp server.crt alone.pem; cp server.key alone.key
for one in issuing sibling namesake; do cp $one.crt $one.pem; done
openssl x509 -req -in issuing.csr -CA middle.pem -CAkey middle.key $(days -1) -extfile <(echo $ca) -out lapsed.pem
echo "require('https').globalAgent.options.ca = require('fs').readFileSync('root.pem')" >agent.cjs

openssl pkey -in customer.key -outform DER -out customer.der
iconv -t UTF-16 customer.key >customer.utf16
openssl pkey -in customer.key -aes128 -passout pass:unused -out encrypted.key
openssl ecparam -name secp384r1 -genkey -out p384.key
install -m 644 customer.key open.key
{ echo 'Zertifikat für den Test'; cat encrypted.key "$CA_FILE"; } >cluttered.pem
sed 3d root.pem >damaged.pem
cc -shared -fPIC -o resolver.so "$ROOT/tests/system/packages/resolver.c" -ldl
"""


def prepare() -> None:
    environment = {**os.environ, "ROOT": str(ROOT), "CA_FILE": pinned("ca_file")}
    made = subprocess.run(["bash", "-ec", FILES], env=environment, capture_output=True, text=True)
    assert made.returncode == 0, made.stderr
    key = forms.load_pem_private_key(Path("customer.key").read_bytes(), None)
    Path("customer.ssh").touch(0o600)
    Path("customer.ssh").write_bytes(
        key.private_bytes(forms.Encoding.PEM, forms.PrivateFormat.OpenSSH, forms.NoEncryption())
    )


@dataclass
class Listener:
    port: int
    connections: int = 0


@contextmanager
def listening() -> Iterator[socket.socket]:
    """A server at 127.0.0.1 that also holds its port at the other addresses of resolver.c.

    A port that is free at one address may be taken at another, by a test that runs beside this one.
    """
    while True:
        with ExitStack() as stack:
            server = stack.enter_context(socket.create_server(("127.0.0.1", 0)))
            port = server.getsockname()[1]
            try:
                # This address takes connections and never answers.
                stack.enter_context(socket.create_server(("127.0.0.2", port)))
                # This one drops packets, because its queue is full.
                stack.enter_context(socket.create_server(("127.0.0.3", port), backlog=0))
                stack.enter_context(socket.create_connection(("127.0.0.3", port)))
                # That of IPv6 refuses connections.
                stack.enter_context(socket.socket(socket.AF_INET6)).bind(("::1", port))
            except OSError as error:
                if error.errno == errno.EADDRINUSE:
                    continue
                if error.errno not in (errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL):
                    raise
            yield server
            return


@contextmanager
def serving(answer: Answer, context: ssl.SSLContext | None) -> Iterator[Listener]:
    def serve(stream: socket.socket) -> None:
        with suppress(OSError), context.wrap_socket(stream, server_side=True) if context else stream as ready:
            request = ready.recv(65536)
            length = re.search(rb"content-length: (\d+)", request, re.IGNORECASE)
            while length and len(request.partition(b"\r\n\r\n")[2]) < int(length[1]) and (more := ready.recv(65536)):
                request += more
            answer(ready, request)

    def accept() -> None:
        with suppress(OSError):
            while stream := server.accept()[0]:
                listener.connections += 1
                Thread(target=serve, args=[stream], daemon=True).start()

    with listening() as server:
        listener = Listener(server.getsockname()[1])
        thread = Thread(target=accept, daemon=True)
        thread.start()
        yield listener
        server.shutdown(socket.SHUT_RDWR)
        thread.join()


def context_of(server: Server) -> ssl.SSLContext | None:
    if not server.certificate:
        return None
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.maximum_version = server.newest_tls
    context.load_cert_chain(f"{server.certificate}.pem", f"{server.certificate}.key")
    return context


def command(client: str) -> list[str]:
    identity = "5a" * 32
    return {
        "rust": ["dta", "request", "client-share", "--config", "case.toml", "--identity", identity, "--raw"],
        "python": [
            sys.executable,
            "-B",
            f"{ROOT}/clients/python/tests/drive.py",
            "case.toml",
            "client-share",
            identity,
        ],
        "javascript": ["node", f"{ROOT}/clients/javascript/tests/drive.mjs", "case.toml", "client-share", identity],
    }[client]


def fault_in(case: Case, client: str) -> str | None:
    with ExitStack() as stack:
        text, port, proxy, counted = CUSTOMER, 0, "", None
        if server := case.server:
            counted = stack.enter_context(serving(server.answer, context_of(server)))
            port = counted.port
            text = value("url", f"https://{server.host}:{port}")(text)
            text = line("ca_file", f'ca_file = "{server.ca_file}.pem"' if server.ca_file else "")(text)
        if case.proxy:
            counted = stack.enter_context(serving(case.proxy, None))
            proxy = f"127.0.0.1:{counted.port}"
        Path("case.toml").write_text(case.edit(text))
        environment = {
            **{name: text for name, text in os.environ.items() if not name.lower().endswith("_proxy")},
            **{name: text.format(proxy=proxy, port=port) for name, text in case.environment.items()},
            "LD_PRELOAD": str(Path("resolver.so").absolute()),
            "PYTHONPATH": f"{ROOT}/clients/python/src",
        }
        try:
            ran = subprocess.run(command(client), env=environment, capture_output=True, text=True, timeout=PATIENCE)
        except subprocess.TimeoutExpired:
            return "it did not give up"
    said = " ".join(ran.stderr.split())
    if ran.returncode == 0 and re.fullmatch("[0-9a-f]{96,}\n", ran.stdout):
        ends = "share"
    elif (client, ran.returncode) == ("rust", 2) or said.startswith("ConfigError: "):
        ends = "configuration"
    else:
        ends = "failure" if re.search("^(error|Unavailable|Refused|Unverified): D-TA ", ran.stderr, re.M) else "crash"
    if ends != case.ends or not re.search(case.says, said) or re.search("secret@|Traceback", said):
        return f"expected {case.ends} ({case.says}), got {ends}: {said}"
    seen = counted.connections if counted else None
    if case.connections not in (None, seen) or (case.proxy is tunnels and ends == "share" and not seen):
        return f"it made {seen} connections: {said}"
    return None


def main(client: str, part: str = "") -> None:
    prepare()
    chosen, failed = [case for case in CASES if part in case.name and client in case.clients], 0
    for case in chosen:
        if fault := fault_in(case, client):
            failed += 1
            print(f"{case.name}: {fault}", flush=True)
    print(f"{client}: {len(chosen)} cases, {failed} failed")
    sys.exit(failed > 0 or not chosen)


if __name__ == "__main__":
    main(*sys.argv[1:])
