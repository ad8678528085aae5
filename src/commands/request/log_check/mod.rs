//! `dta request log`: has each D-TA prove its log, and compares that log with the customer's notes.

mod reconcile;
mod saved_state;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use base::error::{error_chain, failed, refused, usage};
use base::plural::pluralise;
use base::time::{Timestamp, check_period, parse_since, parse_until, unix_seconds};
use base::{Error, Result};
use cli_support::output::{is_json, print_json};
use cli_support::settings;
use client::failure::RewordedCallError;
use client::{
    Client, Config, DtaError, DtaSelection, LogConsistencyError, LoggedRequest, RequestRecordFiles,
    RequestRecordIndex,
};
use serde_json::json;

use self::reconcile::CustomerLogStatement;
pub(super) use self::saved_state::DeclaredKeys;
use self::saved_state::{LogCheckProgress, LogProgressFile};
use super::{DtaSelectionArgs, failure, run_blocking};

/// How far back a first run reads, unless a key was declared earlier.
const FIRST_RUN_DAYS: u64 = 7;
const ALARM_REMEDY: &str = "if another machine of yours made these requests, pass its directory with --seen-dir. Otherwise have every D-TA's \
    operators revoke that key now. Then put a new key into customer.toml, and pass --acknowledge";

/// Check each D-TA's audit log: that nothing was rewritten, and that nobody else has used your signing keys.
///
/// It continues where the last run ended, and prints what was issued and what operators have changed. It exits with 4
/// if a log was rewritten, or contains an unacknowledged request that is not in your request records. It exits
/// with 1 if it cannot tell, because a signing key is not declared.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta request log --declare\n  dta request log --since 2027-03-01"
)]
pub(crate) struct LogCheckArgs {
    #[command(flatten)]
    target: DtaSelectionArgs,
    /// Declare that every client with this signing key records its requests, so that any other request raises an alarm
    /// [default: the key in customer.toml]. Write --declare=KEYID if the id begins with a hyphen.
    #[arg(long, value_name = "KEYID", num_args = 0..=1, allow_hyphen_values = false)]
    declare: Option<Option<String>>,
    /// Pass although these signing keys are not declared, so that a stolen copy raises no alarm [default: every key].
    #[arg(long, value_name = "KEYID", num_args = 0.., allow_hyphen_values = false)]
    allow_undeclared: Option<Vec<String>>,
    /// This is the default.
    #[arg(long, hide = true, conflicts_with = "allow_undeclared")]
    require_declared: bool,
    /// The seen_dir of another machine or program that uses your keys; repeat for several. It is only read.
    #[arg(long = "seen-dir", value_name = "DIR")]
    seen_dirs: Vec<PathBuf>,
    /// Read again from this day or time in UTC. The next run still continues where the last one ended.
    #[arg(long, value_name = "TIME", value_parser = parse_since, conflicts_with = "acknowledge")]
    since: Option<Timestamp>,
    /// Stop after this day, or at this time in UTC, for example the time when the other directories were copied.
    #[arg(long, value_name = "TIME", value_parser = parse_until)]
    until: Option<Timestamp>,
    /// Clear the alarm for the unknown requests that earlier runs have shown.
    #[arg(long)]
    acknowledge: bool,
}

pub(super) fn run(args: &LogCheckArgs) -> Result {
    let now = Timestamp::from_unix_millis((unix_seconds() + 1) * 1_000);
    check_period(args.since, args.until)?;
    check_period(args.since, Some(now))?;

    let path = args.target.config();
    let config = Config::load(path).map_err(failure::from_config_error)?;
    let own = config.seen_dir.clone();
    if let Some(missing) = args.seen_dirs.iter().find(|directory| !directory.is_dir()) {
        let what = format!("--seen-dir: {} is not a directory", missing.display());
        return Err(usage(what).remedy_is(
            "without its request records, that machine's requests would look like an attacker's",
        ));
    }

    let client = install::customer_client::connect(config, path)?;
    // The login service has its request records in its database, and compares the log with them by itself.
    let is_of_login = install::customer_client::find_local_login(path).is_some();
    if let Some(keyid) = &args.declare {
        if is_of_login {
            return Err(usage(
                "the login service compares the log with its request records automatically",
            )
            .remedy_is("see `dta status LOGIN`"));
        }
        let keyid = keyid.clone().or(client.keyid());
        let keyid = keyid.ok_or_else(|| failure::client(client::ClientError::NoKey))?;
        DeclaredKeys::add(&own, &keyid)?;

        let whose = match client.keyid().filter(|own| *own != keyid) {
            Some(own) => format!(", which is not the key in {} ({own})", path.display()),
            None => String::new(),
        };
        cli_support::terminal_io::print_diagnostic(
            "declared ",
            &format!("the signing key {keyid}{whose}"),
        );
    }

    let directories =
        Vec::from_iter(std::iter::once(own.clone()).chain(args.seen_dirs.iter().cloned()));
    let key_file = key_file_in(path).filter(|_| !is_of_login);
    let checker = CustomerLogChecker {
        args,
        client: &client,
        declared: DeclaredKeys::read(&directories, key_file.as_deref())?,
        directories,
        is_of_login,
    };

    let names = match &args.target.dta {
        Some(name) => vec![name.as_str()],
        None => client.names().collect(),
    };
    let outcomes = run_blocking(futures_util::future::join_all(
        names.iter().map(|name| checker.check_dta(name)),
    ))?;

    // A D-TA that has served us has confirmed this machine's clock.
    if outcomes.iter().any(|outcome| outcome.is_ok()) {
        RequestRecordFiles::of(&own).remove_old();
    }

    let statements = outcomes.iter().flatten();
    let unexplained = BTreeSet::from_iter(statements.flat_map(|it| it.unexplained.keys().cloned()));
    let undeclared = client
        .keyid()
        .filter(|keyid| checker.declared.since(keyid).is_none() && checker.must_be_declared(keyid));

    let reported = report(Vec::from_iter(names.into_iter().zip(outcomes)));
    let Some(error) =
        unexplained_error(&unexplained).or(undeclared.as_deref().map(undeclared_error))
    else {
        return reported;
    };
    // An alarm, or a log that cannot be read, decides the exit code.
    if reported.is_err() {
        cli_support::terminal_io::print_diagnostic("warning: ", &error_chain(&error));
    }
    reported.and(Err(error))
}

impl LogCheckArgs {
    fn allows_undeclared(&self, keyid: &str) -> bool {
        self.allow_undeclared
            .as_ref()
            .is_some_and(|named| named.is_empty() || named.iter().any(|one| one == keyid))
    }
}

/// The `key_file` of the `customer.toml` at `path`.
fn key_file_in(path: &Path) -> Option<PathBuf> {
    let document = settings::read(path).ok()?;
    let name = settings::strings_at(&document, "key_file").pop()?;
    Some(path.parent()?.join(name))
}

fn undeclared_error(keyid: &str) -> Error {
    let what = format!(
        "no alarm is raised if somebody uses a stolen copy of a signing key that is not declared: {keyid}"
    );
    failed(what).remedy_is(format!(
        "if every client with such a key records its requests, run `dta request log --declare={keyid}`. If the key \
         is checked elsewhere, or cannot be checked, pass --allow-undeclared={keyid}"
    ))
}

fn unexplained_error(keyids: &BTreeSet<String>) -> Option<Error> {
    let first = keyids.first()?;
    let what = format!(
        "requests that you have not recorded were made with a signing key that was not declared: {}",
        Vec::from_iter(keyids.iter().map(String::as_str)).join(", ")
    );
    Some(failed(what).remedy_is(format!(
        "they may be an attacker's. Unless you know who made them, have every D-TA's operators run `dta customer key \
         revoke` for that key now. Then pass --acknowledge, and --declare={first} if the key stays in use. If the key \
         is checked elsewhere, or cannot be checked, pass --allow-undeclared={first}"
    )))
}

struct CustomerLogChecker<'a> {
    args: &'a LogCheckArgs,
    client: &'a Client,
    /// The customer's own `seen_dir`, and then the others.
    directories: Vec<PathBuf>,
    declared: DeclaredKeys,
    is_of_login: bool,
}

impl CustomerLogChecker<'_> {
    fn must_be_declared(&self, keyid: &str) -> bool {
        !self.is_of_login && !self.args.allows_undeclared(keyid)
    }

    /// Checks one D-TA's log. An open alarm takes precedence over a log that cannot be read.
    async fn check_dta(&self, dta: &str) -> Result<CustomerLogStatement> {
        let error = match self.read(dta).await {
            Err(error) if error.exit() == base::ExitKind::Failed => error,
            outcome => return outcome,
        };

        let authority = self
            .client
            .authority_id(dta)
            .map_err(unreadable_log_error)?;
        for progress_file in LogProgressFile::list(&self.directories[0], authority)? {
            let open = progress_file.read().ok().flatten();
            if let Some(alarm) =
                open.and_then(|open| alarm_message(dta, &open.unknown, open.unlisted))
            {
                let what = format!(
                    "{alarm}. There may be later requests too, but this check {}",
                    error_chain(&error)
                );
                return Err(refused(what).remedy_is(ALARM_REMEDY));
            }
        }

        Err(error)
    }

    async fn read(&self, dta: &str) -> Result<CustomerLogStatement> {
        let Self { args, client, .. } = *self;
        for other in &self.directories[1..] {
            if !client
                .adopt_checkpoints(dta, other)
                .map_err(unreadable_log_error)?
            {
                let text = format!(
                    "the checkpoints in {} are ignored, because the new log of {dta} was not accepted there; also \
                     run `dta request log` on the machine that owns that directory",
                    other.display()
                );
                cli_support::terminal_io::print_diagnostic("warning: ", &text);
            }
        }

        let mut replies = client
            .authorities(DtaSelection::One(dta))
            .await
            .map_err(unreadable_log_error)?;
        let customer = replies
            .pop()
            .and_then(|(_, info)| info.customer)
            .map(|customer| customer.id);
        let authority = client.authority_id(dta).map_err(unreadable_log_error)?;
        let progress_file = LogProgressFile::for_customer(
            &self.directories[0],
            authority,
            &customer.unwrap_or_default(),
        );

        let earlier = progress_file.read()?;
        let log = client.logs_accepted(dta).map_err(unreadable_log_error)?;
        let from = match (args.since, &earlier) {
            (None, Some(earlier)) if earlier.log == log => earlier.next,
            (None, Some(_)) => 0,
            (since, _) => {
                let usual = unix_seconds() - FIRST_RUN_DAYS * 86_400;
                let first = self
                    .declared
                    .earliest()
                    .map_or(usual, |earliest| usual.min(earliest.saturating_sub(3_600)));
                let since = since.unwrap_or(Timestamp::from_unix_millis(first * 1_000));
                client
                    .log_index_at(dta, since)
                    .await
                    .map_err(unreadable_log_error)?
            }
        };

        let mut to = match args.until {
            Some(until) => Some(
                client
                    .log_index_at(dta, until)
                    .await
                    .map_err(unreadable_log_error)?,
            ),
            None => None,
        };
        if to.is_some_and(|to| to < from) {
            let what = format!("--until is before entry {from}, where this run would begin");
            return Err(usage(what).remedy_is("pass --since too, or a later time"));
        }

        let mut statement = CustomerLogStatement::new(dta, from);
        let mut notes = RequestRecordIndex::of(
            self.directories
                .iter()
                .map(|it| RequestRecordFiles::of(it))
                .collect(),
        );

        let mut page = client
            .log_page(dta, from, to)
            .await
            .map_err(unreadable_log_error)?;
        // From here on the end is fixed, so every note of an entry that is read has been written.
        let end = *to.get_or_insert(page.size);
        if let Some(earlier) = earlier.filter(|_| args.since.is_none()) {
            statement.carry_over(earlier, args.acknowledge, &mut notes)?;
        }

        loop {
            statement.add_page(page, &self.declared, &mut notes)?;
            if statement.to >= end {
                break;
            }
            page = match client.log_page(dta, statement.to, to).await {
                // A D-TA that stops answering must not silence an alarm. The next run reads the rest.
                Err(error) if !statement.unknown.is_empty() && !error.is_a_contradiction() => {
                    let text = format!(
                        "the log of {dta} is read only up to entry {}: {}",
                        statement.to,
                        error.why_unread()
                    );
                    cli_support::terminal_io::print_diagnostic("warning: ", &text);
                    break;
                }
                page => page.map_err(unreadable_log_error)?,
            };
        }

        statement
            .unexplained
            .retain(|keyid, _| self.must_be_declared(keyid));

        let proved = client.prove_log(dta).await.map_err(unreadable_log_error);
        let saved = proved.and_then(|unproved| {
            statement.unproved = unproved;
            if args.since.is_some() {
                return Ok(());
            }
            progress_file.write(&LogCheckProgress {
                log,
                next: statement.to,
                unknown: statement.unknown.clone(),
                unlisted: statement.unlisted,
                acknowledged: statement.acknowledged.clone(),
                unexplained: statement.unexplained.clone(),
            })
        });

        match (
            saved,
            alarm_message(dta, &statement.unknown, statement.unlisted),
        ) {
            // A full disk must not silence an alarm either.
            (Err(error), Some(alarm)) if error.exit() == base::ExitKind::Failed => {
                Err(refused(format!("{alarm}; {}", error_chain(&error))).remedy_is(ALARM_REMEDY))
            }
            (saved, _) => saved.map(|()| statement),
        }
    }
}

/// Exit code 4 is an alarm here, so a D-TA that only cannot be read must not cause it.
fn unreadable_log_error(error: client::ClientError) -> Error {
    if error.is_a_contradiction()
        || matches!(
            error,
            client::ClientError::UnknownDta { .. } | client::ClientError::NoKey
        )
    {
        return failure::client(error);
    }

    if let client::ClientError::Dta { source, .. } = &error
        && let DtaError::Log(unsaved) = &**source
        && matches!(**unsaved, LogConsistencyError::Keep { .. })
    {
        return failed(error.why_unread()).remedy_is(unsaved.remedy());
    }

    let message = format!(
        "cannot tell, because its log cannot be read: {}",
        error.why_unread()
    );
    let remedy = "check the D-TA with `dta request key`; the next run reads the entries that this run missed";
    failed(RewordedCallError {
        message,
        call: error,
    })
    .remedy_is(remedy)
}

fn report(outcomes: Vec<(&str, Result<CustomerLogStatement>)>) -> Result {
    let mut statements = Vec::new();
    let mut failures = Vec::new();
    let mut errors = Vec::new();
    for (dta, outcome) in outcomes {
        match outcome {
            Ok(statement) => {
                if !is_json() {
                    print!("{statement}");
                }
                errors
                    .extend(statement_error(&statement).map(|error| failure::with_dta(dta, error)));
                statements.push(statement);
            }
            Err(error) => {
                if !is_json() {
                    println!("{dta}: FAILS: {}", error_chain(&error));
                }
                failures.push(json!({ "dta": dta, "error": error_chain(&error) }));
                errors.push(failure::with_dta(dta, error));
            }
        }
    }

    if is_json() {
        print_json(&json!({ "dtas": statements, "failed": failures }))?;
    }

    errors.sort_by_key(|error| error.exit() != base::ExitKind::Refused);
    errors.into_iter().next().map_or(Ok(()), Err)
}

fn alarm_message(dta: &str, unknown: &[LoggedRequest], unlisted: u64) -> Option<String> {
    let count = unknown.len() as u64 + unlisted;
    let keys = BTreeSet::from_iter(unknown.iter().map(|one| one.note.keyid.as_str()));
    let keys = Vec::from_iter(keys).join(", ");
    (count > 0).then(|| {
        format!(
            "D-TA {dta} has served {} that you have not recorded, with the signing key {keys}",
            pluralise(count, "request")
        )
    })
}

fn statement_error(statement: &CustomerLogStatement) -> Option<Error> {
    let dta = &statement.dta;
    if let Some(what) = alarm_message(dta, &statement.unknown, statement.unlisted) {
        return Some(refused(what).remedy_is(ALARM_REMEDY));
    }
    statement
        .unproved
        .as_ref()
        .filter(|it| it.is_overdue())
        .map(|it| super::unproved_log_error(dta, it))
}
