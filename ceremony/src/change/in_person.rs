//! A reshare or a change of HSMs with some or all of its holders at this machine.
//!
//! If no change is open, this opens one and either commits or aborts it. If one is open, it takes the answers in the
//! current directory, and the holders present add theirs. It is committed once none is missing.

use std::path::{Path, PathBuf};

use base::error::{conflict, refused, usage};
use base::files::low_level;
use base::{Error, Result};
use cli_support::operator_client::manifest_chain;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_diagnostic;
use operator_protocol::change::{ChangePlan, ManifestChangeRequest};
use operator_protocol::operator::OperatorOp;
use serde_json::json;
use wire::{Problem, ProblemType};

use super::driver::{
    ChangeCeremony, ChangeInProgress, MAX_OPEN_MINUTES, OpenChange, abandon, find_open, open_change,
};
use super::outputs::create_directory;
use crate::answers::directory::submit_answers;
use crate::answers::inbox::print_not_counted;
use crate::answers::keyboard::{FurtherHolders, HoldersAtKeyboard, print_still_open};
use crate::cli::plan_file::print_notices;
use crate::terminal::screens;

/// Whether the holders join an open change, or this command opens one.
enum ChangeStart<Progress> {
    Joined(Box<ChangeInProgress<Progress>>),
    New(Box<OperatorOp>),
}

pub(super) fn run<C: ChangeCeremony>(change: &C) -> Result {
    let socket = change.socket();
    let out = change.out()?;
    let (plan, text) = change.read_plan()?;

    // Every mistake that can show before the first passphrase does.
    let joined = find_open::<C>(socket)?;
    let is_new = joined.is_none();
    let start = match joined {
        Some(_) if change.minutes().is_some() => {
            let mode = format!("for a {} that is open already", C::NAME);
            return Err(cli_support::ignored_args::error("--minutes", &mode));
        }
        Some(open) => {
            open.request.compare_plan(&text)?;
            ChangeStart::Joined(Box::new(open))
        }
        None => {
            let minutes = change.minutes().or(Some(MAX_OPEN_MINUTES));
            ChangeStart::New(Box::new(change.open_op(&plan, &text, minutes)?))
        }
    };

    let chain = manifest_chain(socket)?;
    plan.check_against(chain.current())?;
    C::DOCUMENTS.ensure_absent(out, &chain)?;
    print_notices(&C::notices(&plan));

    let mut holders = change.holders_at_keyboard(&plan, &chain, is_new)?;

    let directory = (!out.exists()).then_some(out);
    create_directory(out)?;
    let mut open = match start {
        ChangeStart::Joined(open) => *open,
        ChangeStart::New(op) => open_change::<C>(socket, *op, &text)?,
    };
    if !is_json() && C::missing(&open.progress).is_some() {
        C::show(&open.request, &open.progress);
    }

    if let Err(error) = collect(change, &mut open, &mut holders, is_new) {
        let written = [
            &holders.new_shares.files[..],
            &holders.new_shares.own_copies,
        ]
        .concat();
        return Err(clean_up(
            change,
            &open.request,
            is_new,
            error,
            &written,
            directory,
        ));
    }
    if C::missing(&open.progress).is_some() {
        return leave_open::<C>(&open, &holders.new_shares.files);
    }

    // A commit that reports a failure may turn out to be complete at the next start, so every new share stays.
    let shares = &holders.new_shares.files;
    let committed = change.commit(&open, shares, &holders.key_files);
    committed.inspect_err(|_| {
        if is_committed(change, &open.request) == Some(true) {
            return;
        }
        if is_new {
            abandon::<C>(socket);
            print_paths("left: ", shares);
        } else {
            print_joined_is_open(change);
        }
    })
}

fn collect<C: ChangeCeremony>(
    change: &C,
    open: &mut ChangeInProgress<C::Progress>,
    holders: &mut HoldersAtKeyboard<'_>,
    is_new: bool,
) -> Result {
    let missing_before = C::missing(&open.progress);
    let further = if is_new {
        FurtherHolders::UntilEnough
    } else {
        print_not_counted(&submit_answers(&mut OpenChange { change, open })?);
        holders.others_if_none_is_named()
    };
    holders.answer(&mut OpenChange { change, open }, further)?;

    match C::missing(&open.progress) {
        Some(missing) if is_new => Err(conflict(missing).remedy_is(
            "run it again when everybody can come; for remote holders, use --open first",
        )),
        missing @ Some(_) if holders.key_files.is_empty() && missing == missing_before => Err(usage(format!(
            "none of the holders present has a part in this {}",
            C::NAME
        ))
        .remedy_is("pass the files of a holder who has not answered yet, or put their answer into this directory; --show lists them")),
        _ => Ok(()),
    }
}

/// Leaves the change open for the remote holders who have yet to answer.
fn leave_open<C: ChangeCeremony>(
    open: &ChangeInProgress<C::Progress>,
    files: &[PathBuf],
) -> Result {
    if is_json() {
        return print_json(&json!({ "progress": open.progress, "files": files }));
    }
    C::show(&open.request, &open.progress);
    Ok(())
}

/// After a failure before the commit, aborts a change that this command has opened instead of letting it expire. Returns
/// the error to report. `directory` is the one for the `written` shares, if this command has created it.
fn clean_up<C: ChangeCeremony>(
    change: &C,
    request: &ManifestChangeRequest,
    is_new: bool,
    error: Error,
    written: &[PathBuf],
    directory: Option<&Path>,
) -> Error {
    // The authority may end a change because of an answer, and its reason is then the one to report.
    let has_own_reason = error
        .downcast_ref::<Problem>()
        .is_some_and(|problem| problem.kind() != ProblemType::NotFound);
    let has_ended = matches!(find_open::<C>(change.socket()), Ok(None));

    let is_aborted = is_new && !has_ended && abandon::<C>(change.socket());
    if is_aborted {
        eprintln!("{}", C::aborted());
    } else if !is_new {
        print_joined_is_open(change);
    }

    let is_committed = is_committed(change, request);
    if (has_ended || is_aborted) && is_committed == Some(false) {
        // These shares open nothing, but holders might keep them.
        for path in written {
            let is_removed = path.exists() && low_level::remove_if_exists(path).is_ok();
            print_paths(
                if is_removed { "removed: " } else { "left: " },
                std::slice::from_ref(path),
            );
        }
        // This fails harmlessly if the directory contains anything else.
        let _ = directory.map(std::fs::remove_dir);
    } else if is_new {
        print_paths("left: ", written);
    }

    match is_committed {
        Some(is_committed) if has_ended && !has_own_reason => {
            ended_error(change, request, is_committed)
        }
        _ => error,
    }
}

/// Whether the manifest that `request` would replace is replaced. `None` if the authority does not tell.
fn is_committed(change: &impl ChangeCeremony, request: &ManifestChangeRequest) -> Option<bool> {
    let chain = manifest_chain(change.socket()).ok()?;
    Some(chain.current() != request.chain.current())
}

/// Explains why the authority no longer has the change open.
fn ended_error<C: ChangeCeremony>(
    change: &C,
    request: &ManifestChangeRequest,
    is_committed: bool,
) -> Error {
    let expires = request.session.session.expires;
    if is_committed {
        conflict(format!("another command completed the {}", C::NAME)).remedy_is(format!(
            "`{} --papers --out DIR` writes its ceremony documents",
            change.command()
        ))
    } else if screens::wall_clock() >= expires {
        refused(format!(
            "the {} expired at {expires}; {}",
            C::NAME,
            C::UNCHANGED
        ))
        .remedy_is("run it again; --minutes sets how long it stays open")
    } else {
        refused(format!(
            "somebody else aborted the {}; {}",
            C::NAME,
            C::UNCHANGED
        ))
        .remedy_is("ask the operator, then run it again")
    }
}

/// Says that a change which an earlier command opened is still open, if it is.
fn print_joined_is_open<C: ChangeCeremony>(change: &C) {
    if let Ok(Some(open)) = find_open::<C>(change.socket()) {
        let until = open.request.session.session.expires;
        print_still_open(C::NAME, &change.command(), &C::signed(open.progress), until);
    }
}

fn print_paths(label: &str, paths: &[PathBuf]) {
    for path in paths {
        print_diagnostic(label, &path.display().to_string());
    }
}
