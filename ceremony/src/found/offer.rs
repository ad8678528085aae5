//! What the holders in an initial ceremony or a recovery see before they sign.

use base::Hex;
use holder::{Line, shown};
use operator_protocol::change::reshare::SetChange;
use operator_protocol::holder::HolderPublic;
use operator_protocol::plan::Plan;
use quorum::{Manifest, Name, SetKind};
use state::backup::Backup;

use crate::terminal::Matter;

/// A drafted manifest, as it is offered to the holders who get shares under it.
#[derive(Debug)]
pub struct Offer {
    pub(super) manifest: Manifest,
    /// The manifest that a recovery replaces.
    before: Option<Manifest>,
    /// The plan's approvers, hash and notices.
    of_plan: Vec<Line>,
}

/// The manifest of a recovery, as it is offered to the domain holders who authorise it.
#[derive(Debug)]
pub struct Authorisation<'a> {
    pub offer: &'a Offer,
    pub backup: &'a Backup,
    /// How many commitments of customers the backup is compared with.
    pub pins: usize,
}

impl Offer {
    pub(super) fn new(manifest: Manifest, before: Option<Manifest>) -> Self {
        Self {
            manifest,
            before,
            of_plan: Vec::new(),
        }
    }

    /// Also shows the approvers, the hash and the notices of the plan that the manifest follows.
    #[must_use]
    pub fn following(mut self, plan: &Plan) -> Self {
        self.of_plan = shown::plan(plan);
        self.of_plan.extend(shown::notices(plan));
        self
    }

    fn describe(&self, reader: &HolderPublic) -> Vec<Line> {
        let Self {
            manifest, before, ..
        } = self;
        let how = if before.is_some() {
            "recovered"
        } else {
            "founded"
        };

        let mut lines = vec![Line::text(format!(
            "{} is {how} with this manifest:",
            manifest.authority
        ))];
        lines.push(Line::entry("  manifest  ", manifest.hash()));
        for key in &manifest.hsm_keys {
            lines.push(Line::entry(
                "  HSM       ",
                format!("{}, token {}", key.hsm, key.token_label),
            ));
        }
        if let Some(suites) = &manifest.suites {
            let suites: Vec<_> = suites.iter().map(Name::as_str).collect();
            lines.push(Line::entry("  suites    ", suites.join(", ")));
        }

        // The admin set of an existing D-TA has its own records, and may have changed since the initial ceremony.
        let is_shown = |kind| kind != SetKind::Admin || before.is_none();
        for (kind, set) in manifest.sets().filter(|(kind, _)| is_shown(*kind)) {
            lines.push(Line::text(format!(
                "Any {} holders {}:",
                set.threshold(),
                kind.power()
            )));
            lines.extend(shown::roster(set.roster(), reader));
        }

        if let Some(before) = before {
            for change in SetChange::between(before, manifest) {
                lines.push(Line::text(change));
            }
            lines.extend(shown::new_recipients(
                before.unlock.roster(),
                manifest.unlock.roster(),
            ));
        }

        lines.extend(self.of_plan.iter().cloned());
        lines
    }
}

impl Matter for Offer {
    fn lines(&self, holder: &HolderPublic) -> Vec<Line> {
        let mut lines = self.describe(holder);
        let is_dealt = |kind| kind == SetKind::Unlock || self.before.is_none();
        for (kind, set) in self.manifest.sets().filter(|(kind, _)| is_dealt(*kind)) {
            let signed = match (kind, &self.before) {
                (SetKind::Unlock, None) => "the manifest",
                _ => "for it",
            };
            let own = set.holder_by_key(&holder.sign_key);
            lines.extend(own.map(|own| {
                Line::text(format!(
                    "You take {kind} share {} and sign {signed}.",
                    own.index
                ))
            }));
        }
        lines
    }
}

impl Matter for Authorisation<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<Line> {
        let mut lines = self.offer.describe(holder);
        let backup = self.backup;
        lines.push(Line::entry("backup    ", Hex(backup.sha256())));
        lines.push(Line::entry("          made ", backup.created()));
        if self.pins == 0 {
            lines.push(Line::note("No customer's pins vouch for this backup."));
        }

        lines.push(Line::text("You give your domain share and sign this manifest. That hands every key in the backup to these unlock \
             holders and this HSM."));
        lines
    }
}
