//! The mount that holds an off-site destination: how to let the copy's user write there, and whether a reboot keeps it.

use std::path::{Path, PathBuf};
use std::process::Command;

use base::paths::shell_quote;
use cli_support::instance_files::entries;
use cli_support::{Instance, OFFSITE_BACKUP_USER};
use serde::Deserialize;

use crate::systemd_units;

const SSHFS: &str = "fuse.sshfs";

/// A line of the kernel's table of mounts, or of an fstab.
#[derive(Clone, Debug, Deserialize)]
pub(super) struct Mount {
    target: PathBuf,
    source: Option<String>,
    fstype: String,
    options: Option<String>,
}

#[derive(Deserialize)]
struct MountTable {
    filesystems: Vec<Mount>,
}

/// Lists the kernel's mounts, or those of a file. No mount is touched, so a frozen one does no harm.
fn list(file: Option<&Path>) -> Vec<Mount> {
    let mut findmnt = Command::new("findmnt");
    findmnt.args([
        "--json",
        "--list",
        "--output",
        "TARGET,SOURCE,FSTYPE,OPTIONS",
    ]);
    if let Some(file) = file {
        findmnt.arg("--fstab").arg("--tab-file").arg(file);
    }

    let json = findmnt.output().map(|it| it.stdout).unwrap_or_default();
    serde_json::from_slice(&json).map_or_else(|_| Vec::new(), |table: MountTable| table.filesystems)
}

/// The mounts on the way to a directory. The last one holds it.
pub(super) struct MountChain(Vec<Mount>);

impl MountChain {
    pub(super) fn to(directory: &Path) -> Self {
        Self::among(list(None), directory)
    }

    fn among(mut mounts: Vec<Mount>, directory: &Path) -> Self {
        mounts.retain(|mount| directory.starts_with(&mount.target));
        // The sort is stable, so of two mounts at one place the later stays on top.
        mounts.sort_by_key(|mount| mount.target.components().count());
        Self(mounts)
    }

    /// How to let the copy's user, who has these ids, write to `directory`. `None` if `chown` does that.
    pub(super) fn write_remedy(&self, directory: &Path, (uid, gid): (u32, u32)) -> Option<String> {
        let mount = self.0.last()?;
        let target = shell_quote(&mount.target);
        if mount.has_option("ro") {
            return Some(format!(
                "{target} is mounted read-only, so mount it again with the option `rw`"
            ));
        }

        let again = format!("run `umount {target}`, and mount it again as root with the options");
        match mount.fstype.as_str() {
            "nfs" | "nfs4" => {
                let source = mount.source.as_deref()?;
                let (server, export) = source.split_once(":/")?;
                let below = directory.strip_prefix(&mount.target).ok()?;
                let remote =
                    PathBuf::from_iter(Path::new("/").join(export).join(below).components());
                // A restore runs as root, whom the server maps to its anonymous user.
                Some(format!(
                    "the NFS server decides by numeric ids. On {server}, run `chown {uid}:{gid} {}`, export it to this \
                     machine with the options `rw,anonuid={uid},anongid={gid}`, and run `exportfs -ra`",
                    shell_quote(&remote)
                ))
            }
            "cifs" | "smb3" => Some(format!("{again} `uid={uid},gid={gid}`")),
            SSHFS => Some(format!(
                "{again} `{}`. The account on the other machine must be able to write there too",
                fuse_options((uid, gid))
            )),
            fstype if fstype.starts_with("fuse") => {
                Some(format!("{again} `{}`", fuse_options((uid, gid))))
            }
            _ => None,
        }
    }

    /// A warning if every user of this machine can write to the copies, as the account on the other machine.
    pub(super) fn exposure_warning(&self, ids: (u32, u32)) -> Option<String> {
        let mount = self.0.last()?;
        let is_open = mount.fstype == SSHFS
            && mount.has_option("allow_other")
            && !mount.has_option("default_permissions");
        is_open.then(|| {
            format!(
                "every user of this machine can change the backups in {}. Mount it with the options `{}`.",
                mount.target.display(),
                fuse_options(ids)
            )
        })
    }

    /// A warning if nothing below `root` mounts the destination at boot.
    pub(super) fn reboot_warning(&self, root: &Path, ids: (u32, u32)) -> Option<String> {
        let mount = self.0.last()?;
        // An automounter and ZFS keep their own tables. Without an fstab, something else prepares this machine's mounts.
        let fstab = root.join("etc/fstab");
        let has_own_table = mount.fstype == "zfs" || self.0.iter().any(|it| it.fstype == "autofs");
        if has_own_table || !fstab.exists() || has_enabled_unit(root, &mount.target) {
            return None;
        }

        let listed = list(Some(&fstab));
        let listed = listed
            .iter()
            .find(|it| super::real_path(&it.target) == mount.target);
        let remedy = match listed {
            Some(line) if !line.has_option("noauto") || line.has_option("x-systemd.automount") => {
                return None;
            }
            Some(_) => format!("Remove `noauto` from its line in {}.", fstab.display()),
            None => format!(
                "Add a line like this to {}:\n{}",
                fstab.display(),
                mount.fstab_line(ids)
            ),
        };
        Some(format!(
            "{} would not be mounted after a reboot, and the copies would stop. {remedy}",
            mount.target.display()
        ))
    }
}

impl Mount {
    fn has_option(&self, option: &str) -> bool {
        let options = self.options.as_deref().unwrap_or_default();
        options.split(',').any(|it| it == option)
    }

    fn fstab_line(&self, ids: (u32, u32)) -> String {
        let options = match self.fstype.as_str() {
            // The sshfs of Debian 12 refuses `nofail`.
            SSHFS => format!("_netdev,reconnect,{}", fuse_options(ids)),
            "nfs" | "nfs4" | "cifs" | "smb3" => "_netdev,nofail".to_owned(),
            _ => "nofail".to_owned(),
        };
        let source = self
            .source
            .as_deref()
            .unwrap_or("SOURCE")
            .replace(' ', "\\040");
        let target = self.target.to_string_lossy().replace(' ', "\\040");
        format!("{source} {target} {} {options}", self.fstype)
    }
}

/// FUSE admits only the user who has mounted it. These options admit the copy's user and root, and nobody else to the copies.
fn fuse_options((uid, gid): (u32, u32)) -> String {
    format!("allow_other,default_permissions,uid={uid},gid={gid}")
}

/// Whether a mount unit or an automount unit for `target` is enabled.
fn has_enabled_unit(root: &Path, target: &Path) -> bool {
    let directories = entries(&root.join("etc/systemd/system")).unwrap_or_default();
    let wants = directories.iter().filter(|it| {
        it.extension()
            .is_some_and(|end| end == "wants" || end == "requires")
    });
    let mut units = wants.flat_map(|it| entries(it).unwrap_or_default());
    units.any(|link| {
        let unit = super::file_name(&link);
        unit.ends_with("mount")
            && systemd_units::values(root, &unit, "Where")
                .iter()
                .any(|it| Path::new(it) == target)
    })
}

/// The ids of the user who copies.
pub(super) fn copier_ids(instance: &Instance) -> base::Result<(u32, u32)> {
    let caller = (
        rustix::process::geteuid().as_raw(),
        rustix::process::getegid().as_raw(),
    );
    Ok(instance.account(OFFSITE_BACKUP_USER)?.unwrap_or(caller))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestMachine;

    const IDS: (u32, u32) = (990, 980);
    const SSHFS_LINE: &str = "vault:dta /mnt/backups fuse.sshfs rw,user_id=0";

    /// The way to `/mnt/backups/dta` on a machine with these mounts.
    fn chain(table: &str) -> MountChain {
        let machine = TestMachine::new();
        let file = machine.write(
            "mounts",
            format!("{table}\n/dev/vda / ext4 rw\n/dev/vdb /mnt/back ext4 ro\n"),
        );
        MountChain::among(list(Some(&file)), Path::new("/mnt/backups/dta"))
    }

    #[test]
    fn each_file_system_gets_the_remedy_that_works_on_it() {
        let remedy = |table| chain(table).write_remedy(Path::new("/mnt/backups/dta"), IDS);
        for (table, expected) in [
            (
                SSHFS_LINE,
                "`allow_other,default_permissions,uid=990,gid=980`",
            ),
            (
                "vault:/srv /mnt/backups nfs4 rw",
                "On vault, run `chown 990:980 /srv/dta`",
            ),
            (
                "[fd00::1]:/ /mnt/backups/dta nfs rw",
                "On [fd00::1], run `chown 990:980 /`",
            ),
            (
                "vault:/srv /mnt/backups nfs4 rw",
                "`rw,anonuid=990,anongid=980`",
            ),
            ("//vault/dta /mnt/backups cifs rw", "`uid=990,gid=980`"),
            ("vault:/srv /mnt/backups nfs4 ro", "is mounted read-only"),
        ] {
            let remedy = remedy(table).unwrap();
            assert!(remedy.contains(expected), "{remedy}");
        }
        assert_eq!(
            remedy("/dev/vdc /mnt/backups ext4 rw,errors=remount-ro"),
            None
        );
    }

    #[test]
    fn an_sshfs_that_checks_no_permissions_gets_a_warning() {
        let warning = |options| chain(&format!("{SSHFS_LINE},{options}")).exposure_warning(IDS);
        assert!(
            warning("allow_other")
                .unwrap()
                .starts_with("every user of this machine can change")
        );
        assert_eq!(warning("allow_other,default_permissions"), None);
    }

    #[test]
    fn a_mount_survives_a_reboot_by_fstab_a_unit_or_an_automounter() {
        let machine = TestMachine::new();
        let warning = |mounts: &str, fstab: &str| {
            machine.write("etc/fstab", fstab);
            chain(mounts).reboot_warning(&machine.root, IDS)
        };

        let missing = warning(SSHFS_LINE, &format!("# {SSHFS_LINE}\n")).unwrap();
        assert!(missing.starts_with("/mnt/backups would not be mounted after a reboot"));
        assert_eq!(warning(SSHFS_LINE, missing.lines().last().unwrap()), None);

        let manual = format!("{SSHFS_LINE},noauto");
        assert!(
            warning(SSHFS_LINE, &manual)
                .unwrap()
                .contains("Remove `noauto`")
        );
        assert_eq!(
            warning(SSHFS_LINE, &format!("{manual},x-systemd.automount")),
            None
        );
        assert_eq!(
            warning(&format!("auto.mnt /mnt autofs rw\n{SSHFS_LINE}"), ""),
            None
        );

        machine.write(
            "etc/systemd/system/mnt-backups.mount",
            "[Mount]\nWhere=/mnt/backups\n",
        );
        assert!(warning(SSHFS_LINE, "").is_some());
        machine.write(
            "etc/systemd/system/remote-fs.target.wants/mnt-backups.mount",
            "",
        );
        assert_eq!(warning(SSHFS_LINE, ""), None);
    }
}
