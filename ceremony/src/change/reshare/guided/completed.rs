//! A guided reshare that the authority has committed in an earlier run.

use std::path::PathBuf;

use base::Result;
use base::error::{conflict, refused};
use cli_support::operator_client::{OperatorSocketArgs, verify_chain};
use operator_protocol::change::reshare::ReshareTranscript;
use operator_protocol::operator::ChangeCommitReply;
use operator_protocol::plan::CeremonyPlan;
use quorum::{Manifest, ManifestChain};

use super::last_plan;
use super::workspace::ReshareFiles;
use crate::change::completion::{VerifiedCommit, store_plan};
use crate::change::driver::ChangeCeremony;
use crate::change::outputs;
use crate::change::reshare::command::ReshareArgs;

/// The plan in this directory that dealt the current shares, with its verified documents.
pub(super) struct CompletedPlan {
    pub(super) files: ReshareFiles,
    pub(super) plan: CeremonyPlan,
    text: String,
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

        let papers = last_plan::current_set_documents(socket, chain)?;
        let hash = papers
            .as_ref()
            .map(|papers| papers.transcript.transcript.plan);
        let Some((papers, (plan, text))) =
            papers.zip(last_plan::read_matching(&files.plan, chain, hash))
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
        let reply = ChangeCommitReply {
            papers,
            destroyed: Vec::new(),
            unfinished: None,
            awaits_off_site_backup: false,
        };
        Ok(Some(Self {
            files,
            plan,
            text,
            before,
            commit: VerifiedCommit { chain, reply },
        }))
    }

    /// Writes what the run that committed has left unwritten, and has the change backed up. Returns the documents.
    pub(super) fn write_documents(&self, socket: &OperatorSocketArgs) -> Result<Vec<PathBuf>> {
        socket.note_new_manifest();
        store_plan(&self.commit.chain, &self.text);

        outputs::create_directory(&self.files.out)?;
        outputs::write_missing(
            &self.files.out,
            &self.commit.chain,
            &self.commit.reply.papers,
        )
    }
}
