//! Who sits at the ceremony, as the ceremony sees them: a clock, a place to report to, holders who come one after another.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant};

use quorum::{SetKind, ShareIndex, Threshold, Timestamp};

use super::bring::{Asked, Brought, Judgement};
use super::copies::Medium;
use crate::console::{self, Needed};
use crate::holder::{HolderName, HolderSecrets, HolderSecretsError};
use crate::paper::{self, Page, PageFiles};
use crate::passphrase::PassphraseError;
use crate::pin::SharePin;
use crate::plan::{PlannedHolder, SetPlan};
use crate::prompts::{self, AskError};
use crate::transcript::StepRecord;

/// How long a scan of a page is waited for.
const SCAN_TIME: Duration = Duration::from_secs(600);

/// What a ceremony needs of the room it is held in.
pub trait Desk {
    /// The machine's clock.
    fn now(&self) -> Timestamp;

    /// A step is done; `total` is how many there will be.
    fn report(&mut self, step: &StepRecord, total: u32);

    /// It is the turn of this holder, who opens the own key.
    ///
    /// # Errors
    /// When the holder does not, and the ceremony cannot go on.
    fn call(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, DeskError>;

    /// The PIN that the holder wants over copy number `copy`; none unless the room can ask.
    ///
    /// # Errors
    /// When the holder does not come to one, and the ceremony cannot go on.
    fn pin(&mut self, _seat: Seat<'_>, _copy: u8) -> Result<Option<SharePin>, DeskError> {
        Ok(None)
    }

    /// What the holder wants copy number `copy` to be made of; a file unless the room can ask.
    ///
    /// # Errors
    /// When the holder does not say, and the ceremony cannot go on.
    fn medium(&mut self, _seat: Seat<'_>, _copy: u8) -> Result<Medium, DeskError> {
        Ok(Medium::File)
    }

    /// The page that the holder reads back from its print. Only a desk that answers [`Medium::Paper`] is asked.
    ///
    /// # Errors
    /// When the holder does not, and the ceremony cannot go on.
    fn read_page(&mut self, seat: Seat<'_>, _printed: Printed<'_>) -> Result<Page, DeskError> {
        Err(DeskError::Absent(seat.holder.name.clone()))
    }

    /// The holder's share is written into these files, read back and confirmed.
    fn thank(&mut self, seat: Seat<'_>, files: &[PathBuf]);

    /// The next holder of an old set with key and share; `None` when nobody comes any more. Only a recovery asks.
    ///
    /// # Errors
    /// When it ends the ceremony. What can be tried again is tried again here.
    fn bring(&mut self, _asked: Asked<'_>) -> Result<Option<Brought>, AskError> {
        Ok(None)
    }

    /// What became of what this holder brought.
    fn judged(&mut self, _judgement: &Judgement, _holder: &HolderName) {}
}

/// One holder's place in the ceremony.
#[derive(Clone, Copy, Debug)]
pub struct Seat<'a> {
    pub set: SetKind,
    /// The share that this holder gets.
    pub index: ShareIndex,
    /// M of N.
    pub threshold: Threshold,
    pub holder: &'a PlannedHolder,
}

impl Seat<'_> {
    /// A copy of the share that is given here.
    #[must_use]
    pub fn copy(&self, number: u8) -> CopyName {
        CopyName {
            holder: self.holder.name.clone(),
            set: self.set,
            number,
        }
    }
}

/// A page that was written and is to be read back.
#[derive(Clone, Copy, Debug)]
pub struct Printed<'a> {
    /// What it says, so that a desk can ask again when something else was read. The ceremony compares for itself.
    pub page: &'a Page,
    /// Where it stands.
    pub files: &'a PageFiles,
}

/// Why a holder's key was not opened.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum DeskError {
    #[error("the key of {0} is not among those given")]
    Absent(HolderName),
    #[error("the key of {holder} cannot be opened")]
    Key {
        holder: String,
        #[source]
        source: HolderSecretsError,
    },
    #[error("the passphrase for the key of {holder} cannot be had")]
    Passphrase {
        holder: String,
        #[source]
        source: PassphraseError,
    },
    #[error("there is no PIN for copy {copy} of {holder}")]
    Pin {
        holder: String,
        copy: u8,
        #[source]
        source: Box<AskError>,
    },
    #[error("copy {copy} of {holder} on paper is not read back")]
    Page {
        holder: String,
        copy: u8,
        #[source]
        source: Box<AskError>,
    },
    #[error("{} did not come within {minutes} minutes", path.display())]
    NoScan { path: PathBuf, minutes: u64 },
    #[error("this is a key of {have}, but not the key that the plan names for {want}")]
    OtherKey { have: HolderName, want: HolderName },
    /// A good key of somebody who is not waited for.
    #[error("the key of {have} was opened, but {why}")]
    NotAwaited { have: HolderName, why: String },
    #[error("{0:?} is nothing that a copy can be made of")]
    NoMedium(String),
    #[error("there is no terminal to ask for {} on", .0.what)]
    NoTerminal(Needed),
    #[error("{} is missing, and --non-interactive forbids to ask for it", .0.what)]
    MayNotAsk(Needed),
    #[error("broken off at the keyboard")]
    BrokenOff,
    #[error("the terminal was closed")]
    HungUp,
    #[error("ended by a signal")]
    Signalled,
    /// Bytes that are no text.
    #[error("what was typed is not UTF-8 text")]
    NotText,
    #[error("the terminal cannot be read")]
    Terminal(#[from] std::io::Error),
}

impl DeskError {
    /// Whether another file may be better: a wrong path, something else than a key.
    #[must_use]
    pub fn is_about_the_file(&self) -> bool {
        matches!(self, Self::Key { source, .. } if !matches!(source, HolderSecretsError::WrongPassphrase(_)))
    }

    /// Whether nobody can be asked any more, be it this holder or another one.
    #[must_use]
    pub fn leaves_nobody_to_ask(&self) -> bool {
        matches!(
            self,
            Self::NoTerminal(_)
                | Self::MayNotAsk(_)
                | Self::BrokenOff
                | Self::HungUp
                | Self::Signalled
                | Self::Terminal(_)
        )
    }

    /// What to do about it.
    #[must_use]
    pub fn remedy(&self) -> Option<&'static str> {
        match self {
            Self::Absent(_) => {
                Some("pass --holder-key and --passphrase-file once for each holder of the plan")
            }
            Self::Key { source, .. } => source.remedy(),
            Self::Passphrase { source, .. } => source.remedy(),
            Self::Pin { source, .. } | Self::Page { source, .. } => source.remedy(),
            Self::NoScan { .. } => {
                Some("print the page, scan it, and put what the scanner reads there")
            }
            Self::NoTerminal(needed) | Self::MayNotAsk(needed) => Some(needed.instead),
            Self::OtherKey { .. } => Some("name the key file that belongs to the plan"),
            Self::NotAwaited { .. } => Some("name the key file of a holder who is called"),
            Self::NoMedium(_) => Some("type file or paper"),
            Self::BrokenOff | Self::HungUp | Self::Signalled => {
                Some("run it again when everybody is ready")
            }
            Self::NotText => Some("set the terminal to UTF-8, or type ASCII"),
            Self::Terminal(_) => None,
        }
    }
}

/// A desk without people: every key was opened before, reports are collected.
pub struct KeysAtHand<C> {
    keys: Vec<HolderSecrets>,
    pins: Vec<PinAtHand>,
    papers: Vec<PaperAtHand>,
    shares: VecDeque<Brought>,
    judged: fn(&Judgement, &HolderName),
    clock: C,
    report: fn(&StepRecord, u32),
}

/// The PIN over one copy of one holder's share.
#[derive(Debug)]
pub struct PinAtHand {
    pub holder: HolderName,
    pub set: SetKind,
    /// Which copy, from 1.
    pub copy: u8,
    pub pin: SharePin,
}

/// One copy of one share.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CopyName {
    pub holder: HolderName,
    pub set: SetKind,
    /// Which copy, from 1.
    pub number: u8,
}

/// A copy that is made on paper, and where the scan of its print will be.
#[derive(Clone, Debug)]
pub struct PaperAtHand {
    pub copy: CopyName,
    /// The scan, which appears after the page was written; it is waited for.
    pub scan: PathBuf,
}

impl<C: Fn() -> Timestamp> KeysAtHand<C> {
    /// A desk for these keys, in any order.
    pub fn new(keys: Vec<HolderSecrets>, clock: C, report: fn(&StepRecord, u32)) -> Self {
        Self {
            keys,
            pins: Vec::new(),
            papers: Vec::new(),
            shares: VecDeque::new(),
            judged: |_, _| {},
            clock,
            report,
        }
    }

    /// The same with PINs for some copies; the others have none.
    #[must_use]
    pub fn with_pins(self, pins: Vec<PinAtHand>) -> Self {
        Self { pins, ..self }
    }

    /// The same with some copies on paper; the others are files.
    #[must_use]
    pub fn with_papers(self, papers: Vec<PaperAtHand>) -> Self {
        Self { papers, ..self }
    }

    /// The same with something that is told what became of each old share.
    #[must_use]
    pub fn telling(self, judged: fn(&Judgement, &HolderName)) -> Self {
        Self { judged, ..self }
    }

    /// One more old share, a share file or a page, opened with whichever key it is sealed to; its PIN, if it has one, is in
    /// `pin_file`.
    ///
    /// # Errors
    /// When none of the keys opens it, or the PIN does not.
    pub fn add_share(&mut self, path: &Path, pin_file: Option<&Path>) -> Result<(), AskError> {
        let brought = prompts::open_with_any(path, pin_file, &self.keys)?;
        self.shares.push_back(brought);
        Ok(())
    }

    fn paper(&self, seat: Seat<'_>, copy: u8) -> Option<&PaperAtHand> {
        let wanted = seat.copy(copy);
        self.papers.iter().find(|paper| paper.copy == wanted)
    }

    /// Whether the key of every holder of `set` is there.
    ///
    /// # Errors
    /// [`DeskError::Absent`] names the first holder whose key is not.
    pub fn suffices_for(&self, set: &SetPlan) -> Result<(), DeskError> {
        let is_here = |holder: &&PlannedHolder| {
            self.keys
                .iter()
                .any(|key| key.public().sign_key == holder.sign_key)
        };
        match set.holders.iter().find(|holder| !is_here(holder)) {
            Some(absent) => Err(DeskError::Absent(absent.name.clone())),
            None => Ok(()),
        }
    }
}

impl<C: Fn() -> Timestamp> Desk for KeysAtHand<C> {
    fn now(&self) -> Timestamp {
        (self.clock)()
    }

    fn report(&mut self, step: &StepRecord, total: u32) {
        (self.report)(step, total);
    }

    fn call(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, DeskError> {
        let wanted = &seat.holder.sign_key;
        // Kept, for a person who holds shares of two sets.
        let mut keys = self.keys.iter();
        keys.find(|key| key.public().sign_key == *wanted)
            .map(HolderSecrets::twin)
            .ok_or_else(|| DeskError::Absent(seat.holder.name.clone()))
    }

    fn pin(&mut self, seat: Seat<'_>, copy: u8) -> Result<Option<SharePin>, DeskError> {
        let wanted = |pin: &PinAtHand| {
            pin.holder == seat.holder.name && pin.set == seat.set && pin.copy == copy
        };
        let at = self.pins.iter().position(wanted);
        Ok(at.map(|at| self.pins.swap_remove(at).pin))
    }

    fn medium(&mut self, seat: Seat<'_>, copy: u8) -> Result<Medium, DeskError> {
        Ok(match self.paper(seat, copy) {
            Some(_) => Medium::Paper,
            None => Medium::File,
        })
    }

    fn read_page(&mut self, seat: Seat<'_>, printed: Printed<'_>) -> Result<Page, DeskError> {
        let copy = printed.page.copy();
        let paper = self
            .paper(seat, copy)
            .ok_or_else(|| DeskError::Absent(seat.holder.name.clone()))?;
        wait_for_scan(&paper.scan)?;
        paper::read(&paper.scan).map_err(|source| DeskError::Page {
            holder: seat.holder.name.to_string(),
            copy,
            source: Box::new(source.into()),
        })
    }

    fn thank(&mut self, _: Seat<'_>, _: &[PathBuf]) {}

    fn bring(&mut self, _: Asked<'_>) -> Result<Option<Brought>, AskError> {
        Ok(self.shares.pop_front())
    }

    fn judged(&mut self, judgement: &Judgement, holder: &HolderName) {
        (self.judged)(judgement, holder);
    }
}

/// Waits, 10 minutes at most, for the file of a scan: it comes when somebody has printed the page and fed it to a scanner.
///
/// # Errors
/// [`DeskError::NoScan`] when it does not come, [`DeskError::BrokenOff`] by the interrupt key.
pub fn wait_for_scan(scan: &Path) -> Result<(), DeskError> {
    let begun = Instant::now();
    while !scan.exists() {
        if begun.elapsed() > SCAN_TIME {
            return Err(DeskError::NoScan {
                path: scan.to_owned(),
                minutes: SCAN_TIME.as_secs() / 60,
            });
        }
        console::heed_interrupt()?;
        thread::sleep(Duration::from_millis(100));
    }
    Ok(())
}
