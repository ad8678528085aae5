//! Rehearsals: what they show, and that they leave nothing behind however they end.

use std::fs::File;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Child;

use rustix::process::{Pid, Signal, kill_process};

use crate::ceremonies::init_ceremony::{planned_dta, run_in_dir_with};
use crate::common::arguments::IntoArguments;
use crate::common::golden::assert_golden;
use crate::common::process::{CommandOutput, wait_for};
use crate::common::pty::CTRL_C;
use crate::common::{Dta, PASSPHRASE};

const REHEARSE: [&str; 3] = ["ceremony", "rehearse", "plan.toml"];

#[test]
fn a_rehearsal_shows_the_golden_screens_and_leaves_nothing_behind() {
    let dta = planned_dta("rehearsed");
    let temporary = tempfile::tempdir().unwrap();
    let before = listing(&dta.path("."));
    let output = run_in_dir_with(
        &dta,
        "ceremony rehearse plan.toml",
        &[("TMPDIR", temporary.path())],
    );
    assert_golden(
        "rehearse.txt",
        &format!("$ dta ceremony rehearse plan.toml\n{}", output.ok()),
    );
    assert_eq!(listing(&dta.path(".")), before);
    assert_nothing_is_left(temporary.path());
}

#[test]
fn a_rehearsal_that_a_signal_ends_leaves_nothing_behind_and_says_so() {
    let dta = planned_dta("signalled");
    let temporary = tempfile::tempdir().unwrap();
    // While the token is created, in the dry pass, and between two holders.
    for moment in [".", "[ 5/21]", "signalled-holder-2's turn"] {
        let mut rehearsal = RehearsalProcess::begin(&dta, temporary.path());
        rehearsal.wait_for(moment);
        rehearsal.signal(Signal::TERM);
        let printed = rehearsal.end().failed(1);
        assert!(printed.contains("error: stopped by a signal"), "{printed}");
        assert!(printed.contains("try: run this command again"), "{printed}");
        assert_nothing_is_left(temporary.path());
    }
}

#[test]
fn the_interrupt_key_and_a_dead_line_end_a_rehearsal_and_nothing_is_left() {
    let dta = planned_dta("keyed");
    let temporary = tempfile::tempdir().unwrap();
    let place = temporary.path().display().to_string();
    let arguments = [&REHEARSE[..], &["--non-interactive"]].concat();
    let begin = || dta.on_terminal_with("vt100", &arguments, &[("TMPDIR", &place)]);
    for moment in ["REHEARSAL. Nothing", "[ 7/21]", "keyed-holder-3's turn"] {
        let mut terminal = begin();
        terminal.expect(moment).press(CTRL_C);
        terminal.expect("error: stopped by a signal");
        let CommandOutput { code, stdout, .. } = terminal.end();
        assert_eq!(code, 1, "{stdout}");
        assert_nothing_is_left(temporary.path());

        let mut terminal = begin();
        terminal.expect(moment);
        assert!(terminal.hang_up(), "it runs on without a terminal");
        assert_nothing_is_left(temporary.path());
    }
}

#[test]
fn a_signal_after_a_passphrase_was_typed_ends_a_rehearsal_and_nothing_is_left() {
    let dta = planned_dta("typed");
    let temporary = tempfile::tempdir().unwrap();
    let place = temporary.path().display().to_string();
    let key = dta.key_name(1);
    let arguments = [&REHEARSE[..], &["--holder-key", &key]].concat();
    let mut terminal = dta.on_terminal_with("vt100", &arguments, &[("TMPDIR", &place)]);
    terminal.answer("Passphrase for", PASSPHRASE);
    terminal.expect("[ 7/").signal(Signal::TERM);
    terminal.expect("error: stopped by a signal");
    let CommandOutput { code, stdout, .. } = terminal.end();
    assert_eq!(code, 1, "{stdout}");
    assert_nothing_is_left(temporary.path());
}

#[test]
fn what_a_killed_rehearsal_left_is_removed_by_the_next_and_what_is_in_use_is_not() {
    let dta = planned_dta("killed");
    let temporary = tempfile::tempdir().unwrap();
    let elsewhere = tempfile::tempdir().unwrap();
    let place = temporary.path();
    std::fs::write(elsewhere.path().join("kept"), "").unwrap();
    symlink(elsewhere.path(), place.join("dta-rehearsal-link")).unwrap();
    let mut killed = RehearsalProcess::begin(&dta, place);
    killed.wait_for("[ 8/21]");
    killed.signal(Signal::KILL);
    killed.end();
    let [left] = directories(place).try_into().unwrap();
    assert!(left.join("softhsm/tokens").exists());
    wait_for_the_processes_of(place);
    let mut living = RehearsalProcess::begin(&dta, place);
    living.wait_for("[ 8/21]");
    living.signal(Signal::STOP);
    // The running rehearsal has removed what the killed one left, and does the same for the next.
    let printed = living.stderr();
    let wanted = format!(
        "note: removed {}, left over from a killed rehearsal",
        left.display()
    );
    assert!(printed.contains(&wanted), "{printed}");
    assert!(!left.exists());
    let in_use = directories(place);
    let next = run_in_dir_with(
        &dta,
        &[&REHEARSE[..], &["--json"]].concat(),
        &[("TMPDIR", place)],
    );
    assert!(!next.stderr.contains("removed"), "{next:?}");
    assert!(next.ok().contains("\"rehearsed\":true"));
    assert_eq!(directories(place), in_use);
    living.signal(Signal::CONT);
    assert!(living.end().ok().contains("REHEARSAL passed"));
    assert_eq!(listing(place), ["dta-rehearsal-link"]);
    assert_eq!(listing(elsewhere.path()), ["kept"]);
}

/// An unattended rehearsal that writes its output to files.
pub struct RehearsalProcess {
    child: Child,
    screens: tempfile::TempDir,
}

impl RehearsalProcess {
    fn begin(dta: &Dta, temporary: &Path) -> Self {
        Self::begin_with(dta, &REHEARSE, temporary)
    }

    pub fn begin_with(dta_: &Dta, words: impl IntoArguments, temporary: &Path) -> Self {
        let screens = tempfile::tempdir().unwrap();
        let file = |name: &str| File::create(screens.path().join(name)).unwrap();
        let child = dta_
            .command(words)
            .env("TMPDIR", temporary)
            .stdout(file("stdout"))
            .stderr(file("stderr"))
            .spawn()
            .unwrap();
        Self { child, screens }
    }

    #[track_caller]
    pub fn wait_for(&mut self, shown: &str) {
        wait_for(shown, || {
            assert!(self.child.try_wait().unwrap().is_none(), "it has ended");
            self.read("stdout").contains(shown)
        });
    }

    pub fn signal(&self, signal: Signal) {
        kill_process(Pid::from_child(&self.child), signal).unwrap();
    }

    pub fn end(mut self) -> CommandOutput {
        let status = self.child.wait().unwrap();
        CommandOutput {
            code: status.code().unwrap_or(-1),
            stdout: self.read("stdout"),
            stderr: self.stderr(),
        }
    }

    fn stderr(&self) -> String {
        self.read("stderr")
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.screens.path().join(name)).unwrap()
    }
}

#[track_caller]
pub fn assert_nothing_is_left(temporary: &Path) {
    assert_eq!(listing(temporary), [""; 0], "no file is left");
    assert_eq!(
        processes_that_mention(temporary),
        [""; 0],
        "no process is left"
    );
}

/// The processes exit with the killed rehearsal.
pub fn wait_for_the_processes_of(place: &Path) {
    wait_for("the end of its processes", || {
        processes_that_mention(place).is_empty()
    });
}

/// The rehearsals' directories, excluding symbolic links.
fn directories(place: &Path) -> Vec<PathBuf> {
    let paths = listing(place).into_iter().map(|name| place.join(name));
    paths.filter(|path| !path.is_symlink()).collect()
}

fn listing(directory: &Path) -> Vec<String> {
    let entries = std::fs::read_dir(directory).unwrap();
    let mut names: Vec<_> = entries
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    names.sort();
    names
}

fn processes_that_mention(directory: &Path) -> Vec<String> {
    let wanted = directory.display().to_string();
    let processes = std::fs::read_dir("/proc").unwrap();
    // The process's working directory and arguments.
    let command = |entry: std::io::Result<std::fs::DirEntry>| {
        let process = entry.unwrap().path();
        let place = std::fs::read_link(process.join("cwd")).unwrap_or_default();
        let bytes = std::fs::read(process.join("cmdline")).unwrap_or_default();
        let words = String::from_utf8_lossy(&bytes).replace('\0', " ");
        format!("{}: {words}", place.display())
    };
    processes
        .map(command)
        .filter(|command| command.contains(&wanted))
        .collect()
}
