//! The curve's endomorphism, which turns a multiplication into two of half the length that share their doublings.

use std::sync::LazyLock;

use ::blst::{blst_fp, blst_scalar};
use subtle::{Choice, ConditionallySelectable};
use zeroize::Zeroizing;

use super::blst_ffi::{self as ffi, CURVE_PARAMETER};

/// The square of the curve's parameter. The group's order is below the square of `BASE`.
const BASE: u128 = (CURVE_PARAMETER as u128).pow(2);

/// The factor by which `x` grows when a point of the subgroup is multiplied by [`BASE`]. `y` only changes its sign.
pub(super) static BETA: LazyLock<blst_fp> = LazyLock::new(|| {
    let generator = ffi::g1_generator();
    let multiple = ffi::g1_to_affine(&ffi::g1_mul_128(&generator, &BASE.to_le_bytes()));
    ffi::fp_mul(&multiple.x, &ffi::fp_invert(&generator.x))
});

/// `low` and `high` of `scalar = low + high * BASE`, both below [`BASE`]. This function does a long division, bit by
/// bit, because the time of the processor's division depends on its operands.
pub(super) fn split_scalar(scalar: &blst_scalar) -> Zeroizing<[u128; 2]> {
    let (words, _) = scalar.b.as_chunks();
    let mut halves = Zeroizing::new([words[1], words[0]].map(u128::from_le_bytes));

    // The dividend's bits leave `quotient` at the top, as the quotient's come in at the bottom.
    let [rest, quotient] = &mut *halves;
    for _ in 0..128 {
        let carry = (*rest >> 127) as u8;
        *rest = *rest << 1 | *quotient >> 127;
        let (less, borrow) = rest.overflowing_sub(BASE);
        let fits = carry | u8::from(!borrow);
        rest.conditional_assign(&less, Choice::from(fits));
        *quotient = *quotient << 1 | u128::from(fits);
    }
    halves
}
