//! The room in which a ceremony is held: people at a terminal, or their files at hand.
//!
//! A ceremony sees only a [`Desk`]. Nothing here knows a ceremony.
//!
//! | module | what |
//! |---|---|
//! | [`console`] | the terminal: lines of 80 columns, questions with and without echo |
//! | [`screens`], [`prompts`] | steps and hashes shown; passphrases, PINs and pages asked for |
//! | [`next_holder`] | the holders of a set, called one after another |
//! | [`terminal`], [`AdminTerminal`], [`KeysAtHand`] | the desks |
//! | [`practice`] | holders who rehearse |
//! | [`interrupt`] | a signal that ends the work in good order |

mod admin_terminal;
mod at_hand;
mod bring;
pub mod console;
mod desk;
mod error;
pub mod interrupt;
mod needed;
pub mod next_holder;
mod on_paper;
mod paths;
pub mod practice;
pub mod prompts;
pub mod screens;
pub mod terminal;

pub use admin_terminal::AdminTerminal;
pub use at_hand::{KeysAtHand, PinAtHand};
pub use bring::{Asked, Brought, Judgement};
pub use desk::{CopyName, Desk, Seat, collect};
pub use error::{AskError, DeskError};
pub use needed::Needed;
pub use on_paper::{OnPaper, PaperAtHand, wait_for_scan};
