//! `dta machine`: the passes that `dta tunnel` shows.
//!
//! A folder has one file for each machine. It holds nothing secret: a pass minus its permit is the client share anyway.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use base::error::{conflict, failed, refused, usage};
use base::files::{self, Privacy};
use base::{Hex, Result};
use ceremony::terminal::{console, print_json};
use client::{Client, Config, DayRange, Issued, Source};
use futures_util::future::join_all;
use mpin::ClientShare;
use mpin::pass::{CUSTOMER_SUFFIX, SUITE};
use serde::{Deserialize, Serialize};
use serde_json::json;
use tunnel::pass::{Name, Pass, today};
use wire::api::{IdentityHex, MAX_DAYS, PermitDate};
use wire::keys::Algorithm;

use super::{KeyChoice, failure, revoke, wait, wait_naming};
use crate::customer_keys::read_public_key;

const EXTENSION: &str = "machine";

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
    /// Print one JSON object.
    #[arg(long, global = true)]
    json: bool,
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
    /// One for each key that it has had, the current one last.
    identities: Vec<IdentityHex>,
    /// So many of the first are revoked.
    revoked: usize,
    /// `None` once it is revoked.
    current: Option<Current>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Current {
    share: Hex<48>,
    commitment: String,
}

pub(crate) fn run(args: &MachineCommand) -> Result {
    let client = Config::load(&args.config)
        .map_err(failure::config)
        .and_then(|config| Client::new(config).map_err(failure::client))?;
    let days = || wait(permit_days(&client))?;
    match &args.command {
        Command::Public(key) => {
            days()?;
            let issued = of_the_suite(
                wait_naming(&client, client.server_share(key.which(), Source::All))?
                    .map_err(failure::client)?,
            )?;
            let public = hex::encode(*issued.share.to_compressed());
            args.tell(&json!({ "public": public }), &public)
        }
        Command::Add { name, file, key } => days().and_then(|_| args.add(&client, name, file, key)),
        Command::Renew { out, key } => args.renew(&client, days()?, out, key),
        Command::Revoke { name } => args.revoke(&client, name),
    }
}

/// For how many days the D-TAs give permits. Fails if any of them has this customer for people.
async fn permit_days(client: &Client) -> Result<u32> {
    let answers = join_all(
        client
            .names()
            .map(|dta| client.authorities(Source::One(dta))),
    )
    .await;
    let (mut days, mut absence) = (Vec::new(), None);
    for answer in answers {
        match answer.map(|mut infos| infos.remove(0)) {
            Ok((dta, info)) => {
                let customer = info.customer.filter(|customer| customer.id.ends_with(CUSTOMER_SUFFIX)).ok_or_else(|| {
                    refused(format!("at D-TA {dta}, this customer's id does not end in {CUSTOMER_SUFFIX}"))
                        .remedy_is("machines need a customer of their own: their server share is public, and one of people would give away PINs")
                })?;
                days.push(customer.limits.permit_days);
            }
            Err(error) => absence = Some(error),
        }
    }
    match absence {
        Some(error) if days.is_empty() || client.group().is_none() => Err(failure::client(error)),
        _ => Ok(days.into_iter().fold(MAX_DAYS.into(), u32::min)),
    }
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
        self.tell(
            &json!({ "name": name.as_str(), "identity": identity }),
            &format!("added {name}; `dta machine renew` writes its pass"),
        )
    }

    fn renew(&self, client: &Client, days: u32, out: &Path, key: &KeyChoice) -> Result {
        let last_day = PermitDate::from_day_number(today() + days.saturating_sub(1))
            .filter(|_| days > 1)
            .ok_or_else(|| {
                refused(
                    "the D-TAs give permits only for today, so every pass would end at midnight",
                )
                .remedy_is("ask the operators for a `permit_window_days` of 2 or more")
            })?;
        // Not for the owner alone: a web server or a tunnel reads it.
        std::fs::create_dir_all(out).map_err(|error| {
            failed(format!("cannot make {}: {error}", out.display())).remedy_is("check --out")
        })?;
        let file = |name: &Name| out.join(format!("{name}.pass"));
        // One bad file must not let the other machines' passes run out.
        let (mut waiting, mut troubles) = (HashMap::new(), Vec::new());
        for name in self.names()? {
            match self.read(&name).map(Option::unwrap_or_default) {
                Ok(Machine {
                    mut identities,
                    current: Some(current),
                    ..
                }) => waiting.extend(identities.pop().map(|identity| (identity, (name, current)))),
                Ok(_) => files::raw::remove_if_there(&file(&name)).map_err(failed)?,
                Err(error) => troubles.push(base::error::causes(&error)),
            }
        }
        let (identities, mut renewed) = (Vec::from_iter(waiting.keys().copied()), 0);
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
                for permit in &issued.share.permits {
                    let Some((name, current)) = waiting.remove(&permit.identity) else {
                        continue;
                    };
                    let share = ClientShare::from_compressed(&current.share.0)
                        .ok()
                        .filter(|_| current.commitment == issued.commitment.to_string());
                    let Some(share) = share else {
                        troubles.push(format!(
                            "{name} was added under another master key; add it again"
                        ));
                        continue;
                    };
                    let path = file(&name);
                    let text = format!(
                        "{}\n",
                        Pass {
                            name,
                            last_day,
                            point: mpin::pass::Pass::new(&share, &permit.permit).to_compressed()
                        }
                    );
                    if std::fs::read(&path)
                        .ok()
                        .is_none_or(|old| old != text.as_bytes())
                    {
                        files::replace(&path, text.as_bytes(), Privacy::Public)?;
                    }
                    renewed += 1;
                }
            }
            Ok::<_, base::Error>(())
        };
        wait_naming(client, fetching)??;
        let mut revoked = Vec::from_iter(waiting.values().map(|(name, _)| name.as_str()));
        revoked.sort_unstable();
        for name in &revoked {
            console::print_complaint(
                "note: ",
                &format!("a D-TA has revoked {name}, so it gets no pass"),
            );
        }
        let summary = json!({ "renewed": renewed, "last_day": last_day, "revoked": revoked, "failed": troubles });
        self.tell(
            &summary,
            &format!("passes until {last_day} in {}: {renewed}", out.display()),
        )?;
        troubles
            .is_empty()
            .then_some(())
            .ok_or_else(|| failed(troubles.join("; ")))
    }

    fn revoke(&self, client: &Client, name: &Name) -> Result {
        let mut machine = self.read(name)?.ok_or_else(|| {
            usage(format!("{} has no machine {name}", self.dir.display()))
                .remedy_is("check the name, and --dir")
        })?;
        // First, so that renewals stop even if a D-TA is away.
        (machine.current, machine.revoked) = (None, machine.identities.len());
        self.write(name, &machine)?;
        let from = wait(async {
            permit_days(client).await?;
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
        self.tell(
            &json!({ "name": name.as_str(), "keys": machine.identities.len(), "in_force_from": from }),
            &format!("{name} has no pass from {day} on; to stop it now, take it out of each `allow`"),
        )
    }

    fn path(&self, name: &Name) -> PathBuf {
        self.dir.join(format!("{name}.{EXTENSION}"))
    }

    fn names(&self) -> Result<Vec<Name>> {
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
            path.file_stem()
                .filter(|_| path.extension() == Some(EXTENSION.as_ref()))?
                .to_str()?
                .parse()
                .ok()
        };
        Ok(files.map_err(unreadable)?.iter().filter_map(name).collect())
    }

    fn read(&self, name: &Name) -> Result<Option<Machine>> {
        let path = self.path(name);
        let read = || Ok(service::config::load(&path)?);
        path.exists().then(read).transpose()
    }

    fn write(&self, name: &Name, machine: &Machine) -> Result {
        files::make_directories(&self.dir)?;
        Ok(files::replace(
            &self.path(name),
            toml::to_string(machine).map_err(failed)?.as_bytes(),
            Privacy::Public,
        )?)
    }

    fn tell(&self, json: &serde_json::Value, words: &str) -> Result {
        if self.json {
            return print_json(json);
        }
        println!("{words}");
        Ok(())
    }
}
