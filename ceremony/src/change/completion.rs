//! The end of a change: the authority commits, and the tool verifies its reply and writes the ceremony documents.

use std::path::PathBuf;

use base::{Error, Exit, Result};
use cli_support::socket::verify_chain;
use operator_protocol::change::{ChangePlan, ChangeRequest};
use operator_protocol::operator::ChangeDone;
use quorum::ManifestChain;

use super::driver::Change;
use super::outputs::{self, make_directory};
use crate::cli::last_plan;

/// Commits a change and writes its documents.
pub(super) struct Completion<'a, C: Change> {
    change: &'a C,
    request: &'a ChangeRequest,
    plan: C::Plan,
}

/// The authority's verified reply to a commit.
pub(super) struct Done<Transcript> {
    pub(super) chain: ManifestChain,
    pub(super) reply: ChangeDone<Transcript>,
}

impl<'a, C: Change> Completion<'a, C> {
    /// Checks, before anything is committed, that no existing file is in the way of the documents.
    pub(super) fn prepare(change: &'a C, request: &'a ChangeRequest) -> Result<Self> {
        C::PAPERS.refuse_existing(change.out()?, &request.chain)?;
        let plan = C::Plan::read(&request.plan).map_err(|mistakes| {
            let message = format!("the authority's plan is invalid: {mistakes}");
            Error::new(Exit::Refused, message)
        })?;

        make_directory(change.out()?)?;
        Ok(Self {
            change,
            request,
            plan,
        })
    }

    pub(super) fn commit(&self) -> Result<Done<C::Transcript>> {
        let unsure = self.change.if_unsure(self.request, &self.plan);
        let reply: ChangeDone<_> = self.change.socket().commit(C::OPERATIONS.commit, unsure)?;

        let chain = verify_chain(reply.papers.chain.clone())?;
        let wanted = &self.request.proposal.proposal.manifest;
        if chain.current() != wanted || chain.authority_id() != self.request.chain.authority_id() {
            let message = "the authority switched to a manifest other than the one that was signed";
            return Err(Error::new(Exit::Refused, message));
        }
        C::verify(&reply.papers.transcript, &chain, &self.plan)?;

        if let Some(touched) = cli_support::socket::touched() {
            let epoch = chain.current().unlock.epoch().number();
            last_plan::keep(&touched.site, epoch.into(), &self.request.plan);
        }
        Ok(Done { chain, reply })
    }

    pub(super) fn write(&self, done: &Done<C::Transcript>) -> Result<Vec<PathBuf>> {
        let written = outputs::write(self.change.out()?, &done.chain, &done.reply.papers);
        written.inspect_err(|_| {
            let command = self.change.command();
            eprintln!(
                "{}; `{command} --papers --out DIR` writes its papers.",
                C::DONE
            );
        })
    }
}
