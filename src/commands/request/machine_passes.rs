//! `dta machine`: issues, renews and revokes the passes by which `dta tunnel` authenticates machines.
//!
//! A folder has one file for each machine. It holds nothing secret: a pass minus its permit is the client share anyway.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use base::error::{conflict, failed, refused, usage};
use base::files::{self, FileVisibility};
use base::{Hex, Result};
use cli_support::{output, terminal_io};
use client::{Client, DayRange, DtaSelection, IssuedShare, Permit, SurveyWait};
use mpin::pass::{CUSTOMER_SUFFIX, SUITE};
use mpin::{ClientShare, Commitment, Identity, ServerShare};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tunnel::pass::{MachineName, TunnelPass, today};
use wire::api::{IdentityHex, KeyRole, MAX_DAYS, PermitDate};
use wire::keys::SignatureAlgorithm;

use super::{MasterKeyArgs, failure, revoke, run_blocking, wait_and_report};
use crate::commands::device::files::read_server_share;
use crate::customer_keys::read_public_key;

/// With a shorter permit window, every pass would end at midnight.
const MIN_PERMIT_DAYS: u32 = 2;
const EXTENSION: &str = "machine";
/// The file in the folder that keeps the output of `dta machine public`.
const PUBLIC_KEY_FILE: &str = "public";
/// A machine's file begins with this and its name, so that a renamed or copied file shows. It is a comment, because
/// earlier releases refuse a key that they do not know.
const HEADING: &str = "# machine: ";

/// Issue the credentials (passes) that machines need for `dta tunnel`.
#[derive(Debug, clap::Args)]
pub(crate) struct MachinePassArgs {
    /// The configuration of a customer whose id ends in -machines.
    #[arg(
        long,
        value_name = "FILE",
        default_value = "customer.toml",
        global = true
    )]
    config: PathBuf,
    /// The folder with one file for each machine.
    #[arg(long, value_name = "DIR", default_value = "machines", global = true)]
    dir: PathBuf,
    #[command(subcommand)]
    command: MachineSubcommand,
}

#[derive(Debug, clap::Subcommand)]
enum MachineSubcommand {
    /// Print the public key that tunnels use to verify machine credentials (passes).
    #[command(after_help = "Example: dta machine public")]
    Public(MasterKeyArgs),
    /// Add a machine, or replace its key. This needs the `enrol` role.
    #[command(after_help = "Example: dta machine add sensor-7.plant sensor-7.pub")]
    Add {
        /// The machine's name: a-z, digits, dots and hyphens.
        name: MachineName,
        /// The machine's public Ed25519 key, from `dta request new-key`.
        #[arg(value_name = "KEY")]
        file: PathBuf,
        #[command(flatten)]
        key: MasterKeyArgs,
    },
    /// Write each machine's credential (pass). Run it hourly. This needs the `permit` role.
    #[command(after_help = "Example: dta machine renew --out /var/www/passes")]
    Renew {
        /// The folder for the files NAME.pass. Anybody may read them.
        #[arg(long, value_name = "DIR", default_value = "passes")]
        out: PathBuf,
        #[command(flatten)]
        key: MasterKeyArgs,
    },
    /// Revoke every key that a machine has had. Its last credential (pass) stays valid until it expires.
    #[command(after_help = "Example: dta machine revoke sensor-7.plant")]
    Revoke {
        /// The machine's name.
        name: MachineName,
    },
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MachineRecord {
    /// One identity for each key that the machine has had, the current one last.
    identities: Vec<IdentityHex>,
    /// How many of the first identities are revoked.
    revoked: usize,
    /// `None` once the machine is revoked.
    current: Option<MachineShare>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct MachineShare {
    share: Hex<48>,
    commitment: String,
}

/// The machines that wait for a pass. Only copies of a file share an identity.
type PendingRenewals = HashMap<IdentityHex, Vec<(MachineName, MachineShare)>>;

pub(crate) fn run(args: &MachinePassArgs) -> Result {
    let client = install::customer_client::open(&args.config)?;
    let privileges = |needs| run_blocking(fetch_privileges(&client, needs))?;
    match &args.command {
        MachineSubcommand::Public(key) => {
            privileges(KeyRole::ServerShare)?;
            let public = hex::encode(*args.fetch_public(&client, key)?.to_compressed());
            print_result(&json!({ "public": public }), &public)
        }
        MachineSubcommand::Add { name, file, key } => {
            privileges(KeyRole::Enrol).and_then(|_| args.add(&client, name, file, key))
        }
        MachineSubcommand::Renew { out, key } => {
            args.renew(&client, &privileges(KeyRole::Permit)?, out, key)
        }
        MachineSubcommand::Revoke { name } => args.revoke(&client, name),
    }
}

/// What the D-TAs give this customer's signing key.
struct SigningKeyPrivileges {
    permit_days: u32,
    may_fetch_public: bool,
}

/// Asks the D-TAs what the signing key may do, and names the members of a group that do not grant this role. Fails if a
/// D-TA has this customer for people, not for machines.
async fn fetch_privileges(client: &Client, need: KeyRole) -> Result<SigningKeyPrivileges> {
    let survey = client
        .survey(DtaSelection::All, &[need], SurveyWait::Briefly)
        .await
        .map_err(failure::client)?;

    if let Some(offer) = survey
        .offers
        .iter()
        .find(|offer| !offer.customer.id.ends_with(CUSTOMER_SUFFIX))
    {
        return Err(refused(format!("at D-TA {}, this customer's id does not end in {CUSTOMER_SUFFIX}", offer.dta))
            .remedy_is("machines need a separate customer, because their server share is public. Publishing the server share \
                of a customer that has users would expose the users' PINs"));
    }

    if client.group().is_some() {
        for (_, why) in survey.odd_ones(&[need]) {
            terminal_io::print_diagnostic("note: ", &why);
        }
    }

    let survey = survey.answered().map_err(failure::client)?;
    let serves_public = |offer| survey.hindrance(offer, &[KeyRole::ServerShare]).is_none();
    Ok(SigningKeyPrivileges {
        // If too few give permits, the request gets their refusal.
        permit_days: survey.limits().map_or(MIN_PERMIT_DAYS, |limits| {
            limits.permit_days.min(MAX_DAYS.into())
        }),
        may_fetch_public: match survey.spare(&[KeyRole::ServerShare]) {
            Some(spare) => spare >= 0,
            None => survey.offers.iter().all(serves_public),
        },
    })
}

fn ensure_suite<T>(issued: IssuedShare<T>) -> Result<IssuedShare<T>> {
    match issued.suite.as_str() == SUITE.as_str() {
        true => Ok(issued),
        false => Err(refused(format!(
            "this key has the suite {}, and machines need RO",
            issued.suite
        ))
        .remedy_is("ask the operators for a key with that suite")),
    }
}

fn damaged_file_error(name: &MachineName) -> base::Error {
    failed(format!(
        "the file of {name} is damaged; add the machine again"
    ))
}

fn pass_file(out: &Path, name: &MachineName) -> PathBuf {
    out.join(format!("{name}.pass"))
}

fn passes_in(out: &Path) -> impl Iterator<Item = MachineName> {
    let files = std::fs::read_dir(out).into_iter().flatten().flatten();
    files.filter_map(|file| {
        file.file_name()
            .to_str()?
            .strip_suffix(".pass")?
            .parse()
            .ok()
    })
}

/// With `public`, a pass that no tunnel would take does not replace the old one.
fn write_pass(
    out: &Path,
    name: MachineName,
    current: &MachineShare,
    permit: &Permit,
    last_day: PermitDate,
    public: Option<&ServerShare>,
) -> Result {
    let share =
        ClientShare::from_compressed(&current.share.0).map_err(|_| damaged_file_error(&name))?;
    let pass = TunnelPass {
        name,
        last_day,
        point: mpin::pass::MachinePass::new(&share, &permit.permit).to_compressed(),
    };

    let path = &pass_file(out, &pass.name);
    let text = format!("{pass}\n");
    if std::fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }

    let identity = Identity::from_bytes(*permit.identity.as_bytes());
    if public.is_some_and(|public| !pass.is_genuine(&identity, public)) {
        return Err(damaged_file_error(&pass.name));
    }
    Ok(files::replace(
        path,
        text.as_bytes(),
        FileVisibility::Public,
    )?)
}

impl MachinePassArgs {
    fn add(&self, client: &Client, name: &MachineName, file: &Path, key: &MasterKeyArgs) -> Result {
        let public = read_public_key(file)?;
        if public.algorithm() != SignatureAlgorithm::Ed25519 {
            return Err(usage(format!("{} is not an Ed25519 key", file.display()))
                .remedy_is("generate one on the machine with `dta request new-key`"));
        }

        let identity = IdentityHex::from_bytes(*name.identity(&public).as_bytes());
        let mut machine = self.read(name)?.unwrap_or_default();
        if machine
            .identities
            .iter()
            .take(machine.revoked)
            .any(|revoked| *revoked == identity)
        {
            return Err(conflict(format!("this key of {name} is revoked"))
                .remedy_is("generate a new key on the machine"));
        }

        let issued = ensure_suite(
            wait_and_report(
                client,
                client.client_share(&identity, key.which(), DtaSelection::All),
            )?
            .map_err(failure::client)?,
        )?;

        machine.identities.retain(|earlier| *earlier != identity);
        machine.identities.push(identity);
        machine.current = Some(MachineShare {
            share: Hex(*issued.share.to_compressed()),
            commitment: issued.commitment.to_string(),
        });
        self.write(name, &machine)?;

        print_result(
            &json!({ "name": name.as_str(), "identity": identity, "keyid": public.keyid() }),
            &format!("added {name}; `dta machine renew` writes its pass"),
        )
    }

    /// Fetches the public key, and keeps it in the folder for `renew`.
    fn fetch_public(&self, client: &Client, key: &MasterKeyArgs) -> Result<ServerShare> {
        let fetched = wait_and_report(client, client.server_share(key.which(), DtaSelection::All))?;
        let public = ensure_suite(fetched.map_err(failure::client)?)?.share;

        let text = format!("{}\n", hex::encode(*public.to_compressed()));
        let stored = files::create_directories(&self.dir).and_then(|()| {
            files::replace(
                &self.dir.join(PUBLIC_KEY_FILE),
                text.as_bytes(),
                FileVisibility::Public,
            )
        });
        // Whoever only wants to read the key may have no right to write there.
        if let Err(error) = stored {
            terminal_io::print_diagnostic("note: ", &base::error::error_chain(&error));
        }
        Ok(public)
    }

    fn renew(
        &self,
        client: &Client,
        privileges: &SigningKeyPrivileges,
        out: &Path,
        key: &MasterKeyArgs,
    ) -> Result {
        let days = privileges.permit_days;
        let last_day = PermitDate::from_day_number(today() + days.saturating_sub(1))
            .filter(|_| days >= MIN_PERMIT_DAYS)
            .ok_or_else(|| {
                refused(
                    "the D-TAs issue time permits only for today, so every machine credential (pass) would expire at midnight",
                )
                .remedy_is("ask the operators for a `permit_window_days` of 2 or more")
            })?;

        // The directory is not private, because a web server or a tunnel reads it.
        std::fs::create_dir_all(out).map_err(|error| {
            failed(format!("cannot create {}: {error}", out.display())).remedy_is("check --out")
        })?;

        let (mut pending, mut failures) = self.collect_pending(out)?;
        let public = self.load_public_key(client, privileges, key, &pending);
        let identities = Vec::from_iter(pending.keys().copied());
        let mut renewed = 0;
        let mut is_unchecked = false;

        let fetching = async {
            if identities.is_empty() {
                return Ok(());
            }

            let day = DayRange {
                from: last_day,
                days: 1,
            };
            let mut chunks = client
                .permit_chunks(&identities, day, key.which(), DtaSelection::All)
                .await
                .map_err(failure::client)?;
            while let Some(issued) = chunks.next().await.map_err(failure::client)? {
                let issued = ensure_suite(issued)?;
                let public = (public.as_ref()).filter(|key| key.verify(&issued.commitment).is_ok());
                is_unchecked |= public.is_none();

                for permit in &issued.share.permits {
                    for (name, current) in pending.remove(&permit.identity).unwrap_or_default() {
                        if current.commitment != issued.commitment.to_string() {
                            failures.push(format!(
                                "{name} was added under another master key; add it again"
                            ));
                            continue;
                        }
                        match write_pass(out, name, &current, permit, last_day, public) {
                            Ok(()) => renewed += 1,
                            Err(error) => failures.push(base::error::error_chain(&error)),
                        }
                    }
                }
            }
            Ok::<_, base::Error>(())
        };
        wait_and_report(client, fetching)??;

        let unchecked = "the passes were not checked; run `dta machine public` with this --dir";
        match self.dir.join(PUBLIC_KEY_FILE) {
            _ if !is_unchecked => {}
            file if file.exists() => failures.push(format!(
                "{} is damaged or belongs to another master key, so {unchecked}",
                file.display()
            )),
            // An earlier release kept no such file.
            _ => terminal_io::print_diagnostic("note: ", unchecked),
        }

        let mut revoked = Vec::from_iter(pending.values().flatten().map(|(name, _)| name.as_str()));
        revoked.sort_unstable();
        for name in &revoked {
            terminal_io::print_diagnostic(
                "note: ",
                &format!("a D-TA has revoked {name}, so it gets no pass"),
            );
        }

        let summary = json!({ "renewed": renewed, "last_day": last_day, "revoked": revoked, "failed": failures });
        print_result(
            &summary,
            &format!("passes until {last_day} in {}: {renewed}", out.display()),
        )?;

        failures
            .is_empty()
            .then_some(())
            .ok_or_else(|| failed(failures.join("; ")))
    }

    /// Reads every machine's file, and removes the passes of those that are revoked. Also returns what is wrong, since one
    /// bad file must not let the other machines' passes run out.
    fn collect_pending(&self, out: &Path) -> Result<(PendingRenewals, Vec<String>)> {
        let mut pending = PendingRenewals::new();
        let mut failures = Vec::new();
        for name in self.names()? {
            match name.and_then(|name| Ok((self.read_current(&name)?, name))) {
                Ok((Some((identity, current)), name)) => {
                    pending.entry(identity).or_default().push((name, current));
                }
                Ok((None, name)) => {
                    files::low_level::remove_if_exists(&pass_file(out, &name)).map_err(failed)?;
                }
                Err(error) => failures.push(base::error::error_chain(&error)),
            }
        }

        // The machine's file may have been renamed or lost. This is only a note, because it may have been removed on
        // purpose.
        for name in passes_in(out).filter(|name| !self.path(name).exists()) {
            let note = format!(
                "{name} has a credential (pass) but no machine file, so the credential is not renewed"
            );
            terminal_io::print_diagnostic("note: ", &note);
        }

        // Without a heading nobody can tell a copy from the original, so each gets a pass.
        for twins in pending.values().filter(|files| files.len() > 1) {
            let names = Vec::from_iter(twins.iter().map(|(name, _)| name.as_str())).join(" and ");
            failures.push(format!(
                "the files of {names} are copies of each other, and only one of their passes works; remove the copies"
            ));
        }

        Ok((pending, failures))
    }

    /// The public key in the folder. If it does not fit every machine, a signing key that has the role fetches it again.
    fn load_public_key(
        &self,
        client: &Client,
        privileges: &SigningKeyPrivileges,
        key: &MasterKeyArgs,
        pending: &PendingRenewals,
    ) -> Option<ServerShare> {
        let commitments = pending.values().flatten().map(|(_, one)| &one.commitment);
        let fits_all = |public: &ServerShare| {
            HashSet::<&String>::from_iter(commitments)
                .iter()
                .all(|text| {
                    let bytes = hex::decode(text).unwrap_or_default();
                    Commitment::from_compressed(&bytes).is_ok_and(|one| public.verify(&one).is_ok())
                })
        };

        let stored = read_server_share(&self.dir.join(PUBLIC_KEY_FILE)).ok();
        match privileges.may_fetch_public && !stored.as_ref().is_some_and(fits_all) {
            true => self.fetch_public(client, key).ok().or(stored),
            false => stored,
        }
    }

    fn revoke(&self, client: &Client, name: &MachineName) -> Result {
        let mut machine = self.read(name)?.ok_or_else(|| {
            usage(format!("{} has no machine {name}", self.dir.display()))
                .remedy_is("check the name, and --dir")
        })?;

        // Write the file first, so that renewals stop even if a D-TA is down.
        (machine.current, machine.revoked) = (None, machine.identities.len());
        self.write(name, &machine)?;

        let from = run_blocking(async {
            fetch_privileges(client, KeyRole::Revoke).await?;
            let mut latest = None;
            for identity in &machine.identities {
                let answers = client
                    .revoke(identity, None, DtaSelection::All)
                    .await
                    .map_err(failure::client)?;
                latest = latest.max(revoke::effective_day(client, answers)?);
            }
            Ok::<_, base::Error>(latest)
        })?
        .map_err(|error| {
            error.context(format!(
                "{name} is no longer renewed, but is not yet revoked at the D-TAs; run this again"
            ))
        })?;

        let day = from.map_or_else(|| "today".to_owned(), |day| day.to_string());
        print_result(
            &json!({ "name": name.as_str(), "keys": machine.identities.len(), "in_force_from": from }),
            &format!(
                "{name} has no pass from {day} on; to stop it now, add it to each tunnel's `deny` and reload"
            ),
        )
    }

    fn path(&self, name: &MachineName) -> PathBuf {
        self.dir.join(format!("{name}.{EXTENSION}"))
    }

    /// The name of each machine's file. Hidden files are those of editors and file managers.
    fn names(&self) -> Result<Vec<Result<MachineName>>> {
        let unreadable = |error| {
            failed(format!("cannot read {}: {error}", self.dir.display()))
                .remedy_is("check --dir; `dta machine add` creates the folder")
        };
        let files = std::fs::read_dir(&self.dir).and_then(|entries| {
            entries
                .map(|entry| Ok(entry?.path()))
                .collect::<std::io::Result<Vec<_>>>()
        });

        let name = |path: &PathBuf| {
            let stem = path.file_stem()?.to_string_lossy();
            let extension = path.extension()?;
            let misnamed = |why| failed(format!("{} gets no pass: {why}", path.display()));
            let read = || match extension == EXTENSION {
                true => stem.parse().map_err(misnamed),
                false => Err(misnamed(format!("expected .{EXTENSION} in lower case"))),
            };
            (extension.eq_ignore_ascii_case(EXTENSION) && !stem.starts_with('.')).then(read)
        };

        let mut files = files.map_err(unreadable)?;
        files.sort_unstable();
        Ok(files.iter().filter_map(name).collect())
    }

    /// `None` if the machine is revoked.
    fn read_current(&self, name: &MachineName) -> Result<Option<(IdentityHex, MachineShare)>> {
        let mut machine = self.read(name)?.unwrap_or_default();
        let is_revoked = machine.revoked == machine.identities.len();
        match (machine.identities.pop(), machine.current) {
            (Some(identity), Some(current)) => Ok(Some((identity, current))),
            (Some(_), None) if is_revoked => Ok(None),
            _ => Err(damaged_file_error(name)),
        }
    }

    fn read(&self, name: &MachineName) -> Result<Option<MachineRecord>> {
        let path = self.path(name);
        if !path.exists() {
            return Ok(None);
        }

        let text = files::read_text(&path, base::text::MAX_FILE_LEN)?;

        // A copied or renamed file would renew, or revoke, another machine's identity under this name.
        let heading = text.lines().find_map(|line| line.strip_prefix(HEADING));
        if let Some(other) = heading.map(str::trim).filter(|one| *one != name.as_str()) {
            let problem = format!("{} is the file of {other}", path.display());
            return Err(failed(problem)
                .remedy_is("remove the file if it is a copy, or restore its original name"));
        }

        let remedy = "restore the file from your backup, or remove it and add the machine again. In the meantime, you can block \
            a lost machine with the tunnel's `deny` setting";
        let machine = server_support::config::load(&path);
        Ok(Some(machine.map_err(|error| {
            base::Error::from(error).remedy_is(remedy)
        })?))
    }

    fn write(&self, name: &MachineName, machine: &MachineRecord) -> Result {
        files::create_directories(&self.dir)?;
        let text = format!(
            "{HEADING}{name}\n{}",
            toml::to_string(machine).map_err(failed)?
        );
        Ok(files::replace(
            &self.path(name),
            text.as_bytes(),
            FileVisibility::Public,
        )?)
    }
}

fn print_result(json: &serde_json::Value, text: &str) -> Result {
    output::print(json, |_| println!("{text}"))
}
