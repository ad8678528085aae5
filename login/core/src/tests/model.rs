//! A reference model of who may have what. `random_scenarios` compares the login service with it.
//!
//! Users, devices and grants are numbered in the order in which they were made.

use crate::ids::SessionId;
use crate::{DAY, MINUTE, Seconds};

pub(super) const DESK: &str = "desk";
const CONSOLE: usize = 2;
pub(super) const ROOT: &str = "root";
const PROTECTED: [&str; 3] = [DESK, "admins", ROOT];

#[derive(Clone, Default)]
pub(super) struct AccessModel {
    pub(super) now: Seconds,
    pub(super) users: Vec<ModelUser>,
    pub(super) devices: Vec<ModelDevice>,
    /// The groups that each application is for.
    pub(super) apps: [Vec<&'static str>; 3],
    /// For each application: its rule about the other one's scope, with the rule's group.
    pub(super) rules: [Option<Option<&'static str>>; 2],
    pub(super) service_groups: [&'static [&'static str]; 2],
    /// After a new master key: the end of the old one.
    pub(super) old_key_until: Option<Seconds>,
    pub(super) sessions: Vec<ModelSession>,
    pub(super) grants: Vec<ModelGrant>,
}

#[derive(Clone, Default)]
pub(super) struct ModelUser {
    pub(super) groups: Vec<&'static str>,
    pub(super) is_disabled: bool,
    /// An import has disabled them.
    pub(super) is_unlisted: bool,
    pub(super) is_gone: bool,
}

#[derive(Clone, Default)]
pub(super) struct ModelDevice {
    pub(super) user: usize,
    pub(super) state: ModelDeviceState,
    pub(super) is_locked: bool,
    pub(super) is_listed: bool,
    pub(super) has_old_key: bool,
    /// The device from which it was added.
    pub(super) parent: Option<usize>,
    /// What it was before its move.
    pub(super) before: Option<usize>,
    pub(super) wrong_in_a_row: usize,
    /// When each try was counted that has not been refunded, and its number.
    pub(super) attempts: Vec<(Seconds, usize)>,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum ModelDeviceState {
    #[default]
    Active,
    Removed,
    Revoked,
    /// The database does not know it.
    Gone,
}

/// One cookie.
#[derive(Clone)]
pub(super) struct ModelSession {
    pub(super) sid: SessionId,
    pub(super) device: usize,
    pub(super) began: Seconds,
    pub(super) idle_until: Seconds,
    pub(super) has_ended: bool,
}

/// Anything else that lasts, with its owners.
#[derive(Clone, Default)]
pub(super) struct ModelGrant {
    pub(super) user: usize,
    pub(super) device: Option<usize>,
    pub(super) app: Option<usize>,
    /// The browser's session, if it came of one.
    pub(super) session: Option<SessionId>,
    pub(super) is_offline: bool,
    pub(super) is_terminal: bool,
    /// Its application had a default resource, so all its tokens are for the other application's API.
    pub(super) is_for_the_api: bool,
    /// When it began, a rule allowed its application that API's scope for its user.
    pub(super) has_the_scope: bool,
    pub(super) is_invitation: bool,
    pub(super) is_password: bool,
    /// The member of the help desk who made it.
    pub(super) member: Option<usize>,
    /// That member's device.
    pub(super) made_on: Option<usize>,
    /// Whether that member made it as an administrator.
    pub(super) is_by_root: bool,
    /// When the PIN was typed.
    pub(super) began: Seconds,
    /// Grows with each secret that takes the place of the one before: approval, code, tokens, and each refresh.
    pub(super) stage: u32,
    pub(super) stage_since: Seconds,
    pub(super) has_ended: bool,
}

impl AccessModel {
    // --- Who may

    pub(super) fn may_log_in(&self, number: usize) -> bool {
        let device = &self.devices[number];
        let has_a_key = !device.has_old_key || Some(self.now) < self.old_key_until;
        self.is_shown(number) && !device.is_locked && has_a_key && self.is_enabled(device.user)
    }

    /// Whether the device's owner sees it in the list.
    fn is_shown(&self, number: usize) -> bool {
        let is_barred = |one: usize| {
            self.devices[one].is_listed || self.devices[one].state == ModelDeviceState::Revoked
        };
        self.devices[number].state == ModelDeviceState::Active
            && !self.past_of(number).any(is_barred)
    }

    pub(super) fn is_enabled(&self, user: usize) -> bool {
        !self.users[user].is_gone && !self.users[user].is_disabled
    }

    pub(super) fn may_enter(&self, user: usize, app: usize) -> bool {
        let wanted = &self.apps[app];
        let own = &self.users[user].groups;
        wanted.is_empty() || wanted.iter().any(|group| own.contains(group))
    }

    /// Whether the application may have the other one's scope for somebody in these groups.
    pub(super) fn allows_the_scope(&self, app: usize, groups: &[&str]) -> bool {
        self.rules[app].is_some_and(|group| group.is_none_or(|group| groups.contains(&group)))
    }

    pub(super) fn is_root(&self, user: usize) -> bool {
        self.users[user].groups.contains(&ROOT)
    }

    pub(super) fn may_help(&self, member: usize, user: usize, as_root: bool) -> bool {
        if as_root {
            return self.is_root(member) && self.may_enter(member, CONSOLE);
        }
        let is_protected = |group| PROTECTED.contains(group);
        self.users[member].groups.contains(&DESK)
            && self.may_enter(member, CONSOLE)
            && !self.users[user].groups.iter().any(is_protected)
    }

    /// How many attempts the device has left.
    pub(super) fn attempts_left(&self, number: usize) -> usize {
        let device = &self.devices[number];
        let lately = device
            .attempts
            .iter()
            .filter(|(at, _)| self.now < at + 30 * DAY);
        let left = (3 - device.wrong_in_a_row).min(10_usize.saturating_sub(lately.count()));
        if self.may_log_in(number) { left } else { 0 }
    }

    // --- What holds

    /// Whether the session's time has not run out. The session may still be of no use while its device is locked.
    pub(super) fn is_unexpired(&self, session: &ModelSession) -> bool {
        !session.has_ended && self.now < session.idle_until.min(session.began + 12 * 60 * MINUTE)
    }

    pub(super) fn is_session_valid(&self, number: usize) -> bool {
        let session = &self.sessions[number];
        self.is_unexpired(session) && self.may_log_in(session.device)
    }

    pub(super) fn is_grant_valid(&self, number: usize) -> bool {
        let grant = &self.grants[number];
        !grant.has_ended && grant.device.is_none_or(|device| self.may_log_in(device))
    }

    /// Whether the refresh token of this stage works. The one before the last does for a minute.
    pub(super) fn can_refresh(&self, number: usize, stage: u32) -> bool {
        let grant = &self.grants[number];
        let is_retry = stage + 1 == grant.stage && self.now < grant.stage_since + MINUTE;
        self.is_chain_valid(number) && (stage == grant.stage || is_retry)
    }

    pub(super) fn is_chain_valid(&self, number: usize) -> bool {
        let grant = &self.grants[number];
        self.is_grant_valid(number)
            && self.now < (grant.began + 30 * DAY).min(grant.stage_since + 14 * DAY)
    }

    // --- What changes

    /// Counts an attempt as wrong.
    pub(super) fn count_attempt(&mut self, number: usize, receipt: usize) {
        let is_last = self.attempts_left(number) == 1;
        let device = &mut self.devices[number];
        device.wrong_in_a_row += 1;
        assert!(device.wrong_in_a_row <= 3);
        device.attempts.push((self.now, receipt));
        device.is_locked = is_last;
    }

    /// Refunds an attempt whose PIN was correct.
    pub(super) fn refund(&mut self, number: usize, receipt: usize) {
        let device = &mut self.devices[number];
        device.attempts.retain(|(_, other)| *other != receipt);
        (device.wrong_in_a_row, device.is_locked) = (0, false);
    }

    pub(super) fn end_grants(&mut self, is_meant: impl Fn(&ModelGrant) -> bool) {
        let grants = self.grants.iter_mut();
        grants.for_each(|grant| grant.has_ended |= is_meant(grant));
    }

    pub(super) fn end_cookies(&mut self, is_meant: impl Fn(&ModelSession) -> bool) {
        let sessions = self.sessions.iter_mut();
        sessions.for_each(|session| session.has_ended |= is_meant(session));
    }

    pub(super) fn log_out(&mut self, sid: SessionId) {
        self.end_cookies(|session| session.sid == sid);
        self.end_grants(|grant| grant.session == Some(sid) && !grant.is_offline);
    }

    /// Ends the sessions of a device's browser that began before this time, and the codes that it had shown.
    pub(super) fn log_out_browser(&mut self, device: usize, before: Seconds) {
        self.end_cookies(|session| session.device == device && session.began < before);
        self.end_grants(|grant| {
            grant.device == Some(device)
                && !grant.is_offline
                && (grant.session.is_some() || grant.is_invitation || grant.is_password)
                && grant.began < before
        });
    }

    /// A person signs out. `is_named` says whether anything was left of the cookie's session.
    pub(super) fn sign_out(&mut self, cookie: usize, is_named: bool) {
        let session = self.sessions[cookie].clone();
        let before = if is_named {
            Seconds::MAX
        } else {
            session.began
        };
        self.log_out_browser(session.device, before);
    }

    /// Removes a replaced device and its successors.
    pub(super) fn remove_device(&mut self, number: usize) {
        match self.devices[number].state {
            ModelDeviceState::Active => {
                self.devices[number].state = ModelDeviceState::Removed;
                self.end_device(number);
            }
            ModelDeviceState::Removed => self
                .successors(number)
                .into_iter()
                .for_each(|next| self.remove_device(next)),
            ModelDeviceState::Revoked | ModelDeviceState::Gone => {}
        }
    }

    /// Revokes a lost device with its line. Another user's device in the line only loses what it did in the console.
    pub(super) fn revoke_line(&mut self, lost: usize, acting: Option<usize>) {
        let user = self.devices[lost].user;
        let all = 0..self.devices.len();
        let is_in_hand =
            |one: &usize| self.is_shown(*one) && self.past_of(*one).all(|past| past != lost);
        let in_hand = all.clone().filter(is_in_hand);
        let in_hand = Vec::from_iter(in_hand.flat_map(|one| self.past_of(one)));
        let acting = acting.filter(is_in_hand).into_iter();
        let spared = Vec::from_iter(acting.flat_map(|one| self.past_of(one)));

        let mut line = Vec::from_iter(std::iter::successors(Some(lost), |one| {
            self.devices[*one].parent
        }));
        line.retain(|one| self.devices[*one].user == user && !in_hand.contains(one));
        for one in all {
            let descends = self.devices[one]
                .parent
                .is_some_and(|parent| line.contains(&parent));
            if descends && !spared.contains(&one) {
                line.push(one);
            }
        }

        for one in line {
            let owner = self.devices[one].user;
            if owner == user {
                self.revoke_device(one);
            } else if self.devices[one].state != ModelDeviceState::Gone {
                self.end_grants(|grant| grant.member == Some(owner));
            }
        }
    }

    /// Revokes one device, with what it was before a move and has become by one.
    fn revoke_device(&mut self, number: usize) {
        let device = &mut self.devices[number];
        if matches!(
            device.state,
            ModelDeviceState::Active | ModelDeviceState::Removed
        ) {
            (device.state, device.is_listed) = (ModelDeviceState::Revoked, false);
            let before = device.before;
            self.end_device(number);
            let selves = self.successors(number).into_iter().chain(before);
            selves.for_each(|other| self.revoke_device(other));
        }
    }

    /// Records that a D-TA's list now names the device.
    pub(super) fn mark_listed(&mut self, number: usize) {
        let device = &mut self.devices[number];
        if matches!(
            device.state,
            ModelDeviceState::Active | ModelDeviceState::Removed
        ) && !device.is_listed
        {
            device.is_listed = true;
            let later = (0..self.devices.len())
                .filter(|other| self.past_of(*other).any(|one| one == number));
            Vec::from_iter(later)
                .into_iter()
                .for_each(|one| self.end_device(one));
        }
    }

    pub(super) fn disable(&mut self, user: usize, by_import: bool) {
        let devices = self.devices.clone();
        (self.users[user].is_disabled, self.users[user].is_unlisted) = (true, by_import);
        self.end_cookies(|session| devices[session.device].user == user);
        self.end_grants(|grant| grant.user == user || grant.member == Some(user));
    }

    pub(super) fn enable(&mut self, user: usize) {
        (self.users[user].is_disabled, self.users[user].is_unlisted) = (false, false);
    }

    pub(super) fn remove(&mut self, user: usize) {
        self.disable(user, false);
        self.users[user].is_gone = true;
        let own = self.devices.iter_mut().filter(|device| device.user == user);
        own.for_each(|device| device.state = ModelDeviceState::Gone);
    }

    /// After any change of a user's or an application's groups.
    pub(super) fn follow_groups(&mut self) {
        let now = self.clone();
        self.end_grants(|grant| {
            grant.app.is_some_and(|app| !now.may_enter(grant.user, app))
                || grant
                    .member
                    .is_some_and(|member| !now.may_help(member, grant.user, grant.is_by_root))
        });
    }

    /// Users and devices are as in the backup, and all else has ended.
    pub(super) fn restore(&mut self, backup: &Self) {
        for (number, user) in self.users.iter_mut().enumerate() {
            let gone = || ModelUser {
                is_gone: true,
                ..ModelUser::default()
            };
            *user = backup.users.get(number).cloned().unwrap_or_else(gone);
        }
        for (number, device) in self.devices.iter_mut().enumerate() {
            let gone = ModelDevice {
                state: ModelDeviceState::Gone,
                ..device.clone()
            };
            let then = backup.devices.get(number).cloned().unwrap_or(gone);
            *device = ModelDevice {
                has_old_key: device.has_old_key,
                ..then
            };
        }
        self.end_grants(|_| true);
        self.end_cookies(|_| true);
    }

    pub(super) fn end_access_of(&mut self, device: usize) {
        self.end_cookies(|session| session.device == device);
        self.end_grants(|grant| grant.device == Some(device));
    }

    fn end_device(&mut self, number: usize) {
        let device = self.devices[number].clone();
        let may_have_a_thief = device.is_listed || device.state != ModelDeviceState::Removed;
        self.end_access_of(number);
        self.end_grants(|grant| may_have_a_thief && grant.member == Some(device.user));
    }

    /// The device, and what it was before each move.
    fn past_of(&self, number: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(number), |one| self.devices[*one].before)
    }

    fn successors(&self, number: usize) -> Vec<usize> {
        let is_next = |other: &usize| self.devices[*other].before == Some(number);
        (0..self.devices.len()).filter(is_next).collect()
    }
}
