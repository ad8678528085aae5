//! What a customer links: it signs requests, verifies what comes back, and adds the shares of
//! several D-TAs.
//!
//! | module | what |
//! |---|---|
//! | [`config`] | `customer.toml`: each D-TA's address and pins |
//! | [`mpin_id`] | a salted `mpin_id`, of which a D-TA sees the hash only |
//! | [`Client`] | asks one or all D-TAs for shares and permits |
//!
//! Nothing from the network is believed by itself. The TLS certificate says only who can read the
//! request. Every reply must be signed by a response key that the **pinned** node key certifies,
//! bound to the very request; every share must be proven to belong to the **pinned** commitment;
//! and shares are added only if they are from different authorities and of one suite. An unsigned
//! reply is a failure, whatever it says. The audit log that a reply names must not be shorter than one
//! that was named before, nor the response key older than one that signed before: the latest of each D-TA are kept in
//! [`Config::seen_dir`].
//!
//! A call that is not answered is made again, signed afresh ([`Retry`]); a refusal is not. An error names
//! the D-TA, its source says what happened there, and `remedy()` what to do.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use client::{Client, Config, Source};
//!
//! let config = Config::load("customer.toml".as_ref())?;
//! let client = Client::new(config)?;
//! let device = client::mpin_id::MpinId::new("alice@example.com")?;
//! let share = client.client_share(&device.identity(), None, Source::All).await?;
//! # let _ = share.share;
//! # Ok(())
//! # }
//! ```

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod call;
mod chunks;
pub mod config;
mod connection;
mod dial;
mod dta;
mod error;
pub mod mpin_id;
mod retry;
mod revoke;
mod seen;
mod tickets;
mod tls;
mod together;

pub use call::{Client, DayRange, Issued, KeyOf, Permit, Source};
pub use chunks::{Chunk, PermitChunks, Revoked};
pub use config::{Config, Endpoint};
#[doc(hidden)]
pub use dial::dial_http1;
pub use dta::SealedShare;
pub use error::{ClientError, DtaError};
pub use retry::Retry;
pub use revoke::{Answered, Revocations};
pub use seen::{LogError, ResponseKeyError};
pub use tickets::{TicketOrder, Tickets};
pub use together::{Together, Which};
pub use wire::api::{IdentityHex, KeyVersion, PermitDate, Suite};
