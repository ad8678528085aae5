//! `dta setup NAME --issuer URL`: writes the files that a login service's units expect.

use std::fs;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::text::Text;
use base::{Error, Exit, Result, files};
use cli_support::files::at;
use cli_support::{Kind, Site, VERIFIER};
use client::{Client, Source, Which};
use login::id_tokens::{Algorithm, IdTokenKey};
use login::settings::Origin;
use login_server::verifier::{Database, ThroughVerifier, database};
use toml::Value;

use super::console::{Console, expect_trust_in};
use super::outbound;
use crate::certificate::Handed;
use crate::questions::{ListenArgs, LoginArgs};
use client::failure;
use server_support::process::wait;

pub(crate) const DATABASE_PASSWORD: &str = "database.password";
pub(crate) const DATABASE_CA: &str = "database-ca.pem";
pub(crate) const ID_TOKEN_KEYS: [(&str, Algorithm); 2] = [
    ("id-token-rs256.pem", Algorithm::Rs256),
    ("id-token-es256.pem", Algorithm::Es256),
];

pub(crate) struct Login<'a> {
    pub(crate) issuer: &'a Origin,
    /// The login service's `customer.toml`.
    pub(crate) customer: &'a Path,
    pub(crate) console: Option<&'a Console<'a>>,
}

pub(crate) fn set_up(
    site: &Site,
    args: &LoginArgs,
    listener: &ListenArgs,
    login: &Login<'_>,
) -> Result {
    let Login {
        issuer,
        customer,
        console,
    } = *login;

    let portal = Portal::of(site, args, listener, issuer)?;
    let ca_file = listener.certificate.ca_file.as_deref();
    if let (Some(_), Some(given)) = (console, &portal.given) {
        expect_trust_in(given, ca_file)?;
    }

    let config = client::Config::load(customer).map_err(failure::config)?;
    let key = config
        .key
        .as_ref()
        .ok_or_else(|| failed(format!("{} names no `key_file`", customer.display())))?
        .to_pem()
        .map_err(failed)?;

    let mut texts = copy_of_customer(site, customer)?;
    let (file, keys) = verifier(site, args, issuer);
    texts.push((
        file,
        keys + &console.map(Console::verifier_tables).unwrap_or_default(),
    ));
    texts.extend(portal.texts.iter().cloned());
    if let Some(ca) = &args.database_ca_file {
        let text = files::read_text(ca, base::text::LONGEST_FILE)?;
        texts.push((site.etc(DATABASE_CA), text.to_string()));
    }

    // Running setup again must not fail over the line that an earlier release did not write.
    texts.retain(|(path, text)| {
        fs::read_to_string(path).ok() != Some(text.replace("require_proof = true\n", ""))
    });
    site.refuse_others(texts.iter().map(|(path, text)| (path, text.as_bytes())))?;

    // Do these before writing anything, since the database may be down and a D-TA sealed.
    if let Some(url) = &args.database {
        let password = args.database_password_file.clone();
        let ca = args.database_ca_file.clone();
        if database::has_a_login(&Database::new(url, password, ca))? && !site.has("verifier") {
            return Err(
                Error::new(Exit::Conflict, "this database has a login already")
                    .remedy_is("add this machine to it with --join, or name an empty database"),
            );
        }
    }

    login_server::verifier::Config::expect_people(&config)?;
    client::outbound::follow(&site.directory());
    let proxy = outbound::of_shell(&config);
    let share = fetch_server_share(site, config)?;

    make_directories(site)?;
    site.write_missing(&texts)?;
    outbound::pass_on(site, proxy, issuer)?;

    site.secret("customer.key", key.as_bytes(), VERIFIER)?;
    site.secret("server-share", share.as_bytes(), VERIFIER)?;
    for (file, algorithm) in ID_TOKEN_KEYS {
        site.secret(file, IdTokenKey::generate(algorithm).as_bytes(), VERIFIER)?;
    }
    if let Some(file) = &args.database_password_file {
        site.secret(
            DATABASE_PASSWORD,
            &files::read_secret(file, 1_024)?,
            VERIFIER,
        )?;
    }

    portal.certify(site, listener)?;
    database::set_up(&site.config("verifier"), false)?;
    console.map_or(Ok(()), |console| console.write(site, issuer, ca_file))
}

/// The server share of all these D-TAs, as its file has it.
pub(crate) fn fetch_server_share(site: &Site, config: client::Config) -> Result<Text> {
    let client = Client::new(config).map_err(failure::client)?;
    // This login may be running already.
    if let Some(login) = ThroughVerifier::of(&site.config("verifier"), &site.etc("customer.toml")) {
        client.keep_notes_in(std::sync::Arc::new(login));
    }

    let issued = wait(client.server_share(Which::Only, Source::All))?.map_err(failure::client)?;
    Ok(Text::new(hex::encode(issued.share.to_compressed())))
}

pub(crate) fn make_directories(site: &Site) -> Result {
    for directory in [site.usual_state(Kind::Login), site.folder(Kind::Login)] {
        site.private_directory(&directory, VERIFIER)?;
    }
    let sockets = site.sockets(Kind::Login);
    fs::create_dir_all(&sockets).map_err(at(&sockets))?;
    site.give(&sockets, VERIFIER)
}

/// The copies of `customer.toml` and its certificates to store next to `verifier.toml`.
fn copy_of_customer(site: &Site, path: &Path) -> Result<Vec<(PathBuf, String)>> {
    let read = |path: &Path| files::read_text(path, base::text::LONGEST_FILE);
    let mut table = base::text::parse(&read(path)?, str::parse::<toml::Table>).map_err(failed)?;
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
            *file = ca_file(number);
            texts.push((site.etc(file), text));
        }
    }

    texts.push((site.etc("customer.toml"), table.to_string()));
    Ok(texts)
}

/// The name of the copy of a D-TA's CA. The first D-TA has the number 1.
pub(crate) fn ca_file(number: usize) -> String {
    format!("dta-{number}-ca.pem")
}

fn verifier(site: &Site, args: &LoginArgs, issuer: &Origin) -> (PathBuf, String) {
    let mut keys = vec![("issuer", issuer.as_str().into())];
    let [of_sockets @ .., monitor] = own_keys(site);
    keys.extend(of_sockets);
    keys.extend([
        ("customer", "customer.toml".into()),
        ("server_share", "server-share".into()),
        (
            "id_token_keys",
            ID_TOKEN_KEYS.map(|(file, _)| file).to_vec().into(),
        ),
        ("require_proof", true.into()),
        monitor,
    ]);

    let database = [
        ("database.url", args.database.as_deref()),
        (
            "database.password_file",
            args.database_password_file
                .as_ref()
                .map(|_| DATABASE_PASSWORD),
        ),
        (
            "database.ca_file",
            args.database_ca_file.as_ref().map(|_| DATABASE_CA),
        ),
    ];
    keys.extend(
        database
            .into_iter()
            .filter_map(|(key, text)| Some((key, text?.into()))),
    );

    site.configuration("verifier", &keys)
}

/// The keys of `verifier.toml` that are about this machine.
pub(super) fn own_keys(site: &Site) -> [(&'static str, Value); 5] {
    let users = Vec::from_iter(site.is_system.then_some("dta-portal"));
    [
        ("portal_socket", socket(site, "verifier.sock")),
        ("portal_users", users.into()),
        ("operator_socket", socket(site, "operator.sock")),
        ("state_dir", path(&site.usual_state(Kind::Login))),
        monitor(site, 0),
    ]
}

/// This machine's portal, before anything is written.
pub(super) struct Portal {
    pub(super) texts: [(PathBuf, String); 2],
    /// The host name in the portal's certificate. `None` if it does not speak TLS.
    host: Option<String>,
    /// The chain and the key, unless setup makes them.
    given: Option<[Handed; 2]>,
}

impl Portal {
    pub(super) fn of(
        site: &Site,
        args: &LoginArgs,
        listener: &ListenArgs,
        issuer: &Origin,
    ) -> Result<Self> {
        let has_tls = issuer.is_https() && !args.behind_proxy;
        let given = if has_tls {
            listener.certificate(site, "dta-portal")?
        } else {
            if listener.is_guided {
                listener.certificate.expect_none("portal")?;
            } else {
                listener.certificate.warn_of_any();
            }
            None
        };

        let url = issuer.url();
        let listen = listener.listen(
            site,
            "portal",
            &format!(
                "{}:{}",
                url.host_str().unwrap_or_default(),
                url.port_or_known_default().unwrap_or_default()
            ),
        )?;
        if !has_tls && !listen.ip().is_loopback() {
            return Err(Error::new(
                Exit::Usage,
                "without TLS, --listen must be a loopback address",
            ));
        }

        let mut keys = vec![
            ("listen", listen.to_string().into()),
            ("verifier_socket", socket(site, "verifier.sock")),
            monitor(site, 1),
        ];
        if has_tls {
            let [chain, key] = super::tls_files(site, given.as_ref());
            keys.extend([("tls_cert", path(&chain)), ("tls_key", path(&key))]);
        }

        let mut proxies = Vec::from_iter(args.balancers.iter().map(ToString::to_string));
        if args.behind_proxy {
            proxies.extend(["127.0.0.1", "::1"].map(str::to_owned));
        }
        if !proxies.is_empty() {
            keys.extend([
                ("behind.proxies", proxies.into()),
                ("behind.header", "X-Forwarded-For".into()),
            ]);
        }

        Ok(Self {
            texts: [
                site.configuration("portal", &keys),
                super::socket_unit(site, "portal", listen),
            ],
            host: has_tls.then(|| issuer.host()),
            given,
        })
    }

    pub(super) fn certify(&self, site: &Site, listener: &ListenArgs) -> Result {
        let deliver = |host: &String| listener.deliver(site, self.given.as_ref(), ("portal", host));
        self.host.as_ref().map_or(Ok(()), deliver)
    }
}

pub(super) fn socket(site: &Site, name: &str) -> Value {
    path(&site.sockets(Kind::Login).join(name))
}

fn monitor(site: &Site, offset: u16) -> (&'static str, Value) {
    let port = site.monitor_port() + offset;
    ("monitor_listen", format!("127.0.0.1:{port}").into())
}

pub(super) fn path(path: &Path) -> Value {
    path.display().to_string().into()
}
