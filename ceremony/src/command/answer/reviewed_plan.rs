//! Finds the holder's own copy of the plan that they reviewed.
//!
//! A file that matches the request proves nothing, because the operator can send one with the request. So the tool takes
//! a plan without asking only if the holder has done something that the operator cannot do for them: they have signed an
//! approval of it, or have put it beside their key file. If two versions of the plan are at hand, the holder chooses.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{error_chain, refused};
use base::files::low_level::parent_directory;
use cli_support::terminal_io;
use holder::plan_approval::is_same_but_for_formatting;
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::plan::{AnyPlan, parse_any_plan};
use quorum::ManifestHash;

use super::AnswerArgs;
use crate::cli::plan_file::PlanFile;
use crate::keys::HolderSecrets;
use crate::terminal::holder_files::choose;
use crate::unlock::fetch_request::eprint_wrapped;
use crate::unlock::file_search::FileSearchResults;

/// A plan among the files at hand.
struct FoundPlan<'a> {
    file: PlanFile<'a>,
    /// The manifest that the plan changes.
    succeeds: Option<ManifestHash>,
}

pub(super) fn find_or_ask(
    args: &AnswerArgs,
    found: &FileSearchResults,
    key: &HolderSecrets,
    request: &ManifestChangeRequest,
) -> Result<PathBuf> {
    let files = found.with_extension("toml");
    let mut plans = Vec::from_iter(files.filter_map(|file| read_plan(file).ok()));

    if let Some((file, reason)) = identify(args, found, &plans, key, request) {
        terminal_io::print_stderr(&format!("Plan, {reason}: {}\n", file.display()));
        return Ok(file.to_owned());
    }

    // The request's text has no say in the order, or Enter would always choose the operator's version.
    // Within each place, the plans of past ceremonies come last.
    let current = Some(request.chain.current().hash());
    plans.sort_by_key(|plan| {
        let has_come_along = may_have_come_with_request(args, plan.file.path);
        (has_come_along, plan.succeeds != current)
    });
    let offered = Vec::from_iter(plans.iter().map(|plan| plan.file.path));
    eprint_wrapped(
        "Choose a plan only if you have read it. The operator may have sent another version with the request.",
    )?;

    loop {
        let answer = PathBuf::from(choose("The plan that you reviewed", &offered, &[])?);
        match read_plan(&answer).map(drop) {
            Ok(()) => return Ok(answer),
            Err(error) => terminal_io::print_error(&error_chain(&error), error.remedy()),
        }
    }
}

/// The copy that the holder is known to have reviewed, and how that is known.
fn identify<'a>(
    args: &AnswerArgs,
    found: &FileSearchResults,
    plans: &[FoundPlan<'a>],
    key: &HolderSecrets,
    request: &ManifestChangeRequest,
) -> Option<(&'a Path, &'static str)> {
    let asked = parse_any_plan(&request.plan).ok()?;
    let mut copies = Vec::new();
    for plan in plans.iter().filter(|it| it.succeeds == predecessor(&asked)) {
        // The other version may be the one that the holders agreed on.
        if !is_same_but_for_formatting(&request.plan, &plan.file.text) {
            return None;
        }
        copies.push(plan.file.path);
    }

    if has_approved(key, &asked, request) {
        return Some((*copies.first()?, "which you approved"));
    }

    let key_folder = only_folder_of_key(args.key_file(), found)?;
    copies.retain(|file| folder_of(file).as_ref() == Some(&key_folder));
    copies.retain(|file| !may_have_come_with_request(args, file));
    Some((*copies.first()?, "beside your key file"))
}

/// Where the holder keeps the key file, unless that is in doubt. The operator can send a folder with a plan and a link to
/// the key file, or a copy of it from an earlier ceremony.
fn only_folder_of_key(key_file: &Path, found: &FileSearchResults) -> Option<PathBuf> {
    let real = key_file.canonicalize().ok()?;
    let mut namesakes = found
        .with_extension("holder")
        .filter(|file| file.file_name() == key_file.file_name());
    namesakes
        .all(|file| file.canonicalize().is_ok_and(|it| it == real))
        .then(|| folder_of(&real))?
}

/// Whether the request has a valid approval of its plan by this key.
fn has_approved(key: &HolderSecrets, plan: &AnyPlan, request: &ManifestChangeRequest) -> bool {
    let verified = VerifiedApprovals::check_numbered(plan, &request.approvals);
    verified.is_ok_and(|verified| {
        let mut approvals = verified.approvals().iter();
        approvals.any(|signed| signed.approval.sign_key == key.public().sign_key)
    })
}

/// Whether `file` lies in a request's folder, or above or below it, as the files of one email or archive do.
fn may_have_come_with_request(args: &AnswerArgs, file: &Path) -> bool {
    args.requests.iter().any(|request| {
        match (folder_of(request), folder_of(file)) {
            (Some(one), Some(other)) => one.starts_with(&other) || other.starts_with(&one),
            // Nothing tells where a request on standard input came from.
            _ => true,
        }
    })
}

/// The real folder of a file that exists.
fn folder_of(file: &Path) -> Option<PathBuf> {
    if !file.is_file() {
        return None;
    }
    parent_directory(file).canonicalize().ok()
}

fn read_plan(path: &Path) -> Result<FoundPlan<'_>> {
    let file = PlanFile::read(path)?;
    let plan = parse_any_plan(&file.text).map_err(|_| {
        refused(format!("{} is not a plan", path.display()))
            .remedy_is("choose the plan that you were sent before the request")
    })?;

    let succeeds = predecessor(&plan);
    Ok(FoundPlan { file, succeeds })
}

fn predecessor(plan: &AnyPlan) -> Option<ManifestHash> {
    match plan {
        AnyPlan::Ceremony(plan) => plan.succeeds,
        AnyPlan::Hsm(plan) => Some(plan.succeeds),
    }
}
