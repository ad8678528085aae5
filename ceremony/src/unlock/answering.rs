//! The parts that all holders' answers share: the holder's inputs, what the holder sees, and the reply.
#![allow(clippy::print_stdout)]

use std::fmt::Display;
use std::path::Path;

use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use control::holder::HolderPublic;
use control::session::{Envelope, SessionPurpose, SessionRequest};
use serde_json::{Value, json};
use site::output::print_json;
use site::{console, words};

use super::asking::tell;
use super::{AnswerError, Answerable, Question, Recognised, SeenFile, examine};
use crate::cli::copy_args::ForCopies;
use crate::cli::share_args::Given;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::terminal::{Agreed, Echo, Matter, Turn, screens};

/// A holder who answers a proposal, with their command-line arguments.
pub(crate) struct Answering<'a> {
    /// The plan that the holder has reviewed.
    pub(crate) plan: &'a Path,
    pub(crate) given: Given<'a>,
    /// `--seen`
    pub(crate) seen: Option<&'a Path>,
    pub(crate) copies: ForCopies<'a>,
    /// New holders who need not confirm.
    pub(crate) waived: &'a [String],
    /// Where new shares are written.
    pub(crate) directory: &'a Path,
    pub(crate) outbox: Outbox<'a>,
}

impl Answering<'_> {
    /// How the holder agrees. Standard output may carry the answer.
    pub(crate) fn turn(&self) -> Turn {
        self.given.turn(Echo::Stderr)
    }

    pub(crate) fn asks(&self) -> bool {
        self.turn() == Turn::AtTerminal
    }

    pub(crate) fn key_file(&self) -> Result<&Path> {
        match self.given.holder_keys {
            [path] => Ok(path),
            _ => Err(Error::new(
                Exit::Usage,
                "one holder answers at a time: exactly one --holder-key is needed",
            )),
        }
    }
}

/// Where an answer goes.
#[derive(Clone, Copy)]
pub(crate) struct Outbox<'a> {
    /// A new file, or `None` for standard output.
    pub(crate) file: Option<&'a Path>,
    pub(crate) json: bool,
}

impl Outbox<'_> {
    /// Delivers the armoured `text`. With `--json` it adds the members of `report`. Otherwise it prints `advice` about
    /// the file. Returns the whole report.
    pub(crate) fn deliver(
        self,
        text: &str,
        mut report: Value,
        advice: impl FnOnce(&dyn Display) -> Vec<String>,
    ) -> Result<Value> {
        match self.file {
            Some(path) => {
                files::create(path, text.as_bytes(), Privacy::Public)?;
                report["answer_file"] = json!(path.to_string_lossy());
            }
            None => report["answer"] = json!(text),
        }
        match self.file {
            _ if self.json => print_json(&report)?,
            Some(path) => advice(&path.display())
                .iter()
                .try_for_each(|line| tell(line))?,
            None => print!("{text}"),
        }
        Ok(report)
    }
}

/// A holder with an opened share.
pub(crate) struct ShareHolder<'a> {
    pub(crate) seen: SeenFile,
    pub(crate) key: &'a HolderSecrets,
    pub(crate) share: &'a OpenedShare,
    pub(crate) turn: Turn,
}

impl ShareHolder<'_> {
    /// Checks a request against what the holder knows, gives the holder a turn, and seals the share to the session.
    /// Also returns what was requested, for `--json`.
    pub(crate) fn seal_for(
        &self,
        request: &SessionRequest,
        purpose: SessionPurpose,
        refused: impl FnOnce(&str, &AnswerError) -> Error,
    ) -> Result<(Envelope, Value)> {
        let question = Question {
            session: &request.session,
            chain: &request.chain,
            purpose,
            now: screens::wall_clock(),
            seen: &self.seen.load()?,
            holder: self.key,
            share: self.share,
        };
        let answerable = examine(question).map_err(|error| match error.verdict() {
            Some(verdict) => refused(verdict, &error).with_remedy(error.remedy()),
            None => Error::from(error),
        })?;
        let agreed = self.turn.take(self.key, &answerable)?;
        self.seen.save(&answerable.recognised().remember())?;
        let asked = asked(answerable.recognised());
        Ok((agreed.give_share()?, asked))
    }
}

/// An unlock or a drill: the request, the other holders, and any changes since this holder's last answer.
impl Matter for Answerable<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<String> {
        let mut lines = describe(self.recognised(), holder);
        lines.extend(screens::note_lines(&notes(self.recognised())));
        lines
    }

    fn question(&self) -> &'static str {
        match self.recognised().session().purpose {
            SessionPurpose::Drill => "Give your share for a drill?",
            _ => "Give your share?",
        }
    }
}

impl Agreed<'_, Answerable<'_>> {
    /// Seals the share to the session, and signs the envelope.
    pub fn give_share(&self) -> Result<Envelope, AnswerError> {
        self.matter().seal(self.signing_key())
    }
}

/// Describes the request, its sender, and the current roster with this holder's place in it.
pub(crate) fn describe(recognised: &Recognised<'_>, reader: &HolderPublic) -> Vec<String> {
    let session = recognised.session();
    let asks = format!("{} asks for: {}", recognised.authority(), session.purpose);
    let mut lines = console::wrapped("", &asks);
    lines.push(format!("  authority {}", session.authority_id));
    if recognised.is_first() {
        // Holders compare it with the ceremony's papers, often by telephone.
        let read_out = words::lines_of_hash(session.authority_id.as_bytes());
        lines.extend(read_out.iter().map(|line| format!("            {line}")));
    }
    lines.extend([
        format!("  manifest  {}", session.manifest_hash),
        format!("  set       {}, epoch {}", session.set_id, session.epoch),
        format!("  node      {}", session.node),
    ]);
    if let Some(checkpoint) = &session.checkpoint {
        lines.push(format!("  audit log {} entries", checkpoint.size));
        lines.push(format!("  root      {}", checkpoint.root));
    }
    lines.push(format!("  program   {}", session.binary));
    lines.push(format!("  config    {}", session.config));
    lines.push("            both as reported by the node itself".to_owned());
    lines.push(format!("  until     {}", session.expires));
    lines.extend(screens::roster_lines(recognised.roster(), reader));
    lines
}

/// The request for `--json`: the session's fields and the notes for the holder.
pub(crate) fn asked(recognised: &Recognised<'_>) -> Value {
    let (session, before) = (recognised.session(), recognised.earlier_report());
    json!({
        "authority": recognised.authority(),
        "authority_id": session.authority_id,
        "purpose": session.purpose,
        "manifest_hash": session.manifest_hash,
        "epoch": session.epoch,
        "node": session.node,
        "reported": recognised.self_report(),
        "reported_before": before,
        "notes": notes(recognised),
    })
}

/// Warnings and changes to show to the holder.
pub(crate) fn notes(recognised: &Recognised<'_>) -> Vec<String> {
    let mut notes: Vec<_> = recognised.notice().into_iter().collect();
    let change = recognised.roster_change().unwrap_or_default();
    for name in change.gone {
        notes.push(format!("Holder removed since your last answer: {name}"));
    }
    for name in change.new {
        notes.push(format!("New holder since your last answer: {name}"));
    }
    if let Some(before) = recognised.earlier_report() {
        let (session, now) = (recognised.session(), recognised.self_report());
        let parts = [
            ("program", before.binary, now.binary),
            ("configuration", before.config, now.config),
        ];
        for (what, before, _) in parts.iter().filter(|(_, before, now)| before != now) {
            notes.push(format!(
                "The {what} of {} has changed since your last answer, when it was {before}. If no operator announced \
                 this change, ask before you answer.",
                session.node
            ));
        }
    }
    match recognised.clock_skew() {
        Some(late @ 0..) => notes.push(format!(
            "By this machine's clock the session ended {late} s ago; one of the two clocks is wrong."
        )),
        Some(early) => notes.push(format!(
            "By this machine's clock the session begins in {} s; one of the two clocks is wrong.",
            early.unsigned_abs()
        )),
        None => {}
    }
    notes
}
