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
mod error_output;
mod help;
mod json_errors;
mod synonyms;

use std::io::{ErrorKind, IsTerminal};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use base::{Error, ExitKind, Result};
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use install::backup::{back_up_change, back_up_new_manifest, with_manifest_backup};
use server_support::config_reload::{ReloadableConfig, ServerConfigFile};
// The feature has these only so that the demo and the tests share one build: see Cargo.toml.
#[cfg(feature = "system-tests")]
use {ed25519_dalek as _, p256 as _, regex_syntax as _, sql as _};

pub use self::commands::audit::ForkProofFile;

/// Version and commit, as `--version` shows them.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("DTA_COMMIT"), ")");

const EXIT_CODES: &str = "Exit codes: 0 done, 1 failed, 2 usage, 3 sealed, 4 refused or \
    verification failed, 5 HSM, 6 conflict, exists already or waits for people, 7 audit blocked.";

/// An HSM-backed Distributed Trusted Authority for M-Pin.
#[derive(Debug, Parser)]
#[command(name = "dta", version = VERSION, after_help = EXIT_CODES, max_term_width = 80)]
struct Cli {
    /// Never prompt. If required input is missing, fail with a usage error that shows which flag to pass.
    #[arg(long, global = true, display_order = 901)]
    non_interactive: bool,
    /// Print the result as JSON, and everything else on standard error.
    #[arg(long, global = true, display_order = 900)]
    json: bool,
    /// Print a failure as JSON too. This implies --json.
    #[arg(long, global = true, display_order = 900)]
    json_errors: bool,
    #[command(subcommand)]
    command: TopLevelCommand,
}

// Only the command that is called gets its arguments defined. To see those of all, call `Command::build` first.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
enum TopLevelCommand {
    Demo(commands::demo::DemoArgs),
    Dev(install::DevArgs),
    Init(install::GuidedInitArgs),
    /// Set up and maintain a login service, and change its D-TAs.
    #[command(
        subcommand,
        after_help = "`dta status`, `doctor`, `backup` and `restore` work for a login service too."
    )]
    Login(commands::login::LoginCommand),
    Setup(install::SetupArgs),
    Doctor(install::DoctorArgs),
    Restore(install::RestoreArgs),
    Remove(install::RemoveArgs),
    /// Renew the certificate of a proxy, a portal or a console.
    #[command(subcommand)]
    Certificate(install::CertificateCommand),
    Hsm(HsmArgs),
    /// Run the private authority process. The program dta-authority contains only this process.
    #[command(after_help = "Example: dta authority --config /etc/dta/authority.toml")]
    Authority {
        /// The configuration file.
        #[arg(long, value_name = "FILE", default_value = "/etc/dta/authority.toml")]
        config: PathBuf,
        /// Only check the file. A reload of the systemd unit does this too.
        #[arg(long)]
        check: bool,
    },
    /// Run the public HTTPS proxy.
    #[command(after_help = "Example: dta proxy --config /etc/dta/proxy.toml")]
    Proxy {
        /// The configuration file.
        #[arg(long, value_name = "FILE", default_value = "/etc/dta/proxy.toml")]
        config: PathBuf,
        /// Only check the file. A reload of the systemd unit does this too.
        #[arg(long)]
        check: bool,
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
        /// Only check the file. A reload of the systemd unit does this too.
        #[arg(long)]
        check: bool,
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
        /// Only check the file. A reload of the systemd unit does this too.
        #[arg(long)]
        check: bool,
    },
    /// Run the web console, in which a help desk manages users.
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
    User(commands::user::UserArgs),
    App(commands::app::AppArgs),
    /// Plan, check and run ceremonies.
    #[command(subcommand)]
    Ceremony(ceremony::command::CeremonyCommand),
    /// Create and inspect holder keys.
    #[command(subcommand)]
    Holder(ceremony::command::HolderCommand),
    Unlock(ceremony::unlock::UnlockArgs),
    Answer(ceremony::command::AnswerArgs),
    Reshare(Box<ceremony::change::reshare::GuidedReshareArgs>),
    /// Take the steps of `dta unlock --remote-holders` one by one.
    #[command(
        subcommand,
        after_help = "Run `open`, and send each holder the output of `request`. The holder runs `dta answer`, and you pass the \
            holder's answer to `submit`."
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
    Request(commands::request::RequestArgs),
    /// Sign in manually with a test device and a test M-Pin server.
    #[command(subcommand)]
    Device(commands::device::DeviceCommand),
    Machine(commands::request::machine_passes::MachinePassArgs),
    /// Run one end of a TLS tunnel between machines.
    #[command(after_help = "Example: dta tunnel --config /etc/dta/tunnels/mqtt.toml")]
    Tunnel {
        /// The configuration file.
        #[arg(long, value_name = "FILE")]
        config: PathBuf,
        /// Only check the file. A reload of the systemd unit does this too.
        #[arg(long)]
        check: bool,
    },
    /// Verify and read the audit log.
    #[command(subcommand)]
    Audit(commands::audit::AuditCommand),
    #[command(hide = true)]
    Manual(commands::manual::ManualArgs),
}

/// Run the process that loads the PKCS#11 module.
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
    command: Option<HsmSubcommand>,
}

#[derive(Debug, Subcommand)]
enum HsmSubcommand {
    #[command(flatten)]
    Ceremony(Box<ceremony::change::hsms::HsmCommand>),
    Reclaim(install::HsmReclaimArgs),
}

/// Runs the command that the command line names.
pub fn main() -> ExitCode {
    let cli = match read_command_line() {
        Ok(cli) => cli,
        Err(error) => return error_output::finish(Err(error)),
    };

    server_support::monitoring::COMMIT.get_or_init(|| env!("DTA_COMMIT"));
    server_support::monitoring::VERSION.get_or_init(|| env!("CARGO_PKG_VERSION"));
    ceremony::terminal::prompts::PLUGIN_DIALOGUE.install();

    if cli.non_interactive {
        cli_support::terminal_io::disable_prompts();
    }

    if let TopLevelCommand::Dev(args) = &cli.command {
        // The user's command decides the exit code, and must not inherit the ban on core dumps.
        install::dev(args).map_or_else(|error| error_output::finish(Err(error)), ExitCode::from)
    } else if cli.command.is_server() {
        let has_vendor_code = matches!(cli.command, TopLevelCommand::Hsm(_));
        let error = run(cli.command).err();
        let code = error.as_ref().map_or(0, |error| error.exit() as u8);

        json_errors::print_outcome(error.as_ref());
        server_support::logging::finish(move || error.iter().for_each(error_output::print));
        if has_vendor_code {
            server_support::process::exit_without_handlers(code);
        }
        code.into()
    } else {
        error_output::finish(run(cli.command))
    }
}

impl TopLevelCommand {
    /// Whether the command is a server that runs until stopped, rather than a tool.
    fn is_server(&self) -> bool {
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

fn read_command_line() -> Result<Cli> {
    let arguments = synonyms::expand_alias(std::env::args_os().collect());
    let mut program = Cli::command();

    let matches = match program.try_get_matches_from_mut(&arguments) {
        Ok(matches) => matches,
        Err(error) => {
            json_errors::enable_from_arguments();
            if error.kind() == clap::error::ErrorKind::InvalidSubcommand
                && let Some(suggestion) = synonyms::suggest(&arguments)
            {
                return Err(suggestion);
            }

            // Formatting the help of every command takes longer than most commands do, so it happens only for help or
            // a usage error.
            match command_with_help().try_get_matches_from(&arguments) {
                Ok(matches) => matches,
                Err(message) => return Err(print_and_exit(&message)),
            }
        }
    };
    let cli = Cli::from_arg_matches(&matches).map_err(|error| print_and_exit(&error))?;
    if cli.json_errors {
        cli_support::output::enable_json_errors();
    }

    // A command that has no result in JSON still takes `--json-errors`.
    let name = full_name(&matches);
    if help::has_json(&name) && (cli.json || cli.json_errors) {
        cli_support::output::enable_json();
    } else if cli.json {
        let what = format!("`{name}` has no --json\n");
        let error = clap::Error::raw(clap::error::ErrorKind::UnknownArgument, what);
        return Err(print_and_exit(&error));
    }
    Ok(cli)
}

/// Prints help, the version or a usage error. Returns only if help or the version was lost, which clap would ignore.
fn print_and_exit(message: &clap::Error) -> Error {
    if message.use_stderr() {
        json_errors::print_usage_error(message);
    }
    match message.print() {
        Err(error) if !message.use_stderr() && error.kind() != ErrorKind::BrokenPipe => {
            cli_support::output::stdout_error(&error)
        }
        _ => std::process::exit(message.exit_code()),
    }
}

/// The command with its formatted help. Help and usage errors use colour only where allowed, and never exceed 80
/// columns, even in a file.
fn command_with_help() -> clap::Command {
    let mut command = help::with_formatted_help(Cli::command());
    if !error_output::is_coloured() {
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

fn run(command: TopLevelCommand) -> Result {
    // Nearly every command sees a key, a share or a PIN.
    server_support::process::forbid_core_dumps()
        .map_err(|error| Error::new(ExitKind::Failed, error))?;

    match command {
        TopLevelCommand::Hsm(args) => match args.command {
            None => run_hsm(
                &args.config,
                ceremony::cli::last_attempt_policy(args.spend_last_try),
            ),
            Some(HsmSubcommand::Ceremony(command)) => {
                with_manifest_backup(command.changed_dta(), || {
                    ceremony::change::hsms::run_hsm(*command)
                })
            }
            Some(HsmSubcommand::Reclaim(args)) => install::reclaim(&args),
        },
        TopLevelCommand::Demo(args) => commands::demo::demo(&args),
        TopLevelCommand::Dev(_) => unreachable!("`main` runs `dta dev`"),
        TopLevelCommand::Init(args) => install::initialise(args),
        TopLevelCommand::Login(command) => commands::login::run_login(command),
        TopLevelCommand::Setup(args) => install::setup(args),
        TopLevelCommand::Doctor(args) => install::doctor(&args),
        TopLevelCommand::Restore(args) => install::restore(&args),
        TopLevelCommand::Remove(args) => install::remove(&args),
        TopLevelCommand::Certificate(command) => install::run_certificate(command),
        TopLevelCommand::Ping(args) => install::ping(&args),
        TopLevelCommand::Manual(args) => {
            // `dta help` would get an empty page for each command.
            let program = Cli::command().disable_help_subcommand(true);
            commands::manual::manual(&args, help::build(program))
        }
        TopLevelCommand::Clock(command) => commands::clock::run_clock(command),
        TopLevelCommand::Authority {
            config,
            check: true,
        } => check_config::<authority::Config>(config),
        TopLevelCommand::Authority { config, .. } => authority::run(config),
        TopLevelCommand::Proxy {
            config,
            check: true,
        } => proxy::check(config),
        TopLevelCommand::Proxy { config, .. } => proxy::run(config),
        TopLevelCommand::Verifier {
            config,
            check: true,
        } => login_server::verifier::LoadedVerifierConfig::read(&config).map(drop),
        TopLevelCommand::Verifier { config, .. } => login_server::verifier::run(config),
        TopLevelCommand::Portal {
            config,
            check: true,
        } => login_server::portal::check(config),
        TopLevelCommand::Portal { config, .. } => login_server::portal::run(config),
        TopLevelCommand::Console { config } => login_console::run(&config),
        TopLevelCommand::User(command) => commands::user::run_user(command),
        TopLevelCommand::App(command) => commands::app::run_app(command),
        TopLevelCommand::Ceremony(command) => with_manifest_backup(command.changed_dta(), || {
            ceremony::command::run_ceremony(command)
        }),
        TopLevelCommand::Holder(command) => ceremony::command::run_holder(command),
        TopLevelCommand::Unlock(args) => {
            // What a ceremony has changed while the authority was stopped can be backed up only now.
            let socket = args.socket.clone();
            ceremony::unlock::run_unlock(args).inspect(|()| back_up_change(&socket, false))
        }
        TopLevelCommand::Answer(args) => ceremony::command::run_answer(args),
        TopLevelCommand::Reshare(args) => {
            // A run may fail after its commit.
            let socket = args.socket.clone();
            ceremony::change::reshare::run_guided(*args, back_up_new_manifest)
                .inspect_err(|_| back_up_change(&socket, false))
        }
        TopLevelCommand::Session(command) => {
            let socket = command.unlocked_dta();
            let outcome = ceremony::unlock::run_session(command);
            if let Some(socket) = socket {
                back_up_change(&socket, false);
            }
            outcome
        }
        TopLevelCommand::Lock(args) => commands::status::run_lock(args),
        TopLevelCommand::Status(args) => commands::status::status(&args),
        TopLevelCommand::Customer(command) => commands::customer::run_customer(command),
        TopLevelCommand::Backup(args) => commands::backup::backup(&args),
        TopLevelCommand::Request(args) => commands::request::run(args),
        TopLevelCommand::Device(command) => commands::device::run(command),
        TopLevelCommand::Machine(command) => commands::request::machine_passes::run(&command),
        TopLevelCommand::Tunnel {
            config,
            check: true,
        } => check_config::<tunnel::Config>(config),
        TopLevelCommand::Tunnel { config, .. } => tunnel::run(config),
        TopLevelCommand::Audit(command) => commands::audit::run(command),
    }
}

/// `--check`, for a server whose reload reads no other file before it accepts this one.
fn check_config<T: ReloadableConfig>(path: PathBuf) -> Result {
    ServerConfigFile::<T>::open(path).map(drop)
}

fn run_hsm(config: &Path, last_try: hsm::LastPinAttemptPolicy) -> Result {
    hsm::adopt_environment(config)?;
    if install::is_library_probe() {
        return install::serve_library_probe(config);
    }
    server_support::process::init_server(server_support::config_reload::log_changed_keys(config))?;
    Ok(hsm::run_process(config, last_try)?)
}

#[cfg(test)]
mod tests;
