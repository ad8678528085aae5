//! Tests which log entries decide the revocations after a restore.

use base::Hex;

use super::*;
use crate::testing::AuthorityRig;

#[test]
fn an_unsigned_entry_neither_lifts_nor_postpones_a_revocation() {
    let request = SignedRequestFields {
        customer: "acme".to_owned(),
        keyid: "key".to_owned(),
        nonce: "nonce".to_owned(),
        expires: 0,
    };
    let revoked = |from: &str| AuditEvent::IdentityRevoked {
        request: request.clone(),
        identities: vec![Hex([7; 32])],
        from: from.to_owned(),
        effective_from: from.to_owned(),
        generation: Some(1),
        roots: Default::default(),
    };
    let lifted = AuditEvent::RevocationLifted {
        request: request.clone(),
        identities: vec![Hex([7; 32])],
        generation: 2,
        roots: Default::default(),
    };

    let rig = AuthorityRig::sealed();
    let log = &rig.controller().shared.log;
    let first = log.tree_head().size;
    for event in [revoked("2026-11-20"), revoked("2099-12-31"), lifted] {
        log.append_blocking(event).unwrap();
    }

    for (signed, expected) in [(1, Some("2026-11-20")), (2, Some("2099-12-31")), (3, None)] {
        let mut tracker = RevocationTracker::default();
        log.replay(|entry, _| {
            let trust = if entry.index < first + signed {
                EntryTrust::Signed
            } else {
                EntryTrust::Unsigned
            };
            tracker.replay_entry(entry, trust);
        })
        .unwrap();

        let from = tracker
            .stored
            .values()
            .next()
            .map(|logged| logged.effective.to_string());
        assert_eq!(from.as_deref(), expected);
    }
}

#[test]
fn a_log_that_begins_after_the_backup_may_lack_revocations() {
    let beginning_at = |first| RevocationTracker {
        first: Some(first),
        since: Some(5),
        ..RevocationTracker::default()
    };

    assert_eq!(beginning_at(5).first_missing_entry(), None);
    assert_eq!(beginning_at(6).first_missing_entry(), Some(5));
}
