//! Customers, the login and witnesses check a D-TA's log. `packaging/scripts/logs.sh` runs the tests that are ignored here.

mod customers;
mod scenarios;
mod witnesses;

use std::path::PathBuf;

use serde_json::Value;

use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::monitored_dta::append;
use crate::common::process::CommandOutput;
use crate::common::shell_commands::assert_contains;

impl TestCustomer {
    fn fetch(&self) -> CommandOutput {
        self.request(&format!("client-share --identity {:?}", new_identity()))
    }

    /// The exit code of `dta request log`, and its statement about the first D-TA.
    fn statement(&self, flags: &str) -> (i32, Value) {
        let output = self.request(&format!("log --json {flags}"));
        let all: Value = output
            .stdout
            .parse()
            .unwrap_or_else(|_| panic!("{output:?}"));
        println!("{all} {}", output.stderr);
        (output.code, all["dtas"][0].clone())
    }

    fn evidence(&self, dta: &Dta) -> PathBuf {
        self.path(&format!("seen/evidence/dta-{}", dta.authority_id()))
    }
}

impl Dta {
    /// Fills a shard with the shares of another customer, and closes it. The authority is unlocked again afterwards.
    fn close_a_shard(&mut self) {
        let busy = TestCustomer::register(&[self], &format!("busy-{}", &new_identity()[..8]));
        busy.fetch().ok();
        busy.lift_rate_limits(self);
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
        self.wait_for_checkpoint();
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

fn dta_with_customer() -> (Dta, TestCustomer) {
    let dta = crate::common::login_instance::LoginInstance::unlocked_dta("east");
    let customer = TestCustomer::register(&[&dta], "acme");
    (dta, customer)
}
