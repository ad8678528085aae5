//! When a site's backup folder was last completed, and when it was last copied off the machine.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::Semaphore;

use crate::monitor::Scrape;

/// If the folder's disk takes longer to answer, the metrics are omitted.
const DISK_PATIENCE: Duration = Duration::from_secs(1);

/// An empty file in the folder, whose time of modification says when something was last done.
#[derive(Clone, Copy, Debug)]
pub enum Stamp {
    Made,
    Copied,
}

impl Stamp {
    pub fn path(self, folder: &Path) -> PathBuf {
        folder.join(match self {
            Self::Made => "last-backup",
            Self::Copied => "last-copy",
        })
    }

    /// `None` if it was never done.
    pub fn age(self, folder: &Path) -> Option<Duration> {
        let time = self.path(folder).metadata().ok()?.modified().ok()?;
        Some(time.elapsed().unwrap_or_default())
    }
}

/// The folder that belongs to a state directory: `/var/backups/KIND/NAME` for `/var/lib/KIND/NAME`, below any root.
/// `None` for a state directory elsewhere, which the package's timers do not know either.
pub fn folder_of(state_dir: &Path) -> Option<PathBuf> {
    let (kind, name) = (state_dir.parent()?, state_dir.file_name()?);
    let lib = kind.parent().filter(|lib| lib.ends_with("var/lib"))?;
    Some(
        lib.with_file_name("backups")
            .join(kind.file_name()?)
            .join(name),
    )
}

/// Reports the ages as metrics.
pub struct Ages {
    folder: Option<PathBuf>,
    /// One permit, so that a hanging disk blocks one thread and not one for each scrape.
    turn: Arc<Semaphore>,
}

impl Ages {
    pub fn of(state_dir: &Path) -> Self {
        Self {
            folder: folder_of(state_dir),
            turn: Arc::new(Semaphore::new(1)),
        }
    }

    pub async fn measure(&self, scrape: &mut Scrape) {
        let Some(folder) = self.folder.clone() else {
            return;
        };
        let look = async {
            let turn = Arc::clone(&self.turn).acquire_owned().await;
            tokio::task::spawn_blocking(move || {
                let _turn = turn;
                [Stamp::Made, Stamp::Copied].map(|stamp| stamp.age(&folder))
            })
            .await
        };
        let Ok(Ok(ages)) = tokio::time::timeout(DISK_PATIENCE, look).await else {
            return;
        };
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
