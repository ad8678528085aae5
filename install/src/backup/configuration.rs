//! An instance's configuration as a backup stores it, and the rewriting of its paths for another machine.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use base::error::refused;
use base::{Hash, Result};
use cli_support::{
    Instance, InstanceKind, PATH_PREFIXES, ServerRole, parse_instance_name, settings,
};
use quorum::{AuthorityId, FormatVersion1};
use serde::{Deserialize, Serialize};
use zeroize::{ZeroizeOnDrop, Zeroizing};

pub(super) const UNITS_DIR: &str = "etc/systemd/system";

/// The file `nightly-TIME.config`. A login's is encrypted, since it has the login's secrets.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ConfigBackup {
    pub(super) v: FormatVersion1,
    pub(crate) kind: InstanceKind,
    pub(crate) name: String,
    /// The `--root` that the paths in its files begin with.
    pub(crate) root: PathBuf,
    /// When the backup was created, in Unix seconds.
    pub(crate) made: u64,
    /// SHA-256 of the state's file.
    pub(crate) backup: Hash,
    /// The instance's directory and its units' drop-ins, below the root. A directory comes before what it holds.
    pub(crate) files: Vec<BackedUpFile>,
    /// What a verifier has seen of its D-TAs, below its state directory.
    pub(crate) seen: Vec<BackedUpFile>,
    /// The files that a D-TA's backup must not hold.
    pub(crate) left_out: Vec<BackedUpFile>,
    /// The instance's units that were enabled.
    pub(crate) units: Vec<String>,
    /// The other instances that configure one of this D-TA's HSMs. `files` has those configurations too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) hsm_instances: Vec<String>,
    /// With `hsm_instances`: the instance of each HSM, by serial number. Their tokens may have the same label.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) hsm_serials: BTreeMap<String, String>,
    /// The D-TA whose signature on this configuration a restore has verified.
    #[serde(skip)]
    pub(crate) signed_by: Option<AuthorityId>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BackedUpFile {
    pub(crate) path: PathBuf,
    /// The file's original path, if that was outside the instance's directory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) from: Option<PathBuf>,
    pub(crate) user: String,
    pub(crate) group: String,
    pub(crate) mode: u32,
    pub(crate) content: BackedUpContent,
}

#[derive(Serialize, Deserialize, ZeroizeOnDrop)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum BackedUpContent {
    Directory,
    Text(String),
    Hex(String),
    LeftOut,
}

/// The paths that differ on the new machine, as pairs of the old and the new.
pub(crate) struct PathRewrites {
    /// Every path that begins with one of these prefixes is rewritten.
    pub(crate) prefixes: Vec<(String, String)>,
    /// These paths are rewritten only where they match exactly.
    pub(crate) exact: Vec<(String, String)>,
}

impl ConfigBackup {
    /// Parses a backed-up configuration, and refuses any path that is not the instance's own.
    pub fn parse(json: &[u8]) -> Result<Self> {
        let parsed: Self = serde_json::from_slice(json).map_err(|error| {
            // The parser's own message might quote a secret.
            let line = error.line();
            let column = error.column();
            refused(format!(
                "it is damaged, or from a later release (line {line}, column {column})"
            ))
        })?;

        for instance in std::iter::once(&parsed.name).chain(&parsed.hsm_instances) {
            parse_instance_name(instance).map_err(refused)?;
        }

        let is_plain = |path: &Path| {
            path.components()
                .all(|part| matches!(part, Component::Normal(_)))
                && !path.to_string_lossy().contains(char::is_control)
        };
        let is_drop_in = |path: &Path| {
            let directory = path
                .strip_prefix(UNITS_DIR)
                .ok()
                .and_then(|it| it.iter().next()?.to_str());
            let unit = directory.and_then(|name| name.strip_suffix(".d"));
            unit.is_some_and(|unit| is_unit_of(unit, &parsed.name) || is_unit_of(unit, ""))
        };

        let own = Path::new("etc/dta").join(&parsed.name);
        let is_of_an_hsm = |path: &Path| {
            let mut instances = parsed.hsm_instances.iter();
            parsed.kind == InstanceKind::Dta
                && instances.any(|instance| belongs_to_hsm_instance(path, instance))
        };
        let is_own = |path: &Path| {
            is_plain(path) && (path.starts_with(&own) || is_drop_in(path) || is_of_an_hsm(path))
        };

        let foreign = (parsed.files.iter().find(|one| !is_own(&one.path)))
            .or((parsed.seen.iter())
                .find(|one| !is_plain(&one.path) || !one.path.starts_with("seen")))
            .map(|one| one.path.display().to_string())
            .or((parsed.units.iter())
                .find(|unit| !is_unit_of(unit, &parsed.name))
                .cloned());

        match foreign {
            Some(foreign) => Err(refused(format!(
                "it lists the file {foreign:?}, which does not belong to this instance"
            ))),
            None => Ok(parsed),
        }
    }

    /// Stands in for the configuration of a D-TA's backup that is only a state.
    pub(crate) fn without_files(name: String, made: u64, backup: Hash) -> Self {
        Self {
            v: FormatVersion1,
            kind: InstanceKind::Dta,
            name,
            root: "/".into(),
            made,
            backup,
            files: Vec::new(),
            seen: Vec::new(),
            left_out: Vec::new(),
            units: Vec::new(),
            hsm_instances: Vec::new(),
            hsm_serials: BTreeMap::new(),
            signed_by: None,
        }
    }

    /// Drops the files of each other instance that is a D-TA or a login service of its own below `root`.
    pub(crate) fn exclude_other_services(&mut self, root: &Path) {
        for instance in &self.hsm_instances {
            if *instance != self.name && Instance::at(instance, root).kind().is_some() {
                self.files
                    .retain(|entry| !belongs_to_hsm_instance(&entry.path, instance));
            }
        }
    }

    pub fn to_json(&self) -> Zeroizing<Vec<u8>> {
        // Reserve room for all escapes, so that no reallocation leaves a copy of a secret.
        let length = |one: &BackedUpFile| 2_048 + one.content.max_json_len();
        let all = self.files.iter().chain(&self.seen).chain(&self.left_out);
        let mut json = Zeroizing::new(Vec::with_capacity(8_192 + all.map(length).sum::<usize>()));

        serde_json::to_writer_pretty(&mut *json, self).expect("its paths are text");
        json.push(b'\n');
        json
    }

    /// The text under a key of `ROLE.toml`, as it was on the old machine.
    pub(crate) fn setting(&self, role: ServerRole, key: &str) -> Option<String> {
        let path = format!("etc/dta/{}/{role}.toml", self.name);
        let file = self.files.iter().find(|one| one.path == Path::new(&path))?;
        settings::strings_at(&settings::parse_document(file.content.text()?).ok()?, key).pop()
    }

    /// The paths that change if the instance is restored below `root`.
    pub(crate) fn rewrites_for_root(&self, root: &Path) -> PathRewrites {
        let shown = |root: &Path, place| root.join(place).display().to_string();
        PathRewrites {
            prefixes: PATH_PREFIXES
                .map(|place| (shown(&self.root, place), shown(root, place)))
                .into(),
            exact: Vec::new(),
        }
    }

    /// Like [`Self::rewrites_for_root`], for an instance that may share its machine with the original. A state directory or a
    /// socket in an unusual place goes to the usual one, below the new root.
    pub(crate) fn rewrites_for_instance(&self, instance: &Instance) -> PathRewrites {
        let role = self.kind.role();
        let sockets = instance.socket_dir(self.kind);
        let mut rewrites = self.rewrites_for_root(&instance.root);

        for (role, key, usual) in [
            (role, "state_dir", instance.default_state_dir(self.kind)),
            (role, "operator_socket", sockets.join("operator.sock")),
            (role, "proxy_socket", sockets.join("authority.sock")),
            (role, "portal_socket", sockets.join("verifier.sock")),
            (ServerRole::Hsm, "socket", sockets.join("hsm.sock")),
            (
                ServerRole::Console,
                "verifier_socket",
                sockets.join("console.sock"),
            ),
        ] {
            if let Some(old) = self.setting(role, key)
                && old.starts_with('/')
                && *rewrites.apply(&old) == old
            {
                rewrites.exact.push((old, usual.display().to_string()));
            }
        }

        rewrites
    }
}

/// Whether a path below the root is in that instance's directory, or among the drop-ins of its `dta hsm`.
fn belongs_to_hsm_instance(path: &Path, instance: &str) -> bool {
    path.starts_with(Path::new("etc/dta").join(instance))
        || path.starts_with(hsm_drop_ins(instance))
}

/// Below the root: the directory of the drop-ins for an instance's `dta hsm`, or with an empty name for every instance's.
pub(super) fn hsm_drop_ins(instance: &str) -> PathBuf {
    Path::new(UNITS_DIR).join(format!("dta-hsm@{instance}.service.d"))
}

/// Whether `unit` is one of ours with this instance, such as `dta-proxy@east.socket`.
pub(crate) fn is_unit_of(unit: &str, name: &str) -> bool {
    let is_word = |text: &str| {
        text.bytes()
            .all(|byte| byte.is_ascii_lowercase() || byte == b'-')
    };
    (unit.split_once(&format!("@{name}.")))
        .is_some_and(|(role, kind)| role.starts_with("dta") && is_word(role) && is_word(kind))
}

impl BackedUpContent {
    pub(crate) fn text(&self) -> Option<&str> {
        match self {
            Self::Text(text) => Some(text),
            _ => None,
        }
    }

    fn max_json_len(&self) -> usize {
        match self {
            Self::Text(text) => 6 * text.len(),
            Self::Hex(hex) => hex.len(),
            Self::Directory | Self::LeftOut => 0,
        }
    }
}

impl PathRewrites {
    /// Replaces each old path where it begins a word. The first that fits counts.
    pub(crate) fn apply(&self, text: &str) -> Zeroizing<String> {
        let mut moved = Zeroizing::new(String::with_capacity(text.len()));
        let mut rest = text;
        let is_boundary = |it: char| it.is_whitespace() || "\"'=".contains(it);

        while let Some(next) = rest.chars().next() {
            let begins = moved.chars().next_back().is_none_or(is_boundary);
            let exact = self.exact.iter().filter(|(old, _)| {
                rest.strip_prefix(old.as_str())
                    .is_some_and(|after| after.chars().next().is_none_or(is_boundary))
            });
            let fitting = exact
                .chain(&self.prefixes)
                .find(|(old, _)| begins && !old.is_empty() && rest.starts_with(old));

            match fitting {
                Some((old, new)) => {
                    moved.push_str(new);
                    rest = &rest[old.len()..];
                }
                None => {
                    moved.push(next);
                    rest = &rest[next.len_utf8()..];
                }
            }
        }

        moved
    }
}

impl BackedUpFile {
    /// What the file holds on the new machine. `None` if it is no file.
    pub(crate) fn bytes(&self, rewrites: &PathRewrites) -> Option<Zeroizing<Vec<u8>>> {
        match &self.content {
            BackedUpContent::Text(text) => Some(rewrites.apply(text).as_bytes().to_vec().into()),
            BackedUpContent::Hex(hex) => hex::decode(hex).ok().map(Zeroizing::new),
            BackedUpContent::Directory | BackedUpContent::LeftOut => None,
        }
    }

    pub(crate) fn is_drop_in(&self) -> bool {
        self.path.starts_with(UNITS_DIR)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const VERSION_1: &str = r#"{"v":1,"kind":"d-ta","name":"east","root":"/","made":1800000000,
        "backup":"0000000000000000000000000000000000000000000000000000000000000000",
        "files":[{"path":"etc/dta/east/hsm.toml","user":"root","group":"root","mode":420,"content":{"text":"socket = \"/run/dta/east/hsm.sock\"\n"}},
        {"path":"etc/systemd/system/dta-hsm@east.service.d","user":"root","group":"root","mode":493,"content":"directory"}],
        "seen":[],"left_out":[{"path":"/etc/dta/east/pin","user":"dta-hsm","group":"dta-hsm","mode":384,"content":"left-out"}],
        "units":["dta@east.target"]}"#;

    #[test]
    fn version_1_is_pinned() {
        let parsed = ConfigBackup::parse(VERSION_1.as_bytes()).unwrap();
        let value = |json: &[u8]| serde_json::from_slice::<serde_json::Value>(json).unwrap();
        assert_eq!(value(&parsed.to_json()), value(VERSION_1.as_bytes()));
        assert_eq!(
            parsed.setting(ServerRole::Hsm, "socket").unwrap(),
            "/run/dta/east/hsm.sock"
        );
    }

    #[test]
    fn a_file_or_a_unit_that_is_not_the_instances_is_refused() {
        for (old, new) in [
            ("etc/dta/east/hsm.toml", "etc/dta/east/../../passwd"),
            ("etc/dta/east/hsm.toml", "/etc/dta/east/hsm.toml"),
            ("etc/dta/east/hsm.toml", "etc/dta/eastern/hsm.toml"),
            ("dta-hsm@east.service.d", "ssh.service.d"),
            ("dta-hsm@east.service.d", "dta-hsm@west.service.d"),
            ("dta@east.target", "dta --root=/x @east.target"),
        ] {
            let refusal = ConfigBackup::parse(VERSION_1.replace(old, new).as_bytes())
                .err()
                .unwrap();
            assert!(
                refusal
                    .to_string()
                    .contains("does not belong to this instance"),
                "{new}: {refusal}"
            );
        }
    }

    #[test]
    fn another_instances_files_come_back_only_for_its_hsm_and_never_into_another_d_ta() {
        let with_spare = |path: &str| {
            let json = VERSION_1
                .replace("etc/dta/east/hsm.toml", path)
                .replace(r#""units""#, r#""hsm_instances":["east-2"],"units""#);
            ConfigBackup::parse(json.as_bytes())
        };
        for path in [
            "etc/dta/west/hsm.toml",
            "etc/systemd/system/dta-proxy@east-2.service.d/a.conf",
        ] {
            let refusal = with_spare(path).err().unwrap().to_string();
            assert!(
                refusal.contains("does not belong to this instance"),
                "{path}: {refusal}"
            );
        }
        with_spare("etc/systemd/system/dta-hsm@east-2.service.d/a.conf").unwrap();

        let root = tempfile::tempdir().unwrap();
        let mut parsed = with_spare("etc/dta/east-2/hsm.toml").unwrap();
        parsed.exclude_other_services(root.path());
        assert_eq!(parsed.files.len(), 2);

        let other = Instance::at("east-2", root.path());
        std::fs::create_dir_all(other.config_dir()).unwrap();
        std::fs::write(other.config_file(ServerRole::Authority), "").unwrap();
        parsed.exclude_other_services(root.path());
        assert_eq!(parsed.files.len(), 1);
    }

    #[test]
    fn a_state_directory_in_an_unusual_place_moves_below_the_root_without_its_neighbours() {
        let json = VERSION_1
            .replace("hsm.toml", "authority.toml")
            .replace("socket =", "state_dir =")
            .replace("/run/dta/east/hsm.sock", "/opt/dta");
        let rewrites = ConfigBackup::parse(json.as_bytes())
            .unwrap()
            .rewrites_for_instance(&Instance::at("east", Path::new("/x")));
        assert_eq!(*rewrites.apply("/opt/dta"), "/x/var/lib/dta/east");
        assert_eq!(
            *rewrites.apply("a = '/opt/dta'\nb = '/opt/dta-hsm.so'"),
            "a = '/x/var/lib/dta/east'\nb = '/opt/dta-hsm.so'"
        );
    }

    #[test]
    fn a_path_moves_only_where_it_begins_a_word() {
        let rewrites = ConfigBackup::parse(VERSION_1.as_bytes())
            .unwrap()
            .rewrites_for_root(Path::new("/x"));
        assert_eq!(
            *rewrites.apply("a = '/var/lib/dta-anchor'\nb = \"/mnt/etc/dta\"\nC=/etc/dta/é"),
            "a = '/x/var/lib/dta-anchor'\nb = \"/mnt/etc/dta\"\nC=/x/etc/dta/é"
        );
    }

    #[test]
    fn the_refusal_of_a_damaged_configuration_quotes_nothing_of_it() {
        let damaged = VERSION_1.replace("1800000000", "\"swordfish\"");
        let error = crate::testing::assert_refused(
            ConfigBackup::parse(damaged.as_bytes()),
            "it is damaged",
        );
        assert!(!format!("{:?}", error.lines()).contains("swordfish"));
    }
}
