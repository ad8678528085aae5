//! In which section of a report each event is listed.

use audit::EventName;

/// The parts of a report that list entries one by one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ReportSection {
    Unlocks,
    Ceremonies,
    Hsms,
    Changes,
    Service,
    /// Written by a later version, but still listed.
    Unknown,
}

impl ReportSection {
    /// The section that lists an event, or `None` if the event is so frequent that it is only counted.
    pub fn from_event(event: Option<EventName>) -> Option<Self> {
        use EventName::*;

        let Some(event) = event else {
            return Some(Self::Unknown);
        };
        Some(match event {
            ClientShare | ServerShare | TimePermits | IdentityRevoked | RevocationLifted
            | Refused | RefusalCounts | BackupMade => return None,
            SessionOpened | SessionExtended | SessionClosed | UnlockShare | Unlocked
            | UnlockFailed | Locked => Self::Unlocks,
            CeremonyInit | CeremonyRecover | ReshareOpened | ReshareConsent | ReshareKey
            | ReshareConfirmed | ReshareWaiver | ReshareClosed | Reshared | Drill
            | DrillOverdue | Restored => Self::Ceremonies,
            HsmChangeOpened | HsmChangeSigned | HsmChangeClosed | HsmAdded | HsmRemoved
            | HsmDeclaredGone | SealKeyDestroyed | AdminPinUsed | AdminRenewed | UserPinReset
            | HsmReclaimed => Self::Hsms,
            CustomerAdded | CustomerSuspended | CustomerResumed | PolicyChanged | KeyAdded
            | KeyRevoked | MasterKeyCreated | MasterKeyRetired | SplitJoined | SplitSigned
            | SplitClosed | SplitDealt | SplitFinished | ChangeRecovered => Self::Changes,
            Start | StartRefused | ConfigReloaded | Stop | AnchorAdded | LogRepaired
            | LogUnblocked | UnsignedFound | LogKeyExported | ShardOpened | ClockFault
            | ClockConfirmed | Outage => Self::Service,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_event_of_the_schema_has_its_place() {
        for event in audit::AuditEvent::NAMES {
            assert_ne!(
                ReportSection::from_event(EventName::parse(event)),
                Some(ReportSection::Unknown),
                "{event}"
            );
        }
        assert_eq!(
            ReportSection::from_event(EventName::parse("of-a-later-version")),
            Some(ReportSection::Unknown)
        );
    }
}
