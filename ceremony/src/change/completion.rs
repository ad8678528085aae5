//! The end of a change: the authority commits, and the tool verifies its reply and writes the ceremony documents.

use std::path::PathBuf;

use base::{Error, ExitKind, Result};
use cli_support::operator_client::verify_chain;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::operator::{ChangeCommitReply, DestroyedKey};
use quorum::{Manifest, ManifestChain};

use super::driver::ChangeCeremony;
use super::outputs::{self, create_directory};
use crate::answers::turn::plan_of;

/// Commits a change and writes its documents.
pub(super) struct ChangeCommitter<'a, C: ChangeCeremony> {
    change: &'a C,
    request: &'a ManifestChangeRequest,
    plan: C::Plan,
}

/// The authority's verified reply to a commit.
pub(super) struct VerifiedCommit<Transcript> {
    pub(super) chain: ManifestChain,
    pub(super) reply: ChangeCommitReply<Transcript>,
}

impl<Transcript> VerifiedCommit<Transcript> {
    /// Fails if a seal key of `before` is still on one of the D-TA's own HSMs. A removed HSM may be lost for good.
    pub(super) fn ensure_keys_destroyed(&self, before: &Manifest) -> Result {
        let after = self.chain.current();
        let is_left = retired_keys(before, after).any(|key| {
            !self.reply.destroyed.contains(&key)
                && after.hsm_keys.iter().any(|own| own.hsm.as_str() == key.hsm)
        });
        match &self.reply.unfinished {
            Some(reason) if is_left => Err(Error::new(ExitKind::Hsm, reason.clone())
                .context("the old seal key is pending destruction")
                .remedy_is("fix what `dta doctor` reports, and the unlocked authority destroys the key within a minute")),
            _ => Ok(()),
        }
    }
}

/// The seal keys that `before` has and `after` lacks.
pub(super) fn retired_keys(
    before: &Manifest,
    after: &Manifest,
) -> impl Iterator<Item = DestroyedKey> {
    let retired = before
        .hsm_keys
        .iter()
        .filter(|key| !after.hsm_keys.contains(key));
    retired.map(|key| DestroyedKey {
        hsm: key.hsm.to_string(),
        key: key.key_label.to_string(),
    })
}

impl<'a, C: ChangeCeremony> ChangeCommitter<'a, C> {
    /// Checks, before anything is committed, that no existing file is in the way of the documents.
    pub(super) fn prepare(change: &'a C, request: &'a ManifestChangeRequest) -> Result<Self> {
        C::DOCUMENTS.ensure_absent(change.out()?, &request.chain)?;
        let plan = plan_of(request)?;

        create_directory(change.out()?)?;
        Ok(Self {
            change,
            request,
            plan,
        })
    }

    pub(super) fn commit(&self) -> Result<VerifiedCommit<C::Transcript>> {
        let unsure = self.change.lost_reply_remedy(self.request, &self.plan);
        let reply: ChangeCommitReply<_> =
            self.change.socket().commit(C::OPERATIONS.commit, unsure)?;

        let chain = verify_chain(reply.papers.chain.clone())?;
        let wanted = &self.request.proposal.proposal.manifest;
        if chain.current() != wanted || chain.authority_id() != self.request.chain.authority_id() {
            let message = "the authority switched to a manifest other than the one that was signed";
            return Err(Error::new(ExitKind::Refused, message));
        }
        C::verify(&reply.papers.transcript, &chain, &self.plan)?;
        Ok(VerifiedCommit { chain, reply })
    }

    pub(super) fn write(&self, done: &VerifiedCommit<C::Transcript>) -> Result<Vec<PathBuf>> {
        let written = outputs::write(self.change.out()?, &done.chain, &done.reply.papers);
        written.inspect_err(|_| {
            let command = self.change.command();
            eprintln!(
                "{}; `{command} --papers --out DIR` writes its documents.",
                C::DONE
            );
        })
    }
}
