//! What a holder is shown of a session: who asks, for what, and what has changed.

use base::plural::pluralise;
use operator_protocol::holder::HolderPublicKeys;
use operator_protocol::session::{SessionPurpose, log_restored_at};
use operator_protocol::temporary_holder;

use super::checkpoint_file::ManifestComparison;
use super::verify::ChainEvidence;
use super::{AnswerableSession, VerifiedSession};
use crate::{ReviewLine, Signable, review_lines};

const NO_CHECKPOINT_WARNING: &str = "There is no record that this key has used a share of this D-TA before. That is normal the first time. Without a \
     record, this tool cannot tell whether the D-TA's log, program or holders have changed.";
const NO_SHARE_WARNING: &str =
    "No share of yours was checked, so this tool cannot verify that the manifest is genuine.";
const OLDER_SET_WARNING: &str = "Your share was created by an earlier release, so it cannot be used to verify that the manifest is genuine.";
const FIRST_USE_NOTICE: &str = "This is the first use of your new share, and the request is from the D-TA that gave it to you.";
/// Two holders who are both warned would read the same false fingerprint out to each other.
const COMPARE_ADVICE: &str = "Compare the manifest's fingerprint with your notes, or ask a holder who does not get this warning to confirm it.";

impl VerifiedSession<'_> {
    /// Describes the request, its sender, and the current roster with this holder's place in it.
    #[must_use]
    pub fn describe(&self, reader: &HolderPublicKeys) -> Vec<ReviewLine> {
        self.describe_with(Vec::new(), reader)
    }

    /// Like [`Self::describe`], with these lines directly under the request's purpose.
    pub(crate) fn describe_with(
        &self,
        at_the_top: Vec<ReviewLine>,
        reader: &HolderPublicKeys,
    ) -> Vec<ReviewLine> {
        let session = self.session();
        let mut lines = vec![
            ReviewLine::text(format!(
                "{} asks for: {}",
                self.authority(),
                session.purpose
            )),
            ReviewLine::text(session.purpose.effect()),
        ];
        lines.extend(at_the_top);

        lines.extend([
            ReviewLine::detail("  authority ", session.authority_id),
            ReviewLine::detail("  manifest  ", session.manifest_hash),
            ReviewLine::detail(
                "  set       ",
                format!("{}, epoch {}", session.set_id, session.epoch),
            ),
            ReviewLine::detail("  node      ", &session.node),
        ]);
        if let Some(log) = &session.checkpoint {
            lines.push(ReviewLine::detail(
                "  audit log ",
                pluralise(log.size, "entry"),
            ));
            lines.push(ReviewLine::detail("  root      ", log.root));
        }
        lines.extend([
            ReviewLine::detail("  program   ", session.binary),
            ReviewLine::detail("  config    ", session.config),
            ReviewLine::detail("            ", "both as reported by the node itself"),
            ReviewLine::entry("  until     ", session.expires),
        ]);

        let threshold = self.chain().current().unlock.threshold();
        lines.push(ReviewLine::text(match session.purpose {
            SessionPurpose::Reshare => format!("Now it needs {threshold} holders:"),
            _ => format!("It needs {threshold} holders:"),
        }));
        lines.extend(review_lines::roster(self.roster(), reader));
        lines
    }

    /// The [notes](Self::notes), and the manifest's fingerprint if only the holder can check it.
    #[must_use]
    pub fn changes(&self) -> Vec<ReviewLine> {
        // A holder whose share pins the manifest needs no checkpoint file, so its lack is no warning.
        let is_pinned = self.evidence == ChainEvidence::Share && self.chain().is_pinned();
        let line = |note: String| {
            if is_pinned && note == NO_CHECKPOINT_WARNING {
                ReviewLine::text(note)
            } else {
                ReviewLine::note(note)
            }
        };
        let mut lines = Vec::from_iter(self.notes().into_iter().map(line));

        // Every other request asks for a change.
        let purpose = self.session().purpose;
        if lines.is_empty() && matches!(purpose, SessionPurpose::Unlock | SessionPurpose::Drill) {
            lines.push(ReviewLine::text(match self.comparison {
                ManifestComparison::First => FIRST_USE_NOTICE,
                _ => "Nothing has changed since your last answer.",
            }));
        }
        if let Some(restore) = self.session().restored_from {
            lines.push(ReviewLine::hash("backup   ", restore.backup.as_bytes()));
        }
        if !self.is_attested() {
            lines.push(ReviewLine::hash(
                "manifest ",
                self.session().manifest_hash.as_bytes(),
            ));
        }

        lines
    }

    /// Warnings, and what has changed since the holder's last answer.
    #[must_use]
    pub fn notes(&self) -> Vec<String> {
        let session = self.session();
        let mut notes = Vec::from_iter(self.foreign_recipient.map(|entry| entry.to_string()));

        if let Some(restore) = session.restored_from {
            notes.push(format!(
                "The D-TA was RESTORED from a backup of {}, so later changes are undone. The unlock gives the restored \
                 machine the HSM, and the D-TA's other machines stop working. Answer only if you know that they are \
                 shut down for good, and the operator has read you the backup's fingerprint below.",
                restore.made
            ));
        }
        if self.is_new_log() {
            let when = log_restored_at(session.note.as_deref());
            notes.push(format!(
                "The D-TA has lost its audit log, and has begun A NEW LOG in a restore{}. By answering, you accept it \
                 in place of the old one. If you have not heard of that restore, first call another holder.",
                when.map(|time| format!(" at {time}")).unwrap_or_default()
            ));
        }

        // A holder who has only taken a share has no checkpoint yet, but a record of the manifest that came with it.
        let seen = self.incoming.checkpoint_file;
        let is_handover = session.purpose == SessionPurpose::Reshare
            && temporary_holder::is_in(self.chain().current());
        match self.comparison {
            // Nobody can have answered a D-TA before its first ceremony.
            ManifestComparison::First if is_handover => {}
            ManifestComparison::First => match seen.dealt_under(session.set_id).next() {
                None => notes.push(NO_CHECKPOINT_WARNING.to_owned()),
                Some(dealt) if dealt == session.manifest_hash => {}
                Some(_) => {
                    notes.push("The manifest has changed since you took your share.".to_owned())
                }
            },
            ManifestComparison::Newer => notes.push(format!(
                "The manifest has changed since you last answered: now epoch {}.",
                session.epoch
            )),
            ManifestComparison::Same
            | ManifestComparison::Older(_)
            | ManifestComparison::Forked => {}
        }

        // Former holders could ask for a holder's old share. So does the D-TA after an aborted reshare.
        let dealt = seen.dealt_epoch_of(session.authority_id);
        if let Some(dealt) = dealt.filter(|dealt| *dealt > session.epoch) {
            notes.push(format!(
                "This request is for epoch {}, but a reshare has given you a share of epoch {dealt}. Answer only \
                 if that reshare was aborted or is not finished. Otherwise call the other holders.",
                session.epoch
            ));
        }

        let change = self.roster_change().unwrap_or_default();
        for name in change.left {
            notes.push(format!("Holder removed since your last answer: {name}"));
        }
        for name in change.joined {
            notes.push(format!("New holder since your last answer: {name}"));
        }

        if let Some(before) = self.earlier_report() {
            let parts = [
                ("program", before.binary, session.binary),
                ("configuration", before.config, session.config),
            ];
            for (what, before, now) in parts.iter().filter(|(_, before, now)| before != now) {
                notes.push(format!(
                    "The {what} of {} has changed since your last answer, when it was {before}. Now it is {now}. If no \
                     operator announced this change, ask before you answer.",
                    session.node
                ));
            }
        }

        match self.clock_skew() {
            Some(late @ 0..) => notes.push(format!(
                "By this machine's clock the session ended {late} s ago; one of the two clocks is wrong."
            )),
            Some(early) => notes.push(format!(
                "By this machine's clock the session begins in {} s; one of the two clocks is wrong.",
                early.unsigned_abs()
            )),
            None => {}
        }

        if !self.is_attested() {
            let has_share = self.evidence == ChainEvidence::Share;
            let why = if has_share {
                OLDER_SET_WARNING
            } else {
                NO_SHARE_WARNING
            };
            notes.push(format!("{why} {COMPARE_ADVICE}"));
        }

        notes
    }
}

/// An unlock or a drill: the request, the other holders, and any changes since this holder's last answer.
impl Signable for AnswerableSession<'_> {
    fn lines(&self, holder: &HolderPublicKeys) -> Vec<ReviewLine> {
        let verified = self.verified();
        [verified.describe(holder), verified.changes()].concat()
    }

    fn verified_session(&self) -> Option<&VerifiedSession<'_>> {
        Some(self.verified())
    }

    fn question(&self) -> &'static str {
        let session = self.verified().session();
        match session.purpose {
            _ if session.restored_from.is_some() => {
                "Do you confirm this backup, and give your share?"
            }
            SessionPurpose::Drill => "Give your share for a drill?",
            _ => "Give your share?",
        }
    }
}
