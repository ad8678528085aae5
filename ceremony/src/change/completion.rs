//! The end of a change: the authority commits, and the tool verifies its reply and writes the ceremony documents.

use std::path::PathBuf;

use base::{Error, ExitKind, Result};
use cli_support::operator_client::{OperatorSocketArgs, verify_chain};
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::operator::ChangeCommitReply;
use quorum::{Manifest, ManifestChain};

use super::driver::ChangeCeremony;
use super::off_site_backup::{CommitClearance, KeyRetirement, OffSiteArgs};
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
    /// Takes the change off-site and has the seal keys of `before` destroyed, unless the commit has done the latter.
    pub(super) fn retire_keys(
        &self,
        before: &Manifest,
        off_site: OffSiteArgs,
        socket: &OperatorSocketArgs,
    ) -> KeyRetirement {
        let after = self.chain.current();
        if self.reply.awaits_off_site_backup {
            return off_site.retire_keys(socket, before, after);
        }
        KeyRetirement::new(
            before,
            after,
            self.reply.destroyed.clone(),
            self.reply.unfinished.clone(),
        )
    }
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

    pub(super) fn commit(
        &self,
        clearance: CommitClearance,
    ) -> Result<VerifiedCommit<C::Transcript>> {
        let unsure = self.change.lost_reply_remedy(self.request, &self.plan);
        let op = (C::OPERATIONS.commit)(clearance.is_waived);
        let reply: ChangeCommitReply<_> = self.change.socket().commit(op, unsure)?;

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
