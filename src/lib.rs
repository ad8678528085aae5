//! `dta`: one binary, with a subcommand per role and task.
//!
//! The servers are `dta hsm`, `dta authority` and `dta proxy`, plus `dta verifier` and `dta portal` for the login
//! service. The other subcommands are tools for people. This file only parses the command line and dispatches.
//!
//! The crate is the top of the dependency graph: it may use every process and library, and none of them uses it. It is
//! a library so that the fuzz targets can call its parsers.
#![forbid(unsafe_code)]

// Replaces `println!` and its relatives with macros that do not panic on a closed terminal or pipe.
#[macro_use]
extern crate cli_support;

pub mod commands;
mod csv;
mod customer_keys;
mod help;
mod ignored_arguments;
mod term;

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use base::{Error, Exit, Result};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};

pub use self::commands::audit::ForkFile;

/// Version and commit, as `--version` shows them.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("DTA_COMMIT"), ")");

const EXIT_CODES: &str = "Exit codes: 0 done, 1 failed, 2 usage, 3 sealed, 4 refused or \
    verification failed, 5 HSM, 6 state conflict or already exists, 7 audit blocked.";

/// An HSM-backed Distributed Trusted Authority for M-Pin.
#[derive(Debug, Parser)]
#[command(name = "dta", version = VERSION, after_help = EXIT_CODES, max_term_width = 80)]
struct Cli {
    /// Never prompt. A missing answer is a usage error that names the flag to pass.
    #[arg(long, global = true, display_order = 901)]
    non_interactive: bool,
    /// Print the result as JSON, and all else on standard error.
    #[arg(long, global = true, display_order = 900)]
    json: bool,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    Demo(commands::demo::DemoArgs),
    Dev(install::DevArgs),
    Found(install::FoundArgs),
    /// Set up a login, change its D-TAs, and look after it.
    #[command(
        subcommand,
        after_help = "`dta status`, `doctor`, `backup` and `restore` work for a login too."
    )]
    Login(commands::login::LoginCommand),
    Setup(install::SetupArgs),
    Doctor(install::DoctorArgs),
    Restore(install::RestoreArgs),
    /// Renew the certificate of a proxy, a portal or a console.
    #[command(subcommand)]
    Certificate(install::CertificateCommand),
    /// Run the process that loads the PKCS#11 module.
    Hsm(HsmArgs),
    /// Run the private authority process. The program dta-authority has it alone.
    #[command(after_help = "Example: dta authority --config /etc/dta/authority.toml")]
    Authority {
        /// The configuration file.
        #[arg(long, value_name = "FILE", default_value = "/etc/dta/authority.toml")]
        config: PathBuf,
    },
    /// Run the public HTTPS proxy.
    #[command(after_help = "Example: dta proxy --config /etc/dta/proxy.toml")]
    Proxy {
        /// The configuration file.
        #[arg(long, value_name = "FILE", default_value = "/etc/dta/proxy.toml")]
        config: PathBuf,
    },
    /// Run the private side of the login service.
    #[command(after_help = "Example: dta verifier --config /etc/dta/login/verifier.toml")]
    Verifier {
        /// The configuration file.
        #[arg(
            long,
            value_name = "FILE",
            default_value = "/etc/dta/login/verifier.toml"
        )]
        config: PathBuf,
    },
    /// Run the public side of the login service.
    #[command(after_help = "Example: dta portal --config /etc/dta/login/portal.toml")]
    Portal {
        /// The configuration file.
        #[arg(
            long,
            value_name = "FILE",
            default_value = "/etc/dta/login/portal.toml"
        )]
        config: PathBuf,
    },
    /// Run the web console, in which a help desk looks after users.
    #[command(after_help = "Example: dta console --config /etc/dta/login/console.toml")]
    Console {
        /// The configuration file.
        #[arg(
            long,
            value_name = "FILE",
            default_value = "/etc/dta/login/console.toml"
        )]
        config: PathBuf,
    },
    User(commands::user::UserCommand),
    App(commands::app::AppCommand),
    /// Plan, check and run ceremonies.
    #[command(subcommand)]
    Ceremony(ceremony::command::CeremonyCommand),
    /// Create and inspect holder keys.
    #[command(subcommand)]
    Holder(ceremony::command::HolderCommand),
    Unlock(ceremony::unlock::UnlockArgs),
    Answer(ceremony::command::AnswerArgs),
    /// Open and close unlock sessions, and relay them to remote holders.
    #[command(
        subcommand,
        after_help = "Run `open`, and send each holder the text of `request`. The holder runs `dta answer`, and you `submit` the answer."
    )]
    Session(ceremony::unlock::SessionCommand),
    Lock(commands::status::LockArgs),
    Status(commands::status::StatusArgs),
    /// Confirm that the clock is correct after it jumped.
    #[command(subcommand)]
    Clock(commands::clock::ClockCommand),
    Ping(install::PingArgs),
    /// Add, list and suspend customers and their keys.
    #[command(subcommand)]
    Customer(commands::customer::CustomerCommand),
    Backup(commands::backup::BackupArgs),
    /// Request shares and permits from D-TAs, as a customer.
    Request(commands::request::RequestArgs),
    /// Log in by hand with a test device and a test M-Pin server.
    #[command(subcommand)]
    Device(commands::device::DeviceCommand),
    Machine(commands::request::machine::MachineCommand),
    /// Run one end of a TLS tunnel between machines.
    #[command(after_help = "Example: dta tunnel --config /etc/dta/tunnels/mqtt.toml")]
    Tunnel {
        /// The configuration file.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
    },
    /// Verify and read the audit log.
    #[command(subcommand)]
    Audit(commands::audit::AuditCommand),
    #[command(hide = true)]
    Manual(commands::manual::ManualArgs),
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
    command: Option<HsmCommand>,
}

#[derive(Debug, Subcommand)]
enum HsmCommand {
    #[command(flatten)]
    Ceremony(Box<ceremony::change::hsms::HsmCommand>),
    Reclaim(install::ReclaimArgs),
}

/// Runs the command that the command line names.
pub fn main() -> ExitCode {
    server_support::process::allow_huge_pages(false);
    let cli = read_command_line();

    server_support::monitor::COMMIT.get_or_init(|| env!("DTA_COMMIT"));
    server_support::monitor::VERSION.get_or_init(|| env!("CARGO_PKG_VERSION"));
    ceremony::terminal::prompts::PLUGIN_DIALOGUE.install();

    if cli.non_interactive {
        cli_support::console::never_ask();
    }
    if cli.json {
        cli_support::output::choose_json();
    }

    if let Command::Dev(args) = &cli.command {
        // The user's command decides the exit code, and must not inherit the ban on core dumps.
        install::dev(args).map_or_else(|error| term::finish(Err(error)), ExitCode::from)
    } else if cli.command.serves() {
        let has_vendor_code = matches!(cli.command, Command::Hsm(_));
        let error = run(cli.command).err();
        let code = error.as_ref().map_or(0, |error| error.exit() as u8);

        server_support::logs::finish(move || error.iter().for_each(term::print));
        if has_vendor_code {
            server_support::process::exit_without_handlers(code);
        }
        code.into()
    } else {
        let code = term::finish(run(cli.command));
        install::backup::after_a_command();
        code
    }
}

impl Command {
    /// Whether the command is a server that runs until stopped, rather than a tool.
    fn serves(&self) -> bool {
        match self {
            Self::Hsm(args) => args.command.is_none(),
            Self::Authority { .. }
            | Self::Proxy { .. }
            | Self::Verifier { .. }
            | Self::Portal { .. }
            | Self::Console { .. }
            | Self::Tunnel { .. } => true,
            _ => false,
        }
    }
}

fn read_command_line() -> Cli {
    let mut program = Cli::command();
    // Formatting the help of every command takes longer than most commands do, so it happens only for help or a usage
    // error.
    let matches = program
        .try_get_matches_from_mut(std::env::args_os())
        .inspect_err(commands::request::print_usage_error)
        .unwrap_or_else(|_| command_for_a_reader().get_matches());
    let cli = Cli::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());

    let name = full_name(&matches);
    if cli.json && !help::has_json(&name) {
        let what = format!("`{name}` has no --json\n");
        clap::Error::raw(clap::error::ErrorKind::UnknownArgument, what).exit();
    }

    for (argument, mode) in ignored_arguments::find(&program, &matches) {
        cli_support::ignored::warn(&argument, &mode);
    }
    cli
}

/// The command with its formatted help. Help and usage errors use colour only where allowed, and never exceed 80
/// columns, even in a file.
fn command_for_a_reader() -> clap::Command {
    let mut command = help::laid_out(Cli::command());
    if !term::is_coloured() {
        command = command.color(clap::ColorChoice::Never);
    }
    if !std::io::stdout().is_terminal() {
        command = command.term_width(80);
    }
    command
}

/// The command that was called, such as `dta customer add`.
fn full_name(matches: &clap::ArgMatches) -> String {
    let path = std::iter::successors(Some(("dta", matches)), |(_, inner)| inner.subcommand());
    Vec::from_iter(path.map(|(name, _)| name)).join(" ")
}

fn run(command: Command) -> Result {
    // Nearly every command sees a key, a share or a PIN.
    server_support::process::forbid_core_dumps()
        .map_err(|error| Error::new(Exit::Failed, error))?;

    match command {
        Command::Hsm(args) => match args.command {
            None => run_hsm(&args.config, ceremony::cli::last_try(args.spend_last_try)),
            Some(HsmCommand::Ceremony(command)) => ceremony::change::hsms::run_hsm(*command),
            Some(HsmCommand::Reclaim(args)) => install::reclaim(&args),
        },
        Command::Demo(args) => commands::demo::demo(&args),
        Command::Dev(_) => unreachable!("`main` runs `dta dev`"),
        Command::Found(args) => install::found(args),
        Command::Login(command) => commands::login::run_login(command),
        Command::Setup(args) => install::setup(args),
        Command::Doctor(args) => install::doctor(&args),
        Command::Restore(args) => install::restore(&args),
        Command::Certificate(command) => install::run_certificate(command),
        Command::Ping(args) => install::ping(&args),
        Command::Manual(args) => commands::manual::manual(&args, help::built(Cli::command())),
        Command::Clock(command) => commands::clock::run_clock(command),
        Command::Authority { config } => authority::run(config),
        Command::Proxy { config } => proxy::run(config),
        Command::Verifier { config } => login_server::verifier::run(config),
        Command::Portal { config } => login_server::portal::run(config),
        Command::Console { config } => login_console::run(&config),
        Command::User(command) => commands::user::run_user(command),
        Command::App(command) => commands::app::run_app(command),
        Command::Ceremony(command) => ceremony::command::run_ceremony(command),
        Command::Holder(command) => ceremony::command::run_holder(command),
        Command::Unlock(args) => ceremony::unlock::run_unlock(args),
        Command::Answer(args) => ceremony::command::run_answer(args),
        Command::Session(command) => ceremony::unlock::run_session(command),
        Command::Lock(args) => commands::status::run_lock(args),
        Command::Status(args) => commands::status::status(&args),
        Command::Customer(command) => commands::customer::run_customer(command),
        Command::Backup(args) => commands::backup::backup(&args),
        Command::Request(args) => commands::request::run(args),
        Command::Device(command) => commands::device::run(command),
        Command::Machine(command) => commands::request::machine::run(&command),
        Command::Tunnel { config } => tunnel::run(config),
        Command::Audit(command) => commands::audit::run(command),
    }
}

fn run_hsm(config: &Path, last_try: hsm::LastTry) -> Result {
    hsm::adopt_environment(config)?;
    server_support::process::begin(server_support::reload::name_changes(config))?;
    Ok(hsm::run_process(config, last_try)?)
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
