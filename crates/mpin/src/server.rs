//! The M-Pin server's side of a login.
//!
//! The server accepts a login when `e(V, Q) * e(U + y * A, s * Q) = 1`. With a permit, `A + A_T` replaces `A`. If the
//! equation fails, the PIN, the token or the permit was wrong, but the server cannot tell which. This module offers no
//! way to compute how far off a wrong PIN was.
//!
//! Before it checks the equation, the server refuses:
//! - infinity and points outside the subgroup, which cannot be a [`LoginPoint`];
//! - a login without a day, if permits are required;
//! - a day other than today;
//! - a one-pass login that is too old, too new, or replayed.
//!
//! Each challenge serves one login, because checking the answer consumes it.
//!
//! # The proof of `x`
//!
//! The equation alone lets an attacker spend their own PIN attempts on another user's PIN. Bob has stolen Alice's token
//! `T`. He logs in as himself, adds her `A` to his `U`, and subtracts `T + guess * A` from his `V`. The equation holds
//! exactly when the guess is her PIN, and a wrong guess counts against him, not her.
//!
//! So a device proves that `U` is a multiple of its own base. Only one `V` then passes, and Bob can compute it from his
//! own key, so the verdict tells him nothing. [`MpinVerifier::finish`] and [`MpinVerifier::one_pass`] check that
//! proof. A server that admits devices without a proof must limit their wrong PINs for each person, not only for each
//! device.

use std::collections::HashMap;
use std::fmt;

use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use crate::encoding::{DecodeError, Encoding, decode_g2};
use crate::login::one_pass_challenge;
use crate::proof::DiscreteLogRelation;
use crate::{
    ChallengeScalar, Curve, Day, DefaultCurve, IdentityClaim, KnowledgeProof, LoginPoint,
    OnePassLogin, RandomError, ServerShare,
};

/// Whether users need today's permit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PermitPolicy {
    /// Nobody can log in without today's permit. Revocation depends on this.
    Required,
    /// A login may name today or no day at all.
    NotRequired,
}

impl PermitPolicy {
    pub(crate) fn check<C: Curve>(
        self,
        claim: &IdentityClaim<C>,
        today: Day,
    ) -> Result<(), LoginError> {
        match claim.day() {
            // A revoked device still has its permits for earlier days.
            Some(named) if named != today => Err(LoginError::WrongDay { named, today }),
            None if self == Self::Required => Err(LoginError::PermitRequired),
            Some(_) | None => Ok(()),
        }
    }
}

/// How a login ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use = "ignoring the result of a login lets everybody in"]
pub enum LoginVerdict {
    /// PIN, token and permit are right.
    Accepted,
    /// The equation fails: the PIN, token or permit is wrong. The caller should count failures and lock the user out.
    BadPin,
}

/// An M-Pin server's secret and its policy.
pub struct MpinVerifier<C: Curve = DefaultCurve> {
    /// `Q` and `s * Q`.
    generator: C::Prepared,
    share: Zeroizing<C::Prepared>,
    permits: PermitPolicy,
}

impl<C: Curve> fmt::Debug for MpinVerifier<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Verifier")
            .field("permits", &self.permits)
            .finish_non_exhaustive()
    }
}

impl<C: Curve> MpinVerifier<C> {
    /// Takes the combined server share of all D-TAs.
    pub fn new(share: ServerShare<C>, permits: PermitPolicy) -> Self {
        Self {
            generator: C::prepare(&C::g2_generator()),
            share: Zeroizing::new(C::prepare(&share.point)),
            permits,
        }
    }

    /// Takes the first message of a two-pass login and makes a fresh challenge.
    pub fn open(
        &self,
        claim: &IdentityClaim<C>,
        today: Day,
        u: LoginPoint<C>,
    ) -> Result<PendingLogin<C>, LoginError> {
        let y = ChallengeScalar::random()?;
        self.open_with(claim, today, u, y)
    }

    /// As [`MpinVerifier::open`], with the caller's challenge, for known-answer tests.
    pub fn open_with(
        &self,
        claim: &IdentityClaim<C>,
        today: Day,
        u: LoginPoint<C>,
        y: ChallengeScalar<C>,
    ) -> Result<PendingLogin<C>, LoginError> {
        self.permits.check(claim, today)?;
        Ok(PendingLogin {
            base: claim.base(),
            u,
            y,
        })
    }

    /// Takes the third message of a two-pass login and decides it. A login without a valid proof of `x` is refused, as
    /// by [`PendingLogin::check_proof`]. A challenge is good for one answer:
    ///
    /// ```compile_fail,E0382
    /// # use mpin::{server::{PendingLogin, MpinVerifier}, KnowledgeProof, LoginPoint};
    /// # fn guess(verifier: MpinVerifier, pending: PendingLogin, v: [LoginPoint; 2], proof: KnowledgeProof) {
    /// let _first = verifier.finish(pending, &v[0], &proof, b"login");
    /// let _second = verifier.finish(pending, &v[1], &proof, b"login"); // `pending` was moved
    /// # }
    /// ```
    pub fn finish(
        &self,
        pending: PendingLogin<C>,
        v: &LoginPoint<C>,
        proof: &KnowledgeProof<C>,
        login: &[u8],
    ) -> Result<LoginVerdict, LoginError> {
        pending.check_proof(proof, login)?;
        Ok(self.finish_unproven(pending, v))
    }

    /// As [`MpinVerifier::finish`], without the proof of `x`. Each call may test a guess at another user's PIN, unless
    /// the caller has had [`PendingLogin::check_proof`] accept the login.
    pub fn finish_unproven(&self, pending: PendingLogin<C>, v: &LoginPoint<C>) -> LoginVerdict {
        self.decide(
            &pending.base,
            &pending.u,
            &pending.y.scalar,
            (v, &self.generator),
        )
    }

    /// Finishes a login for a device that has multiplied its share by its own secret. The device's identity must commit
    /// to `key`. MIRACL's client sends no proof of `x`, so each call may test a guess at another user's PIN.
    pub fn finish_for(
        &self,
        pending: PendingLogin<C>,
        v: &LoginPoint<C>,
        key: &MiraclDeviceKey<C>,
    ) -> LoginVerdict {
        self.decide(
            &pending.base,
            &pending.u,
            &pending.y.scalar,
            (v, &C::prepare(&key.0)),
        )
    }

    /// Decides a one-pass login at `now` (Unix seconds). `cache` bounds the time and remembers
    /// what was accepted. A login without a valid proof of `x` is refused.
    pub fn one_pass(
        &self,
        claim: &IdentityClaim<C>,
        login: &OnePassLogin<C>,
        now: u64,
        cache: &mut ReplayCache,
    ) -> Result<LoginVerdict, LoginError> {
        let proof = login.proof.as_ref().ok_or(LoginError::ProofRequired)?;
        DiscreteLogRelation::for_one_pass(claim.base(), &login.u, login.time, &login.message)
            .verify(proof)
            .map_err(|_| LoginError::BadProof)?;
        self.one_pass_unproven(claim, login, now, cache)
    }

    /// As [`MpinVerifier::one_pass`], for a device that cannot prove `x`. Each call may test a guess at another user's PIN.
    pub fn one_pass_unproven(
        &self,
        claim: &IdentityClaim<C>,
        login: &OnePassLogin<C>,
        now: u64,
        cache: &mut ReplayCache,
    ) -> Result<LoginVerdict, LoginError> {
        self.permits.check(claim, Day::from_unix_seconds(now))?;
        let base = claim.base();
        let entry = cache.check_fresh::<C>(&base, login, now)?;

        let y = one_pass_challenge(login.time, &login.u, &login.message);
        let outcome = self.decide(&base, &login.u, &y, (&login.v, &self.generator));

        // Remember only accepted messages, so that an unauthenticated caller cannot fill the cache.
        if outcome == LoginVerdict::Accepted {
            cache.remember(entry);
        }
        Ok(outcome)
    }

    fn decide(
        &self,
        base: &C::G1,
        u: &LoginPoint<C>,
        y: &C::Scalar,
        (v, q): (&LoginPoint<C>, &C::Prepared),
    ) -> LoginVerdict {
        let commitment = C::g1_add(&u.point, &C::g1_public_sum(&[(base, y)]));
        let holds = C::prepared_cancel([(&v.point, q), (&commitment, &self.share)]);
        if holds {
            LoginVerdict::Accepted
        } else {
            LoginVerdict::BadPin
        }
    }
}

/// `z^-1 * Q`, where `z` is a MIRACL device's own secret.
pub struct MiraclDeviceKey<C: Curve = DefaultCurve>(C::G2);

impl<C: Curve> MiraclDeviceKey<C> {
    /// Checks curve and subgroup, and refuses infinity.
    pub fn decode(encoding: Encoding, bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_g2::<C>(encoding, bytes).map(Self)
    }
}

/// A two-pass login that waits for its third message.
pub struct PendingLogin<C: Curve = DefaultCurve> {
    base: C::G1,
    u: LoginPoint<C>,
    y: ChallengeScalar<C>,
}

impl<C: Curve> PendingLogin<C> {
    /// The second message: `y`.
    pub fn challenge(&self) -> &ChallengeScalar<C> {
        &self.y
    }

    /// Checks that the device knows `x`. The result does not depend on any PIN, so a refusal should not count as an
    /// attempt. `login` is what the device passed to [`crate::device::TwoPassLogin::proof`].
    pub fn check_proof(&self, proof: &KnowledgeProof<C>, login: &[u8]) -> Result<(), LoginError> {
        DiscreteLogRelation::for_login(self.base, &self.u, login)
            .verify(proof)
            .map_err(|_| LoginError::BadProof)
    }
}

impl<C: Curve> fmt::Debug for PendingLogin<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PendingLogin")
            .field("u", &self.u)
            .field("y", &self.y)
            .finish()
    }
}

/// A server's limits for one-pass logins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OnePassLimits {
    /// How long a login stays valid, in seconds.
    pub max_age: u32,
    /// Seconds by which a device's clock may run ahead.
    pub max_skew: u32,
    /// How many accepted logins the cache can hold. A full cache refuses new logins rather than forget old ones.
    pub capacity: usize,
}

/// The one-pass logins accepted in the last `max_age` seconds. The cache has no clock and uses the caller's `now`. If
/// `now` goes backwards, the cache forgets nothing. It is empty after a restart, so the server should then refuse
/// one-pass logins for `max_age + max_skew` seconds.
#[derive(Debug)]
pub struct ReplayCache {
    limits: OnePassLimits,
    seen: HashMap<[u8; 32], u64>,
}

impl ReplayCache {
    /// An empty cache.
    pub fn new(limits: OnePassLimits) -> Self {
        Self {
            limits,
            seen: HashMap::new(),
        }
    }

    /// The number of cached logins.
    pub fn len(&self) -> usize {
        self.seen.len()
    }

    /// Whether the cache is empty.
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }

    /// Checks the time, that this `U` is new, and that the cache has room for it.
    fn check_fresh<C: Curve>(
        &mut self,
        base: &C::G1,
        login: &OnePassLogin<C>,
        now: u64,
    ) -> Result<ReplayCacheEntry, LoginError> {
        let time = u64::from(login.time);
        let good_until = time + u64::from(self.limits.max_age);
        if now > good_until {
            return Err(LoginError::TooOld {
                by: now - good_until,
            });
        }

        // A message from the future would keep its place in the cache until then.
        let latest = now.saturating_add(u64::from(self.limits.max_skew));
        if time > latest {
            return Err(LoginError::TooEarly { by: time - latest });
        }

        self.seen.retain(|_, until| *until >= now);

        // Each honest login has a fresh `x`, so `U` alone identifies a login.
        let key = Sha256::new()
            .chain_update(C::g1_to_compressed(base))
            .chain_update(login.u.to_compressed())
            .finalize()
            .into();
        if self.seen.contains_key(&key) {
            return Err(LoginError::Replayed);
        }

        // Evicting an entry that is still valid would allow its replay.
        if self.seen.len() >= self.limits.capacity {
            return Err(LoginError::CacheFull);
        }

        Ok(ReplayCacheEntry { key, good_until })
    }

    fn remember(&mut self, entry: ReplayCacheEntry) {
        self.seen.insert(entry.key, entry.good_until);
    }
}

struct ReplayCacheEntry {
    key: [u8; 32],
    good_until: u64,
}

/// Why the server refused a login before checking the equation.
#[derive(Debug, thiserror::Error)]
pub enum LoginError {
    /// A permit is required, but the login names no day.
    #[error("a time permit is required, but the sign-in does not specify a day")]
    PermitRequired,
    /// The permit is for another day.
    #[error("the sign-in is for day {}, but today is day {}", named.number(), today.number())]
    WrongDay {
        /// The day of the permit.
        named: Day,
        /// The server's day.
        today: Day,
    },
    /// The server wants a proof of `x`, and the login has none.
    #[error("the sign-in has no proof of knowledge of the device's scalar x")]
    ProofRequired,
    /// `U` is not shown to be a multiple of this identity's base.
    #[error("the proof of knowledge of the device's scalar x is not valid for this sign-in")]
    BadProof,
    /// An expired one-pass login.
    #[error("the sign-in is {by} second{} too old", if *by == 1 { "" } else { "s" })]
    TooOld {
        /// Seconds past the limit.
        by: u64,
    },
    /// A one-pass login from the future.
    #[error("the sign-in is {by} second{} too early", if *by == 1 { "" } else { "s" })]
    TooEarly {
        /// Seconds past the limit.
        by: u64,
    },
    /// A one-pass login seen before.
    #[error("the sign-in has already been used")]
    Replayed,
    /// No room to remember another login.
    #[error("too many sign-ins at once: the replay cache is full")]
    CacheFull,
    /// No randomness for the challenge.
    #[error("cannot generate a challenge for the sign-in")]
    Random(#[from] RandomError),
}

impl LoginError {
    /// What the user can do about this error.
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            LoginError::PermitRequired | LoginError::WrongDay { .. } => {
                Some("fetch today's time permit and sign in with it")
            }
            LoginError::TooOld { .. } | LoginError::TooEarly { .. } => {
                Some("correct the device's clock and sign in again")
            }
            LoginError::ProofRequired | LoginError::BadProof => {
                Some("update the device's software")
            }
            LoginError::Replayed => Some("sign in again"),
            LoginError::CacheFull => Some("sign in again in a minute"),
            LoginError::Random(error) => error.remedy(),
        }
    }
}
