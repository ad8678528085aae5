//! `dta`: one binary, with a subcommand per role and task.
//!
//! The servers are `dta hsm`, `dta authority` and `dta proxy`, plus `dta verifier` and `dta portal` for the login. The
//! other subcommands are tools for people. This file only parses the command line and dispatches to the modules.
#![forbid(unsafe_code)]

mod audit_cli;
mod authority;
mod ceremony_cli;
mod cli;
mod device;
mod help;
mod install;
mod login_cli;
mod operator;
mod operator_cli;
mod owner;
mod portal;
mod proxy;
mod request;
mod service;
mod term;
mod verifier;
mod version;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::term::{CliError, CliResult, Exit};

const EXIT_CODES: &str = "Exit codes: 0 done, 1 failed, 2 usage, 3 sealed, 4 refused or \
    verification failed, 5 HSM, 6 state conflict or already exists, 7 audit blocked.";

/// An HSM-backed Distributed Trusted Authority for M-Pin.
#[derive(Debug, Parser)]
#[command(name = "dta", version = version::VERSION, after_help = EXIT_CODES, max_term_width = 80)]
struct Cli {
    /// Never prompt. A missing answer is a usage error that names the flag to pass.
    #[arg(long, global = true)]
    non_interactive: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Demo(install::DemoArgs),
    Setup(install::SetupArgs),
    Doctor(install::DoctorArgs),
    /// Run the process that loads the PKCS#11 module.
    Hsm(HsmArgs),
    /// Run the private authority process.
    Authority(authority::AuthorityArgs),
    /// Run the public HTTPS proxy.
    Proxy(proxy::ProxyArgs),
    Verifier(verifier::VerifierArgs),
    Portal(portal::PortalArgs),
    User(login_cli::UserCommand),
    App(login_cli::AppCommand),
    /// Plan, check and run ceremonies.
    #[command(subcommand)]
    Ceremony(ceremony_cli::CeremonyCommand),
    /// Create and inspect holder keys.
    #[command(subcommand)]
    Holder(ceremony_cli::HolderCommand),
    /// Submit one holder's share to a sealed authority.
    Unlock(ceremony_cli::UnlockArgs),
    Answer(ceremony_cli::AnswerArgs),
    /// Open and close unlock sessions, and relay them to remote holders.
    #[command(subcommand)]
    Session(ceremony_cli::SessionCommand),
    /// Wipe the secrets from memory and seal the authority.
    Lock(operator_cli::LockArgs),
    /// Show whether the authority is sealed, and the health of its parts.
    Status(operator_cli::StatusArgs),
    /// Confirm that the clock is correct after it jumped.
    #[command(subcommand)]
    Clock(operator_cli::ClockCommand),
    Ping(install::PingArgs),
    /// Add, list and suspend customers and their keys.
    #[command(subcommand)]
    Customer(operator_cli::CustomerCommand),
    /// Back up the whole state to one file, or inspect a backup.
    Backup(operator_cli::BackupArgs),
    /// Request shares and permits from D-TAs, as a customer.
    #[command(subcommand)]
    Request(request::RequestCommand),
    /// Log in by hand with a test device and a test M-Pin server.
    #[command(subcommand)]
    Device(device::DeviceCommand),
    /// Verify and read the audit log.
    #[command(subcommand)]
    Audit(audit_cli::AuditCommand),
    #[command(hide = true)]
    Manual(install::ManualArgs),
}

/// Run the process that loads the PKCS#11 module, check an HSM, or list, add and remove the HSMs of a running D-TA.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta hsm --config /etc/dta/hsm.toml\n  dta hsm list",
    args_conflicts_with_subcommands = true
)]
struct HsmArgs {
    /// The configuration file.
    #[arg(long, value_name = "FILE", default_value = "/etc/dta/hsm.toml")]
    config: PathBuf,
    /// Try the PIN once even if the token reports that only one attempt is left.
    #[arg(long)]
    spend_last_try: bool,
    #[command(subcommand)]
    command: Option<ceremony_cli::HsmCommand>,
}

fn main() -> ExitCode {
    let cli = read_command_line();
    ceremony::room::prompts::PLUGIN_DIALOGUE.install();
    if cli.non_interactive {
        ceremony::room::console::never_ask();
    }
    if cli.command.serves() {
        let error = run(cli.command).err();
        let code = error
            .as_ref()
            .map_or(ExitCode::SUCCESS, CliError::exit_code);
        service::logs::finish(move || error.iter().for_each(CliError::print));
        code
    } else {
        term::finish_for_a_reader(|| run(cli.command))
    }
}

impl Command {
    /// Whether the command is a server that runs until stopped, rather than a tool.
    fn serves(&self) -> bool {
        match self {
            Self::Hsm(args) => args.command.is_none(),
            Self::Authority(_) | Self::Proxy(_) | Self::Verifier(_) | Self::Portal(_) => true,
            _ => false,
        }
    }
}

/// Parses the command line. Help and usage errors use colour only where allowed, and never exceed 80 columns, even in a
/// file.
fn read_command_line() -> Cli {
    let mut command = help::laid_out(Cli::command());
    if !term::is_coloured() {
        command = command.color(clap::ColorChoice::Never);
    }
    if !std::io::stdout().is_terminal() {
        command = command.term_width(80);
    }
    let matches = command.get_matches();
    if wants_json(&matches) {
        ceremony::room::console::stand_aside();
    }
    let read = Cli::from_arg_matches(&matches);
    read.unwrap_or_else(|error| error.exit())
}

/// Whether `--json` was passed. False for a subcommand that has no such flag.
fn wants_json(matches: &clap::ArgMatches) -> bool {
    match matches.subcommand() {
        Some((_, matches)) => wants_json(matches),
        None => matches!(matches.try_get_one::<bool>("json"), Ok(Some(true))),
    }
}

fn run(command: Command) -> CliResult {
    // Nearly every command sees a key, a share or a PIN.
    service::process::forbid_core_dumps().map_err(|error| CliError::new(Exit::Failed, error))?;
    match command {
        Command::Hsm(args) => match args.command {
            None => run_hsm(&args.config, ceremony_cli::last_try(args.spend_last_try)),
            Some(command) => ceremony_cli::run_hsm(command),
        },
        Command::Demo(args) => install::demo(&args),
        Command::Setup(args) => install::setup(args),
        Command::Doctor(args) => install::doctor(&args),
        Command::Ping(args) => install::ping(&args),
        Command::Manual(args) => install::manual(&args, Cli::command()),
        Command::Clock(command) => operator_cli::run_clock(command),
        Command::Authority(args) => authority::run(args),
        Command::Proxy(args) => proxy::run(args),
        Command::Verifier(args) => verifier::run(args),
        Command::Portal(args) => portal::run(args),
        Command::User(command) => login_cli::run_user(command),
        Command::App(command) => login_cli::run_app(command),
        Command::Ceremony(command) => ceremony_cli::run_ceremony(command),
        Command::Holder(command) => ceremony_cli::run_holder(command),
        Command::Unlock(args) => ceremony_cli::run_unlock(args),
        Command::Answer(args) => ceremony_cli::run_answer(&args),
        Command::Session(command) => ceremony_cli::run_session(command),
        Command::Lock(args) => operator_cli::run_lock(args),
        Command::Status(args) => operator_cli::run_status(args),
        Command::Customer(command) => operator_cli::run_customer(command),
        Command::Backup(args) => operator_cli::run_backup(args),
        Command::Request(command) => request::run(command),
        Command::Device(command) => device::run(command),
        Command::Audit(command) => audit_cli::run(command),
    }
}

fn run_hsm(config: &Path, last_try: hsm::LastTry) -> CliResult {
    service::process::begin(service::process::carry_on)?;
    hsm::run_process(config, last_try).map_err(|error| {
        let remedy = error.remedy();
        CliError::new(Exit::Hsm, error).with_remedy(remedy)
    })
}

#[cfg(test)]
hsm::enable_test_server!();

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod command_line_tests;
