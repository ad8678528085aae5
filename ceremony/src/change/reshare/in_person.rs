//! A reshare with some or all of the holders at one terminal.
//!
//! If no reshare is open, this opens one and either commits or aborts it. If one is open, the holders present add their
//! answers to the remote ones. It is committed once none is missing.
//!
//! Each holder does their whole part in one turn. The numbered steps keep the order of the printed script: first every
//! consent, then the new shares by their sets and numbers.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use cli_support::console::{Quiet, print_wrapped};
use cli_support::output::{is_json, print_json};
use cli_support::socket::manifest_chain;
use holder::reshare::{KEY_CAME_BEFORE, Part, Proposed, vet};
use operator_protocol::change::reshare::{ReshareAnswer, SetChange, Waiver, check_waivable};
use operator_protocol::change::{ChangePlan, ChangeRequest};
use operator_protocol::operator::{DestroyedKey, Op, ReshareProgress};
use operator_protocol::plan::Plan;
use quorum::{Holder, ManifestChain, SetKind};
use serde_json::json;

use super::command::ReshareArgs;
use super::ending::{Failed, Opened};
use super::hearing::hear;
use super::new_share::{choose_pins, keep_it, take_shares};
use super::people::has_confirmed;
use super::progress::say_progress;
use super::{examine, off_site, steps, submit};
use crate::change::board::StepPrinter;
use crate::change::completion::Completion;
use crate::change::driver::{A_DAY, Change, Open, Start, say_still_open};
use crate::change::outputs::{PaperKind, make_directory, remember};
use crate::cli::copy_args::NewCopies;
use crate::cli::plan_file::{PlanFile, print_notices};
use crate::cli::share_args::{Arrival, Arrivals};
use crate::keys::sharefile::OpenedShare;
use crate::keys::{HolderSecrets, paper, try_plugins};
use crate::terminal::keyboard::Keyboard;
use crate::terminal::{Agreed, Echo, Turn, screens};
use crate::unlock::SeenFile;

pub(super) fn run(args: &ReshareArgs) -> Result {
    let _quiet = args.asks().then(Quiet::begin);
    let path = args.plan()?;
    let out = args.out()?;
    let file = PlanFile::approved(path, &args.approvals)?;
    let plan = file.plan(is_json())?;
    let text = file.text;

    let opening = || args.operation(&plan, &text, args.minutes.or(Some(A_DAY)));
    let start = Start::find(args, &text, opening)?;
    let before = start.progress();
    if before.is_some() && args.minutes.is_some() {
        cli_support::ignored::warn("--minutes", "for a reshare that is open already");
    }

    let chain = manifest_chain(&args.socket)?;
    plan.check_against(chain.current())?;
    PaperKind::Reshare.refuse_existing(out, &chain)?;
    for name in &args.people.waived {
        check_waivable(&plan, name)?;
    }
    if before.is_none() {
        // Everybody takes their share on this machine.
        plan.sets().try_for_each(|(_, set)| try_plugins(set))?;
        off_site::confirm_while_failing(&args.socket, !args.asks())?;
    }

    if args.shows() {
        print_notices(&plan.notices());
    }

    let copies = NewCopies::read(args.people.for_copies(), &plan, args.asks())?;
    let opened = before.map_or(Opened::Here, |_| Opened::Before);
    let arrivals = args.arrivals(&plan, &chain, opened)?;

    let directory = (!out.exists()).then_some(out);
    make_directory(out)?;
    let Open { request, progress } = start.open(args, &text)?;

    let mut made = Made::default();
    let perform = || {
        let proposed = Proposed {
            request: &request,
            plan: &plan,
            reviewed: &examine(request.candidate(&plan))?,
        };

        // More old holders may be present than are needed.
        let needed = usize::from(chain.current().unlock.threshold().m());
        let mut consents = args.people.shares.len() + args.people.pages.len();
        if args.calls(opened) {
            consents = consents.max(needed.saturating_sub(progress.consented.len()));
        }
        let total = steps::sequence(&plan, chain.current()).len() - needed + consents;

        let is_done = |(kind, holder, _): &Slot<'_>| {
            args.asks() && has_confirmed(&progress, *kind, holder.name.as_str())
        };
        let slots: VecDeque<_> = request.sealed().filter(|slot| !is_done(slot)).collect();

        let mut ceremony = Ceremony {
            args,
            proposed,
            opened,
            progress,
            keyboard: Keyboard::default(),
            copies,
            out,
            key_files: Vec::new(),
            consents_due: consents,
            unreported: slots,
            taken: Vec::new(),
            waivers: Vec::new(),
            steps: StepPrinter::new(total, args.shows()),
            made: &mut made,
        };
        ceremony.perform(arrivals)
    };

    perform().map_err(|error| {
        if opened == Opened::Before {
            say_still_open(args, |it| {
                [it.consented, it.confirmed, it.domain_confirmed].concat()
            });
        }

        let failed = Failed {
            socket: &args.socket,
            request: &request,
            opened,
            commit_was_asked: made.commit_was_asked,
            files: &made.files,
            directory,
        };
        failed.end(error)
    })
}

impl ReshareArgs {
    fn turn(&self) -> Turn {
        self.people.given().turn(Echo::Nowhere)
    }

    /// Whether to prompt. Then only non-secret answers are echoed, because a holder may type the next PIN while the last
    /// is still being processed.
    fn asks(&self) -> bool {
        self.turn() == Turn::AtTerminal
    }

    /// Whether to show screens. With `--json` they appear only when prompting, separately from the result.
    fn shows(&self) -> bool {
        !is_json() || self.asks()
    }

    /// Whether to call holders whom the command line does not name.
    fn calls(&self, opened: Opened) -> bool {
        self.asks() && (opened == Opened::Here || self.people.nobody_is_named())
    }

    /// The holders on the command line. A script's files are decrypted and validated before the reshare is opened, so
    /// that a mistake costs nothing.
    fn arrivals(&self, plan: &Plan, chain: &ManifestChain, opened: Opened) -> Result<Arrivals<'_>> {
        let given = self.people.given();
        if self.asks() {
            return Arrivals::of(&given);
        }

        if self.shows() {
            print_wrapped("", "By presenting an old share, you consent to this:");
            for change in SetChange::planned(plan, chain.current()) {
                print_wrapped("  ", &change.to_string());
            }
        }

        let present = self.people.gather_for(chain)?;
        if opened == Opened::Here {
            present.suffices(&self.people, plan, chain)?;
        }
        Ok(Arrivals::opened(&given, present))
    }
}

/// A new holder's place in a set, and the share that the authority has encrypted for it.
type Slot<'a> = (SetKind, &'a Holder, &'a str);

/// What has to be cleaned up if the reshare fails.
#[derive(Default)]
struct Made {
    files: Vec<PathBuf>,
    commit_was_asked: bool,
}

pub(super) struct Ceremony<'a> {
    pub(super) args: &'a ReshareArgs,
    pub(super) proposed: Proposed<'a>,
    pub(super) opened: Opened,
    /// The answers that the authority has, from here and from elsewhere.
    pub(super) progress: ReshareProgress,
    pub(super) keyboard: Keyboard,
    copies: NewCopies,
    out: &'a Path,
    /// The key files of the holders who have had a turn.
    key_files: Vec<PathBuf>,
    /// How many old holders are still expected to consent here.
    consents_due: usize,
    /// The slots whose step is still to come.
    unreported: VecDeque<Slot<'a>>,
    /// The slots whose shares were taken here.
    taken: Vec<(SetKind, Holder)>,
    waivers: Vec<Waiver>,
    steps: StepPrinter,
    made: &'a mut Made,
}

impl Ceremony<'_> {
    fn perform(&mut self, mut arrivals: Arrivals<'_>) -> Result {
        let Proposed { plan, reviewed, .. } = self.proposed;
        self.say_how_long();

        let set = &reviewed.manifest().unlock;
        self.steps
            .done(steps::proposal(plan, set.set_id(), set.epoch()));
        for change in reviewed.changes() {
            self.steps.done(steps::change(&change));
        }

        while let Some(Arrival {
            key_file,
            key,
            share,
        }) = arrivals.next(&mut self.keyboard)?
        {
            self.give_turn(&key_file, &key, share.as_ref().map(|(_, share)| share))?;
        }
        if self.args.calls(self.opened) {
            self.call_old()?;
            self.call_new()?;
        }

        self.report_rest()?;
        match &self.progress.missing {
            None => self.commit(),
            Some(missing) if self.opened == Opened::Here => {
                let remedy =
                    "run it again when everybody can come; for remote holders, use --open first";
                Err(Error::new(Exit::Conflict, missing.as_str()).remedy_is(remedy))
            }
            Some(_) if self.key_files.is_empty() => {
                let message = "nobody present has anything to add to this reshare";
                let remedy = "pass --holder-key for a new holder, or --share and --holder-key for an old one";
                Err(Error::new(Exit::Usage, message).remedy_is(remedy))
            }
            Some(_) => self.leave_open(),
        }
    }

    fn say_how_long(&self) {
        if self.args.shows() {
            let until = self.proposed.request.session.session.expires;
            let text = format!(
                "The reshare is open until {until} at the latest; nothing changes before its last step."
            );
            print_wrapped("", &text);
        }

        if self.opened == Opened::Before && self.args.calls(self.opened) {
            print_wrapped(
                "",
                "This reshare is already open: the holders here add their answers to the remote ones.",
            );
        }
    }

    /// One holder's turn. With `share`, the holder consents and signs the waivers. A new holder takes every new share.
    pub(super) fn give_turn(
        &mut self,
        key_file: &Path,
        key: &HolderSecrets,
        share: Option<&OpenedShare>,
    ) -> Result {
        let memory = SeenFile::of(key_file, None);
        let seen = memory.load()?;
        let waived = if share.is_some() {
            self.absent()
        } else {
            Vec::new()
        };

        let vetted = vet(
            self.proposed.request,
            key,
            share,
            &seen,
            screens::wall_clock(),
        )?;

        let unheard = self.proposed.part_of(vetted, &waived)?;
        let mut part = hear(unheard, self.args.turn(), &self.args.people.heard)?;
        part.new.retain(|(kind, holder)| self.awaits(*kind, holder));
        part.brings_key &= !part.new.is_empty();
        if part.is_empty() {
            return Ok(());
        }

        let agreed = self.args.turn().take(key, &part)?;
        self.key_files.push(key_file.to_owned());
        self.prepare_shares(&agreed)?;

        let fetched = part
            .brings_key
            .then(|| self.fetch_shares(&agreed))
            .transpose()?;
        let request = fetched.as_ref().unwrap_or(self.proposed.request);

        let earlier = self.made.files.len();
        let read_back = take_shares(
            &agreed,
            request,
            &memory,
            self.out,
            &self.copies,
            &mut self.made.files,
        )?;

        let mut answer = agreed.answer(&read_back)?;
        self.waivers.append(&mut answer.waivers);
        self.submit(&answer)?;
        if self.args.asks() {
            self.say_what_to_keep(key, &self.made.files[earlier..]);
        }

        self.taken.extend(
            part.new
                .iter()
                .map(|(kind, holder)| (*kind, (*holder).clone())),
        );
        if share.is_some() {
            self.consents_due = self.consents_due.saturating_sub(1);
            self.steps.done(steps::consent(key.name()));
        }
        if self.consents_due == 0 {
            self.report_taken();
        }
        Ok(())
    }

    /// The holder leaves before the commit, so the old share may remain the valid one.
    fn say_what_to_keep(&self, key: &HolderSecrets, new_files: &[PathBuf]) {
        for file in new_files {
            print_wrapped("", &keep_it(file));
        }

        let in_force = self.proposed.request.chain.current();
        let dealt = self.proposed.reviewed.dealt();
        let mut replaced = dealt.iter().filter_map(|(kind, _)| in_force.set(*kind));
        if replaced.any(|set| set.holder_by_key(&key.public().sign_key).is_some()) {
            let text = "Keep your old share until the operator says that the reshare is done.";
            print_wrapped("", text);
        }
    }

    /// The names of the new holders whom the old holders are asked to waive.
    fn absent(&self) -> Vec<String> {
        let is_waived =
            |(kind, holder, _): &&Slot<'_>| self.args.people.waives(*kind, holder.name.as_str());
        let waived = self.unreported.iter().filter(is_waived);
        waived
            .map(|(_, holder, _)| holder.name.to_string())
            .collect()
    }

    /// Whether nobody has taken this slot's share yet.
    fn awaits(&self, kind: SetKind, holder: &Holder) -> bool {
        let mut unreported = self.unreported.iter();
        unreported.any(|(of, to, _)| (*of, *to) == (kind, holder)) && !self.is_taken(kind, holder)
    }

    fn is_taken(&self, kind: SetKind, holder: &Holder) -> bool {
        self.taken
            .iter()
            .any(|(of, to)| (*of, to) == (kind, holder))
    }

    /// Has a holder at the terminal choose the PINs of the new shares. Tells a script what that holder would have read.
    fn prepare_shares(&mut self, agreed: &Agreed<'_, Part<'_>>) -> Result {
        let name = agreed.key().name();
        let takes_one = !agreed.matter().new.is_empty();
        if self.args.asks() {
            choose_pins(agreed, &mut self.copies)?;
            if takes_one && agreed.key().public().recipient.is_hardware() {
                print_wrapped("", "Plug in your hardware key.");
            }
        } else if self.args.shows()
            && self
                .progress
                .one_time_keys
                .iter()
                .any(|came| came == name.as_str())
        {
            print_wrapped("note: ", &format!("For {name}: {KEY_CAME_BEFORE}"));
        }
        Ok(())
    }

    /// Submits a holder's one-time key to the authority. Returns the request again, now with that holder's shares.
    fn fetch_shares(&mut self, agreed: &Agreed<'_, Part<'_>>) -> Result<ChangeRequest> {
        let mut answer = self.answer();
        answer.one_time_key = Some(agreed.one_time_key()?);
        self.submit(&answer)?;
        let socket = &self.args.socket;
        Ok(Open::<ReshareProgress>::of(socket, socket.call(Op::ReshareGet {})?)?.request)
    }

    /// Shows the steps of the shares that were taken, up to the first that was not.
    fn report_taken(&mut self) {
        while let Some(&(kind, holder, _)) = self.unreported.front()
            && self.is_taken(kind, holder)
        {
            self.unreported.pop_front();
            self.steps.done(steps::share(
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
        while let Some((kind, holder, sealed)) = self.unreported.pop_front() {
            if self.args.people.waives(kind, holder.name.as_str()) {
                self.waive(holder, sealed)?;
            }
            self.report_taken();
        }

        let sets = self.proposed.reviewed.dealt();
        self.made.files.sort_by_key(|file| {
            let name = paper::place_of(file)?;
            Some((
                sets.iter().position(|(_, set)| set.set_id() == name.set_id),
                name.index,
            ))
        });
        Ok(())
    }

    /// Writes the share as the authority encrypted it, and submits the waivers that the old holders have signed for it.
    fn waive(&mut self, absent: &Holder, sealed: &str) -> Result {
        let manifest = self.proposed.reviewed.manifest();
        self.made
            .files
            .push(submit::keep_share(self.out, manifest, absent, sealed)?);

        let mut answer = self.answer();
        answer.waivers.extend(
            self.waivers
                .extract_if(.., |waiver| waiver.index == absent.index),
        );
        self.submit(&answer)?;

        self.steps.done(steps::waiver(
            absent.index,
            &absent.name,
            answer.waivers.len(),
        ));
        Ok(())
    }

    fn commit(&mut self) -> Result {
        let request = self.proposed.request;
        let completion = Completion::prepare(self.args, request)?;
        for path in submit::keep_waived(self.out, request, &self.progress)? {
            if !self.made.files.contains(&path) {
                self.made.files.push(path);
            }
        }

        self.made.commit_was_asked = true;
        let done = completion.commit()?;
        self.steps.done(steps::commit());
        for DestroyedKey { hsm, key } in &done.reply.destroyed {
            self.steps
                .done(steps::destroy(done.chain.current(), key, hsm));
        }

        let files = [self.made.files.clone(), completion.write(&done)?].concat();
        remember(self.key_files.iter().map(PathBuf::as_path), &done.chain)?;
        submit::announce(request, &done, &files)
    }

    /// Leaves the reshare open for the remote holders who have yet to answer.
    fn leave_open(&self) -> Result {
        if is_json() {
            return print_json(&json!({ "progress": self.progress, "files": self.made.files }));
        }

        say_progress(self.proposed.request, &self.progress);
        for path in &self.made.files {
            println!("  {}", path.display());
        }
        Ok(())
    }

    fn answer(&self) -> ReshareAnswer {
        ReshareAnswer::to_session(self.proposed.request.session.session.session)
    }

    fn submit(&mut self, answer: &ReshareAnswer) -> Result {
        if let Some(progress) = submit::submit(&self.args.socket, answer)? {
            self.progress = progress;
        }
        Ok(())
    }
}
