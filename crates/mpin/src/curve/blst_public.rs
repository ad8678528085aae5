//! Sums of multiples for scalars that everybody may know. The time depends on them.
//!
//! blst uses the curve's endomorphism only for one point, and shares doublings only without it. Doing both saves a third
//! for two points.

use std::sync::LazyLock;

use ::blst::{blst_fp, blst_p1, blst_scalar};

use super::blst_ffi::{self as ffi, PARAMETER};

/// Digits are odd and below 16 in size, with at least four zeros between two of them.
const WINDOW: u32 = 5;
/// A half of a scalar has 128 bits, and a negative digit can carry into one more.
const DIGITS: usize = 129;

/// The factor by which `x` grows when a point is multiplied by the square of the parameter. `y` only changes its sign.
static BETA: LazyLock<blst_fp> = LazyLock::new(|| {
    let (generator, square) = (ffi::g1_generator(), u128::from(PARAMETER).pow(2));
    let multiple = ffi::g1_to_affine(&ffi::g1_mul_128(&generator, &square.to_le_bytes()));
    ffi::fp_mul(&multiple.x, &ffi::fp_invert(&generator.x))
});

/// For points of the subgroup only.
pub(super) fn sum_of_multiples<'a>(
    terms: impl Iterator<Item = (&'a blst_p1, &'a blst_scalar)>,
) -> blst_p1 {
    let mut halves = Vec::new();
    for (point, scalar) in terms {
        let (multiples, [low, high]) = (odd_multiples(point), split(scalar));
        halves.push((multiples, signed_digits(low)));
        halves.push((multiples.map(times_square), signed_digits(high)));
    }
    let mut sum = blst_p1::default();
    for place in (0..DIGITS).rev() {
        sum = ffi::g1_double(&sum);
        for (multiples, digits) in &halves {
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
    let (twice, mut multiples) = (ffi::g1_double(point), [*point; _]);
    for at in 1..1 << (WINDOW - 2) {
        multiples[at] = ffi::g1_add(&multiples[at - 1], &twice);
    }
    multiples
}

fn times_square(point: blst_p1) -> blst_p1 {
    let x = ffi::fp_mul(&point.x, &BETA);
    ffi::g1_neg(&blst_p1 { x, ..point })
}

/// `low + high * PARAMETER^2`. Both are below that square, because the group's order is below its square.
fn split(scalar: &blst_scalar) -> [u128; 2] {
    let base = u128::from(PARAMETER);
    let mut bytes = scalar.b;
    let mut divide = || {
        bytes.iter_mut().rev().fold(0, |rest, byte| {
            let part = rest << 8 | u128::from(*byte);
            *byte = (part / base) as u8;
            part % base
        })
    };
    [(); 2].map(|()| divide() + divide() * base)
}

/// Lowest first. `half` is far enough below 2^128 that adding a digit cannot overflow.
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
