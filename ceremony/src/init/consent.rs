//! What the holders in an initial ceremony or a recovery see before they sign.

use base::Hex;
use holder::{ReviewLine, review_lines};
use operator_protocol::change::reshare::HolderSetChange;
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::CeremonyPlan;
use quorum::{Manifest, SetKind};
use state::backup::StateBackup;

use crate::terminal::Signable;

/// A drafted manifest, as it is offered to the holders who get shares under it.
#[derive(Debug)]
pub struct ManifestOffer {
    pub(super) manifest: Manifest,
    /// The manifest that a recovery replaces.
    before: Option<Manifest>,
    /// The plan's approvers, hash and notices.
    plan_lines: Vec<ReviewLine>,
}

/// The manifest of a recovery, as it is offered to the recovery holders who authorise it.
#[derive(Debug)]
pub struct RecoveryAuthorisation<'a> {
    pub offer: &'a ManifestOffer,
    pub backup: &'a StateBackup,
    /// How many commitments of customers the backup is compared with.
    pub pins: usize,
}

impl ManifestOffer {
    pub(super) fn new(manifest: Manifest, before: Option<Manifest>) -> Self {
        Self {
            manifest,
            before,
            plan_lines: Vec::new(),
        }
    }

    /// Also shows the approvers, the hash and the notices of the plan that the manifest follows.
    #[must_use]
    pub fn with_plan(mut self, plan: &CeremonyPlan) -> Self {
        self.plan_lines = review_lines::plan(plan);
        self.plan_lines.extend(review_lines::notices(plan));
        self
    }

    fn describe(&self, reader: &HolderPublicKeys) -> Vec<ReviewLine> {
        let Self {
            manifest, before, ..
        } = self;
        let how = if before.is_some() {
            "recovered"
        } else {
            "initialised"
        };

        let mut lines = vec![ReviewLine::text(format!(
            "{} is {how} with this manifest:",
            manifest.authority
        ))];
        lines.push(ReviewLine::entry("  manifest  ", manifest.hash()));
        for key in &manifest.hsm_keys {
            lines.push(ReviewLine::entry(
                "  HSM       ",
                format!("{}, token {}", key.hsm, key.token_label),
            ));
        }
        if let Some(suites) = &manifest.suites {
            lines.push(review_lines::suites("  suites    ", suites));
        }

        // The admin set of an existing D-TA has its own records, and may have changed since the initial ceremony.
        let is_shown = |kind| kind != SetKind::Admin || before.is_none();
        for (kind, set) in manifest.sets().filter(|(kind, _)| is_shown(*kind)) {
            lines.push(ReviewLine::text(format!(
                "Any {} holders {}:",
                set.threshold(),
                kind.privilege()
            )));
            lines.extend(review_lines::roster(set.roster(), reader));
        }

        if let Some(before) = before {
            for change in HolderSetChange::between(before, manifest) {
                lines.push(ReviewLine::text(change));
            }
            lines.extend(review_lines::new_recipients(
                before.unlock.roster(),
                manifest.unlock.roster(),
            ));
        }

        lines.extend(self.plan_lines.iter().cloned());
        lines
    }
}

impl Signable for ManifestOffer {
    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let mut lines = self.describe(holder);
        let is_dealt = |kind| kind == SetKind::Unlock || self.before.is_none();
        for (kind, set) in self.manifest.sets().filter(|(kind, _)| is_dealt(*kind)) {
            let signed = match (kind, &self.before) {
                (SetKind::Unlock, None) => "the manifest",
                _ => "a confirmation",
            };
            let own = set.holder_by_key(&holder.sign_key);
            lines.extend(own.map(|own| {
                ReviewLine::text(format!(
                    "You receive {} share {} and sign {signed}.",
                    kind.adjective(),
                    own.index
                ))
            }));
        }
        lines
    }
}

impl Signable for RecoveryAuthorisation<'_> {
    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let mut lines = self.offer.describe(holder);
        let backup = self.backup;
        lines.push(ReviewLine::entry("backup    ", Hex(backup.sha256())));
        lines.push(ReviewLine::entry("          created ", backup.created()));
        if self.pins == 0 {
            lines.push(ReviewLine::note(
                "This backup was not checked against any customer's pinned public keys.",
            ));
        }

        lines.push(ReviewLine::text("You give your recovery share and sign this manifest. These unlock holders and this HSM then control every \
            key in the backup."));
        lines
    }
}
