//! Whether the time of an operation tells one secret from random ones, by Welch's t-test, after Reparaz, Balasch and
//! Verbauwhede ("Dude, is my code constant time?", 2017).
//!
//! The two kinds of secrets are drawn in random order, so a slow or busy machine slows both alike. `make test-long`
//! runs this with the optimisations of a release, because a compiler can add a branch.
#![allow(clippy::print_stdout)]

use std::hint::black_box;
use std::time::Instant;

use mpin::{
    Blst, Curve, Day, Identity, IdentityPoint, MasterSecret, PermitPoint, ProofVersion, Suite,
};

type Scalar = <Blst as Curve>::Scalar;

const SAMPLES: usize = 60_000;
/// Chance alone gets this far less than once in a hundred million comparisons.
const LEAK_THRESHOLD: f64 = 6.0;

/// The extremes of a comb: even halves and the same entry at every step, and the largest scalar.
fn fixed_secrets() -> [[u8; 32]; 2] {
    let mut two = [0; 32];
    two[31] = 2;
    let mut last: [u8; 32] = crate::common::unhex(crate::common::ORDER)
        .try_into()
        .unwrap();
    last[31] -= 1;
    [two, last]
}

fn random_secret() -> [u8; 32] {
    *<MasterSecret>::random().unwrap().to_be_bytes()
}

/// The largest |t| between each fixed secret and random ones. `prepare` is not timed.
fn leak<I, O>(name: &str, prepare: impl Fn(&[u8; 32]) -> I, work: impl Fn(&I) -> O) -> f64 {
    let fixed = fixed_secrets();
    let inputs = Vec::from_iter((0..SAMPLES).map(|_| {
        let kind = usize::from(random_secret()[31]) % 3;
        let random = random_secret();
        (kind, prepare(fixed.get(kind).unwrap_or(&random)))
    }));
    let mut times = Vec::from_iter(inputs.iter().map(|(kind, input)| {
        let began = Instant::now();
        black_box(work(black_box(input)));
        (began.elapsed().as_secs_f64(), *kind)
    }));
    times.sort_by(|a, b| a.0.total_cmp(&b.0));
    // Interruptions hide a small difference, so the faster parts are compared on their own, too.
    let comparisons = [100, 90, 50].into_iter().flat_map(|percent| {
        let fastest = &times[..SAMPLES * percent / 100];
        let of = |kind| Vec::from_iter(fastest.iter().filter(|one| one.1 == kind).map(|one| one.0));
        [0, 1].map(|kind| welch(&of(kind), &of(2)).abs())
    });
    let largest = comparisons.fold(0.0, f64::max);
    println!(
        "{name}: |t| = {largest:.1}, median {:.0} us",
        times[SAMPLES / 2].0 * 1e6
    );
    largest
}

fn welch(a: &[f64], b: &[f64]) -> f64 {
    let [(mean_a, error_a), (mean_b, error_b)] = [a, b].map(|times| {
        let count = times.len() as f64;
        let mean = times.iter().sum::<f64>() / count;
        let squares: f64 = times.iter().map(|time| (time - mean).powi(2)).sum();
        (mean, squares / (count - 1.0) / count)
    });
    (mean_a - mean_b) / (error_a + error_b).sqrt()
}

fn scalar(bytes: &[u8; 32]) -> Scalar {
    Blst::scalar_from_be_bytes(bytes).unwrap()
}

#[test]
#[ignore = "make test-long runs it, in a release build"]
fn no_multiplication_by_a_secret_leaks_and_one_that_leaks_is_caught() {
    let point = Blst::hash_to_g1(b"timing", b"test");
    let comb = Blst::g1_comb(&point);
    assert!(leak("the generator's comb", scalar, Blst::g1_generator_mul) < LEAK_THRESHOLD);
    assert!(leak("a point's comb", scalar, |by| Blst::g1_comb_mul(&comb, by)) < LEAK_THRESHOLD);

    // The shares of different secrets must not differ in the time to normalise and encode them either.
    let master = |bytes: &[u8; 32]| {
        let master = MasterSecret::<Blst>::from_be_bytes(bytes).unwrap();
        black_box(master.commitment());
        master
    };
    let identity = Identity::of_mpin_id(b"timing");
    let base = IdentityPoint::hash(Suite::Ro, &identity);
    for version in ProofVersion::ALL {
        let issue = |master: &MasterSecret<Blst>| {
            let (share, proof) = master
                .proven_client_share(&base, version, b"timing")
                .unwrap();
            (share.to_compressed(), proof.to_bytes())
        };
        assert!(
            leak(
                &format!("a client share with proof {version:?}"),
                master,
                issue
            ) < LEAK_THRESHOLD
        );
    }
    let days = [0, 1].map(|day| PermitPoint::hash(Suite::Ro, Day::new(day), &identity));
    assert!(leak("two permits", master, |master| master.time_permits(&days)) < LEAK_THRESHOLD);

    // The mistake that this comb invites: to correct an even scalar only when it is one. That is one addition in fifty.
    let careless = |by: &Scalar| {
        let multiple = Blst::g1_comb_mul(&comb, by);
        match Blst::scalar_to_be_bytes(by)[31] & 1 {
            0 => Blst::g1_add(&multiple, &point),
            _ => multiple,
        }
    };
    assert!(leak("a comb that skips an addition", scalar, careless) > LEAK_THRESHOLD);
}
