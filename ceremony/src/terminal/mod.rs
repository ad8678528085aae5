//! Where a ceremony gets its answers: from people at a terminal, or from files on the command line.
//!
//! A ceremony sees only a [`CeremonyPrompter`]. Nothing here depends on a particular ceremony.
//!
//! | module | what |
//! |---|---|
//! | [`HolderTurn`] | a holder sees what is asked and agrees, and only then does the key sign |
//! | [`screens`], [`prompts`] | show steps and hashes; ask for passphrases, PINs and pages |
//! | `holder_files`, `own_copy` | find a holder's key and share; save a new share beside the key |
//! | `keyboard` | calls the holders of every ceremony, one after another |
//! | [`TerminalPrompter`], [`AdminTerminalPrompter`], [`ScriptedPrompter`] | the prompters |
//! | [`practice`] | holders who rehearse |
//! | [`interrupt`] | a clean stop on a signal |

mod admin_prompter;
mod error;
pub(crate) mod holder_files;
mod holder_turn;
mod interactive;
pub mod interrupt;
pub(crate) mod keyboard;
pub(crate) mod own_copy;
mod paper_copies;
pub mod practice;
mod prompter;
pub mod prompts;
pub mod screens;
mod scripted;
mod share_request;

pub use admin_prompter::AdminTerminalPrompter;
pub(crate) use error::console_error;
pub use error::{PrompterError, ShareInputError};
pub use holder::{HolderAgreement, ReviewLine, Signable};
pub(crate) use holder_turn::allow_decline;
pub use holder_turn::{EchoTarget, HolderTurn};
pub use interactive::TerminalPrompter;
pub use keyboard::NamedHolderFiles;
pub use paper_copies::{PaperCopies, PaperCopyScan, wait_for_scan};
pub use prompter::{CeremonyPrompter, HolderSlot, ShareCopyId, collect_shares};
pub use scripted::{ScriptedPrompter, ShareCopyPin};
pub use share_request::{HolderShareRequest, ShareCheckOutcome, SuppliedShare};
