//! Each vector runs on both implementations.

use p256::ecdsa::signature::Signer;
use proptest::prelude::*;

use super::{native, portable};

/// The order of Ed25519's subgroup, little endian.
const ORDER: &str = "edd3f55c1a631258d69cf7a2def9de1400000000000000000000000000000010";

fn bytes<const N: usize>(digits: &str) -> [u8; N] {
    let mut bytes = [0; N];
    hex::decode_to_slice(digits, &mut bytes).expect("hex digits");
    bytes
}

/// The verdict, on which both must agree.
fn ed25519(key: &[u8], message: &[u8], signature: &[u8]) -> bool {
    let verdict = native::verifies_ed25519(key, message, signature);
    assert_eq!(portable::verifies_ed25519(key, message, signature), verdict);
    verdict
}

fn p256(key: &[u8; 65], message: &[u8], signature: &[u8]) -> bool {
    assert_eq!(portable::is_p256_point(key), native::is_p256_point(key));

    let verdict = native::verifies_p256(key, message, signature);
    assert_eq!(portable::verifies_p256(key, message, signature), verdict);
    verdict
}

fn p256_signed(message: &[u8]) -> ([u8; 65], p256::ecdsa::Signature) {
    let key = p256::ecdsa::SigningKey::from_slice(&[7; 32]).expect("a scalar");
    let point = key.verifying_key().to_sec1_point(false);
    let point = point.as_bytes().try_into().expect("an uncompressed point");
    (point, key.sign(message))
}

#[test]
fn both_meet_the_first_vector_of_rfc_8032() {
    let seed = bytes("9d61b19deffd5a60ba844af492ec2cc44449c5697b326919703bac031cae7f60");
    let public = bytes("d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a");
    let signature = bytes(
        "e5564300c360ac729086e2cc806e828a84877f1eb8e5d974d873e06522490155\
         5fb8821590a33bacc61e39701cf9b46bd25bf5f0595bbe24655141438e7a100b",
    );

    let first = native::Ed25519Signer::from_seed(&seed);
    let second = portable::Ed25519Signer::from_seed(&seed);
    assert_eq!((first.public(), first.sign(b"")), (public, signature));
    assert_eq!((second.public(), second.sign(b"")), (public, signature));
    assert!(ed25519(&public, b"", &signature));
    assert!(!ed25519(&public, b"x", &signature));
    assert!(!ed25519(&public, b"", &signature[1..]));
}

#[test]
fn both_refuse_an_s_that_is_not_reduced() {
    let signer = native::Ed25519Signer::from_seed(&[1; 32]);
    let mut signature = signer.sign(b"text");

    let mut carry = 0;
    for (byte, more) in signature[32..].iter_mut().zip(bytes::<32>(ORDER)) {
        let sum = u16::from(*byte) + u16::from(more) + carry;
        [*byte, _] = sum.to_le_bytes();
        carry = sum >> 8;
    }

    assert!(!ed25519(&signer.public(), b"text", &signature));
}

#[test]
fn both_judge_points_of_small_order_alike_in_every_encoding() {
    // The y of each point of small order, and then 0 and 1 plus the field's prime.
    let ys = [
        "0100000000000000000000000000000000000000000000000000000000000000",
        "0000000000000000000000000000000000000000000000000000000000000000",
        "ecffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "26e8958fc2b227b045c3f489f2ef98f0d5dfac05d3c63339b13802886d53fc05",
        "c7176a703d4dd84fba3c0b760d10670f2a2053fa2c39ccc64ec7fd7792ac037a",
        "edffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
        "eeffffffffffffffffffffffffffffffffffffffffffffffffffffffffffff7f",
    ];
    let with_both_signs = |y: &str| {
        let mut negated = bytes::<32>(y);
        negated[31] |= 0x80;
        [bytes(y), negated]
    };
    let points = ys.map(with_both_signs).concat();
    let signature_with = |r: &[u8; 32]| [*r, [0; 32]].concat();

    for key in &points {
        for (r, message) in points.iter().flat_map(|r| [(r, b"a"), (r, b"b")]) {
            ed25519(key, message, &signature_with(r));
        }
    }

    // Under the neutral element, anybody can sign. But `R` must have its canonical encoding.
    assert!(ed25519(&points[0], b"a", &signature_with(&points[0])));
    assert!(!ed25519(&points[0], b"a", &signature_with(&bytes(ys[6]))));
}

#[test]
fn both_take_a_high_s_of_ecdsa_and_refuse_zero_and_a_point_off_the_curve() {
    let (mut key, signature) = p256_signed(b"text");
    let (r, s) = signature.split_scalars();
    let mirrored = p256::ecdsa::Signature::from_scalars(r, -s).expect("two scalars");

    assert!(p256(&key, b"text", &signature.to_bytes()));
    assert!(p256(&key, b"text", &mirrored.to_bytes()));
    assert!(!p256(&key, b"text", &[0; 64]));
    assert!(!p256(&key, b"text", &[0xff; 64]));

    key[64] ^= 1;
    assert!(!native::is_p256_point(&key));
    assert!(!p256(&key, b"text", &signature.to_bytes()));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn both_sign_alike_and_refuse_any_changed_bit(seed: [u8; 32], message: Vec<u8>, bit in 0..512_usize) {
        let signer = portable::Ed25519Signer::from_seed(&seed);
        let mut signature = signer.sign(&message);
        prop_assert_eq!(native::Ed25519Signer::from_seed(&seed).sign(&message), signature);
        prop_assert!(ed25519(&signer.public(), &message, &signature));

        signature[bit / 8] ^= 1 << (bit % 8);
        prop_assert!(!ed25519(&signer.public(), &message, &signature));

        let (key, signature) = p256_signed(&message);
        let mut signature = signature.to_bytes();
        signature[bit / 8] ^= 1 << (bit % 8);
        prop_assert!(!p256(&key, &message, &signature));
    }
}
