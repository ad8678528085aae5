use super::*;
use crate::testing::TestKeyMaterial;

fn open(world: &TestKeyMaterial) -> (tempfile::TempDir, StateDir) {
    let directory = tempfile::tempdir().unwrap();
    let state = world.create(&directory.path().join("dta")).unwrap();
    (directory, state)
}

#[test]
fn a_d_ta_without_an_admin_set_has_no_chain_and_keeps_no_record() {
    let (_directory, mut state) = open(&TestKeyMaterial::new());
    assert_eq!(state.admin_chain().unwrap(), None);
    let other = TestKeyMaterial::with_admin();
    let chain = AdminChain::from_genesis(&other.chain()).unwrap();
    let error = state.store_admin_records(&chain).unwrap_err();
    assert!(
        error.to_string().contains("there is no admin set"),
        "{error}"
    );
}

#[test]
fn records_are_there_after_a_restart_and_what_is_kept_is_never_replaced() {
    let world = TestKeyMaterial::with_admin();
    let (directory, mut state) = open(&world);
    let mut chain = state.admin_chain().unwrap().unwrap();
    assert_eq!(chain.number(), 1);
    let before = chain.clone();
    for _ in 0..2 {
        chain.append(TestKeyMaterial::next_admin(&chain)).unwrap();
        state.store_admin_records(&chain).unwrap();
        state.store_admin_records(&chain).unwrap();
    }
    state.record_admin_number("7f3a9b2c", 2).unwrap();
    state.record_admin_number("7f3a9b2c", 3).unwrap();
    drop(state);
    let mut state = StateDir::open(&directory.path().join("dta")).unwrap();
    assert_eq!(state.admin_chain().unwrap(), Some(chain.clone()));
    assert_eq!(
        state.admin_numbers().unwrap(),
        [("7f3a9b2c".to_owned(), 3)].into()
    );

    let mut other = before.clone();
    other.append(TestKeyMaterial::next_admin(&other)).unwrap();
    let error = state.store_admin_records(&other).unwrap_err();
    assert!(error.to_string().contains("history has forked"), "{error}");
    // Storing an older copy of the chain removes nothing.
    state.store_admin_records(&before).unwrap();
    assert_eq!(state.admin_chain().unwrap(), Some(chain));
}

#[test]
fn a_record_changed_by_hand_is_refused() {
    let world = TestKeyMaterial::with_admin();
    let (_directory, mut state) = open(&world);
    let mut chain = state.admin_chain().unwrap().unwrap();
    chain.append(TestKeyMaterial::next_admin(&chain)).unwrap();
    state.store_admin_records(&chain).unwrap();
    let set = |sql: &str| state.db.execute_batch(sql).unwrap();
    set("UPDATE admin SET json = replace(json, '2026-11-20', '2026-11-21')");
    let error = state.admin_chain().unwrap_err().to_string();
    assert!(error.contains("does not verify"), "{error}");
    set("UPDATE admin SET json = '{}'");
    let error = state.admin_chain().unwrap_err().to_string();
    assert!(
        error.contains("admin record 2: not an admin record"),
        "{error}"
    );
}

#[test]
fn a_note_on_the_token_is_of_its_authority_or_says_nothing() {
    let mine = AuthorityId::from_bytes([1; 32]);
    let note = AdminSetNote::new(mine, 7);
    assert_eq!(
        note.encode(),
        format!(r#"{{"authority":"{mine}","number":7,"v":1}}"#).as_bytes()
    );
    assert_eq!(AdminSetNote::decode(&note.encode(), mine), Some(note));
    let other = AuthorityId::from_bytes([2; 32]);
    assert_eq!(AdminSetNote::decode(&note.encode(), other), None);
    assert_eq!(AdminSetNote::decode(b"{}", mine), None);
    assert_eq!(
        admin_record_label(&mine, 12),
        "dta-admin-0101010101010101-12"
    );
}
