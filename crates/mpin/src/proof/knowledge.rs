//! Schnorr proofs: a D-TA knows the `s` behind `C`, and a device knows the `x` behind `U`.

use std::fmt;

use sha2::{Digest, Sha256};
use zeroize::Zeroizing;

use super::{ProofError, ProofTranscript, SchnorrResponse, hedged_nonce};
#[cfg(feature = "login")]
use crate::LoginPoint;
use crate::{Commitment, Curve, DefaultCurve, MasterSecret, Suite, random};

const KEY_CONTEXT_STRING: &[u8] = b"DTA-V1-POK-BLS12381G1-SHA256";
const LOGIN_CONTEXT_STRING: &[u8] = b"DTA-V1-LOGIN-BLS12381G1-SHA256";
const ONE_PASS_CONTEXT_STRING: &[u8] = b"DTA-V1-ONEPASS-BLS12381G1-SHA256";

/// A Schnorr proof of knowledge of `w` for `P = w * B`, 64 bytes, public.
///
/// ```text
/// statement = f(B) || f(P) || f(SHA-256(context))         points compressed
/// T         = k * B
/// c         = H2S(statement || f(T) || "Challenge")
/// z         = k - c * w
/// proof     = c || z
/// ```
///
/// | of | `B` | `P` | context | context string |
/// |---|---|---|---|---|
/// | a master key | `G1` | `C` | a [`KeyContext`] | `DTA-V1-POK-BLS12381G1-SHA256` |
/// | a two-pass login | `A` or `A + A_T` | `U` | the login's id | `DTA-V1-LOGIN-BLS12381G1-SHA256` |
/// | a one-pass login | `A` or `A + A_T` | `U` | `be32(time)`, message | `DTA-V1-ONEPASS-BLS12381G1-SHA256` |
pub struct KnowledgeProof<C: Curve = DefaultCurve>(SchnorrResponse<C>);

impl<C: Curve> MasterSecret<C> {
    /// Proves knowledge of this secret, bound to `context` (see [`KeyContext`]).
    pub fn prove_knowledge(&self, context: &[u8]) -> Result<KnowledgeProof<C>, ProofError> {
        Ok(self.prove_knowledge_with(context, &*random::bytes()?))
    }

    /// As [`MasterSecret::prove_knowledge`], with the fresh randomness from the caller. The
    /// secret stays safe even if `fresh` is constant.
    pub fn prove_knowledge_with(&self, context: &[u8], fresh: &[u8; 32]) -> KnowledgeProof<C> {
        DiscreteLogRelation::for_key(&self.commitment(), context).prove(&self.scalar, fresh)
    }
}

impl<C: Curve> KnowledgeProof<C> {
    /// Checks the proof for this commitment and context.
    pub fn verify(&self, commitment: &Commitment<C>, context: &[u8]) -> Result<(), ProofError> {
        DiscreteLogRelation::for_key(commitment, context).verify(self)
    }

    /// `c || z`.
    pub fn to_bytes(&self) -> [u8; 64] {
        self.0.to_bytes()
    }

    /// Reads `c || z`; refuses scalars that are not below the group order.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, ProofError> {
        SchnorrResponse::from_bytes(bytes).map(Self)
    }
}

impl<C: Curve> fmt::Debug for KnowledgeProof<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "KnowledgeProof({})", hex::encode(self.to_bytes()))
    }
}

/// The claim that `image` is a known multiple of `base`.
pub(crate) struct DiscreteLogRelation<C: Curve> {
    context_string: &'static [u8],
    base: C::G1,
    image: C::G1,
    /// SHA-256 of the context.
    context: [u8; 32],
}

impl<C: Curve> DiscreteLogRelation<C> {
    fn for_key(commitment: &Commitment<C>, context: &[u8]) -> Self {
        Self::new(
            KEY_CONTEXT_STRING,
            C::g1_generator(),
            commitment.point,
            &[context],
        )
    }

    #[cfg(feature = "login")]
    pub(crate) fn for_login(base: C::G1, u: &LoginPoint<C>, login: &[u8]) -> Self {
        Self::new(LOGIN_CONTEXT_STRING, base, u.point, &[login])
    }

    #[cfg(feature = "login")]
    pub(crate) fn for_one_pass(base: C::G1, u: &LoginPoint<C>, time: u32, message: &[u8]) -> Self {
        Self::new(
            ONE_PASS_CONTEXT_STRING,
            base,
            u.point,
            &[&time.to_be_bytes(), message],
        )
    }

    fn new(context_string: &'static [u8], base: C::G1, image: C::G1, context: &[&[u8]]) -> Self {
        let hash = context.iter().fold(Sha256::new(), Sha256::chain_update);
        Self {
            context_string,
            base,
            image,
            context: hash.finalize().into(),
        }
    }

    /// The nonce depends on the whole statement: one nonce under two challenges would reveal `secret`.
    pub(crate) fn prove(&self, secret: &C::Scalar, fresh: &[u8; 32]) -> KnowledgeProof<C> {
        let statement = self.statement().digest();
        let nonce = Zeroizing::new(hedged_nonce::<C>(
            secret,
            self.context_string,
            fresh,
            &statement,
        ));

        let challenge = self.challenge(&C::g1_mul(&self.base, &nonce));
        KnowledgeProof(SchnorrResponse::<C>::answer(secret, &nonce, challenge))
    }

    pub(crate) fn verify(&self, proof: &KnowledgeProof<C>) -> Result<(), ProofError> {
        let SchnorrResponse {
            challenge,
            response,
        } = &proof.0;
        let first_move = C::g1_public_sum(&[(&self.base, response), (&self.image, challenge)]);

        let expected = self.challenge(&first_move);
        if !proof.0.has_challenge(&expected) {
            return Err(ProofError::Refused);
        }
        Ok(())
    }

    fn statement(&self) -> ProofTranscript {
        ProofTranscript::new()
            .field(&C::g1_to_compressed(&self.base))
            .field(&C::g1_to_compressed(&self.image))
            .field(&self.context)
    }

    fn challenge(&self, first_move: &C::G1) -> C::Scalar {
        self.statement()
            .field(&C::g1_to_compressed(first_move))
            .hash_to_scalar::<C>(b"Challenge", self.context_string)
    }
}

/// What a customer key is bound to: the usual context of a [`KnowledgeProof`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct KeyContext<'a> {
    /// The authority id: hash of the genesis manifest.
    pub authority: &'a [u8; 32],
    /// The customer's name.
    pub customer: &'a str,
    /// The master-key version, `k1` and so on.
    pub key: &'a str,
    /// The suite fixed for this key.
    pub suite: Suite,
}

impl KeyContext<'_> {
    /// `"dta key context v1\n" || g(authority) || g(customer) || g(key) || g(suite)`, where
    /// `g(x)` is `be32(length of x) || x`.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = b"dta key context v1\n".to_vec();
        let fields = [
            &self.authority[..],
            self.customer.as_bytes(),
            self.key.as_bytes(),
            self.suite.as_str().as_bytes(),
        ];

        for field in fields {
            let length = u32::try_from(field.len()).expect("names are shorter than 4 GiB");
            out.extend_from_slice(&length.to_be_bytes());
            out.extend_from_slice(field);
        }
        out
    }
}
