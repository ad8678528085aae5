//! Shared by local and remote reshares: submitting holders' answers to the authority, and writing the papers at the
//! end.

use std::path::{Path, PathBuf};

use base::files::{self, FileError, Privacy};
use base::{Error, Exit, Result};
use control::operator::{DestroyedKey, Op, ReshareDone, ReshareProgress};
use control::plan::{self, Plan};
use control::reshare::{ChangeRequest, ReshareAnswer, SignedReshareTranscript};
use quorum::{Holder, Manifest, ManifestChain, SetKind};
use serde_json::json;

use super::ResharePapers;
use crate::change::outputs::{self, BACKUP_NEXT, DRILL_NEXT, PaperKind};
use crate::cli::socket::{SocketArgs, verify_chain};
use crate::keys::paper;
use crate::terminal::{print_json, screens};

/// Writes the new share of a holder who does not confirm it, as the authority sealed it. An identical existing file is
/// accepted.
pub(super) fn keep_share(
    out: &Path,
    manifest: &Manifest,
    absent: &Holder,
    sealed: &str,
) -> Result<PathBuf> {
    let path = out.join(outputs::first_copy(
        &manifest.authority,
        SetKind::Unlock,
        &manifest.unlock,
        absent,
    ));
    let is_there = |path: &Path| {
        let length = u64::try_from(sealed.len()).unwrap_or(u64::MAX);
        files::read(path, length).is_ok_and(|kept| *kept == sealed.as_bytes())
    };
    match files::create(&path, sealed.as_bytes(), Privacy::Secret) {
        Err(FileError::Exists(path)) if is_there(&path) => {}
        made => made?,
    }
    Ok(path)
}

/// Writes the new share of every waived holder, because the authority discards them after the commit.
pub(super) fn keep_waived(
    out: &Path,
    request: &ChangeRequest,
    progress: &ReshareProgress,
) -> Result<Vec<PathBuf>> {
    let manifest = &request.proposal.proposal.manifest;
    let mut paths = Vec::new();
    for (kind, holder, sealed) in request.sealed() {
        let mut confirmed = progress.confirmed.iter();
        let confirmed = confirmed.any(|word| word.index == holder.index.get());
        if kind == SetKind::Unlock && !confirmed {
            paths.push(keep_share(out, manifest, holder, sealed)?);
        }
    }
    Ok(paths)
}

/// Submits every part of an answer to the authority, and returns the progress.
pub(super) fn submit(
    socket: &SocketArgs,
    answer: &ReshareAnswer,
) -> Result<Option<ReshareProgress>> {
    let mut progress = None;
    if let Some(consent) = &answer.consent {
        progress = Some(socket.call(Op::ReshareConsent {
            envelope: consent.envelope.clone(),
            signature: consent.signature.clone(),
        })?);
    }
    if let Some(confirmation) = &answer.confirmation {
        progress = Some(socket.call(Op::ReshareConfirm {
            confirmation: confirmation.clone(),
        })?);
    }
    if let Some(confirmation) = &answer.domain_confirmation {
        progress = Some(socket.call(Op::ReshareConfirmDomain {
            confirmation: confirmation.clone(),
        })?);
    }
    for waiver in &answer.waivers {
        progress = Some(socket.call(Op::ReshareWaive {
            waiver: waiver.clone(),
        })?);
    }
    // Last, so that the rest of an answer counts even if its holder has brought a key before.
    if let Some(key) = &answer.one_time_key {
        progress = Some(socket.call(Op::ReshareKey { key: key.clone() })?);
    }
    Ok(progress)
}

/// Commits a reshare and writes its papers.
pub(super) struct Completion<'a> {
    request: &'a ChangeRequest,
    out: &'a Path,
    plan: Plan,
    done: Option<Done>,
    files: Vec<PathBuf>,
}

/// The authority's reply to the commit.
pub(super) struct Done {
    pub(super) chain: ManifestChain,
    pub(super) transcript: SignedReshareTranscript,
    pub(super) destroyed: Vec<DestroyedKey>,
    unfinished: Option<String>,
}

impl<'a> Completion<'a> {
    /// Checks first that the papers can be written to `out`.
    pub(super) fn new(request: &'a ChangeRequest, out: &'a Path) -> Result<Self> {
        PaperKind::Reshare.refuse_existing(out, &request.chain)?;
        let plan = plan::check(&request.plan).map_err(|mistakes| {
            Error::new(
                Exit::Refused,
                format!("the authority's plan is invalid: {mistakes}"),
            )
        })?;
        Ok(Self {
            request,
            out,
            plan,
            done: None,
            files: Vec::new(),
        })
    }

    /// Has the authority commit, and verifies its reply.
    pub(super) fn commit(&mut self, socket: &SocketArgs) -> Result<&Done> {
        let epoch = self.request.proposal.proposal.manifest.unlock.epoch();
        let unsure = format!(
            "keep both the old and the new shares, and start the authority: if `dta status` shows epoch {epoch}, the \
             reshare is done, the new shares unlock it, and `dta ceremony reshare --papers --out DIR` writes the \
             papers; if not, nothing was changed"
        );
        let done: ReshareDone = socket.commit(Op::ReshareCommit {}, unsure)?;
        let chain = verify_chain(done.chain)?;
        let before = &self.request.chain;
        let wanted = &self.request.proposal.proposal.manifest;
        if chain.current() != wanted || chain.authority_id() != before.authority_id() {
            let message = "the authority switched to a manifest other than the one that was signed";
            return Err(Error::new(Exit::Refused, message));
        }
        let transcript: SignedReshareTranscript = done.transcript;
        crate::change::reshare::verify_reshare(ResharePapers {
            transcript: &transcript,
            chain: &chain,
            plan: &self.plan,
            verifier: None,
        })?;
        Ok(self.done.insert(Done {
            chain,
            transcript,
            destroyed: done.destroyed,
            unfinished: done.unfinished,
        }))
    }

    /// Writes manifest and transcript.
    pub(super) fn write(&mut self) -> Result {
        if let Some(done) = &self.done {
            let written = write(self.out, &done.chain, &done.transcript);
            self.files.extend(written.inspect_err(|_| {
                eprintln!("The new set is current; `dta ceremony reshare --papers --out DIR` writes its papers.");
            })?);
        }
        Ok(())
    }

    /// Announces the new set. `shares` are the files written earlier.
    pub(super) fn announce(&self, json: bool, shares: &[PathBuf]) -> Result {
        let Some(done) = &self.done else {
            return Ok(());
        };
        let (hash, set) = (done.chain.current().hash(), &done.chain.current().unlock);
        let files: Vec<_> = shares.iter().chain(&self.files).collect();
        if json {
            return print_json(&json!({
                "authority_id": done.chain.authority_id(),
                "manifest_hash": hash,
                "set_id": set.set_id(),
                "epoch": set.epoch(),
                "m": set.threshold().m(),
                "n": set.threshold().n(),
                "transcript_hash": done.transcript.hash(),
                "destroyed": done.destroyed,
                "unfinished": done.unfinished,
                "files": files,
            }));
        }
        println!(
            "\nFrom now on {} holders unlock it; the old shares no longer work.",
            set.threshold()
        );
        println!("Files:");
        let mut said = None;
        for path in files {
            let whose = whose(done.chain.current(), path);
            let indent = if whose.is_some() { "    " } else { "  " };
            if let Some(share) = whose.filter(|share| said.as_ref() != Some(share)) {
                screens::print_wrapped("  ", &share);
                said = Some(share);
            }
            println!("{indent}{}", path.display());
        }
        if let Some(why) = &done.unfinished {
            let text = format!(
                "the old seal key has not been destroyed yet ({why}). The authority retries automatically, and logs \
                 `seal-key-destroyed` when it succeeds. Until then, old shares can open old backups."
            );
            screens::print_wrapped("note: ", &text);
        }
        screens::print_wrapped("Next: ", BACKUP_NEXT);
        if done.chain.current().domain != self.request.chain.current().domain {
            screens::print_wrapped("Then: ", DRILL_NEXT);
        }
        screens::read_out([
            ("manifest  ", hash.as_bytes()),
            ("transcript", done.transcript.hash().as_bytes()),
        ]);
        Ok(())
    }
}

/// A label such as "unlock share 2 of bob", if the file is a copy of a dealt share.
fn whose(manifest: &Manifest, file: &Path) -> Option<String> {
    let name = paper::copy_of(file.file_name()?.to_str()?)?;
    let (kind, set) = manifest
        .sets()
        .find(|(_, set)| set.set_id() == name.set_id)?;
    let holder = set.holder(name.index)?;
    Some(format!("{kind} share {} of {}", name.index, holder.name))
}

/// Writes the papers that the authority kept.
pub(super) fn write_kept(
    out: &Path,
    kept: control::operator::ResharePapersReply,
) -> Result<Vec<PathBuf>> {
    let chain = verify_chain(kept.chain)?;
    write(out, &chain, &kept.transcript)
}

fn write(
    out: &Path,
    chain: &ManifestChain,
    transcript: &SignedReshareTranscript,
) -> Result<Vec<PathBuf>> {
    let papers = outputs::PublicFiles {
        manifest: transcript.transcript.manifest_hash,
        transcript: transcript.to_bytes(),
        verifier_key: None,
    };
    papers.write(out, chain)
}
