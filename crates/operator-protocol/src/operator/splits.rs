//! Replies about a customer's split.

use serde::{Deserialize, Serialize};
use split::SplitOrder;

use super::HsmChangeProgress;
use crate::session::SignedSession;

/// The reply to every operation on a split.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitReport {
    /// The customer's newest order, while it waits for the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offered: Option<SplitOrder>,
    /// The split that the operator has joined, until this D-TA has its threshold share.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub joined: Option<JoinedSplit>,
    /// The order that made the group which the offered order would replace.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Box<SplitOrder>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JoinedSplit {
    pub order: SplitOrder,
    /// The operator's name for each of the order's members.
    pub members: Vec<String>,
    /// The order that made the group which this one replaces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<Box<SplitOrder>>,
    /// Whether this D-TA is a dealer that has not dealt yet.
    pub must_deal: bool,
    /// The holders' session, while it is open.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consent: Option<SplitConsentReport>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SplitConsentReport {
    pub session: SignedSession,
    /// Who has signed, as for a change of HSMs.
    pub progress: HsmChangeProgress,
}
