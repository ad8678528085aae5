//! The two backends agree on every operation, for random inputs.
//!
//! 50 cases each; 1,000 with `DTA_TEST_LONG=1`. A failure prints its inputs and is kept as a
//! regression.

use mpin::device::{DatedPermit, Device, EphemeralScalar, LoginFactors};
use mpin::server::{LoginVerdict, MpinVerifier, PermitPolicy};
use mpin::{
    Blst, ChallengeScalar, ClientShare, Commitment, Curve, Day, DecodeError, DeviceToken, Encoding,
    Identity, IdentityClaim, IdentityPoint, KnowledgeProof, LoginPoint, MAX_PROOF_STATEMENTS,
    MasterSecret, PermitPoint, Pin, ProofVersion, ServerShare, ShareProof, ShareStatement, Suite,
    TimePermit, UncheckedPermit, Zkcrypto,
};
use proptest::array::uniform32;
use proptest::prelude::*;

use crate::common::cases;

/// Uniform bytes for a 512-bit integer.
fn wide() -> impl Strategy<Value = [u8; 64]> {
    (uniform32(any::<u8>()), uniform32(any::<u8>())).prop_map(|(high, low)| {
        let mut out = [0; 64];
        out[..32].copy_from_slice(&high);
        out[32..].copy_from_slice(&low);
        out
    })
}

fn suite() -> impl Strategy<Value = Suite> {
    proptest::sample::select(Suite::ALL.to_vec())
}

/// A master secret, as canonical bytes.
fn master() -> impl Strategy<Value = [u8; 32]> {
    wide().prop_map(|bytes| *Blst::scalar_to_be_bytes(&Blst::scalar_reduce(&bytes)))
}

/// Every result of scalar arithmetic as bytes.
fn scalars<C: Curve>(a: &[u8; 64], b: &[u8; 64]) -> Vec<[u8; 32]> {
    let a = C::scalar_reduce(a);
    let b = C::scalar_reduce(b);
    let zero = C::scalar_from_be_bytes(&[0; 32]).unwrap();
    [
        C::scalar_add(&a, &b),
        C::scalar_sub(&a, &b),
        C::scalar_sub(&zero, &a),
        C::scalar_mul(&a, &b),
        C::scalar_mul(&a, &zero),
        C::scalar_add(&a, &C::scalar_sub(&zero, &a)),
        a,
    ]
    .iter()
    .map(|scalar| *C::scalar_to_be_bytes(scalar))
    .collect()
}

/// Every result of group arithmetic as bytes.
fn groups<C: Curve>(message: &[u8], dst: &[u8], scalar: &[u8; 64]) -> Vec<Vec<u8>> {
    let s = C::scalar_reduce(scalar);
    let ro = C::hash_to_g1(message, dst);
    let nu = C::encode_to_g1(message, dst);
    let sum = C::g1_add(&ro, &nu);
    let doubled = C::g1_add(&ro, &ro);
    let product = C::g1_mul(&ro, &s);
    let q = C::g2_generator();
    let sq = C::g2_mul(&q, &s);
    assert!(C::g1_is_identity(&C::g1_add(&ro, &C::g1_neg(&ro))));
    assert!(C::pairings_cancel((&C::g1_neg(&product), &q), (&ro, &sq)));
    assert!(!C::pairings_cancel((&product, &q), (&ro, &sq)));
    let prepared = [q, sq].map(|point| C::prepare(&point));
    let infinity = C::g1_add(&ro, &C::g1_neg(&ro));
    for first in [C::g1_neg(&product), product, infinity] {
        for second in [ro, infinity] {
            assert_eq!(
                C::prepared_cancel([(&first, &prepared[0]), (&second, &prepared[1])]),
                C::pairings_cancel((&first, &q), (&second, &sq))
            );
        }
    }
    let mut out: Vec<Vec<u8>> = [ro, nu, sum, doubled, product, C::g1_neg(&ro)]
        .iter()
        .flat_map(|p| {
            [
                C::g1_to_compressed(p).to_vec(),
                C::g1_to_uncompressed(p).to_vec(),
            ]
        })
        .collect();
    for p in [q, sq, C::g2_add(&q, &sq), C::g2_add(&sq, &sq)] {
        out.push(C::g2_to_compressed(&p).to_vec());
        out.push(C::g2_to_uncompressed(&p).to_vec());
    }
    out
}

/// Every value that a D-TA issues or publishes, as bytes.
fn issued<C: Curve>(
    secret: &[u8; 32],
    suite: Suite,
    identity: &Identity,
    day: Day,
) -> Vec<Vec<u8>> {
    let master = MasterSecret::<C>::from_be_bytes(secret).unwrap();
    let point = IdentityPoint::hash(suite, identity);
    let permit_point = PermitPoint::hash(suite, day, identity);
    let mut out = vec![
        master.to_be_bytes().to_vec(),
        master.commitment().to_compressed().to_vec(),
        point.to_compressed().to_vec(),
        permit_point.to_compressed().to_vec(),
    ];
    for encoding in Encoding::ALL {
        out.push(master.client_share(&point).encode(encoding).to_vec());
        out.push(master.time_permit(&permit_point).encode(encoding).to_vec());
        out.push(master.server_share().encode(encoding).to_vec());
    }
    out
}

/// Both proofs, as bytes.
fn proofs<C: Curve>(
    secret: &[u8; 32],
    identity: &Identity,
    version: ProofVersion,
    fresh: &[u8; 32],
) -> [Vec<u8>; 2] {
    let master = MasterSecret::<C>::from_be_bytes(secret).unwrap();
    let point = IdentityPoint::hash(Suite::Ro, identity);
    let share = master.client_share(&point);
    let statements = [ShareStatement::client_share(&point, &share)];
    let proof = master
        .prove_in(version, &statements, b"context", fresh)
        .unwrap();
    [
        master
            .prove_knowledge_with(b"context", fresh)
            .to_bytes()
            .into(),
        proof.to_bytes(),
    ]
}

fn version() -> impl Strategy<Value = ProofVersion> {
    proptest::sample::select(ProofVersion::ALL.to_vec())
}

/// Moves a commitment from one backend to the other.
fn crossed<A: Curve, B: Curve>(commitment: Commitment<A>) -> Commitment<B> {
    Commitment::from_compressed(&commitment.to_compressed()).unwrap()
}

/// One login with the device on backend `D` and the server on backend `S`.
fn login_across<D: Curve, S: Curve>(
    secrets: &[[u8; 32]; 2],
    suite: Suite,
    pin: u32,
    scalars: (&[u8; 32], &[u8; 32]),
) -> ([u8; 48], [u8; 48], LoginVerdict) {
    let identity = Identity::of_mpin_id(&secrets[0]);
    let day = Day::new(pin);
    let issuers = secrets
        .each_ref()
        .map(|s| MasterSecret::<D>::from_be_bytes(s).unwrap());
    let point = IdentityPoint::hash(suite, &identity);
    let permit_point = PermitPoint::hash(suite, day, &identity);
    let share = ClientShare::combine(&issuers.each_ref().map(|m| m.client_share(&point))).unwrap();
    let permits = issuers.each_ref().map(|m| m.time_permit(&permit_point));
    let permit = TimePermit::combine(&permits).unwrap();
    let pin = Pin::new(pin).unwrap();
    let token = DeviceToken::extract(share, &point, &pin).unwrap();
    let factors = LoginFactors {
        suite,
        identity: &identity,
        token: &token,
        pin: &pin,
    };
    let device = Device::with_permit(
        &factors,
        &DatedPermit {
            day,
            permit: &permit,
        },
    )
    .unwrap();

    let shares = secrets
        .each_ref()
        .map(|s| MasterSecret::<S>::from_be_bytes(s).unwrap().server_share());
    let verifier = MpinVerifier::new(
        ServerShare::combine(&shares).unwrap(),
        PermitPolicy::Required,
    );
    let login = device.begin_with(EphemeralScalar::from_be_bytes(scalars.0).unwrap());
    let u = login.u().to_compressed();
    let claim = IdentityClaim::<S>::with_permit(suite, &identity, day);
    let y = ChallengeScalar::<S>::from_be_bytes(scalars.1).unwrap();
    let pending = verifier
        .open_with(&claim, day, LoginPoint::from_compressed(&u).unwrap(), y)
        .unwrap();
    let y = ChallengeScalar::<D>::from_be_bytes(&pending.challenge().to_be_bytes()).unwrap();
    let v = login.respond(&y).unwrap().to_compressed();
    let outcome = verifier.finish_unproven(pending, &LoginPoint::from_compressed(&v).unwrap());
    (u, v, outcome)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases()))]

    #[test]
    fn scalar_arithmetic_agrees(a in wide(), b in wide()) {
        prop_assert_eq!(scalars::<Blst>(&a, &b), scalars::<Zkcrypto>(&a, &b));
    }

    #[test]
    fn reading_a_scalar_agrees(bytes in uniform32(any::<u8>())) {
        let blst = Blst::scalar_from_be_bytes(&bytes).map(|s| Blst::scalar_to_be_bytes(&s));
        let zkcrypto =
            Zkcrypto::scalar_from_be_bytes(&bytes).map(|s| Zkcrypto::scalar_to_be_bytes(&s));
        prop_assert_eq!(blst, zkcrypto);
    }

    #[test]
    fn hashing_to_a_scalar_agrees(
        message in proptest::collection::vec(any::<u8>(), 0..300),
        dst in proptest::collection::vec(any::<u8>(), 1..100),
    ) {
        let blst = Blst::scalar_to_be_bytes(&Blst::hash_to_scalar(&message, &dst));
        let zkcrypto = Zkcrypto::scalar_to_be_bytes(&Zkcrypto::hash_to_scalar(&message, &dst));
        prop_assert_eq!(blst, zkcrypto);
    }

    #[test]
    fn group_arithmetic_and_hashing_agree(
        message in proptest::collection::vec(any::<u8>(), 0..300),
        dst in proptest::collection::vec(any::<u8>(), 1..100),
        scalar in wide(),
    ) {
        prop_assert_eq!(
            groups::<Blst>(&message, &dst, &scalar),
            groups::<Zkcrypto>(&message, &dst, &scalar)
        );
    }

    #[test]
    fn everything_issued_agrees(
        secret in master(), suite in suite(), identity in uniform32(any::<u8>()), day in any::<u32>(),
    ) {
        let (identity, day) = (Identity::from_bytes(identity), Day::new(day));
        prop_assert_eq!(
            issued::<Blst>(&secret, suite, &identity, day),
            issued::<Zkcrypto>(&secret, suite, &identity, day)
        );
    }

    #[test]
    fn proofs_agree_and_each_backend_believes_the_other(
        secret in master(), identity in uniform32(any::<u8>()), fresh in uniform32(any::<u8>()), version in version(),
    ) {
        let identity = Identity::from_bytes(identity);
        let [knowledge, proof] = proofs::<Blst>(&secret, &identity, version, &fresh);
        let expected = proofs::<Zkcrypto>(&secret, &identity, version, &fresh);
        prop_assert_eq!([&knowledge, &proof], expected.each_ref());

        let master = MasterSecret::<Blst>::from_be_bytes(&secret).unwrap();
        let commitment: Commitment<Zkcrypto> = crossed(master.commitment());
        let knowledge = KnowledgeProof::<Zkcrypto>::from_bytes(&knowledge).unwrap();
        prop_assert!(knowledge.verify(&commitment, b"context").is_ok());
        let point = IdentityPoint::hash(Suite::Ro, &identity);
        let (share, combed) = master.proven_client_share(&point, version, b"context").unwrap();
        let (_, normalised) = master.proven_client_share(&point.normalised(), version, b"context").unwrap();
        prop_assert_eq!(point.normalised().to_compressed(), point.to_compressed());
        let share = ClientShare::<Zkcrypto>::from_compressed(&share.to_compressed()[..]).unwrap();
        let point = IdentityPoint::<Zkcrypto>::hash(Suite::Ro, &identity);
        let statements = [ShareStatement::client_share(&point, &share)];
        for proof in [proof, combed.to_bytes(), normalised.to_bytes()] {
            let proof = ShareProof::<Zkcrypto>::from_bytes(&proof).unwrap();
            prop_assert!(proof.verify(&commitment, &statements, b"context").is_ok());
        }
    }

    #[test]
    fn the_second_backend_believes_permits_that_were_proved_together(
        secret in master(), identity in uniform32(any::<u8>()), days in 1..12_u32, version in version(),
    ) {
        fn points<C: Curve>(identity: [u8; 32], days: u32) -> Vec<PermitPoint<C>> {
            let identity = Identity::from_bytes(identity);
            Vec::from_iter((0..days).map(|day| PermitPoint::hash(Suite::Ro, Day::new(day), &identity)))
        }
        let master = MasterSecret::<Blst>::from_be_bytes(&secret).unwrap();
        let (permits, proof) = master.proven_time_permits(&points(identity, days), version, b"context").unwrap();
        let permits = permits.iter().map(|permit| TimePermit::from_compressed(&*permit.to_compressed()).unwrap());
        let pairs = Vec::from_iter(points::<Zkcrypto>(identity, days).into_iter().zip(permits));
        let statements = Vec::from_iter(pairs.iter().map(|(point, permit)| ShareStatement::time_permit(point, permit)));
        let proof = ShareProof::from_bytes(&proof.to_bytes()).unwrap();
        prop_assert_eq!(proof.version(), version);
        prop_assert!(proof.verify(&crossed(master.commitment()), &statements, b"context").is_ok());
    }

    #[test]
    fn a_device_on_one_backend_logs_in_to_a_server_on_the_other(
        secrets in [master(), master()], suite in suite(), pin in 0..=Pin::MAX, x in master(), y in master(),
    ) {
        let forth = login_across::<Blst, Zkcrypto>(&secrets, suite, pin, (&x, &y));
        let back = login_across::<Zkcrypto, Blst>(&secrets, suite, pin, (&x, &y));
        prop_assert_eq!(forth, back);
        prop_assert_eq!(forth.2, LoginVerdict::Accepted);
    }
}

/// Sums with every kind of term that has a special case: equal and opposite points, infinity, 0, 1 and -1.
fn public_sums<C: Curve>(a: &[u8; 64], b: &[u8; 64]) -> Vec<[u8; 48]> {
    let p = C::hash_to_g1(a, b"test");
    let q = C::hash_to_g1(b, b"test");
    let a = C::scalar_reduce(a);
    let b = C::scalar_reduce(b);
    let zero = C::scalar_sub(&a, &a);
    let one = C::scalar_mul(&a, &C::scalar_invert(&a));
    let last = C::scalar_sub(&zero, &one);
    let opposite = C::g1_neg(&p);
    let infinity = C::g1_add(&p, &opposite);
    [
        C::g1_public_sum(&[(&p, &a)]),
        C::g1_public_sum(&[(&p, &a), (&q, &b)]),
        C::g1_public_sum(&[(&p, &a), (&p, &a)]),
        C::g1_public_sum(&[(&p, &a), (&opposite, &a)]),
        C::g1_public_sum(&[(&infinity, &a), (&q, &last)]),
        C::g1_public_sum(&[(&p, &zero), (&q, &one)]),
    ]
    .map(|sum| C::g1_to_compressed(&sum))
    .into()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(cases()))]

    #[test]
    fn sums_with_public_scalars_agree(a in wide(), b in wide()) {
        prop_assert_eq!(public_sums::<Blst>(&a, &b), public_sums::<Zkcrypto>(&a, &b));
    }

    #[test]
    fn long_sums_agree(a in wide(), b in wide(), count in 0..80_usize, length in 1..=32_usize) {
        prop_assert_eq!(long_sum::<Blst>(&a, &b, count, length), long_sum::<Zkcrypto>(&a, &b, count, length));
    }

    /// Half of all `x` are on the curve, and hardly any of those in the subgroup.
    #[test]
    fn a_check_put_off_agrees_with_decoding_at_once(x in wide(), is_permit in any::<bool>()) {
        fn late<C: Curve>(bytes: &[u8]) -> Result<[u8; 48], DecodeError> {
            Ok(*UncheckedPermit::<C>::from_compressed(bytes)?.check()?.to_compressed())
        }
        let mut bytes: [u8; 48] = x[..48].try_into().unwrap();
        bytes[0] = bytes[0] & 0x2f | 0x80;
        if is_permit {
            bytes = Blst::g1_to_compressed(&Blst::hash_to_g1(&x, b"test"));
        }
        let at_once = TimePermit::<Zkcrypto>::from_compressed(&bytes).map(|permit| *permit.to_compressed());
        prop_assert_eq!([late::<Blst>(&bytes), late::<Zkcrypto>(&bytes)], [at_once; 2]);
    }

    #[test]
    fn combs_and_normalised_points_agree(message in wide(), scalar in master()) {
        prop_assert_eq!(combed::<Blst>(&message, &scalar), combed::<Zkcrypto>(&message, &scalar));
    }
}

#[test]
fn a_sum_as_long_as_a_chunk_agrees() {
    for length in [16, 32] {
        let a = [1; 64];
        let b = [2; 64];
        let count = MAX_PROOF_STATEMENTS;
        assert_eq!(
            long_sum::<Blst>(&a, &b, count, length),
            long_sum::<Zkcrypto>(&a, &b, count, length)
        );
    }
}

/// The halves of a scalar are its digits to the base `z^2`. These are 0, odd, even, and the largest of each.
#[test]
fn combs_agree_at_the_edges_of_both_halves() {
    let scalar = |number: u128| {
        let mut bytes = [0; 64];
        bytes[48..].copy_from_slice(&number.to_be_bytes());
        Blst::scalar_reduce(&bytes)
    };
    let base = 0xd201_0000_0001_0000_u128.pow(2);
    let edges = [0, 1, 2, 1 << 127, base - 2, base - 1];
    for (low, high) in edges
        .into_iter()
        .flat_map(|low| edges.map(|high| (low, high)))
    {
        let whole = Blst::scalar_add(
            &scalar(low),
            &Blst::scalar_mul(&scalar(high), &scalar(base)),
        );
        let whole = Blst::scalar_to_be_bytes(&whole);
        assert_eq!(
            combed::<Blst>(b"edge", &whole),
            combed::<Zkcrypto>(b"edge", &whole),
            "{low} {high}"
        );
    }
}

/// A sum with scalars of `length` bytes. Its points repeat, and include opposite ones and infinity.
fn long_sum<C: Curve>(a: &[u8; 64], b: &[u8; 64], count: usize, length: usize) -> [u8; 48] {
    let p = C::hash_to_g1(a, b"test");
    let q = C::hash_to_g1(b, b"test");
    let points = [
        p,
        q,
        C::g1_neg(&p),
        C::g1_add(&p, &q),
        C::g1_add(&q, &C::g1_neg(&q)),
    ];
    let scalars = Vec::from_iter((0..count).map(|at| {
        let mut bytes = C::scalar_to_be_bytes(&C::hash_to_scalar(a, &(at / 3).to_be_bytes()));
        bytes[..32 - length].fill(0);
        C::scalar_from_be_bytes(&bytes).unwrap()
    }));
    let terms = Vec::from_iter(points.iter().cycle().zip(&scalars));
    C::g1_to_compressed(&C::g1_public_sum(&terms))
}

/// Multiples by both combs and of infinity, normalised together. The second backend has neither combs nor normal forms.
fn combed<C: Curve>(message: &[u8], scalar: &[u8; 32]) -> [[u8; 96]; 4] {
    let point = C::hash_to_g1(message, b"test");
    let scalar = C::scalar_from_be_bytes(scalar).unwrap();
    let infinity = C::g1_add(&point, &C::g1_neg(&point));
    let [of_point, of_infinity] =
        [point, infinity].map(|base| C::g1_comb_mul(&C::g1_comb(&base), &scalar));
    let mut points = [of_point, of_infinity, C::g1_generator_mul(&scalar), point];
    C::g1_normalise(&mut points);
    points.each_ref().map(C::g1_to_uncompressed)
}
