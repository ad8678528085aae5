//! The protocol of the operator socket: what an operator can request, and what each request returns.

mod dispatch;
mod invitations;
mod views;

use std::fs::File;

use base::Hash;
use client::AcceptedLog;
use futures_util::stream::BoxStream;
use login::app_registry::{AppComparison, AppRegistryCommand};
use login::email::PhoneNumber;
pub use login::imports::InvitationDelivery;
use login::users::UserUpdate;
use login::{DailyLoginCounts, EventFilter, LoginEvent, Seconds, UserFilter};
use serde::{Deserialize, Serialize};

pub(super) use self::dispatch::{answer, execute};
pub(super) use self::invitations::deliver_invitations;
pub use self::views::{AppListResponse, InvitationOutcome, InvitationView, UserView};
use super::help_desk::ConsoleMembership;
use super::state::VerifierStatus;

/// Room for the JSON of any list within the limits of `login::roster`, even if every character needs an escape.
pub(crate) const MAX_REQUEST_LEN: usize = 1 << 30;
/// What every release answers to a request that it does not know.
pub(super) const UNKNOWN_REQUEST: &str =
    "the verifier does not recognise this command; restart it after an upgrade";

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", deny_unknown_fields)]
pub enum LoginOperatorRequest {
    /// Returns the verifier's version.
    Version,
    /// These return a [`VerifierStatus`].
    Status,
    /// Stops waiting for the D-TAs' lists after a restore.
    Resume,
    /// Has all verifiers accept a D-TA's new log, and gives that D-TA the revocations that it has lost.
    AcceptLog {
        dta: String,
        /// `None` if only the revocations are left to do.
        log: Option<AcceptedLog>,
        /// What the operator was shown, for the event.
        detail: String,
    },
    /// Ends the alarm for the unknown requests up to this number.
    Acknowledge(u64),
    /// Ends the alarm about this rollback. Returns nothing.
    AcknowledgeRollback(login::RollbackAlarm),
    /// Ends the warning about this many notifications that were given up. Returns nothing.
    AcknowledgeUndelivered(login::UndeliveredCounts),
    /// Notes a request that a command is about to make with a `customer.toml` in this directory. Returns nothing.
    Note {
        note: Hash,
        directory: std::path::PathBuf,
    },
    /// Says that the login will get this signing key, under which it has sent nothing without a note. Returns nothing.
    ExpectKey {
        keyid: String,
        made: Seconds,
    },
    /// Has the login warn that these old customers may still be served. Returns nothing.
    AwaitSuspension(std::collections::BTreeSet<String>),
    /// Ends the warning about these old customers. Returns nothing.
    ConfirmSuspension(std::collections::BTreeSet<String>),
    Reload,
    /// Returns a copy of the database, as an SQLite file.
    Backup,
    /// These return [`UserView`]s: all users, or the affected users with their affected devices.
    List,
    Search {
        text: String,
        most: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<UserFilter>,
    },
    Show(String),
    Rename {
        name: String,
        to: String,
    },
    /// Returns the user as they were.
    Remove(String),
    Change(UserUpdate),
    /// Changes the user, and then adds and removes single groups.
    Regroup {
        person: UserUpdate,
        join: Vec<String>,
        leave: Vec<String>,
        /// The version of the user that the operator was shown before a promotion.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        seen: Option<String>,
    },
    Disable(String),
    Enable(String),
    Revoke {
        name: String,
        devices: Vec<String>,
        lost: bool,
        /// The devices that stay although they are in the line of a lost one.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        keep: Vec<String>,
    },
    /// Ends the review of devices that descend from a revoked one.
    Keep {
        name: String,
        devices: Vec<String>,
    },
    /// The users who have a device that needs review.
    ToReview,
    EndSession {
        name: String,
        id: String,
    },
    EndAllSessions(String),
    Clean {
        from: Seconds,
        to: Seconds,
        dry_run: bool,
    },
    /// These return an [`InvitationOutcome`].
    Add(UserUpdate, InvitationDelivery),
    Invite(String, InvitationDelivery),
    InviteBySms {
        name: String,
        life: Seconds,
        number: PhoneNumber,
    },
    Import {
        people: Vec<UserUpdate>,
        delivery: InvitationDelivery,
        force: bool,
        dry_run: bool,
        /// See [`login::imports::ImportList::spared`].
        #[serde(default, skip_serializing_if = "Option::is_none")]
        spared: Option<Vec<UserUpdate>>,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        enables_nobody: bool,
    },
    /// Returns nothing.
    ImportEnded {
        failure: Option<String>,
        next_within: Option<Seconds>,
    },
    /// Returns [`LoginEvent`]s.
    Events {
        name: Option<String>,
        most: u32,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        filter: Option<EventFilter>,
    },
    /// Returns a [`DailyLoginCounts`] for each of the last days.
    Days(u16),
    /// Returns a warning for each of these groups that no user has.
    Doubts(Vec<String>),
    /// Returns a warning for each group, resource and scope that the settings name, and that does not exist. With an id,
    /// only that application's settings count.
    CheckSettings(Option<String>),
    /// Returns a warning if no administrator gets into the console.
    CheckAdministrators,
    /// These return [`AppListResponse`].
    Apps,
    ChangeApp(Box<AppRegistryCommand>),
    /// Puts the file's tables in force and reloads the rest, unless [`AppComparison::seen`] would now be another.
    ApplyAsSeen(Hash),
    /// Returns a [`AppComparison`] of the file's tables with the applications in force.
    CompareTables,
    /// Returns a [`AppComparison`] with what a reload would change.
    CompareEdits,
}

impl LoginOperatorRequest {
    /// A verifier whose signing key is not the instance's would create invitations that no other accepts.
    fn needs_instance_key(&self) -> bool {
        matches!(
            self,
            Self::Add(..) | Self::Invite(..) | Self::InviteBySms { .. } | Self::Import { .. }
        )
    }
}

#[derive(Serialize)]
#[serde(untagged)]
pub(super) enum LoginOperatorResponse {
    Nothing,
    Version(&'static str),
    Status(VerifierStatus),
    Owner(UserView),
    Owners(Vec<UserView>),
    Count(u32),
    Outcome(InvitationOutcome),
    Events(Vec<LoginEvent>),
    Days(Vec<DailyLoginCounts>),
    Apps(AppListResponse),
    Comparison(AppComparison),
    Membership(ConsoleMembership),
    Receipt(Option<login::change_receipts::ChangeReceipt>),
    Warnings(Vec<String>),
    Administration(super::administration::ConsoleAdminResponse),
    /// The backup file and its length.
    #[serde(skip)]
    Backup(File, u64),
    /// JSON that is too long to keep in memory.
    #[serde(skip)]
    Parts(BoxStream<'static, Vec<u8>>),
}
