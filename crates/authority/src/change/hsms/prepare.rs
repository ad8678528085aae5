//! Starts a change of HSMs: checks the plan and approvals, makes keys on a new token, writes the manifest, and opens
//! the session for signing it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use base::Hex;
use control::apart::keep_from_approvers;
use control::approval::{Approved, SignedApproval};
use control::hsms::{HsmStep, check_plan, node_name, node_on};
use control::plan::{HsmPlan, PlannedChange, check_hsm};
use control::reshare::{Proposal, SignedProposal, Steps};
use control::session::QuorumSession;
use control::transcript::TranscriptToken;
use hsm::fitness::Fitness;
use hsm::{HsmClient, HsmError, NodeKeyAlg, SealKey, Timeouts};
use quorum::{
    HolderSignature, HsmKey, Manifest, ManifestChain, Name, NodeAlgorithm, NodeKey, NodeSignature,
    Version1,
};
use state::{AnchorError, AnchorObject, SealContext, seal_key_label};
use wire::{Problem, ProblemType};

use super::{Changing, destroy_new_keys, hsm, refusal};
use crate::change::reshare::describe;
use crate::change::retire::Retired;
use crate::controller::{Controller, ControllerState, now, numbered};
use crate::hsm::token::with_remedy;
use crate::unlock::shares::opening_problem;

/// The operator's request.
pub(super) struct Order<'a> {
    /// The text of the plan.
    pub(super) text: &'a str,
    pub(super) approvals: &'a [SignedApproval],
    /// The socket of the HSM being added or removed.
    pub(super) socket: Option<&'a str>,
    /// How long the holders have to answer.
    pub(super) lifetime: Duration,
    pub(super) operator: u32,
}

/// What is checked before any key is made: the plan, the approvals, and the HSM behind the socket.
struct Checked {
    plan: HsmPlan,
    approved: Approved,
    reached: Option<(HsmClient, TranscriptToken)>,
    minutes: Steps,
}

impl Checked {
    fn note(&mut self, step: HsmStep<'_>) -> Result<(), Problem> {
        step.note(&mut self.minutes, &self.plan, now()?);
        Ok(())
    }
}

impl Controller {
    /// Prepares a change, up to the request to the holders. A failure leaves no key behind.
    pub(super) fn prepare_change(
        &self,
        controller: &mut ControllerState,
        order: Order<'_>,
    ) -> Result<Changing, Problem> {
        nothing_else_is_open(controller)?;
        // Settle an uncertain earlier commit first, or a live key might be mistaken for a leftover.
        controller.state.settle().map_err(|doubt| {
            let problem = Problem::new(ProblemType::Conflict, doubt.to_string());
            with_remedy(problem, doubt.remedy())
        })?;
        let checked = check_order(controller.state.chain(), &order)?;
        let approval = checked.plan.approval.as_ref();
        keep_from_approvers(approval, &controller.state).map_err(|error| {
            let problem = Problem::new(ProblemType::NotPermitted, error.to_string());
            with_remedy(problem, error.remedy())
        })?;
        match checked.plan.change {
            PlannedChange::Add => self.prepare_another(controller, checked, &order),
            PlannedChange::Remove => self.prepare_less(controller, checked, &order),
        }
    }

    /// Makes the keys on the new token and proposes a manifest that lists them.
    fn prepare_another(
        &self,
        controller: &ControllerState,
        mut checked: Checked,
        order: &Order<'_>,
    ) -> Result<Changing, Problem> {
        let chain = controller.state.chain();
        let (current, context) = (chain.current(), SealContext::of(chain));
        let token = &self.shared.token;
        token.compare(chain).map_err(|error| error.problem())?;
        let Some((client, found)) = checked.reached.clone() else {
            let problem = Problem::new(
                ProblemType::Malformed,
                "no socket was specified for the new HSM",
            );
            return Err(with_remedy(problem, Some("pass --hsm-socket")));
        };
        let serial: Name = name(&found.serial)?;
        if current.hsm_keys.iter().any(|key| key.hsm == serial) {
            let detail = format!("HSM {serial} already belongs to this D-TA");
            let remedy = "name another HSM; if its serial number is all zeros, assign one with `token_serial` in its hsm.toml";
            return Err(with_remedy(
                Problem::new(ProblemType::Conflict, detail),
                Some(remedy),
            ));
        }
        let node = node_name(&chain.authority_id(), &serial).ok_or_else(|| {
            let detail = format!("the serial number {serial} is too long for a node's name");
            Problem::new(ProblemType::Conflict, detail)
        })?;
        let token_label = name(&found.label)?;
        let key_label = seal_key_label(context.set_id, context.epoch);
        // Check this before destroying or writing anything on the token.
        refuse_foreign_anchor(&client, chain, &found)?;
        let info = client.token_info().map_err(hsm)?;
        let way = Fitness::of(&client, &info, Some(checked.plan.token.seal))
            .verdict()
            .map_err(hsm)?;
        // Destroy and log its owed keys first: the HSM proves its identity with the node key that is destroyed below.
        let hsms = self.shared.other_hsms.with(order.socket.map(Path::new));
        let mut retired = Retired::default();
        self.retire_removed(&hsms, chain, &mut retired);
        self.refuse_unpaid(&serial, &client, &retired)?;
        // Keys labelled for this D-TA and epoch, but in no manifest, are left over from an earlier attempt.
        for label in [&key_label, &node] {
            client.destroy_key(label.as_str()).map_err(hsm)?;
        }
        let made = || -> Result<Changing, Problem> {
            tracing::info!("hsm: making the new keys");
            let key = HsmKey {
                hsm: serial,
                token_label,
                key_label: key_label.clone(),
                seal: SealKey::make(&client, key_label.as_str(), way).map_err(hsm)?,
            };
            let public = client.create_node_key(node.as_str()).map_err(hsm)?;
            let node_key = manifest_key(&node, &public)?;
            let anchor = AnchorObject::label(&chain.authority_id());
            client
                .put_data_if_kept(&anchor, &AnchorObject::of(chain).encode())
                .map_err(hsm)?;
            tracing::info!("hsm: the new keys are made");
            checked.note(HsmStep::Keys {
                key: &key.key_label,
                node: &node,
            })?;
            let mut manifest = succeeding(current)?;
            manifest.hsm_keys.push(key.clone());
            manifest.node_keys.push(node_key.clone());
            self.propose(
                controller,
                checked,
                (manifest, key.clone(), node_key),
                order,
            )
        };
        made().inspect_err(|_| destroy_new_keys(&client, &key_label, &node))
    }

    /// Refuses an HSM that still has owed keys. Adding it replaces its node key, after which it could no longer be
    /// recognised.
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
            let remedy = "fix that, destroy the key with `dta hsm remove --finish --hsm-socket SOCKET`, then add the HSM";
            let problem = Problem::new(ProblemType::Conflict, detail);
            return Err(with_remedy(problem, Some(remedy)));
        }
        Ok(())
    }

    fn prepare_less(
        &self,
        controller: &ControllerState,
        checked: Checked,
        order: &Order<'_>,
    ) -> Result<Changing, Problem> {
        let chain = controller.state.chain();
        let current = chain.current();
        let own = self.shared.token.compare(chain);
        let own = own.map_err(|error| error.problem())?;
        let serial = &checked.plan.token.serial;
        let mut keys = current.hsm_keys.iter();
        let key = keys.find(|key| key.hsm.as_str() == serial).ok_or_else(|| {
            let problem = Problem::new(ProblemType::NotFound, format!("there is no HSM {serial}"));
            with_remedy(problem, Some("see `dta hsm list`"))
        })?;
        if key == own {
            let detail = format!("HSM {serial} is the one in use");
            let remedy = "start the D-TA with another HSM first";
            let problem = Problem::new(ProblemType::Conflict, detail);
            return Err(with_remedy(problem, Some(remedy)));
        }
        let node = node_on(current, &key.hsm)
            .ok_or_else(|| Problem::new(ProblemType::Internal, "no node belongs to this HSM"))?;
        let mut manifest = succeeding(current)?;
        manifest.hsm_keys.retain(|other| other != key);
        manifest.node_keys.retain(|other| other != node);
        self.propose(
            controller,
            checked,
            (manifest, key.clone(), node.clone()),
            order,
        )
    }

    /// Builds the request to the holders, signed by the node key.
    fn propose(
        &self,
        controller: &ControllerState,
        mut checked: Checked,
        (manifest, hsm, node): (Manifest, HsmKey, NodeKey),
        order: &Order<'_>,
    ) -> Result<Changing, Problem> {
        let purpose = checked.plan.change.purpose();
        let opening = self.opening(controller, purpose, order.lifetime)?;
        let token = &self.shared.token;
        let session =
            QuorumSession::open(opening, |bytes| token.sign(bytes)).map_err(opening_problem)?;
        checked.note(HsmStep::Manifest {
            hash: &manifest.hash(),
            predecessor: &controller.state.chain().current().hash(),
        })?;
        let signature = self.sign_as_node(&manifest.signed_bytes())?;
        let proposal = Proposal {
            v: Version1,
            session: Hex(*session.hash().as_bytes()),
            plan: Hex(*checked.plan.hash.as_bytes()),
            manifest,
        };
        let word = self.sign_as_node(&proposal.signed_bytes())?;
        Ok(Changing {
            node_signature: NodeSignature {
                node: self.shared.node.node.clone(),
                signature: HolderSignature::from_bytes(signature),
            },
            proposal: SignedProposal {
                proposal,
                signature: Hex(word),
            },
            session,
            plan: checked.plan,
            text: order.text.to_owned(),
            approved: checked.approved,
            signatures: std::collections::BTreeMap::new(),
            hsm,
            node,
            reached: checked.reached,
            socket: order.socket.map(PathBuf::from),
            minutes: checked.minutes,
            operator: order.operator,
        })
    }
}

pub(super) fn nothing_else_is_open(controller: &ControllerState) -> Result<(), Problem> {
    let open = if controller.resharing.is_some() {
        "a reshare is open, and only one change to the manifest can be open at a time"
    } else if controller.changing.is_some() {
        "a change of HSMs is already open"
    } else {
        return Ok(());
    };
    let remedy = "finish it, or end it with `dta hsm abort` or `dta ceremony reshare --abort`";
    Err(with_remedy(
        Problem::new(ProblemType::Conflict, open),
        Some(remedy),
    ))
}

/// The plan must be valid, match this D-TA's current state, have the approvals it requires, and name the HSM behind the
/// socket.
fn check_order(chain: &ManifestChain, order: &Order<'_>) -> Result<Checked, Problem> {
    let plan = check_hsm(order.text)
        .map_err(|mistakes| Problem::new(ProblemType::Malformed, mistakes.to_string()))?;
    check_plan(&plan, chain.current()).map_err(|error| refusal(&error))?;
    let approvals = numbered(order.approvals);
    let approved = Approved::check(&plan, approvals).map_err(|error| refusal(&error.into()))?;
    let mut checked = Checked {
        plan,
        approved,
        reached: None,
        minutes: Steps::default(),
    };
    checked.note(HsmStep::Plan)?;
    if checked.plan.approval.is_some() {
        let names = checked.approved.names_for(&checked.plan);
        let names = names.map_err(|error| refusal(&error.into()))?;
        checked.note(HsmStep::Approvals { names: &names })?;
    }
    if let Some(socket) = order.socket {
        let client = HsmClient::new(Path::new(socket), Timeouts::default());
        let found = describe(client.token_info().map_err(hsm)?);
        let planned = &checked.plan.token;
        if found.serial != planned.serial || found.label != planned.label {
            let detail = format!(
                "that socket leads to HSM {}, token {}, but the plan names {}, token {}",
                found.serial, found.label, planned.serial, planned.label
            );
            let problem = Problem::new(ProblemType::Conflict, detail);
            let remedy = "name the socket of the right `dta hsm`, or correct the plan";
            return Err(with_remedy(problem, Some(remedy)));
        }
        checked.note(HsmStep::Token { token: &found })?;
        checked.reached = Some((client, found));
    }
    Ok(checked)
}

/// An anchor on the new token must belong to this D-TA and be no newer than the disk. An earlier attempt or membership
/// leaves such an anchor. Any other means that this disk is stale or that the token is somebody else's.
fn refuse_foreign_anchor(
    client: &HsmClient,
    chain: &ManifestChain,
    token: &TranscriptToken,
) -> Result<(), Problem> {
    let label = AnchorObject::label(&chain.authority_id());
    let bytes = match client.get_data(&label) {
        Ok(bytes) => bytes,
        Err(HsmError::KeyMissing { .. }) => return Ok(()),
        Err(error) => return Err(hsm(error)),
    };
    let compared = AnchorObject::decode(&bytes).and_then(|anchor| anchor.compare(chain));
    compared.map(drop).map_err(|error: AnchorError| {
        let detail = format!(
            "the anchor on HSM {}, token {}, does not match this disk: {error}",
            token.serial, token.label
        );
        let remedy = error.remedy();
        with_remedy(Problem::new(ProblemType::Conflict, detail), remedy)
    })
}

fn succeeding(current: &Manifest) -> Result<Manifest, Problem> {
    Ok(Manifest {
        predecessor: Some(current.hash()),
        authorised_by: None,
        created: now()?,
        ..current.clone()
    })
}

fn manifest_key(node: &Name, public: &hsm::NodeKey) -> Result<NodeKey, Problem> {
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
