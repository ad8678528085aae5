//! The names of all events, as used in entries and filters.

use crate::Event;

impl Event {
    /// The event's name in its entry.
    pub fn name(&self) -> &'static str {
        match self {
            Self::CeremonyInit { .. } => "ceremony-init",
            Self::CeremonyRecover { .. } => "ceremony-recover",
            Self::Start { .. } => "start",
            Self::UnsignedFound { .. } => "unsigned-found",
            Self::StartRefused { .. } => "start-refused",
            Self::Stop { .. } => "stop",
            Self::SessionOpened { .. } => "session-opened",
            Self::SessionExtended { .. } => "session-extended",
            Self::SessionClosed { .. } => "session-closed",
            Self::UnlockShare { .. } => "unlock-share",
            Self::Unlocked { .. } => "unlocked",
            Self::UnlockFailed { .. } => "unlock-failed",
            Self::Locked { .. } => "locked",
            Self::CustomerAdded(_) => "customer-added",
            Self::CustomerSuspended(_) => "customer-suspended",
            Self::CustomerResumed(_) => "customer-resumed",
            Self::PolicyChanged { .. } => "policy-changed",
            Self::KeyAdded { .. } => "key-added",
            Self::KeyRevoked { .. } => "key-revoked",
            Self::IdentityRevoked { .. } => "identity-revoked",
            Self::RevocationLifted { .. } => "revocation-lifted",
            Self::MasterKeyCreated { .. } => "master-key-created",
            Self::MasterKeyRetired { .. } => "master-key-retired",
            Self::BackupMade { .. } => "backup-made",
            Self::Drill { .. } => "drill",
            Self::DrillOverdue { .. } => "drill-overdue",
            Self::Restored { .. } => "restored",
            Self::ChangeRecovered { .. } => "change-recovered",
            Self::ReshareOpened { .. } => "reshare-opened",
            Self::ReshareConsent { .. } => "reshare-consent",
            Self::ReshareKey { .. } => "reshare-key",
            Self::ReshareConfirmed { .. } => "reshare-confirmed",
            Self::ReshareWaiver { .. } => "reshare-waiver",
            Self::ReshareClosed { .. } => "reshare-closed",
            Self::Reshared { .. } => "reshared",
            Self::HsmChangeOpened { .. } => "hsm-change-opened",
            Self::HsmChangeSigned { .. } => "hsm-change-signed",
            Self::HsmChangeClosed { .. } => "hsm-change-closed",
            Self::HsmAdded(_) => "hsm-added",
            Self::HsmRemoved(_) => "hsm-removed",
            Self::HsmDeclaredGone { .. } => "hsm-declared-gone",
            Self::SealKeyDestroyed { .. } => "seal-key-destroyed",
            Self::AdminPinUsed { .. } => "admin-pin-used",
            Self::AdminRenewed { .. } => "admin-renewed",
            Self::UserPinReset { .. } => "user-pin-reset",
            Self::LogKeyExported { .. } => "log-key-exported",
            Self::ClientShare { .. } => "client-share",
            Self::ServerShare { .. } => "server-share",
            Self::TimePermits { .. } => "time-permits",
            Self::Refused { .. } => "refused",
            Self::RefusalCounts { .. } => "refusal-counts",
            Self::AnchorAdded { .. } => "anchor-added",
            Self::LogRepaired { .. } => "log-repaired",
            Self::ShardOpened { .. } => "shard-opened",
            Self::LogUnblocked { .. } => "log-unblocked",
            Self::ClockFault { .. } => "clock-fault",
            Self::ClockConfirmed { .. } => "clock-confirmed",
            Self::Outage { .. } => "outage",
        }
    }

    /// The names of all events, in the order of their definition.
    pub const NAMES: [&str; 58] = [
        "ceremony-init",
        "ceremony-recover",
        "start",
        "unsigned-found",
        "start-refused",
        "stop",
        "session-opened",
        "session-extended",
        "session-closed",
        "unlock-share",
        "unlocked",
        "unlock-failed",
        "locked",
        "customer-added",
        "customer-suspended",
        "customer-resumed",
        "policy-changed",
        "key-added",
        "key-revoked",
        "identity-revoked",
        "revocation-lifted",
        "master-key-created",
        "master-key-retired",
        "backup-made",
        "drill",
        "drill-overdue",
        "restored",
        "change-recovered",
        "reshare-opened",
        "reshare-consent",
        "reshare-key",
        "reshare-confirmed",
        "reshare-waiver",
        "reshare-closed",
        "reshared",
        "hsm-change-opened",
        "hsm-change-signed",
        "hsm-change-closed",
        "hsm-added",
        "hsm-removed",
        "hsm-declared-gone",
        "seal-key-destroyed",
        "admin-pin-used",
        "admin-renewed",
        "user-pin-reset",
        "log-key-exported",
        "client-share",
        "server-share",
        "time-permits",
        "refused",
        "refusal-counts",
        "anchor-added",
        "log-repaired",
        "shard-opened",
        "log-unblocked",
        "clock-fault",
        "clock-confirmed",
        "outage",
    ];
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]
    use super::*;

    #[test]
    fn the_list_of_names_is_that_of_all_events() {
        let said = serde_json::from_str::<Event>(r#"{"event":"none"}"#).unwrap_err();
        let said = said.to_string();
        let (_, expected) = said.split_once("expected one of ").unwrap();
        let (expected, _) = expected.rsplit_once('`').unwrap();
        let names: Vec<_> = expected.trim_matches('`').split("`, `").collect();
        assert_eq!(names, Event::NAMES);
    }
}
