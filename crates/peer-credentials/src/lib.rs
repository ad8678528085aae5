//! Who is at the other end of a Unix socket.
//!
//! The kernel reports process id 0 for a peer in another PID namespace, such as another container. `rustix` cannot
//! represent that, so this crate makes the call itself. It is a crate so that its users can forbid unsafe code.
#![allow(unsafe_code)]

use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};

/// The peer's user id, by `SO_PEERCRED`.
///
/// # Errors
/// If the descriptor is not a socket.
pub fn peer_uid(socket: BorrowedFd<'_>) -> io::Result<u32> {
    let mut peer = libc::ucred {
        pid: 0,
        uid: u32::MAX,
        gid: u32::MAX,
    };
    let mut length = size_of::<libc::ucred>() as libc::socklen_t;

    // SAFETY: the descriptor is open while `socket` is borrowed, and the kernel writes at most `length` bytes to `peer`.
    let code = unsafe {
        libc::getsockopt(
            socket.as_raw_fd(),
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
