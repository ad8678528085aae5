//! What a device computes. The PIN page runs it as WebAssembly, and `dta device` runs it as it is.
//!
//! The client share exists only in here: sealed shares and a PIN go in, and the token comes out. The caller brings all randomness.
#![forbid(unsafe_code)]

use base::Hex;
use base::hpke::PrivateKey;
use mpin::device::{DatedPermit, Device, Ephemeral, Factors};
use mpin::{
    Challenge, ClientShare, Commitment, Day, Identity, IdentityPoint, Pin, ShareProof, Statement,
    Suite, TimePermit, Token,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

type Outcome<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The suite of every such device. In it a stored permit tests no PIN.
pub const SUITE: Suite = Suite::Ro;

/// One D-TA's reply, sealed to the device, and what it is checked against.
#[derive(Debug, Serialize, Deserialize)]
pub struct SealedShare {
    pub dta: String,
    pub commitment: Hex<48>,
    /// What the D-TA's proof is bound to.
    #[serde(with = "hex::serde")]
    pub context: Vec<u8>,
    /// `info`, `enc` and the ciphertext of HPKE.
    #[serde(with = "hex::serde")]
    pub info: Vec<u8>,
    pub enc: Hex<32>,
    #[serde(with = "hex::serde")]
    pub ciphertext: Vec<u8>,
}

/// The combined permit of a day. Days count from 1970.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Permit {
    pub day: u32,
    pub permit: Hex<48>,
}

/// Opens and checks each share, adds them, and takes the PIN off.
pub fn token(
    key: &PrivateKey,
    shares: &[SealedShare],
    identity: &Identity,
    pin: &Pin,
) -> Outcome<Token> {
    let point = IdentityPoint::hash(SUITE, identity);
    let opened = shares.iter().map(|sealed| {
        open(key, sealed, &point)
            .map_err(|error| format!("the share of D-TA {}: {error}", sealed.dta))
    });
    let share = ClientShare::combine(&opened.collect::<Result<Vec<_>, _>>()?)?;
    Ok(Token::extract(share, &point, pin)?)
}

/// Puts token, PIN and permit together.
pub fn device(
    identity: &Identity,
    token: &Token,
    pin: &Pin,
    permit: Option<Permit>,
) -> Outcome<Device> {
    let factors = Factors {
        suite: SUITE,
        identity,
        token,
        pin,
    };
    let Some(Permit { day, permit }) = permit else {
        return Ok(Device::without_permit(&factors)?);
    };
    let (day, permit) = (Day::new(day), &TimePermit::from_compressed(&permit.0)?);
    Ok(Device::with_permit(&factors, &DatedPermit { day, permit })?)
}

fn open(key: &PrivateKey, sealed: &SealedShare, point: &IdentityPoint) -> Outcome<ClientShare> {
    #[derive(Deserialize)]
    struct Reply<'a> {
        share: &'a str,
        proof: &'a str,
    }

    let body = key
        .open(&sealed.enc.0, &sealed.info, &sealed.ciphertext, &[])
        .ok_or("it is not sealed to this device")?;
    let reply: Reply<'_> =
        serde_json::from_slice(&body).map_err(|_| "it is no share with a proof")?;
    let share = ClientShare::from_compressed(&*secret::<48>(reply.share)?)?;
    let commitment = Commitment::from_compressed(&sealed.commitment.0)?;
    ShareProof::from_bytes(&hex::decode(reply.proof)?)?.verify(
        &commitment,
        &[Statement::client_share(point, &share)],
        &sealed.context,
    )?;
    Ok(share)
}

/// What the page's script asks, as JSON. Secrets are borrowed, so that wiping the request wipes them.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum Request<'a> {
    /// The X25519 public key of 32 random bytes.
    Recipient { seed: &'a str },
    Token {
        seed: &'a str,
        shares: Vec<SealedShare>,
        identity: Hex<32>,
        pin: &'a str,
    },
    /// `U`; with `y`, `V`. One `x` must never answer two challenges.
    Prove {
        identity: Hex<32>,
        token: &'a str,
        pin: &'a str,
        permit: Option<Permit>,
        x: &'a str,
        y: Option<Hex<32>>,
    },
}

/// Answers one request of the page's script.
pub fn answer(request: &[u8]) -> Outcome<Zeroizing<Vec<u8>>> {
    let bytes =
        match serde_json::from_slice(request).map_err(|_| "the request is not understood")? {
            Request::Recipient { seed } => PrivateKey::derive(&*secret(seed)?).public().to_vec(),
            Request::Token {
                seed,
                shares,
                identity,
                pin,
            } => {
                let key = PrivateKey::derive(&*secret(seed)?);
                token(
                    &key,
                    &shares,
                    &Identity::from_bytes(identity.0),
                    &Pin::from_digits(pin)?,
                )?
                .to_compressed()
                .to_vec()
            }
            Request::Prove {
                identity,
                token,
                pin,
                permit,
                x,
                y,
            } => {
                let token = Token::from_compressed(&*secret::<48>(token)?)?;
                let device = device(
                    &Identity::from_bytes(identity.0),
                    &token,
                    &Pin::from_digits(pin)?,
                    permit,
                )?;
                let login = device.begin_with(Ephemeral::from_random(&*secret(x)?)?);
                let point = match y {
                    None => *login.u(),
                    Some(y) => login.respond(&Challenge::from_be_bytes(&y.0)?)?,
                };
                point.to_compressed().to_vec()
            }
        };
    Ok(Zeroizing::new(bytes))
}

fn secret<const N: usize>(digits: &str) -> Outcome<Zeroizing<[u8; N]>> {
    let mut bytes = Zeroizing::new([0; N]);
    hex::decode_to_slice(digits, &mut *bytes).map_err(|_| "expected hex digits")?;
    Ok(bytes)
}
