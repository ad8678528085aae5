//! No branch and no address depends on a master secret.
//!
//! Valgrind's Memcheck reports both for memory that is undefined, and for all that is computed from it. So the secret
//! is declared undefined. `make test-long` repeats this with the optimisations of a release.
#![cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]

use std::hint::black_box;
use std::process::Command;

use mpin::group::LagrangeWeight;
use mpin::{
    Blst, Curve, Day, Identity, IdentityPoint, MasterSecret, PermitPoint, ProofVersion,
    ShareStatement, Suite,
};

const COUNT_ERRORS: usize = 0x1201;
const MAKE_MEM_UNDEFINED: usize = 0x4d43_0001;

#[test]
#[ignore = "the test below runs it under Valgrind"]
fn multiply_by_an_undefined_secret() {
    let defined = MasterSecret::<Blst>::random().unwrap();
    let mut bytes = *defined.to_be_bytes();
    ask_valgrind(MAKE_MEM_UNDEFINED, &mut bytes);
    // Reading the secret shows that it is valid, and is not judged.
    let master = MasterSecret::<Blst>::from_be_bytes(&bytes).unwrap();

    let identity = Identity::of_mpin_id(b"constant time");
    let base = IdentityPoint::hash(Suite::Ro, &identity);
    let days = [0, 1].map(|day| PermitPoint::hash(Suite::Ro, Day::new(day), &identity));

    assert!(!leaks(|| master.commitment()));
    assert!(!leaks(|| master.client_share(&base)));
    assert!(!leaks(|| master.time_permits(&days)));
    assert!(!leaks(|| master.server_share()));
    assert!(!leaks(|| master.prove_knowledge(b"")));
    assert!(!leaks(|| master.deal(&LagrangeWeight::one(), 2, 3)));
    for version in ProofVersion::ALL {
        let share = || master.proven_client_share(&base, version, b"");
        let permit = || master.proven_time_permits(&days[..1], version, b"");
        assert!(!leaks(share) && !leaks(permit), "{version:?}");
    }

    // A proof of several permits branches on them and on the commitment, which are public.
    let permits = defined.time_permits(&days);
    let bulk = [0, 1].map(|at| ShareStatement::time_permit(&days[at], &permits[at]));
    let prover = MasterSecret::from_be_bytes(&bytes).unwrap();
    let prover = prover.with_commitment(defined.commitment());
    assert!(!leaks(|| prover.prove(&bulk, b"")));

    // The controls are the two mistakes that a comb invites.
    let digit = usize::from(master.to_be_bytes()[31] & 15);
    let table = black_box([Blst::g1_generator(); 16]);
    let add_if_even = || (digit & 1 == 0).then(|| Blst::g1_add(&table[0], &table[1]));
    assert!(leaks(add_if_even), "a branch goes unnoticed");
    assert!(leaks(|| table[digit]), "an address goes unnoticed");
}

fn leaks<T>(work: impl FnOnce() -> T) -> bool {
    let before = ask_valgrind(COUNT_ERRORS, &mut []);
    black_box(black_box(work)());
    ask_valgrind(COUNT_ERRORS, &mut []) > before
}

/// Makes a client request about `memory`. Without Valgrind the answer is 0.
#[allow(unsafe_code)]
fn ask_valgrind(request: usize, memory: &mut [u8]) -> usize {
    let words = [request, memory.as_mut_ptr() as usize, memory.len(), 0, 0, 0];
    let mut answer = 0;

    // SAFETY: the rotations add up to two full turns, so a processor changes nothing. Valgrind takes them as a signal,
    // reads the six words, and writes the answer's register.
    unsafe {
        #[cfg(target_arch = "x86_64")]
        std::arch::asm!(
            "rol rdi, 3; rol rdi, 13; rol rdi, 61; rol rdi, 51; xchg rbx, rbx",
            in("rax") &words, inout("rdx") answer,
        );
        #[cfg(target_arch = "aarch64")]
        std::arch::asm!(
            "ror x12, x12, 3", "ror x12, x12, 13", "ror x12, x12, 51", "ror x12, x12, 61", "orr x10, x10, x10",
            in("x4") &words, inout("x3") answer,
        );
    }
    answer
}

mod slow {
    use super::*;

    #[test]
    fn memcheck_sees_no_leak_of_a_master_secret_and_catches_the_controls() {
        let output = Command::new("valgrind")
            .args(["--quiet", "--error-limit=no"])
            .arg("--suppressions=tests/all/constant_time.supp")
            .arg(std::env::current_exe().unwrap())
            .args(["--ignored", "multiply_by_an_undefined_secret"])
            .output()
            .expect("no valgrind here; packaging/scripts/prerequisites.sh tests installs it");

        let [verdict, reports] =
            [&output.stdout, &output.stderr].map(|text| String::from_utf8_lossy(text));
        assert!(verdict.contains("ok. 1 passed"), "{verdict}\n{reports}");
    }
}
