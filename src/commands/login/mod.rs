//! `dta login`: the guided set-up, and what an operator does after a restore, an alarm or a compromise.

pub(super) mod events;
pub(super) mod report;
pub(super) mod verifier_client;

use std::io::IsTerminal as _;
use std::path::{Path, PathBuf};

use base::degraded::FindingLevel;
use base::error::failed;
use base::time::{Timestamp, parse_since, parse_until};
use base::{Error, ExitKind, Result};
use cli_support::confirmation::{Question, confirm};
use cli_support::output;
use cli_support::terminal_io::{self};
use login::Seconds;
use login::ids::PageEpoch;
use login::settings::Origin;
use login_server::portal::page_assets::{PAGE_ASSETS, PAGE_CSP, epoch_of, render_page};
use login_server::verifier::degraded::VerifierCondition;
use login_server::verifier::operator::LoginOperatorRequest;
use login_server::verifier::{self, LoadedVerifierConfig, database, status_text};
use serde_json::json;

use self::verifier_client::{VerifierArgs, call_verifier};
use crate::commands::request::run_blocking;
use login_server::http_client::HttpUserAgent;

/// `dta login ...`
#[derive(Debug, clap::Subcommand)]
pub(crate) enum LoginCommand {
    #[command(flatten)]
    Guided(install::GuidedLoginCommand),
    /// After a portal was compromised, revoke every device that was invited, enrolled or used during the compromise.
    ///
    /// Also ends the sessions and invitations created before the compromise ended, and moves the PIN page to a path
    /// that no browser has cached. If the events of that time have expired, it revokes every device that existed then,
    /// and was used then or later.
    #[command(
        after_help = "Example: dta login clean --from 2030-01-30T22:00:00Z --to 2030-01-31T06:00:00Z --dry-run"
    )]
    Clean {
        /// When the compromise began.
        #[arg(long, value_name = "TIME", value_parser = |text: &str| parse_time_or_now(parse_since, text))]
        from: Seconds,
        /// When the compromise ended.
        #[arg(long, value_name = "TIME", value_parser = |text: &str| parse_time_or_now(parse_until, text))]
        to: Seconds,
        /// Show what would happen, without changing anything.
        #[arg(long)]
        dry_run: bool,
        #[command(flatten)]
        verifier: VerifierArgs,
    },
    /// After a restore, allow sign-ins without every D-TA's revocation list. A revoked device can then sign in if only
    /// a missing list records its revocation.
    #[command(after_help = "Example: dta login resume")]
    Resume(VerifierArgs),
    /// Clear the alarm about a rollback of the database, about logouts and emails that were given up, or about unknown
    /// requests that were made with the login service's signing key. Shows the alarm, and asks for confirmation.
    #[command(after_help = "Example: dta login acknowledge")]
    Acknowledge {
        /// Do not ask for confirmation.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        verifier: VerifierArgs,
    },
    /// Create an empty database, if the database and all its backups are lost.
    #[command(after_help = "Example: dta login new-database")]
    NewDatabase(VerifierArgs),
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

pub(crate) fn run_login(command: LoginCommand) -> Result {
    match command {
        LoginCommand::Guided(command) => {
            install::run_login(command, &super::request::key_split::LoginKeySplitter)
        }
        LoginCommand::Clean {
            from,
            to,
            dry_run,
            verifier,
        } => clean(&verifier, from, to, dry_run),
        LoginCommand::Resume(verifier) => verifier
            .call_and_print(&LoginOperatorRequest::Resume, report::print_status)
            .map(drop),
        LoginCommand::Acknowledge { yes, verifier } => acknowledge(&verifier, yes),
        LoginCommand::NewDatabase(verifier) => new_database(&verifier),
        LoginCommand::CheckPage { url, ca_file } => {
            check_page(&url, HttpUserAgent::new(ca_file.as_deref())?)
        }
    }
}

fn clean(verifier_args: &VerifierArgs, from: Seconds, to: Seconds, dry_run: bool) -> Result {
    if from > to {
        return Err(Error::new(ExitKind::Usage, "--from is after --to"));
    }

    let status = call_verifier(&verifier_args.config()?, &LoginOperatorRequest::Status)?;
    if let Some(warning) = status_text::lost_events_warning(&status, from) {
        eprintln!("warning: {warning}");
    }

    let print = |all: &Vec<_>| report::print_cleanup(all, dry_run);
    verifier_args
        .call_and_print(&LoginOperatorRequest::Clean { from, to, dry_run }, print)
        .map(drop)
}

fn new_database(verifier_args: &VerifierArgs) -> Result {
    database::create_empty(&LoadedVerifierConfig::read(&verifier_args.path()?)?)?;
    output::print(&json!({ "users": 0 }), |_| {
        println!("created an empty database; start the verifier, and add the users again")
    })
}

/// `dta status` for a login.
pub(crate) fn status(verifier_args: &VerifierArgs) -> Result {
    let status =
        verifier_args.call_and_print(&LoginOperatorRequest::Status, report::print_status)?;
    report::ensure_serving(&status)?;

    match status
        .degraded
        .iter()
        .find(|one| one.level == FindingLevel::Fail)
    {
        Some(alarm) => Err(
            failed(format!("people can sign in, but {}", alarm.message()))
                .remedy_is(alarm.remedy.clone()),
        ),
        None => Ok(()),
    }
}

/// `dta backup --out` for a login.
pub(crate) fn back_up(verifier_args: &VerifierArgs, out: &Path) -> Result {
    verifier::back_up(&verifier_args.config()?, out)?;
    output::print(&json!({ "file": out }), |_| {
        println!("wrote {}", out.display())
    })
}

fn check_page(origin: &Origin, mut agent: HttpUserAgent) -> Result {
    let mut get = |path: &str| run_blocking(agent.get(&origin.url().join(path).map_err(failed)?))?;

    // The files are checked where the served page loads them, and where the page of an earlier release did.
    let first = get("/")?;
    let epoch =
        epoch_of(&String::from_utf8_lossy(first.body())).unwrap_or(PageEpoch(login::random()));
    let mut served = vec![("/", bytes::Bytes::from(render_page(epoch, "")), vec![first])];
    for (path, file) in &*PAGE_ASSETS {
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
            *reply.body() != content || policy.is_none_or(|policy| policy != PAGE_CSP)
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
        ExitKind::Refused,
        format!("these files differ: {}", differing.join(" ")),
    )
    .remedy_is(
        "if the portal runs this release, treat it as compromised (docs/guide/login/break-in.md)",
    ))
}

fn parse_time_or_now(
    parse: fn(&str) -> Result<Timestamp, &'static str>,
    text: &str,
) -> Result<Seconds, &'static str> {
    match text {
        "now" => Ok(login_server::verifier::now()),
        _ => Ok(parse(text)?.unix_seconds().cast_signed()),
    }
}

/// Acknowledges only the findings that it has shown, whatever the verifier finds meanwhile.
fn acknowledge(verifier_args: &VerifierArgs, yes: bool) -> Result {
    let status: login_server::verifier::VerifierStatus =
        call_verifier(&verifier_args.config()?, &LoginOperatorRequest::Status)?;
    let undelivered = status.undelivered_conditions();
    let mut findings = status.logs.findings;
    let forgotten = install::untracked_old_customers(&verifier_args.path()?, &findings)?;
    findings.unsuspended.extend(forgotten.iter().cloned());

    let rollback = status.counts.rollback;
    let mut shown = json!(findings);
    let mut text = report::format_unknown_requests(&findings);
    if let Some(alarm) = &rollback {
        shown["rollback"] = json!(alarm);
        text += &report::format_conditions(&[VerifierCondition::RolledBack(*alarm).report()]);
    }
    if !undelivered.is_empty() {
        shown["undelivered"] = json!(status.counts.undelivered);
        text += &report::format_conditions(&undelivered);
    }
    output::print(&shown, |_| print!("{text}"))?;
    output::check_written()?;

    let unsuspended = status_text::unsuspended_warning(&findings.unsuspended);
    if let Some(what) = &unsuspended {
        eprintln!("{what}");
    }
    if let Some(untold) = status_text::unattributed_warning(&findings) {
        eprintln!("the login service {untold}");
    }

    let has_requests = findings.unacknowledged() > 0 || findings.cannot_tell_at.is_some();
    let has_findings = has_requests || unsuspended.is_some();
    if !has_findings && rollback.is_none() && undelivered.is_empty() {
        eprintln!("there is no unknown request to acknowledge");
        return Ok(());
    }

    // The questions go to standard error.
    if !yes && terminal_io::can_ask() && !std::io::stdout().is_terminal() {
        eprint!("{text}");
    }

    // The rollback is settled first, so that it need not wait for a D-TA's operator.
    let config = verifier_args.config()?;
    if let Some(alarm) = rollback {
        confirm(
            yes,
            Question::AcknowledgeRollback,
            status_text::CHECK_LOST_CHANGES,
        )?;
        call_verifier::<()>(&config, &LoginOperatorRequest::AcknowledgeRollback(alarm))?;
        eprintln!("acknowledged the rollback");
    }
    if let Some(first) = undelivered.first() {
        confirm(yes, Question::AcknowledgeUndelivered, &first.remedy)?;
        call_verifier::<()>(
            &config,
            &LoginOperatorRequest::AcknowledgeUndelivered(status.counts.undelivered),
        )?;
        eprintln!("acknowledged what was given up");
    }
    if !has_findings {
        return Ok(());
    }

    if unsuspended.is_some() {
        confirm(
            yes,
            Question::AcknowledgeSuspension,
            status_text::HAVE_IT_SUSPENDED,
        )?;
    }
    if has_requests {
        confirm(
            yes,
            Question::AcknowledgeRequests,
            status_text::GET_NEW_KEYS,
        )?;
    }

    if !forgotten.is_empty() {
        call_verifier::<()>(&config, &LoginOperatorRequest::AwaitSuspension(forgotten))?;
    }

    call_verifier::<verifier::VerifierStatus>(
        &config,
        &LoginOperatorRequest::Acknowledge(findings.found),
    )?;
    if !findings.unsuspended.is_empty() {
        call_verifier::<()>(
            &config,
            &LoginOperatorRequest::ConfirmSuspension(findings.unsuspended),
        )?;
    }

    eprintln!("acknowledged");
    Ok(())
}
