//! Reads a plan as somebody has saved it, shows it, and approves it.
//!
//! People sign the SHA-256 of the plan file, and an editor can change that hash without changing a word. So a file has two
//! forms: as it is, and tidied back to what `dta ceremony plan` wrote.

use base::text::{self, NotText};
use operator_protocol::approval::{CannotApprove, Paper, SignedApproval};
use operator_protocol::holder::HolderPublic;
use operator_protocol::plan::{
    self, AnyPlan, Approvable, ApprovalPlan, HsmPlan, Plan, PlannedChange,
};
use quorum::{Name, SetKind, Timestamp};

use crate::person::Person;
use crate::{Agreed, Line, Matter, shown};

/// The text of a plan file: as it is, if that is a valid plan, and otherwise tidied.
pub fn text_of(bytes: &[u8]) -> Result<String, NotText> {
    let decoded = text::decode(bytes)?;
    let trimmed = text::trimmed(&decoded);
    let mut readings = str::from_utf8(bytes).into_iter().chain([trimmed.as_str()]);
    let good = readings.find(|text| plan::check_any(text).is_ok());

    // Errors use the file's line numbers.
    Ok(good.map_or_else(|| text::tidy(&decoded).to_string(), str::to_owned))
}

/// Whether two plans differ only in how they were saved.
#[must_use]
pub fn is_saved_differently(one: &str, other: &str) -> bool {
    // An invisible character must not hide a line, or change a value.
    let values = |text: &str| text.parse::<toml::Table>().ok();
    text::trimmed(one) == text::trimmed(other) && values(one) == values(other)
}

/// What an approver is asked to sign.
#[derive(Clone, Copy, Debug)]
pub enum Approving<'a> {
    Plan(&'a Plan),
    Hsms(&'a HsmPlan),
    /// A request for a customer's key, as people read it and as it is signed.
    Order(&'a str, Paper<'a>),
}

impl<'a> From<&'a AnyPlan> for Approving<'a> {
    fn from(plan: &'a AnyPlan) -> Self {
        match plan {
            AnyPlan::Ceremony(plan) => Self::Plan(plan),
            AnyPlan::Hsm(plan) => Self::Hsms(plan),
        }
    }
}

impl Matter for Approving<'_> {
    fn lines(&self, _: &HolderPublic) -> Vec<Line> {
        let notes = |notices: Vec<String>| notices.into_iter().map(Line::note).collect();
        match self {
            Self::Plan(plan) => [shown::notices(plan), rest_of(plan), summary(plan)].concat(),
            Self::Hsms(plan) => [notes(plan.notices()), hsm_summary(plan)].concat(),
            Self::Order(order, paper) => {
                let hash = Line::hash("sha256", paper.hash().as_bytes());
                order.lines().map(Line::text).chain([hash]).collect()
            }
        }
    }

    fn question(&self) -> &'static str {
        match self {
            Self::Plan(_) | Self::Hsms(_) => "Approve this plan?",
            Self::Order(..) => "Approve this order?",
        }
    }
}

impl Agreed<'_, Approving<'_>> {
    pub fn approve(&self, now: Timestamp) -> Result<SignedApproval, CannotApprove> {
        let name = self.key().name();
        let key = self.signing_key();
        match self.matter() {
            Approving::Plan(plan) => SignedApproval::sign(*plan, name, key, now),
            Approving::Hsms(plan) => SignedApproval::sign(*plan, name, key, now),
            Approving::Order(_, paper) => SignedApproval::sign(paper, name, key, now),
        }
    }
}

/// The people of a plan with their fingerprints, its token and its hash.
#[must_use]
pub fn summary(plan: &Plan) -> Vec<Line> {
    let mut lines = Vec::new();
    for (kind, set) in plan.sets() {
        lines.push(Line::text(match kind {
            SetKind::Unlock => format!("{}: {} holders unlock", plan.authority, set.threshold),
            SetKind::Admin => format!("{} hold the SO PIN of its HSM", set.threshold),
            SetKind::Domain => format!("{} recover it without its HSM", set.threshold),
        }));
        lines.extend(people(set.holders.iter().map(Person::from)));
    }
    lines.extend(approvers(plan.approval()));

    lines.push(token(&plan.token));
    lines.extend(
        plan.succeeds
            .map(|before| Line::hash("succeeds", before.as_bytes())),
    );
    lines.extend(
        plan.follows
            .map(|before| Line::text(format!("follows admin set {before}"))),
    );
    lines.push(Line::hash("sha256", plan.hash.as_bytes()));
    lines
}

/// A summary of a plan for a change of HSMs.
#[must_use]
pub fn hsm_summary(plan: &HsmPlan) -> Vec<Line> {
    let what = match plan.change {
        PlannedChange::Add => "add one HSM",
        PlannedChange::Remove => "remove one HSM",
    };
    let mut lines = vec![
        Line::text(format!("{}: {what}", plan.authority)),
        token(&plan.token),
    ];
    lines.extend(approvers(plan.approval()));

    lines.push(Line::hash("succeeds", plan.succeeds.as_bytes()));
    lines.push(Line::hash("sha256", plan.hash.as_bytes()));
    lines
}

/// The parts of a plan that its summary leaves out. A share belongs to whoever has the key that it is encrypted to.
fn rest_of(plan: &Plan) -> Vec<Line> {
    let suites = plan.suite_names();
    let suites = Vec::from_iter(suites.iter().map(Name::as_str));
    let mut lines = vec![Line::entry("suites ", suites.join(", "))];

    for (kind, set) in plan.sets() {
        let copies = set.copies;
        lines.push(Line::text(format!(
            "the {kind} shares (copies of each: {copies}) are sealed to"
        )));
        for (holder, number) in set.holders.iter().zip(1..) {
            lines.push(Line::entry(shown::number(number), &holder.name));
            lines.push(Line::entry("      ", &holder.recipient));
        }
    }

    if plan
        .approval
        .as_ref()
        .is_some_and(|approval| approval.holders_approve)
    {
        lines.push(Line::text("holders may approve"));
    }
    if plan.some_hold_two {
        lines.push(Line::text("one person may hold shares of two sets"));
    }

    lines
}

fn token(token: &plan::TokenChoice) -> Line {
    Line::entry(
        "token ",
        format!("{}, serial {}", token.label, token.serial),
    )
}

fn approvers(approval: Option<&ApprovalPlan>) -> Vec<Line> {
    let Some(ApprovalPlan { m, approvers, .. }) = approval else {
        return Vec::new();
    };

    let mut lines = vec![Line::text(format!("{m} of {} approve", approvers.len()))];
    lines.extend(people(approvers.iter().map(Person::from)));
    lines
}

fn people(people: impl Iterator<Item = Person>) -> impl Iterator<Item = Line> {
    let lines = |(person, number): (Person, u8)| {
        [
            Line::entry(shown::number(number), &person.name),
            Line::entry("      ", person.sign_key),
            Line::entry("      ", person.words()),
        ]
    };
    people.zip(1..).flat_map(lines)
}
