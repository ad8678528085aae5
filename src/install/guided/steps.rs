//! What the guided commands share: running a step, asking for consent, and starting services.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use base::error::{conflict, failed, refused};
use base::{Error, Exit, Result, files};
use ceremony::terminal::screens::print_wrapped;
use ceremony::terminal::{Needed, console};
use control::armour::LONGEST_ARMOUR;
use serde_json::Value;

use crate::install::site::Site;

const CONSENT: Needed = Needed {
    what: "your consent",
    instead: "pass --yes, or run this command in a terminal",
};
/// How long a service that systemd has started may take to answer.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// One run of this program.
pub(super) struct Dta(Command);

impl Dta {
    pub(super) fn new(words: &str) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.args(words.split(' '));
        Ok(Self(command))
    }

    pub(super) fn arg(mut self, value: impl AsRef<std::ffi::OsStr>) -> Self {
        self.0.arg(value);
        self
    }

    /// Repeats the flag for each value.
    pub(super) fn with<T: AsRef<std::ffi::OsStr>>(
        self,
        flag: &str,
        values: impl IntoIterator<Item = T>,
    ) -> Self {
        values
            .into_iter()
            .fold(self, |dta, value| dta.arg(flag).arg(value))
    }

    /// Gives it the terminal.
    pub(super) fn run(mut self, site: &Site) -> Result {
        if site.is_quiet {
            self.0.stdout(std::io::stderr());
        } else {
            self.0.stdout(Stdio::inherit());
        }
        self.output().map(drop)
    }

    /// Returns what it writes to standard output.
    pub(super) fn output(mut self) -> Result<Vec<u8>> {
        let words = self.0.get_args().map(|word| match word.to_string_lossy() {
            word if word.contains([' ', '\'']) => format!("\"{word}\""),
            word => word.into_owned(),
        });
        print_wrapped("$ dta ", &Vec::from_iter(words).join(" "));
        if !console::can_ask() {
            self.0.arg("--non-interactive");
        }
        let ran = self.0.stdin(Stdio::inherit()).stderr(Stdio::inherit());
        let ran = ran.output().map_err(failed)?;
        let exit = match ran.status.code() {
            Some(0) => return Ok(ran.stdout),
            Some(2) => Exit::Usage,
            Some(3) => Exit::Sealed,
            Some(4) => Exit::Refused,
            Some(5) => Exit::Hsm,
            Some(6) => Exit::Conflict,
            Some(7) => Exit::AuditBlocked,
            _ => Exit::Failed,
        };
        Err(stopped(exit))
    }

    /// Shows nothing, and returns whether it has succeeded, with its standard output.
    pub(super) fn quietly(mut self) -> Result<(bool, Vec<u8>)> {
        let ran = self.0.output().map_err(failed)?;
        Ok((ran.status.success(), ran.stdout))
    }
}

fn stopped(exit: Exit) -> Error {
    Error::new(exit, "this step did not finish")
        .remedy_is("mend what it says above, and run the same command again; it goes on from here")
}

pub(super) fn heading(number: usize, of: usize, title: &str) {
    console::say(&format!("\n== {number} of {of}: {title}"));
}

/// Reads a text that came from the other side.
pub(super) fn read<T>(file: &Path, parse: fn(&[u8]) -> Result<T>) -> Result<T> {
    let text = files::read(file, LONGEST_ARMOUR as u64)?;
    if text.is_empty() {
        return Err(refused(format!("{} is empty", file.display()))
            .remedy_is("the command that was to write it has failed; ask for the text again"));
    }
    parse(&text).map_err(|error| error.context(format!("cannot use {}", file.display())))
}

/// `otherwise` is what a person who says no can do next.
pub(super) fn confirm(is_given: bool, question: &str, otherwise: &str) -> Result {
    if !is_given {
        CONSENT.check()?;
        if !console::ask_yes(question)? {
            return Err(refused("you said no").remedy_is(otherwise));
        }
    }
    Ok(())
}

/// Shows the doctor's findings of these levels, and fails if a check has failed.
pub(super) fn check(site: &Site, levels: &[&str]) -> Result {
    let doctor = Dta::new("doctor --json")?.arg(&site.name);
    let (is_well, report) = doctor.with("--root", [&site.root]).quietly()?;
    let report: Value = serde_json::from_slice(&report).unwrap_or_default();
    for finding in report["findings"].as_array().into_iter().flatten() {
        let [level, topic, what, remedy] = ["level", "topic", "what", "remedy"]
            .map(|key| finding[key].as_str().unwrap_or_default());
        if levels.contains(&level) {
            let label = if level == "fail" {
                "error: "
            } else {
                "warning: "
            };
            print_wrapped(label, &format!("{topic}: {what}"));
            print_wrapped("  try: ", remedy);
        }
    }
    is_well.then_some(()).ok_or_else(|| stopped(Exit::Failed))
}

/// Has systemd start `units`, now and at every boot, and waits until `is_ready`. Without systemd, the operator starts
/// `roles` by hand.
pub(super) fn start(
    site: &Site,
    units: &[&str],
    roles: &[&str],
    is_ready: impl Fn() -> bool,
) -> Result {
    if site.has_systemd() {
        systemctl(&[&["enable", "--now"], units].concat())?;
        // A target starts even if one of its services fails.
        let service = |role| format!("dta-{role}@{}.service", site.name);
        succeed(
            Command::new("systemctl")
                .arg("start")
                .args(roles.iter().map(service)),
        )?;
        let began = Instant::now();
        while !is_ready() {
            if began.elapsed() > READY_WITHIN {
                return Err(failed("the services have started, but are not ready")
                    .remedy_is(format!("run `dta doctor {}`", site.name)));
            }
            std::thread::sleep(Duration::from_millis(200));
        }
    } else if !is_ready() {
        console::say("systemd does not run these services here. Start them in this order:");
        for role in roles {
            let variables = site.etc(&format!("{role}.env"));
            let before = match variables.exists() {
                true => format!("set -a; . {}; set +a; ", variables.display()),
                false => String::new(),
            };
            let config = site.etc(&format!("{role}.toml"));
            console::say(&format!(
                "  {before}dta {role} --config {} &",
                config.display()
            ));
        }
        return Err(conflict("the services are not running yet")
            .remedy_is("start them, and run the same command again"));
    }
    Ok(())
}

/// Backs a D-TA up as its timer does.
pub(super) fn back_up(site: &Site) -> Result {
    if !site.has_systemd() {
        ask_for_backup();
        return Ok(());
    }
    systemctl(&["start", &format!("dta-backup@{}.service", site.name)])?;
    let place = site.place("var/backups/dta");
    let done = format!(
        "The backup is in {}. Copy it off this machine.",
        place.display()
    );
    print_wrapped("", &done);
    Ok(())
}

pub(super) fn ask_for_backup() {
    print_wrapped("", "Make a backup now, with `dta backup --out FILE`.");
}

fn systemctl(words: &[&str]) -> Result {
    print_wrapped("$ systemctl ", &words.join(" "));
    succeed(Command::new("systemctl").args(words))
}

fn succeed(command: &mut Command) -> Result {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        _ => Err(stopped(Exit::Failed)),
    }
}
