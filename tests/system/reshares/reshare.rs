//! A reshare keeps the secrets, removes the old protection, and is atomic.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, sharefile};
use hsm::HsmClient;
use hsm::harness::SoftHsm;
use quorum::{ManifestChain, ShareCollector};
use state::{PendingSealKeyObject, SealContext, SealingKey, StateDir, unwrap_k_hsm};
use zeroize::Zeroizing;

use crate::common::customer::{TestCustomer, new_identity};
use crate::common::{Dta, copy_directory, process};
use crate::reshares::reshare_driver::ReshareDriver;

/// How often this event is in the audit log.
fn count(dta: &Dta, event: &str) -> usize {
    dta.audit_entries()
        .iter()
        .filter(|entry| entry["event"] == event)
        .count()
}

mod smoke {
    use super::*;

    #[test]
    fn new_holders_open_it_with_the_same_secrets_and_the_old_shares_are_stale() {
        let dta = Dta::unlocked("handover");
        let customer = TestCustomer::register(&[&dta], "acme");
        let identity = new_identity();
        let before = customer.client_share(&dta, &identity).json()["share"].clone();
        let plan = ReshareDriver::new(&dta, 3, 4);
        let printed = plan.run().ok();
        for wanted in [
            "unlock set: 3 of 4 instead of 2 of 3",
            "joining: handover-new-2, handover-new-3, handover-new-4; leaving: handover-holder-2, handover-holder-3",
            "handover-new-4 has answered.",
            "destroyed seal key",
            "From now on 3 of 4 holders unlock it; the old shares no longer work.",
        ] {
            let flat = printed.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(flat.contains(wanted), "{wanted}: {printed}");
        }
        assert!(
            printed.lines().all(|line| line.chars().count() <= 200),
            "{printed}"
        );
        let during = customer.client_share(&dta, &identity).json()["share"].clone();
        assert_eq!(before, during, "issuing goes on with the same secret");

        dta.operator("lock").ok();
        assert_eq!(dta.status()["set"]["epoch"], 2);
        let stale = dta.enter_share(2, &dta.share(2)).failed(4);
        assert!(
            stale.contains("not in the list of holders for epoch 2"),
            "{stale}"
        );
        let stale = dta.enter_share(1, &dta.share(1)).failed(4);
        assert!(stale.contains("stale-epoch"), "{stale}");
        plan.unlock(&[1, 2, 4]);
        let after = customer.client_share(&dta, &identity).json()["share"].clone();
        assert_eq!(before, after);

        for (event, times) in [
            ("reshare-opened", 1),
            ("reshare-consent", 2),
            ("reshare-confirmed", 4),
            ("reshared", 1),
            ("seal-key-destroyed", 1),
        ] {
            assert_eq!(count(&dta, event), times, "{event}");
        }
        dta.audit_verify().ok();

        let powers = crate::auditing::audit_report::reported_powers(&dta, "out/authority.vkey");
        let left = serde_json::json!(["handover-holder-2", "handover-holder-3"]);
        assert_eq!(powers["holders"]["changes"][1]["left"], left, "{powers}");
        assert_eq!(powers["holders"]["m"], 3, "{powers}");
        assert_eq!(powers["approvers"]["recorded"], true, "{powers}");
    }
}

#[test]
fn a_holder_who_cannot_come_is_waived_by_the_old_ones_and_the_log_says_so() {
    let dta = Dta::unlocked("waive");
    let mut plan = ReshareDriver::new(&dta, 2, 3);
    plan.waived = vec![3];
    plan.run().ok();
    let entries = dta.audit_entries();
    let reshared = entries
        .iter()
        .find(|entry| entry["event"] == "reshared")
        .unwrap();
    assert_eq!(reshared["waived"][0]["holder"], "waive-new-3");
    assert_eq!(count(&dta, "reshare-waiver"), 2);
    dta.operator("lock").ok();
    // The unconfirmed share is still valid.
    plan.unlock(&[1, 3]);
}

#[test]
fn what_is_missing_is_said_before_anything_is_opened() {
    let dta = Dta::unlocked("missing");
    let mut plan = ReshareDriver::new(&dta, 2, 3);
    plan.old = vec![1];
    let printed = plan.run().failed(2);
    assert!(
        printed.contains("you passed 1 share of the current set, but 2 are needed"),
        "{printed}"
    );
    plan.old = vec![1, 2];
    let mut arguments = plan.arguments();
    arguments.truncate(arguments.len() - 4);
    let printed = dta.dta(&arguments).failed(2);
    assert!(
        printed.contains("you did not pass the key of new unlock holder missing-new-3"),
        "{printed}"
    );
    assert_eq!(count(&dta, "reshare-opened"), 0);
    plan.run().ok();
    // The same plan again is refused: it follows a different manifest.
    let printed = dta.dta(&plan.arguments()).failed(6);
    assert!(
        printed.contains("`succeeds` in the plan is not the hash of the current manifest"),
        "{printed}"
    );
}

#[test]
fn a_sealed_authority_or_one_without_its_hsm_is_not_reshared_and_the_old_set_still_opens() {
    let mut dta = Dta::unlocked("solo");
    {
        let plan = ReshareDriver::new(&dta, 2, 2);
        dta.operator("lock").ok();
        plan.run().failed(3);
        dta.unlock(&[1, 2]);
        plan.write_plan();
    }
    dta.hsm.kill();
    let arguments = ReshareDriver {
        old: vec![1, 2],
        directory: "reshare".to_owned(),
        ..ReshareDriver::with_existing_holders(&dta, 2, 2)
    }
    .arguments();
    let printed = dta.dta(&arguments);
    assert_eq!(printed.code, 5, "{printed:?}");
    dta.hsm.start_with(process::dta()).unwrap();
    dta.operator("lock").ok();
    dta.unlock(&[2, 3]);
    assert_eq!(dta.status()["set"]["epoch"], 1);
}

/// Tries to open the state with M dismissed holders, a copy of the disk and the current HSM.
pub fn try_to_open(dta: &Dta, state: &Path, hsm: &SoftHsm) -> Result<(), String> {
    let state = StateDir::open(state).map_err(|e| e.to_string())?;
    let shares = [1, 2].map(|number| (dta.holder_key(number), dta.share(number)));
    let half = half_of(dta, state.chain(), &shares);
    open_with(&state, &half, hsm)
}

/// The quorum's half of the lock, from M shares of the set in these manifests.
pub fn half_of(
    dta: &Dta,
    chain: &ManifestChain,
    shares: &[(PathBuf, PathBuf)],
) -> Zeroizing<[u8; 32]> {
    let mut collector = ShareCollector::new(chain);
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    for (key, share) in shares {
        let key = HolderSecrets::open(key, &passphrase).unwrap();
        let share = sharefile::open(share, &key).unwrap();
        let verdict = collector.offer(share.share().index(), share.encoded());
        assert!(verdict.is_accepted(), "the shares are good: {verdict}");
    }
    let set_id = chain.current().unlock.set_id();
    collector.combine().unwrap().k_quorum(&set_id)
}

/// K from that half, and from the other one in the HSM.
pub fn sealing_key(state: &StateDir, half: &[u8; 32], hsm: &SoftHsm) -> Result<SealingKey, String> {
    let chain = state.chain();
    let context = SealContext::from_chain(chain);
    let client = HsmClient::connect(&hsm.socket()).unwrap();
    let serial = client.token_info().unwrap().serial;
    let wrap = state.wrap_for(&serial).unwrap();
    let k_hsm = unwrap_k_hsm(&client, wrap, &context, &chain.current().check_value)
        .map_err(|e| e.to_string())?;
    SealingKey::derive(&k_hsm, half, context).map_err(|e| e.to_string())
}

/// Opens everything in a state directory with that half and the HSM.
fn open_with(state: &StateDir, half: &[u8; 32], hsm: &SoftHsm) -> Result<(), String> {
    let key = sealing_key(state, half, hsm)?;
    let registry = state.unlock(&key).map_err(|e| e.to_string())?;
    for master in registry.master_keys() {
        key.open_master(master).map_err(|e| e.to_string())?;
    }
    Ok(())
}

#[test]
fn old_shares_with_an_old_backup_and_todays_hsm_open_nothing() {
    let mut dta = Dta::unlocked("backup");
    let _customer = TestCustomer::register(&[&dta], "acme");
    dta.authority.as_mut().unwrap().terminate();
    let backup = dta.path("backup");
    copy_directory(&dta.path("state"), &backup);
    restrict(&backup);
    // The attempt is realistic: before the reshare it succeeds.
    try_to_open(&dta, &backup, &dta.hsm).unwrap();

    dta.start_authority();
    dta.unlock(&[1, 2]);
    let reshare = ReshareDriver::new(&dta, 2, 3);
    reshare.run().ok();
    let new = [1, 2].map(|number| (reshare.key(number), reshare.share(number)));
    let refused = try_to_open(&dta, &backup, &dta.hsm).unwrap_err();
    assert!(refused.contains("seal key"), "{refused}");

    // With the current disk the HSM gives its half. The old shares do not work with it, but the new ones do.
    dta.authority.as_mut().unwrap().terminate();
    let before = StateDir::open(&backup).unwrap();
    let today = StateDir::open(&dta.path("state"));
    let today = today.unwrap();
    let old = [1, 2].map(|number| (dta.holder_key(number), dta.share(number)));
    let half = half_of(&dta, before.chain(), &old);
    let refused = open_with(&today, &half, &dta.hsm).unwrap_err();
    assert!(
        refused.contains("state.db was added or changed"),
        "{refused}"
    );
    let half = half_of(&dta, today.chain(), &new);
    open_with(&today, &half, &dta.hsm).unwrap();
    drop((before, today));

    // If it replaces the current disk, the authority does not even start.
    std::fs::rename(dta.path("state"), dta.path("today")).unwrap();
    std::fs::rename(&backup, dta.path("state")).unwrap();
    let mut authority = dta.spawn_authority(&[]);
    assert_eq!(authority.wait_for_end(), 6, "{}", authority.log());
    assert!(
        authority
            .log()
            .contains("The directory was rolled back to an older copy"),
        "{}",
        authority.log()
    );
}

pub fn restrict(directory: &Path) {
    use std::os::unix::fs::PermissionsExt;
    let mode = std::fs::Permissions::from_mode(0o700);
    std::fs::set_permissions(directory, mode).unwrap();
}

/// Every line that the authority logs on the way, in order.
const STEPS: [&str; 10] = [
    "reshare: the new seal key is noted",
    "reshare: the new seal key is made",
    "reshare: opened",
    "reshare-consent",
    "reshare-confirmed",
    "reshare: committing",
    "reshare: committed",
    "reshare: the token's anchor is at the new epoch",
    "destroyed a seal key",
    "reshare: done",
];

#[test]
fn killed_at_any_step_a_reshare_is_not_done_or_done_and_leaves_one_seal_key() {
    let mut epochs = [0, 0];
    let mut unanswered = 0;
    for (at, step) in STEPS.iter().enumerate() {
        let (epoch, printed) = kill_at(&format!("kill{at}"), step);
        epochs[epoch - 1] += 1;
        // If the reshare took effect, the command must never report that nothing was done.
        if let (2, Some(printed)) = (epoch, printed) {
            let printed = printed.split_whitespace().collect::<Vec<_>>().join(" ");
            for wanted in [
                "the change may or may not have been made",
                "keep both the old and the new shares",
                "If `dta status` shows epoch 2, the reshare is done",
            ] {
                assert!(printed.contains(wanted), "{step}: {printed}");
            }
            unanswered += 1;
        }
        // A kill at a step before the commit leaves the old epoch, unless it came late. A kill after the commit never
        // does.
        assert!(epoch == 2 || at < 6, "{step}");
    }
    assert!(epochs[0] > 0 && epochs[1] > 0, "{epochs:?}");
    assert!(unanswered > 0, "every commit was answered");
}

/// Kills the authority once it has logged `step`, restarts it and checks its state. Returns the epoch and, if the
/// command failed, its message.
fn kill_at(name: &str, step: &str) -> (usize, Option<String>) {
    let mut dta = Dta::unlocked(name);
    let customer = TestCustomer::register(&[&dta], "acme");
    let identity = new_identity();
    let before = customer.client_share(&dta, &identity).json()["share"].clone();
    let (arguments, (m, n)) = {
        let plan = ReshareDriver::new(&dta, 2, 3);
        plan.write_plan();
        (plan.arguments(), (plan.m, plan.n))
    };
    let reshare = Command::new(process::dta())
        .args(&arguments)
        .stdout(std::process::Stdio::null())
        .stderr(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let log = dta.path("authority.log");
    let started = Instant::now();
    while !std::fs::read_to_string(&log)
        .unwrap_or_default()
        .contains(step)
    {
        assert!(
            started.elapsed() < Duration::from_secs(60),
            "{step}: {}",
            dta.authority_log()
        );
        std::thread::sleep(Duration::from_micros(100));
    }
    dta.authority.as_mut().unwrap().kill();
    let ended = reshare.wait_with_output().unwrap();
    let printed = String::from_utf8_lossy(&ended.stderr).into_owned();

    let client = HsmClient::connect(&dta.hsm.socket()).unwrap();
    let genesis = std::fs::read(dta.path("out/manifest.json")).unwrap();
    let genesis = ManifestChain::verify(vec![serde_json::from_slice(&genesis).unwrap()]).unwrap();
    let old_key = genesis.current().hsm_keys[0].key_label.to_string();
    let label = PendingSealKeyObject::label(&genesis.authority_id());
    let pending = || {
        let bytes = client.get_data(&label).unwrap();
        PendingSealKeyObject::decode(&bytes, genesis.authority_id())
            .unwrap()
            .key
    };
    let new_key = pending();

    dta.start_authority();
    let epoch = usize::try_from(dta.status()["set"]["epoch"].as_u64().unwrap()).unwrap();
    assert_eq!(
        pending(),
        new_key,
        "{step}: a sealed authority clears nothing up"
    );
    if epoch == 1 {
        dta.unlock(&[1, 2]);
    } else {
        let plan = ReshareDriver {
            old: vec![1, 2],
            directory: "reshare".to_owned(),
            ..ReshareDriver::with_existing_holders(&dta, m, n)
        };
        plan.unlock(&[2, 3]);
    }

    assert_eq!(pending(), None, "{step}");
    let exists = |label: &str| client.seal_key_exists(label).unwrap();
    assert_eq!(exists(&old_key), epoch == 1, "{step}");
    if let Some(new_key) = new_key {
        assert_eq!(exists(new_key.as_str()), epoch == 2, "{step}");
    }
    if epoch == 1 {
        // Nothing stands in the way of another attempt.
        let again = ReshareDriver {
            old: vec![2, 3],
            directory: "second".to_owned(),
            ..ReshareDriver::with_existing_holders(&dta, m, n)
        };
        again.run().ok();
    }
    let after = customer.client_share(&dta, &identity).json()["share"].clone();
    assert_eq!(before, after, "{step}");
    dta.audit_verify().ok();
    (epoch, (!ended.status.success()).then_some(printed))
}
