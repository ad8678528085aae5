//! Who may get what, and when it ends.
//!
//! | file | its job |
//! |---|---|
//! | `gate` | the rules. Whoever passes them gets a value that no other code can make |
//! | `mint` | makes sessions, codes, tokens, passwords and invitations, and only for such a value |
//! | `grants` | finds what was made when somebody presents it |
//! | `invalidation` | ends everything that an owner has |
//!
//! A flow takes its user's lock, asks the gate, and hands the answer to the mint:
//!
//! ```
//! # use login::access::{AdmittedDevice, AccessFlow, UserLock};
//! # use login::{Result, ids::DeviceId, settings::RegisteredApp};
//! fn ask<'tx, 's>(locked: &'tx UserLock<'_, 's>, device: DeviceId, app: &'tx RegisteredApp) -> Result<AdmittedDevice<'tx, 's>> {
//!     locked.admit(device, app, AccessFlow::Code)
//! }
//! ```
//!
//! It cannot make the answer itself:
//!
//! ```compile_fail,E0451
//! # use login::access::{AdmittedDevice, AccessFlow, RecognisedDevice};
//! # use login::settings::RegisteredApp;
//! fn forge<'tx, 's>(who: RecognisedDevice<'tx, 's>, app: &'tx RegisteredApp) -> AdmittedDevice<'tx, 's> {
//!     AdmittedDevice { who, app, flow: AccessFlow::Code }
//! }
//! ```
//!
//! It cannot turn the answer for one application into one for another:
//!
//! ```compile_fail,E0616
//! # use login::access::AdmittedDevice;
//! # use login::settings::RegisteredApp;
//! fn swap<'tx>(admitted: &mut AdmittedDevice<'tx, '_>, other: &'tx RegisteredApp) {
//!     admitted.app = other;
//! }
//! ```
//!
//! And it cannot keep the answer beyond the lock that made it true:
//!
//! ```compile_fail
//! # use login::access::AccessFlow;
//! # use login::{LoginContext, ids::{DeviceId, UserId}, settings::RegisteredApp};
//! fn keep(login: &LoginContext<'_>, user: UserId, device: DeviceId, app: &RegisteredApp) {
//!     let _kept = login.with_user_lock(user, |locked| locked.admit(device, app, AccessFlow::Code));
//! }
//! ```
//!
//! ```
//! # use login::access::AccessFlow;
//! # use login::{LoginContext, ids::{DeviceId, UserId}, settings::RegisteredApp};
//! fn forget(login: &LoginContext<'_>, user: UserId, device: DeviceId, app: &RegisteredApp) {
//!     let _nothing = login.with_user_lock(user, |locked| locked.admit(device, app, AccessFlow::Code).map(drop));
//! }
//! ```

mod gate;
mod grants;
mod invalidation;
mod mint;

pub use self::gate::{AccessFlow, AdmittedDevice, FRESH_PIN_WINDOW, RecognisedDevice, UserLock};
pub(crate) use self::gate::{AdmittedService, ConsoleMember, InvitableUser, Inviter};
pub(crate) use self::grants::{
    ApiToken, AuthorizationCode, RefreshTokenChain, RefreshTokenStatus, SERVICE_SUB_PREFIX,
    ValidSingleUseCode,
};
pub use self::mint::{ACR, MAX_INVITATION_LIFETIME};
pub(crate) use self::mint::{
    APP_SESSION_LIFETIME, InvitationOptions, IssuedTokens, MintedCredential, OFFLINE_ACCESS,
    SHORT_CODE_LIFETIME, TOKEN_LIFETIME,
};
