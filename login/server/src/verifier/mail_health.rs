//! Tells a mail system that is down from a mailbox that no longer exists.
//!
//! Anybody can ask for an invitation to a dead mailbox, so one of those must raise no alert. The exit codes are those
//! of sysexits(3), which `sendmail` and its stand-ins follow.

use std::collections::HashSet;

/// What a failure of `mail_command` says about its cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MailFailureCause {
    Mailbox,
    MailSystem,
    Unknown,
}

impl MailFailureCause {
    /// `code` is `None` if the command could not be started, has hung, or was killed.
    pub(super) fn from_exit_code(code: Option<i32>) -> Self {
        match code {
            // No such user, or no such host.
            Some(67 | 68) => Self::Mailbox,
            // Wrong usage; an error of the program, the system, the network, the credentials or the configuration; or
            // a shell that cannot run the program.
            None | Some(64 | 70..=78 | 126 | 127) => Self::MailSystem,
            Some(_) => Self::Unknown,
        }
    }
}

/// What this verifier has seen of `mail_command` since its start or its last reload.
#[derive(Default)]
pub(super) struct MailHealth {
    /// The recipients whose emails have failed since the last success.
    failing: HashSet<String>,
    is_system_blamed: bool,
    /// The recipients whose emails have failed before somebody else's was accepted.
    dead: HashSet<String>,
}

impl MailHealth {
    pub(super) fn record_success(&mut self, recipient: &str) {
        self.is_system_blamed = false;
        self.dead.extend(self.failing.drain());
        self.dead.remove(recipient);
    }

    pub(super) fn record_failure(&mut self, recipient: &str, cause: MailFailureCause) {
        if cause != MailFailureCause::Mailbox && !self.dead.contains(recipient) {
            self.failing.insert(recipient.to_owned());
            self.is_system_blamed |= cause == MailFailureCause::MailSystem;
        }
    }

    pub(super) fn is_down(&self) -> bool {
        self.is_system_blamed || self.failing.len() > 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mail_system_that_is_down_is_told_from_a_dead_mailbox() {
        for (attempts, is_down) in [
            ("ann:75", true),
            ("ann:hung", true),
            ("ann:1 ben:1", true),
            ("ann:1 ann:1 ann:65", false),
            ("ann:67 ben:67 cem:68", false),
            ("ann:75 ben:0", false),
            ("ann:75 ben:0 ann:75", false),
            ("ann:75 ben:0 ann:0 ann:75", true),
            ("ann:1 ben:0 cem:1 ann:1", false),
            ("ann:1 ben:0 cem:1 ben:1", true),
        ] {
            let mut health = MailHealth::default();
            for (recipient, code) in attempts.split(' ').filter_map(|one| one.split_once(':')) {
                match code.parse().ok() {
                    Some(0) => health.record_success(recipient),
                    code => {
                        health.record_failure(recipient, MailFailureCause::from_exit_code(code))
                    }
                }
            }
            assert_eq!(health.is_down(), is_down, "{attempts}");
        }
    }
}
