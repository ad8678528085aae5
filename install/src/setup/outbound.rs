//! Passes an outbound proxy on to a login's services, which do not get the variables of the operator's shell.

use std::net::{ToSocketAddrs, UdpSocket};
use std::path::Path;

use base::Result;
use base::error::usage;
use base::text::Text;
use cli_support::console::print_wrapped;
use cli_support::output::is_json;
use cli_support::{Site, VERIFIER};
use client::outbound::{Outbound, PASSWORD, SETTINGS, read_password};
use login::settings::Origin;

/// The shell's proxy, if it carries the calls to one of these D-TAs. A proxy that root uses only for other hosts is
/// ignored.
pub(crate) fn of_shell(customer: &client::Config) -> Option<Outbound> {
    Outbound::of_environment()
        .filter(|proxy| customer.dtas.iter().any(|dta| proxy.carries(&dta.endpoint)))
}

/// The proxy that an instance's directory names, with its password.
pub(crate) fn of_directory(directory: &Path) -> Result<Option<Outbound>> {
    let Some(mut proxy) = Outbound::read(directory)? else {
        return Ok(None);
    };
    proxy.password = read_password(directory)?;
    Ok(Some(proxy))
}

/// Writes the files of `proxy`, unless the instance names one already.
pub(super) fn pass_on(site: &Site, proxy: Option<Outbound>, issuer: &Origin) -> Result {
    let file = site.etc(SETTINGS);
    let Some(proxy) = proxy.filter(|_| !file.exists()) else {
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
        let line = Text::new([password.as_str(), colon, "\n"].concat());
        site.put(
            &site.etc(PASSWORD),
            line.as_bytes(),
            (VERIFIER, None),
            0o600,
        )?;
    }
    site.write_missing(&[(file, text)])?;

    if !is_json() {
        print_wrapped(
            "note: ",
            &format!("the services will call D-TAs and applications through the proxy {url}."),
        );
    }
    Ok(())
}

/// Only an address of this machine can be bound.
fn is_this_machine(host: &str) -> bool {
    let mut addresses = (host, 0).to_socket_addrs().into_iter().flatten();
    addresses.any(|address| UdpSocket::bind(address).is_ok())
}
