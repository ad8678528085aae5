//! The second backend: zkcrypto's `bls12_381`, in pure Rust. It needs no C compiler. The tests also use it as an
//! independent oracle for every operation of the default backend.

use bls12_381::hash_to_curve::{ExpandMsgXmd, HashToCurve, HashToField};
use bls12_381::{
    G1Affine, G1Projective, G2Affine, G2Prepared, G2Projective, Gt, multi_miller_loop,
};
use sha2_010::Sha256;
use zeroize::{Zeroize, Zeroizing};

use super::{Curve, G1_COFACTOR_LE, PointError, sealed};

/// The pure-Rust backend: zkcrypto's `bls12_381`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Zkcrypto {}

/// Canonical scalar, wiped on drop.
pub struct Scalar(bls12_381::Scalar);

/// Point of G1 in projective coordinates.
#[derive(Clone, Copy, PartialEq)]
pub struct G1(G1Projective);

/// Point of G2 in projective coordinates.
#[derive(Clone, Copy, PartialEq)]
pub struct G2(G2Projective);

impl Zeroize for Scalar {
    fn zeroize(&mut self) {
        self.0.zeroize();
    }
}

impl Drop for Scalar {
    fn drop(&mut self) {
        self.zeroize();
    }
}

impl Zeroize for G1 {
    fn zeroize(&mut self) {
        self.0.zeroize();
    }
}

impl Zeroize for G2 {
    fn zeroize(&mut self) {
        self.0.zeroize();
    }
}

impl sealed::Sealed for Zkcrypto {}

impl Curve for Zkcrypto {
    const NAME: &'static str = "bls12_381";
    type Scalar = Scalar;
    type G1 = G1;
    type G2 = G2;
    /// A plain point, because the library's own prepared point cannot be wiped.
    type Prepared = G2;
    type Comb = G1;

    fn scalar_from_be_bytes(bytes: &[u8; 32]) -> Option<Scalar> {
        let mut little_endian = Zeroizing::new(*bytes);
        little_endian.reverse();
        Option::from(bls12_381::Scalar::from_bytes(&little_endian)).map(Scalar)
    }

    fn scalar_reduce(bytes: &[u8; 64]) -> Scalar {
        let mut little_endian = Zeroizing::new(*bytes);
        little_endian.reverse();
        Scalar(bls12_381::Scalar::from_bytes_wide(&little_endian))
    }

    fn hash_to_scalar(message: &[u8], dst: &[u8]) -> Scalar {
        let mut out = [bls12_381::Scalar::zero()];
        bls12_381::Scalar::hash_to_field::<ExpandMsgXmd<Sha256>, _>([message], dst, &mut out);
        Scalar(out[0])
    }

    fn scalar_to_be_bytes(scalar: &Scalar) -> Zeroizing<[u8; 32]> {
        let mut out = Zeroizing::new(scalar.0.to_bytes());
        out.reverse();
        out
    }

    fn scalar_add(a: &Scalar, b: &Scalar) -> Scalar {
        Scalar(a.0 + b.0)
    }

    fn scalar_sub(a: &Scalar, b: &Scalar) -> Scalar {
        Scalar(a.0 - b.0)
    }

    fn scalar_mul(a: &Scalar, b: &Scalar) -> Scalar {
        Scalar(a.0 * b.0)
    }

    fn scalar_invert(a: &Scalar) -> Scalar {
        Scalar(a.0.invert().unwrap_or(bls12_381::Scalar::zero()))
    }

    fn hash_to_g1(message: &[u8], dst: &[u8]) -> G1 {
        G1(<G1Projective as HashToCurve<ExpandMsgXmd<Sha256>>>::hash_to_curve([message], dst))
    }

    fn encode_to_g1(message: &[u8], dst: &[u8]) -> G1 {
        G1(<G1Projective as HashToCurve<ExpandMsgXmd<Sha256>>>::encode_to_curve([message], dst))
    }

    fn legacy_point(x: &[u8; 48]) -> Option<G1> {
        let mut compressed = *x;
        compressed[0] |= 0x80;
        // "Unchecked" skips only the subgroup check. Decompression always yields a point on the curve.
        let point: G1Affine = Option::from(G1Affine::from_compressed_unchecked(&compressed))?;

        let y_is_odd = point.to_uncompressed()[95] & 1 == 1;
        let even = if y_is_odd { -point } else { point };

        // `bls12_381` multiplies by plain double-and-add, which is correct for any point on the curve.
        let mut cofactor = [0; 32];
        cofactor[..16].copy_from_slice(&G1_COFACTOR_LE);
        let cofactor: Option<bls12_381::Scalar> = bls12_381::Scalar::from_bytes(&cofactor).into();
        let cleared = even * cofactor.expect("the cofactor has 126 bits, r has 255");
        (!bool::from(cleared.is_identity())).then_some(G1(cleared))
    }

    fn g1_generator() -> G1 {
        G1(G1Projective::generator())
    }

    fn g1_add(a: &G1, b: &G1) -> G1 {
        G1(a.0 + b.0)
    }

    fn g1_neg(a: &G1) -> G1 {
        G1(-a.0)
    }

    fn g1_mul(a: &G1, scalar: &Scalar) -> G1 {
        G1(a.0 * scalar.0)
    }

    fn g1_generator_mul(scalar: &Scalar) -> G1 {
        Self::g1_mul(&Self::g1_generator(), scalar)
    }

    fn g1_comb(a: &G1) -> G1 {
        *a
    }

    fn g1_comb_mul(a: &G1, scalar: &Scalar) -> G1 {
        Self::g1_mul(a, scalar)
    }

    /// Double and add, with the doublings shared.
    fn g1_public_sum(terms: &[(&G1, &Scalar)]) -> G1 {
        let terms = Vec::from_iter(terms.iter().map(|(point, by)| (point.0, by.0.to_bytes())));
        let sum = (0..256).rev().fold(G1Projective::identity(), |sum, bit| {
            let due = terms
                .iter()
                .filter(|(_, by)| by[bit / 8] >> (bit % 8) & 1 == 1);
            due.fold(sum.double(), |sum, (point, _)| sum + point)
        });
        G1(sum)
    }

    /// Does nothing, because the library inverts for each encoding anyway.
    fn g1_normalise<'a>(_: impl IntoIterator<Item = &'a mut G1>) {}

    fn g1_is_identity(a: &G1) -> bool {
        a.0.is_identity().into()
    }

    fn g1_to_compressed(a: &G1) -> [u8; 48] {
        G1Affine::from(a.0).to_compressed()
    }

    fn g1_to_uncompressed(a: &G1) -> [u8; 96] {
        G1Affine::from(a.0).to_uncompressed()
    }

    fn g1_from_compressed(bytes: &[u8; 48]) -> Result<G1, PointError> {
        g1_checked(Option::from(G1Affine::from_compressed_unchecked(bytes)))
    }

    fn g1_from_uncompressed(bytes: &[u8; 96]) -> Result<G1, PointError> {
        g1_checked(Option::from(G1Affine::from_uncompressed_unchecked(bytes)))
    }

    fn g1_on_curve(bytes: &[u8; 48]) -> Option<G1> {
        let point = G1Affine::from_compressed_unchecked(bytes).into_option()?;
        Some(G1(point.into()))
    }

    fn g1_is_in_subgroup(a: &G1) -> bool {
        G1Affine::from(a.0).is_torsion_free().into()
    }

    fn g2_generator() -> G2 {
        G2(G2Projective::generator())
    }

    fn g2_add(a: &G2, b: &G2) -> G2 {
        G2(a.0 + b.0)
    }

    fn g2_mul(a: &G2, scalar: &Scalar) -> G2 {
        G2(a.0 * scalar.0)
    }

    fn g2_is_identity(a: &G2) -> bool {
        a.0.is_identity().into()
    }

    fn g2_to_compressed(a: &G2) -> [u8; 96] {
        G2Affine::from(a.0).to_compressed()
    }

    fn g2_to_uncompressed(a: &G2) -> [u8; 192] {
        G2Affine::from(a.0).to_uncompressed()
    }

    fn g2_from_compressed(bytes: &[u8; 96]) -> Result<G2, PointError> {
        g2_checked(Option::from(G2Affine::from_compressed_unchecked(bytes)))
    }

    fn g2_from_uncompressed(bytes: &[u8; 192]) -> Result<G2, PointError> {
        g2_checked(Option::from(G2Affine::from_uncompressed_unchecked(bytes)))
    }

    fn pairings_cancel((p1, q1): (&G1, &G2), (p2, q2): (&G1, &G2)) -> bool {
        let q1 = G2Prepared::from(G2Affine::from(q1.0));
        let q2 = G2Prepared::from(G2Affine::from(q2.0));
        let terms = [(&G1Affine::from(p1.0), &q1), (&G1Affine::from(p2.0), &q2)];
        multi_miller_loop(&terms).final_exponentiation() == Gt::identity()
    }

    fn prepare(a: &G2) -> G2 {
        *a
    }

    fn prepared_cancel([first, second]: [(&G1, &G2); 2]) -> bool {
        Self::pairings_cancel(first, second)
    }
}

fn g1_checked(point: Option<G1Affine>) -> Result<G1, PointError> {
    let point = point
        .filter(|point| point.is_on_curve().into())
        .ok_or(PointError::NotOnCurve)?;

    // A point with a component of small order can leak bits of a secret that multiplies it.
    if !bool::from(point.is_torsion_free()) {
        return Err(PointError::NotInSubgroup);
    }
    Ok(G1(point.into()))
}

fn g2_checked(point: Option<G2Affine>) -> Result<G2, PointError> {
    let point = point
        .filter(|point| point.is_on_curve().into())
        .ok_or(PointError::NotOnCurve)?;
    if !bool::from(point.is_torsion_free()) {
        return Err(PointError::NotInSubgroup);
    }
    Ok(G2(point.into()))
}
