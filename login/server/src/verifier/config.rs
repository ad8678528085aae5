//! The schema of `verifier.toml`. `docs/samples/verifier.toml` explains each key.

mod loaded;

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use base::{Result, files};
use client::PermitDate;
use login::email::Sender;
use login::name_normalisation::is_valid_name;
use login::settings::{HelpDesk, Origin, RegisteredApp, is_secure_url};
use login::translations::Words;
use serde::{Deserialize, Serialize};
use server_support::config::{ConfigError, UpTo, load};
use server_support::config_reload::ReloadableConfig;
use server_support::monitoring;
use wire::address::IpRange;

pub use self::loaded::LoadedVerifierConfig;

/// The package and the image have this user.
const CONSOLE_USER: &str = "dta-console";
/// The name of the customer's signing key among [`LoadedVerifierConfig::digests`].
pub(super) const SIGNING_KEY: &str = "key_file";
const USUAL_IDLE_DAYS: u32 = 14;

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    pub issuer: Origin,
    page: Option<Origin>,
    pub portal_socket: PathBuf,
    #[serde(default)]
    pub portal_users: Vec<base::UnixUser>,
    pub operator_socket: PathBuf,
    pub state_dir: PathBuf,
    pub database: Option<PostgresConfig>,
    pub customer: PathBuf,
    pub server_share: PathBuf,
    pub previous: Option<PreviousKeyConfig>,
    id_token_keys: Vec<PathBuf>,
    pub monitor_listen: Option<SocketAddr>,
    pub monitor_callers: Option<Vec<IpRange>>,
    #[serde(default = "UpTo::usual::<6>")]
    pin_digits: UpTo<8>,
    #[serde(default)]
    pub(super) permits: PermitSetting,
    #[serde(default = "UpTo::usual::<60>")]
    session_idle_minutes: UpTo<43_200>,
    #[serde(default = "UpTo::usual::<12>")]
    session_hours: UpTo<720>,
    #[serde(default = "UpTo::usual::<30>")]
    refresh_days: UpTo<365>,
    #[serde(default = "UpTo::usual::<USUAL_IDLE_DAYS>")]
    refresh_idle_days: UpTo<365>,
    application_ca_file: Option<PathBuf>,
    site_name: Option<String>,
    logo: Option<PathBuf>,
    pub(super) help_contact: Option<String>,
    #[serde(default)]
    words: Words,
    #[serde(default = "UpTo::usual::<90>")]
    event_days: UpTo<3_650>,
    #[serde(default)]
    log_events: bool,
    pub(super) verify_at: Option<String>,
    #[serde(default)]
    pub mail_command: Vec<String>,
    pub(super) mail_from: Option<Sender>,
    #[serde(default)]
    pub sms_command: Vec<String>,
    pub(super) phone_networks: Option<Vec<IpRange>>,
    #[serde(default)]
    pub(super) third_factor: bool,
    #[serde(default)]
    mail_recovery: bool,
    #[serde(default = "UpTo::usual::<200>")]
    mails_per_hour: UpTo<100_000>,
    #[serde(default = "is_on_by_default")]
    pub require_proof: bool,
    #[serde(default)]
    pub stock_clients: bool,
    pub stock_customer: Option<PathBuf>,
    stock_server_share: Option<PathBuf>,
    pub help_desk: Option<HelpDeskConfig>,
    #[serde(default)]
    pub app: Vec<RegisteredApp>,
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HelpDeskConfig {
    group: String,
    application: Option<String>,
    #[serde(default)]
    protected_groups: Vec<String>,
    admin_group: Option<String>,
    users: Option<Vec<base::UnixUser>>,
}

impl HelpDeskConfig {
    pub fn settings(&self) -> HelpDesk {
        HelpDesk {
            group: self.group.clone(),
            application: self.application.as_deref().unwrap_or("console").to_owned(),
            protected_groups: self.protected_groups.clone(),
            admin_group: self.admin_group.clone(),
        }
    }
}

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PreviousKeyConfig {
    pub customer: PathBuf,
    server_share: PathBuf,
    #[serde(deserialize_with = "quoted_or_not")]
    pub last_day: PermitDate,
    #[serde(default)]
    pub new_pin: bool,
    /// The login has become another customer, and no longer calls the D-TAs as this one.
    #[serde(default)]
    pub detached: bool,
}

/// TOML has dates of its own.
fn quoted_or_not<'de, D: serde::Deserializer<'de>>(from: D) -> Result<PermitDate, D::Error> {
    let text = match toml::Value::deserialize(from)? {
        toml::Value::String(text) => text,
        other => other.to_string(),
    };
    text.parse().map_err(serde::de::Error::custom)
}

/// PostgreSQL, in place of `login.db`.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PostgresConfig {
    url: String,
    password_file: Option<PathBuf>,
    ca_file: Option<PathBuf>,
    #[serde(default = "UpTo::usual::<16>")]
    connections: UpTo<1_000>,
}

impl PostgresConfig {
    pub fn new(url: &str, password_file: Option<PathBuf>, ca_file: Option<PathBuf>) -> Self {
        Self {
            url: url.to_owned(),
            password_file,
            ca_file,
            connections: UpTo::usual::<1>(),
        }
    }

    /// The size of this machine's pool.
    pub fn connections(&self) -> u32 {
        self.connections.get()
    }

    /// Whether every public CA, and every CA of the system, can certify a server.
    pub fn trusts_any_ca(&self) -> bool {
        let address = self.url.parse::<sql::PostgresUrl>();
        self.ca_file.is_none() && address.is_ok_and(|address| address.uses_tls())
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum PermitSetting {
    #[default]
    Required,
    Off,
}

fn is_on_by_default() -> bool {
    true
}

impl ReloadableConfig for Config {
    const RELOADABLE_KEYS: &[&str] = &[
        "issuer",
        "page",
        "portal_users",
        "customer",
        "server_share",
        "previous",
        "id_token_keys",
        "pin_digits",
        "permits",
        "session_idle_minutes",
        "session_hours",
        "refresh_days",
        "refresh_idle_days",
        "application_ca_file",
        "site_name",
        "logo",
        "help_contact",
        "words",
        "event_days",
        "log_events",
        "verify_at",
        "mail_command",
        "mail_from",
        "sms_command",
        "phone_networks",
        "third_factor",
        "mail_recovery",
        "mails_per_hour",
        "require_proof",
        "stock_clients",
        "stock_customer",
        "stock_server_share",
        "help_desk",
        "app",
    ];

    fn check_file(path: &Path) -> Result<(), ConfigError> {
        if base::text::read(path).is_ok_and(|text| has_a_password(&text)) {
            return Err(ConfigError::Invalid {
                path: path.to_owned(),
                message: "everybody can read this file, so put the database's password in `database.password_file`".to_owned(),
            });
        }
        Ok(())
    }

    fn complete(self, path: &Path) -> Result<Self> {
        Ok(self.resolve_paths(path)?)
    }
}

impl Config {
    /// Paths are relative to the file's directory.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        Self::check_file(path)?;
        load::<Self>(path)?.resolve_paths(path)
    }

    fn resolve_paths(mut self, path: &Path) -> Result<Self, ConfigError> {
        let always = [
            &mut self.portal_socket,
            &mut self.operator_socket,
            &mut self.state_dir,
            &mut self.customer,
            &mut self.server_share,
        ];
        for file in always
            .into_iter()
            .chain(&mut self.id_token_keys)
            .chain(
                self.previous
                    .iter_mut()
                    .flat_map(|key| [&mut key.customer, &mut key.server_share]),
            )
            .chain(&mut self.logo)
            .chain(&mut self.application_ca_file)
            .chain(&mut self.stock_customer)
            .chain(&mut self.stock_server_share)
            .chain(self.database.iter_mut().flat_map(|database| {
                database
                    .password_file
                    .iter_mut()
                    .chain(&mut database.ca_file)
            }))
        {
            *file = path.with_file_name("").join(&*file);
        }

        self.check().map_err(|message| ConfigError::Invalid {
            path: path.to_owned(),
            message,
        })?;
        Ok(self)
    }

    pub fn page(&self) -> &Origin {
        self.page.as_ref().unwrap_or(&self.issuer)
    }

    pub fn console_socket(&self) -> PathBuf {
        super::help_desk::socket_beside(&self.operator_socket)
    }

    /// Who may connect to that socket, beside root and the verifier's own user.
    pub fn console_users(&self) -> Vec<base::UnixUser> {
        let usual = || Vec::from_iter(base::UnixUser::try_from(CONSOLE_USER.to_owned()));
        let users = |table: &HelpDeskConfig| table.users.clone().unwrap_or_else(usual);
        self.help_desk.as_ref().map(users).unwrap_or_default()
    }

    /// The files that the process must be able to read.
    pub fn files(&self) -> impl Iterator<Item = &PathBuf> {
        [&self.customer, &self.server_share]
            .into_iter()
            .chain(&self.id_token_keys)
            .chain(
                self.previous
                    .iter()
                    .flat_map(|key| [&key.customer, &key.server_share]),
            )
            .chain(&self.logo)
            .chain(&self.application_ca_file)
            .chain(&self.stock_customer)
            .chain(&self.stock_server_share)
            .chain(
                self.database
                    .iter()
                    .flat_map(|database| database.password_file.iter().chain(&database.ca_file)),
            )
    }

    /// Its secret files, except the signing keys, which the client checks when it reads them.
    pub fn secret_files(&self) -> impl Iterator<Item = &PathBuf> {
        std::iter::once(&self.server_share)
            .chain(&self.id_token_keys)
            .chain(self.previous.iter().map(|key| &key.server_share))
            .chain(&self.stock_server_share)
            .chain(self.database.iter().flat_map(|it| &it.password_file))
    }

    /// Refuses a secret file that its group can use.
    pub(super) fn ensure_secrets_private(&self) -> Result {
        for path in self.secret_files() {
            files::check_secret_permissions(path)?;
        }
        Ok(())
    }

    /// The files that hold the login's keys, or pin those of its D-TAs.
    pub fn key_files(&self) -> Result<Vec<PathBuf>> {
        let previous = self
            .previous
            .iter()
            .map(|old| (&old.customer, &old.server_share));
        let masters = std::iter::once((&self.customer, &self.server_share))
            .chain(self.miracl_files())
            .chain(previous);

        let mut all = self.id_token_keys.clone();
        for (customer, share) in masters.filter(|(customer, _)| customer.exists()) {
            let text = files::read_text(customer, base::text::MAX_FILE_LEN)?;
            let settings =
                base::text::parse_or_tidy(&text, str::parse::<toml::Table>).unwrap_or_default();
            let signing_key = settings.get(SIGNING_KEY).and_then(toml::Value::as_str);
            all.extend([customer.clone(), share.clone()]);
            all.extend(
                signing_key.map(|key| files::low_level::parent_directory(customer).join(key)),
            );
        }

        // The files of a previous key may be gone after its last day.
        all.retain(|file| file.exists());
        Ok(all)
    }

    /// The fingerprint of the [key files](Self::key_files) as they are on disk. It shows whether a backup has them all.
    pub fn fingerprint(&self) -> Result<base::Hash> {
        let mut hashes = b"dta login fingerprint v1\n".to_vec();
        for file in self.key_files()? {
            hashes.extend(base::sha256(&files::read(&file, base::text::MAX_FILE_LEN)?).0);
        }
        Ok(base::sha256(&hashes))
    }

    fn check(&self) -> Result<(), String> {
        if let Some(Err(why)) = self
            .database
            .as_ref()
            .map(|one| one.url.parse::<sql::PostgresUrl>())
        {
            return Err(format!("`url` in `[database]`: {why}"));
        }
        monitoring::check_config(self.monitor_listen, self.monitor_callers.as_deref())?;

        let mistakes = [
            (self.pin_digits.get() < 4, "`pin_digits` must be 4 to 8"),
            (
                self.verify_at
                    .as_ref()
                    .is_some_and(|text| !text.parse().is_ok_and(|url| is_secure_url(&url))),
                "`verify_at` must be an https address",
            ),
            (
                !self
                    .site_name
                    .iter()
                    .chain(&self.help_contact)
                    .all(|text| is_valid_name(text)),
                "`site_name` and `help_contact` must each be one line of at most 254 bytes",
            ),
            (
                !(self.help_desk.iter()).all(|desk| {
                    desk.settings()
                        .all_protected_groups()
                        .all(|text| is_valid_name(text))
                }),
                "each group of `[help_desk]` must be a name of visible text, without leading or trailing spaces",
            ),
            (
                (self.help_desk.iter()).any(|desk| desk.admin_group.as_ref() == Some(&desk.group)),
                "`help_desk.admin_group` must differ from `help_desk.group`",
            ),
            (
                self.stock_clients && self.miracl_files().is_none(),
                "`stock_clients` needs `stock_customer` and `stock_server_share`",
            ),
        ];

        match mistakes.iter().find(|(is_made, _)| *is_made) {
            Some((_, mistake)) => Err((*mistake).to_owned()),
            None => RegisteredApp::check_all(&self.app),
        }
    }

    fn miracl_files(&self) -> Option<(&PathBuf, &PathBuf)> {
        self.stock_customer
            .as_ref()
            .zip(self.stock_server_share.as_ref())
            .filter(|_| self.stock_clients)
    }
}

/// Whether a PostgreSQL URL in this text has a password, outside comments.
fn has_a_password(text: &str) -> bool {
    let lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    let mut urls = lines.filter_map(|line| {
        line.split_once("://")
            .filter(|(scheme, _)| scheme.ends_with("postgres") || scheme.ends_with("postgresql"))
    });

    urls.any(|(_, rest)| {
        let url = rest.split([' ', '"', '\'']).next().unwrap_or_default();
        url.contains("password=")
            || url
                .split_once('@')
                .is_some_and(|(user, _)| user.contains(':'))
    })
}
