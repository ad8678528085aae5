//! A split spreads a customer's key over a group of D-TAs, of which any t parties serve. Nobody ever has the key.
//!
//! D-TAs never talk to each other. The customer's tool carries the signed messages, and may lose, repeat or mix them.
//!
//! | the request holds the [`Order`] and | a member answers | once |
//! |---|---|---|
//! | nothing | an [`Opening`] | its operator has joined |
//! | all openings | a [`Dealing`], if it is a dealer | M of its holders have signed |
//! | all openings and dealings | [`Ready`] | it has stored its threshold share |
//! | all readies | [`Kept`] | a backup has the threshold share |
//! | all kepts | which keys it has wiped | |
//!
//! A tool that has lost the messages gets the order and the readies back with a [`Recall`].
//!
//! [`Pending::answer`] is a member's whole side. It has no I/O and no clock: the authority tells it the facts, and
//! carries out the [`Step`]. The checks that need no secret are methods of the order, so the tool makes them too.

#![forbid(unsafe_code)]

mod member;
mod messages;
mod order;
mod part;
mod refusal;
mod rounds;
#[cfg(test)]
mod tests;

pub use member::{Held, Pending, Step, ThisMember};
pub use messages::{
    Answer, Awaited, Dealing, Kept, Message, OldKey, Opening, Ready, Recall, Recalled, Request,
    Says, SealedValue, Signed,
};
pub use order::{Dealer, LIFE_SECONDS, Member, NodeKey, Order, Vouched, check_names};
pub use part::Part;
pub use refusal::Refusal;
