//! The script for the initial ceremony. Its steps and screen lines come from [`steps::sequence`], which the ceremony
//! itself follows.

use base::Result;
use operator_protocol::plan::{Plan, SetPlan};
use operator_protocol::steps::Step;
use quorum::SetKind;

use super::run::check_founding;
use super::steps;
use crate::script::Script;
use crate::script::page::{Entry, Section, to_do};
use crate::script::parts::{
    self, AUTHORITY_ID, DOES_NOT_AGREE, TRANSCRIPT, approval_flags, approvers, numbered, people,
    taken, to_the_keyboard,
};

impl Script {
    /// The script for the initial ceremony in `plan`.
    ///
    /// # Errors
    /// When that ceremony could not be carried out.
    pub fn of_founding(plan: &Plan) -> Result<Self> {
        check_founding(plan)?;
        Ok(Self::new("Ceremony script", plan, sections(plan)))
    }
}

fn sections(plan: &Plan) -> Vec<Section> {
    vec![
        roles(plan),
        materials(plan),
        before(plan),
        steps(plan),
        after(plan),
        exceptions(plan),
    ]
}

fn roles(plan: &Plan) -> Section {
    let threshold = plan.unlock.threshold;
    let told = format!(
        "All {} holders must attend. Afterwards, any {} of them can open this D-TA together, with the HSM.",
        threshold.n(),
        threshold.m()
    );

    let mut around = Vec::new();
    for (kind, set) in plan.sets() {
        if kind != SetKind::Unlock {
            around.push(Entry::Say(power_of(kind, set)));
        }
        let head = match kind {
            SetKind::Unlock => "holder",
            kind => kind.as_str(),
        };
        around.extend(people(head, set));
    }
    around.extend(approvers(plan.approval.as_ref()));

    parts::roles(told, around)
}

/// Describes what M holders of the admin or domain set can do together.
fn power_of(kind: SetKind, set: &SetPlan) -> String {
    format!(
        "All {} holders of the {kind} set must attend too. Afterwards, any {} of them together {}.",
        set.threshold.n(),
        set.threshold.m(),
        kind.power()
    )
}

fn materials(plan: &Plan) -> Section {
    let mut entries = vec![
        to_do("a machine that nobody else uses today, with dta, and hsm.toml for its token"),
        to_do(format!(
            "the HSM with token {}, serial {}",
            plan.token.label, plan.token.serial
        )),
        to_do("the plan file, whose hash is on the first page"),
        to_do(
            "each holder: your own key file on your own medium, your passphrase, a medium for the share",
        ),
        to_do("pens, envelopes, and a copy of this script for each witness"),
    ];
    if plan.admin.is_some() {
        entries.push(to_do(
            "the HSM's current SO PIN; it is tried once, and is no longer valid after the last step",
        ));
    }

    parts::materials(entries, plan.approval.as_ref())
}

fn before(plan: &Plan) -> Section {
    let mut entries = parts::before(plan.approval.as_ref(), plan.notices());
    entries.push(to_do(
        "command: dta ceremony rehearse plan.toml - the last line says: REHEARSAL passed",
    ));
    Section {
        title: "Before the ceremony",
        entries,
    }
}

fn steps(plan: &Plan) -> Section {
    let approvals = approval_flags(plan.approval.as_ref());
    let mut entries = vec![to_do(format!(
        "command: dta ceremony run plan.toml --site NAME --out DIR{approvals}"
    ))];
    entries.extend(screens(plan, steps::sequence(plan)));
    Section {
        title: "The ceremony: each line as the screen shows it",
        entries,
    }
}

/// The screens of an initial ceremony or a recovery. Before a holder's first share, the script calls them to the
/// keyboard.
pub(crate) fn screens(plan: &Plan, sequence: Vec<Step>) -> Vec<Entry> {
    let mut holders = plan.sets().flat_map(|(_, set)| &set.holders);
    let mut came = Vec::new();
    numbered(sequence.into_iter().map(|step| {
        let holder = steps::SHARE
            .contains(&step.name)
            .then(|| holders.next())
            .flatten()
            .filter(|holder| !came.contains(&holder.sign_key));
        came.extend(holder.map(|holder| holder.sign_key));
        (
            holder.map(|holder| to_the_keyboard(holder.name.as_str())),
            step.line,
        )
    }))
}

fn after(plan: &Plan) -> Section {
    let mut entries = Vec::from(AUTHORITY_ID);
    entries.extend(TRANSCRIPT);
    entries.push(to_do(
        "command: dta ceremony verify --transcript transcript.json --manifest manifest.json --plan plan.toml --vkey authority.vkey",
    ));

    if plan.admin.is_some() {
        entries.push(to_do(
            "command: dta ceremony admin status --site NAME - it says: follows it",
        ));
        entries.push(to_do(
            "every note and file containing the HSM's old SO PIN is destroyed",
        ));
    }

    entries.push(to_do(
        "the HSM is backed up with its new keys, if it allows that",
    ));
    entries.extend(taken("", plan.sets()));
    entries.push(to_do(
        "every witness has a copy of manifest.json, authority.vkey and transcript.json",
    ));

    Section {
        title: "Afterwards",
        entries,
    }
}

fn exceptions(plan: &Plan) -> Section {
    let (failed, killed) = match plan.admin {
        None => (
            "If state.db does not exist, there is no D-TA. Start section 4 again.",
            "If state.db exists, the D-TA is complete: continue with section 5.",
        ),
        Some(_) => (
            "If state.db does not exist, there is no D-TA: start section 4 again. If it exists, the SO PIN has not \
             been handed over, so keep the current one. Run dta ceremony admin finish --so-pin-file FILE with the \
             admin holders, then continue with section 5.",
            "If state.db exists, the D-TA is complete, but the SO PIN may be unchanged, so keep it. Run dta ceremony \
             admin finish --so-pin-file FILE with the admin holders, then continue with section 5.",
        ),
    };
    let failed = format!(
        "Write down the error. The command removes what it created and lists each item. {failed}"
    );
    let killed = format!("{killed} Otherwise use new directories and start section 4 again.");

    parts::exceptions([
        (
            "A holder is absent, or a key file does not open",
            "Stop before the command in section 4. All holders in the plan must attend; otherwise you need a new plan. \
             Holders who cannot travel can join later, in a reshare by mail, with their own copy of \
             dta-holder.html.".to_owned(),
        ),
        ("A holder does not agree", DOES_NOT_AGREE.to_owned()),
        ("The command fails", failed),
        ("The power fails, or the process is killed", killed),
        (
            "A share cannot be read back",
            "The command stops by itself. Use another disk for --out and start section 4 again.".to_owned(),
        ),
    ])
}
