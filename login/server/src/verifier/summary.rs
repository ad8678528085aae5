//! A [`super::Status`] in words, for the command line and the console.

use login::Durability;
use login::crew::Member;
use login::imports::LastImport;
use login::mail::moment;

pub const FEW_LISTS: &str =
    "too few parties have sent their revocations since the start, so some may be unknown here";
pub const NO_LOSS: &str = "each commit waits for a standby";
pub const VERIFIERS_DIFFER: &str = "the verifiers differ in their release or their settings";

/// What is wrong with this verifier, if anything.
pub fn oddity(member: &Member) -> Option<String> {
    let idle = (member.reason.iter()).map(|reason| format!("serves nobody ({reason})"));
    let differs = (!member.differs_in.is_empty()).then(|| {
        format!(
            "differs from the others in {}",
            member.differs_in.join(", ")
        )
    });
    let all = Vec::from_iter(idle.chain(differs));
    (!all.is_empty()).then(|| format!("{} {}", member.name, all.join(", and ")))
}

/// Why people who have left may still be enabled, if they may.
pub fn import_trouble(last: &LastImport) -> Option<String> {
    match (last.due.filter(|_| last.overdue), &last.failure) {
        (Some(due), _) => Some(format!("overdue since {}", moment(due))),
        (None, Some(_)) => Some(format!("failed at {}", moment(last.at))),
        (None, None) => None,
    }
}

/// What PostgreSQL can lose with these settings, if anything.
pub fn risk(durability: &Durability) -> Option<&'static str> {
    match durability {
        Durability { fsync: false, .. } => Some("fsync is off, so a power cut can lose anything"),
        Durability {
            synchronous: true,
            standbys: 0,
            ..
        } => Some("commits wait for a standby, and none is connected"),
        Durability {
            synchronous: true, ..
        } => None,
        Durability { standbys: 0, .. } => {
            Some("it has no standby, so logins stop with its machine")
        }
        _ => Some(
            "its standby is asynchronous, so a fail-over can lose tries, sign-outs and the use of invitations",
        ),
    }
}

/// What a group's number of spare parties means.
pub fn room(spare: i32) -> String {
    match spare {
        ..0 => format!(
            "too few parties serve: nobody can enrol without {} more",
            -spare
        ),
        0 => "no more parties may be away".to_owned(),
        1 => "1 more party may be away".to_owned(),
        _ => format!("{spare} more parties may be away"),
    }
}
