//! The share encoding, the manifest hash and the key derivation, pinned by a vector that is never
//! edited. It was checked against an independent implementation in Python (SHA-256 of the canonical
//! JSON, checksums, interpolation over the scalar field, HKDF).

#![allow(clippy::unwrap_used)]

use quorum::{
    AdminChain, HolderShare, ManifestChain, ShareCollector, SignedAdminRecord, SignedManifest,
};
use serde_json::Value;

fn vector() -> Value {
    let json = include_str!("../../../../tests/vectors/quorum_share_v1.json");
    serde_json::from_str(json).unwrap()
}

fn chain() -> ManifestChain {
    ManifestChain::from_json(&serde_json::to_vec(&vector()["chain"]).unwrap()).unwrap()
}

fn shares() -> Vec<Vec<u8>> {
    let vector = vector();
    let decode = |share: &Value| hex::decode(share.as_str().unwrap()).unwrap();
    vector["shares"]
        .as_array()
        .unwrap()
        .iter()
        .map(decode)
        .collect()
}

#[test]
fn the_manifest_hash_is_what_it_always_was() {
    let id = vector()["authority_id"].as_str().unwrap().to_owned();
    assert_eq!(chain().authority_id().to_string(), id);
    assert_eq!(chain().genesis().hash().to_string(), id);
}

#[test]
fn the_share_encoding_is_what_it_always_was() {
    for (encoded, at) in shares().into_iter().zip(1u8..) {
        let share = HolderShare::decode(&encoded).unwrap();
        assert_eq!(share.index().get(), at);
        assert_eq!(share.genesis, chain().authority_id());
        assert_eq!(share.set_id, chain().current().unlock.set_id());
        assert_eq!(share.encode().as_slice(), encoded);
    }
}

#[test]
fn any_two_shares_give_the_key_they_always_gave() {
    let chain = chain();
    let shares = shares();
    for left_out in 0..3 {
        let mut collector = ShareCollector::new(&chain);
        for (at, encoded) in shares.iter().enumerate().filter(|(at, _)| *at != left_out) {
            let signer = chain.current().unlock.roster()[at].index;
            assert!(collector.offer(signer, encoded).is_accepted());
        }
        let key = collector
            .combine()
            .unwrap()
            .k_quorum(&chain.current().unlock.set_id());
        assert_eq!(hex::encode(*key), vector()["k_quorum"].as_str().unwrap());
    }
}

#[test]
fn canonical_json_has_sorted_keys_and_no_spaces() {
    let value = serde_json::json!({"b": [1, true, "x"], "a": {"z": "ü", "y": 2}});
    let text = String::from_utf8(base::json::try_canonical(&value).unwrap()).unwrap();
    assert_eq!(text, r#"{"a":{"y":2,"z":"ü"},"b":[1,true,"x"]}"#);
}

fn admin_vector() -> Value {
    let json = include_str!("../../../../tests/vectors/admin_record_v1.json");
    serde_json::from_str(json).unwrap()
}

#[test]
fn admin_records_have_the_hashes_and_their_sets_the_so_pins_that_they_always_had() {
    let vector = admin_vector();
    let manifests = serde_json::to_vec(&vector["chain"]).unwrap();
    let manifests = ManifestChain::from_json(&manifests).unwrap();
    let mut chain = AdminChain::from_genesis(&manifests).unwrap();
    let records = vector["records"].as_array().unwrap();
    for (record, hash) in records
        .iter()
        .zip(vector["record_hashes"].as_array().unwrap())
    {
        let bytes = serde_json::to_vec(record).unwrap();
        let record = SignedAdminRecord::from_json(&bytes).unwrap();
        assert_eq!(record.record.hash().to_string(), hash.as_str().unwrap());
        assert_eq!(
            record.to_json(),
            base::json::try_canonical(&record).unwrap()
        );
        chain.append(record).unwrap();
    }
    let hsm = vector["hsm"].as_str().unwrap();
    let pins = vector["so_pins"].as_array().unwrap();
    for (number, (shares, pin)) in (1..).zip(vector["shares"].as_array().unwrap().iter().zip(pins))
    {
        let mut collector = chain.collector(number).unwrap();
        let set = chain.set(number).unwrap();
        for (holder, share) in set.roster().iter().zip(shares.as_array().unwrap()) {
            let encoded = hex::decode(share.as_str().unwrap()).unwrap();
            assert!(collector.offer(holder.index, &encoded).is_accepted());
        }
        let so_pin = collector.combine().unwrap().so_pin(&set.set_id(), hsm);
        assert_eq!(so_pin.as_str(), pin.as_str().unwrap());
    }
}

fn set_id_vector() -> Value {
    serde_json::from_str(include_str!("../../../../tests/vectors/set_id_v1.json")).unwrap()
}

fn manifest_named(vector: &Value, name: &Value) -> SignedManifest {
    serde_json::from_value(vector["manifests"][name.as_str().unwrap()].clone()).unwrap()
}

#[test]
fn the_id_that_pins_a_manifest_is_what_it_always_was() {
    let vector = set_id_vector();
    let cases = vector["set_ids"].as_array().unwrap();
    assert_eq!(cases.len(), 2);

    for case in cases {
        let manifest = manifest_named(&vector, &case["manifest"]).manifest;
        assert_eq!(case["set_id"], manifest.pinning_set_id().to_string());
    }
}

#[test]
fn every_chain_verifies_but_a_marked_id_accepts_only_its_own_manifest() {
    let vector = set_id_vector();
    let cases = vector["chains"].as_array().unwrap();
    assert_eq!(cases.len(), 8);

    for case in cases {
        let names = case["manifests"].as_array().unwrap().iter();
        let manifests = names.map(|name| manifest_named(&vector, name));
        let chain = ManifestChain::verify(manifests.collect()).unwrap();

        assert_eq!(case["is_pinned"], chain.is_pinned(), "{case}");
        assert_eq!(case["accepted"], chain.check_pinned().is_ok(), "{case}");
    }
}
