//! Rules for where an entry may appear in a log.
//!
//! `shard-opened` appears only as the first entry of a later shard, where it carries forward what startup needs.
//! Between `stop` and the next `start` no authority runs, so nothing can issue, check a share or change the registry.

use crate::{EventName, Fault};

/// Where an event may appear.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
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

impl Place {
    /// Where the event with this name may appear. An unknown event may appear anywhere: nothing acts on it.
    pub fn of(event: Option<EventName>) -> Self {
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
pub struct Story {
    stopped: bool,
}

impl Story {
    /// Processes the next entry. `begins` is true for the first entry of a later shard.
    pub fn next(&mut self, place: Place, begins: bool) -> Result<(), Fault> {
        match place {
            Place::ShardStart if !begins => return Err(Fault::ShardWithin),
            Place::Running if self.stopped => return Err(Fault::AfterStop),
            Place::Start => self.stopped = false,
            Place::Stop => self.stopped = true,
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn told(events: &[&str]) -> Result<(), Fault> {
        let mut story = Story::default();
        events
            .iter()
            .try_for_each(|event| story.next(Place::of(EventName::parse(event)), false))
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
                Err(Fault::AfterStop),
                "{event}"
            );
        }
    }

    #[test]
    fn a_shard_opens_nowhere_but_at_its_beginning() {
        assert_eq!(told(&["start", "shard-opened"]), Err(Fault::ShardWithin));
        assert_eq!(
            Story::default().next(Place::of(EventName::parse("shard-opened")), true),
            Ok(())
        );
    }
}
