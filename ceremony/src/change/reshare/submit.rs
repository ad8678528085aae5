//! The operator's side of a reshare: submitting holders' answers to the authority, writing waived holders' shares,
//! and announcing the new set.

use std::path::{Path, PathBuf};

use base::Result;
use base::files::FileVisibility;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::change::reshare::{ReshareAnswer, ReshareTranscript};
use operator_protocol::operator::{OperatorOp, ReshareProgress};
use quorum::{Manifest, ManifestChain, SetKind};
use serde_json::json;

use crate::answers::has_answered;
use crate::change::completion::VerifiedCommit;
use crate::change::off_site_backup::{KeyRetirement, OffSiteArgs};
use crate::change::outputs;
use crate::cli::backup::{DRILL_NEXT, print_backup_reminder};
use crate::cli::dealt_shares::print_deletion_advice;
use crate::keys::paper;
use crate::terminal::screens;

/// Writes the new share of every waived holder, as the authority encrypted it, because the authority discards
/// them after the commit. An identical existing file is accepted.
pub(super) fn write_waived_shares(
    out: &Path,
    request: &ManifestChangeRequest,
    progress: &ReshareProgress,
) -> Result<Vec<PathBuf>> {
    let manifest = &request.proposal.proposal.manifest;
    let mut paths = Vec::new();
    for (kind, holder, encrypted) in request.encrypted_shares() {
        if kind == SetKind::Unlock && !has_answered(&progress.confirmed, holder) {
            let name =
                outputs::first_copy_name(&manifest.authority, kind, &manifest.unlock, holder);
            let path = out.join(name);
            outputs::create_unless_identical(&path, encrypted.as_bytes(), FileVisibility::Secret)?;
            paths.push(path);
        }
    }
    Ok(paths)
}

/// Submits every part of an answer to the authority, and returns the progress.
pub(super) fn submit(
    socket: &OperatorSocketArgs,
    answer: &ReshareAnswer,
) -> Result<Option<ReshareProgress>> {
    let mut progress = None;
    if let Some(consent) = &answer.consent {
        progress = Some(socket.call(OperatorOp::ReshareConsent {
            envelope: consent.envelope.clone(),
            signature: consent.signature.clone(),
        })?);
    }

    if let Some(confirmation) = &answer.confirmation {
        progress = Some(socket.call(OperatorOp::ReshareConfirm {
            confirmation: confirmation.clone(),
        })?);
    }
    if let Some(confirmation) = &answer.domain_confirmation {
        progress = Some(socket.call(OperatorOp::ReshareConfirmDomain {
            confirmation: confirmation.clone(),
        })?);
    }

    for waiver in &answer.waivers {
        progress = Some(socket.call(OperatorOp::ReshareWaive {
            waiver: waiver.clone(),
        })?);
    }

    // Last, so that the rest of an answer counts even if its holder has brought a key before.
    if let Some(key) = &answer.one_time_key {
        progress = Some(socket.call(OperatorOp::ReshareKey { key: key.clone() })?);
    }
    Ok(progress)
}

/// Announces the set that has replaced the one in the manifest `before`. `files` are its shares and documents.
/// Fails if the old seal key is still there.
pub(super) fn print_result(
    before: &Manifest,
    done: &VerifiedCommit<ReshareTranscript>,
    files: &[PathBuf],
    retirement: KeyRetirement,
    off_site: OffSiteArgs,
) -> Result {
    announce(before, done, files, &retirement, off_site)?;

    let Some(error) = retirement.failure else {
        return Ok(());
    };
    let remedy = format!(
        "{}. Until `dta doctor` passes, the holders keep both their old and their new shares",
        error.remedy().unwrap_or("see `dta doctor`")
    );
    Err(error
        .context("the reshare is committed, but not finished")
        .remedy_is(remedy))
}

fn announce(
    before: &Manifest,
    done: &VerifiedCommit<ReshareTranscript>,
    files: &[PathBuf],
    retirement: &KeyRetirement,
    off_site: OffSiteArgs,
) -> Result {
    let VerifiedCommit { chain, reply } = done;
    let hash = chain.current().hash();
    let set = &chain.current().unlock;
    let transcript = reply.papers.transcript.hash();

    if is_json() {
        if off_site.without_off_site_backup {
            warn_no_backup_yet(before, chain);
        }
        return print_json(&json!({
            "authority_id": chain.authority_id(),
            "manifest_hash": hash,
            "set_id": set.set_id(),
            "epoch": set.epoch(),
            "m": set.threshold().m(),
            "n": set.threshold().n(),
            "transcript_hash": transcript,
            "destroyed": retirement.destroyed,
            "unfinished": retirement.unfinished,
            "files": files,
        }));
    }

    println!();
    outputs::print_destroyed(&retirement.destroyed);
    if off_site.without_off_site_backup {
        warn_no_backup_yet(before, chain);
    }
    let old_shares = match retirement.failure {
        None => "the old shares no longer work",
        Some(_) => "the old shares must still be kept",
    };
    println!(
        "From now on {} holders unlock it; {old_shares}.",
        set.threshold()
    );

    println!("Files:");
    let mut last_heading = None;
    for path in files {
        let heading = share_heading(chain.current(), path);
        let indent = if heading.is_some() { "    " } else { "  " };
        if let Some(share) = heading.filter(|share| last_heading.as_ref() != Some(share)) {
            print_wrapped("  ", &share);
            last_heading = Some(share);
        }
        println!("{indent}{}", path.display());
    }

    if retirement.failure.is_none() {
        print_old_key_outcome(retirement);
    }
    print_wrapped(
        "Next: ",
        "the HSM has a new seal key, which is not in its earlier backups. Back up the HSM again before you destroy \
         the earlier HSM backups.",
    );
    if files.iter().any(|file| paper::parse_path(file).is_some()) {
        print_deletion_advice();
    }
    if chain.current().domain != before.domain {
        print_wrapped("Then: ", DRILL_NEXT);
    }

    screens::print_fingerprints([
        ("manifest  ", hash.as_bytes()),
        ("transcript", transcript.as_bytes()),
    ]);
    Ok(())
}

fn print_old_key_outcome(retirement: &KeyRetirement) {
    if let Some(why) = &retirement.unfinished {
        let text = format!(
            "some steps are incomplete ({why}). The authority retries automatically. Until it has destroyed the seal \
             key on a removed HSM, that HSM and the old shares can decrypt old backups."
        );
        print_wrapped("note: ", &text);
    }

    print_backup_reminder(
        "earlier backups can be decrypted only with the old shares and an earlier backup of the HSM, or by the \
         recovery quorum of their time, if there was one.",
    );
}

/// The reshare has destroyed the old seal key, so no backup off this machine opens with today's HSM.
fn warn_no_backup_yet(before: &Manifest, after: &ManifestChain) {
    let loss = if before.domain.is_some() {
        "means that the recovery quorum must recover the D-TA from an earlier backup"
    } else {
        "can destroy every master secret"
    };

    let epoch = after.current().unlock.epoch();
    let warning = format!(
        "only this machine has the state of epoch {epoch}. Until a new backup is off-site, losing its disk {loss}. Do not \
         leave before `dta doctor` passes."
    );
    print_wrapped("warning: ", &warning);
}

/// A label such as "unlock share 2 of bob", if the file is a copy of a dealt share.
fn share_heading(manifest: &Manifest, file: &Path) -> Option<String> {
    let name = paper::parse_path(file)?;
    let (kind, set) = manifest
        .sets()
        .find(|(_, set)| set.set_id() == name.set_id)?;
    let holder = set.holder(name.index)?;
    Some(format!(
        "{} share {} of {}",
        kind.adjective(),
        name.index,
        holder.name
    ))
}
