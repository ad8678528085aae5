//! A stand-in for the `dta` executable that a ceremony would start.
#![allow(dead_code, reason = "each test binary uses some of it")]

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use hsm::harness::SoftHsm;

/// Something that `HsmChildProcess` can start like the binary `dta`.
pub(crate) fn executable(softhsm: &SoftHsm) -> PathBuf {
    let script = softhsm.directory().join("dta");
    let this = std::env::current_exe().unwrap();
    let line = format!(
        "DTA_HSM_TEST_SERVER_CONFIG=\"$3\" exec \"{}\" dta_hsm_test_server --ignored --nocapture",
        this.display()
    );
    write_script(&script, &line);
    script
}

pub(crate) fn write_script(path: &Path, line: &str) {
    let draft = path.with_extension("draft");
    fs::write(&draft, format!("#!/bin/sh\n{line}\n")).unwrap();
    install(&draft, path, "0700");
}

/// Writes the executable from another process. Otherwise a child that another test starts at that moment could inherit
/// the open file, causing "text file busy".
pub(crate) fn install(from: &Path, to: &Path, mode: &str) {
    let status = Command::new("install")
        .args(["-m", mode])
        .args([from, to])
        .status()
        .unwrap();
    assert!(status.success());
}
