//! The papers of a finished change of HSMs: the manifest, `authority.vkey` and the transcript.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use control::hsms::SignedHsmTranscript;
use control::operator::{DestroyedKey, HsmDone, HsmFinished, Op};
use control::plan;
use control::reshare::ChangeRequest;
use quorum::ManifestChain;
use serde_json::json;

use super::HsmPapers;
use super::command::ChangeArgs;
use crate::change::outputs::{self, BACKUP_NEXT, PaperKind, make_directory, remember};
use crate::cli::socket::verify_chain;
use crate::terminal::{print_json, screens};

/// Checks that the papers can be written, has the authority commit, verifies its reply, and writes the papers. Records
/// the new manifest for every holder key present, so that those holders refuse the previous one from now on.
pub(super) fn commit(args: &ChangeArgs, request: &ChangeRequest, keys: &[&Path]) -> Result {
    let out = args.out()?;
    let plan = plan::check_hsm(&request.plan).map_err(|mistakes| {
        let message = format!("the authority's plan is invalid: {mistakes}");
        Error::new(Exit::Refused, message)
    })?;
    let before = &request.chain;
    PaperKind::Hsms.refuse_existing(out, before)?;
    make_directory(out)?;
    let unsure = format!(
        "start the authority and run `dta hsm list`: if it shows the HSMs that the plan asks for, the change is \
         done, and `dta hsm {} --papers --out DIR` writes its papers; if not, nothing was changed",
        plan.change
    );
    let done: HsmDone = args.socket.commit(Op::HsmCommit {}, unsure)?;
    let chain = verify_chain(done.papers.chain)?;
    let wanted = &request.proposal.proposal.manifest;
    if chain.current() != wanted || chain.authority_id() != before.authority_id() {
        let message = "the authority switched to a manifest other than the one that was signed";
        return Err(Error::new(Exit::Refused, message));
    }
    let transcript: SignedHsmTranscript = done.papers.transcript;
    crate::change::hsms::verify_hsms(HsmPapers {
        transcript: &transcript,
        chain: &chain,
        plan: &plan,
        verifier: None,
    })?;
    remember(keys.iter().copied(), &chain)?;
    let written = write(out, &chain, &transcript, &done.papers.verifier_key);
    let files = written.inspect_err(|_| {
        eprintln!(
            "The change is done; `dta hsm {} --papers --out DIR` writes its papers.",
            plan.change
        );
    })?;
    let hash = chain.current().hash();
    if args.json {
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
        screens::print_wrapped("note: ", &format!("not everything is done: {why}."));
    }
    screens::print_wrapped("Next: ", BACKUP_NEXT);
    screens::read_out([
        ("manifest  ", hash.as_bytes()),
        ("transcript", transcript.hash().as_bytes()),
    ]);
    Ok(())
}

pub(super) fn say_destroyed(keys: &[DestroyedKey]) {
    for DestroyedKey { hsm, key } in keys {
        screens::print_wrapped(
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
    if args.json {
        print_json(&finished)?;
    } else {
        say_destroyed(&finished.destroyed);
        if finished.destroyed.is_empty() && finished.left.is_empty() {
            println!("no keys are left to destroy on removed HSMs");
        }
    }
    match finished.left.is_empty() {
        true => Ok(()),
        false => Err(
            Error::new(Exit::Hsm, finished.left.join("; ")).with_remedy(Some(
                "bring the HSM up and pass --hsm-socket, or find it and destroy it",
            )),
        ),
    }
}

/// `--papers`: writes the papers that the authority kept.
pub(super) fn write_papers(args: &ChangeArgs) -> Result {
    let out = args.out()?;
    let kept: control::operator::HsmPapersReply = args.socket.call(Op::HsmPapers {})?;
    let chain = verify_chain(kept.chain)?;
    let transcript: SignedHsmTranscript = kept.transcript;
    make_directory(out)?;
    let files = write(out, &chain, &transcript, &kept.verifier_key)?;
    if args.json {
        return print_json(&json!({ "files": files }));
    }
    for path in files {
        println!("{}", path.display());
    }
    Ok(())
}

fn write(
    out: &Path,
    chain: &ManifestChain,
    transcript: &SignedHsmTranscript,
    verifier_key: &str,
) -> Result<Vec<PathBuf>> {
    let papers = outputs::PublicFiles {
        manifest: transcript.transcript.manifest_hash,
        transcript: transcript.to_bytes(),
        verifier_key: Some(verifier_key),
    };
    papers.write(out, chain)
}
