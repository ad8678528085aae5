//! The parts that all holders' answers share: the holder's inputs, and the reply.

use std::fmt::Display;
use std::path::Path;

use base::files::{self, Privacy};
use base::{Error, Exit, Result};
use cli_support::output::print_json;
use operator_protocol::logbook::verifier_of_all;
use operator_protocol::session::{Envelope, SessionPurpose, SessionRequest};
use serde_json::{Value, json};

use super::asking::tell;
use super::{AnswerError, Question, Recognised, SeenFile, examine};
use crate::cli::copy_args::ForCopies;
use crate::cli::share_args::Given;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::terminal::{Echo, Turn, screens};

/// The command-line arguments of a holder who answers a proposal.
pub(crate) struct Answering<'a> {
    /// The plan that the holder has reviewed.
    pub(crate) plan: &'a Path,
    pub(crate) given: Given<'a>,
    /// The holder's checkpoint file, if `--seen` names one.
    pub(crate) seen: Option<&'a Path>,
    pub(crate) copies: ForCopies<'a>,
    /// New holders who need not confirm.
    pub(crate) waived: &'a [String],
    /// The names and fingerprints that a script passes with `--heard`.
    pub(crate) heard: &'a [(String, String)],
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
    /// Checks a request against what the holder knows, gives the holder a turn, and encrypts the share to the session.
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
        self.seen.save(
            &answerable
                .recognised()
                .remember(signed_note(answerable.recognised())),
        )?;

        let asked = asked(answerable.recognised());
        Ok((agreed.give_share()?, asked))
    }
}

/// The request for `--json`: the session's fields and the notes for the holder.
pub(crate) fn asked(recognised: &Recognised<'_>) -> Value {
    let session = recognised.session();
    let before = recognised.earlier_report();
    json!({
        "authority": recognised.authority(),
        "authority_id": session.authority_id,
        "purpose": session.purpose,
        "manifest_hash": session.manifest_hash,
        "epoch": session.epoch,
        "node": session.node,
        "reported": recognised.self_report(),
        "reported_before": before,
        "notes": recognised.notes(),
    })
}

/// The session's signed note, if it is valid evidence: it must match the session's log and be signed by one of the
/// authority's nodes.
pub(crate) fn signed_note(recognised: &Recognised<'_>) -> Option<String> {
    let session = recognised.session();
    let chain = recognised.chain();
    let shown = session.checkpoint?;
    let note = session.note.as_deref()?;

    let mut nodes = chain.current().node_keys.iter();
    let node = nodes.find(|key| key.node == session.node)?;
    let key = verifier_of_all(chain, node);

    let head = audit::Checkpoint::open(note, &key).ok()?.head();
    let same = head.size == shown.size && head.root.0 == shown.root.0;
    same.then(|| note.to_owned())
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use base::Hex;
    use operator_protocol::session::{Checkpoint, SessionDocument};

    use super::*;
    use crate::testing::{new_log, sign_as_node};
    use crate::unlock::testroom::{Room, wall};
    use crate::unlock::{Asked, Seen, recognise};

    #[test]
    fn a_note_is_kept_as_evidence_only_if_the_node_signed_the_checkpoint_that_was_shown() {
        let room = Room::new(2, 2);
        let chain = &room.dealt.chain;
        let directory = tempfile::tempdir().unwrap();
        let log = new_log(chain, &directory.path().join("audit"));
        let last = log.last_checkpoint();

        let kept = |change: fn(&mut SessionDocument)| {
            let mut signed = room.open().document().clone();
            signed.session.note = Some(last.note().to_owned());
            signed.session.checkpoint = Some(Checkpoint {
                size: last.head().size,
                root: Hex(last.head().root.0),
            });
            change(&mut signed.session);
            let signature = sign_as_node(&signed.session.signed_bytes()).unwrap();
            signed.signature = Hex(signature.try_into().unwrap());

            let asked = Asked {
                session: &signed,
                chain,
                purpose: SessionPurpose::Unlock,
                now: wall(1),
                seen: &Seen::default(),
            };
            signed_note(&recognise(asked).unwrap())
        };

        assert_eq!(kept(|_| {}).unwrap(), last.note());
        assert_eq!(kept(|it| it.checkpoint.as_mut().unwrap().size = 1), None);
        assert_eq!(
            kept(|it| it.checkpoint.as_mut().unwrap().root = Hex([7; 32])),
            None
        );

        let unsigned = kept(|it| {
            it.checkpoint.as_mut().unwrap().size = 1;
            it.note = it.note.as_ref().map(|note| note.replace("\n0\n", "\n1\n"));
        });
        assert_eq!(unsigned, None);
    }
}
