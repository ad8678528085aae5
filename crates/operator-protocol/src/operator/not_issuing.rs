//! Why an authority is not issuing, as reported by `dta status`, `/health`, the metrics and its log.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotIssuingReason {
    Failed,
    JournalDisplaced,
    StateDisplaced,
    HsmTaken,
    DiskFull,
    ClockFault,
    Stalled,
    Unsigned,
    Sealed,
}

impl NotIssuingReason {
    const ALL: [Self; 9] = [
        Self::Failed,
        Self::JournalDisplaced,
        Self::StateDisplaced,
        Self::HsmTaken,
        Self::DiskFull,
        Self::ClockFault,
        Self::Stalled,
        Self::Unsigned,
        Self::Sealed,
    ];

    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|one| one.name() == name)
    }

    /// The machine-readable name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Failed => "failed",
            Self::JournalDisplaced => "journal-displaced",
            Self::StateDisplaced => "state-displaced",
            Self::HsmTaken => "hsm-taken",
            Self::DiskFull => "disk-full",
            Self::ClockFault => "clock-fault",
            Self::Stalled => "stalled",
            Self::Unsigned => "unsigned",
            Self::Sealed => "sealed",
        }
    }

    /// The description for people.
    pub fn description(self) -> &'static str {
        match self {
            Self::Failed => "the audit log cannot be written",
            Self::JournalDisplaced => "`audit/journal` was removed, moved or truncated",
            Self::StateDisplaced => "`state.db` or `state.db-wal` was removed, moved or truncated",
            Self::HsmTaken => {
                "another machine has claimed the HSM, or this machine is an older snapshot"
            }
            Self::DiskFull => "the audit log's disk is full",
            Self::ClockFault => "the machine's clock has jumped",
            Self::Stalled => "the audit log's disk is not responding",
            Self::Unsigned => "the audit log has gone too long without a checkpoint",
            Self::Sealed => "the authority is sealed",
        }
    }

    pub fn remedy(self) -> &'static str {
        match self {
            Self::Failed => {
                "fix the audit log's disk, run `dta audit verify`, then `dta audit unblock`, and restart the authority"
            }
            Self::JournalDisplaced => {
                "do not stop the authority. Restore the file, or a complete copy of it. If the file was removed, a \
                 copy was saved as `journal.rescued`. Issuing then resumes automatically. Keep logrotate out of \
                 the state directory"
            }
            Self::StateDisplaced => {
                "if the file was moved, move it back, and issuing resumes automatically. Otherwise run `dta \
                 backup` now. Then either restore a complete copy of the file and restart, or restore that backup \
                 with `dta restore`"
            }
            Self::HsmTaken => {
                "Do not restart or lock the authority. If you know that this machine was rolled back to a snapshot, \
                 restore from your off-site backup: `dta restore COPY --replace --log-is-lost`. Otherwise keep both \
                 machines' files, and find out which machine customers use. If they use this machine, stop the other \
                 machine and run `dta hsm reclaim` (docs/reference/operations/troubleshooting.md)"
            }
            Self::DiskFull => "free some space on that disk; issuing then resumes automatically",
            Self::ClockFault => {
                "check `date -u`. If the time is right, run `dta clock confirm`. If not, set the clock, and issuing \
                 resumes automatically"
            }
            Self::Stalled => "check that disk; issuing resumes automatically once it responds",
            Self::Unsigned => {
                "each checkpoint needs both the HSM and the disk that holds `anchor_dir`. Check that disk, or \
                 check the HSM if `dta status` shows it as unavailable. The authority's log shows the cause, and \
                 what to do if checkpoints do not resume automatically"
            }
            Self::Sealed => {
                "have the holders run `dta unlock` here, or ask them with `dta unlock --remote-holders`"
            }
        }
    }
}
