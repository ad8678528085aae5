//! Collects the inputs of a setup from flags or prompts. No configuration is written until all are known.

use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::path::{Path, PathBuf};

use base::error::{conflict, failed, usage};
use base::{ExitKind, Result, files};
use ceremony::cli::SERVICE_USER;
use cli_support::settings::ensure_same_file_content;
use cli_support::terminal_io::{self, RequiredInput};
use cli_support::{Instance, RootDirArgs, ServerRole, parse_instance_name, parse_unit_safe_path};
use hsm::HsmPin;
use login::settings::Origin;
use server_support::certificates::ConfiguredCertificate;
use server_support::config::PublicUrlAuthority;
use server_support::process::run_blocking;
use zeroize::Zeroizing;

use crate::certificate::{
    CertificateRenewal, CertificateSource, ServiceFile, TlsListenerConfig,
    ensure_issued_by_named_ca, generate_certificate, read_cas, read_supplied_identity, record_ca,
    recorded_ca,
};
use crate::facts;
use crate::hsm_library::{self, LibraryAccess};
use crate::setup::monitoring::MonitorArgs;
use crate::writing::write_private;

/// The flags of `dta setup` that only a D-TA takes.
const DTA_FLAGS: [&str; 8] = [
    "public_authority",
    "softhsm",
    "module",
    "token_label",
    "pin_file",
    "groups",
    "writable",
    "anchor_dir",
];

/// Prepare this machine for a D-TA or a login service: configuration, directories, owners.
///
/// It prompts for anything that the flags do not set, overwrites nothing, and finishes by running `dta doctor`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta setup east --public-authority localhost:8443 --softhsm --self-signed\n  \
    dta setup login --issuer https://login.example --customer customer.toml --self-signed\n  \
    dta setup login --join copy-of-the-first --self-signed",
    group = clap::ArgGroup::new("login").conflicts_with_all(DTA_FLAGS),
    mut_arg("database", |flag| flag.requires("issuer").conflicts_with_all(DTA_FLAGS)),
    mut_arg("database_password_file", |flag| flag.conflicts_with("join").conflicts_with_all(DTA_FLAGS)),
    mut_arg("database_ca_file", |flag| flag.conflicts_with("join").conflicts_with_all(DTA_FLAGS)),
    mut_arg("balancers", |flag| flag.requires("login")),
    mut_arg("behind_proxy", |flag| flag.requires("login"))
)]
pub struct SetupArgs {
    /// The D-TA's name: 1 to 28 characters from a-z 0-9 -
    #[arg(value_parser = parse_instance_name)]
    pub(crate) name: String,
    #[command(flatten)]
    pub(crate) dta: DtaSetupArgs,
    /// Set up a login service at this address, instead of a D-TA.
    #[arg(long, value_name = "URL", requires = "customer", group = "login")]
    pub(crate) issuer: Option<Origin>,
    /// The login service's customer.toml, which names the D-TAs. It is copied, with its key.
    #[arg(long, value_name = "FILE", requires = "issuer", conflicts_with_all = DTA_FLAGS)]
    pub(crate) customer: Option<PathBuf>,
    /// Allow a login service with one D-TA, whose operators can then impersonate every user.
    #[arg(long, requires = "issuer", conflicts_with = "join", conflicts_with_all = DTA_FLAGS)]
    pub(crate) single_dta: bool,
    /// Add this machine to a login service on PostgreSQL. DIR is a copy of /etc/dta/NAME from one of its machines.
    #[arg(long, value_name = "DIR", group = "login", conflicts_with_all = ["customer", "database"])]
    pub(crate) join: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) login: LoginSetupArgs,
    #[command(flatten)]
    pub(crate) listener: ListenArgs,
    #[command(flatten)]
    pub(crate) place: RootDirArgs,
}

/// What only a D-TA needs.
#[derive(Debug, clap::Args)]
pub(crate) struct DtaSetupArgs {
    /// HOST or HOST:PORT, as customers write it in their URL.
    #[arg(long, value_name = "HOST", value_parser = parse_public_authority)]
    pub(crate) public_authority: Option<PublicUrlAuthority>,
    /// Create a SoftHSM2 token. For trials only: its keys are stored on this disk.
    #[arg(long, conflicts_with_all = ["module", "token_label", "pin_file", "groups", "writable"])]
    softhsm: bool,
    /// The PKCS#11 library of your HSM.
    #[arg(long, value_name = "FILE", value_parser = parse_module)]
    module: Option<PathBuf>,
    /// The label of the HSM token, which must already be initialised.
    #[arg(long, value_name = "LABEL", value_parser = parse_token_label)]
    token_label: Option<String>,
    /// A file of mode 0600 with the token's user PIN. It is copied.
    #[arg(long, value_name = "FILE")]
    pin_file: Option<PathBuf>,
    #[command(flatten)]
    pub(crate) access: LibraryAccess,
    /// A dedicated directory on another disk, for the last checkpoint; by default /var/lib/dta-anchor/NAME.
    #[arg(long, value_name = "DIR", value_parser = parse_unit_safe_path)]
    pub(crate) anchor_dir: Option<PathBuf>,
}

/// What only a login service needs.
#[derive(Debug, clap::Args)]
pub(crate) struct LoginSetupArgs {
    /// Store the login service's data in PostgreSQL, so that more machines can join:
    /// `postgres://USER@HOST[,HOST]/DATABASE`.
    #[arg(long, value_name = "URL")]
    pub(crate) database: Option<String>,
    /// A file of mode 0600 with the database's password. It is copied.
    #[arg(long, value_name = "FILE", requires = "database", value_parser = existing_file)]
    pub(crate) database_password_file: Option<PathBuf>,
    /// The certificate of the database's private CA. It is copied.
    #[arg(long, value_name = "FILE", requires = "database", value_parser = existing_file)]
    pub(crate) database_ca_file: Option<PathBuf>,
    /// The address or network of a load balancer whose X-Forwarded-For the portal trusts; repeat for several.
    #[arg(long = "balancer", value_name = "ADDRESS")]
    pub(crate) balancers: Vec<wire::address::IpRange>,
    /// A reverse proxy on this machine terminates TLS for the login service, and forwards to --listen.
    #[arg(long, requires = "listen", conflicts_with_all = ["self_signed", "tls_cert"])]
    pub(crate) behind_proxy: bool,
}

/// The public listener: a D-TA's proxy, or a login service's portal.
#[derive(Debug, clap::Args)]
pub(crate) struct ListenArgs {
    /// Where the service listens. By default it uses the public port, on all IPv4 and IPv6 addresses unless the host is localhost.
    #[arg(long, value_name = "ADDRESS:PORT")]
    pub(crate) listen: Option<SocketAddr>,
    #[command(flatten)]
    pub(crate) certificate: CertificateArgs,
    #[command(flatten)]
    pub(crate) monitor: MonitorArgs,
    /// A guided command copies a certificate that its service cannot read, and refuses an address that is in use. `dta
    /// setup` leaves both to the operator, since it may be repeated while the service runs.
    #[arg(skip)]
    pub(crate) is_guided: bool,
}

#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CertificateArgs {
    /// Create a certificate from a new private CA, which customers put in `ca_file`.
    #[arg(long, conflicts_with_all = ["tls_cert", "tls_key", "ca_file"])]
    self_signed: bool,
    /// The certificate with its chain, in any order.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    tls_cert: Option<PathBuf>,
    /// The certificate's private key.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    pub(crate) tls_key: Option<PathBuf>,
    /// The certificate of the issuing CA, if it is a private CA. It is kept for customers, the console and `dta
    /// doctor`.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    pub(crate) ca_file: Option<PathBuf>,
}

pub(crate) struct DtaSetupInputs {
    pub(crate) public_authority: PublicUrlAuthority,
    pub(crate) listen: SocketAddr,
    pub(crate) module: PathBuf,
    pub(crate) token_label: String,
    /// `None` if setup creates a SoftHSM2 token.
    pub(crate) pin: Option<HsmPin>,
    /// The chain and key, or `None` if setup creates them.
    pub(crate) certificate: Option<[ServiceFile; 2]>,
}

const HOST: RequiredInput = RequiredInput {
    what: "the public name",
    remedy: "pass --public-authority",
};
const HSM: RequiredInput = RequiredInput {
    what: "an HSM",
    remedy: "pass --softhsm, or --module, --token-label and --pin-file",
};
const PIN: RequiredInput = RequiredInput {
    what: "the token's PIN",
    remedy: "pass --pin-file",
};
const CERTIFICATE: RequiredInput = RequiredInput {
    what: "a certificate",
    remedy: "pass --self-signed, or --tls-cert and --tls-key",
};

pub(crate) fn softhsm_module() -> Result<PathBuf> {
    hsm::harness::softhsm_module().map_err(|error| {
        base::Error::from(error)
            .remedy_is("apt-get install softhsm2, or on RHEL: dnf install softhsm")
    })
}

impl DtaSetupArgs {
    /// For a machine that is set up: applies each flag that can still take effect, and refuses any other that differs.
    pub(crate) fn apply(&self, instance: &Instance, is_initialised: bool) -> Result {
        let shown = |path: &Option<PathBuf>| path.as_ref().map(|it| it.display().to_string());
        instance.ensure_setting(
            "--anchor-dir",
            shown(&self.anchor_dir),
            ServerRole::Authority,
            "anchor_dir",
        )?;

        let has_own_token = facts::exists(&instance.etc("softhsm2.conf"))?;
        if self.softhsm && !has_own_token {
            return Err(conflict(
                "--softhsm can no longer be applied: this D-TA is set up with an HSM",
            )
            .remedy_is("omit the flag"));
        }

        let token = [
            ("--module", "module", shown(&self.module)),
            ("--token-label", "token_label", self.token_label.clone()),
        ];
        if is_initialised || has_own_token {
            for (flag, key, given) in token {
                instance.ensure_setting(flag, given, ServerRole::Hsm, key)?;
            }
            ensure_same_file_content("--pin-file", self.pin_file.as_deref(), &instance.etc("pin"))?;
            return self.access.grant(instance);
        }
        self.access.grant(instance)?;

        let given = token.into_iter().filter(|(.., given)| given.is_some());
        instance.update_settings(
            ServerRole::Hsm,
            &Vec::from_iter(given.map(|(_, key, given)| (key, given))),
        )?;

        if let Some(file) = &self.pin_file {
            let pin = read_pin(Some(file))?;
            write_private(instance, &instance.etc("pin"), pin.as_bytes(), SERVICE_USER)?;
        }
        Ok(())
    }

    pub(crate) fn collect_inputs(
        &self,
        instance: &Instance,
        listener: &ListenArgs,
    ) -> Result<DtaSetupInputs> {
        let names_a_token =
            self.token_label.is_some() || self.pin_file.is_some() || !self.access.is_empty();
        let module = match self.softhsm {
            true => None,
            false => {
                let otherwise = (!names_a_token).then_some("a SoftHSM2 token for a trial");
                let what = "PKCS#11 library of the HSM";
                file_or_prompt(&self.module, what, otherwise, HSM, parse_module)?
            }
        };

        let (module, token_label, pin) = match module {
            Some(module) => {
                let label = flag_or_prompt(
                    self.token_label.clone(),
                    "label of the token: ",
                    HSM,
                    parse_token_label,
                )?;

                // The HSM is the likeliest obstacle, so it is tried before the operator types anything else.
                self.access.grant(instance)?;
                if listener.is_guided {
                    hsm_library::ensure_usable(instance, &module, &label)?;
                }
                (module, label, Some(read_pin(self.pin_file.as_deref())?))
            }
            None => (softhsm_module()?, format!("dta-{}", instance.name), None),
        };

        let public_authority = flag_or_prompt(
            self.public_authority.clone(),
            "host name that customers call, with :PORT unless 443: ",
            HOST,
            parse_public_authority,
        )?;

        let certificate = listener.certificate(instance, ServerRole::Proxy)?;
        let listen =
            listener.listen_address(instance, ServerRole::Proxy, public_authority.as_str())?;
        Ok(DtaSetupInputs {
            public_authority,
            listen,
            module,
            token_label,
            pin,
            certificate,
        })
    }
}

/// The text for an instance's PIN file. A file's line end stays, so that a repeated set-up finds the same copy.
///
/// Without a file, asks twice, because a wrong PIN costs one of the token's few attempts.
pub(crate) fn read_pin(file: Option<&Path>) -> Result<HsmPin> {
    let Some(file) = file else {
        return Ok(terminal_io::ask_token_pin("user PIN of the token: ", PIN)?.into());
    };

    let bytes = files::read_secret(file, 1_024)?;
    let text = str::from_utf8(&bytes).map_err(|_| {
        failed(format!("the PIN file {} is not UTF-8", file.display()))
            .remedy_is("save it as UTF-8, with nothing but the PIN")
    })?;
    Ok(Zeroizing::new(text.to_owned()).into())
}

impl CertificateArgs {
    pub(crate) fn has_any(&self) -> bool {
        self.names_a_certificate() || self.ca_file.is_some()
    }

    fn names_a_certificate(&self) -> bool {
        self.self_signed || self.tls_cert.is_some() || self.tls_key.is_some()
    }

    /// Refuses the flags, for a service that has no certificate of its own.
    pub(crate) fn ensure_none(&self, role: ServerRole) -> Result {
        match self.names_a_certificate() {
            true => Err(usage(format!(
                "this {role} does not use TLS, so the flags for a certificate cannot take effect"
            ))
            .remedy_is("omit these flags")),
            false => Ok(()),
        }
    }

    /// Returns the flags, after prompting for those that are missing.
    pub(crate) fn prompt_for_missing(&self) -> Result<Self> {
        let ask = |given: &Option<PathBuf>, what: &str, otherwise: Option<&str>| {
            file_or_prompt(given, what, otherwise, CERTIFICATE, existing_file)
        };
        let mut all = self.clone();
        if !self.self_signed {
            let otherwise = (!self.has_any()).then_some("create one");
            all.tls_cert = ask(&self.tls_cert, "TLS certificate file", otherwise)?;
        }
        match all.tls_cert {
            Some(_) => all.tls_key = ask(&self.tls_key, "its private key file", None)?,
            None => all.self_signed = true,
        }
        Ok(all)
    }

    /// Gives a listener that is set up what these flags name, unless it has that already. Returns whether it has changed.
    pub(crate) fn renew(
        &self,
        instance: &Instance,
        listener: &TlsListenerConfig,
        force: bool,
    ) -> Result<bool> {
        if !self.has_any() {
            return Ok(false);
        }

        let chain = self.tls_cert.as_deref().unwrap_or(&listener.files[0]);
        let renewal = CertificateRenewal {
            source: match self.self_signed {
                true => CertificateSource::SelfSigned,
                false => CertificateSource::Files(chain, self.tls_key.as_deref()),
            },
            ca_file: self.ca_file.as_deref(),
            force,
        };
        renewal.apply(instance, listener)
    }
}

/// Refuses a flag for PostgreSQL that says something else than the files of a login service that is set up.
pub(crate) fn ensure_same_database(
    instance: &Instance,
    url: Option<&str>,
    password_file: Option<&Path>,
    ca_file: Option<&Path>,
) -> Result {
    instance.ensure_setting("--database", url, ServerRole::Verifier, "database.url")?;
    for (given, key) in [
        (password_file, "database.password_file"),
        (ca_file, "database.ca_file"),
    ] {
        let flag = format!("--{}", key.replace(['.', '_'], "-"));
        let copy = instance.resolved_path(ServerRole::Verifier, key)?;
        ensure_same_file_content(&flag, given, &copy.unwrap_or_else(|| instance.etc(key)))?;
    }
    Ok(())
}

impl LoginSetupArgs {
    /// For a login that is set up: refuses each flag that says something else than its files.
    pub(crate) fn ensure_matches_config(&self, instance: &Instance) -> Result {
        let password = self.database_password_file.as_deref();
        let ca = self.database_ca_file.as_deref();
        ensure_same_database(instance, self.database.as_deref(), password, ca)?;

        let key = "behind.proxies";
        instance.ensure_setting(
            "--behind-proxy",
            self.behind_proxy.then_some("127.0.0.1"),
            ServerRole::Portal,
            key,
        )?;
        (self.balancers.iter()).try_for_each(|one| {
            instance.ensure_setting("--balancer", Some(one), ServerRole::Portal, key)
        })
    }
}

impl ListenArgs {
    /// The chain and key for a server, or `None` if setup creates them.
    pub(crate) fn certificate(
        &self,
        instance: &Instance,
        role: ServerRole,
    ) -> Result<Option<[ServiceFile; 2]>> {
        let asked = self.certificate.prompt_for_missing()?;
        let Some((chain, key)) = asked.tls_cert.zip(asked.tls_key) else {
            return Ok(None);
        };

        let read = read_supplied_identity([&chain, &key], ["--tls-cert", "--tls-key"])?.chain;
        if let Some(file) = &asked.ca_file {
            let verified = ConfiguredCertificate::for_server(read, None, &read_cas(file)?);
            ensure_issued_by_named_ca(&verified).map_err(|it| it.with_exit(ExitKind::Usage))?;
        }

        let service_file = |file: &Path, copy| {
            ServiceFile::new(instance, file, (copy, self.is_guided), role.user())
        };
        Ok(Some([
            service_file(&chain, "fullchain.pem")?,
            service_file(&key, "privkey.pem")?,
        ]))
    }

    /// For a listener that is set up: applies the flags for its certificate and its monitors, and refuses another address. An instance
    /// that `is_in_use` keeps its CA. Returns whether anything has changed.
    pub(crate) fn apply(
        &self,
        instance: &Instance,
        role: ServerRole,
        is_in_use: bool,
    ) -> Result<bool> {
        instance.ensure_setting("--listen", self.listen, role, "listen")?;
        let is_renewed = match TlsListenerConfig::find(&instance.config_dir(), role) {
            Some(listener) => self.certificate.renew(instance, &listener, !is_in_use)?,
            None => self.certificate.ensure_none(role).map(|()| false)?,
        };
        Ok(self.monitor.apply(instance)? || is_renewed)
    }

    /// Gives the service the certificate that [`Self::certificate`] has returned, or one for `host`.
    pub(crate) fn install_certificate(
        &self,
        instance: &Instance,
        given: Option<&[ServiceFile; 2]>,
        role: ServerRole,
        host: &str,
    ) -> Result {
        let Some([chain, key]) = given else {
            if !facts::exists(&instance.etc("tls.pem"))? {
                generate_certificate(instance, host, role.user(), &instance.config_dir())?;
            }
            return Ok(());
        };

        chain.deliver(instance)?;
        key.deliver(instance)?;
        let ca_file = self.certificate.ca_file.as_deref();
        if let Some(file) = ca_file
            && recorded_ca(instance).is_none()
        {
            record_ca(instance, file)?;
        }

        // An earlier run may have copied other files.
        let renewal = CertificateRenewal {
            source: CertificateSource::Files(&chain.source, Some(&key.source)),
            ca_file,
            force: false,
        };
        let is_copied = chain.source != chain.destination || key.source != key.destination;
        match TlsListenerConfig::find(&instance.config_dir(), role) {
            Some(listener) if is_copied || ca_file.is_some() => {
                renewal.apply(instance, &listener).map(drop)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn listen_address(
        &self,
        instance: &Instance,
        role: ServerRole,
        public: &str,
    ) -> Result<SocketAddr> {
        let mut address = self
            .listen
            .map_or_else(|| default_listen_address(public), Ok)?;

        // Earlier releases chose IPv4 alone, and a repeated setup must agree with their files.
        let earlier = SocketAddr::from((Ipv4Addr::UNSPECIFIED, address.port()));
        if self.listen.is_none() && instance.setting(role, "listen")? == [earlier.to_string()] {
            address = earlier;
        }

        if self.is_guided {
            // A container binds `address` in its own network, so only the port that it publishes must be free here.
            match crate::ping::listener_address(role, address) {
                Some(Ok(published)) if published != address => ensure_address_free(
                    published,
                    "stop that program, or publish another port and put it into the public address",
                )?,
                _ => ensure_address_free(
                    address,
                    "stop that program, or choose another port in the public address",
                )?,
            }
        }
        Ok(address)
    }
}

pub(crate) fn ensure_address_free(address: SocketAddr, remedy: &str) -> Result {
    match run_blocking(async { server_support::tcp_listeners::bind(address).await.map(drop) })? {
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            Err(conflict(format!("another program listens on {address}")).remedy_is(remedy))
        }
        _ => Ok(()),
    }
}

/// Returns the flag's value, or prompts until the answer is valid.
pub(crate) fn flag_or_prompt<T>(
    given: Option<T>,
    prompt: &str,
    needed: RequiredInput,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T> {
    if let Some(given) = given {
        return Ok(given);
    }

    loop {
        match parse(&terminal_io::ask_path(prompt, needed)?) {
            Ok(answer) => return Ok(answer),
            Err(why) => terminal_io::print_error(&why, None),
        }
    }
}

/// Returns the flag's file, or prompts for `what`. If the prompt offers something `otherwise`, Enter gives `None`.
fn file_or_prompt(
    given: &Option<PathBuf>,
    what: &str,
    otherwise: Option<&str>,
    needed: RequiredInput,
    parse: fn(&str) -> Result<PathBuf, String>,
) -> Result<Option<PathBuf>> {
    let offer = otherwise.map(|it| format!(" (Enter: {it})"));
    let prompt = format!("{what}{}: ", offer.unwrap_or_default());
    flag_or_prompt(
        given.clone().map(Some),
        &prompt,
        needed,
        |text| match text {
            "" if otherwise.is_some() => Ok(None),
            _ => parse(text).map(Some),
        },
    )
}

pub(crate) fn default_listen_address(public: &str) -> Result<SocketAddr> {
    let client::Endpoint { host, port, .. } =
        client::Endpoint::parse(&format!("https://{public}")).map_err(failed)?;
    let address = match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() || address.is_ipv6() => address,
        _ if host == "localhost" => [127, 0, 0, 1].into(),
        Ok(_) => Ipv4Addr::UNSPECIFIED.into(),
        Err(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    Ok((address, port).into())
}

pub(crate) fn parse_token_label(text: &str) -> Result<String, String> {
    match text.len() {
        1..=32 => Ok(text.to_owned()),
        _ => Err("a token's label must be 1 to 32 bytes long".to_owned()),
    }
}

fn parse_public_authority(text: &str) -> Result<PublicUrlAuthority, String> {
    text.to_owned().try_into()
}

/// A PKCS#11 library: a file, or a bare name for the loader.
pub(crate) fn parse_module(text: &str) -> Result<PathBuf, String> {
    match hsm::module_setting(Path::new(text)) {
        // Any other text may be a secret that was typed at the wrong prompt, and the loader's error would show it.
        bare if bare.is_relative() && text.contains(".so") => Ok(bare),
        _ => existing_file(text),
    }
}

pub(crate) fn existing_file(text: &str) -> Result<PathBuf, String> {
    // The text may be a passphrase or a PIN that was typed at the wrong prompt, so no message repeats it.
    match std::fs::metadata(text) {
        Ok(found) if found.is_file() => std::path::absolute(text).map_err(|it| it.to_string()),
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => Err(error.to_string()),
        _ => Err("there is no such file".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_is_a_file_or_a_bare_name() {
        for bare in ["libvendor.so", "libvendor.so.2"] {
            assert_eq!(parse_module(bare).unwrap(), Path::new(bare));
        }
        assert!(parse_module("Cargo.toml").unwrap().is_absolute());
        for text in [
            "./libvendor.so",
            "/opt/none/libvendor.so",
            "581736",
            "src",
            "",
        ] {
            assert_eq!(parse_module(text).unwrap_err(), "there is no such file");
        }
    }

    #[test]
    fn a_pin_file_is_copied_as_it_is_unless_it_is_no_text() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |contents: &[u8]| {
            std::fs::write(&file, contents).unwrap();
            read_pin(Some(file.path()))
        };
        assert_eq!(read(b"1234\r\n").unwrap().as_bytes(), b"1234\r\n");

        let error = read(b"\xff\xfe1\x002\x00").unwrap_err();
        assert!(error.to_string().ends_with("is not UTF-8"), "{error}");
    }
}
