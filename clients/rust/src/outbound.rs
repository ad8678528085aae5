//! Which HTTP proxy a call goes through: the one in an instance's files, or else the one in the environment.
//!
//! A service does not get the variables of the operator's shell, so an instance stores them in a file. systemd gives
//! that file to the instance's own commands as their environment. The password therefore has a file of its own.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use base::error::failed;
use base::sync::lock;
use base::text::{self, Text};
use base::{Result, files};
use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};

use crate::config::Endpoint;

/// This public file sets `https_proxy` and `no_proxy`.
pub const SETTINGS: &str = "outbound.env";
/// This secret file holds `USER:PASSWORD`. A unit's credential has the same name.
pub const PASSWORD: &str = "outbound.password";
const LONGEST_FILE: u64 = 64 << 10;

/// The directory with the proxy's files. Like the environment that it stands in for, it applies to the whole process.
static SITE: Mutex<Option<PathBuf>> = Mutex::new(None);

/// From now on, each new connection of this process obeys the files in `directory`, if they exist.
pub fn follow(directory: &Path) {
    *lock(&SITE) = Some(directory.to_owned());
}

/// A proxy, and the hosts that are reached without it.
pub struct Outbound {
    /// The proxy's URL, without a user or a password.
    url: String,
    /// The value of `no_proxy`.
    pub exceptions: String,
    /// `USER:PASSWORD`, in which `%` begins an escape.
    pub password: Option<Text>,
}

impl Outbound {
    pub(crate) fn in_force() -> Result<Option<Self>> {
        let directory = lock(&SITE).clone();
        // A unit gets a copy of the password, because the instance's file belongs to one user.
        let credential = std::env::var_os("CREDENTIALS_DIRECTORY")
            .map(PathBuf::from)
            .filter(|place| place.join(PASSWORD).exists());

        let of_site = directory.as_deref().map(Self::read).transpose()?.flatten();
        let place = credential.or(directory.filter(|_| of_site.is_some()));
        let Some(mut proxy) = of_site.or_else(Self::of_environment) else {
            return Ok(None);
        };

        if let Some(place) = place.filter(|_| proxy.password.is_none()) {
            proxy.password = read_password(&place)?;
        }
        Ok(Some(proxy))
    }

    /// The proxy that the variables of this process name.
    pub fn of_environment() -> Option<Self> {
        Self::of_variables(|name| std::env::var(name).ok())
    }

    /// The proxy that an instance's directory names, without its password.
    pub fn read(directory: &Path) -> Result<Option<Self>> {
        let file = directory.join(SETTINGS);
        if !file.exists() {
            return Ok(None);
        }

        let parsed = Self::parse(&files::read_text(&file, LONGEST_FILE)?);
        parsed.map(Some).map_err(|why| {
            failed(format!("{}: {why}", file.display()))
                .remedy_is("correct that file, or remove it to use no proxy")
        })
    }

    /// Parses the text of [`SETTINGS`]. No error quotes the text, which may hold a password by mistake.
    pub fn parse(text: &str) -> Result<Self, String> {
        let text = text::tidy(text);
        let mut variables = Vec::new();
        for (line, number) in text.lines().map(str::trim).zip(1..) {
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }

            let (name, value) = line.split_once('=').unwrap_or_default();
            let name = name.trim();
            if !["https_proxy", "http_proxy", "no_proxy"].contains(&&*name.to_lowercase()) {
                return Err(format!(
                    "line {number} must begin with https_proxy= or no_proxy="
                ));
            }
            if value.contains('@') {
                return Err(format!(
                    "everybody can read this file, so move USER:PASSWORD from line {number} to {PASSWORD}"
                ));
            }

            variables.push((name, value.trim().trim_matches(['"', '\''])));
        }

        let last = |wanted: &str| {
            let (_, value) = variables.iter().rfind(|(name, _)| *name == wanted)?;
            Some((*value).to_owned())
        };
        Self::of_variables(last)
            .filter(|proxy| proxy.intercept().is_some())
            .ok_or_else(|| "expected a line https_proxy=http://HOST:PORT".to_owned())
    }

    fn of_variables(value_of: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let first = |names: [&str; 2]| {
            let mut values = names.into_iter().filter_map(&value_of);
            values.find(|value| !value.is_empty())
        };
        let named = Text::new(first(["https_proxy", "HTTPS_PROXY"])?);

        let (scheme, rest) = named.split_once("://").unwrap_or(("http", &named));
        let (password, host) = rest.rsplit_once('@').unzip();
        Some(Self {
            url: format!("{scheme}://{}", host.unwrap_or(rest)),
            exceptions: first(["no_proxy", "NO_PROXY"]).unwrap_or_default(),
            password: password.map(|text| Text::new(text.to_owned())),
        })
    }

    /// The proxy's URL, without its password. `None` if it is no HTTP proxy.
    pub fn url(&self) -> Option<&str> {
        self.intercept().map(|_| self.url.as_str())
    }

    /// Whether calls to `endpoint` go through the proxy.
    pub fn carries(&self, endpoint: &Endpoint) -> bool {
        let url = format!("https://{}", endpoint.public_authority).parse::<Uri>();
        let port = format!(":{}", endpoint.port);

        // `Matcher` knows no ports and brackets in this list, and does not apply `*` to addresses.
        let exempts = |entry: &str| {
            let bare = entry
                .strip_suffix(&port)
                .filter(|_| entry.parse::<Ipv6Addr>().is_err());
            let bare = bare.unwrap_or(entry).trim_matches(['[', ']']);
            let matcher = Matcher::builder().https("any").no(bare).build();
            entry == "*"
                || url
                    .as_ref()
                    .is_ok_and(|url| matcher.intercept(url).is_none())
        };

        !self.exceptions.split(',').map(str::trim).any(exempts)
    }

    /// The proxy's address and credentials. `None` if it is no HTTP proxy.
    pub(crate) fn intercept(&self) -> Option<Intercept> {
        let (scheme, host) = self.url.split_once("://")?;
        let named = Text::new(match &self.password {
            Some(password) => [scheme, "://", &escaped(password), "@", host].concat(),
            None => self.url.clone(),
        });
        let matcher = Matcher::builder().https(named.as_str()).build();
        let proxy = matcher.intercept(&Uri::from_static("https://any"))?;

        let uri = proxy.uri();
        let has_no_port = uri.authority()?.as_str() == uri.host()?;
        let is_usable = uri.scheme_str() == Some("http") && (has_no_port || uri.port().is_some());
        is_usable.then_some(proxy)
    }
}

/// Reads [`PASSWORD`] in `directory`. A unit's credential is empty if its instance has no such file.
pub fn read_password(directory: &Path) -> Result<Option<Text>> {
    let file = directory.join(PASSWORD);
    if !file.exists() {
        return Ok(None);
    }

    let malformed = || {
        failed(format!(
            "{}: expected one line USER:PASSWORD",
            file.display()
        ))
        .remedy_is("correct that file, or remove it if the proxy needs no password")
    };

    let text = text::decode(&files::read_secret(&file, LONGEST_FILE)?).map_err(|_| malformed())?;
    match text.trim() {
        "" => Ok(None),
        line if !line.contains(':') || line.contains(char::is_control) => Err(malformed()),
        line => Ok(Some(Text::new(line.to_owned()))),
    }
}

/// Percent-encodes a password. Otherwise `Matcher` would cut it at its first `@` or `/`, and refuse `DOMAIN\user`.
fn escaped(password: &str) -> Text {
    let mut text = Text::new(String::with_capacity(3 * password.len()));
    for byte in password.bytes() {
        if byte.is_ascii_alphanumeric() || b"%:".contains(&byte) {
            text.push(byte.into());
        } else {
            text.push('%');
            text.push_str(&hex::encode([byte]));
        }
    }
    text
}
