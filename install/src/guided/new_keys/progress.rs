//! What a change of keys does next. The decision reads nothing and changes nothing.

use base::Result;
use base::error::conflict;

use super::REQUEST_COMMAND;
use crate::guided::change::LoginChangeArgs;
use crate::guided::key_change_record::ConfirmedKeyChange;
use crate::steps::first_open;

/// The steps of a change of keys, in their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum KeyChangeStep {
    /// Checks the answers, asks the operator, records the agreement, and writes the new keys.
    SwitchKeys,
    /// Leaves the instance's files as they stay, which an interrupted switch may not have done.
    TidyFiles,
    /// Takes another time for the theft, since the operator may learn after the first run that it was earlier.
    ReviewTheft,
    RekeyDatabase,
    DeleteOldKeys,
    AcknowledgeAlarm,
    SplitKey,
    FinishSplit,
    Finish,
}

pub(super) struct KeyChangeFacts {
    /// Whether the instance's files name the new keys.
    pub(super) is_in_force: bool,
    /// Whether they say that the previous keys were stolen.
    pub(super) was_stolen: bool,
    pub(super) has_old_keys: bool,
    pub(super) is_group: bool,
}

/// The next step, in a run that has taken the steps `done`.
pub(super) fn next(
    agreed: Option<&ConfirmedKeyChange>,
    facts: &KeyChangeFacts,
    args: &LoginChangeArgs,
    done: &[KeyChangeStep],
) -> Result<KeyChangeStep> {
    use KeyChangeStep::*;

    let Some(agreed) = agreed.filter(|_| facts.is_in_force) else {
        return first_open(&[SwitchKeys], done);
    };
    if args.stolen && !facts.was_stolen {
        return Err(conflict(
            "these keys are in effect already, so --stolen can no longer be applied",
        )
        .remedy_is(format!("request new keys with `{REQUEST_COMMAND}`")));
    }

    let knows_theft =
        (agreed.stolen_since).is_some_and(|known| args.since.is_none_or(|it| it == known));
    let forms_group = agreed.threshold.is_some() && !agreed.is_finished;
    let due = [
        Some(TidyFiles),
        (facts.was_stolen && !knows_theft).then_some(ReviewTheft),
        Some(RekeyDatabase),
        facts.has_old_keys.then_some(DeleteOldKeys),
        Some(AcknowledgeAlarm),
        (forms_group && !facts.is_group).then_some(SplitKey),
        forms_group.then_some(FinishSplit),
        Some(Finish),
    ];
    first_open(&Vec::from_iter(due.into_iter().flatten()), done)
}
