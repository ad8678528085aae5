//! The operator's side of a reshare: submitting holders' answers to the authority, writing waived holders' shares,
//! and announcing the new set.

use std::path::{Path, PathBuf};

use base::Result;
use base::files::FileVisibility;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use operator_protocol::change::reshare::{ReshareAnswer, ReshareTranscript};
use operator_protocol::change::{KeyHistoryFile, ManifestChangeRequest};
use operator_protocol::operator::{OperatorOp, ReshareProgress};
use quorum::{Manifest, SetKind};
use serde_json::json;

use crate::answers::has_answered;
use crate::change::completion::VerifiedCommit;
use crate::change::outputs;
use crate::cli::backup::{DRILL_NEXT, print_backup_reminder};
use crate::cli::dealt_shares::print_deletion_advice;
use crate::keys::paper;
use crate::terminal::screens;

/// Writes the new share of every waived holder, as the authority encrypted it, because the authority discards
/// them after the commit. The key history goes with them. An identical existing file is accepted.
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

    if let Some(history) = KeyHistoryFile::from_request(request).filter(|_| !paths.is_empty()) {
        let path = out.join(history.file_name());
        outputs::create_unless_identical(
            &path,
            history.to_armour().as_bytes(),
            FileVisibility::Public,
        )?;
        paths.push(path);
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
    socket: &OperatorSocketArgs,
    before: &Manifest,
    done: &VerifiedCommit<ReshareTranscript>,
    files: &[PathBuf],
) -> Result {
    let destroyed = done.ensure_keys_destroyed(before);
    announce(socket, before, done, files, destroyed.is_ok())?;
    destroyed.map_err(|error| error.context("the reshare is committed, but not finished"))
}

fn announce(
    socket: &OperatorSocketArgs,
    before: &Manifest,
    done: &VerifiedCommit<ReshareTranscript>,
    files: &[PathBuf],
    is_old_key_destroyed: bool,
) -> Result {
    let VerifiedCommit { chain, reply } = done;
    let hash = chain.current().hash();
    let set = &chain.current().unlock;
    let transcript = reply.papers.transcript.hash();

    if is_json() {
        return print_json(&json!({
            "authority_id": chain.authority_id(),
            "manifest_hash": hash,
            "set_id": set.set_id(),
            "epoch": set.epoch(),
            "m": set.threshold().m(),
            "n": set.threshold().n(),
            "transcript_hash": transcript,
            "destroyed": reply.destroyed,
            "unfinished": reply.unfinished,
            "files": files,
        }));
    }

    println!();
    outputs::print_destroyed(&reply.destroyed);
    let old_shares = match is_old_key_destroyed {
        true => "the old shares no longer work",
        false => "the old shares must still be kept",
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

    if let Some(why) = reply.unfinished.as_ref().filter(|_| is_old_key_destroyed) {
        let text = format!(
            "some steps are incomplete ({why}). The authority retries automatically. Until it has destroyed the seal \
             key on a removed HSM, that HSM and the old shares can decrypt old backups."
        );
        print_wrapped("note: ", &text);
    }
    print_backup_reminder(
        socket,
        "restoring an earlier backup needs a holder's .history file, and loses all later changes.",
    );
    print_wrapped(
        "Next: ",
        "the HSM has a new seal key, which is not in its earlier backups. Back up the HSM again before you destroy \
         the earlier HSM backups.",
    );
    if files.iter().any(|file| paper::parse_path(file).is_some()) {
        print_deletion_advice();
    }
    if chain.current().domain != before.domain {
        // The key history needs the HSM, so only its own recovery quorum decrypts an earlier backup without one.
        let former = before.domain.as_ref().map_or("", |_| {
            " The former recovery holders keep their shares until that drill has passed on a backup fetched from off-site."
        });
        print_wrapped("Then: ", &format!("{DRILL_NEXT}{former}"));
    }

    screens::print_fingerprints([
        ("manifest  ", hash.as_bytes()),
        ("transcript", transcript.as_bytes()),
    ]);
    Ok(())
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
