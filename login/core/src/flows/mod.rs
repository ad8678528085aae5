//! The flows by which somebody gets access. Each asks `access::gate`, and has `access::mint` issue what it gives.
//!
//! | file | who gets what |
//! |---|---|
//! | `pin`, `pin_purposes` | a device, what its PIN was typed for |
//! | `authorize`, `tokens` | an application, a code and then tokens |
//! | `phone_approval` | another screen, a code |
//! | `device_grant` | a program without a browser, its tokens |
//! | `pushed_requests`, `text_signing` | an application, a signature |
//! | `api_tokens` | an application or a service, a token for an API; and that API, what the token stands for |
//! | `one_time_password` | an application that knows only passwords, a verdict |
//! | [`miracl`] | MIRACL's browser client, its tokens |
//! | [`help_desk`] | a member of the help desk, a change of another user |
//! | [`administration`] | an administrator, a change of groups or applications |
//! | [`change_receipts`] | either of those two, the result of a change whose reply was lost |

pub mod administration;
mod api_tokens;
mod authorize;
pub mod change_receipts;
pub(crate) mod device_grant;
pub mod help_desk;
pub mod miracl;
mod one_time_password;
mod phone_approval;
pub(crate) mod pin;
mod pin_purposes;
mod pushed_requests;
mod text_signing;
mod tokens;
