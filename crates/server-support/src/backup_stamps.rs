//! When an instance's backup folder was last completed and last copied off the machine, and with which backup.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use base::Hash;
use base::time::unix_seconds;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::monitoring::MetricsScrape;

/// If the folder's disk takes longer to answer, the metrics are omitted.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);
/// The age at which a stamp shows a failure. A nightly job may miss one night.
pub const OVERDUE_AGE: Duration = Duration::from_secs(48 * 3_600);
pub const MAX_STAMP_LEN: u64 = 4_096;
/// In an instance's directory: names the directory to which its backups are copied.
pub const COPY_SETTINGS_FILE: &str = "backup.toml";

/// The contents of a [`BackupStampFile`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStamp {
    /// The name of the state's file in the folder.
    pub backup: String,
    /// The state digest of the keys, customers and holders in that backup.
    pub fingerprint: Hash,
    /// The hashes of the state's file and of the configuration's.
    pub sha256: [Hash; 2],
    /// In the record of a copy: its directory may be a disk or a write cache of this machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub local: bool,
    /// In the record of a local copy: the last copy that has left the machine.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub off_site: Option<BackupEvent>,
}

/// A backup, or a copy of one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupEvent {
    /// In Unix seconds.
    pub at: u64,
    /// The backup's state digest. `None` if its stamp is empty or damaged.
    pub fingerprint: Option<Hash>,
}

impl BackupEvent {
    /// A stamp from a clock that was ahead must not stay fresh, so its distance counts.
    pub fn age(&self) -> Duration {
        Duration::from_secs(unix_seconds().abs_diff(self.at))
    }
}

impl BackupStamp {
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        let contents: Self = serde_json::from_str(&base::text::decode(bytes).ok()?).ok()?;
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "-.".contains(it);
        contents.backup.chars().all(is_plain).then_some(contents)
    }

    pub fn to_line(&self) -> String {
        serde_json::to_string(self).expect("it has only texts") + "\n"
    }
}

/// A file in the folder, whose time of modification says when something was last done.
#[derive(Clone, Copy, Debug)]
pub enum BackupStampFile {
    LastBackup,
    LastOffsiteCopy,
}

impl BackupStampFile {
    pub fn path(self, folder: &Path) -> PathBuf {
        folder.join(match self {
            Self::LastBackup => "last-backup",
            Self::LastOffsiteCopy => "last-copy",
        })
    }

    /// `None` if it was never done. A stamp from a clock that was ahead must not stay fresh, so its distance counts.
    pub fn age(self, folder: &Path) -> Option<Duration> {
        let time = self.path(folder).metadata().ok()?.modified().ok()?;
        Some(time.elapsed().unwrap_or_else(|ahead| ahead.duration()))
    }

    /// `None` if the stamp is missing or damaged, or empty as release 0.5.0 wrote it.
    pub fn read(self, folder: &Path) -> Option<BackupStamp> {
        let bytes = base::files::low_level::read_regular(&self.path(folder), MAX_STAMP_LEN);
        BackupStamp::parse(&bytes.ok()?)
    }

    /// The last backup, or the last copy that has left the machine.
    pub fn event(self, folder: &Path) -> Option<BackupEvent> {
        let stamp = self.read(folder);
        if let Some(copy) = stamp.as_ref().filter(|it| it.local) {
            return copy.off_site;
        }

        let modified = self.path(folder).metadata().ok()?.modified().ok()?;
        Some(BackupEvent {
            at: modified.duration_since(UNIX_EPOCH).ok()?.as_secs(),
            fingerprint: stamp.map(|it| it.fingerprint),
        })
    }
}

/// Whether an instance's directory has a destination or a `copy-backup` program. One that cannot be read may have.
pub fn is_copy_configured(config_dir: &Path) -> bool {
    [COPY_SETTINGS_FILE, "copy-backup"].iter().any(|file| {
        let found = config_dir.join(file).symlink_metadata();
        !found.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    })
}

/// Where a server finds its instance's backups.
#[derive(Clone, Debug)]
pub struct InstanceBackups {
    config_dir: PathBuf,
    folder: PathBuf,
}

impl InstanceBackups {
    /// For the server that runs with `ROOT/etc/dta/NAME/ROLE.toml`. The commands and the units know an instance by that
    /// root and name too, wherever its state is. `kind` is the directory in `ROOT/var/backups`.
    pub fn of(config_file: &Path, kind: &str) -> Option<Self> {
        let config_dir = std::path::absolute(config_file).ok()?.parent()?.to_owned();
        let instances = config_dir.parent().filter(|it| it.ends_with("etc/dta"))?;
        let backups = instances.ancestors().nth(2)?.join("var/backups");
        let folder = backups.join(kind).join(config_dir.file_name()?);
        Some(Self { config_dir, folder })
    }

    /// Whether a copy is configured, and lacks the state with this digest.
    pub fn awaits_copy(&self, state_digest: Option<Hash>) -> bool {
        let copied = BackupStampFile::LastOffsiteCopy.read(&self.folder);
        is_copy_configured(&self.config_dir)
            && copied.is_none_or(|stamp| Some(stamp.fingerprint) != state_digest)
    }
}

/// Reports the stamps as metrics.
pub struct BackupFolderMetrics {
    folder: Option<PathBuf>,
    /// One permit, so that a hanging disk blocks one thread and not one for each scrape.
    disk_access: Arc<Semaphore>,
}

impl BackupFolderMetrics {
    pub fn new(backups: Option<InstanceBackups>) -> Self {
        Self {
            folder: backups.map(|it| it.folder),
            disk_access: Arc::new(Semaphore::new(1)),
        }
    }

    /// Adds the stamps to a scrape. `state_digest` returns the instance's current state digest, and may wait for a
    /// disk.
    pub async fn measure(
        &self,
        scrape: &mut MetricsScrape,
        state_digest: impl FnOnce() -> Option<Hash> + Send + 'static,
    ) {
        let Some(folder) = self.folder.clone() else {
            return;
        };

        let look = async {
            let permit = Arc::clone(&self.disk_access).acquire_owned().await;
            tokio::task::spawn_blocking(move || {
                let _permit = permit;
                let stamps = [
                    BackupStampFile::LastBackup,
                    BackupStampFile::LastOffsiteCopy,
                ];
                (state_digest(), stamps.map(|stamp| stamp.event(&folder)))
            })
            .await
        };

        let Ok(Ok((present, events))) = tokio::time::timeout(DISK_TIMEOUT, look).await else {
            return;
        };

        for (what, event) in ["folder", "copy"].into_iter().zip(events) {
            let digests = event.and_then(|it| it.fingerprint).zip(present);
            let is_outdated = digests.is_some_and(|(stamped, present)| stamped != present);
            scrape.labelled_gauge(
                "dta_backup_outdated",
                "Whether the backup folder or the off-site backup is missing the latest change to the keys, customers or holders.",
                &[("what", what)],
                is_outdated,
            );
        }

        let [made, copied] =
            events.map(|event| event.map_or(f64::INFINITY, |it| it.age().as_secs_f64()));
        scrape.gauge(
            "dta_backup_folder_age_seconds",
            "Time since the backup folder was last completed.",
            made,
        );
        scrape.gauge(
            "dta_backup_copy_age_seconds",
            "Time since the backup folder was last copied off the machine.",
            copied,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_instance_decides_where_the_folder_is() {
        let folder = |file| Some(InstanceBackups::of(Path::new(file), "dta")?.folder);
        let east = folder("/x/etc/dta/east/authority.toml");
        assert_eq!(east.unwrap(), Path::new("/x/var/backups/dta/east"));
        assert_eq!(folder("/etc/dta/authority.toml"), None);
    }

    #[test]
    fn a_stamp_is_pinned_and_a_damaged_one_names_no_backup() {
        let hash = "07".repeat(32);
        let line = format!(
            "{{\"backup\":\"nightly-2027-03-02T091407.db\",\"fingerprint\":\"{hash}\",\"sha256\":[\"{hash}\",\"{hash}\"]}}\n"
        );
        let read = |text: &str| BackupStamp::parse(text.as_bytes()).map(|it| it.to_line());
        assert_eq!(read(&line).as_ref(), Some(&line));

        // Release 0.10.0 wrote these members too.
        let more = r#"],"base":"nightly-2027-03-02T020000.db","incremental":true}"#;
        assert_eq!(read(&line.replace("]}", more)).as_ref(), Some(&line));

        let more = format!(r#"],"local":true,"off_site":{{"at":7,"fingerprint":"{hash}"}}}}"#);
        let local = line.replace("]}", &more);
        assert_eq!(read(&local), Some(local));

        let elsewhere = line.replace("nightly", "../nightly");
        for damaged in [
            "",
            "{}",
            &line[..60],
            &elsewhere,
            &line.replace("0707", "7"),
        ] {
            assert_eq!(read(damaged), None, "{damaged}");
        }
    }
}
