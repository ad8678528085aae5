//! Passes for machines. Where the server share is public, a client share plus a permit is a BLS signature of all D-TAs on
//! one identity and one day.
//!
//! A public server share gives away the PIN of every stolen token under its key. So machines need a master key of their
//! own.

use std::fmt;

use crate::encoding::decode_g1;
use crate::{
    ClientShare, Curve, Day, DecodeError, DefaultCurve, Encoding, Identity, IdentityClaim,
    ServerShare, Suite, TimePermit,
};

/// The suffix of the id of a customer for machines, so that nobody mistakes it for a customer whose users are people.
pub const CUSTOMER_SUFFIX: &str = "-machines";
/// The suite of passes. Under the suite `MILAGRO`, a key with the role `enrol` alone could make passes.
pub const SUITE: Suite = Suite::Ro;

/// `s * (A + A_T)`. It is not secret.
#[derive(Clone, Copy)]
pub struct MachinePass<C: Curve = DefaultCurve>(C::G1);

impl<C: Curve> MachinePass<C> {
    /// Adds a client share and a permit. Each must already be combined from those of all D-TAs.
    pub fn new(share: &ClientShare<C>, permit: &TimePermit<C>) -> Self {
        Self(C::g1_add(&share.point, &permit.point))
    }

    /// Checks curve and subgroup, and refuses infinity.
    pub fn from_compressed(bytes: &[u8; 48]) -> Result<Self, DecodeError> {
        decode_g1::<C>(Encoding::Compressed, bytes).map(Self)
    }

    /// The compressed form.
    pub fn to_compressed(&self) -> [u8; 48] {
        C::g1_to_compressed(&self.0)
    }

    /// Whether `e(pass, Q) = e(A + A_T, s * Q)`.
    pub fn is_for(&self, identity: &Identity, day: Day, public: &ServerShare<C>) -> bool {
        let base = IdentityClaim::<C>::with_permit(SUITE, identity, day).base();
        C::pairings_cancel(
            (&C::g1_neg(&self.0), &C::g2_generator()),
            (&base, &public.point),
        )
    }
}

impl<C: Curve> fmt::Debug for MachinePass<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Pass({})", hex::encode(self.to_compressed()))
    }
}
