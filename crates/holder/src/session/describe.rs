//! What a holder is shown of a session: who asks, for what, and what has changed.

use base::words::counted;
use operator_protocol::holder::HolderPublic;
use operator_protocol::session::SessionPurpose;

use super::examine::Voucher;
use super::seen::Compared;
use super::{Answerable, Recognised};
use crate::{Line, Matter, shown};

const NO_HISTORY: &str = "There is no record that this key has answered this authority before. So this tool cannot \
    notice a shortened log, a changed program or an earlier manifest.";
const NO_SHARE: &str =
    "No share of yours was checked, so this tool cannot tell the true manifest from a false one.";
const OLDER_SET: &str = "Your share was dealt by an earlier release, and cannot tell the true manifest from a false \
    one.";
/// Two holders who are both warned would read the same false fingerprint out to each other.
const COMPARE: &str =
    "Compare its words with your notes, or with a holder who does not get this warning.";

impl Recognised<'_> {
    /// Describes the request, its sender, and the current roster with this holder's place in it.
    #[must_use]
    pub fn describe(&self, reader: &HolderPublic) -> Vec<Line> {
        self.describe_with(Vec::new(), reader)
    }

    /// Like [`Self::describe`], with these lines directly under the request's purpose.
    pub(crate) fn describe_with(&self, at_the_top: Vec<Line>, reader: &HolderPublic) -> Vec<Line> {
        let session = self.session();
        let mut lines = vec![
            Line::text(format!(
                "{} asks for: {}",
                self.authority(),
                session.purpose
            )),
            Line::text(session.purpose.meaning()),
        ];
        lines.extend(at_the_top);

        lines.extend([
            Line::detail("  authority ", session.authority_id),
            Line::detail("  manifest  ", session.manifest_hash),
            Line::detail(
                "  set       ",
                format!("{}, epoch {}", session.set_id, session.epoch),
            ),
            Line::detail("  node      ", &session.node),
        ]);
        if let Some(log) = &session.checkpoint {
            lines.push(Line::detail("  audit log ", counted(log.size, "entry")));
            lines.push(Line::detail("  root      ", log.root));
        }
        lines.extend([
            Line::detail("  program   ", session.binary),
            Line::detail("  config    ", session.config),
            Line::detail("            ", "both as reported by the node itself"),
            Line::entry("  until     ", session.expires),
        ]);

        let threshold = self.chain().current().unlock.threshold();
        lines.push(Line::text(format!("It needs {threshold} holders:")));
        lines.extend(shown::roster(self.roster(), reader));
        lines
    }

    /// The [notes](Self::notes), and the manifest's fingerprint if only the holder can check it.
    #[must_use]
    pub fn changes(&self) -> Vec<Line> {
        // A holder whose share pins the manifest needs no checkpoint file, so its lack is no warning.
        let is_pinned = self.voucher == Voucher::Share && self.chain().is_pinned();
        let line = |note: String| {
            if is_pinned && note == NO_HISTORY {
                Line::text(note)
            } else {
                Line::note(note)
            }
        };
        let mut lines = Vec::from_iter(self.notes().into_iter().map(line));

        // Every other request asks for a change.
        let purpose = self.session().purpose;
        if lines.is_empty() && matches!(purpose, SessionPurpose::Unlock | SessionPurpose::Drill) {
            lines.push(Line::text("Nothing has changed since your last answer."));
        }
        if !self.is_vouched_for() {
            lines.push(Line::hash(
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
        let mut notes = Vec::from_iter(self.false_entry.map(|entry| entry.to_string()));
        match self.compared {
            Compared::First => notes.push(NO_HISTORY.to_owned()),
            Compared::Newer => notes.push(format!(
                "The manifest has changed since you last answered: now epoch {}.",
                session.epoch
            )),
            Compared::Same | Compared::Older(_) | Compared::Forked => {}
        }

        // Former holders could ask for a holder's old share. So does the D-TA after an aborted reshare.
        let dealt = self.asked.seen.dealt_epoch_of(session.authority_id);
        if let Some(dealt) = dealt.filter(|dealt| *dealt > session.epoch) {
            notes.push(format!(
                "This request is of epoch {}, but a reshare has dealt you a share of epoch {dealt}. Answer only if that \
                 reshare was aborted or is not finished. Otherwise call the other holders.",
                session.epoch
            ));
        }

        let change = self.roster_change().unwrap_or_default();
        for name in change.gone {
            notes.push(format!("Holder removed since your last answer: {name}"));
        }
        for name in change.new {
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

        if !self.is_vouched_for() {
            let has_share = self.voucher == Voucher::Share;
            let why = if has_share { OLDER_SET } else { NO_SHARE };
            notes.push(format!("{why} {COMPARE}"));
        }

        notes
    }
}

/// An unlock or a drill: the request, the other holders, and any changes since this holder's last answer.
impl Matter for Answerable<'_> {
    fn lines(&self, holder: &HolderPublic) -> Vec<Line> {
        let recognised = self.recognised();
        [recognised.describe(holder), recognised.changes()].concat()
    }

    fn question(&self) -> &'static str {
        match self.recognised().session().purpose {
            SessionPurpose::Drill => "Give your share for a drill?",
            _ => "Give your share?",
        }
    }
}
