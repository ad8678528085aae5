//! Customers, the login and witnesses check a D-TA's log. `packaging/scripts/logs.sh` runs the tests that are ignored here.

mod customers;
mod lives;
mod witnesses;

use std::path::PathBuf;

use serde_json::Value;

use crate::common::Dta;
use crate::common::customer::{Customer, new_identity};
use crate::common::process::Ran;
use crate::common::typed::says;
use crate::common::watched::append;

impl Customer {
    fn fetch(&self) -> Ran {
        self.request(&format!("client-share --identity {:?}", new_identity()))
    }

    /// The exit code of `dta request log`, and its statement about the first D-TA.
    fn statement(&self, flags: &str) -> (i32, Value) {
        let ran = self.request(&format!("log --json {flags}"));
        let all: Value = ran.stdout.parse().unwrap_or_else(|_| panic!("{ran:?}"));
        println!("{all} {}", ran.stderr);
        (ran.code, all["dtas"][0].clone())
    }

    fn evidence(&self, dta: &Dta) -> PathBuf {
        self.path(&format!("seen/evidence/dta-{}", dta.authority_id()))
    }
}

impl Dta {
    /// Fills a shard with the shares of another customer, and closes it. The authority is unlocked again afterwards.
    fn close_a_shard(&mut self) {
        let busy = Customer::of(&[self], &format!("busy-{}", &new_identity()[..8]));
        busy.fetch().ok();
        busy.lift_rate(self);
        self.authority = None;
        let mut entry = self.last_event(&["client-share"]);
        self.append_to_the_log((0..5_000).map(|number| {
            entry["nonce"] = format!("{number:022}").into();
            entry.clone()
        }));
        if !std::fs::read_to_string(self.path("authority.toml"))
            .unwrap()
            .contains("audit_shard_mib")
        {
            append(&self.path("authority.toml"), "audit_shard_mib = 1\n");
        }
        self.start_authority();
        self.unlock(&[1]);
        crate::common::process::wait_for("a new shard", || {
            self.audit_entries()
                .iter()
                .any(|entry| entry["event"] == "shard-opened")
        });
        self.sign_all();
    }

    /// Removes the closed shards from the log, however young they are.
    fn archive(&self) {
        let key = std::fs::read_to_string(self.path("out/authority.vkey")).unwrap();
        std::fs::create_dir_all(self.path("archive")).unwrap();
        let log = self.path("state/audit");
        let to = self.path("archive");
        let all = "9000-01-01T00:00:00.000Z".parse().ok();
        let archived =
            auditor::archive(&log, &key.trim().parse().unwrap(), &to, all, None).unwrap();
        assert!(archived.iter().any(|shard| shard.removed));
    }
}

fn site() -> (Dta, Customer) {
    let dta = crate::common::login_site::LoginSite::found_dta("east");
    let customer = Customer::of(&[&dta], "acme");
    (dta, customer)
}
