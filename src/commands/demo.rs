//! `dta demo`: runs `packaging/scripts/demo.sh`, which is embedded in the binary.

use std::fs::File;
use std::io::Write;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;

use base::Result;
use base::error::failed;
use rustix::fs::{MemfdFlags, memfd_create};

const SCRIPT: &str = include_str!("../../packaging/scripts/demo.sh");

/// Run a demo of three D-TAs on this machine, from the key ceremony to a sign-in while one D-TA is down.
///
/// It takes about a minute and needs SoftHSM2 and openssl, but no root and no network.
#[derive(Debug, clap::Args)]
#[command(after_help = "Example: dta demo --once")]
pub(crate) struct DemoArgs {
    /// The directory for the demo's files. An earlier demo there is replaced.
    #[arg(long, value_name = "DIR", default_value = "dta-demo")]
    dir: PathBuf,
    /// Stop at the end. By default all D-TAs stay up for you to try.
    #[arg(long)]
    once: bool,
    /// Show every command and all its output. They are always written to DIR/transcript.txt.
    #[arg(long)]
    verbose: bool,
    /// Stop the demo and remove its directory.
    #[arg(long, conflicts_with_all = ["once", "verbose"])]
    clean: bool,
}

pub(crate) fn demo(args: &DemoArgs) -> Result {
    // The shell inherits the script as a file in memory. As an argument, it would fill the screen of `ps`.
    let mut script = File::from(memfd_create("dta-demo", MemfdFlags::empty()).map_err(failed)?);
    script.write_all(SCRIPT.as_bytes()).map_err(failed)?;

    let mut bash = Command::new("bash");
    bash.arg0("dta-demo")
        .arg(format!("/dev/fd/{}", script.as_raw_fd()))
        .args(args.clean.then_some("clean"));
    bash.env("DTA_DEMO_DIR", &args.dir)
        .env("DTA_DEMO_PROGRAM", std::env::current_exe().map_err(failed)?);
    bash.env("ONCE", if args.once { "1" } else { "" });
    bash.env("VERBOSE", if args.verbose { "1" } else { "" });
    if let Ok(module) = hsm::harness::softhsm_module() {
        bash.env("DTA_DEMO_MODULE", module);
    }

    Err(failed(format!("cannot run bash: {}", bash.exec())).remedy_is("install bash"))
}
