//! Calls the holders whom a reshare still needs to the keyboard, one after another.

use std::collections::VecDeque;
use std::path::PathBuf;

use base::Result;
use cli_support::console::{self, Needed, complain};
use quorum::{Collector, HolderKey};

use super::ending::Opened;
use super::in_person::Ceremony;
use super::people::{has_confirmed, of_set, refusal};
use crate::change::board::spoke;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::OpenedShare;
use crate::terminal::keyboard::ask_for_key_that;
use crate::terminal::{Judgement, PrompterError, forgive_no, prompts, screens};

impl Ceremony<'_> {
    /// Calls current holders, each with key and share, until M have consented. After a "no", another holder may come.
    pub(super) fn call_old(&mut self) -> Result {
        let chain = &self.proposed.request.chain;
        let set = &chain.current().unlock;
        let need = usize::from(set.threshold().m());

        while self.progress.consented.len() < need {
            let number = self.progress.consented.len() + 1;
            self.keyboard.call(&format!(
                "Old share {number} of the {need} needed. A current holder, please."
            ))?;

            let fits = |key: &HolderKey| {
                let holder = set.holder_by_key(key);
                holder.is_some_and(|holder| !spoke(&self.progress.consented, holder))
            };
            let (key_file, key) = match self.ask_key(fits, "that holder is not expected now")? {
                Some(brought) => brought,
                None if self.opened == Opened::Before => break,
                None => continue,
            };

            self.keyboard.take();
            if let Some(share) = ask_share(&key, &mut Collector::new(chain))? {
                forgive_no(&key, self.give_turn(&key_file, &key, Some(&share)))?;
            }
        }
        Ok(())
    }

    /// Calls the new holders who have had no turn yet. If the reshare needs them today, those who are not ready or say no
    /// go last.
    pub(super) fn call_new(&mut self) -> Result {
        let mut waiting: VecDeque<_> = self.args.people.awaited(self.proposed.plan).collect();
        while let Some((kind, planned)) = waiting.pop_front() {
            let name = planned.name.as_str();
            if has_confirmed(&self.progress, kind, name) {
                continue;
            }

            self.keyboard.call(&format!(
                "The next new {}share is for {name}. It is {name}'s turn.",
                of_set(kind)
            ))?;
            if self.opened == Opened::Here {
                screens::offer_later();
            }

            let wrong = format!("the plan names a different key for {name}");
            if let Some((key_file, key)) = self.ask_key(|key| *key == planned.sign_key, &wrong)? {
                self.keyboard.take();
                forgive_no(&key, self.give_turn(&key_file, &key, None))?;
            }

            if self.opened == Opened::Here {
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
        match self.opened {
            Opened::Here => ask_for_key_that("Key file: ", fits, wrong),
            Opened::Before => ask_for_key_that("Key file (Enter: not here): ", fits, wrong),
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
