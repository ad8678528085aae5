//! The users and groups of this machine.
//!
//! They come from `/etc/passwd` and `/etc/group` alone. Service users are listed there, and a process that guards an HSM
//! should not wait for a directory server.

use std::fs;
use std::path::Path;

use serde::Deserialize;

use crate::error::error_chain;
use crate::files::FileError;

/// A user as a configuration names it, resolved when the configuration is read.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct UnixUser {
    /// The name or number as written.
    pub name: String,
    pub uid: u32,
}

impl TryFrom<String> for UnixUser {
    type Error = String;

    /// Accepts a decimal user id or a name.
    fn try_from(name: String) -> Result<Self, String> {
        if let Ok(uid) = name.parse() {
            return Ok(Self { name, uid });
        }

        match UnixAccount::by_name(&name).map_err(|error| error_chain(&error))? {
            Some(UnixAccount { uid, .. }) => Ok(Self { name, uid }),
            None => Err(format!("user `{name}` is not in /etc/passwd")),
        }
    }
}

/// A line of `/etc/passwd`.
#[derive(Debug)]
pub struct UnixAccount {
    pub name: String,
    pub uid: u32,
    pub gid: u32,
    pub home: String,
}

impl UnixAccount {
    pub fn by_name(name: &str) -> Result<Option<Self>, FileError> {
        Ok(Self::all()?.into_iter().find(|it| it.name == name))
    }

    pub fn by_uid(uid: u32) -> Result<Option<Self>, FileError> {
        Ok(Self::all()?.into_iter().find(|it| it.uid == uid))
    }

    /// The ids of the primary group and of the supplementary ones.
    pub fn gids(&self) -> Result<Vec<u32>, FileError> {
        let mut groups = UnixGroup::all()?;
        groups.retain(|group| group.members.contains(&self.name));
        Ok(groups.iter().map(|it| it.gid).chain([self.gid]).collect())
    }

    fn all() -> Result<Vec<Self>, FileError> {
        read_table("/etc/passwd", |fields| {
            Some(Self {
                name: fields[0].to_owned(),
                uid: fields.get(2)?.parse().ok()?,
                gid: fields.get(3)?.parse().ok()?,
                home: (*fields.get(5)?).to_owned(),
            })
        })
    }
}

/// A line of `/etc/group`.
#[derive(Debug)]
pub struct UnixGroup {
    pub name: String,
    pub gid: u32,
    members: Vec<String>,
}

impl UnixGroup {
    pub fn by_name(name: &str) -> Result<Option<Self>, FileError> {
        Ok(Self::all()?.into_iter().find(|it| it.name == name))
    }

    pub fn by_gid(gid: u32) -> Result<Option<Self>, FileError> {
        Ok(Self::all()?.into_iter().find(|it| it.gid == gid))
    }

    fn all() -> Result<Vec<Self>, FileError> {
        read_table("/etc/group", |fields| {
            Some(Self {
                name: fields[0].to_owned(),
                gid: fields.get(2)?.parse().ok()?,
                members: fields.get(3)?.split(',').map(str::to_owned).collect(),
            })
        })
    }
}

/// Skips a malformed line, as the C library does. A person's full name may be in any encoding.
fn read_table<T>(file: &str, parse: fn(&[&str]) -> Option<T>) -> Result<Vec<T>, FileError> {
    let bytes = fs::read(file).map_err(FileError::io("read", Path::new(file)))?;
    let text = String::from_utf8_lossy(&bytes);
    let rows = text.lines().map(|line| Vec::from_iter(line.split(':')));
    Ok(rows.filter_map(|fields| parse(&fields)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn root_is_found_by_name_and_by_id_and_an_unknown_name_is_not() {
        let root = UnixAccount::by_name("root").unwrap().unwrap();
        assert_eq!(root.uid, 0);
        assert!(root.gids().unwrap().contains(&0));
        assert_eq!(UnixAccount::by_uid(0).unwrap().unwrap().home, root.home);

        let group = UnixGroup::by_gid(0).unwrap().unwrap();
        assert_eq!(UnixGroup::by_name(&group.name).unwrap().unwrap().gid, 0);
        assert!(UnixAccount::by_name("no-such-user").unwrap().is_none());
        assert!(UnixGroup::by_name("no-such-group").unwrap().is_none());
    }

    #[test]
    fn a_table_that_cannot_be_read_is_not_empty() {
        let error = read_table("/", |_| Some(())).unwrap_err();
        assert_eq!(error.to_string(), "cannot read /");
    }
}
