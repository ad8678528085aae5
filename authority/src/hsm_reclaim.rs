//! `dta hsm reclaim`: root takes the HSMs back for this machine, after another machine has taken them.
//!
//! This machine must still have the secrets: either its authority is unlocked, or it is stopped and its state still opens.
//! The reclaim is logged first, so that the new checkpoint covers an entry that the other machine lacks. After an
//! interruption, root runs the command again.

use std::sync::Arc;

use audit::{AuditEvent, AuditLog, OperatorIdentity};
use base::error::conflict;
use base::{Error, ExitKind};
use hsm_client::HsmTimeouts;
use operator_protocol::log_names::{AUDIT_DIR, verifier_for_all_nodes};
use operator_protocol::operator::HsmOwnershipReclaimReply;
use quorum::ManifestChain;
use state::{StateDir, checkpoint_label};
use wire::Problem;

use crate::config::Config;
use crate::controller::{Controller, ControllerState};
use crate::hsm::node::ThisNode;
use crate::hsm::other_hsms::{ManifestHsm, OtherHsms};
use crate::hsm::ownership::HsmOwner;
use crate::hsm::token::{HsmTokenError, NodeHsm, read_object, with_remedy};
use crate::hsm::verified_token::{IdentifiedToken, decrypt_stored_wrap};
use crate::startup::{
    AuthorityStartError, compare_registry, ensure_manifest_not_rolled_back, log_options,
};

impl Controller {
    pub(crate) fn reclaim(
        &self,
        controller: &mut ControllerState,
        operator: OperatorIdentity,
    ) -> Result<HsmOwnershipReclaimReply, Problem> {
        controller.phase.ensure_unlocked().map_err(|problem| {
            with_remedy(
                problem,
                Some("stop the sealed authority, and run the same command again"),
            )
        })?;

        // The other machine may have destroyed the keys that were made for an open change.
        controller.ensure_no_open_change()?;
        controller.ensure_manifest_settled()?;

        let shared = &self.shared;
        let chain = controller.state.chain();
        let tokens = ReclaimableTokens::identify(&shared.owner, &shared.other_hsms, chain)?;

        // Log and sign first, so that the tokens' new checkpoint covers an entry that the other machine lacks.
        self.log(tokens.event(operator))?;
        shared.checkpointer.ensure_log_signed()?;

        let pause = shared.checkpointer.pause_storing();
        let reclaimed = tokens.take_ownership(&shared.owner, chain)?;
        shared.owner.begin_tenure();
        drop(pause);

        // The status may still report a write that was refused while the token was taken.
        shared.checkpointer.store_now();
        Ok(reclaimed)
    }
}

/// Reclaims the HSMs of an authority that is not running.
///
/// # Errors
/// If the state is older than its own log, or does not open on the HSM in use.
pub fn reclaim_stopped(
    config: &Config,
    operator: OperatorIdentity,
) -> base::Result<HsmOwnershipReclaimReply> {
    let mut state = StateDir::open(&config.state_dir).map_err(AuthorityStartError::from)?;
    let chain = &state.chain().clone();
    let node = ThisNode::from_chain(chain);
    let signer = NodeHsm::new(&config.hsm_socket, &node);
    node.identify(signer.client())?;

    let directory = config.state_dir.join(AUDIT_DIR);
    let opened = AuditLog::open(
        &directory,
        &verifier_for_all_nodes(chain, &node),
        log_options(config),
    );
    let (log, recovered) = opened.map_err(AuthorityStartError::from)?;

    // A reclaim overwrites the tokens' anchors, so only the log is left to reveal a rolled-back state.
    let restore = log.pending_restore(&recovered)?;
    compare_registry(&mut state, &recovered, restore)?;
    ensure_manifest_not_rolled_back(chain, &recovered)?;
    if restore.is_some() {
        let what = "this machine was restored, and cannot claim an HSM before its first unlock";
        return Err(conflict(what).remedy_is(
            "if every other machine of this D-TA is permanently shut down, have the holders unlock this machine",
        ));
    }

    let log = Arc::new(log);
    let owner = HsmOwner::new(&config.hsm_socket, &node, &log);
    owner.allow_writes();
    let others = OtherHsms::new(&config.other_hsm_sockets);
    let tokens =
        ReclaimableTokens::identify(&owner, &others, chain).map_err(AuthorityStartError::from)?;

    // If the other machine has reshared, this state no longer opens, and a reclaim would lock out the only state that
    // does.
    let in_use = &tokens.identified[0];
    decrypt_stored_wrap(in_use.client(), in_use.serial(), &state).map_err(decryption_failure)?;

    log.report_unsigned()?;
    log.append_blocking(tokens.event(operator))?;
    log.checkpoint(|head| signer.sign(head))?;
    Ok(tokens
        .take_ownership(&owner, chain)
        .map_err(AuthorityStartError::from)?)
}

fn decryption_failure(error: HsmTokenError) -> Error {
    if !matches!(error, HsmTokenError::SealKeyLost(_)) {
        return AuthorityStartError::from(error).into();
    }
    Error::new(ExitKind::Hsm, "the HSM cannot decrypt this machine's state, so nothing was changed")
        .because(error)
        .remedy_is("keep the other machine and its new shares, because it may have the only state that can still be decrypted \
            (docs/reference/operations/troubleshooting.md)")
}

/// The HSMs of the current manifest.
struct ReclaimableTokens {
    /// The HSMs that have proved who they are. The one in use is the first.
    identified: Vec<IdentifiedToken>,
    /// Why each of the others cannot be used.
    failures: Vec<String>,
}

impl ReclaimableTokens {
    fn identify(
        owner: &HsmOwner,
        others: &OtherHsms,
        chain: &ManifestChain,
    ) -> Result<Self, HsmTokenError> {
        let mut identified = vec![owner.identify_in_use(chain, HsmTimeouts::default())?];
        let mut failures = Vec::new();

        for member in ManifestHsm::all(chain) {
            if member.key.hsm == *identified[0].serial() {
                continue;
            }
            match others.find(&member) {
                Ok(token) => identified.push(token),
                Err(error) => failures.push(error.to_string()),
            }
        }

        // Read what the tokens hold now, and not what a library has cached.
        for token in &identified {
            token.client().refresh()?;
        }
        Ok(Self {
            identified,
            failures,
        })
    }

    fn serials(&self) -> Vec<String> {
        self.identified
            .iter()
            .map(|token| token.serial().to_string())
            .collect()
    }

    fn event(&self, operator: OperatorIdentity) -> AuditEvent {
        AuditEvent::HsmReclaimed {
            hsms: self.serials(),
            operator,
        }
    }

    fn take_ownership(
        self,
        owner: &HsmOwner,
        chain: &ManifestChain,
    ) -> Result<HsmOwnershipReclaimReply, HsmTokenError> {
        let hsms = self.serials();
        let mut hsm_checkpoints = Vec::new();
        for token in &self.identified {
            hsm_checkpoints.extend(read_object(
                token.client(),
                &checkpoint_label(&chain.authority_id()),
            )?);
        }

        for token in self.identified {
            token.take_ownership(owner, chain, &hsm_checkpoints)?;
        }
        Ok(HsmOwnershipReclaimReply {
            hsms,
            left: self.failures,
        })
    }
}
