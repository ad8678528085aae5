//! The flows by which somebody gets access. Each asks `access::gate`, and has `access::mint` issue what it gives.
//!
//! | file | who gets what |
//! |---|---|
//! | `pin`, `purposes` | a device, what its PIN was typed for |
//! | `code`, `tokens` | an application, a code and then tokens |
//! | `phone` | another screen, a code |
//! | `terminal` | a program without a browser, its tokens |
//! | `pushed`, `sign` | an application, a signature |
//! | `apis` | an application or a service, a token for an API; and that API, what the token stands for |
//! | `password` | an application that knows only passwords, a verdict |
//! | [`stock`] | MIRACL's browser client, its tokens |
//! | [`help_desk`] | a member of the help desk, a change of another user |
//! | [`administration`] | an administrator, a change of groups or applications |

pub mod administration;
mod apis;
mod code;
pub mod help_desk;
mod password;
mod phone;
pub(crate) mod pin;
mod purposes;
mod pushed;
mod sign;
pub mod stock;
pub(crate) mod terminal;
mod tokens;
