//! The authority's uptime and downtime, derived from its log entries.

use audit::{EventName, Timestamp};

use super::period::DAY_MILLIS;

/// Whether the event is written while the authority is down, or by the authority before it logs its start.
fn precedes_start(event: EventName) -> bool {
    use EventName::*;

    match event {
        AdminPinUsed | AdminRenewed | AnchorAdded | HsmReclaimed | LogRepaired | LogUnblocked
        | Restored | StartRefused | UnsignedFound | UserPinReset | CeremonyRecover => true,
        CeremonyInit | Start | ConfigReloaded | Stop | SessionOpened | SessionExtended
        | SessionClosed | UnlockShare | Unlocked | UnlockFailed | Locked | CustomerAdded
        | CustomerSuspended | CustomerResumed | PolicyChanged | KeyAdded | KeyRevoked
        | IdentityRevoked | RevocationLifted | MasterKeyCreated | MasterKeyRetired
        | SplitJoined | SplitSigned | SplitClosed | SplitDealt | SplitFinished | BackupMade
        | Drill | DrillOverdue | ChangeRecovered | ReshareOpened | ReshareConsent | ReshareKey
        | ReshareConfirmed | ReshareWaiver | ReshareClosed | Reshared | HsmChangeOpened
        | HsmChangeSigned | HsmChangeClosed | HsmAdded | HsmRemoved | HsmDeclaredGone
        | SealKeyDestroyed | LogKeyExported | ClientShare | ServerShare | TimePermits | Refused
        | RefusalCounts | ShardOpened | ClockFault | ClockConfirmed | Outage => false,
    }
}

/// Whether the authority is running.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum AuthorityRunState {
    /// The log does not say.
    #[default]
    Unknown,
    /// Created, but never started.
    New,
    /// Stopped at this time.
    Stopped(Timestamp),
    /// Running, with the time of its last entry.
    Up(Timestamp),
}

/// A period in which the authority logged nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UptimeGap {
    pub from: Timestamp,
    pub to: Timestamp,
    pub kind: UptimeGapKind,
}

/// The reason for a gap.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum UptimeGapKind {
    /// The authority stopped cleanly.
    Stopped,
    /// The authority restarted without a clean stop.
    Killed,
    /// The authority was running, but had nothing to log for a day or more.
    Quiet,
}

/// Follows the authority through its starts and stops.
#[derive(Debug, Default)]
pub(super) struct UptimeTracker(AuthorityRunState);

impl UptimeTracker {
    /// Takes the next entry, and returns the gap before it, if any.
    pub(super) fn apply(&mut self, event: Option<EventName>, time: Timestamp) -> Option<UptimeGap> {
        let gap = |from, kind| {
            Some(UptimeGap {
                from,
                to: time,
                kind,
            })
        };

        let before = self.0;
        self.0 = match (event, before) {
            (Some(EventName::CeremonyInit), _) => AuthorityRunState::New,
            (Some(EventName::Stop), _) => AuthorityRunState::Stopped(time),
            (Some(EventName::Start), _) => AuthorityRunState::Up(time),
            // This may be the first entry of a new log.
            (
                Some(EventName::Restored | EventName::CeremonyRecover),
                AuthorityRunState::Unknown,
            ) => AuthorityRunState::New,
            (Some(event), state) if precedes_start(event) => state,
            (_, AuthorityRunState::Unknown | AuthorityRunState::Up(_)) => {
                AuthorityRunState::Up(time)
            }
            (_, state) => state,
        };

        match (event, before, self.0) {
            (Some(EventName::Start), AuthorityRunState::Up(last), _) => {
                gap(last, UptimeGapKind::Killed)
            }
            (Some(EventName::Start), AuthorityRunState::Stopped(since), _) => {
                gap(since, UptimeGapKind::Stopped)
            }
            (
                _,
                AuthorityRunState::Up(last),
                AuthorityRunState::Up(now) | AuthorityRunState::Stopped(now),
            ) if now.unix_millis() - last.unix_millis() >= DAY_MILLIS => {
                gap(last, UptimeGapKind::Quiet)
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The gaps between these events. Times are in hours since 1970.
    fn gaps(events: &[(&str, u64)]) -> Vec<(u64, u64, UptimeGapKind)> {
        let mut uptime = UptimeTracker::default();
        let hour = |time: Timestamp| time.unix_millis() / 3_600_000;
        let found = events.iter().filter_map(|(event, hours)| {
            uptime.apply(
                EventName::parse(event),
                Timestamp::from_unix_millis(hours * 3_600_000),
            )
        });
        found
            .map(|gap| (hour(gap.from), hour(gap.to), gap.kind))
            .collect()
    }

    #[test]
    fn the_first_start_after_a_ceremony_is_no_crash_however_long_it_took() {
        for first in ["ceremony-init", "ceremony-recover", "restored"] {
            let events = [
                (first, 0),
                ("anchor-added", 90),
                ("start", 90),
                ("unlocked", 91),
            ];
            assert!(gaps(&events).is_empty(), "{first}");
        }
    }

    #[test]
    fn a_stop_a_crash_and_a_quiet_day_are_told_apart() {
        use UptimeGapKind::{Killed, Quiet, Stopped};
        let events = [
            ("start", 0),
            ("client-share", 1),
            ("stop", 2),
            ("user-pin-reset", 3),
            ("start", 4),
            ("client-share", 5),
            // The start that follows the crash writes this entry.
            ("log-repaired", 7),
            ("start", 7),
            ("client-share", 30),
            ("client-share", 54),
            ("stop", 78),
        ];
        let expected = [
            (2, 4, Stopped),
            (5, 7, Killed),
            (30, 54, Quiet),
            (54, 78, Quiet),
        ];
        assert_eq!(gaps(&events), expected);
    }

    #[test]
    fn a_log_that_begins_with_a_later_shard_says_of_its_first_start_what_it_can() {
        assert_eq!(
            gaps(&[("shard-opened", 0), ("stop", 1), ("start", 2)]).len(),
            1
        );
        let killed = gaps(&[("shard-opened", 0), ("start", 2)]);
        assert_eq!(killed, [(0, 2, UptimeGapKind::Killed)]);
    }
}
