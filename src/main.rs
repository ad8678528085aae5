//! The program `dta`. `lib.rs` has its command line.
#![forbid(unsafe_code)]

use mimalloc::MiMalloc;
use zeroizing_alloc::ZeroAlloc;

/// Wipes a block when it is freed or moved. A buffer that grows or shrinks would otherwise leave a copy of its secret
/// behind, such as a holder's key for the rest of a ceremony. Libraries in C, such as an HSM's module, keep the system's
/// allocator.
#[global_allocator]
static ALLOCATOR: ZeroAlloc<MiMalloc> = ZeroAlloc(MiMalloc);

fn main() -> std::process::ExitCode {
    dta::main()
}
