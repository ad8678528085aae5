//! Another HSM, or one less, while the authority runs: `dta hsm list | add | remove | gone`.
//!
//! The order for one more, and what a crash after each step leaves:
//!
//! | step | a crash after it |
//! |---|---|
//! | seal key, node key and anchor object are made on the new token | the same HSMs; what is left on the new token is destroyed by the next attempt |
//! | M holders sign the manifest, which has the public half of the new node key | the same |
//! | the new HSM signs with that key; `k_hsm` is opened through the HSM in use and wrapped by the new seal key | the same |
//! | the transcript is closed | the same |
//! | the transaction in `state.db` | **both HSMs**; the D-TA starts with either |
//! | the entry `hsm-added` | done; an anchor that is behind is brought up when its HSM is used |
//!
//! Whatever listens on the socket that the operator named gets to see `k_hsm`, so nothing is wrapped before M holders have signed
//! for it.
//!
//! For one less it is the transaction first, and then the keys on the token that goes, if it is reachable; what is not destroyed
//! then is owed. The HSM in use does not go: start with the other one first. Its wrap opens what it opened before, so a reshare
//! should follow if somebody has it.

mod commit;
mod gone;
mod prepare;
mod words;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Instant;

use audit::Event;
use base::Hex;
use ceremony::approval::Approved;
use ceremony::hsms::{HsmStep, node_on};
use ceremony::plan::{HsmPlan, PlannedChange};
use ceremony::reshare::{Minutes, SignedProposal};
use ceremony::session::UnlockSession;
use ceremony::transcript::TranscriptToken;
use hsm::{HsmClient, HsmError};
use quorum::{
    HsmKey, Manifest, ManifestSignature, Name, NodeKey, NodeSignature, Purpose, ShareIndex,
    SignedManifest,
};
use wire::{Problem, ProblemType};

pub(super) use self::words::hsm_changed_before;
use super::desk::{Desk, Papers};
use super::token::{TokenError, with_remedy};
use crate::authority::desk::now;
use crate::operator::{
    AcceptedShare, Answer, HsmChangeReply, HsmListReply, HsmProgress, HsmReport, Op, SessionReport,
};

/// A change that waits for its holders.
pub(super) struct Changing {
    session: UnlockSession,
    proposal: SignedProposal,
    node_signature: NodeSignature,
    plan: HsmPlan,
    /// The text of the plan, for whoever answers from elsewhere.
    text: String,
    approved: Approved,
    signatures: BTreeMap<ShareIndex, ManifestSignature>,
    /// The HSM that comes or goes, and the node on it.
    hsm: HsmKey,
    node: NodeKey,
    /// The way to it, and how its token described itself, where there is one.
    reached: Option<(HsmClient, TranscriptToken)>,
    socket: Option<PathBuf>,
    minutes: Minutes,
    operator: u32,
}

impl Changing {
    /// Whether its time is over.
    pub(super) fn expire(&mut self) -> bool {
        self.session.expire(Instant::now())
    }

    /// What the log says of it before anybody is asked.
    fn opened(&self) -> Event {
        Event::HsmChangeOpened {
            session: self.id(),
            change: self.plan.change.to_string(),
            hsm: self.hsm.hsm.to_string(),
            plan: Hex(*self.plan.hash.as_bytes()),
            manifest: Hex(*self.manifest().hash().as_bytes()),
            operator: self.operator,
        }
    }

    fn id(&self) -> String {
        self.session.document().session.session.to_string()
    }

    fn manifest(&self) -> &Manifest {
        &self.proposal.proposal.manifest
    }

    fn comes(&self) -> bool {
        self.plan.change == PlannedChange::Add
    }

    fn signed(&self) -> SignedManifest {
        SignedManifest {
            manifest: self.manifest().clone(),
            signatures: self.signatures.values().cloned().collect(),
            node_signature: Some(self.node_signature.clone()),
        }
    }

    fn progress(&self) -> HsmProgress {
        let m = self.manifest().unlock.threshold().m();
        let have = u8::try_from(self.signatures.len()).unwrap_or(u8::MAX);
        let signed = self
            .signatures
            .values()
            .map(|signature| AcceptedShare::new(signature.index, &signature.name));
        let left = self.session.deadline();
        HsmProgress {
            missing: m.saturating_sub(have),
            signed: signed.collect(),
            session: SessionReport {
                id: self.id(),
                expires: self.session.document().session.expires.unix_seconds(),
                left: left.saturating_duration_since(Instant::now()).as_secs(),
            },
        }
    }

    fn describe(&self) -> HsmChangeReply {
        HsmChangeReply {
            session: self.session.document().clone(),
            proposal: self.proposal.clone(),
            plan: self.text.clone(),
            approvals: self.approved.approvals().to_vec(),
            progress: self.progress(),
        }
    }

    /// The signature of a holder over the proposed manifest, checked; nothing where that holder has given one before.
    fn examine(
        &self,
        session: &str,
        signature: &ManifestSignature,
    ) -> Result<Option<ManifestSignature>, Problem> {
        if session != self.id() {
            let detail = "this answers another change of the HSMs than the one that is open";
            let problem = Problem::new(ProblemType::ShareRefused, detail);
            let remedy = "send the holder the request of the one that is open";
            return Err(with_remedy(problem, Some(remedy)));
        }
        let hash = self.manifest().hash();
        // A change of HSMs leaves the set as it is, so these are the holders in force.
        let holder = self.manifest().unlock.holder(signature.index);
        let good = holder.is_some_and(|holder| {
            let signed = &signature.signature;
            holder.name == signature.name
                && holder
                    .sign_key
                    .verify(Purpose::MANIFEST, hash.as_bytes(), signed)
                    .is_ok()
        });
        if !good {
            let detail = "this is not the signature of a holder over the proposed manifest";
            return Err(Problem::new(ProblemType::ShareRefused, detail));
        }
        let known = self.signatures.contains_key(&signature.index);
        Ok((!known).then(|| signature.clone()))
    }

    /// Takes a signature that was examined, and is in the log.
    fn take(&mut self, signature: ManifestSignature) -> Result<(), Problem> {
        let step = HsmStep::Signature {
            name: &signature.name,
        };
        step.note(&mut self.minutes, &self.plan, now()?);
        tracing::info!(holder = %signature.name, "hsm: a holder has signed");
        self.signatures.insert(signature.index, signature);
        Ok(())
    }

    /// Destroys what was made on an HSM that does not come.
    fn take_back(self) {
        let Some((client, _)) = self.reached.as_ref().filter(|_| self.comes()) else {
            return;
        };
        destroy_new_keys(client, &self.hsm.key_label, &self.node.node);
    }
}

/// What an attempt made on a token and nobody needs. What is left is destroyed by the next attempt.
fn destroy_new_keys(client: &HsmClient, seal_key: &Name, node: &Name) {
    for label in [seal_key, node] {
        if let Err(error) = client.destroy_key(label.as_str()) {
            tracing::warn!(%error, key = %label, "a key of an HSM that was not added is left on it");
        }
    }
}

impl Desk {
    /// Performs one of the operations on HSMs for the user `uid`.
    pub(super) fn manage_hsms(
        &self,
        papers: &mut Papers,
        op: Op,
        uid: u32,
    ) -> Result<Answer, Problem> {
        match op {
            Op::HsmList {} => return self.list_hsms(papers).map(Answer::from),
            Op::HsmPapers {} => return self.hsm_papers(papers).map(Answer::from),
            Op::HsmFinish { socket } => {
                let finished = self.finish_removal(papers, socket.as_deref().map(Path::new));
                return finished.map(Answer::from);
            }
            Op::HsmGone { serial, socket } => {
                let sought = (serial.as_str(), socket.as_deref().map(Path::new));
                let reply = self.give_up_hsm(papers, sought, uid);
                return reply.map(Answer::from);
            }
            _ => {}
        }
        papers.phase.unlocked()?;
        match op {
            Op::HsmOpen {
                plan,
                approvals,
                socket,
                minutes,
            } => {
                let order = prepare::Order {
                    text: &plan,
                    approvals: &approvals,
                    socket: socket.as_deref(),
                    lifetime: self.lifetime(minutes)?,
                    operator: uid,
                };
                let changing = self.prepare_change(papers, order)?;
                let reply = changing.describe();
                if let Err(problem) = self.log(changing.opened()) {
                    changing.take_back();
                    return Err(problem);
                }
                papers.changing = Some(Box::new(changing));
                tracing::info!("hsm: opened");
                Ok(reply.into())
            }
            Op::HsmGet {} => open(papers).map(|changing| changing.describe().into()),
            Op::HsmSign { session, signature } => {
                let changing = open(papers)?;
                // Giving it twice changes nothing.
                if let Some(signature) = changing.examine(&session, &signature)? {
                    self.log(Event::HsmChangeSigned {
                        session: changing.id(),
                        slot: signature.index.get(),
                        holder: signature.name.to_string(),
                    })?;
                    changing.take(signature)?;
                }
                Ok(changing.progress().into())
            }
            Op::HsmCommit {} => self.commit_hsms(papers).map(Answer::from),
            _ => {
                open(papers)?;
                self.undo_change(papers, "operator");
                Ok(self.equipment.status.report().into())
            }
        }
    }

    /// Ends an open change without effect, if there is one.
    pub(super) fn undo_change(&self, papers: &mut Papers, reason: &str) {
        let Some(changing) = papers.changing.take() else {
            return;
        };
        let event = Event::HsmChangeClosed {
            session: changing.id(),
            reason: reason.to_owned(),
        };
        if let Err(error) = self.equipment.log.append_blocking(event) {
            tracing::error!(%error, "the log did not take the end of the change of HSMs");
        }
        // A key that the next start may find in the manifest is none to destroy.
        match papers.state.settle() {
            Ok(()) => changing.take_back(),
            Err(doubt) => {
                tracing::warn!(%doubt, "keys of an HSM that may have been added are left on it");
            }
        }
    }

    fn list_hsms(&self, papers: &Papers) -> Result<HsmListReply, Problem> {
        let manifest = papers.state.chain().current();
        let own = &self.equipment.node.node;
        let report = |key: &HsmKey| {
            let node = node_on(manifest, &key.hsm).map(|node| &node.node);
            HsmReport {
                serial: key.hsm.to_string(),
                label: key.token_label.to_string(),
                key: key.key_label.to_string(),
                node: node.map(Name::to_string),
                in_use: node == Some(own),
            }
        };
        Ok(HsmListReply {
            hsms: manifest.hsm_keys.iter().map(report).collect(),
        })
    }
}

fn open(papers: &mut Papers) -> Result<&mut Changing, Problem> {
    papers.changing.as_deref_mut().ok_or_else(|| {
        let problem = Problem::new(ProblemType::NotFound, "no change of the HSMs is open");
        with_remedy(problem, Some("open one with `dta hsm add` or `remove`"))
    })
}

fn hsm(error: HsmError) -> Problem {
    TokenError::Hsm(error).problem()
}
