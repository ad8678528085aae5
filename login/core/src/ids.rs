//! The identifiers in `login.db`. Each is a type of its own, so that none passes for another.

use std::fmt;
use std::str::FromStr;

use base::Hex;
use mpin::Identity;
use serde::{Deserialize, Serialize};

macro_rules! id {
    ($(#[$about:meta])* $name:ident, $bytes:literal) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub Hex<$bytes>);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }

        impl FromStr for $name {
            type Err = <Hex<$bytes> as FromStr>::Err;

            fn from_str(text: &str) -> Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }
    };
}

id!(
    /// Random and permanent: the `sub`.
    UserId,
    16
);
id!(
    /// `SHA-256(mpin_id || public key)`: the identity that the D-TAs know.
    DeviceId,
    32
);
id!(
    /// The `sid`. Unlike the cookie, it stays the same when the same device logs in again.
    SessionId,
    16
);
id!(
    /// One master key from each D-TA, by the sum of their commitments. A group's key, by its commitment.
    MasterId,
    16
);
id!(
    /// A mail in the outbox.
    OutboxEmailId,
    16
);
id!(
    /// A random part of the page's path. A browser has nothing cached under a path that nobody could guess.
    PageEpoch,
    8
);
id!(
    /// A time in which the database has lost no commit. A restart, a fail-over and a restore each begin a new one.
    DatabaseEra,
    8
);

impl From<Identity> for DeviceId {
    fn from(identity: Identity) -> Self {
        Self(Hex(*identity.as_bytes()))
    }
}

impl From<DeviceId> for Identity {
    fn from(device: DeviceId) -> Self {
        Self::from_bytes(device.0.0)
    }
}

impl SessionId {
    /// The prefix of the id of a session that belongs to no browser. The store tells the two kinds apart by it.
    pub(crate) const STANDALONE_PREFIX: &str = "00000000";

    pub(crate) fn new_for_browser() -> Self {
        let mut id = crate::random();
        id.0[0] |= 0x10;
        Self(id)
    }

    /// For a PIN that was typed for one code: at a phone, for a terminal, or for a signature.
    pub(crate) fn new_standalone() -> Self {
        let mut id = crate::random();
        id.0[..Self::STANDALONE_PREFIX.len() / 2].fill(0);
        Self(id)
    }

    pub(crate) fn is_browser_session(self) -> bool {
        !self.to_string().starts_with(Self::STANDALONE_PREFIX)
    }
}

impl PageEpoch {
    /// `/e/EPOCH/`
    pub fn path(self) -> String {
        format!("/e/{self}/")
    }

    /// The epoch at the start of `path`, and the rest from its slash on.
    pub fn split(path: &str) -> Option<(Self, &str)> {
        let rest = path.strip_prefix("/e/")?;
        let (epoch, rest) = rest.split_at(rest.find('/')?);
        Some((epoch.parse().ok()?, rest))
    }
}

/// Who made an invitation. As text: `operator`, `mail`, `app:ID`, `app:ID:SUB:NAME`, or a device's identity.
/// A member's `ID` ends in the suffix of its [`InvitationChannel`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum InvitedBy {
    Operator,
    /// Somebody who typed the user's name on the page.
    Mail,
    App(String),
    /// A member of the help desk, by the name that they had then. An earlier release reads this as an application that
    /// it does not know, and so refuses the invitation and can still show the device.
    Member {
        app: String,
        id: UserId,
        name: String,
        channel: InvitationChannel,
        /// The member's device. Only the database has it, and not for an invitation of release 0.10.0 or earlier.
        device: Option<DeviceId>,
    },
    Device(DeviceId),
}

/// How a member of the help desk may have got hold of an invitation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InvitationChannel {
    /// The member requested the invitation.
    Console,
    /// Somebody else had it mailed to an address that the member gave.
    Address,
    /// A visitor of the page asked for it, and it was mailed to an address that the member gave.
    RequestedEmail,
}

impl InvitationChannel {
    /// No application's id has a slash, so an earlier release refuses an invitation with a suffix.
    fn suffix(self) -> &'static str {
        match self {
            Self::Console => "",
            Self::Address => "/address",
            Self::RequestedEmail => "/mail",
        }
    }
}

impl InvitedBy {
    pub fn device(&self) -> Option<DeviceId> {
        match self {
            Self::Device(device) => Some(*device),
            _ => None,
        }
    }

    /// The device on which the invitation was made, whoever's that is.
    pub(crate) fn parent(&self) -> Option<DeviceId> {
        match self {
            Self::Member { device, .. } => *device,
            other => other.device(),
        }
    }

    /// The text in the database. A member's device follows a tab, which no name has. An earlier release takes both for
    /// a part of the name, and so passes them on from the invitation to the new device.
    pub(crate) fn to_stored(&self) -> String {
        match self {
            Self::Member {
                device: Some(device),
                ..
            } => format!("{self}\t{device}"),
            _ => self.to_string(),
        }
    }

    /// The inviter's name in events and lists.
    pub fn display_name(&self) -> String {
        match self {
            Self::Member { name, channel, .. } => match channel {
                InvitationChannel::Console => format!("console {name}"),
                _ => format!("mail to an address from console {name}"),
            },
            other => other.to_string(),
        }
    }

    /// Whether an operator or somebody at the console requested the invitation.
    pub(crate) fn is_staff(&self) -> bool {
        match self {
            Self::Member { channel, .. } => *channel != InvitationChannel::RequestedEmail,
            other => *other == Self::Operator,
        }
    }

    fn parse_app_or_member(app: &str) -> Self {
        let member = || {
            let (app, rest) = app.split_once(':')?;
            let (text, name) = rest.split_once(':')?;
            let id = text
                .parse()
                .ok()
                .filter(|id: &UserId| id.to_string() == text)?;

            let (app, channel) = [
                InvitationChannel::Address,
                InvitationChannel::RequestedEmail,
                InvitationChannel::Console,
            ]
            .into_iter()
            .find_map(|channel| Some((app.strip_suffix(channel.suffix())?, channel)))?;
            let (name, device) = match name.split_once('\t') {
                Some((name, device)) => (name, Some(device.parse().ok()?)),
                None => (name, None),
            };
            let [app, name] = [app, name].map(str::to_owned);
            Some(Self::Member {
                app,
                id,
                name,
                channel,
                device,
            })
        };
        member().unwrap_or_else(|| Self::App(app.to_owned()))
    }
}

impl fmt::Display for InvitedBy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Operator => f.write_str("operator"),
            Self::Mail => f.write_str("mail"),
            Self::App(id) => write!(f, "app:{id}"),
            Self::Member {
                app,
                id,
                name,
                channel,
                ..
            } => write!(f, "app:{app}{}:{id}:{name}", channel.suffix()),
            Self::Device(device) => device.fmt(f),
        }
    }
}

impl FromStr for InvitedBy {
    type Err = <DeviceId as FromStr>::Err;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Ok(match (text, text.strip_prefix("app:")) {
            ("operator", _) => Self::Operator,
            ("mail", _) => Self::Mail,
            (_, Some(app)) => Self::parse_app_or_member(app),
            _ => Self::Device(text.parse()?),
        })
    }
}

base::string_serde!(InvitedBy);
