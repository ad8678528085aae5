//! The authority's handling of one-time keys. No plugin is installed here, so a key file's X25519 key stands in for the
//! hardware.
use holder::reshare::generate_one_time_key;
use operator_protocol::change::reshare::confirmations::slot_message;
use operator_protocol::change::reshare::{
    CONFIRMATION_PURPOSE, ConfirmationWaiver, MAX_ENCRYPTED_KEY_LEN, NewShareConfirmation,
    OneTimeKey, SignedOneTimeKey, WAIVER_PURPOSE, awaits_key, split_new_share,
};
use quorum::FormatVersion1;

use crate::change::reshare::decrypt_new_share;
use crate::change::reshare::testing::{ReshareFixture, plan_text, propose, sign};
use crate::change::reshare::{ReshareDocuments, verify_reshare};
use crate::keys::{AgePluginIdentity, HolderSecrets};
use crate::terminal::HolderAgreement;

const RECIPIENT: &str = "age1test1wfjkx6tsd9jkuaqra6j3p";
const IDENTITY: &str = "AGE-PLUGIN-TEST-1D9JX2MN5D968JAGUYQJ";

/// A reshare to new-1, dora and erin. Dora's key needs a plugin.
fn room() -> ReshareFixture {
    let mut fixture = ReshareFixture::new((1, 1), (1, 1));
    let identity = AgePluginIdentity::new(IDENTITY, RECIPIENT.parse().unwrap()).unwrap();
    let dora = HolderSecrets::generate_with(&"dora".parse().unwrap(), identity).unwrap();
    let erin = HolderSecrets::generate(&"erin".parse().unwrap()).unwrap();
    fixture.new.extend([dora, erin]);
    fixture.text = plan_text(&fixture.old, 2, &fixture.new);
    fixture.plan = operator_protocol::plan::parse_plan(&fixture.text).unwrap();
    fixture.reshare = propose(&fixture.old, &fixture.plan, fixture.opened);
    fixture
}

/// A one-time key for dora, and the key that opens its secret half.
fn key_of_dora(fixture: &ReshareFixture) -> (OneTimeKey, HolderSecrets) {
    let hardware = HolderSecrets::generate(fixture.new[1].name()).unwrap();
    let mut key = generate_one_time_key(fixture.reshare.manifest().hash(), &hardware).unwrap();
    key.sign_key = fixture.new[1].public().sign_key;
    (key, hardware)
}

fn entry_of_dora(fixture: &ReshareFixture) -> String {
    fixture.reshare.encrypted_shares().unwrap().remove(1)
}

/// The waiver that the holders' tool refuses to sign.
fn waiver_for_dora(fixture: &ReshareFixture) -> ConfirmationWaiver {
    let manifest = fixture.reshare.manifest();
    let dora = &manifest.unlock.roster()[1];
    ConfirmationWaiver {
        v: FormatVersion1,
        manifest: manifest.hash(),
        index: dora.index,
        holder: dora.name.clone(),
        signer: fixture.old.shares[0].index(),
        signature: fixture.old.holders[0]
            .signing_key()
            .sign(WAIVER_PURPOSE, &slot_message(&manifest.hash(), dora.index)),
    }
}

#[test]
fn the_share_leaves_only_after_the_key_came_and_only_the_hardware_opens_it() {
    let mut fixture = room();
    assert!(awaits_key(&entry_of_dora(&fixture)));
    let missing = fixture.reshare.missing().unwrap().to_string();
    assert!(
        missing.ends_with("; no one-time key yet from dora"),
        "{missing}"
    );
    let (key, hardware) = key_of_dora(&fixture);
    let key = key.sign(fixture.new[1].signing_key());
    assert!(fixture.reshare.accept_one_time_key(&key).unwrap().is_new);
    assert!(
        !fixture.reshare.accept_one_time_key(&key).unwrap().is_new,
        "a replay"
    );
    assert!(fixture.reshare.missing().unwrap().keys.is_empty());

    let entry = entry_of_dora(&fixture);
    let error = decrypt_new_share(&entry, &fixture.new[0]).unwrap_err();
    assert_eq!(error.verdict(), Some("wrong-holder"), "{error}");
    let opened = decrypt_new_share(&entry, &hardware).unwrap();
    let confirmation = HolderAgreement::assumed(&fixture.new[1], &fixture.reviewed())
        .confirm(&opened)
        .unwrap();
    fixture.reshare.confirm(&confirmation).unwrap();
    for number in [1, 3] {
        fixture
            .reshare
            .confirm(&fixture.confirmation_of(number))
            .unwrap();
    }
    fixture.consent(1);
    let (signed, successor) = fixture.transcript();
    let verify = |transcript| {
        verify_reshare(ReshareDocuments {
            transcript,
            chain: &successor.chain,
            plan: &fixture.plan,
            verifier: None,
        })
    };
    let proven = verify(&signed).unwrap().0.join("\n");
    assert!(
        proven.contains("dora has confirmed a share for age-plugin-test"),
        "{proven}"
    );

    // A transcript in which a waiver replaces her confirmation does not verify.
    let mut waived = signed.transcript.clone();
    waived.confirmations.remove(1);
    waived.waivers.push(waiver_for_dora(&fixture));
    let waived = sign(waived);
    let error = verify(&waived).unwrap_err().to_string();
    assert_eq!(error, "the confirmation of dora does not verify");
}

#[test]
fn a_key_that_is_not_the_holders_own_for_this_reshare_releases_nothing() {
    let mut fixture = room();
    let (good, _) = key_of_dora(&fixture);
    let dora = &fixture.new[1];
    let other = &fixture.new[0];
    let changed = |change: &dyn Fn(&mut OneTimeKey)| {
        let mut key = good.clone();
        change(&mut key);
        key
    };
    let earlier = propose(&fixture.old, &fixture.plan, fixture.opened)
        .manifest()
        .hash();
    let zero =
        bech32::encode::<bech32::Bech32>(bech32::Hrp::parse("age").unwrap(), &[0; 32]).unwrap();
    let swapped = SignedOneTimeKey {
        key: changed(&|key| key.recipient = other.public().recipient.to_recipient()),
        ..good.clone().sign(dora.signing_key())
    };
    let public = "its public key is not";
    let secret = "its private key is not";
    for (key, wanted) in [
        (good.clone().sign(other.signing_key()), "not signed by dora"),
        (swapped, "not signed by dora"),
        (
            changed(&|key| key.manifest = earlier).sign(dora.signing_key()),
            "belongs to a different reshare from the open reshare",
        ),
        (
            changed(&|key| key.sign_key = other.public().sign_key).sign(other.signing_key()),
            "does not belong to a new holder who needs a one-time key",
        ),
        (
            changed(&|key| key.recipient = RECIPIENT.parse().unwrap()).sign(dora.signing_key()),
            public,
        ),
        (
            changed(&|key| key.recipient = zero.parse().unwrap()).sign(dora.signing_key()),
            public,
        ),
        (
            changed(&|key| key.sealed.clear()).sign(dora.signing_key()),
            secret,
        ),
        (
            changed(&|key| key.sealed.push('\u{1b}')).sign(dora.signing_key()),
            secret,
        ),
        (
            changed(&|key| key.sealed += &"A".repeat(MAX_ENCRYPTED_KEY_LEN))
                .sign(dora.signing_key()),
            secret,
        ),
    ] {
        let error = fixture
            .reshare
            .accept_one_time_key(&key)
            .unwrap_err()
            .to_string();
        assert!(error.contains(wanted), "{wanted}: {error}");
        assert!(awaits_key(&entry_of_dora(&fixture)), "{wanted}");
    }
}

#[test]
fn the_first_key_stays_and_a_second_is_refused() {
    let mut fixture = room();
    let (first, hardware) = key_of_dora(&fixture);
    let (second, _) = key_of_dora(&fixture);
    fixture
        .reshare
        .accept_one_time_key(&first.sign(fixture.new[1].signing_key()))
        .unwrap();
    let error = fixture
        .reshare
        .accept_one_time_key(&second.sign(fixture.new[1].signing_key()))
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "dora has already submitted a different one-time key"
    );
    assert!(error.remedy().unwrap().contains("abort the reshare"));
    decrypt_new_share(&entry_of_dora(&fixture), &hardware).unwrap();
}

#[test]
fn a_share_that_nobody_has_is_neither_confirmed_nor_waived() {
    let mut fixture = room();
    let dora = fixture.reshare.manifest().unlock.roster()[1].clone();
    let manifest = fixture.reshare.manifest().hash();
    let old = &fixture.old.holders[0];
    let message = slot_message(&manifest, dora.index);
    let confirmation = NewShareConfirmation {
        v: FormatVersion1,
        manifest,
        index: dora.index,
        holder: dora.name.clone(),
        signature: fixture.new[1]
            .signing_key()
            .sign(CONFIRMATION_PURPOSE, &message),
    };
    let error = fixture
        .reshare
        .confirm(&confirmation)
        .unwrap_err()
        .to_string();
    assert!(
        error.starts_with("dora cannot receive the new share yet"),
        "{error}"
    );

    let by_the_tool = HolderAgreement::assumed(old, &fixture.reviewed())
        .waive(&dora)
        .unwrap_err()
        .to_string();
    assert!(
        by_the_tool.starts_with("the confirmation of dora cannot be waived"),
        "{by_the_tool}"
    );
    let waiver = waiver_for_dora(&fixture);
    assert_eq!(
        fixture.reshare.waive(&waiver).unwrap_err().to_string(),
        by_the_tool
    );
}

#[test]
fn a_damaged_entry_is_refused_without_showing_what_it_contains() {
    let mut fixture = room();
    let (key, hardware) = key_of_dora(&fixture);
    fixture
        .reshare
        .accept_one_time_key(&key.clone().sign(fixture.new[1].signing_key()))
        .unwrap();
    let entry = entry_of_dora(&fixture);
    let (_, share) = split_new_share(&entry);
    let no_key = hardware.public().recipient.encrypt(b"a secret").unwrap();
    let other_key = generate_one_time_key(key.manifest, &hardware)
        .unwrap()
        .sealed;
    for (text, wanted) in [
        (
            format!("{no_key}{share}"),
            "is damaged: its one-time key is not an X25519 identity",
        ),
        (
            format!("{other_key}{share}"),
            "is not encrypted to the key of dora",
        ),
        (format!("hello\n{share}"), "is not a share file"),
        (entry[..entry.len() - 90].to_owned(), "is damaged"),
        (String::new(), "is not a share file"),
    ] {
        let error = decrypt_new_share(&text, &hardware).unwrap_err().to_string();
        assert!(
            error.contains(wanted) && !error.contains("a secret"),
            "{wanted}: {error}"
        );
    }
}
