//! The files that a library was denied, and the access that would have let it through.

use std::fmt;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use base::{Result, UnixGroup, files};
use ceremony::cli::SERVICE_USER;
use cli_support::Instance;
use cli_support::instance_files::required_account;

use super::access::{LibraryAccess, parse_group, parse_writable};

/// Lists the failed calls that name a file, with each name in hexadecimal. The file for the list comes next.
pub(super) const STRACE: &str = "strace -f -qq -xx -Z -e trace=%file,connect -o";
/// The calls and the flags of `open` that need the right to write, by a part of their names.
const WRITING: [&str; 8] = [
    "O_WRONLY", "O_RDWR", "O_CREAT", "W_OK", "mkdir", "rename", "unlink", "connect",
];

const READ: u32 = 0o4;
const WRITE: u32 = 0o2;
const SEARCH: u32 = 0o1;

/// A file that an HSM's library could not read or write.
#[derive(Debug, PartialEq, Eq)]
pub struct Denial {
    pub path: PathBuf,
    pub(super) is_write: bool,
    /// Whether the file system was read-only, as the sandbox makes most. Otherwise the file's permissions refused.
    is_read_only: bool,
}

impl Denial {
    /// False for a file that root could not read either, such as one of the many places where the linker looks.
    pub(super) fn is_obstacle(&self) -> bool {
        self.is_write || matches!(files::exists(&self.path), Ok(true))
    }
}

impl fmt::Display for Denial {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let action = if self.is_write { "writing" } else { "reading" };
        let why = match self.is_read_only {
            true => "read-only for the service",
            false => "no permission",
        };
        write!(f, "{action} {} ({why})", self.path.display())
    }
}

/// Reads what strace has written. The traced library can write to that file too.
#[must_use]
pub fn parse(trace: &str) -> Vec<Denial> {
    let mut denials = Vec::new();
    for denial in trace.lines().filter_map(parse_line) {
        if !denials.contains(&denial) {
            denials.push(denial);
        }
    }
    denials
}

fn parse_line(line: &str) -> Option<Denial> {
    let (call, error) = line.rsplit_once(" = -1 ")?;
    let is_read_only = error.starts_with("EROFS");
    if !is_read_only && !error.starts_with("EACCES") {
        return None;
    }

    let name = hex::decode(call.split('"').nth(1)?.replace("\\x", "")).ok()?;
    let path = PathBuf::from(String::from_utf8(name).ok()?);
    path.is_absolute().then(|| Denial {
        path,
        is_write: is_read_only || WRITING.iter().any(|word| call.contains(word)),
        is_read_only,
    })
}

/// The user and the groups of the HSM's service.
pub(super) struct ServiceIdentity {
    uid: u32,
    gids: Vec<u32>,
}

impl ServiceIdentity {
    /// `None` if the caller runs the services.
    pub(super) fn of(instance: &Instance) -> Result<Option<Self>> {
        if !instance.is_system {
            return Ok(None);
        }

        let account = required_account(SERVICE_USER)?;
        Ok(Some(Self {
            uid: account.uid,
            gids: account.gids()?,
        }))
    }

    /// Leaves out what the flags would refuse, such as the group `shadow`.
    pub(super) fn needed_access(&self, denials: &[Denial]) -> LibraryAccess {
        let mut needed = LibraryAccess::default();
        for denial in denials {
            let group = self.missing_group(denial);
            let group = group.and_then(|gid| UnixGroup::by_gid(gid).unwrap_or_default());
            needed
                .groups
                .extend(group.and_then(|it| parse_group(&it.name).ok()));

            let path = self.path_to_open(denial);
            needed
                .writable
                .extend(path.and_then(|it| parse_writable(it.to_str()?).ok()));
        }
        needed.without(&LibraryAccess::default())
    }

    /// The group of the first directory or file on the way that is closed to the service, if it is open to that group.
    fn missing_group(&self, denial: &Denial) -> Option<u32> {
        let target = nearest_existing(&denial.path)?;
        for path in Vec::from_iter(target.ancestors()).into_iter().rev() {
            let needed = match (path == target, denial.is_write) {
                (false, _) => SEARCH,
                (true, true) => WRITE,
                (true, false) => READ,
            };

            let metadata = path.metadata().ok()?;
            if !self.may(needed, &metadata) {
                let helps = metadata.uid() != self.uid && (metadata.mode() >> 3) & needed != 0;
                return helps.then(|| metadata.gid());
            }
        }
        None
    }

    /// The top of the tree to which the service could write without its sandbox. A token has many files, and gets more.
    fn path_to_open(&self, denial: &Denial) -> Option<PathBuf> {
        let target = nearest_existing(&denial.path).filter(|_| denial.is_read_only)?;
        // A directory such as /var/tmp, to which everybody may write, is not the library's.
        let is_its_own = |path: &&Path| {
            path.metadata()
                .is_ok_and(|it| self.may(WRITE, &it) && it.mode() & 0o1000 == 0)
        };
        target
            .ancestors()
            .take_while(is_its_own)
            .last()
            .map(Path::to_owned)
    }

    fn may(&self, needed: u32, file: &Metadata) -> bool {
        let shift = match (file.uid() == self.uid, self.gids.contains(&file.gid())) {
            (true, _) => 6,
            (false, true) => 3,
            (false, false) => 0,
        };
        (file.mode() >> shift) & needed != 0
    }
}

/// The real path of the file, or of the directory in which it would be created.
fn nearest_existing(path: &Path) -> Option<PathBuf> {
    path.ancestors().find_map(|it| it.canonicalize().ok())
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    fn line(call: &str, path: &Path, error: &str) -> String {
        let bytes = path.to_str().unwrap().bytes();
        let name = String::from_iter(bytes.map(|byte| format!("\\x{byte:02x}")));
        format!(
            "4711  {} = -1 {error} (text)\n",
            call.replace("NAME", &name)
        )
    }

    fn denial(call: &str, path: &Path, error: &str) -> Denial {
        parse(&line(call, path, error)).pop().unwrap()
    }

    /// A vendor's `tokens/one`, in which only the owner's group may write.
    fn vendor_directory() -> (tempfile::TempDir, PathBuf, u32) {
        let directory = tempfile::tempdir_in("/tmp").unwrap();
        let tokens = directory.path().canonicalize().unwrap().join("tokens");
        fs::create_dir_all(tokens.join("one")).unwrap();
        for (path, mode) in [("..", 0o755), (".", 0o770), ("one", 0o770)] {
            fs::set_permissions(tokens.join(path), Permissions::from_mode(mode)).unwrap();
        }
        let gid = tokens.metadata().unwrap().gid();
        (directory, tokens, gid)
    }

    fn service(gids: &[u32]) -> ServiceIdentity {
        ServiceIdentity {
            uid: 47_110,
            gids: gids.to_vec(),
        }
    }

    #[test]
    fn only_denials_of_absolute_paths_are_read_and_each_only_once() {
        let read = r#"openat(AT_FDCWD, "NAME", O_RDONLY)"#;
        let trace = [
            line(read, "/etc/a \"O_RDWR\" = -1 b".as_ref(), "EACCES"),
            line(read, "/etc/a \"O_RDWR\" = -1 b".as_ref(), "EACCES"),
            line(read, "/etc/missing".as_ref(), "ENOENT"),
            line(read, "relative".as_ref(), "EACCES"),
            line(r#"mkdir("NAME", 0700)"#, "/srv/new".as_ref(), "EROFS"),
            line(
                r#"connect(3, {sa_family=AF_UNIX, sun_path="NAME"}, 110)"#,
                "/run/s".as_ref(),
                "EACCES",
            ),
            "4711  open(\"\\x2 = -1 EACCES\n+++ exited with 0 +++".to_owned(),
        ];
        assert_eq!(
            Vec::from_iter(parse(&trace.concat()).iter().map(Denial::to_string)),
            [
                "reading /etc/a \"O_RDWR\" = -1 b (no permission)",
                "writing /srv/new (read-only for the service)",
                "writing /run/s (no permission)",
            ]
        );
    }

    #[test]
    fn a_group_is_missing_only_if_it_would_open_the_way() {
        let (_directory, tokens, gid) = vendor_directory();
        let denied = denial(
            r#"open("NAME", O_RDWR|O_CREAT)"#,
            &tokens.join("one/lock"),
            "EACCES",
        );
        assert_eq!(service(&[]).missing_group(&denied), Some(gid));
        assert_eq!(service(&[gid]).missing_group(&denied), None);

        fs::set_permissions(&tokens, Permissions::from_mode(0o700)).unwrap();
        assert_eq!(service(&[]).missing_group(&denied), None);
    }

    #[test]
    fn the_writable_path_is_the_librarys_whole_tree_and_no_more() {
        let (_directory, tokens, gid) = vendor_directory();
        let call = r#"open("NAME", O_RDWR|O_CREAT)"#;
        let denied = denial(call, &tokens.join("one/lock"), "EROFS");
        assert_eq!(
            service(&[gid]).needed_access(&[denied]).writable,
            [tokens.as_path()]
        );

        for (path, error) in [
            (tokens.join("one/lock"), "EACCES"),
            (tokens.with_file_name("log"), "EROFS"),
            ("/tmp/vendor.log".into(), "EROFS"),
        ] {
            let denied = denial(call, &path, error);
            assert_eq!(service(&[gid]).path_to_open(&denied), None, "{denied}");
        }
    }
}
