//! Keeps root from leaving files that the service's user cannot open.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Command;

use base::files::low_level::non_root_owner;
use base::{Error, ExitKind, Result};

/// Refuses to run as root in another user's directory. For commands that do not need root.
pub fn refuse_root_in(directory: &Path) -> Result {
    let Some((uid, _)) = non_root_owner(directory) else {
        return Ok(());
    };

    let (name, prefix) = match base::UnixAccount::by_uid(uid).unwrap_or_default() {
        Some(user) => (user.name.clone(), format!("runuser -u {} --", user.name)),
        None => (uid.to_string(), format!("setpriv --reuid {uid}")),
    };

    let what = format!(
        "{} belongs to user {name}, who would be unable to open files that root writes there",
        directory.display()
    );
    Err(Error::new(ExitKind::Conflict, what)
        .remedy_is(format!("put `{prefix}` before the command")))
}

/// On drop, hands the files that root created to the directory's owner. For commands that may need root, for example to
/// read the HSM's PIN.
pub struct ChownOnDrop {
    paths: Vec<PathBuf>,
    owner: Option<(u32, u32)>,
}

impl ChownOnDrop {
    /// Covers only the named entries of `directory`, because the operator may have named the wrong directory.
    pub fn for_entries(directory: &Path, names: &[&str]) -> Self {
        Self {
            paths: names.iter().map(|name| directory.join(name)).collect(),
            owner: non_root_owner(directory),
        }
    }

    /// Covers only `path`, which is inside `directory`.
    pub fn for_path(path: &Path, directory: &Path) -> Self {
        Self {
            paths: vec![path.to_owned()],
            owner: non_root_owner(directory),
        }
    }
}

impl Drop for ChownOnDrop {
    fn drop(&mut self) {
        let Some((uid, gid)) = self.owner else { return };
        // Another user can change this tree. chown(1) walks it without following links out of it.
        let owner = format!("{uid}:{gid}");
        for path in self.paths.iter().filter(|path| path.exists()) {
            let done = Command::new("chown")
                .args(["-RP", "--from=0", &owner, "--"])
                .arg(path)
                .status();

            if !done.is_ok_and(|status| status.success()) {
                let path = path.display();
                #[expect(
                    clippy::let_underscore_must_use,
                    reason = "there is nowhere else to report it"
                )]
                let _ = writeln!(
                    io::stderr(),
                    "error: files in {path} still belong to root\ntry: chown -R {owner} {path}"
                );
            }
        }
    }
}
