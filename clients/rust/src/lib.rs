//! The library for customers. It signs requests, verifies replies, and combines the shares of several D-TAs.
//!
//! | module | what |
//! |---|---|
//! | [`config`] | `customer.toml`: each D-TA's address and pins |
//! | [`mpin_id`] | a salted `mpin_id`; a D-TA sees only its hash |
//! | [`Client`] | asks one or all D-TAs for shares and permits |
//! | [`Group`] | D-TAs of which any t parties serve |
//! | [`Survey`] | which members serve, and the limits of their group |
//!
//! The client trusts nothing from the network without checking it. The TLS certificate only determines who can read the
//! request.
//! - Every reply must be signed for this exact request, by a response key that the **pinned** node key certifies. An
//!   unsigned reply is a failure, whatever it contains.
//! - Every share must verify against the **pinned** commitment.
//! - Shares are added only if they come from different authorities and have the same suite.
//! - The audit log must contain all that earlier replies have shown of it, and the response key must not be older. The
//!   client keeps its evidence in [`Config::seen_dir`], and has each D-TA prove that once a minute.
//!
//! The client also [records](Note) each request for a share, a revocation or a split there, so that `dta request log`
//! can detect whether somebody else has used the signing key.
//!
//! Of this workspace's crates, it may use only `audit`, `auditor`, `base`, `mpin` and `wire`.
//!
//! If a call gets no answer, the client signs it again and retries ([`Retry`]). It does not retry a refusal. An error
//! names the D-TA, its source gives the cause, and `remedy()` suggests what to do.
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
#[doc(hidden)]
pub mod failure;
mod follower;
mod group;
pub mod mpin_id;
mod new_log;
mod notes;
#[doc(hidden)]
pub mod outbound;
mod race;
mod retry;
mod revoke;
mod seen;
mod statement;
mod survey;
mod sync;
mod tickets;
mod tls;
mod together;

pub use call::{Client, DayRange, ForDevice, Issued, KeyOf, Permit, Source};
pub use chunks::{Chunk, PermitChunks, Revoked};
pub use config::{Config, Endpoint};
#[doc(hidden)]
pub use dial::dial_http1;
pub use dta::SealedShare;
pub use error::{ClientError, DtaError};
pub use follower::Follower;
pub use group::Group;
pub use new_log::{AcceptedLog, LogReview};
pub use notes::{Note, NoteFiles, NoteIndex, Notebook};
pub use retry::Retry;
pub use revoke::{Answered, Revocations};
pub use seen::{LogError, ResponseKeyError, Unproved, checkpoints_in};
pub use statement::{LoggedRequest, News, Page};
pub use survey::{Offer, Survey, Wait};
pub use sync::{MOST_SYNCED, Synced};
pub use tickets::{TicketOrder, Tickets};
pub use together::{Together, Which};
pub use wire::api::{IdentityHex, KeyVersion, PermitDate, Role, Suite};
