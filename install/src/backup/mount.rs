//! The machine's mounts, and the one that holds a destination: whether it is another machine's, how to let the copy's
//! user write there, and whether a reboot keeps it.

use std::path::{Path, PathBuf};

use base::Result;
use base::error::refused;
use base::paths::shell_quote;
use cli_support::instance_files::entries;
use cli_support::{Instance, OFFSITE_BACKUP_USER};

use super::copy::read_error;
use crate::systemd_units;

pub(crate) const MOUNT_TABLE: &str = "/proc/self/mounts";
const SSHFS: &str = "fuse.sshfs";
/// The file systems on which a file that is synced has left this machine. Any other may be a disk or a write cache.
const REMOTE: [&str; 5] = ["nfs", "nfs4", "cifs", "smb3", SSHFS];
const IN_MEMORY: [&str; 4] = ["tmpfs", "devtmpfs", "ramfs", "hugetlbfs"];

/// A line of the kernel's table of mounts, or of an fstab.
pub(crate) struct Mount {
    source: String,
    pub(crate) target: PathBuf,
    fstype: String,
    options: String,
}

impl Mount {
    /// Reads [`MOUNT_TABLE`] or an fstab. No mount is touched, so a frozen one does no harm.
    pub(crate) fn list(table: &Path) -> Result<Vec<Self>> {
        let bytes = std::fs::read(table).map_err(read_error(table))?;
        let text = String::from_utf8_lossy(&bytes);
        Ok(text.lines().filter_map(Self::parse).collect())
    }

    fn parse(line: &str) -> Option<Self> {
        // The backslash comes last, so that its replacement begins no further escape.
        let mut fields = line.split_ascii_whitespace().map(|field| {
            let field = field.replace("\\040", " ").replace("\\011", "\t");
            field.replace("\\012", "\n").replace("\\134", "\\")
        });
        Some(Self {
            source: fields.next().filter(|first| !first.starts_with('#'))?,
            target: fields.next()?.into(),
            fstype: fields.next()?,
            options: fields.next().unwrap_or_default(),
        })
    }

    fn has_option(&self, option: &str) -> bool {
        self.options.split(',').any(|it| it == option)
    }
}

/// The mounts on the way to a directory. The last one holds it.
pub(super) struct MountChain(Vec<Mount>);

impl MountChain {
    /// The directory need not exist yet.
    pub(super) fn to(directory: &Path) -> Result<Self> {
        let directory = std::path::absolute(directory).map_err(read_error(directory))?;
        let real = directory.ancestors().find_map(|ancestor| {
            let below = directory.strip_prefix(ancestor).ok()?;
            Some(ancestor.canonicalize().ok()?.join(below))
        });
        let mounts = Mount::list(Path::new(MOUNT_TABLE))?;
        Ok(Self::among(mounts, &real.unwrap_or(directory)))
    }

    fn among(mut mounts: Vec<Mount>, directory: &Path) -> Self {
        mounts.retain(|mount| directory.starts_with(&mount.target));
        // The sort is stable, so of two mounts at one place the later stays on top.
        mounts.sort_by_key(|mount| mount.target.components().count());
        Self(mounts)
    }

    fn is_one_of(&self, fstypes: &[&str]) -> bool {
        (self.0.last()).is_some_and(|mount| fstypes.contains(&mount.fstype.as_str()))
    }

    pub(super) fn is_remote(&self) -> bool {
        self.is_one_of(&REMOTE)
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
                let (server, export) = mount.source.split_once(":/")?;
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
    pub(super) fn reboot_warning(&self, root: &Path) -> Option<String> {
        let mount = self.0.last()?;
        // An automounter and ZFS keep their own tables.
        let has_own_table = mount.fstype == "zfs" || self.0.iter().any(|it| it.fstype == "autofs");
        if has_own_table || has_enabled_unit(root, &mount.target) {
            return None;
        }

        // Without an fstab, something else prepares this machine's mounts.
        let fstab = root.join("etc/fstab");
        let is_listed = Mount::list(&fstab).ok()?.iter().any(|line| {
            (!line.has_option("noauto") || line.has_option("x-systemd.automount"))
                && super::real_path(&line.target) == mount.target
        });
        (!is_listed).then(|| {
            format!(
                "{} would not be mounted after a reboot, and the copies would stop. List it in {}, without `noauto`.",
                mount.target.display(),
                fstab.display()
            )
        })
    }
}

pub(super) fn ensure_not_in_memory(copy: &Path) -> Result {
    if !MountChain::to(copy)?.is_one_of(&IN_MEMORY) {
        return Ok(());
    }
    let what = format!(
        "{} is in this machine's memory, so a restart would erase the copy",
        copy.display()
    );
    Err(refused(what).remedy_is("mount another machine's disk there, and copy again"))
}

/// FUSE admits only the user who has mounted it. These options admit the copy's user and root, and nobody else to the copies.
fn fuse_options((uid, gid): (u32, u32)) -> String {
    format!("allow_other,default_permissions,uid={uid},gid={gid}")
}

/// Whether a mount unit or an automount unit for `target` is enabled.
fn has_enabled_unit(root: &Path, target: &Path) -> bool {
    let mut wants = entries(&root.join("etc/systemd/system")).unwrap_or_default();
    wants.retain(|it| super::has_extension(it, &["wants", "requires"]));
    let mut units = wants.iter().flat_map(|it| entries(it).unwrap_or_default());
    units.any(|link| {
        let unit = super::file_name(&link);
        unit.ends_with("mount")
            && systemd_units::values(root, &unit, "Where")
                .iter()
                .any(|it| Path::new(it) == target)
    })
}

/// The ids of the user who copies.
pub(super) fn copier_ids(instance: &Instance) -> Result<(u32, u32)> {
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
        MountChain::among(Mount::list(&file).unwrap(), Path::new("/mnt/backups/dta"))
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
    fn only_nfs_smb_and_sshfs_are_another_machines() {
        let is_remote = |fstype| chain(&format!("a\\040b /mnt/backups {fstype} rw")).is_remote();
        assert!(["nfs4", "cifs", SSHFS].into_iter().all(is_remote));
        assert!(!["ext4", "fuse", "fuse.rclone"].into_iter().any(is_remote));

        let covered = format!("{SSHFS_LINE}\n/dev/vdc /mnt/backups/dta ext4 rw");
        assert!(!chain(&covered).is_remote());
    }

    #[test]
    fn a_destination_in_memory_is_refused() {
        let checked = ensure_not_in_memory(Path::new("/dev/shm/east"));
        crate::testing::assert_refused(checked, "is in this machine's memory");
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
            chain(mounts).reboot_warning(&machine.root)
        };

        let missing = warning(SSHFS_LINE, &format!("# {SSHFS_LINE}\n")).unwrap();
        assert!(missing.starts_with("/mnt/backups would not be mounted after a reboot"));
        assert_eq!(warning(SSHFS_LINE, SSHFS_LINE), None);

        let manual = format!("{SSHFS_LINE},noauto");
        assert!(
            warning(SSHFS_LINE, &manual)
                .unwrap()
                .contains("without `noauto`")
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
