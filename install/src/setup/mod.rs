//! `dta setup`: writes the files that a D-TA's units expect. After an interruption, the same command finishes the work.

pub(crate) mod console;
pub(crate) mod join;
pub(crate) mod key_set;
pub(crate) mod login;
pub(crate) mod outbound;

use std::fs;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use base::Result;
use base::error::failed;
use ceremony::cli::SERVICE_USER;
use cli_support::files::at;
use cli_support::{Kind, Site};
use zeroize::Zeroizing;

use self::login::Login;
use super::certificate::Handed;
use super::doctor;
use super::questions::{Answers, DtaArgs, ListenArgs, SetupArgs};

pub fn setup(args: SetupArgs) -> Result {
    let site = |users: &[&str]| Site::new(&args.name, &args.place.root, users);
    match (&args.join, args.issuer.as_ref().zip(args.customer.as_ref())) {
        (Some(first), _) => join::join(&site(Kind::Login.users())?, &args, first)?,
        (None, Some((issuer, customer))) => {
            let login = Login {
                issuer,
                customer,
                console: None,
            };
            login::set_up(
                &site(Kind::Login.users())?,
                &args.login,
                &args.listener,
                &login,
            )?;
        }
        (None, None) => set_up_dta(&site(Kind::Dta.users())?, &args.dta, &args.listener)?,
    }

    doctor::report([doctor::examine(&Site::at(&args.name, &args.place.root))])
}

pub(crate) fn set_up_dta(site: &Site, args: &DtaArgs, listener: &ListenArgs) -> Result {
    let answers = args.answers(site, listener)?;
    let anchor = (args.anchor_dir.clone()).unwrap_or_else(|| site.usual_anchor());
    let texts = texts(site, &answers, &anchor);

    let pin_file = site.etc("pin");
    let pin = answers.pin.as_ref().map(|pin| (&pin_file, pin.as_bytes()));
    let wanted = texts
        .iter()
        .map(|(path, text)| (path, text.as_bytes()))
        .chain(pin);
    site.refuse_others(wanted)?;

    for path in [anchor, site.usual_state(Kind::Dta), site.folder(Kind::Dta)] {
        site.private_directory(&path, "dta-authority")?;
    }
    socket_directory(site)?;
    site.write_missing(&texts)?;

    match &answers.pin {
        // Root loads the module as this file's owner, so a ceremony meets what the service will meet.
        Some(pin) if !pin_file.exists() => {
            site.put(&pin_file, pin.as_bytes(), (SERVICE_USER, None), 0o600)?
        }
        Some(_) => {}
        None => software_token(site)?,
    }

    let host = answers.public_authority.host();
    listener.deliver(site, answers.certificate.as_ref(), ("proxy", &host))
}

/// Every non-secret file, with its text.
fn texts(site: &Site, answers: &Answers, anchor: &Path) -> Vec<(PathBuf, String)> {
    let path = |path: &Path| toml::Value::from(path.display().to_string());
    let socket = |name: &str| path(&site.sockets(Kind::Dta).join(name));
    let users = |name: &str| toml::Value::from(Vec::from_iter(site.is_system.then_some(name)));
    let port = site.monitor_port();
    let [monitor, proxy_monitor] = [port, port + 1].map(|port| format!("127.0.0.1:{port}"));
    let public = || ("public_authority", answers.public_authority.as_str().into());
    let [chain, key] = tls_files(site, answers.certificate.as_ref());

    let mut texts = vec![
        site.configuration(
            "hsm",
            &[
                ("module", path(&answers.module)),
                ("token_label", answers.token_label.as_str().into()),
                ("pin_file", "$CREDENTIALS_DIRECTORY/pin".into()),
                ("socket", socket("hsm.sock")),
                ("allow_users", users("dta-authority")),
            ],
        ),
        site.configuration(
            "authority",
            &[
                ("state_dir", path(&site.usual_state(Kind::Dta))),
                ("anchor_dir", path(anchor)),
                ("hsm_socket", socket("hsm.sock")),
                ("operator_socket", socket("operator.sock")),
                ("proxy_socket", socket("authority.sock")),
                ("proxy_users", users("dta-proxy")),
                public(),
                ("monitor_listen", monitor.as_str().into()),
            ],
        ),
        site.configuration(
            "proxy",
            &[
                ("listen", answers.listen.to_string().into()),
                public(),
                ("tls_cert", path(&chain)),
                ("tls_key", path(&key)),
                ("authority_socket", socket("authority.sock")),
                ("monitor_listen", proxy_monitor.into()),
            ],
        ),
        socket_unit(site, "proxy", answers.listen),
        site.drop_in(
            "authority",
            "socket",
            format!("[Socket]\nListenStream=\nListenStream={monitor}\n"),
        ),
        site.drop_in(
            "authority",
            "service",
            format!("[Service]\nReadWritePaths=\"{}\"\n", anchor.display()),
        ),
    ];

    if answers.pin.is_none() {
        let tokens = site.tokens();
        let conf = site.etc("softhsm2.conf");
        texts.push((
            site.etc("hsm.env"),
            format!("SOFTHSM2_CONF=\"{}\"\n", conf.display()),
        ));
        texts.push((
            conf,
            format!(
                "directories.tokendir = {}\nlog.level = ERROR\n",
                tokens.display()
            ),
        ));
    }

    texts
}

/// The drop-in that has a socket unit listen on `address`.
fn socket_unit(site: &Site, role: &str, address: SocketAddr) -> (PathBuf, String) {
    let listening = |on: String| format!("[Socket]\nListenStream=\nListenStream={on}\n");
    let (file, text) = site.drop_in(role, "socket", listening(address.to_string()));
    let is_written = fs::read_to_string(&file).is_ok_and(|found| found == text);
    if is_written || address.ip() != Ipv6Addr::UNSPECIFIED {
        return (file, text);
    }

    // On a host without IPv6, systemd refuses `[::]`, and takes a bare port to mean IPv4.
    (
        file,
        listening(address.port().to_string()) + "BindIPv6Only=both\n",
    )
}

/// Where a listener finds its chain and its key.
fn tls_files(site: &Site, given: Option<&[Handed; 2]>) -> [PathBuf; 2] {
    match given {
        Some(files) => files.each_ref().map(|file| file.place.clone()),
        None => [site.etc("tls.pem"), site.etc("tls.key")],
    }
}

/// Creates the socket directory the same way as the units do at each start.
pub(crate) fn socket_directory(site: &Site) -> Result {
    let path = site.sockets(Kind::Dta);
    fs::create_dir_all(&path).map_err(at(&path))?;
    if site.is_system {
        Command::new("install")
            .args(["-d", "-g", "dta", "-m", "1771"])
            .arg(&path)
            .status()
            .map_err(at(&path))?;
    }
    Ok(())
}

/// Creates a SoftHSM2 token with random PINs. The service's user owns the PIN file, so that ceremonies run by root load
/// SoftHSM2 as that user too.
pub(crate) fn software_token(site: &Site) -> Result {
    site.private_directory(&site.tokens(), "dta-hsm")?;
    for (file, user) in [("pin", "dta-hsm"), ("so-pin", "root")] {
        let mut random = Zeroizing::new([0; 16]);
        getrandom::fill(random.as_mut()).map_err(|error| failed(error.to_string()))?;
        site.secret(
            file,
            Zeroizing::new(hex::encode(random.as_slice())).as_bytes(),
            user,
        )?;
    }

    let so_pin = hsm::PinSource::File(site.etc("so-pin")).read()?;
    hsm::make_software_token(
        &std::env::current_exe().map_err(failed)?,
        &site.config("hsm"),
        &so_pin,
    )
    .map_err(base::Error::from)
}
