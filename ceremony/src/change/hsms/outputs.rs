//! The documents of a finished change of HSMs: the manifest, `authority.vkey` and the transcript.

use std::path::Path;

use base::{Error, Exit, Result};
use cli_support::console::{print_complaint, print_wrapped};
use cli_support::output::{is_json, print_json};
use operator_protocol::change::ChangeRequest;
use operator_protocol::operator::{DestroyedKey, HsmFinished, Op};
use operator_protocol::plan::PlannedChange;
use serde_json::json;

use super::command::{ChangeArgs, HsmChange};
use crate::change::completion::Completion;
use crate::change::outputs::remember;
use crate::cli::backup::say_to_back_up;
use crate::terminal::screens;

/// Checks that the documents can be written, has the authority commit, verifies its reply, and writes the documents.
/// Records the new manifest for every holder key present, so that those holders refuse the previous one from now on.
pub(super) fn commit(change: &HsmChange<'_>, request: &ChangeRequest, keys: &[&Path]) -> Result {
    let completion = Completion::prepare(change, request)?;
    let done = completion.commit()?;
    remember(keys.iter().copied(), &done.chain)?;
    let files = completion.write(&done)?;

    let hash = done.chain.current().hash();
    let done = done.reply;
    if change.change == PlannedChange::Remove && done.unfinished.is_some() {
        urge_a_reshare();
    }

    let transcript = &done.papers.transcript;
    if is_json() {
        return print_json(&json!({
            "manifest_hash": hash,
            "transcript_hash": transcript.hash(),
            "destroyed": done.destroyed,
            "unfinished": done.unfinished,
            "files": files,
        }));
    }

    say_destroyed(&done.destroyed);
    println!("Files:");
    for path in files {
        println!("  {}", path.display());
    }
    if let Some(why) = &done.unfinished {
        print_wrapped("note: ", &format!("not everything is done: {why}."));
    }

    say_to_back_up("restoring an earlier backup would undo this change.");
    screens::read_out([
        ("manifest  ", hash.as_bytes()),
        ("transcript", transcript.hash().as_bytes()),
    ]);
    Ok(())
}

/// Warns that a removed HSM has kept a key. The warning goes to standard error, so it also appears with `--json`.
pub(super) fn urge_a_reshare() {
    print_complaint(
        "warning: ",
        "A removed HSM may still have its keys. Whoever has that HSM can ask the holders for their shares, under a \
         manifest from before the removal. Reshare now with `dta ceremony reshare`, unless you have done so since the \
         removal.",
    );
}

pub(super) fn say_destroyed(keys: &[DestroyedKey]) {
    for DestroyedKey { hsm, key } in keys {
        print_wrapped(
            "",
            &format!("destroyed seal key {key} on HSM {hsm}; the key is gone"),
        );
    }
}

/// `--finish`: destroys the keys left on removed HSMs.
pub(super) fn finish(args: &ChangeArgs) -> Result {
    let socket = args.hsm_socket.as_ref();
    let finished: HsmFinished = args.socket.call(Op::HsmFinish {
        socket: socket.map(|socket| socket.display().to_string()),
    })?;

    if is_json() {
        print_json(&finished)?;
    } else {
        say_destroyed(&finished.destroyed);
        if finished.destroyed.is_empty() && finished.left.is_empty() {
            println!("no keys are left to destroy on removed HSMs");
        }
    }
    if finished.left.is_empty() {
        return Ok(());
    }

    urge_a_reshare();
    Err(Error::new(Exit::Hsm, finished.left.join("; "))
        .remedy_is("bring the HSM up and pass --hsm-socket, or find it and destroy it. If it is destroyed or wiped, run `dta hsm gone SERIAL`"))
}
