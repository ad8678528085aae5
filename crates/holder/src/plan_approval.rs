//! Reads a plan as somebody has saved it, shows it, and approves it.
//!
//! People sign the SHA-256 of the plan file, and an editor can change that hash without changing a word. So a file has two
//! forms: as it is, and tidied back to what `dta ceremony plan` wrote.

use base::plural::pluralise_with;
use base::text::{self, NotPlainText};
use operator_protocol::approval::{ApprovableDocument, SignApprovalError, SignedApproval};
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::{
    self, AnyPlan, Approvable, ApprovalPlan, CeremonyPlan, HsmChangeKind, HsmChangePlan,
};
use quorum::{SetKind, Timestamp};

use crate::key_fingerprint::ClaimedKeyOwner;
use crate::{HolderAgreement, ReviewLine, Signable, review_lines};

/// The label of the one hash on a plan's screen that people read out.
pub const PLAN_FINGERPRINT: &str = "The plan's fingerprint:";
/// Indents a person's keys and fingerprint below the name.
const KEY_LABEL: &str = "      ";

/// The text of a plan file: as it is, if that is a valid plan, and otherwise tidied.
pub fn decode_plan_text(bytes: &[u8]) -> Result<String, NotPlainText> {
    let decoded = text::decode(bytes)?;
    let trimmed = text::tidy_and_trim(&decoded);
    let mut readings = str::from_utf8(bytes).into_iter().chain([trimmed.as_str()]);
    let good = readings.find(|text| plan::parse_any_plan(text).is_ok());

    // Errors use the file's line numbers.
    Ok(good.map_or_else(|| text::tidy(&decoded).to_string(), str::to_owned))
}

/// Whether a text that is no valid plan begins with the headers of an email.
///
/// The plan is not taken out of it. The email that brings a request must not pass for the plan that was reviewed.
#[must_use]
pub fn is_saved_email(text: &str) -> bool {
    let is_header = |line: &&str| {
        line.split_once(':').is_some_and(|(name, _)| {
            !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || c == '-')
        })
    };
    let head = text
        .trim_start()
        .lines()
        .take_while(|line| !line.is_empty());
    head.filter(is_header).count() >= 2
}

/// Whether two plans differ only in how they were saved.
#[must_use]
pub fn is_same_but_for_formatting(one: &str, other: &str) -> bool {
    // An invisible character must not hide a line, or change a value.
    let values = |text: &str| text.parse::<toml::Table>().ok();
    text::tidy_and_trim(one) == text::tidy_and_trim(other) && values(one) == values(other)
}

/// What an approver is asked to sign.
#[derive(Clone, Copy, Debug)]
pub enum ApprovalSubject<'a> {
    Plan(&'a CeremonyPlan),
    Hsms(&'a HsmChangePlan),
    /// A request for a customer's key, as people read it and as it is signed.
    KeyRequest(&'a str, ApprovableDocument<'a>),
}

impl<'a> From<&'a AnyPlan> for ApprovalSubject<'a> {
    fn from(plan: &'a AnyPlan) -> Self {
        match plan {
            AnyPlan::Ceremony(plan) => Self::Plan(plan),
            AnyPlan::Hsm(plan) => Self::Hsms(plan),
        }
    }
}

impl Signable for ApprovalSubject<'_> {
    fn lines(&self, signer: &HolderPublicKeys) -> Vec<ReviewLine> {
        let notes = |notices: Vec<String>| notices.into_iter().map(ReviewLine::note).collect();
        match self {
            Self::Plan(plan) => [
                review_lines::notices(plan),
                detail_lines(plan),
                summary(plan),
                unlisted_note(*plan, signer),
            ]
            .concat(),
            Self::Hsms(plan) => [
                notes(plan.notices()),
                hsm_summary(plan),
                unlisted_note(*plan, signer),
            ]
            .concat(),
            Self::KeyRequest(request, document) => {
                let hash = ReviewLine::hash("sha256", document.hash().as_bytes());
                request
                    .lines()
                    .map(ReviewLine::text)
                    .chain([hash])
                    .collect()
            }
        }
    }

    fn question(&self) -> &'static str {
        match self {
            Self::Plan(_) | Self::Hsms(_) => "Approve this plan?",
            Self::KeyRequest(..) => "Approve this key request?",
        }
    }
}

impl HolderAgreement<'_, ApprovalSubject<'_>> {
    pub fn approve(&self, now: Timestamp) -> Result<SignedApproval, SignApprovalError> {
        let name = self.key().name();
        let key = self.signing_key();
        match self.signable() {
            ApprovalSubject::Plan(plan) => SignedApproval::sign(*plan, name, key, now),
            ApprovalSubject::Hsms(plan) => SignedApproval::sign(*plan, name, key, now),
            ApprovalSubject::KeyRequest(_, document) => {
                SignedApproval::sign(document, name, key, now)
            }
        }
    }
}

/// A plan for a holder who only reads it. It has no keys or fingerprints of people, because the holder must later type
/// those as she hears them, and not copy them from here.
#[must_use]
pub fn overview(plan: &AnyPlan) -> Vec<ReviewLine> {
    let mut lines = match plan {
        AnyPlan::Ceremony(plan) => [review_lines::notices(plan), summary(plan)].concat(),
        AnyPlan::Hsm(plan) => {
            let notices = plan.notices().into_iter().map(ReviewLine::note);
            notices.chain(hsm_summary(plan)).collect()
        }
    };
    lines.retain(|line| !matches!(line, ReviewLine::Text { label, .. } if label == KEY_LABEL));
    lines
}

/// Tells somebody whom the plan of a change does not list what their signature does.
fn unlisted_note(plan: &impl Approvable, signer: &HolderPublicKeys) -> Vec<ReviewLine> {
    let listed = plan
        .approval()
        .and_then(|it| it.approver_with(signer.sign_key));
    if listed.is_some() || !plan.is_change() {
        return Vec::new();
    }

    vec![ReviewLine::note(
        "This plan does not list your key as an approver's. If you are an approver now, a reshare with it dismisses \
         you. If you are a holder, you agree to go ahead WITHOUT THE APPROVERS: sign only if you know that they are \
         unable to.",
    )]
}

/// The people of a plan with their fingerprints, and its token.
#[must_use]
pub fn people_and_token(plan: &CeremonyPlan) -> Vec<ReviewLine> {
    let mut lines = Vec::new();
    for (kind, set) in plan.sets() {
        lines.push(ReviewLine::text(match kind {
            SetKind::Unlock => format!("{}: {} holders unlock", plan.authority, set.threshold),
            SetKind::Admin => format!(
                "admin set: {} holders act as the HSM's security officer",
                set.threshold
            ),
            SetKind::Domain => format!(
                "recovery quorum: {} holders recover the D-TA without its HSM",
                set.threshold
            ),
        }));
        lines.extend(people_lines(set.holders.iter().map(ClaimedKeyOwner::from)));
    }
    lines.extend(approver_lines(plan.approval()));

    lines.push(token_line(&plan.token));
    lines
}

/// The people of a plan, what it replaces, and its fingerprint.
#[must_use]
pub fn summary(plan: &CeremonyPlan) -> Vec<ReviewLine> {
    let mut lines = people_and_token(plan);
    lines.extend(
        plan.succeeds
            .map(|before| ReviewLine::entry("succeeds ", before)),
    );
    lines.extend(
        plan.follows
            .map(|before| ReviewLine::text(format!("follows admin set {before}"))),
    );
    lines.push(ReviewLine::hash(PLAN_FINGERPRINT, plan.hash.as_bytes()));
    lines
}

/// A summary of a plan for a change of HSMs.
#[must_use]
pub fn hsm_summary(plan: &HsmChangePlan) -> Vec<ReviewLine> {
    let what = match plan.change {
        HsmChangeKind::Add => "add one HSM",
        HsmChangeKind::Remove => "remove one HSM",
    };
    let mut lines = vec![
        ReviewLine::text(format!("{}: {what}", plan.authority)),
        token_line(&plan.token),
    ];
    lines.extend(approver_lines(plan.approval()));

    lines.push(ReviewLine::entry("succeeds ", plan.succeeds));
    lines.push(ReviewLine::hash(PLAN_FINGERPRINT, plan.hash.as_bytes()));
    lines
}

/// The parts of a plan that its summary leaves out. A share belongs to whoever has the key that it is encrypted to.
fn detail_lines(plan: &CeremonyPlan) -> Vec<ReviewLine> {
    let mut lines = vec![review_lines::suites("suites ", &plan.suite_names())];

    for (kind, set) in plan.sets() {
        let copies = set.copies;
        lines.push(ReviewLine::text(format!(
            "each {} share has {}, encrypted to its holder's key:",
            kind.adjective(),
            pluralise_with(copies, "copy", "copies")
        )));
        for (holder, number) in set.holders.iter().zip(1..) {
            lines.push(ReviewLine::entry(
                review_lines::list_label(number),
                &holder.name,
            ));
            lines.push(ReviewLine::entry(KEY_LABEL, &holder.recipient));
        }
    }

    if plan
        .approval
        .as_ref()
        .is_some_and(|approval| approval.holders_approve)
    {
        lines.push(ReviewLine::text("holders may approve"));
    }
    if plan.some_hold_two {
        lines.push(ReviewLine::text("one person may hold shares of two sets"));
    }

    lines
}

fn token_line(token: &plan::PlannedHsmToken) -> ReviewLine {
    ReviewLine::entry(
        "token ",
        format!("{}, serial {}", token.label, token.serial),
    )
}

fn approver_lines(approval: Option<&ApprovalPlan>) -> Vec<ReviewLine> {
    let Some(ApprovalPlan { m, approvers, .. }) = approval else {
        return Vec::new();
    };

    let mut lines = vec![ReviewLine::text(format!(
        "{m} of {} approve",
        approvers.len()
    ))];
    lines.extend(people_lines(approvers.iter().map(ClaimedKeyOwner::from)));
    lines
}

fn people_lines(people: impl Iterator<Item = ClaimedKeyOwner>) -> impl Iterator<Item = ReviewLine> {
    let lines = |(person, number): (ClaimedKeyOwner, u8)| {
        [
            ReviewLine::entry(review_lines::list_label(number), &person.name),
            ReviewLine::entry(KEY_LABEL, person.fingerprint()),
        ]
    };
    people.zip(1..).flat_map(lines)
}
