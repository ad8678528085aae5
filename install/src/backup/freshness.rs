//! Whether the backup folder and the off-site backup have the instance's last change of keys, customers or holders.
//!
//! State digests decide that, never a clock: the instance's digest is compared with the one that a stamp records for
//! its backup.

use std::path::Path;

use base::Hash;
use ceremony::cli::backup::read_backup;
use cli_support::socket::{SocketArgs, manifest_chain};
use cli_support::{Kind, Site};
use login_server::verifier;
use operator_protocol::operator::AuthorityState;
use quorum::ManifestChain;
use server_support::backups::Stamp;

use super::Set;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Freshness {
    Current,
    Outdated,
    /// The stamp or the instance has no state digest.
    Unknown,
}

/// An instance's current state, with which its backups are compared.
#[derive(Clone, Default)]
pub(crate) struct Present {
    /// `None` for an authority of release 0.5.0, and for an instance that the caller cannot ask.
    pub(crate) fingerprint: Option<Hash>,
    /// The manifests of an authority that reports no state digest.
    chain: Option<ManifestChain>,
    /// A sealed D-TA makes no backup.
    pub(crate) is_sealed: bool,
}

impl Present {
    pub(crate) fn of(site: &Site, kind: Kind) -> Self {
        match kind {
            Kind::Dta => Self::of_dta(site),
            Kind::Login => Self::of_login(site),
        }
        .unwrap_or_default()
    }

    fn of_dta(site: &Site) -> Option<Self> {
        let socket = SocketArgs::at(site.operator_socket());
        let status = socket.status().ok()?;

        Some(Self {
            fingerprint: status.fingerprint,
            chain: match status.fingerprint {
                Some(_) => None,
                None => manifest_chain(&socket).ok(),
            },
            is_sealed: status.state != AuthorityState::Unlocked,
        })
    }

    fn of_login(site: &Site) -> Option<Self> {
        let config = verifier::Config::read(&site.config("verifier")).ok()?;
        Some(Self {
            fingerprint: config.fingerprint().ok(),
            ..Self::default()
        })
    }

    pub(crate) fn judge(&self, stamp: Stamp, folder: &Path) -> Freshness {
        if let Some((stamped, present)) = stamp.read(folder).zip(self.fingerprint) {
            return if stamped.fingerprint == present {
                Freshness::Current
            } else {
                Freshness::Outdated
            };
        }

        // Release 0.5.0 wrote the stamp, or runs the authority. A D-TA's backup itself may still show a change.
        let set = Set::stamped(stamp, folder).filter(|set| set.kind == Kind::Dta);
        let Some(backup) = set.and_then(|set| read_backup(&set.state()).ok()) else {
            return Freshness::Unknown;
        };

        match (self.fingerprint, &self.chain) {
            (Some(present), _) if present == backup.fingerprint() => Freshness::Current,
            (Some(_), _) => Freshness::Outdated,
            (None, Some(chain)) if chain.current() != backup.chain().current() => {
                Freshness::Outdated
            }
            (None, _) => Freshness::Unknown,
        }
    }
}
