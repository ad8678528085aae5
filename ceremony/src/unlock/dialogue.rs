//! `dta unlock` without flags: explains the request, and lets the holder pick a key and a share from a list.

use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use cli_support::console::{self, Needed, Quiet, print_wrapped};
use cli_support::socket::{SocketArgs, manifest_chain};
use operator_protocol::operator::{AuthorityState, StatusReport};
use quorum::{Collector, Holder, ManifestChain};

use super::command::UnlockArgs;
use super::search;
use crate::keys::sharefile::OpenedShare;
use crate::keys::{HolderSecrets, paper};
use crate::terminal::{Brought, Judgement, PrompterError, prompts, screens};

const FILES: Needed = Needed {
    what: "a holder's key and share",
    instead: "pass --holder-key, and --share or --paper; or run it on a terminal",
};

/// The most choices that are offered, which keeps the list to one screen.
const MOST_OFFERED: usize = 16;

/// Asks for whatever the command line does not name, until a key and its share are open.
pub(super) fn hold(args: &UnlockArgs) -> Result<(PathBuf, Brought)> {
    FILES.check()?;
    args.source.look_at()?;

    let (status, chain) = sealed(&args.socket)?;
    let dialogue = Dialogue {
        chain,
        status,
        files: search::files([]),
    };

    let _quiet = Quiet::begin();
    dialogue.introduce();
    let (path, key) = match &args.holder_key {
        Some(path) => (
            path.clone(),
            screens::open_key(path, args.passphrase_file.as_deref())?,
        ),
        None => dialogue.key()?,
    };

    let share = match args.source.is_named() {
        true => args.source.open(&key)?,
        false => dialogue.share(&key)?,
    };
    Ok((path, Brought { key, share }))
}

/// The authority's status and manifests, if it needs shares.
pub(super) fn sealed(socket: &SocketArgs) -> Result<(StatusReport, ManifestChain)> {
    let status = socket.status()?;
    let chain = manifest_chain(socket)?;
    if status.state == AuthorityState::Unlocked {
        let done = format!("{} is already unlocked", chain.current().authority);
        return Err(Error::new(Exit::Conflict, done).remedy_is("nobody else is needed"));
    }
    Ok((status, chain))
}

struct Dialogue {
    chain: ManifestChain,
    status: StatusReport,
    files: search::Found,
}

impl Dialogue {
    fn introduce(&self) {
        let manifest = self.chain.current();
        let why = "is sealed, as after every start and every `dta lock`. It issues nothing until";
        print_wrapped(
            "",
            &format!(
                "The D-TA {} {why} {} holders have given their shares.",
                manifest.authority,
                manifest.unlock.threshold()
            ),
        );

        for holder in manifest.unlock.roster() {
            console::say(&format!(
                "  {}{}",
                holder.name,
                if self.has_come(holder) { " (done)" } else { "" }
            ));
        }
        console::say("");
    }

    fn has_come(&self, holder: &Holder) -> bool {
        self.status
            .accepted
            .iter()
            .any(|share| share.index == holder.index.get())
    }

    fn awaited(&self, key: &HolderSecrets) -> Result<&Holder, PrompterError> {
        let why = match self
            .chain
            .current()
            .unlock
            .holder_by_key(&key.public().sign_key)
        {
            Some(holder) if !self.has_come(holder) => return Ok(holder),
            Some(_) => "that holder's share was already accepted",
            None => "it is not one of this D-TA's unlock keys",
        };
        Err(PrompterError::NotAwaited {
            have: key.name().clone(),
            why: why.to_owned(),
        })
    }

    fn key(&self) -> Result<(PathBuf, HolderSecrets), PrompterError> {
        let roster = self.chain.current().unlock.roster();
        let is_awaited = |file: &Path| {
            roster.iter().any(|holder| {
                !self.has_come(holder)
                    && file
                        .file_stem()
                        .is_some_and(|stem| stem == holder.name.as_str())
            })
        };
        let mut offered: Vec<_> = self.files.ending_in("holder").collect();
        offered.sort_by_key(|file| !is_awaited(file));

        loop {
            let path = PathBuf::from(choose("Key file", &offered)?);
            if let Some(key) = screens::open_named_key(&path)?
                && screens::forgive(self.awaited(&key))?.is_some()
            {
                return Ok((path, key));
            }
        }
    }

    fn share(&self, key: &HolderSecrets) -> Result<OpenedShare, PrompterError> {
        let own = (
            self.chain.current().unlock.set_id(),
            self.awaited(key)?.index,
        );
        let place = |file: &Path| paper::place_of(file).map(|name| (name.set_id, name.index));
        // A renamed file may still be the right one.
        let mut offered: Vec<_> = self
            .files
            .ending_in("share")
            .filter(|file| place(file).is_none_or(|place| place == own))
            .collect();
        offered.sort_by_key(|file| place(file).is_none());

        loop {
            let answer = choose("Share file, or paper", &offered)?;
            if let Some(share) = screens::forgive(prompts::open_answer(&answer, key))? {
                match Judgement::of(&mut Collector::new(&self.chain), key, &share) {
                    judgement if judgement.is_accepted() => return Ok(share),
                    judgement => screens::print_judgement(&judgement),
                }
            }
        }
    }
}

/// Lets the holder pick a listed file by number, or type something else.
pub(crate) fn choose(what: &str, offered: &[&Path]) -> Result<String, PrompterError> {
    for (number, file) in (1..=MOST_OFFERED).zip(offered) {
        // Like the prompt, this goes to standard error. Standard output may carry an answer.
        console::note(&format!("  {number:>2}  {}\n", file.display()));
    }

    let prompt = match offered {
        [] => format!("{what} (none was found; type its path): "),
        _ => format!("{what} (a number or a path) [1]: "),
    };

    loop {
        let typed = console::ask_path(&prompt, FILES)?;
        let number = if typed.is_empty() {
            Some(1)
        } else {
            typed.parse::<usize>().ok()
        };
        match number.and_then(|number| offered.get(number.checked_sub(1)?)) {
            Some(file) => return Ok(file.display().to_string()),
            None if typed.is_empty() => {}
            None => return Ok(typed),
        }
    }
}
