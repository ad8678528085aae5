//! Where a user is signed in, and the end of those sessions.
//!
//! A browser that is closed each night begins a new session each morning, and the applications keep the earlier ones. So
//! people see one entry for each device and application, and ending it ends all of them. A terminal is another machine
//! than the device that approved it, so it has an entry of its own while it has a token.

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

/// The sessions that people see as one, by their ids. There is at least one.
type Entry = BTreeMap<String, Trace>;

impl Login<'_> {
    /// The entry that was used last comes first.
    pub fn sessions(&self, user: UserId) -> Result<Vec<SessionView>> {
        let devices = self.store.devices_of(&[user])?;
        let view = |entry: Entry| {
            // An entry has the id of its newest session, which a verifier of 0.5.0 knows too.
            let (id, trace) = entry
                .into_iter()
                .max_by_key(|(_, trace)| (trace.last_used, trace.began))?;
            let device = devices.iter().find(|one| one.identity == trace.device);
            let app = trace.client.as_ref().and_then(|id| self.settings.app(id));
            Some(SessionView {
                id,
                kind: trace.kind,
                name: app.and_then(|app| app.name.clone()),
                application: trace.client,
                device: device.map(|one| one.label.clone()).unwrap_or_default(),
                began: trace.began,
                last_used: trace.last_used.clamp(trace.began.min(self.now), self.now),
            })
        };

        let mut all = Vec::from_iter(self.entries(user)?.into_iter().filter_map(view));
        all.sort_by_key(|one| Reverse(one.last_used));
        Ok(all)
    }

    /// Ends the entry that has, or has had, this [`SessionView::id`]. The end of a browser's entry is a logout.
    pub fn end_one_session(&self, user: UserId, id: &str) -> Result<()> {
        self.as_user(user, |_| {
            let entries = self.entries(user)?;
            let found = entries
                .iter()
                .find_map(|entry| Some((entry, entry.get(id)?)));
            let (entry, named) = found.ok_or_else(|| {
                Error::Mistake(format!(
                    "this user has no session {:?}, or it has ended; see `dta user sessions NAME`",
                    shortened(id)
                ))
            })?;

            let client = named.client.as_deref();
            if let Some(client) = client {
                for trace in entry.values() {
                    self.store.end_visit(user, trace.sid, client)?;
                }
                self.end_tokens(user, client, named)?;
            } else {
                self.store
                    .end_sessions(Sessions::InBrowser(user, named.device, Seconds::MAX))?;
            }

            self.note_routine(What::SessionEnded, user, Some(named.device), client)
        })
    }

    /// Ends all of the user's sessions and tokens, also those with offline access. The devices stay.
    pub fn end_all_sessions(&self, user: UserId) -> Result<()> {
        self.as_user(user, |_| {
            self.store.end_sessions(Sessions::Of(&[user]))?;
            self.note_routine(What::AllSessionsEnded, user, None, None)
        })
    }

    /// Ends the codes and tokens of the entry that `named` is in, also those with offline access.
    fn end_tokens(&self, user: UserId, client: &str, named: &Trace) -> Result<()> {
        for grant in self.store.grants_of(user)? {
            let asked = &grant.authorization;
            let is_meant = match named.kind {
                SessionKind::Terminal => grant.sid == named.sid,
                _ => grant.device == named.device && asked.flow() != Flow::Terminal,
            };
            if is_meant && asked.client == client {
                self.store.end_grant(&grant.hash)?;
            }
        }

        Ok(())
    }

    fn entries(&self, user: UserId) -> Result<Vec<Entry>> {
        let mut entries = BTreeMap::<_, Entry>::new();
        for (id, trace) in self.traces(user)? {
            let terminal = (trace.kind == SessionKind::Terminal).then_some(trace.sid);
            let place = (trace.device, trace.client.clone(), terminal);
            entries.entry(place).or_default().insert(id, trace);
        }
        Ok(entries.into_values().collect())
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
        // Whoever has approved an attacker's terminal looks for it at once, perhaps before it has fetched its tokens.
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

        // Of several records of one session, the last stays: that of its newest token.
        let with_id = |trace: Trace| (digest(&(trace.sid, &trace.client)), trace);
        Ok(traces.into_iter().map(with_id).collect())
    }
}
