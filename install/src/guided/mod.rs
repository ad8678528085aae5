//! The guided commands. To set up a login service: `dta found` at each D-TA, then `dta login request`,
//! `dta customer accept` and `dta login start`. A further D-TA is added in the same way, with `dta login change` and
//! `dta customer join`. So are new keys, with `dta login request --new-keys`.
//!
//! Each command looks at what exists and does the rest, so it can be stopped and run again. Its steps are the commands of
//! the manual, and it shows them as it runs them.

mod accept;
mod answers;
mod change;
mod found;
mod join;
mod key_change;
mod new_keys;
pub(crate) mod plan;
mod request;
mod start;
mod theft;

use std::path::Path;

use base::Result;
use base::error::conflict;
use base::files::{self, Privacy};
use operator_protocol::armour::{Armoured, LONGEST_ARMOUR};

pub use accept::{AcceptArgs, accept};
pub use found::{FoundArgs, found};
pub use join::{WaitingJoinArgs, join};
pub use key_change::forgotten_customers;

use crate::new_log::{LoginLogArgs, accept_for_login};

/// What a D-TA on SoftHSM2 is good for.
const TRIAL: &str = "SoftHSM2 keeps its keys on the machine's own disk. Use this D-TA for a trial, and not for real users.";

/// `dta login ...`
#[derive(Debug, clap::Subcommand)]
pub enum LoginCommand {
    Request(request::RequestArgs),
    Start(Box<start::StartArgs>),
    Change(change::ChangeArgs),
    AcceptLog(LoginLogArgs),
}

pub fn run_login(command: LoginCommand) -> Result {
    match command {
        LoginCommand::Request(args) => request::request(&args),
        LoginCommand::Start(mut args) => start::start(&mut args),
        LoginCommand::Change(args) => change::change(&args),
        LoginCommand::AcceptLog(args) => accept_for_login(&args),
    }
}

/// Where a text for the other side goes: to the file of `--out`, or else to standard output.
struct Destination<'a> {
    file: Option<&'a Path>,
    kind: Armoured,
}

impl<'a> Destination<'a> {
    /// Refuses a file that the text must not replace. Call this before the command changes anything.
    fn new(file: Option<&'a Path>, kind: Armoured) -> Result<Self> {
        let destination = Self { file, kind };
        destination.expect_replaceable()?;
        Ok(destination)
    }

    /// A text replaces only an empty file, or one that holds a text of its kind and nothing else.
    fn expect_replaceable(&self) -> Result {
        let Some(file) = self.file else {
            return Ok(());
        };
        let Ok(found) = file.symlink_metadata() else {
            return Ok(());
        };
        if found.is_file() && (found.len() == 0 || self.is_earlier_output(file)) {
            return Ok(());
        }

        let what = format!(
            "{} already exists, and is not an earlier output of this command",
            file.display()
        );
        Err(conflict(what).remedy_is("name another file with --out"))
    }

    fn is_earlier_output(&self, file: &Path) -> bool {
        let Ok(text) = files::read(file, LONGEST_ARMOUR as u64) else {
            return false;
        };
        let document = self.kind.read(&text);
        document.is_ok_and(|document| self.kind.write(&document).as_bytes() == text.as_slice())
    }

    fn write(&self, text: &str) -> Result {
        let Some(file) = self.file else {
            print!("{text}");
            return Ok(());
        };

        // The file may have appeared while a question was open.
        self.expect_replaceable()?;
        Ok(files::replace(file, text.as_bytes(), Privacy::Public)?)
    }
}
