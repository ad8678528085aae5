//! The kinds of event. Operators' programs read their names, which `docs/specification/login.md` explains.

use serde::{Deserialize, Serialize};

use crate::Seconds;
use crate::records::LoginEvent;

/// Which events to list. The default takes all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EventFilter {
    /// One of [`LoginEvent::KINDS`].
    pub what: Option<String>,
    pub client: Option<String>,
    /// The time of the newest event to list.
    pub until: Option<Seconds>,
    /// How many of the newest events to leave out, because an earlier page has shown them.
    pub skip: u32,
}

impl EventFilter {
    /// The filter for the events before `page`, which this filter has given, oldest first. It goes by the time of the
    /// oldest event, so later events do not shift the pages. `None` if `page` is empty.
    pub fn before(&self, page: &[LoginEvent]) -> Option<Self> {
        let until = page.first()?.at;
        let earlier_pages = if self.until == Some(until) {
            self.skip
        } else {
            0
        };
        let this_page = page.iter().filter(|event| event.at == until).count();

        Some(Self {
            until: Some(until),
            skip: earlier_pages.saturating_add(this_page.try_into().ok()?),
            ..self.clone()
        })
    }
}

#[derive(
    Clone, Copy, Debug, PartialEq, Eq, strum::IntoStaticStr, strum::EnumString, strum::VariantNames,
)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum LoginEventKind {
    UserAdded,
    UserChanged,
    UserDisabled,
    UserEnabled,
    UserRemoved,

    /// For the three application events, the user is the administrator. An operator's events have no user.
    AppAdded,
    AppChanged,
    AppRemoved,

    Invited,
    /// Somebody has asked for an invitation by email, and none was sent. The detail says why.
    InvitationNotSent,
    /// A later attempt has succeeded.
    InvitationSent,
    Enrolled,
    Moved,
    Removed,
    Revoked,
    RevokedHere,
    /// A device stays although it descends from a revoked one.
    Kept,
    Blocked,
    Unblocked,

    LogAccepted,
    LogRefused,
    UnknownRequest,
    Acknowledged,
    DtaChanged,
    RolledBack,

    Login,
    WrongPin,
    Locked,
    BadProof,
    ProofRequired,
    UnprovenLimit,

    Token,
    TokenRefreshed,
    TokenRevoked,
    TokenReused,
    PasswordUsed,
    Approved,
    Signed,
    NotAllowed,
    Logout,
    SessionEnded,
    AllSessionsEnded,
    LogoutSent,
    LogoutDropped,

    UnknownApplication,
    WrongSecret,
    UnknownRedirect,
    RequestRefused,
    CallRefused,
    LogoutRefused,
    LogoutFailed,
    WrongHost,

    MailDropped,
    /// From here until midnight UTC, not all of the user's events have a row and a time of their own.
    EventsDropped,
}

impl LoginEventKind {
    pub(crate) fn name(self) -> &'static str {
        self.into()
    }

    /// Whether the event takes a right away, which would return if its commit were lost.
    pub(crate) fn is_restriction(self) -> bool {
        match self {
            Self::UserDisabled
            | Self::UserRemoved
            | Self::AppChanged
            | Self::AppRemoved
            | Self::Removed
            | Self::Revoked
            | Self::RevokedHere
            | Self::Locked
            // The D-TA would repeat it, but may be sealed.
            | Self::Blocked => true,

            // `apply_user_change` tells a lost group or a changed address from a change that takes nothing away.
            Self::UserChanged
            // Every loss that is noticed ends all sessions and tokens again.
            | Self::Logout
            | Self::SessionEnded
            | Self::AllSessionsEnded
            | Self::TokenRevoked
            | Self::TokenReused
            // These grant something, or only report.
            | Self::UserAdded
            | Self::UserEnabled
            | Self::AppAdded
            | Self::Invited
            | Self::InvitationNotSent
            | Self::InvitationSent
            | Self::Enrolled
            | Self::Moved
            | Self::Kept
            | Self::Unblocked
            | Self::LogAccepted
            | Self::LogRefused
            | Self::UnknownRequest
            | Self::Acknowledged
            | Self::DtaChanged
            | Self::RolledBack
            | Self::Login
            | Self::WrongPin
            | Self::BadProof
            | Self::ProofRequired
            | Self::UnprovenLimit
            | Self::Token
            | Self::TokenRefreshed
            | Self::PasswordUsed
            | Self::Approved
            | Self::Signed
            | Self::NotAllowed
            | Self::LogoutSent
            | Self::LogoutDropped
            | Self::UnknownApplication
            | Self::WrongSecret
            | Self::UnknownRedirect
            | Self::RequestRefused
            | Self::CallRefused
            | Self::LogoutRefused
            | Self::LogoutFailed
            | Self::WrongHost
            | Self::MailDropped
            | Self::EventsDropped => false,
        }
    }

    fn sentence(self) -> &'static str {
        match self {
            Self::UserAdded => "{user} was added",
            Self::UserChanged => "{user} was changed",
            Self::UserDisabled => "{user} was disabled",
            Self::UserEnabled => "{user} was enabled",
            Self::UserRemoved => "A user was removed",
            Self::AppAdded => "{user} added the application {app}",
            Self::AppChanged => "{user} changed the application {app}",
            Self::AppRemoved => "{user} removed the application {app}",
            Self::Invited => "{user} was invited to set up a device",
            Self::InvitationNotSent => {
                "Somebody asked for an invitation for {user}, and no email was sent"
            }
            Self::InvitationSent => "The invitation for {user} was emailed at a later attempt",
            Self::Enrolled => "{user} set up a device",
            Self::Moved => "A device of {user} got a new key",
            Self::Removed => "A device of {user} was removed",
            Self::Revoked => "A device of {user} was revoked",
            Self::RevokedHere => {
                "A device of {user} was revoked here, and the D-TAs were not notified"
            }
            Self::Kept => "A device of {user} was kept, although it was added from a revoked one",
            Self::Blocked => "The D-TA {app} blocked a device of {user}",
            Self::Unblocked => "The D-TA {app} no longer blocks a device of {user}",
            Self::LogAccepted => "An operator accepted that the D-TA {app} has begun a new log",
            Self::LogRefused => "The log of the D-TA {app} contradicts its earlier checkpoints",
            Self::UnknownRequest => {
                "The D-TA {app} served a request under the login service's signing key that the login service did not make"
            }
            Self::Acknowledged => "An alarm was acknowledged",
            Self::RolledBack => "The database was rolled back, or may have been",
            Self::DtaChanged => "The D-TA {app} logged a change that affects the login service",
            Self::Login => "{user} typed the right PIN",
            Self::WrongPin => "A wrong PIN was typed on a device of {user}",
            Self::Locked => "A device of {user} was locked after too many wrong PINs",
            Self::BadProof => "Somebody tried to sign in as {user} without the device",
            Self::ProofRequired => "A device of {user} was refused, because it sent no proof",
            Self::UnprovenLimit => "{user} has no attempts left on devices that send no proof",
            Self::Token => "{user} signed in to {app}",
            Self::TokenRefreshed => "{app} refreshed its tokens for {user}",
            Self::TokenRevoked => "{app} revoked its tokens for {user}",
            Self::TokenReused => {
                "A token of {user} at {app} was used twice, so the access was revoked"
            }
            Self::PasswordUsed => "{user} signed in to {app} with a one-time password",
            Self::Approved => "{user} let another screen sign in to {app}",
            Self::Signed => "{user} signed a text for {app}",
            Self::NotAllowed => "{user} is not in any group that may use {app}",
            Self::Logout => "{user} signed out",
            Self::SessionEnded => "A session of {user} at {app} was ended",
            Self::AllSessionsEnded => "All sessions of {user} were ended",
            Self::LogoutSent => "{app} was notified that {user} has signed out",
            Self::LogoutDropped => "{app} could not be notified that {user} has signed out",
            Self::UnknownApplication => "An unknown application sent a request",
            Self::WrongSecret => "{app} called with a wrong secret",
            Self::UnknownRedirect => "{app} sent a redirect URI that is not registered",
            Self::RequestRefused => "A sign-in request from {app} was refused",
            Self::CallRefused => "A request from {app} was refused",
            Self::LogoutRefused => "A sign-out request from {app} was refused",
            Self::LogoutFailed => "{app} did not accept a logout notification",
            Self::WrongHost => "The portal received a request for a different host name",
            Self::MailDropped => "An email to {user} could not be sent",
            Self::EventsDropped => {
                "{user} caused so many events that not all of this day's events are listed individually"
            }
        }
    }
}

impl LoginEvent {
    pub const KINDS: &[&str] = <LoginEventKind as strum::VariantNames>::VARIANTS;

    /// The kinds by which staff or an import may have taken a right away. Locks and replaced devices are left out,
    /// because users cause those all day.
    pub fn kinds_of_staff_restriction() -> [&'static str; 6] {
        use LoginEventKind as Kind;
        [
            Kind::UserChanged,
            Kind::UserDisabled,
            Kind::UserRemoved,
            Kind::AppChanged,
            Kind::AppRemoved,
            Kind::Revoked,
        ]
        .map(Kind::name)
    }

    /// Each kind with its sentence about nobody in particular, in the alphabetical order of the sentences.
    pub fn described_kinds() -> Vec<(&'static str, String)> {
        let describe = |name: &&'static str| {
            let text = (name.parse::<LoginEventKind>().ok()?.sentence())
                .replace("the application {app}", "{app}")
                .replace("The D-TA {app}", "A D-TA")
                .replace("the D-TA {app}", "a D-TA")
                .replace("{app}", "an application")
                .replace("{user}", "a user");
            let (first, rest) = text.split_at_checked(1)?;
            Some((*name, first.to_uppercase() + rest))
        };

        let mut kinds = Vec::from_iter(Self::KINDS.iter().filter_map(describe));
        kinds.sort_by(|(_, one), (_, other)| one.cmp(other));
        kinds
    }

    /// Whether `address` is that of an application which has called the login service, and not that of a person's browser.
    pub fn is_call_of_an_application(&self) -> bool {
        matches!(
            self.what.parse(),
            Ok(LoginEventKind::Token
                | LoginEventKind::TokenRefreshed
                | LoginEventKind::TokenRevoked
                | LoginEventKind::TokenReused
                | LoginEventKind::PasswordUsed
                | LoginEventKind::WrongSecret
                | LoginEventKind::CallRefused)
        )
    }

    /// Whether an application was added, changed or removed. [`crate::app_registry::RecordedAppChange`] reads the detail.
    pub fn is_change_of_an_application(&self) -> bool {
        matches!(
            self.what.parse(),
            Ok(LoginEventKind::AppAdded | LoginEventKind::AppChanged | LoginEventKind::AppRemoved)
        )
    }

    /// What has happened, with `{user}` and `{app}` in the place of those names. `None` for a later release's event.
    pub fn sentence(&self) -> Option<&'static str> {
        Some(match (self.what.parse().ok()?, self.user.is_empty()) {
            (LoginEventKind::AppAdded, true) => "An operator added the application {app}",
            (LoginEventKind::AppChanged, true) => "An operator changed the application {app}",
            (LoginEventKind::AppRemoved, true) => "An operator removed the application {app}",
            (LoginEventKind::SessionEnded, _) if self.client.is_none() => {
                "A browser of {user} was signed out"
            }
            (what, _) => what.sentence(),
        })
    }
}
