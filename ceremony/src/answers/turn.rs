//! One holder's turn, in `dta answer` or at the operator's keyboard. It needs only the request and the holder's files:
//! no socket and no network.

use std::path::Path;

use base::Result;
use base::error::refused;
use holder::RequestToHolder;
use operator_protocol::change::{ChangePlan, ManifestChangeRequest};
use quorum::{ManifestChain, ShareHeader};
use serde_json::Value;

use crate::change::hsms;
use crate::change::reshare::answer::{self as reshare, NewShareOptions};
use crate::join_split;
use crate::keys::HolderSecrets;
use crate::keys::sharefile::DecryptedShare;
use crate::terminal::HolderTurn;
use crate::unlock::{HolderCheckpointStore, holder_answer, share_lookup};

/// A holder who has opened their key.
pub(crate) struct Respondent<'a> {
    pub(crate) key: &'a HolderSecrets,
    /// The share that the holder gives to an unlock or a drill, or with which they consent to a reshare.
    pub(crate) share: Option<&'a DecryptedShare>,
    /// A share that serves only to verify a change of HSMs or a split. Without it, the tool looks for one.
    pub(crate) header: Option<ShareHeader>,
    pub(crate) checkpoint_file: HolderCheckpointStore,
    pub(crate) turn: HolderTurn,
    /// The new holders whom this holder excuses from confirming their shares.
    pub(crate) waived: &'a [String],
    /// False if the holder is known to have taken their new share in an earlier turn.
    pub(crate) takes_share: bool,
}

/// What a turn produces.
pub(crate) struct Answer {
    /// The armoured text for the authority.
    pub(crate) text: String,
    /// What was asked, for `--json`.
    pub(crate) report: Value,
    /// What the holder must know before they leave.
    pub(crate) advice: Vec<String>,
    /// Whether the holder's new share comes only with the next request.
    pub(crate) needs_another: bool,
}

impl Answer {
    pub(crate) fn new(text: String, report: Value) -> Self {
        Self {
            text,
            report,
            advice: Vec::new(),
            needs_another: false,
        }
    }
}

impl<'a> Respondent<'a> {
    /// `seen` is the checkpoint file that `--seen` names.
    pub(crate) fn new(
        key: &'a HolderSecrets,
        share: Option<&'a DecryptedShare>,
        seen: Option<&Path>,
        turn: HolderTurn,
    ) -> Self {
        let key_file = key.file().expect("a holder's key was read from a file");
        Self {
            key,
            share,
            header: None,
            checkpoint_file: HolderCheckpointStore::for_key(key_file, seen),
            turn,
            waived: &[],
            takes_share: true,
        }
    }

    /// Checks the request against what this holder knows, shows it, and signs it. `None` if the holder has nothing to
    /// give or to take.
    ///
    /// The caller has compared the request's plan with the one that was reviewed.
    pub(crate) fn answer(
        &self,
        request: &RequestToHolder,
        new_shares: &mut NewShareOptions<'_>,
    ) -> Result<Option<Answer>> {
        match request {
            RequestToHolder::Share(session) => self
                .share
                .map(|share| holder_answer::give_share(self, share, session, request.purpose()))
                .transpose(),
            RequestToHolder::Reshare(request) => reshare::answer(self, request, new_shares),
            RequestToHolder::Hsms(_, request) => {
                hsms::answer::sign(self, request, new_shares.chosen_directory()).map(Some)
            }
            RequestToHolder::Split(request) => join_split::answer::sign(self, request).map(Some),
        }
    }

    /// The share against which a request is verified that asks only for a signature.
    pub(crate) fn share_header(&self, chain: &ManifestChain) -> Result<Option<ShareHeader>> {
        match &self.header {
            Some(given) => Ok(Some(given.clone())),
            None => share_lookup::find_own_share(self.key, chain),
        }
    }
}

/// The plan that the request carries.
pub(crate) fn plan_of<P: ChangePlan>(request: &ManifestChangeRequest) -> Result<P> {
    P::read(&request.plan)
        .map_err(|mistakes| refused(format!("the authority's plan is invalid: {mistakes}")))
}
