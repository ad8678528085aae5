//! Reads and writes frames on a Unix socket. Each has a deadline, so a stalled peer blocks nobody.

use std::io::{ErrorKind, Read, Write};
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags};
use serde::Serialize;
use serde::de::DeserializeOwned;
use zeroize::Zeroizing;

use crate::error::HsmError;

use super::{HsmFrame, LENGTH_BYTES, MAX_FRAME_BYTES, encode, parse};

/// Why a frame could not be sent or received.
#[derive(Debug)]
pub enum HsmTransportError {
    /// The peer closed the connection between two frames.
    Closed,
    /// The connection closed or broke in the middle of a frame.
    Lost,
    /// The deadline passed.
    TimedOut,
    /// The data received is not a valid frame.
    Invalid(HsmError),
}

/// Sends one frame before `deadline`.
pub fn send<Head: Serialize>(
    stream: &UnixStream,
    head: &Head,
    body: &[u8],
    deadline: Instant,
) -> Result<(), HsmTransportError> {
    let frame = encode(head, body).map_err(HsmTransportError::Invalid)?;

    let mut unsent = frame.as_slice();
    while !unsent.is_empty() {
        stream
            .set_write_timeout(Some(remaining(deadline)?))
            .map_err(|_| HsmTransportError::Lost)?;
        match (&mut &*stream).write(unsent) {
            Ok(0) => return Err(HsmTransportError::Lost),
            Ok(sent) => unsent = &unsent[sent..],
            Err(e) => retry_or_break(&e)?,
        }
    }
    Ok(())
}

/// Receives one frame before `deadline`. Call it only when a frame is expected.
pub fn receive<Head: DeserializeOwned>(
    stream: &UnixStream,
    deadline: Instant,
) -> Result<HsmFrame<Head>, HsmTransportError> {
    let mut length = [0; LENGTH_BYTES];
    fill(stream, &mut length, deadline).map_err(|at| match at {
        (0, HsmTransportError::Lost) => HsmTransportError::Closed,
        (_, broken) => broken,
    })?;

    let length = usize::try_from(u32::from_be_bytes(length)).unwrap_or(usize::MAX);

    // The peer must not choose how much memory is allocated.
    if length > MAX_FRAME_BYTES {
        return Err(HsmTransportError::Invalid(HsmError::TooLarge {
            what: "the frame".to_owned(),
            size: length,
            limit: MAX_FRAME_BYTES,
        }));
    }

    let mut frame = Zeroizing::new(vec![0; length]);
    fill(stream, &mut frame, deadline).map_err(|(_, broken)| broken)?;
    parse(&frame).map_err(HsmTransportError::Invalid)
}

/// Fills `buffer`. On failure, also returns how many bytes had arrived.
fn fill(
    stream: &UnixStream,
    buffer: &mut [u8],
    deadline: Instant,
) -> Result<(), (usize, HsmTransportError)> {
    let mut filled = 0;
    while filled < buffer.len() {
        let wait = remaining(deadline).map_err(|b| (filled, b))?;
        stream
            .set_read_timeout(Some(wait))
            .map_err(|_| (filled, HsmTransportError::Lost))?;
        match (&mut &*stream).read(&mut buffer[filled..]) {
            Ok(0) => return Err((filled, HsmTransportError::Lost)),
            Ok(count) => filled += count,
            Err(e) => retry_or_break(&e).map_err(|b| (filled, b))?,
        }
    }
    Ok(())
}

/// Waits without a time limit until the peer sends data or disconnects.
pub fn wait_for_input(stream: &UnixStream) -> bool {
    let mut fds = [PollFd::new(stream, PollFlags::IN)];
    loop {
        match rustix::event::poll(&mut fds, None) {
            Ok(_) => return true,
            Err(rustix::io::Errno::INTR) => {}
            Err(_) => return false,
        }
    }
}

/// Whether the peer has disconnected or exited. There may still be unread data from it.
pub fn has_disconnected(stream: &UnixStream) -> bool {
    let mut fds = [PollFd::new(stream, PollFlags::empty())];
    // Only the peer causes a hang-up. Shutting down our own read side does not.
    let at_once = rustix::event::Timespec::default();
    rustix::event::poll(&mut fds, Some(&at_once)).is_ok()
        && fds[0].revents().intersects(PollFlags::HUP | PollFlags::ERR)
}

fn remaining(deadline: Instant) -> Result<Duration, HsmTransportError> {
    let left = deadline.saturating_duration_since(Instant::now());
    if left.is_zero() {
        Err(HsmTransportError::TimedOut)
    } else {
        Ok(left)
    }
}

fn retry_or_break(error: &std::io::Error) -> Result<(), HsmTransportError> {
    match error.kind() {
        // A timeout appears as WouldBlock. The caller checks the deadline before the next attempt.
        ErrorKind::Interrupted | ErrorKind::WouldBlock | ErrorKind::TimedOut => Ok(()),
        _ => Err(HsmTransportError::Lost),
    }
}
