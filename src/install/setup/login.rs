//! `dta setup NAME --issuer URL`: writes the files that a login service's units expect.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::{Error, Exit, Result, files};
use client::{Client, Source, Which};
use login::id_tokens::{Algorithm, IdTokenKey};
use login::settings::Origin;
use login_server::verifier::database;
use toml::Value;
use zeroize::Zeroizing;

use super::{SetupArgs, Site, at, write_missing};
use crate::request::{failure, wait};

const VERIFIER: &str = "dta-verifier";
const ID_TOKEN_KEYS: [(&str, Algorithm); 2] = [
    ("id-token-rs256.pem", Algorithm::Rs256),
    ("id-token-es256.pem", Algorithm::Es256),
];

pub(super) fn set_up(site: &Site, args: &SetupArgs, issuer: &Origin, customer: &Path) -> Result {
    let has_tls = issuer.is_https() && !args.behind_proxy;
    let given = if has_tls { args.certificate()? } else { None };
    let certificate = has_tls.then(|| {
        given
            .clone()
            .unwrap_or_else(|| (site.etc("tls.pem"), site.etc("tls.key")))
    });
    let url = issuer.url();
    let listen = args.listen(&format!(
        "{}:{}",
        url.host_str().unwrap_or_default(),
        url.port_or_known_default().unwrap_or_default()
    ))?;
    if !has_tls && !listen.ip().is_loopback() {
        return Err(Error::new(
            Exit::Usage,
            "without TLS, --listen must be a loopback address",
        ));
    }
    let config = client::Config::load(customer).map_err(failure::config)?;
    let key = config
        .key
        .as_ref()
        .ok_or_else(|| failed(format!("{} names no `key_file`", customer.display())))?
        .to_pem()
        .map_err(failed)?;
    let mut texts = copy_of_customer(site, customer)?;
    texts.extend(configurations(
        site,
        issuer,
        listen,
        certificate,
        args.behind_proxy,
    ));
    // Running setup again must not fail over the line that an earlier release did not write.
    texts.retain(|(path, text)| {
        fs::read_to_string(path).ok() != Some(text.replace("require_proof = true\n", ""))
    });
    site.refuse_others(texts.iter().map(|(path, text)| (path, text.as_bytes())))?;
    // Do this before writing anything, since a D-TA may be sealed.
    let client = Client::new(config).map_err(failure::client)?;
    let share = wait(client.server_share(Which::Only, Source::All))?
        .map_err(failure::client)?
        .share;

    for parent in ["var/lib/dta-login", "var/backups/dta-login"] {
        site.private_directory(&site.place(parent), VERIFIER)?;
    }
    let sockets = site.place("run/dta-login");
    fs::create_dir_all(&sockets).map_err(at(&sockets))?;
    site.give(&sockets, VERIFIER)?;
    write_missing(&texts, args)?;
    site.secret("customer.key", key.as_bytes(), VERIFIER)?;
    site.secret(
        "server-share",
        Zeroizing::new(hex::encode(share.to_compressed())).as_bytes(),
        VERIFIER,
    )?;
    for (file, algorithm) in ID_TOKEN_KEYS {
        site.secret(file, IdTokenKey::generate(algorithm).as_bytes(), VERIFIER)?;
    }
    if has_tls && given.is_none() && !site.etc("tls.pem").exists() {
        site.certificate(&issuer.host(), "dta-portal")?;
    }
    database::set_up(&site.etc("verifier.toml"))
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
            *file = format!("dta-{number}-ca.pem");
            texts.push((site.etc(file), text));
        }
    }
    texts.push((site.etc("customer.toml"), table.to_string()));
    Ok(texts)
}

fn configurations(
    site: &Site,
    issuer: &Origin,
    listen: SocketAddr,
    certificate: Option<(PathBuf, PathBuf)>,
    is_behind: bool,
) -> [(PathBuf, String); 3] {
    let path = |path: PathBuf| Value::from(path.display().to_string());
    let socket = |name| path(site.place("run/dta-login").join(name));
    let monitor = |offset| {
        (
            "monitor_listen",
            format!("127.0.0.1:{}", site.monitor_port() + offset).into(),
        )
    };
    let verifier = [
        ("issuer", issuer.as_str().into()),
        ("portal_socket", socket("verifier.sock")),
        (
            "portal_users",
            Vec::from_iter(site.is_system.then_some("dta-portal")).into(),
        ),
        ("operator_socket", socket("operator.sock")),
        ("state_dir", path(site.place("var/lib/dta-login"))),
        ("customer", "customer.toml".into()),
        ("server_share", "server-share".into()),
        (
            "id_token_keys",
            ID_TOKEN_KEYS.map(|(file, _)| file).to_vec().into(),
        ),
        ("require_proof", true.into()),
        monitor(0),
    ];
    let mut portal = vec![
        ("listen", listen.to_string().into()),
        ("verifier_socket", socket("verifier.sock")),
        monitor(1),
    ];
    if let Some((chain, key)) = certificate {
        portal.extend([("tls_cert", path(chain)), ("tls_key", path(key))]);
    }
    if is_behind {
        portal.extend([
            ("behind.proxies", vec!["127.0.0.1", "::1"].into()),
            ("behind.header", "X-Forwarded-For".into()),
        ]);
    }
    [
        site.configuration("verifier", &verifier),
        site.configuration("portal", &portal),
        site.drop_in(
            "portal",
            "socket",
            format!("[Socket]\nListenStream=\nListenStream={listen}\n"),
        ),
    ]
}
