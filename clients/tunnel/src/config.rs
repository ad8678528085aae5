//! The configuration file. `docs/samples/tunnel.toml` explains each key.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::usage;
use mpin::ServerShare;
use serde::Deserialize;
use server_support::config::{HostPort, LoopbackAddr, UpTo};
use server_support::config_reload::ReloadableConfig;
use url::Url;
use wire::keys::{KEYID_LEN, VerifyingKey};

use crate::pass::MachineName;

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pub(crate) listen: SocketAddr,
    pub(crate) to: HostPort,
    pub(crate) tls: TlsSide,
    allow: Vec<MachineNamePattern>,
    #[serde(default)]
    deny: Vec<DenyRule>,
    public: String,
    pub(crate) key: PathBuf,
    pub(crate) pass: PassSource,
    pub(crate) ca_file: Option<PathBuf>,
    #[serde(default)]
    anybody_may_connect: bool,
    #[serde(default = "UpTo::usual::<4096>")]
    pub(crate) max_connections: UpTo<1_000_000>,
    max_connections_per_peer: Option<UpTo<1_000_000>>,
    pub(crate) monitor_listen: Option<LoopbackAddr>,
}

/// Who may be at the other end, and with how many connections. A reload changes it.
#[derive(Debug)]
pub(crate) struct PeerPolicy {
    pub(crate) allow: Vec<MachineNamePattern>,
    pub(crate) deny: Vec<DenyRule>,
    pub(crate) max_connections: u32,
}

/// Which side speaks TLS, and so faces the other tunnel.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TlsSide {
    Listen,
    To,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(from = "String")]
pub(crate) enum PassSource {
    File(PathBuf),
    Web(Url),
}

impl From<String> for PassSource {
    fn from(text: String) -> Self {
        let url = Url::parse(&text)
            .ok()
            .filter(|url| ["http", "https"].contains(&url.scheme()));
        url.map_or(Self::File(text.into()), Self::Web)
    }
}

/// A machine's name, or `*.` and a suffix of names.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum MachineNamePattern {
    One(MachineName),
    Below(MachineName),
}

impl MachineNamePattern {
    pub(crate) fn covers(&self, name: &MachineName) -> bool {
        match self {
            Self::One(one) => one == name,
            Self::Below(end) => name
                .as_str()
                .strip_suffix(end.as_str())
                // Without the dot, a pattern for the names below `plant` would cover `otherplant` too.
                .is_some_and(|start| start.ends_with('.')),
        }
    }
}

impl TryFrom<String> for MachineNamePattern {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.strip_prefix("*.").map_or_else(
            || text.parse().map(Self::One),
            |end| end.parse().map(Self::Below),
        )
    }
}

/// An entry of `deny`: a pattern of names, or `key:` and a key's id.
#[derive(Clone, Debug, Deserialize)]
#[serde(try_from = "String")]
pub(crate) enum DenyRule {
    Names(MachineNamePattern),
    Key(String),
}

impl DenyRule {
    pub(crate) fn covers(&self, name: &MachineName, key: &VerifyingKey) -> bool {
        match self {
            Self::Names(names) => names.covers(name),
            Self::Key(keyid) => *keyid == key.keyid(),
        }
    }
}

impl TryFrom<String> for DenyRule {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        let expected = "`key:` and a keyid of 22 characters, as the log shows it";
        let is_base64 = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
        let is_keyid = |id: &str| id.len() == KEYID_LEN && id.chars().all(is_base64);
        // A key or an identity in hex would pass for a name, and deny nobody.
        let is_hex = text.len() == 64 && text.chars().all(|c| c.is_ascii_hexdigit());

        match text.strip_prefix("key:") {
            Some(keyid) if is_keyid(keyid) => Ok(Self::Key(keyid.to_owned())),
            None if !is_hex => MachineNamePattern::try_from(text)
                .map(Self::Names)
                .map_err(|why| format!("{why}; or {expected}")),
            _ => Err(format!("expected a name, or {expected}")),
        }
    }
}

impl ReloadableConfig for Config {
    const RELOADABLE_KEYS: &[&str] = &[
        "allow",
        "deny",
        "max_connections_per_peer",
        "key",
        "pass",
        "ca_file",
    ];

    fn complete(mut self, file: &Path) -> Result<Self> {
        let pass = match &mut self.pass {
            PassSource::File(path) => Some(path),
            PassSource::Web(_) => None,
        };
        for path in [&mut self.key]
            .into_iter()
            .chain(&mut self.ca_file)
            .chain(pass)
        {
            *path = file.with_file_name("").join(&*path);
        }

        if self.tls == TlsSide::To && !self.listen.ip().is_loopback() && !self.anybody_may_connect {
            return Err(usage(format!("anybody who can connect to {} would be authenticated as this machine", self.listen))
                .remedy_is("set `listen` to a loopback address; if a firewall guards it, set `anybody_may_connect = true`"));
        }
        if self.allow.is_empty() {
            tracing::warn!("`allow` is empty, so every peer is refused");
        }
        Ok(self)
    }
}

impl Config {
    pub(crate) fn peers(&self) -> PeerPolicy {
        let max = self.max_connections_per_peer;
        PeerPolicy {
            allow: self.allow.clone(),
            deny: self.deny.clone(),
            max_connections: max.map_or(u32::MAX, UpTo::get),
        }
    }

    pub(crate) fn public_key(&self) -> Result<ServerShare> {
        let key = hex::decode(self.public.trim())
            .ok()
            .and_then(|bytes| ServerShare::from_compressed(&bytes).ok());
        key.ok_or_else(|| {
            usage("`public` is not a public key")
                .remedy_is("copy the 192 digits that `dta machine public` prints")
        })
    }
}
