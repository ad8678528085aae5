//! The program `dta`. `lib.rs` has its command line.
#![forbid(unsafe_code)]

fn main() -> std::process::ExitCode {
    dta::main()
}
