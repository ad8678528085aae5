//! What admin holders see before they give a share or sign.

use holder::{Line, shown};
use operator_protocol::holder::HolderPublic;
use operator_protocol::plan::Plan;
use quorum::{AdminRecord, AdminSignature, Name, NotAHolder, SetDescription, confirm_admin_share};

use crate::terminal::{Agreed, Matter};

/// One use of the SO PIN, and the record of the set that holds the next SO PIN.
pub(super) struct Renewal<'a> {
    pub(super) authority: &'a Name,
    /// Whether the first HSM gets a new user PIN.
    pub(super) resets_user_pin: bool,
    /// The set that holds the SO PIN now.
    pub(super) current: &'a SetDescription,
    pub(super) record: AdminRecord,
    pub(super) left_behind: &'a [String],
    pub(super) plan: Option<&'a Plan>,
}

/// A renewal, as it is shown to a current holder who supplies a share.
pub(super) struct Authorising<'a>(pub(super) &'a Renewal<'a>);

/// The end of an interrupted change, for which the holders of a set give their shares and sign nothing.
pub(super) struct Finishing<'a> {
    pub(super) authority: &'a Name,
    pub(super) asked: &'a SetDescription,
    pub(super) newest: &'a SetDescription,
    /// The serial numbers of the HSMs.
    pub(super) hsms: Vec<String>,
}

impl Renewal<'_> {
    /// Whether this holder takes a share of the new set today.
    pub(super) fn is_for(&self, holder: &HolderPublic) -> bool {
        let own = self.record.set.holder_by_key(&holder.sign_key);
        own.is_some_and(|own| !self.record.waived.contains(&own.index))
    }

    /// What the SO PIN is used for, and who holds the next one.
    fn describe(&self, holder: &HolderPublic) -> Vec<Line> {
        let AdminRecord {
            set, hsms, waived, ..
        } = &self.record;
        let serials: Vec<_> = hsms.iter().map(Name::as_str).collect();
        let what = match serials.first().filter(|_| self.resets_user_pin) {
            Some(first) => format!("a new user PIN on HSM {first}, and a new admin set"),
            None => "a new admin set".to_owned(),
        };

        let mut lines = vec![Line::text(format!(
            "{} uses its SO PIN for: {what}",
            self.authority
        ))];
        lines.push(Line::entry("  HSM       ", serials.join(", ")));
        lines.push(Line::entry("  record    ", self.record.hash()));
        lines.extend(holders_of(set, holder));

        let old = self.current.roster().iter();
        let leaving = old.filter(|old| set.holder_by_key(&old.sign_key).is_none());
        let mut notes: Vec<_> = leaving
            .map(|old| format!("The key of {} leaves the set.", old.name))
            .collect();
        if set.threshold() != self.current.threshold() {
            notes.push(format!("Until now it was {}.", self.current.threshold()));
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
            lines.push(Line::hash("plan     ", plan.hash.as_bytes()));
        }
        lines.extend(shown::new_recipients(self.current.roster(), set.roster()));
        lines.extend(notes.into_iter().map(Line::note));
        lines
    }

    /// Which share this holder takes, and which to keep. The holder leaves before the new set takes effect.
    fn shares_of(&self, holder: &HolderPublic) -> Vec<Line> {
        let new = self.record.set.holder_by_key(&holder.sign_key);
        let take = new
            .filter(|_| self.is_for(holder))
            .map(|new| format!("You take new admin share {} and confirm it.", new.index));
        let old = self.current.holder_by_key(&holder.sign_key);
        let keep = old.map(|_| {
            "Keep your old share until the operator says that the change is done.".to_owned()
        });
        take.into_iter().chain(keep).map(Line::text).collect()
    }
}

impl Matter for Renewal<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<Line> {
        [self.describe(holder), self.shares_of(holder)].concat()
    }
}

impl Matter for Authorising<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<Line> {
        let Renewal { current, .. } = self.0;
        let mut lines = vec![Line::text(format!(
            "Any {} holders of admin set {} hold the SO PIN now:",
            current.threshold(),
            current.epoch()
        ))];
        lines.extend(shown::roster(current.roster(), holder));

        lines.extend(self.0.describe(holder));
        lines.push(Line::text("You give your old share and sign this record."));
        lines.extend(self.0.shares_of(holder));
        lines
    }
}

impl Matter for Finishing<'_> {
    fn question(&self) -> &'static str {
        "Give your share?"
    }

    fn lines(&self, holder: &HolderPublic) -> Vec<Line> {
        let what = format!(
            "{} uses its SO PIN to finish a change of the admin set",
            self.authority
        );
        let mut lines = vec![Line::text(what)];
        lines.push(Line::entry("  HSM       ", self.hsms.join(", ")));
        lines.extend(holders_of(self.newest, holder));

        lines.push(Line::text(format!(
            "You give your share of admin set {}, and sign nothing.",
            self.asked.epoch()
        )));
        lines
    }
}

impl<'a> AsRef<Renewal<'a>> for Renewal<'a> {
    fn as_ref(&self) -> &Self {
        self
    }
}

impl<'a> AsRef<Renewal<'a>> for Authorising<'a> {
    fn as_ref(&self) -> &Renewal<'a> {
        self.0
    }
}

/// Signs the record as a holder of the current set.
pub(super) fn sign_record(
    agreed: &Agreed<'_, Authorising<'_>>,
) -> Result<AdminSignature, NotAHolder> {
    let Renewal {
        record, current, ..
    } = agreed.matter().0;
    record.sign(current, agreed.signing_key())
}

/// Confirms the holder's share of the record's set.
pub(super) fn confirm_share<'a>(
    agreed: &Agreed<'_, impl AsRef<Renewal<'a>>>,
) -> Result<AdminSignature, NotAHolder> {
    let record = &agreed.matter().as_ref().record;
    confirm_admin_share(&record.authority, &record.set, agreed.signing_key())
}

fn holders_of(set: &SetDescription, reader: &HolderPublic) -> Vec<Line> {
    let number = set.epoch();
    let threshold = set.threshold();
    let mut lines = vec![Line::text(format!(
        "Any {threshold} holders of admin set {number} then hold the SO PIN:"
    ))];
    lines.extend(shown::roster(set.roster(), reader));
    lines
}
