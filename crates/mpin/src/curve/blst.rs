//! The default backend: Supranational's `blst` (C and assembly).

use zeroize::{Zeroize, Zeroizing};

use super::blst_comb::{CombTable, GENERATOR};
use super::{Curve, G1_COFACTOR_LE, PointError, blst_ffi as ffi, blst_vartime, sealed};

/// The default backend: `blst`. A client share takes a third of [`super::Zkcrypto`]'s time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blst {}

/// Canonical scalar; `blst_scalar` wipes itself on drop.
pub struct Scalar(::blst::blst_scalar);

/// Point of G1 in Jacobian coordinates.
#[derive(Clone, Copy, PartialEq)]
pub struct G1(::blst::blst_p1);

/// Point of G2 in Jacobian coordinates.
#[derive(Clone, Copy, PartialEq)]
pub struct G2(::blst::blst_p2);

/// The lines of a point's Miller loop. Infinity has none.
pub struct PreparedG2(Option<Box<ffi::MillerLines>>);

impl Zeroize for PreparedG2 {
    fn zeroize(&mut self) {
        let lines = self.0.iter_mut().flat_map(|lines| lines.iter_mut());
        for part in lines
            .flat_map(|line| &mut line.fp2)
            .flat_map(|pair| &mut pair.fp)
        {
            part.l.zeroize();
        }
    }
}

impl Zeroize for Scalar {
    fn zeroize(&mut self) {
        self.0.b.zeroize();
    }
}

impl Zeroize for G1 {
    fn zeroize(&mut self) {
        for coordinate in [&mut self.0.x, &mut self.0.y, &mut self.0.z] {
            coordinate.l.zeroize();
        }
    }
}

impl Zeroize for G2 {
    fn zeroize(&mut self) {
        for coordinate in [&mut self.0.x, &mut self.0.y, &mut self.0.z] {
            coordinate.fp.iter_mut().for_each(|part| part.l.zeroize());
        }
    }
}

impl Blst {
    /// The product of the pairings, encoded. None of the points may be infinity.
    pub(crate) fn pairing_product(pairs: &[(&G1, &G2)]) -> Zeroizing<[u8; 576]> {
        let pairs = pairs.iter().map(|(p, q)| (&p.0, &q.0));
        Zeroizing::new(ffi::pairing_product(pairs).to_bendian())
    }
}

impl sealed::Sealed for Blst {}

impl Curve for Blst {
    const NAME: &'static str = "blst";
    type Scalar = Scalar;
    type G1 = G1;
    type G2 = G2;
    type Prepared = PreparedG2;
    type Comb = CombTable;

    fn scalar_from_be_bytes(bytes: &[u8; 32]) -> Option<Scalar> {
        ffi::scalar_from_be(bytes).map(Scalar)
    }

    fn scalar_reduce(bytes: &[u8; 64]) -> Scalar {
        Scalar(ffi::scalar_reduce(bytes))
    }

    fn hash_to_scalar(message: &[u8], dst: &[u8]) -> Scalar {
        // `None` means the scalar zero, which is the default.
        Scalar(::blst::blst_scalar::hash_to(message, dst).unwrap_or_default())
    }

    fn scalar_to_be_bytes(scalar: &Scalar) -> Zeroizing<[u8; 32]> {
        let mut out = Zeroizing::new([0; 32]);
        ffi::scalar_to_be(&scalar.0, &mut out);
        out
    }

    fn scalar_add(a: &Scalar, b: &Scalar) -> Scalar {
        Scalar(ffi::scalar_add(&a.0, &b.0))
    }

    fn scalar_sub(a: &Scalar, b: &Scalar) -> Scalar {
        Scalar(ffi::scalar_sub(&a.0, &b.0))
    }

    fn scalar_mul(a: &Scalar, b: &Scalar) -> Scalar {
        Scalar(ffi::scalar_mul(&a.0, &b.0))
    }

    fn scalar_invert(a: &Scalar) -> Scalar {
        Scalar(ffi::scalar_invert(&a.0))
    }

    fn hash_to_g1(message: &[u8], dst: &[u8]) -> G1 {
        G1(ffi::hash_to_g1(message, dst))
    }

    fn encode_to_g1(message: &[u8], dst: &[u8]) -> G1 {
        G1(ffi::encode_to_g1(message, dst))
    }

    fn legacy_point(x: &[u8; 48]) -> Option<G1> {
        let mut compressed = *x;
        compressed[0] |= 0x80;
        let point = ffi::g1_uncompress_unchecked(&compressed)?;

        let y_is_odd = ffi::g1_serialize(&point)[95] & 1 == 1;
        let even = if y_is_odd { ffi::g1_neg(&point) } else { point };
        let cleared = ffi::g1_mul_128(&even, &G1_COFACTOR_LE);
        (!ffi::g1_is_identity(&cleared)).then_some(G1(cleared))
    }

    fn g1_generator() -> G1 {
        G1(ffi::g1_generator())
    }

    fn g1_add(a: &G1, b: &G1) -> G1 {
        G1(ffi::g1_add(&a.0, &b.0))
    }

    fn g1_neg(a: &G1) -> G1 {
        G1(ffi::g1_neg(&a.0))
    }

    fn g1_mul(a: &G1, scalar: &Scalar) -> G1 {
        G1(ffi::g1_mul(&a.0, &scalar.0))
    }

    fn g1_generator_mul(scalar: &Scalar) -> G1 {
        Self::g1_comb_mul(&GENERATOR, scalar)
    }

    fn g1_comb(a: &G1) -> CombTable {
        CombTable::new(&a.0)
    }

    fn g1_comb_mul(a: &CombTable, scalar: &Scalar) -> G1 {
        G1(a.multiply(&scalar.0))
    }

    fn g1_public_sum(terms: &[(&G1, &Scalar)]) -> G1 {
        let terms = Vec::from_iter(terms.iter().map(|(point, scalar)| (&point.0, &scalar.0)));
        G1(blst_vartime::sum_of_multiples(&terms))
    }

    fn g1_normalise<'a>(points: impl IntoIterator<Item = &'a mut G1>) {
        let points = Vec::from_iter(points);
        let mut affine = ffi::g1s_to_affine(points.iter().map(|point| &point.0));
        for (point, affine) in points.into_iter().zip(&mut affine) {
            point.0 = ffi::g1_from_affine(affine);
            affine.x.l.zeroize();
            affine.y.l.zeroize();
        }
    }

    fn g1_is_identity(a: &G1) -> bool {
        ffi::g1_is_identity(&a.0)
    }

    fn g1_to_compressed(a: &G1) -> [u8; 48] {
        ffi::g1_compress(&a.0)
    }

    fn g1_to_uncompressed(a: &G1) -> [u8; 96] {
        ffi::g1_serialize(&a.0)
    }

    fn g1_from_compressed(bytes: &[u8; 48]) -> Result<G1, PointError> {
        ffi::g1_uncompress(bytes).map(G1)
    }

    fn g1_from_uncompressed(bytes: &[u8; 96]) -> Result<G1, PointError> {
        ffi::g1_deserialize(bytes).map(G1)
    }

    fn g1_on_curve(bytes: &[u8; 48]) -> Option<G1> {
        ffi::g1_uncompress_unchecked(bytes).map(G1)
    }

    fn g1_is_in_subgroup(a: &G1) -> bool {
        ffi::g1_is_in_subgroup(&a.0)
    }

    fn g2_generator() -> G2 {
        G2(ffi::g2_generator())
    }

    fn g2_add(a: &G2, b: &G2) -> G2 {
        G2(ffi::g2_add(&a.0, &b.0))
    }

    fn g2_mul(a: &G2, scalar: &Scalar) -> G2 {
        G2(ffi::g2_mul(&a.0, &scalar.0))
    }

    fn g2_is_identity(a: &G2) -> bool {
        ffi::g2_is_identity(&a.0)
    }

    fn g2_to_compressed(a: &G2) -> [u8; 96] {
        ffi::g2_compress(&a.0)
    }

    fn g2_to_uncompressed(a: &G2) -> [u8; 192] {
        ffi::g2_serialize(&a.0)
    }

    fn g2_from_compressed(bytes: &[u8; 96]) -> Result<G2, PointError> {
        ffi::g2_uncompress(bytes).map(G2)
    }

    fn g2_from_uncompressed(bytes: &[u8; 192]) -> Result<G2, PointError> {
        ffi::g2_deserialize(bytes).map(G2)
    }

    fn pairings_cancel((p1, q1): (&G1, &G2), (p2, q2): (&G1, &G2)) -> bool {
        let first_is_one = Self::g1_is_identity(p1) || Self::g2_is_identity(q1);
        let second_is_one = Self::g1_is_identity(p2) || Self::g2_is_identity(q2);
        if first_is_one || second_is_one {
            // A pairing of points other than infinity is never 1.
            return first_is_one && second_is_one;
        }

        ffi::pairings_equal((&p1.0, &q1.0), (&ffi::g1_neg(&p2.0), &q2.0))
    }

    fn prepare(a: &G2) -> PreparedG2 {
        PreparedG2((!Self::g2_is_identity(a)).then(|| ffi::precompute_lines(&a.0)))
    }

    fn prepared_cancel(pairs: [(&G1, &PreparedG2); 2]) -> bool {
        let unless_one = pairs.map(|(point, lines)| {
            let lines = lines
                .0
                .as_deref()
                .filter(|_| !Self::g1_is_identity(point))?;
            Some((&point.0, lines))
        });

        match unless_one {
            [Some(first), Some(second)] => ffi::product_is_one([first, second]),
            [first, second] => first.is_none() && second.is_none(),
        }
    }
}
