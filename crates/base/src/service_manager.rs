//! Reports this process's state to systemd (`Type=notify`), so that services start in order.

use std::ffi::OsStr;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";

/// Sends `state` to the service manager, if there is one.
pub fn notify(state: &str) -> io::Result<()> {
    std::env::var_os(SOCKET_VARIABLE).map_or(Ok(()), |address| send(&address, state))
}

/// Whether systemd started this process, and will therefore restart it.
pub fn is_supervised() -> bool {
    std::env::var_os(SOCKET_VARIABLE).is_some()
}

fn send(address: &OsStr, state: &str) -> io::Result<()> {
    let target = match address.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        path => SocketAddr::from_pathname(OsStr::from_bytes(path))?,
    };

    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(Duration::from_secs(5)))?;
    socket.send_to_addr(state.as_bytes(), &target)?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_supervisor_hears_it_on_a_path_and_on_an_abstract_name() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("notify");
        let on_path = UnixDatagram::bind(&path).unwrap();
        let name = format!("dta-notify-{}", std::process::id());
        let address = SocketAddr::from_abstract_name(&name).unwrap();
        let on_name = UnixDatagram::bind_addr(&address).unwrap();
        let mut heard = [0; 16];
        send(path.as_os_str(), "READY=1").unwrap();
        let count = on_path.recv(&mut heard).unwrap();
        assert_eq!(&heard[..count], b"READY=1");
        send(OsStr::new(&format!("@{name}")), "STOPPING=1").unwrap();
        let count = on_name.recv(&mut heard).unwrap();
        assert_eq!(&heard[..count], b"STOPPING=1");
    }
}
