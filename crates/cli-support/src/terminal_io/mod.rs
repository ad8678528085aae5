//! Prompts, echo and screen clearing on a terminal window or a serial line.
//!
//! The kernel edits the line, so `stty` sets the erase key. During a prompt, and between a ceremony's prompts, only
//! non-secret answers are echoed. The interrupt key then raises no signal: it ends the line, and the caller cleans up.
//! A terminating signal from elsewhere does the same. The end-of-file key ends nothing. Input is never read before its
//! prompt.

mod error;
mod path_input;
mod required_input;
mod signals;

use std::io::{self, IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use base::bracketed_paste::without_paste_marks;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;
use rustix::termios::{
    InputModes, LocalModes, OptionalActions, SpecialCodeIndex, Termios, Winsize, tcgetattr,
    tcgetwinsize, tcsetattr,
};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

pub use self::error::PromptError;
pub use self::required_input::RequiredInput;
pub use self::signals::SignalGuard;

const COLUMNS: usize = 80;
/// The maximum length of a typed line in bytes, which is the most that a Linux terminal delivers at once.
const MAX_LINE_LEN: usize = 4096;
/// The code that disables a special key on Linux.
const DISABLED: u8 = 0;
/// The byte that the end-of-file key sends while it is disabled.
const CTRL_D: u8 = 4;
/// How many lines to scroll when the screen height is unknown.
const DEFAULT_SCREEN_ROWS: u16 = 60;

/// Whether questions are forbidden (`--non-interactive`).
static PROMPTS_DISABLED: AtomicBool = AtomicBool::new(false);

/// Turns off all prompts. Missing input becomes an error that names its flag.
pub fn disable_prompts() {
    PROMPTS_DISABLED.store(true, Ordering::Relaxed);
}

/// Whether prompting is possible.
#[must_use]
pub fn can_ask() -> bool {
    !PROMPTS_DISABLED.load(Ordering::Relaxed) && io::stdin().is_terminal()
}

/// Whether screens go to standard error (`--json`).
static SCREENS_TO_STDERR: AtomicBool = AtomicBool::new(false);

/// Sends screens to standard error from now on, which leaves standard output for the machine-readable result.
pub fn redirect_to_stderr() {
    SCREENS_TO_STDERR.store(true, Ordering::Relaxed);
}

/// Whether screens are repeated on standard error, until the next [`ask_yes`].
static MIRROR_TO_STDERR: AtomicBool = AtomicBool::new(false);

/// Call this before the screens that a question is about. If standard output goes to a file or a pipe, they also go to
/// standard error, where the question will be.
pub fn mirror_until_prompt(will_ask: bool) {
    let is_unseen = !io::stdout().is_terminal() && !SCREENS_TO_STDERR.load(Ordering::Relaxed);
    MIRROR_TO_STDERR.store(will_ask && can_ask() && is_unseen, Ordering::Relaxed);
}

/// Whether a question is to come, and its reader would not see standard output.
#[must_use]
pub fn is_mirroring() -> bool {
    MIRROR_TO_STDERR.load(Ordering::Relaxed)
}

impl RequiredInput {
    /// Fails if prompting is not possible.
    pub fn ensure_can_ask(self) -> Result<(), PromptError> {
        if can_ask() {
            Ok(())
        } else if PROMPTS_DISABLED.load(Ordering::Relaxed) {
            Err(PromptError::PromptsDisabled(self))
        } else {
            Err(PromptError::NoTerminal(self))
        }
    }
}

/// Prompts and reads a line, with echo.
///
/// # Errors
/// [`PromptError`]: nobody is there, the person broke off, or the terminal is gone.
pub fn ask(prompt: &str, required: RequiredInput) -> Result<String, PromptError> {
    required.ensure_can_ask()?;
    let _modes = TerminalModeGuard::set(EchoMode::On);
    let line = ask_until_text(prompt, "")?;
    Ok(without_paste_marks(&line).trim().to_owned())
}

/// Like [`ask()`], for an answer that may be a path. Quotes, `~/` and `*` work as in a shell.
pub fn ask_path(prompt: &str, required: RequiredInput) -> Result<String, PromptError> {
    loop {
        match path_input::resolve(&ask(prompt, required)?, std::env::home_dir().as_deref()) {
            Ok(path) => return Ok(path),
            Err(several) => print_error(
                &format!("several files match: {}", several.join(", ")),
                Some("name one of them"),
            ),
        }
    }
}

/// Asks until the answer is yes or no. An empty answer means no.
pub fn ask_yes(question: &str) -> Result<bool, PromptError> {
    ask_yes_with_details(question, None)
}

/// Like [`ask_yes`]. The answer `d` shows the details, if there are any, and asks again.
pub fn ask_yes_with_details(question: &str, details: Option<&str>) -> Result<bool, PromptError> {
    MIRROR_TO_STDERR.store(false, Ordering::Relaxed);
    loop {
        match ask(&format!("{question} [y/N] "), RequiredInput::CONSENT)?
            .to_lowercase()
            .as_str()
        {
            "y" | "yes" => return Ok(true),
            "" | "n" | "no" => return Ok(false),
            "d" | "details" if let Some(details) = details => print_stderr(&format!("{details}\n")),
            _ => print_error(&"that is neither yes nor no", Some("type y or n")),
        }
    }
}

/// Whether a holder has finished, so that stopping may cost somebody else another turn.
static OTHERS_HAVE_FINISHED: AtomicBool = AtomicBool::new(false);

/// From now on the interrupt key needs confirmation before it ends the ceremony.
pub fn require_abort_confirmation() {
    OTHERS_HAVE_FINISHED.store(true, Ordering::Relaxed);
}

/// Whether to stop the command. Once a holder has finished, the operator must type `end`.
///
/// The question does not say that anything is undone, because some commands leave a session open with its signatures.
pub fn confirm_abort() -> Result<bool, PromptError> {
    if !OTHERS_HAVE_FINISHED.load(Ordering::Relaxed) {
        return Ok(true);
    }

    // No echo: a person who mistyped a passphrase may still be typing it.
    let _modes = TerminalModeGuard::set(EchoMode::Off);
    print_stderr("\nThat would stop this command, and holders may have to repeat their steps.\n");
    print_stderr("Press Enter to continue. To stop, the operator types end: ");
    let answer = read_line().map(Zeroizing::new);
    print_stderr("\n");

    match answer {
        Ok(word) => Ok(word.trim().eq_ignore_ascii_case("end")),
        Err(PromptError::Interrupted | PromptError::NotText) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Prompts and reads a line without echo. The caller must put the text in a type that wipes it.
///
/// It drops a terminal's marks around pasted text. After any other control character, such as an arrow key, it asks again.
///
/// # Errors
/// As [`ask()`].
pub fn ask_secret(prompt: &str, required: RequiredInput) -> Result<String, PromptError> {
    let _echo_off = EchoOffGuard::begin();
    loop {
        let typed = Zeroizing::new(ask_secret_raw(prompt, required)?);
        let mut text = without_paste_marks(&typed);
        if !text.trim().contains(char::is_control) {
            return Ok(std::mem::take(&mut text));
        }

        print_error(
            &"the input has a control character, for example from an arrow key",
            Some("type it again, and correct mistakes only with Backspace"),
        );
    }
}

/// Like [`ask_secret`], for a passphrase that opens a file. An older file may have control characters in its passphrase.
pub fn ask_secret_raw(prompt: &str, required: RequiredInput) -> Result<String, PromptError> {
    required.ensure_can_ask()?;
    let _modes = TerminalModeGuard::set(EchoMode::Off);
    // The line ending was not echoed either.
    ask_until_text(prompt, "\n")
}

/// Asks for a token's PIN until two entries match.
pub fn ask_token_pin(
    prompt: &str,
    required: RequiredInput,
) -> Result<Zeroizing<String>, PromptError> {
    let _echo_off = EchoOffGuard::begin();
    let typed = |prompt| ask_secret(prompt, required).map(Zeroizing::new);
    loop {
        let pin = typed(prompt)?;

        // A mistyped PIN would cost one of the token's few attempts.
        if !pin.is_empty() && bool::from(pin.as_bytes().ct_eq(typed("Type it again: ")?.as_bytes()))
        {
            return Ok(pin);
        }

        print_error(
            &"the PIN is empty, or the two entries differ",
            Some("enter it again; neither entry was sent to the token"),
        );
    }
}

/// Repeats the question until the answer is valid text, so that a stray key does not abort a ceremony.
fn ask_until_text(prompt: &str, after: &str) -> Result<String, PromptError> {
    let prompt = wrap_prompt(prompt);
    loop {
        print_stderr(&prompt);
        let line = read_line();
        print_stderr(after);
        match line {
            Err(error @ PromptError::NotText) => print_error(&error, error.remedy()),
            Err(PromptError::Interrupted) if !confirm_abort()? => {}
            line => return line,
        }
    }
}

/// Keeps echo off until dropped. Trying a passphrase takes a second by design, and the person may already be typing the
/// next one. Does nothing without a terminal.
#[derive(Debug)]
pub struct EchoOffGuard {
    _modes: Option<TerminalModeGuard>,
}

impl EchoOffGuard {
    #[must_use]
    pub fn begin() -> Self {
        Self {
            _modes: TerminalModeGuard::set(EchoMode::Off),
        }
    }
}

/// Prints a line. If it is lost, the command goes on, and fails at its next prompt or at its end.
pub fn print_line(line: &str) {
    write_screen(&format!("{line}\n"));
}

/// Prints `text` after `head`, wrapped to 80 columns. Later lines are indented to align with the text.
pub fn print_wrapped(head: &str, text: &str) {
    for line in wrap_lines(head, text) {
        print_line(&line);
    }
}

fn write_screen(text: &str) {
    if is_mirroring() {
        print_stderr(text);
    }

    if SCREENS_TO_STDERR.load(Ordering::Relaxed) {
        print_stderr(text);
    } else {
        crate::output::write(format_args!("{text}"));
    }
}

/// Prints what was wrong with an answer and how to fix it, wrapped to 80 columns on a terminal.
pub fn print_error(error: &dyn std::fmt::Display, remedy: Option<&str>) {
    print_diagnostic("error: ", &error.to_string());
    if let Some(remedy) = remedy {
        print_diagnostic("try: ", remedy);
    }
}

/// Prints one line of an error to standard error. It is wrapped to 80 columns on a terminal, but not in a file or pipe.
pub fn print_diagnostic(label: &str, text: &str) {
    if io::stderr().is_terminal() {
        for line in wrap_lines(label, text) {
            print_stderr(&format!("{line}\n"));
        }
    } else {
        print_stderr(&format!("{label}{text}\n"));
    }
}

/// Wraps a question to 80 columns. The answer is typed after its last line.
fn wrap_prompt(question: &str) -> String {
    let text = question.trim_end();
    format!(
        "{}{}",
        wrap_lines("", text).join("\n"),
        &question[text.len()..]
    )
}

/// Wraps `text` after `head` to 80 columns. Later lines are indented to align with the text. `head` is never broken.
#[must_use]
pub fn wrap_lines(head: &str, text: &str) -> Vec<String> {
    if text.trim().is_empty() {
        return vec![head.trim_end().to_owned()];
    }

    // Only a word that is alone on its line may be too long for it.
    let indent = " ".repeat(head.chars().count());
    let first_word = text.split([' ', '\n']).next().unwrap_or_default();
    if !head.trim().is_empty() && indent.len() + first_word.chars().count() >= COLUMNS {
        return [wrap_lines(head, ""), wrap_lines(&indent, text)].concat();
    }

    // A path, a flag or a hash must stay whole, so that it can be copied.
    let options = textwrap::Options::new(COLUMNS - 1)
        .initial_indent(head)
        .subsequent_indent(&indent)
        .word_splitter(textwrap::WordSplitter::NoHyphenation)
        .break_words(false);

    let lines = textwrap::wrap(text, options);
    Vec::from_iter(lines.iter().map(|line| line.trim_end().to_owned()))
}

/// Wraps a command onto as few lines as possible, which a shell reads as one. `words` are quoted already. A flag stays with
/// its value, unless the value fits on a line only without the flag.
#[must_use]
pub fn wrap_command<'a>(program: &str, words: impl IntoIterator<Item = &'a str>) -> Vec<String> {
    const INDENT: &str = "    ";
    const CONTINUATION: &str = " \\";
    let fits = |start: &str, next: &str| {
        start.chars().count() + 1 + next.chars().count() + CONTINUATION.len() <= COLUMNS
    };

    let stays_with = |part: &str, word: &str| {
        let is_bare_flag = part.starts_with("--") && !part.contains(' ');
        fits(&format!("{INDENT}{part}"), word) || (is_bare_flag && !fits(&INDENT[1..], word))
    };

    let mut parts: Vec<String> = Vec::new();
    for word in words {
        match parts.last_mut() {
            Some(part) if !word.starts_with("--") && stays_with(part, word) => {
                part.push(' ');
                part.push_str(word);
            }
            _ => parts.push(word.to_owned()),
        }
    }

    let mut lines = vec![program.to_owned()];
    for part in parts {
        let last = lines.last_mut().expect("there is a first line");
        if fits(last, &part) {
            last.push(' ');
            last.push_str(&part);
        } else {
            last.push_str(CONTINUATION);
            lines.push(format!("{INDENT}{part}"));
        }
    }

    lines
}

/// The number of rows if the screen is a terminal, or 0 if the terminal does not report it.
fn rows() -> Option<u16> {
    let rows = |terminal: bool, size: Result<Winsize, Errno>| {
        terminal.then(|| size.map_or(0, |size| size.ws_row))
    };
    if SCREENS_TO_STDERR.load(Ordering::Relaxed) {
        rows(io::stderr().is_terminal(), tcgetwinsize(io::stderr()))
    } else {
        rows(io::stdout().is_terminal(), tcgetwinsize(io::stdout()))
    }
}

/// Prints to standard error, which keeps prompts and errors apart from a command's output.
pub fn print_stderr(text: &str) {
    let mut out = io::stderr().lock();
    let _ = out.write_all(text.as_bytes()).and_then(|()| out.flush());
}

/// Whether the terminal supports only plain text: a serial console, a teletype or an unknown type.
#[must_use]
pub fn is_plain_terminal() -> bool {
    let term = std::env::var("TERM").unwrap_or_default();
    matches!(term.as_str(), "" | "dumb" | "unknown") || term.starts_with("vt")
}

/// Set for a command that runs as part of a rehearsal, so that its screens are marked as such.
pub const REHEARSAL_VARIABLE: &str = "DTA_REHEARSAL";

pub fn is_rehearsal() -> bool {
    std::env::var_os(REHEARSAL_VARIABLE).is_some()
}

/// Clears the screen and the scrollback, if there is a terminal. A plain terminal is scrolled instead.
pub fn clear() {
    let Some(rows) = rows() else {
        return;
    };

    if is_plain_terminal() {
        let rows = if rows == 0 { DEFAULT_SCREEN_ROWS } else { rows };
        print_line(&"\n".repeat(usize::from(rows)));
    } else {
        write_screen("\x1b[H\x1b[2J\x1b[3J");
    }

    if is_rehearsal() {
        print_line("REHEARSAL: nothing here is kept.");
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum EchoMode {
    On,
    Off,
}

/// The terminal's modes, changed until this is dropped.
#[derive(Debug)]
struct TerminalModeGuard {
    before: Termios,
    _signals: SignalGuard,
}

impl TerminalModeGuard {
    fn set(echo: EchoMode) -> Option<Self> {
        let before = tcgetattr(io::stdin()).ok()?;
        survive_hang_up();
        let signal_guard = SignalGuard::begin();

        let mut modes = before.clone();
        let local = &mut modes.local_modes;
        local.set(LocalModes::ECHO, echo == EchoMode::On);
        local.insert(LocalModes::ICANON);
        local.remove(LocalModes::ISIG);
        modes.input_modes.insert(InputModes::ICRNL);

        // The interrupt key ends the line instead of raising a signal.
        let interrupt = modes.special_codes[SpecialCodeIndex::VINTR];
        modes.special_codes[SpecialCodeIndex::VEOL] = interrupt;
        modes.special_codes[SpecialCodeIndex::VEOF] = DISABLED;

        tcsetattr(io::stdin(), OptionalActions::Now, &modes).ok()?;
        Some(Self {
            before,
            _signals: signal_guard,
        })
    }
}

impl Drop for TerminalModeGuard {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        let _ = tcsetattr(io::stdin(), OptionalActions::Now, &self.before);
    }
}

/// Checks for the interrupt key while waiting for something other than an answer. Discards any line typed ahead. Does
/// nothing if the key raises its signal as usual.
pub fn check_interrupt() -> Result<(), PromptError> {
    let stdin = io::stdin();
    let raises = |modes: Termios| modes.local_modes.contains(LocalModes::ISIG);
    if tcgetattr(&stdin).map_or(true, raises) {
        return Ok(());
    }

    let mut typed = [PollFd::new(&stdin, PollFlags::IN)];
    match poll(&mut typed, Some(&Timespec::default())) {
        Ok(0) | Err(_) => Ok(()),
        Ok(_) => match read_line() {
            Ok(_) | Err(PromptError::NotText) => Ok(()),
            Err(PromptError::Interrupted) if !confirm_abort()? => Ok(()),
            Err(error) => Err(error),
        },
    }
}

/// A hang-up already ends the line being read. Its signal must not kill the process before it has cleaned up.
fn survive_hang_up() {
    static REGISTERED: AtomicBool = AtomicBool::new(false);
    if !REGISTERED.swap(true, Ordering::Relaxed) {
        let received = Arc::new(AtomicBool::new(false));
        // If the handler cannot be installed, a hang-up ends the process as usual.
        let _ = signal_hook::flag::register(signal_hook::consts::SIGHUP, received);
    }
}

/// Reads one line a byte at a time, so that no part of the next line ends up in a buffer.
fn read_line() -> Result<String, PromptError> {
    let interrupt = tcgetattr(io::stdin())
        .map(|modes| modes.special_codes[SpecialCodeIndex::VEOL])
        .ok()
        .filter(|code| *code != 0);

    let mut line = Zeroizing::new(Vec::with_capacity(MAX_LINE_LEN));
    loop {
        signals::wait_for_input()?;
        let mut byte = [0];
        match rustix::io::read(io::stdin(), &mut byte) {
            // The end-of-file key was pressed before we disabled it. The terminal is still open.
            Ok(0) if tcgetattr(io::stdin()).is_ok() => {}
            Ok(0) | Err(Errno::IO) => return Err(PromptError::HungUp),
            Ok(_) if byte[0] == CTRL_D => {}
            Ok(_) if byte[0] == b'\n' => break,
            Ok(_) if Some(byte[0]) == interrupt => return Err(PromptError::Interrupted),
            // A buffer that grows would leave a copy of a secret behind.
            Ok(_) if line.len() < MAX_LINE_LEN => line.push(byte[0]),
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(PromptError::Terminal(error.into())),
        }
    }

    let text = std::str::from_utf8(&line).map_err(|_| PromptError::NotText)?;
    // Allocate the exact length, so that converting it to a secret leaves no copy behind.
    Ok(text.to_owned())
}
