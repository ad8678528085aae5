//! The initial key ceremony, which creates a D-TA.
//!
//! [`run()`] does the I/O with token, files and holders, in a fixed order. The logic without I/O is in [`GenesisDealing`] and
//! [`ManifestDraft`]. The ceremony talks to people through [`CeremonyPrompter`](crate::terminal::CeremonyPrompter).

pub(crate) mod command;
mod commit;
mod consent;
mod dry_pass;
mod manifest_draft;
mod outputs;
mod prepare;
mod run;
mod script;
pub mod steps;
mod verify;

pub use commit::InitialSecurityOfficer;
pub(crate) use commit::NewStateWriter;
pub use consent::{ManifestOffer, RecoveryAuthorisation};
pub(crate) use dry_pass::generate_throwaway_key;
pub use manifest_draft::{GenesisDealing, GenesisParameters, InitialisedDta, ManifestDraft};
pub(crate) use manifest_draft::{RecoveryDealing, add_share, combine, derive_domain_key};
pub use outputs::{DealtShareFiles, MANIFEST_FILE, TRANSCRIPT_FILE, VERIFIER_KEY_FILE};
pub(crate) use prepare::NewTokenKeys;
pub(crate) use run::{InitCeremony, no_such_share, verify_wrap, with_child_hsm_remedy};
pub use run::{InitInputs, InitPurpose, InitReport, node_name, run};
pub use verify::{InitDocuments, verify};
