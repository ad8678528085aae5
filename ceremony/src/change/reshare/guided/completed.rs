//! A guided reshare that the authority has committed in an earlier run.

use std::path::PathBuf;

use base::Result;
use base::error::{conflict, refused};
use cli_support::operator_client::{OperatorSocketArgs, problem_error, verify_chain};
use operator_protocol::change::reshare::ReshareTranscript;
use operator_protocol::operator::{ChangeCommitReply, OperatorOp, ReshareDocumentsReply};
use operator_protocol::plan::CeremonyPlan;
use quorum::{Manifest, ManifestChain};
use wire::ProblemType;

use super::workspace::ReshareFiles;
use crate::change::completion::{VerifiedCommit, retired_keys};
use crate::change::driver::ChangeCeremony;
use crate::change::outputs;
use crate::change::reshare::command::ReshareArgs;
use crate::cli::current_set_plan;

/// The plan in this directory that dealt the current shares, with its verified documents.
pub(super) struct CompletedPlan {
    pub(super) files: ReshareFiles,
    pub(super) plan: CeremonyPlan,
    /// The manifest that the reshare has replaced.
    pub(super) before: Manifest,
    pub(super) commit: VerifiedCommit<ReshareTranscript>,
}

impl CompletedPlan {
    pub(super) fn find(socket: &OperatorSocketArgs, chain: &ManifestChain) -> Result<Option<Self>> {
        let files = ReshareFiles::for_current_epoch(chain);
        if !files.plan.exists() {
            return Ok(None);
        }

        let papers = current_set_documents(socket, chain)?;
        let hash = papers
            .as_ref()
            .map(|papers| papers.transcript.transcript.plan);
        let Some((papers, plan)) =
            papers.zip(current_set_plan::read_matching(&files.plan, chain, hash))
        else {
            if !files.request.exists() {
                return Ok(None);
            }
            let message = format!(
                "the shares have changed since {} was written, and the authority has no record of that plan",
                files.plan.display()
            );
            return Err(conflict(message).remedy_is(format!(
                "check the current holders with `dta status`. To begin a new reshare, remove {}",
                files.request.display()
            )));
        };

        // A change of HSMs may have followed.
        let dealt = papers.transcript.transcript.manifest_hash;
        let mut manifests = papers.chain.clone();
        while manifests
            .last()
            .is_some_and(|last| last.manifest.hash() != dealt)
        {
            manifests.pop();
        }
        let [.., before, _] = manifests.as_slice() else {
            return Err(refused(
                "the authority's transcript refers to a manifest that the authority does not have",
            ));
        };
        let before = before.manifest.clone();

        let chain = verify_chain(manifests)?;
        ReshareArgs::verify(&papers.transcript, &chain, &plan)?;

        let pending = socket.status()?.owed;
        let destroyed = retired_keys(&before, chain.current())
            .filter(|key| {
                !pending
                    .iter()
                    .any(|it| it.hsm == key.hsm && it.key == key.key)
            })
            .collect();
        let reasons = pending.into_iter().map(|it| {
            (it.reason).unwrap_or_else(|| format!("HSM {} still has seal key {}", it.hsm, it.key))
        });
        let reply = ChangeCommitReply {
            papers,
            destroyed,
            unfinished: reasons.reduce(|one, other| format!("{one}; {other}")),
        };
        Ok(Some(Self {
            files,
            plan,
            before,
            commit: VerifiedCommit { chain, reply },
        }))
    }

    /// Writes what the run that committed has left unwritten. Returns the documents.
    pub(super) fn write_documents(&self) -> Result<Vec<PathBuf>> {
        outputs::create_directory(&self.files.out)?;
        outputs::write_missing(
            &self.files.out,
            &self.commit.chain,
            &self.commit.reply.papers,
        )
    }
}

/// The documents of the reshare that dealt the current shares. `None` after an initial key ceremony or a recovery.
fn current_set_documents(
    socket: &OperatorSocketArgs,
    chain: &ManifestChain,
) -> Result<Option<ReshareDocumentsReply>> {
    match socket.try_call::<ReshareDocumentsReply>(OperatorOp::ResharePapers {})? {
        Ok(papers) => {
            let is_current = papers.transcript.transcript.set_id == chain.current().unlock.set_id();
            Ok(is_current.then_some(papers))
        }
        Err(problem) if problem.kind() == ProblemType::NotFound => Ok(None),
        Err(problem) => Err(problem_error(problem)),
    }
}
