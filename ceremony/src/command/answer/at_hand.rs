//! The files that `dta answer` finds by itself, so that a holder needs no flag.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::{causes, refused};
use cli_support::console::{self, Needed};
use holder::Request;
use quorum::{Holder, ManifestChain};

use super::AnswerArgs;
use crate::cli::plan_file::PlanFile;
use crate::keys::{HolderSecrets, paper, sharefile};
use crate::terminal::Turn;
use crate::unlock::asking::tell;
use crate::unlock::dialogue::choose;
use crate::unlock::search::{self, Found, is_named_for};

pub(super) const KEY_FILE: Needed = Needed {
    what: "your key file",
    instead: "pass --holder-key, or run it on a terminal",
};

/// Lets a holder at a terminal pick the files that these requests need, and that the command line leaves out.
pub(super) fn offer(args: &mut AnswerArgs, requests: &[&Request]) -> Result {
    if args.turn() != Turn::AtTerminal {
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
                Request::Share(_) => pick_share(args, &found, request.chain())?,
                Request::Reshare(_) if is_guided => pick_old_share(args, &found, request.chain())?,
                Request::Reshare(_) | Request::Hsms(..) | Request::Split(_) => {}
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
            [only] if args.requests.len() == 1 => free_name(only, args.key_file()),
            _ => PathBuf::from("."),
        });
    }
    Ok(())
}

/// Holders keep their files together, so the folders of the files that they have named come first.
fn search_near(args: &AnswerArgs) -> Found {
    let named = args.holder_key.iter().chain(&args.requests);
    search::files(named.filter_map(|file| file.parent()))
}

fn pick_key(found: &Found, requests: &[&Request]) -> Result<PathBuf> {
    let is_asked = |file: &Path| {
        requests
            .iter()
            .any(|one| slot_of(file, one.chain()).is_some())
    };
    let mut offered = Vec::from_iter(found.ending_in("holder"));
    offered.sort_by_key(|file| !is_asked(file));

    let look_at = |file: &Path| Ok(HolderSecrets::look_at(file)?);
    Ok(pick("Key file", &offered, &[], look_at)?.into())
}

/// Asks until the answer is one of these words, or a file that `look_at` accepts.
fn pick(
    what: &str,
    offered: &[&Path],
    words: &[&str],
    look_at: fn(&Path) -> Result,
) -> Result<String> {
    loop {
        let answer = choose(what, offered)?;
        if let Some(word) = words.iter().find(|word| word.eq_ignore_ascii_case(&answer)) {
            return Ok((*word).to_owned());
        }

        match look_at(Path::new(&answer)) {
            Ok(()) => return Ok(answer),
            Err(error) => console::complain(&causes(&error), error.remedy()),
        }
    }
}

fn look_at_share(file: &Path) -> Result {
    Ok(sharefile::look_at(file).map(drop)?)
}

fn look_at_plan(file: &Path) -> Result {
    let not_a_plan = |_| {
        refused(format!("{} is not a plan", file.display()))
            .remedy_is("choose the plan that you were sent before the request")
    };
    operator_protocol::plan::check_any(&PlanFile::read(file)?.text)
        .map(drop)
        .map_err(not_a_plan)
}

fn pick_share(args: &mut AnswerArgs, found: &Found, chain: &ManifestChain) -> Result {
    let offered = shares_for(args, found, chain);
    let answer = pick("Share file, or paper", &offered, &["paper"], look_at_share)?;
    use_share(args, answer);
    Ok(())
}

/// Asks a current holder for the old share. A new holder has none, and is not asked.
fn pick_old_share(args: &mut AnswerArgs, found: &Found, chain: &ManifestChain) -> Result {
    let offered = shares_for(args, found, chain);
    let seems_old = slot_of(args.key_file(), chain).is_some()
        || offered.iter().any(|file| is_named_for(file, chain, None));
    if !seems_old {
        return Ok(());
    }

    tell("You consent with your old share. If you have none, type none.")?;
    let answer = pick(
        "Old share file, or paper",
        &offered,
        &["paper", "none"],
        look_at_share,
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
fn shares_for<'f>(args: &AnswerArgs, found: &'f Found, chain: &ManifestChain) -> Vec<&'f Path> {
    let own = slot_of(args.key_file(), chain);
    let is_renamed = |file: &Path| paper::place_of(file).is_none();

    let files = found.ending_in("share");
    let mut offered =
        Vec::from_iter(files.filter(|file| is_renamed(file) || is_named_for(file, chain, own)));
    offered.sort_by_key(|file| is_renamed(file));
    offered
}

/// The holder picks the plan. The tool does not look for the one that matches the request, which would prove nothing.
fn pick_plan(found: &Found) -> Result<PathBuf> {
    let is_plan = |file: &&Path| look_at_plan(file).is_ok();
    let offered = Vec::from_iter(found.ending_in("toml").filter(is_plan));
    Ok(pick("The plan that you reviewed", &offered, &[], look_at_plan)?.into())
}

/// The current holder after whom a key file is named.
fn slot_of<'c>(key_file: &Path, chain: &'c ManifestChain) -> Option<&'c Holder> {
    let name = key_file.file_stem()?;
    let roster = chain.current().unlock.roster();
    roster.iter().find(|holder| name == holder.name.as_str())
}

/// `east-unlock-1a2b3c4d-alice.txt` in the current directory, with a number if the holder answers once more.
fn free_name(request: &Request, key_file: &Path) -> PathBuf {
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
