//! Whether the master secrets would outlive this machine, any one HSM and any one share.

use cli_support::{Instance, InstanceKind};
use operator_protocol::operator::{DrillStatus, HsmState, StatusReport};

use super::{DoctorTopic, FindingLevel, InstanceChecker, with_timeout};
use crate::backup::restore_prerequisites::{self, RestorePrerequisites};
use crate::hsms::CurrentHsm;

const TOPIC: DoctorTopic = DoctorTopic::Kept;

impl InstanceChecker<'_> {
    /// Checks that all that a restore needs is kept elsewhere. Must run after the check of the HSM.
    pub(super) fn check_recoverability(&mut self) {
        let Some(instance) = self.instance() else {
            return;
        };

        let asked = instance.clone();
        // The checks of the service and of the backup folder say why there is no list.
        let Some(list) = with_timeout(move || RestorePrerequisites::load(&asked)).flatten() else {
            return;
        };

        let status = match &list.status {
            // The authority has already reported how to rescue it, and a restart would make that impossible.
            Some(status) if status.must_keep_running => return,
            Some(status) if status.hsm == HsmState::Ready => status,
            None if !self.has_hsm_failed() => return,
            _ => return self.record_hsm_recovery_options(&list),
        };

        let before = self.findings.len();
        self.check_risks(&instance, &list, status);
        if list.is_trial() {
            self.findings.truncate(before + 1);
        }
        if self.findings.len() > before {
            return;
        }

        let what = if list.has_drilled_domain_set() {
            "the unlock holders and the recovery quorum have passed a drill, so a lost HSM can be replaced"
        } else if list.hsms.len() > 1 {
            "you have confirmed that everything needed to restore each HSM is kept off-site"
        } else if !list.hsms.iter().any(CurrentHsm::can_be_backed_up) {
            "you have confirmed that the PIN is kept off-site, and the recovery quorum can replace the HSM"
        } else {
            "you have confirmed that the seal key and the PIN are kept off-site"
        };
        self.record_ok(TOPIC, what);
    }

    fn has_hsm_failed(&self) -> bool {
        let mut findings = self.findings.iter();
        findings.any(|one| one.topic == DoctorTopic::Hsm && one.level == FindingLevel::Fail)
    }

    /// Warns of each way in which a single loss could still cost the master secrets.
    fn check_risks(
        &mut self,
        instance: &Instance,
        list: &RestorePrerequisites,
        status: &StatusReport,
    ) {
        if let Some(hsm) = list.irreplaceable_hsm() {
            let (what, remedy) = restore_prerequisites::no_backup_warning(hsm);
            self.warn(TOPIC, what, remedy);
        }
        self.check_recorded_items(instance, list);

        // The initial key ceremony or a reshare may have used the shares on this machine. A new recovery quorum is reported as
        // overdue.
        match status.drills.iter().find(|drill| drill.kind == "unlock") {
            Some(drill) if drill.last.is_some() => {}
            Some(drill) => self.warn(
                TOPIC,
                "no drill has verified the holders' own copies of the unlock shares",
                drill_remedy(drill),
            ),
            None => self.warn(
                TOPIC,
                "cannot tell whether the holders have passed a drill",
                "upgrade the authority to this release (docs/guide/operations/upgrade.md)",
            ),
        }

        let n = status.set.n;
        if status.set.m == n && list.manifest.domain.is_none() {
            let what = format!(
                "the D-TA needs {n} of {n} shares and has no recovery quorum, so losing one share would \
                 lose every master secret"
            );
            let remedy = "add holders with `dta reshare --add FILE`, or add a recovery quorum (docs/guide/ceremonies/reshare.md)";
            self.warn(TOPIC, what, remedy);
        }
    }

    /// One warning for each item without a record. A trial gets one for all of them.
    fn check_recorded_items(&mut self, instance: &Instance, list: &RestorePrerequisites) {
        let folder = instance.backup_folder(InstanceKind::Dta).read_dir();
        if folder.is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied) {
            let what = "cannot tell which items are kept off-site";
            return self.record_needs_root(TOPIC, what);
        }

        let missing = list.missing();
        let per_warning = if list.is_trial() { usize::MAX } else { 1 };
        for items in missing.chunks(per_warning) {
            let things =
                Vec::from_iter(items.iter().map(|item| item.description.as_str())).join("; ");
            let command = restore_prerequisites::record_command(instance, items);
            let what = format!("no off-site copy is recorded for {things}");
            let remedy = format!(
                "keep a copy off this machine (docs/guide/operations/backup.md), then run `{command}`"
            );
            self.warn(TOPIC, what, remedy);
        }
    }

    /// The ways to recover from a dead HSM. A reshare is not one of them: without the HSM's node key, holders cannot tell
    /// the authority from an impostor.
    fn record_hsm_recovery_options(&mut self, list: &RestorePrerequisites) {
        let manifest = &list.manifest;
        let mut ways = Vec::new();

        if manifest.hsm_keys.len() > 1 {
            let serials = Vec::from_iter(manifest.hsm_keys.iter().map(|key| key.hsm.to_string()));
            ways.push(format!(
                "use another of the HSMs {} (docs/reference/ceremonies/hsms.md)",
                serials.join(", ")
            ));
        }
        if let Some(CurrentHsm { key, .. }) = list.hsms.iter().find(|hsm| hsm.can_be_backed_up()) {
            ways.push(format!(
                "restore an HSM backup that contains the seal key {}; on a different device, also set \
                 `replaces_serial` (docs/reference/hsm.md)",
                key.key_label
            ));
        }
        if manifest.domain.is_some() {
            ways.push(
                "have the recovery quorum recover the D-TA with `dta restore FOLDER --new-hsm` \
                 (docs/guide/operations/restore.md)"
                    .to_owned(),
            );
        }

        if ways.is_empty() {
            let what = "this HSM has no backup and the D-TA has no recovery quorum, so the HSM cannot be replaced";
            let remedy =
                "get this same HSM working again. If the authority is unlocked, keep it running";
            return self.warn(TOPIC, what, remedy);
        }

        let what = "if the HSM is lost permanently, only these options remain";
        self.warn(TOPIC, what, ways.join("; or "));
    }
}

/// The remedy for a set that needs a drill.
pub(super) fn drill_remedy(drill: &DrillStatus) -> String {
    let how = if drill.kind == "domain" {
        "on their own offline machine with `dta ceremony drill --domain --backup FILE --out REPORT`, then run `dta \
         ceremony drill --record REPORT` here"
    } else {
        "with `dta ceremony drill --backup FILE`, or by email with `dta ceremony drill --remote-holders`"
    };
    format!("have the holders decrypt a backup {how} (docs/guide/ceremonies/unlocking.md)")
}
