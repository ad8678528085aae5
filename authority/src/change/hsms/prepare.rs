//! Starts a change of HSMs: makes keys on a new token, writes the manifest, and opens
//! the session for signing it.

use std::path::PathBuf;

use audit::OperatorIdentity;
use base::Hex;
use hsm_client::capability_check::HsmCapabilityReport;
use hsm_client::{HsmClient, HsmNodeKeyAlgorithm, HsmTimeouts, PinnedHsmConnection, SealKey};
use operator_protocol::change::hsms::{node_name, node_on_hsm, steps};
use operator_protocol::change::{self, SignedProposal};
use operator_protocol::plan::{HsmChangeKind, HsmChangePlan};
use operator_protocol::transcript::TranscriptHsmToken;
use quorum::{HsmKey, KeyHistory, Manifest, Name, NodeKey, NodeKeyAlgorithm, SignaturePurpose};
use state::{SealContext, history_wraps, seal_key_label};
use wire::{Problem, ProblemType};

use super::{HsmEndpoint, OpenHsmChange, hsm_problem};
use crate::change::approval::{ApprovedChange, describe_token};
use crate::change::retire_seal_keys::KeyRetirementOutcome;
use crate::change::signatures::{HolderSigningSession, SigningSubject};
use crate::change::{conflict, history_problem};
use crate::controller::{Controller, ControllerState, is_root, now};
use crate::hsm::token::{HsmTokenError, with_remedy};
use crate::hsm::verified_token::VerifiedToken;

/// An approved change, and the HSM that it is about.
struct HsmChangeInput {
    approved_change: ApprovedChange<HsmChangePlan>,
    endpoint: Option<HsmEndpoint>,
    operator: OperatorIdentity,
}

impl Controller {
    /// Prepares a change, up to the request to the holders. A failure leaves no key behind.
    pub(super) fn prepare_change(
        &self,
        controller: &mut ControllerState,
        mut approved_change: ApprovedChange<HsmChangePlan>,
        socket: Option<PathBuf>,
        operator: OperatorIdentity,
    ) -> Result<OpenHsmChange, Problem> {
        // Otherwise a live key might be mistaken for a leftover.
        controller.ensure_manifest_settled()?;
        let in_use = self.ensure_owns_all_hsms(controller.state.chain(), socket.as_deref())?;
        match approved_change.plan.change {
            // The commit needs `k_hsm` from the HSM in use, so fail before the holders are asked to sign.
            HsmChangeKind::Add => drop(in_use.decrypt_stored_wrap(&controller.state)?),
            HsmChangeKind::Remove => self.check_removable(
                controller,
                &in_use,
                &approved_change.plan.token.serial,
                socket.as_deref(),
            )?,
        }

        let endpoint = socket.map(|socket| connect_planned_hsm(socket, &mut approved_change));
        let (connection, endpoint) = endpoint.transpose()?.unzip();
        let input = HsmChangeInput {
            approved_change,
            endpoint,
            operator,
        };

        match input.approved_change.plan.change {
            HsmChangeKind::Add => self.prepare_addition(controller, input, connection, &in_use),
            HsmChangeKind::Remove => self.prepare_removal(controller, input, &in_use),
        }
    }

    /// Makes the keys on the new token and proposes a manifest that lists them.
    fn prepare_addition(
        &self,
        controller: &ControllerState,
        mut input: HsmChangeInput,
        connection: Option<PinnedHsmConnection>,
        in_use: &VerifiedToken<'_>,
    ) -> Result<OpenHsmChange, Problem> {
        let state = &controller.state;
        let chain = state.chain();
        let current = chain.current();

        let Some((connection, endpoint)) = connection.zip(input.endpoint.as_ref()) else {
            let problem = Problem::new(
                ProblemType::Malformed,
                "no socket was specified for the new HSM",
            );
            return Err(with_remedy(problem, Some("pass --hsm-socket")));
        };

        // The new HSM will receive `k_hsm`, so an operator must not add a software token that they run themselves.
        if !is_root(input.operator) && ![0, in_use.user()].contains(&endpoint.user) {
            return Err(untrusted_user_problem(endpoint));
        }

        let found = &endpoint.token;
        let serial: Name = parse_name(&found.serial)?;
        let token =
            VerifiedToken::for_new_hsm(connection, serial.clone(), &self.shared.owner, chain)
                .map_err(|error| token_in_use_problem(error, found))?;
        let client = token.client();

        // Wraps are looked up by serial number, so two HSMs must not share one.
        if current.hsm_keys.iter().any(|key| key.hsm == serial) {
            let detail = format!(
                "another token with the serial number {serial} already belongs to this D-TA"
            );
            let remedy = "if the new token's serial number is all zeros, assign a serial number with `token_serial` in its \
                hsm.toml. If you are adding the same device again after wiping it, run `dta hsm remove` first";
            return Err(conflict(detail, Some(remedy)));
        }

        let context = SealContext::from_chain(chain);
        let node = node_name(&chain.authority_id(), &serial).ok_or_else(|| {
            let detail = format!("the serial number {serial} is too long for a node's name");
            Problem::new(ProblemType::Conflict, detail)
        })?;
        let token_label = parse_name(&found.label)?;
        let key_label = seal_key_label(context.set_id, context.epoch);

        let info = client.token_info().map_err(hsm_problem)?;
        let mechanism =
            HsmCapabilityReport::check(client, &info, Some(input.approved_change.plan.token.seal))
                .verdict()
                .map_err(hsm_problem)?;

        // First destroy and log the HSM's keys that are pending destruction: it proves its identity with the node key
        // that is destroyed below.
        let hsms = self.shared.other_hsms.with_socket(Some(&endpoint.socket));
        let mut retired = KeyRetirementOutcome::default();
        self.retire_removed(&hsms, state, &mut retired);
        self.ensure_old_keys_destroyed(&serial, client, &retired)?;

        // Keys labelled for this D-TA and epoch, but in no manifest, are left over from an earlier attempt.
        for label in [&key_label, &node] {
            token.destroy(label, state)?;
        }

        let generate_keys = || -> Result<OpenHsmChange, Problem> {
            tracing::info!("hsm: making the new keys");
            let key = HsmKey {
                hsm: serial,
                token_label,
                key_label: key_label.clone(),
                seal: SealKey::generate(client, key_label.as_str(), mechanism)
                    .map_err(hsm_problem)?,
            };
            let public = client.create_node_key(node.as_str()).map_err(hsm_problem)?;
            let node_key = manifest_node_key(&node, &public)?;
            token.write_anchor(chain).map_err(hsm_problem)?;
            tracing::info!("hsm: the new keys are made");

            let step = steps::keys(&input.approved_change.plan, &key.key_label, &node);
            input.approved_change.record_step(step)?;
            let mut manifest = successor_manifest(current)?;
            manifest.hsm_keys.push(key.clone());
            manifest.node_keys.push(node_key.clone());
            self.propose(controller, input, (manifest, key.clone(), node_key), None)
        };

        // A key that stays opens and signs nothing, because no manifest lists it. The next attempt destroys it.
        generate_keys().inspect_err(|_| {
            for label in [&key_label, &node] {
                if let Err(error) = token.destroy(label, state) {
                    tracing::warn!(%error, key = %label, "could not destroy a key on an HSM that was not added");
                }
            }
        })
    }

    /// Refuses an HSM that still has keys pending destruction. Adding it replaces its node key, after which it could no
    /// longer be recognised.
    fn ensure_old_keys_destroyed(
        &self,
        serial: &Name,
        client: &HsmClient,
        retired: &KeyRetirementOutcome,
    ) -> Result<(), Problem> {
        let status = &self.shared.status;
        let left = status.undestroyed_keys().into_iter();
        for member in left.filter(|member| member.key.hsm == *serial) {
            let label = &member.key.key_label;
            // The HSM was declared gone, and has come back without that key.
            if status.is_declared_gone(&member)
                && !client
                    .seal_key_exists(label.as_str())
                    .map_err(hsm_problem)?
            {
                continue;
            }

            let why = retired.failures_on_removed.iter().map(Problem::detail);
            let why = why.collect::<Vec<_>>().join("; ");
            let detail =
                format!("seal key {label} on HSM {serial} has not been destroyed yet: {why}");
            let remedy = "fix the cause, destroy the key with `dta hsm remove --finish --hsm-socket SOCKET`, then add the HSM. \
                If its token was wiped, run `dta hsm gone SERIAL` instead";
            return Err(conflict(detail, Some(remedy)));
        }
        Ok(())
    }

    fn prepare_removal(
        &self,
        controller: &ControllerState,
        input: HsmChangeInput,
        in_use: &VerifiedToken<'_>,
    ) -> Result<OpenHsmChange, Problem> {
        let chain = controller.state.chain();
        let current = chain.current();
        let serial = &input.approved_change.plan.token.serial;
        let mut keys = current.hsm_keys.iter();
        let key = keys.find(|key| key.hsm.as_str() == serial).ok_or_else(|| {
            let problem = Problem::new(ProblemType::NotFound, format!("there is no HSM {serial}"));
            with_remedy(problem, Some("see `dta hsm list`"))
        })?;

        if key.hsm == *in_use.serial() {
            let detail = format!("HSM {serial} is the one in use");
            let remedy = "start the D-TA with another HSM first";
            return Err(conflict(detail, Some(remedy)));
        }

        let node = node_on_hsm(current, &key.hsm)
            .ok_or_else(|| Problem::new(ProblemType::Internal, "no node belongs to this HSM"))?;
        let mut manifest = successor_manifest(current)?;
        manifest.hsm_keys.retain(|other| other != key);
        manifest.node_keys.retain(|other| other != node);

        // A backup may have a wrap only for the HSM that leaves, so the holders save the wraps of the others.
        let unlocked = controller.phase.ensure_unlocked()?;
        let earlier_keys = unlocked
            .key
            .extend_history(controller.state.earlier_keys(), None);
        let history = KeyHistory {
            earlier_keys: earlier_keys.map_err(history_problem)?,
            endorsement: None,
            wraps: history_wraps(current, controller.state.wraps()),
        };
        self.propose(
            controller,
            input,
            (manifest, key.clone(), node.clone()),
            Some(history),
        )
    }

    /// Builds the request to the holders, signed by the node key.
    fn propose(
        &self,
        controller: &ControllerState,
        mut input: HsmChangeInput,
        (manifest, hsm, node): (Manifest, HsmKey, NodeKey),
        history: Option<KeyHistory>,
    ) -> Result<OpenHsmChange, Problem> {
        let approved_change = &mut input.approved_change;
        let session = self.open_change_session(controller, approved_change)?;
        let current = controller.state.chain().current().hash();
        approved_change.record_step(change::steps::manifest(manifest.hash(), current))?;

        let subject = SigningSubject {
            purpose: SignaturePurpose::MANIFEST,
            hash: Hex(*manifest.hash().as_bytes()),
            occasion: "change of HSMs",
            document: "proposed manifest",
        };
        // A change of HSMs keeps the set, so these are the current holders.
        let set = manifest.unlock.clone();

        let sign = |bytes: &[u8]| self.sign_as_node(bytes);
        let (proposal, node_signature) =
            SignedProposal::sign(manifest, history, approved_change.plan.hash, &session, sign)?;
        Ok(OpenHsmChange {
            approved_change: input.approved_change,
            proposal,
            node_signature,
            signatures: HolderSigningSession::new(session, set, subject),
            hsm,
            node,
            endpoint: input.endpoint,
            operator: input.operator,
        })
    }
}

/// Connects to the HSM behind `socket`, which must be the one that the plan names.
fn connect_planned_hsm(
    socket: PathBuf,
    approved_change: &mut ApprovedChange<HsmChangePlan>,
) -> Result<(PinnedHsmConnection, HsmEndpoint), Problem> {
    let connection =
        PinnedHsmConnection::connect(&socket, HsmTimeouts::default()).map_err(hsm_problem)?;
    let found = describe_token(connection.client())?;
    let planned = &approved_change.plan.token;
    if found.serial != planned.serial || found.label != planned.label {
        let detail = format!(
            "that socket leads to HSM {}, token {}, but the plan names {}, token {}",
            found.serial, found.label, planned.serial, planned.label
        );
        let remedy = "name the socket of the right `dta hsm`, or correct the plan";
        return Err(conflict(detail, Some(remedy)));
    }

    approved_change.record_step(change::steps::token(&found))?;

    let endpoint = HsmEndpoint {
        socket,
        token: found,
        user: connection.peer_uid(),
    };
    Ok((connection, endpoint))
}

/// Anybody can give a software token the label and the serial number that a plan names.
fn untrusted_user_problem(endpoint: &HsmEndpoint) -> Problem {
    let detail = format!(
        "the process on {} runs as user {}, who is neither root nor the user of the HSM in use",
        endpoint.socket.display(),
        endpoint.user
    );
    let remedy = "have root start that HSM as a `dta-hsm@` unit, or have root open this change";
    with_remedy(
        Problem::new(ProblemType::NotPermitted, detail),
        Some(remedy),
    )
}

/// Another machine's anchor or checkpoint on a new token means that this disk is stale, or that the token is that machine's.
fn token_in_use_problem(error: HsmTokenError, token: &TranscriptHsmToken) -> Problem {
    let what = match error {
        HsmTokenError::Anchor(_) => "anchor",
        HsmTokenError::Log(_) => "checkpoint",
        _ => return error.into(),
    };

    let detail = format!(
        "the {what} on HSM {}, token {}, does not match this disk: {error}",
        token.serial, token.label
    );
    conflict(
        detail,
        Some(
            "specify another token, and find out which machine of this D-TA has used the refused token. If this \
             machine used it before a restore, initialise the token again with its vendor's tool",
        ),
    )
}

fn successor_manifest(current: &Manifest) -> Result<Manifest, Problem> {
    Ok(Manifest {
        predecessor: Some(current.hash()),
        authorised_by: None,
        created: now()?,
        ..current.clone()
    })
}

fn manifest_node_key(node: &Name, public: &hsm_client::HsmNodeKey) -> Result<NodeKey, Problem> {
    let algorithm = match public.alg {
        HsmNodeKeyAlgorithm::Ed25519 => NodeKeyAlgorithm::Ed25519,
        HsmNodeKeyAlgorithm::EcdsaP256 => NodeKeyAlgorithm::EcdsaP256,
    };
    NodeKey::new(node.clone(), algorithm, public.public_key.clone())
        .map_err(|error| Problem::new(ProblemType::HsmUnavailable, error.to_string()))
}

fn parse_name(text: &str) -> Result<Name, Problem> {
    text.parse().map_err(|error: quorum::NameError| {
        Problem::new(ProblemType::HsmUnavailable, error.to_string())
    })
}
