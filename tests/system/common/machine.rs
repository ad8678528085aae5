//! A further machine of a login on PostgreSQL.
#![allow(clippy::unwrap_used)]

use std::fs;

use super::login_site::{ETC, LoginSite};
use super::process::{Ran, Server, free_port, wait_for};
use super::visitor::Visitor;

/// One that has joined the site's first machine.
pub struct Machine {
    pub root: String,
    pub port: u16,
    /// Verifier and portal.
    pub servers: [Option<Server>; 2],
}

impl Machine {
    pub fn join(site: &LoginSite, root: &str) -> Self {
        let port = free_port();
        let tls = site.path(ETC).join("tls");
        fs::create_dir(site.path(root)).unwrap();
        site.run(&format!(
            "setup login --root {root} --join {ETC} --listen 127.0.0.1:{port} --tls-cert {0}.pem --tls-key {0}.key",
            tls.display()
        ))
        .ok();
        let root = root.to_owned();
        let mut machine = Self {
            root,
            port,
            servers: [None, None],
        };
        for role in ["verifier", "portal"] {
            let monitor = format!("monitor_listen = '127.0.0.1:{}'", free_port());
            site.configure_file(&machine.config(role), &monitor);
        }
        site.configure_file(&machine.config("portal"), "requests_per_minute = 1000000");
        machine.start(site);
        machine
    }

    /// Starts what is not running.
    pub fn start(&mut self, site: &LoginSite) {
        for (at, role) in ["verifier", "portal"].into_iter().enumerate() {
            let config = self.config(role);
            let log = site.path(&format!("{}/{role}.log", self.root));
            self.servers[at].get_or_insert_with(|| {
                Server::start(
                    site.command(&site.program, &format!("{role} --config {config}")),
                    &log,
                )
            });
        }
        let port = self.port;
        let portal = self.servers[1].as_mut().unwrap();
        portal.wait_until("listening", || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        await_health(site, port, 200);
    }

    pub fn config(&self, role: &str) -> String {
        format!("{}/{ETC}/{role}.toml", self.root)
    }

    pub fn run(&self, site: &LoginSite, line: &str) -> Ran {
        site.run(&format!("{line} --config {}", self.config("verifier")))
    }
}

pub fn await_health(site: &LoginSite, port: u16, status: u16) {
    wait_for("the health", || {
        Visitor::at(site, port).get("/health").status == status
    });
}
