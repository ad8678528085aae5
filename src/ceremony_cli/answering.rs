//! The parts that all holders' answers share: the holder's inputs, what the holder sees, and the reply.

use std::fmt::Display;
use std::path::Path;

use ceremony::files::{self, Privacy};
use ceremony::holder::HolderSecrets;
use ceremony::room::{console, screens};
use ceremony::session::{
    AnswerError, Answerable, Envelope, Question, Recognised, SeenFile, SessionPurpose,
    SessionRequest, examine,
};
use ceremony::sharefile::OpenedShare;
use ceremony::words;
use quorum::Holder;
use serde_json::{Value, json};

use super::asking::tell;
use super::copy_args::ForCopies;
use super::share_args::Given;
use crate::term::{CliError, CliResult, Exit, print_json};

/// A holder who answers a proposal, with their command-line arguments.
pub(super) struct Answering<'a> {
    /// The plan that the holder has reviewed.
    pub(super) plan: &'a Path,
    pub(super) given: Given<'a>,
    /// `--seen`
    pub(super) seen: Option<&'a Path>,
    pub(super) copies: ForCopies<'a>,
    /// New holders who need not confirm.
    pub(super) waived: &'a [String],
    /// Where new shares are written.
    pub(super) directory: &'a Path,
    pub(super) outbox: Outbox<'a>,
}

impl Answering<'_> {
    /// Whether to prompt. Passing a passphrase file answers all questions.
    pub(super) fn asks(&self) -> bool {
        self.given.passphrase_files.is_empty() && console::can_ask()
    }

    pub(super) fn key_file(&self) -> CliResult<&Path> {
        match self.given.holder_keys {
            [path] => Ok(path),
            _ => Err(CliError::new(
                Exit::Usage,
                "one holder answers at a time: exactly one --holder-key is needed",
            )),
        }
    }
}

/// Where an answer goes.
#[derive(Clone, Copy)]
pub(super) struct Outbox<'a> {
    /// A new file, or `None` for standard output.
    pub(super) file: Option<&'a Path>,
    pub(super) json: bool,
}

impl Outbox<'_> {
    /// Delivers the armoured `text`. With `--json` it adds the members of `report`. Otherwise it prints `advice` about
    /// the file.
    pub(super) fn deliver(
        self,
        text: &str,
        mut report: Value,
        advice: impl FnOnce(&dyn Display) -> Vec<String>,
    ) -> CliResult {
        match self.file {
            Some(path) => {
                files::create(path, text.as_bytes(), Privacy::Public)?;
                report["answer_file"] = json!(path.to_string_lossy());
            }
            None => report["answer"] = json!(text),
        }
        match self.file {
            _ if self.json => print_json(&report),
            Some(path) => advice(&path.display())
                .iter()
                .try_for_each(|line| tell(line)),
            None => {
                print!("{text}");
                Ok(())
            }
        }
    }
}

/// A holder with an opened share.
pub(super) struct ShareHolder<'a> {
    pub(super) seen: SeenFile,
    pub(super) key: &'a HolderSecrets,
    pub(super) share: &'a OpenedShare,
}

impl ShareHolder<'_> {
    /// Checks a request against what the holder knows, asks the holder to `agree`, and seals the share to the session.
    /// Also returns what was requested, for `--json`.
    pub(super) fn seal_for(
        &self,
        request: &SessionRequest,
        purpose: SessionPurpose,
        refused: impl FnOnce(&str, &AnswerError) -> CliError,
        agree: impl FnOnce(&Answerable<'_>) -> CliResult,
    ) -> CliResult<(Envelope, Value)> {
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
            None => CliError::from(error),
        })?;
        agree(&answerable)?;
        self.seen.save(&answerable.recognised().remember())?;
        let asked = asked(answerable.recognised());
        Ok((answerable.answer()?, asked))
    }
}

/// Describes the request, its sender, and the current roster with this holder's place in it.
pub(super) fn describe(recognised: &Recognised<'_>, own: Option<&Holder>) -> Vec<String> {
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
    for holder in recognised.roster() {
        let you = if own.is_some_and(|own| own.index == holder.index) {
            "  <- you"
        } else {
            ""
        };
        lines.push(format!("  {:>2}  {}{you}", holder.index, holder.name));
    }
    lines
}

/// The request for `--json`: the session's fields and the notes for the holder.
pub(super) fn asked(recognised: &Recognised<'_>) -> Value {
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
pub(super) fn notes(recognised: &Recognised<'_>) -> Vec<String> {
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
