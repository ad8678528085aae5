//! Nothing ordinary seals a D-TA, stops it for good, or hurts its log.

mod clock;
mod files;
mod process;
mod proxy;

use std::process::Command;

use crate::common::Dta;

/// `dta ROLE`, in the place of a shell that ran `prelude`.
fn after(prelude: &str, dta: &Dta, role: &str) -> Command {
    let mut shell = Command::new("bash");
    shell
        .args(["-ec", &format!("{prelude}\nexec \"$0\" \"$@\"")])
        .arg(crate::common::process::dta());
    shell.args([role, "--config", &dta.arg(&format!("{role}.toml"))]);
    shell
}
