//! `dta restore`: from any backup to a running D-TA or login.
//!
//! The command examines the backup before it writes anything. From the operator's consent to the end, the file
//! `restoring` in the instance's directory names the backup, so that the same command can resume. `progress` finds how
//! far the restore has come.
//!
//! This file has the steps that both kinds of instance share. `dta` and `login` put them in order.

mod args;
mod database;
mod dta;
mod layout;
mod login;
mod old_log;
mod older;
mod recovery;
mod source;
mod stage;
mod staging;
mod token;

use std::fs::{self, File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use base::Result;
use base::error::{conflict, failed, refused, usage};
use base::files::{self, Privacy, raw};
use base::time::unix_seconds;
use cli_support::consent::confirm;
use cli_support::console::{self, print_wrapped};
use cli_support::files::{at, entries};
use cli_support::output::{is_json, print_json};
use cli_support::{Kind, RESTORING, Site};
use server_support::backups::Stamp;
use tempfile::TempDir;

pub use self::args::RestoreArgs;
use self::args::expect_none;
pub use self::database::restore_database;
use self::source::Source;
pub(crate) use self::stage::{holds_the_folder, is_unfinished};
use crate::backup::{self, Configuration, Entry, Moves, real};
use crate::certificate::Listener;
use crate::doctor::Level;
use crate::steps;

/// This file is in the backup folder while a restore copies backups into it.
const ARRIVING: &str = ".arriving";
/// The file `restoring` ends with this line if the instance's configuration was there before the restore.
const WAS_SET_UP: &str = "\nwas set up";

pub fn restore(args: &RestoreArgs) -> Result {
    let source = Source::at(&args.path, args.backup.as_deref())?;
    match source.kind {
        Kind::Dta => {
            expect_none(
                &args.login,
                "this is a D-TA's backup, which needs no --recovery-key or other flags for a login",
            )?;
            dta::run(args, source)
        }
        Kind::Login => {
            expect_none(
                &args.dta,
                "this is a login's backup, so the flags for a D-TA do not fit",
            )?;
            if database::is_meant(args, &source) {
                return database::run(args, &source);
            }

            let configuration = source.read_configuration(args.login.recovery_key.as_deref())?;
            let configuration = configuration.expect("without one, only the database is meant");
            Restore::new(args, source, configuration)?.login()
        }
    }
}

/// A backup that has been read, and the instance that it is to become.
struct Restore<'a> {
    args: &'a RestoreArgs,
    source: Source,
    /// The backed-up configuration, which has no files if the backup is only a state.
    configuration: Configuration,
    site: Site,
    /// Whether `--root` names another directory than the backup's. What lies outside it may then belong to the live
    /// instance.
    is_below_another_root: bool,
    moves: Moves,
}

impl<'a> Restore<'a> {
    fn new(
        args: &'a RestoreArgs,
        source: Source,
        mut configuration: Configuration,
    ) -> Result<Self> {
        configuration.spare_other_services(&args.site.root);
        let name = &configuration.name;
        if args.site.name.as_ref().is_some_and(|given| given != name) {
            return Err(usage(format!(
                "this is a backup of {name}, and a site keeps its name"
            ))
            .remedy_is("leave out --site"));
        }

        source.expect_readable()?;
        let site = if args.check {
            Site::at(name, &args.site.root)
        } else {
            Site::new(name, &args.site.root, source.kind.users())?
        };

        let is_below_another_root =
            !site.is_system && !is_same_place(&site.root, &configuration.root);
        let mut moves = if is_below_another_root {
            configuration.moves_into(&site)
        } else {
            configuration.moves_to(&site.root)
        };
        if let Some(new) = &args.dta.anchor_dir
            && let Some(old) = configuration.setting("authority", "anchor_dir")
        {
            moves.prefixes.insert(0, (old, new.display().to_string()));
        }

        Ok(Self {
            args,
            source,
            configuration,
            site,
            is_below_another_root,
            moves,
        })
    }

    /// When the backup was made, and how long ago.
    fn made(&self) -> String {
        let made = self.configuration.made;
        let ago = match unix_seconds().saturating_sub(made) / 3_600 {
            hours @ ..48 => format!("{hours} h"),
            hours => format!("{} days", hours / 24),
        };
        format!("{} ({ago} ago)", ::login::mail::moment(made.cast_signed()))
    }

    /// A path in the configuration that this machine has, or else in the one that it will get.
    fn path(&self, role: &str, key: &str) -> Result<PathBuf> {
        let in_backup = self.configuration.setting(role, key);
        let in_backup = in_backup.map(|path| self.moves.apply(&path).to_string());

        // `--check` assumes an empty machine.
        let here = self
            .site
            .setting(role, key)
            .pop()
            .filter(|_| !self.args.check);

        let named = here.or(in_backup).ok_or_else(|| {
            refused(format!("the backup has no {role}.toml with `{key}`")).remedy_is(format!(
                "take another backup with --backup, or put your own copy of {} back first",
                self.site.directory().display()
            ))
        })?;
        Ok(self.site.etc(&named))
    }

    /// Writes the configuration below a temporary root, which is in memory because of a login's secrets.
    fn lay_out_for_trial(&self) -> Result<(TempDir, Site)> {
        let root = private_scratch(Path::new("/dev/shm"))?;
        let site = Site::at(&self.site.name, root.path());
        let moves = self.configuration.moves_to(root.path());

        layout::write(
            &site,
            self.source.kind,
            &self.configuration.files,
            root.path(),
            &moves,
        )
        .map_err(|error| {
            refused("the backup's files cannot be laid out")
                .because(error)
                .remedy_is("take another backup with --backup")
        })?;
        Ok((root, site))
    }

    fn checked(&self, mut facts: serde_json::Value) -> Result {
        if !is_json() {
            let noun = if self.source.folder.is_some() {
                "folder"
            } else {
                "file"
            };
            console::say(&format!("\nThis {noun} would do."));
            return Ok(());
        }

        facts["ok"] = true.into();
        self.report(facts)
    }

    fn report(&self, mut facts: serde_json::Value) -> Result {
        facts["name"] = self.site.name.clone().into();
        facts["kind"] = serde_json::json!(self.source.kind);
        facts["backup"] = self.source.state.to_string_lossy().into();
        facts["made"] = self.configuration.made.into();
        print_json(&facts)
    }

    /// The name of the backup with which an earlier run has begun.
    fn begun(&self) -> Option<String> {
        let marker = fs::read_to_string(self.site.etc(RESTORING)).ok()?;
        Some(marker.trim_end_matches(WAS_SET_UP).to_owned())
    }

    /// Whether the instance's configuration is the machine's own, and does not come from a restore.
    fn was_set_up(&self) -> bool {
        match fs::read_to_string(self.site.etc(RESTORING)) {
            Ok(marker) => marker.ends_with(WAS_SET_UP),
            Err(_) => self.site.has(self.source.kind.role()),
        }
    }

    /// Whether an earlier run has begun this restore. Until the state is restored, the operator may choose another
    /// backup.
    fn is_under_way(&self, is_back: bool) -> Result<bool> {
        let Some(begun) = self.begun() else {
            return Ok(false);
        };

        let is_same = begun == self.source.name();
        if is_same || !is_back {
            return Ok(is_same);
        }

        // The timer may have added a newer backup to the folder.
        if self.args.path.is_dir() && self.args.backup.is_none() && self.is_taken_over() {
            return Ok(true);
        }

        Err(
            conflict(format!("a restore from {begun} is under way")).remedy_is(format!(
                "name that file. To begin anew, stop the site's services, and remove {}",
                self.site.etc(RESTORING).display()
            )),
        )
    }

    fn here_already(&self) -> base::Error {
        conflict(format!(
            "{} is on this machine already, with its state; nothing was changed",
            self.site.name
        ))
    }

    /// Whether this machine's own folder has the backup.
    fn is_taken_over(&self) -> bool {
        self.site
            .folder(self.source.kind)
            .join(self.source.name())
            .exists()
    }

    /// The instance's files that are on this machine already, with other content than the backup's.
    fn differing(&self) -> Vec<String> {
        let differs = |entry: &Entry| {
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

    /// Whether an earlier attempt has laid out the files of another backup.
    fn is_second_attempt(&self) -> bool {
        self.begun()
            .is_some_and(|begun| begun != self.source.name())
            && !self.was_set_up()
    }

    /// An off-site backup may lack keys that this machine's own folder has. Refuses one whose stamp shows that, and
    /// warns of any other earlier backup.
    fn expect_no_better_backup(&self) -> Result {
        let own = self.site.folder(self.source.kind);
        let of_copy = Stamp::Made.read(&self.args.path).map(|it| it.fingerprint);
        let is_better = Stamp::Made.read(&own).is_some_and(|last| {
            last.backup > self.source.name()
                && Some(last.fingerprint) != of_copy
                && own.join(&last.backup).exists()
        });
        if !is_better || backup::Set::of(&self.source.state).is_none() {
            return Ok(());
        }

        let mut what = format!(
            "{} has a later backup, which may have keys that this one lacks",
            own.display()
        );
        if backup::copy::has_forgotten(&own, &self.source.name()) {
            what +=
                ". If this machine has gone back to a snapshot, this copy is still the right one";
        } else if of_copy.is_some() && self.args.backup.is_none() {
            return Err(conflict(what).remedy_is(format!(
                "restore that folder, or choose the earlier backup with --backup {}",
                self.source.name()
            )));
        }

        print_wrapped("warning: ", &format!("{what}."));
        Ok(())
    }

    fn consent(&self) -> Result {
        self.expect_no_better_backup()?;

        for entry in &self.configuration.files {
            if let Some(from) = &entry.from {
                let to = self.site.root.join(&entry.path);
                print_wrapped(
                    "note: ",
                    &format!("{from:?} comes back as {}.", to.display()),
                );
            }
        }
        for (from, to) in &self.moves.whole {
            print_wrapped("note: ", &format!("{from:?} comes back as {to}."));
        }

        let differing = self.differing().join(", ");
        if !differing.is_empty() {
            let fate = if self.is_second_attempt() {
                "are moved away"
            } else {
                "stay"
            };
            print_wrapped(
                "note: ",
                &format!("these files differ from the backup's, and {fate}: {differing}"),
            );
        }

        let warning = if self.was_set_up() {
            "If another machine has replaced this one, do not restore here, and keep this one off."
        } else if self.source.kind == Kind::Dta {
            "Unless this is a practice, the old machine must be off, and must never start again."
        } else {
            "The old machine must be off, and must never start again."
        };
        print_wrapped("", warning);
        confirm(self.args.yes, "Restore it?", "nothing was changed")
    }

    /// Marks the restore as under way.
    fn begin(&self) -> Result {
        let _lock = self.begun().map(|_| self.lock()).transpose()?;
        if self.is_second_attempt() {
            let moved = self.differing().into_iter().map(PathBuf::from);
            if let Some(aside) = steps::put_aside(&self.site, moved.collect())? {
                print_wrapped("note: ", &format!("they are now in {}.", aside.display()));
            }
        }

        let directory = self.site.directory();
        fs::create_dir_all(&directory).map_err(at(&directory))?;
        let marker = self.source.name() + if self.was_set_up() { WAS_SET_UP } else { "" };
        Ok(files::replace(
            &self.site.etc(RESTORING),
            marker.as_bytes(),
            Privacy::Public,
        )?)
    }

    /// Keeps a second restore out.
    fn lock(&self) -> Result<File> {
        let marker = self.site.etc(RESTORING);
        let lock = File::open(&marker).map_err(at(&marker))?;
        lock.try_lock().map_err(|_| {
            conflict("another restore of this site is running").remedy_is("let it end")
        })?;
        Ok(lock)
    }

    /// Writes the configuration, and imports the backup folder.
    ///
    /// Call this only until the state is restored. A file that is gone since, such as a checkpoint that
    /// `dta login accept-log` has moved aside, must not come back.
    fn lay_out(&self) -> Result {
        let site = &self.site;
        layout::write(
            site,
            self.source.kind,
            &self.configuration.files,
            &site.root,
            &self.moves,
        )?;
        site.write_missing(&[])?;

        self.source
            .folder
            .as_deref()
            .map_or(Ok(()), |copy| self.take_folder(copy))
    }

    /// Copies the backup folder into this machine's own. The next off-site backup mirrors that folder, so it must have
    /// the earlier backups and the old log.
    fn take_folder(&self, copy: &Path) -> Result {
        let user = self.source.kind.user();
        let own = self.site.folder(self.source.kind);
        fs::create_dir_all(&own).map_err(at(&own))?;
        // Either folder may be named by a link.
        let own = own.canonicalize().map_err(at(&own))?;
        let copy = copy.canonicalize().map_err(at(copy))?;
        self.site.own_directory(&own, user)?;

        let arriving = own.join(ARRIVING);
        if !copy.starts_with(&own) && (!self.is_taken_over() || arriving.exists()) {
            // What another copy has left stays in the folder, and so in the next copy.
            let aside = own.join(format!("earlier-{}", unix_seconds()));
            let mut left = entries(&own);
            left.retain(|path| *path != aside);
            if !self.is_taken_over() && !left.is_empty() {
                staging::move_into(&aside, &left)?;
            }

            File::create(&arriving).map_err(at(&arriving))?;
            let flags = ["-RPT", "--preserve=timestamps,links", "--"];
            steps::succeed(Command::new("cp").args(flags).args([&copy, &own]))?;
            // The copy's modes are those of its medium. The next backup lets the copier's group read again.
            steps::succeed(
                Command::new("chmod")
                    .args(["-R", "u=rwX,go=", "--"])
                    .arg(&own),
            )?;
            steps::succeed(Command::new("sync").arg("-f").arg(&own))?;

            raw::remove_if_there(&Stamp::Copied.path(&own)).map_err(at(&own))?;
            fs::remove_file(&arriving).map_err(at(&arriving))?;
        }

        self.site.give_all(&own, user)
    }

    /// Gives the proxy or the portal the certificate of the flags. Asks for one if it has none.
    fn certify(&self, role: &str) -> Result {
        let Some(listener) = Listener::of(&self.site.directory(), role) else {
            return self.args.certificate.expect_none(role);
        };

        let flags = &self.args.certificate;
        let [chain, key] = &listener.files;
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
        let target = self.source.kind.target(&self.site.name);
        let mut units = Vec::from_iter(self.configuration.units.iter().map(String::as_str));
        units.retain(|unit| *unit != target);
        units.insert(0, &target);
        steps::start(&self.site, &units, roles, is_ready)
    }

    /// Makes the first backup on this machine, and ends the restore.
    fn finish(&self) -> Result {
        backup::make(&self.site, self.source.kind)?;
        steps::check(&self.site, &[Level::Warn, Level::Fail])?;
        self.remove_marker()
    }

    fn remove_marker(&self) -> Result {
        let marker = self.site.etc(RESTORING);
        fs::remove_file(&marker).map_err(at(&marker))
    }
}

fn say_lost(all: &[String]) {
    console::say("\nWhat a restore loses:");
    all.iter().for_each(|one| print_wrapped("  - ", one));
}

/// Whether two paths lead to one place, even through links.
fn is_same_place(one: &Path, other: &Path) -> bool {
    real(one) == real(other)
}

fn private_scratch(parent: &Path) -> Result<TempDir> {
    let private = Permissions::from_mode(0o700);
    tempfile::Builder::new()
        .permissions(private)
        .tempdir_in(parent)
        .map_err(failed)
}
