//! Calls the holders whom a reshare still needs to the keyboard, one after another.

use std::collections::VecDeque;
use std::path::PathBuf;

use base::Result;
use cli_support::terminal_io::{self, print_error};
use quorum::{HolderKey, ShareCollector};

use super::attendance::{describe_refusal, has_confirmed, set_prefix};
use super::cleanup::ReshareOpener;
use super::in_person::InPersonReshare;
use crate::change::progress_display::has_answered;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::keyboard::{ask_for_matching_key, ask_share_file};
use crate::terminal::{PrompterError, ShareCheckOutcome, allow_decline, prompts, screens};
use crate::unlock::file_search::share_beside_key;

impl InPersonReshare<'_> {
    /// Calls current holders, each with key and share, until M have consented. After a "no", another holder may come.
    pub(super) fn call_old_holders(&mut self) -> Result {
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
                holder.is_some_and(|holder| !has_answered(&self.progress.consented, holder))
            };
            let (key_file, key) = match self.ask_key(fits, "that holder is not expected now")? {
                Some(supplied) => supplied,
                None if self.opener == ReshareOpener::EarlierCommand => break,
                None => continue,
            };

            self.keyboard.occupy();
            if let Some(share) = ask_share(&key, &mut ShareCollector::new(chain))? {
                allow_decline(&key, self.run_turn(&key_file, &key, Some(&share)))?;
            }
        }
        Ok(())
    }

    /// Calls the new holders who have had no turn yet. If the reshare needs them today, those who are not ready or say no
    /// go last.
    pub(super) fn call_new_holders(&mut self) -> Result {
        let mut waiting: VecDeque<_> = self
            .args
            .people
            .expected_holders(self.proposed.plan)
            .collect();
        while let Some((kind, planned)) = waiting.pop_front() {
            let name = planned.name.as_str();
            if has_confirmed(&self.progress, kind, name) {
                continue;
            }

            self.keyboard.call(&format!(
                "The next new {}share is for {name}. It is {name}'s turn.",
                set_prefix(kind)
            ))?;
            if self.opener == ReshareOpener::ThisCommand {
                screens::offer_later();
            }

            let wrong = format!("the plan names a different key for {name}");
            if let Some((key_file, key)) = self.ask_key(|key| *key == planned.sign_key, &wrong)? {
                self.keyboard.occupy();
                allow_decline(&key, self.run_turn(&key_file, &key, None))?;
            }

            if self.opener == ReshareOpener::ThisCommand {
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
        match self.opener {
            ReshareOpener::ThisCommand => ask_for_matching_key("Key file: ", fits, wrong),
            ReshareOpener::EarlierCommand => {
                ask_for_matching_key("Key file (Enter: not here): ", fits, wrong)
            }
        }
    }
}

/// Asks for an old holder's share and checks it at once. `None` if it is unusable and another holder should come.
/// Earlier shares are kept.
fn ask_share(
    key: &HolderSecrets,
    collector: &mut ShareCollector,
) -> Result<Option<DecryptedShare>, PrompterError> {
    let mut found = share_beside_key(key, collector.set());
    while let Some(answer) = ask_share_file(found.take())? {
        if let Some(share) = screens::allow_retry(prompts::open_answer(&answer, key))? {
            let share_check = ShareCheckOutcome::offer(collector, key, &share);
            if share_check.is_accepted() {
                return Ok(Some(share));
            }
            print_error(
                &describe_refusal(&answer, key, &share_check),
                share_check.remedy(),
            );
        }
        terminal_io::print_line("Press Enter to let another holder go instead.");
    }
    Ok(None)
}
