//! What the guided commands share: running a step, showing what the doctor finds, and starting services.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use base::error::{conflict, failed, refused};
use base::{Error, Exit, Result, files};
use cli_support::console::{self, print_wrapped};
use cli_support::files::entries;
use cli_support::output::is_json;
use cli_support::{Kind, Site};
use login_server::verifier;
use login_server::verifier::operator::Order;
use operator_protocol::armour::LONGEST_ARMOUR;

use crate::doctor::{self, DoctorTopic, Finding, Level};

/// Where systemd does not run the services, this variable may say how they are started.
pub(crate) const START_WITH: &str = "DTA_START_WITH";
/// How long a service that systemd has started may take to answer.
const READY_WITHIN: Duration = Duration::from_secs(60);

/// One run of this program.
pub(crate) struct Dta(Command);

impl Dta {
    pub(crate) fn new(words: &str) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.args(words.split(' '));
        Ok(Self(command))
    }

    pub(crate) fn arg(mut self, value: impl AsRef<std::ffi::OsStr>) -> Self {
        self.0.arg(value);
        self
    }

    /// Repeats the flag for each value.
    pub(crate) fn with<T: AsRef<std::ffi::OsStr>>(
        self,
        flag: &str,
        values: impl IntoIterator<Item = T>,
    ) -> Self {
        values
            .into_iter()
            .fold(self, |dta, value| dta.arg(flag).arg(value))
    }

    pub(crate) fn without_questions(self) -> Self {
        match console::can_ask() {
            true => self.arg("--non-interactive"),
            false => self,
        }
    }

    /// Runs the command with access to the terminal.
    pub(crate) fn run(mut self) -> Result {
        if is_json() || console::is_output_unseen() {
            self.0.stdout(std::io::stderr());
        } else {
            self.0.stdout(Stdio::inherit());
        }
        self.output().map(drop)
    }

    /// Prints the command line, runs it, and returns its standard output.
    pub(crate) fn output(mut self) -> Result<Vec<u8>> {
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

    /// Runs the command without showing anything. Returns whether it has succeeded, and its standard output.
    pub(crate) fn quietly(mut self) -> Result<(bool, Vec<u8>)> {
        let ran = self.0.output().map_err(failed)?;
        Ok((ran.status.success(), ran.stdout))
    }
}

fn stopped(exit: Exit) -> Error {
    Error::new(exit, "this step did not finish")
        .remedy_is("mend what it says above, and run the same command again; it goes on from here")
}

pub(crate) fn heading(number: usize, of: usize, title: &str) {
    console::say(&format!("\n== {number} of {of}: {title}"));
}

/// Reads and parses an armoured request or answer.
pub(crate) fn read<T>(file: &Path, parse: fn(&[u8]) -> Result<T>) -> Result<T> {
    let text = files::read(file, LONGEST_ARMOUR as u64)?;
    if text.is_empty() {
        return Err(refused(format!("{} is empty", file.display()))
            .remedy_is("the command that was to write it has failed; ask for the text again"));
    }
    parse(&text).map_err(|error| error.context(format!("cannot use {}", file.display())))
}

/// Shows the doctor's findings of these levels, and fails if a check has failed.
pub(crate) fn check(site: &Site, levels: &[Level]) -> Result {
    let mut findings = doctor::examine(site);
    // The command's last screen lists what to keep.
    findings.retain(|finding| finding.topic != DoctorTopic::Kept);

    // An outdated backup keeps no instance from starting, and a later step may be the one that renews it. An alarm is
    // answered by new keys, which come after the restore. So does the rest of an unfinished change of keys. Permits
    // come by themselves once the D-TAs serve the login service again.
    for finding in &mut findings {
        if finding.level == Level::Fail
            && matches!(
                finding.topic,
                DoctorTopic::Backup
                    | DoctorTopic::Copy
                    | DoctorTopic::Permits
                    | DoctorTopic::Logs
                    | DoctorTopic::Keys
            )
        {
            finding.level = Level::Warn;
        }
    }

    for finding in findings.iter().filter(|it| levels.contains(&it.level)) {
        let label = if finding.level == Level::Fail {
            "error: "
        } else {
            "warning: "
        };
        show(finding, label, "  try: ");
    }

    if findings.iter().any(|it| it.level == Level::Fail) {
        return Err(stopped(Exit::Failed));
    }
    Ok(())
}

pub(crate) fn say_what_is_open(site: &Site) {
    let mut open = doctor::examine(site);
    open.retain(|finding| finding.level == Level::Next);
    if !open.is_empty() {
        console::say("\nStill open, as `dta doctor` will remind you:");
    }
    for finding in &open {
        show(finding, "  - ", "    try: ");
    }
}

fn show(finding: &Finding, label: &str, remedy_label: &str) {
    print_wrapped(label, &format!("{}: {}", finding.topic, finding.what));
    print_wrapped(remedy_label, finding.remedy.as_deref().unwrap_or_default());
}

/// Has the doctor log in to the HSM as the service's user, and then through the service itself, in its sandbox. A
/// ceremony needs the HSM alone, so the service is stopped again.
pub(crate) fn try_hsm(site: &Site) -> Result {
    check(site, &[Level::Fail])?;
    if !site.has_systemd() {
        return Ok(());
    }

    let unit = site.unit("hsm");
    let tried = systemctl(&["start", &unit]).and_then(|()| check(site, &[Level::Fail]));
    stop(site, &[&unit]).and(tried)
}

/// Moves what a killed step has left into a new directory here, and returns that. `None` if nothing is left.
pub(crate) fn put_aside(site: &Site, left: Vec<PathBuf>) -> Result<Option<PathBuf>> {
    if left.is_empty() {
        return Ok(None);
    }

    let mut names = (base::time::unix_seconds()..)
        .map(|time| PathBuf::from(format!("{}-stopped-{time}", site.name)));
    let aside = names.find(|it| !it.exists()).expect("some second is free");
    files::make_directories(&aside)?;

    // The state may be on another disk.
    succeed(
        Command::new("mv")
            .arg("-t")
            .arg(&aside)
            .arg("--")
            .args(left),
    )?;
    Ok(Some(aside))
}

/// Has `dta ceremony verify` check the records that a ceremony has written to `out`.
pub(crate) fn verify_records(out: &Path, plan: &Path) -> Result {
    Dta::new("ceremony verify")?
        .with("--transcript", [out.join("transcript.json")])
        .with("--manifest", [out.join("manifest.json")])
        .with("--vkey", [out.join("authority.vkey")])
        .with("--plan", [plan])
        .run()
}

/// `None` unless the verifier answers.
pub(crate) fn login_status(site: &Site) -> Option<verifier::Status> {
    let config = verifier::Config::read(&site.config("verifier")).ok()?;
    verifier::ask(&config, &Order::Status).ok()
}

pub(crate) fn lets_people_in(site: &Site) -> bool {
    login_status(site).is_some_and(|status| status.health.reason.is_none())
}

pub(crate) fn lets_nobody_in(site: &Site) -> Error {
    conflict("the login runs, but lets nobody in yet").remedy_is(format!(
        "mend what `dta status {}{}` says, and run the same command again",
        site.name,
        site.root_flag()
    ))
}

/// Polls a condition for as long as a service may take to start. Returns whether it has come true.
pub(crate) fn comes_true(is_true: impl Fn() -> bool) -> bool {
    let began = Instant::now();
    while !is_true() {
        if began.elapsed() > READY_WITHIN {
            return false;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    true
}

/// Has a running service read its configuration again. Returns false if that is left to the operator.
pub(crate) fn reload(site: &Site, unit: &str, is_running: bool) -> Result<bool> {
    if site.has_systemd() {
        systemctl(&["try-reload-or-restart", unit])?;
    } else if is_running {
        print_wrapped(
            "note: ",
            &format!("systemd does not run {unit} here, so reload or restart that process."),
        );
    }
    Ok(site.has_systemd())
}

pub(crate) fn stop(site: &Site, units: &[&str]) -> Result {
    match site.has_systemd() {
        true => succeed(Command::new("systemctl").arg("stop").args(units)),
        false => Ok(()),
    }
}

/// Has systemd start `units`, now and at every boot, and waits until `is_ready`. Without systemd, the operator starts
/// `roles` by hand.
pub(crate) fn start(
    site: &Site,
    units: &[&str],
    roles: &[&str],
    is_ready: impl Fn() -> bool,
) -> Result {
    let instance_of = |role: &str| match role {
        "hsm" => site.active_hsm_instance(),
        _ => site.clone(),
    };

    if site.has_systemd() {
        systemctl(&[&["enable", "--now"], units].concat())?;
        // A target starts even if one of its services fails.
        let services = roles.iter().map(|role| instance_of(role).unit(role));
        succeed(Command::new("systemctl").arg("start").args(services))?;
    } else if let Ok(how) = std::env::var(START_WITH) {
        // They may have been started a moment ago.
        let sockets = entries(&site.sockets(site.kind().unwrap_or(Kind::Dta)));
        if sockets.is_empty() {
            return Err(conflict("the services are not running yet")
                .remedy_is(format!("run `{how}`, and then the same command again")));
        }
    } else if !is_ready() {
        if roles.contains(&"verifier") && login_status(site).is_some() && !lets_people_in(site) {
            return Err(lets_nobody_in(site));
        }

        console::say("systemd does not run these services here. Start them in this order:");
        for role in roles {
            let site = instance_of(role);
            let config = site.config(role);
            console::say(&format!("  dta {role} --config {} &", config.display()));
        }
        return Err(conflict("the services are not running yet")
            .remedy_is("start them, and run the same command again"));
    }

    if !comes_true(is_ready) {
        let remedy = format!(
            "run `dta doctor {}`, and then the same command again",
            site.name
        );
        return Err(failed("the services have started, but are not ready").remedy_is(remedy));
    }
    Ok(())
}

pub(crate) fn systemctl(words: &[&str]) -> Result {
    print_wrapped("$ systemctl ", &words.join(" "));
    succeed(Command::new("systemctl").args(words))
}

pub(crate) fn succeed(command: &mut Command) -> Result {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        _ => Err(stopped(Exit::Failed)),
    }
}
