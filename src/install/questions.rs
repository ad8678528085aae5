//! Collects the inputs of `dta setup` from flags or prompts. Nothing is written until all are known.

use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use ceremony::files;
use ceremony::room::{Needed, console};
use login::settings::Origin;
use zeroize::Zeroizing;

use super::failed;
use crate::ceremony_cli::hsm_error;
use crate::service::config::PublicAuthority;
use crate::term::CliResult;

/// Prepare this machine for a D-TA or a login service: configuration, directories, owners.
///
/// It asks for what the flags leave open, overwrites nothing, and ends with `dta doctor`.
#[derive(Debug, clap::Args)]
#[command(
    after_help = "Examples:\n  dta setup east --public-authority localhost:8443 --softhsm --self-signed\n  \
    dta setup login --issuer https://login.example --customer customer.toml --self-signed"
)]
pub(crate) struct SetupArgs {
    /// What the D-TA is called: 1 to 28 of a-z 0-9 -
    #[arg(value_parser = name)]
    pub(super) name: String,
    /// HOST or HOST:PORT, as customers write it in their URL.
    #[arg(long, value_name = "HOST", value_parser = public_authority)]
    public_authority: Option<PublicAuthority>,
    /// Set up a login service at this address, in place of a D-TA.
    #[arg(long, value_name = "URL", requires = "customer", conflicts_with_all = ["public_authority", "softhsm", "module", "token_label", "pin_file", "anchor_dir"])]
    pub(super) issuer: Option<Origin>,
    /// Its customer.toml, which names the D-TAs. It is copied, with its key.
    #[arg(long, value_name = "FILE", requires = "issuer")]
    pub(super) customer: Option<PathBuf>,
    /// A reverse proxy on this machine ends TLS for the login service, and calls it at --listen.
    #[arg(long, requires_all = ["issuer", "listen"], conflicts_with_all = ["self_signed", "tls_cert"])]
    pub(super) behind_proxy: bool,
    /// Where the proxy listens; by default at that port, on all addresses unless the host is localhost.
    #[arg(long, value_name = "ADDRESS:PORT")]
    listen: Option<SocketAddr>,
    /// Make a SoftHSM2 token. It is for trials: its keys lie on this disk.
    #[arg(long, conflicts_with_all = ["module", "token_label", "pin_file"])]
    softhsm: bool,
    /// The PKCS#11 library of your HSM.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    module: Option<PathBuf>,
    /// The label of its token, which is initialised already.
    #[arg(long, value_name = "LABEL", value_parser = label)]
    token_label: Option<String>,
    /// A file of mode 0600 with the token's user PIN. It is copied.
    #[arg(long, value_name = "FILE")]
    pin_file: Option<PathBuf>,
    /// Make a certificate of a CA of its own, which customers name in `ca_file`.
    #[arg(long, conflicts_with_all = ["tls_cert", "tls_key"])]
    self_signed: bool,
    /// The proxy's certificate chain. It stays where it is, so that a renewal there is taken.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    tls_cert: Option<PathBuf>,
    /// Its private key.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    tls_key: Option<PathBuf>,
    /// A directory of its own on another disk, for the last checkpoint; by default /var/lib/dta-anchor/NAME.
    #[arg(long, value_name = "DIR", value_parser = plain_path)]
    pub(super) anchor_dir: Option<PathBuf>,
    /// Put everything below this directory, owned by you. Needs no root.
    #[arg(long, value_name = "DIR", default_value = "/", value_parser = plain_path)]
    pub(super) root: PathBuf,
    /// Print the doctor's findings as one JSON object.
    #[arg(long)]
    pub(super) json: bool,
}

pub(super) struct Answers {
    pub(super) public_authority: PublicAuthority,
    pub(super) listen: SocketAddr,
    pub(super) module: PathBuf,
    pub(super) token_label: String,
    /// None where a SoftHSM2 token is to be made.
    pub(super) pin: Option<Zeroizing<Vec<u8>>>,
    /// Chain and key; none where they are to be made.
    pub(super) certificate: Option<(PathBuf, PathBuf)>,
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

impl SetupArgs {
    pub(super) fn answers(&self) -> CliResult<Answers> {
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
                    hsm_error(error).with_remedy(Some("apt-get install softhsm2"))
                })?;
                (module, format!("dta-{}", self.name), None)
            }
        };
        let certificate = self.certificate()?;
        let listen = self.listen(public_authority.as_str())?;
        Ok(Answers {
            public_authority,
            listen,
            module,
            token_label,
            pin,
            certificate,
        })
    }

    /// Chain and key; none where they are to be made.
    pub(super) fn certificate(&self) -> CliResult<Option<(PathBuf, PathBuf)>> {
        let certificate = match optional(
            self.self_signed,
            &self.tls_cert,
            "file of the TLS certificate (Enter: make one): ",
            CERTIFICATE,
        )? {
            Some(chain) => Some((
                chain,
                ask(
                    self.tls_key.clone(),
                    "file of its private key: ",
                    CERTIFICATE,
                    existing,
                )?,
            )),
            None => None,
        };
        Ok(certificate)
    }

    pub(super) fn listen(&self, public: &str) -> CliResult<SocketAddr> {
        self.listen.map_or_else(|| usual_address(public), Ok)
    }

    /// Typed twice, as a wrong one costs one of the token's few tries.
    fn pin(&self) -> CliResult<Zeroizing<Vec<u8>>> {
        if let Some(file) = &self.pin_file {
            return Ok(files::read_secret(file, 1_024)?);
        }
        let pin = ceremony::room::screens::ask_token_pin("user PIN of the token: ", HSM)?;
        Ok(Zeroizing::new(pin.as_bytes().to_vec()))
    }
}

/// What a flag gave. Without one it asks until the answer is good.
fn ask<T>(
    given: Option<T>,
    prompt: &str,
    needed: Needed,
    parse: impl Fn(&str) -> Result<T, String>,
) -> CliResult<T> {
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

/// A file, or none.
fn optional(
    none: bool,
    file: &Option<PathBuf>,
    prompt: &str,
    needed: Needed,
) -> CliResult<Option<PathBuf>> {
    let given = (none || file.is_some()).then(|| file.clone());
    ask(given, prompt, needed, |text| {
        (!text.is_empty()).then(|| existing(text)).transpose()
    })
}

fn usual_address(public: &str) -> CliResult<SocketAddr> {
    let client::Endpoint { host, port, .. } =
        client::Endpoint::parse(&format!("https://{public}")).map_err(failed)?;
    let address = match host.parse::<IpAddr>() {
        Ok(address) if address.is_loopback() || address.is_ipv6() => address,
        _ if host == "localhost" => [127, 0, 0, 1].into(),
        _ => [0; 4].into(),
    };
    Ok((address, port).into())
}

/// It is part of paths, of unit names and of a token's label.
fn name(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_good =
        (1..=28).contains(&text.len()) && text.bytes().all(is_plain) && !text.starts_with('-');
    is_good
        .then(|| text.to_owned())
        .ok_or_else(|| "expected 1 to 28 of a-z 0-9 -, such as east".to_owned())
}

fn label(text: &str) -> Result<String, String> {
    (1..=32)
        .contains(&text.len())
        .then(|| text.to_owned())
        .ok_or_else(|| "a token's label has 1 to 32 bytes".to_owned())
}

fn public_authority(text: &str) -> Result<PublicAuthority, String> {
    text.to_owned().try_into()
}

fn existing(text: &str) -> Result<PathBuf, String> {
    std::path::absolute(text)
        .ok()
        .filter(|_| Path::new(text).is_file())
        .ok_or_else(|| format!("there is no file {text:?}"))
}

/// It stands in unit files, between quotes.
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
