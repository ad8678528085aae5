//! The master secret of one D-TA for one customer key, and everything it issues.

use std::fmt;
use std::sync::OnceLock;

use zeroize::Zeroizing;

use crate::random::{self, RandomError};
use crate::{
    ClientShare, Commitment, Curve, DefaultCurve, IdentityPoint, PermitPoint, ServerShare,
    TimePermit,
};

/// `s`, a scalar with `0 < s < r`. Boxed, wiped on drop, neither cloned nor printed.
///
/// ```compile_fail,E0599
/// let secret: mpin::MasterSecret = mpin::MasterSecret::random()?;
/// let copy = secret.clone();
/// # Ok::<(), mpin::RandomError>(())
/// ```
pub struct MasterSecret<C: Curve = DefaultCurve> {
    pub(crate) scalar: Box<Zeroizing<C::Scalar>>,
    /// The commitment, which every proof needs. It is computed on first use, so that making a secret does not wait for
    /// it.
    commitment: OnceLock<Commitment<C>>,
}

impl<C: Curve> MasterSecret<C> {
    /// Makes a fresh secret from the operating system's randomness.
    pub fn random() -> Result<Self, RandomError> {
        Ok(Self::new(random::nonzero_scalar::<C>()?))
    }

    /// Reads 32 bytes, big endian. Refuses 0 and any value that is not below the group order.
    pub fn from_be_bytes(bytes: &[u8; 32]) -> Result<Self, MasterSecretError> {
        let scalar = C::scalar_from_be_bytes(bytes).ok_or(MasterSecretError::NotBelowOrder)?;
        if random::is_zero::<C>(&scalar) {
            return Err(MasterSecretError::Zero);
        }
        Ok(Self::new(scalar))
    }

    /// The 32 bytes, big endian, for sealing.
    pub fn to_be_bytes(&self) -> Zeroizing<[u8; 32]> {
        C::scalar_to_be_bytes(&self.scalar)
    }

    /// `C = s * G1`.
    pub fn commitment(&self) -> Commitment<C> {
        *self.commitment.get_or_init(|| {
            let mut point = C::g1_generator_mul(&self.scalar);
            C::g1_normalise([&mut point]);
            Commitment { point }
        })
    }

    /// Saves computing the commitment, for a secret that was read again. With another secret's commitment, no proof
    /// verifies.
    #[must_use]
    pub fn with_commitment(self, commitment: Commitment<C>) -> Self {
        let _ = self.commitment.set(commitment);
        self
    }

    /// `s * A`. Deterministic: asking again gives the same share.
    pub fn client_share(&self, identity: &IdentityPoint<C>) -> ClientShare<C> {
        ClientShare::new(C::g1_mul(&identity.point, &self.scalar))
    }

    /// `s * A_T`. Deterministic.
    pub fn time_permit(&self, permit: &PermitPoint<C>) -> TimePermit<C> {
        TimePermit::new(C::g1_mul(&permit.point, &self.scalar))
    }

    /// [`MasterSecret::time_permit`] for each point. The permits are normalised together, so they are quicker to encode
    /// than single ones.
    pub fn time_permits(&self, points: &[PermitPoint<C>]) -> Vec<TimePermit<C>> {
        let mut permits = Vec::from_iter(points.iter().map(|point| self.time_permit(point)));
        C::g1_normalise(permits.iter_mut().map(|permit| &mut **permit.point));
        permits
    }

    /// `s * Q`. Deterministic.
    pub fn server_share(&self) -> ServerShare<C> {
        ServerShare::new(C::g2_mul(&C::g2_generator(), &self.scalar))
    }

    pub(crate) fn new(scalar: C::Scalar) -> Self {
        Self {
            scalar: Box::new(Zeroizing::new(scalar)),
            commitment: OnceLock::new(),
        }
    }
}

impl<C: Curve> fmt::Debug for MasterSecret<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("MasterSecret(..)")
    }
}

/// Why 32 bytes are not a master secret.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum MasterSecretError {
    /// All bytes are zero.
    #[error("the master secret is zero")]
    Zero,
    /// Not canonical.
    #[error("the master secret is not below the group order")]
    NotBelowOrder,
}
