//! Helpers for the tests of the ceremonies' refusals.

use std::error::Error;
use std::fmt::Debug;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixListener;
use std::path::Path;
use std::str::FromStr;

use holder::keys::HolderSecrets;
use operator_protocol::operator::{OperatorOp, OperatorSocketReply, OperatorSocketRequest};
use operator_protocol::plan::{ApprovalPlan, Approver};
use serde_json::{Value, json};
use wire::{Problem, ProblemType};

/// The expected refusal, and the one change to a valid input that causes it.
pub type RefusalCase<T> = (&'static str, fn(&mut T));

/// Asserts that `check` accepts `valid`, and refuses it after the change of each row.
#[track_caller]
pub fn assert_each_refused<T: Clone, V, E: Error>(
    valid: &T,
    check: impl Fn(&T) -> Result<V, E>,
    rows: &[RefusalCase<T>],
) {
    for (refusal, change) in rows {
        let mut input = valid.clone();
        change(&mut input);
        assert_refused(check(&input), refusal);
    }

    // The valid input comes last, because a ceremony that succeeds changes the state.
    check(valid).unwrap();
}

/// Asserts that the error, with its causes, begins with `refusal`. A `*` there stands for any text.
///
/// `test_support::assert_refused` differs: it searches the whole message, and ignores the causes.
#[track_caller]
pub fn assert_refused<V>(outcome: Result<V, impl Error>, refusal: &str) {
    let Err(error) = outcome else {
        panic!("expected {refusal:?}, but the input was accepted");
    };
    let said = base::error::error_chain(&error);

    let mut parts = refusal.split('*');
    let mut rest = said.strip_prefix(parts.next().unwrap());
    for part in parts {
        rest = rest.and_then(|rest| Some(rest.split_once(part)?.1));
    }
    assert!(rest.is_some(), "expected {refusal:?}, found {said:?}");
}

/// A name that no fixture uses.
pub fn other_name<T: FromStr<Err: Debug>>() -> T {
    "other".parse().unwrap()
}

/// A hash, or an id of 32 bytes, that no fixture uses.
pub fn other_hash<T: FromStr<Err: Debug>>() -> T {
    "07".repeat(32).parse().unwrap()
}

pub fn other_set() -> quorum::SetId {
    quorum::SetId::from_bytes([7; 16])
}

/// A person who is in no set.
pub fn unknown_holder() -> HolderSecrets {
    HolderSecrets::generate(&other_name()).unwrap()
}

/// The `[approval]` table of a plan that needs this one person's approval.
pub fn approval_by(approver: &HolderSecrets) -> Option<ApprovalPlan> {
    Some(ApprovalPlan {
        m: 1,
        approvers: vec![Approver {
            name: approver.name().clone(),
            sign_key: approver.public().sign_key,
        }],
        holders_approve: false,
    })
}

/// Listens on a new socket like an authority, and sends these replies in turn, whatever the requests are. A `null` stands
/// for the problem "not found". A request for the status gets only the version, and uses up no reply.
pub fn mock_authority(socket: &Path, replies: Vec<Value>) {
    let listener = UnixListener::bind(socket).unwrap();
    let mut replies = replies.into_iter();
    std::thread::spawn(move || {
        while replies.len() > 0 {
            let (mut stream, _) = listener.accept().unwrap();
            let mut line = String::new();
            BufReader::new(&stream).read_line(&mut line).unwrap();

            let value = match OperatorSocketRequest::parse(line.as_bytes()).unwrap().op {
                OperatorOp::Status {} => json!({ "version": base::release::OLDEST_PEER }),
                _ => replies.next().unwrap(),
            };
            let result = match value {
                Value::Null => Err(Problem::new(ProblemType::NotFound, "nothing is open")),
                value => Ok(value),
            };
            let reply = OperatorSocketReply { id: 1, result };
            stream.write_all(&reply.to_line()).unwrap();
        }
    });
}
