//! What a running site needs for its second day: a backup folder that is enough, a copy elsewhere, and monitoring.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use audit::VerifierKey;
use ceremony::cli::backup::read_backup;
use control::logbook::verifier_of_all;
use quorum::ManifestChain;
use service::backups::Stamp;
use service::monitor::SCRAPED;
use service::process::wait;
use site::{Kind, Site};

use super::{Level, Visit, in_time};
use crate::backup::{COPY_COMMAND, Set, VKEY, recovery_key};

/// A nightly job may miss one night.
const HOURS_ALLOWED: u64 = 48;
const SCRAPED_WITHIN: u64 = 3_600;
const PATIENCE: Duration = Duration::from_secs(6);

impl Visit<'_> {
    /// `None` for files that are not laid out as `dta setup` does. The timers do not know those either.
    pub(super) fn site(&self) -> Option<Site> {
        self.installed
            .filter(|site| site::name(&site.name).is_ok())
            .cloned()
    }

    pub(super) fn backup_folder(&mut self, site: &Site, kind: Kind) {
        let (folder, name) = (site.folder(kind), &site.name);
        let place = folder.clone();
        let look = move || {
            (
                place.read_dir().map(drop),
                [Stamp::Made, Stamp::Copied].map(|it| it.age(&place)),
            )
        };
        let shown = folder.display();
        let Some((opened, ages)) = in_time(look) else {
            return self.say(
                Level::Fail,
                "disk",
                format!("{shown} is not responding"),
                "check the disk that holds it",
            );
        };
        if opened.is_err_and(|error| error.kind() == std::io::ErrorKind::PermissionDenied) {
            return self.say(
                Level::Warn,
                "backup",
                format!("cannot inspect {shown}"),
                "run it as root",
            );
        }
        let [made, copied] = ages.map(|age| age.map(|age| age.as_secs() / 3_600));
        let make = format!("dta backup {name}{}", site.root_flag());
        match made {
            _ if kind == Kind::Login && !recovery_key::is_adopted(site) => {
                let what = "no backup has the login's secrets, and none opens without them";
                self.say(Level::Warn, "backup", what, recovery_key::command(site));
            }
            None => self.say(
                Level::Warn,
                "backup",
                format!("{shown} has no backup that is enough for a restore"),
                make,
            ),
            Some(_) if !site.is_owner(&folder, kind.user()) => {
                self.say(
                    Level::Warn,
                    "backup",
                    format!("the nightly job cannot write to {shown}"),
                    make,
                );
            }
            Some(hours @ ..HOURS_ALLOWED) => {
                self.ok("backup", format!("the last one is {hours} h old"))
            }
            Some(hours) => {
                let remedy = format!("run `{make}`, and see `systemctl list-timers 'dta-*'`");
                self.say(
                    Level::Warn,
                    "backup",
                    format!("the last one is {hours} h old"),
                    remedy,
                );
            }
        }
        let (command, unit) = (site.etc(COPY_COMMAND), site.unit("copy"));
        let again = format!("run `systemctl start {unit}`, and read `journalctl -u {unit}`");
        match copied {
            Some(hours @ ..HOURS_ALLOWED) => self.ok(
                "copy",
                format!("the backups left the machine {hours} h ago"),
            ),
            Some(hours) => self.say(
                Level::Warn,
                "copy",
                format!("the backups last left the machine {hours} h ago"),
                again,
            ),
            None if command.exists() => self.say(
                Level::Warn,
                "copy",
                "no backup has left this machine yet",
                again,
            ),
            None => {
                let remedy = format!(
                    "write the program {} (docs/operations/backups.md)",
                    command.display()
                );
                self.say(
                    Level::Next,
                    "copy",
                    "nothing copies the backups off this machine",
                    remedy,
                );
            }
        }
        if let Some(file) = recovery_key::left_behind(site) {
            let what = format!(
                "the recovery key is still on this machine, in {}",
                file.display()
            );
            self.say(
                Level::Next,
                "recovery key",
                what,
                "keep it elsewhere, and delete it here",
            );
        }
    }

    /// A restore refuses a backup from before a reshare or a change of HSMs.
    pub(super) fn backup_in_force(&mut self, site: &Site, chain: &ManifestChain) {
        let folder = site.folder(Kind::Dta);
        let newest = in_time(move || read_backup(&Set::all_in(&folder).pop()?.state()).ok());
        if newest
            .flatten()
            .is_some_and(|it| it.chain().current() != chain.current())
        {
            let what =
                "the last one is from before a reshare or a change of HSMs, and cannot be restored";
            self.say(
                Level::Warn,
                "backup",
                what,
                format!("dta backup {}{}", site.name, site.root_flag()),
            );
        }
    }

    /// The nightly check of the log should not take the authority's word for its key.
    pub(super) fn installed_vkey(&mut self, site: &Site, chain: &ManifestChain) {
        let file = site.etc(VKEY);
        let in_force = verifier_of_all(chain, &chain.current().node_keys[0]);
        let shown = file.display();
        let remedy = format!("copy {VKEY} from the records of the last ceremony to {shown}");
        match read_vkey(&file) {
            Some(key) if key.covers(&in_force) => {}
            _ if !file.exists() => self.say(
                Level::Next,
                "audit",
                "the nightly check trusts the key that the authority reports",
                remedy,
            ),
            _ => self.say(
                Level::Warn,
                "audit",
                format!("{shown} lacks a node key of this D-TA"),
                remedy,
            ),
        }
    }

    pub(super) fn monitoring(&mut self, address: Option<SocketAddr>) {
        const GUIDE: &str =
            "have Prometheus read it, with the alerts in /usr/share/dta (docs/monitoring.md)";
        let Some(address) = address else {
            return self.say(
                Level::Next,
                "monitoring",
                "`monitor_listen` is not set",
                "set it (docs/monitoring.md)",
            );
        };
        match seconds_since_scrape(address) {
            Some(seconds @ ..SCRAPED_WITHIN) => {
                self.ok("monitoring", format!("/metrics was read {seconds} s ago"))
            }
            _ => self.say(
                Level::Next,
                "monitoring",
                format!("nothing reads http://{address}/metrics"),
                GUIDE,
            ),
        }
    }
}

fn read_vkey(file: &Path) -> Option<VerifierKey> {
    base::text::parse(&base::text::read(file).ok()?, VerifierKey::from_file).ok()
}

fn seconds_since_scrape(address: SocketAddr) -> Option<u64> {
    let ask = async {
        let stream = tokio::net::TcpStream::connect(address).await.ok()?;
        let request = http::Request::get("/health").body(Vec::new().into()).ok()?;
        service::http::exchange(stream, request, 4_096).await.ok()
    };
    let reply = wait(async { tokio::time::timeout(PATIENCE, ask).await })
        .ok()?
        .ok()??;
    reply.headers().get(SCRAPED)?.to_str().ok()?.parse().ok()
}
