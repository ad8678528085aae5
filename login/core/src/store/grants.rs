//! The queries about what lets somebody in for a while: invitations, sessions, codes and tokens.

use super::columns::Values;
use super::facts::Counts;
use super::{Store, among};
use crate::access::Minted;
use crate::ids::{DeviceId, Maker, SessionId, UserId};
use crate::records::{Grant, Handout, Session, SingleUse, Via};
use crate::{Refusal, Result, Seconds};

/// Which single-use codes to end.
#[derive(Clone, Copy)]
pub(crate) enum Codes<'a> {
    One(&'a SingleUse),
    /// The codes of a few users. The list must not be empty.
    Of(&'a [UserId]),
    MadeBy(UserId, &'a Maker),
    /// The enrolments of a few users, at whatever step.
    Enrolments(&'a [UserId]),
    EnrolmentsBy(UserId, &'a Maker),
    Passwords(UserId, &'a Maker),
    PasswordsFor(UserId, &'a str),
    // The rest read the whole table.
    MadeUntil(Seconds),
    AllBy(&'a Maker),
    AllPasswordsFor(&'a str),
}

/// Which sessions to end.
#[derive(Clone, Copy)]
pub(crate) enum Sessions<'a> {
    One(UserId, SessionId),
    On(UserId, DeviceId),
    /// The sessions of a device's browser that began before this time. Screens and terminals that it approved stay.
    InBrowser(UserId, DeviceId, Seconds),
    /// The sessions of a few users. The list must not be empty.
    Of(&'a [UserId]),
    BegunUntil(Seconds),
}

impl Store<'_> {
    pub(crate) fn single_use(&self, hash: &str) -> Result<Option<SingleUse>> {
        self.one_with("hash", &hash)
    }

    pub(crate) fn single_uses_of(&self, user: UserId) -> Result<Vec<SingleUse>> {
        self.all_with("user", &user)
    }

    /// The codes that members of the help desk have issued, or `only` these members. This reads the whole table.
    pub(crate) fn single_uses_by_members(&self, only: Option<&[UserId]>) -> Result<Vec<SingleUse>> {
        let id = match only {
            Some([id]) => id.to_string(),
            _ => "%".to_owned(),
        };
        let mut found: Vec<SingleUse> =
            self.select("WHERE made_by LIKE ?1", &[&format!("app:%:{id}:%")])?;
        found.retain(|code| matches!(code.made_by, Maker::Member { id, .. } if only.is_none_or(|only| only.contains(&id))));
        Ok(found)
    }

    pub(crate) fn code_claimed_by(&self, device: DeviceId) -> Result<Option<SingleUse>> {
        self.one_with("device", &device)
    }

    /// Saves the codes in one statement, so pass only a few at a time.
    pub(crate) fn save_single_uses(&self, codes: &[Minted<SingleUse>]) -> Result<()> {
        codes.iter().for_each(|code| self.expect_lock(code.user));
        self.put_all(codes.iter().map(|code| &**code))
    }

    /// Records that `device` has begun to enrol by this code. Refuses if the code has just ended along with its
    /// inviter's right, which can happen without this user's lock.
    pub(crate) fn count_claim(&self, code: &SingleUse, device: DeviceId) -> Result<()> {
        self.expect_lock(code.user);
        let claimed = SingleUse {
            device: Some(device),
            attempts: code.attempts + 1,
            ..code.clone()
        };

        let is_there = self.swap(code, &claimed)?;
        is_there.then_some(()).ok_or(Refusal::UnknownCode.into())
    }

    pub(crate) fn end_codes(&self, which: Codes<'_>) -> Result<()> {
        let end = |filter: &str, values: Values<'_>| {
            self.run(&format!("DELETE FROM invitation WHERE {filter}"), values)
        };

        match which {
            Codes::One(code) => end("hash = ?1", &[&code.hash]),
            Codes::Of(users) => {
                let (among, users) = among(1, users);
                end(&format!("user {among}"), &users)
            }
            Codes::MadeBy(user, maker) => end("user = ?1 AND made_by = ?2", &[&user, maker]),
            Codes::Enrolments(users) => {
                let (among, users) = among(1, users);
                end(&format!("user {among} AND purpose != 'password'"), &users)
            }
            Codes::EnrolmentsBy(user, maker) => end(
                "user = ?1 AND made_by = ?2 AND purpose != 'password'",
                &[&user, maker],
            ),
            Codes::Passwords(user, maker) => end(
                "user = ?1 AND made_by = ?2 AND purpose = 'password'",
                &[&user, maker],
            ),
            Codes::PasswordsFor(user, app) => end(
                "user = ?1 AND purpose = 'password' AND label = ?2",
                &[&user, &app],
            ),
            Codes::MadeUntil(time) => end("made_at <= ?1", &[&time]),
            Codes::AllBy(maker) => end("made_by = ?1", &[maker]),
            Codes::AllPasswordsFor(app) => end("purpose = 'password' AND label = ?1", &[&app]),
        }
    }

    /// Ends an operator's invitations of that moment that nobody has claimed. It can spare those that went by mail.
    pub(crate) fn withdraw_invitations(&self, handout: &Handout) -> Result<()> {
        let condition = "made_by = 'operator' AND made_at = ?1 AND expires = ?2 AND attempts = 0
            AND (?3 = 0 OR EXISTS (SELECT 1 FROM user WHERE id = invitation.user AND email IS NULL))";
        let values: Values<'_> = &[&handout.made_at, &handout.expires, &handout.by_mail];
        self.purge("invitation", "hash", condition, values)
    }

    pub(crate) fn session(&self, hash: &str) -> Result<Option<Session>> {
        self.one_with("hash", &hash)
    }

    pub(crate) fn sessions_of(&self, user: UserId) -> Result<Vec<Session>> {
        self.all_with("user", &user)
    }

    pub(crate) fn save_session(&self, session: &Minted<Session>) -> Result<()> {
        self.expect_lock(session.user);
        self.put(&**session)
    }

    /// The caller has read `old` under its user's lock. Only the sweep can have taken the row since, and then it comes back.
    pub(crate) fn prolong_session(&self, old: &Session, idle_until: Seconds) -> Result<()> {
        self.expect_lock(old.user);
        self.put(&Session {
            idle_until,
            ..old.clone()
        })
    }

    pub(crate) fn has_cookie(&self, user: UserId, sid: SessionId) -> Result<bool> {
        let sql = "SELECT count(*) FROM session WHERE user = ?1 AND sid = ?2";
        Ok(self.value::<u32>(sql, &[&user, &sid])? > 0)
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
        most: u32,
        counts: &Counts,
    ) -> Result<Vec<SessionId>> {
        if counts.sessions.take().is_some_and(|count| count < most) {
            return Ok(Vec::new());
        }
        let sql =
            "SELECT sid FROM session WHERE user = ?1 ORDER BY idle_until DESC LIMIT ?2 OFFSET ?2";
        self.column(sql, &[&user, &(most - 1)])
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
            .column(sql, &[&user, &sid, &sid.is_of_a_browser()])?
            .pop())
    }

    /// The one way to end sessions. Their codes and tokens end with them, and their applications are told, also where the
    /// session has gone idle. Offline access outlasts a browser's session, but neither its device nor a terminal's session.
    pub(crate) fn end_sessions(&self, which: Sessions<'_>) -> Result<()> {
        let end = |scope: &str, filter: &str, values: Values<'_>| {
            let own = format!("{scope} AND {filter}");
            let theirs =
                format!("{scope} AND ({filter} OR sid IN (SELECT sid FROM session WHERE {own}))");
            let unless_offline = match which {
                Sessions::One(_, sid) if sid.is_of_a_browser() => "AND offline IS NULL",
                Sessions::InBrowser(..) => "AND offline IS NULL",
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
            Sessions::One(user, sid) => end("user = ?1", "sid = ?2", &[&user, &sid]),
            Sessions::On(user, device) => end("user = ?1", "device = ?2", &[&user, &device]),
            Sessions::InBrowser(user, device, before) => {
                let apart = SessionId::OF_ITS_OWN;
                let filter = format!("device = ?2 AND began < ?3 AND sid NOT LIKE '{apart}%'");
                end("user = ?1", &filter, &[&user, &device, &before])
            }
            Sessions::Of(users) => {
                let (among, users) = among(1, users);
                end(&format!("user {among}"), "true", &users)
            }
            Sessions::BegunUntil(time) => end("true", "began <= ?1", &[&time]),
        })
    }

    pub(crate) fn grant(&self, hash: &str) -> Result<Option<Grant>> {
        self.one_with("hash", &hash)
    }

    pub(crate) fn grants_of(&self, user: UserId) -> Result<Vec<Grant>> {
        self.all_with("user", &user)
    }

    pub(crate) fn grant_of_token(&self, hash: &str) -> Result<Option<Grant>> {
        self.one_with("token_hash", &hash)
    }

    /// Keeps at most `limit` of the user's grants at this stage, code or token. The oldest makes room.
    pub(crate) fn save_grant(
        &self,
        grant: &Minted<Grant>,
        most: u32,
        counts: &Counts,
    ) -> Result<()> {
        self.expect_lock(grant.user);
        let (stage, count) = match grant.token_hash {
            Some(_) => ("NOT NULL", counts.tokens.take()),
            None => ("NULL", counts.open_codes.take()),
        };

        if count.is_none_or(|count| count >= most) {
            let surplus = format!(
                "SELECT hash FROM code WHERE user = ?1 AND token_hash IS {stage} ORDER BY expires DESC LIMIT ?2 OFFSET ?2"
            );
            for hash in self.column::<String>(&surplus, &[&grant.user, &(most - 1)])? {
                self.end_grant(&hash)?;
            }
        }
        self.put(&**grant)
    }

    /// Ends the user's refresh tokens at one application. Their access tokens last their time.
    pub(crate) fn cut_chains(&self, user: UserId, client: &str) -> Result<()> {
        for grant in self.grants_of(user)? {
            if let Some(until) = grant.token_until
                && grant.authorization.client == client
            {
                self.put(&Grant {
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
            if asked.client == client && matches!(asked.via, Some(Via::Terminal)) {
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
    pub(crate) fn write_grants_as_0_4_0(&self, life: Seconds) {
        for mut grant in self.select::<Grant>("", &[]).unwrap() {
            (grant.authorization.offer, grant.expires) = (None, grant.began + life);
            self.atomically(|| self.put(&grant)).unwrap();
        }
    }

    pub(super) fn end_codes_and_sessions(&self) -> Result<()> {
        self.end_codes(Codes::MadeUntil(Seconds::MAX))?;
        self.end_sessions(Sessions::BegunUntil(Seconds::MAX))
    }
}
