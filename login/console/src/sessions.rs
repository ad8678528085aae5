//! The console's sessions. Every request asks the verifier whether its session is still that of a member.
//!
//! A form outlasts the session whose page showed it. Its action is then held, and only a click on its review page
//! carries it out.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::error::{failed, refused};
use base::sync::lock;
use base::{ExitKind, Hash, Result};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Request};
use http_body_util::Full;
use hyper::body::Incoming;
use listener::{ConnectedPeer, RequestHandler};
use login::applications::FormParams;
use login::help_desk::CONSOLE_SESSION_LIFETIME;
use login::{DAY, MINUTE, Seconds, SecretText};
use login_server::verifier::help_desk::{ConsoleMembership, HelpDeskRequest};
use login_server::verifier::now;
use server_support::http::{BufferedResponse, read_body, see_other};
use subtle::ConstantTimeEq;

use crate::Config;
use crate::pages::review::{CANCEL_PATH, CONFIRM_PATH, REVIEW_PATH, with_ticket};
use crate::pages::{self, PageContext};
use crate::relying_party::{CompletedSignIn, RelyingParty};
use crate::routes::ConsoleRequest;
use crate::submissions::{FormHistory, SubmittedForm};
use crate::verifier_client::{ConsoleActionError, VerifierClient};

const SESSION_COOKIE: &str = "session";
/// How long after its PIN the console still recognises a session's forms. The verifier ends the session much sooner.
const SESSION_RETENTION: Seconds = DAY;
/// A form of this size still fits into one request to the verifier.
const MAX_FORM_LEN: usize = 1 << 20;
const FORM_TIMEOUT: Duration = Duration::from_secs(15);
const SECURITY_HEADERS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

pub(crate) struct ConsoleServer {
    verifier: VerifierClient,
    relying_party: RelyingParty,
    /// By the hash of their cookies.
    sessions: Mutex<HashMap<Hash, Arc<ConsoleSession>>>,
}

struct ConsoleSession {
    sign_in: CompletedSignIn,
    /// The CSRF token, which each form carries and no other site can know. The part before its dot stays the same when
    /// the same person signs in again in this browser.
    csrf_token: SecretText,
    forms: Arc<FormHistory>,
}

/// All that a member's request needs. It borrows nothing, so it can outlast its connection.
struct MemberVisit {
    verifier: VerifierClient,
    session: Arc<ConsoleSession>,
    member: ConsoleMembership,
    path: String,
    logout: String,
}

impl ConsoleSession {
    fn is_fresh(&self) -> bool {
        now() < self.sign_in.claims.auth_time + CONSOLE_SESSION_LIFETIME
    }

    /// The part of the token that later sessions inherit.
    fn lineage(&self) -> &str {
        lineage_of(&self.csrf_token.0)
    }

    /// Reads a form that comes from a page of this session, or of an earlier one of the same person in this browser.
    async fn read_form(&self, path: &str, body: Incoming) -> Result<SubmittedForm> {
        let body = tokio::time::timeout(FORM_TIMEOUT, read_body(body, MAX_FORM_LEN)).await;
        let body = body.ok().and_then(Result::ok);
        let form = SubmittedForm::parse(
            path,
            &body.ok_or_else(|| {
                refused(format!(
                    "the form is incomplete, or larger than {} KiB",
                    MAX_FORM_LEN >> 10
                ))
            })?,
        );

        let token = form.fields.get("token").unwrap_or_default();
        if !constant_time_eq(lineage_of(token), self.lineage()) {
            return Err(refused(
                "this form is from an expired session, or from another website, so nothing was changed",
            ));
        }
        Ok(form)
    }

    fn has_shown(&self, form: &SubmittedForm) -> bool {
        constant_time_eq(
            form.fields.get("token").unwrap_or_default(),
            &self.csrf_token.0,
        )
    }
}

impl MemberVisit {
    fn request(&self) -> ConsoleRequest<'_> {
        let member = &self.member;
        ConsoleRequest {
            verifier: &self.verifier,
            access_token: &self.session.sign_in.access_token,
            change_id: None,
            desk: &member.desk,
            admin_group: member.admin_group.as_deref(),
            context: PageContext {
                path: &self.path,
                name: &member.name,
                is_admin: member.administers,
                apps: &member.apps,
                groups_imported_at: member.groups_imported_at,
                sends_email: member.sends_email,
                csrf_token: &self.session.csrf_token,
                logout: &self.logout,
            },
        }
    }

    async fn show(&self, query: &FormParams) -> BufferedResponse {
        let request = self.request();
        if self.path != REVIEW_PATH {
            return request.show(&self.path, query).await;
        }

        match self
            .session
            .forms
            .pending(query.get("ticket").unwrap_or_default())
        {
            Some(pending) => {
                // The action may wait only because its reply was lost.
                let change = request.for_change(&pending.change_id);
                match change.receipt_page(&pending.action).await {
                    Some(result) => result,
                    None => request.review(&pending.action, &pending.ticket).await,
                }
            }
            None => request.context.nothing_waits_page(),
        }
    }

    async fn submit(self, sent: SubmittedForm) -> BufferedResponse {
        let from_this_session = self.session.has_shown(&sent);
        let request = self.request();
        self.session
            .forms
            .submit(&request, &sent, from_this_session)
            .await
    }
}

fn lineage_of(token: &str) -> &str {
    token.split('.').next().unwrap_or_default()
}

fn constant_time_eq(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

impl RequestHandler for ConsoleServer {
    type Body = Full<Bytes>;

    async fn handle(
        &self,
        request: Request<Incoming>,
        visitor: &ConnectedPeer,
    ) -> BufferedResponse {
        let (head, body) = request.into_parts();
        let answer = self.answer(&head, body, visitor).await;
        let mut answer = answer.unwrap_or_else(|error| {
            pages::error_page(
                if error.exit() == ExitKind::Refused {
                    403
                } else {
                    503
                },
                &error,
            )
        });

        for (name, value) in SECURITY_HEADERS {
            answer
                .headers_mut()
                .insert(name, HeaderValue::from_static(value));
        }
        answer
    }
}

impl ConsoleServer {
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let id = config.client_id().to_owned();
        Ok(Self {
            relying_party: RelyingParty::new(
                config.issuer.clone(),
                id,
                config.url.clone(),
                config.ca_file.as_deref(),
            )?,
            verifier: VerifierClient {
                socket: config.verifier_socket.clone(),
            },
            sessions: Mutex::default(),
        })
    }

    async fn answer(
        &self,
        head: &Parts,
        body: Incoming,
        visitor: &ConnectedPeer,
    ) -> Result<BufferedResponse> {
        let path = head.uri.path();
        let query = FormParams::parse(head.uri.query().unwrap_or_default().as_bytes());

        if let Some(file) = pages::static_file(path) {
            return Ok(file);
        }
        if let ("/", Some(state)) = (path, query.get("state")) {
            return self.complete_sign_in(head, &query, state).await;
        }
        let ticket = query.get("ticket").unwrap_or_default();
        if path == CONFIRM_PATH {
            return self
                .relying_party
                .send_to_login(&[("prompt", "login")], &with_ticket(REVIEW_PATH, ticket))
                .await;
        }
        if path == CANCEL_PATH {
            if let Some(session) = self.find_session(head) {
                session.forms.cancel(ticket);
            }
            return Ok(see_other("/"));
        }

        let (session, member) = match self.authenticate(head).await {
            Err(ConsoleActionError::SignedOut) if head.method == Method::GET => {
                let recent = (CONSOLE_SESSION_LIFETIME - MINUTE).to_string();
                let return_path = head
                    .uri
                    .path_and_query()
                    .map_or("/", |return_path| return_path.as_str());
                return self
                    .relying_party
                    .send_to_login(&[("max_age", &recent)], return_path)
                    .await;
            }
            Err(ConsoleActionError::SignedOut) if head.method == Method::POST => {
                return self.hold_until_next_pin(head, body).await;
            }
            found => found?,
        };

        let logout = self.relying_party.logout_url(&session.sign_in).await?;
        let visit = MemberVisit {
            verifier: self.verifier.clone(),
            session,
            member,
            path: path.to_owned(),
            logout: logout.as_str().to_owned(),
        };
        if head.method != Method::POST {
            return Ok(visit.show(&query).await);
        }

        let sent = visit.session.read_form(path, body).await?;
        // From here on, a shutdown waits for this request.
        visitor.activity.mark_authenticated();
        // A second click makes the browser drop the first connection, and this future with it. The task goes on, so the
        // second request finds its reply.
        tokio::spawn(visit.submit(sent)).await.map_err(failed)
    }

    /// Answers a form whose session has ended.
    async fn hold_until_next_pin(&self, head: &Parts, body: Incoming) -> Result<BufferedResponse> {
        let session = self
            .find_session(head)
            .ok_or(ConsoleActionError::SignedOut)?;
        let path = head.uri.path();
        let sent = session.read_form(path, body).await?;
        if session.forms.has_completed(&sent).await {
            return Ok(pages::already_done_page());
        }

        let wanted = session.forms.action_of(path, &sent);
        let ticket = session
            .forms
            .hold(wanted.ok_or(ConsoleActionError::SignedOut)?);
        Ok(pages::session_ended_page(&ticket))
    }

    async fn complete_sign_in(
        &self,
        head: &Parts,
        query: &FormParams,
        state: &str,
    ) -> Result<BufferedResponse> {
        let Some(sign_in) = self
            .relying_party
            .handle_callback(head, query, state)
            .await?
        else {
            return Ok(see_other("/"));
        };

        // The PIN of another member at this browser does not confirm the first one's form.
        let earlier = self
            .find_session(head)
            .filter(|old| old.sign_in.claims.sub == sign_in.claims.sub);
        let lineage = match &earlier {
            Some(old) => SecretText(old.lineage().to_owned()),
            None => SecretText::random_long(),
        };

        let session = ConsoleSession {
            csrf_token: SecretText(format!("{}.{}", lineage.0, SecretText::random_long().0)),
            forms: earlier
                .map(|old| Arc::clone(&old.forms))
                .unwrap_or_default(),
            sign_in,
        };
        let cookie = SecretText::random_long();

        if !session.is_fresh() {
            return Err(refused("the login service's clock is behind the console's"));
        }
        self.membership(&session).await?;

        let redirect = see_other(&session.sign_in.return_path);
        let mut sessions = lock(&self.sessions);
        sessions.retain(|_, session| now() < session.sign_in.claims.auth_time + SESSION_RETENTION);
        sessions.insert(base::sha256(cookie.0.as_bytes()), Arc::new(session));

        let redirect = self.relying_party.set_cookie(redirect, state, "", 0);
        Ok(self
            .relying_party
            .set_cookie(redirect, SESSION_COOKIE, &cookie.0, SESSION_RETENTION))
    }

    fn find_session(&self, head: &Parts) -> Option<Arc<ConsoleSession>> {
        let hash = base::sha256(self.relying_party.cookie(head, SESSION_COOKIE)?.as_bytes());
        lock(&self.sessions).get(&hash).cloned()
    }

    async fn authenticate(
        &self,
        head: &Parts,
    ) -> Result<(Arc<ConsoleSession>, ConsoleMembership), ConsoleActionError> {
        let session = self
            .find_session(head)
            .ok_or(ConsoleActionError::SignedOut)?;
        let membership = self.membership(&session).await?;
        Ok((session, membership))
    }

    async fn membership(
        &self,
        session: &ConsoleSession,
    ) -> Result<ConsoleMembership, ConsoleActionError> {
        let token = &session.sign_in.access_token;
        self.verifier
            .send(token, None, HelpDeskRequest::Enter)
            .await
    }
}

#[cfg(test)]
mod tests;
