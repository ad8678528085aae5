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
    Enrolled,
    Moved,
    Removed,
    Revoked,
    RevokedHere,
    Blocked,
    Unblocked,

    LogAccepted,
    LogRefused,
    UnknownRequest,
    Acknowledged,
    DtaChanged,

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
            Self::Enrolled => "{user} set up a device",
            Self::Moved => "A device of {user} got a new key",
            Self::Removed => "A device of {user} was removed",
            Self::Revoked => "A device of {user} was revoked",
            Self::RevokedHere => "A device of {user} was revoked here, and the D-TAs were not told",
            Self::Blocked => "The D-TA {app} blocked a device of {user}",
            Self::Unblocked => "The D-TA {app} no longer blocks a device of {user}",
            Self::LogAccepted => "An operator accepted that the D-TA {app} has begun a new log",
            Self::LogRefused => "The log of the D-TA {app} contradicts what it has shown before",
            Self::UnknownRequest => {
                "The D-TA {app} served a request under the login's signing key that the login did not make"
            }
            Self::Acknowledged => "The unknown requests were acknowledged",
            Self::DtaChanged => "The log of the D-TA {app} has news about the login",
            Self::Login => "{user} typed the right PIN",
            Self::WrongPin => "A wrong PIN was typed on a device of {user}",
            Self::Locked => "A device of {user} was locked after too many wrong PINs",
            Self::BadProof => "Somebody tried to sign in as {user} without the device",
            Self::ProofRequired => "A device of {user} was refused, because it sent no proof",
            Self::UnprovenLimit => "{user} has no more tries on devices that send no proof",
            Self::Token => "{user} signed in to {app}",
            Self::TokenRefreshed => "{app} refreshed its tokens for {user}",
            Self::TokenRevoked => "{app} gave up its tokens for {user}",
            Self::TokenReused => {
                "A token of {user} at {app} was used twice, so that access has ended"
            }
            Self::PasswordUsed => "{user} signed in to {app} with a one-time password",
            Self::Approved => "{user} let another screen sign in to {app}",
            Self::Signed => "{user} signed a text for {app}",
            Self::NotAllowed => "{user} is in no group that {app} lets in",
            Self::Logout => "{user} signed out",
            Self::SessionEnded => "A session of {user} at {app} was ended",
            Self::AllSessionsEnded => "All sessions of {user} were ended",
            Self::LogoutSent => "{app} was told that {user} has signed out",
            Self::LogoutDropped => "{app} could not be told that {user} has signed out",
            Self::UnknownApplication => "An unknown application called",
            Self::WrongSecret => "{app} called with a wrong secret",
            Self::UnknownRedirect => "{app} named an address to return to that is not registered",
            Self::RequestRefused => "A request of {app} to sign somebody in was refused",
            Self::CallRefused => "A call of {app} was refused",
            Self::LogoutRefused => "A request of {app} to sign somebody out was refused",
            Self::LogoutFailed => "{app} did not take a logout",
            Self::WrongHost => "The portal was asked for another site",
            Self::MailDropped => "A mail to {user} could not be sent",
            Self::EventsDropped => {
                "{user} caused so many events that not all of this day's are listed one by one"
            }
        }
    }
}

impl LoginEvent {
    pub const KINDS: &[&str] = <LoginEventKind as strum::VariantNames>::VARIANTS;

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
