//! `init`: the ceremony that founds a D-TA.
//!
//! [`run()`] is the I/O shell: token, files, holders, in one order of steps. What has to be right without any I/O is in
//! [`Dealing`] and [`ManifestDraft`]. Who sits at the table is behind [`Desk`](crate::room::Desk).

mod commit;
mod draft;
mod dry;
mod error;
mod leftovers;
mod officer;
mod papers;
mod prepare;
mod run;
mod steps;

pub(crate) use commit::{Commit, STATE_FILES};
pub use draft::{Dealing, DraftError, DraftFacts, Founded, ManifestDraft};
pub(crate) use error::of_own_process;
pub use error::{InitError, InitFailure};
pub(crate) use leftovers::Leftovers;
pub use officer::FirstOfficer;
pub use papers::{Dealt, MANIFEST_FILE, TRANSCRIPT_FILE, VERIFIER_KEY_FILE};
pub(crate) use run::{Ceremony, check_founding};
pub use run::{Init, Purpose, Report, node_name, run, seal_key_label};
pub use steps::{Step, drill, recorded, recovery_recorded, recovery_sequence, sequence};
