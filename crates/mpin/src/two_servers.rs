//! A login that two servers decide together. Each holds the server share of one D-TA, and their sum exists nowhere.
//!
//! So an attacker who steals one server's share and a token cannot test PINs offline. Devices need no change, but they
//! must prove `x`, and one-pass logins are not possible. **This has no proof of security, and no outside review.**
//!
//! It needs two D-TAs, or a group with a threshold of 2, and both servers must be up. If one fails after the attempt is
//! stored, the attempt counts as a wrong PIN. Do not use it if a server also has the role `enrol`, as the login service
//! does, because an attacker who compromises that server needs no PIN.
//!
//! # In production
//!
//! - Give each server its own signing key, with the role `server-share` at its own D-TA only. A key that has this role
//!   at two D-TAs can fetch the whole server secret.
//! - If one server has ever held the whole secret, destroy every copy of it, or rotate to a new master key.
//! - Authenticate the channel between the servers, for example by mutual TLS.
//! - Give each server its own database of attempts, which the other cannot write.
//! - Use [`PermitPolicy::Required`] on both servers, so that each enforces revocations by itself.
//! - A dishonest server can claim that a login was accepted, so take the verdict from both servers.
//!
//! # The protocol
//!
//! Both servers take the same steps. `examples/two_servers.rs` has the whole exchange, and says how to try it.
//!
//! | step | takes | gives |
//! |---|---|---|
//! | [`TwoServerVerifier::open`] | the device's claim and `U` | a nonce, for the other server |
//! | [`OpenedLogin::join`] | the other's nonce | `y`, for the device |
//! | [`ChallengedLogin::check`] | the device's `V` and proof | a login that must now be counted |
//! | [`UncountedLogin::count`] | a function that stores the attempt | a point, for the other server |
//! | [`CountedLogin::confirm`] | the other's point | a MAC, for the other server |
//! | [`ConfirmingLogin::finish`] | the other's MAC | the verdict. Only success refunds the attempt |
//!
//! With `W = U + y * B`, the first server computes `h = e(V, Q) * e(W, S_1)`, and the second `h = e(-W, S_2)`. The two are
//! equal exactly if the PIN is right. Either would let the other server test PINs offline, so they compare them as CPace
//! compares passwords: each hashes its `h` to a generator of G1, and they confirm a Diffie-Hellman key under it. That
//! allows one guess for each run, and the proof of `x` ties the guess to the identity whose attempt was stored. In a
//! group, each share is first multiplied by its Lagrange coefficient.
//!
//! `y` is a hash of `B`, `U` and both nonces, so neither server can force `W` to zero. A zero `W` would let a dishonest
//! server pass without a PIN, and reset the other server's count of attempts.
//!
//! Only the backend `blst` can encode `h`.

use std::fmt;

use hkdf::Hkdf;
use sha2::{Digest, Sha256};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::group::LagrangeWeight;
use crate::proof::{DiscreteLogRelation, ProofTranscript};
use crate::server::{LoginError, LoginVerdict, PermitPolicy};
use crate::{
    Blst, ChallengeScalar, Curve, Day, DecodeError, IdentityClaim, KnowledgeProof, LoginPoint,
    ServerShare, random,
};

const CONTEXT_STRING: &[u8] = b"DTA-V1-TWO-SERVERS-BLS12381G1-SHA256";
const GENERATOR_TAG: &[u8] = b"DTA-V1-TWO-SERVERS-BLS12381G1_XMD:SHA-256_SSWU_RO_";

type G1 = <Blst as Curve>::G1;

/// Which of the two a server is. It does not matter which one talks to the device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerPosition {
    /// The server that computes `e(V, Q) * e(W, S_1)`.
    First,
    /// The server that computes `e(-W, S_2)`.
    Second,
}

impl ServerPosition {
    /// The first server's value, then the second's. It is its own inverse.
    fn order<T>(self, [own, other]: [T; 2]) -> [T; 2] {
        match self {
            Self::First => [own, other],
            Self::Second => [other, own],
        }
    }
}

/// One of two servers, with its own share and its policy.
#[derive(Debug)]
pub struct TwoServerVerifier {
    position: ServerPosition,
    share: ServerShare,
    permits: PermitPolicy,
}

impl TwoServerVerifier {
    /// For a customer of two D-TAs. `share` is the server share of one, and the other server has the other's.
    pub fn new(position: ServerPosition, share: ServerShare, permits: PermitPolicy) -> Self {
        Self {
            position,
            share,
            permits,
        }
    }

    /// For a group with a threshold of 2. `share` is that of the party `own`, and the other server has that of the party
    /// `other`. Returns `None` unless these are two different numbers from 1.
    pub fn in_group(
        own: u8,
        other: u8,
        share: &ServerShare,
        permits: PermitPolicy,
    ) -> Option<Self> {
        if own == other || own.min(other) == 0 {
            return None;
        }

        let position = match own < other {
            true => ServerPosition::First,
            false => ServerPosition::Second,
        };
        let weight = LagrangeWeight::<Blst>::of(own, [own, other]);
        let weighted = ServerShare::new(Blst::g2_mul(&share.point, &weight.0));
        Some(Self::new(position, weighted, permits))
    }

    /// Takes the device's first message. Returns a nonce for the other server.
    ///
    /// Each server must build `claim` itself, from the identity under which it will count the attempt.
    pub fn open(
        &self,
        claim: &IdentityClaim,
        today: Day,
        u: LoginPoint,
    ) -> Result<(OpenedLogin<'_>, [u8; 32]), LoginError> {
        self.permits.check(claim, today)?;

        let nonce = *random::bytes()?;
        let opened = OpenedLogin {
            server: self,
            base: claim.base(),
            u,
            nonce,
        };
        Ok((opened, nonce))
    }
}

/// A login that waits for the other server's nonce.
pub struct OpenedLogin<'s> {
    server: &'s TwoServerVerifier,
    base: G1,
    u: LoginPoint,
    nonce: [u8; 32],
}

impl<'s> OpenedLogin<'s> {
    /// `y` is a hash over `U` and both nonces. A server that could choose it would make `W` zero, pass without a PIN, and
    /// so clear the other's count.
    pub fn join(self, others_nonce: &[u8; 32]) -> ChallengedLogin<'s> {
        let [first, second] = self.server.position.order([&self.nonce, others_nonce]);
        let scalar = ProofTranscript::new()
            .field(&Blst::g1_to_compressed(&self.base))
            .field(&self.u.to_compressed())
            .field(first)
            .field(second)
            .hash_to_scalar::<Blst>(b"Challenge", CONTEXT_STRING);
        ChallengedLogin {
            opened: self,
            y: ChallengeScalar { scalar },
        }
    }
}

/// A login that waits for the device's answer.
pub struct ChallengedLogin<'s> {
    opened: OpenedLogin<'s>,
    y: ChallengeScalar,
}

impl<'s> ChallengedLogin<'s> {
    /// `y`, which is the same at both servers. One of them sends it to the device.
    pub fn challenge(&self) -> &ChallengeScalar {
        &self.y
    }

    /// Takes the device's answer, and checks its proof of `x`. A refusal here does not count as an attempt. `login` is
    /// what the device passed to [`crate::device::TwoPassLogin::proof`].
    ///
    /// Without the proof, the other server could test one user's PIN while this one counts the attempts of another.
    pub fn check(
        self,
        v: LoginPoint,
        proof: &KnowledgeProof,
        login: &[u8],
    ) -> Result<UncountedLogin<'s>, LoginError> {
        let OpenedLogin {
            server, base, u, ..
        } = self.opened;
        let w = Blst::g1_add(&u.point, &Blst::g1_public_sum(&[(&base, &self.y.scalar)]));
        if DiscreteLogRelation::for_login(base, &u, login)
            .verify(proof)
            .is_err()
            || Blst::g1_is_identity(&w)
        {
            return Err(LoginError::BadProof);
        }

        let y = self.y.to_be_bytes();
        Ok(UncountedLogin { server, y, v, w })
    }
}

/// A login that has told nobody anything about its PIN yet.
pub struct UncountedLogin<'s> {
    server: &'s TwoServerVerifier,
    y: [u8; 32],
    v: LoginPoint,
    w: G1,
}

impl UncountedLogin<'_> {
    /// Calls `store_attempt`, and then returns a point for the other server.
    ///
    /// `store_attempt` must refuse a locked device, and otherwise store one more failed attempt in this server's own
    /// database, durably. The other server can learn the verdict and then stop answering, so the attempt must count
    /// from here on.
    pub fn count<E: From<LoginError>>(
        self,
        store_attempt: impl FnOnce() -> Result<(), E>,
    ) -> Result<(CountedLogin, [u8; 48]), E> {
        let secret = Zeroizing::new(random::nonzero_scalar::<Blst>().map_err(LoginError::from)?);
        store_attempt()?;

        let position = self.server.position;
        let share = &**self.server.share.point;
        let h = match position {
            ServerPosition::First => {
                Blst::pairing_product(&[(&self.v.point, &Blst::g2_generator()), (&self.w, share)])
            }
            ServerPosition::Second => Blst::pairing_product(&[(&Blst::g1_neg(&self.w), share)]),
        };

        // `h` must stay on this server, so only a multiple of the generator that it hashes to is sent.
        let session = ProofTranscript::new()
            .field(&self.y)
            .field(&self.v.to_compressed())
            .digest();
        let seed = Sha256::new().chain_update(session).chain_update(&h[..]);
        let seed = Zeroizing::new(<[u8; 32]>::from(seed.finalize()));
        let generator = Zeroizing::new(Blst::hash_to_g1(&*seed, GENERATOR_TAG));
        let point = Blst::g1_to_compressed(&Blst::g1_mul(&generator, &secret));

        let counted = CountedLogin {
            position,
            session,
            secret,
            point,
        };
        Ok((counted, point))
    }
}

/// A login that waits for the other server's point.
pub struct CountedLogin {
    position: ServerPosition,
    session: [u8; 32],
    secret: Zeroizing<<Blst as Curve>::Scalar>,
    point: [u8; 48],
}

impl CountedLogin {
    /// Returns a MAC for the other server. Refuses infinity, under which every PIN would be right, and any point
    /// outside G1.
    pub fn confirm(
        self,
        others_point: &[u8; 48],
    ) -> Result<(ConfirmingLogin, [u8; 32]), DecodeError> {
        let other = LoginPoint::<Blst>::from_compressed(others_point)?;
        let shared = Zeroizing::new(Blst::g1_mul(&other.point, &self.secret));
        let shared = Zeroizing::new(Blst::g1_to_compressed(&shared));
        let key = Hkdf::<Sha256>::new(Some(&self.session), &*shared);

        let [first, second] = self.position.order([&self.point, others_point]);
        // Each MAC names its sender, so that nobody can send ours back.
        let macs = [b"1", b"2"].map(|sender| {
            let mut mac = Zeroizing::new([0; 32]);
            key.expand_multi_info(&[CONTEXT_STRING, sender, first, second], &mut *mac)
                .expect("32 bytes are within the limit of HKDF");
            mac
        });

        let [own, expected] = self.position.order(macs);
        Ok((ConfirmingLogin { expected }, *own))
    }
}

/// A login that waits for the other server's MAC.
pub struct ConfirmingLogin {
    expected: Zeroizing<[u8; 32]>,
}

impl ConfirmingLogin {
    /// The verdict. A dishonest other server can turn a right PIN into a wrong one, but not the reverse.
    pub fn finish(self, others_mac: &[u8; 32]) -> LoginVerdict {
        match bool::from(self.expected.ct_eq(others_mac)) {
            true => LoginVerdict::Accepted,
            false => LoginVerdict::BadPin,
        }
    }
}

macro_rules! debug_without_contents {
    ($($step:ty),+) => {$(
        impl fmt::Debug for $step {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(concat!(stringify!($step), "(..)"))
            }
        }
    )+};
}

debug_without_contents!(
    OpenedLogin<'_>,
    ChallengedLogin<'_>,
    UncountedLogin<'_>,
    CountedLogin,
    ConfirmingLogin
);
