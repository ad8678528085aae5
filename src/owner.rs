//! Keeps root from leaving files that the service's user cannot open.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use ceremony::logbook::AUDIT_DIR;
use ceremony::room::console;

use crate::term::{CliError, CliResult, Exit};

/// User and group of `directory`, if this process is root and the directory is another user's.
fn other_owner(directory: &Path) -> Option<(u32, u32)> {
    let found = std::fs::metadata(directory).ok()?;
    (rustix::process::geteuid().is_root() && found.uid() != 0).then(|| (found.uid(), found.gid()))
}

/// For a command that needs nothing that only root has.
pub(crate) fn refuse_root_in(directory: &Path) -> CliResult {
    let Some((uid, _)) = other_owner(directory) else {
        return Ok(());
    };
    let user = hsm::User::try_from(uid.to_string())
        .ok()
        .and_then(|user| user.account());
    let (name, prefix) = match user {
        Some((name, _)) => (name.clone(), format!("runuser -u {name} --")),
        None => (uid.to_string(), format!("setpriv --reuid {uid}")),
    };
    let what = format!(
        "{} belongs to user {name}, who could not open the files that root writes there",
        directory.display()
    );
    Err(CliError::new(Exit::Conflict, what)
        .with_remedy(Some(format!("put `{prefix}` before the command"))))
}

/// For a command that may need root, as for the HSM's PIN. When it is dropped, root's files go to the directory's owner.
pub(crate) struct GiveBack {
    paths: Vec<PathBuf>,
    owner: Option<(u32, u32)>,
}

impl GiveBack {
    /// Only what a D-TA keeps there: the operator may have named the wrong directory.
    pub(crate) fn state_in(directory: &Path) -> Self {
        let own = [
            AUDIT_DIR,
            "state.lock",
            "state.db",
            "state.db-wal",
            "state.db-shm",
        ];
        Self {
            paths: own.map(|name| directory.join(name)).into(),
            owner: other_owner(directory),
        }
    }

    /// Only `path`, which lies in `directory`.
    pub(crate) fn part(path: &Path, directory: &Path) -> Self {
        Self {
            paths: vec![path.to_owned()],
            owner: other_owner(directory),
        }
    }
}

impl Drop for GiveBack {
    fn drop(&mut self) {
        let Some((uid, gid)) = self.owner else { return };
        // chown(1) walks a tree that another user can change without following a link out of it.
        let owner = format!("{uid}:{gid}");
        for path in self.paths.iter().filter(|path| path.exists()) {
            let done = Command::new("chown")
                .args(["-RP", "--from=0", &owner, "--"])
                .arg(path)
                .status();
            if !done.is_ok_and(|status| status.success()) {
                let path = path.display();
                console::complain(
                    &format!("files in {path} still belong to root"),
                    Some(&format!("chown -R {owner} {path}")),
                );
            }
        }
    }
}
