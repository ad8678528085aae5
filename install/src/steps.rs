//! What the guided commands share: running their steps, showing what the doctor finds, and starting services.

use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use base::error::{conflict, failed, refused};
use base::{Error, ExitKind, Result, files};
use cli_support::instance_files::entries;
use cli_support::output::{self, AwaitedParty, is_json};
use cli_support::step_log::{self, STEP_LOG_VARIABLE};
use cli_support::terminal_io::{self, print_wrapped};
use cli_support::{Instance, InstanceKind, ServerRole};
use login_server::verifier;
use login_server::verifier::operator::LoginOperatorRequest;
use operator_protocol::armour::MAX_ARMOUR_LEN;
use tempfile::NamedTempFile;

use crate::doctor::{self, DoctorFinding, DoctorTopic, FindingLevel};
use crate::facts;

/// Where systemd does not run the services, this variable may say how they are started.
pub(crate) const START_WITH_VARIABLE: &str = "DTA_START_WITH";
/// How long a service that systemd has started may take to answer.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Carries an operation out, up to its step `last`.
///
/// `next` observes the machine anew before each step, and gets the steps that this run has taken. So the run that follows
/// an interrupted one is decided like any other. Only `act` changes anything.
pub(crate) fn run_until<S: Copy + PartialEq>(
    last: S,
    next: impl Fn(&[S]) -> Result<S>,
    mut act: impl FnMut(S) -> Result,
) -> Result {
    let mut done = Vec::new();
    while done.last() != Some(&last) {
        let step = next(&done)?;
        act(step)?;
        done.push(step);
    }
    Ok(())
}

/// The first of the steps that the facts call for which this run has not taken. No step is taken twice.
pub(crate) fn first_open<S: Copy + PartialEq>(due: &[S], done: &[S]) -> Result<S> {
    let open = due.iter().find(|step| !done.contains(step));
    open.copied().ok_or_else(|| {
        conflict("a step has succeeded, but its result is gone").remedy_is(
            "make sure that nothing else changes this instance, and run the same command again",
        )
    })
}

/// The command line that runs `subcommand` for this instance, for a remedy.
pub(crate) fn dta_command(subcommand: &str, instance: &Instance) -> String {
    format!("dta {subcommand} {}{}", instance.name, instance.root_flag())
}

/// The flags that name this instance in a remedy, with a space before them.
pub(crate) fn instance_flags(instance: &Instance) -> String {
    format!(" --instance {}{}", instance.name, instance.root_flag())
}

/// Whether the instance's services run in containers.
pub(crate) fn is_in_containers(instance: &Instance) -> bool {
    std::env::var_os(START_WITH_VARIABLE).is_some() && !instance.has_systemd()
}

/// One run of this program, for a step that handles a holder's secrets or logs in to the HSM. They end with that process.
pub(crate) struct DtaSubprocess(Command);

impl DtaSubprocess {
    pub(crate) fn new(arguments: &str) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe().map_err(failed)?);
        command.args(arguments.split(' '));
        command.envs(step_log::path().map(|path| (STEP_LOG_VARIABLE, path)));
        Ok(Self(command))
    }

    pub(crate) fn arg(mut self, value: impl AsRef<std::ffi::OsStr>) -> Self {
        self.0.arg(value);
        self
    }

    /// Adds a flag that takes no value, if it `is_set`.
    pub(crate) fn switch(self, flag: &str, is_set: bool) -> Self {
        if is_set { self.arg(flag) } else { self }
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

    /// Runs the command with access to the terminal.
    pub(crate) fn run(mut self) -> Result {
        if is_json() || terminal_io::is_mirroring() {
            self.0.stdout(std::io::stderr());
        } else {
            self.0.stdout(Stdio::inherit());
        }
        self.output().map(drop)
    }

    /// Reports the command line as a step, runs it, and returns its standard output.
    pub(crate) fn output(mut self) -> Result<Vec<u8>> {
        let arguments = self.0.get_args().map(|word| match word.to_string_lossy() {
            word if word.contains([' ', '\'']) => format!("\"{word}\""),
            word => word.into_owned(),
        });
        step_log::print_step("$ dta ", &Vec::from_iter(arguments).join(" "));

        if !terminal_io::can_ask() {
            self.0.arg("--non-interactive");
        }
        let ran = self.0.stdin(Stdio::inherit()).stderr(Stdio::inherit());
        let ran = ran.output().map_err(failed)?;

        // A step that has failed passes its exit code on.
        let exit = match ran.status.code() {
            Some(0) => return Ok(ran.stdout),
            Some(2) => ExitKind::Usage,
            Some(3) => ExitKind::Sealed,
            Some(4) => ExitKind::Refused,
            Some(5) => ExitKind::Hsm,
            Some(6) => ExitKind::Conflict,
            Some(7) => ExitKind::AuditBlocked,
            _ => ExitKind::Failed,
        };
        Err(step_failed(exit))
    }
}

fn step_failed(exit: ExitKind) -> Error {
    let what = match step_log::path() {
        Some(log) => format!(
            "this step did not finish; {} lists the steps so far",
            log.display()
        ),
        None => "this step did not finish".to_owned(),
    };
    Error::new(exit, what)
        .remedy_is("fix the error above, and run the same command again; it resumes at this step")
}

/// Sends the steps of `command` to the file `name` in the current directory, and no longer to the screen.
pub(crate) fn begin_step_log(name: &str, command: &str) {
    let now = ceremony::terminal::screens::wall_clock();
    step_log::begin(Path::new(name), &format!("# {now}: {command}"));
}

pub(crate) fn print_step_log_location() {
    if let Some(log) = step_log::path() {
        print_wrapped("", &format!("Every step is recorded in {}.", log.display()));
    }
}

pub(crate) fn print_heading(number: usize, of: usize, title: &str) {
    let heading = format!("== {number} of {of}: {title}");
    step_log::record(&heading);
    terminal_io::print_line(&format!("\n{heading}"));
}

/// A file that only this user can change, for a step that must get the very text that a person has agreed to. The
/// original may be in somebody else's directory.
pub(crate) fn private_copy(text: &str) -> Result<NamedTempFile> {
    let mut copy = NamedTempFile::new().map_err(failed)?;
    copy.write_all(text.as_bytes()).map_err(failed)?;
    Ok(copy)
}

/// Reads and parses an armoured request or answer.
pub(crate) fn read_armoured<T>(file: &Path, parse: fn(&[u8]) -> Result<T>) -> Result<T> {
    let text = files::read(file, MAX_ARMOUR_LEN as u64)?;
    if text.is_empty() {
        return Err(refused(format!("{} is empty", file.display())).remedy_is(
            "the command that should have written the file failed; ask the sender for a new file",
        ));
    }
    parse(&text).map_err(|error| error.context(format!("cannot use {}", file.display())))
}

/// Shows the doctor's findings of these levels, and fails if a check has failed.
pub(crate) fn run_doctor(instance: &Instance, levels: &[FindingLevel]) -> Result {
    let mut outcome = Ok(());
    for finding in doctor::examine(instance) {
        let (level, label) = match finding.level {
            // The command's last screen lists what to keep.
            _ if finding.topic == DoctorTopic::Kept => continue,
            FindingLevel::Fail if !finding.topic.may_fail_in_guided_command() => {
                outcome = Err(step_failed(ExitKind::Failed));
                (FindingLevel::Fail, "error: ")
            }
            level => (level.min(FindingLevel::Warn), "warning: "),
        };
        if levels.contains(&level) {
            print_finding(&finding, label, "  try: ");
        }
    }
    outcome
}

pub(crate) fn print_remaining_steps(instance: &Instance) {
    let mut open = doctor::examine(instance);
    open.retain(|finding| finding.level == FindingLevel::Next);
    if !open.is_empty() {
        terminal_io::print_line("\nRemaining tasks, which `dta doctor` also reports:");
    }
    for finding in &open {
        print_finding(finding, "  - ", "    try: ");
    }
}

fn print_finding(finding: &DoctorFinding, label: &str, remedy_label: &str) {
    print_wrapped(label, &format!("{}: {}", finding.topic, finding.what));
    print_wrapped(remedy_label, finding.remedy.as_deref().unwrap_or_default());
}

/// Has the doctor log in to the HSM as the service's user, and then through the service itself, in its sandbox. A
/// ceremony needs the HSM alone, so the service is stopped again.
pub(crate) fn check_hsm_access(instance: &Instance) -> Result {
    run_doctor(instance, &[FindingLevel::Fail])?;
    if !instance.has_systemd() {
        return Ok(());
    }

    let unit = instance.unit(ServerRole::Hsm);
    let tried =
        systemctl(&["start", &unit]).and_then(|()| run_doctor(instance, &[FindingLevel::Fail]));
    stop_services(instance, &[&unit]).and(tried)
}

/// Moves what a killed step has left into a new directory here, and returns that. `None` if nothing is left.
pub(crate) fn move_aside(instance: &Instance, left: Vec<PathBuf>) -> Result<Option<PathBuf>> {
    if left.is_empty() {
        return Ok(None);
    }

    let aside = unused_path(Path::new(""), &format!("{}-stopped-", instance.name))?;
    files::create_directories(&aside)?;

    // The state may be on another disk.
    run_checked(
        Command::new("mv")
            .arg("-t")
            .arg(&aside)
            .arg("--")
            .args(left),
    )?;
    Ok(Some(aside))
}

/// A free path in `directory`, whose name is `prefix` and the time.
pub(crate) fn unused_path(directory: &Path, prefix: &str) -> Result<PathBuf> {
    let mut time = base::time::unix_seconds();
    loop {
        let path = directory.join(format!("{prefix}{time}"));
        if !facts::exists(&path)? {
            return Ok(path);
        }
        time += 1;
    }
}

/// `None` unless the verifier answers.
pub(crate) fn login_status(instance: &Instance) -> Option<verifier::VerifierStatus> {
    let config = facts::verifier_config(instance).ok()?;
    verifier::call_verifier(&config, &LoginOperatorRequest::Status).ok()
}

pub(crate) fn is_login_ready(instance: &Instance) -> bool {
    login_status(instance).is_some_and(|status| status.health.reason.is_none())
}

pub(crate) fn login_not_ready_error(instance: &Instance) -> Error {
    conflict("the login service is running, but does not accept sign-ins yet").remedy_is(format!(
        "fix the problem that `{}` reports, and run the same command again",
        dta_command("status", instance)
    ))
}

/// Polls a condition for as long as a service may take to start. Returns whether it has come true.
pub(crate) fn wait_until(is_true: impl Fn() -> bool) -> bool {
    let began = Instant::now();
    while !is_true() {
        if began.elapsed() > READY_TIMEOUT {
            return false;
        }
        std::thread::sleep(Duration::from_millis(200));
    }
    true
}

/// Has a running service read its configuration again. Returns false if that is left to the operator.
pub(crate) fn reload(instance: &Instance, role: ServerRole, is_running: bool) -> Result<bool> {
    let unit = &instance.unit(role);
    if instance.has_systemd() {
        systemctl(&["try-reload-or-restart", unit])?;
    } else if is_running {
        print_wrapped(
            "note: ",
            &format!("systemd does not run {unit} here, so reload or restart that process."),
        );
    }
    Ok(instance.has_systemd())
}

pub(crate) fn stop_services(instance: &Instance, units: &[&str]) -> Result {
    match instance.has_systemd() {
        true => run_checked(Command::new("systemctl").arg("stop").args(units)),
        false => Ok(()),
    }
}

/// Has systemd start `units`, now and at every boot, and waits until `is_ready`. Without systemd, the operator starts
/// `roles` by hand. Returns whether a unit had to be enabled or started.
pub(crate) fn start_services(
    instance: &Instance,
    units: &[&str],
    roles: &[ServerRole],
    is_ready: impl Fn() -> bool,
) -> Result<bool> {
    let hsm_instance = instance.active_hsm_instance()?;
    let instance_of = |role| match role {
        ServerRole::Hsm => &hsm_instance,
        _ => instance,
    };

    let mut was_down = false;
    if instance.has_systemd() {
        let services = Vec::from_iter(roles.iter().map(|&role| instance_of(role).unit(role)));
        was_down = !units
            .iter()
            .all(|it| passes("is-enabled", it) && passes("is-active", it))
            || !services.iter().all(|it| passes("is-active", it));

        systemctl(&[&["enable", "--now"], units].concat())?;
        // A target starts even if one of its services fails.
        run_checked(Command::new("systemctl").arg("start").args(services))?;
    } else if let Ok(how) = std::env::var(START_WITH_VARIABLE) {
        // They may have been started a moment ago.
        let sockets = entries(&instance.socket_dir(instance.kind().unwrap_or(InstanceKind::Dta)))?;
        if sockets.is_empty() {
            return Err(services_not_running(roles)
                .remedy_is(format!("run `{how}`, and then the same command again")));
        }
    } else if !is_ready() {
        if roles.contains(&ServerRole::Verifier)
            && login_status(instance).is_some()
            && !is_login_ready(instance)
        {
            return Err(login_not_ready_error(instance));
        }

        terminal_io::print_line(
            "systemd does not run these services here. Start them in this order:",
        );
        for &role in roles {
            let config = instance_of(role).config_file(role);
            terminal_io::print_line(&format!("  dta {role} --config {} &", config.display()));
        }
        return Err(
            services_not_running(roles).remedy_is("start them, and run the same command again")
        );
    }

    if !wait_until(is_ready) {
        let remedy = format!(
            "run `dta doctor {}`, and then the same command again",
            instance.name
        );
        return Err(failed("the services have started, but are not ready").remedy_is(remedy));
    }
    Ok(was_down)
}

/// Tests one unit. Given several, systemctl would succeed if any one of them passes.
fn passes(test: &str, unit: &str) -> bool {
    run_checked(Command::new("systemctl").args([test, "--quiet", unit])).is_ok()
}

fn services_not_running(roles: &[ServerRole]) -> Error {
    let services = Vec::from_iter(roles.iter().map(ServerRole::to_string));
    let details = serde_json::json!({ "services": services });
    output::waiting(
        AwaitedParty::Operators,
        &[] as &[&str],
        details,
        "the services are not running yet",
    )
}

pub(crate) fn systemctl(arguments: &[&str]) -> Result {
    step_log::print_step("$ systemctl ", &arguments.join(" "));
    run_checked(Command::new("systemctl").args(arguments))
}

pub(crate) fn run_checked(command: &mut Command) -> Result {
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        _ => Err(step_failed(ExitKind::Failed)),
    }
}
