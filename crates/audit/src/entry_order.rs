//! Rules for where an entry may appear in a log.
//!
//! `shard-opened` appears only as the first entry of a later shard, where it carries forward what startup needs.
//! Between `stop` and the next `start` no authority runs, so nothing can issue, check a share or change the registry.

use crate::{EventName, JournalRecordError};

/// Where an event may appear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventPlacement {
    /// Only while an authority runs.
    Running,
    /// Also between two runs.
    Anywhere,
    /// At the end of a run.
    Stop,
    /// At the start of a run.
    Start,
    /// At the beginning of a later shard.
    ShardStart,
}

impl EventPlacement {
    /// Where the event with this name may appear. An unknown event may appear anywhere: nothing acts on it.
    pub fn from_event(event: Option<EventName>) -> Self {
        use EventName::*;

        let Some(event) = event else {
            return Self::Anywhere;
        };
        match event {
            Start => Self::Start,
            Stop => Self::Stop,
            ShardOpened => Self::ShardStart,
            // The log's own events, and those of ceremonies that work on a stopped D-TA.
            StartRefused | UnsignedFound | AnchorAdded | LogRepaired | LogUnblocked
            | ClockFault | Restored | AdminPinUsed | AdminRenewed | UserPinReset | HsmReclaimed => {
                Self::Anywhere
            }
            CeremonyInit | CeremonyRecover | ConfigReloaded | SessionOpened | SessionExtended
            | SessionClosed | UnlockShare | Unlocked | UnlockFailed | Locked | CustomerAdded
            | CustomerSuspended | CustomerResumed | PolicyChanged | KeyAdded | KeyRevoked
            | IdentityRevoked | RevocationLifted | MasterKeyCreated | MasterKeyRetired
            | SplitJoined | SplitSigned | SplitClosed | SplitDealt | SplitFinished | BackupMade
            | Drill | DrillOverdue | ChangeRecovered | ReshareOpened | ReshareConsent
            | ReshareKey | ReshareConfirmed | ReshareWaiver | ReshareClosed | Reshared
            | HsmChangeOpened | HsmChangeSigned | HsmChangeClosed | HsmAdded | HsmRemoved
            | HsmDeclaredGone | SealKeyDestroyed | LogKeyExported | ClientShare | ServerShare
            | TimePermits | Refused | RefusalCounts | ClockConfirmed | Outage => Self::Running,
        }
    }
}

/// Checks that each entry of a log appears where its event may.
#[derive(Clone, Copy, Debug, Default)]
pub struct EntryOrderChecker {
    stopped: bool,
}

impl EntryOrderChecker {
    /// Processes the next entry. `begins` is true for the first entry of a later shard.
    pub fn check_next(
        &mut self,
        placement: EventPlacement,
        begins: bool,
    ) -> Result<(), JournalRecordError> {
        match placement {
            EventPlacement::ShardStart if !begins => return Err(JournalRecordError::ShardWithin),
            EventPlacement::Running if self.stopped => return Err(JournalRecordError::AfterStop),
            EventPlacement::Start => self.stopped = false,
            EventPlacement::Stop => self.stopped = true,
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(events: &[&str]) -> Result<(), JournalRecordError> {
        let mut entry_order = EntryOrderChecker::default();
        events.iter().try_for_each(|event| {
            entry_order.check_next(EventPlacement::from_event(EventName::parse(event)), false)
        })
    }

    #[test]
    fn after_a_stop_come_only_entries_that_need_no_authority() {
        let quiet = [
            "start-refused",
            "anchor-added",
            "log-repaired",
            "restored",
            "admin-pin-used",
            "hsm-reclaimed",
        ];
        assert_eq!(
            told(&[&["start", "client-share", "stop"], &quiet[..]].concat()),
            Ok(())
        );
        assert_eq!(told(&["stop", "start", "client-share"]), Ok(()));
        for event in [
            "client-share",
            "unlocked",
            "customer-resumed",
            "seal-key-destroyed",
            "drill",
        ] {
            assert_eq!(
                told(&["stop", "log-repaired", event]),
                Err(JournalRecordError::AfterStop),
                "{event}"
            );
        }
    }

    #[test]
    fn a_shard_opens_nowhere_but_at_its_beginning() {
        assert_eq!(
            told(&["start", "shard-opened"]),
            Err(JournalRecordError::ShardWithin)
        );
        assert_eq!(
            EntryOrderChecker::default().check_next(
                EventPlacement::from_event(EventName::parse("shard-opened")),
                true
            ),
            Ok(())
        );
    }
}
