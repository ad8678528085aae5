//! A session in which M holders sign one hash. Nobody presents a share.

use std::collections::BTreeMap;
use std::time::Instant;

use base::Hash;
use operator_protocol::operator::{AcceptedShare, HsmChangeProgress};
use operator_protocol::session::{QuorumSession, SignedSession};
use quorum::{HolderSet, ManifestSignature, ShareIndex, SignaturePurpose};
use wire::{Problem, ProblemType};

use super::session_report;
use crate::hsm::token::with_remedy;

/// What the holders sign.
pub(crate) struct SigningSubject {
    pub(crate) purpose: SignaturePurpose,
    pub(crate) hash: Hash,
    /// What refusals call the occasion, such as `change of HSMs`.
    pub(crate) occasion: &'static str,
    /// What refusals call the hash, such as `proposed manifest`.
    pub(crate) document: &'static str,
}

pub(crate) struct HolderSigningSession {
    session: QuorumSession,
    /// The current holders.
    set: HolderSet,
    subject: SigningSubject,
    signed: BTreeMap<ShareIndex, ManifestSignature>,
}

impl HolderSigningSession {
    pub(crate) fn new(session: QuorumSession, set: HolderSet, subject: SigningSubject) -> Self {
        Self {
            session,
            set,
            subject,
            signed: BTreeMap::new(),
        }
    }

    pub(crate) fn session(&self) -> &QuorumSession {
        &self.session
    }

    pub(crate) fn document(&self) -> &SignedSession {
        self.session.document()
    }

    pub(crate) fn id(&self) -> String {
        self.document().session.session.to_string()
    }

    pub(crate) fn hash(&self) -> Hash {
        self.subject.hash
    }

    /// Whether the session has expired.
    pub(crate) fn expire(&mut self) -> bool {
        self.session.expire(Instant::now())
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &ManifestSignature> {
        self.signed.values()
    }

    pub(crate) fn progress(&self) -> HsmChangeProgress {
        let have = u8::try_from(self.signed.len()).unwrap_or(u8::MAX);
        let signed = self
            .all()
            .map(|signature| AcceptedShare::new(signature.index, &signature.name));
        HsmChangeProgress {
            missing: self.set.threshold().m().saturating_sub(have),
            signed: signed.collect(),
            session: session_report(&self.session),
        }
    }

    /// Verifies a holder's signature. Returns whether that holder signs for the first time.
    pub(crate) fn verify(
        &self,
        session: &str,
        signature: &ManifestSignature,
    ) -> Result<bool, Problem> {
        let SigningSubject {
            purpose,
            hash,
            occasion,
            document,
        } = self.subject;

        if session != self.id() {
            let detail = format!("this holder's answer does not belong to the open {occasion}");
            let problem = Problem::new(ProblemType::ShareRefused, detail);
            let remedy = "send the holder the request for the open change";
            return Err(with_remedy(problem, Some(remedy)));
        }

        // The name goes into the log, so it must be that of the holder whose key has signed.
        let is_valid = self.set.holder(signature.index).is_some_and(|holder| {
            holder.name == signature.name
                && holder
                    .sign_key
                    .verify(purpose, &hash.0, &signature.signature)
                    .is_ok()
        });
        if !is_valid {
            let detail = format!("this is not a holder's signature over the {document}");
            return Err(Problem::new(ProblemType::ShareRefused, detail));
        }

        Ok(!self.signed.contains_key(&signature.index))
    }

    /// Accepts a signature that has been verified and logged.
    pub(crate) fn add(&mut self, signature: ManifestSignature) {
        self.signed.insert(signature.index, signature);
    }
}
