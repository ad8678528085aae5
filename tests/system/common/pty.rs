//! A person at a terminal: runs the real binary on an 80-column pseudo-terminal, reads its screen and types into it.

use std::fs::File;
use std::io::{ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use rustix::fs::{OFlags, fcntl_setfl};
use rustix::process::{Pid, Signal, kill_process};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{LocalModes, Winsize, tcgetattr, tcsetwinsize};

use super::arguments::IntoArguments;
use super::process::{CommandOutput, dta};

/// How long to wait for expected output.
const OUTPUT_TIMEOUT: Duration = Duration::from_secs(40);
/// The interrupt key.
pub const CTRL_C: &[u8] = b"\x03";

/// A terminal with `dta` running on it.
pub struct Pty {
    keyboard: File,
    child: Child,
    shown: Vec<u8>,
    /// What an earlier [`Pty::expect`] has consumed.
    at: usize,
}

/// Where a command is run.
#[derive(Clone, Copy)]
pub struct PtyOptions<'a> {
    pub directory: &'a Path,
    pub environment: &'a [(&'a str, &'a str)],
    /// The kind of terminal.
    pub term: &'a str,
}

impl Pty {
    /// Starts `dta` on a terminal of its own, which is also its controlling terminal.
    pub fn start(place: PtyOptions<'_>, arguments: impl IntoArguments) -> Self {
        Self::start_into(place, arguments, None)
    }

    /// The same with standard output in a file, as for a program that reads it.
    pub fn start_into(
        place: PtyOptions<'_>,
        arguments: impl IntoArguments,
        stdout: Option<File>,
    ) -> Self {
        let master =
            openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).unwrap();
        grantpt(&master).unwrap();
        unlockpt(&master).unwrap();
        let size = Winsize {
            ws_row: 24,
            ws_col: 80,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        tcsetwinsize(&master, size).unwrap();
        let name = ptsname(&master, Vec::new()).unwrap();
        let slave = File::options()
            .read(true)
            .write(true)
            .custom_flags(OFlags::NOCTTY.bits().cast_signed())
            .open(name.to_str().unwrap())
            .unwrap();
        fcntl_setfl(&master, OFlags::RDWR | OFlags::NONBLOCK).unwrap();
        let child = Command::new("setsid")
            .arg("--ctty")
            .arg(dta())
            .args(arguments.into_arguments())
            .current_dir(place.directory)
            .env("TERM", place.term)
            .env_remove("NO_COLOR")
            .envs(place.environment.iter().copied())
            .stdin(slave.try_clone().unwrap())
            .stdout(stdout.unwrap_or_else(|| slave.try_clone().unwrap()))
            .stderr(slave)
            .spawn()
            .expect("setsid of util-linux can be run");
        Self {
            keyboard: master.into(),
            child,
            shown: Vec::new(),
            at: 0,
        }
    }

    /// Waits until `text` appears after the previously expected text.
    #[track_caller]
    pub fn expect(&mut self, text: &str) -> &mut Self {
        let begun = Instant::now();
        loop {
            let rest = &self.shown[self.at..];
            if let Some(found) = find(rest, text.as_bytes()) {
                self.at += found + text.len();
                return self;
            }
            let more = self.read();
            assert!(
                more && begun.elapsed() < OUTPUT_TIMEOUT,
                "{text:?} is not shown; the screen:\n{}",
                self.screen()
            );
        }
    }

    /// Like [`Pty::expect`], but leaves `text` to be expected again.
    #[track_caller]
    pub fn peek(&mut self, text: &str) {
        self.expect(text).at -= text.len();
    }

    /// Waits for the first of these texts. Returns it, and what was shown since the last expected text. `None` if the
    /// program ends first.
    #[track_caller]
    pub fn expect_any<'t>(&mut self, texts: &[&'t str]) -> Option<(&'t str, String)> {
        let begun = Instant::now();
        loop {
            let rest = &self.shown[self.at..];
            let found = texts
                .iter()
                .filter_map(|text| Some((find(rest, text.as_bytes())?, *text)));
            if let Some((before, text)) = found.min() {
                let shown = String::from_utf8_lossy(&rest[..before]).replace("\r\n", "\n");
                self.at += before + text.len();
                return Some((text, shown));
            }
            if !self.read() {
                return None;
            }
            assert!(
                begun.elapsed() < OUTPUT_TIMEOUT,
                "none of {texts:?} is shown; the screen:\n{}",
                self.screen()
            );
        }
    }

    /// Says yes to what a holder is shown.
    #[track_caller]
    pub fn agree(&mut self) -> &mut Self {
        self.expect("<- you").answer("[y/N]", "y")
    }

    /// Types a line and Enter.
    pub fn type_line(&mut self, text: &str) -> &mut Self {
        self.press(format!("{text}\r").as_bytes())
    }

    pub fn press(&mut self, keys: &[u8]) -> &mut Self {
        self.keyboard.write_all(keys).unwrap();
        self
    }

    #[track_caller]
    pub fn answer(&mut self, prompt: &str, answer: &str) -> &mut Self {
        self.expect(prompt).type_line(answer)
    }

    /// Aborts a ceremony after a holder has finished.
    #[track_caller]
    pub fn abort_ceremony(&mut self) -> &mut Self {
        self.press(CTRL_C).answer("the operator types end:", "end")
    }

    /// Whether the terminal echoes input and honours the interrupt key.
    pub fn has_default_modes(&self) -> bool {
        let modes = tcgetattr(&self.keyboard).unwrap().local_modes;
        modes.contains(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG)
    }

    /// Waits until the program turns off echo.
    #[track_caller]
    pub fn expect_echo_off(&mut self) -> &mut Self {
        let begun = Instant::now();
        while !self.is_quiet() {
            assert!(
                begun.elapsed() < OUTPUT_TIMEOUT,
                "it echoes:\n{}",
                self.screen()
            );
            std::thread::sleep(Duration::from_millis(2));
        }
        self
    }

    /// Like [`Pty::expect`], but echo must stay off meanwhile. For text that appears before the next prompt.
    #[track_caller]
    pub fn expect_unechoed(&mut self, text: &str) -> &mut Self {
        let begun = Instant::now();
        loop {
            // Check echo before reading the screen, so that echo turned on after the text does not count.
            let echoes = !self.is_quiet();
            while matches!(self.take(), PtyRead::Some) {}
            if find(&self.shown[self.at..], text.as_bytes()).is_some() {
                return self.expect(text);
            }
            assert!(!echoes, "it echoes before {text:?}:\n{}", self.screen());
            assert!(
                begun.elapsed() < OUTPUT_TIMEOUT,
                "{text:?} is not shown; the screen:\n{}",
                self.screen()
            );
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    fn is_quiet(&self) -> bool {
        let modes = tcgetattr(&self.keyboard).unwrap().local_modes;
        !modes.contains(LocalModes::ECHO)
    }

    /// Waits for the program to exit. Its standard output is everything shown, with `\n` line ends.
    #[track_caller]
    pub fn end(mut self) -> CommandOutput {
        let begun = Instant::now();
        loop {
            let more = self.read();
            if let (Some(status), false) = (self.child.try_wait().unwrap(), more) {
                return CommandOutput {
                    code: status.code().unwrap_or(-1),
                    stdout: self.screen(),
                    stderr: String::new(),
                };
            }
            assert!(
                begun.elapsed() < OUTPUT_TIMEOUT,
                "it does not end; the screen:\n{}",
                self.screen()
            );
        }
    }

    /// The id of its process.
    pub fn id(&self) -> u32 {
        self.child.id()
    }

    /// SIGKILL, as when the power fails.
    pub fn kill(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }

    /// Hangs up the terminal. Returns whether the program then exited in time.
    pub fn hang_up(self) -> bool {
        let Self {
            keyboard,
            mut child,
            ..
        } = self;
        drop(keyboard);
        let begun = Instant::now();
        while begun.elapsed() < OUTPUT_TIMEOUT {
            if child.try_wait().unwrap().is_some() {
                return true;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        let _ = child.kill();
        false
    }

    /// Sends a signal to the program from outside its terminal.
    pub fn signal(&mut self, signal: Signal) -> &mut Self {
        // `setsid` execs the program, so the process id stays the same.
        kill_process(Pid::from_child(&self.child), signal).unwrap();
        self
    }

    /// Everything that was shown so far.
    pub fn screen(&self) -> String {
        String::from_utf8_lossy(&self.shown).replace("\r\n", "\n")
    }

    /// Reads the available output, or waits a moment. Returns `false` once the program has closed the terminal and
    /// everything is read.
    fn read(&mut self) -> bool {
        match self.take() {
            PtyRead::Nothing => {
                std::thread::sleep(Duration::from_millis(3));
                true
            }
            PtyRead::Some => true,
            PtyRead::Closed => false,
        }
    }

    fn take(&mut self) -> PtyRead {
        let mut bytes = [0; 4096];
        match self.keyboard.read(&mut bytes) {
            Ok(0) => PtyRead::Closed,
            Ok(count) => {
                self.shown.extend_from_slice(&bytes[..count]);
                PtyRead::Some
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => PtyRead::Nothing,
            // EIO: nobody holds the other end any more.
            Err(_) => PtyRead::Closed,
        }
    }
}

/// The result of one read from the terminal.
enum PtyRead {
    Some,
    Nothing,
    Closed,
}

fn find(bytes: &[u8], wanted: &[u8]) -> Option<usize> {
    bytes
        .windows(wanted.len())
        .position(|window| window == wanted)
}

/// Asserts that a screen is plain: ASCII, no control characters but line ends, no line over 80 columns. A hash or a file
/// name may stand alone on a longer line.
#[track_caller]
pub fn assert_plain(screen: &str) {
    for line in screen.lines() {
        assert!(
            line.bytes().all(|byte| (b' '..=b'~').contains(&byte)),
            "not plain: {line:?} in\n{screen}"
        );
        // The program does not control the length of a typed path.
        let line = line
            .rsplit_once(": ")
            .filter(|_| line.starts_with("Share file") || line.starts_with("Key file ("))
            .map_or(line, |(question, _)| question);
        let is_listed_file =
            line.starts_with(' ') && [".share", ".holder"].iter().any(|end| line.ends_with(end));
        let alone = is_listed_file || !line.trim().contains(' ');
        assert!(
            line.len() <= 80 || alone,
            "{} columns: {line}\nin\n{screen}",
            line.len()
        );
    }
}
