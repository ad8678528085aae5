//! The operator's settings: addresses, keys, time limits and applications.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use base::Hex;
use mpin::server::{MpinVerifier, PermitPolicy};
use mpin::{Commitment, ServerShare};
use serde::{Deserialize, Serialize};
use url::{Host, Url};

use crate::Seconds;
pub use crate::apps::RegisteredApp;
pub use crate::custom_claims::ClaimRule;
use crate::id_tokens::IdTokenKeys;
use crate::ids::MasterId;
use crate::name_normalisation::fold_name;
use crate::records::User;
pub use crate::scopes::ScopeRule;
use crate::secrets::{MacKey, MacLabel};
use crate::translations::Words;

pub const SCOPES: [&str; 4] = ["openid", "profile", "email", "groups"];

/// The settings of the login service. A clone shares the keys with its original.
#[derive(Clone)]
pub struct LoginSettings {
    pub issuer: Origin,
    /// Where people see the PIN page.
    pub page: Origin,
    /// A key derived from the customer's signing key. Codes and cookies are stored as hashes under it.
    pub key: MacKey,
    pub id_tokens: IdTokenKeys,
    pub master: LoginMasterKey,
    pub previous: Option<PreviousMasterKey>,
    /// The master key for MIRACL's client, if that client is enabled.
    pub miracl: Option<LoginMasterKey>,
    /// The applications in force, which [`crate::app_registry`] decides.
    pub apps: Vec<RegisteredApp>,
    pub help_desk: Option<HelpDesk>,
    pub pin_digits: u32,
    pub session_idle: Seconds,
    pub session_lifetime: Seconds,
    /// From the PIN to the end of a chain of refresh tokens.
    pub refresh_lifetime: Seconds,
    /// A chain that is not refreshed for so long ends.
    pub refresh_idle: Seconds,
    pub event_retention: Seconds,
    /// Receives each committed event as one line of JSON. The function must not block.
    pub event_log: Option<fn(&str)>,
    /// What people know the instance by, if not by its host.
    pub site_name: Option<String>,
    pub translations: Words,
    /// Whether there is a command that sends mail.
    pub sends_email: bool,
    pub mail_recovery: bool,
    /// How many invitations visitors of the page can have mailed in an hour, all together.
    pub mails_per_hour: u32,
    /// Whether a login without a proof of `x` is refused.
    pub require_proof: bool,
}

impl LoginSettings {
    pub fn app(&self, id: &str) -> Option<&RegisteredApp> {
        self.apps.iter().find(|app| app.id == id)
    }

    /// Every place where the settings name a group.
    pub(crate) fn named_groups(&self) -> impl Iterator<Item = UserGroupReference<'_>> {
        let of_apps = self.apps.iter().flat_map(|app| {
            let named = app.named_groups();
            named.map(|(key, group)| (Some(&*app.id), key, group))
        });

        let of_the_desk = self.help_desk.iter().flat_map(|desk| {
            let admins = desk.admin_group.iter().map(|group| ("admin_group", group));
            let protected = desk
                .protected_groups
                .iter()
                .map(|group| ("protected_groups", group));
            let all = [("group", &desk.group)]
                .into_iter()
                .chain(admins)
                .chain(protected);
            all.map(|(key, group)| (None, key, group))
        });

        of_apps
            .chain(of_the_desk)
            .map(|(app, key, group)| UserGroupReference {
                app,
                key,
                group,
                declares: ["service_groups", "group", "admin_group"].contains(&key),
            })
    }

    pub(crate) fn display_name(&self) -> &str {
        self.site_name.as_deref().unwrap_or(self.page.authority())
    }

    /// The applications that MIRACL's client may name.
    pub fn miracl_apps(&self) -> impl Iterator<Item = &RegisteredApp> {
        self.apps.iter().filter(|app| app.stock)
    }

    /// Tells signing keys apart, and says nothing else about them.
    pub fn key_id(&self) -> String {
        self.key.tag(MacLabel::Settings, &[])
    }

    pub(crate) fn masters(&self) -> impl Iterator<Item = &LoginMasterKey> {
        let previous = self.previous.iter().map(|previous| &previous.master);
        [&self.master]
            .into_iter()
            .chain(previous)
            .chain(&self.miracl)
    }

    /// Whether a device under this master key shows a time permit.
    pub fn needs_permits(&self, master: MasterId) -> bool {
        self.masters()
            .any(|one| one.id == master && one.permits == PermitPolicy::Required)
    }

    /// The master keys whose devices are revoked at the D-TAs of `master`: its own, and a detached one that it follows.
    pub(crate) fn revoked_with(&self, master: &LoginMasterKey) -> Vec<MasterId> {
        let served_by = |one: &LoginMasterKey| {
            if one.is_detached() {
                self.master.id
            } else {
                one.id
            }
        };

        let served = self.masters().filter(|one| served_by(one) == master.id);
        served.map(|one| one.id).collect()
    }

    /// The name of each list of revocations, with its D-TA.
    pub(crate) fn revocation_lists(&self) -> impl Iterator<Item = (String, &String)> {
        self.masters().flat_map(|master| {
            master
                .dtas
                .iter()
                .map(|dta| (master.revocation_list_name(dta), dta))
        })
    }
}

/// A group that the settings name.
pub(crate) struct UserGroupReference<'s> {
    /// The id of the application that names it. `None` for `[help_desk]`.
    pub(crate) app: Option<&'s str>,
    pub(crate) key: &'static str,
    pub(crate) group: &'s String,
    /// Whether the group exists by this key, even while no user has it: a service's group, and the console's own.
    pub(crate) declares: bool,
}

/// Who may work in the console, and whom they cannot touch.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HelpDesk {
    pub group: String,
    /// The id of the application that stands for the console.
    pub application: String,
    #[serde(default)]
    pub protected_groups: Vec<String>,
    /// The administrators. They can touch everybody, and change groups and applications.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub admin_group: Option<String>,
}

impl HelpDesk {
    /// The groups whose members are out of the help desk's reach.
    pub fn all_protected_groups(&self) -> impl Iterator<Item = &String> {
        let protected = self.protected_groups.iter().chain(&self.admin_group);
        [&self.group].into_iter().chain(protected)
    }

    /// Whether the members of `group` are out of the help desk's reach. The case of its name does not count.
    pub fn protects(&self, group: &str) -> bool {
        self.all_protected_groups()
            .any(|one| fold_name(one) == fold_name(group))
    }

    /// The first of `groups` that is out of the help desk's reach, and that `user` does not have yet.
    pub fn promotion<'g>(&self, user: &User, groups: &'g [String]) -> Option<&'g String> {
        groups
            .iter()
            .find(|group| self.protects(group) && !user.is_in(group))
    }

    /// The group that puts this user out of the help desk's reach. A mistake in its case must not lift that.
    pub fn protected_group_of(&self, user: &User) -> Option<&String> {
        let own = Vec::from_iter(user.groups.iter().map(|group| fold_name(group)));
        self.all_protected_groups()
            .find(|group| own.contains(&fold_name(group)))
    }
}

/// The master key before a rotation. Its devices move to the new one as they log in.
#[derive(Clone)]
pub struct PreviousMasterKey {
    pub master: LoginMasterKey,
    /// The end of its last day.
    pub until: Seconds,
    /// Whether devices need a new PIN, because the key may have leaked, and with it the PINs of stolen tokens.
    pub new_pin: bool,
    /// A key derived from the signing key of a detached customer. It only decrypts what is not encrypted under the new
    /// keys yet.
    pub old_key: Option<MacKey>,
}

/// A server's view of one master key from each D-TA, or of a group's key.
#[derive(Clone)]
pub struct LoginMasterKey {
    pub id: MasterId,
    /// The names of the D-TAs. A detached key has none.
    pub dtas: Vec<String>,
    pub permits: PermitPolicy,
    pub(crate) verifier: Arc<MpinVerifier>,
}

impl LoginMasterKey {
    /// `None` if `share` does not come from these D-TAs. With such a share, every PIN would be wrong.
    ///
    /// `of_group` is the commitment of the group that they form, if they do. It is the sum of the pins from before the
    /// first split, so the id stays and no device enrols again.
    pub fn new(
        share: ServerShare,
        pins: Vec<(String, Commitment)>,
        of_group: Option<Commitment>,
        permits: PermitPolicy,
    ) -> Option<Self> {
        let (dtas, commitments): (_, Vec<_>) = pins.into_iter().unzip();
        let whole = of_group.or_else(|| Commitment::combine(&commitments).ok())?;
        share.verify(&whole).ok()?;

        Some(Self {
            id: MasterId(Hex(*whole.to_compressed().first_chunk()?)),
            dtas,
            permits,
            verifier: Arc::new(MpinVerifier::new(share, permits)),
        })
    }

    /// Whether the login no longer calls the D-TAs of this key. It then only checks PINs, and nobody awaits its lists.
    pub(crate) fn is_detached(&self) -> bool {
        self.dtas.is_empty()
    }

    /// A D-TA keeps one list for each customer, and so for each master key here.
    pub(crate) fn revocation_list_name(&self, dta: &str) -> String {
        format!("{} {dta}", self.id)
    }
}

/// `https://HOST[:PORT]`, or `http://` on this machine: a browser offers WebCrypto nowhere else.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin(String);

impl Origin {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn is_https(&self) -> bool {
        self.0.starts_with("https:")
    }

    /// In the form used by the `Host` header.
    pub fn authority(&self) -> &str {
        self.0.rsplit('/').next().unwrap_or_default()
    }

    /// Without port and brackets.
    pub fn host(&self) -> String {
        self.url()
            .host_str()
            .unwrap_or_default()
            .trim_matches(['[', ']'])
            .to_owned()
    }

    pub fn url(&self) -> Url {
        self.0.parse().expect("it was parsed before")
    }
}

impl FromStr for Origin {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let url = Url::parse(text).ok().filter(is_secure_url);
        let origin = url.and_then(|url| {
            Some(url.origin().ascii_serialization())
                .filter(|origin| url.as_str() == format!("{origin}/"))
        });
        origin.map(Self).ok_or_else(|| {
            format!("expected https://HOST or http://localhost:PORT, without a path; got {text:?}")
        })
    }
}

base::string_serde!(Origin);

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Whether traffic to this URL is safe from eavesdropping on the network.
pub fn is_secure_url(url: &Url) -> bool {
    match (url.scheme(), url.host()) {
        ("https", _) => true,
        ("http", Some(Host::Domain(name))) => name == "localhost" || name.ends_with(".localhost"),
        ("http", Some(Host::Ipv4(address))) => address.is_loopback(),
        ("http", Some(Host::Ipv6(address))) => address.is_loopback(),
        _ => false,
    }
}
