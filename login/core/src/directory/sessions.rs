//! Where a user is signed in, and the end of those sessions.
//!
//! A browser that is closed each night begins a new session each morning, and the applications keep the earlier ones. So
//! people see one entry for each device and application, and ending it ends all of them. A terminal is another machine
//! than the device that approved it, so it has an entry of its own while it has a token. The other screens that a device has
//! signed in to an application share one entry, beside that of the device itself.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use crate::access::{APP_SESSION_LIFETIME, AccessFlow, TOKEN_LIFETIME};
use crate::api::{SessionKind, SessionView};
use crate::cluster_members::digest;
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, SessionId, UserId};
use crate::name_normalisation::shorten;
use crate::records::{OAuthGrant, SessionlessApproval};
use crate::store::{CodeSelector, SessionSelector};
use crate::{Error, LoginContext, Result, Seconds};

/// What the store knows of a browser's session, or of a session at one application.
struct SessionActivity {
    sid: SessionId,
    client: Option<String>,
    kind: SessionKind,
    device: DeviceId,
    began: Seconds,
    last_used: Seconds,
}

/// The sessions that people see as one, by their ids. There is at least one.
type SessionListEntry = BTreeMap<String, SessionActivity>;

impl LoginContext<'_> {
    /// The entry that was used last comes first.
    pub fn sessions(&self, user: UserId) -> Result<Vec<SessionView>> {
        let devices = self.store.devices_of(&[user])?;
        let view = |entry: SessionListEntry| {
            // An entry has the id of its newest session, which a verifier of 0.5.0 knows too.
            let (id, activity) = entry
                .into_iter()
                .max_by_key(|(_, activity)| (activity.last_used, activity.began))?;
            let device = devices.iter().find(|one| one.identity == activity.device);
            let app = activity
                .client
                .as_ref()
                .and_then(|id| self.settings.app(id));
            Some(SessionView {
                id,
                kind: activity.kind,
                name: app.and_then(|app| app.name.clone()),
                application: activity.client,
                device: device.map(|one| one.label.clone()).unwrap_or_default(),
                device_id: activity.device,
                began: activity.began,
                last_used: activity
                    .last_used
                    .clamp(activity.began.min(self.now), self.now),
            })
        };

        let mut all = Vec::from_iter(self.session_entries(user)?.into_iter().filter_map(view));
        all.sort_by_key(|one| Reverse(one.last_used));
        Ok(all)
    }

    /// Ends the entry that has, or has had, this [`SessionView::id`]. The end of a browser's entry is a logout.
    pub fn end_one_session(&self, user: UserId, id: &str) -> Result<()> {
        self.with_user_lock(user, |_| {
            let entries = self.session_entries(user)?;
            let found = entries
                .iter()
                .find_map(|entry| Some((entry, entry.get(id)?)));
            let (entry, named) = found.ok_or_else(|| {
                let what = format!(
                    "this user has no session {:?}, or it has ended",
                    shorten(id)
                );
                Error::Mistake(what).with_advice("see `dta user sessions NAME`")
            })?;

            let client = named.client.as_deref();
            if let Some(client) = client {
                for activity in entry.values() {
                    self.store.end_app_session(user, activity.sid, client)?;
                }
                self.end_tokens(user, client, named)?;
            } else {
                self.store.end_sessions(SessionSelector::InBrowser(
                    user,
                    named.device,
                    Seconds::MAX,
                ))?;
            }

            self.record_routine_event(
                LoginEventKind::SessionEnded,
                user,
                Some(named.device),
                client,
            )
        })
    }

    /// Ends all of the user's sessions and tokens, also those with offline access, and the codes that their devices have
    /// shown. The devices stay.
    pub fn end_all_sessions(&self, user: UserId) -> Result<()> {
        self.with_user_lock(user, |_| {
            self.store.end_sessions(SessionSelector::OfUsers(&[user]))?;
            for code in self.store.single_uses_of(user)? {
                if code.made_by.device().is_some() {
                    self.store.end_codes(CodeSelector::One(&code))?;
                }
            }
            self.record_routine_event(LoginEventKind::AllSessionsEnded, user, None, None)
        })
    }

    /// Ends the codes and tokens of the entry that `named` is in, also those with offline access.
    fn end_tokens(&self, user: UserId, client: &str, named: &SessionActivity) -> Result<()> {
        for grant in self.store.grants_of(user)? {
            let asked = &grant.authorization;
            let is_meant = match named.kind {
                SessionKind::Terminal => grant.sid == named.sid,
                _ => {
                    grant.device == named.device
                        && asked.flow() != AccessFlow::Terminal
                        && grant.sid.is_browser_session() == named.sid.is_browser_session()
                }
            };
            if is_meant && asked.client == client {
                self.store.end_grant(&grant.hash)?;
            }
        }

        Ok(())
    }

    fn session_entries(&self, user: UserId) -> Result<Vec<SessionListEntry>> {
        let mut entries = BTreeMap::<_, SessionListEntry>::new();
        for (id, activity) in self.session_activities(user)? {
            let terminal = (activity.kind == SessionKind::Terminal).then_some(activity.sid);
            let place = (
                activity.device,
                activity.client.clone(),
                activity.sid.is_browser_session(),
                terminal,
            );
            entries.entry(place).or_default().insert(id, activity);
        }
        Ok(entries.into_values().collect())
    }

    /// The user's sessions, by their ids. An application that hears of logouts counts even after its tokens have expired,
    /// because it may keep a session of its own.
    fn session_activities(&self, user: UserId) -> Result<BTreeMap<String, SessionActivity>> {
        let mut activities = Vec::new();
        for app_session in self.store.open_app_sessions(user, self.now)? {
            activities.push(SessionActivity {
                sid: app_session.sid,
                client: Some(app_session.client),
                kind: match app_session.sid.is_browser_session() {
                    true => SessionKind::Application,
                    false => SessionKind::Screen,
                },
                device: app_session.device,
                began: app_session.began,
                last_used: app_session.expires - APP_SESSION_LIFETIME,
            });
        }

        let mut grants = self.store.grants_of(user)?;
        // Whoever has approved an attacker's terminal looks for it at once, perhaps before it has fetched its tokens.
        let is_signed_in = |grant: &OAuthGrant| {
            grant.token_hash.is_some() || grant.authorization.flow() == AccessFlow::Terminal
        };
        grants.retain(|grant| is_signed_in(grant) && self.now < grant.expires);
        grants.sort_by_key(|grant| grant.token_until.unwrap_or(grant.expires));
        activities.extend(grants.into_iter().map(|grant| SessionActivity {
            sid: grant.sid,
            kind: match grant.authorization.via {
                Some(SessionlessApproval::Terminal) => SessionKind::Terminal,
                Some(SessionlessApproval::Phone) => SessionKind::Screen,
                Some(SessionlessApproval::Signed(..)) | None => SessionKind::Application,
            },
            client: Some(grant.authorization.client),
            device: grant.device,
            began: grant.began,
            last_used: grant.token_until.unwrap_or(grant.expires) - TOKEN_LIFETIME,
        }));

        let mut sessions = self.store.sessions_of(user)?;
        sessions.retain(|session| self.now < session.idle_until.min(session.expires));
        activities.extend(sessions.into_iter().map(|session| SessionActivity {
            sid: session.sid,
            client: None,
            kind: SessionKind::Browser,
            device: session.device,
            began: session.began,
            last_used: session.idle_until - self.settings.session_idle,
        }));

        // Of several records of one session, the last stays: that of its newest token.
        let with_id =
            |activity: SessionActivity| (digest(&(activity.sid, &activity.client)), activity);
        Ok(activities.into_iter().map(with_id).collect())
    }
}
