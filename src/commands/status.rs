//! `dta status` and `dta lock`.

use base::plural::pluralise;
use base::{Error, Result};
use cli_support::confirmation::{Question, confirm};
use cli_support::operator_client::OperatorSocketArgs;
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io;
use install::ensure_dta_healthy;
use operator_protocol::operator::{
    AuditLogState, AuthorityState, DrillStatus, HsmHealth, HsmState, KeyPendingDestruction,
    NotIssuingReason, OpenDrillReport, OperatorOp, StatusReport,
};
use quorum::Timestamp;
use server_support::proxy_link::{IssuingHealth, clock_warning};

use super::instance_args::{AnyInstanceArgs, SelectedInstance};
use super::login;

/// Show whether a D-TA or a login service is available, and the health of its components.
///
/// For a D-TA, it exits with 0 if the authority is issuing, 3 if it is sealed, 4 if a protection has failed, 5 if
/// the HSM is unavailable, and 7 if the audit log is blocked. For a login service, it exits with 0 if people who have a
/// time permit can sign in and no alarm, such as that of a database rollback, is open.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta status\n  dta status login --json")]
pub(crate) struct StatusArgs {
    #[command(flatten)]
    which: AnyInstanceArgs,
}

/// Wipe the secrets from memory and seal the authority.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta lock east", arg = cli_support::name_argument(cli_support::DTA_NAME_HELP))]
pub(crate) struct LockArgs {
    /// Lock without asking, even if the authority cannot be unlocked again.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    socket: OperatorSocketArgs,
}

/// `dta status --json`.
#[derive(serde::Serialize)]
struct StatusJson<'a> {
    #[serde(flatten)]
    report: &'a StatusReport,
    #[serde(flatten)]
    health: IssuingHealth,
}

pub(crate) fn status(args: &StatusArgs) -> Result {
    match args.which.find()? {
        SelectedInstance::Dta(socket) => run_status(socket),
        SelectedInstance::Login(login) => login::status(&login),
    }
}

fn run_status(socket: &OperatorSocketArgs) -> Result {
    let report = socket.status()?;
    if is_json() {
        print_json(&StatusJson {
            report: &report,
            health: IssuingHealth::from_reason(
                report.not_issuing_reason().map(NotIssuingReason::name),
            ),
        })?;
    } else {
        print!("{}", describe(&report));
    }

    ensure_dta_healthy(&report, &socket.instance.command_suffix())
}

pub(crate) fn run_lock(args: LockArgs) -> Result {
    // An urgent lock waits for no status.
    if !args.yes
        && args
            .socket
            .status()
            .map_err(with_urgent_lock)?
            .must_keep_running
    {
        terminal_io::print_diagnostic(
            "warning: ",
            "this authority cannot be unlocked again, and may hold the only usable copy of the secrets.",
        );
        confirm(
            false,
            Question::LockForGood,
            "follow the advice that `dta status` prints",
        )?;
    }

    let report: StatusReport = args.socket.call(OperatorOp::Lock {})?;
    if is_json() {
        return print_json(&report);
    }
    println!("sealed: secrets wiped from memory");
    Ok(())
}

/// Adds to a failed request for the status that a lock can do without it.
fn with_urgent_lock(error: Error) -> Error {
    let urgent = "`dta lock --yes` locks without asking for the status";
    let remedy = match error.remedy() {
        Some(remedy) => format!("{urgent}. If that fails too: {remedy}"),
        None => urgent.to_owned(),
    };
    error.remedy_is(remedy)
}

/// Formats the report as `name  value` lines, with the state in the form `sealed, 2 of 3`.
fn describe(report: &StatusReport) -> String {
    let set = &report.set;
    let state = match report.state {
        AuthorityState::Unlocked => "unlocked".to_owned(),
        AuthorityState::Sealed => format!("sealed, 0 of {}", set.m),
        AuthorityState::Unlocking => format!("sealed, {} of {}", report.accepted.len(), set.m),
    };

    let mut lines = vec![
        ("state", state),
        (
            "set",
            format!(
                "{}, epoch {}, {} of {} holders",
                set.id, set.epoch, set.m, set.n
            ),
        ),
    ];

    if !set.holders.is_empty() {
        let names = terminal_io::wrap_lines(&" ".repeat(10), &set.holders.join(", ")).join("\n");
        lines.push(("holders", names.trim_start().to_owned()));
    }
    if let Some(session) = &report.session {
        lines.push((
            "session",
            format!("{}, {} s left", session.id, session.left),
        ));
    }
    if !report.accepted.is_empty() {
        let names = report
            .accepted
            .iter()
            .map(|share| format!("{} {}", share.index, share.holder));
        lines.push(("accepted", names.collect::<Vec<_>>().join(", ")));
    }

    if let Some(made) = report.restored_from.and_then(Timestamp::from_unix_seconds) {
        lines.push((
            "restored",
            format!("from the backup of {made}; an unlock claims the HSM"),
        ));
    }

    lines.push(("hsm", describe_hsm(report)));
    // A spare that is not ready gets a `degraded` line.
    for spare in report
        .spares()
        .filter(|spare| spare.state == HsmHealth::Ready)
    {
        lines.push(("spare", spare.describe()));
    }
    lines.push(("audit", describe_audit(report)));

    if let Some(OpenDrillReport { session, accepted }) = &report.drilling {
        let have = accepted.len();
        let left = session.left;
        let text = format!("open, {have} of {} shares, {left} s left", set.m);
        lines.push(("drill", text));
    }
    for drill in &report.drills {
        lines.push(("drill", describe_drill(drill)));
    }

    for pending in &report.owed {
        lines.push(("owed", describe_pending_destruction(pending)));
    }
    if let Some(seconds) = report.clock_difference {
        lines.push(("clock", clock_warning(seconds)));
    }
    for degraded in &report.degraded {
        lines.push(("degraded", degraded.message()));
    }
    lines.push(("version", report.version.clone()));

    lines
        .iter()
        .map(|(name, value)| format!("{name:<10}{value}\n"))
        .collect()
}

fn describe_hsm(report: &StatusReport) -> String {
    match (report.hsm, &report.hsm_reason) {
        (HsmState::Ready, _) => "ready".to_owned(),
        (HsmState::Unavailable, None) => "unavailable".to_owned(),
        (HsmState::Unavailable, Some(reason)) => format!("unavailable: {reason}"),
    }
}

fn describe_audit(report: &StatusReport) -> String {
    let state = match (report.audit.state, &report.audit.reason) {
        (AuditLogState::Ready, _) => "ready".to_owned(),
        (AuditLogState::Blocked, None) => "blocked".to_owned(),
        (AuditLogState::Blocked, Some(reason)) => format!("blocked: {reason}"),
    };
    format!("{}, {state}", pluralise(report.audit.size, "entry"))
}

/// `unlock set: last 2026-11-20T18:48:00Z - next by 2027-05-19T18:48:00Z OVERDUE`
fn describe_drill(drill: &DrillStatus) -> String {
    let time = |seconds: u64| {
        let time = Timestamp::from_unix_seconds(seconds);
        time.map_or_else(|| seconds.to_string(), |time| time.to_string())
    };

    let mut text = match drill.last {
        Some(last) => format!("{}: last {}", drill.set_name(), time(last)),
        None => format!("{}: none yet", drill.set_name()),
    };
    if let Some(due) = drill.due {
        text += &format!(" - next by {}", time(due));
    }
    if drill.overdue {
        text += " OVERDUE";
    }
    text
}

/// What must still be destroyed, where, and what it opens until then.
fn describe_pending_destruction(pending: &KeyPendingDestruction) -> String {
    let KeyPendingDestruction {
        hsm,
        label,
        key,
        reason,
    } = pending;
    let why = reason
        .as_ref()
        .map_or(String::new(), |why| format!(" ({why})"));
    format!(
        "seal key {key} on HSM {label}, serial {hsm}, is not destroyed yet. That HSM can still decrypt old backups \
         with old shares{why}"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use operator_protocol::operator::{
        AcceptedShare, AuditLogReport, QuorumSessionReport, UnlockSetReport,
    };

    fn report(state: AuthorityState) -> StatusReport {
        StatusReport {
            state,
            set: UnlockSetReport {
                id: "5eed".into(),
                epoch: 1,
                m: 3,
                n: 5,
                holders: Vec::new(),
            },
            accepted: vec![],
            session: None,
            hsm: HsmState::Ready,
            hsm_reason: None,
            hsm_remedy: None,
            must_keep_running: false,
            restored_from: None,
            removed_with_keys: Vec::new(),
            hsms: Vec::new(),
            audit: AuditLogReport {
                size: 7,
                state: AuditLogState::Ready,
                reason: None,
            },
            drills: Vec::new(),
            drilling: None,
            owed: Vec::new(),
            degraded: Vec::new(),
            clock_difference: None,
            last_backup: None,
            fingerprint: None,
            hsm_checkpoint: Default::default(),
            binary: None,
            version: "0.1.0".into(),
        }
    }

    #[test]
    fn progress_reads_as_sealed_two_of_three() {
        let mut status = report(AuthorityState::Unlocking);
        status.session = Some(QuorumSessionReport {
            id: "abcd".into(),
            expires: 1_100,
            left: 100,
        });
        status.accepted = vec![
            AcceptedShare {
                index: 1,
                holder: "alice".into(),
            },
            AcceptedShare {
                index: 4,
                holder: "dora".into(),
            },
        ];
        let text = describe(&status);
        assert_eq!(
            text,
            "state     sealed, 2 of 3\n\
             set       5eed, epoch 1, 3 of 5 holders\n\
             session   abcd, 100 s left\n\
             accepted  1 alice, 4 dora\n\
             hsm       ready\n\
             audit     7 entries, ready\n\
             version   0.1.0\n"
        );
    }

    #[test]
    fn drills_are_shown_and_an_overdue_one_changes_no_exit_code() {
        let mut status = report(AuthorityState::Unlocked);
        let drill = |kind: &str, last, overdue| DrillStatus {
            kind: kind.to_owned(),
            set: "5eed".to_owned(),
            last,
            due: Some(1_795_200_480),
            overdue,
        };
        status.drills = vec![
            drill("unlock", Some(1_795_200_479), false),
            drill("domain", None, true),
        ];
        status.drilling = Some(OpenDrillReport {
            session: QuorumSessionReport {
                id: "abcd".into(),
                expires: 1_100,
                left: 100,
            },
            accepted: Vec::new(),
        });
        let text = describe(&status);
        assert!(
            text.contains(
                "drill     open, 0 of 3 shares, 100 s left\n\
                 drill     unlock set: last 2026-11-20T18:47:59Z - next by 2026-11-20T18:48:00Z\n\
                 drill     recovery quorum: none yet - next by 2026-11-20T18:48:00Z OVERDUE\n"
            ),
            "{text}"
        );
        assert!(ensure_dta_healthy(&status, "").is_ok());
    }

    #[test]
    fn a_blocked_log_comes_before_an_absent_hsm_and_that_before_the_seal() {
        let mut status = report(AuthorityState::Sealed);
        let said =
            |status: &StatusReport| format!("{:?}", ensure_dta_healthy(status, "").unwrap_err());
        assert!(said(&status).contains("Sealed"));
        status.hsm = HsmState::Unavailable;
        assert!(said(&status).contains("Hsm"));
        status.audit.state = AuditLogState::Blocked;
        assert!(said(&status).contains("AuditBlocked"));
        assert!(ensure_dta_healthy(&report(AuthorityState::Unlocked), "").is_ok());
    }

    #[test]
    fn what_is_wrong_with_hsm_and_log_is_said() {
        let mut status = report(AuthorityState::Unlocked);
        status.hsm = HsmState::Unavailable;
        status.hsm_reason = Some("the token refused the PIN".into());
        status.audit.state = AuditLogState::Blocked;
        status.audit.reason = Some("disk-full".into());
        let text = describe(&status);
        assert!(
            text.contains("hsm       unavailable: the token refused the PIN\n"),
            "{text}"
        );
        assert!(
            text.contains("audit     7 entries, blocked: disk-full\n"),
            "{text}"
        );
    }
}
