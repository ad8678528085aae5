//! When an instance's backup folder was last completed and last copied off the machine, and with which backup.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use base::Hash;
use serde::{Deserialize, Serialize};
use tokio::sync::Semaphore;

use crate::monitoring::MetricsScrape;

/// If the folder's disk takes longer to answer, the metrics are omitted.
const DISK_TIMEOUT: Duration = Duration::from_secs(1);
/// The age at which a stamp shows a failure. A nightly job may miss one night.
pub const OVERDUE_AGE: Duration = Duration::from_secs(48 * 3_600);
pub const MAX_STAMP_LEN: u64 = 4_096;

/// The contents of a [`BackupStampFile`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupStamp {
    /// The name of the state's file in the folder.
    pub backup: String,
    /// The state digest of the keys, customers and holders in that backup.
    pub fingerprint: Hash,
    /// The hashes of the state's file and of the configuration's.
    pub sha256: [Hash; 2],
    /// If this backup has only added to the folder's copy of the log: the last backup that has copied it anew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base: Option<String>,
    /// In the record of a copy: only what was new since the copy before was read back.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub incremental: bool,
}

impl BackupStamp {
    /// The name of the full backup that this one is, or builds on.
    pub fn full_backup(&self) -> &str {
        self.base.as_deref().unwrap_or(&self.backup)
    }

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
}

/// The folder that belongs to a state directory: `/var/backups/KIND/NAME` for `/var/lib/KIND/NAME`, below any root.
/// `None` for a state directory elsewhere, which the package's timers do not know either.
pub fn backup_folder_of(state_dir: &Path) -> Option<PathBuf> {
    let kind = state_dir.parent()?;
    let name = state_dir.file_name()?;
    let lib = kind.parent().filter(|lib| lib.ends_with("var/lib"))?;
    Some(
        lib.with_file_name("backups")
            .join(kind.file_name()?)
            .join(name),
    )
}

/// Reports the stamps as metrics.
pub struct BackupFolderMetrics {
    folder: Option<PathBuf>,
    /// One permit, so that a hanging disk blocks one thread and not one for each scrape.
    disk_access: Arc<Semaphore>,
}

impl BackupFolderMetrics {
    pub fn new(state_dir: &Path) -> Self {
        Self {
            folder: backup_folder_of(state_dir),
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
                let present = state_digest();
                let is_outdated = |stamp: BackupStampFile| {
                    let both = stamp.read(&folder).zip(present);
                    both.is_some_and(|(contents, present)| contents.fingerprint != present)
                };

                let stamps = [
                    BackupStampFile::LastBackup,
                    BackupStampFile::LastOffsiteCopy,
                ];
                (
                    stamps.map(|stamp| stamp.age(&folder)),
                    stamps.map(is_outdated),
                )
            })
            .await
        };

        let Ok(Ok((ages, outdated))) = tokio::time::timeout(DISK_TIMEOUT, look).await else {
            return;
        };

        for (what, is_outdated) in ["folder", "copy"].into_iter().zip(outdated) {
            scrape.labelled_gauge(
                "dta_backup_outdated",
                "Whether the backup folder or the off-site backup is missing the latest change to the keys, customers or holders.",
                &[("what", what)],
                is_outdated,
            );
        }

        let [made, copied] = ages.map(|age| age.map_or(f64::INFINITY, |age| age.as_secs_f64()));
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
    fn a_stamp_is_pinned_and_a_damaged_one_names_no_backup() {
        let hash = "07".repeat(32);
        let line = format!(
            "{{\"backup\":\"nightly-2027-03-02T091407.db\",\"fingerprint\":\"{hash}\",\"sha256\":[\"{hash}\",\"{hash}\"]}}\n"
        );
        let read = |text: &str| BackupStamp::parse(text.as_bytes()).map(|it| it.to_line());
        assert_eq!(read(&line).as_ref(), Some(&line));

        let more = r#"],"base":"nightly-2027-03-02T020000.db","incremental":true}"#;
        let incremental = line.replace("]}", more);
        assert_eq!(read(&incremental), Some(incremental));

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
