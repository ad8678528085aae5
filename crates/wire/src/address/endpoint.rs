//! The address of a D-TA.

use std::net::Ipv6Addr;

use rustls_pki_types::ServerName;

/// The address of a D-TA, from its URL.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The host: a name in lower case, or an IP address without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The form that requests sign: the host, in brackets if it is IPv6, and the port unless it is 443.
    pub public_authority: String,
}

impl Endpoint {
    /// Parses `https://HOST` or `https://HOST:PORT`. Allows a trailing slash.
    ///
    /// # Errors
    /// A message that describes the expected form.
    pub fn parse(url: &str) -> Result<Endpoint, String> {
        let expected = || format!("expected https://HOST or https://HOST:PORT, got {url:?}");
        let uri: http::Uri = url.parse().map_err(|_| expected())?;
        let authority = uri.authority().ok_or_else(expected)?;
        let bare = uri.path() == "/" && uri.query().is_none() && !authority.as_str().contains('@');
        if uri.scheme_str() != Some("https") || !bare {
            return Err(expected());
        }

        let url_host = authority.host().to_ascii_lowercase();
        let host = bare_host(&url_host).ok_or_else(expected)?.to_owned();
        let port = match &authority.as_str()[authority.host().len()..] {
            "" => 443,
            // Refuse an invalid port, which would otherwise silently become 443.
            rest => parse_port(rest).ok_or_else(expected)?,
        };

        let public_authority = match port {
            443 => url_host.clone(),
            _ => format!("{url_host}:{port}"),
        };
        Ok(Endpoint {
            host,
            port,
            public_authority,
        })
    }
}

/// Accepts a name that is valid in a certificate, an IPv4 address, or an IPv6 address in brackets, which it removes.
fn bare_host(url_host: &str) -> Option<&str> {
    match url_host.strip_prefix('[') {
        Some(rest) => {
            let address = rest.strip_suffix(']')?;
            address.parse::<Ipv6Addr>().ok().map(|_| address)
        }
        None => ServerName::try_from(url_host).ok().map(|_| url_host),
    }
}

/// The number in `:8443`.
fn parse_port(text: &str) -> Option<u16> {
    let digits = text.strip_prefix(':')?;
    let plain = digits.bytes().all(|byte| byte.is_ascii_digit());
    digits.parse().ok().filter(|port| plain && *port != 0)
}
