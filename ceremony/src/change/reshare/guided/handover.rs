//! The guided reshare with which `dta init` hands a new D-TA over from its temporary holder to the real ones.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::{failed, refused};
use base::files::{self, FileVisibility};
use cli_support::Instance;
use cli_support::confirmation::{Question, confirm};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use holder::HolderAgreement;
use holder::plan_approval::is_same_but_for_formatting;
use holder::reshare::{ProposedReshare, review_proposal, verify_reshare_session};
use holder::session::HolderCheckpointFile;
use operator_protocol::plan::{CeremonyPlan, parse_plan};
use operator_protocol::temporary_holder;
use quorum::ManifestChain;

use super::completed::CompletedPlan;
use super::draft::HolderChangeArgs;
use super::workspace::{self, ReshareFiles};
use super::{GuidedReshare, OpenReshare, command_line, next_steps};
use crate::change::reshare::command::{ReshareArgs, ReshareHolderArgs};
use crate::change::reshare::submit;
use crate::cli::backup::DRILL_NEXT;
use crate::cli::plan_file::PlanFile;
use crate::keys::sharefile;
use crate::terminal::screens;

/// The handover of one unlocked D-TA, in the current directory.
pub struct Handover<'a> {
    pub socket: &'a Path,
    /// What the operator types for the next run.
    pub next_run: &'a str,
    /// Commit without asking.
    pub yes: bool,
}

impl Handover<'_> {
    /// Where the plan is, for the D-TA whose current manifest is the temporary one.
    #[must_use]
    pub fn plan_file(chain: &ManifestChain) -> PathBuf {
        ReshareFiles::for_next_epoch(chain).plan
    }

    /// Where the plan that root has agreed to is kept, until the handover is over or cancelled.
    #[must_use]
    pub fn agreed_plan_file(instance: &Instance) -> PathBuf {
        instance.etc("handover.plan")
    }

    /// Turns the `agreed` plan into that of the handover, and writes it for the people unless it exists. Returns its text.
    pub fn write_plan(&self, agreed: &str) -> Result<String> {
        let reshare = self.reshare()?;
        let text = match parse_plan(agreed).is_ok_and(|plan| plan.succeeds.is_some()) {
            true => agreed.to_owned(),
            false => format!(
                "# The manifest of the temporary holder, whom the people of this plan replace.\nsucceeds = \"{}\"\n\n{agreed}",
                reshare.chain.current().hash()
            ),
        };

        let file = &reshare.files.plan;
        if file.exists() {
            reshare.ensure_agreed(&PlanFile::read(file)?.text, &text)?;
        } else {
            reshare.check_with_authority(&text).map_err(|error| {
                error.remedy_is(format!(
                    "run `{} --cancel`, and begin again with a corrected plan",
                    reshare.command
                ))
            })?;
            files::create(file, text.as_bytes(), FileVisibility::Public)?;
        }
        Ok(text)
    }

    /// Takes the approvals and answers that have arrived, and commits if nobody is missing. `agreed` is the text from
    /// [`Self::write_plan`], and the files are the temporary holder's.
    pub fn advance(&self, agreed: &str, key: &Path, passphrase: &Path, share: &Path) -> Result {
        let _lock = workspace::lock()?;
        let reshare = self.reshare()?;
        let (plan, mut open) = reshare.collect_answers()?;

        // The file may have changed since it was compared. The authority's copy is the one that is signed and committed.
        reshare.ensure_agreed(&open.request.plan, agreed)?;
        if open.progress.consented.is_empty() {
            consent(&reshare.steps.socket, &plan, &open, key, passphrase, share)?;
            open = reshare.refresh(&open)?;
        }
        if open.progress.missing.is_some() {
            return Err(next_steps::wait_for_holders(
                &open,
                &reshare.files,
                self.next_run,
            ));
        }

        next_steps::print_ready(&open);
        let declined = format!(
            "nothing was changed; run `{}` to be asked again",
            self.next_run
        );
        confirm(self.yes, Question::CommitReshare, &declined)?;

        // The question may have been open for long, and a commit takes whichever reshare is open.
        let open = reshare.refresh(&open)?;
        reshare.steps.commit_and_write(&open, &[]).map(drop)
    }

    /// Does what is left after the commit, in this run or an earlier one. Fails while the temporary seal key exists.
    pub fn finish(&self) -> Result {
        let _lock = workspace::lock()?;
        let reshare = self.reshare()?;
        let socket = &reshare.steps.socket;

        // The plan of a later reshare is not ours to finish, and neither is its key.
        let is_unfinished = ReshareFiles::for_current_epoch(&reshare.chain)
            .request
            .exists();
        let completed = is_unfinished.then(|| CompletedPlan::find(socket, &reshare.chain));
        let Some(completed) = completed.transpose()?.flatten() else {
            return Ok(());
        };
        if !temporary_holder::is_in(&completed.before) {
            return Ok(());
        }

        completed.write_documents()?;
        let manifest = completed.commit.chain.current();
        if let Err(error) = completed.commit.ensure_keys_destroyed(&completed.before) {
            let remedy = format!(
                "fix what `dta doctor` reports, and run `{}` again a minute later",
                self.next_run
            );
            return Err(error
                .context(
                    "the real holders have their shares, but the temporary share is not void yet",
                )
                .remedy_is(remedy));
        }

        let transcript = &completed.commit.reply.papers.transcript;
        let mut done = format!(
            "\nFrom now on {} holders unlock the D-TA, and the temporary share is void. The records of that are in {}.",
            manifest.unlock.threshold(),
            completed.files.out.display()
        );
        if manifest.domain.is_some() {
            done += &format!(" Next, {DRILL_NEXT}");
        }
        cli_support::terminal_io::print_wrapped("", &done);
        reshare.finish(&completed.files, &transcript.transcript)
    }

    fn reshare(&self) -> Result<GuidedReshare> {
        let socket = OperatorSocketArgs::from_path(self.socket.to_owned());
        let chain = manifest_chain(&socket)?;
        let files = ReshareFiles::for_next_epoch(&chain);
        Ok(GuidedReshare {
            command: command_line(&socket),
            next_run: self.next_run.to_owned(),
            steps: ReshareArgs::for_steps(files.out.clone(), ReshareHolderArgs::default(), socket),
            change: HolderChangeArgs::default(),
            yes: self.yes,
            chain,
            files,
            // `dta init` makes the backup.
            back_up: |_| {},
        })
    }
}

impl GuidedReshare {
    fn ensure_agreed(&self, text: &str, agreed: &str) -> Result {
        if is_same_but_for_formatting(text, agreed) {
            return Ok(());
        }
        let message = format!(
            "{} is not the plan that you agreed to, so nothing was signed",
            self.files.plan.display()
        );
        Err(self.with_way_out(
            refused(message),
            "find out who changed it. Then remove it, so that the next run writes the agreed plan again",
        ))
    }

    /// Forgets the agreed plan of a handover, so that `dta init` asks again. Returns whether there was one.
    pub(super) fn withdraw_agreement(&self) -> Result<bool> {
        let instance = self.steps.socket.instance()?;
        let Some(instance) = instance.filter(|_| temporary_holder::is_in(self.chain.current()))
        else {
            return Ok(false);
        };

        let file = Handover::agreed_plan_file(&instance);
        match std::fs::remove_file(&file) {
            Ok(()) => Ok(true),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
            Err(error) => Err(failed(format!("cannot remove {}: {error}", file.display()))
                .remedy_is("run this command as root, who has agreed to that plan")),
        }
    }
}

/// Gives the temporary holder's consent. The operator has agreed to the plan already.
fn consent(
    socket: &OperatorSocketArgs,
    plan: &CeremonyPlan,
    open: &OpenReshare,
    key: &Path,
    passphrase: &Path,
    share: &Path,
) -> Result {
    let key = screens::open_key(key, Some(passphrase))?;
    let share = sharefile::decrypt_file(share, &key)?.without_pin()?;
    let request = &open.request;

    let seen = HolderCheckpointFile::default();
    let session =
        verify_reshare_session(request, &key, Some(&share), &seen, screens::wall_clock())?;
    let proposed = ProposedReshare {
        request,
        plan,
        reviewed: &review_proposal(request.unverified_proposal(plan))?,
    };
    let role = proposed.role_of(session, &[])?.confirm(&[])?;

    let agreed = HolderAgreement::ask(&key, &role, |_, _| Ok::<_, base::Error>(()))?;
    submit::submit(socket, &agreed.answer(&[], None)?).map(drop)
}
