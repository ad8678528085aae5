//! Reads a holder's share and its PIN. The share comes from a file, a page of words or the keyboard.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use base::{Error, Exit, Result};
use operator_protocol::transcript::StepRecord;
use quorum::{SetId, Timestamp};

use super::dealt_shares::{BRING_OWN_COPY, may_drill};
use crate::keys::HolderSecrets;
use crate::keys::paper::{self, Page};
use crate::keys::pin::SharePin;
use crate::keys::sharefile::{self, OpenedShare, ShareLabel, Unsealed};
use crate::terminal::keyboard::Keyboard;
use crate::terminal::{AskError, Echo, KeysAtHand, Named, PrompterError, Turn, prompts, screens};

/// The share, as a file or on paper.
#[derive(Debug, clap::Args)]
#[group(skip)]
pub(crate) struct ShareArgs {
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

impl ShareArgs {
    /// The shares of `given`, then its pages. A single PIN file is for all of them.
    pub(crate) fn each_of(given: &Given<'_>) -> Vec<Self> {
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
    pub(crate) fn label(&self, set_id: SetId) -> ShareLabel {
        let file = self.share.as_ref().or(self.paper.as_ref());
        file.map(|file| ShareLabel::of(file, set_id))
            .unwrap_or_default()
    }

    /// The share file, if it is not on paper.
    pub(crate) fn file(&self) -> Option<&Path> {
        self.share.as_deref()
    }

    /// Checks what needs no key, so that nobody types a passphrase for nothing.
    pub(crate) fn look_at(&self) -> Result<(), AskError> {
        let given = Given {
            shares: self.share.as_slice(),
            pages: self.paper.as_slice(),
            pin_files: self.pin_file.as_slice(),
            ..Given::default()
        };
        given.look_at()
    }

    /// Decrypts the share with its holder's key, and its PIN if there is one.
    pub(crate) fn open(&self, holder: &HolderSecrets) -> Result<OpenedShare, AskError> {
        self.with_pin(self.unseal(holder)?)
    }

    /// Decrypts the share with its holder's key. The result may still need a PIN.
    pub(crate) fn unseal(&self, holder: &HolderSecrets) -> Result<Unsealed, AskError> {
        match &self.paper {
            Some(page) => Ok(read_page(page)?.unseal(holder)?),
            None => Ok(sharefile::unseal(self.path(), holder)?),
        }
    }

    /// Finishes decrypting a share, with its PIN if it has one.
    pub(crate) fn with_pin(&self, unsealed: Unsealed) -> Result<OpenedShare, AskError> {
        prompts::open_share(unsealed, self.pin_file.as_deref())
    }
}

/// Reads a page from a file, or from the keyboard for `-`.
pub(crate) fn read_page(path: &Path) -> Result<Page, AskError> {
    if path == Path::new("-") {
        return prompts::type_page();
    }
    Ok(paper::read(path)?)
}

/// The files of the holders present, as passed on the command line.
#[derive(Default)]
pub(crate) struct Given<'a> {
    pub(crate) shares: &'a [PathBuf],
    pub(crate) pages: &'a [PathBuf],
    pub(crate) pin_files: &'a [PathBuf],
    pub(crate) holder_keys: &'a [PathBuf],
    pub(crate) passphrase_files: &'a [PathBuf],
}

impl Given<'_> {
    /// How these holders agree.
    pub(crate) fn turn(&self, echo: Echo) -> Turn {
        Turn::of(!self.passphrase_files.is_empty(), echo)
    }

    /// For a drill: refuses a share that a person says is the machine's copy.
    pub(crate) fn expect_own_copies(&self) -> Result {
        for share in self.shares.iter().chain(self.pages) {
            if !may_drill(share, self.turn(Echo::Nowhere))? {
                let message = "a drill needs the holder's own copy; no share was given";
                return Err(Error::new(Exit::Refused, message).remedy_is(BRING_OWN_COPY));
            }
        }
        Ok(())
    }

    fn check_pairs(&self) -> Result {
        let shares = self.shares.len();
        let pins = self.pin_files.len();
        if [0, shares, shares + self.pages.len()].contains(&pins) {
            return Ok(());
        }

        let message = format!("{shares} --share and {pins} --pin-file do not pair up");
        let remedy =
            "pass one --pin-file for each --share, then one for each --paper, in the same order";
        Err(Error::new(Exit::Usage, message).remedy_is(remedy))
    }

    /// Checks the shares, pages and PIN files as far as that needs no key. A pipe can be read only once, so it is left
    /// alone.
    fn look_at(&self) -> Result<(), AskError> {
        let is_no_pipe = |path: &&PathBuf| {
            let found = path.metadata();
            !found.is_ok_and(|found| !found.is_file() && !found.is_dir())
        };

        for share in self.shares.iter().filter(is_no_pipe) {
            sharefile::look_at(share)?;
        }
        for page in self.pages.iter().filter(is_no_pipe) {
            if page != Path::new("-") {
                paper::read(page)?;
            }
        }
        for pin in self.pin_files.iter().filter(is_no_pipe) {
            SharePin::from_file(pin).map_err(AskError::Pin)?;
        }
        Ok(())
    }
}

/// An opened share that has yet to be checked.
pub(crate) struct Offered<'a> {
    pub(crate) path: &'a Path,
    /// The holder's key that opened the share.
    pub(crate) key: &'a HolderSecrets,
    pub(crate) share: &'a OpenedShare,
}

/// The decrypted keys and shares of a script, or of a single holder.
#[derive(Default)]
pub(crate) struct Gathered {
    pub(crate) keys: Vec<(PathBuf, HolderSecrets)>,
    /// Shares of the current set, each with the index of its holder's key.
    pub(crate) shares: Vec<(usize, OpenedShare)>,
}

impl Gathered {
    /// Opens all keys and shares before contacting an authority, so a mistake costs nothing.
    pub(crate) fn gather(given: &Given<'_>) -> Result<Self> {
        Self::gather_judged(given, |_| Ok(()))
    }

    /// Like `gather`, but checks each share before opening the next.
    pub(crate) fn gather_judged(
        given: &Given<'_>,
        mut judge: impl FnMut(&Offered<'_>) -> Result,
    ) -> Result<Self> {
        given.check_pairs()?;
        if given.passphrase_files.is_empty() {
            given.look_at()?;
        }

        let mut pins = given.pin_files.iter().map(PathBuf::as_path);
        let opened = open_keys(given.holder_keys, given.passphrase_files)?;
        let keys: Vec<_> = given.holder_keys.iter().cloned().zip(opened).collect();
        let mut present = Self {
            keys,
            shares: Vec::new(),
        };

        for path in given.shares {
            let pin = pins.next();
            let opened = present.open(path, pin, |key| Ok(sharefile::unseal(path, key)?))?;
            judge(&present.offered(path, &opened))?;
            present.shares.push(opened);
        }

        for path in given.pages {
            let page = read_page(path)?;
            let pin = pins.next();
            let opened = present.open(path, pin, |key| Ok(page.unseal(key)?))?;
            judge(&present.offered(path, &opened))?;
            present.shares.push(opened);
        }

        Ok(present)
    }

    fn offered<'a>(&'a self, path: &'a Path, opened: &'a (usize, OpenedShare)) -> Offered<'a> {
        let (at, share) = opened;
        Offered {
            path,
            key: &self.keys[*at].1,
            share,
        }
    }

    /// Opens the share at `path` with whichever key works.
    fn open(
        &self,
        path: &Path,
        pin_file: Option<&Path>,
        unseal: impl Fn(&HolderSecrets) -> Result<Unsealed, AskError>,
    ) -> Result<(usize, OpenedShare)> {
        match prompts::try_keys(self.keys.iter().map(|(_, key)| key), unseal) {
            Ok((at, unsealed)) => return Ok((at, prompts::open_share(unsealed, pin_file)?)),
            Err(error) if error.is_for_another_key() || self.keys.is_empty() => {}
            Err(error) => return Err(error.into()),
        }
        Err(no_key_opens(path))
    }
}

fn no_key_opens(share: &Path) -> Error {
    let message = format!("none of the keys you passed opens {}", share.display());
    Error::new(Exit::Refused, message)
        .remedy_is("pass --holder-key with the key of the share's holder")
}

/// A holder whose turn it is.
pub(crate) struct Arrival {
    pub(crate) key_file: PathBuf,
    pub(crate) key: HolderSecrets,
    /// The share that the holder brings, and its file.
    pub(crate) share: Option<(PathBuf, OpenedShare)>,
}

/// The holders on the command line, one after another.
pub(crate) enum Arrivals<'a> {
    /// A script's keys and shares, which are all decrypted. The holders with a share come first.
    Opened(VecDeque<Arrival>),
    /// Holders at the terminal. A key stays encrypted until its holder's turn.
    Waiting {
        key_files: &'a [PathBuf],
        are_several: bool,
        shares: Vec<Closed<'a>>,
    },
}

/// A share on the command line whose holder has not come yet.
pub(crate) struct Closed<'a> {
    path: &'a Path,
    page: Option<Page>,
    pin_file: Option<&'a Path>,
}

impl<'a> Arrivals<'a> {
    /// Decrypts a script's keys and shares at once. For holders at the terminal, runs only the checks that need no key.
    pub(crate) fn of(given: &Given<'a>) -> Result<Self> {
        if given.turn(Echo::Nowhere) != Turn::AtTerminal {
            return Ok(Self::opened(given, Gathered::gather(given)?));
        }

        given.check_pairs()?;
        given.look_at()?;
        look_at_keys(given.holder_keys)?;

        let mut pin_files = given.pin_files.iter().map(PathBuf::as_path);
        let files = given.shares.iter().map(|path| Ok((path, None)));
        let pages = given
            .pages
            .iter()
            .map(|path| Ok((path, Some(read_page(path)?))));
        let closed = |read: Result<(&'a PathBuf, _)>| {
            read.map(|(path, page)| Closed {
                path,
                page,
                pin_file: pin_files.next(),
            })
        };

        Ok(Self::Waiting {
            key_files: given.holder_keys,
            are_several: given.holder_keys.len() > 1,
            shares: files.chain(pages).map(closed).collect::<Result<_>>()?,
        })
    }

    /// The holders whose files in `given` are open already.
    pub(crate) fn opened(given: &Given<'_>, Gathered { keys, shares }: Gathered) -> Self {
        let without_share = (0..keys.len()).filter(|at| shares.iter().all(|(of, _)| of != at));
        let without_share: Vec<_> = without_share.map(|at| (at, None)).collect();

        let paths = given.shares.iter().chain(given.pages).cloned();
        let with_share = shares.into_iter().zip(paths);
        let with_share = with_share.map(|((at, share), path)| (at, Some((path, share))));

        let arrival = |(at, share): (usize, _)| Arrival {
            key_file: keys[at].0.clone(),
            key: keys[at].1.twin(),
            share,
        };
        Self::Opened(with_share.chain(without_share).map(arrival).collect())
    }

    /// The next holder, or `None` when all have come.
    pub(crate) fn next(&mut self, keyboard: &mut Keyboard) -> Result<Option<Arrival>> {
        let (key_files, are_several, shares) = match self {
            Self::Opened(arrivals) => return Ok(arrivals.pop_front()),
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
        keyboard.take();

        Ok(Some(Arrival {
            key_file: key_file.clone(),
            share: open_own(shares, &key)?,
            key,
        }))
    }
}

/// Takes the first of the shares that is encrypted to this key, and decrypts it.
fn open_own(
    shares: &mut Vec<Closed<'_>>,
    key: &HolderSecrets,
) -> Result<Option<(PathBuf, OpenedShare)>> {
    for (at, closed) in shares.iter().enumerate() {
        let unsealed = match &closed.page {
            Some(page) => page.unseal(key).map_err(AskError::from),
            None => sharefile::unseal(closed.path, key).map_err(AskError::from),
        };
        if !unsealed.as_ref().is_err_and(AskError::is_for_another_key) {
            let Closed { path, pin_file, .. } = shares.remove(at);
            return Ok(Some((
                path.to_owned(),
                prompts::open_share(unsealed?, pin_file)?,
            )));
        }
    }
    Ok(None)
}

/// The prompter for a command line that names keys.
pub(crate) type AtHand = KeysAtHand<fn() -> Timestamp>;

/// Makes the prompter for these keys and old shares. Each share comes with the file of its PIN.
///
/// A script's files are opened before anything is created, so a wrong passphrase costs nothing.
pub(crate) fn at_hand(
    named: Named,
    passphrases: &[PathBuf],
    report: fn(&StepRecord, u32),
) -> Result<AtHand> {
    let prompter = |keys| AtHand::new(keys, screens::wall_clock, report);
    if Turn::of(!passphrases.is_empty(), Echo::Nowhere) == Turn::AtTerminal {
        look_at_keys(&named.keys)?;
        return Ok(prompter(Vec::new()).calling(named));
    }

    let mut prompter = prompter(open_keys(&named.keys, passphrases)?);
    for (share, pin_file) in &named.shares {
        prompter.add_share(share, pin_file.as_deref())?;
    }
    Ok(prompter)
}

/// Refuses a key file that is missing or invalid, before any holder has had a turn.
pub(crate) fn look_at_keys(paths: &[PathBuf]) -> Result<(), PrompterError> {
    paths.iter().try_for_each(|path| {
        HolderSecrets::look_at(path).map_err(|source| PrompterError::Key {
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
        Err(Error::new(Exit::Usage, message)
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
        let message = format!("{keys} --holder-key and {files} --passphrase-file do not pair up");
        let remedy = Some("pass one --passphrase-file for each --holder-key, in the same order");
        return Err(Error::new(Exit::Usage, message).with_remedy(remedy));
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
