//! The files that `dta answer` finds by itself, so that a holder needs no flag.

use std::path::{Path, PathBuf};

use base::Result;
use cli_support::terminal_io::RequiredInput;
use holder::RequestToHolder;
use operator_protocol::session::SessionPurpose;

use super::{AnswerArgs, reviewed_plan};
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::HolderTurn;
use crate::terminal::holder_files::{ask_for_key, ask_for_share};
use crate::unlock::file_search::{self, FileSearchResults};

pub(super) const KEY_FILE: RequiredInput = RequiredInput {
    what: "your key file",
    remedy: "pass --holder-key, or run it on a terminal",
};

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
        let rosters = requests
            .iter()
            .flat_map(|it| it.chain().current().unlock.roster());
        let names = Vec::from_iter(rosters.map(|holder| holder.name.as_str()));
        let key = ask_for_key(&search_near(args), &names, &[])?.expect("no word ends the question");
        args.holder_key = key.file().map(Path::to_owned);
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
                let set = &request.chain().current().unlock;
                let is_drill = request.purpose() == SessionPurpose::Drill;
                // A share that does not fit may show that the request is forged, and the turn says so.
                shares.extend(ask_for_share(&found, &key, set, is_drill, |_| None)?);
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

pub(super) fn holds_a_share(key: &HolderSecrets, request: &RequestToHolder) -> bool {
    let set = &request.chain().current().unlock;
    set.holder_by_key(&key.public().sign_key).is_some()
}

/// Holders keep their files together, so the folders of the files that they have named come first.
fn search_near(args: &AnswerArgs) -> FileSearchResults {
    let named = args.holder_key.iter().chain(&args.requests);
    file_search::find_files(named.filter_map(|file| file.parent()))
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
