//! Writes customers or log entries directly into a D-TA that was killed while unlocked, using its keys. Going through
//! its sockets would take hours.

use std::time::Instant;

use ceremony::keys::passphrase::Passphrase;
use ceremony::keys::{HolderSecrets, sharefile};
use mpin::Suite;
use quorum::{ShareCollector, Timestamp};
use serde_json::{Value, json};
use state::{
    CustomerPolicy, NewCustomer, NewSigningKey, SealContext, SealingKey, SigningKeyAlgorithm,
    SigningKeyRole, StateDir, unwrap_k_hsm,
};
use wire::keys::{SignatureAlgorithm, SigningKey};

use crate::common::Dta;
use crate::common::customer::{new_identity, now};
use crate::common::process::wait_for;
use crate::load::IssuingBench;
use crate::operation::MeasuredOperation;

pub fn customers(bench: &mut IssuingBench, count: usize) -> Value {
    let dta = &mut bench.dta;
    dta.authority = None;
    let mut state = StateDir::open(&dta.path("state")).unwrap();
    let key = sealing_key(dta, &state);
    let change = state.add_customers(&key, (1..count).map(customer)).unwrap();
    drop(state);
    // At startup the authority trusts a registry only if its root is in the log.
    let mut entry = dta.last_event(&["policy-changed"]);
    entry["generation"] = change.generation.into();
    entry["registry_before"] = hex::encode(change.roots.before).into();
    entry["registry"] = hex::encode(change.roots.after).into();
    dta.append_to_the_log([entry]);
    let mut times = restart(bench);
    times["change"] = seconds(|| bench.customer.lift_rate_limits(&bench.dta));

    // Unlike a change of rates, a change of signing keys sends all keys to the proxy.
    let pair = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    std::fs::write(bench.dta.path("new.pub"), pair.verifying_key().to_pem()).unwrap();
    let add = format!("customer add newcomer --key {:?}", bench.dta.arg("new.pub"));
    // A D-TA whose backup is full refuses.
    if count <= 30_000 {
        times["add"] = seconds(|| bench.dta.operator(&add).ok());
    }
    times
}

pub fn shares(bench: &mut IssuingBench, count: usize) -> Value {
    entries(bench, MeasuredOperation::SHARE, count)
}

/// Each permit is for today and for a different device, so the authority must load them all at startup.
pub fn permits(bench: &mut IssuingBench, count: usize) -> Value {
    entries(bench, MeasuredOperation::PERMIT, count)
}

fn entries(bench: &mut IssuingBench, operation: MeasuredOperation, count: usize) -> Value {
    let dta = &mut bench.dta;
    let (path, body) = operation.request();
    let draft = bench.customer.draft(dta, path, &body);
    assert_eq!(bench.customer.send(dta, &draft).status, 200);
    // A change returns only once the log is signed.
    bench.customer.lift_rate_limits(dta);
    dta.authority = None;
    let mut entry = dta.last_event(&["client-share", "time-permits"]);
    // As in a log that grew for weeks, the nonces have expired.
    entry["expires"] = (now() - 86_400).into();
    dta.append_to_the_log((0..count).map(|number| {
        entry["nonce"] = format!("{number:022}").into();
        if let Some(identities) = entry.get_mut("identities") {
            *identities = json!([new_identity()]);
        }
        entry.clone()
    }));
    let log = dta.arg("state/audit");
    let vkey = dta.arg("out/authority.vkey");
    let verify = seconds(|| {
        dta.dta(&format!("audit verify --log {log:?} --vkey {vkey:?}"))
            .ok()
    });
    let mut times = restart(bench);
    times["verify"] = verify;

    // After a start, the authority reads its whole shard again before it writes the tiles that a statement needs.
    let proofs = || bench.dta.ask_unsigned("/v1/log", "from=1").json()["proofs"].take();
    bench.customer.lift_rate_limits(&bench.dta);
    wait_for("the tiles", || proofs() != json!([]));
    bench.customer.undeclare_key();
    times["statement"] = seconds(|| bench.customer.request("log --allow-undeclared").ok());
    times
}

fn restart(IssuingBench { dta, customer }: &mut IssuingBench) -> Value {
    let start = seconds(|| dta.start_authority());
    let unlock = seconds(|| dta.unlock(&[1, 2]));
    customer.wait_until_known(dta);
    json!({ "start": start, "unlock": unlock })
}

fn seconds<T>(work: impl FnOnce() -> T) -> Value {
    let began = Instant::now();
    work();
    json!(began.elapsed().as_millis() as f64 / 1e3)
}

fn customer(number: usize) -> NewCustomer {
    let pair = SigningKey::generate(SignatureAlgorithm::Ed25519).unwrap();
    let key = NewSigningKey {
        keyid: pair.verifying_key().keyid().parse().unwrap(),
        algorithm: SigningKeyAlgorithm::Ed25519,
        public_key: pair.verifying_key().as_bytes().to_vec(),
        roles: [SigningKeyRole::Enrol].into(),
        not_before: None,
        not_after: None,
    };
    NewCustomer {
        id: format!("customer-{number}").parse().unwrap(),
        policy: CustomerPolicy::default(),
        suite: Suite::Ro,
        signing_keys: vec![key],
        now: Timestamp::from_unix_seconds(now()).unwrap(),
    }
}

fn sealing_key(dta: &Dta, state: &StateDir) -> SealingKey {
    let chain = state.chain();
    let passphrase = Passphrase::from_file(&dta.path("passphrase")).unwrap();
    let mut collector = ShareCollector::new(chain);
    let context = SealContext::from_chain(chain);
    for number in [1, 2] {
        let holder = HolderSecrets::open(&dta.holder_key(number), &passphrase).unwrap();
        let share = sharefile::open(&dta.share(number), &holder).unwrap();
        assert!(
            collector
                .offer(share.share().index(), share.encoded())
                .is_accepted()
        );
    }
    let k_quorum = collector.combine().unwrap().k_quorum(&context.set_id);
    let k_hsm = unwrap_k_hsm(
        &dta.hsm.client(),
        &state.wraps()[0],
        &context,
        &chain.current().check_value,
    );
    SealingKey::derive(&k_hsm.unwrap(), &k_quorum, context).unwrap()
}
