//! The program `dta-authority`. It has the same server as `dta authority`, and nothing else, so its hash changes only when
//! that server does. It must not embed the commit.
#![forbid(unsafe_code)]
// A failure that is ignored needs a reason.
#![cfg_attr(
    not(test),
    warn(
        clippy::let_underscore_must_use,
        clippy::unused_result_ok,
        clippy::allow_attributes_without_reason
    )
)]

use std::ffi::{OsStr, OsString};
use std::io::{self, Write as _};
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;
use std::process::ExitCode;

use base::error::{failed, usage};
use base::{Error, Result};
use server_support::{logging, process};

const DEFAULT_CONFIG: &str = "/etc/dta/authority.toml";
const USAGE: &str = "dta-authority [--config FILE | --version | --help]";

fn main() -> ExitCode {
    process::forbid_huge_pages();
    let error = run(&Vec::from_iter(std::env::args_os().skip(1))).err();
    let code = error
        .as_ref()
        .map_or(ExitCode::SUCCESS, |error| error.exit().into());
    logging::finish(move || error.iter().for_each(print_error));
    code
}

fn run(arguments: &[OsString]) -> Result {
    match arguments {
        [] => serve(DEFAULT_CONFIG.as_ref()),
        [flag, file] if flag == "--config" => serve(file),
        [flag] if let Some(file) = flag.as_bytes().strip_prefix(b"--config=") => {
            serve(OsStr::from_bytes(file))
        }
        [flag] if flag == "--version" || flag == "-V" => {
            print_line(concat!("dta-authority ", env!("CARGO_PKG_VERSION")))
        }
        [flag] if flag == "--help" || flag == "-h" => print_line(&format!(
            "Runs the private process of a D-TA. All its tools are in `dta`.\n\nUsage: {USAGE}\n\nFILE is {DEFAULT_CONFIG} by default."
        )),
        _ => Err(usage(format!("cannot use the arguments {arguments:?}")).remedy_is(USAGE)),
    }
}

fn print_line(text: &str) -> Result {
    writeln!(io::stdout(), "{text}").map_err(failed)
}

fn serve(config: &OsStr) -> Result {
    process::forbid_core_dumps().map_err(failed)?;
    authority::run(PathBuf::from(config))
}

fn print_error(error: &Error) {
    for (label, text) in error.lines() {
        #[expect(
            clippy::let_underscore_must_use,
            reason = "the exit code reports the failure too"
        )]
        let _ = writeln!(io::stderr(), "{label}{text}");
    }
}
