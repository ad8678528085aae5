//! Holders who do exactly what the program prints. They destroy a share when they are told to, and never otherwise.

use std::fs;
use std::path::{Path, PathBuf};

use base::files::low_level::entries;
use holder::key_fingerprint::ClaimedKeyOwner;
use operator_protocol::holder::HolderPublicKeys;
use serde_json::Value;

use super::machine::{Machine, log, run, sh, succeeded};
use crate::common::{PASSPHRASE, write_private};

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

/// Everybody's key is in `keys`. The shares that they keep are in `kept`, and those that they were told to destroy are in
/// `destroyed`, where only a dishonest holder looks.
pub(super) struct Holders {
    top: PathBuf,
    /// The epoch that the last plan would begin. A share of it is "new" to the holders, and an earlier one "old".
    new_epoch: u64,
    /// The text of the last request that they have answered.
    answered: String,
}

impl Holders {
    pub(super) fn new(top: &Path) -> Self {
        sh(top, "mkdir keys kept destroyed").ok();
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
            new_epoch: 1,
            answered: String::new(),
        }
    }

    /// Does what a command has printed, and receives the plan if the command has written one.
    pub(super) fn obey(&mut self, printed: &str) {
        if printed.contains(DESTROY_OLD_SHARES) {
            self.destroy(|epoch| epoch < self.new_epoch);
        }
        if self.plan(self.new_epoch + 1).exists() {
            self.new_epoch += 1;
        }
        if DESTROY_NEW_SHARES
            .iter()
            .any(|words| printed.contains(words))
        {
            self.destroy(|epoch| epoch == self.new_epoch && epoch > 1);
        }
    }

    fn destroy(&self, is_meant: impl Fn(u64) -> bool) {
        for share in entries(&self.top.join("kept")).unwrap() {
            // A share's name ends with its epoch, its index and the number of the copy.
            let name = share.file_name().unwrap().to_str().unwrap();
            if is_meant(name.rsplit('-').nth(2).unwrap().parse().unwrap()) {
                log(&self.top, &format!("its holder destroys {name}"));
                fs::rename(&share, self.top.join("destroyed").join(name)).unwrap();
            }
        }
    }

    /// Each member of the new set answers the last request, and consents with their share of the `current` set.
    pub(super) fn answer(&mut self, current: &Value) {
        let request = self.request(self.new_epoch);
        let plan = self.plan(self.new_epoch);
        match fs::read_to_string(&request) {
            Ok(text) if text != self.answered => self.answered = text,
            _ => return,
        }

        let plan_text = fs::read_to_string(&plan).unwrap_or_default();
        let members = PEOPLE
            .into_iter()
            .filter(|name| plan_text.contains(&format!("{name:?}")));
        let newcomers = members
            .clone()
            .filter(|name| !names(current).contains(name));
        let fingerprints = String::from_iter(newcomers.map(|name| self.fingerprint_flag(name)));
        for name in members {
            let consent = match self.share("kept", name, current) {
                Some(share) => format!("--share {share:?} {fingerprints}"),
                None => String::new(),
            };
            let _ = fs::remove_file(self.top.join(format!("{name}.txt")));
            let line = format!(
                "answer {request:?} --purpose reshare --plan {plan:?} --dir kept --out {name}.txt {} {consent}",
                key_flags("keys", name)
            );
            run(&self.top, &line, &[]);
        }
    }

    /// The flags with which M holders of the `current` set sign at the machine.
    pub(super) fn quorum_flags(current: &Value) -> String {
        names(current)[..M]
            .iter()
            .map(|name| key_flags("keys", name))
            .collect()
    }

    /// Unlocks a machine with the key files in the directory `keys`, and the shares in the directories `shares`.
    pub(super) fn unlock(
        &self,
        machine: &Machine,
        keys: &str,
        shares: &[&str],
    ) -> Result<(), String> {
        let set = machine.status()["set"].take();
        let mut flags = Vec::new();
        for name in names(&set) {
            if let Some(share) = shares
                .iter()
                .find_map(|place| self.share(place, name, &set))
            {
                flags.push(format!("--share {share:?} {}", key_flags(keys, name)));
            }
        }
        if flags.len() < M {
            return Err(format!("the holders have destroyed their shares of {set}"));
        }

        for flags in &flags[..M] {
            succeeded(machine.dta(&format!("unlock --yes --no-wait {flags}")))?;
        }
        Ok(())
    }

    /// A holder's share of a set, if the directory `place` has it.
    fn share(&self, place: &str, name: &str, set: &Value) -> Option<PathBuf> {
        let label = format!("-{name}-{}-", set["id"].as_str()?);
        let mut shares = entries(&self.top.join(place)).unwrap().into_iter();
        shares.find(|share| share.to_str().unwrap().contains(&label))
    }

    fn plan(&self, epoch: u64) -> PathBuf {
        self.top.join(format!("east-reshare-{epoch}.toml"))
    }

    fn request(&self, epoch: u64) -> PathBuf {
        self.top.join(format!("east-reshare-{epoch}-request.txt"))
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
    format!(" --holder-key {keys}/{name}.holder --passphrase-file pass")
}
