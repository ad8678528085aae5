//! Which HTTP proxy a call goes through: the one in an instance's files, or else the one in the environment.
//!
//! A service does not get the variables of the operator's shell, so an instance stores them in a file. systemd gives
//! that file to the instance's own commands as their environment. The password therefore has a file of its own.

use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use base::env_file::EnvFile;
use base::error::failed;
use base::sync::lock;
use base::text::{self, ZeroizingText};
use base::{Result, files};
use http::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use crate::config::Endpoint;

/// This public file sets `https_proxy` and `no_proxy`.
pub const SETTINGS_FILE: &str = "outbound.env";
/// This secret file holds `USER:PASSWORD`. A unit's credential has the same name.
pub const PASSWORD_FILE: &str = "outbound.password";
const MAX_FILE_LEN: u64 = 64 << 10;

/// The directory with the proxy's files. Like the environment that it stands in for, it applies to the whole process.
static INSTANCE_DIR: Mutex<Option<PathBuf>> = Mutex::new(None);

/// From now on, each new connection of this process obeys the files in `directory`, if they exist.
pub fn use_settings_in(directory: &Path) {
    *lock(&INSTANCE_DIR) = Some(directory.to_owned());
}

/// A proxy, and the hosts that are reached without it.
pub struct OutboundProxy {
    /// The proxy's URL, without a user or a password.
    url: String,
    /// The value of `no_proxy`.
    pub exceptions: String,
    /// `USER:PASSWORD`, in which `%` begins an escape.
    pub password: Option<ZeroizingText>,
}

impl OutboundProxy {
    pub(crate) fn current() -> Result<Option<Self>> {
        let directory = lock(&INSTANCE_DIR).clone();
        // A unit gets a copy of the password, because the instance's file belongs to one user.
        let credential = std::env::var_os("CREDENTIALS_DIRECTORY")
            .map(PathBuf::from)
            .filter(|password_dir| password_dir.join(PASSWORD_FILE).exists());

        let from_instance = directory.as_deref().map(Self::read).transpose()?.flatten();
        let password_dir = credential.or(directory.filter(|_| from_instance.is_some()));
        let Some(mut proxy) = from_instance.or_else(Self::of_environment) else {
            return Ok(None);
        };

        if let Some(password_dir) = password_dir.filter(|_| proxy.password.is_none()) {
            proxy.password = read_password(&password_dir)?;
        }
        Ok(Some(proxy))
    }

    /// The proxy that the variables of this process name.
    pub fn of_environment() -> Option<Self> {
        Self::from_variables(|name| std::env::var(name).ok())
    }

    /// The proxy that an instance's directory names, without its password.
    pub fn read(directory: &Path) -> Result<Option<Self>> {
        let file = directory.join(SETTINGS_FILE);
        if !file.exists() {
            return Ok(None);
        }

        let parsed = Self::parse(&files::read_text(&file, MAX_FILE_LEN)?);
        parsed.map(Some).map_err(|why| {
            failed(format!("{}: {why}", file.display()))
                .remedy_is("correct that file, or remove it to use no proxy")
        })
    }

    /// Parses the text of [`SETTINGS_FILE`]. No error quotes the text, which may hold a password by mistake.
    pub fn parse(text: &str) -> Result<Self, String> {
        let file =
            EnvFile::parse(text::tidy(text).as_bytes()).map_err(|error| error.to_string())?;
        if let Some(number) = file.first_line_not_for_systemd {
            return Err(format!(
                "line {number} must begin with https_proxy= or no_proxy=, and close its quotes"
            ));
        }

        for (name, value) in &file.variables {
            if !["https_proxy", "http_proxy", "no_proxy"].contains(&&*name.to_lowercase()) {
                return Err("each line must begin with https_proxy= or no_proxy=".to_owned());
            }
            // systemd makes such a comment a part of the value.
            if value.contains(" #") {
                return Err(format!("move the comment after {name} to its own line"));
            }
            if value.contains('@') {
                return Err(format!(
                    "everybody can read this file, so move USER:PASSWORD from {name} to {PASSWORD_FILE}"
                ));
            }
        }

        Self::from_variables(|name| Some(file.variables.get(name)?.to_string()))
            .filter(|proxy| proxy.intercept().is_some())
            .ok_or_else(|| "expected a line https_proxy=http://HOST:PORT".to_owned())
    }

    fn from_variables(value_of: impl Fn(&str) -> Option<String>) -> Option<Self> {
        let first = |names: [&str; 2]| {
            let mut values = names.into_iter().filter_map(&value_of);
            values.find(|value| !value.is_empty())
        };
        let named = ZeroizingText::new(first(["https_proxy", "HTTPS_PROXY"])?);

        let (scheme, rest) = named.split_once("://").unwrap_or(("http", &named));
        let (password, host) = rest.rsplit_once('@').unzip();
        Some(Self {
            url: format!("{scheme}://{}", host.unwrap_or(rest)),
            exceptions: first(["no_proxy", "NO_PROXY"]).unwrap_or_default(),
            password: password.map(|text| ZeroizingText::new(text.to_owned())),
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
            let matcher = Matcher::builder().https("any").no(bare).build_lossy();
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
        let named = ZeroizingText::new(match &self.password {
            Some(password) => [scheme, "://", &percent_encode(password), "@", host].concat(),
            None => self.url.clone(),
        });
        let matcher = Matcher::builder()
            .https(named.as_str())
            .build_strict()
            .ok()?;
        let proxy = matcher.intercept(&Uri::from_static("https://any"))?;

        let uri = proxy.uri();
        let has_no_port = uri.authority()?.as_str() == uri.host()?;
        let is_usable = uri.scheme_str() == Some("http") && (has_no_port || uri.port().is_some());
        is_usable.then_some(proxy)
    }
}

/// Reads [`PASSWORD_FILE`] in `directory`. A unit's credential is empty if its instance has no such file.
pub fn read_password(directory: &Path) -> Result<Option<ZeroizingText>> {
    let file = directory.join(PASSWORD_FILE);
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

    let text = files::decode(&file, &files::read_secret(&file, MAX_FILE_LEN)?)?;
    match text.trim() {
        "" => Ok(None),
        line if !line.contains(':') || line.contains(char::is_control) => Err(malformed()),
        line => Ok(Some(ZeroizingText::new(line.to_owned()))),
    }
}

/// Percent-encodes a password. Otherwise `Matcher` would cut it at its first `@` or `/`, and refuse `DOMAIN\user`.
fn percent_encode(password: &str) -> ZeroizingText {
    // The password may have escapes already, and its first colon ends the user's name.
    const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'%').remove(b':');

    let mut text = ZeroizingText::new(String::with_capacity(3 * password.len()));
    text.extend(utf8_percent_encode(password, ESCAPED));
    text
}
