//! `init`: the ceremony that founds a D-TA.
//!
//! [`run()`] does the I/O with token, files and holders, in a fixed order. The logic without I/O is in [`Dealing`] and
//! [`ManifestDraft`]. The ceremony talks to people through [`Prompter`](crate::terminal::Prompter).

pub(crate) mod command;
mod commit;
mod draft;
mod dry;
mod error;
mod leftovers;
mod officer;
mod outputs;
mod prepare;
mod run;
mod script;
mod steps;
mod verify;

pub(crate) use commit::{Commit, STATE_FILES};
pub use draft::{Dealing, DraftError, DraftFacts, Founded, ManifestDraft};
pub(crate) use error::of_own_process;
pub use error::{InitError, InitFailure};
pub(crate) use leftovers::Leftovers;
pub use officer::FirstOfficer;
pub use outputs::{Dealt, MANIFEST_FILE, TRANSCRIPT_FILE, VERIFIER_KEY_FILE};
pub(crate) use run::{Ceremony, check_founding};
pub use run::{Init, Purpose, Report, node_name, run};
pub use steps::{Step, drill, recorded, recovery_recorded, recovery_sequence, sequence};
pub use verify::{FoundingPapers, verify};
