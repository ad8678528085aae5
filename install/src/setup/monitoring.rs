//! `--monitor-caller`: opens an instance's monitoring ports to a Prometheus on another machine.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use base::error::failed;
use base::{Result, files};
use cli_support::terminal_io::print_wrapped;
use cli_support::{Instance, ServerRole, settings};
use toml::Value;
use wire::address::IpRange;

use crate::steps::systemctl;

/// The servers that have `monitor_callers`. The authority has no network, so its proxy serves its metrics.
const ROLES: [ServerRole; 4] = [
    ServerRole::Proxy,
    ServerRole::Verifier,
    ServerRole::Portal,
    ServerRole::Console,
];

#[derive(Debug, Default, clap::Args)]
pub(crate) struct MonitorArgs {
    /// The address or network of a Prometheus on another machine, which may then read /health and /metrics; repeat for
    /// several. Earlier callers stay.
    #[arg(long = "monitor-caller", value_name = "ADDRESS")]
    monitor_callers: Vec<IpRange>,
}

impl MonitorArgs {
    /// The monitoring keys for a new configuration file of `role`.
    pub(super) fn settings(
        &self,
        instance: &Instance,
        role: ServerRole,
    ) -> Vec<(&'static str, Value)> {
        self.settings_at(self.address(default_port(instance, role)))
    }

    /// For an instance that is set up: adds to its callers, and restarts the servers whose files have changed.
    pub(crate) fn apply(&self, instance: &Instance) -> Result<bool> {
        if self.monitor_callers.is_empty() {
            return Ok(false);
        }

        let mut has_changed = false;
        for role in ROLES {
            if !instance.has_role(role) || !self.update_file(instance, role)? {
                continue;
            }

            has_changed = true;
            let file = instance.config_file(role);
            print_wrapped("", &format!("Set `monitor_callers` in {}.", file.display()));
            if instance.has_systemd() {
                systemctl(&["try-restart", &instance.unit(role)])?;
            } else {
                print_wrapped("note: ", &format!("if the {role} is running, restart it."));
            }
        }
        Ok(has_changed)
    }

    /// Returns whether the file has changed.
    fn update_file(&self, instance: &Instance, role: ServerRole) -> Result<bool> {
        let file = instance.config_file(role);
        let mut document = settings::read(&file)?;

        let mut monitor_callers = Vec::new();
        for listed in settings::strings_at(&document, "monitor_callers") {
            monitor_callers.push(listed.parse().map_err(|error| {
                failed(format!("`monitor_callers` in {}: {error}", file.display()))
            })?);
        }
        monitor_callers.extend(self.monitor_callers.iter().copied());
        let all = Self { monitor_callers };

        // The port stays, and so does a network address that the operator has chosen.
        let in_force = settings::strings_at(&document, "monitor_listen").pop();
        let address = match in_force.and_then(|text| text.parse::<SocketAddr>().ok()) {
            Some(old) if old.ip().is_loopback() || old.ip().is_unspecified() => {
                all.address(old.port())
            }
            Some(old) => old,
            None => all.address(default_port(instance, role)),
        };

        let before = document.to_string();
        for (key, value) in all.settings_at(address) {
            let value: toml_edit::Value = value.to_string().parse().map_err(failed)?;
            document[key] = toml_edit::value(value);
        }

        let after = document.to_string();
        if after != before {
            files::replace_like(&file, after.as_bytes(), &file)?;
        }
        Ok(after != before)
    }

    fn settings_at(&self, address: SocketAddr) -> Vec<(&'static str, Value)> {
        let mut keys = vec![("monitor_listen", address.to_string().into())];
        if self.monitor_callers.is_empty() {
            return keys;
        }

        // `dta doctor` calls from this machine.
        let own = match address.ip() {
            ip if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
            ip => ip,
        };
        let mut callers = vec![own.to_string()];
        let mut listed = Vec::from_iter(own.to_string().parse::<IpRange>());
        for caller in &self.monitor_callers {
            if !listed.contains(caller) {
                listed.push(*caller);
                callers.push(caller.to_string());
            }
        }
        keys.push(("monitor_callers", callers.into()));
        keys
    }

    fn address(&self, port: u16) -> SocketAddr {
        // If all callers are listed by IPv4, IPv6 stays closed. A caller that tries IPv6 first then falls back to IPv4,
        // which it would not do after being accepted and hung up on.
        let is_ipv6 = |range: &IpRange| range.to_string().contains(':');
        let ip: IpAddr = if self.monitor_callers.is_empty() {
            Ipv4Addr::LOCALHOST.into()
        } else if self.monitor_callers.iter().any(is_ipv6) {
            Ipv6Addr::UNSPECIFIED.into()
        } else {
            Ipv4Addr::UNSPECIFIED.into()
        };
        (ip, port).into()
    }
}

fn default_port(instance: &Instance, role: ServerRole) -> u16 {
    match role {
        ServerRole::Verifier => instance.monitor_port(),
        ServerRole::Console => instance.monitor_ports().nth(1).unwrap_or_default(),
        _ => instance.monitor_port() + 1,
    }
}
