//! A reshare with some or all of the holders at one terminal.
//!
//! If no reshare is open, this opens one and either commits or aborts it. If one is open, the holders present add their
//! answers to the remote ones. It is committed once none is missing.
#![allow(clippy::print_stdout)]

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use control::change::reshare::{Consent, ReshareAnswer, awaits_key, check_waivable};
use control::change::{ChangePlan, ChangeRequest};
use control::operator::{DestroyedKey, Op, ReshareProgress};
use control::plan::Plan;
use control::session::SessionPurpose;
use quorum::{Holder, HolderKey, SetKind};
use serde_json::json;

use super::calling::Calling;
use super::command::ReshareArgs;
use super::ending::{Failed, Opened};
use super::new_share::{KEY_CAME_BEFORE, NewHolder, take_share};
use super::people::has_confirmed;
use super::progress::say_progress;
use super::{Reviewed, examine, steps, submit};
use crate::change::board::StepPrinter;
use crate::change::completion::Completion;
use crate::change::driver::{Change, Open, Start, candidate};
use crate::change::outputs::{PaperKind, make_directory, remember};
use crate::cli::copy_args::NewCopies;
use crate::cli::plan_file::{PlanFile, print_notices};
use crate::cli::share_args::Gathered;
use crate::cli::socket::manifest_chain;
use crate::keys::sharefile::OpenedShare;
use crate::keys::{HolderSecrets, try_plugins};
use crate::terminal::console::{self, Quiet};
use crate::terminal::keyboard::Keyboard;
use crate::terminal::{print_json, screens};
use crate::unlock::{Question, SeenFile};

/// The lifetime in minutes when all holders are present: the longest that an authority allows.
const A_DAY: u16 = 1440;

pub(super) fn run(args: &ReshareArgs) -> Result {
    let _quiet = args.asks().then(Quiet::begin);
    let (path, out) = (args.plan()?, args.out()?);
    let file = PlanFile::approved(path, &args.approvals)?;
    let plan = file.plan(args.json)?;
    let text = file.text;
    let opening = || args.operation(&plan, &text, args.minutes.or(Some(A_DAY)));
    let start = Start::find(args, &text, opening)?;
    let before = start.progress();
    let chain = manifest_chain(&args.socket)?;
    plan.check_against(chain.current())?;
    PaperKind::Reshare.refuse_existing(out, &chain)?;
    for name in &args.people.waived {
        check_waivable(&plan, name)?;
    }
    if before.is_none() {
        // Everybody takes their share on this machine.
        plan.sets().try_for_each(|(_, set)| try_plugins(set))?;
    }
    if args.shows() {
        print_notices(&plan.notices());
    }
    let asks = args.asks();
    let mut copies = NewCopies::read(args.people.for_copies(), &plan, asks)?;
    let calling = Calling {
        people: &args.people,
        plan: &plan,
        chain: &chain,
        before,
    };
    let called = args.people.nobody_is_named() && asks;
    let present = if called {
        calling.call_in(&mut copies).inspect_err(|_| {
            let text = match before {
                None => "Nothing was opened or changed: the old set is still current.",
                Some(_) => {
                    "The reshare stays open. The old set remains current until the last step."
                }
            };
            console::print_complaint("", text);
        })?
    } else {
        if args.shows() {
            calling.say_changes();
        }
        args.people.gather_for(&chain)?
    };
    if before.is_none() {
        present.suffices(&args.people, &plan, &chain)?;
    }
    if asks && !called {
        calling.call_for_pins(&present, &mut copies)?;
    }
    let directory = (!out.exists()).then_some(out);
    make_directory(out)?;
    let opened = before.map_or(Opened::Here, |_| Opened::Before);
    let open = start.open(args, &text)?;
    // More old holders may be present than are needed.
    let needed = usize::from(chain.current().unlock.threshold().m());
    let total = steps::sequence(&plan, chain.current()).len() - needed + present.shares.len();
    let mut ceremony = Ceremony {
        args,
        plan: &plan,
        request: &open.request,
        before: &open.progress,
        present: &present,
        copies: &copies,
        keyboard: Keyboard::taken_if(present.keys.len() > 1),
        out,
        opened,
        commit_was_asked: false,
        brought_keys: Vec::new(),
        steps: StepPrinter::new(total, args.shows()),
        files: Vec::new(),
    };
    ceremony.perform().map_err(|error| {
        let failed = Failed {
            socket: &args.socket,
            request: &open.request,
            opened,
            commit_was_asked: ceremony.commit_was_asked,
            files: &ceremony.files,
            directory,
        };
        failed.end(error)
    })
}

impl ReshareArgs {
    /// Whether to prompt. Passphrase files imply an unattended run. When prompting, only non-secret answers are echoed,
    /// because a holder may type the next PIN while the last is still being processed.
    pub(super) fn asks(&self) -> bool {
        self.people.passphrase_files.is_empty() && console::can_ask()
    }

    /// Whether to show screens. With `--json` they appear only when prompting, separately from the result.
    fn shows(&self) -> bool {
        !self.json || self.asks()
    }
}

impl Gathered {
    fn key_of(&self, holder: &Holder) -> Option<&HolderSecrets> {
        let mut keys = self.keys.iter().map(|(_, key)| key);
        keys.find(|key| key.public().sign_key == holder.sign_key)
    }
}

struct Ceremony<'a> {
    args: &'a ReshareArgs,
    plan: &'a Plan,
    request: &'a ChangeRequest,
    /// The progress when this command started.
    before: &'a ReshareProgress,
    present: &'a Gathered,
    copies: &'a NewCopies,
    keyboard: Keyboard,
    out: &'a Path,
    opened: Opened,
    commit_was_asked: bool,
    /// The holders who have brought a one-time key at this terminal.
    brought_keys: Vec<HolderKey>,
    steps: StepPrinter,
    files: Vec<PathBuf>,
}

impl Ceremony<'_> {
    fn perform(&mut self) -> Result {
        let request = self.request;
        let reviewed = examine(candidate(request, self.plan))?;
        self.say_how_long();
        let set = &reviewed.manifest().unlock;
        self.steps
            .done(steps::proposal(self.plan, set.set_id(), set.epoch()));
        for change in reviewed.changes() {
            self.steps.done(steps::change(&change));
        }
        let mut progress = None;
        for (at, share) in &self.present.shares {
            progress = self.consent(&reviewed, *at, share)?.or(progress);
        }
        for (kind, holder, sealed) in request.sealed() {
            progress = self
                .hand_over(&reviewed, (kind, holder), sealed)?
                .or(progress);
        }
        let nobody_spoke = progress.is_none();
        let progress = progress.unwrap_or_else(|| self.before.clone());
        match &progress.missing {
            None => self.commit(&progress),
            Some(missing) if self.opened == Opened::Here => {
                let remedy =
                    "run it again when everybody can come; for remote holders, use --open first";
                Err(Error::new(Exit::Conflict, missing.as_str()).remedy_is(remedy))
            }
            Some(_) if nobody_spoke => {
                let message = "nobody present has anything to add to this reshare";
                let remedy = "pass --holder-key for a new holder, or --share and --holder-key for an old one";
                Err(Error::new(Exit::Usage, message).remedy_is(remedy))
            }
            Some(_) => self.leave_open(&progress),
        }
    }

    fn say_how_long(&self) {
        if self.args.shows() {
            let until = self.request.session.session.expires;
            let text = format!(
                "The reshare is open until {until} at the latest; nothing changes before its last step."
            );
            screens::print_wrapped("", &text);
        }
    }

    fn commit(&mut self, progress: &ReshareProgress) -> Result {
        let completion = Completion::prepare(self.args, self.request)?;
        for path in submit::keep_waived(self.out, self.request, progress)? {
            if !self.files.contains(&path) {
                self.files.push(path);
            }
        }
        self.commit_was_asked = true;
        let done = completion.commit()?;
        self.steps.done(steps::commit());
        for DestroyedKey { hsm, key } in &done.reply.destroyed {
            self.steps
                .done(steps::destroy(done.chain.current(), key, hsm));
        }
        let files = [self.files.clone(), completion.write(&done)?].concat();
        let keys = self.present.keys.iter().map(|(path, _)| path.as_path());
        remember(keys, &done.chain)?;
        submit::announce(self.request, &done, &files, self.args.json)
    }

    /// Leaves the reshare open for the remote holders who have yet to answer.
    fn leave_open(&self, progress: &ReshareProgress) -> Result {
        if self.args.json {
            return print_json(&json!({ "progress": progress, "files": self.files }));
        }
        say_progress(self.request, progress);
        for path in &self.files {
            println!("  {}", path.display());
        }
        Ok(())
    }

    /// Handles one old holder: checks the session, seals the share to it, and signs the new manifest.
    fn consent(
        &mut self,
        reviewed: &Reviewed<'_>,
        at: usize,
        share: &OpenedShare,
    ) -> Result<Option<ReshareProgress>> {
        let (path, holder) = &self.present.keys[at];
        let memory = SeenFile::of(path, None);
        let seen = memory.load()?;
        let answerable = crate::unlock::examine(Question {
            session: &self.request.session,
            chain: &self.request.chain,
            purpose: SessionPurpose::Reshare,
            now: screens::wall_clock(),
            seen: &seen,
            holder,
            share,
        })?;
        memory.save(&answerable.recognised().remember())?;
        let mut answer = self.answer();
        answer.consent = Some(Consent {
            envelope: answerable.answer()?,
            signature: reviewed.sign(holder)?,
        });
        let progress = submit::submit(&self.args.socket, &answer)?;
        self.steps.done(steps::consent(holder.name()));
        Ok(progress)
    }

    /// Handles one new holder: writes, reads back, opens, verifies and confirms the share. The holder may instead be
    /// waived or answer remotely.
    fn hand_over(
        &mut self,
        reviewed: &Reviewed<'_>,
        (kind, holder): (SetKind, &Holder),
        sealed: &str,
    ) -> Result<Option<ReshareProgress>> {
        let name = holder.name.as_str();
        if self.args.asks() && has_confirmed(self.before, kind, name) {
            return Ok(None);
        }
        let Some(key) = self.present.key_of(holder) else {
            return match self.args.people.waives(kind, name) {
                true => self.waive(reviewed, holder, sealed),
                false => Ok(None),
            };
        };
        let has_hardware = self.args.asks() && key.public().recipient.is_hardware();
        let comes = has_hardware || self.copies.is_typed_back(kind, name);
        if comes {
            let plug = if has_hardware {
                " Plug in your hardware key."
            } else {
                ""
            };
            self.keyboard.call(&format!("It is {name}'s turn.{plug}"))?;
        }
        if self.args.shows()
            && self
                .before
                .one_time_keys
                .iter()
                .any(|brought| brought == name)
        {
            screens::print_wrapped("note: ", &format!("For {name}: {KEY_CAME_BEFORE}"));
        }
        let sealed = match awaits_key(sealed) {
            true => &self.fetch_share(reviewed, key, (kind, holder))?,
            false => sealed,
        };
        let new = NewHolder {
            key,
            reviewed,
            plan: self.plan,
            out: self.out,
            copies: self.copies,
        };
        let word = take_share(new, kind, sealed, &mut self.files)?;
        if comes && self.present.keys.len() > 1 {
            self.keyboard.take();
        }
        let mut answer = self.answer();
        word.put(&mut answer);
        let progress = submit::submit(&self.args.socket, &answer)?;
        self.steps
            .done(steps::share(self.plan, kind, holder.index, &holder.name));
        Ok(progress)
    }

    /// Brings the authority a holder's one-time key, and returns the share that it seals to that key.
    fn fetch_share(
        &mut self,
        reviewed: &Reviewed<'_>,
        key: &HolderSecrets,
        (kind, holder): (SetKind, &Holder),
    ) -> Result<String> {
        let socket = &self.args.socket;
        // One key serves both shares of a holder who is in two sets.
        if !self.brought_keys.contains(&holder.sign_key) {
            let mut answer = self.answer();
            answer.one_time_key = Some(reviewed.one_time_key(key)?);
            submit::submit(socket, &answer)?;
            self.brought_keys.push(holder.sign_key);
        }
        let request = Open::<ReshareProgress>::of(socket, socket.call(Op::ReshareGet {})?)?.request;
        let mut slots = request.sealed();
        let slot = slots.find(|(of, to, _)| *of == kind && *to == holder);
        Ok(slot.map_or("", |(_, _, sealed)| sealed).to_owned())
    }

    /// Writes the share as the authority sealed it, and has the old holders present sign a waiver.
    fn waive(
        &mut self,
        reviewed: &Reviewed<'_>,
        absent: &Holder,
        sealed: &str,
    ) -> Result<Option<ReshareProgress>> {
        let path = submit::keep_share(self.out, reviewed.manifest(), absent, sealed)?;
        self.files.push(path);
        let mut answer = self.answer();
        for (at, _) in &self.present.shares {
            let waiver = reviewed.waive(&self.present.keys[*at].1, absent)?;
            answer.waivers.push(waiver);
        }
        let progress = submit::submit(&self.args.socket, &answer)?;
        let signers = self.present.shares.len();
        self.steps
            .done(steps::waiver(absent.index, &absent.name, signers));
        Ok(progress)
    }

    fn answer(&self) -> ReshareAnswer {
        ReshareAnswer::to_session(self.request.session.session.session)
    }
}
