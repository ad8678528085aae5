//! Users, applications and invitations, as the verifier shows them to an operator or the console.

use login::api::{DeviceView, SessionView};
use login::app_registry::KnownApps;
use login::imports::ImportChanges;
use login::invitations::OpenInvitation;
use login::lineage::DevicesEndingWith;
use login::provenance::{EmailAddressSource, UserProvenance};
use login::settings::RegisteredApp;
use login::{LoginContext, Result, Seconds, SecretText, User};
use serde::{Deserialize, Serialize};

#[derive(Default, Serialize, Deserialize)]
pub struct AppListResponse {
    /// The applications in force.
    pub apps: Vec<RegisteredApp>,
    /// The ids for which this machine's tables say something else.
    pub differing: Vec<String>,
}

impl AppListResponse {
    pub(in crate::verifier) fn new(known: &KnownApps) -> Self {
        Self {
            apps: known.apps(),
            differing: known.differing_ids(),
        }
    }
}

#[derive(Serialize, Deserialize)]
pub struct UserView {
    #[serde(flatten)]
    pub user: User,
    pub devices: Vec<DeviceView>,
    /// Only for a single user: others who have the same address.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub shares_address_with: Vec<String>,
    /// Only for a single user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub provenance: Option<UserProvenance>,
    /// Where the user is signed in. Only for a single user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sessions: Option<Vec<SessionView>>,
    /// Whether the help desk may enable the user. Only for a single user who is disabled.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled_by_help_desk: Option<bool>,
    /// Only for a single user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub invitation: Option<OpenInvitation>,
    /// Only for a single user.
    #[serde(default, skip_serializing_if = "DevicesEndingWith::is_empty")]
    pub ending_with: DevicesEndingWith,
}

impl From<(User, Vec<DeviceView>)> for UserView {
    fn from((user, devices): (User, Vec<DeviceView>)) -> Self {
        Self {
            user,
            devices,
            shares_address_with: Vec::new(),
            provenance: None,
            sessions: None,
            disabled_by_help_desk: None,
            invitation: None,
            ending_with: DevicesEndingWith::new(),
        }
    }
}

impl UserView {
    /// A single user, with everything that is known of them.
    pub(super) fn detailed(login: &LoginContext<'_>, user: User) -> Result<Self> {
        let by_help_desk = login.is_disabled_by_help_desk(&user)?;
        Ok(Self {
            disabled_by_help_desk: user.is_disabled().then_some(by_help_desk),
            devices: login.devices(user.id)?,
            shares_address_with: login.users_sharing_address(&user)?,
            provenance: Some(login.provenance(&user)?),
            sessions: Some(login.sessions(user.id)?),
            invitation: login.open_invitation(&user)?,
            ending_with: login.devices_ending_with(user.id)?,
            user,
        })
    }

    /// `None` unless somebody gave the user's mail address at the console.
    pub fn address_source(&self) -> Option<&EmailAddressSource> {
        self.provenance.as_ref()?.address.as_ref()
    }

    /// What somebody must see before they put the user into a protected group.
    pub fn through_help_desk(&self) -> &[String] {
        self.provenance
            .as_ref()
            .map_or(&[], |known| &known.through_help_desk)
    }

    /// The version to name in a request that should apply only while the user is as shown.
    pub fn version(&self) -> Option<&str> {
        Some(&self.provenance.as_ref()?.version)
    }
}

#[derive(Serialize, Deserialize)]
pub struct InvitationOutcome {
    #[serde(flatten)]
    pub changes: ImportChanges,
    pub invitations: Vec<InvitationView>,
}

#[derive(Serialize, Deserialize)]
pub struct InvitationView {
    pub name: String,
    pub email: Option<String>,
    pub expires: Seconds,
    /// `None` if the invitation was mailed.
    pub url: Option<SecretText>,
    pub mail_failed: bool,
}
