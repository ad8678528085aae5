//! Several multiples of one public point by secret scalars, which share most of their doublings. blst's own tables
//! are read at addresses that depend on the scalar, so they cannot be used for this.
//!
//! This is Hamburg's signed comb (ePrint 2012/309, section 3.3), over both [`split_scalar`] of the scalar. An odd number is a
//! sum of all powers of two below some bound, each with a sign. The comb's *teeth* take every `spacing`th of those
//! signs, and the table has the point's multiple for each such pattern.
//!
//! No branch and no address depends on the scalar. Every step reads the whole table, and blst's addition handles
//! infinity and equal points without a branch. `tests/all/timing.rs` measures it.

use std::hint::black_box;
use std::sync::LazyLock;

use ::blst::{blst_p1, blst_p1_affine, blst_scalar, limb_t};
use subtle::Choice;

use super::blst_endomorphism::{BETA, split_scalar};
use super::blst_ffi as ffi;

/// The number of teeth that is fastest for two to four multiples, counting the time to make the table.
const TEETH: usize = 5;
/// The number of teeth for the generator, whose table of 6 KiB is made only once.
const GENERATOR_TEETH: usize = 7;

pub(super) static GENERATOR: LazyLock<CombTable> =
    LazyLock::new(|| CombTable::with_teeth(&ffi::g1_generator(), GENERATOR_TEETH));

/// A point of the subgroup, ready to be multiplied. It is not wiped.
pub struct CombTable {
    teeth: usize,
    spacing: usize,
    /// The point's multiples. In entry `i`, tooth `j` is positive if `i` has bit `j`. The last tooth is always
    /// positive.
    table: Vec<blst_p1_affine>,
    negated_point: blst_p1_affine,
}

impl CombTable {
    pub(super) fn new(point: &blst_p1) -> Self {
        Self::with_teeth(point, TEETH)
    }

    fn with_teeth(point: &blst_p1, teeth: usize) -> Self {
        let spacing = 128_usize.div_ceil(teeth);
        let mut tooth = *point;
        let mut negative = blst_p1::default();
        let mut flips = Vec::new();
        for _ in 1..teeth {
            negative = ffi::g1_add(&negative, &ffi::g1_neg(&tooth));
            // Adding twice a tooth's value flips that tooth's sign from negative to positive.
            ffi::g1_double(&mut tooth);
            flips.push(tooth);
            (1..spacing).for_each(|_| ffi::g1_double(&mut tooth));
        }

        let mut points = Vec::with_capacity((1 << flips.len()) + 1);
        points.push(ffi::g1_add(&tooth, &negative));
        for flip in &flips {
            for at in 0..points.len() {
                points.push(ffi::g1_add(&points[at], flip));
            }
        }

        points.push(ffi::g1_neg(point));
        let mut table = ffi::g1s_to_affine(points.iter());
        let negated_point = table.pop().expect("it was pushed last");
        Self {
            teeth,
            spacing,
            table,
            negated_point,
        }
    }

    /// `scalar * point`.
    pub(super) fn multiply(&self, scalar: &blst_scalar) -> blst_p1 {
        let [low, high] = &*split_scalar(scalar);
        let mut sum = blst_p1::default();
        for column in (0..self.spacing).rev() {
            ffi::g1_double(&mut sum);
            ffi::g1_add_affine(&mut sum, &self.entry(low, column));
            ffi::g1_add_affine(&mut sum, &times_base(&self.entry(high, column)));
        }

        // The comb has multiplied by `half | 1`.
        let unless_odd = |half: &u128| {
            let mut excess = blst_p1_affine::default();
            let if_even = mask_of(Choice::from(!*half as u8 & 1));
            or_masked(&mut excess, &self.negated_point, if_even);
            excess
        };
        ffi::g1_add_affine(&mut sum, &unless_odd(low));
        ffi::g1_add_affine(&mut sum, &times_base(&unless_odd(high)));
        sum
    }

    /// The multiple for the signs of `half | 1` at `column`, `column + spacing`, and so on.
    fn entry(&self, half: &u128, column: usize) -> blst_p1_affine {
        // The highest power is positive. Any other power is positive if the next higher bit of the number is set.
        let is_positive = |tooth: usize| match column + tooth * self.spacing + 1 {
            next if next == self.teeth * self.spacing => 1,
            next @ ..128 => (half >> next) as u8 & 1,
            _ => 0,
        };

        // The table has half of the patterns. The other half are their negations.
        let negate = is_positive(self.teeth - 1) ^ 1;
        let bits = (0..self.teeth - 1).map(|tooth| (is_positive(tooth) ^ negate) << tooth);
        let wanted = bits.fold(0, |index, bit| index | bit);

        let mut entry = blst_p1_affine::default();
        for (index, candidate) in (0..).zip(&self.table) {
            // Only zero borrows from the top bit.
            let difference: limb_t = index ^ limb_t::from(wanted);
            let mask = (difference.wrapping_sub(1) >> (limb_t::BITS - 1)).wrapping_neg();
            // Behind this barrier, the optimiser cannot know that the mask selects, so it has no reason to branch. Nor
            // can it interleave two entries, which takes twice as long.
            or_masked(&mut entry, candidate, black_box(mask));
        }

        // Only a copy goes to blst, so that the loop can keep the entry in registers.
        let blst_p1_affine { x, y } = entry;
        let y = ffi::fp_neg_if(&y, Choice::from(negate));
        blst_p1_affine { x, y }
    }
}

/// Multiplies a point by `BASE` through the endomorphism. This scales the high half's multiple to its place in the
/// scalar.
fn times_base(point: &blst_p1_affine) -> blst_p1_affine {
    blst_p1_affine {
        x: ffi::fp_mul(&point.x, &BETA),
        y: ffi::fp_neg_if(&point.y, Choice::from(1)),
    }
}

/// A mask of all ones if `choice` is set, and of all zeros otherwise.
fn mask_of(choice: Choice) -> limb_t {
    limb_t::from(choice.unwrap_u8()).wrapping_neg()
}

/// ORs `other` into `point` under `mask`. A mask of ones thus copies it into a point of zeros.
fn or_masked(point: &mut blst_p1_affine, other: &blst_p1_affine, mask: limb_t) {
    // No iterator: the tests' build may take it from an unoptimised crate, which would distort the instruction counts.
    let mut limb = 0;
    while limb < point.x.l.len() {
        point.x.l[limb] |= other.x.l[limb] & mask;
        point.y.l[limb] |= other.y.l[limb] & mask;
        limb += 1;
    }
}
