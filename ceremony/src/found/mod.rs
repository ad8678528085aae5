//! The initial key ceremony, which creates a D-TA.
//!
//! [`run()`] does the I/O with token, files and holders, in a fixed order. The logic without I/O is in [`Dealing`] and
//! [`ManifestDraft`]. The ceremony talks to people through [`Prompter`](crate::terminal::Prompter).

pub(crate) mod command;
mod commit;
mod draft;
mod dry;
mod offer;
mod outputs;
mod prepare;
mod run;
mod script;
pub mod steps;
mod verify;

pub(crate) use commit::Commit;
pub use commit::FirstOfficer;
pub use draft::{Dealing, DraftFacts, Founded, ManifestDraft};
pub(crate) use draft::{RecoveryDealing, combine, domain_key, offer};
pub(crate) use dry::stand_in;
pub use offer::{Authorisation, Offer};
pub use outputs::{Dealt, MANIFEST_FILE, TRANSCRIPT_FILE, VERIFIER_KEY_FILE};
pub(crate) use prepare::Token;
pub(crate) use run::{Ceremony, no_such_share, of_own_process, reopen};
pub use run::{Init, Purpose, Report, node_name, run};
pub(crate) use script::screens;
pub use verify::{FoundingPapers, verify};
