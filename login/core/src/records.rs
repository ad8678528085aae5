//! The records in the store. Each row has a MAC over all its fields, except for [`LoginEvent`].

use std::collections::BTreeMap;

use base::Hex;
use serde::{Deserialize, Serialize};

use crate::ids::{
    DatabaseEra, DeviceId, InvitationChannel, InvitedBy, MasterId, OutboxEmailId, SessionId, UserId,
};
use crate::name_normalisation::normalise_email;
use crate::user_changes::UserChanges;
use crate::{Error, Seconds};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    pub id: UserId,
    pub name: String,
    /// The name in the form that is unique.
    #[serde(skip)]
    pub(crate) folded: String,
    pub email: Option<String>,
    pub groups: Vec<String>,
    pub language: Option<String>,
    #[serde(rename = "disabled", with = "whether")]
    pub(crate) disabled_at: Option<Seconds>,
    pub full_name: Option<String>,
    pub given_name: Option<String>,
    pub family_name: Option<String>,
    /// What the operator's directory knows this person by, whatever their name.
    pub stable_id: Option<String>,
    /// An import has disabled the user, so the next one that lists their stable id enables them.
    #[serde(default, rename = "unlisted", with = "whether")]
    pub(crate) unlisted_at: Option<Seconds>,
}

impl User {
    pub fn is_disabled(&self) -> bool {
        self.disabled_at.is_some()
    }

    pub fn is_unlisted(&self) -> bool {
        self.unlisted_at.is_some()
    }

    /// The claim `name`.
    pub fn display_name(&self) -> Option<String> {
        let parts = [&self.given_name, &self.family_name].into_iter().flatten();
        let joined = || {
            parts
                .cloned()
                .reduce(|given, family| format!("{given} {family}"))
        };
        self.full_name.clone().or_else(joined)
    }

    pub fn has_address(&self, address: &str) -> bool {
        self.email
            .as_ref()
            .is_some_and(|own| normalise_email(own) == normalise_email(address))
    }

    pub fn is_in(&self, group: &str) -> bool {
        crate::name_normalisation::contains_group(&self.groups, group)
    }
}

/// Which users to list. The default takes all.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct UserFilter {
    pub only: Option<UserStatusFilter>,
    /// How many users to leave out, because an earlier page has shown them.
    pub skip: u32,
}

/// A kind of user that the help desk looks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum UserStatusFilter {
    /// Enabled, and without a device that works.
    NoDevice,
    /// Enabled, and with a locked device.
    Locked,
    Disabled,
}

/// How many users without a device get no reminder, for each reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SkippedReminders {
    pub had_a_device: u32,
    pub still_invited: u32,
    pub no_address: u32,
    pub withdrawn: u32,
}

/// Operators' programs read `disabled` as true or false.
mod whether {
    use serde::{Deserialize, Deserializer, Serializer};

    use crate::Seconds;

    pub(super) fn serialize<S: Serializer>(
        since: &Option<Seconds>,
        to: S,
    ) -> Result<S::Ok, S::Error> {
        to.serialize_bool(since.is_some())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(
        from: D,
    ) -> Result<Option<Seconds>, D::Error> {
        Ok(bool::deserialize(from)?.then_some(0))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum DeviceState {
    Active,
    /// Locked permanently after too many wrong PINs.
    Locked,
    /// Replaced or given up. Only `login.db` records this.
    Removed,
    /// Lost. The D-TAs record this too, so restoring an older `login.db` does not bring the device back.
    Revoked,
}

impl DeviceState {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Locked => "locked",
            Self::Removed => "removed",
            Self::Revoked => "revoked",
        }
    }

    /// Whether the user still sees such a device among their own.
    pub fn is_shown_to_owner(self) -> bool {
        matches!(self, Self::Active | Self::Locked)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeviceRecord {
    pub(crate) identity: DeviceId,
    pub(crate) user: UserId,
    /// Orders the user's devices, since several can enrol in one second.
    pub(crate) number: i64,
    pub(crate) label: String,
    /// The device's master key. After a change of keys, the device gets a clear refusal and spends no attempts.
    pub(crate) master: MasterId,
    pub(crate) added_by: InvitedBy,
    /// When the device's invitation was created. A portal that was compromised after that may have seen the invitation.
    pub(crate) invited_at: Seconds,
    pub(crate) enrolled_at: Seconds,
    /// `None` until its first login has used up its invitation.
    pub(crate) last_login: Option<Seconds>,
    pub(crate) wrong_in_a_row: u32,
    /// The state that this service has given the device. [`Self::effective_state`] also takes the D-TAs' lists into account.
    pub(crate) state: DeviceState,
    /// A D-TA has not confirmed its revocation yet.
    pub(crate) owed: bool,
    /// The D-TAs were not told of the device's revocation, because release 0.10.0 or earlier had a quota for that.
    pub(crate) withheld: bool,
    /// The D-TAs whose lists of revocations name it.
    pub(crate) listed_by: Vec<String>,
    /// The device has sent a proof of `x`, so it must always send one.
    pub(crate) proves: bool,
    /// Set if this device is the one in `added_by`, under a new master key.
    pub(crate) moved: Option<bool>,
}

impl DeviceRecord {
    pub(crate) fn effective_state(&self) -> DeviceState {
        match self.listed_by.is_empty() {
            true => self.state,
            false => DeviceState::Revoked,
        }
    }

    /// The device's identity before its move.
    pub(crate) fn predecessor(&self) -> Option<DeviceId> {
        self.moved.and(self.added_by.device())
    }

    /// Whether the device was invited in the console, from a device that is known.
    pub(crate) fn has_console_parent(&self) -> bool {
        matches!(
            self.added_by,
            InvitedBy::Member {
                device: Some(_),
                ..
            }
        )
    }
}

/// The devices that were kept although they descend from a revoked one. Each has the [`DeviceRecord::number`] of its
/// user's newest device at that time.
pub(crate) type KeptDevices = BTreeMap<DeviceId, i64>;

/// For each device that somebody has decided to keep, the device on which they did, or `None` for an operator.
pub(crate) type DeviceKeepers = BTreeMap<DeviceId, Option<DeviceId>>;

/// What a single-use code is good for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum CodePurpose {
    Enrol,
    /// A device under the previous master key enrols its successor.
    Move,
    /// A password for one application, which `label` names.
    Password,
    /// The steps of [`crate::miracl`], in their order. None of them enrols a PIN page device.
    QuickCode,
    Activation,
    FirstLogin,
    Registration,
    Claimed,
}

/// An invitation or another single-use code.
#[derive(Clone, Debug)]
pub(crate) struct SingleUseCode {
    /// A keyed hash of the code, so a copy of the database gives no code.
    pub(crate) hash: String,
    pub(crate) user: UserId,
    pub(crate) purpose: CodePurpose,
    /// The inviter and the time are those of the enrolment's first code, whatever step it has reached.
    pub(crate) made_by: InvitedBy,
    pub(crate) made_at: Seconds,
    pub(crate) expires: Seconds,
    pub(crate) label: Option<String>,
    pub(crate) redirect: Option<String>,
    /// The last device that began to enrol by it.
    pub(crate) device: Option<DeviceId>,
    pub(crate) attempts: u32,
    /// What gave the inviter its right, so that the invitation ends with that: a tag of an application's secret, or the
    /// group of a member of the help desk.
    pub(crate) made_with: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct BrowserSession {
    /// A keyed hash of the cookie.
    pub(crate) hash: String,
    pub(crate) sid: SessionId,
    pub(crate) user: UserId,
    pub(crate) device: DeviceId,
    /// When the PIN was typed.
    pub(crate) began: Seconds,
    pub(crate) idle_until: Seconds,
    pub(crate) expires: Seconds,
}

/// An approval, or an authorization code and later the tokens that it bought. `access::grants` has a type for each. The
/// row repeats its session's fields, because a token outlasts a session that has merely run out.
#[derive(Clone, Debug)]
pub(crate) struct OAuthGrant {
    /// A keyed hash of the code. It stays, so that a second use of the code can end the token.
    pub(crate) hash: String,
    pub(crate) token_hash: Option<String>,
    pub(crate) sid: SessionId,
    pub(crate) user: UserId,
    pub(crate) device: DeviceId,
    pub(crate) began: Seconds,
    pub(crate) authorization: AuthorizationParams,
    pub(crate) expires: Seconds,
    /// A keyed hash of the one refresh token that is valid now.
    pub(crate) refresh_hash: Option<String>,
    /// With a refresh token: when the access token expires.
    pub(crate) token_until: Option<Seconds>,
    /// Set if it outlasts its session's logout.
    pub(crate) offline: Option<bool>,
}

/// What an application has asked for, and what its code is bound to.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct AuthorizationParams {
    pub(crate) client: String,
    pub(crate) redirect: String,
    pub(crate) scopes: Vec<String>,
    pub(crate) nonce: Option<String>,
    pub(crate) challenge: Option<String>,
    /// In PostgreSQL a code ends with its era, since a fail-over may have lost its use.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) era: Option<DatabaseEra>,
    /// Only if the PIN was typed for this code alone.
    #[serde(default, rename = "occasion", skip_serializing_if = "Option::is_none")]
    pub(crate) via: Option<SessionlessApproval>,
    /// The API that all its access tokens are for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) resource: Option<String>,
    /// The scopes of the access token, if its refresh has asked for fewer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) narrowed: Option<Vec<String>>,
    /// The claims that the parameter `claims` has asked of `/userinfo`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) claims: Vec<String>,
    /// The scopes of APIs that the request has asked for, until its [`GrantCeiling`] has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) api_scopes: Vec<String>,
    /// A browser's request has none yet, and neither has a grant that a verifier of 0.4.0 has written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) offer: Option<GrantCeiling>,
}

/// What an application could have when it got its code, or when its terminal asked. The grant gets no more, whatever the
/// application is given later (RFC 9700, section 4.14.2). Whoever approves a terminal sees all of this.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct GrantCeiling {
    pub(crate) resources: Vec<String>,
    /// For how long refresh tokens work. `None` if the grant gets none.
    pub(crate) refresh_life: Option<Seconds>,
    /// For each resource, the scopes that were asked for and allowed: to the user, or to anybody before the user is known.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) scopes: BTreeMap<String, Vec<String>>,
}

impl AuthorizationParams {
    pub(crate) fn scopes_of_token(&self) -> &[String] {
        self.narrowed.as_ref().unwrap_or(&self.scopes)
    }

    /// A request for an API alone gets no ID token.
    pub(crate) fn has_openid(&self) -> bool {
        self.scopes.iter().any(|scope| scope == "openid")
    }

    pub(crate) fn scopes_at(&self, resource: &str) -> &[String] {
        let offered = self
            .offer
            .as_ref()
            .and_then(|offer| offer.scopes.get(resource));
        offered.map_or(&[], Vec::as_slice)
    }

    pub(crate) fn covers_refreshes(&self) -> bool {
        self.offer
            .as_ref()
            .is_none_or(|offer| offer.refresh_life.is_some())
    }

    /// How long the grant's refresh tokens work, if the settings allow `longest` now.
    pub(crate) fn refresh_lifetime(&self, longest: Seconds) -> Seconds {
        let offered = self.offer.as_ref().and_then(|offer| offer.refresh_life);
        offered.map_or(longest, |offered| offered.min(longest))
    }

    pub(crate) fn covers(&self, resource: &str) -> bool {
        let is_offered = |offer: &GrantCeiling| offer.resources.iter().any(|one| one == resource);
        self.resource.as_ref().is_none_or(|only| only == resource)
            && self.offer.as_ref().is_none_or(is_offered)
    }
}

/// How a code came without a browser's session.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SessionlessApproval {
    /// A phone has approved it for another screen.
    Phone,
    /// A person has approved it for a terminal, by the device grant.
    Terminal,
    /// With the device's signature, a JWS.
    Signed(AuthorizationDetail, String),
}

/// The one member of `authorization_details` (RFC 9396).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase", deny_unknown_fields)]
pub(crate) enum AuthorizationDetail {
    Sign {
        text: String,
        #[serde(skip_serializing_if = "Option::is_none")]
        sha256: Option<String>,
    },
}

/// A request that waits for a person.
#[derive(Clone, Debug)]
pub(crate) struct PendingRequestRow {
    /// A hash of the request's code or address, under the key of the era.
    pub(crate) hash: String,
    /// Whose quota the request counts against.
    pub(crate) owner: String,
    pub(crate) content: String,
    pub(crate) expires: Seconds,
}

/// An email that is still to be sent. Its text is composed when it leaves, so the outbox holds no code.
#[derive(Clone, Debug)]
pub(crate) struct OutboxEmail {
    pub(crate) id: OutboxEmailId,
    pub(crate) user: UserId,
    /// The device that it announces. Without one, it is an invitation.
    pub(crate) device: Option<DeviceId>,
    /// The page's language, for a user who has none.
    pub(crate) language: Option<String>,
    pub(crate) made_at: Seconds,
    /// `None` while an operator's command is sending it.
    pub(crate) due: Option<Seconds>,
    pub(crate) tries: u32,
}

/// An update to a user. `None` keeps a field, and an empty value clears it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct UserUpdate {
    pub name: String,
    pub email: Option<String>,
    pub groups: Option<Vec<String>>,
    pub language: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub full_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub given_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub family_name: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub stable_id: Option<String>,
}

/// A user's mail address that somebody gave at the console.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct ConsoleGivenEmail {
    pub(crate) user: UserId,
    pub(crate) address: String,
    /// The console's application.
    pub(crate) app: String,
    pub(crate) member: UserId,
    pub(crate) member_name: String,
    /// The device on which the member gave it. Release 0.10.0 and earlier recorded none.
    #[serde(default)]
    pub(crate) device: Option<DeviceId>,
    /// The group that let the member into the console.
    pub(crate) group: String,
    /// The member's entry in [`MemberTenures`] for that group.
    pub(crate) tenure: Hex<16>,
}

impl ConsoleGivenEmail {
    /// A verifier of an earlier release may have changed the user's address, and left this record.
    pub(crate) fn is_current_for(&self, user: &User) -> bool {
        self.user == user.id && user.email.as_ref() == Some(&self.address)
    }

    /// Why the address invites nobody, and what an operator can do.
    pub(crate) fn refusal(&self, user: &User) -> Error {
        let what = format!(
            "{} entered the email address of {}, but is no longer allowed to invite this user. No invitations \
             are sent to the address until it is confirmed",
            self.member_name, user.name
        );
        Error::Mistake(what).with_advice(format!(
            "if {} is correct, confirm it with `dta user set NAME --email ADDRESS`",
            self.address
        ))
    }

    pub(crate) fn invited_by(&self, channel: InvitationChannel) -> InvitedBy {
        InvitedBy::Member {
            app: self.app.clone(),
            id: self.member,
            name: self.member_name.clone(),
            channel,
            device: self.device,
        }
    }
}

/// For each group by which one member has given addresses, a random name for the member's present time in that group.
/// Forgetting the name ends all those addresses at once, and for good.
pub(crate) type MemberTenures = BTreeMap<String, Hex<16>>;

/// A named value that holds for the whole instance, as JSON.
pub(crate) struct InstanceValue {
    pub(crate) name: String,
    pub(crate) content: String,
}

/// A part of an import that is under way.
#[derive(Debug)]
pub(crate) struct ImportBatch {
    pub(crate) number: i64,
    pub(crate) steps: Vec<ImportStep>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum ImportStep {
    Add(UserUpdate),
    /// The update may include a new name.
    Update(UserId, UserUpdate),
    Disable(UserId),
    Enable(UserId),
    HandOut(InvitationHandout),
}

/// The invitations of an import, which the operator has not received yet.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct InvitationHandout {
    pub(crate) made_at: Seconds,
    pub(crate) expires: Seconds,
    pub(crate) by_mail: bool,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct LoginEvent {
    pub at: Seconds,
    pub what: String,
    /// The user's name, or the `sub` of one who was removed. Empty if it is about an application.
    pub user: String,
    pub device: Option<String>,
    pub client: Option<String>,
    pub address: String,
    pub detail: Option<String>,
    /// The user's permanent identifier.
    pub sub: Option<String>,
    /// The device's label and its time of enrolment, while the database has the device. The log has neither.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_label: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device_enrolled_at: Option<Seconds>,
    #[serde(flatten)]
    pub changes: UserChanges,
}

/// What one day's events add up to.
#[derive(Debug, Serialize, Deserialize)]
pub struct DailyLoginCounts {
    pub from: Seconds,
    pub logins: u32,
    pub wrong_pins: u32,
}
