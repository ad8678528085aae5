//! `dta certificate install`: checks a new certificate, gives it to the services whose host name it covers, and
//! confirms that they serve it.

use std::fs;
use std::path::{Path, PathBuf};

use base::error::{causes, failed, refused, usage};
use base::files::{self, Privacy};
use base::{Error, Result};
use cli_support::console::print_wrapped;
use cli_support::files::{at, can_read};
use cli_support::output::{is_json, print_json};
use cli_support::{Site, SiteArgs};
use rustls::pki_types::CertificateDer;
use server_support::certificates::{Certificate, Chain, Trust, Worse, pem_of, read_certificates};
use server_support::tls::{Identity, Pem, TlsError};

use super::{Listener, brought, expect_under_named_ca, own, read_cas, refusal};
use crate::questions::existing;
use crate::steps;

/// certbot tells its hooks by this variable where the renewed files are.
const CERTBOT: &str = "RENEWED_LINEAGE";
const FLAGS: [&str; 2] = ["--tls-cert", "--tls-key"];

/// `dta certificate ...`
#[derive(Debug, clap::Subcommand)]
pub enum CertificateCommand {
    Install(InstallArgs),
}

/// Give a new certificate to each proxy, portal and console on this machine whose host name it has.
///
/// A service keeps its certificate if its callers would refuse the new one, and the others are renewed all the same. No
/// D-TA is sealed, and only the console may restart. As certbot's --deploy-hook it needs no flags.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    dta certificate install --tls-cert fullchain.pem --tls-key privkey.pem\n  \
    dta certificate install --site east --self-signed --force", arg = cli_support::name_argument("").hide(true))]
pub struct InstallArgs {
    /// The certificate with its chain, in any order.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    tls_cert: Option<PathBuf>,
    /// Its private key [default: in the same file, or else the key in use].
    #[arg(long, value_name = "FILE", value_parser = existing, requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Make a certificate for the proxy or the portal, from a new private CA.
    #[arg(long, conflicts_with_all = ["tls_cert", "ca_file"])]
    self_signed: bool,
    /// The private CA that callers trust. It is kept, so that the doctor and later renewals check against it.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    ca_file: Option<PathBuf>,
    /// Install it even if it is from another CA, or ends sooner than the old one.
    #[arg(long)]
    force: bool,
    /// Give it only to this service, although it has the host names of others too.
    #[arg(long, value_name = "ROLE", value_parser = ["proxy", "portal", "console"])]
    only: Option<String>,
    #[command(flatten)]
    site: SiteArgs,
}

pub fn run_certificate(CertificateCommand::Install(args): CertificateCommand) -> Result {
    let of_certbot = std::env::var_os(CERTBOT).map(PathBuf::from);
    let (chain, key) = match (&args.tls_cert, of_certbot) {
        _ if args.self_signed => (None, None),
        (Some(chain), _) => (Some(chain.clone()), args.tls_key.clone()),
        (None, Some(at)) => (Some(at.join("fullchain.pem")), Some(at.join("privkey.pem"))),
        (None, None) => {
            return Err(usage("no certificate is named").remedy_is("pass --tls-cert and --tls-key"));
        }
    };

    let mut sites = Site::all(&args.site.root);
    sites.retain(|site| {
        site.is_named()
            && args
                .site
                .name
                .as_ref()
                .is_none_or(|name| *name == site.name)
    });

    // A supplied certificate names its hosts. A generated one is for a single instance.
    if args.self_signed && sites.len() > 1 {
        sites = vec![
            args.site
                .among("site", |site| sites.iter().any(|one| one.name == site.name))?,
        ];
    }

    let mut chosen = Vec::new();
    let mut hosts = Vec::new();
    for site in &sites {
        for listener in listeners_of(site) {
            if args.only.as_ref().is_some_and(|role| role != listener.role) {
                continue;
            }

            hosts.extend(listener.callers.host.clone());
            let is_meant = match (&chain, listener.host()) {
                (None, _) => listener.role != "console",
                (Some(chain), Some(host)) => has_the_name(chain, host)?,
                (Some(_), None) => args.site.name.is_some(),
            };
            if is_meant {
                chosen.push((
                    Site::new(&site.name, &site.root, &[listener.user])?,
                    listener,
                ));
            }
        }
    }

    if chosen.is_empty() {
        let error = match hosts.is_empty() {
            true => refused("no such service with a certificate is set up on this machine")
                .remedy_is("`dta doctor` lists what is"),
            false => refused(format!(
                "the certificate is for none of these names: {}",
                hosts.join(", ")
            ))
            .remedy_is("get one that has the name as a subject alternative name"),
        };
        if args.tls_cert.is_some() || args.self_signed || args.site.name.is_some() {
            return Err(error);
        }

        // certbot calls its hooks for every certificate of the machine.
        print_wrapped("note: ", &error.to_string());
    }

    let renewal = Renewal {
        source: chain.as_deref().map_or(Source::SelfSigned, |chain| {
            Source::Files(chain, key.as_deref())
        }),
        ca_file: args.ca_file.as_deref(),
        force: args.force,
    };
    let is_certbot = args.tls_cert.is_none() && !args.self_signed;
    renew_each(&renewal, &chosen, is_certbot)
}

/// Warns of a service whose configuration cannot be read, because the certificate may be meant for it.
fn listeners_of(site: &Site) -> impl Iterator<Item = Listener> {
    Listener::ROLES.into_iter().filter_map(|role| {
        Listener::read(&site.directory(), role).unwrap_or_else(|error| {
            let what = format!(
                "the {role} of {} is not renewed: {}",
                site.name,
                causes(&error)
            );
            cli_support::console::print_complaint("warning: ", &what);
            None
        })
    })
}

/// Renews each chosen listener. One service's refusal or failure does not stop the others.
fn renew_each(renewal: &Renewal<'_>, chosen: &[(Site, Listener)], is_certbot: bool) -> Result {
    // All are checked first, because services may share their files.
    let checked = Vec::from_iter(
        chosen
            .iter()
            .map(|(site, listener)| renewal.check(site, listener)),
    );

    let mut done = Vec::new();
    let mut failures = Vec::new();
    for ((site, listener), checked) in chosen.iter().zip(checked) {
        match checked.and_then(|one| one.install().map(|()| one.new.days_left())) {
            Ok(days) => done.push(
                serde_json::json!({ "name": site.name, "role": listener.role, "days_left": days }),
            ),
            Err(error) => failures.push((
                is_of_another_ca(&error),
                error.context(not_renewed(site, listener)),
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
        print_wrapped("note: ", &causes(error));
    }
    if is_json() && (fatal.is_none() || !done.is_empty()) {
        print_json(&serde_json::json!({ "installed": done }))?;
    }

    match fatal {
        Some((true, error)) if !done.is_empty() => Err(error.remedy_is(
            "if that service is to keep its CA, name the other with --site or --only; if not, pass --force with --ca-file",
        )),
        Some((_, error)) => Err(error),
        None => Ok(()),
    }
}

fn is_of_another_ca(error: &Error) -> bool {
    matches!(
        error.downcast_ref(),
        Some(TlsError::Worse(Worse::OtherCa { .. }))
    )
}

fn not_renewed(site: &Site, listener: &Listener) -> String {
    format!(
        "the {} of {} keeps its certificate",
        listener.role, site.name
    )
}

fn has_the_name(path: &Path, host: &str) -> Result<bool> {
    let all = read_certificates(Pem {
        key: FLAGS[0],
        path,
    })?;
    let mut each = all.chunks(1).filter_map(Chain::as_sent);
    Ok(each.any(|one| one.covers(host)))
}

#[derive(Clone, Copy)]
pub(crate) enum Source<'a> {
    /// A chain, and its key unless that is in the same file or is the one in use.
    Files(&'a Path, Option<&'a Path>),
    SelfSigned,
}

/// A certificate that an operator wants a listener to have.
pub(crate) struct Renewal<'a> {
    pub(crate) source: Source<'a>,
    pub(crate) ca_file: Option<&'a Path>,
    /// Whether the certificate may be from another CA, or expire sooner than the old one.
    pub(crate) force: bool,
}

/// A renewal that callers will accept.
struct Checked<'a> {
    site: &'a Site,
    listener: &'a Listener,
    identity: Identity,
    new: Certificate,
    /// Whether the listener is already configured with the operator's own files, and can read them.
    is_in_place: bool,
    /// The PEM of the CA to record.
    ca: Option<String>,
    /// Whether a running service takes the certificate only at an explicit reload.
    is_forced: bool,
    was_served: bool,
}

impl Renewal<'_> {
    /// Installs the certificate unless the listener already has it, so that a guided command can be run again.
    pub(crate) fn apply(&self, site: &Site, listener: &Listener) -> Result {
        let is_there = listener.configured().is_ok_and(|old| match self.source {
            Source::SelfSigned => own::is_own(&old.chain),
            Source::Files(..) => self
                .identity(listener)
                .is_ok_and(|new| (old.chain.certificates()).starts_with(&new.chain.certificates())),
        });
        let has_the_ca = self
            .ca_file
            .is_none_or(|file| read_cas(file).ok() == listener.callers.cas().ok());
        if is_there && has_the_ca {
            return Ok(());
        }

        let checked = self.check(site, listener);
        checked
            .map_err(|error| error.context(not_renewed(site, listener)))?
            .install()
    }

    fn identity(&self, listener: &Listener) -> Result<Identity> {
        match self.source {
            Source::Files(chain, Some(key)) => brought([chain, key], FLAGS),
            Source::Files(chain, None) => brought([chain, chain], FLAGS)
                .or_else(|error| brought([chain, &listener.files[1]], FLAGS).map_err(|_| error)),
            Source::SelfSigned => Err(failed("there is no certificate yet")),
        }
    }

    fn check<'a>(&self, site: &'a Site, listener: &'a Listener) -> Result<Checked<'a>> {
        if let Source::SelfSigned = self.source {
            let directory = tempfile::tempdir_in(site.directory()).map_err(failed)?;
            let host = listener.host().unwrap_or("localhost");
            let [chain, key, ca] = super::certify(site, host, listener.user, directory.path())?;
            let made = Renewal {
                source: Source::Files(&chain, Some(&key)),
                ca_file: Some(&ca),
                force: self.force,
            };
            return made.check(site, listener);
        }

        let identity = self.identity(listener)?;
        let cas = self.ca_file.map(read_cas).transpose()?;
        let is_in_place = matches!(self.source, Source::Files(chain, key)
            if [chain, key.unwrap_or(&listener.files[1])] == listener.files
                && listener.files.iter().all(|file| !site.is_system || can_read(listener.user, file)));

        // First, callers must accept the certificate under the CAs that they will trust from now on. No flag overrules
        // that.
        let trusted = cas.clone().map_or_else(|| listener.callers.cas(), Ok)?;
        let new = Certificate::of_server(identity.chain.clone(), listener.host(), &trusted);
        if let Some(fault) = new.fault() {
            return Err(refusal(Worse::Faulty(fault)));
        }
        if cas.is_some() {
            expect_under_named_ca(&new)?;
        }

        // Second, check it against what callers trust today.
        let served = listener.served().and_then(Result::ok);
        let was_served = served.is_some();
        let old = served.or_else(|| listener.configured_chain());
        match worse_for_today(listener, &new, old.as_ref(), &trusted) {
            Some(worse) if worse.is_a_fault() || !self.force => Err(refusal(worse)),
            worse => Ok(Checked {
                site,
                listener,
                identity,
                new,
                is_in_place,
                ca: cas.as_deref().map(pem_of),
                is_forced: worse.is_some(),
                was_served,
            }),
        }
    }
}

/// Why today's callers might refuse `new`, which was verified under the CAs that they will trust from now on.
fn worse_for_today(
    listener: &Listener,
    new: &Certificate,
    old: Option<&Certificate>,
    trusted: &[CertificateDer<'static>],
) -> Option<Worse> {
    let callers = &listener.callers;
    let other_ca = |old: String| Worse::OtherCa {
        new: new.chain.anchor().to_owned(),
        old,
    };

    let worse = old.and_then(|old| new.worse_than(old));
    if callers.ca_file.exists() {
        let is_refused = callers.judge(&new.chain).trust != Trust::Named;
        return worse
            .or_else(|| is_refused.then(|| other_ca(callers.ca_file.display().to_string())));
    }

    // A CA that is named for the first time is today's if it verifies the old chain too.
    let is_foreign = |old: &&Certificate| {
        new.trust == Trust::Named
            && old.fault().is_none()
            && old.chain.verified(Some(trusted)).is_none()
    };
    worse.or_else(|| Some(other_ca(old.filter(is_foreign)?.chain.anchor().to_owned())))
}

impl Checked<'_> {
    fn install(&self) -> Result {
        let site = self.site;
        let role = self.listener.role;
        let has_other_ca = self.follow_the_ca()?;
        let has_moved = !self.is_in_place && self.write()?;

        let unit = site.unit(role);
        let left = self.new.time_left();
        let mut is_due = self.was_served;
        // A running service finds new files by itself, but reads its configuration only at a reload.
        if has_moved || self.is_forced {
            is_due &= steps::reload(site, &unit, self.was_served)?;
        }
        if role == "portal" && has_other_ca && site.has("console") {
            let ca = super::recorded_ca(site).map(|file| file.display().to_string());
            site.change("console", &[("ca_file", ca)])?;
            steps::reload(site, &site.unit("console"), self.was_served)?;
        }

        let is_served = || {
            let served = self.listener.served().and_then(Result::ok);
            served.is_some_and(|it| it.chain.certificates() == self.new.chain.certificates())
        };
        if is_due && !steps::comes_true(is_served) {
            let what =
                format!("the files are in place, but the {role} still serves its old certificate");
            return Err(failed(what).remedy_is(format!("run `dta doctor {}`", site.name)));
        }

        let verb = if is_due { "serves" } else { "has" };
        print_wrapped(
            "",
            &format!(
                "The {role} of {} {verb} the new certificate, which has {left} left.",
                site.name
            ),
        );

        if let Some(surplus) = self.new.surplus() {
            print_wrapped("note: ", &format!("the file {surplus}"));
        }
        if has_other_ca && self.new.trust == Trust::Unknown {
            let old = self.listener.callers.ca_file.with_added_extension("old");
            let warning = format!(
                "no known CA verifies this chain, and callers who trust {} refuse it. If it only lacks its issuer, install the whole chain, with that file as --ca-file.",
                old.display()
            );
            print_wrapped("warning: ", &warning);
        }

        if self.is_forced && has_other_ca {
            print_wrapped(
                "Next: ",
                match role {
                    "proxy" => {
                        "customers must trust the new CA. Send a login a new answer from `dta customer accept`, for `dta login change`."
                    }
                    _ => "browsers and applications must trust the new CA.",
                },
            );
        }

        Ok(())
    }

    /// Records the CA that callers now have to trust. Returns whether it has changed.
    fn follow_the_ca(&self) -> Result<bool> {
        let file = self.listener.callers.ca_file.clone();
        match &self.ca {
            Some(pem) if fs::read_to_string(&file).is_ok_and(|old| old == *pem) => {
                return Ok(false);
            }
            Some(pem) => files::replace(&file, pem.as_bytes(), Privacy::Public)?,
            None if !file.exists() || self.new.trust == Trust::Named => {
                return Ok(false);
            }
            None => fs::rename(&file, file.with_added_extension("old")).map_err(at(&file))?,
        }
        Ok(true)
    }

    /// Replaces the instance's copies, or creates the first ones. Returns whether the configuration has changed.
    ///
    /// A listener takes the chain that fits its key. So while the key changes, the file has both chains, and a kill at any
    /// moment leaves files with which the service starts.
    fn write(&self) -> Result<bool> {
        let Self { site, listener, .. } = self;
        let is_ours =
            |file: &PathBuf| file.parent() == Some(&site.directory()) && !file.is_symlink();
        let [chain_file, key_file] = match listener.role {
            _ if listener.files.iter().all(is_ours) => listener.files.clone(),
            "console" => ["console.pem", "console.key"].map(|name| site.etc(name)),
            _ => ["fullchain.pem", "privkey.pem"].map(|name| site.etc(name)),
        };

        let chain = pem_of(&self.new.chain.certificates());
        let key = self.identity.key_pem();
        let put_secret =
            |text: &str| site.put(&key_file, text.as_bytes(), (listener.user, None), 0o600);

        if chain_file == key_file {
            put_secret(&base::text::Text::new([chain.as_str(), &key].concat()))?;
        } else {
            let old = listener
                .configured()
                .map(|old| pem_of(&old.chain.certificates()));
            let both = chain.clone() + &old.unwrap_or_default();
            site.put(&chain_file, both.as_bytes(), ("root", None), 0o644)?;
            put_secret(&key)?;
            site.put(&chain_file, chain.as_bytes(), ("root", None), 0o644)?;
        }

        if [&chain_file, &key_file] == listener.files.each_ref() {
            return Ok(false);
        }

        let named = |file: &Path| Some(file.display().to_string());
        site.change(
            listener.role,
            &[
                ("tls_cert", named(&chain_file)),
                ("tls_key", named(&key_file)),
            ],
        )
    }
}
