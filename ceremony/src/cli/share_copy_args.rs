//! Arguments about one copy of one holder's share: `HOLDER:COPY=VALUE`, or `HOLDER:SET:COPY=VALUE` where somebody holds
//! shares of two sets.

use std::path::PathBuf;
use std::str::FromStr;

use base::files::FileError;
use base::{Error, ExitKind, Result};
use cli_support::terminal_io::{self, print_wrapped};
use operator_protocol::holder::HolderName;
use operator_protocol::plan::{CeremonyPlan, HolderSetPlan};
use quorum::{HolderKey, SetKind, ShareIndex};

use crate::keys::paper::{PaperShare, PaperShareError};
use crate::keys::share_copy::{self, NewShareCopy, PrintedSharePage, ShareHandOverError};
use crate::keys::share_pin::SharePin;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::{PaperCopies, PaperCopyScan, ShareCopyId, ShareCopyPin, prompts};

/// `HOLDER:COPY=VALUE`, such as `alice:2=alice.pin`, or `HOLDER:SET:COPY=VALUE`.
#[derive(Clone, Debug)]
pub(crate) struct ShareCopyArg<T> {
    holder: HolderName,
    set: Option<SetKind>,
    copy: u8,
    value: T,
}

/// The medium of a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ShareMediumArg {
    /// SETID-EPOCH-INDEX-COPY.share
    File,
    /// A page to print, as text and as HTML.
    Paper,
}

impl FromStr for ShareMediumArg {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text {
            "file" => Ok(Self::File),
            "paper" => Ok(Self::Paper),
            _ => Err("expected file or paper"),
        }
    }
}

impl<T: FromStr> FromStr for ShareCopyArg<T> {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let expected = "expected HOLDER:COPY=VALUE, such as alice:1=..., or HOLDER:SET:COPY=VALUE";
        let (whose, value) = text.split_once('=').ok_or(expected)?;
        let (holder, copy) = whose.split_once(':').ok_or(expected)?;
        let (set, copy) = match copy.split_once(':') {
            None => (None, copy),
            Some((set, copy)) => {
                let mut kinds = SetKind::ALL.into_iter();
                let kind = kinds.find(|kind| kind.as_str() == set);
                (Some(kind.ok_or(expected)?), copy)
            }
        };

        Ok(Self {
            holder: holder.parse().map_err(|_| expected)?,
            set,
            copy: copy.parse().map_err(|_| expected)?,
            value: value.parse().map_err(|_| expected)?,
        })
    }
}

/// The shares that a command deals.
#[derive(Clone, Copy)]
pub(crate) enum SetsToDeal<'a> {
    Planned(&'a CeremonyPlan),
    /// An admin set. Its ceremony knows the holders, and checks the names itself.
    Admin,
}

impl<T> ShareCopyArg<T> {
    /// The copy that this argument refers to.
    fn resolve(&self, dealt: SetsToDeal<'_>) -> Result<ShareCopyId> {
        match (dealt, self.set) {
            (SetsToDeal::Planned(plan), _) => self.resolve_in_plan(plan),
            (SetsToDeal::Admin, None | Some(SetKind::Admin)) => Ok(ShareCopyId {
                holder: self.holder.clone(),
                set: SetKind::Admin,
                number: self.copy,
            }),
            (SetsToDeal::Admin, Some(named)) => Err(usage(
                format!("no shares of the {} are created here", named.noun()),
                "omit the holder set: HOLDER:COPY=VALUE",
            )),
        }
    }

    /// The copy that this argument refers to: in the named set, or else in the holder's only set.
    fn resolve_in_plan(&self, plan: &CeremonyPlan) -> Result<ShareCopyId> {
        let fits = |(kind, set): &(SetKind, &HolderSetPlan)| {
            let mut holders = set.holders.iter();
            self.set.is_none_or(|named| named == *kind)
                && holders.any(|planned| planned.name == self.holder)
                && (1..=set.copies).contains(&self.copy)
        };

        let holder = &self.holder;
        let copy = self.copy;
        let mut sets = plan.sets().filter(fits).map(|(kind, _)| kind);
        let (message, remedy) = match (sets.next(), sets.next()) {
            (Some(set), None) => {
                return Ok(ShareCopyId {
                    holder: holder.clone(),
                    set,
                    number: copy,
                });
            }
            (None, _) => (
                format!("the plan has no copy {copy} of a share for {holder}"),
                "check `copies` and the holders' names in the plan",
            ),
            (Some(one), Some(other)) => (
                format!(
                    "{holder} holds shares of both the {} and the {}",
                    one.noun(),
                    other.noun()
                ),
                "specify the holder set: HOLDER:SET:COPY=VALUE",
            ),
        };
        Err(usage(message, remedy))
    }
}

fn usage(message: String, remedy: &'static str) -> Error {
    Error::new(ExitKind::Usage, message).remedy_is(remedy)
}

/// Reads the PINs. Refuses a PIN for a copy that is not in the plan.
pub(crate) fn read_pins(
    given: &[ShareCopyArg<PathBuf>],
    dealt: SetsToDeal<'_>,
) -> Result<Vec<ShareCopyPin>> {
    let read = |given: &ShareCopyArg<PathBuf>| -> Result<ShareCopyPin> {
        let copy = given.resolve(dealt)?;
        Ok(ShareCopyPin {
            pin: SharePin::new_from_file(&given.value, copy.holder.as_str())?,
            holder: copy.holder,
            set: copy.set,
            copy: copy.number,
        })
    };
    given.iter().map(read).collect()
}

/// The settings for each copy of the new shares, from the command line and from the holder's choices.
#[derive(Default)]
pub(crate) struct ShareCopySettings {
    pins: Vec<ShareCopyPin>,
    pub(crate) papers: PaperCopies,
}

/// A holder's slot in a set that a plan deals.
pub(crate) struct PlannedHolderSlot {
    pub(crate) holder: HolderName,
    pub(crate) set: SetKind,
    index: ShareIndex,
    /// The number of copies of the share.
    copies: u8,
}

impl PlannedHolderSlot {
    /// All slots of this key's holder.
    pub(crate) fn all_for(plan: &CeremonyPlan, key: &HolderKey) -> Vec<Self> {
        let slot = |(kind, set): (SetKind, &HolderSetPlan)| {
            let mut slots = set.threshold.indexes().zip(&set.holders);
            let (index, holder) = slots.find(|(_, holder)| holder.sign_key == *key)?;
            Some(Self {
                holder: holder.name.clone(),
                set: kind,
                index,
                copies: set.copies,
            })
        };

        plan.sets().filter_map(slot).collect()
    }

    fn copies(&self) -> impl Iterator<Item = ShareCopyId> {
        (1..=self.copies).map(|number| ShareCopyId {
            holder: self.holder.clone(),
            set: self.set,
            number,
        })
    }
}

/// The command-line arguments for copies of new shares.
#[derive(Clone, Copy, Default)]
pub(crate) struct ShareCopyFlags<'a> {
    pub(crate) pin_files: &'a [ShareCopyArg<PathBuf>],
    pub(crate) onto: &'a [ShareCopyArg<ShareMediumArg>],
    pub(crate) scans: &'a [ShareCopyArg<PathBuf>],
}

impl ShareCopySettings {
    /// Reads the PIN files. Refuses arguments for a copy that is not in the plan. If prompting is impossible, also
    /// refuses a page without a scan.
    pub(crate) fn read(given: ShareCopyFlags<'_>, plan: &CeremonyPlan, ask: bool) -> Result<Self> {
        let dealt = SetsToDeal::Planned(plan);
        Ok(Self {
            papers: paper_copies(given.onto, given.scans, dealt, ask)?,
            pins: read_pins(given.pin_files, dealt)?,
        })
    }

    /// Whether a PIN was given for every copy of a share.
    fn has_pins(&self, slot: &PlannedHolderSlot) -> bool {
        slot.copies().all(|copy| self.pin(&copy).is_some())
    }

    /// Asks the holder at the terminal to choose a PIN for each copy of their new share that has none yet.
    pub(crate) fn choose_pins(&mut self, slot: &PlannedHolderSlot) -> Result {
        if self.has_pins(slot) {
            return Ok(());
        }

        let PlannedHolderSlot {
            holder, set, index, ..
        } = slot;
        terminal_io::print_line("");
        print_wrapped(
            "",
            &format!("New {} share {index} is for {holder}.", set.adjective()),
        );

        for copy in slot.copies() {
            if self.pin(&copy).is_some() {
                continue;
            }
            if let Some(pin) = prompts::choose_pin(copy.number, holder.as_str())? {
                self.pins.push(ShareCopyPin {
                    holder: copy.holder,
                    set: copy.set,
                    copy: copy.number,
                    pin,
                });
            }
        }
        Ok(())
    }

    pub(crate) fn pin(&self, copy: &ShareCopyId) -> Option<&SharePin> {
        let wanted = |pin: &&ShareCopyPin| {
            pin.holder == copy.holder && pin.set == copy.set && pin.copy == copy.number
        };
        self.pins.iter().find(wanted).map(|pin| &pin.pin)
    }
}

/// The copies to make on paper. Refuses one for a hardware key now, before any holder has come.
pub(crate) fn paper_copy_names(
    given: &[ShareCopyArg<ShareMediumArg>],
    dealt: SetsToDeal<'_>,
) -> Result<Vec<ShareCopyId>> {
    let mut papers = Vec::new();
    for copy in given {
        let name = copy.resolve(dealt)?;
        if copy.value != ShareMediumArg::Paper {
            continue;
        }

        if let SetsToDeal::Planned(plan) = dealt
            && plan
                .set(name.set)
                .is_some_and(|set| set.has_hardware_key(&name.holder))
        {
            return Err(PaperShareError::PluginRecipient.into());
        }
        papers.push(name);
    }
    Ok(papers)
}

/// The copies on paper. Each needs a scan, unless `ask` is set and somebody can type it back in.
pub(crate) fn paper_copies(
    onto: &[ShareCopyArg<ShareMediumArg>],
    scans: &[ShareCopyArg<PathBuf>],
    dealt: SetsToDeal<'_>,
    ask: bool,
) -> Result<PaperCopies> {
    let copies = paper_copy_names(onto, dealt)?;
    let scans = resolve_scans(&copies, scans, dealt)?;
    let papers = PaperCopies { copies, scans };

    // A page that nobody has read back may be unreadable when it is needed.
    if !ask && let Some(ShareCopyId { holder, number, .. }) = papers.unscanned().next() {
        return Err(usage(
            format!("nobody can read back the printout of copy {number} for {holder}"),
            "pass --paper-readback HOLDER:COPY=FILE with the file that will hold the scan of the page",
        ));
    }
    Ok(papers)
}

/// Makes a copy of a holder's own share. Deletes a page whose printout does not read back.
pub(crate) fn create_own_copy(
    copy: &NewShareCopy<'_>,
    written: &mut Vec<PathBuf>,
    read_page: impl FnOnce(PrintedSharePage<'_>) -> Result<PaperShare>,
) -> Result<DecryptedShare> {
    let before = written.len();
    let made = copy.hand_over(written, read_page);
    if let Err(ShareHandOverError::Paper(_) | ShareHandOverError::NotRead(_)) = made {
        for page in written.drain(before..) {
            let _ = base::files::low_level::remove_if_exists(&page);
        }
    }

    made.map_err(|error| match error {
        ShareHandOverError::Write(error) | ShareHandOverError::ReadBack(error) => error.into(),
        ShareHandOverError::Paper(error) => error.into(),
        ShareHandOverError::NotRead(error) => error,
        ShareHandOverError::Differs(path)
            if copy.medium == share_copy::ShareMedium::FileOrExisting =>
        {
            FileError::Exists(path).into()
        }
        ShareHandOverError::Differs(path) => {
            let message = format!(
                "{} was written but does not read back as the same share",
                path.display()
            );
            Error::new(ExitKind::Failed, message).remedy_is("use another medium")
        }
    })
}

/// The scans. Each must belong to a copy on paper.
fn resolve_scans(
    papers: &[ShareCopyId],
    scans: &[ShareCopyArg<PathBuf>],
    dealt: SetsToDeal<'_>,
) -> Result<Vec<PaperCopyScan>> {
    let mut resolved = Vec::new();
    for scan in scans {
        let copy = scan.resolve(dealt)?;
        if !papers.contains(&copy) {
            let ShareCopyId { holder, number, .. } = copy;
            return Err(usage(
                format!("--paper-readback {holder}:{number} refers to a copy that is not on paper"),
                "pass --onto HOLDER:COPY=paper for it, too",
            ));
        }

        resolved.push(PaperCopyScan {
            copy,
            scan: scan.value.clone(),
        });
    }
    Ok(resolved)
}
