//! `dta hsm list | plan | add | remove | gone`: manages the HSMs of a running D-TA, with M holders at one
//! terminal or remote.

use std::path::{Path, PathBuf};

use base::plural::pluralise_with;
use base::{Error, ExitKind, Result};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use holder::RequestToHolder;
use operator_protocol::approval::TooFewApprovals;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::change::hsms::{HsmChangeAnswer, HsmTranscript, SignedHsmTranscript};
use operator_protocol::operator::{AcceptedShare, HsmChangeProgress, HsmListReply, OperatorOp};
use operator_protocol::plan::{HsmChangeKind, HsmChangePlan};
use quorum::{Holder, ManifestChain};

use super::outputs::{commit, finish};
use super::{HsmChangeDocuments, verify_hsm_change};
use crate::answers::keyboard::HoldersAtKeyboard;
use crate::answers::{AwaitedHolder, has_answered};
use crate::change::driver::{self, ChangeCeremony, ChangeInProgress, ChangeOperations, ModeArgs};
use crate::change::outputs::ChangeDocumentSet;
use crate::change::progress_display::{header, roster};
use crate::cli::hsm_check;
use crate::cli::plan_file::{PlanFile, read_approvals};
use crate::cli::share_args::HolderFiles;

/// `dta hsm ...`
#[derive(Debug, clap::Subcommand)]
pub enum HsmCommand {
    Check(hsm_check::HsmCheckArgs),
    /// List the D-TA's HSMs, and show which one is in use.
    List(HsmListArgs),
    /// Print a plan for adding or removing an HSM.
    Plan(super::plan::HsmPlanArgs),
    /// Add another HSM that can unlock the D-TA.
    Add(HsmAddArgs),
    /// Remove an HSM from the D-TA, and destroy its keys if it is reachable.
    Remove(HsmRemoveArgs),
    /// Declare that a removed HSM is permanently lost, and stop waiting to destroy its keys.
    Gone(super::declare_gone::DeclareHsmGoneArgs),
}

/// List the D-TA's HSMs, and show which one is in use.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta hsm list")]
pub struct HsmListArgs {
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

/// Add another HSM that can unlock the D-TA.
///
/// The D-TA must be unlocked. The authority creates keys on the new token, M holders sign the manifest, and the HSM's
/// half of the state encryption key is wrapped for the new token. No shares are needed.
///
/// If everybody is at one terminal, one command does it all. For remote holders, open the change, send them its
/// request, and submit their answers as they arrive. You can mix both ways.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples, everybody at one terminal:\n  dta hsm add hsm2.toml --hsm-socket \
 /run/dta/hsm2.sock --out hsm2/ --holder-key alice.holder --holder-key bob.holder\n\
 \n\
 Remote holders:\n  dta hsm add hsm2.toml --open --hsm-socket /run/dta/hsm2.sock --minutes 1440\n  dta hsm add \
 --request --out request.txt\n  # Each holder, on any machine:\n  dta answer request.txt --plan hsm2.toml \
 --holder-key alice.holder --out alice.txt\n  dta hsm add --submit alice.txt\n  dta hsm add --show\n  dta hsm add \
 --commit --out hsm2/\n\
 \n\
 `dta hsm plan --add --hsm-socket /run/dta/hsm2.sock` writes the plan."
)]
pub struct HsmAddArgs {
    #[command(flatten)]
    change: HsmChangeArgs,
}

/// Remove an HSM from the D-TA, and destroy its keys if it is reachable.
///
/// It works like `dta hsm add`. You cannot remove the HSM that is in use. Each holder who signs saves the key
/// history, with which another HSM restores the earlier backups.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples, everybody at one terminal:\n  dta hsm remove less.toml --hsm-socket \
 /run/dta/hsm2.sock --out without/ --holder-key alice.holder --holder-key bob.holder\n\
 \n\
 Remote holders: see `dta hsm add --help`.\n\
 \n\
 To destroy the keys left on an HSM that was unreachable:\n  dta hsm remove --finish --hsm-socket \
 /run/dta/hsm2.sock\n\
 \n\
 `dta hsm plan --remove SERIAL` writes the plan."
)]
pub struct HsmRemoveArgs {
    #[command(flatten)]
    change: HsmChangeArgs,
    /// Destroy the keys that remain on removed HSMs. Use this when an HSM that was unreachable at its removal is back
    /// online.
    #[arg(long, conflicts_with_all = ["ModeArgs", "plan", "minutes", "out", "approvals", "holder_keys", "passphrase_files"])]
    finish: bool,
}

#[derive(Debug, clap::Args)]
pub(crate) struct HsmChangeArgs {
    /// The plan.
    #[arg(conflicts_with_all = ModeArgs::AFTER_OPENING)]
    plan: Option<PathBuf>,
    #[command(flatten)]
    mode: ModeArgs,
    /// The socket of a `dta hsm` that serves the HSM; the authority must be allowed to use it.
    #[arg(long, value_name = "SOCKET", conflicts_with_all = ModeArgs::AFTER_OPENING)]
    pub(crate) hsm_socket: Option<PathBuf>,
    /// With --open: how long the change stays open, 1 to 1440 minutes [default: session_minutes of authority.toml].
    #[arg(long, requires = "open", value_parser = clap::value_parser!(u16).range(1..=1440), conflicts_with_all = ModeArgs::AFTER_OPENING)]
    minutes: Option<u16>,
    /// The directory for the ceremony documents; created if missing. With --request: the new file for the request.
    #[arg(long, value_name = "PATH", conflicts_with_all = ModeArgs::WITHOUT_FILES)]
    out: Option<PathBuf>,
    /// An approver's signature on this exact plan, from `dta ceremony approve`; repeat for each, or pass their
    /// directory.
    #[arg(long = "approval", value_name = "FILE|DIR", conflicts_with_all = ModeArgs::AFTER_OPENING)]
    pub(crate) approvals: Vec<PathBuf>,
    /// A holder's key file; repeat for M current holders. By default the tool prompts each holder in turn at this
    /// terminal.
    #[arg(long = "holder-key", value_name = "FILE", conflicts_with_all = ModeArgs::WITHOUT_HOLDERS)]
    pub(crate) holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order. By default the tool prompts for each passphrase.
    #[arg(long = "passphrase-file", value_name = "FILE", conflicts_with_all = ModeArgs::WITHOUT_HOLDERS)]
    pub(crate) passphrase_files: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) socket: OperatorSocketArgs,
}

/// Runs `dta hsm ...`
pub fn run_hsm(command: HsmCommand) -> Result {
    match command {
        HsmCommand::Check(args) => hsm_check::run(&args),
        HsmCommand::List(args) => list(&args),
        HsmCommand::Plan(args) => super::plan::run(&args),
        HsmCommand::Add(args) => run_change(&args.change, HsmChangeKind::Add),
        HsmCommand::Remove(args) if args.finish => finish(&args.change),
        HsmCommand::Remove(args) => run_change(&args.change, HsmChangeKind::Remove),
        HsmCommand::Gone(args) => super::declare_gone::run(&args),
    }
}

impl HsmCommand {
    /// The D-TA whose manifest this command may change.
    pub fn changed_dta(&self) -> Option<OperatorSocketArgs> {
        match self {
            Self::Add(HsmAddArgs { change }) | Self::Remove(HsmRemoveArgs { change, .. }) => {
                Some(change.socket.clone())
            }
            _ => None,
        }
    }
}

fn run_change(args: &HsmChangeArgs, change: HsmChangeKind) -> Result {
    driver::run(&HsmChangeCeremony { args, change }, &args.mode)
}

/// The reviewed plan of this change, and its text.
pub(crate) fn read_hsm_plan(
    wanted: HsmChangeKind,
    file: PlanFile<'_>,
    json: bool,
) -> Result<(HsmChangePlan, String)> {
    let plan = file.hsm_plan(json)?;
    if plan.change != wanted {
        let message = format!("the plan says `{}`, not `{wanted}`", plan.change);
        let remedy = Some("use the command that the plan is for");
        return Err(Error::new(ExitKind::Usage, message).with_remedy(remedy));
    }
    Ok((plan, file.text))
}

/// Adds to a lack of approvals what to do if the approvers cannot sign.
fn with_way_out(error: Error) -> Error {
    let too_few = error.downcast_ref::<TooFewApprovals>();
    let Some(remedy) = too_few.and_then(TooFewApprovals::remedy) else {
        return error;
    };
    error.remedy_is(format!(
        "{remedy}. If the approvers are lost, first run `dta reshare` with --approver-pub for each new approver, or \
         with --no-approvers. Every holder must approve that reshare. Then write a new plan for this change"
    ))
}

fn list(args: &HsmListArgs) -> Result {
    let reply: HsmListReply = args.socket.call(OperatorOp::HsmList {})?;
    if is_json() {
        return print_json(&reply);
    }

    for hsm in &reply.hsms {
        let used = if hsm.in_use { "  in use" } else { "" };
        println!("{}  {}{used}", hsm.serial, hsm.label);
        println!("  seal key {}", hsm.key);
        println!("  node     {}", hsm.node.as_deref().unwrap_or("-"));
    }
    Ok(())
}

/// `dta hsm add` or `dta hsm remove`.
#[derive(Clone, Copy)]
pub(super) struct HsmChangeCeremony<'a> {
    pub(super) args: &'a HsmChangeArgs,
    pub(super) change: HsmChangeKind,
}

impl ChangeCeremony for HsmChangeCeremony<'_> {
    type Plan = HsmChangePlan;
    type Progress = HsmChangeProgress;
    type Transcript = HsmTranscript;

    const NAME: &'static str = "change of HSMs";
    const UNCHANGED: &'static str = "the HSMs are unchanged";
    const DONE: &'static str = "The change is done";
    const REQUEST: ArmourKind = ArmourKind::HsmRequest;
    const DOCUMENTS: ChangeDocumentSet = ChangeDocumentSet::Hsms;
    const OPERATIONS: ChangeOperations = ChangeOperations {
        get: OperatorOp::HsmGet {},
        commit: OperatorOp::HsmCommit {},
        documents: OperatorOp::HsmPapers {},
        abort: OperatorOp::HsmAbort {},
    };

    fn command(&self) -> String {
        format!("dta hsm {}", self.change)
    }

    fn socket(&self) -> &OperatorSocketArgs {
        &self.args.socket
    }

    fn out(&self) -> Result<&Path> {
        self.args.out.as_deref().ok_or_else(|| {
            Error::new(ExitKind::Usage, "--out is needed")
                .remedy_is("name the directory for the ceremony documents")
        })
    }

    fn minutes(&self) -> Option<u16> {
        self.args.minutes
    }

    fn read_plan(&self) -> Result<(HsmChangePlan, String)> {
        let path = self.args.plan.as_deref().ok_or_else(|| {
            Error::new(ExitKind::Usage, "a plan is needed").remedy_is(
                "write one with `dta hsm plan`, have it reviewed, and pass it to this command",
            )
        })?;
        let file = PlanFile::read_approved(path, &self.args.approvals)?;
        read_hsm_plan(self.change, file, is_json())
    }

    fn notices(plan: &HsmChangePlan) -> Vec<String> {
        plan.notices()
    }

    fn open_op(
        &self,
        plan: &HsmChangePlan,
        text: &str,
        minutes: Option<u16>,
    ) -> Result<OperatorOp> {
        let approved = read_approvals(&self.args.approvals, plan).map_err(with_way_out)?;
        let hsm_socket = self.args.hsm_socket.as_ref();
        if plan.change == HsmChangeKind::Add && hsm_socket.is_none() {
            return Err(Error::new(ExitKind::Usage, "--hsm-socket is needed")
                .remedy_is("name the socket of the `dta hsm` that serves the new token"));
        }

        Ok(OperatorOp::HsmOpen {
            plan: text.to_owned(),
            approvals: approved.all_signatures(),
            socket: hsm_socket.map(|socket| socket.display().to_string()),
            minutes,
        })
    }

    fn holders_at_keyboard(
        &self,
        _: &HsmChangePlan,
        chain: &ManifestChain,
        is_new: bool,
    ) -> Result<HoldersAtKeyboard<'_>> {
        let given = HolderFiles {
            holder_keys: &self.args.holder_keys,
            passphrase_files: &self.args.passphrase_files,
            ..HolderFiles::default()
        };
        let holders = HoldersAtKeyboard::new(&given)?;

        let named = given.holder_keys.len();
        let need = chain.current().unlock.threshold().m();
        if is_new && !given.is_interactive() && named < need.into() {
            let message = format!(
                "{} present, but {need} are needed",
                pluralise_with(named, "holder is", "holders are")
            );
            return Err(Error::new(ExitKind::Usage, message).remedy_is(
                "pass --holder-key for each of M current holders; for remote holders, use --open first",
            ));
        }
        Ok(holders)
    }

    fn to_holders(&self, request: ManifestChangeRequest) -> RequestToHolder {
        RequestToHolder::Hsms(self.change, request)
    }

    fn awaited(&self, open: &ChangeInProgress<HsmChangeProgress>) -> Vec<AwaitedHolder> {
        AwaitedHolder::signers(&open.request.chain.current().unlock, &open.progress.signed)
    }

    fn submit(&self, answer: &[u8]) -> Result<HsmChangeProgress> {
        let answer = HsmChangeAnswer::from_armour(answer)?;
        self.socket().call(OperatorOp::HsmSign {
            session: answer.session.to_string(),
            signature: answer.signature,
        })
    }

    fn missing(progress: &HsmChangeProgress) -> Option<String> {
        progress.describe_missing()
    }

    fn signed(progress: HsmChangeProgress) -> Vec<AcceptedShare> {
        progress.signed
    }

    fn show(request: &ManifestChangeRequest, progress: &HsmChangeProgress) {
        print_progress(request, progress);
    }

    fn commit(
        &self,
        open: &ChangeInProgress<HsmChangeProgress>,
        _: &[PathBuf],
        key_files: &[PathBuf],
    ) -> Result {
        commit(self, &open.request, key_files)
    }

    fn lost_reply_remedy(&self, _: &ManifestChangeRequest, plan: &HsmChangePlan) -> String {
        format!(
            "start the authority and run `dta hsm list`. If the list matches the plan, the change is done, and \
             `dta hsm {} --papers --out DIR` writes its ceremony documents. Otherwise nothing was changed",
            plan.change
        )
    }

    fn verify(
        transcript: &SignedHsmTranscript,
        chain: &ManifestChain,
        plan: &HsmChangePlan,
    ) -> Result {
        verify_hsm_change(HsmChangeDocuments {
            transcript,
            chain,
            plan,
            verifier: None,
        })?;
        Ok(())
    }
}

/// Shows the open change, who has signed, and how many signatures are missing.
fn print_progress(request: &ManifestChangeRequest, progress: &HsmChangeProgress) {
    for line in header(request, progress.session.left) {
        println!("{line}");
    }

    let set = &request.chain.current().unlock;
    println!("of the {} current holders:", set.threshold());
    let status = |holder: &Holder| match has_answered(&progress.signed, holder) {
        true => "signed".to_owned(),
        false => "-".to_owned(),
    };
    for line in roster(set, status) {
        println!("{line}");
    }

    match progress.describe_missing() {
        Some(missing) => print_wrapped("", &missing),
        None => println!("nobody is missing: finish with the same command and --commit --out DIR"),
    }
}
