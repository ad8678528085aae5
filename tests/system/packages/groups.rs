//! Both packages against one group: any two of three D-TAs.

use rustix::process::Signal;
use serde_json::Value;

use super::{login, sh};
use crate::common::Dta;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::evil_proxy::{EvilProxy, ProxyBehaviour};
use crate::common::process::CommandOutput;
use crate::common::shell_commands::assert_contains;

const DRIVERS: [&str; 2] = [
    "env PYTHONPATH=$ROOT/clients/python/src $ROOT/target/clients/bin/python -B $ROOT/clients/python/tests/drive.py",
    "node $ROOT/clients/javascript/tests/drive.mjs",
];

const POLICY: &str = "permit_window_days = 3
operations = [\"client-share\", \"server-share\", \"time-permit\"]
[rates.server-share]
per_minute = 1000
burst = 1000";

struct PackageGroupFixture {
    dtas: [Dta; 3],
    customer: TestCustomer,
    tomorrow: String,
    /// The drivers' call for a client share, the server share and a permit.
    everything: String,
    /// What `dta request` gave for it before the split.
    expected: String,
}

impl PackageGroupFixture {
    /// The split is left unfinished, so each member still serves its own key `k1`.
    fn from_two_dtas() -> Self {
        let dtas = ["east", "north", "west"].map(Dta::unlocked);
        let customer = TestCustomer::register(&[&dtas[0], &dtas[1]], "acme");
        let west = customer.section(&dtas[2]);
        for dta in &dtas {
            let script =
                format!("echo '{POLICY}' >policy; dta customer policy set acme --file policy");
            dta.sh(&script).ok();
        }
        let tomorrow = customer.sh("date -ud tomorrow +%F").ok().trim().to_owned();
        let identity = new_identity();
        let before = customer.sh(&format!(
            "dta request client-share --raw --identity {identity} --encoding milagro
            dta request server-share --raw
            dta request time-permit --raw --identity {identity} --from {tomorrow} --days 1
            dta request server-share --out server.share >&2"
        ));
        let expected = before.ok();
        let share = customer.arg("server.share");
        let flags = format!("--threshold 2 --add {west:?} --server-share {share:?}");

        // A split keeps the secret, so a login's devices must keep their key.
        let key_names = login::key_names(&customer);
        customer.split(&dtas.each_ref(), &flags);
        assert_eq!(login::key_names(&customer), key_names);

        let everything = format!("everything {tomorrow} {identity}");
        Self {
            dtas,
            customer,
            tomorrow,
            everything,
            expected,
        }
    }

    /// Runs both drivers, with `customer.toml` passed through the filter `edit`. No call times out, so a driver that
    /// waits for a frozen member, even to exit, is ended by `timeout`.
    fn both_with(&self, edit: &str, call: &str) -> [CommandOutput; 2] {
        let here = &self.customer.path(".");
        let script = format!(
            "{{ printf '%s_seconds = 3600\\n' timeout deadline; grep -v _seconds customer.toml; }} | {edit} >used.toml"
        );
        sh(here, &script).ok();
        let run = |driver| sh(here, &format!("timeout 120 {driver} used.toml {call}"));
        std::thread::scope(|scope| {
            DRIVERS
                .map(|driver| scope.spawn(move || run(driver)))
                .map(|thread| thread.join().unwrap())
        })
    }

    fn both(&self, call: &str) -> [CommandOutput; 2] {
        self.both_with("cat", call)
    }

    /// Both get everything, and name this member and no other.
    #[track_caller]
    fn do_without(&self, dta: &Dta, edit: &str) {
        for output in self.both_with(edit, &self.everything) {
            let printed = output.ok();
            let (shares, named) = printed.split_once("without ").expect(&printed);
            assert_eq!(shares, self.expected);
            assert!(named.starts_with(&format!("{}: ", dta.name)), "{printed}");
            assert_eq!(named.lines().count(), 1, "{printed}");
        }
    }

    fn while_frozen(&self, members: &[usize], then: impl FnOnce()) {
        let proxies = || {
            members
                .iter()
                .map(|at| self.dtas[*at].proxy.as_ref().unwrap())
        };
        proxies().for_each(|proxy| proxy.signal(Signal::STOP));
        then();
        proxies().for_each(|proxy| proxy.signal(Signal::CONT));
    }

    fn any_member_may_be_frozen(&self) {
        for (at, dta) in self.dtas.iter().enumerate() {
            self.while_frozen(&[at], || self.do_without(dta, "cat"));
        }
    }

    fn a_wrong_share_is_left_out(&self) {
        // East signs its replies, but issues with its old key.
        let wrong_key = "sed '0,/keys.k2/s//keys.k1/'";
        self.do_without(&self.dtas[0], wrong_key);

        // Permits are verified only together, so both wrong members must be found before the call fails.
        let permits = format!("permits {} {}", self.tomorrow, new_identity());
        for call in [&self.everything, &permits] {
            for output in self.both_with("sed '/^number = 3/,$!s/keys.k2/keys.k1/'", call) {
                let printed = output.failed(1);
                assert_contains(&printed, "Unverified: D-TA east");
                assert_contains(&printed, "commitment");
            }
        }
    }

    fn logs_in_with_a_member_away(&self) {
        self.while_frozen(&[0], || {
            login::the_example_works_with_both_servers(&self.customer)
        });
    }

    fn a_revocation_needs_two_parties(&self) {
        let lost = new_identity();
        self.while_frozen(&[0], || {
            let printed = self.both(&format!("revoke {lost}")).map(CommandOutput::ok);
            let again = self
                .customer
                .request(&format!("revoke --identity {lost:?} --json"));
            let again: Value = serde_json::from_str(&again.ok()).unwrap();
            let day = again["in_force_from"].as_str().unwrap();
            for printed in printed {
                assert_eq!(
                    printed,
                    format!("east lacks it: has not answered yet\n{day}\n")
                );
            }
        });
        // One member's word ends a request, though the others never answer.
        self.while_frozen(&[0, 1], || {
            for output in self.both(&format!("permits {} {lost}", self.tomorrow)) {
                assert_eq!(output.ok(), "revoked at west\n");
            }
        });
    }

    fn a_bad_file_is_refused_as_dta_request_refuses_it(&self) {
        let first_part = "$(sed -n '/^number = 1/,$p' customer.toml | grep -m1 ^commitment)";
        let second_key =
            format!("cat - <(echo '[dta.keys.k9]'; echo 'suite = \"RO\"'; echo \"{first_part}\")");
        let together = "cat - <(echo '[together.now]')";
        let swapped = "sed 's/^number = 1/number = 2/; t; s/^number = 2/number = 1/'";
        for (edit, reason) in [
            (
                "sed 's/^threshold = 2/threshold = 1/'",
                "the threshold is 1, but must be between 2",
            ),
            ("sed 's/^threshold = 2/threshold = 2.0/'", "threshold"),
            ("sed 's/^threshold/treshold/'", "unknown key"),
            (
                "sed '/^.group/,+2d'",
                "is missing, but a D-TA has a party `number`",
            ),
            (
                "sed '/^number = 2/d'",
                "every member of a group needs a party number",
            ),
            (swapped, "does not produce the group's commitment"),
            (
                &second_key,
                "must have exactly one key, which is its threshold share",
            ),
            ("sed '0,/\"RO\"/s//\"NU\"/'", "have the same suite"),
            (together, "cannot be used with [group]"),
        ] {
            for output in self.both_with(edit, &self.everything) {
                let printed = output.failed(1);
                assert_contains(&printed, "ConfigError: ");
                assert_contains(&printed, reason);
            }
            let printed = self
                .customer
                .sh("dta request key --config used.toml")
                .failed(2);
            assert_contains(Vec::from_iter(printed.split_whitespace()).join(" "), reason);
        }
    }

    fn parts_are_never_added(&self) {
        for output in self.both_with("sed '/^number = /d; /^.group/,$d'", &self.everything) {
            assert_eq!(output.stdout, "");
            assert_contains(
                output.failed(1),
                "ConfigError: D-TA east: it is a member of a group, but customer.toml has no [group]",
            );
        }
    }

    fn a_stricter_policy_at_one_member_costs_no_call(&self) {
        let set = |policy: &str| {
            let script =
                format!("echo '{policy}' >policy; dta customer policy set acme --file policy");
            self.dtas[0].sh(&script).ok();
        };
        set("permit_window_days = 1\noperations = [\"time-permit\"]");
        self.do_without(&self.dtas[0], "cat");
        set(POLICY);
    }

    fn the_example_site_refuses_it(&self) {
        let script =
            "timeout 120 node $ROOT/docs/examples/browser/server.mjs customer.toml alice 0";
        assert_contains(
            sh(&self.customer.path("."), script).failed(2),
            "describes a group",
        );
    }

    fn any_member_may_be_locked(&self) {
        for dta in &self.dtas {
            dta.sh("dta lock").ok();
            self.do_without(dta, "cat");
            dta.unlock(&[1, 2]);
        }
    }

    fn a_forged_reply_is_left_out(&mut self) -> EvilProxy {
        let evil = EvilProxy::replacing(&mut self.dtas[2]);
        evil.set_behaviour(ProxyBehaviour::ChangeReply(Box::new(|reply| {
            drop(reply.headers_mut().remove("signature"));
        })));
        self.do_without(&self.dtas[2], "cat");
        evil
    }

    /// West's replies are already forged.
    fn one_party_is_not_enough(&self) {
        self.dtas[1].sh("dta lock").ok();
        for output in self.both(&self.everything) {
            assert_contains(output.failed(1), "Refused: D-TA north: it is locked");
        }
        for output in self.both(&format!("revoke {}", new_identity())) {
            assert_contains(&output.stdout, "north lacks it: it is locked");
            assert_contains(
                &output.stdout,
                "west lacks it: its reply, with status 200, is not signed",
            );
            assert_contains(output.failed(1), "Refused: D-TA north: it is locked");
        }
    }
}

#[test]
fn both_packages_need_only_two_members_of_a_group_and_name_the_third() {
    let mut group = PackageGroupFixture::from_two_dtas();
    group.any_member_may_be_frozen();
    group.a_wrong_share_is_left_out();
    group.logs_in_with_a_member_away();
    group.a_revocation_needs_two_parties();
    group.a_bad_file_is_refused_as_dta_request_refuses_it();
    group.parts_are_never_added();
    group.a_stricter_policy_at_one_member_costs_no_call();
    group.the_example_site_refuses_it();
    group.any_member_may_be_locked();
    let _evil = group.a_forged_reply_is_left_out();
    group.one_party_is_not_enough();
}
