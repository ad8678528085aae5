//! The operator socket: one JSON object per line, in both directions.
//!
//! A request looks like `{"v":1,"id":7,"op":"customer-show","name":"acme"}`. The reply is `{"id":7,"ok":{...}}` or
//! `{"id":7,"problem":{...}}`, with the same problem types as the HTTP API. A request is refused if it has an unknown
//! operation, an unknown member, or a member of another operation.

mod backup;
mod change;
mod customer;
mod degraded;
mod hsm;
mod not_issuing;
mod operation;
mod reshare;
mod rules;
mod splits;
mod status;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use wire::api::{JsonFields, RevocationList};
use wire::problem::{Problem, ProblemType};
use wire::sealed::SealedReply;

use crate::records::CeremonyRecords;
use crate::session::ShareEnvelope;

pub use backup::{
    BackupReply, DrillLoadReply, DrillOutcome, DrillProgress, DrillReply, DrillStatus,
    EncodedBackupReply, INDEX_PURPOSE, IndexSignatureReply, MAX_CHUNK_LEN,
};
pub use change::{
    ChangeAbortReply, ChangeCommitReply, ChangeDocuments, DestroyedKey, ManifestChainReply,
    OpenChangeReply,
};
pub use customer::{
    CustomerListReply, CustomerReport, DailyIssuanceReport, MasterKeyReport, MasterKeyState,
    SigningKeyReport,
};
pub use degraded::{AuthorityCondition, AuthorityConditionKind};
pub use hsm::{
    HsmChangeProgress, HsmChangeReply, HsmCommitReply, HsmDocumentsReply, HsmFinishReply,
    HsmGoneReply, HsmListReply, HsmOwnershipReclaimReply, HsmReport,
};
pub use not_issuing::NotIssuingReason;
pub use operation::{KeyRequestApproval, OperatorOp};
pub use reshare::{
    ReshareCommitReply, ReshareDocumentsReply, ReshareProgress, ReshareReply, WaiverReport,
};
pub use rules::{OperationEffect, OperationPrecondition, OperationRules, PermittedCaller};
pub use splits::{JoinedSplit, SplitConsentReport, SplitReport};
pub use status::{
    AcceptedShare, AuditLogReport, AuditLogState, AuthorityState, ClockConfirmReply,
    HsmCheckpointStatus, HsmHealth, HsmState, HsmStatus, KeyPendingDestruction, OpenDrillReport,
    QuorumSessionReport, SessionReply, ShareSubmitReply, StatusReport, UnlockSetReport,
};

/// The version of this protocol.
pub const VERSION: u64 = 1;

/// The longest request in bytes, excluding its line feed.
pub const MAX_REQUEST_LEN: usize = 1024 * 1024;

/// The most revocations in one reply.
pub const MAX_REVOCATIONS_PER_REPLY: usize = 10_000;

/// The longest reply in bytes, excluding its line feed. Enough for the largest backup.
pub const MAX_REPLY_LEN: usize = 128 * 1024 * 1024;

#[derive(Clone, Debug, PartialEq)]
pub struct OperatorSocketRequest {
    /// Chosen by the caller, and echoed in the reply.
    pub id: u64,
    pub op: OperatorOp,
    /// The user id with which the caller claims to have logged in. It goes into the audit log, and grants nothing.
    pub login_uid: Option<u32>,
}

impl OperatorSocketRequest {
    /// Reads one line, with or without its line feed.
    ///
    /// # Errors
    /// A `malformed` problem that names the fault.
    pub fn parse(line: &[u8]) -> Result<OperatorSocketRequest, Problem> {
        // Parse twice: once to detect duplicate members, and once for the values.
        JsonFields::parse(line)?;
        let mut members: Map<String, Value> = serde_json::from_slice(line).map_err(malformed)?;

        match members.remove("v") {
            Some(version) if version == VERSION => {}
            _ => return Err(malformed(format!("field `v`: expected {VERSION}"))),
        }

        let id = members
            .remove("id")
            .and_then(|id| id.as_u64())
            .ok_or_else(|| malformed("field `id`: expected a non-negative integer"))?;
        let login_uid = members.remove("login_uid").map(u32::deserialize);
        let login_uid = login_uid
            .transpose()
            .map_err(|_| malformed("field `login_uid`: expected a numeric user id"))?;

        // An envelope has a tighter limit than a line.
        if let Some(envelope) = members.get("envelope") {
            ShareEnvelope::parse(envelope.to_string().as_bytes()).map_err(malformed)?;
        }

        let op = OperatorOp::deserialize(Value::Object(members)).map_err(malformed)?;
        Ok(OperatorSocketRequest { id, op, login_uid })
    }

    /// The id for the reply to a refused line: the line's own id if it can be read, otherwise 0.
    pub fn id_of(line: &[u8]) -> u64 {
        let members = serde_json::from_slice::<Value>(line).unwrap_or_default();
        members["id"].as_u64().unwrap_or(0)
    }

    /// The request as one line, with its line feed.
    pub fn to_line(&self) -> Vec<u8> {
        let mut value = serde_json::to_value(&self.op).expect("operations are plain JSON");
        value["v"] = VERSION.into();
        value["id"] = self.id.into();
        if let Some(uid) = self.login_uid {
            value["login_uid"] = uid.into();
        }
        json_line(&value)
    }
}

macro_rules! answers {
    ($($kind:ident),* $(,)?) => {
        /// An authority's answer. The line does not name its kind, which the caller infers from the [`OperatorOp`] it sent.
        #[derive(Debug, Serialize)]
        #[serde(untagged)]
        pub enum OperatorReplyBody {
            $($kind(Box<$kind>)),*
        }

        $(impl From<$kind> for OperatorReplyBody {
            fn from(answer: $kind) -> Self {
                Self::$kind(Box::new(answer))
            }
        })*
    };
}

answers!(
    CeremonyRecords,
    ChangeAbortReply,
    ClockConfirmReply,
    CustomerListReply,
    CustomerReport,
    DrillLoadReply,
    DrillProgress,
    DrillReply,
    EncodedBackupReply,
    HsmChangeProgress,
    HsmChangeReply,
    HsmCommitReply,
    IndexSignatureReply,
    HsmDocumentsReply,
    HsmFinishReply,
    HsmGoneReply,
    HsmListReply,
    HsmOwnershipReclaimReply,
    ManifestChainReply,
    ReshareCommitReply,
    ReshareDocumentsReply,
    ReshareProgress,
    ReshareReply,
    RevocationList,
    SealedReply,
    SessionReply,
    ShareSubmitReply,
    SplitReport,
    StatusReport,
);

#[derive(Debug)]
pub struct OperatorSocketReply<T> {
    /// The id of the request.
    pub id: u64,
    pub result: Result<T, Problem>,
}

impl<T: DeserializeOwned> OperatorSocketReply<T> {
    /// Reads one line, with or without its line feed.
    ///
    /// # Errors
    /// `malformed`, also if the answer is not a `T`.
    pub fn parse(line: &[u8]) -> Result<Self, Problem> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct ReplyFields<T> {
            id: u64,
            ok: Option<T>,
            problem: Option<Problem>,
        }

        let ReplyFields { id, ok, problem } = serde_json::from_slice(line).map_err(malformed)?;
        let result = match (ok, problem) {
            (Some(answer), None) => Ok(answer),
            (None, Some(problem)) => Err(problem),
            _ => return Err(malformed("expected either `ok` or `problem`")),
        };
        Ok(Self { id, result })
    }
}

impl<T: Serialize> OperatorSocketReply<T> {
    /// The reply as one line, with its line feed.
    pub fn to_line(&self) -> Vec<u8> {
        json_line(&match &self.result {
            Ok(answer) => serde_json::json!({"id": self.id, "ok": answer}),
            Err(problem) => serde_json::json!({"id": self.id, "problem": problem}),
        })
    }
}

impl OperatorSocketReply<OperatorReplyBody> {
    /// The same bytes as [`Self::to_line`], without parsing a backup.
    pub fn into_line(self) -> Vec<u8> {
        let Ok(OperatorReplyBody::EncodedBackupReply(backup)) = &self.result else {
            return self.to_line();
        };
        let start = format!(r#"{{"id":{},"ok":"#, self.id);
        [start.as_bytes(), backup.0.as_slice(), b"}\n".as_slice()].concat()
    }
}

pub fn malformed(why: impl ToString) -> Problem {
    Problem::new(ProblemType::Malformed, why.to_string())
}

fn json_line(value: &Value) -> Vec<u8> {
    let mut line = value.to_string().into_bytes();
    line.push(b'\n');
    line
}

#[cfg(test)]
mod tests;
