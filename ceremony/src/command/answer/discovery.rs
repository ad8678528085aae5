//! The files that `dta answer` finds by itself, so that a holder needs no flag.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{error_chain, refused};
use cli_support::terminal_io::{self, RequiredInput};
use holder::RequestToHolder;
use quorum::{Holder, ManifestChain};

use super::AnswerArgs;
use crate::cli::plan_file::PlanFile;
use crate::keys::{HolderSecrets, paper, sharefile};
use crate::terminal::HolderTurn;
use crate::unlock::fetch_request::eprint_wrapped;
use crate::unlock::file_search::{self, FileSearchResults, is_named_for};
use crate::unlock::interactive::choose;

pub(super) const KEY_FILE: RequiredInput = RequiredInput {
    what: "your key file",
    remedy: "pass --holder-key, or run it on a terminal",
};

/// Lets a holder at a terminal pick the files that these requests need, and that the command line leaves out.
pub(super) fn pick_missing_files(args: &mut AnswerArgs, requests: &[&RequestToHolder]) -> Result {
    if args.turn() != HolderTurn::AtTerminal {
        return Ok(());
    }
    let found = search_near(args);

    // Whoever names the key file for a reshare, and no share, answers as a new holder only.
    let is_guided = args.holder_key.is_none();
    if is_guided {
        args.holder_key = Some(pick_key(&found, requests)?);
    }

    if args.share.is_empty() && args.paper.is_empty() {
        for request in requests {
            match request {
                RequestToHolder::Share(_) => pick_share(args, &found, request.chain())?,
                RequestToHolder::Reshare(_) if is_guided => {
                    pick_old_share(args, &found, request.chain())?
                }
                RequestToHolder::Reshare(_)
                | RequestToHolder::Hsms(..)
                | RequestToHolder::Split(_) => {}
            }
        }
    }

    if args.plan.is_empty() {
        for _ in requests.iter().filter_map(|request| request.change()) {
            args.plan.push(pick_plan(&found)?);
        }
    }

    if is_guided && args.out.is_none() {
        args.out = Some(match requests {
            [only] if args.requests.len() == 1 => unused_answer_name(only, args.key_file()),
            _ => PathBuf::from("."),
        });
    }
    Ok(())
}

/// Holders keep their files together, so the folders of the files that they have named come first.
fn search_near(args: &AnswerArgs) -> FileSearchResults {
    let named = args.holder_key.iter().chain(&args.requests);
    file_search::find_files(named.filter_map(|file| file.parent()))
}

fn pick_key(found: &FileSearchResults, requests: &[&RequestToHolder]) -> Result<PathBuf> {
    let is_asked = |file: &Path| {
        requests
            .iter()
            .any(|one| holder_of_key_file(file, one.chain()).is_some())
    };
    let mut offered = Vec::from_iter(found.with_extension("holder"));
    offered.sort_by_key(|file| !is_asked(file));

    let precheck = |file: &Path| Ok(HolderSecrets::check_path(file)?);
    Ok(pick("Key file", &offered, &[], precheck)?.into())
}

/// Asks until the answer is one of these words, or a file that `precheck` accepts.
fn pick(
    what: &str,
    offered: &[&Path],
    words: &[&str],
    precheck: fn(&Path) -> Result,
) -> Result<String> {
    loop {
        let answer = choose(what, offered)?;
        if let Some(word) = words.iter().find(|word| word.eq_ignore_ascii_case(&answer)) {
            return Ok((*word).to_owned());
        }

        match precheck(Path::new(&answer)) {
            Ok(()) => return Ok(answer),
            Err(error) => terminal_io::print_error(&error_chain(&error), error.remedy()),
        }
    }
}

fn precheck_share(file: &Path) -> Result {
    Ok(sharefile::inspect(file).map(drop)?)
}

fn precheck_plan(file: &Path) -> Result {
    let not_a_plan = |_| {
        refused(format!("{} is not a plan", file.display()))
            .remedy_is("choose the plan that you were sent before the request")
    };
    operator_protocol::plan::parse_any_plan(&PlanFile::read(file)?.text)
        .map(drop)
        .map_err(not_a_plan)
}

fn pick_share(args: &mut AnswerArgs, found: &FileSearchResults, chain: &ManifestChain) -> Result {
    let offered = shares_for(args, found, chain);
    let answer = pick("Share file, or paper", &offered, &["paper"], precheck_share)?;
    use_share(args, answer);
    Ok(())
}

/// Asks a current holder for the old share. A new holder has none, and is not asked.
fn pick_old_share(
    args: &mut AnswerArgs,
    found: &FileSearchResults,
    chain: &ManifestChain,
) -> Result {
    let offered = shares_for(args, found, chain);
    let seems_old = holder_of_key_file(args.key_file(), chain).is_some()
        || offered.iter().any(|file| is_named_for(file, chain, None));
    if !seems_old {
        return Ok(());
    }

    eprint_wrapped("You consent with your old share. If you have none, type none.")?;
    let answer = pick(
        "Old share file, or paper",
        &offered,
        &["paper", "none"],
        precheck_share,
    )?;
    if answer != "none" {
        use_share(args, answer);
    }
    Ok(())
}

fn use_share(args: &mut AnswerArgs, answer: String) {
    if answer == "paper" {
        args.paper.push("-".into());
    } else {
        args.share.push(answer.into());
    }
}

/// The shares that are named for this holder and this set, and then those that somebody has renamed.
fn shares_for<'f>(
    args: &AnswerArgs,
    found: &'f FileSearchResults,
    chain: &ManifestChain,
) -> Vec<&'f Path> {
    let own = holder_of_key_file(args.key_file(), chain);
    let is_renamed = |file: &Path| paper::parse_path(file).is_none();

    let files = found.with_extension("share");
    let mut offered =
        Vec::from_iter(files.filter(|file| is_renamed(file) || is_named_for(file, chain, own)));
    offered.sort_by_key(|file| is_renamed(file));
    offered
}

/// The holder picks the plan. The tool does not look for the one that matches the request, which would prove nothing.
fn pick_plan(found: &FileSearchResults) -> Result<PathBuf> {
    let is_plan = |file: &&Path| precheck_plan(file).is_ok();
    let offered = Vec::from_iter(found.with_extension("toml").filter(is_plan));
    Ok(pick("The plan that you reviewed", &offered, &[], precheck_plan)?.into())
}

/// The current holder after whom a key file is named.
fn holder_of_key_file<'c>(key_file: &Path, chain: &'c ManifestChain) -> Option<&'c Holder> {
    let name = key_file.file_stem()?;
    let roster = chain.current().unlock.roster();
    roster.iter().find(|holder| name == holder.name.as_str())
}

/// `east-unlock-1a2b3c4d-alice.txt` in the current directory, with a number if the holder answers once more.
fn unused_answer_name(request: &RequestToHolder, key_file: &Path) -> PathBuf {
    let holder = key_file.file_stem().unwrap_or_default().to_string_lossy();
    let stem = format!("{}-{holder}", request.answer_stem());

    let numbered = (2..).map(|number| format!("{stem}-{number}.txt"));
    let mut names = std::iter::once(format!("{stem}.txt"))
        .chain(numbered)
        .map(PathBuf::from);
    names
        .find(|name| name.symlink_metadata().is_err())
        .expect("the numbers do not end")
}
