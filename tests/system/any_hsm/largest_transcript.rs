//! The node key signs transcripts, which grow with the people in them. The check must cover the longest.

use std::fs;

use ceremony::keys::HolderSecrets;
use ceremony::keys::passphrase::Passphrase;
use hsm::protocol::MAX_MESSAGE_BYTES;
use quorum::Threshold;

use super::rig::{HsmRig, INIT, OFFICER};
use crate::common::fingerprints::fingerprint_flags;
use crate::common::write_holder;

const ALL: u8 = Threshold::MAX_HOLDERS;

/// As many people as a set can have, with the longest names.
struct LargestSet(Vec<String>);

impl LargestSet {
    fn new(rig: &HsmRig, set: &str) -> Self {
        let passphrase = Passphrase::from_file(&rig.dta.path("passphrase")).unwrap();
        let names = Vec::from_iter((0..ALL).map(|number| format!("{set:n<62}{number:02}")));
        for name in &names {
            let secrets = HolderSecrets::generate(&name.parse().unwrap()).unwrap();
            write_holder(&secrets, &rig.dta.path("."), &passphrase);
        }
        Self(names)
    }

    fn each(&self, flags: impl Fn(&str) -> String) -> String {
        Vec::from_iter(self.0.iter().map(|name| flags(name))).join(" ")
    }

    fn planned_as(&self, kind: &str) -> String {
        self.each(|name| format!("--{kind}-pub {name}.holder.pub"))
    }

    fn keys(&self) -> String {
        self.each(key)
    }

    fn approvals(&self, rig: &HsmRig, out: &str) -> String {
        fs::create_dir(rig.dta.path(out)).unwrap();
        for name in &self.0 {
            rig.run(&["ceremony approve plan.toml --out", out, &key(name)])
                .ok();
        }
        let files = fs::read_dir(rig.dta.path(out)).unwrap();
        let flags = files.map(|file| format!("--approval {}", file.unwrap().path().display()));
        Vec::from_iter(flags).join(" ")
    }
}

fn key(name: &str) -> String {
    format!("--holder-key {name}.holder --passphrase-file passphrase")
}

#[test]
fn the_largest_initial_ceremony_and_reshare_sign_less_than_the_check_does() {
    let mut rig = HsmRig::softhsm();
    let [old, new, old_domain, new_domain, admin, approvers] =
        ["old", "new", "red", "new-red", "admin", "approver"].map(|set| LargestSet::new(&rig, set));
    let plan = |rig: &HsmRig, holders: &LargestSet, domain: &LargestSet, more: &str| {
        let begin = format!(
            "ceremony plan --authority {:a<64} --m {ALL} --domain-m {ALL} --hsm-config hsm/hsm.toml {more}",
            ""
        );
        let holders = holders.planned_as("holder");
        let domain = domain.planned_as("domain");
        let written = rig.run(&[&begin, &holders, &domain, &approvers.planned_as("approver")]);
        rig.write("plan.toml", &written.ok());
    };
    let admin_set = format!("--admin-m {ALL} {}", admin.planned_as("admin"));
    plan(&rig, &old, &old_domain, &admin_set);
    let approvals = approvers.approvals(&rig, "approved");
    let everybody = [old.keys(), old_domain.keys(), admin.keys()].join(" ");
    rig.run(&[INIT, OFFICER, &approvals, &everybody]).ok();

    rig.serve();
    rig.dta.start_authority();
    for name in &old.0 {
        rig.run(&["unlock", &rig.share("out", name), &key(name)])
            .ok();
    }
    plan(&rig, &new, &new_domain, "--succeeds out/manifest.json");
    let approvals = approvers.approvals(&rig, "approved-next");
    let shares = old.each(|name| rig.share("out", name));
    let everybody = [old.keys(), new.keys(), new_domain.keys()].join(" ");
    let reshare = "ceremony reshare plan.toml --out next";
    let fingerprints = fingerprint_flags(&rig.dta.path("plan.toml")).join(" ");
    rig.run(&[reshare, &approvals, &shares, &everybody, &fingerprints])
        .ok();

    for transcript in ["out/transcript.json", "next/transcript-2.json"] {
        let value: serde_json::Value = serde_json::from_str(&rig.read(transcript)).unwrap();
        let signed = value["transcript"].to_string().len();
        // The rest is room for steps that a ceremony at a terminal adds.
        assert!(
            (32_768..MAX_MESSAGE_BYTES * 2 / 3).contains(&signed),
            "{transcript}: {signed}"
        );
    }
}
