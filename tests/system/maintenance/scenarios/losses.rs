//! What is lost, and how the D-TA comes back from what people have kept.

use hsm::HsmClient;

use super::doctor_remedies::quoted;
use super::*;

pub(super) const RESTORE_FROM_OFF_SITE: &str = "dta restore ../away/east --tls-key ../tls.key --tls-cert ../tls.pem --ca-file ../ca.pem \
     --authority-id $(cat ../east.id)";

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Loss {
    /// The token's files and the PIN go with the machine.
    Machine,
    /// The replacement has another serial number.
    Hsm,
    SealKey,
    Share,
    /// The disks go back to before the last customer.
    Snapshot,
    SnapshotWithToken,
}

impl Loss {
    pub(super) const ALL: [Self; 6] = [
        Self::Machine,
        Self::Hsm,
        Self::SealKey,
        Self::Share,
        Self::Snapshot,
        Self::SnapshotWithToken,
    ];
}

impl LossScenario {
    pub(super) fn survive(&mut self, loss: Loss) {
        if matches!(loss, Loss::Snapshot | Loss::SnapshotWithToken) {
            self.copy_at_rest("etc var", "../snapshot");
            self.add_customer();
            self.follow_the_doctor();
        }
        let before = self.customers();

        match loss {
            Loss::Machine => self.replace_machine("east"),
            Loss::Hsm => self.replace_hsm(),
            Loss::SealKey => self.replace_seal_key(),
            Loss::Share => self.do_without_a_share(),
            Loss::Snapshot => self.go_back_without_the_token(),
            Loss::SnapshotWithToken => self.go_back_with_the_token(),
        }
        assert_eq!(self.customers(), before);
    }

    /// Destroys the machine, and puts what was kept onto an empty one in this directory.
    pub(super) fn lose_machine(&mut self, directory: &str) {
        self.east.servers.clear();
        fs::remove_dir_all(&self.east.root).unwrap();
        self.east = self.world.machine(directory, "east");
        self.run("dta restore ../away/east --check --without-hsm; cp -a ../safe/. .");
    }

    /// Destroys the machine, and brings the D-TA back on an empty one in this directory.
    pub(super) fn replace_machine(&mut self, directory: &str) {
        self.lose_machine(directory);
        let restore = RESTORE_FROM_OFF_SITE;

        // With a recovery quorum, nobody was asked to keep the token.
        if self.sets == ScenarioSets::UnlockAndDomain {
            return self.recover(restore);
        }

        // An operator who forgets to put a kept file back is told of it.
        if fs::remove_file(self.east.root.join("etc/dta/east/hsm.env")).is_ok() {
            let forgetful = format!("SOFTHSM2_CONF=/nowhere {restore} --root . --yes");
            let printed = self.east.sh(&forgetful).stderr;
            assert_output_contains(&printed, "restore your own copy");
            assert_output_contains(&printed, "east/hsm.env");
            self.run("cp -a ../safe/. .");
        }
        self.restore(restore);
    }

    fn replace_hsm(&mut self) {
        let serial = json(self.east.sh("dta hsm list --json"))["hsms"][0]["serial"].take();
        self.east.servers.clear();
        self.run(&format!("rm -r {TOKENS}/*"));

        let restore = "dta restore var/backups/dta/east --replace";
        if self.sets == ScenarioSets::UnlockAndDomain {
            return self.recover(restore);
        }

        self.run(&format!(
            "cp -a ../safe/{TOKENS}/. {TOKENS}; LC_ALL=C sed -i s/{serial}/1234567890abcdef/ {TOKENS}/*/token.object"
        ));
        let refusal = self.east.sh(&format!("{restore} --root . --yes")).failed(4);
        for key in ["token_serial", "replaces_serial"] {
            let line = quoted(&refusal, key);
            self.run(&format!(
                "sed -i '/^token_label/a {line}' etc/dta/east/hsm.toml"
            ));
        }
        self.restore(restore);
    }

    fn replace_seal_key(&mut self) {
        let socket = self.east.root.join("run/dta/east/hsm.sock");
        let token = HsmClient::connect(&socket).unwrap();
        for label in token.list_keys("dta-seal-").unwrap() {
            token.destroy_key(label.as_str()).unwrap();
        }

        self.follow_the_doctor();
        self.restart();
    }

    fn do_without_a_share(&mut self) {
        let name = self.holders.remove(0);
        self.run(&format!("rm {} dealt-*/*-{name}-*", stick(name)));
        if self.holders.len() >= self.m {
            return self.restart();
        }

        // The holder still has her key, and gets a new share.
        self.holders.push(name);
        self.east.servers.clear();
        self.recover("dta restore var/backups/dta/east");
    }

    /// The token has a later checkpoint, so the authority does not start.
    fn go_back_without_the_token(&mut self) {
        self.east.servers.clear();
        self.run(&format!(
            "rm -r ../snapshot/{TOKENS}; mv {TOKENS} ../snapshot/{TOKENS}; rm -r etc var; mv ../snapshot/* ."
        ));

        self.east.servers = vec![serve(&self.east, "hsm")];
        let start = r#"timeout 60 "$0" authority --config etc/dta/east/authority.toml"#;
        let refusal = self.east.sh(start).failed(6);

        self.east.servers.clear();
        self.restore(&quoted(&refusal, "dta restore").replace("COPY", "../away/east"));
    }

    /// Nothing on the machine shows its age, so the D-TA serves until the next night's copy.
    fn go_back_with_the_token(&mut self) {
        self.east.servers.clear();
        self.run("rm -r etc var; mv ../snapshot/* .");
        self.restart();

        // A backup is named by its second, and no real machine goes back within one.
        let is_later = "[ $(date +%s) -gt $(stat -c %Y ../away/east/last-backup) ]";
        wait_for("another second", || self.east.sh(is_later).code == 0);
        assert_output_contains(self.east.sh("dta backup").failed(1), "off-site copy failed");
        let refusal = self.east.try_copy().failed(4);

        self.east.servers.clear();

        // Even without `--backup`, the snapshot's later backup must not win over the copy.
        let advice = quoted(&refusal, "dta restore").split(' ');
        let plain = advice.filter(|word| *word != "--backup" && !word.starts_with("nightly-"));
        self.restore(&Vec::from_iter(plain).join(" "));
    }

    pub(super) fn restart(&mut self) {
        self.east.servers.clear();
        self.start_services();
        self.unlock();
    }

    fn recover(&mut self, restore: &str) {
        self.restore(&format!(
            "{restore} --new-hsm --pins ../shop1/customer.toml {}",
            keys(&[DOMAIN_HOLDER])
        ));
    }

    /// Runs a `dta restore` to its end, with the holders and their own copies. Returns its last screen.
    pub(super) fn restore(&mut self, command: &str) -> String {
        let root = if command.contains("--root") {
            ""
        } else {
            "--root ."
        };
        let command = format!(
            "{command} {root} --yes --take-over-hsm --share ../sticks {}",
            keys(&self.holders)
        );

        assert_output_contains(self.east.sh(&command).failed(WAITING), "not running yet");
        self.start_services();
        let printed = self.run(&command);
        let (_, last_screen) = printed
            .split_once("is restored and unlocked")
            .expect(&printed);
        last_screen.to_owned()
    }
}
