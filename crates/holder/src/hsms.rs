//! A holder signs for a change of HSMs. `operator_protocol::change::hsms` has the protocol.

use base::Result;
use operator_protocol::change::hsms::HsmAnswer;
use operator_protocol::change::{ChangeRequest, ExamineError, Examined, examine};
use operator_protocol::holder::HolderPublic;
use operator_protocol::plan::{HsmPlan, PlannedChange};
use quorum::{ShareHeader, Timestamp, Version1};

use crate::keys::HolderSecrets;
use crate::session::{Asked, Recognised, Seen, recognise_signer};
use crate::{Agreed, Line, Matter};

/// A change of HSMs that has passed a holder's checks.
#[derive(Debug)]
pub struct HsmChange<'a> {
    pub recognised: Recognised<'a>,
    reviewed: Examined<'a, HsmPlan>,
}

impl<'a> HsmChange<'a> {
    /// Checks the session against the holder's checkpoint file, key and share, and the proposal against the plan and
    /// its approvals.
    pub fn check(
        request: &'a ChangeRequest,
        plan: &'a HsmPlan,
        holder: &HolderSecrets,
        share: Option<&ShareHeader>,
        seen: &'a Seen,
        now: Timestamp,
    ) -> Result<Self> {
        let asked = Asked {
            session: &request.session,
            chain: &request.chain,
            purpose: plan.change.purpose(),
            now,
            seen,
        };
        let (recognised, _) = recognise_signer(asked, holder, share)?;

        Ok(Self {
            recognised,
            reviewed: examine(request.candidate(plan))?,
        })
    }
}

impl Matter for HsmChange<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<Line> {
        let plan = self.reviewed.plan();
        let mut lines = self.recognised.describe(holder);
        lines.extend(describe(&self.reviewed));
        lines.push(Line::hash("plan     ", plan.hash.as_bytes()));

        lines.extend(self.recognised.changes());
        lines.extend(plan.notices().into_iter().map(Line::note));
        if plan.change == PlannedChange::Remove {
            lines.push(Line::text(
                "The D-TA's keys on that HSM are then destroyed.",
            ));
        }
        lines.push(Line::text("You sign the new manifest; no share is shown."));
        lines
    }
}

impl Agreed<'_, HsmChange<'_>> {
    pub fn sign_hsm_change(&self) -> Result<HsmAnswer, ExamineError> {
        let change = self.matter();
        Ok(HsmAnswer {
            v: Version1,
            session: change.recognised.session().session,
            signature: change.reviewed.sign(self.signing_key())?,
        })
    }
}

/// Describes the HSM that is added or removed, and its node.
#[must_use]
pub fn describe(reviewed: &Examined<'_, HsmPlan>) -> Vec<Line> {
    let change = reviewed.change();
    let what = match change.planned() {
        PlannedChange::Add => "comes: ",
        PlannedChange::Remove => "goes: ",
    };
    let key = change.key();
    let node = change.node();

    let mut lines = vec![
        Line::entry(what, format!("HSM {}, token {}", key.hsm, key.token_label)),
        Line::detail("  seal key ", &key.key_label),
        Line::detail("  node     ", &node.node),
        Line::detail("  ", hex::encode(node.public_key())),
    ];

    if change.planned() == PlannedChange::Add {
        lines.push(Line::note(
            "Whoever controls this HSM can ask for your share.",
        ));
    }
    lines
}
