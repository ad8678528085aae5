//! Checks what an instance needs in operation: a complete backup folder, an off-site backup, and monitoring.

use std::fs::{File, TryLockError};
use std::io::ErrorKind;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use audit::VerifierKey;
use base::error::error_chain;
use cli_support::{Instance, InstanceKind, ServerRole};
use operator_protocol::log_names::verifier_for_all_nodes;
use quorum::ManifestChain;
use server_support::backup_stamps::{BackupStampFile, OVERDUE_AGE};
use server_support::monitoring::{AUTHORITY_METRICS_PATH, LAST_SCRAPE_HEADER};
use server_support::process::run_blocking;
use state::backup::FULL_REGISTRY_LEN;
use wire::address::IpRange;

use super::{DISK_TIMEOUT, DoctorTopic, InstanceChecker, with_timeout};
use crate::backup::freshness::{BackupFreshness, LiveStateSummary};
use crate::backup::{BackupSet, VKEY_FILE, off_site, recovery_key, unit_state};
use crate::steps::dta_command;

const MAX_BACKUP_AGE_HOURS: u64 = OVERDUE_AGE.as_secs() / 3_600;
/// How much of its size limit a D-TA's backup may take before the doctor warns.
const BACKUP_SIZE_WARNING_PERCENT: u64 = 80;
const MAX_SCRAPE_AGE_SECS: u64 = 3_600;
const HEALTH_TIMEOUT: Duration = Duration::from_secs(6);

impl InstanceChecker<'_> {
    /// The instance under check. `None` for files that are not laid out as by `dta setup`, which the timers do not know
    /// either.
    pub(super) fn instance(&self) -> Option<Instance> {
        self.installed
            .filter(|instance| cli_support::parse_instance_name(&instance.name).is_ok())
            .cloned()
    }

    /// Checks the backup folder and the off-site backup. If both findings are ok, the off-site backup restores every
    /// key, customer and holder of the instance.
    pub(super) fn check_backup_folder(&mut self, instance: &Instance, kind: InstanceKind) {
        let live = LiveStateSummary::query(instance, kind);
        let path = instance.backup_folder(kind);
        let shown = path.display().to_string();

        let Some(folder) = with_timeout(move || BackupFolderStatus::read(&path, kind, live)) else {
            return self.fail(
                DoctorTopic::Disk,
                format!("{shown} is not responding"),
                "check the disk that holds it",
            );
        };
        if folder.is_unreadable {
            return self.record_needs_root(DoctorTopic::Backup, format!("cannot inspect {shown}"));
        }

        self.check_last_stamp(&folder, instance);
        if let Some(what) = folder.dta_backup_len.and_then(size_warning) {
            let remedy = "add new customers to another instance (docs/reference/limits.md)";
            self.warn(DoctorTopic::Backup, what, remedy);
        }
        if off_site::is_set_up(instance, kind) {
            self.check_off_site(&folder, instance);
        } else {
            let remedy = match self.is_in_containers() {
                true => "have the host copy the volume `backups` off this machine every night, and then run \
                         `dta backup copied` (docs/guide/operations/containers.md)"
                    .to_owned(),
                false => off_site::setup_remedy(instance),
            };
            let what = "no off-site backup is configured";
            self.suggest(DoctorTopic::Copy, what, remedy);
        }

        if let Some(file) = recovery_key::secret_key_on_machine(instance) {
            let what = format!(
                "the recovery key is still on this machine, in {}",
                file.display()
            );
            self.suggest(
                DoctorTopic::RecoveryKey,
                what,
                "store the recovery key elsewhere, and delete it from this machine",
            );
        }
    }

    /// Checks the installed verifier key, without which the nightly check of the log trusts the key that the authority
    /// reports.
    pub(super) fn check_installed_vkey(&mut self, instance: &Instance, chain: &ManifestChain) {
        let file = instance.etc(VKEY_FILE);
        let in_force = verifier_for_all_nodes(chain, &chain.current().node_keys[0]);
        let shown = file.display();
        let remedy = format!("copy {VKEY_FILE} from the records of the last ceremony to {shown}");

        let text = base::text::read(&file).ok();
        match text.and_then(|it| base::text::parse_or_tidy(&it, VerifierKey::from_file).ok()) {
            Some(key) if key.covers(&in_force) => {}
            _ if !self.has_file(&file) => self.suggest(
                DoctorTopic::Audit,
                "the nightly audit log check has no pinned key, so it trusts the key that the authority reports",
                remedy,
            ),
            _ => self.warn(
                DoctorTopic::Audit,
                format!("{shown} is missing a node key of this D-TA"),
                remedy,
            ),
        }
    }

    /// Returns whether a server's `monitor_callers` admits the doctor, and warns if it does not.
    pub(super) fn check_monitor_callers(
        &mut self,
        role: ServerRole,
        address: Option<SocketAddr>,
        callers: Option<&[IpRange]>,
    ) -> bool {
        let Some((address, callers)) = address.zip(callers) else {
            return true;
        };

        // A connection to one of this machine's addresses comes from that same address, or from 127.0.0.1.
        let own = match local_address(address).ip() {
            ip if ip.is_ipv4() && ip.is_loopback() => Ipv4Addr::LOCALHOST.into(),
            ip => ip,
        };
        let is_admitted = callers.iter().any(|range| range.contains(own));
        if !is_admitted {
            self.warn(
                DoctorTopic::Monitoring,
                format!("the doctor cannot check the {role}'s monitoring port"),
                format!(
                    "add \"{own}\" to `monitor_callers` in {role}.toml, and restart the {role}"
                ),
            );
        }
        is_admitted
    }

    /// Asks the authority or the verifier at `address` when it was last scraped, directly or through a proxy.
    pub(super) fn check_monitoring(
        &mut self,
        address: Option<SocketAddr>,
        proxy: Option<&proxy::Config>,
    ) {
        let remedy = match self.is_in_containers() {
            true => {
                "publish the monitoring port, and have Prometheus scrape the metrics (docs/guide/operations/containers.md)"
            }
            false => {
                "have Prometheus scrape the metrics, with the alerts in /usr/share/dta (docs/guide/operations/monitoring.md)"
            }
        };
        let Some(address) = address else {
            return self.suggest(
                DoctorTopic::Monitoring,
                "`monitor_listen` is not set",
                "set it (docs/guide/operations/monitoring.md)",
            );
        };

        let relay = proxy.and_then(|proxy| proxy.monitor_listen);
        let target = match relay.filter(|relay| !relay.ip().is_loopback()) {
            Some(relay) => format!("{AUTHORITY_METRICS_PATH} on port {}", relay.port()),
            None if address.ip().is_unspecified() => format!("/metrics on port {}", address.port()),
            None => format!("http://{address}/metrics"),
        };

        match seconds_since_scrape(address) {
            Some(seconds @ ..MAX_SCRAPE_AGE_SECS) => self.record_ok(
                DoctorTopic::Monitoring,
                format!("/metrics was read {seconds} s ago"),
            ),
            _ => self.suggest(
                DoctorTopic::Monitoring,
                format!("nothing scrapes {target}"),
                remedy,
            ),
        }
    }
}

/// What the doctor has read of a backup folder.
struct BackupFolderStatus {
    kind: InstanceKind,
    live: LiveStateSummary,
    is_unreadable: bool,
    /// The stamp's age in hours, and whether its backup has the last change.
    last_backup: Option<(u64, BackupFreshness)>,
    last_copy: Option<(u64, BackupFreshness)>,
    /// Differs from `last_copy` if that copy may still be on this machine.
    last_off_site: Option<(u64, BackupFreshness)>,
    is_copy_local: bool,
    dta_backup_len: Option<u64>,
}

impl BackupFolderStatus {
    fn read(path: &Path, kind: InstanceKind, live: LiveStateSummary) -> Self {
        let read = |stamp: BackupStampFile| {
            Some((
                stamp.age(path)?.as_secs() / 3_600,
                live.freshness(stamp, path),
            ))
        };

        let copy = BackupStampFile::LastOffsiteCopy;
        Self {
            is_unreadable: path
                .read_dir()
                .is_err_and(|error| error.kind() == ErrorKind::PermissionDenied),
            last_backup: read(BackupStampFile::LastBackup),
            last_copy: read(copy),
            last_off_site: (copy.event(path))
                .map(|it| (it.age().as_secs() / 3_600, live.compare(it.fingerprint))),
            is_copy_local: copy.read(path).is_some_and(|stamp| stamp.local),
            dta_backup_len: dta_backup_len(path),
            kind,
            live,
        }
    }
}

impl InstanceChecker<'_> {
    fn check_last_stamp(&mut self, folder: &BackupFolderStatus, instance: &Instance) {
        let kind = folder.kind;
        let topic = DoctorTopic::Backup;
        if kind == InstanceKind::Login && !recovery_key::is_configured(instance) {
            let what = "the backups do not include the login service's secrets, and cannot be restored without them";
            return self.warn(topic, what, recovery_key::setup_command(instance));
        }

        let path = instance.backup_folder(kind);
        let shown = path.display();
        let mut remedy = dta_command("backup", instance);
        let Some((hours, freshness)) = folder.last_backup else {
            let what = format!("{shown} contains no backup that is complete enough to restore");
            return self.warn(topic, what, remedy);
        };

        let age = format!("the last backup is {hours} h old");
        match freshness {
            BackupFreshness::Outdated => {
                if folder.live.is_sealed {
                    remedy = format!("have the holders run `dta unlock{}`", self.instance_flag());
                }
                let what = format!("the last backup does not include {}", last_change(kind));
                self.fail(topic, what, remedy);
            }
            _ if !is_intact(&path) => self.warn(
                topic,
                "the last backup is incomplete, damaged or missing",
                remedy,
            ),
            _ if !instance.is_owner(&path, kind.user()) => self.warn(
                topic,
                format!("the nightly job cannot write to {shown}"),
                remedy,
            ),
            _ if hours >= MAX_BACKUP_AGE_HOURS => {
                let hint = self.backup_schedule_hint();
                self.warn(topic, age, format!("run `{remedy}`, and {hint}"));
            }
            BackupFreshness::Unknown => self.record_unknown(topic, folder, &remedy),
            BackupFreshness::Current => self.record_ok(topic, age),
        }
    }

    fn check_off_site(&mut self, folder: &BackupFolderStatus, instance: &Instance) {
        let kind = folder.kind;
        let topic = DoctorTopic::Copy;
        // The stamp shows only that the destination had the backup once.
        if let Err(error) = off_site::check_copy(instance, kind, DISK_TIMEOUT) {
            return self.fail(
                topic,
                error_chain(&error),
                error.remedy().unwrap_or_default(),
            );
        }

        let mut judged = folder.last_copy;
        let mut never = "no backup has been copied off-site yet";
        let mut remedy = off_site::remedy(instance, kind);
        if folder.is_copy_local
            && matches!(
                judged,
                Some((..MAX_BACKUP_AGE_HOURS, BackupFreshness::Current))
            )
        {
            // If a local copy works, the question is when one has last left the machine.
            judged = folder.last_off_site;
            never = "the copy may be on a disk or in a cache of this machine";
            remedy = format!(
                "when the copy has left this machine, run `{}`. Or copy to NFS, SMB or sshfs",
                dta_command("backup copied", instance)
            );
        } else if !matches!(folder.last_backup, Some((_, BackupFreshness::Current))) {
            remedy = format!("create a backup first. Then {remedy}");
        }
        let Some((hours, freshness)) = judged else {
            return self.warn(topic, never, remedy);
        };

        let is_under_way =
            || off_site::unit(instance).is_some_and(|unit| unit_state(&unit) == "activating");
        let age = format!("the last off-site backup was {hours} h ago");
        let change = last_change(kind);
        match freshness {
            BackupFreshness::Outdated if is_under_way() => {
                self.warn(topic, format!("{change} is still being copied"), remedy)
            }
            BackupFreshness::Outdated => {
                let what = format!("the last off-site backup does not include {change}");
                self.fail(topic, what, remedy);
            }
            _ if hours >= MAX_BACKUP_AGE_HOURS => self.warn(topic, age, remedy),
            BackupFreshness::Unknown => self.record_unknown(topic, folder, &remedy),
            BackupFreshness::Current => self.record_ok(topic, age),
        }
    }

    /// Records a backup of unknown freshness. `renewal` is the remedy that writes a new stamp.
    fn record_unknown(&mut self, topic: DoctorTopic, folder: &BackupFolderStatus, renewal: &str) {
        let remedy = match (folder.live.state_digest, folder.kind) {
            (Some(_), _) => renewal,
            (None, InstanceKind::Dta) => {
                "upgrade the authority to this release (docs/guide/operations/upgrade.md)"
            }
            (None, InstanceKind::Login) => "run this command as root",
        };
        let change = last_change(folder.kind);
        let what = format!("cannot tell whether the last backup includes {change}");
        self.warn(topic, what, remedy);
    }
}

/// The size in bytes of the newest backup of a D-TA in `folder`. A login service's backup has no size limit.
fn dta_backup_len(folder: &Path) -> Option<u64> {
    let newest_first = BackupSet::list(folder).ok()?.into_iter().rev();
    newest_first
        .filter(|set| set.kind == InstanceKind::Dta)
        .find_map(|set| Some(set.state_file().metadata().ok()?.len()))
}

/// The warning for a backup of `len` bytes, if that is close to the limit.
fn size_warning(len: u64) -> Option<String> {
    let percent = len.saturating_mul(100) / FULL_REGISTRY_LEN as u64;
    let limit = FULL_REGISTRY_LEN >> 20;
    let what = format!(
        "the last one takes {percent} % of the {limit} MiB from which new customers and keys are refused"
    );
    (percent >= BACKUP_SIZE_WARNING_PERCENT).then_some(what)
}

fn last_change(kind: InstanceKind) -> &'static str {
    match kind {
        InstanceKind::Dta => "the latest change of keys, customers or holders",
        InstanceKind::Login => "the latest change of the login service's keys",
    }
}

/// Whether the stamped backup is as it was written, and the newest, which a restore takes, was finished.
fn is_intact(folder: &Path) -> bool {
    let hashes = || {
        BackupSet::from_stamp(BackupStampFile::LastBackup, folder)?
            .hashes()
            .ok()
    };
    let is_unchanged = BackupStampFile::LastBackup
        .read(folder)
        .is_none_or(|stamped| hashes() == Some(stamped.sha256));
    let is_finished = !BackupSet::is_newest_unstamped(folder)
        && BackupSet::list(folder).is_ok_and(|sets| {
            sets.last()
                .is_some_and(|it| it.is_complete().is_ok_and(|it| it))
        });

    // A backup that is still being written has locked the folder.
    let is_under_way = File::open(folder)
        .is_ok_and(|lock| matches!(lock.try_lock_shared(), Err(TryLockError::WouldBlock)));
    is_unchanged && (is_finished || is_under_way)
}

fn seconds_since_scrape(address: SocketAddr) -> Option<u64> {
    let reply = fetch_from_monitor(address, "/health")?;
    let seconds = reply.headers().get(LAST_SCRAPE_HEADER)?;
    seconds.to_str().ok()?.parse().ok()
}

/// Where this machine reaches a listener. One on `[::]` accepts IPv4 too.
fn local_address(listener: SocketAddr) -> SocketAddr {
    match listener.ip().is_unspecified() {
        true => (Ipv4Addr::LOCALHOST, listener.port()).into(),
        false => listener,
    }
}

pub(super) fn fetch_from_monitor(
    address: SocketAddr,
    path: &'static str,
) -> Option<http::Response<impl AsRef<[u8]> + use<>>> {
    let ask = async {
        let stream = tokio::net::TcpStream::connect(local_address(address))
            .await
            .ok()?;
        let request = http::Request::get(path).body(Vec::new().into()).ok()?;
        server_support::http::exchange(stream, request, 64 << 10)
            .await
            .ok()
    };
    run_blocking(async { tokio::time::timeout(HEALTH_TIMEOUT, ask).await })
        .ok()?
        .ok()?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_doctor_warns_once_the_newest_backup_of_a_dta_takes_80_percent_of_the_limit() {
        let folder = tempfile::tempdir().unwrap();
        let warning_after = |name: &str, len| {
            let file = folder.path().join(format!("nightly-{name}"));
            File::create(file).unwrap().set_len(len).unwrap();
            dta_backup_len(folder.path()).and_then(size_warning)
        };
        let threshold = (FULL_REGISTRY_LEN as u64 * 4).div_ceil(5);

        assert_eq!(warning_after("1.db", threshold), None);
        assert_eq!(warning_after("2.backup", threshold - 1), None);
        assert_eq!(
            warning_after("3.backup", threshold).unwrap(),
            "the last one takes 80 % of the 56 MiB from which new customers and keys are refused"
        );
        assert_eq!(warning_after("4.backup", 1), None);
    }
}
