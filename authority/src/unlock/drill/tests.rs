//! Tests which drills count.

use operator_protocol::drill_report::{DRILL_PURPOSE, DrillSignature};
use operator_protocol::operator::BackupReply;
use operator_protocol::plan::HsmChangeKind;
use quorum::{FormatVersion1, SetId, Timestamp};
use wire::api::Suite;

use super::*;
use crate::testing::TokenFlaw::*;
use crate::testing::{AuthorityRig, NOW, StateFixture, assert_refused, next_week, timestamp};

fn backup(rig: &AuthorityRig) -> Vec<u8> {
    let reply: BackupReply = rig.perform_ok(OperatorOp::Backup {});
    StateBackup::join_lines(
        &base::json::canonical(&reply.document),
        &base::json::canonical(&reply.trailer),
    )
}

fn upload(rig: &AuthorityRig, offset: u64, bytes: &[u8]) -> Result<OperatorReplyBody, Problem> {
    let text = String::from_utf8(bytes.to_vec()).unwrap();
    rig.perform(OperatorOp::DrillLoad { offset, text })
}

fn begin(rig: &AuthorityRig, backup: &[u8]) -> Result<OperatorReplyBody, Problem> {
    upload(rig, 0, backup)?;
    rig.perform(OperatorOp::DrillOpen { minutes: None })
}

fn give(rig: &AuthorityRig, holder: usize, share: usize) -> Result<OperatorReplyBody, Problem> {
    let session = Box::new(
        rig.perform_ok::<DrillReply>(OperatorOp::DrillGet {})
            .session,
    );
    let envelope = rig.envelope(&session, holder, &rig.shares[share]);
    rig.perform(OperatorOp::DrillShare { session, envelope })
}

#[test]
fn a_drill_opens_only_for_a_backup_of_the_current_manifest() {
    let rig = AuthorityRig::unlocked();
    let first = backup(&rig);
    assert_refused(
        begin(&rig, &backup(&AuthorityRig::unlocked())),
        "belongs to another authority",
    );
    rig.assert_refuses(&rig.hsm, &[OtherSerial, NewerAnchor], || {
        begin(&rig, &first)
    });
    assert_refused(
        upload(&rig, 0, &vec![b'x'; MAX_CHUNK_LEN + 1]),
        "the limit is",
    );
    upload(&rig, 0, b"x").unwrap();
    assert_refused(upload(&rig, 2, b"x"), "does not follow the previous chunk");

    rig.change_hsms(HsmChangeKind::Add);
    let second = backup(&rig);
    assert_refused(begin(&rig, &first), "before an HSM was added or removed");
    begin(&rig, &second).unwrap();
    assert_refused(begin(&rig, &second), "a drill is already open");

    rig.reshare();
    assert_refused(begin(&rig, &second), "the backup is from epoch 1");
}

#[test]
fn a_drill_ends_at_its_expiry_at_a_lock_and_at_an_unlock() {
    let rig = AuthorityRig::unlocked();
    let backup = backup(&rig);
    let expire = || {
        current_drill(&mut rig.controller().acquire())
            .unwrap()
            .shares
            .session
            .expire(next_week());
        rig.controller().tick();
    };
    let lock = || drop(rig.perform(OperatorOp::Lock {}));
    let unlock = || drop(rig.open_session());

    for end in [&expire as &dyn Fn(), &lock, &unlock] {
        begin(&rig, &backup).unwrap();
        end();
        assert_refused(rig.perform(OperatorOp::DrillGet {}), "no drill is open");
    }
    assert_refused(begin(&rig, &backup), "an unlock session is open");
}

#[test]
fn a_drill_passes_only_with_true_shares_and_the_true_hsm() {
    let rig = AuthorityRig::unlocked();
    let backup = backup(&rig);
    let up_to_the_last_share = || {
        begin(&rig, &backup).unwrap();
        assert_eq!(
            give(&rig, 0, 1).unwrap_err().kind(),
            ProblemType::ShareRefused
        );
        give(&rig, 0, 0).unwrap();
    };

    for flaw in [NewerAnchor, OtherSealKey, MissignsCheckpoints] {
        up_to_the_last_share();
        rig.assert_refuses(&rig.hsm, &[flaw], || give(&rig, 1, 1));
    }

    up_to_the_last_share();
    give(&rig, 1, 1).unwrap();
}

#[test]
fn a_drill_fails_if_the_backup_has_another_key_under_the_same_name() {
    let running = StateFixture::new().registry();

    assert_eq!(compare_commitments(&running, &running), Ok(1));
    assert_refused(
        compare_commitments(&StateFixture::new().registry(), &running),
        "has another commitment here",
    );
}

#[test]
fn a_domain_drill_is_recorded_once_if_it_is_signed_complete_and_past() {
    let rig = AuthorityRig::unlocked();
    rig.add_customer("acme", Suite::Ro).unwrap();
    let now = unix_seconds();
    let set = &rig.genesis.current().domain.as_ref().unwrap().set;

    // The report proves no key, which is right for a backup that is older than the customer.
    let record = |made: u64, held: u64, signer: &ceremony::keys::HolderSecrets| {
        let report = DrillReport {
            v: FormatVersion1,
            authority: rig.genesis.authority_id(),
            domain_set: set.set_id(),
            backup: Hex([7; 32]),
            made: timestamp(made),
            generation: 0,
            keys: Vec::new(),
            time: timestamp(held),
        };
        let signatures = vec![DrillSignature {
            index: set.roster()[0].index,
            name: set.roster()[0].name.clone(),
            signature: signer
                .signing_key()
                .sign(DRILL_PURPOSE, &base::json::canonical(&report)),
        }];
        upload(
            &rig,
            0,
            &SignedDrillReport { report, signatures }.to_bytes(),
        )?;
        rig.perform(OperatorOp::DrillRecord {})
    };
    let dora = &rig.domain_holder;
    let early = now - 3_600;
    record(early, early, dora).unwrap();

    for (made, held, signer, refusal) in [
        (early, now, &rig.holders[0], "is invalid or repeated"),
        (now + 1, now, dora, "omits master key k1"),
        (early, now + 3_600, dora, "is in the future"),
        (early, early, dora, "is already recorded"),
    ] {
        assert_refused(record(made, held, signer), refusal);
    }
    rig.assert_refuses(&rig.hsm, &[MissignsCheckpoints], || {
        record(early, now, dora)
    });
}

#[test]
fn a_report_that_passes_over_a_key_or_proves_another_is_not_recorded() {
    let fixture = StateFixture::new();
    let registry = fixture.state.unlock(&fixture.key).unwrap();
    let own = DrilledMasterKey::from(fixture.master_key());
    let report = |keys: &[&DrilledMasterKey], made: u64| DrillReport {
        v: FormatVersion1,
        authority: fixture.state.chain().authority_id(),
        domain_set: SetId::from_bytes([7; 16]),
        backup: Hex([7; 32]),
        made: Timestamp::from_unix_seconds(made).unwrap(),
        generation: 1,
        keys: keys.iter().map(|key| (*key).clone()).collect(),
        time: Timestamp::from_unix_seconds(NOW).unwrap(),
    };
    let check =
        |keys: &[&DrilledMasterKey], made| check_reported_keys(&report(keys, made), &registry);
    assert_eq!(check(&[&own], NOW + 1), Ok(()));
    assert_eq!(check(&[], NOW), Ok(()), "the key is not older");
    assert_eq!(
        check(&[], NOW + 1).unwrap_err(),
        "the report omits master key k1 of customer acme, which was in service when the backup was made"
    );
    let other = DrilledMasterKey {
        commitment: Hex([7; 48]),
        ..own.clone()
    };
    assert_eq!(
        check(&[&other], NOW + 1).unwrap_err(),
        "the report's commitment for master key k1 of customer acme does not match this D-TA's"
    );
}
