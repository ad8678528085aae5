//! What admin holders see before they give a share or sign.

use holder::{ReviewLine, review_lines};
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::plan::CeremonyPlan;
use quorum::{AdminRecord, AdminSignature, HolderSet, Name, NotAHolder, confirm_admin_share};

use crate::terminal::{HolderAgreement, Signable};

/// One use of the SO PIN, and the record of the set that holds the next SO PIN.
pub(super) struct AdminRenewal<'a> {
    pub(super) authority: &'a Name,
    /// Whether the first HSM gets a new user PIN.
    pub(super) resets_user_pin: bool,
    /// The set that holds the SO PIN now.
    pub(super) current: &'a HolderSet,
    pub(super) record: AdminRecord,
    pub(super) left_behind: &'a [String],
    pub(super) plan: Option<&'a CeremonyPlan>,
}

/// A renewal, as it is shown to a current holder who supplies a share.
pub(super) struct RenewalAuthorisation<'a>(pub(super) &'a AdminRenewal<'a>);

/// The end of an interrupted change, for which the holders of a set give their shares and sign nothing.
pub(super) struct FinishAuthorisation<'a> {
    pub(super) authority: &'a Name,
    pub(super) requested: &'a HolderSet,
    pub(super) newest: &'a HolderSet,
    /// The serial numbers of the HSMs.
    pub(super) hsms: Vec<String>,
}

impl AdminRenewal<'_> {
    /// Whether this holder takes a share of the new set today.
    pub(super) fn has_share_for(&self, holder: &HolderPublicKeys) -> bool {
        let own = self.record.set.holder_by_key(&holder.sign_key);
        own.is_some_and(|own| !self.record.waived.contains(&own.index))
    }

    /// What the SO PIN is used for, and who holds the next one.
    fn describe(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let AdminRecord {
            set, hsms, waived, ..
        } = &self.record;
        let serials: Vec<_> = hsms.iter().map(Name::as_str).collect();
        let what = match serials.first().filter(|_| self.resets_user_pin) {
            Some(first) => format!("a new user PIN on HSM {first}, and a new admin set"),
            None => "a new admin set".to_owned(),
        };

        let mut lines = vec![ReviewLine::text(format!(
            "{} uses its SO PIN for: {what}",
            self.authority
        ))];
        lines.push(ReviewLine::entry("  HSM       ", serials.join(", ")));
        lines.push(ReviewLine::entry("  record    ", self.record.hash()));
        lines.extend(roster_lines(set, holder));

        let old = self.current.roster().iter();
        let leaving = old.filter(|old| set.holder_by_key(&old.sign_key).is_none());
        let mut notes: Vec<_> = leaving
            .map(|old| format!("The key of {} is removed from the admin set.", old.name))
            .collect();
        if set.threshold() != self.current.threshold() {
            notes.push(format!(
                "The previous threshold was {}.",
                self.current.threshold()
            ));
        }

        let absent = waived.iter().filter_map(|index| set.holder(*index));
        notes.extend(absent.map(|absent| {
            format!(
                "{} is absent, and gets a share without confirming it.",
                absent.name
            )
        }));
        notes.extend(
            self.left_behind
                .iter()
                .map(|serial| format!("HSM {serial} keeps the old SO PIN.")),
        );

        if let Some(plan) = self.plan {
            lines.push(ReviewLine::hash("plan     ", plan.hash.as_bytes()));
        }
        lines.extend(review_lines::new_recipients(
            self.current.roster(),
            set.roster(),
        ));
        lines.extend(notes.into_iter().map(ReviewLine::note));
        lines
    }

    /// Which share this holder takes, and which to keep. The holder leaves before the new set takes effect.
    fn share_instructions(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let new = self.record.set.holder_by_key(&holder.sign_key);
        let take = new
            .filter(|_| self.has_share_for(holder))
            .map(|new| format!("You receive new admin share {} and confirm it.", new.index));
        let old = self.current.holder_by_key(&holder.sign_key);
        let keep = old.map(|_| {
            "Keep your old share until the operator says that the change is done.".to_owned()
        });
        take.into_iter().chain(keep).map(ReviewLine::text).collect()
    }
}

impl Signable for AdminRenewal<'_> {
    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        [self.describe(holder), self.share_instructions(holder)].concat()
    }
}

impl Signable for RenewalAuthorisation<'_> {
    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let AdminRenewal { current, .. } = self.0;
        let mut lines = vec![ReviewLine::text(format!(
            "Any {} holders of admin set {} hold the SO PIN now:",
            current.threshold(),
            current.epoch()
        ))];
        lines.extend(review_lines::roster(current.roster(), holder));

        lines.extend(self.0.describe(holder));
        lines.push(ReviewLine::text(
            "You give your old share and sign this record.",
        ));
        lines.extend(self.0.share_instructions(holder));
        lines
    }
}

impl Signable for FinishAuthorisation<'_> {
    fn question(&self) -> &'static str {
        "Give your share?"
    }

    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let what = format!(
            "{} uses its SO PIN to finish a change of the admin set",
            self.authority
        );
        let mut lines = vec![ReviewLine::text(what)];
        lines.push(ReviewLine::entry("  HSM       ", self.hsms.join(", ")));
        lines.extend(roster_lines(self.newest, holder));

        lines.push(ReviewLine::text(format!(
            "You give your share of admin set {}, and sign nothing.",
            self.requested.epoch()
        )));
        lines
    }
}

impl<'a> AsRef<AdminRenewal<'a>> for AdminRenewal<'a> {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl<'a> AsRef<AdminRenewal<'a>> for RenewalAuthorisation<'a> {
    fn as_ref(&self) -> &AdminRenewal<'a> {
        self.0
    }
}

/// Signs the record as a holder of the current set.
pub(super) fn sign_record(
    agreed: &HolderAgreement<'_, RenewalAuthorisation<'_>>,
) -> Result<AdminSignature, NotAHolder> {
    let AdminRenewal {
        record, current, ..
    } = agreed.signable().0;
    record.sign(current, agreed.signing_key())
}

/// Confirms the holder's share of the record's set.
pub(super) fn confirm_share<'a>(
    agreed: &HolderAgreement<'_, impl AsRef<AdminRenewal<'a>>>,
) -> Result<AdminSignature, NotAHolder> {
    let record = &agreed.signable().as_ref().record;
    confirm_admin_share(&record.authority, &record.set, agreed.signing_key())
}

fn roster_lines(set: &HolderSet, reader: &HolderPublicKeys) -> Vec<ReviewLine> {
    let number = set.epoch();
    let threshold = set.threshold();
    let mut lines = vec![ReviewLine::text(format!(
        "Any {threshold} holders of admin set {number} then hold the SO PIN:"
    ))];
    lines.extend(review_lines::roster(set.roster(), reader));
    lines
}
