//! Any t of k parties: Shamir's sharing of a master secret, with Feldman's commitments.
//!
//! The party with the number `j` has the threshold share `f(j)` of a polynomial of degree `t - 1` with `f(0) = s`. It
//! issues with its threshold share as with any master secret, and any t shares issued that way interpolate to the share
//! of `s`.
//!
//! Commitments are in G1 only. With one in G2, an attacker who has stolen a token could test PINs.

use std::collections::BTreeMap;

use zeroize::Zeroizing;

use crate::random::{self, RandomError};
use crate::{
    ClientShare, CombineError, Commitment, Curve, DefaultCurve, MasterSecret, ServerShare,
    TimePermit, UncheckedPermit,
};

/// The maximum number of D-TAs in a group.
pub const MAX_MEMBERS: usize = 8;

/// A public factor by which one of several secrets counts towards the whole.
pub struct LagrangeWeight<C: Curve = DefaultCurve>(pub(crate) C::Scalar);

impl<C: Curve> LagrangeWeight<C> {
    /// The weight of a secret that is simply added to the others.
    pub fn one() -> Self {
        Self(scalar_from_u8::<C>(1))
    }

    /// The Lagrange coefficient at 0 of `number` among `numbers`, which must all differ.
    pub fn of(number: u8, numbers: impl IntoIterator<Item = u8>) -> Self {
        let mut numerator = scalar_from_u8::<C>(1);
        let mut denominator = scalar_from_u8::<C>(1);
        for other in numbers.into_iter().filter(|other| *other != number) {
            let other = scalar_from_u8::<C>(other);
            denominator = C::scalar_mul(
                &denominator,
                &C::scalar_sub(&other, &scalar_from_u8::<C>(number)),
            );
            numerator = C::scalar_mul(&numerator, &other);
        }
        Self(C::scalar_mul(&numerator, &C::scalar_invert(&denominator)))
    }
}

/// A value that several D-TAs each contribute to.
pub trait Combine: Sized {
    /// The sum of the values of all D-TAs, each with a key of its own.
    fn sum(values: &[Self]) -> Result<Self, CombineError>;

    /// The whole, from the verified values of t parties of a group, each with its number. Refuses an empty list, a
    /// number that occurs twice, and infinity.
    fn interpolate(values: &[(u8, Self)]) -> Result<Self, CombineError>;
}

macro_rules! combine {
    ($name:ident, $new:expr, $mul:ident, $add:ident, $is_identity:ident) => {
        impl<C: Curve> Combine for $name<C> {
            fn sum(values: &[Self]) -> Result<Self, CombineError> {
                Self::combine(values)
            }

            fn interpolate(values: &[(u8, Self)]) -> Result<Self, CombineError> {
                let numbers = values.iter().map(|(number, _)| *number);

                // Lagrange weights are defined only for distinct numbers.
                ensure_distinct(numbers.clone())?;
                let terms = values.iter().map(|(number, value)| {
                    let weight = LagrangeWeight::<C>::of(*number, numbers.clone());
                    Zeroizing::new(C::$mul(&value.point, &weight.0))
                });
                let sum = terms.reduce(|sum, term| Zeroizing::new(C::$add(&sum, &term)));
                match sum {
                    None => Err(CombineError::Empty),
                    Some(sum) if C::$is_identity(&sum) => Err(CombineError::ZeroSum),
                    Some(sum) => Ok($new(*sum)),
                }
            }
        }
    };
}

combine!(ClientShare, Self::new, g1_mul, g1_add, g1_is_identity);
combine!(TimePermit, Self::new, g1_mul, g1_add, g1_is_identity);
combine!(UncheckedPermit, Self::new, g1_mul, g1_add, g1_is_identity);
combine!(ServerShare, Self::new, g2_mul, g2_add, g2_is_identity);
combine!(
    Commitment,
    |point| Self { point },
    g1_mul,
    g1_add,
    g1_is_identity
);

fn ensure_distinct(numbers: impl Iterator<Item = u8> + Clone) -> Result<(), CombineError> {
    for (at, number) in numbers.clone().enumerate() {
        if let Some(first) = numbers.clone().take(at).position(|other| other == number) {
            return Err(CombineError::Equal {
                first: first + 1,
                second: at + 1,
            });
        }
    }
    Ok(())
}

/// Why members do not form a group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum GroupError {
    /// More than [`MAX_MEMBERS`].
    #[error("a group has at most {MAX_MEMBERS} members, but there are {0}")]
    TooMany(usize),
    /// The numbers do not run from 1 to k.
    #[error("party numbers must be consecutive from 1, but no member has party number {0}")]
    Gap(u8),
    /// The threshold is not from 2 to k.
    #[error(
        "the threshold is {threshold}, but must be between 2 and the number of parties ({parties})"
    )]
    Threshold {
        /// The threshold given.
        threshold: u8,
        /// How many different numbers there are.
        parties: u8,
    },
    /// Two machines of one party disagree.
    #[error("the members with party number {0} have different commitments")]
    PartyDiffers(u8),
    /// A party would know more than its own threshold share.
    #[error("party {0} has the same commitment as another party or as the whole group")]
    NotItsOwn(u8),
    /// The commitments lie on no polynomial through the group's.
    #[error(
        "interpolating the commitments of party {0} and the lowest-numbered parties does not produce the group's commitment"
    )]
    DoesNotFit(u8),
    /// The polynomial's degree is too low.
    #[error("the key could be reconstructed by fewer parties than the threshold")]
    Weaker,
}

/// Checks the members' numbers and the threshold. Returns k, the number of parties.
pub fn check_numbers(threshold: u8, numbers: &[u8]) -> Result<u8, GroupError> {
    if numbers.len() > MAX_MEMBERS {
        return Err(GroupError::TooMany(numbers.len()));
    }

    let lacking = (1..=u8::MAX).find(|number| !numbers.contains(number));
    let lacking = lacking.expect("there are few numbers");
    if numbers.iter().any(|number| !(1..lacking).contains(number)) {
        return Err(GroupError::Gap(lacking));
    }

    let parties = lacking - 1;
    if !(2..=parties).contains(&threshold) {
        return Err(GroupError::Threshold { threshold, parties });
    }
    Ok(parties)
}

/// Checks that the threshold shares of any `threshold` parties give the secret behind `whole`, and that no fewer do.
/// Each member comes with its number and the commitment to its threshold share.
pub fn check_group<C: Curve>(
    threshold: u8,
    whole: &Commitment<C>,
    members: &[(u8, Commitment<C>)],
) -> Result<(), GroupError> {
    let numbers: Vec<_> = members.iter().map(|(number, _)| *number).collect();
    check_numbers(threshold, &numbers)?;

    let parties: BTreeMap<_, _> = members.iter().copied().collect();
    for (number, commitment) in members {
        if parties[number] != *commitment {
            return Err(GroupError::PartyDiffers(*number));
        }
        let mut lower = parties.range(..number);

        // Such a party would have the whole key, or another party's threshold share.
        if commitment == whole || lower.any(|(_, other)| other == commitment) {
            return Err(GroupError::NotItsOwn(*number));
        }
    }

    // The whole and t - 1 threshold shares fix the polynomial, so it is enough that each further one lies on it.
    let parties = Vec::from_iter(parties);
    let (lowest, others) = parties.split_at(usize::from(threshold) - 1);
    let give_the_whole = |these: &[_]| Commitment::interpolate(these).as_ref() == Ok(whole);
    if let Some((number, _)) = others
        .iter()
        .find(|one| !give_the_whole(&[lowest, &[**one]].concat()))
    {
        return Err(GroupError::DoesNotFit(*number));
    }

    // A polynomial of too low a degree would let t - 1 parties issue shares.
    match give_the_whole(lowest) {
        true => Err(GroupError::Weaker),
        false => Ok(()),
    }
}

impl<C: Curve> Commitment<C> {
    /// The commitment to this secret times `weight`.
    pub fn times(&self, weight: &LagrangeWeight<C>) -> Self {
        Self {
            point: C::g1_mul(&self.point, &weight.0),
        }
    }
}

/// The commitments to a polynomial's coefficients, lowest first. Public.
pub struct PolynomialCommitment<C: Curve = DefaultCurve>(Vec<C::G1>);

impl<C: Curve> PolynomialCommitment<C> {
    /// From the commitments that a dealer published.
    pub fn new(commitments: &[Commitment<C>]) -> Self {
        Self(commitments.iter().map(|one| one.point).collect())
    }

    /// The sum of polynomials of one degree. `None` if there are none, or if the sum has a lower degree.
    pub fn sum(all: impl IntoIterator<Item = Self>) -> Option<Self> {
        let add = |sum: Self, more: Self| {
            let pairs = sum.0.iter().zip(&more.0);
            Self(pairs.map(|(one, other)| C::g1_add(one, other)).collect())
        };
        let sum = all.into_iter().reduce(add)?;
        (!C::g1_is_identity(sum.0.last()?)).then_some(sum)
    }

    /// The commitment to `f(number)`. `None` if that is zero.
    pub fn at(&self, number: u8) -> Option<Commitment<C>> {
        let number = scalar_from_u8::<C>(number);
        let step = |sum, lower| C::g1_add(&C::g1_mul(&sum, &number), &lower);
        let point = self.0.iter().rev().copied().reduce(step)?;
        (!C::g1_is_identity(&point)).then_some(Commitment { point })
    }
}

/// What a dealer hands out. The polynomial itself is wiped.
pub struct FeldmanDealing<C: Curve = DefaultCurve> {
    /// The commitments to the polynomial's coefficients, lowest first.
    pub commitments: Vec<Commitment<C>>,
    /// `f(1)` to `f(k)`.
    pub values: Vec<MasterSecret<C>>,
}

impl<C: Curve> MasterSecret<C> {
    /// Draws a polynomial of degree `threshold - 1` with `f(0) = weight * self`, and evaluates it for each party.
    pub fn deal(
        &self,
        weight: &LagrangeWeight<C>,
        threshold: u8,
        parties: u8,
    ) -> Result<FeldmanDealing<C>, RandomError> {
        let mut coefficients = vec![Self::new(C::scalar_mul(&self.scalar, &weight.0))];
        for _ in 1..threshold {
            coefficients.push(Self::random()?);
        }

        // Evaluate the polynomial by Horner's rule.
        let at = |number| {
            let number = scalar_from_u8::<C>(number);
            let mut sum = Self::new(scalar_from_u8::<C>(0));
            for coefficient in coefficients.iter().rev() {
                let higher = Zeroizing::new(C::scalar_mul(&sum.scalar, &number));
                sum = Self::new(C::scalar_add(&higher, &coefficient.scalar));
            }
            sum
        };

        Ok(FeldmanDealing {
            commitments: coefficients.iter().map(Self::commitment).collect(),
            values: (1..=parties).map(at).collect(),
        })
    }

    /// A party's threshold share: the sum of the values that the dealers gave it. `None` if that is zero.
    pub fn part_from(values: impl IntoIterator<Item = Self>) -> Option<Self> {
        let add = |sum: Self, value: Self| Self::new(C::scalar_add(&sum.scalar, &value.scalar));
        let part = values.into_iter().reduce(add)?;
        (!random::is_zero::<C>(&part.scalar)).then_some(part)
    }
}

fn scalar_from_u8<C: Curve>(number: u8) -> C::Scalar {
    let mut bytes = [0; 32];
    bytes[31] = number;
    C::scalar_from_be_bytes(&bytes).expect("a byte is below the group order")
}
