//! Creates the D-TA of `dta dev`, with the commands that an operator, a holder and a customer would type.

use std::fs::{self, File};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::{env, io};

use base::error::failed;
use base::files::{self, FileVisibility};
use base::{Error, Result};
use ceremony::keys::dev_key;
use cli_support::instance_files::{create_error, entries};
use cli_support::{Instance, InstanceKind, ServerRole};
use rustix::process::Pid;
use tokio::net::TcpSocket;

use super::processes::{ChildProcesses, StopReason};

pub(super) const HOST: Ipv4Addr = Ipv4Addr::LOCALHOST;
pub(super) const CUSTOMER: &str = "acme";

/// The holder's flags. The passphrase is public, so only the directory's mode protects the key.
const HOLDER_FLAGS: &str = "--holder-key dev.holder --passphrase-file dev.passphrase";

/// Variables with these prefixes may name a real instance's files, sockets or supervisor.
const REMOVED_ENV_PREFIXES: [&str; 5] = [
    "DTA_",
    "XDG_",
    "LISTEN_",
    "NOTIFY_SOCKET",
    "CREDENTIALS_DIRECTORY",
];

/// A running D-TA, all of whose files are below one directory.
pub(super) struct DevInstance {
    pub(super) address: SocketAddr,
    /// Counts from 1.
    number: u8,
    /// The customer's files are here, and so are those of the first D-TA.
    top: PathBuf,
    directory: PathBuf,
    instance: Instance,
    servers: Vec<(ServerRole, Pid)>,
}

impl DevInstance {
    /// The path of `top` must have no blanks. Start the D-TAs in the order of their numbers.
    pub(super) fn start(
        top: &Path,
        number: u8,
        processes: &mut ChildProcesses,
    ) -> Result<Self, StopReason> {
        let directory = match number {
            1 => top.to_owned(),
            _ => top.join(number.to_string()),
        };
        files::create_directories(&directory)?;

        let reserved = reserve_port()
            .map_err(|error| failed(error).context(format!("cannot listen on {HOST}")))?;
        let mut dev = Self {
            address: reserved.local_addr().map_err(failed)?,
            number,
            top: top.to_owned(),
            instance: Instance::at("dev", &directory),
            directory,
            servers: Vec::new(),
        };

        dev.initialise(processes)?;
        dev.start_servers(processes)?;
        dev.run(
            processes,
            &format!("unlock --share dev.share {HOLDER_FLAGS}"),
        )?;
        dev.add_customer(processes)?;
        Ok(dev)
    }

    /// The D-TA's name in `customer.toml`.
    pub(super) fn name(&self) -> String {
        match self.number {
            1 => "dev".to_owned(),
            number => format!("dev{number}"),
        }
    }

    pub(super) fn customer_config(&self) -> PathBuf {
        self.top.join("customer.toml")
    }

    /// The variables by which a program finds this D-TA.
    pub(super) fn variables(&self) -> Vec<(String, PathBuf)> {
        let socket = self.instance.operator_socket();
        let directory = self.directory.clone();
        match self.number {
            1 => vec![
                (
                    cli_support::CUSTOMER_CONFIG_VARIABLE.to_owned(),
                    self.customer_config(),
                ),
                ("DTA_SOCKET".to_owned(), socket),
                ("DTA_DEV_DIR".to_owned(), directory),
            ],
            number => vec![
                (format!("DTA_SOCKET_{number}"), socket),
                (format!("DTA_DEV_DIR_{number}"), directory),
            ],
        }
    }

    /// Fails if a server has ended.
    pub(super) fn check_servers(&self, processes: &ChildProcesses) -> Result {
        for (role, id) in &self.servers {
            if let Some(status) = processes.status(*id) {
                return Err(exit_error(
                    role.name(),
                    status,
                    &[&self.log_file(role.name())],
                ));
            }
        }
        Ok(())
    }

    fn initialise(&self, processes: &mut ChildProcesses) -> Result<(), StopReason> {
        let address = self.address;
        let root = format!("--root {}", self.directory.display());
        let listener = format!("--public-authority {address} --listen {address} --self-signed");
        self.run(processes, &format!("setup dev {root} --softhsm {listener}"))?;

        // The usual ports for monitoring may belong to a real instance, or to a second `dta dev`.
        for role in [ServerRole::Authority, ServerRole::Proxy] {
            self.instance
                .update_settings(role, &[("monitor_listen", None)])?;
        }

        let passphrase = format!("{}\n", dev_key::PASSPHRASE);
        self.write("dev.passphrase", passphrase.as_bytes())?;
        dev_key::create(&self.directory, "dev")?;

        let plan = format!(
            "ceremony plan {root} --instance dev --authority {} --m 1 --holder-pub dev.holder.pub",
            self.name()
        );
        self.write("plan.toml", &self.run(processes, &plan)?)?;
        let ceremony =
            format!("ceremony run plan.toml {root} --instance dev --out ceremony {HOLDER_FLAGS}");
        self.run(processes, &ceremony)?;

        // The ceremony puts a random id into the share's name, and tests need a name that they know.
        let share = entries(&self.directory.join("ceremony"))?
            .into_iter()
            .find(|file| file.extension().is_some_and(|ending| ending == "share"))
            .ok_or_else(|| failed("the ceremony has written no share"))?;
        fs::rename(&share, self.directory.join("dev.share")).map_err(create_error(&share))?;
        Ok(())
    }

    fn start_servers(&mut self, processes: &mut ChildProcesses) -> Result<(), StopReason> {
        let sockets = self.instance.socket_dir(InstanceKind::Dta);
        let answers = |name: &str| UnixStream::connect(sockets.join(name)).is_ok();
        let address = self.address;

        self.start_server(processes, ServerRole::Hsm, || answers("hsm.sock"))?;
        self.start_server(processes, ServerRole::Authority, || {
            answers("operator.sock") && answers("authority.sock")
        })?;
        self.start_server(processes, ServerRole::Proxy, || {
            TcpStream::connect(address).is_ok()
        })
    }

    fn add_customer(&self, processes: &mut ChildProcesses) -> Result<(), StopReason> {
        // With whole paths in it, a copy of `customer.toml` works in any directory.
        let key = self.top.join(CUSTOMER);
        let key = key.display();
        let ca = self.instance.etc("ca.pem");
        let mut add = format!(
            "customer add {CUSTOMER} --key {key}.pub --ca-file {}",
            ca.display()
        );

        let config = self.customer_config();
        let mut text = Vec::new();
        if self.number == 1 {
            self.run(processes, &format!("request new-key --out {key}.key"))?;
            add += &format!(" --key-file {key}.key");
        } else {
            text = fs::read(&config).map_err(create_error(&config))?;
            text.push(b'\n');
        }

        text.extend(self.run(processes, &add)?);
        Ok(files::replace(&config, &text, FileVisibility::Secret)?)
    }

    /// Starts a server, and waits until it `is_ready`.
    fn start_server(
        &mut self,
        processes: &mut ChildProcesses,
        role: ServerRole,
        is_ready: impl Fn() -> bool,
    ) -> Result<(), StopReason> {
        // Even if the supervisor is killed, the pipe closes, and the server ends.
        let mut command = self.command(role.name(), &self.log_file(role.name()))?;
        command
            .arg("--config")
            .arg(self.instance.config_file(role))
            .env(server_support::process::LIFETIME_VARIABLE, "stdin")
            .env(hsm::LIFETIME_VARIABLE, "stdin")
            .stdin(Stdio::piped())
            .stdout(Stdio::null());
        self.servers
            .push((role, processes.spawn_dta(&mut command)?));

        processes.wait_for(|all| (is_ready() || self.check_servers(all).is_err()).then_some(()))?;
        Ok(self.check_servers(processes)?)
    }

    /// Runs `dta` with these space-separated arguments, and returns its standard output.
    fn run(&self, processes: &mut ChildProcesses, arguments: &str) -> Result<Vec<u8>, StopReason> {
        let output = self.directory.join("step.out");
        let log = self.log_file("step");
        let mut command = self.command(arguments, &log)?;
        command
            .arg("--non-interactive")
            .stdin(Stdio::null())
            .stdout(File::create(&output).map_err(create_error(&output))?);

        let id = processes.spawn_dta(&mut command)?;
        let status = processes.wait_for(|all| all.status(id))?;
        if !status.success() {
            return Err(exit_error(arguments, status, &[&output, &log]).into());
        }
        Ok(fs::read(&output).map_err(create_error(&output))?)
    }

    /// Builds a run of this program that knows of nothing outside the directory.
    fn command(&self, arguments: &str, log: &Path) -> Result<Command> {
        let mut command = Command::new(env::current_exe().map_err(failed)?);
        for (name, _) in env::vars_os() {
            let begins = |start: &str| name.to_string_lossy().starts_with(start);
            if REMOVED_ENV_PREFIXES.into_iter().any(begins) && !begins("DTA_TEST_") {
                command.env_remove(&name);
            }
        }

        command
            .args(arguments.split(' '))
            .current_dir(&self.directory)
            .env("DTA_SOCKET", self.instance.operator_socket())
            .env("HOME", &self.directory)
            .env("TMPDIR", &self.directory)
            .env("SOFTHSM2_CONF", self.instance.etc("softhsm2.conf"))
            .stderr(File::create(log).map_err(create_error(log))?);
        Ok(command)
    }

    fn log_file(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.log"))
    }

    fn write(&self, name: &str, contents: &[u8]) -> Result {
        files::create(&self.directory.join(name), contents, FileVisibility::Secret)?;
        Ok(())
    }
}

/// Binds a free port, and does not listen. The kernel then offers that port to nobody else, but the proxy can take it.
fn reserve_port() -> io::Result<TcpSocket> {
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind((HOST, 0).into())?;
    Ok(socket)
}

/// The error for a process that has ended. It quotes the end of the process's output, whose files will be removed.
fn exit_error(arguments: &str, status: ExitStatus, files: &[&Path]) -> Error {
    const QUOTED_LINES: usize = 20;

    let output = String::from_iter(files.iter().flat_map(fs::read_to_string));
    let lines = Vec::from_iter(output.lines());
    let last = lines[lines.len().saturating_sub(QUOTED_LINES)..].join("\n");
    failed(format!(
        "`dta {arguments}` has ended with {status}. Its last output was:\n{last}"
    ))
}
