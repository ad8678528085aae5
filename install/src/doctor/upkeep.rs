//! Checks what an instance needs in operation: a complete backup folder, an off-site backup, and monitoring.

use std::io::ErrorKind;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use audit::VerifierKey;
use cli_support::{COPY_COMMAND, Kind, Site};
use operator_protocol::logbook::verifier_of_all;
use quorum::ManifestChain;
use server_support::backups::{OVERDUE, Stamp};
use server_support::monitor::SCRAPED;
use server_support::process::wait;

use super::{DoctorTopic, Level, Visit, in_time};
use crate::backup::freshness::{Freshness, Present};
use crate::backup::{Set, VKEY, copy, recovery_key, unit_state};

const HOURS_ALLOWED: u64 = OVERDUE.as_secs() / 3_600;
const SCRAPED_WITHIN: u64 = 3_600;
const PATIENCE: Duration = Duration::from_secs(6);

impl Visit<'_> {
    /// The instance under check. `None` for files that are not laid out as by `dta setup`, which the timers do not know
    /// either.
    pub(super) fn site(&self) -> Option<Site> {
        self.installed
            .filter(|site| cli_support::name(&site.name).is_ok())
            .cloned()
    }

    /// Checks the backup folder and the off-site backup. If both findings are ok, the off-site backup restores every
    /// key, customer and holder of the instance.
    pub(super) fn backup_folder(&mut self, site: &Site, kind: Kind) {
        let present = Present::of(site, kind);
        let path = site.folder(kind);
        let shown = path.display().to_string();

        let Some(folder) = in_time(move || Folder::read(&path, present)) else {
            return self.say(
                Level::Fail,
                DoctorTopic::Disk,
                format!("{shown} is not responding"),
                "check the disk that holds it",
            );
        };
        if folder.is_closed {
            return self.say(
                Level::Warn,
                DoctorTopic::Backup,
                format!("cannot inspect {shown}"),
                "run it as root",
            );
        }

        let (level, what, remedy) = folder.judge_backup(site, kind);
        self.say(level, DoctorTopic::Backup, what, remedy);
        let (level, what, remedy) = folder.judge_copy(site, kind);
        self.say(level, DoctorTopic::Copy, what, remedy);

        if let Some(flaw) = copy::flaw(site) {
            let what = format!("{} {flaw}", site.etc(COPY_COMMAND).display());
            self.say(
                Level::Warn,
                DoctorTopic::Copy,
                what,
                "replace it with the program in docs/guide/site/backup.md",
            );
        }

        if let Some(file) = recovery_key::left_behind(site) {
            let what = format!(
                "the recovery key is still on this machine, in {}",
                file.display()
            );
            self.say(
                Level::Next,
                DoctorTopic::RecoveryKey,
                what,
                "keep it elsewhere, and delete it here",
            );
        }
    }

    /// Checks the installed verifier key, without which the nightly check of the log trusts the key that the authority
    /// reports.
    pub(super) fn installed_vkey(&mut self, site: &Site, chain: &ManifestChain) {
        let file = site.etc(VKEY);
        let in_force = verifier_of_all(chain, &chain.current().node_keys[0]);
        let shown = file.display();
        let remedy = format!("copy {VKEY} from the records of the last ceremony to {shown}");

        match read_vkey(&file) {
            Some(key) if key.covers(&in_force) => {}
            _ if !file.exists() => self.say(
                Level::Next,
                DoctorTopic::Audit,
                "the nightly check trusts the key that the authority reports",
                remedy,
            ),
            _ => self.say(
                Level::Warn,
                DoctorTopic::Audit,
                format!("{shown} lacks a node key of this D-TA"),
                remedy,
            ),
        }
    }

    pub(super) fn monitoring(&mut self, address: Option<SocketAddr>) {
        const GUIDE: &str = "have Prometheus read it, with the alerts in /usr/share/dta (docs/guide/site/monitoring.md)";
        let Some(address) = address else {
            return self.say(
                Level::Next,
                DoctorTopic::Monitoring,
                "`monitor_listen` is not set",
                "set it (docs/guide/site/monitoring.md)",
            );
        };

        match seconds_since_scrape(address) {
            Some(seconds @ ..SCRAPED_WITHIN) => self.ok(
                DoctorTopic::Monitoring,
                format!("/metrics was read {seconds} s ago"),
            ),
            _ => self.say(
                Level::Next,
                DoctorTopic::Monitoring,
                format!("nothing reads http://{address}/metrics"),
                GUIDE,
            ),
        }
    }
}

/// A finding's level, its text and its remedy.
type Verdict = (Level, String, String);

/// What the doctor has read of a backup folder.
struct Folder {
    present: Present,
    is_closed: bool,
    /// The stamp's age in hours, and whether its backup has the last change.
    made: Option<(u64, Freshness)>,
    copied: Option<(u64, Freshness)>,
}

impl Folder {
    fn read(path: &Path, present: Present) -> Self {
        let read = |stamp: Stamp| {
            Some((
                stamp.age(path)?.as_secs() / 3_600,
                present.judge(stamp, path),
            ))
        };

        Self {
            is_closed: path
                .read_dir()
                .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied),
            made: read(Stamp::Made),
            copied: read(Stamp::Copied),
            present,
        }
    }

    fn judge_backup(&self, site: &Site, kind: Kind) -> Verdict {
        if kind == Kind::Login && !recovery_key::is_adopted(site) {
            let what = "no backup has the login's secrets, and none opens without them";
            return (Level::Warn, what.to_owned(), recovery_key::command(site));
        }

        let path = site.folder(kind);
        let shown = path.display();
        let mut remedy = format!("dta backup {}{}", site.name, site.root_flag());

        let (level, what) = match self.made {
            None => (
                Level::Warn,
                format!("{shown} has no backup that is enough for a restore"),
            ),
            Some((_, Freshness::Outdated)) => {
                if self.present.is_sealed {
                    remedy = format!("dta unlock {}{}", site.name, site.root_flag());
                }
                (
                    Level::Fail,
                    format!("the last one lacks {}", last_change(kind)),
                )
            }
            Some(_) if !is_intact(&site.folder(kind)) => (
                Level::Warn,
                "the last one is unfinished, damaged or gone".to_owned(),
            ),
            Some(_) if !site.is_owner(&path, kind.user()) => (
                Level::Warn,
                format!("the nightly job cannot write to {shown}"),
            ),
            Some((hours @ HOURS_ALLOWED.., _)) => {
                remedy = format!("run `{remedy}`, and see `systemctl list-timers 'dta-*'`");
                (Level::Warn, format!("the last one is {hours} h old"))
            }
            Some((_, Freshness::Unknown)) => return self.unknown(kind, remedy),
            Some((hours, Freshness::Current)) => {
                (Level::Ok, format!("the last one is {hours} h old"))
            }
        };
        (level, what, remedy)
    }

    fn judge_copy(&self, site: &Site, kind: Kind) -> Verdict {
        if !copy::is_set_up(site, kind) {
            let what = "nothing copies the backups off this machine";
            let remedy = format!(
                "write the program {} (docs/guide/site/backup.md)",
                site.etc(COPY_COMMAND).display()
            );
            return (Level::Next, what.to_owned(), remedy);
        }

        let remedy = match self.made {
            Some((_, Freshness::Current)) => copy::remedy(site, kind),
            _ => format!("make a backup first. Then {}", copy::remedy(site, kind)),
        };
        let is_under_way =
            || copy::unit(site).is_some_and(|unit| unit_state(&unit) == "activating");

        let (level, what) = match self.copied {
            None => (
                Level::Warn,
                "no backup has left this machine yet".to_owned(),
            ),
            Some((_, Freshness::Outdated)) if is_under_way() => (
                Level::Warn,
                format!("{} is still being copied", last_change(kind)),
            ),
            Some((_, Freshness::Outdated)) => (
                Level::Fail,
                format!("the last one lacks {}", last_change(kind)),
            ),
            Some((hours @ HOURS_ALLOWED.., _)) => (
                Level::Warn,
                format!("the backups last left the machine {hours} h ago"),
            ),
            Some((_, Freshness::Unknown)) => return self.unknown(kind, remedy),
            Some((hours, Freshness::Current)) => (
                Level::Ok,
                format!("the backups left the machine {hours} h ago"),
            ),
        };
        (level, what, remedy)
    }

    /// The finding for a backup of unknown freshness. `renewal` is the remedy that writes a new stamp.
    fn unknown(&self, kind: Kind, renewal: String) -> Verdict {
        let remedy = match (self.present.fingerprint, kind) {
            (Some(_), _) => renewal,
            (None, Kind::Dta) => {
                "have the authority run this release (docs/guide/site/upgrade.md)".to_owned()
            }
            (None, Kind::Login) => "run it as root".to_owned(),
        };

        let what = format!("cannot tell whether the last one has {}", last_change(kind));
        (Level::Warn, what, remedy)
    }
}

fn last_change(kind: Kind) -> &'static str {
    match kind {
        Kind::Dta => "the latest change of keys, customers or holders",
        Kind::Login => "the latest change of the login's keys",
    }
}

/// Whether the stamped backup is as it was written, and the newest, which a restore takes, has both its files.
fn is_intact(folder: &Path) -> bool {
    let hashes = || Set::stamped(Stamp::Made, folder)?.hashes().ok();
    let is_unchanged = Stamp::Made
        .read(folder)
        .is_none_or(|stamped| hashes() == Some(stamped.sha256));
    is_unchanged && Set::all_in(folder).last().is_some_and(Set::is_whole)
}

fn read_vkey(file: &Path) -> Option<VerifierKey> {
    base::text::parse(&base::text::read(file).ok()?, VerifierKey::from_file).ok()
}

fn seconds_since_scrape(address: SocketAddr) -> Option<u64> {
    let reply = ask_for_health(address)?;
    reply.headers().get(SCRAPED)?.to_str().ok()?.parse().ok()
}

/// What `/health` answers at a server's `monitor_listen`.
pub(super) fn ask_for_health(address: SocketAddr) -> Option<http::Response<impl AsRef<[u8]>>> {
    let ask = async {
        let stream = tokio::net::TcpStream::connect(address).await.ok()?;
        let request = http::Request::get("/health").body(Vec::new().into()).ok()?;
        server_support::http::exchange(stream, request, 4_096)
            .await
            .ok()
    };
    wait(async { tokio::time::timeout(PATIENCE, ask).await })
        .ok()?
        .ok()?
}
