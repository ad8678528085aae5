//! The files that `dta answer` finds by itself, so that a holder needs no flag.

use std::path::{Path, PathBuf};

use base::Result;
use cli_support::terminal_io::{self, RequiredInput};
use holder::RequestToHolder;
use operator_protocol::session::SessionPurpose;
use quorum::{Holder, ManifestChain};

use super::{AnswerArgs, reviewed_plan};
use crate::cli::dealt_shares::{OWN_COPY_REMEDY, may_drill};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::{HolderTurn, prompts, screens};
use crate::unlock::fetch_request::eprint_wrapped;
use crate::unlock::file_search::{self, FileSearchResults, is_named_for};
use crate::unlock::interactive::choose;

pub(super) const KEY_FILE: RequiredInput = RequiredInput {
    what: "your key file",
    remedy: "pass --holder-key, or run it on a terminal",
};

/// What a current holder types to answer a reshare without the old share.
const NO_SHARE: &str = "none";

/// The key that a holder has opened at the terminal, and the shares that the command line does not name.
pub(super) struct OpenedFiles {
    pub(super) key: HolderSecrets,
    pub(super) shares: Vec<DecryptedShare>,
}

/// Whether a holder is at the terminal, and the command line leaves out a file that these requests need.
pub(super) fn is_needed(args: &AnswerArgs, requests: &[&RequestToHolder]) -> bool {
    let lacks_a_file = |request: &&RequestToHolder| match request {
        RequestToHolder::Share(_) => !names_a_share(args),
        RequestToHolder::Reshare(_) | RequestToHolder::Hsms(..) => args.plan.is_empty(),
        RequestToHolder::Split(_) => false,
    };
    args.turn() == HolderTurn::AtTerminal
        && (args.holder_key.is_none() || requests.iter().any(lacks_a_file))
}

/// Opens the holder's key and shares, and adds the key file, the plans and the answer's name to `args`.
pub(super) fn ask_for_files(
    args: &mut AnswerArgs,
    requests: &[&RequestToHolder],
) -> Result<OpenedFiles> {
    let names_the_key = args.holder_key.is_some();
    let key = if names_the_key {
        args.open_key()?
    } else {
        let (file, key) = ask_for_key(&search_near(args), requests)?;
        args.holder_key = Some(file);
        key
    };
    let found = search_near(args);

    let mut shares: Vec<DecryptedShare> = Vec::new();
    if !names_a_share(args) {
        // One share serves all requests of its D-TA, and only a drill cares which copy it is.
        let mut drills_first = requests.to_vec();
        drills_first.sort_by_key(|request| request.purpose() != SessionPurpose::Drill);

        for request in drills_first {
            let needs_share = match request {
                RequestToHolder::Share(_) => true,
                // Whoever names the key file for a reshare, and no share, answers as a new holder only.
                RequestToHolder::Reshare(_) => !names_the_key && holds_a_share(&key, request),
                RequestToHolder::Hsms(..) | RequestToHolder::Split(_) => false,
            };
            let authority = request.chain().authority_id();
            let is_open = shares
                .iter()
                .any(|it| it.share().header().genesis == authority);
            if needs_share && !is_open {
                shares.extend(ask_for_share(&found, &key, request)?);
            }
        }
    }

    if args.plan.is_empty() {
        for change in requests.iter().filter_map(|request| request.change()) {
            let plan = reviewed_plan::find_or_ask(args, &found, &key, change)?;
            args.plan.push(plan);
        }
    }

    if let [only] = requests
        && !names_the_key
        && args.out.is_none()
    {
        args.out = Some(unused_answer_name(only, args.key_file()));
    }
    Ok(OpenedFiles { key, shares })
}

fn names_a_share(args: &AnswerArgs) -> bool {
    !args.share.is_empty() || !args.paper.is_empty()
}

fn holds_a_share(key: &HolderSecrets, request: &RequestToHolder) -> bool {
    let set = &request.chain().current().unlock;
    set.holder_by_key(&key.public().sign_key).is_some()
}

/// Holders keep their files together, so the folders of the files that they have named come first.
fn search_near(args: &AnswerArgs) -> FileSearchResults {
    let named = args.holder_key.iter().chain(&args.requests);
    file_search::find_files(named.filter_map(|file| file.parent()))
}

fn ask_for_key(
    found: &FileSearchResults,
    requests: &[&RequestToHolder],
) -> Result<(PathBuf, HolderSecrets)> {
    let is_asked = |file: &Path| {
        requests
            .iter()
            .any(|one| holder_of_key_file(file, one.chain()).is_some())
    };
    let mut offered = Vec::from_iter(found.with_extension("holder"));
    offered.sort_by_key(|file| !is_asked(file));

    loop {
        let file = PathBuf::from(choose("Key file", &offered, &[])?);
        if let Some(key) = screens::open_named_key(&file)? {
            return Ok((file, key));
        }
    }
}

/// Opens the share that the request identifies. If there is none, or it does not open, the holder chooses one. `None`
/// if the holder answers a reshare without a share.
fn ask_for_share(
    found: &FileSearchResults,
    key: &HolderSecrets,
    request: &RequestToHolder,
) -> Result<Option<DecryptedShare>> {
    let set = &request.chain().current().unlock;
    let offered = found.shares_for(key, set);

    // A drill tests only the copy that it reads, so the holder chooses even between two files of the same name.
    let is_drill = request.purpose() == SessionPurpose::Drill;
    let copies = offered.iter().filter(|file| is_named_for(file, set, None));
    let has_choice = is_drill && copies.count() > 1;
    let mut identified = file_search::identify_share(&offered, key, set).filter(|_| !has_choice);

    loop {
        let answer = match identified.take() {
            Some(file) => prompts::announce_share(file),
            None if request.purpose() == SessionPurpose::Reshare => {
                eprint_wrapped("You consent with your old share. If you have lost it, type none.")?;
                let words = [prompts::ON_PAPER, NO_SHARE];
                choose("Old share file, or paper", &offered, &words)?
            }
            None => choose("Share file, or paper", &offered, &[prompts::ON_PAPER])?,
        };

        if answer == NO_SHARE {
            return Ok(None);
        }
        if is_drill && !may_drill(answer.as_ref())? {
            terminal_io::print_diagnostic("try: ", OWN_COPY_REMEDY);
        } else if let Some(share) = screens::allow_retry(prompts::open_answer(&answer, key))? {
            return Ok(Some(share));
        }
    }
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
