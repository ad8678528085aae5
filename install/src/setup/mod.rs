//! `dta setup`: writes the files that a D-TA's units expect. After an interruption, the same command finishes the work.

pub(crate) mod console;
pub(crate) mod join;
pub(crate) mod key_set;
pub(crate) mod login;
pub(crate) mod monitoring;
pub(crate) mod outbound_proxy;

use std::fs;
use std::net::{Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::process::Command;

use base::Result;
use base::error::failed;
use ceremony::cli::SERVICE_USER;
use cli_support::instance_files::create_error;
use cli_support::{Instance, InstanceKind, ServerRole};
use zeroize::Zeroizing;

use self::login::{LoginSetup, path_value};
use self::monitoring::MonitorArgs;
use super::certificate::ServiceFile;
use super::remove::leftovers::{self, SetupCommand};
use super::setup_args::{DtaSetupArgs, DtaSetupInputs, ListenArgs, SetupArgs};
use super::{doctor, facts};
use crate::writing::write_private;

pub fn setup(args: SetupArgs) -> Result {
    let (kind, command) = match args.join.is_some() || args.issuer.is_some() {
        true => (InstanceKind::Login, SetupCommand::Login),
        false => (InstanceKind::Dta, SetupCommand::PlainDta),
    };
    let instance = Instance::new(&args.name, &args.place.root, kind.users())?;
    leftovers::ensure_none(&instance, command)?;

    match (&args.join, args.issuer.as_ref().zip(args.customer.as_ref())) {
        (Some(first), _) => join::join(&instance, &args, first)?,
        (None, Some((issuer, customer))) => {
            let login = LoginSetup {
                issuer,
                customer,
                console: None,
                allows_single_dta: args.single_dta,
            };
            login::set_up(&instance, &args.login, &args.listener, &login)?;
        }
        (None, None) => set_up_dta(&instance, &args.dta, &args.listener)?,
    }

    doctor::report([doctor::examine(&instance)])
}

pub(crate) fn set_up_dta(
    instance: &Instance,
    args: &DtaSetupArgs,
    listener: &ListenArgs,
) -> Result {
    let inputs = args.collect_inputs(instance, listener)?;
    let anchor = (args.anchor_dir.clone()).unwrap_or_else(|| instance.default_anchor_dir());
    let texts = config_files(instance, &inputs, &anchor, &listener.monitor);

    let pin_file = instance.etc("pin");
    let pin = inputs.pin.as_ref().map(|pin| (&pin_file, pin.as_bytes()));
    let wanted = texts
        .iter()
        .map(|(path, text)| (path, text.as_bytes()))
        .chain(pin);
    instance.ensure_same_or_absent(wanted)?;

    for path in [
        anchor,
        instance.default_state_dir(InstanceKind::Dta),
        instance.backup_folder(InstanceKind::Dta),
    ] {
        instance.create_private_directory(&path, "dta-authority")?;
    }
    create_socket_directory(instance)?;
    instance.write_missing(&texts)?;

    match &inputs.pin {
        // Root loads the module as this file's owner, so a ceremony meets what the service will meet.
        Some(pin) if !facts::exists(&pin_file)? => {
            write_private(instance, &pin_file, pin.as_bytes(), SERVICE_USER)?
        }
        Some(_) => {}
        None => create_software_token(instance)?,
    }

    let host = inputs.public_authority.host();
    listener.install_certificate(
        instance,
        inputs.certificate.as_ref(),
        ServerRole::Proxy,
        &host,
    )
}

/// The files of a D-TA whose operator has chosen nothing. A line that is in them is the same on every machine.
pub(crate) fn standard_files(instance: &Instance) -> Vec<(PathBuf, String)> {
    let inputs = DtaSetupInputs {
        public_authority: "unnamed.invalid"
            .to_owned()
            .try_into()
            .expect("a valid host name"),
        listen: (Ipv6Addr::UNSPECIFIED, 443).into(),
        module: PathBuf::new(),
        token_label: String::new(),
        pin: None,
        certificate: None,
    };
    // No anchor is standard. With the default in place of a second disk, a restore would accept a truncated log.
    config_files(instance, &inputs, Path::new(""), &MonitorArgs::default())
}

/// Every non-secret file, with its text.
fn config_files(
    instance: &Instance,
    inputs: &DtaSetupInputs,
    anchor: &Path,
    monitor_args: &MonitorArgs,
) -> Vec<(PathBuf, String)> {
    let socket = |name: &str| path_value(&instance.socket_dir(InstanceKind::Dta).join(name));
    let users = |name: &str| toml::Value::from(Vec::from_iter(instance.is_system.then_some(name)));
    let monitor = format!("127.0.0.1:{}", instance.monitor_port());
    let public = || ("public_authority", inputs.public_authority.as_str().into());
    let [chain, key] = tls_files(instance, inputs.certificate.as_ref());

    let mut proxy = vec![
        ("listen", inputs.listen.to_string().into()),
        public(),
        ("tls_cert", path_value(&chain)),
        ("tls_key", path_value(&key)),
        ("authority_socket", socket("authority.sock")),
    ];
    proxy.extend(monitor_args.settings(instance, ServerRole::Proxy));

    let mut texts = vec![
        instance.render_config(
            ServerRole::Hsm,
            &[
                ("module", path_value(&inputs.module)),
                ("token_label", inputs.token_label.as_str().into()),
                ("pin_file", "$CREDENTIALS_DIRECTORY/pin".into()),
                ("socket", socket("hsm.sock")),
                ("allow_users", users("dta-authority")),
            ],
        ),
        instance.render_config(
            ServerRole::Authority,
            &[
                (
                    "state_dir",
                    path_value(&instance.default_state_dir(InstanceKind::Dta)),
                ),
                ("anchor_dir", path_value(anchor)),
                ("hsm_socket", socket("hsm.sock")),
                ("operator_socket", socket("operator.sock")),
                ("proxy_socket", socket("authority.sock")),
                ("proxy_users", users("dta-proxy")),
                public(),
                ("monitor_listen", monitor.as_str().into()),
            ],
        ),
        instance.render_config(ServerRole::Proxy, &proxy),
        socket_unit(instance, ServerRole::Proxy, inputs.listen),
        instance.systemd_drop_in(
            ServerRole::Authority,
            "socket",
            format!("[Socket]\nListenStream=\nListenStream={monitor}\n"),
        ),
        instance.systemd_drop_in(
            ServerRole::Authority,
            "service",
            format!("[Service]\nReadWritePaths=\"{}\"\n", anchor.display()),
        ),
    ];

    if inputs.pin.is_none() {
        let tokens = instance.softhsm_dir();
        let conf = instance.etc("softhsm2.conf");
        texts.push((
            instance.etc("hsm.env"),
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
fn socket_unit(instance: &Instance, role: ServerRole, address: SocketAddr) -> (PathBuf, String) {
    let listening = |on: String| format!("[Socket]\nListenStream=\nListenStream={on}\n");
    let (file, text) = instance.systemd_drop_in(role, "socket", listening(address.to_string()));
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
fn tls_files(instance: &Instance, given: Option<&[ServiceFile; 2]>) -> [PathBuf; 2] {
    match given {
        Some(files) => files.each_ref().map(|file| file.destination.clone()),
        None => [instance.etc("tls.pem"), instance.etc("tls.key")],
    }
}

/// Creates the socket directory the same way as the units do at each start.
pub(crate) fn create_socket_directory(instance: &Instance) -> Result {
    let path = instance.socket_dir(InstanceKind::Dta);
    fs::create_dir_all(&path).map_err(create_error(&path))?;
    if instance.is_system {
        Command::new("install")
            .args(["-d", "-g", "dta", "-m", "1771"])
            .arg(&path)
            .status()
            .map_err(create_error(&path))?;
    }
    Ok(())
}

/// Creates a SoftHSM2 token with random PINs. The service's user owns the PIN file, so that ceremonies run by root load
/// SoftHSM2 as that user too.
pub(crate) fn create_software_token(instance: &Instance) -> Result {
    instance.create_private_directory(&instance.softhsm_dir(), "dta-hsm")?;
    for (file, user) in [("pin", "dta-hsm"), ("so-pin", "root")] {
        let mut random = Zeroizing::new([0; 16]);
        getrandom::fill(random.as_mut()).map_err(|error| failed(error.to_string()))?;
        instance.write_secret(
            file,
            Zeroizing::new(hex::encode(random.as_slice())).as_bytes(),
            user,
        )?;
    }

    let so_pin = hsm::HsmPinSource::File(instance.etc("so-pin")).read()?;
    hsm::create_software_token(
        &std::env::current_exe().map_err(failed)?,
        &instance.config_file(ServerRole::Hsm),
        &so_pin,
    )
    .map_err(base::Error::from)
}

#[cfg(test)]
mod tests;
