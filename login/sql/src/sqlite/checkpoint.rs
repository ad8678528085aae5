//! Checkpoints in the background, which keep the write-ahead log short. A thread copies the log into the main file
//! while the writer goes on. The thread stops the writer only for the last few pages, so that the log can begin again.
//!
//! Gain: SQLite would make the checkpoint inside some commit, and every session would wait for all of it. There is no
//! separate figure.
//!
//! Invariant: a commit is durable in the log, so a checkpoint that fails or is skipped loses nothing. The observer
//! hears of a checkpoint only if the main file has the whole log, and while the writer is stopped.

use std::path::Path;
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use base::sync::lock;
use rusqlite::Connection;

use super::writer::{CommitHooks, SqliteWriter};
use super::{CommitObserver, connect, io_error};
use crate::Result;

/// So many pages take a few milliseconds to copy.
const FEW_PAGES: i64 = 500;
const MAX_PASSES: usize = 4;
/// How long a checkpoint waits for readers. This is long enough for the queries of a login.
const READER_TIMEOUT: Duration = Duration::from_millis(10);

pub(super) struct WalCheckpointer {
    log: Arc<WriteAheadLog>,
    thread: Option<JoinHandle<()>>,
}

struct WriteAheadLog {
    db: Mutex<Connection>,
    writer: Arc<SqliteWriter>,
    observer: Arc<dyn CommitObserver>,
}

impl WalCheckpointer {
    pub(super) fn start(
        path: &Path,
        writer: &Arc<SqliteWriter>,
        observer: Arc<dyn CommitObserver>,
    ) -> Result<Self> {
        let db = connect(path)?;
        db.busy_timeout(READER_TIMEOUT)?;
        let log = Arc::new(WriteAheadLog {
            db: Mutex::new(db),
            writer: Arc::clone(writer),
            observer: Arc::clone(&observer),
        });

        let (checkpointer, calls) = sync_channel(1);
        let own = Arc::clone(&log);
        let thread = std::thread::Builder::new()
            .name("checkpointer".to_owned())
            .spawn(move || {
                for () in calls {
                    #[expect(
                        clippy::let_underscore_must_use,
                        reason = "nothing is lost, and `truncate_wal` reports a lasting cause"
                    )]
                    let _ = own.checkpoint("RESTART");
                }
            })
            .map_err(io_error)?;

        writer.between_batches().hooks = Some(CommitHooks {
            observer,
            checkpointer,
        });
        Ok(Self {
            log,
            thread: Some(thread),
        })
    }

    pub(super) fn truncate_wal(&self) -> Result<()> {
        self.log.checkpoint("TRUNCATE")
    }
}

impl Drop for WalCheckpointer {
    fn drop(&mut self) {
        self.log.writer.between_batches().hooks = None;
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

impl WriteAheadLog {
    fn checkpoint(&self, last_mode: &str) -> Result<()> {
        let db = lock(&self.db);
        if !self.observer.is_in_place() {
            return Ok(());
        }

        // Returns the log's length, and how much of it the main file has.
        let pass = |mode| -> rusqlite::Result<(i64, i64)> {
            let sql = format!("PRAGMA wal_checkpoint({mode})");
            db.query_one(&sql, [], |row| Ok((row.get(1)?, row.get(2)?)))
        };

        let mut before = 0;
        for _ in 0..MAX_PASSES {
            let (length, copied) = pass("PASSIVE")?;
            if length - copied > 4 * FEW_PAGES {
                // A long reader still needs the old pages.
                return Ok(());
            }
            if copied - before < FEW_PAGES {
                break;
            }
            before = copied;
        }

        let _stopped = self.writer.between_batches();
        match pass(last_mode)? {
            (length @ 0.., copied) if length == copied => {
                self.observer.checkpointed().map_err(io_error)
            }
            _ => Ok(()),
        }
    }
}
