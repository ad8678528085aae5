//! Verifies and combines the permits that several D-TAs gave for one chunk of a bulk request.
//!
//! The caller hashes each identity and day to the curve once, for all D-TAs. Each permit is decompressed once, and only
//! the combined permit gets a subgroup check.

use crate::group::Combine;
use crate::{
    CombineError, Commitment, Curve, DecodeError, DefaultCurve, PermitPoint, ProofError,
    ShareProof, ShareStatement, TimePermit, UncheckedPermit,
};

/// One D-TA's permits for a chunk, whose proof is verified. A revoked identity's places are empty.
#[derive(Debug)]
pub struct ProvenPermits<C: Curve = DefaultCurve>(Vec<Option<UncheckedPermit<C>>>);

/// Why the permits of several D-TAs give no usable permit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PermitChunkError {
    /// One D-TA's permit lies outside G1.
    #[error("a permit is not a point of G1")]
    BadPermit {
        /// The D-TA's index in the list.
        dta: usize,
        /// What is wrong with the point.
        source: DecodeError,
    },
    /// The permits are equal, or cancel out.
    #[error(transparent)]
    Combine(#[from] CombineError),
}

impl<C: Curve> ProvenPermits<C> {
    /// Verifies `proof` against the commitment that the caller **pinned**. `permits` has one place for each of `points`,
    /// which come from the request and never from the reply's labels. A chunk without any permit needs no proof.
    ///
    /// # Panics
    /// If `points` and `permits` differ in length.
    pub fn verify(
        points: &[PermitPoint<C>],
        permits: Vec<Option<UncheckedPermit<C>>>,
        proof: &[u8],
        commitment: &Commitment<C>,
        context: &[u8],
    ) -> Result<Self, ProofError> {
        assert_eq!(points.len(), permits.len(), "each point has one place");

        let mut statements = Vec::new();
        for (point, permit) in points.iter().zip(&permits) {
            if let Some(permit) = permit {
                statements.push(ShareStatement::unchecked_permit(point, permit));
            }
        }
        if !statements.is_empty() {
            ShareProof::from_bytes(proof)?.verify(commitment, &statements, context)?;
        }

        Ok(Self(permits))
    }

    /// Checks that each permit lies in G1, without waiting for the other D-TAs.
    pub fn check_subgroups(&self) -> Result<(), DecodeError> {
        for permit in self.0.iter().flatten() {
            permit.check()?;
        }
        Ok(())
    }

    /// Combines the D-TAs' permits, place by place. A place stays empty if any D-TA left it empty.
    ///
    /// For a group, `numbers` has the party of each D-TA, and the caller must bring t parties. The machines of one party
    /// give the same permits, so only the first counts. Without `numbers` the permits are added.
    ///
    /// # Panics
    /// If the D-TAs' chunks differ in length, or `numbers` is shorter than `dtas`.
    pub fn combine(
        dtas: &[Self],
        numbers: Option<&[u8]>,
    ) -> Result<Vec<Option<TimePermit<C>>>, PermitChunkError> {
        let places = dtas.first().ok_or(CombineError::Empty)?.0.len();
        assert!(
            dtas.iter().all(|dta| dta.0.len() == places),
            "all D-TAs answer the same request"
        );

        let mut combined = Vec::with_capacity(places);
        for place in 0..places {
            let permits: Option<Vec<_>> = dtas.iter().map(|dta| dta.0[place].clone()).collect();
            combined.push(match permits {
                Some(permits) => Some(combine_place(&permits, numbers)?),
                None => None,
            });
        }
        Ok(combined)
    }
}

fn combine_place<C: Curve>(
    permits: &[UncheckedPermit<C>],
    numbers: Option<&[u8]>,
) -> Result<TimePermit<C>, PermitChunkError> {
    let whole = match numbers {
        None => UncheckedPermit::sum(permits)?,
        Some(numbers) => {
            let mut parties = Vec::new();
            for (dta, permit) in permits.iter().enumerate() {
                if !numbers[..dta].contains(&numbers[dta]) {
                    parties.push((numbers[dta], permit.clone()));
                }
            }
            UncheckedPermit::interpolate(&parties)?
        }
    };

    whole.check().map_err(|source| {
        let dta = permits.iter().position(|permit| permit.check().is_err());
        PermitChunkError::BadPermit {
            dta: dta.expect("points of G1 combine to a point of G1"),
            source,
        }
    })
}
