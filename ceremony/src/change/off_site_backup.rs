//! The two off-site backups of a change that retires a seal key: one just before the commit, and one before that key is
//! destroyed. The authority insists on both, and this module has them made.

use std::sync::OnceLock;
use std::time::{Duration, Instant};

use base::error::error_chain;
use base::{Error, ExitKind, Result};
use cli_support::Instance;
use cli_support::operator_client::{OperatorSocketArgs, problem_error};
use cli_support::terminal_io::print_diagnostic;
use operator_protocol::operator::{DestroyedKey, KeyPendingDestruction, OperatorOp, StatusReport};
use quorum::Manifest;
use serde::de::IgnoredAny;

/// Backs an instance up, and copies its folder off-site. The program sets this at its start, because the crate that
/// knows backup folders depends on this one.
pub static BACK_UP_OFF_SITE: OnceLock<fn(&Instance) -> Result<OffSiteCopier>> = OnceLock::new();

/// How long an operator without root waits for the timer's backup and its copy.
const TIMER_TIMEOUT: Duration = Duration::from_secs(5 * 60);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const KEY_PENDING: &str = "the old seal key is pending destruction";

/// Who makes an instance's off-site copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffSiteCopier {
    /// This command has done all that it can, which may be nothing.
    ThisCommand,
    /// The caller lacks the rights, and a timer makes the copy when the authority asks for it.
    Timer,
}

#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct OffSiteArgs {
    /// Destroy the old seal key at once, for a D-TA without an off-site backup or in an emergency. Until you have taken
    /// a new backup off-site, losing this machine can lose every master secret.
    #[arg(long)]
    pub(super) without_off_site_backup: bool,
}

/// What a commit needs: the off-site backup has just worked, the operator does without it, or no key is retired.
#[derive(Clone, Copy)]
pub(super) struct CommitClearance {
    pub(super) is_waived: bool,
}

impl CommitClearance {
    pub(super) const NO_KEY_RETIRED: Self = Self { is_waived: false };
}

/// What has become of the seal keys that a committed change has retired.
pub(super) struct KeyRetirement {
    pub(super) destroyed: Vec<DestroyedKey>,
    /// Why one of the last steps is not done, such as the destruction of a key on an HSM that is lost.
    pub(super) unfinished: Option<String>,
    /// Why the change must not be reported as a success.
    pub(super) failure: Option<Error>,
}

impl KeyRetirement {
    pub(super) fn new(
        before: &Manifest,
        after: &Manifest,
        destroyed: Vec<DestroyedKey>,
        unfinished: Option<String>,
    ) -> Self {
        // A removed HSM may be lost for good, so only a key on one of the D-TA's own HSMs makes the change fail.
        let is_left_on_own_hsm = retired_keys(before, after).iter().any(|key| {
            !destroyed.contains(key) && after.hsm_keys.iter().any(|own| own.hsm.as_str() == key.hsm)
        });
        let failure = unfinished
            .clone()
            .filter(|_| is_left_on_own_hsm)
            .map(|reason| {
                Error::new(ExitKind::Hsm, reason).context(KEY_PENDING).remedy_is(
                    "fix what `dta doctor` reports, and the unlocked authority destroys the key",
                )
            });

        Self {
            destroyed,
            unfinished,
            failure,
        }
    }
}

impl OffSiteArgs {
    /// Lets a change open although an earlier one still waits for its backup, if the operator does without that.
    pub(super) fn release_kept_keys(self, socket: &OperatorSocketArgs) -> Result {
        if self.without_off_site_backup && !socket.status()?.owed.is_empty() {
            self.retire(socket)?;
            print_diagnostic(
                "warning: ",
                "the seal keys that an earlier change has retired no longer wait for its off-site backup. Until that \
                 backup works, losing this machine can lose every master secret.",
            );
        }
        Ok(())
    }

    /// Proves that the off-site backup works and is current. Call it just before the commit.
    pub(super) fn clear_commit(self, socket: &OperatorSocketArgs) -> Result<CommitClearance> {
        if self.without_off_site_backup {
            return Ok(CommitClearance { is_waived: true });
        }

        copy_off_site(socket).map_err(|error| {
            let remedy = format!(
                "{}. To go on without an off-site backup, pass --without-off-site-backup",
                error.remedy().unwrap_or("see `dta doctor`")
            );
            error
                .context("nothing was committed, because a working off-site backup must come first")
                .remedy_is(remedy)
        })?;
        Ok(CommitClearance { is_waived: false })
    }

    /// Takes the change from `before` to `after` off-site, and then has its retired keys destroyed. It can be repeated.
    pub(super) fn retire_keys(
        self,
        socket: &OperatorSocketArgs,
        before: &Manifest,
        after: &Manifest,
    ) -> KeyRetirement {
        let mut retired = retired_keys(before, after);
        let pending = match self.copy_and_retire(socket, &retired) {
            Ok(pending) => pending,
            Err(error) => {
                return KeyRetirement {
                    destroyed: Vec::new(),
                    unfinished: Some(error_chain(&error)),
                    failure: Some(error),
                };
            }
        };

        retired.retain(|key| !is_pending(key, &pending));
        let reasons = Vec::from_iter(pending.iter().map(describe));
        let unfinished = (!reasons.is_empty()).then(|| reasons.join("; "));
        KeyRetirement::new(before, after, retired, unfinished)
    }

    /// Returns the keys that are still pending destruction.
    fn copy_and_retire(
        self,
        socket: &OperatorSocketArgs,
        retired: &[DestroyedKey],
    ) -> Result<Vec<KeyPendingDestruction>> {
        let pending = socket.call::<StatusReport>(OperatorOp::Status {})?.owed;
        let has_old_key = retired.iter().any(|key| is_pending(key, &pending));

        // If the old key was lost before the change, the earlier backups are useless, and the copy is all the more urgent.
        if !self.without_off_site_backup {
            copy_off_site(socket).map_err(|error| match has_old_key {
                true => error.context(KEY_PENDING),
                false => error.context("only this machine has the new state"),
            })?;
        }
        match has_old_key {
            true => Ok(self.retire(socket)?.owed),
            false => Ok(pending),
        }
    }

    fn retire(self, socket: &OperatorSocketArgs) -> Result<StatusReport> {
        socket.call(OperatorOp::SealKeysRetire {
            without_off_site_backup: self.without_off_site_backup,
        })
    }
}

/// Has the current state copied off-site, and fails unless the authority then sees a fresh copy or needs none.
fn copy_off_site(socket: &OperatorSocketArgs) -> Result {
    let copier = match socket.instance()?.zip(BACK_UP_OFF_SITE.get()) {
        Some((instance, back_up)) => back_up(&instance)?,
        None => OffSiteCopier::ThisCommand,
    };
    await_copy(socket, copier, TIMER_TIMEOUT)
}

fn await_copy(socket: &OperatorSocketArgs, copier: OffSiteCopier, timeout: Duration) -> Result {
    let check = |max_age| socket.try_call::<IgnoredAny>(OperatorOp::OffSiteCheck { max_age });
    if copier == OffSiteCopier::ThisCommand {
        return check(None)?.map(drop).map_err(problem_error);
    }

    // Only a copy that ends after this moment shows that the destination works now.
    print_diagnostic("note: ", "waiting up to 5 minutes for the off-site backup.");
    let began = Instant::now();
    while let Err(problem) = check(Some(began.elapsed().as_secs()))? {
        if began.elapsed() > timeout {
            return Err(problem_error(problem));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// Takes the log's record of a removed HSM's destruction off-site. That HSM can no longer prove who it is, so a machine
/// that was restored without the record would wait for it for ever.
pub(super) fn copy_record_of_destruction(socket: &OperatorSocketArgs) {
    if let Err(error) = copy_off_site(socket) {
        let warning = format!(
            "the off-site log does not show the destruction yet: {}",
            error_chain(&error)
        );
        print_diagnostic("warning: ", &warning);
    }
}

/// The seal keys that `before` has and `after` lacks.
fn retired_keys(before: &Manifest, after: &Manifest) -> Vec<DestroyedKey> {
    before
        .hsm_keys
        .iter()
        .filter(|key| !after.hsm_keys.contains(key))
        .map(|key| DestroyedKey {
            hsm: key.hsm.to_string(),
            key: key.key_label.to_string(),
        })
        .collect()
}

fn is_pending(key: &DestroyedKey, pending: &[KeyPendingDestruction]) -> bool {
    pending
        .iter()
        .any(|one| one.hsm == key.hsm && one.key == key.key)
}

fn describe(key: &KeyPendingDestruction) -> String {
    match &key.reason {
        Some(reason) => reason.clone(),
        None => format!("HSM {} still has seal key {}", key.hsm, key.key),
    }
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead, BufReader, Write};
    use std::os::unix::net::UnixListener;

    use serde_json::{Value, json};
    use tempfile::TempDir;
    use wire::{Problem, ProblemType};

    use super::*;

    /// Stands in for an authority, which replies to each request as `reply` says.
    fn serve(
        mut reply: impl FnMut(&str) -> Result<Value, Problem> + Send + 'static,
    ) -> (OperatorSocketArgs, TempDir) {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("operator.sock");
        let listener = UnixListener::bind(&path).unwrap();

        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut stream = stream.unwrap();
                let mut line = String::new();
                BufReader::new(&stream).read_line(&mut line).unwrap();

                let reply = match reply(&line) {
                    Ok(value) => json!({ "id": 1, "ok": value }),
                    Err(problem) => json!({ "id": 1, "problem": problem }),
                };
                stream.write_all(format!("{reply}\n").as_bytes()).unwrap();
            }
        });
        (OperatorSocketArgs::from_path(path), directory)
    }

    #[test]
    fn an_operator_without_root_waits_for_a_new_copy_by_the_timer() {
        // An earlier copy satisfies a question without an age. The new one arrives at the third question.
        let mut questions = 0;
        let (socket, _directory) = serve(move |request| {
            questions += usize::from(request.contains("max_age"));
            match request.contains("max_age") && questions < 3 {
                true => Err(Problem::new(ProblemType::Conflict, "the copy is too old")),
                false => Ok(json!({ "version": env!("CARGO_PKG_VERSION") })),
            }
        });

        let refused = await_copy(&socket, OffSiteCopier::Timer, Duration::ZERO);
        test_support::assert_refused(
            refused.map_err(|error| error_chain(&error)),
            "the copy is too old",
        );
        await_copy(&socket, OffSiteCopier::Timer, TIMER_TIMEOUT).unwrap();
    }
}
