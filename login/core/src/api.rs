//! The messages between a device and the verifier: JSON, by POST to `/api/NAME`. `docs/specification/pin-page.md` lists the calls.

use std::collections::BTreeMap;

use base::Hex;
use mpin::Identity;
use serde::{Deserialize, Serialize};

use crate::ids::{DeviceId, InvitedBy, UserId};
use crate::records::DeviceState;
use crate::{Seconds, SecretText};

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
    pub fn new(user: UserId, public_key: Vec<u8>) -> Self {
        let mut mpin_id = crate::random();
        mpin_id.0[..16].copy_from_slice(&user.0.0);
        Self {
            mpin_id,
            public_key,
        }
    }

    pub fn identity(&self) -> Identity {
        Identity::of_mpin_id(&[&self.mpin_id.0[..], &self.public_key].concat())
    }

    pub fn id(&self) -> DeviceId {
        self.identity().into()
    }

    pub fn user(&self) -> UserId {
        UserId(Hex(std::array::from_fn(|at| self.mpin_id.0[at])))
    }
}

/// A device as its user and the operator see it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct DeviceView {
    pub identity: DeviceId,
    pub user: UserId,
    pub label: String,
    /// Also `revoked` while `listed_by` names a D-TA.
    pub state: DeviceState,
    pub added_by: InvitedBy,
    pub enrolled_at: Seconds,
    pub last_login: Option<Seconds>,
    pub wrong_in_a_row: u32,
    /// A D-TA has not confirmed its revocation yet.
    pub owed: bool,
    /// The device is revoked here only, because an earlier release had a quota of revocations.
    #[serde(default)]
    pub withheld: bool,
    /// The D-TAs whose lists block it.
    #[serde(default)]
    pub listed_by: Vec<String>,
    /// The nearest device before it, in the chain of who added whom, that its user still has.
    #[serde(default)]
    pub descends_from: Option<DeviceId>,
    /// Some device before it in that chain is revoked.
    #[serde(default)]
    pub after_revoked: bool,
    /// The device is `after_revoked`, its user still has it, and nobody has decided to keep it.
    #[serde(default)]
    pub needs_review: bool,
    /// The device is under an earlier master key.
    #[serde(default)]
    pub old_key: bool,
    /// The device's master key is no longer accepted, so its owner needs an invitation.
    #[serde(default)]
    pub cannot_move: bool,
    /// Whether this device is the one in `added_by`, moved to a later master key.
    #[serde(default)]
    pub moved: bool,
}

/// One place where a user is signed in, as that user, the console and the operator see it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SessionView {
    /// Identifies the newest of the sessions that this entry stands for. The id grants no access.
    pub id: String,
    pub kind: SessionKind,
    /// The client id. A browser's session at the login itself has none.
    pub application: Option<String>,
    /// What people know the application by, if not by its id.
    pub name: Option<String>,
    /// The label of the device on which the PIN was typed.
    pub device: String,
    pub device_id: DeviceId,
    pub began: Seconds,
    /// When it last got a code or a token.
    pub last_used: Seconds,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, strum::Display)]
#[serde(rename_all = "lowercase")]
#[strum(serialize_all = "lowercase")]
pub enum SessionKind {
    Browser,
    Application,
    /// Another screen, which a phone has signed in.
    Screen,
    Terminal,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct InvitationLookupRequest {
    pub code: SecretText,
}

/// The user that an invitation is for.
#[derive(Serialize, Deserialize)]
pub struct InvitationLookupResponse {
    pub user: UserId,
    pub name: String,
    pub label: Option<String>,
    pub pin_digits: u32,
    /// Absent at an earlier release, which would refuse an [`EnrolRequest`] with `proof_v2`.
    #[serde(default)]
    pub takes_proof_v2: bool,
    /// Too few D-TAs give shares right now, so the device should not ask for a PIN. The verifier's process sets this.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_shares: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct EnrolRequest {
    pub code: SecretText,
    pub device: DeviceName,
    pub label: String,
    /// The X25519 key to which the D-TAs encrypt their shares.
    pub recipient: Hex<32>,
    /// Whether the device can check version 2 of the D-TAs' proofs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub proof_v2: bool,
}

/// Why the user types the PIN.
#[derive(Clone, Serialize, Deserialize)]
#[serde(tag = "to", rename_all = "kebab-case", deny_unknown_fields)]
pub enum PinPurpose {
    /// `request` is the value that `/authorize` passed to the page.
    SignIn {
        request: Option<String>,
    },
    AddDevice,
    /// A device that is `lost` is revoked at the D-TAs too, with its [line](crate::lineage) except for `keep`.
    Remove {
        devices: Vec<DeviceId>,
        lost: bool,
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        keep: Vec<DeviceId>,
    },
    /// Ends the review of a device that descends from a revoked one.
    Keep {
        device: DeviceId,
    },
    /// A one-time password for this application, or else for the first that takes passwords. With a `state`, it goes to
    /// the application's form.
    GetPassword {
        application: Option<String>,
        state: Option<String>,
    },
    /// A code that enrols this device's successor under the new master key.
    Move,
    /// The same under any key, for a device that wants another signing key. It works once.
    Renew,
    /// Lets another screen in, which shows `code`.
    Approve {
        code: SecretText,
    },
    /// `signature` is the device's JWS over the text of `request`.
    Sign {
        request: String,
        signature: String,
    },
}

/// Asks whether a right PIN on this device would get it what it wants.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct AdmissionCheckRequest {
    pub device: DeviceName,
    pub wanted: AdmissionPurpose,
}

/// The purposes that an application's groups can refuse, without what only the PIN's step adds.
#[derive(Deserialize)]
#[serde(tag = "to", rename_all = "kebab-case", deny_unknown_fields)]
pub enum AdmissionPurpose {
    GetPassword {
        application: Option<String>,
        state: Option<String>,
    },
    Approve {
        code: SecretText,
    },
    Sign {
        request: String,
    },
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct BeginLoginRequest {
    pub device: DeviceName,
    pub purpose: PinPurpose,
    pub day: Option<u32>,
    pub u: Hex<48>,
}

#[derive(Serialize, Deserialize)]
pub struct LoginChallenge {
    pub login: String,
    pub y: Hex<32>,
    /// Absent at an earlier release, which would refuse a [`FinishLoginRequest`] with a proof.
    #[serde(default)]
    pub takes_proof: bool,
}

#[derive(Clone, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct FinishLoginRequest {
    pub login: String,
    pub v: Hex<48>,
    /// The device key's signature over [`signed_text`]: `r || s`.
    pub signature: Hex<64>,
    /// The proof that the device knows `x`, bound to `login`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub proof: Option<Hex<64>>,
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
pub struct PinAcceptedResponse {
    pub name: String,
    /// Wrong PINs on this device since its last login.
    pub wrong: u32,
    /// The user's devices that were enrolled since then.
    pub new_devices: Vec<DeviceView>,
    /// Those of `new_devices` that are an earlier device under a new PIN.
    #[serde(default)]
    pub changed_pins: Vec<DeviceId>,
    /// After a login for an application: the value to pass to `/api/onward`, unless `redirect` has the code already.
    pub onward: Option<String>,
    /// Where to go next: the inviting site after an enrolment, a form with its password, or the application with its
    /// code.
    pub redirect: Option<SecretText>,
    /// The code, password or digits that were asked for.
    pub code: Option<SecretText>,
    /// The URL that enrols a device with that code.
    pub url: Option<SecretText>,
}

/// What the page needs to know about an application's request.
#[derive(Serialize)]
pub struct AuthorizationRequestView {
    pub application: String,
    /// What people know it by, if not by its id.
    pub name: Option<String>,
    pub hint: Option<String>,
    pub languages: Option<String>,
    /// The application wants its code by POST.
    pub posts: bool,
    /// The application does not let in the user who is signed in.
    pub refuses: bool,
    /// A phone may approve the request.
    pub phone: bool,
    /// What to sign, all but `sub`.
    pub signing: Option<serde_json::Value>,
    /// The value to pass to `/api/onward`, if the browser has got a session that is enough for this request.
    pub onward: Option<String>,
}

/// How a person returns to the application whose request is stale.
#[derive(Serialize)]
pub struct AppReturnLink {
    /// The name that people know the application by.
    pub application: String,
    pub address: SecretText,
    /// The browser sent no mark: it has been closed since, or it blocks cookies.
    pub lacks_cookie: bool,
}

/// Whether a device is under the previous master key.
#[derive(Default, Serialize, Deserialize)]
pub struct DeviceKeyMoveStatus {
    pub moves: bool,
    pub new_pin: bool,
    /// Only with `new_pin`: as [`InvitationLookupResponse::no_shares`]. The device should move another time.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub no_shares: bool,
}

/// What a phone shows before it approves another screen.
#[derive(Serialize)]
pub struct ApprovalPrompt {
    pub application: String,
    /// As that screen describes itself.
    pub browser: String,
    pub same_address: bool,
    /// The name of the API that the screen wants its first token for. That API must let the person in too.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub needs: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terminal: Option<TerminalApprovalDetails>,
}

/// Asks whether this device has approved the screen with this code.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub struct OwnApprovalRequest {
    pub device: DeviceName,
    pub code: SecretText,
}

/// What a device has approved.
#[derive(Debug, Serialize, Deserialize)]
pub struct ApprovalReceipt {
    pub application: String,
    /// A terminal is signed in by the approval. Another screen still needs the digits, which are not given again.
    pub terminal: bool,
}

/// A screen that is a program without a browser.
#[derive(Serialize)]
pub struct TerminalApprovalDetails {
    /// For the person to compare, since a link spares them the typing (RFC 8628, section 5.4).
    pub code: SecretText,
    /// The terminal gets a refresh token.
    pub stays: bool,
    /// For how long its refresh tokens work.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub days: Option<Seconds>,
    /// The scopes by which it learns about the person.
    pub scopes: Vec<String>,
    /// Its application has claim rules, which need no scope.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub roles: bool,
    /// The APIs for which the terminal can get tokens.
    pub apis: Vec<ApiAccessView>,
}

#[derive(Serialize)]
pub struct ApiAccessView {
    pub name: String,
    pub resource: String,
    /// The API's scopes that the terminal gets, as far as the person's groups allow them.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub scopes: Vec<String>,
}

#[derive(Serialize)]
pub struct AccountView {
    pub name: String,
    /// The device that started this session.
    pub device: DeviceId,
    pub devices: Vec<DeviceView>,
    /// For each device, the others that would end with it if it were reported as lost in this session.
    pub ending_with: crate::lineage::DevicesEndingWith,
    /// For each device, when it was added. A change of its PIN or its key does not count.
    pub added_at: BTreeMap<DeviceId, Seconds>,
    /// For each device that another has added then, that one's label.
    pub added_from: BTreeMap<DeviceId, String>,
}
