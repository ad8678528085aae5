//! Users of this machine, as a configuration names them.

use std::fs;

use serde::Deserialize;

/// A user of this machine, resolved when the configuration is read.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
pub struct UnixUser {
    /// The name or number as written.
    pub name: String,
    pub uid: u32,
}

impl UnixUser {
    /// The user's name and group id in `/etc/passwd`.
    pub fn account(&self) -> Option<(String, u32)> {
        fs::read_to_string("/etc/passwd")
            .ok()?
            .lines()
            .find_map(|line| {
                let [name, _, uid, gid, ..] = line.split(':').collect::<Vec<_>>()[..] else {
                    return None;
                };
                (uid.parse() == Ok(self.uid)).then_some((name.to_owned(), gid.parse().ok()?))
            })
    }
}

impl TryFrom<String> for UnixUser {
    type Error = String;

    /// Accepts a decimal user id or a name from `/etc/passwd`. Service users are listed there, and a process that
    /// guards an HSM should not wait for a directory server.
    fn try_from(name: String) -> Result<Self, String> {
        if let Ok(uid) = name.parse() {
            return Ok(Self { name, uid });
        }

        let passwd = fs::read_to_string("/etc/passwd")
            .map_err(|e| format!("cannot look up user `{name}`: /etc/passwd: {e}"))?;
        let uid = passwd.lines().find_map(|line| {
            let mut fields = line.split(':');
            (fields.next() == Some(&name)).then(|| fields.nth(1)?.parse().ok())?
        });

        match uid {
            Some(uid) => Ok(Self { name, uid }),
            None => Err(format!("user `{name}` is not in /etc/passwd")),
        }
    }
}
