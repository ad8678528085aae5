//! A device's computations. The PIN page runs them as WebAssembly, and `dta device` runs them natively.
//!
//! The client share never leaves this crate: encrypted shares and a PIN go in, and the token comes out. The caller
//! supplies all randomness. Of the workspace's crates, this one may use only `base` and `mpin`.
#![forbid(unsafe_code)]

use base::Hex;
use base::hpke::HpkePrivateKey;
use mpin::device::{DatedPermit, Device, EphemeralScalar, LoginFactors};
use mpin::group::Combine;
use mpin::{
    ChallengeScalar, ClientShare, Commitment, Day, DeviceToken, Identity, IdentityPoint, Pin,
    ShareProof, ShareStatement, Suite, TimePermit,
};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

type DeviceResult<T> = Result<T, Box<dyn std::error::Error + Send + Sync>>;

/// The suite that all these devices use. With this suite, a stored permit cannot be used to test PINs.
pub const SUITE: Suite = Suite::Ro;

/// One D-TA's reply, encrypted to the device, and the values to verify it against.
#[derive(Debug, Serialize, Deserialize)]
pub struct EncryptedEnrolmentShare {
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

/// The reply to `/api/enrol`. A group's is an object, so a page that can only add shares fails instead.
#[derive(Debug, Serialize, Deserialize)]
#[serde(untagged)]
pub enum EnrolmentShares {
    /// One from each D-TA. All are needed.
    All(Vec<EncryptedEnrolmentShare>),
    /// From the members of a group. Good ones with `threshold` different numbers are enough.
    Group {
        threshold: u8,
        /// The commitment to the whole key.
        commitment: Hex<48>,
        shares: Vec<NumberedShare>,
    },
}

/// A member's share, with the number of its party.
#[derive(Debug, Serialize, Deserialize)]
pub struct NumberedShare {
    pub number: u8,
    #[serde(flatten)]
    pub sealed: EncryptedEnrolmentShare,
}

/// A new token, and what became of each share.
pub struct DeviceEnrolment {
    pub token: DeviceToken,
    /// The D-TAs whose shares are good.
    pub verified: Vec<String>,
    /// For each share that a group did without: whose it is, and what is wrong with it.
    pub wrong: Vec<String>,
}

/// The combined permit for one day. Days count from 1970.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct DailyTimePermit {
    pub day: u32,
    pub permit: Hex<48>,
}

/// Decrypts and verifies each share, combines them, and subtracts the PIN.
pub fn extract_token(
    key: &HpkePrivateKey,
    shares: &EnrolmentShares,
    identity: &Identity,
    pin: &Pin,
) -> DeviceResult<DeviceEnrolment> {
    let point = IdentityPoint::hash(SUITE, identity);
    let mut verified = Vec::new();
    let mut wrong = Vec::new();
    let mut check = |encrypted: &EncryptedEnrolmentShare| {
        decrypt_share(key, encrypted, &point)
            .inspect(|_| verified.push(encrypted.dta.clone()))
            .map_err(|error| format!("the share of D-TA {}: {error}", encrypted.dta))
    };

    let share = match shares {
        EnrolmentShares::All(all) => {
            ClientShare::combine(&all.iter().map(check).collect::<Result<Vec<_>, _>>()?)?
        }
        EnrolmentShares::Group {
            threshold,
            commitment,
            shares,
        } => {
            // A vector that grows would leave copies of the shares behind.
            let mut good = Vec::with_capacity(shares.len());
            let mut commitments = Vec::new();
            for NumberedShare {
                number,
                sealed: encrypted,
            } in shares
            {
                match check(encrypted) {
                    // Several members can serve one party, which counts only once towards the threshold.
                    Ok(_) if good.iter().any(|(other, _)| other == number) => {}
                    Ok(share) => {
                        good.push((*number, share));
                        commitments.push((
                            *number,
                            Commitment::from_compressed(&encrypted.commitment.0)?,
                        ));
                    }
                    Err(reason) => wrong.push(reason),
                }
            }

            if good.len() < usize::from(*threshold) {
                let count = format!(
                    "good shares of {threshold} parties are needed, but {} came",
                    good.len()
                );
                return Err([vec![count], wrong].concat().join("; ").into());
            }

            // Each proof covers only its member's commitment. Members of different splits would give a useless token.
            if Commitment::interpolate(&commitments)?
                != <Commitment>::from_compressed(&commitment.0)?
            {
                return Err("the members' commitments do not give the group's".into());
            }

            ClientShare::interpolate(&good)?
        }
    };

    Ok(DeviceEnrolment {
        token: DeviceToken::extract(share, &point, pin)?,
        verified,
        wrong,
    })
}

/// Combines the token, PIN and permit.
pub fn build_device(
    identity: &Identity,
    token: &DeviceToken,
    pin: &Pin,
    permit: Option<DailyTimePermit>,
) -> DeviceResult<Device> {
    let factors = LoginFactors {
        suite: SUITE,
        identity,
        token,
        pin,
    };

    let Some(DailyTimePermit { day, permit }) = permit else {
        return Ok(Device::without_permit(&factors)?);
    };
    let day = Day::new(day);
    let permit = &TimePermit::from_compressed(&permit.0)?;
    Ok(Device::with_permit(&factors, &DatedPermit { day, permit })?)
}

fn decrypt_share(
    key: &HpkePrivateKey,
    encrypted: &EncryptedEnrolmentShare,
    point: &IdentityPoint,
) -> DeviceResult<ClientShare> {
    #[derive(Deserialize)]
    struct ShareWithProof<'a> {
        share: &'a str,
        proof: &'a str,
    }

    let body = key
        .open(
            &encrypted.enc.0,
            &encrypted.info,
            &encrypted.ciphertext,
            &[],
        )
        .ok_or("it is not encrypted to this device")?;
    let reply: ShareWithProof<'_> =
        serde_json::from_slice(&body).map_err(|_| "it is not a share with a proof")?;

    let share = ClientShare::from_compressed(&*decode_secret::<48>(reply.share)?)?;
    let commitment = Commitment::from_compressed(&encrypted.commitment.0)?;
    ShareProof::from_bytes(&hex::decode(reply.proof)?)?.verify(
        &commitment,
        &[ShareStatement::client_share(point, &share)],
        &encrypted.context,
    )?;
    Ok(share)
}

/// A JSON request from the page's script. Secrets are borrowed, so wiping the request wipes them too.
#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum PinPageRequest<'a> {
    /// Derives an X25519 public key from 32 random bytes.
    Recipient { seed: &'a str },
    Token {
        seed: &'a str,
        shares: EnrolmentShares,
        identity: Hex<32>,
        pin: &'a str,
    },
    /// Computes `U`, or `V` if `y` is given. With `login`, the proof of `x` follows. The same `x` must never answer two challenges.
    Prove {
        identity: Hex<32>,
        token: &'a str,
        pin: &'a str,
        permit: Option<DailyTimePermit>,
        x: &'a str,
        y: Option<Hex<32>>,
        login: Option<&'a str>,
    },
}

/// Answers one request of the page's script.
pub fn handle_request(request: &[u8]) -> DeviceResult<Zeroizing<Vec<u8>>> {
    let bytes = match serde_json::from_slice(request).map_err(|_| "cannot parse the request")? {
        PinPageRequest::Recipient { seed } => HpkePrivateKey::derive(&*decode_secret(seed)?)
            .public()
            .to_vec(),
        PinPageRequest::Token {
            seed,
            shares,
            identity,
            pin,
        } => {
            let key = HpkePrivateKey::derive(&*decode_secret(seed)?);
            extract_token(
                &key,
                &shares,
                &Identity::from_bytes(identity.0),
                &Pin::from_digits(pin)?,
            )?
            .token
            .to_compressed()
            .to_vec()
        }
        PinPageRequest::Prove {
            identity,
            token,
            pin,
            permit,
            x,
            y,
            login,
        } => {
            let token = DeviceToken::from_compressed(&*decode_secret::<48>(token)?)?;
            let device = build_device(
                &Identity::from_bytes(identity.0),
                &token,
                &Pin::from_digits(pin)?,
                permit,
            )?;

            let pass = device.begin_with(EphemeralScalar::from_random(&*decode_secret(x)?)?);
            let proof = login.map(|login| pass.proof(login.as_bytes()).to_bytes());
            let point = match y {
                None => *pass.u(),
                Some(y) => pass.respond(&ChallengeScalar::from_be_bytes(&y.0)?)?,
            };
            point
                .to_compressed()
                .into_iter()
                .chain(proof.into_iter().flatten())
                .collect()
        }
    };

    Ok(Zeroizing::new(bytes))
}

fn decode_secret<const N: usize>(digits: &str) -> DeviceResult<Zeroizing<[u8; N]>> {
    let mut bytes = Zeroizing::new([0; N]);
    hex::decode_to_slice(digits, &mut *bytes).map_err(|_| "expected hex digits")?;
    Ok(bytes)
}
