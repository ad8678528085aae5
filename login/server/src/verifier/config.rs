//! Reads `verifier.toml` and the files it names. `docs/samples/verifier.toml` explains each key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::error::failed;
use base::{Error, ExitKind, Result, files};
use client::{Client, DtaGroup, PermitDate, Suite};
use login::cluster_members::digest;
use login::email::Sender;
use login::id_tokens::{IdTokenKey, IdTokenKeys, JwtAlgorithm};
use login::name_normalisation::is_valid_name;
use login::settings::{
    HelpDesk, LoginMasterKey, LoginSettings, Origin, PreviousMasterKey, RegisteredApp,
    is_secure_url,
};
use login::translations::Words;
use login::{DAY, HOUR, MINUTE, MacKey, Seconds};
use mpin::ServerShare;
use mpin::server::PermitPolicy;
use serde::Deserialize;
use server_support::certificates::{certificates_to_pem, read_certificates};
use server_support::config::{ConfigError, UpTo, load};
use server_support::config_in_effect::ConfigInEffect;
use server_support::config_reload::ReloadableConfig;
use server_support::monitoring;
use server_support::tls::PemFileSetting;
use wire::address::IpRange;
use zeroize::Zeroizing;

use super::dta_logs::DtaCustomerAccount;
use crate::http_client::HttpUserAgent;

/// Short, because a user or the start-up waits for each call to a D-TA.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
/// The package and the image have this user.
const CONSOLE_USER: &str = "dta-console";
const MAX_LOGO_LEN: u64 = 256 << 10;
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

    pub(super) fn server(&self) -> Result<sql::PostgresConnectOptions> {
        let address = self
            .url
            .parse()
            .map_err(|why| Error::new(ExitKind::Usage, format!("the database's URL: {why}")))?;

        let read = |path| files::read_text(path, base::text::MAX_FILE_LEN);
        let read_password = |path| files::read_secret(path, 1_024).and_then(|_| read(path));
        let password = self
            .password_file
            .as_deref()
            .map(read_password)
            .transpose()?;
        // Not tidied like other texts, since a password may have any character.
        let password = password.as_ref().map(|text| text.trim());
        if password.is_some_and(|text| text.is_empty() || text.contains(['\r', '\n'])) {
            return Err(failed(
                "the database's password file must have exactly one line",
            ));
        }

        let key = "database.ca_file";
        let ca =
            (self.ca_file.as_deref()).map(|path| read_certificates(PemFileSetting { key, path }));
        let ca = ca.transpose()?.as_deref().map(certificates_to_pem);

        sql::PostgresConnectOptions::new(
            &address,
            password,
            ca.as_deref(),
            self.connections.get() as usize,
        )
        .map_err(|why| failed(format!("`ca_file` in `[database]`: {why}")))
    }
}

#[derive(Clone, Copy, Debug, Default, Deserialize)]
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
    /// A customer for machines publishes its server share, which would give away the PIN of every stolen token.
    pub fn ensure_not_machine_customer(customer: &client::Config) -> Result<()> {
        let mut ids = customer.dtas.iter().filter_map(|dta| dta.customer.as_ref());
        match ids.find(|id| id.ends_with(mpin::pass::CUSTOMER_SUFFIX)) {
            Some(id) => Err(failed(format!(
                "the customer {id} is for machine credentials, so its server share is public"
            ))
            .remedy_is("register a separate customer for the login service")),
            None => Ok(()),
        }
    }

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

    /// OpenID Connect itself requires RS256. Another algorithm is required only if an application uses it.
    pub fn load_id_token_keys(&self) -> Result<IdTokenKeys> {
        let remedy = Some("create one with `dta app new-key --out FILE`; add --es256 for ES256");
        let read = |path: &PathBuf| {
            IdTokenKey::from_pem(read_secret(path)?.as_bytes()).ok_or_else(|| {
                failed(format!(
                    "{} is neither an RSA key of at least 2,048 bits nor a P-256 key in PKCS#8",
                    path.display()
                ))
                .with_remedy(remedy)
            })
        };

        let keys = IdTokenKeys(self.id_token_keys.iter().map(read).collect::<Result<_>>()?);
        match self
            .app
            .iter()
            .map(|app| app.algorithm)
            .chain([JwtAlgorithm::Rs256])
            .find(|one| !keys.algorithms().contains(one))
        {
            Some(lacking) => Err(failed(format!(
                "`id_token_keys` has no key for {}",
                serde_json::json!(lacking)
            ))
            .with_remedy(remedy)),
            None => Ok(keys),
        }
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

    /// The client for the D-TAs of `pinned`, and the key that is derived from its signing key.
    fn connect(&self, pinned: PinnedCustomer<'_>) -> Result<(Client, LoginMasterKey, MacKey)> {
        let key = pinned
            .derive_key()?
            .ok_or_else(|| failed(format!("{}: `key_file` is not set", pinned.file.display())))?;

        let mut config = pinned.config;
        config.seen_dir = self.state_dir.join(super::database::SEEN_DIR);
        config.timeout = config.timeout.min(CALL_TIMEOUT);
        config.retry.deadline = config.retry.deadline.min(CALL_TIMEOUT);
        let client = Client::new(config).map_err(|error| {
            let remedy = error.remedy();
            failed(error).with_remedy(remedy)
        })?;
        Ok((client, pinned.master, key))
    }

    /// The master key before a rotation, with its client unless it is detached. `None` after its last day, when its D-TAs
    /// may have retired it.
    fn load_previous_key(
        &self,
        permits: PermitPolicy,
    ) -> Result<Option<(PreviousMasterKey, Option<Client>)>> {
        let Some(old) = &self.previous else {
            return Ok(None);
        };

        let until = (Seconds::from(old.last_day.day_number()) + 1) * DAY;
        let is_over = super::now() >= until;
        let files = (&old.customer, &old.server_share);
        let previous = |master, old_key| PreviousMasterKey {
            master,
            until,
            new_pin: old.new_pin,
            old_key,
        };

        if old.detached {
            let mut pinned = match PinnedCustomer::read(files, Suite::Ro, PermitPolicy::NotRequired)
            {
                Err(_) if is_over => return Ok(None),
                read => read?,
            };
            pinned.master.dtas.clear();
            // A change that was interrupted may still need the old signing key to open the database.
            let old_key = pinned.derive_key()?;
            let is_needed = !is_over || old_key.is_some();
            return Ok(is_needed.then(|| (previous(pinned.master, old_key), None)));
        }

        if is_over {
            return Ok(None);
        }
        let (client, master, _) = self.connect(PinnedCustomer::read(files, Suite::Ro, permits)?)?;
        Ok(Some((previous(master, None), Some(client))))
    }
}

/// A `customer.toml`, with the server share that matches its pins.
struct PinnedCustomer<'a> {
    file: &'a Path,
    config: client::Config,
    master: LoginMasterKey,
}

impl<'a> PinnedCustomer<'a> {
    fn read(
        (customer, share): (&'a PathBuf, &PathBuf),
        suite: Suite,
        permits: PermitPolicy,
    ) -> Result<Self> {
        let config = client::Config::load(customer).map_err(|error| {
            let remedy = error.remedy();
            Error::new(ExitKind::Usage, error).with_remedy(remedy)
        })?;
        let mistake = |what: &str| failed(format!("{}: {what}", customer.display()));

        // The server share fits one key of each D-TA, so a share under any other key would give a useless token.
        let pins = config
            .dtas
            .iter()
            .map(|dta| match Vec::from_iter(dta.keys.values())[..] {
                [only] if only.suite == suite => Ok((dta.name.clone(), only.commitment)),
                _ => Err(mistake(&format!(
                    "pin exactly one key of D-TA {}, with suite {suite}",
                    dta.name
                ))),
            })
            .collect::<Result<Vec<_>>>()?;

        Config::ensure_not_machine_customer(&config)?;
        if suite == Suite::Milagro && pins.len() < 2 {
            return Err(mistake("MIRACL's client needs at least two D-TAs"));
        }

        let bytes = Zeroizing::new(hex::decode(read_secret(share)?.trim()).unwrap_or_default());
        let of_group = config.together.group().map(DtaGroup::commitment);
        let master = ServerShare::from_compressed(&bytes)
            .ok()
            .and_then(|share| LoginMasterKey::new(share, pins, of_group, permits))
            .ok_or_else(|| {
                mistake(&format!(
                    "{} is not the server share of these D-TAs",
                    share.display()
                ))
                .remedy_is("fetch it with `dta request server-share --config FILE --out FILE`")
            })?;

        Ok(Self {
            file: customer,
            config,
            master,
        })
    }

    /// Derived from the customer's signing key, if the file names one.
    fn derive_key(&self) -> Result<Option<MacKey>> {
        let pem = self.config.key.as_ref().map(|key| key.to_pem()).transpose();
        Ok(pem
            .map_err(failed)?
            .map(|pem| MacKey::derive(pem.as_bytes())))
    }
}

/// A configuration with all its files loaded. A request keeps the one that it started with.
pub struct LoadedVerifierConfig {
    pub config: Config,
    /// The settings without the applications, which come from the registry in the database.
    pub(crate) settings: LoginSettings,
    /// A digest of each setting that must be the same on all machines, by its name.
    pub(super) digests: BTreeMap<String, String>,
    pub(super) server: Option<sql::PostgresConnectOptions>,
    pub(super) client: Client,
    pub(super) accounts: Vec<DtaCustomerAccount>,
    previous_client: Option<Client>,
    pub(super) miracl_client: Option<Client>,
    /// The HTTP client for calls to applications.
    pub(super) agent: HttpUserAgent,
    /// The logo's media type and content.
    pub(super) logo: Option<(&'static str, Vec<u8>)>,
    /// The file `customer`, which pins the D-TAs.
    pub(super) customer_file: ConfigInEffect,
}

impl LoadedVerifierConfig {
    pub fn read(path: &Path) -> Result<Self> {
        Self::new(Config::read(path)?)
    }

    pub(super) fn new(config: Config) -> Result<Self> {
        let permits = match config.permits {
            PermitSetting::Required => PermitPolicy::Required,
            PermitSetting::Off => PermitPolicy::NotRequired,
        };
        let customer_file = ConfigInEffect::of_included_file(&config.customer);
        let pinned =
            PinnedCustomer::read((&config.customer, &config.server_share), Suite::Ro, permits)?;
        let accounts = DtaCustomerAccount::all_in(&pinned.config);
        let (client, master, key) = config.connect(pinned)?;

        let connect_miracl = |files| {
            config.connect(PinnedCustomer::read(
                files,
                Suite::Milagro,
                PermitPolicy::NotRequired,
            )?)
        };
        let miracl = config.miracl_files().map(connect_miracl).transpose()?;
        let (miracl_client, miracl) = miracl.map(|(client, master, _)| (client, master)).unzip();

        let (previous, previous_client) = config.load_previous_key(permits)?.unzip();

        // Devices are told apart by their master key's id, so with one id none would ever move to a new key.
        if previous
            .as_ref()
            .is_some_and(|old| old.master.id == master.id)
        {
            return Err(failed("`previous` has the same master key as `customer`")
                .remedy_is("pin only the new keys in `customer`"));
        }

        let settings = LoginSettings {
            previous,
            issuer: config.issuer.clone(),
            page: config.page().clone(),
            key,
            id_tokens: config.load_id_token_keys()?,
            master,
            miracl,
            apps: Vec::new(),
            help_desk: config.help_desk.as_ref().map(HelpDeskConfig::settings),
            pin_digits: config.pin_digits.get(),
            session_idle: Seconds::from(config.session_idle_minutes.get()) * MINUTE,
            session_lifetime: Seconds::from(config.session_hours.get()) * HOUR,
            refresh_lifetime: Seconds::from(config.refresh_days.get()) * DAY,
            refresh_idle: Seconds::from(config.refresh_idle_days.get()) * DAY,
            site_name: config.site_name.clone(),
            translations: config.words.clone(),
            event_retention: Seconds::from(config.event_days.get()) * DAY,
            event_log: config
                .log_events
                .then_some(server_support::logging::write_line as fn(&str)),
            sends_email: !config.mail_command.is_empty(),
            mail_recovery: config.mail_recovery,
            mails_per_hour: config.mails_per_hour.get(),
            require_proof: config.require_proof,
        };

        let mut loaded = Self {
            digests: BTreeMap::new(),
            server: config
                .database
                .as_ref()
                .map(PostgresConfig::server)
                .transpose()?,
            agent: HttpUserAgent::new(config.application_ca_file.as_deref())?,
            logo: config.logo.as_deref().map(read_logo).transpose()?,
            config,
            settings,
            client,
            accounts,
            previous_client: previous_client.flatten(),
            miracl_client,
            customer_file,
        };
        loaded.digests = loaded.digest_settings();
        Ok(loaded)
    }

    /// A new key of [`Config`] does not compile until it stands in one of these three lists. A file counts by what it
    /// holds, and a command by whether there is one, since paths may differ between machines.
    ///
    /// Each digest covers the value's `Debug` output. Renaming one of those types or their fields makes this release
    /// differ from earlier ones during an upgrade.
    fn digest_settings(&self) -> BTreeMap<String, String> {
        macro_rules! keys {
            (own: $($own:ident)+; alike: $($alike:ident)+; alike by: $($key:ident = $value:expr,)+) => {{
                let Config { $($own: _,)+ $($alike,)+ $($key: _,)+ } = &self.config;
                [$((stringify!($alike), shown($alike)),)+ $((stringify!($key), shown(&$value)),)+]
            }};
        }
        fn shown(value: &impl Debug) -> String {
            digest(&format!("{value:?}"))
        }

        let config = &self.config;
        let settings = &self.settings;
        let named = |master: &LoginMasterKey| {
            (
                master.id.to_string(),
                BTreeSet::from_iter(master.dtas.clone()),
            )
        };
        let desk = settings.help_desk.as_ref();

        let all = keys! {
            own: portal_socket portal_users operator_socket state_dir database monitor_listen monitor_callers app
                log_events;
            alike: issuer pin_digits permits session_idle_minutes session_hours refresh_days site_name help_contact words
                event_days verify_at mail_from phone_networks third_factor mail_recovery mails_per_hour require_proof
                stock_clients refresh_idle_days;
            alike by:
                page = settings.page,
                customer = named(&settings.master),
                server_share = settings.master.id.to_string(),
                previous = settings.previous.as_ref().map(|old| (named(&old.master), old.until, old.new_pin)),
                stock_customer = settings.miracl.as_ref().map(named),
                stock_server_share = settings.miracl.as_ref().map(|master| master.id.to_string()),
                id_token_keys = digest(&settings.id_tokens.jwks()),
                application_ca_file = self.agent.ca(),
                logo = self.logo,
                mail_command = config.mail_command.is_empty(),
                sms_command = config.sms_command.is_empty(),
                help_desk = desk,
        };

        // A verifier of 0.4.0 lacks this key, and must not count as different for that during an upgrade.
        let is_usual = config.refresh_idle_days.get() == USUAL_IDLE_DAYS;
        let all = all
            .into_iter()
            .filter(|(key, _)| !(*key == "refresh_idle_days" && is_usual))
            .chain([(SIGNING_KEY, shown(&settings.key_id()))]);
        all.map(|(key, digest)| (key.to_owned(), digest)).collect()
    }

    /// Each master key that is not detached, with the client for its D-TAs.
    pub(super) fn masters(&self) -> Vec<(&LoginMasterKey, &Client)> {
        let previous = self
            .settings
            .previous
            .as_ref()
            .map(|previous| &previous.master);
        [(&self.settings.master, &self.client)]
            .into_iter()
            .chain(previous.zip(self.previous_client.as_ref()))
            .chain(
                self.settings
                    .miracl
                    .as_ref()
                    .zip(self.miracl_client.as_ref()),
            )
            .collect()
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

fn read_logo(path: &Path) -> Result<(&'static str, Vec<u8>)> {
    let bytes = files::read(path, MAX_LOGO_LEN)?.to_vec();
    let media_type = match bytes[..] {
        [0x89, b'P', b'N', b'G', ..] => "image/png",
        [0xff, 0xd8, 0xff, ..] => "image/jpeg",
        _ if bytes.starts_with(b"RIFF") && bytes.get(8..12) == Some(b"WEBP") => "image/webp",
        _ if base::text::decode(&bytes).is_ok_and(|text| text.contains("<svg")) => "image/svg+xml",
        _ => {
            return Err(failed(format!(
                "`logo`: {} is not a PNG, JPEG, WebP or SVG",
                path.display()
            )));
        }
    };
    Ok((media_type, bytes))
}

fn read_secret(path: &Path) -> Result<base::text::ZeroizingText> {
    if let Err(files::FileError::Exposed { .. }) = files::check_secret_permissions(path) {
        return Err(failed(format!(
            "every user on this machine can read {}",
            path.display()
        ))
        .remedy_is(files::remedy_for_mounted_secret(path).unwrap_or("chmod 600 the file")));
    }
    base::text::read(path)
        .map(|text| base::text::tidy_and_trim(&text))
        .map_err(|error| failed(format!("cannot read {}: {error}", path.display())))
}
