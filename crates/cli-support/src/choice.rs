//! Which instance a command line means: the one that it names, or else the only one that fits.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::usage;
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};

use crate::{Kind, Site};

/// The heading in `--help` of the flags that name an instance's files one by one.
pub const BY_PATH: &str = "For files that are not in /etc/dta";

/// The help of `[NAME]` for a command that uses [`SiteArgs::find_any`].
pub const EITHER: &str = "The D-TA or login [default: the only D-TA, or else the only login]";
/// The help of `[NAME]` for a command that only a D-TA has.
pub const ONE_DTA: &str = "The D-TA [default: the only one on this machine]";

const FLAG: &str = "site";
const ARGUMENT: &str = "site_name";

// `--root` alone, for a command that creates an instance. A doc comment would become that command's help.
#[derive(Clone, Debug, Args)]
pub struct RootArgs {
    /// Everything is under this directory, and owned by you. Does not need root.
    #[arg(long, value_name = "DIR", default_value = "/", hide_default_value = true, value_parser = plain_path, help_heading = BY_PATH)]
    pub root: PathBuf,
}

/// `--site` and `--root`, for a command that acts on an instance.
#[derive(Clone, Debug)]
pub struct SiteArgs {
    pub name: Option<String>,
    pub root: PathBuf,
}

/// `[NAME]`, which an everyday verb adds to its [`SiteArgs`], so that nobody has to type `--site`.
pub fn name_argument(help: &'static str) -> Arg {
    Arg::new(ARGUMENT)
        .value_name("NAME")
        .help(help)
        .group("SiteArgs")
}

impl SiteArgs {
    /// Whether the command line says anything about an instance. That wins over the environment.
    pub fn is_given(&self) -> bool {
        self.name.is_some() || self.root != Path::new("/")
    }

    /// The arguments that a suggested command needs in order to mean the same instance, such as ` east`.
    pub fn again(&self) -> String {
        let name = self.name.as_ref().map(|name| format!(" {name}"));
        name.unwrap_or_default() + &Site::at("", &self.root).root_flag()
    }

    /// The instance of this kind.
    pub fn find(&self, kind: Kind) -> Result<Site> {
        self.among(kind.noun(), |site| site.has(kind.role()))
    }

    /// A D-TA or a login. Without a name, a login counts only on a machine that has no D-TA.
    pub fn find_any(&self) -> Result<(Site, Kind)> {
        let mut all = Site::all(&self.root);
        all.retain(|site| site.has("authority"));
        let site = match all.pop() {
            Some(only) if all.is_empty() && self.name.is_none() => only,
            _ => self.among("site", |site| site.kind().is_some())?,
        };

        let kind = site.kind().unwrap_or(Kind::Dta);
        Ok((site, kind))
    }

    /// The named instance or the only one, among those that pass `is_fit`. Messages call such an instance a `noun`.
    pub fn among(&self, noun: &str, is_fit: impl Fn(&Site) -> bool) -> Result<Site> {
        let mut all = Site::directories(&self.root);
        all.retain(is_fit);
        let names = Vec::from_iter(all.iter().map(|site| site.name.as_str())).join(", ");

        match (&self.name, all.as_slice()) {
            (_, []) => Err(usage(format!("no {noun} is set up on this machine")).remedy_is(
                "run this on its machine, as root; --help has the flags for files that are not in /etc/dta",
            )),
            (None, [only]) => Ok(only.clone()),
            (None, _) => {
                let flags = Vec::from_iter(all.iter().map(|site| format!("--site {}", site.name)));
                Err(usage(format!("this machine has several {noun}s: {names}")).remedy_is(format!("pass {}", flags.join(" or "))))
            }
            (Some(name), _) => all.into_iter().find(|site| site.name == *name).ok_or_else(|| {
                usage(format!("no {noun} here is called {name}")).remedy_is(format!("name one of: {names}"))
            }),
        }
    }
}

impl Default for SiteArgs {
    fn default() -> Self {
        Self {
            name: None,
            root: "/".into(),
        }
    }
}

// Not derived, because the name comes from the flag or from the argument that only some commands have.
impl Args for SiteArgs {
    fn augment_args(command: Command) -> Command {
        let flag = Arg::new(FLAG)
            .long(FLAG)
            .value_name("NAME")
            .group("SiteArgs")
            .help("Which site, if this machine has several");
        RootArgs::augment_args(command.arg(flag))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for SiteArgs {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |id| matches.try_get_one::<String>(id).ok().flatten().cloned();
        Ok(Self {
            name: given(FLAG).or_else(|| given(ARGUMENT)),
            root: RootArgs::from_arg_matches(matches)?.root,
        })
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

/// Restricts the name, because it is used in paths, unit names and a token's label.
pub fn name(text: &str) -> Result<String, String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
    let is_good =
        (1..=28).contains(&text.len()) && text.bytes().all(is_plain) && !text.starts_with('-');
    is_good
        .then(|| text.to_owned())
        .ok_or_else(|| "expected 1 to 28 characters from a-z 0-9 -, such as east".to_owned())
}

/// Restricts the path, because it appears between quotes in unit files.
pub fn plain_path(text: &str) -> Result<PathBuf, String> {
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
