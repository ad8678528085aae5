//! The files of a console that is set up together with its login.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::usage;
use cli_support::Site;
use login::settings::Origin;
use toml::Value;

use super::login::{path, socket};
use crate::certificate::{Handed, Listener, Renewal, Source, brought, is_trusted};
use crate::questions::{existing, expect_free, usual_address};

pub(crate) const ADMINISTRATORS: &str = "admins";
const HELP_DESK: &str = "helpdesk";
const USUAL_URL: &str = "http://localhost:8444";
const USER: &str = "dta-console";

#[derive(Debug, clap::Args)]
pub(crate) struct ConsoleArgs {
    /// The console's address. With https it needs a host name of its own, which only the help desk should reach
    /// [default: `http://localhost:8444`].
    #[arg(long, value_name = "URL")]
    console: Option<Origin>,
    /// Where the console listens [default: the port of --console].
    #[arg(long, value_name = "ADDRESS:PORT")]
    console_listen: Option<SocketAddr>,
    /// The console's certificate chain.
    #[arg(long, value_name = "FILE", value_parser = existing, requires = "console_key")]
    console_cert: Option<PathBuf>,
    /// Its private key.
    #[arg(long, value_name = "FILE", value_parser = existing, requires = "console_cert")]
    console_key: Option<PathBuf>,
}

impl ConsoleArgs {
    /// For a console that is set up: applies the flags for its certificate, and refuses another address.
    pub(crate) fn apply(&self, site: &Site) -> Result {
        let url = self.console.as_ref().map(Origin::as_str);
        site.expect_setting("--console", url, ("console", "url"))?;
        site.expect_setting(
            "--console-listen",
            self.console_listen,
            ("console", "listen"),
        )?;

        let Some(chain) = &self.console_cert else {
            return Ok(());
        };
        let Some(listener) = Listener::of(&site.directory(), "console") else {
            return site.expect_setting(
                "--console-cert",
                Some(chain.display()),
                ("console", "tls_cert"),
            );
        };

        let renewal = Renewal {
            source: Source::Files(chain, self.console_key.as_deref()),
            ca_file: None,
            force: false,
        };
        renewal.apply(site, &listener)
    }
}

/// Fails unless the console, which calls the portal, will trust the portal's chain.
pub(super) fn expect_trust_in([chain, key]: &[Handed; 2], ca_file: Option<&Path>) -> Result {
    let read = brought([&chain.source, &key.source], ["--tls-cert", "--tls-key"])?;
    if is_trusted(&read.chain, ca_file)? {
        return Ok(());
    }

    let what = format!(
        "the console would not trust the issuer of {}",
        chain.source.display()
    );
    Err(usage(what).remedy_is(
        "pass a private CA's certificate with --ca-file, or the whole chain of a public CA as --tls-cert",
    ))
}

/// A console's validated settings, before anything is written.
pub(crate) struct Console<'a> {
    args: &'a ConsoleArgs,
    url: Origin,
    listen: SocketAddr,
}

impl<'a> Console<'a> {
    pub(crate) fn of(args: &'a ConsoleArgs, issuer: &Origin) -> Result<Self> {
        let url = &args
            .console
            .clone()
            .map_or_else(|| USUAL_URL.parse().map_err(usage), Ok)?;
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
            brought([chain, key], ["--console-cert", "--console-key"])?;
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

        Ok(Self {
            args,
            url: url.clone(),
            listen,
        })
    }

    /// The end of `verifier.toml`.
    pub(super) fn verifier_tables(&self) -> String {
        let redirect = Value::from(format!("{}/", self.url.as_str()));
        format!(
            "help_desk.group = \"{HELP_DESK}\"\nhelp_desk.admin_group = \"{ADMINISTRATORS}\"\n\n\
             [[app]]\nid = \"console\"\nname = \"Console\"\npublic = true\nredirect = [{redirect}]\n\
             groups = [\"{HELP_DESK}\", \"{ADMINISTRATORS}\"]\n"
        )
    }

    pub(super) fn write(&self, site: &Site, issuer: &Origin, ca_file: Option<&Path>) -> Result {
        let port = site.monitor_ports().nth(1).unwrap_or_default();
        let mut keys = vec![
            ("listen", self.listen.to_string().into()),
            ("url", self.url.as_str().into()),
            ("issuer", issuer.as_str().into()),
            ("verifier_socket", socket(site, "console.sock")),
            ("monitor_listen", format!("127.0.0.1:{port}").into()),
        ];

        let ca_file = crate::certificate::recorded_ca(site).or(ca_file.map(Path::to_owned));
        for (key, file, copy) in [
            ("tls_cert", &self.args.console_cert, "console.pem"),
            ("tls_key", &self.args.console_key, "console.key"),
            ("ca_file", &ca_file, "console-ca.pem"),
        ] {
            if let Some(file) = file {
                let file = Handed::new(site, file, (copy, true), USER);
                file.deliver(site)?;
                keys.push((key, path(&file.place)));
            }
        }

        site.write_missing(&[site.configuration("console", &keys)])
    }
}
