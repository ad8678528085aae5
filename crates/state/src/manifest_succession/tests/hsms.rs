use crate::manifest_succession::*;
use crate::testing::{TestKeyMaterial, customer};

const HOW: &str = "{\"how\":\"it was\"}";

fn change(
    state: &mut StateDir,
    manifest: SignedManifest,
    wraps: Vec<WrappedHsmSecret>,
    key: &SealingKey,
) -> Result<RegistryChange<()>, StateError> {
    state.advance_manifest(ManifestSuccession {
        manifest,
        wraps,
        key,
        next_key: None,
        transcript: HOW,
        earlier_keys: None,
    })
}

#[test]
fn another_hsm_within_the_epoch_leaves_every_secret_as_it_is() {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("dta");
    let mut state = world.create(&path).unwrap();
    state.add_customer(&world.key(), customer("bank")).unwrap();
    let before = state.unlock(&world.key()).unwrap();
    let (manifest, wraps) = world.with_hsm("8a4b1c2d");
    let change = change(&mut state, manifest, wraps, &world.key()).unwrap();
    assert_eq!(change.generation, before.generation() + 1);
    drop(state);
    let state = StateDir::open(&path).unwrap();
    assert_eq!(state.chain().current().hsm_keys.len(), 2);
    assert!(state.wrap_for("8a4b1c2d").is_some());
    let kept = state.transcript_of(change.generation).unwrap();
    assert_eq!(kept.as_deref(), Some(HOW));
    let after = state.unlock(&world.key()).unwrap();
    assert_eq!(
        before.master_keys().collect::<Vec<_>>(),
        after.master_keys().collect::<Vec<_>>()
    );
}

#[test]
fn a_manifest_of_another_epoch_or_without_its_wraps_changes_no_hsm() {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    let next = world.next();
    let key = world.key();
    let error = change(&mut state, next.manifest.clone(), next.wraps(), &key);
    assert!(error.is_err());
    let (manifest, mut wraps) = world.with_hsm("8a4b1c2d");
    wraps.pop();
    let error = change(&mut state, manifest, wraps, &key).unwrap_err();
    assert!(
        error
            .to_string()
            .contains("there is no wrapped copy of k_hsm"),
        "{error}"
    );
    assert_eq!(state.chain().manifests().len(), 1);
    state.unlock(&key).unwrap();
}

#[test]
fn a_successor_needs_the_current_key_and_a_next_key_only_for_a_new_epoch() {
    let world = TestKeyMaterial::new();
    let directory = tempfile::tempdir().unwrap();
    let mut state = world.create(&directory.path().join("dta")).unwrap();
    let next = world.next();
    let same_epoch = world.with_hsm("8a4b1c2d");
    let new_epoch = (next.manifest.clone(), next.wraps());
    let old = world.key();
    let new = world.key_of(&next);
    let foreign = TestKeyMaterial::new().key();

    for (case, (manifest, wraps), key, next_key) in [
        ("no current key", &new_epoch, &new, None),
        ("no next key", &new_epoch, &old, None),
        ("a foreign next key", &new_epoch, &old, Some(&foreign)),
        ("a next key too early", &same_epoch, &old, Some(&new)),
        ("resealing in one epoch", &same_epoch, &old, Some(&old)),
    ] {
        let outcome = state.advance_manifest(ManifestSuccession {
            manifest: manifest.clone(),
            wraps: wraps.clone(),
            key,
            next_key,
            transcript: HOW,
            earlier_keys: None,
        });
        assert!(
            matches!(outcome, Err(StateError::OtherSealingKey)),
            "{case}: {outcome:?}"
        );
    }
    world.reshare(&mut state, &next).unwrap();
}
