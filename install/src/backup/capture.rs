//! Collects an instance's configuration files for a backup.
//!
//! A login service's backup is encrypted, and takes the whole directory. A D-TA's is not, so it takes only the files
//! that a D-TA is known to need, the certificates that those name, and what the operator has listed.
//!
//! If the configuration names a file outside the instance's directory, the backup stores it in `outside/` in that
//! directory, and rewrites the path in its copy of the configuration. A restore therefore writes nowhere else, except
//! to the directories of the instances that configure a D-TA's further HSMs.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::Metadata;
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};

use base::error::failed;
use base::files::raw::read_regular;
use base::text::LONGEST_FILE;
use base::{Error, Hex, Result, files, sha256};
use cli_support::console::print_wrapped;
use cli_support::files::{entries, group_name};
use cli_support::settings::{document, values};
use cli_support::socket::{SocketArgs, manifest_chain};
use cli_support::{COPY_COMMAND, FOUNDING, Kind, RESTORING, Site};
use login_server::verifier::Loaded;
use login_server::verifier::database::SEEN;
use quorum::Version1;
use server_support::certificates::{Contents, read_certificates};
use server_support::config::load;
use server_support::tls::Pem;
use toml_edit::{TableLike, Value};
use zeroize::Zeroizing;

use super::VKEY;
use super::configuration::{Configuration, Content, Entry, UNITS, hsm_drop_ins, is_unit_of};
use crate::certificate::CA_FILE;
use crate::hsms::{CurrentHsm, HsmService};
use crate::registration::Request;
use crate::steps;

/// A directory with more files than this holds something other than configuration.
const MOST_FILES: usize = 10_000;
/// The endings of the keys that name certificates.
const CERTIFICATE_KEYS: [&str; 2] = ["_cert", "_ca"];
/// The endings of the keys that name other files. At a D-TA, all of those are secrets.
const OTHER_FILE_KEYS: [&str; 6] = ["_file", "_key", "_keys", "_share", "customer", "logo"];

/// In a D-TA's directory: the further files there that the operator wants backed up, one name a line.
pub(super) const ADDED_FILES: &str = "backup-files";
/// The files of a D-TA whose formats have no place for a secret.
const PLAIN_FILES: [&str; 7] = [
    "hsm.toml",
    "authority.toml",
    "proxy.toml",
    "softhsm2.conf",
    CA_FILE,
    VKEY,
    ADDED_FILES,
];
/// The files of a D-TA's units. Like a drop-in, each may hold a password if the operator has closed it to others.
const UNIT_FILES: [&str; 4] = ["hsm.env", "outbound.env", "follow.env", COPY_COMMAND];
/// The files that a backup takes from the instance of a further HSM.
const HSM_FILES: [&str; 4] = ["hsm.toml", "hsm.env", "softhsm2.conf", ADDED_FILES];
/// The files that a D-TA's backup never takes, even if the operator lists them.
const SECRET_FILES: [&str; 3] = ["pin", "so-pin", "outbound.password"];

impl Configuration {
    /// Collects the instance's configuration, and fails unless it has all that the instance needs to start. The caller
    /// fills in the time and the state's hash.
    pub(super) fn of(site: &Site, kind: Kind) -> Result<Self> {
        let root = spelled_root(site, kind);
        let mut capture = Capture::new(&site.root, site.directory());
        capture.spelled = Site::at(&site.name, &root).directory();
        capture.is_public = kind == Kind::Dta;

        let mut hsm_instances = Vec::new();
        let mut hsm_serials = BTreeMap::new();
        match kind {
            Kind::Dta => {
                capture.add_dta(site)?;
                let instances = instances_by_serial(site);
                for instance in other_hsm_instances(site, &instances) {
                    capture.add_hsm_instance(&instance)?;
                    hsm_instances.push(instance.name);
                }
                if !hsm_instances.is_empty() {
                    hsm_serials = instances;
                }
            }
            Kind::Login => capture.add_tree(&site.directory())?,
        }

        capture.expect(&needed_files(site, kind)?)?;
        capture.leave_out_the_rest(&site.directory());

        // The state may lie in the site's directory, and has its own backup. No restore needs the anchor.
        for key in ["state_dir", "anchor_dir"] {
            if let Ok(directory) = site.path(kind.role(), key) {
                let directory = real(&directory);
                capture
                    .left_out
                    .retain(|entry| real(&entry.path) != directory);
            }
        }

        let mut units = Vec::new();
        for path in entries(&site.root.join(UNITS)) {
            let name = name_of(&path);
            let is_ours = |unit: &str| is_unit_of(unit, &site.name) || is_unit_of(unit, "");
            if name.strip_suffix(".d").is_some_and(is_ours) {
                capture.add_drop_ins(&path)?;
            } else if name.ends_with(".wants") {
                let enabled = entries(&path).into_iter().map(|link| name_of(&link));
                units.extend(enabled.filter(|unit| is_unit_of(unit, &site.name)));
            }
        }

        Ok(Self {
            v: Version1,
            kind,
            name: site.name.clone(),
            root,
            made: 0,
            backup: Hex([0; 32]),
            files: capture.files,
            seen: Vec::new(),
            left_out: capture.left_out,
            units,
            hsm_instances,
            hsm_serials,
        })
    }

    pub(super) fn add_seen(&mut self, state_dir: &Path) -> Result {
        let seen = state_dir.join(SEEN);
        let mut capture = Capture::new(state_dir, seen.clone());
        capture.follows_links = false;
        capture.add_tree(&seen)?;

        self.seen = capture.files;
        Ok(())
    }
}

/// The instance's root as its configuration files spell it. The command line may have spelled it differently.
fn spelled_root(site: &Site, kind: Kind) -> PathBuf {
    let state_dir = site.path(kind.role(), "state_dir").unwrap_or_default();
    let mut roots = state_dir.ancestors().filter(|root| root.is_absolute());
    let root = roots.find(|root| Site::at(&site.name, root).usual_state(kind) == state_dir);
    root.unwrap_or(&site.root).to_owned()
}

/// Loads the configuration as the services will after a restore, and returns the files that they cannot do without.
fn needed_files(site: &Site, kind: Kind) -> Result<Vec<PathBuf>> {
    let mut needed = vec![site.config(kind.role())];
    match kind {
        Kind::Dta => {
            let file = site.active_hsm_instance().config("hsm");
            hsm::Config::read(&file)?;
            needed.push(file);
        }
        Kind::Login => {
            let config = Loaded::read(&site.config("verifier"))?.config;
            needed.extend(config.key_files()?);
            needed.extend(config.files().filter(|file| file.exists()).cloned());
        }
    }
    Ok(needed)
}

/// The name of the instance that configures each of the D-TA's current HSMs.
fn instances_by_serial(site: &Site) -> BTreeMap<String, String> {
    let socket = SocketArgs::at(site.operator_socket());
    let status = socket.status().ok();
    // The backup fails without the authority, and says why.
    let hsms = manifest_chain(&socket)
        .map(|chain| CurrentHsm::all(site, chain.current(), status.as_ref()))
        .unwrap_or_default();

    let entry = |hsm: CurrentHsm| Some((hsm.key.hsm.to_string(), hsm.service?.instance.name));
    hsms.into_iter().filter_map(entry).collect()
}

/// The instances in `by_serial` and that of the active HSM, except the D-TA's own.
fn other_hsm_instances(site: &Site, by_serial: &BTreeMap<String, String>) -> Vec<Site> {
    let active = site.active_hsm_instance().name;
    let names = BTreeSet::from_iter(by_serial.values().chain([&active]));
    let others = names.into_iter().filter(|name| **name != site.name);
    others.map(|name| Site::at(name, &site.root)).collect()
}

/// Whether a D-TA needs this file of its directory.
fn is_of_a_dta(file: &Path) -> bool {
    let name = name_of(file);
    match file.extension().and_then(|it| it.to_str()) {
        _ if PLAIN_FILES.contains(&&*name) => true,
        _ if UNIT_FILES.contains(&&*name) => is_open_to_all(file),
        // A spare HSM's or a second proxy's configuration. Both formats refuse keys that they do not know.
        Some("toml") => hsm::Config::read(file).is_ok() || load::<proxy::Config>(file).is_ok(),
        Some("plan") => ceremony::cli::last_plan::read(file).is_some(),
        Some("request") => steps::read(file, Request::from_armour).is_ok(),
        _ => false,
    }
}

fn is_open_to_all(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| found.mode() & 0o004 != 0)
}

/// Whether the file exists only while a command runs.
fn is_passing(path: &Path) -> bool {
    let name = name_of(path);
    name.starts_with('.') || name.ends_with(".new") || [FOUNDING, RESTORING].contains(&&*name)
}

/// The files without which a restored D-TA may not reach this HSM.
pub(super) fn files_for_the_hsm(service: &HsmService) -> BTreeSet<PathBuf> {
    let site = &service.instance;
    let mut files = BTreeSet::from([service.file.clone(), site.etc("hsm.env")]);
    for instance in [site.name.as_str(), ""] {
        let drop_ins = entries(&site.root.join(hsm_drop_ins(instance)));
        files.extend(
            drop_ins
                .into_iter()
                .filter(|it| name_of(it).ends_with(".conf")),
        );
    }

    files.extend(added_files(site, |_| {}).unwrap_or_default());
    files.extend(named_by_variables(&site.etc("hsm.env")));

    files.retain(|file| file.is_file());
    files
}

/// The paths in a file of variables, such as a vendor's configuration. A restore needs no copy of a log or a library.
fn named_by_variables(file: &Path) -> Vec<PathBuf> {
    let variables = base::env_file::EnvFile::read(file).variables;
    variables
        .iter()
        .filter(|(name, _)| !["LOG", "DEBUG", "DBG"].iter().any(|it| name.contains(it)))
        .map(|(_, value)| PathBuf::from(value.as_str()))
        .filter(|path| path.is_absolute() && name_of(path).split('.').all(|part| part != "so"))
        .collect()
}

/// The files in the operator's list. A wrong line must not cost a backup, so it is only a warning.
fn added_files(site: &Site, warn: impl Fn(&str)) -> Result<Vec<PathBuf>> {
    let list = site.etc(ADDED_FILES);
    if !list.exists() {
        return Ok(Vec::new());
    }

    let directory = site.directory();
    let mut added = Vec::new();
    for (number, line) in (1..).zip(
        files::read_text(&list, LONGEST_FILE)?
            .lines()
            .map(str::trim),
    ) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let file = PathBuf::from_iter(site.etc(line).components());
        if file.starts_with(&directory) && file.iter().all(|part| part != "..") && file.is_file() {
            added.push(file);
        } else {
            let warning = format!(
                "line {number} of {} names no file in that directory.",
                list.display()
            );
            warn(&warning);
        }
    }

    Ok(added)
}

struct Capture<'a> {
    /// The directory to which the entries' paths are relative.
    root: &'a Path,
    directory: PathBuf,
    /// `directory` as the instance's configuration files spell it.
    spelled: PathBuf,
    /// Whether the backup is not encrypted, and so must hold no secret.
    is_public: bool,
    /// False in a directory that a service can write to.
    follows_links: bool,
    files: Vec<Entry>,
    left_out: Vec<Entry>,
    /// The real paths of what `files` holds.
    sources: BTreeSet<PathBuf>,
    /// The real paths of the secrets that a public backup knows of.
    secrets: BTreeSet<PathBuf>,
}

impl<'a> Capture<'a> {
    fn new(root: &'a Path, directory: PathBuf) -> Self {
        Self {
            root,
            spelled: directory.clone(),
            directory,
            is_public: false,
            follows_links: true,
            files: Vec::new(),
            left_out: Vec::new(),
            sources: BTreeSet::new(),
            secrets: BTreeSet::new(),
        }
    }

    fn add_dta(&mut self, site: &Site) -> Result {
        self.secrets
            .extend(SECRET_FILES.map(|name| real(&site.etc(name))));

        // The operator's list comes last, when the configuration has named all its secrets.
        let mut wanted = self.add_directory(&site.directory())?;
        wanted.retain(|file| file.is_file() && !is_passing(file) && is_of_a_dta(file));
        wanted.extend(added_files(site, |it| print_wrapped("warning: ", it))?);

        for file in wanted {
            self.add_file(&file, &file)?;
        }
        Ok(())
    }

    /// Adds what another instance's `dta hsm` needs, and nothing else of that instance.
    fn add_hsm_instance(&mut self, instance: &Site) -> Result {
        self.secrets
            .extend(SECRET_FILES.map(|name| real(&instance.etc(name))));
        self.add_directory(&instance.directory())?;

        let mut wanted = Vec::from(HSM_FILES.map(|name| instance.etc(name)));
        wanted.retain(|file| is_of_a_dta(file));
        wanted.extend(added_files(instance, |it| print_wrapped("warning: ", it))?);

        for file in wanted {
            self.add_file(&file, &file)?;
        }
        // This lists `hsm.env` as left out if it is not world-readable.
        self.leave_out_the_rest(&instance.etc("hsm.env"));

        self.add_drop_ins(&instance.root.join(hsm_drop_ins(&instance.name)))
    }

    fn add_drop_ins(&mut self, directory: &Path) -> Result {
        if !self.is_public {
            self.add_tree(directory)?;
        } else if is_open_to_all(directory) {
            for file in self.add_directory(directory)? {
                if name_of(&file).ends_with(".conf") && is_open_to_all(&file) {
                    self.add_file(&file, &file)?;
                }
            }
        }

        self.leave_out_the_rest(directory);
        Ok(())
    }

    /// Adds a directory with all that it holds. The directory may be a link, but a link in it to another directory is
    /// not followed.
    fn add_tree(&mut self, directory: &Path) -> Result {
        for path in self
            .add_directory(directory)?
            .iter()
            .filter(|it| !is_passing(it))
        {
            if path.is_dir() && !path.is_symlink() {
                self.add_tree(path)?;
            } else {
                self.add_file(path, path)?;
            }
        }
        Ok(())
    }

    /// Adds only the directory, and returns what it holds.
    fn add_directory(&mut self, directory: &Path) -> Result<Vec<PathBuf>> {
        let Some(found) = self.look_at(directory).filter(Metadata::is_dir) else {
            return Ok(Vec::new());
        };

        directory
            .read_dir()
            .map_err(|error| unreadable(directory, &error))?;

        self.push(directory, directory, &found, Content::Directory)?;
        Ok(entries(directory))
    }

    /// Adds the file `source` under the path `destination`. Returns whether the backup holds it.
    fn add_file(&mut self, source: &Path, place: &Path) -> Result<bool> {
        if self
            .files
            .iter()
            .any(|known| known.path == self.below_root(place))
        {
            return Ok(true);
        }

        let Some(found) = self.look_at(source).filter(Metadata::is_file) else {
            return Ok(false);
        };
        if self.secrets.contains(&real(source)) {
            self.leave_out(source);
            return Ok(false);
        }

        let bytes = match read_regular(source, LONGEST_FILE) {
            Ok(bytes) => Zeroizing::new(bytes),
            // A verifier removes the checkpoints that it has had proved.
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            // A D-TA's nightly job does not run as root. Only an unreadable service configuration fails the backup.
            Err(error)
                if error.kind() == ErrorKind::PermissionDenied
                    && self.is_public
                    && !name_of(source).ends_with(".toml") =>
            {
                self.leave_out(source);
                return Ok(false);
            }
            Err(error) => return Err(unreadable(source, &error)),
        };

        let text = base::text::decode(&bytes).unwrap_or_default();
        let has_a_key = || {
            text.contains("PRIVATE KEY") || Contents::parse(&bytes).is_ok_and(|it| it.has_a_key())
        };
        if text.contains("AGE-SECRET-KEY-") || self.is_public && has_a_key() {
            self.leave_out(source);
            return Ok(false);
        }

        // The entry comes first, so that a file which names itself is taken once.
        let at = self.files.len();
        self.push(source, place, &found, Content::LeftOut)?;
        self.files[at].content = match (document(&text), str::from_utf8(&bytes)) {
            (Ok(mut settings), _) if name_of(source).ends_with(".toml") => {
                self.follow(
                    settings.as_table_mut(),
                    &source.with_file_name(""),
                    source != place,
                )?;
                Content::Text(settings.to_string())
            }
            (_, Ok(text)) => Content::Text(text.to_owned()),
            _ => Content::Hex(hex::encode(&*bytes)),
        };
        Ok(true)
    }

    fn look_at(&self, path: &Path) -> Option<Metadata> {
        let found = path.metadata().ok();
        found.filter(|_| self.follows_links || !path.is_symlink())
    }

    fn below_root<'p>(&self, place: &'p Path) -> &'p Path {
        place.strip_prefix(self.root).unwrap_or(place)
    }

    fn push(&mut self, source: &Path, place: &Path, found: &Metadata, content: Content) -> Result {
        let path = self.below_root(place);
        if self.files.len() >= MOST_FILES
            || path.to_str().is_none_or(|it| it.contains(char::is_control))
        {
            let what = format!(
                "cannot back up {source:?}: its name is no text, or there are over {MOST_FILES} files"
            );
            return Err(
                failed(what).remedy_is("keep only the site's configuration in its directory")
            );
        }

        self.sources.insert(real(source));
        self.files.push(Entry {
            from: (source != place).then(|| source.to_owned()),
            ..entry(path.to_owned(), found, content)
        });
        Ok(())
    }

    fn expect(&self, needed: &[PathBuf]) -> Result {
        match needed
            .iter()
            .find(|file| !self.sources.contains(&real(file)))
        {
            None => Ok(()),
            Some(file) => Err(failed(format!(
                "cannot back up {}, which a restore needs",
                file.display()
            ))
            .remedy_is("make it a plain file, and take out any key that does not belong in it")),
        }
    }

    fn leave_out(&mut self, source: &Path) {
        let path = PathBuf::from(&*source.to_string_lossy());
        if let Ok(found) = source.metadata()
            && !found.file_type().is_socket()
            && self.left_out.iter().all(|known| known.path != path)
        {
            self.left_out.push(entry(path, &found, Content::LeftOut));
        }
    }

    /// Lists all at or below `path` that the backup does not hold.
    fn leave_out_the_rest(&mut self, path: &Path) {
        let place = self.below_root(path);
        if !self.files.iter().any(|known| known.path.starts_with(place)) {
            return self.leave_out(path);
        }

        for inner in entries(path).iter().filter(|it| !is_passing(it)) {
            self.leave_out_the_rest(inner);
        }
    }

    /// Adds the files that a table names, at any depth. Its relative paths start from `base`. `has_moved` means that
    /// the table's own file will be in another directory on the new machine.
    fn follow(&mut self, table: &mut dyn TableLike, base: &Path, has_moved: bool) -> Result {
        for (key, item) in table.iter_mut() {
            if let Some(tables) = item.as_array_of_tables_mut() {
                tables
                    .iter_mut()
                    .try_for_each(|table| self.follow(table, base, has_moved))?;
            } else if let Some(table) = item.as_table_like_mut() {
                self.follow(table, base, has_moved)?;
            } else {
                for value in values(item) {
                    match value {
                        Value::InlineTable(table) => self.follow(table, base, has_moved)?,
                        _ => self.take_in(&key, value, base, has_moved)?,
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the file that `value` names, if `key` is one that names files.
    fn take_in(&mut self, key: &str, value: &mut Value, base: &Path, has_moved: bool) -> Result {
        let is_one_of = |endings: &[&str]| endings.iter().any(|ending| key.ends_with(ending));
        let named = base.join(value.as_str().unwrap_or_default());
        if !(is_one_of(&CERTIFICATE_KEYS) || is_one_of(&OTHER_FILE_KEYS)) || !named.is_file() {
            return Ok(());
        }

        let found = real(&named.with_file_name("")).join(name_of(&named));
        let (source, inner) = match found.strip_prefix(real(&self.directory)) {
            Ok(inner) => (self.directory.join(inner), inner.to_owned()),
            Err(_) => {
                let mark = hex::encode(&sha256(found.as_os_str().as_encoded_bytes()).0[..4]);
                (
                    found.clone(),
                    format!("outside/{mark}-{}", name_of(&found)).into(),
                )
            }
        };

        let is_certificate = || {
            is_one_of(&CERTIFICATE_KEYS)
                && read_certificates(Pem {
                    key: "",
                    path: &source,
                })
                .is_ok()
        };
        if self.is_public && !is_certificate() {
            self.secrets.insert(real(&source));
        }

        // The new machine has none of the links through which the value may lead.
        let place = self.directory.join(&inner);
        if self.add_file(&source, &place)? && (has_moved || named != place) {
            *value = self.spelled.join(inner).display().to_string().into();
        }
        Ok(())
    }
}

/// The path without links, if it exists.
pub(crate) fn real(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

fn unreadable(path: &Path, error: &std::io::Error) -> Error {
    failed(format!("cannot back up {}: {error}", path.display()))
        .remedy_is("run this as root, and keep only the site's configuration in its directory")
}

pub(super) fn name_of(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

fn entry(path: PathBuf, found: &Metadata, content: Content) -> Entry {
    let user = base::User::try_from(found.uid().to_string()).ok();
    let user = user.and_then(|user| user.account());

    Entry {
        path,
        from: None,
        user: user.map_or_else(|| "root".to_owned(), |(name, _)| name),
        group: group_name(found.gid()).unwrap_or_else(|| "root".to_owned()),
        mode: found.mode() & 0o777,
        content,
    }
}
