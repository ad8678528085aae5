//! The guided commands. To set up a login service: `dta init` at each D-TA, then `dta login request`,
//! `dta customer accept` and `dta login start`. A further D-TA is added in the same way, with `dta login change` and
//! `dta customer join`. So are new keys, with `dta login request --new-keys`.
//!
//! Each command looks at what exists and does the rest, so it can be stopped and run again. It shows its steps, or records
//! them in a [step log](cli_support::step_log).

mod accept;
mod answers;
mod change;
mod init;
mod init_progress;
mod join;
mod key_change_record;
mod new_keys;
pub(crate) mod plan;
mod remote_holders;
mod request;
mod start;
mod suspect_devices;

use std::path::Path;

use base::Result;
use base::error::conflict;
use base::files;
use operator_protocol::armour::{ArmourKind, MAX_ARMOUR_LEN};

pub use accept::{CustomerAcceptArgs, accept};
pub use change::{GuidedSplit, KeySplitter};
pub use init::{GuidedInitArgs, initialise};
pub use join::{JoinAndWaitArgs, join};
pub use key_change_record::untracked_old_customers;

use crate::accept_log::{LoginAcceptLogArgs, accept_for_login};
use crate::writing::write_public;

/// What a D-TA on SoftHSM2 is good for.
const TRIAL_WARNING: &str = "SoftHSM2 keeps its keys on the machine's own disk. Use this D-TA for a trial, and not for real users.";

/// `dta login ...`
#[derive(Debug, clap::Subcommand)]
pub enum GuidedLoginCommand {
    Request(request::LoginRequestArgs),
    Start(Box<start::LoginStartArgs>),
    Change(change::LoginChangeArgs),
    AcceptLog(LoginAcceptLogArgs),
}

pub fn run_login(command: GuidedLoginCommand, splitter: &dyn KeySplitter) -> Result {
    match command {
        GuidedLoginCommand::Request(args) => request::request(&args),
        GuidedLoginCommand::Start(mut args) => start::start(&mut args, splitter),
        GuidedLoginCommand::Change(args) => change::change(&args, splitter),
        GuidedLoginCommand::AcceptLog(args) => accept_for_login(&args),
    }
}

/// Where a text for the other side goes: to the file of `--out`, or else to standard output.
struct ArmourOutput<'a> {
    file: Option<&'a Path>,
    kind: ArmourKind,
}

impl<'a> ArmourOutput<'a> {
    /// Refuses a file that the text must not replace. Call this before the command changes anything.
    fn new(file: Option<&'a Path>, kind: ArmourKind) -> Result<Self> {
        let destination = Self { file, kind };
        destination.ensure_replaceable()?;
        Ok(destination)
    }

    /// A text replaces only an empty file, or one that holds a text of its kind and nothing else.
    fn ensure_replaceable(&self) -> Result {
        let Some(file) = self.file else {
            return Ok(());
        };
        let Some(metadata) = files::entry_at(file)? else {
            return Ok(());
        };
        if metadata.is_file() && (metadata.len() == 0 || self.is_earlier_output(file)) {
            return Ok(());
        }

        let what = format!(
            "{} already exists, and is not an earlier output of this command",
            file.display()
        );
        Err(conflict(what).remedy_is("name another file with --out"))
    }

    fn is_earlier_output(&self, file: &Path) -> bool {
        let Ok(text) = files::read(file, MAX_ARMOUR_LEN as u64) else {
            return false;
        };
        let document = self.kind.read(&text);

        // Reading ignores text around the armour. Writing the document again shows whether the file
        // has anything else to lose.
        document.is_ok_and(|document| self.kind.write(&document).as_bytes() == text.as_slice())
    }

    fn write(&self, text: &str) -> Result {
        let Some(file) = self.file else {
            // With `--json`, the result has the text as a member.
            if !cli_support::output::is_json() {
                print!("{text}");
            }
            return Ok(());
        };

        // The file may have appeared while a question was open.
        self.ensure_replaceable()?;
        write_public(file, text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMachine;

    #[test]
    fn an_output_replaces_only_an_earlier_output_with_nothing_else_in_it() {
        let machine = TestMachine::new();
        let kind = ArmourKind::LoginRequest;
        let earlier = kind.write(b"{}");
        let file = machine.write("out", &earlier);
        let output = ArmourOutput::new(Some(&file), kind).unwrap();

        for text in [
            "a key".to_owned(),
            format!("a note\n{earlier}"),
            ArmourKind::LoginAnswer.write(b"{}"),
        ] {
            machine.write(&file, text);
            machine.assert_refuses("is not an earlier output", || {
                ArmourOutput::new(Some(&file), kind)
            });
            machine.assert_refuses("is not an earlier output", || output.write(&earlier));
        }
    }
}
