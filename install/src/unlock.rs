//! The last step of an initialisation and of a restore: the holders unlock.

use std::path::{Path, PathBuf};

use base::error::usage;
use base::words::counted;
use base::{Error, Exit, Result};
use ceremony::keys::sharefile::ShareFileName;
use cli_support::consent::confirm;
use cli_support::console::{self, Needed, print_wrapped};
use cli_support::socket::SocketArgs;
use operator_protocol::operator::{AuthorityState, StatusReport};
use quorum::AuthorityId;

use crate::questions::{ask, existing};
use crate::steps::Dta;

/// A holder's key file, with the file of its passphrase.
pub(crate) type Scripted = (PathBuf, PathBuf);

/// Pairs each key with its passphrase file. `remedy` tells the operator in which order to pass them.
pub(crate) fn pair_up(keys: Vec<PathBuf>, files: &[PathBuf], order: &str) -> Result<Vec<Scripted>> {
    if keys.len() != files.len() {
        let keys = keys.len();
        let files = files.len();
        let what = format!(
            "{} and {files} --passphrase-file do not pair up",
            counted(keys, "key")
        );
        return Err(usage(what).remedy_is(order));
    }
    Ok(keys.into_iter().zip(files.iter().cloned()).collect())
}

pub(crate) struct Unlock<'a> {
    pub(crate) socket: &'a SocketArgs,
    /// Empty if the holders come to the keyboard.
    pub(crate) keys: &'a [Scripted],
    /// The files among which those holders' shares are.
    pub(crate) shares: Vec<PathBuf>,
    /// Set if this authority's log has begun anew, so that each holder's tool must forget the old one.
    pub(crate) new_log: Option<AuthorityId>,
}

impl Unlock<'_> {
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
            let unlock = Dta::new(&format!("unlock --no-wait{confirmed}"))?
                .with("--socket", [self.socket.path()?]);

            let at_hand =
                |one: &Scripted| Some((one.clone(), self.awaited_share(&status, &one.0)?));
            match self.keys.iter().find_map(at_hand) {
                Some(((key, passphrase), share)) => {
                    self.forget_log(&key)?;
                    unlock
                        .with("--holder-key", [key])
                        .with("--passphrase-file", [passphrase])
                        .with("--share", [share])
                }
                None if console::can_ask() => unlock.with("--holder-key", self.call_for_new_log()?),
                None => return Err(self.sealed(&status)),
            }
            .run()?;
        }
    }

    /// Lets the next holder decide about a new log. Returns that holder's key file.
    fn call_for_new_log(&self) -> Result<Option<PathBuf>> {
        if self.new_log.is_none() {
            return Ok(None);
        }

        let key = ask(
            None,
            "\nKey file of the next holder: ",
            Needed::KEY_FILE,
            existing,
        )?;

        console::before_a_question(true);
        print_wrapped(
            "",
            "This D-TA has lost its audit log, and has begun a new one. Your tool remembers the old log, and would refuse \
             the new. Agree only if you know that the machine was lost.",
        );
        let otherwise = "run the same command again, with another holder";
        confirm(false, "Forget the old log?", otherwise)?;

        self.forget_log(&key).map(|()| Some(key))
    }

    fn forget_log(&self, key: &Path) -> Result {
        if let Some(authority) = self.new_log {
            // It fails for a holder who has seen no log. After any other failure, the unlock names the cause.
            Dta::new("holder forget-log")?
                .with("--holder-key", [key])
                .with("--authority", [authority.to_string()])
                .quietly()?;
        }
        Ok(())
    }

    fn sealed(&self, status: &StatusReport) -> Error {
        let have = status.accepted.len();
        let m = status.set.m;
        let first = self.new_log.map(|authority| {
            format!("`dta holder forget-log --holder-key FILE --authority {authority}` and ")
        });

        Error::new(
            Exit::Sealed,
            format!("the D-TA is sealed: it has {have} of {m} shares"),
        )
        .remedy_is(format!(
            "have holders run {}`dta unlock`, and run the same command again",
            first.unwrap_or_default()
        ))
    }

    /// The file with this holder's share, unless the authority has that share already.
    fn awaited_share(&self, status: &StatusReport, key: &Path) -> Option<&PathBuf> {
        let holder = key.file_stem()?.to_str()?;
        let index = status.set.holders.iter().position(|one| one == holder)? + 1;
        if status.accepted.iter().any(|share| share.holder == holder) {
            return None;
        }
        share_among(&self.shares, &status.set.id, index)
    }
}

/// The file whose name says that it has the share with this number, from 1, of that set.
pub(crate) fn share_among<'a>(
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
