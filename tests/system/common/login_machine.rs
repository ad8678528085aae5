//! A further machine of a login on PostgreSQL.

use std::fs;

use super::login_instance::{ETC, LoginInstance};
use super::portal_client::TestPortalClient;
use super::process::{CommandOutput, ServerProcess, free_port, wait_for};

/// A machine that has joined the login service's first machine.
pub struct LoginMachine {
    pub root: String,
    pub port: u16,
    /// Verifier and portal.
    pub servers: [Option<ServerProcess>; 2],
}

impl LoginMachine {
    pub fn join(instance: &LoginInstance, root: &str) -> Self {
        let port = free_port();
        let tls = instance.path(ETC).join("tls");
        fs::create_dir(instance.path(root)).unwrap();
        instance.run(&format!(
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
            instance.configure_file(&machine.config(role), &monitor);
        }
        instance.configure_file(&machine.config("portal"), "requests_per_minute = 1000000");
        machine.start(instance);
        machine
    }

    /// Starts what is not running.
    pub fn start(&mut self, instance: &LoginInstance) {
        for (at, role) in ["verifier", "portal"].into_iter().enumerate() {
            let config = self.config(role);
            let log = instance.path(&format!("{}/{role}.log", self.root));
            self.servers[at].get_or_insert_with(|| {
                ServerProcess::start(
                    instance.command(&instance.program, &format!("{role} --config {config}")),
                    &log,
                )
            });
        }
        let port = self.port;
        let portal = self.servers[1].as_mut().unwrap();
        portal.wait_until("listening", || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        await_health(instance, port, 200);
    }

    pub fn config(&self, role: &str) -> String {
        format!("{}/{ETC}/{role}.toml", self.root)
    }

    pub fn run(&self, instance: &LoginInstance, line: &str) -> CommandOutput {
        instance.run(&format!("{line} --config {}", self.config("verifier")))
    }
}

pub fn await_health(instance: &LoginInstance, port: u16, status: u16) {
    // The portal repeats its last answer for this long, and that answer may be from before a crash.
    std::thread::sleep(std::time::Duration::from_millis(500));
    wait_for("the health", || {
        TestPortalClient::at(instance, port).get("/health").status == status
    });
}
