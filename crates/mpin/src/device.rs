//! The device's side of a login.
//!
//! Two-pass: the device sends `U = x * A`, receives `y`, and answers `V = -(x + y) * S`, where `S = token + PIN * A`.
//! With a permit, the base is `A + A_T` and the permit is added to `S`. One-pass: the device derives `y` itself from
//! the time, `U` and a message.
//!
//! The device also proves that it knows `x`. [`crate::server`] says why.
//!
//! Each `x` serves one login. The login owns it, and answering the challenge consumes it.

use std::fmt;

use zeroize::Zeroizing;

use crate::login::{one_pass_challenge, scalar_from_be_bytes};
use crate::proof::DiscreteLogRelation;
use crate::random::{self, RandomError};
use crate::{
    ChallengeScalar, ClientShare, Curve, Day, DefaultCurve, DeviceToken, Identity, IdentityClaim,
    KnowledgeProof, LoginPoint, OnePassLogin, Pin, ScalarError, Suite, TimePermit, TokenError,
};

/// A proof of `x` needs no randomness of its own, because `x` is fresh and keys the nonce.
const NO_EXTRA_ENTROPY: &[u8; 32] = &[0; 32];

/// The two factors of a login, the token and the PIN, with the identity that they belong to.
#[derive(Debug)]
pub struct LoginFactors<'a, C: Curve = DefaultCurve> {
    /// The suite of the customer's key.
    pub suite: Suite,
    /// The identity that logs in.
    pub identity: &'a Identity,
    /// What the device has.
    pub token: &'a DeviceToken<C>,
    /// What the user knows.
    pub pin: &'a Pin,
}

/// A combined permit and its day.
#[derive(Debug)]
pub struct DatedPermit<'a, C: Curve = DefaultCurve> {
    /// The day that the permit was issued for.
    pub day: Day,
    /// The combined permit of all D-TAs.
    pub permit: &'a TimePermit<C>,
}

/// A device that has recombined its token and PIN, ready to log in.
pub struct Device<C: Curve = DefaultCurve> {
    claim: IdentityClaim<C>,
    secret: ClientShare<C>,
}

impl<C: Curve> Device<C> {
    /// Combines the factors, for logins without a permit.
    pub fn without_permit(factors: &LoginFactors<'_, C>) -> Result<Self, TokenError> {
        let claim = IdentityClaim::without_permit(factors.suite, factors.identity);
        let secret = factors
            .token
            .recombine(claim.identity_point(), factors.pin)?;
        Ok(Self { claim, secret })
    }

    /// Combines the factors and a permit.
    pub fn with_permit(
        factors: &LoginFactors<'_, C>,
        dated: &DatedPermit<'_, C>,
    ) -> Result<Self, TokenError> {
        let claim = IdentityClaim::with_permit(factors.suite, factors.identity, dated.day);
        let share = factors
            .token
            .recombine(claim.identity_point(), factors.pin)?;
        let secret = ClientShare::new(C::g1_add(&share.point, &dated.permit.point));
        Ok(Self { claim, secret })
    }

    /// The identity and permit day that the device claims.
    pub fn claim(&self) -> &IdentityClaim<C> {
        &self.claim
    }

    /// Begins a two-pass login with a fresh `x`.
    pub fn begin(&self) -> Result<TwoPassLogin<'_, C>, RandomError> {
        Ok(self.begin_with(EphemeralScalar::random()?))
    }

    /// Begins a two-pass login with the caller's `x`, for known-answer tests.
    pub fn begin_with(&self, x: EphemeralScalar<C>) -> TwoPassLogin<'_, C> {
        let u = LoginPoint {
            point: C::g1_mul(&self.claim.base(), &x.0),
        };
        TwoPassLogin { device: self, x, u }
    }

    /// Makes a one-pass login at `time` (Unix seconds) over `message`.
    pub fn one_pass(&self, time: u32, message: &[u8]) -> Result<OnePassLogin<C>, DeviceError> {
        self.one_pass_with(EphemeralScalar::random()?, time, message)
    }

    /// As [`Device::one_pass`], with the caller's `x`.
    pub fn one_pass_with(
        &self,
        x: EphemeralScalar<C>,
        time: u32,
        message: &[u8],
    ) -> Result<OnePassLogin<C>, DeviceError> {
        let login = self.begin_with(x);
        let u = login.u;
        let proof = DiscreteLogRelation::for_one_pass(self.claim.base(), &u, time, message)
            .prove(&login.x.0, NO_EXTRA_ENTROPY);
        let v = login.answer(&one_pass_challenge(time, &u, message))?;

        Ok(OnePassLogin {
            time,
            message: message.to_vec(),
            u,
            v,
            proof: Some(proof),
        })
    }
}

impl<C: Curve> fmt::Debug for Device<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Device({:?}, ..)", self.claim)
    }
}

/// A two-pass login in progress. Answering consumes it, so `x` is used only once.
pub struct TwoPassLogin<'a, C: Curve = DefaultCurve> {
    device: &'a Device<C>,
    x: EphemeralScalar<C>,
    u: LoginPoint<C>,
}

impl<C: Curve> TwoPassLogin<'_, C> {
    /// The first message: `U`, or `UT` under a permit.
    pub fn u(&self) -> &LoginPoint<C> {
        &self.u
    }

    /// The proof that `U = x * B`, to send with `V`. `login` is what the server calls this login, such as `y` itself.
    pub fn proof(&self, login: &[u8]) -> KnowledgeProof<C> {
        DiscreteLogRelation::for_login(self.device.claim.base(), &self.u, login)
            .prove(&self.x.0, NO_EXTRA_ENTROPY)
    }

    /// The third message, in answer to the server's challenge.
    pub fn respond(self, y: &ChallengeScalar<C>) -> Result<LoginPoint<C>, DeviceError> {
        self.answer(&y.scalar)
    }

    fn answer(self, y: &C::Scalar) -> Result<LoginPoint<C>, DeviceError> {
        let sum = C::scalar_add(&self.x.0, y);
        let point = C::g1_neg(&C::g1_mul(&self.device.secret.point, &sum));
        if C::g1_is_identity(&point) {
            return Err(DeviceError::Cancelled);
        }
        Ok(LoginPoint { point })
    }
}

impl<C: Curve> fmt::Debug for TwoPassLogin<'_, C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TwoPass({:?}, ..)", self.u)
    }
}

/// `x`, the device's secret scalar for one login. Never zero, and wiped on drop.
pub struct EphemeralScalar<C: Curve = DefaultCurve>(Zeroizing<C::Scalar>);

impl<C: Curve> EphemeralScalar<C> {
    /// Generates a random `x`.
    pub fn random() -> Result<Self, RandomError> {
        Ok(Self(Zeroizing::new(random::nonzero_scalar::<C>()?)))
    }

    /// Derives `x` from 64 fresh random bytes, for a host that supplies its own randomness.
    pub fn from_random(bytes: &[u8; 64]) -> Result<Self, ScalarError> {
        Self::from_be_bytes(&C::scalar_to_be_bytes(&Zeroizing::new(C::scalar_reduce(
            bytes,
        ))))
    }

    /// Reads 32 bytes, big endian, for known-answer tests. Using the same `x` twice reveals the secret.
    pub fn from_be_bytes(bytes: &[u8; 32]) -> Result<Self, ScalarError> {
        Ok(Self(Zeroizing::new(scalar_from_be_bytes::<C>(bytes)?)))
    }
}

impl<C: Curve> fmt::Debug for EphemeralScalar<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Ephemeral(..)")
    }
}

/// Why a device cannot answer.
#[derive(Debug, thiserror::Error)]
pub enum DeviceError {
    /// `x + y = 0`. An honest server's challenge never causes this.
    #[error("the server's challenge cancels the device's own scalar")]
    Cancelled,
    /// No randomness for `x`.
    #[error("cannot generate a scalar for the login")]
    Random(#[from] RandomError),
}
