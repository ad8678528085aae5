//! How much of the shared resources one user, or an unauthenticated caller, can use up. `docs/reference/limits.md` has
//! the same numbers.

use crate::ids::{DeviceId, UserId};
use crate::settings::RegisteredApp;
use crate::store::{PendingRequestQuota, UsageQuota};
use crate::{DAY, HOUR, MINUTE, Seconds};

/// Active devices.
pub(crate) const DEVICES: usize = 50;
/// When a user exceeds one of the next four limits, their oldest entry ends.
pub(crate) const SESSIONS: u32 = 100;
pub(crate) const OPEN_CODES: u32 = 64;
pub(crate) const TOKENS: u32 = 1_000;
pub(crate) const APP_SESSIONS: u32 = 1_000;
/// A user's events of one kind in one day. Further ones are summed up.
pub(crate) const EVENTS: u32 = 1_000;
/// The sums of one kind in one day that tell a user's addresses apart.
pub(crate) const SUMS_BY_ADDRESS: u32 = 200;

const MONTH: Seconds = 30 * DAY;

fn quota(what: &'static str, who: impl ToString, limit: u32, within: Seconds) -> UsageQuota {
    UsageQuota {
        kind: what,
        subject: who.to_string(),
        limit,
        window: within,
    }
}

/// Stops an attacker who guesses twice a day, between the owner's logins.
pub(crate) fn pin_attempts(device: DeviceId) -> UsageQuota {
    quota("wrong-pin", device, 10, MONTH)
}

/// An attempt without a proof of `x` may test another user's PIN. It counts against the user, because a device's count
/// goes with the device, and a user can enrol new ones.
pub(crate) fn unproven_pin_attempts(user: UserId) -> UsageQuota {
    quota("unproven-pin", user, 10, MONTH)
}

/// Each enrolment is an entry in every D-TA's log, and a permanent row here. This also limits the revocations that a
/// user can cause, which a D-TA keeps for good. An invitation by an operator or the help desk does not count.
pub(crate) fn enrolments(user: UserId) -> UsageQuota {
    quota("enrolment", user, 100, MONTH)
}

/// Requests for shares, also those that fail: a D-TA logs its share even if another is down.
pub(crate) fn share_fetches(user: UserId) -> UsageQuota {
    quota("share", user, 120, HOUR)
}

/// Requests for permits that were not fetched ahead, also those that fail.
pub(crate) fn permit_fetches(user: UserId) -> UsageQuota {
    quota("permit", user, 120, HOUR)
}

/// Emails that a visitor of the page asks for. No network can take more than a quarter of the instance's quota.
pub(crate) fn requested_emails(user: UserId, network: &str, per_hour: u32) -> [UsageQuota; 4] {
    [
        quota("mail-pause", user, 1, 10 * MINUTE),
        quota("mail", user, 10, DAY),
        quota("mail", network, per_hour.div_ceil(4), HOUR),
        quota("mail", "everybody", per_hour, HOUR),
    ]
}

/// Events about a requested email that was not sent. Whoever knows a user's name can cause one.
pub(crate) fn unsent_invitations(user: UserId, network: &str) -> [UsageQuota; 4] {
    [
        quota("unsent-pause", user, 1, 10 * MINUTE),
        quota("unsent", user, 10, DAY),
        quota("unsent", network, 50, HOUR),
        quota("unsent", "everybody", 200, HOUR),
    ]
}

/// Anybody can cause an integration error. One that repeats is recorded once in a while, and no kind, application or
/// network crowds out another.
pub(crate) fn integration_errors(kind: &str, detail: &str, network: &str) -> [UsageQuota; 4] {
    let same = base::sha256(format!("{kind} {detail}").as_bytes());
    [
        quota("complaint", same, 1, 10 * MINUTE),
        quota("complaint", kind, 30, HOUR),
        quota("complaint-from", network, 100, HOUR),
        quota("complaint-from", "everybody", 1_000, HOUR),
    ]
}

/// Events about a refusal before the PIN. Whoever knows the name of a user's device can cause one.
pub(crate) fn early_refusals(user: UserId) -> UsageQuota {
    quota("early-refusal", user, 50, DAY)
}

/// The codes of screens that wait for a phone. A screen that is closed or reloaded does not give its code back.
pub(crate) fn phone_codes(network: &str) -> PendingRequestQuota<'_> {
    PendingRequestQuota {
        kind: "phone",
        owner: network,
        max_per_owner: 30,
        max_total: 12_000,
    }
}

/// The codes of terminals. A terminal that gives up does not say so.
pub(crate) fn terminals(network: &str) -> PendingRequestQuota<'_> {
    PendingRequestQuota {
        kind: "terminal",
        owner: network,
        max_per_owner: 30,
        max_total: 5_000,
    }
}

/// Requests under a public application's id. A browser fetches its own at once, so few are open at a time.
pub(crate) fn pushed_unauthenticated(network: &str) -> PendingRequestQuota<'_> {
    PendingRequestQuota {
        kind: "public",
        owner: network,
        max_per_owner: 10,
        max_total: 200,
    }
}

/// The requests of an application that has shown its secret.
pub(crate) fn pushed_by(app: &RegisteredApp) -> PendingRequestQuota<'_> {
    PendingRequestQuota {
        kind: "app",
        owner: &app.id,
        max_per_owner: 2_000,
        max_total: 50_000,
    }
}

/// A marker, not a limit: while it is spent, this member of the help desk may have invitations open.
pub(crate) fn invitations_by(member: UserId) -> UsageQuota {
    quota("inviter", member, 1, MONTH)
}

/// A marker, not a limit: while it is spent, the page can say that this invitation was used.
pub(crate) fn used_invitation(invitation: &str) -> UsageQuota {
    quota("invitation", invitation, 1, MONTH)
}

/// How long the instance keeps the note of a request to a D-TA. The D-TA keeps an entry in its log for at least 33
/// days.
pub(crate) const REQUEST_NOTE_RETENTION: Seconds = 2 * MONTH;

/// A marker, not a limit: while it is spent, a D-TA's entry of this request is accounted for.
pub(crate) fn own_request(note: base::Hash) -> UsageQuota {
    quota("request", note, 1, REQUEST_NOTE_RETENTION)
}

/// A marker, not a limit: while it is spent, this entry of a D-TA's log has had its event.
pub(crate) fn reported_entry(entry: base::Hash) -> UsageQuota {
    quota("reported", entry, 1, REQUEST_NOTE_RETENTION)
}

/// Text messages that a site requests. Each costs money.
pub(crate) fn text_messages(user: UserId) -> UsageQuota {
    quota("sms", user, 10, DAY)
}
