//! Starts a reshare: deals a new set, makes a seal key for it, and extends the key history.

use audit::OperatorIdentity;
use getrandom::SysRng;
use getrandom::rand_core::UnwrapErr;
use hsm_client::{HsmError, SealKey};
use operator_protocol::change;
use operator_protocol::change::reshare::{ReshareDealing, UnpinnedManifestFields, steps};
use operator_protocol::operator::ReshareReply;
use operator_protocol::plan::CeremonyPlan;
use quorum::{AuthorityId, Endorsement, HsmKey, KeyHistory, ManifestChain, Name};
use state::{HsmSecret, SealContext, SealingKey, history_wraps, seal_key_label};
use wire::{Problem, ProblemType};

use super::{OpenReshare, UnloggedEvents, lock_memory_problem, opened_event, refusal};
use crate::change::approval::{ApprovedChange, describe_token};
use crate::change::retire_seal_keys::KEPT_KEY;
use crate::change::{OpenChange, conflict, history_problem, internal};
use crate::controller::{Controller, ControllerState, now};
use crate::hsm::other_hsms::ManifestHsm;
use crate::hsm::token::HsmTokenError;
use crate::hsm::verified_token::VerifiedToken;

impl Controller {
    pub(super) fn open_reshare(
        &self,
        controller: &mut ControllerState,
        approved_change: ApprovedChange<CeremonyPlan>,
        operator: OperatorIdentity,
    ) -> Result<ReshareReply, Problem> {
        // Clean up any earlier reshare first, because the token's note can name only one pending key.
        let mut retired = self.retire_keys(controller);
        if let Some(problem) = retired.failures.pop() {
            return Err(problem);
        }

        // The commit would destroy that key, and no history has its epoch.
        if retired.has_kept_key && approved_change.plan.forget_backups_before.is_none() {
            return Err(conflict(KEPT_KEY, None));
        }

        let opened = self.prepare_reshare(controller, approved_change);
        let opened = opened.and_then(|open_reshare| {
            self.log(opened_event(&open_reshare, operator))?;

            // With the request, the new seal key decrypts everything. After a crash, this entry leads to that key.
            self.shared.checkpointer.ensure_log_signed()?;
            Ok(open_reshare)
        });

        match opened {
            Ok(open_reshare) => {
                let reply = open_reshare.describe();
                controller.change = Some(OpenChange::Reshare(Box::new(open_reshare)));
                tracing::info!("reshare: opened");
                Ok(reply)
            }
            Err(problem) => {
                // The failed attempt may have left its new seal key on some of the HSMs.
                self.retire_keys(controller);
                Err(problem)
            }
        }
    }

    /// Deals the set, generates a seal key on each HSM, and writes the manifest.
    fn prepare_reshare(
        &self,
        controller: &ControllerState,
        mut approved_change: ApprovedChange<CeremonyPlan>,
    ) -> Result<OpenReshare, Problem> {
        let chain = controller.state.chain();
        let plan = approved_change.plan.clone();
        let hsm = |error| HsmTokenError::Hsm(error).problem();
        let hsms = self.verify_all_hsms(chain)?;
        if hsms
            .iter()
            .all(|(key, _)| plan.token.serial != key.hsm.as_str())
        {
            let detail = "the plan names a token that does not belong to this D-TA";
            return Err(Problem::new(ProblemType::Conflict, detail));
        }

        let mut tokens = Vec::new();
        for (key, token) in &hsms {
            // A transcript names each HSM as the manifest does, but a replacement device may have another label.
            let mut described = describe_token(token.client())?;
            described.label = key.token_label.to_string();
            approved_change.record_step(change::steps::token(&described))?;
            tokens.push(described);
        }

        let dealing = ReshareDealing::deal(
            &plan,
            &approved_change.approved,
            chain,
            &mut UnwrapErr(SysRng),
        )
        .map_err(|error| refusal(&error))?;
        let set_id = dealing.set_id();
        let epoch = dealing.epoch();
        approved_change.record_step(steps::deal(&plan, set_id, epoch))?;
        let context = SealContext {
            authority: chain.authority_id(),
            set_id,
            epoch,
        };
        let session = self.open_change_session(controller, &approved_change)?;

        let label = &seal_key_label(set_id, epoch);
        self.shared.status.record_newest_key(label);

        // Otherwise this reshare's own key would look like a sign that another machine has taken the token.
        self.shared.owner.ignore_seal_key(label.as_str());
        let mut keys = Vec::new();
        for (old, token) in &hsms {
            let key = generate_seal_key(token, chain.authority_id(), old, label).map_err(hsm)?;
            approved_change.record_step(steps::seal_key(
                key.seal.mechanism(),
                &key.key_label,
                &key.hsm,
            ))?;
            keys.push(key);
        }

        // A new `k_hsm`, so that a copy of the old one is useless in the new epoch.
        let k_hsm = HsmSecret::random().map_err(internal)?;
        let wrap = |(key, (_, token)): (&HsmKey, &(HsmKey, VerifiedToken<'_>))| {
            token.wrap(key, &context, &k_hsm).map_err(hsm)
        };
        let wraps: Vec<_> = keys.iter().zip(&hsms).map(wrap).collect::<Result<_, _>>()?;
        approved_change.record_step(steps::k_hsm())?;

        let manifest = dealing.complete_manifest(UnpinnedManifestFields {
            hsm_keys: keys,
            check_value: k_hsm.check_value(&set_id, epoch),
            created: now()?,
        });

        // All of this comes from memory, so it works even if the old seal key is lost.
        let unlocked = controller.phase.ensure_unlocked()?;
        let next_key = SealingKey::derive(&k_hsm, &dealing.k_quorum(), context)
            .map_err(lock_memory_problem)?;
        let stored = controller
            .state
            .earlier_keys()
            .filter(|_| plan.forget_backups_before.is_none());
        let endorsement =
            Endorsement::sign(&unlocked.unlock_secret.to_secret(), &manifest).map_err(internal)?;
        let history = KeyHistory {
            earlier_keys: unlocked
                .key
                .extend_history(stored, Some(&next_key))
                .map_err(history_problem)?,
            endorsement: Some(
                k_hsm
                    .seal_endorsement(&manifest, &endorsement)
                    .map_err(internal)?,
            ),
            wraps: history_wraps(&manifest, &wraps),
        };

        let reshare = dealing.propose(manifest, Some(history), session, |bytes| {
            self.sign_as_node(bytes)
        })?;
        let next = reshare.manifest().hash();
        let current = chain.current().hash();
        approved_change.record_step(change::steps::manifest(next, current))?;

        let shares = reshare
            .encrypted_shares()
            .map_err(|error| refusal(&error))?;
        Ok(OpenReshare {
            approved_change,
            protocol: reshare,
            shares,
            tokens,
            unlogged: UnloggedEvents::default(),
            wraps,
        })
    }

    /// Every HSM of the manifest, in order. Each must prove its identity and belong to this machine. Its seal key may be
    /// lost, because a reshare takes the secrets from memory.
    pub(super) fn verify_all_hsms(
        &self,
        chain: &ManifestChain,
    ) -> Result<Vec<(HsmKey, VerifiedToken<'_>)>, Problem> {
        let mut in_use = Some(self.shared.owner.verify_in_use(chain)?);
        let reach = |member: &ManifestHsm| -> Result<_, Problem> {
            let token = match in_use.take_if(|token| *token.serial() == member.key.hsm) {
                Some(token) => token,
                None => self.verify_other_hsm(&self.shared.other_hsms, member, chain)?,
            };
            Ok((member.key.clone(), token))
        };
        ManifestHsm::all(chain).iter().map(reach).collect()
    }
}

/// Makes the seal key that succeeds `old`. The new key is noted on the token first, so that the authority destroys it
/// if the reshare fails.
fn generate_seal_key(
    token: &VerifiedToken<'_>,
    authority: AuthorityId,
    old: &HsmKey,
    label: &Name,
) -> Result<HsmKey, HsmError> {
    token.record_pending_key(authority, Some(label.clone()))?;
    tracing::info!(hsm = %old.hsm, "reshare: the new seal key is noted");

    let seal = SealKey::generate(token.client(), label.as_str(), old.seal.mechanism())?;
    tracing::info!(hsm = %old.hsm, "reshare: the new seal key is made");
    Ok(HsmKey {
        key_label: label.clone(),
        seal,
        ..old.clone()
    })
}
