//! The messages between a device and the verifier: JSON, by POST to `/api/NAME`. `docs/formats.md` lists the calls.

use base::{Hash, Hex};
use mpin::Identity;
use serde::{Deserialize, Serialize};

use crate::Secret;
use crate::devices::Device;

/// How a device identifies itself. Neither part is stored or logged.
#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct DeviceName {
    /// The user's id, then 16 random bytes, so editing `login.db` cannot move the device to another user.
    pub mpin_id: Hex<32>,
    /// An uncompressed P-256 point, or a point of G2 for MIRACL's client.
    #[serde(with = "hex::serde")]
    pub public_key: Vec<u8>,
}

impl DeviceName {
    /// A fresh name for a device of the user with this id.
    pub fn new(user: &str, public_key: Vec<u8>) -> Option<Self> {
        Some(Self {
            mpin_id: format!("{user}{}", crate::random::<16>()).parse().ok()?,
            public_key,
        })
    }

    pub fn identity(&self) -> Identity {
        Identity::of_mpin_id(&[&self.mpin_id.0[..], &self.public_key].concat())
    }

    pub(crate) fn user(&self) -> String {
        hex::encode(&self.mpin_id.0[..16])
    }
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Code {
    pub code: Secret,
}

/// The user that an invitation is for.
#[derive(Serialize, Deserialize)]
pub struct Invited {
    pub user: String,
    pub name: String,
    pub label: Option<String>,
    pub pin_digits: u32,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Enrol {
    pub code: Secret,
    pub device: DeviceName,
    pub label: String,
    /// The X25519 key that the D-TAs seal their shares to.
    pub recipient: Hex<32>,
}

/// Why the user types the PIN.
#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "to", rename_all = "kebab-case", deny_unknown_fields)]
pub enum Purpose {
    /// `request` is the value that `/authorize` passed to the page.
    SignIn {
        request: Option<String>,
    },
    AddDevice,
    /// A device that is `lost` is revoked at the D-TAs too.
    Remove {
        devices: Vec<Hash>,
        lost: bool,
    },
    /// A one-time password for RADIUS.
    GetPassword,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Begin {
    pub device: DeviceName,
    pub purpose: Purpose,
    pub day: Option<u32>,
    pub u: Hex<48>,
}

#[derive(Serialize, Deserialize)]
pub struct Begun {
    pub login: String,
    pub y: Hex<32>,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Finish {
    pub login: String,
    pub v: Hex<48>,
    /// The device key's signature over [`signed_text`]: `r || s`.
    pub signature: Hex<64>,
}

pub fn signed_text(
    login: &str,
    identity: &Identity,
    u: &Hex<48>,
    y: &Hex<32>,
    v: &Hex<48>,
) -> String {
    format!("dta login v1\n{login}\n{identity}\n{u}\n{y}\n{v}")
}

/// The reply to a correct PIN.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Accepted {
    pub name: String,
    /// Wrong PINs on this device since its last login.
    pub wrong: u32,
    /// The user's devices that were enrolled since then.
    pub new_devices: Vec<Device>,
    /// After a login for an application: the value to pass to `/api/onward`.
    pub onward: Option<String>,
    /// After an enrolment: the redirect URL that the inviting site asked for.
    pub redirect: Option<Secret>,
    /// The code or password that was asked for.
    pub code: Option<Secret>,
    /// The URL that enrols a device with that code.
    pub url: Option<Secret>,
}

/// What the page needs to know about an application's request.
#[derive(Serialize)]
pub struct Asked {
    pub application: String,
    pub hint: Option<String>,
    pub languages: Option<String>,
}

#[derive(Serialize)]
pub struct Account {
    pub name: String,
    /// The device that started this session.
    pub device: String,
    pub devices: Vec<Device>,
}
