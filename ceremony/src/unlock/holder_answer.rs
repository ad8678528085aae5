//! A holder gives a share to an unlock or a drill. The other kinds of answer share its report and its evidence.

use base::{Error, Result};
use cli_support::operator_client::share_refused;
use operator_protocol::log_names::verifier_for_all_nodes;
use operator_protocol::session::{SessionPurpose, SessionRequest};
use serde_json::{Value, json};

use super::{IncomingSessionWithShare, SessionRefusal, VerifiedSession, verify_with_share};
use crate::answers::turn::{Answer, Respondent};
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::screens;

/// Checks a request against what the holder knows, shows it, and encrypts the share to the session.
pub(crate) fn give_share(
    holder: &Respondent<'_>,
    share: &DecryptedShare,
    request: &SessionRequest,
    purpose: SessionPurpose,
) -> Result<Answer> {
    let question = IncomingSessionWithShare {
        session: &request.session,
        chain: &request.chain,
        purpose,
        now: screens::wall_clock(),
        checkpoint_file: &holder.checkpoint_file.load()?,
        holder: holder.key,
        share,
    };
    let answerable = verify_with_share(question).map_err(|error| match error.verdict() {
        Some(verdict) => share_refused(verdict, &error).with_remedy(error.remedy()),
        None if matches!(error, SessionRefusal::Log(_)) => {
            let remedy = format!(
                "{}. The whole command is `dta holder forget-log --holder-key FILE --authority {}`",
                error.remedy().unwrap_or_default(),
                request.chain.authority_id()
            );
            Error::from(error).remedy_is(remedy)
        }
        None => Error::from(error),
    })?;
    let verified = answerable.verified();

    let agreed = holder.turn.take(holder.key, &answerable)?;

    // Save before the share leaves, so that a later rollback past this session is detected.
    let seen = verified.updated_checkpoint_file(signed_note(verified));
    holder.checkpoint_file.save(&seen)?;

    let report = json!({ "asked": request_report(verified) });
    Ok(Answer::new(agreed.give_share()?.to_armour(), report))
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
