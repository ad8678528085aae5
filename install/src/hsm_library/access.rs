//! The Unix groups and the writable paths that the operator has granted to an HSM's library.
//!
//! A drop-in of the HSM's unit holds them, so every backup has them too.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Component, Path, PathBuf};
use std::process::Command;

use base::error::{refused, usage};
use base::files;
use base::paths::shell_quote;
use base::text::MAX_FILE_LEN;
use base::{Result, UnixGroup};
use ceremony::cli::SERVICE_USER;
use cli_support::confirmation::{Question, confirm};
use cli_support::instance_files::create_error;
use cli_support::terminal_io::print_diagnostic;
use cli_support::{Instance, parse_unit_safe_path};

use crate::backup::ConfigBackup;
use crate::steps;
use crate::writing::write_public;

const GROUP_KEY: &str = "SupplementaryGroups=";
/// The dash lets the service start before the directory's disk is mounted.
const PATH_KEY: &str = "ReadWritePaths=\"-";
/// Groups that make their members root, or let them read other services' secrets.
const PRIVILEGED_GROUPS: [&str; 10] = [
    "root", "shadow", "disk", "kmem", "sudo", "wheel", "adm", "docker", "lxd", "ssl-cert",
];

#[derive(Clone, Debug, Default, PartialEq, Eq, clap::Args)]
pub(crate) struct LibraryAccess {
    /// Add the HSM's service to this Unix group, which the library needs; repeat for several.
    #[arg(long = "hsm-group", value_name = "GROUP", value_parser = parse_group)]
    pub(super) groups: Vec<String>,
    /// Let the HSM's service write to this path, which the library needs; repeat for several.
    #[arg(long = "hsm-writable", value_name = "PATH", value_parser = parse_writable)]
    pub(super) writable: Vec<PathBuf>,
}

impl LibraryAccess {
    pub(crate) fn is_empty(&self) -> bool {
        self.groups.is_empty() && self.writable.is_empty()
    }

    pub(crate) fn file(instance: &Instance) -> PathBuf {
        instance.root.join(drop_in(&instance.name))
    }

    pub(super) fn granted(instance: &Instance) -> Result<Self> {
        let file = Self::file(instance);
        if !files::exists(&file)? {
            return Ok(Self::default());
        }

        Self::parse(&files::read_text(&file, MAX_FILE_LEN)?).ok_or_else(|| {
            refused(format!("{} has been edited", file.display())).remedy_is(
                "give that file another name that ends in .conf, and run the same command again",
            )
        })
    }

    /// The groups and paths that `other` lacks, each once.
    pub(super) fn without(mut self, other: &Self) -> Self {
        self.groups.retain(|it| !other.groups.contains(it));
        self.groups.sort();
        self.groups.dedup();

        self.writable.retain(|it| !other.writable.contains(it));
        self.writable.sort();
        self.writable.dedup();
        self
    }

    /// Shows this access after the words `why`, with the flags that grant it.
    pub(super) fn describe(&self, why: &str) {
        let mut list = Vec::new();
        let mut flags = Vec::new();
        for group in &self.groups {
            list.push(format!("the Unix group {group}"));
            flags.push(format!("--hsm-group {group}"));
        }
        for path in &self.writable {
            list.push(format!("write access to {}", path.display()));
            flags.push(format!("--hsm-writable {}", shell_quote(path)));
        }
        let text = format!("{why} {} ({}).", list.join(", and "), flags.join(" "));
        print_diagnostic("", &text);
    }

    /// Fails unless the operator agrees. `--yes` does not answer for them.
    pub(super) fn grant_by_consent(&self, instance: &Instance) -> Result {
        confirm(
            false,
            Question::GrantHsmAccess,
            "name what the library needs with --hsm-group and --hsm-writable",
        )?;
        self.grant(instance)
    }

    /// Whether the service has all of this access already.
    pub(crate) fn is_granted(&self, instance: &Instance) -> Result<bool> {
        Ok(self.is_empty() || self.clone().without(&Self::granted(instance)?).is_empty())
    }

    /// Adds this access to what the service has.
    pub(crate) fn grant(&self, instance: &Instance) -> Result {
        if self.is_granted(instance)? {
            return Ok(());
        }
        let granted = Self::granted(instance)?;
        let new = self.clone().without(&granted);
        new.ensure_exists()?;

        // A ceremony loads the library outside the unit, with the groups of the service's user. That comes first, so
        // that the drop-in never names a group which the user lacks.
        if instance.is_system && !new.groups.is_empty() {
            let mut usermod = Command::new("/usr/sbin/usermod");
            steps::run_checked(usermod.args(["-aG", &new.groups.join(","), SERVICE_USER]))?;
        }

        let all = Self {
            groups: [granted.groups, new.groups].concat(),
            writable: [granted.writable, new.writable].concat(),
        };
        let file = Self::file(instance);
        fs::create_dir_all(file.with_file_name("")).map_err(create_error(&file))?;
        write_public(&file, all.to_drop_in())?;

        if instance.has_systemd() {
            steps::systemctl(&["daemon-reload"])?;
            // A restart of this process does not seal the authority.
            steps::systemctl(&["try-restart", &instance.unit(cli_support::ServerRole::Hsm)])?;
        }
        Ok(())
    }

    /// A unit does not start with an unknown group, and a mistyped path would silently grant nothing.
    fn ensure_exists(&self) -> Result {
        let remedy = "install the vendor's software first, or name what the library needs here with --hsm-group and \
                      --hsm-writable";
        for group in &self.groups {
            if UnixGroup::by_name(group)?.is_none() {
                return Err(
                    usage(format!("this machine has no Unix group {group}")).remedy_is(remedy)
                );
            }
        }

        for path in &self.writable {
            if !files::exists(path)? {
                return Err(usage(format!("{} does not exist", path.display())).remedy_is(remedy));
            }
        }
        Ok(())
    }

    fn to_drop_in(&self) -> String {
        let mut text =
            "# What the HSM's library needs. Put your own settings into another file.\n[Service]\n"
                .to_owned();
        for group in &self.groups {
            text += &format!("{GROUP_KEY}{group}\n");
        }
        for path in &self.writable {
            text += &format!("{PATH_KEY}{}\"\n", path.display());
        }
        text
    }

    /// `None` if the text has any line that [`Self::to_drop_in`] would not write.
    fn parse(text: &str) -> Option<Self> {
        let mut access = Self::default();
        for line in text.lines() {
            if let Some(group) = line.strip_prefix(GROUP_KEY) {
                access.groups.push(parse_group(group).ok()?);
            } else if let Some(path) = line.strip_prefix(PATH_KEY) {
                let path = path.strip_suffix('"').filter(|it| it.starts_with('/'))?;
                access.writable.push(parse_writable(path).ok()?);
            } else if line != "[Service]" && !line.starts_with('#') {
                return None;
            }
        }
        Some(access)
    }
}

/// What a backup says that each instance's library had. Nobody has signed that, so it is only a proposal.
pub(crate) struct RecordedAccess(BTreeMap<String, LibraryAccess>);

impl RecordedAccess {
    /// Takes the drop-ins out of the files that a restore writes.
    pub(crate) fn take_from(configuration: &mut ConfigBackup) -> Self {
        let mut recorded = BTreeMap::new();
        for name in std::iter::once(&configuration.name).chain(&configuration.hsm_instances) {
            let path = drop_in(name);
            for file in configuration.files.extract_if(.., |it| it.path == path) {
                match file.content.text().and_then(LibraryAccess::parse) {
                    Some(access) => drop(recorded.insert(name.clone(), access)),
                    None => print_diagnostic(
                        "warning: ",
                        &format!(
                            "the backup's /{} has been edited, and is not restored.",
                            path.display()
                        ),
                    ),
                }
            }
        }
        Self(recorded)
    }

    /// Offers what the backup records. `flags` take the place of the record for the HSM `in_use`, and are the consent
    /// for a spare HSM that had no more than they name.
    pub(crate) fn restore(&self, in_use: &Instance, flags: &LibraryAccess) -> Result {
        flags.grant(in_use)?;

        for (name, recorded) in &self.0 {
            let instance = Instance::at(name, &in_use.root);
            let missing = recorded
                .clone()
                .without(&LibraryAccess::granted(&instance)?);
            let is_in_use = *name == in_use.name;
            if missing.is_empty() || is_in_use && !flags.is_empty() {
                continue;
            }

            // A spare HSM, whose software this machine may lack, must not hold up the restore.
            if !is_in_use && missing.ensure_exists().is_err() {
                let note = format!(
                    "the library of {name} had a Unix group or a path that this machine lacks."
                );
                print_diagnostic("note: ", &note);
            } else if missing.clone().without(flags).is_empty() {
                missing.grant(&instance)?;
            } else {
                missing.describe(&format!(
                    "According to the backup, the HSM's library of {name} had"
                ));
                missing.grant_by_consent(&instance)?;
            }
        }
        Ok(())
    }
}

/// The path of the drop-in, below the root.
fn drop_in(instance: &str) -> PathBuf {
    Path::new("etc/systemd/system").join(format!("dta-hsm@{instance}.service.d/20-library.conf"))
}

pub(super) fn parse_group(text: &str) -> Result<String, String> {
    // A number would name a group past the list of privileged ones.
    let is_name = text.starts_with(|it: char| it.is_ascii_alphabetic() || it == '_')
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || "_-.".contains(it));
    if !is_name {
        return Err("this is not the name of a Unix group".to_owned());
    }

    if PRIVILEGED_GROUPS.contains(&text) || text == "dta" || text.starts_with("dta-") {
        return Err(
            "this group opens more than an HSM; give the library's files a group of their own"
                .to_owned(),
        );
    }
    Ok(text.to_owned())
}

pub(super) fn parse_writable(text: &str) -> Result<PathBuf, String> {
    let path = parse_unit_safe_path(text)?;
    let parts = Vec::from_iter(path.components());
    if parts.len() < 3 || parts.contains(&Component::ParentDir) {
        return Err(
            "name the library's own directory, such as /var/lib/vendor, and without `..`"
                .to_owned(),
        );
    }
    Ok(PathBuf::from_iter(parts))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMachine;

    const DROP_IN: &str = "# What the HSM's library needs. Put your own settings into another file.\n[Service]\n\
                           SupplementaryGroups=nfast\nReadWritePaths=\"-/srv/my hsm\"\n";

    #[test]
    fn the_drop_in_is_pinned() {
        let access = LibraryAccess::parse(DROP_IN).unwrap();
        assert_eq!(access.groups, ["nfast"]);
        assert_eq!(access.writable, [Path::new("/srv/my hsm")]);
        assert_eq!(access.to_drop_in(), DROP_IN);
    }

    #[test]
    fn a_drop_in_with_more_than_a_library_needs_is_not_read() {
        for (old, new) in [
            ("nfast", "shadow"),
            ("nfast", "dta-authority"),
            ("nfast", "0"),
            ("nfast", "nfast disk"),
            ("nfast", "nfast\nUser=root"),
            ("/srv/my hsm", "/etc"),
            ("/srv/my hsm", "/srv/hsm/../../etc"),
            ("/srv/my hsm", "srv/hsm/tokens"),
            ("/srv/my hsm", "/srv/hsm\" \"/etc"),
        ] {
            assert_eq!(
                LibraryAccess::parse(&DROP_IN.replace(old, new)),
                None,
                "{new}"
            );
        }
    }

    #[test]
    fn a_drop_in_that_was_edited_is_not_overwritten() {
        let machine = TestMachine::new();
        let east = machine.instance("east");
        machine.write(LibraryAccess::file(&east), format!("{DROP_IN}Nice=5\n"));

        let more = LibraryAccess {
            groups: Vec::new(),
            writable: vec![machine.root.clone()],
        };
        machine.assert_refuses("has been edited", || more.grant(&east));
    }
}
