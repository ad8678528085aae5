//! The files of a console that is set up together with its login.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::usage;
use login::settings::Origin;
use service::listener;
use service::tls::Oldest;
use toml::Value;

use super::login::{path, socket};
use crate::install::certificate::{Handed, has_unknown_issuer};
use crate::install::questions::{existing, expect_free, usual_address};
use crate::install::site::Site;

pub(in crate::install) const ADMINISTRATORS: &str = "admins";
const HELP_DESK: &str = "helpdesk";
const USER: &str = "dta-console";

#[derive(Debug, clap::Args)]
pub(in crate::install) struct ConsoleArgs {
    /// The console's address. With https it needs a host name of its own, which only the help desk should reach.
    #[arg(long, value_name = "URL", default_value = "http://localhost:8444")]
    console: Origin,
    /// Where the console listens [default: the port of --console].
    #[arg(long, value_name = "ADDRESS:PORT")]
    console_listen: Option<SocketAddr>,
    /// The console's certificate chain.
    #[arg(long, value_name = "FILE", value_parser = existing, requires = "console_key")]
    console_cert: Option<PathBuf>,
    /// Its private key.
    #[arg(long, value_name = "FILE", value_parser = existing, requires = "console_cert")]
    console_key: Option<PathBuf>,
    /// The certificate of the CA of --tls-cert, if that is a private CA. The console needs it to call the login.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    ca_file: Option<PathBuf>,
}

/// A console that can work, before anything is written.
pub(in crate::install) struct Console<'a> {
    args: &'a ConsoleArgs,
    listen: SocketAddr,
}

impl<'a> Console<'a> {
    pub(in crate::install) fn of(args: &'a ConsoleArgs, issuer: &Origin) -> Result<Self> {
        let url = &args.console;
        let listen = match args.console_listen {
            Some(listen) => listen,
            None => usual_address(url.authority())?,
        };
        // Cookies know no ports.
        if url == issuer || (url.is_https() && url.host() == issuer.host()) {
            return Err(usage("the console must not share the login's host name")
                .remedy_is("name another with --console"));
        }
        if let Some((chain, key)) = args.console_cert.as_ref().zip(args.console_key.as_ref()) {
            listener::certificate(chain, key, Some(&url.host()), Oldest::Tls13)?;
        } else if !listen.ip().is_loopback() {
            return Err(usage("the console has no certificate").remedy_is(
                "pass --console-cert and --console-key, or a loopback address as --console-listen behind a reverse proxy",
            ));
        }
        if listen.port() < 1_024 {
            return Err(usage(format!(
                "the console may not listen on port {}",
                listen.port()
            ))
            .remedy_is("give --console or --console-listen a port above 1023"));
        }
        expect_free(listen, "give the console another port with --console")?;
        Ok(Self { args, listen })
    }

    /// The console calls the portal that has this certificate chain.
    pub(super) fn expect_trust_in(&self, chain: &Path) -> Result {
        if !has_unknown_issuer(chain, self.args.ca_file.as_deref())? {
            return Ok(());
        }
        let what = format!(
            "the console would not trust the issuer of {}",
            chain.display()
        );
        Err(usage(what).remedy_is(
            "pass a private CA's certificate with --ca-file, or the whole chain of a public CA as --tls-cert",
        ))
    }

    /// The end of `verifier.toml`.
    pub(super) fn verifier_tables(&self) -> String {
        let redirect = Value::from(format!("{}/", self.args.console.as_str()));
        format!(
            "help_desk.group = \"{HELP_DESK}\"\nhelp_desk.admin_group = \"{ADMINISTRATORS}\"\n\n\
             [[app]]\nid = \"console\"\nname = \"Console\"\npublic = true\nredirect = [{redirect}]\n\
             groups = [\"{HELP_DESK}\", \"{ADMINISTRATORS}\"]\n"
        )
    }

    pub(super) fn write(&self, site: &Site, issuer: &Origin) -> Result {
        let mut keys = vec![
            ("listen", self.listen.to_string().into()),
            ("url", self.args.console.as_str().into()),
            ("issuer", issuer.as_str().into()),
            ("verifier_socket", socket(site, "console.sock")),
        ];
        let own_ca = Some(site.etc("ca.pem")).filter(|file| file.exists());
        for (key, file, copy) in [
            ("tls_cert", &self.args.console_cert, "console.pem"),
            ("tls_key", &self.args.console_key, "console.key"),
            (
                "ca_file",
                &self.args.ca_file.clone().or(own_ca),
                "console-ca.pem",
            ),
        ] {
            if let Some(file) = file {
                let file = Handed::new(site, file, Some(copy), USER);
                file.deliver(site)?;
                keys.push((key, path(&file.place)));
            }
        }
        site.write_missing(&[site.configuration("console", &keys)])
    }
}
