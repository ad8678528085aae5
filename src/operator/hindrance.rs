//! Why an authority does not issue, in the words of `dta status`, `/health`, the metrics and its log.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hindrance {
    Failed,
    JournalDisplaced,
    StateDisplaced,
    DiskFull,
    ClockFault,
    Stalled,
    Unsigned,
    Sealed,
}

impl Hindrance {
    const ALL: [Self; 8] = [
        Self::Failed,
        Self::JournalDisplaced,
        Self::StateDisplaced,
        Self::DiskFull,
        Self::ClockFault,
        Self::Stalled,
        Self::Unsigned,
        Self::Sealed,
    ];

    pub(crate) fn named(word: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.word() == word)
    }

    /// For programs.
    pub(crate) fn word(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::JournalDisplaced => "journal-displaced",
            Self::StateDisplaced => "state-displaced",
            Self::DiskFull => "disk-full",
            Self::ClockFault => "clock-fault",
            Self::Stalled => "stalled",
            Self::Unsigned => "unsigned",
            Self::Sealed => "sealed",
        }
    }

    /// For people.
    pub(crate) fn what(self) -> &'static str {
        match self {
            Self::Failed => "the audit log cannot be written",
            Self::JournalDisplaced => "`audit/journal` was removed, moved or cut",
            Self::StateDisplaced => "`state.db` or `state.db-wal` was removed, moved or cut",
            Self::DiskFull => "the disk of the audit log is full",
            Self::ClockFault => "the machine's clock has jumped",
            Self::Stalled => "the disk of the audit log does not answer",
            Self::Unsigned => "no checkpoint of the audit log has been made for too long",
            Self::Sealed => "the authority is sealed",
        }
    }

    pub(crate) fn remedy(self) -> &'static str {
        match self {
            Self::Failed => {
                "see to the disk of the audit log, run `dta audit verify`, then `dta audit unblock`, and restart the authority"
            }
            Self::JournalDisplaced => {
                "do not stop the authority. Put the file back, or a whole copy; a removed one was saved as `journal.rescued`. Issuing then goes on by itself. Keep logrotate out of the state directory"
            }
            Self::StateDisplaced => {
                "if it was moved, move it back: issuing goes on by itself. Otherwise run `dta backup` now; then put a whole copy back and restart, or `dta ceremony restore` that backup"
            }
            Self::DiskFull => "free space there: issuing goes on by itself",
            Self::ClockFault => {
                "look at `date -u`. If it is right, say so with `dta clock confirm`. If not, set it: issuing goes on by itself"
            }
            Self::Stalled => "look at that disk: issuing goes on by itself once it answers",
            Self::Unsigned => {
                "the HSM signs it: check `dta hsm`; if that is well, the authority's log says what is in the way, and what to do where it does not go on by itself"
            }
            Self::Sealed => "have its holders run `dta unlock`",
        }
    }
}
