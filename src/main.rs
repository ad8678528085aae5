//! The program `dta`. `lib.rs` has its command line.
#![forbid(unsafe_code)]

/// Libraries in C, such as an HSM's module, keep the system's allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> std::process::ExitCode {
    dta::main()
}
