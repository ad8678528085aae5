//! The exit codes of errors that several ceremonies meet.

use base::files::FileError;
use base::{Error, ExitKind};
use ceremony::keys::HolderSecretsError;
use ceremony::keys::sharefile::ShareFileError;
use ceremony::terminal::PrompterError;
use hsm::HsmError;

#[track_caller]
pub fn assert_error(error: &Error, exit: ExitKind, message: &str) {
    assert!(error.to_string().contains(message), "{error}");
    assert_eq!(error.exit(), exit, "{error}");
}

fn exit(error: impl Into<Error>) -> ExitKind {
    error.into().exit()
}

#[test]
fn what_exists_is_a_conflict_wherever_it_is_met() {
    let exists = || FileError::Exists("x".into());
    assert_eq!(exit(exists()), ExitKind::Conflict);
    assert_eq!(exit(HolderSecretsError::File(exists())), ExitKind::Conflict);
    assert_eq!(exit(ShareFileError::File(exists())), ExitKind::Conflict);
}

#[test]
fn a_wrong_passphrase_is_a_refusal_and_a_missing_key_a_usage_error() {
    let wrong = || HolderSecretsError::WrongPassphrase("alice.holder".into());
    assert_eq!(exit(wrong()), ExitKind::Refused);
    let holder = "alice".into();
    let source = wrong();
    assert_eq!(
        exit(PrompterError::Key { holder, source }),
        ExitKind::Refused
    );
    let absent = PrompterError::Absent("bob".parse().unwrap());
    assert_eq!(exit(absent), ExitKind::Usage);
}

#[test]
fn the_hsm_has_its_own_code() {
    let what = "seal key".into();
    let label = "x".into();
    assert_eq!(exit(HsmError::KeyMissing { what, label }), ExitKind::Hsm);
}
