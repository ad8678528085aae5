//! Why a split cannot go on.

use std::fmt;

use wire::api::AuthorityIdHex;
use wire::{Problem, ProblemType};

/// A check that failed, and whose entry or message failed it. Either side may be lying.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub struct SplitRefusal {
    /// The name of the check, as `docs/specification/split.md` lists it.
    pub check: &'static str,
    pub member: Option<AuthorityIdHex>,
    pub reason: String,
}

impl SplitRefusal {
    pub(crate) fn new(check: &'static str, reason: impl ToString) -> Self {
        Self {
            check,
            member: None,
            reason: reason.to_string(),
        }
    }

    pub(crate) fn for_member(
        check: &'static str,
        member: AuthorityIdHex,
        reason: impl ToString,
    ) -> Self {
        Self {
            member: Some(member),
            ..Self::new(check, reason)
        }
    }
}

impl fmt::Display for SplitRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the check `{}` failed", self.check)?;
        if let Some(member) = self.member {
            write!(f, " for D-TA {member}")?;
        }
        write!(f, ": {}", self.reason)
    }
}

impl From<SplitRefusal> for Problem {
    fn from(refusal: SplitRefusal) -> Self {
        let problem = Problem::new(ProblemType::Conflict, refusal.to_string());
        let problem = problem.with("check", refusal.check.into());
        match refusal.member {
            Some(member) => problem.with("member", member.to_string().into()),
            None => problem,
        }
    }
}
