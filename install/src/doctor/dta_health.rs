//! The one judgement of a running D-TA's health. `dta doctor` prints every fault, and `dta status` ends with the first.

use base::degraded::FindingLevel;
use base::plural::pluralise;
use base::{Error, ExitKind, Result};
use operator_protocol::operator::{
    AuthorityState, HsmHealth, HsmState, NotIssuingReason, StatusReport,
};
use server_support::proxy_link::clock_warning;

use super::DoctorTopic;
use super::degraded::authority_topic;
use super::recoverability::drill_remedy;

pub(super) struct DtaFault {
    pub(super) level: FindingLevel,
    pub(super) topic: DoctorTopic,
    pub(super) what: String,
    pub(super) remedy: String,
    /// The exit code of `dta status`. `None` for a fault that affects neither issuing nor the next unlock.
    exit: Option<ExitKind>,
}

/// Fails with the most urgent fault that affects issuing or the next unlock. `instance`, such as ` east`, names the D-TA
/// in a suggested command.
pub fn ensure_dta_healthy(report: &StatusReport, instance: &str) -> Result {
    for fault in judge(report, FindingLevel::Fail, instance) {
        if let Some(exit) = fault.exit {
            return Err(Error::new(exit, fault.what).remedy_is(fault.remedy));
        }
    }
    Ok(())
}

/// All faults, the most urgent first. Only the caller knows whether a sealed D-TA is new, or has an outage.
pub(super) fn judge(
    report: &StatusReport,
    level_if_sealed: FindingLevel,
    instance: &str,
) -> Vec<DtaFault> {
    let mut faults = Vec::new();
    let not_issuing = report.not_issuing_reason();

    if let Some(blocked) = not_issuing.filter(|it| *it != NotIssuingReason::Sealed) {
        // The HSM signs the checkpoints.
        let of_hsm = report.hsm_remedy.as_deref();
        let of_hsm = of_hsm.filter(|_| blocked == NotIssuingReason::Unsigned);
        faults.push(DtaFault {
            level: FindingLevel::Fail,
            topic: DoctorTopic::Service,
            what: format!("{}, so nothing is issued", blocked.description()),
            remedy: of_hsm.unwrap_or(blocked.remedy()).to_owned(),
            exit: Some(match blocked {
                NotIssuingReason::HsmTaken => ExitKind::Hsm,
                _ => ExitKind::AuditBlocked,
            }),
        });
    }
    if report.hsm == HsmState::Unavailable {
        faults.push(unavailable_hsm(report));
    }

    let mut spares = report.spares();
    let degraded_exit = match report.state {
        // A sealed authority keeps its exit code, although an unlock is not the remedy.
        AuthorityState::Sealed | AuthorityState::Unlocking => ExitKind::Sealed,
        _ if spares.any(|spare| spare.state == HsmHealth::Unusable) => ExitKind::Hsm,
        AuthorityState::Unlocked => ExitKind::Refused,
    };
    faults.extend(report.degraded.iter().map(|condition| DtaFault {
        level: condition.level,
        topic: authority_topic(condition),
        what: condition.message(),
        remedy: condition.remedy.clone(),
        exit: (condition.level == FindingLevel::Fail).then_some(degraded_exit),
    }));

    if not_issuing == Some(NotIssuingReason::Sealed) {
        faults.push(sealed(report, level_if_sealed, instance));
    }
    faults.extend(report.clock_difference.map(|ahead| DtaFault {
        level: FindingLevel::Fail,
        topic: DoctorTopic::Clock,
        what: clock_warning(ahead),
        remedy: "correct the clock, then run `dta clock confirm`".to_owned(),
        exit: None,
    }));
    for drill in report.drills.iter().filter(|drill| drill.overdue) {
        faults.push(DtaFault {
            level: FindingLevel::Warn,
            topic: DoctorTopic::Backup,
            what: format!("the {}'s drill is overdue", drill.set_name()),
            remedy: drill_remedy(drill),
            exit: None,
        });
    }
    faults
}

fn unavailable_hsm(report: &StatusReport) -> DtaFault {
    let mut what = match report.must_keep_running {
        true => "the authority is issuing, but could not be unlocked again".to_owned(),
        false => "the HSM is unavailable".to_owned(),
    };
    if let Some(reason) = &report.hsm_reason {
        what += &format!(": {reason}");
    }

    let usual = "check `dta hsm` and its token; the authority reconnects automatically";
    DtaFault {
        level: FindingLevel::Fail,
        topic: DoctorTopic::Hsm,
        what,
        remedy: report.hsm_remedy.as_deref().unwrap_or(usual).to_owned(),
        exit: Some(ExitKind::Hsm),
    }
}

fn sealed(report: &StatusReport, level: FindingLevel, instance: &str) -> DtaFault {
    let (what, remedy) = match usize::from(report.set.m).saturating_sub(report.accepted.len()) {
        0 => (
            "the authority has enough shares, but its last unlock has failed",
            format!(
                "fix the cause, which the authority's log has, and repeat `dta unlock{instance}` with any holder, or \
                 `dta unlock{instance} --remote-holders`"
            ),
        ),
        missing => (
            NotIssuingReason::Sealed.description(),
            format!(
                "have {missing} more of the {} run `dta unlock{instance}` here, or ask them with \
                 `dta unlock{instance} --remote-holders`{}",
                pluralise(report.set.n, "holder"),
                report.practice_restore_caveat()
            ),
        ),
    };

    DtaFault {
        level,
        topic: DoctorTopic::Service,
        what: what.to_owned(),
        remedy,
        exit: Some(ExitKind::Sealed),
    }
}
