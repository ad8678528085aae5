//! A batched Chaum-Pedersen proof that shares were made with the `s` behind a commitment.

use std::fmt;

use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::{ProofError, ProofTranscript, SchnorrResponse, hedged_nonce};
use crate::{
    ClientShare, Commitment, Curve, DefaultCurve, IdentityPoint, MasterSecret, PermitPoint,
    TimePermit, UncheckedPermit, random,
};

/// The most shares that one proof covers: one chunk of a bulk reply.
pub const MAX_PROOF_STATEMENTS: usize = 256;

/// How a [`ShareProof`] weighs its shares. Either proves the same; the second is cheaper to make and to check.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProofVersion {
    /// Every weight is a whole scalar.
    V1,
    /// The first weight is 1, and the others have 128 bits.
    V2,
}

impl ProofVersion {
    /// Both versions, the older first.
    pub const ALL: [Self; 2] = [Self::V1, Self::V2];

    fn context_string(self) -> &'static [u8] {
        match self {
            Self::V1 => b"DTA-V1-DLEQ-BLS12381G1-SHA256",
            Self::V2 => b"DTA-V2-DLEQ-BLS12381G1-SHA256",
        }
    }

    /// The bytes that precede `c || z` in a proof of this version.
    fn prefix(self) -> &'static [u8] {
        match self {
            Self::V1 => &[],
            Self::V2 => &[2],
        }
    }
}

/// One claim of a [`ShareProof`]: this share is `s` times this point.
pub struct ShareStatement<'a, C: Curve = DefaultCurve> {
    base: &'a C::G1,
    share: &'a C::G1,
    is_permit: bool,
}

impl<'a, C: Curve> ShareStatement<'a, C> {
    /// `share = s * A`.
    pub fn client_share(identity: &'a IdentityPoint<C>, share: &'a ClientShare<C>) -> Self {
        Self {
            base: &identity.point,
            share: &share.point,
            is_permit: false,
        }
    }

    /// `permit = s * A_T`.
    pub fn time_permit(point: &'a PermitPoint<C>, permit: &'a TimePermit<C>) -> Self {
        Self {
            base: &point.point,
            share: &permit.point,
            is_permit: true,
        }
    }

    /// `s * A_T` is the permit's part in G1.
    pub fn unchecked_permit(point: &'a PermitPoint<C>, permit: &'a UncheckedPermit<C>) -> Self {
        Self {
            base: &point.point,
            share: &permit.point,
            is_permit: true,
        }
    }
}

/// A proof that `log_G1(C) = log_A(share)` for up to [`MAX_PROOF_STATEMENTS`] shares, in the
/// manner of RFC 9497, section 2.2.
///
/// ```text
/// seed = SHA-256(f(C) || f(SHA-256(context)) || be16(n) || f(A_1) || f(D_1) || ... || f("Seed-" || context string))
/// w_i  = f(seed) || be16(i) || f(A_i) || f(D_i) || "Composite"           i from 0
/// d_i  = H2S(w_i)                                                        in version 1
/// d_0  = 1, d_i = the first 16 bytes of SHA-256(w_i)                     in version 2
/// M    = sum d_i * A_i        Z = sum d_i * D_i
/// T2   = k * G1               T3 = k * M
/// c    = H2S(f(seed) || f(C) || f(M) || f(Z) || f(T2) || f(T3) || "Challenge")
/// z    = k - c * s            context string DTA-V1-DLEQ-BLS12381G1-SHA256 or DTA-V2-..., points compressed
/// ```
///
/// This proof is stronger than RFC 9497 in one respect. In the RFC, each weight depends only on its own pair, so a
/// dishonest prover can choose errors in many pairs that cancel out. That is a generalised birthday attack, with about
/// 2^28 work for 256 pairs. Here the seed covers all pairs, so changing one pair changes every weight. That is also why
/// short weights are enough: an error in the first share alone always shows in `Z`, and any others cancel with a
/// probability of 2^-128 for each seed that the prover tries.
pub struct ShareProof<C: Curve = DefaultCurve> {
    version: ProofVersion,
    response: SchnorrResponse<C>,
}

impl<C: Curve> MasterSecret<C> {
    /// [`MasterSecret::client_share`] and its proof, bound to `context`. Computing both together costs less, because
    /// both multiply the same point.
    pub fn proven_client_share(
        &self,
        identity: &IdentityPoint<C>,
        version: ProofVersion,
        context: &[u8],
    ) -> Result<(ClientShare<C>, ShareProof<C>), ProofError> {
        let comb = C::g1_comb(&identity.point);
        let share = ClientShare::new(self.multiply_comb(&comb));

        let statements = [ShareStatement::client_share(identity, &share)];
        let batch = StatementBatch::new(version, &self.commitment(), &statements, context)?;
        let proof = self.prove_batch(&batch, Some(&comb), &*random::bytes()?);
        Ok((share, proof))
    }

    /// [`MasterSecret::time_permits`] and one proof for them all, bound to `context`.
    pub fn proven_time_permits(
        &self,
        points: &[PermitPoint<C>],
        version: ProofVersion,
        context: &[u8],
    ) -> Result<(Vec<TimePermit<C>>, ShareProof<C>), ProofError> {
        let (permits, comb) = match points {
            [only] => {
                let comb = C::g1_comb(&only.point);
                (vec![TimePermit::new(self.multiply_comb(&comb))], Some(comb))
            }
            _ => (self.time_permits(points), None),
        };

        let pairs = points.iter().zip(&permits);
        let statements =
            Vec::from_iter(pairs.map(|(at, permit)| ShareStatement::time_permit(at, permit)));
        let batch = StatementBatch::new(version, &self.commitment(), &statements, context)?;
        let proof = self.prove_batch(&batch, comb.as_ref(), &*random::bytes()?);
        Ok((permits, proof))
    }

    /// Proves in version 1 that these shares were made with this secret, bound to `context`.
    pub fn prove(
        &self,
        statements: &[ShareStatement<'_, C>],
        context: &[u8],
    ) -> Result<ShareProof<C>, ProofError> {
        self.prove_with(statements, context, &*random::bytes()?)
    }

    /// As [`MasterSecret::prove`], with the fresh randomness from the caller. The secret stays
    /// safe even if `fresh` is constant.
    pub fn prove_with(
        &self,
        statements: &[ShareStatement<'_, C>],
        context: &[u8],
        fresh: &[u8; 32],
    ) -> Result<ShareProof<C>, ProofError> {
        self.prove_in(ProofVersion::V1, statements, context, fresh)
    }

    /// As [`MasterSecret::prove_with`], in any version.
    pub fn prove_in(
        &self,
        version: ProofVersion,
        statements: &[ShareStatement<'_, C>],
        context: &[u8],
        fresh: &[u8; 32],
    ) -> Result<ShareProof<C>, ProofError> {
        let batch = StatementBatch::new(version, &self.commitment(), statements, context)?;
        Ok(self.prove_batch(&batch, None, fresh))
    }

    /// `s` times the comb's point. The result is normalised, because the proof and the reply both encode it.
    fn multiply_comb(&self, comb: &C::Comb) -> C::G1 {
        let mut point = C::g1_comb_mul(comb, &self.scalar);
        C::g1_normalise([&mut point]);
        point
    }

    /// Proves a batch. If the batch has one statement, `comb` may be the comb of that statement's point.
    fn prove_batch(
        &self,
        batch: &StatementBatch<C>,
        comb: Option<&C::Comb>,
        fresh: &[u8; 32],
    ) -> ShareProof<C> {
        let version = batch.version;
        let secret = &**self.scalar;
        let nonce = hedged_nonce::<C>(secret, version.context_string(), fresh, &batch.seed);

        let [base, image, t3] = match (comb, version) {
            (Some(comb), ProofVersion::V2) => [
                batch.bases[0],
                batch.shares[0],
                C::g1_comb_mul(comb, &nonce),
            ],
            (Some(comb), ProofVersion::V1) => {
                let weight = &batch.weights[0];
                let products = [secret, &nonce].map(|factor| C::scalar_mul(weight, factor));
                [weight, &products[0], &products[1]].map(|scalar| C::g1_comb_mul(comb, scalar))
            }
            // `s * M` equals the weighted sum of the shares, but takes one multiplication instead of n.
            (None, _) => {
                let base = batch.weighted_sum(&batch.bases);
                [base, C::g1_mul(&base, secret), C::g1_mul(&base, &nonce)]
            }
        };

        let challenge = batch.challenge([base, image, C::g1_generator_mul(&nonce), t3]);
        let response = SchnorrResponse::answer(secret, &nonce, challenge);
        ShareProof { version, response }
    }
}

impl<C: Curve> ShareProof<C> {
    /// Checks the proof for these shares, in this order, against the commitment that the caller
    /// **pinned** (never one from the reply). Refuses a proof in which any point is infinity: about `M` at infinity it would
    /// show nothing, and `T2` at infinity gives away `s`.
    pub fn verify(
        &self,
        commitment: &Commitment<C>,
        statements: &[ShareStatement<'_, C>],
        context: &[u8],
    ) -> Result<(), ProofError> {
        let batch = StatementBatch::new(self.version, commitment, statements, context)?;
        let base = batch.weighted_sum(&batch.bases);
        let image = batch.weighted_sum(&batch.shares);
        let t2 = self
            .response
            .first_move(&C::g1_generator(), &commitment.point);
        let t3 = self.response.first_move(&base, &image);

        let points = [base, image, t2, t3];
        let has_infinity = points.iter().chain(&*batch.shares).any(C::g1_is_identity);
        if has_infinity || !self.response.has_challenge(&batch.challenge(points)) {
            return Err(ProofError::Refused);
        }
        Ok(())
    }

    /// The version that this proof was made in.
    pub fn version(&self) -> ProofVersion {
        self.version
    }

    /// `c || z`, after the byte 2 in version 2. Send it with the shares and never store it.
    pub fn to_bytes(&self) -> Vec<u8> {
        [self.version.prefix(), &self.response.to_bytes()].concat()
    }

    /// Reads either version; refuses scalars that are not below the group order.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, ProofError> {
        let (prefix, scalars) = bytes.split_at(bytes.len().saturating_sub(64));
        let mut versions = ProofVersion::ALL.into_iter();
        let version = versions.find(|version| version.prefix() == prefix);
        Ok(Self {
            version: version.ok_or(ProofError::Version { found: bytes.len() })?,
            response: SchnorrResponse::from_bytes(scalars)?,
        })
    }
}

impl<C: Curve> fmt::Debug for ShareProof<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ShareProof(..)")
    }
}

/// Statements with their weights.
struct StatementBatch<C: Curve> {
    version: ProofVersion,
    commitment: [u8; 48],
    seed: [u8; 32],
    bases: Vec<C::G1>,
    shares: Zeroizing<Vec<C::G1>>,
    weights: Vec<C::Scalar>,
    only_permits: bool,
}

impl<C: Curve> StatementBatch<C> {
    fn new(
        version: ProofVersion,
        commitment: &Commitment<C>,
        statements: &[ShareStatement<'_, C>],
        context: &[u8],
    ) -> Result<Self, ProofError> {
        let found = statements.len();
        match found {
            0 => return Err(ProofError::Empty),
            1..=MAX_PROOF_STATEMENTS => {}
            _ => return Err(ProofError::TooMany { found }),
        }

        let commitment = commitment.to_compressed();
        let mut bases = Vec::from_iter(statements.iter().map(|one| *one.base));
        if found > 1 {
            C::g1_normalise(&mut bases);
        }
        let shares = Zeroizing::new(Vec::from_iter(statements.iter().map(|one| *one.share)));
        let pairs = bases.iter().zip(shares.iter());
        let pairs = pairs.map(|(base, share)| [base, share].map(C::g1_to_compressed));
        let pairs = Zeroizing::new(Vec::from_iter(pairs));

        // The seed covers all pairs, so that changing one pair changes every hashed weight.
        let opening = ProofTranscript::new()
            .field(&commitment)
            .field(&Sha256::digest(context))
            .number(found);
        let seed = (pairs.iter().flatten())
            .fold(opening, |transcript, point| transcript.field(point))
            .field(&[b"Seed-", version.context_string()].concat())
            .digest();

        let weights = pairs.iter().enumerate().map(|(index, [base, share])| {
            let transcript = || {
                let opening = ProofTranscript::new().field(&seed).number(index);
                opening.field(base).field(share)
            };
            match (version, index) {
                (ProofVersion::V1, _) => {
                    transcript().hash_to_scalar::<C>(b"Composite", version.context_string())
                }
                (ProofVersion::V2, 0) => short_scalar::<C>(&[1]),
                (ProofVersion::V2, _) => {
                    short_scalar::<C>(&transcript().end(b"Composite").digest()[..16])
                }
            }
        });

        Ok(Self {
            version,
            commitment,
            seed,
            weights: weights.collect(),
            bases,
            shares,
            only_permits: statements.iter().all(|one| one.is_permit),
        })
    }

    /// The weighted sum of the bases, or of the shares. Weights are hashed from the shares, and a hash of a client
    /// share lets an attacker with a stolen token test PINs. So only for permits may the time depend on them.
    fn weighted_sum(&self, points: &[C::G1]) -> C::G1 {
        let terms = Vec::from_iter(points.iter().zip(&self.weights));
        match (&terms[..], self.version) {
            ([(only, _)], ProofVersion::V2) => **only,
            _ if self.only_permits => C::g1_public_sum(&terms),
            _ => (terms.iter())
                .map(|(point, weight)| C::g1_mul(point, weight))
                .reduce(|sum, term| C::g1_add(&sum, &term))
                .expect("a batch has at least one statement"),
        }
    }

    /// The challenge `c`, from `M`, `Z`, `T2` and `T3`.
    fn challenge(&self, points: [C::G1; 4]) -> C::Scalar {
        let mut points = Zeroizing::new(points);
        C::g1_normalise(&mut *points);

        let opening = ProofTranscript::new()
            .field(&self.seed)
            .field(&self.commitment);
        (points.iter())
            .fold(opening, |transcript, point| {
                transcript.field(&C::g1_to_compressed(point))
            })
            .hash_to_scalar::<C>(b"Challenge", self.version.context_string())
    }
}

/// A scalar from at most 31 bytes, big endian.
fn short_scalar<C: Curve>(short: &[u8]) -> C::Scalar {
    let mut bytes = [0; 32];
    bytes[32 - short.len()..].copy_from_slice(short);
    C::scalar_from_be_bytes(&bytes).expect("the group order is longer")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Identity, Suite};

    #[test]
    fn a_proof_whose_first_moves_are_infinity_is_refused() {
        type C = DefaultCurve;
        let master = MasterSecret::<C>::random().unwrap();
        let point = IdentityPoint::hash(Suite::Ro, &Identity::of_mpin_id(b"alice"));
        let share = master.client_share(&point);
        let commitment = master.commitment();
        let statements = [ShareStatement::client_share(&point, &share)];
        for version in ProofVersion::ALL {
            let batch = StatementBatch::new(version, &commitment, &statements, b"").unwrap();
            let base = batch.weighted_sum(&batch.bases);
            let image = batch.weighted_sum(&batch.shares);
            let holds_with = |nonce: u8| {
                let nonce = short_scalar::<C>(&[nonce]);
                let t2 = C::g1_generator_mul(&nonce);
                let t3 = C::g1_mul(&base, &nonce);
                let challenge = batch.challenge([base, image, t2, t3]);
                let response = SchnorrResponse::<C>::answer(&master.scalar, &nonce, challenge);
                let proof = ShareProof { version, response };
                proof.verify(&commitment, &statements, b"").is_ok()
            };
            assert_eq!([1, 0].map(holds_with), [true, false]);
        }
    }
}
