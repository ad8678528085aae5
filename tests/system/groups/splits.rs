//! Groups of real D-TAs: the split with its mistakes and its kills, and issuing and revoking while members are down.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};

use cli_support::confirmation::Question;
use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::kills;

use crate::common::consent::assert_unanswered;
use crate::common::customer::{TestCustomer, new_identity};
use crate::common::process::{self, CommandOutput, wait_for};
use crate::common::pty::{Pty, PtyOptions};
use crate::common::shell_commands::assert_contains;
use crate::common::{Dta, write_private};
use crate::reshares::reshare_faults::{SeededRng, is_long_run};

/// A D-TA with one holder, which is quick to found and to unlock.
fn solo(name: &str) -> Dta {
    let mut dta = Dta::initialise(name, 1, 1);
    dta.start();
    dta.unlock(&[1]);
    dta
}

fn restart(dta: &mut Dta) {
    dta.authority.as_mut().unwrap().kill();
    dta.start_authority();
    dta.unlock(&[1]);
}

fn flat(text: impl AsRef<str>) -> String {
    text.as_ref()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ")
}

fn events(dta: &Dta, event: &str) -> Vec<Value> {
    let mut entries = dta.audit_entries();
    entries.retain(|entry| entry["event"] == event);
    entries
}

/// The versions of the keys that a D-TA serves.
fn served(dta: &Dta) -> Vec<String> {
    let shown = dta.operator("customer show acme --json").ok();
    let shown: Value = serde_json::from_str(&shown).unwrap();
    let keys = shown["keys"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|key| key["state"] != "retired");
    keys.map(|key| key["key"].as_str().unwrap().to_owned())
        .collect()
}

/// A client share, the server share and a permit, by this configuration.
fn issued(customer: &TestCustomer, config: &str, identity: &str) -> [String; 3] {
    let who = format!("--identity {identity}");
    [
        format!("client-share {who}"),
        "server-share".to_owned(),
        format!("time-permit {who} --from $TOMORROW"),
    ]
    .map(|what| {
        static TOMORROW: std::sync::LazyLock<String> = std::sync::LazyLock::new(|| day(1));
        customer
            .sh(&format!(
                "TOMORROW={}; dta request {what} --raw --config {config}",
                *TOMORROW
            ))
            .ok()
    })
}

fn day(ahead: u64) -> String {
    wire::api::PermitDate::from_unix_seconds(crate::common::customer::now() + ahead * 86_400)
        .unwrap()
        .to_string()
}

fn permit(customer: &TestCustomer, identity: &str) -> CommandOutput {
    customer.request(&format!("time-permit --identity {identity:?}"))
}

#[test]
fn a_key_leaves_a_d_ta_only_with_its_operator_its_holders_and_the_signing_key() {
    let east = Dta::unlocked("east");
    let north = solo("north");
    let west = solo("west");
    let customer = TestCustomer::register(&[&east, &north], "acme");
    let all = [&east, &north, &west];
    let identity = new_identity();
    let section = customer.section(&west);
    let before = issued(&customer, "customer.toml", &identity);
    customer.sh("dta request server-share --out server.share; dta request server-share --dta east --out half").ok();
    let share = customer.arg("server.share");
    let half = customer.arg("half");
    let flags = [
        "--threshold",
        "2",
        "--add",
        &section,
        "--server-share",
        &share,
    ];

    for (flags, code, message) in [
        (
            &flags[..4],
            2,
            "the first key split requires --server-share or --new",
        ),
        (
            &["--server-share", &half],
            4,
            "is not the server share of the key",
        ),
        (
            &["--new", "--threshold", "3"],
            2,
            "the threshold is 3, but must be between 2 and the number of parties (2)",
        ),
        (
            &["--new", "--remove", "east"],
            2,
            "--remove cannot be used in a first split",
        ),
        (
            &["--new", "--remove", "east"],
            2,
            "if a D-TA is lost or compromised, get a new key without it",
        ),
        (
            &["--new", "--second", &format!("south={section}")],
            2,
            "no member is named \"south\"",
        ),
        (&["--new", "--add", &share], 2, "is not TOML"),
        (
            &["--new", "--add", &customer.arg("customer.toml")],
            2,
            "is not the [[dta]] section of one D-TA",
        ),
        (
            &["--finish"],
            6,
            "no key split has delivered threshold shares to all members yet",
        ),
    ] {
        assert_contains(flat(customer.try_split(flags).failed(code)), message);
        assert!(!customer.path("customer.toml.split").exists());
    }
    let join = |dta: &Dta, more: &str| dta.sh(&format!("dta customer join acme {more}"));
    assert_contains(
        flat(join(&east, "--party out/authority.vkey").failed(4)),
        "has not proposed a key split",
    );

    // Revocations advance the state without a new registry in memory. This backup must not count later.
    customer
        .request(&format!("revoke --identity {:?}", new_identity()))
        .ok();
    east.sh("dta backup --out before.backup").ok();

    let words = customer.propose_split(&flags);
    assert_eq!(
        customer.propose_split(&flags),
        words,
        "the same command resumes"
    );
    assert_contains(
        flat(customer.try_split("--threshold 2 --new").failed(6)),
        "a key split with different members",
    );
    let other_words = cli_support::fingerprint::from_hash(&[7; 32]);
    assert_contains(
        flat(customer.join(&east, &all, &other_words, &[]).failed(4)),
        "the check `words` failed",
    );
    let parties = customer.party_flags(&all);
    let printed = join(
        &east,
        &format!("{} {} --words '{words}'", parties[0], parties[1]),
    )
    .failed(4);
    assert_contains(
        flat(printed),
        &format!(
            "the check `parties` failed for D-TA {}",
            west.authority_id()
        ),
    );
    assert!(events(&east, "split-joined").is_empty());

    // A key without one of the roles cannot even send the order.
    let order = json!({ "order": customer.journal()["order"] });
    let weak = TestCustomer::register(&[], "weak");
    east.operator(&format!(
        "customer add weak --key {:?} --role enrol",
        weak.arg("customer.pub")
    ))
    .ok();
    let refused = weak.send(&east, &weak.draft(&east, "/v1/splits", &order));
    assert_contains(
        refused.json()["detail"].as_str().unwrap(),
        "does not have the role server-share",
    );

    // One holder of the two, even twice, is not enough. Nor is the other's signature from an earlier session.
    customer.join(&east, &all, &words, &[]).ok();
    east.sh("dta customer join acme --request --out early.txt; dta answer early.txt --purpose split $KEY2 --out stale.txt").ok();
    assert_contains(flat(join(&east, "--abort").ok()), "has left the split");
    customer.propose_split("");
    assert_contains(
        flat(customer.join(&east, &all, &words, &[1, 1]).ok()),
        "one more current holder must sign",
    );
    assert_contains(
        flat(join(&east, "--submit stale.txt").failed(4)),
        "this holder's answer does not belong to the open session",
    );
    let reshare = east.sh(
        "sed \"1i succeeds = '$(dta ceremony reshare --hash)'\" plan.toml > next.toml
        dta ceremony reshare next.toml --open",
    );
    assert_contains(
        flat(reshare.failed(6)),
        "the holders are being asked to approve a key split for customer acme",
    );
    for dta in [&north, &west] {
        customer.join(dta, &all, &words, &[]).ok();
    }
    assert_contains(
        flat(customer.try_split("").failed(6)),
        "waiting for east: its holders must sign",
    );
    // Nothing is dealt to an opening that is gone, and its member can join again.
    west.operator("lock").ok();
    west.unlock(&[1]);
    assert_contains(
        flat(customer.try_split("").failed(6)),
        "waiting for west: its operator must run",
    );
    assert!(events(&east, "split-dealt").is_empty());
    std::fs::copy(east.path("east.vkey"), west.path("typo.vkey")).unwrap();
    join(
        &west,
        &format!(
            "--party typo.vkey {} {} --words '{words}'",
            parties[1], parties[2]
        ),
    )
    .ok();
    for dta in [&north, &west] {
        customer.join(dta, &all, &words, &[1]).ok();
    }
    assert_contains(join(&west, "--show").ok(), "1  east, customer acme");

    let answered = east.sh("dta customer join acme --request --out request.txt
        dta answer request.txt --purpose split $KEY3 --out answer.txt 2>&1
        dta customer join acme");
    let shown = flat(answered.ok());
    for part in [
        &words,
        "any 2 of these 3 parties",
        "the old group: all 2 parties are needed 1 east 2 north the new group",
        &format!(
            "3 west, customer acme {} AN ADDITIONAL PARTY",
            west.authority_id()
        ),
        "Joined and signed",
    ] {
        assert_contains(&shown, part);
    }
    customer.try_split(&flags).ok();
    assert_eq!(events(&east, "split-dealt").len(), 1);
    for config in ["customer.toml", "customer.toml.old"] {
        assert_eq!(issued(&customer, config, &identity), before);
    }
    assert_eq!(
        customer.client_share(&east, &identity).json()["key"],
        "k1",
        "no part without its name"
    );
    for key in ["k1", "k2"] {
        assert_contains(
            flat(
                east.operator(&format!(
                    "customer retire acme {key:?} --yes {key:?} --even-if-in-use"
                ))
                .failed(6),
            ),
            "pass --force",
        );
    }
    assert_contains(east.operator("customer show acme").ok(), "NOT FINISHED");

    assert_contains(
        flat(customer.try_split("").failed(6)),
        "but is not finished",
    );
    assert_contains(
        flat(customer.try_split(&flags).failed(6)),
        "D-TA west is a member already",
    );
    // A split that is given up leaves the last one to be finished. No backup counts that lacks the part, was not
    // written, or needs a seal key that a reshare has destroyed.
    customer.propose_split("--restart");
    west.sh("dta backup --out nowhere/west.backup").failed(1);
    north
        .sh("dta backup --out early.backup
        sed \"1i succeeds = '$(dta ceremony reshare --hash)'\" plan.toml > next.toml
        dta ceremony reshare next.toml --out next --share $SHARE1 $KEY1")
        .ok();
    assert_contains(
        flat(customer.try_split("--finish").failed(6)),
        "waiting: the split needs east, north, west",
    );
    customer.finish_split(&all);
    assert_contains(
        customer.request("split --finish --yes").ok(),
        "west also serves k1",
    );
    assert_eq!(
        (served(&east), served(&west)),
        (
            vec!["k2".to_owned()],
            vec!["k1".to_owned(), "k2".to_owned()]
        )
    );
    assert_eq!(issued(&customer, "customer.toml", &identity), before);
    let with_the_old_file = customer.sh("dta request server-share --config customer.toml.old");
    let printed = flat(with_the_old_file.failed(4));
    assert_contains(&printed, "key-unknown");
    assert_contains(&printed, "use the new customer.toml");
    assert_eq!(
        customer.client_share(&east, &identity).json()["type"],
        "/problems/key-required"
    );
    assert_eq!(events(&east, "split-finished")[0]["wiped"], json!(["k1"]));
    for dta in [&east, &west] {
        dta.audit_verify().ok();
    }
    assert_contains(
        east.operator("customer retire acme k2 --yes k2 --force --even-if-in-use")
            .ok(),
        "retired",
    );
    let checked = customer.request("key");
    assert_contains(&checked.stdout, "tolerates 0 more outages");
    assert_contains(
        flat(checked.failed(4)),
        "D-TA east does not serve its pinned threshold share",
    );
}

/// A new customer with a group of any 2 of 3.
fn group_of_three() -> ([Dta; 3], TestCustomer) {
    let dtas = ["east", "north", "west"].map(solo);
    let customer = TestCustomer::register(&dtas.each_ref(), "acme");
    customer.split(&dtas.each_ref(), "--threshold 2 --new");
    customer.finish_split(&dtas.each_ref());
    (dtas, customer)
}

#[test]
fn a_second_machine_gets_no_threshold_share_without_the_holders_of_its_party() {
    let ([east, north, west], customer) = group_of_three();
    let private = solo("private");
    let section = customer.section(&private);
    let second = format!("--second west={section}");
    let all = [&east, &north, &west, &private];

    let without_west = format!("{second} --dealer east --dealer north");
    assert_contains(
        flat(customer.try_split(&without_west).failed(4)),
        "the check `party-consent` failed for D-TA west",
    );

    // No holder of a new party could be asked about its second machine.
    let other = solo("other");
    let with_two = format!(
        "--add {section:?} --second private={}",
        customer.section(&other)
    );
    assert_contains(
        flat(customer.try_split(&with_two).failed(4)),
        "a new party joins with one machine",
    );

    // If west's operator claims that its machine is lost, the other parties' holders see that west's are not asked.
    let replaced = [&east, &north, &private];
    let words = customer.propose_split(&format!("--remove west --add {section:?} --restart"));
    let order = customer.journal()["order"].clone();
    customer.join(&east, &replaced, &words, &[]).ok();
    let shown = east.sh("dta customer join acme --request --out request.txt
        dta answer request.txt --purpose split $KEY1 --out answer.txt 2>&1");
    assert_contains(
        flat(shown.ok()),
        "Party 3 of the old group leaves, and NO HOLDER OF THAT PARTY IS ASKED",
    );

    // The D-TAs refuse another tool that asks only east and north, as that of an earlier release does.
    customer.propose_split(&format!("{second} --restart"));
    let mut unasked = customer.journal()["order"].clone();
    unasked["dealers"] = order["dealers"].clone();
    for dta in [&east, &north, &west] {
        let request = customer.draft(dta, "/v1/splits", &json!({ "order": unasked }));
        let refusal = customer.send(dta, &request).json();
        assert_eq!(refusal["check"], "party-consent", "{refusal}");
    }

    // The tool turns that refusal into the dealers to name.
    let file = customer.path("customer.toml.split");
    let mut journal = customer.journal();
    journal["order"] = unasked;
    std::fs::write(&file, journal.to_string()).unwrap();
    assert_contains(
        flat(customer.try_split("").failed(4)),
        "`dta request split --restart --dealer east --dealer north --dealer west`",
    );

    let words = customer.propose_split(&format!("{second} --restart"));
    for dta in [&east, &north, &private] {
        customer.join(dta, &all, &words, &[1]).ok();
    }
    customer.join(&west, &all, &words, &[]).ok();
    assert_contains(
        flat(customer.try_split("").failed(6)),
        "waiting for west: its holders must sign",
    );
    assert_eq!(events(&east, "split-dealt").len(), 1, "the first split's");
    assert_eq!(served(&private), ["k1"]);

    let identity = new_identity();
    let expected = issued(&customer, "customer.toml", &identity);
    customer.join(&west, &all, &words, &[1]).ok();
    customer.try_split("").ok();
    assert_eq!(served(&private), ["k1", "k2"]);
    customer.finish_split(&all);

    // A party that keeps its machines need not deal again.
    customer.split(&all, "");
    assert_eq!(events(&west, "split-dealt").len(), 2);
    assert_eq!(issued(&customer, "customer.toml", &identity), expected);
    west.audit_verify().ok();
}

mod smoke {
    use super::*;

    #[test]
    fn a_member_that_is_frozen_sealed_or_restarted_costs_no_call_and_is_named() {
        let (mut dtas, customer) = group_of_three();
        let identity = new_identity();
        let expected = issued(&customer, "customer.toml", &identity);
        assert_contains(
            customer.request("key").ok(),
            "any 2 of 3 parties; tolerates 1 more outage",
        );
        for dta in &dtas {
            dta.proxy.as_ref().unwrap().signal(Signal::STOP);
            assert_eq!(issued(&customer, "customer.toml", &identity), expected);
            let output = customer.request(&format!("client-share --identity {identity:?}"));
            assert_contains(
                flat(&output.stderr),
                &format!("D-TA {}: has not answered yet", dta.name),
            );
            dta.proxy.as_ref().unwrap().signal(Signal::CONT);
        }
        for dta in &dtas[..2] {
            dta.operator("lock").ok();
        }
        let printed = flat(customer.request("server-share").failed(3));
        assert_contains(&printed, "east");
        assert_contains(&printed, "north");
        for dta in &dtas[..2] {
            dta.unlock(&[1]);
        }

        // A rebuilt member under its old name must not shorten the permit window.
        let rebuilt = solo("west");
        let section = customer.section_as(&rebuilt, "rebuilt");
        write_private(&rebuilt.path("policy.toml"), "permit_window_days = 1");
        rebuilt
            .sh("dta customer policy set acme --file policy.toml")
            .ok();
        assert_contains(
            flat(
                customer
                    .try_split(&format!("--remove west --add {section:?}"))
                    .failed(4),
            ),
            "the check `permit-window` failed for D-TA west",
        );

        // One after another, as in an upgrade, while a server keeps asking.
        let config = client::Config::load(&customer.path("customer.toml")).unwrap();
        let client = client::Client::new(config).unwrap();
        let identity = identity.parse().unwrap();
        let runtime = tokio::runtime::Runtime::new().unwrap();
        let calls = AtomicU32::new(0);
        let is_over = AtomicBool::new(false);
        std::thread::scope(|scope| {
            let server = scope.spawn(|| {
                let begun = Instant::now();
                while !is_over.load(Ordering::Relaxed) && begun.elapsed() < Duration::from_secs(120)
                {
                    let issued = runtime.block_on(client.client_share(
                        &identity,
                        None,
                        client::DtaSelection::All,
                    ));
                    assert_eq!(
                        hex::encode(*issued.unwrap().share.to_compressed()),
                        expected[0].trim()
                    );
                    calls.fetch_add(1, Ordering::Relaxed);
                    std::thread::sleep(Duration::from_millis(10));
                }
            });
            for dta in &mut dtas {
                dta.proxy.as_mut().unwrap().terminate();
                dta.authority.as_mut().unwrap().terminate();
                let before = calls.load(Ordering::Relaxed);
                wait_for("calls without it", || {
                    calls.load(Ordering::Relaxed) > before + 3 || server.is_finished()
                });
                dta.start_authority();
                dta.start_proxy();
                dta.unlock(&[1]);
                wait_for("the server to notice", || {
                    runtime.block_on(client.troubles()).is_empty() || server.is_finished()
                });
            }
            is_over.store(true, Ordering::Relaxed);
        });
    }
}

#[test]
fn a_revocation_holds_whoever_was_down_restored_or_added() {
    let ([east, north, mut west], customer) = group_of_three();
    let south = solo("south");
    let [first, second, third] = [(); 3].map(|()| new_identity());
    let revoke =
        |identity: &str| customer.request(&format!("revoke --identity {identity:?} --json"));
    let is_refused_without = |away: &Dta, identity: &str| {
        away.proxy.as_ref().unwrap().signal(Signal::STOP);
        let output = permit(&customer, identity);
        away.proxy.as_ref().unwrap().signal(Signal::CONT);
        assert_contains(flat(output.failed(4)), "is revoked");
    };

    west.operator("lock").ok();
    let printed: Value = serde_json::from_str(&revoke(&first).ok()).unwrap();
    assert_eq!(printed["lacking"][0]["dta"], "west");
    // The D-TAs before the split may have issued permits for their whole window.
    assert!(
        printed["in_force_from"].as_str() >= Some(&day(1)),
        "{printed}"
    );
    north.operator("lock").ok();
    assert_contains(
        flat(revoke(&second).failed(3)),
        "the revocation is not in effect",
    );
    for dta in [&north, &west] {
        dta.unlock(&[1]);
    }
    for away in [&east, &north, &west] {
        is_refused_without(away, &first);
    }
    assert_contains(
        customer.request("revocations --sync").ok(),
        "east: 0 added\nnorth: 1 added\nwest: 2 added\n",
    );
    is_refused_without(&east, &second);

    // West loses its disk but for its log, and comes back from the backup before all this.
    west.authority.as_mut().unwrap().terminate();
    west.sh("mv state lost; dta ceremony restore --backup split.backup --state-dir state --hsm-config $HSM --audit lost/audit --accept-older").ok();
    west.start_authority();
    west.unlock(&[1]);
    assert_eq!(served(&west), ["k1", "k2"]);
    customer.try_split("--finish --yes").ok();
    assert_eq!(served(&west), ["k2"]);
    assert_contains(
        customer.request("revocations --dta west").ok(),
        "west: 2 revoked\n  ",
    );
    is_refused_without(&east, &first);

    // North misses one, and then it is north and the new south that remain.
    north.operator("lock").ok();
    revoke(&third).ok();
    north.unlock(&[1]);
    let members = [&east, &north, &south];
    customer.split(
        &members,
        &format!("--remove west --add {:?}", customer.section(&south)),
    );
    for identity in [&first, &second, &third] {
        is_refused_without(&east, identity);
    }
    permit(&customer, &new_identity()).ok();
}

#[test]
fn a_list_that_is_too_long_or_never_comes_holds_up_no_sync_and_a_stalled_reply_no_permits() {
    let ([east, north, west], customer) = group_of_three();
    let revoke_at = |dta: &str| {
        let identity = new_identity();
        customer
            .request(&format!("revoke --identity {identity:?} --dta {dta:?}"))
            .ok()
    };
    let has = |dta: &str, count: usize| {
        let list = customer.request(&format!("revocations --dta {dta:?}")).ok();
        list.starts_with(&format!("{dta}: {count} revoked"))
    };
    let signal = |dta: &Dta, signal| dta.proxy.as_ref().unwrap().signal(signal);
    // No call times out, so one that waited for a frozen member would never end.
    let mut config = client::Config::load(&customer.path("customer.toml")).unwrap();
    (config.timeout, config.retry.deadline) =
        (Duration::from_secs(3600), Duration::from_secs(3600));
    let client = client::Client::new(config).unwrap();
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let sync = |most| {
        let synced = runtime
            .block_on(client.sync_revocations(most))
            .unwrap()
            .into_iter();
        Vec::from_iter(
            synced
                .map(|(_, one)| one.unwrap())
                .map(|one| (one.added, one.withheld, one.is_left_out)),
        )
    };

    for dta in ["east", "west", "west", "west"] {
        revoke_at(dta);
    }
    assert_eq!(sync(2), [(0, 3, false), (1, 3, false), (1, 0, true)]);

    revoke_at("north");
    signal(&west, Signal::STOP);
    std::thread::scope(|scope| {
        let syncing = scope.spawn(|| sync(100));
        wait_for("the sync of the others", || has("east", 2));
        signal(&west, Signal::CONT);
        assert_eq!(
            syncing.join().unwrap(),
            [(4, 0, false), (3, 0, false), (1, 0, false)]
        );
    });

    // The command gives up on a member after a third of the timeout, and makes no further attempt.
    revoke_at("east");
    signal(&west, Signal::STOP);
    let output = customer.sh(
        "sed '1i attempts = 1000\\ndeadline_seconds = 3600' customer.toml >patient.toml
        dta request revocations --sync --config patient.toml",
    );
    assert_contains(
        &output.stdout,
        "east: 0 added\nnorth: 1 added\nwest: NOT SYNCED: D-TA west: did not answer within 5 seconds",
    );
    output.failed(1);

    // West is frozen, so the reply comes from east and north. Then north stalls in the middle of it.
    let people = Vec::from_iter((0..768).map(|_| new_identity().parse().unwrap()));
    let days = client::DayRange {
        from: day(0).parse().unwrap(),
        days: 2,
    };
    let mut chunks = runtime
        .block_on(client.permit_chunks(&people, days, None, client::DtaSelection::All))
        .unwrap();
    let mut next = || {
        runtime
            .block_on(chunks.next())
            .unwrap()
            .map(|chunk| chunk.share.permits.len())
    };
    let first = next().unwrap();
    signal(&north, Signal::STOP);
    signal(&west, Signal::CONT);
    assert_eq!(
        first + std::iter::from_fn(next).sum::<usize>(),
        2 * people.len()
    );
    assert!(has(&east.name, 6));
}

#[test]
fn a_group_outlives_a_lost_journal_a_lost_table_a_restore_and_a_rotation() {
    let mut dtas = ["east", "north", "west"].map(solo);
    let customer = TestCustomer::register(&dtas.each_ref(), "acme");
    dtas[2].sh("dta backup --out early.backup").ok();
    let directory = customer.path(".");
    let at_a_terminal = |flags: &str| {
        let place = PtyOptions {
            directory: &directory,
            environment: &[],
            term: "dumb",
        };
        Pty::start(
            place,
            &Vec::from_iter(format!("request split --no-wait {flags}").split_whitespace()),
        )
    };

    // A script must say it, and a person is asked.
    assert_contains(customer.try_split("--new").failed(2), "--threshold");
    let mut terminal = at_a_terminal("--new");
    terminal
        .answer("Threshold, 2 to 3: ", "1")
        .expect("not a number in this range");
    terminal
        .answer("Threshold, 2 to 3: ", "2")
        .expect("any 2 of these 3 parties");
    assert_eq!(terminal.end().code, 6);
    let all = dtas.each_ref();
    let words = customer.propose_split("--new");
    assert_contains(
        flat(customer.join(all[0], &all, &words, &[]).stderr),
        "the old group: all 3 parties are needed 1 east 2 north 3 west the new group: any 2 of these 3 parties A LOWER THRESHOLD: 2 instead of 3",
    );
    customer.all_join(&all, &words);
    customer.try_split("").ok();

    // The members remember the order and the last request across a restart.
    customer.sh("rm customer.toml.split; dta request server-share --config customer.toml.old --dta east").ok();
    for dta in &mut dtas {
        dta.sh("dta backup --out split.backup").ok();
    }
    restart(&mut dtas[0]);
    assert_unanswered(&customer.try_split("--finish"), Question::WipeKeysInUse);
    let mut terminal = at_a_terminal("--finish");
    terminal
        .expect("east: the old key k1 was last used at 2")
        .expect("north: the old key k1 was not used");
    terminal
        .expect("including k1 at east")
        .answer("Wipe the old keys?", "n")
        .expect("nothing was wiped");
    assert_eq!((terminal.end().code, served(&dtas[0]).len()), (4, 2));
    write_private(&customer.path("customer.toml.split"), "{");
    let mut terminal = at_a_terminal("--finish");
    terminal
        .answer("Wipe the old keys?", "y")
        .expect("The split is finished");
    assert_eq!(terminal.end().code, 0);
    assert!(dtas.iter().all(|dta| served(dta) == ["k2"]));

    parts_are_never_added(&customer);

    // West loses its part k2. Servers may still pin it, so that name stays unused, also once the log is not read again.
    let west = &mut dtas[2];
    west.authority.as_mut().unwrap().terminate();
    west.sh("mv state lost; dta ceremony restore --backup early.backup --state-dir state --hsm-config $HSM --audit lost/audit --accept-older").ok();
    west.start_authority();
    west.unlock(&[1]);
    assert_eq!(west.sh("cat state/key-names.json").ok(), r#"{"acme":"k2"}"#);
    let all = dtas.each_ref();
    let words = customer.propose_split("--restart");
    let shown = flat(customer.join(all[0], &all, &words, &[]).stderr);
    assert_contains(
        &shown,
        "the old group: 2 of its 3 parties are needed 1 east 2 north 3 west",
    );
    assert!(
        !shown.contains("LOWER") && !shown.contains("ADDITIONAL") && !shown.contains("NEW"),
        "{shown}"
    );
    customer.all_join(&all, &words);
    customer.try_split("").ok();
    assert_eq!(served(all[2]), ["k1", "k3"]);
    let old = customer.sh("dta request server-share --config customer.toml.old --dta west");
    assert_contains(flat(old.failed(4)), "there is no master key k2");
    customer.finish_split(&all);

    // A rotation keeps the threshold, and a holder elsewhere sees today's group.
    all[2]
        .sh("dta customer retire acme k1 --yes k1 --even-if-in-use")
        .ok();
    for dta in all {
        dta.sh("dta customer rotate acme").ok();
    }
    customer.pin_again(&all, "");
    let mut terminal = at_a_terminal("--new");
    terminal
        .expect("threshold is 2.")
        .answer("Threshold, 2 to 3: ", "2");
    assert_eq!(terminal.end().code, 6);
    let words = customer.propose_split("--new");
    customer.join(all[0], &all, &words, &[]).ok();
    let shown = all[0].sh("dta customer join acme --request --out request.txt
        dta answer request.txt --purpose split $KEY1 --out answer.txt 2>&1");
    let shown = flat(shown.ok());
    assert_contains(&shown, "the old group: 2 of its 3 parties are needed");
    assert!(!shown.contains("LOWER"), "{shown}");
}

/// With a file that has lost its `[group]` and its numbers.
fn parts_are_never_added(customer: &TestCustomer) {
    customer
        .sh("sed '/^number = /d; /^.group/,$d' customer.toml >lost.toml")
        .ok();
    let identity = new_identity();
    let printed = "it is a member of a group, but customer.toml has no [group]";
    for call in [
        "key",
        "server-share",
        "client-share --identity $I",
        "time-permit --identity $I",
    ] {
        let output = customer.sh(&format!(
            "I={identity}; dta request {call} --config lost.toml"
        ));
        assert_contains(flat(output.failed(4)), printed);
    }
    customer
        .sh("dta request server-share --config lost.toml --dta east")
        .ok();
    let client =
        client::Client::new(client::Config::load(&customer.path("lost.toml")).unwrap()).unwrap();
    let identity = identity.parse().unwrap();
    let recipient = wire::sealed::RecipientKey::derive(&[7; 32]).public();
    let sealed = tokio::runtime::Runtime::new()
        .unwrap()
        .block_on(client.sealed_client_shares(&identity, recipient));
    assert_contains(base::error::error_chain(&sealed.unwrap_err()), printed);
}

#[test]
fn a_split_killed_at_any_moment_leaves_the_old_group_serving() {
    let (mut dtas, customer) = group_of_three();
    let identity = new_identity();
    let expected = issued(&customer, "customer.toml", &identity);
    let old = || std::fs::read_to_string(customer.path("customer.toml")).unwrap();
    let tool = |more: &[&str]| {
        let mut command = Command::new(process::dta());
        command
            .args([
                "request",
                "split",
                "--no-wait",
                "--config",
                &customer.arg("customer.toml"),
            ])
            .args(more);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .unwrap()
    };
    let mut rng = SeededRng::new();
    let mut usual = [Duration::ZERO; 2];
    for number in 0..if is_long_run() { 201 } else { 7 } {
        write_private(&customer.path("serving.toml"), &old());
        customer.all_join(&dtas.each_ref(), &customer.propose_split("--restart"));
        // The first split is timed. Each later one is killed while it makes the parts, or while it finishes.
        let stages: [&[&str]; 2] = [&[], &["--finish", "--yes"]];
        let killed_in = (number > 0).then_some(usize::from(number % 3 == 0));
        for (stage, flags) in stages.into_iter().enumerate() {
            let begun = Instant::now();
            let mut child = tool(flags);
            if killed_in == Some(stage) {
                std::thread::sleep(kills::random_delay(usual[stage]));
                match dtas.get_mut(usize::try_from(rng.below(5)).unwrap()) {
                    Some(dta) => restart(dta),
                    None => child.kill().unwrap(),
                }
            }
            child.wait().unwrap();
            if number == 0 {
                usual[stage] = begun.elapsed();
            }
            assert_eq!(
                issued(&customer, "customer.toml", &identity),
                expected,
                "kill {number}"
            );
            if stage == 1 {
                customer.try_split(flags).ok();
                break;
            }
            assert_eq!(
                issued(&customer, "serving.toml", &identity),
                expected,
                "kill {number}"
            );
            // It resumes, unless a member has forgotten it.
            if customer.journal()["is_written"] == false {
                let again = customer.try_split("");
                if again.code != 0 {
                    let printed = flat(again.stderr);
                    assert!(
                        printed.contains("the check `joined` failed")
                            || printed.contains("must run `dta customer join`"),
                        "{printed}"
                    );
                    break;
                }
            }
            for dta in &dtas {
                dta.sh("rm split.backup; dta backup --out split.backup")
                    .ok();
            }
        }
    }
    customer.split(&dtas.each_ref(), "--restart");
    customer.finish_split(&dtas.each_ref());
    assert_eq!(issued(&customer, "customer.toml", &identity), expected);
    for dta in &dtas {
        assert_eq!(
            served(dta).len(),
            1,
            "the finish wipes the parts of abandoned splits too"
        );
        dta.audit_verify().ok();
    }
}
