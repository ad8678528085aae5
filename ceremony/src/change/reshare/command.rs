//! `dta ceremony reshare`: new holders for a running, unlocked authority, at one terminal or remote.

use std::path::{Path, PathBuf};

use base::{Error, ExitKind, Result};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::is_json;
use holder::RequestToHolder;
use operator_protocol::armour::ArmourKind;
use operator_protocol::change::ManifestChangeRequest;
use operator_protocol::change::reshare::{
    ReshareAnswer, ReshareTranscript, SignedReshareTranscript, check_waivable,
};
use operator_protocol::operator::{AcceptedShare, OperatorOp, ReshareProgress};
use operator_protocol::plan::CeremonyPlan;
use quorum::ManifestChain;

use super::answer::NewShareOptions;
use super::attendance::{awaited_confirmations, awaited_consents};
use super::progress::print_progress;
use super::{ReshareDocuments, submit, verify_reshare};
use crate::answers::AwaitedHolder;
use crate::answers::keyboard::HoldersAtKeyboard;
use crate::change::completion::{ChangeCommitter, VerifiedCommit};
use crate::change::driver::{self, ChangeCeremony, ChangeInProgress, ChangeOperations, ModeArgs};
use crate::change::outputs::{ChangeDocumentSet, update_holder_checkpoints};
use crate::cli::parse_name_and_fingerprint;
use crate::cli::plan_file::{PlanFile, read_approvals};
use crate::cli::share_args::HolderQueue;
use crate::cli::share_copy_args::{
    ShareCopyArg, ShareCopyFlags, ShareCopySettings, ShareMediumArg,
};
use crate::keys::{check_plugins, paper};

/// Rekey a running, unlocked authority: change its holders or its M-of-N threshold.
///
/// The customers' secrets stay the same, but everything that protects them is replaced. M current holders sign the
/// change, and every new holder must decrypt their new share before the change takes effect. The old shares are valid
/// until the last step. After that, only the new shares are valid. Each new holder also saves the key history, with
/// which the new shares restore earlier backups.
///
/// If everybody is at one terminal, one command does it all. For remote holders, open the reshare, send them its
/// request, and submit their answers as they arrive. You can mix both ways. A remote holder whose key needs an age
/// plugin answers twice: send them the request again after you have submitted their first answer.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples, everybody at one terminal:\n  dta ceremony reshare plan.toml --out reshare/ \
 --share 5eed...-1-1-1.share --share 5eed...-1-2-1.share --holder-key alice.holder --holder-key bob.holder \
 --holder-key dave.holder\n\
 \n\
 Remote holders:\n  dta ceremony reshare plan.toml --open --minutes 1440\n  dta ceremony reshare --request --out \
 request.txt\n  # Each holder, on any machine:\n  dta answer request.txt --plan plan.toml --share \
 5eed...-1-1-1.share --holder-key alice.holder --out alice.txt\n  dta ceremony reshare --submit alice.txt bob.txt\n  dta \
 ceremony reshare --show\n  dta ceremony reshare --commit --out reshare/\n\
 \n\
 The plan needs the line `succeeds = \"...\"` with the hash of the current manifest; `dta ceremony reshare --hash` \
 prints it.",
    mut_args = ReshareHolderArgs::only_with_holders
)]
pub struct ReshareArgs {
    /// The plan.
    #[arg(conflicts_with_all = ModeArgs::AFTER_OPENING)]
    plan: Option<PathBuf>,
    #[command(flatten)]
    mode: ModeArgs,
    /// How long the reshare stays open, 1 to 1440 minutes [default: 1440; with --open session_minutes of
    /// authority.toml].
    #[arg(
        long,
        value_parser = clap::value_parser!(u16).range(1..=1440),
        conflicts_with_all = ModeArgs::AFTER_OPENING
    )]
    pub(crate) minutes: Option<u16>,
    /// The directory for the new shares and the ceremony documents; created if missing. With --request: the new file
    /// for the request.
    #[arg(long, value_name = "PATH", conflicts_with_all = ModeArgs::WITHOUT_FILES)]
    out: Option<PathBuf>,
    /// An approver's signature on this exact plan, from `dta ceremony approve`; repeat for each, or pass their
    /// directory.
    #[arg(long = "approval", value_name = "FILE|DIR", conflicts_with_all = ModeArgs::AFTER_OPENING)]
    pub(crate) approvals: Vec<PathBuf>,
    #[command(flatten)]
    pub(crate) people: ReshareHolderArgs,
    #[command(flatten)]
    pub(crate) socket: OperatorSocketArgs,
}

/// The holders who are present, and their files.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct ReshareHolderArgs {
    /// A current share file; repeat for each current holder who consents.
    #[arg(long = "share", value_name = "FILE")]
    pub(crate) shares: Vec<PathBuf>,
    /// A current share on paper: a file with its words or its scanned QR code, or `-` to type the words.
    #[arg(long = "paper", value_name = "FILE")]
    pub(crate) pages: Vec<PathBuf>,
    /// The PIN file for each --share, then for each --paper, in the same order. By default the tool prompts if a share
    /// has a PIN.
    #[arg(long = "pin-file", value_name = "FILE")]
    pub(crate) pin_files: Vec<PathBuf>,
    /// A holder's key file; repeat for every old and new holder who is present. If you pass no keys or shares, the tool
    /// prompts each holder in turn at this terminal.
    #[arg(long = "holder-key", value_name = "FILE")]
    pub(crate) holder_keys: Vec<PathBuf>,
    /// The passphrase file for each --holder-key, in the same order. By default the tool prompts for each passphrase.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    pub(crate) passphrase_files: Vec<PathBuf>,
    /// The PIN file for one copy of one new share, such as dave:2=FILE; repeat for each.
    #[arg(long = "new-pin-file", value_name = "HOLDER:COPY=FILE")]
    pub(crate) new_pin_files: Vec<ShareCopyArg<PathBuf>>,
    /// Make one copy of one new share on paper instead of as a file, such as dave:2=paper; repeat for each.
    #[arg(long = "onto", value_name = "HOLDER:[SET:]COPY=MEDIUM")]
    pub(crate) onto: Vec<ShareCopyArg<ShareMediumArg>>,
    /// The file that will hold the scan of a paper share requested with --onto, such as dave:2=scan.txt; repeat for
    /// each page. After writing the page, the tool waits up to 10 minutes for the scan. By default the holder types the
    /// words, if there is a terminal.
    #[arg(
        long = "paper-readback",
        value_name = "HOLDER:[SET:]COPY=FILE",
        requires = "onto"
    )]
    pub(crate) paper_readbacks: Vec<ShareCopyArg<PathBuf>>,
    /// Excuse this new holder from confirming their new share. The current holders who are present sign a waiver for
    /// that holder.
    #[arg(long = "waive", value_name = "NAME")]
    pub(crate) waived: Vec<String>,
    /// For non-interactive consent: the six-word fingerprint that a new holder or an approver has read out; repeat for
    /// each. At a terminal, the tool prompts for the fingerprints.
    #[arg(long = "fingerprint", alias = "heard", value_name = "NAME=WORDS", value_parser = parse_name_and_fingerprint, requires = "passphrase_files")]
    pub(crate) heard: Vec<(String, String)>,
}

impl ReshareHolderArgs {
    /// Refuses these flags in the steps in which no holder takes a turn. `dta reshare` has the flags, but not the steps.
    fn only_with_holders(flag: clap::Arg) -> clap::Arg {
        let own = [
            "shares",
            "pages",
            "pin_files",
            "holder_keys",
            "passphrase_files",
            "new_pin_files",
            "onto",
            "paper_readbacks",
            "waived",
            "heard",
        ];
        if own.contains(&flag.get_id().as_str()) {
            flag.conflicts_with_all(ModeArgs::WITHOUT_HOLDERS)
        } else {
            flag
        }
    }
}

pub(crate) fn run(args: ReshareArgs) -> Result {
    driver::run(&args, &args.mode)
}

impl ReshareArgs {
    /// The arguments with which the guided command runs the steps. Shares and documents go to `out`.
    pub(super) fn for_steps(
        out: PathBuf,
        people: ReshareHolderArgs,
        socket: OperatorSocketArgs,
    ) -> Self {
        Self {
            plan: None,
            mode: ModeArgs::default(),
            minutes: None,
            out: Some(out),
            approvals: Vec::new(),
            people,
            socket,
        }
    }

    /// Commits the open reshare. Also returns the files written: what waived holders need, and the documents.
    /// `key_files` are those of the holders who have answered in this command.
    pub(super) fn commit_and_write(
        &self,
        open: &ChangeInProgress<ReshareProgress>,
        key_files: &[PathBuf],
    ) -> Result<(VerifiedCommit<ReshareTranscript>, Vec<PathBuf>)> {
        let committer = ChangeCommitter::prepare(self, &open.request)?;
        // The authority refuses an incomplete reshare, and reports who is missing.
        let mut files = match &open.progress.missing {
            Some(_) => Vec::new(),
            None => submit::write_waived_shares(self.out()?, &open.request, &open.progress)?,
        };

        let done = committer.commit()?;
        files.extend(committer.write(&done)?);
        update_holder_checkpoints(key_files, &done.chain)?;
        Ok((done, files))
    }
}

impl ChangeCeremony for ReshareArgs {
    type Plan = CeremonyPlan;
    type Progress = ReshareProgress;
    type Transcript = ReshareTranscript;

    const NAME: &str = "reshare";
    const UNCHANGED: &str = "the old shares are still valid";
    const DONE: &str = "The new set is current";
    const REQUEST: ArmourKind = ArmourKind::ReshareRequest;
    const DOCUMENTS: ChangeDocumentSet = ChangeDocumentSet::Reshare;
    const OPERATIONS: ChangeOperations = ChangeOperations {
        get: OperatorOp::ReshareGet {},
        commit: OperatorOp::ReshareCommit {},
        documents: OperatorOp::ResharePapers {},
        abort: OperatorOp::ReshareAbort {},
    };

    fn command(&self) -> String {
        "dta ceremony reshare".to_owned()
    }

    fn socket(&self) -> &OperatorSocketArgs {
        &self.socket
    }

    fn out(&self) -> Result<&Path> {
        self.out.as_deref().ok_or_else(|| {
            Error::new(ExitKind::Usage, "--out is needed")
                .remedy_is("name the directory for the new shares and the ceremony documents")
        })
    }

    fn minutes(&self) -> Option<u16> {
        self.minutes
    }

    fn read_plan(&self) -> Result<(CeremonyPlan, String)> {
        let path = self.plan.as_deref().ok_or_else(|| {
            Error::new(ExitKind::Usage, "a plan is needed")
                .remedy_is("name the reviewed plan, such as plan.toml")
        })?;
        let file = PlanFile::read_approved(path, &self.approvals)?;
        Ok((file.plan(is_json())?, file.text))
    }

    fn notices(plan: &CeremonyPlan) -> Vec<String> {
        plan.notices()
    }

    fn open_op(&self, plan: &CeremonyPlan, text: &str, minutes: Option<u16>) -> Result<OperatorOp> {
        Ok(OperatorOp::ReshareOpen {
            plan: text.to_owned(),
            approvals: read_approvals(&self.approvals, plan)?.all_signatures(),
            minutes,
        })
    }

    fn holders_at_keyboard(
        &self,
        plan: &CeremonyPlan,
        chain: &ManifestChain,
        is_new: bool,
    ) -> Result<HoldersAtKeyboard<'_>> {
        let people = &self.people;
        let given = people.holder_files();
        for name in &people.waived {
            check_waivable(plan, name)?;
        }
        if is_new {
            // Everybody takes their share on this machine.
            plan.sets().try_for_each(|(_, set)| check_plugins(set))?;
        }

        let flags = ShareCopyFlags {
            pin_files: &people.new_pin_files,
            onto: &people.onto,
            scans: &people.paper_readbacks,
        };
        let copies = ShareCopySettings::read(flags, plan, given.is_interactive())?;

        let queue = if given.is_interactive() {
            HolderQueue::new(&given)?
        } else {
            let present = people.gather_for(chain)?;
            if is_new {
                people.ensure_sufficient(&present, plan, chain)?;
            }
            HolderQueue::from_credentials(&given, present)
        };

        let key_owners = queue.key_owners();
        let mut holders = HoldersAtKeyboard::with_queue(&given, queue);
        holders.waived = &people.waived;
        holders.new_shares = NewShareOptions {
            copies,
            fingerprints: &people.heard,
            key_owners,
            directory: self.out()?.to_owned(),
            ..NewShareOptions::default()
        };
        Ok(holders)
    }

    fn to_holders(&self, request: ManifestChangeRequest) -> RequestToHolder {
        RequestToHolder::Reshare(request)
    }

    fn awaited(&self, open: &ChangeInProgress<ReshareProgress>) -> Vec<AwaitedHolder> {
        [
            awaited_consents(open),
            awaited_confirmations(open, &self.people),
        ]
        .concat()
    }

    fn submit(&self, answer: &[u8]) -> Result<ReshareProgress> {
        let answer = ReshareAnswer::from_armour(answer)?;
        let open = driver::require_open(self)?;
        if answer.session != open.request.session.session.session {
            let message = "this holder's answer is not for the reshare that is open";
            return Err(Error::new(ExitKind::Refused, message)
                .remedy_is("send the holder the request for the open reshare"));
        }

        Ok(submit::submit(&self.socket, &answer)?.unwrap_or(open.progress))
    }

    fn missing(progress: &ReshareProgress) -> Option<String> {
        progress.missing.clone()
    }

    fn signed(progress: ReshareProgress) -> Vec<AcceptedShare> {
        [
            progress.consented,
            progress.confirmed,
            progress.domain_confirmed,
        ]
        .concat()
    }

    fn show(request: &ManifestChangeRequest, progress: &ReshareProgress) {
        print_progress(request, progress);
    }

    fn commit(
        &self,
        open: &ChangeInProgress<ReshareProgress>,
        shares: &[PathBuf],
        key_files: &[PathBuf],
    ) -> Result {
        let (done, written) = self.commit_and_write(open, key_files)?;

        // The holders came in any order. The list follows the rosters, and ends with the documents.
        let unlock = done.chain.current().unlock.set_id();
        let mut files = [shares, &written].concat();
        files.sort_by_key(|file| {
            let name = paper::parse_path(file);
            (
                name.is_none(),
                name.map(|it| (it.set_id != unlock, it.index)),
            )
        });

        submit::print_result(&self.socket, open.request.chain.current(), &done, &files)
    }

    fn lost_reply_remedy(&self, request: &ManifestChangeRequest, _: &CeremonyPlan) -> String {
        let epoch = request.proposal.proposal.manifest.unlock.epoch();
        format!(
            "keep both the old and the new shares, and start the authority. If `dta status` shows epoch {epoch}, \
             the reshare is done, and the new shares unlock the D-TA. In that case, `dta ceremony reshare --papers \
             --out DIR` writes the ceremony documents. Otherwise nothing was changed"
        )
    }

    fn verify(
        transcript: &SignedReshareTranscript,
        chain: &ManifestChain,
        plan: &CeremonyPlan,
    ) -> Result {
        verify_reshare(ReshareDocuments {
            transcript,
            chain,
            plan,
            verifier: None,
        })?;
        Ok(())
    }
}
