//! The library for customers. It signs requests, verifies replies, and combines the shares of several D-TAs.
//!
//! | module | what |
//! |---|---|
//! | [`config`] | `customer.toml`: each D-TA's address and pins |
//! | [`mpin_id`] | a salted `mpin_id`; a D-TA sees only its hash |
//! | [`Client`] | asks one or all D-TAs for shares and permits |
//! | [`DtaGroup`] | D-TAs of which any t parties serve |
//! | [`CapabilitySurvey`] | which members serve, and the limits of their group |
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
//! The client also [records](RequestRecord) each request for a share, a revocation or a split there, so that `dta request log`
//! can detect whether somebody else has used the signing key.
//!
//! If a call gets no answer, the client signs it again and retries ([`RetryPolicy`]). It does not retry a refusal. An error
//! names the D-TA, its source gives the cause, and `remedy()` suggests what to do.
//!
//! ```no_run
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! use client::{Client, Config, DtaSelection};
//!
//! let config = Config::load("customer.toml".as_ref())?;
//! let client = Client::new(config)?;
//! let device = client::mpin_id::MpinId::new("alice@example.com")?;
//! let share = client.client_share(&device.identity(), None, DtaSelection::All).await?;
//! # let _ = share.share;
//! # Ok(())
//! # }
//! ```

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod capabilities;
mod client;
pub mod config;
mod connection;
mod customer_log;
mod dial;
mod dta;
mod error;
#[doc(hidden)]
pub mod failure;
mod group;
mod group_call;
mod key_combinations;
#[doc(hidden)]
pub mod key_split;
mod log_acceptance;
mod log_follower;
pub mod mpin_id;
#[doc(hidden)]
pub mod outbound;
mod permit_chunks;
mod request_records;
mod retry;
mod revocation_sync;
mod revoke;
mod rollback_detection;
mod tickets;
mod tls;

pub use capabilities::{CapabilitySurvey, DtaCapabilities, SurveyWait};
pub use client::{
    Client, DayRange, DeviceShareOptions, DtaKeyVersion, DtaSelection, IssuedShare, Permit,
};
pub use config::{Config, Endpoint};
pub use customer_log::{CustomerChangeNotice, CustomerLogPage, LoggedRequest};
#[doc(hidden)]
pub use dial::dial_http1;
pub use dta::EncryptedClientShare;
pub use error::{ClientError, DtaError};
pub use group::DtaGroup;
pub use key_combinations::{KeyCombinations, KeySelection};
pub use log_acceptance::{AcceptedLog, LogReview};
pub use log_follower::LogFollower;
pub use permit_chunks::{CombinedPermitChunk, PermitChunks, RevocationNotice};
pub use request_records::{
    RequestRecord, RequestRecordFiles, RequestRecordIndex, RequestRecordStore,
};
pub use retry::RetryPolicy;
pub use revocation_sync::{MAX_SYNCED, RevocationSyncReport};
pub use revoke::{DtaAnswer, DtaRevocations};
pub use rollback_detection::{LogConsistencyError, MissingProof, ResponseKeyError, checkpoints_in};
pub use tickets::{DeviceTickets, TicketRequest};
pub use wire::api::{IdentityHex, KeyRole, KeyVersion, PermitDate, Suite};
