//! One of two M-Pin servers that decide logins together. The module `mpin::two_servers` explains the protocol.
//!
//! It serves one login at a time, and speaks the lines of `dta device login --server`. The two servers meet at a Unix
//! socket. On two machines they need mutual TLS instead, and the device needs TLS too.
//!
//! To try it, run these commands beside `make demo`. Alice's PIN is 4711. The D-TAs `one` and `two` are the parties 1
//! and 2 of a group. For two D-TAs without a group, pass `first` and `second` in place of `1/2` and `2/1`.
//!
//! ```sh
//! cargo build -p mpin --example two_servers
//! PATH=$PWD/target/demo/bin:$PWD/target/debug/examples:$PATH
//! cd target/demo/shop
//! dta request server-share --dta one --out one.share
//! dta request server-share --dta two --out two.share
//! two_servers 2/1 two.share tries-two pair.sock &
//! two_servers 1/2 one.share tries-one pair.sock 127.0.0.1:4000 &
//! dta device login --device alice.device --server 127.0.0.1:4000 --config customer.toml
//! ```
#![allow(clippy::print_stdout)]

use std::error::Error;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::FileTypeExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use hex::FromHex;
use mpin::server::{LoginVerdict, PermitPolicy};
use mpin::two_servers::{ServerPosition, TwoServerVerifier};
use mpin::{Day, Identity, IdentityClaim, KnowledgeProof, LoginPoint, ServerShare, Suite};
use serde_json::{Value, json};
use zeroize::Zeroizing;

const USAGE: &str = "usage: two_servers first|second|OWN/OTHER SHARE-FILE TRIES-FOLDER SOCKET [ADDRESS-FOR-DEVICES]";
const MAX_ATTEMPTS: u64 = 3;
const TIMEOUT: Option<Duration> = Some(Duration::from_secs(10));

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

fn main() -> Result {
    run(&Vec::from_iter(std::env::args().skip(1)))
}

/// The server with an address talks to the devices, and calls the other.
pub(crate) fn run(arguments: &[String]) -> Result {
    let [place, share, attempts, socket, address @ ..] = arguments else {
        return Err(USAGE.into());
    };
    let server = server(place, share)?;
    let attempts = Path::new(attempts);
    fs::create_dir_all(attempts)?;
    let [address] = address else {
        if fs::metadata(socket).is_ok_and(|earlier| earlier.file_type().is_socket()) {
            fs::remove_file(socket)?;
        }
        let listener = UnixListener::bind(socket).map_err(|why| format!("{socket}: {why}"))?;
        println!("listening on {socket}");
        loop {
            let mut other = JsonLineChannel::with_the_other(listener.accept()?.0)?;
            let verdict = decide(&server, attempts, &mut other, |other, _| other.receive());
            let _ = other.send(&report(verdict));
        }
    };
    let listener = TcpListener::bind(address)?;
    println!("listening on {}", listener.local_addr()?);
    loop {
        let stream = listener.accept()?.0;
        stream.set_read_timeout(TIMEOUT)?;
        let mut device = JsonLineChannel(BufReader::new(stream));
        let other =
            UnixStream::connect(socket).map_err(|error| format!("{socket}: {error}").into());
        let verdict = other
            .and_then(JsonLineChannel::with_the_other)
            .and_then(|mut other| {
                decide(&server, attempts, &mut other, |other, question| {
                    question.map(|line| device.send(&line)).transpose()?;
                    let line = device.receive()?;
                    other.send(&line).map(|()| line)
                })
            });
        let _ = device.send(&report(verdict));
    }
}

fn server(place: &str, file: &str) -> Result<TwoServerVerifier> {
    let text = Zeroizing::new(fs::read_to_string(file).map_err(|why| format!("{file}: {why}"))?);
    let share = ServerShare::from_compressed(&Zeroizing::new(hex::decode(text.trim())?))?;
    let permits = PermitPolicy::Required;
    Ok(match (place, place.split_once('/')) {
        ("first", _) => TwoServerVerifier::new(ServerPosition::First, share, permits),
        ("second", _) => TwoServerVerifier::new(ServerPosition::Second, share, permits),
        (_, Some((own, other))) => {
            TwoServerVerifier::in_group(own.parse()?, other.parse()?, &share, permits)
                .ok_or(USAGE)?
        }
        _ => return Err(USAGE.into()),
    })
}

/// One login, as both servers see it. `from_device` returns the device's next line, in answer to the given one.
fn decide(
    server: &TwoServerVerifier,
    attempts: &Path,
    other: &mut JsonLineChannel<UnixStream>,
    mut from_device: impl FnMut(&mut JsonLineChannel<UnixStream>, Option<Value>) -> Result<Value>,
) -> Result<LoginVerdict> {
    let hello = from_device(other, None)?;
    let identity = Identity::of_mpin_id(&bytes(&hello["mpin_id"])?);
    let day = hello["day"].as_u64().ok_or("a time permit is required")?;
    let claim = IdentityClaim::with_permit(Suite::Ro, &identity, Day::new(day.try_into()?));
    let today = Day::from_unix_seconds(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs());
    let u = LoginPoint::from_compressed(&bytes(&hello["u"])?)?;
    let (opened, nonce) = server.open(&claim, today, u)?;
    let challenged = opened.join(&other.exchange(nonce)?);

    let y = challenged.challenge().to_be_bytes();
    let question = json!({ "reply": "challenge-with-proof", "y": hex::encode(y) });
    let answer = from_device(other, Some(question))?;
    let v = LoginPoint::from_compressed(&bytes(&answer["v"])?)?;
    let proof = KnowledgeProof::from_bytes(&bytes(&answer["proof"])?)?;
    let uncounted = challenged.check(v, &proof, &y)?;

    let attempts = AttemptsFile(attempts.join(identity.to_string()));
    let (counted, point) = uncounted.count(|| attempts.add_one())?;
    let (confirming, mac) = counted.confirm(&other.exchange(point)?)?;
    let verdict = confirming.finish(&other.exchange(mac)?);
    if verdict == LoginVerdict::Accepted {
        attempts.take_back_one()?;
    }
    Ok(verdict)
}

/// Prints how a login ended, and returns that as the device's last line.
fn report(verdict: Result<LoginVerdict>) -> Value {
    let line = match verdict {
        Ok(LoginVerdict::Accepted) => json!({ "reply": "accepted" }),
        Ok(LoginVerdict::BadPin) => json!({ "reply": "bad-pin" }),
        Err(error) => json!({ "reply": "refused", "reason": error.to_string() }),
    };
    println!("{line}");
    line
}

fn bytes(member: &Value) -> Result<Vec<u8>> {
    Ok(hex::decode(member.as_str().ok_or("a member is missing")?)?)
}

/// A device's failed attempts, as a file with one byte for each.
struct AttemptsFile(PathBuf);

impl AttemptsFile {
    fn add_one(&self) -> Result {
        let mut file = File::options().create(true).append(true).open(&self.0)?;
        if file.metadata()?.len() >= MAX_ATTEMPTS {
            return Err("this device is locked".into());
        }
        file.write_all(b"x")?;
        file.sync_all()?;
        Ok(File::open(self.0.with_file_name("."))?.sync_all()?)
    }

    /// Only the try of this login. Otherwise each login of the owner would give a thief new guesses.
    fn take_back_one(&self) -> Result {
        let file = File::options().write(true).open(&self.0)?;
        file.set_len(file.metadata()?.len().saturating_sub(1))?;
        Ok(file.sync_all()?)
    }
}

/// One JSON value for each line.
struct JsonLineChannel<S>(BufReader<S>);

impl<S: Read + Write> JsonLineChannel<S> {
    fn send(&mut self, line: &Value) -> Result {
        Ok(self.0.get_mut().write_all(format!("{line}\n").as_bytes())?)
    }

    fn receive(&mut self) -> Result<Value> {
        let mut line = String::new();
        match (&mut self.0).take(4096).read_line(&mut line)? {
            0 => Err("the connection has ended".into()),
            _ => Ok(serde_json::from_str(&line)?),
        }
    }
}

impl JsonLineChannel<UnixStream> {
    fn with_the_other(stream: UnixStream) -> Result<Self> {
        stream.set_read_timeout(TIMEOUT)?;
        Ok(Self(BufReader::new(stream)))
    }

    /// Sends this server's value, and returns the other's.
    fn exchange<T: AsRef<[u8]> + FromHex>(&mut self, own: T) -> Result<T> {
        // If the other has refused and gone, its last line says why.
        let _ = self.send(&json!(hex::encode(own)));
        let line = self.receive()?;
        let value = line.as_str().and_then(|text| T::from_hex(text).ok());
        let reason = line["reason"].as_str().unwrap_or("something unexpected");
        value.ok_or_else(|| format!("the other server says: {reason}").into())
    }
}
