//! `dta request`: requests shares and permits from D-TAs, as a customer.
//!
//! The crate `client` does the work. This module parses the command line and prints. A share is printed only on
//! request. `--out` writes it to a new file that only its owner can read, and prints nothing secret.

pub mod bulk_permits;
mod check_pins;
pub(crate) mod failure;
mod identity;
mod key_pair;
pub(crate) mod key_split;
mod log_check;
pub(crate) mod machine_passes;
mod output;
mod revoke;
mod shares;
mod sign_key;
mod ticket;

use std::future::Future;
use std::path::PathBuf;

use base::Result;
use cli_support::terminal_io;
use client::{Client, DtaSelection, KeySelection, MissingProof};
use mpin::Encoding;
pub(crate) use server_support::process::run_blocking;
use wire::api::KeyVersion;

/// Request shares and time permits from D-TAs, as a customer.
#[derive(Debug, clap::Args)]
pub(crate) struct RequestArgs {
    #[command(subcommand)]
    command: RequestCommand,
}

/// `dta request ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum RequestCommand {
    /// Create a customer's signing key: NAME.key (private, mode 0600) and NAME.pub (public).
    #[command(after_help = "Example: dta request new-key --out acme.key")]
    NewKey(key_pair::NewKeyArgs),
    /// Create a salted mpin_id and its identity for a new device.
    #[command(after_help = "Example: dta request new-identity --id alice@example.com")]
    NewIdentity(identity::NewIdentityArgs),
    /// Fetch a client share from all D-TAs, and verify and combine the results. You can also fetch from a single D-TA.
    #[command(
        after_help = "Example: dta request client-share --config customer.toml \
        --identity 5f1c...e2 --out alice.client-share"
    )]
    ClientShare(shares::ClientShareArgs),
    /// Fetch this customer's server share.
    #[command(
        after_help = "Example: dta request server-share --config customer.toml \
        --out acme.server-share"
    )]
    ServerShare(shares::ServerShareArgs),
    /// Fetch time permits for identities and days.
    #[command(
        after_help = "Example: dta request time-permit --config customer.toml \
        --identity 5f1c...e2 --from 2026-11-20 --days 2\n  \
        dta request time-permit --from-file ids.txt --days 2 --out permits.ndjson --replace"
    )]
    TimePermit(shares::TimePermitArgs),
    /// Stop issuing time permits for a device. Each D-TA reports the day on which this takes effect.
    #[command(
        after_help = "Example: dta request revoke --config customer.toml --identity 5f1c...e2"
    )]
    Revoke(revoke::RevokeIdentityArgs),
    /// List the revoked identities, or synchronise the revocations between D-TAs.
    #[command(
        after_help = "Examples:\n  dta request revocations --config customer.toml\n  dta request revocations --sync"
    )]
    Revocations(revoke::RevocationsArgs),
    /// Lift a revocation. The signing key must have the `lift` role.
    #[command(after_help = "Example: dta request lift --config customer.toml --identity 5f1c...e2")]
    Lift(revoke::LiftRevocationArgs),
    /// Create a device's key pair. Replies to the device's tickets are encrypted to it.
    #[command(after_help = "Example: dta request new-device-key --out alice.hpke")]
    NewDeviceKey(ticket::NewDeviceKeyArgs),
    /// Create one ticket for each D-TA, so that a device can fetch its own share.
    ///
    /// The signing key must have the `ticket` role. Nothing is sent.
    #[command(after_help = "Example: dta request ticket --config customer.toml \
        --identity 5f1c...e2 --recipient 9d01...4b --out alice.tickets")]
    Ticket(ticket::TicketArgs),
    /// Sign one key request for each D-TA to register another key for this customer. Nothing is sent.
    ///
    /// The key in customer.toml signs the key request, and can grant only roles that it has itself.
    #[command(
        after_help = "Example: dta request sign-key --config customer.toml --key next.pub --role permit"
    )]
    SignKey(sign_key::SignKeyArgs),
    Split(key_split::SplitArgs),
    Log(log_check::LogCheckArgs),
    AcceptLog(install::CustomerAcceptLogArgs),
    /// Check that each D-TA is available, and that its clock, its keys and your customer name there are as expected.
    #[command(after_help = "Example: dta request key --config customer.toml --dta alpha")]
    Key(check_pins::CheckPinsArgs),
}

pub(crate) fn run(args: RequestArgs) -> Result {
    match args.command {
        RequestCommand::NewKey(args) => key_pair::run(&args),
        RequestCommand::NewIdentity(args) => identity::run(&args),
        RequestCommand::ClientShare(args) => shares::client_share(&args),
        RequestCommand::ServerShare(args) => shares::server_share(&args),
        RequestCommand::TimePermit(args) => shares::time_permit(&args),
        RequestCommand::Revoke(args) => revoke::revoke(&args),
        RequestCommand::Revocations(args) => revoke::revocations(&args),
        RequestCommand::Lift(args) => revoke::lift(&args),
        RequestCommand::NewDeviceKey(args) => ticket::new_device_key(&args),
        RequestCommand::Ticket(args) => ticket::ticket(&args),
        RequestCommand::SignKey(args) => sign_key::run(&args),
        RequestCommand::Split(args) => key_split::run(&args),
        RequestCommand::Log(args) => log_check::run(&args),
        RequestCommand::AcceptLog(args) => install::accept_log(&args),
        RequestCommand::Key(args) => check_pins::run(&args),
    }
}

/// Which D-TAs to ask.
#[derive(Debug, clap::Args)]
struct DtaSelectionArgs {
    /// The customer's configuration: its signing key and its pinned keys for each D-TA [default: customer.toml, or else
    /// $DTA_CUSTOMER_CONFIG].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// Ask only this D-TA. The result is only that D-TA's share, not the combined share.
    #[arg(long, value_name = "NAME")]
    dta: Option<String>,
}

impl DtaSelectionArgs {
    fn config(&self) -> &std::path::Path {
        cli_support::customer_config(self.config.as_deref())
    }

    fn source(&self) -> DtaSelection<'_> {
        self.dta
            .as_deref()
            .map_or(DtaSelection::All, DtaSelection::One)
    }

    fn client(&self) -> Result<Client> {
        install::customer_client::open(self.config())
    }
}

/// Which master keys to use.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct MasterKeyArgs {
    /// The master key's version, e.g. k2 [default: the oldest pinned key].
    #[arg(long, value_name = "VERSION")]
    key: Option<KeyVersion>,
    /// Select a named combination of master keys, defined under [together.NAME] in the configuration. Use this if the
    /// D-TAs have different key versions.
    #[arg(long, value_name = "NAME", conflicts_with = "key")]
    together: Option<String>,
}

impl MasterKeyArgs {
    pub(crate) fn which(&self) -> KeySelection<'_> {
        match &self.together {
            Some(name) => KeySelection::Together(name),
            None => self.key.into(),
        }
    }
}

/// How to show what was issued.
#[derive(Debug, clap::Args)]
struct ShareOutputArgs {
    /// The encoding of points: compressed, uncompressed, milagro or miracl.
    #[arg(long, default_value = "compressed")]
    encoding: Encoding,
    /// Print only hexadecimal digits, one share per line.
    #[arg(long, conflicts_with_all = ["json", "json_errors"])]
    raw: bool,
    /// Write to this new file (mode 0600) instead: hexadecimal digits, or JSON with --json.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
}

/// The error for a D-TA whose proofs have been missing for too long.
pub(crate) fn unproved_log_error(
    dta: &str,
    MissingProof { since, why, .. }: &MissingProof,
) -> base::Error {
    let since = login::email::format_time(since.cast_signed());
    base::error::failed(format!(
        "D-TA {dta} has not proved its log's consistency since {since}: {why}"
    ))
    .remedy_is(
        "have the D-TA's operators upgrade it, or run `dta audit verify`. Your saved checkpoints are kept until then",
    )
}

/// Waits for a call, and reports on standard error each member of a group that has failed to contribute.
pub(crate) fn wait_and_report<T>(client: &Client, call: impl Future<Output = T>) -> Result<T> {
    run_blocking(async {
        let answer = call.await;
        for (dta, trouble) in client.troubles().await {
            terminal_io::print_diagnostic("note: ", &format!("D-TA {dta}: {trouble}"));
            failure::record_member_failure(&dta, &trouble);
        }
        answer
    })
}

#[cfg(test)]
mod tests;
