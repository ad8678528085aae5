//! The parts that all holders' answers share: the holder's inputs, and the reply.

use std::fmt::Display;
use std::path::Path;

use base::files::{self, FileVisibility};
use base::{Error, ExitKind, Result};
use cli_support::output::print_json;
use operator_protocol::log_names::verifier_for_all_nodes;
use operator_protocol::session::{SessionPurpose, SessionRequest, ShareEnvelope};
use serde_json::{Value, json};

use super::fetch_request::eprint_wrapped;
use super::{
    HolderCheckpointStore, IncomingSessionWithShare, SessionRefusal, VerifiedSession,
    verify_with_share,
};
use crate::cli::share_args::HolderFiles;
use crate::cli::share_copy_args::ShareCopyFlags;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::{EchoTarget, HolderTurn, screens};

/// The command-line arguments of a holder who answers a proposal.
pub(crate) struct HolderAnswerOptions<'a> {
    /// The plan that the holder has reviewed.
    pub(crate) plan: &'a Path,
    pub(crate) files: HolderFiles<'a>,
    /// The holder's checkpoint file, if `--seen` names one.
    pub(crate) checkpoint_file: Option<&'a Path>,
    pub(crate) copies: ShareCopyFlags<'a>,
    /// New holders who need not confirm.
    pub(crate) waived: &'a [String],
    /// The names and fingerprints that a script passes with `--fingerprint`.
    pub(crate) fingerprints: &'a [(String, String)],
    /// Where new shares are written.
    pub(crate) directory: &'a Path,
    pub(crate) output: AnswerOutput<'a>,
}

impl HolderAnswerOptions<'_> {
    /// How the holder agrees. Standard output may carry the answer.
    pub(crate) fn turn(&self) -> HolderTurn {
        self.files.turn(EchoTarget::Stderr)
    }

    pub(crate) fn is_interactive(&self) -> bool {
        self.turn() == HolderTurn::AtTerminal
    }

    pub(crate) fn key_file(&self) -> Result<&Path> {
        match self.files.holder_keys {
            [path] => Ok(path),
            _ => Err(Error::new(
                ExitKind::Usage,
                "one holder answers at a time: exactly one --holder-key is needed",
            )),
        }
    }
}

/// Where an answer goes.
#[derive(Clone, Copy)]
pub(crate) struct AnswerOutput<'a> {
    /// A new file, or `None` for standard output.
    pub(crate) file: Option<&'a Path>,
    pub(crate) json: bool,
}

impl AnswerOutput<'_> {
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
                files::create(path, text.as_bytes(), FileVisibility::Public)?;
                report["answer_file"] = json!(path.to_string_lossy());
            }
            None => report["answer"] = json!(text),
        }

        match self.file {
            _ if self.json => print_json(&report)?,
            Some(path) => advice(&path.display())
                .iter()
                .try_for_each(|line| eprint_wrapped(line))?,
            None => print!("{text}"),
        }
        Ok(report)
    }
}

/// A holder with an opened share.
pub(crate) struct HolderWithShare<'a> {
    pub(crate) checkpoint_file: HolderCheckpointStore,
    pub(crate) key: &'a HolderSecrets,
    pub(crate) share: &'a DecryptedShare,
    pub(crate) turn: HolderTurn,
}

impl HolderWithShare<'_> {
    /// Checks a request against what the holder knows, gives the holder a turn, and encrypts the share to the session.
    /// Also returns what was requested, for `--json`.
    pub(crate) fn encrypt_share_for(
        &self,
        request: &SessionRequest,
        purpose: SessionPurpose,
        refused: impl FnOnce(&str, &SessionRefusal) -> Error,
    ) -> Result<(ShareEnvelope, Value)> {
        let question = IncomingSessionWithShare {
            session: &request.session,
            chain: &request.chain,
            purpose,
            now: screens::wall_clock(),
            checkpoint_file: &self.checkpoint_file.load()?,
            holder: self.key,
            share: self.share,
        };
        let forget = format!(
            "`dta holder forget-log --holder-key FILE --authority {}`",
            request.chain.authority_id()
        );
        let answerable = verify_with_share(question).map_err(|error| match error.verdict() {
            Some(verdict) => refused(verdict, &error).with_remedy(error.remedy()),
            None if matches!(error, SessionRefusal::Log(_)) => {
                let remedy = error.remedy().unwrap_or_default();
                Error::from(error).remedy_is(format!("{remedy}. The whole command is {forget}"))
            }
            None => Error::from(error),
        })?;

        let agreed = self.turn.take(self.key, &answerable)?;

        // Save before the share leaves, so that a later rollback past this session is detected.
        self.checkpoint_file.save(
            &answerable
                .verified()
                .updated_checkpoint_file(signed_note(answerable.verified())),
        )?;

        let asked = request_report(answerable.verified());
        Ok((agreed.give_share()?, asked))
    }
}

/// The request for `--json`: the session's fields and the notes for the holder.
pub(crate) fn request_report(recognised: &VerifiedSession<'_>) -> Value {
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
pub(crate) fn signed_note(recognised: &VerifiedSession<'_>) -> Option<String> {
    let session = recognised.session();
    let chain = recognised.chain();
    let shown = session.checkpoint?;
    let note = session.note.as_deref()?;

    let mut nodes = chain.current().node_keys.iter();
    let node = nodes.find(|key| key.node == session.node)?;
    let key = verifier_for_all_nodes(chain, node);

    let head = audit::Checkpoint::open(note, &key).ok()?.head();
    let same = head.size == shown.size && head.root.0 == shown.root.0;
    same.then(|| note.to_owned())
}

#[cfg(test)]
mod tests {
    use base::Hex;
    use operator_protocol::session::{SessionDocument, SessionLogCheckpoint};

    use super::*;
    use crate::testing::{new_log, sign_as_node};
    use crate::unlock::testing::{SessionFixture, wall_time};
    use crate::unlock::{HolderCheckpointFile, IncomingSession, verify_session};

    #[test]
    fn a_note_is_kept_as_evidence_only_if_the_node_signed_the_checkpoint_that_was_shown() {
        let room = SessionFixture::new(2, 2);
        let chain = &room.dealt.chain;
        let directory = tempfile::tempdir().unwrap();
        let log = new_log(chain, &directory.path().join("audit"));
        let last = log.last_checkpoint();

        let kept = |change: fn(&mut SessionDocument)| {
            let mut signed = room.open().document().clone();
            signed.session.note = Some(last.note().to_owned());
            signed.session.checkpoint = Some(SessionLogCheckpoint {
                size: last.head().size,
                root: Hex(last.head().root.0),
            });
            change(&mut signed.session);
            let signature = sign_as_node(&signed.session.signed_bytes()).unwrap();
            signed.signature = Hex(signature.try_into().unwrap());

            let asked = IncomingSession {
                session: &signed,
                chain,
                purpose: SessionPurpose::Unlock,
                now: wall_time(1),
                checkpoint_file: &HolderCheckpointFile::default(),
            };
            signed_note(&verify_session(asked).unwrap())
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
