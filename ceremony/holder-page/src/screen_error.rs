//! Why the page stays on a screen, and what the holder can do about it.
//!
//! The causes are worded as in `dta`. The remedies of `dta` name its flags and commands, so the page has its own.

use std::error::Error;
use std::fmt::Display;

use base::error::error_chain;
use holder::session::SessionRefusal;
use operator_protocol::change::PlanTextMismatch;
use operator_protocol::session::SessionPurpose;
use quorum::ShareVerdict;
use serde::Serialize;

pub(crate) const DO_NOT_ANSWER: &str = "Do not answer. Tell the operator and the other holders.";
pub(crate) const CHOOSE_OTHER_KEY: &str =
    "If you generated a key twice, choose the other key file, and keep that one.";

#[derive(Debug, Serialize)]
pub struct ScreenError {
    /// The field that the holder should change, which may be on an earlier screen.
    pub field: Option<String>,
    /// Whole sentences.
    pub text: String,
}

impl ScreenError {
    pub(crate) fn in_field(field: &str, text: impl Display) -> Self {
        Self {
            field: Some(field.to_owned()),
            text: text.to_string(),
        }
    }

    /// What is wrong with the value of a field, and then `advice`.
    pub(crate) fn with_cause(field: &str, cause: &dyn Error, advice: &str) -> Self {
        Self::in_field(field, format!("{} {advice}", sentence(&error_chain(cause))))
    }

    /// An error in a request, which the holder cannot fix.
    pub(crate) fn refusal(cause: &dyn Error, advice: &str) -> Self {
        Self {
            field: None,
            text: format!("{} {advice}", sentence(&error_chain(cause))),
        }
    }

    /// Why a request does not fit the chosen share. Only a reshare can be answered without one.
    pub(crate) fn of_share(error: &SessionRefusal, purpose: SessionPurpose) -> Self {
        let wanted = match error {
            SessionRefusal::Share(ShareVerdict::OtherSet { kind: Some(_), .. }) => {
                "the share that has \"unlock\" in its name"
            }
            _ if error.is_other_name() => "your share of the D-TA that asks",
            _ => return error.into(),
        };
        let otherwise = match purpose {
            SessionPurpose::Reshare => {
                "If you have none, as in a first ceremony, leave the share out."
            }
            _ => "If you have none, tell the operator.",
        };

        Self::refusal(error, &format!("Go back, and choose {wanted}. {otherwise}"))
    }
}

impl From<PlanTextMismatch> for ScreenError {
    fn from(error: PlanTextMismatch) -> Self {
        let advice = match &error.ceremonies {
            Some((wanted, _)) => &format!(
                "Choose the plan that you reviewed for {wanted}. If you have none, ask the operator for it, and read it first."
            ),
            None => {
                "Choose the newest plan that you reviewed. If you have already done so, do not answer, and tell the other holders."
            }
        };
        Self::with_cause("plan", &error, advice)
    }
}

impl From<SessionRefusal> for ScreenError {
    fn from(error: SessionRefusal) -> Self {
        Self::from(&error)
    }
}

impl From<&SessionRefusal> for ScreenError {
    fn from(error: &SessionRefusal) -> Self {
        let advice = match error {
            SessionRefusal::Expired { .. } => {
                "Ask the operator for a new request. If the request is still open, correct this computer's clock."
            }
            SessionRefusal::FromTheFuture { .. } => "Correct this computer's clock, and try again.",
            SessionRefusal::Share(ShareVerdict::Damaged { .. }) => {
                "Go back, and choose another copy of your share. If that is refused too, call the other holders."
            }
            SessionRefusal::Log(_)
            | SessionRefusal::RolledBack { .. }
            | SessionRefusal::Forked(_)
            | SessionRefusal::SeenManifestMissing(_) => {
                "Choose the newest request that you were sent. If you have already done so, do not answer, and \
                 call the other holders."
            }
            SessionRefusal::UnknownSet { .. } => {
                "If this share comes from an aborted or unfinished reshare, go back and choose the share in use, or \
                 remove this one if you are new. Otherwise do not answer, and call the other holders."
            }
            SessionRefusal::OtherAuthority { .. } => {
                "Go back, and choose your key and your newest share of this D-TA. If you have already done so, do \
                 not answer, and call the other holders."
            }
            SessionRefusal::OldShare { .. } | SessionRefusal::Share(_) => {
                "Go back, and choose your newest share of this D-TA. If you have no other, call the other holders."
            }
            SessionRefusal::NotOnRoster { .. } => {
                "Go back, and choose your key and your newest share of this D-TA. If you have already done so, and \
                 nobody has told you that you were replaced, call the other holders."
            }
            SessionRefusal::OtherKeyInPlan(_) => &format!(
                "Go back to your files. {CHOOSE_OTHER_KEY} If you have only one key, call the other holders."
            ),
            _ => DO_NOT_ANSWER,
        };
        Self::refusal(error, advice)
    }
}

/// Any other check of a request that has failed.
impl From<base::Error> for ScreenError {
    fn from(error: base::Error) -> Self {
        match error.downcast_ref::<SessionRefusal>() {
            Some(error) => error.into(),
            None => Self::refusal(&error, DO_NOT_ANSWER),
        }
    }
}

/// A message of `dta` as a sentence. A file's name keeps its small letter.
fn sentence(message: &str) -> String {
    let first_word = message.split(' ').next().unwrap_or_default();
    let mut sentence = format!("{}.", message.trim_end_matches('.'));
    if first_word.bytes().all(|byte| byte.is_ascii_lowercase())
        && let Some(first) = sentence.get_mut(..1)
    {
        first.make_ascii_uppercase();
    }
    sentence
}
