//! A reshare with some or all of the holders at one terminal.
//!
//! If no reshare is open, this opens one and either commits or aborts it. If one is open, the holders present add their
//! answers to the remote ones. It is committed once none is missing.
//!
//! Each holder does their whole part in one turn. The numbered steps keep the order of the printed script: first every
//! consent, then the new shares by their sets and numbers.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use base::{Error, ExitKind, Result};
use cli_support::operator_client::manifest_chain;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{EchoOffGuard, print_diagnostic, print_wrapped};
use holder::key_fingerprint::ClaimedKeyOwner;
use holder::reshare::{
    EARLIER_ONE_TIME_KEY_WARNING, ProposedReshare, ReshareRole, verify_reshare_session,
};
use operator_protocol::change::reshare::{
    ConfirmationWaiver, HolderSetChange, ReshareAnswer, check_waivable,
};
use operator_protocol::change::{ChangePlan, ManifestChangeRequest};
use operator_protocol::operator::{DestroyedKey, OperatorOp, ReshareProgress};
use operator_protocol::plan::CeremonyPlan;
use quorum::{Holder, ManifestChain, SetKind};
use serde_json::json;

use super::attendance::has_confirmed;
use super::cleanup::{FailedReshare, ReshareOpener};
use super::command::ReshareArgs;
use super::fingerprint_check::confirm_fingerprints;
use super::new_share::{choose_pins, keep_share_message, take_shares};
use super::progress::print_progress;
use super::{review_proposal, steps, submit};
use crate::change::completion::ChangeCommitter;
use crate::change::driver::{
    ChangeCeremony, ChangeInProgress, InPersonStart, MAX_OPEN_MINUTES, print_still_open,
};
use crate::change::outputs::{ChangeDocumentSet, create_directory, update_holder_checkpoints};
use crate::change::progress_display::StepPrinter;
use crate::cli::plan_file::{PlanFile, print_notices};
use crate::cli::share_args::{HolderQueue, PresentHolder};
use crate::cli::share_copy_args::ShareCopySettings;
use crate::keys::sharefile::DecryptedShare;
use crate::keys::{HolderSecrets, check_plugins, paper};
use crate::terminal::keyboard::SharedKeyboard;
use crate::terminal::{EchoTarget, HolderAgreement, HolderTurn, screens};
use crate::unlock::HolderCheckpointStore;

pub(super) fn run(args: &ReshareArgs) -> Result {
    let _quiet = args.is_interactive().then(EchoOffGuard::begin);
    let path = args.plan()?;
    let out = args.out()?;
    let file = PlanFile::read_approved(path, &args.approvals)?;
    let plan = file.plan(is_json())?;
    let text = file.text;

    let opening = || args.open_op(&plan, &text, args.minutes.or(Some(MAX_OPEN_MINUTES)));
    let start = InPersonStart::find(args, &text, opening)?;
    let before = start.progress();
    if before.is_some() && args.minutes.is_some() {
        return Err(cli_support::ignored_args::error(
            "--minutes",
            "for a reshare that is open already",
        ));
    }

    let chain = manifest_chain(&args.socket)?;
    plan.check_against(chain.current())?;

    // A file in the way must not show only after the commit.
    ChangeDocumentSet::Reshare.ensure_absent(out, &chain)?;
    for name in &args.people.waived {
        check_waivable(&plan, name)?;
    }
    if before.is_none() {
        // Everybody takes their share on this machine.
        plan.sets().try_for_each(|(_, set)| check_plugins(set))?;

        // A failing off-site backup must not show only after everybody's turn.
        args.off_site.clear_commit(&args.socket)?;
        args.off_site.release_kept_keys(&args.socket)?;
    }

    print_notices(&plan.notices());

    let copies = ShareCopySettings::read(args.people.copy_options(), &plan, args.is_interactive())?;
    let opener = before.map_or(ReshareOpener::ThisCommand, |_| {
        ReshareOpener::EarlierCommand
    });
    let queue = args.arrivals(&plan, &chain, opener)?;

    let directory = (!out.exists()).then_some(out);
    create_directory(out)?;
    let ChangeInProgress { request, progress } = start.open(args, &text)?;

    let mut side_effects = ReshareSideEffects::default();
    let perform = || {
        let proposed = ProposedReshare {
            request: &request,
            plan: &plan,
            reviewed: &review_proposal(request.unverified_proposal(&plan))?,
        };

        // More old holders may be present than are needed.
        let needed = usize::from(chain.current().unlock.threshold().m());
        let mut consents = args.people.shares.len() + args.people.pages.len();
        if args.calls_holders(opener) {
            consents = consents.max(needed.saturating_sub(progress.consented.len()));
        }
        let total = steps::sequence(&plan, chain.current()).len() - needed + consents;

        let is_done = |(kind, holder, _): &EncryptedShareSlot<'_>| {
            args.is_interactive() && has_confirmed(&progress, *kind, holder.name.as_str())
        };
        let slots: VecDeque<_> = request
            .encrypted_shares()
            .filter(|slot| !is_done(slot))
            .collect();

        let mut ceremony = InPersonReshare {
            args,
            proposed,
            opener,
            progress,
            keyboard: SharedKeyboard::default(),
            copies,
            out,
            named: queue.key_owners(),
            key_files: Vec::new(),
            consents_due: consents,
            unreported: slots,
            taken: Vec::new(),
            waivers: Vec::new(),
            steps: StepPrinter::new(total, args.shows_screens()),
            side_effects: &mut side_effects,
        };
        ceremony.perform(queue)
    };

    perform().map_err(|error| {
        // The holders have done their part, and need not come again.
        if side_effects.awaits_off_site_backup {
            let note = format!(
                "the reshare stays open with all its answers. Finish it with `dta ceremony reshare --commit --out {}`.",
                base::paths::shell_quote(out)
            );
            print_diagnostic("note: ", &note);
            return error;
        }
        if side_effects.is_committed {
            return error;
        }

        if opener == ReshareOpener::EarlierCommand {
            print_still_open(args, |it| {
                [it.consented, it.confirmed, it.domain_confirmed].concat()
            });
        }

        let failed = FailedReshare {
            socket: &args.socket,
            request: &request,
            opener,
            commit_requested: side_effects.commit_requested,
            files: &side_effects.files,
            directory,
        };
        failed.clean_up(error)
    })
}

/// Lets the holders who are present answer an open reshare, which stays open. Returns the key files of those who have.
pub(super) fn add_answers(
    args: &ReshareArgs,
    plan: &CeremonyPlan,
    open: &ChangeInProgress<ReshareProgress>,
) -> Result<Vec<PathBuf>> {
    let _quiet = args.is_interactive().then(EchoOffGuard::begin);
    let ChangeInProgress { request, progress } = open;
    for name in &args.people.waived {
        check_waivable(plan, name)?;
    }

    let opener = ReshareOpener::EarlierCommand;
    let copies = ShareCopySettings::read(args.people.copy_options(), plan, args.is_interactive())?;
    let queue = args.arrivals(plan, &request.chain, opener)?;
    create_directory(args.out()?)?;

    let mut ceremony = InPersonReshare {
        args,
        proposed: ProposedReshare {
            request,
            plan,
            reviewed: &review_proposal(request.unverified_proposal(plan))?,
        },
        opener,
        progress: progress.clone(),
        keyboard: SharedKeyboard::default(),
        copies,
        out: args.out()?,
        named: queue.key_owners(),
        key_files: Vec::new(),
        consents_due: 0,
        unreported: request
            .encrypted_shares()
            .filter(|(kind, holder, _)| !has_confirmed(progress, *kind, holder.name.as_str()))
            .collect(),
        taken: Vec::new(),
        waivers: Vec::new(),
        // The numbers of the printed script mean nothing in a reshare that takes several runs.
        steps: StepPrinter::new(0, false),
        side_effects: &mut ReshareSideEffects::default(),
    };
    ceremony.take_turns(queue)?;

    // The operator is next, and must not see the last holder's screen.
    ceremony.keyboard.vacate()?;
    Ok(ceremony.key_files)
}

impl ReshareArgs {
    fn turn(&self) -> HolderTurn {
        self.people.holder_files().turn(EchoTarget::Nowhere)
    }

    /// Whether to prompt. Then only non-secret answers are echoed, because a holder may type the next PIN while the last
    /// is still being processed.
    fn is_interactive(&self) -> bool {
        self.turn() == HolderTurn::AtTerminal
    }

    /// Whether to show screens. With `--json` they appear only when prompting, separately from the result.
    fn shows_screens(&self) -> bool {
        !is_json() || self.is_interactive()
    }

    /// Whether to call holders whom the command line does not name.
    fn calls_holders(&self, opener: ReshareOpener) -> bool {
        self.is_interactive()
            && (opener == ReshareOpener::ThisCommand || self.people.nobody_is_named())
    }

    /// The holders on the command line. A script's files are decrypted and validated before the reshare is opened, so
    /// that a mistake costs nothing.
    fn arrivals(
        &self,
        plan: &CeremonyPlan,
        chain: &ManifestChain,
        opener: ReshareOpener,
    ) -> Result<HolderQueue<'_>> {
        let given = self.people.holder_files();
        if self.is_interactive() {
            return HolderQueue::new(&given);
        }

        if self.shows_screens() {
            print_wrapped("", "By presenting an old share, you consent to this:");
            for change in HolderSetChange::planned(plan, chain.current()) {
                print_wrapped("  ", &change.to_string());
            }
        }

        let present = self.people.gather_for(chain)?;
        if opener == ReshareOpener::ThisCommand {
            present.ensure_sufficient(&self.people, plan, chain)?;
        }
        Ok(HolderQueue::from_credentials(&given, present))
    }
}

/// A new holder's place in a set, and the share that the authority has encrypted for it.
type EncryptedShareSlot<'a> = (SetKind, &'a Holder, &'a str);

/// What has to be cleaned up if the reshare fails.
#[derive(Default)]
struct ReshareSideEffects {
    files: Vec<PathBuf>,
    awaits_off_site_backup: bool,
    commit_requested: bool,
    is_committed: bool,
}

pub(super) struct InPersonReshare<'a> {
    pub(super) args: &'a ReshareArgs,
    pub(super) proposed: ProposedReshare<'a>,
    pub(super) opener: ReshareOpener,
    /// The answers that the authority has, from here and from elsewhere.
    pub(super) progress: ReshareProgress,
    pub(super) keyboard: SharedKeyboard,
    copies: ShareCopySettings,
    out: &'a Path,
    /// The holders whose key files a script has passed.
    named: Vec<ClaimedKeyOwner>,
    /// The key files of the holders who have had a turn.
    key_files: Vec<PathBuf>,
    /// How many old holders are still expected to consent here.
    consents_due: usize,
    /// The slots whose step is still to come.
    unreported: VecDeque<EncryptedShareSlot<'a>>,
    /// The slots whose shares were taken here.
    taken: Vec<(SetKind, Holder)>,
    waivers: Vec<ConfirmationWaiver>,
    steps: StepPrinter,
    side_effects: &'a mut ReshareSideEffects,
}

impl InPersonReshare<'_> {
    fn perform(&mut self, queue: HolderQueue<'_>) -> Result {
        let ProposedReshare { plan, reviewed, .. } = self.proposed;
        self.print_deadline();

        let set = &reviewed.manifest().unlock;
        self.steps
            .print_step(steps::proposal(plan, set.set_id(), set.epoch()));
        for change in reviewed.changes() {
            self.steps.print_step(steps::change(&change));
        }

        self.take_turns(queue)?;
        match &self.progress.missing {
            None => self.commit(),
            Some(missing) if self.opener == ReshareOpener::ThisCommand => {
                let remedy =
                    "run it again when everybody can come; for remote holders, use --open first";
                Err(Error::new(ExitKind::Conflict, missing.as_str()).remedy_is(remedy))
            }
            Some(_) if self.key_files.is_empty() => {
                let message = "none of the holders present has a share to present or to confirm in this reshare";
                let remedy = "pass --holder-key for a new holder, or --share and --holder-key for an old one";
                Err(Error::new(ExitKind::Usage, message).remedy_is(remedy))
            }
            Some(_) => self.leave_open(),
        }
    }

    /// Gives a turn to the holders on the command line, and then to those who are called.
    fn take_turns(&mut self, mut queue: HolderQueue<'_>) -> Result {
        while let Some(PresentHolder {
            key_file,
            key,
            share,
        }) = queue.next_holder(&mut self.keyboard)?
        {
            self.run_turn(&key_file, &key, share.as_ref().map(|(_, share)| share))?;
        }
        if self.args.calls_holders(self.opener) {
            self.call_old_holders()?;
            self.call_new_holders()?;
        }

        self.report_rest()
    }

    fn print_deadline(&self) {
        if self.args.shows_screens() {
            let until = self.proposed.request.session.session.expires;
            let text = format!(
                "The reshare is open until {until} at the latest; nothing changes before its last step."
            );
            print_wrapped("", &text);
        }

        if self.opener == ReshareOpener::EarlierCommand && self.args.calls_holders(self.opener) {
            print_wrapped(
                "",
                "This reshare is already open. Answers given at this terminal are added to the remote holders' answers.",
            );
        }
    }

    /// One holder's turn. With `share`, the holder consents and signs the waivers. A new holder takes every new share.
    pub(super) fn run_turn(
        &mut self,
        key_file: &Path,
        key: &HolderSecrets,
        share: Option<&DecryptedShare>,
    ) -> Result {
        let checkpoint_file = HolderCheckpointStore::for_key(key_file, None);
        let seen = checkpoint_file.load()?;

        // Only a holder who presents an old share can waive a new holder's confirmation.
        let waived = if share.is_some() {
            self.waived_names()
        } else {
            Vec::new()
        };

        let vetted = verify_reshare_session(
            self.proposed.request,
            key,
            share,
            &seen,
            screens::wall_clock(),
        )?;

        let unconfirmed = self.proposed.role_of(vetted, &waived)?;

        // The operator wrote the plan, and could have put another key under a new holder's name.
        let mut part = confirm_fingerprints(
            unconfirmed,
            self.args.turn(),
            &self.args.people.heard,
            &self.named,
        )?;
        part.new_slots
            .retain(|(kind, holder)| self.is_pending(*kind, holder));
        part.supplies_one_time_key &= !part.new_slots.is_empty();
        if part.is_empty() {
            return Ok(());
        }

        let agreed = self.args.turn().take(key, &part)?;
        self.key_files.push(key_file.to_owned());
        self.prepare_shares(&agreed)?;

        let fetched = part
            .supplies_one_time_key
            .then(|| self.fetch_shares(&agreed))
            .transpose()?;
        let request = fetched.as_ref().unwrap_or(self.proposed.request);

        let earlier = self.side_effects.files.len();
        let read_back = take_shares(
            &agreed,
            request,
            &checkpoint_file,
            self.out,
            &self.copies,
            &mut self.side_effects.files,
        )?;

        // The holder confirms the copies as they were read back, so a bad medium shows before the commit.
        let mut answer = agreed.answer(&read_back)?;
        self.waivers.append(&mut answer.waivers);
        self.submit(&answer)?;
        if self.args.is_interactive() {
            self.print_shares_to_keep(key, &self.side_effects.files[earlier..]);
        }

        self.taken.extend(
            part.new_slots
                .iter()
                .map(|(kind, holder)| (*kind, (*holder).clone())),
        );
        if share.is_some() {
            self.consents_due = self.consents_due.saturating_sub(1);
            self.steps.print_step(steps::consent(key.name()));
        }
        if self.consents_due == 0 {
            self.report_taken();
        }
        Ok(())
    }

    /// The holder leaves before the commit, so the old share may remain the valid one.
    fn print_shares_to_keep(&self, key: &HolderSecrets, new_files: &[PathBuf]) {
        for file in new_files {
            print_wrapped("", &keep_share_message(file));
        }

        let in_force = self.proposed.request.chain.current();
        let dealt = self.proposed.reviewed.newly_dealt_sets();
        let mut replaced = dealt.iter().filter_map(|(kind, _)| in_force.set(*kind));
        if replaced.any(|set| set.holder_by_key(&key.public().sign_key).is_some()) {
            let text = "Keep your old share until the operator says that the reshare is done.";
            print_wrapped("", text);
        }
    }

    /// The names of the new holders whom the old holders are asked to waive.
    fn waived_names(&self) -> Vec<String> {
        let is_waived = |(kind, holder, _): &&EncryptedShareSlot<'_>| {
            self.args.people.waives(*kind, holder.name.as_str())
        };
        let waived = self.unreported.iter().filter(is_waived);
        waived
            .map(|(_, holder, _)| holder.name.to_string())
            .collect()
    }

    /// Whether nobody has taken this slot's share yet.
    fn is_pending(&self, kind: SetKind, holder: &Holder) -> bool {
        let mut unreported = self.unreported.iter();
        unreported.any(|(of, to, _)| (*of, *to) == (kind, holder)) && !self.is_taken(kind, holder)
    }

    fn is_taken(&self, kind: SetKind, holder: &Holder) -> bool {
        self.taken
            .iter()
            .any(|(of, to)| (*of, to) == (kind, holder))
    }

    /// Has a holder at the terminal choose the PINs of the new shares. Tells a script what that holder would have read.
    fn prepare_shares(&mut self, agreed: &HolderAgreement<'_, ReshareRole<'_>>) -> Result {
        let name = agreed.key().name();
        let takes_one = !agreed.signable().new_slots.is_empty();
        if self.args.is_interactive() {
            choose_pins(agreed, &mut self.copies)?;
            if takes_one && agreed.key().public().recipient.is_hardware() {
                print_wrapped("", "Plug in your hardware key.");
            }
        } else if self
            .progress
            .one_time_keys
            .iter()
            .any(|came| came == name.as_str())
        {
            print_wrapped(
                "note: ",
                &format!("For {name}: {EARLIER_ONE_TIME_KEY_WARNING}"),
            );
        }
        Ok(())
    }

    /// Submits a holder's one-time key to the authority. Returns the request again, now with that holder's shares.
    fn fetch_shares(
        &mut self,
        agreed: &HolderAgreement<'_, ReshareRole<'_>>,
    ) -> Result<ManifestChangeRequest> {
        let mut answer = self.empty_answer();
        answer.one_time_key = Some(agreed.one_time_key()?);
        self.submit(&answer)?;
        let socket = &self.args.socket;
        Ok(ChangeInProgress::<ReshareProgress>::from_reply(
            socket,
            socket.call(OperatorOp::ReshareGet {})?,
        )?
        .request)
    }

    /// Shows the steps of the shares that were taken, up to the first that was not.
    fn report_taken(&mut self) {
        while let Some(&(kind, holder, _)) = self.unreported.front()
            && self.is_taken(kind, holder)
        {
            self.unreported.pop_front();
            self.steps.print_step(steps::share(
                self.proposed.plan,
                kind,
                holder.index,
                &holder.name,
            ));
        }
    }

    /// Shows the remaining steps after the last turn. A share that nobody has taken is waived, or waits for a remote
    /// holder.
    fn report_rest(&mut self) -> Result {
        self.report_taken();
        while let Some((kind, holder, encrypted)) = self.unreported.pop_front() {
            if self.args.people.waives(kind, holder.name.as_str()) {
                self.waive(holder, encrypted)?;
            }
            self.report_taken();
        }

        let sets = self.proposed.reviewed.newly_dealt_sets();
        self.side_effects.files.sort_by_key(|file| {
            let name = paper::parse_path(file)?;
            Some((
                sets.iter().position(|(_, set)| set.set_id() == name.set_id),
                name.index,
            ))
        });
        Ok(())
    }

    /// Writes the share as the authority encrypted it, and submits the waivers that the old holders have signed for it.
    fn waive(&mut self, absent: &Holder, encrypted: &str) -> Result {
        let manifest = self.proposed.reviewed.manifest();
        self.side_effects.files.push(submit::write_waived_share(
            self.out, manifest, absent, encrypted,
        )?);

        let mut answer = self.empty_answer();
        answer.waivers.extend(
            self.waivers
                .extract_if(.., |waiver| waiver.index == absent.index),
        );
        self.submit(&answer)?;

        self.steps.print_step(steps::waiver(
            absent.index,
            &absent.name,
            answer.waivers.len(),
        ));
        Ok(())
    }

    fn commit(&mut self) -> Result {
        let request = self.proposed.request;
        let committer = ChangeCommitter::prepare(self.args, request)?;
        for path in submit::write_waived_shares(self.out, request, &self.progress)? {
            if !self.side_effects.files.contains(&path) {
                self.side_effects.files.push(path);
            }
        }

        let ReshareArgs {
            off_site, socket, ..
        } = self.args;
        let clearance = off_site.clear_commit(socket);
        self.side_effects.awaits_off_site_backup = clearance.is_err();
        let clearance = clearance?;

        self.side_effects.commit_requested = true;
        let done = committer.commit(clearance)?;
        self.steps.print_step(steps::commit());
        let files = [self.side_effects.files.clone(), committer.write(&done)?].concat();
        update_holder_checkpoints(self.key_files.iter().map(PathBuf::as_path), &done.chain)?;
        self.side_effects.is_committed = true;

        let before = request.chain.current();
        let retirement = done.retire_keys(before, *off_site, socket);
        for DestroyedKey { hsm, key } in &retirement.destroyed {
            self.steps
                .print_step(steps::destroy(done.chain.current(), key, hsm));
        }
        submit::print_result(before, &done, &files, retirement, *off_site)
    }

    /// Leaves the reshare open for the remote holders who have yet to answer.
    fn leave_open(&self) -> Result {
        if is_json() {
            return print_json(
                &json!({ "progress": self.progress, "files": self.side_effects.files }),
            );
        }

        print_progress(self.proposed.request, &self.progress);
        for path in &self.side_effects.files {
            println!("  {}", path.display());
        }
        Ok(())
    }

    fn empty_answer(&self) -> ReshareAnswer {
        ReshareAnswer::for_session(self.proposed.request.session.session.session)
    }

    fn submit(&mut self, answer: &ReshareAnswer) -> Result {
        if let Some(progress) = submit::submit(&self.args.socket, answer)? {
            self.progress = progress;
        }
        Ok(())
    }
}
