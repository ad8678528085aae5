//! Everything that lasts has an owner, and ends with it. Nothing comes back when the owner does.
//!
//! | what lasts | its owners |
//! |---|---|
//! | a session | its device and its user |
//! | a code, a token, a chain | its session, unless it is offline; its device; the user's place in the application's groups |
//! | an approval by a phone or a signature, a terminal's tokens | the same, with a session of its own |
//! | a password | its device, and the user's place in the application's groups |
//! | an invitation | its user, and its maker's right to make it |
//! | the power of an address from the console to invite | its giver's right to invite |

use sql::TransactionAccess;

use super::AccessFlow;
use crate::events::LoginEventKind;
use crate::ids::{DeviceId, InvitedBy, SessionId, UserId};
use crate::records::{DeviceRecord, DeviceState, SingleUseCode, User};
use crate::settings::RegisteredApp;
use crate::store::{CodeSelector, SessionSelector};
use crate::{LoginContext, Result, quotas};

impl LoginContext<'_> {
    /// Ends one session, here and at its applications.
    pub(crate) fn end_session(&self, user: UserId, sid: SessionId, device: DeviceId) -> Result<()> {
        self.store.end_sessions(SessionSelector::One(user, sid))?;
        self.record_routine_event(LoginEventKind::Logout, user, Some(device), None)
    }

    /// Saves a device that may no longer log in, and ends all that came of it.
    pub(crate) fn end_device(&self, device: &DeviceRecord) -> Result<()> {
        let user = device.user;
        let identity = device.identity;
        self.store.save_device(device)?;
        self.store.drop_permits(identity)?;
        self.end_access_of_device(user, identity)?;

        // An attacker who has the device may have used the console. That does not apply to a device that was merely
        // replaced.
        match device.effective_state() {
            DeviceState::Removed => Ok(()),
            DeviceState::Revoked => self.end_console_grants(&[user]),
            // A forgotten PIN is no reason to doubt every address that its owner has ever given.
            _ => self.end_invitations_by(&[user], |_| true),
        }
    }

    /// Ends a device's sessions, here and at their applications, and its tokens and codes.
    pub(crate) fn end_access_of_device(&self, user: UserId, device: DeviceId) -> Result<()> {
        self.store
            .end_sessions(SessionSelector::OnDevice(user, device))?;
        self.store
            .end_codes(CodeSelector::MadeBy(user, &InvitedBy::Device(device)))
    }

    /// Ends all that a few users have or have made, except the devices.
    pub(crate) fn end_users(&self, users: &[UserId]) -> Result<()> {
        if users.is_empty() {
            return Ok(());
        }
        self.store.end_sessions(SessionSelector::OfUsers(users))?;
        self.end_codes_of(users)
    }

    /// Ends the invitations and passwords for these users, and what they have done for others at the console.
    pub(crate) fn end_codes_of(&self, users: &[UserId]) -> Result<()> {
        self.store.end_codes(CodeSelector::OfUsers(users))?;
        self.end_console_grants(users)
    }

    /// Ends the invitations that these users have made for others, and the power of the addresses that they have given.
    pub(crate) fn end_console_grants(&self, members: &[UserId]) -> Result<()> {
        self.store.end_tenures(members)?;
        self.end_invitations_by(members, |_| true)
    }

    /// Ends what rested on a user's earlier address or groups.
    pub(crate) fn apply_user_change(&self, old: &User, new: &User) -> Result<()> {
        // An invitation may have gone to the wrong address.
        if old.email != new.email {
            self.store.end_codes(CodeSelector::OfUsers(&[new.id]))?;
        }
        // If the former address came back, whoever reads it could ask for an invitation.
        if old.email.as_ref().is_some_and(|old| !new.has_address(old)) {
            self.store.note_restriction();
        }

        if old.groups == new.groups {
            return Ok(());
        }
        if old.groups.iter().any(|group| !new.is_in(group)) {
            self.store.note_restriction();
        }

        // The gate refuses these tokens already, but would accept them again if the user rejoined the group.
        for app in &self.settings.apps {
            if app.admits(old) && !app.admits(new) {
                self.store.end_access(new.id, &app.id)?;
            }
        }

        self.end_invitations_by(&[new.id], |code| {
            !self.is_still_a_member(new, &code.made_by, code.made_with.as_deref())
        })?;
        self.end_lost_tenures(old, new)?;

        // The user may be out of the help desk's reach now.
        for code in self.store.single_uses_of(new.id)? {
            if matches!(code.made_by, InvitedBy::Member { .. })
                && !self.is_code_valid(&code, new)?
            {
                self.store.end_codes(CodeSelector::One(&code))?;
            }
        }
        Ok(())
    }

    /// Ends the power of the addresses that a member gave by a group which no longer lets that member into the console.
    fn end_lost_tenures(&self, old: &User, new: &User) -> Result<()> {
        let desk = self.settings.help_desk.as_ref();
        // Without `[help_desk]`, any group may be the one by which this user once entered addresses.
        if desk.is_some_and(|desk| desk.protected_group_of(old).is_none()) {
            return Ok(());
        }

        let console = desk.and_then(|desk| self.settings.app(&desk.application));
        let mut kept = self.store.tenures(new.id)?;
        let is_admitted = console.is_none_or(|app| app.admits(new));
        let count = kept.len();
        kept.retain(|group, _| is_admitted && new.is_in(group));

        match kept.len() == count {
            true => Ok(()),
            false => self.store.save_tenures(new.id, &kept),
        }
    }

    /// After a change: ends what the applications could have `before`, and can have no more.
    pub fn apply_app_changes(&self, before: &[RegisteredApp]) -> Result<()> {
        for old in before {
            let new = self.settings.app(&old.id);
            let has_lost = |flow: AccessFlow| {
                flow.is_enabled_for(old) && !new.is_some_and(|new| flow.is_enabled_for(new))
            };

            // A new secret ends the invitations too, because a thief of the old one may have made them.
            let keeps_its_invitations =
                new.is_some_and(|new| new.may_enrol && new.secret_sha256 == old.secret_sha256);
            if old.may_enrol && !keeps_its_invitations {
                let invited_by = InvitedBy::App(old.id.clone());
                self.store
                    .exclusively(|| self.store.end_codes(CodeSelector::AllBy(&invited_by)))?;
            }

            if has_lost(AccessFlow::Password) {
                self.store
                    .exclusively(|| self.store.end_codes(CodeSelector::AllPasswordsFor(&old.id)))?;
            }

            if has_lost(AccessFlow::Terminal) {
                self.in_batches(
                    TransactionAccess::Exclusive,
                    self.store.signed_in_users()?,
                    |user| self.store.end_terminals(user, &old.id),
                )?;
            }
            if has_lost(AccessFlow::Refresh) {
                self.in_batches(
                    TransactionAccess::Exclusive,
                    self.store.signed_in_users()?,
                    |user| self.store.end_refresh_chains(user, &old.id),
                )?;
            }
        }

        self.apply_app_group_changes(before)
    }

    /// After a reload: ends the invitations that the help desk can make no more.
    pub fn apply_help_desk_change(&self) -> Result<()> {
        for code in self.store.single_uses_by_members(None)? {
            self.with_user_lock(code.user, |_| {
                let holds = self
                    .store
                    .find_user(code.user)?
                    .map(|user| self.is_code_valid(&code, &user));
                match holds.transpose()? {
                    Some(true) => Ok(()),
                    _ => self.store.end_codes(CodeSelector::One(&code)),
                }
            })?;
        }

        Ok(())
    }

    /// Enforces the applications' groups at startup. The earlier groups are unknown, so it assumes that each
    /// application admitted everybody.
    pub fn enforce_app_groups(&self) -> Result<()> {
        let open_to_all = |app: &RegisteredApp| RegisteredApp {
            groups: Vec::new(),
            ..app.clone()
        };
        self.apply_app_group_changes(&Vec::from_iter(self.settings.apps.iter().map(open_to_all)))
    }

    /// Ends the access of those whom an application admitted `before`, and admits no more. That is everybody, if it is
    /// gone.
    pub fn apply_app_group_changes(&self, before: &[RegisteredApp]) -> Result<()> {
        // An empty list of groups admits everybody, so a change to it shuts nobody out.
        let is_narrowed = |old: &&RegisteredApp| {
            self.settings
                .app(&old.id)
                .is_none_or(|new| new.groups != old.groups && !new.groups.is_empty())
        };
        let narrowed = Vec::from_iter(before.iter().filter(is_narrowed));
        if narrowed.is_empty() {
            return Ok(());
        }

        self.in_batches(
            TransactionAccess::Exclusive,
            self.store.signed_in_users()?,
            |id| {
                let user = self.store.user(id)?;
                let mut closed = narrowed.iter().filter(|old| {
                    self.settings
                        .app(&old.id)
                        .is_none_or(|new| !new.admits(&user))
                });
                closed.try_for_each(|app| self.store.end_access(id, &app.id))
            },
        )
    }

    /// Ends those of the invitations that these users have made at the help desk for which `is_over` holds.
    fn end_invitations_by(
        &self,
        members: &[UserId],
        is_over: impl Fn(&SingleUseCode) -> bool,
    ) -> Result<()> {
        // Finding them reads the whole table, which an import of many users could not afford for each.
        let records = Vec::from_iter(members.iter().copied().map(quotas::invitations_by));
        if !self.store.is_any_spent(&records, self.now)? {
            return Ok(());
        }

        // Their users are not locked, so an enrolment may take its next step meanwhile, with a new row.
        loop {
            let mut over = self.store.single_uses_by_members(Some(members))?;
            over.retain(&is_over);
            if over.is_empty() {
                return Ok(());
            }
            over.iter()
                .try_for_each(|code| self.store.end_codes(CodeSelector::One(code)))?;
        }
    }
}
