//! `dta reshare`: leads the operator through a reshare, in as many runs as its people need.
//!
//! Each run works out where the reshare stands from the authority and from [the current directory](workspace), so it can
//! be killed and run again. It runs the steps of `dta ceremony reshare` and has no other power: the authority checks the
//! approvals, and each holder checks the request against their own copy of the plan.

mod completed;
mod draft;
mod handover;
mod next_steps;
mod received;
mod workspace;

use std::path::{Path, PathBuf};

use base::error::{conflict, error_chain};
use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::confirmation::{Question, confirm, is_interactive};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain, problem_error};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_diagnostic, print_wrapped};
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::change::reshare::ReshareTranscript;
use operator_protocol::operator::{OperatorOp, ReshareProgress, StatusReport};
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::temporary_holder;
use quorum::ManifestChain;
use serde_json::json;
use wire::ProblemType;

use self::completed::CompletedPlan;
use self::draft::HolderChangeArgs;
pub use self::handover::Handover;
use self::workspace::ReshareFiles;
use super::command::{ReshareArgs, ReshareHolderArgs};
use super::submit;
use crate::answers::directory;
use crate::answers::inbox::print_not_counted;
use crate::change::driver::{self, ChangeCeremony, ChangeInProgress, MAX_OPEN_MINUTES, OpenChange};
use crate::cli::approvals;
use crate::cli::plan_file::PlanFile;

type OpenReshare = ChangeInProgress<ReshareProgress>;

/// Replace holders, change how many are needed, or only renew their shares.
///
/// It starts from the current holders, threshold, recovery quorum and approvers. Run it again in the same directory until
/// it is done; you need not repeat the flags. Each run takes the approvals and answers that it finds there, and says who
/// has to do what next. While it waits for people, it exits with code 6. The old shares stay valid until you confirm the
/// last step.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta reshare --remove ben --add dave.holder.pub\n  dta reshare east --add erin.holder.pub --m 3\n  \
        dta reshare\n\n`dta ceremony reshare` runs the same steps one by one.",
    arg = cli_support::name_argument(cli_support::DTA_NAME_HELP)
)]
pub struct GuidedReshareArgs {
    #[command(flatten)]
    change: HolderChangeArgs,
    /// Commit without asking, and call no holders to this keyboard.
    #[arg(long)]
    yes: bool,
    /// Give up the reshare that is in progress. The old shares stay valid.
    #[arg(long, conflicts_with_all = ["HolderChangeArgs", "ReshareHolderArgs"])]
    cancel: bool,
    #[command(flatten)]
    pub socket: OperatorSocketArgs,
    #[command(flatten, next_help_heading = "For holders at this machine")]
    people: ReshareHolderArgs,
}

/// Runs `dta reshare`. `back_up` backs up the instance that this command has changed.
pub fn run_guided(args: GuidedReshareArgs, back_up: fn(&OperatorSocketArgs)) -> Result {
    let _lock = workspace::lock()?;
    let chain = manifest_chain(&args.socket)?;
    let files = ReshareFiles::for_next_epoch(&chain);
    let guide = GuidedReshare {
        command: command_line(&args.socket),
        next_run: command_line(&args.socket),
        steps: ReshareArgs::for_steps(files.out.clone(), args.people, args.socket),
        change: args.change,
        yes: args.yes,
        chain,
        files,
        back_up,
    };

    if args.cancel {
        guide.cancel()
    } else {
        guide.run()
    }
}

/// The shortest command that means the same D-TA.
fn command_line(socket: &OperatorSocketArgs) -> String {
    match socket.direct_path().filter(|_| socket.is_given()) {
        Some(path) => format!("dta reshare --socket {}", path.display()),
        None => format!("dta reshare{}", socket.instance.command_suffix()),
    }
}

struct GuidedReshare {
    /// `dta reshare`, for this D-TA.
    command: String,
    /// What the operator types when the people have answered.
    next_run: String,
    steps: ReshareArgs,
    change: HolderChangeArgs,
    yes: bool,
    /// The manifests when this run began.
    chain: ManifestChain,
    files: ReshareFiles,
    back_up: fn(&OperatorSocketArgs),
}

impl GuidedReshare {
    fn run(&self) -> Result {
        if !self.files.plan.exists() {
            let completed = CompletedPlan::find(&self.steps.socket, &self.chain)?;
            if let Some(completed) = &completed {
                if completed.files.request.exists() {
                    return self.resume_after_commit(completed);
                }
                if self.is_repetition(completed)? {
                    return next_steps::print_already_done(completed, &self.command);
                }
            }
            self.write_plan()?;
        }

        let (plan, mut open) = self.collect_answers()?;

        let mut key_files = Vec::new();
        if open.progress.missing.is_some() && self.are_holders_present(&open)? {
            let mut holders = self
                .steps
                .holders_at_keyboard(&plan, &open.request.chain, false)?;
            let further = holders.others_if_none_is_named();
            holders.answer(&mut self.answerable(&mut open), further)?;

            // The operator is next, and must not see the last holder's screen.
            holders.keyboard.vacate()?;
            key_files = holders.key_files;
            open = self.refresh(&open)?;
        }

        if open.progress.missing.is_some() {
            return Err(next_steps::wait_for_holders(
                &open,
                &self.files,
                &self.command,
            ));
        }
        self.commit(&open, &key_files)
    }

    /// Opens the reshare unless it is open, writes its request, and submits the answers in this directory.
    fn collect_answers(&self) -> Result<(CeremonyPlan, OpenReshare)> {
        let (plan, mut open) = self.join_or_open()?;
        if let Some(earlier) = self.files.write_request(&open.request)? {
            let text = format!(
                "the earlier request has ended, because it expired or was aborted, or the D-TA was locked or restarted. \
                 Every holder must answer the new request, and destroy any share that the earlier one gave them.{}",
                next_steps::void_share_marks(&earlier)
            );
            print_diagnostic("note: ", &text);
        }

        print_not_counted(&directory::submit_answers(&mut self.answerable(&mut open))?);
        Ok((plan, self.refresh(&open)?))
    }

    fn answerable<'a>(&'a self, open: &'a mut OpenReshare) -> OpenChange<'a, ReshareArgs> {
        OpenChange {
            change: &self.steps,
            open,
        }
    }

    /// Whether the operator has run the command once too often, rather than to begin another reshare.
    fn is_repetition(&self, completed: &CompletedPlan) -> Result<bool> {
        // A change of HSMs since then, or a lost seal key, calls for new shares.
        if completed.commit.chain.current() != self.chain.current()
            || self.steps.socket.status()?.must_keep_running
        {
            return Ok(false);
        }
        if !self.change.is_empty() {
            return Ok(self.names_change_of(completed));
        }

        if self.can_ask() {
            print_wrapped("", "The last reshare in this directory is done.");
        }
        Ok(!self.yes && !self.can_ask())
    }

    fn can_ask(&self) -> bool {
        !self.yes && is_interactive()
    }

    /// Writes the plan, once the authority has said that it would accept it.
    fn write_plan(&self) -> Result {
        if self.find_open()?.is_some() {
            let message = format!(
                "a reshare is open, but its plan is not in this directory as {}",
                self.files.plan.display()
            );
            return Err(conflict(message).remedy_is(format!(
                "continue in the directory where it began, or give it up with `{} --cancel`",
                self.command
            )));
        }

        let text = self.change.draft(&self.steps.socket, &self.chain)?;
        self.check_with_authority(&text)?;
        if self.change.is_empty() {
            confirm(
                self.yes,
                Question::ReshareUnchanged,
                "nothing was changed; `dta reshare --help` shows how to replace a holder",
            )?;
        }
        Ok(files::create(
            &self.files.plan,
            text.as_bytes(),
            FileVisibility::Public,
        )?)
    }

    fn check_with_authority(&self, text: &str) -> Result {
        let plan = text.to_owned();
        let _: StatusReport = self.steps.socket.call(OperatorOp::ReshareCheck { plan })?;
        Ok(())
    }

    fn find_open(&self) -> Result<Option<OpenReshare>> {
        driver::find_open::<ReshareArgs>(&self.steps.socket).map_err(|error| match error.exit() {
            ExitKind::Sealed => error.remedy_is(
                "have the current holders unlock it with `dta unlock` and their old shares, or ask them with \
                 `dta unlock --remote-holders`. Then run this command again",
            ),
            _ => error,
        })
    }

    /// The reshare of the plan in this directory. Opens it if it is not open, and its approvers have signed.
    fn join_or_open(&self) -> Result<(CeremonyPlan, OpenReshare)> {
        let shown = self.files.plan.display();
        if let Some(open) = self.find_open()? {
            let file = PlanFile::read(&self.files.plan)?.matching_request(&open.request.plan);
            open.request.compare_plan(&file.text).map_err(|mismatch| {
                let message = format!(
                    "{shown} is not the plan of the open reshare: line {} differs",
                    mismatch.line
                );
                self.with_way_out(conflict(message), "put the reviewed plan back")
            })?;
            return Ok((self.parse_plan(&file)?, open));
        }

        let (mut approvals, mut refused) = approvals::find(Path::new("."))?;
        let file = PlanFile::read_approved(&self.files.plan, &[".".into()])?;
        let plan = self.parse_plan(&file)?;
        self.check_with_authority(&file.text)
            .map_err(|error| self.with_way_out(error, &format!("correct {shown}")))?;
        next_steps::print_plan(&plan, self.chain.current(), &self.files);

        received::drop_other_ceremonies(&mut approvals, &plan);
        let approved = match VerifiedApprovals::check(&plan, approvals) {
            Ok(approved) => approved,
            Err(too_few) => {
                refused.extend(too_few.bad.iter().map(ToString::to_string));
                print_not_counted(&refused);
                return Err(next_steps::wait_for_approvers(&plan, &too_few, self));
            }
        };
        refused.extend(approved.rejected().iter().map(ToString::to_string));
        print_not_counted(&refused);

        let opening = OperatorOp::ReshareOpen {
            plan: file.text.clone(),
            approvals: approved.all_signatures(),
            minutes: Some(MAX_OPEN_MINUTES),
        };
        let open = driver::open_change::<ReshareArgs>(&self.steps.socket, opening, &file.text)?;
        Ok((plan, open))
    }

    /// Parses the plan, and refuses flags that ask for a different change.
    fn parse_plan(&self, file: &PlanFile<'_>) -> Result<CeremonyPlan> {
        let shown = self.files.plan.display();
        let plan = file
            .plan(is_json())
            .map_err(|error| self.with_way_out(error, &format!("correct {shown}")))?;

        if self.change.is_empty() || self.change.matches(&plan, self.chain.current())? {
            return Ok(plan);
        }
        let message = format!(
            "these flags differ from the reshare that is in progress in {shown} ({})",
            next_steps::describe_changes(&plan, self.chain.current()).join(". ")
        );
        Err(self.with_way_out(
            conflict(message),
            &format!("continue it with `{}`", self.command),
        ))
    }

    fn with_way_out(&self, error: Error, otherwise: &str) -> Error {
        error.remedy_is(format!(
            "{otherwise}, or give this reshare up with `{} --cancel` and begin again",
            self.command
        ))
    }

    /// The same reshare with its latest answers. Its request changes when a holder has sent a one-time key.
    fn refresh(&self, before: &OpenReshare) -> Result<OpenReshare> {
        let open = driver::refresh(&self.steps, before)?;
        self.files.write_request(&open.request)?;
        Ok(open)
    }

    fn are_holders_present(&self, open: &OpenReshare) -> Result<bool> {
        let people = &self.steps.people;
        if !people.holder_files().is_empty() {
            return Ok(true);
        }

        if self.can_ask() {
            next_steps::print_missing_holders(open);
            if terminal_io::ask_yes("Is any of them here, to answer at this keyboard?")? {
                return Ok(true);
            }
        }
        if !people.waived.is_empty() {
            return Err(cli_support::ignored_args::error(
                "--waive",
                "unless holders consent at this machine",
            ));
        }
        Ok(false)
    }

    /// `key_files` are those of the holders who have answered at this machine.
    fn commit(&self, open: &OpenReshare, key_files: &[PathBuf]) -> Result {
        next_steps::print_ready(open);
        confirm(
            self.yes,
            Question::CommitReshare,
            &format!(
                "nothing was changed; run `{0}` to be asked again, or `{0} --cancel` to give the reshare up",
                self.command
            ),
        )?;

        // The question may have been open for long, and a commit takes whichever reshare is open.
        let open = self.refresh(open)?;
        let (commit, written) = self.steps.commit_and_write(&open, key_files)?;

        let files = self.files.shares_and_documents(written);
        submit::print_result(&self.steps.socket, self.chain.current(), &commit, &files)
            .map_err(|error| self.with_last_run(error))?;
        self.finish(&self.files, &commit.reply.papers.transcript.transcript)
    }

    fn resume_after_commit(&self, completed: &CompletedPlan) -> Result {
        print_wrapped(
            "",
            "An earlier run has committed the reshare, and did not finish it. This run does.",
        );
        let written = completed.write_documents()?;

        let files = completed.files.shares_and_documents(written);
        let CompletedPlan { before, commit, .. } = completed;
        let names_next_change = !self.change.is_empty() && !self.names_change_of(completed);

        // Only the next reshare destroys a key that an earlier release has left. The authority opens none past another key.
        if let Err(error) = submit::print_result(&self.steps.socket, before, commit, &files)
            && !names_next_change
        {
            return Err(self.with_last_run(error));
        }
        self.finish(&completed.files, &commit.reply.papers.transcript.transcript)?;

        // Success would tell the operator that the holder whom these flags remove is gone.
        if names_next_change {
            return Err(conflict(
                "the earlier reshare is finished, but the change that these flags name has not begun",
            )
            .remedy_is("run the same command again"));
        }
        Ok(())
    }

    fn names_change_of(&self, completed: &CompletedPlan) -> bool {
        let matches = self.change.matches(&completed.plan, &completed.before);
        matches.unwrap_or(false)
    }

    fn with_last_run(&self, error: Error) -> Error {
        let remedy = format!(
            "{}. Then run `{}` again",
            error.remedy().unwrap_or_default(),
            self.command
        );
        error.remedy_is(remedy)
    }

    fn finish(&self, files: &ReshareFiles, transcript: &ReshareTranscript) -> Result {
        (self.back_up)(&self.steps.socket);

        // The commit stands, so an untidy directory is only a warning.
        if let Err(error) = received::used_by(transcript).and_then(|used| files.archive(&used)) {
            print_diagnostic("warning: ", &error_chain(&error));
        }
        directory::remove_request(&files.request)
    }

    fn cancel(&self) -> Result {
        let was_agreed = self.withdraw_agreement()?;

        // Holders destroy their new shares on our word. So the authority is asked even if it is sealed, because it refuses
        // while a failed commit may still take effect.
        let socket = &self.steps.socket;
        let was_open = match socket.try_call::<StatusReport>(OperatorOp::ReshareAbort {})? {
            Ok(_) => true,
            Err(problem)
                if matches!(problem.kind(), ProblemType::NotFound | ProblemType::Sealed) =>
            {
                false
            }
            Err(problem) => {
                return Err(problem_error(problem)
                    .context("nothing was cancelled, so the holders keep both their old and their new shares"));
            }
        };

        let chain = manifest_chain(socket)?;
        if ReshareFiles::for_current_epoch(&chain).request.exists() && !was_open {
            return Err(conflict(
                "the reshare is already committed, so the holders need their new shares",
            )
            .remedy_is(format!("run `{}` to finish it", self.command)));
        }

        let has_dealt = was_open || self.files.request.exists();
        let request = directory::read_request(&self.files.request).ok().flatten();
        directory::remove_request(&self.files.request)?;
        let plan = self.files.set_plan_aside()?;
        if !was_open && !was_agreed && plan.is_none() {
            return Err(
                conflict("no reshare is in progress, so nothing was cancelled")
                    .remedy_is("`dta status` shows the current holders"),
            );
        }

        if is_json() {
            return print_json(&json!({ "cancelled": true, "plan": plan }));
        }

        // Holders may still have the shares of the epoch before, so "old" and "new" could mean the wrong ones.
        let epoch = chain.current().unlock.epoch().number();
        let mut outcome =
            format!("The reshare is cancelled, and the shares of epoch {epoch} stay valid.");
        if has_dealt {
            outcome += &format!(" Holders destroy only a share of epoch {}.", epoch + 1);
            outcome.extend(request.as_ref().map(next_steps::void_share_marks));
        }
        print_wrapped("", &outcome);
        if let Some(plan) = plan {
            print_wrapped("", &format!("Its plan is now {}.", plan.display()));
        }

        // Another `dta reshare` would start from the temporary holder, and so keep that holder.
        if temporary_holder::is_in(chain.current()) {
            print_wrapped(
                "Next: ",
                "run `dta init NAME` in this directory, and name the people again.",
            );
        }
        Ok(())
    }
}
