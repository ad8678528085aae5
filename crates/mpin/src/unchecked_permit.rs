//! Permits that are checked for the subgroup only once they are added up, which saves one check for each further D-TA.
//!
//! A point of the curve is the sum of one in G1 and one whose order divides the cofactor, and all arithmetic keeps the
//! two apart. So a [`ShareProof`](crate::ShareProof) still shows that the part in G1 is right. If the sum of such
//! permits lies in G1, it is the sum of those parts.

use std::fmt;

use zeroize::Zeroizing;

use crate::encoding::decode_on_curve;
use crate::share::{CombineError, sum_of_distinct};
use crate::{Curve, DecodeError, DefaultCurve, TimePermit};

/// A permit that lies on the curve, but perhaps not in G1. Only [`UncheckedPermit::check`] makes it usable.
pub struct UncheckedPermit<C: Curve = DefaultCurve> {
    pub(crate) point: Box<Zeroizing<C::G1>>,
}

impl<C: Curve> UncheckedPermit<C> {
    /// As [`TimePermit::from_compressed`], without the subgroup check.
    pub fn from_compressed(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode_on_curve::<C>(bytes).map(Self::new)
    }

    /// The compressed form.
    pub fn to_compressed(&self) -> Zeroizing<[u8; 48]> {
        Zeroizing::new(C::g1_to_compressed(&self.point))
    }

    /// As [`TimePermit::combine`].
    pub fn combine(permits: &[Self]) -> Result<Self, CombineError> {
        let points = permits.iter().map(|permit| &**permit.point);
        sum_of_distinct(points, C::g1_to_compressed, C::g1_add, C::g1_is_identity).map(Self::new)
    }

    /// Returns this permit as a checked one, if it lies in G1.
    pub fn check(&self) -> Result<TimePermit<C>, DecodeError> {
        match C::g1_is_in_subgroup(&self.point) {
            true => Ok(TimePermit::new(**self.point)),
            false => Err(DecodeError::NotInSubgroup),
        }
    }

    pub(crate) fn new(point: C::G1) -> Self {
        Self {
            point: Box::new(Zeroizing::new(point)),
        }
    }
}

/// A clone is wiped on drop, too. The permits must outlive their sum, to show which of them is at fault.
impl<C: Curve> Clone for UncheckedPermit<C> {
    fn clone(&self) -> Self {
        Self::new(**self.point)
    }
}

impl<C: Curve> fmt::Debug for UncheckedPermit<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UncheckedPermit(..)")
    }
}
