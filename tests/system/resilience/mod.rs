//! No ordinary event seals a D-TA, stops it permanently, or damages its log.

mod clock;
mod degraded;
mod files;
mod process;
mod proxy;

use std::process::Command;

use crate::common::Dta;

/// Runs `prelude` in a shell, which then execs `dta ROLE`.
fn after(prelude: &str, dta: &Dta, role: &str) -> Command {
    let mut shell = Command::new("bash");
    shell
        .args(["-ec", &format!("{prelude}\nexec \"$0\" \"$@\"")])
        .arg(crate::common::process::dta());
    shell.args([role, "--config", &dta.arg(&format!("{role}.toml"))]);
    shell
}
