//! The authority's side. No plugin is installed here, so a key file's X25519 key stands in for the hardware.
#![allow(clippy::unwrap_used)]

use holder::reshare::make_one_time_key;
use operator_protocol::change::reshare::papers::slot_of;
use operator_protocol::change::reshare::{
    CONFIRMATION, Confirmation, LONGEST_SEALED_KEY, OneTimeKey, SignedOneTimeKey, WAIVER, Waiver,
    awaits_key, split_new_share,
};
use quorum::Version1;

use crate::change::reshare::open_new_share;
use crate::change::reshare::testroom::{Room, plan_text, propose, sign};
use crate::change::reshare::{ResharePapers, verify_reshare};
use crate::keys::{HolderSecrets, PluginIdentity};
use crate::terminal::Agreed;

const RECIPIENT: &str = "age1test1wfjkx6tsd9jkuaqra6j3p";
const IDENTITY: &str = "AGE-PLUGIN-TEST-1D9JX2MN5D968JAGUYQJ";

/// A reshare to new-1, dora and erin. Dora's key needs a plugin.
fn room() -> Room {
    let mut room = Room::new((1, 1), (1, 1));
    let identity = PluginIdentity::new(IDENTITY, RECIPIENT.parse().unwrap()).unwrap();
    let dora = HolderSecrets::generate_with(&"dora".parse().unwrap(), identity).unwrap();
    let erin = HolderSecrets::generate(&"erin".parse().unwrap()).unwrap();
    room.new.extend([dora, erin]);
    room.text = plan_text(&room.old, 2, &room.new);
    room.plan = operator_protocol::plan::check(&room.text).unwrap();
    room.reshare = propose(&room.old, &room.plan, room.opened);
    room
}

/// A one-time key for dora, and the key that opens its secret half.
fn key_of_dora(room: &Room) -> (OneTimeKey, HolderSecrets) {
    let hardware = HolderSecrets::generate(room.new[1].name()).unwrap();
    let mut key = make_one_time_key(room.reshare.manifest().hash(), &hardware).unwrap();
    key.sign_key = room.new[1].public().sign_key;
    (key, hardware)
}

fn entry_of_dora(room: &Room) -> String {
    room.reshare.sealed_shares().unwrap().remove(1)
}

/// The waiver that the holders' tool refuses to sign.
fn waiver_for_dora(room: &Room) -> Waiver {
    let manifest = room.reshare.manifest();
    let dora = &manifest.unlock.roster()[1];
    Waiver {
        v: Version1,
        manifest: manifest.hash(),
        index: dora.index,
        holder: dora.name.clone(),
        signer: room.old.shares[0].index(),
        signature: room.old.holders[0]
            .signing_key()
            .sign(WAIVER, &slot_of(&manifest.hash(), dora.index)),
    }
}

#[test]
fn the_share_leaves_only_after_the_key_came_and_only_the_hardware_opens_it() {
    let mut room = room();
    assert!(awaits_key(&entry_of_dora(&room)));
    let missing = room.reshare.missing().unwrap().to_string();
    assert!(
        missing.ends_with("; no one-time key yet from dora"),
        "{missing}"
    );
    let (key, hardware) = key_of_dora(&room);
    let key = key.sign(room.new[1].signing_key());
    assert!(room.reshare.take_key(&key).unwrap().first);
    assert!(!room.reshare.take_key(&key).unwrap().first, "a replay");
    assert!(room.reshare.missing().unwrap().keys.is_empty());

    let entry = entry_of_dora(&room);
    let error = open_new_share(&entry, &room.new[0]).unwrap_err();
    assert_eq!(error.verdict(), Some("wrong-holder"), "{error}");
    let opened = open_new_share(&entry, &hardware).unwrap();
    let confirmation = Agreed::assumed(&room.new[1], &room.reviewed())
        .confirm(&opened)
        .unwrap();
    room.reshare.confirm(&confirmation).unwrap();
    for number in [1, 3] {
        room.reshare.confirm(&room.confirmation_of(number)).unwrap();
    }
    room.consent(1);
    let (signed, successor) = room.transcript();
    let verify = |transcript| {
        verify_reshare(ResharePapers {
            transcript,
            chain: &successor.chain,
            plan: &room.plan,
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
    waived.waivers.push(waiver_for_dora(&room));
    let waived = sign(waived);
    let error = verify(&waived).unwrap_err().to_string();
    assert_eq!(error, "the confirmation of dora does not verify");
}

#[test]
fn a_key_that_is_not_the_holders_own_for_this_reshare_releases_nothing() {
    let mut room = room();
    let (good, _) = key_of_dora(&room);
    let dora = &room.new[1];
    let other = &room.new[0];
    let changed = |change: &dyn Fn(&mut OneTimeKey)| {
        let mut key = good.clone();
        change(&mut key);
        key
    };
    let earlier = propose(&room.old, &room.plan, room.opened)
        .manifest()
        .hash();
    let zero =
        bech32::encode::<bech32::Bech32>(bech32::Hrp::parse("age").unwrap(), &[0; 32]).unwrap();
    let swapped = SignedOneTimeKey {
        key: changed(&|key| key.recipient = other.public().recipient.to_recipient()),
        ..good.clone().sign(dora.signing_key())
    };
    let public = "its public half is not";
    let secret = "its secret half is not";
    for (key, wanted) in [
        (good.clone().sign(other.signing_key()), "not signed by dora"),
        (swapped, "not signed by dora"),
        (
            changed(&|key| key.manifest = earlier).sign(dora.signing_key()),
            "not for the open proposal",
        ),
        (
            changed(&|key| key.sign_key = other.public().sign_key).sign(other.signing_key()),
            "no new holder who needs a one-time key",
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
            changed(&|key| key.sealed += &"A".repeat(LONGEST_SEALED_KEY)).sign(dora.signing_key()),
            secret,
        ),
    ] {
        let error = room.reshare.take_key(&key).unwrap_err().to_string();
        assert!(error.contains(wanted), "{wanted}: {error}");
        assert!(awaits_key(&entry_of_dora(&room)), "{wanted}");
    }
}

#[test]
fn the_first_key_stays_and_a_second_is_refused() {
    let mut room = room();
    let (first, hardware) = key_of_dora(&room);
    let (second, _) = key_of_dora(&room);
    room.reshare
        .take_key(&first.sign(room.new[1].signing_key()))
        .unwrap();
    let error = room
        .reshare
        .take_key(&second.sign(room.new[1].signing_key()))
        .unwrap_err();
    assert_eq!(
        error.to_string(),
        "dora has already brought a different one-time key"
    );
    assert!(error.remedy().unwrap().contains("abort the reshare"));
    open_new_share(&entry_of_dora(&room), &hardware).unwrap();
}

#[test]
fn a_share_that_nobody_has_is_neither_confirmed_nor_waived() {
    let mut room = room();
    let dora = room.reshare.manifest().unlock.roster()[1].clone();
    let manifest = room.reshare.manifest().hash();
    let old = &room.old.holders[0];
    let message = slot_of(&manifest, dora.index);
    let confirmation = Confirmation {
        v: Version1,
        manifest,
        index: dora.index,
        holder: dora.name.clone(),
        signature: room.new[1].signing_key().sign(CONFIRMATION, &message),
    };
    let error = room.reshare.confirm(&confirmation).unwrap_err().to_string();
    assert!(
        error.starts_with("dora cannot have the new share yet"),
        "{error}"
    );

    let by_the_tool = Agreed::assumed(old, &room.reviewed())
        .waive(&dora)
        .unwrap_err()
        .to_string();
    assert!(
        by_the_tool.starts_with("dora cannot be waived"),
        "{by_the_tool}"
    );
    let waiver = waiver_for_dora(&room);
    assert_eq!(
        room.reshare.waive(&waiver).unwrap_err().to_string(),
        by_the_tool
    );
}

#[test]
fn a_damaged_entry_is_refused_without_showing_what_it_contains() {
    let mut room = room();
    let (key, hardware) = key_of_dora(&room);
    room.reshare
        .take_key(&key.clone().sign(room.new[1].signing_key()))
        .unwrap();
    let entry = entry_of_dora(&room);
    let (_, share) = split_new_share(&entry);
    let no_key = hardware.public().recipient.seal(b"a secret").unwrap();
    let other_key = make_one_time_key(key.manifest, &hardware).unwrap().sealed;
    for (text, wanted) in [
        (
            format!("{no_key}{share}"),
            "is damaged: its one-time key is not an X25519 identity",
        ),
        (
            format!("{other_key}{share}"),
            "is not sealed to the key of dora",
        ),
        (format!("hello\n{share}"), "is not a share file"),
        (entry[..entry.len() - 90].to_owned(), "is damaged"),
        (String::new(), "is not a share file"),
    ] {
        let error = open_new_share(&text, &hardware).unwrap_err().to_string();
        assert!(
            error.contains(wanted) && !error.contains("a secret"),
            "{wanted}: {error}"
        );
    }
}
