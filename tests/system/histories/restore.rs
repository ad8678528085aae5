//! A restore with the real programs, on a second machine with a copy of one HSM. The live machine goes on meanwhile.

use std::fs;

use serde_json::Value;

use super::history::{FIRST_CUSTOMER, History};
use super::invariant::WayToRestore;
use super::machine::{Machine, log, printed, run, sh};

impl History {
    /// Restores an off-site backup. The seed picks among all the ways that the invariant has found.
    pub(super) fn restore_any(&self) {
        self.restore_one(|_| true);
    }

    /// Like [`Self::restore_any`], but of a backup that needs a key history, if there is one.
    pub(super) fn restore_earlier(&self) {
        let needs_history = |ways: &[WayToRestore]| ways.iter().all(|way| way.history.is_some());
        if !self.restore_one(needs_history) {
            self.restore_any();
        }
    }

    /// Returns whether the ways of some backup were `wanted`.
    fn restore_one(&self, wanted: impl Fn(&[WayToRestore]) -> bool) -> bool {
        let mut choices = Vec::new();
        for (name, ways) in self.checked.ways.iter().filter(|(_, ways)| wanted(ways)) {
            choices.extend(ways.iter().map(|way| (name, way)));
        }
        if choices.is_empty() {
            return false;
        }

        let (name, way) = choices[self.holders.draw("restore") % choices.len()];
        log(&self.top, &format!("\n--- a restore of {name} by {way:?}"));
        let restored = self.restore(name, way);

        // The unlock has compared each master key with its commitment.
        let listed = restored.dta("customer list --json").ok();
        let listed = serde_json::from_str::<Value>(&listed).unwrap().to_string();
        let registry = self.destination.backups[name].registry().unwrap();
        for customer in registry.customers() {
            assert!(listed.contains(&format!("\"{}\"", customer.id)), "{listed}");
        }
        if registry.master_keys().next().is_some() {
            assert_eq!(
                self.fetch_server_share(&restored),
                self.model.server_share,
                "{FIRST_CUSTOMER} has another master key"
            );
        }
        true
    }

    fn restore(&self, backup: &str, way: &WayToRestore) -> Machine {
        let mut machine = Machine::new(&self.top, "restored");
        self.live.clone_hsm(&way.hsm, &machine);

        // An HSM that was added after the backup has no instance there, and takes the place of the D-TA's own.
        if way.hsm != "east" {
            let copy = format!("cp -a {} east", way.hsm);
            sh(&machine.root.join("var/lib/dta-hsm"), &copy).ok();
        }

        let folder = self.destination.folder();
        let authority = self.destination.backups[backup].chain().authority_id();
        let etc = "../live/etc/dta/east";
        let mut restore = format!(
            "restore {folder:?} --backup {:?} --accept-older --authority-id {authority} --root . --yes \
             --token-label dta-{} --pin-file pin --tls-key {etc}/tls.key --tls-cert {etc}/tls.pem --ca-file {etc}/ca.pem",
            folder.join(backup),
            way.hsm
        );
        if let Some(history) = &way.history {
            restore += &format!(" --history {history:?}");
        }
        let output = run(&machine.root, &restore, &[]);
        assert!(
            printed(&output).contains("the services are not running yet"),
            "{backup} is not restored: {}",
            output.stderr
        );

        // The restore has chosen the instance that serves this HSM.
        let config = fs::read_to_string(machine.config("authority")).unwrap();
        let socket = config.lines().find(|line| line.starts_with("hsm_socket"));
        machine.start_hsm(socket.unwrap().rsplit('/').nth(1).unwrap());
        machine.start_authority(&[]);

        // The holders move their checkpoint files aside, as the manual says for a restore.
        sh(
            &self.top,
            "mkdir restored/keys; cp -p keys/*.holder restored/keys",
        )
        .ok();
        if let Err(why) = self.holders.unlock(&machine, "restored/keys") {
            panic!("{backup} is restored, but cannot be unlocked: {why}");
        }
        machine
    }
}
