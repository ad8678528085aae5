//! `dta request split`: spreads the customer's key over a group of D-TAs, of which any t parties serve.
//!
//! `draft` turns the flags into an order, `rounds` carries the messages between the members, and `journal` keeps them
//! on disk. Each round is saved before the next begins, so the command can be killed and run again. `finish` has
//! the old keys wiped.

mod draft;
mod finish;
mod journal;
mod rounds;

use std::path::PathBuf;

use base::Result;
use base::error::conflict;
use cli_support::fingerprint;
use cli_support::output::is_json;
use cli_support::terminal_io::{self, print_wrapped};
use serde_json::json;

use self::draft::SplitDraft;
use self::finish::UnfinishedSplit;
use self::journal::{SplitFiles, SplitJournal};
use self::rounds::{ConfiguredMembers, SplitCoordinator};
use super::json_errors::print_json;
use super::run_blocking;

/// Spread your key over a group of D-TAs, so that any t parties serve. Devices and the server share stay valid.
///
/// It prints 24 words. Read them to each member's operator, who runs `dta customer join`. It then waits for them, and
/// rewrites the configuration. Give the new file to your servers, and run it again with --finish.
///
/// Without options it renews the parts of a group, or resumes a split that was interrupted.
#[derive(Debug, clap::Args)]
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
    /// No device is enrolled under this key yet. A first split needs this or --server-share.
    #[arg(long, conflicts_with = "server_share")]
    new: bool,
    /// The server share that your servers use. It proves that the configuration pins the key of your devices.
    #[arg(long, value_name = "FILE")]
    server_share: Option<PathBuf>,
    /// Begin a new split, even if the last one is under way or not finished.
    #[arg(long)]
    restart: bool,
    /// Have every member wipe its keys from before the last split. The old configuration then stops working. At a
    /// terminal, it asks first if one of them was used in the last 24 hours.
    #[arg(long, conflicts_with_all = ["GroupChangeArgs", "new", "server_share", "restart"])]
    finish: bool,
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
    /// How many parties are needed, at least 2. That many can impersonate your users [default: as now; a first
    /// split asks at a terminal].
    #[arg(long, value_name = "NUMBER")]
    threshold: Option<u8>,
    /// Add a party: its operator's answer, or its `[[dta]]` section; may be repeated.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    add: Vec<PathBuf>,
    /// Add another machine to the party of D-TA NAME; may be repeated.
    #[arg(long, value_name = "NAME=FILE", value_parser = parse_name_and_file)]
    second: Vec<(String, PathBuf)>,
    /// Leave this member out; may be repeated.
    #[arg(long, value_name = "NAME")]
    remove: Vec<String>,
    /// A member that hands on its part, and so needs its holders; repeat for each [default: the first t parties].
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
    match args.finish {
        true => run_blocking(finish(args, &files))?,
        false => run_blocking(split(args, &files))?,
    }
}

async fn split(args: &SplitArgs, files: &SplitFiles) -> Result {
    let mut journal = begin_or_resume(args, files).await?;
    let hash = journal.order.hash();
    if journal.readies.is_empty() {
        for line in journal.describe() {
            args.print_progress(&line);
        }
        SplitCoordinator::new(
            args,
            journal.order.clone(),
            ConfiguredMembers::connect(files.parse(&journal.members)?, files)?,
        )?
        .distribute_shares(&mut journal, files)
        .await?;
    }

    files.replace_config(&mut journal)?;
    if is_json() {
        return print_json(
            &json!({ "split": hash, "words": fingerprint::from_hash(&hash.0), "state": "written" }),
        );
    }

    let next = format!(
        "Wrote {}. Give it to your servers, and reload them. Until `dta request split --finish`, {} works too.",
        cli_support::customer_config(args.config.as_deref()).display(),
        files.old_config_path().display()
    );
    print_wrapped("", &next);
    Ok(())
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
    let is_the_same = || {
        SplitDraft::new(args, files).map(|draft| draft.matches_journal(&journal, &args.wish.dealer))
    };
    if !journal.readies.is_empty() || args.wish == GroupChangeArgs::default() || is_the_same()? {
        return Ok(journal);
    }

    Err(
        conflict("a split with other members or another threshold is under way").remedy_is(
            "run `dta request split` without options to resume it, or pass --restart to give it up",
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
            .remedy_is("run `dta request split --finish`; to renew the parts all the same, pass --restart"));
    }

    let journal = SplitJournal {
        last,
        ..draft.into_journal(args, files, last_created).await?
    };
    files.save(&journal)?;
    Ok(journal)
}

async fn finish(args: &SplitArgs, files: &SplitFiles) -> Result {
    let config = files.parse(&files.read()?)?;
    // The members can stand in for a journal that is lost or damaged.
    let mut newest = files.load_journal().unwrap_or_default();
    let finish = UnfinishedSplit::load(
        newest.as_mut().and_then(SplitJournal::last_written),
        config,
        files,
    )
    .await?;
    let hash = finish.order.hash();
    let old_keys = finish.run(args).await?;

    if let Some(journal) = &mut newest
        && let Some(written) = journal
            .last_written()
            .filter(|written| written.order.hash() == hash)
    {
        written.is_finished = true;
        files.save(journal)?;
    }

    if is_json() {
        return print_json(&json!({ "split": hash, "state": "finished", "wiped": old_keys }));
    }
    print_wrapped(
        "",
        &format!(
            "The split is finished, and {} no longer works.",
            files.old_config_path().display()
        ),
    );
    Ok(())
}

impl SplitArgs {
    /// Prints a line for the person who waits.
    fn print_progress(&self, line: &str) {
        match is_json() {
            true => terminal_io::print_stderr(&format!("{line}\n")),
            false => println!("{line}"),
        }
    }
}
