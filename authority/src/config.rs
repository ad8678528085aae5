//! The authority's configuration, `authority.toml`. It contains no secrets.

use std::path::PathBuf;
use std::time::Duration;

use audit::{RotationPeriod, ShardPolicy};
use serde::Deserialize;
use server_support::backup_stamps::InstanceBackups;
use server_support::config::{LoopbackAddr, PublicUrlAuthority};

/// The contents of `authority.toml`. `docs/samples/authority.toml` explains each key.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// The state directory that `dta init` made.
    pub state_dir: PathBuf,
    /// The socket of `dta hsm`.
    pub hsm_socket: PathBuf,
    /// The sockets of the `dta hsm` processes for this D-TA's other HSMs.
    #[serde(default)]
    pub other_hsm_sockets: Vec<PathBuf>,
    /// Where operators and holders connect.
    pub operator_socket: PathBuf,
    /// Where the proxies connect.
    pub proxy_socket: PathBuf,
    /// The address and port where proxies on other hosts connect. If absent, only local proxies can connect.
    pub proxy_listen: Option<std::net::SocketAddr>,
    /// The authority's certificate chain, leaf first, and the leaf's private key. Both PEM.
    pub proxy_tls_cert: Option<PathBuf>,
    pub proxy_tls_key: Option<PathBuf>,
    /// The CA of the link, PEM. Any peer with a certificate from this CA counts as a proxy.
    pub proxy_ca: Option<PathBuf>,
    /// A directory on another disk that keeps a copy of the last checkpoint.
    pub anchor_dir: PathBuf,
    /// `host[:port]` as customers sign it in `@authority`.
    pub public_authority: PublicUrlAuthority,
    /// Users that may use the operator socket, besides root and this process's user.
    #[serde(default)]
    pub operator_users: Vec<base::UnixUser>,
    /// Users that may only ask for the status.
    #[serde(default)]
    pub monitor_users: Vec<base::UnixUser>,
    /// Where `/health` and `/metrics` are served, unless systemd passes in a listener.
    pub monitor_listen: Option<LoopbackAddr>,
    /// Users that may act as the proxy, besides root and this process's user.
    #[serde(default)]
    pub proxy_users: Vec<base::UnixUser>,
    /// How long an unlock session stays open.
    #[serde(default)]
    pub session_minutes: SessionMinutes,
    /// How long issuing continues while the HSM signs no checkpoint, in seconds.
    #[serde(default = "default_max_unsigned_seconds")]
    pub max_unsigned_seconds: u32,
    /// Days between the drills in which each set proves that it can open a backup. 0 means never.
    #[serde(default = "default_drill_days")]
    pub drill_days: u16,
    /// How often the audit log starts a new shard.
    #[serde(default)]
    pub audit_shard: ShardPeriod,
    /// The size in MiB at which the audit log starts a new shard.
    #[serde(default)]
    pub audit_shard_mib: ShardMib,
    /// Not a key: the running authority sets this, if the file is an instance's.
    #[serde(skip)]
    pub backups: Option<InstanceBackups>,
}

impl Config {
    /// How long an unlock session stays open.
    pub fn session_lifetime(&self) -> Duration {
        self.session_minutes.duration()
    }

    /// When the audit log starts a new shard.
    pub fn shard_policy(&self) -> ShardPolicy {
        let period = match self.audit_shard {
            ShardPeriod::Day => RotationPeriod::Day,
            ShardPeriod::Month => RotationPeriod::Month,
            ShardPeriod::Year => RotationPeriod::Year,
            ShardPeriod::Never => RotationPeriod::Never,
        };
        ShardPolicy {
            period,
            bytes: u64::from(self.audit_shard_mib.0) << 20,
        }
    }

    /// How long issuing continues while the HSM signs no checkpoint.
    pub fn max_unsigned_time(&self) -> Duration {
        Duration::from_secs(self.max_unsigned_seconds.into())
    }
}

/// `day`, `month`, `year` or `never`.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ShardPeriod {
    Day,
    #[default]
    Month,
    Year,
    /// Only the size limit starts a new shard.
    Never,
}

/// 1 MiB to 64 GiB, by default 1 GiB. The authority reads the whole shard at startup.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "u32")]
pub struct ShardMib(u32);

impl TryFrom<u32> for ShardMib {
    type Error = String;

    fn try_from(mib: u32) -> Result<Self, String> {
        if (1..=65_536).contains(&mib) {
            Ok(Self(mib))
        } else {
            Err(format!("the shard size must be 1 to 65536 MiB, not {mib}"))
        }
    }
}

impl Default for ShardMib {
    fn default() -> Self {
        Self(1_024)
    }
}

/// 1 minute to a day, by default 10 minutes.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(try_from = "u16")]
pub struct SessionMinutes(u16);

impl SessionMinutes {
    pub fn duration(self) -> Duration {
        Duration::from_secs(u64::from(self.0) * 60)
    }
}

impl TryFrom<u16> for SessionMinutes {
    type Error = String;

    fn try_from(minutes: u16) -> Result<Self, String> {
        if (1..=1_440).contains(&minutes) {
            Ok(Self(minutes))
        } else {
            Err(format!(
                "a session must last 1 to 1440 minutes, not {minutes}"
            ))
        }
    }
}

impl Default for SessionMinutes {
    fn default() -> Self {
        Self(10)
    }
}

fn default_drill_days() -> u16 {
    180
}

fn default_max_unsigned_seconds() -> u32 {
    60
}
