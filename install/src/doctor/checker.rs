//! Runs the checks of one instance, and collects their findings.

use std::path::{Path, PathBuf};
use std::sync::mpsc;
use std::time::Duration;

use base::error::error_chain;
use base::{Error, Result};
use cli_support::{Instance, ServerRole};
use server_support::config::load;

use super::{DoctorFinding, DoctorTopic, FindingLevel};
use crate::steps::instance_flags;

pub(super) const DISK_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs every check of one instance for a guided command, and prints nothing. An outage is only a warning here, because
/// the command may be about to end it.
pub(crate) fn examine(instance: &Instance) -> Vec<DoctorFinding> {
    check_instance(instance, FindingLevel::Warn)
}

pub(super) fn check_instance(
    instance: &Instance,
    outage_level: FindingLevel,
) -> Vec<DoctorFinding> {
    let checker = InstanceChecker {
        installed: Some(instance),
        name: instance.name.clone(),
        directory: instance.config_dir(),
        outage_level,
        findings: Vec::new(),
    };
    checker.run()
}

/// Runs the checks of one directory of configuration files, and collects their findings.
pub(super) struct InstanceChecker<'a> {
    /// `None` for a directory that the operator has named by its path.
    pub(super) installed: Option<&'a Instance>,
    pub(super) name: String,
    pub(super) directory: PathBuf,
    /// The level of a failed unit, and of a service that does not serve.
    pub(super) outage_level: FindingLevel,
    pub(super) findings: Vec<DoctorFinding>,
}

impl InstanceChecker<'_> {
    pub(super) fn run(mut self) -> Vec<DoctorFinding> {
        let hsm = self.read_config(ServerRole::Hsm, hsm::Config::read);
        let authority = self.read_config(ServerRole::Authority, load::<authority::Config>);
        let proxy = self.read_config(ServerRole::Proxy, proxy::Config::read);
        self.check_login_service();

        if self.findings.is_empty() {
            self.fail(
                DoctorTopic::Configuration,
                "no configuration files here",
                "name the directory that holds authority.toml",
            );
            return self.findings;
        }

        if self.is_being_restored() {
            self.suggest(
                DoctorTopic::Restore,
                "a restore is unfinished",
                "run the same `dta restore` again",
            );
        }

        self.check_failed_units();
        self.check_outbound_proxy();
        self.check_clock();
        self.check_dta(hsm, authority, proxy);
        self.findings
    }

    /// Reads and checks a role's configuration, if it exists. A host need not have all three roles.
    pub(super) fn read_config<T, E: Into<Error>>(
        &mut self,
        role: ServerRole,
        read: impl FnOnce(&Path) -> Result<T, E>,
    ) -> Option<T> {
        let path = Some(self.directory.join(role.config_file_name()))
            .filter(|path| self.has_file(path))?;
        let config = self.ok_or_record(DoctorTopic::Configuration, read(&path));
        if config.is_some() {
            self.record_ok(DoctorTopic::Configuration, path.display());
            self.check_readable(role, &path);
        }

        self.check_relative_paths(role, &path);
        config
    }

    /// A file that cannot be looked for is a failed check, and counts as absent for the checks that depend on it.
    pub(super) fn has_file(&mut self, path: &Path) -> bool {
        self.ok_or_record(DoctorTopic::Permissions, base::files::exists(path)) == Some(true)
    }

    /// What a suggested command needs in order to mean this instance. A service's own remedies lack it, because a
    /// service does not know its instance's name.
    pub(super) fn instance_flag(&self) -> String {
        self.instance().as_ref().map_or_default(instance_flags)
    }

    pub(super) fn is_being_restored(&self) -> bool {
        let instance = self.instance();
        let unfinished = with_timeout(move || crate::intent::unfinished(&instance?).ok()?);
        matches!(unfinished, Some(Some(crate::intent::Intent::Restore(_))))
    }

    pub(super) fn ok_or_record<T>(
        &mut self,
        topic: DoctorTopic,
        outcome: Result<T, impl Into<Error>>,
    ) -> Option<T> {
        outcome
            .map_err(|error| self.record_error(topic, &error.into()))
            .ok()
    }

    pub(super) fn record_error(&mut self, topic: DoctorTopic, error: &Error) {
        let usual = "see docs/reference/operations/troubleshooting.md";
        self.fail(topic, error_chain(error), error.remedy().unwrap_or(usual));
    }

    /// Records two settings that must have the same value, and do not.
    pub(super) fn record_mismatch(&mut self, one: &str, other: &str) {
        let what = format!("{one} does not match {other}");
        self.fail(
            DoctorTopic::Configuration,
            what,
            "set both to the same value",
        );
    }

    /// Records something that the caller may not look at.
    pub(super) fn record_needs_root(&mut self, topic: DoctorTopic, what: impl ToString) {
        self.warn(topic, what, "run this command as root");
    }

    pub(super) fn record_ok(&mut self, topic: DoctorTopic, what: impl ToString) {
        self.record(FindingLevel::Ok, topic, what, "");
    }

    /// Records a step of the installation that is still to come.
    pub(super) fn suggest(&mut self, topic: DoctorTopic, what: impl ToString, how: impl ToString) {
        self.record(FindingLevel::Next, topic, what, how);
    }

    pub(super) fn warn(&mut self, topic: DoctorTopic, what: impl ToString, remedy: impl ToString) {
        self.record(FindingLevel::Warn, topic, what, remedy);
    }

    pub(super) fn fail(&mut self, topic: DoctorTopic, what: impl ToString, remedy: impl ToString) {
        self.record(FindingLevel::Fail, topic, what, remedy);
    }

    pub(super) fn record(
        &mut self,
        level: FindingLevel,
        topic: DoctorTopic,
        what: impl ToString,
        remedy: impl ToString,
    ) {
        let remedy = (level != FindingLevel::Ok).then(|| remedy.to_string());
        self.findings.push(DoctorFinding {
            dta: self.name.clone(),
            level,
            topic,
            what: what.to_string(),
            remedy,
        });
    }
}

/// Runs a probe that may hang, such as a read from a dead disk. On a timeout, the thread stays behind.
pub(super) fn with_timeout<T: Send + 'static>(
    probe: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (done, outcome) = mpsc::channel();
    std::thread::spawn(move || done.send(probe()).is_ok());
    outcome.recv_timeout(DISK_TIMEOUT).ok()
}
