//! Which instance a command line means: the one that it names, or else the only one that fits.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::usage;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

use crate::{Instance, InstanceKind, ServerRole};

/// The heading in `--help` of the flags that name an instance's files one by one.
pub const BY_PATH_HEADING: &str = "For files that are not in /etc/dta";

/// The help of `[NAME]` for a command that uses [`InstanceArgs::find_any`].
pub const ANY_INSTANCE_HELP: &str =
    "The D-TA or login service [default: the only D-TA, or else the only login service]";
/// The help of `[NAME]` for a command that only a D-TA has.
pub const DTA_NAME_HELP: &str = "The D-TA [default: the only one on this machine]";

const FLAG: &str = "instance";
const ARGUMENT: &str = "instance_name";

// `--root` alone, for a command that creates an instance. A doc comment would become that command's help.
#[derive(Clone, Debug, Args)]
pub struct RootDirArgs {
    /// Keep all files under this directory, owned by your user. Root privileges are not needed.
    #[arg(long, value_name = "DIR", default_value = "/", hide_default_value = true, value_parser = parse_unit_safe_path, help_heading = BY_PATH_HEADING)]
    pub root: PathBuf,
}

/// `--instance` and `--root`, for a command that acts on an instance.
#[derive(Clone, Debug)]
pub struct InstanceArgs {
    pub name: Option<String>,
    pub root: PathBuf,
}

/// `[NAME]`, which an everyday verb adds to its [`InstanceArgs`], so that nobody has to type `--instance`.
pub fn name_argument(help: &'static str) -> Arg {
    Arg::new(ARGUMENT)
        .value_name("NAME")
        .help(help)
        .group("InstanceArgs")
}

impl InstanceArgs {
    /// Whether the command line says anything about an instance. That wins over the environment.
    pub fn is_given(&self) -> bool {
        self.name.is_some() || self.root != Path::new("/")
    }

    /// The arguments that a suggested command needs in order to mean the same instance, such as ` east`.
    pub fn command_suffix(&self) -> String {
        let name = self.name.as_ref().map(|name| format!(" {name}"));
        name.unwrap_or_default() + &Instance::at("", &self.root).root_flag()
    }

    /// The instance of this kind.
    pub fn find(&self, kind: InstanceKind) -> Result<Instance> {
        self.find_among(kind.noun(), |instance| instance.has_role(kind.role()))
    }

    /// A D-TA or a login. Without a name, a login counts only on a machine that has no D-TA.
    pub fn find_any(&self) -> Result<(Instance, InstanceKind)> {
        let mut all = Instance::all(&self.root)?;
        all.retain(|instance| instance.has_role(ServerRole::Authority));
        let instance = match all.pop() {
            Some(only) if all.is_empty() && self.name.is_none() => only,
            _ => self.find_among("instance", |instance| instance.kind().is_some())?,
        };

        let kind = instance.kind().unwrap_or(InstanceKind::Dta);
        Ok((instance, kind))
    }

    /// The named instance or the only one, among those that pass `is_fit`. Messages call such an instance a `noun`.
    pub fn find_among(&self, noun: &str, is_fit: impl Fn(&Instance) -> bool) -> Result<Instance> {
        let mut all = Instance::candidates(&self.root)?;
        all.retain(is_fit);
        let names = Vec::from_iter(all.iter().map(|instance| instance.name.as_str())).join(", ");

        match (&self.name, all.as_slice()) {
            (_, []) => Err(usage(format!("no {noun} is set up on this machine"))
                .remedy_is(no_instance_remedy(&self.root))),
            (None, [only]) => Ok(only.clone()),
            (None, _) => {
                let flags = Vec::from_iter(
                    all.iter()
                        .map(|instance| format!("--instance {}", instance.name)),
                );
                Err(usage(format!("this machine has several {noun}s: {names}"))
                    .remedy_is(format!("pass {}", flags.join(" or "))))
            }
            (Some(name), _) => all
                .into_iter()
                .find(|instance| instance.name == *name)
                .ok_or_else(|| {
                    usage(format!("no {noun} here is called {name}"))
                        .remedy_is(format!("name one of: {names}"))
                }),
        }
    }
}

impl Default for InstanceArgs {
    fn default() -> Self {
        Self {
            name: None,
            root: "/".into(),
        }
    }
}

// Not derived, because the name comes from the flag or from the argument that only some commands have.
impl Args for InstanceArgs {
    fn augment_args(command: Command) -> Command {
        let flag = Arg::new(FLAG)
            .long(FLAG)
            .alias("site")
            .value_name("NAME")
            .group("InstanceArgs")
            .help("The instance to use, if this machine has several");
        RootDirArgs::augment_args(command.arg(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for InstanceArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |id| matches.try_get_one::<String>(id).ok().flatten().cloned();
        Ok(Self {
            name: given(FLAG).or_else(|| given(ARGUMENT)),
            root: RootDirArgs::from_arg_matches(matches)?.root,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// The remedy when a command finds no instance under `root`.
pub fn no_instance_remedy(root: &Path) -> String {
    if root == Path::new("/") {
        return "run this on the machine that hosts the instance, as root; --help lists the flags for files that are not in /etc/dta".to_owned();
    }
    format!("check --root: none was found under {}", root.display())
}

/// Restricts the name, because it is used in paths, unit names and a token's label.
pub fn parse_instance_name(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_good =
        (1..=28).contains(&text.len()) && text.bytes().all(is_plain) && !text.starts_with('-');
    is_good
        .then(|| text.to_owned())
        .ok_or_else(|| "expected 1 to 28 characters from a-z 0-9 -, such as east".to_owned())
}

/// Restricts the path, because it appears between quotes in unit files.
pub fn parse_unit_safe_path(text: &str) -> Result<PathBuf, String> {
    let path = std::path::absolute(text).map_err(|error| error.to_string())?;
    match path
        .to_string_lossy()
        .chars()
        .find(|c| c.is_control() || "\"\\%".contains(*c))
    {
        Some(bad) => Err(format!("systemd would misread {bad:?} in this path")),
        None => Ok(path),
    }
}
