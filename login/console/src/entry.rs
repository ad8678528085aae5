//! The console's sessions. Every request asks the verifier whether its session is still that of a member.
//!
//! A form outlasts the session whose page showed it. Its action is then held, and only a click on its review page
//! carries it out.

use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use base::error::refused;
use base::sync::lock;
use base::{Exit, Hash, Result};
use bytes::Bytes;
use http::request::Parts;
use http::{HeaderValue, Method, Request};
use http_body_util::Full;
use hyper::body::Incoming;
use listener::{Host, Visitor};
use login::applications::Form;
use login::help_desk::SESSION_LIFE;
use login::{DAY, MINUTE, Seconds, Secret};
use login_server::verifier::help_desk::{Membership, Order};
use login_server::verifier::now;
use server_support::http::{Reply, read_body, see_other};
use subtle::ConstantTimeEq;

use crate::Config;
use crate::orders::Asked;
use crate::pages::review::REVIEW;
use crate::pages::{self, Frame};
use crate::party::{Entered, Party};
use crate::routes::{Acted, NOTHING_HERE, Visit};
use crate::verifier::{Declined, Verifier};

const SESSION: &str = "session";
/// The path that sends a member to type the PIN for an action. They come back to its review page.
const CONFIRM: &str = "/confirm";
/// How long after its PIN the console still recognises a session's forms. The verifier ends the session much sooner.
const REMEMBERED_FOR: Seconds = DAY;
/// A form of this size still fits into one request to the verifier.
const LONGEST_FORM: usize = 1 << 20;
const FORM_WITHIN: Duration = Duration::from_secs(15);
const ALWAYS: [(&str, &str); 4] = [
    (
        "content-security-policy",
        "default-src 'none'; style-src 'self'; img-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'",
    ),
    ("referrer-policy", "no-referrer"),
    ("x-content-type-options", "nosniff"),
    ("x-frame-options", "DENY"),
];

pub(crate) struct Console {
    verifier: Verifier,
    party: Party,
    /// By the hash of their cookies.
    sessions: Mutex<HashMap<Hash, Arc<Session>>>,
}

struct Session {
    entered: Entered,
    /// The CSRF token, which each form carries and no other site can know. The part before its dot stays the same when
    /// the same person signs in again in this browser.
    token: Secret,
    /// The action that awaits review. Opening any other page drops it.
    waiting: Mutex<Option<Waiting>>,
}

/// An action that waits for a fresh PIN, or for the click on its review page.
#[derive(Clone)]
struct Waiting {
    asked: Asked,
    form: Form,
    /// The review page's button carries this value, so a click counts only for the action that the page showed.
    ticket: Secret,
}

impl Session {
    fn is_fresh(&self) -> bool {
        now() < self.entered.claims.auth_time + SESSION_LIFE
    }

    /// The part of the token that later sessions inherit.
    fn lineage(&self) -> &str {
        lineage_of(&self.token.0)
    }

    /// Reads a form that comes from a page of this session, or of an earlier one of the same person in this browser.
    async fn form_in(&self, body: Incoming) -> Result<Form> {
        let body = tokio::time::timeout(FORM_WITHIN, read_body(body, LONGEST_FORM)).await;
        let body = body.ok().and_then(Result::ok);
        let form = Form::parse(&body.ok_or_else(|| {
            refused(format!(
                "the form did not arrive whole, or has more than {} KiB",
                LONGEST_FORM >> 10
            ))
        })?);

        let token = form.get("token").unwrap_or_default();
        if !same(lineage_of(token), self.lineage()) {
            return Err(refused(
                "this form is from a session that the console has forgotten, or from another site, so nothing was changed",
            ));
        }
        Ok(form)
    }

    fn has_shown(&self, form: &Form) -> bool {
        same(form.get("token").unwrap_or_default(), &self.token.0)
    }

    /// Returns the action that a form sent to `path` asks for, and the form that it was typed into. Clears any pending
    /// action.
    fn order_by(&self, path: &str, sent: &Form) -> Option<(Asked, Form)> {
        let waiting = lock(&self.waiting).take();
        if path != REVIEW {
            return Some((Asked::of(path, sent)?, sent.clone()));
        }

        let shown =
            waiting.filter(|waiting| sent.get("ticket") == Some(waiting.ticket.0.as_str()))?;
        Some((shown.asked, shown.form))
    }

    fn keep(&self, asked: Asked, form: Form) {
        let ticket = Secret::long();
        *lock(&self.waiting) = Some(Waiting {
            asked,
            form,
            ticket,
        });
    }
}

fn lineage_of(token: &str) -> &str {
    token.split('.').next().unwrap_or_default()
}

fn same(one: &str, other: &str) -> bool {
    one.as_bytes().ct_eq(other.as_bytes()).into()
}

impl Host for Console {
    type Body = Full<Bytes>;

    async fn handle(&self, request: Request<Incoming>, visitor: &Visitor) -> Reply {
        let (head, body) = request.into_parts();
        let answer = self.answer(&head, body, visitor).await;
        let mut answer = answer.unwrap_or_else(|error| {
            pages::problem(
                if error.exit() == Exit::Refused {
                    403
                } else {
                    503
                },
                &error,
            )
        });

        for (name, value) in ALWAYS {
            answer
                .headers_mut()
                .insert(name, HeaderValue::from_static(value));
        }
        answer
    }
}

impl Console {
    pub(crate) fn new(config: &Config) -> Result<Self> {
        let id = config.client_id().to_owned();
        Ok(Self {
            party: Party::new(
                config.issuer.clone(),
                id,
                config.url.clone(),
                config.ca_file.as_deref(),
            )?,
            verifier: config.verifier()?,
            sessions: Mutex::default(),
        })
    }

    async fn answer(&self, head: &Parts, body: Incoming, visitor: &Visitor) -> Result<Reply> {
        let path = head.uri.path();
        let query = Form::parse(head.uri.query().unwrap_or_default().as_bytes());

        if let Some(file) = pages::file(path) {
            return Ok(file);
        }
        if let ("/", Some(state)) = (path, query.get("state")) {
            return self.admit(head, &query, state).await;
        }
        if path == CONFIRM {
            return self
                .party
                .send_to_login(&[("prompt", "login")], REVIEW)
                .await;
        }

        let (session, member) = match self.session(head).await {
            Err(Declined::SignedOut) if head.method == Method::GET => {
                let recent = (SESSION_LIFE - MINUTE).to_string();
                let wanted = head
                    .uri
                    .path_and_query()
                    .map_or("/", |wanted| wanted.as_str());
                return self
                    .party
                    .send_to_login(&[("max_age", &recent)], wanted)
                    .await;
            }
            Err(Declined::SignedOut) if head.method == Method::POST => {
                return self.keep_for_the_next_pin(head, body).await;
            }
            found => found?,
        };

        let logout = self.party.logout(&session.entered).await?;
        let visit = Visit {
            verifier: &self.verifier,
            access_token: &session.entered.access_token,
            desk: &member.desk,
            admin_group: member.admin_group.as_deref(),
            frame: Frame {
                path,
                name: &member.name,
                administers: member.administers,
                apps: &member.apps,
                groups_imported_at: member.groups_imported_at,
                token: &session.token,
                logout: logout.as_str(),
            },
        };
        let none_waits = || {
            let none = "no change is waiting for you. If it has not been made, send its form again";
            visit.frame.mistake(409, none)
        };

        if head.method != Method::POST {
            let waiting = match path {
                REVIEW => lock(&session.waiting).clone(),
                _ => {
                    lock(&session.waiting).take();
                    return Ok(visit.show(path, &query).await);
                }
            };
            return Ok(match waiting {
                Some(waiting) => visit.review(&waiting.asked, &waiting.ticket).await,
                None => none_waits(),
            });
        }

        let sent = session.form_in(body).await?;
        let Some((asked, form)) = session.order_by(path, &sent) else {
            return Ok(match path {
                REVIEW => none_waits(),
                _ => visit.frame.mistake(404, NOTHING_HERE),
            });
        };
        // A PIN has been typed since the form was shown, and a PIN never stands for consent to an action.
        if !session.has_shown(&sent) {
            session.keep(asked, form);
            return Ok(see_other(REVIEW));
        }

        // From here on, a shutdown waits for this request.
        visitor.activity.prove();
        let seen = sent.get("seen").filter(|_| path == REVIEW);
        Ok(match visit.act(asked.clone().reviewed(seen), &form).await {
            Acted::Settled(reply) => reply,
            // The action is held without `seen`, because whoever types the PIN gets a review of their own.
            Acted::Waits(reply) => {
                session.keep(asked, form);
                reply
            }
        })
    }

    /// Answers a form whose session has ended.
    async fn keep_for_the_next_pin(&self, head: &Parts, body: Incoming) -> Result<Reply> {
        let session = self.session_of(head).ok_or(Declined::SignedOut)?;
        let sent = session.form_in(body).await?;
        let order = session.order_by(head.uri.path(), &sent);
        let (asked, form) = order.ok_or(Declined::SignedOut)?;

        session.keep(asked, form);
        Ok(pages::kept())
    }

    async fn admit(&self, head: &Parts, query: &Form, state: &str) -> Result<Reply> {
        let Some(entered) = self.party.receive(head, query, state).await? else {
            return Ok(see_other("/"));
        };

        // The PIN of another member at this browser does not confirm the first one's form.
        let earlier = self
            .session_of(head)
            .filter(|old| old.entered.claims.sub == entered.claims.sub);
        let lineage = match &earlier {
            Some(old) => Secret(old.lineage().to_owned()),
            None => Secret::long(),
        };
        let waiting = earlier.and_then(|old| lock(&old.waiting).take());

        let session = Session {
            token: Secret(format!("{}.{}", lineage.0, Secret::long().0)),
            waiting: Mutex::new(waiting.filter(|_| entered.wanted == REVIEW)),
            entered,
        };
        let cookie = Secret::long();

        if !session.is_fresh() {
            return Err(refused("the login's clock is behind the console's"));
        }
        self.membership(&session).await?;

        let wanted = see_other(&session.entered.wanted);
        let mut sessions = lock(&self.sessions);
        sessions.retain(|_, session| now() < session.entered.claims.auth_time + REMEMBERED_FOR);
        sessions.insert(base::sha256(cookie.0.as_bytes()), Arc::new(session));

        let wanted = self.party.set_cookie(wanted, state, "", 0);
        Ok(self
            .party
            .set_cookie(wanted, SESSION, &cookie.0, REMEMBERED_FOR))
    }

    fn session_of(&self, head: &Parts) -> Option<Arc<Session>> {
        let hash = base::sha256(self.party.cookie(head, SESSION)?.as_bytes());
        lock(&self.sessions).get(&hash).cloned()
    }

    async fn session(&self, head: &Parts) -> Result<(Arc<Session>, Membership), Declined> {
        let session = self.session_of(head).ok_or(Declined::SignedOut)?;
        let membership = self.membership(&session).await?;
        Ok((session, membership))
    }

    async fn membership(&self, session: &Session) -> Result<Membership, Declined> {
        let token = &session.entered.access_token;
        self.verifier.order(token, Order::Enter).await
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests;
