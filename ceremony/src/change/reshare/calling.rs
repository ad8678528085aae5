//! Calls the holders to one terminal in turn, when the command line names none of their files.

use std::collections::VecDeque;
use std::path::PathBuf;

use base::Result;
use control::change::reshare::SetChange;
use control::operator::ReshareProgress;
use control::plan::Plan;
use quorum::{Collector, Holder, HolderKey, ManifestChain};

use super::command::PeopleArgs;
use super::people::{has_confirmed, of_set, refusal};
use crate::change::board::spoke;
use crate::cli::copy_args::{NewCopies, NewSlot};
use crate::cli::share_args::Gathered;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::terminal::console::{self, complain};
use crate::terminal::keyboard::{Keyboard, ask_for_key_that};
use crate::terminal::{Judgement, Needed, PrompterError, prompts, screens};

/// Calls the holders of one reshare.
pub(super) struct Calling<'a> {
    pub(super) people: &'a PeopleArgs,
    pub(super) plan: &'a Plan,
    pub(super) chain: &'a ManifestChain,
    /// The progress of a reshare that was opened earlier. It includes remote holders, so some may be absent.
    pub(super) before: Option<&'a ReshareProgress>,
}

impl Calling<'_> {
    /// Shows the plan's changes before holders consent. The authority's proposal is checked against the plan.
    pub(super) fn say_changes(&self) {
        screens::print_wrapped("", "By presenting an old share, you consent to this:");
        for change in SetChange::planned(self.plan, self.chain.current()) {
            screens::print_wrapped("  ", &change.to_string());
        }
    }

    /// Calls M current holders, each with key and share, then the remaining new holders. Each comes once, and chooses
    /// the PINs for their new shares in that turn.
    pub(super) fn call_in(&self, copies: &mut NewCopies) -> Result<Gathered> {
        Needed::KEY_FILE.check()?;
        if self.before.is_some() {
            console::say("");
            screens::print_wrapped(
                "",
                "This reshare is already open: the holders here add their answers to the remote ones.",
            );
        }
        let mut present = Gathered::default();
        let mut keyboard = Keyboard::default();
        self.call_old((&mut present, &mut *copies), &mut keyboard)?;
        self.call_new((&mut present, copies), &mut keyboard)?;
        console::clear();
        Ok(present)
    }

    /// When the operator has named the keys, calls each holder of a new share in turn to choose its PINs.
    pub(super) fn call_for_pins(&self, present: &Gathered, copies: &mut NewCopies) -> Result {
        // The holder who typed the last passphrase is still at the terminal.
        let mut keyboard = Keyboard::taken_if(present.keys.len() > 1);
        for (_, key) in &present.keys {
            let slots = self.new_slots(key);
            if slots.iter().all(|slot| copies.has_pins(slot)) {
                continue;
            }
            keyboard.call(&format!("It is {}'s turn.", key.name()))?;
            for slot in &slots {
                copies.choose_pins(slot)?;
            }
            keyboard.take();
        }
        Ok(())
    }

    /// The new shares for this key's holder that are not confirmed yet.
    fn new_slots(&self, key: &HolderSecrets) -> Vec<NewSlot> {
        let slots = NewSlot::of(self.plan, &key.public().sign_key).into_iter();
        let confirmed = |slot: &NewSlot| {
            let name = slot.holder.as_str();
            self.before
                .is_some_and(|it| has_confirmed(it, slot.set, name))
        };
        slots.filter(|slot| !confirmed(slot)).collect()
    }

    fn call_old(
        &self,
        (present, copies): (&mut Gathered, &mut NewCopies),
        keyboard: &mut Keyboard,
    ) -> Result {
        let set = &self.chain.current().unlock;
        let need = usize::from(set.threshold().m());
        let consented = self.before.map_or(&[][..], |before| &before.consented);
        let elsewhere = |holder: &Holder| spoke(consented, holder);
        let mut collector = Collector::new(self.chain);
        while consented.len() + present.shares.len() < need {
            keyboard.free()?;
            console::say("");
            self.say_changes();
            let turn = format!(
                "Old share {} of the {need} needed. A current holder, please.",
                consented.len() + present.shares.len() + 1
            );
            screens::print_wrapped("", &turn);
            let fits = |key: &HolderKey| {
                let slot = set.holder_by_key(key);
                !present.has(key) && slot.is_some_and(|holder| !elsewhere(holder))
            };
            let brought = self.ask_key(fits, "that holder is not expected now")?;
            let (path, key) = match brought {
                Some(brought) => brought,
                None if self.before.is_some() => break,
                None => continue,
            };
            keyboard.take();
            if let Some(share) = ask_share(&key, &mut collector)? {
                for slot in self.new_slots(&key) {
                    copies.choose_pins(&slot)?;
                }
                present.keys.push((path, key));
                present.shares.push((present.keys.len() - 1, share));
            }
        }
        Ok(())
    }

    fn call_new(
        &self,
        (present, copies): (&mut Gathered, &mut NewCopies),
        keyboard: &mut Keyboard,
    ) -> Result {
        let mut waiting: VecDeque<_> = self.people.awaited(self.plan).collect();
        while let Some((kind, planned)) = waiting.pop_front() {
            let name = planned.name.as_str();
            let confirmed = self.before.is_some_and(|it| has_confirmed(it, kind, name));
            if confirmed || present.has(&planned.sign_key) {
                continue;
            }
            keyboard.call(&format!(
                "The next new {}share is for {name}. It is {name}'s turn.",
                of_set(kind)
            ))?;
            let wrong = format!("the plan names a different key for {name}");
            if self.before.is_none() {
                screens::offer_later();
            }
            let brought = self.ask_key(|key| *key == planned.sign_key, &wrong)?;
            if let Some(brought) = brought {
                keyboard.take();
                for slot in self.new_slots(&brought.1) {
                    copies.choose_pins(&slot)?;
                }
                present.keys.push(brought);
            } else if self.before.is_none() {
                waiting.push_back((kind, planned));
            }
        }
        Ok(())
    }

    /// Asks the called holder for their key. `None` if they come later or answer remotely.
    fn ask_key(
        &self,
        fits: impl Fn(&HolderKey) -> bool,
        wrong: &str,
    ) -> Result<Option<(PathBuf, HolderSecrets)>, PrompterError> {
        match self.before {
            None => ask_for_key_that("Key file: ", fits, wrong),
            Some(_) => ask_for_key_that("Key file (Enter: not here): ", fits, wrong),
        }
    }
}

/// Asks for an old holder's share and checks it at once. `None` if it is unusable and another holder should come.
/// Earlier shares are kept.
fn ask_share(
    key: &HolderSecrets,
    collector: &mut Collector,
) -> Result<Option<OpenedShare>, PrompterError> {
    loop {
        let answer = console::ask_path("Share file, or paper: ", Needed::SHARE)?;
        if answer.is_empty() {
            return Ok(None);
        }
        if let Some(share) = screens::forgive(prompts::open_answer(&answer, key))? {
            let judgement = Judgement::of(collector, key, &share);
            if judgement.is_accepted() {
                return Ok(Some(share));
            }
            complain(&refusal(&answer, key, &judgement), judgement.remedy());
        }
        console::say("Press Enter to let another holder take over.");
    }
}
