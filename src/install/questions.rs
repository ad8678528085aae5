//! Collects the inputs of a setup from flags or prompts. Nothing is written until all are known.

use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};

use base::error::conflict;
use base::{Result, files};
use ceremony::terminal::{Needed, console};
use login::settings::Origin;
use service::config::PublicAuthority;
use zeroize::Zeroizing;

use super::certificate::Handed;
use super::failed;
use super::site::Site;

/// Prepare this machine for a D-TA or a login service: configuration, directories, owners.
///
/// It prompts for anything that the flags do not set, overwrites nothing, and finishes by running `dta doctor`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta setup east --public-authority localhost:8443 --softhsm --self-signed\n  \
    dta setup login --issuer https://login.example --customer customer.toml --self-signed\n  \
    dta setup login --join copy-of-the-first --self-signed",
    group = clap::ArgGroup::new("login").conflicts_with_all(["public_authority", "softhsm", "module", "token_label", "pin_file", "anchor_dir"]),
    mut_arg("database", |flag| flag.requires("issuer")),
    mut_arg("balancers", |flag| flag.requires("login")),
    mut_arg("behind_proxy", |flag| flag.requires("login"))
)]
pub(crate) struct SetupArgs {
    /// The D-TA's name: 1 to 28 characters from a-z 0-9 -
    #[arg(value_parser = name)]
    pub(super) name: String,
    #[command(flatten)]
    pub(super) dta: DtaArgs,
    /// Set up a login service at this address, instead of a D-TA.
    #[arg(long, value_name = "URL", requires = "customer", group = "login")]
    pub(super) issuer: Option<Origin>,
    /// Its customer.toml, which names the D-TAs. It is copied, with its key.
    #[arg(long, value_name = "FILE", requires = "issuer")]
    pub(super) customer: Option<PathBuf>,
    /// Add this machine to a login service on PostgreSQL. DIR is a copy of /etc/dta/NAME from one of its machines.
    #[arg(long, value_name = "DIR", group = "login", conflicts_with_all = ["customer", "database"])]
    pub(super) join: Option<PathBuf>,
    #[command(flatten)]
    pub(super) login: LoginArgs,
    #[command(flatten)]
    pub(super) listener: ListenArgs,
    #[command(flatten)]
    pub(super) place: PlaceArgs,
}

/// What only a D-TA needs.
#[derive(Debug, clap::Args)]
pub(super) struct DtaArgs {
    /// HOST or HOST:PORT, as customers write it in their URL.
    #[arg(long, value_name = "HOST", value_parser = public_authority)]
    pub(super) public_authority: Option<PublicAuthority>,
    /// Create a SoftHSM2 token. For trials only: its keys are stored on this disk.
    #[arg(long, conflicts_with_all = ["module", "token_label", "pin_file"])]
    softhsm: bool,
    /// The PKCS#11 library of your HSM.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    module: Option<PathBuf>,
    /// The label of its token, which must already be initialised.
    #[arg(long, value_name = "LABEL", value_parser = label)]
    token_label: Option<String>,
    /// A file of mode 0600 with the token's user PIN. It is copied.
    #[arg(long, value_name = "FILE")]
    pin_file: Option<PathBuf>,
    /// A dedicated directory on another disk, for the last checkpoint; by default /var/lib/dta-anchor/NAME.
    #[arg(long, value_name = "DIR", value_parser = plain_path)]
    pub(super) anchor_dir: Option<PathBuf>,
}

/// What only a login needs.
#[derive(Debug, clap::Args)]
pub(super) struct LoginArgs {
    /// Keep its data in PostgreSQL, so that more machines can join: `postgres://USER@HOST[,HOST]/DATABASE`.
    #[arg(long, value_name = "URL")]
    pub(super) database: Option<String>,
    /// A file of mode 0600 with the database's password. It is copied.
    #[arg(long, value_name = "FILE", requires = "database", value_parser = existing)]
    pub(super) database_password_file: Option<PathBuf>,
    /// The certificate of the database's private CA. It is copied.
    #[arg(long, value_name = "FILE", requires = "database", value_parser = existing)]
    pub(super) database_ca_file: Option<PathBuf>,
    /// The address or network of a load balancer whose X-Forwarded-For the portal believes; repeat for several.
    #[arg(long = "balancer", value_name = "ADDRESS")]
    pub(super) balancers: Vec<wire::address::IpRange>,
    /// A reverse proxy on this machine terminates TLS for the login service, and forwards to --listen.
    #[arg(long, requires = "listen", conflicts_with_all = ["self_signed", "tls_cert"])]
    pub(super) behind_proxy: bool,
}

/// The public listener: a D-TA's proxy, or a login's portal.
#[derive(Debug, clap::Args)]
pub(super) struct ListenArgs {
    /// Where the service listens. By default it uses the public port, on all addresses unless the host is localhost.
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<SocketAddr>,
    /// Create a certificate from a new private CA, which customers put in `ca_file`.
    #[arg(long, conflicts_with_all = ["tls_cert", "tls_key"])]
    self_signed: bool,
    /// The certificate chain. Renewals are picked up, unless the command says that it has made a copy.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    tls_cert: Option<PathBuf>,
    /// Its private key.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    tls_key: Option<PathBuf>,
    /// A guided command copies a certificate that its service cannot read, and refuses an address that is in use. `dta
    /// setup` leaves both to the operator, since it may be repeated while the service runs.
    #[arg(skip)]
    pub(super) is_guided: bool,
}

#[derive(Debug, clap::Args)]
pub(super) struct PlaceArgs {
    /// Put everything under this directory, owned by you. Does not need root.
    #[arg(long, value_name = "DIR", default_value = "/", value_parser = plain_path)]
    pub(super) root: PathBuf,
    /// Print one JSON object.
    #[arg(long)]
    pub(super) json: bool,
}

pub(super) struct Answers {
    pub(super) public_authority: PublicAuthority,
    pub(super) listen: SocketAddr,
    pub(super) module: PathBuf,
    pub(super) token_label: String,
    /// `None` if setup creates a SoftHSM2 token.
    pub(super) pin: Option<Zeroizing<Vec<u8>>>,
    /// The chain and key, or `None` if setup creates them.
    pub(super) certificate: Option<[Handed; 2]>,
}

const HOST: Needed = Needed {
    what: "the public name",
    instead: "pass --public-authority",
};
const HSM: Needed = Needed {
    what: "an HSM",
    instead: "pass --softhsm, or --module, --token-label and --pin-file",
};
const CERTIFICATE: Needed = Needed {
    what: "a certificate",
    instead: "pass --self-signed, or --tls-cert and --tls-key",
};

impl PlaceArgs {
    pub(super) fn site(&self, name: &str, users: &[&str]) -> Result<Site> {
        Site::new(name, &self.root, self.json, users)
    }
}

impl DtaArgs {
    pub(super) fn has_any(&self) -> bool {
        let files = [&self.module, &self.pin_file, &self.anchor_dir];
        self.public_authority.is_some()
            || self.softhsm
            || self.token_label.is_some()
            || files.iter().any(|file| file.is_some())
    }

    pub(super) fn answers(&self, site: &Site, listener: &ListenArgs) -> Result<Answers> {
        let public_authority = ask(
            self.public_authority.clone(),
            "host name that customers call, with :PORT unless 443: ",
            HOST,
            public_authority,
        )?;
        let module = optional(
            self.softhsm,
            &self.module,
            "PKCS#11 library of the HSM (Enter: a SoftHSM2 token for a trial): ",
            HSM,
        )?;
        let (module, token_label, pin) = match module {
            Some(module) => (
                module,
                ask(self.token_label.clone(), "label of the token: ", HSM, label)?,
                Some(self.pin()?),
            ),
            None => {
                let module = hsm::harness::softhsm_module().map_err(|error| {
                    base::Error::from(error).remedy_is("apt-get install softhsm2")
                })?;
                (module, format!("dta-{}", site.name), None)
            }
        };
        let certificate = listener.certificate(site, "dta-proxy")?;
        let listen = listener.listen(public_authority.as_str())?;
        Ok(Answers {
            public_authority,
            listen,
            module,
            token_label,
            pin,
            certificate,
        })
    }

    /// Asks twice, because a wrong PIN costs one of the token's few tries.
    fn pin(&self) -> Result<Zeroizing<Vec<u8>>> {
        if let Some(file) = &self.pin_file {
            return Ok(files::read_secret(file, 1_024)?);
        }
        let pin = ceremony::terminal::screens::ask_token_pin("user PIN of the token: ", HSM)?;
        Ok(Zeroizing::new(pin.as_bytes().to_vec()))
    }
}

impl ListenArgs {
    /// The chain and key for the service that runs as `user`, or `None` if setup creates them.
    pub(super) fn certificate(
        &self,
        site: &Site,
        user: &'static str,
    ) -> Result<Option<[Handed; 2]>> {
        let certificate = match optional(
            self.self_signed,
            &self.tls_cert,
            "TLS certificate file (Enter: create one): ",
            CERTIFICATE,
        )? {
            Some(chain) => Some((
                chain,
                ask(
                    self.tls_key.clone(),
                    "its private key file: ",
                    CERTIFICATE,
                    existing,
                )?,
            )),
            None => None,
        };
        let hand =
            |file: &Path, copy| Handed::new(site, file, self.is_guided.then_some(copy), user);
        Ok(certificate
            .map(|(chain, key)| [hand(&chain, "fullchain.pem"), hand(&key, "privkey.pem")]))
    }

    pub(super) fn listen(&self, public: &str) -> Result<SocketAddr> {
        let address = self.listen.map_or_else(|| usual_address(public), Ok)?;
        if self.is_guided {
            expect_free(
                address,
                "stop what uses it, or choose another port in the public address",
            )?;
        }
        Ok(address)
    }
}

pub(super) fn expect_free(address: SocketAddr, remedy: &str) -> Result {
    match TcpListener::bind(address) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => {
            Err(conflict(format!("another program listens on {address}")).remedy_is(remedy))
        }
        _ => Ok(()),
    }
}

/// Returns the flag's value, or prompts until the answer is valid.
pub(super) fn ask<T>(
    given: Option<T>,
    prompt: &str,
    needed: Needed,
    parse: impl Fn(&str) -> Result<T, String>,
) -> Result<T> {
    if let Some(given) = given {
        return Ok(given);
    }
    loop {
        match parse(&console::ask_path(prompt, needed)?) {
            Ok(answer) => return Ok(answer),
            Err(why) => console::complain(&why, None),
        }
    }
}

/// Returns an optional file, from its flag or a prompt.
fn optional(
    none: bool,
    file: &Option<PathBuf>,
    prompt: &str,
    needed: Needed,
) -> Result<Option<PathBuf>> {
    let given = (none || file.is_some()).then(|| file.clone());
    ask(given, prompt, needed, |text| {
        (!text.is_empty()).then(|| existing(text)).transpose()
    })
}

pub(super) fn usual_address(public: &str) -> Result<SocketAddr> {
    let client::Endpoint { host, port, .. } =
        client::Endpoint::parse(&format!("https://{public}")).map_err(failed)?;
    let address = match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() || address.is_ipv6() => address,
        _ if host == "localhost" => [127, 0, 0, 1].into(),
        _ => [0; 4].into(),
    };
    Ok((address, port).into())
}

/// Restricts the name, because it is used in paths, unit names and a token's label.
pub(super) fn name(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_good =
        (1..=28).contains(&text.len()) && text.bytes().all(is_plain) && !text.starts_with('-');
    is_good
        .then(|| text.to_owned())
        .ok_or_else(|| "expected 1 to 28 characters from a-z 0-9 -, such as east".to_owned())
}

fn label(text: &str) -> Result<String, String> {
    (1..=32)
        .contains(&text.len())
        .then(|| text.to_owned())
        .ok_or_else(|| "a token's label must be 1 to 32 bytes long".to_owned())
}

fn public_authority(text: &str) -> Result<PublicAuthority, String> {
    text.to_owned().try_into()
}

pub(super) fn existing(text: &str) -> Result<PathBuf, String> {
    std::path::absolute(text)
        .ok()
        .filter(|_| Path::new(text).is_file())
        .ok_or_else(|| format!("there is no file {text:?}"))
}

/// Restricts the path, because it appears between quotes in unit files.
fn plain_path(text: &str) -> Result<PathBuf, String> {
    let path = std::path::absolute(text).map_err(|error| error.to_string())?;
    match path
        .to_string_lossy()
        .chars()
        .find(|c| c.is_control() || "\"\\%".contains(*c))
    {
        Some(bad) => Err(format!("systemd would misread {bad:?} in this path")),
        None => Ok(path),
    }
}
