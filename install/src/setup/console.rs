//! The files of a console that is set up together with its login.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::usage;
use cli_support::{Instance, ServerRole};
use login::settings::Origin;
use toml::Value;

use super::login::{path_value, socket_value};
use super::monitoring::MonitorArgs;
use crate::certificate::{
    CertificateRenewal, CertificateSource, ServiceFile, TlsListenerConfig, is_trusted,
    read_supplied_identity,
};
use crate::setup_args::{default_listen_address, ensure_address_free, existing_file};

pub(crate) const ADMINISTRATORS: &str = "admins";
const HELP_DESK: &str = "helpdesk";
const DEFAULT_URL: &str = "http://localhost:8444";
const USER: &str = "dta-console";

#[derive(Debug, clap::Args)]
pub(crate) struct ConsoleSetupArgs {
    /// The console's address. With https it needs a host name of its own, which only the help desk should reach
    /// [default: `http://localhost:8444`].
    #[arg(long, value_name = "URL")]
    console: Option<Origin>,
    /// Where the console listens [default: the port of --console].
    #[arg(long, value_name = "ADDRESS:PORT")]
    console_listen: Option<SocketAddr>,
    /// The console's certificate chain.
    #[arg(long, value_name = "FILE", value_parser = existing_file, requires = "console_key")]
    console_cert: Option<PathBuf>,
    /// The private key of the console's certificate.
    #[arg(long, value_name = "FILE", value_parser = existing_file, requires = "console_cert")]
    console_key: Option<PathBuf>,
}

impl ConsoleSetupArgs {
    /// For a console that is set up: applies the flags for its certificate, and refuses another address.
    pub(crate) fn apply(&self, instance: &Instance) -> Result<bool> {
        let url = self.console.as_ref().map(Origin::as_str);
        instance.ensure_setting("--console", url, ServerRole::Console, "url")?;
        instance.ensure_setting(
            "--console-listen",
            self.console_listen,
            ServerRole::Console,
            "listen",
        )?;

        let Some(chain) = &self.console_cert else {
            return Ok(false);
        };
        let Some(listener) = TlsListenerConfig::find(&instance.config_dir(), ServerRole::Console)
        else {
            let given = Some(chain.display());
            instance.ensure_setting("--console-cert", given, ServerRole::Console, "tls_cert")?;
            return Ok(false);
        };

        let renewal = CertificateRenewal {
            source: CertificateSource::Files(chain, self.console_key.as_deref()),
            ca_file: None,
            force: false,
        };
        renewal.apply(instance, &listener)
    }
}

/// Fails unless the console, which calls the portal, will trust the portal's chain.
pub(super) fn ensure_portal_trusted(
    [chain, key]: &[ServiceFile; 2],
    ca_file: Option<&Path>,
) -> Result {
    let read = read_supplied_identity([&chain.source, &key.source], ["--tls-cert", "--tls-key"])?;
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
pub(crate) struct ConsoleSetup<'a> {
    args: &'a ConsoleSetupArgs,
    url: Origin,
    listen: SocketAddr,
}

impl<'a> ConsoleSetup<'a> {
    pub(crate) fn new(args: &'a ConsoleSetupArgs, issuer: &Origin) -> Result<Self> {
        let url = &args
            .console
            .clone()
            .map_or_else(|| DEFAULT_URL.parse().map_err(usage), Ok)?;
        let listen = match args.console_listen {
            Some(listen) => listen,
            None => default_listen_address(url.authority())?,
        };

        // Cookies know no ports.
        if url == issuer || (url.is_https() && url.host() == issuer.host()) {
            return Err(
                usage("the console must not share the login service's host name")
                    .remedy_is("specify a different host name with --console"),
            );
        }

        if let Some((chain, key)) = args.console_cert.as_ref().zip(args.console_key.as_ref()) {
            read_supplied_identity([chain, key], ["--console-cert", "--console-key"])?;
        } else if !listen.ip().is_loopback() {
            return Err(usage("the console has no certificate").remedy_is(
                "pass --console-cert and --console-key. Behind a reverse proxy, set --console-listen to a loopback address instead",
            ));
        }

        if listen.port() < 1_024 {
            return Err(usage(format!(
                "the console may not listen on port {}",
                listen.port()
            ))
            .remedy_is("give --console or --console-listen a port above 1023"));
        }
        ensure_address_free(listen, "give the console another port with --console")?;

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

    pub(super) fn write(
        &self,
        instance: &Instance,
        issuer: &Origin,
        ca_file: Option<&Path>,
        monitor: &MonitorArgs,
    ) -> Result {
        let mut keys = vec![
            ("listen", self.listen.to_string().into()),
            ("url", self.url.as_str().into()),
            ("issuer", issuer.as_str().into()),
            ("verifier_socket", socket_value(instance, "console.sock")),
        ];
        keys.extend(monitor.settings(instance, ServerRole::Console));

        let ca_file = crate::certificate::recorded_ca(instance).or(ca_file.map(Path::to_owned));
        for (key, file, copy) in [
            ("tls_cert", &self.args.console_cert, "console.pem"),
            ("tls_key", &self.args.console_key, "console.key"),
            ("ca_file", &ca_file, "console-ca.pem"),
        ] {
            if let Some(file) = file {
                let file = ServiceFile::new(instance, file, (copy, true), USER)?;
                file.deliver(instance)?;
                keys.push((key, path_value(&file.destination)));
            }
        }

        instance.write_missing(&[instance.render_config(ServerRole::Console, &keys)])
    }
}
