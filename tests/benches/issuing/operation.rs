//! The measured requests, and the minimum arithmetic that each needs.

use std::fmt;
use std::hint::black_box;
use std::time::Instant;

use base::hpke::HpkePrivateKey;
use mpin::{Identity, IdentityPoint, MasterSecret, ProofVersion, Suite};
use serde_json::{Value, json};
use wire::api::{PREFER_PROOF_V2, PermitDate};
use wire::keys::{SignatureAlgorithm, SigningKey};

use crate::common::customer::{new_identity, now};

#[derive(Clone, Copy)]
pub struct MeasuredOperation {
    kind: MeasuredOperationKind,
    proof: Option<ProofVersion>,
    sealed: bool,
}

#[derive(Clone, Copy)]
enum MeasuredOperationKind {
    ClientShare,
    ServerShare,
    Permits(usize),
}

impl MeasuredOperation {
    pub const SHARE: Self = Self {
        kind: MeasuredOperationKind::ClientShare,
        proof: None,
        sealed: false,
    };

    pub const PERMIT: Self = Self {
        kind: MeasuredOperationKind::Permits(1),
        ..Self::SHARE
    };

    pub const BULK: Self = Self {
        kind: MeasuredOperationKind::Permits(100),
        ..Self::SHARE
    };

    /// The form that our clients send comes first, then that of earlier releases.
    pub fn all() -> impl Iterator<Item = Self> {
        let [old, new] = ProofVersion::ALL.map(Some);
        let forms = [
            (new, true),
            (old, true),
            (new, false),
            (None, true),
            (None, false),
        ];
        [
            MeasuredOperationKind::ClientShare,
            MeasuredOperationKind::Permits(1),
            MeasuredOperationKind::Permits(100),
            MeasuredOperationKind::ServerShare,
        ]
        .into_iter()
        .flat_map(move |kind| {
            forms.map(|(proof, sealed)| Self {
                kind,
                proof,
                sealed,
            })
        })
        .filter(|one| {
            !(one.proof.is_some() && matches!(one.kind, MeasuredOperationKind::ServerShare))
        })
    }

    /// Shares or permits in one reply.
    pub fn items(self) -> usize {
        match self.kind {
            MeasuredOperationKind::Permits(count) => count,
            _ => 1,
        }
    }

    /// The header field that asks for its proof's version.
    pub fn preference(self) -> Option<(&'static str, &'static str)> {
        (self.proof == Some(ProofVersion::V2)).then_some(PREFER_PROOF_V2)
    }

    /// The path and body of a request for new identities.
    pub fn request(self) -> (&'static str, Value) {
        let proof = self.proof.is_some();
        let (path, mut body) = match self.kind {
            MeasuredOperationKind::ClientShare => (
                "/v1/client-shares",
                json!({ "identity": new_identity(), "proof": proof }),
            ),
            MeasuredOperationKind::ServerShare => ("/v1/server-shares", json!({})),
            MeasuredOperationKind::Permits(count) => {
                let identities = Vec::from_iter((0..count).map(|_| new_identity()));
                let from = PermitDate::from_unix_seconds(now()).unwrap().to_string();
                (
                    "/v1/time-permits",
                    json!({ "identities": identities, "from": from, "days": 1, "proof": proof }),
                )
            }
        };
        if self.sealed {
            body["recipient"] = hex::encode(HpkePrivateKey::derive(&[7; 32]).public()).into();
        }
        (path, body)
    }

    /// Microseconds per item: hash to the curve, multiplication, and its part of one signature check. Excludes the
    /// proof and sealing.
    pub fn arithmetic(self) -> f64 {
        let secret = <MasterSecret>::random().unwrap();
        let identity = Identity::of_mpin_id(b"bench");
        let key = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
        let signature = key.sign(&[7; 600]).unwrap();
        let check = median(|| key.verifying_key().verify(&[7; 600], &signature).unwrap());
        let curve = match self.kind {
            MeasuredOperationKind::ServerShare => median(|| secret.server_share()),
            _ => median(|| {
                secret.client_share(&IdentityPoint::hash(Suite::Ro, black_box(&identity)))
            }),
        };
        curve + check / self.items() as f64
    }
}

impl fmt::Display for MeasuredOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            MeasuredOperationKind::ClientShare => write!(f, "client share"),
            MeasuredOperationKind::ServerShare => write!(f, "server share"),
            MeasuredOperationKind::Permits(1) => write!(f, "one permit"),
            MeasuredOperationKind::Permits(count) => write!(f, "{count} permits"),
        }?;
        f.write_str(match (self.proof, self.sealed) {
            (None, false) => ", plain",
            (None, true) => ", seal",
            (Some(_), false) => ", proof",
            (Some(ProofVersion::V1), true) => ", old proof and seal",
            (Some(ProofVersion::V2), true) => ", proof and seal",
        })
    }
}

fn median<T>(work: impl Fn() -> T) -> f64 {
    let mut times = [(); 201].map(|()| {
        let began = Instant::now();
        black_box(work());
        began.elapsed()
    });
    times.sort_unstable();
    times[100].as_secs_f64() * 1e6
}
