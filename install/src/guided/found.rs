//! `dta found`: guides the operator from an installed package, through the initial key ceremony, to an unlocked D-TA.

use std::fs::File;
use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};

use base::Result;
use base::error::{conflict, failed};
use base::files::{self, Privacy};
use base::text::LONGEST_FILE;
use ceremony::keys::key_path;
use cli_support::console::{self, print_wrapped};
use cli_support::files::{at, entries};
use cli_support::output::{is_json, print_json};
use cli_support::socket::{SocketArgs, manifest_chain};
use cli_support::{FOUNDING, Kind, RootArgs, Site, name};
use rustix::io::FdFlags;
use server_support::backups::Stamp;

use super::TRIAL;
use super::plan::{PeopleArgs, Planning};
use crate::backup::{self, VKEY};
use crate::doctor::Level;
use crate::questions::{DtaArgs, ListenArgs};
use crate::setup::set_up_dta;
use crate::steps::{self, Dta, heading};
use crate::unlock::{Scripted, Unlock, pair_up};

const RENAMING: &str = "follow \"Another host name\" in /usr/share/doc/dta/guide/dta/install.md";

/// Set up a D-TA on this machine, found it, start it and unlock it.
///
/// It asks for whatever the flags do not say, and shows the plan before the ceremony begins. All holders must be present.
/// If it stops, run it again in the same directory: it goes on where it was.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta found east\n  \
    dta found east --public-authority east.example --softhsm --self-signed --new-holder alice")]
pub struct FoundArgs {
    /// The D-TA's name: 1 to 28 characters from a-z 0-9 -
    #[arg(value_parser = name)]
    name: String,
    #[command(flatten)]
    dta: DtaArgs,
    #[command(flatten)]
    listener: ListenArgs,
    #[command(flatten)]
    people: PeopleArgs,
    /// Where the plan is written. If the file exists, that plan is used [default: NAME-plan.toml].
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// Where the shares and the ceremony's records are written [default: NAME-ceremony].
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// For scripts: a holder's key file, called NAME.holder; repeat for each holder.
    #[arg(long = "holder-key", value_name = "FILE")]
    holder_keys: Vec<PathBuf>,
    /// For scripts: the passphrase of each --holder-key, and then of each --new-holder.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    passphrase_files: Vec<PathBuf>,
    /// For a plan with an admin set: a file with the HSM token's current SO PIN.
    #[arg(long, value_name = "FILE")]
    so_pin_file: Option<PathBuf>,
    /// Carry out the plan without asking.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    place: RootArgs,
}

pub fn found(mut args: FoundArgs) -> Result {
    args.listener.is_guided = true;
    let site = Site::new(&args.name, &args.place.root, Kind::Dta.users())?;
    let founding = Founding::new(&site, &args)?;

    if let Some((wanted, proxy)) = args.dta.public_authority.as_ref().zip(proxy_of(&site))
        && *wanted != proxy.public_authority
    {
        let what = format!(
            "this D-TA is set up for {}; nothing was changed",
            proxy.public_authority.as_str()
        );
        return Err(conflict(what).remedy_is(RENAMING));
    }

    let is_founded = site.usual_state(Kind::Dta).join("state.db").exists();
    if is_founded {
        console::say(&format!("The D-TA {} has been founded already.", site.name));
        founding.apply_flags(true)?;
    } else {
        expect_no_past(&site)?;
        heading(1, 5, "this machine");
        founding.set_up()?;

        heading(2, 5, "the holders and the plan");
        let approvals = founding.planning().agree()?;
        founding.expect_use_of_flags()?;

        heading(3, 5, "the ceremony");
        founding.ceremony(&approvals)?;
    }

    if site.etc(FOUNDING).exists() || args.plan.is_some() || args.out.is_some() {
        founding.verify()?;
    }

    heading(4, 5, "the services");
    let target = Kind::Dta.target(&site.name);
    steps::start(&site, &[&target], &["hsm", "authority", "proxy"], || {
        founding.socket.status().is_ok()
    })?;

    heading(5, 5, "the unlock");
    let unlock = Unlock {
        socket: &founding.socket,
        keys: &founding.keys,
        shares: entries(&founding.out),
        new_log: None,
    };
    unlock.run()?;

    if Stamp::Made.age(&site.folder(Kind::Dta)).is_none() {
        backup::make(&site, Kind::Dta)?;
    }
    steps::check(&site, &[Level::Warn, Level::Fail])?;
    founding.announce()
}

/// Refuses to initialise a D-TA that has an anchor. Only an authority that has run writes one, so its state is lost, or
/// its disk is not mounted.
fn expect_no_past(site: &Site) -> Result {
    let Ok(config) = server_support::config::load::<authority::Config>(&site.config("authority"))
    else {
        return Ok(());
    };
    if entries(&config.anchor_dir).is_empty() {
        return Ok(());
    }

    let name = &site.name;
    let state = config.state_dir.display();
    Err(conflict(format!(
        "the D-TA {name} has run before, but {state} has no state.db"
    ))
    .remedy_is("mount its disk, or bring it back with `dta restore FOLDER`"))
}

struct Founding<'a> {
    site: &'a Site,
    args: &'a FoundArgs,
    plan: PathBuf,
    out: PathBuf,
    socket: SocketArgs,
    /// Each key of a script, with its passphrase's file. Empty if the holders come to the keyboard.
    keys: Vec<Scripted>,
}

impl<'a> Founding<'a> {
    fn new(site: &'a Site, args: &'a FoundArgs) -> Result<Self> {
        let made = args.people.new_holders.iter();
        let made = made.map(|name| key_path(Path::new(""), name));
        let keys = Vec::from_iter(args.holder_keys.iter().cloned().chain(made));
        let is_scripted = !args.holder_keys.is_empty() || !args.passphrase_files.is_empty();
        let order = "pass one for each --holder-key, and then one for each --new-holder";
        let keys = match is_scripted {
            true => pair_up(keys, &args.passphrase_files, order)?,
            false => Vec::new(),
        };

        let or_named = |given: &Option<PathBuf>, ending| {
            given
                .clone()
                .unwrap_or_else(|| format!("{}-{ending}", site.name).into())
        };
        Ok(Self {
            site,
            args,
            plan: or_named(&args.plan, "plan.toml"),
            out: or_named(&args.out, "ceremony"),
            socket: SocketArgs::at(site.operator_socket()),
            keys,
        })
    }

    fn set_up(&self) -> Result {
        // Setup writes these last.
        let has_token =
            !self.site.etc("softhsm2.conf").exists() || !entries(&self.site.tokens()).is_empty();
        let has_chain = proxy_of(self.site)
            .is_some_and(|proxy| proxy.tls_cert.exists() && proxy.tls_key.exists());

        if self.site.etc("pin").exists() && has_token && has_chain {
            self.apply_flags(false)?;
            let directory = self.site.directory();
            console::say(&format!("It is set up in {}.", directory.display()));
        } else {
            set_up_dta(self.site, &self.args.dta, &self.args.listener)?;
        }

        self.show_address();
        if self.site.is_trial() {
            print_wrapped("TRIAL: ", TRIAL);
        }
        steps::try_hsm(self.site)
    }

    /// Applies the flags to a machine that an earlier run has set up.
    fn apply_flags(&self, is_founded: bool) -> Result {
        let FoundArgs {
            dta,
            listener,
            people,
            ..
        } = self.args;

        if is_founded && (*people != PeopleArgs::default() || self.args.so_pin_file.is_some()) {
            if !self.plan.exists() {
                let what = format!(
                    "the flags that name people cannot be checked without {}",
                    self.plan.display()
                );
                return Err(
                    conflict(what).remedy_is("leave them out; only a reshare changes the holders")
                );
            }
            self.expect_use_of_flags()?;
        }

        dta.apply(self.site, is_founded)?;
        listener.apply(self.site, "proxy", is_founded)
    }

    fn expect_use_of_flags(&self) -> Result {
        let plan = self
            .planning()
            .expect_flags_in_plan("leave that flag out; only a reshare changes the holders")?;
        match self.args.so_pin_file.is_some() && plan.admin.is_none() {
            true => Err(
                conflict("the plan has no admin set, so --so-pin-file cannot take effect")
                    .remedy_is("leave the flag out"),
            ),
            false => Ok(()),
        }
    }

    fn planning(&self) -> Planning<'_> {
        let FoundArgs {
            people,
            holder_keys,
            passphrase_files,
            yes,
            ..
        } = self.args;
        Planning {
            site: self.site,
            args: people,
            file: &self.plan,
            passphrases: passphrase_files
                .get(holder_keys.len()..)
                .unwrap_or_default(),
            yes: *yes,
            recovered: None,
        }
    }

    /// Prints the public address, and warns if it does not resolve. A mistyped name would otherwise show only when the
    /// first customer calls.
    fn show_address(&self) {
        let Some(proxy) = proxy_of(self.site) else {
            return;
        };
        let address = proxy.public_authority.as_str();
        let host = proxy.public_authority.host();

        console::say(&format!("Customers call it at https://{address}."));
        if (host.as_str(), 0).to_socket_addrs().is_err() {
            print_wrapped(
                "warning: ",
                &format!(
                    "this machine cannot resolve {host}. If the name is mistyped, {RENAMING}."
                ),
            );
        }
    }

    fn ceremony(&self, approvals: &[PathBuf]) -> Result {
        let marker = self.site.etc(FOUNDING);
        if let Some(file) = self.leftovers().first().filter(|_| !marker.exists()) {
            return Err(conflict(format!("{} exists already", file.display()))
                .remedy_is("find out whose it is. Move it away, or name another --out"));
        }

        let lock = File::create(&marker).map_err(at(&marker))?;
        if lock.try_lock().is_err() {
            return Err(
                conflict("this D-TA's ceremony is under way in another process")
                    .remedy_is("let it end, and run the same command again"),
            );
        }
        // The ceremony inherits the lock, since it may outlive this process.
        rustix::io::fcntl_setfd(&lock, FdFlags::empty()).map_err(failed)?;

        self.put_leftovers_aside()?;
        Dta::new("ceremony run")?
            .arg(&self.plan)
            .with("--state-dir", [self.site.usual_state(Kind::Dta)])
            .with("--hsm-config", [self.site.config("hsm")])
            .with("--out", [&self.out])
            .with("--approval", approvals)
            .with("--holder-key", self.keys.iter().map(|(key, _)| key))
            .with("--passphrase-file", &self.args.passphrase_files)
            .with("--so-pin-file", &self.args.so_pin_file)
            .run()
    }

    /// The existing files that an earlier ceremony may have written.
    fn leftovers(&self) -> Vec<PathBuf> {
        let is_ours = |file: &PathBuf| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            ["manifest.json", "authority.vkey", "transcript.json"].contains(&&*name)
                || name.starts_with(&format!("{}-", self.site.name))
                    && (name.ends_with(".share") || name.contains(".paper"))
        };

        let mut left = entries(&self.site.usual_state(Kind::Dta));
        left.extend(entries(&self.out).into_iter().filter(is_ours));
        left
    }

    /// A ceremony that fails removes what it has made, but one that is killed cannot.
    fn put_leftovers_aside(&self) -> Result {
        let Some(aside) = steps::put_aside(self.site, self.leftovers())? else {
            return Ok(());
        };

        let note = format!(
            "An earlier ceremony was killed before it had founded the D-TA. Its files are now in {}, and its shares \
             open nothing. It may have left keys on the HSM token too, which the vendor's tool can remove.",
            aside.display()
        );
        print_wrapped("note: ", &note);
        Ok(())
    }

    fn verify(&self) -> Result {
        let marker = self.site.etc(FOUNDING);
        if !self.out.exists() && !marker.exists() {
            let what = format!("the ceremony's records are not in {}", self.out.display());
            return Err(conflict(what).remedy_is("leave out --plan and --out"));
        }
        if !self.out.exists() {
            let what = format!(
                "the ceremony's records are not verified yet, and {} is not here",
                self.out.display()
            );
            return Err(failed(what).remedy_is(format!(
                "run this command in the ceremony's directory. If you have verified them by hand, remove {}",
                marker.display()
            )));
        }

        steps::verify_records(&self.out, &self.plan)?;
        ceremony::cli::last_plan::keep(self.site, 1, &files::read_text(&self.plan, LONGEST_FILE)?);

        // The nightly check then goes by the ceremony's key, and not by what the authority reports.
        if !self.site.etc(VKEY).exists() {
            let key = files::read(&self.out.join(VKEY), LONGEST_FILE)?;
            files::create(&self.site.etc(VKEY), &key, Privacy::Public)?;
        }
        files::raw::remove_if_there(&marker).map_err(failed)
    }

    fn announce(&self) -> Result {
        let name = &self.site.name;
        let is_trial = self.site.is_trial();
        if is_json() {
            return print_json(&serde_json::json!({
                "name": name,
                "authority_id": manifest_chain(&self.socket)?.authority_id(),
                "trial": is_trial,
                "plan": self.plan,
                "out": self.out,
            }));
        }

        let kind = if is_trial { "trial D-TA" } else { "D-TA" };
        console::say(&format!("\nThe {kind} {name} is unlocked."));
        self.show_address();
        print_wrapped(
            "",
            &format!(
                "Each holder copies their share from {}, and keeps it: the D-TA needs its holders after every restart.",
                self.out.display()
            ),
        );

        backup::say_what_to_keep(self.site, Kind::Dta);
        steps::say_what_is_open(self.site);
        print_wrapped(
            "Next: ",
            "register a login's request with `dta customer accept FILE`.",
        );
        Ok(())
    }
}

fn proxy_of(site: &Site) -> Option<proxy::Config> {
    server_support::config::load(&site.config("proxy")).ok()
}
