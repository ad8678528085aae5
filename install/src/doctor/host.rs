//! Checks what the services get from their host: the time, resource limits and sockets.

use std::fmt::Display;
use std::net::SocketAddr;
use std::process::Command;

use base::UnixUser;
use cli_support::{Instance, ServerRole};
use rustix::process::{Resource, getrlimit};

use super::{DoctorTopic, InstanceChecker};
use crate::steps::START_WITH_VARIABLE;
use crate::systemd_units;

impl InstanceChecker<'_> {
    pub(super) fn check_clock(&mut self) {
        let output = Command::new("timeout")
            .args([
                "5",
                "timedatectl",
                "show",
                "--value",
                "-p",
                "NTPSynchronized",
            ])
            .output();
        let what = match output.as_ref().map(|output| output.stdout.trim_ascii()) {
            Ok(b"yes") => return self.record_ok(DoctorTopic::Clock, "synchronised by NTP"),
            Ok(b"no") => "not synchronised by NTP",
            _ => "cannot tell whether NTP synchronises it",
        };

        let remedy = match self.is_in_containers() {
            true => "check with `timedatectl` on the host: a 5-second lag fails every request",
            false => "run systemd-timesyncd or chrony: a 5-second lag fails every request",
        };
        self.warn(DoctorTopic::Clock, what, remedy);
    }

    /// Checks the unit's resource limit, or this shell's if there is no unit.
    pub(super) fn check_limit(
        &mut self,
        role: ServerRole,
        key: &str,
        resource: Resource,
        needed: u64,
    ) {
        let set = self
            .unit_values(role, "service", key)
            .pop()
            .and_then(|value| systemd_units::parse_limit(&value));

        let place = match self.is_in_containers() {
            true => "with `ulimits` in compose.yaml",
            false => "in its unit or with ulimit",
        };

        match set.or(getrlimit(resource).maximum) {
            Some(limit) if limit < needed => self.warn(
                DoctorTopic::Limits,
                format!("{key} of the {role} is {limit}"),
                format!("raise it to {needed} or more, {place}"),
            ),
            _ => self.record_ok(
                DoctorTopic::Limits,
                format!("{key} of the {role} is enough"),
            ),
        }
    }

    pub(super) fn check_socket_unit(&mut self, role: ServerRole, key: &str, address: SocketAddr) {
        let unit = self.unit(role, "socket");
        let streams = self.unit_values(role, "socket", "ListenStream");
        let fits = |stream: &String| {
            stream.parse() == Ok(address)
                || (address.ip().is_unspecified() && stream.parse() == Ok(address.port()))
        };

        if streams.iter().any(fits) {
            self.record_ok(
                DoctorTopic::SocketUnit,
                format!("{unit} listens on {address}"),
            );
        } else if !streams.is_empty() {
            let what = format!(
                "{unit} listens on {}, but `{key}` is {address}",
                streams.join(", ")
            );
            self.fail(
                DoctorTopic::SocketUnit,
                what,
                format!("change `{key}`, or change ListenStream with `systemctl edit {unit}`"),
            );
        } else if role == ServerRole::Proxy && !self.is_in_containers() {
            self.warn(
                DoctorTopic::SocketUnit,
                "there is no socket unit, so connections are refused while the proxy restarts",
                "install the package, and use its units",
            );
        }
    }

    /// Where the operator finds out why no backup is made at night.
    pub(super) fn backup_schedule_hint(&self) -> &'static str {
        match self.is_in_containers() {
            true => "have the host do so every night (docs/guide/operations/containers.md)",
            false => "see `systemctl list-timers 'dta-*'`",
        }
    }

    /// Whether the services run in containers, which have no units and no timers.
    pub(super) fn is_in_containers(&self) -> bool {
        std::env::var_os(START_WITH_VARIABLE).is_some() && !self.has_systemd()
    }

    pub(super) fn has_systemd(&self) -> bool {
        self.installed.is_some_and(Instance::has_systemd)
    }

    /// The unit of a role, or a pattern for several.
    pub(super) fn unit(&self, role: impl Display, kind: &str) -> String {
        match self.installed.is_some_and(|instance| !instance.is_named()) {
            true => format!("dta-{role}.{kind}"),
            false => format!("dta-{role}@{}.{kind}", self.name),
        }
    }

    pub(super) fn unit_values(&self, role: ServerRole, kind: &str, key: &str) -> Vec<String> {
        match self.installed {
            None => Vec::new(),
            Some(instance) => systemd_units::values(&instance.root, &self.unit(role, kind), key),
        }
    }

    /// Checks that the users who are `allowed` by the setting `key` include that of the calling `role`.
    pub(super) fn check_admitted(&mut self, role: ServerRole, allowed: &[UnixUser], key: &str) {
        if let Some(user) = self.user(role)
            && allowed.iter().all(|one| one.uid != user.uid)
        {
            let what = format!("{key} does not include {}", user.name);
            self.fail(DoctorTopic::Permissions, what, "add that user");
        }
    }

    /// The user that systemd runs a role as.
    pub(super) fn user(&self, role: ServerRole) -> Option<UnixUser> {
        self.unit_values(role, "service", "User")
            .pop()?
            .try_into()
            .ok()
    }
}
