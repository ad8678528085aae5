//! Who is at the other end of a Unix socket.
//!
//! The kernel reports process id 0 for a caller in another PID namespace, such as another container. `rustix` cannot
//! represent that, so this makes the call itself.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::net::UnixStream;

/// The caller's user id, by `SO_PEERCRED`.
pub(super) fn user_of(stream: &UnixStream) -> io::Result<u32> {
    let mut peer = libc::ucred {
        pid: 0,
        uid: u32::MAX,
        gid: u32::MAX,
    };
    let mut length = size_of::<libc::ucred>() as libc::socklen_t;

    // SAFETY: the descriptor is open while `stream` is borrowed, and the kernel writes at most `length` bytes to `peer`.
    let code = unsafe {
        libc::getsockopt(
            stream.as_raw_fd(),
            libc::SOL_SOCKET,
            libc::SO_PEERCRED,
            (&raw mut peer).cast(),
            &raw mut length,
        )
    };

    match code {
        0 => Ok(peer.uid),
        _ => Err(io::Error::last_os_error()),
    }
}
