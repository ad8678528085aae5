//! `dta found`: from an installed package to an unlocked D-TA.

use std::fs::{self, File};
use std::net::ToSocketAddrs;
use std::path::{Path, PathBuf};
use std::process::Command;

use base::error::{conflict, failed, usage};
use base::files::{self, Privacy};
use base::time::unix_seconds;
use base::{Error, Exit, Result};
use ceremony::cli::socket::{SocketArgs, manifest_chain};
use ceremony::keys::sharefile::ShareFileName;
use ceremony::keys::{key_path, public_path};
use ceremony::terminal::screens::print_wrapped;
use ceremony::terminal::{Needed, console, print_json};
use control::holder::{HolderName, HolderPublic, LONGEST_PUBLIC_FILE};
use control::operator::{AuthorityState, StatusReport};
use rustix::io::FdFlags;

use super::TRIAL;
use super::steps::{self, Dta, heading};
use crate::install::questions::{DtaArgs, ListenArgs, PlaceArgs, ask, name};
use crate::install::setup::set_up_dta;
use crate::install::site::{DTA_USERS, Site, at};

/// This file exists from the beginning of a ceremony until its records are verified.
const UNDER_WAY: &str = "founding";
const RENAMING: &str = "follow \"Another host name\" in /usr/share/doc/dta/operations/install.md";
const HOLDERS: Needed = Needed {
    what: "the holders",
    instead: "pass --holder-pub for each, or --plan",
};
const QUORUM: Needed = Needed {
    what: "the number of holders who unlock",
    instead: "pass --m",
};

/// Set up a D-TA on this machine, found it, start it and unlock it.
///
/// It asks for whatever the flags do not say, and shows the plan before the ceremony begins. All holders must be present.
/// If it stops, run it again in the same directory: it goes on where it was.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta found east\n  \
    dta found east --public-authority east.example --softhsm --self-signed --new-holder alice")]
pub(crate) struct FoundArgs {
    /// The D-TA's name: 1 to 28 characters from a-z 0-9 -
    #[arg(value_parser = name)]
    name: String,
    #[command(flatten)]
    dta: DtaArgs,
    #[command(flatten)]
    listener: ListenArgs,
    /// The public file that a holder has made with `dta holder new`; repeat for each holder.
    #[arg(long = "holder-pub", value_name = "FILE")]
    holders: Vec<PathBuf>,
    /// Make this holder's key in the current directory, as for a trial; repeat for several.
    #[arg(long = "new-holder", value_name = "NAME")]
    new_holders: Vec<HolderName>,
    /// How many holders are needed to unlock.
    #[arg(long)]
    m: Option<u8>,
    /// Where the plan is written. If the file exists, that plan is used [default: NAME-plan.toml].
    #[arg(long, value_name = "FILE")]
    plan: Option<PathBuf>,
    /// For a plan with approvers: an approval, or a directory of them; repeat for several.
    #[arg(long = "approval", value_name = "FILE|DIR")]
    approvals: Vec<PathBuf>,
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
    place: PlaceArgs,
}

pub(crate) fn found(mut args: FoundArgs) -> Result {
    args.listener.is_guided = true;
    let site = args.place.site(&args.name, &DTA_USERS)?;
    let founding = Founding::new(&site, &args)?;
    if let Some((wanted, proxy)) = args.dta.public_authority.as_ref().zip(site.proxy())
        && *wanted != proxy.public_authority
    {
        let what = format!(
            "this D-TA is set up for {}; nothing was changed",
            proxy.public_authority.as_str()
        );
        return Err(conflict(what).remedy_is(RENAMING));
    }
    let is_founded = site.place("var/lib/dta").join("state.db").exists();
    if is_founded {
        console::say(&format!("The D-TA {} has been founded already.", site.name));
    } else {
        expect_no_past(&site)?;
        heading(1, 5, "this machine");
        founding.set_up()?;
        heading(2, 5, "the holders and the plan");
        founding.plan()?;
        heading(3, 5, "the ceremony");
        founding.ceremony()?;
    }
    if site.etc(UNDER_WAY).exists() {
        founding.verify()?;
    }
    heading(4, 5, "the services");
    let target = format!("dta@{}.target", site.name);
    steps::start(&site, &[&target], &["hsm", "authority", "proxy"], || {
        founding.socket.status().is_ok()
    })?;
    heading(5, 5, "the unlock");
    if founding.unlock()?.last_backup.is_none() {
        steps::back_up(&site)?;
    }
    steps::check(&site, &["warn", "fail"])?;
    founding.announce()
}

/// Only an authority that has run writes an anchor. So its state is lost, or its disk is not mounted.
fn expect_no_past(site: &Site) -> Result {
    let Ok(config) = service::config::load::<authority::Config>(&site.etc("authority.toml")) else {
        return Ok(());
    };
    if entries(&config.anchor_dir).is_empty() {
        return Ok(());
    }
    let (name, state) = (&site.name, config.state_dir.display());
    Err(conflict(format!(
        "the D-TA {name} has run before, but {state} has no state.db"
    ))
    .remedy_is("mount its disk, or restore it from a backup (docs/ceremony/restore.md)"))
}

struct Founding<'a> {
    site: &'a Site,
    args: &'a FoundArgs,
    plan: PathBuf,
    out: PathBuf,
    socket: SocketArgs,
    /// Each key of a script, with its passphrase's file. Empty if the holders come to the keyboard.
    keys: Vec<(PathBuf, &'a PathBuf)>,
}

impl<'a> Founding<'a> {
    fn new(site: &'a Site, args: &'a FoundArgs) -> Result<Self> {
        let made = args.new_holders.iter();
        let made = made.map(|name| key_path(Path::new(""), name));
        let keys = Vec::from_iter(args.holder_keys.iter().cloned().chain(made));
        let is_scripted = !args.holder_keys.is_empty() || !args.passphrase_files.is_empty();
        if is_scripted && keys.len() != args.passphrase_files.len() {
            let (keys, files) = (keys.len(), args.passphrase_files.len());
            return Err(usage(format!(
                "{keys} keys and {files} --passphrase-file do not pair up"
            ))
            .remedy_is("pass one for each --holder-key, and then one for each --new-holder"));
        }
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
            socket: SocketArgs {
                socket: site.place("run/dta").join("operator.sock"),
            },
            keys: keys.into_iter().zip(&args.passphrase_files).collect(),
        })
    }

    fn set_up(&self) -> Result {
        // Setup writes these last.
        let has_token = !self.site.etc("softhsm2.conf").exists()
            || !entries(&self.site.place("var/lib/dta-hsm")).is_empty();
        let is_done = self.site.etc("pin").exists() && has_token && self.site.chain().is_some();
        if is_done && !self.args.dta.has_any() {
            let directory = self.site.place("etc/dta");
            console::say(&format!("It is set up in {}.", directory.display()));
        } else {
            set_up_dta(self.site, &self.args.dta, &self.args.listener)?;
        }
        self.show_address();
        if self.site.is_trial() {
            print_wrapped("TRIAL: ", TRIAL);
        }
        steps::check(self.site, &["fail"])
    }

    /// A mistyped name would otherwise show only when the first customer calls.
    fn show_address(&self) {
        let Some(proxy) = self.site.proxy() else {
            return;
        };
        let (address, host) = (
            proxy.public_authority.as_str(),
            proxy.public_authority.host(),
        );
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

    /// Writes the plan unless it exists, shows it, and asks whether to carry it out.
    fn plan(&self) -> Result {
        let shown = self.plan.display();
        let has_flags = !self.args.holders.is_empty() || !self.args.new_holders.is_empty();
        if has_flags || self.args.m.is_some() || !self.plan.exists() {
            let text = self.draft(has_flags)?;
            match fs::read(&self.plan) {
                Ok(found) if found == text => {}
                Ok(_) => {
                    return Err(conflict(format!("{shown} holds another plan")).remedy_is(
                        "remove it, or leave out --holder-pub, --new-holder and --m to carry it out",
                    ));
                }
                Err(_) => files::create(&self.plan, &text, Privacy::Public)?,
            }
        }
        let plan = fs::read(&self.plan).ok();
        let check = Dta::new("ceremony check")?.arg(&self.plan);
        check.run(self.site)?;
        print_wrapped(
            "",
            &format!(
                "Each holder now checks that the signing key under their name is their own. For further sets or for \
                 approvers, say no, and write {shown} anew with `dta ceremony plan`."
            ),
        );
        let otherwise = format!(
            "`dta found {}` asks again; for another plan, edit or remove {shown} first",
            self.site.name
        );
        steps::confirm(self.args.yes, "Found the D-TA by this plan?", &otherwise)?;
        // The ceremony reads the file again, and the question may have been open for long.
        if fs::read(&self.plan).ok() != plan {
            return Err(
                conflict(format!("{shown} has changed since it was shown")).remedy_is(format!(
                    "run `dta found {}`, which shows it as it is now",
                    self.site.name
                )),
            );
        }
        Ok(())
    }

    fn draft(&self, has_flags: bool) -> Result<Vec<u8>> {
        let mut holders = self.args.holders.clone();
        let passphrases = self.args.passphrase_files.iter();
        let mut passphrases = passphrases.skip(self.args.holder_keys.len());
        for name in &self.args.new_holders {
            holders.push(self.new_holder(name, passphrases.next())?);
        }
        if !has_flags {
            holders = self.ask_for_holders()?;
        }
        let (n, most) = (holders.len(), holders.len() / 2 + 1);
        let m = ask(
            self.args.m.map(usize::from).or((n == 1).then_some(1)),
            &format!("how many of the {n} holders must come to unlock it [{most}]: "),
            QUORUM,
            |text| match text.parse() {
                _ if text.is_empty() => Ok(most),
                Ok(m) if (1..=n).contains(&m) => Ok(m),
                _ => Err(format!("expected a number from 1 to {n}")),
            },
        )?;
        Dta::new("ceremony plan")?
            .with("--authority", [&self.site.name])
            .with("--m", [m.to_string()])
            .with("--holder-pub", holders)
            .with("--hsm-config", [self.site.etc("hsm.toml")])
            .output()
    }

    fn ask_for_holders(&self) -> Result<Vec<PathBuf>> {
        HOLDERS.check()?;
        print_wrapped(
            "",
            "Each holder makes a key on their own machine, with `dta holder new NAME`, and sends you \
             NAME.holder.pub. For a trial, type a name in place of a file.",
        );
        let mut holders = Vec::new();
        loop {
            let more = if holders.is_empty() {
                ""
            } else {
                " (Enter: no more)"
            };
            let prompt = format!("public file of holder {}{more}: ", holders.len() + 1);
            let typed = console::ask_path(&prompt, HOLDERS)?;
            match typed.parse::<HolderName>() {
                _ if typed.is_empty() && !holders.is_empty() => return Ok(holders),
                _ if typed.is_empty() => {}
                Ok(name) if !typed.contains('.') && !Path::new(&typed).is_file() => {
                    let public = public_path(Path::new(""), &name);
                    let question = match public.exists() {
                        true => format!("{} exists already. Use that key?", public.display()),
                        false => format!("Make a key for {name} on this machine?"),
                    };
                    if console::ask_yes(&question)? {
                        holders.push(self.new_holder(&name, None)?);
                    }
                }
                _ => match read_holder(Path::new(&typed)) {
                    Ok(()) => holders.push(typed.into()),
                    Err(error) => console::complain(&error, error.remedy()),
                },
            }
        }
    }

    /// Returns the public file. An earlier run may have made it.
    fn new_holder(&self, name: &HolderName, passphrase: Option<&PathBuf>) -> Result<PathBuf> {
        let public = public_path(Path::new(""), name);
        if public.exists() {
            let note = format!("{name} keeps the key in {}.", public.display());
            print_wrapped("note: ", &note);
        } else {
            let new = Dta::new("holder new")?.arg(name.as_str());
            new.with("--passphrase-file", passphrase).run(self.site)?;
        }
        Ok(public)
    }

    fn ceremony(&self) -> Result {
        let marker = self.site.etc(UNDER_WAY);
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
            .with("--state-dir", [self.site.place("var/lib/dta")])
            .with("--hsm-config", [self.site.etc("hsm.toml")])
            .with("--out", [&self.out])
            .with("--approval", &self.args.approvals)
            .with("--holder-key", self.keys.iter().map(|(key, _)| key))
            .with("--passphrase-file", &self.args.passphrase_files)
            .with("--so-pin-file", &self.args.so_pin_file)
            .run(self.site)
    }

    /// What is there of the files that a ceremony writes.
    fn leftovers(&self) -> Vec<PathBuf> {
        let is_ours = |file: &PathBuf| {
            let name = file.file_name().unwrap_or_default().to_string_lossy();
            ["manifest.json", "authority.vkey", "transcript.json"].contains(&&*name)
                || name.starts_with(&format!("{}-", self.site.name))
                    && (name.ends_with(".share") || name.contains(".paper"))
        };
        let mut left = entries(&self.site.place("var/lib/dta"));
        left.extend(entries(&self.out).into_iter().filter(is_ours));
        left
    }

    /// A ceremony that fails removes what it has made, but one that is killed cannot.
    fn put_leftovers_aside(&self) -> Result {
        let left = self.leftovers();
        if left.is_empty() {
            return Ok(());
        }
        let aside = PathBuf::from(format!("{}-stopped-{}", self.site.name, unix_seconds()));
        files::make_directories(&aside)?;
        // The state may be on another disk.
        let moved = Command::new("mv")
            .arg("-t")
            .arg(&aside)
            .arg("--")
            .args(left)
            .status();
        if !moved.is_ok_and(|status| status.success()) {
            return Err(failed("cannot move away what an earlier ceremony has left"));
        }
        let note = format!(
            "An earlier ceremony was killed before it had founded the D-TA. Its files are now in {}, and its shares \
             open nothing. It may have left keys on the HSM token too, which the vendor's tool can remove.",
            aside.display()
        );
        print_wrapped("note: ", &note);
        Ok(())
    }

    fn verify(&self) -> Result {
        let marker = self.site.etc(UNDER_WAY);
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
        Dta::new("ceremony verify")?
            .with("--transcript", [self.out.join("transcript.json")])
            .with("--manifest", [self.out.join("manifest.json")])
            .with("--vkey", [self.out.join("authority.vkey")])
            .with("--plan", [&self.plan])
            .run(self.site)?;
        fs::remove_file(marker).map_err(failed)
    }

    /// Calls one holder after another, until there are enough.
    fn unlock(&self) -> Result<StatusReport> {
        loop {
            let status = self.socket.status()?;
            if status.state == AuthorityState::Unlocked {
                return Ok(status);
            }
            let unlock = Dta::new("unlock --no-wait")?.with("--socket", [&self.socket.socket]);
            let at_hand = |(key, passphrase): &(PathBuf, &'a PathBuf)| {
                Some((key.clone(), *passphrase, self.awaited_share(&status, key)?))
            };
            match self.keys.iter().find_map(at_hand) {
                Some((key, passphrase, share)) => unlock
                    .with("--holder-key", [key])
                    .with("--passphrase-file", [passphrase])
                    .with("--share", [share]),
                None if console::can_ask() => unlock,
                None => {
                    let (have, m) = (status.accepted.len(), status.set.m);
                    let what = format!("the D-TA is sealed: it has {have} of {m} shares");
                    return Err(Error::new(Exit::Sealed, what).remedy_is(
                        "have holders run `dta unlock`, and run the same command again",
                    ));
                }
            }
            .run(self.site)?;
        }
    }

    /// The file in which the ceremony has left this holder's share, unless the authority has that share already.
    fn awaited_share(&self, status: &StatusReport, key: &Path) -> Option<PathBuf> {
        let holder = key.file_stem()?.to_str()?;
        let index = status.set.holders.iter().position(|one| one == holder)? + 1;
        if status.accepted.iter().any(|share| share.holder == holder) {
            return None;
        }
        let is_it = |path: &PathBuf| {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            name.parse().is_ok_and(|name: ShareFileName| {
                name.set_id.to_string() == status.set.id && usize::from(name.index.get()) == index
            })
        };
        entries(&self.out).into_iter().find(is_it)
    }

    fn announce(&self) -> Result {
        let (name, is_trial) = (&self.site.name, self.site.is_trial());
        if self.site.is_quiet {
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
                "Each holder takes their share out of {}, and keeps it: the D-TA needs its holders after every restart.",
                self.out.display()
            ),
        );
        print_wrapped(
            "Next: ",
            "register a login's request with `dta customer accept FILE`.",
        );
        Ok(())
    }
}

fn entries(directory: &Path) -> Vec<PathBuf> {
    let all = directory.read_dir().into_iter().flatten().flatten();
    let all = all.filter(|entry| entry.file_name() != "lost+found");
    all.map(|entry| entry.path()).collect()
}

fn read_holder(file: &Path) -> Result {
    let read = HolderPublic::parse(&files::read(file, LONGEST_PUBLIC_FILE)?);
    read.map(drop).map_err(|error| {
        let remedy = error.remedy();
        failed(error).with_remedy(remedy)
    })
}
