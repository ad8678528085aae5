//! Starts a change of HSMs: makes keys on a new token, writes the manifest, and opens
//! the session for signing it.

use std::path::PathBuf;

use audit::Operator;
use base::Hex;
use hsm_client::fitness::Fitness;
use hsm_client::{HsmClient, NodeKeyAlg, Pinned, SealKey, Timeouts};
use operator_protocol::change::hsms::{node_name, node_on, steps};
use operator_protocol::change::{self, SignedProposal};
use operator_protocol::plan::{HsmPlan, PlannedChange};
use operator_protocol::transcript::TranscriptToken;
use quorum::{HsmKey, Manifest, Name, NodeAlgorithm, NodeKey, Purpose};
use state::{SealContext, seal_key_label};
use wire::{Problem, ProblemType};

use super::{Changing, Reached, hsm};
use crate::change::conflict;
use crate::change::order::{Order, describe};
use crate::change::retire::Retired;
use crate::change::signatures::{Signatures, Subject};
use crate::controller::{Controller, ControllerState, is_root, now};
use crate::hsm::proven::Proven;
use crate::hsm::token::{TokenError, with_remedy};

/// An approved change, and the HSM that it is about.
struct Checked {
    order: Order<HsmPlan>,
    reached: Option<Reached>,
    operator: Operator,
}

impl Controller {
    /// Prepares a change, up to the request to the holders. A failure leaves no key behind.
    pub(super) fn prepare_change(
        &self,
        controller: &mut ControllerState,
        mut order: Order<HsmPlan>,
        socket: Option<PathBuf>,
        operator: Operator,
    ) -> Result<Changing, Problem> {
        // Otherwise a live key might be mistaken for a leftover.
        controller.settle_manifest()?;
        let in_use = self.own_all(controller.state.chain(), socket.as_deref())?;
        match order.plan.change {
            PlannedChange::Add => drop(in_use.open_wrap(&controller.state)?),
            PlannedChange::Remove => self.check_removable(
                controller,
                &in_use,
                &order.plan.token.serial,
                socket.as_deref(),
            )?,
        }

        let reached = socket.map(|socket| reach(socket, &mut order));
        let (connection, reached) = reached.transpose()?.unzip();
        let checked = Checked {
            order,
            reached,
            operator,
        };

        match checked.order.plan.change {
            PlannedChange::Add => self.prepare_another(controller, checked, connection, &in_use),
            PlannedChange::Remove => self.prepare_less(controller, checked, &in_use),
        }
    }

    /// Makes the keys on the new token and proposes a manifest that lists them.
    fn prepare_another(
        &self,
        controller: &ControllerState,
        mut checked: Checked,
        connection: Option<Pinned>,
        in_use: &Proven<'_>,
    ) -> Result<Changing, Problem> {
        let state = &controller.state;
        let chain = state.chain();
        let current = chain.current();

        let Some((connection, reached)) = connection.zip(checked.reached.as_ref()) else {
            let problem = Problem::new(
                ProblemType::Malformed,
                "no socket was specified for the new HSM",
            );
            return Err(with_remedy(problem, Some("pass --hsm-socket")));
        };
        if !is_root(checked.operator) && ![0, in_use.user()].contains(&reached.user) {
            return Err(not_from_root(reached));
        }

        let found = &reached.token;
        let serial: Name = name(&found.serial)?;
        let token = Proven::newcomer(connection, serial.clone(), &self.shared.owner, chain)
            .map_err(|error| not_new(error, found))?;
        let client = token.client();
        if current.hsm_keys.iter().any(|key| key.hsm == serial) {
            let detail = format!(
                "another token with the serial number {serial} already belongs to this D-TA"
            );
            let remedy = "if the new token's serial number is all zeros, assign one with `token_serial` in its hsm.toml. \
                If it is the same device, wiped, run `dta hsm remove` first";
            return Err(conflict(detail, Some(remedy)));
        }

        let context = SealContext::of(chain);
        let node = node_name(&chain.authority_id(), &serial).ok_or_else(|| {
            let detail = format!("the serial number {serial} is too long for a node's name");
            Problem::new(ProblemType::Conflict, detail)
        })?;
        let token_label = name(&found.label)?;
        let key_label = seal_key_label(context.set_id, context.epoch);

        let info = client.token_info().map_err(hsm)?;
        let way = Fitness::of(client, &info, Some(checked.order.plan.token.seal))
            .verdict()
            .map_err(hsm)?;

        // First destroy and log the HSM's keys that are pending destruction: it proves its identity with the node key
        // that is destroyed below.
        let hsms = self.shared.other_hsms.with(Some(&reached.socket));
        let mut retired = Retired::default();
        self.retire_removed(&hsms, state, &mut retired);
        self.refuse_unpaid(&serial, client, &retired)?;

        // Keys labelled for this D-TA and epoch, but in no manifest, are left over from an earlier attempt.
        for label in [&key_label, &node] {
            token.destroy(label, state)?;
        }

        let made = || -> Result<Changing, Problem> {
            tracing::info!("hsm: making the new keys");
            let key = HsmKey {
                hsm: serial,
                token_label,
                key_label: key_label.clone(),
                seal: SealKey::make(client, key_label.as_str(), way).map_err(hsm)?,
            };
            let public = client.create_node_key(node.as_str()).map_err(hsm)?;
            let node_key = manifest_key(&node, &public)?;
            token.write_anchor(chain).map_err(hsm)?;
            tracing::info!("hsm: the new keys are made");

            let step = steps::keys(&checked.order.plan, &key.key_label, &node);
            checked.order.note(step)?;
            let mut manifest = succeeding(current)?;
            manifest.hsm_keys.push(key.clone());
            manifest.node_keys.push(node_key.clone());
            self.propose(controller, checked, (manifest, key.clone(), node_key))
        };

        made().inspect_err(|_| {
            for label in [&key_label, &node] {
                if let Err(error) = token.destroy(label, state) {
                    tracing::warn!(%error, key = %label, "could not destroy a key on an HSM that was not added");
                }
            }
        })
    }

    /// Refuses an HSM that still has keys pending destruction. Adding it replaces its node key, after which it could no
    /// longer be recognised.
    fn refuse_unpaid(
        &self,
        serial: &Name,
        client: &HsmClient,
        retired: &Retired,
    ) -> Result<(), Problem> {
        let status = &self.shared.status;
        let left = status.left_keys().into_iter();
        for member in left.filter(|member| member.key.hsm == *serial) {
            let label = &member.key.key_label;
            // The HSM was declared gone, and has come back without that key.
            if status.is_given_up(&member)
                && !client.seal_key_exists(label.as_str()).map_err(hsm)?
            {
                continue;
            }

            let why = retired.left_on_removed.iter().map(Problem::detail);
            let why = why.collect::<Vec<_>>().join("; ");
            let detail =
                format!("seal key {label} on HSM {serial} has not been destroyed yet: {why}");
            let remedy = "fix that, destroy the key with `dta hsm remove --finish --hsm-socket SOCKET`, then add the HSM. If its token was wiped, run `dta hsm gone SERIAL` instead";
            return Err(conflict(detail, Some(remedy)));
        }
        Ok(())
    }

    fn prepare_less(
        &self,
        controller: &ControllerState,
        checked: Checked,
        in_use: &Proven<'_>,
    ) -> Result<Changing, Problem> {
        let chain = controller.state.chain();
        let current = chain.current();
        let serial = &checked.order.plan.token.serial;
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

        let node = node_on(current, &key.hsm)
            .ok_or_else(|| Problem::new(ProblemType::Internal, "no node belongs to this HSM"))?;
        let mut manifest = succeeding(current)?;
        manifest.hsm_keys.retain(|other| other != key);
        manifest.node_keys.retain(|other| other != node);
        self.propose(controller, checked, (manifest, key.clone(), node.clone()))
    }

    /// Builds the request to the holders, signed by the node key.
    fn propose(
        &self,
        controller: &ControllerState,
        mut checked: Checked,
        (manifest, hsm, node): (Manifest, HsmKey, NodeKey),
    ) -> Result<Changing, Problem> {
        let order = &mut checked.order;
        let session = self.session_for(controller, order)?;
        let current = controller.state.chain().current().hash();
        order.note(change::steps::manifest(manifest.hash(), current))?;

        let subject = Subject {
            purpose: Purpose::MANIFEST,
            hash: Hex(*manifest.hash().as_bytes()),
            occasion: "change of HSMs",
            document: "proposed manifest",
        };
        // A change of HSMs keeps the set, so these are the current holders.
        let set = manifest.unlock.clone();

        let sign = |bytes: &[u8]| self.sign_as_node(bytes);
        let (proposal, node_signature) =
            SignedProposal::sign(manifest, order.plan.hash, &session, sign)?;
        Ok(Changing {
            order: checked.order,
            proposal,
            node_signature,
            signatures: Signatures::new(session, set, subject),
            hsm,
            node,
            reached: checked.reached,
            operator: checked.operator,
        })
    }
}

/// Connects to the HSM behind `socket`, which must be the one that the plan names.
fn reach(socket: PathBuf, order: &mut Order<HsmPlan>) -> Result<(Pinned, Reached), Problem> {
    let connection = Pinned::connect(&socket, Timeouts::default()).map_err(hsm)?;
    let found = describe(connection.client())?;
    let planned = &order.plan.token;
    if found.serial != planned.serial || found.label != planned.label {
        let detail = format!(
            "that socket leads to HSM {}, token {}, but the plan names {}, token {}",
            found.serial, found.label, planned.serial, planned.label
        );
        let remedy = "name the socket of the right `dta hsm`, or correct the plan";
        return Err(conflict(detail, Some(remedy)));
    }

    order.note(change::steps::token(&found))?;

    let reached = Reached {
        socket,
        token: found,
        user: connection.peer(),
    };
    Ok((connection, reached))
}

/// Anybody can give a software token the label and the serial number that a plan names.
fn not_from_root(reached: &Reached) -> Problem {
    let detail = format!(
        "the process on {} runs as user {}, who is neither root nor the user of the HSM in use",
        reached.socket.display(),
        reached.user
    );
    let remedy = "have root start that HSM as a `dta-hsm@` unit, or open this change";
    with_remedy(
        Problem::new(ProblemType::NotPermitted, detail),
        Some(remedy),
    )
}

/// Another machine's anchor or checkpoint on a new token means that this disk is stale, or that the token is that machine's.
fn not_new(error: TokenError, token: &TranscriptToken) -> Problem {
    let what = match error {
        TokenError::Anchor(_) => "anchor",
        TokenError::Log(_) => "checkpoint",
        _ => return error.into(),
    };

    let detail = format!(
        "the {what} on HSM {}, token {}, does not match this disk: {error}",
        token.serial, token.label
    );
    conflict(
        detail,
        Some(
            "name another token, and find out which machine of this D-TA has used that one. If it was this one, \
 before a restore, initialise the token anew with its vendor's tool",
        ),
    )
}

fn succeeding(current: &Manifest) -> Result<Manifest, Problem> {
    Ok(Manifest {
        predecessor: Some(current.hash()),
        authorised_by: None,
        created: now()?,
        ..current.clone()
    })
}

fn manifest_key(node: &Name, public: &hsm_client::NodeKey) -> Result<NodeKey, Problem> {
    let algorithm = match public.alg {
        NodeKeyAlg::Ed25519 => NodeAlgorithm::Ed25519,
        NodeKeyAlg::EcdsaP256 => NodeAlgorithm::EcdsaP256,
    };
    NodeKey::new(node.clone(), algorithm, public.public_key.clone())
        .map_err(|error| Problem::new(ProblemType::HsmUnavailable, error.to_string()))
}

fn name(text: &str) -> Result<Name, Problem> {
    text.parse().map_err(|error: quorum::NameError| {
        Problem::new(ProblemType::HsmUnavailable, error.to_string())
    })
}
