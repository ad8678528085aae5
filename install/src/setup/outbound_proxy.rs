//! Passes an outbound proxy on to a login's services, which do not get the variables of the operator's shell.

use std::net::{ToSocketAddrs, UdpSocket};
use std::path::Path;

use base::Result;
use base::error::usage;
use base::text::ZeroizingText;
use cli_support::terminal_io::print_wrapped;
use cli_support::{Instance, VERIFIER_USER};
use client::outbound::{OutboundProxy, PASSWORD_FILE, SETTINGS_FILE, read_password};
use login::settings::Origin;

use crate::facts;
use crate::writing::write_private;

/// The shell's proxy, if it carries the calls to one of these D-TAs. A proxy that root uses only for other hosts is
/// ignored.
pub(crate) fn from_shell(customer: &client::Config) -> Option<OutboundProxy> {
    OutboundProxy::of_environment()
        .filter(|proxy| customer.dtas.iter().any(|dta| proxy.carries(&dta.endpoint)))
}

/// The proxy that an instance's directory names, with its password.
pub(crate) fn from_directory(directory: &Path) -> Result<Option<OutboundProxy>> {
    let Some(mut proxy) = OutboundProxy::read(directory)? else {
        return Ok(None);
    };
    proxy.password = read_password(directory)?;
    Ok(Some(proxy))
}

/// Writes the files of `proxy`, unless the instance names one already.
pub(super) fn write_settings(
    instance: &Instance,
    proxy: Option<OutboundProxy>,
    issuer: &Origin,
) -> Result {
    let file = instance.etc(SETTINGS_FILE);
    let has_file = facts::exists(&file)?;
    let Some(proxy) = proxy.filter(|_| !has_file) else {
        return Ok(());
    };
    let url = proxy.url().ok_or_else(|| {
        usage("https_proxy: expected http://HOST:PORT")
            .remedy_is("correct that variable, or unset it")
    })?;

    // The console calls the portal, and a company's proxy seldom leads back inside.
    let mut exceptions = Vec::from_iter(proxy.exceptions.split(',').map(str::trim));
    exceptions.retain(|entry| !entry.is_empty());
    if !exceptions.contains(&issuer.authority()) && is_this_machine(&issuer.host()) {
        exceptions.push(issuer.authority());
    }
    let text = format!("https_proxy={url}\nno_proxy={}\n", exceptions.join(","));

    // The password comes first, because a repeated run stops at the settings.
    if let Some(password) = &proxy.password {
        let colon = if password.contains(':') { "" } else { ":" };
        let line = ZeroizingText::new([password.as_str(), colon, "\n"].concat());
        let path = instance.etc(PASSWORD_FILE);
        write_private(instance, &path, line.as_bytes(), VERIFIER_USER)?;
    }
    instance.write_missing(&[(file, text)])?;

    print_wrapped(
        "note: ",
        &format!("the services will call D-TAs and applications through the proxy {url}."),
    );
    Ok(())
}

/// Only an address of this machine can be bound.
fn is_this_machine(host: &str) -> bool {
    let mut addresses = (host, 0).to_socket_addrs().into_iter().flatten();
    addresses.any(|address| UdpSocket::bind(address).is_ok())
}
