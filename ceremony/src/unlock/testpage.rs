//! Gives the holder's page each session that a test sees refused.

use std::fs;
use std::path::Path;

use holder::session::AnswerableSession;
use holder_page::{FormValue, HolderPageSession, ScreenForm};
use operator_protocol::session::SessionRequest;

use super::{IncomingSessionWithShare, SessionRefusal};
use crate::keys::passphrase::Passphrase;
use crate::keys::sharefile::ShareCopyOptions;

const PASSPHRASE: &str = "a horse that counts to seven";

/// [`super::examine`], which fails the test if it refuses a session that the page would show to the holder.
pub(super) fn examine(
    question: IncomingSessionWithShare<'_>,
) -> Result<AnswerableSession<'_>, SessionRefusal> {
    super::verify_with_share(question).inspect_err(|error| {
        let mut visit = HolderPageSession::default();
        let outcome = forms(question)
            .iter()
            .try_for_each(|form| visit.submit(form));

        match error {
            // The page reads no `.seen.dealt`. It asks for the manifest's words instead.
            SessionRefusal::DealtManifestMissing(_) => {
                assert_eq!(visit.screen().fields[0].name, "words")
            }
            // A problem without a field is about the request, and not about how this file has packed it.
            _ => assert!(
                outcome.is_err_and(|problem| problem.field.is_none()),
                "{error}"
            ),
        }
    })
}

/// Steps 1 to 3 of the page.
fn forms(question: IncomingSessionWithShare<'_>) -> [ScreenForm; 3] {
    let request = SessionRequest {
        session: question.session.clone(),
        chain: question.chain.clone(),
    };
    let folder = tempfile::tempdir().unwrap();
    let passphrase = Passphrase::existing(PASSPHRASE.to_owned()).unwrap();
    let (key, _) = question
        .holder
        .write_with_cheap_kdf(folder.path(), &passphrase)
        .unwrap();
    let recipient = &question.holder.public().recipient;
    let share =
        ShareCopyOptions::from(1).encrypt(question.share.share(), recipient, Path::new("share"));

    let text = |field: &str, text: &str| (field.to_owned(), FormValue::Text(text.to_owned()));
    let file = |field: &str, bytes| {
        let name = field.to_owned();
        (name.clone(), FormValue::File { name, bytes })
    };
    let steps = [
        vec![text("task", question.purpose.as_str())],
        vec![
            text("pasted", &request.to_armour()),
            file("key", fs::read(key).unwrap()),
            file("share", share.unwrap().into_bytes()),
            file("history", question.checkpoint_file.to_json()),
        ],
        vec![text("passphrase", PASSPHRASE)],
    ];
    steps.map(|values| ScreenForm {
        now: question.now,
        values: values.into_iter().collect(),
    })
}
