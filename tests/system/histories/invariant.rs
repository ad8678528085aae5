//! What must hold after every step of a history.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use super::history::History;
use super::machine::{Machine, log, printed, run, sh};
use super::steps::{Luck, Step};
use crate::instances::guided_setup::WAITING;

/// What a restore depends on. One costs more than most steps, so it is repeated only if it could end differently.
#[derive(Default)]
pub(super) struct RestoreInputs {
    /// The off-site files, the manifest and the program's reports. Any change counts.
    state: String,
    /// The kept shares, and the seal keys. Only a loss counts.
    secrets: BTreeSet<String>,
}

impl History {
    pub(super) fn check(&mut self, after: Step) {
        let inputs = self.restore_inputs();
        // A commit whose outcome is unknown shows in none of the inputs.
        let may_hide_commit = matches!(after, Step::Run(_, Luck::KillAt(_) | Luck::FailedSync));

        let before = &self.last_checked;
        if may_hide_commit
            || inputs.state != before.state
            || !inputs.secrets.is_superset(&before.secrets)
        {
            self.check_that_former_holders_open_nothing();
            self.check_that_the_off_site_backup_restores();
            self.last_checked = inputs;
        }
    }

    pub(super) fn restore_inputs(&self) -> RestoreInputs {
        let disk = self.off_site_disk();
        let files = sh(
            &self.top,
            &format!("find {disk:?} -type f -printf '%P %s %T@\\n'"),
        )
        .ok();
        let manifest = (&self.status["set"], self.member_hsms());
        let reports = (&self.model.copied, self.model.reshared_to);

        let shares = self.holders.shares();
        let mut secrets = BTreeSet::from_iter(shares.iter().map(|it| it.display().to_string()));
        for hsm in &self.model.hsms {
            let epochs = self.live.seal_key_epochs(hsm);
            secrets.extend(epochs.iter().map(|epoch| format!("{hsm} {epoch}")));
        }

        RestoreInputs {
            state: format!("{files} {manifest:?} {reports:?}"),
            secrets,
        }
    }

    /// The machine is lost now, and the operator's directory with it. With one of its HSMs, each master key that was
    /// reported as copied issues the same share.
    fn check_that_the_off_site_backup_restores(&self) {
        log(&self.top, "\n--- a restore from the off-site backup");
        let folder = self.off_site_disk().join("east");
        let restored = match self.restore_with_any_hsm(&folder, &["keys"]) {
            Ok(restored) => restored,
            Err(why) => panic!("the D-TA is lost with its machine: {why}"),
        };

        let _proxy = restored.start_proxy();
        for customer in &self.model.copied {
            let issued = self.fetch_server_share(&restored, customer);
            assert!(
                issued.as_ref() == Ok(&self.model.server_shares[customer]),
                "the master key of {customer} was reported as copied, but is lost: {issued:?}"
            );
        }
    }

    /// After a reshare has reported success, former holders have a backup of their time, and have destroyed no share.
    fn check_that_former_holders_open_nothing(&self) {
        let epoch = self.model.reshared_to;
        let checked = self.top.join(format!("checked-{epoch}"));
        if epoch == 1 || checked.exists() {
            return;
        }

        // Former holders need not use our program, so its refusal below would not be enough.
        for name in self.member_hsms() {
            let epochs = self.live.seal_key_epochs(&name);
            assert!(
                epochs.iter().all(|of_key| *of_key >= epoch),
                "the reshare to epoch {epoch} has reported success, but {name} has the seal keys of {epochs:?}"
            );
        }

        log(&self.top, "\n--- former holders try a backup of their time");
        let attempt = self.restore_with_any_hsm(&self.top.join("stolen"), &["keys", "destroyed"]);
        assert!(
            attempt.is_err(),
            "former holders have opened a backup from before epoch {epoch}"
        );

        // Today's holders are the next reshare's former holders.
        sh(
            &self.top,
            &format!("rm -r stolen; cp -a live/var/backups/dta/east stolen; touch {checked:?}"),
        )
        .ok();
    }

    fn restore_with_any_hsm(&self, folder: &Path, shares: &[&str]) -> Result<Machine, String> {
        let mut failures = String::new();
        for hsm in &self.model.hsms {
            match self.restore(folder, hsm, shares) {
                Ok(restored) => return Ok(restored),
                Err(why) => failures += &format!("\nwith the HSM {hsm}: {why}"),
            }
        }
        Err(failures)
    }

    /// Restores a backup folder on an empty machine with a copy of one HSM, and unlocks it with the shares in these
    /// directories.
    fn restore(&self, folder: &Path, hsm: &str, shares: &[&str]) -> Result<Machine, String> {
        let mut machine = Machine::new(&self.top, "restored");
        self.live.clone_hsm(hsm, &machine);

        let etc = "../live/etc/dta/east";
        let vkey = fs::read_to_string(self.live.root.join("etc/dta/east/authority.vkey")).unwrap();
        let id = &vkey["dta/".len()..][..64];
        let restore = format!(
            "restore {folder:?} --root . --yes --authority-id {id} --token-label dta-{hsm} --pin-file pin \
             --tls-key {etc}/tls.key --tls-cert {etc}/tls.pem --ca-file {etc}/ca.pem"
        );
        let mut output = run(&machine.root, &restore, &[]);
        if output.code != WAITING && printed(&output).contains("--accept-older") {
            output = run(&machine.root, &format!("{restore} --accept-older"), &[]);
        }
        if !printed(&output).contains("the services are not running yet") {
            return Err(output.stderr);
        }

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
        self.holders.unlock(&machine, "restored/keys", shares)?;
        Ok(machine)
    }
}
