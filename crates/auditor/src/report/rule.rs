//! The rules are fixed and named, so that two auditors get the same findings.

use strum::{IntoStaticStr, VariantArray};

/// A rule of the report. The gravest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "kebab-case")]
pub enum AnomalyRule {
    Impossible,
    ServerShare,
    ClientShare,
    Burst,
    Lift,
    Resumed,
    SigningKey,
    PowerfulAct,
    HsmChange,
    KeyRetired,
    Recovery,
    Unsigned,
    OtherProgram,
    LogTrouble,
    ManyRefused,
    ShareRefused,
    UnlockFailed,
    RefusedStart,
    Killed,
    Drill,
}

impl AnomalyRule {
    pub const ALL: &[Self] = Self::VARIANTS;

    /// The name on the page and in `--json`, such as `server-share`.
    pub fn name(self) -> &'static str {
        self.into()
    }

    /// When the rule is triggered.
    pub fn meaning(self) -> &'static str {
        match self {
            Self::Impossible => {
                "an entry contradicts earlier ones, such as a share issued while sealed; this rule checks the whole log"
            }
            Self::ServerShare => {
                "a master key's server share was fetched again, or was fetched after a key split. The rule also applies if \
                 the supplied entries cannot show that a fetch was the first"
            }
            Self::ClientShare => "the client share of an enrolled identity was fetched again",
            Self::Burst => {
                "a customer's daily count of one operation was over 5 times its usual count, and reached at least 20 \
                 client shares, 20 revocations or 100 time permits"
            }
            Self::Lift => "a revocation was lifted",
            Self::Resumed => "a suspended customer was resumed",
            Self::SigningKey => "an existing customer got a new signing key",
            Self::PowerfulAct => {
                "the security officer's PIN was reconstructed, a user PIN was reset, the log key was exported, or a master \
                 key was distributed in a key split"
            }
            Self::HsmChange => {
                "an HSM was added, removed, declared gone or reclaimed, or a change of HSMs was opened and not committed"
            }
            Self::KeyRetired => {
                "a master key was retired, by an operator or when a key split was finished"
            }
            Self::Recovery => {
                "the state was restored from a backup, or the D-TA was recovered on another HSM"
            }
            Self::Unsigned => {
                "unsigned entries were found at start-up or during a ceremony: a crash left them, or somebody forged them"
            }
            Self::OtherProgram => {
                "the program or the configuration changed since the authority's previous start, or a changed configuration \
                 was reloaded"
            }
            Self::LogTrouble => {
                "the log was blocked, repaired or unblocked after a failed write, a change had no entry, the clock was wrong, \
                 or the log key changed"
            }
            Self::ManyRefused => {
                "10 or more of a customer's signed requests were refused in one day, and the refusals exceeded either the \
                 requests served or 5 times the usual number"
            }
            Self::ShareRefused => {
                "an unlock session refused a share that was not merely a duplicate"
            }
            Self::UnlockFailed => "the authority had enough shares but stayed sealed",
            Self::RefusedStart => "the authority refused to start",
            Self::Killed => {
                "the authority started without a clean stop: it was killed, crashed or lost power"
            }
            Self::Drill => "a drill failed or is overdue",
        }
    }
}
