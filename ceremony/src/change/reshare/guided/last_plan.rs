//! Finds the plan that dealt the current shares. No manifest lists the approvers, so only that plan has them.

use std::path::Path;

use base::error::{refused, usage};
use base::{Hash, Result};
use cli_support::confirmation::is_interactive;
use cli_support::operator_client::{OperatorSocketArgs, problem_error};
use cli_support::terminal_io::{self, RequiredInput, print_wrapped};
use operator_protocol::operator::{OperatorOp, ReshareDocumentsReply};
use operator_protocol::plan::{CeremonyPlan, parse_plan};
use quorum::ManifestChain;
use wire::ProblemType;

use crate::cli::current_set_plan::{matches_chain, stored_path, toml_files_here};
use crate::cli::plan_file::PlanFile;

const LAST_PLAN: RequiredInput = RequiredInput {
    what: "the plan of the latest ceremony",
    remedy: "pass --last-plan FILE, or --no-approvers if this D-TA has none",
};

/// The documents of the reshare that dealt the current shares. `None` after an initial key ceremony, a recovery or a restore.
pub(super) fn current_set_documents(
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

/// The plan in `file` and its text, if it has the current holders, and `hash` where that is known.
pub(super) fn read_matching(
    file: &Path,
    chain: &ManifestChain,
    hash: Option<Hash>,
) -> Option<(CeremonyPlan, String)> {
    let mut file = PlanFile::read(file).ok()?;
    if let Some(hash) = hash {
        file = file.matching_transcript(&hash.to_string());
    }

    let plan = parse_plan(&file.text).ok()?;
    let is_it = matches_chain(&plan, chain) && hash.is_none_or(|hash| hash == plan.hash.0);
    is_it.then_some((plan, file.text))
}

/// The last plan: the `given` file, the instance's copy, or one in this directory.
///
/// If the reshare `keeps_approvers`, `None` means that there are none. They are never dropped for want of a file.
pub(super) fn find(
    socket: &OperatorSocketArgs,
    chain: &ManifestChain,
    given: Option<&Path>,
    keeps_approvers: bool,
) -> Result<Option<CeremonyPlan>> {
    let transcript =
        current_set_documents(socket, chain)?.map(|papers| papers.transcript.transcript);
    let hash = transcript.as_ref().map(|transcript| transcript.plan);
    if let Some(file) = given {
        return read_named(file, chain, hash).map(Some);
    }

    if let Some(instance) = socket.instance()? {
        let stored = stored_path(&instance, chain.current().unlock.epoch().number().into());
        if let Some((plan, _)) = read_matching(&stored, chain, hash) {
            return Ok(Some(plan));
        }
    }

    // Drafts with other approvers may lie beside the real plan.
    let files = toml_files_here();
    let mut plans = files
        .iter()
        .filter_map(|file| read_matching(file, chain, hash));
    if let Some((first, _)) = plans.next()
        && plans.all(|(other, _)| other.approval == first.approval)
    {
        return Ok(Some(first));
    }

    if !keeps_approvers || transcript.is_some_and(|transcript| transcript.approvals.is_empty()) {
        return Ok(None);
    }
    if !is_interactive() {
        let message = "cannot tell who the approvers are, because the plan of the latest ceremony is not in this directory";
        return Err(usage(message).remedy_is(LAST_PLAN.remedy));
    }
    ask(chain, hash)
}

fn read_named(file: &Path, chain: &ManifestChain, hash: Option<Hash>) -> Result<CeremonyPlan> {
    // A missing or unreadable file has an error of its own.
    PlanFile::read(file)?;
    match read_matching(file, chain, hash) {
        Some((plan, _)) => Ok(plan),
        None => Err(refused(format!(
            "{} is not the plan that created the current shares",
            file.display()
        ))
        .remedy_is("name the plan of the latest ceremony (initialisation, reshare or recovery)")),
    }
}

fn ask(chain: &ManifestChain, hash: Option<Hash>) -> Result<Option<CeremonyPlan>> {
    print_wrapped(
        "",
        "Only the plan of the latest ceremony (initialisation, reshare or recovery) says who the approvers are. Enter \
         its file, or the word none if this D-TA has no approvers.",
    );

    loop {
        let typed = terminal_io::ask_path("the last plan, or the word none: ", LAST_PLAN)?;
        if typed == "none" {
            return Ok(None);
        }
        match read_matching(Path::new(&typed), chain, hash) {
            Some((plan, _)) => return Ok(Some(plan)),
            None => terminal_io::print_error(
                &"that is not the plan that created the current shares",
                None,
            ),
        }
    }
}
