//! Reads a holder's share and its PIN. The share comes from a file, a page of words or the keyboard.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use base::{Error, ExitKind, Result};
use cli_support::confirmation::{Question, confirm};
use cli_support::operator_client::share_refused;
use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::transcript::StepRecord;
use quorum::{ManifestChain, SetId, Timestamp};

use super::dealt_shares::{OWN_COPY_REMEDY, warn_if_ceremonys_copy};
use crate::keys::HolderSecrets;
use crate::keys::paper::{self, PaperShare};
use crate::keys::share_pin::SharePin;
use crate::keys::sharefile::{
    self, DecryptedShare, ShareFileContents, ShareFileError, ShareFileLabel,
};
use crate::terminal::keyboard::SharedKeyboard;
use crate::terminal::{
    EchoTarget, HolderTurn, NamedHolderFiles, PrompterError, ScriptedPrompter, ShareInputError,
    prompts, screens,
};

/// The share, as a file or on paper.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct HolderShareArgs {
    /// The share file.
    #[arg(long, value_name = "FILE", required_unless_present = "paper")]
    share: Option<PathBuf>,
    /// Use a paper share instead: a file with its words or its scanned QR code, or `-` to type the words.
    #[arg(long, value_name = "FILE", conflicts_with = "share")]
    paper: Option<PathBuf>,
    /// Take the PIN of this copy from the first line of this file.
    #[arg(long, value_name = "FILE")]
    pin_file: Option<PathBuf>,
}

impl HolderShareArgs {
    /// The shares of `given`, then its pages. A single PIN file is for all of them.
    pub(crate) fn all_from(given: &HolderFiles<'_>) -> Vec<Self> {
        let files = given.shares.iter().map(|file| (Some(file.clone()), None));
        let pages = given.pages.iter().map(|page| (None, Some(page.clone())));
        let mut pin_files = given.pin_files.iter().cycle().cloned();
        let one = |(share, paper)| Self {
            share,
            paper,
            pin_file: pin_files.next(),
        };
        files.chain(pages).map(one).collect()
    }

    /// The share file or the page.
    pub(crate) fn path(&self) -> &Path {
        let path = self.share.as_deref().or(self.paper.as_deref());
        path.expect("clap asks for --share or --paper")
    }

    pub(crate) fn is_named(&self) -> bool {
        self.share.is_some() || self.paper.is_some()
    }

    /// The label from the file name, for naming another copy of this share.
    pub(crate) fn label(&self, set_id: SetId) -> ShareFileLabel {
        let file = self.share.as_ref().or(self.paper.as_ref());
        file.map(|file| ShareFileLabel::from_path(file, set_id))
            .unwrap_or_default()
    }

    /// The share file, if it is not on paper.
    pub(crate) fn file(&self) -> Option<&Path> {
        self.share.as_deref()
    }

    /// The error for this share, which cannot be opened. The D-TA's manifests, if `chain` can get them, tell whose share
    /// its file is named for.
    pub(crate) fn unusable_error(
        &self,
        error: ShareInputError,
        chain: impl FnOnce() -> Option<ManifestChain>,
    ) -> Error {
        let Some(verdict) = error.verdict() else {
            return error.into();
        };

        let mut why = error.to_string();
        if let ShareInputError::Share(ShareFileError::NotForThisHolder { .. }) = error
            && let Some(name) = self.file().and_then(paper::parse_path)
            && let Some(chain) = chain()
            && let Some((_, set)) = chain.find_set(&name.set_id)
            && let Some(owner) = set.holder(name.index)
        {
            why += &format!("; its file name suggests that it belongs to {}", owner.name);
        }
        share_refused(verdict, why).with_remedy(error.remedy())
    }

    /// Checks what needs no key, so that nobody types a passphrase for nothing.
    pub(crate) fn precheck(&self) -> Result<(), ShareInputError> {
        let given = HolderFiles {
            shares: self.share.as_slice(),
            pages: self.paper.as_slice(),
            pin_files: self.pin_file.as_slice(),
            ..HolderFiles::default()
        };
        given.precheck()
    }

    /// Decrypts the share with its holder's key, and its PIN if there is one.
    pub(crate) fn open(&self, holder: &HolderSecrets) -> Result<DecryptedShare, ShareInputError> {
        self.with_pin(self.decrypt(holder)?)
    }

    /// Decrypts the share with its holder's key. The result may still need a PIN.
    pub(crate) fn decrypt(
        &self,
        holder: &HolderSecrets,
    ) -> Result<ShareFileContents, ShareInputError> {
        match &self.paper {
            Some(page) => Ok(read_page(page)?.decrypt(holder)?),
            None => Ok(sharefile::decrypt_file(self.path(), holder)?),
        }
    }

    /// Finishes decrypting a share, with its PIN if it has one.
    pub(crate) fn with_pin(
        &self,
        decrypted: ShareFileContents,
    ) -> Result<DecryptedShare, ShareInputError> {
        prompts::open_share(decrypted, self.pin_file.as_deref())
    }
}

/// Reads a page from a file, or from the keyboard for `-`.
pub(crate) fn read_page(path: &Path) -> Result<PaperShare, ShareInputError> {
    if path == Path::new("-") {
        return prompts::type_page();
    }
    Ok(paper::read(path)?)
}

/// The files of the holders present, as passed on the command line.
#[derive(Default)]
pub(crate) struct HolderFiles<'a> {
    pub(crate) shares: &'a [PathBuf],
    pub(crate) pages: &'a [PathBuf],
    pub(crate) pin_files: &'a [PathBuf],
    pub(crate) holder_keys: &'a [PathBuf],
    pub(crate) passphrase_files: &'a [PathBuf],
}

impl HolderFiles<'_> {
    /// How these holders agree.
    pub(crate) fn turn(&self, echo: EchoTarget) -> HolderTurn {
        HolderTurn::new(!self.passphrase_files.is_empty(), echo)
    }

    /// Whether these holders are asked at the terminal.
    pub(crate) fn is_interactive(&self) -> bool {
        self.turn(EchoTarget::Nowhere) == HolderTurn::AtTerminal
    }

    /// Whether no key and no share is named.
    pub(crate) fn is_empty(&self) -> bool {
        self.holder_keys.is_empty() && self.shares.is_empty() && self.pages.is_empty()
    }

    /// For a drill: asks about each share that may be the ceremony's copy, unless `--own-copy` `is_given`.
    pub(crate) fn ensure_own_copies(&self, is_given: bool) -> Result {
        for share in self.shares.iter().chain(self.pages) {
            if !is_given && warn_if_ceremonys_copy(share) {
                confirm(false, Question::DrillOwnCopy, OWN_COPY_REMEDY)?;
            }
        }
        Ok(())
    }

    fn check_pairs(&self) -> Result {
        let shares = self.shares.len();
        let pins = self.pin_files.len();

        // PIN files are matched by position, so a missing one would shift the others to the wrong shares.
        if [0, shares, shares + self.pages.len()].contains(&pins) {
            return Ok(());
        }

        let message = format!(
            "the number of --share flags ({shares}) does not match the number of --pin-file flags ({pins})"
        );
        let remedy =
            "pass one --pin-file for each --share, then one for each --paper, in the same order";
        Err(Error::new(ExitKind::Usage, message).remedy_is(remedy))
    }

    /// Checks the shares, pages and PIN files as far as that needs no key. A pipe can be read only once, so it is left
    /// alone.
    fn precheck(&self) -> Result<(), ShareInputError> {
        let is_no_pipe = |path: &&PathBuf| {
            let found = path.metadata();
            !found.is_ok_and(|found| !found.is_file() && !found.is_dir())
        };

        for share in self.shares.iter().filter(is_no_pipe) {
            sharefile::inspect(share)?;
        }
        for page in self.pages.iter().filter(is_no_pipe) {
            if page != Path::new("-") {
                paper::read(page)?;
            }
        }
        for pin in self.pin_files.iter().filter(is_no_pipe) {
            SharePin::from_file(pin).map_err(ShareInputError::Pin)?;
        }
        Ok(())
    }
}

/// An opened share that has yet to be checked.
pub(crate) struct UncheckedShare<'a> {
    pub(crate) path: &'a Path,
    /// The holder's key that opened the share.
    pub(crate) key: &'a HolderSecrets,
    pub(crate) share: &'a DecryptedShare,
}

/// The decrypted keys and shares of a script.
#[derive(Default)]
pub(crate) struct HolderCredentials {
    pub(crate) keys: Vec<HolderSecrets>,
    /// Shares of the current set, each with the index of its holder's key.
    pub(crate) shares: Vec<(usize, DecryptedShare)>,
}

impl HolderCredentials {
    /// Opens all keys and shares before contacting an authority, so a mistake costs nothing. Each share is checked before
    /// the next is opened.
    pub(crate) fn gather(
        given: &HolderFiles<'_>,
        mut validate: impl FnMut(&UncheckedShare<'_>) -> Result,
    ) -> Result<Self> {
        given.check_pairs()?;
        if given.passphrase_files.is_empty() {
            given.precheck()?;
        }

        let mut pins = given.pin_files.iter().map(PathBuf::as_path);
        let keys = open_keys(given.holder_keys, given.passphrase_files)?;
        let mut present = Self {
            keys,
            shares: Vec::new(),
        };

        for path in given.shares {
            let pin = pins.next();
            let opened = present.open(path, pin, |key| Ok(sharefile::decrypt_file(path, key)?))?;
            validate(&present.offered(path, &opened))?;
            present.shares.push(opened);
        }

        for path in given.pages {
            let page = read_page(path)?;
            let pin = pins.next();
            let opened = present.open(path, pin, |key| Ok(page.decrypt(key)?))?;
            validate(&present.offered(path, &opened))?;
            present.shares.push(opened);
        }

        Ok(present)
    }

    fn offered<'a>(
        &'a self,
        path: &'a Path,
        opened: &'a (usize, DecryptedShare),
    ) -> UncheckedShare<'a> {
        let (at, share) = opened;
        UncheckedShare {
            path,
            key: &self.keys[*at],
            share,
        }
    }

    /// Opens the share at `path` with whichever key works.
    fn open(
        &self,
        path: &Path,
        pin_file: Option<&Path>,
        decrypt: impl Fn(&HolderSecrets) -> Result<ShareFileContents, ShareInputError>,
    ) -> Result<(usize, DecryptedShare)> {
        match prompts::try_keys(&self.keys, decrypt) {
            Ok((at, decrypted)) => return Ok((at, prompts::open_share(decrypted, pin_file)?)),
            Err(error) if error.is_for_another_key() || self.keys.is_empty() => {}
            Err(error) => return Err(error.into()),
        }
        Err(no_key_opens(path))
    }
}

fn no_key_opens(share: &Path) -> Error {
    let message = format!(
        "none of the keys you passed can decrypt {}",
        share.display()
    );
    Error::new(ExitKind::Refused, message)
        .remedy_is("pass --holder-key with the key of the share's holder")
}

/// A holder whose turn it is.
pub(crate) struct PresentHolder {
    pub(crate) key: HolderSecrets,
    /// The share that the holder brings, and its file.
    pub(crate) share: Option<(PathBuf, DecryptedShare)>,
}

/// The holders on the command line, one after another.
pub(crate) enum HolderQueue<'a> {
    /// A script's keys and shares, which are all decrypted. The holders with a share come first.
    Decrypted(VecDeque<PresentHolder>),
    /// Holders at the terminal. A key stays encrypted until its holder's turn.
    Waiting {
        key_files: &'a [PathBuf],
        are_several: bool,
        shares: Vec<UnclaimedShare<'a>>,
    },
}

/// A share on the command line whose holder has not come yet.
pub(crate) struct UnclaimedShare<'a> {
    path: &'a Path,
    page: Option<PaperShare>,
    pin_file: Option<&'a Path>,
}

impl<'a> HolderQueue<'a> {
    /// Decrypts a script's keys and shares at once. For holders at the terminal, runs only the checks that need no key.
    pub(crate) fn new(given: &HolderFiles<'a>) -> Result<Self> {
        if !given.is_interactive() {
            return Ok(Self::from_credentials(
                given,
                HolderCredentials::gather(given, |_| Ok(()))?,
            ));
        }

        given.check_pairs()?;
        given.precheck()?;
        precheck_keys(given.holder_keys)?;

        let mut pin_files = given.pin_files.iter().map(PathBuf::as_path);
        let files = given.shares.iter().map(|path| Ok((path, None)));
        let pages = given
            .pages
            .iter()
            .map(|path| Ok((path, Some(read_page(path)?))));
        let unclaimed = |read: Result<(&'a PathBuf, _)>| {
            read.map(|(path, page)| UnclaimedShare {
                path,
                page,
                pin_file: pin_files.next(),
            })
        };

        Ok(Self::Waiting {
            key_files: given.holder_keys,
            are_several: given.holder_keys.len() > 1,
            shares: files.chain(pages).map(unclaimed).collect::<Result<_>>()?,
        })
    }

    /// The holders whose files in `given` are open already.
    pub(crate) fn from_credentials(
        given: &HolderFiles<'_>,
        HolderCredentials { keys, shares }: HolderCredentials,
    ) -> Self {
        let without_share = (0..keys.len()).filter(|at| shares.iter().all(|(of, _)| of != at));
        let without_share: Vec<_> = without_share.map(|at| (at, None)).collect();

        let paths = given.shares.iter().chain(given.pages).cloned();
        let with_share = shares.into_iter().zip(paths);
        let with_share = with_share.map(|((at, share), path)| (at, Some((path, share))));

        let holder = |(at, share): (usize, _)| PresentHolder {
            key: keys[at].duplicate(),
            share,
        };
        Self::Decrypted(with_share.chain(without_share).map(holder).collect())
    }

    /// The owners of the keys that a script has passed. At a terminal, no key is open yet.
    pub(crate) fn key_owners(&self) -> Vec<ClaimedKeyOwner> {
        let Self::Decrypted(holders) = self else {
            return Vec::new();
        };
        let roles = holders
            .iter()
            .map(|holder| ClaimedKeyOwner::roles_of(holder.key.public()));
        roles.flatten().collect()
    }

    /// The next holder, or `None` when all have come.
    pub(crate) fn next_holder(
        &mut self,
        keyboard: &mut SharedKeyboard,
    ) -> Result<Option<PresentHolder>> {
        let (key_files, are_several, shares) = match self {
            Self::Decrypted(queue) => return Ok(queue.pop_front()),
            Self::Waiting {
                key_files,
                are_several,
                shares,
            } => (key_files, *are_several, shares),
        };

        let Some(key_file) = key_files.split_off_first() else {
            return shares
                .first()
                .map_or(Ok(None), |left| Err(no_key_opens(left.path)));
        };

        if are_several {
            keyboard.call("The next holder, please.")?;
        }
        let key = screens::open_key(key_file, None)?;
        keyboard.occupy();

        Ok(Some(PresentHolder {
            share: claim_share(shares, &key)?,
            key,
        }))
    }
}

/// Takes the first of the shares that is encrypted to this key, and decrypts it.
fn claim_share(
    shares: &mut Vec<UnclaimedShare<'_>>,
    key: &HolderSecrets,
) -> Result<Option<(PathBuf, DecryptedShare)>> {
    for (at, unclaimed) in shares.iter().enumerate() {
        let decrypted = match &unclaimed.page {
            Some(page) => page.decrypt(key).map_err(ShareInputError::from),
            None => sharefile::decrypt_file(unclaimed.path, key).map_err(ShareInputError::from),
        };
        if !decrypted
            .as_ref()
            .is_err_and(ShareInputError::is_for_another_key)
        {
            let UnclaimedShare { path, pin_file, .. } = shares.remove(at);
            return Ok(Some((
                path.to_owned(),
                prompts::open_share(decrypted?, pin_file)?,
            )));
        }
    }
    Ok(None)
}

/// The prompter for a command line that names keys.
pub(crate) type CommandLinePrompter = ScriptedPrompter<fn() -> Timestamp>;

/// Makes the prompter for these keys and old shares. Each share comes with the file of its PIN.
///
/// A script's files are opened before anything is created, so a wrong passphrase costs nothing.
pub(crate) fn command_line_prompter(
    named: NamedHolderFiles,
    passphrases: &[PathBuf],
    report: fn(&StepRecord, u32),
) -> Result<CommandLinePrompter> {
    let prompter = |keys| CommandLinePrompter::new(keys, screens::wall_clock, report);
    if HolderTurn::new(!passphrases.is_empty(), EchoTarget::Nowhere) == HolderTurn::AtTerminal {
        precheck_keys(&named.keys)?;
        return Ok(prompter(Vec::new()).with_keyboard(named));
    }

    let mut prompter = prompter(open_keys(&named.keys, passphrases)?);
    for (share, pin_file) in &named.shares {
        prompter.add_share(share, pin_file.as_deref())?;
    }
    Ok(prompter)
}

/// Refuses a key file that is missing or invalid, before any holder has had a turn.
pub(crate) fn precheck_keys(paths: &[PathBuf]) -> Result<(), PrompterError> {
    paths.iter().try_for_each(|path| {
        HolderSecrets::check_path(path).map_err(|source| PrompterError::Key {
            holder: path.display().to_string(),
            source,
        })
    })
}

/// Each of the `shares` with the file of its PIN. `given` has `SHARE=FILE` for those that have a PIN.
pub(crate) fn share_pins(
    shares: &[PathBuf],
    given: &[String],
) -> Result<Vec<(PathBuf, Option<PathBuf>)>> {
    let split = |text: &String| {
        let (share, pin) = text.split_once('=').unwrap_or((text, ""));
        let share = PathBuf::from(share);
        let pin = PathBuf::from(pin);
        if shares.contains(&share) && !pin.as_os_str().is_empty() {
            return Ok((share, pin));
        }
        let message = format!("--share-pin {text} does not match any --share file");
        Err(Error::new(ExitKind::Usage, message)
            .remedy_is("write SHARE=FILE, with SHARE exactly as you passed it to --share"))
    };
    let pins = given.iter().map(split).collect::<Result<Vec<_>>>()?;

    let with_pin = |share: &PathBuf| {
        let pin = pins.iter().find(|(of, _)| of == share);
        (share.clone(), pin.map(|(_, pin)| pin.clone()))
    };
    Ok(shares.iter().map(with_pin).collect())
}

/// Opens each key file with the matching passphrase file, or prompts for the passphrase. Never prompts if a key file is
/// missing.
pub(crate) fn open_keys(paths: &[PathBuf], passphrases: &[PathBuf]) -> Result<Vec<HolderSecrets>> {
    let keys = paths.len();
    let files = passphrases.len();
    if files != 0 && files != keys {
        let message = format!(
            "the number of --holder-key flags ({keys}) does not match the number of --passphrase-file flags ({files})"
        );
        let remedy = Some("pass one --passphrase-file for each --holder-key, in the same order");
        return Err(Error::new(ExitKind::Usage, message).with_remedy(remedy));
    }

    let open = |(at, path): (usize, &PathBuf)| {
        let passphrase = passphrases.get(at).map(PathBuf::as_path);
        Ok(screens::open_key(path, passphrase)?)
    };

    if let Some(missing) = paths.iter().enumerate().find(|(_, path)| !path.exists()) {
        open(missing)?;
    }
    paths.iter().enumerate().map(open).collect()
}
