//! Processes whose clock a test sets: libfaketime reads it from a file.

use std::path::{Path, PathBuf};

use super::Dta;
use super::customer::now;
use super::process::faketime_library;

/// A clock that runs some seconds ahead, or stands still.
#[derive(Debug)]
pub struct FakeClock {
    file: PathBuf,
    library: String,
    monotonic: MonotonicMode,
}

/// Whether the monotonic clock follows the fake one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MonotonicMode {
    /// It follows, so timers notice.
    Follows,
    /// It does not follow, as when the wall clock is set.
    Stays,
}

impl FakeClock {
    /// A clock stored in `file`. It starts at the correct time.
    pub fn new(file: &Path, monotonic: MonotonicMode) -> Self {
        let clock = Self {
            file: file.to_owned(),
            library: faketime_library(),
            monotonic,
        };
        clock.set(0);
        clock
    }

    /// A clock that the audit log sees too, as if the machine's clock were set. It cannot stand still.
    pub fn machine_wide(file: &Path) -> Self {
        let library = file.with_extension("so");
        super::faulty_hsm::compile("tests/system/faults/clock.c", &library);
        Self {
            library: library.display().to_string(),
            ..Self::new(file, MonotonicMode::Stays)
        }
    }

    /// The environment that makes a process use this clock.
    pub fn environment(&self) -> Vec<(String, String)> {
        let file = self.file.display().to_string();
        let stays = self.monotonic == MonotonicMode::Stays;
        [
            ("LD_PRELOAD", self.library.clone()),
            ("DTA_CLOCK", file.clone()),
            ("FAKETIME_TIMESTAMP_FILE", file),
            ("FAKETIME_FMT", "%s".to_owned()),
            ("FAKETIME_NO_CACHE", "1".to_owned()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", u8::from(stays).to_string()),
        ]
        .map(|(name, value)| (name.to_owned(), value))
        .into()
    }

    /// Sets the clock `seconds` ahead of the correct time (negative: behind).
    pub fn set(&self, seconds: i64) {
        self.write(&format!("{seconds:+}"));
    }

    /// Stops the clock at this time, in seconds since 1970.
    pub fn stop_at(&self, time: u64) {
        self.write(&time.to_string());
    }

    /// Seconds since 1970 by this clock.
    pub fn now(&self) -> u64 {
        let text = std::fs::read_to_string(&self.file).expect("our own file");
        let number: i64 = text.parse().expect("our own number");
        match text.starts_with(['+', '-']) {
            true => now().saturating_add_signed(number),
            false => number.unsigned_abs(),
        }
    }

    fn write(&self, text: &str) {
        let new = self.file.with_extension("new");
        std::fs::write(&new, text).expect("a writable directory");
        std::fs::rename(&new, &self.file).expect("a writable directory");
    }
}

impl Dta {
    /// Gives the authority, the proxy and the commands of this D-TA a fake clock from now on.
    pub fn set_clock(&mut self, seconds: i64) {
        let file = self.path("clock");
        let clock = self
            .clock
            .get_or_insert_with(|| FakeClock::new(&file, MonotonicMode::Stays));
        clock.set(seconds);
    }

    /// Seconds since 1970 by that clock.
    pub fn now(&self) -> u64 {
        self.clock.as_ref().map_or_else(now, FakeClock::now)
    }
}
