//! What has become of the forms that one member has sent from one browser.
//!
//! A double click, a reload and a lost reply all send a form again. Each form on a page has a random value of its own,
//! so the console recognises it, does not act again, and repeats its reply. If the console has itself missed the
//! verifier's reply, the verifier does the same by the [change's id](login::change_receipts).

use std::collections::{HashSet, VecDeque};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::Hash;
use base::sync::lock;
use login::applications::FormParams;
use login::change_receipts::CHANGE_ID_LIFETIME;
use login::help_desk::FRESH_PIN_WINDOW;
use login::invitations::OpenInvitation;
use login::{Seconds, SecretText};
use login_server::verifier::now;
use server_support::http::{BufferedResponse, see_other};

use crate::actions::ConsoleAction;
use crate::pages::review::{REVIEW_PATH, with_ticket};
use crate::routes::{ActionOutcome, ConsoleRequest, NOT_FOUND_MESSAGE};

/// The field with a form's random value.
pub(crate) const NONCE_FIELD: &str = "once";
/// Each tab can have an action that waits. Beyond this number, the oldest is dropped.
const MAX_PENDING: usize = 16;
const PENDING_LIFETIME: Seconds = CHANGE_ID_LIFETIME;
/// A reply may show a secret, which must be no easier to see again than to replace.
const REPLY_RETENTION: Duration = Duration::from_secs(FRESH_PIN_WINDOW.unsigned_abs());

pub(crate) struct SubmittedForm {
    pub(crate) fields: FormParams,
    /// The same for a form that is sent again unchanged. `None` if it has no [`NONCE_FIELD`].
    id: Option<Hash>,
}

/// It passes from a session to the next one of the same member in the same browser.
#[derive(Default)]
pub(crate) struct FormHistory {
    pending: Mutex<VecDeque<PendingAction>>,
    /// Locked while a form is carried out, so that its repetition waits for the reply.
    completed: tokio::sync::Mutex<CompletedForms>,
}

/// An action that waits for a fresh PIN, for the click on its review page, or for another attempt.
#[derive(Clone)]
pub(crate) struct PendingAction {
    pub(crate) action: ConsoleAction,
    /// The review page's address and its button carry this value, so a click counts only for the action that the page
    /// showed.
    pub(crate) ticket: SecretText,
    /// The same for each attempt, whether the form is sent again or the action is confirmed by its ticket.
    pub(crate) change_id: SecretText,
    /// What the action was typed into, and that form's id.
    fields: FormParams,
    form_id: Option<Hash>,
    held_at: Seconds,
}

#[derive(Default)]
struct CompletedForms {
    ids: HashSet<Hash>,
    /// Only the latest reply is sure to be still true.
    latest: Option<LatestReply>,
}

struct LatestReply {
    form_id: Hash,
    reply: BufferedResponse,
    /// The invitation that the reply shows, with its user's name.
    invitation: Option<(String, OpenInvitation)>,
}

impl SubmittedForm {
    pub(crate) fn parse(path: &str, body: &[u8]) -> Self {
        let fields = FormParams::parse(body);
        let id = (fields.get(NONCE_FIELD))
            .map(|_| base::sha256(&[path.as_bytes(), b"?", body].concat()));
        Self { fields, id }
    }
}

impl FormHistory {
    /// Carries out a form, unless that was done before. A form that is not `from_this_session` is held for review.
    pub(crate) async fn submit(
        self: &Arc<Self>,
        request: &ConsoleRequest<'_>,
        sent: &SubmittedForm,
        from_this_session: bool,
    ) -> BufferedResponse {
        let context = &request.context;
        let mut completed = self.completed.lock().await;
        if let Some(id) = sent.id.filter(|id| completed.ids.contains(id)) {
            return match &completed.latest {
                Some(latest) if latest.form_id == id => latest.repeat(request).await,
                _ => context.already_done_page(),
            };
        }

        let is_reviewed = context.path == REVIEW_PATH;
        let Some(wanted) = self.action_of(context.path, sent) else {
            return match is_reviewed {
                true => context.nothing_waits_page(),
                false => context.error_page(404, NOT_FOUND_MESSAGE),
            };
        };
        // A PIN has been typed since the form was shown, and a PIN never stands for consent to an action.
        if !from_this_session {
            return see_other(&with_ticket(REVIEW_PATH, &self.hold(wanted).0));
        }

        // A held action stays without `seen`, because whoever types the PIN gets a review of their own.
        let seen = sent.fields.get("seen").filter(|_| is_reviewed);
        let action = wanted.action.clone().with_reviewed_version(seen);
        let change = request.for_change(&wanted.change_id);
        let outcome = change.perform(&action, &wanted.fields).await;
        let reply = match outcome {
            ActionOutcome::NeedsPin => return context.pin_required_page(&self.hold(wanted)),
            ActionOutcome::NeedsReview => {
                return see_other(&with_ticket(REVIEW_PATH, &self.hold(wanted).0));
            }
            ActionOutcome::Unconfirmed => {
                return context.unconfirmed_page(&self.hold(wanted), seen);
            }
            ActionOutcome::Refused(reply) => return reply,
            ActionOutcome::Done(reply) => reply,
        };

        lock(&self.pending).retain(|other| !other.is_same_as(&wanted));
        completed
            .ids
            .extend(sent.id.into_iter().chain(wanted.form_id));
        let mut invitation = None;
        if let Some(name) = action.invitee()
            && let Ok(invitee) = request.fetch_user(name).await
        {
            invitation = invitee.invitation.map(|open| (name.to_owned(), open));
        }
        completed.latest = sent.id.map(|form_id| LatestReply {
            form_id,
            reply: reply.clone(),
            invitation,
        });
        tokio::spawn(Arc::clone(self).forget_reply_later(sent.id));
        reply
    }

    pub(crate) async fn has_completed(&self, sent: &SubmittedForm) -> bool {
        let completed = self.completed.lock().await;
        sent.id.is_some_and(|id| completed.ids.contains(&id))
    }

    /// The action that a form sent to `path` asks for. A review page's form asks for the action that has its ticket.
    pub(crate) fn action_of(&self, path: &str, sent: &SubmittedForm) -> Option<PendingAction> {
        if path == REVIEW_PATH {
            return self.pending(sent.fields.get("ticket")?);
        }

        Some(PendingAction {
            action: ConsoleAction::from_form(path, &sent.fields)?,
            ticket: SecretText::random_long(),
            change_id: (sent.id)
                .map_or_else(SecretText::random_long, |id| SecretText(id.to_string())),
            fields: sent.fields.clone(),
            form_id: sent.id,
            held_at: now(),
        })
    }

    /// Keeps the action for its review, and returns its ticket.
    pub(crate) fn hold(&self, wanted: PendingAction) -> SecretText {
        let mut pending = lock(&self.pending);
        if let Some(held) = pending.iter().find(|held| held.is_same_as(&wanted)) {
            return held.ticket.clone();
        }

        if pending.len() == MAX_PENDING {
            pending.pop_front();
        }
        let ticket = wanted.ticket.clone();
        pending.push_back(wanted);
        ticket
    }

    pub(crate) fn pending(&self, ticket: &str) -> Option<PendingAction> {
        let mut pending = lock(&self.pending);
        pending.retain(|held| now() < held.held_at + PENDING_LIFETIME);
        pending.iter().find(|held| held.ticket.0 == ticket).cloned()
    }

    pub(crate) fn cancel(&self, ticket: &str) {
        lock(&self.pending).retain(|held| held.ticket.0 != ticket);
    }

    async fn forget_reply_later(self: Arc<Self>, id: Option<Hash>) {
        tokio::time::sleep(REPLY_RETENTION).await;
        let mut completed = self.completed.lock().await;
        completed
            .latest
            .take_if(|latest| Some(latest.form_id) == id);
    }
}

impl LatestReply {
    async fn repeat(&self, request: &ConsoleRequest<'_>) -> BufferedResponse {
        if let Some((name, shown)) = &self.invitation
            && let Ok(invitee) = request.fetch_user(name).await
            && invitee.invitation.as_ref() != Some(shown)
        {
            return request.context.invitation_ended_page(name);
        }
        self.reply.clone()
    }
}

impl PendingAction {
    fn is_same_as(&self, other: &Self) -> bool {
        self.ticket.0 == other.ticket.0 || (self.form_id.is_some() && self.form_id == other.form_id)
    }
}
