//! Loads the keys and other files that `verifier.toml` names, and checks that they belong together.

use std::collections::BTreeSet;
use std::fmt::{self, Debug};
use std::path::{Path, PathBuf};
use std::time::Duration;

use base::error::failed;
use base::{Error, ExitKind, Result, files};
use client::{Client, DtaGroup, Suite};
use login::cluster_members::{VerifierDetails, digest};
use login::id_tokens::{IdTokenKey, IdTokenKeys, JwtAlgorithm};
use login::settings::{LoginMasterKey, LoginSettings, PreviousMasterKey};
use login::{DAY, HOUR, MINUTE, MacKey, Seconds};
use mpin::ServerShare;
use mpin::server::PermitPolicy;
use serde::Serialize;
use server_support::certificates::{certificates_to_pem, read_certificates};
use server_support::config_in_effect::ConfigInEffect;
use server_support::tls::PemFileSetting;
use wire::address::IpRange;
use zeroize::Zeroizing;

use super::{Config, HelpDeskConfig, PermitSetting, PostgresConfig, SIGNING_KEY, USUAL_IDLE_DAYS};
use crate::http_client::HttpUserAgent;
use crate::verifier::database::SEEN_DIR;
use crate::verifier::dta_logs::DtaCustomerAccount;
use crate::verifier::now;

/// Short, because a user or the start-up waits for each call to a D-TA.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_LOGO_LEN: u64 = 256 << 10;

/// A configuration with all its files loaded. A request keeps the one that it started with.
pub struct LoadedVerifierConfig {
    pub config: Config,
    /// The settings without the applications, which come from the registry in the database.
    pub(crate) settings: LoginSettings,
    /// The part of the heartbeat with the digests of the settings that must be the same on all machines.
    pub(in crate::verifier) digests: VerifierDetails,
    pub(in crate::verifier) server: Option<sql::PostgresConnectOptions>,
    pub(in crate::verifier) client: Client,
    pub(in crate::verifier) accounts: Vec<DtaCustomerAccount>,
    previous_client: Option<Client>,
    pub(in crate::verifier) miracl_client: Option<Client>,
    /// The HTTP client for calls to applications.
    pub(in crate::verifier) agent: HttpUserAgent,
    /// The logo's media type and content.
    pub(in crate::verifier) logo: Option<(&'static str, Vec<u8>)>,
    /// The file `customer`, which pins the D-TAs.
    pub(in crate::verifier) customer_file: ConfigInEffect,
}

impl LoadedVerifierConfig {
    pub fn read(path: &Path) -> Result<Self> {
        Self::new(Config::read(path)?)
    }

    pub(in crate::verifier) fn new(config: Config) -> Result<Self> {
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
            digests: VerifierDetails::default(),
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
    /// A verifier of 0.10.0 compares digests of `Debug` output, so each setting has that digest too.
    fn digest_settings(&self) -> VerifierDetails {
        macro_rules! keys {
            (own: $($own:ident)+; alike: $($alike:ident)+; alike by: $($key:ident = $value:expr,)+) => {{
                let Config { $($own: _,)+ $($alike,)+ $($key: _,)+ } = &self.config;
                [$((stringify!($alike), shown($alike)),)+ $((stringify!($key), shown(&$value)),)+]
            }};
        }
        fn shown(value: &(impl Serialize + Debug)) -> (String, String) {
            (digest(value), digest(&format!("{value:?}")))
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
        let networks = config.phone_networks.as_ref();

        let all = keys! {
            own: portal_socket portal_users operator_socket state_dir database monitor_listen monitor_callers app
                log_events;
            alike: issuer pin_digits permits session_idle_minutes session_hours refresh_days site_name help_contact words
                event_days verify_at mail_from third_factor mail_recovery mails_per_hour require_proof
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
                phone_networks = networks.map(|all| Vec::from_iter(all.iter().map(DigestedRange))),
        };

        let mut details = VerifierDetails::default();
        let signing_key = (SIGNING_KEY, shown(&settings.key_id()));
        for (key, (of_json, of_debug)) in all.into_iter().chain([signing_key]) {
            details.values.insert(key.to_owned(), of_json);
            details.settings.insert(key.to_owned(), of_debug);
        }

        // A verifier of 0.10.0 leaves the usual value out.
        if config.refresh_idle_days.get() == USUAL_IDLE_DAYS {
            details.settings.remove("refresh_idle_days");
        }
        details
    }

    /// Each master key that is not detached, with the client for its D-TAs.
    pub(in crate::verifier) fn masters(&self) -> Vec<(&LoginMasterKey, &Client)> {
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

    /// The client for the D-TAs of `pinned`, and the key that is derived from its signing key.
    fn connect(&self, pinned: PinnedCustomer<'_>) -> Result<(Client, LoginMasterKey, MacKey)> {
        let key = pinned
            .derive_key()?
            .ok_or_else(|| failed(format!("{}: `key_file` is not set", pinned.file.display())))?;

        let mut config = pinned.config;
        config.seen_dir = self.state_dir.join(SEEN_DIR);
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
        let is_over = now() >= until;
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

impl PostgresConfig {
    pub(in crate::verifier) fn server(&self) -> Result<sql::PostgresConnectOptions> {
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

fn read_logo(path: &Path) -> Result<(&'static str, Vec<u8>)> {
    let bytes = files::read(path, MAX_LOGO_LEN)?.to_vec();
    let media_type = match bytes[..] {
        [0x89, b'P', b'N', b'G', ..] => "image/png",
        [0xff, 0xd8, 0xff, ..] => "image/jpeg",
        _ if bytes.starts_with(b"RIFF") && bytes.get(8..12) == Some(b"WEBP") => "image/webp",
        _ if base::text::decode_lossy(&bytes).is_ok_and(|text| text.contains("<svg")) => {
            "image/svg+xml"
        }
        _ => {
            return Err(failed(format!(
                "`logo`: {} is not a PNG, JPEG, WebP or SVG",
                path.display()
            )));
        }
    };
    Ok((media_type, bytes))
}

/// An address range with the `Debug` output that a verifier of 0.10.0 compares.
#[derive(Serialize)]
struct DigestedRange<'a>(&'a IpRange);

impl Debug for DigestedRange<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let range = self.0.to_string();
        let (first, prefix) = range.split_once('/').ok_or(fmt::Error)?;
        write!(f, "IpRange {{ first: {first}, prefix: {prefix} }}")
    }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::verifier::testing::write_verifier_files;

    #[test]
    fn a_setting_has_the_digest_of_its_json_and_the_one_that_0_10_0_compares() {
        let directory = tempfile::tempdir().unwrap();
        let path = write_verifier_files(directory.path());
        let more = "phone_networks = ['192.0.2.0/24']\nhelp_desk = { group = 'desk' }\n";
        std::fs::write(&path, std::fs::read_to_string(&path).unwrap() + more).unwrap();
        let digests = LoadedVerifierConfig::read(&path).unwrap().digests;

        assert_eq!(digests.values["pin_digits"], digest(&6));
        assert_eq!(digests.values["phone_networks"], digest(&["192.0.2.0/24"]));

        assert_eq!(digests.settings.len(), 31);
        for (key, text) in [
            ("issuer", r#"Origin("https://login.invalid")"#),
            ("pin_digits", "UpTo(6)"),
            ("permits", "Required"),
            ("words", "Words({})"),
            (
                "phone_networks",
                "Some([IpRange { first: 192.0.2.0, prefix: 24 }])",
            ),
            (
                "help_desk",
                r#"Some(HelpDesk { group: "desk", application: "console", protected_groups: [], admin_group: None })"#,
            ),
        ] {
            assert_eq!(digests.settings[key], digest(&text), "{key}");
        }
    }
}
