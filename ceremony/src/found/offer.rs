//! What the holders of a founding or a recovery see before they sign.

use base::Hex;
use control::change::reshare::SetChange;
use control::holder::HolderPublic;
use control::plan::Plan;
use quorum::{Manifest, Name, SetKind};
use site::console::wrapped;
use state::backup::Backup;

use crate::terminal::{Matter, screens};

/// A drafted manifest, as it is offered to the holders who get shares under it.
#[derive(Debug)]
pub struct Offer {
    pub(super) manifest: Manifest,
    /// The manifest that a recovery replaces.
    before: Option<Manifest>,
    /// The plan's approvers, hash and notices.
    of_plan: Vec<String>,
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
        self.of_plan = screens::plan_lines(plan);
        self.of_plan.extend(screens::note_lines(&plan.notices()));
        self
    }

    fn describe(&self, reader: &HolderPublic) -> Vec<String> {
        let Self {
            manifest, before, ..
        } = self;
        let how = if before.is_some() {
            "recovered"
        } else {
            "founded"
        };
        let mut lines = wrapped(
            "",
            &format!("{} is {how} with this manifest:", manifest.authority),
        );
        lines.push(format!("  manifest  {}", manifest.hash()));
        for key in &manifest.hsm_keys {
            lines.extend(wrapped(
                "  HSM       ",
                &format!("{}, token {}", key.hsm, key.token_label),
            ));
        }
        if let Some(suites) = &manifest.suites {
            let suites: Vec<_> = suites.iter().map(Name::as_str).collect();
            lines.push(format!("  suites    {}", suites.join(", ")));
        }
        // The admin set of an existing D-TA has its own records, and may have changed since the founding.
        let is_shown = |kind| kind != SetKind::Admin || before.is_none();
        for (kind, set) in manifest.sets().filter(|(kind, _)| is_shown(*kind)) {
            lines.extend(wrapped(
                "",
                &format!("Any {} holders {}:", set.threshold(), kind.power()),
            ));
            lines.extend(screens::roster_lines(set.roster(), reader));
        }
        if let Some(before) = before {
            for change in SetChange::between(before, manifest) {
                lines.extend(wrapped("", &change.to_string()));
            }
            let notes = screens::new_recipients(before.unlock.roster(), manifest.unlock.roster());
            lines.extend(screens::note_lines(&notes));
        }
        lines.extend(self.of_plan.iter().cloned());
        lines
    }
}

impl Matter for Offer {
    fn lines(&self, holder: &HolderPublic) -> Vec<String> {
        let mut lines = self.describe(holder);
        let is_dealt = |kind| kind == SetKind::Unlock || self.before.is_none();
        for (kind, set) in self.manifest.sets().filter(|(kind, _)| is_dealt(*kind)) {
            let signed = match (kind, &self.before) {
                (SetKind::Unlock, None) => "the manifest",
                _ => "for it",
            };
            let own = set.holder_by_key(&holder.sign_key);
            lines.extend(
                own.map(|own| format!("You take {kind} share {} and sign {signed}.", own.index)),
            );
        }
        lines
    }
}

impl Matter for Authorisation<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<String> {
        let mut lines = self.offer.describe(holder);
        let backup = self.backup;
        lines.push(format!("backup    {}", Hex(backup.sha256())));
        lines.push(format!("          made {}", backup.created()));
        if self.pins == 0 {
            lines.extend(wrapped(
                "note: ",
                "No customer's pins vouch for this backup.",
            ));
        }
        lines.extend(wrapped(
            "",
            "You give your domain share and sign this manifest. That hands every key in the backup to these unlock \
             holders and this HSM.",
        ));
        lines
    }
}
