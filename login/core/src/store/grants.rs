//! The queries about what lets somebody in for a while: invitations, sessions, codes and tokens.

use super::columns::SqlParams;
use super::device_facts::PrefetchedCounts;
use super::{LoginStore, in_clause};
use crate::access::MintedCredential;
use crate::ids::{DeviceId, InvitedBy, SessionId, UserId};
use crate::records::{
    BrowserSession, InvitationHandout, OAuthGrant, SessionlessApproval, SingleUseCode,
};
use crate::{LoginRefusal, Result, Seconds};

/// Which single-use codes to end.
#[derive(Clone, Copy)]
pub(crate) enum CodeSelector<'a> {
    One(&'a SingleUseCode),
    /// The codes of a few users. The list must not be empty.
    OfUsers(&'a [UserId]),
    MadeBy(UserId, &'a InvitedBy),
    /// The enrolments of a few users, at whatever step.
    Enrolments(&'a [UserId]),
    EnrolmentsBy(UserId, &'a InvitedBy),
    Passwords(UserId, &'a InvitedBy),
    PasswordsFor(UserId, &'a str),
    // The rest read the whole table.
    MadeUntil(Seconds),
    AllBy(&'a InvitedBy),
    AllPasswordsFor(&'a str),
}

/// Which sessions to end.
#[derive(Clone, Copy)]
pub(crate) enum SessionSelector<'a> {
    One(UserId, SessionId),
    OnDevice(UserId, DeviceId),
    /// The sessions of a device's browser that began before this time, and the codes and passwords that it had shown by
    /// then. Screens and terminals that it approved stay.
    InBrowser(UserId, DeviceId, Seconds),
    /// The sessions of a few users. The list must not be empty.
    OfUsers(&'a [UserId]),
    BegunUntil(Seconds),
}

impl LoginStore<'_> {
    pub(crate) fn single_use(&self, hash: &str) -> Result<Option<SingleUseCode>> {
        self.select_one_by("hash", &hash)
    }

    pub(crate) fn single_uses_of(&self, user: UserId) -> Result<Vec<SingleUseCode>> {
        self.select_by("user", &user)
    }

    /// The codes that members of the help desk have issued, or `only` these members. This reads the whole table.
    pub(crate) fn single_uses_by_members(
        &self,
        only: Option<&[UserId]>,
    ) -> Result<Vec<SingleUseCode>> {
        let id = match only {
            Some([id]) => id.to_string(),
            _ => "%".to_owned(),
        };
        let mut found: Vec<SingleUseCode> =
            self.select("WHERE made_by LIKE ?1", &[&format!("app:%:{id}:%")])?;
        found.retain(|code| matches!(code.made_by, InvitedBy::Member { id, .. } if only.is_none_or(|only| only.contains(&id))));
        Ok(found)
    }

    pub(crate) fn code_claimed_by(&self, device: DeviceId) -> Result<Option<SingleUseCode>> {
        self.select_one_by("device", &device)
    }

    /// Saves the codes in one statement, so pass only a few at a time.
    pub(crate) fn save_single_uses(&self, codes: &[MintedCredential<SingleUseCode>]) -> Result<()> {
        codes
            .iter()
            .for_each(|code| self.debug_assert_locked(code.user));
        self.put_all(codes.iter().map(|code| &**code))
    }

    /// Saves a code that nobody has minted.
    #[cfg(test)]
    pub(crate) fn forge_single_use(&self, code: &SingleUseCode) -> Result<()> {
        self.exclusively(|| self.put(code))
    }

    /// Records that `device` has begun to enrol by this code. Refuses if the code has just ended along with its
    /// inviter's right, which can happen without this user's lock.
    pub(crate) fn count_claim(&self, code: &SingleUseCode, device: DeviceId) -> Result<()> {
        self.debug_assert_locked(code.user);
        let claimed = SingleUseCode {
            device: Some(device),
            attempts: code.attempts + 1,
            ..code.clone()
        };

        let is_there = self.compare_and_swap(code, &claimed)?;
        is_there
            .then_some(())
            .ok_or(LoginRefusal::UnknownCode.into())
    }

    pub(crate) fn end_codes(&self, which: CodeSelector<'_>) -> Result<()> {
        let end = |filter: &str, values: SqlParams<'_>| {
            self.run(&format!("DELETE FROM invitation WHERE {filter}"), values)
        };

        match which {
            CodeSelector::One(code) => end("hash = ?1", &[&code.hash]),
            CodeSelector::OfUsers(users) => {
                let (among, users) = in_clause(1, users);
                end(&format!("user {among}"), &users)
            }
            CodeSelector::MadeBy(user, invited_by) => {
                end("user = ?1 AND made_by = ?2", &[&user, invited_by])
            }
            CodeSelector::Enrolments(users) => {
                let (among, users) = in_clause(1, users);
                end(&format!("user {among} AND purpose != 'password'"), &users)
            }
            CodeSelector::EnrolmentsBy(user, invited_by) => end(
                "user = ?1 AND made_by = ?2 AND purpose != 'password'",
                &[&user, invited_by],
            ),
            CodeSelector::Passwords(user, invited_by) => end(
                "user = ?1 AND made_by = ?2 AND purpose = 'password'",
                &[&user, invited_by],
            ),
            CodeSelector::PasswordsFor(user, app) => end(
                "user = ?1 AND purpose = 'password' AND label = ?2",
                &[&user, &app],
            ),
            CodeSelector::MadeUntil(time) => end("made_at <= ?1", &[&time]),
            CodeSelector::AllBy(invited_by) => end("made_by = ?1", &[invited_by]),
            CodeSelector::AllPasswordsFor(app) => {
                end("purpose = 'password' AND label = ?1", &[&app])
            }
        }
    }

    /// Ends an operator's invitations of that moment that nobody has claimed. It can spare those that went by mail.
    pub(crate) fn withdraw_invitations(&self, handout: &InvitationHandout) -> Result<()> {
        let condition = "made_by = 'operator' AND made_at = ?1 AND expires = ?2 AND attempts = 0
            AND (?3 = 0 OR EXISTS (SELECT 1 FROM user WHERE id = invitation.user AND email IS NULL))";
        let values: SqlParams<'_> = &[&handout.made_at, &handout.expires, &handout.by_mail];
        self.purge("invitation", "hash", condition, values)
    }

    pub(crate) fn session(&self, hash: &str) -> Result<Option<BrowserSession>> {
        self.select_one_by("hash", &hash)
    }

    pub(crate) fn sessions_of(&self, user: UserId) -> Result<Vec<BrowserSession>> {
        self.select_by("user", &user)
    }

    pub(crate) fn save_session(&self, session: &MintedCredential<BrowserSession>) -> Result<()> {
        self.debug_assert_locked(session.user);
        self.put(&**session)
    }

    /// The caller has read `old` under its user's lock. Only the sweep can have taken the row since, and then it comes back.
    pub(crate) fn prolong_session(&self, old: &BrowserSession, idle_until: Seconds) -> Result<()> {
        self.debug_assert_locked(old.user);
        self.put(&BrowserSession {
            idle_until,
            ..old.clone()
        })
    }

    pub(crate) fn has_cookie(&self, user: UserId, sid: SessionId) -> Result<bool> {
        let sql = "SELECT count(*) FROM session WHERE user = ?1 AND sid = ?2";
        Ok(self.query_value::<u32>(sql, &[&user, &sid])? > 0)
    }

    /// Deletes a session's row before the session gets a new cookie. Its codes and tokens stay.
    pub(crate) fn drop_cookie(&self, user: UserId, sid: SessionId) -> Result<()> {
        let sql = "DELETE FROM session WHERE user = ?1 AND sid = ?2";
        self.run(sql, &[&user, &sid])
    }

    /// The user's sessions that must go if one more is to fit within `limit`. Those that were used last stay.
    pub(crate) fn surplus_sessions(
        &self,
        user: UserId,
        limit: u32,
        counts: &PrefetchedCounts,
    ) -> Result<Vec<SessionId>> {
        if counts.sessions.take().is_some_and(|count| count < limit) {
            return Ok(Vec::new());
        }
        let sql =
            "SELECT sid FROM session WHERE user = ?1 ORDER BY idle_until DESC LIMIT ?2 OFFSET ?2";
        self.query_column(sql, &[&user, &(limit - 1)])
    }

    /// The device of a session of which something is left, even if it has run out.
    pub(crate) fn device_of_session(
        &self,
        user: UserId,
        sid: SessionId,
    ) -> Result<Option<DeviceId>> {
        let sql = "SELECT device FROM session WHERE user = ?1 AND sid = ?2
                   UNION SELECT device FROM visit WHERE user = ?1 AND sid = ?2 AND due IS NULL
                   UNION SELECT device FROM code WHERE user = ?1 AND sid = ?2 AND (offline IS NULL OR ?3 = 0)";
        Ok(self
            .query_column(sql, &[&user, &sid, &sid.is_browser_session()])?
            .pop())
    }

    /// The one way to end sessions. Their codes and tokens end with them, and their applications are told, also where the
    /// session has gone idle. Offline access outlasts a browser's session, but neither its device nor a terminal's session.
    pub(crate) fn end_sessions(&self, which: SessionSelector<'_>) -> Result<()> {
        let end = |scope: &str, filter: &str, values: SqlParams<'_>| {
            let own = format!("{scope} AND {filter}");
            let theirs =
                format!("{scope} AND ({filter} OR sid IN (SELECT sid FROM session WHERE {own}))");
            let unless_offline = match which {
                SessionSelector::One(_, sid) if sid.is_browser_session() => "AND offline IS NULL",
                SessionSelector::InBrowser(..) => "AND offline IS NULL",
                _ => "",
            };

            [
                format!("DELETE FROM code WHERE {theirs} {unless_offline}"),
                format!("UPDATE visit SET due = 0 WHERE {theirs} AND due IS NULL"),
                format!("DELETE FROM session WHERE {own}"),
            ]
            .iter()
            .try_for_each(|sql| self.run(sql, values))
        };

        self.atomically(|| match which {
            SessionSelector::One(user, sid) => end("user = ?1", "sid = ?2", &[&user, &sid]),
            SessionSelector::OnDevice(user, device) => {
                end("user = ?1", "device = ?2", &[&user, &device])
            }
            SessionSelector::InBrowser(user, device, before) => {
                let sql =
                    "DELETE FROM invitation WHERE user = ?1 AND made_by = ?2 AND made_at < ?3";
                self.run(sql, &[&user, &InvitedBy::Device(device), &before])?;

                let apart = SessionId::STANDALONE_PREFIX;
                let filter = format!("device = ?2 AND began < ?3 AND sid NOT LIKE '{apart}%'");
                end("user = ?1", &filter, &[&user, &device, &before])
            }
            SessionSelector::OfUsers(users) => {
                let (among, users) = in_clause(1, users);
                end(&format!("user {among}"), "true", &users)
            }
            SessionSelector::BegunUntil(time) => end("true", "began <= ?1", &[&time]),
        })
    }

    pub(crate) fn grant(&self, hash: &str) -> Result<Option<OAuthGrant>> {
        self.select_one_by("hash", &hash)
    }

    pub(crate) fn grants_of(&self, user: UserId) -> Result<Vec<OAuthGrant>> {
        self.select_by("user", &user)
    }

    pub(crate) fn grant_of_token(&self, hash: &str) -> Result<Option<OAuthGrant>> {
        self.select_one_by("token_hash", &hash)
    }

    /// Keeps at most `limit` of the user's grants at this stage, code or token. The oldest makes room.
    pub(crate) fn save_grant(
        &self,
        grant: &MintedCredential<OAuthGrant>,
        limit: u32,
        counts: &PrefetchedCounts,
    ) -> Result<()> {
        self.debug_assert_locked(grant.user);
        let (stage, count) = match grant.token_hash {
            Some(_) => ("NOT NULL", counts.tokens.take()),
            None => ("NULL", counts.open_codes.take()),
        };

        if count.is_none_or(|count| count >= limit) {
            let surplus = format!(
                "SELECT hash FROM code WHERE user = ?1 AND token_hash IS {stage} ORDER BY expires DESC LIMIT ?2 OFFSET ?2"
            );
            for hash in self.query_column::<String>(&surplus, &[&grant.user, &(limit - 1)])? {
                self.end_grant(&hash)?;
            }
        }
        self.put(&**grant)
    }

    /// Ends the user's refresh tokens at one application. Their access tokens last their time.
    pub(crate) fn end_refresh_chains(&self, user: UserId, client: &str) -> Result<()> {
        for grant in self.grants_of(user)? {
            if let Some(until) = grant.token_until
                && grant.authorization.client == client
            {
                self.put(&OAuthGrant {
                    expires: until,
                    refresh_hash: None,
                    token_until: None,
                    ..grant
                })?;
            }
        }
        Ok(())
    }

    /// Ends what the device grant has given this user's terminals at the application.
    pub(crate) fn end_terminals(&self, user: UserId, client: &str) -> Result<()> {
        for grant in self.grants_of(user)? {
            let asked = &grant.authorization;
            if asked.client == client && matches!(asked.via, Some(SessionlessApproval::Terminal)) {
                self.end_grant(&grant.hash)?;
            }
        }
        Ok(())
    }

    pub(crate) fn end_grant(&self, hash: &str) -> Result<()> {
        self.run("DELETE FROM code WHERE hash = ?1", &[&hash])
    }

    /// Release 0.4.0 gave no grant a ceiling, and let each chain last its whole `lifetime`.
    #[cfg(test)]
    pub(crate) fn write_grants_as_0_4_0(&self, lifetime: Seconds) {
        for mut grant in self.select::<OAuthGrant>("", &[]).unwrap() {
            (grant.authorization.offer, grant.expires) = (None, grant.began + lifetime);
            self.atomically(|| self.put(&grant)).unwrap();
        }
    }

    pub(super) fn end_codes_and_sessions(&self) -> Result<()> {
        self.end_codes(CodeSelector::MadeUntil(Seconds::MAX))?;
        self.end_sessions(SessionSelector::BegunUntil(Seconds::MAX))
    }
}
