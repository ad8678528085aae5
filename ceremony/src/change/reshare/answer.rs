//! A holder answers a reshare remotely. An old holder consents, a new holder takes and confirms their share, and a
//! continuing holder does both. This needs only the request, the reviewed plan and the holder's files: no socket and no
//! network.
//!
//! A new holder whose key needs an age plugin answers twice: first with a one-time key, then like everybody else.

use std::path::PathBuf;

use base::{Error, Exit, Result, files};
use control::change::ChangeRequest;
use control::change::reshare::{Consent, ReshareAnswer, awaits_key, check_waivable};
use control::plan::Plan;
use control::session::SessionPurpose;
use quorum::{Holder, SetDescription, SetKind};
use serde_json::{Value, json};

use super::new_share::{KEY_CAME_BEFORE, NewHolder, take_share};
use super::{Reviewed, examine};
use crate::change::driver::candidate;
use crate::change::outputs::make_directory;
use crate::cli::copy_args::{NewCopies, NewSlot};
use crate::cli::plan_file::PlanFile;
use crate::cli::share_args::Gathered;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::terminal::console::{self, Quiet};
use crate::terminal::screens;
use crate::unlock::answering::{self, Answering};
use crate::unlock::asking::{agree, tell_lines};
use crate::unlock::{Answerable, Asked, Question, Recognised, Seen, SeenFile, recognise};
use crate::words;

pub(crate) fn run(args: &Answering<'_>, request: ChangeRequest) -> Result {
    let _quiet = args.asks().then(Quiet::begin);
    let checked = Checked::of(args, &request)?;
    args.key_file()?;
    let present = Gathered::gather(&args.given)?;
    let share = match &present.shares[..] {
        [] => None,
        [(_, share)] => Some(share),
        _ => {
            let message = "one holder has one share: at most one --share or --paper is needed";
            return Err(Error::new(Exit::Usage, message));
        }
    };
    checked
        .answer(args, &request, &present.keys[0].1, share)
        .map(drop)
}

/// The plan that a request and its holder agree on, and how the new copies are to be made.
pub(crate) struct Checked {
    plan: Plan,
    copies: NewCopies,
}

impl Checked {
    /// Compares the plans, so that a mismatch shows before the passphrase prompt.
    pub(crate) fn of(args: &Answering<'_>, request: &ChangeRequest) -> Result<Self> {
        let file = PlanFile::read(args.plan)?.like_request(&request.plan);
        let plan = file.plan(args.outbox.json)?;
        request.compare_plan(&file.text)?;
        args.outbox.file.map(files::refuse_existing).transpose()?;
        // If the answer goes to standard output, nothing else may.
        if args.outbox.file.is_none() {
            console::stand_aside();
        }
        let copies = NewCopies::read(args.copies, &plan, args.asks())?;
        Ok(Self { plan, copies })
    }

    /// Checks the approvals, and that the proposal matches the plan.
    pub(crate) fn review<'a>(&'a self, request: &'a ChangeRequest) -> Result<Reviewed<'a>> {
        Ok(examine(candidate(request, &self.plan))?)
    }

    /// `share` is the holder's old share, with which they consent.
    pub(crate) fn answer(
        self,
        args: &Answering<'_>,
        request: &ChangeRequest,
        holder: &HolderSecrets,
        share: Option<&OpenedShare>,
    ) -> Result<Value> {
        let Self { plan, mut copies } = self;
        let memory = SeenFile::of(args.key_file()?, args.seen);
        let seen = memory.load()?;
        let reply = Reply {
            args,
            request,
            plan: &plan,
            holder,
        };
        let answerable = share
            .map(|share| reply.question(share, &seen))
            .transpose()?;
        let recognised = match &answerable {
            Some(answerable) => *answerable.recognised(),
            None => reply.recognise(&seen)?,
        };
        let reviewed = examine(candidate(request, &plan))?;
        let part = reply.part(&reviewed, answerable.is_some())?;
        reply.show(&recognised, &reviewed, &part)?;
        reply.ask()?;
        memory.save(&recognised.remember())?;
        if args.asks() && !part.brings_key {
            for slot in NewSlot::of(&plan, &reply.key()) {
                copies.choose_pins(&slot)?;
            }
        }
        let (answer, files) = reply.answer(answerable, (&reviewed, &part), &copies)?;
        reply.deliver(&answer, &files, &answering::asked(&recognised))
    }
}

struct Reply<'a> {
    args: &'a Answering<'a>,
    request: &'a ChangeRequest,
    plan: &'a Plan,
    holder: &'a HolderSecrets,
}

/// What this holder does in the reshare.
struct Part<'a> {
    consents: bool,
    /// The authority waits for this holder's one-time key, so `new` is empty.
    brings_key: bool,
    /// This holder's new slots, and the share sealed to each.
    new: Vec<(SetKind, &'a Holder, &'a str)>,
    waives: Vec<&'a Holder>,
}

impl<'a> Reply<'a> {
    /// The session, checked against the old share.
    fn question<'q>(&self, share: &'q OpenedShare, seen: &'q Seen) -> Result<Answerable<'q>>
    where
        'a: 'q,
    {
        Ok(crate::unlock::examine(Question {
            session: &self.request.session,
            chain: &self.request.chain,
            purpose: SessionPurpose::Reshare,
            now: screens::wall_clock(),
            seen,
            holder: self.holder,
            share,
        })?)
    }

    /// Checks the session for a holder without an old share. The plan identifies the D-TA by naming its manifest.
    fn recognise<'q>(&self, seen: &'q Seen) -> Result<Recognised<'q>>
    where
        'a: 'q,
    {
        Ok(recognise(Asked {
            session: &self.request.session,
            chain: &self.request.chain,
            purpose: SessionPurpose::Reshare,
            now: screens::wall_clock(),
            seen,
        })?)
    }

    fn part(&self, reviewed: &Reviewed<'a>, consents: bool) -> Result<Part<'a>> {
        let key = self.holder.public().sign_key;
        let new = self.request.sealed();
        let new = new.filter(|(_, holder, _)| holder.sign_key == key);
        let mut new: Vec<_> = new.collect();
        let brings_key = new.iter().any(|(_, _, sealed)| awaits_key(sealed));
        if brings_key {
            new.clear();
        }
        let waives = self.args.waived.iter();
        let waives = waives.map(|name| self.waivable(reviewed, name));
        let waives: Vec<_> = waives.collect::<Result<_>>()?;
        let part = Part {
            consents,
            brings_key,
            new,
            waives,
        };
        if part.consents || part.brings_key || !part.new.is_empty() || !part.waives.is_empty() {
            return Ok(part);
        }
        let message = format!(
            "{} is not a new holder, and cannot consent without the old share",
            self.holder.name()
        );
        Err(Error::new(Exit::Refused, message).remedy_is(
            "pass --share with your share of the current set, or use the key that the plan names",
        ))
    }

    fn waivable(&self, reviewed: &Reviewed<'a>, name: &str) -> Result<&'a Holder> {
        check_waivable(self.plan, name)?;
        let mut roster = reviewed.manifest().unlock.roster().iter();
        roster
            .find(|holder| holder.name.as_str() == name)
            .ok_or_else(|| {
                Error::new(Exit::Usage, format!("the plan has no new holder {name}"))
                    .remedy_is("check the names in the plan")
            })
    }

    /// Shows the request, its sender, the changes, and what this holder is about to sign.
    fn show(
        &self,
        recognised: &Recognised<'_>,
        reviewed: &Reviewed<'_>,
        part: &Part<'_>,
    ) -> Result {
        let (old, new) = (
            &self.request.chain.current().unlock,
            &reviewed.manifest().unlock,
        );
        let mut lines = answering::describe(recognised, old.holder_by_key(&self.key()));
        let text = format!("{}, epoch {}", new.set_id(), new.epoch());
        lines.extend(console::wrapped("new set   ", &text));
        for (change, (_, set)) in reviewed.changes().iter().zip(reviewed.dealt()) {
            lines.extend(console::wrapped("", &change.to_string()));
            lines.extend(self.roster(set));
        }
        lines.push(format!("plan      {}", self.plan.hash));
        let read_out = words::lines_of_hash(self.plan.hash.as_bytes());
        lines.extend(read_out.iter().map(|line| format!("          {line}")));
        for note in answering::notes(recognised)
            .into_iter()
            .chain(self.plan.notices())
        {
            lines.extend(console::wrapped("note: ", &note));
        }
        if part.consents {
            lines.push("You present your old share and sign the new manifest.".to_owned());
        } else if old.holder_by_key(&self.key()).is_some() {
            lines.extend(console::wrapped(
                "note: ",
                "You also hold a share of the current set; without --share you do not consent.",
            ));
        }
        for (kind, slot, _) in &part.new {
            let what = match kind {
                SetKind::Unlock => "new share".to_owned(),
                SetKind::Admin | SetKind::Domain => format!("new {kind} share"),
            };
            lines.push(format!("You take {what} {} and confirm it.", slot.index));
        }
        if part.brings_key {
            lines.push(
                "You sign a one-time key. Your new share comes with the next request.".to_owned(),
            );
        } else if !part.new.is_empty() && self.holder.public().recipient.plugin().is_some() {
            lines.extend(console::wrapped("note: ", KEY_CAME_BEFORE));
        }
        for absent in &part.waives {
            let text = format!("You sign that {} need not confirm.", absent.name);
            lines.extend(console::wrapped("", &text));
        }
        tell_lines(&lines)
    }

    /// The holders of a new set, with this holder marked.
    fn roster(&self, set: &SetDescription) -> Vec<String> {
        let line = |holder: &Holder| {
            let own = holder.sign_key == self.key();
            let you = if own { "  <- you" } else { "" };
            format!("  {:>2}  {}{you}", holder.index, holder.name)
        };
        set.roster().iter().map(line).collect()
    }

    fn key(&self) -> quorum::HolderKey {
        self.holder.public().sign_key
    }

    /// Asks for consent at the terminal. Passing a passphrase file counts as consent.
    fn ask(&self) -> Result {
        if !self.args.asks() {
            return Ok(());
        }
        agree()
    }

    /// Writes the new share first, since that may fail. Signing comes last.
    fn answer(
        &self,
        answerable: Option<Answerable<'_>>,
        (reviewed, part): (&Reviewed<'_>, &Part<'_>),
        copies: &NewCopies,
    ) -> Result<(ReshareAnswer, Vec<PathBuf>)> {
        let mut answer = ReshareAnswer::to_session(self.request.session.session.session);
        let mut files = Vec::new();
        if part.brings_key {
            answer.one_time_key = Some(reviewed.one_time_key(self.holder)?);
        }
        for (kind, _, sealed) in &part.new {
            let out = self.args.directory;
            make_directory(out)?;
            let new = NewHolder {
                key: self.holder,
                reviewed,
                plan: self.plan,
                out,
                copies,
            };
            take_share(new, *kind, sealed, &mut files)?.put(&mut answer);
        }
        for absent in &part.waives {
            answer.waivers.push(reviewed.waive(self.holder, absent)?);
        }
        if let Some(answerable) = answerable {
            answer.consent = Some(Consent {
                envelope: answerable.answer()?,
                signature: reviewed.sign(self.holder)?,
            });
        }
        Ok((answer, files))
    }

    fn deliver(&self, answer: &ReshareAnswer, files: &[PathBuf], asked: &Value) -> Result<Value> {
        let mut report = json!({ "files": files, "asked": asked });
        let again = answer.one_time_key.is_some();
        if again {
            report["answer_again"] = json!(true);
        }
        self.args
            .outbox
            .deliver(&answer.to_armour(), report, |answer| {
                let new = |file: &PathBuf| {
                    format!(
                        "{} is your new share. It was read back and opens; keep it",
                        file.display()
                    )
                };
                let mut lines: Vec<_> = files.iter().map(new).collect();
                lines.push(format!(
                    "Wrote {answer}; send it to the operator over any channel."
                ));
                if again {
                    lines.push("You have no new share yet. The operator sends you the request again; answer that too.".to_owned());
                }
                let in_force = &self.request.chain.current().unlock;
                if in_force.holder_by_key(&self.key()).is_some() {
                    lines.push(
                        "Your old share opens the D-TA until the reshare is done.".to_owned(),
                    );
                }
                lines
            })
    }
}
