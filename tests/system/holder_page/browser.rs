//! The built page in a real browser. `login/page/tests/holder.js` drives the browser, and describes its commands.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, Stdio};

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use crate::common::page_driver::{FieldEntry, PageDriver, ScreenContent, ScreenRefusal};
use crate::common::process::chromium;

const PAGE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/dta-holder.html");
const DRIVER_SCRIPT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/login/page/tests/holder.js");

pub struct BrowserPageDriver {
    driver: Child,
    replies: BufReader<ChildStdout>,
    _home: tempfile::TempDir,
}

impl BrowserPageDriver {
    /// `engine` is `chromium`, `firefox` or `webkit`.
    pub fn start(engine: &str, environment: &[(&str, &str)]) -> Self {
        assert!(
            Path::new(PAGE).exists(),
            "`make holder-page` builds the page"
        );
        Self::with_page(PAGE, engine, environment)
    }

    pub fn with_page(page: &str, engine: &str, environment: &[(&str, &str)]) -> Self {
        let home = tempfile::tempdir().unwrap();

        let mut driver = Command::new("node")
            .args([DRIVER_SCRIPT, engine, page])
            .env("CHROMIUM", chromium())
            // Without a locale, Chromium saves no file whose name has an accent.
            .env("LC_ALL", "C.UTF-8")
            .envs(environment.iter().copied())
            .current_dir(&home)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        Self {
            replies: BufReader::new(driver.stdout.take().unwrap()),
            driver,
            _home: home,
        }
    }

    /// `command` is a list of a name and its arguments.
    #[track_caller]
    pub fn ask<T: DeserializeOwned>(&mut self, command: Value) -> T {
        writeln!(self.driver.stdin.as_ref().unwrap(), "{command}").unwrap();

        let mut reply = String::new();
        self.replies.read_line(&mut reply).unwrap();
        assert!(!reply.is_empty(), "holder.js has failed at {command}");
        serde_json::from_str(&reply).unwrap()
    }

    pub fn press(&mut self, button: &str) -> ScreenContent {
        self.ask(json!(["press", button]))
    }
}

impl PageDriver for BrowserPageDriver {
    fn open(&mut self) {
        self.ask::<ScreenContent>(json!(["open"]));
    }

    fn submit(&mut self, entries: &[(&str, FieldEntry)]) -> Result<ScreenContent, ScreenRefusal> {
        self.ask(json!(["submit", entries]))
    }

    fn back(&mut self) -> ScreenContent {
        self.press("Back")
    }

    fn save(&mut self, what: &str, folder: &Path) -> PathBuf {
        self.ask(json!(["save", what, folder]))
    }
}

impl Drop for BrowserPageDriver {
    /// `wait` closes the script's input, and the script then closes its browser.
    fn drop(&mut self) {
        let status = self.driver.wait().unwrap();
        assert!(
            status.success() || std::thread::panicking(),
            "holder.js: {status}"
        );
    }
}
