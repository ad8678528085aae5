//! `dta certificate install`: checks a new certificate, gives it to the services whose host name it covers, and
//! confirms that they serve it.

use std::fs;
use std::path::{Path, PathBuf};

use base::error::{error_chain, failed, refused, usage};
use base::files;
use base::{Error, Result};
use clap::ValueEnum;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use cli_support::instance_files::{can_read, create_error, may_exist};
use cli_support::output::{is_json, print_json};
use cli_support::terminal_io::print_wrapped;
use cli_support::{Instance, InstanceArgs, ServerRole};
use rustls::pki_types::CertificateDer;
use server_support::certificates::{
    CertificateChain, ChainTrust, ConfiguredCertificate, RenewalRegression, certificates_to_pem,
};
use server_support::tls::{TlsError, TlsIdentity};

use super::{
    TlsListenerConfig, ensure_issued_by_named_ca, read_cas, read_supplied_identity, refusal,
    self_signed,
};
use crate::setup_args::existing_file;
use crate::steps;
use crate::writing::{write_private, write_public};

/// certbot tells its hooks by this variable where the renewed files are.
const CERTBOT_VARIABLE: &str = "RENEWED_LINEAGE";
const FLAGS: [&str; 2] = ["--tls-cert", "--tls-key"];

/// `dta certificate ...`
#[derive(Debug, clap::Subcommand)]
pub enum CertificateCommand {
    Install(CertificateInstallArgs),
}

/// Install a new TLS certificate for each proxy, portal and console on this machine whose host name it covers.
///
/// A service keeps its old certificate if its clients would refuse the new one; the other services are still renewed.
/// The command does not seal any D-TA, and only the console may restart. It needs no flags when run as certbot's
/// --deploy-hook.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta certificate install --tls-cert fullchain.pem --tls-key privkey.pem\n  \
    dta certificate install --instance east --self-signed --force")]
pub struct CertificateInstallArgs {
    /// The certificate with its chain, in any order.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    tls_cert: Option<PathBuf>,
    /// The certificate's private key [default: in the same file, or else the key in use].
    #[arg(long, value_name = "FILE", value_parser = existing_file, requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Generate a certificate for the proxy or the portal, from a new private CA.
    #[arg(long, conflicts_with_all = ["tls_cert", "tls_key", "ca_file"])]
    self_signed: bool,
    /// The private CA that callers trust. It is kept, so that `dta doctor` and later renewals check against it.
    #[arg(long, value_name = "FILE", value_parser = existing_file)]
    ca_file: Option<PathBuf>,
    /// Install the certificate even if it is from another CA, or expires sooner than the old one.
    #[arg(long)]
    force: bool,
    /// Install the certificate only for this service, even if it covers other services' host names.
    #[arg(long, value_name = "ROLE", value_parser = tls_role_parser())]
    only: Option<ServerRole>,
    #[command(flatten)]
    instance: InstanceArgs,
}

fn tls_role_parser() -> impl TypedValueParser<Value = ServerRole> {
    PossibleValuesParser::new(TlsListenerConfig::ROLES.map(ServerRole::name))
        .try_map(|name| ServerRole::from_str(&name, false))
}

pub fn run_certificate(CertificateCommand::Install(args): CertificateCommand) -> Result {
    let certbot_files = std::env::var_os(CERTBOT_VARIABLE)
        .map(|at| ["fullchain.pem", "privkey.pem"].map(|name| Path::new(&at).join(name)));
    let is_certbot = args.tls_cert.is_none() && !args.self_signed;
    let source = match (&args.tls_cert, &certbot_files) {
        _ if args.self_signed => CertificateSource::SelfSigned,
        (Some(chain), _) => CertificateSource::Files(chain, args.tls_key.as_deref()),
        (None, Some([chain, key])) => CertificateSource::Files(chain, Some(key)),
        (None, None) => {
            return Err(
                usage("no certificate was specified").remedy_is("pass --tls-cert and --tls-key")
            );
        }
    };

    let mut instances = Instance::all(&args.instance.root)?;
    let named = args.instance.name.as_ref();
    instances.retain(|it| it.is_named() && named.is_none_or(|name| *name == it.name));

    // A supplied certificate names its hosts. A generated one is for a single instance.
    if args.self_signed && instances.len() > 1 {
        instances = vec![args.instance.find_among("instance", |instance| {
            instances.iter().any(|one| one.name == instance.name)
        })?];
    }

    let mut chosen = Vec::new();
    let mut hosts = Vec::new();
    for instance in &instances {
        for listener in listeners_of(instance) {
            if args.only.is_some_and(|role| role != listener.role) {
                continue;
            }

            hosts.extend(listener.callers.host.clone());
            let is_meant = match (source, listener.host()) {
                (CertificateSource::SelfSigned, _) => listener.role != ServerRole::Console,
                (CertificateSource::Files(chain, _), Some(host)) => covers_host(chain, host)?,
                (CertificateSource::Files(..), None) => named.is_some(),
            };
            if is_meant {
                let users = [listener.role.user()];
                let writable = Instance::new(&instance.name, &instance.root, &users)?;
                chosen.push((writable, listener));
            }
        }
    }

    if chosen.is_empty() {
        let error = match hosts.is_empty() {
            true => refused("no such service with a certificate is set up on this machine")
                .remedy_is("run `dta doctor` to list the services on this machine"),
            false => refused(format!(
                "the certificate covers none of these names: {}",
                hosts.join(", ")
            ))
            .remedy_is("get a certificate that lists the host name as a subject alternative name"),
        };
        if !is_certbot || named.is_some() {
            return Err(error);
        }

        // certbot calls its hooks for every certificate of the machine.
        print_wrapped("note: ", &error.to_string());
    }

    let renewal = CertificateRenewal {
        source,
        ca_file: args.ca_file.as_deref(),
        force: args.force,
    };
    renew_each(&renewal, &chosen, is_certbot)
}

/// Warns of a service whose configuration cannot be read, because the certificate may be meant for it.
fn listeners_of(instance: &Instance) -> impl Iterator<Item = TlsListenerConfig> {
    TlsListenerConfig::ROLES.into_iter().filter_map(|role| {
        TlsListenerConfig::read(&instance.config_dir(), role).unwrap_or_else(|error| {
            let what = format!(
                "the certificate of the {role} of {} was not renewed: {}",
                instance.name,
                error_chain(&error)
            );
            cli_support::terminal_io::print_diagnostic("warning: ", &what);
            None
        })
    })
}

/// Renews each chosen listener. One service's refusal or failure does not stop the others.
fn renew_each(
    renewal: &CertificateRenewal<'_>,
    chosen: &[(Instance, TlsListenerConfig)],
    is_certbot: bool,
) -> Result {
    // All are checked first, because services may share their files.
    let mut checked = Vec::new();
    for (instance, listener) in chosen {
        checked.push(renewal.validate(instance, listener));
    }

    let mut done = Vec::new();
    let mut failures = Vec::new();
    for ((instance, listener), checked) in chosen.iter().zip(checked) {
        match checked.and_then(|one| one.install().map(|()| one.new.days_left())) {
            Ok(days) => done.push(
                serde_json::json!({ "name": instance.name, "role": listener.role.name(), "days_left": days }),
            ),
            Err(error) => failures.push((
                is_other_ca_error(&error),
                error.context(not_renewed_message(instance, listener)),
            )),
        }
    }

    // A wildcard also covers a service that has its certificate from elsewhere. certbot's renewal has not failed then.
    let is_meant_for_others = is_certbot && !done.is_empty();
    let fatal = failures
        .iter()
        .position(|(is_of_another_ca, _)| !(*is_of_another_ca && is_meant_for_others));
    let fatal = fatal.map(|at| failures.remove(at));

    for (_, error) in &failures {
        print_wrapped("note: ", &error_chain(error));
    }
    if is_json() && (fatal.is_none() || !done.is_empty()) {
        print_json(&serde_json::json!({ "installed": done }))?;
    }

    match fatal {
        Some((true, error)) if !done.is_empty() => Err(error.remedy_is(
            "if that service should keep its CA, select the other service with --instance or --only; if not, pass --force with --ca-file",
        )),
        Some((_, error)) => Err(error),
        None => Ok(()),
    }
}

fn is_other_ca_error(error: &Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(TlsError::Regression(RenewalRegression::OtherCa { .. }))
    )
}

fn not_renewed_message(instance: &Instance, listener: &TlsListenerConfig) -> String {
    format!(
        "the {} of {} keeps its certificate",
        listener.role, instance.name
    )
}

fn covers_host(path: &Path, host: &str) -> Result<bool> {
    let all = super::read_pem(FLAGS[0], path)?;
    let mut each = all.chunks(1).filter_map(CertificateChain::from_peer);
    Ok(each.any(|one| one.covers(host)))
}

#[derive(Clone, Copy)]
pub(crate) enum CertificateSource<'a> {
    /// A chain, and its key unless that is in the same file or is the one in use.
    Files(&'a Path, Option<&'a Path>),
    SelfSigned,
}

/// A certificate that an operator wants a listener to have.
pub(crate) struct CertificateRenewal<'a> {
    pub(crate) source: CertificateSource<'a>,
    pub(crate) ca_file: Option<&'a Path>,
    /// Whether the certificate may be from another CA, or expire sooner than the old one.
    pub(crate) force: bool,
}

/// A renewal that callers will accept.
struct ValidatedRenewal<'a> {
    instance: &'a Instance,
    listener: &'a TlsListenerConfig,
    identity: TlsIdentity,
    new: ConfiguredCertificate,
    /// Whether the listener is already configured with the operator's own files, and can read them.
    is_in_place: bool,
    /// The PEM of the CA to record.
    ca: Option<String>,
    /// Whether a running service takes the certificate only at an explicit reload.
    is_forced: bool,
    was_served: bool,
}

impl CertificateRenewal<'_> {
    /// Installs the certificate unless the listener already has it, so that a guided command can be run again. Returns
    /// whether it has.
    pub(crate) fn apply(&self, instance: &Instance, listener: &TlsListenerConfig) -> Result<bool> {
        let is_there = listener
            .configured_certificate()
            .is_ok_and(|old| match self.source {
                CertificateSource::SelfSigned => self_signed::is_generated(&old.chain),
                CertificateSource::Files(..) => self.read_identity(listener).is_ok_and(|new| {
                    (old.chain.certificates()).starts_with(&new.chain.certificates())
                }),
            });
        let has_the_ca = self
            .ca_file
            .is_none_or(|file| read_cas(file).ok() == listener.callers.cas().ok());
        if is_there && has_the_ca {
            return Ok(false);
        }

        let checked = self.validate(instance, listener);
        checked
            .map_err(|error| error.context(not_renewed_message(instance, listener)))?
            .install()?;
        Ok(true)
    }

    fn read_identity(&self, listener: &TlsListenerConfig) -> Result<TlsIdentity> {
        match self.source {
            CertificateSource::Files(chain, Some(key)) => {
                read_supplied_identity([chain, key], FLAGS)
            }
            CertificateSource::Files(chain, None) => read_supplied_identity([chain, chain], FLAGS)
                .or_else(|error| {
                    read_supplied_identity([chain, &listener.files[1]], FLAGS).map_err(|_| error)
                }),
            CertificateSource::SelfSigned => Err(failed("there is no certificate yet")),
        }
    }

    fn validate<'a>(
        &self,
        instance: &'a Instance,
        listener: &'a TlsListenerConfig,
    ) -> Result<ValidatedRenewal<'a>> {
        if let CertificateSource::SelfSigned = self.source {
            let directory = tempfile::tempdir_in(instance.config_dir()).map_err(failed)?;
            let host = listener.host().unwrap_or("localhost");
            let [chain, key, ca] = super::generate_certificate(
                instance,
                host,
                listener.role.user(),
                directory.path(),
            )?;
            let generated = CertificateRenewal {
                source: CertificateSource::Files(&chain, Some(&key)),
                ca_file: Some(&ca),
                force: self.force,
            };
            return generated.validate(instance, listener);
        }

        let identity = self.read_identity(listener)?;
        let cas = self.ca_file.map(read_cas).transpose()?;
        let mut is_in_place = matches!(self.source, CertificateSource::Files(chain, key)
            if [chain, key.unwrap_or(&listener.files[1])] == listener.files);
        for file in listener.files.iter().filter(|_| instance.is_system) {
            is_in_place = is_in_place && can_read(listener.role.user(), file)?;
        }

        // First, callers must accept the certificate under the CAs that they will trust from now on. No flag overrules
        // that.
        let trusted = cas.clone().map_or_else(|| listener.callers.cas(), Ok)?;
        let new =
            ConfiguredCertificate::for_server(identity.chain.clone(), listener.host(), &trusted);
        if let Some(fault) = new.fault() {
            return Err(refusal(RenewalRegression::Faulty(fault)));
        }
        if cas.is_some() {
            ensure_issued_by_named_ca(&new)?;
        }

        // Second, check it against what callers trust today.
        let served = listener.served_certificate().and_then(Result::ok);
        let was_served = served.is_some();
        let old = served.or_else(|| listener.configured_chain());
        match regression_for_callers(listener, &new, old.as_ref(), &trusted) {
            Some(worse) if worse.is_a_fault() || !self.force => Err(refusal(worse)),
            worse => Ok(ValidatedRenewal {
                instance,
                listener,
                identity,
                new,
                is_in_place,
                ca: cas.as_deref().map(certificates_to_pem),
                is_forced: worse.is_some(),
                was_served,
            }),
        }
    }
}

/// Why today's callers might refuse `new`, which was verified under the CAs that they will trust from now on.
fn regression_for_callers(
    listener: &TlsListenerConfig,
    new: &ConfiguredCertificate,
    old: Option<&ConfiguredCertificate>,
    trusted: &[CertificateDer<'static>],
) -> Option<RenewalRegression> {
    let callers = &listener.callers;
    let other_ca = |old: String| RenewalRegression::OtherCa {
        new: new.chain.anchor().to_owned(),
        old,
    };

    let worse = old.and_then(|old| new.regression_from(old));
    if may_exist(&callers.ca_file) {
        let is_refused = callers.validate(&new.chain).trust != ChainTrust::PrivateCa;
        return worse
            .or_else(|| is_refused.then(|| other_ca(callers.ca_file.display().to_string())));
    }

    // A CA that is named for the first time is today's if it verifies the old chain too.
    let is_foreign = |old: &&ConfiguredCertificate| {
        new.trust == ChainTrust::PrivateCa
            && old.fault().is_none()
            && old.chain.verified_path(Some(trusted)).is_none()
    };
    worse.or_else(|| Some(other_ca(old.filter(is_foreign)?.chain.anchor().to_owned())))
}

impl ValidatedRenewal<'_> {
    fn install(&self) -> Result {
        let instance = self.instance;
        let role = self.listener.role;
        let has_other_ca = self.update_recorded_ca()?;
        let has_moved = !self.is_in_place && self.write()?;

        let left = self.new.time_left();
        let mut is_due = self.was_served;
        // A running service finds new files by itself, but reads its configuration only at a reload.
        if has_moved || self.is_forced {
            is_due &= steps::reload(instance, role, self.was_served)?;
        }
        if role == ServerRole::Portal && has_other_ca && instance.has_role(ServerRole::Console) {
            let ca = super::recorded_ca(instance).map(|file| file.display().to_string());
            instance.update_settings(ServerRole::Console, &[("ca_file", ca)])?;
            steps::reload(instance, ServerRole::Console, self.was_served)?;
        }

        let is_served = || {
            let served = self.listener.served_certificate().and_then(Result::ok);
            served.is_some_and(|it| it.chain.certificates() == self.new.chain.certificates())
        };
        if is_due && !steps::wait_until(is_served) {
            let what =
                format!("the files are in place, but the {role} still serves its old certificate");
            return Err(failed(what).remedy_is(format!("run `dta doctor {}`", instance.name)));
        }

        let verb = if is_due { "serves" } else { "has" };
        print_wrapped(
            "",
            &format!(
                "The {role} of {} {verb} the new certificate, which has {left} left.",
                instance.name
            ),
        );

        if let Some(surplus) = self.new.unused_certificates_warning() {
            print_wrapped("note: ", &format!("the file {surplus}"));
        }
        if has_other_ca && self.new.trust == ChainTrust::Unknown {
            let old = self.listener.callers.ca_file.with_added_extension("old");
            let warning = format!(
                "no known CA verifies this chain, and callers who trust {} refuse it. If the chain is only missing \
                 the issuer's certificate, install the full chain, and pass that CA file with --ca-file.",
                old.display()
            );
            print_wrapped("warning: ", &warning);
        }

        if self.is_forced && has_other_ca {
            print_wrapped(
                "Next: ",
                match role {
                    ServerRole::Proxy => {
                        "customers must trust the new CA. For a login service, run `dta customer accept` again and \
                         have its operator pass the new answer file to `dta login change`."
                    }
                    _ => "browsers and applications must trust the new CA.",
                },
            );
        }

        Ok(())
    }

    /// Records the CA that callers now have to trust. Returns whether it has changed.
    fn update_recorded_ca(&self) -> Result<bool> {
        let file = self.listener.callers.ca_file.clone();
        match &self.ca {
            Some(pem) if fs::read_to_string(&file).is_ok_and(|old| old == *pem) => {
                return Ok(false);
            }
            Some(pem) => write_public(&file, pem)?,
            None if !files::exists(&file)? || self.new.trust == ChainTrust::PrivateCa => {
                return Ok(false);
            }
            None => {
                fs::rename(&file, file.with_added_extension("old")).map_err(create_error(&file))?
            }
        }
        Ok(true)
    }

    /// Replaces the instance's copies, or creates the first ones. Returns whether the configuration has changed.
    ///
    /// A listener takes the chain that fits its key. So while the key changes, the file has both chains, and a kill at any
    /// moment leaves files with which the service starts.
    fn write(&self) -> Result<bool> {
        let Self {
            instance, listener, ..
        } = self;
        let mut are_ours = true;
        for file in &listener.files {
            are_ours &= file.parent() == Some(&instance.config_dir())
                && !files::entry_at(file)?.is_some_and(|found| found.is_symlink());
        }
        let [chain_file, key_file] = match listener.role {
            _ if are_ours => listener.files.clone(),
            ServerRole::Console => ["console.pem", "console.key"].map(|name| instance.etc(name)),
            _ => ["fullchain.pem", "privkey.pem"].map(|name| instance.etc(name)),
        };

        let chain = certificates_to_pem(&self.new.chain.certificates());
        let key = self.identity.key_pem();
        let user = listener.role.user();
        let put_secret = |text: &str| write_private(instance, &key_file, text.as_bytes(), user);

        if chain_file == key_file {
            put_secret(&base::text::ZeroizingText::new(
                [chain.as_str(), &key].concat(),
            ))?;
        } else {
            let old = listener
                .configured_certificate()
                .map(|old| certificates_to_pem(&old.chain.certificates()));
            let both = chain.clone() + &old.unwrap_or_default();
            instance.write_file(&chain_file, both.as_bytes(), ("root", None), 0o644)?;
            put_secret(&key)?;
            instance.write_file(&chain_file, chain.as_bytes(), ("root", None), 0o644)?;
        }

        if [&chain_file, &key_file] == listener.files.each_ref() {
            return Ok(false);
        }

        let named = |file: &Path| Some(file.display().to_string());
        instance.update_settings(
            listener.role,
            &[
                ("tls_cert", named(&chain_file)),
                ("tls_key", named(&key_file)),
            ],
        )
    }
}
