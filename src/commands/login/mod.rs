//! `dta login`: the guided set-up, and what an operator does after a restore, an alarm or a compromise.

pub(super) mod report;
pub(super) mod verifier_client;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::time::{Timestamp, parse_since, parse_until};
use base::{Error, Exit, Result};
use clap::{ArgMatches, Args, Command, FromArgMatches, Subcommand};
use cli_support::consent::CONSENT;
use cli_support::console::{self};
use cli_support::output;
use login::Seconds;
use login::ids::Epoch;
use login::settings::Origin;
use login_server::portal::files::{FILES, POLICY, epoch_of, page};
use login_server::verifier::operator::Order;
use login_server::verifier::{self, Loaded, database, summary};
use serde_json::json;

use self::verifier_client::{Common, ask};
use crate::commands::request::wait;
use login_server::web::Agent;

/// `dta login ...`
#[derive(Debug)]
pub(crate) enum LoginCommand {
    Guided(install::LoginCommand),
    Upkeep(Common, Upkeep),
}

#[derive(Debug, Subcommand)]
pub(crate) enum Upkeep {
    /// After a break-in at a portal, revoke every device that was invited, enrolled or used during it.
    ///
    /// Also ends the sessions and invitations created before the break-in ended, and moves the PIN page to a path
    /// that no browser has cached.
    #[command(
        after_help = "Example: dta login clean --from 2030-01-30T22:00:00Z --to 2030-01-31T06:00:00Z --dry-run"
    )]
    Clean {
        /// When the break-in began.
        #[arg(long, value_name = "TIME", value_parser = |text: &str| now_or(parse_since, text))]
        from: Seconds,
        /// When the break-in ended.
        #[arg(long, value_name = "TIME", value_parser = |text: &str| now_or(parse_until, text))]
        to: Seconds,
        /// Show what would happen, without changing anything.
        #[arg(long)]
        dry_run: bool,
    },
    /// After a restore, let people in although a D-TA has not given its list. A device that only it knows as revoked gets in.
    #[command(after_help = "Example: dta login resume")]
    Resume,
    /// End the alarm about requests under the login's signing key that the login has not made. It shows them, and asks.
    #[command(after_help = "Example: dta login acknowledge")]
    Acknowledge {
        /// Do not ask.
        #[arg(long)]
        yes: bool,
    },
    /// Begin again without users, because the database and its backups are lost.
    #[command(after_help = "Example: dta login new-database")]
    NewDatabase,
    /// Check that a portal serves the PIN page of this release.
    #[command(after_help = "Example: dta login check-page https://login.example")]
    CheckPage {
        /// The page's address.
        url: Origin,
        /// The certificate of a private CA.
        #[arg(long, value_name = "FILE")]
        ca_file: Option<PathBuf>,
    },
}

// Not derived, because each command of `Upkeep` gets the flags here that it inherits under `dta user`.
impl Subcommand for LoginCommand {
    fn augment_subcommands(login: Command) -> Command {
        let guided = install::LoginCommand::augment_subcommands(login);
        Upkeep::augment_subcommands(guided).mut_subcommands(|command| {
            if Upkeep::has_subcommand(command.get_name()) {
                Common::augment_args(command)
            } else {
                command
            }
        })
    }

    fn augment_subcommands_for_update(login: Command) -> Command {
        Self::augment_subcommands(login)
    }

    fn has_subcommand(name: &str) -> bool {
        install::LoginCommand::has_subcommand(name) || Upkeep::has_subcommand(name)
    }
}

impl FromArgMatches for LoginCommand {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        match matches.subcommand() {
            Some((name, flags)) if Upkeep::has_subcommand(name) => Ok(Self::Upkeep(
                Common::from_arg_matches(flags)?,
                Upkeep::from_arg_matches(matches)?,
            )),
            _ => install::LoginCommand::from_arg_matches(matches).map(Self::Guided),
        }
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

pub(crate) fn run_login(command: LoginCommand) -> Result {
    match command {
        LoginCommand::Guided(command) => install::run_login(command),
        LoginCommand::Upkeep(common, command) => command.run(&common),
    }
}

impl Upkeep {
    pub(super) fn run(self, common: &Common) -> Result {
        match self {
            Self::Clean { from, to, .. } if from > to => {
                Err(Error::new(Exit::Usage, "--from is after --to"))
            }
            Self::Clean { from, to, dry_run } => {
                let print = |all: &Vec<_>| report::cleaned(all, dry_run);
                common
                    .order(&Order::Clean { from, to, dry_run }, print)
                    .map(drop)
            }
            Self::Resume => common.order(&Order::Resume, report::status).map(drop),
            Self::Acknowledge { yes } => acknowledge(common, yes),
            Self::NewDatabase => {
                database::begin_anew(&Loaded::read(&common.path()?)?)?;
                output::print(&json!({ "users": 0 }), |_| {
                    println!(
                        "made a database without users; start the verifier, and add them again"
                    )
                })
            }
            Self::CheckPage { url, ca_file } => check_page(&url, Agent::new(ca_file.as_deref())?),
        }
    }
}

/// `dta status` for a login.
pub(crate) fn status(common: &Common) -> Result {
    report::verdict(&common.order(&Order::Status, report::status)?)
}

/// `dta backup --out` for a login.
pub(crate) fn back_up(common: &Common, out: &Path) -> Result {
    verifier::back_up(&common.config()?, out)?;
    output::print(&json!({ "file": out }), |_| {
        println!("wrote {}", out.display())
    })
}

fn check_page(origin: &Origin, mut agent: Agent) -> Result {
    let mut get = |path: &str| wait(agent.get(&origin.url().join(path).map_err(failed)?))?;

    // The files are checked where the served page loads them, and where the page of an earlier release did.
    let first = get("/")?;
    let epoch = epoch_of(&String::from_utf8_lossy(first.body())).unwrap_or(Epoch(login::random()));
    let mut served = vec![("/", bytes::Bytes::from(page(epoch, "")), vec![first])];
    for (path, file) in &*FILES {
        let moved = format!("{}{}", epoch.path(), &path[1..]);
        let replies = vec![get(path)?, get(&moved)?];
        served.push((path.as_str(), file.content.clone(), replies));
    }

    let all = served.len();
    let mut same = 0;
    let mut differing = Vec::new();
    let mut outage = None;
    for (path, content, mut replies) in served {
        replies.retain(|reply| {
            let policy = reply.headers().get("content-security-policy");
            *reply.body() != content || policy.is_none_or(|policy| policy != POLICY)
        });
        if replies.is_empty() {
            same += 1;
        } else if replies
            .iter()
            .all(|reply| client::failure::is_outage(reply.status().as_u16()))
        {
            outage = Some(replies[0].status());
        } else {
            differing.push(path);
        }
    }

    // An outage does not excuse another file that differs.
    if let Some(status) = outage.filter(|_| differing.is_empty()) {
        return Err(
            failed(format!("cannot check the page: {origin} answered {status}")).remedy_is(
                "check that the portal runs, and do not trust the page until this check passes",
            ),
        );
    }

    output::print(&json!({ "same": same, "differing": differing }), |_| {
        println!("{same} of {all} files and their policy match this release")
    })?;
    if differing.is_empty() {
        return Ok(());
    }

    Err(Error::new(
        Exit::Refused,
        format!("these differ: {}", differing.join(" ")),
    )
    .remedy_is(
        "if the portal runs this release, treat it as a break-in (docs/guide/login/break-in.md)",
    ))
}

fn now_or(
    parse: fn(&str) -> Result<Timestamp, &'static str>,
    text: &str,
) -> Result<Seconds, &'static str> {
    match text {
        "now" => Ok(login_server::verifier::now()),
        _ => Ok(parse(text)?.unix_seconds().cast_signed()),
    }
}

/// Acknowledges only the findings that it has shown, whatever the verifier finds meanwhile.
fn acknowledge(common: &Common, yes: bool) -> Result {
    let status: login_server::verifier::Status = ask(&common.config()?, &Order::Status)?;
    let mut findings = status.logs.unwrap_or_default().findings;
    let forgotten = install::forgotten_customers(&common.path()?, &findings)?;
    findings.unsuspended.extend(forgotten.iter().cloned());

    output::print(&findings, |findings| {
        print!("{}", report::unknown_requests(findings))
    })?;
    output::check_written()?;

    let unsuspended = summary::unsuspended(&findings);
    if let Some(what) = &unsuspended {
        eprintln!("{what}");
    }
    if let Some(untold) = summary::untold(&findings) {
        eprintln!("the login {untold}");
    } else if findings.open() == 0 && unsuspended.is_none() {
        eprintln!("there is no unknown request to acknowledge");
        return Ok(());
    }

    if !yes {
        CONSENT.check()?;
        if !std::io::stdout().is_terminal() {
            eprint!("{}", report::unknown_requests(&findings));
        }
        if unsuspended.is_some() && !console::ask_yes("Has each operator suspended that customer?")?
        {
            return Err(
                base::error::refused("the warning stays").remedy_is(summary::HAVE_IT_SUSPENDED)
            );
        }

        let has_requests = findings.open() > 0 || findings.cannot_tell_at.is_some();
        if has_requests
            && !console::ask_yes(
                "Is that key revoked, or do you know who has made these requests?",
            )?
        {
            return Err(base::error::refused("the alarm stays").remedy_is(summary::GET_NEW_KEYS));
        }
    }

    let config = common.config()?;
    if !forgotten.is_empty() {
        ask::<()>(&config, &Order::AwaitSuspension(forgotten))?;
    }

    let after: verifier::Status = ask(&config, &Order::Acknowledge(findings.found))?;
    // A verifier of 0.6.0 has ended both warnings by now, and does not know the second request.
    if after
        .logs
        .is_some_and(|logs| !logs.findings.unsuspended.is_empty())
    {
        ask::<()>(&config, &Order::ConfirmSuspension(findings.unsuspended))?;
    }

    eprintln!("acknowledged");
    Ok(())
}
