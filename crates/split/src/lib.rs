//! A split spreads a customer's key over a group of D-TAs, of which any t parties serve. Nobody ever has the key.
//!
//! D-TAs never talk to each other. The customer's tool carries the signed messages, and may lose, repeat or mix them.
//!
//! | the request holds the [`SplitOrder`] and | a member answers | once |
//! |---|---|---|
//! | nothing | an [`OpeningMessage`] | its operator has joined, and M holders have signed if it deals for a party with several machines |
//! | all openings | a [`DealingMessage`], if it is a dealer | M of its holders have signed |
//! | all openings and dealings | [`ShareReadyMessage`] | it has stored its threshold share |
//! | all readies | [`ShareBackedUpMessage`] | a backup has the threshold share |
//! | all kepts | which keys it has wiped | |
//!
//! A tool that has lost the messages gets the order and the readies back with a [`SplitRecallRequest`].
//!
//! [`PendingSplit::answer`] is a member's whole side. It has no I/O and no clock: the authority tells it the facts, and
//! carries out the [`SplitAction`]. The checks that need no secret are methods of the order, so the tool makes them too.

#![forbid(unsafe_code)]

mod member;
mod messages;
mod order;
mod party_consent;
mod refusal;
mod round_checks;
#[cfg(test)]
mod tests;
mod threshold_share;

pub use member::{LocalMemberState, PendingSplit, ServedMasterKey, SplitAction};
pub use messages::{
    DealingMessage, EncryptedDealtValue, OpeningMessage, ShareBackedUpMessage, ShareReadyMessage,
    SignedSplitMessage, SplitAnswer, SplitMessage, SplitRecallReply, SplitRecallRequest,
    SplitRoundRequest, SplitWaitReason, SupersededKey, UnsignedMemberAnswer,
};
pub use order::{
    AttestedMember, MAX_ORDER_LIFETIME_SECONDS, MemberNodeKey, SplitDealer, SplitMember,
    SplitOrder, check_names,
};
pub use refusal::SplitRefusal;
pub use threshold_share::ThresholdShareRecord;
