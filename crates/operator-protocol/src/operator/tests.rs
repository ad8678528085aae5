use serde_json::json;
use wire::api::{KeyRole, KeyVersion, Suite};

use super::*;

fn parse(text: &str) -> Result<OperatorSocketRequest, String> {
    OperatorSocketRequest::parse(text.as_bytes()).map_err(|problem| problem.to_string())
}

fn session() -> crate::session::SignedSession {
    serde_json::from_slice(include_bytes!(
        "../../../../tests/fuzz/seeds/ceremony_session/session"
    ))
    .unwrap()
}

fn envelope() -> ShareEnvelope {
    ShareEnvelope::parse(include_bytes!(
        "../../../../tests/fuzz/seeds/ceremony_envelope/envelope"
    ))
    .unwrap()
}

#[test]
fn a_request_is_one_line_and_comes_back() {
    let ops = [
        OperatorOp::Status {},
        OperatorOp::SessionOpen {
            purpose: "unlock".into(),
            minutes: None,
        },
        OperatorOp::SessionOpen {
            purpose: "unlock".into(),
            minutes: Some(30),
        },
        OperatorOp::SessionClose {},
        OperatorOp::ShareSubmit {
            session: Box::new(session()),
            envelope: envelope(),
        },
        OperatorOp::CustomerAdd {
            name: "acme".into(),
            key_pem: "-----BEGIN".into(),
            suite: Suite::Ro,
            roles: vec![KeyRole::Enrol, KeyRole::Permit],
            lift_key_pem: None,
        },
        OperatorOp::CustomerRotate {
            name: "acme".into(),
            suite: None,
        },
        OperatorOp::CustomerRotate {
            name: "acme".into(),
            suite: Some(Suite::Nu),
        },
        OperatorOp::CustomerRetire {
            name: "acme".into(),
            key: KeyVersion::new(1).unwrap(),
            force: true,
        },
        OperatorOp::SplitJoin {
            name: "acme".into(),
            split: base::sha256(b"an order"),
            parties: vec![Vec::new()],
            minutes: None,
        },
        OperatorOp::Backup {},
        OperatorOp::BackupSign {
            sha256: base::sha256(b"an index"),
        },
        OperatorOp::LogKey {
            recipient: wire::sealed::RecipientKey::from_bytes(&[7; 32]).public(),
        },
        OperatorOp::DrillLoad {
            offset: 7,
            text: "dta backup v1\n".into(),
        },
        OperatorOp::DrillOpen { minutes: None },
        OperatorOp::DrillShare {
            session: Box::new(session()),
            envelope: envelope(),
        },
        OperatorOp::DrillRecord {},
        OperatorOp::KeyRevoke {
            name: "acme".into(),
            keyid: "k".into(),
        },
    ];
    for op in ops {
        let request = OperatorSocketRequest {
            id: 7,
            op,
            login_uid: Some(1001),
        };
        let line = request.to_line();
        assert_eq!(line.iter().filter(|byte| **byte == b'\n').count(), 1);
        assert_eq!(line.last(), Some(&b'\n'));
        assert_eq!(OperatorSocketRequest::parse(&line).unwrap(), request);
    }
    let line = OperatorSocketRequest {
        id: 7,
        op: OperatorOp::Status {},
        login_uid: None,
    }
    .to_line();
    assert_eq!(line, b"{\"id\":7,\"op\":\"status\",\"v\":1}\n");
}

#[test]
fn a_malformed_request_is_refused_and_the_member_named() {
    let cases = [
        ("", "expected a JSON object"),
        ("[]", "expected a JSON object"),
        (r#"{"id":1,"op":"status"}"#, "field `v`: expected 1"),
        (r#"{"v":2,"id":1,"op":"status"}"#, "field `v`: expected 1"),
        (r#"{"v":1,"op":"status"}"#, "field `id`"),
        (r#"{"v":1,"id":-1,"op":"status"}"#, "field `id`"),
        (
            r#"{"v":1,"id":1,"op":"lock","login_uid":"ann"}"#,
            "field `login_uid`",
        ),
        (
            r#"{"v":1,"id":1,"op":"lock","login_uid":4294967296}"#,
            "field `login_uid`",
        ),
        (r#"{"v":1,"id":1}"#, "missing field `op`"),
        (
            r#"{"v":1,"id":1,"op":"explode"}"#,
            "unknown variant `explode`",
        ),
        (
            r#"{"v":1,"id":1,"op":"status","name":"acme"}"#,
            "unknown field `name`",
        ),
        (
            r#"{"v":1,"id":1,"op":"customer-show"}"#,
            "missing field `name`",
        ),
        (
            r#"{"v":1,"id":1,"op":"customer-show","name":"a","name":"b"}"#,
            "occurs twice",
        ),
        (r#"{"v":1,"id":1,"op":"status"} {}"#, "trailing characters"),
    ];
    for (text, expected) in cases {
        let message = parse(text).unwrap_err();
        assert!(message.starts_with("malformed: "), "{message}");
        assert!(message.contains(expected), "{text}: {message}");
    }
}

#[test]
fn a_reply_carries_either_a_value_or_a_problem() {
    let status = StatusReport {
        state: AuthorityState::Unlocking,
        set: UnlockSetReport {
            id: "00".repeat(16),
            epoch: 1,
            m: 3,
            n: 5,
            holders: Vec::new(),
        },
        accepted: vec![AcceptedShare {
            index: 2,
            holder: "bob".into(),
        }],
        session: Some(QuorumSessionReport {
            id: "s".into(),
            expires: 1_795_200_000,
            left: 598,
        }),
        hsm: HsmState::Ready,
        hsm_reason: None,
        hsm_remedy: None,
        must_keep_running: false,
        restored_from: None,
        removed_with_keys: Vec::new(),
        hsms: Vec::new(),
        audit: AuditLogReport {
            size: 12,
            state: AuditLogState::Ready,
            reason: None,
        },
        drills: Vec::new(),
        drilling: None,
        owed: Vec::new(),
        degraded: Vec::new(),
        clock_difference: None,
        last_backup: None,
        fingerprint: None,
        hsm_checkpoint: HsmCheckpointStatus::Ready,
        binary: None,
        version: "0.1.0".into(),
    };
    let reply = OperatorSocketReply {
        id: 7,
        result: Ok(OperatorReplyBody::from(status.clone())),
    };
    let back = OperatorSocketReply::<StatusReport>::parse(&reply.to_line()).unwrap();
    assert_eq!(back.result.unwrap(), status);

    let problem = Problem::new(ProblemType::ShareRefused, "share 2 was offered before")
        .with_verdict("duplicate");
    let back = OperatorSocketReply::<StatusReport>::parse(
        &OperatorSocketReply::<OperatorReplyBody> {
            id: 8,
            result: Err(problem.clone()),
        }
        .to_line(),
    )
    .unwrap();
    assert_eq!(back.id, 8);
    assert_eq!(back.result.unwrap_err(), problem);

    for text in [
        r#"{"id":1}"#,
        r#"{"id":1,"ok":1,"problem":{}}"#,
        r#"{"id":1,"ok":1,"x":2}"#,
    ] {
        assert!(
            OperatorSocketReply::<u8>::parse(text.as_bytes()).is_err(),
            "{text}"
        );
    }
}

#[test]
fn the_status_report_has_the_documented_members() {
    let report = StatusReport {
        state: AuthorityState::Sealed,
        set: UnlockSetReport {
            id: "ab".repeat(16),
            epoch: 1,
            m: 2,
            n: 3,
            holders: Vec::new(),
        },
        accepted: Vec::new(),
        session: None,
        hsm: HsmState::Unavailable,
        hsm_reason: Some("the token was removed".into()),
        hsm_remedy: Some("plug it in".into()),
        must_keep_running: false,
        restored_from: None,
        removed_with_keys: Vec::new(),
        hsms: Vec::new(),
        audit: AuditLogReport {
            size: 0,
            state: AuditLogState::Blocked,
            reason: Some("disk-full".into()),
        },
        drills: Vec::new(),
        drilling: None,
        owed: Vec::new(),
        degraded: Vec::new(),
        clock_difference: None,
        last_backup: None,
        fingerprint: None,
        hsm_checkpoint: HsmCheckpointStatus::Ready,
        binary: None,
        version: "0.1.0".into(),
    };
    assert_eq!(
        serde_json::to_value(&report).unwrap(),
        json!({
            "state": "sealed",
            "set": {"id": "abababababababababababababababab", "epoch": 1, "m": 2, "n": 3},
            "accepted": [],
            "hsm": "unavailable",
            "hsm_reason": "the token was removed",
            "hsm_remedy": "plug it in",
            "hsm_checkpoint": {"state": "ready"},
            "audit": {"size": 0, "state": "blocked", "reason": "disk-full"},
            "version": "0.1.0",
        })
    );
}

#[test]
fn a_reply_of_another_type_is_refused() {
    let problem =
        OperatorSocketReply::<StatusReport>::parse(br#"{"id":1,"ok":{"state":"melted"}}"#)
            .unwrap_err();
    assert!(
        problem.detail().contains("unknown variant `melted`"),
        "{problem}"
    );
}

#[test]
fn an_encoded_backup_is_sent_as_any_other_reply_would_be() {
    let backup = EncodedBackupReply::new(br#"{"a":["\n"],"v":1}"#, br#"{"mac":"00"}"#, &[7; 32]);
    let reply = OperatorSocketReply {
        id: 7,
        result: Ok(OperatorReplyBody::from(backup)),
    };
    let expected = reply.to_line();
    assert_eq!(reply.into_line(), expected);
}
