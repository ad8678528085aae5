//! A [`super::VerifierStatus`] in words, for the command line and the console.

use std::collections::BTreeSet;
use std::path::Path;

use login::cluster_members::ClusterMember;
use login::dta_logs::{DtaLogFindings, UnknownDtaRequest};
use login::email::format_time;
use login::{PostgresDurability, RollbackAlarm, Seconds};

use super::{DtaCustomerAccount, VerifierStatus};

pub const GET_NEW_KEYS: &str = "have every D-TA's operator run `dta customer suspend` for the login service now. Then run `dta login request \
    --new-keys`, and pass the D-TAs' answer files to `dta login change --stolen` (docs/guide/login/new-key.md)";
pub const UNLESS_MOVED: &str = "However, if the login service was moved or restored, its old machine (possibly this one) may still be running. In \
    that case switch the old machine off first, and do not restore it (docs/reference/operations/troubleshooting.md). \
    If this machine was put back to a snapshot, or you know who has made these requests, run `dta login acknowledge`";

/// The commands that lead from an alarm to new keys, each with the machine on which it runs.
pub fn new_key_commands(accounts: &[DtaCustomerAccount]) -> Vec<(&str, String)> {
    // The D-TAs' operators have chosen these names.
    let word = |text: &str| base::paths::shell_quote(Path::new(text));
    let answer_of = |account: &DtaCustomerAccount| {
        word(&format!(
            "{}.answer",
            account.dta.replace(['/', ' '], "-").trim_start_matches('-')
        ))
    };
    let answering = || accounts.iter().filter(|one| !one.is_second_machine);

    let mut commands = Vec::new();
    for DtaCustomerAccount { dta, customer, .. } in accounts {
        let customer = word(customer.as_deref().unwrap_or("NAME"));
        commands.push((dta.as_str(), format!("dta customer suspend {customer}")));
    }

    commands.push((
        "login",
        "dta login request --new-keys >login.request".to_owned(),
    ));

    for account in answering() {
        let accept = format!("dta customer accept login.request >{}", answer_of(account));
        commands.push((account.dta.as_str(), accept));
    }

    let answers = Vec::from_iter(answering().map(answer_of)).join(" ");
    commands.push(("login", format!("dta login change {answers} --stolen")));
    commands
}

/// The alarm about the requests that the login has not made, if there are any.
pub fn key_theft_alarm(findings: &DtaLogFindings) -> Option<String> {
    let keys = BTreeSet::from_iter(findings.unknown.iter().map(|one| one.keyid.as_str()));
    let keys = String::from_iter(keys.into_iter().flat_map(|keyid| [" ", keyid]));
    let count = Some(findings.unacknowledged()).filter(|count| *count > 0)?;
    let requests = if count == 1 { "request" } else { "requests" };
    let doubt = match findings.unknown.iter().all(|one| one.may_be_own) {
        true => ", unless a rollback has made the login service forget its own",
        false => "",
    };
    Some(format!(
        "somebody else has used the login service's signing key{keys} for {count} {requests}{doubt}"
    ))
}

/// The remedy for [`rollback_alarm`].
pub const CHECK_LOST_CHANGES: &str = "repeat what was done since then: disable or remove users who have left, take away groups \
    (above all the administrators'), change email addresses, revoke devices that were lost, replaced or locked, and check \
    `dta app list`. Then run `dta login acknowledge`";

pub fn rollback_alarm(alarm: &RollbackAlarm) -> String {
    let effect = match alarm.halts {
        // After a restore or a move, the other verifier is the old machine's, which must stay off.
        true if alarm.awaits_witnesses => {
            ". Nobody can sign in yet. First start any other verifier that was running, since it may show that \
             nobody's access was taken away"
        }
        true => ". They may have taken somebody's access away, so nobody can sign in",
        false => "",
    };
    format!(
        "the database was rolled back, or may have been (noticed at {}): {}{effect}",
        format_time(alarm.detected_at),
        alarm.describe_loss()
    )
}

/// Why a clean-up of the time since `from` may revoke every device, if the database was put back in that time.
pub fn lost_events_warning(status: &VerifierStatus, from: Seconds) -> Option<String> {
    let restored_at = status.counts.restored_at.filter(|at| *at >= from)?;
    Some(format!(
        "the database was restored at {}, and does not show which devices were used between its backup and then. \
         If that backup is older than the end of the compromise, every device counts as used",
        format_time(restored_at)
    ))
}

pub fn unknown_request(
    UnknownDtaRequest {
        dta,
        index,
        at,
        what,
        may_be_own,
        ..
    }: &UnknownDtaRequest,
) -> String {
    let doubt = if *may_be_own {
        "; it may be the login service's own request, if its request record was lost"
    } else {
        ""
    };
    format!(
        "{} {what} at {dta}, in entry {index}{doubt}",
        format_time(*at)
    )
}

/// The warning about requests whose sender could not be determined, if there are any.
pub fn unattributed_warning(findings: &DtaLogFindings) -> Option<String> {
    let time = format_time(findings.cannot_tell_at?);
    Some(format!("cannot tell who made some requests before {time}"))
}

/// The remedy for [`unsuspended_warning`].
pub const HAVE_IT_SUSPENDED: &str =
    "have each operator run `dta customer suspend`, and then run `dta login acknowledge`";

/// The warning about old customers that may still be served, if it is open.
pub fn unsuspended_warning(customers: &BTreeSet<String>) -> Option<String> {
    let customers = Vec::from_iter(customers.iter().map(String::as_str)).join(", ");
    (!customers.is_empty())
        .then(|| format!("the old keys may still work, as the customer {customers}"))
}

/// The login's state in a word.
pub fn state(status: &VerifierStatus) -> &str {
    match &status.health.reason {
        Some(reason) => reason,
        None if status.is_out_of_permits() => "no-permits",
        None => "ready",
    }
}

/// The remedy for an outage of [`permits`].
pub const GET_PERMITS: &str = "have the D-TAs' operators restore service, and check that the login service may fetch time permits. In an \
    emergency, set `permits = \"off\"` in verifier.toml, but read about the risks first \
    (docs/reference/operations/troubleshooting.md)";

/// How long the permits last. `None` if no device needs any.
pub fn permits(status: &VerifierStatus) -> Option<String> {
    let until = format_time(status.counts.covered_until?);
    Some(match status.permit_outage.map(|outage| outage.shut_out) {
        None => format!("for all users until {until}"),
        Some(0) => {
            format!("for all users until {until}; sign-ins then fail, unless the D-TAs recover")
        }
        Some(count) => format!(
            "have run out for {}, which cannot sign in",
            base::plural::pluralise(count, "device")
        ),
    })
}

/// What is wrong with this verifier, if anything.
pub(super) fn verifier_warning(member: &ClusterMember) -> Option<String> {
    let idle = (member.reason.iter()).map(|reason| format!("refuses all requests ({reason})"));
    let differs = (!member.differs_in.is_empty()).then(|| {
        format!(
            "differs from the others in {}",
            member.differs_in.join(", ")
        )
    });
    let all = Vec::from_iter(idle.chain(differs));
    (!all.is_empty()).then(|| format!("{} {}", member.name, all.join(", and ")))
}

/// What PostgreSQL can lose with these settings, if anything.
pub(super) fn durability_risk(durability: &PostgresDurability) -> Option<&'static str> {
    match durability {
        PostgresDurability { fsync: false, .. } => {
            Some("fsync is off, so a power cut can lose any data")
        }
        PostgresDurability {
            synchronous: true,
            standbys: 0,
            ..
        } => Some("commits wait for a standby, and none is connected"),
        PostgresDurability {
            synchronous: true, ..
        } => None,
        PostgresDurability { standbys: 0, .. } => {
            Some("it has no known standby, so sign-ins stop if its machine fails")
        }
        _ => Some(
            "its standby is asynchronous, so a fail-over can lose the record of PIN attempts, sign-outs and used invitations",
        ),
    }
}

/// The remedy for a [`durability_risk`].
pub(super) const MAKE_DURABLE: &str = "run PostgreSQL with fsync and `synchronous_standby_names = 'ANY 1 (a, b)'` (docs/reference/login/several-machines.md)";

/// The [`durability_risk`], if a commit can be lost. A missing standby only stops the sign-ins.
pub(super) fn risk_of_lost_commits(durability: &PostgresDurability) -> Option<&'static str> {
    let is_asynchronous = !durability.synchronous && durability.standbys > 0;
    durability_risk(durability).filter(|_| !durability.fsync || is_asynchronous)
}
