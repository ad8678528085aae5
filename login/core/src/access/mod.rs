//! Who may get what, and when it ends.
//!
//! | file | its job |
//! |---|---|
//! | `gate` | the rules. Whoever passes them gets a value that no other code can make |
//! | `mint` | makes sessions, codes, tokens, passwords and invitations, and only for such a value |
//! | `grants` | finds what was made when somebody presents it |
//! | `end` | ends everything that an owner has |
//!
//! A flow takes its user's lock, asks the gate, and hands the answer to the mint:
//!
//! ```
//! # use login::access::{Admitted, Flow, Locked};
//! # use login::{Result, ids::DeviceId, settings::App};
//! fn ask<'tx, 's>(locked: &'tx Locked<'_, 's>, device: DeviceId, app: &'tx App) -> Result<Admitted<'tx, 's>> {
//!     locked.admit(device, app, Flow::Code)
//! }
//! ```
//!
//! It cannot make the answer itself:
//!
//! ```compile_fail,E0451
//! # use login::access::{Admitted, Flow, Recognised};
//! # use login::settings::App;
//! fn forge<'tx, 's>(who: Recognised<'tx, 's>, app: &'tx App) -> Admitted<'tx, 's> {
//!     Admitted { who, app, flow: Flow::Code }
//! }
//! ```
//!
//! It cannot turn the answer for one application into one for another:
//!
//! ```compile_fail,E0616
//! # use login::access::Admitted;
//! # use login::settings::App;
//! fn swap<'tx>(admitted: &mut Admitted<'tx, '_>, other: &'tx App) {
//!     admitted.app = other;
//! }
//! ```
//!
//! And it cannot keep the answer beyond the lock that made it true:
//!
//! ```compile_fail
//! # use login::access::Flow;
//! # use login::{Login, ids::{DeviceId, UserId}, settings::App};
//! fn keep(login: &Login<'_>, user: UserId, device: DeviceId, app: &App) {
//!     let _kept = login.as_user(user, |locked| locked.admit(device, app, Flow::Code));
//! }
//! ```
//!
//! ```
//! # use login::access::Flow;
//! # use login::{Login, ids::{DeviceId, UserId}, settings::App};
//! fn forget(login: &Login<'_>, user: UserId, device: DeviceId, app: &App) {
//!     let _nothing = login.as_user(user, |locked| locked.admit(device, app, Flow::Code).map(drop));
//! }
//! ```

mod end;
mod gate;
mod grants;
mod mint;

pub use self::gate::{Admitted, Flow, Locked, PIN_IS_FRESH, Recognised};
pub(crate) use self::gate::{Invitable, Inviter, Member, Service};
pub(crate) use self::grants::{ApiToken, Chain, Code, Open, Presented, SERVICE};
pub use self::mint::{ACR, LONGEST_INVITATION};
pub(crate) use self::mint::{Extras, Issued, Minted, OFFLINE, SHORT_LIFE, TOKEN_LIFE, VISIT_LIFE};
