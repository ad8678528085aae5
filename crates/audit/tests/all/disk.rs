//! Real disk failures: a small disk that fills up, and one that is remounted read-only.
//!
//! Both are in-memory file systems, and mounting them needs root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use audit::{AppendError, AuditLog, LogState, OpenLogError};
use auditor::{LogVerifyOptions, verify};

use crate::common::*;

/// A file system that stays mounted until this is dropped.
struct MountedDisk(PathBuf);

impl MountedDisk {
    /// The size is in pages of memory, because each file takes at least one.
    fn mount(at: &Path, pages: u32) -> Self {
        fs::create_dir_all(at).unwrap();
        let size = format!("nr_blocks={pages}");
        let mounted = mount(&["-t", "tmpfs", "-o", &size, "tmpfs"], at);
        assert!(mounted, "mounting a file system needs root");
        Self(at.to_owned())
    }

    fn again(&self, options: &str) {
        assert!(mount(&["-o", &format!("remount,{options}")], &self.0));
    }
}

fn mount(arguments: &[&str], at: &Path) -> bool {
    let mut command = Command::new("mount");
    command.args(arguments).arg(at).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

impl Drop for MountedDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}

#[test]
fn a_full_disk_stops_issuing_takes_the_lock_event_and_goes_on_when_there_is_space() {
    let mut fixture = LogFixture::with_anchor();
    let disk = MountedDisk::mount(&fixture.dir(), 128);
    fixture.options.reserve_bytes = 64 << 10;
    let log = fixture.create();
    fixture.checkpoint(&log);
    let mut issued = 0;
    let refused = loop {
        match log.append_blocking(client_share(issued)) {
            Ok(_) => issued += 1,
            Err(error) => break error,
        }
    };
    assert!(matches!(refused, AppendError::Blocked { .. }), "{refused}");
    assert!(
        refused
            .remedy()
            .unwrap()
            .starts_with("free up space on the audit log's disk")
    );
    assert_eq!(log.state(), LogState::DiskFull);
    log.append_blocking(locked()).unwrap();
    // There is room for a checkpoint, and the tiles must not take it.
    disk.again("nr_blocks=140");
    log.checkpoint(|text| fixture.node.sign(text)).unwrap();
    drop(log);
    let report = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap();
    assert_eq!(report.signed, issued + 2);
    assert!(report.underived_tile.is_some(), "{report:?}");
    let size = entries(&fixture.dir()).len() as u64;
    assert_eq!(
        size,
        issued + 2,
        "every share that was let out, the anchor and the lock"
    );

    disk.again("nr_blocks=1024");
    let (log, recovered) = fixture.open().unwrap();
    assert_eq!(recovered.size, size);
    log.append_blocking(client_share(issued)).unwrap();
    fixture.checkpoint(&log);
    drop(log);
    let report = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap();
    assert_eq!(report.unsigned_tail, 0);
}

#[test]
fn a_disk_that_is_mounted_for_reading_only_opens_no_log_and_loses_nothing() {
    let fixture = LogFixture::with_anchor();
    let disk = MountedDisk::mount(&fixture.dir(), 1024);
    let log = fixture.create();
    append_up_to(&log, 10);
    fixture.checkpoint(&log);
    // The kernel refuses to remount read-only while a file is open for writing. A real disk failure has no such limit.
    drop(log);
    disk.again("ro");
    let error = fixture.open().unwrap_err();
    assert!(matches!(error, OpenLogError::Io { .. }), "{error}");
    assert_eq!(
        error.remedy(),
        Some("check the owner, the permissions and the disk")
    );
    disk.again("rw");
    let report = verify(
        &fixture.dir(),
        &fixture.node.key,
        LogVerifyOptions::default(),
    )
    .unwrap();
    assert_eq!((report.size, report.unsigned_tail), (10, 0));
    let (log, _) = fixture.open().unwrap();
    log.append_blocking(locked()).unwrap();
}

#[test]
fn the_latch_in_the_anchor_directory_counts_when_the_logs_own_disk_takes_none() {
    let fixture = LogFixture::with_anchor();
    drop(fixture.create());
    let anchored = fixture.anchor_file().with_extension("blocked");
    fs::write(
        &anchored,
        r#"{"operation":"syncing","entry":3,"error":"EIO","failed":"2026-11-20T18:48:00.123Z"}"#,
    )
    .unwrap();
    let message = fixture.open().unwrap_err().to_string();
    assert!(
        message.ends_with("syncing entry 3 failed at 2026-11-20T18:48:00.123Z: EIO"),
        "{message}"
    );
    let cleared = AuditLog::unblock(
        &fixture.dir(),
        &fixture.node.key,
        fixture.options.clone(),
        0.into(),
    )
    .unwrap();
    assert_eq!(cleared.unwrap().entry, 3);
    assert!(!anchored.exists());
    drop(fixture.open().unwrap());
}

#[test]
fn a_log_goes_on_by_itself_once_its_disk_has_room_and_tells_of_the_outage() {
    let mut fixture = LogFixture::new();
    let clock = ManualClock::at(START_MILLIS);
    let disk = MountedDisk::mount(&fixture.dir(), 128);
    fixture.options.clock = clock.clone();
    let log = fixture.create();
    let issued = (0..)
        .take_while(|number| log.append_blocking(client_share(*number)).is_ok())
        .count();
    log.inspect();
    assert!(log.append_blocking(client_share(0)).is_err());
    clock.advance(754_000);
    disk.again("nr_blocks=2048");
    log.inspect();
    log.append_blocking(client_share(issued as u64)).unwrap();
    assert!(fixture.path("reserve").exists());
    let outage = audit::AuditEvent::Outage {
        reason: "disk-full".to_owned(),
        since: audit::Timestamp::from_unix_millis(START_MILLIS),
        seconds: 754,
    };
    assert_eq!(entries(&fixture.dir())[issued].event, outage);
}
