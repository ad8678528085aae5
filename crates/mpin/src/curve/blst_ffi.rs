//! The only `unsafe` code of this crate: calls into blst's C functions.
//!
//! blst's safe wrappers cover only signatures. They cannot multiply an arbitrary point, and they do not expose the
//! point `A`, which the audit log and the limits use as a key. These invariants make every call here sound:
//! - pointers come from Rust references to initialised, `repr(C)`, plain-old-data values or from
//!   arrays of exactly the length that the C function reads or writes; none outlives its call;
//! - blst keeps no state and no pointer after a call, so there is no aliasing across calls;
//! - outputs are initialised before the call (`default()`), never assumed after a failure.
//!
//! The types in the neighbouring `blst` module enforce blst's requirements on *values*, as opposed to memory.
#![allow(unsafe_code)]

use ::blst::{
    BLST_ERROR, blst_bendian_from_scalar, blst_encode_to_g1, blst_fp, blst_fp_add, blst_fp_cneg,
    blst_fp_inverse, blst_fp_mul, blst_fp6, blst_fp12, blst_fp12_is_one, blst_fp12_mul_by_xy00z0,
    blst_fp12_sqr, blst_hash_to_g1, blst_p1, blst_p1_add_or_double, blst_p1_add_or_double_affine,
    blst_p1_affine, blst_p1_affine_in_g1, blst_p1_cneg, blst_p1_compress, blst_p1_deserialize,
    blst_p1_double, blst_p1_from_affine, blst_p1_generator, blst_p1_in_g1, blst_p1_is_inf,
    blst_p1_mult, blst_p1_serialize, blst_p1_to_affine, blst_p1_uncompress,
    blst_p1s_mult_pippenger, blst_p1s_mult_pippenger_scratch_sizeof, blst_p1s_to_affine, blst_p2,
    blst_p2_add_or_double, blst_p2_affine, blst_p2_affine_in_g2, blst_p2_compress,
    blst_p2_deserialize, blst_p2_from_affine, blst_p2_generator, blst_p2_is_inf, blst_p2_mult,
    blst_p2_serialize, blst_p2_to_affine, blst_p2_uncompress, blst_precompute_lines, blst_scalar,
    blst_scalar_fr_check, blst_scalar_from_be_bytes, blst_scalar_from_bendian, blst_sk_add_n_check,
    blst_sk_inverse, blst_sk_mul_n_check, blst_sk_sub_n_check, limb_t,
};
use subtle::Choice;

use super::PointError;

/// Bits of a canonical scalar.
const SCALAR_BITS: usize = 255;
/// The curve's parameter, without its sign.
pub(super) const CURVE_PARAMETER: u64 = 0xd201_0000_0001_0000;

pub(super) fn fp_mul(a: &blst_fp, b: &blst_fp) -> blst_fp {
    let mut out = blst_fp::default();
    // SAFETY: reads two elements, writes one.
    unsafe { blst_fp_mul(&mut out, a, b) };
    out
}

/// Negates `a` if `choice` is set. No branch depends on `choice`. Zero stays zero.
pub(super) fn fp_neg_if(a: &blst_fp, choice: Choice) -> blst_fp {
    let mut out = blst_fp::default();
    // SAFETY: reads one element, writes one.
    unsafe { blst_fp_cneg(&mut out, a, choice.into()) };
    out
}

pub(super) fn fp_invert(a: &blst_fp) -> blst_fp {
    let mut out = blst_fp::default();
    // SAFETY: reads one element, writes one.
    unsafe { blst_fp_inverse(&mut out, a) };
    out
}

pub(super) fn scalar_from_be(bytes: &[u8; 32]) -> Option<blst_scalar> {
    let mut out = blst_scalar::default();
    // SAFETY: reads 32 bytes, writes one scalar; see the module's invariants.
    let canonical = unsafe {
        blst_scalar_from_bendian(&mut out, bytes.as_ptr());
        blst_scalar_fr_check(&out)
    };
    canonical.then_some(out)
}

pub(super) fn scalar_reduce(bytes: &[u8]) -> blst_scalar {
    let mut out = blst_scalar::default();
    // SAFETY: reads `len` bytes. The result says only whether the scalar is non-zero.
    unsafe { blst_scalar_from_be_bytes(&mut out, bytes.as_ptr(), bytes.len()) };
    out
}

pub(super) fn scalar_to_be(scalar: &blst_scalar, out: &mut [u8; 32]) {
    // SAFETY: writes 32 bytes.
    unsafe { blst_bendian_from_scalar(out.as_mut_ptr(), scalar) }
}

pub(super) fn scalar_add(a: &blst_scalar, b: &blst_scalar) -> blst_scalar {
    let mut out = blst_scalar::default();
    // SAFETY: reads two scalars, writes one. The result says only whether the sum is non-zero.
    unsafe { blst_sk_add_n_check(&mut out, a, b) };
    out
}

pub(super) fn scalar_sub(a: &blst_scalar, b: &blst_scalar) -> blst_scalar {
    let mut out = blst_scalar::default();
    // SAFETY: as `scalar_add`.
    unsafe { blst_sk_sub_n_check(&mut out, a, b) };
    out
}

pub(super) fn scalar_mul(a: &blst_scalar, b: &blst_scalar) -> blst_scalar {
    let mut out = blst_scalar::default();
    // SAFETY: as `scalar_add`.
    unsafe { blst_sk_mul_n_check(&mut out, a, b) };
    out
}

pub(super) fn scalar_invert(a: &blst_scalar) -> blst_scalar {
    let mut out = blst_scalar::default();
    // SAFETY: reads one scalar, writes one.
    unsafe { blst_sk_inverse(&mut out, a) };
    out
}

pub(super) fn hash_to_g1(message: &[u8], dst: &[u8]) -> blst_p1 {
    let mut out = blst_p1::default();
    // SAFETY: reads the two slices by their own lengths; the third is absent (length 0).
    unsafe {
        blst_hash_to_g1(
            &mut out,
            message.as_ptr(),
            message.len(),
            dst.as_ptr(),
            dst.len(),
            std::ptr::null(),
            0,
        );
    }
    out
}

pub(super) fn encode_to_g1(message: &[u8], dst: &[u8]) -> blst_p1 {
    let mut out = blst_p1::default();
    // SAFETY: as `hash_to_g1`.
    unsafe {
        blst_encode_to_g1(
            &mut out,
            message.as_ptr(),
            message.len(),
            dst.as_ptr(),
            dst.len(),
            std::ptr::null(),
            0,
        );
    }
    out
}

pub(super) fn g1_generator() -> blst_p1 {
    // SAFETY: the pointer is to a static constant of the C library.
    unsafe { *blst_p1_generator() }
}

pub(super) fn g1_add(a: &blst_p1, b: &blst_p1) -> blst_p1 {
    let mut out = blst_p1::default();
    // SAFETY: reads two points, writes one.
    unsafe { blst_p1_add_or_double(&mut out, a, b) };
    out
}

/// Adds `term` to `sum`. Either point may be infinity, which is `(0, 0)` in affine coordinates, and the two may be
/// equal.
pub(super) fn g1_add_affine(sum: &mut blst_p1, term: &blst_p1_affine) {
    let sum = std::ptr::from_mut(sum);
    // SAFETY: reads two points and overwrites the first, as blst's own multiplications do.
    unsafe { blst_p1_add_or_double_affine(sum, sum, term) }
}

pub(super) fn g1_double(point: &mut blst_p1) {
    let point = std::ptr::from_mut(point);
    // SAFETY: reads one point and overwrites it, as blst's own multiplications do.
    unsafe { blst_p1_double(point, point) }
}

pub(super) fn g1_neg(a: &blst_p1) -> blst_p1 {
    let mut out = *a;
    // SAFETY: changes one point in place.
    unsafe { blst_p1_cneg(&mut out, true) };
    out
}

/// `scalar * a`. The result is right only for the point's component in the subgroup, because blst uses the endomorphism
/// here.
pub(super) fn g1_mul(a: &blst_p1, scalar: &blst_scalar) -> blst_p1 {
    let mut out = blst_p1::default();
    // SAFETY: reads one point and ceil(255 / 8) = 32 bytes of the scalar.
    unsafe { blst_p1_mult(&mut out, a, scalar.b.as_ptr(), SCALAR_BITS) };
    out
}

/// Multiplies any point of the curve by a 128-bit integer. Below 176 bits, blst uses a plain window and no
/// endomorphism.
pub(super) fn g1_mul_128(a: &blst_p1, little_endian: &[u8; 16]) -> blst_p1 {
    let mut out = blst_p1::default();
    // SAFETY: reads one point and 128 / 8 = 16 bytes.
    unsafe { blst_p1_mult(&mut out, a, little_endian.as_ptr(), 128) };
    out
}

pub(super) fn g1_is_identity(a: &blst_p1) -> bool {
    // SAFETY: reads one point.
    unsafe { blst_p1_is_inf(a) }
}

pub(super) fn g1_is_in_subgroup(a: &blst_p1) -> bool {
    // SAFETY: reads one point.
    unsafe { blst_p1_in_g1(a) }
}

pub(super) fn g1_to_affine(a: &blst_p1) -> blst_p1_affine {
    let mut out = blst_p1_affine::default();
    // SAFETY: reads one point, writes one.
    unsafe { blst_p1_to_affine(&mut out, a) };
    out
}

/// Converts points to affine coordinates with one inversion for them all, in constant time.
pub(super) fn g1s_to_affine<'a>(points: impl Iterator<Item = &'a blst_p1>) -> Vec<blst_p1_affine> {
    let points = Vec::from_iter(points.map(std::ptr::from_ref));
    let mut out = vec![blst_p1_affine::default(); points.len()];
    // SAFETY: reads `len` pointers, none of them null, and their points; writes `len` points.
    unsafe { blst_p1s_to_affine(out.as_mut_ptr(), points.as_ptr(), points.len()) };
    out
}

/// The sum of `scalar * point` by Pippenger's method, whose time depends on the scalars.
///
/// # Panics
/// Without a term.
pub(super) fn g1_pippenger(terms: &[(&blst_p1, &blst_scalar)]) -> blst_p1 {
    let bytes =
        |scalar: &blst_scalar| scalar.b.iter().rposition(|byte| *byte != 0).unwrap_or(0) + 1;
    let longest = terms.iter().map(|(_, scalar)| bytes(scalar)).max();
    let bits = SCALAR_BITS.min(8 * longest.expect("a sum has terms"));

    let affine = g1s_to_affine(terms.iter().map(|(point, _)| *point));
    let points = Vec::from_iter(affine.iter().map(std::ptr::from_ref));
    let scalars = Vec::from_iter(terms.iter().map(|(_, scalar)| scalar.b.as_ptr()));

    let mut out = blst_p1::default();
    let count = terms.len();
    // SAFETY: reads `count` pointers of each kind, none of them null, their points, and at most 32 bytes of each
    // scalar. It writes one point, and as many bytes of scratch space as it has asked for.
    unsafe {
        let mut scratch =
            vec![0; blst_p1s_mult_pippenger_scratch_sizeof(count).div_ceil(size_of::<limb_t>())];
        let points = points.as_ptr();
        let scalars = scalars.as_ptr();
        blst_p1s_mult_pippenger(&mut out, points, count, scalars, bits, scratch.as_mut_ptr());
    }
    out
}

pub(super) fn g1_compress(a: &blst_p1) -> [u8; 48] {
    let mut out = [0; 48];
    // SAFETY: writes 48 bytes.
    unsafe { blst_p1_compress(out.as_mut_ptr(), a) };
    out
}

pub(super) fn g1_serialize(a: &blst_p1) -> [u8; 96] {
    let mut out = [0; 96];
    // SAFETY: writes 96 bytes.
    unsafe { blst_p1_serialize(out.as_mut_ptr(), a) };
    out
}

/// Decompresses a point. The result is on the curve, but may be outside the subgroup.
pub(super) fn g1_uncompress_unchecked(bytes: &[u8; 48]) -> Option<blst_p1> {
    let mut affine = blst_p1_affine::default();
    // SAFETY: reads 48 bytes, writes one point.
    let error = unsafe { blst_p1_uncompress(&mut affine, bytes.as_ptr()) };
    (error == BLST_ERROR::BLST_SUCCESS).then(|| g1_from_affine(&affine))
}

pub(super) fn g1_uncompress(bytes: &[u8; 48]) -> Result<blst_p1, PointError> {
    let mut affine = blst_p1_affine::default();
    // SAFETY: reads 48 bytes, writes one point.
    let error = unsafe { blst_p1_uncompress(&mut affine, bytes.as_ptr()) };
    g1_checked(error, &affine)
}

pub(super) fn g1_deserialize(bytes: &[u8; 96]) -> Result<blst_p1, PointError> {
    let mut affine = blst_p1_affine::default();
    // SAFETY: reads at most 96 bytes (it also accepts the 48-byte form), writes one point.
    let error = unsafe { blst_p1_deserialize(&mut affine, bytes.as_ptr()) };
    g1_checked(error, &affine)
}

fn g1_checked(error: BLST_ERROR, affine: &blst_p1_affine) -> Result<blst_p1, PointError> {
    check(error)?;
    // SAFETY: reads one point, which a successful decode has written.
    if !unsafe { blst_p1_affine_in_g1(affine) } {
        return Err(PointError::NotInSubgroup);
    }
    Ok(g1_from_affine(affine))
}

/// blst itself reports the points with `x = 0`, which have order 3, as outside the subgroup.
fn check(error: BLST_ERROR) -> Result<(), PointError> {
    match error {
        BLST_ERROR::BLST_SUCCESS => Ok(()),
        BLST_ERROR::BLST_POINT_NOT_IN_GROUP => Err(PointError::NotInSubgroup),
        _ => Err(PointError::NotOnCurve),
    }
}

pub(super) fn g1_from_affine(affine: &blst_p1_affine) -> blst_p1 {
    let mut out = blst_p1::default();
    // SAFETY: reads one point, writes one.
    unsafe { blst_p1_from_affine(&mut out, affine) };
    out
}

pub(super) fn g2_generator() -> blst_p2 {
    // SAFETY: the pointer is to a static constant of the C library.
    unsafe { *blst_p2_generator() }
}

pub(super) fn g2_add(a: &blst_p2, b: &blst_p2) -> blst_p2 {
    let mut out = blst_p2::default();
    // SAFETY: reads two points, writes one.
    unsafe { blst_p2_add_or_double(&mut out, a, b) };
    out
}

/// `scalar * a`, for points of the subgroup only, as [`g1_mul`].
pub(super) fn g2_mul(a: &blst_p2, scalar: &blst_scalar) -> blst_p2 {
    let mut out = blst_p2::default();
    // SAFETY: reads one point and ceil(255 / 8) = 32 bytes of the scalar.
    unsafe { blst_p2_mult(&mut out, a, scalar.b.as_ptr(), SCALAR_BITS) };
    out
}

pub(super) fn g2_is_identity(a: &blst_p2) -> bool {
    // SAFETY: reads one point.
    unsafe { blst_p2_is_inf(a) }
}

pub(super) fn g2_to_affine(a: &blst_p2) -> blst_p2_affine {
    let mut out = blst_p2_affine::default();
    // SAFETY: reads one point, writes one.
    unsafe { blst_p2_to_affine(&mut out, a) };
    out
}

pub(super) fn g2_compress(a: &blst_p2) -> [u8; 96] {
    let mut out = [0; 96];
    // SAFETY: writes 96 bytes.
    unsafe { blst_p2_compress(out.as_mut_ptr(), a) };
    out
}

pub(super) fn g2_serialize(a: &blst_p2) -> [u8; 192] {
    let mut out = [0; 192];
    // SAFETY: writes 192 bytes.
    unsafe { blst_p2_serialize(out.as_mut_ptr(), a) };
    out
}

pub(super) fn g2_uncompress(bytes: &[u8; 96]) -> Result<blst_p2, PointError> {
    let mut affine = blst_p2_affine::default();
    // SAFETY: reads 96 bytes, writes one point.
    let error = unsafe { blst_p2_uncompress(&mut affine, bytes.as_ptr()) };
    g2_checked(error, &affine)
}

pub(super) fn g2_deserialize(bytes: &[u8; 192]) -> Result<blst_p2, PointError> {
    let mut affine = blst_p2_affine::default();
    // SAFETY: reads at most 192 bytes (it also accepts the 96-byte form), writes one point.
    let error = unsafe { blst_p2_deserialize(&mut affine, bytes.as_ptr()) };
    g2_checked(error, &affine)
}

fn g2_checked(error: BLST_ERROR, affine: &blst_p2_affine) -> Result<blst_p2, PointError> {
    check(error)?;
    // SAFETY: reads one point, which a successful decode has written.
    if !unsafe { blst_p2_affine_in_g2(affine) } {
        return Err(PointError::NotInSubgroup);
    }

    let mut out = blst_p2::default();
    // SAFETY: reads one point, writes one.
    unsafe { blst_p2_from_affine(&mut out, affine) };
    Ok(out)
}

/// Whether `e(p1, q1) = e(p2, q2)`. None of the points may be infinity.
pub(super) fn pairings_equal(
    (p1, q1): (&blst_p1, &blst_p2),
    (p2, q2): (&blst_p1, &blst_p2),
) -> bool {
    blst_fp12::finalverify(
        &blst_fp12::miller_loop(&g2_to_affine(q1), &g1_to_affine(p1)),
        &blst_fp12::miller_loop(&g2_to_affine(q2), &g1_to_affine(p2)),
    )
}

/// The product of the pairings of these pairs. None of the points may be infinity.
pub(super) fn pairing_product<'a>(
    pairs: impl Iterator<Item = (&'a blst_p1, &'a blst_p2)>,
) -> blst_fp12 {
    let loops = pairs.map(|(p, q)| blst_fp12::miller_loop(&g2_to_affine(q), &g1_to_affine(p)));
    // The default is 1.
    let product = loops.fold(blst_fp12::default(), |product, one| product * one);
    product.final_exp()
}

/// One line for each of the Miller loop's 63 doublings and 5 additions.
pub(super) type MillerLines = [blst_fp6; 68];

/// The lines of `q`'s Miller loop. `q` must not be infinity.
pub(super) fn precompute_lines(q: &blst_p2) -> Box<MillerLines> {
    let mut lines = Box::new([blst_fp6::default(); 68]);
    // SAFETY: reads one point, writes 68 lines.
    unsafe { blst_precompute_lines(lines.as_mut_ptr(), &g2_to_affine(q)) };
    lines
}

/// Whether the product of two pairings is 1. None of the points may be infinity.
///
/// blst has a loop over stored lines only for one pairing. Running two in one loop saves half of the squarings. No
/// branch depends on the points or the lines.
pub(super) fn product_is_one(pairs: [(&blst_p1, &MillerLines); 2]) -> bool {
    let pairs = pairs.map(|(point, lines)| (line_factors(point), lines));
    let mut product = blst_fp12::default();
    let mut next = 0;

    // The parameter's sign would invert the product, and 1 stays 1.
    for bit in (0..63).rev() {
        let before = product;
        // SAFETY: reads one element, writes one.
        unsafe { blst_fp12_sqr(&mut product, &before) };
        for _ in 0..=(CURVE_PARAMETER >> bit & 1) {
            for (factors, lines) in &pairs {
                multiply_by_line(&mut product, &lines[next], factors);
            }
            next += 1;
        }
    }

    // SAFETY: reads one element.
    unsafe { blst_fp12_is_one(&product.final_exp()) }
}

/// `-2x` and `2y`, by which blst's lines are evaluated at a point.
fn line_factors(point: &blst_p1) -> [blst_fp; 2] {
    let point = g1_to_affine(point);
    let [mut doubled, mut x, mut y] = [blst_fp::default(); 3];
    // SAFETY: each call reads one or two elements, and writes another.
    unsafe {
        blst_fp_add(&mut doubled, &point.x, &point.x);
        blst_fp_cneg(&mut x, &doubled, true);
        blst_fp_add(&mut y, &point.y, &point.y);
    }
    [x, y]
}

fn multiply_by_line(product: &mut blst_fp12, line: &blst_fp6, factors: &[blst_fp; 2]) {
    let mut value = *line;
    let before = *product;
    for (coefficient, factor) in (1..).zip(factors) {
        let parts = &mut value.fp2[coefficient].fp;
        *parts = parts.map(|part| fp_mul(&part, factor));
    }
    // SAFETY: reads one element and one line, writes one element.
    unsafe { blst_fp12_mul_by_xy00z0(product, &before, &value) };
}
