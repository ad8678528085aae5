//! The session in which a sealed authority collects its holders' shares.

use base::{Error, ExitKind, Result};
use cli_support::operator_client::{OperatorSocketArgs, problem_error};
use holder::RequestToHolder;
use operator_protocol::operator::{AuthorityState, ShareSubmitReply, StatusReport};
use operator_protocol::session::{SessionRequest, ShareEnvelope};
use wire::Problem;

use super::fetch_request;
use crate::answers::{AwaitedHolder, OpenRequest};

pub(super) struct OpenUnlock<'a> {
    socket: &'a OperatorSocketArgs,
    pub(super) request: SessionRequest,
    /// The authority's last known status. Without it, every holder counts as awaited.
    pub(super) status: Option<StatusReport>,
}

impl<'a> OpenUnlock<'a> {
    pub(super) fn new(socket: &'a OperatorSocketArgs, request: SessionRequest) -> Self {
        Self {
            socket,
            request,
            status: None,
        }
    }

    pub(super) fn submit_share(&mut self, answer: &[u8]) -> Result<ShareSubmitReply> {
        let envelope = ShareEnvelope::from_armour(answer)?;
        let reply = fetch_request::submit_share(self.socket, &self.request.session, &envelope)?;
        let reply = reply.map_err(problem_error)?;
        self.status = Some(reply.status.clone());
        Ok(reply)
    }
}

impl OpenRequest for OpenUnlock<'_> {
    fn request(&self) -> RequestToHolder {
        RequestToHolder::Share(self.request.clone())
    }

    fn awaited(&self) -> Vec<AwaitedHolder> {
        let set = &self.request.chain.current().unlock;
        match &self.status {
            Some(status) if status.state == AuthorityState::Unlocked => Vec::new(),
            Some(status) => AwaitedHolder::unlockers(set, &status.accepted),
            None => AwaitedHolder::share_givers(set, &[]),
        }
    }

    fn submit(&mut self, answer: &[u8]) -> Result {
        self.submit_share(answer).map(drop)
    }

    /// The session survives every refusal, also that of an HSM which is down.
    fn is_about_one_answer(&self, error: &Error) -> bool {
        error.exit() == ExitKind::Refused || error.downcast_ref::<Problem>().is_some()
    }
}
