//! `drill` for the recovery quorum: proves offline that M holders can open everything in a backup.
//!
//! Each share is checked as it arrives. A refused share is reported and discarded; accepted shares stay. Nothing goes
//! live, and the domain key and all secrets are wiped when [`DomainDrill::finish`] returns. The only result is a
//! report, signed by the holders who took part. The authority checks it against its own manifests and logs it.
//!
//! The report has only public facts, so each holder reads and signs it in the turn in which they give their share. The
//! signatures leave the drill only if the backup then opens.
//!
//! A drill of the unlock set needs the HSM, so it is an authority session with the purpose `drill`.

pub(crate) mod command;
mod domain;
mod session;

use std::fmt::Display;

use base::plural::pluralise;
use base::{Hex, Result, json};
use holder::key_fingerprint::ForeignRecipientWarning;
use holder::session::CLOCK_TOLERANCE;
use holder::{ReviewLine, review_lines};
use operator_protocol::holder::HolderPublicKeys;
use quorum::{FormatVersion1, HolderSet, ManifestChain, SetKind, ShareCollector, Timestamp};
use state::backup::StateBackup;

use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::{
    self, CeremonyPrompter, HolderAgreement, HolderTurn, PrompterError, ShareCheckOutcome, Signable,
};

pub use operator_protocol::drill_report::{
    DRILL_PURPOSE, DrillError, DrillReport, DrillSignature, DrilledMasterKey, SignedDrillReport,
};

/// Shown when the unlock set and the HSM have opened the backup.
pub const OPENED_WITH_HSM: &str =
    "The drill succeeded: these shares and the HSM decrypt the backup.";
/// Shown next, to confirm that the D-TA is unchanged.
pub const NOTHING_CHANGED: &str = "All decrypted secrets have been wiped; nothing has changed.";
/// Shown when the recovery quorum has opened the backup.
pub const OPENED_WITHOUT_HSM: &str =
    "The drill succeeded: these shares decrypt the backup without the HSM.";
/// The message that confirms that no secret remains after a drill.
pub const WIPED: &str = "All decrypted secrets have been wiped.";
/// Shown when the authority has accepted a report.
pub const RECORDED: &str = "recorded: the log shows who held the drill and when";

/// Shown below the machine's time, before the first holder's turn.
const CHECK_THE_CLOCK: &str = "If this is not the time in UTC, stop and set the clock.";

/// The most bytes that one signature adds to a report, even if every character of the holder's name is escaped.
const MAX_SIGNATURE_LEN: usize = 320;

/// The screen line for a share: its index, holder and verdict, then the number of shares accepted and needed.
#[must_use]
pub fn verdict_line(
    (index, holder, verdict): (&dyn Display, &dyn Display, &dyn Display),
    (have, m): (u8, u8),
) -> String {
    format!("share {index} of {holder} is {verdict}; {have} of {m}")
}

/// A drill that is collecting shares.
pub struct DomainDrill<'a> {
    backup: &'a StateBackup,
    collector: ShareCollector,
    draft: DraftDrillReport<'a>,
    /// The signatures of the holders whose shares were accepted, in order.
    signatures: Vec<DrillSignature>,
}

/// What the drill's report will say, if the backup opens.
struct DraftDrillReport<'a> {
    chain: &'a ManifestChain,
    set: HolderSet,
    report: DrillReport,
}

impl<'a> DomainDrill<'a> {
    /// Starts a drill with no shares. Its report will be dated `time`.
    pub fn begin(backup: &'a StateBackup, time: Timestamp) -> Result<Self, DrillError> {
        let collector = ShareCollector::for_kind(backup.chain(), SetKind::Domain);
        let collector = collector.ok_or(DrillError::NoDomainSet)?;

        // An offline machine cannot correct its clock, and a drill that is dated too early is overdue at once.
        let created = backup.created();
        if time.unix_seconds() + CLOCK_TOLERANCE.as_secs() < created.unix_seconds() {
            return Err(DrillError::ClockBeforeBackup {
                clock: time,
                created,
            });
        }

        let registry = backup.registry()?;
        let served = registry.master_keys().filter(|key| key.is_served());
        let report = DrillReport {
            v: FormatVersion1,
            authority: backup.chain().authority_id(),
            domain_set: collector.set().set_id(),
            backup: Hex(backup.sha256()),
            made: created,
            generation: backup.generation(),
            keys: served.map(DrilledMasterKey::from).collect(),
            time,
        };

        let draft = DraftDrillReport {
            chain: backup.chain(),
            set: collector.set().clone(),
            report,
        };
        Ok(Self {
            backup,
            collector,
            draft,
            signatures: Vec::new(),
        })
    }

    /// An upper bound on the size of the signed report, in bytes.
    #[must_use]
    pub fn max_report_len(&self) -> usize {
        let unsigned = SignedDrillReport {
            report: self.draft.report.clone(),
            signatures: Vec::new(),
        };
        unsigned.to_bytes().len() + self.draft.set.roster().len() * MAX_SIGNATURE_LEN
    }

    /// Calls holders to `prompter` until there are enough shares or no more holders come.
    ///
    /// # Errors
    /// When the prompter can no longer prompt.
    pub fn call_holders(&mut self, prompter: &mut dyn CeremonyPrompter) -> Result {
        terminal::collect_shares(prompter, &mut self.collector, &self.draft, |_, agreed| {
            self.signatures.extend(sign_report(agreed));
            Ok(())
        })
    }

    /// How many shares were accepted.
    #[must_use]
    pub fn accepted_count(&self) -> u8 {
        self.collector.accepted_count()
    }

    /// Whether M shares have been accepted.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.collector.is_complete()
    }

    /// The turn of a holder who brings this share. A refused share changes nothing.
    ///
    /// # Errors
    /// When the holder does not agree. The share then does not count.
    pub fn offer(
        &mut self,
        turn: HolderTurn,
        key: &HolderSecrets,
        share: &DecryptedShare,
    ) -> Result<ShareCheckOutcome, PrompterError> {
        if let Some(refusal) = ShareCheckOutcome::objection(&self.collector, key, share) {
            return Ok(refusal);
        }

        self.signatures
            .extend(sign_report(&turn.take(key, &self.draft)?));
        Ok(ShareCheckOutcome::offer(&mut self.collector, key, share))
    }

    /// Opens everything in the backup with the accepted shares, and returns the report that their holders have signed.
    ///
    /// # Errors
    /// When there are too few shares, or something in the backup does not open.
    pub fn finish(self) -> Result<SignedDrillReport, DrillError> {
        let DraftDrillReport { set, report, .. } = self.draft;
        let secret = self.collector.combine()?;
        // This opens every served key of the registry, which are the keys in the report.
        self.backup
            .decrypt_with_domain(&secret.domain_key(&set.set_id()))?;
        Ok(SignedDrillReport {
            signatures: self.signatures,
            report,
        })
    }
}

impl Signable for DraftDrillReport<'_> {
    fn question(&self) -> &'static str {
        "Give your share for a drill?"
    }

    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let report = &self.report;
        let mut lines = vec![ReviewLine::text(format!(
            "A drill of the recovery quorum of {}",
            self.chain.current().authority
        ))];
        lines.extend([
            ReviewLine::entry("  authority ", report.authority),
            ReviewLine::entry("  backup    ", report.backup),
            ReviewLine::entry("  created   ", report.made),
            ReviewLine::entry("  time now  ", report.time),
        ]);

        lines.extend(review_lines::roster(self.set.roster(), holder));
        lines.extend(ForeignRecipientWarning::latest(self.chain, holder).map(ReviewLine::note));

        let text = format!(
            "With {}, this machine decrypts the backup and its {}. You give your share, and sign a report that the \
             backup can be decrypted. If decryption fails, the report is discarded.",
            pluralise(self.set.threshold().m(), "share"),
            pluralise(report.keys.len() as u64, "master key")
        );
        lines.push(ReviewLine::text(text));
        lines
    }
}

/// Signs the report. `None` for a key that is not in the set.
fn sign_report(agreed: &HolderAgreement<'_, DraftDrillReport<'_>>) -> Option<DrillSignature> {
    let DraftDrillReport { set, report, .. } = agreed.signable();
    let key = agreed.signing_key();
    let holder = set.holder_by_key(&key.public())?;
    Some(DrillSignature {
        index: holder.index,
        name: holder.name.clone(),
        signature: key.sign(DRILL_PURPOSE, &json::canonical(report)),
    })
}
