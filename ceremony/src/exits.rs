//! Maps the errors of `ceremony` to exit codes and remedies.

use audit::{CheckpointError, OpenError, VerifyError};
use base::{Error, Exit};
use control::apart::ApartError;
use hsm::HsmError;
use state::StateError;
use state::backup::RestoreError as RestoreStateError;

use crate::admin::AdminError;
use crate::change::reshare::NotMyShare;
use crate::found::InitError;
use crate::keys::paper::PaperError;
use crate::keys::passphrase::PassphraseError;
use crate::keys::pin::PinError;
use crate::keys::sharefile::ShareFileError;
use crate::keys::{HolderSecretsError, UnusableKey};
use crate::recover::RecoverError;
use crate::restore::RestoreError;
use crate::script::NoScript;
use crate::terminal::{AskError, PrompterError};
use crate::unlock::{AnswerError, SeenError};
use crate::verify::Misfit;
use crate::words::BadWords;

base::into_error! {
    HolderSecretsError => key_exit,
    PassphraseError => passphrase_exit,
    PrompterError => prompter_exit,
    ShareFileError => share_exit,
    PaperError => paper_exit,
    PinError => pin_exit,
    AskError => ask_exit,
    SeenError => |_| Exit::Failed,
    AnswerError => |_| Exit::Refused,
    InitError => init_exit,
    RestoreError => restore_exit,
    RecoverError => crate::recover::command::exit,
    AdminError => admin_exit,
    UnusableKey => |_| Exit::Refused,
    NotMyShare => |_| Exit::Refused,
    Misfit => |_| Exit::Refused,
    BadWords => |_| Exit::Refused,
    NoScript => |_| Exit::Refused,
}

/// Converts an HSM error. This is not a `From`, because other commands map it differently.
pub fn hsm_error(error: HsmError) -> Error {
    let remedy = error.remedy();
    Error::new(Exit::Hsm, error).with_remedy(remedy)
}

fn key_exit(error: &HolderSecretsError) -> Exit {
    match error {
        HolderSecretsError::File(error) => error.exit(),
        HolderSecretsError::Generate(_) => Exit::Failed,
        _ => Exit::Refused,
    }
}

fn passphrase_exit(error: &PassphraseError) -> Exit {
    match error {
        PassphraseError::File(error) => error.exit(),
        _ => Exit::Refused,
    }
}

fn prompter_exit(error: &PrompterError) -> Exit {
    match error {
        PrompterError::Key { source, .. } => key_exit(source),
        PrompterError::Passphrase { source, .. } => passphrase_exit(source),
        PrompterError::Page { source, .. } => ask_exit(source),
        PrompterError::Absent(_) | PrompterError::NoTerminal(_) | PrompterError::MayNotAsk(_) => {
            Exit::Usage
        }
        PrompterError::OtherKey { .. } | PrompterError::NotAwaited { .. } => Exit::Refused,
        _ => Exit::Failed,
    }
}

fn share_exit(error: &ShareFileError) -> Exit {
    match error {
        ShareFileError::File(error) => error.exit(),
        _ => Exit::Refused,
    }
}

fn paper_exit(error: &PaperError) -> Exit {
    match error {
        PaperError::Share(error) => share_exit(error),
        PaperError::Pin(error) => pin_exit(error),
        PaperError::CannotMake(_) => Exit::Failed,
        _ => Exit::Refused,
    }
}

fn pin_exit(error: &PinError) -> Exit {
    match error {
        PinError::Passphrase(error) => passphrase_exit(error),
        PinError::System(_) => Exit::Failed,
        _ => Exit::Refused,
    }
}

pub(crate) fn ask_exit(error: &AskError) -> Exit {
    match error {
        AskError::Share(error) => share_exit(error),
        AskError::Page(error) => paper_exit(error),
        AskError::Pin(error) => pin_exit(error),
        AskError::Prompter(error) => prompter_exit(error),
        _ => Exit::Refused,
    }
}

pub(crate) fn init_exit(error: &InitError) -> Exit {
    match error {
        InitError::Exists(_)
        | InitError::DtaExists(_)
        | InitError::OtherToken { .. }
        | InitError::PlanOfAReshare
        | InitError::PlanOfAnAdminSet => Exit::Conflict,
        InitError::File(error) => error.exit(),
        InitError::Share(error) => share_exit(error),
        InitError::Paper { source, .. } => paper_exit(source),
        InitError::Prompter(error) => prompter_exit(error),
        InitError::NotApproved(_) => Exit::Refused,
        InitError::NoSoPin | InitError::OnePlace { .. } => Exit::Usage,
        InitError::DryPass(source) | InitError::SoPinPending(source) => init_exit(source),
        InitError::Admin(error) => admin_exit(error),
        InitError::Hsm(_) => Exit::Hsm,
        InitError::State(error) => state_exit(error),
        _ => Exit::Failed,
    }
}

fn restore_exit(error: &RestoreError) -> Exit {
    match error {
        RestoreError::Used(_) | RestoreError::BackupIsOlder { .. } => Exit::Conflict,
        RestoreError::Hsm(_) | RestoreError::KHsm(_) => Exit::Hsm,
        RestoreError::File(error) => error.exit(),
        RestoreError::Log(OpenError::InUse { .. }) => Exit::Conflict,
        RestoreError::Log(OpenError::FirstCheckpoint(error)) | RestoreError::Checkpoint(error) => {
            checkpoint_exit(error)
        }
        RestoreError::State(RestoreStateError::State(error)) => state_exit(error),
        RestoreError::Directory { .. }
        | RestoreError::Append(_)
        | RestoreError::Log(OpenError::Io { .. } | OpenError::Append(_))
        | RestoreError::Verify(VerifyError::Io { .. }) => Exit::Failed,
        _ => Exit::Refused,
    }
}

fn checkpoint_exit(error: &CheckpointError) -> Exit {
    match error {
        CheckpointError::Signer(_) => Exit::Hsm,
        _ => Exit::Failed,
    }
}

fn state_exit(error: &StateError) -> Exit {
    match error.exit_code() {
        6 => Exit::Conflict,
        4 => Exit::Refused,
        _ => Exit::Failed,
    }
}

fn admin_exit(error: &AdminError) -> Exit {
    match error {
        AdminError::NoAdminSet
        | AdminError::Unsettled { .. }
        | AdminError::Forgotten { .. }
        | AdminError::OtherAuthority(_)
        | AdminError::OtherMoment(_) => Exit::Conflict,
        AdminError::NoFirstPin
        | AdminError::StrayPin { .. }
        | AdminError::StrayPaper { .. }
        | AdminError::NoAdminTable => Exit::Usage,
        AdminError::Interrupted { source } | AdminError::NotRenewed { source, .. } => {
            admin_exit(source)
        }
        AdminError::TooFewShares { .. }
        | AdminError::TooFewBefore { .. }
        | AdminError::TooFewPresent { .. }
        | AdminError::HolderApproves(_)
        | AdminError::NotApproved(_)
        | AdminError::UnusableKey(_)
        | AdminError::Chain(_) => Exit::Refused,
        AdminError::Apart(ApartError::State(error)) => state_exit(error),
        AdminError::Apart(ApartError::Roster { .. }) => Exit::Failed,
        AdminError::Apart(_) => Exit::Refused,
        AdminError::Hsm(_) => Exit::Hsm,
        AdminError::Log(_) => Exit::AuditBlocked,
        AdminError::Prompter(error) => prompter_exit(error),
        AdminError::Ask(error) => ask_exit(error),
        AdminError::Share(error) => share_exit(error),
        AdminError::File(error) => error.exit(),
        AdminError::State(error) => state_exit(error),
        _ => Exit::Failed,
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::path::PathBuf;

    use base::files::FileError;

    use super::*;

    fn code(error: impl Into<Error>) -> String {
        format!("{:?}", error.into().exit())
    }

    fn exit(exit: Exit) -> String {
        format!("{:?}", Error::new(exit, "x").exit())
    }

    #[test]
    fn what_exists_is_a_conflict_wherever_it_is_met() {
        let exists = || FileError::Exists(PathBuf::from("x"));
        assert_eq!(code(exists()), exit(Exit::Conflict));
        assert_eq!(
            code(HolderSecretsError::File(exists())),
            exit(Exit::Conflict)
        );
        assert_eq!(code(ShareFileError::File(exists())), exit(Exit::Conflict));
        assert_eq!(
            code(InitError::Share(ShareFileError::File(exists()))),
            exit(Exit::Conflict)
        );
        assert_eq!(
            code(InitError::Exists(PathBuf::from("x"))),
            exit(Exit::Conflict)
        );
    }

    #[test]
    fn a_wrong_passphrase_is_a_refusal_and_a_missing_key_a_usage_error() {
        let wrong = || HolderSecretsError::WrongPassphrase(PathBuf::from("alice.holder"));
        assert_eq!(code(wrong()), exit(Exit::Refused));
        let prompter = PrompterError::Key {
            holder: "alice".into(),
            source: wrong(),
        };
        assert_eq!(code(InitError::Prompter(prompter)), exit(Exit::Refused));
        assert_eq!(
            code(PrompterError::Absent("bob".parse().unwrap())),
            exit(Exit::Usage)
        );
    }

    #[test]
    fn the_hsm_has_its_own_code() {
        let error = || HsmError::KeyMissing {
            what: "seal key".into(),
            label: "x".into(),
        };
        assert_eq!(code(InitError::Hsm(error())), exit(Exit::Hsm));
        assert_eq!(code(hsm_error(error())), exit(Exit::Hsm));
    }
}
