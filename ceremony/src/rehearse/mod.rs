//! A rehearsal: runs a plan's initial ceremony on a throw-away token, then a drill on the result.
//!
//! The caller supplies the token and a temporary directory. This module supplies throw-away keys for holders whose keys
//! are not available. Holders who are present practise at the terminal ([`PracticeTerminal`]). The transcript is marked as a
//! rehearsal, so it proves nothing.

pub(crate) mod command;
mod existing_dta;
mod runner;
pub mod temp_dir;
mod throwaway_keys;
mod token;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use base::error::{ErrorContext, failed};
use base::{Error, Result};
use hsm::{HsmClient, LastPinAttemptPolicy};
use operator_protocol::approval::VerifiedApprovals;
use operator_protocol::plan::{CeremonyPlan, PlannedHolder};
use operator_protocol::steps::{CeremonyStep, CompletedSteps};
use operator_protocol::transcript::StepRecord;
use quorum::{ManifestChain, QuorumSecret, SetId, SetKind, ShareCollector, ShareIndex, Timestamp};
use state::{SealContext, SealingKey, StateDir};

use self::token::RehearsalToken;
use crate::init::{self, InitInputs, InitPurpose, InitialSecurityOfficer, steps};
use crate::keys::HolderSecrets;
use crate::keys::paper::{self, PAGE_ENDINGS, PaperShare, PaperShareFiles};
use crate::keys::share_copy::{PrintedSharePage, ShareMedium};
use crate::keys::share_pin::SharePin;
use crate::keys::sharefile::{self, DecryptedShare};
use crate::terminal::interrupt::InterruptFlag;
use crate::terminal::practice::PracticeTerminal;
use crate::terminal::{
    CeremonyPrompter, EchoTarget, HolderSlot, HolderTurn, PrompterError, ShareCopyId, screens,
};

/// The inputs for a rehearsal.
pub struct RehearsalInputs<'a> {
    /// The real plan.
    pub plan: &'a CeremonyPlan,
    /// A client of a `dta hsm` with a throw-away token that has the plan's label.
    pub hsm: &'a HsmClient,
    /// A directory that is removed afterwards.
    pub directory: &'a Path,
    /// The security officer of the throw-away token.
    pub officer: Option<InitialSecurityOfficer<'a>>,
    /// The real keys that a script has passed. The other holders get throw-away keys.
    pub keys: Vec<HolderSecrets>,
    /// Copies that are rehearsed on paper.
    pub papers: Vec<ShareCopyId>,
    /// The terminal where the holders practise, if they are present.
    pub practice: Option<PracticeTerminal>,
    pub tool: &'a str,
    /// Lets a signal end the rehearsal early.
    pub interrupt: &'a InterruptFlag,
    pub screen: RehearsalDisplay,
}

/// The callbacks that display a rehearsal.
#[derive(Clone, Copy)]
pub struct RehearsalDisplay {
    /// The machine's clock.
    pub now: fn() -> Timestamp,
    /// Called after each step.
    pub report: fn(&StepRecord, u32),
    /// Called when a holder's turn begins.
    pub turn: fn(HolderSlot<'_>),
    /// Called for a page that the real ceremony would print and read back.
    pub page: fn(&PaperShareFiles),
}

/// The inputs for rehearsing the initial ceremony, before a token exists.
struct InitRehearsal<'a> {
    directory: &'a Path,
    plan: &'a CeremonyPlan,
    keys: Vec<HolderSecrets>,
    papers: Vec<ShareCopyId>,
    practice: Option<PracticeTerminal>,
    interrupt: &'a InterruptFlag,
    json: bool,
}

impl InitRehearsal<'_> {
    /// Rehearses on a token of its own. Its processes have ended when this returns.
    fn run(self) -> Result {
        let Self {
            directory,
            plan,
            interrupt,
            ..
        } = self;

        let token = RehearsalToken::create(directory, "softhsm", &plan.token.label)?;
        let child = token.serve()?;
        interrupt.check()?;
        let hsm = child.client();
        let officer = match plan.admin {
            Some(_) => Some(token.officer(&hsm)?),
            None => None,
        };

        rehearse(RehearsalInputs {
            plan,
            hsm: &hsm,
            directory,
            officer: officer.as_ref().map(|(hsm, pin)| InitialSecurityOfficer {
                hsm,
                pin,
                last_attempt: LastPinAttemptPolicy::Spare,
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

fn screen(json: bool) -> RehearsalDisplay {
    let now = screens::wall_clock;
    if json {
        RehearsalDisplay {
            now,
            report: |_, _| {},
            turn: |_| {},
            page: |_| {},
        }
    } else {
        RehearsalDisplay {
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
/// The error that would have stopped the ceremony, or [`cli_support::terminal_io::PromptError::Signalled`] after a signal.
pub fn rehearse(mut rehearsal: RehearsalInputs<'_>) -> Result {
    let RehearsalInputs {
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
        steps: CompletedSteps::default(),
    };

    let state_dir = directory.join("state");
    let out_dir = directory.join("ceremony");
    let request = InitInputs {
        plan: &rehearsed,
        approved: &VerifiedApprovals::none(),
        purpose: InitPurpose::Rehearse,
        hsm,
        state_dir: &state_dir,
        out_dir: &out_dir,
        tool,
        officer,
    };
    let report = init::run(request, &mut prompter).map_err(|failure| failure.error)?;
    prompter.steps = report.steps;

    let inputs = DrillInputs {
        hsm,
        officer,
        state_dir: &state_dir,
        shares: &report.shares,
    };
    drill(&rehearsed, &mut prompter, &inputs).map_err(init::with_child_hsm_remedy)
}

const CANNOT_OPEN_STATE: &str = "the drill cannot open the new state directory";

/// What the ceremony left for the drill.
struct DrillInputs<'a> {
    hsm: &'a HsmClient,
    officer: Option<InitialSecurityOfficer<'a>>,
    state_dir: &'a Path,
    shares: &'a [PathBuf],
}

/// Returns the plan with a usable key for each holder: the holder's own, or a throw-away key that is added to `keys`.
fn with_keys(plan: &CeremonyPlan, keys: &mut Vec<HolderSecrets>) -> Result<CeremonyPlan> {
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
        } else if !keys.iter().any(|key| belongs_to(key, holder)) {
            let stand_in = init::generate_throwaway_key(&holder.name)?;
            let own = std::mem::replace(holder, PlannedHolder::from_public(stand_in.public()));
            replaced.insert(own.sign_key, holder.clone());
            keys.push(stand_in);
        }
    }
    Ok(rehearsed)
}

fn belongs_to(key: &HolderSecrets, holder: &PlannedHolder) -> bool {
    key.public().sign_key == holder.sign_key
}

/// M holders unlock the state directory as after a restart. M holders of each other set open what that set protects:
/// for example, the admin holders log in with the SO PIN.
fn drill(
    plan: &CeremonyPlan,
    prompter: &mut RehearsalPrompter<'_>,
    inputs: &DrillInputs<'_>,
) -> Result {
    let state_dir = inputs.state_dir;
    let shares = inputs.shares;
    let state = StateDir::open(state_dir).context(CANNOT_OPEN_STATE)?;
    let chain = state.chain();
    let secret = open_set(plan, prompter, (chain, SetKind::Unlock, shares))?;
    prompter.record_drill_step(steps::drill_shares(plan));

    let context = SealContext::from_chain(chain);
    let wrap = state.wraps().first().ok_or_else(|| {
        failed(
            "the new state directory is missing the HSM-wrapped half of the state encryption key",
        )
    })?;
    let k_hsm = init::verify_wrap(inputs.hsm, wrap, &context, chain.current())?;
    let set_id = chain.current().unlock.set_id();
    let key = SealingKey::derive(&k_hsm, &secret.k_quorum(&set_id), context)?;
    state.unlock(&key).context(CANNOT_OPEN_STATE)?;
    prompter.record_drill_step(steps::drill_open());

    for (set, _) in plan.additional_sets() {
        let secret = open_set(plan, prompter, (chain, set, shares))?;
        if let (SetKind::Domain, Some(domain)) = (set, state.domain()) {
            let key = init::derive_domain_key(&secret, domain)?;
            state.check_domain_key(&key).context(CANNOT_OPEN_STATE)?;
        }

        if set == SetKind::Admin {
            let officer = InitialSecurityOfficer::require(inputs.officer)?;
            let description = chain.current().set(set).ok_or_else(|| no_set(set))?;
            officer
                .hsm
                .borrow_mut()
                .check_set((&secret, description), officer.last_attempt)?;
        }
        prompter.record_drill_step(steps::drill_set(plan, set));
    }
    Ok(())
}

/// M holders of a set open their share files, and the set.
fn open_set(
    plan: &CeremonyPlan,
    prompter: &mut RehearsalPrompter<'_>,
    (chain, kind, shares): (&ManifestChain, SetKind, &[PathBuf]),
) -> Result<QuorumSecret> {
    let (Some(planned), Some(mut collector)) =
        (plan.set(kind), ShareCollector::for_kind(chain, kind))
    else {
        return Err(no_set(kind));
    };
    let set_id = collector.set().set_id();
    let threshold = planned.threshold;

    // Use the last M holders: a drill that always used the first M would never test the others.
    let slots: Vec<_> = threshold.indexes().zip(&planned.holders).collect();
    for (index, holder) in slots.into_iter().rev() {
        if collector.is_complete() {
            break;
        }

        let slot = HolderSlot {
            set: kind,
            index,
            threshold,
            holder,
        };
        let Some(opened) = prompter.open_for_drill(slot, first_copy((set_id, index), shares)?)?
        else {
            continue;
        };
        init::add_share(&mut collector, opened.share().index(), opened.encoded())?;
    }

    init::combine(&collector)
}

fn no_set(kind: SetKind) -> Error {
    failed(format!("there is no {}", kind.noun()))
}

/// Finds the first copy of a share among the written files, as a share file or a page.
fn first_copy((set_id, index): (SetId, ShareIndex), files: &[PathBuf]) -> Result<&Path> {
    let first = |path: &&PathBuf| {
        let name = path.file_name().and_then(|name| name.to_str());
        name.and_then(paper::parse_file_name)
            .is_some_and(|name| name.set_id == set_id && name.index == index && name.copy == 1)
    };
    let path = files.iter().find(first);
    path.map(PathBuf::as_path)
        .ok_or_else(|| init::no_such_share(index))
}

/// Opens a copy that has no PIN.
fn open_copy(index: ShareIndex, path: &Path, key: &HolderSecrets) -> Result<DecryptedShare> {
    let [page_ending, _] = PAGE_ENDINGS;
    if path.to_string_lossy().ends_with(page_ending) {
        let opened = paper::read(path).and_then(|page| Ok(page.decrypt(key)?.without_pin()?));
        return opened.context(format!(
            "the drill cannot decrypt the paper copy of share {index}"
        ));
    }
    sharefile::open(path, key).context(format!("the drill cannot decrypt share {index}"))
}

struct RehearsalPrompter<'a> {
    /// The real plan.
    plan: &'a CeremonyPlan,
    /// A script's keys, and the throw-away keys.
    keys: &'a [HolderSecrets],
    papers: &'a [ShareCopyId],
    practice: Option<PracticeTerminal>,
    interrupt: &'a InterruptFlag,
    screen: RehearsalDisplay,
    total: u32,
    /// The drill continues the steps of the ceremony.
    steps: CompletedSteps,
}

impl<'a> RehearsalPrompter<'a> {
    /// The key of the holder being called. Fails if the rehearsal was interrupted.
    fn key_of(&self, holder: &PlannedHolder) -> Result<&'a HolderSecrets, PrompterError> {
        self.interrupt.check()?;
        let key = self.keys.iter().find(|key| belongs_to(key, holder));
        key.ok_or_else(|| PrompterError::Absent(holder.name.clone()))
    }

    /// Opens a dealt share for the drill. `None` when its holder does not take part.
    fn open_for_drill(
        &mut self,
        slot: HolderSlot<'_>,
        file: &Path,
    ) -> Result<Option<DecryptedShare>> {
        let key = self.key_of(slot.holder)?;
        match &mut self.practice {
            Some(practice) => Ok(practice.enter_share(slot, key, file)?),
            None => open_copy(slot.index, file, key).map(Some),
        }
    }

    fn record_drill_step(&mut self, step: CeremonyStep) {
        let record = self.steps.record_step(step, (self.screen.now)());
        (self.screen.report)(record, self.total);
    }
}

impl CeremonyPrompter for RehearsalPrompter<'_> {
    fn now(&self) -> Timestamp {
        (self.screen.now)()
    }

    fn report(&mut self, step: &StepRecord, _: u32) {
        (self.screen.report)(step, self.total);
    }

    fn call_holder(&mut self, slot: HolderSlot<'_>) -> Result<HolderSecrets, PrompterError> {
        let key = self.key_of(slot.holder)?;
        match &mut self.practice {
            Some(practice) => practice.call(slot)?,
            None => (self.screen.turn)(slot),
        }
        Ok(key.duplicate())
    }

    fn turn(&mut self) -> HolderTurn {
        self.practice.as_mut().map_or(
            HolderTurn::Scripted(EchoTarget::Nowhere),
            PracticeTerminal::turn,
        )
    }

    fn announce_next_share(&mut self, slot: HolderSlot<'_>) {
        if let Some(practice) = &mut self.practice {
            practice.announce_next_share(slot);
        }
    }

    fn pin(&mut self, slot: HolderSlot<'_>, copy: u8) -> Result<Option<SharePin>, PrompterError> {
        match &mut self.practice {
            Some(practice) => practice.pin(slot, copy),
            None => Ok(None),
        }
    }

    fn medium(&mut self, slot: HolderSlot<'_>, copy: u8) -> Result<ShareMedium, PrompterError> {
        // The real ceremony offers no paper to such a holder, whatever key stands in today.
        let set = self.plan.set(slot.set);
        if set.is_some_and(|set| set.has_hardware_key(&slot.holder.name)) {
            return Ok(ShareMedium::File);
        }

        match &mut self.practice {
            _ if self.papers.contains(&slot.copy(copy)) => Ok(ShareMedium::Paper),
            Some(practice) => practice.medium(slot, copy),
            None => Ok(ShareMedium::File),
        }
    }

    /// If nobody is practising, nothing is printed and the page is read back from its file.
    fn read_page(
        &mut self,
        slot: HolderSlot<'_>,
        printed: PrintedSharePage<'_>,
    ) -> Result<PaperShare, PrompterError> {
        if let Some(practice) = &mut self.practice {
            return practice.read_page(slot, printed);
        }

        (self.screen.page)(printed.files);
        paper::read(&printed.files.text).map_err(|source| PrompterError::Page {
            holder: slot.holder.name.to_string(),
            copy: printed.page.copy(),
            source: Box::new(source.into()),
        })
    }

    fn finish_turn(&mut self, slot: HolderSlot<'_>, files: &[PathBuf]) {
        if let Some(practice) = &mut self.practice {
            practice.finish_turn(slot, files);
        }
    }
}
