//! Holders who do exactly what the program prints. They destroy a share when they are told to, and never otherwise.

use std::fs;
use std::path::{Path, PathBuf};

use base::Hex;
use base::files::low_level::entries;
use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::holder::HolderPublicKeys;
use serde_json::Value;

use super::machine::{Machine, log, run, sh, succeeded};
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

/// How a holder takes a turn.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum AnswerSource {
    /// The holder brings their files to the operator's command.
    Keyboard,
    /// The holder runs `dta answer` at home, and the answer is put into the operator's directory.
    Directory,
}

/// `keys` stands for the holders' own media. It has their keys, and only the shares that the program has saved there.
/// Those that they were told to destroy are in `destroyed`, where only a dishonest holder looks.
pub(super) struct Holders {
    top: PathBuf,
    seed: u64,
    /// The number of the history's current step.
    pub(super) step: usize,
    /// The epoch that the last plan would begin. A share of it is "new" to the holders, and an earlier one "old".
    new_epoch: u64,
    /// The text of the last request that they have answered.
    answered: String,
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

        Self {
            top: top.to_owned(),
            seed,
            step: 0,
            new_epoch: 1,
            answered: String::new(),
        }
    }

    /// The seed and the step fix the choice, however many turns the earlier steps have had.
    pub(super) fn source(&self, name: &str) -> AnswerSource {
        let Hex(hash) = base::sha256(format!("{} {} {name}", self.seed, self.step).as_bytes());
        match hash[0] % 2 {
            0 => AnswerSource::Keyboard,
            _ => AnswerSource::Directory,
        }
    }

    /// The share files on the holders' own media.
    pub(super) fn shares(&self) -> Vec<PathBuf> {
        let mut files = entries(&self.top.join("keys")).unwrap();
        files.retain(|file| file.extension().is_some_and(|it| it == "share"));
        files
    }

    /// Does what a command has printed, and receives the plan if the command has written one. `earlier` are the shares
    /// from before that command, which may also have given a holder a new one.
    pub(super) fn obey(&mut self, printed: &str, earlier: &[PathBuf]) {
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

    fn destroy(&self, shares: &[PathBuf], is_meant: impl Fn(u64) -> bool) {
        for share in shares {
            // A share's name ends with its epoch, its index and the number of the copy.
            let name = share.file_name().unwrap().to_str().unwrap();
            if is_meant(name.rsplit('-').nth(2).unwrap().parse().unwrap()) {
                log(&self.top, &format!("its holder destroys {name}"));
                fs::rename(share, self.top.join("destroyed").join(name)).unwrap();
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
            if let Some(share) = self.share("keys", name, current) {
                flags += &format!(" --share {share:?} {fingerprints}");
            }
            turns.push((name, flags));
        }
        turns
    }

    pub(super) fn answer_reshare(&self, live: &Machine, name: &str, flags: &str) {
        let plan = self.plan(self.new_epoch);
        let flags = format!("--purpose reshare --plan {plan:?} --dir . {flags}");
        self.answer(
            &self.request(self.new_epoch),
            &flags,
            &live.root.join(format!("{name}.txt")),
        );
    }

    /// A holder answers at home. The answer replaces their earlier one in the operator's directory.
    pub(super) fn answer(&self, request: &Path, flags: &str, answer: &Path) -> CommandOutput {
        let _ = fs::remove_file(answer);
        let line = format!("answer {request:?} {flags} --out {answer:?}");
        run(&self.top.join("keys"), &line, &[])
    }

    /// Unlocks a machine with the key files in the directory `keys`, and the shares in the directories `shares`.
    pub(super) fn unlock(
        &self,
        machine: &Machine,
        keys: &str,
        shares: &[&str],
    ) -> Result<(), String> {
        let set = machine.status()["set"].take();
        let mut turns = Vec::new();
        for name in names(&set) {
            if let Some(share) = shares
                .iter()
                .find_map(|place| self.share(place, name, &set))
            {
                turns.push((name, format!("--share {share:?} {}", key_flags(keys, name))));
            }
        }
        if turns.len() < M {
            return Err(format!("too few holders have their shares of {set}"));
        }

        for (name, flags) in &turns[..M] {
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

    /// A holder's share of a set, if the directory `place` has it.
    fn share(&self, place: &str, name: &str, set: &Value) -> Option<PathBuf> {
        let label = format!("-{name}-{}-", set["id"].as_str()?);
        let mut shares = entries(&self.top.join(place)).unwrap().into_iter();
        shares.find(|share| share.to_str().unwrap().contains(&label))
    }

    fn plan(&self, epoch: u64) -> PathBuf {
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
