//! The last step of an initialisation and of a restore: the holders unlock.

use std::path::{Path, PathBuf};

use base::error::{refused, usage};
use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use ceremony::keys::sharefile::ShareFileName;
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::terminal_io::{self, RequiredInput, print_wrapped};
use operator_protocol::operator::{AuthorityState, StatusReport};
use quorum::AuthorityId;

use crate::setup_args::{existing_file, flag_or_prompt};
use crate::steps::DtaSubprocess;

/// A holder's key file, with the file of its passphrase.
pub(crate) type ScriptedHolderKey = (PathBuf, PathBuf);

/// Pairs each key with its passphrase file. `remedy` tells the operator in which order to pass them.
pub(crate) fn pair_with_passphrases(
    keys: Vec<PathBuf>,
    files: &[PathBuf],
    remedy: &str,
) -> Result<Vec<ScriptedHolderKey>> {
    if keys.len() != files.len() {
        let keys = keys.len();
        let files = files.len();
        let what = format!(
            "{} and {files} --passphrase-file do not match in number",
            pluralise(keys, "key")
        );
        return Err(usage(what).remedy_is(remedy));
    }
    Ok(keys.into_iter().zip(files.iter().cloned()).collect())
}

pub(crate) struct GuidedUnlock<'a> {
    pub(crate) socket: &'a OperatorSocketArgs,
    /// Empty if the holders come to the keyboard.
    pub(crate) keys: &'a [ScriptedHolderKey],
    /// The files among which those holders' shares are.
    pub(crate) shares: Vec<PathBuf>,
    /// Set if this authority's log has begun anew, so that each holder's tool must forget the old one.
    pub(crate) new_log: Option<AuthorityId>,
}

impl GuidedUnlock<'_> {
    /// Calls one holder after another, until there are enough.
    pub(crate) fn run(&self) -> Result {
        loop {
            let status = self.socket.status()?;
            if status.state == AuthorityState::Unlocked {
                return Ok(());
            }

            // `dta restore` has asked whether this machine may take the HSM.
            let confirmed = if status.restored_from.is_some() {
                " --confirmed"
            } else {
                ""
            };
            let unlock = DtaSubprocess::new(&format!("unlock --no-wait{confirmed}"))?
                .with("--socket", [self.socket.path()?]);

            let with_share =
                |one: &ScriptedHolderKey| Some((one.clone(), self.awaited_share(&status, &one.0)?));
            match self.keys.iter().find_map(with_share) {
                Some(((key, passphrase), share)) => {
                    self.forget_log(&key)?;
                    unlock
                        .with("--holder-key", [key])
                        .with("--passphrase-file", [passphrase])
                        .with("--share", [share])
                }
                None if terminal_io::can_ask() => {
                    unlock.with("--holder-key", self.confirm_new_log()?)
                }
                None => return Err(self.sealed_error(&status)),
            }
            .run()?;
        }
    }

    /// Lets the next holder decide about a new log. Returns that holder's key file.
    fn confirm_new_log(&self) -> Result<Option<PathBuf>> {
        if self.new_log.is_none() {
            return Ok(None);
        }

        let key = flag_or_prompt(
            None,
            "\nKey file of the next holder: ",
            RequiredInput::KEY_FILE,
            existing_file,
        )?;

        terminal_io::mirror_until_prompt(true);
        print_wrapped(
            "",
            "This D-TA has lost its audit log, and has begun a new one. Your tool remembers the old log, and would \
             refuse the new one. Agree only if you know that the machine was lost.",
        );
        if !terminal_io::ask_yes("Forget the old log?")? {
            return Err(refused("you answered no")
                .remedy_is("run the same command again, with another holder"));
        }

        self.forget_log(&key).map(|()| Some(key))
    }

    fn forget_log(&self, key: &Path) -> Result {
        if let Some(authority) = self.new_log {
            // It fails for a holder who has seen no log. After any other failure, the unlock names the cause.
            DtaSubprocess::new("holder forget-log")?
                .with("--holder-key", [key])
                .with("--authority", [authority.to_string()])
                .run_quietly()?;
        }
        Ok(())
    }

    fn sealed_error(&self, status: &StatusReport) -> Error {
        let have = status.accepted.len();
        let m = status.set.m;
        let first = self.new_log.map(|authority| {
            format!("`dta holder forget-log --holder-key FILE --authority {authority}` and ")
        });

        let later = self.new_log.map(|_| {
            format!(
                ". Holders who have answered after a reshare or a change of HSMs that the backup lacks {}",
                ceremony::restore::MOVE_CHECKPOINT_FILES
            )
        });

        Error::new(
            ExitKind::Sealed,
            format!("the D-TA is sealed: it has {have} of {m} shares"),
        )
        .remedy_is(format!(
            "have holders run {}`dta unlock`, and run the same command again{}",
            first.unwrap_or_default(),
            later.unwrap_or_default()
        ))
    }

    /// The file with this holder's share, unless the authority has that share already.
    fn awaited_share(&self, status: &StatusReport, key: &Path) -> Option<&PathBuf> {
        let holder = key.file_stem()?.to_str()?;
        let index = status.set.holders.iter().position(|one| one == holder)? + 1;
        if status.accepted.iter().any(|share| share.holder == holder) {
            return None;
        }
        find_share_file(&self.shares, &status.set.id, index)
    }
}

/// The file whose name says that it has the share with this number, from 1, of that set.
pub(crate) fn find_share_file<'a>(
    files: &'a [PathBuf],
    set_id: &str,
    index: usize,
) -> Option<&'a PathBuf> {
    files.iter().find(|path| {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        name.parse().is_ok_and(|name: ShareFileName| {
            name.set_id.to_string() == set_id && usize::from(name.index.get()) == index
        })
    })
}
