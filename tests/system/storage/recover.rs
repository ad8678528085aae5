//! The HSM is lost: the same D-TA on another token, from a backup and its recovery quorum.

use std::path::Path;

use ceremony::keys::HolderSecrets;
use ceremony::keys::passphrase::Passphrase;
use hsm::harness::SoftHsm;

use crate::ceremonies::share_media::with_a_scanner;
use crate::common::arguments::{IntoArguments, to_line};
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::golden::assert_golden;
use crate::common::process::{CommandOutput, dta};
use crate::common::pty::assert_plain;
use crate::common::{Dta, write_holder};
use crate::reshares::remote_reshare::assert_knows_its_manifest;

/// A D-TA with a recovery quorum of fred, gina and hans, 2 of 3, in a directory where relative paths look the same everywhere.
pub struct RecoverableDta {
    pub dta: Dta,
    /// The replacement token.
    pub spare: SoftHsm,
}

impl RecoverableDta {
    pub fn initialised(name: &str) -> Self {
        let dta = Dta::before_the_ceremony(name, 2, 2);
        let spare = SoftHsm::new().unwrap();
        let fixture = Self { dta, spare };
        let mut arguments = fixture.plan_arguments(&fixture.dta.hsm);
        arguments.extend(["--domain-m", "2"].map(String::from));
        for holder in ["fred", "gina", "hans"] {
            fixture.new_key(holder);
            arguments.extend(["--domain-pub".to_owned(), format!("{holder}.holder.pub")]);
        }
        let plan = fixture.here(&arguments, &fixture.dta.hsm).ok();
        std::fs::write(fixture.dta.path("plan.toml"), plan).unwrap();
        let mut run = fixture.dta.ceremony_arguments();
        for holder in ["fred", "gina", "hans"] {
            run.extend(fixture.key_arguments(holder));
        }
        fixture.dta.dta(&run).ok();
        fixture
    }

    /// `dta ceremony plan` for the unlock holders 1 and 2 on a token.
    fn plan_arguments(&self, token: &SoftHsm) -> Vec<String> {
        let mut arguments: Vec<String> = ["ceremony", "plan", "--authority", &self.dta.name]
            .map(String::from)
            .into();
        let config = token.config_path().display().to_string();
        arguments.extend(["--m", "2", "--hsm-config", &config].map(String::from));
        for number in 1..=2 {
            let public = self.dta.holder_key(number).with_extension("holder.pub");
            arguments.extend(["--holder-pub".to_owned(), public.display().to_string()]);
        }
        arguments
    }

    fn key_arguments(&self, holder: &str) -> [String; 4] {
        [
            "--holder-key".to_owned(),
            format!("{}/{holder}.holder", self.dta.path("").display()),
            "--passphrase-file".to_owned(),
            self.dta.arg("passphrase"),
        ]
    }

    fn new_key(&self, name: &str) {
        let passphrase = Passphrase::from_file(&self.dta.path("passphrase")).unwrap();
        let secrets = HolderSecrets::generate(&name.parse().unwrap()).unwrap();
        write_holder(&secrets, &self.dta.path("."), &passphrase);
    }

    fn here(&self, arguments: impl IntoArguments, token: &SoftHsm) -> CommandOutput {
        let mut command = self.dta.command(arguments);
        command.envs([token.environment()]).output().unwrap().into()
    }

    /// A set's share file, by its index in the manifest.
    pub fn share(&self, set: &str, index: u8) -> String {
        let manifest = std::fs::read(self.dta.path("out/manifest.json")).unwrap();
        let manifest: serde_json::Value = serde_json::from_slice(&manifest).unwrap();
        let described = &manifest["manifest"][set];
        let set_id = described["set"]["set_id"]
            .as_str()
            .or(described["set_id"].as_str());
        self.dta
            .ceremony_file(&format!("{}-1-{index}-1.share", set_id.unwrap()))
    }

    /// Moves a recovery share onto paper, leaving no other copy. Returns the page's text.
    fn onto_paper(&self, holder: &str, index: u8) -> String {
        let share = self.share("domain", index);
        let page = share.replace("-1.share", "-2.paper.txt");
        let mut arguments: Vec<String> = ["holder", "duplicate", "--copy", "2", "--onto", "paper"]
            .map(String::from)
            .into();
        for (flag, value) in [
            ("--share", share.as_str()),
            ("--dir", "out"),
            ("--paper-readback", "scan.txt"),
        ] {
            arguments.extend([flag, value].map(String::from));
        }
        arguments.extend(self.key_arguments(holder));
        let out = self.dta.path("out");
        let scan = self.dta.path("scan.txt");
        let duplicate = || self.here(&arguments, &self.dta.hsm);
        with_a_scanner(&out, &scan, |page| page, duplicate).ok();
        std::fs::remove_file(self.dta.path(&share)).unwrap();
        page
    }

    /// Writes a plan for the spare token that succeeds the backup's manifest.
    pub fn write_recovery_plan(&self, backup: &str) {
        let inspect = format!("backup inspect {backup:?} --json");
        let shown = self.here(&inspect, &self.dta.hsm).ok();
        let shown: serde_json::Value = serde_json::from_str(&shown).unwrap();
        let hash = shown["manifest_hash"].as_str().unwrap();
        let plan = self
            .here(&self.plan_arguments(&self.spare), &self.spare)
            .ok();
        let succeeds = format!("plan = 1\nsucceeds = {hash:?}\n");
        let plan = plan.replace("plan = 1\n", &succeeds);
        std::fs::write(self.dta.path("recover.toml"), plan).unwrap();
    }

    pub fn recover(&self, shares: &[String], more: impl IntoArguments) -> CommandOutput {
        let config = self.spare.config_path();
        let more = to_line(more);
        let mut line = format!(
            "ceremony recover recover.toml --backup one.backup --state-dir state --out recovery \
             --hsm-config {config:?} {more}"
        );
        for share in shares {
            line += &format!(" --share {share:?}");
        }

        let keys = self.dta.key_flags(1..=2);
        let [fred, hans] = ["fred", "hans"].map(|holder| to_line(&self.key_arguments(holder)));
        self.here(&format!("{line} {keys} {fred} {hans}"), &self.spare)
    }

    /// The spare token's process, and the authority in front of it, unlocked with the shares in `out`.
    pub fn start_again(&mut self, out: &str) {
        let config = std::fs::read_to_string(self.dta.path("authority.toml")).unwrap();
        let socket = |hsm: &SoftHsm| hsm.socket().display().to_string();
        let anchor = self.dta.arg("anchor");
        let config = config
            .replace(&socket(&self.dta.hsm), &socket(&self.spare))
            .replace(&anchor, &format!("{anchor}-2"));
        std::fs::create_dir(format!("{anchor}-2")).unwrap();
        std::fs::write(self.dta.path("authority.toml"), config).unwrap();
        self.spare.start_with(dta()).unwrap();
        self.dta.start_authority();
        let shares = std::fs::read_dir(self.dta.path(out)).unwrap();
        let shares: Vec<_> = shares.map(|file| file.unwrap().path()).collect();
        for number in 1..=2 {
            let ends = format!("-2-{number}-1.share");
            let share = shares
                .iter()
                .find(|path| path.to_string_lossy().ends_with(&ends));
            self.dta.enter_share(number, share.unwrap()).ok();
        }
        assert_eq!(
            self.dta.status()["state"],
            "unlocked",
            "{}",
            self.dta.authority_log()
        );
    }
}

#[test]
fn a_d_ta_that_lost_its_hsm_issues_the_same_shares_from_another_token() {
    let mut fixture = RecoverableDta::initialised("red");
    fixture.dta.start();
    for number in 1..=2 {
        let share = fixture.dta.path(&fixture.share("unlock", number));
        fixture.dta.enter_share(number, &share).ok();
    }
    let acme = TestCustomer::register(&[&fixture.dta], "acme");
    let identity = new_identity();
    let before = acme.client_share(&fixture.dta, &identity).json()["share"].clone();
    let created = fixture.dta.audit_entries().into_iter();
    let created: Vec<_> = created
        .filter(|entry| entry["event"] == "master-key-created")
        .collect();
    assert!(created[0]["escrow"].is_string(), "{created:#?}");
    let out = fixture.dta.arg("one.backup");
    fixture.dta.operator(&format!("backup --out {out:?}")).ok();
    fixture.dta.authority.as_mut().unwrap().terminate();
    fixture.dta.hsm.kill();
    std::fs::rename(fixture.dta.path("state"), fixture.dta.path("lost")).unwrap();
    std::fs::rename(acme.path("customer.toml"), fixture.dta.path("acme.toml")).unwrap();

    fixture.write_recovery_plan("one.backup");
    let wrong = [fixture.share("unlock", 1), fixture.share("domain", 1)];
    let printed = fixture.recover(&wrong, "").failed(2);
    assert!(printed.contains("or --without-pins"), "{printed}");
    let printed = fixture.recover(&wrong, "--without-pins").failed(4);
    assert!(
        printed.contains(
            "the key of red-holder-1 does not belong to any holder of this recovery quorum"
        ),
        "{printed}"
    );
    assert!(
        printed.contains("only 1 of the 2 recovery shares needed were entered"),
        "{printed}"
    );
    assert!(!fixture.dta.path("state").exists() && !fixture.dta.path("recovery").exists());

    // fred has only a paper copy.
    let shares = [fixture.onto_paper("fred", 1), fixture.share("domain", 3)];
    let output = fixture.recover(&shares, "--pins acme.toml");
    assert_plain(&output.stdout);
    assert_plain(&output.stderr);
    let verify = "ceremony verify --transcript recovery/transcript.json \
                  --manifest recovery/manifest.json --plan recover.toml \
                  --vkey recovery/authority.vkey";
    let printed = format!(
        "$ dta ceremony recover recover.toml --backup one.backup --state-dir state --out recovery --hsm-config hsm.toml \
         --pins acme.toml --share FILE --share FILE\n{}\n\
         $ dta ceremony verify --transcript recovery/transcript.json --manifest recovery/manifest.json --plan recover.toml \
         --vkey recovery/authority.vkey\n{}",
        output.ok(),
        fixture.here(verify, &fixture.spare).ok()
    );
    assert_golden("recover.txt", &without_times(&printed));

    let kept = "cmp recover.toml state/records/2-*/plan.toml; cmp {recovery,state/records/2-*}/transcript.json";
    fixture.dta.sh(kept).ok();

    assert_knows_its_manifest(&fixture.dta.holder_key(1), || {
        fixture.start_again("recovery")
    });
    acme.pin_again(&[&fixture.dta], "");
    assert_eq!(
        acme.client_share(&fixture.dta, &identity).json()["share"],
        before
    );
    let entries = fixture.dta.audit_entries();
    assert_eq!(entries[0]["event"], "ceremony-recover");
    let powers =
        crate::auditing::audit_report::reported_powers(&fixture.dta, "recovery/authority.vkey");
    assert_eq!(powers["recovery"]["m"], 2, "{powers}");
    assert_eq!(
        powers["holders"]["changes"][0]["kind"], "recovered",
        "{powers}"
    );
    assert_still_whole(&fixture.dta, &fixture.dta.path("lost"));
}

/// Replaces the backup's time with `TIME`.
fn without_times(printed: &str) -> String {
    let words = printed.split_inclusive([' ', '\n']);
    let is_time = |word: &str| word.len() == 20 && word.ends_with('Z') && word.contains('T');
    words
        .map(|word| {
            let bare = word.trim_end();
            match is_time(bare) {
                true => word.replace(bare, "TIME"),
                false => word.to_owned(),
            }
        })
        .collect()
}

/// Asserts that the lost state was not touched.
fn assert_still_whole(dta: &Dta, lost: &Path) {
    let log = lost.join("audit").display().to_string();
    let key = dta.arg("out/authority.vkey");
    let printed = dta.dta(&format!("audit verify --log {log:?} --vkey {key:?}"));
    printed.ok();
}
