//! How much of the shared resources one user, or an unauthenticated caller, can use up. `docs/reference/limits.md` has
//! the same numbers.

use crate::ids::{DeviceId, UserId};
use crate::settings::App;
use crate::store::{Budget, Room};
use crate::{DAY, HOUR, MINUTE, Seconds};

/// Active devices.
pub(crate) const DEVICES: usize = 50;
/// When a user exceeds one of the next four limits, their oldest entry ends.
pub(crate) const SESSIONS: u32 = 100;
pub(crate) const OPEN_CODES: u32 = 64;
pub(crate) const TOKENS: u32 = 1_000;
pub(crate) const VISITS: u32 = 1_000;
/// A user's events of one kind in one day. Further ones are summed up.
pub(crate) const EVENTS: u32 = 1_000;
/// The sums of one kind in one day that tell a user's addresses apart.
pub(crate) const SUMS_BY_ADDRESS: u32 = 200;

const MONTH: Seconds = 30 * DAY;

fn budget(what: &'static str, who: impl ToString, most: u32, within: Seconds) -> Budget {
    Budget {
        what,
        who: who.to_string(),
        most,
        within,
    }
}

/// Stops an attacker who guesses twice a day, between the owner's logins.
pub(crate) fn tries(device: DeviceId) -> Budget {
    budget("wrong-pin", device, 10, MONTH)
}

/// An attempt without a proof of `x` may test another user's PIN. It counts against the user, because a device's count
/// goes with the device, and a user can enrol new ones.
pub(crate) fn unproven_tries(user: UserId) -> Budget {
    budget("unproven-pin", user, 10, MONTH)
}

/// Each enrolment is an entry in every D-TA's log, and a permanent row here. An invitation by an operator or the help
/// desk does not count.
pub(crate) fn enrolments(user: UserId) -> Budget {
    budget("enrolment", user, 100, MONTH)
}

/// Requests for shares, also those that fail: a D-TA logs its share even if another is down.
pub(crate) fn share_fetches(user: UserId) -> Budget {
    budget("share", user, 120, HOUR)
}

/// Requests for permits that were not fetched ahead, also those that fail.
pub(crate) fn permit_fetches(user: UserId) -> Budget {
    budget("permit", user, 120, HOUR)
}

/// A D-TA holds only so many revocations, and keeps them for good.
pub(crate) fn revocations(user: UserId) -> Budget {
    budget("revocation", user, 10, MONTH)
}

/// Emails that a visitor of the page asks for. No network can take more than a quarter of the instance's quota.
pub(crate) fn asked_mails(user: UserId, network: &str, per_hour: u32) -> [Budget; 4] {
    [
        budget("mail-pause", user, 1, 10 * MINUTE),
        budget("mail", user, 10, DAY),
        budget("mail", network, per_hour.div_ceil(4), HOUR),
        budget("mail", "everybody", per_hour, HOUR),
    ]
}

/// Anybody can cause an integration error. One that repeats is recorded once in a while, and no kind, application or
/// network crowds out another.
pub(crate) fn complaints(kind: &str, detail: &str, network: &str) -> [Budget; 4] {
    let same = base::sha256(format!("{kind} {detail}").as_bytes());
    [
        budget("complaint", same, 1, 10 * MINUTE),
        budget("complaint", kind, 30, HOUR),
        budget("complaint-from", network, 100, HOUR),
        budget("complaint-from", "everybody", 1_000, HOUR),
    ]
}

/// Events about a refusal before the PIN. Whoever knows the name of a user's device can cause one.
pub(crate) fn early_refusals(user: UserId) -> Budget {
    budget("early-refusal", user, 50, DAY)
}

/// The codes of screens that wait for a phone.
pub(crate) fn phone_codes(network: &str) -> Room<'_> {
    Room {
        kind: "phone",
        owner: network,
        most_each: 5,
        most: 2_000,
    }
}

/// The codes of terminals. They last longer than a screen's, and a terminal that gives up does not say so.
pub(crate) fn terminals(network: &str) -> Room<'_> {
    Room {
        kind: "terminal",
        owner: network,
        most_each: 30,
        most: 5_000,
    }
}

/// Requests under a public application's id. A browser fetches its own at once, so few are open at a time.
pub(crate) fn pushed_by_strangers(network: &str) -> Room<'_> {
    Room {
        kind: "public",
        owner: network,
        most_each: 10,
        most: 200,
    }
}

/// The requests of an application that has shown its secret.
pub(crate) fn pushed_by(app: &App) -> Room<'_> {
    Room {
        kind: "app",
        owner: &app.id,
        most_each: 2_000,
        most: 50_000,
    }
}

/// A marker, not a limit: while it is spent, this member of the help desk may have invitations open.
pub(crate) fn invitations_by(member: UserId) -> Budget {
    budget("inviter", member, 1, MONTH)
}

/// A marker, not a limit: while it is spent, the page can say that this invitation was used.
pub(crate) fn use_of(invitation: &str) -> Budget {
    budget("invitation", invitation, 1, MONTH)
}

/// How long the instance keeps the note of a request to a D-TA. The D-TA keeps an entry in its log for at least 33
/// days.
pub(crate) const NOTED_FOR: Seconds = 2 * MONTH;

/// A marker, not a limit: while it is spent, a D-TA's entry of this request is accounted for.
pub(crate) fn own_request(note: base::Hash) -> Budget {
    budget("request", note, 1, NOTED_FOR)
}

/// A marker, not a limit: while it is spent, this entry of a D-TA's log has had its event.
pub(crate) fn report_of(entry: base::Hash) -> Budget {
    budget("reported", entry, 1, NOTED_FOR)
}

/// Text messages that a site requests. Each costs money.
pub(crate) fn text_messages(user: UserId) -> Budget {
    budget("sms", user, 10, DAY)
}
