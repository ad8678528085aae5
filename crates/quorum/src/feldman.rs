//! Feldman's verifiable secret sharing of one scalar, over `vsss-rs` and `bls12_381`.
//!
//! `vsss-rs` leaves the most important safeguards to its caller. So this wrapper:
//! - owns the polynomial and wipes it;
//! - pins the generator of G1, which the crate would take from the data;
//! - requires exactly M commitments, each a point of the group other than the identity;
//! - verifies every share;
//! - checks the combined secret against the first commitment, because `combine` returns `Ok` with a wrong secret if a
//!   share is wrong.
//!
//! No type here can be cloned or printed.
//!
//! Source: P. Feldman, "A practical scheme for non-interactive verifiable secret sharing", 1987.

use std::fmt;

use bls12_381::{G1Affine, G1Projective, Scalar};
use rand_core::CryptoRng;
use serde::{Deserialize, Serialize};
use vsss_rs::{
    FeldmanVerifierSet, IdentifierPrimeField, Polynomial, PrimeFieldShare, ReadableShareSet,
    Share as _, ValueGroup,
};
use zeroize::Zeroizing;

use crate::ids::{ShareIndex, Threshold};
use crate::quorum_secret::QuorumSecret;

type PolynomialPoint = PrimeFieldShare<Scalar>;
type CommitmentPoint = ValueGroup<G1Projective>;

/// Splits `secret` into N values, any M of which reconstruct it. Also returns M public commitments, against which each
/// value can be checked on its own.
///
/// The values are in index order, `1..=n`.
pub fn split(
    secret: &QuorumSecret,
    threshold: Threshold,
    rng: &mut impl CryptoRng,
) -> (Vec<ShareValue>, FeldmanCommitments) {
    let m = usize::from(threshold.m());
    let mut polynomial =
        Zeroizing::new(<Vec<PolynomialPoint> as Polynomial<PolynomialPoint>>::create(m));
    polynomial
        .fill(&IdentifierPrimeField(*secret.scalar()), rng, m)
        .expect("the polynomial was made with room for M coefficients");

    let values = threshold
        .indexes()
        .map(|index| {
            let value = polynomial.evaluate(&x_coordinate(index), m);
            ShareValue::new(index, value.0)
        })
        .collect();

    let generator = G1Projective::generator();
    let mut points = vec![generator * polynomial[0].value().0];
    points.extend(polynomial[1..].iter().map(|c| generator * c.identifier().0));
    (values, FeldmanCommitments::from_points(points))
}

/// One value of a split: the polynomial at its index. Wiped when dropped.
pub struct ShareValue {
    index: ShareIndex,
    value: Box<Zeroizing<Scalar>>,
}

impl ShareValue {
    pub fn index(&self) -> ShareIndex {
        self.index
    }

    fn new(index: ShareIndex, value: Scalar) -> Self {
        Self {
            index,
            value: Box::new(Zeroizing::new(value)),
        }
    }

    /// Parses 32 big-endian bytes. Returns `None` if the value is 0 or not below the group order.
    pub(crate) fn from_be_bytes(index: ShareIndex, bytes: &[u8; 32]) -> Option<Self> {
        let mut little_endian = Zeroizing::new(*bytes);
        little_endian.reverse();
        let value = Zeroizing::new(Option::from(Scalar::from_bytes(&little_endian))?);
        (*value != Scalar::zero()).then(|| Self::new(index, *value))
    }

    /// The value as 32 bytes, big endian.
    pub(crate) fn to_be_bytes(&self) -> Zeroizing<[u8; 32]> {
        to_be_bytes(&self.value)
    }

    fn to_point(&self) -> Zeroizing<PolynomialPoint> {
        Zeroizing::new(PolynomialPoint::with_identifier_and_value(
            x_coordinate(self.index),
            IdentifierPrimeField(**self.value),
        ))
    }
}

impl fmt::Debug for ShareValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ShareValue({}, ..)", self.index)
    }
}

/// The Feldman commitments of one split: exactly M points `coefficient * G1`, the secret's first.
///
/// Public. In JSON an array of M compressed points (48 bytes each, Zcash/IETF encoding) as hex.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Vec<String>", into = "Vec<String>")]
pub struct FeldmanCommitments {
    verifiers: Vec<CommitmentPoint>,
}

impl FeldmanCommitments {
    /// From compressed points, the secret's commitment first.
    ///
    /// # Errors
    /// When there are none or more than 16, or one is the identity or not a point of G1 (curve and subgroup are
    /// checked).
    pub fn from_compressed(points: &[[u8; 48]]) -> Result<Self, CommitmentsError> {
        if points.is_empty() || points.len() > usize::from(Threshold::MAX_HOLDERS) {
            return Err(CommitmentsError::Count { have: points.len() });
        }

        let decode = |(at, bytes): (usize, &[u8; 48])| {
            Option::<G1Affine>::from(G1Affine::from_compressed(bytes))
                .filter(|point| !bool::from(point.is_identity()))
                .map(G1Projective::from)
                .ok_or(CommitmentsError::Point { number: at + 1 })
        };

        let points: Result<_, _> = points.iter().enumerate().map(decode).collect();
        Ok(Self::from_points(points?))
    }

    /// The compressed points, 48 bytes each.
    pub fn to_compressed(&self) -> Vec<[u8; 48]> {
        let compress = |v: &CommitmentPoint| G1Affine::from(v.0).to_compressed();
        self.verifiers.iter().map(compress).collect()
    }

    /// M: how many values reconstruct the secret.
    pub fn m(&self) -> u8 {
        u8::try_from(self.verifiers.len()).expect("there are at most 16 commitments")
    }

    /// Whether `value` is this split's value at its index.
    pub fn verifies(&self, value: &ShareValue) -> bool {
        let generator = ValueGroup(G1Projective::generator());
        let pinned: Vec<CommitmentPoint> =
            FeldmanVerifierSet::<PolynomialPoint, _>::with_generator_and_verifiers(
                generator,
                &self.verifiers,
            );
        pinned.verify_share(&*value.to_point()).is_ok()
    }

    /// Reconstructs the secret from exactly M values with distinct indexes. Returns `None` if it does not match the
    /// first commitment.
    pub(crate) fn combine<'a>(
        &self,
        values: impl IntoIterator<Item = &'a ShareValue>,
    ) -> Option<QuorumSecret> {
        let points: Zeroizing<Vec<PolynomialPoint>> =
            Zeroizing::new(values.into_iter().map(|v| *v.to_point()).collect());
        if points.len() != self.verifiers.len() {
            return None;
        }

        // With M = 1, every value is the secret. `vsss-rs` does not support that case.
        let secret = Zeroizing::new(match points.as_slice() {
            [only] => only.value().0,
            several => several.combine().ok()?.0,
        });

        // `vsss-rs` interpolates any points, so a wrong value gives a wrong secret and no error.
        let commitment = G1Projective::generator() * *secret;
        (commitment == self.verifiers[0].0).then(|| QuorumSecret::from_scalar(secret))
    }

    fn from_points(points: Vec<G1Projective>) -> Self {
        Self {
            verifiers: points.into_iter().map(ValueGroup).collect(),
        }
    }
}

impl fmt::Debug for FeldmanCommitments {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(Vec::<String>::from(self.clone()))
            .finish()
    }
}

impl TryFrom<Vec<String>> for FeldmanCommitments {
    type Error = CommitmentsError;

    fn try_from(texts: Vec<String>) -> Result<Self, CommitmentsError> {
        let decode = |(at, text): (usize, &String)| {
            text.parse()
                .map(|base::Hex(bytes)| bytes)
                .map_err(|_| CommitmentsError::Point { number: at + 1 })
        };
        let points: Result<Vec<_>, _> = texts.iter().enumerate().map(decode).collect();
        Self::from_compressed(&points?)
    }
}

impl From<FeldmanCommitments> for Vec<String> {
    fn from(commitments: FeldmanCommitments) -> Vec<String> {
        commitments
            .to_compressed()
            .iter()
            .map(hex::encode)
            .collect()
    }
}

/// Why bytes are not valid commitments.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum CommitmentsError {
    /// None, or more than 16.
    #[error(
        "a holder set must have 1 to 16 commitments (as many as its threshold), but has {have}"
    )]
    Count { have: usize },
    /// A commitment is not a compressed point of G1.
    #[error("commitment {number} is not a compressed point of G1 other than the identity")]
    Point {
        /// The commitment's position, counting from 1.
        number: usize,
    },
}

fn x_coordinate(index: ShareIndex) -> IdentifierPrimeField<Scalar> {
    IdentifierPrimeField(Scalar::from(u64::from(index.get())))
}

pub(crate) fn to_be_bytes(scalar: &Scalar) -> Zeroizing<[u8; 32]> {
    let mut bytes = Zeroizing::new(scalar.to_bytes());
    bytes.reverse();
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::rng;

    fn every_threshold() -> impl Iterator<Item = Threshold> {
        (1..=16).flat_map(|n| (1..=n).map(move |m| Threshold::new(m, n).unwrap()))
    }

    #[test]
    fn any_m_values_of_every_threshold_give_the_secret_back() {
        let mut rng = rng(1);
        for threshold in every_threshold() {
            let secret = QuorumSecret::random(&mut rng);
            let (values, commitments) = split(&secret, threshold, &mut rng);
            assert_eq!(values.len(), usize::from(threshold.n()));
            assert_eq!(commitments.m(), threshold.m());
            let m = usize::from(threshold.m());
            for chosen in [&values[..m], &values[values.len() - m..]] {
                let again = commitments.combine(chosen).unwrap();
                assert_eq!(again.scalar(), secret.scalar(), "{threshold}");
            }
        }
    }

    #[test]
    fn one_value_too_few_never_combines() {
        let mut rng = rng(3);
        for threshold in every_threshold() {
            let (values, commitments) = split(&QuorumSecret::random(&mut rng), threshold, &mut rng);
            let m = usize::from(threshold.m());
            assert!(
                commitments.combine(&values[..m - 1]).is_none(),
                "{threshold}"
            );
        }
    }

    #[test]
    fn one_wrong_value_among_m_never_combines_to_another_secret() {
        let mut rng = rng(4);
        for threshold in every_threshold() {
            let (mut values, commitments) =
                split(&QuorumSecret::random(&mut rng), threshold, &mut rng);
            values.truncate(usize::from(threshold.m()));
            let index = values[0].index();
            values[0] = ShareValue::new(index, *QuorumSecret::random(&mut rng).scalar());
            assert!(commitments.combine(&values).is_none(), "{threshold}");
        }
    }

    #[test]
    fn the_same_value_twice_never_combines() {
        let mut rng = rng(5);
        let threshold = Threshold::new(2, 3).unwrap();
        let (values, commitments) = split(&QuorumSecret::random(&mut rng), threshold, &mut rng);
        assert!(commitments.combine([&values[0], &values[0]]).is_none());
    }

    #[test]
    fn a_value_under_another_index_is_not_accepted() {
        let mut rng = rng(6);
        let (values, commitments) = split(
            &QuorumSecret::random(&mut rng),
            Threshold::new(2, 3).unwrap(),
            &mut rng,
        );
        let moved = ShareValue::new(values[1].index(), **values[0].value);
        assert!(!commitments.verifies(&moved));
    }

    #[test]
    fn commitments_outside_the_group_are_refused_by_number() {
        let mut rng = rng(7);
        let (_, good) = split(
            &QuorumSecret::random(&mut rng),
            Threshold::new(3, 3).unwrap(),
            &mut rng,
        );
        let mut identity = [0; 48];
        identity[0] = 0xc0;
        // (0, 2): on the curve, of order 3, so outside the subgroup of order r.
        let mut outside = [0; 48];
        outside[0] = 0x80;
        assert!(bool::from(
            G1Affine::from_compressed_unchecked(&outside).is_some()
        ));
        for bad in [[0; 48], [0xff; 48], identity, outside] {
            let mut points = good.to_compressed();
            points[1] = bad;
            assert_eq!(
                FeldmanCommitments::from_compressed(&points)
                    .unwrap_err()
                    .to_string(),
                "commitment 2 is not a compressed point of G1 other than the identity"
            );
        }
        for count in [0, 17] {
            let points = vec![good.to_compressed()[0]; count];
            assert_eq!(
                FeldmanCommitments::from_compressed(&points)
                    .unwrap_err()
                    .to_string(),
                format!(
                    "a holder set must have 1 to 16 commitments (as many as its threshold), but has {count}"
                )
            );
        }
    }

    #[test]
    fn secrets_print_as_dots() {
        let mut rng = rng(9);
        let secret = QuorumSecret::random(&mut rng);
        let (values, _) = split(&secret, Threshold::new(1, 1).unwrap(), &mut rng);
        assert_eq!(format!("{:?}", values[0]), "ShareValue(1, ..)");
    }

    mod slow {
        use super::*;

        #[test]
        fn every_value_of_every_threshold_verifies_and_none_verifies_elsewhere() {
            let mut rng = rng(2);
            for threshold in every_threshold() {
                let (values, commitments) =
                    split(&QuorumSecret::random(&mut rng), threshold, &mut rng);
                let (_, other) = split(&QuorumSecret::random(&mut rng), threshold, &mut rng);
                for value in &values {
                    assert!(
                        commitments.verifies(value),
                        "{threshold}: {}",
                        value.index()
                    );
                    assert!(!other.verifies(value), "{threshold}: {}", value.index());
                }
            }
        }
    }
}
