//! A machine's name and pass, as text: `dta-machine:NAME/DAY/HEX`.

use std::fmt;
use std::str::FromStr;

use base::time::unix_seconds;
use mpin::{Day, Identity, ServerShare};
use wire::api::PermitDate;
use wire::keys::VerifyingKey;

pub(crate) const SCHEME: &str = "dta-machine:";
const MAX_NAME_LEN: usize = 200;

/// A machine's name, which is safe in a file name, a URL and a log line.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct MachineName(String);

impl MachineName {
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// What the D-TAs sign. It ties the name to one key, so a copied pass is of no use.
    pub fn identity(&self, key: &VerifyingKey) -> Identity {
        let parts = [b"dta machine v1", self.0.as_bytes(), key.as_bytes()];
        let with_length = |part: &[u8]| [&(part.len() as u16).to_be_bytes(), part].concat();
        Identity::of_mpin_id(&parts.map(with_length).concat())
    }
}

impl FromStr for MachineName {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
        match text.len() <= MAX_NAME_LEN
            && text.starts_with(is_plain)
            && text.chars().all(|c| is_plain(c) || ".-".contains(c))
        {
            true => Ok(Self(text.to_owned())),
            false => Err(format!(
                "expected a name such as sensor-7.plant: a-z, 0-9, dots and hyphens, starting with a letter or \
                 digit, with a length of at most {MAX_NAME_LEN}"
            )),
        }
    }
}

impl fmt::Display for MachineName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A machine's pass, which is not yet checked. A pass is not secret.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TunnelPass {
    pub name: MachineName,
    /// The last day of the pass, in UTC.
    pub last_day: PermitDate,
    /// See [`mpin::pass::MachinePass`].
    pub point: [u8; 48],
}

impl TunnelPass {
    /// Whether the D-TAs have issued this pass to this identity. The check costs two pairings.
    pub fn is_genuine(&self, identity: &Identity, public: &ServerShare) -> bool {
        let day = Day::new(self.last_day.day_number());
        mpin::pass::MachinePass::from_compressed(&self.point)
            .is_ok_and(|pass| pass.is_for(identity, day, public))
    }
}

impl FromStr for TunnelPass {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, &'static str> {
        let read = || {
            let (name, rest) = text.strip_prefix(SCHEME)?.split_once('/')?;
            let (day, point) = rest.split_once('/')?;
            Some(Self {
                name: name.parse().ok()?,
                last_day: day.parse().ok()?,
                point: hex::FromHex::from_hex(point).ok()?,
            })
        };
        read().ok_or("expected one line, dta-machine:NAME/DAY/HEX")
    }
}

impl fmt::Display for TunnelPass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{SCHEME}{}/{}/{}",
            self.name,
            self.last_day,
            hex::encode(self.point)
        )
    }
}

/// The number of this day in UTC.
pub fn today() -> u32 {
    Day::from_unix_seconds(unix_seconds()).number()
}
