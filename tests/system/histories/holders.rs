//! Holders who do exactly what the program prints. They destroy a share as soon as anything tells them to, and never
//! otherwise. They keep a key history only if their tool tells them to.

use std::fs;
use std::path::{Path, PathBuf};

use base::Hex;
use base::files::low_level::entries;
use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, sharefile};
use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::holder::HolderPublicKeys;
use quorum::{AuthorityId, HolderSet, QuorumSecret, SetKind, ShareCollector};
use serde_json::Value;

use super::machine::{Machine, log, printed, run, sh, succeeded};
use crate::common::process::CommandOutput;
use crate::common::{PASSPHRASE, write_private};
use crate::instances::guided_setup::WAITING;

/// At any time, three of them are holders, and `M` of those unlock.
pub(super) const PEOPLE: [&str; 4] = ["ann", "ben", "cy", "dee"];
pub(super) const M: usize = 2;

/// The words with which the program releases the shares from before a reshare.
pub(super) const DESTROY_OLD_SHARES: &str = "the old shares no longer work";
/// Its words for destroying the shares of a reshare that has not taken effect.
const DESTROY_NEW_SHARES: [&str; 2] = [
    "Holders destroy only a share of epoch",
    "destroy any share that the earlier one gave them",
];

/// What a holder's own tool says.
const DESTROY_AFTER_DRILL: &str = "Keep your old share until a drill of the new shares has passed";
const KEEP_HISTORY: &str = "Keep every .history file";

/// This directory stands for the holders' own media. It has their keys, and only the files that the program has saved there.
pub(super) const KEPT: &str = "keys";
/// This one has what they have got rid of. Only a dishonest holder looks there.
pub(super) const DESTROYED: &str = "destroyed";

/// How a holder takes a turn.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum AnswerSource {
    /// The holder brings their files to the operator's command.
    Keyboard,
    /// The holder runs `dta answer` at home, and the answer is put into the operator's directory.
    Directory,
}

pub(super) struct Holders {
    top: PathBuf,
    seed: u64,
    /// The number of the history's current step.
    pub(super) step: usize,
    /// The epoch that the last plan would begin. A share of it is "new" to the holders, and an earlier one "old".
    new_epoch: u64,
    /// The text of the last request that they have answered.
    answered: String,
    /// Whether their tool has told them to keep their old shares only until a drill.
    awaits_drill: bool,
    /// The key histories that they were told to keep.
    histories: Vec<PathBuf>,
    /// The decrypted key of each of the [`PEOPLE`].
    secrets: [HolderSecrets; 4],
}

impl Holders {
    pub(super) fn new(top: &Path, seed: u64) -> Self {
        sh(top, "mkdir keys destroyed").ok();
        write_private(&top.join("pass"), PASSPHRASE);
        for name in PEOPLE {
            run(
                &top.join("keys"),
                &format!("holder new {name} --passphrase-file ../pass"),
                &[],
            )
            .ok();
        }

        let passphrase = Passphrase::from_file(&top.join("pass")).unwrap();
        let key_files = PEOPLE.map(|name| top.join(format!("keys/{name}.holder")));
        Self {
            top: top.to_owned(),
            seed,
            step: 0,
            new_epoch: 1,
            answered: String::new(),
            awaits_drill: false,
            histories: Vec::new(),
            secrets: key_files.map(|file| HolderSecrets::open(&file, &passphrase).unwrap()),
        }
    }

    /// The seed and the step fix a choice, however many choices the earlier steps have had.
    pub(super) fn draw(&self, topic: &str) -> usize {
        let Hex(hash) = base::sha256(format!("{} {} {topic}", self.seed, self.step).as_bytes());
        hash[0].into()
    }

    pub(super) fn source(&self, name: &str) -> AnswerSource {
        match self.draw(name) % 2 {
            0 => AnswerSource::Keyboard,
            _ => AnswerSource::Directory,
        }
    }

    pub(super) fn files(&self, place: &str, extension: &str) -> Vec<PathBuf> {
        let mut files = entries(&self.top.join(place)).unwrap();
        files.retain(|file| file.extension().is_some_and(|it| it == extension));
        files
    }

    /// The share files on the holders' own media.
    pub(super) fn shares(&self) -> Vec<PathBuf> {
        self.files(KEPT, "share")
    }

    /// The secret of a set, if the directory `place` has M of its shares.
    pub(super) fn combine(
        &self,
        place: &str,
        authority: AuthorityId,
        set: &HolderSet,
    ) -> Option<QuorumSecret> {
        let mut collector = ShareCollector::for_set(authority, (SetKind::Unlock, set), []);
        for (name, key) in PEOPLE.iter().zip(&self.secrets) {
            if let Some(file) = self.share_of_set(place, name, &set.set_id().to_string()) {
                let share = sharefile::open(&file, key).unwrap();
                let verdict = collector.offer(share.share().index(), share.encoded());
                assert!(verdict.is_accepted(), "{verdict}");
            }
        }
        collector.combine().ok()
    }

    /// Does what a command has printed, and receives the plan if the command has written one. `earlier` are the shares
    /// from before that command, which may also have given a holder a new one.
    pub(super) fn obey(&mut self, printed: &str, earlier: &[PathBuf]) {
        self.obey_own_tool(printed);
        if printed.contains(DESTROY_OLD_SHARES) {
            self.destroy(earlier, |epoch| epoch < self.new_epoch);
        }
        if self.plan(self.new_epoch + 1).exists() {
            self.new_epoch += 1;
        }
        if DESTROY_NEW_SHARES
            .iter()
            .any(|words| printed.contains(words))
        {
            self.destroy(earlier, |epoch| epoch == self.new_epoch && epoch > 1);
        }
    }

    fn obey_own_tool(&mut self, printed: &str) {
        self.awaits_drill |= printed.contains(DESTROY_AFTER_DRILL);

        let saved = self.files(KEPT, "history");
        if printed.contains(KEEP_HISTORY) {
            self.histories = saved;
            return;
        }
        for file in saved.iter().filter(|it| !self.histories.contains(it)) {
            self.discard(file);
        }
    }

    /// A drill has passed with the shares of `epoch`.
    pub(super) fn note_drill(&self, epoch: u64) {
        if self.awaits_drill {
            self.destroy(&self.shares(), |of_share| of_share < epoch);
        }
    }

    fn discard(&self, file: &Path) {
        let name = file.file_name().unwrap();
        log(
            &self.top,
            &format!("its holder destroys {}", name.display()),
        );
        fs::rename(file, self.top.join(DESTROYED).join(name)).unwrap();
    }

    fn destroy(&self, shares: &[PathBuf], is_meant: impl Fn(u64) -> bool) {
        for share in shares {
            // A share's name ends with its epoch, its index and the number of the copy.
            let name = share.file_name().unwrap().to_str().unwrap();
            if is_meant(name.rsplit('-').nth(2).unwrap().parse().unwrap()) {
                self.discard(share);
            }
        }
    }

    /// Each member of the new set, with the flags for their turn, unless the last request has been answered. They consent
    /// with their share of the `current` set.
    pub(super) fn reshare_turns(&mut self, current: &Value) -> Vec<(&'static str, String)> {
        match fs::read_to_string(self.request(self.new_epoch)) {
            Ok(text) if text != self.answered => self.answered = text,
            _ => return Vec::new(),
        }

        let plan_text = fs::read_to_string(self.plan(self.new_epoch)).unwrap_or_default();
        let members = PEOPLE
            .into_iter()
            .filter(|name| plan_text.contains(&format!("{name:?}")));
        let newcomers = members
            .clone()
            .filter(|name| !names(current).contains(name));
        let fingerprints = String::from_iter(newcomers.map(|name| self.fingerprint_flag(name)));

        let mut turns = Vec::new();
        for name in members {
            let mut flags = key_flags("keys", name);
            if let Some(share) = self.share(name, current) {
                flags += &format!(" --share {share:?} {fingerprints}");
            }
            turns.push((name, flags));
        }
        turns
    }

    pub(super) fn answer_reshare(&mut self, live: &Machine, name: &str, flags: &str) {
        let plan = self.plan(self.new_epoch);
        let flags = format!("--purpose reshare --plan {plan:?} --dir . {flags}");
        self.answer_change(
            &self.request(self.new_epoch),
            &flags,
            &live.root.join(format!("{name}.txt")),
        );
    }

    /// A holder answers a reshare or a change of HSMs at home, and does what the tool says.
    pub(super) fn answer_change(
        &mut self,
        request: &Path,
        flags: &str,
        answer: &Path,
    ) -> CommandOutput {
        let output = self.answer(request, flags, answer);
        self.obey_own_tool(&printed(&output));
        output
    }

    /// The answer replaces the holder's earlier one in the operator's directory.
    fn answer(&self, request: &Path, flags: &str, answer: &Path) -> CommandOutput {
        let _ = fs::remove_file(answer);
        let line = format!("answer {request:?} {flags} --out {answer:?}");
        run(&self.top.join("keys"), &line, &[])
    }

    /// M holders of a set, each with the flags for their share and for their key file in the directory `keys`.
    pub(super) fn quorum<'a>(
        &self,
        set: &'a Value,
        keys: &str,
    ) -> Result<Vec<(&'a str, String)>, String> {
        let mut turns = Vec::new();
        for name in names(set) {
            if let Some(share) = self.share(name, set) {
                turns.push((
                    name,
                    format!(" --share {share:?} {}", key_flags(keys, name)),
                ));
            }
        }
        if turns.len() < M {
            return Err(format!("too few holders have their shares of {set}"));
        }
        turns.truncate(M);
        Ok(turns)
    }

    /// Unlocks a machine with the key files in the directory `keys`.
    pub(super) fn unlock(&self, machine: &Machine, keys: &str) -> Result<(), String> {
        let set = machine.status()["set"].take();
        for (name, flags) in &self.quorum(&set, keys)? {
            match self.source(name) {
                AnswerSource::Keyboard => {
                    succeeded(machine.dta(&format!("unlock --take-over-hsm --no-wait {flags}")))?;
                }
                AnswerSource::Directory => self.unlock_from_home(machine, name, flags)?,
            }
        }
        match machine.status()["state"].take() {
            state if state == "unlocked" => Ok(()),
            state => Err(format!(
                "the holders have answered, but the D-TA is {state}"
            )),
        }
    }

    fn unlock_from_home(&self, machine: &Machine, name: &str, flags: &str) -> Result<(), String> {
        let exchange = || {
            let output = machine.dta("unlock --take-over-hsm --remote-holders");
            match output.code {
                0 | WAITING => Ok(()),
                _ => Err(output.stderr),
            }
        };

        exchange()?;
        succeeded(self.answer(
            &machine.root.join("east-unlock-request.txt"),
            &format!("--purpose unlock {flags}"),
            &machine.root.join(format!("{name}-unlock.txt")),
        ))?;
        exchange()
    }

    /// The share that a holder has kept of a set, as `dta status` shows it.
    fn share(&self, name: &str, set: &Value) -> Option<PathBuf> {
        self.share_of_set(KEPT, name, set["id"].as_str()?)
    }

    fn share_of_set(&self, place: &str, name: &str, set_id: &str) -> Option<PathBuf> {
        let label = format!("-{name}-{set_id}-");
        let mut shares = self.files(place, "share").into_iter();
        shares.find(|share| share.to_str().unwrap().contains(&label))
    }

    /// The operator's plan for the reshare that begins `epoch`.
    pub(super) fn plan(&self, epoch: u64) -> PathBuf {
        self.top.join(format!("live/east-reshare-{epoch}.toml"))
    }

    fn request(&self, epoch: u64) -> PathBuf {
        self.top
            .join(format!("live/east-reshare-{epoch}-request.txt"))
    }

    fn fingerprint_flag(&self, name: &str) -> String {
        let file = fs::read(self.top.join(format!("keys/{name}.holder.pub"))).unwrap();
        let [as_holder, _] = ClaimedKeyOwner::roles_of(&HolderPublicKeys::parse(&file).unwrap());
        format!(" --fingerprint '{name}={}'", as_holder.fingerprint())
    }
}

/// The holders of a set, as `dta status` shows it.
pub(super) fn names(set: &Value) -> Vec<&str> {
    let holders = set["holders"].as_array().unwrap();
    holders.iter().map(|name| name.as_str().unwrap()).collect()
}

pub(super) fn key_flags(keys: &str, name: &str) -> String {
    format!(" --holder-key ../{keys}/{name}.holder --passphrase-file ../pass")
}
