//! A change of HSMs with some or all of the M holders at one terminal.
//!
//! If no change is open, this opens one and either commits or aborts it. If one is open, the holders present add their
//! signatures to the remote answers. It is committed once none is missing.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use control::hsms::{HsmAnswer, check_plan};
use control::operator::{HsmChangeReply, HsmProgress, Op, StatusReport};
use control::plan::{HsmPlan, PlannedChange};
use control::reshare::ChangeRequest;
use control::transcript::StepRecord;
use quorum::{ManifestChain, Version1};
use serde_json::json;

use super::HsmTableStep;
use super::answer::review;
use super::command::{ChangeArgs, described, find_open, give, request_of, say_progress};
use super::outputs::commit;
use crate::change::outputs::{PaperKind, make_directory};
use crate::change::reshare::call_signers;
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::open_keys;
use crate::cli::socket::{SocketArgs, manifest_chain};
use crate::command::plan::print_notices;
use crate::keys::HolderSecrets;
use crate::terminal::{print_json, screens};
use crate::unlock::SeenFile;

pub(super) fn run(args: &ChangeArgs, change: PlannedChange) -> Result {
    let out = args.out()?;
    let (plan, text) = super::command::read_plan_of(
        change,
        PlanFile::approved(args.plan_file()?, &args.approvals)?,
        args.json,
    )?;
    let open = find_open(&args.socket)?;
    let op = match &open {
        Some(_) => None,
        // Plan and approvals are read before anybody is asked for a passphrase.
        None => Some(args.opening(&plan, &text)?),
    };
    let chain = manifest_chain(&args.socket)?;
    check_plan(&plan, chain.current())?;
    PaperKind::Hsms.refuse_existing(out, &chain)?;
    if !args.json {
        print_notices(&plan.notices());
    }
    let keys = gather(args, &chain, open.is_none())?;
    make_directory(out)?;
    let (reply, fresh) = match (open, op) {
        (Some(reply), _) => (reply, false),
        (None, Some(op)) => (args.socket.call::<HsmChangeReply>(op)?, true),
        (None, None) => unreachable!("an operation is made when nothing is open"),
    };
    let performed = request_of(&args.socket, &reply).and_then(|request| {
        request.compare_plan(&text)?;
        let mut ceremony = Ceremony {
            args,
            plan: &plan,
            request: &request,
            keys: &keys,
            steps: 0,
        };
        ceremony.perform()
    });
    if fresh && performed.is_err() {
        abandon(&args.socket);
    }
    performed
}

/// Opens all keys before contacting the authority, so a mistake costs nothing.
fn gather(
    args: &ChangeArgs,
    chain: &ManifestChain,
    alone: bool,
) -> Result<Vec<(PathBuf, HolderSecrets)>> {
    let set = &chain.current().unlock;
    let need = usize::from(set.threshold().m());
    if args.holder_keys.is_empty() && alone && args.asks() {
        return Ok(call_signers(set)?);
    }
    let opened = open_keys(&args.holder_keys, &args.passphrase_files)?;
    let keys: Vec<_> = args.holder_keys.iter().cloned().zip(opened).collect();
    if alone && keys.len() < need {
        let message = format!("{} holders are present, but {need} are needed", keys.len());
        let remedy =
            "pass --holder-key for each of M current holders; for remote holders, use --open first";
        return Err(Error::new(Exit::Usage, message).with_remedy(Some(remedy)));
    }
    Ok(keys)
}

/// Aborts an uncommitted change now instead of letting it expire. After a commit nothing is open.
fn abandon(socket: &SocketArgs) {
    if let Ok(Ok(_)) = socket.ask::<StatusReport>(Op::HsmAbort {}) {
        eprintln!("The change was aborted; the HSMs are unchanged.");
    }
}

struct Ceremony<'a> {
    args: &'a ChangeArgs,
    plan: &'a HsmPlan,
    request: &'a ChangeRequest,
    keys: &'a [(PathBuf, HolderSecrets)],
    steps: u32,
}

impl Ceremony<'_> {
    fn perform(&mut self) -> Result {
        self.done(&HsmTableStep::Plan);
        let mut progress = None;
        for (path, holder) in self.keys {
            progress = Some(self.sign(path, holder, progress.is_none())?);
        }
        match progress {
            Some(progress) if progress.missing == 0 => {
                self.done(&HsmTableStep::Commit);
                let paths: Vec<&Path> = self.keys.iter().map(|(path, _)| path.as_path()).collect();
                commit(self.args, self.request, &paths)
            }
            Some(progress) => self.leave_open(&progress),
            None => Err(
                Error::new(Exit::Usage, "nobody present can sign this change")
                    .with_remedy(Some("pass --holder-key for a current holder")),
            ),
        }
    }

    /// Checks the request against what this holder has seen, then signs it.
    fn sign(&mut self, path: &Path, holder: &HolderSecrets, first: bool) -> Result<HsmProgress> {
        let memory = SeenFile::of(path, None);
        let seen = memory.load()?;
        let (recognised, reviewed) = review(self.request, self.plan, &seen)?;
        if first && !self.args.json {
            for line in described(&reviewed) {
                println!("{line}");
            }
        }
        let signature = reviewed.sign(holder.signing_key())?;
        memory.save(&recognised.remember())?;
        let answer = HsmAnswer {
            v: Version1,
            session: self.request.session.session.session,
            signature,
        };
        let progress = give(&self.args.socket, &answer)?;
        let name = holder.name();
        self.done(&HsmTableStep::Signature { name });
        Ok(progress)
    }

    /// Leaves the change open for the holders who have yet to answer.
    fn leave_open(&self, progress: &HsmProgress) -> Result {
        if self.args.json {
            return print_json(&json!({ "progress": progress }));
        }
        say_progress(self.request, progress);
        Ok(())
    }

    fn done(&mut self, step: &HsmTableStep<'_>) {
        self.steps += 1;
        if self.args.json {
            return;
        }
        let record = StepRecord {
            number: self.steps,
            step: step.name().to_owned(),
            detail: step.line(self.plan),
            time: screens::wall_clock(),
        };
        let total = HsmTableStep::count(self.keys.len());
        screens::print_step(&record, u32::try_from(total).unwrap_or(u32::MAX));
    }
}
