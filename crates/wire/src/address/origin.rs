//! The web origins whose pages may make calls for a customer's users.

use std::fmt;
use std::str::FromStr;

use super::AddressError;

/// A web origin (RFC 6454) as a browser sends it in `Origin`: `https://app.example`, with a port only if it is not 443.
/// `http` is accepted for `localhost` alone. There are no wildcards.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct WebOrigin(String);

impl WebOrigin {
    /// The text, to be compared byte by byte.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for WebOrigin {
    type Err = AddressError;

    fn from_str(text: &str) -> Result<Self, AddressError> {
        if is_origin(text) {
            Ok(Self(text.to_owned()))
        } else {
            Err(AddressError::Origin {
                text: text.to_owned(),
            })
        }
    }
}

fn is_origin(text: &str) -> bool {
    let (rest, local, default_port) = match text.split_once("://") {
        Some(("https", rest)) => (rest, false, "443"),
        Some(("http", rest)) => (rest, true, "80"),
        _ => return false,
    };

    let (host, port) = match rest.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (rest, None),
    };

    let port_fits = port.is_none_or(|port| {
        let digits = port.bytes().all(|byte| byte.is_ascii_digit()) && !port.starts_with('0');
        digits && port != default_port && port.parse::<u16>().is_ok()
    });

    let host_fits = if local {
        host == "localhost"
    } else {
        is_host(host)
    };

    port_fits && host_fits
}

fn is_host(host: &str) -> bool {
    if let Some(address) = host
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        let parsed = address.parse::<std::net::Ipv6Addr>();
        return parsed.is_ok_and(|parsed| parsed.to_string() == address);
    }

    let label = |label: &str| {
        let allowed = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        (1..=63).contains(&label.len())
            && label.bytes().all(allowed)
            && !label.starts_with('-')
            && !label.ends_with('-')
    };
    host.len() <= 253 && host.split('.').all(label)
}

impl fmt::Display for WebOrigin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

base::string_serde!(WebOrigin);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_origin_is_spelled_as_a_browser_sends_it() {
        for good in [
            "https://app.example",
            "https://app.example:8443",
            "https://192.0.2.1",
            "https://[2001:db8::1]",
            "https://[2001:db8::1]:444",
            "http://localhost",
            "http://localhost:3000",
        ] {
            assert_eq!(good.parse::<WebOrigin>().unwrap().as_str(), good);
        }
        for bad in [
            "",
            "*",
            "null",
            "app.example",
            "https://",
            "https://*.example",
            "https://App.example",
            "https://app.example/",
            "https://app.example:443",
            "https://app.example:0",
            "https://app.example:99999",
            "https://app.example:",
            "https://user@app.example",
            "https://[2001:DB8::1]",
            "http://app.example",
            "http://localhost:80",
        ] {
            assert_eq!(
                bad.parse::<WebOrigin>().unwrap_err().to_string(),
                format!(
                    "{bad:?} is not a web origin such as https://app.example (lower case, no path)"
                )
            );
        }
    }
}
