//! `dta request split --finish`: shows which keys the members will wipe, and asks first if they are in use.

use base::time::unix_seconds;
use base::{Hash, Result};
use cli_support::confirmation::{Question, confirm};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::{self, print_wrapped};
use client::key_split::{DeliveredSplit, UnfinishedSplit};
use quorum::Timestamp;
use serde::Serialize;
use serde_json::json;
use split::SupersededKey;

use super::SplitArgs;
use super::journal::{SplitFiles, SplitJournal};
use super::progress::{SplitProgress, print_progress};

/// A server that fetches only permits may ask just once a day.
const IN_USE_SECONDS: u64 = 86_400;

/// A key that the finish wipes at one member.
#[derive(Serialize)]
struct WipedKey {
    dta: String,
    #[serde(flatten)]
    old: SupersededKey,
}

pub(super) struct FinishedSplit {
    hash: Hash,
    wiped: Vec<WipedKey>,
}

pub(super) async fn finish(args: &SplitArgs, files: &SplitFiles) -> Result<FinishedSplit> {
    let client = files.connect(&files.read()?)?;
    // The members can stand in for a journal that is lost or damaged.
    let mut newest = files.load_journal().unwrap_or_default();
    let saved = newest
        .as_mut()
        .and_then(SplitJournal::last_written)
        .map(|journal| DeliveredSplit {
            order: journal.order.clone(),
            readies: journal.readies.clone(),
        });
    let split = UnfinishedSplit::find(client, saved).await?;
    let hash = split.order().hash();

    let progress = SplitProgress { args, hash };
    progress
        .poll(async || split.confirm_backups().await)
        .await?;
    let synced = progress.sync(split.coordinator()).await?;

    let wiped = list_old_keys(&split).await;
    if wiped.iter().any(WipedKey::is_in_use) {
        confirm_wipe(&wiped, args.yes)?;
    }

    progress
        .poll(async || split.wipe_old_keys(&synced).await)
        .await?;
    for (name, key) in split.other_keys().await {
        print_progress(&format!(
            "{name} also serves {key}; if nothing uses that key, its operator should retire it"
        ));
    }

    if let Some(journal) = &mut newest
        && let Some(written) = journal
            .last_written()
            .filter(|written| written.order.hash() == hash)
    {
        written.is_finished = true;
        files.save(journal)?;
    }

    Ok(FinishedSplit { hash, wiped })
}

impl FinishedSplit {
    pub(super) fn print(&self, files: &SplitFiles) -> Result {
        if is_json() {
            return print_json(
                &json!({ "split": self.hash, "state": "finished", "wiped": self.wiped }),
            );
        }
        let old = files.old_config_path();
        print_wrapped(
            "",
            &format!(
                "The split is finished, and {} no longer works.",
                old.display()
            ),
        );
        Ok(())
    }
}

/// Prints and returns the keys that will be wiped, as far as their members name them.
async fn list_old_keys(split: &UnfinishedSplit) -> Vec<WipedKey> {
    let mut wiped = Vec::new();
    for (dta, recalled) in split.recall().await {
        match recalled {
            Ok(recalled) => wiped.extend(recalled.wipes.iter().map(|old| WipedKey {
                dta: dta.to_owned(),
                old: *old,
            })),
            Err(_) => print_progress(&format!(
                "{dta} does not report when its old keys were last used"
            )),
        }
    }

    for one in &wiped {
        print_progress(&one.describe());
    }
    wiped
}

impl WipedKey {
    fn describe(&self) -> String {
        let dta = &self.dta;
        let key = self.old.key;
        match self.old.last_asked.and_then(Timestamp::from_unix_seconds) {
            Some(time) => format!("{dta}: the old key {key} was last used at {time}"),
            None => format!("{dta}: the old key {key} was not used in the last 32 days"),
        }
    }

    fn is_in_use(&self) -> bool {
        self.old
            .last_asked
            .is_some_and(|time| unix_seconds().saturating_sub(time) < IN_USE_SECONDS)
    }
}

fn confirm_wipe(wiped: &[WipedKey], is_given: bool) -> Result {
    let warning = "an old key was used recently, so some of your servers may still have the old configuration. Such a server \
        stops working once the key split is finished";
    terminal_io::print_diagnostic("warning: ", warning);
    if !is_given {
        // The lines above are on standard output, which may be a file.
        let keys = wiped
            .iter()
            .map(|one| format!("{} at {}", one.old.key, one.dta));
        let keys = Vec::from_iter(keys).join(", ");
        terminal_io::print_diagnostic(
            "",
            &format!("Every member wipes its old keys permanently, including {keys}."),
        );
    }

    confirm(
        is_given,
        Question::WipeKeysInUse,
        "nothing was wiped; deploy the new configuration file to all your servers, reload them, and run this again",
    )
}
