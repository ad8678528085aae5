//! The guided reshare with which `dta init` hands a new D-TA over from its temporary holder to the real ones.

use std::path::{Path, PathBuf};

use base::Result;
use base::files::{self, FileVisibility};
use cli_support::confirmation::{Question, confirm};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use holder::HolderAgreement;
use holder::reshare::{ProposedReshare, review_proposal, verify_reshare_session};
use holder::session::HolderCheckpointFile;
use operator_protocol::plan::CeremonyPlan;
use operator_protocol::temporary_holder;
use quorum::ManifestChain;

use super::completed::CompletedPlan;
use super::draft::HolderChangeArgs;
use super::workspace::{self, ReshareFiles};
use super::{GuidedReshare, OpenReshare, command_line, next_steps};
use crate::change::off_site_backup::OffSiteArgs;
use crate::change::reshare::command::{ReshareArgs, ReshareHolderArgs};
use crate::change::reshare::submit;
use crate::cli::backup::DRILL_NEXT;
use crate::keys::sharefile;
use crate::terminal::screens;

/// A D-TA without customers has nothing to lose, so its temporary seal key is destroyed at once.
const AT_ONCE: OffSiteArgs = OffSiteArgs {
    without_off_site_backup: true,
};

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

    /// Turns the plan of an initial key ceremony into that of the handover.
    pub fn write_plan(&self, text: &str) -> Result {
        let reshare = self.reshare()?;
        let text = format!(
            "# The manifest of the temporary holder, whom the people of this plan replace.\nsucceeds = \"{}\"\n\n{text}",
            reshare.chain.current().hash()
        );
        reshare.check_with_authority(&text)?;
        Ok(files::create(
            &reshare.files.plan,
            text.as_bytes(),
            FileVisibility::Public,
        )?)
    }

    /// Takes the approvals and answers that have arrived, and commits if nobody is missing. The files are the temporary
    /// holder's.
    pub fn advance(&self, key: &Path, passphrase: &Path, share: &Path) -> Result {
        let _lock = workspace::lock()?;
        let reshare = self.reshare()?;
        let (plan, mut open) = reshare.collect_answers()?;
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
        let clearance = AT_ONCE.clear_commit(&reshare.steps.socket)?;
        let open = reshare.refresh(&open)?;
        reshare.steps.commit_and_write(&open, clearance).map(drop)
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

        completed.write_documents(socket)?;
        let manifest = completed.commit.chain.current();
        if let Some(error) = AT_ONCE
            .retire_keys(socket, &completed.before, manifest)
            .failure
        {
            let remedy = format!(
                "fix what `dta doctor` reports, and run `{}` again",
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
        cli_support::fingerprint::print_hash("manifest  ", manifest.hash().as_bytes());
        cli_support::fingerprint::print_hash("transcript", transcript.hash().as_bytes());
        reshare.finish(&completed.files, &transcript.transcript)
    }

    fn reshare(&self) -> Result<GuidedReshare> {
        let socket = OperatorSocketArgs::from_path(self.socket.to_owned());
        let chain = manifest_chain(&socket)?;
        let files = ReshareFiles::for_next_epoch(&chain);
        Ok(GuidedReshare {
            command: command_line(&socket),
            next_run: self.next_run.to_owned(),
            steps: ReshareArgs::for_steps(
                files.out.clone(),
                AT_ONCE,
                ReshareHolderArgs::default(),
                socket,
            ),
            change: HolderChangeArgs::default(),
            yes: self.yes,
            chain,
            files,
            // `dta init` makes the backup.
            back_up: || {},
        })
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
    submit::submit(socket, &agreed.answer(&[])?).map(drop)
}
