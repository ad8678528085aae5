//! `dta request split`: spreads the customer's key over a group of D-TAs, of which any t parties serve.
//!
//! The protocol is in `client::key_split`. `draft` applies the flags to the configuration, `journal` keeps the messages
//! on disk, and `progress` waits for the members. Each round is saved before the next begins, so the command can be killed
//! and run again.

mod draft;
mod finish;
mod journal;
mod progress;

use std::path::{Path, PathBuf};

use base::error::conflict;
use base::{Hash, Result};
use cli_support::fingerprint;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use client::key_split::SplitCoordinator;
use install::{GuidedSplit, KeySplitter};
use serde_json::json;

use self::draft::SplitDraft;
use self::finish::finish;
use self::journal::{SplitFiles, SplitJournal};
use self::progress::{SplitProgress, print_progress};
use super::run_blocking;

/// Split your master key across a group of D-TAs, so that any threshold number of parties can serve your requests.
/// Devices and the server share stay valid.
///
/// It prints a fingerprint of 24 words. Read it to each member's operator, who runs `dta customer join`. The command
/// then waits for the operators, and rewrites the configuration. Deploy the new file to your servers, and run the
/// command again with --finish.
///
/// Without options it renews the threshold shares of a group, or resumes a split that was interrupted.
#[derive(Debug, Default, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta request split --threshold 2 --new\n  \
    dta request split --threshold 2 --add west.toml --server-share server.share\n  \
    dta request split --second east=east2.toml\n  \
    dta request split --remove north --add south.toml\n  \
    dta request split --finish")]
pub(crate) struct SplitArgs {
    /// The customer's configuration. The old one is kept as FILE.old, and the split's messages as FILE.split
    /// [default: customer.toml, or else $DTA_CUSTOMER_CONFIG].
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    wish: GroupChangeArgs,
    /// Confirm that no device is enrolled under this key yet. The first key split requires this flag or --server-share.
    #[arg(long, conflicts_with = "server_share")]
    new: bool,
    /// The server share that your servers use. It proves that the configuration pins the key under which your devices
    /// are enrolled.
    #[arg(long, value_name = "FILE")]
    server_share: Option<PathBuf>,
    /// Begin a new split, even if the last one is under way or not finished.
    #[arg(long)]
    restart: bool,
    /// Have every member wipe its keys from before the last split. The old configuration then stops working. It
    /// asks first if one of those keys was used in the last 24 hours.
    #[arg(long, conflicts_with_all = ["GroupChangeArgs", "new", "server_share", "restart"])]
    finish: bool,
    /// With --finish, wipe the old keys without asking, even if they are in use.
    #[arg(long, requires = "finish", conflicts_with_all = ["GroupChangeArgs", "new", "server_share", "restart"])]
    yes: bool,
    /// Sync the revocations even if there are more than 25,000.
    #[arg(long)]
    force: bool,
    /// Exit with 6 instead of waiting for operators, holders or a backup. Run it again later.
    #[arg(long)]
    no_wait: bool,
}

/// How the group is to change.
#[derive(Debug, Default, PartialEq, clap::Args)]
struct GroupChangeArgs {
    /// How many parties are needed, at least 2. That many parties together can impersonate your users [default: the
    /// current threshold; a first split of three or more parties asks].
    #[arg(long, value_name = "NUMBER")]
    threshold: Option<u8>,
    /// Add a party to the group. The file contains the D-TA's answer from `dta customer accept`, or its `[[dta]]`
    /// section; may be repeated.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    add: Vec<PathBuf>,
    /// Add a redundant machine that holds the same threshold share as D-TA NAME, whose holders must approve; may be repeated.
    #[arg(long, value_name = "NAME=FILE", value_parser = parse_name_and_file)]
    second: Vec<(String, PathBuf)>,
    /// Remove this member from the group; may be repeated.
    #[arg(long, value_name = "NAME")]
    remove: Vec<String>,
    /// A member that redistributes its threshold share, which its holders must approve; repeat for each [default: each
    /// party that gains a machine, and then the first others, up to the threshold].
    #[arg(long, value_name = "NAME")]
    dealer: Vec<String>,
}

fn parse_name_and_file(text: &str) -> Result<(String, PathBuf), &'static str> {
    let (name, file) = text
        .split_once('=')
        .ok_or("expected NAME=FILE, such as east=east2.toml")?;
    Ok((name.to_owned(), file.into()))
}

pub(super) fn run(args: &SplitArgs) -> Result {
    let files = SplitFiles::lock(cli_support::customer_config(args.config.as_deref()))?;
    if args.finish {
        return run_blocking(finish(args, &files))?.and_then(|it| it.print(&files));
    }

    let hash = run_blocking(split(args, &files))??;
    if is_json() {
        return print_json(
            &json!({ "split": hash, "words": fingerprint::from_hash(&hash.0), "state": "written" }),
        );
    }

    let next = format!(
        "Wrote {}. Deploy it to your servers, and reload them. Until you run `dta request split --finish`, {} also remains valid.",
        cli_support::customer_config(args.config.as_deref()).display(),
        files.old_config_path().display()
    );
    print_wrapped("", &next);
    Ok(())
}

/// The splits of `dta login start` and `dta login change`.
pub(crate) struct LoginKeySplitter;

impl KeySplitter for LoginKeySplitter {
    fn split(&self, config: &Path, change: GuidedSplit, no_wait: bool) -> Result {
        let files = SplitFiles::lock(config)?;
        // The change is meant for the configuration as it is, so a split that has written that is not the one to resume.
        files.complete_journal()?;

        let args = SplitArgs {
            wish: GroupChangeArgs {
                threshold: Some(change.threshold),
                add: change.answers,
                remove: change.leaving,
                ..GroupChangeArgs::default()
            },
            server_share: Some(change.server_share),
            no_wait,
            ..SplitArgs::default()
        };
        run_blocking(split(&args, &files))?.map(drop)
    }

    fn finish(&self, config: &Path, no_wait: bool) -> Result {
        let args = SplitArgs {
            yes: true,
            no_wait,
            ..SplitArgs::default()
        };
        run_blocking(finish(&args, &SplitFiles::lock(config)?))?.map(drop)
    }

    fn is_finished(&self, config: &Path) -> Result<bool> {
        let journal = SplitFiles::lock(config)?.load_journal().map_err(|error| {
            error.remedy_is("repair or remove that file; the members can stand in for it")
        })?;
        Ok(journal.is_some_and(|it| it.is_finished))
    }
}

/// Begins or resumes a split, and replaces the configuration. Returns the split's hash.
async fn split(args: &SplitArgs, files: &SplitFiles) -> Result<Hash> {
    let mut journal = begin_or_resume(args, files).await?;
    let hash = journal.order.hash();
    if journal.readies.is_empty() {
        for line in journal.describe() {
            print_progress(&line);
        }
        distribute_shares(&SplitProgress { args, hash }, &mut journal, files).await?;
    }
    files.replace_config(&mut journal).map(|()| hash)
}

/// Runs the rounds until every member has its threshold share.
async fn distribute_shares(
    progress: &SplitProgress<'_>,
    journal: &mut SplitJournal,
    files: &SplitFiles,
) -> Result {
    let coordinator =
        SplitCoordinator::new(files.connect(&journal.members)?, journal.order.clone())?;
    if journal.dealings.is_empty() {
        (journal.openings, journal.dealings) =
            progress.poll(async || coordinator.deal().await).await?;
        files.save(journal)?;
    }

    let synced = progress.sync(&coordinator).await?;
    let (openings, dealings) = (&journal.openings, &journal.dealings);
    journal.readies = progress
        .poll(async || coordinator.deliver(openings, dealings, &synced).await)
        .await?;
    files.save(journal)
}

async fn begin_or_resume(args: &SplitArgs, files: &SplitFiles) -> Result<SplitJournal> {
    let before = match files.load_journal() {
        Err(_) if args.restart => None,
        read => read?,
    };
    let journal = match before {
        Some(journal) if !journal.is_written && !args.restart => journal,
        before => return begin(args, files, before).await,
    };

    // Once all members have their threshold shares, the configuration may be the new one already, and the flags would
    // mean something else.
    let is_the_same = || SplitDraft::new(args, files).map(|draft| draft.matches_journal(&journal));
    if !journal.readies.is_empty() || args.wish == GroupChangeArgs::default() || is_the_same()? {
        return Ok(journal);
    }

    Err(
        conflict("a key split with different members or a different threshold is in progress").remedy_is(
            "run `dta request split` without options to resume it, or pass --restart to abandon it",
        ),
    )
}

async fn begin(
    args: &SplitArgs,
    files: &SplitFiles,
    before: Option<SplitJournal>,
) -> Result<SplitJournal> {
    let last_created = before.as_ref().map(|journal| journal.order.created);
    let last = before.and_then(|journal| {
        if journal.is_written {
            Some(Box::new(journal))
        } else {
            journal.last
        }
    });

    let draft = SplitDraft::new(args, files)?;
    // The command that resumes a split would otherwise begin another, if it is run once too often.
    if !args.restart
        && draft.is_renewal(&args.wish)
        && last.as_ref().is_some_and(|last| !last.is_finished)
    {
        return Err(conflict("the last split has written the configuration, but is not finished")
            .remedy_is("run `dta request split --finish`; to renew the threshold shares anyway, pass --restart"));
    }

    let journal = SplitJournal {
        last,
        ..draft.into_journal(files, last_created).await?
    };
    files.save(&journal)?;
    Ok(journal)
}
