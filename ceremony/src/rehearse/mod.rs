//! A rehearsal: runs a plan's initial ceremony on a throw-away token, then a drill on the result.
//!
//! The caller supplies the token and a temporary directory. This module supplies throw-away keys for holders whose keys
//! are not available. Holders who are present practise at the terminal ([`Practice`]). The transcript is marked as a
//! rehearsal, so it proves nothing.

pub(crate) mod command;
mod stage;
mod stand_ins;
mod succession;
pub mod throw_away;
mod token;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base::error::{Context, failed};
use base::{Error, Result};
use hsm::{HsmClient, LastTry};
use operator_protocol::approval::Approved;
use operator_protocol::plan::{Plan, PlannedHolder};
use operator_protocol::steps::{Step, Steps};
use operator_protocol::transcript::StepRecord;
use quorum::{Collector, ManifestChain, QuorumSecret, SetId, SetKind, ShareIndex, Timestamp};
use state::{SealContext, SealingKey, StateDir};

use self::token::Token;
use crate::found::{self, FirstOfficer, Init, Purpose, steps};
use crate::keys::HolderSecrets;
use crate::keys::hand_over::{Medium, Printed};
use crate::keys::paper::{self, PAGE_ENDINGS, Page, PageFiles};
use crate::keys::pin::SharePin;
use crate::keys::sharefile::{self, OpenedShare};
use crate::terminal::interrupt::Interrupt;
use crate::terminal::practice::Practice;
use crate::terminal::{CopyName, Echo, Prompter, PrompterError, Seat, Turn, screens};

/// The inputs for a rehearsal.
pub struct Rehearsal<'a> {
    /// The real plan.
    pub plan: &'a Plan,
    /// A client of a `dta hsm` with a throw-away token that has the plan's label.
    pub hsm: &'a HsmClient,
    /// A directory that is removed afterwards.
    pub directory: &'a Path,
    /// The security officer of the throw-away token.
    pub officer: Option<FirstOfficer<'a>>,
    /// The real keys that a script has passed. The other holders get throw-away keys.
    pub keys: Vec<HolderSecrets>,
    /// Copies that are rehearsed on paper.
    pub papers: Vec<CopyName>,
    /// The terminal where the holders practise, if they are present.
    pub practice: Option<Practice>,
    pub tool: &'a str,
    /// Lets a signal end the rehearsal early.
    pub interrupt: &'a Interrupt,
    pub screen: Screen,
}

/// The callbacks that display a rehearsal.
#[derive(Clone, Copy)]
pub struct Screen {
    /// The machine's clock.
    pub now: fn() -> Timestamp,
    /// Called after each step.
    pub report: fn(&StepRecord, u32),
    /// Called when a holder's turn begins.
    pub turn: fn(Seat<'_>),
    /// Called for a page that the real ceremony would print and read back.
    pub page: fn(&PageFiles),
}

/// The inputs for rehearsing the initial ceremony, before a token exists.
struct Founding<'a> {
    directory: &'a Path,
    plan: &'a Plan,
    keys: Vec<HolderSecrets>,
    papers: Vec<CopyName>,
    practice: Option<Practice>,
    interrupt: &'a Interrupt,
    json: bool,
}

impl Founding<'_> {
    /// Rehearses on a token of its own. Its processes have ended when this returns.
    fn hold(self) -> Result {
        let Self {
            directory,
            plan,
            interrupt,
            ..
        } = self;

        let token = Token::make(directory, "softhsm", &plan.token.label)?;
        let child = token.serve()?;
        interrupt.check()?;
        let hsm = child.client();
        let officer = match plan.admin {
            Some(_) => Some(token.officer(&hsm)?),
            None => None,
        };

        rehearse(Rehearsal {
            plan,
            hsm: &hsm,
            directory,
            officer: officer.as_ref().map(|(hsm, pin)| FirstOfficer {
                hsm,
                pin,
                last_try: LastTry::Spare,
            }),
            keys: self.keys,
            papers: self.papers,
            practice: self.practice,
            tool: crate::TOOL,
            interrupt,
            screen: screen(self.json),
        })
    }
}

fn screen(json: bool) -> Screen {
    let now = screens::wall_clock;
    if json {
        Screen {
            now,
            report: |_, _| {},
            turn: |_| {},
            page: |_| {},
        }
    } else {
        Screen {
            now,
            report: screens::print_rehearsed_step,
            turn: screens::print_rehearsed_turn,
            page: screens::print_rehearsed_page,
        }
    }
}

/// Runs every step of the ceremony, then a drill in which M holders open the result.
///
/// # Errors
/// The error that would have stopped the ceremony, or [`cli_support::console::ConsoleError::Signalled`] after a signal.
pub fn rehearse(mut rehearsal: Rehearsal<'_>) -> Result {
    let Rehearsal {
        plan,
        hsm,
        directory,
        officer,
        tool,
        interrupt,
        screen,
        ..
    } = rehearsal;

    let rehearsed = with_keys(plan, &mut rehearsal.keys)?;
    let total = steps::sequence(plan).len() + steps::drill(plan).len();
    let mut prompter = RehearsalPrompter {
        plan,
        keys: &rehearsal.keys,
        papers: &rehearsal.papers,
        practice: rehearsal.practice,
        interrupt,
        screen,
        total: u32::try_from(total).unwrap_or(u32::MAX),
        steps: Steps::default(),
    };

    let state_dir = directory.join("state");
    let out_dir = directory.join("ceremony");
    let order = Init {
        plan: &rehearsed,
        approved: &Approved::by_nobody(),
        purpose: Purpose::Rehearse,
        hsm,
        state_dir: &state_dir,
        out_dir: &out_dir,
        tool,
        officer,
    };
    let report = found::run(order, &mut prompter).map_err(|failure| failure.error)?;
    prompter.steps = report.steps;

    let made = Made {
        hsm,
        officer,
        state_dir: &state_dir,
        shares: &report.shares,
    };
    drill(&rehearsed, &mut prompter, &made).map_err(found::of_own_process)
}

const CANNOT_OPEN_STATE: &str = "the drill cannot open the new state directory";

/// What the ceremony left for the drill.
struct Made<'a> {
    hsm: &'a HsmClient,
    officer: Option<FirstOfficer<'a>>,
    state_dir: &'a Path,
    shares: &'a [PathBuf],
}

/// Returns the plan with a usable key for each holder: the holder's own, or a throw-away key that is added to `keys`.
fn with_keys(plan: &Plan, keys: &mut Vec<HolderSecrets>) -> Result<Plan> {
    let mut rehearsed = plan.clone();
    let further = [&mut rehearsed.admin, &mut rehearsed.domain];
    let sets = [&mut rehearsed.unlock]
        .into_iter()
        .chain(further.into_iter().flatten());

    // Somebody with shares of two sets has one key, and so one turn.
    let mut replaced = BTreeMap::new();
    for holder in sets.flat_map(|set| &mut set.holders) {
        if let Some(stand_in) = replaced.get(&holder.sign_key) {
            *holder = PlannedHolder::clone(stand_in);
        } else if !keys.iter().any(|key| is_of(key, holder)) {
            let stand_in = found::stand_in(&holder.name)?;
            let own = std::mem::replace(holder, PlannedHolder::of(stand_in.public()));
            replaced.insert(own.sign_key, holder.clone());
            keys.push(stand_in);
        }
    }
    Ok(rehearsed)
}

fn is_of(key: &HolderSecrets, holder: &PlannedHolder) -> bool {
    key.public().sign_key == holder.sign_key
}

/// M holders unlock the state directory as after a restart. M holders of each other set open what that set protects:
/// for example, the admin holders log in with the SO PIN.
fn drill(plan: &Plan, prompter: &mut RehearsalPrompter<'_>, made: &Made<'_>) -> Result {
    let state_dir = made.state_dir;
    let shares = made.shares;
    let state = StateDir::open(state_dir).context(CANNOT_OPEN_STATE)?;
    let chain = state.chain();
    let secret = open_set(plan, prompter, (chain, SetKind::Unlock, shares))?;
    prompter.drilled(steps::drill_shares(plan));

    let context = SealContext::of(chain);
    let wrap = state.wraps().first().ok_or_else(|| {
        failed("the new state directory has no wrapped copy of the HSM's half of the lock")
    })?;
    let k_hsm = found::reopen(made.hsm, wrap, &context, chain.current())?;
    let set_id = chain.current().unlock.set_id();
    let key = SealingKey::derive(&k_hsm, &secret.k_quorum(&set_id), context)?;
    state.unlock(&key).context(CANNOT_OPEN_STATE)?;
    prompter.drilled(steps::drill_open());

    for (set, _) in plan.further() {
        let secret = open_set(plan, prompter, (chain, set, shares))?;
        if let (SetKind::Domain, Some(domain)) = (set, state.domain()) {
            let key = found::domain_key(&secret, domain)?;
            state.check_domain_key(&key).context(CANNOT_OPEN_STATE)?;
        }

        if set == SetKind::Admin {
            let officer = FirstOfficer::needed(made.officer)?;
            let description = chain.current().set(set).ok_or_else(|| no_set(set))?;
            officer
                .hsm
                .borrow_mut()
                .check_set((&secret, description), officer.last_try)?;
        }
        prompter.drilled(steps::drill_set(plan, set));
    }
    Ok(())
}

/// M holders of a set open their share files, and the set.
fn open_set(
    plan: &Plan,
    prompter: &mut RehearsalPrompter<'_>,
    (chain, kind, shares): (&ManifestChain, SetKind, &[PathBuf]),
) -> Result<QuorumSecret> {
    let (Some(planned), Some(mut collector)) = (plan.set(kind), Collector::of_kind(chain, kind))
    else {
        return Err(no_set(kind));
    };
    let set_id = collector.set().set_id();
    let threshold = planned.threshold;

    // Use the last M holders: a drill that always used the first M would never test the others.
    let seats: Vec<_> = threshold.indexes().zip(&planned.holders).collect();
    for (index, holder) in seats.into_iter().rev() {
        if collector.is_complete() {
            break;
        }

        let seat = Seat {
            set: kind,
            index,
            threshold,
            holder,
        };
        let Some(opened) = prompter.open_again(seat, first_copy((set_id, index), shares)?)? else {
            continue;
        };
        found::offer(&mut collector, opened.share().index(), opened.encoded())?;
    }

    found::combine(&collector)
}

fn no_set(kind: SetKind) -> Error {
    failed(format!("there is no {kind} set"))
}

/// Finds the first copy of a share among the written files, as a share file or a page.
fn first_copy((set_id, index): (SetId, ShareIndex), files: &[PathBuf]) -> Result<&Path> {
    let first = |path: &&PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str());
        name.and_then(paper::copy_of)
            .is_some_and(|name| name.set_id == set_id && name.index == index && name.copy == 1)
    };
    let path = files.iter().find(first);
    path.map(PathBuf::as_path)
        .ok_or_else(|| found::no_such_share(index))
}

/// Opens a copy that has no PIN.
fn open_copy(index: ShareIndex, path: &Path, key: &HolderSecrets) -> Result<OpenedShare> {
    let [page_ending, _] = PAGE_ENDINGS;
    if path.to_string_lossy().ends_with(page_ending) {
        let opened = paper::read(path).and_then(|page| Ok(page.unseal(key)?.without_pin()?));
        return opened.context(format!("the drill cannot open the page of share {index}"));
    }
    sharefile::open(path, key).context(format!("the drill cannot open share {index}"))
}

struct RehearsalPrompter<'a> {
    /// The real plan.
    plan: &'a Plan,
    /// A script's keys, and the throw-away keys.
    keys: &'a [HolderSecrets],
    papers: &'a [CopyName],
    practice: Option<Practice>,
    interrupt: &'a Interrupt,
    screen: Screen,
    total: u32,
    /// The drill continues the steps of the ceremony.
    steps: Steps,
}

impl<'a> RehearsalPrompter<'a> {
    /// The key of the holder being called. Fails if the rehearsal was interrupted.
    fn key_of(&self, holder: &PlannedHolder) -> Result<&'a HolderSecrets, PrompterError> {
        self.interrupt.check()?;
        let key = self.keys.iter().find(|key| is_of(key, holder));
        key.ok_or_else(|| PrompterError::Absent(holder.name.clone()))
    }

    /// Opens a dealt share for the drill. `None` when its holder does not take part.
    fn open_again(&mut self, seat: Seat<'_>, file: &Path) -> Result<Option<OpenedShare>> {
        let key = self.key_of(seat.holder)?;
        match &mut self.practice {
            Some(practice) => Ok(practice.enter(seat, key, file)?),
            None => open_copy(seat.index, file, key).map(Some),
        }
    }

    fn drilled(&mut self, step: Step) {
        let record = self.steps.note(step, (self.screen.now)());
        (self.screen.report)(record, self.total);
    }
}

impl Prompter for RehearsalPrompter<'_> {
    fn now(&self) -> Timestamp {
        (self.screen.now)()
    }

    fn report(&mut self, step: &StepRecord, _: u32) {
        (self.screen.report)(step, self.total);
    }

    fn call(&mut self, seat: Seat<'_>) -> Result<HolderSecrets, PrompterError> {
        let key = self.key_of(seat.holder)?;
        match &mut self.practice {
            Some(practice) => practice.call(seat)?,
            None => (self.screen.turn)(seat),
        }
        Ok(key.twin())
    }

    fn turn(&mut self) -> Turn {
        self.practice
            .as_mut()
            .map_or(Turn::Scripted(Echo::Nowhere), Practice::turn)
    }

    fn go_on_to(&mut self, seat: Seat<'_>) {
        if let Some(practice) = &mut self.practice {
            practice.go_on_to(seat);
        }
    }

    fn pin(&mut self, seat: Seat<'_>, copy: u8) -> Result<Option<SharePin>, PrompterError> {
        match &mut self.practice {
            Some(practice) => practice.pin(seat, copy),
            None => Ok(None),
        }
    }

    fn medium(&mut self, seat: Seat<'_>, copy: u8) -> Result<Medium, PrompterError> {
        // The real ceremony offers no paper to such a holder, whatever key stands in today.
        let set = self.plan.set(seat.set);
        if set.is_some_and(|set| set.has_hardware_key(&seat.holder.name)) {
            return Ok(Medium::File);
        }

        match &mut self.practice {
            _ if self.papers.contains(&seat.copy(copy)) => Ok(Medium::Paper),
            Some(practice) => practice.medium(seat, copy),
            None => Ok(Medium::File),
        }
    }

    /// If nobody is practising, nothing is printed and the page is read back from its file.
    fn read_page(&mut self, seat: Seat<'_>, printed: Printed<'_>) -> Result<Page, PrompterError> {
        if let Some(practice) = &mut self.practice {
            return practice.read_page(seat, printed);
        }

        (self.screen.page)(printed.files);
        paper::read(&printed.files.text).map_err(|source| PrompterError::Page {
            holder: seat.holder.name.to_string(),
            copy: printed.page.copy(),
            source: Box::new(source.into()),
        })
    }

    fn thank(&mut self, seat: Seat<'_>, files: &[PathBuf]) {
        if let Some(practice) = &mut self.practice {
            practice.thank(seat, files);
        }
    }
}
