//! Where a user is signed in, and the end of any one of those sessions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::access::{Flow, TOKEN_LIFE, VISIT_LIFE};
use crate::api::{SessionKind, SessionView};
use crate::crew::digest;
use crate::events::What;
use crate::ids::{DeviceId, SessionId, UserId};
use crate::names::shortened;
use crate::records::{Grant, Via};
use crate::store::Sessions;
use crate::{Error, Login, Result, Seconds};

/// What the store knows of a browser's session, or of a session at one application.
struct Trace {
    sid: SessionId,
    client: Option<String>,
    kind: SessionKind,
    device: DeviceId,
    began: Seconds,
    last_used: Seconds,
}

impl Login<'_> {
    /// The session that was used last comes first.
    pub fn sessions(&self, user: UserId) -> Result<Vec<SessionView>> {
        let devices = self.store.devices_of(&[user])?;
        let view = |(id, trace): (String, Trace)| {
            let device = devices.iter().find(|one| one.identity == trace.device);
            let app = trace.client.as_ref().and_then(|id| self.settings.app(id));
            SessionView {
                id,
                kind: trace.kind,
                name: app.and_then(|app| app.name.clone()),
                application: trace.client,
                device: device.map(|one| one.label.clone()).unwrap_or_default(),
                began: trace.began,
                last_used: trace.last_used.clamp(trace.began.min(self.now), self.now),
            }
        };
        let mut all = Vec::from_iter(self.traces(user)?.into_iter().map(view));
        all.sort_by_key(|one| Reverse(one.last_used));
        Ok(all)
    }

    /// Ends the session with this [`SessionView::id`]. The end of a browser's session is that of a logout.
    pub fn end_one_session(&self, user: UserId, id: &str) -> Result<()> {
        self.as_user(user, |_| {
            let trace = self.traces(user)?.remove(id).ok_or_else(|| {
                Error::Mistake(format!(
                    "this user has no session {:?}, or it has ended; see `dta user sessions NAME`",
                    shortened(id)
                ))
            })?;
            match &trace.client {
                Some(client) => self.store.end_visit(user, trace.sid, client)?,
                None => self.store.end_sessions(Sessions::One(user, trace.sid))?,
            }
            let (device, client) = (Some(trace.device), trace.client.as_deref());
            self.note_routine(What::SessionEnded, user, device, client)
        })
    }

    /// The user's sessions, by their ids. An application that hears of logouts counts even after its tokens have expired,
    /// because it may keep a session of its own.
    fn traces(&self, user: UserId) -> Result<BTreeMap<String, Trace>> {
        let mut traces = Vec::new();
        for visit in self.store.open_visits(user, self.now)? {
            traces.push(Trace {
                sid: visit.sid,
                client: Some(visit.client),
                kind: SessionKind::Application,
                device: visit.device,
                began: visit.began,
                last_used: visit.expires - VISIT_LIFE,
            });
        }
        let mut grants = self.store.grants_of(user)?;
        // Whoever has approved a stranger's terminal looks for it at once, perhaps before it has fetched its tokens.
        let is_signed_in = |grant: &Grant| {
            grant.token_hash.is_some() || grant.authorization.flow() == Flow::Terminal
        };
        grants.retain(|grant| is_signed_in(grant) && self.now < grant.expires);
        grants.sort_by_key(|grant| grant.token_until.unwrap_or(grant.expires));
        traces.extend(grants.into_iter().map(|grant| Trace {
            sid: grant.sid,
            kind: match grant.authorization.via {
                Some(Via::Terminal) => SessionKind::Terminal,
                Some(Via::Phone) => SessionKind::Screen,
                Some(Via::Signed(..)) | None => SessionKind::Application,
            },
            client: Some(grant.authorization.client),
            device: grant.device,
            began: grant.began,
            last_used: grant.token_until.unwrap_or(grant.expires) - TOKEN_LIFE,
        }));
        let mut sessions = self.store.sessions_of(user)?;
        sessions.retain(|session| self.now < session.idle_until.min(session.expires));
        traces.extend(sessions.into_iter().map(|session| Trace {
            sid: session.sid,
            client: None,
            kind: SessionKind::Browser,
            device: session.device,
            began: session.began,
            last_used: session.idle_until - self.settings.session_idle,
        }));
        // Of several traces of one session, the last stays: that of its newest token.
        let with_id = |trace: Trace| (digest(&(trace.sid, &trace.client)), trace);
        Ok(traces.into_iter().map(with_id).collect())
    }
}
