//! The documents of a finished change of HSMs: the manifest, `authority.vkey` and the transcript.

use std::path::PathBuf;

use base::{Error, ExitKind, Result};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{print_diagnostic, print_wrapped};
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::operator::{HsmFinishReply, OperatorOp};
use operator_protocol::plan::HsmChangeKind;
use serde_json::json;

use super::command::{HsmChangeArgs, HsmChangeCeremony};
use crate::change::completion::ChangeCommitter;
use crate::change::outputs::{print_destroyed, update_holder_checkpoints};
use crate::cli::backup::print_backup_reminder;
use crate::terminal::screens;

const UNDONE_BY_RESTORE: &str = "restoring an earlier backup would undo this change.";

/// Checks that the documents can be written, has the authority commit, verifies its reply, and writes the documents.
/// Records the new manifest for every holder key present, so that those holders refuse the previous one from now on.
pub(super) fn commit(
    change: &HsmChangeCeremony<'_>,
    request: &ManifestChangeRequest,
    keys: &[PathBuf],
) -> Result {
    let committer = ChangeCommitter::prepare(change, request)?;
    let done = committer.commit()?;
    update_holder_checkpoints(keys, &done.chain)?;
    let files = committer.write(&done)?;

    let hash = done.chain.current().hash();
    let transcript = &done.reply.papers.transcript;
    if is_json() {
        print_json(&json!({
            "manifest_hash": hash,
            "transcript_hash": transcript.hash(),
            "destroyed": done.reply.destroyed,
            "unfinished": done.reply.unfinished,
            "files": files,
        }))?;
        print_backup_reminder(&change.args.socket, UNDONE_BY_RESTORE);
    } else {
        print_destroyed(&done.reply.destroyed);
        println!("Files:");
        for path in files {
            println!("  {}", path.display());
        }
        if let Some(why) = &done.reply.unfinished {
            print_wrapped("note: ", &format!("some steps are incomplete: {why}."));
        }

        print_backup_reminder(&change.args.socket, UNDONE_BY_RESTORE);
        screens::print_fingerprints([
            ("manifest  ", hash.as_bytes()),
            ("transcript", transcript.hash().as_bytes()),
        ]);
    }

    if change.change == HsmChangeKind::Remove {
        warn_reshare_needed();
    }
    Ok(())
}

/// Warns that a removal must end with a reshare, even if the HSM's keys are destroyed: nothing can detect a copy of an
/// HSM. The warning goes to standard error, so it also appears with `--json`.
pub(super) fn warn_reshare_needed() {
    print_diagnostic(
        "warning: ",
        "Whoever has a removed HSM's keys, or a copy of that HSM, can request the holders' shares and decrypt an \
         earlier backup with them. Reshare now with `dta reshare`, unless you have done so since the \
         removal. Once the new shares have passed a drill, destroy the old ones. If the HSM was stolen, then \
         reshare again with --forget-earlier-backups.",
    );
}

/// `--finish`: destroys the keys left on removed HSMs.
pub(super) fn finish(args: &HsmChangeArgs) -> Result {
    let socket = args.hsm_socket.as_ref();
    let finished: HsmFinishReply = args.socket.call(OperatorOp::HsmFinish {
        socket: socket.map(|socket| socket.display().to_string()),
    })?;

    if is_json() {
        print_json(&finished)?;
    } else {
        print_destroyed(&finished.destroyed);
        if finished.destroyed.is_empty() && finished.left.is_empty() {
            println!("no keys are left to destroy on removed HSMs");
        }
    }
    if !finished.destroyed.is_empty() || !finished.left.is_empty() {
        warn_reshare_needed();
    }
    if finished.left.is_empty() {
        return Ok(());
    }

    Err(Error::new(ExitKind::Hsm, finished.left.join("; "))
        .remedy_is("bring the HSM online and pass --hsm-socket, or find it and destroy it. If it is destroyed or wiped, run `dta hsm gone SERIAL`"))
}
