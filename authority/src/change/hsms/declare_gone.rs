//! `dta hsm gone`: gives up an HSM that was unreachable when it was removed and will never return.
//!
//! That HSM's seal keys stay pending destruction, and the authority cannot confirm destruction on a burnt or crushed
//! HSM. An operator declares it instead. A declaration is not a destruction, so it has its own log event, which records
//! who made it and where the HSM was looked for.
//!
//! The authority first tries the HSM once more. If it answers, now or later, its keys are destroyed. If it is unclear
//! whether the HSM is there, the declaration is refused.
//!
//! One HSM can be declared gone before its removal: a dead spare that holds up the reshare which replaces a lost seal key.

use std::path::Path;

use audit::{AuditEvent, OperatorIdentity};
use operator_protocol::operator::HsmGoneReply;
use wire::{Problem, ProblemType};

use crate::change::conflict;
use crate::change::retire_seal_keys::{KeyRetirementOutcome, is_seal_key_lost};
use crate::controller::{Controller, ControllerState};
use crate::hsm::other_hsms::ManifestHsm;
use crate::hsm::token::with_remedy;
use crate::hsm::verified_token::VerifiedToken;

impl Controller {
    /// Gives up the seal keys that are pending destruction on the removed HSM with this serial number, or destroys them
    /// if it answers. `socket` is one more place to look for it.
    ///
    /// # Errors
    /// If the HSM still belongs to the D-TA, has no keys pending destruction, or may still be there. Also if the HSM in
    /// use or the log fails.
    pub(super) fn declare_hsm_gone(
        &self,
        controller: &mut ControllerState,
        (serial, socket): (&str, Option<&Path>),
        operator: OperatorIdentity,
    ) -> Result<HsmGoneReply, Problem> {
        if let Some(member) = find_hsm_by_serial(serial, controller) {
            return self.declare_spare_gone(controller, member, socket, operator);
        }

        // An HSM added back within the same epoch gets a seal key with the label of the key that is pending
        // destruction.
        controller.ensure_no_open_change()?;
        controller.ensure_manifest_settled()?;
        let chain = controller.state.chain();
        if self.pending_destruction_on(serial).is_empty() {
            let detail = format!("no seal key on HSM {serial} is waiting to be destroyed");
            let remedy =
                "`dta status` lists the seal keys that are still to be destroyed, with their HSMs";
            let problem = Problem::new(ProblemType::NotFound, detail);
            return Err(with_remedy(problem, Some(remedy)));
        }

        // The HSM in use must agree with the disk, so that a rolled-back disk can neither destroy nor give up keys.
        self.shared.owner.ensure_not_taken(chain)?;
        let hsms = self.shared.other_hsms.with_socket(socket);
        let mut retired = KeyRetirementOutcome::default();
        self.retire_removed(&hsms, &controller.state, &mut retired);

        let left = self.pending_destruction_on(serial);
        let mut tried = Vec::new();
        for member in &left {
            tried = hsms
                .confirm_absent(member)
                .map_err(|found| found.problem())?;
        }

        let keys: Vec<_> = left
            .iter()
            .map(|member| member.key.key_label.to_string())
            .collect();
        if !keys.is_empty() {
            self.log(AuditEvent::HsmDeclaredGone {
                hsm: serial.to_owned(),
                keys: keys.clone(),
                tried: tried.clone(),
                operator,
            })?;
            tracing::warn!(
                hsm = serial,
                operator = operator.uid,
                "declared a removed HSM gone"
            );
        }

        Ok(HsmGoneReply {
            hsm: serial.to_owned(),
            given_up: keys,
            tried,
            destroyed: retired.destroyed,
        })
    }

    /// Lets the holders remove a spare HSM although the one in use has lost its seal key. The spare's key is then
    /// pending destruction.
    fn declare_spare_gone(
        &self,
        controller: &mut ControllerState,
        spare: ManifestHsm,
        socket: Option<&Path>,
        operator: OperatorIdentity,
    ) -> Result<HsmGoneReply, Problem> {
        let hsm = spare.key.hsm.to_string();
        let in_use = self.shared.owner.verify_in_use(controller.state.chain());
        let holds_up_rescue = in_use.is_ok_and(|token| {
            *token.serial() != spare.key.hsm
                && is_seal_key_lost(&token.decrypt_stored_wrap(&controller.state), controller)
        });
        if !holds_up_rescue {
            let detail = format!("HSM {hsm} belongs to this D-TA");
            let remedy =
                "remove it with `dta hsm remove` first; the HSM need not be reachable for that";
            return Err(conflict(detail, Some(remedy)));
        }

        let tried = self.confirm_dead(&spare, socket)?;
        self.log(AuditEvent::HsmDeclaredGone {
            hsm: hsm.clone(),
            keys: Vec::new(),
            tried: tried.clone(),
            operator,
        })?;
        controller.dead_spares.push(spare.key);

        Ok(HsmGoneReply {
            hsm,
            given_up: Vec::new(),
            tried,
            destroyed: Vec::new(),
        })
    }

    /// Refuses to remove what may be the only HSM that opens the state. Either the HSM in use opens it, or the HSM `serial`
    /// was declared gone and still does not answer.
    pub(super) fn check_removable(
        &self,
        controller: &ControllerState,
        in_use: &VerifiedToken<'_>,
        serial: &str,
        socket: Option<&Path>,
    ) -> Result<(), Problem> {
        let opened = in_use.decrypt_stored_wrap(&controller.state);
        match find_hsm_by_serial(serial, controller) {
            Some(spare)
                if controller.dead_spares.contains(&spare.key)
                    && is_seal_key_lost(&opened, controller) =>
            {
                self.confirm_dead(&spare, socket).map(drop)
            }
            _ => opened.map(drop).map_err(Problem::from),
        }
    }

    /// Looks for a spare HSM's seal key behind every socket, and returns what is there instead.
    fn confirm_dead(
        &self,
        spare: &ManifestHsm,
        socket: Option<&Path>,
    ) -> Result<Vec<String>, Problem> {
        let remedy = "if that HSM works, keep it, because it may have the last seal key. If the HSM has failed permanently, stop its `dta hsm`";
        let tried = self
            .shared
            .other_hsms
            .with_socket(socket)
            .confirm_absent(spare);
        tried.map_err(|found| conflict(found, Some(remedy)))
    }

    fn pending_destruction_on(&self, serial: &str) -> Vec<ManifestHsm> {
        let mut to_destroy = self.shared.status.keys_pending_destruction();
        to_destroy.retain(|member| member.key.hsm.as_str() == serial);
        to_destroy
    }
}

/// The current manifest's HSM with this serial number.
fn find_hsm_by_serial(serial: &str, controller: &ControllerState) -> Option<ManifestHsm> {
    let mut members = ManifestHsm::all(controller.state.chain()).into_iter();
    members.find(|member| member.key.hsm.as_str() == serial)
}
