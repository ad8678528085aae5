//! `dta setup NAME --issuer URL`: writes the files that a login service's units expect.

use std::fs;
use std::path::{Path, PathBuf};

use base::error::{conflict, failed, usage};
use base::text::ZeroizingText;
use base::{Result, files};
use cli_support::instance_files::create_error;
use cli_support::{Instance, InstanceKind, ServerRole, VERIFIER_USER};
use client::{Client, DtaSelection, KeySelection};
use login::id_tokens::{IdTokenKey, JwtAlgorithm};
use login::settings::Origin;
use login_server::verifier::{CommandRequestRecorder, PostgresConfig, database};
use toml::Value;

use super::console::{ConsoleSetup, ensure_portal_trusted};
use super::outbound_proxy;
use crate::certificate::ServiceFile;
use crate::facts;
use crate::setup::monitoring::MonitorArgs;
use crate::setup_args::{ListenArgs, LoginSetupArgs};
use client::failure;
use server_support::process::run_blocking;

pub(crate) const DATABASE_PASSWORD: &str = "database.password";
pub(crate) const DATABASE_CA: &str = "database-ca.pem";
pub(crate) const ID_TOKEN_KEYS: [(&str, JwtAlgorithm); 2] = [
    ("id-token-rs256.pem", JwtAlgorithm::Rs256),
    ("id-token-es256.pem", JwtAlgorithm::Es256),
];

pub(crate) struct LoginSetup<'a> {
    pub(crate) issuer: &'a Origin,
    /// The login service's `customer.toml`.
    pub(crate) customer: &'a Path,
    pub(crate) console: Option<&'a ConsoleSetup<'a>>,
    /// Whether `--single-dta` is given.
    pub(crate) allows_single_dta: bool,
}

/// Refuses a login service with one D-TA, unless that `is_allowed`.
pub(crate) fn ensure_several_dtas(count: usize, is_allowed: bool) -> Result {
    if count > 1 || is_allowed {
        return Ok(());
    }
    Err(
        usage("with only one D-TA, its operators could impersonate every user")
            .remedy_is("use two or more D-TAs, or accept the risk with --single-dta"),
    )
}

pub(crate) fn set_up(
    instance: &Instance,
    args: &LoginSetupArgs,
    listener: &ListenArgs,
    login: &LoginSetup<'_>,
) -> Result {
    let LoginSetup {
        issuer,
        customer,
        console,
        allows_single_dta,
    } = *login;

    let behind = TrustedProxies::named_by(args);
    let portal = PortalSetup::new(instance, args, listener, issuer, behind)?;
    let ca_file = listener.certificate.ca_file.as_deref();
    if let (Some(_), Some(given)) = (console, &portal.supplied_certificate) {
        ensure_portal_trusted(given, ca_file)?;
    }

    let config = facts::pins(customer)?;
    let key = config
        .key
        .as_ref()
        .ok_or_else(|| failed(format!("{} does not set `key_file`", customer.display())))?
        .to_pem()
        .map_err(failed)?;

    let mut texts = customer_files(instance, customer)?;
    let (file, mut text) = verifier_config(instance, args, issuer, &listener.monitor);
    text.extend(console.map(ConsoleSetup::verifier_tables));
    texts.push((file, text));
    texts.extend(portal.texts.iter().cloned());
    if let Some(ca) = &args.database_ca_file {
        let text = files::read_text(ca, base::text::MAX_FILE_LEN)?;
        texts.push((instance.etc(DATABASE_CA), text.to_string()));
    }

    // Running setup again must not fail over the line that an earlier release did not write.
    texts.retain(|(path, text)| {
        fs::read_to_string(path).ok() != Some(text.replace("require_proof = true\n", ""))
    });
    instance.ensure_same_or_absent(texts.iter().map(|(path, text)| (path, text.as_bytes())))?;

    // Do these before writing anything, since the database may be down and a D-TA sealed.
    if let Some(url) = &args.database {
        let password = args.database_password_file.clone();
        let ca = args.database_ca_file.clone();
        if database::has_a_login(&PostgresConfig::new(url, password, ca))?
            && !instance.has_role(ServerRole::Verifier)
        {
            return Err(conflict(
                "this database already belongs to a login service",
            )
            .remedy_is(
                "add this machine to that login service with --join, or specify an empty database",
            ));
        }
    }

    login_server::verifier::Config::ensure_not_machine_customer(&config)?;
    ensure_several_dtas(config.dtas.len(), allows_single_dta)?;
    client::outbound::use_settings_in(&instance.config_dir());
    let proxy = outbound_proxy::from_shell(&config);
    let share = fetch_server_share(instance, config)?;

    create_directories(instance)?;
    instance.write_missing(&texts)?;
    outbound_proxy::write_settings(instance, proxy, issuer)?;

    instance.write_secret("customer.key", key.as_bytes(), VERIFIER_USER)?;
    instance.write_secret("server-share", share.as_bytes(), VERIFIER_USER)?;
    for (file, algorithm) in ID_TOKEN_KEYS {
        instance.write_secret(
            file,
            IdTokenKey::generate(algorithm).as_bytes(),
            VERIFIER_USER,
        )?;
    }
    if let Some(file) = &args.database_password_file {
        instance.write_secret(
            DATABASE_PASSWORD,
            &files::read_secret(file, 1_024)?,
            VERIFIER_USER,
        )?;
    }

    portal.install_certificate(instance, listener)?;
    database::set_up(&instance.config_file(ServerRole::Verifier), false)?;
    console.map_or(Ok(()), |console| {
        console.write(instance, issuer, ca_file, &listener.monitor)
    })
}

/// The server share of all these D-TAs, as its file has it.
pub(crate) fn fetch_server_share(
    instance: &Instance,
    config: client::Config,
) -> Result<ZeroizingText> {
    let client = Client::new(config).map_err(failure::from_client_error)?;
    // This login may be running already.
    if let Some(login) = CommandRequestRecorder::for_customer(
        &instance.config_file(ServerRole::Verifier),
        &instance.etc("customer.toml"),
    ) {
        client.keep_notes_in(std::sync::Arc::new(login));
    }

    let issued = run_blocking(client.server_share(KeySelection::Only, DtaSelection::All))?
        .map_err(failure::from_client_error)?;
    Ok(ZeroizingText::new(hex::encode(
        issued.share.to_compressed(),
    )))
}

pub(crate) fn create_directories(instance: &Instance) -> Result {
    for directory in [
        instance.default_state_dir(InstanceKind::Login),
        instance.backup_folder(InstanceKind::Login),
    ] {
        instance.create_private_directory(&directory, VERIFIER_USER)?;
    }
    let sockets = instance.socket_dir(InstanceKind::Login);
    fs::create_dir_all(&sockets).map_err(create_error(&sockets))?;
    instance.chown(&sockets, VERIFIER_USER)
}

/// The copies of `customer.toml` and its certificates to store next to `verifier.toml`.
fn customer_files(instance: &Instance, path: &Path) -> Result<Vec<(PathBuf, String)>> {
    let read = |path: &Path| files::read_text(path, base::text::MAX_FILE_LEN);
    let mut table = base::text::parse_or_tidy(&read(path)?, base::text::parse_toml::<toml::Table>)
        .map_err(failed)?;
    table.insert("key_file".to_owned(), "customer.key".into());

    let mut texts = Vec::new();
    for (dta, number) in table
        .get_mut("dta")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
        .zip(1..)
    {
        if let Some(Value::String(file)) = dta.get_mut("ca_file") {
            let text = read(&path.with_file_name("").join(&*file))?.to_string();
            *file = ca_file_name(number);
            texts.push((instance.etc(file), text));
        }
    }

    texts.push((instance.etc("customer.toml"), table.to_string()));
    Ok(texts)
}

/// The name of the copy of a D-TA's CA. The first D-TA has the number 1.
pub(crate) fn ca_file_name(number: usize) -> String {
    format!("dta-{number}-ca.pem")
}

fn verifier_config(
    instance: &Instance,
    args: &LoginSetupArgs,
    issuer: &Origin,
    monitor: &MonitorArgs,
) -> (PathBuf, String) {
    let mut keys = vec![("issuer", issuer.as_str().into())];
    keys.extend(machine_settings(instance));
    keys.extend([
        ("customer", "customer.toml".into()),
        ("server_share", "server-share".into()),
        (
            "id_token_keys",
            ID_TOKEN_KEYS.map(|(file, _)| file).to_vec().into(),
        ),
        ("require_proof", true.into()),
    ]);
    keys.extend(monitor.settings(instance, ServerRole::Verifier));

    if let Some(url) = &args.database {
        keys.push(("database.url", url.as_str().into()));
    }
    if args.database_password_file.is_some() {
        keys.push(("database.password_file", DATABASE_PASSWORD.into()));
    }
    if args.database_ca_file.is_some() {
        keys.push(("database.ca_file", DATABASE_CA.into()));
    }

    instance.render_config(ServerRole::Verifier, &keys)
}

/// The keys of `verifier.toml` that name this machine's paths and users.
pub(super) fn machine_settings(instance: &Instance) -> [(&'static str, Value); 4] {
    let users = Vec::from_iter(instance.is_system.then_some("dta-portal"));
    [
        ("portal_socket", socket_value(instance, "verifier.sock")),
        ("portal_users", users.into()),
        ("operator_socket", socket_value(instance, "operator.sock")),
        (
            "state_dir",
            path_value(&instance.default_state_dir(InstanceKind::Login)),
        ),
    ]
}

/// The portal's setting `behind`.
pub(super) struct TrustedProxies {
    pub(super) proxies: Vec<String>,
    pub(super) header: String,
}

impl TrustedProxies {
    pub(super) fn named_by(args: &LoginSetupArgs) -> Self {
        Self {
            proxies: Vec::from_iter(args.balancers.iter().map(ToString::to_string)),
            header: "X-Forwarded-For".to_owned(),
        }
    }
}

/// This machine's portal, before anything is written.
pub(super) struct PortalSetup {
    pub(super) texts: [(PathBuf, String); 2],
    /// The host name in the portal's certificate. `None` if it does not speak TLS.
    host: Option<String>,
    /// The chain and the key, unless setup makes them.
    supplied_certificate: Option<[ServiceFile; 2]>,
}

impl PortalSetup {
    pub(super) fn new(
        instance: &Instance,
        args: &LoginSetupArgs,
        listener: &ListenArgs,
        issuer: &Origin,
        mut behind: TrustedProxies,
    ) -> Result<Self> {
        let has_tls = issuer.is_https() && !args.behind_proxy;
        let given = if has_tls {
            listener.certificate(instance, ServerRole::Portal)?
        } else {
            listener.certificate.ensure_none(ServerRole::Portal)?;
            None
        };

        let url = issuer.url();
        let host = url.host_str().unwrap_or_default();
        let port = url.port_or_known_default().unwrap_or_default();
        let listen =
            listener.listen_address(instance, ServerRole::Portal, &format!("{host}:{port}"))?;
        if !has_tls && !listen.ip().is_loopback() {
            return Err(usage("without TLS, --listen must be a loopback address"));
        }

        let mut keys = vec![
            ("listen", listen.to_string().into()),
            ("verifier_socket", socket_value(instance, "verifier.sock")),
        ];
        keys.extend(listener.monitor.settings(instance, ServerRole::Portal));
        if has_tls {
            let [chain, key] = super::tls_files(instance, given.as_ref());
            keys.extend([
                ("tls_cert", path_value(&chain)),
                ("tls_key", path_value(&key)),
            ]);
        }

        for loopback in ["127.0.0.1", "::1"].map(str::to_owned) {
            if args.behind_proxy && !behind.proxies.contains(&loopback) {
                behind.proxies.push(loopback);
            }
        }
        if !behind.proxies.is_empty() {
            keys.extend([
                ("behind.proxies", behind.proxies.into()),
                ("behind.header", behind.header.into()),
            ]);
        }

        Ok(Self {
            texts: [
                instance.render_config(ServerRole::Portal, &keys),
                super::socket_unit(instance, ServerRole::Portal, listen),
            ],
            host: has_tls.then(|| issuer.host()),
            supplied_certificate: given,
        })
    }

    pub(super) fn install_certificate(&self, instance: &Instance, listener: &ListenArgs) -> Result {
        let Some(host) = &self.host else {
            return Ok(());
        };
        let given = self.supplied_certificate.as_ref();
        listener.install_certificate(instance, given, ServerRole::Portal, host)
    }
}

pub(super) fn socket_value(instance: &Instance, name: &str) -> Value {
    path_value(&instance.socket_dir(InstanceKind::Login).join(name))
}

pub(super) fn path_value(path: &Path) -> Value {
    path.display().to_string().into()
}
