//! `dta unlock` without flags: explains the request, lets the holder pick a key, and finds the share.

use std::path::{Path, PathBuf};

use base::{Error, ExitKind, Result};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::terminal_io::{self, EchoOffGuard, RequiredInput, print_wrapped};
use operator_protocol::operator::{AuthorityState, StatusReport};
use quorum::{Holder, ManifestChain, ShareCollector};

use super::command::UnlockArgs;
use super::file_search;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::{PrompterError, ShareCheckOutcome, SuppliedShare, prompts, screens};

const FILES: RequiredInput = RequiredInput {
    what: "a holder's key and share",
    remedy: "pass --holder-key, and --share or --paper; or run it on a terminal. If the holders are elsewhere, pass \
             --remote-holders",
};

/// The most choices that are offered, which keeps the list to one screen.
const MAX_CHOICES: usize = 16;

/// Asks for whatever the command line does not name, until a key and its share are open.
pub(super) fn ask_for_key_and_share(args: &UnlockArgs) -> Result<(PathBuf, SuppliedShare)> {
    FILES.ensure_can_ask()?;
    args.source.precheck()?;

    let (status, chain) = ensure_sealed(&args.socket)?;
    let dialogue = UnlockDialogue { chain, status };

    let _quiet = EchoOffGuard::begin();
    dialogue.introduce();
    let (path, key) = match &args.holder_key {
        Some(path) => (
            path.clone(),
            screens::open_key(path, args.passphrase_file.as_deref())?,
        ),
        None => dialogue.ask_for_key()?,
    };

    let share = match args.source.is_named() {
        true => args.source.open(&key)?,
        false => dialogue.ask_for_share(&key)?,
    };
    Ok((path, SuppliedShare { key, share }))
}

/// The authority's status and manifests, if it needs shares.
pub(super) fn ensure_sealed(socket: &OperatorSocketArgs) -> Result<(StatusReport, ManifestChain)> {
    let status = socket.status()?;
    let chain = manifest_chain(socket)?;
    if status.state == AuthorityState::Unlocked {
        let done = format!("{} is already unlocked", chain.current().authority);
        return Err(Error::new(ExitKind::Conflict, done).remedy_is("no more shares are needed"));
    }
    Ok((status, chain))
}

struct UnlockDialogue {
    chain: ManifestChain,
    status: StatusReport,
}

impl UnlockDialogue {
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
            terminal_io::print_line(&format!(
                "  {}{}",
                holder.name,
                if self.has_answered(holder) {
                    " (done)"
                } else {
                    ""
                }
            ));
        }
        terminal_io::print_line("");
    }

    fn has_answered(&self, holder: &Holder) -> bool {
        self.status
            .accepted
            .iter()
            .any(|share| share.index == holder.index.get())
    }

    fn expected_holder(&self, key: &HolderSecrets) -> Result<&Holder, PrompterError> {
        let why = match self
            .chain
            .current()
            .unlock
            .holder_by_key(&key.public().sign_key)
        {
            Some(holder) if !self.has_answered(holder) => return Ok(holder),
            Some(_) => "that holder's share was already accepted",
            None => "it is not one of this D-TA's unlock keys",
        };
        Err(PrompterError::UnexpectedHolder {
            have: key.name().clone(),
            why: why.to_owned(),
        })
    }

    fn ask_for_key(&self) -> Result<(PathBuf, HolderSecrets), PrompterError> {
        let roster = self.chain.current().unlock.roster();
        let is_awaited = |file: &Path| {
            roster.iter().any(|holder| {
                !self.has_answered(holder)
                    && file
                        .file_stem()
                        .is_some_and(|stem| stem == holder.name.as_str())
            })
        };
        let found = file_search::find_files([]);
        let mut offered: Vec<_> = found.with_extension("holder").collect();
        offered.sort_by_key(|file| !is_awaited(file));

        loop {
            let path = PathBuf::from(choose("Key file", &offered, &[])?);
            if let Some(key) = screens::open_named_key(&path)?
                && screens::allow_retry(self.expected_holder(&key))?.is_some()
            {
                return Ok((path, key));
            }
        }
    }

    fn ask_for_share(&self, key: &HolderSecrets) -> Result<DecryptedShare, PrompterError> {
        self.expected_holder(key)?;
        let set = &self.chain.current().unlock;
        let found = file_search::find_files(key.file().and_then(Path::parent));
        let offered = found.shares_for(key, set);
        let mut identified = file_search::identify_share(&offered, key, set);

        loop {
            let answer = match identified.take() {
                Some(file) => prompts::announce_share(file),
                None => choose("Share file, or paper", &offered, &[prompts::ON_PAPER])?,
            };
            if let Some(share) = screens::allow_retry(prompts::open_answer(&answer, key))? {
                match ShareCheckOutcome::offer(&mut ShareCollector::new(&self.chain), key, &share) {
                    share_check if share_check.is_accepted() => return Ok(share),
                    share_check => screens::print_verdict(&share_check),
                }
            }
        }
    }
}

/// Lets the holder pick a listed file by number, or type the path of another, or one of these `words`.
pub(crate) fn choose(
    what: &str,
    offered: &[&Path],
    words: &[&str],
) -> Result<String, PrompterError> {
    for (number, file) in (1..=MAX_CHOICES).zip(offered) {
        // Like the prompt, this goes to standard error. Standard output may carry an answer.
        terminal_io::print_stderr(&format!("  {number:>2}  {}\n", file.display()));
    }

    let prompt = match offered {
        [] => format!("{what} (none was found; type its path): "),
        _ => format!("{what} (a number or a path) [1]: "),
    };

    loop {
        let typed = terminal_io::ask_path(&prompt, FILES)?;
        let number = if typed.is_empty() {
            Some(1)
        } else {
            typed.parse::<usize>().ok()
        };

        if let Some(file) = number.and_then(|number| offered.get(number.checked_sub(1)?)) {
            return Ok(file.display().to_string());
        }
        if let Some(word) = words.iter().find(|word| word.eq_ignore_ascii_case(&typed)) {
            return Ok((*word).to_owned());
        }
        if !typed.is_empty() && prompts::check_typed_path(&typed) {
            return Ok(typed);
        }
    }
}
