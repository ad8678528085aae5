//! `dta restore`: from a backup folder to a running D-TA or login, on a machine that has only the package.
//!
//! It examines the folder before it writes anything. From the operator's consent to the end, the file `restoring` in the
//! site's directory names the backup, so that the same command goes on where it was.

mod dta;
mod login;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use base::Result;
use base::error::{Context, conflict, failed, refused, usage};
use base::files::{self, Privacy, raw};
use base::time::unix_seconds;
use service::backups::Stamp;
use site::consent::confirm;
use site::console::{self, Needed, print_wrapped};
use site::files::{at, entries};
use site::output::{is_json, print_json};
use site::{Kind, RESTORING, RootArgs, Site, plain_path};

use crate::backup::{self, Configuration, Moves, Set, recovery_key};
use crate::certificate::Listener;
use crate::doctor::Level;
use crate::questions::{CertificateArgs, ask, existing};
use crate::steps;

const LONGEST_CONFIGURATION: u64 = 256 << 20;
/// In the backup folder, while it is being copied there.
const ARRIVING: &str = ".arriving";
const RECOVERY_KEY: Needed = Needed {
    what: "the login's recovery key",
    instead: "pass --recovery-key",
};

/// Bring a D-TA or a login back from its backup folder, on a machine that has only the package.
///
/// It says what will be lost, and asks before it writes anything. It then asks for what no backup holds. If it stops,
/// run it again: it goes on where it was.
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  dta restore /mnt/backups/east\n  \
    dta restore /mnt/backups/login --recovery-key login.recovery-key\n  \
    dta restore /mnt/backups/east --check")]
pub struct RestoreArgs {
    /// A copy of /var/backups/dta/NAME or /var/backups/dta-login/NAME.
    #[arg(value_name = "FOLDER")]
    folder: PathBuf,
    /// Only check that the folder would do. This changes nothing, and works on any machine.
    #[arg(long, conflicts_with_all = ["yes", "CertificateArgs", "DtaArgs"])]
    check: bool,
    /// One of the folder's nightly-* files [default: the newest].
    #[arg(long, value_name = "FILE")]
    backup: Option<PathBuf>,
    /// For a login: the file with its recovery key.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    recovery_key: Option<PathBuf>,
    #[command(flatten)]
    dta: DtaArgs,
    #[command(flatten)]
    certificate: CertificateArgs,
    /// Restore without asking.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    place: RootArgs,
}

/// What only a D-TA needs.
#[derive(Debug, Default, PartialEq, clap::Args)]
struct DtaArgs {
    /// For a D-TA: a file of mode 0600 with the HSM token's user PIN. It is copied.
    #[arg(long, value_name = "FILE", value_parser = existing)]
    pin_file: Option<PathBuf>,
    /// For a D-TA: the directory on another disk for the last checkpoint [default: as before].
    #[arg(long, value_name = "DIR", value_parser = plain_path)]
    anchor_dir: Option<PathBuf>,
    /// For a D-TA whose audit log has survived: its directory. The log then goes on.
    #[arg(long, value_name = "DIR")]
    audit: Option<PathBuf>,
    /// With --audit: discard the changes that the log shows and the backup lacks.
    #[arg(long, requires = "audit")]
    accept_older: bool,
    /// For a D-TA: begin a new log, even if the folder's copy seems complete.
    #[arg(long, conflicts_with = "audit")]
    log_is_lost: bool,
    /// For scripts: a holder's key file, called NAME.holder; repeat for each holder who unlocks.
    #[arg(long = "holder-key", value_name = "FILE", value_parser = existing, requires = "shares")]
    holder_keys: Vec<PathBuf>,
    /// For scripts: the passphrase of each --holder-key.
    #[arg(long = "passphrase-file", value_name = "FILE")]
    passphrase_files: Vec<PathBuf>,
    /// For scripts: a share file under its own name, or a directory of them; repeat for several.
    #[arg(long = "share", value_name = "FILE|DIR", requires = "holder_keys")]
    shares: Vec<PathBuf>,
}

/// A backup that has been read, and the site that it is to become.
struct Restore<'a> {
    args: &'a RestoreArgs,
    set: Set,
    configuration: Configuration,
    site: Site,
    moves: Moves,
}

pub fn restore(args: &RestoreArgs) -> Result {
    let set = choose(args)?;
    let configuration = read(args, &set)?;
    let name = &configuration.name;
    let site = match args.check {
        true => Site::at(name, &args.place.root),
        false => Site::new(name, &args.place.root, set.kind.users())?,
    };
    let mut moves = configuration.moves_to(&site.root);
    if let Some((new, old)) =
        (args.dta.anchor_dir.as_ref()).zip(configuration.setting("authority", "anchor_dir"))
    {
        moves.0.insert(0, (old, new.display().to_string()));
    }
    let restore = Restore {
        args,
        set,
        configuration,
        site,
        moves,
    };
    match restore.set.kind {
        Kind::Dta => restore.dta(),
        Kind::Login => restore.login(),
    }
}

/// Never passes over a newer backup in silence.
fn choose(args: &RestoreArgs) -> Result<Set> {
    let (all, shown) = (Set::all_in(&args.folder), args.folder.display());
    let set = match &args.backup {
        Some(file) => {
            let (own, name) = (args.folder.canonicalize().ok(), file.file_name().unwrap_or_default());
            let is_inside = file == name || file.with_file_name("").canonicalize().ok() == own;
            Set::of(&args.folder.join(name)).filter(|set| is_inside && all.contains(set)).ok_or_else(|| {
                usage(format!("{} is no backup in {shown}", file.display())).remedy_is("name one of its nightly-* files")
            })?
        }
        None => all.last().cloned().ok_or_else(|| {
            let inner = entries(&args.folder).into_iter().find(|it| !Set::all_in(it).is_empty());
            refused(format!("{shown} holds no backup")).remedy_is(match inner {
                Some(inner) => format!("name {}", inner.display()),
                None => "name a copy of /var/backups/dta/NAME or /var/backups/dta-login/NAME, which has nightly-* files, and run this as root".to_owned(),
            })
        })?,
    };
    let Some(lacking) = [set.state(), set.configuration()]
        .into_iter()
        .find(|file| !file.exists())
    else {
        return Ok(set);
    };
    let whole = all
        .iter()
        .rfind(|it| it.state().exists() && it.configuration().exists());
    Err(refused(format!("{} is missing", lacking.display())).remedy_is(match (whole, set.kind) {
        (Some(whole), _) => format!("copy the folder again, or take an earlier backup with --backup {}", whole.state().display()),
        (None, Kind::Dta) => "an earlier release has made this folder; follow \"By hand\" in docs/ceremony/restore.md".to_owned(),
        (None, Kind::Login) => "this login had no recovery key; follow \"Only the database\" in docs/login/backup.md".to_owned(),
    }))
}

fn read(args: &RestoreArgs, set: &Set) -> Result<Configuration> {
    let file = set.configuration();
    let bytes = raw::read_regular(&file, LONGEST_CONFIGURATION)
        .map_err(|error| failed(format!("cannot read {}: {error}", file.display())))?;
    let json = match set.kind {
        Kind::Dta if args.recovery_key.is_some() => {
            return Err(usage(
                "this is a D-TA's folder, which needs no --recovery-key",
            ));
        }
        Kind::Login if args.dta != DtaArgs::default() => {
            return Err(
                usage("this is a login's folder, so the flags for a D-TA do not fit")
                    .remedy_is("leave them out"),
            );
        }
        Kind::Dta => bytes.into(),
        Kind::Login => {
            let key = ask(
                args.recovery_key.clone(),
                "file with the recovery key: ",
                RECOVERY_KEY,
                existing,
            )?;
            recovery_key::open(&recovery_key::read(&key)?, &file, &bytes)?
        }
    };
    let again = "copy the folder again, or take an earlier backup with --backup";
    let configuration = Configuration::parse(&json)
        .map_err(|error| error.remedy_is(again))
        .context(format!("cannot use {}", file.display()))?;
    if configuration.kind != set.kind || configuration.backup != backup::hash_of(&set.state())? {
        let what = format!(
            "{} is cut off or changed: it is not the file that was backed up",
            set.state().display()
        );
        return Err(refused(what).remedy_is(again));
    }
    if set.kind == Kind::Dta && configuration.setting("hsm", "module").is_none() {
        return Err(refused(format!("{} has no hsm.toml", file.display()))
            .remedy_is("follow \"By hand\" in docs/ceremony/restore.md"));
    }
    Ok(configuration)
}

impl Restore<'_> {
    /// When the backup was made, and how long ago.
    fn made(&self) -> String {
        let made = self.configuration.made;
        let ago = match unix_seconds().saturating_sub(made) / 3_600 {
            hours @ ..48 => format!("{hours} h"),
            hours => format!("{} days", hours / 24),
        };
        format!("{} ({ago} ago)", ::login::mail::moment(made.cast_signed()))
    }

    /// A path of the old configuration, as it is on this machine.
    fn path(&self, role: &str, key: &str) -> Result<PathBuf> {
        let named = (self
            .site
            .setting(role, key)
            .pop()
            .filter(|_| !self.args.check))
        .or_else(|| {
            Some(
                self.moves
                    .apply(&self.configuration.setting(role, key)?)
                    .to_string(),
            )
        });
        let named =
            named.ok_or_else(|| refused(format!("the backup's {role}.toml has no `{key}`")))?;
        Ok(self.site.etc(&named))
    }

    fn checked(&self, mut facts: serde_json::Value) -> Result {
        if !is_json() {
            console::say("\nThis folder would do.");
            return Ok(());
        }
        facts["ok"] = true.into();
        self.report(facts)
    }

    fn report(&self, mut facts: serde_json::Value) -> Result {
        facts["name"] = self.site.name.clone().into();
        facts["kind"] = serde_json::json!(self.set.kind);
        facts["backup"] = serde_json::json!(self.set.state());
        facts["made"] = self.configuration.made.into();
        print_json(&facts)
    }

    /// Whether an earlier run has begun this restore. Refuses a site that `has_state` of its own.
    fn is_under_way(&self, has_state: bool, otherwise: &str) -> Result<bool> {
        let Ok(begun) = fs::read_to_string(self.site.etc(RESTORING)) else {
            let what = format!(
                "{} is on this machine already, with its state; nothing was changed",
                self.site.name
            );
            return if has_state {
                Err(conflict(what).remedy_is(otherwise))
            } else {
                Ok(false)
            };
        };
        // Once the state is back, the timer may have added a newer backup to the folder.
        if self.set.state().ends_with(&begun)
            || has_state && self.args.backup.is_none() && self.is_taken_over()
        {
            return Ok(true);
        }
        // Until then, the operator may still choose another backup.
        if !has_state {
            return Ok(false);
        }
        Err(conflict(format!("a restore from {begun} is under way")).remedy_is(format!(
            "pass --backup {begun}. To begin anew, stop the site's services, and move {} and its state away",
            self.site.directory().display()
        )))
    }

    /// Whether this machine's own folder has the backup.
    fn is_taken_over(&self) -> bool {
        let (own, state) = (self.site.folder(self.set.kind), self.set.state());
        own.join(state.file_name().unwrap_or_default()).exists()
    }

    /// The site's files that are on this machine already, with other content than the backup's.
    fn kept(&self) -> Vec<String> {
        let differs = |entry: &backup::Entry| {
            let path = self.site.root.join(&entry.path);
            let found = base::text::read_bytes(&path, base::text::LONGEST_FILE).ok()?;
            (found != entry.bytes(&self.moves)?).then(|| path.display().to_string())
        };
        self.configuration
            .files
            .iter()
            .filter_map(differs)
            .collect()
    }

    /// Asks, and marks the restore as under way.
    fn consent(&self) -> Result {
        for entry in &self.configuration.files {
            if let Some(from) = &entry.from {
                let to = self.site.root.join(&entry.path);
                print_wrapped(
                    "note: ",
                    &format!("{from:?} comes back as {}.", to.display()),
                );
            }
        }
        let (kept, marker) = (self.kept(), self.site.etc(RESTORING));
        // An earlier attempt has laid out the files of another backup.
        let is_second = marker.exists();
        if !kept.is_empty() {
            print_wrapped(
                "note: ",
                &format!(
                    "these files differ from the backup's, and {}: {}",
                    if is_second { "are moved away" } else { "stay" },
                    kept.join(", ")
                ),
            );
        }
        print_wrapped(
            "",
            "The old machine must be off, and must never start again.",
        );
        confirm(self.args.yes, "Restore it?", "nothing was changed")?;
        let moved = kept.iter().filter(|_| is_second).map(PathBuf::from);
        if let Some(aside) = steps::put_aside(&self.site, moved.collect())? {
            print_wrapped("note: ", &format!("they are now in {}.", aside.display()));
        }
        let directory = self.site.directory();
        fs::create_dir_all(&directory).map_err(at(&directory))?;
        let state = self.set.state();
        let name = state.file_name().unwrap_or_default().as_encoded_bytes();
        Ok(files::replace(&marker, name, Privacy::Public)?)
    }

    /// Writes the configuration, and takes the folder over. Returns the lock that keeps a second restore out.
    ///
    /// A site that `has_state` has its files already. One that is gone since, such as a checkpoint that `dta login
    /// accept-log` has put aside, must not come back.
    fn lay_out(&self, has_state: bool) -> Result<File> {
        let (site, marker) = (&self.site, self.site.etc(RESTORING));
        let lock = File::open(&marker).map_err(at(&marker))?;
        lock.try_lock().map_err(|_| {
            conflict("another restore of this site is running").remedy_is("let it end")
        })?;
        for entry in self.configuration.files.iter().filter(|_| !has_state) {
            entry.lay_out(site, &site.root, &self.moves, 0)?;
        }
        site.write_missing(&[])?;
        self.take_folder()?;
        Ok(lock)
    }

    /// The next copy off the machine mirrors this machine's folder, so that must have the earlier backups and the old log.
    fn take_folder(&self) -> Result {
        let (kind, own) = (self.set.kind, self.site.folder(self.set.kind));
        let arriving = own.join(ARRIVING);
        if !self.is_taken_over() || arriving.exists() {
            self.site.own_directory(&own, kind.user())?;
            // What another copy has left stays in the folder, and so in the next copy.
            let (left, aside) = (
                entries(&own),
                own.join(format!("earlier-{}", unix_seconds())),
            );
            if !self.is_taken_over() && !left.is_empty() {
                fs::create_dir_all(&aside).map_err(at(&aside))?;
                for path in left.iter().filter(|path| **path != aside) {
                    fs::rename(path, aside.join(path.file_name().unwrap_or_default()))
                        .map_err(at(path))?;
                }
            }
            File::create(&arriving).map_err(at(&arriving))?;
            let mut copy = Command::new("cp");
            steps::succeed(
                copy.args(["-RPT", "--preserve=timestamps,links", "--"])
                    .args([&self.args.folder, &own]),
            )?;
            steps::succeed(Command::new("sync").arg("-f").arg(&own))?;
            raw::remove_if_there(&Stamp::Copied.path(&own)).map_err(at(&own))?;
            fs::remove_file(&arriving).map_err(at(&arriving))?;
        }
        self.site.give_all(&own, kind.user())
    }

    /// Gives the proxy or the portal the certificate of the flags. Asks for one if it has none.
    fn certify(&self, role: &str) -> Result {
        let Some(listener) = Listener::of(&self.site.directory(), role) else {
            return self.args.certificate.expect_none(role);
        };
        let (flags, [chain, key]) = (&self.args.certificate, &listener.files);
        let is_whole = chain.exists() && (key.exists() || flags.tls_key.is_some());
        if !is_whole && !flags.has_any() {
            let held = chain
                .exists()
                .then(|| format!(", which is {}", chain.display()));
            let what = format!(
                "No backup holds the TLS key. Name a new certificate, or the old one{}.",
                held.unwrap_or_default()
            );
            print_wrapped("", &what);
        }
        let answers = if is_whole {
            flags.clone()
        } else {
            flags.asked()?
        };
        answers.renew(&self.site, &listener, true)
    }

    /// Starts the target, and all else that was enabled.
    fn start(&self, roles: &[&str], is_ready: impl Fn() -> bool) -> Result {
        let target = self.set.kind.target(&self.site.name);
        let mut units = Vec::from_iter(self.configuration.units.iter().map(String::as_str));
        units.retain(|unit| *unit != target);
        units.insert(0, &target);
        steps::start(&self.site, &units, roles, is_ready)
    }

    /// Makes the first backup on this machine, and ends the restore.
    fn finish(&self) -> Result {
        backup::make(&self.site, self.set.kind)?;
        steps::check(&self.site, &[Level::Warn, Level::Fail])?;
        let marker = self.site.etc(RESTORING);
        fs::remove_file(&marker).map_err(at(&marker))
    }
}

fn say_lost(all: &[String]) {
    console::say("\nWhat a restore loses:");
    all.iter().for_each(|one| print_wrapped("  - ", one));
}

fn has_file(directory: &Path, name: &str) -> bool {
    directory.join(name).exists()
}
