//! What people get wrong while the D-TA serves.

use hsm::harness::softhsm_module;

use super::*;
use crate::common::faulty_hsm::compile;
use crate::common::pty::{Pty, PtyOptions};

/// How many prompts a reshare has before its last holder has a share.
pub(super) const PROMPTS: usize = 14;

#[derive(Clone, Copy, Debug)]
pub(super) enum HumanMistake {
    /// Nobody does what the last screen of a reshare says.
    UnreadScreen,
    /// The terminal closes at this prompt of a reshare, counted from 0.
    HangUpAt(usize),
    KillAt(usize),
    EveryHolderNeeded,
    ClosedHsmEnv,
    MissingMount,
    FullToken,
    OwnHsmAdded,
    UnlockedPractice,
    RestoreEndedByUnlock,
}

impl HumanMistake {
    /// Every kind of mistake. The prompt at which a reshare breaks off is random.
    pub(super) fn all(rng: &mut SeededRng) -> [Self; 10] {
        let prompt = usize::try_from(rng.below(PROMPTS as u64)).unwrap();
        [
            Self::UnreadScreen,
            Self::HangUpAt(prompt),
            Self::KillAt(prompt),
            Self::EveryHolderNeeded,
            Self::ClosedHsmEnv,
            Self::MissingMount,
            Self::FullToken,
            Self::OwnHsmAdded,
            Self::UnlockedPractice,
            Self::RestoreEndedByUnlock,
        ]
    }
}

impl LossScenario {
    pub(super) fn make_mistake(&mut self, mistake: HumanMistake) {
        match mistake {
            HumanMistake::UnreadScreen => self.reshare(2),
            HumanMistake::HangUpAt(prompt) => {
                assert!(self.reshare_until(prompt).hang_up());
                self.reshare(2);
            }
            HumanMistake::KillAt(prompt) => {
                self.reshare_until(prompt).kill();
                self.run("dta ceremony reshare --abort");
                self.reshare(2);
            }
            HumanMistake::EveryHolderNeeded => self.reshare(3),
            HumanMistake::ClosedHsmEnv => {
                self.run("chmod 600 etc/dta/east/hsm.env");
            }
            HumanMistake::MissingMount => {
                self.run("mv ../away ../unmounted; mkdir mnt; ln -s $PWD/mnt ../away");
            }
            HumanMistake::FullToken => self.fill_the_token(),
            HumanMistake::OwnHsmAdded => self.add_own_hsm(),
            HumanMistake::UnlockedPractice => self.unlock_a_practice(),
            HumanMistake::RestoreEndedByUnlock => {
                self.east.servers.clear();
                let restore = "rm var/lib/dta/east/state.db*; dta restore var/backups/dta/east --root . --yes";
                assert_output_contains(self.east.sh(restore).failed(WAITING), "not running yet");
                self.east.start();
                self.unlock();
            }
        }
    }

    /// Leads a reshare at a terminal, and leaves this prompt unanswered.
    fn reshare_until(&self, last: usize) -> Pty {
        let mut dialogue = Vec::new();
        for name in &self.holders {
            dialogue.push(("Key file", format!("../{name}.holder")));
            dialogue.push(("Passphrase for", PASSPHRASE.to_owned()));
            dialogue.push(("[y/N] ", "y".to_owned()));
            dialogue.push(("PIN: ", String::new()));
            dialogue.push(("Press Enter", String::new()));
        }

        self.plan_reshare(2);
        let place = PtyOptions {
            directory: &self.east.root,
            environment: &[],
            term: "dumb",
        };
        let line = format!(
            "ceremony reshare reshare.toml --root . --out dealt-{}",
            self.epoch + 1
        );
        let mut terminal = Pty::start(place, &line);

        for (prompt, answer) in &dialogue[..last] {
            terminal.answer(prompt, answer);
        }
        terminal.expect(dialogue[last].0);
        terminal
    }

    /// Puts a module before the token that stores no object while `../full` exists.
    fn fill_the_token(&mut self) {
        let module = self.world.path().join("deviant.so");
        compile("tests/system/any_hsm/deviant.c", &module);
        self.run(&format!(
            "cd etc/dta/east; sed 's|^module.*|module = {module:?}|' hsm.toml >.deviant.toml"
        ));
        let variables = format!(
            "DTA_HSM_HABITS= DTA_HSM_MEMORY={:?} DTA_HSM_MODULE={:?}",
            self.world.path(),
            softhsm_module().unwrap()
        );

        self.east.servers.clear();
        self.east.servers = vec![
            serve_with(&self.east, "hsm", ".deviant.toml", &variables),
            serve(&self.east, "authority"),
            serve(&self.east, "proxy"),
        ];
        self.unlock();
        self.run("echo >../full");
    }

    fn add_own_hsm(&self) {
        let socket = "--hsm-socket $PWD/run/dta/east/hsm.sock";
        let added = self.east.sh(&format!(
            "dta hsm plan --add {socket} >own.toml; dta hsm add own.toml {socket} --out own {}",
            keys(self.quorum())
        ));
        assert_output_contains(added.failed(6), "already belongs to this D-TA");
    }

    /// A spare machine reaches the live token. It runs no proxy, because the live one has the port.
    fn unlock_a_practice(&self) {
        let mut spare = self.world.machine("practice", "east");
        let restored = spare.sh(
            "mkdir -p var/lib; ln -s $(realpath ../east/var/lib/dta-hsm) var/lib
             dta restore ../away/east --root . --yes --pin-file ../east/etc/dta/east/pin --tls-key ../tls.key \
               --authority-id $(cat ../east.id)",
        );
        assert_output_contains(restored.failed(WAITING), "not running yet");
        spare.servers = vec![serve(&spare, "hsm"), serve(&spare, "authority")];

        for name in self.quorum() {
            let unlock = format!(
                "rm -f ../{name}.holder.seen*; dta unlock --yes --no-wait {}",
                brought_by(name)
            );
            spare.sh(&unlock).ok();
        }
        spare.servers[1].terminate();
    }
}
