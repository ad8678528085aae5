//! `dta machine`: issues, renews and revokes the passes by which `dta tunnel` authenticates machines.
//!
//! A folder has one file for each machine. It holds nothing secret: a pass minus its permit is the client share anyway.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use base::error::{conflict, failed, refused, usage};
use base::files::{self, Privacy};
use base::{Hex, Result};
use cli_support::{console, output};
use client::{Client, DayRange, Issued, Permit, Source, Wait};
use mpin::pass::{CUSTOMER_SUFFIX, SUITE};
use mpin::{ClientShare, Commitment, Identity, ServerShare};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tunnel::pass::{Name, Pass, today};
use wire::api::{IdentityHex, MAX_DAYS, PermitDate, Role};
use wire::keys::Algorithm;

use super::{KeyChoice, failure, revoke, wait, wait_naming};
use crate::commands::device::files::read_server_share;
use crate::customer_keys::read_public_key;

/// With a shorter permit window, every pass would end at midnight.
const FEWEST_DAYS: u32 = 2;
const EXTENSION: &str = "machine";
/// The file in the folder that keeps the output of `dta machine public`.
const PUBLIC: &str = "public";
/// A machine's file begins with this and its name, so that a renamed or copied file shows. It is a comment, because
/// earlier releases refuse a key that they do not know.
const HEADING: &str = "# machine: ";

/// Give machines the passes that `dta tunnel` needs.
#[derive(Debug, clap::Args)]
pub(crate) struct MachineCommand {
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
    command: Command,
}

#[derive(Debug, clap::Subcommand)]
enum Command {
    /// Print the public key with which tunnels check passes.
    #[command(after_help = "Example: dta machine public")]
    Public(KeyChoice),
    /// Add a machine, or give its name a new key. This needs the role enrol.
    #[command(after_help = "Example: dta machine add sensor-7.plant sensor-7.pub")]
    Add {
        /// Its name: a-z, digits, dots and hyphens.
        name: Name,
        /// Its public Ed25519 key, as `dta request new-key` makes one.
        #[arg(value_name = "KEY")]
        file: PathBuf,
        #[command(flatten)]
        key: KeyChoice,
    },
    /// Write each machine's pass. Run it hourly. This needs the role permit.
    #[command(after_help = "Example: dta machine renew --out /var/www/passes")]
    Renew {
        /// The folder for the files NAME.pass. Anybody may read them.
        #[arg(long, value_name = "DIR", default_value = "passes")]
        out: PathBuf,
        #[command(flatten)]
        key: KeyChoice,
    },
    /// Revoke every key that a name has had. Its last pass still runs out by itself.
    #[command(after_help = "Example: dta machine revoke sensor-7.plant")]
    Revoke {
        /// The machine's name.
        name: Name,
    },
}

#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Machine {
    /// One identity for each key that the machine has had, the current one last.
    identities: Vec<IdentityHex>,
    /// How many of the first identities are revoked.
    revoked: usize,
    /// `None` once the machine is revoked.
    current: Option<Current>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Current {
    share: Hex<48>,
    commitment: String,
}

/// The machines that wait for a pass. Only copies of a file share an identity.
type Waiting = HashMap<IdentityHex, Vec<(Name, Current)>>;

pub(crate) fn run(args: &MachineCommand) -> Result {
    let client = super::connect::open(&args.config)?;
    let terms = |needs| wait(terms(&client, needs))?;
    match &args.command {
        Command::Public(key) => {
            terms(Role::ServerShare)?;
            let public = hex::encode(*args.fetch_public(&client, key)?.to_compressed());
            tell(&json!({ "public": public }), &public)
        }
        Command::Add { name, file, key } => {
            terms(Role::Enrol).and_then(|_| args.add(&client, name, file, key))
        }
        Command::Renew { out, key } => args.renew(&client, &terms(Role::Permit)?, out, key),
        Command::Revoke { name } => args.revoke(&client, name),
    }
}

/// What the D-TAs give this customer's signing key.
struct Terms {
    permit_days: u32,
    may_fetch_public: bool,
}

/// Asks the D-TAs what the signing key may do, and names the members of a group that do not grant this role. Fails if a
/// D-TA has this customer for people, not for machines.
async fn terms(client: &Client, need: Role) -> Result<Terms> {
    let survey = client
        .survey(Source::All, &[need], Wait::Briefly)
        .await
        .map_err(failure::client)?;

    if let Some(offer) = survey
        .offers
        .iter()
        .find(|offer| !offer.customer.id.ends_with(CUSTOMER_SUFFIX))
    {
        return Err(refused(format!("at D-TA {}, this customer's id does not end in {CUSTOMER_SUFFIX}", offer.dta))
            .remedy_is("machines need a customer of their own: their server share is public, and one of people would give away PINs"));
    }

    if client.group().is_some() {
        for (_, why) in survey.odd_ones(&[need]) {
            console::print_complaint("note: ", &why);
        }
    }

    let survey = survey.answered().map_err(failure::client)?;
    let serves_public = |offer| survey.hindrance(offer, &[Role::ServerShare]).is_none();
    Ok(Terms {
        // If too few give permits, the request gets their refusal.
        permit_days: survey.limits().map_or(FEWEST_DAYS, |limits| {
            limits.permit_days.min(MAX_DAYS.into())
        }),
        may_fetch_public: match survey.spare(&[Role::ServerShare]) {
            Some(spare) => spare >= 0,
            None => survey.offers.iter().all(serves_public),
        },
    })
}

fn of_the_suite<T>(issued: Issued<T>) -> Result<Issued<T>> {
    match issued.suite.as_str() == SUITE.as_str() {
        true => Ok(issued),
        false => Err(refused(format!(
            "this key has the suite {}, and machines need RO",
            issued.suite
        ))
        .remedy_is("ask the operators for a key with that suite")),
    }
}

fn damaged(name: &Name) -> base::Error {
    failed(format!("the file of {name} is damaged; add it again"))
}

fn pass_file(out: &Path, name: &Name) -> PathBuf {
    out.join(format!("{name}.pass"))
}

fn passes_in(out: &Path) -> impl Iterator<Item = Name> {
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
    name: Name,
    current: &Current,
    permit: &Permit,
    last_day: PermitDate,
    public: Option<&ServerShare>,
) -> Result {
    let share = ClientShare::from_compressed(&current.share.0).map_err(|_| damaged(&name))?;
    let pass = Pass {
        name,
        last_day,
        point: mpin::pass::Pass::new(&share, &permit.permit).to_compressed(),
    };

    let path = &pass_file(out, &pass.name);
    let text = format!("{pass}\n");
    if std::fs::read(path).is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }

    let identity = Identity::from_bytes(*permit.identity.as_bytes());
    if public.is_some_and(|public| !pass.is_genuine(&identity, public)) {
        return Err(damaged(&pass.name));
    }
    Ok(files::replace(path, text.as_bytes(), Privacy::Public)?)
}

impl MachineCommand {
    fn add(&self, client: &Client, name: &Name, file: &Path, key: &KeyChoice) -> Result {
        let public = read_public_key(file)?;
        if public.algorithm() != Algorithm::Ed25519 {
            return Err(usage(format!("{} is not an Ed25519 key", file.display()))
                .remedy_is("make one on the machine with `dta request new-key`"));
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
                .remedy_is("make a new key on the machine"));
        }

        let issued = of_the_suite(
            wait_naming(
                client,
                client.client_share(&identity, key.which(), Source::All),
            )?
            .map_err(failure::client)?,
        )?;

        machine.identities.retain(|earlier| *earlier != identity);
        machine.identities.push(identity);
        machine.current = Some(Current {
            share: Hex(*issued.share.to_compressed()),
            commitment: issued.commitment.to_string(),
        });
        self.write(name, &machine)?;

        tell(
            &json!({ "name": name.as_str(), "identity": identity, "keyid": public.keyid() }),
            &format!("added {name}; `dta machine renew` writes its pass"),
        )
    }

    /// Fetches the public key, and keeps it in the folder for `renew`.
    fn fetch_public(&self, client: &Client, key: &KeyChoice) -> Result<ServerShare> {
        let fetched = wait_naming(client, client.server_share(key.which(), Source::All))?;
        let public = of_the_suite(fetched.map_err(failure::client)?)?.share;

        let text = format!("{}\n", hex::encode(*public.to_compressed()));
        let kept = files::make_directories(&self.dir).and_then(|()| {
            files::replace(&self.dir.join(PUBLIC), text.as_bytes(), Privacy::Public)
        });
        // Whoever only wants to read the key may have no right to write there.
        if let Err(error) = kept {
            console::print_complaint("note: ", &base::error::causes(&error));
        }
        Ok(public)
    }

    fn renew(&self, client: &Client, terms: &Terms, out: &Path, key: &KeyChoice) -> Result {
        let days = terms.permit_days;
        let last_day = PermitDate::from_day_number(today() + days.saturating_sub(1))
            .filter(|_| days >= FEWEST_DAYS)
            .ok_or_else(|| {
                refused(
                    "the D-TAs give permits only for today, so every pass would end at midnight",
                )
                .remedy_is("ask the operators for a `permit_window_days` of 2 or more")
            })?;

        // The directory is not private, because a web server or a tunnel reads it.
        std::fs::create_dir_all(out).map_err(|error| {
            failed(format!("cannot make {}: {error}", out.display())).remedy_is("check --out")
        })?;

        let (mut waiting, mut troubles) = self.gather(out)?;
        let public = self.checking_key(client, terms, key, &waiting);
        let identities = Vec::from_iter(waiting.keys().copied());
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
                .permit_chunks(&identities, day, key.which(), Source::All)
                .await
                .map_err(failure::client)?;
            while let Some(issued) = chunks.next().await.map_err(failure::client)? {
                let issued = of_the_suite(issued)?;
                let public = (public.as_ref()).filter(|key| key.verify(&issued.commitment).is_ok());
                is_unchecked |= public.is_none();

                for permit in &issued.share.permits {
                    for (name, current) in waiting.remove(&permit.identity).unwrap_or_default() {
                        if current.commitment != issued.commitment.to_string() {
                            troubles.push(format!(
                                "{name} was added under another master key; add it again"
                            ));
                            continue;
                        }
                        match write_pass(out, name, &current, permit, last_day, public) {
                            Ok(()) => renewed += 1,
                            Err(error) => troubles.push(base::error::causes(&error)),
                        }
                    }
                }
            }
            Ok::<_, base::Error>(())
        };
        wait_naming(client, fetching)??;

        let unchecked = "the passes were not checked; run `dta machine public` with this --dir";
        match self.dir.join(PUBLIC) {
            _ if !is_unchecked => {}
            file if file.exists() => troubles.push(format!(
                "{} is damaged or of another master key, so {unchecked}",
                file.display()
            )),
            // An earlier release kept no such file.
            _ => console::print_complaint("note: ", unchecked),
        }

        let mut revoked = Vec::from_iter(waiting.values().flatten().map(|(name, _)| name.as_str()));
        revoked.sort_unstable();
        for name in &revoked {
            console::print_complaint(
                "note: ",
                &format!("a D-TA has revoked {name}, so it gets no pass"),
            );
        }

        let summary = json!({ "renewed": renewed, "last_day": last_day, "revoked": revoked, "failed": troubles });
        tell(
            &summary,
            &format!("passes until {last_day} in {}: {renewed}", out.display()),
        )?;

        troubles
            .is_empty()
            .then_some(())
            .ok_or_else(|| failed(troubles.join("; ")))
    }

    /// Reads every machine's file, and removes the passes of those that are revoked. Also returns what is wrong, since one
    /// bad file must not let the other machines' passes run out.
    fn gather(&self, out: &Path) -> Result<(Waiting, Vec<String>)> {
        let mut waiting = Waiting::new();
        let mut troubles = Vec::new();
        for name in self.names()? {
            match name.and_then(|name| Ok((self.read_current(&name)?, name))) {
                Ok((Some((identity, current)), name)) => {
                    waiting.entry(identity).or_default().push((name, current));
                }
                Ok((None, name)) => {
                    files::raw::remove_if_there(&pass_file(out, &name)).map_err(failed)?;
                }
                Err(error) => troubles.push(base::error::causes(&error)),
            }
        }

        // The machine's file may have been renamed or lost. This is only a note, because it may have been removed on
        // purpose.
        for name in passes_in(out).filter(|name| !self.path(name).exists()) {
            let note = format!("{name} has a pass but no file, so it is not renewed");
            console::print_complaint("note: ", &note);
        }

        // Without a heading nobody can tell a copy from the original, so each gets a pass.
        for twins in waiting.values().filter(|files| files.len() > 1) {
            let names = Vec::from_iter(twins.iter().map(|(name, _)| name.as_str())).join(" and ");
            troubles.push(format!(
                "the files of {names} are copies, and only one of their passes works; remove the copies"
            ));
        }

        Ok((waiting, troubles))
    }

    /// The public key in the folder. If it does not fit every machine, a signing key that has the role fetches it again.
    fn checking_key(
        &self,
        client: &Client,
        terms: &Terms,
        key: &KeyChoice,
        waiting: &Waiting,
    ) -> Option<ServerShare> {
        let commitments = waiting.values().flatten().map(|(_, one)| &one.commitment);
        let fits_all = |public: &ServerShare| {
            HashSet::<&String>::from_iter(commitments)
                .iter()
                .all(|text| {
                    let bytes = hex::decode(text).unwrap_or_default();
                    Commitment::from_compressed(&bytes).is_ok_and(|one| public.verify(&one).is_ok())
                })
        };

        let kept = read_server_share(&self.dir.join(PUBLIC)).ok();
        match terms.may_fetch_public && !kept.as_ref().is_some_and(fits_all) {
            true => self.fetch_public(client, key).ok().or(kept),
            false => kept,
        }
    }

    fn revoke(&self, client: &Client, name: &Name) -> Result {
        let mut machine = self.read(name)?.ok_or_else(|| {
            usage(format!("{} has no machine {name}", self.dir.display()))
                .remedy_is("check the name, and --dir")
        })?;

        // Write the file first, so that renewals stop even if a D-TA is down.
        (machine.current, machine.revoked) = (None, machine.identities.len());
        self.write(name, &machine)?;

        let from = wait(async {
            terms(client, Role::Revoke).await?;
            let mut latest = None;
            for identity in &machine.identities {
                let answers = client
                    .revoke(identity, None, Source::All)
                    .await
                    .map_err(failure::client)?;
                latest = latest.max(revoke::in_force(client, answers)?);
            }
            Ok::<_, base::Error>(latest)
        })?
        .map_err(|error| {
            error.context(format!(
                "{name} is renewed no more, but not revoked at the D-TAs; run this again"
            ))
        })?;

        let day = from.map_or_else(|| "today".to_owned(), |day| day.to_string());
        tell(
            &json!({ "name": name.as_str(), "keys": machine.identities.len(), "in_force_from": from }),
            &format!(
                "{name} has no pass from {day} on; to stop it now, add it to each tunnel's `deny` and reload"
            ),
        )
    }

    fn path(&self, name: &Name) -> PathBuf {
        self.dir.join(format!("{name}.{EXTENSION}"))
    }

    /// The name of each machine's file. Hidden files are those of editors and file managers.
    fn names(&self) -> Result<Vec<Result<Name>>> {
        let unreadable = |error| {
            failed(format!("cannot read {}: {error}", self.dir.display()))
                .remedy_is("check --dir; `dta machine add` makes the folder")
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
    fn read_current(&self, name: &Name) -> Result<Option<(IdentityHex, Current)>> {
        let mut machine = self.read(name)?.unwrap_or_default();
        let is_revoked = machine.revoked == machine.identities.len();
        match (machine.identities.pop(), machine.current) {
            (Some(identity), Some(current)) => Ok(Some((identity, current))),
            (Some(_), None) if is_revoked => Ok(None),
            _ => Err(damaged(name)),
        }
    }

    fn read(&self, name: &Name) -> Result<Option<Machine>> {
        let path = self.path(name);
        if !path.exists() {
            return Ok(None);
        }

        let text = files::read_text(&path, base::text::LONGEST_FILE)?;
        let heading = text.lines().find_map(|line| line.strip_prefix(HEADING));
        if let Some(other) = heading.map(str::trim).filter(|one| *one != name.as_str()) {
            let problem = format!("{} is the file of {other}", path.display());
            return Err(failed(problem).remedy_is("remove a copy, or give the file its name back"));
        }

        let remedy = "restore it from your backup, or remove it and add the machine again; meanwhile `deny` stops a lost machine";
        let machine = server_support::config::load(&path);
        Ok(Some(machine.map_err(|error| {
            base::Error::from(error).remedy_is(remedy)
        })?))
    }

    fn write(&self, name: &Name, machine: &Machine) -> Result {
        files::make_directories(&self.dir)?;
        let text = format!(
            "{HEADING}{name}\n{}",
            toml::to_string(machine).map_err(failed)?
        );
        Ok(files::replace(
            &self.path(name),
            text.as_bytes(),
            Privacy::Public,
        )?)
    }
}

fn tell(json: &serde_json::Value, words: &str) -> Result {
    output::print(json, |_| println!("{words}"))
}
