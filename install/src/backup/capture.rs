//! Collects a site's configuration from its machine.
//!
//! A file that the configuration names outside the site's directory is taken as if it lay in `outside/` there, and the
//! copy of the configuration names it so. A restore therefore writes nowhere else.

use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::error::failed;
use base::files::raw::read_regular;
use base::text::LONGEST_FILE;
use base::{Hex, Result, sha256};
use login_server::verifier::database::SEEN;
use quorum::Version1;
use service::certificates::read_certificates;
use service::tls::Pem;
use site::files::{entries, group_name};
use site::settings::{document, values};
use site::{FOUNDING, Kind, RESTORING, Site};
use toml_edit::{TableLike, Value};
use zeroize::Zeroizing;

use super::configuration::{Configuration, Content, Entry, UNITS, is_unit_of};

/// More files than this are no configuration.
const MOST_FILES: usize = 10_000;
/// The endings of the keys that name files.
const FILE_KEYS: [&str; 8] = [
    "_file", "_cert", "_key", "_keys", "_ca", "_share", "customer", "logo",
];

impl Configuration {
    /// Without its state's hash and time.
    pub(super) fn of(site: &Site, kind: Kind) -> Result<Self> {
        let mut capture = Capture::new(&site.root, site.directory(), kind == Kind::Dta);
        capture.add(&site.directory(), None)?;
        let mut units = Vec::new();
        for path in entries(&site.root.join(UNITS)) {
            let name = name_of(&path);
            let is_ours = |unit: &str| is_unit_of(unit, &site.name) || is_unit_of(unit, "");
            if name.strip_suffix(".d").is_some_and(is_ours) {
                capture.add(&path, None)?;
            } else if name.ends_with(".wants") {
                let enabled = entries(&path).into_iter().map(|link| name_of(&link));
                units.extend(enabled.filter(|unit| is_unit_of(unit, &site.name)));
            }
        }
        // The paths in the files may spell the root otherwise than the caller has.
        let role = if kind == Kind::Dta {
            "authority"
        } else {
            "verifier"
        };
        let state_dir = site.setting(role, "state_dir").pop().map(PathBuf::from);
        let usual = Path::new("var/lib").join(kind.directory()).join(&site.name);
        let root = state_dir
            .as_deref()
            .filter(|it| it.is_absolute() && it.ends_with(&usual));
        let root = root.and_then(|it| it.ancestors().nth(4));
        Ok(Self {
            v: Version1,
            kind,
            name: site.name.clone(),
            root: root.unwrap_or(&site.root).to_owned(),
            made: 0,
            backup: Hex([0; 32]),
            files: capture.files,
            seen: Vec::new(),
            left_out: capture.left_out,
            units,
        })
    }

    pub(super) fn add_seen(&mut self, state_dir: &Path) -> Result {
        let seen = state_dir.join(SEEN);
        let mut capture = Capture::new(state_dir, seen.clone(), false);
        capture.follows_links = false;
        capture.add(&seen, None)?;
        self.seen = capture.files;
        Ok(())
    }
}

struct Capture<'a> {
    /// What the paths of the entries count from.
    root: &'a Path,
    directory: PathBuf,
    /// Whether it takes only the roles' configuration, certificates, and what every user of the machine can read.
    is_public: bool,
    /// Not in a directory that a service can write to.
    follows_links: bool,
    files: Vec<Entry>,
    left_out: Vec<Entry>,
}

impl<'a> Capture<'a> {
    fn new(root: &'a Path, directory: PathBuf, is_public: bool) -> Self {
        Self {
            root,
            directory,
            is_public,
            follows_links: true,
            files: Vec::new(),
            left_out: Vec::new(),
        }
    }

    /// Adds a file or a directory, as if it lay at `place`. Returns whether the backup holds it.
    fn add(&mut self, source: &Path, place: Option<&Path>) -> Result<bool> {
        let name = name_of(source);
        let is_passing = name.starts_with('.')
            || name.ends_with(".new")
            || [FOUNDING, RESTORING].contains(&&*name);
        let found = source
            .metadata()
            .ok()
            .filter(|found| match source.is_symlink() {
                true => self.follows_links && found.is_file(),
                false => found.is_file() || found.is_dir(),
            });
        let Some(found) = found.filter(|_| !is_passing || place.is_some()) else {
            return Ok(false);
        };
        let path = place.unwrap_or(source);
        let path = path.strip_prefix(self.root).unwrap_or(path).to_owned();
        if self.files.iter().any(|known| known.path == path) {
            return Ok(true);
        }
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
        // A role's configuration is public: it names its secrets, but holds none.
        let is_of_a_role = ["hsm", "authority", "proxy"]
            .iter()
            .any(|role| name.starts_with(role))
            && name.ends_with(".toml");
        let is_private =
            found.mode() & 0o004 == 0 && !is_of_a_role || ["pin", "so-pin"].contains(&&*name);
        // So are certificates, whatever their mode. A file that has a key too is left out below.
        let has_certificates = || {
            read_certificates(Pem {
                key: "",
                path: source,
            })
            .is_ok()
        };
        if self.is_public && is_private && source != self.directory && !has_certificates() {
            self.leave_out(source, &found);
            return Ok(false);
        }
        if found.is_dir() {
            self.files.push(entry(path, &found, Content::Directory));
            for inner in entries(source) {
                self.add(&inner, None)?;
            }
            return Ok(true);
        }
        let bytes = read_regular(source, LONGEST_FILE);
        // A verifier removes the checkpoints that it has had proved.
        if bytes
            .as_ref()
            .is_err_and(|error| error.kind() == std::io::ErrorKind::NotFound)
        {
            return Ok(false);
        }
        let bytes = bytes.map(Zeroizing::new).map_err(|error| {
            failed(format!("cannot back up {}: {error}", source.display())).remedy_is(
                "run this as root, and keep only the site's configuration in its directory",
            )
        })?;
        let text = base::text::decode(&bytes).unwrap_or_default();
        let has_a_key = || {
            let contents = service::certificates::Contents::parse(&bytes);
            text.contains("PRIVATE KEY") || contents.is_ok_and(|it| it.has_a_key())
        };
        if text.contains("AGE-SECRET-KEY-") || self.is_public && has_a_key() {
            self.leave_out(source, &found);
            return Ok(false);
        }
        // The entry comes first, so that a file which names itself is taken once.
        let at = self.files.len();
        self.files.push(Entry {
            from: place.map(|_| source.to_owned()),
            ..entry(path, &found, Content::LeftOut)
        });
        self.files[at].content = match (document(&text), str::from_utf8(&bytes)) {
            (Ok(mut settings), _) if name.ends_with(".toml") => {
                self.follow(
                    settings.as_table_mut(),
                    &source.with_file_name(""),
                    place.is_some(),
                )?;
                Content::Text(settings.to_string())
            }
            (_, Ok(text)) => Content::Text(text.to_owned()),
            _ => Content::Hex(hex::encode(&*bytes)),
        };
        Ok(true)
    }

    fn leave_out(&mut self, source: &Path, found: &Metadata) {
        if self.left_out.iter().all(|known| known.path != source) {
            self.left_out
                .push(entry(source.to_owned(), found, Content::LeftOut));
        }
    }

    /// Adds the files that a table names, at any depth. Its relative paths count from `base`, and `has_moved` says that
    /// they would not on the new machine.
    fn follow(&mut self, table: &mut dyn TableLike, base: &Path, has_moved: bool) -> Result {
        for (key, item) in table.iter_mut() {
            if let Some(tables) = item.as_array_of_tables_mut() {
                tables
                    .iter_mut()
                    .try_for_each(|table| self.follow(table, base, has_moved))?;
            } else if let Some(table) = item.as_table_like_mut() {
                self.follow(table, base, has_moved)?;
            } else {
                let names_files = FILE_KEYS.iter().any(|ending| key.ends_with(ending));
                for value in values(item) {
                    match value {
                        Value::InlineTable(table) => self.follow(table, base, has_moved)?,
                        _ if names_files => self.take_in(value, base, has_moved)?,
                        _ => {}
                    }
                }
            }
        }
        Ok(())
    }

    fn take_in(&mut self, value: &mut Value, base: &Path, has_moved: bool) -> Result {
        let named = base.join(value.as_str().unwrap_or_default());
        let (Ok(parent), Ok(own)) = (
            named.with_file_name("").canonicalize(),
            self.directory.canonicalize(),
        ) else {
            return Ok(());
        };
        if !named.is_file() || parent.starts_with(own) && !has_moved {
            return Ok(());
        }
        let source = parent.join(name_of(&named));
        let mark = hex::encode(&sha256(source.as_os_str().as_encoded_bytes()).0[..4]);
        let place = self
            .directory
            .join(format!("outside/{mark}-{}", name_of(&source)));
        if self.add(&source, Some(&place))? {
            *value = place.display().to_string().into();
        }
        Ok(())
    }
}

fn name_of(path: &Path) -> String {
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
