//! Starts a server as process 1 of a PID namespace of its own, as a container does. A test that uses this needs
//! `CAP_SYS_ADMIN`, so list it in `tests/needs.sh`.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use rustix::thread::UnshareFlags;

use super::process::ServerProcess;

/// As [`ServerProcess::start`]. The server is still the test's own child, so it gets signals as any other does.
pub fn start(command: Command, log: &Path) -> ServerProcess {
    // A new namespace applies to the later children of one thread, and that thread can then start no other thread.
    let start = || {
        #[allow(deprecated, reason = "only unsharing the file table is unsound")]
        rustix::thread::unshare(UnshareFlags::NEWPID).expect("CAP_SYS_ADMIN");
        ServerProcess::start(command, log)
    };
    std::thread::scope(|scope| scope.spawn(start).join().expect("the server starts"))
}

/// Writes a script that runs `program` in a new namespace, for a harness that starts the process itself. The script
/// passes on its standard input, but no signal other than SIGKILL.
pub fn write_wrapper(script: &Path, program: &Path) {
    let text = format!("#!/bin/sh\nexec unshare --pid --fork --kill-child {program:?} \"$@\"\n");
    std::fs::write(script, text).expect("a writable directory");
    std::fs::set_permissions(script, std::fs::Permissions::from_mode(0o700)).expect("our own file");
}
