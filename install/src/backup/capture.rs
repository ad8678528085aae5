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
use base::files::low_level::read_regular;
use base::text::MAX_FILE_LEN;
use base::{Error, Hex, Result, files, sha256};
use cli_support::instance_files::{entries, may_exist};
use cli_support::operator_client::{OperatorSocketArgs, manifest_chain};
use cli_support::settings::{parse_document, values};
use cli_support::terminal_io::print_wrapped;
use cli_support::{Instance, InstanceKind, OFFSITE_BACKUP_COMMAND, ServerRole};
use login_server::verifier::LoadedVerifierConfig;
use login_server::verifier::database::SEEN_DIR;
use server_support::certificates::CertificateFileContents;
use server_support::config::load;
use toml_edit::{TableLike, Value};
use zeroize::Zeroizing;

use super::VKEY_FILE;
use super::configuration::{
    BackedUpContent, BackedUpFile, ConfigBackup, UNITS_DIR, hsm_drop_ins, is_unit_of,
};
use crate::certificate::{CA_FILE, read_pem};
use crate::facts;
use crate::hsms::{CurrentHsm, HsmServiceConfig};
use crate::registration::CustomerRegistrationRequest;

/// A directory with more files than this holds something other than configuration.
const MAX_FILES: usize = 10_000;
/// The endings of the keys that name certificates.
const CERTIFICATE_KEYS: [&str; 2] = ["_cert", "_ca"];
/// The endings of the keys that name other files. At a D-TA, all of those are secrets.
const OTHER_FILE_KEYS: [&str; 6] = ["_file", "_key", "_keys", "_share", "customer", "logo"];

/// In a D-TA's directory: the further files there that the operator wants backed up, one name a line.
pub(super) const ADDED_FILES: &str = "backup-files";
/// The files of a D-TA whose formats have no place for a secret.
const PLAIN_FILES: [&str; 8] = [
    server_support::backup_stamps::COPY_SETTINGS_FILE,
    "hsm.toml",
    "authority.toml",
    "proxy.toml",
    "softhsm2.conf",
    CA_FILE,
    VKEY_FILE,
    ADDED_FILES,
];
/// The files of a D-TA's units. Like a drop-in, each may hold a password if the operator has closed it to others.
const UNIT_FILES: [&str; 4] = [
    "hsm.env",
    "outbound.env",
    "follow.env",
    OFFSITE_BACKUP_COMMAND,
];
/// The files that a backup takes from the instance of a further HSM.
const HSM_FILES: [&str; 4] = ["hsm.toml", "hsm.env", "softhsm2.conf", ADDED_FILES];
/// The files that a D-TA's backup never takes, even if the operator lists them.
const SECRET_FILES: [&str; 3] = ["pin", "so-pin", "outbound.password"];

impl ConfigBackup {
    /// Collects the instance's configuration, and fails unless it has all that the instance needs to start. The caller
    /// fills in the time and the state's hash.
    pub(super) fn capture(instance: &Instance, kind: InstanceKind) -> Result<Self> {
        let root = configured_root(instance, kind);
        let mut collector = FileCollector::new(&instance.root, instance.config_dir());
        collector.configured_directory = Instance::at(&instance.name, &root).config_dir();
        collector.is_public = kind == InstanceKind::Dta;

        let mut hsm_instances = Vec::new();
        let mut hsm_serials = BTreeMap::new();
        match kind {
            InstanceKind::Dta => {
                collector.add_dta(instance)?;
                let instances = instances_by_serial(instance);
                for other in other_hsm_instances(instance, &instances)? {
                    collector.add_hsm_instance(&other)?;
                    hsm_instances.push(other.name);
                }
                if !hsm_instances.is_empty() {
                    hsm_serials = instances;
                }
            }
            InstanceKind::Login => collector.add_tree(&instance.config_dir())?,
        }

        collector.ensure_included(&required_files(instance, kind)?)?;
        collector.leave_out_the_rest(&instance.config_dir())?;

        // The state may lie in the instance's directory, and has its own backup. No restore needs the anchor.
        for key in ["state_dir", "anchor_dir"] {
            if let Ok(directory) = instance.path_setting(kind.role(), key) {
                let directory = real_path(&directory);
                collector
                    .left_out
                    .retain(|entry| real_path(&entry.path) != directory);
            }
        }

        let mut units = Vec::new();
        for path in entries(&instance.root.join(UNITS_DIR))? {
            let name = file_name(&path);
            let is_ours = |unit: &str| is_unit_of(unit, &instance.name) || is_unit_of(unit, "");
            if name.strip_suffix(".d").is_some_and(is_ours) {
                collector.add_drop_ins(&path)?;
            } else if name.ends_with(".wants") {
                let enabled = entries(&path)?.into_iter().map(|link| file_name(&link));
                units.extend(enabled.filter(|unit| is_unit_of(unit, &instance.name)));
            }
        }

        Ok(Self {
            kind,
            root,
            files: collector.files,
            left_out: collector.left_out,
            units,
            hsm_instances,
            hsm_serials,
            ..Self::without_files(instance.name.clone(), 0, Hex([0; 32]))
        })
    }

    pub(super) fn add_dta_checkpoints(&mut self, state_dir: &Path) -> Result {
        let seen = state_dir.join(SEEN_DIR);
        let mut collector = FileCollector::new(state_dir, seen.clone());
        collector.follows_links = false;
        collector.add_tree(&seen)?;

        self.seen = collector.files;
        Ok(())
    }
}

/// The instance's root as its configuration files spell it. The command line may have spelled it differently.
fn configured_root(instance: &Instance, kind: InstanceKind) -> PathBuf {
    let state_dir = instance
        .path_setting(kind.role(), "state_dir")
        .unwrap_or_default();
    let mut roots = state_dir.ancestors().filter(|root| root.is_absolute());
    let root =
        roots.find(|root| Instance::at(&instance.name, root).default_state_dir(kind) == state_dir);
    root.unwrap_or(&instance.root).to_owned()
}

/// Loads the configuration as the services will after a restore, and returns the files that they cannot do without.
fn required_files(instance: &Instance, kind: InstanceKind) -> Result<Vec<PathBuf>> {
    let mut needed = vec![instance.config_file(kind.role())];
    match kind {
        InstanceKind::Dta => {
            let file = instance.active_hsm_instance()?.config_file(ServerRole::Hsm);
            hsm::Config::read(&file)?;
            needed.push(file);
        }
        InstanceKind::Login => {
            let config =
                LoadedVerifierConfig::read(&instance.config_file(ServerRole::Verifier))?.config;
            needed.extend(config.key_files()?);
            needed.extend(config.files().filter(|file| may_exist(file)).cloned());
        }
    }
    Ok(needed)
}

/// The name of the instance that configures each of the D-TA's current HSMs.
fn instances_by_serial(instance: &Instance) -> BTreeMap<String, String> {
    let socket = OperatorSocketArgs::from_path(instance.operator_socket());
    let status = socket.status().ok();
    // The backup fails without the authority, and says why.
    let hsms = manifest_chain(&socket)
        .map_or_default(|chain| CurrentHsm::all(instance, chain.current(), status.as_ref()));

    let entry = |hsm: CurrentHsm| Some((hsm.key.hsm.to_string(), hsm.service?.instance.name));
    hsms.into_iter().filter_map(entry).collect()
}

/// The instances in `by_serial` and that of the active HSM, except the D-TA's own.
fn other_hsm_instances(
    instance: &Instance,
    by_serial: &BTreeMap<String, String>,
) -> Result<Vec<Instance>> {
    let active = instance.active_hsm_instance()?.name;
    let names = BTreeSet::from_iter(by_serial.values().chain([&active]));
    let others = names.into_iter().filter(|name| **name != instance.name);
    Ok(others
        .map(|name| Instance::at(name, &instance.root))
        .collect())
}

/// Whether a D-TA needs this file of its directory.
fn is_dta_file(file: &Path) -> bool {
    let name = file_name(file);
    match file.extension().and_then(|it| it.to_str()) {
        _ if PLAIN_FILES.contains(&&*name) => true,
        _ if UNIT_FILES.contains(&&*name) => is_world_readable(file),
        // A spare HSM's or a second proxy's configuration. Both formats refuse keys that they do not know.
        Some("toml") => hsm::Config::read(file).is_ok() || load::<proxy::Config>(file).is_ok(),
        Some("plan") => ceremony::cli::current_set_plan::read(file).is_some(),
        Some("request") => CustomerRegistrationRequest::read(file).is_ok(),
        _ => false,
    }
}

fn is_world_readable(path: &Path) -> bool {
    path.metadata().is_ok_and(|found| found.mode() & 0o004 != 0)
}

/// Whether the file exists only while a command runs.
fn is_temporary(path: &Path) -> bool {
    let name = file_name(path);
    name.starts_with('.') || name.ends_with(".new") || crate::intent::INTENT_FILES.contains(&&*name)
}

/// The files without which a restored D-TA may not reach this HSM.
pub(super) fn hsm_files(service: &HsmServiceConfig) -> BTreeSet<PathBuf> {
    let instance = &service.instance;
    let mut files = BTreeSet::from([service.file.clone(), instance.etc("hsm.env")]);
    files.extend(added_files(instance, |_| {}).unwrap_or_default());
    files.extend(paths_in_env_file(&instance.etc("hsm.env")));
    files.retain(|file| facts::may_be_file(file));

    for name in [instance.name.as_str(), ""] {
        let directory = instance.root.join(hsm_drop_ins(name));
        let is_drop_in =
            |file: &PathBuf| file_name(file).ends_with(".conf") && facts::may_be_file(file);
        match entries(&directory) {
            Ok(listed) => files.extend(listed.into_iter().filter(is_drop_in)),
            // No backup has what it cannot list, so the operator must keep all of it.
            Err(_) => files.extend([directory]),
        }
    }
    files
}

/// Whether a file has this ASCII text, in any encoding. UTF-16 adds a zero byte to each of its characters.
fn has_marker(bytes: &[u8], marker: &str) -> bool {
    let mut narrow = zeroize::Zeroizing::new(bytes.to_vec());
    narrow.retain(|byte| *byte != 0);
    narrow
        .windows(marker.len())
        .any(|part| part == marker.as_bytes())
}

/// The paths in a file of variables, such as a vendor's configuration. A restore needs no copy of a log or a library.
fn paths_in_env_file(file: &Path) -> Vec<PathBuf> {
    let variables = base::env_file::EnvFile::read(file).variables;
    variables
        .iter()
        .filter(|(name, _)| !["LOG", "DEBUG", "DBG"].iter().any(|it| name.contains(it)))
        .map(|(_, value)| PathBuf::from(value.as_str()))
        .filter(|path| path.is_absolute() && file_name(path).split('.').all(|part| part != "so"))
        .collect()
}

/// The files in the operator's list. A wrong line must not cost a backup, so it is only a warning.
fn added_files(instance: &Instance, warn: impl Fn(&str)) -> Result<Vec<PathBuf>> {
    let list = instance.etc(ADDED_FILES);
    if !facts::exists(&list)? {
        return Ok(Vec::new());
    }

    let directory = instance.config_dir();
    let mut added = Vec::new();
    for (number, line) in (1..).zip(
        files::read_text(&list, MAX_FILE_LEN)?
            .lines()
            .map(str::trim),
    ) {
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let file = PathBuf::from_iter(instance.etc(line).components());
        if file.starts_with(&directory)
            && file.iter().all(|part| part != "..")
            && facts::is_file(&file)?
        {
            added.push(file);
        } else {
            let warning = format!(
                "line {number} of {} does not name a file in that directory.",
                list.display()
            );
            warn(&warning);
        }
    }

    Ok(added)
}

struct FileCollector<'a> {
    /// The directory to which the entries' paths are relative.
    root: &'a Path,
    directory: PathBuf,
    /// `directory` as the instance's configuration files spell it.
    configured_directory: PathBuf,
    /// Whether the backup is not encrypted, and so must hold no secret.
    is_public: bool,
    /// False in a directory that a service can write to.
    follows_links: bool,
    files: Vec<BackedUpFile>,
    left_out: Vec<BackedUpFile>,
    /// The real paths of what `files` holds.
    sources: BTreeSet<PathBuf>,
    /// The real paths of the secrets that a public backup knows of.
    secrets: BTreeSet<PathBuf>,
}

impl<'a> FileCollector<'a> {
    fn new(root: &'a Path, directory: PathBuf) -> Self {
        Self {
            root,
            configured_directory: directory.clone(),
            directory,
            is_public: false,
            follows_links: true,
            files: Vec::new(),
            left_out: Vec::new(),
            sources: BTreeSet::new(),
            secrets: BTreeSet::new(),
        }
    }

    fn add_dta(&mut self, instance: &Instance) -> Result {
        let mut wanted = self.add_directory(&instance.config_dir())?;
        wanted.retain(|file| facts::may_be_file(file) && !is_temporary(file));
        self.add_public_files(instance, wanted)
    }

    /// Adds those of `wanted` that a D-TA needs, and the files in the operator's list.
    fn add_public_files(&mut self, instance: &Instance, mut wanted: Vec<PathBuf>) -> Result {
        self.secrets
            .extend(SECRET_FILES.map(|name| real_path(&instance.etc(name))));

        // The operator's list comes last, when the configuration has named all its secrets.
        wanted.retain(|file| is_dta_file(file));
        wanted.extend(added_files(instance, |it| print_wrapped("warning: ", it))?);

        for file in wanted {
            self.add_file(&file, &file)?;
        }
        Ok(())
    }

    /// Adds what another instance's `dta hsm` needs, and nothing else of that instance.
    fn add_hsm_instance(&mut self, instance: &Instance) -> Result {
        self.add_directory(&instance.config_dir())?;
        self.add_public_files(instance, HSM_FILES.map(|name| instance.etc(name)).into())?;
        // This lists `hsm.env` as left out if it is not world-readable.
        self.leave_out_the_rest(&instance.etc("hsm.env"))?;

        self.add_drop_ins(&instance.root.join(hsm_drop_ins(&instance.name)))
    }

    fn add_drop_ins(&mut self, directory: &Path) -> Result {
        if !self.is_public {
            self.add_tree(directory)?;
        } else if is_world_readable(directory) {
            for file in self.add_directory(directory)? {
                if file_name(&file).ends_with(".conf") && is_world_readable(&file) {
                    self.add_file(&file, &file)?;
                }
            }
        }

        self.leave_out_the_rest(directory)
    }

    /// Adds a directory with all that it holds. The directory may be a link, but a link in it to another directory is
    /// not followed.
    fn add_tree(&mut self, directory: &Path) -> Result {
        for path in self
            .add_directory(directory)?
            .iter()
            .filter(|it| !is_temporary(it))
        {
            if files::entry_at(path)?.is_some_and(|found| found.is_dir()) {
                self.add_tree(path)?;
            } else {
                self.add_file(path, path)?;
            }
        }
        Ok(())
    }

    /// Adds only the directory, and returns what it holds.
    fn add_directory(&mut self, directory: &Path) -> Result<Vec<PathBuf>> {
        let Some(found) = self.metadata(directory).filter(Metadata::is_dir) else {
            return Ok(Vec::new());
        };

        directory
            .read_dir()
            .map_err(|error| unreadable(directory, &error))?;

        self.push(directory, directory, &found, BackedUpContent::Directory)?;
        entries(directory)
    }

    /// Adds the file `source` under the path `destination`. Returns whether the backup holds it.
    fn add_file(&mut self, source: &Path, destination: &Path) -> Result<bool> {
        let path = self.relative_to_root(destination);
        if self.files.iter().any(|known| known.path == path) {
            return Ok(true);
        }

        let Some(found) = self.metadata(source).filter(Metadata::is_file) else {
            return Ok(false);
        };
        if self.secrets.contains(&real_path(source)) {
            self.leave_out(source);
            return Ok(false);
        }

        let bytes = match read_regular(source, MAX_FILE_LEN) {
            Ok(bytes) => Zeroizing::new(bytes),
            // A verifier removes the checkpoints that it has had proved.
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
            // A D-TA's nightly job does not run as root. Only an unreadable service configuration fails the backup.
            Err(error)
                if error.kind() == ErrorKind::PermissionDenied
                    && self.is_public
                    && !file_name(source).ends_with(".toml") =>
            {
                self.leave_out(source);
                return Ok(false);
            }
            Err(error) => return Err(unreadable(source, &error)),
        };

        let has_a_key = || {
            has_marker(&bytes, "PRIVATE KEY")
                || CertificateFileContents::parse(&bytes).is_ok_and(|it| it.has_a_key())
        };
        if has_marker(&bytes, "AGE-SECRET-KEY-") || self.is_public && has_a_key() {
            self.leave_out(source);
            return Ok(false);
        }

        // A configuration that cannot be decoded fails the backup, which would otherwise lack the files that it names.
        let settings = match file_name(source).ends_with(".toml") {
            true => parse_document(&files::decode(source, &bytes)?).ok(),
            false => None,
        };

        // The entry comes first, so that a file which names itself is taken once.
        let at = self.files.len();
        self.push(source, destination, &found, BackedUpContent::LeftOut)?;
        self.files[at].content = match (settings, str::from_utf8(&bytes)) {
            (Some(mut settings), _) => {
                self.add_referenced_files(
                    settings.as_table_mut(),
                    &source.with_file_name(""),
                    source != destination,
                )?;
                BackedUpContent::Text(settings.to_string())
            }
            (_, Ok(text)) => BackedUpContent::Text(text.to_owned()),
            _ => BackedUpContent::Hex(hex::encode(&*bytes)),
        };
        Ok(true)
    }

    fn metadata(&self, path: &Path) -> Option<Metadata> {
        let found = path.metadata().ok();
        found.filter(|_| self.follows_links || !facts::is_symlink(path).unwrap_or(true))
    }

    fn relative_to_root<'p>(&self, destination: &'p Path) -> &'p Path {
        destination.strip_prefix(self.root).unwrap_or(destination)
    }

    fn push(
        &mut self,
        source: &Path,
        destination: &Path,
        found: &Metadata,
        content: BackedUpContent,
    ) -> Result {
        let path = self.relative_to_root(destination);
        if self.files.len() >= MAX_FILES
            || path.to_str().is_none_or(|it| it.contains(char::is_control))
        {
            let what = format!(
                "cannot back up {source:?}: its name is not valid UTF-8, or there are over {MAX_FILES} files"
            );
            return Err(
                failed(what).remedy_is("keep only the instance's configuration in its directory")
            );
        }

        self.sources.insert(real_path(source));
        self.files.push(BackedUpFile {
            from: (source != destination).then(|| source.to_owned()),
            ..entry(path.to_owned(), found, content)
        });
        Ok(())
    }

    fn ensure_included(&self, needed: &[PathBuf]) -> Result {
        match needed
            .iter()
            .find(|file| !self.sources.contains(&real_path(file)))
        {
            None => Ok(()),
            Some(file) => Err(failed(format!(
                "cannot back up {}, which a restore needs",
                file.display()
            ))
            .remedy_is("make it a regular file, and remove any key that does not belong in it")),
        }
    }

    fn leave_out(&mut self, source: &Path) {
        let path = PathBuf::from(&*source.to_string_lossy());
        if let Ok(found) = source.metadata()
            && !found.file_type().is_socket()
            && self.left_out.iter().all(|known| known.path != path)
        {
            self.left_out
                .push(entry(path, &found, BackedUpContent::LeftOut));
        }
    }

    /// Lists all at or below `path` that the backup does not hold.
    fn leave_out_the_rest(&mut self, path: &Path) -> Result {
        let destination = self.relative_to_root(path);
        if !self
            .files
            .iter()
            .any(|known| known.path.starts_with(destination))
        {
            self.leave_out(path);
            return Ok(());
        }

        for inner in entries(path)?.iter().filter(|it| !is_temporary(it)) {
            self.leave_out_the_rest(inner)?;
        }
        Ok(())
    }

    /// Adds the files that a table names, at any depth. Its relative paths start from `base`. `has_moved` means that
    /// the table's own file will be in another directory on the new machine.
    fn add_referenced_files(
        &mut self,
        table: &mut dyn TableLike,
        base: &Path,
        has_moved: bool,
    ) -> Result {
        for (key, item) in table.iter_mut() {
            if let Some(tables) = item.as_array_of_tables_mut() {
                tables
                    .iter_mut()
                    .try_for_each(|table| self.add_referenced_files(table, base, has_moved))?;
            } else if let Some(table) = item.as_table_like_mut() {
                self.add_referenced_files(table, base, has_moved)?;
            } else {
                for value in values(item) {
                    match value {
                        Value::InlineTable(table) => {
                            self.add_referenced_files(table, base, has_moved)?
                        }
                        _ => self.add_referenced_file(&key, value, base, has_moved)?,
                    }
                }
            }
        }
        Ok(())
    }

    /// Adds the file that `value` names, if `key` is one that names files.
    fn add_referenced_file(
        &mut self,
        key: &str,
        value: &mut Value,
        base: &Path,
        has_moved: bool,
    ) -> Result {
        let is_one_of = |endings: &[&str]| endings.iter().any(|ending| key.ends_with(ending));
        let named = base.join(value.as_str().unwrap_or_default());
        if !(is_one_of(&CERTIFICATE_KEYS) || is_one_of(&OTHER_FILE_KEYS))
            || !facts::is_file(&named)?
        {
            return Ok(());
        }

        let found = real_path(&named.with_file_name("")).join(file_name(&named));
        let (source, inner) = match found.strip_prefix(real_path(&self.directory)) {
            Ok(inner) => (self.directory.join(inner), inner.to_owned()),
            Err(_) => {
                let mark = hex::encode(&sha256(found.as_os_str().as_encoded_bytes()).0[..4]);
                (
                    found.clone(),
                    format!("outside/{mark}-{}", file_name(&found)).into(),
                )
            }
        };

        let is_certificate = || is_one_of(&CERTIFICATE_KEYS) && read_pem("", &source).is_ok();
        if self.is_public && !is_certificate() {
            self.secrets.insert(real_path(&source));
        }

        // The new machine has none of the links through which the value may lead.
        let destination = self.directory.join(&inner);
        if self.add_file(&source, &destination)? && (has_moved || named != destination) {
            *value = self
                .configured_directory
                .join(inner)
                .display()
                .to_string()
                .into();
        }
        Ok(())
    }
}

/// The path without links, if it exists.
pub(crate) fn real_path(path: &Path) -> PathBuf {
    path.canonicalize().unwrap_or_else(|_| path.to_owned())
}

fn unreadable(path: &Path, error: &std::io::Error) -> Error {
    failed(format!("cannot back up {}: {error}", path.display()))
        .remedy_is("run this as root, and keep only the instance's configuration in its directory")
}

pub(crate) fn file_name(path: &Path) -> String {
    path.file_name()
        .unwrap_or_default()
        .to_string_lossy()
        .into_owned()
}

pub(crate) fn has_extension(path: &Path, any_of: &[&str]) -> bool {
    path.extension()
        .is_some_and(|own| any_of.iter().any(|it| own == *it))
}

fn entry(path: PathBuf, found: &Metadata, content: BackedUpContent) -> BackedUpFile {
    let user = base::UnixAccount::by_uid(found.uid()).unwrap_or_default();
    let group = base::UnixGroup::by_gid(found.gid()).unwrap_or_default();

    BackedUpFile {
        path,
        from: None,
        user: user.map_or_else(|| "root".to_owned(), |it| it.name),
        group: group.map_or_else(|| "root".to_owned(), |it| it.name),
        mode: found.mode() & 0o777,
        content,
    }
}
