//! Sums of multiples by public scalars. The time of a sum depends on its scalars.
//!
//! blst uses the curve's endomorphism only for one point, and shares doublings only without it. Doing both saves a third
//! for two points. For many points, its Pippenger's method is faster.

use ::blst::{blst_p1, blst_scalar};

use super::blst_endomorphism::{BETA, split_scalar};
use super::blst_ffi as ffi;

/// From this many terms on, blst's own sum is used.
const PIPPENGER_THRESHOLD: usize = 8;
/// Digits are odd and below 16 in size, with at least four zeros between two of them.
const WINDOW: u32 = 5;
/// A half of a scalar has 128 bits, and a negative digit can carry into one more.
const DIGITS: usize = 129;

/// The sum of `scalar * point`. The result is right only for the points' components in the subgroup.
pub(super) fn sum_of_multiples(terms: &[(&blst_p1, &blst_scalar)]) -> blst_p1 {
    if terms.len() >= PIPPENGER_THRESHOLD {
        return ffi::g1_pippenger(terms);
    }

    let mut parts = Vec::new();
    for (point, scalar) in terms {
        let multiples = odd_multiples(point);
        let [low, high] = *split_scalar(scalar);
        parts.push((multiples, signed_digits(low)));
        parts.push((multiples.map(times_square), signed_digits(high)));
    }

    let mut sum = blst_p1::default();
    for place in (0..DIGITS).rev() {
        ffi::g1_double(&mut sum);
        for (multiples, digits) in &parts {
            let multiple = &multiples[usize::from(digits[place].unsigned_abs() / 2)];
            match digits[place] {
                0 => {}
                1.. => sum = ffi::g1_add(&sum, multiple),
                ..0 => sum = ffi::g1_add(&sum, &ffi::g1_neg(multiple)),
            }
        }
    }
    sum
}

/// 1, 3, ..., 15 times the point.
fn odd_multiples(point: &blst_p1) -> [blst_p1; 1 << (WINDOW - 2)] {
    let mut twice = *point;
    let mut multiples = [*point; _];
    ffi::g1_double(&mut twice);
    for at in 1..1 << (WINDOW - 2) {
        multiples[at] = ffi::g1_add(&multiples[at - 1], &twice);
    }
    multiples
}

fn times_square(point: blst_p1) -> blst_p1 {
    let x = ffi::fp_mul(&point.x, &BETA);
    ffi::g1_neg(&blst_p1 { x, ..point })
}

/// The signed digits of `half`, lowest first. `half` is far enough below 2^128 that adding a digit cannot overflow.
fn signed_digits(mut half: u128) -> [i8; DIGITS] {
    std::array::from_fn(|_| {
        let digit = match half & 1 {
            0 => 0,
            _ => (half as i8) << (8 - WINDOW) >> (8 - WINDOW),
        };
        half = half.wrapping_add_signed((-digit).into()) >> 1;
        digit
    })
}
