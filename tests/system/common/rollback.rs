//! A D-TA whose disks are put back, so that its log forks.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use serde_json::{Value, json};

use super::customer::{RequestDraft, TestCustomer, new_identity, random, send_with};
use super::http::HttpResponse;
use super::process::wait_for;
use super::{Dta, copy_directory};

/// What a whole disk holds at one moment: state, log and anchor.
const DISK: [&str; 2] = ["state", "anchor"];

impl Dta {
    /// Saves the current contents of the disks.
    pub fn snapshot(&mut self) {
        self.authority.as_mut().unwrap().terminate();
        for part in DISK {
            copy_directory(&self.path(part), &self.path(&format!("old-{part}")));
        }
        self.start_authority();
    }

    /// Restores the snapshot, as if nothing had happened since.
    pub fn restore_snapshot(&mut self) {
        self.authority.as_mut().unwrap().terminate();
        for part in DISK {
            std::fs::remove_dir_all(self.path(part)).unwrap();
            copy_directory(&self.path(&format!("old-{part}")), &self.path(part));
            let owner_only = std::fs::Permissions::from_mode(0o700);
            std::fs::set_permissions(self.path(part), owner_only).unwrap();
        }
        // With the HSM's PIN, the attacker can remove the token's checkpoint too, so only outsiders can notice.
        let label = format!("dta-log-{}", &self.authority_id()[..16]);
        self.hsm.client().put_data(&label, b"{}").unwrap();
        self.start_authority();
    }

    /// Puts the snapshot back, and lets another customer make the log longer than it was.
    pub fn fork(&mut self) {
        let size = self.log_size();
        self.restore_snapshot();
        self.unlock_accepting_any_log();
        let other =
            TestCustomer::register(&[self], &format!("other-{}", hex::encode(&random()[..4])));
        other.lift_rate_limits(self);
        for _ in self.log_size()..size + 3 {
            assert_eq!(other.client_share(self, &new_identity()).status, 200);
        }
        self.wait_for_checkpoint();
    }

    /// Unlocks with holders who accept whatever log they are shown.
    pub fn unlock_accepting_any_log(&self) {
        let holders = &[1, 2][..usize::from(self.holder_count().min(2))];
        for number in holders {
            let key = self.holder_key(*number).display().to_string();
            let authority = self.authority_id();
            self.dta(&format!(
                "holder forget-log --holder-key {key:?} --authority {authority:?}"
            ))
            .ok();
        }
        self.unlock(holders);
    }

    /// Waits until outsiders can prove and read all entries so far.
    pub fn wait_for_checkpoint(&self) {
        let size = self.log_size();
        wait_for("a checkpoint and its tiles", || {
            let reply: Value = self
                .ask_unsigned("/v1/log", &format!("from=1,{size}"))
                .json();
            reply["proofs"][1]["size"] == json!(size)
        });
    }

    /// Archived entries count too.
    fn log_size(&self) -> u64 {
        self.audit_entries().pop().unwrap()["index"]
            .as_u64()
            .unwrap()
            + 1
    }

    pub fn ask_unsigned(&self, path: &str, query: &str) -> HttpResponse {
        send_with(self, &RequestDraft::get(self, path, query), &[])
    }
}

impl RequestDraft {
    pub fn get(dta: &Dta, path: &str, query: &str) -> Self {
        Self {
            method: "GET",
            path: path.to_owned(),
            query: Some(query.to_owned()),
            body: Vec::new(),
            created: dta.now(),
            lifetime: 60,
            nonce: random(),
            public_authority: dta.public_authority(),
            authority_id: dta.authority_id().to_owned(),
        }
    }
}

impl TestCustomer {
    /// Asks for a client share as an attacker would: with this key, and without a note.
    pub fn request_as_attacker(&self, dta: &Dta) {
        let mut body = json!({ "identity": new_identity(), "key": "k1" });
        body["recipient"] = hex::encode([9; 32]).into();
        let mut draft = self.draft(dta, "/v1/client-shares", &body);
        // A request from the very second in which the notes begin is not judged.
        draft.created += 3;
        assert_eq!(self.send(dta, &draft).status, 200);
        dta.wait_for_checkpoint();
    }
}

/// How many entries the checkpoint in a file covers, or 0 if the file is missing.
pub fn checkpoint_size(checkpoint: &Path) -> u64 {
    let note = std::fs::read_to_string(checkpoint).unwrap_or_default();
    let size = note.lines().nth(1).unwrap_or("0");
    size.parse().unwrap()
}
