//! Takes `login.db` to today's version.
//!
//! Version 1 has no MACs, so adding them accepts whatever its rows say. That is right once, at the upgrade. Afterwards,
//! whoever writes the file could forge rows and call them version 1. So the upgrade leaves a fingerprint of each user
//! and device beside the database, and a later version 1 may hold only those.

use std::collections::HashSet;
use std::fs;

use serde::Deserialize;

use super::columns::column;
use super::state_dir::{LoginStateDir, io_error_at};
use super::{LoginStore, schema};
use crate::ids::{DeviceId, SessionId, UserId};
use crate::records::{AuthorizationParams, BrowserSession, OAuthGrant};
use crate::secrets::MacKey;
use crate::secrets::MacLabel;
use crate::settings::LoginSettings;
use crate::{DAY, Result, Seconds};

pub(super) const FINGERPRINTS_FILE: &str = "login.upgraded";

/// A session as version 1 packed it.
#[derive(Deserialize)]
struct Version1Session {
    id: SessionId,
    user: UserId,
    device: DeviceId,
    auth_time: Seconds,
}

impl LoginStore<'_> {
    pub(super) fn write_fingerprints(&self, state_dir: &LoginStateDir, key: &MacKey) -> Result<()> {
        let scratch = state_dir.scratch()?;
        fs::write(&scratch, self.fingerprints(key)?.join("\n")).map_err(io_error_at(&scratch))?;
        state_dir.persist(scratch, FINGERPRINTS_FILE)
    }

    /// Whether the upgrade saw each of these users and devices, with the same name, address, groups, owner and state.
    pub(super) fn has_known_fingerprints(
        &self,
        state_dir: &LoginStateDir,
        key: &MacKey,
    ) -> Result<bool> {
        let Ok(known) = fs::read_to_string(state_dir.path(FINGERPRINTS_FILE)) else {
            return Ok(false);
        };
        let known: HashSet<_> = known.lines().collect();
        Ok(self
            .fingerprints(key)?
            .iter()
            .all(|one| known.contains(one.as_str())))
    }

    fn fingerprints(&self, key: &MacKey) -> Result<Vec<String>> {
        let sql =
            "SELECT json_array(id, name, folded, email, groups, disabled_at IS NULL) FROM user
                   UNION ALL SELECT json_array(identity, user, master, state, owed) FROM device
                   WHERE last_login IS NOT NULL OR owed";
        self.query_rows(sql, &[], |row| {
            Ok(key.tag(
                MacLabel::Version1("version 1"),
                &[&column::<String>(row, 0)?],
            ))
        })
    }

    /// Runs in the caller's transaction. After version 1, the caller also wraps the key and adds the rows' MACs.
    pub(super) fn upgrade(
        &self,
        version: i64,
        settings: &LoginSettings,
        now: Seconds,
    ) -> Result<()> {
        if version == 1 {
            self.sql.run_script(include_str!("upgrade_aside.sql"))?;
            self.sql.run_script(schema::VERSION_2)?;
            self.insert_meta_row()?;
            self.drop_forged_invitations(&settings.key)?;
            self.sql.run_script(include_str!("upgrade_copy.sql"))?;
        }

        if version <= 2 {
            self.sql.run_script(schema::FROM_2_TO_3)?;
            let sql = "UPDATE device SET permits_until = (SELECT min(day) + 1 FROM permit one WHERE device = identity AND day >= ?1
                           AND NOT EXISTS (SELECT 1 FROM permit WHERE device = identity AND day = one.day + 1))
                       WHERE EXISTS (SELECT 1 FROM permit WHERE device = identity AND day = ?1)";
            self.run(sql, &[&(now / DAY)])?;
        }

        if version <= 3 {
            self.sql.run_script(schema::FROM_3_TO_4)?;
        }

        if version <= 4 {
            self.sql.run_script(schema::FROM_4_TO_5)?;
            self.write_version()?;
        }

        if version == 1 {
            self.carry_over_sessions(&settings.key, now)?;
        }
        Ok(())
    }

    fn carry_over_sessions(&self, key: &MacKey, now: Seconds) -> Result<()> {
        self.query_rows(
            "SELECT hash, content, idle_until FROM old_session",
            &[],
            |row| {
                let hash: String = column(row, 0)?;
                let Some((expires, old)) = key.unpack_with_expiry::<Version1Session>(
                    MacLabel::Version1(&hash),
                    &column::<String>(row, 1)?,
                    now,
                ) else {
                    return Ok(());
                };

                self.put(&BrowserSession {
                    hash,
                    sid: old.id,
                    user: old.user,
                    device: old.device,
                    began: old.auth_time,
                    idle_until: column(row, 2)?,
                    expires,
                })
            },
        )?;

        self.query_rows(
            "SELECT hash, token_hash, content FROM old_code",
            &[],
            |row| {
                let hash: String = column(row, 0)?;
                let token_hash: Option<String> = column(row, 1)?;
                let packed_for = token_hash.as_ref().unwrap_or(&hash);
                let Some((expires, (authorization, old))) =
                    key.unpack_with_expiry::<(AuthorizationParams, Version1Session)>(
                        MacLabel::Version1(packed_for),
                        &column::<String>(row, 2)?,
                        now,
                    )
                else {
                    return Ok(());
                };

                self.put(&OAuthGrant {
                    hash,
                    token_hash,
                    sid: old.id,
                    user: old.user,
                    device: old.device,
                    began: old.auth_time,
                    authorization,
                    expires,
                    refresh_hash: None,
                    token_until: None,
                    offline: None,
                })
            },
        )?;

        Ok(self
            .sql
            .run_script("DROP TABLE old_session; DROP TABLE old_code")?)
    }

    fn drop_forged_invitations(&self, key: &MacKey) -> Result<()> {
        let sql = "SELECT hash, bond, user, cast(expires AS TEXT) FROM old_invitation";
        let all = self.query_rows(sql, &[], |row| {
            let text = |at| column::<String>(row, at);
            Ok((text(0)?, text(1)?, text(2)?, text(3)?))
        })?;

        for (hash, bond, user, expires) in all {
            if !key.verify_tag(&bond, MacLabel::Version1("bond"), &[&hash, &user, &expires]) {
                self.run("DELETE FROM old_invitation WHERE hash = ?1", &[&hash])?;
            }
        }
        Ok(())
    }
}
